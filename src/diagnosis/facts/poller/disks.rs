//! Measures the disk usage and growth of one broker's volumes. Topic sizes are requested only if a
//! volume is nearly full or filling fast, because the broker must list all its replicas to report
//! them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kraftd_common::backoff::Backoff;
use kraftd_common::directory::Directory;
use kraftd_common::reason::Reason;
use kraftd_core::types::Instant;

use super::job::{Outcome, Pace, Task};
use super::poll::{BrokerPoll, MeasuringWait, PollContext};
use super::trend::UsageTrend;
use crate::facts::broker::BrokerFacts;
use crate::facts::readings::{Disk, SpareVolume, TopicSize};

/// A volume below the warning level is still urgent if its long-term growth fills it within this
/// time.
const FULL_SOON_MS: u64 = 6 * 3_600_000;
/// A volume below the warning level gets advice if its current growth, even a short burst, would
/// fill it within this time.
const BURST_FULL_WITHIN_MS: u64 = 10 * 60_000;
/// A volume is urgent at any disk usage if steady growth fills it within this time. With Kafka's
/// default check interval, retention may not run again before then.
const IMMINENTLY_FULL_MS: u64 = 5 * 60_000;
/// A volume that was about to fill within [`IMMINENTLY_FULL_MS`] stays urgent while it is forecast
/// to fill within this longer time. This hysteresis keeps the verdict from changing with each
/// query.
const STILL_IMMINENTLY_FULL_MS: u64 = 3 * IMMINENTLY_FULL_MS;
/// For how long growth must be steady before a volume is reported as about to fill.
const GROWTH_CONFIRMATION_MS: u64 = 30_000;
/// Replaces [`GROWTH_CONFIRMATION_MS`] for a command, which measures only for seconds.
const QUICK_GROWTH_CONFIRMATION_MS: u64 = 12_000;
/// A command waits for the growth rate of a volume that is within this many percentage points of
/// the warning level.
const NEAR_WARNING_PERCENT: i64 = 10;
/// Once the growth of the topics is known, their sizes are requested only once in this many query
/// intervals.
const INTERVALS_BETWEEN_SIZE_QUERIES: u64 = 12;
/// The number of a directory's largest topics whose sizes are kept to compute their growth.
const KEPT_TOPICS_MAX: usize = 300;
/// The length limit of each list reported for a volume: topics, future replicas, log directories,
/// and other volumes with free space.
const SHOWN_ITEMS_MAX: usize = 3;
/// A broker's disk usage counts as unknown if no response has arrived this long after the next
/// query was due.
const RESPONSE_OVERDUE_MS: u64 = 20_000;
/// The interval between queries while a log directory is offline. It is long because each query
/// makes the broker log a stack trace for each offline directory.
const OFFLINE_QUERY_INTERVAL_MS: u64 = 60_000;
/// A volume with at least this disk usage counts as the cause if its log directory or broker fails
/// afterwards.
pub(crate) const FULL_PERCENT: i64 = 98;
/// A volume that is forecast to fill within this time is treated as if it had reached
/// [`FULL_PERCENT`].
const ABOUT_TO_FILL_MS: u64 = 120_000;

/// Judges how close a volume is to being full. `warn_percent` is the warning level: the disk usage
/// at which a volume causes a warning.
pub trait Urgency {
    /// The estimated time until the volume is full. Below `warn_percent`, the estimate uses only
    /// long-term growth, and ignores short bursts.
    fn forecast_ms(&self, warn_percent: i64) -> Option<u64>;
    /// Whether the volume should be reported at all: it is urgent, or its current growth would fill
    /// it within minutes.
    fn is_notable(&self, warn_percent: i64) -> bool;
    /// Whether disk usage has reached `warn_percent`, or long-term growth will fill the volume
    /// within hours.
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
        self.is_urgent(warn_percent) || fills_within(self, self.rate, BURST_FULL_WITHIN_MS)
    }

    fn is_urgent(&self, warn_percent: i64) -> bool {
        self.percent() >= warn_percent || fills_within(self, self.lasting_rate, FULL_SOON_MS)
    }
}

/// The measurements of one log directory.
#[derive(Default)]
struct WatchedDirectory {
    /// The broker's last description of the directory.
    last_description: Directory,
    trend: UsageTrend,
    /// The result of [`UsageTrend::steady_rate`] after the last sample.
    steady_rate: Option<i64>,
    /// The growth in bytes per second if it is confirmed to fill the volume within minutes.
    /// Otherwise 0.
    imminent_rate: i64,
    sizes: Option<DirectorySizes>,
}

/// The sizes of a log directory's contents when they were last queried.
#[derive(Default)]
struct DirectorySizes {
    /// The largest topics, up to [`KEPT_TOPICS_MAX`].
    topics: Vec<TopicSize>,
    /// The few topics to show to the user: the fastest growing ones, and the largest.
    shown_topics: Vec<TopicSize>,
    /// The sizes of the future replicas, which the broker is copying here from its other log
    /// directories.
    future_replicas: Vec<TopicSize>,
    /// The used space of the whole volume.
    used_space: GrowingSize,
    /// The total size of all current and future replicas in the directory.
    kafka_data: GrowingSize,
}

#[derive(Clone, Copy, Default)]
struct GrowingSize {
    bytes: i64,
    /// The growth in bytes per second since the previous query. It can be negative.
    rate: i64,
}

impl GrowingSize {
    /// Pairs the current size `bytes` with its growth rate since `previous_bytes`, which was read
    /// `span_ms` earlier. Without a previous size, the rate is 0.
    fn from_samples(previous_bytes: Option<i64>, bytes: i64, span_ms: i64) -> Self {
        let growth = bytes.saturating_sub(previous_bytes.unwrap_or(bytes));
        let rate = growth.saturating_mul(1_000) / span_ms.max(1);
        Self { bytes, rate }
    }
}

/// A sort key that puts the fastest growing topic first, and breaks ties by putting the larger
/// topic first.
fn growth_order(topic: &TopicSize) -> impl Ord + use<> {
    Reverse((topic.rate, topic.bytes))
}

/// Selects the topics to show to the user: the fastest growing ones, and the largest.
fn topics_to_show(mut topics: Vec<TopicSize>) -> Vec<TopicSize> {
    topics.sort_by_key(growth_order);

    // If the largest topic is not among those shown, it takes the last place.
    let largest_index = (0..topics.len()).min_by_key(|index| Reverse(topics[*index].bytes));
    if let Some(index) = largest_index.filter(|index| *index >= SHOWN_ITEMS_MAX) {
        topics.swap(index, SHOWN_ITEMS_MAX - 1);
    }

    topics.truncate(SHOWN_ITEMS_MAX);
    topics.shrink_to_fit();
    topics
}

/// Adds the size and growth rate of each of `topics` to the entry with the same name in `sums`,
/// which is created if needed.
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

fn largest_topics(mut topics: Vec<TopicSize>, count: usize) -> Vec<TopicSize> {
    topics.sort_by_key(|topic| Reverse(topic.bytes));
    topics.truncate(count);
    topics.shrink_to_fit();
    topics
}

fn bytes_by_topic(topics: &[TopicSize]) -> BTreeMap<&str, i64> {
    BTreeMap::from_iter(topics.iter().map(|topic| (&*topic.name, topic.bytes)))
}

impl DirectorySizes {
    /// Moves the topic sizes out of `directory`, and computes their growth since the sizes in
    /// `old`, which were read `span_ms` earlier.
    fn new(directory: &mut Directory, old: Option<&Self>, span_ms: i64) -> Self {
        let copies = std::mem::take(&mut directory.copies).into_iter();
        let copies = Vec::from_iter(copies.map(|(name, bytes)| TopicSize {
            name,
            bytes,
            ..TopicSize::default()
        }));

        let old_topics = bytes_by_topic(old.map_or(&[], |old| &old.topics));
        let old_copies = bytes_by_topic(old.map_or(&[], |old| &old.future_replicas));
        let new_copies = bytes_by_topic(&copies);

        // Only the largest topics were kept from the last query. Any other topic was at most as
        // large as the smallest kept topic.
        let unlisted_bytes_max = if old_topics.len() == KEPT_TOPICS_MAX {
            old_topics.values().min().copied().unwrap_or(0)
        } else {
            0
        };

        let topics = std::mem::take(&mut directory.topics).into_iter();
        let topics = Vec::from_iter(topics.map(|(name, replicas)| {
            let sizes = replicas.iter().map(|(_, bytes)| *bytes);
            let bytes = sizes.fold(0, i64::saturating_add);

            // A future replica that has finished copying becomes a normal replica. Its bytes were
            // on the volume before, so they do not count as growth.
            let future_replica_bytes =
                |copies: &BTreeMap<&str, i64>| copies.get(&*name).copied().unwrap_or(0);
            let promoted_bytes =
                (future_replica_bytes(&old_copies) - future_replica_bytes(&new_copies)).max(0);
            let previous_bytes = old_topics
                .get(&*name)
                .copied()
                .unwrap_or(unlisted_bytes_max);
            let previous_bytes = old.map(|_| previous_bytes.saturating_add(promoted_bytes));
            TopicSize {
                rate: GrowingSize::from_samples(previous_bytes, bytes, span_ms)
                    .rate
                    .max(0),
                name,
                bytes,
            }
        }));

        let all_bytes = topics.iter().chain(&copies).map(|topic| topic.bytes);
        let kafka_bytes = all_bytes.fold(0, i64::saturating_add);
        let used_bytes = directory.total - directory.free;
        let old_kafka_bytes = old.map(|old| old.kafka_data.bytes);
        let old_used_bytes = old.map(|old| old.used_space.bytes);
        let topics = largest_topics(topics, KEPT_TOPICS_MAX);
        Self {
            shown_topics: topics_to_show(topics.clone()),
            topics,
            future_replicas: largest_topics(copies, KEPT_TOPICS_MAX),
            used_space: GrowingSize::from_samples(old_used_bytes, used_bytes, span_ms),
            kafka_data: GrowingSize::from_samples(old_kafka_bytes, kafka_bytes, span_ms),
        }
    }
}

/// Describes the volume that all `directories` share. The volume's disk usage and growth are taken
/// from the first of them.
fn describe_volume(directories: &[&WatchedDirectory]) -> Disk {
    let mut disk = directories[0].disk();
    let paths = directories
        .iter()
        .map(|directory| directory.last_description.path.clone());
    disk.paths = paths.take(SHOWN_ITEMS_MAX).collect();

    let all_sizes: Option<Vec<_>> = directories
        .iter()
        .map(|directory| directory.sizes.as_ref())
        .collect();
    let (Some(first_sizes), Some(all_sizes)) = (&directories[0].sizes, all_sizes) else {
        return disk;
    };

    // Subtract Kafka's replicas from the used space, to get the size of all other files on the
    // volume.
    let mut other_files = first_sizes.used_space;
    for sizes in all_sizes {
        add_sizes(&mut disk.topics, &sizes.shown_topics);
        add_sizes(
            &mut disk.copies,
            &sizes.future_replicas[..sizes.future_replicas.len().min(SHOWN_ITEMS_MAX)],
        );
        other_files.bytes = other_files.bytes.saturating_sub(sizes.kafka_data.bytes);
        other_files.rate = other_files.rate.saturating_sub(sizes.kafka_data.rate);
    }

    Disk {
        topics: topics_to_show(disk.topics),
        copies: largest_topics(disk.copies, SHOWN_ITEMS_MAX),
        other_bytes: other_files.bytes.max(0),
        // Cap this at the growth of the whole volume. A deleted segment stays on disk for a minute
        // after it has left its replica's size, which would look like growth of other files.
        other_rate: other_files.rate.min(first_sizes.used_space.rate).max(0),
        ..disk
    }
}

/// Sorts the volumes of one broker, urgent ones first. Gives each urgent volume a list of the
/// broker's other volumes that have space below the warning level.
fn sorted_with_spares(mut volumes: Vec<Disk>, warn_percent: i64) -> Vec<Disk> {
    volumes.sort_by_key(|disk| (!disk.is_urgent(warn_percent), -disk.percent()));

    let healthy_volumes = volumes.iter().filter(|disk| !disk.is_urgent(warn_percent));
    let mut spares = Vec::from_iter(healthy_volumes.filter_map(|disk| {
        let bytes_below_warning = disk.total / 100 * warn_percent - disk.used();
        if bytes_below_warning <= 0 {
            return None;
        }
        Some(SpareVolume {
            path: disk.paths.first()?.clone(),
            bytes: bytes_below_warning,
        })
    }));
    spares.sort_by_key(|spare| Reverse(spare.bytes));
    spares.truncate(SHOWN_ITEMS_MAX);

    for disk in volumes
        .iter_mut()
        .filter(|disk| disk.is_urgent(warn_percent))
    {
        disk.spares.clone_from(&spares);
    }
    volumes
}

impl WatchedDirectory {
    /// The usage of the directory. [`DiskPoll::add_to_facts`] fills in the broker id.
    fn disk(&self) -> Disk {
        Disk {
            total: self.last_description.total,
            free: self.last_description.free,
            rate: self.trend.rate(),
            // Growth that fills the volume within minutes counts as long-term growth at once. The
            // volume would be full before several runs of retention could confirm it.
            lasting_rate: self.trend.lasting_rate().max(self.imminent_rate),
            ..Disk::default()
        }
    }

    /// Records the broker's latest description of the directory, and updates the growth rates.
    /// Growth counts as confirmed once it has been steady for `confirm_ms`.
    fn update(&mut self, directory: Directory, confirm_ms: u64, now: Instant) {
        self.trend
            .add_sample(directory.total - directory.free, directory.total, now);
        self.steady_rate = self.trend.steady_rate(confirm_ms);
        self.last_description = directory;

        // Raising the alarm requires steady growth. Once it is raised, it stays while the mean rate
        // still fills the volume soon, because a short pause or a small deletion does not remove
        // the danger.
        let disk = self.disk();
        let mean_rate = self.trend.mean_rate(confirm_ms);
        let is_still_imminent =
            self.imminent_rate > 0 && fills_within(&disk, mean_rate, STILL_IMMINENTLY_FULL_MS);

        self.imminent_rate = match self.steady_rate {
            Some(rate) if fills_within(&disk, rate, IMMINENTLY_FULL_MS) => rate,
            _ if is_still_imminent => mean_rate,
            _ => 0,
        };
    }

    /// Whether the current growth would fill the volume within minutes, but must be measured for
    /// longer to rule out a short burst. False if the volume is urgent anyway.
    fn awaits_confirmation(&self, warn_percent: i64) -> bool {
        let disk = self.disk();
        self.steady_rate.is_none()
            && fills_within(&disk, disk.rate, IMMINENTLY_FULL_MS)
            && !disk.is_urgent(warn_percent)
    }
}

/// Whether growth of `rate` bytes per second fills the volume in less than `limit_ms`.
fn fills_within(disk: &Disk, rate: i64, limit_ms: u64) -> bool {
    disk.full_ms(rate).is_some_and(|ms| ms < limit_ms)
}

/// Measures the disk usage of one broker's log directories.
#[derive(Default)]
pub(super) struct DiskPoll {
    /// The online directories, by path.
    directories: BTreeMap<String, WatchedDirectory>,
    failure: Option<Reason>,
    backoff: Backoff,
    /// The last response stays valid until this time, even if a later query fails.
    valid_until: Instant,
    next_query_at: Instant,
    sizes_read_at: Option<Instant>,
    /// The number of directories in the last response, including the offline ones.
    directory_count: Option<usize>,
    next_sizes_query_at: Instant,
    /// The volumes that were full or about to fill when the broker last reported them.
    nearly_full_volumes: Vec<Disk>,
}

impl DiskPoll {
    fn has_urgent_volume(&self, warn_percent: i64) -> bool {
        self.directories
            .values()
            .any(|watched_directory| watched_directory.disk().is_urgent(warn_percent))
    }

    fn awaits_confirmation(&self, warn_percent: i64) -> bool {
        let mut directories = self.directories.values();
        directories.any(|watched_directory| watched_directory.awaits_confirmation(warn_percent))
    }

    fn handle_response(
        &mut self,
        mut directories: Vec<Directory>,
        with_sizes: bool,
        context: &PollContext<'_>,
    ) {
        let period_ms = context.query_interval_ms;
        let now = context.now;
        let confirm_ms = match context.options.pace {
            Pace::Steady => GROWTH_CONFIRMATION_MS,
            Pace::Quick => QUICK_GROWTH_CONFIRMATION_MS,
        };

        self.directory_count = Some(directories.len());
        let offline_directories =
            Vec::from_iter(directories.extract_if(.., |directory| directory.is_offline));
        if !offline_directories.is_empty() {
            self.next_query_at = now.plus_ms(period_ms.max(OFFLINE_QUERY_INTERVAL_MS));
        }
        self.valid_until = self.next_query_at.plus_ms(RESPONSE_OVERDUE_MS);

        // Drop the topic sizes if their refresh is overdue by more than two query intervals.
        let are_sizes_old = !with_sizes && now.since(self.next_sizes_query_at) > 2 * period_ms;
        let mut old_directories = std::mem::take(&mut self.directories);
        for directory in directories {
            let mut watched_directory = old_directories.remove(&directory.path).unwrap_or_default();
            watched_directory.update(directory, confirm_ms, now);
            if with_sizes {
                let span_ms = now.since(self.sizes_read_at.unwrap_or(now)).cast_signed();
                let sizes = DirectorySizes::new(
                    &mut watched_directory.last_description,
                    watched_directory.sizes.as_ref(),
                    span_ms,
                );
                watched_directory.sizes = Some(sizes);
            } else if are_sizes_old {
                watched_directory.sizes = None;
                self.sizes_read_at = None;
            }
            self.directories.insert(
                watched_directory.last_description.path.clone(),
                watched_directory,
            );
        }

        if with_sizes {
            // Computing the topics' growth needs two samples, so take the second sample after only
            // one query interval.
            let is_first_sample = self.sizes_read_at.is_none();
            let period_count = if is_first_sample {
                1
            } else {
                INTERVALS_BETWEEN_SIZE_QUERIES
            };
            self.sizes_read_at = Some(now);
            self.next_sizes_query_at = now.plus_ms(period_count * period_ms);
        }

        // A full volume can take its log directories offline. Keep such a volume in the list while
        // they are offline, so that it can be reported as the cause.
        self.nearly_full_volumes.retain(|disk| {
            offline_directories
                .iter()
                .any(|directory| disk.paths.contains(&directory.path))
        });
        let volumes = self.volumes(now).unwrap_or_default().into_iter();
        self.nearly_full_volumes.extend(volumes.filter(|disk| {
            disk.percent() >= FULL_PERCENT || fills_within(disk, disk.rate, ABOUT_TO_FILL_MS)
        }));
    }

    /// Groups the log directories by volume, and describes each volume.
    ///
    /// # Errors
    /// Fails if the broker has described no online directory, or if its last response is too old.
    fn volumes(&self, now: Instant) -> Result<Vec<Disk>, Reason> {
        if self.directories.is_empty() || now > self.valid_until {
            return Err(self.failure.clone().unwrap_or(Reason::Unanswered));
        }

        let mut ungrouped_directories = Vec::from_iter(self.directories.values());
        let mut volumes = Vec::new();
        while let Some(&first_directory) = ungrouped_directories.first() {
            let same_volume_directories = ungrouped_directories.extract_if(.., |other| {
                other
                    .last_description
                    .shares_volume(&first_directory.last_description)
            });
            volumes.push(describe_volume(&Vec::from_iter(same_volume_directories)));
        }
        Ok(volumes)
    }
}

impl BrokerPoll for DiskPoll {
    fn poll_due_time(&mut self, context: &PollContext<'_>) -> Option<Instant> {
        (context.is_active() && context.options.reads_disks).then_some(self.next_query_at)
    }

    fn start_task(&mut self, context: &PollContext<'_>) -> Option<Task> {
        // A command exits as soon as fast growth is confirmed. So it must request the topic sizes
        // while the confirmation is still pending.
        let is_confirming =
            context.options.pace == Pace::Quick && self.awaits_confirmation(context.warn_percent);
        let needs_sizes = is_confirming || self.has_urgent_volume(context.warn_percent);
        let with_sizes = needs_sizes && self.next_sizes_query_at <= context.now;
        Some(Task::DescribeLogDirs { with_sizes })
    }

    fn handle_outcome(&mut self, task: Task, outcome: Outcome, context: &PollContext<'_>) {
        let (Task::DescribeLogDirs { with_sizes }, Outcome::Disks(result)) = (task, outcome) else {
            return;
        };

        // While the broker is catching up on replicas, its growth is temporary, and must not count
        // as long-term growth.
        if context.is_catching_up {
            for watched_directory in self.directories.values_mut() {
                watched_directory.trend.reset_lasting_growth();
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
            .after_ms(self.failure.as_ref(), context.query_interval_ms);
        self.next_query_at = context
            .now
            .plus_ms(backoff_ms.max(context.query_interval_ms));

        let Ok(directories) = result else { return };
        self.handle_response(directories, with_sizes, context);
        // For a volume that has become urgent, the sizes of its topics are read at once.
        if self.sizes_read_at.is_none() && self.has_urgent_volume(context.warn_percent) {
            self.next_query_at = context.now;
        }
    }

    fn add_to_facts(&self, facts: &mut BrokerFacts, context: &PollContext<'_>) {
        let broker = context.broker;
        let with_broker = |disks: &[Disk]| {
            let disks = disks.iter().cloned();
            Vec::from_iter(disks.map(|disk| Disk { broker, ..disk }))
        };

        facts.nearly_full_disks = with_broker(&self.nearly_full_volumes);
        facts.directory_count = self.directory_count;
        if context.is_active() {
            let volumes = self.volumes(context.now);
            facts.disks = volumes
                .map(|volumes| sorted_with_spares(with_broker(&volumes), context.warn_percent))
                .into();
        }
    }

    /// Discards all measurements except the list of full volumes, which can explain why the broker
    /// has stopped.
    fn restart(&mut self, _: bool, _: &PollContext<'_>) {
        *self = Self {
            nearly_full_volumes: std::mem::take(&mut self.nearly_full_volumes),
            ..Self::default()
        };
    }

    fn retry_by(&mut self, time: Instant) {
        if self.failure.is_some() {
            self.next_query_at = self.next_query_at.min(time);
        }
    }

    fn remaining_wait(&self, context: &PollContext<'_>) -> MeasuringWait {
        if !context.is_active() || !context.options.reads_disks {
            return MeasuringWait::No;
        }

        let is_unanswered = self.next_query_at == Instant(0);
        if self.awaits_confirmation(context.warn_percent) {
            MeasuringWait::Long
        } else if is_unanswered
            || self.has_urgent_volume(context.warn_percent - NEAR_WARNING_PERCENT)
        {
            MeasuringWait::Briefly
        } else {
            MeasuringWait::No
        }
    }
}
