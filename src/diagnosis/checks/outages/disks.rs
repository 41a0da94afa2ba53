//! A volume that is nearly full, or will be. kraftd cannot know what messages are worth, so the
//! finding has facts and the remedies that lose nothing, but no command that deletes.

use std::cmp::Reverse;

use kraftd_core::image::{Broker, Image, Partition};
use kraftd_core::records::readings::{Disk, TopicSize};
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{bytes, list, span};
use kraftd_core::types::report::Volume;

use crate::checks::table::Check;
use crate::facts::meter::Urgency as _;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::finding::{Finding, Severity};

/// An urgent volume is Critical if it will be full within this time. A volume is urgent if it
/// has reached the warning level, or if its lasting growth will soon fill it.
const CRITICAL_MS: u64 = 15 * 60_000;
/// An urgent volume is Degraded if it will be full within this time.
const DEGRADED_MS: u64 = 24 * 3_600_000;
/// An urgent volume is also Degraded if it has fewer free bytes than this.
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
    let warn_percent = subject.safeguard_policy().disk_warn_percent();
    let notable_disks = subject.facts.disks().filter(move |disk| {
        disk.is_notable(warn_percent)
            && subject
                .image()
                .broker(NodeId(disk.broker))
                .is_some_and(Broker::is_active)
    });

    let mut notable_disks = Vec::from_iter(notable_disks);
    notable_disks.sort_by_key(|disk| Reverse(disk.percent()));
    notable_disks
        .into_iter()
        .filter(|disk| !matches!(subject.scope, Scope::Broker(id) if id != disk.broker))
        .take(subject.listed_max())
        .map(move |disk| finding(subject, disk, warn_percent))
}

fn finding(subject: &Subject<'_>, disk: &Disk, warn_percent: i64) -> Finding {
    // For an urgent disk, prefer the forecast, which ignores a short burst while the disk is
    // below the warning level. Otherwise extrapolate the present rate.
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
    } else if is_full_within(CRITICAL_MS) {
        (Check::DiskFilling, Severity::Critical)
    } else if is_full_within(DEGRADED_MS) || disk.free < BROKER_FREE_BYTES_MIN {
        (Check::DiskFilling, Severity::Degraded)
    } else {
        (Check::DiskHigh, Severity::Advice)
    };

    let condition = if check == Check::DiskGrowing {
        "If a recent burst goes on"
    } else {
        "At the present rate"
    };
    let forecast = full_in_ms.map(|ms| format!(" {condition}, it will be full in {}.", span(ms)));
    let text = format!(
        "The disk of broker {} with {} is {} % full: {} of {} are free.{}",
        disk.broker,
        list(&disk.paths),
        disk.percent(),
        bytes(disk.free),
        bytes(disk.total),
        forecast.unwrap_or_default()
    );

    let topics = relevant_topics(disk);
    let mut advice = vec![FULL_DISK_CONSEQUENCE.to_owned()];
    if is_urgent {
        advice.extend(describe_usage(disk, &topics));
    } else {
        advice.push(
            "The growth is not confirmed: it may stop, or retention may free the space.".to_owned(),
        );
    }
    advice.extend(remedies(subject.image(), disk, &topics));

    // An alert names the first of the finding's topics as the cause. So name none if a move between
    // log directories or other files fill the disk.
    let are_topics_the_cause = disk.copies.is_empty() && !is_filled_by_other_files(disk);
    let causes = if are_topics_the_cause {
        &topics[..]
    } else {
        &[]
    };
    Finding {
        brokers: vec![disk.broker],
        topics: causes
            .iter()
            .map(|topic| topic.name.as_str().into())
            .collect(),
        ..Finding::new(check, severity, text, advice.join(" "))
    }
}

/// Returns `rate` if it is more than a tenth of the volume's growth, and otherwise 0.
fn relevant_rate(disk: &Disk, rate: i64) -> i64 {
    let growth = disk.rate.max(disk.lasting_rate);
    if growth > 0 && rate > growth / 10 {
        rate
    } else {
        0
    }
}

/// Whether data of this size and growth rate is worth naming: it takes more than 2 % of the used
/// space, or has a relevant rate.
fn is_relevant(disk: &Disk, size: i64, rate: i64) -> bool {
    size > disk.used() / 50 || relevant_rate(disk, rate) > 0
}

/// The topics that are worth naming as users of the disk: the fastest growing first, and then the
/// largest.
fn relevant_topics(disk: &Disk) -> Vec<&TopicSize> {
    let mut topics = Vec::from_iter(&disk.topics);
    topics.retain(|topic| is_relevant(disk, topic.bytes, topic.rate));
    topics.sort_by_key(|topic| Reverse((relevant_rate(disk, topic.rate), topic.bytes)));
    topics
}

/// Whether most of the bytes or of the growth are outside the replicas.
fn is_filled_by_other_files(disk: &Disk) -> bool {
    disk.other_bytes > disk.used() / 2 || relevant_rate(disk, disk.other_rate) > disk.rate / 2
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

/// Sentences that say what takes the space on the disk.
fn describe_usage(disk: &Disk, topics: &[&TopicSize]) -> Vec<String> {
    let mut sentences = Vec::new();
    if is_relevant(disk, disk.other_bytes, disk.other_rate) {
        sentences.push(format!(
            "Outside Kafka's replicas, other files or reserved space take {}.",
            describe_size(disk.other_bytes, relevant_rate(disk, disk.other_rate))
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

/// Sentences that say how to get space, the cheapest way first. None of the ways loses a message.
fn remedies(image: &Image, disk: &Disk, topics: &[&TopicSize]) -> Vec<String> {
    let broker = disk.broker;
    let mut remedies = Vec::new();
    if !disk.copies.is_empty() {
        remedies.push("Cancel that move, unless the remaining data fits.".to_owned());
    }
    if is_filled_by_other_files(disk) || disk.other_bytes > disk.used() / 5 {
        remedies.push(OTHER_FILES_ADVICE.to_owned());
    }

    let active_brokers = image
        .brokers()
        .values()
        .filter(|registered| registered.is_active())
        .count();
    let mut can_reassign = false;
    for topic in topics
        .iter()
        .filter_map(|size| image.topic_by_name(&size.name))
    {
        let name = topic.name();
        let states = topic.partitions().map(|(_, state)| state);
        let stays_on_broker = |state: &Partition<'_>| {
            state.has_replica(broker) && !state.removing().contains(&broker)
        };
        let remaining = Vec::from_iter(states.filter(stays_on_broker));
        if remaining.is_empty() {
            remedies.push(format!(
                "Topic {name} is being reassigned to other brokers; its space is freed a minute \
                 after that ends."
            ));
        } else if remaining.iter().any(|state| !state.isr().contains(&broker)) {
            remedies.push(format!("The broker has not copied all of {name} yet."));
        }

        // A replica can be reassigned only if some active broker has none of that partition.
        can_reassign |= remaining
            .iter()
            .any(|state| state.replicas().len() < active_brokers);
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
    let warn_percent = subject.safeguard_policy().disk_warn_percent();
    Vec::from_iter(subject.facts.controllers().local_statuses().filter_map(|status| {
        let id = status.key.id;
        let Volume { total, free } = status.report.volume?;
        let disk = Disk { total, free, ..Disk::default() };
        let percent = disk.percent();

        let text = format!(
            "The disk of controller {id} is {percent} % full: {} of {} are free.",
            bytes(free),
            bytes(total)
        );
        let advice = "A controller stops if it cannot write. Enlarge the volume of its metadata \
                      log, or move other files away. Delete nothing in __cluster_metadata-0.";
        (percent >= warn_percent && free < CONTROLLER_FREE_BYTES_MIN).then(|| Finding {
            controller: Some(id.0),
            ..Finding::new(Check::ControllerDisk, Severity::Degraded, text, advice)
        })
    }))
}
