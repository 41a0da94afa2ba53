//! What kraftd protects beyond Java's controller, and whether one controller can do so.

use std::collections::BTreeSet;

use super::Offset;
use super::log_end::{QueriedPartition, QueryFailure};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protection {
    BestCopy,
    CrashDetection,
    ReplacedDisks,
    SickReport,
    OutageReport,
    SickFailover,
    ShutdownGuard,
    ProtectedTopics,
}

impl Protection {
    pub const ALL: [Self; 8] = [
        Self::BestCopy,
        Self::CrashDetection,
        Self::ReplacedDisks,
        Self::SickReport,
        Self::OutageReport,
        Self::SickFailover,
        Self::ShutdownGuard,
        Self::ProtectedTopics,
    ];

    /// The stable name in text, in JSON and on the wire.
    pub const fn name(self) -> &'static str {
        match self {
            Self::BestCopy => "best-copy",
            Self::CrashDetection => "crash-detection",
            Self::ReplacedDisks => "replaced-disks",
            Self::SickReport => "sick-report",
            Self::OutageReport => "outage-report",
            Self::SickFailover => "sick-failover",
            Self::ShutdownGuard => "shutdown-guard",
            Self::ProtectedTopics => "protected-topics",
        }
    }

    pub const fn purpose(self) -> &'static str {
        match self {
            Self::BestCopy => "keeps the replica with the most messages after a power cut",
            Self::CrashDetection => "moves leadership off a crashed broker immediately",
            Self::ReplacedDisks => "keeps an empty disk from erasing the other replicas",
            Self::SickReport => "reports a broker that is hung or unreachable",
            Self::OutageReport => "reports full disks and slow brokers",
            Self::SickFailover => "moves leadership off a sick broker",
            Self::ShutdownGuard => "delays a broker shutdown that would cause an outage",
            Self::ProtectedTopics => "refuses to delete chosen topics",
        }
    }

    /// Whether this protection only names a problem, and changes nothing.
    pub const fn is_report(self) -> bool {
        matches!(self, Self::SickReport | Self::OutageReport)
    }

    /// Whether this protection is off unless the operator chooses it.
    pub const fn is_optional(self) -> bool {
        matches!(
            self,
            Self::SickFailover | Self::ShutdownGuard | Self::ProtectedTopics
        )
    }
}

/// Whether a protection is in effect, the worst state first. The numbers are those on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProtectionState {
    Off = 0,
    Unknown = 1,
    On = 2,
    /// The operator has not chosen the protection: it is optional, or `kraftd.protections.enable`
    /// is false.
    Unused = 3,
}

impl ProtectionState {
    pub const ALL: [Self; 4] = [Self::Off, Self::Unknown, Self::On, Self::Unused];

    pub const fn name(self) -> &'static str {
        ["off", "unknown", "on", "unused"][self as usize]
    }
}

/// One protection at one controller, if that controller leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProtectionStatus {
    pub protection: Protection,
    pub state: ProtectionState,
    /// Why the protection is not on, as a clause. If it is on, this is its limit or empty.
    pub reason: String,
    /// What turns the protection on, in whole sentences; may be empty.
    pub remedy: String,
}

impl ProtectionStatus {
    /// Whether both have the same cause, for any protections.
    pub fn is_alike(&self, other: &Self) -> bool {
        (self.state, &self.reason, &self.remedy) == (other.state, &other.reason, &other.remedy)
    }
}

/// A hash of the metadata that decides an access: the ACLs of a topic, or those of the cluster with
/// the login's credentials. An access test is evidence only while that metadata stays the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Terms(pub u64);

/// What a controller tries at one broker. A resource is *unlisted* if no ACL matches it.
#[derive(Clone, Debug)]
pub struct Sample {
    pub partitions: Vec<QueriedPartition>,
    /// The terms of each of the sampled partitions.
    pub terms: Vec<Terms>,
    pub login: Terms,
    pub has_unlisted_topic: bool,
    pub is_cluster_unlisted: bool,
    /// The name of an unlisted topic, which need not exist.
    pub probe: Option<&'static str>,
    /// The resources of the checks to try. `None` in a short access test, which leaves the
    /// permissions of the checks as they were.
    pub check_resources: Option<CheckResources>,
    /// The last offset of the metadata with these ACLs.
    pub offset: Offset,
}

/// The resources on which only the controller's checks need a permission, and no protection does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckResources {
    /// The topics on which `setting-diverged` needs DESCRIBE_CONFIGS.
    pub topics: Vec<String>,
    /// The group on which `coordinator-failed` needs DESCRIBE.
    pub group: Option<&'static str>,
}

/// What a controller has found by trying one broker. `None` was not tried, or got no answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessTest {
    /// Whether any of the broker's listeners accepts a connection.
    pub has_open_port: Option<bool>,
    pub obstacle: Option<Obstacle>,
    /// The login has worked, but the broker leads no partition to try.
    pub lacks_topic: bool,
    /// Whether a Fetch has succeeded.
    pub has_read: Option<bool>,
    /// The broker has allowed the access on these terms, in this access test or an earlier one.
    pub passed: BTreeSet<Terms>,
    /// The broker had applied the ACLs, and has answered for each partition.
    pub is_complete: bool,
    pub shows_disks: Option<bool>,
    pub shows_settings: Option<bool>,
    /// The sampled topics on which the principal lacks READ, if another denial has ended the
    /// queries before they could try that.
    pub further_denied_reads: Vec<String>,
    /// Those of [`Sample::check_resources`] that the broker has denied.
    pub denied_to_checks: Option<CheckResources>,
    /// Whether the broker denies a resource that no ACL matches: `allow.everyone.if.no.acl.found`
    /// is off.
    pub denies_unlisted: Option<bool>,
    /// The query of the disks got no answer. Each such query blocks a thread of the broker.
    pub has_hung: bool,
}

/// Why a controller cannot read the logs of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    NoListener,
    Query(QueryFailure),
    /// The controller's principal lacks DESCRIBE on these topics.
    NoDescribe(Vec<String>),
    NoRead(Vec<String>),
}

impl AccessTest {
    pub fn denied_topics(&self) -> &[String] {
        match &self.obstacle {
            Some(Obstacle::NoDescribe(topics) | Obstacle::NoRead(topics)) => topics,
            _ => &[],
        }
    }

    /// Whether the broker has denied DESCRIBE or DESCRIBE_CONFIGS on the cluster.
    pub fn denies_cluster(&self) -> bool {
        [self.shows_disks, self.shows_settings].contains(&Some(false))
            || self.obstacle == Some(Obstacle::Query(QueryFailure::Unidentified))
    }

    /// Whether the broker may just have crashed, which the metadata shows only later.
    pub fn may_be_passing(&self) -> bool {
        self.has_open_port == Some(false)
            || matches!(
                self.obstacle,
                Some(Obstacle::Query(QueryFailure::Failed(_)))
            )
    }
}
