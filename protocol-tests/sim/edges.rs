//! The scripts of `world/edges.rs`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Edge {
    RepeatedRegistration,
    DoubtedSnapshot,
    FarHungLeader,
    AfterUncleanElection,
    SlowSurvivor,
}

impl Edge {
    pub(crate) const ALL: [Self; 5] = [
        Self::RepeatedRegistration,
        Self::DoubtedSnapshot,
        Self::FarHungLeader,
        Self::AfterUncleanElection,
        Self::SlowSurvivor,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::RepeatedRegistration => "only another process's registration holds a shutdown",
            Self::DoubtedSnapshot => "a voter that doubts its snapshot keeps its vote",
            Self::FarHungLeader => "a leader with a hung disk and a long link hands over",
            Self::AfterUncleanElection => "the ELR protects again after an unclean election",
            Self::SlowSurvivor => "a slow voter without a majority is not ready",
        }
    }

    pub(crate) fn has_brokers(self) -> bool {
        matches!(
            self,
            Self::RepeatedRegistration | Self::AfterUncleanElection
        )
    }
}
