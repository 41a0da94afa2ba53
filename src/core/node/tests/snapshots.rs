//! Snapshots and retention.

use super::*;
use crate::disk::SnapshotChunk;
use crate::records::batch::Batch;

impl Bench {
    fn keeping_bytes(bytes_max: u64) -> Self {
        let retention = RetentionRules {
            bytes_max: Some(bytes_max),
            ..RetentionRules::default()
        };
        let mut bench = Self::keeping(Vec::new(), None, retention);
        bench.settle();
        assert!(bench.published.is_active);
        bench.snapshots.clear();
        bench
    }

    fn log_start(&self) -> Offset {
        self.node.raft().log_start()
    }

    fn fetch_snapshot(&mut self, ticket: Ticket, id: OffsetAndEpoch) {
        let request = raft::FetchSnapshotRequest {
            cluster_id: None,
            replica: ReplicaKey {
                id: NodeId(2),
                directory: Uuid::nil(),
            },
            current_leader_epoch: self.published.epoch.0,
            id,
            position: 0,
            max_bytes: 100,
        };
        self.raft_request(ticket, RaftRequest::FetchSnapshot(request));
    }

    fn ordered(&self) -> usize {
        let orders = self.pending.iter();
        orders
            .filter(|it| matches!(it, Command::WriteSnapshot(_)))
            .count()
    }
}

#[test]
fn requested_snapshot_contains_only_committed_records() {
    let mut bench = Bench::active();
    bench.snapshots.clear();
    bench.register(2, 0xb);
    bench.step(Event::SnapshotRequested);
    let committed = bench.published.end;
    bench.settle();
    assert_eq!(bench.snapshots[0].id.offset, committed);
    // Only the registration is new.
    bench.step(Event::SnapshotRequested);
    bench.settle();
    assert_eq!(bench.snapshots.len(), 2);
    // The expected size is that of the previous one.
    assert_eq!(bench.snapshots[1].bytes_expected, 1_000);
    bench.step(Event::SnapshotRequested);
    assert_eq!(bench.ordered(), 0, "no new records");
}

/// Otherwise a start assigns the snapshot to another offset.
#[test]
fn snapshot_has_the_timestamp_of_its_last_record() {
    let mut bench = Bench::active();
    for id in 2..40 {
        bench.ms += 7;
        bench.register(id, 0xb00 + id as u128);
        if id == 20 {
            bench.depose();
            bench.pass(5_000);
        }
        bench.settle();
        bench.step(Event::SnapshotRequested);
        bench.settle();
    }
    let mut compared = 0;
    for order in &bench.snapshots {
        let ends_there = |(_, end, _): &&(_, Offset, _)| *end == order.id.offset;
        let (_, _, bytes) = bench.log.iter().find(ends_there).unwrap();
        let batch = Batch::parse(bytes.clone()).unwrap();
        if !batch.is_control() {
            assert_eq!(order.last_timestamp, batch.max_timestamp());
            compared += 1;
        }
    }
    assert!(compared > 30, "{compared}");
}

/// The log may still have space, and has all records.
#[test]
fn failed_snapshot_is_repeated_and_the_node_continues() {
    let mut bench = Bench::active();
    bench.snapshots.clear();
    bench.is_full = true;
    bench.register(2, 0xb);
    bench.settle();
    bench.step(Event::SnapshotRequested);
    bench.settle();
    let tried = bench.snapshots.len();
    assert!(tried > 0);
    for id in 3..12 {
        bench.register(id, 0xb00 + id as u128);
        bench.settle();
    }
    assert_eq!(bench.halted, None);
    assert!(bench.published.is_active);
    assert_eq!(bench.snapshots.len(), tried, "repeated too early");
    bench.is_full = false;
    bench.ms += 60_000;
    assert!(bench.node.next_wakeup() <= Instant(bench.ms));
    bench.step(Event::WakeUp);
    bench.settle();
    assert_eq!(bench.snapshots.len(), tried + 1);
    assert_eq!(bench.snapshots[tried].id.offset, bench.published.end);
}

/// KIP-630.
#[test]
fn snapshot_after_enough_bytes_contains_the_image() {
    let mut bench = Bench::active();
    bench.snapshots.clear();
    for id in 2..12 {
        bench.register(id, 0xb00 + id as u128);
        // Not committed yet, so not in a snapshot.
        assert!(
            bench
                .pending
                .iter()
                .all(|it| !matches!(it, Command::WriteSnapshot(_)))
        );
        bench.settle();
    }
    let orders = std::mem::take(&mut bench.snapshots);
    assert!(!orders.is_empty());
    let newest = &orders[orders.len() - 1];
    assert_eq!(newest.id.epoch, Epoch(1));
    let mut image = Image::empty();
    newest.content.records(&mut |record| {
        image
            .replay(&record.record, newest.id.offset.prev())
            .unwrap();
    });
    let expected: Vec<NodeId> = image.brokers().keys().copied().collect();
    let known: Vec<NodeId> = bench.published.image.brokers().keys().copied().collect();
    assert!(!expected.is_empty() && known.starts_with(&expected));
    assert!(newest.id.offset <= bench.published.end);
}

#[test]
fn requested_snapshot_follows_the_current_write() {
    let mut bench = Bench::active();
    bench.snapshots.clear();
    bench.register(2, 0xb);
    bench.settle();
    bench.snapshots.clear();
    bench.register(3, 0xc);
    bench.settle();
    bench.step(Event::SnapshotRequested);
    let ordered = bench.ordered() + bench.snapshots.len();
    assert_eq!(ordered, 1);
    let order = bench.pending.remove(0);
    bench.register(4, 0xd);
    bench.settle();
    bench.step(Event::SnapshotRequested);
    assert_eq!(bench.ordered(), 0, "one is being written");
    bench.pending.push(order);
    bench.settle();
    assert_eq!(bench.snapshots.len(), 2);
    assert_eq!(bench.snapshots[1].id.offset, bench.published.end);
}

/// KIP-630.
#[test]
fn old_snapshots_and_log_are_deleted_above_the_limit() {
    let mut bench = Bench::keeping_bytes(4_000);
    for id in 2..40 {
        bench.register(id, 0xb00 + id as u128);
        bench.settle();
    }
    assert!(bench.starts.len() > 2, "{:?}", bench.starts);
    assert!(bench.starts.is_sorted());
    let start = bench.log_start();
    assert_eq!(Some(start), bench.starts.last().map(|id| id.offset));
    let newest = bench.snapshots.last().unwrap().id;
    assert!(start <= newest.offset && newest.offset <= bench.published.end);
    // A replica that needs older records gets the id of the newest snapshot.
    bench.fetch(Ticket(900), 1, start.prev());
    match &bench.replies[&Ticket(900)] {
        Answer::Raft(raft::Response::Fetch(response)) => {
            assert_eq!(response.snapshot, Some(newest));
            assert_eq!(response.log_start, start);
        }
        other => panic!("no snapshot: {other:?}"),
    }
    for (ticket, id, found) in [(901, bench.starts[0], false), (902, newest, true)] {
        bench.fetch_snapshot(Ticket(ticket), id);
        let command = bench.pending.last();
        assert_eq!(
            matches!(command, Some(Command::ReadSnapshot { .. })),
            found,
            "{id:?}"
        );
    }
}

#[test]
fn snapshot_is_kept_while_a_replica_fetches_it() {
    let mut bench = Bench::keeping_bytes(1_000);
    bench.register(2, 0xb);
    bench.settle();
    bench.step(Event::SnapshotRequested);
    bench.settle();
    let stored = bench.snapshots.last().unwrap().id;
    bench.fetch_snapshot(Ticket(900), stored);
    bench.pending.clear();
    let start = bench.log_start();
    bench.register(3, 0xc);
    bench.settle();
    bench.step(Event::SnapshotRequested);
    bench.settle();
    assert!(bench.snapshots.last().unwrap().id > stored);
    assert_eq!(bench.log_start(), start);
    bench.pass(61_000);
    assert!(bench.log_start() > stored.offset);
}

#[test]
fn fetch_of_records_deleted_meanwhile_gets_the_snapshot() {
    let mut bench = Bench::keeping_bytes(4_000);
    let old = ReadPurpose::Fetch {
        ticket: Ticket(77),
        response: bench.fetch_response(),
        from: Offset(1),
    };
    let token = bench.node.disk.begin_read(old);
    for id in 2..30 {
        bench.register(id, 0xb00 + id as u128);
        bench.settle();
    }
    assert!(bench.log_start() > Offset(1));
    bench.step(Event::Disk(Completion::Read {
        token,
        batches: Bytes::new(),
    }));
    match &bench.replies[&Ticket(77)] {
        Answer::Raft(raft::Response::Fetch(response)) => {
            assert_eq!(response.snapshot, bench.node.raft().newest_snapshot());
            assert!(response.snapshot.is_some() && response.records.is_empty());
        }
        other => panic!("no snapshot: {other:?}"),
    }
}

#[test]
fn fetch_of_a_deleted_snapshot_is_not_found() {
    let mut bench = Bench::active();
    let reading = ReadPurpose::Snapshot {
        ticket: Ticket(78),
        response: FetchSnapshotResponse {
            error: raft::RaftError::None,
            hint: raft::LeaderHint::default(),
            id: OffsetAndEpoch::default(),
            slice: None,
        },
        position: 0,
    };
    let token = bench.node.disk.begin_read(reading);
    bench.step(Event::Disk(Completion::SnapshotRead {
        token,
        chunk: SnapshotChunk::NotFound,
    }));
    match &bench.replies[&Ticket(78)] {
        Answer::Raft(raft::Response::FetchSnapshot(response)) => assert_eq!(
            response.error,
            raft::RaftError::Partition(ErrorCode::SnapshotNotFound)
        ),
        other => panic!("found: {other:?}"),
    }
}

#[test]
fn old_snapshots_are_deleted_without_new_records() {
    let retention = RetentionRules {
        age_ms_max: Some(100_000),
        ..RetentionRules::default()
    };
    let mut bench = Bench::keeping(Vec::new(), None, retention);
    bench.settle();
    for id in 2..12 {
        bench.register(id, 0xb00 + id as u128);
        bench.settle();
        bench.step(Event::SnapshotRequested);
        bench.settle();
    }
    assert!(bench.snapshots.len() > 2);
    assert_eq!(bench.log_start(), Offset::ZERO);
    bench.pass(99_000);
    assert_eq!(bench.log_start(), Offset::ZERO);
    bench.pass(62_000);
    assert!(bench.log_start() > Offset::ZERO, "checked once a minute");
    assert_eq!(bench.halted, None);
}

impl Bench {
    fn fetch_response(&self) -> FetchResponse {
        FetchResponse {
            error: raft::RaftError::None,
            hint: raft::LeaderHint::default(),
            high_watermark: 1,
            log_start: Offset::ZERO,
            diverging: None,
            snapshot: None,
            records: Bytes::new(),
            leader: Default::default(),
        }
    }
}
