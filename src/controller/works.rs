//! Requests that are processed in several steps, so that other events are handled in between.
//!
//! The first step is the decision of the request itself. If it returns unfinished work, the request
//! waits here for its next turn, and the reply is sent after the last step. Each step is computed
//! from the image at that time, so its rule must handle changes between two steps. It must also
//! tolerate that later steps never happen (Java, too, writes such records in batches of which the
//! last ones may be lost). When this node loses the leadership, the remaining steps are dropped and
//! the client must find the new leader.

use std::collections::VecDeque;

use super::brokers::heartbeat::BrokerRollback;
use super::brokers::register_broker::{self, Registering};
use super::brokers::unregister::{self, Unregistering};
use super::partitions::elect_leaders::{self, Electing};
use super::{Reply, Request, SoftState, View};
use crate::records::VersionedRecord;
use crate::types::{ApiError, Ticket};

/// The remaining work of a request.
#[derive(Clone, Debug)]
pub struct Work(Kind);

#[derive(Clone, Debug)]
enum Kind {
    Elect(Electing),
    Register(Box<Registering>),
    Unregister(Unregistering),
}

impl From<Electing> for Work {
    fn from(left: Electing) -> Self {
        Self(Kind::Elect(left))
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
    queue: VecDeque<(Ticket, Work)>,
    /// The last turn went to a request and not to periodic work.
    had_turn: bool,
}

impl WorkQueue {
    /// Limit of unfinished requests.
    pub const COUNT_MAX: usize = 64;
    /// Limit of elections among them: each collects a response about all partitions.
    const ELECTIONS_MAX: usize = 2;

    pub(super) fn pending(&self) -> bool {
        !self.queue.is_empty()
    }

    /// False if the request may need several steps and there are too many such requests already.
    /// Must be checked before its first step, which may write records.
    #[must_use]
    pub fn has_slot(&self, request: &Request) -> bool {
        let has_slot = self.queue.len() < Self::COUNT_MAX;
        match request {
            Request::BrokerRegistration(_) | Request::UnregisterBroker(_) => has_slot,
            Request::ElectLeaders(body) if body.topic_partitions.is_none() => {
                let is_election = |(_, it): &&(Ticket, Work)| matches!(it.0, Kind::Elect(_));
                has_slot && self.queue.iter().filter(is_election).count() < Self::ELECTIONS_MAX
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
        self.queue.drain(..).map(|(ticket, _)| ticket)
    }
}

/// The result of one step.
#[derive(Debug)]
pub struct Step {
    /// Records to append, in one or more batches.
    pub records: Vec<VersionedRecord>,
    /// The request.
    pub ticket: Ticket,
    /// The response to send after the commit; `None` while work is left.
    pub answer: Option<Result<Reply, ApiError>>,
    /// The state to [restore](SoftState::restore) if the records cannot be written.
    pub before: Option<BrokerRollback>,
}

/// Runs one step of the first request and queues it again if work is left.
pub fn step(view: &View<'_>, soft: &mut SoftState) -> Option<Step> {
    let (ticket, work) = soft.works.queue.pop_front()?;
    let broker = match &work.0 {
        Kind::Elect(_) => None,
        Kind::Register(left) => Some(left.broker()),
        Kind::Unregister(left) => Some(left.broker()),
    };
    let before = broker.map(|id| soft.broker_state(id));
    let decided = match work.0 {
        Kind::Elect(left) => elect_leaders::step(view, left),
        Kind::Register(left) => register_broker::step(view, soft, *left),
        Kind::Unregister(left) => unregister::step(view, soft, left),
    };
    let (records, answer) = match decided {
        Ok(decision) => match decision.unfinished {
            Some(left) => {
                soft.works.queue.push_back((ticket, left));
                (decision.records, None)
            }
            None => (decision.records, Some(Ok(decision.reply))),
        },
        Err(error) => (Vec::new(), Some(Err(error))),
    };
    Some(Step {
        records,
        ticket,
        answer,
        before,
    })
}
