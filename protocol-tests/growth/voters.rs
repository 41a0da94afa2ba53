//! The requests of the quorum's protocol.

use kraftd_core::raft::{self, RaftError, Request, Response, VoterNode};
use kraftd_core::types::{ErrorCode, Offset};
use kraftd_harness::growth::cluster::FIRST_BROKER;
use kraftd_harness::growth::quorum::{SNAPSHOT, voter};

use super::counter::count;
use super::row::Part::Brokers;
use super::row::{Row, Scenario, row};

pub(crate) const ROWS: &[Row] = &[
    row("Fetch", |scenario| {
        fetch_all(scenario);
        count(|| scenario.quorum.fetch(FIRST_BROKER));
    }),
    row("FetchSnapshot", fetch_snapshot),
    row("DescribeQuorum", |scenario| {
        fetch_all(scenario);
        let request = Request::DescribeQuorum(raft::DescribeQuorumRequest);
        let response = count(|| scenario.quorum.ask_raft(request));
        assert!(matches!(response, Response::DescribeQuorum(all) if !all.observers.is_empty()));
    })
    .grows(&[Brokers], "the answer has each broker"),
    row("Vote", vote),
    row("BeginQuorumEpoch", begin_old_epoch),
    row("EndQuorumEpoch, with the whole failover", |scenario| {
        let before = scenario.quorum.leader().raft().epoch();
        count(|| scenario.quorum.fail_over());
        assert!(scenario.quorum.leader().raft().epoch() > before);
    })
    .grows(&[Brokers], "each broker gets a session"),
    row("RemoveRaftVoter", |scenario| {
        let other = follower(scenario);
        count(|| change(scenario, removal(&other)));
        change(scenario, addition(other));
    }),
    row("AddRaftVoter", |scenario| {
        let other = follower(scenario);
        change(scenario, removal(&other));
        count(|| change(scenario, addition(other)));
    }),
    row("UpdateRaftVoter", update_voter),
];

fn fetch_all(scenario: &mut Scenario<'_>) {
    for id in scenario.image.brokers().keys() {
        scenario.quorum.fetch(id.0);
    }
}

fn follower(scenario: &mut Scenario<'_>) -> VoterNode {
    voter(usize::from(scenario.quorum.leader().raft().key().id.0 == 0))
}

fn fetch_snapshot(scenario: &mut Scenario<'_>) {
    let request = Request::FetchSnapshot(raft::FetchSnapshotRequest {
        cluster_id: None,
        replica: voter(7).key,
        current_leader_epoch: scenario.quorum.leader().raft().epoch().0,
        id: SNAPSHOT,
        position: 0,
        max_bytes: 1 << 20,
    });
    assert_eq!(
        count(|| scenario.quorum.ask_raft(request)).payload_bytes(),
        1
    );
}

fn vote(scenario: &mut Scenario<'_>) {
    let (candidate, epoch) = (
        follower(scenario).key,
        scenario.quorum.leader().raft().epoch(),
    );
    let request = Request::Vote(raft::VoteRequest {
        cluster_id: None,
        voter: None,
        candidate,
        epoch,
        last_epoch: epoch,
        last_offset: Offset(1),
        pre_vote: true,
    });
    let response = count(|| scenario.quorum.ask_raft(request));
    assert!(matches!(response, Response::Vote(vote) if vote.error == RaftError::None));
}

/// The failover has the requests that succeed.
fn begin_old_epoch(scenario: &mut Scenario<'_>) {
    let request = Request::BeginQuorumEpoch(raft::BeginQuorumEpochRequest {
        cluster_id: None,
        voter: None,
        leader_id: follower(scenario).key.id,
        epoch: SNAPSHOT.epoch,
        endpoints: Vec::new(),
    });
    let response = count(|| scenario.quorum.ask_raft(request));
    let fenced = RaftError::Partition(ErrorCode::FencedLeaderEpoch);
    assert!(matches!(response, Response::BeginQuorumEpoch(begun) if begun.error == fenced));
}

fn removal(other: &VoterNode) -> Request {
    Request::RemoveVoter(raft::RemoveVoterRequest {
        cluster_id: None,
        voter: other.key,
    })
}

fn addition(other: VoterNode) -> Request {
    Request::AddVoter(raft::AddVoterRequest {
        cluster_id: None,
        timeout_ms: 3_000,
        voter: other.key,
        endpoints: other.endpoints,
        ack_when_committed: true,
    })
}

fn change(scenario: &mut Scenario<'_>, request: Request) {
    match scenario.quorum.ask_raft(request) {
        Response::AddVoter(done) | Response::RemoveVoter(done) if done.error == ErrorCode::None => {
        }
        other => panic!("{other:?}"),
    }
}

fn update_voter(scenario: &mut Scenario<'_>) {
    let other = follower(scenario);
    let request = Request::UpdateVoter(raft::UpdateVoterRequest {
        cluster_id: None,
        current_leader_epoch: scenario.quorum.leader().raft().epoch().0,
        voter: other.key,
        endpoints: other.endpoints,
        kraft_versions: (0, 1),
    });
    let response = count(|| scenario.quorum.ask_raft(request));
    assert!(matches!(response, Response::UpdateVoter(done) if done.error == ErrorCode::None));
}
