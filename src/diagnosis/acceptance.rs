//! Findings that the user has accepted. They leave the verdict, but stay counted.

use std::collections::BTreeSet;
use std::str::FromStr;

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use kraftd_common::{Failure, FailureKind};
use kraftd_core::types::{Timestamp, quote};
use regex::Regex;

use super::checks::table::{Check, Trait};
use super::finding::{Finding, Severity};
use super::verdict::Verdict;

/// The key in the file of a node or of a profile.
pub const KEY: &str = "kraftd.ignore";
const NOTATION: &str = "write CHECK, CHECK:topic=PATTERN or CHECK:broker=ID, and optionally \
                        :until=2027-01-31 after that";

#[derive(Clone, Debug)]
enum Target {
    All,
    Topics(Regex),
    Broker(i32),
}

#[derive(Clone, Debug)]
struct Rule {
    check: Check,
    target: Target,
    until: Option<Timestamp>,
}

/// Parses rules that are separated by commas.
#[derive(Clone, Debug, Default)]
pub struct Acceptance {
    rules: Vec<Rule>,
}

impl FromStr for Acceptance {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self, Failure> {
        let texts = text
            .split(',')
            .map(str::trim)
            .filter(|text| !text.is_empty());
        Ok(Self {
            rules: texts.map(rule).collect::<Result<_, _>>()?,
        })
    }
}

fn rule(text: &str) -> Result<Rule, Failure> {
    let invalid = || FailureKind::Invalid.with(format!("'{}' is invalid: {NOTATION}", quote(text)));
    let (rest, until) = match text.split_once(":until=") {
        Some((rest, time)) => (rest, Some(end(time).ok_or_else(invalid)?)),
        None => (text, None),
    };
    let (name, target) = rest
        .split_once(':')
        .map_or((rest, None), |(name, target)| (name, Some(target)));
    let Some(check) = Check::named(name) else {
        return Err(FailureKind::Invalid.with(format!(
            "'{}' is not a check: use a name that `kraftd status` prints in brackets",
            quote(name)
        )));
    };

    let target = match target.map(|target| target.split_once('=')) {
        None => Target::All,
        Some(Some(("broker", id))) if !check.has(Trait::OfTopics) => {
            Target::Broker(id.parse().ok().filter(|id| *id >= 0).ok_or_else(invalid)?)
        }
        Some(Some(("topic", pattern))) if check.has(Trait::OfTopics) => {
            Target::Topics(topics(pattern).ok_or_else(invalid)?)
        }
        Some(Some((kind @ ("broker" | "topic"), _))) => {
            let message = format!("{check} is not about single {kind}s");
            return Err(FailureKind::Invalid.with(message));
        }
        Some(_) => return Err(invalid()),
    };
    Ok(Rule {
        check,
        target,
        until,
    })
}

/// A `*` stands for any characters.
fn topics(pattern: &str) -> Option<Regex> {
    let is_valid = |letter: char| letter.is_ascii_alphanumeric() || "._-*".contains(letter);
    let parts = Vec::from_iter(pattern.split('*').map(regex::escape));
    Regex::new(&format!("^{}$", parts.join(".*")))
        .ok()
        .filter(|_| !pattern.is_empty() && pattern.chars().all(is_valid))
}

/// A duration would begin anew with each command, and so never end.
fn end(text: &str) -> Option<Timestamp> {
    let in_utc = || {
        TimeZone::UTC
            .to_timestamp(text.parse::<DateTime>().ok()?)
            .ok()
    };
    Some(Timestamp(
        text.parse().ok().or_else(in_utc)?.as_millisecond(),
    ))
}

impl Acceptance {
    fn targets(&self, check: Check, now: Timestamp) -> impl Iterator<Item = &Target> {
        let rules = self
            .rules
            .iter()
            .filter(move |rule| rule.check == check && rule.until.is_none_or(|end| now < end));
        rules.map(|rule| &rule.target)
    }

    /// Whether rules accept some topics of a check, and none accepts the whole check.
    pub(super) fn selects_topics(&self, check: Check, now: Timestamp) -> bool {
        let mut targets = self.targets(check, now).peekable();
        targets.peek().is_some() && targets.all(|target| matches!(target, Target::Topics(_)))
    }

    /// Explains each rule that accepts nothing, although its check has a finding.
    pub fn notes(&self, verdict: &Verdict, now: Timestamp) -> BTreeSet<String> {
        let note = |&Rule {
                        check,
                        ref target,
                        until,
                    }: &Rule| {
            let is_of_check = |found: &&Finding| found.check == check;
            let found = verdict.findings().iter().find(is_of_check)?;
            let why = match target {
                _ if verdict.accepted().iter().any(|other| other.check == check) => return None,
                _ if until.is_some_and(|end| end <= now) => "has expired",
                Target::Topics(_) => "matches none of its topics; only * is a wildcard",
                Target::Broker(_) if found.brokers.is_empty() => {
                    "names a broker, but the finding is not about a broker"
                }
                Target::Broker(_) if may_accept(found) => "does not name all nodes of the finding",
                Target::All | Target::Broker(_) => "cannot accept a Critical or Unknown finding",
            };
            Some(format!("the rule for {check} {why}"))
        };
        self.rules.iter().filter_map(note).collect()
    }

    pub(super) fn covers_topic(&self, check: Check, topic: &str, now: Timestamp) -> bool {
        self.targets(check, now)
            .any(|target| matches!(target, Target::Topics(pattern) if pattern.is_match(topic)))
    }

    pub(super) fn covers(&self, finding: &Finding, now: Timestamp) -> bool {
        let targets = || self.targets(finding.check, now);
        let has_broker =
            |id| targets().any(|target| matches!(target, Target::Broker(own) if own == id));
        let is_named = targets().any(|target| matches!(target, Target::All))
            || (!finding.brokers.is_empty()
                && finding.controller.is_none()
                && finding.brokers.iter().all(has_broker))
            || (!finding.topics.is_empty()
                && finding
                    .topics
                    .iter()
                    .all(|topic| self.covers_topic(finding.check, topic, now)));
        is_named && may_accept(finding)
    }
}

/// No rule covers an outage, or a lack of evidence.
const fn may_accept(finding: &Finding) -> bool {
    matches!(finding.severity, Severity::Degraded | Severity::Advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_covers_only_its_brokers_until_its_end_and_no_outage() {
        let noon = Timestamp(12 * 3_600_000);
        for (text, severity, is_covered) in [
            ("disk-filling", Severity::Degraded, true),
            ("disk-filling", Severity::Critical, false),
            ("disk-filling", Severity::Unknown, false),
            ("broker-slow", Severity::Degraded, false),
            ("disk-filling:broker=1", Severity::Degraded, false),
            (
                "disk-filling:broker=1, disk-filling:broker=2,",
                Severity::Degraded,
                true,
            ),
            ("disk-filling:until=1970-01-02", Severity::Degraded, true),
            (
                "disk-filling:until=1970-01-01T12:00",
                Severity::Degraded,
                false,
            ),
            (
                "disk-filling:until=1970-01-01T12:00-01:00",
                Severity::Degraded,
                true,
            ),
        ] {
            let finding = Finding {
                brokers: vec![1, 2],
                ..Finding::new(Check::DiskFilling, severity, "", "")
            };
            assert_eq!(
                text.parse::<Acceptance>().unwrap().covers(&finding, noon),
                is_covered,
                "{text}"
            );
        }
    }

    #[test]
    fn mistake_is_refused_with_its_cause() {
        for (text, cause) in [
            ("single-replicas", "is not a check"),
            ("single-replica:", "write CHECK"),
            ("single-replica:scratch", "write CHECK"),
            ("single-replica:topic=", "write CHECK"),
            ("single-replica:topic=a.+", "write CHECK"),
            ("single-replica:until=2h", "write CHECK"),
            ("broker-down:broker=-4", "write CHECK"),
            ("single-replica:broker=1", "not about single brokers"),
            ("broker-down:topic=a", "not about single topics"),
        ] {
            assert!(
                text.parse::<Acceptance>().unwrap_err().text.contains(cause),
                "{text}"
            );
        }
    }
}
