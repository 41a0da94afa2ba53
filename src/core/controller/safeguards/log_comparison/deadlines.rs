//! Decides for which replicas a deferred election still waits.
//!
//! | the broker of a replica, Kafka's choice included | the election waits for it |
//! |---|---|
//! | is down, has lost the directory, or is known as unreachable | not at all |
//! | has been unfenced for over a minute | 5 s (the *base wait*), or 10 s after a partial answer |
//! | was unfenced in the last minute (is *warming up*) | until it answers, or that minute ends |
//! | loads its logs | 5 s, and longer while no rival of Kafka's choice runs |
//!
//! The minute belongs to the broker, so all its partitions wait for its answer alike. No wait lasts
//! longer than 5 minutes. If `kraftd.election.compare.ms` is set, this table does not apply, and
//! the election waits that long for every replica.

use super::waiting_election::WaitingElection;
use crate::controller::View;
use crate::controller::safeguards::broker_access::BrokerAccess;
use crate::image::{Broker, FoundPartition};
use crate::types::{Instant, NodeId};

/// The time that a newly unfenced broker gets for authentication and its first answers, in
/// multiples of the base wait of 5 s.
const WARM_UP_BASE_WAITS: u64 = 12;
/// The longest that any election waits, in multiples of the base wait of 5 s.
const BASE_WAITS_MAX: u64 = 60;

/// The deadlines of one waiting election for each of its replicas, as they apply while
/// `kraftd.election.compare.ms` is not set.
pub(super) struct ReplicaDeadlines<'a> {
    pub view: &'a View<'a>,
    pub access: &'a BrokerAccess,
    pub found: FoundPartition<'a>,
    pub election: &'a WaitingElection,
    pub base_wait_ms: u64,
    /// Whether the topic allows unclean elections. It has then chosen availability, and gets no
    /// extended wait.
    pub allows_unclean: bool,
}

impl ReplicaDeadlines<'_> {
    /// Whether the election still waits for an answer of `broker`. `can_lead` says whether that
    /// broker is active, and has the replica in one of its directories.
    pub(super) fn is_awaited(&self, broker: &Broker, can_lead: bool) -> bool {
        if self.is_unreachable(broker) {
            return false;
        }

        let image = self.view.image;
        let is_in_base_wait = self.view.now.instant < self.election.deadline;
        let is_starting = self.access.is_starting(self.view, broker.id);

        if can_lead && self.election.answer_of(broker).is_some() {
            // The broker has answered once, but a proof can need follow-up questions.
            is_in_base_wait || self.has_time_for_proof()
        } else if can_lead {
            is_in_base_wait || (self.may_extend_wait() && self.is_warming_up(broker))
        } else if image.has_online_replica(self.found.state, broker.id.0) {
            // The broker is not active, but may be loading its logs.
            is_starting
                && (is_in_base_wait || (self.may_extend_wait() && !self.has_running_rival()))
        } else {
            // The broker has lost the replica's directory. But its new disk may be a copy, and so
            // have more messages than the new disk of Kafka's choice.
            is_in_base_wait
                && (broker.is_active() || is_starting)
                && image.is_blank(self.found, self.election.choice.broker)
        }
    }

    /// The time at which the election will have waited for `count` base waits.
    fn end_of_base_waits(&self, count: u64) -> Instant {
        self.election
            .deadline
            .plus_ms((count - 1) * self.base_wait_ms)
    }

    /// Whether the election may wait beyond the base wait for brokers that warm up or load logs.
    fn may_extend_wait(&self) -> bool {
        !self.election.is_requested
            && !self.allows_unclean
            && self.view.now.instant < self.end_of_base_waits(BASE_WAITS_MAX)
    }

    /// Whether `broker` was unfenced so recently that it may not be able to answer yet.
    fn is_warming_up(&self, broker: &Broker) -> bool {
        let warm_up_ms = WARM_UP_BASE_WAITS * self.base_wait_ms;
        let unfenced_at = self.access.unfenced_period(broker.id).unfenced_at;
        unfenced_at.is_some_and(|at| self.view.now.instant.since(at) < warm_up_ms)
    }

    /// Whether past queries show that the controller cannot reach `broker`, so waiting is useless.
    fn is_unreachable(&self, broker: &Broker) -> bool {
        let period = self.access.unfenced_period(broker.id);
        if broker.fenced {
            period.is_unresponsive
        } else if self.is_warming_up(broker) {
            // Queries can fail during most of a warm-up, so only the previous period counts.
            period.was_unresponsive
        } else {
            self.access.is_failing_persistently(self.view, broker)
        }
    }

    /// Whether the election may still wait for the answers to follow-up questions. A proof needs
    /// facts from two brokers, so both get the longer time if one of them is warming up.
    fn has_time_for_proof(&self) -> bool {
        let is_in_second_wait =
            !self.election.is_requested && self.view.now.instant < self.end_of_base_waits(2);
        let has_answered_in_warm_up = |id: &i32| {
            self.view.image.broker(NodeId(*id)).is_some_and(|broker| {
                self.is_warming_up(broker) && self.election.answer_of(broker).is_some()
            })
        };

        is_in_second_wait
            || (self.may_extend_wait()
                && self
                    .found
                    .state
                    .replicas()
                    .iter()
                    .any(has_answered_in_warm_up))
    }

    /// Whether any replica other than Kafka's choice could lead now.
    fn has_running_rival(&self) -> bool {
        let partition = self.found.state;
        let is_running_rival = |id: &i32| {
            *id != self.election.choice.broker && self.view.image.may_lead(partition, *id)
        };
        partition.replicas().iter().any(is_running_rival)
    }
}
