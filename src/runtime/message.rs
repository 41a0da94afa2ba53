//! Messages to the core, and their way there.
//!
//! Waking a thread costs more CPU than a small step of the core. So a sender handles a routine
//! message itself while the core thread sleeps. All other messages go through a channel.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use kraftd_core::node::{Answer, Event, Request};
use kraftd_core::types::{Instant, NodeId, Ticket};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// A message to the core.
pub(super) enum Message {
    Request {
        ticket: Ticket,
        arrived: Instant,
        request: Box<Request>,
        reply: oneshot::Sender<Answer>,
        permit: OwnedSemaphorePermit,
    },
    /// A broker has closed its connections.
    Disconnected(NodeId),
    Event(Event),
}

/// Runs the core on the thread of a sender.
pub(super) trait Shortcut: Send + Sync {
    /// Returns the message if it must go through the channel. Call `is_next` while you hold the
    /// core: no message may overtake an earlier one.
    fn handle(&self, message: Message, is_next: &dyn Fn() -> bool) -> Option<Message>;
}

#[derive(Default)]
struct Shared {
    /// The messages of the channel that the core has not begun to handle.
    queued: AtomicUsize,
    shortcut: OnceLock<Weak<dyn Shortcut>>,
}

/// The side of the senders. The core gets the messages of one sender in their order.
#[derive(Clone)]
pub(super) struct Inbox {
    sender: Sender<Message>,
    shared: Arc<Shared>,
}

/// The side of the core thread.
pub(super) struct Messages {
    receiver: Receiver<Message>,
    shared: Arc<Shared>,
}

pub(super) fn channel() -> (Inbox, Messages) {
    let ((sender, receiver), shared) = (mpsc::channel(), Arc::<Shared>::default());
    let inbox = Inbox {
        sender,
        shared: Arc::clone(&shared),
    };
    (inbox, Messages { receiver, shared })
}

impl Inbox {
    /// Drops the message if the core has ended.
    pub(super) fn send(&self, message: Message) {
        let is_next = || self.shared.queued.load(Ordering::SeqCst) == 0;
        let left = match self.shared.shortcut.get().and_then(Weak::upgrade) {
            Some(shortcut) => shortcut.handle(message, &is_next),
            None => Some(message),
        };
        if let Some(message) = left {
            self.shared.queued.fetch_add(1, Ordering::SeqCst);
            let _ = self.sender.send(message);
        }
    }

    pub(super) fn notify(&self, event: Event) {
        self.send(Message::Event(event));
    }
}

impl Messages {
    /// Only the first call has an effect.
    pub(super) fn allow(&self, shortcut: Weak<dyn Shortcut>) {
        let _ = self.shared.shortcut.set(shortcut);
    }

    /// The message blocks the shortcut until [`Self::batch`] has it.
    pub(super) fn wait(&self, pause: Duration) -> Result<Message, RecvTimeoutError> {
        self.receiver.recv_timeout(pause)
    }

    /// The result of [`Self::wait`], and the messages after it. Call this while you hold the core.
    pub(super) fn batch(&self, first: Message, count_max: usize) -> impl Iterator<Item = Message> {
        let all = std::iter::once(first).chain(self.receiver.try_iter());
        all.take(count_max)
            .inspect(|_| _ = self.shared.queued.fetch_sub(1, Ordering::SeqCst))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// Takes the messages about even brokers.
    #[derive(Default)]
    struct Even(Mutex<Vec<i32>>);

    impl Shortcut for Even {
        fn handle(&self, message: Message, is_next: &dyn Fn() -> bool) -> Option<Message> {
            match message {
                Message::Disconnected(NodeId(id)) if id % 2 == 0 && is_next() => {
                    self.0.lock().unwrap().push(id);
                    None
                }
                other => Some(other),
            }
        }
    }

    #[test]
    fn no_message_overtakes_one_that_the_core_has_not_begun() {
        let ((inbox, messages), even) = (channel(), Arc::new(Even::default()));
        messages.allow(Arc::downgrade(&even) as Weak<dyn Shortcut>);
        let send = |id| inbox.send(Message::Disconnected(NodeId(id)));
        [2, 3, 4].into_iter().for_each(send);
        let first = messages.wait(Duration::ZERO).unwrap();
        send(6);
        let ids = messages.batch(first, 64).map(|message| match message {
            Message::Disconnected(NodeId(id)) => id,
            _ => panic!("no such message was sent"),
        });
        assert_eq!(Vec::from_iter(ids), [3, 4, 6]);
        send(8);
        assert_eq!(*even.0.lock().unwrap(), [2, 8]);
    }
}
