//! Turns the responses of a broker into the records that lead from the last image to the next.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::anyhow;
use kraftd_core::image::replayer::{OnFault, Replayer};
use kraftd_core::image::{ConfigResource, Image, Partition};
use kraftd_core::records::{
    AccessControlEntryRecord, BrokerRegistrationChangeRecord, ConfigRecord, Endpoint,
    FeatureLevelRecord, PartitionChangeRecord, PartitionRecord, Record, RegisterBrokerRecord,
    RemoveAccessControlEntryRecord, RemoveTopicRecord, TopicRecord, UnregisterBrokerRecord,
};
use kraftd_core::types::features::KRAFT_VERSION;
use kraftd_core::types::{NodeId, Offset, PartitionId, Uuid};

/// The next image, while it is built from a broker's responses. If a query fails, the draft is
/// dropped, so the previous image stays unchanged.
pub(super) struct Draft {
    replayer: Replayer,
    /// The encoded records, if the caller keeps a history.
    pub(super) records: Option<Vec<Vec<u8>>>,
}

impl Draft {
    pub(super) fn new(last: Image, keeps_records: bool) -> Self {
        Self {
            replayer: Replayer::new(last, Offset::ZERO, OnFault::Stop),
            records: keeps_records.then(Vec::new),
        }
    }

    pub(super) const fn image(&self) -> &Image {
        self.replayer.image()
    }

    fn add(&mut self, record: impl Into<Record>) -> anyhow::Result<()> {
        let record = record.into();
        self.replayer
            .replay_record(&record, Offset::ZERO)
            .map_err(|bad| anyhow!("{}", bad.cause))?;
        if let Some(all) = &mut self.records {
            let version = record.record_type().version_max;
            all.push(record.at(version).encode()?);
        }
        Ok(())
    }

    /// Sets the feature levels. Returns an error message if this release does not know one of them.
    pub(super) fn set_features(&mut self, mut levels: BTreeMap<String, i16>) -> Option<String> {
        for (name, _) in self.image().features().iter() {
            levels.entry(name.to_owned()).or_default();
        }
        levels.retain(|name, level| {
            name != KRAFT_VERSION && self.image().features().level(name) != *level
        });

        let faults = levels.into_iter().filter_map(|(name, feature_level)| {
            self.add(FeatureLevelRecord {
                name,
                feature_level,
                ..Default::default()
            })
            .err()
        });
        faults.map(|fault| format!("{fault:#}")).max()
    }

    /// Adds or updates a broker. Without an endpoint, a known broker keeps its address and its
    /// rack.
    pub(super) fn set_broker(
        &mut self,
        id: NodeId,
        fenced: bool,
        endpoint: Option<Endpoint>,
        rack: Option<String>,
    ) -> anyhow::Result<()> {
        let broker_id = id.0;
        let end_points = Vec::from_iter(endpoint);
        let known = self.image().broker(id).filter(|known| {
            end_points.is_empty() || (known.endpoints == end_points && known.rack == rack)
        });

        match known {
            None => self.add(RegisterBrokerRecord {
                broker_id,
                fenced,
                end_points,
                rack,
                ..Default::default()
            }),
            Some(known) if known.fenced == fenced => Ok(()),
            Some(_) => self.add(BrokerRegistrationChangeRecord {
                broker_id,
                fenced: if fenced { 1 } else { -1 },
                ..Default::default()
            }),
        }
    }

    pub(super) fn retain_brokers(&mut self, ids: &BTreeSet<NodeId>) -> anyhow::Result<()> {
        let known = self.image().brokers().keys().copied();
        let gone = Vec::from_iter(known.filter(|id| !ids.contains(id)));
        gone.into_iter().try_for_each(|id| {
            self.add(UnregisterBrokerRecord {
                broker_id: id.0,
                ..Default::default()
            })
        })
    }

    fn remove_topic(&mut self, topic_id: Uuid) -> anyhow::Result<()> {
        self.add(RemoveTopicRecord {
            topic_id,
            ..Default::default()
        })
    }

    pub(super) fn remove_named(&mut self, name: &str) -> anyhow::Result<()> {
        let id = self.image().topic_by_name(name).map(|topic| topic.id());
        id.map_or(Ok(()), |id| self.remove_topic(id))
    }

    pub(super) fn retain_topics(&mut self, ids: &BTreeSet<Uuid>) -> anyhow::Result<()> {
        let known = self.image().topics_unordered().map(|topic| topic.id());
        let gone = Vec::from_iter(known.filter(|id| !ids.contains(id)));
        gone.into_iter().try_for_each(|id| self.remove_topic(id))
    }

    fn partition(&self, record: &PartitionRecord) -> Option<Partition<'_>> {
        self.image()
            .topic_by_id(record.topic_id)?
            .partition(PartitionId(record.partition_id))
    }

    pub(super) fn set_partition(
        &mut self,
        name: &str,
        mut new: PartitionRecord,
    ) -> anyhow::Result<()> {
        let topic_id = new.topic_id;
        if self.image().topic_by_id(topic_id).is_none() {
            self.remove_named(name)?;
            self.add(TopicRecord {
                name: name.to_owned(),
                topic_id,
                ..Default::default()
            })?;
        }

        let Some(old) = self.partition(&new) else {
            return self.add(new);
        };
        for change in changes(old, &new) {
            self.add(change)?;
        }

        // Later queries about the partition need its exact leader epoch. A change record raises the
        // epoch only by one, so after a larger jump the whole partition is written again.
        let changed = self.partition(&new);
        match changed.filter(|changed| changed.leader_epoch() != new.leader_epoch) {
            Some(changed) => {
                new.partition_epoch = changed.partition_epoch();
                self.add(new)
            }
            None => Ok(()),
        }
    }

    /// Makes `values` the only configs of the resource. Returns whether that changes any.
    pub(super) fn set_settings(
        &mut self,
        resource: &ConfigResource,
        mut values: BTreeMap<String, Option<String>>,
    ) -> anyhow::Result<bool> {
        let known = self.image().config(resource).into_iter();
        for (key, old) in known.flat_map(|all| all.iter()) {
            match values.get(key) {
                Some(new) if new.as_deref() == Some(old) => drop(values.remove(key)),
                Some(_) => {}
                None => drop(values.insert(key.to_owned(), None)),
            }
        }

        let has_changed = !values.is_empty();
        for (name, value) in values {
            self.add(ConfigRecord {
                resource_type: resource.kind,
                resource_name: resource.name.clone(),
                name,
                value,
                ..Default::default()
            })?;
        }
        Ok(has_changed)
    }

    /// Replaces the ACLs, and returns whether any has changed. Brokers do not report the ids of
    /// ACLs, so each new ACL gets the next number.
    pub(super) fn set_acls(
        &mut self,
        listed: Vec<AccessControlEntryRecord>,
    ) -> anyhow::Result<bool> {
        let key = |acl: &AccessControlEntryRecord| {
            let kinds = [
                acl.resource_type,
                acl.pattern_type,
                acl.operation,
                acl.permission_type,
            ];
            let names = [&acl.resource_name, &acl.principal, &acl.host];
            (kinds, names.map(String::clone))
        };
        let known = self.image().acls().by_id().iter();
        let mut gone = BTreeMap::from_iter(known.map(|(id, acl)| (key(&acl.record(*id)), *id)));
        let newest = gone.values().map(Uuid::as_u128).max().unwrap_or_default();

        let mut last = newest;
        for (key, acl) in BTreeMap::from_iter(listed.into_iter().map(|acl| (key(&acl), acl))) {
            if gone.remove(&key).is_none() {
                last += 1;
                self.add(AccessControlEntryRecord {
                    id: Uuid::from_u128(last),
                    ..acl
                })?;
            }
        }

        let has_changed = last > newest || !gone.is_empty();
        for id in gone.into_values() {
            self.add(RemoveAccessControlEntryRecord {
                id,
                ..Default::default()
            })?;
        }
        Ok(has_changed)
    }
}

/// The records that turn `old` into `new`. A new leader may have joined the ISR between two
/// readings. The ISR then changes first, because one record would look like an unclean election.
fn changes(old: Partition<'_>, new: &PartitionRecord) -> Vec<PartitionChangeRecord> {
    let differing = |old: &[i32], new: &[i32]| (old != new).then(|| new.to_vec());
    let nothing = PartitionChangeRecord {
        topic_id: new.topic_id,
        partition_id: new.partition_id,
        ..Default::default()
    };

    let has_moved = old.replicas() != new.replicas || old.directories()[..] != new.directories[..];
    let is_elected = old.leader() != new.leader || old.leader_epoch() != new.leader_epoch;
    let leader = if is_elected {
        new.leader
    } else {
        nothing.leader
    };

    let elr = new.eligible_leader_replicas.as_deref().unwrap_or_default();
    let last_known_elr = new.last_known_elr.as_deref().unwrap_or_default();
    let lists = PartitionChangeRecord {
        isr: differing(old.isr(), &new.isr),
        replicas: differing(old.replicas(), &new.replicas),
        directories: has_moved.then(|| new.directories.clone()),
        adding_replicas: differing(old.adding(), &new.adding_replicas),
        removing_replicas: differing(old.removing(), &new.removing_replicas),
        eligible_leader_replicas: differing(old.elr(), elr),
        last_known_elr: differing(old.last_known_elr(), last_known_elr),
        ..nothing.clone()
    };

    if !is_elected && lists == nothing {
        Vec::new()
    } else if leader >= 0 && !old.isr().contains(&leader) {
        vec![lists, PartitionChangeRecord { leader, ..nothing }]
    } else {
        vec![PartitionChangeRecord { leader, ..lists }]
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::ids::DIR_UNASSIGNED;

    use super::*;

    #[test]
    fn records_lead_to_the_listed_state_and_a_repetition_adds_none() {
        let mut draft = Draft::new(Image::empty(), true);
        for (id, replicas, isr, leader, leader_epoch, expected) in [
            (7, vec![1, 2], vec![1, 2], 1, 0, 2),
            (7, vec![1, 2], vec![2], 2, 1, 1),
            // A leader from outside the last ISR, several elections later.
            (7, vec![1, 2], vec![1], 1, 5, 3),
            (7, vec![1, 2, 3], vec![1], -1, 6, 1),
            // The topic was deleted and created again.
            (8, vec![3], vec![3], 3, 0, 3),
        ] {
            let (topic_id, directories) =
                (Uuid::from_u128(id), vec![DIR_UNASSIGNED; replicas.len()]);
            let listed = PartitionRecord {
                topic_id,
                partition_id: 0,
                replicas,
                isr,
                leader,
                leader_epoch,
                directories,
                ..Default::default()
            };
            for count in [expected, 0] {
                draft.set_partition("orders", listed.clone()).unwrap();
                assert_eq!(
                    draft.records.replace(Vec::new()).unwrap().len(),
                    count,
                    "{listed:?}"
                );
            }
            let state = draft.partition(&listed).unwrap();
            assert_eq!(
                (state.leader(), state.leader_epoch()),
                (leader, leader_epoch)
            );
            assert_eq!(
                [state.replicas(), state.isr()],
                [&listed.replicas, &listed.isr]
            );
        }
    }
}
