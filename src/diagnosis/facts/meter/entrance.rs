//! Whether a broker accepts a new connection. An open one outlives a wrong address, a wrong
//! password and the end of a certificate.

use kraftd_common::certificate::{Handshake, Validity};
use kraftd_common::reason::{CallStep, Reason};
use kraftd_core::types::{Instant, SecurityProtocol, Timestamp};

use super::gauge::{Gauge, Moment, Reported};
use super::job::{Outcome, Task};
use crate::facts::broker::BrokerFacts;
use crate::facts::entry::{Incoming, Outgoing};
use crate::facts::fact::Fact;
use crate::facts::missing::Missing;
use crate::facts::subject::Subject;

const NAME: &str = "certificate";
/// Each attempt costs the broker a handshake and a login, and it logs each refusal.
const PERIOD_MS: u64 = 60_000;
const RETRY_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct Entrance {
    /// A failure counts from its second time in a row.
    result: Option<Result<Handshake, Reason>>,
    has_failed: bool,
    next: Instant,
}

impl BrokerFacts {
    /// Adds the result of a new connection. An expired certificate has a check of its own.
    pub fn add_handshake(&mut self, result: Result<Handshake, Reason>, is_at_entrance: bool) {
        let validity = match result {
            Err(Reason::Failed(call)) if call.is_expired => Ok(Validity::Ended),
            result => result.map(|seen| seen.validity),
        };
        if is_at_entrance {
            self.entrance = validity.clone().map(drop).into();
        }
        self.certificate = validity.into();
    }
}

impl Gauge for Entrance {
    fn due(&mut self, at: &Moment<'_>) -> Option<Instant> {
        (at.is_active() && (at.plan.is_at_entrance || at.plan.has_tls)).then_some(self.next)
    }

    fn task(&mut self, _: &Moment<'_>) -> Option<Task> {
        Some(Task::Connect)
    }

    fn learn(&mut self, _: Task, outcome: Outcome, at: &Moment<'_>) {
        let Outcome::Connected(result) = outcome else {
            return;
        };
        let is_first_failure =
            !std::mem::replace(&mut self.has_failed, result.is_err()) && result.is_err();
        let is_unnoticed =
            matches!(&result, Err(Reason::Failed(call)) if call.step <= CallStep::Connect);
        self.next = at.now.plus_ms(if is_first_failure || is_unnoticed {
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

    fn add_to(&self, facts: &mut BrokerFacts, at: &Moment<'_>) {
        if let Some(result) = self.result.clone().filter(|_| at.is_active()) {
            facts.add_handshake(result, at.plan.is_at_entrance);
        }
    }

    fn restart(&mut self, _: bool, _: &Moment<'_>) {
        *self = Self::default();
    }

    fn retry_by(&mut self, time: Instant) {
        if self.has_failed {
            self.next = self.next.min(time);
        }
    }
}

/// The listener of the leader says nothing about that of the clients, so only the certificate
/// travels.
impl Reported for Entrance {
    fn encode(facts: &BrokerFacts, entry: &mut Outgoing<'_>) {
        entry.coverage.certificate_gap = entry.gap(NAME, facts.certificate.gap());
        entry.coverage.certificate_end_ms = match facts.certificate.value() {
            Some(Validity::Ends { at }) => at.0,
            Some(Validity::Ended) => -1,
            Some(Validity::Lasts) | None => 0,
        };
    }

    fn decode(entry: &Incoming<'_>, facts: &mut BrokerFacts) {
        let gap = entry.gap(NAME, &entry.coverage.certificate_gap);
        facts.certificate = match (gap, entry.coverage.certificate_end_ms) {
            (Some(why), _) => Fact::Missing(why),
            (None, ..0) => Fact::Known(Validity::Ended),
            (None, 0) => Fact::Known(Validity::Lasts),
            (None, ms) => Fact::Known(Validity::Ends { at: Timestamp(ms) }),
        };
    }

    fn merge(own: &mut BrokerFacts, reported: &mut BrokerFacts) {
        if reported.certificate.value() > own.certificate.value() {
            own.certificate = Fact::default();
        }
        own.certificate.take_if_better(&mut reported.certificate);
        own.entrance.take_if_better(&mut reported.entrance);
    }
}

/// A failed attempt is a result.
fn gap(broker: &BrokerFacts) -> Option<&Reason> {
    broker
        .entrance
        .gap()
        .filter(|why| **why == Reason::NotAsked)
}

pub(in crate::facts) fn missing(subject: &Subject<'_>) -> Missing {
    let mut brokers = subject.image().brokers().values();
    if brokers.any(|broker| broker.endpoints.len() > 1) {
        return subject.at_brokers(gap);
    }
    // Any answer from a broker with one listener has come through that of the clients.
    subject.at_brokers(|broker| {
        let of_disks = gap(broker).and_then(|_| broker.disks.gap());
        of_disks.filter(|why| !matches!(why, Reason::Denied(_)))
    })
}

pub(in crate::facts) fn missing_certificates(subject: &Subject<'_>) -> Missing {
    let with_tls = [SecurityProtocol::Ssl.id(), SecurityProtocol::SaslSsl.id()];
    let brokers = subject.image().brokers().values();
    let mut endpoints = brokers.flat_map(|broker| &broker.endpoints);
    match endpoints.any(|own| with_tls.contains(&own.security_protocol)) {
        true => subject.at_brokers(|broker| broker.certificate.gap()),
        false => Vec::new(),
    }
}
