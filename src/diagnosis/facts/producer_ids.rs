//! The rate of new producers, from the blocks of ids that brokers take. Records count, not ids: the
//! jump after a loss of metadata is one record.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use kraftd_core::types::Timestamp;
use kraftd_core::types::format::age_ms;

const BLOCK_SIZE: u64 = 1_000;
const BLOCKS_MAX: usize = 8_192;
/// Many brokers each take a block only rarely, so a short window misses a moderate rate.
const WINDOWS_MS: [u64; 3] = [60_000, 600_000, 3_600_000];

/// A block that is newer than the question by less than this time shows another clock.
const SKEW_MS: i64 = 10_000;

/// When which broker took a block.
#[derive(Clone, Debug, Default)]
pub struct Blocks(VecDeque<(Timestamp, i32)>);

pub struct Rate {
    pub per_second: u64,
    pub window_ms: u64,
    /// Each quarter of the window has a tenth of the blocks, and the next block is not overdue.
    pub is_lasting: bool,
    /// The busiest first.
    pub brokers: Vec<i32>,
}

impl Blocks {
    pub(crate) fn add(&mut self, time: Timestamp, broker: i32) {
        if self.0.len() == BLOCKS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((time, broker));
    }

    /// The shortest window first.
    pub fn rates(&self, now: Timestamp) -> impl Iterator<Item = Rate> {
        WINDOWS_MS.into_iter().map(move |window_ms| {
            let (mut quarters, mut counts) = ([0; 4], BTreeMap::<i32, u64>::new());
            let ages = self
                .0
                .iter()
                .rev()
                .skip_while(|(time, _)| time.0 > now.0.saturating_add(SKEW_MS))
                .map(|(time, broker)| (age_ms(*time, now), *broker));
            for (age, broker) in ages.take_while(|(age, _)| *age < window_ms) {
                quarters[(4 * age / window_ms) as usize] += 1;
                *counts.entry(broker).or_default() += 1;
            }
            let (total, size) = (quarters.iter().sum::<u64>(), counts.len() as u64);
            let pause_ms = (2 * window_ms * size / total.max(1)).max(WINDOWS_MS[0] / 2);
            let goes_on = self
                .0
                .back()
                .is_some_and(|(time, _)| age_ms(*time, now) < pause_ms);
            let mut brokers = Vec::from_iter(counts.keys().copied());
            brokers.sort_by_key(|id| Reverse(counts[id]));
            Rate {
                // The last block of a broker may be unused, as after its start.
                per_second: (total - size) * BLOCK_SIZE * 1_000 / window_ms,
                window_ms,
                is_lasting: goes_on && quarters.iter().all(|count| 10 * count >= total),
                brokers,
            }
        })
    }
}
