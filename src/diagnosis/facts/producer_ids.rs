//! Estimates the rate of new producers from the blocks of producer ids that brokers allocate. It
//! counts ProducerIdsRecords, not ids. After a loss of metadata, kraftd skips many ids in one
//! record, and that must count as only one block.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kraftd_core::records::ProducerIdsRecord;
use kraftd_core::types::format::age_ms;
use kraftd_core::types::{BrokerEpoch, NodeId, Timestamp};

const IDS_PER_BLOCK: u64 = 1_000;
const BLOCKS_MAX: usize = 8_192;
/// The time windows over which a rate is computed. The longer windows are for clusters with many
/// brokers: each broker allocates a block only rarely, so a short window would miss a moderate
/// rate.
const RATE_WINDOWS_MS: [u64; 3] = [60_000, 600_000, 3_600_000];

/// The tolerated clock skew. A block whose timestamp is further in the future is ignored.
const CLOCK_SKEW_MS_MAX: i64 = 10_000;

/// The latest allocations of producer id blocks, oldest first.
#[derive(Clone, Debug, Default)]
pub struct ProducerIdBlocks(VecDeque<Allocation>);

#[derive(Clone, Debug)]
struct Allocation {
    time: Timestamp,
    broker: NodeId,
    /// Tells the processes of one broker apart.
    broker_epoch: BrokerEpoch,
}

/// The rate of new producer ids in one time window.
pub struct ProducerIdRate {
    pub ids_per_second: u64,
    pub window_ms: u64,
    /// Whether the rate is sustained: each quarter of the window has at least a tenth of the
    /// blocks, and the next block is not overdue.
    pub is_sustained: bool,
    /// The brokers that have allocated blocks in the window, the busiest first.
    pub brokers: Vec<NodeId>,
}

impl ProducerIdBlocks {
    pub(crate) fn add(&mut self, time: Timestamp, record: &ProducerIdsRecord) {
        if self.0.len() == BLOCKS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Allocation {
            time,
            broker: NodeId(record.broker_id),
            broker_epoch: BrokerEpoch(record.broker_epoch),
        });
    }

    /// The rate in each time window that ends at `now`, the shortest window first.
    pub fn rates(&self, now: Timestamp) -> impl Iterator<Item = ProducerIdRate> {
        RATE_WINDOWS_MS
            .into_iter()
            .map(move |window_ms| self.rate_in_window(window_ms, now))
    }

    fn rate_in_window(&self, window_ms: u64, now: Timestamp) -> ProducerIdRate {
        let blocks_in_window = self
            .0
            .iter()
            .rev()
            .skip_while(|block| block.time.0 > now.0.saturating_add(CLOCK_SKEW_MS_MAX))
            .map(|block| (age_ms(block.time, now), block))
            .take_while(|(block_age_ms, _)| *block_age_ms < window_ms);

        let mut blocks_by_quarter = [0; 4];
        let mut blocks_by_broker = BTreeMap::<NodeId, u64>::new();
        let mut processes = BTreeSet::new();
        for (block_age_ms, block) in blocks_in_window {
            blocks_by_quarter[(4 * block_age_ms / window_ms) as usize] += 1;
            *blocks_by_broker.entry(block.broker).or_default() += 1;
            processes.insert((block.broker, block.broker_epoch));
        }
        let block_count = blocks_by_quarter.iter().sum::<u64>();
        let broker_count = blocks_by_broker.len() as u64;

        // The next block is overdue after twice the mean interval between two blocks of one broker.
        let overdue_after_ms =
            (2 * window_ms * broker_count / block_count.max(1)).max(RATE_WINDOWS_MS[0] / 2);
        let is_ongoing = self
            .0
            .back()
            .is_some_and(|block| age_ms(block.time, now) < overdue_after_ms);
        let is_evenly_spread = blocks_by_quarter
            .iter()
            .all(|blocks| 10 * blocks >= block_count);

        let mut brokers = Vec::from_iter(blocks_by_broker.keys().copied());
        brokers.sort_by_key(|id| Reverse(blocks_by_broker[id]));

        // The latest block of each broker process may be almost unused. A broker allocates a block
        // after each start, so one that restarts again and again would look like a flood.
        let used_block_count = block_count - processes.len() as u64;
        ProducerIdRate {
            ids_per_second: used_block_count * IDS_PER_BLOCK * 1_000 / window_ms,
            window_ms,
            is_sustained: is_ongoing && is_evenly_spread,
            brokers,
        }
    }
}
