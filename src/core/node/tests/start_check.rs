//! A log of a newer release, which this one cannot replay.

use super::*;
use crate::node::load::replayer::ReplayPolicy;
use crate::records::batch::BatchBuilder;

/// A node that was the leader, with one more record in its log.
fn start_with(value: &[u8]) -> Bench {
    let mut log = Bench::active().log;
    let (_, end, _) = log[log.len() - 1];
    let mut builder = BatchBuilder::data(end, Epoch(1), Timestamp(1));
    builder.push(None, Some(value));
    log.push((end, end.next(), builder.build().into_bytes()));
    let state = QuorumState {
        epoch: Epoch(1),
        leader: Some(NodeId(1)),
        ..QuorumState::default()
    };
    Bench::from_log(log, Some(state))
}

#[test]
fn log_with_an_unsupported_record_stops_node_before_it_writes() {
    let newer = feature("metadata.version", 999).encode().unwrap();
    for value in [&[1, 99, 0, 0][..], &newer] {
        let mut bench = start_with(value);
        let reason = bench.halted.clone().expect("halted");
        assert!(reason.contains("cannot be replayed"), "{reason}");
        for ms in [0, 5_000, 10_000] {
            bench.ms = ms;
            bench.step(Event::WakeUp);
            assert!(bench.pending.is_empty(), "{:?}", bench.pending);
            assert!(bench.sends.is_empty());
        }
    }
}

#[test]
fn log_with_supported_records_passes_the_check() {
    let supported = feature("metadata.version", 33).encode().unwrap();
    let mut bench = start_with(&supported);
    assert_eq!(bench.halted, None);
    bench.settle();
    bench.pass(5_000);
    assert!(bench.published.is_active);
}

#[test]
fn snapshot_above_the_supported_level_is_rejected() {
    let policy = ReplayPolicy::Strict {
        metadata_version_max: 32,
    };
    let loaded = loading::loaded(
        OffsetAndEpoch {
            offset: Offset(500),
            epoch: Epoch(4),
        },
        &[],
    );
    let mut own = Bench::active();
    own.node.metadata.set_policy(policy);
    assert!(
        own.node
            .check_initial_image()
            .unwrap_err()
            .to_string()
            .contains("at most 32")
    );
    let mut follower = Bench::observing(Vec::new(), 9);
    follower.node.metadata.set_policy(policy);
    follower.follow(4);
    follower.step(Event::SnapshotLoaded(Ok(loaded)));
    assert!(follower.halted.unwrap().contains("at most 32"));
}

/// Otherwise each start would replay a long log twice.
#[test]
fn checked_image_is_used_once_its_records_are_committed() {
    let log = Bench::active().log;
    let end = log[log.len() - 1].1;
    let mut bench = Bench::observing(log, 9);
    bench.output(Output::Committed(end));
    assert_eq!(bench.published.end, end);
    assert!(bench.published.image == bench.replayed());
    let mut commands = bench.pending.iter();
    assert!(!commands.any(|it| matches!(it, Command::Read { .. })));
}

#[test]
fn checked_image_is_discarded_if_the_log_is_truncated() {
    let log = Bench::active().log;
    let (first, end, _) = log[log.len() - 1];
    let mut bench = Bench::observing(log, 9);
    bench.output(Output::Write {
        token: Token(1),
        write: raft::Write::Truncate { end: first },
        then: Vec::new(),
    });
    bench.output(Output::Committed(end));
    assert!(bench.published.end < end);
}

#[test]
fn check_reads_until_the_log_ends_or_a_read_is_empty() {
    let log = Bench::active().log;
    for readable in [log.len(), 1] {
        let mut node = Node::new(parts(&log, None, RetentionRules::default(), &[NodeId(9)]));
        let mut batches = log[..readable].iter().map(|(.., batch)| batch.clone());
        let (mut effects, mut reads) = (Vec::new(), Vec::new());
        node.step(Now::default(), Event::WakeUp, &mut effects);
        while node.start_check.is_running() && reads.len() <= log.len() {
            let Some(Effect::Disk(Command::Read { token, from, .. })) = effects.pop() else {
                panic!("no read after {reads:?}");
            };
            reads.push(from);
            let batches = batches.next().unwrap_or_default();
            let read = Event::Disk(Completion::Read { token, batches });
            node.step(Now::default(), read, &mut effects);
        }
        let firsts = log.iter().take(readable + 1).map(|(first, ..)| *first);
        assert_eq!(reads, Vec::from_iter(firsts));
    }
}
