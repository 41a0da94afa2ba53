//! What the active controller remembers about delegation tokens.

use super::hmacs::Hmacs;
use crate::controller::Settings;
use crate::types::Instant;

/// The active controller's soft state for delegation tokens.
pub struct Tokens {
    /// When the next check for expired tokens is due.
    pub(in crate::controller) next_check: Instant,
    /// The token id after which an unfinished check for expired tokens continues.
    pub(super) resume_after: Option<String>,
    pub(super) hmacs: Hmacs,
}

impl Tokens {
    pub(in crate::controller) fn new(settings: &Settings, now: Instant) -> Self {
        Self {
            next_check: now.plus_ms(settings.tokens.check_interval_ms),
            resume_after: None,
            hmacs: Hmacs::default(),
        }
    }
}
