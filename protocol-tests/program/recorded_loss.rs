//! `recover`, `backup` and `fsck` on a voter that found damage and has no leader to repair it.

use kraftd_harness::fixture::{copy, edit};

use crate::setup::node::Node;
use crate::setup::program::run_in;

/// Runs node 1 of three static voters on a damaged directory until it has recorded its loss.
fn record_loss() -> Node {
    let node = Node::lived("static-stopped");
    // After the newest checkpoint, and before the last batch.
    edit(&node.log(), |it| {
        *it.iter_mut().nth_back(499).unwrap() ^= 0xff
    });
    let voters = "controller.quorum.voters=2@localhost:1,3@localhost:2,1@localhost";
    node.configure(&format!("{voters}:{}", node.port));
    node.run_until("must recover before");
    node
}

#[test]
fn recorded_loss_is_reported_also_for_a_copy() {
    let (dir, node) = (tempfile::tempdir().unwrap(), record_loss());
    std::fs::rename(node.root(), dir.path().join("old")).unwrap();
    copy(&dir.path().join("old"), &dir.path().join("copy"));
    for source in ["old", "copy"] {
        let note = format!("{source}/__cluster_metadata-0/kraftd-vote shows");
        let error = run_in(&dir, 1, &format!("backup {source} file"));
        assert!(
            error.contains(&note) && error.contains("no backup"),
            "{error}"
        );
        run_in(&dir, 2, &format!("fsck {source}"));
        let recover = format!("recover {source} --to new-{source} --voters 1");
        let report = run_in(&dir, 2, &format!("{recover} --dry-run --json"));
        assert!(report.contains(&note), "{report}");
        let report = run_in(&dir, 2, &recover);
        for text in [&note, "WARNING: the source lacks", "running broker DELETES"] {
            assert!(report.contains(text), "{report}");
        }
        run_in(&dir, 0, &format!("backup new-{source} file-{source}"));
    }
    let error = run_in(&dir, 1, "recover file-old --to other --compare copy");
    assert!(error.contains("lacks records"), "{error}");
    assert!(!dir.path().join("file").exists());
}
