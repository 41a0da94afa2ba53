//! Executes the planned elections: reorder the replicas, elect, and restore the order. Kafka's
//! requests cannot be made conditional on the partition's state, so the metadata is read again
//! before each request.

use kraftd_common::Failure;
use kraftd_core::controller::RECORDS_PER_OPERATION_MAX;
use kraftd_core::image::Image;
use kraftd_core::types::{NodeId, PartitionId};

use super::case::{Outcome, PartitionElection, check_order_elects};
use super::reorder::Reorder;
use crate::facts::listed::PartitionName;
use crate::facts::quorum::QuorumView;

/// The maximum number of partitions in one request to the controller.
const BATCH_SIZE: usize = RECORDS_PER_OPERATION_MAX / 2;

/// One item for each partition of a request: the controller's error message if it has refused the
/// change, else `None`.
pub type Refusals = Vec<Option<String>>;

/// The IO that the elections need: requests to the active controller, and a file that keeps the
/// original replica orders. A request that has failed may still take effect.
pub trait Admin {
    /// Reads the committed metadata.
    fn read(&mut self) -> Result<Image, Failure>;
    /// Durably replaces the content of the file that lists the replica orders that must still be
    /// restored.
    fn save(&mut self, reorders: &[Reorder]) -> Result<(), Failure>;
    /// Sends AlterPartitionReassignments with these target replicas.
    fn reassign(&mut self, targets: &[(&PartitionName, Vec<i32>)]) -> Result<Refusals, Failure>;
    /// Sends ElectLeaders for an unclean election of these partitions.
    fn elect_unclean(&mut self, partitions: &[&PartitionName]) -> Result<Refusals, Failure>;
}

/// The result of restoring the original replica orders.
#[derive(Debug, Default)]
pub struct RestoreResult {
    /// The number of partitions that have their original order again.
    pub restored_count: usize,
    /// The partitions whose replicas another client has changed meanwhile. They are left alone.
    pub changed_by_others: Vec<PartitionName>,
    /// The reorders that are not undone yet. They stay in the file that [`Admin::save`] writes.
    pub pending_reorders: Vec<Reorder>,
    /// The controller's reason for refusing to undo one of the pending reorders.
    pub refusal: Option<String>,
}

/// Restores the original replica order of each partition in `reorders` that still has its temporary
/// order. `image` must have just been read. The results are added to `restore_result`.
pub fn restore(
    admin: &mut impl Admin,
    image: &Image,
    reorders: Vec<Reorder>,
    restore_result: &mut RestoreResult,
) -> Result<(), Failure> {
    let mut reorders_to_undo = Vec::new();
    for reorder in reorders {
        let index = PartitionId(reorder.partition.index);
        let Some(partition) = image.partition(reorder.topic_id, index) else {
            continue;
        };
        if reorder.is_in_effect(partition.state) {
            reorders_to_undo.push(Reorder {
                partition: PartitionName::of(partition.topic, partition.index),
                ..reorder
            });
        } else if !reorder.is_undone(partition.state) {
            restore_result.changed_by_others.push(reorder.partition);
        }
    }

    for batch in reorders_to_undo.chunks(BATCH_SIZE) {
        let targets = batch
            .iter()
            .map(|reorder| (&reorder.partition, reorder.original_target()));
        let targets = Vec::from_iter(targets);
        for (reorder, refusal) in batch.iter().zip(admin.reassign(&targets)?) {
            if refusal.is_some() {
                restore_result.pending_reorders.push(reorder.clone());
                restore_result.refusal = refusal;
            } else {
                restore_result.restored_count += 1;
            }
        }
    }
    admin.save(&restore_result.pending_reorders)
}

/// Executes each of the `elections` whose outcome is `Planned`, and updates its outcome.
/// `plan_image` is the metadata from which the elections were planned.
///
/// If a request fails, this returns without restoring the original replica orders. An election
/// request that has failed may still take effect later, and with the original order it would elect
/// the wrong replica.
pub fn execute(
    admin: &mut impl Admin,
    plan_image: &Image,
    elections: &mut [PartitionElection],
    restore_result: &mut RestoreResult,
) -> Result<(), Failure> {
    let mut planned_elections = Vec::from_iter(
        elections
            .iter_mut()
            .filter(|election| election.outcome == Outcome::Planned),
    );
    for batch in planned_elections.chunks_mut(BATCH_SIZE) {
        let mut valid_elections = Vec::from_iter(batch.iter_mut().map(|election| &mut **election));
        let image = admin.read()?;
        valid_elections
            .retain_mut(|election| election.confirm_plan(plan_image, &image, Stage::BeforeReorder));

        // Save the original orders first, so that a later run can restore them after a crash.
        let reorders = Vec::from_iter(
            valid_elections
                .iter()
                .filter_map(|election| election.reorder.clone()),
        );
        if !reorders.is_empty() {
            admin.save(&[&restore_result.pending_reorders[..], &reorders].concat())?;
            let targets = reorders
                .iter()
                .map(|reorder| (&reorder.partition, reorder.temporary_target()));
            let targets = Vec::from_iter(targets);
            let reordered_elections = valid_elections
                .iter_mut()
                .filter(|election| election.reorder.is_some());
            for (election, refusal) in reordered_elections.zip(admin.reassign(&targets)?) {
                election.outcome = refusal.map_or(Outcome::Planned, Outcome::Refused);
            }

            let image = admin.read()?;
            valid_elections.retain_mut(|election| {
                election.outcome == Outcome::Planned
                    && election.confirm_plan(plan_image, &image, Stage::AfterReorder)
            });
        }

        // The response does not name the new leader, so the outcome comes from the metadata.
        let partitions = Vec::from_iter(valid_elections.iter().map(|election| &election.partition));
        let refusals = admin.elect_unclean(&partitions)?;
        let image = admin.read()?;
        for (election, refusal) in valid_elections.into_iter().zip(refusals) {
            let offline_outcome = refusal.map_or(Outcome::Changed, Outcome::Refused);
            election.outcome = election
                .outcome_if_online(&image)
                .unwrap_or(offline_outcome);
        }

        restore(admin, &image, reorders, restore_result)?;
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

        // If the chosen replica has left the partition, the present leader cannot be worse: a
        // reassignment removes a replica only after the others have caught up with it.
        let choice = self
            .chosen_broker
            .filter(|id| partition.state.replicas().contains(id));
        match partition.state.leader() {
            ..0 => None,
            leader if choice.is_some_and(|id| self.damage(leader, id).is_some()) => {
                Some(Outcome::WorseElected(leader))
            }
            leader => Some(Outcome::Online(leader)),
        }
    }

    /// Returns whether the planned election is still valid in `current_image`. If it is not, this
    /// sets the final outcome.
    fn confirm_plan(&mut self, plan_image: &Image, current_image: &Image, stage: Stage) -> bool {
        let is_valid = self.is_plan_valid(plan_image, current_image, stage) == Some(true);
        if !is_valid {
            self.outcome = self
                .outcome_if_online(current_image)
                .unwrap_or(Outcome::Changed);
        }
        is_valid
    }

    /// Whether the partition and its brokers are unchanged since the logs were compared, and an
    /// election would still elect the chosen broker. `None` if the partition is gone or no broker
    /// was chosen.
    fn is_plan_valid(
        &self,
        plan_image: &Image,
        current_image: &Image,
        stage: Stage,
    ) -> Option<bool> {
        let index = PartitionId(self.partition.index);
        let old_state = plan_image.partition(self.topic_id, index)?.state;
        let partition = current_image.partition(self.topic_id, index)?;
        let new_state = partition.state;

        let has_expected_replicas = match &self.reorder {
            Some(reorder) if stage == Stage::AfterReorder => reorder.is_in_effect(new_state),
            _ => {
                new_state.replicas() == old_state.replicas()
                    && new_state.removing() == old_state.removing()
            }
        };
        let replica_state = |image: &Image, partition, id| {
            let broker = image.broker(NodeId(id))?;
            let is_online = image.has_online_replica(partition, id);
            Some((broker.epoch, broker.is_active(), is_online))
        };
        let is_replica_unchanged = |id: &i32| {
            replica_state(plan_image, old_state, *id)
                == replica_state(current_image, new_state, *id)
        };
        let order_at_election = match &self.reorder {
            Some(reorder) => &reorder.temporary_order[..],
            None => new_state.replicas(),
        };

        // The election rules here use only the metadata. The controller's static config was already
        // considered when the election was planned, and only the metadata can have changed since.
        let empty_quorum_view = QuorumView::default();
        let rules = empty_quorum_view.election_rules(current_image);
        Some(
            has_expected_replicas
                && new_state.leader_epoch() == old_state.leader_epoch()
                && old_state.replicas().iter().all(is_replica_unchanged)
                && check_order_elects(rules, partition, order_at_election, self.chosen_broker?)
                    .is_ok(),
        )
    }
}
