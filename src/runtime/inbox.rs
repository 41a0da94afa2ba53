//! The order in which the core thread takes the messages of its channel.
//!
//! The voters replace a leader that is silent for half a second, and a broker without a heartbeat
//! is fenced. So these messages pass the requests that can take long. Each lane keeps its order.

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use kraftd_core::controller;
use kraftd_core::node::Request;

use super::message::Message;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// The quorum's messages, the signs of life of brokers, and the completions of the disk.
    Urgent,
    /// All other requests.
    Ordinary,
}

impl Lane {
    pub(super) const fn of_request(request: &Request) -> Self {
        match request {
            // Raft requests include the fetches of brokers. Like heartbeats, these must stay in
            // order with the end of their connection, or a crashed broker would seem to run.
            Request::Raft { .. }
            | Request::Controller {
                request: controller::Request::BrokerHeartbeat(_),
                ..
            } => Self::Urgent,
            Request::Controller { .. } | Request::VoterChange { .. } => Self::Ordinary,
        }
    }

    fn of(message: &Message) -> Self {
        match message {
            Message::Request { request, .. } => Self::of_request(request),
            Message::Disconnected(_) | Message::Event(_) => Self::Urgent,
        }
    }
}

/// The channel to the core thread, with the messages that were taken from it but not handled.
pub(super) struct Inbox<'a> {
    channel: &'a Receiver<Message>,
    /// The messages that wait in each lane, indexed by [`Lane`].
    lanes: [VecDeque<Message>; 2],
}

impl<'a> Inbox<'a> {
    pub(super) fn new(channel: &'a Receiver<Message>) -> Self {
        Self {
            channel,
            lanes: Default::default(),
        }
    }

    /// Returns as soon as either lane has a message.
    pub(super) fn wait(&mut self, timeout: Duration) -> Result<(), RecvTimeoutError> {
        if self.lanes.iter().all(VecDeque::is_empty) {
            let message = self.channel.recv_timeout(timeout)?;
            self.enqueue(message);
        }
        Ok(())
    }

    /// Takes the oldest message of this lane that has arrived so far.
    pub(super) fn take(&mut self, lane: Lane) -> Option<Message> {
        // The other lane cannot grow without limit meanwhile: each request holds a permit.
        while self.lanes[lane as usize].is_empty() {
            let message = self.channel.try_recv().ok()?;
            self.enqueue(message);
        }
        self.lanes[lane as usize].pop_front()
    }

    fn enqueue(&mut self, message: Message) {
        self.lanes[Lane::of(&message) as usize].push_back(message);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::mpsc::channel;

    use kraftd_core::node::Event;
    use kraftd_core::raft;
    use kraftd_core::types::{Instant, NodeId, Ticket};
    use tokio::sync::{Semaphore, oneshot};

    use super::*;

    fn message(request: Request) -> Message {
        Message::Request {
            ticket: Ticket(0),
            arrived: Instant(0),
            request: Box::new(request),
            reply: oneshot::channel().0,
            permit: Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap(),
        }
    }

    fn for_controller(request: controller::Request) -> Message {
        message(Request::Controller {
            version: 0,
            context: Box::default(),
            request,
        })
    }

    fn name(message: Message) -> &'static str {
        match message {
            Message::Request { request, .. } => match *request {
                Request::Controller { request, .. } => request.name(),
                _ => "raft",
            },
            Message::Disconnected(_) => "disconnected",
            Message::Event(_) => "event",
        }
    }

    #[test]
    fn quorum_and_heartbeats_pass_other_requests_and_keep_their_order() {
        let (sender, receiver) = channel();
        for message in [
            for_controller(controller::Request::AlterPartition(Default::default())),
            for_controller(controller::Request::BrokerHeartbeat(Default::default())),
            for_controller(controller::Request::CreateTopics(Default::default())),
            message(Request::Raft {
                listener: Arc::from("CONTROLLER"),
                request: raft::Request::DescribeLocalStatus,
            }),
            Message::Disconnected(NodeId(1)),
            Message::Event(Event::WakeUp),
        ] {
            sender.send(message).unwrap();
        }

        let mut inbox = Inbox::new(&receiver);
        let urgent = Vec::from_iter(std::iter::from_fn(|| inbox.take(Lane::Urgent)).map(name));
        assert_eq!(urgent, ["BrokerHeartbeat", "raft", "disconnected", "event"]);

        // The channel is empty now, but the thread must not sleep.
        assert_eq!(inbox.wait(Duration::ZERO), Ok(()));
        let others = Vec::from_iter(std::iter::from_fn(|| inbox.take(Lane::Ordinary)).map(name));
        assert_eq!(others, ["AlterPartition", "CreateTopics"]);
        assert_eq!(inbox.wait(Duration::ZERO), Err(RecvTimeoutError::Timeout));
    }
}
