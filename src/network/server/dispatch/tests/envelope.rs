//! Forwarded requests, with a mock core.

use bytes::Bytes;
use kafka_protocol::messages as m;
use kafka_protocol::protocol::{Decodable, StrBytes};
use kraftd_core::raft;

use super::{completed, delete, encoded, frame, harness, recorded_image};
use crate::server::core::Answer;
use crate::server::dispatch::*;

/// The principal that a Java broker sends for an anonymous client.
pub(super) const ANONYMOUS: &[u8] = b"\x00\x00\x05User\x0aANONYMOUS\x00\x00";

fn envelope(principal: Option<&'static [u8]>, address: &'static [u8], inner: Bytes) -> Bytes {
    let request = m::EnvelopeRequest::default()
        .with_request_data(inner)
        .with_request_principal(principal.map(Bytes::from_static))
        .with_client_host_address(Bytes::from_static(address));
    frame(58, 0, 500, &encoded(&request, 0))
}

fn opened(response: &Bytes) -> m::EnvelopeResponse {
    assert_eq!(response[4..8], 500_i32.to_be_bytes());
    m::EnvelopeResponse::decode(&mut response.slice(9..), 0).unwrap()
}

/// Strimzi's principal builder adds the client's token as the tagged field 575.
#[tokio::test]
async fn principal_with_an_unknown_tagged_field_is_accepted() {
    let mut at = harness(recorded_image());
    let inner = frame(20, 5, 9, &encoded(&delete(&["a"]), 5));
    let principal = b"\x00\x00\x05User\x04ann\x00\x01\xbf\x04\x02{}";
    let _started = at.start(envelope(Some(principal), &[127, 0, 0, 1], inner));
    let (Request::Controller { context, .. }, _) = at.request() else {
        panic!("for the controller");
    };
    assert_eq!(context.principal.to_string(), "User:ann");
}

#[tokio::test]
async fn envelope_has_the_inner_response_with_its_header() {
    let mut at = harness(recorded_image());
    let inner = frame(20, 5, 9, &encoded(&delete(&["a"]), 5));
    let started = at.start(envelope(Some(ANONYMOUS), &[127, 0, 0, 1], inner));
    let (request, reply) = at.request();
    let Request::Controller { context, .. } = request else {
        panic!("for the controller");
    };
    assert!(context.forwarded);
    assert_eq!(context.principal.to_string(), "User:ANONYMOUS");
    let answer = controller::Reply::DeleteTopics(m::DeleteTopicsResponse::default());
    reply.send(Answer::Controller(Ok(answer))).unwrap();
    let response = opened(&completed(started).await);
    assert_eq!(response.error_code, 0);
    // Correlation id 9, no tags; then throttle time, no results, no tags.
    let expected = [0, 0, 0, 9, 0, 0, 0, 0, 0, 1, 0];
    assert_eq!(response.response_data.as_deref(), Some(&expected[..]));
}

/// KIP-599: for a forwarded request the broker mutes its own client.
#[tokio::test]
async fn only_direct_clients_are_muted() {
    let direct = frame(20, 5, 9, &encoded(&delete(&["a"]), 5));
    let forwarded = envelope(Some(ANONYMOUS), &[127, 0, 0, 1], direct.clone());
    for (frame, mute_ms) in [(direct, 1234), (forwarded, 0)] {
        let mut at = harness(recorded_image());
        let started = at.start(frame);
        let (_, reply) = at.request();
        let answer = m::DeleteTopicsResponse::default().with_throttle_time_ms(1234);
        let answer = controller::Reply::DeleteTopics(answer);
        reply.send(Answer::Controller(Ok(answer))).unwrap();
        let Response::Pending(response) = started.unwrap() else {
            panic!("the core has the request");
        };
        let response = response.await.unwrap();
        assert_eq!(response.mute_ms, mute_ms);
        let throttle_time = 1234_i32.to_be_bytes();
        assert!(response.bytes.windows(4).any(|it| it == throttle_time));
    }
}

#[tokio::test]
async fn names_in_quotas_are_resolved_before_the_core_decides() {
    use m::alter_client_quotas_request::{EntityData, EntryData};
    let entry = |name: &'static str| {
        let part = EntityData::default()
            .with_entity_type("ip".into())
            .with_entity_name(Some(name.into()));
        EntryData::default().with_entity(vec![part])
    };
    let names = ["localhost", "not a host", "127.0.0.1", "[::1"];
    let request =
        m::AlterClientQuotasRequest::default().with_entries(names.into_iter().map(entry).collect());
    let mut at = harness(recorded_image());
    let frame = frame(49, 1, 9, &encoded(&request, 1));
    let Response::Pending(response) = at.start(frame).unwrap() else {
        panic!("names are looked up");
    };
    *at.core.refusals.lock().unwrap() = 1;
    let (response, ()) = tokio::join!(response, async {
        loop {
            if let Some((request, reply)) = at.core.requests.lock().unwrap().pop() {
                let Request::Controller {
                    request: controller::Request::AlterClientQuotas(quotas),
                    ..
                } = request
                else {
                    panic!("for the controller");
                };
                let unknown = ["[::1", "not a host"].map(str::to_owned);
                assert_eq!(quotas.unknown_hosts, unknown.into());
                let answer = m::AlterClientQuotasResponse::default();
                let answer = controller::Reply::AlterClientQuotas(answer);
                reply.send(Answer::Controller(Ok(answer))).unwrap();
                return;
            }
            tokio::task::yield_now().await;
        }
    });
    assert_eq!(response.unwrap().mute_ms, 0);
}

#[tokio::test]
async fn not_controller_is_the_error_of_the_envelope() {
    let mut at = harness(recorded_image());
    let inner = frame(20, 5, 9, &encoded(&delete(&["a"]), 5));
    let started = at.start(envelope(Some(ANONYMOUS), &[0; 16], inner));
    let (_, reply) = at.request();
    let error = ApiError::from(ErrorCode::NotController);
    reply.send(Answer::Controller(Err(error))).unwrap();
    let response = opened(&completed(started).await);
    assert_eq!((response.error_code, response.response_data), (41, None));
}

/// With an inner error the broker would not look for the new leader.
#[tokio::test]
async fn quorum_without_a_leader_is_the_error_of_the_envelope() {
    let mut at = harness(recorded_image());
    let partition = m::describe_quorum_request::PartitionData::default();
    let topic = m::describe_quorum_request::TopicData::default()
        .with_topic_name(m::TopicName(StrBytes::from_static_str(
            "__cluster_metadata",
        )))
        .with_partitions(vec![partition]);
    let request = m::DescribeQuorumRequest::default().with_topics(vec![topic]);
    let bare = frame(55, 2, 9, &encoded(&request, 2));
    let no_leader = || {
        Answer::Raft(raft::Response::DescribeQuorum(
            raft::DescribeQuorumResponse::failed(
                raft::RaftError::Partition(ErrorCode::NotLeaderOrFollower),
                None,
                raft::LeaderHint::default(),
            ),
        ))
    };
    let started = at.start(envelope(Some(ANONYMOUS), &[127, 0, 0, 1], bare.clone()));
    let (_, reply) = at.request();
    reply.send(no_leader()).unwrap();
    let response = opened(&completed(started).await);
    assert_eq!((response.error_code, response.response_data), (41, None));

    let started = at.start(bare);
    let (_, reply) = at.request();
    reply.send(no_leader()).unwrap();
    let answer = completed(started).await;
    let answer = m::DescribeQuorumResponse::decode(&mut answer.slice(9..), 2).unwrap();
    assert_eq!(answer.topics[0].partitions[0].error_code, 6);
}

#[tokio::test]
async fn invalid_envelopes_are_rejected_by_kind() {
    let good = frame(20, 5, 9, &encoded(&delete(&["a"]), 5));
    let heartbeat = frame(52, 0, 9, &[]);
    let torn = good.slice(..good.len() - 1);
    let unknown = frame(999, 0, 9, &[]);
    let metadata = frame(3, 12, 9, &[]);
    let old = frame(20, 0, 9, &[]);
    let bad_principal: &[u8] = b"\x00\x01\x05User\x0aANONYMOUS\x00\x00";
    let local: &[u8] = &[127, 0, 0, 1];
    for (principal, address, inner, code) in [
        (None, local, &good, 97),
        (Some(bad_principal), local, &good, 97),
        (Some(&ANONYMOUS[..9]), local, &good, 97),
        (Some(ANONYMOUS), &local[..3], &good, 42),
        (Some(ANONYMOUS), local, &heartbeat, 42),
        (Some(ANONYMOUS), local, &metadata, 42),
        (Some(ANONYMOUS), local, &torn, 35),
        (Some(ANONYMOUS), local, &unknown, 35),
        (Some(ANONYMOUS), local, &old, 35),
        (Some(ANONYMOUS), local, &Bytes::new(), 35),
    ] {
        let mut at = harness(recorded_image());
        let started = at.start(envelope(principal, address, inner.clone()));
        let response = opened(&completed(started).await);
        assert_eq!(
            response.error_code, code,
            "{principal:?} {address:?} {inner:?}"
        );
        assert!(at.core.requests.lock().unwrap().is_empty());
    }
}

#[test]
fn envelope_cost_includes_inner_request() {
    let at = harness(recorded_image());
    let names = vec!["a"; 1000];
    let inner = frame(20, 5, 9, &encoded(&delete(&names), 5));
    let cost = at.cost(&inner).unwrap();
    let outer = envelope(Some(ANONYMOUS), &[0; 4], inner);
    let wrapped = at.cost(&outer).unwrap();
    // Each name, in the request and in the response.
    assert!(cost.bytes > 1000 * 2 * 32);
    assert!(wrapped.bytes > cost.bytes && wrapped.blocks_next);
}
