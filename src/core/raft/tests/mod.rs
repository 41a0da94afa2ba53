//! The core as a whole, where a test needs each output. `classic/` has the rules of Raft's paper.
//! The scenarios in `protocol-tests` and the simulation cover the rest.

mod basics;
mod voters;

use crate::types::{
    Epoch, ErrorCode, Instant, NodeId, Now, Offset, OffsetAndEpoch, ReplicaKey, Ticket, Timestamp,
    Token, Uuid,
};

pub(crate) use self::rounds::view;
use super::*;

pub(super) fn key(id: i32) -> ReplicaKey {
    ReplicaKey {
        id: NodeId(id),
        directory: Uuid::from_u128(1_000 + id as u128),
    }
}

pub(super) fn endpoints() -> Vec<(String, String, u16)> {
    vec![("CONTROLLER".into(), "localhost".into(), 9_090)]
}

/// Node 1 with these voters and Kafka's default timeouts.
pub(crate) fn config(voters: &[i32]) -> RaftConfig {
    RaftConfig {
        node: key(1),
        cluster_id: "cluster".into(),
        endpoints: endpoints(),
        election_timeout_ms: 1_000,
        fetch_timeout_ms: 2_000,
        election_backoff_ms_max: 1_000,
        static_voters: voters
            .iter()
            .map(|id| VoterNode {
                key: ReplicaKey {
                    id: NodeId(*id),
                    directory: Uuid::nil(),
                },
                endpoints: endpoints(),
                kraft_versions: (0, 1),
            })
            .collect(),
        bootstrap: Vec::new(),
        request_timeout_ms: 2_000,
        retry_backoff_ms: 20,
        fetch_bytes_max: 1 << 20,
        snapshot_bytes_max: 1 << 20,
        auto_join: false,
        kraft_versions: (0, 1),
        seed: 1,
    }
}

pub(super) struct Rig {
    pub(super) raft: Raft,
    pub(super) now: u64,
}

impl Rig {
    pub(super) fn new(voters: &[i32], boot: Boot) -> Self {
        Self {
            raft: Raft::new(config(voters), boot, Instant(0)),
            now: 0,
        }
    }

    fn step(&self) -> step::Step {
        step::Step::new(Now {
            instant: Instant(self.now),
            wall: Timestamp(1_000_000 + self.now as i64),
        })
    }

    pub(super) fn handle(&mut self, input: Input) -> Vec<Output> {
        let now = self.step().now;
        let mut outputs = Vec::new();
        self.raft.handle(now, input, &mut outputs);
        // Not of interest in these tests.
        outputs.retain(|it| !matches!(it, Output::QuorumChanged | Output::KeepOpen(_)));
        outputs
    }

    /// Handles an input and completes every write at once; returns the other outputs.
    pub(super) fn drive(&mut self, input: Input) -> Vec<Output> {
        let mut todo: std::collections::VecDeque<Output> = self.handle(input).into();
        let mut done = Vec::new();
        while let Some(output) = todo.pop_front() {
            match output {
                Output::Write { token, then, .. } => {
                    let after = self.handle(Input::Written(token));
                    for output in after.into_iter().chain(then).rev() {
                        todo.push_front(output);
                    }
                }
                other => done.push(other),
            }
        }
        done
    }

    pub(super) fn leader() -> Self {
        let mut rig = Self::new(&[1], Boot::default());
        rig.drive(Input::WakeUp);
        assert_eq!(rig.raft.active_epoch(), Some(Epoch(1)));
        rig
    }
}

pub(super) fn request(ticket: u64, request: Request) -> Input {
    Input::Request {
        ticket: Ticket(ticket),
        listener: "CONTROLLER".into(),
        request,
    }
}

pub(crate) fn vote(candidate: i32, epoch: i32) -> Request {
    Request::Vote(VoteRequest {
        cluster_id: None,
        voter: None,
        candidate: key(candidate),
        epoch: Epoch(epoch),
        last_epoch: Epoch(epoch - 1),
        last_offset: Offset(1_000),
        pre_vote: false,
    })
}

pub(super) fn begin_quorum_epoch(leader: i32, epoch: i32) -> Request {
    Request::BeginQuorumEpoch(BeginQuorumEpochRequest {
        cluster_id: None,
        voter: None,
        leader_id: NodeId(leader),
        epoch: Epoch(epoch),
        endpoints: endpoints(),
    })
}

mod any_peer;
mod backoff;
mod classic;
mod download;
mod failover;
mod follower;
mod identity;
mod java_peers;
mod proven_loss;
mod recovery;
mod rounds;
mod silence;
mod slow;
mod survey;
