//! Configs of different nodes that cannot work together, and replication that fails on all brokers
//! at once.

use std::collections::BTreeMap;

use kraftd_core::image::{Broker, Endpoint};
use kraftd_core::types::{NodeId, SecurityProtocol, SickReason, quote};

use super::table::Check;
use crate::facts::settings::{HEARTBEAT_INTERVAL_KEY, SESSION_TIMEOUT_KEY, replication_listener};
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::remedies::Action;

pub(crate) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let replication_finding =
        inter_broker_listener_finding(subject).or_else(|| replication_broken_finding(subject));
    let findings = [heartbeat_interval_finding(subject), replication_finding]
        .into_iter()
        .flatten();
    findings
        .filter(|finding| subject.scope_involves_any(&finding.brokers))
        .map(with_inspection)
}

/// Suggests an inspection of the finding's first broker.
fn with_inspection(finding: Finding) -> Finding {
    let inspection = finding.brokers.first().copied().map(Action::Inspect);
    finding.suggesting(inspection)
}

/// The numeric value of the config `key` at each broker that has reported it, including fenced
/// brokers.
pub(super) fn numeric_config_by_broker<'a>(
    subject: &Subject<'a>,
    key: &'a str,
) -> impl Iterator<Item = (NodeId, usize)> + use<'a> {
    let brokers = subject.facts.brokers.iter();
    brokers.filter_map(|(id, broker)| Some((*id, broker.settings.value()?.get(key)?.parse().ok()?)))
}

/// Reports the brokers whose heartbeat interval is not shorter than the active controller's session
/// timeout.
fn heartbeat_interval_finding(subject: &Subject<'_>) -> Option<Finding> {
    let leader_configs = subject.active_controller_configs()?;
    let session_ms: usize = leader_configs.get(SESSION_TIMEOUT_KEY)?.parse().ok()?;
    let too_long_intervals = numeric_config_by_broker(subject, HEARTBEAT_INTERVAL_KEY)
        .filter(|(_, interval)| *interval >= session_ms);
    let (brokers, intervals): (Vec<_>, Vec<_>) = too_long_intervals.unzip();

    let statement = format!(
        "{HEARTBEAT_INTERVAL_KEY}={}, but the controller fences a broker after \
         {SESSION_TIMEOUT_KEY}={session_ms}.",
        intervals.first()?
    );
    let advice = "A session must last for several heartbeats. Lower broker.heartbeat.interval.ms \
                  on the brokers (default 2000) or raise broker.session.timeout.ms on the \
                  controllers (default 9000), and restart the changed nodes one at a time.";
    Finding::for_brokers(Check::SettingConflict, brokers, &statement, advice)
}

fn find_endpoint<'a>(broker: &'a Broker, name: &str) -> Option<&'a Endpoint> {
    broker
        .endpoints
        .iter()
        .find(|endpoint| endpoint.name.eq_ignore_ascii_case(name))
}

impl<'a> Subject<'a> {
    /// The endpoint of this broker's inter-broker listener. The broker replicates from the
    /// listeners of other brokers that have the same name.
    pub(super) fn replication_endpoint(&self, id: NodeId) -> Option<&'a Endpoint> {
        let settings = self.facts.brokers.get(&id)?.settings.value()?;
        find_endpoint(self.image().broker(id)?, replication_listener(settings)?)
    }
}

fn describe_listener(endpoint: &Endpoint) -> String {
    let protocol = SecurityProtocol::ALL
        .into_iter()
        .find(|known| known.id() == endpoint.security_protocol);
    format!(
        "{} ({})",
        quote(&endpoint.name),
        protocol.map_or("?", SecurityProtocol::name)
    )
}

/// Finds the listener that the fewest active brokers lack, among the `listeners` that any lacks.
/// Returns it with the ids of those brokers.
pub(super) fn rarest_gap<T: Copy>(
    subject: &Subject<'_>,
    listeners: impl IntoIterator<Item = T>,
    has_listener: impl Fn(&Broker, T) -> bool,
) -> Option<(T, Vec<NodeId>)> {
    let gaps = listeners.into_iter().map(|listener| {
        let brokers = subject.active_brokers();
        let lacking_brokers = brokers.filter(|broker| !has_listener(broker, listener));
        let ids = Vec::from_iter(lacking_brokers.map(|broker| broker.id));
        (listener, ids)
    });
    gaps.filter(|(_, ids)| !ids.is_empty())
        .min_by_key(|(_, ids)| ids.len())
}

/// Reports the smallest group of brokers that lack a listener over which other brokers replicate.
fn inter_broker_listener_finding(subject: &Subject<'_>) -> Option<Finding> {
    let brokers = subject.active_brokers();
    let used_endpoints = brokers.filter_map(|broker| subject.replication_endpoint(broker.id));
    let used_endpoints = BTreeMap::from_iter(
        used_endpoints.map(|endpoint| ((&endpoint.name, endpoint.security_protocol), endpoint)),
    );
    let has_endpoint = |broker: &Broker, required: &Endpoint| {
        find_endpoint(broker, &required.name)
            .is_some_and(|endpoint| endpoint.security_protocol == required.security_protocol)
    };
    let (endpoint, brokers) = rarest_gap(subject, used_endpoints.into_values(), has_endpoint)?;

    let listener = describe_listener(endpoint);
    let statement = format!("no listener {listener}, which other brokers use for replication.");
    let advice = "Compare inter.broker.listener.name, advertised.listeners and \
                  listener.security.protocol.map of all brokers, and restart the changed ones.";
    Finding::for_brokers(Check::SettingConflict, brokers, &statement, advice)
}

/// Reports that no active broker replicates. Disks do not all fail together, so the cause is
/// something that the brokers share.
fn replication_broken_finding(subject: &Subject<'_>) -> Option<Finding> {
    let image = subject.image();
    let diagnoses = subject.quorum().diagnoses();
    let replicates_nothing = |id: &NodeId| {
        let progress = subject.facts.progress(image, *id, false);
        let is_stuck = progress.is_some_and(|progress| progress.is_stuck && progress.lag > 0);
        let stalls_for_unknown_reason = diagnoses.get(id).is_some_and(|sick_broker| {
            sick_broker.sick_reason == SickReason::Unknown && !sick_broker.peers.is_empty()
        });
        is_stuck || stalls_for_unknown_reason
    };

    let brokers = Vec::from_iter(subject.active_brokers().map(|broker| broker.id));

    // One hung or unreachable broker is a better explanation than a shared cause.
    let has_hung_or_unreachable_broker = diagnoses
        .values()
        .any(|sick_broker| sick_broker.sick_reason.needs_failover());
    if brokers.len() < 2
        || has_hung_or_unreachable_broker
        || !brokers.iter().all(replicates_nothing)
    {
        return None;
    }

    let listener = subject
        .replication_endpoint(brokers[0])
        .map(describe_listener);
    let advice = format!(
        "The brokers replicate over the listener {}. Check its credentials, certificates and \
         advertised addresses, and that the brokers' principal has CLUSTER_ACTION. Look for \
         ReplicaFetcher errors in the brokers' logs.",
        listener
            .as_deref()
            .unwrap_or("of inter.broker.listener.name")
    );
    let text = "Replication is stalled on every broker.";
    Some(Finding::new(Check::ReplicationBroken, text, advice).about_brokers(brokers))
}
