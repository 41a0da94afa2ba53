//! Decides which protections are on at one controller. That depends on the controller's config, and
//! on its access tests (`AccessTest`): the requests with which it checks its permissions at each
//! broker.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::levels::metadata_version;
use kraftd_core::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use kraftd_core::controller::protections::{ProtectionPolicy, SickBrokerAction};
use kraftd_core::controller::security::authorize::{AuthorizerRules, Operation};
use kraftd_core::image::Image;
use kraftd_core::keys::{
    BROKER_CLIENT_CONFIG, BROKER_CLIENT_LISTENER, COMPARE_MS, CRASH_DETECTION, PROTECTED_TOPICS,
    PROTECTIONS, SHUTDOWN_GUARD, SICK_ACTION, TRUSTED_DISKS,
};
use kraftd_core::types::NodeId;
use kraftd_core::types::ids::DIR_MIGRATING;
use kraftd_core::types::log_end::QueryFailure;
use kraftd_core::types::protection::{
    AccessTest, Obstacle, Protection, ProtectionState, ProtectionStatus,
};
use kraftd_core::types::quote;

use super::exemption::CrashDetectionExemption;
use super::permissions::{self, PermissionAdvisor};
use super::slices::for_each_slice;
use super::unverified_permissions::AccessDoubts;
use crate::Check;
use crate::facts::poller::PROBE_GROUP_PREFIX;
use crate::facts::subject;
use crate::wording::noun_with_names;

/// The brokers with a replica that has no directory id, so that the controller could not notice a
/// new disk. A broker with exactly one log directory needs no such ids. This reads all partitions.
pub fn brokers_without_directory_ids(current_image: impl Fn() -> Image) -> Vec<NodeId> {
    let mut candidates = Vec::new();
    for broker in current_image().brokers().values() {
        if broker.directories.len() != 1 {
            candidates.push(broker.id);
        }
    }
    if candidates.is_empty() {
        return Vec::new();
    }

    let mut affected_broker_ids = Vec::new();
    for_each_slice(current_image, |_, partitions| {
        for partition in partitions {
            let directories = partition.state.directories();
            for (id, directory) in partition.state.replicas().iter().zip(directories.iter()) {
                if *directory == DIR_MIGRATING {
                    let affected = candidates.extract_if(.., |candidate| candidate.0 == *id);
                    affected_broker_ids.extend(affected);
                }
            }
        }
    });
    affected_broker_ids.sort_unstable();
    affected_broker_ids
}

const SAME_MODE_REMEDY: &str = "Give all voters the same release and the same \
    kraftd.protections.enable: see docs/guide/switch.md";

/// Why a protection is not on, and how to turn it on.
struct UnmetCondition {
    state: ProtectionState,
    limitation: Limitation,
}

/// What a protection lacks or does not cover, and the fix.
#[derive(Default)]
struct Limitation {
    reason: String,
    remedy: String,
}

impl Limitation {
    /// Adds another missing permission, unless the remedy already grants it. Each remedy ends with
    /// a command, so they are joined by a line break.
    fn add(&mut self, other: &Self) {
        if self.reason.is_empty() {
            self.reason.clone_from(&other.reason);
            self.remedy.clone_from(&other.remedy);
        } else if !self.remedy.contains(&other.remedy) {
            self.reason = format!("{}, and {}", self.reason, other.reason);
            self.remedy = format!("{}\n{}", self.remedy, other.remedy);
        }
    }
}

/// The result of checking one precondition of a protection. It is `Ok` if the precondition is met.
type CheckResult = Result<(), UnmetCondition>;

fn unmet_condition(
    state: ProtectionState,
    reason: impl Into<String>,
    remedy: impl Into<String>,
) -> CheckResult {
    let limitation = Limitation {
        reason: reason.into(),
        remedy: remedy.into(),
    };
    Err(UnmetCondition { state, limitation })
}

/// Returns `Ok` if the operator has enabled an optional protection. `config_hint` tells the user
/// which config enables it.
fn check_enabled(is_enabled: bool, config_hint: &str) -> CheckResult {
    if is_enabled {
        return Ok(());
    }
    unmet_condition(
        ProtectionState::Unused,
        "it is optional",
        format!("Set {config_hint}."),
    )
}

/// Whether a protection needs the READ permission on the topics.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TopicRead {
    Needed,
    NotNeeded,
}

/// The facts from which one controller decides which of its protections are on.
pub struct ProtectionEvidence<'a> {
    pub policy: ProtectionPolicy<'a>,
    /// The user name with which the controller authenticates at the brokers, if it is known.
    pub user: Option<&'a str>,
    /// The static config of this controller's authorizer, if it has one.
    pub authorizer: Option<&'a AuthorizerRules>,
    /// The result of the controller's access test at each broker, by broker id. A broker without an
    /// entry has not been tested yet.
    pub access_tests: &'a BTreeMap<NodeId, AccessTest>,
    pub doubts: &'a AccessDoubts,
    /// The brokers with a replica that has no directory id, from [`brokers_without_directory_ids`].
    pub brokers_without_directory_ids: &'a [NodeId],
    pub exemption: Option<&'a CrashDetectionExemption>,
}

impl ProtectionEvidence<'_> {
    /// The state of each protection, in the order of [`Protection::ALL`].
    pub fn statuses(&self) -> Vec<ProtectionStatus> {
        Vec::from_iter(Protection::ALL.map(|protection| self.status(protection)))
    }

    fn status(&self, protection: Protection) -> ProtectionStatus {
        let (state, limitation) = match self.check(protection) {
            Ok(()) => (ProtectionState::On, self.limitation(protection)),
            Err(_) if self.is_opted_out(protection) => {
                let reason = format!("{PROTECTIONS}=false");
                let remedy = SAME_MODE_REMEDY.to_owned();
                (ProtectionState::Unused, Limitation { reason, remedy })
            }
            // This protection needs the most permissions. It names all that are missing, so that
            // the operator can add the ACLs in one round.
            Err(unmet)
                if unmet.state == ProtectionState::Off
                    && protection == Protection::OutageReport =>
            {
                (
                    ProtectionState::Off,
                    self.with_missing_permissions(unmet.limitation),
                )
            }
            Err(unmet) => (unmet.state, unmet.limitation),
        };

        ProtectionStatus {
            protection,
            state,
            reason: limitation.reason,
            remedy: limitation.remedy,
        }
    }

    /// What a protection does not cover, although it is on. This is advice, and changes no exit
    /// code.
    fn limitation(&self, protection: Protection) -> Limitation {
        match (protection, self.exemption) {
            (Protection::CrashDetection, Some(exemption)) => Limitation {
                reason: exemption.description(),
                remedy: CrashDetectionExemption::RATIONALE.to_owned(),
            },
            _ => Limitation::default(),
        }
    }

    /// Adds the permissions on the cluster, and those of the checks, that brokers have denied.
    fn with_missing_permissions(&self, mut missing: Limitation) -> Limitation {
        let others = [
            self.cluster_limitation(),
            self.topic_config_limitation(),
            self.probe_group_limitation(),
        ];
        for other in others.iter().flatten() {
            missing.add(other);
        }
        missing
    }

    /// Describes that brokers deny the description of their log directories or their config.
    fn cluster_limitation(&self) -> Option<Limitation> {
        let denying_brokers = self.brokers_whose_test(AccessTest::denies_cluster);
        if denying_brokers.is_empty() {
            return None;
        }

        let reason = format!(
            "{} denied the controller DESCRIBE or DESCRIBE_CONFIGS on the cluster",
            brokers_have(&denying_brokers)
        );
        let remedy = self.acl_remedy(|advisor| advisor.remedy_for_cluster());
        Some(Limitation { reason, remedy })
    }

    /// Describes that brokers deny READ on topics. The reason lacks its subject and verb.
    fn read_limitation(&self) -> Option<Limitation> {
        let denials = self.access_tests().flat_map(|access_test| {
            [
                access_test.denied_topics(),
                &access_test.further_denied_reads,
            ]
        });
        let topics = BTreeSet::from_iter(denials.flatten().map(String::as_str));
        if topics.is_empty() {
            return None;
        }

        let reason = format!("READ on the {}", noun_with_names("topic", &topics));
        let remedy = self.acl_remedy(|advisor| advisor.remedy_for_topics(Operation::Read, &topics));
        Some(Limitation { reason, remedy })
    }

    /// Describes the limitation that brokers deny DESCRIBE_CONFIGS on some topics, which the check
    /// `setting-diverged` needs. `None` if no such denial applies.
    fn topic_config_limitation(&self) -> Option<Limitation> {
        let image = self.policy.image;
        let denials = self
            .access_tests()
            .flat_map(|access_test| &access_test.denied_to_checks);
        let denied_names = denials.flat_map(|denial| &denial.topics);
        let mut topics = BTreeSet::from_iter(denied_names.map(String::as_str));

        // Leave out the topics that are deleted, or that an ACL allows by now. The operator may
        // have added that ACL after the access test, which can be a minute old.
        topics.retain(|topic| {
            image.topic_by_name(topic).is_some()
                && !permissions::may_describe_configs(image.acls(), self.user, topic)
        });
        if topics.is_empty() {
            return None;
        }

        let reason = format!(
            "the check {} lacks DESCRIBE_CONFIGS on the {}",
            Check::SettingDiverged,
            noun_with_names("topic", &topics)
        );
        let remedy = self
            .acl_remedy(|advisor| advisor.remedy_for_topics(Operation::DescribeConfigs, &topics));
        Some(Limitation { reason, remedy })
    }

    /// Describes the limitation that brokers deny DESCRIBE on the made-up groups with which the
    /// check `coordinator-failed` probes the group coordinators. `None` if no such denial applies.
    fn probe_group_limitation(&self) -> Option<Limitation> {
        let mut denials = self
            .access_tests()
            .flat_map(|access_test| &access_test.denied_to_checks);
        let group = denials.find_map(|denial| denial.group)?;
        if permissions::may_describe_group(self.policy.image.acls(), self.user, group) {
            return None;
        }

        let reason = format!(
            "the check {} lacks DESCRIBE on the groups with the prefix {PROBE_GROUP_PREFIX}",
            Check::CoordinatorFailed
        );
        let remedy = self.acl_remedy(|advisor| advisor.remedy_for_probe_groups());
        Some(Limitation { reason, remedy })
    }

    /// Whether the operator has turned all protections off, and has not turned this protection on
    /// again with a config that is specific to it.
    fn is_opted_out(&self, protection: Protection) -> bool {
        let policy = self.policy;
        let keys = [BROKER_CLIENT_CONFIG, BROKER_CLIENT_LISTENER];
        let has_broker_client_config = keys.into_iter().any(|key| policy.value(key).is_some());
        let is_requested = match protection {
            Protection::BestCopy => policy.compare_ms() > 0,
            Protection::CrashDetection => policy.detects_crashes(),
            Protection::ReplacedDisks => policy.trusted_disks().0 == Some(""),
            Protection::SickReport | Protection::OutageReport => {
                has_broker_client_config
                    && policy.sends_queries()
                    && policy.sick_action() != SickBrokerAction::Off
            }
            Protection::SickFailover | Protection::ShutdownGuard | Protection::ProtectedTopics => {
                true
            }
        };
        !policy.protections_enabled() && !is_requested
    }

    /// Checks the preconditions of a protection. Returns `Ok` if the protection is on, else the
    /// first unmet precondition.
    fn check(&self, protection: Protection) -> CheckResult {
        let policy = self.policy;
        match protection {
            Protection::BestCopy => {
                self.check_config(COMPARE_MS, policy.compare_ms() > 0)?;
                self.check_log_queries(TopicRead::Needed)?;
                // A rescue needs the sizes of the logs, which a broker describes with its disks.
                self.check_cluster_permissions()
            }
            Protection::CrashDetection => self.check_crash_detection(),
            Protection::ReplacedDisks => self.check_replaced_disks(),
            Protection::SickReport => self.check_broker_monitoring(TopicRead::Needed),
            Protection::OutageReport => {
                self.check_broker_monitoring(TopicRead::NotNeeded)?;
                self.check_cluster_permissions()?;
                self.check_all_brokers_tested(|access_test| access_test.shows_disks.is_some())?;

                // A check that lacks its permission misses the outages that it looks for. The
                // caller adds these permissions to the reason.
                if self.topic_config_limitation().is_some()
                    || self.probe_group_limitation().is_some()
                {
                    return unmet_condition(ProtectionState::Off, "", "");
                }
                Ok(())
            }
            Protection::SickFailover => {
                let is_enabled = policy.sick_action() == SickBrokerAction::Failover;
                check_enabled(is_enabled, &format!("{SICK_ACTION}=failover"))?;
                self.check_broker_monitoring(TopicRead::Needed)
            }
            Protection::ShutdownGuard => {
                let is_enabled = policy.shutdown_guard_ms() > 0;
                check_enabled(is_enabled, &format!("{SHUTDOWN_GUARD}=120000"))
            }
            Protection::ProtectedTopics => {
                let patterns = policy.value(PROTECTED_TOPICS);
                check_enabled(
                    patterns.is_some_and(|patterns| !patterns.is_empty()),
                    &format!("{PROTECTED_TOPICS} to patterns such as prod-.*"),
                )
            }
        }
    }

    /// Returns `Ok` if `is_on`. Otherwise the error says that the config `key` turns the protection
    /// off, and advises removing that config.
    fn check_config(&self, key: &str, is_on: bool) -> CheckResult {
        if is_on {
            return Ok(());
        }

        let value = quote(self.policy.value(key).unwrap_or_default());
        let remedy = format!(
            "Remove {key} from server.properties, or with kafka-configs.sh if it \
            is a dynamic config."
        );
        unmet_condition(ProtectionState::Off, format!("{key}={value}"), remedy)
    }

    fn active_brokers(&self) -> impl Iterator<Item = NodeId> {
        let brokers = self.policy.image.brokers().values();
        brokers
            .filter(|broker| broker.is_active())
            .map(|broker| broker.id)
    }

    /// The active brokers whose access test has a result that satisfies `predicate`.
    fn brokers_whose_test(&self, predicate: impl Fn(&AccessTest) -> bool) -> Vec<NodeId> {
        Vec::from_iter(
            self.active_brokers()
                .filter(|id| self.access_tests.get(id).is_some_and(&predicate)),
        )
    }

    /// Returns `Ok` if each active broker has an access test for which `has_result` holds.
    /// Otherwise the protection's state is unknown.
    fn check_all_brokers_tested(&self, has_result: impl Fn(&AccessTest) -> bool) -> CheckResult {
        if self.active_brokers().next().is_none() {
            return unmet_condition(ProtectionState::Unknown, "no broker is running", "");
        }

        let lacks_result = |id: &NodeId| !self.access_tests.get(id).is_some_and(&has_result);
        let untested_brokers = Vec::from_iter(self.active_brokers().filter(lacks_result));
        if untested_brokers.is_empty() {
            return Ok(());
        }
        let reason = format!("{} not responded yet", brokers_have(&untested_brokers));
        unmet_condition(ProtectionState::Unknown, reason, "")
    }

    /// Checks that crash detection is enabled, and that the controller can connect to a port of
    /// each broker.
    fn check_crash_detection(&self) -> CheckResult {
        self.check_config(CRASH_DETECTION, self.policy.detects_crashes())?;

        let unreachable_brokers =
            self.brokers_whose_test(|access_test| access_test.has_open_port == Some(false));
        if !unreachable_brokers.is_empty() {
            let reason = format!(
                "{} no listener that the controller can reach",
                brokers_have(&unreachable_brokers)
            );
            return unmet_condition(
                ProtectionState::Off,
                reason,
                "Let the controller connect to one advertised listener of each broker.",
            );
        }
        self.check_all_brokers_tested(|access_test| access_test.has_open_port.is_some())
    }

    /// Checks the protection against replaced disks. Each replica must have a directory id, and no
    /// config may allow an empty replica to lead.
    fn check_replaced_disks(&self) -> CheckResult {
        self.check_config(
            TRUSTED_DISKS,
            self.policy.trusted_disks().0.is_none_or(str::is_empty),
        )?;
        let allows_unclean = self.policy.unclean_elections().allows_unclean(None);
        self.check_config(UNCLEAN_ELECTION_CONFIG, !allows_unclean)?;

        if !metadata_version(self.policy.image).directory_assignment() {
            let remedy = "Upgrade metadata.version to 3.7-IV2 or newer.";
            return unmet_condition(
                ProtectionState::Off,
                "the metadata has no directory ids",
                remedy,
            );
        }
        if self.brokers_without_directory_ids.is_empty() {
            return Ok(());
        }
        let reason = format!(
            "{} replicas without a directory id",
            brokers_have(self.brokers_without_directory_ids)
        );
        unmet_condition(
            ProtectionState::Off,
            reason,
            "Restart these brokers, one at a time.",
        )
    }

    /// Checks that the monitoring of brokers is not turned off, and that its queries to the brokers
    /// work.
    fn check_broker_monitoring(&self, topic_read: TopicRead) -> CheckResult {
        self.check_config(
            SICK_ACTION,
            self.policy.sick_action() != SickBrokerAction::Off,
        )?;
        self.check_log_queries(topic_read)
    }

    /// Checks that the controller can query the logs on each active broker.
    fn check_log_queries(&self, topic_read: TopicRead) -> CheckResult {
        self.check_config(COMPARE_MS, self.policy.sends_queries())?;

        // Report the first reason why a query fails, and name all brokers at which queries fail for
        // the same kind of reason.
        let mut obstacles = self
            .access_tests()
            .filter_map(|access_test| access_test.obstacle.as_ref());
        let is_relevant = |obstacle: &&Obstacle| {
            topic_read == TopicRead::Needed || !matches!(obstacle, Obstacle::NoRead(_))
        };
        if let Some(first_obstacle) = obstacles.find(is_relevant) {
            let kind = Some(std::mem::discriminant(first_obstacle));
            let has_same_kind = |access_test: &AccessTest| {
                access_test.obstacle.as_ref().map(std::mem::discriminant) == kind
            };
            return self.error_for_obstacle(
                first_obstacle,
                &brokers_have(&self.brokers_whose_test(has_same_kind)),
            );
        }

        // No query has failed, but that proves nothing until some broker has been asked about a
        // topic.
        self.check_all_brokers_tested(|_| true)?;
        let has_answered = |access_test: &AccessTest| {
            access_test.has_read == Some(true) || access_test.obstacle.is_some()
        };
        if self.brokers_whose_test(has_answered).is_empty() {
            return unmet_condition(
                ProtectionState::Unknown,
                "there is no topic with a leader on which to test the permissions",
                "Create a topic, or wait until one has a leader.",
            );
        }

        // If an access test has still failed, the broker has only denied READ, which this
        // protection does not need.
        if self
            .access_tests()
            .any(|access_test| access_test.obstacle.is_some())
        {
            return Ok(());
        }
        self.check_current_acls_tested()
    }

    /// Returns `Ok` if the controller has tested its access with its current credentials and the
    /// current ACLs. If either has changed since the last access test, the protection's state is
    /// unknown.
    fn check_current_acls_tested(&self) -> CheckResult {
        let test_target = match self.doubts.untested_access(self.access_tests).max() {
            None => return Ok(()),
            Some(None) => "its credentials".to_owned(),
            Some(Some(topic)) => format!("the topic {topic}"),
        };
        let reason =
            format!("the controller has not tested {test_target} with the current ACLs yet");
        let remedy = "Try again in a few seconds. Only a topic with a leader can be tested.";
        unmet_condition(ProtectionState::Unknown, reason, remedy)
    }

    /// Checks that no broker refuses to describe its log directories and its config.
    fn check_cluster_permissions(&self) -> CheckResult {
        match self.cluster_limitation() {
            Some(denial) => unmet_condition(ProtectionState::Off, denial.reason, denial.remedy),
            None => Ok(()),
        }
    }

    /// The advice for a permission that a broker has denied. It is the ACL advice from
    /// `write_advice`, unless the controller has no credentials.
    fn acl_remedy(&self, write_advice: impl FnOnce(&PermissionAdvisor<'_>) -> String) -> String {
        // Advise credentials first: an ACL for an unauthenticated client would apply to everyone.
        if self.policy.value(BROKER_CLIENT_CONFIG).is_none() {
            return credentials_remedy();
        }
        write_advice(&PermissionAdvisor {
            acls: self.policy.image.acls(),
            user: self.user,
            denies_without_acl: permissions::denies_without_acl(
                self.authorizer,
                self.access_tests(),
            ),
        })
    }

    /// The results of the access tests at the active brokers.
    fn access_tests(&self) -> impl Iterator<Item = &AccessTest> {
        self.active_brokers()
            .filter_map(|id| self.access_tests.get(&id))
    }

    /// Returns the error, with a reason and a fix, for an `obstacle` that makes queries to some
    /// brokers fail. `reason_prefix` names those brokers, as in "brokers 1, 2 have".
    fn error_for_obstacle(&self, obstacle: &Obstacle, reason_prefix: &str) -> CheckResult {
        let (problem, remedy) = match (obstacle, self.policy.value(BROKER_CLIENT_LISTENER)) {
            (Obstacle::NoListener, None) => {
                ("no PLAINTEXT listener".to_owned(), credentials_remedy())
            }
            (Obstacle::NoListener, Some(name)) => (
                format!(
                    "no listener {} with the security.protocol of the controller's client config",
                    quote(name)
                ),
                format!(
                    "Correct {BROKER_CLIENT_LISTENER}, or security.protocol in the \
                     {BROKER_CLIENT_CONFIG} file, and restart the controller."
                ),
            ),
            (Obstacle::Query(QueryFailure::Rejected(why)), _) => (
                format!("rejected the controller ({why})"),
                format!(
                    "Create the controller's user on the brokers. Or correct the \
                     {BROKER_CLIENT_CONFIG} file, which the controller reloads."
                ),
            ),
            (Obstacle::Query(QueryFailure::BrokerCertificate(why)), _) => (
                format!("an invalid certificate ({why})"),
                "Give that listener of the broker a certificate that is valid now, and that has \
                 its advertised host name."
                    .to_owned(),
            ),
            (Obstacle::Query(QueryFailure::Unidentified), _) => {
                let mut denial = Limitation {
                    reason: "denied the controller DESCRIBE_CONFIGS on the cluster".to_owned(),
                    remedy: self.acl_remedy(|advisor| advisor.remedy_for_cluster()),
                };
                if let Some(reads) = self.read_limitation() {
                    denial.add(&reads);
                }
                (denial.reason, denial.remedy)
            }
            (Obstacle::Query(QueryFailure::Failed(why)), _) => (
                format!("not responded to the controller ({why})"),
                format!("Open that port, or name another listener in {BROKER_CLIENT_LISTENER}."),
            ),
            (Obstacle::NoDescribe(_) | Obstacle::NoRead(_), _) => {
                let denial = self.read_limitation().unwrap_or_default();
                (
                    format!("denied the controller {}", denial.reason),
                    denial.remedy,
                )
            }
        };

        unmet_condition(
            ProtectionState::Off,
            format!("{reason_prefix} {problem}"),
            remedy,
        )
    }
}

fn credentials_remedy() -> String {
    format!(
        "Give the controller credentials for the brokers: set {BROKER_CLIENT_LISTENER} and \
         {BROKER_CLIENT_CONFIG} in its server.properties, and restart it. See \
         docs/guide/switch.md#create-credentials-for-the-controllers"
    )
}

/// "broker 1 has" or "brokers 1, 2 have", in lower case for use within a sentence.
fn brokers_have(ids: &[NodeId]) -> String {
    subject::brokers_have(ids).to_lowercase()
}
