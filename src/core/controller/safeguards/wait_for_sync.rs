//! With `wait-for-sync` (KIP-1358), leadership returns to a broker when it has caught up: not while
//! it still copies other partitions, and not minutes later.

use std::collections::BTreeMap;

use crate::controller::View;
use crate::image::FoundPartition;
use crate::types::{Instant, NodeId};

/// The time between two checks while a broker catches up.
const PERIOD_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(in crate::controller) struct Readiness {
    /// The brokers that catch up, and since when.
    waiting: BTreeMap<i32, Instant>,
    checked: Instant,
}

impl Readiness {
    /// A broker is unfenced.
    pub(in crate::controller) fn watch(&mut self, view: &View<'_>, id: NodeId) {
        if view.settings.wait_for_sync.is_some() {
            self.waiting.insert(id.0, view.now.instant);
        }
    }

    pub(in crate::controller) fn due(&self) -> Instant {
        match self.waiting.is_empty() {
            true => Instant::NEVER,
            false => self.checked.plus_ms(PERIOD_MS),
        }
    }

    /// Whether the broker gets no leadership back yet.
    pub(super) fn must_wait(&self, view: &View<'_>, id: i32) -> bool {
        self.waiting
            .get(&id)
            .is_some_and(|since| !is_overdue(view, *since, view.now.instant))
    }

    /// Returns whether a broker has become ready, or has waited for too long.
    pub(in crate::controller) fn check(&mut self, view: &View<'_>) -> bool {
        let Some((percent, _)) = view.settings.wait_for_sync else {
            return false;
        };
        let (image, now) = (view.image, view.now.instant);
        // Of each broker: the replicas that could be in sync, and are not.
        let mut lagging = BTreeMap::<i32, u64>::new();
        for FoundPartition { state: it, .. } in image
            .partitions_not_whole()
            .filter(|found| found.state.leader() >= 0)
        {
            let lags = |id: &&i32| {
                !it.isr().contains(id) && !it.adding().contains(id) && image.may_lead(it, **id)
            };
            it.replicas()
                .iter()
                .filter(lags)
                .for_each(|id| *lagging.entry(*id).or_default() += 1);
        }
        if percent > 0 && !lagging.is_empty() {
            let mut all = BTreeMap::from_iter(lagging.keys().map(|id| (*id, 0)));
            for id in view.image.partitions().flat_map(|it| it.state.replicas()) {
                all.entry(*id).and_modify(|count| *count += 1);
            }
            lagging.retain(|id, count| *count * 100 > all[id] * percent);
        }
        let before = std::mem::take(&mut self.waiting);
        self.waiting.extend(
            lagging
                .keys()
                .map(|id| (*id, before.get(id).copied().unwrap_or(now))),
        );
        let last = std::mem::replace(&mut self.checked, now);
        before.into_iter().any(|(id, since)| {
            image.is_active(id) && !is_overdue(view, since, last) && !self.must_wait(view, id)
        })
    }
}

fn is_overdue(view: &View<'_>, since: Instant, now: Instant) -> bool {
    matches!(view.settings.wait_for_sync, Some((_, ms @ 1..)) if now.since(since) >= ms)
}
