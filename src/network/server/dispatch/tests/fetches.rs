//! The shares of voters, and the budget for downloads.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kraftd_core::raft::{FetchResponse, FetchSnapshotResponse, LeaderHint, RaftError};
use kraftd_core::types::ids::METADATA_TOPIC_ID;
use kraftd_core::types::{OffsetAndEpoch, ReplicaKey, Uuid};

use super::*;
use crate::server::limits::voters::FETCHES_PER_VOTER;
use crate::server::sending::{Payload, ResponseFrame};

const fn replica(id: i32, directory: u128) -> ReplicaKey {
    ReplicaKey {
        id: NodeId(id),
        directory: Uuid::from_u128(directory),
    }
}

pub(super) const VOTERS: [ReplicaKey; 2] = [replica(2, 0x2), replica(3, 0x3)];
const BROKER: ReplicaKey = replica(101, 0x101);
const MEGABYTE: usize = 1 << 20;

fn hint() -> LeaderHint {
    LeaderHint {
        leader: Some(NodeId(1)),
        epoch: Epoch(1),
        endpoint: Some(("controller-1".to_owned(), 9093)),
    }
}

fn records(records: Bytes) -> raft::Response {
    raft::Response::Fetch(FetchResponse {
        error: RaftError::None,
        hint: hint(),
        high_watermark: 7,
        log_start: Offset(0),
        diverging: None,
        snapshot: None,
        records,
        leader: Default::default(),
    })
}

fn snapshot(bytes: Bytes) -> raft::Response {
    raft::Response::FetchSnapshot(FetchSnapshotResponse {
        error: RaftError::None,
        hint: hint(),
        id: OffsetAndEpoch::default(),
        slice: Some(raft::SnapshotSlice {
            size: 1 << 30,
            position: 5,
            bytes,
        }),
    })
}

impl Harness {
    /// `replica` fetches, and the core has a megabyte for it. The response is not sent yet.
    async fn fetch_as(&mut self, replica: ReplicaKey) -> ResponseFrame {
        let partition = FetchPartition::default().with_replica_directory_id(replica.directory);
        let topic = FetchTopic::default()
            .with_topic_id(METADATA_TOPIC_ID)
            .with_partitions(vec![partition]);
        let request = m::FetchRequest::default()
            .with_replica_state(ReplicaState::default().with_replica_id(replica.id.0.into()))
            .with_topics(vec![topic]);
        let Ok(Response::Pending(response)) = self.start(frame(1, 18, 2, &encoded(&request, 18)))
        else {
            panic!("the core has not got the fetch");
        };

        let (request, reply) = self.request();
        let is_of_observer = matches!(request, Request::ObserverFetch { .. });
        assert_eq!(is_of_observer, self.peer.fetches_as_observer);
        let megabyte = Bytes::from_static(&[1; MEGABYTE]);
        reply.send(Answer::Raft(records(megabyte))).unwrap();
        response.await.unwrap()
    }
}

fn payload_bytes(frame: &ResponseFrame) -> usize {
    frame.payload.as_ref().map_or(0, |(it, _)| it.len())
}

#[tokio::test]
async fn voter_gets_its_records_while_a_crowd_holds_all_memory() {
    let mut at = harness(recorded_image());
    let _requests = at.dispatch.budget.try_reserve(usize::MAX).unwrap();
    let mut crowd = Vec::new();
    for _ in 0..33 {
        crowd.push(at.fetch_as(BROKER).await);
    }
    let sizes = Vec::from_iter(crowd.iter().map(payload_bytes));
    assert_eq!(sizes, [vec![MEGABYTE; 32], vec![0]].concat());

    let response = ready(at.fetch_as(VOTERS[0]));
    assert_eq!(payload_bytes(&response), MEGABYTE);
    assert_eq!(response.memory.bytes(), FREE_BYTES);
}

#[tokio::test]
async fn share_of_a_voter_is_bounded_and_only_its_own() {
    let mut at = harness(recorded_image());
    let with_another_directory = at.fetch_as(replica(2, 0xbad)).await;
    assert!(with_another_directory.voter_share.is_none());

    let mut unread = Vec::new();
    for number in 0..2 * FETCHES_PER_VOTER {
        let response = at.fetch_as(VOTERS[0]).await;
        assert_eq!(response.voter_share.is_some(), number < FETCHES_PER_VOTER);
        assert_eq!(payload_bytes(&response), MEGABYTE);
        unread.push(response);
    }
    assert!(at.fetch_as(VOTERS[1]).await.voter_share.is_some());

    unread.remove(0);
    assert!(at.fetch_as(VOTERS[0]).await.voter_share.is_some());
}

#[test]
fn frame_around_a_payload_equals_that_of_the_codec() {
    type With = fn(Bytes) -> raft::Response;
    let apis: [(i16, _, With); 2] = [(1, 13..=18, records), (59, 0..=1, snapshot)];
    for (key, versions, with) in apis {
        // Around these sizes, the length of the payload gets one more byte.
        let sizes = [0, 1, 126, 127, 16_382, 16_383, 3 * MEGABYTE];
        for (version, size) in versions.flat_map(|it| sizes.map(|size| (it, size))) {
            let responder = Responder::new(api_table::find(key).unwrap(), version, 77, None);
            let bytes = Bytes::from(vec![7; size]);
            let whole = responder.answer(Answer::Raft(with(bytes.clone())));

            let payload = Payload::Memory(bytes.clone());
            let parts = responder.around_payload(with(Bytes::new()), payload);
            let (_, end) = parts.payload.unwrap();
            let joined = [parts.bytes, bytes, end].concat();
            assert!(joined == whole.bytes, "API {key} v{version}, {size} bytes");
        }
    }
}
