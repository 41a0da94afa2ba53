//! What the quorum's leader knows about the replicas of the metadata log. It is taken from a
//! running node's status or from a DescribeQuorum response.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_core::controller::partitions::rules::ElectionRules;
use kraftd_core::controller::protections::{
    ProtectionPolicy, SickBrokerAction, StaticConfigSource,
};
use kraftd_core::image::{Broker, Image};
use kraftd_core::node::Replica;
use kraftd_core::types::format::age_ms;
use kraftd_core::types::protection::ProtectionStatus;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{
    BrokerNote, NodeId, Note, NoteKind, Offset, ReplicaKey, SickBroker, Timestamp, majority,
};

/// How well a replica of the metadata log keeps up with the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contact {
    InSync,
    Lagging,
    NotFetching,
    Unreachable,
    WaitingForDisk,
}

impl Contact {
    pub const fn label(self) -> &'static str {
        match self {
            Self::InSync => "in sync",
            Self::Lagging => "lagging",
            Self::NotFetching => "not fetching",
            Self::Unreachable => "unreachable",
            Self::WaitingForDisk => "waiting for its disk",
        }
    }
}

/// The progress of one replica of the metadata log. Ages are measured by the leader's clock.
#[derive(Clone, Copy, Debug)]
pub struct MetadataReplica {
    pub key: ReplicaKey,
    pub log_end: Option<i64>,
    /// The number of records by which the replica is behind the leader.
    pub lag: Option<i64>,
    /// The time since the replica last had all of the leader's records.
    pub caught_up_age_ms: Option<u64>,
    pub fetch_age_ms: Option<u64>,
    /// Whether there is evidence that the replica might not vote in an election, even though it
    /// fetches from the leader.
    pub may_not_vote: bool,
}

impl MetadataReplica {
    /// Computes the lag and the ages of a replica. `now` is the time of the leader's report.
    pub fn new(replica: &Replica, leader_end: Option<Offset>, now: Timestamp) -> Self {
        let log_ends = replica.log_end.zip(leader_end);
        Self {
            key: ReplicaKey {
                id: replica.id,
                directory: replica.directory_id,
            },
            log_end: replica.log_end.map(|end| end.0),
            lag: log_ends
                .map(|(replica_end, leader_end)| leader_end.0.saturating_sub(replica_end.0).max(0)),
            caught_up_age_ms: replica.last_caught_up.map(|time| age_ms(time, now)),
            fetch_age_ms: replica.last_fetch.map(|time| age_ms(time, now)),
            may_not_vote: false,
        }
    }

    /// A placeholder for a replica about which the leader has reported nothing.
    pub fn unknown(id: NodeId) -> Self {
        let replica = Replica {
            id,
            ..Replica::default()
        };
        Self::new(&replica, None, Timestamp(0))
    }

    /// Classifies the replica by whether it has fetched and caught up within the last `limit_ms`.
    /// The readiness check, `kraftd quorum` and `kraftd can-stop` each pass a different limit.
    pub fn contact(&self, limit_ms: u64) -> Contact {
        let is_late = |age: Option<u64>| age.is_none_or(|ms| ms > limit_ms);
        if is_late(self.fetch_age_ms) {
            Contact::NotFetching
        } else if is_late(self.caught_up_age_ms) {
            Contact::Lagging
        } else {
            Contact::InSync
        }
    }
}

/// The state of the quorum and its replicas. It is empty if the quorum is unknown.
#[derive(Clone, Debug, Default)]
pub struct QuorumView {
    /// The quorum's leader, if it has reported on the replicas.
    pub leader: Option<NodeId>,
    pub voters: Vec<MetadataReplica>,
    /// Whether the metadata log defines the voter set (KIP-853). `None` if the voters are unknown.
    pub is_dynamic: Option<bool>,
    /// Milliseconds since each observer fetched the metadata log.
    pub fetch_ages_ms: BTreeMap<NodeId, u64>,
    /// The offset of each observer's last fetch.
    pub log_ends: BTreeMap<NodeId, i64>,
    /// What a kraftd leader has observed about the brokers beyond the metadata, such as crashes and
    /// failed queries. It also has this process's own diagnoses of sick brokers.
    pub broker_notes: Vec<BrokerNote>,
    /// The nodes whose attempts to join the cluster a kraftd controller keeps rejecting.
    pub refused_nodes: BTreeSet<NodeId>,
    /// The voters that are known to run the Java controller.
    pub java_voters: Vec<NodeId>,
    /// The state of each protection, as each kraftd controller has reported it, by controller id.
    pub protections: BTreeMap<NodeId, Arc<[ProtectionStatus]>>,
    /// For a `can-stop` request, the nodes that have shown no sign of life since the request began;
    /// see [`crate::stop::LivenessProof`].
    pub unproven_nodes: BTreeSet<NodeId>,
    /// Whether the leader's list of observers is current and complete, so that a broker that is not
    /// in the list is not fetching.
    pub lists_all_observers: bool,
}

impl QuorumView {
    /// Builds the view from the replicas that the leader lists.
    pub fn new(
        leader: Option<NodeId>,
        voters: Vec<MetadataReplica>,
        observers: impl Iterator<Item = MetadataReplica>,
    ) -> Self {
        let mut view = Self {
            leader,
            voters,
            ..Self::default()
        };

        // The leader lists an observer once for each of its directory ids. Keep the entry with the
        // latest fetch.
        for observer in observers {
            let Some(fetch_age_ms) = observer.fetch_age_ms else {
                continue;
            };
            let id = observer.key.id;
            let is_latest = view
                .fetch_ages_ms
                .get(&id)
                .is_none_or(|other_ms| fetch_age_ms < *other_ms);
            if is_latest {
                view.fetch_ages_ms.insert(id, fetch_age_ms);
                view.log_ends.insert(id, observer.log_end.unwrap_or(-1));
            }
        }
        view
    }

    /// The offset and the age of the last fetch of a voter or an observer.
    pub fn last_fetch(&self, id: NodeId) -> Option<(i64, u64)> {
        match self.voters.iter().find(|voter| voter.key.id == id) {
            Some(voter) => voter.log_end.zip(voter.fetch_age_ms),
            None => Some((*self.log_ends.get(&id)?, *self.fetch_ages_ms.get(&id)?)),
        }
    }

    pub fn has_note(&self, broker: NodeId, kind: NoteKind) -> bool {
        self.broker_notes
            .iter()
            .any(|note| note.broker == broker && note.kind() == kind)
    }

    pub fn is_led_by_java(&self) -> bool {
        self.leader.is_some_and(|id| self.java_voters.contains(&id))
    }

    /// The diagnosis of each sick broker, by broker id. If both the leader and this process have
    /// diagnosed a broker, the more severe diagnosis is returned.
    pub fn diagnoses(&self) -> BTreeMap<NodeId, SickBroker> {
        let mut diagnoses =
            Vec::from_iter(self.broker_notes.iter().filter_map(SickBroker::of_note));
        diagnoses.sort_by_key(|sick_broker| (sick_broker.broker, sick_broker.sick_reason));
        diagnoses.dedup_by_key(|sick_broker| sick_broker.broker);
        diagnoses
            .into_iter()
            .map(|sick_broker| (sick_broker.broker, sick_broker))
            .collect()
    }

    /// The active brokers that the metadata lists as sick, and that have yet to prove their
    /// recovery. Empty while a Java controller leads, because it neither reads nor updates that
    /// list.
    pub fn brokers_listed_as_sick<'a>(
        &self,
        image: &'a Image,
    ) -> impl Iterator<Item = NodeId> + use<'a> {
        let sick_list = (!self.is_led_by_java()).then(|| ProtectionPolicy::sick_brokers(image));
        let is_active = |id: &NodeId| image.broker(*id).is_some_and(Broker::is_active);
        sick_list
            .unwrap_or_default()
            .ids()
            .map(NodeId)
            .filter(is_active)
    }

    /// The brokers that have a diagnosis or are listed as sick.
    pub fn sick_broker_ids(&self, image: &Image) -> BTreeSet<NodeId> {
        self.diagnoses()
            .into_keys()
            .chain(self.brokers_listed_as_sick(image))
            .collect()
    }

    /// Whether this process must sample the brokers' replication itself to detect sick brokers.
    /// That is the case if the quorum's leader is a Java controller or cannot query the brokers.
    pub fn needs_local_sampling(&self, image: &Image) -> bool {
        use NoteKind::{NoListener, QueryDenied, QueryFailed, QueryRejected, Unidentified};
        let query_failure_kinds = [
            NoListener,
            QueryRejected,
            QueryDenied,
            Unidentified,
            QueryFailed,
        ];

        let policy = ProtectionPolicy::resolve(image, self);
        let leader_cannot_sample = self.is_led_by_java()
            || !policy.sends_queries()
            || self
                .broker_notes
                .iter()
                .any(|note| query_failure_kinds.contains(&note.kind()));
        leader_cannot_sample
            && policy.sick_action() != SickBrokerAction::Off
            && image.brokers().len() > 1
    }

    pub fn disk_warn_percent(&self, image: &Image) -> i64 {
        ProtectionPolicy::resolve(image, self).disk_warn_percent()
    }

    /// The rules by which the active controller elects partition leaders.
    pub(crate) fn election_rules<'a>(&'a self, image: &'a Image) -> ElectionRules<'a> {
        let rules = ElectionRules::new(ProtectionPolicy::resolve(image, self));
        if self.is_led_by_java() {
            rules.without_rankings()
        } else {
            rules
        }
    }

    pub fn voter_ids(&self) -> impl Iterator<Item = NodeId> + Clone {
        self.voters.iter().map(|voter| voter.key.id)
    }

    /// Whether `controller.quorum.voters` defines the voters.
    pub(crate) fn is_static(&self) -> bool {
        self.is_dynamic == Some(false)
    }

    pub fn has_voter(&self, id: NodeId) -> bool {
        self.voter_ids().any(|voter_id| voter_id == id)
    }

    /// Whether fewer than a majority of the voters are in sync, so that nothing can be committed.
    /// This shows some seconds before the leader resigns.
    pub fn lacks_majority(&self) -> bool {
        let live_voters = self
            .voters
            .iter()
            .filter(|voter| !self.unproven_nodes.contains(&voter.key.id));
        let contacts = live_voters.map(|voter| voter.contact(STOP_EVIDENCE_MS));
        let in_sync_count = contacts
            .filter(|contact| *contact == Contact::InSync)
            .count();
        !self.voters.is_empty() && in_sync_count < majority(self.voters.len())
    }

    /// Whether the quorum can rely on this voter while another node is stopped: the voter is
    /// running, has caught up, and is expected to vote.
    pub fn is_reliable_voter(&self, id: NodeId) -> bool {
        let mut matching_voters = self.voters.iter().filter(|voter| voter.key.id == id);
        matching_voters
            .any(|voter| voter.contact(STOP_EVIDENCE_MS) == Contact::InSync && !voter.may_not_vote)
            && !self.unproven_nodes.contains(&id)
    }
}

impl StaticConfigSource for QuorumView {
    fn node(&self) -> Option<NodeId> {
        self.leader
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.broker_notes
            .iter()
            .find_map(|broker_note| match &broker_note.note {
                Note::Setting { key: name, value } if name == key => Some(&**value),
                _ => None,
            })
    }
}
