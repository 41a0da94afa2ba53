//! The volumes of one broker. A broker lists all its replicas for their sizes, so only an urgent
//! volume causes that question.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kraftd_common::directory::Directory;
use kraftd_common::pause::Pause;
use kraftd_common::reason::Reason;
use kraftd_core::records::readings::{Disk, Spare, TopicSize};
use kraftd_core::types::Instant;

use super::gauge::{Gauge, Moment, Reported, Wait};
use super::job::{Outcome, Pace, Task};
use super::trend::Trend;
use crate::facts::broker::BrokerFacts;
use crate::facts::entry::{Incoming, Outgoing, add_old_gap};
use crate::facts::fact::Fact;
use crate::facts::missing::Missing;
use crate::facts::subject::Subject;

const NAME: &str = "disks";
/// A shorter watch can have only one level of each disk.
const RATE_MS: u64 = 2_000;
/// Below the level of the warning, lasting growth is urgent if it fills the volume in this time.
const SOON_MS: u64 = 6 * 3_600_000;
/// Below that level, any growth is worth a mention if it fills the volume in this time.
const BURST_MS: u64 = 10 * 60_000;
/// Steady growth is urgent at any level if it fills the volume in this time. By default, that is
/// before retention has surely run again.
const IMMINENT_MS: u64 = 5 * 60_000;
/// Such growth stays urgent while it fills the volume in this time. The distance to
/// [`IMMINENT_MS`] keeps a forecast near that limit from changing the verdict with each query.
const STILL_IMMINENT_MS: u64 = 3 * IMMINENT_MS;
/// For how long such growth must be steady. A command has only its watch for that.
const CONFIRM_MS: u64 = 30_000;
const QUICK_CONFIRM_MS: u64 = 12_000;
/// A command waits for the rate of a volume that is this close to the level.
const NEAR_PERCENT: i64 = 10;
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
pub(crate) const FULL_PERCENT: i64 = 98;
const FULL_MS: u64 = 120_000;

/// How close a volume is to being full, for a warning at `warn_percent`.
pub trait Urgency {
    /// The time until the volume is full. A short burst on a half-empty volume is no forecast.
    fn forecast_ms(&self, warn_percent: i64) -> Option<u64>;
    /// Whether the volume deserves a finding. Below the level, a burst gets only advice.
    fn is_notable(&self, warn_percent: i64) -> bool;
    fn is_urgent(&self, warn_percent: i64) -> bool;
}

impl Urgency for Disk {
    fn forecast_ms(&self, warn_percent: i64) -> Option<u64> {
        self.full_ms(if self.percent() >= warn_percent {
            self.rate
        } else {
            self.lasting_rate
        })
    }

    fn is_notable(&self, warn_percent: i64) -> bool {
        self.is_urgent(warn_percent) || self.full_ms(self.rate).is_some_and(|ms| ms < BURST_MS)
    }

    fn is_urgent(&self, warn_percent: i64) -> bool {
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
    /// See [`Trend::steady_rate`].
    steady_rate: Option<i64>,
    /// The rate of confirmed growth that fills the volume within minutes, or 0.
    imminent_rate: i64,
    sizes: Option<Sizes>,
}

/// The content of a directory at the last query of the sizes.
#[derive(Default)]
struct Sizes {
    /// The largest ones.
    topics: Vec<TopicSize>,
    shown: Vec<TopicSize>,
    copies: Vec<TopicSize>,
    /// Of the whole volume.
    used: Amount,
    /// Of all replicas and copies in the directory.
    kafka: Amount,
}

#[derive(Clone, Copy, Default)]
struct Amount {
    bytes: i64,
    /// Per second since the query before; can be negative.
    rate: i64,
}

impl Amount {
    fn since(before: Option<i64>, bytes: i64, span_ms: i64) -> Self {
        let growth = bytes.saturating_sub(before.unwrap_or(bytes));
        let rate = growth.saturating_mul(1_000) / span_ms.max(1);
        Self { bytes, rate }
    }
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

/// Adds the sizes of topics in one directory to those of its volume.
fn add_up(sums: &mut Vec<TopicSize>, topics: &[TopicSize]) {
    for topic in topics {
        match sums.iter_mut().find(|sum| sum.name == topic.name) {
            Some(sum) => {
                sum.bytes = sum.bytes.saturating_add(topic.bytes);
                sum.rate = sum.rate.saturating_add(topic.rate);
            }
            None => sums.push(topic.clone()),
        }
    }
}

fn largest(mut topics: Vec<TopicSize>, count: usize) -> Vec<TopicSize> {
    topics.sort_by_key(|topic| Reverse(topic.bytes));
    topics.truncate(count);
    topics.shrink_to_fit();
    topics
}

fn by_name(topics: &[TopicSize]) -> BTreeMap<&str, i64> {
    BTreeMap::from_iter(topics.iter().map(|topic| (&*topic.name, topic.bytes)))
}

impl Sizes {
    /// Takes the sizes out of `directory`.
    fn new(directory: &mut Directory, old: Option<&Self>, span_ms: i64) -> Self {
        let copies = std::mem::take(&mut directory.copies).into_iter();
        let copies = Vec::from_iter(copies.map(|(name, bytes)| TopicSize {
            name,
            bytes,
            ..TopicSize::default()
        }));
        let old_topics = by_name(old.map_or(&[], |old| &old.topics));
        let old_copies = by_name(old.map_or(&[], |old| &old.copies));
        let new_copies = by_name(&copies);
        // A topic that was not kept had at most the size of the smallest one.
        let least = old_topics.values().min().copied();
        let least = least
            .filter(|_| old_topics.len() == TOPICS_KEPT)
            .unwrap_or(0);
        let topics = std::mem::take(&mut directory.topics).into_iter();
        let topics = Vec::from_iter(topics.map(|(name, replicas)| {
            let sizes = replicas.iter().map(|(_, bytes)| *bytes);
            let bytes = sizes.fold(0, i64::saturating_add);
            // A finished copy becomes a replica, which is no growth.
            let copied = |copies: &BTreeMap<&str, i64>| copies.get(&*name).copied().unwrap_or(0);
            let finished = (copied(&old_copies) - copied(&new_copies)).max(0);
            let before = old_topics.get(&*name).copied().unwrap_or(least);
            let before = old.map(|_| before.saturating_add(finished));
            TopicSize {
                rate: Amount::since(before, bytes, span_ms).rate.max(0),
                name,
                bytes,
                ..TopicSize::default()
            }
        }));
        let all = topics.iter().chain(&copies).map(|topic| topic.bytes);
        let (kafka, used) = (
            all.fold(0, i64::saturating_add),
            directory.total - directory.free,
        );
        let topics = largest(topics, TOPICS_KEPT);
        Self {
            shown: select(topics.clone()),
            topics,
            copies: largest(copies, TOPICS_KEPT),
            used: Amount::since(old.map(|old| old.used.bytes), used, span_ms),
            kafka: Amount::since(old.map(|old| old.kafka.bytes), kafka, span_ms),
        }
    }
}

/// The volume of `first`, with all its `directories`.
fn volume(broker: i32, first: &Watched, directories: &[&Watched]) -> Disk {
    let mut disk = first.disk(broker);
    let paths = directories.iter().map(|watched| watched.last.path.clone());
    disk.paths = paths.take(TOPICS_SHOWN).collect();
    let sizes = directories.iter().map(|watched| watched.sizes.as_ref());
    let (Some(own), Some(all)) = (&first.sizes, sizes.collect::<Option<Vec<_>>>()) else {
        return disk;
    };
    let mut other = own.used;
    for sizes in all {
        add_up(&mut disk.topics, &sizes.shown);
        add_up(
            &mut disk.copies,
            &sizes.copies[..sizes.copies.len().min(TOPICS_SHOWN)],
        );
        other.bytes = other.bytes.saturating_sub(sizes.kafka.bytes);
        other.rate = other.rate.saturating_sub(sizes.kafka.rate);
    }
    Disk {
        topics: select(disk.topics),
        copies: largest(disk.copies, TOPICS_SHOWN),
        other_bytes: other.bytes.max(0),
        // Deleted segments leave their replica a minute before they leave the volume.
        other_rate: other.rate.min(own.used.rate).max(0),
        ..disk
    }
}

/// Sorts the volumes of one broker by urgency, and tells each urgent one which others have space.
fn with_spares(mut volumes: Vec<Disk>, warn_percent: i64) -> Vec<Disk> {
    volumes.sort_by_key(|disk| (!disk.is_urgent(warn_percent), -disk.percent()));
    let calm = volumes.iter().filter(|disk| !disk.is_urgent(warn_percent));
    let mut spares = Vec::from_iter(calm.filter_map(|disk| {
        let bytes = disk.total / 100 * warn_percent - disk.used();
        Some(Spare {
            path: disk.paths.first().filter(|_| bytes > 0)?.clone(),
            bytes,
            ..Spare::default()
        })
    }));
    spares.sort_by_key(|spare| Reverse(spare.bytes));
    spares.truncate(TOPICS_SHOWN);
    for disk in volumes
        .iter_mut()
        .filter(|disk| disk.is_urgent(warn_percent))
    {
        disk.spares.clone_from(&spares);
    }
    volumes
}

impl Watched {
    fn disk(&self, broker: i32) -> Disk {
        Disk {
            broker,
            total: self.last.total,
            free: self.last.free,
            rate: self.trend.rate(),
            // Several runs of retention would take longer than the volume has left.
            lasting_rate: self.trend.lasting_rate().max(self.imminent_rate),
            ..Disk::default()
        }
    }

    /// Takes a new answer. Growth is confirmed once it has been steady for `confirm_ms`.
    fn update(&mut self, directory: Directory, confirm_ms: u64, now: Instant) {
        self.trend
            .add(directory.total - directory.free, directory.total, now);
        self.steady_rate = self.trend.steady_rate(confirm_ms);
        self.last = directory;

        // Only the confirmation needs steady growth. A pause, a burst or a small deletion
        // afterwards does not save the volume, so from then on the mean rate decides.
        let disk = self.disk(0);
        let mean_rate = self.trend.mean_rate(confirm_ms);
        let continues = self.imminent_rate > 0
            && disk
                .full_ms(mean_rate)
                .is_some_and(|ms| ms < STILL_IMMINENT_MS);

        self.imminent_rate = match self.steady_rate {
            Some(rate) if is_imminent(&disk, rate) => rate,
            _ if continues => mean_rate,
            _ => 0,
        };
    }

    /// Whether only a longer watch can tell a burst from growth that fills the volume in minutes.
    fn awaits_confirmation(&self, warn_percent: i64) -> bool {
        let disk = self.disk(0);
        self.steady_rate.is_none() && is_imminent(&disk, disk.rate) && !disk.is_urgent(warn_percent)
    }
}

fn is_imminent(disk: &Disk, rate: i64) -> bool {
    disk.full_ms(rate).is_some_and(|ms| ms < IMMINENT_MS)
}

#[derive(Default)]
pub(super) struct Disks {
    directories: BTreeMap<String, Watched>,
    failure: Option<Reason>,
    pause: Pause,
    /// A failed query leaves the last answer valid until this time.
    valid_until: Instant,
    next: Instant,
    sized_at: Option<Instant>,
    /// The directories in the last answer, with the offline ones.
    count: Option<usize>,
    next_sizes: Instant,
    /// The volumes that were about to be full when the broker last reported them.
    filled: Vec<Disk>,
}

impl Disks {
    fn is_urgent(&self, warn_percent: i64) -> bool {
        self.directories
            .values()
            .any(|watched| watched.disk(0).is_urgent(warn_percent))
    }

    fn awaits_confirmation(&self, warn_percent: i64) -> bool {
        let mut directories = self.directories.values();
        directories.any(|watched| watched.awaits_confirmation(warn_percent))
    }

    fn add_answer(&mut self, mut directories: Vec<Directory>, with_sizes: bool, at: &Moment<'_>) {
        let Moment { period_ms, now, .. } = *at;
        let confirm_ms = match at.plan.pace {
            Pace::Steady => CONFIRM_MS,
            Pace::Quick => QUICK_CONFIRM_MS,
        };

        self.count = Some(directories.len());
        let offline = Vec::from_iter(directories.extract_if(.., |known| known.is_offline));
        if !offline.is_empty() {
            self.next = now.plus_ms(period_ms.max(OFFLINE_PERIOD_MS));
        }
        self.valid_until = self.next.plus_ms(OVERDUE_MS);
        let are_sizes_old = !with_sizes && now.since(self.next_sizes) > 2 * period_ms;
        let mut old = std::mem::take(&mut self.directories);
        for directory in directories {
            let mut watched = old.remove(&directory.path).unwrap_or_default();
            watched.update(directory, confirm_ms, now);
            if with_sizes {
                let span_ms = now.since(self.sized_at.unwrap_or(now)).cast_signed();
                let sizes = Sizes::new(&mut watched.last, watched.sizes.as_ref(), span_ms);
                watched.sizes = Some(sizes);
            } else if are_sizes_old {
                (watched.sizes, self.sized_at) = (None, None);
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
    fn volumes(&self, broker: i32, now: Instant) -> Result<Vec<Disk>, Reason> {
        if self.directories.is_empty() || now > self.valid_until {
            return Err(self.failure.clone().unwrap_or(Reason::Unanswered));
        }
        let (mut rest, mut volumes) = (Vec::from_iter(self.directories.values()), Vec::new());
        while let Some(&first) = rest.first() {
            let sharing = rest.extract_if(.., |other| other.last.shares_volume(&first.last));
            volumes.push(volume(broker, first, &Vec::from_iter(sharing)));
        }
        Ok(volumes)
    }
}

impl Gauge for Disks {
    fn due(&mut self, at: &Moment<'_>) -> Option<Instant> {
        (at.is_active() && at.plan.reads_disks).then_some(self.next)
    }

    fn task(&mut self, at: &Moment<'_>) -> Option<Task> {
        // A command ends with the confirmation, so it needs the topics before.
        let is_confirming =
            at.plan.pace == Pace::Quick && self.awaits_confirmation(at.warn_percent);
        let needs_sizes = is_confirming || self.is_urgent(at.warn_percent);
        let with_sizes = needs_sizes && self.next_sizes <= at.now;
        Some(Task::Disks { with_sizes })
    }

    fn learn(&mut self, task: Task, outcome: Outcome, at: &Moment<'_>) {
        let (Task::Disks { with_sizes }, Outcome::Disks(result)) = (task, outcome) else {
            return;
        };
        // A broker that copies replicas grows for a time.
        for watched in self.directories.values_mut().filter(|_| at.is_copying) {
            watched.trend.excuse_growth();
        }
        let result = result.and_then(|all| match all.iter().any(Directory::hides_its_size) {
            true => Err(Reason::Other("the broker hides their sizes".to_owned())),
            false => Ok(all),
        });
        self.failure = result.as_ref().err().cloned();
        let pause_ms = self.pause.after_ms(self.failure.as_ref(), at.period_ms);
        self.next = at.now.plus_ms(pause_ms.max(at.period_ms));
        let Ok(directories) = result else { return };
        self.add_answer(directories, with_sizes, at);
        // A volume that has become urgent needs its topics at once.
        if self.sized_at.is_none() && self.is_urgent(at.warn_percent) {
            self.next = at.now;
        }
    }

    fn add_to(&self, facts: &mut BrokerFacts, at: &Moment<'_>) {
        let (broker, filled) = (at.broker, self.filled.iter().cloned());
        facts.filled = filled.map(|disk| Disk { broker, ..disk }).collect();
        facts.directories = self.count;
        if at.is_active() {
            let volumes = self.volumes(broker, at.now);
            facts.disks = volumes.map(|all| with_spares(all, at.warn_percent)).into();
        }
    }

    /// The full volumes can explain why the broker has stopped.
    fn restart(&mut self, _: bool, _: &Moment<'_>) {
        *self = Self {
            filled: std::mem::take(&mut self.filled),
            ..Self::default()
        };
    }

    fn retry_by(&mut self, time: Instant) {
        if self.failure.is_some() {
            self.next = self.next.min(time);
        }
    }

    fn wait(&self, at: &Moment<'_>) -> Wait {
        if !at.is_active() || !at.plan.reads_disks {
            return Wait::No;
        }

        let is_unanswered = self.next == Instant(0);
        if self.awaits_confirmation(at.warn_percent) {
            Wait::Long
        } else if is_unanswered || self.is_urgent(at.warn_percent - NEAR_PERCENT) {
            Wait::Briefly
        } else {
            Wait::No
        }
    }
}

/// The report itself selects the volumes, because all brokers compete for its space.
impl Reported for Disks {
    fn encode(facts: &BrokerFacts, entry: &mut Outgoing<'_>) {
        let cut = entry.lacks_disks.then_some(&Reason::Cut);
        entry.coverage.disks_gap = entry.gap(NAME, cut.or_else(|| facts.disks.gap()));
        let total = facts.directories.and_then(|total| total.try_into().ok());
        entry.coverage.directories = total.unwrap_or(0);
        if !entry.is_cut {
            entry.all.filled.extend(facts.filled.first().cloned());
            add_old_gap(&mut entry.all.without_disks, entry.id, facts.disks.gap());
        }
    }

    fn decode(entry: &Incoming<'_>, facts: &mut BrokerFacts) {
        let own = |disks: &[Disk]| {
            Vec::from_iter(disks.iter().filter(|disk| disk.broker == entry.id).cloned())
        };
        facts.disks = match (
            own(&entry.all.disks),
            entry.gap(NAME, &entry.coverage.disks_gap),
        ) {
            (disks, gap) if disks.is_empty() => Fact::Missing(gap.unwrap_or(Reason::Unanswered)),
            (disks, gap) => Fact::new(disks, gap),
        };
        let total = entry.coverage.directories.try_into().ok();
        facts.directories = total.filter(|total| *total > 0);
        facts.filled = own(&entry.all.filled);
    }

    /// This process has the newer levels, and the leader mostly has the longer history.
    fn merge(own: &mut BrokerFacts, reported: &mut BrokerFacts) {
        if let (Fact::Known(disks), Some(theirs)) = (&mut own.disks, reported.disks.value())
            && own.watched_ms < reported.watched_ms
        {
            for disk in disks {
                add_history(disk, theirs, own.watched_ms > RATE_MS);
            }
        }
        own.disks.take_if_better(&mut reported.disks);
        own.directories = own.directories.or(reported.directories);
        if own.filled.is_empty() {
            own.filled = std::mem::take(&mut reported.filled);
        }
    }
}

fn add_history(disk: &mut Disk, reported: &[Disk], has_rate: bool) {
    let Some(known) = reported.iter().find(|known| known.paths == disk.paths) else {
        return;
    };
    disk.lasting_rate = known.lasting_rate;
    // The mean of a minute is better, unless the growth has just begun or ended.
    if !has_rate
        || known.rate == 0 && !known.topics.is_empty()
        || (known.rate / 2..known.rate.saturating_mul(3) / 2).contains(&disk.rate)
    {
        disk.rate = known.rate;
    }
    if disk.topics.is_empty() {
        disk.topics.clone_from(&known.topics);
    }
}

pub(in crate::facts) fn missing(subject: &Subject<'_>) -> Missing {
    match subject.image().partition_count() {
        0 => Vec::new(),
        _ => subject.at_brokers(|broker| broker.disks.gap()),
    }
}
