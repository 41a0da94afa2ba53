//! What a scene consists of, and the list of all scenes.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Stop,
    Crash,
    /// The host hangs for good. Its port still accepts.
    Silence,
    Start,
    /// After a crash, with only the messages that the broker had flushed.
    StartWithoutTail,
    StartOnEmptyDisk,
    /// With all files, in a directory with a new id.
    StartOnCopiedDisk,
    /// Retention has deleted all messages, and so the last epoch. Only `traps` has this action.
    StartAfterRetention,
    /// The broker works, but answers no query. Only `traps` has this action.
    StartMute,
    /// Of the controller.
    Failover,
}

impl Action {
    const fn replaces_disk(self) -> bool {
        matches!(self, Self::StartOnEmptyDisk | Self::StartOnCopiedDisk)
    }

    /// What can happen to a broker after this action.
    const fn successors(self) -> &'static [Self] {
        use Action::*;
        match self {
            Stop => &[Start, StartOnEmptyDisk, StartOnCopiedDisk],
            Crash => &[Start, StartWithoutTail, StartOnEmptyDisk, StartOnCopiedDisk],
            Silence => &[],
            _ => &[Stop, Crash, Silence],
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// More than a session has passed since the previous step; otherwise one heartbeat interval.
    pub is_late: bool,
    pub action: Action,
    /// From 1; 0 for a failover.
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

    /// Visits each scene that continues `steps` and has at most `max` steps. Each broker is the
    /// first replica of one partition, so brokers are numbered in the order of their first step.
    pub(crate) fn scenes(self, steps: &mut Vec<Step>, max: usize, visit: &mut impl FnMut(&[Step])) {
        // Directory ids matter only for a new disk.
        let matters = self.has_directory_ids || steps.iter().any(|it| it.action.replaces_disk());
        if matters && !steps.is_empty() {
            visit(steps);
        }
        if steps.len() == max {
            return;
        }
        let highest = steps.iter().map(|it| it.broker).max().unwrap_or(0);
        for broker in 0..=self.replicas.min(highest + 1) {
            let last = steps.iter().rfind(|it| it.broker == broker);
            let actions = match broker {
                0 => &[Action::Failover],
                _ => last.map_or(Action::Start, |it| it.action).successors(),
            };
            for &action in actions {
                for is_late in [false, true].into_iter().take(steps.len() + 1) {
                    steps.push(Step {
                        is_late,
                        action,
                        broker,
                    });
                    self.scenes(steps, max, visit);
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
