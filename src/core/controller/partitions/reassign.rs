//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455, KIP-860): moves replicas to
//! other brokers.
//!
//! During a reassignment the partition has the wanted replicas, followed by those to be removed.
//! Any later change of the partition that finds the wanted ones in sync completes the reassignment:
//! see `partition_change`.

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
use super::partition_change::Change;
use super::rules::Rules;
use crate::controller::levels::metadata_version;
use crate::controller::safeguards::{PendingClaim, SafeguardPolicy};
use crate::controller::topics::new_partitions::check_assignment;
use crate::controller::topics::protection::Limits;
use crate::controller::topics::topic_names;
use crate::controller::{
    Decision, RECORDS_PER_OPERATION_MAX, Reply, SoftState, View, check_item_limit, error_fields,
    text,
};
use crate::image::{FoundPartition, Partition, TopicRef};
use crate::records::{Record, VersionedRecord};
use crate::types::{ApiError, ErrorCode, PartitionId};

/// Handles AlterPartitionReassignments v0 and v1. Each partition succeeds or fails on its own; all
/// records are written in one batch. Version 0 always allows other replication factors.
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
        return Ok(Decision::only(Reply::AlterPartitionReassignments(response)));
    }
    let named = request.topics.iter();
    let item_count = named.map(|topic| 1 + topic.partitions.len()).sum();
    check_item_limit(item_count)?;

    let claims = erased_claims(view, soft, &request);
    let elections = soft.safeguards.end_waits(view, &claims, item_count)?;
    if elections.is_empty() {
        return Ok(reassign(view, soft, request));
    }

    // The Java controller has made these elections already, so the changes start from their result.
    let image = view.image_after(&elections);
    let after_elections = View {
        image: &image,
        next_offset: view.last_of(&elections).next(),
        ..*view
    };
    let mut decision = reassign(&after_elections, soft, request);
    decision.records.splice(..0, elections);
    Ok(decision)
}

/// The claims of deferred elections that the request would erase, because it gives the ISR of their
/// partition to other replicas, or removes the replica that Kafka would elect.
fn erased_claims<'a>(
    view: &View<'a>,
    soft: &SoftState,
    request: &AlterPartitionReassignmentsRequest,
) -> Vec<PendingClaim<'a>> {
    if view.image.leaderless_count() == 0 {
        return Vec::new();
    }
    let configs = ElectionConfigs::new(view);
    let rules = Rules::new(SafeguardPolicy::of(view));
    let any_factor = request.allow_replication_factor_change;
    let mut limits = Limits::new(view);
    let drained = limits.drained(view, targets(view, request));

    // A request can name a partition twice.
    let mut claims = BTreeMap::new();
    for requested in &request.topics {
        let Some(topic) = view.image.topic_by_name(&requested.name) else {
            continue;
        };
        for wanted in &requested.partitions {
            let index = PartitionId(wanted.partition_index);
            let found = view.image.partition(topic.id(), index);
            let Some(claim) = found.and_then(|found| soft.safeguards.pending_claim(view, found))
            else {
                continue;
            };

            let config = configs.of_topic(topic);
            let limits = (&mut limits, drained.as_slice());
            if let Ok(change) = alter(rules, (topic, config), wanted, any_factor, limits)
                && !change.keeps_isr_and_replica(claim.choice.broker)
            {
                claims.insert(claim.partition.key(), claim);
            }
        }
    }
    claims.into_values().collect()
}

/// Starts, changes or cancels the reassignment of each partition in the request.
fn reassign(
    view: &View<'_>,
    soft: &mut SoftState,
    request: AlterPartitionReassignmentsRequest,
) -> Decision {
    let any_factor = request.allow_replication_factor_change;
    let mut records = soft.safeguards.draft(view);
    let mut changed = BTreeSet::new();
    let (configs, rules) = (
        ElectionConfigs::new(view),
        Rules::new(SafeguardPolicy::of(view)),
    );
    let mut limits = Limits::new(view);
    let drained = limits.drained(view, targets(view, &request));
    let mut responses = Vec::with_capacity(request.topics.len());
    for requested in request.topics {
        let topic = view.image.topic_by_name(&requested.name);
        let topic = topic.map(|it| (it, configs.of_topic(it)));
        let partitions = requested.partitions.iter().map(|wanted| {
            let index = wanted.partition_index;
            let altered = match topic {
                // As in Java, the partitions beyond the limit are rejected and the others written.
                Some(_) if records.len() >= RECORDS_PER_OPERATION_MAX => {
                    Err(ErrorCode::UnknownServerError.into())
                }
                Some((topic, config)) => alter(
                    rules,
                    (topic, config),
                    wanted,
                    any_factor,
                    (&mut limits, &drained),
                ),
                None => Err(ApiError::new(
                    ErrorCode::UnknownTopicOrPartition,
                    format!(
                        "Unable to find a topic named {}.",
                        topic_names::shown(&requested.name)
                    ),
                )),
            };
            let altered = altered.map(|change| {
                if let Some((record, (topic, _))) = records.add(change).zip(topic)
                    && !changed.insert((topic.id(), index))
                {
                    add_directories(view, record);
                }
            });
            let (code, message) = error_fields(altered.err());
            reply::ReassignablePartitionResponse::default()
                .with_partition_index(index)
                .with_error_code(code)
                .with_error_message(message)
        });
        let partitions = partitions.collect();
        let topic = reply::ReassignableTopicResponse::default().with_name(requested.name);
        responses.push(topic.with_partitions(partitions));
    }
    let response = AlterPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_allow_replication_factor_change(any_factor)
        .with_responses(responses);
    let reply = Reply::AlterPartitionReassignments(response);
    Decision::atomic(soft.safeguards.finish(view, records), reply)
}

/// Each known partition of a request that gets new replicas, with those.
fn targets<'a>(
    view: &View<'a>,
    request: &AlterPartitionReassignmentsRequest,
) -> impl Iterator<Item = (Partition<'a>, Vec<i32>)> {
    let topics = request
        .topics
        .iter()
        .filter_map(|it| Some((view.image.topic_by_name(&it.name)?, it)));
    topics.flat_map(|(topic, requested)| {
        requested.partitions.iter().filter_map(move |it| {
            let ids = it.replicas.as_ref()?.iter().map(|id| id.0);
            Some((
                topic.partition(PartitionId(it.partition_index))?,
                ids.collect(),
            ))
        })
    })
}

fn alter<'a>(
    rules: Rules<'a>,
    (topic, config): (TopicRef<'a>, ElectionConfig),
    wanted: &ReassignablePartition,
    any_factor: bool,
    (limits, drained): (&mut Limits<'_>, &[i32]),
) -> Result<Change<'a>, ApiError> {
    let id = PartitionId(wanted.partition_index);
    let Some(old) = topic.partition(id) else {
        return Err(ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("Unable to find partition {}:{id}.", topic.name()),
        ));
    };
    let partition = FoundPartition {
        topic,
        index: id,
        state: old,
    };
    let change = Change::new(rules, partition, config.min_isr);
    let change = match &wanted.replicas {
        None => cancel(change.election(config.election), partition, config)?,
        Some(replicas) => {
            let replicas: Vec<i32> = replicas.iter().map(|id| id.0).collect();
            check_assignment(rules.image, &replicas, None)?;
            if !any_factor {
                check_factor(old, replicas.len())?;
            }
            limits.reassign(topic.name(), old, &replicas, drained)?;
            retarget(change, old, replicas)
        }
    };
    Ok(change)
}

/// Adds the directories to a second change of the same partition. Both changes are computed from
/// the state before the request. If the first one changes the number of replicas and the second one
/// keeps the directories, it must repeat them.
fn add_directories(view: &View<'_>, record: &mut VersionedRecord) {
    if let Record::PartitionChange(change) = &mut record.record
        && change.replicas.is_some()
        && change.directories.is_none()
        && metadata_version(view.image).directory_assignment()
    {
        let topic = view.image.topic_by_id(change.topic_id);
        let old = topic.and_then(|topic| topic.partition(PartitionId(change.partition_id)));
        change.directories = old.map(|old| old.directories().to_vec());
    }
}

/// Restores the replicas from before the reassignment.
fn cancel<'a>(
    change: Change<'a>,
    found: FoundPartition<'_>,
    config: ElectionConfig,
) -> Result<Change<'a>, ApiError> {
    let (topic, id, old) = (found.topic, found.index, found.state);
    if !old.reassigning() {
        return Err(ErrorCode::NoReassignmentInProgress.into());
    }
    let invalid =
        |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    let without_added = |list: &[i32]| -> Vec<i32> {
        let kept = list.iter().filter(|id| !old.adding().contains(id));
        kept.copied().collect()
    };
    let replicas = without_added(old.replicas());
    let mut isr = without_added(old.isr());
    if isr.is_empty() {
        // All in-sync replicas would be removed.
        let Some(&first) = replicas.first() else {
            let message = "Invalid replica assignment: addingReplicas contains all replicas.";
            return invalid(message.to_owned());
        };
        if config.election != Election::Unclean {
            return invalid(format!(
                "Unable to revert partition assignment for {}:{id} because it would require an \
                 unclean leader election.",
                topic.name()
            ));
        }
        isr.push(first);
    }
    Ok(change
        .isr(isr)
        .replicas(replicas)
        .removing(Vec::new())
        .adding(Vec::new()))
}

/// Starts a reassignment to the replicas in `target`.
fn retarget<'a>(mut change: Change<'a>, old: Partition<'_>, target: Vec<i32>) -> Change<'a> {
    let before: BTreeSet<i32> = old.replicas().iter().copied().collect();
    let after: BTreeSet<i32> = target.iter().copied().collect();
    let removing: Vec<i32> = before.difference(&after).copied().collect();
    let adding: Vec<i32> = after.difference(&before).copied().collect();
    let mut replicas = target;
    replicas.extend(&removing);
    if replicas != old.replicas() {
        change = change.replicas(replicas);
    }
    // As in Java, empty lists do not replace those of an earlier reassignment.
    if !removing.is_empty() {
        change = change.removing(removing);
    }
    if !adding.is_empty() {
        change = change.adding(adding);
    }
    change
}

/// Rejects a change of the replication factor, compared with the end of the current reassignment
/// (KIP-860).
fn check_factor(old: Partition<'_>, wanted: usize) -> Result<(), ApiError> {
    let current = if old.reassigning() {
        let members = old.replicas().iter().chain(old.adding());
        let members = members.filter(|id| !old.removing().contains(id));
        members.collect::<BTreeSet<_>>().len()
    } else {
        old.replicas().len()
    };
    if current == wanted {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::InvalidReplicationFactor,
        format!("The replication factor is changed from {current} to {wanted}"),
    ))
}

/// Handles ListPartitionReassignments v0: the committed reassignments, by topic name. Unknown
/// partitions and those without a reassignment are omitted.
///
/// # Errors
/// `POLICY_VIOLATION` if the request names too many partitions.
pub(in crate::controller) fn list(
    view: &View<'_>,
    request: &ListPartitionReassignmentsRequest,
) -> Result<Decision, ApiError> {
    let named = request.topics.iter().flatten();
    check_item_limit(named.map(|topic| 1 + topic.partition_indexes.len()).sum())?;
    let image = view.committed;
    let found: Vec<Vec<FoundPartition<'_>>> = match &request.topics {
        None => {
            let mut all: Vec<_> = image.partitions_reassigning().collect();
            all.sort_unstable_by_key(|found| (found.topic.name(), found.index));
            let topics = all.chunk_by(|a, b| a.topic.id() == b.topic.id());
            topics.map(<[_]>::to_vec).collect()
        }
        Some(topics) => {
            let topics = topics.iter().filter_map(|requested| {
                let topic = image.topic_by_name(&requested.name)?;
                let ids = requested.partition_indexes.iter().copied().map(PartitionId);
                let partitions = ids.filter_map(|id| image.partition(topic.id(), id));
                Some(
                    partitions
                        .filter(|found| found.state.reassigning())
                        .collect(),
                )
            });
            topics.collect()
        }
    };
    let topics = found.iter().filter(|partitions| !partitions.is_empty());
    let topics = topics.map(|partitions| {
        listed::OngoingTopicReassignment::default()
            .with_name(TopicName(text(partitions[0].topic.name())))
            .with_partitions(partitions.iter().map(ongoing).collect())
    });
    let response = ListPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_topics(topics.collect());
    let reply = Reply::ListPartitionReassignments(response);
    Ok(Decision::only(reply))
}

fn ongoing(
    FoundPartition {
        index: id,
        state: it,
        ..
    }: &FoundPartition<'_>,
) -> listed::OngoingPartitionReassignment {
    let ids = |list: &[i32]| list.iter().copied().map(BrokerId).collect();
    listed::OngoingPartitionReassignment::default()
        .with_partition_index(id.0)
        .with_replicas(ids(it.replicas()))
        .with_adding_replicas(ids(it.adding()))
        .with_removing_replicas(ids(it.removing()))
}
