//! Small parts of a node's state.

use super::interface::Event;
use super::load::replayer::NodeImage;
use crate::controller::{Context, SoftState};
use crate::image::ScanPosition;
use crate::raft::{FetchResponse, FetchSnapshotResponse};
use crate::types::{Epoch, Instant, Offset, Ticket};

/// How far this node is in becoming the active controller.
pub(super) enum Leading {
    No,
    /// Elected, but not all committed records are replayed.
    Elected(Epoch),
    /// It writes its first records. A gap continues at `position`.
    Activating {
        epoch: Epoch,
        position: ScanPosition,
    },
    Active {
        epoch: Epoch,
        soft: Box<SoftState>,
    },
}

impl Leading {
    /// The epoch in which this node appends records, so that its working image is ahead.
    pub(super) const fn writing_epoch(&self) -> Option<Epoch> {
        match self {
            Self::Activating { epoch, .. } | Self::Active { epoch, .. } => Some(*epoch),
            Self::No | Self::Elected(_) => None,
        }
    }
}

/// The last leader that responded to this node, or this node as the leader.
#[derive(Clone, Copy)]
pub(super) struct LeaderContact {
    pub(super) epoch: Epoch,
    pub(super) since: Instant,
    pub(super) last: Instant,
}

/// The last evidence that the quorum commits.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    pub(super) epoch: Epoch,
    pub(super) at: Instant,
    pub(super) committed: Offset,
}

/// How old the published metadata is.
#[derive(Clone, Copy, Default)]
pub(super) struct Freshness {
    /// The metadata has all records that this node knew of at that time.
    pub(super) complete_at: Instant,
    /// The next end to reach, and when this node learned of it.
    pub(super) awaited: (Offset, Instant),
}

/// A client request without its body.
pub(super) struct RequestMeta {
    pub(super) ticket: Ticket,
    pub(super) arrived: Instant,
    /// API version.
    pub(super) version: i16,
    pub(super) context: Box<Context>,
}

/// The purpose of an open read.
pub(super) enum Reading {
    Fetch {
        ticket: Ticket,
        response: FetchResponse,
        from: Offset,
    },
    Snapshot {
        ticket: Ticket,
        response: FetchSnapshotResponse,
        position: i64,
    },
    /// Replay committed batches from this offset on.
    Replay { from: Offset },
    /// Check the log before the first event.
    StartCheck,
    /// Leadership was lost, and the requester was notified.
    Cancelled,
}

/// A range of the log to read.
#[derive(Clone, Copy)]
pub(super) struct ReadRange {
    pub(super) from: Offset,
    /// Exclusive.
    pub(super) until: Offset,
    pub(super) max_bytes: usize,
}

/// The registration of this controller with the active one.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RegistrationState {
    /// Epoch of the last attempt: a new leader gets one at once.
    pub(super) epoch: Option<Epoch>,
    pub(super) failures: u32,
    /// No attempt before this time.
    pub(super) retry_at: Option<Instant>,
}

/// The first pause after a failure; it doubles with each one, like in Kafka.
const RETRY_MS: u64 = 100;
/// The longest pause, like in Kafka.
const RETRY_MS_MAX: u64 = 120_000;

impl RegistrationState {
    pub(super) fn deadline(&self) -> Instant {
        self.retry_at.unwrap_or(Instant::NEVER)
    }

    pub(super) fn failed(&mut self, now: Instant) {
        let pause = RETRY_MS << self.failures.min(20);
        self.failures += 1;
        self.retry_at = Some(now.plus_ms(pause.min(RETRY_MS_MAX)));
    }
}

/// The image after the records that were checked.
pub(in crate::node) struct Checked {
    pub(super) state: NodeImage,
    /// Size of the batches after the newest snapshot.
    pub(super) bytes: usize,
}

pub(in crate::node) struct StartCheck {
    pub(super) checked: Checked,
    /// Events that wait for the end of the check.
    pub(super) deferred: Vec<Event>,
}
