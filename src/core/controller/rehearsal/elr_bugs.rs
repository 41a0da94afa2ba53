//! Recognizes the differences that come from the bugs in Kafka's handling of the ELR that kraftd
//! fixes (`ElectionRules::fixes_elr_bugs`).

use super::logged::changed_partition;
use crate::image::Image;
use crate::records::PartitionChangeRecord;
use crate::types::PartitionId;

const REMOVED_REPLICA_REASON: &str = "a replica that a reassignment has removed is not eligible \
    under kraftd, because its broker deletes it";
const OWN_REPLICAS_REASON: &str = "kraftd caps min.insync.replicas at the partition's own \
    replicas, and Kafka at those of partition 0 (KAFKA-21266)";
const LAST_LEADER_REASON: &str = "kraftd remembers the last leader of a partition that went \
    offline before ELR was enabled (KAFKA-21982)";

/// The bug in Kafka's handling of the ELR that explains why the log and kraftd change a partition
/// differently, as a text for the report. `None` if the changes are equal, or differ in other ways.
/// If one side has written no record, it counts as leaving the partition unchanged.
pub(super) fn fixed_elr_bug(
    image: &Image,
    logged_change: Option<&PartitionChangeRecord>,
    kraftd_change: Option<&PartitionChangeRecord>,
) -> Option<&'static str> {
    let any_change = logged_change.or(kraftd_change)?;
    let old = changed_partition(image, any_change)?;
    let no_change = PartitionChangeRecord {
        topic_id: any_change.topic_id,
        partition_id: any_change.partition_id,
        ..PartitionChangeRecord::default()
    };

    // Write out both lists, because a record omits a list that it does not change.
    let with_both_lists = |change: Option<&PartitionChangeRecord>| {
        let mut change = change.unwrap_or(&no_change).clone();
        change
            .eligible_leader_replicas
            .get_or_insert_with(|| old.elr().to_vec());
        change
            .last_known_elr
            .get_or_insert_with(|| old.last_known_elr().to_vec());
        change
    };
    let mut expected = with_both_lists(logged_change);
    let kraftd = with_both_lists(kraftd_change);
    if expected == kraftd {
        return None;
    }

    // Fix one bug after the other in the logged change, until it equals kraftd's.
    let new_replicas = expected
        .replicas
        .as_deref()
        .unwrap_or_else(|| old.replicas());
    let is_kept = |id: &i32| *id < 0 || (old.replicas().contains(id) && new_replicas.contains(id));
    let lists = [
        &mut expected.eligible_leader_replicas,
        &mut expected.last_known_elr,
    ];
    for list in lists.into_iter().flatten() {
        list.retain(is_kept);
    }
    if expected == kraftd {
        return Some(REMOVED_REPLICA_REASON);
    }

    let empties_isr = expected.isr.as_ref().is_some_and(Vec::is_empty);
    if old.leader() < 0 && old.isr().len() == 1 && empties_isr {
        expected.last_known_elr = Some(old.isr().to_vec());
    }
    if expected == kraftd {
        return Some(LAST_LEADER_REASON);
    }

    let first_partition = image.partition(any_change.topic_id, PartitionId(0))?;
    if first_partition.state.replicas().len() != old.replicas().len() {
        expected
            .eligible_leader_replicas
            .clone_from(&kraftd.eligible_leader_replicas);
    }
    (expected == kraftd).then_some(OWN_REPLICAS_REASON)
}
