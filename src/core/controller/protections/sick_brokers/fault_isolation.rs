//! Active tests that show whether a stall is the fault of the leader or of its followers.
//!
//! Both tests work through the metadata alone, so they need neither credentials for the brokers nor
//! writes by producers:
//!
//! * A *disk test* changes the partition in which a follower stalls. The follower cannot apply that
//!   change while its fetcher hangs in a write, so its next heartbeats show whether its disk works.
//! * A *fetch test* removes a follower from one ISR. Only fetching from that partition's leader
//!   brings it back, so its return shows that the network link between the two brokers works.

use std::collections::{BTreeMap, BTreeSet};

use super::backoff::probation_backoff_ms;
use super::monitor::BrokerMonitor;
use super::moves::FailoverPlanner;
use super::verdict::FollowerStallPattern;
use crate::controller::View;
use crate::image::{Image, PartitionKey, ScanPosition};
use crate::records::VersionedRecord;
use crate::types::{Instant, NodeId, SickBroker, SickReason};

/// A running test of whether followers can fetch one partition from its leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct FollowerFetchTest {
    pub partition: PartitionKey,
    pub leader: i32,
    /// The follower that the controller has removed from the ISR, and that must rejoin it by the
    /// deadline. With `None`, the ISR could spare no follower, and the leader only has to keep one
    /// until then.
    pub removed_follower: Option<i32>,
    pub deadline: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FollowerFetchTestStatus {
    Running,
    Passed,
    Failed,
}

impl FollowerFetchTest {
    /// Reads from the partition's ISR whether followers can fetch from the leader. A change of
    /// leader counts as a failure.
    pub(super) fn status(&self, image: &Image, now: Instant) -> FollowerFetchTestStatus {
        let found = image.find(self.partition);
        let Some(found) = found.filter(|found| found.state.leader() == self.leader) else {
            return FollowerFetchTestStatus::Failed;
        };

        let isr = found.state.isr();
        let is_overdue = now > self.deadline;
        match self.removed_follower {
            // The ISR comes first: the follower may have returned in time, between two checks.
            Some(follower) if isr.contains(&follower) => FollowerFetchTestStatus::Passed,
            Some(_) if is_overdue => FollowerFetchTestStatus::Failed,
            None if isr.len() == 1 => FollowerFetchTestStatus::Failed,
            None if is_overdue => FollowerFetchTestStatus::Passed,
            _ => FollowerFetchTestStatus::Running,
        }
    }
}

/// The latest fetch test for a leader that seems unreachable. Neither of its results lasts, because
/// links fail and recover while that leader stays unreachable.
#[derive(Debug)]
struct LinkTest {
    test: FollowerFetchTest,
    /// How many earlier tests for the same leader have ended. This sets the backoff after this one.
    repetitions: u32,
    /// When the next test replaces this one.
    expires_at: Instant,
    has_failed: bool,
    /// After the failure, since when the followers have shown that their network works again.
    works_since: Option<Instant>,
}

impl LinkTest {
    /// Updates the result, and returns whether the followers' network works.
    /// `has_replicated_recently` is newer evidence than the test, which began for the lack of it.
    fn update_result(
        &mut self,
        view: &View<'_>,
        has_replicated_recently: bool,
        grace_ms: u64,
    ) -> bool {
        let now = view.now.instant;
        let status = self.test.status(view.image, now);

        if status != FollowerFetchTestStatus::Passed && !has_replicated_recently {
            self.has_failed |= status == FollowerFetchTestStatus::Failed;
            self.works_since = None;
            return false;
        }

        // When the whole network returns, the fetchers of the suspect need time to resume too.
        !self.has_failed || now.since(*self.works_since.get_or_insert(now)) >= grace_ms
    }

    /// Whether the removed follower is still outside of an ISR that it should be able to rejoin.
    fn is_follower_missing(&self, image: &Image) -> bool {
        let tested = image
            .find(self.test.partition)
            .zip(self.test.removed_follower);
        tested.is_some_and(|(found, follower)| {
            let partition = found.state;
            partition.leader() == self.test.leader
                && partition.replicas().contains(&follower)
                && !partition.isr().contains(&follower)
        })
    }
}

/// Confirms that a leader is unreachable for its followers before it loses its partitions. If all
/// network links between the brokers have failed, an election would restore nothing, and only lose
/// messages.
#[derive(Debug, Default)]
pub(super) struct UnreachableLeaderCheck {
    /// For each leader that seems unreachable, the test of whether one of its stalled followers can
    /// fetch from another leader.
    fetch_tests: BTreeMap<NodeId, LinkTest>,
    /// The followers that have recently stalled behind several leaders, and when that was last so.
    followers_stalled_on_many_leaders: BTreeMap<NodeId, Instant>,
}

impl UnreachableLeaderCheck {
    /// Remembers for `retention_ms` the `followers`, which stall behind several leaders, except for
    /// the brokers whose illness in `diagnoses` explains their stalls.
    pub(super) fn record_followers_stalled_on_many_leaders(
        &mut self,
        mut followers: Vec<NodeId>,
        diagnoses: &[SickBroker],
        retention_ms: u64,
        now: Instant,
    ) {
        let is_explained = |id: NodeId| {
            diagnoses.iter().any(|sick_broker| {
                sick_broker.sick_reason != SickReason::Unknown && sick_broker.broker == id
            })
        };
        followers.retain(|id| !is_explained(*id));

        self.followers_stalled_on_many_leaders
            .retain(|_, last_seen| now.since(*last_seen) < retention_ms);
        self.followers_stalled_on_many_leaders
            .extend(followers.into_iter().map(|id| (id, now)));
    }

    /// Ends the tests of followers' network links for the leaders that are no longer diagnosed as
    /// unreachable.
    pub(super) fn drop_obsolete_fetch_tests(&mut self, diagnoses: &[SickBroker]) {
        self.fetch_tests.retain(|suspect, _| {
            diagnoses.iter().any(|sick_broker| {
                sick_broker.broker == *suspect && sick_broker.sick_reason == SickReason::Unreachable
            })
        });
    }

    /// Returns whether the fault lies with the leader `suspect`: its stalled followers were in sync
    /// and have working disks, and one of them can fetch from another leader. If only that last
    /// fact is unknown, this adds an ISR shrink that tests it to `records`, and returns false. If
    /// no ISR can spare one of the followers, it returns true without that test. A test is repeated
    /// after a backoff.
    pub(super) fn confirm_leader_unreachable(
        &mut self,
        view: &View<'_>,
        monitor: &BrokerMonitor,
        suspect: NodeId,
        records: &mut Vec<VersionedRecord>,
    ) -> bool {
        let now = view.now.instant;
        let pattern = FollowerStallPattern::new(monitor, view.image, now);

        // At least two followers must have stalled while in sync, and each must have shown that its
        // disk works.
        let mut stalls = pattern
            .stalls_behind_leader(suspect)
            .filter(|stalled| stalled.stall.began_in_sync);
        let followers: BTreeSet<_> = stalls
            .clone()
            .filter(|stalled| pattern.has_proven_working_disk(stalled))
            .map(|stalled| stalled.follower.id)
            .collect();
        if followers.len() < 2 || !stalls.all(|stalled| followers.contains(&stalled.follower.id)) {
            return false;
        }

        // When the network returns after an outage, the fetchers for one leader can resume before
        // those for another. That other leader then looks unreachable for a moment.
        if followers
            .iter()
            .any(|id| self.followers_stalled_on_many_leaders.contains_key(id))
        {
            return false;
        }

        // A follower that has just replicated another partition has shown that its network works.
        let window_ms = monitor.thresholds.long_window_ms;
        let has_replicated_recently = followers
            .iter()
            .filter_map(|id| monitor.observations(*id)?.last_follower_append)
            .any(|append| now.since(append.after) < window_ms);

        let Some(latest) = self.fetch_tests.get_mut(&suspect) else {
            let planner = FailoverPlanner::new(view, monitor);
            return has_replicated_recently
                || self.test_or_assume_link(&planner, suspect, &followers, records);
        };
        let works = latest.update_result(view, has_replicated_recently, window_ms);
        let is_recovering = !works && latest.works_since.is_some();
        if now < latest.expires_at || has_replicated_recently || is_recovering {
            return works;
        }

        let planner = FailoverPlanner::new(view, monitor);
        self.test_or_assume_link(&planner, suspect, &followers, records)
    }

    /// Adds the ISR shrink of a new fetch test to `records`, and returns false: a later check reads
    /// whether the follower has rejoined. Returns true if the link must be assumed to work, because
    /// no ISR can spare one of the `followers`.
    fn test_or_assume_link(
        &mut self,
        planner: &FailoverPlanner<'_>,
        suspect: NodeId,
        followers: &BTreeSet<NodeId>,
        records: &mut Vec<VersionedRecord>,
    ) -> bool {
        let view = planner.view;
        let previous = self.fetch_tests.get_mut(&suspect);
        let repetitions = previous
            .as_ref()
            .map_or(0, |previous| previous.repetitions.saturating_add(1));
        let backoff_ms = probation_backoff_ms(view, repetitions);

        let plan = plan_follower_fetch_test(planner, suspect, followers, repetitions);
        let Some((isr_shrink, test)) = plan else {
            // A failed test can itself have used up the spare follower. While that follower is
            // missing, the failure is current, and its return will still be noticed.
            if let Some(previous) = previous
                && previous.is_follower_missing(view.image)
            {
                previous.expires_at = view.now.instant.plus_ms(backoff_ms);
                return false;
            }
            return true;
        };

        records.push(isr_shrink);
        let test = LinkTest {
            test,
            repetitions,
            expires_at: test.deadline.plus_ms(backoff_ms),
            has_failed: false,
            works_since: None,
        };
        self.fetch_tests.insert(suspect, test);
        false
    }
}

/// Plans to remove one of `followers` from an ISR that can spare it, and whose leader is another
/// broker than `suspect`. Returns that ISR shrink, and the test that it starts.
fn plan_follower_fetch_test(
    planner: &FailoverPlanner<'_>,
    suspect: NodeId,
    followers: &BTreeSet<NodeId>,
    repetitions: u32,
) -> Option<(VersionedRecord, FollowerFetchTest)> {
    let view = planner.view;
    let deadline = view
        .now
        .instant
        .plus_ms(planner.monitor.thresholds.long_window_ms);

    // Each repetition begins with the next follower, in case only one link is broken.
    let mut in_turn = Vec::from_iter(followers.iter().copied());
    in_turn.rotate_left(repetitions as usize % followers.len());

    in_turn.into_iter().find_map(|follower| {
        view.image
            .partitions_with_isr_member_around(follower, ScanPosition::default())
            .map(|(_, found)| found)
            .filter(|found| found.state.leader() != suspect.0)
            .filter(|found| planner.has_spare_follower(*found))
            .find_map(|found| {
                let isr_shrink = planner.plan_isr_shrink(found, follower)?;
                let test = FollowerFetchTest {
                    partition: found.key(),
                    leader: found.state.leader(),
                    removed_follower: Some(follower.0),
                    deadline,
                };
                Some((isr_shrink, test))
            })
    })
}

/// The partition changes that test the disks of stalled followers: a follower with a hung disk
/// cannot apply such a change. Each untested pair of a leader and an in-sync follower gets one ISR
/// reorder or shrink.
pub(super) fn plan_follower_disk_tests(planner: &FailoverPlanner<'_>) -> Vec<VersionedRecord> {
    let view = planner.view;
    let thresholds = planner.monitor.thresholds;
    let sampled = &planner.monitor.sample.partitions;

    let mut tested_pairs = BTreeSet::new();
    for progress in sampled.values() {
        for (follower, stall) in progress.stalls() {
            if follower.is_in_sync && stall.disk_test_offset.is_some() {
                tested_pairs.insert((progress.leader, follower.id));
            }
        }
    }

    let mut records = Vec::new();
    for (key, progress) in sampled {
        let mut needs_test = false;
        for (follower, stall) in progress.stalls() {
            // Test the follower's disk before its stall is confirmed, so that the result is ready
            // for the diagnosis.
            let is_due = stall.drop_requested_at.is_some()
                || stall.is_observed_for(thresholds.long_window_ms, thresholds, view.now.instant);
            if follower.is_in_sync && is_due {
                needs_test |= tested_pairs.insert((progress.leader, follower.id));
            }
        }
        if !needs_test || records.len() >= view.settings.changes_per_step {
            continue;
        }
        let Some(found) = view.image.find(*key) else {
            continue;
        };

        // If we know of a stall only from the leader's AlterPartition request, only the follower's
        // return to the ISR would show its end. So the follower is removed if the ISR can spare it.
        let to_drop = progress
            .stalls()
            .find(|(follower, stall)| follower.is_in_sync && stall.drop_requested_at.is_some());
        let isr_shrink = match to_drop {
            Some((follower, _)) if planner.has_spare_follower(found) => {
                planner.plan_isr_shrink(found, follower.id)
            }
            _ => None,
        };
        records.extend(isr_shrink.or_else(|| planner.plan_isr_reorder(found)));
    }
    records
}
