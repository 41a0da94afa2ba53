//! Tracks the log end offsets of one sampled partition's replicas, and which followers stall.

use super::thresholds::SicknessThresholds;
use crate::image::{Broker, Image, Partition};
use crate::types::{BrokerEpoch, Instant, NodeId};

/// The bounds on the time of an event that was observed through queries: it happened later than
/// `after`, and no later than `by`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TimeBounds {
    pub after: Instant,
    pub by: Instant,
}

/// A replica's log end offset, as one query has found it.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogEndSample {
    pub offset: i64,
    /// From the sending of the query to the arrival of its answer.
    read: TimeBounds,
}

/// A period in which a follower is behind its leader, and its log end offset does not advance.
#[derive(Clone, Copy, Debug)]
pub(super) struct FollowerStall {
    pub since: Instant,
    /// When the last query was sent that showed this stall. We take the time of the query, because
    /// a late answer does not prove a longer stall.
    pub sampled_at: Option<Instant>,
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
            sampled_at: None,
            drop_requested_at: None,
            began_in_sync,
            disk_test_offset: None,
        }
    }

    /// Whether a recent sample shows that the stall has lasted for at least `duration_ms`.
    pub(super) fn is_sampled_for(
        &self,
        duration_ms: u64,
        thresholds: SicknessThresholds,
        now: Instant,
    ) -> bool {
        self.sampled_at.is_some_and(|sampled_at| {
            sampled_at.since(self.since) >= duration_ms
                && now.since(sampled_at) <= thresholds.long_window_ms
        })
    }

    /// Whether the stall has lasted long enough to count as evidence for a verdict.
    pub(super) fn is_confirmed(&self, thresholds: SicknessThresholds, now: Instant) -> bool {
        // A leader also drops a follower that merely advances too slowly. So a request to drop it
        // counts only after samples have had the time to show an advance.
        let is_old_enough = |requested_at| now.since(requested_at) >= thresholds.short_window_ms;
        self.is_sampled_for(thresholds.session_ms, thresholds, now)
            || self.drop_requested_at.is_some_and(is_old_enough)
    }

    /// The time of the latest evidence that the follower is still stalled.
    pub(super) fn last_seen(&self) -> Instant {
        self.sampled_at
            .max(self.drop_requested_at)
            .unwrap_or(self.since)
    }

    /// Whether the stall was observed again after its beginning.
    pub(super) fn has_persisted(&self) -> bool {
        self.last_seen() > self.since
    }
}

/// What the monitor knows of one replica of a sampled partition.
#[derive(Debug)]
pub(super) struct ReplicaProgress {
    pub id: NodeId,
    broker_epoch: BrokerEpoch,
    pub is_in_sync: bool,
    /// The broker does not have the replica, or does not know the partition's current leader epoch.
    pub is_unaware_of_leader: bool,
    pub log_end: Option<LogEndSample>,
    pub stall: Option<FollowerStall>,
}

/// What the monitor knows of one sampled partition under its current leader.
#[derive(Debug)]
pub(super) struct PartitionProgress {
    pub leader: NodeId,
    pub leader_epoch: i32,
    /// The replicas on active brokers, including the leader.
    pub replicas: Vec<ReplicaProgress>,
    /// The partition stays in the sample until this time, even if it gets no writes.
    pub sampled_until: Instant,
}

impl PartitionProgress {
    pub(super) const fn new(sampled_until: Instant) -> Self {
        Self {
            leader: NodeId::NONE,
            leader_epoch: -1,
            replicas: Vec::new(),
            sampled_until,
        }
    }

    /// Takes the leader, the replicas and the ISR from the metadata. Forgets the observations that
    /// belong to another leader or to an earlier registration of a broker.
    pub(super) fn apply_metadata(
        &mut self,
        image: &Image,
        partition: Partition<'_>,
        is_throttled: impl Fn() -> bool,
    ) {
        // Below metadata.version 3.6-IV0, shrinking the ISR increases the leader epoch. So an
        // increase by one under the same leader keeps the observations.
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

    /// The followers that have a stall, confirmed or not, each with that stall.
    pub(super) fn stalls(&self) -> impl Iterator<Item = (&ReplicaProgress, &FollowerStall)> {
        self.followers()
            .filter_map(|follower| Some((follower, follower.stall.as_ref()?)))
    }

    /// Records the log end offset of the replica on broker `id`, and starts or ends stalls. If the
    /// log has grown since the previous sample, returns the bounds on when it grew.
    pub(super) fn record_log_end(
        &mut self,
        id: NodeId,
        offset: i64,
        read: TimeBounds,
    ) -> Option<TimeBounds> {
        let replica = self.replica_mut(id)?;
        let has_newer_sample = replica
            .log_end
            .is_some_and(|known| known.read.after >= read.after);
        if has_newer_sample {
            return None;
        }

        let previous = replica.log_end.replace(LogEndSample { offset, read });
        replica.is_unaware_of_leader = false;
        if previous.is_some_and(|previous| previous.offset != offset) {
            replica.stall = None;
        }

        // Each replica behind the leader has a stall until its offset changes. Only a later sample
        // of the same replica shows that the stall goes on.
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
                    stall.sampled_at = Some(read.after);
                }
            }
        }

        let shorter = previous.filter(|previous| previous.offset < offset)?;
        Some(TimeBounds {
            after: shorter.read.after,
            by: read.by,
        })
    }

    /// The follower that must be the one that holds the high watermark back, because all other ISR
    /// members were beyond `high_watermark` before it was read. `None` unless exactly one fits.
    pub(super) fn follower_at_high_watermark(
        &self,
        high_watermark: i64,
        read: TimeBounds,
    ) -> Option<NodeId> {
        let was_beyond =
            |end: LogEndSample| end.offset > high_watermark && end.read.after <= read.after;
        let mut candidates = self
            .replicas
            .iter()
            .filter(|replica| replica.is_in_sync && !replica.log_end.is_some_and(was_beyond));

        let candidate = candidates.next()?;
        (candidates.next().is_none() && candidate.id != self.leader).then_some(candidate.id)
    }

    /// Records that the leader or the controller wants to drop follower `id` from the ISR. If no
    /// stall was known, the follower counts as stalled for one session timeout already.
    pub(super) fn on_drop_requested(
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

    /// Forgets old requests to drop followers that are still in the ISR. A refused request counts
    /// as evidence for only one session timeout, because nothing would show the end of that stall.
    pub(super) fn expire_drop_requests(&mut self, thresholds: SicknessThresholds, now: Instant) {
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
                if stall.sampled_at.is_none() {
                    replica.stall = None;
                }
            }
        }
    }
}
