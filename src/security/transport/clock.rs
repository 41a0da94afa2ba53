//! The wall clock, for the validity of tokens.

use std::time::{SystemTime, UNIX_EPOCH};

use kraftd_core::types::Timestamp;

/// The current time.
#[expect(
    clippy::disallowed_methods,
    reason = "this is at the edge: exchanges of logins take the time as an argument"
)]
pub fn wall_clock() -> Timestamp {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH);
    let ms = elapsed.unwrap_or_default().as_millis();
    Timestamp(i64::try_from(ms).unwrap_or(i64::MAX))
}
