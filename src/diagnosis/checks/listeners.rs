//! Brokers to which clients cannot connect. A failure counts only at the listener that the user has
//! named: at any other one, a firewall may rightly keep this process out.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::reason::{CallStep, Reason};
use kraftd_core::types::format::{EXAMPLES_MAX, examples, form};

use super::table::Check;
use crate::acceptance::Acceptance;
use crate::facts::subject::{Subject, brokers_have};
use crate::finding::{Finding, Severity};
use crate::remedies::Action;

const TUNNEL_ADVICE: &str = "That is normal behind a tunnel or a port-forward. Otherwise the \
    addresses are wrong, and clients fail too: correct advertised.listeners, and restart the \
    brokers.";

/// Adds one finding for each step at which connections to brokers fail, such as the TLS handshake.
pub(crate) fn add_findings(
    subject: &Subject<'_>,
    acceptance: &Acceptance,
    findings: &mut Vec<Finding>,
) {
    let active = subject
        .image()
        .brokers()
        .values()
        .filter(|broker| broker.is_active());
    let mut failures_by_step = BTreeMap::<Option<CallStep>, Vec<(i32, &Reason)>>::new();
    let mut reaches_any_broker = false;
    for id in active.map(|broker| broker.id.0) {
        let Some(broker) = subject.facts.brokers.get(&id) else {
            continue;
        };

        reaches_any_broker |= broker.new_connection.value().is_some();
        let (step, reason) = match broker.new_connection.gap() {
            Some(reason @ Reason::Failed(call)) => (Some(call.step), reason),
            Some(reason @ Reason::NoListener(_)) => (None, reason),
            _ => continue,
        };

        // A process that hangs or has died fails at every listener, so its finding only gets a
        // further sentence. That finding must not be an accepted one, which would hide that clients
        // fail.
        let explains_failure = |finding: &&mut Finding| {
            let hangs = finding.check == Check::BrokerSick && step == Some(CallStep::Request);
            finding.brokers == [id]
                && (hangs || finding.check == Check::BrokerSilent)
                && !acceptance.accepts(finding, subject.now)
        };
        match findings.iter_mut().find(explains_failure) {
            Some(finding) => finding.advice += &format!(" {}", describe_failure(&[id], reason)),
            None => failures_by_step.entry(step).or_default().push((id, reason)),
        }
    }

    for (step, failures) in failures_by_step {
        let finding = unreachable_finding(subject, step, failures, reaches_any_broker);
        if subject.concerns(&finding.brokers) {
            findings.push(finding);
        }
    }
}

/// Builds the finding for the brokers whose connections fail at the same `step`. `step` is
/// `None` for brokers that lack the listener.
fn unreachable_finding(
    subject: &Subject<'_>,
    step: Option<CallStep>,
    failures: Vec<(i32, &Reason)>,
    reaches_any_broker: bool,
) -> Finding {
    let (brokers, reasons): (Vec<_>, Vec<_>) = failures.into_iter().unzip();
    let leads_partitions = |id| {
        subject
            .counts
            .brokers
            .get(id)
            .is_some_and(|load| load.leaders > 0)
    };
    let is_address_failure = matches!(
        step,
        Some(CallStep::Name | CallStep::Connect | CallStep::Identity)
    );

    // If no advertised address works at all, this process may only be behind a tunnel.
    let (severity, advice) = if is_address_failure && !reaches_any_broker {
        (Severity::Unknown, TUNNEL_ADVICE)
    } else if brokers.iter().any(leads_partitions) {
        (Severity::Critical, advice_for_step(step))
    } else {
        (Severity::Degraded, advice_for_step(step))
    };

    let text = describe_failure(&brokers, reasons[0]);
    let to_inspect = BTreeSet::from_iter(brokers.iter().take(EXAMPLES_MAX));
    Finding {
        remedies: to_inspect
            .into_iter()
            .map(|id| Action::Inspect(*id).into())
            .collect(),
        brokers,
        ..Finding::new(Check::ListenerUnreachable, severity, text, advice)
    }
}

/// The sentence that says why clients cannot use these brokers. `reason` is that of the first
/// broker.
fn describe_failure(brokers: &[i32], reason: &Reason) -> String {
    let total = brokers.len();
    let names = examples(brokers, total);
    match reason {
        Reason::Failed(call) => format!(
            "Clients on this machine cannot use {} {names} at {} {}: {}.",
            form(total, "broker", "brokers"),
            form(
                total,
                "its advertised address",
                "their advertised addresses, such as"
            ),
            call.address,
            call.error.trim_end_matches('.')
        ),
        _ => format!(
            "{} {reason}, so clients cannot reach the partitions led there.",
            brokers_have(brokers)
        ),
    }
}

const fn advice_for_step(step: Option<CallStep>) -> &'static str {
    match step {
        None => "Give all brokers the same names in listeners and advertised.listeners.",
        Some(CallStep::Name) => {
            "Correct the host name in advertised.listeners, or make it resolve."
        }
        Some(CallStep::Connect) => {
            "If the broker has just died, it will be fenced within seconds. Otherwise compare \
             advertised.listeners with listeners, and check port mappings and firewalls. If only \
             new connections time out, the broker may have reached max.connections: find the \
             client that holds most of them."
        }
        Some(CallStep::Tls) => {
            "Check the certificate in the keystore of that listener: its issuer, its validity \
             dates, and that it covers the advertised host name. Compare \
             listener.security.protocol.map and ssl.client.auth with the other brokers."
        }
        Some(CallStep::Login) => {
            "The bootstrap broker accepts these credentials. Compare the users, ssl.client.auth, \
             sasl.enabled.mechanisms and the protocol of that listener with the other brokers."
        }
        Some(CallStep::Identity) => "Give each broker its own address in advertised.listeners.",
        Some(CallStep::Request) => {
            "The port accepts connections. Check that it belongs to that listener, then check the \
             broker's log, load and max.connections."
        }
    }
}
