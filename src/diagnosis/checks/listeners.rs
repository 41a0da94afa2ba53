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

const TUNNEL: &str = "That is normal behind a tunnel or a port-forward. Otherwise the addresses \
    are wrong, and clients fail too: correct advertised.listeners, and restart the brokers.";

/// Brokers that fail at the same step are one finding.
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
    let mut groups = BTreeMap::<Option<CallStep>, Vec<(i32, &Reason)>>::new();
    let mut reaches_one = false;
    for id in active.map(|broker| broker.id.0) {
        let Some(broker) = subject.facts.brokers.get(&id) else {
            continue;
        };
        reaches_one |= broker.entrance.value().is_some();
        let (step, reason) = match broker.entrance.gap() {
            Some(reason @ Reason::Failed(call)) => (Some(call.step), reason),
            Some(reason @ Reason::NoListener(_)) => (None, reason),
            _ => continue,
        };
        // A process that hangs or has died fails at every listener. An accepted finding must not
        // hide that clients fail.
        let is_of_process = |found: &&mut Finding| {
            let hangs = found.check == Check::BrokerSick && step == Some(CallStep::Request);
            found.brokers == [id]
                && (hangs || found.check == Check::BrokerSilent)
                && !acceptance.covers(found, subject.now)
        };
        match findings.iter_mut().find(is_of_process) {
            Some(found) => found.advice += &format!(" {}", sentence(&[id], reason)),
            None => groups.entry(step).or_default().push((id, reason)),
        }
    }
    for (step, failures) in groups {
        let (brokers, reasons): (Vec<_>, Vec<_>) = failures.into_iter().unzip();
        let leads = |id| {
            subject
                .counts
                .brokers
                .get(id)
                .is_some_and(|load| load.leaders > 0)
        };
        let is_of_address = matches!(
            step,
            Some(CallStep::Name | CallStep::Connect | CallStep::Identity)
        );
        let (severity, advice) = match brokers.iter().any(leads) {
            _ if is_of_address && !reaches_one => (Severity::Unknown, TUNNEL),
            true => (Severity::Critical, cure(step)),
            false => (Severity::Degraded, cure(step)),
        };
        let text = sentence(&brokers, reasons[0]);
        let first = BTreeSet::from_iter(brokers.iter().take(EXAMPLES_MAX));
        let finding = Finding {
            remedies: first
                .into_iter()
                .map(|id| Action::Inspect(*id).into())
                .collect(),
            brokers,
            ..Finding::new(Check::ListenerUnreachable, severity, text, advice)
        };
        findings.extend(subject.concerns(&finding.brokers).then_some(finding));
    }
}

/// `reason` is that of the first broker.
fn sentence(brokers: &[i32], reason: &Reason) -> String {
    let (total, names) = (brokers.len(), examples(brokers, brokers.len()));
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

const fn cure(step: Option<CallStep>) -> &'static str {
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
