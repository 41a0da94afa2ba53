//! Responses as text for comparisons. Values that differ in every run (offsets, times, records) are
//! replaced by fixed ones, and lists that Java keeps in hash maps are sorted.

use std::collections::BTreeMap;
use std::fmt::{Debug, Write as _};

use bytes::Bytes;
use kafka_protocol::messages::{self as m, describe_quorum_response, fetch_response};
use kafka_protocol::protocol::Decodable;
use regex::Regex;
use uuid::Uuid;

fn read<M: Decodable>(bytes: &Bytes, version: i16) -> Option<M> {
    let mut rest = bytes.clone();
    let message = M::decode(&mut rest, version).ok()?;
    rest.is_empty().then_some(message)
}

/// The names and ids of the topics in a response to CreateTopics.
pub(crate) fn topic_ids(response: &Bytes, version: i16) -> BTreeMap<String, Uuid> {
    let response = read::<m::CreateTopicsResponse>(response, version);
    let topics = response.map(|it| it.topics).unwrap_or_default().into_iter();
    topics
        .filter(|topic| topic.error_code == 0)
        .map(|topic| (topic.name.to_string(), topic.topic_id))
        .collect()
}

/// The response as text; `closed` if the connection was closed instead.
pub(crate) fn response_text(api: &str, version: i16, response: Option<&Bytes>) -> String {
    let Some(response) = response else {
        return "closed".to_owned();
    };
    // Java's message about a missing permission contains its request object.
    let text = match decoded(api, version, response) {
        Some(text) => text,
        None => {
            let denial = r"(?s-u)(?:[\x80-\xff][\x01-\x7f]|[\x20-\x7f])Request .*? needs ";
            let denial = regex::bytes::Regex::new(denial).unwrap();
            hex(&denial.replace_all(response, b"needs ".as_slice()))
        }
    };
    let denial = Regex::new(r#""Request [^"]* needs "#).unwrap();
    denial.replace_all(&text, "\"needs ").into_owned()
}

/// The text of a response that has values to replace or to sort.
fn decoded(api: &str, version: i16, response: &Bytes) -> Option<String> {
    let at = (response, version);
    match api {
        "AlterClientQuotas" => text(at, |it: &mut m::AlterClientQuotasResponse| {
            it.entries.iter_mut().for_each(|it| sort(&mut it.entity));
            sort(&mut it.entries);
        }),
        "AlterConfigs" => text(at, |it: &mut m::AlterConfigsResponse| {
            sort(&mut it.responses)
        }),
        "AlterUserScramCredentials" => text(at, |it: &mut m::AlterUserScramCredentialsResponse| {
            sort(&mut it.results)
        }),
        "ApiVersions" => api_versions(response, version),
        "BrokerRegistration" => registration(response),
        "CreatePartitions" => text(at, |it: &mut m::CreatePartitionsResponse| {
            sort(&mut it.results)
        }),
        "CreateTopics" => text(at, |it: &mut m::CreateTopicsResponse| sort(&mut it.topics)),
        "DeleteAcls" => text(at, |it: &mut m::DeleteAclsResponse| {
            let results = it.filter_results.iter_mut();
            results.for_each(|it| sort(&mut it.matching_acls));
        }),
        "DeleteTopics" => text(at, |it: &mut m::DeleteTopicsResponse| {
            sort(&mut it.responses)
        }),
        "DescribeAcls" => text(at, |it: &mut m::DescribeAclsResponse| {
            it.resources.iter_mut().for_each(|it| sort(&mut it.acls));
            sort(&mut it.resources);
        }),
        "DescribeConfigs" => text(at, |it: &mut m::DescribeConfigsResponse| {
            it.results.iter_mut().for_each(|it| sort(&mut it.configs));
        }),
        "DescribeQuorum" => text(at, |it: &mut m::DescribeQuorumResponse| {
            let topics = it.topics.iter_mut();
            topics.flat_map(|it| &mut it.partitions).for_each(quorum);
        }),
        "ElectLeaders" => text(at, |it: &mut m::ElectLeadersResponse| {
            let results = it.replica_election_results.iter_mut();
            results.for_each(|it| sort(&mut it.partition_result));
            sort(&mut it.replica_election_results);
        }),
        "Fetch" => text(at, |it: &mut m::FetchResponse| {
            let topics = it.responses.iter_mut();
            topics.flat_map(|it| &mut it.partitions).for_each(fetched);
        }),
        "FetchSnapshot" => text(at, |_: &mut m::FetchSnapshotResponse| ()),
        "IncrementalAlterConfigs" => text(at, |it: &mut m::IncrementalAlterConfigsResponse| {
            sort(&mut it.responses)
        }),
        "RemoveRaftVoter" => removal(response, version),
        _ => None,
    }
}

/// Decodes a response, changes it, and returns its text.
fn text<M: Decodable + Debug>(
    (response, version): (&Bytes, i16),
    change: impl FnOnce(&mut M),
) -> Option<String> {
    let mut response = read(response, version)?;
    change(&mut response);
    Some(format!("{response:?}"))
}

fn sort<T: Debug>(items: &mut [T]) {
    items.sort_by_cached_key(|item| format!("{item:?}"));
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a String takes everything");
        text
    })
}

/// Replaces every offset or time after the first records.
fn late(offset: i64) -> i64 {
    if offset > 1 { 1_000_000 } else { offset }
}

/// Java responds to an unknown version with version 0. Version 5 has the format of version 4.
fn api_versions(response: &Bytes, version: i16) -> Option<String> {
    let version = if version > 5 { 0 } else { version.min(4) };
    text((response, version), |it: &mut m::ApiVersionsResponse| {
        sort(&mut it.api_keys);
        sort(&mut it.supported_features);
        sort(&mut it.finalized_features);
        it.finalized_features_epoch = late(it.finalized_features_epoch);
    })
}

/// The test itself compares the epochs.
fn registration(response: &Bytes) -> Option<String> {
    let epoch = response.get(6..14)?;
    let granted = epoch[0] & 0x80 == 0;
    let (before, after) = (&response[..6], &response[14..]);
    Some(format!("{} {granted} {}", hex(before), hex(after)))
}

/// The message contains the directory id of the running voter.
fn removal(response: &Bytes, version: i16) -> Option<String> {
    let text = text((response, version), |_: &mut m::RemoveRaftVoterResponse| ())?;
    let named = "ReplicaKey(id=1, directoryId=";
    match text.split_once(named) {
        Some((before, after)) => Some(format!("{before}{named}..{}", after.split_once(')')?.1)),
        None => Some(text),
    }
}

fn fetched(partition: &mut fetch_response::PartitionData) {
    partition.high_watermark = late(partition.high_watermark);
    let diverging = &mut partition.diverging_epoch;
    diverging.end_offset = late(diverging.end_offset);
    // Keeps the base offset of the first batch, which contains the records of the bootstrap
    // snapshot.
    let records = partition.records.take().unwrap_or_default();
    partition.records = Some(records.slice(..records.len().min(8)));
}

fn quorum(partition: &mut describe_quorum_response::PartitionData) {
    partition.high_watermark = late(partition.high_watermark);
    // The recorded broker was an observer; here it sends no fetches.
    partition.observers.retain(|it| it.replica_id.0 != 2);
    let replicas = partition.current_voters.iter_mut();
    for replica in replicas.chain(&mut partition.observers) {
        replica.log_end_offset = late(replica.log_end_offset);
        replica.last_fetch_timestamp = late(replica.last_fetch_timestamp);
        replica.last_caught_up_timestamp = late(replica.last_caught_up_timestamp);
        if replica.replica_id.0 == 1 {
            replica.replica_directory_id = Uuid::max();
        }
    }
}
