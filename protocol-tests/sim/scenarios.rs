//! The scenarios of Kafka's own raft simulation and of recovery, with the laws of the random runs.

use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    ElectsAnInitialLeader,
    ElectsANewLeaderAfterTheLeaderFailed,
    ElectsANewLeaderAfterTheLeaderStopped,
    RecoversAfterAllNodesFailed,
    MakesProgressWithAMajority,
    ElectsANewLeaderAfterTheLeaderWasCutOff,
    LetsObserversJoin,
    RecoversAfterAllDirectoriesMoved,
    Recovery(Counterexample),
}

/// See `world/recovery.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counterexample {
    SecondVote,
    AcknowledgesOldLeader,
    SecondVoteOfFive,
    OldLeaderCommitsLate,
    LostAcknowledgement,
    WipedAcknowledgement,
    EpochOfWipedVoter,
    EmptyMajority,
}

impl Counterexample {
    fn name(self) -> &'static str {
        match self {
            Self::SecondVote => "a lost vote is not given again",
            Self::AcknowledgesOldLeader => "a voter without its vote does not count",
            Self::SecondVoteOfFive => "a lost vote is not given again among five",
            Self::OldLeaderCommitsLate => "a late commit does not end a recovery",
            Self::LostAcknowledgement => "a damaged voter protects its lost records",
            Self::WipedAcknowledgement => "a wiped voter protects its lost records",
            Self::EpochOfWipedVoter => "the epoch of a wiped voter is no evidence",
            Self::EmptyMajority => "empty voters do not replace a cluster",
        }
    }
}

impl Scenario {
    pub(crate) const ALL: &[Self] = &[
        Self::ElectsAnInitialLeader,
        Self::ElectsANewLeaderAfterTheLeaderFailed,
        Self::ElectsANewLeaderAfterTheLeaderStopped,
        Self::RecoversAfterAllNodesFailed,
        Self::MakesProgressWithAMajority,
        Self::ElectsANewLeaderAfterTheLeaderWasCutOff,
        Self::LetsObserversJoin,
        Self::RecoversAfterAllDirectoriesMoved,
        Self::Recovery(Counterexample::SecondVote),
        Self::Recovery(Counterexample::AcknowledgesOldLeader),
        Self::Recovery(Counterexample::SecondVoteOfFive),
        Self::Recovery(Counterexample::OldLeaderCommitsLate),
        Self::Recovery(Counterexample::LostAcknowledgement),
        Self::Recovery(Counterexample::WipedAcknowledgement),
        Self::Recovery(Counterexample::EpochOfWipedVoter),
        Self::Recovery(Counterexample::EmptyMajority),
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ElectsAnInitialLeader => "elects an initial leader",
            Self::ElectsANewLeaderAfterTheLeaderFailed => {
                "elects a new leader after the leader failed"
            }
            Self::ElectsANewLeaderAfterTheLeaderStopped => {
                "elects a new leader after the leader stopped, and again"
            }
            Self::RecoversAfterAllNodesFailed => "recovers after all nodes failed",
            Self::MakesProgressWithAMajority => "makes progress with a majority",
            Self::ElectsANewLeaderAfterTheLeaderWasCutOff => {
                "elects a new leader after the leader was cut off"
            }
            Self::LetsObserversJoin => "lets observers join",
            Self::RecoversAfterAllDirectoriesMoved => "recovers after all directories moved",
            Self::Recovery(example) => example.name(),
        }
    }

    /// The scenario needs this many voters.
    pub(crate) fn voters_min(self) -> usize {
        match self {
            Self::ElectsAnInitialLeader
            | Self::RecoversAfterAllNodesFailed
            | Self::RecoversAfterAllDirectoriesMoved
            | Self::LetsObserversJoin => 1,
            Self::Recovery(Counterexample::SecondVoteOfFive) => 5,
            Self::Recovery(_)
            | Self::ElectsANewLeaderAfterTheLeaderFailed
            | Self::MakesProgressWithAMajority
            | Self::ElectsANewLeaderAfterTheLeaderWasCutOff => 3,
            Self::ElectsANewLeaderAfterTheLeaderStopped => 4,
        }
    }

    /// Runs the scenario. Progress in time is a law.
    pub(crate) fn run(self, world: &mut World) {
        if self == Self::LetsObserversJoin {
            world.keep_observers_down();
        }
        world.until_leader("an initial leader", None);
        world.until_recovered();
        world.until_progress("with all nodes", 10);
        match self {
            Self::ElectsAnInitialLeader => {}
            Self::RecoversAfterAllDirectoriesMoved => world.move_all(),
            Self::Recovery(example) => world.counterexample(example),
            Self::ElectsANewLeaderAfterTheLeaderFailed => {
                let leader = world.leader_now();
                world.kill(leader);
                world.until_leader("a leader after the first failed", Some(leader));
                world.until_progress("without the first leader", 10);
            }
            Self::ElectsANewLeaderAfterTheLeaderStopped => {
                let first = world.leader_now();
                world.stop(first);
                world.until_leader("a leader after the first stopped", Some(first));
                world.until_progress("without the first leader", 10);
                world.start_again(first);
                let second = world.leader_now();
                world.stop(second);
                world.until_leader("a leader after its successor stopped", Some(second));
                world.until_progress("without the second leader", 10);
            }
            Self::RecoversAfterAllNodesFailed => {
                world.kill_all();
                world.until_leader("a leader after all came back", None);
                world.until_progress("after all came back", 10);
            }
            Self::MakesProgressWithAMajority => {
                world.keep_a_majority();
                world.until_leader("a leader of the majority", None);
                world.until_progress("with a majority", 50);
            }
            Self::ElectsANewLeaderAfterTheLeaderWasCutOff => {
                let leader = world.leader_now();
                world.isolate(leader);
                world.until_leader("a leader beside the one that is cut off", Some(leader));
                world.until_progress("beside the one that is cut off", 10);
            }
            Self::LetsObserversJoin => {
                world.start_observers();
                world.until_progress("with observers", 10);
            }
        }
    }
}
