//! What an operator must know before executing a plan. The warnings never change the plan.

use std::collections::BTreeMap;

use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::controller::safeguards::SafeguardPolicy;
use kraftd_core::image::Image;
use kraftd_core::keys::{BROKER_PARTITIONS_MAX, DISK_WARN};
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{bytes, count};

use super::placement::{Placement, PlannedBroker};
use super::{DiskSpace, LoadChange, Reassignment, Request, partitions_sentence, racks};
use crate::facts::listed::{LISTED_MAX, PartitionList};
use crate::facts::subject::brokers_have;
use crate::remedies::FEWER_REPLICAS_COST;

/// All warnings for a finished plan, in the order in which they are printed.
pub(super) fn collect(
    image: &Image,
    request: Request<'_>,
    space: &DiskSpace,
    placement: &Placement,
    moves: &[Reassignment<'_>],
    loads: &[LoadChange],
) -> Vec<String> {
    [
        drained_broker_warnings(image, request, placement),
        min_isr_warnings(image, request, moves),
        exclusion_warnings(placement),
        rack_warnings(image, request, moves, &placement.brokers),
        policy_warnings(SafeguardPolicy::resolve(image, request.quorum), moves),
        disk_space_warnings(space, loads, moves),
    ]
    .concat()
}

/// Warns of drained brokers that are down or cordoned, which affects a throttle and a rollback.
fn drained_broker_warnings(
    image: &Image,
    request: Request<'_>,
    placement: &Placement,
) -> Vec<String> {
    let brokers = placement.brokers.iter();
    let unassignable = brokers.filter(|broker| broker.is_leaving && !broker.is_assignable);
    let unassignable = Vec::from_iter(unassignable.map(|broker| broker.id));
    let runs = |id: &i32| {
        image
            .broker(NodeId(*id))
            .is_some_and(|broker| !broker.fenced)
    };
    let is_down = |id: &&i32| !runs(id) || request.silent_brokers.contains(id);

    let warnings = [
        unassignable.iter().find(is_down).map(|id| {
            format!(
                "Execute the plan without --throttle: kafka-reassign-partitions.sh would wait \
                     for broker {id}, which is down."
            )
        }),
        (!unassignable.is_empty()).then(|| {
            let who = brokers_have(&unassignable);
            format!("{who} to be running and uncordoned before you can roll the plan back.")
        }),
    ];
    warnings.into_iter().flatten().collect()
}

/// Warns of partitions that can fall below `min.insync.replicas`, during the plan or after it.
fn min_isr_warnings(
    image: &Image,
    request: Request<'_>,
    moves: &[Reassignment<'_>],
) -> Vec<String> {
    let defaults = MinIsrDefaults::new(image, request.min_isr);

    // The effective minimum is at most the number of replicas. So adding replicas can raise it
    // before they are in sync.
    let mut blocked = PartitionList::default();
    let mut maybe_blocked = PartitionList::default();
    for planned in moves
        .iter()
        .filter(|planned| planned.new_replica_count() > 0)
    {
        let old = planned.partition.state;
        let min_isr = defaults.of_topic(image, planned.partition.topic.name());
        let needed_during = min_isr.needed_with(
            old.leader(),
            old.replicas().len() + planned.new_replica_count(),
        );
        if (min_isr.needed(old)..needed_during).contains(&old.isr().len()) {
            blocked.add(LISTED_MAX, planned.partition);
        } else if min_isr.known_on_leader(old.leader()).is_none() && old.replicas().len() < 3 {
            maybe_blocked.add(LISTED_MAX, planned.partition);
        }
    }

    let mut shrunk = PartitionList::default();
    let mut without_spare_replica = PartitionList::default();
    for planned in moves {
        let old = planned.partition.state;
        let new_count = planned.replicas.len();
        if new_count >= old.replicas().len() {
            continue;
        }
        shrunk.add(LISTED_MAX, planned.partition);
        let min_isr = defaults.of_topic(image, planned.partition.topic.name());
        if min_isr.needed_with(old.leader(), new_count) == new_count {
            without_spare_replica.add(LISTED_MAX, planned.partition);
        }
    }

    let warnings = [
        partitions_sentence(
            &blocked,
            "will reject acks=all until a new replica is in sync",
        ),
        partitions_sentence(
            &maybe_blocked,
            "may reject acks=all during the reassignment; pass the brokers' min.insync.replicas \
             with --min-isr",
        ),
        partitions_sentence(&shrunk, "will have fewer replicas")
            .map(|fact| format!("{fact} {FEWER_REPLICAS_COST}")),
        partitions_sentence(
            &without_spare_replica,
            "will have no more replicas than min ISR, so any broker restart stops their writes",
        ),
    ];
    warnings.into_iter().flatten().collect()
}

/// Names the brokers that take no part in the plan, and counts the partitions that it cannot
/// change.
fn exclusion_warnings(placement: &Placement) -> Vec<String> {
    let excluded = placement
        .brokers
        .iter()
        .filter(|broker| broker.is_excluded());
    let excluded = Vec::from_iter(excluded.map(|broker| broker.id));
    let assignments = placement.assignments.iter();
    let fixed_count = assignments.filter(|assignment| assignment.is_fixed).count();

    let warnings = [
        (!excluded.is_empty()).then(|| {
            let who = brokers_have(&excluded);
            format!("{who} no part in the plan: down, cordoned or not registered.")
        }),
        (fixed_count > 0).then(|| {
            let total = count(fixed_count, "partition");
            format!(
                "{total} cannot change: offline, being reassigned, or with a broker that is down \
                 or cordoned."
            )
        }),
    ];
    warnings.into_iter().flatten().collect()
}

/// Warns of partitions that end up in fewer racks, and of brokers without a rack.
fn rack_warnings(
    image: &Image,
    request: Request<'_>,
    moves: &[Reassignment<'_>],
    brokers: &[PlannedBroker],
) -> Vec<String> {
    let mut losing_rack = PartitionList::default();
    for planned in moves {
        let old = planned.partition.state.replicas();
        // Without `--disable-rack-aware`, only a lower replication factor can cost a rack.
        let may_lose_rack = request.ignores_racks || planned.replicas.len() < old.len();
        if may_lose_rack && racks::uses_fewer_racks(image, old, &planned.replicas) {
            losing_rack.add(LISTED_MAX, planned.partition);
        }
    }

    let effect = if request.ignores_racks {
        "will use fewer racks with --disable-rack-aware, so the failure of one rack can take more \
         replicas offline"
    } else {
        "will use fewer racks; plan again when all replicas are in sync"
    };
    let missing_racks = racks::missing_rack_warning(image, brokers);
    partitions_sentence(&losing_rack, effect)
        .into_iter()
        .chain(missing_racks)
        .collect()
}

/// Warns if the plan adds replicas to a demoted broker, or exceeds the limit of replicas on a
/// broker.
fn policy_warnings(policy: SafeguardPolicy<'_>, moves: &[Reassignment<'_>]) -> Vec<String> {
    // Only the brokers that get new replicas have an entry.
    let mut replica_counts = BTreeMap::<i32, usize>::new();
    for planned in moves {
        let old = planned.partition.state.replicas();
        for id in planned.replicas.iter().filter(|id| !old.contains(id)) {
            *replica_counts.entry(*id).or_default() += 1;
        }
    }
    let demoted = Vec::from_iter(
        policy
            .demoted()
            .ids()
            .filter(|id| replica_counts.contains_key(id)),
    );

    // During the reassignments, a broker has its new replicas and still all of its old ones.
    let mut over_limit = Vec::new();
    let limit = policy.value(BROKER_PARTITIONS_MAX);
    if let Some(limit) = limit.and_then(|text| text.parse::<usize>().ok()) {
        for id in policy
            .image
            .partitions()
            .flat_map(|partition| partition.state.replicas())
        {
            replica_counts.entry(*id).and_modify(|total| *total += 1);
        }
        let too_full = replica_counts.iter().filter(|(_, total)| **total > limit);
        over_limit.extend(too_full.map(|(id, _)| *id));
    }

    let warnings = [
        (!demoted.is_empty()).then(|| {
            let who = brokers_have(&demoted);
            format!("{who} been demoted, but the plan adds replicas there.")
        }),
        (!over_limit.is_empty()).then(|| {
            format!(
                "{} too many replicas for {BROKER_PARTITIONS_MAX} during this plan, so the \
                 controller may refuse reassignments. Raise the limit, or demote a broker that you \
                 drain.",
                brokers_have(&over_limit)
            )
        }),
    ];
    warnings.into_iter().flatten().collect()
}

/// Warns of brokers that lack disk space, and of reassigned partitions whose size is unknown.
fn disk_space_warnings(
    space: &DiskSpace,
    loads: &[LoadChange],
    moves: &[Reassignment<'_>],
) -> Vec<String> {
    let mut of_unknown_size = PartitionList::default();
    for planned in moves {
        if space.is_known()
            && planned.new_replica_count() > 0
            && space.partition_bytes(planned.partition).is_none()
        {
            of_unknown_size.add(LISTED_MAX, planned.partition);
        }
    }

    loads
        .iter()
        .filter_map(|load| full_broker_warning(space, load))
        .chain(partitions_sentence(
            &of_unknown_size,
            "will be reassigned, but their size is unknown",
        ))
        .collect()
}

/// Warns if the plan fills a broker too far, or avoids it because it is full already. The replicas
/// that the broker gives away free no space, because they stay until their copies are complete.
fn full_broker_warning(space: &DiskSpace, load: &LoadChange) -> Option<String> {
    let id = load.broker;
    let spare = space.spare_bytes(id)?;
    let [replicas_before, replicas_after] = load.replicas;

    if load.received_bytes > spare && space.assumes_shared_volume(id) {
        Some(format!(
            "The plan may fill broker {id} beyond {DISK_WARN}: the broker receives {}, and has \
             room for {} if its log directories of equal size share one volume.",
            bytes(load.received_bytes),
            bytes(spare)
        ))
    } else if load.received_bytes > spare {
        Some(format!(
            "The plan must fill broker {id} beyond {DISK_WARN}: the broker receives {}, and \
             has room for {}. Free or add space first.",
            bytes(load.received_bytes),
            bytes(spare)
        ))
    } else if spare == 0 && replicas_before <= replicas_after {
        Some(format!(
            "The disk usage of broker {id} is above {DISK_WARN}, so the plan copies no \
             messages there."
        ))
    } else {
        None
    }
}
