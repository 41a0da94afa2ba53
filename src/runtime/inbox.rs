//! The order in which the core thread takes the messages of its channel.
//!
//! The voters replace a leader that is silent for half a second, and a broker without a heartbeat
//! is fenced. So these messages pass the requests that can take long, and the voters also pass the
//! brokers, of which hundreds can return at once. Each lane keeps its order.

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use kraftd_core::node::{Event, Request};
use kraftd_core::{controller, raft};

use super::message::Message;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// The messages of the voters, and the completions of the disk.
    Quorum,
    /// The signs of life of brokers. Heartbeats and fetches must stay in order with the end of
    /// their connection, or a crashed broker would seem to run.
    Brokers,
    /// Descriptions of the quorum. Their cost grows with the brokers, but an operator needs them
    /// most when other requests wait.
    Status,
    /// All other requests.
    Ordinary,
}

impl Lane {
    pub(super) const ALL: [Self; 4] = [Self::Quorum, Self::Brokers, Self::Status, Self::Ordinary];

    pub(super) const fn of_request(request: &Request) -> Self {
        match request {
            Request::Raft {
                request: raft::Request::DescribeQuorum(_) | raft::Request::DescribeLocalStatus,
                ..
            } => Self::Status,
            Request::Raft { .. } => Self::Quorum,
            Request::ObserverFetch { .. }
            | Request::Controller {
                request: controller::Request::BrokerHeartbeat(_),
                ..
            } => Self::Brokers,
            Request::Controller { .. } | Request::VoterChange { .. } => Self::Ordinary,
        }
    }

    fn of(message: &Message) -> Self {
        match message {
            Message::Request { request, .. } => Self::of_request(request),
            Message::Disconnected(_)
            | Message::Event(Event::Broker(_) | Event::BrokerAnswered(_) | Event::LogEnds(_)) => {
                Self::Brokers
            }
            Message::Event(_) => Self::Quorum,
        }
    }
}

/// The channel to the core thread, with the messages that were taken from it but not handled.
pub(super) struct Inbox<'a> {
    channel: &'a Receiver<Message>,
    /// The messages that wait in each lane, indexed by [`Lane`].
    lanes: [VecDeque<Message>; Lane::ALL.len()],
}

impl<'a> Inbox<'a> {
    pub(super) fn new(channel: &'a Receiver<Message>) -> Self {
        Self {
            channel,
            lanes: Default::default(),
        }
    }

    /// Returns as soon as any lane has a message.
    pub(super) fn wait(&mut self, timeout: Duration) -> Result<(), RecvTimeoutError> {
        if self.lanes.iter().all(VecDeque::is_empty) {
            let message = self.channel.recv_timeout(timeout)?;
            self.enqueue(message);
        }
        Ok(())
    }

    /// Takes the oldest message of this lane that has arrived so far.
    pub(super) fn take(&mut self, lane: Lane) -> Option<Message> {
        // The other lanes cannot grow without limit meanwhile: each request holds a permit.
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
                Request::ObserverFetch { .. } => "fetch",
                _ => "raft",
            },
            Message::Disconnected(_) => "disconnected",
            Message::Event(_) => "event",
        }
    }

    #[test]
    fn voter_passes_a_crowd_and_each_lane_keeps_its_order() {
        const CROWD: usize = 500;
        let listener = || Arc::from("CONTROLLER");
        let fetch = || raft::Request::fetch_in_epoch_0(None);

        let (sender, receiver) = channel();
        for _ in 0..CROWD {
            for message in [
                for_controller(controller::Request::AlterPartition(Default::default())),
                message(Request::Raft {
                    listener: listener(),
                    request: raft::Request::DescribeLocalStatus,
                }),
                message(Request::ObserverFetch {
                    listener: listener(),
                    request: fetch(),
                }),
                for_controller(controller::Request::BrokerHeartbeat(Default::default())),
                for_controller(controller::Request::CreateTopics(Default::default())),
                Message::Disconnected(NodeId(1)),
            ] {
                sender.send(message).unwrap();
            }
        }
        let voter_fetch = Request::Raft {
            listener: listener(),
            request: fetch(),
        };
        sender.send(message(voter_fetch)).unwrap();
        sender.send(Message::Event(Event::WakeUp)).unwrap();

        let mut inbox = Inbox::new(&receiver);
        let expected = [
            vec!["raft", "event"],
            ["fetch", "BrokerHeartbeat", "disconnected"].repeat(CROWD),
            ["raft"].repeat(CROWD),
            ["AlterPartition", "CreateTopics"].repeat(CROWD),
        ];
        for (lane, expected) in Lane::ALL.into_iter().zip(expected) {
            // The channel is soon empty, but the thread must not sleep.
            assert_eq!(inbox.wait(Duration::ZERO), Ok(()));
            let taken = Vec::from_iter(std::iter::from_fn(|| inbox.take(lane)).map(name));
            assert_eq!(taken, expected, "{lane:?}");
        }
        assert_eq!(inbox.wait(Duration::ZERO), Err(RecvTimeoutError::Timeout));
    }
}
