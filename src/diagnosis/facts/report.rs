//! The facts about brokers as a controller sends them to commands, followers and observers.

use bytes::Bytes;
use kraftd_common::reason::Reason;
use kraftd_core::records::readings::{Coverage, Disk, Gap, Readings};
use kraftd_core::types::NodeId;

use super::broker::{BrokerFacts, Brokers};
use super::entry::{Incoming, OLD_GAPS_MAX, Outgoing, clause};
use super::meter::{self, Urgency as _};

/// Half of what a node's own view may have.
const BYTES_MAX: usize = 64 * 1024;
/// Release 0.4.0 silently cuts its list of volumes to this length.
const OLD_DISKS_MAX: usize = 20;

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
    for (position, (&id, broker)) in brokers.iter().enumerate() {
        all.watched_ms = all.watched_ms.max(broker.watched_ms.cast_signed());
        let mut entry = Outgoing {
            all: &mut all,
            coverage: Coverage::default(),
            id,
            is_cut: position >= limit,
            lacks_disks: dropped.iter().any(|disk| disk.broker == id),
        };
        meter::encode(broker, &mut entry);
        let coverage = entry.coverage;
        cover(&mut all, id, coverage);
    }
    all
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
pub(crate) fn decode(bytes: &[u8], replicas: impl Iterator<Item = i32>) -> Brokers {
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

fn of_broker(all: &Readings, coverage: &Coverage, id: i32) -> BrokerFacts {
    let mut facts = BrokerFacts {
        watched_ms: all.watched_ms.max(0).unsigned_abs(),
        ..BrokerFacts::default()
    };
    meter::decode(&Incoming { all, coverage, id }, &mut facts);
    facts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::broker::Replication;
    use crate::facts::entry::all_reasons;
    use crate::facts::fact::Fact;

    #[test]
    fn each_reason_keeps_its_type_and_has_the_clause_of_release_0_5_0() {
        for reason in all_reasons("words") {
            let facts = BrokerFacts {
                disks: Fact::Missing(reason.clone()),
                certificate: Fact::Missing(reason.clone()),
                settings: Fact::Missing(reason.clone()),
                watched_ms: 5,
                ..BrokerFacts::default()
            };
            let bytes = encode(&[(1, facts)].into(), 90, None);
            let read = &decode(&bytes, 0..0)[&1];
            let gaps = [
                read.disks.gap(),
                read.certificate.gap(),
                read.settings.gap(),
            ];
            assert_eq!(gaps, [Some(&reason); 3]);
            let mut old = Readings::of_bytes(&bytes);
            old.coverage[0].parts.clear();
            let read = &decode(&old.to_bytes(), 0..0)[&1];
            assert_eq!(clause(read.disks.gap()), reason.to_string());
        }
    }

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
