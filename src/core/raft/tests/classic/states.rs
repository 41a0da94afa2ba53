//! The past of the voter, and the ways from there into each of its states.

use std::ops::RangeInclusive;

use super::*;

/// Where a leader has its knowledge of earlier commits from.
#[derive(Clone, Copy, Debug)]
pub(super) enum Past {
    /// It was a follower, and has the high watermark in memory.
    Followed,
    /// It has restarted, and has only what its disk stores.
    Restarted,
}

impl Past {
    pub(super) const ALL: [Self; 2] = [Self::Followed, Self::Restarted];
}

/// Each state that a voter can have in an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Unattached,
    UnattachedVoted,
    Prospective,
    ProspectiveVoted,
    /// It has lost contact with the leader, and has not voted.
    ProspectiveWithLeader,
    /// It was a candidate, and has lost.
    ProspectiveAfterDefeat,
    Candidate,
    Follower,
    FollowerVoted,
    Leader,
    Resigned,
}

impl State {
    pub(super) const ALL: [Self; 11] = [
        Self::Unattached,
        Self::UnattachedVoted,
        Self::Prospective,
        Self::ProspectiveVoted,
        Self::ProspectiveWithLeader,
        Self::ProspectiveAfterDefeat,
        Self::Candidate,
        Self::Follower,
        Self::FollowerVoted,
        Self::Leader,
        Self::Resigned,
    ];
}

impl Voter {
    /// The disk of a follower in epoch 3: a snapshot up to offset 10, records of epoch 1 up to 20
    /// and of epoch 3 up to 30, and a stored high watermark of 22.
    pub(super) fn old_disk() -> Boot {
        Boot {
            quorum_state: Some(QuorumState {
                epoch: Epoch(3),
                leader: Some(NodeId(2)),
                ..QuorumState::default()
            }),
            log_start: Offset(10),
            log_end: Offset(30),
            epochs: vec![(Epoch(1), Offset(10)), (Epoch(3), Offset(20))],
            snapshots: vec![id(10, 1)],
            commit: Some(id(22, 3)),
            recovery: Some(RecoveryOptions::default()),
            ..Boot::default()
        }
    }

    /// One of the voters 1 to `count`. It has started from [`Self::old_disk`], has voted for node 2
    /// in epoch 5, and follows it. Its log ends at offset 40, and its high watermark is 35.
    pub(super) fn follower(count: i32) -> Self {
        let control = vec![
            (Offset(9), ControlRecord::KraftVersion(1)),
            (Offset(9), voter_set(1..=count)),
        ];
        let disk = Boot {
            control,
            ..Self::old_disk()
        };
        Self::start(config(&[]), disk).catch_up_in_epoch_5()
    }

    /// The same as one of three voters in `controller.quorum.voters`.
    pub(super) fn static_follower() -> Self {
        Self::start(config(&[1, 2, 3]), Self::old_disk()).catch_up_in_epoch_5()
    }

    fn catch_up_in_epoch_5(mut self) -> Self {
        assert!(self.grants(ballot(2, 5, id(30, 3))));
        self.follow(2, 5);
        self.fetched(records(35, &[(30, 35, 5), (35, 40, 5)]));
        self.sync();

        assert_eq!(self.log_end(), id(40, 5));
        assert_eq!(self.high_watermark(), Some(35));
        self
    }

    /// A candidate with an empty log brings the node into this epoch, and gets no vote.
    pub(super) fn enter_epoch(&mut self, epoch: i32) {
        assert!(!self.grants(ballot(2, epoch, id(0, 0))));
        assert_eq!(self.epoch(), epoch);
    }

    /// The fewest other voters that are a majority with this node.
    pub(super) fn supporters(&self) -> RangeInclusive<i32> {
        2..=self.raft.voters().len() as i32 / 2 + 1
    }

    /// Becomes a candidate in this epoch.
    pub(super) fn stand(&mut self, epoch: i32) {
        if self.epoch() < epoch - 1 {
            self.enter_epoch(epoch - 1);
        }
        self.time_out();
        self.get_votes(self.supporters());
        self.sync();
        assert_eq!((self.role(), self.epoch()), (RoleName::Candidate, epoch));
    }

    /// Wins this epoch. Its LeaderChange record is durable, but no other voter has it.
    pub(super) fn win(&mut self, epoch: i32) {
        self.stand(epoch);
        self.get_votes(self.supporters());
        self.sync();
        assert_eq!(self.role(), RoleName::Leader);
    }

    /// The leader of epoch 7 before its first commit. Its LeaderChange record has offset 40.
    pub(super) fn elected(count: i32, past: Past) -> Self {
        let mut voter = Self::follower(count);
        if matches!(past, Past::Restarted) {
            voter.restart();
        }
        voter.win(7);
        assert_eq!(voter.log_end(), id(41, 7));
        voter
    }

    /// The leader of epoch 7. All voters have its log, which is committed up to its end at 41.
    pub(super) fn leader(count: i32) -> Self {
        let mut voter = Self::elected(count, Past::Followed);
        voter.replicate_to(2..=count);
        assert_eq!(voter.high_watermark(), Some(41));
        voter
    }

    /// One of three voters, in this state in epoch 7. A vote of it for another node went to node 3,
    /// and so does its fetch as a follower.
    pub(super) fn in_state(state: State) -> Self {
        let mut voter = Self::follower(3);
        voter.reach(state);
        assert_eq!(voter.epoch(), 7, "{state:?}");
        voter
    }

    pub(super) fn reach(&mut self, state: State) {
        match state {
            State::Unattached => self.enter_epoch(7),
            State::UnattachedVoted => assert!(self.grants(ballot(3, 7, id(40, 5)))),
            State::Prospective => self.time_out_as(State::Unattached),
            State::ProspectiveVoted => self.time_out_as(State::UnattachedVoted),
            State::ProspectiveWithLeader => self.time_out_as(State::Follower),
            State::ProspectiveAfterDefeat => {
                self.stand(7);
                for voter in [2, 3] {
                    let (call, _) = self.take_vote_request(voter);
                    self.respond_with_vote(call, Self::vote_response(Epoch(7), false));
                }
                self.sync();
                assert!(self.is_prospective());
            }
            State::Candidate => self.stand(7),
            State::Follower => {
                self.follow(3, 7);
                self.fetched(records(35, &[]));
            }
            State::FollowerVoted => {
                self.reach(State::UnattachedVoted);
                self.reach(State::Follower);
            }
            State::Leader => {
                self.win(7);
                self.replicate_to([2, 3]);
            }
            State::Resigned => {
                self.reach(State::Leader);
                self.run(Input::Resign);
            }
        }
    }

    fn time_out_as(&mut self, state: State) {
        self.reach(state);
        self.time_out();
    }
}
