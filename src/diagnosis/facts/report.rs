//! Encodes and decodes the report in which a controller sends its facts about the brokers to CLI
//! commands, followers and observers.

use bytes::Bytes;
use kraftd_common::reason::Reason;
use kraftd_core::records::readings::{Coverage, Disk, Gap, Readings};
use kraftd_core::types::NodeId;

use super::broker::{BrokerFacts, Brokers};
use super::entry::{EntryReader, EntryWriter, LEGACY_GAPS_MAX, reason_as_text};
use super::meter::{self, Urgency as _};

/// The size limit of a report. The report is sent inside the node's status, so it gets half of the
/// size limit of that status.
const REPORT_BYTES_MAX: usize = 64 * 1024;
/// kraftd 0.4.0 silently truncates its list of volumes to this length.
const LEGACY_DISKS_MAX: usize = 20;

/// Encodes the facts about the brokers in at most `REPORT_BYTES_MAX` bytes. The result is empty
/// if there is no broker. `open_controller` is the id of the reporting controller if that
/// controller has no authorizer, and `None` otherwise.
pub fn encode(brokers: &Brokers, warn_percent: i64, open_controller: Option<NodeId>) -> Bytes {
    let mut disks = Vec::from_iter(brokers.values().flat_map(|broker| {
        let ranked_disks = broker.disks.value().into_iter().flatten().enumerate();
        ranked_disks.filter(|(rank, disk)| *rank == 0 || disk.is_notable(warn_percent))
    }));

    // Volumes are dropped from the end if the report is too large. So sort the most urgent volume
    // of every broker before the second most urgent volume of any broker.
    disks.sort_by_key(|(rank, disk)| (*rank, !disk.is_urgent(warn_percent), -disk.percent()));
    let disks = Vec::from_iter(disks.into_iter().map(|(_, disk)| disk));

    // Reduce the number of volumes and brokers by a quarter at a time, until the report fits into
    // `REPORT_BYTES_MAX`.
    let mut limit = disks.len().max(brokers.len());
    while limit > 0 {
        let mut readings = limited_report(brokers, &disks, limit);
        readings
            .open_controller
            .extend(open_controller.map(|id| id.0));
        let bytes = readings.to_bytes();
        if bytes.len() <= REPORT_BYTES_MAX {
            return bytes;
        }
        limit = limit * 3 / 4;
    }
    Bytes::new()
}

/// A report with at most `limit` volumes, and with the other facts of at most `limit` brokers.
fn limited_report(brokers: &Brokers, disks: &[&Disk], limit: usize) -> Readings {
    let (kept_disks, dropped_disks) = disks.split_at(limit.min(disks.len()));
    let mut readings = Readings {
        disks: kept_disks.iter().copied().cloned().collect(),
        ..Readings::default()
    };

    for (position, (&id, broker)) in brokers.iter().enumerate() {
        readings.watched_ms = readings
            .watched_ms
            .max(broker.measured_for_ms.cast_signed());
        let mut entry = EntryWriter {
            readings: &mut readings,
            coverage: Coverage::default(),
            broker: id,
            is_over_size_limit: position >= limit,
            has_dropped_disks: dropped_disks.iter().any(|disk| disk.broker == id),
        };
        meter::encode(broker, &mut entry);
        let coverage = entry.coverage;
        add_coverage(&mut readings, id, coverage);
    }
    readings
}

/// Adds `coverage`, the entry with the facts of broker `id`, to the report. If an existing entry
/// has the same facts, as is usual, only the broker's id is added to that entry.
fn add_coverage(readings: &mut Readings, id: i32, mut coverage: Coverage) {
    for existing_entry in &mut readings.coverage {
        // Copy the broker ids first, so that `==` compares only the facts.
        coverage.brokers.clone_from(&existing_entry.brokers);
        if *existing_entry == coverage {
            existing_entry.brokers.push(id);
            return;
        }
    }

    coverage.brokers = vec![id];
    readings.coverage.push(coverage);
}

/// Decodes a report. `replica_ids` are the nodes that fetch from the reporting controller. They are
/// used as the broker ids for a report of kraftd 0.4.0, which does not list the brokers.
pub(crate) fn decode(bytes: &[u8], replica_ids: impl Iterator<Item = i32>) -> Brokers {
    let mut readings = Readings::of_bytes(bytes);

    // kraftd 0.4.0 writes no per-broker entries, so derive them from the report's shared lists.
    if readings.coverage.is_empty() && readings.watched_ms > 0 {
        let brokers_with_disks = readings
            .disks
            .iter()
            .chain(&readings.filled)
            .map(|disk| disk.broker);
        let ids = replica_ids
            .chain(brokers_with_disks)
            .chain(readings.cut_off.iter().map(|cut_off| cut_off.broker));
        readings.coverage =
            Vec::from_iter(ids.map(|id| coverage_from_legacy_report(&readings, id)));
    }

    let mut brokers = Brokers::new();
    for coverage in &readings.coverage {
        let ids = coverage.brokers.iter();
        brokers.extend(ids.map(|id| (*id, decode_broker(&readings, coverage, *id))));
    }
    brokers
}

/// Derives a broker's entry from a report of kraftd 0.4.0. If a list in that report has its maximum
/// length, it may have been truncated, so the broker's facts are marked as incomplete.
fn coverage_from_legacy_report(readings: &Readings, id: i32) -> Coverage {
    let gap_text = |gaps: &[Gap], is_full: bool| match gaps.iter().find(|gap| gap.broker == id) {
        Some(gap) => gap.reason.clone(),
        None => reason_as_text((is_full || gaps.len() >= LEGACY_GAPS_MAX).then_some(&Reason::Cut)),
    };
    Coverage {
        brokers: vec![id],
        disks_gap: gap_text(
            &readings.without_disks,
            readings.disks.len() >= LEGACY_DISKS_MAX,
        ),
        offsets_gap: gap_text(&readings.without_offsets, false),
        settings_gap: Reason::Unsupported.to_string(),
        certificate_gap: Reason::Unsupported.to_string(),
        coordinators_gap: Reason::Unsupported.to_string(),
        transactions_gap: Reason::Unsupported.to_string(),
        ..Coverage::default()
    }
}

fn decode_broker(readings: &Readings, coverage: &Coverage, id: i32) -> BrokerFacts {
    let mut facts = BrokerFacts {
        measured_for_ms: readings.watched_ms.max(0).unsigned_abs(),
        ..BrokerFacts::default()
    };
    let entry = EntryReader {
        readings,
        coverage,
        broker: id,
    };
    meter::decode(&entry, &mut facts);
    facts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::broker::Replication;
    use crate::facts::entry::all_encodable_reasons;
    use crate::facts::fact::Fact;

    #[test]
    fn each_reason_keeps_its_type_and_has_the_clause_of_release_0_5_0() {
        for reason in all_encodable_reasons("words") {
            let facts = BrokerFacts {
                disks: Fact::Missing(reason.clone()),
                certificate: Fact::Missing(reason.clone()),
                settings: Fact::Missing(reason.clone()),
                measured_for_ms: 5,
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
            assert_eq!(reason_as_text(read.disks.gap()), reason.to_string());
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
                measured_for_ms: 5,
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
