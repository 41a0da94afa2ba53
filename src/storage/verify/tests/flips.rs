//! Flips and cuts every byte of a small directory.

use bytes::Bytes;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, OffsetAndEpoch};

use super::*;
use crate::formats::commit_file::{CommitFile, CommitMark};

/// One bit, the sign, all bits.
const MASKS: [u8; 3] = [0x01, 0x80, 0xff];

/// The size of a batch header.
const HEADER: usize = 61;

/// A directory of Java with the first batches of its log, and then two of the next epoch.
struct Small {
    dir: TempDir,
    log: PathBuf,
    good: Vec<u8>,
    /// Position and base offset of each batch.
    starts: Vec<(usize, Offset)>,
    end: Offset,
}

fn batches(bytes: &[u8]) -> Vec<Batch> {
    let mut rest = Bytes::copy_from_slice(bytes);
    let mut found = Vec::new();
    while let Some(batch) = Batch::take_from(&mut rest).unwrap() {
        found.push(batch);
    }
    found
}

impl Small {
    fn new(name: &str, first: usize) -> Self {
        let dir = fixture(name);
        let inner = partition(dir.path());
        for entry in fs::read_dir(&inner).unwrap() {
            let path = entry.unwrap().path();
            let file = path.file_name().unwrap().to_str().unwrap();
            let is_first = file.starts_with("00000000000000000000");
            let is_index = file.ends_with("index");
            if file.starts_with('0') && (!is_first || is_index) {
                fs::remove_file(&path).unwrap();
            }
        }
        let log = log_of(dir.path());
        let all = batches(&fs::read(&log).unwrap());
        let second = all.iter().position(|batch| batch.epoch().0 == 2).unwrap();
        let mut small = Self {
            dir,
            log,
            good: Vec::new(),
            starts: Vec::new(),
            end: Offset::ZERO,
        };
        for batch in all[..first].iter().chain(&all[second..second + 2]) {
            small.starts.push((small.good.len(), small.end));
            // The checksum does not cover the base offset.
            small.good.extend_from_slice(&small.end.0.to_be_bytes());
            small.good.extend_from_slice(&batch.bytes()[8..]);
            small.end = small.end.plus(i64::from(batch.count()));
        }
        fs::write(&small.log, &small.good).unwrap();
        let epochs = format!("0\n2\n1 0\n2 {}\n", small.starts[first].1);
        fs::write(inner.join(EPOCH_CHECKPOINT_FILE), epochs).unwrap();
        small
    }

    fn root(&self) -> &Path {
        self.dir.path()
    }

    /// The batch that the byte at `at` is in.
    fn batch_at(&self, at: usize) -> usize {
        self.starts.partition_point(|(start, _)| *start <= at) - 1
    }

    fn commit(&self, offset: Offset) {
        let meta = MetaProperties::read(&self.root().join(META_PROPERTIES_FILE));
        let commit = OffsetAndEpoch {
            offset,
            epoch: Epoch(2),
        };
        let mark = CommitMark {
            sequence: 1,
            cluster_id: meta.unwrap().unwrap().cluster_id.unwrap(),
            commit,
        };
        CommitFile::open(&partition(self.root()).join(COMMIT_FILE), mark).unwrap();
    }

    /// The worst severity, and the positions of its findings about the log.
    fn found(&self, report: &Report, why: &str) -> (Severity, Vec<u64>) {
        let worst = report.verdict();
        let positions = findings(report)
            .into_iter()
            .filter(|it| it.path == self.log && it.severity == worst)
            .filter_map(|it| {
                assert!(
                    it.what.contains(self.log.to_str().unwrap()),
                    "{why}: {}",
                    it.what
                );
                assert!(!it.advice.is_empty() && !it.what.contains('\n'), "{why}");
                it.position
            });
        (worst, positions.collect())
    }
}

/// Whether a flip in the last batch looks like a torn write: the bytes are then no valid batch. A
/// batch with another base offset or epoch is valid.
fn looks_torn(small: &Small, at: usize, value: u8) -> bool {
    let (start, _) = small.starts[small.starts.len() - 1];
    match at - start {
        // A negative value makes the header invalid.
        0 | 12 => value >= 0x80,
        1..8 | 13..16 => false,
        _ => true,
    }
}

#[test]
fn flipped_byte_in_log_is_damage_or_torn_tail() {
    for (name, first) in [
        ("4.4.0/lived/dynamic-stopped", 3),
        ("3.9.2/lived/static-stopped", 4),
    ] {
        let small = Small::new(name, first);
        assert_eq!(
            report(small.root()).verdict(),
            Severity::Note,
            "{}",
            shown(&report(small.root()))
        );
        for at in 0..small.good.len() {
            let batch = small.batch_at(at);
            let start = small.starts[batch].0;
            // After the header, one mask for each byte.
            let masks = match at - start {
                0..HEADER => &MASKS[..],
                other => &MASKS[other % 3..=other % 3],
            };
            for mask in masks {
                check_flip(&small, (at, *mask), (batch, start as u64));
            }
        }
    }
}

/// Checks one flipped byte.
fn check_flip(small: &Small, (at, mask): (usize, u8), (batch, start): (usize, u64)) {
    let mut bytes = small.good.clone();
    bytes[at] ^= mask;
    fs::write(&small.log, &bytes).unwrap();
    let report = report(small.root());
    let inside = at as u64 - start;
    let why = format!(
        "byte {at} ^ {mask:#x}, {inside} of batch {batch}\n{}",
        shown(&report)
    );
    let (worst, positions) = small.found(&report, &why);
    let refusal = refusal(&report).and_then(|finding| finding.refusal);
    let is_last = batch + 1 == small.starts.len();
    if is_last && looks_torn(small, at, bytes[at]) {
        assert_eq!(
            (worst, &positions[..]),
            (Severity::Torn, &[start][..]),
            "{why}"
        );
        assert_eq!(refusal, None, "{why}");
        return;
    }
    // Only the second batch contradicts the epoch of the first one, and only quorum-state that of
    // the last one.
    let is_epoch = (12..16).contains(&inside);
    let second = small.starts.get(batch + 1).map(|(start, _)| *start as u64);
    let is_found = positions.contains(&start)
        || is_epoch && second.is_some_and(|second| positions.contains(&second));
    let by_vote = is_last && is_epoch && why.contains("the epoch in the log is damaged");
    assert!(worst == Severity::Rot && is_found || by_vote, "{why}");
    assert_eq!(refusal, Some(FaultKind::Damaged), "{why}");
}

#[test]
fn truncated_log_is_torn_unless_more_was_committed() {
    let small = Small::new("4.4.0/lived/dynamic-stopped", 3);
    for committed in [false, true] {
        if committed {
            small.commit(small.end);
        }
        for cut in 0..small.good.len() {
            fs::write(&small.log, &small.good[..cut]).unwrap();
            let report = report(small.root());
            let (start, offset) = small.starts[small.batch_at(cut)];
            let whole = start == cut;
            let why = format!("cut at {cut}, committed: {committed}\n{}", shown(&report));
            let (worst, positions) = small.found(&report, &why);
            let refusal = refusal(&report);
            if committed {
                assert_eq!(
                    (worst, &positions[..]),
                    (Severity::Rot, &[start as u64][..]),
                    "{why}"
                );
                let what = &refusal.expect(&why).what;
                assert!(what.contains("was committed"), "{what}");
            } else if whole && cut >= small.starts[3].0 {
                // Nothing shows that there was more.
                assert_eq!(worst, Severity::Note, "{why}");
                assert_eq!(refusal, None, "{why}");
            } else if whole && cut > 0 {
                // The list of epochs has another one.
                assert_eq!(worst, Severity::Wrong, "{why}");
                assert_eq!(refusal, None, "{why}");
            } else if cut < small.starts[1].0 {
                // Only the list of epochs shows that there was more.
                assert_eq!((worst, &positions[..]), (Severity::Rot, &[0][..]), "{why}");
                assert!(refusal.is_some(), "{why}");
            } else {
                assert_eq!(
                    (worst, &positions[..]),
                    (Severity::Torn, &[start as u64][..]),
                    "{why}"
                );
                assert!(findings(&report)[0].offset == Some(offset), "{why}");
                assert_eq!(refusal, None, "{why}");
            }
        }
    }
}

#[test]
fn flipped_committed_byte_is_damage() {
    let small = Small::new("4.4.0/lived/dynamic-stopped", 3);
    small.commit(small.end);
    let (last, _) = small.starts[small.starts.len() - 1];
    for at in last..small.good.len() {
        let mut bytes = small.good.clone();
        bytes[at] ^= 0x10;
        fs::write(&small.log, &bytes).unwrap();
        let report = report(small.root());
        let why = format!("byte {at}\n{}", shown(&report));
        let (worst, positions) = small.found(&report, &why);
        let is_epoch = (12..16).contains(&(at - last));
        assert!(
            worst == Severity::Rot && (is_epoch || positions == [last as u64]),
            "{why}"
        );
        assert!(refusal(&report).is_some(), "{why}");
    }
}

/// Flips and cuts a file at every byte. Returns the changes without a finding.
fn unnoticed(root: &Path, path: &Path) -> Vec<(usize, Vec<u8>)> {
    let good = fs::read(path).unwrap();
    let mut found = Vec::new();
    let mut check = |at: usize, bytes: Vec<u8>| {
        fs::remove_file(path).unwrap();
        fs::write(path, &bytes).unwrap();
        let report = report(root);
        let mut all = report.findings.iter();
        assert!(all.all(|finding| !finding.message().contains('\n')));
        match report.verdict() {
            Severity::Note => found.push((at, bytes)),
            _ => assert!(
                findings(&report)
                    .iter()
                    .any(|it| it.path == path || it.what.contains(path.to_str().unwrap())),
                "byte {at} of {}\n{}",
                path.display(),
                shown(&report)
            ),
        }
    };
    for at in 0..good.len() {
        for mask in MASKS {
            let mut bytes = good.clone();
            bytes[at] ^= mask;
            check(at, bytes);
        }
        check(at, good[..at].to_vec());
    }
    fs::write(path, good).unwrap();
    found
}

#[test]
fn flipped_byte_in_checkpoint_is_found() {
    let small = Small::new("4.4.0/lived/dynamic-stopped", 3);
    let zero = partition(small.root()).join("00000000000000000000-0000000000.checkpoint");
    assert!(fs::metadata(&zero).unwrap().len() < 600);
    let missed = unnoticed(small.root(), &zero);
    assert!(
        missed.is_empty(),
        "{:?}",
        missed.iter().map(|(at, _)| at).collect::<Vec<_>>()
    );
}

#[test]
fn flipped_byte_in_quorum_state_is_found_or_harmless() {
    for name in ["4.4.0/lived/dynamic-stopped", "3.9.2/lived/static-stopped"] {
        let small = Small::new(name, 3);
        let path = partition(small.root()).join("quorum-state");
        let good = crate::formats::quorum_state::read(&path).unwrap().unwrap();
        for (at, bytes) in unnoticed(small.root(), &path) {
            fs::write(&path, &bytes).unwrap();
            let read = crate::formats::quorum_state::read(&path).unwrap().unwrap();
            // A later epoch costs an election; other voters are ignored.
            let harmless =
                read.epoch > good.epoch || read.voted != good.voted || read.voters != good.voters;
            assert!(
                harmless,
                "{name}: byte {at}: {}",
                String::from_utf8_lossy(&bytes)
            );
            assert_eq!(
                (read.epoch >= good.epoch, read.kraft_version),
                (true, good.kraft_version)
            );
        }
    }
}

#[test]
fn flipped_byte_in_meta_properties_is_found() {
    let small = Small::new("4.4.0/lived/dynamic-stopped", 3);
    small.commit(small.end);
    let path = small.root().join(META_PROPERTIES_FILE);
    let good = MetaProperties::read(&path).unwrap().unwrap();
    for (at, bytes) in unnoticed(small.root(), &path) {
        fs::write(&path, &bytes).unwrap();
        let read = MetaProperties::read(&path).unwrap().unwrap();
        // Comments, spaces and line ends may change.
        assert_eq!(read, good, "byte {at}: {}", String::from_utf8_lossy(&bytes));
    }
}

#[test]
fn flipped_byte_in_other_files_is_found_or_harmless() {
    let small = Small::new("4.4.0/lived/dynamic-stopped", 3);
    small.commit(small.end);
    let inner = partition(small.root());
    let epochs = inner.join(EPOCH_CHECKPOINT_FILE);
    let good = epoch_checkpoint::read(&epochs).unwrap();
    for (at, bytes) in unnoticed(small.root(), &epochs) {
        fs::write(&epochs, &bytes).unwrap();
        let read = epoch_checkpoint::read(&epochs).unwrap();
        assert_eq!(
            read,
            good,
            "byte {at}: {:?}",
            String::from_utf8_lossy(&bytes)
        );
    }
    // A line end may change.
    let metadata = inner.join("partition.metadata");
    for (at, bytes) in unnoticed(small.root(), &metadata) {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        assert!(
            crate::formats::partition_metadata::check(&metadata).unwrap(),
            "byte {at}: {text:?}"
        );
    }
    // One of the two slots may be damaged.
    let mark = inner.join(COMMIT_FILE);
    for (at, bytes) in unnoticed(small.root(), &mark) {
        fs::write(&mark, &bytes).unwrap();
        let read = commit_file::read(&mark).unwrap();
        assert_eq!(read.unwrap().commit.offset, small.end, "byte {at}");
    }
}
