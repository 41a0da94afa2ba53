//! Logs with unreadable records, and with batches of the maximum size. An unreadable record is
//! never skipped: dump, state, fsck and start report its file, offset and the position of its
//! batch.

use std::fs;
use std::path::Path;

use kraftd_core::records::batch::{BATCH_BYTES_MAX, BatchBuilder};
use kraftd_core::records::{ConfigRecord, FeatureLevelRecord, Record};
use kraftd_harness::fixture::{batches, content, edit};

use crate::setup::node::{CLUSTER, Node};
use crate::setup::program::output;

/// An invalid value of a record, and the reported error.
const UNREADABLE: [(&[u8], &str); 3] = [
    (&[1, 99, 0, 0], "unknown metadata record type 99"),
    (&[1, 2, 77, 0], "TOPIC_RECORD has no version 77"),
    (&[1, 2, 0], "the bytes end inside a field"),
];

/// Appends a batch to a log. Returns its first offset and its position.
fn append(log: &Path, fill: impl FnOnce(&mut BatchBuilder)) -> (i64, usize) {
    let last = batches(log).pop().unwrap();
    let mut builder = BatchBuilder::data(last.end_offset(), last.epoch(), last.max_timestamp());
    fill(&mut builder);
    let bytes = fs::read(log).unwrap();
    fs::write(log, [&bytes, builder.build().bytes().as_ref()].concat()).unwrap();
    (last.end_offset().0, bytes.len())
}

#[test]
fn unreadable_record_reported_with_file_offset_and_position() {
    for (value, why) in UNREADABLE {
        let node = Node::lived("dynamic-killed");
        let (path, log) = (node.root(), node.log());
        let (offset, position) = append(&log, |batch| batch.push(None, Some(value)));
        for words in [
            &["dump", path][..],
            &["state", path],
            &["fsck", path],
            &["start", &node.config],
        ] {
            let ended = output(words);
            ended.assert(if words[0] == "fsck" { 2 } else { 1 }, "");
            let text = ended.out + &ended.err;
            let sentence = text.lines().find(|line| {
                let file = line.contains(log.to_str().unwrap());
                let at = line.contains(&format!("offset {offset}"));
                let byte = line.contains(&format!("at byte {position}"));
                file && at && byte && line.contains(why)
            });
            assert!(sentence.is_some(), "{words:?}: {text}");
            assert!(!text.contains("panicked"), "{words:?}: {text}");
            let advice =
                format!("the metadata log in {path} is damaged or belongs to another cluster");
            let has_advice = text.contains(&advice) && text.contains("move the directory away");
            assert_eq!(has_advice, words[0] == "start", "{words:?}: {text}");
        }
        // The state before the record remains readable.
        let before = (offset - 1).to_string();
        output(&["state", path, "--at", &before]).assert(0, "");
    }
}

/// Starts twice. The first start may add kraftd's own files, but changes neither log nor vote.
fn assert_refused_without_change(node: &Node, why: &str) {
    let start = || {
        output(&["start", &node.config]).assert(1, why);
        content(node.root())
    };
    let (before, first, second) = (content(node.root()), start(), start());
    for (path, bytes) in &first {
        let is_state =
            path.ends_with("quorum-state") || path.extension().is_some_and(|it| it == "log");
        let is_unchanged = bytes.is_empty() || before.get(path) == Some(bytes);
        assert!(!is_state || is_unchanged, "{path:?}");
    }
    // A node that halts may exit before it has deleted its lock file.
    for (path, bytes) in second.iter().filter(|it| !it.0.ends_with(".lock")) {
        assert!(first.get(path) == Some(bytes), "{path:?}");
    }
}

#[test]
fn unsupported_metadata_version_refused_before_any_write() {
    const UNSTABLE: &str = "unstable.feature.versions.enable=true";
    for (feature_level, why) in [(34, UNSTABLE), (99, "metadata.version is 99")] {
        let node = Node::lived("dynamic-killed");
        let record = FeatureLevelRecord {
            name: "metadata.version".into(),
            feature_level,
            ..FeatureLevelRecord::default()
        };
        let value = Record::from(record).at(0).encode().unwrap();
        append(&node.log(), |batch| batch.push(None, Some(&value)));
        assert_refused_without_change(&node, why);
    }
    // The level in the records of `format`.
    let node = Node::new();
    node.configure(UNSTABLE);
    node.format(CLUSTER, &["--standalone"]).assert(0, "");
    node.configure("");
    assert_refused_without_change(&node, UNSTABLE);
}

#[test]
fn batch_of_maximum_size_dumped_loaded_and_verified() {
    let node = Node::lived("dynamic-killed");
    let (path, log) = (node.root(), node.log());
    let mut count = 0;
    let (offset, position) = append(&log, |batch| {
        loop {
            let record = ConfigRecord {
                resource_type: 4,
                resource_name: "2".into(),
                name: format!("key.{count}"),
                value: Some("x".repeat(10_000)),
                ..ConfigRecord::default()
            };
            let value = Record::from(record).at(0).encode().unwrap();
            if batch.size_with(None, Some(value.len())) > BATCH_BYTES_MAX {
                break;
            }
            batch.push(None, Some(&value));
            count += 1;
        }
    });
    let size = fs::metadata(&log).unwrap().len() - position as u64;
    assert!(size > BATCH_BYTES_MAX as u64 - 11_000, "{size}");
    let stdout = |words: &[&str]| output(words).assert(0, "").out.clone();
    let state = [
        "state",
        path,
        "configs/BROKER:2",
        "--json",
        "--show-secrets",
    ];
    assert_eq!(stdout(&state).matches("\"key.").count(), count);
    let offsets = format!("{offset}..");
    let dump = ["dump", log.to_str().unwrap(), "--offsets", &offsets];
    assert_eq!(stdout(&dump).matches("CONFIG_RECORD").count(), count);
    stdout(&["fsck", path]);
    // Cuts the batch, as a crash does.
    edit(&log, |bytes| bytes.truncate(bytes.len() - 1));
    let checked = output(&["fsck", path, "--json"]);
    let text = &checked.assert(2, "").out;
    let wanted = format!("\"position\":{position}");
    assert!(
        text.contains("\"verdict\":\"torn\"") && text.contains(&wanted),
        "{text}"
    );
}

#[test]
fn only_the_diagnosis_continues_past_a_newer_level() {
    let node = Node::lived("dynamic-killed");
    let record = FeatureLevelRecord {
        name: "metadata.version".into(),
        feature_level: 99,
        ..FeatureLevelRecord::default()
    };
    let value = Record::from(record).at(0).encode().unwrap();
    append(&node.log(), |batch| batch.push(None, Some(&value)));
    for (command, words) in [
        ("status", "[newer-kafka]"),
        ("fsck", ": newer, 1 finding"),
        ("state", "is newer than this release"),
    ] {
        let ended = output(&[command, node.root()]);
        assert_eq!(ended.code == Some(1), command == "state", "{ended:?}");
        let text = ended.out + &ended.err;
        assert!(
            text.contains(words) && !text.contains("`kraftd fsck`"),
            "{text}"
        );
    }
}
