//! Decides which elections must wait for a log comparison. Every change of a partition is checked
//! here.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::controller::Settings;
use crate::controller::partitions::election::{ElectionBasis, LeaderChoice};
use crate::controller::protections::ProtectionPolicy;
use crate::controller::protections::broker_access::query_listener;
use crate::image::{Broker, FoundPartition, Image, PartitionKey};
use crate::types::{BrokerEpoch, Instant, NodeId};

/// A kind of shutdown after which a broker's logs may have lost their last messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PossiblyUncleanShutdown {
    Unclean,
    /// The broker registered with an earlier controller, so we do not know how it shut down.
    Unknown,
}

/// What the controller remembers about brokers, beyond the metadata, to decide whether an election
/// needs a log comparison and can have one.
#[derive(Clone, Debug, Default)]
pub(super) struct BrokerHistory {
    /// The brokers that may have lost messages in a shutdown. Without ELR, the metadata does not
    /// show this: it keeps such a broker as the last member of an ISR.
    pub suspect_shutdowns: BTreeMap<NodeId, PossiblyUncleanShutdown>,
    /// For each broker that has refused the controller's credentials, the epoch in which it did.
    pub refused_in_epoch: BTreeMap<NodeId, BrokerEpoch>,
}

impl BrokerHistory {
    /// Whether `broker` has a listener for our queries, and has not refused us in its current
    /// epoch.
    pub(super) fn can_query(&self, settings: &Settings, broker: &Broker) -> bool {
        self.refused_in_epoch.get(&broker.id) != Some(&broker.epoch)
            && query_listener(settings, broker).is_some()
    }

    /// Whether the broker of `choice` may have had an unclean shutdown. With ELR, only such a
    /// shutdown leaves a replica with nothing but the claim of the last leader.
    pub(super) fn may_have_crashed(&self, choice: LeaderChoice) -> bool {
        choice.basis == ElectionBasis::LastLeader
            || self.suspect_shutdowns.contains_key(&NodeId(choice.broker))
    }
}

/// A leader election that the controller has not written yet, because the replicas' logs must be
/// compared first.
#[derive(Clone, Copy, Debug)]
pub(in crate::controller) struct DeferredElection {
    pub key: PartitionKey,
    /// The partition's leader epoch once the records that were written in place of the election are
    /// applied.
    pub leader_epoch: i32,
    /// The replica that Kafka would elect.
    pub choice: LeaderChoice,
    /// If a client has requested the election, the time by which that client needs the result.
    pub requested_by: Option<Instant>,
}

impl DeferredElection {
    pub(in crate::controller) fn new(found: FoundPartition<'_>, choice: LeaderChoice) -> Self {
        // Deferring the election removes the current leader, if any, which increases the leader
        // epoch.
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

/// Decides whether a leader election must wait until the replicas' logs have been compared.
pub(in crate::controller) struct ComparisonGate<'a> {
    pub(super) image: &'a Image,
    pub(super) settings: &'a Settings,
    pub(super) history: Arc<BrokerHistory>,
    /// Whether comparisons are on. A heartbeat needs no lookup, and a step only one.
    pub(super) is_enabled: OnceCell<bool>,
}

impl ComparisonGate<'_> {
    /// Whether the partition must stay without a leader until the logs have been compared, instead
    /// of getting `choice` at once. `replicas` are the partition's replicas after the change.
    pub(in crate::controller) fn defers(
        &self,
        found: FoundPartition<'_>,
        replicas: &[i32],
        choice: LeaderChoice,
    ) -> bool {
        choice.broker != found.state.leader()
            && self.may_lack_committed_messages(found, replicas, choice)
            && self.can_compare(found)
    }

    /// Whether nothing proves that `choice`, one of `replicas`, has every committed message.
    fn may_lack_committed_messages(
        &self,
        found: FoundPartition<'_>,
        replicas: &[i32],
        choice: LeaderChoice,
    ) -> bool {
        let partition = found.state;
        let chosen = choice.broker;

        // A replica outside of the ISR and the ELR can lack any committed message. An ISR or ELR
        // member that takes over directly from a leader has them all.
        if choice.basis != ElectionBasis::InIsrOrElr {
            return true;
        }
        if partition.leader() >= 0 {
            return false;
        }

        let may_have_lost_tail = partition.isr().contains(&chosen)
            && self.history.suspect_shutdowns.contains_key(&NodeId(chosen));
        if may_have_lost_tail || self.image.is_blank(found, chosen) {
            return true;
        }

        // With unclean elections, the Java controller would already have elected another running
        // replica. So an ISR or ELR member that returns later needs a log comparison too.
        let can_other_replica_lead = replicas
            .iter()
            .any(|id| *id != chosen && self.image.may_lead(partition, *id));
        can_other_replica_lead
            && ProtectionPolicy::resolve(self.image, self.settings)
                .unclean_elections()
                .allows_unclean(found.topic.config())
    }

    /// Whether log comparison is enabled, and at least two replicas of the partition can be
    /// queried.
    pub(in crate::controller) fn can_compare(&self, found: FoundPartition<'_>) -> bool {
        let mut queryable = found
            .state
            .replicas()
            .iter()
            .filter_map(|id| self.image.broker(NodeId(*id)))
            .filter(|broker| self.history.can_query(self.settings, broker));
        let is_enabled = || ProtectionPolicy::resolve(self.image, self.settings).compare_ms() > 0;
        queryable.nth(1).is_some() && *self.is_enabled.get_or_init(is_enabled)
    }
}
