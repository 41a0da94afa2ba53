//! `kraftd plan`: computes the reassignments that drain brokers, balance them, or change a
//! replication factor. `docs/maintenance.md` describes the command.
//!
//! The planner keeps making changes that even out the replica or leader counts, and stops when no
//! change helps. So planning again after a plan has been executed gives an empty plan.

mod model;
mod placement;
mod racks;
mod space;
mod spread;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};

use foldhash::fast::FixedState;
use indexmap::IndexSet;
use kraftd_common::{Failure, FailureKind};
use kraftd_core::controller::protections::ProtectionPolicy;
use kraftd_core::image::{FoundPartition, Image, Partition, TopicRef};
use kraftd_core::types::NodeId;
use smallvec::SmallVec;

use self::model::partitions_message;
pub use self::model::{Goal, LoadChange, Reassignment, Request};
use self::placement::{Assignment, Placement, PlannedBroker};
pub use self::space::DiskSpace;
use super::facts::listed::{LISTED_MAX, PartitionList, PartitionName};
use crate::facts::quorum::QuorumView;
use crate::remedies::{Action, Remedy};

/// The throttle that a plan suggests, in bytes/s. The guide's examples have the same rate.
const THROTTLE_RATE: u64 = 50_000_000;

/// The reassignments for a [`Goal`], and what the operator must know about them.
pub struct Plan<'a> {
    /// The reassignments, sorted by topic and partition.
    pub reassignments: Vec<Reassignment<'a>>,
    pub load_changes: Vec<LoadChange>,
    /// Messages for the user that say which partitions do not reach the goal, and why.
    pub failure_messages: Vec<String>,
    pub warnings: Vec<String>,
    /// How to throttle the plan, if Kafka's tool cannot because a broker is down.
    pub throttle: Option<Remedy>,
}

impl<'a> Plan<'a> {
    /// Computes a plan without regard to disk space.
    ///
    /// # Errors
    /// Fails if a broker to drain does not exist, or if only some brokers have a rack.
    pub fn new(image: &'a Image, request: Request<'_>) -> Result<Self, Failure> {
        Self::with_disk_space(image, request, &DiskSpace::default())
    }

    /// Computes a plan that prefers the brokers with enough disk space.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::new`].
    pub fn with_disk_space(
        image: &'a Image,
        request: Request<'_>,
        space: &DiskSpace,
    ) -> Result<Self, Failure> {
        let topics = image
            .topics()
            .filter(|topic| (request.includes_topic)(topic.name()));
        let partitions = Vec::from_iter(topics.flat_map(TopicRef::found_partitions));

        // Build the planner's model of the brokers and partitions as they are now.
        let leaving_ids = match request.goal {
            Goal::Drain(ids) => ids,
            Goal::Balance | Goal::ReplicationFactor(_) => &[],
        };
        let ids = broker_ids(image, image.partitions());
        let mut brokers = planned_brokers(image, &ids, leaving_ids, request)?;
        for broker in &mut brokers {
            broker.spare_bytes = space.spare_bytes(broker.id).unwrap_or(i64::MAX);
        }
        let assignments = partitions.iter().map(|partition| {
            let mut assignment = current_assignment(*partition, &ids, &brokers, request.goal);
            if let Some(bytes) = space.partition_bytes(*partition) {
                assignment.replica_bytes = bytes;
                assignment.brokers_with_data = assignment.replicas.clone();
            }
            assignment
        });
        let mut placement = Placement::new(assignments.collect(), brokers);
        let brokers_before = placement.brokers.clone();

        let original_replicas = |index: usize| {
            current_assignment(partitions[index], &ids, &brokers_before, request.goal).replicas
        };

        // Move, add or drop replicas as the goal requires.
        match request.goal {
            Goal::Drain(_) => {
                placement.drain();
                // A replica that is copied anyway can go to a better rack at no cost.
                placement
                    .spread_over_racks(|index, broker| !original_replicas(index).contains(&broker));
            }
            Goal::Balance => {
                // The racks come first, because a balance never worsens their spread.
                placement.spread_over_racks(|_, _| true);
                placement.balance();
            }
            Goal::ReplicationFactor(factor) => {
                placement.set_replication_factor(factor, |index, id| {
                    // Rank the replicas to keep when lowering the replication factor: the leader
                    // first, then replicas that are in sync or on an active broker.
                    let partition = partitions[index].state;
                    let is_in_sync =
                        partition.isr().contains(&id) && !request.silent_brokers.contains(&id);
                    u8::from(image.is_active(id))
                        + u8::from(is_in_sync)
                        + 3 * u8::from(partition.leader() == id)
                })
            }
        }

        // Spread each topic's replicas evenly over the brokers, and then the preferred leaders.
        let is_balance = matches!(request.goal, Goal::Balance);
        spread::spread_topics_evenly(&mut placement, &original_replicas, is_balance);
        placement.balance_preferred_leaders(is_balance);

        let moves = reassignments(&partitions, &placement);
        let loads = load_changes(&brokers_before, &placement.brokers, &moves, space);
        let policy = ProtectionPolicy::resolve(image, request.quorum);
        let mut failures = failure_messages(&partitions, &placement, request.goal);
        failures.extend(warnings::obstacles(policy, space, &moves, &loads));
        Ok(Self {
            failure_messages: failures,
            warnings: warnings::all_warnings(image, request, space, &placement, &moves, &loads),
            throttle: throttle(image, request, &moves),
            load_changes: loads,
            reassignments: moves,
        })
    }

    /// A lower bound for the number of replicas that must be copied to reach this plan's replica
    /// count on each broker.
    pub fn min_new_replicas(&self) -> usize {
        let loads = self.load_changes.iter();
        loads
            .map(|load| load.replica_counts[1].saturating_sub(load.replica_counts[0]))
            .sum()
    }
}

/// The reassignments of the partitions whose planned replicas differ from their present ones.
fn reassignments<'a>(
    partitions: &[FoundPartition<'a>],
    placement: &Placement,
) -> Vec<Reassignment<'a>> {
    let id_of = |broker: &usize| placement.brokers[*broker].id;

    // `is_changed` stays set if a later move has undone the change, so also compare the replica
    // lists.
    partitions
        .iter()
        .zip(&placement.assignments)
        .filter(|(_, assignment)| assignment.is_changed)
        .map(|(partition, assignment)| Reassignment {
            partition: *partition,
            replicas: assignment.replicas.iter().map(id_of).collect(),
        })
        .filter(|reassignment| *reassignment.replicas != *reassignment.partition.state.replicas())
        .collect()
}

/// The value of [`Plan::throttle`].
fn throttle(image: &Image, request: Request<'_>, moves: &[Reassignment<'_>]) -> Option<Remedy> {
    if moves.iter().all(|planned| planned.new_replica_count() == 0) {
        return None;
    }

    let targets = moves
        .iter()
        .map(|planned| (planned.partition, &planned.replicas[..]));
    let is_running = |id| image.is_active(id) && !request.silent_brokers.contains(&id);
    Action::throttle_if_broker_is_down(targets, is_running, THROTTLE_RATE).map(Remedy::from)
}

fn load_changes(
    brokers_before: &[PlannedBroker],
    brokers_after: &[PlannedBroker],
    moves: &[Reassignment<'_>],
    space: &DiskSpace,
) -> Vec<LoadChange> {
    let mut received_bytes = BTreeMap::<i32, i64>::new();
    for reassignment in moves {
        for id in reassignment.new_replicas() {
            let broker_bytes = received_bytes.entry(id).or_default();
            *broker_bytes = broker_bytes
                .saturating_add(space.partition_bytes(reassignment.partition).unwrap_or(0));
        }
    }

    Vec::from_iter(
        brokers_before
            .iter()
            .zip(brokers_after)
            .map(|(old, new)| LoadChange {
                broker: old.id,
                replica_counts: [old.replica_count, new.replica_count],
                leader_counts: [old.leader_count, new.leader_count],
                received_bytes: received_bytes.get(&old.id).copied().unwrap_or(0),
            }),
    )
}

/// Checks that a drain of the broker `id` would move at least one of these partitions.
///
/// # Errors
/// Fails with the reason why the first partition cannot move.
pub(super) fn check_drain(
    image: &Image,
    id: i32,
    partitions: &[FoundPartition<'_>],
) -> Result<(), Failure> {
    let goal = Goal::Drain(&[id]);
    let request = Request {
        goal,
        includes_topic: &|_| true,
        ignores_racks: false,
        min_isr: None,
        silent_brokers: &[],
        quorum: &QuorumView::default(),
    };
    let ids = broker_ids(image, partitions.iter().copied());
    let brokers = planned_brokers(image, &ids, &[id], request)?;
    let assignments = partitions
        .iter()
        .map(|partition| current_assignment(*partition, &ids, &brokers, goal));
    let mut placement = Placement::new(assignments.collect(), brokers);
    placement.drain();

    let has_any_move = placement
        .assignments
        .iter()
        .any(|assignment| assignment.is_changed);
    match partitions.first().zip(placement.assignments.first()) {
        Some((first_partition, assignment)) if !has_any_move => {
            let wanted_count = assignment.replicas.len();
            let reason_index =
                failure_reason_index(*first_partition, assignment, &placement, wanted_count);
            let reason = FAILURE_REASONS[reason_index];
            let partition = PartitionName::of(first_partition.topic, first_partition.index);
            Err(FailureKind::Invalid.with(format!("{partition} {reason}.")))
        }
        _ => Ok(()),
    }
}

/// The assignment of a partition before the plan. For a partition that is being reassigned, this is
/// the target of that reassignment.
fn current_assignment(
    partition: FoundPartition<'_>,
    ids: &BrokerIds,
    brokers: &[PlannedBroker],
    goal: Goal<'_>,
) -> Assignment {
    let state = partition.state;
    let removing_ids = state.removing();
    let kept_ids = state
        .replicas()
        .iter()
        .filter(|id| !removing_ids.contains(id));
    let replicas: SmallVec<_, _> = kept_ids.filter_map(|id| ids.get_index_of(id)).collect();

    // A reassignment must not include a broker that is down or cordoned. So a partition with a
    // replica on such a broker cannot change, unless the broker is being drained or a lower
    // replication factor may drop that replica.
    let is_blocked = !matches!(goal, Goal::ReplicationFactor(_))
        && replicas
            .iter()
            .any(|broker: &usize| brokers[*broker].is_excluded());
    Assignment {
        replicas,
        begins_topic: partition.index.0 == 0,
        is_unchangeable: state.reassigning() || state.leader() < 0 || is_blocked,
        is_changed: false,
        replica_bytes: 0,
        brokers_with_data: SmallVec::new(),
    }
}

/// The sorted broker ids. The position of an id is the index of its [`PlannedBroker`].
type BrokerIds = IndexSet<i32, FixedState>;

/// The ids of the registered brokers, and of all brokers with a replica of these partitions.
fn broker_ids<'a>(
    image: &Image,
    partitions: impl Iterator<Item = FoundPartition<'a>>,
) -> BrokerIds {
    let mut ids = BrokerIds::from_iter(image.brokers().keys().map(|id| id.0));
    ids.extend(
        partitions
            .flat_map(|partition| partition.state.replicas())
            .copied(),
    );
    ids.sort_unstable();
    ids
}

/// Creates a [`PlannedBroker`] for each of `ids`, with replica and leader counts of 0. Fails if one
/// of `leaving_ids` does not exist, or if only some brokers have a rack.
fn planned_brokers(
    image: &Image,
    ids: &BrokerIds,
    leaving_ids: &[i32],
    request: Request<'_>,
) -> Result<Vec<PlannedBroker>, Failure> {
    if let Some(id) = leaving_ids.iter().find(|id| !ids.contains(*id)) {
        return Err(FailureKind::Invalid.with(format!(
            "Broker {id} is not registered and has no replicas."
        )));
    }

    // Ignore racks if all registered brokers are in the same rack. Otherwise an unregistered
    // broker, whose rack is unknown, would count as a second rack, and moving its replicas would
    // seem to lose that rack.
    let known_racks = BTreeSet::from_iter(image.brokers().values().map(|broker| &broker.rack));
    let uses_racks = !request.ignores_racks && known_racks.len() > 1;
    let rack_of = |id: i32| {
        if uses_racks {
            image.broker(NodeId(id))?.rack.as_deref()
        } else {
            None
        }
    };
    let racks = Vec::from_iter(BTreeSet::from_iter(ids.iter().map(|id| rack_of(*id))));

    let brokers = ids.iter().map(|&id| {
        let registration = image.broker(NodeId(id));
        let is_leaving = leaving_ids.contains(&id);
        let is_assignable = registration
            .is_some_and(|broker| broker.is_active() && broker.has_uncordoned_dir())
            && !request.silent_brokers.contains(&id);
        PlannedBroker {
            id,
            is_assignable,
            rack: racks.partition_point(|rack| *rack < rack_of(id)),
            is_leaving,
            is_usable: is_assignable && !is_leaving,
            replica_count: 0,
            leader_count: 0,
            spare_bytes: i64::MAX,
            received_bytes: 0,
        }
    });
    let brokers = Vec::from_iter(brokers);

    if !request.ignores_racks {
        racks::check_all_have_rack(image, &brokers)?;
    }
    Ok(brokers)
}

/// The possible reasons why a partition does not reach the plan's goal, in the order in which
/// [`failure_reason_index`] tests them.
const FAILURE_REASONS: [&str; 5] = [
    "cannot be reassigned without a leader",
    "cannot be changed until the current reassignment ends",
    "cannot be reassigned while another broker with a replica is down or cordoned; start or \
     uncordon that broker, or drain it too",
    "cannot move all replicas: too few other brokers are usable; add a broker, or first plan fewer \
     replicas with --replication-factor",
    "cannot move all replicas without using fewer racks; --disable-rack-aware allows that for \
     all partitions, so the failure of one rack can take more replicas offline",
];

/// The index in [`FAILURE_REASONS`] of the first reason that applies to a partition. The last
/// reason, rack awareness, is assumed if no other applies.
fn failure_reason_index(
    partition: FoundPartition<'_>,
    assignment: &Assignment,
    placement: &Placement,
    wanted_replica_count: usize,
) -> usize {
    let has_excluded_broker = assignment
        .replicas
        .iter()
        .any(|broker| placement.brokers[*broker].is_excluded());
    let conditions = [
        partition.state.leader() < 0,
        partition.state.reassigning(),
        has_excluded_broker,
        wanted_replica_count > placement.usable_broker_count(),
    ];
    conditions
        .iter()
        .position(|applies| *applies)
        .unwrap_or(conditions.len())
}

/// Builds one message for each reason why partitions stay on a drained broker, or do not get the
/// requested replication factor.
fn failure_messages(
    partitions: &[FoundPartition<'_>],
    placement: &Placement,
    goal: Goal<'_>,
) -> Vec<String> {
    let brokers = &placement.brokers;
    let mut partitions_by_reason = <[PartitionList; 5]>::default();
    let mut unfinished_partitions = PartitionList::default();
    for (partition, assignment) in partitions.iter().zip(&placement.assignments) {
        let replicas = &assignment.replicas;
        let wanted_count = match goal {
            Goal::ReplicationFactor(factor) => factor,
            _ => replicas.len(),
        };
        let has_leaving_broker = replicas.iter().any(|broker| brokers[*broker].is_leaving);
        if has_leaving_broker || replicas.len() != wanted_count {
            let reason_index =
                failure_reason_index(*partition, assignment, placement, wanted_count);
            partitions_by_reason[reason_index].add(LISTED_MAX, *partition);
        } else if is_reassigning_to_goal(partition.state, goal) {
            unfinished_partitions.add(LISTED_MAX, *partition);
        }
    }

    partitions_by_reason
        .iter()
        .zip(FAILURE_REASONS)
        .filter_map(|(partition_list, reason)| partitions_message(partition_list, reason))
        .chain(partitions_message(
            &unfinished_partitions,
            "must still finish a running reassignment to reach the goal; the table shows the \
             replicas after that reassignment",
        ))
        .collect()
}

/// Whether a partition whose target replicas meet the goal does not meet it yet.
fn is_reassigning_to_goal(partition: Partition<'_>, goal: Goal<'_>) -> bool {
    match goal {
        Goal::Drain(ids) => partition.removing().iter().any(|id| ids.contains(id)),
        Goal::ReplicationFactor(_) => partition.adding().len() != partition.removing().len(),
        Goal::Balance => false,
    }
}
