//! Requests with so many items that they are not decoded.

use std::collections::BTreeSet;

use kafka_protocol::protocol::{HeaderVersion, Message};
use kraftd_core::controller::security::authorize::AuthorizerRules;

use super::envelope::ANONYMOUS;
use super::{completed, encoded, frame, harness, ready, recorded_image};
use crate::server::core::Answer;
use crate::server::dispatch::*;
use crate::wire::api_table::TABLE;
use crate::wire::check::tests::Writer;

/// A frame with one item more than the limit; `None` for a request without lists.
fn too_many(api: &Api, version: i16) -> Option<Bytes> {
    let items = u32::try_from(api.items_max).unwrap() + 1;
    let body = Writer::of_items(api.shape, version, items)?;
    Some(frame(api.key, version, 9, &body))
}

/// The `Debug` text of a decoded response, which is the only view that all APIs share.
fn decoded<R>(frame: &Bytes, version: i16) -> String
where
    R: Decodable + HeaderVersion + Message + std::fmt::Debug,
{
    // The newer versions that kraftd serves change only the request.
    let version = version.min(R::VERSIONS.max);
    let mut rest = frame.slice(4..);
    m::ResponseHeader::decode(&mut rest, R::header_version(version)).unwrap();
    let response = R::decode(&mut rest, version).unwrap();
    assert!(rest.is_empty(), "bytes follow {response:?}");
    format!("{response:?}")
}

/// The errors of a response, at the top level and in its items.
fn errors(api: &Api, version: i16, frame: &Bytes) -> BTreeSet<i16> {
    macro_rules! one_of {
        ($($response:ident)*) => {
            match format!("{}Response", api.name).as_str() {
                $(stringify!($response) => decoded::<m::$response>(frame, version),)*
                other => panic!("{other} is not listed"),
            }
        };
    }
    let text = one_of! {
        FetchResponse CreateTopicsResponse DeleteTopicsResponse CreateAclsResponse
        DeleteAclsResponse DescribeConfigsResponse AlterConfigsResponse CreatePartitionsResponse
        CreateDelegationTokenResponse DescribeDelegationTokenResponse ElectLeadersResponse
        IncrementalAlterConfigsResponse AlterPartitionReassignmentsResponse
        ListPartitionReassignmentsResponse AlterClientQuotasResponse
        DescribeUserScramCredentialsResponse AlterUserScramCredentialsResponse VoteResponse
        BeginQuorumEpochResponse EndQuorumEpochResponse DescribeQuorumResponse
        AlterPartitionResponse UpdateFeaturesResponse FetchSnapshotResponse
        BrokerRegistrationResponse BrokerHeartbeatResponse ControllerRegistrationResponse
        AssignReplicasToDirsResponse AddRaftVoterResponse UpdateRaftVoterResponse
    };
    let fields = text.split("error_code: ").skip(1);
    let codes = fields.map(|rest| rest.split(',').next().unwrap().parse().unwrap());
    codes.filter(|code| *code != 0).collect()
}

fn only(code: ErrorCode) -> BTreeSet<i16> {
    BTreeSet::from([code.code()])
}

/// The response to a request that is not decoded.
fn rejection(frame: Bytes) -> Bytes {
    let mut at = harness(recorded_image());
    assert_eq!(at.cost(&frame).unwrap().bytes, frame.len());
    let response = ready(completed(at.start(frame)));
    assert!(at.core.requests.lock().unwrap().is_empty());
    response
}

#[test]
fn every_api_rejects_too_many_items_without_decoding_them() {
    let mut apis = 0;
    for api in TABLE {
        for version in api.min..=api.max {
            let Some(frame) = too_many(api, version) else {
                continue;
            };
            let response = rejection(frame);
            // Below version 7 Fetch has no error code at the top level.
            let has_code = api.name != "Fetch" || version >= 7;
            let is_rejected = errors(api, version, &response) == only(ErrorCode::PolicyViolation);
            assert_eq!(is_rejected, has_code, "{} v{version}", api.name);
            assert!(response.len() < 500, "{} v{version}", api.name);
            apis += u32::from(version == api.max);
        }
    }
    assert_eq!(apis, 30);
}

fn forwarded(inner: Bytes) -> m::EnvelopeResponse {
    let request = m::EnvelopeRequest::default()
        .with_request_data(inner)
        .with_request_principal(Some(Bytes::from_static(ANONYMOUS)))
        .with_client_host_address(Bytes::from_static(&[127, 0, 0, 1]));
    let response = rejection(frame(58, 0, 500, &encoded(&request, 0)));
    m::EnvelopeResponse::decode(&mut response.slice(9..), 0).unwrap()
}

/// The only topic in the response to a forwarded CreateTopics v7.
fn only_topic(response: m::EnvelopeResponse) -> m::create_topics_response::CreatableTopicResult {
    assert_eq!(response.error_code, 0);
    let mut inner = response.response_data.unwrap().slice(5..);
    let mut inner = m::CreateTopicsResponse::decode(&mut inner, 7).unwrap();
    assert_eq!(inner.topics.len(), 1);
    inner.topics.remove(0)
}

#[test]
fn forwarded_request_is_rejected_in_its_own_response() {
    let api = api_table::find(19).unwrap();
    let topic = only_topic(forwarded(too_many(api, 7).unwrap()));
    assert_eq!(topic.error_code, ErrorCode::PolicyViolation.code());
    let message = "More than 50000 items in one request.";
    assert_eq!(topic.error_message.as_deref(), Some(message));
}

#[test]
fn missing_permission_is_reported_first() {
    let mut at = harness(recorded_image());
    let settings = Settings {
        authorizer: Some(AuthorizerRules::default()),
        ..Settings::clone(&at.dispatch.settings)
    };
    at.dispatch.settings = Arc::new(settings);
    let api = api_table::find(56).unwrap();
    let response = ready(completed(at.start(too_many(api, 3).unwrap())));
    assert_eq!(
        errors(api, 3, &response),
        only(ErrorCode::ClusterAuthorizationFailed)
    );
}

/// See `first_items`.
#[test]
fn rejected_quotas_have_an_extra_entity_and_reassignments_no_partition() {
    let response = rejection(too_many(api_table::find(49).unwrap(), 1).unwrap());
    let response = m::AlterClientQuotasResponse::decode(&mut response.slice(9..), 1).unwrap();
    assert_eq!(response.entries.len(), 2);
    assert!(response.entries[1].entity.is_empty());
    let mut body = rejection(too_many(api_table::find(45).unwrap(), 1).unwrap()).slice(9..);
    let response = m::AlterPartitionReassignmentsResponse::decode(&mut body, 1).unwrap();
    assert_eq!(response.error_code, ErrorCode::PolicyViolation.code());
    assert!(response.error_message.is_some() && response.responses.is_empty());
}

/// A count in three bytes of the compact encoding.
fn compact(count: u32) -> [u8; 3] {
    let count = count + 1;
    [
        count as u8 | 0x80,
        (count >> 7) as u8 | 0x80,
        (count >> 14) as u8,
    ]
}

/// A CreateTopics v7 that claims `count` topics: one with this name, and another with 2^32 - 2
/// assignments.
fn false_topics(count: u32, name: &[u8]) -> Bytes {
    let mut body = compact(count).to_vec();
    body.push(name.len() as u8 + 1);
    body.extend_from_slice(name);
    body.extend([0, 0, 0, 1, 0, 1, 1, 1, 0]);
    body.extend([2, b'b', 0, 0, 0, 1, 0, 1, 0xff, 0xff, 0xff, 0xff, 0x0f]);
    body.resize(body.len() + count as usize * 10, 0);
    frame(19, 7, 9, &body)
}

/// Nested lists can claim the same bytes twice, and so more items than there are bytes. The rest of
/// such a body is unchecked: here a list of 137 GB follows.
#[test]
fn false_count_after_too_many_items_never_reaches_the_decoder() {
    let mut body = compact(12_400).to_vec();
    body.extend([4, 1]);
    body.extend(compact(37_601));
    body.extend([1; 37_601]);
    body.push(0);
    body.extend([4, 1, 0xff, 0xff, 0xff, 0xff, 0x0f]);
    body.resize(50_000, 0);
    assert_eq!(body.len(), api_table::find(32).unwrap().items_max);
    let response = rejection(frame(32, 4, 9, &body));
    let response = m::DescribeConfigsResponse::decode(&mut response.slice(9..), 4).unwrap();
    assert_eq!(response.results.len(), 1);
    let error_code = response.results[0].error_code;
    assert_eq!(error_code, ErrorCode::PolicyViolation.code());

    let topic = only_topic(forwarded(false_topics(50_001, b"a")));
    assert_eq!(topic.error_code, ErrorCode::PolicyViolation.code());
}

#[test]
fn invalid_name_closes_the_connection_although_it_is_not_decoded() {
    let topics = false_topics(50_001, &[0xff, 0xfe]);
    let closing = harness(recorded_image()).start(topics.clone()).err();
    let start = "invalid body of CreateTopics v7: ";
    assert!(
        matches!(&closing, Some(Closing::InvalidInput(reason))
            if reason.to_string().starts_with(start)),
        "{closing:?}"
    );
    let response = forwarded(topics);
    assert_eq!(response.error_code, ErrorCode::UnsupportedVersion.code());
}

/// A partition has four bytes in the request, but a structure and a message in the response.
#[test]
fn partition_cost_covers_the_rejection() {
    use m::elect_leaders_request::TopicPartitions;
    use m::elect_leaders_response::PartitionResult;
    let request = |count: i32| {
        let topic = TopicPartitions::default().with_partitions((0..count).collect());
        let request = m::ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]));
        frame(43, 2, 9, &encoded(&request, 2))
    };
    let count = 100_000;
    let frame = request(count as i32);
    let mut at = harness(recorded_image());
    let (cost, received) = (at.cost(&frame).unwrap().bytes, frame.len());
    let started = at.start(frame);
    let (_, answer) = at.request();
    let text = "Unable to perform excessively large batch operation.";
    let error = ApiError::new(ErrorCode::PolicyViolation, text);
    answer.send(Answer::Controller(Err(error))).unwrap();
    let response = ready(completed(started)).len();
    assert!(response > count * 4, "{response}");
    // The response exists up to three times: in growing buffers and in the frame.
    let needed = received + count * (4 + size_of::<PartitionResult>()) + 3 * response;
    assert!(cost >= needed, "{cost} for {needed}");

    let response = rejection(request(200_000));
    let elect_leaders = api_table::find(43).unwrap();
    assert_eq!(
        errors(elect_leaders, 2, &response),
        only(ErrorCode::PolicyViolation)
    );
    assert!(response.len() < 500);
}
