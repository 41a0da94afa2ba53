//! A time series, built from the metadata log, of how many partitions needed attention and how many
//! brokers were down. Its size is limited.

use std::collections::{BTreeMap, VecDeque};

use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::image::replayer::{Admission, Visitor};
use kraftd_core::image::{FoundPartition, Image, TopicRef, configs};
use kraftd_core::keys::MIN_ISR;
use kraftd_core::records::Record;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, NodeId, Offset, PartitionId, Timestamp};

use super::condition::Condition;

const POINTS_MAX: usize = 4_096;
/// The most finished broker outages that are kept. The same limit applies to
/// [`Series::silent_periods`].
const ENDED_OUTAGES_MAX: usize = 4_096;
/// The tolerated clock skew between two quorum leaders. If the record timestamps go back by more
/// than this, the series is restarted.
const CLOCK_SKEW_MS_MAX: i64 = 300_000;
/// A pause between two records must exceed the expected one by this much to count as a silence.
/// A normal election takes less time.
pub const SILENCE_MS_MIN: i64 = 10_000;
/// A healthy period longer than this separates two incidents.
const INCIDENT_GAP_MS: i64 = 900_000;
/// If partitions or brokers are unhealthy but their numbers stay the same for longer than this, the
/// next change begins a new incident.
const UNCHANGED_TROUBLE_MS: i64 = 86_400_000;

/// The index in [`TroubleLevels`] of the number of brokers that are down.
pub const BROKERS_DOWN_INDEX: usize = 3;

/// The numbers of offline, below-min-ISR and under-replicated partitions, and of brokers that are
/// down.
pub type TroubleLevels = [usize; BROKERS_DOWN_INDEX + 1];

/// For each count in [`TroubleLevels`], its highest value in a period and a metadata offset at
/// which it had that value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Peaks(pub [(usize, Offset); BROKERS_DOWN_INDEX + 1]);

impl Peaks {
    /// Takes the higher of the two peaks for each count. On a tie, keeps the peak of `self`, which
    /// is the earlier peak.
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

    pub fn levels(self) -> TroubleLevels {
        self.0.map(|(level, _)| level)
    }

    /// The offset at which the most severe nonzero count peaked, with offline partitions as the
    /// most severe. `None` if all counts are zero.
    pub fn worst_offset(self) -> Option<Offset> {
        let (_, offset) = self.0.iter().find(|(level, _)| *level > 0)?;
        Some(*offset)
    }
}

/// The time span from `from` to `until`, both inclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Period {
    pub from: Timestamp,
    pub until: Timestamp,
}

impl Period {
    const fn at(time: Timestamp) -> Self {
        Self {
            from: time,
            until: time,
        }
    }

    pub const fn duration_ms(self) -> i64 {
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

    /// Divides this period into `column_count` equal chart columns, and returns the range of
    /// columns that `part` overlaps.
    pub fn column_range(self, part: Self, column_count: usize) -> std::ops::Range<usize> {
        let column_at = |until| {
            let elapsed_ms = i128::from(Self { until, ..self }.duration_ms());
            usize::try_from(
                elapsed_ms * column_count as i128 / (i128::from(self.duration_ms()) + 1),
            )
            .unwrap_or(0)
        };
        match self.overlap(part) {
            Some(overlap) => column_at(overlap.from)..column_at(overlap.until) + 1,
            None => 0..0,
        }
    }
}

/// A point of the time series: one change of the counts in [`TroubleLevels`], or several
/// consecutive changes that were merged to save memory.
#[derive(Clone, Copy, Debug)]
struct SeriesPoint {
    period: Period,
    peaks: Peaks,
    /// The counts after the last change in `period`. They stay valid until the next point.
    final_levels: Peaks,
}

/// The numbers of unhealthy partitions and brokers over time, and the outages of each broker. It
/// covers a contiguous range of the metadata log.
#[derive(Clone, Debug, Default)]
pub struct Series {
    /// The times of the first and of the last record; `None` before the first record.
    pub period: Option<Period>,
    /// The end offset of the records in the series, exclusive.
    pub end_offset: Offset,
    /// Set once old points have been merged to save memory. It has the time up to which points were
    /// merged, and the most milliseconds that one merged point may span. Merging loses detail, but
    /// not the peaks.
    pub merged_until_and_span_ms: Option<(Timestamp, i64)>,
    /// Outages that ended up to this time may be missing.
    pub forgotten_until: Option<Timestamp>,
    /// The latest periods in which the quorum has not worked, as far as the log shows. See
    /// [`Self::silence_until`].
    pub silent_periods: VecDeque<Period>,
    epoch: Option<Epoch>,
    /// The time of the last `NoOpRecord` of `epoch`.
    last_no_op: Option<Timestamp>,
    /// The shortest time between two `NoOpRecord`s of `epoch`, which is its leader's
    /// `metadata.max.idle.interval.ms`. This node's own value may differ.
    idle_interval_ms: Option<i64>,
    points: Vec<SeriesPoint>,
    ended_outages: VecDeque<(NodeId, Period)>,
    /// For each broker that is down, the start of its outage.
    down_since: BTreeMap<NodeId, Timestamp>,
}

impl Series {
    /// Extends the series to include a record with timestamp `time` and end offset `end`. Returns
    /// the time to use for the record, which is never before the time of an earlier record in the
    /// series.
    fn advance(&mut self, time: Timestamp, end: Offset) -> Timestamp {
        // If the clock has jumped far back, restart the series. Keep only which brokers are still
        // down.
        if let Some(period) = self.period
            && period.until.0.saturating_sub(time.0) > CLOCK_SKEW_MS_MAX
        {
            let down_since = self.down_since.keys().map(|id| (*id, time)).collect();
            *self = Self {
                down_since,
                ..Self::default()
            };
        }

        self.end_offset = end;
        let period = self.period.get_or_insert_with(|| Period::at(time));
        period.until = period.until.max(time);
        period.until
    }

    /// The pause from the last record until `time`, unless a working quorum explains it.
    ///
    /// An idle leader writes `NoOpRecord`s in its interval, or nothing if that is 0. If the leader
    /// was lost in the pause, the log does not show when, so the whole pause counts.
    pub fn silence_until(&self, time: Timestamp, has_lost_leader: bool) -> Option<Period> {
        let pause = Period {
            from: self.period?.until,
            until: time,
        };
        let expected_ms = if has_lost_leader {
            0
        } else {
            self.idle_interval_ms?
        };
        (pause.duration_ms() > expected_ms.saturating_add(SILENCE_MS_MIN)).then_some(pause)
    }

    /// Adds the pause before `batch` to `silent_periods`, if it is a silence.
    fn note_pause_before(&mut self, batch: &Batch) {
        // The first batch of a series has no epoch to compare with, but a leader always begins
        // with a control batch.
        let is_new_epoch = match self.epoch.replace(batch.epoch()) {
            Some(previous) => previous != batch.epoch(),
            None => batch.is_control(),
        };
        if is_new_epoch {
            self.last_no_op = None;
            self.idle_interval_ms = None;
        }

        let silence = self.silence_until(batch.max_timestamp(), is_new_epoch);
        self.silent_periods.extend(silence);
        if self.silent_periods.len() > ENDED_OUTAGES_MAX {
            self.silent_periods.pop_front();
        }
    }

    fn note_no_op(&mut self, time: Timestamp) {
        if let Some(from) = self.last_no_op.replace(time) {
            let interval_ms = Period { from, until: time }.duration_ms();
            let shortest_ms = self.idle_interval_ms.unwrap_or(i64::MAX);
            self.idle_interval_ms = Some(interval_ms.min(shortest_ms));
        }
    }

    /// Begins or ends the outage of a broker at `time`.
    fn set_down(&mut self, id: NodeId, is_down: bool, time: Timestamp) {
        if is_down {
            self.down_since.entry(id).or_insert(time);
        } else if let Some(from) = self.down_since.remove(&id) {
            if self.ended_outages.len() == ENDED_OUTAGES_MAX {
                let oldest_outage = self.ended_outages.pop_front();
                self.forgotten_until = oldest_outage.map(|(_, outage)| outage.until);
            }
            self.ended_outages
                .push_back((id, Period { from, until: time }));
        }
    }

    /// Adds a point to the series if the counts differ from the previous point's. The number of
    /// down brokers in `levels` is filled in here.
    fn set_levels(&mut self, mut levels: TroubleLevels, time: Timestamp) {
        levels[BROKERS_DOWN_INDEX] = self.down_since.len();
        let previous_levels = self.points.last().map(|point| point.final_levels.levels());
        if previous_levels.unwrap_or_default() == levels {
            return;
        }

        if self.points.len() == POINTS_MAX {
            self.merge_older_points();
        }

        let peaks = Peaks(levels.map(|level| (level, self.end_offset.prev())));
        let period = Period::at(time);
        self.points.push(SeriesPoint {
            period,
            peaks,
            final_levels: peaks,
        });
    }

    /// Merges neighboring old points to free at least a quarter of `POINTS_MAX`. The newest quarter
    /// of the points is left unchanged.
    fn merge_older_points(&mut self) {
        let newest_points = self.points.split_off(POINTS_MAX * 3 / 4);

        // Double the span that one point may cover until few enough points remain.
        let mut span_ms = 1_i64;
        while self.points.len() > POINTS_MAX / 2 {
            span_ms = span_ms.saturating_mul(2);
            self.points.dedup_by(|later, earlier| {
                let period = Period {
                    until: later.period.until,
                    ..earlier.period
                };
                let can_merge = period.duration_ms() <= span_ms;
                if can_merge {
                    earlier.period = period;
                    earlier.peaks = earlier.peaks.merged_with(later.peaks);
                    earlier.final_levels = later.final_levels;
                }
                can_merge
            });
        }

        if let Some((_, earlier_span_ms)) = self.merged_until_and_span_ms {
            span_ms = span_ms.max(earlier_span_ms);
        }
        self.merged_until_and_span_ms = self
            .points
            .last()
            .map(|point| (point.period.until, span_ms));
        self.points.extend(newest_points);
    }

    /// Divides `period` into `column_count` equal chart columns, and returns the peaks in each
    /// column. Using peaks keeps even the shortest outage visible in the chart.
    pub fn peaks_by_column(&self, period: Period, column_count: usize) -> Vec<Peaks> {
        let mut columns = vec![Peaks::default(); column_count];

        // A point's final counts stay valid until the next point, or until the end of the series.
        let next_starts = self.points.iter().skip(1).map(|point| point.period.from);
        let valid_until_times =
            next_starts.chain(self.period.map(|series_period| series_period.until));
        for (point, until) in self.points.iter().zip(valid_until_times) {
            let period_after_point = Period {
                from: point.period.until,
                until,
            };
            for (part, peaks) in [
                (point.period, point.peaks),
                (period_after_point, point.final_levels),
            ] {
                for column in &mut columns[period.column_range(part, column_count)] {
                    *column = column.merged_with(peaks);
                }
            }
        }
        columns
    }

    /// When each broker was down within `period`.
    pub fn outages(&self, period: Period) -> BTreeMap<NodeId, Vec<Period>> {
        let until = self.period.unwrap_or_default().until;
        let down_since = self.down_since.iter();
        let open_outages = down_since.map(|(&id, &from)| (id, Period { from, until }));

        let mut outages = BTreeMap::<_, Vec<_>>::new();
        for (id, outage) in self.ended_outages.iter().copied().chain(open_outages) {
            if let Some(part) = period.overlap(outage) {
                outages.entry(id).or_default().push(part);
            }
        }
        outages
    }

    /// The period of the latest incident, from its first to its last change of the counts. An
    /// incident is a sequence of changes without a long pause between them.
    pub fn last_incident(&self) -> Option<Period> {
        let mut incident = self.points.last()?.period;
        for point in self.points.iter().rev() {
            let had_trouble = point.final_levels.worst_offset().is_some();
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

/// Builds a [`Series`] as the visitor of a replay. For most records, it only looks up one partition
/// before and after the change.
#[derive(Debug)]
pub struct SeriesRecorder {
    pub series: Series,
    /// The `min.insync.replicas` in the brokers' static configs, if it is known.
    static_min_isr: Option<usize>,
    min_isr_defaults: MinIsrDefaults,
    levels: TroubleLevels,
    /// The counts for only those partitions that the current record changes, taken before the
    /// record is applied.
    levels_before_record: TroubleLevels,
    has_changed_brokers: bool,
    /// Whether the current batch has a periodic `NoOpRecord`.
    has_no_op: bool,
    /// Whether each broker was fenced when the series was last updated. An outage begins only when
    /// a known broker becomes fenced, because a new broker always registers as fenced.
    is_fenced_by_broker: BTreeMap<NodeId, bool>,
}

impl SeriesRecorder {
    /// Creates a recorder that starts from `image`. `end` is the image's end offset, and `time` is
    /// the timestamp of its last record.
    pub fn new(image: &Image, end: Offset, time: Timestamp, static_min_isr: Option<usize>) -> Self {
        let mut recorder = Self {
            series: Series::default(),
            static_min_isr,
            min_isr_defaults: MinIsrDefaults::new(image, static_min_isr),
            levels: TroubleLevels::default(),
            levels_before_record: TroubleLevels::default(),
            has_changed_brokers: true,
            has_no_op: false,
            is_fenced_by_broker: image.brokers().keys().map(|id| (*id, false)).collect(),
        };
        recorder.levels = recorder.count_all(image);

        if end > Offset::ZERO && time.0 > 0 {
            recorder.record_state(image, end, time);
        }
        recorder
    }

    /// Sets the brokers' static `min.insync.replicas` for the next batches.
    pub fn assume_min_isr(&mut self, static_min_isr: Option<usize>) {
        self.has_changed_brokers |= self.static_min_isr != static_min_isr;
        self.static_min_isr = static_min_isr;
    }

    /// Whether `image` has other defaults for `min.insync.replicas` than the present counts, so
    /// that all partitions must be counted again on the way to it.
    pub fn needs_recount_for(&self, image: &Image) -> bool {
        MinIsrDefaults::new(image, self.static_min_isr) != self.min_isr_defaults
    }

    /// Adds the state after `batch`, whose records this visitor has seen.
    pub fn end_batch(&mut self, image: &Image, batch: &Batch) {
        self.series.note_pause_before(batch);
        if std::mem::take(&mut self.has_no_op) {
            self.series.note_no_op(batch.max_timestamp());
        }
        self.record_state(image, batch.end_offset(), batch.max_timestamp());
    }

    fn record_state(&mut self, image: &Image, end: Offset, time: Timestamp) {
        let time = self.series.advance(time, end);

        // The records of an open transaction have not taken effect yet.
        if image.open_transaction().is_some() {
            return;
        }

        if std::mem::take(&mut self.has_changed_brokers) {
            // A change of the default min ISR can affect every partition.
            let defaults = MinIsrDefaults::new(image, self.static_min_isr);
            if defaults != self.min_isr_defaults {
                self.min_isr_defaults = defaults;
                self.levels = self.count_all(image);
            }

            let fenced_states = image
                .brokers()
                .iter()
                .map(|(id, broker)| (*id, broker.fenced));
            let previous_fenced_states =
                std::mem::replace(&mut self.is_fenced_by_broker, fenced_states.collect());
            for (id, was_fenced) in previous_fenced_states {
                let is_fenced = self.is_fenced_by_broker.get(&id) == Some(&true);
                if is_fenced != was_fenced {
                    self.series.set_down(id, is_fenced, time);
                }
            }
        }

        self.series.set_levels(self.levels, time);
    }

    fn count_all(&self, image: &Image) -> TroubleLevels {
        self.count(image.partitions_not_fully_in_sync())
    }

    fn count<'a>(&self, partitions: impl Iterator<Item = FoundPartition<'a>>) -> TroubleLevels {
        let mut levels = TroubleLevels::default();
        for partition in partitions.filter(|partition| !partition.state.is_fully_in_sync()) {
            let min_isr = self.min_isr_defaults.with_config(partition.topic.config());
            for (level, condition) in levels[..BROKERS_DOWN_INDEX].iter_mut().zip(Condition::ALL) {
                *level += usize::from(condition.applies(partition.state, min_isr));
            }
        }
        levels
    }

    fn count_topics<'a>(&self, topics: impl IntoIterator<Item = TopicRef<'a>>) -> TroubleLevels {
        self.count(topics.into_iter().flat_map(TopicRef::found_partitions))
    }

    /// Counts the offline, below-min-ISR and under-replicated partitions among the partitions that
    /// `record` changes.
    fn count_affected(&self, image: &Image, record: &Record) -> TroubleLevels {
        let count_partition =
            |topic_id, index| self.count(image.partition(topic_id, PartitionId(index)).into_iter());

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
            _ => TroubleLevels::default(),
        }
    }
}

impl Visitor for SeriesRecorder {
    fn before(&mut self, image: &Image, record: &Record, _: Offset) -> Admission {
        // A NoOpRecord with tags, such as an audit record, is not written periodically.
        if let Record::NoOp(no_op) = record {
            self.has_no_op |= no_op.unknown_tags.as_slice().is_empty();
        }

        self.levels_before_record = self.count_affected(image, record);
        Admission::Replay
    }

    fn after(&mut self, image: &Image, record: &Record, _: Offset) {
        for (index, count_after) in self.count_affected(image, record).into_iter().enumerate() {
            self.levels[index] =
                (self.levels[index] + count_after).saturating_sub(self.levels_before_record[index]);
        }

        match record {
            // An abort reverts all records of the transaction, so everything is counted again.
            Record::AbortTransaction(_) => self.levels = self.count_all(image),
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
