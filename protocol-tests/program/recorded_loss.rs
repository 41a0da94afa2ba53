//! `recover`, `backup` and `fsck` on a voter that found damage and has no leader to repair it.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use rustix::process::Signal;

use super::recover::kraftd;
use crate::harness::fixture::{self, fixtures, write_config};
use crate::harness::process::{Process, command, lines_of};

/// Runs node 1 of three static voters on the damaged directory until it has recorded its loss.
fn record_loss(root: &Path) {
    fixture::copy(&fixtures().join("4.4.0/lived/static-stopped"), root);
    let log = root.join("__cluster_metadata-0/00000000000000000000.log");
    let mut bytes = fs::read(&log).unwrap();
    // After the newest checkpoint, and before the last batch.
    let position = bytes.len() - 500;
    bytes[position] ^= 0xff;
    fs::write(log, bytes).unwrap();
    let config = write_config(root);
    let voters = "voters=2@localhost:1,3@localhost:2,1@";
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, text.replace("bootstrap.servers=", voters)).unwrap();
    let mut start = command(env!("CARGO_BIN_EXE_kraftd"));
    let process = Process::start(start.arg("start").arg(config).stderr(Stdio::piped()));
    let lines = lines_of(process.stderr());
    assert!(lines.iter().any(|line| line.contains("recovers before")));
    process.signal(Signal::TERM);
    assert!(process.wait().success());
}

#[test]
fn recorded_loss_is_reported_also_for_a_copy() {
    let dir = tempfile::tempdir().unwrap();
    record_loss(&dir.path().join("old"));
    fixture::copy(&dir.path().join("old"), &dir.path().join("copy"));
    for source in ["old", "copy"] {
        let note = format!("{source}/__cluster_metadata-0/kraftd-vote shows");
        let error = kraftd(&dir, 1, &format!("backup {source} file"));
        assert!(
            error.contains(&note) && error.contains("no backup"),
            "{error}"
        );
        kraftd(&dir, 2, &format!("fsck {source}"));
        let recover = format!("recover {source} --to new-{source} --voters 1");
        let report = kraftd(&dir, 0, &format!("{recover} --dry-run --json"));
        assert!(report.contains(&note), "{report}");
        let report = kraftd(&dir, 0, &recover);
        for text in [&note, "WARNING: the source lacks", "still runs DELETES"] {
            assert!(report.contains(text), "{report}");
        }
        kraftd(&dir, 0, &format!("backup new-{source} file-{source}"));
    }
    let error = kraftd(&dir, 1, "recover file-old --to other --compare copy");
    assert!(error.contains("lacks records"), "{error}");
    assert!(!dir.path().join("file").exists());
}
