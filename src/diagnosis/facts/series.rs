//! How many partitions and brokers were in trouble at each time of the log. The size is limited.

use std::collections::{BTreeMap, VecDeque};

use kraftd_core::controller::configs::min_isr::{Defaults, KEY as MIN_ISR};
use kraftd_core::image::replayer::{Admission, OnFault, Replayer, Visitor};
use kraftd_core::image::{FoundPartition, Image, Partition, TopicRef, configs};
use kraftd_core::records::Record;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, NodeId, Offset, PartitionId, Timestamp};

use super::condition::Condition;
use super::counts::Counts;

const POINTS_MAX: usize = 4_096;
/// Outages that have ended.
const OUTAGES_MAX: usize = 4_096;
/// The clocks of two leaders may differ so much. After a larger step back, the series begins anew.
const SKEW_MS: i64 = 300_000;
/// A longer pause before a new epoch is more than a usual election.
const SILENCE_MS: i64 = 10_000;
/// So long a time without trouble separates two incidents.
const CALM_MS: i64 = 900_000;
/// Trouble that has not changed for so long is not part of the next incident.
const LASTING_MS: i64 = 86_400_000;

/// The position of the fenced brokers in [`Levels`].
pub const DOWN: usize = 3;

/// The partitions in the first three of [`Condition::ALL`], and the brokers that are down.
pub type Levels = [usize; DOWN + 1];

/// The highest value of each of the [`Levels`] in a period, with an offset that has this value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Peaks(pub [(usize, Offset); DOWN + 1]);

impl Peaks {
    #[must_use]
    pub fn with(mut self, later: Self) -> Self {
        for (own, other) in self.0.iter_mut().zip(later.0) {
            if other.0 > own.0 {
                *own = other;
            }
        }
        self
    }

    pub fn levels(self) -> Levels {
        self.0.map(|it| it.0)
    }

    /// The offset of the worst state; `None` without trouble.
    pub fn worst(self) -> Option<Offset> {
        self.0.iter().find(|it| it.0 > 0).map(|it| it.1)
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
        let (from, until) = (self.from.max(other.from), self.until.min(other.until));
        (from <= until).then_some(Self { from, until })
    }

    /// The columns that `part` touches if this period has `total` columns.
    pub fn columns(self, part: Self, total: usize) -> std::ops::Range<usize> {
        let column = |until| {
            let ms = i128::from(Self { until, ..self }.ms());
            usize::try_from(ms * total as i128 / (i128::from(self.ms()) + 1)).unwrap_or(0)
        };
        (self.overlap(part)).map_or(0..0, |it| column(it.from)..column(it.until) + 1)
    }
}

/// One change of the levels, or several merged ones.
#[derive(Clone, Copy, Debug)]
struct Point {
    period: Period,
    peaks: Peaks,
    /// Holds until the next point.
    last: Peaks,
}

/// The levels and the outages of brokers over a part of the log that has no gap.
#[derive(Clone, Debug, Default)]
pub struct Series {
    /// The times of the first and of the last record; `None` before the first record.
    pub period: Option<Period>,
    /// The end of the records, exclusive.
    pub end: Offset,
    /// Up to this time, changes within so many milliseconds are merged. Their peaks remain.
    pub merged: Option<(Timestamp, i64)>,
    /// Outages that ended up to this time may be missing.
    pub forgotten: Option<Timestamp>,
    /// The newest times without records that ended with an election.
    pub silences: VecDeque<Period>,
    epoch: Option<Epoch>,
    points: Vec<Point>,
    ended: VecDeque<(NodeId, Period)>,
    down: BTreeMap<NodeId, Timestamp>,
}

impl Series {
    /// Returns the time of the next record in the series, which never goes back.
    fn advance(&mut self, time: Timestamp, end: Offset) -> Timestamp {
        if (self.period).is_some_and(|it| it.until.0.saturating_sub(time.0) > SKEW_MS) {
            let down = self.down.keys().map(|id| (*id, time)).collect();
            *self = Self {
                down,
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

    fn set_epoch(&mut self, epoch: Epoch, until: Timestamp) {
        let pause = self.period.map(|it| Period {
            from: it.until,
            until,
        });
        if self.epoch.replace(epoch).is_some_and(|it| it != epoch) {
            self.silences
                .extend(pause.filter(|it| it.ms() > SILENCE_MS));
        }
        if self.silences.len() > OUTAGES_MAX {
            self.silences.pop_front();
        }
    }

    fn set_down(&mut self, id: NodeId, is_down: bool, until: Timestamp) {
        if is_down {
            self.down.entry(id).or_insert(until);
        } else if let Some(from) = self.down.remove(&id) {
            if self.ended.len() == OUTAGES_MAX {
                self.forgotten = self.ended.pop_front().map(|it| it.1.until);
            }
            self.ended.push_back((id, Period { from, until }));
        }
    }

    fn set_levels(&mut self, mut levels: Levels, time: Timestamp) {
        levels[DOWN] = self.down.len();
        if self
            .points
            .last()
            .map(|it| it.last.levels())
            .unwrap_or_default()
            == levels
        {
            return;
        }
        if self.points.len() == POINTS_MAX {
            self.merge_older();
        }
        let peaks = Peaks(levels.map(|it| (it, self.end.prev())));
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

    /// Frees a quarter of the points, and leaves the newest quarter exact.
    fn merge_older(&mut self) {
        let (newest, mut grain) = (self.points.split_off(POINTS_MAX * 3 / 4), 1_i64);
        while self.points.len() > POINTS_MAX / 2 {
            grain = grain.saturating_mul(2);
            self.points.dedup_by(|next, it| {
                let period = Period {
                    until: next.period.until,
                    ..it.period
                };
                if period.ms() <= grain {
                    (it.period, it.peaks, it.last) = (period, it.peaks.with(next.peaks), next.last);
                }
                period.ms() <= grain
            });
        }
        let grain = self.merged.map_or(grain, |it| it.1.max(grain));
        self.merged = self.points.last().map(|it| (it.period.until, grain));
        self.points.extend(newest);
    }

    /// The peaks in each of `total` equal parts of `period`, so the shortest trouble fills a part.
    pub fn columns(&self, period: Period, total: usize) -> Vec<Peaks> {
        let mut columns = vec![Peaks::default(); total];
        let ends = self.points.iter().skip(1).map(|it| it.period.from);
        for (point, until) in self
            .points
            .iter()
            .zip(ends.chain(self.period.map(|it| it.until)))
        {
            let after = Period {
                from: point.period.until,
                until,
            };
            for (part, peaks) in [(point.period, point.peaks), (after, point.last)] {
                for column in &mut columns[period.columns(part, total)] {
                    *column = column.with(peaks);
                }
            }
        }
        columns
    }

    /// When each broker was down within `period`.
    pub fn outages(&self, period: Period) -> BTreeMap<NodeId, Vec<Period>> {
        let whole = self.period.unwrap_or_default();
        let open = self
            .down
            .iter()
            .map(|(&id, &from)| (id, Period { from, ..whole }));
        let mut outages = BTreeMap::<_, Vec<_>>::new();
        for (id, outage) in self.ended.iter().copied().chain(open) {
            if let Some(part) = period.overlap(outage) {
                outages.entry(id).or_default().push(part);
            }
        }
        outages
    }

    /// From the first to the last change of the newest incident.
    pub fn last_incident(&self) -> Option<Period> {
        let mut incident = self.points.last()?.period;
        for point in self.points.iter().rev() {
            let limit = point.last.worst().map_or(CALM_MS, |_| LASTING_MS);
            if incident.from.0.saturating_sub(point.period.until.0) > limit {
                break;
            }
            incident.from = point.period.from;
        }
        Some(incident)
    }
}

/// Keeps the levels of an image. Most records cost two lookups of one partition.
#[derive(Debug)]
struct Tally {
    defaults: Defaults,
    levels: Levels,
    /// The share of what the current record changes, before that record.
    replaced: Levels,
    has_changed_brokers: bool,
}

impl Tally {
    fn count<'a>(&self, all: impl Iterator<Item = (TopicRef<'a>, Partition<'a>)>) -> Levels {
        let mut levels = Levels::default();
        for (topic, partition) in all.filter(|it| !it.1.is_whole()) {
            let min_isr = self.defaults.with_config(topic.config());
            for (level, condition) in levels[..DOWN].iter_mut().zip(Condition::ALL) {
                *level += usize::from(condition.applies(partition, min_isr));
            }
        }
        levels
    }

    fn count_topics<'a>(&self, topics: impl IntoIterator<Item = TopicRef<'a>>) -> Levels {
        let partitions = |topic: TopicRef<'a>| topic.partitions().map(move |it| (topic, it.1));
        self.count(topics.into_iter().flat_map(partitions))
    }

    /// The levels of the partitions that `record` changes.
    fn share(&self, image: &Image, record: &Record) -> Levels {
        let one = |topic, index| {
            let found = image.partition(topic, PartitionId(index));
            self.count(found.into_iter().map(
                |FoundPartition {
                     topic, state: it, ..
                 }| (topic, it),
            ))
        };
        match record {
            Record::Partition(it) => one(it.topic_id, it.partition_id),
            Record::PartitionChange(it) => one(it.topic_id, it.partition_id),
            Record::RemoveTopic(it) => self.count_topics(image.topic_by_id(it.topic_id)),
            Record::Config(it) if it.name == MIN_ISR && it.resource_type == configs::TOPIC => {
                self.count_topics(image.topic_by_name(&it.resource_name))
            }
            _ => Levels::default(),
        }
    }
}

impl Visitor for Tally {
    fn before(&mut self, image: &Image, record: &Record, _: Offset) -> Admission {
        self.replaced = self.share(image, record);
        Admission::Replay
    }

    fn after(&mut self, image: &Image, record: &Record, _: Offset) {
        for (at, new) in self.share(image, record).into_iter().enumerate() {
            self.levels[at] = (self.levels[at] + new).saturating_sub(self.replaced[at]);
        }
        match record {
            Record::AbortTransaction(_) => {
                self.levels = self.count_topics(image.topics_unordered())
            }
            Record::Config(it) => self.has_changed_brokers |= it.resource_type == configs::BROKER,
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
pub struct Recorder {
    pub series: Series,
    replayer: Replayer,
    tally: Tally,
    /// Whether each broker is fenced. A new broker begins fenced, which is no outage.
    fenced: BTreeMap<NodeId, bool>,
}

impl Recorder {
    /// Continues after `image`, whose last record has `time` and precedes `end`. `min_isr` is the
    /// value in the brokers' files, if known.
    pub fn new(image: Image, end: Offset, time: Timestamp, min_isr: Option<usize>) -> Self {
        let mut tally = Tally {
            defaults: Defaults::new(&image, min_isr),
            levels: Levels::default(),
            replaced: Levels::default(),
            has_changed_brokers: true,
        };
        tally.levels = tally.count_topics(image.topics_unordered());
        let mut recorder = Self {
            series: Series::default(),
            fenced: image.brokers().keys().map(|id| (*id, false)).collect(),
            replayer: Replayer::new(image, end, OnFault::Skip),
            tally,
        };
        if end > Offset::ZERO && time.0 > 0 {
            recorder.sample(time);
        }
        recorder
    }

    pub fn add_batch(&mut self, batch: &Batch) {
        // The verdict reports skipped records.
        let _ = self.replayer.batch(batch, &mut self.tally);
        self.series.set_epoch(batch.epoch(), batch.max_timestamp());
        self.sample(batch.max_timestamp());
    }

    /// Releases the image. Only [`Self::skip_to`] may follow.
    pub fn release_image(&mut self) {
        self.replayer = Replayer::empty(OnFault::Skip);
    }

    /// Continues after the image of `counts`, with their levels instead of a replay. Its last
    /// record has `epoch` and `time`, and precedes `end`.
    pub fn skip_to(&mut self, counts: &Counts, end: Offset, epoch: Epoch, time: Timestamp) {
        self.replayer = Replayer::new(counts.image().clone(), end, OnFault::Skip);
        self.tally.defaults = counts.default_min_isr.clone();
        self.tally.has_changed_brokers = true;
        for (level, condition) in self.tally.levels[..DOWN].iter_mut().zip(Condition::ALL) {
            *level = counts.of(condition);
        }

        self.series.set_epoch(epoch, time);
        self.sample(time);
    }

    /// Uses the node's image if that has the same records, so that both share their memory.
    pub fn share_image(&mut self, image: &Image, end: Offset) {
        if end == self.replayer.end() && self.replayer.image().open_transaction().is_none() {
            self.replayer = Replayer::new(image.clone(), end, OnFault::Skip);
        }
    }

    fn sample(&mut self, time: Timestamp) {
        let (image, tally) = (self.replayer.image(), &mut self.tally);
        let time = self.series.advance(time, self.replayer.end());
        if image.open_transaction().is_some() {
            return;
        }
        if std::mem::take(&mut tally.has_changed_brokers) {
            let defaults = Defaults::new(image, tally.defaults.stated());
            if defaults != tally.defaults {
                tally.defaults = defaults;
                tally.levels = tally.count_topics(image.topics_unordered());
            }
            let fenced = image.brokers().iter().map(|(id, it)| (*id, it.fenced));
            for (id, was_fenced) in std::mem::replace(&mut self.fenced, fenced.collect()) {
                let is_fenced = self.fenced.get(&id) == Some(&true);
                if is_fenced != was_fenced {
                    self.series.set_down(id, is_fenced, time);
                }
            }
        }
        self.series.set_levels(tally.levels, time);
    }
}
