//! Compares what the clients saw and what the nodes said with what was true in a round.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use super::clients::History;
use super::fault::Health;

/// The time that nodes and tools have to notice a fault.
pub(super) const DETECTION: Duration = Duration::from_secs(10);
/// The longest pause of commits with a healthy majority, and with a slow one. Both allow for a
/// machine with two cores, which also run all nodes and clients.
const HEALTHY_PAUSE_MAX: Duration = Duration::from_secs(20);
const SLOW_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The health of each voter, and the broker that is out.
#[derive(Debug)]
pub(super) struct Truth {
    pub(super) voters: BTreeMap<i32, Health>,
    pub(super) broker: Option<i32>,
    /// A Java candidate may end each election before a slow disk has stored its vote.
    pub(super) has_java_and_slow_disk: bool,
}

impl Truth {
    /// The health of the best majority, without a voter that stops.
    fn majority_without(&self, stopped: Option<i32>) -> Health {
        let others = self.voters.iter().filter(|(id, _)| Some(**id) != stopped);
        let mut others = Vec::from_iter(others.map(|(_, health)| *health));
        others.sort_unstable();
        others[self.voters.len() / 2]
    }

    pub(super) fn majority(&self) -> Health {
        self.majority_without(None)
    }

    /// `None` if writes need not continue.
    pub(super) fn pause_max(&self) -> Option<Duration> {
        match self.majority() {
            Health::Healthy => Some(HEALTHY_PAUSE_MAX),
            Health::Slow if self.has_java_and_slow_disk => None,
            Health::Slow => Some(SLOW_PAUSE_MAX),
            Health::Unsure | Health::Out => None,
        }
    }

    /// Whether the stop of this node ends writes. Each partition needs two of the three brokers.
    pub(super) fn needs(&self, node: i32) -> bool {
        match self.voters.contains_key(&node) {
            true => self.majority_without(Some(node)) == Health::Out,
            false => self.broker.is_some_and(|out| out != node),
        }
    }

    pub(super) fn is_out(&self, voter: i32) -> bool {
        self.voters.get(&voter) == Some(&Health::Out)
    }

    /// What is wrong in the history of the time in which all faults lasted.
    pub(super) fn violations(&self, history: &History, time: &Range<Instant>) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        let pause = history.longest_pause(time.start, time.end);
        if self.pause_max().is_some_and(|max| pause > max) {
            let majority = self.majority();
            found.insert(format!(
                "no commit for {pause:.1?} with a majority that is {majority:?}"
            ));
        }
        let noticed = time.start + DETECTION..time.end;
        let mut writes = history.writes.iter();
        if self.majority() == Health::Out
            && let Some(write) =
                writes.find(|it| noticed.contains(&it.sent) && it.acknowledged < time.end)
        {
            let voter = write.voter;
            found.insert(format!(
                "voter {voter} acknowledged a write without a majority"
            ));
        }
        let ready = history.ready.iter();
        for ready in ready.filter(|it| noticed.contains(&it.requested) && it.responded < time.end) {
            let (voter, at) = (ready.voter, ready.requested);
            let near = at - DETECTION..at + DETECTION / 2;
            // A leader can commit its first record, and be deposed before a client's write.
            let commits = history.commits.iter().map(|it| it.1);
            let writes = history.writes.iter().map(|it| it.acknowledged);
            let why = if self.is_out(voter) {
                "it was out"
            } else if self.majority() == Health::Out {
                "no majority worked"
            } else if !writes.chain(commits).rev().any(|it| near.contains(&it)) {
                "nothing was committed"
            } else {
                continue;
            };
            found.insert(format!("voter {voter} was ready, but {why}"));
        }
        found
    }
}

/// The epochs with more than one leader.
pub(super) fn shared_epochs(leaders: &BTreeSet<(i32, i32)>) -> Vec<String> {
    let pairs = leaders.iter().zip(leaders.iter().skip(1));
    let shared = pairs.filter(|(one, next)| one.0 == next.0);
    let text =
        shared.map(|((epoch, one), (_, next))| format!("{one} and {next} led epoch {epoch}"));
    text.collect()
}

#[cfg(test)]
mod tests {
    use super::super::clients::{Ready, Written};
    use super::Health::{Healthy, Out, Slow, Unsure};
    use super::*;
    use crate::harness::now;

    fn truth(voters: &[Health]) -> Truth {
        Truth {
            voters: (1..).zip(voters.iter().copied()).collect(),
            broker: Some(101),
            has_java_and_slow_disk: false,
        }
    }

    /// The violations in 50 s with writes at these seconds, and a voter that is ready at second 30.
    fn judge(voters: [Health; 3], writes: &[u64], voter: i32) -> String {
        let start = now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let write = |second: &u64| Written {
            group: String::new(),
            voter: 1,
            sent: at(*second),
            acknowledged: at(*second),
        };
        let requested = at(30);
        let history = History {
            writes: writes.iter().map(write).collect(),
            ready: vec![Ready {
                voter,
                requested,
                responded: requested,
            }],
            ..History::default()
        };
        Vec::from_iter(truth(&voters).violations(&history, &(start..at(50)))).join("; ")
    }

    #[runs::in_ci]
    fn each_wrong_history_is_found() {
        let steady = [10, 20, 30, 40];
        assert_eq!(judge([Healthy, Healthy, Out], &steady, 1), "");
        assert_eq!(judge([Healthy, Slow, Out], &[29], 1), "");
        assert!(judge([Healthy, Healthy, Out], &[29], 1).starts_with("no commit for 29.0s"));
        assert!(judge([Healthy, Healthy, Out], &steady, 3).ends_with("it was out"));
        assert!(judge([Healthy, Unsure, Out], &[5], 1).ends_with("nothing was committed"));
        assert!(judge([Healthy, Out, Out], &[], 1).ends_with("no majority worked"));
        assert!(judge([Healthy, Out, Out], &steady, 1).contains("without a majority"));
        assert_eq!(
            shared_epochs(&[(1, 1), (2, 1), (2, 3), (3, 3)].into()),
            ["1 and 3 led epoch 2"]
        );
    }

    #[runs::in_ci]
    fn node_is_needed_if_its_stop_ends_writes() {
        let needed = |voters: &[Health]| {
            let nodes = [1, 2, 3, 100, 101].into_iter();
            Vec::from_iter(nodes.filter(|id| truth(voters).needs(*id)))
        };
        assert_eq!(needed(&[Healthy, Slow, Out]), [1, 2, 100]);
        assert_eq!(needed(&[Healthy, Slow, Out, Healthy, Unsure]), [100]);
    }
}
