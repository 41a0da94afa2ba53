//! A start with `--keep-history` that sets this node's log aside, cut before every call.

use kraftd_core::disk::Command;
use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::types::conflict::{HaltScope, HistoryConflict};
use kraftd_core::types::{NodeId, Offset, SplitMix, Timestamp, Token};
use kraftd_harness::memory_fs::Memory;

use super::invariants::segments;
use super::life::Life;
use super::scripts::PAST;
use super::state::{open_with, partition};

fn frozen(seed: u64) -> (Memory, HistoryConflict) {
    let mut life = Life::new(seed);
    for name in PAST.split(", ") {
        life.take(name).unwrap();
    }
    let vote = life.process.state.vote.clone();
    let split = HistoryConflict {
        kept: None,
        halt_scope: HaltScope::Quorum,
        epoch: vote.epoch,
        found: Timestamp(7),
        sides: [1, 2].map(NodeId),
    };
    let (token, state) = (
        Token(0),
        QuorumState {
            conflict: Some(split),
            ..vote
        },
    );
    let save = vec![Command::SaveQuorumState { token, state }];
    life.process.execute(save, |_, _, _| {});
    life.process.kill();
    (life.process.memory.fork(), split)
}

#[test]
fn choice_of_a_history_is_finished_after_any_cut() {
    // The second disk has no hard links.
    for seed in 0..2 {
        let ((before, split), mut rng) = (frozen(seed), SplitMix::new(seed));
        let start = |memory: &Memory| {
            open_with(memory, Some(split.choices()[1]))
                .unwrap()
                .recovered
        };
        let memory = before.fork();
        let (_, cuts) = memory.record(|| start(&memory));
        assert!(cuts.len() > 20);
        for cut in cuts.iter().map(|it| &it.0).chain([&memory]) {
            for loss in 0..4 {
                let disk = cut.fork();
                match loss {
                    0 => {}
                    1 => disk.lose_unsynced(),
                    _ => disk.cut_power(&mut rng),
                }
                let found = start(&disk);
                let state = found.quorum_state.unwrap();
                assert_eq!(
                    (found.log_end, state.loss, state.conflict.unwrap().kept),
                    (Offset::ZERO, Some(Loss::VoteAndRecords), Some(NodeId(2)))
                );
                for old in segments(&before) {
                    let (name, places) = (old.file_name().unwrap(), disk.names(&partition()));
                    let mut copies = places.iter().map(|dir| disk.content(&dir.join(name)));
                    assert!(
                        copies.any(|it| it == before.content(&old)),
                        "{old:?} is lost"
                    );
                }
            }
        }
    }
}
