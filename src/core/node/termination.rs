//! Keeps a voter working after SIGTERM, so that brokers that stop with it can end cleanly.
//!
//! A broker's controlled shutdown needs a quorum. Without one the broker waits until it is killed,
//! and recovers all its logs at the next start. So every voter stays, not only the leader, and the
//! leader does not resign meanwhile. Each voter decides by its own committed metadata.

use crate::image::{Broker, Image};
use crate::raft::Raft;
use crate::types::format::list;
use crate::types::{Instant, NodeId};

/// How long a voter waits for a first broker to stop. It covers the skew between the signals of one
/// `docker compose down`, and is what each step of a rolling restart of the controllers costs.
const FIRST_BROKER_WAIT_MS: u64 = 1_000;
/// How long a voter waits for all brokers to stop.
const ALL_BROKERS_WAIT_MS: u64 = 7_500;
/// When a former leader stops waiting for its successor. The process then still ends within 9 s,
/// before the SIGKILL that Docker sends after 10 s.
const HANDOVER_ENDS_AFTER_MS: u64 = 8_500;

/// A voter's wait between SIGTERM and the beginning of its shutdown.
pub(super) struct Termination {
    signalled_at: Instant,
    /// The brokers that were unfenced at the signal.
    running_brokers: Vec<NodeId>,
    has_seen_broker_stop: bool,
}

impl Termination {
    pub(super) fn new(image: &Image, now: Instant) -> Self {
        let running_brokers = unfenced_brokers(image);
        if !running_brokers.is_empty() {
            tracing::info!(
                "Serving the unfenced brokers for another second, or longer if they stop too; a \
                 second signal ends this wait"
            );
        }
        Self {
            signalled_at: now,
            running_brokers,
            has_seen_broker_stop: false,
        }
    }

    /// Looks at the brokers in `image`, and returns whether the shutdown must begin now.
    pub(super) fn is_wait_over(&mut self, image: &Image, raft: &Raft, now: Instant) -> bool {
        // A broker that leads no partition skips the state of controlled shutdown, and another one
        // can pass through it between two looks. So a fenced broker counts as well.
        let has_stopped = |id: &NodeId| !image.broker(*id).is_some_and(Broker::is_active);
        self.has_seen_broker_stop |= self.running_brokers.iter().any(has_stopped);

        // A voter that was behind when the others ended never learns of the last fencing.
        let unfenced = unfenced_brokers(image);
        if unfenced.is_empty() || raft.has_lost_majority(now) {
            return true;
        }

        let has_timed_out = now >= self.wait_deadline();
        if has_timed_out && self.has_seen_broker_stop {
            tracing::info!(
                unfenced = list(unfenced),
                "Stopping although some brokers still run"
            );
        }
        has_timed_out
    }

    /// When the shutdown begins, even if brokers are unfenced.
    pub(super) fn wait_deadline(&self) -> Instant {
        let wait_ms = if self.has_seen_broker_stop {
            ALL_BROKERS_WAIT_MS
        } else {
            FIRST_BROKER_WAIT_MS
        };
        self.signalled_at.plus_ms(wait_ms)
    }

    pub(super) fn handover_deadline(&self) -> Instant {
        self.signalled_at.plus_ms(HANDOVER_ENDS_AFTER_MS)
    }
}

fn unfenced_brokers(image: &Image) -> Vec<NodeId> {
    let unfenced = image.brokers().values().filter(|broker| !broker.fenced);
    unfenced.map(|broker| broker.id).collect()
}
