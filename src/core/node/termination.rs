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
/// How long the leader stays after the last fencing. A follower that has not learned of that commit
/// would wait for its broker, and elect itself meanwhile.
const FOLLOWERS_WAIT_MS: u64 = 500;
/// When a former leader stops waiting for its successor. The process then still ends within 9 s,
/// before the SIGKILL that Docker sends after 10 s.
const HANDOVER_ENDS_AFTER_MS: u64 = 8_500;

/// A voter's wait between SIGTERM and the beginning of its shutdown.
pub(super) struct Termination {
    signalled_at: Instant,
    /// The brokers that were unfenced at the signal.
    running_brokers: Vec<NodeId>,
    has_seen_broker_stop: bool,
    all_fenced_at: Option<Instant>,
}

impl Termination {
    pub(super) fn new(image: &Image, now: Instant) -> Self {
        let running_brokers = unfenced_brokers(image);
        if !running_brokers.is_empty() {
            tracing::info!(
                "Staying in the quorum for 1 s. If a broker stops meanwhile, staying until all \
                 brokers have stopped, for 7.5 s at most. SIGINT ends this wait"
            );
        }
        Self {
            signalled_at: now,
            running_brokers,
            has_seen_broker_stop: false,
            all_fenced_at: None,
        }
    }

    /// Looks at the brokers in `image`, and returns whether the shutdown must begin now.
    pub(super) fn is_wait_over(&mut self, image: &Image, raft: &Raft, now: Instant) -> bool {
        // A broker that leads no partition skips the state of controlled shutdown, and another one
        // can pass through it between two looks. So a fenced broker counts as well.
        let has_stopped = |id: &NodeId| !image.broker(*id).is_some_and(Broker::is_active);
        self.has_seen_broker_stop |= self.running_brokers.iter().any(has_stopped);

        let unfenced = unfenced_brokers(image);
        if unfenced.is_empty() {
            let has_followers = raft.is_leader() && raft.voters().len() > 1;
            let has_news_for_followers = has_followers && self.has_seen_broker_stop;
            self.all_fenced_at.get_or_insert(now);
            return !has_news_for_followers || now >= self.wait_deadline();
        }
        self.all_fenced_at = None;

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
        let limit = self.signalled_at.plus_ms(wait_ms);
        self.all_fenced_at
            .map_or(limit, |at| at.plus_ms(FOLLOWERS_WAIT_MS).min(limit))
    }

    pub(super) fn handover_deadline(&self) -> Instant {
        self.signalled_at.plus_ms(HANDOVER_ENDS_AFTER_MS)
    }
}

fn unfenced_brokers(image: &Image) -> Vec<NodeId> {
    let unfenced = image.brokers().values().filter(|broker| !broker.fenced);
    unfenced.map(|broker| broker.id).collect()
}
