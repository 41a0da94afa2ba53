//! Whether a broker accepts a new connection. An open connection shows nothing about that: it
//! outlives a wrong advertised address, a wrong password and the expiry of a certificate.

use kraftd_common::certificate::{Handshake, Validity};
use kraftd_common::reason::{CallStep, Reason};
use kraftd_core::types::{Instant, SecurityProtocol, Timestamp};

use super::gauge::{Gauge, GaugeContext, ReportedFact};
use super::job::{Outcome, Task};
use crate::facts::broker::BrokerFacts;
use crate::facts::entry::{EntryReader, EntryWriter};
use crate::facts::fact::Fact;
use crate::facts::missing::Missing;
use crate::facts::subject::Subject;

const PART_NAME: &str = "certificate";
/// The interval between two connections. It is long because each costs the broker a handshake and
/// an authentication, and the broker logs each refusal.
const PERIOD_MS: u64 = 60_000;
const RETRY_INTERVAL_MS: u64 = 5_000;

/// The gauge that opens new connections to one broker.
#[derive(Default)]
pub(super) struct NewConnections {
    /// The result of the last connection. A failure is stored only from the second one in a row.
    result: Option<Result<Handshake, Reason>>,
    has_failed: bool,
    next_query: Instant,
}

impl BrokerFacts {
    /// Adds the result of a new connection. An expired certificate does not count as a failed
    /// connection, because it has a check of its own.
    pub fn add_handshake(&mut self, result: Result<Handshake, Reason>, is_at_entrance: bool) {
        let validity = match result {
            Err(Reason::Failed(call)) if call.is_expired => Ok(Validity::Ended),
            result => result.map(|handshake| handshake.validity),
        };

        if is_at_entrance {
            self.new_connection = validity.clone().map(drop).into();
        }
        self.certificate = validity.into();
    }
}

impl Gauge for NewConnections {
    fn poll_due_time(&mut self, context: &GaugeContext<'_>) -> Option<Instant> {
        (context.is_active() && (context.plan.uses_client_listener || context.plan.has_tls))
            .then_some(self.next_query)
    }

    fn start_task(&mut self, _: &GaugeContext<'_>) -> Option<Task> {
        Some(Task::Connect)
    }

    fn handle_outcome(&mut self, _: Task, outcome: Outcome, context: &GaugeContext<'_>) {
        let Outcome::Connected(result) = outcome else {
            return;
        };
        let is_first_failure = result.is_err() && !self.has_failed;
        self.has_failed = result.is_err();

        let delay_ms = match &result {
            Err(_) if is_first_failure => RETRY_INTERVAL_MS,
            // An attempt that has not reached the broker costs it nothing.
            Err(Reason::Failed(call)) if call.step <= CallStep::Connect => RETRY_INTERVAL_MS,
            Err(_) => PERIOD_MS,
            // A certificate that is about to expire is checked again when it does.
            Ok(handshake) => handshake.left_ms.clamp(RETRY_INTERVAL_MS / 2, PERIOD_MS),
        };
        self.next_query = context.now.plus_ms(delay_ms);

        if !is_first_failure {
            self.result = Some(result);
        }
    }

    fn add_to(&self, facts: &mut BrokerFacts, context: &GaugeContext<'_>) {
        if context.is_active()
            && let Some(result) = &self.result
        {
            facts.add_handshake(result.clone(), context.plan.uses_client_listener);
        }
    }

    fn restart(&mut self, _: bool, _: &GaugeContext<'_>) {
        *self = Self::default();
    }

    fn retry_by(&mut self, time: Instant) {
        if self.has_failed {
            self.next_query = self.next_query.min(time);
        }
    }
}

/// The report has only the certificate. Whether the leader can connect says nothing about the
/// listener that clients use.
impl ReportedFact for NewConnections {
    fn encode(facts: &BrokerFacts, entry: &mut EntryWriter<'_>) {
        entry.coverage.certificate_gap = entry.write_gap(PART_NAME, facts.certificate.gap());
        entry.coverage.certificate_end_ms = match facts.certificate.value() {
            Some(Validity::Ends { at }) => at.0,
            Some(Validity::Ended) => -1,
            Some(Validity::Lasts) | None => 0,
        };
    }

    fn decode(entry: &EntryReader<'_>, facts: &mut BrokerFacts) {
        let gap = entry.read_gap(PART_NAME, &entry.coverage.certificate_gap);
        facts.certificate = match (gap, entry.coverage.certificate_end_ms) {
            (Some(why), _) => Fact::Missing(why),
            (None, ..0) => Fact::Known(Validity::Ended),
            (None, 0) => Fact::Known(Validity::Lasts),
            (None, ms) => Fact::Known(Validity::Ends { at: Timestamp(ms) }),
        };
    }

    fn merge(local: &mut BrokerFacts, reported: &mut BrokerFacts) {
        if reported.certificate.value() > local.certificate.value() {
            local.certificate = Fact::default();
        }
        local.certificate.take_if_better(&mut reported.certificate);
        local
            .new_connection
            .take_if_better(&mut reported.new_connection);
    }
}

/// The gap of a broker to which no connection was attempted. A failed attempt is a result, not a
/// gap.
fn attempt_gap(broker: &BrokerFacts) -> Option<&Reason> {
    broker
        .new_connection
        .gap()
        .filter(|why| **why == Reason::NotAsked)
}

pub(in crate::facts) fn missing(subject: &Subject<'_>) -> Missing {
    let mut brokers = subject.image().brokers().values();
    if brokers.any(|broker| broker.endpoints.len() > 1) {
        return subject.missing_at_brokers(attempt_gap);
    }

    // If the brokers have only one listener, any response has come through the one that clients
    // use. So the query of the disks counts as an attempt, even if it was denied.
    subject.missing_at_brokers(|broker| {
        attempt_gap(broker)?;
        broker
            .disks
            .gap()
            .filter(|why| !matches!(why, Reason::Denied(_)))
    })
}

pub(in crate::facts) fn missing_certificates(subject: &Subject<'_>) -> Missing {
    let tls_protocols = [SecurityProtocol::Ssl.id(), SecurityProtocol::SaslSsl.id()];
    let brokers = subject.image().brokers().values();
    let mut endpoints = brokers.flat_map(|broker| &broker.endpoints);
    if endpoints.any(|endpoint| tls_protocols.contains(&endpoint.security_protocol)) {
        subject.missing_at_brokers(|broker| broker.certificate.gap())
    } else {
        Vec::new()
    }
}
