//! Compares kraftd's responses and records with recorded ones, with the code of the differential
//! test. Its rules are stricter: only the fields that [`rules`] names may differ.

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::{self as m, ApiKey, RequestHeader};
use kafka_protocol::protocol::Decodable;
pub(super) use kraftd_harness::differential::bindings::Bindings;
use kraftd_harness::differential::bindings::Rule::{Epoch, Id, KnownId, Late, Port, Unordered};
use kraftd_harness::differential::bindings::Rules;
use kraftd_harness::differential::requests::{Request, decode, decode_response, headers, local};
use serde_json::{Value, json};

use crate::setup::requests::response_body;

/// The fields of a response that differ in every run, and the lists that Java keeps in hash maps.
fn rules(api: &str) -> Rules {
    match api {
        "AlterClientQuotas" => &[(Unordered, "entries entity")],
        "AlterConfigs" | "IncrementalAlterConfigs" => &[(Unordered, "responses")],
        "AlterUserScramCredentials" | "CreatePartitions" => &[(Unordered, "results")],
        "ApiVersions" => &[
            (Unordered, "api_keys supported_features finalized_features"),
            (Late, "finalized_features_epoch"),
        ],
        "BrokerRegistration" => &[(Epoch, "broker_epoch")],
        "CreateTopics" => &[(Unordered, "topics"), (Id, "topic_id")],
        "DeleteAcls" => &[(Unordered, "matching_acls")],
        "DeleteTopics" => &[(Unordered, "responses"), (KnownId, "topic_id")],
        "DescribeAcls" => &[(Unordered, "resources acls")],
        "DescribeConfigs" => &[(Unordered, "configs")],
        "DescribeQuorum" => &[
            (Late, "high_watermark log_end_offset"),
            (Late, "last_fetch_timestamp last_caught_up_timestamp"),
            (Port, "port"),
        ],
        "ElectLeaders" => &[(Unordered, "replica_election_results partition_result")],
        "Fetch" => &[(Late, "high_watermark end_offset"), (Port, "port")],
        _ => &[(KnownId, "topic_id"), (Port, "port")],
    }
}

/// The same for records, and for batches as `{"records": [..]}`.
pub(super) const RECORD_RULES: Rules = &[
    (KnownId, "topicId"),
    (Epoch, "brokerEpoch"),
    (Unordered, "records"),
];

/// A request without its header.
pub(super) struct Sent {
    pub(super) api: String,
    pub(super) version: i16,
    pub(super) body: Bytes,
}

impl Sent {
    /// Reads a request with its header.
    pub(super) fn parse(frame: &Bytes) -> Self {
        let (mut start, mut body) = (&frame[..], frame.clone());
        let (key, version) = (start.get_i16(), start.get_i16());
        RequestHeader::decode(&mut body, headers(key, version).0).unwrap();
        let api = format!("{:?}", ApiKey::try_from(key).unwrap());
        Self { api, version, body }
    }

    /// The request in an envelope, with its header.
    pub(super) fn forwarded(&self) -> Bytes {
        self.read::<m::EnvelopeRequest>().unwrap().request_data
    }

    pub(super) fn read<M: Decodable>(&self) -> Option<M> {
        M::decode(&mut self.body.clone(), self.version).ok()
    }

    /// The body with kraftd's broker epochs and topic ids; Java's bytes if it has none of them.
    pub(super) fn local_body(&self, bindings: &Bindings) -> Bytes {
        let changed = self.with_ids().and_then(|java| {
            let ours = Some(local(&java, bindings)).filter(|ours| *ours != java)?;
            let mut body = BytesMut::new();
            ours.encode(&mut body, self.version).unwrap();
            Some(body.freeze())
        });
        changed.unwrap_or_else(|| self.body.clone())
    }

    /// The request, if its API has broker epochs or topic ids.
    fn with_ids(&self) -> Option<Request> {
        Some(match self.api.as_str() {
            "AllocateProducerIds" => Request::AllocateProducerIds(self.read()?),
            "AlterPartition" => Request::AlterPartition(self.read()?),
            "AssignReplicasToDirs" => Request::AssignReplicasToDirs(self.read()?),
            "BrokerHeartbeat" => Request::BrokerHeartbeat(self.read()?),
            "BrokerRegistration" => Request::BrokerRegistration(self.read()?),
            "DeleteTopics" => Request::DeleteTopics(self.read()?),
            _ => return None,
        })
    }

    /// The response as JSON; its bytes if the API and version have no such response.
    pub(super) fn response(&self, body: &Bytes) -> Value {
        let (bytes, version) = (body.clone(), self.version);
        let decoded = match self.api.as_str() {
            // Java responds to an unknown version with version 0.
            "ApiVersions" if version > 5 => decode::<m::ApiVersionsResponse>(bytes, 0),
            "ApiVersions" => decode::<m::ApiVersionsResponse>(bytes, version),
            "Fetch" => decode::<m::FetchResponse>(bytes, version),
            "FetchSnapshot" => decode::<m::FetchSnapshotResponse>(bytes, version),
            "Vote" => decode::<m::VoteResponse>(bytes, version),
            "BeginQuorumEpoch" => decode::<m::BeginQuorumEpochResponse>(bytes, version),
            "EndQuorumEpoch" => decode::<m::EndQuorumEpochResponse>(bytes, version),
            api => decode_response(api, bytes, version),
        };
        decoded.unwrap_or_else(|error| json!({"error": error, "bytes": format!("{body:x}")}))
    }

    /// The differences between Java's response and kraftd's, with the name of their API: that of
    /// the forwarded request for an envelope. `adjust` gets the API and each response first.
    pub(super) fn compare(
        &self,
        bindings: &mut Bindings,
        [java, ours]: [&Bytes; 2],
        adjust: &dyn Fn(&str, &mut Value),
    ) -> (String, Vec<String>) {
        if self.api == "Envelope"
            && let [Some(java), Some(ours)] = [java, ours].map(forwarded_response)
        {
            let request = self.forwarded();
            let bodies = [java, ours].map(|response| response_body(&request, response));
            return Self::parse(&request).compare(bindings, bodies.each_ref(), adjust);
        }
        let mut values = [java, ours].map(|body| self.response(body));
        if java != ours && values[0] == values[1] {
            let bytes = format!("equal fields in other bytes: {java:x}, {ours:x}");
            return (self.api.clone(), vec![bytes]);
        }
        values.iter_mut().for_each(|it| adjust(&self.api, it));
        bindings.use_rules(rules(&self.api));
        let differences = bindings.differences(&values[0], &values[1]);
        (self.api.clone(), differences)
    }
}

/// The response in an envelope without an error, with its header.
fn forwarded_response(body: &Bytes) -> Option<Bytes> {
    let envelope = m::EnvelopeResponse::decode(&mut body.clone(), 0).ok()?;
    envelope.response_data.filter(|_| envelope.error_code == 0)
}

/// Changes every field with this name, at any depth.
pub(super) fn change_all(value: &mut Value, name: &str, change: &dyn Fn(&mut Value)) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|it| change_all(it, name, change)),
        Value::Object(fields) => {
            for (key, field) in fields {
                match key == name {
                    true => change(field),
                    false => change_all(field, name, change),
                }
            }
        }
        _ => {}
    }
}
