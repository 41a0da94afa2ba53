//! What a scenario consists of, and the list of all scenarios.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Action {
    Stop,
    Crash,
    /// The host hangs for good. Its port still accepts.
    Silence,
    /// The host dies just after a heartbeat. It closes no connection, and accepts none.
    LosePower,
    Start,
    /// After a crash, with only the messages that the broker had flushed.
    StartWithoutTail,
    StartOnEmptyDisk,
    /// With all files, in a directory with a new id.
    StartOnCopiedDisk,
    /// Of the controller.
    Failover,
    // A scenario has at most one of the following actions.
    /// Retention has deleted all messages, and so the last epoch.
    StartAfterRetention,
    /// The operator has deleted all segments but the last one.
    StartTrimmed,
    /// The unflushed messages are lost, but the empty segment after them keeps the log's end.
    StartWithHole,
    /// The file with the leader epochs is lost.
    StartWithoutEpochs,
    /// The broker works, but answers no query.
    StartMute,
    /// The broker works, but its first answer takes longer than the usual wait.
    StartCold,
    /// For the controller, the address of the broker leads to the next one.
    StartAtOtherAddress,
    /// The broker throttles each query with several questions.
    StartThrottling,
    /// The broker registers, and loads its logs for longer than a session.
    StartSlowly,
    /// DeleteRecords for all committed messages.
    Purge,
    /// The leaders compact their logs.
    Compact,
    /// From 1 to 2, or from 2 to 1. That clears the ELR and the last known leader.
    ChangeMinIsr,
    DisableElr,
}

const RARE_STARTS: [Action; 9] = {
    use Action::*;
    [
        StartAfterRetention,
        StartTrimmed,
        StartWithHole,
        StartWithoutEpochs,
        StartMute,
        StartCold,
        StartAtOtherAddress,
        StartThrottling,
        StartSlowly,
    ]
};

const RARE_OPERATIONS: [Action; 4] = {
    use Action::*;
    [Purge, Compact, ChangeMinIsr, DisableElr]
};

impl Action {
    const fn replaces_disk(self) -> bool {
        matches!(self, Self::StartOnEmptyDisk | Self::StartOnCopiedDisk)
    }

    /// Whether a broker stops working.
    pub(crate) const fn ends_broker(self) -> bool {
        matches!(
            self,
            Self::Stop | Self::Crash | Self::Silence | Self::LosePower
        )
    }

    pub(crate) fn is_rare(self) -> bool {
        self > Self::Failover
    }

    /// What can happen to a broker after this action: the usual actions, and the rare ones.
    const fn successors(self) -> [&'static [Self]; 2] {
        use Action::*;
        match self {
            Stop => [&[Start, StartOnEmptyDisk, StartOnCopiedDisk], &RARE_STARTS],
            Crash => [
                &[Start, StartWithoutTail, StartOnEmptyDisk, StartOnCopiedDisk],
                &RARE_STARTS,
            ],
            // A crash covers the other starts, which do not depend on how the broker has failed.
            LosePower => [&[Start, StartWithoutTail], &[]],
            Silence => [&[], &[]],
            _ => [&[Stop, Crash, Silence, LosePower], &[]],
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// More than a session has passed since the previous step; otherwise one heartbeat interval.
    pub is_late: bool,
    pub action: Action,
    /// From 1; 0 for an action without a broker.
    pub broker: i32,
}

/// The cluster and its topic. With two replicas, the third broker has none, and keeps running.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Variant {
    pub replicas: i32,
    pub min_isr: usize,
    pub has_elr: bool,
    pub allows_unclean: bool,
    pub has_directory_ids: bool,
}

impl Variant {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..32).map(|bits| Self {
            replicas: 2 + (bits & 1),
            min_isr: 1 + usize::from(bits & 2 > 0),
            has_elr: bits & 4 > 0,
            allows_unclean: bits & 8 > 0,
            has_directory_ids: bits & 16 == 0,
        })
    }

    /// Visits each scenario that continues `steps` and has at most `max` steps. Each broker is the
    /// first replica of one partition, so brokers are numbered in the order of their first step.
    pub(crate) fn scenarios(
        self,
        steps: &mut Vec<Step>,
        max: usize,
        visit: &mut impl FnMut(&[Step]),
    ) {
        let has_rare = steps.iter().any(|step| step.action.is_rare());
        let has_new_disk = steps.iter().any(|step| step.action.replaces_disk());
        let has_dead_host = steps.iter().any(|step| step.action == Action::LosePower);
        // Directory ids matter only for a new disk.
        if (self.has_directory_ids || has_new_disk) && !steps.is_empty() {
            visit(steps);
        }
        if steps.len() == max {
            return;
        }
        let highest = steps.iter().map(|it| it.broker).max().unwrap_or(0);
        for broker in 0..=self.replicas.min(highest + 1) {
            let last = steps.iter().rfind(|it| it.broker == broker);
            let [usual, rare] = match broker {
                0 => [&[Action::Failover][..], &RARE_OPERATIONS],
                _ => last.map_or(Action::Start, |it| it.action).successors(),
            };
            // To limit the number of scenarios, a rare action meets no second one, no new disk and
            // no dead host. With `Silence`, it still meets a failure that nobody has noticed.
            let excludes_rare = |next: &Action| next.replaces_disk() || *next == Action::LosePower;
            let usual = usual
                .iter()
                .filter(|next| !(has_rare && excludes_rare(next)));
            let allows_rare =
                self.has_directory_ids && !has_rare && !has_new_disk && !has_dead_host;
            for &action in usual.chain(rare.iter().filter(|_| allows_rare)) {
                for is_late in [false, true].into_iter().take(steps.len() + 1) {
                    steps.push(Step {
                        is_late,
                        action,
                        broker,
                    });
                    self.scenarios(steps, max, visit);
                    steps.pop();
                }
            }
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}{:?}",
            if self.is_late { "later " } else { "" },
            self.action
        )?;
        match self.broker {
            0 => Ok(()),
            id => write!(f, " {id}"),
        }
    }
}
