//! A peer with invalid or false requests. It does not pretend to be a voter: authorization has to
//! reject such a peer, and no quorum survives it.

use kraftd_core::raft::{
    BeginQuorumEpochRequest, DescribeQuorumRequest, EndQuorumEpochRequest, FetchRequest,
    FetchSnapshotRequest, Request, VoteRequest,
};
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey, SplitMix};

use crate::cluster::CLUSTER;
use crate::host::key;

/// Ids from here on belong to no node.
const UNKNOWN_IDS: u64 = 50;

fn unknown_node(rng: &mut SplitMix) -> ReplicaKey {
    key((UNKNOWN_IDS + rng.below(4)) as i32)
}

/// A random number near the correct one, or an extreme one.
fn random(rng: &mut SplitMix, near: i64) -> i64 {
    match rng.below(8) {
        0 => -1,
        1 => 0,
        2 => i64::MAX,
        3 => i64::MIN,
        _ => near + rng.below(5) as i64 - 2,
    }
}

/// Like [`random`], in 32 bits.
fn random_epoch(rng: &mut SplitMix, near: i32) -> i32 {
    match rng.below(10) {
        0 => i32::MAX,
        1 => i32::MIN,
        2 => near.saturating_add(rng.below(40) as i32),
        _ => near + rng.below(3) as i32 - 1,
    }
}

/// A random request. `epoch` and `end` are the correct values, so that some requests are plausible.
pub(crate) fn hostile_request(rng: &mut SplitMix, epoch: Epoch, end: Offset) -> Request {
    let cluster_id = [None, Some(CLUSTER), Some("another")][rng.below(3) as usize];
    let cluster_id = cluster_id.map(str::to_owned);
    let replica = unknown_node(rng);
    let voter = [None, Some(key(1)), Some(key(9))][rng.below(3) as usize];
    let near = random_epoch(rng, epoch.0);
    // Only older epochs: a false leader of the newest epoch would keep its followers out of this
    // epoch.
    let past = match rng.below(3) {
        0 => i32::MAX,
        1 => i32::MIN,
        _ => epoch.0 - 1 - rng.below(3) as i32,
    };
    match rng.below(13) {
        // A plausible vote request: the next epoch, and a longer log.
        12 => Request::Vote(VoteRequest {
            cluster_id: None,
            voter: None,
            candidate: replica,
            epoch: Epoch(epoch.0 + rng.below(2) as i32),
            last_epoch: Epoch(epoch.0 - rng.below(2) as i32),
            last_offset: end.plus(5),
            pre_vote: false,
        }),
        0 => Request::Vote(VoteRequest {
            cluster_id,
            voter,
            candidate: replica,
            epoch: Epoch(near),
            last_epoch: Epoch(random_epoch(rng, epoch.0)),
            last_offset: Offset(random(rng, end.0)),
            pre_vote: rng.below(2) == 0,
        }),
        1 => Request::BeginQuorumEpoch(BeginQuorumEpochRequest {
            cluster_id,
            voter,
            leader_id: replica.id,
            epoch: Epoch(past),
            endpoints: match rng.below(2) {
                0 => Vec::new(),
                _ => vec![("CONTROLLER".to_owned(), "nowhere".to_owned(), 1)],
            },
        }),
        2 => Request::EndQuorumEpoch(EndQuorumEpochRequest {
            cluster_id,
            leader_id: replica.id,
            epoch: Epoch(past),
            preferred: (0..rng.below(90)).map(|other| key(other as i32)).collect(),
        }),
        3 => Request::DescribeQuorum(DescribeQuorumRequest),
        4 | 5 => Request::FetchSnapshot(FetchSnapshotRequest {
            cluster_id,
            replica,
            current_leader_epoch: near,
            id: OffsetAndEpoch {
                offset: Offset(random(rng, end.0)),
                epoch: Epoch(random_epoch(rng, epoch.0)),
            },
            position: random(rng, 100),
            max_bytes: random_epoch(rng, 1_000),
        }),
        _ => fetch(rng, cluster_id, (near, epoch), end),
    }
}

fn fetch(
    rng: &mut SplitMix,
    cluster_id: Option<String>,
    (near, epoch): (i32, Epoch),
    end: Offset,
) -> Request {
    let replica = unknown_node(rng);
    Request::Fetch(FetchRequest {
        declines_leadership: false,
        cluster_id,
        replica: match rng.below(4) {
            0 => ReplicaKey {
                id: NodeId(-1),
                ..replica
            },
            _ => replica,
        },
        current_leader_epoch: near,
        fetch_offset: random(rng, end.0),
        last_fetched_epoch: random_epoch(rng, epoch.0),
        high_watermark: random(rng, end.0),
        max_wait_ms: random_epoch(rng, 300).min(5_000),
        max_bytes: random_epoch(rng, 100),
    })
}
