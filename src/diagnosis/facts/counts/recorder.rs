//! Keeps the counts current through a large change of leaders and ISRs, record by record. That
//! costs a fraction of a comparison of the two images, or of a new count.

use kraftd_core::image::Image;
use kraftd_core::image::replayer::{Admission, Visitor};
use kraftd_core::records::{PartitionChangeRecord, Record};
use kraftd_core::types::{Offset, PartitionId};

use super::{ADD, Counts, LoadsByBroker, SUBTRACT, count_conditions, count_leader_and_isr};
use crate::facts::condition::ConditionCounts;

/// Counts the changes that it sees in a replay. At a record that needs more, such as a new topic or
/// a reassignment, it gives up, and the next update counts everything.
pub struct CountsRecorder {
    /// `None` once it has given up.
    counts: Option<Counts>,
    loads: LoadsByBroker,
    /// Set between the two visits of a change: the min ISR of its partition before it.
    min_isr_before: Option<Option<usize>>,
}

impl CountsRecorder {
    /// Continues `counts`, which may be those of any image, in a replay that begins at `image`.
    pub fn new(mut counts: Counts, image: &Image) -> Self {
        let can_continue = counts.image.topic_count() > 0 && image.open_transaction().is_none();
        if can_continue {
            counts.update(image, counts.default_min_isr.clone());
        }

        Self {
            loads: LoadsByBroker::from_iter(std::mem::take(&mut counts.brokers)),
            counts: can_continue.then_some(counts),
            min_isr_before: None,
        }
    }

    /// The counts of `image`, with which the replay has ended, or empty ones. They need an update
    /// before their use, which looks at the brokers' racks and at the default min ISR.
    pub fn finish(self, image: &Image) -> Counts {
        match self.counts {
            Some(mut counts) if self.min_isr_before.is_none() => {
                counts.image = image.clone();
                counts.brokers = self.loads.into_iter().collect();
                counts.survey.take();
                counts
            }
            _ => Counts::default(),
        }
    }

    /// Adds or subtracts the state that the partition of `change` has in `image`. Returns its min
    /// ISR, or `None` if it was not counted.
    fn count(
        &mut self,
        image: &Image,
        change: &PartitionChangeRecord,
        sign: isize,
    ) -> Option<Option<usize>> {
        let counts = self.counts.as_mut()?;
        let found = image.partition(change.topic_id, PartitionId(change.partition_id))?;
        let state = found.state;
        let min_isr = counts.default_min_isr.with_config(found.topic.config());

        count_leader_and_isr(state, &mut self.loads, sign);
        if !state.is_fully_in_sync() {
            let of_topic = counts.counts_by_topic.entry(change.topic_id).or_default();
            count_conditions(state, min_isr, of_topic, &mut counts.total_counts, sign);
            if *of_topic == ConditionCounts::default() {
                counts.counts_by_topic.swap_remove(&change.topic_id);
            }
        }
        Some(min_isr.known_value_with_leader(state.leader()))
    }
}

const fn keeps_assignment(change: &PartitionChangeRecord) -> bool {
    change.replicas.is_none()
        && change.directories.is_none()
        && change.adding_replicas.is_none()
        && change.removing_replicas.is_none()
}

impl Visitor for CountsRecorder {
    fn before(&mut self, image: &Image, record: &Record, _: Offset) -> Admission {
        // An invalid record gets no second visit.
        let has_missed_a_visit = self.min_isr_before.is_some();

        match record {
            _ if has_missed_a_visit => self.counts = None,
            Record::PartitionChange(change) if keeps_assignment(change) => {
                self.min_isr_before = self.count(image, change, SUBTRACT);
            }
            Record::NoOp(_)
            | Record::ProducerIds(_)
            | Record::RegisterBroker(_)
            | Record::FenceBroker(_)
            | Record::UnfenceBroker(_)
            | Record::BrokerRegistrationChange(_) => {}
            _ => self.counts = None,
        }
        Admission::Replay
    }

    fn after(&mut self, image: &Image, record: &Record, _: Offset) {
        // A new leader with another min ISR can change the weaknesses of the topic.
        if let Record::PartitionChange(change) = record
            && self.count(image, change, ADD) != self.min_isr_before.take()
        {
            self.counts = None;
        }
    }
}
