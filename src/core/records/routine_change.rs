//! Recognizes the most frequent record without decoding it.

use super::frame::FRAME;
use super::wire::Reader;
use crate::types::Uuid;

/// A PartitionChangeRecord that changes only the ISR, the leader or the eligible leader replicas,
/// and does not take the partition offline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoutineChange {
    pub partition_id: i32,
    pub topic_id: Uuid,
    pub has_new_leader: bool,
}

impl RoutineChange {
    /// Decodes a routine change; `None` if `value` is any other record.
    #[must_use]
    #[inline]
    pub fn read(value: &[u8]) -> Option<Self> {
        const PARTITION_CHANGE_KEY: u32 = 5;
        const ISR_TAG: u32 = 0;
        const LEADER_TAG: u32 = 1;
        const ELR_TAGS: [u32; 2] = [6, 7];

        let mut input = Reader::new(value);
        if [input.uvarint().ok()?, input.uvarint().ok()?] != [FRAME, PARTITION_CHANGE_KEY] {
            return None;
        }
        let _version = input.uvarint().ok()?;
        let mut change = Self {
            partition_id: i32::from_be_bytes(input.bytes(4).ok()?.try_into().ok()?),
            topic_id: Uuid::from_slice(input.bytes(16).ok()?).ok()?,
            has_new_leader: false,
        };

        for _ in 0..input.uvarint().ok()? {
            let tag = input.uvarint().ok()?;
            let length = input.uvarint().ok()?;
            let field = input.bytes(length as usize).ok()?;
            if tag == LEADER_TAG && i32::from_be_bytes(field.try_into().ok()?) >= 0 {
                change.has_new_leader = true;
            } else if tag != ISR_TAG && !ELR_TAGS.contains(&tag) {
                return None;
            }
        }
        Some(change)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{NoOpRecord, PartitionChangeRecord, Record};

    #[test]
    fn only_changes_of_isr_leader_and_eligible_replicas_are_routine() {
        let topic_id = Uuid::from_u128(77);
        let read = |edit: fn(&mut PartitionChangeRecord)| {
            let mut record = PartitionChangeRecord {
                partition_id: 300,
                topic_id,
                isr: Some(vec![1, 2]),
                ..Default::default()
            };
            edit(&mut record);
            RoutineChange::read(&Record::from(record).at(2).encode().unwrap())
        };
        let routine = |has_new_leader| {
            Some(RoutineChange {
                partition_id: 300,
                topic_id,
                has_new_leader,
            })
        };

        assert_eq!(read(|_| ()), routine(false));
        assert_eq!(read(|change| change.leader = 2), routine(true));
        assert_eq!(
            read(|change| change.last_known_elr = Some(vec![3])),
            routine(false)
        );

        assert_eq!(read(|change| change.leader = -1), None);
        assert_eq!(read(|change| change.leader_recovery_state = 1), None);
        assert_eq!(read(|change| change.replicas = Some(vec![1, 2])), None);
        assert_eq!(read(|change| change.directories = Some(Vec::new())), None);
        let other = Record::from(NoOpRecord::default()).at(0);
        assert_eq!(RoutineChange::read(&other.encode().unwrap()), None);
    }
}
