//! The measurements at the brokers, and the brokers and topics that findings name.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::types::protection::{Force, Protection};
use kraftd_diagnosis::facts::meter::Urgency as _;
use kraftd_diagnosis::{Check, Finding};

use super::text::Text;
use crate::observer::http::facts::Facts;

/// The maximum number of series of the metric `culprits` for one check.
const CULPRITS_MAX: usize = 10;

pub(super) fn write(out: &mut Text, facts: &Facts, findings: &[Finding]) {
    culprits(out, findings);

    let cluster = &facts.seen.cluster;
    let level = facts
        .seen
        .cluster
        .quorum
        .disk_warn_percent(&facts.seen.metadata.image);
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

    out.metric(
        "broker_disk_used_ratio",
        "Usage of the broker's fullest volume",
    )
    .by("broker", used);
    out.metric(
        "broker_disk_full_seconds",
        "Estimated time until a volume is full",
    )
    .by("broker", full);
    out.metric(
        "broker_catch_up_seconds",
        "Estimated time until the broker's replicas are in sync",
    )
    .by("broker", left);

    let active = facts.seen.metadata.image.brokers().values();
    let active = active
        .filter(|broker| broker.is_active() && facts.seen.metadata.image.partition_count() > 0);
    let unmeasured = active.filter(|broker| {
        let known = cluster.brokers.get(&broker.id.0);
        known.is_none_or(|known| known.disks.gap().is_some() || known.replication.gap().is_some())
    });
    // With the protections off, no alert asks for credentials for the brokers.
    let report = cluster
        .quorum
        .protection_state_at(facts.status.node_id, Protection::OutageReport);
    if report != Some(Force::Unused) {
        out.metric(
            "unmeasured_brokers",
            "Brokers whose disk usage or log end offsets this node cannot read",
        )
        .set(unmeasured.count());
    }

    let mut rates = facts
        .seen
        .metadata
        .timeline
        .producer_id_blocks
        .rates(facts.seen.now);
    out.metric(
        "new_producers_per_second",
        "Producer ids allocated per second, over the last minute",
    )
    .set(rates.next().map_or(0, |rate| rate.ids_per_second));
}

fn culprits(out: &mut Text, findings: &[Finding]) {
    out.metric(
        "culprits",
        "1 for the first brokers and topics that a check reports",
    );
    let mut series = BTreeMap::<&str, BTreeSet<_>>::new();
    for finding in findings
        .iter()
        .filter(|finding| finding.check.alert().is_some() || finding.check == Check::RackDistant)
    {
        let broker = match finding.brokers[..] {
            [id] => id.to_string(),
            [id, ..] if finding.is_problem() => id.to_string(),
            _ => String::new(),
        };
        let effects = finding.effects.iter().map(|effect| {
            (
                effect.condition.key(),
                effect.partitions.names().next().map(|name| name.topic),
            )
        });
        let plain = finding
            .effects
            .is_empty()
            .then(|| ("", finding.topics.first().cloned()));
        let known = series.entry(finding.check.name()).or_default();
        for (state, topic) in effects.chain(plain) {
            let topic = topic.unwrap_or_default();
            let names_one = !broker.is_empty() || !topic.is_empty();
            if names_one
                && known.len() < CULPRITS_MAX
                && known.insert((broker.clone(), topic.clone(), state))
            {
                out.sample(
                    "",
                    &[
                        ("check", &finding.check),
                        ("broker", &broker),
                        ("topic", &topic),
                        ("state", &state),
                    ],
                    1,
                );
            }
        }
    }
}
