//! The scenarios of Kafka's own raft simulation, of recovery and of failover, with the invariants
//! of the random runs.

use crate::edges::{Comparison, Edge, Interrupted, Ward};
use crate::mishaps::Mishap;
use crate::studies::Study;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    ElectsAnInitialLeader,
    ElectsANewLeaderAfterTheLeaderFailed,
    ElectsANewLeaderAfterTheLeaderStopped,
    RecoversAfterAllNodesFailed,
    MakesProgressWithAMajority,
    ElectsANewLeaderAfterTheLeaderWasCutOff,
    IgnoresAnImpostor,
    LetsObserversJoin,
    RecoversAfterAllDirectoriesMoved,
    Recovery(Counterexample),
    Restore(Story),
    Mishap(Mishap),
    Failover(Failover),
    Study(Study),
    Sick(Episode),
    Takeover(Takeover),
    TwoHistories,
    Edge(Edge),
    TwoRuns,
    HeldReplica,
    RestoreBesideJava,
    SecretiveVoter,
}

/// A voter prefers to lead; see `world/takeovers.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Takeover {
    UnderWrites,
    BacksOff,
    Sick,
    BareMajority,
    Rivals,
}

impl Takeover {
    const ALL: [Self; 5] = [
        Self::UnderWrites,
        Self::BacksOff,
        Self::Sick,
        Self::BareMajority,
        Self::Rivals,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::UnderWrites => "a preferred voter takes over under writes",
            Self::BacksOff => "a preferred voter backs off after short leaderships",
            Self::Sick => "a sick preferred voter does not try",
            Self::BareMajority => "a preferred voter leaves a bare majority alone",
            Self::Rivals => "two preferred voters do not take turns",
        }
    }
}

/// Faults that last; see `world/episodes.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Episode {
    SickMinority,
    HungLeader,
    SlowDisks,
    SlowVoter,
    SlowLink,
    FarVoters,
    Firewall,
}

impl Episode {
    pub(crate) const ALL: [Self; 7] = [
        Self::SickMinority,
        Self::HungLeader,
        Self::SlowDisks,
        Self::SlowVoter,
        Self::SlowLink,
        Self::FarVoters,
        Self::Firewall,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::SickMinority => "a healthy majority commits beside sick voters",
            Self::HungLeader => "a leader whose disk hangs hands over",
            Self::SlowDisks => "slow disks keep their leader, and elect the next one",
            Self::SlowVoter => "a voter with a slow disk completes a majority",
            Self::SlowLink => "a voter behind a slow link catches up",
            Self::FarVoters => "voters with long links elect a leader",
            Self::Firewall => "a voter that accepts no connections counts",
        }
    }
}

/// How elections end, and after which time; see `world/failover.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failover {
    Killed,
    KilledWithoutPreVote,
    SlowVotes,
    Stopping,
    StoppingAlone,
    EarlyPreVotes,
    LateFetchResponse,
    LongerLog,
    Resigning,
    Minority,
    UnstableConnections,
    Silent,
    SilentWithoutPreVote,
    DeafFollower,
    StaleLog,
}

impl Failover {
    const ALL: [Self; 15] = [
        Self::Killed,
        Self::KilledWithoutPreVote,
        Self::SlowVotes,
        Self::Stopping,
        Self::StoppingAlone,
        Self::EarlyPreVotes,
        Self::LateFetchResponse,
        Self::LongerLog,
        Self::Resigning,
        Self::Minority,
        Self::UnstableConnections,
        Self::Silent,
        Self::SilentWithoutPreVote,
        Self::DeafFollower,
        Self::StaleLog,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Killed => "a killed leader is replaced at once",
            Self::KilledWithoutPreVote => "without the pre-vote a killed leader is replaced late",
            Self::SlowVotes => "an election repeats at once after split votes",
            Self::Stopping => "a stopping leader is replaced at once",
            Self::StoppingAlone => "a stopping leader does not wait for dead voters",
            Self::EarlyPreVotes => "a successor repeats pre-votes that came too early",
            Self::LateFetchResponse => "a late fetch response does not delay the successor",
            Self::LongerLog => "a successor with more records does not wait",
            Self::Resigning => "resigning controllers cause no rapid elections",
            Self::Minority => "a minority elects no leader and keeps its epoch",
            Self::UnstableConnections => "unstable connections keep leader and epoch",
            Self::Silent => "a silent leader is replaced before the fetch timeout",
            Self::SilentWithoutPreVote => "without the pre-vote a silent leader is replaced late",
            Self::StaleLog => "a longer log of an older epoch gets no vote",
            Self::DeafFollower => "a follower without responses keeps leader and epoch",
        }
    }

    /// The sizes of the quorum.
    pub(crate) fn voters(self) -> &'static [usize] {
        match self {
            Self::Killed | Self::Silent => &[3, 5],
            _ => &[3],
        }
    }

    /// Whether all voters support the pre-vote.
    pub(crate) fn has_pre_vote(self) -> bool {
        !matches!(
            self,
            Self::KilledWithoutPreVote | Self::SilentWithoutPreVote
        )
    }
}

/// See `world/copies.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Story {
    OptionOnEmptyVoters,
    OldVoterSet,
    RestoredOptionOnAll,
    SameBackupTwice,
    BarFalls,
    DoubtSurvivesLeader,
    RemovedVoter,
    WrongClocks,
}

impl Story {
    fn name(self) -> &'static str {
        match self {
            Self::OptionOnEmptyVoters => "empty voters with the option elect the intact one",
            Self::OldVoterSet => "a copy asks controllers that its voter set lacks",
            Self::RestoredOptionOnAll => "voters that all start as restored elect a leader",
            Self::SameBackupTwice => "one backup restored twice repeats no epoch",
            Self::BarFalls => "a bar falls when its log is lost",
            Self::DoubtSurvivesLeader => "restored voters keep their doubt until a commit",
            Self::RemovedVoter => "a removed voter is not sound",
            Self::WrongClocks => "moved voters with wrong clocks elect a leader",
        }
    }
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
    /// Some of the seeds after the fixed ones run a script.
    pub(crate) fn of_seed(seed: u64) -> Option<Self> {
        let ward = Ward::of_seed(seed).map(|it| Self::Edge(Edge::Ward(it)));
        // Random faults rarely give a log that only looks like a prefix of another.
        let proofs = (seed % 1_000 == 513).then_some(Self::Edge(Edge::Proofs));
        let second = (seed % 500 == 413).then_some(Self::Edge(Edge::SecondProcess));
        let own_writes = (seed % 1_000 == 741).then_some(Self::Edge(Edge::OwnWrites));
        let isr_slices = (seed % 1_000 == 742).then_some(Self::Edge(Edge::IsrSlices));
        let interrupted = Interrupted::of_seed(seed).map(Edge::Interrupted);
        Mishap::of_seed(seed)
            .map(Self::Mishap)
            .or(proofs)
            .or(second)
            .or(own_writes)
            .or(isr_slices)
            .or_else(|| interrupted.map(Self::Edge))
            .or_else(|| Edge::outage_of_seed(seed).map(Self::Edge))
            .or(ward)
    }

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let failovers = Failover::ALL.map(Self::Failover);
        let studies = Study::all().map(Self::Study);
        Self::ANY_SEED
            .iter()
            .copied()
            .chain(failovers)
            .chain(Episode::ALL.map(Self::Sick))
            .chain(Mishap::ALL.map(Self::Mishap))
            .chain(studies)
            .chain(Takeover::ALL.map(Self::Takeover))
            .chain([Self::TwoHistories])
            .chain(Edge::ALL.map(Self::Edge))
            .chain([Self::TwoRuns, Self::Edge(Edge::SecondProcess)])
            .chain([Edge::LargeDeletion, Edge::OptOut, Edge::PastRuns].map(Self::Edge))
            .chain(Interrupted::ALL.map(Edge::Interrupted).map(Self::Edge))
            .chain(Edge::OUTAGES.map(Self::Edge))
            .chain([Edge::OwnWrites, Edge::IsrSlices, Edge::LastPeriod].map(Self::Edge))
            .chain([Edge::LongUselessResponses, Edge::LongAdvice].map(Self::Edge))
            .chain([Self::HeldReplica])
            .chain([Self::Edge(Edge::Comparison(Comparison::Claims))])
            .chain([Edge::LateBrokers, Edge::StopOfEverything].map(Self::Edge))
            .chain([Self::Edge(Edge::UntestedAddresses)])
            .chain([Edge::HeldBrokers, Edge::LateElr].map(Self::Edge))
            .chain([Self::RestoreBesideJava, Self::SecretiveVoter])
            .chain([Edge::Backlogs, Edge::BestReplica].map(Self::Edge))
    }

    /// The scenarios that a seed can select. Those of failover limit usual times, not all.
    pub(crate) const ANY_SEED: &[Self] = &[
        Self::ElectsAnInitialLeader,
        Self::ElectsANewLeaderAfterTheLeaderFailed,
        Self::ElectsANewLeaderAfterTheLeaderStopped,
        Self::RecoversAfterAllNodesFailed,
        Self::MakesProgressWithAMajority,
        Self::ElectsANewLeaderAfterTheLeaderWasCutOff,
        Self::IgnoresAnImpostor,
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
        Self::Restore(Story::OptionOnEmptyVoters),
        Self::Restore(Story::OldVoterSet),
        Self::Restore(Story::RestoredOptionOnAll),
        Self::Restore(Story::SameBackupTwice),
        Self::Restore(Story::BarFalls),
        Self::Restore(Story::DoubtSurvivesLeader),
        Self::Restore(Story::RemovedVoter),
        Self::Restore(Story::WrongClocks),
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
            Self::IgnoresAnImpostor => "ignores a second process with the id of a static voter",
            Self::LetsObserversJoin => "lets observers join",
            Self::RecoversAfterAllDirectoriesMoved => "recovers after all directories moved",
            Self::Recovery(example) => example.name(),
            Self::Restore(story) => story.name(),
            Self::Mishap(mishap) => mishap.name(),
            Self::Study(study) => study.name(),
            Self::Failover(failover) => failover.name(),
            Self::Sick(episode) => episode.name(),
            Self::TwoHistories => "two histories stay apart until the operator chooses",
            Self::TwoRuns => "directories from two runs of a move never mix",
            Self::RestoreBesideJava => "a restored directory erases nothing on Java voters",
            Self::SecretiveVoter => "empty voters wait for a voter that does not show its log",
            Self::HeldReplica => "a replica that has proven a loss keeps its copy",
            Self::Takeover(scenario) => scenario.name(),
            Self::Edge(edge) => edge.name(),
        }
    }

    /// The scenario needs this many voters.
    pub(crate) fn voters_min(self) -> usize {
        match self {
            Self::ElectsAnInitialLeader
            | Self::RecoversAfterAllNodesFailed
            | Self::RecoversAfterAllDirectoriesMoved
            | Self::HeldReplica
            | Self::LetsObserversJoin => 1,
            Self::Recovery(Counterexample::SecondVoteOfFive) => 5,
            Self::Study(study) => study.voters(),
            Self::Recovery(_)
            | Self::ElectsANewLeaderAfterTheLeaderFailed
            | Self::MakesProgressWithAMajority
            | Self::IgnoresAnImpostor
            | Self::ElectsANewLeaderAfterTheLeaderWasCutOff => 3,
            Self::ElectsANewLeaderAfterTheLeaderStopped | Self::Restore(Story::RemovedVoter) => 4,
            Self::Restore(_)
            | Self::Mishap(_)
            | Self::Failover(_)
            | Self::Sick(_)
            | Self::Takeover(_)
            | Self::Edge(_)
            | Self::TwoRuns
            | Self::RestoreBesideJava
            | Self::SecretiveVoter
            | Self::TwoHistories => 3,
        }
    }
}
