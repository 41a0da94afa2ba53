//! Defines a *poll*: an object that measures one kind of fact at one broker, such as its disk
//! usage or its response time.
//!
//! A [`BrokerPoll`] schedules its queries and processes their results. Its fact also needs a row in
//! `facts/needs.rs`, which tells the user where and why the fact is missing.

use std::collections::BTreeSet;

use kraftd_common::reason::{Permission, Reason};
use kraftd_core::image::{BrokerPhase, ConfigMap, ConfigResource, Image};
use kraftd_core::types::{Instant, NodeId, Offset, Uuid};

use super::job::{Outcome, PollerOptions, Task};
use crate::facts::broker::BrokerFacts;

/// The current metadata and time, which the caller passes to each call of the poller.
#[derive(Clone, Copy)]
pub struct PollerInput<'a> {
    pub image: &'a Image,
    /// The offset of the last metadata record in `image`. `None` if this process cannot read the
    /// metadata log.
    pub metadata_offset: Option<Offset>,
    /// The disk usage, in percent, at which a volume causes a warning.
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

/// What a poll knows of its broker and of the cluster, besides the results of its own queries.
#[derive(Clone, Copy)]
pub(super) struct PollContext<'a> {
    pub(super) image: &'a Image,
    pub(super) metadata_offset: Option<Offset>,
    pub(super) warn_percent: i64,
    pub(super) now: Instant,
    pub(super) options: &'a PollerOptions,
    pub(super) broker: NodeId,
    pub(super) phase: BrokerPhase,
    /// The interval between two routine queries of one broker, such as those of its disk usage.
    pub(super) query_interval_ms: u64,
    /// The topics on which the principal lacks DESCRIBE.
    pub(super) hidden_topics: &'a BTreeSet<Uuid>,
    /// Whether offset queries are suspended, because brokers have denied too many of them.
    pub(super) are_offsets_suspended: bool,
    pub(super) highest_configs: HighestConfigs,
    /// Whether lagging or new replicas on the broker are copying messages from their leaders.
    pub(super) is_catching_up: bool,
}

impl PollContext<'_> {
    pub(super) fn is_active(&self) -> bool {
        self.phase == BrokerPhase::Active
    }

    /// The dynamic configs that apply to this broker: the cluster-wide defaults, and its own.
    pub(super) fn dynamic_configs(&self) -> [Option<ConfigMap>; 2] {
        let defaults = self.image.config(&ConfigResource::all_brokers());
        let broker_configs = self.image.node_config(self.broker);
        [defaults.cloned(), broker_configs.cloned()]
    }

    /// The reason why facts about some topics are missing, if the principal may not describe them.
    pub(super) fn hidden_topics_gap(&self) -> Option<Reason> {
        (!self.hidden_topics.is_empty()).then_some(Reason::Denied(Permission::DescribeTopics))
    }

    pub(super) fn reads_offsets(&self) -> bool {
        self.is_active() && self.options.reads_log_ends
    }
}

/// How much longer a command must keep measuring before it prints its result. The variants are
/// ordered from the shortest wait to the longest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MeasuringWait {
    No,
    /// A few more queries are needed to complete the first results.
    Briefly,
    /// A problem is suspected, and confirming or refuting it can take the full measuring time.
    Long,
}

/// Measures one kind of fact at one broker.
pub(super) trait BrokerPoll {
    /// The time at which the next query is or was due, or `None` if the poll wants none. The poller
    /// calls this in each tick, so the poll can also update its schedule here.
    fn poll_due_time(&mut self, context: &PollContext<'_>) -> Option<Instant>;

    /// Starts the query that is due, and returns it as a task. After a task has been returned, the
    /// poller calls [`Self::handle_outcome`] before it calls this method again.
    fn start_task(&mut self, context: &PollContext<'_>) -> Option<Task>;

    /// Processes the outcome of a query, and schedules the next query.
    fn handle_outcome(&mut self, task: Task, outcome: Outcome, context: &PollContext<'_>);

    /// Adds what the poll has measured to the broker's facts.
    fn add_to_facts(&self, facts: &mut BrokerFacts, context: &PollContext<'_>);

    /// Discards the measurements that are outdated now that the broker has a new epoch or phase.
    fn restart(&mut self, is_same_process: bool, context: &PollContext<'_>);

    /// Retries a failed query by `time` at the latest, because the broker has recovered, or the
    /// principal may have been granted a permission.
    fn retry_by(&mut self, time: Instant);

    /// How much longer a command must keep measuring until this poll has a reliable result.
    fn remaining_wait(&self, _context: &PollContext<'_>) -> MeasuringWait {
        MeasuringWait::No
    }

    /// The minimum time between two queries by polls of this type, even to different brokers. It
    /// keeps the query rate of a scan over all partitions or topics independent of the number of
    /// brokers.
    fn min_query_spacing_ms(&self) -> u64 {
        0
    }
}
