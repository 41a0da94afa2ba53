//! Infers from the records of a decision which request has caused them.

use kafka_protocol::messages as km;
use kafka_protocol::messages::BrokerHeartbeatRequest;
use km::{BrokerId, TopicName};

use super::logged::{LoggedRecord, changed_partition};
use crate::controller::configs::own;
use crate::controller::partitions::partition_change::NO_LEADER_CHANGE;
use crate::controller::protections::ProtectionPolicy;
use crate::controller::topics::leftovers;
use crate::controller::{Request, text};
use crate::image::{Image, Partition, configs};
use crate::keys::SICK_BROKERS;
use crate::records::{
    BrokerRegistrationChangeRecord, ConfigRecord, PartitionChangeRecord, Record,
    RegisterBrokerRecord, VersionedRecord,
};
use crate::types::{NodeId, Offset, PartitionId, Uuid};

// The reasons that the report gives for decisions that cannot be compared.
pub(super) const CUT_SHORT_REASON: &str =
    "the decision's records are cut off by a leader change or by the end of the log";
pub(super) const RANDOM_PLACEMENT_REASON: &str = "replica placement is random";
pub(super) const UNKNOWN_CAUSE_REASON: &str = "the log does not show the cause";
const SICK_BROKER_REASON: &str = "the log does not contain the evidence that a broker was sick";
const NOT_REHEARSED_REASON: &str =
    "ACLs, quotas, credentials, features and controllers are not rehearsed";

/// A request with its API version.
pub(super) type VersionedRequest = (i16, Request);

/// The kind of request or event for which a controller wrote records. The numbers are broker ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DecisionCause {
    Fence(i32),
    Unfence(i32),
    ShutDown(i32),
    Register(i32),
    Unregister(i32),
    LoseDirectories(i32),
    AlterIsr,
    Reassign,
    Elect,
    AssignDirectory(i32, Uuid),
    CreateTopic,
    DeleteTopic,
    Configure,
}

/// Whether the log has no `metadata.version` yet. If so, the records so far are bootstrap records,
/// which no request has caused.
pub(super) fn is_bootstrap(image: &Image) -> bool {
    image
        .without_open_transaction()
        .features()
        .metadata_version()
        .is_none()
}

/// Whether the change moves leadership away from a broker that is listed as sick, or to such a
/// broker to test whether it has recovered.
fn moves_sick_leader(image: &Image, change: &PartitionChangeRecord) -> bool {
    let sick_brokers = ProtectionPolicy::sick_brokers(image);
    change.leader >= 0
        && changed_partition(image, change).is_some_and(|old| {
            sick_brokers.contains(old.leader()) || sick_brokers.contains(change.leader)
        })
}

/// Whether `next_record` belongs to the same decision as the `earlier_records`. This is always true
/// for consecutive partition changes, although they may turn out to be separate decisions.
pub(super) fn continues_decision(
    earlier_records: &[LoggedRecord],
    next_record: &Record,
    batch_start: Offset,
) -> bool {
    let Some(first) = earlier_records.first() else {
        return false;
    };

    // A new topic is a TopicRecord, then its configs, and then its partitions.
    let follows_partition = earlier_records
        .last()
        .is_some_and(|last| matches!(last.record(), Record::Partition(_)));
    match (first.record(), next_record) {
        (Record::PartitionChange(_), Record::PartitionChange(_)) => true,
        (Record::Topic(topic), Record::Partition(partition)) => {
            partition.topic_id == topic.topic_id
        }
        (Record::Topic(topic), Record::Config(config)) => {
            !follows_partition
                && config.resource_type == configs::TOPIC
                && config.resource_name == topic.name
        }
        (Record::Topic(_), Record::ClearElr(_)) => !follows_partition,
        (Record::Partition(first_partition), Record::Partition(partition)) => {
            partition.topic_id == first_partition.topic_id
        }
        // The records of one config request are in one batch, and set each config of a resource
        // only once.
        (Record::Config(first_config), Record::Config(config)) => {
            first_config.resource_type == config.resource_type
                && first_config.resource_name == config.resource_name
                && first.offset >= batch_start
                && !configs_in(earlier_records).any(|other| other.name == config.name)
        }
        _ => false,
    }
}

/// Makes the `kraftd_records` of a decision comparable with its `logged_records`. It copies from
/// the log what a controller is free to choose: topic ids, broker epochs and the order of configs.
/// It drops the records and fields that kraftd adds only to work around the behavior of brokers.
pub(super) fn normalize(
    mut kraftd_records: Vec<VersionedRecord>,
    logged_records: &[LoggedRecord],
) -> Vec<VersionedRecord> {
    let first_logged_record = logged_records[0].record();
    for versioned in &mut kraftd_records {
        match (&mut versioned.record, first_logged_record) {
            (Record::Topic(topic), Record::Topic(logged)) => topic.topic_id = logged.topic_id,
            (Record::Partition(partition), Record::Topic(logged)) => {
                partition.topic_id = logged.topic_id
            }
            (Record::RegisterBroker(broker), Record::RegisterBroker(logged)) => {
                broker.broker_epoch = logged.broker_epoch;
            }
            // kraftd repeats unchanged directories in an ISR change, so that a broker reports the
            // directory of a new replica. The Java controller does not.
            (Record::PartitionChange(change), Record::PartitionChange(logged))
                if change.replicas.is_none()
                    && logged.directories.is_none()
                    && change.isr.is_some() =>
            {
                change.directories = None;
            }
            _ => {}
        }
    }

    kraftd_records.retain(|versioned| match (first_logged_record, &versioned.record) {
        // A request writes its ClearElrRecords after the configs of all its resources. The log does
        // not show where a request ends, so these records are not compared.
        (Record::Config(_), Record::ClearElr(_)) => false,
        // Only kraftd deletes the configs of a deleted topic one by one.
        (Record::Topic(_) | Record::RemoveTopic(_), Record::Config(config)) => {
            config.value.is_some()
        }
        _ => true,
    });

    let is_config = |versioned: &VersionedRecord| matches!(versioned.record, Record::Config(_));
    for config_records in kraftd_records.chunk_by_mut(|a, b| is_config(a) && is_config(b)) {
        config_records.sort_by_key(|versioned| match &versioned.record {
            Record::Config(config) => {
                configs_in(logged_records).position(|logged| logged.name == config.name)
            }
            _ => None,
        });
    }
    kraftd_records
}

impl DecisionCause {
    /// The cause of a record that changes a broker's registration, or `None` for any other record.
    pub(super) fn of_broker_record(record: &Record) -> Option<Self> {
        Some(match record {
            Record::RegisterBroker(broker) => Self::Register(broker.broker_id),
            Record::UnregisterBroker(broker) => Self::Unregister(broker.broker_id),
            Record::BrokerRegistrationChange(change) => match change.fenced {
                1 => Self::Fence(change.broker_id),
                -1 => Self::Unfence(change.broker_id),
                _ if change.in_controlled_shutdown == 1 => Self::ShutDown(change.broker_id),
                _ if !change.log_dirs.is_empty() => Self::LoseDirectories(change.broker_id),
                _ => return None,
            },
            _ => return None,
        })
    }

    /// Infers the cause of the records of one decision. `Err(Some(reason))` says why the records
    /// cannot be compared. `Err(None)` means that they are ignored, as bootstrap records are.
    pub(super) fn of(
        image: &Image,
        records: &[LoggedRecord],
    ) -> Result<Self, Option<&'static str>> {
        let first = records[0].record();

        match first {
            _ if is_bootstrap(image) || first.is_transaction_mark() => Err(None),
            Record::ProducerIds(_) | Record::ClearElr(_) => Err(None),
            _ if leftovers::is_config_removal(image, first) => Err(None),
            _ if image.open_transaction().is_some() => Err(Some("they are inside a transaction")),
            Record::PartitionChange(change) if moves_sick_leader(image, change) => {
                Err(Some(SICK_BROKER_REASON))
            }
            Record::Config(config) if config.name == SICK_BROKERS => Err(Some(SICK_BROKER_REASON)),
            Record::PartitionChange(change) => {
                let old = changed_partition(image, change);
                old.and_then(|old| Self::of_partition_change(old, change))
                    .ok_or(Some(UNKNOWN_CAUSE_REASON))
            }
            Record::Topic(_) if records.len() == 1 => Err(Some(CUT_SHORT_REASON)),
            Record::Topic(_) => Ok(Self::CreateTopic),
            Record::Partition(_) => Err(Some(RANDOM_PLACEMENT_REASON)),
            Record::RemoveTopic(_) => Ok(Self::DeleteTopic),
            Record::Config(_)
                if configs_in(records)
                    .any(|config| own::uses_placeholder_broker(image, &config.name)) =>
            {
                Err(Some("kraftd stores kraftd-specific configs separately"))
            }
            Record::Config(_) => Ok(Self::Configure),
            _ => Err(Some(NOT_REHEARSED_REASON)),
        }
    }

    /// Infers the cause of a partition change that is not part of a decision about a broker.
    fn of_partition_change(old: Partition<'_>, change: &PartitionChangeRecord) -> Option<Self> {
        let has_other_leader = ![NO_LEADER_CHANGE, old.leader()].contains(&change.leader);
        let loses_leader = change
            .isr
            .as_ref()
            .is_some_and(|isr| !isr.contains(&old.leader()));

        if change.replicas.is_some()
            || change.adding_replicas.is_some()
            || change.removing_replicas.is_some()
        {
            Some(Self::Reassign)
        } else if let Some(directories) = &change.directories
            && directories[..] != old.directories()[..]
        {
            let mut assignments = old.replicas().iter().zip(directories);
            let (broker, directory) =
                assignments.find(|(id, new)| old.directory_of(**id) != Some(**new))?;
            Some(Self::AssignDirectory(*broker, *directory))
        } else if has_other_leader {
            let is_election = change.leader >= 0 && (old.leader() < 0 || !loses_leader);
            is_election.then_some(Self::Elect)
        } else {
            let is_isr_report = change.isr.is_some()
                || change.eligible_leader_replicas.is_some()
                || change.leader_recovery_state >= 0;
            (is_isr_report && old.leader() >= 0).then_some(Self::AlterIsr)
        }
    }

    /// Whether the record that changes the broker's registration precedes the partition changes of
    /// the same decision.
    pub(super) const fn has_broker_record_first(self) -> bool {
        matches!(self, Self::Unfence(_) | Self::ShutDown(_))
    }

    /// Whether this decision can include a partition change that the log has before the record that
    /// changes the broker's registration.
    pub(super) fn may_include_earlier_change(self, change: &PartitionChangeRecord) -> bool {
        match self {
            Self::Register(id) if change.leader == id => true,
            Self::Fence(id)
            | Self::Register(id)
            | Self::Unregister(id)
            | Self::LoseDirectories(id) => change.isr.as_ref().is_none_or(|isr| !isr.contains(&id)),
            _ => false,
        }
    }

    /// Whether a partition change must have been caused by a separate request. That is so if it
    /// moves a replica to another directory, or changes the ISR in another way than by removing
    /// this decision's broker.
    pub(super) fn excludes_change(self, image: &Image, change: &PartitionChangeRecord) -> bool {
        let Some(old) = changed_partition(image, change) else {
            return false;
        };
        match (Self::of_partition_change(old, change), &change.isr) {
            (Some(Self::AssignDirectory(..)), _) => true,
            (Some(Self::AlterIsr), Some(isr)) => {
                let remaining_isr = old
                    .isr()
                    .iter()
                    .filter(|id| Some(**id) != self.leaving_broker());
                remaining_isr.ne(isr)
            }
            _ => false,
        }
    }

    /// The broker that leaves its ISRs in this decision, if there is one.
    const fn leaving_broker(self) -> Option<i32> {
        match self {
            Self::Fence(id)
            | Self::ShutDown(id)
            | Self::Register(id)
            | Self::Unregister(id)
            | Self::LoseDirectories(id) => Some(id),
            _ => None,
        }
    }

    /// Whether a partition change belongs to this decision about a broker, even if kraftd would not
    /// make the change. It does if it takes the leadership, ISR or ELR membership from a leaving
    /// broker, or elects a returning broker for a leaderless partition.
    pub(super) fn explains_change(
        self,
        old: Partition<'_>,
        change: &PartitionChangeRecord,
    ) -> bool {
        let is_removed = |id| {
            let isr_and_elr = [
                (old.isr(), &change.isr),
                (old.elr(), &change.eligible_leader_replicas),
            ];
            let lacks_broker = |new: &Vec<i32>| !new.contains(&id);
            (old.leader() == id && change.leader == -1)
                || isr_and_elr
                    .iter()
                    .any(|(old, new)| old.contains(&id) && new.as_ref().is_some_and(lacks_broker))
        };

        match self {
            Self::Unfence(id) | Self::Register(id) if change.leader == id => old.leader() < 0,
            _ => self.leaving_broker().is_some_and(is_removed),
        }
    }

    /// The requests that can have caused the records, the most likely one first.
    pub(super) fn candidate_requests(
        self,
        image: &Image,
        records: &[LoggedRecord],
    ) -> Vec<VersionedRequest> {
        match (self, records[0].record()) {
            (_, Record::BrokerRegistrationChange(change)) => vec![heartbeat_request(image, change)],
            // The log does not say whether the last shutdown was clean, so both cases are tried.
            (_, Record::RegisterBroker(broker)) => {
                let previous_epochs = [broker_epoch(image, broker.broker_id), -1];
                Vec::from(previous_epochs.map(|epoch| registration_request(broker, epoch)))
            }
            (Self::Unregister(id), _) => {
                let request = km::UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
                vec![(0, Request::UnregisterBroker(request))]
            }
            (_, Record::PartitionChange(change)) => self.partition_requests(image, change),
            (_, Record::Topic(topic)) => vec![create_topic_request(&topic.name, records)],
            (_, Record::RemoveTopic(removal)) => {
                let topic = km::delete_topics_request::DeleteTopicState::default();
                let topic = topic.with_name(None).with_topic_id(removal.topic_id);
                let request = km::DeleteTopicsRequest::default().with_topics(vec![topic]);
                vec![(6, Request::DeleteTopics(request))]
            }
            (_, Record::Config(config)) => vec![alter_configs_request(config, records)],
            _ => Vec::new(),
        }
    }

    /// The requests that can have caused a single partition change, the most likely one first.
    fn partition_requests(
        self,
        image: &Image,
        change: &PartitionChangeRecord,
    ) -> Vec<VersionedRequest> {
        let found = image.partition(change.topic_id, PartitionId(change.partition_id));
        let found = found.expect("the change has a cause");
        let old = found.state;
        let topic_name = || TopicName(text(found.topic.name()));
        let isr = change.isr.as_deref().unwrap_or_else(|| old.isr());
        let isr_change_request = |isr: &[i32]| {
            alter_partition_request(old, change, isr, broker_epoch(image, old.leader()))
        };

        match self {
            Self::AssignDirectory(id, directory) => {
                vec![assign_directory_request(
                    change,
                    id,
                    broker_epoch(image, id),
                    directory,
                )]
            }
            Self::Elect => vec![election_request(
                topic_name(),
                change.partition_id,
                old.leader() < 0,
            )],
            Self::Reassign => {
                let replicas = change.replicas.as_deref().unwrap_or_else(|| old.replicas());
                let removing = change
                    .removing_replicas
                    .as_deref()
                    .unwrap_or_else(|| old.removing());
                let target = replicas.iter().filter(|id| !removing.contains(id));
                let request_for_target =
                    |target| reassignment_request(topic_name(), change.partition_id, target);
                let start_request =
                    request_for_target(Some(target.copied().map(BrokerId).collect()));
                if !old.reassigning() {
                    return vec![start_request];
                }

                // A running reassignment usually ends with an ISR change: the leader reports the
                // last added replica while those to be removed are still in the ISR.
                let mut requests = Vec::new();
                if old.leader() >= 0 {
                    let leaving_replicas =
                        old.isr().iter().filter(|id| old.removing().contains(id));
                    requests.push(isr_change_request(&Vec::from_iter(
                        leaving_replicas.chain(isr).copied(),
                    )));
                }

                // The running reassignment may also have been replaced or cancelled. A replacement
                // can leave the old `removing` list in place, so a request with all replicas as its
                // target is tried too.
                let all_replicas = replicas.iter().copied().map(BrokerId).collect();
                requests.extend([
                    start_request,
                    request_for_target(None),
                    request_for_target(Some(all_replicas)),
                ]);
                requests
            }
            _ => vec![isr_change_request(isr)],
        }
    }
}

/// The epoch of broker `id`, or -1 if it is not registered.
fn broker_epoch(image: &Image, id: i32) -> i64 {
    image.broker(NodeId(id)).map_or(-1, |broker| broker.epoch.0)
}

fn configs_in(records: &[LoggedRecord]) -> impl Iterator<Item = &ConfigRecord> {
    records.iter().filter_map(|logged| match logged.record() {
        Record::Config(config) => Some(config),
        _ => None,
    })
}

/// The heartbeat that asks for this change of a broker's registration.
fn heartbeat_request(image: &Image, change: &BrokerRegistrationChangeRecord) -> VersionedRequest {
    let broker = image.broker(NodeId(change.broker_id));
    let is_fenced = broker.is_some_and(|broker| broker.fenced);
    let registered_directories = broker
        .iter()
        .flat_map(|broker| broker.directories.iter().copied());
    let failed_directories = registered_directories
        .filter(|id| !change.log_dirs.is_empty() && !change.log_dirs.contains(id));

    let request = BrokerHeartbeatRequest::default()
        .with_broker_id(change.broker_id.into())
        .with_broker_epoch(change.broker_epoch)
        .with_current_metadata_offset(i64::MAX)
        .with_want_fence(change.fenced == 1 || (change.fenced == 0 && is_fenced))
        .with_want_shut_down(
            change.in_controlled_shutdown == 1 || (change.fenced == 1 && is_fenced),
        )
        .with_offline_log_dirs(failed_directories.collect())
        .with_cordoned_log_dirs(None);
    (2, Request::BrokerHeartbeat(request))
}

fn registration_request(record: &RegisterBrokerRecord, previous_epoch: i64) -> VersionedRequest {
    use km::broker_registration_request::{Feature, Listener};
    let listeners = record.end_points.iter().map(|endpoint| {
        let listener = Listener::default()
            .with_name(text(&endpoint.name))
            .with_host(text(&endpoint.host));
        listener
            .with_port(endpoint.port)
            .with_security_protocol(endpoint.security_protocol)
    });
    let features = record.features.iter().map(|feature| {
        Feature::default()
            .with_name(text(&feature.name))
            .with_min_supported_version(feature.min_supported_version)
            .with_max_supported_version(feature.max_supported_version)
    });

    let request = km::BrokerRegistrationRequest::default()
        .with_broker_id(BrokerId(record.broker_id))
        .with_incarnation_id(record.incarnation_id)
        .with_listeners(listeners.collect())
        .with_features(features.collect())
        .with_rack(record.rack.as_deref().map(text))
        .with_is_migrating_zk_broker(record.is_migrating_zk_broker)
        .with_log_dirs(record.log_dirs.clone())
        .with_previous_broker_epoch(previous_epoch);
    (4, Request::BrokerRegistration(request))
}

fn alter_partition_request(
    old: Partition<'_>,
    change: &PartitionChangeRecord,
    isr: &[i32],
    epoch: i64,
) -> VersionedRequest {
    use km::alter_partition_request::{PartitionData, TopicData};
    let new_recovery_state = Some(change.leader_recovery_state).filter(|state| *state >= 0);
    let partition = PartitionData::default()
        .with_partition_index(change.partition_id)
        .with_leader_epoch(old.leader_epoch())
        .with_partition_epoch(old.partition_epoch())
        .with_new_isr(isr.iter().copied().map(BrokerId).collect())
        .with_leader_recovery_state(new_recovery_state.unwrap_or_else(|| old.recovering().into()));
    let topic = TopicData::default().with_topic_id(change.topic_id);
    let request = km::AlterPartitionRequest::default()
        .with_broker_id(BrokerId(old.leader()))
        .with_broker_epoch(epoch)
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    (2, Request::AlterPartition(request))
}

fn assign_directory_request(
    change: &PartitionChangeRecord,
    id: i32,
    epoch: i64,
    directory: Uuid,
) -> VersionedRequest {
    use km::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
    let partition = PartitionData::default().with_partition_index(change.partition_id);
    let topic = TopicData::default().with_topic_id(change.topic_id);
    let topics = vec![topic.with_partitions(vec![partition])];
    let request = km::AssignReplicasToDirsRequest::default()
        .with_broker_id(BrokerId(id))
        .with_broker_epoch(epoch)
        .with_directories(vec![
            DirectoryData::default()
                .with_id(directory)
                .with_topics(topics),
        ]);
    (0, Request::AssignReplicasToDirs(request))
}

fn election_request(topic: TopicName, index: i32, is_unclean: bool) -> VersionedRequest {
    let partitions = km::elect_leaders_request::TopicPartitions::default().with_topic(topic);
    let request = km::ElectLeadersRequest::default()
        .with_election_type(is_unclean.into())
        .with_topic_partitions(Some(vec![partitions.with_partitions(vec![index])]));
    (2, Request::ElectLeaders(request))
}

/// The request that reassigns one partition to `target`, or cancels its reassignment if `target` is
/// `None`.
fn reassignment_request(
    topic: TopicName,
    index: i32,
    target: Option<Vec<BrokerId>>,
) -> VersionedRequest {
    use km::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let partition = ReassignablePartition::default().with_partition_index(index);
    let topic = ReassignableTopic::default().with_name(topic);
    let topics = vec![topic.with_partitions(vec![partition.with_replicas(target)])];
    let request = km::AlterPartitionReassignmentsRequest::default().with_topics(topics);
    (1, Request::AlterPartitionReassignments(request))
}

/// The request that creates the topic in `records`. Automatic placement is random, so the request
/// assigns the replicas that the log has.
fn create_topic_request(name: &str, records: &[LoggedRecord]) -> VersionedRequest {
    use km::create_topics_request::{
        CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
    };
    let assignments = records.iter().filter_map(|logged| match logged.record() {
        Record::Partition(partition) => Some(
            CreatableReplicaAssignment::default()
                .with_partition_index(partition.partition_id)
                .with_broker_ids(partition.replicas.iter().copied().map(BrokerId).collect()),
        ),
        _ => None,
    });
    let configs = configs_in(records).map(|record| {
        let config = CreatableTopicConfig::default().with_name(text(&record.name));
        config.with_value(record.value.as_deref().map(text))
    });

    let topic = CreatableTopic::default()
        .with_name(TopicName(text(name)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect())
        .with_configs(configs.collect());
    (
        4,
        Request::CreateTopics(km::CreateTopicsRequest::default().with_topics(vec![topic])),
    )
}

/// The request that makes the config changes in `records`. All of them are for the same resource as
/// `first_config`.
fn alter_configs_request(
    first_config: &ConfigRecord,
    records: &[LoggedRecord],
) -> VersionedRequest {
    use km::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let configs = configs_in(records).map(|record| {
        AlterableConfig::default()
            .with_name(text(&record.name))
            .with_config_operation(record.value.is_none().into())
            .with_value(record.value.as_deref().map(text))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(first_config.resource_type)
        .with_resource_name(text(&first_config.resource_name))
        .with_configs(configs.collect());
    let request = km::IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    (1, Request::IncrementalAlterConfigs(request))
}
