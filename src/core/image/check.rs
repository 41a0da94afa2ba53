//! The invariants of an image, as listed in the documentation of the `image` module.
//!
//! The invariants hold between batches. The replay is as lenient as Kafka's, so a log could break
//! invariants 2 and 4 (on the ISR and the leader), but controllers do not write such logs.
//!
//! So [`Image::check`] returns an error, and does not panic. The replay asserts only what no log
//! can break: that the indexes, counts, filters and pools agree with the stored topics.

use super::tallies::Tallies;
use super::{Image, Partition, TopicRef, configs, topics};
use crate::types::NodeId;

impl Image {
    /// Checks all invariants of the image except one: that the records of [`Self::emit`] reproduce
    /// the image.
    ///
    /// # Errors
    /// The first broken invariant.
    pub fn check(&self) -> Result<(), String> {
        let mut topic_count = 0;
        let mut partition_count = 0;
        for topic in self.topics_unordered() {
            self.check_lookups(topic)?;
            if topic.config() != self.topic_config(topic.name()) {
                return Err(format!("{} has an old configuration", topic.name()));
            }
            for (id, partition) in topic.partitions() {
                check_partition(partition)
                    .map_err(|error| format!("{} partition {id}: {error}", topic.name()))?;
                partition_count += 1;
            }
            topic_count += 1;
        }
        if topic_count != self.topic_count() || partition_count != self.partition_count() {
            return Err(format!(
                "counted {topic_count} topics and {partition_count} partitions, kept {} and {}",
                self.topic_count(),
                self.partition_count()
            ));
        }

        self.check_tallies()?;
        self.topics.check_pools()?;
        self.check_filters()?;
        self.check_configs()?;

        for (id, broker) in self.brokers() {
            if broker.id != *id || self.registered_at(*id).is_none() {
                return Err(format!("broker {id} is stored under another id"));
            }
        }
        match self.quotas().iter().find(|(_, values)| values.is_empty()) {
            Some((entity, _)) => Err(format!("quota entity {entity:?} has no quota")),
            None => Ok(()),
        }
    }

    /// Panics if the stored counts contradict each other: that is a bug, and a restart is safer
    /// than continuing. It takes constant time, so it runs after each record.
    pub(super) fn assert_counts_agree(&self) {
        let tallies = &self.topics.tallies;
        assert!(tallies.leaderless_count <= tallies.partition_count);
        assert!(tallies.not_led_by_preferred <= tallies.partition_count);
        assert!(tallies.partition_count == 0 || self.topic_count() > 0);
        assert_eq!(self.registered_at.len(), self.brokers.len());
    }

    /// Checks the stored counts and the sum of the topic ids against a recount.
    fn check_tallies(&self) -> Result<(), String> {
        let mut recounted_tallies = Tallies::default();
        let mut id_sum = 0_i64;
        for (slot, topic) in self.topics_in_slots() {
            recounted_tallies.count_partitions(slot, topic.partitions().map(|(_, state)| state), 1);
            id_sum = id_sum.wrapping_add(topics::topic_id_summand(topic.id()));
        }

        let stored_tallies = &self.topics.tallies;
        if recounted_tallies == *stored_tallies && id_sum == self.topic_id_sum() {
            return Ok(());
        }
        Err(format!(
            "counted {recounted_tallies:?} and the sum {id_sum}, kept {stored_tallies:?}"
        ))
    }

    fn check_lookups(&self, topic: TopicRef<'_>) -> Result<(), String> {
        let name = topic.name();
        let found_id = self.topic_by_name(name).map(TopicRef::id);
        let found_name = self.topic_by_id(topic.id()).map(TopicRef::name);
        if found_id != Some(topic.id()) || found_name != Some(name) {
            return Err(format!(
                "lookups of {name} find {found_id:?} and {found_name:?}"
            ));
        }

        for other in self.colliding_topics(name) {
            if !self.colliding_topics(other).contains(&name) {
                return Err(format!(
                    "{name} collides with {other} but not the other way"
                ));
            }
        }
        Ok(())
    }

    fn check_filters(&self) -> Result<(), String> {
        let topics = &self.topics;
        for (slot, topic) in self.topics_in_slots() {
            let broker_filter = topics.broker_filters.get(slot);
            let leader_filter = topics.leader_filters.get(slot);
            for (index, partition) in topic.partitions() {
                let mut broker_ids = partition.replicas().iter().chain(partition.elr());
                if !leader_filter.may_contain(partition.leader())
                    || !broker_ids.all(|id| broker_filter.may_contain(*id))
                    || !partition.has_complete_filter()
                {
                    let name = topic.name();
                    return Err(format!("a filter lacks a broker of {name}-{index}"));
                }
            }
        }
        Ok(())
    }

    fn check_configs(&self) -> Result<(), String> {
        for (kind, name, map) in self.configs.iter() {
            if map.is_empty() || !map.iter().map(|(key, _)| key).is_sorted() {
                return Err(format!("configuration {map:?} of {name:?} ({kind})"));
            }
            if kind == configs::TOPIC && self.topic_by_name(name).is_none() {
                return Err(format!("configuration of the unknown topic {name}"));
            }
        }
        Ok(())
    }
}

fn check_partition(partition: Partition<'_>) -> Result<(), String> {
    let replicas = partition.replicas();
    let are_replicas = |list: &[i32]| list.iter().all(|id| replicas.contains(id));
    let isr = partition.isr();
    let elr = partition.elr();
    if replicas.is_empty() || has_duplicates(replicas) || has_duplicates(isr) || has_duplicates(elr)
    {
        return Err(format!("replicas {replicas:?}, ISR {isr:?}, ELR {elr:?}"));
    }
    if !are_replicas(isr) || isr.iter().any(|id| elr.contains(id)) {
        return Err(format!(
            "ISR {isr:?} and ELR {elr:?} of replicas {replicas:?}"
        ));
    }

    // The ELR is not compared with the replicas: the Java controller can leave a removed replica in
    // it.
    let adding_replicas = partition.adding();
    let removing_replicas = partition.removing();
    if !are_replicas(adding_replicas) || !are_replicas(removing_replicas) {
        return Err(format!(
            "adding {adding_replicas:?}, removing {removing_replicas:?} of {replicas:?}"
        ));
    }

    let directories = (partition.pools.directories).value(partition.rare_fields().directories);
    let directory_count = directories.len();
    if directory_count != replicas.len() {
        return Err(format!("{directory_count} directories of {replicas:?}"));
    }

    let leader = partition.leader();
    if leader != NodeId::NONE.0 && !isr.contains(&leader) {
        return Err(format!("leader {leader} is not in the ISR {isr:?}"));
    }
    let epochs = (partition.leader_epoch(), partition.partition_epoch());
    if partition.leader_epoch() < 0 || partition.partition_epoch() < 0 {
        return Err(format!("epochs {epochs:?}"));
    }
    Ok(())
}

fn has_duplicates(list: &[i32]) -> bool {
    list.iter()
        .enumerate()
        .any(|(position, id)| list[..position].contains(id))
}
