//! The measurements at the brokers, and the brokers and topics that findings name.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::types::protection::{Protection, ProtectionState};
use kraftd_diagnosis::facts::poller::Urgency as _;
use kraftd_diagnosis::{Check, Finding};

use super::text::{Labels, Text};
use crate::inspection::http::facts::Facts;

/// The maximum number of series of the metric `culprits` for one check.
const CULPRITS_MAX: usize = 10;

pub(super) fn write(out: &mut Text, facts: &Facts, findings: &[Finding]) {
    culprits(out, findings);

    let cluster = &facts.seen.cluster;
    let metadata = &facts.seen.metadata;
    let level = cluster.quorum.disk_warn_percent(&metadata.image);
    // Each broker is shown with its worst volume, and with its slowest catch-up.
    let mut used = BTreeMap::new();
    let mut full = BTreeMap::new();
    let mut left = BTreeMap::new();
    for disk in cluster.disks() {
        let ratio: &mut f64 = used.entry(disk.broker).or_default();
        *ratio = ratio.max(disk.used() as f64 / disk.total.max(1) as f64);
        if let Some(ms) = disk.forecast_ms(level) {
            let seconds = full.entry(disk.broker).or_insert(u64::MAX);
            *seconds = (ms / 1_000).min(*seconds);
        }
    }
    for progress in cluster.replications().flat_map(|known| &known.progress) {
        if let Some(ms) = progress.left_ms() {
            let seconds = left.entry(progress.broker).or_insert(0);
            *seconds = (ms / 1_000).max(*seconds);
        }
    }

    let help = "Usage of the broker's fullest volume";
    out.metric("broker_disk_used_ratio", help)
        .by("broker", used);
    let help = "Estimated time until a volume is full";
    out.metric("broker_disk_full_seconds", help)
        .by("broker", full);
    let help = "Estimated time until the broker's replicas are in sync";
    out.metric("broker_catch_up_seconds", help)
        .by("broker", left);

    let brokers = metadata.image.brokers().values();
    let active =
        brokers.filter(|broker| broker.is_active() && metadata.image.partition_count() > 0);
    let unmeasured = active.filter(|broker| {
        let known = cluster.brokers.get(&broker.id);
        known.is_none_or(|known| known.disks.gap().is_some() || known.replication.gap().is_some())
    });

    // With the protections off, no alert asks for credentials for the brokers.
    let report = cluster
        .quorum
        .protection_state_at(facts.status.node_id, Protection::OutageReport);
    if report != Some(ProtectionState::Unused) {
        let help = "Brokers whose disk usage or log end offsets this node cannot read";
        out.metric("unmeasured_brokers", help)
            .set(unmeasured.count());
    }

    let mut rates = metadata.timeline.producer_id_blocks.rates(facts.seen.now);
    let ids_per_second = rates.next().map_or(0, |rate| rate.ids_per_second);
    let help = "Producer ids allocated per second, over the last minute";
    out.metric("new_producers_per_second", help)
        .set(ids_per_second);
}

fn culprits(out: &mut Text, findings: &[Finding]) {
    let help = "1 for the first brokers and topics that a check reports";
    out.metric("culprits", help);

    let is_listed = |check: Check| check.alert().is_some() || check == Check::RackDistant;
    let mut series = BTreeMap::<&str, BTreeSet<_>>::new();
    for finding in findings.iter().filter(|finding| is_listed(finding.check)) {
        let broker = match finding.brokers[..] {
            [id] => id.to_string(),
            [id, ..] if finding.is_problem() => id.to_string(),
            _ => String::new(),
        };
        let effects = finding.effects.iter().map(|effect| {
            let topic = effect.partitions.names().next().map(|name| name.topic);
            (effect.condition.key(), topic)
        });
        let first_topic = || ("", finding.topics.first().cloned());
        let plain = finding.effects.is_empty().then(first_topic);
        let known = series.entry(finding.check.name()).or_default();
        for (state, topic) in effects.chain(plain) {
            let topic = topic.unwrap_or_default();
            let names_one = !broker.is_empty() || !topic.is_empty();
            if names_one
                && known.len() < CULPRITS_MAX
                && known.insert((broker.clone(), topic.clone(), state))
            {
                let labels: &Labels<'_> = &[
                    ("check", &finding.check),
                    ("broker", &broker),
                    ("topic", &topic),
                    ("state", &state),
                ];
                out.sample("", labels, 1);
            }
        }
    }
}
