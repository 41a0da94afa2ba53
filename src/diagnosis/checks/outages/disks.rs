//! Reports volumes that are nearly full or are filling up. kraftd cannot know which messages are
//! dispensable, so a finding suggests only remedies that lose no messages, and no command that
//! deletes any.

use std::cmp::Reverse;

use kraftd_core::image::Partition;
use kraftd_core::types::format::{bytes, list, span};

use crate::checks::full_volume::{describe_fill, disk_of};
use crate::checks::table::Check;
use crate::facts::poller::Urgency as _;
use crate::facts::readings::{Disk, TopicSize};
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::finding::{Finding, Severity};

/// A volume that has reached the warning level, or keeps growing fast, is Critical if it will be
/// full within this time.
const CRITICAL_IF_FULL_WITHIN_MS: u64 = 15 * 60_000;
/// A volume that has reached the warning level, or keeps growing fast, is Degraded if it will be
/// full within this time.
const DEGRADED_IF_FULL_WITHIN_MS: u64 = 24 * 3_600_000;
/// A volume that has reached the warning level, or keeps growing fast, is also Degraded if it has
/// fewer free bytes than this.
const BROKER_FREE_BYTES_MIN: i64 = 10 << 30;

/// A controller's volume is reported only with fewer free bytes than this. A controller needs space
/// only for the next segment and the next snapshot.
const CONTROLLER_FREE_BYTES_MIN: i64 = 2 << 30;

const FULL_DISK_CONSEQUENCE: &str = "When a disk is full, its log directory goes offline, and a \
    broker with no other one shuts down.";
const OTHER_FILES_ADVICE: &str = "Look for the other files on the volume, but do not delete any \
    that Kafka has written: the broker itself removes deleted and reassigned replicas, by default \
    after a minute.";

/// Reports the disks of the active brokers that are full or filling, the fullest first.
pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let warn_percent = subject.protection_policy().disk_warn_percent();
    let mut notable_disks = Vec::from_iter(subject.facts.disks());
    notable_disks
        .retain(|disk| disk.is_notable(warn_percent) && subject.image().is_active(disk.broker.0));
    notable_disks.sort_by_key(|disk| Reverse(disk.percent()));
    notable_disks
        .into_iter()
        .filter(|disk| !matches!(subject.scope, Scope::Broker(id) if id != disk.broker))
        .take(subject.list_length_max())
        .map(move |disk| finding(subject, disk, warn_percent))
}

fn finding(subject: &Subject<'_>, disk: &Disk, warn_percent: i64) -> Finding {
    // A disk is urgent if it has reached the warning level, or if sustained growth will soon fill
    // it. For such a disk, prefer `forecast_ms`, which ignores short bursts below the warning
    // level. Otherwise extrapolate the present rate.
    let is_urgent = disk.is_urgent(warn_percent);
    let forecast_ms = if is_urgent {
        disk.forecast_ms(warn_percent)
    } else {
        None
    };
    let full_in_ms = forecast_ms.or_else(|| disk.full_ms(disk.rate));

    let is_full_within = |limit_ms| full_in_ms.is_some_and(|ms| ms < limit_ms);
    let (check, severity) = if !is_urgent {
        (Check::DiskGrowing, Severity::Advice)
    } else if is_full_within(CRITICAL_IF_FULL_WITHIN_MS) {
        (Check::DiskFilling, Severity::Critical)
    } else if is_full_within(DEGRADED_IF_FULL_WITHIN_MS) || disk.free < BROKER_FREE_BYTES_MIN {
        (Check::DiskFilling, Severity::Degraded)
    } else {
        (Check::DiskHigh, Severity::Advice)
    };

    let forecast_assumption = if check == Check::DiskGrowing {
        "If a recent burst goes on"
    } else {
        "At the present rate"
    };
    let forecast =
        full_in_ms.map(|ms| format!(" {forecast_assumption}, it will be full in {}.", span(ms)));
    let text = format!(
        "The disk of broker {} with {} is {}.{}",
        disk.broker,
        list(&disk.paths),
        describe_fill(disk),
        forecast.unwrap_or_default()
    );

    let topics = topics_with_significant_usage(disk);
    let mut advice = vec![FULL_DISK_CONSEQUENCE.to_owned()];
    if is_urgent {
        advice.extend(describe_usage(disk, &topics));
    } else {
        advice.push(
            "The growth is not confirmed: it may stop, or retention may free the space.".to_owned(),
        );
    }
    advice.extend(advice_for_freeing_space(subject, disk, &topics));

    // An alert names the finding's first topic as the cause. So list no topics if the disk is being
    // filled by a move between log directories, or by files that are not replicas.
    let are_topics_the_cause = disk.copies.is_empty() && !is_filled_by_other_files(disk);
    let causing_topics = if are_topics_the_cause {
        &topics[..]
    } else {
        &[]
    };
    Finding {
        brokers: vec![disk.broker],
        topics: causing_topics
            .iter()
            .map(|topic| topic.name.as_str().into())
            .collect(),
        ..Finding::with_severity(check, severity, text, advice.join(" "))
    }
}

/// Returns `rate` if it is more than a tenth of the whole volume's growth rate, and otherwise 0.
fn rate_if_significant(disk: &Disk, rate: i64) -> i64 {
    let volume_growth_rate = disk.rate.max(disk.lasting_rate);
    if volume_growth_rate > 0 && rate > volume_growth_rate / 10 {
        rate
    } else {
        0
    }
}

/// Whether data of this size and growth rate is worth naming in the advice: it takes more than 2 %
/// of the used space, or causes more than a tenth of the volume's growth.
fn is_significant_usage(disk: &Disk, size: i64, rate: i64) -> bool {
    size > disk.used() / 50 || rate_if_significant(disk, rate) > 0
}

/// The topics that are worth naming as users of the disk: the fastest growing first, and then the
/// largest.
fn topics_with_significant_usage(disk: &Disk) -> Vec<&TopicSize> {
    let mut topics = Vec::from_iter(&disk.topics);
    topics.retain(|topic| is_significant_usage(disk, topic.bytes, topic.rate));
    topics.sort_by_key(|topic| Reverse((rate_if_significant(disk, topic.rate), topic.bytes)));
    topics
}

/// Whether files other than Kafka's replicas account for more than half of the used space or of the
/// growth.
fn is_filled_by_other_files(disk: &Disk) -> bool {
    disk.other_bytes > disk.used() / 2 || rate_if_significant(disk, disk.other_rate) > disk.rate / 2
}

fn describe_size(size: i64, rate: i64) -> String {
    match rate {
        0 => bytes(size),
        _ => format!("{}, growing by {}/s", bytes(size), bytes(rate)),
    }
}

fn describe_topic_sizes<'a>(topics: impl IntoIterator<Item = &'a TopicSize>) -> String {
    let topics = topics.into_iter();
    list(topics.map(|topic| {
        format!(
            "{} ({})",
            topic.name,
            describe_size(topic.bytes, topic.rate)
        )
    }))
}

/// Describes for the user what takes the space on the disk, as a list of sentences.
fn describe_usage(disk: &Disk, topics: &[&TopicSize]) -> Vec<String> {
    let mut sentences = Vec::new();
    if is_significant_usage(disk, disk.other_bytes, disk.other_rate) {
        sentences.push(format!(
            "Outside Kafka's replicas, other files or reserved space take {}.",
            describe_size(disk.other_bytes, rate_if_significant(disk, disk.other_rate))
        ));
    }

    if !topics.is_empty() {
        sentences.push(format!(
            "The topics that use the space are {}.",
            describe_topic_sizes(topics.iter().copied())
        ));
    } else if !disk.topics.is_empty() {
        sentences.push("No single topic fills the volume.".to_owned());
    } else if disk.other_bytes == 0 {
        sentences.push("The sizes of its topics are unknown: check again in a minute.".to_owned());
    }

    if !disk.copies.is_empty() {
        sentences.push(format!(
            "A move between the broker's log directories is still copying {} to this disk.",
            describe_topic_sizes(&disk.copies)
        ));
    }
    sentences
}

/// Returns the advice on how to get more space, one sentence for each option, the cheapest first.
/// No option loses messages.
fn advice_for_freeing_space(
    subject: &Subject<'_>,
    disk: &Disk,
    topics: &[&TopicSize],
) -> Vec<String> {
    let broker = disk.broker;
    let mut remedies = Vec::new();
    if !disk.copies.is_empty() {
        remedies.push("Cancel that move, unless the remaining data fits.".to_owned());
    }
    if is_filled_by_other_files(disk) || disk.other_bytes > disk.used() / 5 {
        remedies.push(OTHER_FILES_ADVICE.to_owned());
    }

    let image = subject.image();
    let active_broker_count = subject.active_brokers().count();
    let mut can_reassign = false;
    for topic in topics
        .iter()
        .filter_map(|size| image.topic_by_name(&size.name))
    {
        let name = topic.name();
        let states = topic.partitions().map(|(_, state)| state);
        let stays_on_broker = |state: &Partition<'_>| {
            state.has_replica(broker.0) && !state.removing().contains(&broker.0)
        };
        let remaining_partitions = Vec::from_iter(states.filter(stays_on_broker));
        if remaining_partitions.is_empty() {
            remedies.push(format!(
                "Topic {name} is being reassigned to other brokers; its space is freed a minute \
                 after that ends."
            ));
        } else if remaining_partitions
            .iter()
            .any(|state| !state.isr().contains(&broker.0))
        {
            remedies.push(format!("The broker has not copied all of {name} yet."));
        }

        // A replica can be reassigned only if some active broker has no replica of that partition
        // yet.
        can_reassign |= remaining_partitions
            .iter()
            .any(|state| state.replicas().len() < active_broker_count);
    }

    if !disk.spares.is_empty() && !disk.topics.is_empty() {
        let spares = disk.spares.iter();
        remedies.push(format!(
            "Move replicas to another disk of the broker: {}.",
            list(spares.map(|spare| format!("{} can take {}", spare.path, bytes(spare.bytes))))
        ));
    }
    remedies.push(if can_reassign {
        format!(
            "Enlarge the volume, or reassign a topic to other brokers with `kraftd plan --drain \
             {broker} --topic NAME`."
        )
    } else {
        "Enlarge the volume.".to_owned()
    });
    remedies.push("See docs/guide/alerts.md#kraftdiskfilling.".to_owned());
    remedies
}

/// Reports the kraftd controllers whose volume is nearly full.
pub(super) fn controller_disk_findings(subject: &Subject<'_>) -> Vec<Finding> {
    let warn_percent = subject.protection_policy().disk_warn_percent();
    let advice = "A controller stops if it cannot write. Enlarge the volume of its metadata log, \
                  or move other files away. Delete nothing in __cluster_metadata-0.";

    let quorum = subject.facts.controllers();
    Vec::from_iter(quorum.local_statuses().filter_map(|status| {
        let id = status.key.id;
        let disk = disk_of(status.report.volume?);
        let text = format!("The disk of controller {id} is {}.", describe_fill(&disk));
        (disk.percent() >= warn_percent && disk.free < CONTROLLER_FREE_BYTES_MIN)
            .then(|| Finding::new(Check::ControllerDisk, text, advice).about_controller(id))
    }))
}
