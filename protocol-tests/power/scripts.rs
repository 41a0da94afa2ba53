//! Lives that are rare among the random ones.

use kraftd::raft::Loss;

use super::examiner::Examiner;
use super::life::Life;
use super::state::open;

/// Several segments and two epochs.
const PAST: &str = "format, start, vote, append, append, append, append, vote, append, append";

/// Examines the last step after [`PAST`] and `steps`.
fn examine(seed: u64, steps: &str) {
    let (mut life, mut cuts) = (Life::new(seed), Ok(Vec::new()));
    for name in PAST.split(", ").chain(steps.split(", ")) {
        cuts = cuts.and_then(|_| life.take(name));
    }
    let verdict = cuts.and_then(|cuts| Examiner::new(seed, 2, 40).examine_all(&cuts));
    verdict.unwrap_or_else(|violation| panic!("{}", life.blame(&violation)));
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
