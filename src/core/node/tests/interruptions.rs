//! Events in the middle of long work: an activation, and the write or the load of a snapshot.

use super::loading::loaded;
use super::*;

/// The epoch of a quorum after a loss.
const JUMPED_EPOCH: i32 = 50_000_000;

/// What happens to the node in a row of a test.
type Change = fn(&mut Bench);

/// The leader of two voters, which reads its old log from the disk after its first commit.
fn replaying_leader() -> Bench {
    let (old, _) = Bench::with_broker();
    let mut bench = Bench::pair_with(old.log, None);

    // Without the image from the check at the start, as after a truncation.
    let log_end = bench.node.raft().log_end();
    assert!(bench.node.start_check.take_committed(log_end).is_some());

    bench.win();
    bench.has(bench.node.raft().log_end());
    assert!(matches!(bench.node.leader_stage, LeaderStage::Elected(_)));
    bench
}

/// The leader of two voters, between two pieces of its epoch bump. The last one is not committed.
fn bumping_leader() -> Bench {
    let (mut old, _) = Bench::with_broker();
    old.submit_create("topic", 6);
    old.settle();

    let mut bench = epoch_bump::elected(&old.log, JUMPED_EPOCH, true);
    bench.step(Event::WakeUp);
    assert!(matches!(
        bench.node.leader_stage,
        LeaderStage::Activating { .. }
    ));
    bench
}

#[test]
fn activation_ends_at_each_stage_with_the_leadership() {
    let stages: [fn() -> Bench; 2] = [replaying_leader, bumping_leader];
    let endings: [Change; 2] = [Bench::depose, |bench| bench.step(Event::Shutdown)];

    for stage in stages {
        for end_leadership in endings {
            let mut bench = stage();
            let log_end = bench.node.raft().log_end();
            end_leadership(&mut bench);
            bench.settle();
            bench.step(Event::WakeUp);

            assert!(matches!(bench.node.leader_stage, LeaderStage::NotLeader));
            assert!(!bench.published.is_active);
            assert_eq!(bench.node.raft().log_end(), log_end);
            assert_eq!(bench.halted, None);

            // A follower replays from its working image, which must have no uncommitted record.
            assert_eq!(
                Some(bench.published.end),
                bench.node.raft().high_watermark()
            );
            assert!(*bench.node.metadata.working().image() == bench.published.image);
        }
    }
}

#[test]
fn interrupted_activation_is_completed_in_the_next_leadership() {
    for mut bench in [replaying_leader(), bumping_leader()] {
        bench.depose();
        bench.win();
        for _ in 0..8 {
            bench.follow_all();
            bench.step(Event::WakeUp);
        }
        bench.follow_all();

        assert!(bench.published.is_active);
        assert!(bench.published.image == bench.replayed());

        // The bump has reached all partitions. The log of the replaying leader has none.
        for partition in bench.published.image.partitions() {
            assert!(partition.state.leader_epoch() > JUMPED_EPOCH);
        }
    }
}

impl Bench {
    /// Requests a snapshot, and takes its write from the disk's queue.
    fn begin_snapshot(&mut self) -> SnapshotOrder {
        self.step(Event::SnapshotRequested);
        match self.pending.pop() {
            Some(Command::WriteSnapshot(order)) => order,
            other => panic!("no snapshot: {other:?}"),
        }
    }
}

/// Raft's newest voter set and epoch are ahead of the committed image.
#[test]
fn snapshot_has_the_voters_and_the_epoch_of_its_own_end() {
    let changes: [Change; 2] = [|bench| _ = bench.upgrade(false), Bench::depose];
    for change in changes {
        let mut bench = upgrading::bench();
        let committed = OffsetAndEpoch {
            offset: bench.published.end,
            epoch: bench.published.epoch,
        };
        change(&mut bench);
        let raft = bench.node.raft();
        assert!(raft.kraft_version() > 0 || raft.epoch() > committed.epoch);

        let order = bench.begin_snapshot();
        assert_eq!(order.id, committed);
        assert!(order.control.is_empty(), "{:?}", order.control);
    }
}

#[test]
fn snapshot_counts_although_the_leadership_ended_during_its_write() {
    let mut bench = Bench::active();
    let order = bench.begin_snapshot();
    let id = order.id;
    bench.register(2, 0xb2);
    bench.depose();
    bench.settle();

    bench.pending.push(Command::WriteSnapshot(order));
    bench.settle();
    assert_eq!(bench.node.raft().newest_snapshot(), Some(id));
    assert_eq!(bench.halted, None);
}

#[test]
fn loaded_snapshot_is_adopted_after_a_leader_change_but_not_during_a_shutdown() {
    let id = OffsetAndEpoch {
        offset: Offset(500),
        epoch: Epoch(4),
    };
    let events: [(Change, bool); 2] = [
        (|bench| bench.follow(6), true),
        (|bench| bench.step(Event::Shutdown), false),
    ];
    for (event, is_adopted) in events {
        let mut bench = Bench::observing(Bench::active().log, 9);
        bench.follow(4);
        let snapshot = loaded(id, &[2]);
        let outcome = Ok(snapshot.stored);
        bench.step(Event::Disk(Completion::SnapshotReceived { id, outcome }));

        event(&mut bench);
        bench.step(Event::SnapshotLoaded(Ok(snapshot)));
        assert_eq!(bench.published.end == id.offset, is_adopted);
        assert_eq!(bench.node.raft().log_start() == id.offset, is_adopted);
    }
}
