//! CreateTopics and CreatePartitions.
//!
//! * Each topic gets the first error that applies, and then no record. Errors of permissions,
//!   quotas and configurations are accepted without a check.
//! * A manual assignment is kept. The controller places replicas on distinct brokers that take
//!   replicas and do not shut down, in as many racks as possible, unfenced brokers of a rack first
//!   (until the first shuffle, after which a rack can keep its position).
//!   The first replica is unfenced, and the first partitions have different ones.
//! * A new partition has its active replicas in sync, the first of them as the leader, epochs of 0,
//!   and the default directories. A broker that is listed as sick leads only if all of them are.

use std::collections::BTreeSet;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{self as km, BrokerId};
use kraftd_core::image::{Broker, Image};
use kraftd_core::types::ErrorCode as Code;

use super::model::{self, Found, State, has_duplicate};
use super::{Decision, Soft, Verdict, first};

const UNCHECKED: [Code; 3] = [
    Code::TopicAuthorizationFailed,
    Code::ThrottlingQuotaExceeded,
    Code::InvalidConfig,
];

/// The partitions to create, from this index on.
struct Wanted {
    from: usize,
    count: usize,
    factor: usize,
    manual: Option<Vec<Vec<i32>>>,
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

fn usable<'a>(image: &'a Image, soft: &Soft) -> Vec<&'a Broker> {
    let all = image.brokers().values().map(|it| &**it);
    Vec::from_iter(
        all.filter(|it| model::takes_replicas(it) && !soft.shutdowns.contains_key(&it.id.0)),
    )
}

impl Wanted {
    fn error(&self, image: &Image, soft: &Soft) -> Option<Verdict> {
        let Some(manual) = &self.manual else {
            let usable = usable(image, soft);
            let is_possible = usable.len() >= self.factor && usable.iter().any(|it| !it.fenced);
            return (!is_possible).then_some((Code::InvalidReplicationFactor, "too few brokers"));
        };
        let is_valid = |ids: &Vec<i32>| {
            ids.len() == self.factor
                && model::is_assignable(image, ids)
                && ids.iter().any(|id| model::is_active(image, *id))
        };
        let are_valid = manual.len() == self.count && manual.iter().all(is_valid);
        (!are_valid).then_some((Code::InvalidReplicaAssignment, "invalid assignment"))
    }

    fn check_placement(&self, usable: &[&Broker], placed: &[Vec<i32>]) {
        let find = |id: &i32| usable.iter().find(|it| it.id.0 == *id);
        let racks = |all: &[&Broker]| BTreeSet::from_iter(all.iter().map(|it| &it.rack)).len();
        let unfenced = Vec::from_iter(usable.iter().copied().filter(|it| !it.fenced));
        for (index, replicas) in placed.iter().enumerate() {
            let chosen = Vec::from_iter(replicas.iter().filter_map(find).copied());
            let mut skipped = usable.iter().filter(|it| !replicas.contains(&it.id.0));
            let is_replaced = |it: &Broker| chosen.iter().any(|by| by.fenced && by.rack == it.rack);
            invariant!(
                (replicas.len(), chosen.len()) == (self.factor, self.factor)
                    && !has_duplicate(replicas)
                    && !chosen[0].fenced
                    && racks(&chosen) == racks(usable).min(self.factor)
                    && (index >= unfenced.len()
                        || !skipped.any(|it| !it.fenced && is_replaced(it))),
                "{replicas:?} among {usable:?}"
            );
        }
        let turns = match racks(usable) {
            1 => unfenced.len(),
            count if count == racks(&unfenced) => count,
            _ => 1,
        };
        let leaders = Vec::from_iter(placed.iter().take(turns).map(|it| it[0]));
        invariant!(!has_duplicate(&leaders), "{placed:?} among {usable:?}");
    }

    fn check_partitions(&self, it: &mut Decision<'_>, soft: &Soft, name: &str) {
        let (topic, mut placed) = (it.after.topic_by_name(name), Vec::new());
        let count = topic.map(|it| it.partition_count());
        invariant!(
            count == Some(self.from + self.count),
            "{name} has {count:?}"
        );
        for index in self.from..self.from + self.count {
            let found = Found::new(it.after, topic, index as i32).expect("a partition");
            let replicas = found.old.replicas.clone();
            let mut isr = replicas.clone();
            isr.retain(|id| model::is_active(it.before, *id));
            let directory = |id: &i32| model::first_directory(it.before, *id);
            let due = State {
                directories: replicas.iter().map(directory).collect(),
                replicas: replicas.clone(),
                adding: Vec::new(),
                removing: Vec::new(),
                leader: isr
                    .iter()
                    .copied()
                    .min_by_key(|id| found.is_sick(*id))
                    .unwrap_or(i32::MIN),
                isr,
                elr: Vec::new(),
                last_known: Vec::new(),
                leader_epoch: 0,
                is_recovering: false,
            };
            let new = &found.old;
            invariant!(
                *new == due && found.partition_epoch == 0,
                "{new:?} instead of {due:?}"
            );
            placed.push(replicas);
        }
        match &self.manual {
            Some(manual) => invariant!(placed == *manual, "{placed:?} instead of {manual:?}"),
            None if soft.shutdowns.values().any(Option::is_none) => {}
            None => {
                self.check_placement(&usable(it.before, soft), &placed);
                it.count("replicas placed");
            }
        }
    }
}

/// Checks the result for one topic.
fn check(
    it: &mut Decision<'_>,
    soft: &Soft,
    (name, wanted): (&str, Result<Wanted, Verdict>),
    (code, writes): (i16, bool),
) {
    let due = match &wanted {
        Ok(wanted) => wanted.error(it.before, soft),
        Err(verdict) => Some(*verdict),
    };
    // A broker can be unfenced and in a shutdown that this controller has not begun.
    let mut brokers = it.before.brokers().values();
    let is_open = wanted.as_ref().is_ok_and(|it| it.manual.is_none())
        && brokers.any(|it| !it.fenced && it.in_controlled_shutdown)
        && [Code::None, Code::InvalidReplicationFactor].contains(&Code::of(code));
    if !is_open && !UNCHECKED.contains(&Code::of(code)) {
        it.expect(due, code, &name);
    }
    match wanted {
        Ok(wanted) if code == 0 && writes => wanted.check_partitions(it, soft, name),
        _ => {
            let size = |image: &Image| Some(image.topic_by_name(name)?.partition_count());
            invariant!(size(it.before) == size(it.after), "{name} changes");
        }
    }
}

#[rustfmt::skip]
fn new_topic(it: &Decision<'_>, topic: &CreatableTopic, is_twice: bool) -> Result<Wanted, Verdict> {
    let name = topic.name.as_str();
    let (count, factor) = (topic.num_partitions, topic.replication_factor);
    let is_legal = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    let is_invalid = ["", ".", ".."].contains(&name) || !name.chars().all(is_legal);
    let similar = name.replace('.', "_");
    let collides = it.before.topics_unordered().any(|it| it.name().replace('.', "_") == similar);
    let mut manual = Vec::from_iter(topic.assignments.iter());
    let first_factor = manual.first().map(|it| it.broker_ids.len());
    manual.sort_by_key(|it| it.partition_index);
    let has_gap = (0..).zip(&manual).any(|(index, it)| it.partition_index != index);
    let (is_manual, invalid) = (!manual.is_empty(), Code::InvalidRequest);
    let error = first(&[
        (is_twice || name == "__cluster_metadata", invalid, "topic twice, or internal"),
        (it.before.topic_by_name(name).is_some(), Code::TopicAlreadyExists, "topic exists"),
        (is_invalid, Code::InvalidTopicException, "topic with an invalid name"),
        (collides, Code::InvalidTopicException, "topic that collides"),
        (is_manual && (count, factor) != (-1, -1), invalid, "topic with assignment and size"),
        (has_gap, Code::InvalidReplicaAssignment, "topic with a gap"),
        (factor == 0 || factor < -1, Code::InvalidReplicationFactor, "topic without replicas"),
        (count == 0 || count < -1, Code::InvalidPartitions, "topic without partitions"),
    ]);
    let count = if count == -1 { it.settings.num_partitions } else { count };
    let factor = if factor == -1 { it.settings.default_replication_factor } else { factor };
    error.map_or(Ok(()), Err)?;
    Ok(Wanted {
        from: 0,
        count: if is_manual { manual.len() } else { count as usize },
        factor: first_factor.unwrap_or(factor as usize),
        manual: is_manual.then(|| manual.iter().map(|it| ids(&it.broker_ids)).collect()),
    })
}

pub(super) fn topics(
    it: &mut Decision<'_>,
    soft: &Soft,
    request: &km::CreateTopicsRequest,
    reply: &km::CreateTopicsResponse,
) {
    for topic in &request.topics {
        let is_twice = request
            .topics
            .iter()
            .filter(|it| it.name == topic.name)
            .count()
            > 1;
        let result = reply.topics.iter().find(|it| it.name == topic.name);
        let code = result.expect("a result for each topic").error_code;
        let wanted = new_topic(it, topic, is_twice);
        check(
            it,
            soft,
            (&topic.name, wanted),
            (code, !request.validate_only),
        );
        let stored = it.after.topic_config(&topic.name);
        for config in topic
            .configs
            .iter()
            .filter(|_| code == 0 && !request.validate_only)
        {
            let last = topic.configs.iter().rfind(|it| it.name == config.name);
            let value = stored.and_then(|it| it.get(&config.name));
            invariant!(
                value == last.and_then(|it| it.value.as_deref()),
                "{topic:?}: {stored:?}"
            );
        }
    }
}

pub(super) fn partitions(
    it: &mut Decision<'_>,
    soft: &Soft,
    request: &km::CreatePartitionsRequest,
    reply: &km::CreatePartitionsResponse,
) {
    for topic in &request.topics {
        let is_twice = request
            .topics
            .iter()
            .filter(|it| it.name == topic.name)
            .count()
            > 1;
        let result = reply.results.iter().find(|it| it.name == topic.name);
        let code = result.expect("a result for each topic").error_code;
        let first = Found::new(it.before, it.before.topic_by_name(&topic.name), 0);
        let manual = topic.assignments.as_ref();
        let wanted = match first {
            _ if is_twice => Err((Code::InvalidRequest, "topic twice, or internal")),
            None => Err((Code::UnknownTopicOrPartition, "partitions of no topic")),
            Some(first) if topic.count <= first.topic.partition_count() as i32 => {
                Err((Code::InvalidPartitions, "no further partitions"))
            }
            Some(first) => Ok(Wanted {
                from: first.topic.partition_count(),
                count: topic.count as usize - first.topic.partition_count(),
                factor: first.old.replicas.len(),
                manual: manual.map(|all| all.iter().map(|it| ids(&it.broker_ids)).collect()),
            }),
        };
        check(
            it,
            soft,
            (&topic.name, wanted),
            (code, !request.validate_only),
        );
    }
}
