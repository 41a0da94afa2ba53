//! The directory ids with which processes fetch under the node id of a static voter.
//! `identity.rs` explains why the leader tracks them.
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

/// If the directory id in the fetches of one node id changes twice within this time, two processes
/// use that id. It is twice the longest time between the fetches of a replica. Safety does not
/// depend on it.
const SHARED_ID_WINDOW_MS: u64 = 1_000;

/// The leader warns if a voter's address has not confirmed a directory id within this time.
const CONFIRMATION_WARNING_MS: u64 = 2_000;

/// The time between two warnings about one voter.
const WARNING_INTERVAL_MS: u64 = 10_000;

/// The claim of a fetching process, with its directory id, to be a certain static voter.
#[derive(Clone, Debug, Default)]
pub(super) struct StaticVoterClaim {
    /// The directory id in the last fetch with the voter's node id.
    pub(super) directory: Uuid,
    /// Since when all those fetches have had `directory`.
    pub(super) since: Instant,
    /// The directory id that the fetches had before.
    pub(super) previous_directory: Option<Uuid>,
    /// Until this time, two processes are assumed to use the node id.
    shared_until: Instant,
    /// Whether the controller at the voter's address has confirmed `directory`.
    is_confirmed: bool,
    /// Whether the claim counts without a confirmation, because the voter's address does not
    /// respond and nothing shows a second process.
    pub(super) is_presumed: bool,
    /// Whether the leader has to send BeginQuorumEpoch to get a confirmation.
    pub(super) needs_confirmation: bool,
    /// The directory id that the last BeginQuorumEpoch has asked the voter to confirm.
    requested_directory: Option<Uuid>,
    /// When the leader last warned that the fetches do not count.
    warned_at: Option<Instant>,
}

impl StaticVoterClaim {
    pub(super) fn new(directory: Uuid, now: Instant) -> Self {
        Self {
            directory,
            since: now,
            ..Self::default()
        }
    }

    /// Whether fetches with the claimed directory id count as those of the voter.
    pub(super) const fn is_trusted(&self) -> bool {
        self.is_confirmed || self.is_presumed
    }

    /// Whether two processes have recently alternated with the voter's node id.
    pub(super) fn is_shared(&self, now: Instant) -> bool {
        now < self.shared_until
    }

    /// Records a fetch with the voter's node id from `directory`. If the directory id has changed,
    /// the controller at the voter's address must confirm again that it is its own.
    pub(super) fn on_fetch(&mut self, directory: Uuid, now: Instant) {
        if directory != self.directory {
            if self.previous_directory.is_some() && now.since(self.since) < SHARED_ID_WINDOW_MS {
                self.shared_until = now.plus_ms(SHARED_ID_WINDOW_MS);
            }
            self.previous_directory = Some(self.directory);
            self.directory = directory;
            self.since = now;
            self.is_confirmed = false;
        }
        self.needs_confirmation = !self.is_confirmed && !self.is_shared(now);
    }

    /// Tells the operator from time to time why the fetches of voter `id` do not count.
    pub(super) fn warn_if_due(&mut self, id: NodeId, now: Instant) {
        let is_recent = |at| now.since(at) < WARNING_INTERVAL_MS;
        if self.is_trusted() || self.warned_at.is_some_and(is_recent) {
            return;
        }

        let directory = base64url(self.directory);
        if self.is_shared(now)
            && let Some(other) = self.previous_directory
        {
            tracing::warn!(
                "Voter {id} does not count toward the majority: two processes are fetching with \
                 its id, from the directories {} and {directory}. Stop the process that is not the \
                 real voter, and give it another node.id",
                base64url(other)
            );
            self.warned_at = Some(now);
        } else if now.since(self.since) >= CONFIRMATION_WARNING_MS {
            tracing::warn!(
                "Voter {id} does not count toward the majority: a process is fetching with its id \
                 from the directory {directory}, but no controller at the voter's address confirms \
                 that directory. If that process is the voter, check controller.quorum.voters, the \
                 network and the credentials; otherwise give the process another node.id"
            );
            self.warned_at = Some(now);
        }
    }
}

/// What the leader knows about the processes that fetch as the static voters.
#[derive(Clone, Debug, Default)]
pub(super) struct StaticVoterClaims {
    pub(super) by_voter: BTreeMap<NodeId, StaticVoterClaim>,
}

impl StaticVoterClaims {
    /// Whether any voter has to get BeginQuorumEpoch, to confirm its directory id.
    pub(super) fn needs_any_confirmation(&self) -> bool {
        self.by_voter.values().any(|claim| claim.needs_confirmation)
    }

    pub(super) fn needs_confirmation(&self, voter: NodeId) -> bool {
        let claim = self.by_voter.get(&voter);
        claim.is_some_and(|claim| claim.needs_confirmation)
    }

    /// Records that the leader sends BeginQuorumEpoch to `voter`. Returns the receiver that the
    /// request names: with the claimed directory id, if that needs a confirmation.
    pub(super) fn begin_request(&mut self, voter: ReplicaKey) -> ReplicaKey {
        let Some(claim) = self.by_voter.get_mut(&voter.id) else {
            return voter;
        };

        let requests_confirmation = claim.needs_confirmation && voter.directory.is_nil();
        claim.needs_confirmation = false;
        claim.requested_directory = requests_confirmation.then_some(claim.directory);
        ReplicaKey {
            id: voter.id,
            directory: claim.requested_directory.unwrap_or(voter.directory),
        }
    }

    /// Voter `id` has accepted BeginQuorumEpoch. Confirms its claim if that request has named the
    /// directory id of the last fetch, and returns whether it has.
    pub(super) fn confirm_if_requested(&mut self, id: NodeId, now: Instant) -> bool {
        let Some(claim) = self.by_voter.get_mut(&id) else {
            return false;
        };
        let requested_directory = claim.requested_directory.take();
        if requested_directory != Some(claim.directory) || claim.is_shared(now) {
            return false;
        }

        claim.is_confirmed = true;
        claim.needs_confirmation = false;
        if claim.warned_at.take().is_some() {
            let directory = base64url(claim.directory);
            tracing::info!(
                "Voter {id} counts again toward the majority: the controller at its address \
                 confirmed directory {directory}"
            );
        }
        true
    }
}
