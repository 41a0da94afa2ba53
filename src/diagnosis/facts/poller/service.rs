//! Asks a fenced broker whether it still serves partitions that the controller takes for offline.

use std::collections::BTreeSet;

use kraftd_common::listed_topic::ListedTopic;
use kraftd_common::reason::{Permission, Reason};
use kraftd_core::image::BrokerPhase;
use kraftd_core::types::{Instant, PartitionId};

use super::job::{Outcome, Task};
use super::poll::{BrokerPoll, MeasuringWait, PollContext};
use crate::facts::broker::{BrokerFacts, Service};
use crate::facts::fact::Fact;
use crate::facts::listed::PartitionName;

/// A query names topics until they have this many partitions. A broker that knows of its fencing
/// shows that in any one of them.
const SAMPLE_PARTITIONS: usize = 1_000;

/// Reads the Metadata response of one fenced broker.
#[derive(Default)]
pub(super) struct ServicePoll {
    service: Fact<Service>,
    /// Whether the broker has responded to the last query.
    has_responded: bool,
    next_query_at: Instant,
}

/// A sample of the topics that have an offline partition with a replica on the broker.
fn offline_topics(context: &PollContext<'_>) -> Vec<String> {
    let partitions = context.image.partitions_without_leader();

    let mut names = BTreeSet::new();
    let mut partition_count = 0;
    for partition in partitions.filter(|partition| partition.state.has_replica(context.broker.0)) {
        if names.insert(partition.topic.name()) {
            partition_count += partition.topic.partition_count();
        }
        if partition_count >= SAMPLE_PARTITIONS {
            break;
        }
    }
    names.into_iter().map(str::to_owned).collect()
}

/// Compares the broker's own view of `topics` with the metadata.
fn served_offline_partitions(topics: Vec<ListedTopic>, context: &PollContext<'_>) -> Fact<Service> {
    let mut service = Service::new();
    let mut gap = None;
    for listed_topic in topics {
        let Some(topic) = context.image.topic_by_name(&listed_topic.name) else {
            continue;
        };
        if listed_topic.is_denied {
            gap = Some(Reason::Denied(Permission::DescribeTopics));
        }

        for listed in listed_topic.partitions {
            let index = PartitionId(listed.partition_id);
            let is_offline = topic
                .partition(index)
                .is_some_and(|state| state.leader() < 0);
            if is_offline && listed.leader >= 0 && listed.isr.contains(&context.broker.0) {
                let example = || PartitionName::of(topic, index);
                service.entry(listed.leader).or_insert_with(example);
            }
        }
    }
    Fact::new(service, gap)
}

impl BrokerPoll for ServicePoll {
    fn poll_due_time(&mut self, context: &PollContext<'_>) -> Option<Instant> {
        (context.phase == BrokerPhase::Fenced).then_some(self.next_query_at)
    }

    fn start_task(&mut self, context: &PollContext<'_>) -> Option<Task> {
        self.next_query_at = context.now.plus_ms(context.query_interval_ms);

        // After a power cut, hundreds of brokers are fenced, and none responds. Only a broker that
        // does is worth a search of the offline partitions.
        if !self.has_responded {
            return Some(Task::ListTopics(Vec::new()));
        }

        // A partition with a leader has clients and followers elsewhere, whatever this broker
        // believes.
        let topics = offline_topics(context);
        if topics.is_empty() {
            self.service = Fact::Missing(Reason::Other("no partition is offline".to_owned()));
            return None;
        }
        Some(Task::ListTopics(topics))
    }

    fn handle_outcome(&mut self, task: Task, outcome: Outcome, context: &PollContext<'_>) {
        let (Task::ListTopics(names), Outcome::Topics(result)) = (task, outcome) else {
            return;
        };

        self.has_responded = result.is_ok();
        match result {
            Ok(_) if names.is_empty() => self.next_query_at = context.now,
            Ok(topics) => self.service = served_offline_partitions(topics, context),
            Err(reason) => self.service = Fact::Missing(reason),
        }
    }

    fn add_to_facts(&self, facts: &mut BrokerFacts, _: &PollContext<'_>) {
        facts.service = self.service.clone();
    }

    fn restart(&mut self, _: bool, _: &PollContext<'_>) {
        *self = Self::default();
    }

    fn retry_by(&mut self, time: Instant) {
        self.next_query_at = self.next_query_at.min(time);
    }

    fn remaining_wait(&self, context: &PollContext<'_>) -> MeasuringWait {
        if context.phase == BrokerPhase::Fenced && self.service == Fact::default() {
            MeasuringWait::Long
        } else {
            MeasuringWait::No
        }
    }
}
