//! The numbers that a new leader skips after a loss.

use super::*;
use crate::image::epoch_bump::first_producer_id;
use crate::raft::tests::view;
use crate::raft::{LocalStatus, LossSeverity};
use crate::types::time::iso_time;

/// Leader epoch and partition epoch of each partition.
fn epochs(image: &Image) -> Vec<[i32; 2]> {
    let mut epochs = Vec::new();
    image.emit(&mut |record| {
        if let Record::Partition(it) = record.record {
            epochs.push([it.leader_epoch, it.partition_epoch]);
        }
    });
    epochs
}

/// Node 1 of two wins an election after a jump. It writes one partition in each step.
pub(super) fn elected(log: &[(Offset, Offset, Bytes)], epoch: i32, is_unproven: bool) -> Bench {
    let state = QuorumState {
        epoch: Epoch(epoch),
        ..QuorumState::default()
    };
    let mut bench = Bench::pair_with(log.to_vec(), Some(state));
    (bench.ms, bench.node.settings.changes_per_step) = (20_000, 1);
    let vote = LocalStatus {
        is_unproven,
        ..view(9, LossSeverity::Copy, 0)
    };
    bench.win_with(is_unproven.then_some(&vote));
    bench.follow_all();
    bench
}

#[test]
fn gap_goes_in_pieces_before_any_decision_and_the_next_leader_finishes_it() {
    const JUMPED: i32 = 50_000_000;
    let (mut old, _) = Bench::with_broker();
    old.submit_create("topic", 6);
    old.settle();
    let skipped = |bench: &Bench| {
        let all = epochs(&bench.replayed());
        all.iter().filter(|it| it[0].min(it[1]) > JUMPED).count()
    };
    let mut first = elected(&old.log, JUMPED, true);
    assert_eq!(skipped(&first), 1);
    assert_eq!(first.node.next_wakeup(), Instant(0));
    first.step(Event::WakeUp);
    let ticket = first.submit_create("early", 1);
    first.follow_all();
    assert_eq!(skipped(&first), 2);
    assert!(!first.published.is_active);
    let Answer::Controller(Err(error)) = &first.replies[&ticket] else {
        panic!("a request was decided during the gap");
    };
    assert_eq!(error.code, ErrorCode::NotController);

    let mut second = elected(&first.log, JUMPED + 1, false);
    for _ in 0..6 {
        assert!(!second.published.is_active);
        second.step(Event::WakeUp);
    }
    second.follow_all();
    assert!(second.published.is_active);
    assert_eq!(skipped(&second), 6);

    let third = elected(&second.log, JUMPED + 2, false);
    assert!(third.published.is_active);
    assert_eq!(epochs(&third.replayed()), epochs(&second.replayed()));

    // A snapshot would keep the image from before the next pieces.
    first.snapshots.clear();
    first.step(Event::SnapshotRequested);
    first.settle();
    assert_eq!(first.snapshots.len(), 0);
    for _ in 0..6 {
        first.step(Event::WakeUp);
    }
    first.follow_all();
    assert!(!first.snapshots.is_empty());
}

#[test]
fn leader_after_a_jump_skips_producer_ids_and_without_proof_also_epochs() {
    const JUMPED: i32 = 50_000_000;
    let (mut old, _) = Bench::with_broker();
    old.ms += 3_000;
    let written = iso_time(old.now().wall);
    old.submit_create("topic", 2);
    old.settle();
    let before = epochs(&old.published.image);
    assert_eq!(before.len(), 2);
    for (epoch, is_unproven) in [(5, false), (JUMPED, false), (JUMPED, true)] {
        let state = QuorumState {
            epoch: Epoch(epoch),
            ..QuorumState::default()
        };
        let mut bench = Bench::pair_with(old.log.clone(), Some(state));
        bench.ms = 20_000;
        let vote = LocalStatus {
            is_unproven,
            ..view(9, LossSeverity::Copy, 0)
        };
        let warnings = logged(tracing::Level::WARN, || {
            bench.win_with(is_unproven.then_some(&vote));
            bench.follow_all();
        });
        assert!(bench.published.is_active);
        let image = bench.replayed();
        assert_eq!(image.next_producer_id() > 0, epoch == JUMPED);
        let first = first_producer_id(bench.published.epoch);
        assert_eq!(image.next_producer_id(), first);
        let after = epochs(&image);
        assert_eq!(after, epochs(&bench.published.image));
        assert_eq!(warnings.contains("without proof"), is_unproven);
        if is_unproven {
            assert!(
                warnings.contains(&format!("record is from {written}.")),
                "{warnings}"
            );
            assert_eq!(after.len(), 2);
            assert!(after.iter().flatten().all(|it| *it > JUMPED), "{after:?}");
        } else {
            assert_eq!(after, before);
        }
    }
}
