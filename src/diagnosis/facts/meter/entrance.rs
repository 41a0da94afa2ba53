//! Whether a broker accepts a new connection. An open one outlives a wrong address, a wrong
//! password and the end of a certificate.

use kraftd_core::types::Instant;
use kraftd_core::types::certificate::Handshake;
use kraftd_core::types::reason::{CallStep, Reason};

/// Each attempt costs the broker a handshake and a login, and it logs each refusal.
const PERIOD_MS: u64 = 60_000;
const RETRY_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct Entrance {
    /// A failure counts from its second time in a row.
    pub(super) result: Option<Result<Handshake, Reason>>,
    has_failed: bool,
    next: Instant,
}

impl Entrance {
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.next <= now
    }

    pub(super) fn learn(&mut self, result: Result<Handshake, Reason>, now: Instant) {
        let is_first_failure =
            !std::mem::replace(&mut self.has_failed, result.is_err()) && result.is_err();
        let is_unnoticed =
            matches!(&result, Err(Reason::Failed(call)) if call.step <= CallStep::Connect);
        self.next = now.plus_ms(if is_first_failure || is_unnoticed {
            RETRY_MS
        } else {
            result.as_ref().map_or(PERIOD_MS, |seen| {
                seen.left_ms.clamp(RETRY_MS / 2, PERIOD_MS)
            })
        });
        if !is_first_failure {
            self.result = Some(result);
        }
    }
}
