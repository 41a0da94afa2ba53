//! Invariants of the records that the handlers decide.
//!
//! ```text
//! a request that only reads or validates   has no records
//! a new partition                          has distinct replicas, and no negative id among them
//! a newly elected leader                   may lead, and is in the ISR
//! the ISR and the ELR after a change       have no common member
//! a change empties the ISR                 only if eligible leader replicas are enabled
//! ```
//!
//! They hold for every request and every image, so only a bug breaks them. That the ISR consists of
//! replicas, for example, is not among them: another controller may have written a partition that
//! breaks this rule, and a change of that partition need not repair it.
//!
//! Only debug builds check partitions, because one decision can change thousands of them.

use super::Request;
use crate::image::Partition;
use crate::records::PartitionChangeRecord;

/// Whether the decision on `request` must have no records.
pub(super) const fn is_read_only(request: &Request) -> bool {
    match request {
        Request::AlterClientQuotas(request) => request.body.validate_only,
        Request::AlterConfigs(body) => body.validate_only,
        Request::CreatePartitions(body) => body.validate_only,
        Request::CreateTopics(body) => body.validate_only,
        Request::IncrementalAlterConfigs(body) => body.validate_only,
        Request::UpdateFeatures(body) => body.validate_only,
        Request::ListPartitionReassignments(_) => true,
        _ => false,
    }
}

/// Whether a new partition may have these replicas.
pub(super) fn are_valid_replicas(replicas: &[i32]) -> bool {
    let mut replicas_with_index = replicas.iter().enumerate();
    replicas_with_index.all(|(index, id)| *id >= 0 && !replicas[..index].contains(id))
}

/// Whether `change` gives the `old` partition a valid ISR and ELR. `new_leader` is the replica that
/// the change elects, unless that one already leads.
pub(super) fn is_valid_change(
    old: Partition<'_>,
    change: &PartitionChangeRecord,
    new_leader: Option<i32>,
    is_elr_enabled: bool,
) -> bool {
    let isr = change.isr.as_deref().unwrap_or_else(|| old.isr());
    let new_elr = change.eligible_leader_replicas.as_deref();
    let elr = new_elr.unwrap_or_else(|| old.elr());
    let empties_isr = change.isr.is_some() && isr.is_empty();

    new_leader.is_none_or(|leader| isr.contains(&leader))
        && elr.iter().all(|id| !isr.contains(id))
        && (is_elr_enabled || !empties_isr)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::Image;
    use crate::records::{PartitionRecord, Record, TopicRecord};
    use crate::types::{Offset, PartitionId, Uuid};

    #[test]
    fn repeated_and_negative_replicas_are_invalid() {
        let replica_lists = [[0, 2, 1], [1, 2, 1], [1, -1, 2]];
        let verdicts = replica_lists.map(|replicas| are_valid_replicas(&replicas));
        assert_eq!(verdicts, [true, false, false]);
    }

    #[test]
    fn each_broken_rule_makes_a_change_invalid() {
        let topic_id = Uuid::from_u128(7);
        let topic = TopicRecord {
            name: "orders".into(),
            topic_id,
            ..TopicRecord::default()
        };
        let partition = PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas: vec![1, 2, 3],
            isr: vec![1],
            eligible_leader_replicas: Some(vec![2]),
            leader: 1,
            ..PartitionRecord::default()
        };
        let mut image = Image::empty();
        for record in [Record::Topic(topic), Record::Partition(partition)] {
            image.replay(&record, Offset::ZERO).unwrap();
        }
        let old = image.partition(topic_id, PartitionId(0)).unwrap().state;

        for (isr, new_leader, is_elr_enabled, is_valid) in [
            (vec![3], Some(3), true, true),
            (vec![1], Some(3), true, false),
            (vec![1, 2], None, true, false),
            (vec![], None, true, true),
            (vec![], None, false, false),
        ] {
            let change = PartitionChangeRecord {
                isr: Some(isr),
                ..PartitionChangeRecord::default()
            };
            let verdict = is_valid_change(old, &change, new_leader, is_elr_enabled);
            assert_eq!(verdict, is_valid, "{change:?}");
        }
    }
}
