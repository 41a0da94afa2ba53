//! The state of the operator who follows advice (`advice/`).

use std::collections::{BTreeMap, BTreeSet};

use kraftd::inspection::history::feed::{Event, Feed};
use kraftd_core::node::Answer;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::SplitMix;
use kraftd_diagnosis::Timeline;
use kraftd_diagnosis::remedies::MayLose;

use crate::brokers::replica::Key;

pub(super) struct Operator {
    pub(super) rng: SplitMix,
    /// From the start of the troubles on.
    pub(super) timeline: Option<Timeline>,
    /// During the changes that are undone.
    pub(super) feed: Option<(Feed, Vec<Event>)>,
    /// To the open request; the inner `None` is a failure.
    pub(super) reply: Option<Option<Answer>>,
    /// The brokers that got a trouble.
    pub(super) broken: BTreeSet<i32>,
    /// What the executed remedies have announced.
    pub(super) risks: BTreeMap<Key, MayLose>,
    /// Added to the clock of the questions: no remedy has helped for that long.
    pub(super) delay_ms: i64,
}

impl Operator {
    pub(super) const fn new(seed: u64) -> Self {
        Self {
            rng: SplitMix::new(!seed),
            timeline: None,
            feed: None,
            reply: None,
            broken: BTreeSet::new(),
            risks: BTreeMap::new(),
            delay_ms: 0,
        }
    }

    /// A batch is committed.
    pub(super) fn read(&mut self, batch: &Batch) {
        if let Some(timeline) = &mut self.timeline {
            timeline.add_batch(batch, batch.end_offset());
        }
        if let Some((feed, events)) = &mut self.feed {
            feed.apply(batch, events);
        }
    }
}
