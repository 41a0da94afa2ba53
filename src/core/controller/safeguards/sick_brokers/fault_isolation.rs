//! Active tests that show whether a stall is the fault of the leader or of its followers.
//!
//! Both tests work through the metadata alone, so they need neither credentials for the brokers nor
//! writes by producers:
//!
//! * A *disk test* changes the partition in which a follower stalls. The follower cannot apply that
//!   change while its fetcher hangs in a write, so its next heartbeats show whether its disk works.
//! * A *link test* removes a follower from one ISR. Only fetching from that partition's leader
//!   brings it back, so its return shows that the network link between the two brokers works.

use std::collections::{BTreeMap, BTreeSet};

use super::monitor::BrokerMonitor;
use super::moves::MovePlanner;
use super::verdict::StallPattern;
use crate::controller::View;
use crate::image::{Image, PartitionKey, ScanPosition};
use crate::records::VersionedRecord;
use crate::types::{Diagnosis, Illness, Instant, NodeId};

/// A running test of whether followers can fetch one partition from its leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkTest {
    pub partition: PartitionKey,
    pub leader: i32,
    /// The follower that the controller has removed from the ISR, and that must return by the
    /// deadline. If none could be spared, the test passes if the leader keeps a follower till then.
    pub removed_follower: Option<i32>,
    pub deadline: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LinkTestStatus {
    Running,
    Passed,
    Failed,
}

impl LinkTest {
    /// Reads the state of the test from the partition's ISR. A change of leader fails the test.
    pub(super) fn status(&self, image: &Image, now: Instant) -> LinkTestStatus {
        let found = image.find(self.partition);
        let Some(found) = found.filter(|found| found.state.leader() == self.leader) else {
            return LinkTestStatus::Failed;
        };

        let isr = found.state.isr();
        let is_overdue = now > self.deadline;
        match self.removed_follower {
            Some(_) if is_overdue => LinkTestStatus::Failed,
            Some(follower) if isr.contains(&follower) => LinkTestStatus::Passed,
            None if isr.len() == 1 => LinkTestStatus::Failed,
            None if is_overdue => LinkTestStatus::Passed,
            _ => LinkTestStatus::Running,
        }
    }
}

/// A link test that has not begun, with the record that begins it.
struct LinkTestPlan {
    isr_shrink: VersionedRecord,
    test: LinkTest,
}

/// Confirms the verdict "unreachable" before a leader loses its partitions. If all links between
/// the brokers have failed, an election would restore nothing, and only lose messages.
#[derive(Debug, Default)]
pub(super) struct LinkFaultIsolator {
    /// For each leader that seems unreachable, the test of whether one of its stalled followers can
    /// fetch from another leader.
    link_tests: BTreeMap<NodeId, LinkTest>,
    /// The followers that have recently stalled behind several leaders, and when that was last so.
    cut_off_followers: BTreeMap<NodeId, Instant>,
}

impl LinkFaultIsolator {
    /// Remembers the followers that stall behind several leaders in this round for `retention_ms`,
    /// except for those whose stalls a verdict in `diagnoses` explains.
    pub(super) fn record_cut_off_followers(
        &mut self,
        mut followers: Vec<NodeId>,
        diagnoses: &[Diagnosis],
        retention_ms: u64,
        now: Instant,
    ) {
        let is_explained = |id: NodeId| {
            diagnoses
                .iter()
                .any(|diagnosis| diagnosis.illness != Illness::Unknown && diagnosis.broker == id)
        };
        followers.retain(|id| !is_explained(*id));

        self.cut_off_followers
            .retain(|_, last_seen| now.since(*last_seen) < retention_ms);
        self.cut_off_followers
            .extend(followers.into_iter().map(|id| (id, now)));
    }

    /// Ends the link tests for the leaders that no longer have the verdict "unreachable".
    pub(super) fn drop_obsolete_link_tests(&mut self, diagnoses: &[Diagnosis]) {
        self.link_tests.retain(|suspect, _| {
            diagnoses.iter().any(|diagnosis| {
                diagnosis.broker == *suspect && diagnosis.illness == Illness::Unreachable
            })
        });
    }

    /// Returns whether the fault lies with the leader `suspect`: its stalled followers were in
    /// sync, have working disks, and can fetch from another leader. If only that last fact is
    /// unknown, this starts a link test, adds its ISR change to `records`, and returns false.
    pub(super) fn confirm_unreachable(
        &mut self,
        view: &View<'_>,
        monitor: &BrokerMonitor,
        suspect: NodeId,
        records: &mut Vec<VersionedRecord>,
    ) -> bool {
        let now = view.now.instant;
        let pattern = StallPattern::new(monitor, view.image, now);

        // At least two followers must have stalled while in sync, and each of those must have
        // passed a disk test.
        let mut stalls = pattern
            .stalls_behind_leader(suspect)
            .filter(|stalled| stalled.stall.began_in_sync);
        let followers: BTreeSet<_> = stalls
            .clone()
            .filter(|stalled| pattern.has_passed_disk_test(stalled))
            .map(|stalled| stalled.follower.id)
            .collect();
        if followers.len() < 2 || !stalls.all(|stalled| followers.contains(&stalled.follower.id)) {
            return false;
        }

        // When all links return after an outage, the fetchers for one leader can resume before
        // those for another. That other leader then looks unreachable for a moment.
        if followers
            .iter()
            .any(|id| self.cut_off_followers.contains_key(id))
        {
            return false;
        }

        if let Some(test) = self.link_tests.get(&suspect) {
            return test.status(view.image, now) == LinkTestStatus::Passed;
        }

        // A follower that has just replicated another partition needs no test of its links.
        let has_replicated_recently = followers
            .iter()
            .filter_map(|id| monitor.observations(*id)?.last_follower_append)
            .any(|append| now.since(append.after) < monitor.thresholds.long_window_ms);
        if has_replicated_recently {
            return true;
        }

        // If no ISR can spare one of the followers, the evidence so far decides.
        let planner = MovePlanner::new(view, monitor);
        let Some(plan) = plan_link_test(&planner, suspect, &followers) else {
            return true;
        };

        // A later round reads the result.
        records.push(plan.isr_shrink);
        self.link_tests.insert(suspect, plan.test);
        false
    }
}

/// Plans to remove one of `followers` from an ISR that can spare it, and whose leader is another
/// broker than `suspect`.
fn plan_link_test(
    planner: &MovePlanner<'_>,
    suspect: NodeId,
    followers: &BTreeSet<NodeId>,
) -> Option<LinkTestPlan> {
    let view = planner.view;
    let deadline = view
        .now
        .instant
        .plus_ms(planner.monitor.thresholds.long_window_ms);

    followers.iter().find_map(|&follower| {
        view.image
            .partitions_with_isr_member_around(follower, ScanPosition::default())
            .map(|(_, found)| found)
            .filter(|found| found.state.leader() != suspect.0)
            .filter(|found| planner.has_spare_follower(*found))
            .find_map(|found| {
                let isr_shrink = planner.plan_isr_shrink(found, follower)?;
                let test = LinkTest {
                    partition: found.key(),
                    leader: found.state.leader(),
                    removed_follower: Some(follower.0),
                    deadline,
                };
                Some(LinkTestPlan { isr_shrink, test })
            })
    })
}

/// The records that start disk tests: a change of one partition for each pair of a leader and an
/// in-sync follower whose stall has no disk test yet.
pub(super) fn plan_disk_tests(planner: &MovePlanner<'_>) -> Vec<VersionedRecord> {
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
            // The test begins before the stall is confirmed, so that its result is there in time.
            let is_due = stall.drop_requested_at.is_some()
                || stall.is_sampled_for(thresholds.long_window_ms, thresholds, view.now.instant);
            if follower.is_in_sync && is_due {
                needs_test |= tested_pairs.insert((progress.leader, follower.id));
            }
        }
        if !needs_test || records.len() >= view.settings.slice {
            continue;
        }
        let Some(found) = view.image.find(*key) else {
            continue;
        };

        // A stall that is known from a leader's request may have no samples. Only a return to the
        // ISR would show its end, so such a follower is removed if the ISR can spare it.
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
