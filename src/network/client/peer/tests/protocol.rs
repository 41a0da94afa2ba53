//! Requests and responses without a connection.

use bytes::{BufMut, Bytes, BytesMut};
use kraftd_core::node::PeerAnswer;
use kraftd_core::raft::{self, Request};
use kraftd_core::types::NodeId;
use proptest::prelude::*;
use tokio::time::Instant;

pub(super) use crate::client::peer::protocol::{
    FRAME_BYTES_MAX, Protocol, ReceivedFrame, frame_length,
};
use crate::client::peer::*;
use crate::wire::raft::client_requests;
use crate::wire::raft::client_responses::Garbage;

/// ApiVersions v4, without features, with one range.
fn ranges(key: i16, max: i16) -> Vec<u8> {
    let mut body = vec![0, 0, 2];
    body.extend(key.to_be_bytes());
    body.extend([0, 0]);
    body.extend(max.to_be_bytes());
    body.extend([0, 0, 0, 0, 0, 0]);
    body
}

fn frame(correlation: i32, flexible: bool, body: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i32(correlation);
    if flexible {
        frame.put_u8(0);
    }
    frame.put_slice(body);
    frame.freeze()
}

/// A connection to a server with one API.
fn open(key: i16, max: i16) -> Protocol {
    let mut protocol = Protocol::new("raft-client-1".to_owned(), Instant::now());
    let received = protocol.receive(frame(0, false, &ranges(key, max)));
    assert!(matches!(received, Ok(ReceivedFrame::Open { .. })));
    protocol
}

/// Decodes `body` as the response to a request.
pub(crate) fn exchanged(
    request: &PeerRequest,
    version: i16,
    body: &[u8],
) -> Result<PeerAnswer, Garbage> {
    let api = client_requests::api_of(request);
    let mut protocol = open(api.key, version);
    let sent = protocol.send(CallId(9), request, Instant::now());
    sent.expect("it is supported");
    match protocol.receive(frame(1, version >= api.flexible_since, body))? {
        ReceivedFrame::Response(call, answer) => {
            assert_eq!((call, protocol.waiting()), (CallId(9), 0));
            Ok(answer)
        }
        other => panic!("{other:?}"),
    }
}

fn end_quorum_epoch() -> PeerRequest {
    PeerRequest::Raft(Request::EndQuorumEpoch(raft::EndQuorumEpochRequest {
        cluster_id: None,
        leader_id: NodeId(1),
        epoch: kraftd_core::types::Epoch(3),
        preferred: Vec::new(),
    }))
}

#[test]
fn first_request_names_this_node() {
    let protocol = Protocol::new("raft-client-1".to_owned(), Instant::now());
    let mut expected = vec![0, 0, 0, 0, 0, 18, 0, 4, 0, 0, 0, 0, 0, 13];
    expected.extend(b"raft-client-1\0\x07kraftd");
    let version = env!("CARGO_PKG_VERSION");
    expected.push(version.len() as u8 + 1);
    expected.extend(version.as_bytes());
    expected.push(0);
    expected[3] = expected.len() as u8 - 4;
    assert_eq!(protocol.out, expected);
    assert!(!protocol.is_open());
}

#[test]
fn request_of_an_old_version_has_the_old_header() {
    let mut protocol = open(54, 0);
    protocol.out.clear();
    protocol
        .send(CallId(4), &end_quorum_epoch(), Instant::now())
        .unwrap();
    // Length, key, version, correlation, client id; then the body: no cluster.
    let head = [0, 54, 0, 0, 0, 0, 0, 1, 0, 13];
    assert_eq!(protocol.out[4..14], head);
    assert_eq!(protocol.out[27..29], [0xff, 0xff]);
    // So has its response.
    let body = [0, 0, 0, 0, 0, 0];
    let received = protocol.receive(frame(1, false, &body));
    let Garbage(reason) = received.unwrap_err();
    assert!(reason.contains("metadata partition"), "{reason}");
}

#[test]
fn requests_need_known_versions() {
    let mut protocol = Protocol::new("raft-client-1".to_owned(), Instant::now());
    let sent = protocol.send(CallId(1), &end_quorum_epoch(), Instant::now());
    assert_eq!(sent, Err(CallFault::Unsupported));
}

#[test]
fn length_of_responses_is_limited() {
    assert_eq!(frame_length(&[0, 0, 1]), Ok(None));
    assert_eq!(frame_length(&[0, 0, 1, 0, 9]), Ok(Some(256)));
    let max = FRAME_BYTES_MAX as i32;
    assert_eq!(frame_length(&max.to_be_bytes()), Ok(Some(FRAME_BYTES_MAX)));
    assert!(frame_length(&(max + 1).to_be_bytes()).is_err());
    assert!(frame_length(&[0xff; 4]).is_err());
}

proptest! {
    #![proptest_config(kraftd_test_support::seeded_config())]

    #[test]
    fn random_responses_do_not_cause_a_panic(
        bytes: Vec<u8>,
        correlation in 0..3_i32,
        is_open: bool,
    ) {
        let mut protocol = Protocol::new("raft-client-1".to_owned(), Instant::now());
        if is_open {
            protocol = open(54, 1);
            protocol.send(CallId(1), &end_quorum_epoch(), Instant::now()).unwrap();
        }
        let _ = protocol.receive(Bytes::from(bytes.clone()));
        let _ = protocol.receive(frame(correlation, true, &bytes));
    }
}
