//! Whom a leader counts: two processes with the id of one static voter, and its own disk.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::*;
use crate::types::CallId;

/// Node 2 with another directory.
fn other(directory: u128) -> ReplicaKey {
    ReplicaKey {
        directory: Uuid::from_u128(directory),
        ..key(2)
    }
}

/// Node 1 leads, and the other voters respond at their addresses.
struct Leader {
    rig: Rig,
    /// The process at each address.
    running: BTreeMap<NodeId, ReplicaKey>,
    /// While set, responses are collected here.
    delayed: Option<Vec<Input>>,
}

impl Leader {
    fn of(voters: &[i32]) -> Self {
        let others = voters[1..].iter().map(|id| (NodeId(*id), key(*id)));
        let mut leader = Self {
            rig: Rig::new(voters, Boot::default()),
            running: others.collect(),
            delayed: None,
        };
        leader.elect();
        leader
    }

    fn elect(&mut self) {
        while !self.rig.raft.is_leader() {
            self.rig.now = self.rig.raft.next_wakeup().0;
            self.input(Input::WakeUp);
        }
    }

    fn proposal(&self, first: Offset) -> Proposal {
        Proposal {
            epoch: self.rig.raft.epoch(),
            first,
            end: first.next(),
            batches: Bytes::new(),
        }
    }

    fn input(&mut self, input: Input) {
        for output in self.rig.drive(input) {
            let Output::Send { call, to, request } = output else {
                continue;
            };
            let response = self.respond(call, to.name, request);
            match &mut self.delayed {
                Some(delayed) => delayed.push(response),
                None => self.input(response),
            }
        }
    }

    fn respond(&self, call: CallId, to: PeerName, request: PeerRequest) -> Input {
        let PeerName::Node(id) = to else {
            panic!("{to:?}");
        };
        let hint = LeaderHint {
            epoch: self.rig.raft.epoch(),
            ..LeaderHint::default()
        };
        let response = match (self.running.get(&id), request) {
            (Some(_), PeerRequest::Raft(Request::Vote(_))) => Some(Response::Vote(VoteResponse {
                error: RaftError::None,
                hint,
                granted: true,
                local_status: None,
            })),
            (Some(own), PeerRequest::Raft(Request::BeginQuorumEpoch(begin))) => {
                let error = match begin.voter.unwrap().names(*own) {
                    true => RaftError::None,
                    false => RaftError::Partition(ErrorCode::InvalidVoterKey),
                };
                Some(Response::BeginQuorumEpoch(SimpleResponse::new(error, hint)))
            }
            _ => None,
        };
        let outcome = response
            .map(PeerResponse::Response)
            .ok_or(CallFault::Closed);
        Input::Answered { call, outcome }
    }

    fn fetch_request(&self, replica: ReplicaKey) -> FetchRequest {
        let raft = &self.rig.raft;
        FetchRequest {
            cluster_id: None,
            replica,
            current_leader_epoch: raft.epoch().0,
            fetch_offset: raft.log_end().0,
            last_fetched_epoch: raft.epoch().0,
            high_watermark: i64::MAX,
            max_wait_ms: 500,
            max_bytes: 1,
            declines_leadership: false,
        }
    }

    fn fetch(&mut self, replica: ReplicaKey) {
        self.input(request(1, Request::Fetch(self.fetch_request(replica))));
    }

    fn wait(&mut self, ms: u64) {
        self.rig.now += ms;
        self.input(Input::WakeUp);
    }

    /// Appends a record after 100 ms. Returns whether the fetches of `replicas` commit it.
    fn commits(&mut self, replicas: &[ReplicaKey]) -> bool {
        self.wait(100);
        let first = self.rig.raft.log_end();
        self.input(Input::Propose(self.proposal(first)));
        replicas.iter().for_each(|replica| self.fetch(*replica));
        self.rig.raft.high_watermark() == Some(self.rig.raft.log_end())
    }

    /// The fetches of `replicas` commit nothing, and do not keep this node from resigning.
    #[track_caller]
    fn assert_ignores(&mut self, replicas: &[ReplicaKey]) {
        let deadline = self.rig.now + 5_000;
        while self.rig.raft.is_leader() {
            assert!(self.rig.now < deadline, "it still leads");
            let known = self.rig.raft.high_watermark();
            self.commits(replicas);
            assert_eq!(self.rig.raft.high_watermark(), known);
        }
    }
}

#[test]
fn impostor_does_not_count_after_the_voter_stopped() {
    for impostor in [other(7), other(0)] {
        for has_overlap in [true, false] {
            let mut leader = Leader::of(&[1, 2, 3]);
            assert!(leader.commits(&[key(2)]));
            if has_overlap {
                leader.commits(&[impostor, key(2), impostor]);
            }
            leader.running.clear();
            leader.assert_ignores(&[impostor]);
        }
    }
}

#[test]
fn impostor_does_not_count_once_the_voter_has_rejected_its_directory() {
    let mut leader = Leader::of(&[1, 2, 3]);
    leader.assert_ignores(&[other(7)]);
    // Nor in a later epoch, without the voter.
    leader.running.remove(&NodeId(2));
    leader.elect();
    leader.assert_ignores(&[other(7)]);
}

#[test]
fn only_process_with_an_id_counts_if_its_address_does_not_respond() {
    let mut leader = Leader::of(&[1, 2, 3]);
    leader.running.clear();
    assert!(!leader.commits(&[key(2)]), "the address has time");
    leader.wait(1_000);
    assert!(leader.commits(&[key(2)]));
    leader.assert_ignores(&[other(7), key(2)]);
}

#[test]
fn leader_hands_over_only_if_the_others_commit_much_faster_than_its_disk() {
    // The time of the followers for a record, and when the leader resigns.
    for (others_ms, resigns_at) in [(5, 2_000), (500, 4_000), (2_500, 20_000)] {
        let mut leader = Leader::of(&[1, 2, 3]);
        assert!(leader.commits(&[key(2), key(3)]));
        let (began, first) = (leader.rig.now, leader.rig.raft.log_end());
        // Its write is never completed.
        leader.rig.handle(Input::Propose(leader.proposal(first)));
        leader.wait(others_ms);
        while leader.rig.raft.is_leader() {
            [key(2), key(3)].into_iter().for_each(|it| leader.fetch(it));
            leader.rig.now = leader.rig.raft.next_wakeup().0;
            leader.input(Input::WakeUp);
        }
        assert_eq!(leader.rig.now - began, resigns_at);
    }
}

#[test]
fn leader_whose_disk_the_majority_needs_stays_but_is_not_caught_up() {
    let mut leader = Leader::of(&[1, 2, 3]);
    assert!(leader.commits(&[key(2)]));
    leader.rig.raft.config.fetch_timeout_ms = 20_000;
    let proposal = leader.proposal(leader.rig.raft.log_end());
    leader.rig.handle(Input::Propose(proposal));
    for second in 1..60 {
        leader.wait(1_000);
        leader.fetch(key(2));
        let now = Now {
            instant: Instant(leader.rig.now),
            wall: Timestamp(5),
        };
        let own = &leader.rig.raft.replicas(now).expect("it leads").0[0];
        assert_eq!(own.last_caught_up, if second < 2 { 5 } else { -1 });
    }
}

#[test]
fn voter_does_not_count_while_other_processes_use_its_id() {
    for impostors in [&[other(7)][..], &[other(7), other(8)]] {
        let mut leader = Leader::of(&[1, 2, 3, 4, 5]);
        assert!(leader.commits(&[key(2), key(3)]));
        let all = [impostors, &[key(2), key(3)]].concat();
        assert!(leader.commits(&[&all[..], &[key(4)]].concat()));
        leader.running.remove(&NodeId(4));
        leader.assert_ignores(&all);
    }
}

#[test]
fn voter_counts_a_second_after_the_impostor_stopped() {
    let mut leader = Leader::of(&[1, 2, 3]);
    assert!(leader.commits(&[key(2)]));
    assert!(!leader.commits(&[other(7), key(2)]));
    let stopped = leader.rig.now;
    while !leader.commits(&[key(2)]) {
        assert!(leader.rig.now < stopped + 1_000);
    }
    assert_eq!(leader.rig.now, stopped + 1_000);
}

#[test]
fn voter_with_a_new_directory_id_counts_at_once() {
    let mut leader = Leader::of(&[1, 2, 3]);
    assert!(leader.commits(&[key(2)]));
    for directory in 7..10 {
        // The last fetch of the old process still waits at the leader.
        leader.running.clear();
        leader.wait(1_000);
        leader.running.insert(NodeId(2), other(directory));
        assert!(leader.commits(&[other(directory)]));
    }
}

#[test]
fn only_the_first_fetch_of_a_directory_ends_the_backoff() {
    let mut leader = Leader::of(&[1, 2, 3]);
    leader.running.clear();
    leader.fetch(other(7));
    leader.delayed = Some(Vec::new());
    let requests = [other(7), key(2)].map(|replica| {
        leader.rig.now += 1;
        leader.fetch(replica);
        leader.delayed.as_ref().unwrap().len()
    });
    assert_eq!(requests, [0, 1]);
}

#[test]
fn late_confirmation_does_not_apply_to_another_directory() {
    let mut leader = Leader::of(&[1, 2, 3]);
    leader.delayed = Some(Vec::new());
    leader.fetch(key(2));
    leader.fetch(other(7));
    let [confirmation] = &leader.delayed.take().unwrap()[..] else {
        panic!("one request at a time");
    };
    leader.input(confirmation.clone());
    leader.assert_ignores(&[other(7)]);
}

#[test]
fn fetches_for_another_cluster_or_epoch_do_not_disturb() {
    let mut leader = Leader::of(&[1, 2, 3]);
    for (cluster, epoch) in [("other", 1), ("cluster", 0), ("cluster", 2)] {
        let fetch = FetchRequest {
            cluster_id: Some(cluster.to_owned()),
            current_leader_epoch: epoch,
            ..leader.fetch_request(other(7))
        };
        assert!(leader.commits(&[key(2)]));
        leader.input(request(1, Request::Fetch(fetch)));
        assert!(leader.commits(&[key(2)]));
    }
}

#[test]
fn snapshot_download_is_contact_only_for_the_voter() {
    for (replica, leads) in [(key(2), true), (other(7), false)] {
        let mut leader = Leader::of(&[1, 2, 3]);
        assert!(leader.commits(&[key(3)]));
        let id = OffsetAndEpoch {
            offset: leader.rig.raft.log_end(),
            epoch: leader.rig.raft.epoch(),
        };
        leader.input(Input::SnapshotWritten(id));
        for _ in 0..7 {
            let fetch = FetchSnapshotRequest {
                cluster_id: None,
                replica,
                current_leader_epoch: id.epoch.0,
                id,
                position: 0,
                max_bytes: 1,
            };
            leader.input(request(1, Request::FetchSnapshot(fetch)));
            leader.wait(500);
        }
        assert_eq!(leader.rig.raft.is_leader(), leads);
    }
}

#[test]
fn leader_reports_the_lost_commits_of_a_voter_and_keeps_leading() {
    let mut leader = Leader::of(&[1, 2, 3]);
    let fetch = FetchRequest {
        cluster_id: Some("cluster".into()),
        fetch_offset: 50,
        last_fetched_epoch: 1,
        high_watermark: 50,
        ..leader.fetch_request(key(2))
    };
    for _ in 0..2 {
        leader.input(request(1, Request::Fetch(fetch.clone())));
    }
    let raft = &leader.rig.raft;
    assert!(raft.is_leader() && !raft.is_halted_by_conflict());
    assert_eq!(raft.proven_losses()[0].replica, key(2));
}
