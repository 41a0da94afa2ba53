//! Implements `leader.imbalance.election.algorithm=wait-for-sync` (KIP-1358). A broker gets its
//! leaders back when it has caught up: not while it still copies partitions, and not minutes later.

use std::collections::BTreeMap;

use crate::controller::View;
use crate::image::Image;
use crate::types::{Instant, NodeId};

/// The interval between two checks of the ISRs while any broker is catching up.
const ISR_CHECK_INTERVAL_MS: u64 = 1_000;

/// Tracks the brokers that get no leaders back yet, because their replicas are catching up.
#[derive(Debug, Default)]
pub(in crate::controller) struct CatchUpTracker {
    catching_up_since: BTreeMap<i32, Instant>,
    checked_at: Instant,
}

impl CatchUpTracker {
    /// Counts a newly unfenced broker as catching up, until a check of the ISRs finds it in sync.
    pub(in crate::controller) fn on_unfenced(&mut self, view: &View<'_>, id: NodeId) {
        if view.settings.wait_for_sync.is_some() {
            self.catching_up_since.insert(id.0, view.now.instant);
        }
    }

    /// When [`Self::update_catching_up_brokers`] must run next.
    pub(in crate::controller) fn due(&self) -> Instant {
        if self.catching_up_since.is_empty() {
            Instant::NEVER
        } else {
            self.checked_at.plus_ms(ISR_CHECK_INTERVAL_MS)
        }
    }

    /// Whether broker `id` lagged at the last check of the ISRs, and the `wait-for-sync` timeout
    /// has not expired for it.
    pub(in crate::controller) fn is_catching_up(&self, view: &View<'_>, id: i32) -> bool {
        self.catching_up_since
            .get(&id)
            .is_some_and(|since| !has_catch_up_timed_out(view, *since, view.now.instant))
    }

    /// Recomputes from the ISRs which brokers are catching up. Returns whether an active broker has
    /// caught up or timed out since the last check, and so may get its leaders back.
    pub(in crate::controller) fn update_catching_up_brokers(&mut self, view: &View<'_>) -> bool {
        let Some((tolerated_percent, _)) = view.settings.wait_for_sync else {
            return false;
        };
        let now = view.now.instant;

        let lagging = lagging_brokers(view.image, tolerated_percent);
        let previous = std::mem::take(&mut self.catching_up_since);
        for id in lagging {
            let since = previous.get(&id).copied().unwrap_or(now);
            self.catching_up_since.insert(id, since);
        }

        let previous_check = std::mem::replace(&mut self.checked_at, now);
        previous.into_iter().any(|(id, since)| {
            view.image.is_active(id)
                && !has_catch_up_timed_out(view, since, previous_check)
                && !self.is_catching_up(view, id)
        })
    }
}

/// The brokers on which more than `tolerated_percent` of the replicas could be in the ISR, but are
/// not. Replicas that a reassignment is adding do not count as lagging.
fn lagging_brokers(image: &Image, tolerated_percent: u64) -> impl Iterator<Item = i32> {
    let mut lagging_counts = BTreeMap::<i32, u64>::new();
    for found in image
        .partitions_not_fully_in_sync()
        .filter(|found| found.state.leader() >= 0)
    {
        let partition = found.state;
        for id in partition.replicas() {
            if !partition.isr().contains(id)
                && !partition.adding().contains(id)
                && image.may_lead(partition, *id)
            {
                *lagging_counts.entry(*id).or_default() += 1;
            }
        }
    }

    if tolerated_percent > 0 && !lagging_counts.is_empty() {
        let mut replica_counts = BTreeMap::from_iter(lagging_counts.keys().map(|id| (*id, 0)));
        for id in image.partitions().flat_map(|found| found.state.replicas()) {
            replica_counts.entry(*id).and_modify(|count| *count += 1);
        }
        lagging_counts
            .retain(|id, lagging| *lagging * 100 > replica_counts[id] * tolerated_percent);
    }
    lagging_counts.into_keys()
}

/// Whether a broker that has been catching up `since` then has reached the `wait-for-sync` timeout
/// by `now`. A timeout of 0 never expires.
fn has_catch_up_timed_out(view: &View<'_>, since: Instant, now: Instant) -> bool {
    view.settings
        .wait_for_sync
        .is_some_and(|(_, timeout_ms)| timeout_ms > 0 && now.since(since) >= timeout_ms)
}
