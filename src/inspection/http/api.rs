//! The JSON documents of the health checks and of `/api/v1`.

use std::sync::Arc;

use hyper::StatusCode;
use kraftd_core::node::{Replica, Status};
use kraftd_core::types::NodeId;
use kraftd_core::types::ids::base64url;
use kraftd_diagnosis::json::status_document;
use kraftd_diagnosis::remedies::Connection;
use kraftd_diagnosis::{Scope, Subject, diagnose, health};
use serde_json::{Value, json};

use super::document;
use super::facts::Facts;
use super::query::Query;
use super::reader::Reader;
use super::response::{self, Error, Response};
use super::workers::Workers;
use crate::inspection::source::client_changes::RecentChanges;
use crate::inspection::source::live::Live;
use crate::inspection::tree::{Provenance, iso_time};

/// The response of a health check, which fails if its body has a `reason`.
fn probe(body: &Value) -> Response {
    match body["reason"] {
        Value::Null => response::json(StatusCode::OK, body),
        _ => response::json(StatusCode::SERVICE_UNAVAILABLE, body),
    }
}

/// The response of `/livez`. `reader` is `None` while the node starts.
pub(super) fn live(reader: Option<&Reader>) -> Response {
    let status = reader.map(|reader| reader.live.status_now());
    let reason = status.and_then(|(status, now)| health::why_not_live(&status, now));
    probe(&json!({"live": reason.is_none(), "reason": reason}))
}

/// The response of `/readyz`. `reader` is `None` while the node starts, and `starting` is the
/// reason then.
pub(super) fn ready(reader: Option<&Reader>, starting: String) -> Response {
    let (state, reason) = match reader {
        None => ("starting".to_owned(), Some(starting)),
        Some(Reader { live, .. }) => {
            let (status, now) = live.status_now();
            let applied = Provenance::of(&live.published()).applied();
            let reason = health::why_not_ready(&status, applied, now);
            (status.role.to_string(), reason)
        }
    };
    probe(&json!({"ready": reason.is_none(), "state": state, "reason": reason}))
}

/// The response of `/api/v1/status`.
pub(super) fn status(
    facts: &Facts,
    live: &Live,
    query: &Query,
    downloads: &Workers,
) -> Result<Response, Error> {
    let scope = match (query.get("topic"), query.read("broker", str::parse)?) {
        (None, None) => Scope::Cluster,
        (Some(name), None) => Scope::Topic(name),
        (None, Some(id)) => Scope::Broker(NodeId(id)),
        (Some(_), Some(_)) => return Err(Error::invalid("Give either 'topic' or 'broker'.")),
    };
    let subject = Subject {
        scope,
        lists_all: query.flag("all")?,
        ..facts.seen.subject()
    };
    if let Some(sentence) = subject.why_scope_invalid() {
        return Err(Error::not_found(sentence));
    }

    let status = &facts.status;
    let changes = facts.recent_changes(live, scope);
    let mut source = facts.seen.source_keys();
    source["nodeId"] = status.node_id.0.into();
    source["started"] = iso_time(status.started_at).into();
    source["state"] = status.role.as_str().into();
    source["ready"] = facts.seen.why_not_ready().is_none().into();
    source["recentChanges"] = changes.as_ref().map(RecentChanges::json).into();

    let verdict = diagnose(&subject, &facts.acceptance);
    let counts = Arc::clone(&facts.seen.metadata.counts);
    document::respond(downloads, move |out| {
        status_document(&verdict, Some(&counts), Connection::UNKNOWN, &source).write_line(out)
    })
}

/// The document of `/api/v1/quorum`.
pub(super) fn quorum(status: &Status) -> Value {
    let replicas = |all: &[Replica]| Value::from_iter(all.iter().map(|node| replica(status, node)));
    let election = status.last_election.map(|last| {
        let time = iso_time(last.ended_at);
        json!({"epoch": last.epoch.0, "time": time, "durationMs": last.duration_ms})
    });

    // With broker access only, this node has no metadata log.
    let has_log = status.broker_access_state.is_none();
    json!({
        "clusterId": status.cluster_id,
        "nodeId": status.node_id.0,
        "time": iso_time(status.at),
        "state": status.role.as_str(),
        "epoch": status.epoch.0,
        "leaderId": status.leader.map(|id| id.0),
        "since": iso_time(status.leader_since),
        "lastElection": election,
        "kraftVersion": status.kraft_version,
        "highWatermark": status.high_watermark.map(|offset| offset.0),
        "logStartOffset": has_log.then_some(status.log_start.0),
        "logEndOffset": has_log.then_some(status.log_end.0),
        "voters": replicas(&status.voters),
        "observers": replicas(&status.observers),
    })
}

fn replica(status: &Status, replica: &Replica) -> Value {
    let fault = health::replica_fault(status, replica).map(|fault| {
        json!({"state": fault.state.label(), "since": iso_time(fault.since), "error": fault.error})
    });

    json!({
        "id": replica.id.0,
        "directoryId": base64url(replica.directory_id),
        "address": replica.address,
        "logEndOffset": replica.log_end.map(|offset| offset.0),
        "lag": health::reported_progress(status, replica).lag,
        "lagMs": health::lag_ms(status, replica),
        "lastFetch": replica.last_fetch.map(iso_time),
        "lastCaughtUp": replica.last_caught_up.map(iso_time),
        "fault": fault,
    })
}
