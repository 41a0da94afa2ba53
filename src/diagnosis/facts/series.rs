//! A time series, built from the metadata log, of how many partitions needed attention and how many
//! brokers were down. Its size is limited.

use std::collections::{BTreeMap, VecDeque};

use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::image::replayer::{Admission, OnFault, Replayer, Visitor};
use kraftd_core::image::{FoundPartition, Image, Partition, TopicRef, configs};
use kraftd_core::keys::MIN_ISR;
use kraftd_core::records::Record;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, NodeId, Offset, PartitionId, Timestamp};

use super::condition::Condition;
use super::counts::Counts;

const POINTS_MAX: usize = 4_096;
/// The most ended outages that are kept, and also the most periods of silence.
const OUTAGES_MAX: usize = 4_096;
/// By how much the clocks of two leaders may differ. If the timestamps step back further, the
/// series begins anew.
const CLOCK_SKEW_MS_MAX: i64 = 300_000;
/// A time without records before a new epoch counts as silence if it is longer than this, which is
/// more than a usual election takes.
const SILENCE_MS: i64 = 10_000;
/// Two incidents are separate if there was no trouble for this long between them.
const INCIDENT_GAP_MS: i64 = 900_000;
/// Trouble that has not changed for this long is not part of the next incident.
const UNCHANGED_TROUBLE_MS: i64 = 86_400_000;

/// The index in [`Levels`] of the number of brokers that are down.
pub const BROKERS_DOWN_INDEX: usize = 3;

/// The numbers of offline, below-min-ISR and under-replicated partitions, and of brokers that are
/// down.
pub type Levels = [usize; BROKERS_DOWN_INDEX + 1];

/// The highest value of each of the [`Levels`] in a period, with an offset that has this value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Peaks(pub [(usize, Offset); BROKERS_DOWN_INDEX + 1]);

impl Peaks {
    /// The higher peak of each level. Of two equal peaks, the earlier one stays.
    #[must_use]
    pub fn merged_with(mut self, later: Self) -> Self {
        for (peak, later_peak) in self.0.iter_mut().zip(later.0) {
            let (level, _) = *peak;
            let (later_level, _) = later_peak;
            if later_level > level {
                *peak = later_peak;
            }
        }
        self
    }

    pub fn levels(self) -> Levels {
        self.0.map(|(level, _)| level)
    }

    /// The offset at which the most severe kind of trouble had its peak. `None` without trouble.
    pub fn worst_offset(self) -> Option<Offset> {
        let (_, offset) = self.0.iter().find(|(level, _)| *level > 0)?;
        Some(*offset)
    }
}

/// A time from `from` to `until`, both inclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Period {
    pub from: Timestamp,
    pub until: Timestamp,
}

impl Period {
    pub const fn ms(self) -> i64 {
        self.until.0.saturating_sub(self.from.0)
    }

    pub fn contains(self, time: Timestamp) -> bool {
        (self.from..=self.until).contains(&time)
    }

    pub fn overlap(self, other: Self) -> Option<Self> {
        let from = self.from.max(other.from);
        let until = self.until.min(other.until);
        (from <= until).then_some(Self { from, until })
    }

    /// The columns of a chart that `part` touches, if this period is divided into `total` columns.
    pub fn columns(self, part: Self, total: usize) -> std::ops::Range<usize> {
        let column = |until| {
            let ms = i128::from(Self { until, ..self }.ms());
            usize::try_from(ms * total as i128 / (i128::from(self.ms()) + 1)).unwrap_or(0)
        };
        match self.overlap(part) {
            Some(visible) => column(visible.from)..column(visible.until) + 1,
            None => 0..0,
        }
    }
}

/// One change of the levels, or several merged ones.
#[derive(Clone, Copy, Debug)]
struct Point {
    period: Period,
    peaks: Peaks,
    /// The levels after the last change. They hold until the next point.
    last: Peaks,
}

/// The levels and the outages of brokers over a part of the log that has no gap.
#[derive(Clone, Debug, Default)]
pub struct Series {
    /// The times of the first and of the last record; `None` before the first record.
    pub period: Option<Period>,
    /// The end offset of the records in the series, exclusive.
    pub end: Offset,
    /// The time up to which points have been merged, and the longest span of a merged point in
    /// milliseconds. Merging keeps the peaks.
    pub merged: Option<(Timestamp, i64)>,
    /// Outages that ended up to this time may be missing.
    pub forgotten_until: Option<Timestamp>,
    /// The latest periods without any record that ended with the election of a quorum leader.
    pub silences: VecDeque<Period>,
    epoch: Option<Epoch>,
    points: Vec<Point>,
    ended_outages: VecDeque<(NodeId, Period)>,
    /// For each broker that is down, the start of its outage.
    down_since: BTreeMap<NodeId, Timestamp>,
}

impl Series {
    /// Extends the series to a record with this `time` that ends at `end`. Returns the record's
    /// time in the series, which never goes back.
    fn advance(&mut self, time: Timestamp, end: Offset) -> Timestamp {
        // After a large step back of the clock, only the open outages carry over.
        if let Some(period) = self.period
            && period.until.0.saturating_sub(time.0) > CLOCK_SKEW_MS_MAX
        {
            let down_since = self.down_since.keys().map(|id| (*id, time)).collect();
            *self = Self {
                down_since,
                ..Self::default()
            };
        }

        self.end = end;
        let period = self.period.get_or_insert(Period {
            from: time,
            until: time,
        });
        period.until = period.until.max(time);
        period.until
    }

    /// Notes the epoch of the next record, and the silence before it if the epoch is new.
    fn set_epoch(&mut self, epoch: Epoch, time: Timestamp) {
        let previous_epoch = self.epoch.replace(epoch);
        if previous_epoch.is_some_and(|previous| previous != epoch)
            && let Some(period) = self.period
        {
            let without_records = Period {
                from: period.until,
                until: time,
            };
            if without_records.ms() > SILENCE_MS {
                self.silences.push_back(without_records);
            }
        }

        if self.silences.len() > OUTAGES_MAX {
            self.silences.pop_front();
        }
    }

    /// Begins or ends the outage of a broker at `time`.
    fn set_down(&mut self, id: NodeId, is_down: bool, time: Timestamp) {
        if is_down {
            self.down_since.entry(id).or_insert(time);
        } else if let Some(from) = self.down_since.remove(&id) {
            if self.ended_outages.len() == OUTAGES_MAX {
                let oldest = self.ended_outages.pop_front();
                self.forgotten_until = oldest.map(|(_, outage)| outage.until);
            }
            self.ended_outages
                .push_back((id, Period { from, until: time }));
        }
    }

    /// Adds a point if the levels have changed.
    fn set_levels(&mut self, mut levels: Levels, time: Timestamp) {
        levels[BROKERS_DOWN_INDEX] = self.down_since.len();
        let previous_levels = self.points.last().map(|point| point.last.levels());
        if previous_levels.unwrap_or_default() == levels {
            return;
        }

        if self.points.len() == POINTS_MAX {
            self.merge_older();
        }

        let peaks = Peaks(levels.map(|level| (level, self.end.prev())));
        let period = Period {
            from: time,
            until: time,
        };
        self.points.push(Point {
            period,
            peaks,
            last: peaks,
        });
    }

    /// Merges old points to free at least a quarter of the space. The newest quarter stays exact.
    fn merge_older(&mut self) {
        let newest = self.points.split_off(POINTS_MAX * 3 / 4);

        // Double the span that one point may cover until few enough points remain.
        let mut span_ms = 1_i64;
        while self.points.len() > POINTS_MAX / 2 {
            span_ms = span_ms.saturating_mul(2);
            self.points.dedup_by(|later, earlier| {
                let period = Period {
                    until: later.period.until,
                    ..earlier.period
                };
                let can_merge = period.ms() <= span_ms;
                if can_merge {
                    earlier.period = period;
                    earlier.peaks = earlier.peaks.merged_with(later.peaks);
                    earlier.last = later.last;
                }
                can_merge
            });
        }

        if let Some((_, earlier_span_ms)) = self.merged {
            span_ms = span_ms.max(earlier_span_ms);
        }
        self.merged = self
            .points
            .last()
            .map(|point| (point.period.until, span_ms));
        self.points.extend(newest);
    }

    /// Divides `period` into `total` equal columns, and returns the peaks in each. So even the
    /// shortest trouble fills a column.
    pub fn columns(&self, period: Period, total: usize) -> Vec<Peaks> {
        let mut columns = vec![Peaks::default(); total];

        // The last levels of a point hold until the next point, or until the end of the series.
        let next_starts = self.points.iter().skip(1).map(|point| point.period.from);
        let ends = next_starts.chain(self.period.map(|whole| whole.until));
        for (point, until) in self.points.iter().zip(ends) {
            let after = Period {
                from: point.period.until,
                until,
            };
            for (part, peaks) in [(point.period, point.peaks), (after, point.last)] {
                for column in &mut columns[period.columns(part, total)] {
                    *column = column.merged_with(peaks);
                }
            }
        }
        columns
    }

    /// When each broker was down within `period`.
    pub fn outages(&self, period: Period) -> BTreeMap<NodeId, Vec<Period>> {
        let whole = self.period.unwrap_or_default();
        let open_outages = self
            .down_since
            .iter()
            .map(|(&id, &from)| (id, Period { from, ..whole }));

        let mut outages = BTreeMap::<_, Vec<_>>::new();
        for (id, outage) in self.ended_outages.iter().copied().chain(open_outages) {
            if let Some(part) = period.overlap(outage) {
                outages.entry(id).or_default().push(part);
            }
        }
        outages
    }

    /// The period from the first to the last change of the latest incident.
    pub fn last_incident(&self) -> Option<Period> {
        let mut incident = self.points.last()?.period;
        for point in self.points.iter().rev() {
            let had_trouble = point.last.worst_offset().is_some();
            let gap_ms_max = if had_trouble {
                UNCHANGED_TROUBLE_MS
            } else {
                INCIDENT_GAP_MS
            };
            if incident.from.0.saturating_sub(point.period.until.0) > gap_ms_max {
                break;
            }
            incident.from = point.period.from;
        }
        Some(incident)
    }
}

/// Keeps the levels of an image up to date during a replay. Most records cost two lookups of one
/// partition.
#[derive(Debug)]
struct LevelCounter {
    defaults: MinIsrDefaults,
    levels: Levels,
    /// The levels of the partitions that the current record changes, before the change.
    levels_before_record: Levels,
    has_changed_brokers: bool,
}

impl LevelCounter {
    fn count<'a>(&self, partitions: impl Iterator<Item = (TopicRef<'a>, Partition<'a>)>) -> Levels {
        let mut levels = Levels::default();
        for (topic, partition) in partitions.filter(|(_, partition)| !partition.is_fully_in_sync())
        {
            let min_isr = self.defaults.with_config(topic.config());
            for (level, condition) in levels[..BROKERS_DOWN_INDEX].iter_mut().zip(Condition::ALL) {
                *level += usize::from(condition.applies(partition, min_isr));
            }
        }
        levels
    }

    fn count_topics<'a>(&self, topics: impl IntoIterator<Item = TopicRef<'a>>) -> Levels {
        let partitions =
            |topic: TopicRef<'a>| topic.partitions().map(move |(_, state)| (topic, state));
        self.count(topics.into_iter().flat_map(partitions))
    }

    /// The levels of the partitions that `record` changes.
    fn count_affected(&self, image: &Image, record: &Record) -> Levels {
        let count_partition = |topic_id, index| {
            let partition = image.partition(topic_id, PartitionId(index));
            let with_topic = partition.map(|FoundPartition { topic, state, .. }| (topic, state));
            self.count(with_topic.into_iter())
        };

        match record {
            Record::Partition(partition) => {
                count_partition(partition.topic_id, partition.partition_id)
            }
            Record::PartitionChange(change) => {
                count_partition(change.topic_id, change.partition_id)
            }
            Record::RemoveTopic(removal) => self.count_topics(image.topic_by_id(removal.topic_id)),
            Record::Config(config)
                if config.name == MIN_ISR && config.resource_type == configs::TOPIC =>
            {
                self.count_topics(image.topic_by_name(&config.resource_name))
            }
            _ => Levels::default(),
        }
    }
}

impl Visitor for LevelCounter {
    fn before(&mut self, image: &Image, record: &Record, _: Offset) -> Admission {
        self.levels_before_record = self.count_affected(image, record);
        Admission::Replay
    }

    fn after(&mut self, image: &Image, record: &Record, _: Offset) {
        for (index, after) in self.count_affected(image, record).into_iter().enumerate() {
            self.levels[index] =
                (self.levels[index] + after).saturating_sub(self.levels_before_record[index]);
        }

        match record {
            // An abort reverts all records of the transaction, so everything is counted again.
            Record::AbortTransaction(_) => {
                self.levels = self.count_topics(image.topics_unordered())
            }
            Record::Config(config) => {
                self.has_changed_brokers |= config.resource_type == configs::BROKER
            }
            Record::RegisterBroker(_)
            | Record::UnregisterBroker(_)
            | Record::FenceBroker(_)
            | Record::UnfenceBroker(_)
            | Record::BrokerRegistrationChange(_) => self.has_changed_brokers = true,
            _ => {}
        }
    }
}

/// Replays the log into a [`Series`].
#[derive(Debug)]
pub struct SeriesRecorder {
    pub series: Series,
    replayer: Replayer,
    counter: LevelCounter,
    /// Whether each broker was fenced at the last sample. A new broker registers as fenced, which
    /// is no outage.
    fenced: BTreeMap<NodeId, bool>,
}

impl SeriesRecorder {
    /// A recorder that continues after `image`, whose last record has `time` and precedes `end`.
    /// `min_isr` is the value in the brokers' static configs, if it is known.
    pub fn new(image: Image, end: Offset, time: Timestamp, min_isr: Option<usize>) -> Self {
        let mut counter = LevelCounter {
            defaults: MinIsrDefaults::new(&image, min_isr),
            levels: Levels::default(),
            levels_before_record: Levels::default(),
            has_changed_brokers: true,
        };
        counter.levels = counter.count_topics(image.topics_unordered());

        let mut recorder = Self {
            series: Series::default(),
            fenced: image.brokers().keys().map(|id| (*id, false)).collect(),
            replayer: Replayer::new(image, end, OnFault::Skip),
            counter,
        };
        if end > Offset::ZERO && time.0 > 0 {
            recorder.sample(time);
        }
        recorder
    }

    pub fn add_batch(&mut self, batch: &Batch) {
        // The result is not needed here, because the verdict reports skipped records.
        let _ = self.replayer.replay_batch(batch, &mut self.counter);
        self.series.set_epoch(batch.epoch(), batch.max_timestamp());
        self.sample(batch.max_timestamp());
    }

    /// Drops the image to free its memory. The next call must be [`Self::skip_to`].
    pub fn release_image(&mut self) {
        self.replayer = Replayer::empty(OnFault::Skip);
    }

    /// Continues after the image of `counts`, with their levels instead of a replay. Its last
    /// record has `epoch` and `time`, and precedes `end`.
    pub fn skip_to(&mut self, counts: &Counts, end: Offset, epoch: Epoch, time: Timestamp) {
        self.replayer = Replayer::new(counts.image().clone(), end, OnFault::Skip);
        self.counter.defaults = counts.default_min_isr.clone();
        self.counter.has_changed_brokers = true;
        for (level, condition) in self.counter.levels[..BROKERS_DOWN_INDEX]
            .iter_mut()
            .zip(Condition::ALL)
        {
            *level = counts.partitions_in(condition);
        }

        self.series.set_epoch(epoch, time);
        self.sample(time);
    }

    /// Adopts the node's image if it has the same records, so that both share their memory.
    pub fn share_image(&mut self, image: &Image, end: Offset) {
        if end == self.replayer.end() && self.replayer.image().open_transaction().is_none() {
            self.replayer = Replayer::new(image.clone(), end, OnFault::Skip);
        }
    }

    /// Adds the state of the replayed image to the series.
    fn sample(&mut self, time: Timestamp) {
        let image = self.replayer.image();
        let counter = &mut self.counter;
        let time = self.series.advance(time, self.replayer.end());

        // The records of an open transaction have not taken effect yet.
        if image.open_transaction().is_some() {
            return;
        }

        if std::mem::take(&mut counter.has_changed_brokers) {
            // A change of the default min ISR can affect every partition.
            let defaults = MinIsrDefaults::new(image, counter.defaults.static_value());
            if defaults != counter.defaults {
                counter.defaults = defaults;
                counter.levels = counter.count_topics(image.topics_unordered());
            }

            let fenced = image
                .brokers()
                .iter()
                .map(|(id, broker)| (*id, broker.fenced));
            let previously_fenced = std::mem::replace(&mut self.fenced, fenced.collect());
            for (id, was_fenced) in previously_fenced {
                let is_fenced = self.fenced.get(&id) == Some(&true);
                if is_fenced != was_fenced {
                    self.series.set_down(id, is_fenced, time);
                }
            }
        }

        self.series.set_levels(counter.levels, time);
    }
}
