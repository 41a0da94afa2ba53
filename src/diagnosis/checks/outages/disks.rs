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

const CRITICAL_MS: u64 = 15 * 60_000;
/// A volume above the level is a problem if it is full within this time, or has less space.
const PROBLEM_MS: u64 = 24 * 3_600_000;
const FREE_MIN: i64 = 10 << 30;

/// A controller needs space only for the next segment and the next snapshot.
const CONTROLLER_FREE_MIN: i64 = 2 << 30;

const CONSEQUENCE: &str = "When a disk is full, its log directory goes offline, and a broker with \
    no other one shuts down.";
const FIND_FILES: &str = "Look for the other files on the volume, but do not delete any that Kafka \
    has written: the broker itself removes deleted and reassigned replicas, by default after a \
    minute.";

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let level = subject.policy().disk_warn_percent();
    let urgent = subject.facts.disks().filter(move |disk| {
        disk.is_notable(level)
            && subject
                .image()
                .broker(NodeId(disk.broker))
                .is_some_and(Broker::is_active)
    });
    let mut urgent = Vec::from_iter(urgent);
    urgent.sort_by_key(|disk| Reverse(disk.percent()));
    urgent
        .into_iter()
        .filter(|disk| !matches!(subject.scope, Scope::Broker(id) if id != disk.broker))
        .take(subject.listed_max())
        .map(move |disk| finding(subject, disk, level))
}

fn finding(subject: &Subject<'_>, disk: &Disk, level: i64) -> Finding {
    let full_ms = disk
        .forecast_ms(level)
        .filter(|_| disk.is_urgent(level))
        .or_else(|| disk.full_ms(disk.rate));
    let (check, severity) = match full_ms.unwrap_or(u64::MAX) {
        _ if !disk.is_urgent(level) => (Check::DiskGrowing, Severity::Advice),
        ms if ms < CRITICAL_MS => (Check::DiskFilling, Severity::Critical),
        ms if ms < PROBLEM_MS || disk.free < FREE_MIN => (Check::DiskFilling, Severity::Degraded),
        _ => (Check::DiskHigh, Severity::Advice),
    };
    let condition = if check == Check::DiskGrowing {
        "If a recent burst goes on"
    } else {
        "At the present rate"
    };
    let forecast = full_ms.map(|ms| format!(" {condition}, it will be full in {}.", span(ms)));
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
    let mut advice = vec![CONSEQUENCE.to_owned()];
    if disk.is_urgent(level) {
        advice.extend(facts(disk, &topics));
    } else {
        advice.push(
            "The growth is not confirmed: it may stop, or retention may free the space.".to_owned(),
        );
    }
    advice.extend(remedies(subject.image(), disk, &topics));
    // An alert names the first of these topics as the cause.
    let causes = topics
        .iter()
        .filter(|_| disk.copies.is_empty() && !is_foreign(disk));
    Finding {
        brokers: vec![disk.broker],
        topics: causes.map(|topic| topic.name.as_str().into()).collect(),
        ..Finding::new(check, severity, text, advice.join(" "))
    }
}

/// `rate` if it is a tenth of the volume's growth, or else 0.
fn relevant_rate(disk: &Disk, rate: i64) -> i64 {
    let growth = disk.rate.max(disk.lasting_rate);
    if growth > 0 && rate > growth / 10 {
        rate
    } else {
        0
    }
}

fn is_relevant(disk: &Disk, size: i64, rate: i64) -> bool {
    size > disk.used() / 50 || relevant_rate(disk, rate) > 0
}

/// The fastest first, and then the largest.
fn relevant_topics(disk: &Disk) -> Vec<&TopicSize> {
    let mut topics = Vec::from_iter(&disk.topics);
    topics.retain(|topic| is_relevant(disk, topic.bytes, topic.rate));
    topics.sort_by_key(|topic| Reverse((relevant_rate(disk, topic.rate), topic.bytes)));
    topics
}

/// Whether most of the bytes or of the growth are outside the replicas.
fn is_foreign(disk: &Disk) -> bool {
    disk.other_bytes > disk.used() / 2 || relevant_rate(disk, disk.other_rate) > disk.rate / 2
}

fn amount(size: i64, rate: i64) -> String {
    match rate {
        0 => bytes(size),
        _ => format!("{}, growing by {}/s", bytes(size), bytes(rate)),
    }
}

fn sizes<'a>(topics: impl IntoIterator<Item = &'a TopicSize>) -> String {
    let topics = topics.into_iter();
    list(topics.map(|topic| format!("{} ({})", topic.name, amount(topic.bytes, topic.rate))))
}

/// What takes the space.
fn facts(disk: &Disk, topics: &[&TopicSize]) -> Vec<String> {
    let mut facts = Vec::new();
    if is_relevant(disk, disk.other_bytes, disk.other_rate) {
        facts.push(format!(
            "Outside Kafka's replicas, other files or reserved space take {}.",
            amount(disk.other_bytes, relevant_rate(disk, disk.other_rate))
        ));
    }
    if !topics.is_empty() {
        facts.push(format!(
            "The topics that use the space are {}.",
            sizes(topics.iter().copied())
        ));
    } else if !disk.topics.is_empty() {
        facts.push("No single topic fills the volume.".to_owned());
    } else if disk.other_bytes == 0 {
        facts.push("The sizes of its topics are unknown: check again in a minute.".to_owned());
    }
    if !disk.copies.is_empty() {
        facts.push(format!(
            "A move between the broker's log directories is still copying {} to this disk.",
            sizes(&disk.copies)
        ));
    }
    facts
}

/// None of them loses a message. The cheapest is first.
fn remedies(image: &Image, disk: &Disk, topics: &[&TopicSize]) -> Vec<String> {
    let (broker, mut remedies) = (disk.broker, Vec::new());
    if !disk.copies.is_empty() {
        remedies.push("Cancel that move, unless the remaining data fits.".to_owned());
    }
    if is_foreign(disk) || disk.other_bytes > disk.used() / 5 {
        remedies.push(FIND_FILES.to_owned());
    }
    let active = image.brokers().values().filter(|known| known.is_active());
    let (active, mut can_move) = (active.count(), false);
    for topic in topics
        .iter()
        .filter_map(|size| image.topic_by_name(&size.name))
    {
        let (name, states) = (topic.name(), topic.partitions().map(|(_, state)| state));
        let stays = |state: &Partition<'_>| {
            state.has_replica(broker) && !state.removing().contains(&broker)
        };
        let own = Vec::from_iter(states.filter(stays));
        if own.is_empty() {
            remedies.push(format!(
                "Topic {name} is being reassigned to other brokers; its space is freed a minute \
                 after that ends."
            ));
        } else if own.iter().any(|state| !state.isr().contains(&broker)) {
            remedies.push(format!("The broker has not copied all of {name} yet."));
        }
        can_move |= own.iter().any(|state| state.replicas().len() < active);
    }
    if !disk.spares.is_empty() && !disk.topics.is_empty() {
        let spares = disk.spares.iter();
        remedies.push(format!(
            "Move replicas to another disk of the broker: {}.",
            list(spares.map(|spare| format!("{} can take {}", spare.path, bytes(spare.bytes))))
        ));
    }
    remedies.push(match can_move {
        true => format!(
            "Enlarge the volume, or reassign a topic to other brokers with `kraftd plan --drain \
             {broker} --topic NAME`."
        ),
        false => "Enlarge the volume.".to_owned(),
    });
    remedies.push("See docs/guide/alerts.md#kraftdiskfilling.".to_owned());
    remedies
}

pub(super) fn of_controllers(subject: &Subject<'_>) -> Vec<Finding> {
    let level = subject.policy().disk_warn_percent();
    Vec::from_iter(subject.facts.controllers().own_views().filter_map(|own| {
        let (id, Volume { total, free }) = (own.key.id, own.report.volume?);
        let percent = Disk {
            total,
            free,
            ..Disk::default()
        }
        .percent();
        let text = format!(
            "The disk of controller {id} is {percent} % full: {} of {} are free.",
            bytes(free),
            bytes(total)
        );
        let advice = "A controller stops if it cannot write. Enlarge the volume of its metadata \
                      log, or move other files away. Delete nothing in __cluster_metadata-0.";
        (percent >= level && free < CONTROLLER_FREE_MIN).then(|| Finding {
            controller: Some(id.0),
            ..Finding::new(Check::ControllerDisk, Severity::Degraded, text, advice)
        })
    }))
}
