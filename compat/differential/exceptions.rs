//! Recognizes the exceptions of `docs/protection-rules.md` that requests alone can cause: a replica
//! returns on a new disk, an election is doubtful, or Java has a bug in its handling of the ELR.

use kraftd_core::controller::levels;
use kraftd_core::image::{FoundPartition, Image};
use kraftd_core::records::{PartitionChangeRecord, Record, RegisterBrokerRecord};
use kraftd_core::types::ids::is_reserved;
use kraftd_core::types::{NodeId, PartitionId};
use kraftd_harness::differential::requests::Request;

use super::side::Logged;
use super::step::Step;

/// `image` is Java's state before its `records`, and `differs` the result of their comparison.
pub(super) fn is_exception(image: &Image, step: &Step, records: &[Logged], differs: bool) -> bool {
    records
        .iter()
        .any(|it| match (&it.record.record, &step.request) {
            (Record::PartitionChange(it), _) if differs && may_be_doubtful(image, it) => true,
            (Record::PartitionChange(it), _) if differs && keeps_removed_replica(image, it) => true,
            (Record::PartitionChange(it), _) if differs && meets_fixed_elr_bug(image, it) => true,
            (Record::RegisterBroker(it), _) => differs && leaves_replicas_without_id(image, it),
            (Record::PartitionChange(it), Request::AssignReplicasToDirs(request)) => {
                let broker = image
                    .broker(NodeId(request.broker_id.0))
                    .expect("Java knows it");
                let mut named = request.directories.iter().map(|it| it.id);
                if differs
                    && named
                        .any(|it| !is_reserved(it) && (broker.fenced || !broker.has_online_dir(it)))
                {
                    return true;
                }
                // kraftd elects a moment after its response, and Java much later.
                returns_as_candidate(image, it, request.broker_id.0)
                    .is_some_and(|elects| elects || differs)
            }
            _ => false,
        })
}

/// The image does not show whether the last replica in sync has stopped cleanly.
fn may_be_doubtful(image: &Image, change: &PartitionChangeRecord) -> bool {
    let found = image.partition(change.topic_id, PartitionId(change.partition_id));
    found
        .filter(|it| it.state.replicas().len() > 1)
        .is_some_and(|found @ FoundPartition { state: old, .. }| {
            let returns =
                old.isr().contains(&change.leader) || image.is_blank(found, change.leader);
            let is_recovering = old.recovering() || change.leader_recovery_state == 1;
            old.is_unclean_election(change.leader, is_recovering) || (old.leader() < 0 && returns)
        })
}

fn keeps_removed_replica(image: &Image, change: &PartitionChangeRecord) -> bool {
    let found = image.partition(change.topic_id, PartitionId(change.partition_id));
    let Some((found, replicas)) = found.zip(change.replicas.as_ref()) else {
        return false;
    };

    let elr = change.eligible_leader_replicas.as_deref();
    let last_known = change.last_known_elr.as_deref();
    let candidates = [
        elr.unwrap_or_else(|| found.state.elr()),
        last_known.unwrap_or_else(|| found.state.last_known_elr()),
    ];
    let is_removed = |id: &i32| *id >= 0 && !replicas.contains(id);
    candidates.iter().any(|ids| ids.iter().any(is_removed))
}

/// Whether the partition has another number of replicas than partition 0 (KAFKA-21266), or is
/// offline and loses the last member of its ISR (KAFKA-21982).
fn meets_fixed_elr_bug(image: &Image, change: &PartitionChangeRecord) -> bool {
    let state_of = |index| Some(image.partition(change.topic_id, PartitionId(index))?.state);
    let Some((old, first)) = state_of(change.partition_id).zip(state_of(0)) else {
        return false;
    };

    let empties_isr = change.isr.as_ref().is_some_and(Vec::is_empty);
    let has_other_replica_count = old.replicas().len() != first.replicas().len();
    levels::elr_enabled(image) && (has_other_replica_count || (old.leader() < 0 && empties_isr))
}

fn leaves_replicas_without_id(image: &Image, new: &RegisterBrokerRecord) -> bool {
    let old = image.broker(NodeId(new.broker_id));
    let mut partitions = image.partitions();
    old.is_some_and(|it| it.directories.iter().all(|it| !new.log_dirs.contains(it)))
        && partitions.any(|it| {
            it.state
                .directory_of(new.broker_id)
                .is_some_and(is_reserved)
        })
}

/// `None` unless the change moves the broker's replica out of an offline directory.
fn returns_as_candidate(image: &Image, change: &PartitionChangeRecord, id: i32) -> Option<bool> {
    let old = image
        .topic_by_id(change.topic_id)?
        .partition(PartitionId(change.partition_id))?;
    let candidates = [old.isr(), old.elr(), old.last_known_elr()];
    (!image.has_online_replica(old, id)).then(|| {
        old.leader() < 0 && image.is_active(id) && candidates.iter().any(|it| it.contains(&id))
    })
}
