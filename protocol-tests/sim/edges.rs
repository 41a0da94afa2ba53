//! The scripts of `world/edges.rs` and `world/comparisons.rs`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Edge {
    RepeatedRegistration,
    DoubtedSnapshot,
    FarHungLeader,
    AfterUncleanElection,
    SlowSurvivor,
    Comparison(Comparison),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    CutTail,
    DivergedLeader,
    OutdatedAnswer,
    LateStarter,
    NewDisks,
    LateAcknowledgement,
}

impl Edge {
    pub(crate) const ALL: [Self; 11] = [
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
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::RepeatedRegistration => "only another process's registration holds a shutdown",
            Self::DoubtedSnapshot => "a voter that doubts its snapshot keeps its vote",
            Self::FarHungLeader => "a leader with a hung disk and a long link hands over",
            Self::AfterUncleanElection => "the ELR protects again after an unclean election",
            Self::SlowSurvivor => "a slow voter without a majority is not ready",
            Self::Comparison(scene) => match scene {
                Comparison::CutTail => "an intact replica wins after a failover during the wait",
                Comparison::DivergedLeader => "a former leader with the longest log loses",
                Comparison::OutdatedAnswer => "a restart makes an answer outdated",
                Comparison::LateStarter => "a broker that starts during a wait is not the choice",
                Comparison::NewDisks => "a copied disk leads, and an empty one does not",
                Comparison::LateAcknowledgement => "a newer write beats a later acknowledgement",
            },
        }
    }

    pub(crate) fn has_brokers(self) -> bool {
        matches!(
            self,
            Self::RepeatedRegistration | Self::AfterUncleanElection | Self::Comparison(_)
        )
    }
}
