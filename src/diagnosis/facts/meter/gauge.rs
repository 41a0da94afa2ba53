//! The traits that each kind of fact implements in its own file: for its query and schedule, its
//! encoding and its merge. That file also says why the fact can be missing, for its row in
//! `needs.rs`.

use std::collections::BTreeSet;

use kraftd_core::image::{BrokerPhase, ConfigMap, ConfigResource, Image};
use kraftd_core::types::{Instant, NodeId, Offset, Uuid};

use super::job::{Outcome, Plan, Task};
use crate::facts::broker::BrokerFacts;
use crate::facts::entry::{EntryReader, EntryWriter};

/// The metadata and the time, which a meter gets in each tick.
#[derive(Clone, Copy)]
pub struct MeterInput<'a> {
    pub image: &'a Image,
    /// The last offset that the image has; `None` without the metadata log.
    pub offset: Option<Offset>,
    /// The disk usage, in percent, from which a volume is urgent.
    pub warn_percent: i64,
    pub now: Instant,
}

/// The highest values of two configs among all brokers that have reported their configs.
#[derive(Clone, Copy, Default)]
pub(super) struct HighestConfigs {
    /// `transaction.max.timeout.ms`.
    pub(super) transaction_timeout_ms: Option<u64>,
    /// `min.insync.replicas`.
    pub(super) min_isr: Option<usize>,
}

/// What a gauge knows of its broker and of the cluster, besides the results of its own queries.
#[derive(Clone, Copy)]
pub(super) struct GaugeContext<'a> {
    pub(super) image: &'a Image,
    pub(super) offset: Option<Offset>,
    pub(super) warn_percent: i64,
    pub(super) now: Instant,
    pub(super) plan: &'a Plan,
    pub(super) broker: i32,
    pub(super) phase: BrokerPhase,
    /// The interval at which frequent queries go to one broker.
    pub(super) period_ms: u64,
    /// The topics on which the principal lacks DESCRIBE.
    pub(super) hidden: &'a BTreeSet<Uuid>,
    /// Whether the principal has been denied so often that queries of offsets are suspended.
    pub(super) are_offsets_suspended: bool,
    pub(super) highest_configs: HighestConfigs,
    /// Whether lagging or new replicas on the broker are copying messages from their leaders.
    pub(super) is_copying: bool,
}

impl GaugeContext<'_> {
    pub(super) fn is_active(&self) -> bool {
        self.phase == BrokerPhase::Active
    }

    /// The dynamic configs that apply to this broker: the cluster-wide defaults, and its own.
    pub(super) fn dynamic_configs(&self) -> [Option<ConfigMap>; 2] {
        let defaults = self.image.config(&ConfigResource::all_brokers());
        let per_broker = self.image.node_config(NodeId(self.broker));
        [defaults.cloned(), per_broker.cloned()]
    }

    pub(super) fn reads_offsets(&self) -> bool {
        self.is_active() && self.plan.reads_log_ends
    }
}

/// How much longer a command must measure, from the shortest to the longest time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    No,
    /// The first results leave questions that a few more queries can answer.
    Briefly,
    /// Only the full measuring time can confirm or refute a suspicion.
    Long,
}

/// Measures one kind of fact at one broker.
pub(super) trait Gauge {
    /// The time at which the next query is or was due, or `None` if the gauge wants none. The meter
    /// calls this in each tick, so the gauge can also update its schedule here.
    fn poll_due_time(&mut self, context: &GaugeContext<'_>) -> Option<Instant>;

    /// Returns the query that is due. If there is one, [`Self::handle_outcome`] follows before the
    /// next call.
    fn start_task(&mut self, context: &GaugeContext<'_>) -> Option<Task>;

    /// Takes the outcome of a query, and schedules the next one.
    fn handle_outcome(&mut self, task: Task, outcome: Outcome, context: &GaugeContext<'_>);

    /// Adds what the gauge has measured to the broker's facts.
    fn add_to(&self, facts: &mut BrokerFacts, context: &GaugeContext<'_>);

    /// Forgets what no longer holds after the broker got a new registration or phase.
    fn restart(&mut self, is_same_process: bool, context: &GaugeContext<'_>);

    /// Retries a failed query by `time` at the latest, because the principal may have been granted
    /// a permission.
    fn retry_by(&mut self, time: Instant);

    /// How much longer a command must measure for the sake of this gauge.
    fn wait(&self, _context: &GaugeContext<'_>) -> Wait {
        Wait::No
    }

    /// The least time between two queries of this gauge across all brokers. With it, a sweep over
    /// all partitions or topics costs a node the same whatever the number of brokers.
    fn spacing_ms(&self) -> u64 {
        0
    }
}

/// How one kind of fact is written to the leader's report, read from it, and merged.
pub(super) trait ReportedFact {
    fn encode(facts: &BrokerFacts, entry: &mut EntryWriter<'_>);

    fn decode(entry: &EntryReader<'_>, facts: &mut BrokerFacts);

    /// Combines the fact that the leader has reported with the one that this process has measured.
    fn merge(local: &mut BrokerFacts, reported: &mut BrokerFacts);
}
