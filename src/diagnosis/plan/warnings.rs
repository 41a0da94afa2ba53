//! The warnings that an operator must read before executing a reassignment plan. They never change
//! the plan.

use std::collections::BTreeMap;

use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::controller::protections::ProtectionPolicy;
use kraftd_core::image::Image;
use kraftd_core::keys::{BROKER_PARTITIONS_MAX, DISK_WARN};
use kraftd_core::types::format::{bytes, count};

use super::model::{LoadChange, Reassignment, Request, partitions_message};
use super::placement::{Placement, PlannedBroker};
use super::racks;
use super::space::DiskSpace;
use crate::facts::listed::{LISTED_MAX, PartitionList};
use crate::facts::subject::brokers_have;
use crate::remedies::FEWER_REPLICAS_WARNING;

/// All warnings for a finished plan, in the order in which they are printed.
pub(super) fn all_warnings(
    image: &Image,
    request: Request<'_>,
    space: &DiskSpace,
    placement: &Placement,
    reassignments: &[Reassignment<'_>],
    loads: &[LoadChange],
) -> Vec<String> {
    [
        Vec::from_iter(rollback_warning(placement)),
        min_isr_warnings(image, request, reassignments),
        exclusion_warnings(placement),
        rack_warnings(image, request, reassignments, &placement.brokers),
        Vec::from_iter(demotion_warning(
            ProtectionPolicy::resolve(image, request.quorum),
            reassignments,
        )),
        disk_space_warnings(space, loads, reassignments),
    ]
    .concat()
}

/// Why a finished plan must not be executed as it is. Unlike warnings, these change the exit code.
pub(super) fn obstacles(
    policy: ProtectionPolicy<'_>,
    space: &DiskSpace,
    reassignments: &[Reassignment<'_>],
    loads: &[LoadChange],
) -> Vec<String> {
    let full_disks = loads
        .iter()
        .filter_map(|load| full_broker_obstacle(space, load));
    full_disks
        .chain(replica_limit_obstacle(policy, reassignments))
        .collect()
}

/// Warns if a broker to be drained is down or cordoned. The plan then cannot be rolled back.
fn rollback_warning(placement: &Placement) -> Option<String> {
    let brokers = placement.brokers.iter();
    let unassignable_brokers = brokers.filter(|broker| broker.is_leaving && !broker.is_assignable);
    let unassignable_ids = Vec::from_iter(unassignable_brokers.map(|broker| broker.id));

    (!unassignable_ids.is_empty()).then(|| {
        let who = brokers_have(&unassignable_ids);
        format!("{who} to be running and uncordoned before you can roll the plan back.")
    })
}

/// Warns of partitions that can fall below `min.insync.replicas`, during the plan or after it.
fn min_isr_warnings(
    image: &Image,
    request: Request<'_>,
    reassignments: &[Reassignment<'_>],
) -> Vec<String> {
    let min_isr_defaults = MinIsrDefaults::new(image, request.min_isr);

    // A partition's effective min ISR is capped at its number of replicas. So adding replicas can
    // raise the min ISR before the new replicas are in sync, which blocks writes.
    let mut blocked_partitions = PartitionList::default();
    let mut maybe_blocked_partitions = PartitionList::default();
    for reassignment in reassignments
        .iter()
        .filter(|reassignment| reassignment.new_replica_count() > 0)
    {
        let old_state = reassignment.partition.state;
        let min_isr = min_isr_defaults.of_topic(image, reassignment.partition.topic.name());
        let min_isr_during_move = min_isr.required_isr_size_with(
            old_state.leader(),
            old_state.replicas().len() + reassignment.new_replica_count(),
        );
        if (min_isr.required_isr_size(old_state)..min_isr_during_move)
            .contains(&old_state.isr().len())
        {
            blocked_partitions.add(LISTED_MAX, reassignment.partition);
        } else if min_isr
            .known_value_with_leader(old_state.leader())
            .is_none()
            && old_state.replicas().len() < 3
        {
            maybe_blocked_partitions.add(LISTED_MAX, reassignment.partition);
        }
    }

    let mut shrunk_partitions = PartitionList::default();
    let mut partitions_at_min_isr = PartitionList::default();
    for reassignment in reassignments {
        let old_state = reassignment.partition.state;
        let new_count = reassignment.replicas.len();
        if new_count >= old_state.replicas().len() {
            continue;
        }
        shrunk_partitions.add(LISTED_MAX, reassignment.partition);
        let min_isr = min_isr_defaults.of_topic(image, reassignment.partition.topic.name());
        if min_isr.required_isr_size_with(old_state.leader(), new_count) == new_count {
            partitions_at_min_isr.add(LISTED_MAX, reassignment.partition);
        }
    }

    let warnings = [
        partitions_message(
            &blocked_partitions,
            "will reject acks=all until a new replica is in sync",
        ),
        partitions_message(
            &maybe_blocked_partitions,
            "may reject acks=all during the reassignment; pass the brokers' min.insync.replicas \
             with --min-isr",
        ),
        partitions_message(&shrunk_partitions, "will have fewer replicas")
            .map(|warning| format!("{warning} {FEWER_REPLICAS_WARNING}")),
        partitions_message(
            &partitions_at_min_isr,
            "will have no more replicas than min ISR, so any broker restart stops their writes",
        ),
    ];
    warnings.into_iter().flatten().collect()
}

/// Warns of the brokers that the plan ignores because they are unavailable, and of the number of
/// partitions that it cannot change.
fn exclusion_warnings(placement: &Placement) -> Vec<String> {
    let excluded_brokers = placement
        .brokers
        .iter()
        .filter(|broker| broker.is_excluded());
    let excluded_ids = Vec::from_iter(excluded_brokers.map(|broker| broker.id));
    let assignments = placement.assignments.iter();
    let unchangeable_count = assignments
        .filter(|assignment| assignment.is_unchangeable)
        .count();

    let warnings = [
        (!excluded_ids.is_empty()).then(|| {
            let who = brokers_have(&excluded_ids);
            format!("{who} no part in the plan: down, cordoned or not registered.")
        }),
        (unchangeable_count > 0).then(|| {
            let partitions = count(unchangeable_count, "partition");
            format!(
                "{partitions} cannot change: offline, being reassigned, or with a broker that is \
                 down or cordoned. Only --drain moves replicas off such a broker."
            )
        }),
    ];
    warnings.into_iter().flatten().collect()
}

/// Warns of partitions that end up in fewer racks, and of brokers without a rack.
fn rack_warnings(
    image: &Image,
    request: Request<'_>,
    reassignments: &[Reassignment<'_>],
    brokers: &[PlannedBroker],
) -> Vec<String> {
    let mut partitions_losing_rack = PartitionList::default();
    for reassignment in reassignments {
        let old_replicas = reassignment.partition.state.replicas();
        // Without `--disable-rack-aware`, a partition can end up in fewer racks only if its
        // replication factor is lowered.
        let may_lose_rack =
            request.ignores_racks || reassignment.replicas.len() < old_replicas.len();
        if may_lose_rack && racks::uses_fewer_racks(image, old_replicas, &reassignment.replicas) {
            partitions_losing_rack.add(LISTED_MAX, reassignment.partition);
        }
    }

    let effect = if request.ignores_racks {
        "will use fewer racks with --disable-rack-aware, so the failure of one rack can take more \
         replicas offline"
    } else {
        "will use fewer racks; plan again when all replicas are in sync"
    };
    let missing_rack_warning = racks::missing_rack_warning(image, brokers);
    partitions_message(&partitions_losing_rack, effect)
        .into_iter()
        .chain(missing_rack_warning)
        .collect()
}

/// The number of new replicas of each broker that gets any.
fn new_replica_counts(reassignments: &[Reassignment<'_>]) -> BTreeMap<i32, usize> {
    let mut replica_counts = BTreeMap::<i32, usize>::new();
    for id in reassignments.iter().flat_map(Reassignment::new_replicas) {
        *replica_counts.entry(id).or_default() += 1;
    }
    replica_counts
}

/// Warns if the plan adds replicas to a demoted broker.
fn demotion_warning(
    policy: ProtectionPolicy<'_>,
    reassignments: &[Reassignment<'_>],
) -> Option<String> {
    let replica_counts = new_replica_counts(reassignments);
    let demoted = policy.demoted();
    let demoted_ids = Vec::from_iter(demoted.ids().filter(|id| replica_counts.contains_key(id)));

    (!demoted_ids.is_empty()).then(|| {
        let who = brokers_have(&demoted_ids);
        format!("{who} been demoted, but the plan adds replicas there.")
    })
}

/// Says so if the plan exceeds the limit of replicas on a broker.
fn replica_limit_obstacle(
    policy: ProtectionPolicy<'_>,
    reassignments: &[Reassignment<'_>],
) -> Option<String> {
    let replica_limit: usize = policy.value(BROKER_PARTITIONS_MAX)?.parse().ok()?;

    // During the reassignments, a broker has its new replicas and still all of its old ones.
    let mut replica_counts = new_replica_counts(reassignments);
    let partitions = policy.image.partitions();
    for id in partitions.flat_map(|partition| partition.state.replicas()) {
        replica_counts.entry(*id).and_modify(|total| *total += 1);
    }
    replica_counts.retain(|_, total| *total > replica_limit);

    (!replica_counts.is_empty()).then(|| {
        format!(
            "{} too many replicas for {BROKER_PARTITIONS_MAX} during this plan, so the controller \
             may refuse reassignments. Raise the limit, or demote a broker that you drain.",
            brokers_have(&Vec::from_iter(replica_counts.into_keys()))
        )
    })
}

/// Warns of brokers that lack disk space, and of reassigned partitions whose size is unknown.
fn disk_space_warnings(
    space: &DiskSpace,
    loads: &[LoadChange],
    reassignments: &[Reassignment<'_>],
) -> Vec<String> {
    let mut unknown_size_partitions = PartitionList::default();
    for reassignment in reassignments {
        if space.is_known()
            && reassignment.new_replica_count() > 0
            && space.partition_bytes(reassignment.partition).is_none()
        {
            unknown_size_partitions.add(LISTED_MAX, reassignment.partition);
        }
    }

    loads
        .iter()
        .filter_map(|load| full_broker_warning(space, load))
        .chain(partitions_message(
            &unknown_size_partitions,
            "will be reassigned, but their size is unknown",
        ))
        .collect()
}

/// Says so if the plan fills a broker beyond the disk warning level. Replicas that leave the broker
/// do not count as freed space, because they stay on disk until their reassignments finish.
fn full_broker_obstacle(space: &DiskSpace, load: &LoadChange) -> Option<String> {
    let id = load.broker;
    let spare_bytes = space.spare_bytes(id)?;

    (load.received_bytes > spare_bytes && !space.assumes_shared_volume(id)).then(|| {
        format!(
            "The plan must fill broker {id} beyond {DISK_WARN}: the broker receives {}, and has \
             room for {}. Free or add space first.",
            bytes(load.received_bytes),
            bytes(spare_bytes)
        )
    })
}

/// Warns if the plan fills a broker beyond the disk warning level only under a pessimistic guess,
/// or gives it no data because it is already beyond that level.
fn full_broker_warning(space: &DiskSpace, load: &LoadChange) -> Option<String> {
    let id = load.broker;
    let spare_bytes = space.spare_bytes(id)?;
    let [replicas_before, replicas_after] = load.replica_counts;

    if load.received_bytes > spare_bytes && space.assumes_shared_volume(id) {
        Some(format!(
            "The plan may fill broker {id} beyond {DISK_WARN}: the broker receives {}, and has \
             room for {} if its log directories of equal size share one volume.",
            bytes(load.received_bytes),
            bytes(spare_bytes)
        ))
    } else if spare_bytes == 0 && load.received_bytes == 0 && replicas_before <= replicas_after {
        Some(format!(
            "The disk usage of broker {id} is above {DISK_WARN}, so the plan copies no \
             messages there."
        ))
    } else {
        None
    }
}
