//! Measures the volumes of one broker. To report the sizes of topics, a broker must list all its
//! replicas, so they are requested only for an urgent volume.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kraftd_common::directory::Directory;
use kraftd_common::pause::Pause;
use kraftd_common::reason::Reason;
use kraftd_core::records::readings::{Disk, Spare, TopicSize};
use kraftd_core::types::Instant;

use super::gauge::{Gauge, GaugeContext, ReportedFact, Wait};
use super::job::{Outcome, Pace, Task};
use super::trend::Trend;
use crate::facts::broker::BrokerFacts;
use crate::facts::entry::{EntryReader, EntryWriter, add_old_gap};
use crate::facts::fact::Fact;
use crate::facts::missing::Missing;
use crate::facts::subject::Subject;

const PART_NAME: &str = "disks";
/// A process that has measured for less time may have only one sample of each disk, and so no rate.
const RATE_WATCH_MS_MIN: u64 = 2_000;
/// Below the warning level, lasting growth is urgent if it fills the volume within this time.
const FULL_SOON_MS: u64 = 6 * 3_600_000;
/// Below the warning level, any growth is worth a mention if it fills the volume within this time.
const BURST_MS: u64 = 10 * 60_000;
/// Steady growth is urgent at any level if it fills the volume in this time. By default, that is
/// before retention has surely run again.
const IMMINENT_MS: u64 = 5 * 60_000;
/// Imminent growth stays urgent while it fills the volume within this time. The distance to
/// [`IMMINENT_MS`] keeps a forecast near that limit from changing the verdict with each query.
const STILL_IMMINENT_MS: u64 = 3 * IMMINENT_MS;
/// For how long growth must be steady to count as imminent.
const CONFIRM_MS: u64 = 30_000;
/// The shorter confirmation time of a command, which measures only for seconds.
const QUICK_CONFIRM_MS: u64 = 12_000;
/// A command waits for the growth rate of a volume that is within this many percentage points of
/// the warning level.
const NEAR_WARNING_PERCENT: i64 = 10;
/// Once the growth of the topics is known, their sizes are read only once in this many periods.
const PERIODS_BETWEEN_SIZES: u64 = 12;
/// How many of a directory's largest topics are kept to compute their growth.
const TOPICS_KEPT: usize = 300;
/// How many topics, copies, paths and spare volumes are reported for one volume.
const TOPICS_SHOWN: usize = 3;
/// The volumes count as unknown once the next response is overdue by this time.
const OVERDUE_MS: u64 = 20_000;
/// The interval between queries while a directory is offline. For each query, the broker logs each
/// offline directory with a stack trace.
const OFFLINE_PERIOD_MS: u64 = 60_000;
/// A volume that is this full, or that is full within `ABOUT_TO_FILL_MS`, explains a failure that
/// follows.
pub(crate) const FULL_PERCENT: i64 = 98;
const ABOUT_TO_FILL_MS: u64 = 120_000;

/// How close a volume is to being full, for a warning at `warn_percent`.
pub trait Urgency {
    /// The time until the volume is full. A short burst on a half-empty volume is no forecast.
    fn forecast_ms(&self, warn_percent: i64) -> Option<u64>;
    /// Whether the volume deserves a finding. Below the warning level, a burst gets only advice.
    fn is_notable(&self, warn_percent: i64) -> bool;
    /// Whether the volume has reached the warning level, or lasting growth fills it within hours.
    fn is_urgent(&self, warn_percent: i64) -> bool;
}

impl Urgency for Disk {
    fn forecast_ms(&self, warn_percent: i64) -> Option<u64> {
        let rate = if self.percent() >= warn_percent {
            self.rate
        } else {
            self.lasting_rate
        };
        self.full_ms(rate)
    }

    fn is_notable(&self, warn_percent: i64) -> bool {
        self.is_urgent(warn_percent) || self.full_ms(self.rate).is_some_and(|ms| ms < BURST_MS)
    }

    fn is_urgent(&self, warn_percent: i64) -> bool {
        self.percent() >= warn_percent
            || self
                .full_ms(self.lasting_rate)
                .is_some_and(|ms| ms < FULL_SOON_MS)
    }
}

/// The measurements of one log directory.
#[derive(Default)]
struct WatchedDirectory {
    /// The broker's last description of the directory.
    last: Directory,
    trend: Trend,
    /// The result of [`Trend::steady_rate`] after the last sample.
    steady_rate: Option<i64>,
    /// The rate of confirmed growth that fills the volume within minutes, or 0.
    imminent_rate: i64,
    sizes: Option<DirectorySizes>,
}

/// The content of a directory at the last query of the sizes.
#[derive(Default)]
struct DirectorySizes {
    /// The largest topics, up to [`TOPICS_KEPT`].
    topics: Vec<TopicSize>,
    /// The topics that a finding names.
    shown: Vec<TopicSize>,
    /// The future replicas that moves from the broker's other log directories are writing.
    copies: Vec<TopicSize>,
    /// The used space of the whole volume.
    used: GrowingSize,
    /// The size of all replicas and copies in the directory.
    kafka_data: GrowingSize,
}

#[derive(Clone, Copy, Default)]
struct GrowingSize {
    bytes: i64,
    /// The growth in bytes per second since the previous query. It can be negative.
    rate: i64,
}

impl GrowingSize {
    /// The present size `bytes`, with its growth since the size `before`, which was read `span_ms`
    /// earlier. Without an earlier size, the rate is 0.
    fn measured(before: Option<i64>, bytes: i64, span_ms: i64) -> Self {
        let growth = bytes.saturating_sub(before.unwrap_or(bytes));
        let rate = growth.saturating_mul(1_000) / span_ms.max(1);
        Self { bytes, rate }
    }
}

/// The sort key that puts the fastest growing topic first, and of equal ones the largest.
fn growth_order(topic: &TopicSize) -> impl Ord + use<> {
    Reverse((topic.rate, topic.bytes))
}

/// The topics that grow most, and the largest one.
fn topics_to_show(mut topics: Vec<TopicSize>) -> Vec<TopicSize> {
    topics.sort_by_key(growth_order);

    // If the largest topic is not among those shown, it takes the last place.
    let largest_index = (0..topics.len()).min_by_key(|index| Reverse(topics[*index].bytes));
    if let Some(index) = largest_index.filter(|index| *index >= TOPICS_SHOWN) {
        topics.swap(index, TOPICS_SHOWN - 1);
    }

    topics.truncate(TOPICS_SHOWN);
    topics.shrink_to_fit();
    topics
}

/// Adds the sizes of topics in one directory to those of its volume.
fn add_sizes(sums: &mut Vec<TopicSize>, topics: &[TopicSize]) {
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

fn bytes_by_topic(topics: &[TopicSize]) -> BTreeMap<&str, i64> {
    BTreeMap::from_iter(topics.iter().map(|topic| (&*topic.name, topic.bytes)))
}

impl DirectorySizes {
    /// Moves the sizes out of `directory`, and computes their growth since `old`, which is
    /// `span_ms` older.
    fn new(directory: &mut Directory, old: Option<&Self>, span_ms: i64) -> Self {
        let copies = std::mem::take(&mut directory.copies).into_iter();
        let copies = Vec::from_iter(copies.map(|(name, bytes)| TopicSize {
            name,
            bytes,
            ..TopicSize::default()
        }));

        let old_topics = bytes_by_topic(old.map_or(&[], |old| &old.topics));
        let old_copies = bytes_by_topic(old.map_or(&[], |old| &old.copies));
        let new_copies = bytes_by_topic(&copies);

        // A topic that was not kept had at most the size of the smallest one that was.
        let unlisted_bytes_max = if old_topics.len() == TOPICS_KEPT {
            old_topics.values().min().copied().unwrap_or(0)
        } else {
            0
        };

        let topics = std::mem::take(&mut directory.topics).into_iter();
        let topics = Vec::from_iter(topics.map(|(name, replicas)| {
            let sizes = replicas.iter().map(|(_, bytes)| *bytes);
            let bytes = sizes.fold(0, i64::saturating_add);

            // A finished copy becomes a replica, which is no growth.
            let copied = |copies: &BTreeMap<&str, i64>| copies.get(&*name).copied().unwrap_or(0);
            let finished = (copied(&old_copies) - copied(&new_copies)).max(0);
            let before = old_topics
                .get(&*name)
                .copied()
                .unwrap_or(unlisted_bytes_max);
            let before = old.map(|_| before.saturating_add(finished));
            TopicSize {
                rate: GrowingSize::measured(before, bytes, span_ms).rate.max(0),
                name,
                bytes,
                ..TopicSize::default()
            }
        }));

        let all_bytes = topics.iter().chain(&copies).map(|topic| topic.bytes);
        let kafka_data = all_bytes.fold(0, i64::saturating_add);
        let used = directory.total - directory.free;
        let topics = largest(topics, TOPICS_KEPT);
        Self {
            shown: topics_to_show(topics.clone()),
            topics,
            copies: largest(copies, TOPICS_KEPT),
            used: GrowingSize::measured(old.map(|old| old.used.bytes), used, span_ms),
            kafka_data: GrowingSize::measured(
                old.map(|old| old.kafka_data.bytes),
                kafka_data,
                span_ms,
            ),
        }
    }
}

/// Describes the volume that all `directories` share. `first` is one of them, and provides the
/// usage and the growth.
fn describe_volume(
    broker: i32,
    first: &WatchedDirectory,
    directories: &[&WatchedDirectory],
) -> Disk {
    let mut disk = first.disk(broker);
    let paths = directories.iter().map(|watched| watched.last.path.clone());
    disk.paths = paths.take(TOPICS_SHOWN).collect();

    let all_sizes: Option<Vec<_>> = directories
        .iter()
        .map(|watched| watched.sizes.as_ref())
        .collect();
    let (Some(first_sizes), Some(all_sizes)) = (&first.sizes, all_sizes) else {
        return disk;
    };

    // The used space that no replica or copy explains belongs to other files.
    let mut other = first_sizes.used;
    for sizes in all_sizes {
        add_sizes(&mut disk.topics, &sizes.shown);
        add_sizes(
            &mut disk.copies,
            &sizes.copies[..sizes.copies.len().min(TOPICS_SHOWN)],
        );
        other.bytes = other.bytes.saturating_sub(sizes.kafka_data.bytes);
        other.rate = other.rate.saturating_sub(sizes.kafka_data.rate);
    }

    Disk {
        topics: topics_to_show(disk.topics),
        copies: largest(disk.copies, TOPICS_SHOWN),
        other_bytes: other.bytes.max(0),
        // Deleted segments leave their replica a minute before they leave the volume.
        other_rate: other.rate.min(first_sizes.used.rate).max(0),
        ..disk
    }
}

/// Sorts the volumes of one broker by urgency, and lists for each urgent one the other volumes that
/// have space.
fn sorted_with_spares(mut volumes: Vec<Disk>, warn_percent: i64) -> Vec<Disk> {
    volumes.sort_by_key(|disk| (!disk.is_urgent(warn_percent), -disk.percent()));

    let not_urgent = volumes.iter().filter(|disk| !disk.is_urgent(warn_percent));
    let mut spares = Vec::from_iter(not_urgent.filter_map(|disk| {
        let bytes_below_warning = disk.total / 100 * warn_percent - disk.used();
        if bytes_below_warning <= 0 {
            return None;
        }
        Some(Spare {
            path: disk.paths.first()?.clone(),
            bytes: bytes_below_warning,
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

impl WatchedDirectory {
    fn disk(&self, broker: i32) -> Disk {
        Disk {
            broker,
            total: self.last.total,
            free: self.last.free,
            rate: self.trend.rate(),
            // Imminent growth counts as lasting at once, because the volume would be full before
            // several runs of retention could confirm it.
            lasting_rate: self.trend.lasting_rate().max(self.imminent_rate),
            ..Disk::default()
        }
    }

    /// Adds a new description of the directory. Growth is confirmed once it has been steady for
    /// `confirm_ms`.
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

    /// Whether only a longer measurement can tell a burst from growth that fills the volume in
    /// minutes.
    fn awaits_confirmation(&self, warn_percent: i64) -> bool {
        let disk = self.disk(0);
        self.steady_rate.is_none() && is_imminent(&disk, disk.rate) && !disk.is_urgent(warn_percent)
    }
}

fn is_imminent(disk: &Disk, rate: i64) -> bool {
    disk.full_ms(rate).is_some_and(|ms| ms < IMMINENT_MS)
}

/// The gauge for the log directories of one broker.
#[derive(Default)]
pub(super) struct Disks {
    /// The online directories, by path.
    directories: BTreeMap<String, WatchedDirectory>,
    failure: Option<Reason>,
    backoff: Pause,
    /// The last response stays valid until this time, even if a later query fails.
    valid_until: Instant,
    next_query: Instant,
    sizes_read_at: Option<Instant>,
    /// The number of directories in the last response, including the offline ones.
    directory_count: Option<usize>,
    next_sizes_query: Instant,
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

    fn add_answer(
        &mut self,
        mut directories: Vec<Directory>,
        with_sizes: bool,
        context: &GaugeContext<'_>,
    ) {
        let GaugeContext { period_ms, now, .. } = *context;
        let confirm_ms = match context.plan.pace {
            Pace::Steady => CONFIRM_MS,
            Pace::Quick => QUICK_CONFIRM_MS,
        };

        self.directory_count = Some(directories.len());
        let offline = Vec::from_iter(directories.extract_if(.., |directory| directory.is_offline));
        if !offline.is_empty() {
            self.next_query = now.plus_ms(period_ms.max(OFFLINE_PERIOD_MS));
        }
        self.valid_until = self.next_query.plus_ms(OVERDUE_MS);

        // Sizes that have not been refreshed for two periods after they were due are dropped.
        let are_sizes_old = !with_sizes && now.since(self.next_sizes_query) > 2 * period_ms;
        let mut old = std::mem::take(&mut self.directories);
        for directory in directories {
            let mut watched = old.remove(&directory.path).unwrap_or_default();
            watched.update(directory, confirm_ms, now);
            if with_sizes {
                let span_ms = now.since(self.sizes_read_at.unwrap_or(now)).cast_signed();
                let sizes = DirectorySizes::new(&mut watched.last, watched.sizes.as_ref(), span_ms);
                watched.sizes = Some(sizes);
            } else if are_sizes_old {
                watched.sizes = None;
                self.sizes_read_at = None;
            }
            self.directories.insert(watched.last.path.clone(), watched);
        }

        if with_sizes {
            // The growth of the topics needs two samples, so the second one follows after one
            // period.
            let is_first_sample = self.sizes_read_at.is_none();
            let periods = if is_first_sample {
                1
            } else {
                PERIODS_BETWEEN_SIZES
            };
            self.sizes_read_at = Some(now);
            self.next_sizes_query = now.plus_ms(periods * period_ms);
        }

        // A full volume can take its directories offline. It then stays listed as the cause.
        self.filled.retain(|disk| {
            offline
                .iter()
                .any(|directory| disk.paths.contains(&directory.path))
        });
        let volumes = self.volumes(0, now).unwrap_or_default().into_iter();
        self.filled.extend(volumes.filter(|disk| {
            disk.percent() >= FULL_PERCENT
                || disk
                    .full_ms(disk.rate)
                    .is_some_and(|ms| ms < ABOUT_TO_FILL_MS)
        }));
    }

    /// Groups the directories by their volume.
    ///
    /// # Errors
    /// The reason why the volumes are unknown.
    fn volumes(&self, broker: i32, now: Instant) -> Result<Vec<Disk>, Reason> {
        if self.directories.is_empty() || now > self.valid_until {
            return Err(self.failure.clone().unwrap_or(Reason::Unanswered));
        }

        let mut rest = Vec::from_iter(self.directories.values());
        let mut volumes = Vec::new();
        while let Some(&first) = rest.first() {
            let sharing = rest.extract_if(.., |other| other.last.shares_volume(&first.last));
            volumes.push(describe_volume(broker, first, &Vec::from_iter(sharing)));
        }
        Ok(volumes)
    }
}

impl Gauge for Disks {
    fn poll_due_time(&mut self, context: &GaugeContext<'_>) -> Option<Instant> {
        (context.is_active() && context.plan.reads_disks).then_some(self.next_query)
    }

    fn start_task(&mut self, context: &GaugeContext<'_>) -> Option<Task> {
        // A command ends as soon as the growth is confirmed, so it must read the topics' sizes
        // before.
        let is_confirming =
            context.plan.pace == Pace::Quick && self.awaits_confirmation(context.warn_percent);
        let needs_sizes = is_confirming || self.is_urgent(context.warn_percent);
        let with_sizes = needs_sizes && self.next_sizes_query <= context.now;
        Some(Task::Disks { with_sizes })
    }

    fn handle_outcome(&mut self, task: Task, outcome: Outcome, context: &GaugeContext<'_>) {
        let (Task::Disks { with_sizes }, Outcome::Disks(result)) = (task, outcome) else {
            return;
        };

        // The growth of a broker that copies replicas ends with the copying, so it is not lasting.
        if context.is_copying {
            for watched in self.directories.values_mut() {
                watched.trend.reset_lasting_growth();
            }
        }

        let result = match result {
            Ok(directories) if directories.iter().any(Directory::hides_its_size) => {
                Err(Reason::Other("the broker hides their sizes".to_owned()))
            }
            result => result,
        };
        self.failure = result.as_ref().err().cloned();
        let backoff_ms = self
            .backoff
            .after_ms(self.failure.as_ref(), context.period_ms);
        self.next_query = context.now.plus_ms(backoff_ms.max(context.period_ms));

        let Ok(directories) = result else { return };
        self.add_answer(directories, with_sizes, context);
        // For a volume that has become urgent, the sizes of its topics are read at once.
        if self.sizes_read_at.is_none() && self.is_urgent(context.warn_percent) {
            self.next_query = context.now;
        }
    }

    fn add_to(&self, facts: &mut BrokerFacts, context: &GaugeContext<'_>) {
        let broker = context.broker;
        let filled = self.filled.iter().cloned();
        facts.nearly_full_disks = filled.map(|disk| Disk { broker, ..disk }).collect();
        facts.directory_count = self.directory_count;
        if context.is_active() {
            let volumes = self.volumes(broker, context.now);
            facts.disks = volumes
                .map(|volumes| sorted_with_spares(volumes, context.warn_percent))
                .into();
        }
    }

    /// Keeps only the full volumes, which can explain why the broker has stopped.
    fn restart(&mut self, _: bool, _: &GaugeContext<'_>) {
        *self = Self {
            filled: std::mem::take(&mut self.filled),
            ..Self::default()
        };
    }

    fn retry_by(&mut self, time: Instant) {
        if self.failure.is_some() {
            self.next_query = self.next_query.min(time);
        }
    }

    fn wait(&self, context: &GaugeContext<'_>) -> Wait {
        if !context.is_active() || !context.plan.reads_disks {
            return Wait::No;
        }

        let is_unanswered = self.next_query == Instant(0);
        if self.awaits_confirmation(context.warn_percent) {
            Wait::Long
        } else if is_unanswered || self.is_urgent(context.warn_percent - NEAR_WARNING_PERCENT) {
            Wait::Briefly
        } else {
            Wait::No
        }
    }
}

/// `report::encode` selects the volumes itself, because all brokers compete for the report's space.
impl ReportedFact for Disks {
    fn encode(facts: &BrokerFacts, entry: &mut EntryWriter<'_>) {
        let cut = entry.lacks_disks.then_some(&Reason::Cut);
        entry.coverage.disks_gap = entry.write_gap(PART_NAME, cut.or_else(|| facts.disks.gap()));
        let directory_count = facts
            .directory_count
            .and_then(|directory_count| directory_count.try_into().ok());
        entry.coverage.directories = directory_count.unwrap_or(0);
        if !entry.is_cut {
            entry
                .readings
                .filled
                .extend(facts.nearly_full_disks.first().cloned());
            add_old_gap(
                &mut entry.readings.without_disks,
                entry.broker,
                facts.disks.gap(),
            );
        }
    }

    fn decode(entry: &EntryReader<'_>, facts: &mut BrokerFacts) {
        let of_this_broker = |disks: &[Disk]| {
            Vec::from_iter(
                disks
                    .iter()
                    .filter(|disk| disk.broker == entry.broker)
                    .cloned(),
            )
        };
        let disks = of_this_broker(&entry.readings.disks);
        let gap = entry.read_gap(PART_NAME, &entry.coverage.disks_gap);
        facts.disks = if disks.is_empty() {
            Fact::Missing(gap.unwrap_or(Reason::Unanswered))
        } else {
            Fact::new(disks, gap)
        };

        let directory_count = entry.coverage.directories.try_into().ok();
        facts.directory_count = directory_count.filter(|directory_count| *directory_count > 0);
        facts.nearly_full_disks = of_this_broker(&entry.readings.filled);
    }

    /// This process has the newer disk usage, while the leader usually has the longer history of
    /// its growth.
    fn merge(local: &mut BrokerFacts, reported: &mut BrokerFacts) {
        if let (Fact::Known(disks), Some(reported_disks)) =
            (&mut local.disks, reported.disks.value())
            && local.watched_ms < reported.watched_ms
        {
            for disk in disks {
                add_history(disk, reported_disks, local.watched_ms > RATE_WATCH_MS_MIN);
            }
        }

        local.disks.take_if_better(&mut reported.disks);
        local.directory_count = local.directory_count.or(reported.directory_count);
        if local.nearly_full_disks.is_empty() {
            local.nearly_full_disks = std::mem::take(&mut reported.nearly_full_disks);
        }
    }
}

/// Completes a volume with what the leader's longer measurement shows. `has_rate` says whether this
/// process has measured a growth rate itself.
fn add_history(disk: &mut Disk, reported_disks: &[Disk], has_rate: bool) {
    let Some(reported) = reported_disks
        .iter()
        .find(|reported| reported.paths == disk.paths)
    else {
        return;
    };
    disk.lasting_rate = reported.lasting_rate;

    // The leader's mean over a minute is better, unless the growth has just begun or ended.
    let is_urgent_without_growth = reported.rate == 0 && !reported.topics.is_empty();
    let similar_rates = reported.rate / 2..reported.rate.saturating_mul(3) / 2;
    if !has_rate || is_urgent_without_growth || similar_rates.contains(&disk.rate) {
        disk.rate = reported.rate;
    }

    if disk.topics.is_empty() {
        disk.topics.clone_from(&reported.topics);
    }
}

pub(in crate::facts) fn missing(subject: &Subject<'_>) -> Missing {
    match subject.image().partition_count() {
        0 => Vec::new(),
        _ => subject.missing_at_brokers(|broker| broker.disks.gap()),
    }
}
