//! What the leader of the quorum knows of its replicas, from a node's status or from a response.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_core::controller::partitions::rules::Rules;
use kraftd_core::controller::safeguards::{SafeguardPolicy, SickBrokerAction, StaticConfigSource};
use kraftd_core::image::{Broker, Image};
use kraftd_core::node::Replica;
use kraftd_core::types::format::age_ms;
use kraftd_core::types::protection::Standing;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{
    BrokerNote, Diagnosis, NodeId, Note, NoteKind, Offset, ReplicaKey, Timestamp, majority,
};

/// How a replica takes part.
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

/// One replica. Ages are by the leader's clock.
#[derive(Clone, Copy, Debug)]
pub struct Member {
    pub key: ReplicaKey,
    pub log_end: Option<i64>,
    /// In records.
    pub lag: Option<i64>,
    /// The time since it last had all records.
    pub caught_up_age_ms: Option<u64>,
    pub fetch_age_ms: Option<u64>,
    /// Something shows that it may not vote, although it fetches.
    pub is_doubted: bool,
}

impl Member {
    /// `now` is the time of the leader's report.
    pub fn new(replica: &Replica, leader_end: Option<Offset>, now: Timestamp) -> Self {
        let (id, directory) = (replica.id, replica.directory_id);
        let ends = replica.log_end.zip(leader_end);
        Self {
            key: ReplicaKey { id, directory },
            log_end: replica.log_end.map(|it| it.0),
            lag: ends.map(|(own, leader)| leader.0.saturating_sub(own.0).max(0)),
            caught_up_age_ms: replica.last_caught_up.map(|it| age_ms(it, now)),
            fetch_age_ms: replica.last_fetch.map(|it| age_ms(it, now)),
            is_doubted: false,
        }
    }

    /// A replica of which the leader reports nothing.
    pub fn unknown(id: NodeId) -> Self {
        Self::new(
            &Replica {
                id,
                ..Replica::default()
            },
            None,
            Timestamp(0),
        )
    }

    /// Readiness, `quorum` and `can-stop` have different limits.
    pub fn contact(&self, limit_ms: u64) -> Contact {
        let is_late = |age: Option<u64>| age.is_none_or(|ms| ms > limit_ms);
        match (is_late(self.fetch_age_ms), is_late(self.caught_up_age_ms)) {
            (true, _) => Contact::NotFetching,
            (_, true) => Contact::Lagging,
            _ => Contact::InSync,
        }
    }
}

/// Empty if the quorum is unknown.
#[derive(Clone, Debug, Default)]
pub struct QuorumView {
    /// Set if it has reported on the replicas.
    pub leader: Option<NodeId>,
    pub voters: Vec<Member>,
    /// Whether the metadata log has the voters (KIP-853); `None` if they are unknown.
    pub is_dynamic: Option<bool>,
    /// Milliseconds since each observer fetched the metadata log.
    pub fetch_ages_ms: BTreeMap<NodeId, u64>,
    /// The offset of that fetch.
    pub log_ends: BTreeMap<NodeId, i64>,
    /// Those of a kraftd leader, and the diagnoses of this process.
    pub notes: Vec<BrokerNote>,

    /// The nodes that a kraftd controller keeps refusing.
    pub refused: BTreeSet<NodeId>,
    /// Voters that run Java, as far as that is known.
    pub java_voters: Vec<NodeId>,
    /// What each kraftd controller has reported of itself.
    pub protections: BTreeMap<NodeId, Arc<[Standing]>>,
    /// Nodes that have not shown since a question that they run; see
    /// [`crate::stop::Proof`].
    pub unproven: BTreeSet<NodeId>,
    /// Whether the leader has just listed all observers that have fetched from it.
    pub is_whole: bool,
}

impl QuorumView {
    /// The leader lists an observer once for each of its directories; the last fetch counts.
    pub fn new(
        leader: Option<NodeId>,
        voters: Vec<Member>,
        observers: impl Iterator<Item = Member>,
    ) -> Self {
        let mut view = Self {
            leader,
            voters,
            ..Self::default()
        };
        for (it, ms) in observers.filter_map(|it| Some((it, it.fetch_age_ms?))) {
            if view
                .fetch_ages_ms
                .get(&it.key.id)
                .is_none_or(|age| ms < *age)
            {
                view.fetch_ages_ms.insert(it.key.id, ms);
                view.log_ends.insert(it.key.id, it.log_end.unwrap_or(-1));
            }
        }
        view
    }

    /// The offset and the age of the last fetch of a voter or an observer.
    pub fn last_fetch(&self, id: NodeId) -> Option<(i64, u64)> {
        match self.voters.iter().find(|it| it.key.id == id) {
            Some(voter) => voter.log_end.zip(voter.fetch_age_ms),
            None => Some((*self.log_ends.get(&id)?, *self.fetch_ages_ms.get(&id)?)),
        }
    }

    pub fn has_note(&self, broker: NodeId, kind: NoteKind) -> bool {
        self.notes
            .iter()
            .any(|it| it.broker == broker && it.kind() == kind)
    }

    pub fn is_led_by_java(&self) -> bool {
        self.leader.is_some_and(|it| self.java_voters.contains(&it))
    }

    /// By broker. If the leader and this process both have one, the graver one counts.
    pub fn diagnoses(&self) -> BTreeMap<i32, Diagnosis> {
        let mut all = Vec::from_iter(self.notes.iter().filter_map(Diagnosis::of_note));
        all.sort_by_key(|it| (it.broker, it.illness));
        all.dedup_by_key(|it| it.broker);
        all.into_iter().map(|it| (it.broker.0, it)).collect()
    }

    /// The active brokers that wait for their trial. Java neither reads nor updates that list.
    pub fn listed_as_sick<'a>(&self, image: &'a Image) -> impl Iterator<Item = i32> + use<'a> {
        let list = (!self.is_led_by_java()).then(|| SafeguardPolicy::sick_brokers(image));
        let is_active = |id: &i32| image.broker(NodeId(*id)).is_some_and(Broker::is_active);
        list.unwrap_or_default().ids().filter(is_active)
    }

    /// The brokers with a diagnosis, and the listed ones.
    pub fn sick(&self, image: &Image) -> BTreeSet<i32> {
        self.diagnoses()
            .into_keys()
            .chain(self.listed_as_sick(image))
            .collect()
    }

    /// Whether the leader does not sample the brokers: it runs Java, or lacks access.
    pub fn needs_outside_watch(&self, image: &Image) -> bool {
        use NoteKind::{NoListener, QueryDenied, QueryFailed, QueryRejected, Unidentified};
        let obstacles = [
            NoListener,
            QueryRejected,
            QueryDenied,
            Unidentified,
            QueryFailed,
        ];
        let policy = SafeguardPolicy::resolve(image, self);
        (self.is_led_by_java()
            || !policy.sends_queries()
            || self.notes.iter().any(|it| obstacles.contains(&it.kind())))
            && policy.sick_action() != SickBrokerAction::Off
            && image.brokers().len() > 1
    }

    pub fn disk_warn_percent(&self, image: &Image) -> i64 {
        SafeguardPolicy::resolve(image, self).disk_warn_percent()
    }

    /// The rules by which the leader elects.
    pub(crate) fn rules<'a>(&'a self, image: &'a Image) -> Rules<'a> {
        let rules = Rules::new(SafeguardPolicy::resolve(image, self));
        if self.is_led_by_java() {
            rules.as_java()
        } else {
            rules
        }
    }

    pub fn voter_ids(&self) -> impl Iterator<Item = NodeId> + Clone {
        self.voters.iter().map(|it| it.key.id)
    }

    /// Whether `controller.quorum.voters` defines the voters.
    pub(crate) fn is_static(&self) -> bool {
        self.is_dynamic == Some(false)
    }

    pub fn has_voter(&self, id: NodeId) -> bool {
        self.voter_ids().any(|it| it == id)
    }

    /// Whether too few voters are in sync for a commit. The leader resigns only seconds later.
    pub fn lacks_majority(&self) -> bool {
        let proven = self
            .voters
            .iter()
            .filter(|it| !self.unproven.contains(&it.key.id));
        let contacts = proven.map(|it| it.contact(STOP_EVIDENCE_MS));
        let in_sync = contacts.filter(|it| *it == Contact::InSync).count();
        !self.voters.is_empty() && in_sync < majority(self.voters.len())
    }

    /// Whether a stop can rely on this voter: it runs, has caught up and would vote.
    pub fn is_ready(&self, id: NodeId) -> bool {
        let mut own = self.voters.iter().filter(|it| it.key.id == id);
        own.any(|it| it.contact(STOP_EVIDENCE_MS) == Contact::InSync && !it.is_doubted)
            && !self.unproven.contains(&id)
    }
}

impl StaticConfigSource for QuorumView {
    fn node(&self) -> Option<NodeId> {
        self.leader
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.notes.iter().find_map(|noted| match &noted.note {
            Note::Setting { key: name, value } if name == key => Some(&**value),
            _ => None,
        })
    }
}
