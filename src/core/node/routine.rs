//! Which events are so small that any thread may handle them while the core thread sleeps.
//!
//! Such a thread serves sockets or the disk, so its step must be short, and must not block. The
//! answers here choose only the thread, and never change a decision.

use super::interface::{Event, PeerAnswer, Published, Request};
use crate::controller;
use crate::disk::Completion;
use crate::raft::{self, Raft, RaftError, Response};
use crate::types::Offset;
use crate::types::log_end::Wanted;

/// Partitions or entries in one request or answer.
const ITEMS_MAX: usize = 100;
/// The records that one step may commit or replay: about a millisecond.
const UNPUBLISHED_MAX: i64 = 1_000;
const FETCHED_BYTES_MAX: usize = 64 << 10;

impl Event {
    /// The part of [`Routine::has_event`] that needs no node. No step of a node causes such an
    /// event on its own thread.
    pub fn may_be_routine(&self) -> bool {
        match self {
            Self::Disk(Completion::Appended(_)) => true,
            Self::Answered {
                outcome: Ok(PeerAnswer::Raft(Response::Fetch(fetched))),
                ..
            } => {
                fetched.error == RaftError::None
                    && fetched.diverging.or(fetched.snapshot).is_none()
                    && fetched.records.len() <= FETCHED_BYTES_MAX
            }
            Self::LogEnds(answer) => {
                matches!(answer.query.wanted, Wanted::Ends(_))
                    && answer.query.partitions.len() <= ITEMS_MAX
            }
            _ => false,
        }
    }
}

/// The facts of a node that tell how much an input can cause.
pub struct Routine<'a> {
    pub(super) raft: &'a Raft,
    pub(super) published: &'a Published,
    pub(super) is_active: bool,
    /// Each step can add a write, which blocks once the disk's queue is full.
    pub(super) can_write_at_once: bool,
    pub(super) next_offset: Offset,
    pub(super) default_partitions: i32,
}

impl Routine<'_> {
    /// Whether the event is a part of a small write, or the answer to a sample of a broker.
    pub fn has_event(&self, event: &Event) -> bool {
        let follows = !self.raft.is_leader() && self.published.is_current;
        event.may_be_routine()
            && (self.is_active || follows)
            && self.can_write_at_once
            && self.has_few_unpublished()
    }

    /// Whether the request is a usual heartbeat, a fetch or a small write.
    pub fn has_request(&self, request: &Request) -> bool {
        if !self.is_active || !self.can_write_at_once {
            return false;
        }
        match request {
            Request::Controller { request, .. } => self.is_small(request),
            // The fetch of a voter can commit all unpublished records.
            Request::Raft {
                request: raft::Request::Fetch(fetch),
                ..
            } => {
                let mut voters = self.raft.voters().iter();
                self.has_few_unpublished() || voters.all(|voter| voter.key.id != fetch.replica.id)
            }
            _ => false,
        }
    }

    fn has_few_unpublished(&self) -> bool {
        self.next_offset.0 - self.published.end.0 <= UNPUBLISHED_MAX
    }

    fn is_small(&self, request: &controller::Request) -> bool {
        use controller::Request::*;
        let items: usize = match request {
            BrokerHeartbeat(beat) => {
                let asks_nothing = !beat.want_fence && !beat.want_shut_down;
                return asks_nothing
                    && beat.offline_log_dirs.is_empty()
                    && self.published.image.is_active(beat.broker_id);
            }
            AllocateProducerIds(_) => 1,
            AlterPartition(body) => {
                let topics = body.topics.iter();
                topics.map(|topic| 1 + topic.partitions.len()).sum()
            }
            CreateAcls(body) => body.creations.len(),
            CreateTopics(body) => {
                let counts = body.topics.iter().map(|topic| {
                    let count = match topic.num_partitions {
                        -1 => self.default_partitions,
                        count => count,
                    };
                    count.unsigned_abs() as usize + topic.assignments.len() + topic.configs.len()
                });
                counts.fold(body.topics.len(), usize::saturating_add)
            }
            _ => return false,
        };
        // Concurrent writes are faster on the core thread, which takes many of them at once.
        items <= ITEMS_MAX && self.next_offset == self.published.end
    }
}
