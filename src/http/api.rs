//! The JSON documents of the health checks and of `/api/v1`.

use hyper::StatusCode;
use serde_json::{Value, json};

use super::counts::Condition;
use super::health;
use super::reader::Reader;
use super::response::{self, Response};
use super::verdict::{Facts, Verdict};
use crate::net::wall_clock;
use crate::node::{Replica, Status};
use crate::observe::{Leaf, Provenance, iso_time};
use crate::types::ids::base64url;

pub(super) const STARTING: &str = "This node is starting: it reads its log and snapshot. An \
    observer first needs a response of a controller; its log has the errors.";

fn probe(body: &Value) -> Response {
    match body["reason"] {
        Value::Null => response::json(StatusCode::OK, body),
        _ => response::json(StatusCode::SERVICE_UNAVAILABLE, body),
    }
}

/// `/livez`. `reader` is `None` while the node starts.
pub(super) fn live(reader: Option<&Reader>) -> Response {
    let reason = reader.and_then(|it| health::why_not_live(&it.live.status(), wall_clock()));
    probe(&json!({"live": reason.is_none(), "reason": reason}))
}

/// `/readyz`. `reader` is `None` while the node starts.
pub(super) fn ready(reader: Option<&Reader>) -> Response {
    let (state, reason) = match reader {
        None => ("starting", Some(STARTING.to_owned())),
        Some(Reader { live, .. }) => {
            let (status, applied) = (live.status(), Provenance::of(&live.published()));
            (
                status.role,
                health::why_not_ready(&status, applied, wall_clock()),
            )
        }
    };
    probe(&json!({"ready": reason.is_none(), "state": state, "reason": reason}))
}

/// `/api/v1/status`
pub(super) fn status(facts: &Facts) -> Value {
    let Facts {
        status, metadata, ..
    } = facts;
    let (image, verdict) = (&metadata.image, Verdict::of(facts));
    let reasons = verdict
        .reasons
        .iter()
        .map(|it| json!({"severity": it.severity.key(), "text": it.text, "command": it.command}));
    let mut partitions = json!({"total": image.partition_count()});
    for condition in Condition::ALL {
        partitions[condition.key()] = metadata.counts.of(condition).into();
    }
    let fenced = image.brokers().values().filter(|it| it.fenced).count();
    json!({
        "clusterId": status.cluster_id,
        "nodeId": status.node_id.0,
        "version": env!("CARGO_PKG_VERSION"),
        "started": iso_time(status.started),
        "state": status.role,
        "ready": facts.why_not_ready().is_none(),
        "complete": status.incomplete.is_none(),
        "verdict": verdict.severity.key(),
        "summary": verdict.summary,
        "reasons": Value::from_iter(reasons),
        "provenance": Leaf::Provenance(metadata.provenance).json(false),
        "brokers": {"total": image.brokers().len(), "fenced": fenced},
        "topics": {"total": image.topic_count()},
        "partitions": partitions,
        "assumedMinIsr": metadata.counts.default_min_isr.assumed(),
    })
}

/// `/api/v1/quorum`
pub(super) fn quorum(status: &Status) -> Value {
    let replicas = |all: &[Replica]| Value::from_iter(all.iter().map(|it| replica(status, it)));
    let election = status.last_election.map(
        |it| json!({"epoch": it.epoch.0, "time": iso_time(it.ended), "durationMs": it.duration_ms}),
    );
    json!({
        "clusterId": status.cluster_id,
        "nodeId": status.node_id.0,
        "time": iso_time(status.at),
        "state": status.role,
        "epoch": status.epoch.0,
        "leaderId": status.leader.map(|it| it.0),
        "since": iso_time(status.leader_since),
        "lastElection": election,
        "kraftVersion": status.kraft_version,
        "highWatermark": status.high_watermark.map(|it| it.0),
        "logStartOffset": status.log_start.0,
        "logEndOffset": status.log_end.0,
        "voters": replicas(&status.voters),
        "observers": replicas(&status.observers),
    })
}

fn replica(status: &Status, replica: &Replica) -> Value {
    let fault = health::fault(status, replica)
        .map(|it| json!({"state": it.state, "since": iso_time(it.since), "error": it.error}));
    json!({
        "id": replica.id.0,
        "directoryId": base64url(replica.directory_id),
        "address": replica.address,
        "logEndOffset": replica.log_end.map(|it| it.0),
        "lag": health::lag(status, replica),
        "lagMs": health::lag_ms(status, replica),
        "lastFetch": replica.last_fetch.map(iso_time),
        "lastCaughtUp": replica.last_caught_up.map(iso_time),
        "fault": fault,
    })
}
