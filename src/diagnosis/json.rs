//! The document of `/api/v1/status` and of `kraftd status --json`.

use std::collections::BTreeSet;

use kraftd_core::types::time::iso_time;
use serde_json::{Value, json};

use super::facts::condition::Condition;
use super::facts::counts::Counts;
use super::facts::listed::{Listed, names};
use super::facts::since::Since;
use super::finding::{Finding, Severity};
use super::remedies::explain::Explanation;
use super::remedies::{Bootstrap, Connection, Shared};
use super::verdict::Verdict;
use crate::json_stream::Json;

/// `source` has the keys that describe the source and its recent changes, as far as the caller
/// knows them.
pub fn document<'a>(
    verdict: &'a Verdict,
    counts: Option<&'a Counts>,
    connection: &'a Connection,
    source: &Value,
) -> Json<'a> {
    let image = counts.map(Counts::image);
    let at = Bootstrap::In(image, connection);
    let reasons = verdict.problems().flat_map(|problem| {
        let reason = |severity: Severity, text: &str, command: Option<String>| {
            json!({"severity": severity.key(), "text": text, "command": command})
        };
        let effects = problem.effects.iter();
        let effects = effects.map(move |it| reason(Severity::of(it.condition), &it.text, None));
        let command = problem.commands(at).next();
        std::iter::once(reason(problem.severity, &problem.text, command)).chain(effects)
    });
    let brokers = image.map(|image| {
        let fenced = image.brokers().values().filter(|it| it.fenced).count();
        json!({"total": image.brokers().len(), "fenced": fenced})
    });
    let partitions = counts.map(|counts| {
        let mut all = json!({"total": counts.image().partition_count()});
        for condition in Condition::ALL {
            all[condition.key()] = counts.of(condition).into();
        }
        all
    });
    let affected = verdict
        .affected
        .as_ref()
        .map_or(Value::Null.into(), |lists| {
            let keys = Condition::ALL.into_iter().map(Condition::key);
            Json::object(keys.zip(lists.iter().map(names)))
        });
    let explanations = verdict
        .explanations
        .iter()
        .map(move |it| explanation(it, at));
    let mut lists = verdict.affected.iter().flatten();
    let short = json!({
        "clusterId": source["clusterId"],
        "nodeId": source["nodeId"],
        "version": env!("CARGO_PKG_VERSION"),
        "started": source["started"],
        "state": source["state"],
        "ready": source["ready"],
        "complete": source["complete"] == true,
        "verdict": verdict.severity.key(),
        "summary": verdict.summary,
        "reasons": Value::from_iter(reasons),
        "provenance": source["provenance"],
        "brokers": brokers,
        "topics": image.map(|it| json!({"total": it.topic_count()})),
        "partitions": partitions,
        "assumedMinIsr": counts.and_then(|it| it.default_min_isr.assumed()),
        "findings": null,
        "affected": null,
        "truncated": lists.any(Listed::is_cut),
        "explanations": null,
        "sharedRemedies": shared(verdict, at),
        "recentChanges": source["recentChanges"],
        "accepted": Value::from_iter(verdict.accepted.iter().map(accepted)),
        "mode": verdict.mode.as_ref().map(ToString::to_string),
        "checked": verdict.coverage.checked,
        "notCovered": verdict.not_covered_line(),
        "unchecked": verdict.gaps,
        "uncheckedChecks": Value::from_iter(verdict.unchecked.iter().map(|check| check.name())),
    });
    let findings = Json::array(verdict.findings.iter().map(move |it| finding(it, at)));
    let explanations = ("explanations", Json::array(explanations));
    Json::with(
        short,
        [("findings", findings), ("affected", affected), explanations],
    )
}

fn accepted(finding: &Finding) -> Value {
    json!({"check": finding.check.name(), "severity": finding.severity.key(), "text": finding.text})
}

fn shared(verdict: &Verdict, at: Bootstrap<'_>) -> Value {
    let entry = |shared: &Shared<'_>| {
        json!({
            "text": shared.sentence(),
            "command": shared.command(at),
            "action": shared.first.action.name(),
            "mayLose": shared.first.may_lose.key(),
            "partitions": Value::from_iter(shared.partitions.iter().map(|it| it.0.to_string())),
        })
    };
    verdict.shared_remedies().iter().map(entry).collect()
}

fn time(since: Option<Since>) -> Option<String> {
    since.map(|it| iso_time(it.time))
}

fn finding<'a>(finding: &'a Finding, at: Bootstrap<'a>) -> Json<'a> {
    let effects = finding.effects.iter().map(
        |it| json!({"state": it.condition.key(), "count": it.partitions.count, "text": it.text}),
    );
    let short = json!({
        "check": finding.check.name(),
        "severity": finding.severity.key(),
        "since": time(finding.since),
        "sinceExact": finding.since.map(|it| it.is_exact),
        "absentSince": finding.absent_since.map(iso_time),
        "text": finding.text,
        "effects": Value::from_iter(effects),
        "advice": finding.advice,
        "commands": null,
        "actions": BTreeSet::from_iter(finding.remedies.iter().map(|it| it.action.name())),
        "brokers": finding.brokers,
        "controller": finding.controller,
        "topics": null,
        "partitions": null,
    });
    let topics = Json::array(finding.topics.iter().map(|it| Json::Text(it)));
    Json::with(
        short,
        [
            ("commands", Json::array(finding.commands(at))),
            ("topics", topics),
            (
                "partitions",
                Json::array(finding.partitions.iter().map(ToString::to_string)),
            ),
        ],
    )
}

fn explanation(explained: &Explanation, at: Bootstrap<'_>) -> Value {
    let replicas = explained.replicas.iter();
    let replicas = replicas.map(|(id, text)| json!({"broker": id, "text": text}));
    let remedies = explained.remedies.iter();
    let remedies = remedies.map(|it| {
        json!({
            "text": it.sentence(),
            "command": it.command(at),
            "action": it.action.name(),
            "mayLose": it.may_lose.key(),
        })
    });
    json!({
        "partition": explained.partition.to_string(),
        "state": explained.condition.key(),
        "since": time(explained.since),
        "sinceExact": explained.since.map(|it| it.is_exact),
        "after": explained.after,
        "text": explained.text,
        "replicas": Value::from_iter(replicas),
        "remedies": Value::from_iter(remedies),
    })
}
