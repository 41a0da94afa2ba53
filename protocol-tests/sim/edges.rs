//! The scripts that `world/edges.rs` plays, most of them in files of their own.

/// Earlier seeds have no sick brokers, and `kraftd.sick.broker.action=off`.
pub(crate) const FIRST_AILING_SEED: u64 = 2_000;

/// Stands for the last hour, which the default retention keeps.
pub(crate) const REPLAYABLE_MS: u64 = 8_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Edge {
    // Those up to `Backlogs` are not in `ALL`, so that the other scripts keep their numbers.
    SecondProcess,
    LargeDeletion,
    OptOut,
    PastRuns,
    Interrupted(Interrupted),
    WholePowerCut,
    UnawareVoter,
    OwnWrites,
    IsrSlices,
    LastPeriod,
    LongUselessResponses,
    LongAdvice,
    LateBrokers,
    StopOfEverything,
    UntestedAddresses,
    HeldBrokers,
    LateElr,
    Backlogs,
    BestReplica,
    RepeatedRegistration,
    DoubtedSnapshot,
    FarHungLeader,
    AfterUncleanElection,
    SlowSurvivor,
    Comparison(Comparison),
    Ward(Ward),
    LoadingBrokers,
    Proofs,
}

/// The long work that a script interrupts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interrupted {
    SnapshotWrite,
    SnapshotTransfer,
    Activation,
    BulkChange,
    Comparison,
    Truncation,
}

impl Interrupted {
    pub(crate) const ALL: [Self; 6] = [
        Self::SnapshotWrite,
        Self::SnapshotTransfer,
        Self::Activation,
        Self::BulkChange,
        Self::Comparison,
        Self::Truncation,
    ];

    /// Any thousand seeds run each script once, because random faults rarely reach their events.
    pub(crate) fn of_seed(seed: u64) -> Option<Self> {
        let index = (seed % 1_000).checked_sub(701)?;
        Self::ALL.get(index as usize).copied()
    }

    fn name(self) -> &'static str {
        match self {
            Self::SnapshotWrite => "a snapshot stays valid if the quorum changes during its write",
            Self::SnapshotTransfer => "a follower catches up after interrupted snapshot transfers",
            Self::Activation => "the next leader completes an interrupted activation",
            Self::BulkChange => "a bulk change tolerates any event between its steps",
            Self::Comparison => "an interrupted comparison loses no message",
            Self::Truncation => "a former leader recovers from a crash during its truncation",
        }
    }

    fn has_brokers(self) -> bool {
        matches!(self, Self::Activation | Self::BulkChange | Self::Comparison)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ward {
    HungDisk,
    HungFiles,
    Unreachable,
    FalseAlarms,
    FailedLinkTest,
    /// Random ailments, and so few other faults that the controller reaches verdicts.
    Mixed,
}

impl Ward {
    pub(crate) fn of_seed(seed: u64) -> Option<Self> {
        match seed % 100 {
            _ if seed < FIRST_AILING_SEED => None,
            27 => Some(Self::HungDisk),
            47 => Some(Self::HungFiles),
            67 => Some(Self::Unreachable),
            87 => Some(Self::FalseAlarms),
            _ => (seed % 9 == 3).then_some(Self::Mixed),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    CutTail,
    DivergedLeader,
    OutdatedAnswer,
    LateStarter,
    NewDisks,
    LateAcknowledgement,
    Unproven,
    /// Not in `Edge::ALL`, so that the other scripts keep their numbers.
    Claims,
}

impl Edge {
    /// These scripts play an outage from its start to its end.
    pub(crate) const OUTAGES: [Self; 3] = [
        Self::WholePowerCut,
        Self::UnawareVoter,
        Self::Ward(Ward::FailedLinkTest),
    ];

    /// Any thousand seeds run each of [`Self::OUTAGES`] once.
    pub(crate) fn outage_of_seed(seed: u64) -> Option<Self> {
        let index = (seed % 1_000).checked_sub(731)?;
        Self::OUTAGES.get(index as usize).copied()
    }

    pub(crate) const ALL: [Self; 19] = [
        Self::RepeatedRegistration,
        Self::DoubtedSnapshot,
        Self::FarHungLeader,
        Self::AfterUncleanElection,
        Self::SlowSurvivor,
        Self::Comparison(Comparison::CutTail),
        Self::Comparison(Comparison::DivergedLeader),
        Self::Comparison(Comparison::OutdatedAnswer),
        Self::Comparison(Comparison::LateStarter),
        Self::Comparison(Comparison::NewDisks),
        Self::Comparison(Comparison::LateAcknowledgement),
        Self::Ward(Ward::HungDisk),
        Self::Ward(Ward::HungFiles),
        Self::Ward(Ward::Unreachable),
        Self::Ward(Ward::FalseAlarms),
        Self::Ward(Ward::Mixed),
        Self::LoadingBrokers,
        Self::Proofs,
        Self::Comparison(Comparison::Unproven),
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::RepeatedRegistration => "only another process's registration holds a shutdown",
            Self::SecondProcess => "a second process with a broker's id changes no partition",
            Self::LargeDeletion => "a failover in a large deletion costs no live topic a setting",
            Self::OptOut => "the key for Java's elections ends no hold and no wait",
            Self::PastRuns => "earlier restarts and failed queries cost an election no message",
            Self::Interrupted(scenario) => scenario.name(),
            Self::WholePowerCut => "late hosts, holes and changes during the wait cost no message",
            Self::UnawareVoter => {
                "a voter that has missed its addition helps to replace the leader"
            }
            Self::OwnWrites => "a client reads its own write, and a bad broker delays only one",
            Self::IsrSlices => "an AlterPartition tolerates any event between its slices",
            Self::LastPeriod => "the default retention keeps the log of the last period",
            Self::LongUselessResponses => "long corrupt or broken responses keep no leader",
            Self::LongAdvice => "an operator who waits for over a minute sees no false problem",
            Self::LateBrokers => "a broker that finds the leader late is not fenced",
            Self::StopOfEverything => "brokers that stop with the controllers end cleanly",
            Self::UntestedAddresses => "a leader announces an address that works",
            Self::HeldBrokers => "a held broker is skipped, delays nobody and loses no message",
            Self::LateElr => "enabling ELR strands no partition that is offline",
            Self::Backlogs => "a backlog pauses only the wait for a running broker",
            Self::BestReplica => {
                "elect makes the best replica the leader, also without a comparison"
            }
            Self::DoubtedSnapshot => "a voter that doubts its snapshot keeps its vote",
            Self::FarHungLeader => "a leader with a hung disk and a long link hands over",
            Self::AfterUncleanElection => "the ELR protects again after an unclean election",
            Self::SlowSurvivor => "a slow voter without a majority is not ready",
            Self::Comparison(scenario) => match scenario {
                Comparison::CutTail => "an intact replica wins after a failover during the wait",
                Comparison::DivergedLeader => "a former leader with the longest log loses",
                Comparison::OutdatedAnswer => "a restart makes an answer outdated",
                Comparison::LateStarter => "a broker that starts during a wait is not the choice",
                Comparison::NewDisks => "a copied disk leads, and an empty one does not",
                Comparison::LateAcknowledgement => {
                    "a newer write does not beat a later acknowledgement"
                }
                Comparison::Unproven => "a longer log without a proof does not lead",
                Comparison::Claims => "a returning leader keeps its claim, and a removed one not",
            },
            Self::LoadingBrokers => "a power cut waits for cold and loading brokers, and no others",
            Self::Proofs => "the proof holds for random histories of a partition",
            Self::Ward(scenario) => match scenario {
                Ward::HungDisk => "a broker with a hung disk is fenced until it is well",
                Ward::HungFiles => "a broker with hung data files is fenced until it is well",
                Ward::Unreachable => "an unreachable broker leads at most one partition",
                Ward::FalseAlarms => "no broker is listed where an election cannot help",
                Ward::FailedLinkTest => "a failed test of a link only delays a failover",
                Ward::Mixed => "brokers fall sick among other faults",
            },
        }
    }

    pub(crate) fn has_brokers(self) -> bool {
        if let Self::Interrupted(scenario) = self {
            return scenario.has_brokers();
        }
        matches!(
            self,
            Self::RepeatedRegistration
                | Self::SecondProcess
                | Self::LargeDeletion
                | Self::OptOut
                | Self::PastRuns
                | Self::WholePowerCut
                | Self::OwnWrites
                | Self::LongAdvice
                | Self::LateBrokers
                | Self::StopOfEverything
                | Self::HeldBrokers
                | Self::LateElr
                | Self::Backlogs
                | Self::BestReplica
                | Self::AfterUncleanElection
                | Self::Comparison(_)
                | Self::Ward(_)
                | Self::LoadingBrokers
        )
    }
}
