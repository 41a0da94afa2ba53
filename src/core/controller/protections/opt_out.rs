//! Refuses to set `kraftd.protections.enable=false` while that could erase a partition.
//!
//! Operators try that config while partitions are offline. Ending the hold on a replaced disk would
//! then let an empty disk lead, and ending a log comparison a shorter log. The configs of the
//! individual protections can still end both.
//!
//! The check does not depend on whether a hold or a comparison has begun. A new active controller
//! knows neither for some seconds, and no controller knows with which disk a broker will return.

use super::ProtectionPolicy;
use super::events::Protections;
use super::replaced_disks::ReplacedDiskRule;
use crate::controller::View;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::configs::own;
use crate::image::FoundPartition;
use crate::keys::{COMPARE_MS, PROTECTIONS, TRUSTED_DISKS};
use crate::records::{Record, VersionedRecord};
use crate::types::{ApiError, ErrorCode};

impl Protections {
    /// Checks that the config changes of one resource in `records` do not turn the protections off
    /// while a partition depends on them.
    ///
    /// # Errors
    /// `POLICY_VIOLATION`, with a message that names a partition at risk and the remedy.
    pub(in crate::controller) fn check_opt_out(
        &self,
        view: &View<'_>,
        sessions: &Sessions,
        records: &[VersionedRecord],
    ) -> Result<(), ApiError> {
        // Apply the changes of kraftd's configs to a copy of the image.
        let is_kraftd_config = |written: &&VersionedRecord| match &written.record {
            Record::Config(config) => config.name.starts_with(own::KRAFTD_CONFIG_PREFIX),
            _ => false,
        };
        let changes = Vec::from_iter(records.iter().filter(is_kraftd_config).cloned());
        if changes.is_empty() {
            return Ok(());
        }
        let image_after = view.image_after(&changes);
        let before = ProtectionPolicy::of(view);
        let after = ProtectionPolicy::resolve(&image_after, view.settings);

        // Deleting the dynamic `kraftd.protections.enable` can turn the protections off too: the
        // static config of the next active controller then applies, which we do not know.
        let may_uncover_opt_out = before.protections_enabled()
            && before.dynamic(PROTECTIONS).is_some()
            && after.dynamic(PROTECTIONS).is_none();
        let ends_disk_holds =
            before.holds_replaced_disks() && after.is_off_by_opt_out(TRUSTED_DISKS);
        let ends_comparisons = before.compare_ms() > 0 && after.is_off_by_opt_out(COMPARE_MS);
        if !ends_disk_holds && !ends_comparisons && !may_uncover_opt_out {
            return Ok(());
        }

        let mut offline = view.image.partitions_without_leader();
        let is_replicated = |found: &FoundPartition<'_>| found.state.replicas().len() > 1;
        let at_risk = self
            .directory_assignments
            .first_partition_with_refused_assignment(&ReplacedDiskRule::new(view, sessions))
            .or_else(|| offline.find(is_replicated));
        match at_risk {
            Some(found) => Err(partition_at_risk_error(found)),
            None => Ok(()),
        }
    }
}

fn partition_at_risk_error(found: FoundPartition<'_>) -> ApiError {
    let topic = found.topic.name();
    let index = found.index;
    let message = format!(
        "{topic}-{index} is offline. With {PROTECTIONS}=false (as a dynamic config or in a voter's \
         server.properties), a replica with an empty disk or a shorter log could become its leader \
         and make the other replicas truncate their logs. First bring the partition online: start \
         its brokers with their disks, or choose a replica with `kraftd elect`. `kraftd status \
         --topic {topic}` has the details."
    );
    ApiError::new(ErrorCode::PolicyViolation, message)
}
