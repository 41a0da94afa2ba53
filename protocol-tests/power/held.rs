//! The hold of a replica, and its release, are durable once the store reports them as saved.

use std::sync::Arc;

use kraftd_core::disk::Command;
use kraftd_core::raft::{ProvenLoss, QuorumState};
use kraftd_core::types::{NodeId, Offset, OffsetAndEpoch, ReplicaKey, Token, Uuid};

use super::life::Life;
use super::scripts::PAST;
use super::state::partition;

/// Saves the election state with these proofs. Returns whether their file exists after a power cut.
fn is_held_after_saving(life: &mut Life, proven_losses: Arc<[ProvenLoss]>) -> bool {
    let token = Token(0);
    let state = QuorumState {
        proven_losses,
        ..life.process.state.vote.clone()
    };
    let save = Command::SaveQuorumState { token, state };
    life.process.execute(vec![save], |_, _, _| {});
    assert_eq!(life.process.failure, None);

    let after_cut = life.process.memory.fork();
    after_cut.lose_unsynced();
    let file = partition().join("kraftd-held-replicas");
    after_cut.content(&file).is_some()
}

/// A file that returned after a power cut would hold its replicas again.
#[test]
fn hold_and_release_survive_a_power_cut() {
    let mut life = Life::new(0);
    for name in PAST.split(", ") {
        life.take(name).unwrap();
    }
    let proof = ProvenLoss {
        replica: ReplicaKey {
            id: NodeId(11),
            directory: Uuid::from_u128(11),
        },
        log_end: OffsetAndEpoch::default(),
        committed: Offset::ZERO,
        shared_end: Offset::ZERO,
    };
    assert!(is_held_after_saving(&mut life, Arc::new([proof])));
    assert!(!is_held_after_saving(&mut life, Arc::default()));
}
