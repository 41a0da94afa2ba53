//! What the file of each fact provides: its query and schedule, its merge, and its encoding. The
//! same file says why the fact can be missing, for its row in `needs.rs`.

use std::collections::BTreeSet;

use kraftd_core::image::{BrokerPhase, ConfigMap, ConfigResource, Image};
use kraftd_core::types::{Instant, NodeId, Offset, Uuid};

use super::job::{Outcome, Plan, Task};
use crate::facts::broker::BrokerFacts;
use crate::facts::entry::{Incoming, Outgoing};

/// The metadata, as a meter gets it in each tick.
#[derive(Clone, Copy)]
pub struct Present<'a> {
    pub image: &'a Image,
    /// The last offset that the image has; `None` without the metadata log.
    pub offset: Option<Offset>,
    /// From this level on, a disk is urgent.
    pub warn_percent: i64,
    pub now: Instant,
}

/// The highest values of all brokers that have told their settings.
#[derive(Clone, Copy, Default)]
pub(super) struct Limits {
    pub(super) transaction_ms: Option<u64>,
    pub(super) min_isr: Option<usize>,
}

/// What a gauge knows besides its own answers.
#[derive(Clone, Copy)]
pub(super) struct Moment<'a> {
    pub(super) image: &'a Image,
    pub(super) offset: Option<Offset>,
    pub(super) warn_percent: i64,
    pub(super) now: Instant,
    pub(super) plan: &'a Plan,
    pub(super) broker: i32,
    pub(super) phase: BrokerPhase,
    /// The time between two frequent queries of one broker.
    pub(super) period_ms: u64,
    /// The topics on which the login lacks DESCRIBE.
    pub(super) hidden: &'a BTreeSet<Uuid>,
    /// The login has been denied so often that queries of offsets pause.
    pub(super) is_denied: bool,
    pub(super) limits: Limits,
    pub(super) is_copying: bool,
}

impl Moment<'_> {
    pub(super) fn is_active(&self) -> bool {
        self.phase == BrokerPhase::Active
    }

    /// The defaults of all brokers, and this broker's own settings.
    pub(super) fn dynamic_settings(&self) -> [Option<ConfigMap>; 2] {
        let defaults = self.image.config(&ConfigResource::all_brokers());
        let own = self.image.node_config(NodeId(self.broker));
        [defaults.cloned(), own.cloned()]
    }

    pub(super) fn reads_offsets(&self) -> bool {
        self.is_active() && self.plan.reads_log_ends
    }
}

/// How long a command must watch, the longest last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    No,
    /// A first look has left questions.
    Briefly,
    /// Only a whole watch can settle a suspicion.
    Long,
}

/// Measures one kind of fact at one broker.
pub(super) trait Gauge {
    /// The time since which a query is due, or will be. The meter calls this in each tick.
    fn due(&mut self, at: &Moment<'_>) -> Option<Instant>;

    /// The query that is due. [`Self::learn`] follows before the next call.
    fn task(&mut self, at: &Moment<'_>) -> Option<Task>;

    fn learn(&mut self, task: Task, outcome: Outcome, at: &Moment<'_>);

    fn add_to(&self, facts: &mut BrokerFacts, at: &Moment<'_>);

    /// The broker has a new registration or phase. Forgets what does not hold any more.
    fn restart(&mut self, is_same_process: bool, at: &Moment<'_>);

    /// The login may have got a right.
    fn retry_by(&mut self, time: Instant);

    fn wait(&self, _at: &Moment<'_>) -> Wait {
        Wait::No
    }

    /// For a sweep over all partitions or topics: a node starts one such query in this time,
    /// whatever the number of brokers.
    fn spacing_ms(&self) -> u64 {
        0
    }
}

/// How one kind of fact travels in the leader's report.
pub(super) trait Reported {
    fn encode(facts: &BrokerFacts, entry: &mut Outgoing<'_>);

    fn decode(entry: &Incoming<'_>, facts: &mut BrokerFacts);

    /// Adds the leader's fact to that of this process.
    fn merge(own: &mut BrokerFacts, reported: &mut BrokerFacts);
}
