//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455, KIP-860): moves replicas to
//! other brokers.
//!
//! During a reassignment the partition has the target replicas, followed by those to be removed.
//! Any later change of the partition that finds the target replicas in sync completes the
//! reassignment: see `partition_change`.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, BrokerId,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, TopicName,
    alter_partition_reassignments_response as reply,
    list_partition_reassignments_response as listed,
};

use super::election::Election;
use super::leaders::{ElectionConfig, ElectionConfigs};
use super::partition_change::PartitionChangeBuilder;
use super::partition_of;
use super::rules::ElectionRules;
use crate::controller::levels::metadata_version;
use crate::controller::protections::{PendingClaim, ProtectionPolicy};
use crate::controller::topics::new_partitions::check_assignment;
use crate::controller::topics::protection::PartitionLimits;
use crate::controller::topics::topic_names;
use crate::controller::{
    Decision, RECORDS_PER_OPERATION_MAX, Reply, SoftState, View, check_item_limit, error_fields,
    text,
};
use crate::image::{FoundPartition, Partition, TopicRef};
use crate::records::{Record, VersionedRecord};
use crate::types::{ApiError, ErrorCode, PartitionId};

/// Handles AlterPartitionReassignments v0 and v1. Each partition succeeds or fails on its own; all
/// records are written in one batch. Version 0 always allows a change of the replication factor.
///
/// # Errors
/// `POLICY_VIOLATION` if the request names too many partitions, or needs too many elections.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &mut SoftState,
    request: AlterPartitionReassignmentsRequest,
) -> Result<Decision, ApiError> {
    if request.topics.is_empty() {
        let response = AlterPartitionReassignmentsResponse::default();
        return Ok(Decision::reply_only(Reply::AlterPartitionReassignments(
            response,
        )));
    }

    let requested_topics = request.topics.iter();
    let item_count = requested_topics
        .map(|topic| 1 + topic.partitions.len())
        .sum();
    check_item_limit(item_count)?;

    let deferred_elections = endangered_deferred_elections(view, soft, &request);
    let elections = soft
        .protections
        .end_waits(view, &deferred_elections, item_count)?;
    if elections.is_empty() {
        return Ok(reassign(view, soft, request));
    }

    // The Java controller does not defer elections, and would have made these already. So the
    // reassignments are computed from the state after the elections.
    let image = view.image_after(&elections);
    let view_after_elections = View {
        image: &image,
        next_offset: view.last_offset_of(&elections).next(),
        ..*view
    };
    let mut decision = reassign(&view_after_elections, soft, request);
    decision.records.splice(..0, elections);
    Ok(decision)
}

/// Finds the elections that wait for a log comparison, and that the request would make impossible.
/// That happens if the request changes the partition's ISR, or removes the replica that Kafka would
/// elect.
fn endangered_deferred_elections<'a>(
    view: &View<'a>,
    soft: &SoftState,
    request: &AlterPartitionReassignmentsRequest,
) -> Vec<PendingClaim<'a>> {
    if view.image.leaderless_count() == 0 {
        return Vec::new();
    }
    let configs = ElectionConfigs::new(view);
    let rules = ElectionRules::new(ProtectionPolicy::of(view));
    let allows_factor_change = request.allow_replication_factor_change;
    let mut partition_limits = PartitionLimits::new(view);
    let drained_brokers =
        partition_limits.drained_brokers(view, reassignment_targets(view, request));

    // A map keeps one entry per partition, even if the request names a partition twice.
    let mut deferred_elections = BTreeMap::new();
    for requested_topic in &request.topics {
        let Some(topic) = view.image.topic_by_name(&requested_topic.name) else {
            continue;
        };
        for requested_partition in &requested_topic.partitions {
            let index = PartitionId(requested_partition.partition_index);
            let partition = view.image.partition(topic.id(), index);
            let Some(deferred_election) =
                partition.and_then(|partition| soft.protections.pending_claim(view, partition))
            else {
                continue;
            };

            let config = configs.of_topic(topic);
            let limits_and_drained_brokers = (&mut partition_limits, drained_brokers.as_slice());
            if let Ok(change) = change_for_partition(
                rules,
                (topic, config),
                requested_partition,
                allows_factor_change,
                limits_and_drained_brokers,
            ) && !change.keeps_isr_and_replica(deferred_election.choice.broker)
            {
                deferred_elections.insert(deferred_election.partition.key(), deferred_election);
            }
        }
    }
    deferred_elections.into_values().collect()
}

/// Starts, changes or cancels the reassignment of each partition in the request.
fn reassign(
    view: &View<'_>,
    soft: &mut SoftState,
    request: AlterPartitionReassignmentsRequest,
) -> Decision {
    let allows_factor_change = request.allow_replication_factor_change;
    let mut records = soft.protections.draft(view);
    let mut changed_partitions = BTreeSet::new();
    let configs = ElectionConfigs::new(view);
    let rules = ElectionRules::new(ProtectionPolicy::of(view));
    let mut partition_limits = PartitionLimits::new(view);
    let drained_brokers =
        partition_limits.drained_brokers(view, reassignment_targets(view, &request));

    let mut responses = Vec::with_capacity(request.topics.len());
    for requested_topic in request.topics {
        let topic = view.image.topic_by_name(&requested_topic.name);
        let topic = topic.map(|topic| (topic, configs.of_topic(topic)));

        let mut partitions = Vec::with_capacity(requested_topic.partitions.len());
        for requested_partition in &requested_topic.partitions {
            let index = requested_partition.partition_index;
            let change = match topic {
                // Like the Java controller, reject the partitions beyond the record limit, but
                // still write the changes of the earlier partitions.
                Some(_) if records.len() >= RECORDS_PER_OPERATION_MAX => {
                    Err(ErrorCode::UnknownServerError.into())
                }
                Some((topic, config)) => change_for_partition(
                    rules,
                    (topic, config),
                    requested_partition,
                    allows_factor_change,
                    (&mut partition_limits, &drained_brokers),
                ),
                None => Err(ApiError::new(
                    ErrorCode::UnknownTopicOrPartition,
                    format!(
                        "Unable to find a topic named {}.",
                        topic_names::truncated_for_error(&requested_topic.name)
                    ),
                )),
            };

            let error = match change {
                Ok(change) => {
                    if let Some((record, (topic, _))) = records.add(change).zip(topic) {
                        let is_repeated = !changed_partitions.insert((topic.id(), index));
                        if is_repeated {
                            add_directories(view, record);
                        }
                    }
                    None
                }
                Err(error) => Some(error),
            };
            let (code, message) = error_fields(error);
            partitions.push(
                reply::ReassignablePartitionResponse::default()
                    .with_partition_index(index)
                    .with_error_code(code)
                    .with_error_message(message),
            );
        }

        let topic = reply::ReassignableTopicResponse::default().with_name(requested_topic.name);
        responses.push(topic.with_partitions(partitions));
    }

    let response = AlterPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_allow_replication_factor_change(allows_factor_change)
        .with_responses(responses);
    let reply = Reply::AlterPartitionReassignments(response);
    Decision::atomic(soft.protections.finish(view, records), reply)
}

/// The current state and the target replicas of each partition that the request reassigns. Unknown
/// partitions and cancellations are left out.
fn reassignment_targets<'a>(
    view: &View<'a>,
    request: &AlterPartitionReassignmentsRequest,
) -> impl Iterator<Item = (Partition<'a>, Vec<i32>)> {
    let topics = request
        .topics
        .iter()
        .filter_map(|requested| Some((view.image.topic_by_name(&requested.name)?, requested)));
    topics.flat_map(|(topic, requested)| {
        requested.partitions.iter().filter_map(move |partition| {
            let target = partition.replicas.as_ref()?.iter().map(|id| id.0);
            let state = topic.partition(PartitionId(partition.partition_index))?;
            Some((state, target.collect()))
        })
    })
}

/// Validates the request for one partition, and returns the change that starts or cancels its
/// reassignment.
fn change_for_partition<'a>(
    rules: ElectionRules<'a>,
    (topic, config): (TopicRef<'a>, ElectionConfig),
    requested: &ReassignablePartition,
    allows_factor_change: bool,
    (partition_limits, drained_brokers): (&mut PartitionLimits<'_>, &[i32]),
) -> Result<PartitionChangeBuilder<'a>, ApiError> {
    let id = requested.partition_index;
    let Some(partition) = partition_of(topic, id) else {
        return Err(ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("Unable to find partition {}:{id}.", topic.name()),
        ));
    };
    let old = partition.state;

    let change = PartitionChangeBuilder::new(rules, partition, config.min_isr);
    let change = match &requested.replicas {
        None => cancel_reassignment(change.election(config.election), partition, config)?,
        Some(replicas) => {
            let replicas: Vec<i32> = replicas.iter().map(|id| id.0).collect();
            check_assignment(rules.image, &replicas, None)?;
            if !allows_factor_change {
                check_replication_factor(old, replicas.len())?;
            }
            partition_limits.add_reassignment(topic.name(), old, &replicas, drained_brokers)?;
            start_reassignment(change, old, replicas)
        }
    };
    Ok(change)
}

/// Adds the original directories to the second record that a request writes for the same partition.
/// Both records are computed from the state before the request, so the second record omits
/// directories that equal the original ones. But the first record may have changed the number of
/// directories, which then would not match the second record's replicas.
fn add_directories(view: &View<'_>, record: &mut VersionedRecord) {
    if let Record::PartitionChange(change) = &mut record.record
        && change.replicas.is_some()
        && change.directories.is_none()
        && metadata_version(view.image).directory_assignment()
    {
        let old = view
            .image
            .partition(change.topic_id, PartitionId(change.partition_id));
        change.directories = old.map(|old| old.state.directories().to_vec());
    }
}

/// Cancels a reassignment: restores the replicas that the partition had before it.
fn cancel_reassignment<'a>(
    change: PartitionChangeBuilder<'a>,
    partition: FoundPartition<'_>,
    config: ElectionConfig,
) -> Result<PartitionChangeBuilder<'a>, ApiError> {
    let old = partition.state;
    if !old.reassigning() {
        return Err(ErrorCode::NoReassignmentInProgress.into());
    }

    let invalid_assignment =
        |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    let without_added = |list: &[i32]| -> Vec<i32> {
        let kept_ids = list.iter().filter(|id| !old.adding().contains(id));
        kept_ids.copied().collect()
    };
    let replicas = without_added(old.replicas());
    let mut isr = without_added(old.isr());

    if isr.is_empty() {
        // Only added replicas are in sync, so the remaining ones may lack records.
        let Some(&first_replica) = replicas.first() else {
            let message = "Invalid replica assignment: addingReplicas contains all replicas.";
            return invalid_assignment(message.to_owned());
        };
        if config.election != Election::Unclean {
            return invalid_assignment(format!(
                "Unable to revert partition assignment for {}:{} because it would require an \
                 unclean leader election.",
                partition.topic.name(),
                partition.index
            ));
        }
        isr.push(first_replica);
    }

    Ok(change
        .isr(isr)
        .replicas(replicas)
        .removing(Vec::new())
        .adding(Vec::new()))
}

/// Starts a reassignment to the replicas in `target`.
fn start_reassignment<'a>(
    mut change: PartitionChangeBuilder<'a>,
    old: Partition<'_>,
    target: Vec<i32>,
) -> PartitionChangeBuilder<'a> {
    let old_replicas: BTreeSet<i32> = old.replicas().iter().copied().collect();
    let new_replicas: BTreeSet<i32> = target.iter().copied().collect();
    let removing: Vec<i32> = old_replicas.difference(&new_replicas).copied().collect();
    let adding: Vec<i32> = new_replicas.difference(&old_replicas).copied().collect();

    let mut replicas = target;
    replicas.extend(&removing);
    if replicas != old.replicas() {
        change = change.replicas(replicas);
    }

    // As in the Java controller, an empty `removing` or `adding` list does not clear the list that
    // a running reassignment has set.
    if !removing.is_empty() {
        change = change.removing(removing);
    }
    if !adding.is_empty() {
        change = change.adding(adding);
    }
    change
}

/// Rejects a request that changes the replication factor (KIP-860). During a reassignment, the
/// current factor is the number of replicas that the partition will have after it.
fn check_replication_factor(old: Partition<'_>, requested_factor: usize) -> Result<(), ApiError> {
    let current_factor = if old.reassigning() {
        let kept_replicas = old.replicas().iter().chain(old.adding());
        let kept_replicas = kept_replicas.filter(|id| !old.removing().contains(id));
        kept_replicas.collect::<BTreeSet<_>>().len()
    } else {
        old.replicas().len()
    };
    if current_factor == requested_factor {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::InvalidReplicationFactor,
        format!("The replication factor is changed from {current_factor} to {requested_factor}"),
    ))
}

/// Handles ListPartitionReassignments v0: lists the ongoing reassignments in the committed image,
/// grouped by topic. Unknown partitions and partitions without a reassignment are omitted.
///
/// # Errors
/// `POLICY_VIOLATION` if the request names too many partitions.
pub(in crate::controller) fn list(
    view: &View<'_>,
    request: &ListPartitionReassignmentsRequest,
) -> Result<Decision, ApiError> {
    let requested_topics = request.topics.iter().flatten();
    check_item_limit(
        requested_topics
            .map(|topic| 1 + topic.partition_indexes.len())
            .sum(),
    )?;

    let image = view.committed;
    let partitions_by_topic: Vec<Vec<FoundPartition<'_>>> = match &request.topics {
        None => {
            let mut reassigning_partitions: Vec<_> = image.partitions_reassigning().collect();
            reassigning_partitions
                .sort_unstable_by_key(|partition| (partition.topic.name(), partition.index));
            let topics = reassigning_partitions.chunk_by(|a, b| a.topic.id() == b.topic.id());
            topics.map(<[_]>::to_vec).collect()
        }
        Some(topics) => {
            let topics = topics.iter().filter_map(|requested| {
                let topic = image.topic_by_name(&requested.name)?;
                let ids = requested.partition_indexes.iter().copied().map(PartitionId);
                let partitions = ids.filter_map(|id| image.partition(topic.id(), id));
                Some(
                    partitions
                        .filter(|partition| partition.state.reassigning())
                        .collect(),
                )
            });
            topics.collect()
        }
    };

    let topics = partitions_by_topic
        .iter()
        .filter(|partitions| !partitions.is_empty());
    let topics = topics.map(|partitions| {
        listed::OngoingTopicReassignment::default()
            .with_name(TopicName(text(partitions[0].topic.name())))
            .with_partitions(partitions.iter().map(ongoing_reassignment).collect())
    });
    let response = ListPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_topics(topics.collect());
    let reply = Reply::ListPartitionReassignments(response);
    Ok(Decision::reply_only(reply))
}

fn ongoing_reassignment(
    FoundPartition {
        index: id, state, ..
    }: &FoundPartition<'_>,
) -> listed::OngoingPartitionReassignment {
    let broker_ids = |list: &[i32]| list.iter().copied().map(BrokerId).collect();
    listed::OngoingPartitionReassignment::default()
        .with_partition_index(id.0)
        .with_replicas(broker_ids(state.replicas()))
        .with_adding_replicas(broker_ids(state.adding()))
        .with_removing_replicas(broker_ids(state.removing()))
}
