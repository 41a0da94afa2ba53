//! The report as text and as JSON.

use std::collections::BTreeSet;

use kraftd_core::raft::RoleName;
use kraftd_core::types::Timestamp;
use kraftd_core::types::format::{list, span};
use kraftd_core::types::ids::base64url;
use kraftd_diagnosis::facts::members::{Controller, Quorum};
use kraftd_diagnosis::facts::quorum::MetadataReplica;
use kraftd_diagnosis::facts::voter::{Implementation, VoterFacts};
use kraftd_diagnosis::remedies::Bootstrap;
use kraftd_diagnosis::{Check, Finding};
use serde_json::{Value, json};

use crate::cli::terminal::Text;
use crate::inspection::tree::iso_time;
use crate::runtime::observer::Observer;

/// Heading and JSON key of each column.
const CONTROLLER_COLUMNS: [(&str, &str); 12] = [
    ("NODE", "id"),
    ("ADDRESS", "address"),
    ("DIRECTORY", "directoryId"),
    ("VOTER", "isVoter"),
    ("ROLE", "role"),
    ("RUNS", "implementation"),
    ("EPOCH", "epoch"),
    ("LEADER", "leaderId"),
    ("COMMITTED", "highWatermark"),
    ("LOG END", "logEndOffset"),
    ("LAG", "lag"),
    ("LAG TIME", "lagMs"),
];
const OBSERVER_COLUMNS: [(&str, &str); 7] = [
    ("NODE", "id"),
    ("KIND", "kind"),
    ("DIRECTORY", "directoryId"),
    ("LOG END", "logEndOffset"),
    ("LAG", "lag"),
    ("LAG TIME", "lagMs"),
    ("LAST FETCH", "lastContactMs"),
];

/// The report as JSON. `now` is in milliseconds since 1970.
pub(super) fn json(
    quorum: &Quorum<'_>,
    findings: &[Finding],
    at: Bootstrap<'_>,
    now: i64,
) -> Value {
    let members = quorum.members.iter();
    let controllers = members.map(|member| controller_json(quorum, member));
    let observers = quorum
        .observers
        .iter()
        .map(|node| observer_json(quorum, node));
    let findings = findings.iter().map(|finding| {
        json!({
            "check": finding.check.name(),
            "node": finding.controller,
            "what": finding.text,
            "advice": finding.advice.to_string(),
            "commands": Vec::from_iter(finding.commands(at)),
        })
    });

    json!({
        "timestamp": now,
        "clusterId": quorum.cluster_id,
        "leaderId": quorum.leader().and_then(VoterFacts::leader).map(|id| id.0),
        "epoch": quorum.most_current_view().and_then(VoterFacts::epoch),
        "highWatermark": quorum.most_current_view().and_then(VoterFacts::high_watermark),
        "isDynamic": quorum.is_dynamic(),
        "controllers": Value::from_iter(controllers),
        "observers": Value::from_iter(observers),
        "findings": Value::from_iter(findings),
        "denied": denied_operations(quorum),
        "isOutside": quorum.is_outside_network,
    })
}

fn controller_json<'a>(quorum: &Quorum<'a>, member: &Controller<'a>) -> Value {
    let view = member.view;
    let progress = member.progress;
    let role = quorum.role(member);
    let direct = if quorum.is_forwarded() { None } else { view };
    let unreachable = (!quorum.is_outside_network).then_some("unreachable");
    let voters = view.map(|view| &view.voters).filter(|all| !all.is_empty());

    json!({
        "id": member.id.0,
        "address": member.address.as_ref().map(ToString::to_string),
        "directoryId": member.directory().map(base64url),
        "isVoter": (!quorum.voters.is_empty()).then_some(member.voter.is_some()),
        "error": member.error,
        "role": view.map_or(unreachable, |_| role.as_ref().map(RoleName::as_str)),
        "implementation": direct.and_then(VoterFacts::implementation).map(Implementation::name),
        "epoch": view.and_then(VoterFacts::epoch),
        "leaderId": view.and_then(VoterFacts::leader).map(|id| id.0),
        "highWatermark": view.and_then(VoterFacts::high_watermark),
        "voters": voters.map(|all| Value::from_iter(all.iter().map(|voter| voter.key.id.0))),
        "logEndOffset": member.log_end(),
        "lag": progress.and_then(|replica| replica.lag),
        "lagMs": progress.and_then(|replica| replica.caught_up_age_ms),
        "lastContactMs": member.silent_ms,
    })
}

/// One observer as JSON. A Java leader does not report what kind of node fetches, so the kind is
/// then inferred from the id.
fn observer_json(quorum: &Quorum<'_>, progress: &MetadataReplica) -> Value {
    let kind = match progress.key.id {
        id if quorum.members.iter().any(|member| member.id == id) => "controller",
        id if id.0 >= Observer::FIRST_ID => "observer",
        // The leader lists a removed voter for five minutes after its last fetch.
        id if quorum.is_broker(id) == Some(false) => "observer",
        _ => "broker",
    };

    let directory = Some(progress.key.directory).filter(|id| !id.is_nil());
    json!({
        "id": progress.key.id.0,
        "kind": kind,
        "directoryId": directory.map(base64url),
        "logEndOffset": progress.log_end,
        "lag": progress.lag,
        "lagMs": progress.caught_up_age_ms,
        "lastContactMs": progress.fetch_age_ms,
    })
}

fn denied_operations(quorum: &Quorum<'_>) -> Vec<&'static str> {
    let views = quorum.views.iter();
    let operations = views.flat_map(|(_, view)| &view.denied_operations);
    Vec::from_iter(BTreeSet::from_iter(operations.copied()))
}

/// The hint that this command may run outside the cluster's network. It is empty if the controllers
/// cannot reach each other either, which the location of this command does not explain.
fn outside_network_hint(quorum: &Quorum<'_>, findings: &[Finding]) -> &'static str {
    let is_missed = |found: &Finding| match found.check {
        Check::UnreachableEndpoint => true,
        Check::Unreachable => found.controller.is_some() && quorum.leader().is_none(),
        _ => false,
    };
    if findings.iter().any(is_missed) {
        ""
    } else {
        " That is normal behind a port-forward; otherwise check advertised.listeners."
    }
}

pub(super) fn text(
    mut out: Text,
    quorum: &Quorum<'_>,
    findings: &[Finding],
    at: Bootstrap<'_>,
    now: i64,
) -> String {
    // The text takes its values from the JSON document, so that both agree.
    let report = json(quorum, findings, at, now);
    let [cluster, leader, epoch, high_watermark] =
        ["clusterId", "leaderId", "epoch", "highWatermark"].map(|key| format_cell(&report, key));
    let time = iso_time(Timestamp(now));
    let kind = match quorum.is_dynamic() {
        Some(true) => ", dynamic quorum",
        Some(false) => ", static quorum",
        None => "",
    };
    let state = format!("epoch {epoch}, high watermark {high_watermark}{kind}");

    let headline = match (quorum.most_current_view(), quorum.leader()) {
        (None, _) => format!("No controller could be queried at {time}"),
        (_, None) if findings.iter().any(|found| found.check == Check::Denied) => {
            format!("Cluster {cluster} at {time}: leader unknown, {state}")
        }
        (_, None) if quorum.is_outside_network => {
            format!("Cluster {cluster} at {time}: no leader reached, {state}")
        }
        (_, None) => format!("Cluster {cluster} at {time}: no leader found, {state}"),
        _ => format!("Cluster {cluster} at {time}: leader {leader}, {state}"),
    };
    out.prose(0, &headline);

    write_table(&mut out, &CONTROLLER_COLUMNS, &report["controllers"]);
    write_table(&mut out, &OBSERVER_COLUMNS, &report["observers"]);
    out.row("");

    for finding in findings {
        let title = format!("{}:", finding.check);
        out.titled(finding.severity, &title, &finding.text);
        out.prose(2, &finding.advice.to_string());
        for command in finding.commands(at) {
            out.command(4, &command);
        }
    }
    if !findings.iter().any(Finding::is_problem) {
        let all_clear = if quorum.is_outside_network {
            "The leader reports that all voters are fetching."
        } else {
            "No problems in the quorum. `kraftd status` checks brokers and partitions."
        };
        out.prose(0, all_clear);
    }

    // The last lines say what the report lacks.
    if quorum.is_forwarded() {
        let gap = "Not checked: each voter's own view of the quorum. This is only the leader's \
                   report, forwarded by a broker.";
        out.prose(0, gap);
    } else if quorum.is_outside_network {
        let members = quorum.members.iter();
        let addresses = list(members.filter_map(|member| member.address.as_ref()));
        let hint = outside_network_hint(quorum, findings);
        let gap = format!("no advertised address works from here ({addresses}).{hint}");
        out.prose(0, &format!("The report is incomplete: {gap}"));
    }
    let denied = denied_operations(quorum).join(", ");
    if !denied.is_empty() {
        let gap = format!("this principal lacks {denied} on the cluster.");
        out.prose(0, &format!("The report is incomplete: {gap}"));
    }
    out.out
}

fn format_cell(row: &Value, key: &str) -> String {
    match &row[key] {
        Value::Null => "-".to_owned(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::String(text) => text.clone(),
        value if key.ends_with("Ms") => span(value.as_u64().unwrap_or(0)),
        value => value.to_string(),
    }
}

/// Writes a table, or nothing if there are no rows.
fn write_table<const N: usize>(out: &mut Text, columns: &[(&str, &str); N], rows: &Value) {
    let Some(rows) = rows.as_array().filter(|rows| !rows.is_empty()) else {
        return;
    };

    let mut cells = vec![columns.map(|(heading, _)| heading.to_owned())];
    for row in rows {
        cells.push(columns.map(|(_, key)| format_cell(row, key)));
    }
    out.table(&cells);
}
