//! Keeps `kraftd.protections.enable=false` from erasing a partition.
//!
//! Operators try that key while partitions are offline. The end of a hold would let an empty disk
//! lead, and the end of a wait a shorter log. The keys of the single safeguards can still end both.

use super::Policy;
use super::events::Safeguards;
use super::replaced_disks::Hold;
use crate::controller::View;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::configs::own;
use crate::controller::partitions::leaders::ElectionConfigs;
use crate::controller::partitions::partition_change::Change;
use crate::controller::partitions::rules::Rules;
use crate::image::FoundPartition;
use crate::image::replayer::{OnFault, Replayer};
use crate::keys::{COMPARE_MS, PROTECTIONS, TRUSTED_DISKS};
use crate::records::{Record, VersionedRecord};
use crate::types::{ApiError, ErrorCode};

impl Safeguards {
    /// Checks the changes of one resource. A removal counts too: it can uncover the file's value.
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
            Policy::of(view),
            Policy::resolve(changed.image(), view.settings),
        );
        if after.implies_off(TRUSTED_DISKS)
            && let Some((found, broker)) = self.new_disks.first_on_hold(&Hold::new(view, sessions))
        {
            let why = format!(
                "broker {broker} lacks the disk of its replica, and an empty replica could erase \
                 the others. Bring that disk back, or elect another replica with `kraftd elect`"
            );
            return Err(refusal(found, &why));
        }
        if after.implies_off(COMPARE_MS)
            && before.compare_ms() > 0
            && let Some(found) = self.waiting_election(view)
        {
            let why = "its election waits for the replica with the most messages. Start its \
                       brokers, or let the wait end";
            return Err(refusal(found, why));
        }
        Ok(())
    }

    /// A new active controller may not have repeated the election yet.
    fn waiting_election<'a>(&self, view: &View<'a>) -> Option<FoundPartition<'a>> {
        let (rules, configs) = (Rules::new(Policy::of(view)), ElectionConfigs::new(view));
        let draft = self.draft(view);
        view.image.partitions_without_leader().find(|found| {
            let config = configs.of_topic(found.topic);
            let election = Change::new(rules, *found, config.min_isr).election(config.election);
            self.comparisons.has_wait(found.key()) || draft.compute(election).deferred.is_some()
        })
    }
}

fn refusal(found: FoundPartition<'_>, why: &str) -> ApiError {
    let (topic, index) = (found.topic.name(), found.index);
    let message = format!(
        "{PROTECTIONS}=false could now lose messages of {topic}-{index}: {why}. Repeat the change \
         when the partition has a leader; `kraftd status --topic {topic}` has the details."
    );
    ApiError::new(ErrorCode::PolicyViolation, message)
}
