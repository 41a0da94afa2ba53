//! For which replicas a doubtful election still waits.
//!
//! | the broker of a replica, Kafka's choice included | the election waits for it |
//! |---|---|
//! | is down, has lost the directory, or is known as unreachable | not at all |
//! | has been unfenced for over a minute | 5 s, or 10 s after a partial answer |
//! | was unfenced in the last minute | until it has answered, or that minute ends |
//! | loads its logs | 5 s, and longer while no other rival runs |
//!
//! The minute belongs to the broker, so all its partitions wait for its answer alike. No wait lasts
//! longer than 5 minutes. With a value in `kraftd.election.compare.ms`, the election waits that
//! long for every replica instead.

use super::wait::Wait;
use crate::controller::View;
use crate::controller::safeguards::broker_access::BrokerAccess;
use crate::image::{Broker, FoundPartition};
use crate::types::{Instant, NodeId};

/// In multiples of the usual wait of 5 s: the time for a cold broker's logins and first answers,
/// and the longest wait.
const COLD_WAITS: u64 = 12;
const WAITS_MAX: u64 = 60;

/// One wait, without a value in `kraftd.election.compare.ms`.
pub(super) struct Deadlines<'a> {
    pub view: &'a View<'a>,
    pub access: &'a BrokerAccess,
    pub found: FoundPartition<'a>,
    pub wait: &'a Wait,
    pub wait_ms: u64,
    /// A topic that allows unclean elections has chosen availability.
    pub allows_unclean: bool,
}

impl Deadlines<'_> {
    /// `can_lead`: the broker is active, and the replica is in one of its directories.
    pub(super) fn awaits(&self, broker: &Broker, can_lead: bool) -> bool {
        let (image, now) = (self.view.image, self.view.now.instant);
        let is_early = now < self.wait.deadline;
        let is_starting = self.access.is_starting(self.view, broker.id);
        if self.is_unreachable(broker) {
            false
        } else if can_lead && self.wait.answer_of(broker).is_some() {
            is_early || self.has_time_for_proof()
        } else if can_lead {
            is_early || (self.may_last() && self.is_cold(broker))
        } else if image.has_online_replica(self.found.state, broker.id.0) {
            is_starting && (is_early || (self.may_last() && !self.has_running_rival()))
        } else {
            // Its new disk may be a copy, and so have more than the new disk of the choice.
            is_early
                && (broker.is_active() || is_starting)
                && image.is_blank(self.found, self.wait.choice.broker)
        }
    }

    /// The end of so many usual waits.
    fn end_of(&self, waits: u64) -> Instant {
        self.wait.deadline.plus_ms((waits - 1) * self.wait_ms)
    }

    /// Whether the election may wait for cold and loading brokers.
    fn may_last(&self) -> bool {
        !self.wait.is_requested
            && !self.allows_unclean
            && self.view.now.instant < self.end_of(WAITS_MAX)
    }

    fn is_cold(&self, broker: &Broker) -> bool {
        let unfenced_at = self.access.run(broker.id).unfenced_at;
        unfenced_at.is_some_and(|at| self.view.now.instant.since(at) < COLD_WAITS * self.wait_ms)
    }

    /// A cold broker can fail its queries for most of its minute, so only its last run counts.
    fn is_unreachable(&self, broker: &Broker) -> bool {
        let run = self.access.run(broker.id);
        if broker.fenced {
            run.is_mute
        } else if self.is_cold(broker) {
            run.was_mute
        } else {
            self.access.keeps_failing(self.view, broker)
        }
    }

    /// A proof needs facts from two brokers, so a warm one gets the time of a cold one.
    fn has_time_for_proof(&self) -> bool {
        let is_cold_party = |id: &i32| {
            let broker = self.view.image.broker(NodeId(*id));
            broker.is_some_and(|party| self.is_cold(party) && self.wait.answer_of(party).is_some())
        };
        (!self.wait.is_requested && self.view.now.instant < self.end_of(2))
            || (self.may_last() && self.found.state.replicas().iter().any(is_cold_party))
    }

    fn has_running_rival(&self) -> bool {
        let (partition, choice) = (self.found.state, self.wait.choice.broker);
        let runs = |id: &i32| *id != choice && self.view.image.may_lead(partition, *id);
        partition.replicas().iter().any(runs)
    }
}
