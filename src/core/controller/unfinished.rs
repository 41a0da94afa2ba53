//! The state of requests that need several steps, and their queue.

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

impl From<PendingAlterPartition> for UnfinishedRequest {
    fn from(remaining: PendingAlterPartition) -> Self {
        Self(RemainingWork::AlterIsrs(Box::new(remaining)))
    }
}

impl From<PendingElectLeaders> for UnfinishedRequest {
    fn from(remaining: PendingElectLeaders) -> Self {
        Self(RemainingWork::Elect(remaining))
    }
}

impl From<ElectionResults> for UnfinishedRequest {
    fn from(remaining: ElectionResults) -> Self {
        Self(RemainingWork::AwaitLogComparison(remaining))
    }
}

impl From<PendingRegistration> for UnfinishedRequest {
    fn from(remaining: PendingRegistration) -> Self {
        Self(RemainingWork::Register(Box::new(remaining)))
    }
}

impl From<PendingUnregistration> for UnfinishedRequest {
    fn from(remaining: PendingUnregistration) -> Self {
        Self(RemainingWork::Unregister(remaining))
    }
}

/// The unfinished requests, in the order in which they get their next step.
#[derive(Clone, Debug, Default)]
pub struct WorkQueue {
    pub(super) queue: VecDeque<(Ticket, UnfinishedRequest)>,
    /// The ElectLeaders requests that wait for a log comparison, and need no step meanwhile.
    pub(super) parked: Vec<(Ticket, UnfinishedRequest)>,
    /// Whether the last turn went to an unfinished request and not to periodic work.
    request_had_last_turn: bool,
}

impl WorkQueue {
    /// The maximum number of unfinished requests, not counting AlterPartition.
    pub const COUNT_MAX: usize = 64;
    /// The maximum number of unfinished AlterPartition requests; each broker has one in flight. The
    /// limit is separate, so that they never keep a broker from registering.
    pub const ISR_REQUESTS_MAX: usize = 1_000;
    /// The maximum number of unfinished ElectLeaders requests for all partitions. Each of them
    /// builds a response about the whole cluster.
    const FULL_ELECTIONS_MAX: usize = 2;
    /// The maximum number of ElectLeaders requests whose unclean elections wait for a log
    /// comparison. A broker with a short `controller.socket.timeout.ms` forwards one request
    /// several times meanwhile.
    const WAITING_ELECTIONS_MAX: usize = 16;

    pub(super) fn has_queued_requests(&self) -> bool {
        !self.queue.is_empty()
    }

    fn isr_requests(&self) -> impl Iterator<Item = (Ticket, &PendingAlterPartition)> {
        self.queue
            .iter()
            .filter_map(|(ticket, work)| match &work.0 {
                RemainingWork::AlterIsrs(altering) => Some((*ticket, &**altering)),
                _ => None,
            })
    }

    pub(super) fn has_isr_changes_of(&self, broker: NodeId) -> bool {
        let mut requests = self.isr_requests();
        requests.any(|(_, altering)| altering.sender == broker)
    }

    /// The unfinished AlterPartition requests, each with the number of its decided partitions.
    pub fn isr_progress(&self) -> impl Iterator<Item = (Ticket, usize)> {
        let requests = self.isr_requests();
        requests.map(|(ticket, altering)| (ticket, altering.decided_count))
    }

    /// The partial responses of all unfinished ElectLeaders requests.
    fn election_results(&self) -> impl Iterator<Item = &ElectionResults> {
        self.queue
            .iter()
            .chain(&self.parked)
            .filter_map(|(_, work)| match &work.0 {
                RemainingWork::Elect(electing) => Some(&electing.results),
                RemainingWork::AwaitLogComparison(results) => Some(results),
                _ => None,
            })
    }

    /// Whether an ElectLeaders request has an election that waits for a log comparison.
    pub(super) fn has_waiting_elections(&self) -> bool {
        self.election_results()
            .any(|results| !results.waiting.is_empty())
    }

    /// Moves the parked ElectLeaders requests back into the queue, so that they get another step.
    pub(super) fn requeue_parked(&mut self) {
        self.queue.extend(self.parked.drain(..));
    }

    /// Whether the queue has room for `request`, in case it needs several steps. The caller must
    /// check this before the first step, which may write records.
    #[must_use]
    pub fn has_room_for(&self, request: &Request) -> bool {
        let isr_request_count = self.isr_requests().count();
        let has_slot = self.queue.len() - isr_request_count < Self::COUNT_MAX;

        match request {
            Request::AlterPartition(_) => isr_request_count < Self::ISR_REQUESTS_MAX,
            Request::BrokerRegistration(_) | Request::UnregisterBroker(_) => has_slot,
            Request::ElectLeaders(body) => {
                let scans = self
                    .queue
                    .iter()
                    .filter(|(_, work)| matches!(work.0, RemainingWork::Elect(_)));
                let may_scan = has_slot && scans.count() < Self::FULL_ELECTIONS_MAX;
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

    /// Returns whether an unfinished request gets the next turn. While there are any, they
    /// alternate with periodic work.
    #[must_use]
    pub fn take_turn(&mut self) -> bool {
        self.request_had_last_turn = self.has_queued_requests() && !self.request_had_last_turn;
        self.request_had_last_turn
    }

    /// Removes a request whose records could not be written.
    pub fn forget(&mut self, ticket: Ticket) {
        self.queue.retain(|(other, _)| *other != ticket);
    }

    /// Removes all unfinished requests, and returns their tickets.
    pub fn drain(&mut self) -> impl Iterator<Item = Ticket> {
        self.requeue_parked();
        self.queue.drain(..).map(|(ticket, _)| ticket)
    }
}

/// An unfinished AlterPartition request, whose partitions are decided one slice per step.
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
    /// The number of leader changes found so far, during a first pass that checks whether there are
    /// too many for one operation. That pass writes nothing. `None` after it, or if it is not
    /// needed.
    pub(super) counted_changes: Option<usize>,
    pub(super) position: ScanPosition,
    pub(super) results: ElectionResults,
    /// The id of the last topic in `results`.
    pub(super) last_topic: Option<Uuid>,
}

/// The partial response to an unfinished ElectLeaders request.
#[derive(Clone, Debug)]
pub(in crate::controller) struct ElectionResults {
    /// The results by topic. Like the Java controller's, the response to a request for all
    /// partitions lists every topic, in no particular order.
    pub(super) topics: Vec<ReplicaElectionResult>,
    /// The partitions whose election waits for a log comparison.
    pub(super) waiting: Vec<PartitionKey>,
    /// The time at which the request stops waiting for log comparisons.
    pub(super) deadline: Instant,
}

/// A BrokerRegistration request that still has to remove the previous incarnation from ISRs. Each
/// step checks the request again. If it fails in the end, the previous incarnation has left some
/// ISRs early; leaders add it again if it is still alive.
#[derive(Clone, Debug)]
pub(in crate::controller) struct PendingRegistration {
    pub(super) version: i16,
    /// The broker's registered epoch when the request arrived. An incarnation that has registered
    /// since then is newer, although it has no session before its first heartbeat.
    pub(super) previous_epoch: Option<BrokerEpoch>,
    pub(super) request: BrokerRegistrationRequest,
    pub(super) position: ScanPosition,
}

/// An UnregisterBroker request whose broker leaves its ISRs, one slice per step, before its
/// registration is removed. Leaders may add it again meanwhile, but not as fast. If the last step
/// is never reached, a live broker was out of sync for a moment.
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
    /// Makes the deferred elections in which Kafka would elect this broker.
    RunDeferredElections,
    /// Visits each partition of the broker once, and removes the broker from its ISR.
    LeavePartitions,
    /// Removes the broker from the ISRs that it has joined again.
    LeaveRejoinedIsrs,
}
