//! The rules in `kraftd.ignore`, with which the user accepts findings. An accepted finding no
//! longer affects the verdict, but the report still says how many there are.

use std::collections::BTreeSet;
use std::str::FromStr;
use std::sync::Arc;

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use kraftd_common::{Failure, FailureKind};
use kraftd_core::types::{NodeId, Timestamp, quote};
use regex::Regex;

use super::checks::table::{Check, CheckTrait};
use super::finding::{Finding, Severity};
use super::verdict::Verdict;

/// The name of the config that lists the acceptance rules, in a node's `server.properties` or in a
/// profile.
pub const IGNORE_CONFIG: &str = "kraftd.ignore";
const SYNTAX_HINT: &str = "write CHECK, CHECK:topic=PATTERN or CHECK:broker=ID, and optionally \
                        :until=2027-01-31 after that";

/// Which findings of a check a rule accepts: all, or those about certain topics or one broker.
#[derive(Clone, Debug)]
enum RuleTarget {
    All,
    Topics(Regex),
    Broker(NodeId),
}

/// One rule, written as `CHECK[:topic=PATTERN|:broker=ID][:until=TIME]`.
#[derive(Clone, Debug)]
struct AcceptanceRule {
    check: Check,
    target: RuleTarget,
    /// The time at which the rule expires.
    expires_at: Option<Timestamp>,
}

/// The user's rules for accepting findings. It is parsed from a comma-separated list.
#[derive(Clone, Debug, Default)]
pub struct Acceptance {
    rules: Vec<AcceptanceRule>,
}

impl FromStr for Acceptance {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self, Failure> {
        let rule_texts = text
            .split(',')
            .map(str::trim)
            .filter(|text| !text.is_empty());
        Ok(Self {
            rules: rule_texts.map(parse_rule).collect::<Result<_, _>>()?,
        })
    }
}

fn parse_rule(text: &str) -> Result<AcceptanceRule, Failure> {
    let invalid =
        || FailureKind::Invalid.with(format!("'{}' is invalid: {SYNTAX_HINT}", quote(text)));
    let (check_and_target, until) = match text.split_once(":until=") {
        Some((check_and_target, time)) => (
            check_and_target,
            Some(parse_expiry(time).ok_or_else(invalid)?),
        ),
        None => (text, None),
    };
    let (check_name, target) = check_and_target
        .split_once(':')
        .map_or((check_and_target, None), |(check_name, target)| {
            (check_name, Some(target))
        });
    let Some(check) = Check::from_name(check_name) else {
        return Err(FailureKind::Invalid.with(format!(
            "'{}' is not a check: use a name that `kraftd status` prints in brackets",
            quote(check_name)
        )));
    };

    let target = match target.map(|target| target.split_once('=')) {
        None => RuleTarget::All,
        Some(Some(("broker", id))) if !check.has_trait(CheckTrait::OfTopics) => RuleTarget::Broker(
            NodeId(id.parse().ok().filter(|id| *id >= 0).ok_or_else(invalid)?),
        ),
        Some(Some(("topic", pattern))) if check.has_trait(CheckTrait::OfTopics) => {
            RuleTarget::Topics(parse_topic_pattern(pattern).ok_or_else(invalid)?)
        }
        Some(Some((kind @ ("broker" | "topic"), _))) => {
            let message = format!("{check} is not about single {kind}s");
            return Err(FailureKind::Invalid.with(message));
        }
        Some(_) => return Err(invalid()),
    };
    Ok(AcceptanceRule {
        check,
        target,
        expires_at: until,
    })
}

/// Compiles a topic name in which `*` stands for any characters. `None` if the pattern is invalid.
fn parse_topic_pattern(pattern: &str) -> Option<Regex> {
    let is_valid =
        |character: char| character.is_ascii_alphanumeric() || "._-*".contains(character);
    if pattern.is_empty() || !pattern.chars().all(is_valid) {
        return None;
    }

    let parts = Vec::from_iter(pattern.split('*').map(regex::escape));
    Regex::new(&format!("^{}$", parts.join(".*"))).ok()
}

/// Parses the date or time at which a rule expires. It is in UTC unless it has an offset. A
/// duration is not allowed: it would start again with each command, so the rule would never expire.
fn parse_expiry(text: &str) -> Option<Timestamp> {
    let parse_as_utc = || {
        let date_time = text.parse::<DateTime>().ok()?;
        TimeZone::UTC.to_timestamp(date_time).ok()
    };
    let time = text.parse().ok().or_else(parse_as_utc)?;
    Some(Timestamp(time.as_millisecond()))
}

impl Acceptance {
    /// The targets of the rules for this check that have not expired.
    fn active_targets(&self, check: Check, now: Timestamp) -> impl Iterator<Item = &RuleTarget> {
        let rules = self.rules.iter().filter(move |rule| {
            rule.check == check && rule.expires_at.is_none_or(|expiry| now < expiry)
        });
        rules.map(|rule| &rule.target)
    }

    /// Whether the check has rules, and all of them accept only certain topics.
    pub(super) fn accepts_only_some_topics(&self, check: Check, now: Timestamp) -> bool {
        let mut targets = self.active_targets(check, now).peekable();
        targets.peek().is_some() && targets.all(|target| matches!(target, RuleTarget::Topics(_)))
    }

    /// For each rule that accepts nothing although its check has a finding, a note that tells the
    /// user why.
    pub fn ineffective_rule_notes(&self, verdict: &Verdict, now: Timestamp) -> BTreeSet<String> {
        let note_for = |rule: &AcceptanceRule| {
            let check = rule.check;
            let is_of_check = |finding: &&Finding| finding.check == check;
            let finding = verdict.findings().iter().find(is_of_check)?;
            if verdict
                .accepted()
                .iter()
                .any(|accepted| accepted.check == check)
            {
                return None;
            }

            let why = match rule.target {
                _ if rule.expires_at.is_some_and(|expiry| expiry <= now) => "has expired",
                RuleTarget::Topics(_) => "matches none of its topics; only * is a wildcard",
                RuleTarget::Broker(_) if finding.brokers.is_empty() => {
                    "names a broker, but the finding is not about a broker"
                }
                RuleTarget::Broker(_) if may_accept(finding) => {
                    "does not name all nodes of the finding"
                }
                RuleTarget::All | RuleTarget::Broker(_) => {
                    "cannot accept a Critical or Unknown finding"
                }
            };
            Some(format!("the rule for {check} {why}"))
        };
        self.rules.iter().filter_map(note_for).collect()
    }

    pub(super) fn accepts_topic(&self, check: Check, topic: &str, now: Timestamp) -> bool {
        self.active_targets(check, now)
            .any(|target| matches!(target, RuleTarget::Topics(pattern) if pattern.is_match(topic)))
    }

    /// Whether the rules accept the finding: its whole check, all its brokers, or all its topics.
    pub(super) fn accepts(&self, finding: &Finding, now: Timestamp) -> bool {
        let targets = || self.active_targets(finding.check, now);
        let names_broker = |id| {
            targets()
                .any(|target| matches!(target, RuleTarget::Broker(target_id) if target_id == id))
        };
        let names_topic = |topic: &Arc<str>| self.accepts_topic(finding.check, topic, now);

        let names_whole_check = targets().any(|target| matches!(target, RuleTarget::All));
        let names_all_brokers = !finding.brokers.is_empty()
            && finding.controller.is_none()
            && finding.brokers.iter().all(names_broker);
        let names_all_topics =
            || !finding.topics.is_empty() && finding.topics.iter().all(names_topic);
        (names_whole_check || names_all_brokers || names_all_topics()) && may_accept(finding)
    }
}

/// Whether any rule is allowed to accept the finding. The severities `Critical` (an outage) and
/// `Unknown` (missing evidence) can never be accepted.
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
                brokers: vec![NodeId(1), NodeId(2)],
                ..Finding::with_severity(Check::DiskFilling, severity, "", "")
            };
            assert_eq!(
                text.parse::<Acceptance>().unwrap().accepts(&finding, noon),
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
