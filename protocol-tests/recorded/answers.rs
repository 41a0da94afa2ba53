//! Recorded requests of brokers and replicas, sent to a running kraftd in the same order: the
//! responses and records must equal those of Java's controller.
//!
//! Broker epochs, topic ids and ports differ in every run, and are paired. All other differences
//! must be listed in [`DIFFERENCES`] or [`RECORD_DIFFERENCES`].

use std::path::Path;

use kafka_protocol::messages::{ApiKey, ApiVersionsRequest};
use kafka_protocol::protocol::Decodable;
use kraftd_core::records::VersionedRecord;
use kraftd_harness::fixture::{Exchange, batches, exchanges, settings_of};
use kraftd_harness::process::{WAIT_MAX, poll};
use kraftd_test_support::fixtures;
use serde_json::{Value, json};

use super::compare::{Bindings, RECORD_RULES, Sent, change_all};
use crate::setup::controller::Kraftd;
use crate::setup::node::CLUSTER;
use crate::setup::requests::{heartbeat, registration};

/// The case that may differ only in the documentation of keys.
const DOCUMENTED: &str = "topic, one key, documented";

/// (API, cases, reason of the difference).
const DIFFERENCES: &[(&str, &[&str], &str)] = &[
    (
        "AlterPartition",
        &["recovery state unknown"],
        "Java fails and resigns; kraftd rejects the partition with INVALID_REQUEST",
    ),
    (
        "AlterUserScramCredentials",
        &[
            "empty salted password",
            "empty salted password among others",
        ],
        "Java fails; kraftd rejects the credential",
    ),
    (
        "AssignReplicasToDirs",
        &["a directory that the broker does not have"],
        "Java takes the replica offline; kraftd refuses the directory of a second process",
    ),
    (
        "BrokerRegistration",
        &["a broker's id below zero", "a broker's least id"],
        "Java registers it; kraftd rejects it",
    ),
    (
        "UnregisterBroker",
        &[
            "the broker below zero is unregistered",
            "the least broker is unregistered",
        ],
        "kraftd did not register it",
    ),
    (
        "ControllerRegistration",
        &["unknown security protocol", "a controller's id below zero"],
        "Java fails or registers it; kraftd responds with INVALID_REQUEST",
    ),
    (
        "UnregisterController",
        &["the controller below zero is unregistered"],
        "kraftd did not register it",
    ),
    (
        "DescribeConfigs",
        &[DOCUMENTED],
        "kraftd has no documentation of keys",
    ),
    (
        "DescribeConfigs",
        &["all loggers"],
        "kraftd has other loggers",
    ),
    (
        "DescribeUserScramCredentials",
        &["describe one user", "describe all users"],
        "Java's controller advertises it without a handler; kraftd responds like a broker",
    ),
    (
        "IncrementalAlterConfigs",
        &[
            "append without a value",
            "unknown operation",
            "a logger set without a value",
        ],
        "Java fails; kraftd rejects the value",
    ),
    (
        "IncrementalAlterConfigs",
        &[
            "set an unknown logger",
            "set an unknown logger to an unknown level",
            "set a logger of no name",
            "set ROOT",
            "delete ROOT",
            "delete an unknown logger",
            "a good and a bad one",
        ],
        "kraftd lists its loggers in the message",
    ),
    (
        "IncrementalAlterConfigs",
        &["broker 2, bad value", "all brokers, bad value"],
        "Java stores a value that no broker reads; kraftd rejects it (KIP-1256)",
    ),
    (
        "FetchSnapshot",
        &[
            "another topic",
            "another partition",
            "leader epoch too new",
            "leader epoch too old",
            "unknown snapshot",
            "the bootstrap snapshot",
            "position behind the end",
            "position below zero",
            "bytes below zero",
            "bytes zero",
            "no cluster id",
        ],
        "Java 4.4.0 cannot encode its own errors (their bytes are null) and responds with -1",
    ),
];

/// The intended differences of the records. A cancelled reassignment removes the last leader, which
/// only Java keeps as the last known leader until the next election.
const RECORD_DIFFERENCES: [&str; 2] = [
    "elections.log: batch 32.records[0].data.lastKnownElr: [7], nothing",
    "elections.log: batch 33.records[1].data.lastKnownElr: [], nothing",
];

/// The tables with a recording of Java's log.
const LOGS: [(&str, &str); 3] = [
    ("disks.tsv", "disks.log"),
    ("elections.tsv", "elections.log"),
    ("quotas-and-scram.tsv", "quotas-and-scram.log"),
];

/// The key of an API by its name.
fn key(api: &str) -> i16 {
    if api == "UnregisterController" {
        return 94;
    }
    let mut keys = (0..=100).filter_map(|key| ApiKey::try_from(key).ok());
    let key = keys.find(|key| format!("{key:?}").trim_end_matches("Key") == api);
    key.unwrap_or_else(|| panic!("unknown API {api}")) as i16
}

/// Removes what depends on the recorded cluster from a response.
fn adjust(api: &str, response: &mut Value) {
    match api {
        // These APIs also have the versions that a broker of 3.9 forwards.
        "ApiVersions" => change_all(response, "api_keys", &|apis| {
            for api in apis.as_array_mut().unwrap() {
                if [19, 20, 30, 31, 38, 39, 40]
                    .iter()
                    .any(|key| api["api_key"] == *key)
                {
                    api["min_version"] = 0.into();
                }
            }
        }),
        "DescribeQuorum" => {
            // The recorded broker was an observer; here it sends no fetches.
            change_all(response, "observers", &|observers| {
                let observers = observers.as_array_mut().unwrap();
                observers.retain(|it| it["replica_id"] != 2);
            });
            change_all(response, "current_voters", &|voters| {
                change_all(voters, "replica_directory_id", &|id| *id = Value::Null);
            });
        }
        // Keeps the digits of the first batch's base offset. That batch contains the records of the
        // bootstrap snapshot.
        "Fetch" => change_all(response, "records", &|records| {
            let digits = records.as_str().unwrap_or_default();
            *records = digits[..digits.len().min(16)].into();
        }),
        // The message contains the directory id of the running voter.
        "RemoveRaftVoter" => change_all(response, "error_message", &|message| {
            let text = message.as_str().unwrap_or_default();
            if let Some((before, rest)) = text.split_once("ReplicaKey(id=1, directoryId=") {
                *message = json!([before, rest.split_once(')').unwrap().1]);
            }
        }),
        _ => {}
    }
}

/// Sends one request and returns what is wrong with the response.
fn check(kraftd: &Kraftd, bindings: &mut Bindings, row: &Exchange) -> Vec<String> {
    let sent = Sent {
        api: row.api.clone(),
        version: row.version,
        body: row.request.clone(),
    };
    let body = sent.local_body(bindings);
    let Some(ours) = kraftd.call_key(key(&row.api), row.version, &body) else {
        return vec!["the connection is closed".to_owned()];
    };
    let (_, mut differences) = sent.compare(bindings, [&row.response, &ours], &adjust);
    let mut listed = DIFFERENCES.iter();
    if listed.any(|(api, cases, _)| *api == row.api && cases.contains(&row.case.as_str())) {
        if differences.is_empty() {
            return vec!["equal, remove it from DIFFERENCES".to_owned()];
        }
        differences.retain(|it| row.case == DOCUMENTED && !it.contains(".documentation: "));
        // Where Java fails, kraftd must have a reason.
        if sent
            .response(&ours)
            .to_string()
            .contains(r#""error_code":-1"#)
        {
            differences.push("UNKNOWN_SERVER_ERROR".to_owned());
        }
    }
    differences
}

/// Sends all requests of a table to a new controller and returns the unexpected differences: those
/// of the responses and, if Java's log was recorded too, those of the records.
fn replay(table: &str) -> Vec<String> {
    // The test sends no further heartbeats for broker 2.
    let session = "broker.session.timeout.ms=600000";
    let kraftd = Kraftd::start(&[session, &settings_of(table).join("\n")]);
    register_broker_2(&kraftd);
    let (mut bindings, rows) = (Bindings::default(), exchanges(table));
    assert!(!rows.is_empty(), "{table}");
    let port = kraftd.node.port;
    bindings.place(recorded_port(&rows).to_string(), port.to_string());
    let mut wrong = Vec::new();
    for row in rows {
        let found = check(&kraftd, &mut bindings, &row).into_iter();
        wrong.extend(found.map(|it| format!("{table}: {}, {}: {it}", row.api, row.case)));
    }
    if let Some((_, log)) = LOGS.iter().find(|(of, _)| *of == table) {
        let java = changes(&fixtures().join("4.4.0/answers").join(log));
        let ours = changes(&kraftd.stop().log());
        assert!(java.len() >= 20, "{log}");
        bindings.use_rules(RECORD_RULES);
        for at in 0..java.len().max(ours.len()) {
            let found = bindings.differences(&json!(java.get(at)), &json!(ours.get(at)));
            wrong.extend(found.iter().map(|it| format!("{log}: batch {at}{it}")));
        }

        for listed in RECORD_DIFFERENCES {
            if let Some(index) = wrong.iter().position(|found| found == listed) {
                wrong.remove(index);
            } else if listed.starts_with(log) {
                wrong.push(format!(
                    "equal, remove it from RECORD_DIFFERENCES: {listed}"
                ));
            }
        }
    }
    wrong
}

/// The batches of a log after broker 2 was unfenced, without the records that no request caused.
fn changes(log: &Path) -> Vec<Value> {
    let mut changes = Vec::new();
    for batch in batches(log).iter().filter(|batch| !batch.is_control()) {
        let values = batch.records().map(|raw| raw.unwrap().value.unwrap());
        let records = values.map(|value| VersionedRecord::decode(&value).unwrap().json());
        let mut records = Vec::from_iter(records);
        records.retain(|it| it["type"] != "NO_OP_RECORD");
        records.retain(|it| it["type"] != "REGISTER_CONTROLLER_RECORD");
        let unfences = |it: &Value| it["data"]["brokerId"] == 2 && it["data"]["fenced"] == -1;
        if records.iter().any(unfences) {
            changes.clear();
        } else if !records.is_empty() {
            changes.push(json!({"records": records}));
        }
    }
    changes
}

#[track_caller]
fn compare(tables: &[&str]) {
    let wrong: Vec<String> = tables.iter().flat_map(|table| replay(table)).collect();
    let count = wrong.len();
    assert!(
        wrong.is_empty(),
        "{count} differ, as `field: Java's, kraftd's`:\n{}",
        wrong.join("\n")
    );
}

/// The port of the recorded controller; 0 if no response contains it.
fn recorded_port(rows: &[Exchange]) -> u16 {
    let host = "\"host\":\"localhost\",\"port\":";
    let before = ["\"brokerId\":1,", "\"nodeEndpoints\":[{\"nodeId\":1,"];
    let before = before.map(|it| format!("{it}{host}"));
    let ports = rows.iter().flat_map(|row| {
        let texts = before
            .iter()
            .filter_map(|it| row.response_json.split_once(it));
        texts.filter_map(|(_, rest)| {
            let digits = rest.split(|c: char| !c.is_ascii_digit()).next()?;
            digits.parse().ok()
        })
    });
    { ports }.next().unwrap_or_default()
}

/// Registers the broker that ran during the recording: node 2, unfenced, one directory.
fn register_broker_2(kraftd: &Kraftd) {
    let request = registration(2);
    // An authorizer rejects requests with -1 until it has loaded the ACLs.
    let register = || Some(kraftd.call(4, &request)).filter(|it| it.error_code != -1);
    let registered = poll(WAIT_MAX, register).unwrap();
    assert_eq!(registered.error_code, 0);
    let beat = kraftd.call(0, &heartbeat(2, registered.broker_epoch));
    let is_running = beat.is_caught_up && !beat.is_fenced && !beat.should_shut_down;
    assert!(beat.error_code == 0 && is_running, "{beat:?}");
}

#[test]
fn repeated_rejection_of_a_broker_is_logged_once() {
    let kraftd = Kraftd::start(&[]);
    let request = registration(2).with_cluster_id("other".into());
    for _ in 0..2 {
        kraftd.call(4, &request);
    }
    let log = kraftd.server.stop_with_log();
    let line = format!("broker 2: Expected cluster ID {CLUSTER}, but got cluster ID other");
    assert_eq!(log.matches(&line).count(), 1, "{log}");
}

#[test]
fn admin_requests_answered_like_java() {
    compare(&["admin-errors.tsv", "config-values.tsv", "deadlines.tsv"]);
}

#[test]
fn quota_scram_and_token_requests_answered_like_java() {
    compare(&["quotas-and-scram.tsv", "token-requests.tsv"]);
}

#[test]
fn acl_requests_answered_like_java() {
    compare(&["acls.tsv", "acls-without-authorizer.tsv"]);
}

#[test]
fn logger_requests_answered_like_java() {
    compare(&["loggers.tsv", "loggers-denied.tsv"]);
}

#[test]
fn denied_requests_answered_like_java() {
    compare(&["denied.tsv"]);
}

#[test]
fn elections_and_reassignments_answered_like_java() {
    compare(&["elections.tsv", "disks.tsv"]);
}

#[test]
fn broker_requests_answered_like_java() {
    compare(&[
        "broker-requests.tsv",
        "ids-below-zero.tsv",
        "api-versions.tsv",
    ]);
}

#[test]
fn replica_requests_answered_like_java() {
    compare(&["raft-requests.tsv"]);
}

/// The bootstrap records finalized the features, and later records change nothing.
#[test]
fn features_epoch_is_offset_of_last_change() {
    let kraftd = Kraftd::start(&[]);
    register_broker_2(&kraftd);
    let rows = exchanges("api-versions.tsv");
    let row = rows.iter().find(|row| row.version == 4).unwrap();
    let java: Value = serde_json::from_str(&row.response_json).unwrap();
    let request = ApiVersionsRequest::decode(&mut row.request.clone(), 4).unwrap();
    let response = kraftd.call(4, &request);
    assert_eq!(
        response.finalized_features_epoch,
        java["finalizedFeaturesEpoch"]
    );
}
