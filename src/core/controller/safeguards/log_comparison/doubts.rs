//! Which elections must wait for a comparison. Every change of a partition passes this gate.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::controller::Settings;
use crate::controller::configs::topic::effective_value;
use crate::controller::partitions::election::{Choice, Claim, UNCLEAN};
use crate::controller::safeguards::SafeguardPolicy;
use crate::controller::safeguards::broker_access::listener;
use crate::image::{Broker, FoundPartition, Image, PartitionKey};
use crate::types::{BrokerEpoch, Instant, NodeId};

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

/// An election that did not take place.
#[derive(Clone, Copy, Debug)]
pub(in crate::controller) struct DeferredElection {
    pub key: PartitionKey,
    /// After the decision.
    pub leader_epoch: i32,
    pub choice: Choice,
    /// A client has requested the election, and needs its result by this time.
    pub requested_by: Option<Instant>,
}

impl DeferredElection {
    pub(in crate::controller) fn new(found: FoundPartition<'_>, choice: Choice) -> Self {
        let loses_leader = found.state.leader() >= 0;
        Self {
            key: found.key(),
            leader_epoch: found
                .state
                .leader_epoch()
                .saturating_add(loses_leader.into()),
            choice,
            requested_by: None,
        }
    }
}

/// The facts of one decision that say whether an election waits.
pub(in crate::controller) struct ComparisonGate<'a> {
    pub(super) image: &'a Image,
    pub(super) settings: &'a Settings,
    pub(super) known: Arc<Known>,
}

impl ComparisonGate<'_> {
    /// Whether nothing proves that the chosen one of `replicas` has every committed message.
    pub(in crate::controller) fn is_doubtful(
        &self,
        found: FoundPartition<'_>,
        replicas: &[i32],
        Choice { broker, claim }: Choice,
    ) -> bool {
        let (image, old) = (self.image, found.state);
        let may_lack_end =
            || old.isr().contains(&broker) && self.known.shutdowns.contains_key(&NodeId(broker));
        // Java has elected that rival, so the replica needs a proof.
        let is_late = || {
            let allowed = || effective_value(image, self.settings, found.topic.name(), UNCLEAN);
            replicas
                .iter()
                .any(|id| *id != broker && image.may_lead(old, *id))
                && allowed().is_some_and(|value| value.eq_ignore_ascii_case("true"))
        };
        claim != Claim::Member
            || (old.leader() < 0 && (may_lack_end() || image.is_blank(found, broker) || is_late()))
    }

    /// Whether the comparison is on, and two replicas could answer.
    pub(in crate::controller) fn can_compare(&self, found: FoundPartition<'_>) -> bool {
        let replicas = found.state.replicas().iter();
        let brokers = replicas.filter_map(|id| self.image.broker(NodeId(*id)));
        let mut sources = brokers.filter(|broker| self.known.can_query(self.settings, broker));
        sources.nth(1).is_some()
            && SafeguardPolicy::resolve(self.image, self.settings).compare_ms() > 0
    }
}
