//! The registration of this controller's endpoints and supported features with the active
//! controller (KIP-919).
//!
//! The node repeats the registration, with a growing backoff, until the published image contains
//! the incarnation id of this process.

use crate::controller::brokers::register_controller::Registration;
use crate::image::Image;
use crate::raft::{CallFault, Peer, Raft};
use crate::types::features::MetadataVersion;
use crate::types::{ApiError, Epoch, ErrorCode, Instant, NodeId, Now};

/// How long to wait for a registration to appear in the image before sending it again. This is
/// longer than the timeout of the request itself.
const ATTEMPT_TIMEOUT_MS: u64 = 10_000;

/// The backoff after the first failure. It doubles with each failure, as in Kafka.
const INITIAL_BACKOFF_MS: u64 = 100;

/// The longest backoff, which is the same as Kafka's.
const BACKOFF_MS_MAX: u64 = 120_000;

/// The state of the retries of the registration.
#[derive(Clone, Copy, Debug, Default)]
struct Attempts {
    /// The epoch of the last attempt. In a new epoch, the next attempt starts at once.
    epoch: Option<Epoch>,
    failure_count: u32,
    /// The earliest time for the next attempt.
    retry_at: Option<Instant>,
}

impl Attempts {
    fn back_off(&mut self, now: Instant) {
        let backoff_ms = INITIAL_BACKOFF_MS << self.failure_count.min(20);
        self.failure_count += 1;
        self.retry_at = Some(now.plus_ms(backoff_ms.min(BACKOFF_MS_MAX)));
    }
}

/// How a registration reaches the active controller.
pub(super) enum RegistrationRoute {
    /// This node is the active controller.
    Local,
    /// The request goes to this leader.
    Remote(Peer),
}

/// Registers this controller with the active controller, and schedules the retries.
pub(super) struct Registrar {
    registration: Registration,
    attempts: Attempts,
}

impl Registrar {
    pub(super) fn new(registration: Registration) -> Self {
        Self {
            registration,
            attempts: Attempts::default(),
        }
    }

    pub(super) const fn registration(&self) -> &Registration {
        &self.registration
    }

    /// When the next attempt is due.
    pub(super) fn next_attempt_at(&self) -> Instant {
        self.attempts.retry_at.unwrap_or(Instant::NEVER)
    }

    /// Whether this process still has to register as controller `id`. That is the case if the
    /// metadata.version of `image` supports controller registrations, and `image` has no
    /// registration with this process's incarnation id.
    pub(super) fn needs_registration(&self, image: &Image, id: NodeId) -> bool {
        let metadata_version = image.features().metadata_version();
        let stored_registration = image.controllers().get(&id);
        metadata_version.is_some_and(MetadataVersion::controller_registration)
            && stored_registration
                .is_none_or(|controller| controller.incarnation != self.registration.incarnation_id)
    }

    /// Forgets the earlier attempts, and the time of the next one.
    pub(super) fn reset(&mut self) {
        self.attempts = Attempts::default();
    }

    /// Begins a registration attempt, and returns where to send it. Returns `None` if no attempt is
    /// due or the leader is unknown.
    pub(super) fn begin_attempt(
        &mut self,
        raft: &Raft,
        is_active: bool,
        now: Instant,
    ) -> Option<RegistrationRoute> {
        let epoch = raft.epoch();
        if self.attempts.epoch != Some(epoch) {
            self.reset();
        }
        if self
            .attempts
            .retry_at
            .is_some_and(|retry_at| retry_at > now)
        {
            return None;
        }

        // Without a known leader no retry is scheduled. The next change of the quorum triggers one.
        self.attempts.retry_at = None;
        let route = if is_active {
            RegistrationRoute::Local
        } else {
            RegistrationRoute::Remote(raft.leader_peer()?)
        };

        tracing::debug!(epoch = epoch.0, "Registering this controller");
        self.attempts.epoch = Some(epoch);
        self.attempts.retry_at = Some(now.plus_ms(ATTEMPT_TIMEOUT_MS));
        Some(route)
    }

    /// Backs off after this node, as the active controller, has failed to write its own
    /// registration.
    pub(super) fn on_local_failure(&mut self, error: &ApiError, now: Instant) {
        self.attempts.back_off(now);
        tracing::warn!("Cannot register this controller yet: {error}");
    }

    /// Handles the outcome of a registration request ([`super::Event::Registered`]), and backs off
    /// after a failure.
    pub(super) fn on_response(&mut self, now: Now, outcome: Result<ErrorCode, CallFault>) {
        let attempts = &mut self.attempts;
        if outcome == Ok(ErrorCode::None) {
            tracing::info!("Registered this controller with the active controller");
            attempts.failure_count = 0;
        } else {
            // These errors are usual during a change of the leader, so the first few get no
            // warning.
            let is_transient = matches!(outcome, Ok(ErrorCode::NotController) | Err(_));
            if is_transient && attempts.failure_count < 3 {
                tracing::debug!(?outcome, "Not registered yet");
            } else {
                let reason: &dyn std::fmt::Display = match &outcome {
                    Ok(code) => code,
                    Err(CallFault::Closed) => &"the connection was refused or closed",
                    Err(CallFault::Silent) => &"it is not responding",
                    Err(CallFault::Unsupported) => &"it does not support the request",
                    Err(CallFault::Garbage) => &"authentication failed, or the response is invalid",
                };
                tracing::warn!("Cannot register with the active controller: {reason}");
            }
            attempts.back_off(now.instant);
        }
    }
}
