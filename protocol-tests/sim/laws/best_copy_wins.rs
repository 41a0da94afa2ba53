//! If the replicas answer in time, an election erases no acknowledged message that one of them
//! still has. The law reads the messages in the brokers' logs, not the numbers in their answers.
//! `controller/logs_compared.rs` says which replicas have answered in time.
//!
//! The one limit: a later leader has written without the message, the elected log has such a write,
//! and the other log has nothing newer. That has two causes:
//! * An earlier election has dropped the message.
//! * The message was not acknowledged yet. A third leader has acknowledged it, and no write of that
//!   leader has survived.

use std::collections::BTreeMap;

use crate::brokers::replica::{Key, Message};

pub(crate) const EXCUSED: &str = "excused a message that was acknowledged after a newer write";

#[derive(Default)]
pub(crate) struct Law {
    /// The leader epoch in which the message of each producer was first acknowledged.
    acknowledged: BTreeMap<(Key, i64), i32>,
}

impl Law {
    pub(crate) fn acknowledge(&mut self, key: Key, epoch: i32, messages: &[Message]) {
        for it in messages {
            self.acknowledged
                .entry((key, it.producer_id))
                .or_insert(epoch);
        }
    }

    /// The acknowledged messages of `other` that `leader` lacks, each with that epoch.
    pub(crate) fn erased(
        &self,
        key: Key,
        leader: &[Message],
        other: &[Message],
    ) -> Vec<(Message, i32)> {
        let shared = leader.iter().zip(other).take_while(|it| it.0 == it.1);
        let acknowledged =
            |it: &Message| Some((*it, *self.acknowledged.get(&(key, it.producer_id))?));
        other[shared.count()..]
            .iter()
            .filter_map(acknowledged)
            .collect()
    }

    /// Returns an event to count.
    pub(crate) fn holds(
        &self,
        key: Key,
        (leader, elected): (i32, &[Message]),
        (other, log): (i32, &[Message]),
    ) -> Option<&'static str> {
        let erased = self.erased(key, elected, log);
        let (_, acknowledged_in) = erased.last()?;
        let is_newer = |new: &&Message| log.iter().all(|it| it.leader_epoch < new.leader_epoch);
        let newer = elected.last().filter(is_newer);
        law!(
            newer.is_some(),
            "broker {leader} leads {key:?}, and erases {erased:?} on broker {other}"
        );
        Some(match newer?.leader_epoch < *acknowledged_in {
            true => EXCUSED,
            false => "excused a message that an earlier election had dropped",
        })
    }
}
