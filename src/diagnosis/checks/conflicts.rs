//! Settings of different nodes that cannot work together, and what all failing brokers share.

use std::collections::BTreeMap;

use kraftd_core::image::{Broker, Endpoint};
use kraftd_core::types::{Illness, NodeId, SecurityProtocol, quote};

use super::table::Check;
use crate::facts::settings::{HEARTBEAT, SESSION, replication_listener};
use crate::facts::subject::{Subject, brokers_have};
use crate::finding::{Finding, Severity};
use crate::remedies::Action;

pub(crate) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let replication = listeners(subject).or_else(|| no_replication(subject));
    let found = [timers(subject), replication].into_iter().flatten();
    found.filter(|finding| subject.concerns(&finding.brokers))
}

fn problem(check: Check, brokers: Vec<i32>, text: String, advice: &str) -> Finding {
    Finding {
        remedies: Vec::from_iter(brokers.first().map(|id| Action::Inspect(*id).into())),
        brokers,
        ..Finding::new(check, Severity::Degraded, text, advice)
    }
}

/// Also of fenced brokers.
pub(super) fn numbers<'a>(
    subject: &Subject<'a>,
    key: &'a str,
) -> impl Iterator<Item = (i32, usize)> + use<'a> {
    let brokers = subject.facts.brokers.iter();
    brokers.filter_map(|(id, broker)| Some((*id, broker.settings.value()?.get(key)?.parse().ok()?)))
}

fn timers(subject: &Subject<'_>) -> Option<Finding> {
    let leader = subject
        .facts
        .controller_settings
        .get(&subject.quorum().leader?.0)?;
    let session: usize = leader.get(SESSION)?.parse().ok()?;
    let late = numbers(subject, HEARTBEAT).filter(|(_, interval)| *interval >= session);
    let (brokers, intervals): (Vec<_>, Vec<_>) = late.unzip();
    let text = format!(
        "{} {HEARTBEAT}={}, but the controller fences a broker after {SESSION}={session}.",
        brokers_have(&brokers),
        intervals.first()?
    );
    let advice = "A session must last for several heartbeats. Lower broker.heartbeat.interval.ms \
                  on the brokers (default 2000) or raise broker.session.timeout.ms on the \
                  controllers (default 9000), and restart the changed nodes one at a time.";
    Some(problem(Check::SettingConflict, brokers, text, advice))
}

fn endpoint<'a>(broker: &'a Broker, name: &str) -> Option<&'a Endpoint> {
    broker
        .endpoints
        .iter()
        .find(|endpoint| endpoint.name.eq_ignore_ascii_case(name))
}

impl<'a> Subject<'a> {
    /// A broker copies from the listeners of other brokers that have the name of this endpoint.
    pub(super) fn replication_endpoint(&self, id: i32) -> Option<&'a Endpoint> {
        let settings = self.facts.brokers.get(&id)?.settings.value()?;
        endpoint(
            self.image().broker(NodeId(id))?,
            replication_listener(settings)?,
        )
    }
}

fn describe(endpoint: &Endpoint) -> String {
    let protocol = SecurityProtocol::ALL
        .into_iter()
        .find(|known| known.id() == endpoint.security_protocol);
    format!(
        "{} ({})",
        quote(&endpoint.name),
        protocol.map_or("?", SecurityProtocol::name)
    )
}

/// Names the smallest group that lacks a listener over which other brokers replicate.
fn listeners(subject: &Subject<'_>) -> Option<Finding> {
    let active = subject
        .image()
        .brokers()
        .values()
        .filter(|broker| broker.is_active());
    let used = active
        .clone()
        .filter_map(|broker| subject.replication_endpoint(broker.id.0));
    let used = BTreeMap::from_iter(used.map(|own| ((&own.name, own.security_protocol), own)));
    let lacking = used.into_values().map(|wanted| {
        let fits = |own: &Endpoint| own.security_protocol == wanted.security_protocol;
        let without = active
            .clone()
            .filter(|broker| !endpoint(broker, &wanted.name).is_some_and(fits));
        (wanted, Vec::from_iter(without.map(|broker| broker.id.0)))
    });
    let lacking = lacking.filter(|(_, brokers)| !brokers.is_empty());
    let (wanted, brokers) = lacking.min_by_key(|(_, brokers)| brokers.len())?;
    let text = format!(
        "{} no listener {}, which other brokers use for replication.",
        brokers_have(&brokers),
        describe(wanted)
    );
    let advice = "Compare inter.broker.listener.name, advertised.listeners and \
                  listener.security.protocol.map of all brokers, and restart the changed ones.";
    Some(problem(Check::SettingConflict, brokers, text, advice))
}

/// Disks do not fail together, so the cause is what the brokers share.
fn no_replication(subject: &Subject<'_>) -> Option<Finding> {
    let (image, diagnoses) = (subject.image(), subject.quorum().diagnoses());
    let copies_nothing = |id: &i32| {
        let progress = subject.facts.progress(image, *id, false);
        progress.is_some_and(|progress| progress.is_stuck && progress.lag > 0)
            || diagnoses
                .get(id)
                .is_some_and(|sick| sick.illness == Illness::Unknown && !sick.peers.is_empty())
    };
    let active = image.brokers().values().filter(|broker| broker.is_active());
    let brokers = Vec::from_iter(active.map(|broker| broker.id.0));
    let has_culprit = diagnoses.values().any(|sick| sick.illness.is_grave());
    if brokers.len() < 2 || has_culprit || !brokers.iter().all(copies_nothing) {
        return None;
    }
    let shared = subject.replication_endpoint(brokers[0]).map(describe);
    let advice = format!(
        "The brokers replicate over the listener {}. Check its credentials, certificates and \
         advertised addresses, and that the brokers' principal has CLUSTER_ACTION. Look for \
         ReplicaFetcher errors in the brokers' logs.",
        shared.as_deref().unwrap_or("of inter.broker.listener.name")
    );
    let text = "Replication is stalled on every broker.".to_owned();
    Some(problem(Check::ReplicationBroken, brokers, text, &advice))
}
