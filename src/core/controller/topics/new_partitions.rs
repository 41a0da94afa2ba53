//! Places and validates the replicas of new partitions, for CreateTopics and CreatePartitions.

use kafka_protocol::messages::BrokerId;

use super::growth::TopicGrowth;
use super::placement::{self, PlacementError, UsableBroker};
use crate::controller::check::are_valid_replicas;
use crate::controller::levels::metadata_version;
use crate::controller::partitions::rules::ElectionRules;
use crate::controller::protections::{HeldBrokers, ProtectionPolicy};
use crate::controller::{SoftState, View};
use crate::image::{Broker, Image, TopicRef};
use crate::records::{PartitionRecord, Record, VersionedRecord};
use crate::types::{ApiError, ErrorCode, NodeId, Uuid};

/// Why a manual assignment is invalid: Kafka's messages for `INVALID_REPLICA_ASSIGNMENT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::controller) enum AssignmentError {
    #[error("The manual partition assignment includes an empty replica list.")]
    NoReplicas,
    #[error(
        "The manual partition assignment includes broker {0}, but no such broker is registered."
    )]
    UnknownBroker(i32),
    #[error(
        "The manual partition assignment includes broker {0}, but all its log directories are \
         cordoned."
    )]
    CordonedBroker(i32),
    #[error("The manual partition assignment includes the broker {0} more than once.")]
    DuplicateBroker(i32),
    #[error(
        "The manual partition assignment includes a partition with {found} replica(s), but this \
         is not consistent with previous partitions, which have {expected} replica(s)."
    )]
    InconsistentReplicaCount { found: usize, expected: usize },
    #[error(
        "All brokers specified in the manual partition assignment for partition {partition} are \
         fenced or in controlled shutdown."
    )]
    NoActiveBroker { partition: i32 },
    #[error("Found multiple manual partition assignments for partition {partition}")]
    DuplicatePartition { partition: i32 },
    #[error("partitions should be a consecutive 0-based integer sequence")]
    NotConsecutive,
}

impl From<AssignmentError> for ApiError {
    fn from(error: AssignmentError) -> Self {
        Self::new(ErrorCode::InvalidReplicaAssignment, error.to_string())
    }
}

/// The replicas of a new partition.
#[derive(Clone, Debug)]
pub(in crate::controller) struct NewPartition {
    pub(in crate::controller) replicas: Vec<i32>,
    /// The initial ISR, which is never empty.
    isr: Vec<i32>,
}

impl NewPartition {
    /// Creates a partition whose ISR consists of its replicas on active brokers. Returns `None` if
    /// no replica is on an active broker, because the partition would have no leader.
    fn new(view: &View<'_>, replicas: Vec<i32>) -> Option<Self> {
        debug_assert!(are_valid_replicas(&replicas), "{replicas:?}");

        let mut isr = replicas.clone();
        isr.retain(|id| view.image.is_active(*id));

        // A held broker does not learn of the partition. Without others, it leads after its hold.
        let is_served = |id: &i32| !HeldBrokers::of(view).contains(*id);
        if isr.iter().any(is_served) {
            isr.retain(is_served);
        }
        (!isr.is_empty()).then_some(Self { replicas, isr })
    }

    /// The record that creates the partition.
    pub(super) fn record(self, image: &Image, topic_id: Uuid, index: i32) -> VersionedRecord {
        let version = metadata_version(image);
        let directories = if version.directory_assignment() {
            let default_directory = |id: &i32| image.default_directory(*id);
            self.replicas.iter().map(default_directory).collect()
        } else {
            Vec::new()
        };

        // A sick broker leads only if all brokers in the ISR are sick.
        let sick_brokers = ProtectionPolicy::sick_brokers(image);
        let first_healthy_replica = self.isr.iter().find(|id| !sick_brokers.contains(**id));
        let record = PartitionRecord {
            partition_id: index,
            topic_id,
            leader: *first_healthy_replica.unwrap_or(&self.isr[0]),
            replicas: self.replicas,
            isr: self.isr,
            leader_epoch: 0,
            partition_epoch: 0,
            directories,
            ..PartitionRecord::default()
        };
        Record::Partition(record).at(version.partition_record_version())
    }
}

/// Whether a broker with this id can have replicas. A Java controller may have registered a broker
/// with a negative id, but in a partition, a negative id means "no broker".
const fn is_valid_replica_id(id: NodeId) -> bool {
    id.0 >= 0
}

/// Kafka's error message for a partition whose replicas are all on brokers that cannot lead.
pub(super) const ALL_FENCED: &str = "All brokers are currently fenced or in controlled shutdown.";

/// Places new partitions on the brokers that are not shutting down and have an uncordoned
/// directory. Returns `None` if a partition would have no active broker. If the partitions are
/// added to an existing `topic`, they are balanced with its other partitions.
pub(in crate::controller) fn place(
    view: &View<'_>,
    soft: &mut SoftState,
    topic: Option<TopicRef<'_>>,
    partition_count: usize,
    replication_factor: usize,
) -> Result<Option<Vec<NewPartition>>, PlacementError> {
    let image = view.image;
    let stopping_broker_ids = Vec::from_iter(soft.brokers.brokers_in_shutdown());

    // Like a fenced broker, a held one gets only the replicas that no other can take.
    let is_held = |broker: &Broker| HeldBrokers::of(view).contains(broker.id.0);
    let mut registered = image.brokers().values();
    let has_served_broker = registered.any(|broker| broker.is_active() && !is_held(broker));

    let mut usable_brokers = Vec::with_capacity(image.brokers().len());
    let candidates = image
        .brokers()
        .values()
        .filter(|broker| is_valid_replica_id(broker.id) && broker.has_uncordoned_dir())
        // As in the Java controller, a broker that registered again during its controlled shutdown
        // gets replicas until it asks to shut down again.
        .filter(|broker| stopping_broker_ids.binary_search(&broker.id).is_err())
        .map(|broker| UsableBroker {
            id: broker.id.0,
            rack: broker.rack.as_deref(),
            fenced: broker.fenced || (has_served_broker && is_held(broker)),
        });
    usable_brokers.extend(candidates);

    let mut replica_lists = placement::place(
        &mut soft.rng,
        &usable_brokers,
        partition_count,
        replication_factor,
    )?;
    if let Some(topic) = topic {
        growth_of_topic(
            ElectionRules::new(ProtectionPolicy::of(view)),
            topic,
            &usable_brokers,
        )
        .balance(&mut replica_lists);
    }

    Ok(replica_lists
        .into_iter()
        .map(|replicas| NewPartition::new(view, replicas))
        .collect())
}

/// Collects what is needed to balance added partitions with the existing ones of `topic`.
fn growth_of_topic<'a>(
    rules: ElectionRules<'_>,
    topic: TopicRef<'a>,
    usable_brokers: &[UsableBroker<'a>],
) -> TopicGrowth<'a> {
    let is_target = |id: &i32| {
        rules.image.is_active(*id)
            && !rules.demoted_brokers.contains(*id)
            && !rules.sick_brokers.contains(*id)
            && !rules.held_brokers.contains(*id)
    };
    // During a reassignment, a partition lists its target replicas first, and then the replicas to
    // be removed. Only the target replicas count as load.
    let existing_replica_lists = topic.partitions().map(|(_, partition)| {
        let kept_count = partition
            .replicas()
            .len()
            .saturating_sub(partition.removing().len());
        &partition.replicas()[..kept_count]
    });

    TopicGrowth {
        brokers: usable_brokers
            .iter()
            .map(|broker| (broker.id, *broker))
            .collect(),
        target_broker_ids: usable_brokers
            .iter()
            .map(|broker| broker.id)
            .filter(is_target)
            .collect(),
        existing_replica_lists: existing_replica_lists.collect(),
        tie_break_salt: topic.id().as_u128() as u32,
    }
}

/// Creates a partition from a manual assignment. `expected_replica_count` is the replica count of
/// the topic's previous partitions, if there are any.
pub(super) fn assign(
    view: &View<'_>,
    index: i32,
    brokers: &[BrokerId],
    expected_replica_count: Option<usize>,
) -> Result<NewPartition, AssignmentError> {
    let replicas: Vec<i32> = brokers.iter().map(|id| id.0).collect();
    check_assignment(view.image, &replicas, expected_replica_count)?;
    NewPartition::new(view, replicas).ok_or(AssignmentError::NoActiveBroker { partition: index })
}

/// Checks a partition's manual assignment. `expected_replica_count` is the replica count of the
/// topic's previous partitions, if there are any.
pub(in crate::controller) fn check_assignment(
    image: &Image,
    replicas: &[i32],
    expected_replica_count: Option<usize>,
) -> Result<(), AssignmentError> {
    if replicas.is_empty() {
        return Err(AssignmentError::NoReplicas);
    }

    let mut sorted_replicas = replicas.to_vec();
    sorted_replicas.sort_unstable();
    let mut previous_id = None;
    for id in sorted_replicas {
        let broker = image.broker(NodeId(id));
        let Some(broker) = broker.filter(|broker| is_valid_replica_id(broker.id)) else {
            return Err(AssignmentError::UnknownBroker(id));
        };
        if !broker.has_uncordoned_dir() {
            return Err(AssignmentError::CordonedBroker(id));
        }
        if previous_id == Some(id) {
            return Err(AssignmentError::DuplicateBroker(id));
        }
        previous_id = Some(id);
    }

    let found = replicas.len();
    match expected_replica_count {
        Some(expected) if expected != found => {
            Err(AssignmentError::InconsistentReplicaCount { found, expected })
        }
        _ => Ok(()),
    }
}
