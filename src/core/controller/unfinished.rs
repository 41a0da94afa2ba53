//! The saved state and the queue of requests that are decided in several steps.

use std::collections::VecDeque;
use std::vec;

use kafka_protocol::messages::elect_leaders_response::ReplicaElectionResult;
use kafka_protocol::messages::{
    BrokerRegistrationRequest, alter_partition_request, alter_partition_response,
};

use super::Request;
use super::partitions::leaders::ElectionType;
use crate::image::{PartitionKey, ScanPosition};
use crate::types::{BrokerEpoch, Instant, NodeId, Ticket, Uuid};

/// The remaining work of a request.
#[derive(Clone, Debug)]
pub struct UnfinishedRequest(pub(super) RemainingWork);

/// The saved state of an unfinished request, by the kind of work that remains.
#[derive(Clone, Debug)]
pub(super) enum RemainingWork {
    AlterIsrs(Box<PendingAlterPartition>),
    Elect(PendingElectLeaders),
    /// An ElectLeaders request whose remaining elections wait for log comparisons.
    AwaitLogComparison(ElectionResults),
    Register(Box<PendingRegistration>),
    Unregister(PendingUnregistration),
}

/// The unfinished requests, in the order in which they get their next step.
#[derive(Clone, Debug, Default)]
pub struct WorkQueue {
    pub(super) queue: VecDeque<(Ticket, UnfinishedRequest)>,
    /// The ElectLeaders requests that wait for a log comparison, and need no step meanwhile.
    pub(super) parked_elections: Vec<(Ticket, UnfinishedRequest)>,
    /// Whether an unfinished request ran last, and not a periodic task. The two take turns.
    request_had_last_turn: bool,
}

impl WorkQueue {
    /// The maximum number of unfinished requests, not counting AlterPartition.
    pub const REQUESTS_MAX: usize = 64;
    /// The maximum number of unfinished AlterPartition requests; each broker has one in flight.
    /// They have their own limit, so that they cannot fill the queue and block a broker's
    /// registration.
    pub const ISR_REQUESTS_MAX: usize = 1_000;
    /// The maximum number of unfinished ElectLeaders requests for all partitions. Each of them
    /// builds a response about the whole cluster.
    const FULL_ELECTIONS_MAX: usize = 2;
    /// The maximum number of ElectLeaders requests whose unclean elections wait for a log
    /// comparison. The limit allows for retries: a broker with a short
    /// `controller.socket.timeout.ms` forwards the same request several times during the wait.
    const WAITING_ELECTIONS_MAX: usize = 16;

    pub(super) fn has_queued_requests(&self) -> bool {
        !self.queue.is_empty()
    }

    fn isr_requests(&self) -> impl Iterator<Item = (Ticket, &PendingAlterPartition)> {
        self.queue
            .iter()
            .filter_map(|(ticket, work)| match &work.0 {
                RemainingWork::AlterIsrs(pending) => Some((*ticket, &**pending)),
                _ => None,
            })
    }

    pub(super) fn has_alter_partition_from(&self, broker: NodeId) -> bool {
        let mut requests = self.isr_requests();
        requests.any(|(_, pending)| pending.sender == broker)
    }

    /// The unfinished AlterPartition requests, each with the number of its decided partitions.
    pub fn isr_progress(&self) -> impl Iterator<Item = (Ticket, usize)> {
        let requests = self.isr_requests();
        requests.map(|(ticket, pending)| (ticket, pending.decided_count))
    }

    /// The partial responses of all unfinished ElectLeaders requests.
    fn election_results(&self) -> impl Iterator<Item = &ElectionResults> {
        self.queue
            .iter()
            .chain(&self.parked_elections)
            .filter_map(|(_, work)| match &work.0 {
                RemainingWork::Elect(pending) => Some(&pending.results),
                RemainingWork::AwaitLogComparison(results) => Some(results),
                _ => None,
            })
    }

    /// Whether an ElectLeaders request has an election that waits for a log comparison.
    pub(super) fn has_waiting_elections(&self) -> bool {
        self.election_results()
            .any(|results| !results.waiting_partitions.is_empty())
    }

    /// Moves the ElectLeaders requests that wait for a log comparison back into the queue, so that
    /// they check again whether the comparison has ended.
    pub(super) fn requeue_parked(&mut self) {
        self.queue.extend(self.parked_elections.drain(..));
    }

    /// Whether the queue has room for `request`, in case it needs several steps. The caller must
    /// check this before the first step, which may write records.
    #[must_use]
    pub fn has_room_for(&self, request: &Request) -> bool {
        let isr_request_count = self.isr_requests().count();
        let has_slot = self.queue.len() - isr_request_count < Self::REQUESTS_MAX;

        match request {
            Request::AlterPartition(_) => isr_request_count < Self::ISR_REQUESTS_MAX,
            Request::BrokerRegistration(_) | Request::UnregisterBroker(_) => has_slot,
            Request::ElectLeaders(body) => {
                let full_scans = self
                    .queue
                    .iter()
                    .filter(|(_, work)| matches!(work.0, RemainingWork::Elect(_)));
                let may_scan = has_slot && full_scans.count() < Self::FULL_ELECTIONS_MAX;
                let may_wait = self.election_results().count() < Self::WAITING_ELECTIONS_MAX;

                // A request without a list of partitions scans all of them. Only an unclean
                // election (type 1) makes its request wait for a log comparison.
                (body.topic_partitions.is_some() || may_scan)
                    && (body.election_type != 1 || may_wait)
            }
            _ => true,
        }
    }

    /// Queues a request for which [`Self::has_room_for`] was true.
    pub fn add(&mut self, ticket: Ticket, work: UnfinishedRequest) {
        self.queue.push_back((ticket, work));
    }

    /// Decides whether an unfinished request runs next (true) or a periodic task (false). While
    /// requests are queued, the two alternate.
    #[must_use]
    pub fn take_turn(&mut self) -> bool {
        self.request_had_last_turn = self.has_queued_requests() && !self.request_had_last_turn;
        self.request_had_last_turn
    }

    /// Removes a request whose records could not be written.
    pub fn forget(&mut self, ticket: Ticket) {
        self.queue
            .retain(|(queued_ticket, _)| *queued_ticket != ticket);
    }

    /// Removes all unfinished requests, and returns their tickets.
    pub fn drain(&mut self) -> impl Iterator<Item = Ticket> {
        self.requeue_parked();
        self.queue.drain(..).map(|(ticket, _)| ticket)
    }
}

/// An unfinished AlterPartition request. Each step decides a limited number of its partitions.
#[derive(Clone, Debug)]
pub(in crate::controller) struct PendingAlterPartition {
    pub(super) sender: NodeId,
    pub(super) epoch: BrokerEpoch,
    pub(super) version: i16,
    /// The response so far, with one entry for each topic that has been started.
    pub(super) results: Vec<alter_partition_response::TopicData>,
    /// The undecided partitions of the last topic in `results`.
    pub(super) partitions: vec::IntoIter<alter_partition_request::PartitionData>,
    /// The topics of the request that have not been started.
    pub(super) topics: vec::IntoIter<alter_partition_request::TopicData>,
    /// The number of partitions in `results`.
    pub(super) decided_count: usize,
}

/// An unfinished ElectLeaders request that names no partitions, and so applies to all of them.
#[derive(Clone, Debug)]
pub(in crate::controller) struct PendingElectLeaders {
    pub(super) kind: ElectionType,
    /// The number of leader changes that the counting pass has found so far. This first pass writes
    /// nothing, and only checks that the changes do not exceed the record limit. `None` after the
    /// pass, or if the request needs no such pass.
    pub(super) counted_changes: Option<usize>,
    pub(super) position: ScanPosition,
    pub(super) results: ElectionResults,
    /// The id of the last topic in `results`.
    pub(super) last_topic_id: Option<Uuid>,
}

/// The partial response to an unfinished ElectLeaders request.
#[derive(Clone, Debug)]
pub(in crate::controller) struct ElectionResults {
    /// The results by topic. Like the Java controller's, the response to a request for all
    /// partitions lists every topic, in no particular order.
    pub(super) topics: Vec<ReplicaElectionResult>,
    /// The partitions whose election waits for a log comparison.
    pub(super) waiting_partitions: Vec<PartitionKey>,
    /// The time at which the request stops waiting for log comparisons.
    pub(super) deadline: Instant,
}

/// A BrokerRegistration request that still has to remove the broker's previous incarnation from
/// ISRs. Each step validates the request again. If a later step rejects it, the previous
/// incarnation has already left some ISRs. If that incarnation is still alive, the leaders add it
/// back.
#[derive(Clone, Debug)]
pub(in crate::controller) struct PendingRegistration {
    pub(super) version: i16,
    /// The broker's registered epoch when the request arrived. A different epoch at a later step
    /// shows that another incarnation has registered meanwhile. The sessions cannot show that,
    /// because an incarnation has no session before its first heartbeat.
    pub(super) previous_epoch: Option<BrokerEpoch>,
    pub(super) request: BrokerRegistrationRequest,
    pub(super) position: ScanPosition,
}

/// An unfinished UnregisterBroker request. Each step removes the broker from a limited number of
/// ISRs, and the last step removes its registration. Leaders may add the broker back meanwhile, but
/// more slowly than the steps remove it. If the last step never runs, the only harm is that a live
/// broker was briefly out of some ISRs.
#[derive(Clone, Debug)]
pub(in crate::controller) struct PendingUnregistration {
    pub(super) id: NodeId,
    pub(super) epoch: BrokerEpoch,
    pub(super) phase: UnregistrationPhase,
    pub(super) position: ScanPosition,
}

/// The passes over the partitions that an UnregisterBroker request makes, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnregistrationPhase {
    /// Counts the partition changes without writing them, to check that they are not too many.
    CountChanges(usize),
    /// Completes the elections that wait for a log comparison, and in which Kafka would elect this
    /// broker.
    RunDeferredElections,
    /// Checks each partition of the broker once, and removes the broker from the partition's ISR.
    LeavePartitions,
    /// Removes the broker from the ISRs that it has joined again.
    LeaveRejoinedIsrs,
}
