//! `kraftd fsck` as a process: exit codes, and memory use with wrong sizes in files.

use std::fs;
use std::path::{Path, PathBuf};

use crate::harness::fixture::copy;
use crate::harness::process::{command, run};

const FIXTURE: &str = "fixtures/4.4.0/lived/dynamic-killed";
/// The second batch of the log.
const BATCH: std::ops::Range<usize> = 174..504;
const HEADER: usize = 61;

/// The address space of the process, including program and libraries.
const MEMORY_KIB: u32 = 256 << 10;

fn directory() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    copy(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join(FIXTURE),
        dir.path(),
    );
    let log = dir
        .path()
        .join("__cluster_metadata-0/00000000000000000000.log");
    (dir, log)
}

/// Exit code and stdout of `kraftd fsck ARGUMENTS` with limited memory.
fn fsck(arguments: &[&str]) -> (Option<i32>, String) {
    let limited = format!("ulimit -v {MEMORY_KIB}; exec \"$0\" fsck \"$@\"");
    let mut shell = command("sh");
    shell.args(["-c", &limited, env!("CARGO_BIN_EXE_kraftd")]);
    let output = run(shell.args(arguments));
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(!text.is_empty() || !output.stderr.is_empty());
    (output.status.code(), text)
}

#[test]
fn exit_code_shows_findings() {
    let (dir, log) = directory();
    let path = dir.path().to_str().unwrap();
    let (code, text) = fsck(&[path]);
    assert_eq!(code, Some(0), "{text}");
    assert!(
        dir.path().join(".lock").exists(),
        "the lock file of the killed process is kept"
    );
    let mut bytes = fs::read(&log).unwrap();
    bytes.truncate(bytes.len() - 1);
    fs::write(&log, bytes).unwrap();
    let (code, text) = fsck(&[path, "--json"]);
    assert_eq!(code, Some(2), "{text}");
    assert!(text.contains("\"verdict\":\"torn\""), "{text}");
    let absent = dir.path().join("absent");
    assert_eq!(fsck(&[absent.to_str().unwrap()]).0, Some(1));
    assert_eq!(fsck(&["--what"]).0, Some(2));
}

/// Compose files often set one, and Java accepts it.
#[test]
fn readable_cluster_id_is_no_finding() {
    let (dir, _) = directory();
    let meta = dir.path().join("meta.properties");
    let text = fs::read_to_string(&meta).unwrap();
    let line = text.lines().find(|it| it.starts_with("cluster.id="));
    let text = text.replace(line.unwrap(), "cluster.id=kafka-cluster-01");
    fs::write(&meta, text).unwrap();
    let (code, text) = fsck(&[dir.path().to_str().unwrap()]);
    assert_eq!(code, Some(0), "{text}");
}

/// Updates the checksum of a batch.
fn sign(batch: &mut [u8]) {
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

#[test]
fn wrong_sizes_do_not_allocate_memory() {
    let (dir, log) = directory();
    let good = fs::read(&log).unwrap();
    let mut cases: Vec<(String, Vec<u8>)> = Vec::new();
    for length in [i32::MAX, 64 << 20, (64 << 20) - 12, 1 << 20, -1] {
        let mut bytes = good.clone();
        bytes[BATCH][8..12].copy_from_slice(&length.to_be_bytes());
        cases.push((format!("a batch of {length} bytes"), bytes));
    }
    for count in [i32::MAX, 1 << 30, 1 << 20] {
        let mut bytes = good.clone();
        let batch = &mut bytes[BATCH];
        batch[23..27].copy_from_slice(&(count - 1).to_be_bytes());
        batch[57..61].copy_from_slice(&count.to_be_bytes());
        sign(batch);
        cases.push((format!("a batch of {count} records"), bytes));
    }
    // This covers every length and count in the records.
    for at in (HEADER..BATCH.len() - 5).step_by(3) {
        let mut bytes = good.clone();
        let batch = &mut bytes[BATCH];
        batch[at..at + 5].copy_from_slice(&[0xff, 0xff, 0xff, 0xff, 0x07]);
        sign(batch);
        cases.push((format!("2^31 - 1 at byte {at}"), bytes));
    }
    let path = dir.path().to_str().unwrap();
    let mut found = 0;
    for (case, bytes) in cases {
        fs::write(&log, bytes).unwrap();
        let (code, text) = fsck(&[path]);
        // Some of the bytes are text.
        assert!(matches!(code, Some(0 | 2)), "{case}: {code:?}\n{text}");
        found += usize::from(code == Some(2));
    }
    assert!(found > 80, "only {found} were found");
}
