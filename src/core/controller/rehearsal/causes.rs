//! From records back to the request that caused them.

use kafka_protocol::messages as km;
use km::{BrokerId, TopicName};

use super::logged::{Written, key_of, partition_of};
use crate::controller::configs::own;
use crate::controller::partitions::partition_change::NO_LEADER_CHANGE;
use crate::controller::safeguards::SafeguardPolicy;
use crate::controller::topics::leftovers;
use crate::controller::{Request, text};
use crate::image::{Image, Partition, configs};
use crate::keys::SICK_BROKERS;
use crate::records::rpc::BrokerHeartbeatRequest;
use crate::records::{
    BrokerRegistrationChangeRecord, ConfigRecord, PartitionChangeRecord, Record,
    RegisterBrokerRecord, VersionedRecord,
};
use crate::types::{NodeId, Offset, Uuid};

pub(super) const CUT_SHORT: &str =
    "the decision's records are cut off by a leader change or by the end of the log";
pub(super) const RANDOM: &str = "replica placement is random";
pub(super) const UNKNOWN: &str = "the log does not show the cause";
const SICK: &str = "the log does not contain the evidence that a broker was sick";
const NO_CHOICE: &str = "ACLs, quotas, credentials, features and controllers are not rehearsed";

pub(super) type VersionedRequest = (i16, Request);

/// Why a controller wrote records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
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

/// No rule applies before the log has a `metadata.version`.
pub(super) fn is_bootstrap(image: &Image) -> bool {
    image.settled().features().metadata_version().is_none()
}

/// Whether the change is a failover from a listed broker, or its trial.
fn moves_sick_leader(image: &Image, change: &PartitionChangeRecord) -> bool {
    let sick = SafeguardPolicy::sick_brokers(image);
    let old = partition_of(image, key_of(change)).filter(|_| change.leader >= 0);
    old.is_some_and(|old| sick.contains(old.leader()) || sick.contains(change.leader))
}

/// Whether `next` is of the same decision as `earlier`; for changes of partitions, perhaps.
pub(super) fn belongs_to(earlier: &[Written], next: &Record, batch_start: Offset) -> bool {
    let mut records = earlier.iter().map(|it| &it.1.record);
    let is_last_partition =
        matches!(earlier.last(), Some((_, it)) if matches!(it.record, Record::Partition(_)));
    match (records.clone().next(), next) {
        (Some(Record::PartitionChange(_)), Record::PartitionChange(_)) => true,
        (Some(Record::Topic(topic)), Record::Partition(it)) => it.topic_id == topic.topic_id,
        (Some(Record::Topic(topic)), Record::Config(it)) => {
            !is_last_partition
                && it.resource_type == configs::TOPIC
                && it.resource_name == topic.name
        }
        (Some(Record::Topic(_)), Record::ClearElr(_)) => !is_last_partition,
        (Some(Record::Partition(first)), Record::Partition(it)) => it.topic_id == first.topic_id,
        (Some(Record::Config(first)), Record::Config(it)) => {
            (first.resource_type, &first.resource_name) == (it.resource_type, &it.resource_name)
                && earlier[0].0 >= batch_start
                && !records.any(|old| matches!(old, Record::Config(old) if old.name == it.name))
        }
        _ => false,
    }
}

/// Takes from the log what a controller is free to choose: ids, and the order of configurations.
/// Leaves out what kraftd writes only as a reminder for the brokers.
pub(super) fn comparable(mut own: Vec<VersionedRecord>, log: &[Written]) -> Vec<VersionedRecord> {
    let position = |it: &ConfigRecord| configs_in(log).position(|other| other.name == it.name);
    for record in &mut own {
        match (&mut record.record, &log[0].1.record) {
            (Record::Topic(it), Record::Topic(topic)) => it.topic_id = topic.topic_id,
            (Record::Partition(it), Record::Topic(topic)) => it.topic_id = topic.topic_id,
            (Record::RegisterBroker(it), Record::RegisterBroker(other)) => {
                it.broker_epoch = other.broker_epoch;
            }
            (Record::PartitionChange(change), Record::PartitionChange(logged))
                if change.replicas.is_none() && logged.directories.is_none() =>
            {
                change.directories.take_if(|_| change.isr.is_some());
            }
            _ => {}
        }
    }
    let (_, first) = &log[0];
    own.retain(|written| match (&first.record, &written.record) {
        // These follow all resources of a request, whose bounds the log does not show.
        (Record::Config(_), Record::ClearElr(_)) => false,
        (Record::Topic(_) | Record::RemoveTopic(_), Record::Config(setting)) => {
            setting.value.is_some()
        }
        _ => true,
    });
    let is_config = |it: &VersionedRecord| matches!(it.record, Record::Config(_));
    for run in own.chunk_by_mut(|a, b| is_config(a) && is_config(b)) {
        run.sort_by_key(|it| match &it.record {
            Record::Config(it) => position(it),
            _ => None,
        });
    }
    own
}

impl Cause {
    pub(super) fn of_broker(record: &Record) -> Option<Self> {
        Some(match record {
            Record::RegisterBroker(it) => Self::Register(it.broker_id),
            Record::UnregisterBroker(it) => Self::Unregister(it.broker_id),
            Record::BrokerRegistrationChange(it) => match it.fenced {
                1 => Self::Fence(it.broker_id),
                -1 => Self::Unfence(it.broker_id),
                _ if it.in_controlled_shutdown == 1 => Self::ShutDown(it.broker_id),
                _ if !it.log_dirs.is_empty() => Self::LoseDirectories(it.broker_id),
                _ => return None,
            },
            _ => return None,
        })
    }

    /// The error is why the records cannot be compared; `None` if they are no decision.
    pub(super) fn of(image: &Image, records: &[Written]) -> Result<Self, Option<&'static str>> {
        let first = &records[0].1.record;
        match first {
            _ if is_bootstrap(image) || first.is_transaction_mark() => Err(None),
            Record::ProducerIds(_) | Record::ClearElr(_) => Err(None),
            _ if leftovers::is_removal(image, first) => Err(None),
            _ if image.open_transaction().is_some() => Err(Some("they are inside a transaction")),
            Record::PartitionChange(it) if moves_sick_leader(image, it) => Err(Some(SICK)),
            Record::Config(it) if it.name == SICK_BROKERS => Err(Some(SICK)),
            Record::PartitionChange(it) => {
                let old = partition_of(image, key_of(it));
                old.and_then(|old| Self::of_change(old, it))
                    .ok_or(Some(UNKNOWN))
            }
            Record::Topic(_) if records.len() == 1 => Err(Some(CUT_SHORT)),
            Record::Topic(_) => Ok(Self::CreateTopic),
            Record::Partition(_) => Err(Some(RANDOM)),
            Record::RemoveTopic(_) => Ok(Self::DeleteTopic),
            Record::Config(_) if configs_in(records).any(|it| own::is_apart(image, &it.name)) => {
                Err(Some("kraftd stores kraftd-specific configs separately"))
            }
            Record::Config(_) => Ok(Self::Configure),
            _ => Err(Some(NO_CHOICE)),
        }
    }

    fn of_change(old: Partition<'_>, it: &PartitionChangeRecord) -> Option<Self> {
        let has_other_leader = ![NO_LEADER_CHANGE, old.leader()].contains(&it.leader);
        let loses_leader = it
            .isr
            .as_ref()
            .is_some_and(|isr| !isr.contains(&old.leader()));
        if it.replicas.is_some() || it.adding_replicas.is_some() || it.removing_replicas.is_some() {
            Some(Self::Reassign)
        } else if let Some(directories) = &it.directories
            && directories[..] != old.directories()[..]
        {
            let mut all = old.replicas().iter().zip(directories);
            let moved = all.find(|(id, new)| old.directory_of(**id) != Some(**new))?;
            Some(Self::AssignDirectory(*moved.0, *moved.1))
        } else if has_other_leader {
            let is_election = it.leader >= 0 && (old.leader() < 0 || !loses_leader);
            is_election.then_some(Self::Elect)
        } else {
            let is_report = it.isr.is_some()
                || it.eligible_leader_replicas.is_some()
                || it.leader_recovery_state >= 0;
            (is_report && old.leader() >= 0).then_some(Self::AlterIsr)
        }
    }

    /// Whether the record of the broker comes before those of its partitions.
    pub(super) const fn comes_first(self) -> bool {
        matches!(self, Self::Unfence(_) | Self::ShutDown(_))
    }

    /// Whether a change before the record of the broker can be of this decision.
    pub(super) fn may_precede(self, change: &PartitionChangeRecord) -> bool {
        match self {
            Self::Register(id) if change.leader == id => true,
            Self::Fence(id)
            | Self::Register(id)
            | Self::Unregister(id)
            | Self::LoseDirectories(id) => change.isr.as_ref().is_none_or(|isr| !isr.contains(&id)),
            _ => false,
        }
    }

    /// Whether a change must have a request of its own: it moves a replica to another directory, or
    /// a leader reports on another follower than the broker of this decision.
    pub(super) fn excludes(self, image: &Image, change: &PartitionChangeRecord) -> bool {
        let Some(old) = partition_of(image, key_of(change)) else {
            return false;
        };
        match (Self::of_change(old, change), &change.isr) {
            (Some(Self::AssignDirectory(..)), _) => true,
            (Some(Self::AlterIsr), Some(isr)) => {
                let others = old.isr().iter().filter(|id| Some(**id) != self.leaving());
                others.ne(isr)
            }
            _ => false,
        }
    }

    /// The broker that leaves its partitions.
    const fn leaving(self) -> Option<i32> {
        match self {
            Self::Fence(id)
            | Self::ShutDown(id)
            | Self::Register(id)
            | Self::Unregister(id)
            | Self::LoseDirectories(id) => Some(id),
            _ => None,
        }
    }

    /// Whether a change next to the record of the broker is of this decision, whatever kraftd does.
    pub(super) fn concerns(self, old: Partition<'_>, change: &PartitionChangeRecord) -> bool {
        let leaves = |id| {
            let lists = [
                (old.isr(), &change.isr),
                (old.elr(), &change.eligible_leader_replicas),
            ];
            let is_out = |new: &Vec<i32>| !new.contains(&id);
            (old.leader() == id && change.leader == -1)
                || lists
                    .iter()
                    .any(|(old, new)| old.contains(&id) && new.as_ref().is_some_and(is_out))
        };
        match self {
            Self::Unfence(id) | Self::Register(id) if change.leader == id => old.leader() < 0,
            _ => self.leaving().is_some_and(leaves),
        }
    }

    /// The requests that can have caused the records, the most likely one first.
    pub(super) fn requests(self, image: &Image, records: &[Written]) -> Vec<VersionedRequest> {
        let epoch = |id| image.broker(NodeId(id)).map_or(-1, |it| it.epoch.0);
        match (self, &records[0].1.record) {
            (_, Record::BrokerRegistrationChange(it)) => {
                vec![heartbeat(image, it)]
            }
            // The log does not say whether the last shutdown was clean.
            (_, Record::RegisterBroker(it)) => {
                Vec::from([epoch(it.broker_id), -1].map(|previous| registration(it, previous)))
            }
            (Self::Unregister(id), _) => {
                let request = km::UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
                vec![(0, Request::UnregisterBroker(request))]
            }
            (_, Record::PartitionChange(it)) => {
                let found = image
                    .topic_by_id(it.topic_id)
                    .zip(partition_of(image, key_of(it)));
                let (topic, old) = found.expect("the change has a cause");
                let name = || TopicName(text(topic.name()));
                let isr = it.isr.as_deref().unwrap_or_else(|| old.isr());
                let report = |isr: &[i32]| alter_isr(old, it, isr, epoch(old.leader()));
                match self {
                    Self::AssignDirectory(id, directory) => {
                        vec![assign_directory(it, (id, epoch(id)), directory)]
                    }
                    Self::Elect => vec![elect(name(), it.partition_id, old.leader() < 0)],
                    Self::Reassign => {
                        let all = it.replicas.as_deref().unwrap_or_else(|| old.replicas());
                        let removing = it
                            .removing_replicas
                            .as_deref()
                            .unwrap_or_else(|| old.removing());
                        let target = all.iter().filter(|id| !removing.contains(id));
                        let reassign = |target| reassign(name(), it.partition_id, target);
                        // The leader reports the last added replica before the others leave.
                        let leaving = old.isr().iter().filter(|id| old.removing().contains(id));
                        let before = Vec::from_iter(leaving.chain(isr).copied());
                        let mut found =
                            vec![reassign(Some(target.copied().map(BrokerId).collect()))];
                        if old.reassigning() {
                            found.splice(..0, (old.leader() >= 0).then(|| report(&before)));
                            // The lists of the earlier reassignment may have stayed.
                            let whole = all.iter().copied().map(BrokerId).collect();
                            found.extend([reassign(None), reassign(Some(whole))]);
                        }
                        found
                    }
                    _ => vec![report(isr)],
                }
            }
            (_, Record::Topic(it)) => vec![create_topic(&it.name, records)],
            (_, Record::RemoveTopic(it)) => {
                let topic = km::delete_topics_request::DeleteTopicState::default();
                let topic = topic.with_name(None).with_topic_id(it.topic_id);
                let request = km::DeleteTopicsRequest::default().with_topics(vec![topic]);
                vec![(6, Request::DeleteTopics(request))]
            }
            (_, Record::Config(it)) => vec![configure(it, records)],
            _ => Vec::new(),
        }
    }
}

fn configs_in(records: &[Written]) -> impl Iterator<Item = &ConfigRecord> {
    records.iter().filter_map(|it| match &it.1.record {
        Record::Config(it) => Some(it),
        _ => None,
    })
}

fn heartbeat(image: &Image, change: &BrokerRegistrationChangeRecord) -> VersionedRequest {
    let broker = image.broker(NodeId(change.broker_id));
    let is_fenced = broker.is_some_and(|it| it.fenced);
    let known = broker.iter().flat_map(|it| it.directories.iter().copied());
    let lost = known.filter(|id| !change.log_dirs.is_empty() && !change.log_dirs.contains(id));
    let request = BrokerHeartbeatRequest {
        broker_id: change.broker_id,
        broker_epoch: change.broker_epoch,
        current_metadata_offset: i64::MAX,
        want_fence: change.fenced == 1 || (change.fenced == 0 && is_fenced),
        want_shut_down: change.in_controlled_shutdown == 1 || (change.fenced == 1 && is_fenced),
        offline_log_dirs: lost.collect(),
        cordoned_log_dirs: None,
        ..BrokerHeartbeatRequest::default()
    };
    (2, Request::BrokerHeartbeat(request))
}

fn registration(record: &RegisterBrokerRecord, previous_epoch: i64) -> VersionedRequest {
    use km::broker_registration_request::{Feature, Listener};
    let listeners = record.end_points.iter().map(|it| {
        let listener = Listener::default()
            .with_name(text(&it.name))
            .with_host(text(&it.host));
        listener
            .with_port(it.port)
            .with_security_protocol(it.security_protocol)
    });
    let features = record.features.iter().map(|it| {
        Feature::default()
            .with_name(text(&it.name))
            .with_min_supported_version(it.min_supported_version)
            .with_max_supported_version(it.max_supported_version)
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

fn alter_isr(
    old: Partition<'_>,
    change: &PartitionChangeRecord,
    isr: &[i32],
    epoch: i64,
) -> VersionedRequest {
    use km::alter_partition_request::{PartitionData, TopicData};
    let recovery = Some(change.leader_recovery_state).filter(|it| *it >= 0);
    let partition = PartitionData::default()
        .with_partition_index(change.partition_id)
        .with_leader_epoch(old.leader_epoch())
        .with_partition_epoch(old.partition_epoch())
        .with_new_isr(isr.iter().copied().map(BrokerId).collect())
        .with_leader_recovery_state(recovery.unwrap_or_else(|| old.recovering().into()));
    let topic = TopicData::default().with_topic_id(change.topic_id);
    let request = km::AlterPartitionRequest::default()
        .with_broker_id(BrokerId(old.leader()))
        .with_broker_epoch(epoch)
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    (2, Request::AlterPartition(request))
}

fn assign_directory(
    it: &PartitionChangeRecord,
    (id, epoch): (i32, i64),
    directory: Uuid,
) -> VersionedRequest {
    use km::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
    let partition = PartitionData::default().with_partition_index(it.partition_id);
    let topic = TopicData::default().with_topic_id(it.topic_id);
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

fn elect(topic: TopicName, index: i32, is_unclean: bool) -> VersionedRequest {
    let named = km::elect_leaders_request::TopicPartitions::default().with_topic(topic);
    let request = km::ElectLeadersRequest::default()
        .with_election_type(is_unclean.into())
        .with_topic_partitions(Some(vec![named.with_partitions(vec![index])]));
    (2, Request::ElectLeaders(request))
}

fn reassign(topic: TopicName, index: i32, target: Option<Vec<BrokerId>>) -> VersionedRequest {
    use km::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let partition = ReassignablePartition::default().with_partition_index(index);
    let topic = ReassignableTopic::default().with_name(topic);
    let topics = vec![topic.with_partitions(vec![partition.with_replicas(target)])];
    let request = km::AlterPartitionReassignmentsRequest::default().with_topics(topics);
    (1, Request::AlterPartitionReassignments(request))
}

/// With the placement of the log.
fn create_topic(name: &str, records: &[Written]) -> VersionedRequest {
    use km::create_topics_request::{
        CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
    };
    let assignments = records.iter().filter_map(|it| match &it.1.record {
        Record::Partition(it) => Some(
            CreatableReplicaAssignment::default()
                .with_partition_index(it.partition_id)
                .with_broker_ids(it.replicas.iter().copied().map(BrokerId).collect()),
        ),
        _ => None,
    });
    let configs = configs_in(records).map(|it| {
        let config = CreatableTopicConfig::default().with_name(text(&it.name));
        config.with_value(it.value.as_deref().map(text))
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

fn configure(first: &ConfigRecord, records: &[Written]) -> VersionedRequest {
    use km::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let configs = configs_in(records).map(|it| {
        AlterableConfig::default()
            .with_name(text(&it.name))
            .with_config_operation(it.value.is_none().into())
            .with_value(it.value.as_deref().map(text))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(first.resource_type)
        .with_resource_name(text(&first.resource_name))
        .with_configs(configs.collect());
    let request = km::IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    (1, Request::IncrementalAlterConfigs(request))
}
