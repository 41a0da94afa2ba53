//! The details of a created or deleted topic that are needed to describe the change, and to
//! recreate the topic.

use std::collections::BTreeSet;

use kraftd_core::image::{TopicRef, configs};
use kraftd_core::types::Uuid;
use kraftd_core::types::format::list;

use crate::inspection::tree::secrets::is_secret_config;

/// The maximum length of a replica assignment in a command. Linux rejects an argument of more than
/// 128 KiB.
const ASSIGNMENT_BYTES_MAX: usize = 120_000;

/// What `kafka-topics.sh --create` needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Definition {
    pub id: Uuid,
    /// Whether a reassignment ran, which also changes the order of the replicas.
    pub was_moving: bool,
    pub partitions: usize,
    /// The highest number of replicas that a partition has.
    pub replicas: usize,
    /// The replicas in the syntax of `--replica-assignment`, such as `1:2,2:3`, without those that
    /// a reassignment was adding. `None` if it is too long for that, or the partitions differ in
    /// their replica count.
    pub assignment: Option<String>,
    pub configs: Vec<(String, String)>,
    /// The names of the topic's configs that kraftd does not know. Their values may be secrets, so
    /// they are not kept.
    pub unknown_keys: Vec<String>,
    /// The brokers with a replica of the topic.
    pub brokers: BTreeSet<i32>,
}

impl Definition {
    /// The approximate memory that the definition's texts take.
    pub(in crate::inspection) fn bytes(&self) -> usize {
        let configs = self.configs.iter().flat_map(|(key, value)| [key, value]);
        let texts = configs.chain(&self.unknown_keys).chain(&self.assignment);
        texts.map(String::len).sum()
    }

    pub(in crate::inspection::history) fn of(topic: TopicRef<'_>) -> Self {
        let mut assignment = String::new();
        let mut counts = BTreeSet::new();
        let mut brokers = BTreeSet::new();
        for (_, partition) in topic.partitions() {
            brokers.extend(partition.replicas());
            let replicas = partition.replicas().iter();
            let replicas = replicas.filter(|id| !partition.adding().contains(id));
            counts.insert(replicas.clone().count());
            if assignment.len() <= ASSIGNMENT_BYTES_MAX {
                assignment += &list(replicas).replace(", ", ":");
                assignment.push(',');
            }
        }
        let is_usable = counts.len() == 1 && assignment.len() <= ASSIGNMENT_BYTES_MAX;
        assignment.pop();

        let all = topic.config().into_iter().flat_map(|map| map.iter());
        let (unknown, known): (Vec<_>, Vec<_>) = all
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .partition(|(key, _)| is_secret_config(configs::TOPIC, key));

        let mut partitions = topic.partitions();
        Self {
            id: topic.id(),
            partitions: topic.partition_count(),
            was_moving: partitions.any(|(_, partition)| partition.reassigning()),
            replicas: counts.last().copied().unwrap_or(0),
            assignment: is_usable.then_some(assignment),
            configs: known,
            unknown_keys: unknown.into_iter().map(|(key, _)| key).collect(),
            brokers,
        }
    }
}
