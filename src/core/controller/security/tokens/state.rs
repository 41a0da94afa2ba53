//! What the active controller remembers about delegation tokens.

use super::hmacs::HmacIndex;
use crate::controller::Settings;
use crate::types::Instant;

/// The active controller's soft state for delegation tokens.
pub struct Tokens {
    /// When the next check for expired tokens is due.
    pub(in crate::controller) next_expiry_check_at: Instant,
    /// The token id after which an unfinished check for expired tokens continues.
    pub(super) last_checked_token_id: Option<String>,
    pub(super) hmacs: HmacIndex,
}

impl Tokens {
    pub(in crate::controller) fn new(settings: &Settings, now: Instant) -> Self {
        Self {
            next_expiry_check_at: now.plus_ms(settings.tokens.check_interval_ms),
            last_checked_token_id: None,
            hmacs: HmacIndex::default(),
        }
    }
}
