//! A node outside of the quorum, whose requests are close to the state of their receiver: at the
//! edges of its log, its epochs and its snapshots. Only its real votes disturb the quorum.

use kraftd_core::raft::{
    AddVoterRequest, BeginQuorumEpochRequest, DescribeQuorumRequest, FetchRequest,
    FetchSnapshotRequest, Raft, RemoveVoterRequest, Request, VoteRequest,
};
use kraftd_core::types::{Epoch, NodeId, Offset, ReplicaKey, SplitMix, Uuid};

use crate::chance::{any, pick};
use crate::disk::Disk;
use crate::host::{endpoints, key};

/// An id that no node has.
const READER: i32 = 60;

/// What the reader may request beside reading.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Ballots {
    None,
    PreVotes,
    Votes,
}

/// Mostly 0.
fn slip(rng: &mut SplitMix) -> i32 {
    pick(rng, &[0, 0, 0, 0, 0, 0, -1, 1])
}

/// The receiver, another directory of it, or no name.
fn receiver(rng: &mut SplitMix, own: ReplicaKey) -> Option<ReplicaKey> {
    let directory = pick(rng, &[own.directory, Uuid::nil(), Uuid::from_u128(7)]);
    (rng.below(2) == 0).then_some(ReplicaKey { directory, ..own })
}

pub(crate) fn vote_for_longer_log(epoch: Epoch) -> Request {
    Request::Vote(VoteRequest {
        cluster_id: None,
        voter: None,
        candidate: key(READER),
        epoch,
        last_epoch: Epoch(epoch.0 - 1),
        last_offset: Offset(i64::MAX),
        pre_vote: false,
    })
}

/// No leader grants it: the directory does not exist.
fn change_voter(rng: &mut SplitMix, id: NodeId) -> Request {
    let directory = Uuid::from_u128(pick(rng, &[0, 7, 7, 7]));
    let voter = ReplicaKey { id, directory };
    let cluster_id = pick(rng, &[None, None, None, Some("another")]).map(str::to_owned);
    match rng.below(2) {
        0 => Request::RemoveVoter(RemoveVoterRequest { cluster_id, voter }),
        _ => Request::AddVoter(AddVoterRequest {
            cluster_id,
            timeout_ms: 2_000,
            voter,
            endpoints: endpoints(id),
            ack_when_committed: true,
        }),
    }
}

pub(crate) fn draw(rng: &mut SplitMix, raft: &Raft, disk: &Disk, ballots: Ballots) -> Request {
    let (epoch, last) = (raft.epoch(), disk.view.last());
    let commit = raft.high_watermark().map_or(-1, |it| it.0);
    match (rng.below(10), raft.leader()) {
        (0, _) if rng.below(3) == 0 => Request::DescribeQuorum(DescribeQuorumRequest),
        (0, _) => change_voter(rng, raft.key().id),
        (1, Some(leader_id)) if leader_id != raft.key().id && ballots != Ballots::None => {
            Request::BeginQuorumEpoch(BeginQuorumEpochRequest {
                cluster_id: None,
                voter: receiver(rng, raft.key()),
                leader_id,
                epoch: Epoch(epoch.0 + slip(rng).min(0)),
                endpoints: endpoints(leader_id),
            })
        }
        (2, _) => Request::FetchSnapshot(FetchSnapshotRequest {
            cluster_id: None,
            replica: key(READER),
            current_leader_epoch: epoch.0 + slip(rng),
            id: any(rng, disk.snapshots.iter().rev().take(2).copied()).unwrap_or_default(),
            position: pick(rng, &[0, 100, 100, -1, 1 << 20]),
            max_bytes: pick(rng, &[1, 300, 1 << 20]),
        }),
        (3..6, _) if ballots != Ballots::None => {
            let pre_vote = ballots == Ballots::PreVotes || rng.below(3) == 0;
            let step = if pre_vote { 0 } else { pick(rng, &[0, 0, 1]) };
            Request::Vote(VoteRequest {
                cluster_id: None,
                voter: receiver(rng, raft.key()),
                candidate: key(pick(
                    rng,
                    &[READER, READER, READER + 1, READER + 1, raft.key().id.0],
                )),
                epoch: Epoch(epoch.0 + step + slip(rng).min(0)),
                last_epoch: Epoch(last.epoch.0 + pick(rng, &[0, 0, 0, -1, 1])),
                last_offset: last.offset.plus(pick(rng, &[0, 0, -1, 1])),
                pre_vote,
            })
        }
        _ => {
            let start = disk.view.ends().find(|it| it.offset >= disk.start);
            let other = any(rng, disk.view.ends()).unwrap_or(last);
            let end = pick(rng, &[last, other, other, start.unwrap_or(last)]);
            Request::Fetch(FetchRequest {
                cluster_id: None,
                replica: key(READER),
                current_leader_epoch: epoch.0 + slip(rng),
                fetch_offset: end.offset.0 + i64::from(slip(rng)),
                last_fetched_epoch: end.epoch.0 + slip(rng),
                // A commit offset would prove a loss to a leader that lacks these records.
                high_watermark: if end == last { i64::MAX } else { commit.min(0) },
                max_wait_ms: pick(rng, &[0, 50, 50]),
                max_bytes: pick(rng, &[1, 500, 2_000]),
                declines_leadership: false,
            })
        }
    }
}
