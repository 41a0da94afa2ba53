//! The facts about brokers as a controller sends them to commands, followers and observers.

use bytes::Bytes;
use kraftd_core::records::readings::{Coverage, CutOff, Disk, Gap, Readings};
use kraftd_core::types::certificate::Validity;
use kraftd_core::types::reason::Reason;
use kraftd_core::types::{NodeId, Timestamp};

use super::broker::{BrokerFacts, Brokers, Replication};
use super::fact::Fact;
use super::meter::Urgency as _;

/// Half of what a node's own view may have.
const BYTES_MAX: usize = 64 * 1024;
/// Release 0.4.0 silently cuts its lists to these lengths.
const OLD_DISKS_MAX: usize = 20;
const OLD_GAPS_MAX: usize = 10;

/// `open` is the reporting controller, if it has no authorizer. Empty without any broker.
pub fn encode(brokers: &Brokers, warn_percent: i64, open: Option<NodeId>) -> Bytes {
    let mut disks = Vec::from_iter(brokers.values().flat_map(|broker| {
        let ranked = broker.disks.value().into_iter().flatten().enumerate();
        ranked.filter(|(rank, disk)| *rank == 0 || disk.is_notable(warn_percent))
    }));
    // The worst volume of each broker comes before the second one of any.
    disks.sort_by_key(|(rank, disk)| (*rank, !disk.is_urgent(warn_percent), -disk.percent()));
    let disks = Vec::from_iter(disks.into_iter().map(|(_, disk)| disk));
    let mut limit = disks.len().max(brokers.len());
    while limit > 0 {
        let mut readings = limited(brokers, &disks, limit);
        readings.open_controller.extend(open.map(|id| id.0));
        match readings.to_bytes() {
            bytes if bytes.len() <= BYTES_MAX => return bytes,
            _ => limit = limit * 3 / 4,
        }
    }
    Bytes::new()
}

/// A report with at most `limit` volumes, and the other facts of so many brokers.
fn limited(brokers: &Brokers, disks: &[&Disk], limit: usize) -> Readings {
    let (kept, dropped) = disks.split_at(limit.min(disks.len()));
    let mut all = Readings {
        disks: kept.iter().copied().cloned().collect(),
        ..Readings::default()
    };
    let cut = BrokerFacts {
        replication: Fact::Missing(Reason::Cut),
        settings: Fact::Missing(Reason::Cut),
        coordinators: Fact::Missing(Reason::Cut),
        transactions: Fact::Missing(Reason::Cut),
        ..BrokerFacts::default()
    };
    for (position, (&id, whole)) in brokers.iter().enumerate() {
        let broker = if position < limit { whole } else { &cut };
        let has_dropped = dropped.iter().any(|disk| disk.broker == id);
        let coverage = Coverage {
            disks_gap: clause(
                has_dropped
                    .then_some(&Reason::Cut)
                    .or_else(|| whole.disks.gap()),
            ),
            offsets_gap: clause(broker.replication.gap()),
            directories: whole
                .directories
                .and_then(|total| total.try_into().ok())
                .unwrap_or(0),
            certificate_gap: clause(whole.certificate.gap()),
            certificate_end_ms: match whole.certificate.value() {
                Some(Validity::Ends { at }) => at.0,
                Some(Validity::Ended) => -1,
                Some(Validity::Lasts) | None => 0,
            },
            coordinators_gap: clause(broker.coordinators.gap()),
            coordinators: broker.coordinators.value().cloned().unwrap_or_default(),
            transactions_gap: clause(broker.transactions.gap()),
            transactions: broker.transactions.value().cloned().unwrap_or_default(),
            settings_gap: clause(broker.settings.gap()),
            settings: broker.settings.value().cloned().unwrap_or_default(),
            ..Coverage::default()
        };
        add(&mut all, id, broker);
        cover(&mut all, id, coverage);
    }
    all
}

fn clause(gap: Option<&Reason>) -> String {
    gap.map(Reason::to_string).unwrap_or_default()
}

fn add(all: &mut Readings, id: i32, broker: &BrokerFacts) {
    all.watched_ms = all.watched_ms.max(broker.watched_ms.cast_signed());
    if let Some(replication) = broker.replication.value() {
        all.slow.extend(replication.slowness.clone());
        all.progress.extend_from_slice(&replication.progress);
    }
    all.filled.extend(broker.filled.first().cloned());
    all.authorizing
        .extend((broker.has_authorizer == Some(true)).then_some(id));
    all.cut_off
        .extend(broker.cut_off.clone().map(|line| CutOff {
            broker: id,
            line,
            ..CutOff::default()
        }));
    for (gaps, reason) in [
        (&mut all.without_disks, broker.disks.gap()),
        (&mut all.without_offsets, broker.replication.gap()),
    ] {
        let reason = reason.filter(|why| **why != Reason::NotAsked && gaps.len() < OLD_GAPS_MAX);
        gaps.extend(reason.map(|why| Gap {
            broker: id,
            reason: why.to_string(),
            ..Gap::default()
        }));
    }
}

/// Most brokers are alike, and share one entry.
fn cover(all: &mut Readings, id: i32, mut coverage: Coverage) {
    for known in &mut all.coverage {
        coverage.brokers.clone_from(&known.brokers);
        if *known == coverage {
            return known.brokers.push(id);
        }
    }
    coverage.brokers = vec![id];
    all.coverage.push(coverage);
}

/// `replicas` are the nodes that fetch from the reporter: a report of 0.4.0 lists no brokers.
pub(super) fn decode(bytes: &[u8], replicas: impl Iterator<Item = i32>) -> Brokers {
    let mut all = Readings::of_bytes(bytes);
    if all.coverage.is_empty() && all.watched_ms > 0 {
        let disks = all.disks.iter().chain(&all.filled).map(|disk| disk.broker);
        let ids = replicas
            .chain(disks)
            .chain(all.cut_off.iter().map(|known| known.broker));
        all.coverage = Vec::from_iter(ids.map(|id| old_coverage(&all, id)));
    }
    let mut brokers = Brokers::new();
    for coverage in &all.coverage {
        let ids = coverage.brokers.iter();
        brokers.extend(ids.map(|id| (*id, of_broker(&all, coverage, *id))));
    }
    brokers
}

fn old_coverage(all: &Readings, id: i32) -> Coverage {
    let gap = |gaps: &[Gap], is_full: bool| match gaps.iter().find(|gap| gap.broker == id) {
        Some(gap) => gap.reason.clone(),
        None => clause((is_full || gaps.len() >= OLD_GAPS_MAX).then_some(&Reason::Cut)),
    };
    Coverage {
        brokers: vec![id],
        disks_gap: gap(&all.without_disks, all.disks.len() >= OLD_DISKS_MAX),
        offsets_gap: gap(&all.without_offsets, false),
        settings_gap: Reason::Unsupported.to_string(),
        certificate_gap: Reason::Unsupported.to_string(),
        coordinators_gap: Reason::Unsupported.to_string(),
        transactions_gap: Reason::Unsupported.to_string(),
        ..Coverage::default()
    }
}

fn reason(clause: &str) -> Option<Reason> {
    match clause {
        "" => None,
        _ if clause == Reason::NotAsked.to_string() => Some(Reason::NotAsked),
        _ => Some(Reason::Other(clause.to_owned())),
    }
}

fn of_broker(all: &Readings, coverage: &Coverage, id: i32) -> BrokerFacts {
    let own =
        |disks: &[Disk]| Vec::from_iter(disks.iter().filter(|disk| disk.broker == id).cloned());
    let progress = all.progress.iter().filter(|known| known.broker == id);
    let replication = Replication {
        slowness: all.slow.iter().find(|slow| slow.broker == id).cloned(),
        progress: progress.cloned().collect(),
    };
    let cut_off = all.cut_off.iter().find(|known| known.broker == id);
    let settings = reason(&coverage.settings_gap)
        .map_or_else(|| Fact::Known(coverage.settings.clone()), Fact::Missing);
    let known = BrokerFacts::with_settings(settings);
    BrokerFacts {
        disks: match (own(&all.disks), reason(&coverage.disks_gap)) {
            (disks, gap) if disks.is_empty() => Fact::Missing(gap.unwrap_or(Reason::Unanswered)),
            (disks, gap) => Fact::new(disks, gap),
        },
        replication: Fact::new(replication, reason(&coverage.offsets_gap)),
        has_authorizer: all
            .authorizing
            .contains(&id)
            .then_some(true)
            .or(known.has_authorizer),
        cut_off: cut_off.map(|known| known.line.clone()),
        directories: coverage
            .directories
            .try_into()
            .ok()
            .filter(|total| *total > 0),
        certificate: match (
            reason(&coverage.certificate_gap),
            coverage.certificate_end_ms,
        ) {
            (Some(why), _) => Fact::Missing(why),
            (_, ..0) => Fact::Known(Validity::Ended),
            (_, 0) => Fact::Known(Validity::Lasts),
            (_, ms) => Fact::Known(Validity::Ends { at: Timestamp(ms) }),
        },
        coordinators: Fact::new(
            coverage.coordinators.clone(),
            reason(&coverage.coordinators_gap),
        ),
        transactions: Fact::new(
            coverage.transactions.clone(),
            reason(&coverage.transactions_gap),
        ),
        filled: own(&all.filled),
        watched_ms: all.watched_ms.max(0).unsigned_abs(),
        ..known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn full_brokers(count: i32, volumes: i64) -> Brokers {
        Brokers::from_iter((0..count).map(|broker| {
            let disks = (0..volumes).map(|free| Disk {
                broker,
                paths: vec![format!("/var/lib/kafka/data-{free}")],
                total: 1_000,
                free,
                ..Disk::default()
            });
            let facts = BrokerFacts {
                disks: Fact::Known(disks.collect()),
                replication: Fact::Known(Replication::default()),
                watched_ms: 5,
                ..BrokerFacts::default()
            };
            (broker, facts)
        }))
    }

    #[test]
    fn cut_report_keeps_the_worst_volume_of_each_broker_and_names_the_gap() {
        for (count, is_cut) in [(4, false), (300, true)] {
            let read = decode(&encode(&full_brokers(count, 12), 90, None), 0..0);
            assert!(read.keys().copied().eq(0..count));
            for broker in read.values() {
                let disks = broker.disks.value().unwrap();
                assert_eq!((disks[0].free, disks.len() < 12), (0, is_cut));
                assert_eq!(broker.disks.gap().is_some(), is_cut);
            }
        }
    }

    #[test]
    fn what_release_0_4_0_has_cut_is_missing() {
        let mut old = Readings::of_bytes(&encode(&full_brokers(2, 10), 90, None));
        old.coverage.clear();
        let read = decode(&old.to_bytes(), 0..3);
        assert!(matches!(read[&1].disks, Fact::Partial(..)));
        assert!(matches!(read[&2].disks, Fact::Missing(_)));
        assert_eq!(read[&2].replication.gap(), None);
    }
}
