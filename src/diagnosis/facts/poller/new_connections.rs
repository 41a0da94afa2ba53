//! Tests whether a broker accepts new connections. An existing connection cannot show that, because
//! it keeps working after the advertised address or the password has become wrong, or the
//! certificate has expired.

use kraftd_common::certificate::{Handshake, Validity};
use kraftd_common::reason::{CallStep, Reason};
use kraftd_core::types::Instant;

use super::job::{Outcome, Task};
use super::poll::{BrokerPoll, PollContext};
use crate::facts::broker::BrokerFacts;

/// The interval between two test connections. It is long because each connection costs the broker a
/// handshake and an authentication, and the broker logs each failed one.
const CONNECT_INTERVAL_MS: u64 = 60_000;
const RETRY_INTERVAL_MS: u64 = 5_000;

/// Periodically opens a new connection to one broker, to test the listener and its certificate.
#[derive(Default)]
pub(super) struct NewConnectionPoll {
    /// The result of the last connection attempt. A failure is stored only if the attempt before it
    /// has failed too.
    result: Option<Result<Handshake, Reason>>,
    has_failed: bool,
    next_query_at: Instant,
}

impl BrokerFacts {
    /// Records the result of a new connection: the certificate's validity and, with
    /// `is_client_listener`, whether clients can connect. An expired certificate does not count as
    /// a failed connection, because a separate check reports it.
    pub fn add_handshake(&mut self, result: Result<Handshake, Reason>, is_client_listener: bool) {
        let validity = match result {
            Err(Reason::Failed(call)) if call.is_expired => Ok(Validity::Ended),
            result => result.map(|handshake| handshake.validity),
        };

        if is_client_listener {
            self.new_connection = validity.clone().map(drop).into();
        }
        self.certificate = validity.into();
    }
}

impl BrokerPoll for NewConnectionPoll {
    fn poll_due_time(&mut self, context: &PollContext<'_>) -> Option<Instant> {
        (context.is_active() && (context.options.uses_client_listener || context.options.has_tls))
            .then_some(self.next_query_at)
    }

    fn start_task(&mut self, _: &PollContext<'_>) -> Option<Task> {
        Some(Task::Connect)
    }

    fn handle_outcome(&mut self, _: Task, outcome: Outcome, context: &PollContext<'_>) {
        let Outcome::Connected(result) = outcome else {
            return;
        };
        let is_first_failure = result.is_err() && !self.has_failed;
        self.has_failed = result.is_err();

        let delay_ms = match &result {
            Err(_) if is_first_failure => RETRY_INTERVAL_MS,
            // Retry soon, because an attempt that has not reached the broker causes no load or log
            // line there.
            Err(Reason::Failed(call)) if call.step <= CallStep::Connect => RETRY_INTERVAL_MS,
            Err(_) => CONNECT_INTERVAL_MS,
            // If the certificate expires before the next regular test, test again when it expires.
            Ok(handshake) => handshake
                .left_ms
                .clamp(RETRY_INTERVAL_MS / 2, CONNECT_INTERVAL_MS),
        };
        self.next_query_at = context.now.plus_ms(delay_ms);

        if !is_first_failure {
            self.result = Some(result);
        }
    }

    fn add_to_facts(&self, facts: &mut BrokerFacts, context: &PollContext<'_>) {
        if context.is_active()
            && let Some(result) = &self.result
        {
            facts.add_handshake(result.clone(), context.options.uses_client_listener);
        }
    }

    fn restart(&mut self, _: bool, _: &PollContext<'_>) {
        *self = Self::default();
    }

    fn retry_by(&mut self, time: Instant) {
        if self.has_failed {
            self.next_query_at = self.next_query_at.min(time);
        }
    }
}
