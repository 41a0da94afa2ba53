//! A directory that an operator replaces while it is open.

use kraftd_core::disk::Command;
use kraftd_core::types::{Instant, Token};

use super::*;
use crate::store::Store;

/// A new `kraftd-vote` would hide that the files are a copy, and the mark of a clean stop would
/// make an older log look damaged.
#[test]
fn store_writes_nothing_into_a_directory_that_replaced_its_own() {
    let token = Token(1);
    for command in [
        Command::SaveQuorumState {
            token,
            state: QuorumState::default(),
        },
        Command::Append {
            token,
            first: Offset(2),
            end: Offset(3),
            epoch: Epoch(1),
            batches: batch(2, 1, 900).into_bytes(),
        },
        Command::Truncate {
            token,
            end: Offset(1),
        },
        Command::Close,
    ] {
        let root = tempfile::tempdir().unwrap();
        let mut options = options(root.path());
        options.segment_bytes = 1_000;
        let (mut log, _) = open(&options).unwrap();
        for offset in 0..2 {
            log.append(batch(offset, 1, 50).into_bytes()).unwrap();
        }
        vote(&options);
        let plan = options.plan(false).unwrap();
        let (mut store, _) = Store::open(&options, plan, Vec::new()).unwrap();
        let old = root.path().join("old");
        std::fs::rename(&options.dir, &old).unwrap();
        copy(&old, &options.dir);
        let before = contents(&options.dir);
        let result = store.execute(Instant(0), command, &mut || None, &mut drop, &mut drop);
        let fault = result.unwrap_err();
        assert!(fault.to_string().contains("was replaced"), "{fault}");
        assert_eq!(contents(&options.dir), before);
    }
}
