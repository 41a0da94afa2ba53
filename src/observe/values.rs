//! The values before and after a change, as far as its sentence and its undoing need them.

use std::collections::BTreeSet;

use super::secrets::is_secret_config;
use crate::image::{Acl, ConfigResource, QuotaEntity, TopicRef, configs};
use crate::types::Uuid;
use crate::types::format::list;

/// Linux rejects an argument of more than 128 KiB.
const ASSIGNMENT_BYTES_MAX: usize = 120_000;

/// Each pair is the value before and after; `None` is not set. No secret is here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Values {
    Topic([Option<Definition>; 2]),
    /// For a topic, with its id: a later topic can have the same name.
    Config(ConfigResource, String, [Option<String>; 2], Option<Uuid>),
    /// A key that was set or removed together with its topic.
    ConfigOfTopic,
    SecretConfig,
    Quota(QuotaEntity, String, [Option<String>; 2]),
    Acl([Option<Acl>; 2]),
    AddedPartition,
}

impl Values {
    /// Roughly its memory.
    pub(super) fn bytes(&self) -> usize {
        let Self::Topic(definitions) = self else {
            return 0;
        };
        let bytes = |it: &Definition| {
            let configs = it
                .configs
                .iter()
                .map(|(key, value)| key.len() + value.len());
            it.assignment.as_ref().map_or(0, String::len) + configs.sum::<usize>()
        };
        definitions.iter().flatten().map(bytes).sum()
    }
}

/// What `kafka-topics.sh --create` needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    pub id: Uuid,
    /// Whether a reassignment ran, which also changes the order of the replicas.
    pub was_moving: bool,
    pub partitions: usize,
    /// Of the partition with the most.
    pub replicas: usize,
    /// As `--replica-assignment` takes it: `1:2,2:3`, without replicas that a reassignment was
    /// adding. `None` if it is too long for that, or the partitions differ in their replica count.
    pub assignment: Option<String>,
    pub configs: Vec<(String, String)>,
}

impl Definition {
    pub(super) fn of(topic: TopicRef<'_>) -> Self {
        let (mut assignment, mut counts) = (String::new(), BTreeSet::new());
        for (_, partition) in topic.partitions() {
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
        let set = topic.config().into_iter();
        let set = set.flat_map(|map| map.iter());
        let set = set.filter(|(key, _)| !is_secret_config(configs::TOPIC, key));
        Self {
            id: topic.id(),
            was_moving: topic.partitions().any(|(_, it)| it.reassigning()),
            partitions: topic.partition_count(),
            replicas: counts.last().copied().unwrap_or(0),
            assignment: is_usable.then_some(assignment),
            configs: Vec::from_iter(set.map(|(key, value)| (key.to_owned(), value.to_owned()))),
        }
    }
}
