//! The document of `/api/v1/status` and of `kraftd status --json`.

use serde_json::{Value, json};

use super::condition::Condition;
use super::counts::Counts;
use super::explain::Explanation;
use super::finding::{Finding, Severity};
use super::survey::Listed;
use super::timeline::Since;
use super::verdict::Verdict;
use crate::image::Image;
use crate::types::time::iso_time;

/// The keys that describe the source are `null`; the caller sets those that it knows.
pub fn document(verdict: &Verdict, counts: Option<&Counts>) -> Value {
    let image = counts.map(Counts::image);
    let reasons = verdict.problems().flat_map(|it| {
        let reason = |severity: Severity, text: &str, command: Option<&String>| {
            json!({"severity": severity.key(), "text": text, "command": command})
        };
        let effects = it.effects.iter();
        let effects = effects.map(move |it| reason(Severity::of(it.condition), &it.text, None));
        std::iter::once(reason(it.severity, &it.text, it.commands(image).first())).chain(effects)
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
    let affected = verdict.affected.as_ref().map(|lists| {
        let keys = Condition::ALL.into_iter().map(Condition::key);
        Value::from_iter(keys.zip(lists.iter().map(names)))
    });
    let explanations = verdict.explanations.iter().map(|it| explanation(it, image));
    let mut lists = verdict.affected.iter().flatten();
    json!({
        "clusterId": null,
        "nodeId": null,
        "version": env!("CARGO_PKG_VERSION"),
        "started": null,
        "state": null,
        "ready": null,
        "complete": false,
        "verdict": verdict.severity.key(),
        "summary": verdict.summary,
        "reasons": Value::from_iter(reasons),
        "provenance": null,
        "brokers": brokers,
        "topics": image.map(|it| json!({"total": it.topic_count()})),
        "partitions": partitions,
        "assumedMinIsr": counts.and_then(|it| it.default_min_isr.assumed()),
        "findings": Value::from_iter(verdict.findings.iter().map(|it| finding(it, image))),
        "affected": affected,
        "truncated": lists.any(|it| it.count > it.first.len()),
        "explanations": Value::from_iter(explanations),
    })
}

pub(super) fn names(listed: &Listed) -> Value {
    listed.first.iter().map(ToString::to_string).collect()
}

fn time(since: Option<Since>) -> Option<String> {
    since.map(|it| iso_time(it.time))
}

fn finding(it: &Finding, image: Option<&Image>) -> Value {
    let effects = it.effects.iter().map(
        |it| json!({"state": it.condition.key(), "count": it.partitions.count, "text": it.text}),
    );
    json!({
        "check": it.check,
        "severity": it.severity.key(),
        "since": time(it.since),
        "sinceExact": it.since.map(|it| it.is_exact),
        "text": it.text,
        "effects": Value::from_iter(effects),
        "advice": it.advice,
        "commands": it.commands(image),
        "brokers": it.brokers,
        "controller": it.controller,
        "topics": it.topics,
    })
}

fn explanation(it: &Explanation, image: Option<&Image>) -> Value {
    let replicas = it.replicas.iter();
    let replicas = replicas.map(|(id, text)| json!({"broker": id, "text": text}));
    let remedies = it.remedies.iter();
    let remedies = remedies.map(|it| json!({"text": it.sentence(), "command": it.command(image)}));
    json!({
        "partition": it.partition.to_string(),
        "state": it.condition.key(),
        "since": time(it.since),
        "sinceExact": it.since.map(|it| it.is_exact),
        "after": it.after,
        "text": it.text,
        "replicas": Value::from_iter(replicas),
        "remedies": Value::from_iter(remedies),
    })
}
