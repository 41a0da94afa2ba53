//! `kraftd fsck` as a process: exit codes, and memory use with wrong sizes in files.

use std::fs;

use kraftd_harness::fixture::edit;
use kraftd_harness::process::run;

use crate::setup::node::Node;
use crate::setup::program::kraftd_after;

/// The second batch of the log.
const BATCH: std::ops::Range<usize> = 174..504;
const HEADER: usize = 61;

/// The address space of the process, including program and libraries.
const MEMORY_KIB: u32 = 256 << 10;

/// Exit code and stdout of `kraftd fsck ARGUMENTS` with limited memory.
fn fsck(arguments: &[&str]) -> (Option<i32>, String) {
    let limit = format!("ulimit -v {MEMORY_KIB}");
    let ended = run(kraftd_after(&limit, &["fsck"]).args(arguments));
    assert!(!ended.out.is_empty() || !ended.err.is_empty());
    (ended.code, ended.out)
}

#[test]
fn exit_code_shows_findings() {
    let node = Node::lived("dynamic-killed");
    let path = node.root();
    let (code, text) = fsck(&[path]);
    assert_eq!(code, Some(0), "{text}");
    assert!(
        node.path(".lock").exists(),
        "the lock file of the killed process is kept"
    );
    edit(&node.log(), |bytes| bytes.truncate(bytes.len() - 1));
    let (code, text) = fsck(&[path, "--json"]);
    assert_eq!(code, Some(2), "{text}");
    assert!(text.contains("\"verdict\":\"torn\""), "{text}");
    let absent = node.path("absent");
    assert_eq!(fsck(&[absent.to_str().unwrap()]).0, Some(1));
    assert_eq!(fsck(&["--what"]).0, Some(2));
}

/// Compose files often set one, and Java accepts it.
#[test]
fn readable_cluster_id_is_no_finding() {
    let node = Node::lived("dynamic-killed");
    let meta = node.path("meta.properties");
    let text = fs::read_to_string(&meta).unwrap();
    let line = text.lines().find(|it| it.starts_with("cluster.id="));
    let text = text.replace(line.unwrap(), "cluster.id=kafka-cluster-01");
    fs::write(&meta, text).unwrap();
    let (code, text) = fsck(&[node.root()]);
    assert_eq!(code, Some(0), "{text}");
}

/// Updates the checksum of a batch.
fn sign(batch: &mut [u8]) {
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

#[test]
fn wrong_sizes_do_not_allocate_memory() {
    let node = Node::lived("dynamic-killed");
    let (path, log) = (node.root(), node.log());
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
