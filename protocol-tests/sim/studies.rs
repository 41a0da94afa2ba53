//! The scripts of `world/paper.rs` and `world/drills.rs`.

use crate::cluster::NEWEST_LEVEL;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Study {
    OldEpochOnMajority,
    DivergedLogs,
    DisjointMajorities,
    TwoChanges,
    ChangeBeforeCommit,
    RemovedLeader,
    RemovedLeaderNeeded,
    DisruptiveServer,
    LaggingVoter,
    LeaderOfMinority,
    Ballots,
    Download,
    /// With this `metadata.version` and this limit of changes in a step.
    Brokers(i16, usize),
}

const WHOLE: usize = 2_000;

/// Each script with its numbers of voters and observers, and its name.
#[rustfmt::skip]
const STUDIES: [(Study, usize, usize, &str); 19] = [
    (Study::OldEpochOnMajority, 5, 0, "a record of an older epoch on a majority is not committed"),
    (Study::DivergedLogs, 5, 0, "a leader repairs logs that diverge in every way"),
    (Study::DisjointMajorities, 3, 2, "two added voters form no second majority"),
    (Study::TwoChanges, 5, 1, "voters change one at a time"),
    (Study::ChangeBeforeCommit, 4, 1, "a leader changes no voter before its first commit"),
    (Study::RemovedLeader, 3, 0, "a removed leader does not count itself"),
    (Study::RemovedLeaderNeeded, 2, 0, "a removed leader leads again to commit its removal"),
    (Study::DisruptiveServer, 4, 0, "a removed voter does not disturb the quorum"),
    (Study::LaggingVoter, 3, 1, "a node that lags does not become a voter"),
    (Study::LeaderOfMinority, 5, 1, "observers do not keep the leader of a minority"),
    (Study::Ballots, 3, 0, "voters answer candidates with nearly their own log"),
    (Study::Brokers(7, WHOLE), 1, 0, "brokers of the oldest release"),
    (Study::Brokers(21, WHOLE), 1, 0, "brokers without ELR"),
    (Study::Brokers(21, 1), 1, 0, "brokers without ELR, in small steps"),
    (Study::Brokers(25, WHOLE), 1, 0, "brokers with ELR"),
    (Study::Brokers(NEWEST_LEVEL, WHOLE), 1, 0, "brokers of the newest release"),
    (Study::Brokers(NEWEST_LEVEL, 1), 1, 0, "brokers of the newest release, in small steps"),
    (Study::Brokers(30, WHOLE), 1, 0, "brokers that cordon directories"),
    (Study::Download, 3, 0, "a snapshot arrives despite damage and a full disk"),
];

impl Study {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        STUDIES.iter().map(|it| it.0)
    }

    pub(crate) fn row(self) -> (Self, usize, usize, &'static str) {
        *STUDIES.iter().find(|it| it.0 == self).expect("a row")
    }

    pub(crate) fn name(self) -> &'static str {
        self.row().3
    }

    pub(crate) fn voters(self) -> usize {
        self.row().1
    }
}
