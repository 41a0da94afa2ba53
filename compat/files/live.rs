//! Reads the directory of a running Java controller with `dump`, `state`, `diff` and `fsck`: they
//! show all acknowledged changes, write nothing, and do not disturb Java.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use super::snapshots::first_segment;
use crate::harness::{Builder, CONTROLLER, Cluster, Ended, Kind, Server, kraftd, run, until};

/// The state of a file that readers must not change: bytes, inode, mode, and the times of the last
/// changes of content and inode.
type FileState = (Vec<u8>, u64, u32, (i64, i64), (i64, i64));

/// The states of all files and directories.
fn file_states(dir: &Path) -> BTreeMap<PathBuf, FileState> {
    let mut found = BTreeMap::new();
    let mut waiting = vec![dir.to_path_buf()];
    while let Some(path) = waiting.pop() {
        let meta = fs::metadata(&path).expect("readable");
        let mut bytes = Vec::new();
        if meta.is_dir() {
            let entries = fs::read_dir(&path).expect("readable");
            waiting.extend(entries.map(|entry| entry.expect("readable").path()));
        } else {
            bytes = fs::read(&path).expect("readable");
        }
        let changed = (meta.mtime(), meta.mtime_nsec());
        let inode_changed = (meta.ctime(), meta.ctime_nsec());
        found.insert(
            path,
            (bytes, meta.ino(), meta.mode(), changed, inode_changed),
        );
    }
    found
}

fn kraftd_reads(words: &[&str], dir: &Path) -> Ended {
    run(kraftd().arg(words[0]).arg(dir).args(&words[1..]))
}

/// The JSON output of a command, which must succeed.
#[track_caller]
fn document(words: &[&str], dir: &Path) -> Value {
    let ended = kraftd_reads(words, dir);
    assert_eq!(ended.code, Some(0), "{words:?}: {ended:?}");
    serde_json::from_str(&ended.out).unwrap_or_else(|e| panic!("{words:?}: {e}: {}", ended.out))
}

/// Returns when all threads have stopped: the signal does not interrupt a write.
fn pause(controller: &Server) {
    controller.signal(Signal::STOP);
    let threads = format!("/proc/{}/task", controller.pid());
    until("all threads stop", Duration::from_secs(60), || {
        let threads = fs::read_dir(&threads).expect("it runs").flatten();
        let mut states = threads.flat_map(|it| fs::read_to_string(it.path().join("stat")));
        states.all(|state| state.contains(") T "))
    });
}

/// Sets the cluster-wide default of `log.retention.ms`; returns after the commit.
#[track_caller]
fn alter(cluster: &mut Cluster, value: u64) {
    let change = format!("log.retention.ms={value}");
    cluster.set_config("--entity-type brokers --entity-default", &change);
}

/// The value shown by `state`, with the offset of the state.
#[track_caller]
fn shown(dir: &Path) -> (String, i64) {
    let state = document(&["state", "--json"], dir);
    let value = &state["configs"]["BROKER"]["log.retention.ms"];
    let offset = state["provenance"]["offset"].as_i64().expect("an offset");
    (value.as_str().unwrap_or_default().to_owned(), offset)
}

/// Runs all commands on the directory and returns the offset of the state.
#[track_caller]
fn read_all(dir: &Path, value: &str, at_least: i64) -> i64 {
    let (now, offset) = shown(dir);
    assert_eq!(now, value, "an acknowledged value");
    assert!(offset >= at_least, "{offset} after {at_least}");
    let dumped = kraftd_reads(&["dump", "--json"], dir);
    assert_eq!(dumped.code, Some(0), "{dumped:?}");
    let mut lines = dumped.out.lines().map(|line| {
        let line: Value = serde_json::from_str(line).expect("one JSON object per line");
        (line["isValid"] == true).then(|| line["lastOffset"].as_i64())
    });
    assert!(lines.any(|last| last.flatten() >= Some(offset)), "{offset}");
    let checked = document(&["fsck", "--json"], dir);
    assert_eq!(checked["verdict"], "sound", "{checked}");
    assert_eq!(checked["inUse"], true, "{checked}");
    offset
}

#[runs::in_ci]
fn directory_of_running_java_controller_read_without_changes() {
    let java = Kind::Java("4.4.0");
    let mut cluster = Builder::standalone(java).tiny_log().launch(&[]);
    let dir = cluster.log_dir(CONTROLLER);
    // Java warns of the small segments, and of each request that arrives while it starts.
    alter(&mut cluster, 60_000);
    let complaints = |controller: &Server| {
        ["ERROR", "FATAL", "Exception"].map(|word| controller.lines_with(word))
    };
    let at_start = complaints(&cluster[CONTROLLER]);
    let mut seen = -1;
    for round in 1..=5 {
        alter(&mut cluster, 60_000 + round);
        seen = read_all(&dir, &(60_000 + round).to_string(), seen);
    }

    // Java is paused, so every change would be kraftd's.
    pause(&cluster[CONTROLLER]);
    let before = file_states(&dir);
    assert!(before.contains_key(&dir.join(".lock")));
    seen = read_all(&dir, "60005", seen);
    let at = (seen / 2).to_string();
    document(&["state", "--json", "--at", &at], &dir);
    document(
        &["diff", "--json", "--from", &at, "--to", &seen.to_string()],
        &dir,
    );
    for path in before.keys() {
        let ending = path.extension().and_then(|it| it.to_str());
        if matches!(ending, Some("log" | "checkpoint")) {
            let dumped = kraftd_reads(&["dump", "--verify"], path);
            assert_eq!(dumped.code, Some(0), "{dumped:?}");
        }
    }
    let after = file_states(&dir);
    assert_eq!(
        after.keys().collect::<Vec<_>>(),
        before.keys().collect::<Vec<_>>()
    );
    for (path, was) in &before {
        assert!(&after[path] == was, "{} has changed", path.display());
    }
    cluster.go_on(CONTROLLER);

    // Continues until Java has deleted the start of the log, and a little longer.
    let mut removed = 0;
    until("old segments are deleted", Duration::from_secs(150), || {
        if removed == 0 {
            cluster.check_retention();
        }
        seen = read_all(&dir, "60005", seen);
        removed += usize::from(first_segment(&cluster) > 0);
        removed == 10
    });

    // Java still has its lock and continues to work.
    let refused = run(kraftd().arg(cluster.config(CONTROLLER)));
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(refused.err.contains(".lock"), "{refused:?}");
    alter(&mut cluster, 61_000);
    read_all(&dir, "61000", seen);
    assert_eq!(complaints(&cluster[CONTROLLER]), at_start);
    cluster.stop(CONTROLLER);
    let checked = document(&["fsck", "--json"], &dir);
    assert_eq!(checked["inUse"], false, "{checked}");
    assert_eq!(shown(&dir).0, "61000");
}
