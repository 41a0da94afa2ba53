//! Diagnoses sick brokers. One stalled follower does not show whether it or its leader is at fault;
//! the pattern of all stalls does.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use super::applied_offset::AppliedOffset;
use super::monitor::{BrokerMonitor, max_sick_brokers};
use super::partition_progress::{FollowerStall, PartitionProgress, ReplicaProgress};
use super::thresholds::SicknessThresholds;
use crate::image::{Image, PartitionKey};
use crate::types::{Instant, NodeId, SickBroker, SickReason};

/// What the other followers of a partition do while one follower stalls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OtherFollowersProgress {
    /// No other follower is in sync or stalls.
    None,
    AllAdvance,
    AllStall,
    Unclear,
}

/// A follower of one partition that has stalled for long enough to count in the diagnosis of sick
/// brokers.
#[derive(Clone, Copy, Debug)]
pub(super) struct ConfirmedStall<'a> {
    pub key: PartitionKey,
    pub leader: NodeId,
    pub follower: &'a ReplicaProgress,
    pub stall: &'a FollowerStall,
    pub other_followers: OtherFollowersProgress,
}

/// The metadata offsets that the other brokers have applied, to tell whether a broker with a stuck
/// offset is behind them.
struct BrokerMetadataOffsets {
    active_broker_count: usize,
    /// The offsets of the active brokers that keep up with the metadata, in ascending order.
    healthy_offsets: Vec<i64>,
}

/// All follower stalls in the monitored partitions at one moment, indexed by follower and by
/// leader. Sick brokers are diagnosed from them.
pub(super) struct FollowerStallPattern<'a> {
    monitor: &'a BrokerMonitor,
    image: &'a Image,
    thresholds: SicknessThresholds,
    now: Instant,
    /// For each follower, its confirmed stalls.
    by_follower: BTreeMap<NodeId, Vec<ConfirmedStall<'a>>>,
    /// For each leader, the confirmed stalls of its followers.
    by_leader: BTreeMap<NodeId, Vec<ConfirmedStall<'a>>>,
    /// The metadata offsets of the healthy brokers. They are collected only once a broker's offset
    /// is stuck.
    cluster_offsets: OnceCell<BrokerMetadataOffsets>,
    /// For each follower, the leaders behind which it has a suspected or a confirmed stall.
    leaders_stalled_behind: BTreeMap<NodeId, BTreeSet<NodeId>>,
}

impl<'a> FollowerStallPattern<'a> {
    pub(super) fn new(monitor: &'a BrokerMonitor, image: &'a Image, now: Instant) -> Self {
        let mut pattern = Self {
            monitor,
            image,
            thresholds: monitor.thresholds,
            now,
            by_follower: BTreeMap::new(),
            by_leader: BTreeMap::new(),
            cluster_offsets: OnceCell::new(),
            leaders_stalled_behind: BTreeMap::new(),
        };

        for (&key, progress) in &monitor.sample.partitions {
            let leader = progress.leader;
            for (follower, stall) in progress.stalls() {
                // An out-of-sync replica that its broker lacks, or whose leader it does not know,
                // says nothing about that broker's health.
                let has_failed = !follower.is_in_sync && follower.is_unaware_of_leader;
                if pattern.shows_signs_of_stall(stall) && !has_failed {
                    pattern
                        .leaders_stalled_behind
                        .entry(follower.id)
                        .or_default()
                        .insert(leader);
                }

                if stall.is_confirmed(pattern.thresholds, now) {
                    let stalled = ConfirmedStall {
                        key,
                        leader,
                        follower,
                        stall,
                        other_followers: pattern.other_followers(progress, follower, stall),
                    };
                    pattern
                        .by_follower
                        .entry(follower.id)
                        .or_default()
                        .push(stalled);
                    pattern.by_leader.entry(leader).or_default().push(stalled);
                }
            }
        }
        pattern
    }

    /// Whether the follower shows first signs of a stall: a request to drop it from the ISR, or no
    /// advance for a third of a session timeout. Every confirmed stall is also suspected.
    fn shows_signs_of_stall(&self, stall: &FollowerStall) -> bool {
        stall.drop_requested_at.is_some()
            || stall.is_observed_for(self.thresholds.short_window_ms, self.thresholds, self.now)
    }

    /// Whether recent log end offset queries show that the follower has stalled for a whole session
    /// timeout.
    fn is_stalled_for_session_timeout(&self, stall: &FollowerStall) -> bool {
        stall.is_observed_for(self.thresholds.session_ms, self.thresholds, self.now)
    }

    /// Classifies what the partition's other followers do during the `stall` of `follower`.
    fn other_followers(
        &self,
        progress: &PartitionProgress,
        follower: &ReplicaProgress,
        stall: &FollowerStall,
    ) -> OtherFollowersProgress {
        let is_slow = |other: &ReplicaProgress| {
            other
                .stall
                .is_some_and(|stall| self.shows_signs_of_stall(&stall))
        };
        let is_ahead = |other: &ReplicaProgress| {
            let ends = other.log_end.zip(follower.log_end);
            ends.is_some_and(|(other_end, stalled_end)| other_end.offset > stalled_end.offset)
        };
        // One stalled ISR member blocks the producers. So a follower that has merely reached its
        // leader's log end counts as advancing.
        let advances =
            |other| !is_slow(other) && (is_ahead(other) || stall.drop_requested_at.is_some());
        let stalls = |other: &ReplicaProgress| {
            other
                .stall
                .is_some_and(|stall| stall.is_confirmed(self.thresholds, self.now))
        };

        let mut others = progress
            .followers()
            .filter(|other| other.id != follower.id)
            .filter(|other| other.is_in_sync || is_slow(other));
        if others.clone().next().is_none() {
            OtherFollowersProgress::None
        } else if others.clone().all(advances) {
            OtherFollowersProgress::AllAdvance
        } else if others.all(stalls) {
            OtherFollowersProgress::AllStall
        } else {
            OtherFollowersProgress::Unclear
        }
    }

    /// The followers that have suspected stalls behind more than one leader.
    pub(super) fn followers_stalled_on_many_leaders(&self) -> Vec<NodeId> {
        let cut_off = self
            .leaders_stalled_behind
            .iter()
            .filter(|(_, leaders)| leaders.len() > 1);
        sorted_unique(cut_off.map(|(follower, _)| *follower))
    }

    /// The confirmed stalls in which broker `id` is the follower.
    pub(super) fn stalls_of_follower(
        &self,
        id: NodeId,
    ) -> impl Iterator<Item = &ConfirmedStall<'a>> + Clone {
        self.by_follower.get(&id).into_iter().flatten()
    }

    /// The confirmed stalls in partitions that broker `id` leads.
    pub(super) fn stalls_behind_leader(
        &self,
        id: NodeId,
    ) -> impl Iterator<Item = &ConfirmedStall<'a>> + Clone {
        self.by_leader.get(&id).into_iter().flatten()
    }

    fn active_brokers(&self) -> impl Iterator<Item = NodeId> + Clone {
        let brokers = self.image.brokers().values();
        brokers
            .filter(|broker| broker.is_active())
            .map(|broker| broker.id)
    }

    fn is_recent(&self, time: Instant) -> bool {
        self.now.since(time) < self.thresholds.long_window_ms
    }

    /// Whether any follower has recently replicated from `leader`.
    fn has_served_fetch_recently(&self, leader: NodeId) -> bool {
        self.monitor
            .observations(leader)
            .and_then(|observed| observed.served_follower_at)
            .is_some_and(|served_at| self.is_recent(served_at))
    }

    /// Whether the broker has recently appended to any monitored log as a follower.
    fn has_replicated_recently(&self, id: NodeId) -> bool {
        self.monitor
            .observations(id)
            .and_then(|observed| observed.last_follower_append)
            .is_some_and(|append| self.is_recent(append.by))
    }

    /// Whether the stalled follower has applied a change of the partition since the stall began. It
    /// could not have done so with a fetcher that hangs in a disk write.
    pub(super) fn has_proven_working_disk(&self, stalled: &ConfirmedStall<'_>) -> bool {
        self.monitor
            .applied_offset(stalled.follower.id)
            .zip(stalled.stall.disk_test_offset)
            .is_some_and(|(applied, test_offset)| applied.offset >= test_offset)
    }

    /// Whether the follower may stall only because it is applying a large metadata change.
    fn is_applying_large_metadata_change(&self, stalled: &ConfirmedStall<'_>) -> bool {
        self.monitor
            .applied_offset(stalled.follower.id)
            .is_some_and(|applied| {
                applied.is_applying_large_change(self.thresholds)
                    && applied.caught_up_as_of < Some(stalled.stall.since)
            })
    }

    /// Whether the broker's metadata offset has been stuck for `duration_ms`, while at least half
    /// of the other active brokers are ahead of it.
    fn is_metadata_stuck(&self, id: NodeId, duration_ms: u64) -> bool {
        let Some(applied) = self.monitor.applied_offset(id) else {
            return false;
        };
        if !applied.has_recent_heartbeat(self.thresholds, self.now)
            || applied.stuck_ms() < duration_ms
        {
            return false;
        }

        let cluster = self
            .cluster_offsets
            .get_or_init(|| self.collect_broker_metadata_offsets());
        let not_ahead = cluster
            .healthy_offsets
            .partition_point(|other| *other <= applied.offset);
        let ahead = cluster.healthy_offsets.len() - not_ahead;
        2 * ahead >= cluster.active_broker_count.max(2) - 1
    }

    fn collect_broker_metadata_offsets(&self) -> BrokerMetadataOffsets {
        let mut healthy_offsets: Vec<_> = self
            .active_brokers()
            .filter_map(|id| self.monitor.applied_offset(id))
            .filter(|applied| applied.is_keeping_up_with_metadata(self.thresholds, self.now))
            .map(|applied| applied.offset)
            .collect();
        healthy_offsets.sort_unstable();

        BrokerMetadataOffsets {
            active_broker_count: self.active_brokers().count(),
            healthy_offsets,
        }
    }

    /// Whether the broker seems to hang on its disk: it applies no metadata, replicates nothing,
    /// and has a stall as a follower that has no other explanation.
    fn is_hung(&self, id: NodeId) -> bool {
        let points_to_disk = |stalled: &ConfirmedStall<'_>| {
            matches!(
                stalled.other_followers,
                OtherFollowersProgress::None | OtherFollowersProgress::AllAdvance
            ) && !stalled.follower.is_unaware_of_leader
                && !self.is_applying_large_metadata_change(stalled)
                && (self.is_stalled_for_session_timeout(stalled.stall)
                    || !self.has_proven_working_disk(stalled))
        };

        // Only appends as a follower show that the broker is not hung. With one hung disk of
        // several, it still writes as a leader, but its fetchers hang.
        self.is_metadata_stuck(id, self.thresholds.long_window_ms)
            && !self.has_replicated_recently(id)
            && self.stalls_of_follower(id).any(points_to_disk)
    }

    /// Whether the followers of `leader` seem unable to reach it: at least two stall behind it,
    /// none has replicated from it recently, and all stalled ones work otherwise.
    fn is_unreachable(&self, leader: NodeId) -> bool {
        // A stall does not count against the leader if a follower has fetched from it since we last
        // saw that stall.
        let observed = self.monitor.observations(leader);
        let served_at = observed.and_then(|observed| observed.served_follower_at);
        let stalls = self
            .stalls_behind_leader(leader)
            .filter(|stalled| served_at <= Some(stalled.stall.last_seen()));

        let followers = sorted_unique(stalls.clone().map(|stalled| stalled.follower.id));
        if followers.len() < 2 || self.has_served_fetch_recently(leader) {
            return false;
        }

        let has_fully_stalled_partition = stalls.clone().any(|stalled| {
            matches!(
                stalled.other_followers,
                OtherFollowersProgress::None | OtherFollowersProgress::AllStall
            )
        });
        if !has_fully_stalled_partition {
            return false;
        }

        // Followers that all hang would look like an unreachable leader, so each follower must show
        // that it works.
        let cleared = stalls.filter(|stalled| self.is_follower_ruled_out_as_cause(stalled));
        followers == sorted_unique(cleared.map(|stalled| stalled.follower.id))
    }

    /// Whether the follower is ruled out as the cause of its stall: it stalls behind no other
    /// leader, its disk works, and neither broker has recently had a late heartbeat or a stuck
    /// metadata offset.
    fn is_follower_ruled_out_as_cause(&self, stalled: &ConfirmedStall<'_>) -> bool {
        let follower = stalled.follower.id;
        let is_steady = |applied: &AppliedOffset| {
            applied.has_applied_metadata_steadily(
                self.thresholds,
                stalled.stall.last_seen(),
                self.now,
            )
        };
        let are_both_steady = [stalled.leader, follower]
            .into_iter()
            .all(|id| self.monitor.applied_offset(id).is_none_or(is_steady));

        let stalls_behind_one_leader = self
            .leaders_stalled_behind
            .get(&follower)
            .is_some_and(|leaders| leaders.len() == 1);

        let has_written_during_stall = self
            .monitor
            .observations(follower)
            .and_then(|observed| observed.last_append)
            .is_some_and(|append| append.after > stalled.stall.since && self.is_recent(append.by));

        are_both_steady
            && stalls_behind_one_leader
            && (has_written_during_stall || self.has_proven_working_disk(stalled))
    }

    /// Whether the follower's stall is worth showing to the operator, even if nothing else points
    /// to a sick follower or leader.
    fn is_stall_worth_reporting(&self, stalled: &ConfirmedStall<'_>) -> bool {
        // A broker that catches up copies some partitions before others.
        let is_catching_up =
            !stalled.stall.began_in_sync && self.has_replicated_recently(stalled.follower.id);

        // Only queried log end offsets count here: a leader's past request to drop a follower says
        // nothing about the present.
        self.is_stalled_for_session_timeout(stalled.stall)
            && !is_catching_up
            && !self.is_applying_large_metadata_change(stalled)
    }

    /// Whether the follower stalls although its leader serves other followers.
    pub(super) fn is_lagging(&self, stalled: &ConfirmedStall<'_>) -> bool {
        let leader_serves_others = match stalled.other_followers {
            OtherFollowersProgress::AllAdvance => true,
            OtherFollowersProgress::None => self.has_served_fetch_recently(stalled.leader),
            OtherFollowersProgress::AllStall | OtherFollowersProgress::Unclear => false,
        };
        leader_serves_others
            && self.is_stall_worth_reporting(stalled)
            && self.has_had_time_to_resume(stalled)
    }

    /// Whether the stall was still observed a while after its leader began to serve again. When an
    /// unreachable leader returns, its followers reconnect one after the other, and the last of
    /// them is not to blame.
    fn has_had_time_to_resume(&self, stalled: &ConfirmedStall<'_>) -> bool {
        let leader = self.monitor.observations(stalled.leader);
        let Some(resumed_at) = leader.and_then(|leader| leader.resumed_serving_at) else {
            return true;
        };
        stalled.stall.observed_at >= Some(resumed_at.plus_ms(self.thresholds.long_window_ms))
    }

    /// The most serious illness that fits the broker, without regard to other brokers' diagnoses.
    fn sick_reason(&self, id: NodeId) -> Option<SickReason> {
        let is_applying_large_change = self
            .monitor
            .applied_offset(id)
            .is_some_and(|applied| applied.is_applying_large_change(self.thresholds));

        if self.is_hung(id) {
            Some(SickReason::Hung)
        } else if self.is_unreachable(id) {
            Some(SickReason::Unreachable)
        } else if self
            .stalls_of_follower(id)
            .any(|stalled| self.is_lagging(stalled))
        {
            Some(SickReason::Lagging)
        } else if !is_applying_large_change
            && self.is_metadata_stuck(id, self.thresholds.session_ms)
        {
            Some(SickReason::Outdated)
        } else {
            None
        }
    }

    /// The diagnoses of the active brokers that seem sick, in the order of their ids.
    pub(super) fn diagnoses(&self) -> Vec<SickBroker> {
        let mut sick_reasons: BTreeMap<_, _> = self
            .active_brokers()
            .filter_map(|id| Some((id, self.sick_reason(id)?)))
            .collect();

        // A follower is not to blame for a stall behind a hung or unreachable leader.
        let failed_leaders = sorted_unique(
            sick_reasons
                .iter()
                .filter(|(_, sick_reason)| {
                    matches!(sick_reason, SickReason::Hung | SickReason::Unreachable)
                })
                .map(|(id, _)| *id),
        );
        let is_explained =
            |stalled: &ConfirmedStall<'_>| failed_leaders.binary_search(&stalled.leader).is_ok();
        sick_reasons.retain(|id, sick_reason| {
            *sick_reason != SickReason::Lagging || !self.stalls_of_follower(*id).all(is_explained)
        });

        // Too many sick brokers point to a common cause, so none of them gets the blame.
        let actionable: Vec<_> = sick_reasons
            .values_mut()
            .filter(|sick_reason| **sick_reason != SickReason::Outdated)
            .collect();
        if actionable.len() > max_sick_brokers(self.image) {
            for sick_reason in actionable {
                *sick_reason = SickReason::Unknown;
            }
        }

        for stalled in self.by_follower.values().flatten() {
            if !is_explained(stalled) && self.is_stall_worth_reporting(stalled) {
                sick_reasons
                    .entry(stalled.follower.id)
                    .or_insert(SickReason::Unknown);
            }
        }

        // The diagnosis "outdated" means that the broker applies no metadata but still replicates.
        // A stall as a follower contradicts that.
        for (id, sick_reason) in &mut sick_reasons {
            if *sick_reason == SickReason::Outdated && self.leaders_stalled_behind.contains_key(id)
            {
                *sick_reason = SickReason::Unknown;
            }
        }

        sick_reasons
            .into_iter()
            .map(|(broker, sick_reason)| SickBroker {
                broker,
                sick_reason,
                peers: self.brokers_involved_in_stalls(broker, sick_reason),
            })
            .collect()
    }

    /// The leaders behind which `broker` stalls, or, if it is unreachable, the followers that stall
    /// behind it.
    fn brokers_involved_in_stalls(&self, broker: NodeId, sick_reason: SickReason) -> Vec<NodeId> {
        match sick_reason {
            SickReason::Unreachable => sorted_unique(
                self.stalls_behind_leader(broker)
                    .map(|stalled| stalled.follower.id),
            ),
            SickReason::Unknown => {
                let leaders = self.leaders_stalled_behind.get(&broker);
                sorted_unique(leaders.into_iter().flatten().copied())
            }
            _ => sorted_unique(
                self.stalls_of_follower(broker)
                    .map(|stalled| stalled.leader),
            ),
        }
    }
}

fn sorted_unique(ids: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
    Vec::from_iter(BTreeSet::from_iter(ids))
}
