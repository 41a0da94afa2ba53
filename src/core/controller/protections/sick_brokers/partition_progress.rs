//! Tracks the log end offsets of one sampled partition's replicas, and which followers stall.

use super::thresholds::SicknessThresholds;
use crate::image::{Broker, Image, Partition};
use crate::types::{BrokerEpoch, Instant, NodeId};

/// The interval in which a broker read or appended to a log, as far as our queries show: later than
/// `after`, and no later than `by`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ObservedTimeRange {
    pub after: Instant,
    pub by: Instant,
}

/// A replica's log end offset, as one query has found it.
#[derive(Clone, Copy, Debug)]
pub(super) struct ObservedLogEnd {
    pub offset: i64,
    /// When the broker read this offset: between the sending of the query and the arrival of its
    /// answer.
    read: ObservedTimeRange,
}

/// A period in which a follower is behind its leader, and its log end offset does not advance.
#[derive(Clone, Copy, Debug)]
pub(super) struct FollowerStall {
    pub since: Instant,
    /// When the last query was sent that showed this stall. We take the time of the query, because
    /// a late answer does not prove a longer stall.
    pub observed_at: Option<Instant>,
    /// When the leader or the controller last wanted to drop the follower from the ISR.
    pub drop_requested_at: Option<Instant>,
    /// Whether the follower was in the ISR when the stall began.
    pub began_in_sync: bool,
    /// The metadata offset of a change of this partition during the stall. A broker cannot apply
    /// that change while its fetcher hangs in a write, so reaching the offset proves a working
    /// disk.
    pub disk_test_offset: Option<i64>,
}

impl FollowerStall {
    const fn new(since: Instant, began_in_sync: bool) -> Self {
        Self {
            since,
            observed_at: None,
            drop_requested_at: None,
            began_in_sync,
            disk_test_offset: None,
        }
    }

    /// Whether a recent log end offset query shows that the follower has stalled for at least
    /// `duration_ms`.
    pub(super) fn is_observed_for(
        &self,
        duration_ms: u64,
        thresholds: SicknessThresholds,
        now: Instant,
    ) -> bool {
        self.observed_at.is_some_and(|observed_at| {
            observed_at.since(self.since) >= duration_ms
                && now.since(observed_at) <= thresholds.long_window_ms
        })
    }

    /// Whether the follower has stalled for long enough to count in the diagnosis of sick brokers.
    pub(super) fn is_confirmed(&self, thresholds: SicknessThresholds, now: Instant) -> bool {
        // A leader also drops a follower that merely advances too slowly. So a request to drop it
        // from the ISR counts only after our queries have had the time to show an advance.
        let is_old_enough = |requested_at| now.since(requested_at) >= thresholds.short_window_ms;
        self.is_observed_for(thresholds.session_ms, thresholds, now)
            || self.drop_requested_at.is_some_and(is_old_enough)
    }

    /// When a log query or a request to shrink the ISR last showed that the follower is still
    /// stalled.
    pub(super) fn last_seen(&self) -> Instant {
        self.observed_at
            .max(self.drop_requested_at)
            .unwrap_or(self.since)
    }

    /// Whether the stall was observed again after its beginning.
    pub(super) fn was_observed_again(&self) -> bool {
        self.last_seen() > self.since
    }
}

/// The log end offset and the stall, if any, of one replica of a monitored partition.
#[derive(Debug)]
pub(super) struct ReplicaProgress {
    pub id: NodeId,
    broker_epoch: BrokerEpoch,
    pub is_in_sync: bool,
    /// The broker does not have the replica, or does not know the partition's current leader epoch.
    pub is_unaware_of_leader: bool,
    pub log_end: Option<ObservedLogEnd>,
    pub stall: Option<FollowerStall>,
}

/// The replication progress of one monitored partition under its current leader.
#[derive(Debug)]
pub(super) struct PartitionProgress {
    pub leader: NodeId,
    pub leader_epoch: i32,
    /// The replicas on active brokers, including the leader.
    pub replicas: Vec<ReplicaProgress>,
    /// The partition stays monitored until this time, even if it gets no writes.
    pub monitored_until: Instant,
}

impl PartitionProgress {
    pub(super) const fn new(monitored_until: Instant) -> Self {
        Self {
            leader: NodeId::NONE,
            leader_epoch: -1,
            replicas: Vec::new(),
            monitored_until,
        }
    }

    /// Updates the leader, the replicas and the ISR from the metadata. Forgets the log end offsets
    /// and stalls that were observed under another leader, or in an earlier broker epoch.
    pub(super) fn apply_metadata(
        &mut self,
        image: &Image,
        partition: Partition<'_>,
        is_throttled: impl Fn() -> bool,
    ) {
        // Below metadata.version 3.6-IV0, shrinking the ISR increases the leader epoch. So an
        // increase by one under the same leader keeps the observed log end offsets.
        let leader = NodeId(partition.leader());
        let leader_epoch = partition.leader_epoch();
        if leader != self.leader || leader_epoch.abs_diff(self.leader_epoch) > 1 {
            self.replicas.clear();
        }
        self.leader = leader;
        self.leader_epoch = leader_epoch;

        self.replicas
            .retain(|replica| partition.replicas().contains(&replica.id.0));
        for id in partition.replicas() {
            // Outside of the ISR, a new or throttled replica may stand still for long.
            let is_in_sync = partition.isr().contains(id);
            let must_advance = is_in_sync || !(partition.adding().contains(id) || is_throttled());
            match image.broker(NodeId(*id)) {
                Some(broker) if must_advance && broker.is_active() => {
                    self.track_replica(broker, is_in_sync);
                }
                _ => self.replicas.retain(|replica| replica.id.0 != *id),
            }
        }
    }

    fn track_replica(&mut self, broker: &Broker, is_in_sync: bool) {
        self.replicas
            .retain(|replica| replica.id != broker.id || replica.broker_epoch == broker.epoch);

        let Some(replica) = self.replica_mut(broker.id) else {
            self.replicas.push(ReplicaProgress {
                id: broker.id,
                broker_epoch: broker.epoch,
                is_in_sync,
                is_unaware_of_leader: false,
                log_end: None,
                stall: None,
            });
            return;
        };

        // A replica that returns to the ISR has fetched from the current leader.
        if is_in_sync && !replica.is_in_sync {
            replica.stall = None;
            replica.is_unaware_of_leader = false;
        }
        replica.is_in_sync = is_in_sync;
    }

    pub(super) fn replica_mut(&mut self, id: NodeId) -> Option<&mut ReplicaProgress> {
        self.replicas.iter_mut().find(|replica| replica.id == id)
    }

    pub(super) fn followers(&self) -> impl Iterator<Item = &ReplicaProgress> + Clone {
        self.replicas
            .iter()
            .filter(|replica| replica.id != self.leader)
    }

    /// The followers that are behind the leader and have not advanced, however briefly, each with
    /// its stall.
    pub(super) fn stalls(&self) -> impl Iterator<Item = (&ReplicaProgress, &FollowerStall)> {
        self.followers()
            .filter_map(|follower| Some((follower, follower.stall.as_ref()?)))
    }

    /// Records the log end offset of the replica on broker `id`, and updates which followers are
    /// stalled. If the log has grown since the previous query, returns the interval in which it
    /// grew.
    pub(super) fn record_log_end(
        &mut self,
        id: NodeId,
        offset: i64,
        read: ObservedTimeRange,
    ) -> Option<ObservedTimeRange> {
        let replica = self.replica_mut(id)?;
        let has_newer_sample = replica
            .log_end
            .is_some_and(|known| known.read.after >= read.after);
        if has_newer_sample {
            return None;
        }

        let previous = replica.log_end.replace(ObservedLogEnd { offset, read });
        replica.is_unaware_of_leader = false;
        if previous.is_some_and(|previous| previous.offset != offset) {
            replica.stall = None;
        }

        // Each replica behind the leader counts as stalled until its log end offset changes. Only a
        // later query of the same replica shows that the stall goes on.
        if let Some(leader_end) = self
            .replica_mut(self.leader)
            .and_then(|leader| leader.log_end)
        {
            for replica in &mut self.replicas {
                if replica
                    .log_end
                    .is_none_or(|end| end.offset >= leader_end.offset)
                {
                    continue;
                }
                let new_stall = FollowerStall::new(read.by, replica.is_in_sync);
                let stall = replica.stall.get_or_insert(new_stall);
                if replica.id == id && previous.is_some() && read.after > stall.since {
                    stall.observed_at = Some(read.after);
                }
            }
        }

        let shorter = previous.filter(|previous| previous.offset < offset)?;
        Some(ObservedTimeRange {
            after: shorter.read.after,
            by: read.by,
        })
    }

    /// The one in-sync follower whose log must end at `high_watermark`, because all other ISR
    /// members were beyond that offset before it was read. `None` unless exactly one follower fits.
    pub(super) fn follower_at_high_watermark(
        &self,
        high_watermark: i64,
        read: ObservedTimeRange,
    ) -> Option<NodeId> {
        let was_beyond =
            |end: ObservedLogEnd| end.offset > high_watermark && end.read.after <= read.after;
        let mut candidates = self
            .replicas
            .iter()
            .filter(|replica| replica.is_in_sync && !replica.log_end.is_some_and(was_beyond));

        let candidate = candidates.next()?;
        let is_only_follower = candidates.next().is_none() && candidate.id != self.leader;

        // The leader knows only the offset of a follower's last fetch. So another follower that has
        // stalled can hold the high watermark below its own log end.
        let has_other_cause = self.stalls().any(|(other, stall)| {
            other.id != candidate.id && other.is_in_sync && stall.was_observed_again()
        });
        (is_only_follower && !has_other_cause).then_some(candidate.id)
    }

    /// Records that the leader or the controller wants to drop follower `id` from the ISR. If no
    /// stall was known, the follower counts as stalled for one session timeout already.
    pub(super) fn on_isr_removal_requested(
        &mut self,
        thresholds: SicknessThresholds,
        id: NodeId,
        now: Instant,
    ) {
        if let Some(replica) = self.replica_mut(id) {
            let since = Instant(now.0.saturating_sub(thresholds.session_ms));
            let stall = replica
                .stall
                .get_or_insert_with(|| FollowerStall::new(since, true));
            stall.drop_requested_at = Some(now);
        }
    }

    /// Forgets old requests to drop followers that are still in the ISR. A refused ISR shrink marks
    /// a follower as stalled for only one session timeout, because nothing would show the end of
    /// that stall.
    pub(super) fn expire_isr_removal_requests(
        &mut self,
        thresholds: SicknessThresholds,
        now: Instant,
    ) {
        let lifetime_ms = thresholds.session_ms + thresholds.short_window_ms;
        for replica in self
            .replicas
            .iter_mut()
            .filter(|replica| replica.is_in_sync)
        {
            if let Some(stall) = &mut replica.stall
                && stall
                    .drop_requested_at
                    .is_some_and(|at| now.since(at) > lifetime_ms)
            {
                stall.drop_requested_at = None;
                if stall.observed_at.is_none() {
                    replica.stall = None;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> ObservedTimeRange {
        ObservedTimeRange {
            after: Instant(ms),
            by: Instant(ms),
        }
    }

    /// The follower that is taken to end at the high watermark 77. Broker 3 is silent, the leader
    /// ends at 90, and broker 2 has answered twice, with these log end offsets.
    fn blamed_follower(ends_of_broker_2: [i64; 2]) -> Option<NodeId> {
        let mut progress = PartitionProgress::new(Instant(60_000));
        progress.leader = NodeId(1);
        progress.replicas = Vec::from_iter((1..=3).map(|id| ReplicaProgress {
            id: NodeId(id),
            broker_epoch: BrokerEpoch(1),
            is_in_sync: true,
            is_unaware_of_leader: false,
            log_end: None,
            stall: None,
        }));

        progress.record_log_end(NodeId(1), 90, at(1_000));
        progress.record_log_end(NodeId(2), ends_of_broker_2[0], at(1_000));
        progress.record_log_end(NodeId(2), ends_of_broker_2[1], at(2_000));
        progress.follower_at_high_watermark(77, at(3_000))
    }

    #[test]
    fn silent_follower_is_not_blamed_for_a_watermark_that_a_stalled_one_can_hold() {
        assert_eq!(blamed_follower([78, 85]), Some(NodeId(3)));
        assert_eq!(blamed_follower([78, 78]), None);
    }
}
