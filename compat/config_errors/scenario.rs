//! The scenarios, and which controllers play them.

use std::fmt;

use super::hosts::ODD;
use crate::harness::{Kind, OLDEST, Voters, release};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mistake {
    /// With the options of its first format.
    FormattedAgain,
    FormattedStandalone,
    FormattedWithoutVoters,
    /// A volume from an earlier life of the cluster, with a topic on the same broker.
    OldVolumeLowerEpoch,
    OldVolumeHigherEpoch,
    /// The machine goes back to a time before the topic.
    MachineSnapshot,
    /// A copy of the machine runs beside the voter.
    Clone,
    /// The voter starts on a copy of another voter's directory.
    OtherDirectory,
    /// Its file lists only the voter itself.
    OutdatedList,
    /// An old volume with a lower epoch, whose topic is on a broker that no longer exists.
    OldVolumeRetiredBroker,
    /// An old volume with a higher epoch, and a supervisor that starts the voters that end.
    OldVolumeAndRestarts,
    /// Only the leader and this voter have the topic. Both stop, the voter's machine goes back, and
    /// the former leader starts last.
    SnapshotOfSecondCopy,
    /// The voter was the only one. Two new voters start first, and get a new broker with a topic.
    GrownInWrongOrder,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Moment {
    /// The voters have written snapshots.
    pub(super) is_aged: bool,
    pub(super) has_led: bool,
    /// The voter runs without a network before it meets the others.
    pub(super) runs_alone: bool,
}

/// Any two values of different fields occur together.
#[rustfmt::skip]
pub(super) const MOMENTS: [Moment; 4] = [
    Moment { is_aged: false, has_led: false, runs_alone: false },
    Moment { is_aged: false, has_led: true, runs_alone: true },
    Moment { is_aged: true, has_led: false, runs_alone: true },
    Moment { is_aged: true, has_led: true, runs_alone: false },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listener {
    Name,
    Wildcard,
    NoHost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Advertised {
    Missing,
    Right,
    Localhost,
    Dead,
}

/// The files of all voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Files {
    pub(super) listener: Listener,
    pub(super) advertised: Advertised,
    /// Otherwise the list of voters or bootstrap servers of one voter lacks another one.
    pub(super) is_complete: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plot {
    Mistake(Mistake, Moment),
    Files(Files),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    pub(super) voters: Voters,
    pub(super) plot: Plot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cast {
    Java,
    Kraftd,
    /// The mistake happens on the one kraftd voter.
    OddKraftd,
    /// The mistake happens on one of two Java voters.
    OddJava,
}

impl Cast {
    pub(super) fn kind(self, voter: i32) -> Kind {
        match (self, voter) {
            (Self::Kraftd, _) | (Self::OddKraftd, ODD) | (Self::OddJava, 2) => Kind::Kraftd,
            _ => Kind::Java(release()),
        }
    }
}

/// The mistakes that bring another history play at all [`MOMENTS`]. Most others play at one of
/// them and at its opposite, so that each meets every value.
fn mistakes(voters: Voters) -> Vec<Plot> {
    use Mistake::*;
    let mut always = vec![OldVolumeLowerEpoch, OldVolumeHigherEpoch];
    let mut twice = vec![
        FormattedAgain,
        MachineSnapshot,
        Clone,
        OtherDirectory,
        OutdatedList,
    ];
    let mut once = vec![
        OldVolumeRetiredBroker,
        OldVolumeAndRestarts,
        SnapshotOfSecondCopy,
    ];
    match voters {
        Voters::Static => once.push(GrownInWrongOrder),
        Voters::Dynamic => {
            always.push(FormattedStandalone);
            twice.insert(0, FormattedWithoutVoters);
        }
    }
    let mut all = Vec::new();
    for mistake in always {
        all.extend(MOMENTS.map(|moment| Plot::Mistake(mistake, moment)));
    }
    for (mistake, moment) in twice.into_iter().zip(MOMENTS.into_iter().cycle()) {
        let opposite = Moment {
            is_aged: !moment.is_aged,
            has_led: !moment.has_led,
            runs_alone: !moment.runs_alone,
        };
        all.extend([moment, opposite].map(|moment| Plot::Mistake(mistake, moment)));
    }
    all.extend(
        once.into_iter()
            .map(|mistake| Plot::Mistake(mistake, MOMENTS[0])),
    );
    all
}

/// `listeners` matters most if nothing is advertised, or if `localhost` then reaches the node
/// itself.
fn files() -> [Plot; 9] {
    use Advertised::*;
    use Listener::*;
    let all = [
        (Name, Missing, true),
        (Wildcard, Missing, true),
        (NoHost, Missing, true),
        (Wildcard, Right, true),
        (Name, Localhost, true),
        (NoHost, Localhost, true),
        (Name, Dead, true),
        (NoHost, Right, false),
        (Wildcard, Localhost, false),
    ];
    all.map(|(listener, advertised, is_complete)| {
        Plot::Files(Files {
            listener,
            advertised,
            is_complete,
        })
    })
}

impl Scenario {
    /// With the oldest release, only static quorums.
    pub(super) fn all() -> Vec<Self> {
        let dynamic = (release() != OLDEST).then_some(Voters::Dynamic);
        let quorums = [Voters::Static].into_iter().chain(dynamic);
        Vec::from_iter(quorums.flat_map(|voters| {
            let plots = mistakes(voters).into_iter().chain(files());
            plots.map(move |plot| Self { voters, plot })
        }))
    }

    /// The casts that are compared with Java's. Young clusters also play with a Java majority.
    pub(super) fn casts(self) -> Vec<Cast> {
        let mixed = match self.plot {
            Plot::Mistake(
                Mistake::OldVolumeLowerEpoch
                | Mistake::OldVolumeHigherEpoch
                | Mistake::FormattedStandalone,
                moment,
            ) if moment == MOMENTS[1] => Some(Cast::OddJava),
            Plot::Mistake(_, moment) if !moment.is_aged => Some(Cast::OddKraftd),
            _ => None,
        };
        Vec::from_iter([Cast::Kraftd].into_iter().chain(mixed))
    }

    pub(super) const fn files(self) -> Files {
        match self.plot {
            Plot::Files(files) => files,
            Plot::Mistake(..) => Files {
                listener: Listener::Name,
                advertised: Advertised::Right,
                is_complete: true,
            },
        }
    }

    pub(super) const fn is_aged(self) -> bool {
        matches!(self.plot, Plot::Mistake(_, Moment { is_aged: true, .. }))
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let voters = self.voters;
        match self.plot {
            Plot::Mistake(mistake, moment) => {
                let age = if moment.is_aged { "aged" } else { "young" };
                let role = if moment.has_led { "led" } else { "followed" };
                let meeting = if moment.runs_alone {
                    "alone"
                } else {
                    "at-once"
                };
                write!(f, "{voters:?}/{mistake:?}/{age}/{role}/{meeting}")
            }
            Plot::Files(files) => {
                let list = if files.is_complete {
                    "complete"
                } else {
                    "short"
                };
                let (listener, advertised) = (files.listener, files.advertised);
                write!(f, "{voters:?}/Files/{listener:?}/{advertised:?}/{list}")
            }
        }
    }
}
