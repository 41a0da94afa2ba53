//! Keeps `kraftd.protections.enable=false` from erasing a partition.
//!
//! Operators try that key while partitions are offline. The end of a hold would let an empty disk
//! lead, and the end of a wait a shorter log. The keys of the single safeguards can still end both.
//!
//! The rule does not ask whether a hold or a wait has begun. A new active controller knows neither
//! for some seconds, and no controller knows with which disk a stopped broker will return.

use super::SafeguardPolicy;
use super::events::Safeguards;
use super::replaced_disks::ReplacedDiskRule;
use crate::controller::View;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::configs::own;
use crate::image::FoundPartition;
use crate::image::replayer::{OnFault, Replayer};
use crate::keys::{COMPARE_MS, PROTECTIONS, TRUSTED_DISKS};
use crate::records::{Record, VersionedRecord};
use crate::types::{ApiError, ErrorCode};

impl Safeguards {
    /// Checks the changes of one resource. A removal counts too: it can uncover a file's value.
    ///
    /// # Errors
    /// `POLICY_VIOLATION`, with a partition at risk and its remedy.
    pub(in crate::controller) fn check_opt_out(
        &self,
        view: &View<'_>,
        sessions: &Sessions,
        records: &[VersionedRecord],
    ) -> Result<(), ApiError> {
        let mut changed = None;
        for written in records {
            if matches!(&written.record, Record::Config(set) if set.name.starts_with(own::PREFIX)) {
                let trial = changed.get_or_insert_with(|| {
                    Replayer::new(view.image.clone(), view.next_offset, OnFault::Stop)
                });
                let replayed = trial.record(&written.record, view.next_offset);
                replayed.expect("each ConfigRecord applies");
            }
        }
        let Some(changed) = &changed else {
            return Ok(());
        };
        let (before, after) = (
            SafeguardPolicy::of(view),
            SafeguardPolicy::resolve(changed.image(), view.settings),
        );
        // The file of the next leader is unknown.
        let may_uncover = before.protections_enabled()
            && before.dynamic(PROTECTIONS).is_some()
            && after.dynamic(PROTECTIONS).is_none();
        let ends_one = (before.holds_replaced_disks() && after.is_off_by_opt_out(TRUSTED_DISKS))
            || (before.compare_ms() > 0 && after.is_off_by_opt_out(COMPARE_MS));
        if !ends_one && !may_uncover {
            return Ok(());
        }
        let mut offline = view.image.partitions_without_leader();
        let on_hold = self
            .new_disks
            .first_on_hold(&ReplacedDiskRule::new(view, sessions));
        match on_hold.or_else(|| offline.find(|found| found.state.replicas().len() > 1)) {
            Some(found) => Err(refusal(found)),
            None => Ok(()),
        }
    }
}

fn refusal(found: FoundPartition<'_>) -> ApiError {
    let (topic, index) = (found.topic.name(), found.index);
    let message = format!(
        "{topic}-{index} is offline. With {PROTECTIONS}=false, here or in a voter's file, an empty \
         disk or a shorter log could now lead it, and erase the other replicas. First give the \
         partition a leader: start its brokers with their disks, or choose a replica with \
         `kraftd elect`. `kraftd status --topic {topic}` has the details."
    );
    ApiError::new(ErrorCode::PolicyViolation, message)
}
