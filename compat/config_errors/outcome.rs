//! What a scenario has done to the cluster, and whether that is worse than with Java.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::hosts::{BROKER, VOTERS};
use super::stage::{ORDERS, Stage, slowly};
use crate::harness::{comes_true, hold, now, release, within};

/// Twice the time in which a voter with another history decides whether the quorum stops.
pub(super) const WATCH: Duration = Duration::from_secs(20);
/// An idle leader commits a record every 500 ms.
const GAP_MAX: Duration = Duration::from_secs(2);
/// Pauses that differ by one failover are equal: a fetch timeout and up to two elections.
const FAILOVER_SECONDS: u64 = 6;
const COMMIT_TIMEOUT: Duration = Duration::from_secs(60);
/// A broker that has ended needs a start, and the end of its old session.
const BROKER_TIMEOUT: Duration = Duration::from_secs(40);

pub(super) const HEADER: &str = "scene\ttopic kept\tquorum commits\tbroker follows\tpause (s)";

#[derive(Clone, Copy, Debug)]
pub(super) struct Outcome {
    /// The broker has the message, and the leader has the topic. Without a leader, any voter has.
    pub(super) keeps_topic: bool,
    pub(super) commits: bool,
    /// The broker takes a message for a new topic. If it has ended, it is started once more.
    pub(super) broker_follows: bool,
    /// The sum of the times without a commit.
    pub(super) pause_seconds: u64,
}

impl Outcome {
    pub(super) fn watch(stage: &mut Stage, duration: Duration) -> Self {
        let (mut position, mut moved, mut pause) = (None, now(), Duration::ZERO);
        let as_pause = |gap: Duration| if gap > GAP_MAX { gap } else { Duration::ZERO };
        let mut leader = None;
        within(
            duration,
            slowly(|| {
                if let Some(view) = stage.leader_view()
                    && position.replace(view.high_watermark) != Some(view.high_watermark)
                {
                    pause += as_pause(moved.elapsed());
                    (moved, leader) = (now(), Some(view.leader));
                }
                false
            }),
        );
        pause += as_pause(moved.elapsed());
        let leader = leader.filter(|_| moved.elapsed().as_secs() < FAILOVER_SECONDS);
        let broker_follows = leader.is_some() && within(BROKER_TIMEOUT, write_to_broker(stage));
        Self::new(stage, leader, broker_follows, pause)
    }

    /// The facts of [`Self::watch`] for a scenario beside other tests. It judges no time: after the
    /// watch, it waits for one more commit and for the broker, as long as a busy machine needs.
    pub(super) fn awaited(stage: &mut Stage, duration: Duration) -> Self {
        // The mistake needs this time to do its harm.
        hold(duration);

        let mut first_seen = None;
        let mut leader = None;
        comes_true(
            COMMIT_TIMEOUT,
            slowly(|| {
                // A leader does not know the high watermark until it has committed a record.
                if let Some(view) = stage.leader_view()
                    && view.high_watermark >= 0
                    && view.high_watermark > *first_seen.get_or_insert(view.high_watermark)
                {
                    leader = Some(view.leader);
                }
                leader.is_some()
            }),
        );

        let broker_follows = leader.is_some() && comes_true(BROKER_TIMEOUT, write_to_broker(stage));
        Self::new(stage, leader, broker_follows, Duration::ZERO)
    }

    /// `leader` is the voter that commits, if there is one.
    fn new(stage: &mut Stage, leader: Option<i32>, broker_follows: bool, pause: Duration) -> Self {
        let logs = leader.map_or_else(|| VOTERS.to_vec(), |id| vec![id]);
        Self {
            keeps_topic: stage.never_had_orders
                || (stage.broker_has_orders() && logs.iter().any(|id| stage.log_has(*id, ORDERS))),
            commits: leader.is_some(),
            broker_follows,
            pause_seconds: pause.as_secs(),
        }
    }

    /// The most important first.
    pub(super) const fn facts(self) -> [bool; 3] {
        [self.keeps_topic, self.commits, self.broker_follows]
    }

    /// `Greater` if this outcome is better.
    pub(super) fn compare(self, java: Self) -> Ordering {
        let differs = self.pause_seconds.abs_diff(java.pause_seconds) > FAILOVER_SECONDS;
        let by_pause = match self.commits && differs {
            true => java.pause_seconds.cmp(&self.pause_seconds),
            false => Ordering::Equal,
        };
        self.facts().cmp(&java.facts()).then(by_pause)
    }
}

/// The condition that the broker takes a message for a new topic. It starts an ended broker once.
fn write_to_broker(stage: &mut Stage) -> impl FnMut() -> bool {
    let mut may_restart = true;
    slowly(move || {
        if !stage.runs(BROKER) && std::mem::take(&mut may_restart) {
            stage.boot(BROKER);
        }
        stage.try_write("after", BROKER)
    })
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [topic, commits, broker] = self.facts();
        write!(f, "{topic}\t{commits}\t{broker}\t{}", self.pause_seconds)
    }
}

pub(super) fn fixture() -> PathBuf {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures");
    fixtures.join(release()).join("quorum-mistakes.tsv")
}

/// Java's outcomes, by scenario.
pub(super) fn recorded() -> BTreeMap<String, Outcome> {
    let text = std::fs::read_to_string(fixture()).unwrap_or_default();
    BTreeMap::from_iter(text.lines().skip(1).map(|line| {
        let [scenario, topic, commits, broker, pause] = Vec::from_iter(line.split('\t'))[..] else {
            panic!("not a line of five columns: {line}");
        };
        let [keeps_topic, commits, broker_follows] =
            [topic, commits, broker].map(|fact| fact.parse().expect("true or false"));
        let outcome = Outcome {
            keeps_topic,
            commits,
            broker_follows,
            pause_seconds: pause.parse().expect("a number"),
        };
        (scenario.to_owned(), outcome)
    }))
}
