//! The directory ids with which processes fetch as a static voter.
//!
//! Known limits:
//!
//! * Two processes with the same directory id look like one, as when you copy a directory.
//! * Brokers before Kafka 3.9 send no directory id. Such a broker counts as the voter while the
//!   real voter responds at its address but does not fetch.
//! * A second *controller* with a voter's id can still start elections.

use std::collections::BTreeMap;

use crate::types::ids::base64url;
use crate::types::{Instant, NodeId, ReplicaKey, Uuid};

/// Two changes of the directory id within this time show two processes. It is twice the longest
/// time between the fetches of a replica. Safety does not depend on it.
const ALTERNATION_MS: u64 = 1_000;

/// A confirmation that takes longer is worth a warning.
const CONFIRMATION_MS: u64 = 2_000;

/// The time between two warnings about one voter.
const WARNING_MS: u64 = 10_000;

/// The fetches with the id of one static voter.
#[derive(Clone, Debug, Default)]
pub(super) struct Claim {
    /// The directory id of the last fetch.
    pub(super) directory: Uuid,
    /// The first of the fetches in a row with `directory`.
    pub(super) since: Instant,
    /// The directory id before that.
    pub(super) previous: Option<Uuid>,
    /// Two processes use the id until this time.
    pub(super) shared_until: Instant,
    pub(super) is_confirmed: bool,
    /// The address does not respond, and nothing shows a second process.
    pub(super) is_presumed: bool,
    /// A fetch needs a request for the confirmation.
    pub(super) is_request_due: bool,
    /// The directory id in the last BeginQuorumEpoch, if that requested a confirmation.
    pub(super) requested: Option<Uuid>,
    /// The last warning since the fetches stopped to count.
    pub(super) warned_at: Option<Instant>,
}

impl Claim {
    pub(super) const fn counts(&self) -> bool {
        self.is_confirmed || self.is_presumed
    }

    /// Returns whether two processes use the id.
    pub(super) fn fetched(&mut self, key: ReplicaKey, now: Instant) -> bool {
        if key.directory != self.directory {
            if self.previous.is_some() && now.since(self.since) < ALTERNATION_MS {
                self.shared_until = now.plus_ms(ALTERNATION_MS);
            }
            self.previous = Some(std::mem::replace(&mut self.directory, key.directory));
            (self.since, self.is_confirmed) = (now, false);
        }
        self.is_request_due = !self.is_confirmed && now >= self.shared_until;
        now < self.shared_until
    }

    pub(super) fn warn_if_due(&mut self, id: NodeId, now: Instant) {
        if self.counts() || self.warned_at.is_some_and(|at| now.since(at) < WARNING_MS) {
            return;
        }
        let directory = base64url(self.directory);
        if let Some(other) = self.previous.filter(|_| now < self.shared_until) {
            tracing::warn!(
                "Voter {id} does not count: two processes fetch with its id, from the directories \
                 {} and {directory}. Stop the one that is not the controller, and give it another \
                 node.id",
                base64url(other)
            );
        } else if now.since(self.since) >= CONFIRMATION_MS {
            tracing::warn!(
                "Voter {id} does not count: a process fetches with its id from the directory \
                 {directory}, but no controller at its address confirms that directory. If that \
                 process is the voter, check controller.quorum.voters, the network and the login; \
                 otherwise give it another node.id"
            );
        } else {
            return;
        }
        self.warned_at = Some(now);
    }
}

/// What the leader knows about the processes of the static voters.
#[derive(Clone, Debug, Default)]
pub(super) struct Identities(pub(super) BTreeMap<NodeId, Claim>);

impl Identities {
    /// Whether a voter needs BeginQuorumEpoch for a confirmation.
    pub(super) fn is_any_request_due(&self) -> bool {
        self.0.values().any(|claim| claim.is_request_due)
    }

    pub(super) fn is_request_due(&self, id: NodeId) -> bool {
        self.0.get(&id).is_some_and(|claim| claim.is_request_due)
    }

    /// The leader sends BeginQuorumEpoch to `voter`. Returns the receiver that the request names.
    pub(super) fn begin_request(&mut self, voter: ReplicaKey) -> ReplicaKey {
        let Some(claim) = self.0.get_mut(&voter.id) else {
            return voter;
        };
        let is_due = std::mem::take(&mut claim.is_request_due) && voter.directory.is_nil();
        claim.requested = is_due.then_some(claim.directory);
        ReplicaKey {
            directory: claim.requested.unwrap_or(voter.directory),
            ..voter
        }
    }

    /// Returns whether the accepted request confirms the directory id of the last fetch.
    pub(super) fn request_accepted(&mut self, id: NodeId, now: Instant) -> bool {
        let Some(claim) = self.0.get_mut(&id) else {
            return false;
        };
        if claim.requested.take() != Some(claim.directory) || now < claim.shared_until {
            return false;
        }
        (claim.is_confirmed, claim.is_request_due) = (true, false);
        if claim.warned_at.take().is_some() {
            let directory = base64url(claim.directory);
            tracing::info!("Voter {id} counts again: its address confirmed directory {directory}");
        }
        true
    }
}
