//! AlterPartitionReassignments (KIP-455, KIP-860).
//!
//! * A target needs distinct, registered brokers that take replicas, and may have to keep the
//!   number of replicas. The partition gets the target, followed by the replicas that it lacks. A
//!   reassignment elects no unclean leader.
//! * A cancellation needs a reassignment, and removes the added replicas. If only they are in sync,
//!   the topic must allow unclean elections.
//!
//! As in Kafka, a target that adds or removes nothing keeps that list of the last reassignment.

use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use kraftd_core::types::ErrorCode as Code;

use super::model::{self, Found, sorted, without};
use super::partitions_changed::{Election, Plan, Wish};
use super::{Decision, Verdict};

fn cancel(found: &Found<'_>) -> Result<Wish, Verdict> {
    let (old, mut wish) = (&found.old, found.wish());
    if !old.is_reassigning() {
        return Err((Code::NoReassignmentInProgress, "nothing to cancel"));
    }
    let new = &mut wish.state;
    new.replicas = without(&old.replicas, &old.adding);
    new.isr = without(&old.isr, &old.adding);
    (new.adding, new.removing) = Default::default();
    if new.isr.is_empty() {
        let first = new.replicas.first().filter(|_| found.allows_unclean());
        let why = "cancellation that needs an unclean election";
        new.isr = vec![*first.ok_or((Code::InvalidReplicaAssignment, why))?];
    }
    Ok(wish)
}

fn start(found: &Found<'_>, target: &[i32], keeps_factor: bool) -> Result<Wish, Verdict> {
    let (old, mut wish) = (&found.old, found.wish());
    let planned = without(&[&old.replicas[..], &old.adding].concat(), &old.removing);
    if !model::is_assignable(found.image, target) {
        return Err((Code::InvalidReplicaAssignment, "invalid reassignment"));
    } else if keeps_factor && sorted(planned).len() != target.len() {
        let why = "reassignment that must keep the factor";
        return Err((Code::InvalidReplicationFactor, why));
    }
    let adding = sorted(without(target, &old.replicas));
    let removing = sorted(without(&old.replicas, target));
    wish.election = Election::Clean;
    wish.state.replicas = [target, &removing].concat();
    if !adding.is_empty() {
        wish.state.adding = adding;
    }
    if !removing.is_empty() {
        wish.state.removing = removing;
    }
    Ok(wish)
}

pub(super) fn holds(
    it: &mut Decision<'_>,
    request: &AlterPartitionReassignmentsRequest,
    reply: &AlterPartitionReassignmentsResponse,
) {
    let mut plan = Plan::default();
    let mut results = reply.responses.iter().flat_map(|topic| &topic.partitions);
    for named in &request.topics {
        let topic = it.before.topic_by_name(&named.name);
        for wanted in &named.partitions {
            let code = results.next().expect("a result for each").error_code;
            let Some(found) = Found::new(it.before, topic, wanted.partition_index) else {
                let due = (
                    Code::UnknownTopicOrPartition,
                    "reassignment of no partition",
                );
                it.expect(Some(due), code, wanted);
                continue;
            };
            let (wish, event) = match &wanted.replicas {
                None => (cancel(&found), "reassignment cancelled"),
                Some(target) => {
                    let target = Vec::from_iter(target.iter().map(|id| id.0));
                    let keeps_factor = !request.allow_replication_factor_change;
                    (start(&found, &target, keeps_factor), "reassignment begun")
                }
            };
            it.expect(wish.as_ref().err().copied(), code, &(wanted, &found.old));
            if let Ok(wish) = wish {
                plan.add(&found, found.next(wish));
                it.count(event);
            }
        }
    }
    plan.holds(it, true);
}
