//! Recorded requests of brokers and replicas, sent to a running kraftd in the same order: the
//! responses must equal those of Java's controller.
//!
//! Broker epochs, topic ids and ports differ in every run: those in the requests are replaced by
//! kraftd's, those in its responses by the recorded ones. All other differences must be listed in
//! [`DIFFERENCES`].

mod response_text;

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, BeginQuorumEpochRequest, BrokerId, BrokerRegistrationResponse,
    DescribeQuorumRequest,
};
use kafka_protocol::protocol::Decodable;
use serde_json::Value;

use crate::harness::controller::Kraftd;
use crate::harness::fixture::{Exchange, exchanges, settings_of};
use crate::harness::node::CLUSTER;
use crate::harness::process::{WAIT_MAX, poll};
use crate::harness::requests::{heartbeat, registration};
use response_text::response_text;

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
        &["topic, one key, documented"],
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

/// The key of an API by its name.
fn key(api: &str) -> i16 {
    if api == "UnregisterController" {
        return 94;
    }
    let mut keys = (0..=100).filter_map(|key| ApiKey::try_from(key).ok());
    let key = keys.find(|key| format!("{key:?}").trim_end_matches("Key") == api);
    key.unwrap_or_else(|| panic!("unknown API {api}")) as i16
}

/// The host of both listeners, with its length.
const HOST: &[u8] = b"\x0alocalhost";

/// Pairs of corresponding values of Java and kraftd, as bytes.
type Pair = (Vec<u8>, Vec<u8>);

/// Replaces the first of each pair by the second.
fn replace(bytes: &[u8], pairs: &[Pair]) -> Bytes {
    let mut all = Vec::new();
    let mut rest = bytes;
    while let Some((first, more)) = rest.split_first() {
        match pairs.iter().find(|(from, _)| rest.starts_with(from)) {
            Some((from, to)) => {
                all.extend_from_slice(to);
                rest = &rest[from.len()..];
            }
            None => {
                all.push(*first);
                rest = more;
            }
        }
    }
    Bytes::from(all)
}

/// Values that differ in every run.
struct Values {
    /// Those of the placeholders in recorded requests, such as `{epoch:5}` and `{topic:a}`.
    placeholders: BTreeMap<String, Pair>,
    /// Topic ids and ports in responses, with kraftd's first.
    responses: Vec<Pair>,
}

impl Values {
    fn new(java_port: u16, port: u16) -> Self {
        // Ports have two bytes in some APIs, four in others.
        let narrow = |port: u16| [HOST, &port.to_be_bytes()].concat();
        let wide = |port: u16| [HOST, &u32::from(port).to_be_bytes()].concat();
        Self {
            placeholders: BTreeMap::new(),
            responses: vec![
                (wide(port), wide(java_port)),
                (narrow(port), narrow(java_port)),
            ],
        }
    }

    /// The recorded request with kraftd's values.
    fn request(&self, row: &Exchange) -> Bytes {
        let used = self.placeholders.iter();
        let used = used.filter(|(name, _)| row.request_json.contains(&**name));
        let pairs: Vec<Pair> = used.map(|(_, pair)| pair.clone()).collect();
        replace(&row.request, &pairs)
    }

    /// Remembers the values in a pair of responses.
    fn learn(&mut self, row: &Exchange, ours: &Bytes) {
        if row.api == "BrokerRegistration" {
            let epoch = |response| read_registration(response, row.version).broker_epoch;
            let (java, ours) = (epoch(&row.response), epoch(ours));
            if java >= 0 && ours >= 0 {
                let pair = (java.to_be_bytes().to_vec(), ours.to_be_bytes().to_vec());
                let known = self.placeholders.get("{epoch}");
                let is_known = known.map(|known| (known.0 == pair.0, known.1 == pair.1));
                let is_same = is_known.is_none_or(|(java, ours)| java == ours);
                assert!(is_same, "{}: a new epoch on one side only", row.case);
                let request: Value = serde_json::from_str(&row.request_json).unwrap();
                let of_broker = format!("{{epoch:{}}}", request["brokerId"]);
                self.placeholders.insert(of_broker, pair.clone());
                self.placeholders.insert("{epoch}".to_owned(), pair);
            }
        }
        if row.api == "CreateTopics" {
            let java = response_text::topic_ids(&row.response, row.version);
            let ours = response_text::topic_ids(ours, row.version);
            for (name, java) in java {
                let Some(ours) = ours.get(&name).filter(|id| !id.is_nil()) else {
                    continue;
                };
                let (java, ours) = (java.as_bytes().to_vec(), ours.as_bytes().to_vec());
                self.responses.push((ours.clone(), java.clone()));
                let of_topic = format!("{{topic:{name}}}");
                self.placeholders
                    .insert(of_topic, (java.clone(), ours.clone()));
                self.placeholders.insert("{topic}".to_owned(), (java, ours));
            }
        }
    }
}

fn read_registration(response: &Bytes, version: i16) -> BrokerRegistrationResponse {
    BrokerRegistrationResponse::decode(&mut response.clone(), version).unwrap()
}

/// Sends all requests of a table to a new controller and returns the unexpected differences.
fn replay(table: &str) -> Vec<String> {
    // The test sends no further heartbeats for broker 2.
    let mut settings = vec!["broker.session.timeout.ms=600000".to_owned()];
    settings.extend(settings_of(table));
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let kraftd = Kraftd::start(&settings);
    register_broker_2(&kraftd);
    let mut values = Values::new(recorded_port(table), kraftd.node.port);
    let mut wrong = Vec::new();
    for row in exchanges(table) {
        let ours = kraftd.call_key(key(&row.api), row.version, &values.request(&row));
        if let Some(ours) = &ours {
            values.learn(&row, ours);
        }
        let ours = ours.map(|response| replace(&response, &values.responses));
        let java = response_text(&row.api, row.version, Some(&row.response));
        let ours = response_text(&row.api, row.version, ours.as_ref());
        let is_listed = DIFFERENCES
            .iter()
            .any(|(api, cases, _)| *api == row.api && cases.contains(&row.case.as_str()));
        let name = format!("{table}: {}, {}", row.api, row.case);
        if is_listed && java == ours {
            wrong.push(format!("{name}: equal, remove it from DIFFERENCES"));
        } else if !is_listed && java != ours {
            wrong.push(format!("{name}\n  java {java}\n  ours {ours}"));
        }
    }
    wrong
}

#[track_caller]
fn compare(tables: &[&str]) {
    let wrong: Vec<String> = tables.iter().flat_map(|table| replay(table)).collect();
    let count = wrong.len();
    assert!(wrong.is_empty(), "{count} differ:\n{}", wrong.join("\n"));
}

/// The port of the recorded controller; 0 if no response contains it.
fn recorded_port(table: &str) -> u16 {
    let host = "\"host\":\"localhost\",\"port\":";
    let before = ["\"brokerId\":1,", "\"nodeEndpoints\":[{\"nodeId\":1,"];
    let before = before.map(|it| format!("{it}{host}"));
    let rows = exchanges(table);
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
    compare(&["elections.tsv"]);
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

/// A Java controller halts if another node claims to lead its epoch. No request may stop kraftd.
#[test]
fn second_leader_of_epoch_rejected_without_stopping() {
    let kraftd = Kraftd::start(&[]);
    let rows = exchanges("raft-requests.tsv");
    let of = |api: &str, case: &str| {
        let mut rows = rows.iter();
        rows.find(|row| row.api == api && row.case == case).unwrap()
    };
    let row = of("BeginQuorumEpoch", "itself");
    let mut request = BeginQuorumEpochRequest::decode(&mut row.request.clone(), 1).unwrap();
    request.topics[0].partitions[0].leader_id = BrokerId(9);
    let response = kraftd.call(1, &request);
    let partition = &response.topics[0].partitions[0];
    let invalid_request = 42;
    assert_eq!(partition.error_code, invalid_request);
    assert_eq!(
        (partition.leader_id, partition.leader_epoch),
        (BrokerId(1), 1)
    );
    let row = of("DescribeQuorum", "good");
    let request = DescribeQuorumRequest::decode(&mut row.request.clone(), 2).unwrap();
    let response = kraftd.call(2, &request);
    assert_eq!(response.topics[0].partitions[0].leader_id, BrokerId(1));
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
