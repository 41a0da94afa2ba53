//! Replays records of topics and partitions.

use std::borrow::Cow;
use std::hint::black_box;
use std::sync::Arc;

use uuid::Uuid;

use super::filters::BrokerFilter;
use super::rows::{BrokerList, ISR_EQUALS_REPLICAS, PartitionRow, Pools, RareFields};
use super::topics::Topics;
use super::{Image, Partition, ReplayFault};
use crate::records::{
    PartitionChangeRecord, PartitionRecord, Record, TopicRecord, VersionedRecord,
};
use crate::types::ids;

/// The value of `leader` in a PartitionChangeRecord that leaves the leader unchanged.
const LEADER_UNCHANGED: i32 = -2;
/// The value of `leaderRecoveryState` in a PartitionChangeRecord that leaves it unchanged.
const RECOVERY_UNCHANGED: i8 = -1;

impl Image {
    /// Loads the topic index entries that these partition changes will look up into the CPU cache.
    /// That speeds up their replay, because the cache misses overlap in one short loop.
    pub fn preload(&self, records: &[VersionedRecord]) {
        for versioned in records {
            if let Record::PartitionChange(change) = &versioned.record {
                self.topics.preload_id(change.topic_id);
            }
        }
    }

    /// [`Self::preload`] with the partitions, and the names and configs of their topics. Each loop
    /// needs what the one before has loaded.
    pub fn preload_partitions<'a>(
        &self,
        records: impl Iterator<Item = &'a VersionedRecord> + Clone,
    ) {
        let changes = records.filter_map(|versioned| match &versioned.record {
            Record::PartitionChange(change) => Some((change.topic_id, change.partition_id)),
            _ => None,
        });
        for (id, _) in changes.clone() {
            self.topics.preload_id(id);
        }

        let topic_of = |id| self.topics.topic_in_slot(self.topics.slot_by_id(id)?);
        let found = changes.filter_map(|(id, index)| Some((topic_of(id)?, index)));
        for (topic, index) in Vec::from_iter(found) {
            black_box(topic.row(index).map(|row| row.leader));
            black_box(Arc::strong_count(&topic.name));
            black_box(topic.config.as_ref().and_then(|all| all.iter().next()));
        }
    }

    pub(super) fn add_topic(&mut self, record: &TopicRecord) -> Result<(), ReplayFault> {
        if self.topics.slot_by_name(&record.name).is_some() {
            return Err(ReplayFault::TopicNameTaken(record.name.clone()));
        }
        if self.topics.slot_by_id(record.topic_id).is_some() {
            return Err(ReplayFault::TopicIdTaken(record.topic_id));
        }

        // The configs of a topic can precede its TopicRecord.
        let config = self.topic_config(&record.name).cloned();
        self.topics.add(&record.name, record.topic_id, config);
        Ok(())
    }

    pub(super) fn remove_topic(&mut self, id: Uuid) -> Result<(), ReplayFault> {
        let slot = self.topics.slot_by_id(id);
        let topic = slot.and_then(|slot| self.topics.remove(slot));
        let topic = topic.ok_or(ReplayFault::UnknownTopic(id))?;
        self.configs.remove_topic(&topic.name);
        self.topics.sweep_if_due();
        Ok(())
    }

    pub(super) fn set_partition(&mut self, record: &PartitionRecord) -> Result<(), ReplayFault> {
        let slot = self.topics.slot_by_id(record.topic_id);
        let slot = slot.ok_or(ReplayFault::UnknownTopic(record.topic_id))?;
        let row = new_row(record, &mut self.topics.pools)?;
        self.topics.set_row(
            slot,
            record.partition_id.cast_unsigned(),
            row,
            &broker_lists(record),
        );
        self.topics.sweep_if_due();
        Ok(())
    }

    /// Replays the leading `records` that append consecutive partitions to one topic, and returns
    /// how many it replayed. It stops at any other record, including one that is invalid or has
    /// unknown tagged fields, and leaves that record to [`Self::replay`]. See
    /// [`super::replayer::Replayer::replay_in_bulk`].
    pub(super) fn append_partitions<'a>(
        &mut self,
        records: impl Iterator<Item = &'a Record>,
    ) -> usize {
        let records = records.map_while(|record| match record {
            Record::Partition(partition) if !record.has_unknown_tags() => Some(partition),
            _ => None,
        });
        let mut records = records.peekable();
        let Some(mut new_rows) = records
            .peek()
            .and_then(|first| self.topics.new_rows(first.topic_id))
        else {
            return 0;
        };

        while let Some(record) = records.next()
            && new_rows.is_next(record.topic_id, record.partition_id)
            && let Ok(row) = new_row(record, &mut self.topics.pools)
        {
            let [replicas, isr, elr, leader] = broker_lists(record);
            // An ISR that equals the replicas has no further brokers for the Bloom filters, so it
            // is left out.
            let isr = if row.isr == ISR_EQUALS_REPLICAS {
                &[]
            } else {
                isr
            };
            new_rows.push(row, &[replicas, isr, elr, leader]);
        }

        let appended_count = self.topics.append(&new_rows);
        self.topics.sweep_for_rows(appended_count);
        appended_count
    }

    pub(super) fn change_partition(
        &mut self,
        record: &PartitionChangeRecord,
    ) -> Result<(), ReplayFault> {
        let slot = self.topics.slot_by_id(record.topic_id);
        let slot = slot.ok_or(ReplayFault::UnknownTopic(record.topic_id))?;
        let topic = self.topics.topic_in_slot(slot);
        let row = topic.and_then(|topic| topic.row(record.partition_id));
        let unknown_partition_error =
            ReplayFault::UnknownPartition(record.topic_id, record.partition_id);
        let row = *row.ok_or(unknown_partition_error)?;
        let row = changed_row(row, record, &mut self.topics.pools)?;

        // The partition's Bloom filter already has its old brokers, so only the brokers in the
        // record need to be added.
        let optional_broker_lists = [
            &record.replicas,
            &record.isr,
            &record.eligible_leader_replicas,
        ];
        let [replicas, isr, elr] =
            optional_broker_lists.map(|list| list.as_deref().unwrap_or_default());
        let record_brokers = [replicas, isr, elr, &[row.leader]];

        // The partition was found above, so its index is not negative.
        let index = record.partition_id.cast_unsigned();
        let newly_blank_replicas = self.replicas_blanked_by(record);
        self.topics.set_row(slot, index, row, &record_brokers);
        self.update_blank_replicas(record, newly_blank_replicas);
        self.topics.sweep_if_due();
        Ok(())
    }

    /// Clears the ELR and the last known ELR in one topic, or in all topics if `name` is empty.
    /// This increments the partition epoch of each partition that had either.
    pub(super) fn clear_elr(&mut self, name: &str) -> Result<(), ReplayFault> {
        let slots = if name.is_empty() {
            self.topics.tallies.with_elr.slots().collect()
        } else {
            let slot = self.topics.slot_by_name(name);
            let slot = slot.ok_or_else(|| ReplayFault::UnknownTopicName(name.to_owned()))?;
            vec![slot]
        };

        for slot in slots {
            for (index, row) in rows_with_elr(&self.topics, slot) {
                let pools = &mut self.topics.pools;
                let mut rare_fields = *pools.rare_fields.value(row.rare_fields);
                rare_fields.elr = 0;
                rare_fields.last_known_elr = 0;
                let cleared_row = PartitionRow {
                    rare_fields: pools.rare_fields.intern(&rare_fields),
                    partition_epoch: row.partition_epoch.wrapping_add(1),
                    ..row
                };
                self.topics.set_row(slot, index, cleared_row, &[]);
            }
        }
        self.topics.sweep_if_due();
        Ok(())
    }
}

/// The brokers that a partition record names, for the Bloom filters: its replicas, ISR, ELR and
/// leader.
fn broker_lists(record: &PartitionRecord) -> [&[i32]; 4] {
    let elr = record
        .eligible_leader_replicas
        .as_deref()
        .unwrap_or_default();
    [
        &record.replicas,
        &record.isr,
        elr,
        std::slice::from_ref(&record.leader),
    ]
}

/// Converts a partition record to its stored form, and interns its lists in `pools`. An invalid
/// record adds nothing to `pools`.
fn new_row(record: &PartitionRecord, pools: &mut Pools) -> Result<PartitionRow, ReplayFault> {
    let invalid_value_error = |field, value: i64| ReplayFault::InvalidValue {
        record: "PARTITION_RECORD",
        field,
        value,
    };
    if record.partition_id < 0 {
        return Err(invalid_value_error(
            "partitionId",
            i64::from(record.partition_id),
        ));
    }
    let recovering = is_recovering(record.leader_recovery_state).ok_or_else(|| {
        invalid_value_error(
            "leaderRecoveryState",
            i64::from(record.leader_recovery_state),
        )
    })?;
    let directories = directories_for(&record.replicas, &record.directories)?;

    // The record is valid, so its values can be interned.
    let elr = record.eligible_leader_replicas.as_deref().unwrap_or(&[]);
    let last_known_elr = record.last_known_elr.as_deref().unwrap_or(&[]);
    let directories = pools.intern_directories(&record.replicas, &directories);
    let mut intern_list = |list: &[i32]| match list {
        [] => 0,
        _ => pools.broker_lists.intern(list),
    };
    let rare_fields = RareFields {
        directories,
        adding: intern_list(&record.adding_replicas),
        removing: intern_list(&record.removing_replicas),
        elr: intern_list(elr),
        last_known_elr: intern_list(last_known_elr),
        recovering,
    };

    Ok(PartitionRow {
        replicas: pools.replicas.intern(&*record.replicas),
        isr: pools.intern_isr(&record.replicas, &record.isr),
        rare_fields: pools.rare_fields.intern(&rare_fields),
        broker_filter: BrokerFilter::EMPTY,
        leader: record.leader,
        leader_epoch: record.leader_epoch,
        partition_epoch: record.partition_epoch,
    })
}

/// Returns the stored partition `row` with a change record applied. The partition epoch is always
/// incremented. The leader epoch is incremented if the record names a leader, even the current
/// leader.
fn changed_row(
    mut row: PartitionRow,
    record: &PartitionChangeRecord,
    pools: &mut Pools,
) -> Result<PartitionRow, ReplayFault> {
    let mut rare_fields = *pools.rare_fields.value(row.rare_fields);
    let recovery_state = record.leader_recovery_state;
    if recovery_state != RECOVERY_UNCHANGED {
        rare_fields.recovering =
            is_recovering(recovery_state).ok_or_else(|| ReplayFault::InvalidValue {
                record: "PARTITION_CHANGE_RECORD",
                field: "leaderRecoveryState",
                value: i64::from(recovery_state),
            })?;
    }

    // The ISR and the directories are stored relative to the replicas, so new replicas require
    // interning both again.
    if record.replicas.is_some() || record.directories.is_some() {
        let old_partition = Partition { row: &row, pools };
        let old_replicas = BrokerList::from(old_partition.replicas());
        let old_directories = old_partition.directories();
        let old_isr = BrokerList::from(old_partition.isr());
        let replicas = record.replicas.as_deref().unwrap_or(&old_replicas);
        let directories = record.directories.as_deref().unwrap_or(&old_directories);
        let directories = directories_for(replicas, directories)?;
        row.replicas = pools.replicas.intern(replicas);
        row.isr = pools.intern_isr(replicas, record.isr.as_deref().unwrap_or(&old_isr));
        rare_fields.directories = pools.intern_directories(replicas, &directories);
    } else if let Some(isr) = &record.isr {
        let replicas = BrokerList::from(&pools.replicas.value(row.replicas)[..]);
        row.isr = pools.intern_isr(&replicas, isr);
    }

    let mut update_list = |list_id: &mut u32, list: &Option<Vec<i32>>| {
        if let Some(list) = list {
            *list_id = pools.broker_lists.intern(&**list);
        }
    };
    update_list(&mut rare_fields.adding, &record.adding_replicas);
    update_list(&mut rare_fields.removing, &record.removing_replicas);
    update_list(&mut rare_fields.elr, &record.eligible_leader_replicas);
    update_list(&mut rare_fields.last_known_elr, &record.last_known_elr);
    row.rare_fields = pools.rare_fields.intern(&rare_fields);

    if record.leader != LEADER_UNCHANGED {
        row.leader = record.leader;
        row.leader_epoch = row.leader_epoch.wrapping_add(1);
    }
    row.partition_epoch = row.partition_epoch.wrapping_add(1);
    Ok(row)
}

/// Decodes a `leaderRecoveryState`. `None` for an invalid value.
fn is_recovering(state: i8) -> Option<bool> {
    match state {
        0 => Some(false),
        1 => Some(true),
        _ => None,
    }
}

/// The directory of each replica. If `directories` is empty or has only `DIR_MIGRATING`, every
/// replica gets `DIR_MIGRATING`.
fn directories_for<'a>(
    replicas: &[i32],
    directories: &'a [Uuid],
) -> Result<Cow<'a, [Uuid]>, ReplayFault> {
    if directories.iter().all(|id| *id == ids::DIR_MIGRATING) {
        return Ok(vec![ids::DIR_MIGRATING; replicas.len()].into());
    }
    if replicas.len() != directories.len() {
        return Err(ReplayFault::DirectoriesMismatch {
            replicas: replicas.len(),
            directories: directories.len(),
        });
    }
    Ok(directories.into())
}

/// The stored partitions of the topic in `slot` that have an ELR or a last known ELR, each with its
/// partition index.
fn rows_with_elr(topics: &Topics, slot: usize) -> Vec<(u32, PartitionRow)> {
    let rows = topics
        .topic_in_slot(slot)
        .into_iter()
        .flat_map(|topic| topic.rows());
    rows.filter(|(_, row)| topics.pools.rare_fields.value(row.rare_fields).has_elr())
        .map(|(id, row)| (id.0.cast_unsigned(), *row))
        .collect()
}
