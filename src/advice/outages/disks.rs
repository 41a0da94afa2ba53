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
    match topics.first() {
        Some(first) => {
            let sizes = topics.iter().map(|topic| match topic.rate {
                0 => format!("{} ({})", topic.name, bytes(topic.bytes)),
                rate => format!(
                    "{} ({}, growing by {}/s)",
                    topic.name,
                    bytes(topic.bytes),
                    bytes(rate)
                ),
            });
            finding.advice += &format!("The space goes to {}. ", list(sizes));
            add_remedies(subject, disk.broker, first, &mut finding);
        }
        None if disk.topics.is_empty() => {
            finding.advice +=
                "Enlarge the volume, or look again in a minute for the topics that fill it."
        }
        None => {
            finding.advice +=
                "No single topic fills the volume. Enlarge it, or look for other files on it."
        }
    }
    finding
}

fn add_remedies(subject: &Subject<'_>, broker: i32, topic: &TopicSize, finding: &mut Finding) {
    let (image, name) = (subject.image(), &topic.name);
    finding.advice += "Enlarge the volume";
    let Some(known) = image.topic_by_name(name) else {
        return finding.advice += ".";
    };
    let active = image
        .brokers()
        .values()
        .filter(|broker| broker.is_active())
        .count();
    if known
        .partitions()
        .any(|(_, state)| state.replicas().len() < active)
    {
        finding.advice += &format!(
            ", or move the topic with `kraftd plan --drain {broker} --topic {}`",
            word(&name.replace('.', "\\."))
        );
    }
    finding.advice += ".";
    let (value, limit) = (|key| known.config()?.get(key), topic.largest / 2);
    let present = value(RETENTION).and_then(|text| text.trim().parse::<i64>().ok());
    if Counts::is_internal(name)
        || value("cleanup.policy").is_some_and(|policy| !policy.contains("delete"))
    {
        finding.advice +=
            " Retention does not shrink this topic: check the log cleaner of the broker.";
    } else if present.is_some_and(|present| (0..=limit).contains(&present)) {
        finding.advice += " The topic is above its retention.bytes: wait for the next cleanup, or \
                           lower its segment.bytes.";
    } else {
        finding.advice += &format!(
            " Or keep only the newest {} of each partition of {name}. That deletes the older \
             messages on all brokers, read or not: in whole segments, and by default within 6 \
             minutes.",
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
}
