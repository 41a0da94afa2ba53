//! Lives that are rare among the random ones.

use kraftd_core::disk::Command;
use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::types::{NodeId, ReplicaKey, Token, Uuid};

use super::examiner::Examiner;
use super::life::Life;
use super::process::Cut;
use super::state::{open, partition};

/// Several segments and two epochs.
pub(super) const PAST: &str =
    "format, start, vote, append, append, append, append, vote, append, append";

/// The cuts of the last step after [`PAST`] and `steps`.
pub(super) fn last_cuts(seed: u64, steps: &str) -> Result<Vec<Cut>, String> {
    let (mut life, mut cuts) = (Life::new(seed), Vec::new());
    for name in PAST.split(", ").chain(steps.split(", ")) {
        cuts = life.take(name).map_err(|it| life.blame(&it))?;
    }
    Ok(cuts)
}

fn examine(seed: u64, steps: &str) {
    let cuts = last_cuts(seed, steps).unwrap();
    assert_eq!(Examiner::new(seed, 2, 40).examine_all(&cuts), Ok(()));
}

#[test]
fn snapshot_inside_a_diverged_log_replaces_it() {
    examine(0, "vote, fetch a snapshot, restart the log");
}

#[test]
fn close_before_a_snapshot_replaces_the_log_loses_nothing() {
    examine(0, "vote, fetch a snapshot, close");
}

#[test]
fn interrupted_repair_keeps_the_snapshot_and_the_records_after_it() {
    examine(24, "snapshot, append, append, damage, start");
}

#[test]
fn copy_is_recognized_and_fork_is_not() {
    let mut life = Life::new(0);
    for name in PAST.split(", ") {
        life.take(name).unwrap();
    }
    let (memory, state) = (&life.process.memory, &life.process.state);
    assert!(open(memory).is_err(), "it is locked");
    let copied = Some(Loss::Copied.after(state.vote.loss));
    assert_ne!(copied, state.vote.loss);
    for (other, loss) in [(memory.fork(), state.vote.loss), (memory.copy(), copied)] {
        other.lose_unsynced();
        let found = open(&other).unwrap().recovered;
        assert_eq!(
            (found.log_end, found.quorum_state.unwrap().loss),
            (state.end(), loss)
        );
    }
}

/// This is node 1. Java must find its vote, and whether it has led, after any cut.
#[test]
fn failover_waits_only_for_the_files_that_java_needs() {
    for (winner, syncs) in [(1, [3, 3]), (2, [3, 1])] {
        let mut life = Life::new(0);
        for name in PAST.split(", ") {
            life.take(name).unwrap();
        }
        let (id, directory) = (NodeId(winner), Uuid::from_u128(9));
        let vote = QuorumState {
            epoch: life.process.state.vote.epoch.next(),
            voted: Some(ReplicaKey { id, directory }),
            kraft_version: 1,
            ..QuorumState::default()
        };
        let elected = QuorumState {
            leader: Some(id),
            ..vote.clone()
        };
        let counts = [vote, elected].map(|state| {
            let (token, own) = (Token(0), state.clone());
            let save = vec![Command::SaveQuorumState { token, state }];
            life.process.execute(save, |it, _, _| it.vote = own.clone());
            let cuts = std::mem::take(&mut life.process.cuts);
            assert_eq!(Examiner::new(0, 2, 40).examine_all(&cuts), Ok(()));
            cuts.iter().filter(|it| it.sync.is_some()).count()
        });
        assert_eq!(counts, syncs);
        let files = |life: &Life| {
            let cut = life.process.memory.fork();
            cut.lose_unsynced();
            ["quorum-state", "leader-epoch-checkpoint"].map(|it| cut.content(&partition().join(it)))
        };
        let before = files(&life);
        life.take("append").unwrap();
        assert_eq!(files(&life), before);
        let cuts = life.take("wait").unwrap();
        assert_eq!(Examiner::new(0, 2, 40).examine_all(&cuts), Ok(()));
        let after = files(&life);
        assert!((after[0] == before[0]) == (winner == 1) && after[1] != before[1]);
    }
}

#[test]
fn append_needs_one_sync_and_its_commit_mark_none() {
    let (mut life, mut appends) = (Life::new(0), 0);
    for name in PAST.split(", ") {
        life.take(name).unwrap();
    }
    for _ in 0..10 {
        let files = life.process.memory.names(&partition());
        // An append can end with a commit mark, and then leaves nothing to commit.
        let syncs = ["append", "commit"].map(|name| {
            let cuts = life.take(name).ok()?;
            Some(cuts.iter().filter(|cut| cut.sync.is_some()).count())
        });
        // A new segment needs more.
        if life.process.memory.names(&partition()) == files && syncs[1].is_some() {
            assert_eq!(syncs, [Some(1), Some(0)]);
            appends += 1;
        }
    }
    assert!(appends > 0);
}
