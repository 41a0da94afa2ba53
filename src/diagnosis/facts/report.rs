//! The report in which a controller sends its facts about the brokers to commands, followers and
//! observers.
//!
//! The report is [`Brokers`] in the format of `postcard`, compressed with LZ4 because most brokers
//! have the same configs. Fields are identified by their position. So a change of any type in
//! [`BrokerFacts`] needs a new tag in the node's local status. A peer of another release then gets
//! no report, as from a Java controller.

use std::collections::BTreeMap;

use bytes::Bytes;
use kraftd_common::reason::Reason;
use kraftd_core::types::NodeId;
use lz4_flex::block;

use super::broker::{BrokerFacts, Brokers};
use super::fact::Fact;
use super::poller::Urgency as _;
use super::readings::Disk;

/// The size limit of a report. The report is sent inside the node's status, so it gets half of the
/// size limit of that status.
const REPORT_BYTES_MAX: usize = 64 * 1024;
const UNCOMPRESSED_BYTES_MAX: usize = 4 << 20;

/// Encodes the facts about the brokers in at most `REPORT_BYTES_MAX` bytes. The result is empty
/// if there is no broker.
pub fn encode(brokers: &Brokers, warn_percent: i64) -> Bytes {
    let mut disks = Vec::from_iter(brokers.values().flat_map(|broker| {
        let ranked_disks = broker.disks.value().into_iter().flatten().enumerate();
        ranked_disks.filter(|(rank, disk)| *rank == 0 || disk.is_notable(warn_percent))
    }));

    // Volumes are dropped from the end if the report is too large. So sort the most urgent volume
    // of every broker before the second most urgent volume of any broker.
    disks.sort_by_key(|(rank, disk)| (*rank, !disk.is_urgent(warn_percent), -disk.percent()));
    let disks = Vec::from_iter(disks.into_iter().map(|(_, disk)| disk));

    // Reduce the number of volumes and brokers by a quarter at a time, until the report fits.
    let mut limit = disks.len().max(brokers.len());
    while limit > 0 {
        if let Some(report) = serialize(&limited_facts(brokers, &disks, limit)) {
            return report;
        }
        limit = limit * 3 / 4;
    }
    Bytes::new()
}

/// Returns `None` if the report would be too large.
fn serialize(brokers: &Brokers) -> Option<Bytes> {
    let uncompressed = postcard::to_vec(brokers).ok()?;
    let report = block::compress_prepend_size(&uncompressed);

    let fits = uncompressed.len() <= UNCOMPRESSED_BYTES_MAX && report.len() <= REPORT_BYTES_MAX;
    fits.then(|| report.into())
}

/// At most `limit` of the `disks`, and the lists of at most `limit` brokers.
fn limited_facts(brokers: &Brokers, disks: &[&Disk], limit: usize) -> Brokers {
    let (kept_disks, dropped_disks) = disks.split_at(limit.min(disks.len()));
    let mut disks_by_broker = BTreeMap::<NodeId, Vec<Disk>>::new();
    for &disk in kept_disks {
        let own_disks = disks_by_broker.entry(disk.broker).or_default();
        own_disks.push(disk.clone());
    }

    let mut limited = Brokers::new();
    for (position, (&id, all_facts)) in brokers.iter().enumerate() {
        let mut facts = if position < limit {
            all_facts.clone()
        } else {
            without_lists(all_facts)
        };
        facts.nearly_full_disks.truncate(1);

        let disks_gap = if dropped_disks.iter().any(|disk| disk.broker == id) {
            Some(Reason::Cut)
        } else {
            all_facts.disks.gap().cloned()
        };
        facts.disks = match disks_by_broker.remove(&id) {
            Some(disks) => Fact::new(disks, disks_gap),
            None => Fact::Missing(disks_gap.unwrap_or(Reason::Unanswered)),
        };
        limited.insert(id, facts);
    }
    limited
}

/// The facts about a broker for whose lists the report has no room.
fn without_lists(facts: &BrokerFacts) -> BrokerFacts {
    BrokerFacts {
        run: facts.run,
        directory_count: facts.directory_count,
        certificate: facts.certificate.clone(),
        slow_response: facts.slow_response.clone(),
        measured_for_ms: facts.measured_for_ms,
        stalled_coordinators: Fact::Missing(Reason::Cut),
        hanging_transactions: Fact::Missing(Reason::Cut),
        replication: Fact::Missing(Reason::Cut),
        settings: Fact::Missing(Reason::Cut),
        config_differences: Fact::Missing(Reason::Cut),
        ..BrokerFacts::default()
    }
}

/// Decodes a report. An empty or invalid one has no facts.
pub(crate) fn decode(report: &[u8]) -> Brokers {
    deserialize(report).unwrap_or_default()
}

fn deserialize(report: &[u8]) -> Option<Brokers> {
    let (size, compressed) = block::uncompressed_size(report).ok()?;
    if size > UNCOMPRESSED_BYTES_MAX {
        return None;
    }

    let uncompressed = block::decompress(compressed, size).ok()?;
    postcard::from_bytes(&uncompressed).ok()
}

#[cfg(test)]
mod tests {
    use kraftd_common::certificate::Validity;
    use kraftd_common::layers::Place;
    use kraftd_common::reason::{CallStep, FailedCall, Permission, PortSymptom};
    use kraftd_core::types::Timestamp;
    use kraftd_core::types::java_order::string_hash;

    use super::*;
    use crate::facts::broker::{
        BrokerRun, ConfigDifference, MetadataProgress, Replication, SlowResponse,
    };
    use crate::facts::readings::{Settings, SpareVolume, TopicSize};

    /// Facts with a value of each type that a report can have.
    fn sample() -> BrokerFacts {
        let disk = Disk {
            broker: NodeId(1),
            topics: vec![TopicSize::default()],
            spares: vec![SpareVolume::default()],
            ..Disk::default()
        };
        let difference = ConfigDifference {
            topic: "t".to_owned(),
            key: "k".to_owned(),
            effective_value: "1".to_owned(),
            metadata_value: "2".to_owned(),
            fallback_value: None,
            source: Some(Place::Cluster),
            first_seen_offset: 3,
        };
        let failed_call = FailedCall {
            step: CallStep::Request,
            error: "e".to_owned(),
            address: String::new(),
            tried: Vec::new(),
            is_expired: false,
            is_rejection: false,
            symptom: None,
        };
        BrokerFacts {
            run: Some(BrokerRun {
                epoch: 8,
                is_fenced: true,
            }),
            disks: Fact::Partial(vec![disk], Reason::Denied(Permission::DescribeTopicConfigs)),
            directory_count: Some(2),
            certificate: Fact::Known(Validity::Ends { at: Timestamp(4) }),
            stalled_coordinators: Fact::Known(vec![Default::default()]),
            hanging_transactions: Fact::Missing(Reason::Failed(failed_call)),
            replication: Fact::Known(Replication {
                slowness: Some(Default::default()),
                progress: vec![Default::default()],
            }),
            slow_response: Fact::Known(Some(SlowResponse {
                response_ms: 5,
                peer_median_response_ms: 6,
            })),
            settings: Fact::Known(Settings {
                values: vec![Default::default()],
                overridden: vec![Default::default()],
            }),
            config_differences: Fact::Partial(vec![difference], Reason::Other("o".to_owned())),
            has_authorizer: Some(true),
            metadata_progress: Some(MetadataProgress {
                offset: 9,
                is_advancing: true,
            }),
            port_symptom: Some(PortSymptom::Unreachable),
            measured_for_ms: 7,
            ..BrokerFacts::default()
        }
    }

    #[test]
    fn layout_changes_only_with_a_new_tag() {
        // The JSON has the names of the fields in their order, and the bytes have their types.
        let json = serde_json::to_string(&sample()).unwrap();
        let bytes = postcard::to_vec(&sample()).unwrap();
        assert_eq!(
            string_hash(&format!("{json}{bytes:?}")),
            2_134_892_475,
            "{json}"
        );
    }

    #[test]
    fn report_is_read_back_unless_it_is_truncated_or_too_large() {
        let brokers = Brokers::from([(NodeId(1), sample())]);
        let report = encode(&brokers, 90);
        assert_eq!(decode(&report), brokers);

        for end in 0..report.len() {
            assert_eq!(decode(&report[..end]), Brokers::new());
        }
        assert_eq!(decode(&[&[0xff; 4], &report[4..]].concat()), Brokers::new());
    }

    fn full_brokers(count: i32, volumes: i64) -> Brokers {
        Brokers::from_iter((0..count).map(|broker| {
            let disks = (0..volumes).map(|free| Disk {
                broker: NodeId(broker),
                paths: vec![format!("/var/lib/kafka/{broker}/data-{free}")],
                total: 1_000,
                free,
                rate: (free + 1) * i64::from(broker) * 7_919 % 100_003,
                ..Disk::default()
            });
            let facts = BrokerFacts {
                disks: Fact::Known(disks.collect()),
                replication: Fact::Known(Replication::default()),
                measured_for_ms: 5,
                ..BrokerFacts::default()
            };
            (NodeId(broker), facts)
        }))
    }

    #[test]
    fn cut_report_keeps_the_worst_volume_of_each_broker_and_names_the_gap() {
        for (count, is_cut) in [(4, false), (300, false), (1_000, true)] {
            let read = decode(&encode(&full_brokers(count, 12), 90));
            assert!(read.keys().map(|id| id.0).eq(0..count));
            for broker in read.values() {
                let disks = broker.disks.value().unwrap();
                assert_eq!((disks[0].free, disks.len() < 12), (0, is_cut));
                assert_eq!(broker.disks.gap().is_some(), is_cut);
            }
        }
    }
}
