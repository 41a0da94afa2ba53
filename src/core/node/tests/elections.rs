//! Which elections of partition leaders a node counts.

use super::current::{bytes, leaders_log};
use super::*;
use crate::records::batch::BatchBuilder;
use crate::records::rescue::Rescue;
use crate::records::{PartitionChangeRecord, PartitionRecord, TopicRecord};

const TOPIC_ID: Uuid = Uuid::from_u128(77);

/// A partition with the replicas 1 to 3 and the ISR 1.
fn topic(elr: Option<Vec<i32>>) -> Vec<Record> {
    let topic = TopicRecord {
        name: "t".into(),
        topic_id: TOPIC_ID,
        ..TopicRecord::default()
    };
    let partition = PartitionRecord {
        partition_id: 0,
        topic_id: TOPIC_ID,
        replicas: vec![1, 2, 3],
        isr: vec![1],
        leader: 1,
        directories: vec![Uuid::nil(); 3],
        eligible_leader_replicas: elr,
        ..PartitionRecord::default()
    };
    vec![topic.into(), partition.into()]
}

fn elect(leader: i32, leader_recovery_state: i8) -> Record {
    Record::from(PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC_ID,
        leader,
        isr: Some(vec![leader]),
        leader_recovery_state,
        ..PartitionChangeRecord::default()
    })
}

fn versioned(record: Record) -> VersionedRecord {
    let version = if matches!(record, Record::Topic(_) | Record::NoOp(_)) {
        0
    } else {
        2
    };
    record.at(version)
}

/// The unclean elections and those from the ELR that an observer counts. It gets `history` before
/// it is current.
fn observed(history: Vec<Record>, news: Vec<Record>) -> (u64, u64) {
    let (log, mut end) = leaders_log();
    let mut bench = Bench::observing(Vec::new(), 9);
    bench.follow(4);
    let mut earlier = bytes(&log);
    for records in [history, news] {
        let mut builder = BatchBuilder::data(end, Epoch(4), Timestamp(1));
        for record in records {
            builder.push_record(&versioned(record)).unwrap();
        }
        let batch = builder.build();
        end = batch.end_offset();
        let batches = [std::mem::take(&mut earlier), batch.into_bytes()].concat();
        bench.answer_fetch(end, batches.into());
        assert!(bench.published.is_current && bench.published.end == end);
    }
    let counters = &bench.node.counters;
    (counters.unclean_elections, counters.elr_elections)
}

#[test]
fn observer_counts_new_elections_from_outside_of_the_isr() {
    assert_eq!(observed(topic(None), vec![elect(2, 1)]), (1, 0));
    assert_eq!(observed(topic(Some(vec![2])), vec![elect(2, -1)]), (0, 1));
    // The partition still recovers from the first one, so the second does not say so again.
    assert_eq!(
        observed(topic(None), vec![elect(2, 1), elect(3, -1)]),
        (2, 0)
    );
    // The end of a reassignment.
    assert_eq!(observed(topic(None), vec![elect(2, -1)]), (0, 0));
    let history = [topic(None), vec![elect(2, 1)]].concat();
    assert_eq!(observed(history, vec![elect(2, 0)]), (0, 0));
}

#[test]
fn rescue_is_unclean_only_if_kafkas_election_would_be() {
    for is_unclean in [false, true] {
        let rescue = Rescue {
            topic_id: TOPIC_ID,
            is_unclean,
            ..crate::records::rescue::tests::sample()
        };
        let records = vec![rescue.record(), elect(2, 1), elect(3, -1)];
        assert_eq!(
            observed(topic(None), records),
            (1 + u64::from(is_unclean), 0)
        );
    }
}

#[test]
fn leader_counts_an_election_when_it_is_committed() {
    let mut bench = Bench::active();
    let records = [topic(None), vec![elect(2, 1)]].concat();
    let records = records.into_iter().map(versioned).collect();
    let (now, mut effects) = (bench.now(), Vec::new());
    bench
        .node
        .append(now, records, true, None, &mut effects)
        .unwrap();
    bench.node.finish_events(now, &mut effects);
    bench.take(effects);
    assert_eq!(bench.node.counters.unclean_elections, 0);
    bench.settle();
    assert_eq!(bench.node.counters.unclean_elections, 1);
}
