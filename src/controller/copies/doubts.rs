//! Which elections must wait for a comparison. Every change of a partition passes this gate.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::controller::Settings;
use crate::controller::configs::topic::effective_value;
use crate::image::{Broker, FoundPartition, Image, PartitionKey};
use crate::keys::BROKER_CLIENT_LISTENER;
use crate::records::Endpoint;
use crate::types::{BrokerEpoch, Instant, NodeId, SecurityProtocol};

const UNCLEAN: &str = "unclean.leader.election.enable";

/// Why Java's controller elects a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum Claim {
    /// The replica is in sync or eligible.
    Member,
    /// No replica is, and this one has led last.
    LastLeader,
    /// Unclean elections are allowed, and this is the first replica that runs.
    First,
}

/// The replica that Java's controller elects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) struct Choice {
    pub broker: i32,
    pub claim: Claim,
}

/// A shutdown after which a broker's logs may lack their ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shutdown {
    Unclean,
    /// The broker has registered with an earlier controller.
    Unknown,
}

/// The soft state that the gate reads.
#[derive(Clone, Debug, Default)]
pub(super) struct Known {
    /// Without ELR, the metadata keeps such a broker as the last one in sync.
    pub shutdowns: BTreeMap<NodeId, Shutdown>,
    /// These registrations have refused the controller's login.
    pub rejections: BTreeMap<NodeId, BrokerEpoch>,
}

impl Known {
    pub(super) fn can_query(&self, settings: &Settings, broker: &Broker) -> bool {
        self.rejections.get(&broker.id) != Some(&broker.epoch)
            && listener(settings, broker).is_some()
    }
}

/// The configured listener of the broker, or without that key its first PLAINTEXT listener.
pub(super) fn listener<'a>(settings: &Settings, broker: &'a Broker) -> Option<&'a Endpoint> {
    let name = settings.static_configs.get(BROKER_CLIENT_LISTENER);
    broker.endpoints.iter().find(|it| match name {
        Some(name) => it.name.eq_ignore_ascii_case(name.trim()),
        None => it.security_protocol == SecurityProtocol::Plaintext.id(),
    })
}

/// An election that did not take place.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deferred {
    pub key: PartitionKey,
    /// After the decision.
    pub leader_epoch: i32,
    pub choice: Choice,
    /// A client has requested the election, and needs its result by this time.
    pub requested_by: Option<Instant>,
}

/// The gate, for the time of one decision. Rules share their view, so they report through a cell.
pub struct Doubts<'a> {
    pub(super) settings: &'a Settings,
    pub(super) known: Arc<Known>,
    pub(super) deferred: RefCell<Vec<Deferred>>,
}

impl Doubts<'_> {
    /// Whether nothing proves that the chosen replica has every committed message.
    pub(in crate::controller) fn is_doubtful(
        &self,
        image: &Image,
        found: FoundPartition<'_>,
        Choice { broker, claim }: Choice,
        has_running_rival: impl Fn() -> bool,
    ) -> bool {
        let may_lack_end = || {
            found.state.isr().contains(&broker)
                && self.known.shutdowns.contains_key(&NodeId(broker))
        };
        // Java has elected that rival, so the replica needs a proof.
        let is_late = || {
            let allowed = || effective_value(image, self.settings, found.topic.name(), UNCLEAN);
            has_running_rival() && allowed().is_some_and(|value| value.eq_ignore_ascii_case("true"))
        };
        claim != Claim::Member
            || (found.state.leader() < 0
                && (may_lack_end() || image.is_blank(found, broker) || is_late()))
    }

    /// Notes the election for a comparison. Returns false if there is nothing to compare.
    pub(in crate::controller) fn defer(
        &self,
        image: &Image,
        FoundPartition {
            topic,
            index,
            state: partition,
        }: FoundPartition<'_>,
        choice: Choice,
    ) -> bool {
        let replicas = partition.replicas().iter();
        let brokers = replicas.filter_map(|id| image.broker(NodeId(*id)));
        let mut sources = brokers.filter(|it| self.known.can_query(self.settings, it));
        if sources.nth(1).is_none() {
            return false;
        }
        self.deferred.borrow_mut().push(Deferred {
            key: PartitionKey::new(topic.id(), index),
            leader_epoch: partition
                .leader_epoch()
                .saturating_add((partition.leader() >= 0).into()),
            choice,
            requested_by: None,
        });
        true
    }

    /// The rule drops its records, so their elections must not begin to wait.
    pub(in crate::controller) fn discard(&self) {
        self.deferred.borrow_mut().clear();
    }

    /// Whether the last deferred election is that of this partition. A client then waits for it.
    pub(in crate::controller) fn request(&self, key: PartitionKey, deadline: Instant) -> bool {
        let mut deferred = self.deferred.borrow_mut();
        let last = deferred.last_mut().filter(|it| it.key == key);
        last.map(|it| it.requested_by = Some(deadline)).is_some()
    }
}
