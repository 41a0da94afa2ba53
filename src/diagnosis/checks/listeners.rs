//! Reports brokers to which clients cannot connect. With `--bootstrap-server`, only its listener
//! is checked: a firewall may rightly block this process from the others. Without that flag, the
//! facts come from a probe of the listeners that answer on at least one broker.

use std::collections::BTreeMap;

use kraftd_common::reason::{CallStep, Reason};
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{EXAMPLES_MAX, form};

use super::table::Check;
use crate::acceptance::Acceptance;
use crate::facts::subject::{Subject, brokers_have};
use crate::finding::{Finding, Severity};
use crate::remedies::Action;
use crate::wording::noun_with_names;

const TUNNEL_ADVICE: &str = "That is normal behind a tunnel or a port-forward. Otherwise the \
    addresses are wrong, and clients fail too: correct advertised.listeners, and restart the \
    brokers.";

/// Adds one finding for each stage at which connections to brokers fail, such as DNS or the TLS
/// handshake.
pub(crate) fn add_findings(
    subject: &Subject<'_>,
    acceptance: &Acceptance,
    findings: &mut Vec<Finding>,
) {
    let mut failures_by_step = BTreeMap::<Option<CallStep>, Vec<(NodeId, &Reason)>>::new();
    let mut reaches_any_broker = false;
    for id in subject.active_brokers().map(|broker| broker.id) {
        let Some(broker) = subject.facts.brokers.get(&id) else {
            continue;
        };

        reaches_any_broker |= broker.new_connection.value().is_some();
        let (step, reason) = match broker.new_connection.gap() {
            Some(reason @ Reason::Failed(call)) => (Some(call.step), reason),
            Some(reason @ Reason::NoListener(_)) => (None, reason),
            _ => continue,
        };

        // A broker that hangs or has died fails at every listener. If a finding already reports
        // that, only append the connection failure to its advice. Skip findings that the user has
        // accepted (silenced), because the connection failure would be hidden with them.
        let explains_failure = |finding: &&mut Finding| {
            let is_hung = finding.check == Check::BrokerSick && step == Some(CallStep::Request);
            finding.brokers == [id]
                && (is_hung || finding.check == Check::BrokerSilent)
                && !acceptance.accepts(finding, subject.now)
        };
        match findings.iter_mut().find(explains_failure) {
            Some(finding) => finding.advice.add_note(describe_failure(&[id], reason)),
            None => failures_by_step.entry(step).or_default().push((id, reason)),
        }
    }

    for (step, failures) in failures_by_step {
        let finding = unreachable_finding(subject, step, failures, reaches_any_broker);
        if subject.scope_involves_any(&finding.brokers) {
            findings.push(finding);
        }
    }
}

/// Builds the finding for the brokers whose connections fail at the same stage, `step`, such as the
/// TLS handshake. `step` is `None` for brokers that lack the listener.
fn unreachable_finding(
    subject: &Subject<'_>,
    step: Option<CallStep>,
    failures: Vec<(NodeId, &Reason)>,
    reaches_any_broker: bool,
) -> Finding {
    let (brokers, reasons): (Vec<_>, Vec<_>) = failures.into_iter().unzip();
    let leads_partitions = |id: &NodeId| subject.leader_count(*id) > 0;
    let is_address_failure = matches!(
        step,
        Some(CallStep::Name | CallStep::Connect | CallStep::Identity)
    );

    // If no advertised address works at all, the brokers may be fine, and this process may be
    // behind a tunnel or a port-forward.
    let (severity, advice) = if is_address_failure && !reaches_any_broker {
        (Severity::Unknown, TUNNEL_ADVICE)
    } else if brokers.iter().any(leads_partitions) {
        (Severity::Critical, advice_for_failed_step(step))
    } else {
        (Severity::Degraded, advice_for_failed_step(step))
    };

    let text = describe_failure(&brokers, reasons[0]);
    // The brokers are in the order of their ids.
    let brokers_to_inspect = brokers.iter().copied().take(EXAMPLES_MAX);
    Finding::with_severity(Check::ListenerUnreachable, severity, text, advice)
        .suggesting(brokers_to_inspect.map(Action::Inspect))
        .about_brokers(brokers)
}

/// Describes for the user why clients cannot use these brokers. `reason` is the failure of the
/// first broker.
fn describe_failure(brokers: &[NodeId], reason: &Reason) -> String {
    match reason {
        Reason::Failed(call) => format!(
            "Clients on this machine cannot use {} at {} {}: {}.",
            noun_with_names("broker", brokers),
            form(
                brokers.len(),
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

const fn advice_for_failed_step(step: Option<CallStep>) -> &'static str {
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
