//! The surplus of a large change: the records that get no event, because newer events would at once
//! push theirs out of the recent changes. An event costs ten times as much as the replay of its
//! record.

use kraftd_core::records::Record;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Offset, Timestamp};

/// Selects the records of some batches that get no event. Each type of record has its own limit, so
/// that many records of one type never hide a rare one. The default selects no record.
#[derive(Debug, Default)]
pub struct Surplus {
    /// For each API key, how many of the next records are surplus.
    remaining: Vec<usize>,
    /// The offset of the last change of a partition that got no event.
    pub last_partition_change: Option<Offset>,
    /// The position of the last other change that got no event.
    pub last_other_change: Option<(Offset, Timestamp)>,
}

impl Surplus {
    /// Where the batches have more than `most` records of a type, only the last `kept` get events.
    pub fn of(batches: &[Batch], most: usize, kept: impl Fn(u32) -> usize) -> Self {
        let records: usize = batches.iter().map(|batch| batch.count() as usize).sum();
        if records <= most {
            return Self::default();
        }

        let mut totals = vec![0; usize::from(u8::MAX) + 1];
        for batch in batches.iter().filter(|batch| !batch.is_control()) {
            batch.records().visit_values(|_, value| {
                // The frame version and each known API key take one byte.
                if let Some(&api_key) = value.get(1) {
                    totals[usize::from(api_key)] += 1;
                }
            });
        }

        let remaining = (0..).zip(totals).map(|(api_key, total)| {
            if total > most {
                total - kept(api_key)
            } else {
                0
            }
        });
        Self {
            remaining: remaining.collect(),
            ..Self::default()
        }
    }

    /// Whether the next record is surplus. Each record must pass here once.
    pub(super) fn take(&mut self, record: &Record) -> bool {
        let api_key = record.record_type().api_key;
        match self.remaining.get_mut(api_key as usize) {
            Some(remaining @ 1..) => {
                *remaining -= 1;
                true
            }
            _ => false,
        }
    }
}
