//! Takes the partitions away from a quarantined broker, a bounded number in each controller step.

use super::moves::FailoverPlanner;
use crate::controller::partitions::leaders::{PARTITION_CHECKS_PER_STEP_MAX, registration_change};
use crate::image::{Broker, FoundPartition, PartitionKey, ScanPosition};
use crate::records::VersionedRecord;
use crate::types::SickReason;

/// The stages of taking partitions away from a sick broker, in their order. Only a hung broker goes
/// beyond the first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum EvacuationStage {
    #[default]
    MoveLeaders,
    LeaveIsrs,
    Fence,
}

/// Whether moving the partitions away from a sick broker needs another controller step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EvacuationStatus {
    InProgress,
    Finished,
}

/// One pass over the partitions of a quarantined broker, which moves its leaders. A hung broker
/// also leaves its other ISRs, and is fenced if it has left all of them.
#[derive(Debug, Default)]
pub(super) struct Evacuation {
    stage: EvacuationStage,
    /// Where the scan over the broker's partitions continues in the next controller step.
    position: ScanPosition,
}

impl Evacuation {
    /// Adds the next batch of leader and ISR changes to `records`. `verdict` is the broker's
    /// current diagnosis, if any. The broker keeps `probation_partition`, which it leads to show
    /// that it has recovered.
    pub(super) fn step(
        &mut self,
        planner: &FailoverPlanner<'_>,
        broker: &Broker,
        verdict: Option<SickReason>,
        probation_partition: Option<PartitionKey>,
        records: &mut Vec<VersionedRecord>,
    ) -> EvacuationStatus {
        let image = planner.view.image;
        let records_max = planner.view.settings.changes_per_step;
        let id = broker.id;
        let is_hung = verdict == Some(SickReason::Hung);

        let (resume_at, next_stage) = match self.stage {
            EvacuationStage::MoveLeaders => {
                let led = image
                    .partitions_with_leader_from(id, self.position)
                    .filter(|(_, found)| probation_partition != Some(found.key()));
                let resume_at = add_changes(led, records_max, records, |found| {
                    planner.plan_leader_move(found, verdict)
                });
                (resume_at, EvacuationStage::LeaveIsrs)
            }
            _ if !is_hung => return EvacuationStatus::Finished,
            EvacuationStage::LeaveIsrs => {
                let joined = image.partitions_with_isr_or_elr_member_from(id, self.position);
                let resume_at = add_changes(joined, records_max, records, |found| {
                    let isr_shrink = planner.plan_isr_shrink(found, id)?;
                    (!planner.is_at_min_isr(found)).then_some(isr_shrink)
                });
                (resume_at, EvacuationStage::Fence)
            }
            EvacuationStage::Fence => {
                // The hung broker stays unfenced as long as it is still in the ISR of any
                // partition.
                let mut remaining = image.partitions_with_isr_member_around(id, self.position);
                if remaining.next().is_none() {
                    tracing::warn!("Fencing broker {id}: it is hung");
                    records.push(registration_change(0, id, broker.epoch, |record| {
                        record.fenced = 1;
                    }));
                }
                return EvacuationStatus::Finished;
            }
        };

        if let Some(position) = resume_at {
            self.position = position;
            return EvacuationStatus::InProgress;
        }

        self.stage = next_stage;
        self.position = ScanPosition::default();
        if is_hung {
            EvacuationStatus::InProgress
        } else {
            EvacuationStatus::Finished
        }
    }
}

/// Adds the change that `plan` returns for each of `partitions` to `records`. If a limit of this
/// step ends the scan early, returns the position from which to continue.
fn add_changes<'a>(
    partitions: impl Iterator<Item = (ScanPosition, FoundPartition<'a>)>,
    records_max: usize,
    records: &mut Vec<VersionedRecord>,
    plan: impl Fn(FoundPartition<'a>) -> Option<VersionedRecord>,
) -> Option<ScanPosition> {
    for (examined, (position, found)) in partitions.enumerate() {
        if records.len() >= records_max || examined >= PARTITION_CHECKS_PER_STEP_MAX {
            return Some(position);
        }
        records.extend(plan(found));
    }
    None
}
