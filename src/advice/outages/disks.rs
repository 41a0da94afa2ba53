//! A volume that is nearly full, or will be.

use crate::advice::check::Check;
use crate::advice::counts::Counts;
use crate::advice::finding::{Finding, Severity};
use crate::advice::remedy::{Action, MayLose, Remedy};
use crate::advice::subject::Subject;
use crate::image::{Broker, ConfigResource, configs};
use crate::records::readings::{Disk, TopicSize};
use crate::types::NodeId;
use crate::types::format::{bytes, list, span};
use crate::types::shell::word;

const CRITICAL_MS: u64 = 15 * 60_000;
/// A volume above the level is a problem if it is full within this time, or has less space.
const PROBLEM_MS: u64 = 24 * 3_600_000;
const FREE_MIN: i64 = 10 << 30;
const RETENTION: &str = "retention.bytes";
/// The default of `segment.bytes`.
const SEGMENT_BYTES: i64 = 1 << 30;

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let level = subject.policy().disk_warn_percent();
    let urgent = subject.quorum.readings.disks.iter().filter(move |disk| {
        disk.is_urgent(level)
            && subject
                .image()
                .broker(NodeId(disk.broker))
                .is_some_and(Broker::is_active)
    });
    urgent
        .take(subject.listed_max())
        .map(move |disk| finding(subject, disk, level))
}

fn finding(subject: &Subject<'_>, disk: &Disk, level: i64) -> Finding {
    let full_ms = disk.forecast_ms(level);
    let (check, severity) = match full_ms.unwrap_or(u64::MAX) {
        ms if ms < CRITICAL_MS => (Check::DiskFilling, Severity::Critical),
        ms if ms < PROBLEM_MS || disk.free < FREE_MIN => (Check::DiskFilling, Severity::Degraded),
        _ => (Check::DiskHigh, Severity::Advice),
    };
    let forecast = full_ms.map(|ms| format!(" At the present rate, it is full in {}.", span(ms)));
    let text = format!(
        "The disk of broker {} with {} is {} % full: {} of {} are free.{}",
        disk.broker,
        list(&disk.paths),
        disk.percent(),
        bytes(disk.free),
        bytes(disk.total),
        forecast.unwrap_or_default()
    );
    // Other files can fill a volume, too.
    let matters = |topic: &&TopicSize| {
        topic.bytes > disk.used() / 50 || disk.rate > 0 && topic.rate > disk.rate / 10
    };
    let topics = Vec::from_iter(disk.topics.iter().filter(matters));
    let mut finding = Finding {
        brokers: vec![disk.broker],
        topics: topics
            .iter()
            .map(|topic| topic.name.as_str().into())
            .collect(),
        ..Finding::new(
            check,
            severity,
            text,
            "A full disk goes offline, and a broker without another one stops. ",
        )
    };
    let sizes = topics.iter().map(|topic| match topic.rate {
        0 => format!("{} ({})", topic.name, bytes(topic.bytes)),
        rate => format!(
            "{} ({}, growing by {}/s)",
            topic.name,
            bytes(topic.bytes),
            bytes(rate)
        ),
    });
    if !topics.is_empty() {
        finding.advice += &format!("The space goes to {}. ", list(sizes));
    }
    match culprit(disk, full_ms) {
        Some(topic) => {
            finding.topics.sort_by_key(|name| **name != topic.name);
            add_remedies(subject, disk.broker, topic, &mut finding);
        }
        None if disk.topics.is_empty() => {
            finding.advice += "Enlarge the volume, or look again in a minute for its topics.";
        }
        None => {
            finding.advice += "No single topic fills the volume. Enlarge it, move partitions to \
                               other brokers, or look for other files on it. Replicas that have \
                               just moved or were deleted keep their space for a minute.";
        }
    }
    finding
}

/// The topic that causes most of a dangerous growth, or else one with a fifth of the bytes.
fn culprit(disk: &Disk, full_ms: Option<u64>) -> Option<&TopicSize> {
    let is_dangerous = full_ms.is_some_and(|ms| ms < PROBLEM_MS);
    let fastest = disk.topics.iter().max_by_key(|topic| topic.rate);
    let largest = disk.topics.iter().max_by_key(|topic| topic.bytes);
    fastest
        .filter(|topic| is_dangerous && topic.rate > disk.rate.max(disk.lasting_rate) / 2)
        .or_else(|| largest.filter(|topic| topic.bytes > disk.used() / 5))
}

fn add_remedies(subject: &Subject<'_>, broker: i32, size: &TopicSize, finding: &mut Finding) {
    let (image, name) = (subject.image(), &size.name);
    finding.advice += "Enlarge the volume";
    let Some(topic) = image.topic_by_name(name) else {
        return finding.advice += ".";
    };
    let active = image.brokers().values().filter(|known| known.is_active());
    let (active, states) = (active.count(), || {
        topic.partitions().map(|(_, state)| state)
    });
    if states().all(|state| !state.has_replica(broker) || state.removing().contains(&broker)) {
        return finding.advice +=
            &format!(", or wait: {name} moves away, and frees its space a minute afterwards.");
    }
    if states().any(|state| state.has_replica(broker) && !state.isr().contains(&broker)) {
        // Half of a partial copy says nothing about a sensible retention.
        return finding.advice += &format!(". The broker has not copied all of {name} yet.");
    }
    if states().any(|state| state.has_replica(broker) && state.replicas().len() < active) {
        let pattern = word(&name.replace('.', "\\."));
        finding.advice +=
            &format!(", or move the topic with `kraftd plan --drain {broker} --topic {pattern}`");
    }
    let limit = size.largest / 2;
    if let Some(why) = why_no_retention(name, limit, |key| topic.config()?.get(key)) {
        return finding.advice += &format!(". {why}");
    }
    finding.advice += &format!(
        ". Or keep only the newest {} of each partition of {name}. That deletes the older \
         messages on all brokers, read or not, by default within 6 minutes.",
        bytes(limit)
    );
    let resource = ConfigResource {
        kind: configs::TOPIC,
        name: name.clone(),
    };
    finding.remedies.push(Remedy {
        may_lose: MayLose::Messages,
        ..Action::SetConfig(resource, RETENTION.to_owned(), limit.to_string()).into()
    });
}

/// Why `retention.bytes=limit` would free nothing, or delete more than the disk has.
fn why_no_retention<'a>(
    name: &str,
    limit: i64,
    value: impl Fn(&str) -> Option<&'a str>,
) -> Option<&'static str> {
    let number = |key| value(key)?.trim().parse::<i64>().ok();
    let is_tiered = value("remote.storage.enable").map(str::trim);
    Some(
        if Counts::is_internal(name)
            || value("cleanup.policy").is_some_and(|policy| !policy.contains("delete"))
        {
            "Retention does not shrink this topic: check the log cleaner of the broker."
        } else if is_tiered.is_some_and(|text| text.eq_ignore_ascii_case("true")) {
            "The topic has tiered storage: check that the leaders upload its segments."
        } else if limit < number("segment.bytes").unwrap_or(SEGMENT_BYTES) {
            "Or stop its producers. Retention cannot halve a partition of under two segments."
        } else if number(RETENTION).is_some_and(|present| (0..=limit).contains(&present)) {
            "The topic is above its retention.bytes, so the next cleanup frees space."
        } else {
            return None;
        },
    )
}

/// Tells a broker that is down or has lost a directory to make space first.
pub(in crate::advice) fn blame_full_disk(subject: &Subject<'_>, id: i32, finding: &mut Finding) {
    let mut filled = subject.quorum.readings.filled.iter();
    if let Some(disk) = filled.find(|disk| disk.broker == id) {
        let sentence = format!(
            "Its disk with {} was {} % full at the last look, so enlarge that volume first. ",
            list(&disk.paths),
            disk.percent()
        );
        finding.advice.insert_str(0, &sentence);
    }
}
