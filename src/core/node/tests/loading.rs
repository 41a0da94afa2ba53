//! Adoption of a leader's snapshot while the node runs.

use super::*;
use crate::disk::ReceiveError;
use crate::node::FailedSnapshotLoad;
use crate::raft::BeginQuorumEpochRequest;

fn id(offset: i64, epoch: i32) -> OffsetAndEpoch {
    OffsetAndEpoch {
        offset: Offset(offset),
        epoch: Epoch(epoch),
    }
}

/// A snapshot with these brokers.
pub(super) fn loaded(id: OffsetAndEpoch, brokers: &[i32]) -> Box<ReplayedSnapshot> {
    let mut bench = Bench::active();
    for broker in brokers {
        bench.register(*broker, 0xb00 + *broker as u128);
        bench.settle();
    }
    Box::new(ReplayedSnapshot {
        stored: StoredSnapshot {
            id,
            bytes: 1_000,
            last_timestamp: Some(Timestamp(77)),
        },
        image: bench.published.image.clone(),
        control_records: Vec::new(),
        skipped_records: None,
    })
}

impl Bench {
    /// Node 1 follows node 9 in this epoch.
    pub(super) fn follow(&mut self, epoch: i32) {
        let request = RaftRequest::BeginQuorumEpoch(BeginQuorumEpochRequest {
            cluster_id: None,
            voter: None,
            leader_id: NodeId(9),
            epoch: Epoch(epoch),
            endpoints: vec![("CONTROLLER".to_owned(), "nine".to_owned(), 9)],
        });
        self.raft_request(Ticket(600 + epoch as u64), request);
        self.settle();
        assert_eq!(self.node.raft().role_name(), RoleName::Observer);
    }

    /// Executes an output of raft.
    pub(super) fn output(&mut self, output: Output) {
        let now = self.now();
        let mut effects = Vec::new();
        self.node
            .execute_raft_outputs(now, vec![output], &mut effects);
        self.take(effects);
    }

    fn load(&mut self, loaded: Box<ReplayedSnapshot>) {
        self.step(Event::SnapshotLoaded(Ok(loaded)));
    }
}

/// KIP-630.
#[test]
fn leaders_snapshot_replaces_image_and_log() {
    let mut bench = Bench::observing(Bench::active().log, 9);
    bench.follow(4);
    assert!(bench.published.image.brokers().is_empty());
    let own = bench.node.raft().log_end();
    assert!(own > Offset::ZERO && own < Offset(500));

    // First to the disk, then to the runtime.
    for position in [0, 4] {
        bench.output(Output::WriteSnapshotPart {
            id: id(500, 4),
            position,
            bytes: Bytes::from_static(b"half"),
            size: 8,
        });
    }
    let given = std::mem::take(&mut bench.pending);
    let positions: Vec<_> = given
        .iter()
        .map(|it| match it {
            Command::ReceiveSnapshot(piece) => (piece.position, piece.size),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(positions, [(0, 8), (4, 8)]);
    let expected = loaded(id(500, 4), &[2, 3]);
    bench.step(Event::Disk(Completion::SnapshotReceived {
        id: id(500, 4),
        outcome: Ok(expected.stored),
    }));
    assert_eq!(bench.loads, [id(500, 4)]);

    let image = expected.image.clone();
    let mut effects = Vec::new();
    let event = Event::SnapshotLoaded(Ok(expected));
    bench.node.step(bench.now(), event, &mut effects);
    let first = effects.iter().find_map(|effect| match effect {
        Effect::Publish(published) => Some((published.end, published.last_epoch)),
        _ => None,
    });
    assert_eq!(first, Some((Offset(500), Epoch(4))));
    bench.take(effects);
    bench.settle();
    assert_eq!(bench.starts, [id(500, 4)]);
    assert_eq!(bench.published.end, Offset(500));
    assert_eq!(bench.published.image, image);
    let raft = bench.node.raft();
    assert_eq!(
        (raft.log_start(), raft.log_end()),
        (Offset(500), Offset(500))
    );
    assert_eq!(raft.high_watermark(), Some(Offset(500)));
    assert_eq!(raft.newest_snapshot(), Some(id(500, 4)));
    assert_eq!(bench.halted, None);

    // The same snapshot and an older one are ignored.
    for again in [id(500, 4), id(400, 4)] {
        bench.load(loaded(again, &[5]));
    }
    assert!(bench.pending.is_empty());
    assert_eq!(bench.published.image, image);
    // A newer snapshot of a newer leader.
    bench.follow(6);
    bench.load(loaded(id(900, 6), &[2, 3, 4]));
    bench.settle();
    assert_eq!(bench.published.image.brokers().len(), 3);
    assert_eq!(bench.published.end, Offset(900));
}

#[test]
fn late_read_of_the_old_log_is_ignored() {
    let mut bench = Bench::observing(Bench::active().log, 9);
    bench.follow(4);
    let log = bench.log.clone();
    let token = bench
        .node
        .disk
        .begin_read(ReadPurpose::Replay { from: Offset::ZERO });
    bench.load(loaded(id(500, 4), &[2]));
    let batches: Vec<u8> = log.iter().flat_map(|(_, _, it)| it.to_vec()).collect();
    bench.step(Event::Disk(Completion::Read {
        token,
        batches: Bytes::from(batches),
    }));
    bench.settle();
    assert_eq!(bench.published.end, Offset(500));
    assert_eq!(bench.published.image.brokers().len(), 1);
    assert_eq!(bench.halted, None);
}

/// KIP-853: a newer voter record in the log has priority.
#[test]
fn voters_of_a_snapshot_replace_only_older_ones() {
    let mut bench = Bench::observing(Bench::active().log, 9);
    bench.follow(4);
    let before = bench.node.raft().voters().to_vec();
    let voter = |id| VoterNode {
        key: ReplicaKey {
            id: NodeId(id),
            directory: Uuid::from_u128(7),
        },
        endpoints: Vec::new(),
        kraft_versions: (0, 1),
    };
    let of_seven = |id| {
        let mut loaded = loaded(id, &[2]);
        loaded.control_records = vec![raft::ControlRecord::Voters(vec![voter(7)])];
        loaded
    };
    let inside = bench.node.raft().log_end().prev();
    let epoch = bench.node.raft().epoch_of(inside.prev());
    bench.load(of_seven(OffsetAndEpoch {
        offset: inside,
        epoch,
    }));
    bench.settle();
    assert_eq!(bench.published.end, inside);
    assert_eq!(bench.node.raft().voters(), before);
    bench.load(of_seven(id(500, 4)));
    bench.settle();
    assert_eq!(bench.node.raft().voters(), [voter(7)]);
}

#[test]
fn active_controller_ignores_a_loaded_snapshot() {
    let mut bench = Bench::active();
    let end = bench.published.end;
    bench.load(loaded(id(500, 4), &[2]));
    bench.settle();
    assert!(bench.published.is_active);
    assert!(bench.published.image.brokers().is_empty());
    assert!(bench.published.end < Offset(500) && bench.published.end >= end);
    assert!(bench.starts.is_empty());
}

#[test]
fn snapshot_that_cannot_be_replayed_stops_the_process() {
    let mut bench = Bench::observing(Bench::active().log, 9);
    bench.follow(4);
    bench.step(Event::Disk(Completion::SnapshotReceived {
        id: id(500, 4),
        outcome: Err(ReceiveError::Invalid("it ends without a footer".to_owned())),
    }));
    assert!(bench.loads.is_empty());
    assert_eq!(bench.halted, None);
    bench.step(failed_load(id(500, 4), "record 3: unknown"));
    assert_eq!(bench.halted.as_deref(), Some("record 3: unknown"));
}

#[test]
fn failed_load_of_a_snapshot_that_a_newer_one_has_replaced_is_ignored() {
    let mut bench = Bench::observing(Bench::active().log, 9);
    bench.follow(5);
    bench.load(loaded(id(600, 5), &[2]));

    bench.step(failed_load(id(500, 4), "the file is deleted"));

    assert_eq!(bench.halted, None);
    assert_eq!(bench.node.raft().log_end(), Offset(600));
}

fn failed_load(id: OffsetAndEpoch, reason: &str) -> Event {
    let reason = reason.to_owned();
    Event::SnapshotLoaded(Err(FailedSnapshotLoad { id, reason }))
}

#[test]
fn full_disk_for_a_leaders_snapshot_is_logged_once() {
    let mut bench = Bench::observing(Bench::active().log, 9);
    bench.follow(4);
    let expected = loaded(id(500, 4), &[2]);
    let no_space = Err(ReceiveError::NoSpace("No space.".to_owned()));
    for (outcome, is_disk_full) in [
        (no_space.clone(), true),
        (no_space, true),
        (Ok(expected.stored), false),
    ] {
        let id = id(500, 4);
        bench.step(Event::Disk(Completion::SnapshotReceived { id, outcome }));
        assert_eq!(bench.node.snapshots.is_disk_full, is_disk_full);
    }
    assert_eq!(bench.halted, None);
    assert_eq!(bench.loads, [id(500, 4)]);
}

/// Its write was open when the leader's snapshot replaced the log.
#[test]
fn own_snapshot_older_than_the_new_log_is_ignored() {
    let mut bench = Bench::observing(Bench::active().log, 9);
    bench.follow(4);
    let own = StoredSnapshot {
        id: id(3, 1),
        bytes: 1_000,
        last_timestamp: None,
    };
    bench.load(loaded(id(500, 4), &[2]));
    bench.settle();
    bench.step(Event::Disk(Completion::SnapshotWritten {
        stored: own,
        free_bytes: None,
    }));
    bench.settle();
    assert_eq!(bench.node.raft().newest_snapshot(), Some(id(500, 4)));
    let stored = &bench.node.snapshots.stored_files.snapshots;
    assert_eq!(
        stored.iter().map(|it| it.id).collect::<Vec<_>>(),
        [id(500, 4)]
    );
    assert_eq!(bench.halted, None);
}

/// Brokers and clients take it as the epoch of the features.
#[test]
fn features_end_moves_only_with_a_snapshot_that_changes_them() {
    let mut bench = Bench::observing(Vec::new(), 9);
    bench.follow(4);
    for end in [500, 900] {
        bench.load(loaded(id(end, 4), &[]));
        bench.settle();
        let published = &bench.published;
        assert_eq!((published.end.0, published.features_end.0), (end, 500));
    }
}

#[test]
fn first_image_has_the_timestamp_of_a_snapshot_with_records() {
    for (id, timestamp) in [(id(500, 4), 77), (OffsetAndEpoch::BOOTSTRAP, 0)] {
        let mut parts = parts(&[], None, RetentionRules::default(), &[NodeId(9)]);
        parts.stored_files.snapshots.push(loaded(id, &[]).stored);
        let node = Node::new(parts);
        assert_eq!(node.published().last_timestamp, Timestamp(timestamp));
        assert_eq!(
            node.metadata.working().last_data_timestamp(),
            Timestamp(timestamp)
        );
    }
}
