//! Registration of this controller with the active one: endpoints and supported features
//! (KIP-919).
//!
//! It repeats, with a growing pause, until the published image contains the incarnation of this
//! process.

use crate::controller::brokers::register_controller::Registration;
use crate::image::Image;
use crate::raft::{CallFault, Peer, Raft};
use crate::types::features::MetadataVersion;
use crate::types::{ApiError, Epoch, ErrorCode, Instant, NodeId, Now};

/// Time for the response and then the record. It is longer than the timeout of the request.
const TIMEOUT_MS: u64 = 10_000;

/// The first pause after a failure; it doubles with each one, like in Kafka.
const RETRY_MS: u64 = 100;

/// The longest pause, like in Kafka.
const RETRY_MS_MAX: u64 = 120_000;

#[derive(Clone, Copy, Debug, Default)]
struct Attempts {
    /// Epoch of the last attempt: a new leader gets one at once.
    epoch: Option<Epoch>,
    failures: u32,
    /// No attempt before this time.
    retry_at: Option<Instant>,
}

impl Attempts {
    fn failed(&mut self, now: Instant) {
        let pause = RETRY_MS << self.failures.min(20);
        self.failures += 1;
        self.retry_at = Some(now.plus_ms(pause.min(RETRY_MS_MAX)));
    }
}

/// How a registration reaches the active controller.
pub(super) enum Route {
    /// This node is the active controller.
    Local,
    Remote(Peer),
}

/// The registration of this controller with the active one.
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

    pub(super) fn deadline(&self) -> Instant {
        self.attempts.retry_at.unwrap_or(Instant::NEVER)
    }

    /// Whether `image` could contain this process as the controller `id`, but does not.
    pub(super) fn is_missing_in(&self, image: &Image, id: NodeId) -> bool {
        let level = image.features().metadata_version();
        let known = image.controllers().get(&id);
        level.is_some_and(MetadataVersion::controller_registration)
            && known.is_none_or(|it| it.incarnation != self.registration.incarnation_id)
    }

    /// Forgets the earlier attempts, and the time of the next one.
    pub(super) fn reset(&mut self) {
        self.attempts = Attempts::default();
    }

    /// Begins an attempt, if one is due and the leader is known.
    pub(super) fn attempt(&mut self, raft: &Raft, is_active: bool, now: Instant) -> Option<Route> {
        let epoch = raft.epoch();
        if self.attempts.epoch != Some(epoch) {
            self.reset();
        }
        if self.attempts.retry_at.is_some_and(|at| at > now) {
            return None;
        }
        self.attempts.retry_at = None;
        let route = match is_active {
            true => Route::Local,
            false => Route::Remote(raft.leader_peer()?),
        };
        tracing::debug!(epoch = epoch.0, "Registering this controller");
        self.attempts.epoch = Some(epoch);
        self.attempts.retry_at = Some(now.plus_ms(TIMEOUT_MS));
        Some(route)
    }

    pub(super) fn failed_locally(&mut self, error: &ApiError, now: Instant) {
        self.attempts.failed(now);
        tracing::warn!("Cannot register this controller yet: {error}");
    }

    /// See [`super::Event::Registered`].
    pub(super) fn registered(&mut self, now: Now, outcome: Result<ErrorCode, CallFault>) {
        let state = &mut self.attempts;
        if outcome == Ok(ErrorCode::None) {
            tracing::info!("Registered this controller with the active controller");
            state.failures = 0;
        } else {
            let is_normal = matches!(outcome, Ok(ErrorCode::NotController) | Err(_));
            if is_normal && state.failures < 3 {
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
            state.failed(now.instant);
        }
    }
}
