//! Periodic leader elections: leadership returns to the first replicas, and partitions without a
//! leader get one that may lack records if their topic allows it.
//!
//! Each election is a round over all partitions. A step checks and changes a limited number of
//! them, and the next one follows a moment later, so that requests are handled in between. The
//! image counts the partitions that need an election, so a round without any ends immediately.

use super::leaders::{ElectionType, Elections};
use super::{Settings, View};
use crate::image::ScanPosition;
use crate::records::VersionedRecord;
use crate::types::{Instant, counted};

/// Limit of changes in one step, as in Java.
const CHANGES_MAX: usize = 1_000;
/// Limit of elections in one step, with or without a change.
const TRIES_MAX: usize = 5_000;
/// Limit of partitions checked in one step.
const CHECKS_MAX: usize = 100_000;
/// Time between two steps of a round, as in Java.
const PAUSE_MS: u64 = 10;

/// The state of one type of periodic elections.
#[derive(Clone, Copy, Debug)]
pub(super) struct Round {
    kind: ElectionType,
    due: Instant,
    position: ScanPosition,
}

impl Round {
    /// The first round starts one interval after the controller became active.
    pub(super) fn new(kind: ElectionType, settings: &Settings, now: Instant) -> Self {
        Self {
            kind,
            due: next_round(kind, settings, now),
            position: ScanPosition::default(),
        }
    }

    /// When the next step is due.
    pub(super) const fn due(&self) -> Instant {
        self.due
    }

    /// Runs the next step.
    pub(super) fn step(&mut self, view: &View<'_>) -> Vec<VersionedRecord> {
        let mut records = Vec::new();
        let next = self.elect(view, &mut records);
        if !records.is_empty() {
            tracing::info!(
                "Elected {} ({:?})",
                counted(records.len(), "leader"),
                self.kind
            );
        }
        let now = view.now.instant;
        self.due = match next {
            Some(_) => now.plus_ms(PAUSE_MS),
            None => next_round(self.kind, view.settings, now),
        };
        self.position = next.unwrap_or_default();
        records
    }

    /// Returns the position of the next step, `None` at the end of the round.
    fn elect(&self, view: &View<'_>, records: &mut Vec<VersionedRecord>) -> Option<ScanPosition> {
        if self.kind.needed_count(view.image) == 0 {
            return None;
        }
        let elections = Elections::new(view, self.kind);
        let mut tries = 0;
        let is_candidate = |it| self.kind.is_needed(it) && !elections.is_futile(it);
        let image = view.image;
        image.walk(self.position, CHECKS_MAX, is_candidate, |partition| {
            tries += 1;
            if self.kind == ElectionType::Preferred || elections.allows_unclean(partition.0) {
                records.extend(elections.elect(partition));
            }
            records.len() < CHANGES_MAX && tries < TRIES_MAX
        })
    }
}

fn next_round(kind: ElectionType, settings: &Settings, now: Instant) -> Instant {
    let interval_ms = match kind {
        ElectionType::Preferred => settings.rebalance_interval_ms,
        ElectionType::Unclean => Some(settings.unclean_election_interval_ms),
    };
    interval_ms.map_or(Instant::NEVER, |ms| now.plus_ms(ms))
}

#[cfg(test)]
mod tests;
