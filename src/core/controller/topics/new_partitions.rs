//! New partitions, for CreateTopics and CreatePartitions.

use kafka_protocol::messages::BrokerId;

use super::growth::Growth;
use super::placement::{self, PlacementError, UsableBroker};
use crate::controller::levels::metadata_version;
use crate::controller::partitions::rules::Rules;
use crate::controller::safeguards::SafeguardPolicy;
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
    /// Not empty.
    isr: Vec<i32>,
}

impl NewPartition {
    /// Replicas on active brokers start in sync. Returns `None` if no broker is active and could
    /// lead.
    fn new(image: &Image, replicas: Vec<i32>) -> Option<Self> {
        let isr: Vec<i32> = replicas
            .iter()
            .copied()
            .filter(|id| image.broker(NodeId(*id)).is_some_and(Broker::is_active))
            .collect();
        (!isr.is_empty()).then_some(Self { replicas, isr })
    }

    /// The record that creates the partition.
    pub(super) fn record(self, image: &Image, topic_id: Uuid, index: i32) -> VersionedRecord {
        let (version, sick) = (
            metadata_version(image),
            SafeguardPolicy::sick_brokers(image),
        );
        let directories = if version.directory_assignment() {
            let of = |id: &i32| image.default_directory(*id);
            self.replicas.iter().map(of).collect()
        } else {
            Vec::new()
        };
        let well = self.isr.iter().find(|id| !sick.contains(**id));
        let record = PartitionRecord {
            partition_id: index,
            topic_id,
            leader: *well.unwrap_or(&self.isr[0]),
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

/// False for a broker that a Java controller registered with a negative id: as a replica it would
/// mean "no broker".
const fn is_valid(id: NodeId) -> bool {
    id.0 >= 0
}

/// The reason if all replicas of a partition are on brokers that cannot lead.
pub(super) const ALL_FENCED: &str = "All brokers are currently fenced or in controlled shutdown.";

/// Places partitions on the brokers that are not shutting down and have a directory for new
/// replicas. Returns `None` if a partition would have no active broker. `topic` has the existing
/// partitions, if there are any.
pub(in crate::controller) fn place(
    view: &View<'_>,
    soft: &mut SoftState,
    topic: Option<TopicRef<'_>>,
    partitions: usize,
    replicas: usize,
) -> Result<Option<Vec<NewPartition>>, PlacementError> {
    let image = view.image;
    let stopping = Vec::from_iter(soft.brokers.stopping());
    let mut usable = Vec::with_capacity(image.brokers().len());
    let candidates = image
        .brokers()
        .values()
        .filter(|broker| is_valid(broker.id) && broker.has_uncordoned_dir())
        // As in Java, a broker that registered again during its shutdown is used until it repeats
        // the request to shut down.
        .filter(|broker| stopping.binary_search(&broker.id).is_err())
        .map(|broker| UsableBroker {
            id: broker.id.0,
            rack: broker.rack.as_deref(),
            fenced: broker.fenced,
        });
    usable.extend(candidates);
    let mut placed = placement::place(&mut soft.rng, &usable, partitions, replicas)?;
    if let Some(topic) = topic {
        growth(Rules::new(SafeguardPolicy::of(view)), topic, &usable).fit(&mut placed);
    }
    let placed = placed.into_iter();
    Ok(placed.map(|it| NewPartition::new(image, it)).collect())
}

fn growth<'a>(rules: Rules<'_>, topic: TopicRef<'a>, usable: &[UsableBroker<'a>]) -> Growth<'a> {
    let is_target = |id: &i32| {
        rules.image.is_active(*id) && !rules.demoted.contains(*id) && !rules.sick.contains(*id)
    };
    // A reassignment lists its target first, and then the replicas that it removes.
    let existing = topic.partitions().map(|(_, it)| {
        let kept = it.replicas().len().saturating_sub(it.removing().len());
        &it.replicas()[..kept]
    });
    Growth {
        brokers: usable.iter().map(|it| (it.id, *it)).collect(),
        targets: usable.iter().map(|it| it.id).filter(is_target).collect(),
        existing: existing.collect(),
        salt: topic.id().as_u128() as u32,
    }
}

/// A partition with a manual assignment. `expected` is the number of replicas of previous
/// partitions.
pub(super) fn assign(
    image: &Image,
    index: i32,
    brokers: &[BrokerId],
    expected: Option<usize>,
) -> Result<NewPartition, AssignmentError> {
    let replicas: Vec<i32> = brokers.iter().map(|id| id.0).collect();
    check_assignment(image, &replicas, expected)?;
    NewPartition::new(image, replicas).ok_or(AssignmentError::NoActiveBroker { partition: index })
}

/// Checks a manual assignment. `expected` is the number of replicas of previous partitions.
pub(in crate::controller) fn check_assignment(
    image: &Image,
    replicas: &[i32],
    expected: Option<usize>,
) -> Result<(), AssignmentError> {
    if replicas.is_empty() {
        return Err(AssignmentError::NoReplicas);
    }

    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    let mut previous = None;
    for id in sorted {
        let broker = image.broker(NodeId(id));
        let Some(broker) = broker.filter(|broker| is_valid(broker.id)) else {
            return Err(AssignmentError::UnknownBroker(id));
        };
        if !broker.has_uncordoned_dir() {
            return Err(AssignmentError::CordonedBroker(id));
        }
        if previous == Some(id) {
            return Err(AssignmentError::DuplicateBroker(id));
        }
        previous = Some(id);
    }

    let found = replicas.len();
    match expected {
        Some(expected) if expected != found => {
            Err(AssignmentError::InconsistentReplicaCount { found, expected })
        }
        _ => Ok(()),
    }
}
