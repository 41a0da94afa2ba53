//! What the active controller remembers about delegation tokens.

use super::hmacs::Hmacs;
use crate::controller::Settings;
use crate::types::Instant;

/// The state of the active controller about tokens.
pub struct Tokens {
    /// When the next check for expired tokens is due.
    pub(in crate::controller) due: Instant,
    /// The last token id of an unfinished check.
    pub(super) after: Option<String>,
    pub(super) hmacs: Hmacs,
}

impl Tokens {
    pub(in crate::controller) fn new(settings: &Settings, now: Instant) -> Self {
        Self {
            due: now.plus_ms(settings.tokens.check_interval_ms),
            after: None,
            hmacs: Hmacs::default(),
        }
    }
}
