//! Compares what a consumer read with what the brokers acknowledged.

use std::collections::BTreeMap;

/// A message and its place. Numbers rise in the order of sending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Message {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) number: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Violation {
    /// Read a second time.
    Doubled(Message),
    /// Read after a later message of its partition.
    Reordered(Message),
    /// Acknowledged, but not read.
    Lost(Message),
    /// Read at another place than this acknowledged one.
    Moved(Message),
    /// Read, but not acknowledged.
    Unknown(Message),
}

/// Finds the first violation. The producer must have completed every message that it sent.
pub(super) fn check(acknowledged: &[Message], read: &[Message]) -> Result<(), Violation> {
    let mut by_number = BTreeMap::new();
    let mut last_of_partition = BTreeMap::new();
    for &message in read {
        if by_number.insert(message.number, message).is_some() {
            return Err(Violation::Doubled(message));
        }
        let last = last_of_partition.insert(message.partition, message.number);
        if last.is_some_and(|last| last > message.number) {
            return Err(Violation::Reordered(message));
        }
    }
    for &message in acknowledged {
        match by_number.remove(&message.number) {
            None => return Err(Violation::Lost(message)),
            Some(found) if found != message => return Err(Violation::Moved(message)),
            Some(_) => {}
        }
    }
    let unknown = by_number.into_values().next();
    unknown.map_or(Ok(()), |it| Err(Violation::Unknown(it)))
}

#[cfg(test)]
mod tests {
    use super::Violation::{Doubled, Lost, Moved, Reordered, Unknown};
    use super::*;

    #[runs::in_ci]
    fn lost_doubled_and_reordered_messages_rejected() {
        let at = |partition, offset, number| Message {
            partition,
            offset,
            number,
        };
        let (a, b, c) = (at(0, 0, 0), at(1, 0, 1), at(0, 1, 2));
        let of = |read: &[Message]| check(&[a, b, c], read);
        assert_eq!(of(&[a, c, b]), Ok(()), "partitions have no common order");
        assert_eq!(of(&[a, b]), Err(Lost(c)));
        assert_eq!(of(&[a, b, c, at(0, 2, 2)]), Err(Doubled(at(0, 2, 2))));
        let late = at(0, 1, 0);
        assert_eq!(of(&[at(0, 0, 2), b, late]), Err(Reordered(late)));
        assert_eq!(of(&[a, b, at(0, 2, 2)]), Err(Moved(c)));
        assert_eq!(of(&[a, b, c, at(1, 1, 3)]), Err(Unknown(at(1, 1, 3))));
    }
}
