//! Compares the outcomes of a scene, and finds the listed exception for a worse one.

use kraftd::controller::Settings;

use crate::controller::{AS_JAVA, settings};
use crate::play::{Fate, Stage};
use crate::scene::{Action, Step};

/// An outage that is longer by more heartbeat intervals is noticeable.
const TOLERATED_TICKS: usize = 1;

/// The worst comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Harm {
    FloodedLog,
    LaterLeader,
    StoppedBroker,
    NoLeader,
    LostMessages,
}

/// A row of the table of exceptions in `docs/differences.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exception {
    HeldDisk,
    EarlierFencing,
    Comparison,
    InterruptedComparison,
    EarlierLoss,
}

impl Exception {
    pub(crate) const ALL: [Self; 5] = [
        Self::EarlierLoss,
        Self::Comparison,
        Self::InterruptedComparison,
        Self::HeldDisk,
        Self::EarlierFencing,
    ];

    pub(crate) const fn row(self) -> &'static str {
        match self {
            Self::HeldDisk => "| a replica that could lead returns on a new disk",
            Self::EarlierFencing => "| a second failure follows a crash",
            Self::Comparison => "| an election is doubtful, and a replica does not answer",
            Self::InterruptedComparison => "| another broker fails during that wait",
            Self::EarlierLoss => "| an earlier election has already dropped messages",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Equal,
    /// Java does this harm, and kraftd none.
    Better(Harm),
    Excepted(Harm, Exception),
    Worse(Harm),
}

impl Fate {
    /// The messages that both have acknowledged, and that only `other` has kept.
    const fn lost(&self, other: &Self) -> u32 {
        self.acknowledged & other.acknowledged & other.kept & !self.kept
    }

    fn harm(&self, other: &Self) -> Option<Harm> {
        if self.lost(other) != 0 {
            Some(Harm::LostMessages)
        } else if other.has_leader && !self.has_leader {
            Some(Harm::NoLeader)
        } else {
            (other.has_leader && self.outage > other.outage + TOLERATED_TICKS)
                .then_some(Harm::LaterLeader)
        }
    }

    /// The exception that explains the harm without another play.
    fn exception(&self, java: &Self) -> Option<Exception> {
        let without_waits = Self {
            outage: self.outage - self.compared,
            ..*self
        };
        if self.is_due_to_hold(java) {
            Some(Exception::HeldDisk)
        } else if without_waits.harm(java).is_none() {
            Some(Exception::Comparison)
        } else if self.lost(java) != 0 && self.lost(java) & !java.dropped == 0 {
            Some(Exception::EarlierLoss)
        } else {
            let has_other_leader = self.was_compared && self.leaders != java.leaders;
            let has_failed_later = has_other_leader && self.harm(java) == Some(Harm::LaterLeader);
            (self.is_interrupted || has_failed_later).then_some(Exception::InterruptedComparison)
        }
    }

    /// A hold costs a message only if the held copy had it, and a later step destroyed that copy.
    fn is_due_to_hold(&self, java: &Self) -> bool {
        !self.is_held_in_vain
            && self
                .on_hold
                .is_some_and(|on_hold| self.lost(java) & !on_hold == 0)
    }
}

pub(crate) struct Judge {
    pub kraftd: Settings,
    pub java: Settings,
}

impl Judge {
    pub(crate) fn new() -> Self {
        Self {
            kraftd: settings(&[]),
            java: settings(&AS_JAVA),
        }
    }

    /// A scene is worse if one partition is worse in one respect.
    pub(crate) fn verdict(&self, stage: &Stage, steps: &[Step]) -> Verdict {
        let (ours, java) = (
            stage.play(&self.kraftd, steps),
            stage.play(&self.java, steps),
        );
        let pairs = ours.partitions.iter().zip(&java.partitions).enumerate();
        let of_partitions = pairs.map(|(at, (ours, java))| match ours.harm(java) {
            None => java.harm(ours).map_or(Verdict::Equal, Verdict::Better),
            Some(harm) => {
                let sooner = || self.is_due_to_timing(stage, steps, at, ours);
                let exception = ours.exception(java);
                let exception = exception.or_else(|| sooner().then_some(Exception::EarlierFencing));
                exception.map_or(Verdict::Worse(harm), |it| Verdict::Excepted(harm, it))
            }
        });
        let of_brokers = [
            (ours.running_brokers < java.running_brokers).then_some(Harm::StoppedBroker),
            (ours.logged_lines > java.logged_lines).then_some(Harm::FloodedLog),
        ];
        let of_brokers = of_brokers.into_iter().flatten().map(Verdict::Worse);
        of_partitions
            .chain(of_brokers)
            .fold(Verdict::Equal, Verdict::max)
    }

    /// Whether Java does no better if it fences in the same order as before, but without waiting:
    /// at some of the crashes, or of the failovers.
    fn is_due_to_timing(&self, stage: &Stage, steps: &[Step], at: usize, ours: &Fate) -> bool {
        let can_notice = |at: &usize| matches!(steps[*at].action, Action::Crash | Action::Failover);
        let chances: u32 = (0..steps.len()).filter(can_notice).map(|at| 1 << at).sum();
        let has_crash = steps.iter().any(|it| it.action == Action::Crash);
        (1..=chances)
            .filter(|it| has_crash && it & !chances == 0)
            .any(|noticed| {
                let sooner = stage.play_sooner(&self.java, steps, noticed).partitions[at];
                ours.harm(&sooner).is_none() || ours.exception(&sooner).is_some()
            })
    }
}
