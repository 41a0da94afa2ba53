//! Registration of this controller with the active one: endpoints and supported features
//! (KIP-919).
//!
//! It repeats, with a growing pause, until the published image contains the incarnation of this
//! process.

use super::core::Node;
use super::interface::Effect;
use super::state::{Leading, RegistrationState, RequestMeta};
use crate::controller::{Context, Request};
use crate::raft::CallFault;
use crate::types::features::MetadataVersion;
use crate::types::{ErrorCode, Now, Ticket};

/// Time for the response and then the record. It is longer than the timeout of the request.
const TIMEOUT_MS: u64 = 10_000;

impl Node {
    pub(super) fn register_self(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.stopping || self.halted || self.only_observes() || !self.is_unregistered() {
            self.registration_state = RegistrationState::default();
            return;
        }
        let epoch = self.raft.epoch();
        let state = &mut self.registration_state;
        if state.epoch != Some(epoch) {
            *state = RegistrationState::default();
        }
        if state.retry_at.is_some_and(|at| at > now.instant) {
            return;
        }
        state.retry_at = None;
        let is_active = matches!(self.leading, Leading::Active { .. });
        let leader = self.raft.leader_peer().filter(|_| !is_active);
        if !is_active && leader.is_none() {
            return;
        }
        tracing::debug!(epoch = epoch.0, "Registering this controller");
        state.epoch = Some(epoch);
        state.retry_at = Some(now.instant.plus_ms(TIMEOUT_MS));
        match leader {
            Some(to) => effects.push(Effect::Register {
                to,
                registration: Box::new(self.registration.clone()),
            }),
            None => self.register_locally(now, effects),
        }
    }

    fn is_unregistered(&self) -> bool {
        let image = &self.published.image;
        let level = image.features().metadata_version();
        let known = image.controllers().get(&self.settings.node_id);
        level.is_some_and(MetadataVersion::controller_registration)
            && known.is_none_or(|it| it.incarnation != self.registration.incarnation_id)
    }

    /// This node is the active controller.
    fn register_locally(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let request = Request::ControllerRegistration(self.registration.clone());
        let meta = RequestMeta {
            ticket: Ticket::default(),
            arrived: now.instant,
            version: 0,
            context: Box::new(Context {
                request: "ControllerRegistration",
                ..Context::default()
            }),
        };
        let result = self
            .check_load(now, &meta, &request)
            .and_then(|()| self.decide(now, meta, request, effects));
        if let Err(error) = result {
            self.registration_state.failed(now.instant);
            tracing::warn!("Cannot register this controller yet: {error}");
        }
    }

    /// See [`super::Event::Registered`].
    pub(super) fn registered(
        &mut self,
        now: Now,
        outcome: Result<ErrorCode, CallFault>,
        effects: &mut Vec<Effect>,
    ) {
        let state = &mut self.registration_state;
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
                    Err(CallFault::Silent) => &"it does not respond",
                    Err(CallFault::Unsupported) => &"it does not support the request",
                    Err(CallFault::Garbage) => &"the login failed, or the response is invalid",
                };
                tracing::warn!("Cannot register with the active controller: {reason}");
            }
            state.failed(now.instant);
        }
        self.register_self(now, effects);
    }
}
