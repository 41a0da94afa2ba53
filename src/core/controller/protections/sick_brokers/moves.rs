//! Builds the leader and ISR changes of single partitions for the handling of sick brokers. Each
//! election is clean, and a partition without another candidate keeps its leader.

use super::monitor::BrokerMonitor;
use crate::controller::View;
use crate::controller::configs::min_isr::MinIsrDefaults;
use crate::controller::partitions::leaders::{ElectionConfigs, PARTITION_CHECKS_PER_STEP_MAX};
use crate::controller::partitions::partition_change::PartitionChangeBuilder;
use crate::controller::partitions::rules::ElectionRules;
use crate::controller::protections::ProtectionPolicy;
use crate::image::{FoundPartition, ScanPosition};
use crate::records::VersionedRecord;
use crate::types::{NodeId, SickReason};

/// Builds the `PartitionChangeRecord`s for the failover of sick brokers, from the metadata and the
/// brokers' observed health. It changes no state: a record has an effect only if the caller writes
/// it.
pub(super) struct FailoverPlanner<'a> {
    pub view: &'a View<'a>,
    pub monitor: &'a BrokerMonitor,
    pub rules: ElectionRules<'a>,
    election_configs: ElectionConfigs,
    min_isr_defaults: MinIsrDefaults,
}

impl<'a> FailoverPlanner<'a> {
    pub(super) fn new(view: &'a View<'a>, monitor: &'a BrokerMonitor) -> Self {
        Self {
            view,
            monitor,
            rules: ElectionRules::new(ProtectionPolicy::of(view)),
            election_configs: ElectionConfigs::new(view),
            min_isr_defaults: MinIsrDefaults::new(view.image, view.settings.min_isr()),
        }
    }

    /// Whether the broker sends heartbeats, and keeps up with the metadata log.
    pub(super) fn is_applying_metadata(&self, id: i32) -> bool {
        self.monitor
            .is_applying_metadata(NodeId(id), self.view.now.instant)
    }

    /// Whether the broker keeps up with the metadata log, and is not in `kraftd.sick.brokers`.
    pub(super) fn is_healthy(&self, id: i32) -> bool {
        self.is_applying_metadata(id) && !self.rules.sick_brokers.contains(id)
    }

    /// Whether the ISR can lose a follower, and then still accept `acks=all` writes and still have
    /// a follower that could take over. Never true during a reassignment.
    pub(super) fn has_spare_follower(&self, found: FoundPartition<'_>) -> bool {
        let partition = found.state;
        let min_isr = self.min_isr_defaults.with_config(found.topic.config());
        let has_spare_under = |leader: &i32| {
            let needed = min_isr.required_isr_size_with(*leader, partition.replicas().len());
            partition.isr().len() > needed.max(2)
        };

        partition.leader() >= 0
            && !partition.reassigning()
            && partition.isr().iter().all(has_spare_under)
    }

    /// Whether the ISR has exactly `min.insync.replicas` members. Removing a hung broker then
    /// restores no `acks=all` writes, and even stops them if that broker still replicates.
    pub(super) fn is_at_min_isr(&self, found: FoundPartition<'_>) -> bool {
        let min_isr = self.min_isr_defaults.with_config(found.topic.config());
        found.state.isr().len() == min_isr.required_isr_size(found.state)
    }

    /// Whether a leader that applies no metadata may still commit messages to this partition.
    fn may_still_commit(&self, found: FoundPartition<'_>) -> bool {
        let now = self.view.now.instant;
        let has_stopped = self
            .monitor
            .observations(NodeId(found.state.leader()))
            .and_then(|observed| observed.commit_progress.as_ref())
            .is_some_and(|commits| {
                commits.has_stopped_committing(found.key(), self.monitor.thresholds, now)
            });
        !has_stopped
    }

    /// The record that gives the partition this `leader` and `isr`. `None` if the partition would
    /// get another leader or none, as at the end of a reassignment.
    pub(super) fn plan_leader_and_isr(
        &self,
        found: FoundPartition<'a>,
        leader: i32,
        isr: Vec<i32>,
    ) -> Option<VersionedRecord> {
        let may_lead = |id| id == leader && self.rules.image.may_lead(found.state, id);
        let min_isr = self.election_configs.of_topic(found.topic).min_isr;
        PartitionChangeBuilder::new(self.rules, found, min_isr)
            .may_lead(&may_lead)
            .isr(isr)
            .record_if_clean_election()
    }

    /// The record that removes `follower` from the ISR. `None` if it is not a follower in the ISR,
    /// or if the leader is not healthy.
    pub(super) fn plan_isr_shrink(
        &self,
        found: FoundPartition<'a>,
        follower: NodeId,
    ) -> Option<VersionedRecord> {
        let leader = found.state.leader();
        let is_in_sync_follower = found.state.isr().contains(&follower.0) && leader != follower.0;
        if !is_in_sync_follower || !self.is_healthy(leader) {
            return None;
        }
        self.plan_leader_and_isr(found, leader, isr_without(found, follower.0))
    }

    /// The record that reverses the order of the ISR, and changes nothing else.
    pub(super) fn plan_isr_reorder(&self, found: FoundPartition<'a>) -> Option<VersionedRecord> {
        // A leader that misses a change of its partition can no longer shrink the ISR.
        let leader = found.state.leader();
        if !self.is_applying_metadata(leader) {
            return None;
        }

        let reversed = found.state.isr().iter().rev().copied().collect();
        self.plan_leader_and_isr(found, leader, reversed)
    }

    /// Whether broker `id` leads a partition that a healthy ISR member could take over now.
    pub(super) fn has_movable_leadership(&self, id: NodeId) -> bool {
        self.view
            .image
            .partitions_with_leader_from(id, ScanPosition::default())
            .take(PARTITION_CHECKS_PER_STEP_MAX)
            .any(|(_, found)| self.plan_leader_move(found, None).is_some())
    }

    /// The record that moves the leadership from a quarantined leader to a healthy replica, or
    /// `None` if the leader must stay. `verdict` is the leader's current diagnosis, if any.
    pub(super) fn plan_leader_move(
        &self,
        found: FoundPartition<'a>,
        verdict: Option<SickReason>,
    ) -> Option<VersionedRecord> {
        let partition = found.state;

        // A leader that applies no metadata would not learn that it was replaced. It stays if a new
        // leader could take no `acks=all` writes, or if it may still acknowledge writes that a new
        // leader would drop.
        if !self.is_applying_metadata(partition.leader())
            && (self.is_at_min_isr(found) || self.may_still_commit(found))
        {
            return None;
        }

        // An ELR member can lack many `acks=1` messages, so it takes over only from a leader that
        // is currently diagnosed as sick.
        let is_alone_in_isr = partition.isr().len() == 1;
        let candidates = if is_alone_in_isr && verdict.is_some() {
            partition.elr()
        } else {
            partition.isr()
        };
        let successor = self.rules.best_ranked_replica(partition.replicas(), |id| {
            candidates.contains(&id)
                && self.is_healthy(id)
                && self.rules.image.may_lead(partition, id)
        })?;

        // An unreachable leader can still work as a follower, so it stays in the ISR.
        let isr = if is_alone_in_isr || verdict == Some(SickReason::Hung) {
            isr_without(found, partition.leader())
        } else {
            partition.isr().to_vec()
        };
        self.plan_leader_and_isr(found, successor, isr)
    }
}

/// A copy of the partition's ISR without broker `id`.
pub(super) fn isr_without(found: FoundPartition<'_>, id: i32) -> Vec<i32> {
    let members = found.state.isr().iter().copied();
    members.filter(|member| *member != id).collect()
}
