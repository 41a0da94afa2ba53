//! Executes the planned elections: reorder the replicas, elect, and restore the order. Kafka's
//! requests carry no precondition, so each one follows a fresh read of the metadata.

use kraftd_common::Failure;
use kraftd_core::controller::RECORDS_PER_OPERATION_MAX;
use kraftd_core::image::Image;
use kraftd_core::types::{NodeId, PartitionId};

use super::case::{Outcome, PartitionElection, check_wins};
use super::reorder::Reorder;
use crate::facts::listed::PartitionName;
use crate::facts::quorum::QuorumView;

/// The most partitions in one request to the controller.
const BATCH_SIZE: usize = RECORDS_PER_OPERATION_MAX / 2;

/// For each partition of a request, the controller's reason if it has refused the change.
pub type Refusals = Vec<Option<String>>;

/// The IO that the elections need: requests to the active controller, and a file that keeps the
/// original replica orders. A request that has failed may still take effect.
pub trait Admin {
    /// Reads the committed metadata.
    fn read(&mut self) -> Result<Image, Failure>;
    /// Durably replaces the file of the reorders that still have to be undone.
    fn save(&mut self, lists: &[Reorder]) -> Result<(), Failure>;
    /// Sends AlterPartitionReassignments with these target replicas.
    fn reassign(&mut self, targets: &[(&PartitionName, Vec<i32>)]) -> Result<Refusals, Failure>;
    /// Sends ElectLeaders for an unclean election of these partitions.
    fn elect_unclean(&mut self, partitions: &[&PartitionName]) -> Result<Refusals, Failure>;
}

/// The result of restoring the original replica orders.
#[derive(Debug, Default)]
pub struct RestoreResult {
    /// The number of partitions that have their original order again.
    pub count: usize,
    /// The partitions whose replicas another client has changed meanwhile. They are left alone.
    pub changed_by_others: Vec<PartitionName>,
    /// The reorders that are not undone yet, and so stay in the file.
    pub pending: Vec<Reorder>,
    /// The controller's reason for refusing to undo one of the pending reorders.
    pub refusal: Option<String>,
}

/// Undoes those of the `reorders` that are still in effect in `image`, which must be fresh.
pub fn restore(
    admin: &mut impl Admin,
    image: &Image,
    reorders: Vec<Reorder>,
    restored: &mut RestoreResult,
) -> Result<(), Failure> {
    let mut to_undo = Vec::new();
    for reorder in reorders {
        let index = PartitionId(reorder.partition.index);
        let Some(partition) = image.partition(reorder.topic_id, index) else {
            continue;
        };
        if reorder.is_in_effect(partition.state) {
            to_undo.push(Reorder {
                partition: PartitionName::of(partition.topic, partition.index),
                ..reorder
            });
        } else if !reorder.is_undone(partition.state) {
            restored.changed_by_others.push(reorder.partition);
        }
    }

    for batch in to_undo.chunks(BATCH_SIZE) {
        let targets = batch
            .iter()
            .map(|reorder| (&reorder.partition, reorder.original_target()));
        let targets = Vec::from_iter(targets);
        for (reorder, refusal) in batch.iter().zip(admin.reassign(&targets)?) {
            if refusal.is_some() {
                restored.pending.push(reorder.clone());
                restored.refusal = refusal;
            } else {
                restored.count += 1;
            }
        }
    }
    admin.save(&restored.pending)
}

/// Elects the leaders of the planned `cases`, which are based on the image `at_plan`.
///
/// After a failure, the temporary order stays in place. The election may still happen late, and
/// would take the wrong replica in the original order.
pub fn execute(
    admin: &mut impl Admin,
    at_plan: &Image,
    cases: &mut [PartitionElection],
    restored: &mut RestoreResult,
) -> Result<(), Failure> {
    let mut planned = Vec::from_iter(
        cases
            .iter_mut()
            .filter(|case| case.outcome == Outcome::Planned),
    );
    for batch in planned.chunks_mut(BATCH_SIZE) {
        let mut remaining = Vec::from_iter(batch.iter_mut().map(|case| &mut **case));
        let image = admin.read()?;
        remaining.retain_mut(|case| case.confirm_plan(at_plan, &image, Stage::BeforeReorder));

        // Save the original orders first, so that a later run can restore them after a crash.
        let reorders = Vec::from_iter(remaining.iter().filter_map(|case| case.reorder.clone()));
        if !reorders.is_empty() {
            admin.save(&[&restored.pending[..], &reorders].concat())?;
            let targets = reorders
                .iter()
                .map(|reorder| (&reorder.partition, reorder.temporary_target()));
            let targets = Vec::from_iter(targets);
            let reordered = remaining.iter_mut().filter(|case| case.reorder.is_some());
            for (case, refusal) in reordered.zip(admin.reassign(&targets)?) {
                case.outcome = refusal.map_or(Outcome::Planned, Outcome::Refused);
            }

            let image = admin.read()?;
            remaining.retain_mut(|case| {
                case.outcome == Outcome::Planned
                    && case.confirm_plan(at_plan, &image, Stage::AfterReorder)
            });
        }

        // The response does not name the new leader, so the outcome comes from the metadata.
        let partitions = Vec::from_iter(remaining.iter().map(|case| &case.partition));
        let refusals = admin.elect_unclean(&partitions)?;
        let image = admin.read()?;
        for (case, refusal) in remaining.into_iter().zip(refusals) {
            let failure = refusal.map_or(Outcome::Changed, Outcome::Refused);
            case.outcome = case.outcome_if_online(&image).unwrap_or(failure);
        }

        restore(admin, &image, reorders, restored)?;
    }
    Ok(())
}

/// Whether the temporary replica orders of a batch have been requested yet.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    BeforeReorder,
    AfterReorder,
}

impl PartitionElection {
    /// The outcome if the partition has a leader in `image`, else `None`.
    fn outcome_if_online(&self, image: &Image) -> Option<Outcome> {
        let partition = image.partition(self.topic_id, PartitionId(self.partition.index))?;

        // A reassignment removes the chosen replica only after the others have caught up with it.
        // So if that replica is gone, the present leader is not worse.
        let choice = self
            .choice
            .filter(|id| partition.state.replicas().contains(id));
        match partition.state.leader() {
            ..0 => None,
            leader if choice.is_some_and(|id| self.damage(leader, id).is_some()) => {
                Some(Outcome::WorseElected(leader))
            }
            leader => Some(Outcome::Online(leader)),
        }
    }

    /// Returns whether the plan still holds in `current`. If it does not, sets the final outcome.
    fn confirm_plan(&mut self, at_plan: &Image, current: &Image, stage: Stage) -> bool {
        let is_valid = self.is_plan_valid(at_plan, current, stage) == Some(true);
        if !is_valid {
            self.outcome = self.outcome_if_online(current).unwrap_or(Outcome::Changed);
        }
        is_valid
    }

    /// Whether the partition and its brokers are as they were when the logs were compared, and the
    /// choice would still win. `None` if the partition is gone or has no choice.
    fn is_plan_valid(&self, at_plan: &Image, current: &Image, stage: Stage) -> Option<bool> {
        let index = PartitionId(self.partition.index);
        let old = at_plan.partition(self.topic_id, index)?.state;
        let partition = current.partition(self.topic_id, index)?;
        let new = partition.state;

        let has_expected_replicas = match &self.reorder {
            Some(reorder) if stage == Stage::AfterReorder => reorder.is_in_effect(new),
            _ => new.replicas() == old.replicas() && new.removing() == old.removing(),
        };
        let replica_state = |image: &Image, partition, id| {
            let broker = image.broker(NodeId(id))?;
            let is_online = image.has_online_replica(partition, id);
            Some((broker.epoch, broker.is_active(), is_online))
        };
        let is_replica_unchanged =
            |id: &i32| replica_state(at_plan, old, *id) == replica_state(current, new, *id);
        let order_at_election = match &self.reorder {
            Some(reorder) => &reorder.temporary[..],
            None => new.replicas(),
        };

        // The plan has already considered the controller's static config. Only the metadata can
        // have changed since, so the rules need no facts about the quorum.
        let no_quorum_facts = QuorumView::default();
        let rules = no_quorum_facts.rules(current);
        Some(
            has_expected_replicas
                && new.leader_epoch() == old.leader_epoch()
                && old.replicas().iter().all(is_replica_unchanged)
                && check_wins(rules, partition, order_at_election, self.choice?).is_ok(),
        )
    }
}
