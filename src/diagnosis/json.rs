//! The JSON document of `/api/v1/status` and of `kraftd status --json`.

use std::collections::BTreeSet;

use kraftd_core::types::time::iso_time;
use serde_json::{Value, json};

use super::facts::condition::Condition;
use super::facts::counts::Counts;
use super::facts::listed::{PartitionList, partition_names_json};
use super::facts::since::Since;
use super::finding::{Finding, Severity};
use super::remedies::explain::Explanation;
use super::remedies::{Bootstrap, Connection, SharedRemedy};
use super::verdict::Verdict;
use crate::json_stream::Json;

/// Builds the status document. `source` is a JSON object from which keys such as `clusterId`,
/// `provenance` and `recentChanges` are copied. A key that it lacks becomes null, or false for
/// `complete`.
pub fn status_document<'a>(
    verdict: &'a Verdict,
    counts: Option<&'a Counts>,
    connection: &'a Connection,
    source: &Value,
) -> Json<'a> {
    let image = counts.map(Counts::image);
    let bootstrap = Bootstrap::Address(image, connection);

    let brokers = image.map(|image| {
        let fenced_count = image
            .brokers()
            .values()
            .filter(|broker| broker.fenced)
            .count();
        json!({"total": image.brokers().len(), "fenced": fenced_count})
    });
    let partitions = counts.map(|counts| {
        let mut totals = json!({"total": counts.image().partition_count()});
        for condition in Condition::ALL {
            totals[condition.key()] = counts.partition_count_in(condition).into();
        }
        totals
    });

    let affected_partitions =
        verdict
            .affected_partitions
            .as_ref()
            .map_or(Value::Null.into(), |lists| {
                let keys = Condition::ALL.into_iter().map(Condition::key);
                Json::object(keys.zip(lists.iter().map(partition_names_json)))
            });
    let explanations = verdict
        .explanations
        .iter()
        .map(move |explanation| explanation_json(explanation, bootstrap));

    // The values that can be long are null here. `with_streamed_values` fills them in while the
    // JSON is written.
    let mut affected_lists = verdict.affected_partitions.iter().flatten();
    let unstreamed_fields = json!({
        "clusterId": source["clusterId"],
        "nodeId": source["nodeId"],
        "version": env!("CARGO_PKG_VERSION"),
        "started": source["started"],
        "state": source["state"],
        "ready": source["ready"],
        "complete": source["complete"] == true,
        "verdict": verdict.severity.key(),
        "summary": verdict.summary,
        "reasons": reasons_json(verdict, bootstrap),
        "provenance": source["provenance"],
        "brokers": brokers,
        "topics": image.map(|image| json!({"total": image.topic_count()})),
        "partitions": partitions,
        "assumedMinIsr": counts.and_then(|counts| counts.default_min_isr.assumed_static_value()),
        "findings": null,
        "affected": null,
        "truncated": affected_lists.any(PartitionList::is_cut),
        "explanations": null,
        "sharedRemedies": shared_remedies_json(verdict, bootstrap),
        "recentChanges": source["recentChanges"],
        "accepted": Value::from_iter(verdict.accepted.iter().map(accepted_json)),
        "mode": verdict.protections_off,
        "checked": verdict.checked_areas,
        "notCovered": verdict.not_covered_line(),
        "unchecked": verdict.gaps,
        "uncheckedChecks": Value::from_iter(verdict.unchecked.iter().map(|check| check.name())),
    });
    let findings = Json::array(
        verdict
            .findings
            .iter()
            .map(move |finding| finding_json(finding, bootstrap)),
    );
    let explanations = ("explanations", Json::array(explanations));
    Json::with_streamed_values(
        unstreamed_fields,
        [
            ("findings", findings),
            ("affected", affected_partitions),
            explanations,
        ],
    )
}

/// The value of the key `reasons`: a flat array with an item for each problem, followed by an item
/// for each of its effects.
fn reasons_json(verdict: &Verdict, bootstrap: Bootstrap<'_>) -> Value {
    let mut reasons = Vec::new();
    for problem in verdict.problems() {
        reasons.push(json!({
            "severity": problem.severity.key(),
            "text": problem.text,
            "command": problem.commands(bootstrap).next(),
        }));
        for effect in &problem.effects {
            let severity = Severity::of(effect.condition).key();
            reasons.push(json!({"severity": severity, "text": effect.text, "command": null}));
        }
    }
    Value::Array(reasons)
}

fn accepted_json(finding: &Finding) -> Value {
    json!({"check": finding.check.name(), "severity": finding.severity.key(), "text": finding.text})
}

fn shared_remedies_json(verdict: &Verdict, bootstrap: Bootstrap<'_>) -> Value {
    let remedy_json = |remedy: &SharedRemedy<'_>| {
        let partitions = remedy.partitions.iter().map(|(name, _)| name.to_string());
        json!({
            "text": remedy.sentence(),
            "command": remedy.command(bootstrap),
            "action": remedy.first_remedy.action.name(),
            "mayLose": remedy.first_remedy.may_lose.json_value(),
            "partitions": Value::from_iter(partitions),
        })
    };
    verdict.shared_remedies().iter().map(remedy_json).collect()
}

fn iso_start_time(since: Option<Since>) -> Option<String> {
    since.map(|since| iso_time(since.time))
}

fn finding_json<'a>(finding: &'a Finding, bootstrap: Bootstrap<'a>) -> Json<'a> {
    let effects = finding.effects.iter().map(|effect| {
        json!({
            "state": effect.condition.key(),
            "count": effect.partitions.count,
            "text": effect.text,
        })
    });
    let actions = finding.remedies.iter().map(|remedy| remedy.action.name());

    let unstreamed_fields = json!({
        "check": finding.check.name(),
        "severity": finding.severity.key(),
        "since": iso_start_time(finding.since),
        "sinceExact": finding.since.map(|since| since.is_exact),
        "absentSince": finding.absent_since.map(iso_time),
        "text": finding.text,
        "effects": Value::from_iter(effects),
        "advice": finding.advice.to_string(),
        "commands": null,
        "actions": BTreeSet::from_iter(actions),
        "brokers": finding.brokers,
        "controller": finding.controller,
        "topics": null,
        "partitions": null,
    });
    let topics = Json::array(finding.topics.iter().map(|topic| Json::Text(topic)));
    Json::with_streamed_values(
        unstreamed_fields,
        [
            ("commands", Json::array(finding.commands(bootstrap))),
            ("topics", topics),
            (
                "partitions",
                Json::array(finding.partitions.iter().map(ToString::to_string)),
            ),
        ],
    )
}

fn explanation_json(explanation: &Explanation, bootstrap: Bootstrap<'_>) -> Value {
    let replicas = explanation.replicas.iter();
    let replicas = replicas.map(|(id, text)| json!({"broker": id, "text": text}));
    let remedies = explanation.remedies.iter();
    let remedies = remedies.map(|remedy| {
        json!({
            "text": remedy.sentence(),
            "command": remedy.command(bootstrap),
            "action": remedy.action.name(),
            "mayLose": remedy.may_lose.json_value(),
        })
    });
    json!({
        "partition": explanation.partition.to_string(),
        "state": explanation.condition.key(),
        "since": iso_start_time(explanation.since),
        "sinceExact": explanation.since.map(|since| since.is_exact),
        "after": explanation.preceding_event,
        "text": explanation.text,
        "replicas": Value::from_iter(replicas),
        "remedies": Value::from_iter(remedies),
    })
}
