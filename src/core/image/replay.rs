//! Replays records: the only code that changes an image.
//!
//! Records are applied by the rules on which the Java controller and Kafka's metadata image agree.
//! An invalid record, for example with an unknown topic id or an old broker epoch, is a
//! [`ReplayFault`] and leaves the image unchanged. The caller must stop if the record is committed.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use super::brokers::{Broker, FeatureRange, sort_directories, unique_endpoints};
use super::controllers::Controller;
use super::{DelegationToken, Image, QuotaEntity, QuotaValues, Transaction, ZkMigration, configs};
use crate::records::{
    BeginTransactionRecord, BrokerRegistrationChangeRecord, ClientQuotaRecord, ConfigRecord,
    DelegationTokenRecord, Endpoint, FeatureLevelRecord, ProducerIdsRecord, Record,
    RegisterBrokerRecord, RegisterControllerRecord, RemoveUserScramCredentialRecord,
    SupportedFeature, UnregisterBrokerRecord, UserScramCredentialRecord, ZkMigrationStateRecord,
};
use crate::types::features::{Feature, KRAFT_VERSION, METADATA_VERSION, MetadataVersion};
use crate::types::{BrokerEpoch, NodeId, Offset};

/// Why a record is invalid for an image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayFault {
    /// A field has an invalid value.
    #[error("{record} with {field} {value}")]
    InvalidValue {
        /// The name of the record's type.
        record: &'static str,
        /// The name of the field.
        field: &'static str,
        /// The invalid value.
        value: i64,
    },
    /// The epoch of a broker differs from its registration.
    #[error("broker {id} is registered with epoch {registered}, the record has {record}")]
    BrokerEpochMismatch {
        /// The id of the broker.
        id: NodeId,
        /// The epoch of the broker's registration.
        registered: BrokerEpoch,
        /// The epoch in the record.
        record: BrokerEpoch,
    },
    /// A partition has different numbers of replicas and directories.
    #[error("{replicas} replicas with {directories} directories")]
    DirectoriesMismatch {
        /// The number of replicas.
        replicas: usize,
        /// The number of directories.
        directories: usize,
    },
    /// A feature or level is unknown to this release.
    #[error("{}", describe_unknown_feature(name, *level))]
    FeatureLevelUnknown {
        /// The name of the feature.
        name: String,
        /// The level that the record sets.
        level: i16,
    },
    /// The registration of the node with this id has a listener without a name.
    #[error("node {0} with a listener without a name")]
    ListenerUnnamed(NodeId),
    /// A transaction ends or aborts while none is open.
    #[error("end of a transaction that never began")]
    NoTransaction,
    /// The next producer id is not larger than the current one.
    #[error("next producer id {record} is not above {known}")]
    ProducerIdsNotRising {
        /// The next producer id in the image.
        known: i64,
        /// The next producer id in the record.
        record: i64,
    },
    /// A topic with this id already exists.
    #[error("a topic with id {0} already exists")]
    TopicIdTaken(Uuid),
    /// A topic with this name already exists.
    #[error("a topic named {0:?} already exists")]
    TopicNameTaken(String),
    /// A transaction begins while an earlier transaction, which began at this offset, is still
    /// open.
    #[error("begin of a transaction inside the one of offset {0}")]
    TransactionOpen(Offset),
    /// No access control entry has this id.
    #[error("no ACL has id {0}")]
    UnknownAcl(Uuid),
    /// No broker has this id.
    #[error("no broker has id {0}")]
    UnknownBroker(NodeId),
    /// No controller has this id.
    #[error("no controller has id {0}")]
    UnknownController(NodeId),
    /// The topic has no partition with this index.
    #[error("topic {0} has no partition {1}")]
    UnknownPartition(Uuid, i32),
    /// The user has no credential of this mechanism.
    #[error("user {0:?} has no credential of mechanism {1}")]
    UnknownScram(String, i8),
    /// No topic has this id.
    #[error("no topic has id {0}")]
    UnknownTopic(Uuid),
    /// No topic has this name.
    #[error("no topic is named {0:?}")]
    UnknownTopicName(String),
}

fn describe_unknown_feature(name: &str, level: i16) -> String {
    if name.starts_with("confluent.") {
        format!("feature {name} of Confluent Server, whose clusters kraftd does not support")
    } else {
        format!("feature {name} at the unknown level {level}")
    }
}

impl Image {
    /// Replays the record at `offset` (for snapshots, the last offset that the snapshot contains).
    ///
    /// # Errors
    /// The record is invalid for this image, which then stays unchanged.
    pub fn replay(&mut self, record: &Record, offset: Offset) -> Result<(), ReplayFault> {
        match record {
            Record::RegisterBroker(record) => self.register_broker(record, offset)?,
            Record::UnregisterBroker(record) => self.unregister_broker(record)?,
            Record::Topic(record) => self.add_topic(record)?,
            Record::Partition(record) => self.set_partition(record)?,
            Record::Config(record) => self.set_config(record),
            Record::PartitionChange(record) => self.change_partition(record)?,
            Record::FenceBroker(record) => {
                self.change_broker(record.id, record.epoch, |broker| broker.fenced = true)?;
            }
            Record::UnfenceBroker(record) => {
                self.change_broker(record.id, record.epoch, |broker| broker.fenced = false)?;
            }
            Record::RemoveTopic(record) => self.remove_topic(record.topic_id)?,
            Record::DelegationToken(record) => self.set_token(record),
            Record::UserScramCredential(record) => self.set_scram(record),
            Record::FeatureLevel(record) => self.set_feature(record)?,
            Record::ClientQuota(record) => self.set_quota(record),
            Record::ProducerIds(record) => self.set_producer_ids(record)?,
            Record::BrokerRegistrationChange(record) => self.change_registration(record)?,
            Record::AccessControlEntry(record) => self.acls.insert(record.id, record.into()),
            Record::RemoveAccessControlEntry(record) => self.remove_acl(record.id)?,
            Record::NoOp(_) => {}
            Record::ZkMigrationState(record) => self.set_zk_migration(record)?,
            Record::RemoveUserScramCredential(record) => self.remove_scram(record)?,
            Record::BeginTransaction(record) => self.begin_transaction(record, offset)?,
            Record::EndTransaction(_) => {
                self.transaction.take().ok_or(ReplayFault::NoTransaction)?;
            }
            Record::AbortTransaction(_) => {
                let transaction = self.transaction.take().ok_or(ReplayFault::NoTransaction)?;
                *self = transaction.image_before.clone();
            }
            Record::RemoveDelegationToken(record) => {
                self.tokens.remove(&record.token_id);
            }
            Record::RegisterController(record) => self.register_controller(record)?,
            Record::ClearElr(record) => self.clear_elr(&record.topic_name)?,
            Record::UnregisterController(record) => {
                self.unregister_controller(NodeId(record.controller_id))?;
            }
        }

        self.has_omitted_fields |= record.has_foreign_fields();
        self.assert_counts_agree();
        Ok(())
    }

    fn register_broker(
        &mut self,
        record: &RegisterBrokerRecord,
        offset: Offset,
    ) -> Result<(), ReplayFault> {
        let id = NodeId(record.broker_id);
        let mut directories = record.log_dirs.clone();
        sort_directories(&mut directories);
        let broker = Broker {
            id,
            epoch: BrokerEpoch(record.broker_epoch),
            incarnation: record.incarnation_id,
            endpoints: checked_endpoints(id, "REGISTER_BROKER_RECORD", &record.end_points)?,
            features: feature_ranges(&record.features),
            rack: record.rack.clone(),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            is_migrating: record.is_migrating_zk_broker,
            directories,
            cordoned_directories: record.cordoned_log_dirs.clone(),
        };

        self.index_directories(id, &broker.directories);
        Arc::make_mut(&mut self.brokers).insert(id, Arc::new(broker));
        Arc::make_mut(&mut self.registered_at).insert(id, offset);
        Ok(())
    }

    fn unregister_broker(&mut self, record: &UnregisterBrokerRecord) -> Result<(), ReplayFault> {
        let id = NodeId(record.broker_id);
        self.check_broker(id, BrokerEpoch(record.broker_epoch))?;
        self.index_directories(id, &[]);
        Arc::make_mut(&mut self.brokers).remove(&id);
        Arc::make_mut(&mut self.registered_at).remove(&id);
        Ok(())
    }

    /// Updates `directory_owners`, before broker `id` gets these directories.
    fn index_directories(&mut self, id: NodeId, directories: &[Uuid]) {
        let owners = Arc::make_mut(&mut self.directory_owners);
        for old in self
            .brokers
            .get(&id)
            .iter()
            .flat_map(|old| &old.directories)
        {
            owners.remove(&(*old, id));
        }
        owners.extend(directories.iter().map(|directory| (*directory, id)));
    }

    /// Checks that the broker is registered with this epoch.
    fn check_broker(&self, id: NodeId, epoch: BrokerEpoch) -> Result<(), ReplayFault> {
        let broker = self.broker(id).ok_or(ReplayFault::UnknownBroker(id))?;
        if broker.epoch == epoch {
            return Ok(());
        }
        Err(ReplayFault::BrokerEpochMismatch {
            id,
            registered: broker.epoch,
            record: epoch,
        })
    }

    /// Applies `change` to the registration of a broker, which must have this epoch.
    fn change_broker(
        &mut self,
        id: i32,
        epoch: i64,
        change: impl FnOnce(&mut Broker),
    ) -> Result<(), ReplayFault> {
        let id = NodeId(id);
        self.check_broker(id, BrokerEpoch(epoch))?;
        let broker = Arc::make_mut(&mut self.brokers).get_mut(&id);
        change(Arc::make_mut(broker.expect("checked above")));
        Ok(())
    }

    fn change_registration(
        &mut self,
        record: &BrokerRegistrationChangeRecord,
    ) -> Result<(), ReplayFault> {
        let invalid_value_error = |field, value: i8| ReplayFault::InvalidValue {
            record: "BROKER_REGISTRATION_CHANGE_RECORD",
            field,
            value: i64::from(value),
        };

        // In `fenced` and `in_controlled_shutdown`, 0 means no change.
        let fenced = match record.fenced {
            0 => None,
            1 => Some(true),
            -1 => Some(false),
            other => return Err(invalid_value_error("fenced", other)),
        };
        let begins_shutdown = match record.in_controlled_shutdown {
            0 => false,
            1 => true,
            other => return Err(invalid_value_error("inControlledShutdown", other)),
        };

        if !record.log_dirs.is_empty() {
            let id = NodeId(record.broker_id);
            self.check_broker(id, BrokerEpoch(record.broker_epoch))?;
            self.index_directories(id, &record.log_dirs);
        }
        self.change_broker(record.broker_id, record.broker_epoch, |broker| {
            broker.fenced = fenced.unwrap_or(broker.fenced);
            broker.in_controlled_shutdown |= begins_shutdown;
            if !record.log_dirs.is_empty() {
                broker.directories.clone_from(&record.log_dirs);
                sort_directories(&mut broker.directories);
            }
            if record.cordoned_log_dirs.is_some() {
                broker
                    .cordoned_directories
                    .clone_from(&record.cordoned_log_dirs);
            }
        })
    }

    fn register_controller(
        &mut self,
        record: &RegisterControllerRecord,
    ) -> Result<(), ReplayFault> {
        let id = NodeId(record.controller_id);
        let controller = Controller {
            id,
            incarnation: record.incarnation_id,
            zk_migration_ready: record.zk_migration_ready,
            endpoints: checked_endpoints(id, "REGISTER_CONTROLLER_RECORD", &record.end_points)?,
            features: feature_ranges(&record.features),
        };
        Arc::make_mut(&mut self.controllers).insert(id, controller);
        Ok(())
    }

    fn unregister_controller(&mut self, id: NodeId) -> Result<(), ReplayFault> {
        if !self.controllers.contains_key(&id) {
            return Err(ReplayFault::UnknownController(id));
        }
        Arc::make_mut(&mut self.controllers).remove(&id);
        Ok(())
    }

    /// Sets or deletes a config. The resource name is not validated, because the Java controller
    /// also accepts broker ids in non-ASCII digits.
    fn set_config(&mut self, record: &ConfigRecord) {
        let resource_type = record.resource_type;
        let name = record.resource_name.as_str();
        let topic_slot = match resource_type {
            configs::TOPIC => self.topics.slot_by_name(name),
            _ => None,
        };

        // Get the resource's name and current configs. For an existing topic, take both from the
        // topic: that avoids allocating the name again and searching the config map.
        let topic = topic_slot.and_then(|slot| self.topics.topic_in_slot(slot));
        let name_and_configs = match topic {
            Some(topic) => (Arc::clone(&topic.name), topic.config.clone()),
            None => (
                Arc::from(name),
                self.configs.get(resource_type, name).cloned(),
            ),
        };

        let new_configs = (self.configs).set(
            resource_type,
            name_and_configs,
            &record.name,
            record.value.as_deref(),
        );
        if let Some(slot) = topic_slot {
            self.topics.set_config(slot, new_configs);
        }
    }

    fn set_feature(&mut self, record: &FeatureLevelRecord) -> Result<(), ReplayFault> {
        let name = &record.name;
        let level = record.feature_level;
        let unknown_level_error = || ReplayFault::FeatureLevelUnknown {
            name: name.clone(),
            level,
        };

        if name == METADATA_VERSION {
            let version = MetadataVersion::from_level(level).ok_or_else(unknown_level_error)?;
            Arc::make_mut(&mut self.features).metadata_version = Some(version);
            return Ok(());
        }

        // An unknown level is an error, because later records may depend on it.
        if level != 0 && Feature::by_name(name).is_none_or(|feature| feature.at(level).is_none()) {
            return Err(unknown_level_error());
        }

        if name == KRAFT_VERSION {
            // Kafka ignores this record too: kraft.version is stored in control records.
        } else if level == 0 {
            Arc::make_mut(&mut self.features).other_levels.remove(name);
        } else {
            let other_levels = &mut Arc::make_mut(&mut self.features).other_levels;
            other_levels.insert(name.clone(), level);
        }
        Ok(())
    }

    fn set_quota(&mut self, record: &ClientQuotaRecord) {
        let entity = QuotaEntity::from(record);
        match self.quotas.get_mut(&entity) {
            Some(values) if record.remove => {
                values.remove(&record.key);
                if values.is_empty() {
                    self.quotas.remove(&entity);
                }
            }
            Some(values) => {
                values.insert(record.key.clone(), record.value);
            }
            None if record.remove => {}
            None => {
                let values = QuotaValues::from_iter([(record.key.clone(), record.value)]);
                self.quotas.insert(entity, values);
            }
        }
    }

    fn set_producer_ids(&mut self, record: &ProducerIdsRecord) -> Result<(), ReplayFault> {
        let new_next_id = record.next_producer_id;
        if let Some(current_next_id) = self.next_producer_id
            && new_next_id <= current_next_id
        {
            return Err(ReplayFault::ProducerIdsNotRising {
                known: current_next_id,
                record: new_next_id,
            });
        }
        self.next_producer_id = Some(new_next_id);
        Ok(())
    }

    fn remove_acl(&mut self, id: Uuid) -> Result<(), ReplayFault> {
        if self.acls.remove(id) {
            Ok(())
        } else {
            Err(ReplayFault::UnknownAcl(id))
        }
    }

    fn set_scram(&mut self, record: &UserScramCredentialRecord) {
        let key = (record.name.clone(), record.mechanism);
        self.scram.insert(key, record.into());
    }

    fn remove_scram(
        &mut self,
        record: &RemoveUserScramCredentialRecord,
    ) -> Result<(), ReplayFault> {
        let key = (record.name.clone(), record.mechanism);
        match self.scram.remove(&key) {
            Some(_) => Ok(()),
            None => Err(ReplayFault::UnknownScram(key.0, key.1)),
        }
    }

    fn set_token(&mut self, record: &DelegationTokenRecord) {
        let token = DelegationToken::from(record);
        self.tokens.insert(record.token_id.clone(), Arc::new(token));
    }

    fn set_zk_migration(&mut self, record: &ZkMigrationStateRecord) -> Result<(), ReplayFault> {
        self.zk_migration = match record.zk_migration_state {
            0 | 3 => ZkMigration::Done,
            1 => ZkMigration::Running,
            2 => ZkMigration::Waiting,
            other => {
                return Err(ReplayFault::InvalidValue {
                    record: "ZK_MIGRATION_STATE_RECORD",
                    field: "zkMigrationState",
                    value: i64::from(other),
                });
            }
        };
        Ok(())
    }

    fn begin_transaction(
        &mut self,
        record: &BeginTransactionRecord,
        offset: Offset,
    ) -> Result<(), ReplayFault> {
        if let Some(begin_offset) = self.open_transaction() {
            return Err(ReplayFault::TransactionOpen(begin_offset));
        }
        self.transaction = Some(Arc::new(Transaction {
            name: record.name.clone(),
            begin_offset: offset,
            image_before: self.clone(),
        }));
        Ok(())
    }
}

fn checked_endpoints(
    id: NodeId,
    record_name: &'static str,
    endpoints: &[Endpoint],
) -> Result<Vec<Endpoint>, ReplayFault> {
    unique_endpoints(endpoints).map_err(|endpoint| match endpoint.name.as_str() {
        "" => ReplayFault::ListenerUnnamed(id),
        _ => ReplayFault::InvalidValue {
            record: record_name,
            field: "securityProtocol",
            value: i64::from(endpoint.security_protocol),
        },
    })
}

fn feature_ranges(features: &[SupportedFeature]) -> BTreeMap<String, FeatureRange> {
    let features = features.iter().map(|feature| {
        let range = (feature.min_supported_version, feature.max_supported_version);
        (feature.name.clone(), range)
    });
    features.collect()
}
