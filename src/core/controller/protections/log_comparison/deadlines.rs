//! Decides for which replicas a deferred election still waits.
//!
//! | the broker of a replica, Kafka's choice included | the election waits for it |
//! |---|---|
//! | has lost the directory, or is known as unreachable | not at all |
//! | is down, and has failed together with Kafka's choice | while Kafka's choice is warming up |
//! | is down otherwise | not at all |
//! | has been unfenced for over a minute | 5 s (the *base wait*), or 10 s after a partial answer |
//! | was unfenced in the last minute (is *warming up*) | until it answers, or that minute ends |
//! | loads its logs | 5 s, and longer while Kafka's choice is warming up or no rival of it runs |
//! | has answered, and a broker of the partition is sending batches | while batches arrive |
//!
//! The minute belongs to the broker, so all its partitions wait for its answer alike. No wait lasts
//! longer than 5 minutes. A requested election, and one for a topic that allows unclean elections,
//! waits only for the base wait. If `kraftd.election.compare.ms` is set, this table does not apply,
//! and the election waits that long for every replica.
//!
//! The wait for a running broker *pauses* while the controller's own backlog delays the query to
//! it. The 5 minutes, the wait for a broker that is down, and a client's timeout never pause.

use super::waiting_election::WaitingElection;
use crate::controller::View;
use crate::controller::protections::broker_access::BrokerLogQueries;
use crate::image::{Broker, FoundPartition};
use crate::types::{Instant, NodeId};

/// The time that a newly unfenced broker gets for authentication and its first answers to log
/// queries, in multiples of the default log comparison timeout of 5 s.
const UNFENCED_BROKER_WAIT_FACTOR: u64 = 12;
/// The longest that any election waits for a log comparison, in multiples of the default timeout of
/// 5 s.
const ELECTION_WAIT_FACTOR_MAX: u64 = 60;
/// The longest pause between two batches of a broker that still counts as sending them, in
/// multiples of the default timeout of 5 s. A client quota pauses a broker for its whole window,
/// which is 11 s by default.
const BATCH_PAUSE_FACTOR_MAX: u64 = 4;
/// Two brokers have failed together if their fencings are at most so many session timeouts apart.
/// One can be fenced at its crash, and the other when a new controller's first session expires.
const COMMON_FAILURE_SESSIONS: u64 = 2;

/// Decides how long one deferred election waits for each replica to answer its log query, while
/// `kraftd.election.compare.ms` is not set.
pub(super) struct ReplicaAnswerDeadlines<'a> {
    pub view: &'a View<'a>,
    pub access: &'a BrokerLogQueries,
    pub found: FoundPartition<'a>,
    pub election: &'a WaitingElection,
    pub base_wait_ms: u64,
    /// Whether the topic allows unclean elections. It has then chosen availability, so its
    /// elections wait no longer for brokers that have just restarted.
    pub allows_unclean: bool,
    /// Whether the broker of Kafka's choice may have had an unclean shutdown, as in a power cut.
    pub follows_unclean_shutdown: bool,
}

impl ReplicaAnswerDeadlines<'_> {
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
            // The broker has answered once, but proving which log is better can need follow-up
            // queries.
            is_in_base_wait || self.awaits_follow_ups() || self.awaits_batches()
        } else if can_lead {
            is_in_base_wait || (self.may_extend_wait() && self.is_warming_up(broker))
        } else if image.has_online_replica(self.found.state, broker.id.0) {
            // The broker is not active, but may be loading its logs, or its host may be booting.
            let is_worth_loading =
                is_in_base_wait || (self.may_extend_wait() && !self.can_other_replica_lead());
            (is_starting && is_worth_loading) || self.awaits_late_host(broker, is_starting)
        } else {
            // The broker has lost the replica's directory. But its new disk may be a copy, and so
            // have more messages than the new disk of the replica that Kafka would elect.
            is_in_base_wait
                && (broker.is_active() || is_starting)
                && image.is_blank(self.found, self.election.choice.broker)
        }
    }

    /// Whether the wait for a running `broker` lasts, if its pauses do not count. With
    /// `awaits_all_replicas`, that wait is only the configured one.
    pub(super) fn has_time_after_pauses(&self, broker: &Broker, awaits_all_replicas: bool) -> bool {
        let now = self.view.now.instant;
        if self.election.is_requested || now >= self.end_of_base_waits(ELECTION_WAIT_FACTOR_MAX) {
            return false;
        }

        let period = self.access.unfenced_period(broker.id);
        let is_within =
            |start, count: u64| now < period.end_of_wait(start, count * self.base_wait_ms);
        let began_at = Instant(self.election.deadline.0.saturating_sub(self.base_wait_ms));
        if awaits_all_replicas {
            return is_within(began_at, 1);
        }

        let base_wait_count = 1 + u64::from(self.election.answer_of(broker).is_some());
        let is_in_base_waits = is_within(began_at, base_wait_count);
        let is_in_minute = |unfenced_at| is_within(unfenced_at, UNFENCED_BROKER_WAIT_FACTOR);
        if period.unfenced_at.is_some_and(is_in_minute) {
            // A failure before the pause shows nothing: the broker may not have opened its port.
            !period.was_unresponsive && (is_in_base_waits || !self.allows_unclean)
        } else {
            is_in_base_waits && !self.is_unreachable(broker)
        }
    }

    /// Whether the election waits for `broker` because its host may only be slower than that of
    /// Kafka's choice. A broker that misses the election truncates its logs as soon as it starts.
    fn awaits_late_host(&self, broker: &Broker, is_starting: bool) -> bool {
        let Some(choice) = self.view.image.broker(NodeId(self.election.choice.broker)) else {
            return false;
        };

        // A late host looks like a dead one, so this wait is limited to one minute.
        let is_in_time = choice.is_active() && self.is_warming_up(choice) && self.may_extend_wait();
        if !is_in_time || !self.follows_unclean_shutdown {
            return false;
        }

        let topic_id = self.found.topic.id();
        let lacks_permission = [broker, choice]
            .into_iter()
            .any(|replica| self.access.has_denied_topic(replica, topic_id));
        !lacks_permission && (is_starting || self.have_failed_together(broker, choice))
    }

    /// Whether `broker` is still fenced from about the time at which `choice` was last fenced.
    fn have_failed_together(&self, broker: &Broker, choice: &Broker) -> bool {
        let fenced_at = |broker: &Broker| self.access.unfenced_period(broker.id).fenced_at.0;
        let apart_ms = fenced_at(broker).abs_diff(fenced_at(choice));
        broker.fenced && apart_ms <= COMMON_FAILURE_SESSIONS * self.view.settings.session_timeout_ms
    }

    /// The time at which the election will have waited for `count` times the log comparison
    /// timeout.
    fn end_of_base_waits(&self, count: u64) -> Instant {
        self.election
            .deadline
            .plus_ms((count - 1) * self.base_wait_ms)
    }

    /// Whether the election may wait beyond the log comparison timeout for brokers that were just
    /// unfenced, still load their logs, or have yet to start.
    fn may_extend_wait(&self) -> bool {
        !self.election.is_requested
            && !self.allows_unclean
            && self.view.now.instant < self.end_of_base_waits(ELECTION_WAIT_FACTOR_MAX)
    }

    /// Whether `broker` was unfenced so recently that it may not be able to answer yet.
    fn is_warming_up(&self, broker: &Broker) -> bool {
        let warm_up_ms = UNFENCED_BROKER_WAIT_FACTOR * self.base_wait_ms;
        let unfenced_at = self.access.unfenced_period(broker.id).unfenced_at;
        unfenced_at.is_some_and(|at| self.view.now.instant.since(at) < warm_up_ms)
    }

    /// Whether past queries show that the controller cannot reach `broker`, so waiting is useless.
    fn is_unreachable(&self, broker: &Broker) -> bool {
        let period = self.access.unfenced_period(broker.id);
        if broker.fenced {
            period.is_unresponsive
        } else if self.is_warming_up(broker) {
            // Queries can fail for most of the first minute after an unfencing, so judge the broker
            // by its previous unfenced period.
            period.was_unresponsive
        } else {
            self.access.is_failing_persistently(self.view, broker)
        }
    }

    /// Whether the election may still wait for follow-up log queries. Proving which log is better
    /// needs answers from two brokers, so both get the longer time if one of them was just
    /// unfenced.
    fn awaits_follow_ups(&self) -> bool {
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

    /// Whether a broker of the partition is sending batches, for this election or for others. With
    /// many partitions or a client quota, it takes a while to reach this one.
    fn awaits_batches(&self) -> bool {
        let pause_ms_max = BATCH_PAUSE_FACTOR_MAX * self.base_wait_ms;
        let is_sending_batches = |id: &i32| {
            let broker = self.view.image.broker(NodeId(*id));
            let last_batch_at = broker.and_then(|broker| self.access.last_batch_at(broker));
            last_batch_at.is_some_and(|at| self.view.now.instant.since(at) < pause_ms_max)
        };

        self.may_extend_wait() && self.found.state.replicas().iter().any(is_sending_batches)
    }

    /// Whether any replica other than the one that Kafka would elect could lead now.
    fn can_other_replica_lead(&self) -> bool {
        let partition = self.found.state;
        let is_other_possible_leader = |id: &i32| {
            *id != self.election.choice.broker && self.view.image.may_lead(partition, *id)
        };
        partition.replicas().iter().any(is_other_possible_leader)
    }
}
