//! No held broker is elected, and none loses its leadership or is fenced while it runs. While a
//! held broker is in the ISR or the ELR, a replica outside of both leads only with all its
//! messages.
//!
//! The models in `controller/` know no holds, so this invariant replaces them once a script holds a
//! broker. `messages_never_lost` still applies.

use std::collections::BTreeSet;

use kraftd_core::image::Image;
use kraftd_core::records::Record;
use kraftd_core::types::PartitionId;

use super::messages_never_lost::Logs;

#[derive(Default)]
pub(crate) struct Invariant {
    /// Whether a script has held a broker in this run.
    pub has_begun: bool,
    /// The brokers whose proofs a majority of the voters has stored.
    pub held: BTreeSet<i32>,
    /// Those of them that the script has not stopped since.
    pub running: BTreeSet<i32>,
}

impl Invariant {
    /// Checks a committed record against the image before it. Returns an event to count.
    pub(crate) fn record(
        &self,
        before: &Image,
        record: &Record,
        logs: Logs<'_>,
    ) -> Option<&'static str> {
        if let Record::BrokerRegistrationChange(change) = record {
            let id = change.broker_id;
            invariant!(
                change.fenced <= 0 || !self.running.contains(&id),
                "the hold of broker {id} fences it"
            );
        }

        let Record::PartitionChange(change) = record else {
            return None;
        };
        let found = before.partition(change.topic_id, PartitionId(change.partition_id))?;
        let old = found.state;
        let leader = change.leader;
        invariant!(
            leader != -1 || !self.running.contains(&old.leader()),
            "a hold deposes the leader of {old:?}"
        );
        if leader < 0 || leader == old.leader() {
            return None;
        }
        invariant!(
            !self.held.contains(&leader),
            "the held broker {leader} is elected for {old:?}"
        );

        let members = [old.isr(), old.elr()].concat();
        let skipped = Vec::from_iter(members.iter().filter(|id| self.held.contains(id)));
        if skipped.is_empty() {
            return None;
        }
        if members.contains(&leader) {
            return Some("held broker skipped for a member of the ISR or ELR");
        }

        // All members have the acknowledged messages, so Kafka could elect any of them.
        let key = (change.topic_id, change.partition_id);
        let has_all_of = |id: &&i32| logs(leader, key).starts_with(logs(**id, key));
        invariant!(
            skipped.iter().any(has_all_of),
            "broker {leader} erases messages of the held brokers {skipped:?} in {old:?}"
        );
        Some("held broker skipped after a comparison")
    }
}
