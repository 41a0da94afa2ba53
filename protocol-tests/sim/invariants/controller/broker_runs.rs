//! Which brokers are cold, have failed together, or are known as unreachable, from a controller's
//! inputs.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::Image;

use super::model;

/// The minute of a cold broker, in multiples of the usual wait.
pub(super) const COLD_WAITS: u64 = 12;
/// A broker that runs and fails for so long is unreachable.
pub(super) const UNREACHABLE_MS: u64 = 20_000;

#[derive(Default)]
pub(super) struct Runs {
    /// The unfencings of each broker. A controller that inherits a wait assumes one at its start.
    starts: BTreeMap<i32, Vec<u64>>,
    /// The last fencing of each broker. One before the controller's start counts as at that start.
    fencings: BTreeMap<i32, u64>,
    /// For each broker and epoch that has never answered, the first failure.
    failures: BTreeMap<(i32, i64), u64>,
    answers: BTreeSet<(i32, i64)>,
    /// Brokers with the number of an unfencing after which they have run without an answer.
    mute: BTreeSet<(i32, usize)>,
}

impl Runs {
    fn starts(&self, id: i32) -> &[u64] {
        self.starts.get(&id).map_or(&[], Vec::as_slice)
    }

    pub(super) fn unfenced_at(&self, id: i32) -> Option<u64> {
        self.starts(id).last().copied()
    }

    pub(super) fn unfenced(&mut self, id: i32, now: u64) {
        self.starts.entry(id).or_default().push(now);
    }

    pub(super) fn fenced(&mut self, id: i32, now: u64) {
        self.fencings.insert(id, now);
    }

    pub(super) fn have_failed_together(&self, one: i32, other: i32, session_ms: u64) -> bool {
        let times = self.fencings.get(&one).zip(self.fencings.get(&other));
        times.is_some_and(|(one, other)| one.abs_diff(*other) <= 2 * session_ms)
    }

    pub(super) fn failed(&mut self, id: i32, epoch: i64, now: u64) {
        self.failures.entry((id, epoch)).or_insert(now);
    }

    pub(super) fn answered(&mut self, id: i32, epoch: i64) {
        self.answers.insert((id, epoch));
        self.mute.retain(|(mute, _)| *mute != id);
    }

    /// After each decision.
    pub(super) fn follow(&mut self, before: &Image, after: &Image, now: u64) {
        self.mute
            .retain(|(id, _)| model::broker(after, *id).is_some());
        for broker in after.brokers().values().filter(|broker| !broker.fenced) {
            if before.broker(broker.id).is_some_and(|old| old.fenced) {
                self.unfenced(broker.id.0, now);
            }
        }
        for broker in after.brokers().values().filter(|broker| broker.fenced) {
            if before.broker(broker.id).is_none_or(|old| !old.fenced) {
                self.fenced(broker.id.0, now);
            }
        }
    }

    /// A heartbeat of an active broker, while the controller sends queries.
    pub(super) fn beats(&mut self, id: i32, epoch: i64, now: u64) {
        let start = self.unfenced_at(id).unwrap_or(0);
        let is_long = |failure: &u64| now >= start.max(*failure) + UNREACHABLE_MS;
        if self.failures.get(&(id, epoch)).is_some_and(is_long)
            && !self.answers.contains(&(id, epoch))
        {
            self.mute.insert((id, self.starts(id).len()));
        }
    }

    pub(super) fn is_cold(&self, id: i32, wait_ms: u64, time: u64) -> bool {
        let start = self.starts(id).last();
        start.is_some_and(|start| time < start + COLD_WAITS * wait_ms)
    }

    /// Whether a fenced or cold broker has not answered in its last whole run.
    pub(super) fn is_unreachable(&self, image: &Image, id: i32, wait_ms: u64, time: u64) -> bool {
        let count = self.starts(id).len();
        match model::broker(image, id).is_some_and(|broker| broker.fenced) {
            true => self.mute.contains(&(id, count)),
            false => self.is_cold(id, wait_ms, time) && self.mute.contains(&(id, count - 1)),
        }
    }
}
