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
pub struct Work(pub(super) Kind);

#[derive(Clone, Debug)]
pub(super) enum Kind {
    AlterIsrs(Box<AlteringIsrs>),
    Elect(Electing),
    Compare(Results),
    Register(Box<Registering>),
    Unregister(Unregistering),
}

impl From<AlteringIsrs> for Work {
    fn from(left: AlteringIsrs) -> Self {
        Self(Kind::AlterIsrs(Box::new(left)))
    }
}

impl From<Electing> for Work {
    fn from(left: Electing) -> Self {
        Self(Kind::Elect(left))
    }
}

impl From<Results> for Work {
    fn from(left: Results) -> Self {
        Self(Kind::Compare(left))
    }
}

impl From<Registering> for Work {
    fn from(left: Registering) -> Self {
        Self(Kind::Register(Box::new(left)))
    }
}

impl From<Unregistering> for Work {
    fn from(left: Unregistering) -> Self {
        Self(Kind::Unregister(left))
    }
}

/// Unfinished requests, in order of their turns.
#[derive(Clone, Debug, Default)]
pub struct WorkQueue {
    pub(super) queue: VecDeque<(Ticket, Work)>,
    /// Elections that wait for a comparison, and need no turn meanwhile.
    pub(super) parked: Vec<(Ticket, Work)>,
    /// The last turn went to a request and not to periodic work.
    had_turn: bool,
}

impl WorkQueue {
    /// Limit of unfinished requests, without AlterPartition.
    pub const COUNT_MAX: usize = 64;
    /// Limit of unfinished AlterPartition requests, of which each broker has one open. It is
    /// separate, so that they never keep a broker from registering.
    pub const ISR_REQUESTS_MAX: usize = 1_000;
    /// Limit of elections among them: each collects a response about all partitions.
    const ELECTIONS_MAX: usize = 2;
    /// Limit of unclean elections that wait for a comparison. A broker with a short
    /// `controller.socket.timeout.ms` forwards one request several times meanwhile.
    const WAITING_MAX: usize = 16;

    pub(super) fn pending(&self) -> bool {
        !self.queue.is_empty()
    }

    fn isr_requests(&self) -> impl Iterator<Item = (Ticket, &AlteringIsrs)> {
        self.queue
            .iter()
            .filter_map(|(ticket, work)| match &work.0 {
                Kind::AlterIsrs(altering) => Some((*ticket, &**altering)),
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
        requests.map(|(ticket, altering)| (ticket, altering.decided))
    }

    fn elections(&self) -> impl Iterator<Item = &Results> {
        self.queue
            .iter()
            .chain(&self.parked)
            .filter_map(|(_, it)| match &it.0 {
                Kind::Elect(it) => Some(&it.results),
                Kind::Compare(it) => Some(it),
                _ => None,
            })
    }

    pub(super) fn has_elections(&self) -> bool {
        self.elections().any(|it| !it.waiting.is_empty())
    }

    /// Gives the parked elections another turn.
    pub(super) fn wake(&mut self) {
        self.queue.extend(self.parked.drain(..));
    }

    /// False if the request may need several steps and there are too many such requests already.
    /// Must be checked before its first step, which may write records.
    #[must_use]
    pub fn has_slot(&self, request: &Request) -> bool {
        let isr_requests = self.isr_requests().count();
        let has_slot = self.queue.len() - isr_requests < Self::COUNT_MAX;
        match request {
            Request::AlterPartition(_) => isr_requests < Self::ISR_REQUESTS_MAX,
            Request::BrokerRegistration(_) | Request::UnregisterBroker(_) => has_slot,
            Request::ElectLeaders(body) => {
                let scans = self
                    .queue
                    .iter()
                    .filter(|it| matches!(it.1.0, Kind::Elect(_)));
                let may_scan = has_slot && scans.count() < Self::ELECTIONS_MAX;
                let may_wait = self.elections().count() < Self::WAITING_MAX;
                (body.topic_partitions.is_some() || may_scan)
                    && (body.election_type != 1 || may_wait)
            }
            _ => true,
        }
    }

    /// Queues a request for which [`Self::has_slot`] was true.
    pub fn add(&mut self, ticket: Ticket, work: Work) {
        self.queue.push_back((ticket, work));
    }

    /// True if a request gets the next turn: every second one, while there are any.
    #[must_use]
    pub fn take_turn(&mut self) -> bool {
        self.had_turn = self.pending() && !self.had_turn;
        self.had_turn
    }

    /// Removes a request whose records could not be written.
    pub fn forget(&mut self, ticket: Ticket) {
        self.queue.retain(|(other, _)| *other != ticket);
    }

    /// Removes and returns all requests.
    pub fn drain(&mut self) -> impl Iterator<Item = Ticket> {
        self.wake();
        self.queue.drain(..).map(|(ticket, _)| ticket)
    }
}

/// An AlterPartition request between two slices.
#[derive(Clone, Debug)]
pub(in crate::controller) struct AlteringIsrs {
    pub(super) sender: NodeId,
    pub(super) epoch: BrokerEpoch,
    pub(super) version: i16,
    /// One for each topic that has begun.
    pub(super) results: Vec<alter_partition_response::TopicData>,
    /// What is left of the last of these topics.
    pub(super) partitions: vec::IntoIter<alter_partition_request::PartitionData>,
    /// The topics after it.
    pub(super) topics: vec::IntoIter<alter_partition_request::TopicData>,
    /// The number of partitions in `results`.
    pub(super) decided: usize,
}

/// An election of all partitions that need one.
#[derive(Clone, Debug)]
pub(in crate::controller) struct Electing {
    pub(super) kind: ElectionType,
    /// The number of changes found so far, while it is not known whether there are too many for one
    /// operation. Nothing is written until then.
    pub(super) count: Option<usize>,
    pub(super) position: ScanPosition,
    pub(super) results: Results,
    /// The topic of the last result.
    pub(super) last_topic: Option<Uuid>,
}

/// The response to ElectLeaders, while it is not complete.
#[derive(Clone, Debug)]
pub(in crate::controller) struct Results {
    /// For all partitions, the response lists every topic as in Java, in no particular order.
    pub(super) topics: Vec<ReplicaElectionResult>,
    /// The partitions that wait for a comparison, and the latest end of that wait.
    pub(super) waiting: Vec<PartitionKey>,
    pub(super) deadline: Instant,
}

/// A registration that still has to remove the previous incarnation from in-sync sets. Each step
/// checks the request again. If it fails in the end, the previous incarnation has left some in-sync
/// sets early; leaders add it again if it is still alive.
#[derive(Clone, Debug)]
pub(in crate::controller) struct Registering {
    pub(super) version: i16,
    /// The registration when the request arrived. An incarnation that has registered since then is
    /// newer, although it has no session before its first heartbeat.
    pub(super) previous_epoch: Option<BrokerEpoch>,
    pub(super) request: BrokerRegistrationRequest,
    pub(super) position: ScanPosition,
}

/// A broker that leaves its in-sync sets, one slice per step, before its registration is removed.
/// Leaders may add it again meanwhile, but not as fast. If the last step is never reached, a live
/// broker was out of sync for a moment.
#[derive(Clone, Debug)]
pub(in crate::controller) struct Unregistering {
    pub(super) id: NodeId,
    pub(super) epoch: BrokerEpoch,
    pub(super) phase: Phase,
    pub(super) position: ScanPosition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Counts the changes; none is written yet.
    Count(usize),
    /// Makes the deferred elections in which Kafka would elect this broker.
    EndWaits,
    /// Changes every partition of the broker once.
    Leave,
    /// Removes the broker from in-sync sets that it has joined again.
    Rest,
}
