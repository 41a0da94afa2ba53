//! The volumes of one broker. A broker lists all its replicas for their sizes, so only an urgent
//! volume causes that question.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::job::{REFUSED_MS, Task};
use super::trend::Trend;
use crate::records::readings::{Disk, TopicSize};
use crate::types::Instant;
use crate::types::directory::Directory;

/// Below the level of the warning, lasting growth is urgent if it fills the volume in this time.
const SOON_MS: u64 = 6 * 3_600_000;
/// Once the growth of the topics is known, every so many queries read their sizes.
const SIZES_EVERY: u64 = 12;
/// The largest topics of a directory that are compared, and those that are reported.
const TOPICS_KEPT: usize = 300;
const TOPICS_SHOWN: usize = 3;
/// Readings are unknown once the next answer is so late.
const OVERDUE_MS: u64 = 20_000;
/// A broker logs each offline directory with a stack trace, for each query.
const OFFLINE_PERIOD_MS: u64 = 60_000;
/// A volume with such a level, or with such a forecast, explains a failure that follows.
const FULL_PERCENT: i64 = 98;
const FULL_MS: u64 = 120_000;

impl Disk {
    /// The time until the volume is full. A short burst on a half-empty volume is no forecast.
    pub fn forecast_ms(&self, warn_percent: i64) -> Option<u64> {
        self.full_ms(if self.percent() >= warn_percent {
            self.rate
        } else {
            self.lasting_rate
        })
    }

    pub fn is_urgent(&self, warn_percent: i64) -> bool {
        self.percent() >= warn_percent
            || self
                .full_ms(self.lasting_rate)
                .is_some_and(|ms| ms < SOON_MS)
    }
}

#[derive(Default)]
struct Watched {
    last: Directory,
    trend: Trend,
    /// The largest ones.
    topics: Vec<TopicSize>,
    shown: Vec<TopicSize>,
}

fn rank(topic: &TopicSize) -> impl Ord + use<> {
    Reverse((topic.rate, topic.bytes))
}

/// The topics that grow most, and the largest one.
fn select(mut topics: Vec<TopicSize>) -> Vec<TopicSize> {
    topics.sort_by_key(rank);
    let largest = (0..topics.len()).min_by_key(|at| Reverse(topics[*at].bytes));
    if let Some(at) = largest.filter(|at| *at >= TOPICS_SHOWN) {
        topics.swap(at, TOPICS_SHOWN - 1);
    }
    topics.truncate(TOPICS_SHOWN);
    topics.shrink_to_fit();
    topics
}

impl Watched {
    fn compare_sizes(&mut self, span_ms: i64) {
        let old = BTreeMap::from_iter(self.topics.drain(..).map(|topic| (topic.name, topic.bytes)));
        // A topic that was not kept had at most the size of the smallest one.
        let least = old
            .values()
            .min()
            .map(|bytes| if old.len() < TOPICS_KEPT { 0 } else { *bytes });
        for (name, replicas) in std::mem::take(&mut self.last.topics) {
            let sizes = replicas.iter().map(|(_, bytes)| *bytes);
            let bytes = sizes.clone().fold(0, i64::saturating_add);
            let before = old.get(&name).copied().or(least).unwrap_or(bytes);
            self.topics.push(TopicSize {
                name,
                bytes,
                largest: sizes.max().unwrap_or(0),
                rate: (bytes - before).max(0).saturating_mul(1_000) / span_ms.max(1),
                ..TopicSize::default()
            });
        }
        self.topics.sort_by_key(|topic| Reverse(topic.bytes));
        self.topics.truncate(TOPICS_KEPT);
        self.topics.shrink_to_fit();
        self.shown = select(self.topics.clone());
    }

    fn disk(&self, broker: i32) -> Disk {
        Disk {
            broker,
            total: self.last.total,
            free: self.last.free,
            rate: self.trend.rate(),
            lasting_rate: self.trend.lasting_rate(),
            ..Disk::default()
        }
    }
}

#[derive(Default)]
pub(super) struct Disks {
    directories: BTreeMap<String, Watched>,
    failure: Option<String>,
    next: Instant,
    sized_at: Option<Instant>,
    next_sizes: Instant,
    /// The volumes that were about to be full when the broker last reported them.
    pub(super) filled: Vec<Disk>,
}

impl Disks {
    fn is_urgent(&self, warn_percent: i64) -> bool {
        self.directories
            .values()
            .any(|watched| watched.disk(0).is_urgent(warn_percent))
    }

    /// Forgets all but the full volumes, for a broker that has stopped or started.
    pub(super) fn reset(&mut self) -> Self {
        Self {
            filled: std::mem::take(&mut self.filled),
            ..Self::default()
        }
    }

    /// The time since which a query is due.
    pub(super) fn due_since(&self, now: Instant) -> Option<Instant> {
        (self.next <= now).then_some(self.next)
    }

    /// Asks at once for the topics of a volume that has become urgent.
    pub(super) fn hurry(&mut self, warn_percent: i64, now: Instant) {
        if self.failure.is_none() && self.sized_at.is_none() && self.is_urgent(warn_percent) {
            self.next = now;
        }
    }

    pub(super) fn retry_by(&mut self, time: Instant) {
        if self.failure.is_some() {
            self.next = self.next.min(time);
        }
    }

    pub(super) fn task(&self, warn_percent: i64, now: Instant) -> Task {
        let with_sizes = self.next_sizes <= now && self.is_urgent(warn_percent);
        Task::Disks { with_sizes }
    }

    /// The broker copies replicas, so its volumes grow for a time.
    pub(super) fn excuse_growth(&mut self) {
        for watched in self.directories.values_mut() {
            watched.trend.excuse_growth();
        }
    }

    pub(super) fn needs_time(&self, warn_percent: i64) -> bool {
        self.next == Instant(0) || self.is_urgent(warn_percent)
    }

    pub(super) fn learn(
        &mut self,
        result: Result<Option<Vec<Directory>>, String>,
        with_sizes: bool,
        period_ms: u64,
        now: Instant,
    ) {
        self.next = now.plus_ms(if matches!(result, Ok(None)) {
            REFUSED_MS
        } else {
            period_ms
        });
        let result = result.and_then(|all| {
            all.ok_or_else(|| "the login lacks DESCRIBE on the cluster".to_owned())
        });
        self.failure = result.as_ref().err().cloned();
        let Ok(mut directories) = result else { return };
        let offline = Vec::from_iter(directories.extract_if(.., |known| known.is_offline));
        if !offline.is_empty() {
            self.next = now.plus_ms(period_ms.max(OFFLINE_PERIOD_MS));
        }
        let are_sizes_old = !with_sizes && now.since(self.next_sizes) > 2 * period_ms;
        let mut old = std::mem::take(&mut self.directories);
        for directory in directories {
            let mut watched = old.remove(&directory.path).unwrap_or_default();
            watched
                .trend
                .add(directory.total - directory.free, directory.total, now);
            watched.last = directory;
            if with_sizes {
                watched.compare_sizes(now.since(self.sized_at.unwrap_or(now)).cast_signed());
            } else if are_sizes_old {
                (watched.topics, watched.shown, self.sized_at) = Default::default();
            }
            self.directories.insert(watched.last.path.clone(), watched);
        }
        if with_sizes {
            let periods = self.sized_at.replace(now).map_or(1, |_| SIZES_EVERY);
            self.next_sizes = now.plus_ms(periods * period_ms);
        }
        self.filled
            .retain(|disk| offline.iter().any(|known| disk.paths.contains(&known.path)));
        let volumes = self.volumes(0, now).unwrap_or_default().into_iter();
        self.filled.extend(volumes.filter(|disk| {
            disk.percent() >= FULL_PERCENT || disk.full_ms(disk.rate).is_some_and(|ms| ms < FULL_MS)
        }));
    }

    /// # Errors
    /// Why they are unknown.
    pub(super) fn volumes(&self, broker: i32, now: Instant) -> Result<Vec<Disk>, &str> {
        if let Some(reason) = &self.failure {
            return Err(reason);
        }
        if self.directories.is_empty() || now.since(self.next) > OVERDUE_MS {
            return Err("no answer so far");
        }
        let (mut rest, mut volumes) = (Vec::from_iter(self.directories.values()), Vec::new());
        while let Some(&first) = rest.first() {
            let mut disk = first.disk(broker);
            for watched in rest.extract_if(.., |other| other.last.shares_volume(&first.last)) {
                disk.paths.push(watched.last.path.clone());
                for topic in &watched.shown {
                    match disk
                        .topics
                        .iter_mut()
                        .find(|known| known.name == topic.name)
                    {
                        Some(sum) => {
                            sum.bytes = sum.bytes.saturating_add(topic.bytes);
                            sum.rate = sum.rate.saturating_add(topic.rate);
                            sum.largest = sum.largest.max(topic.largest);
                        }
                        None => disk.topics.push(topic.clone()),
                    }
                }
            }
            disk.topics = select(disk.topics);
            disk.paths.truncate(TOPICS_SHOWN);
            volumes.push(disk);
        }
        Ok(volumes)
    }
}
