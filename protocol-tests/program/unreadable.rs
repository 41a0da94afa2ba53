//! Logs with unreadable records, and with batches of the maximum size. An unreadable record is
//! never skipped: dump, state, fsck and start report its file, offset and the position of its
//! batch.

use std::fs;
use std::path::Path;
use std::process::Output;

use kraftd::records::batch::{BATCH_BYTES_MAX, BatchBuilder};
use kraftd::records::{ConfigRecord, FeatureLevelRecord, Record};

use crate::harness::controller::CLUSTER;
use crate::harness::fixture::{batches, copy_killed, files, write_config};
use crate::harness::process::{command, run};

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

fn kraftd(words: &[&str]) -> Output {
    run(command(env!("CARGO_BIN_EXE_kraftd")).args(words))
}

#[test]
fn unreadable_record_reported_with_file_offset_and_position() {
    for (value, why) in UNREADABLE {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let config = copy_killed(root);
        let log = root.join("__cluster_metadata-0/00000000000000000000.log");
        let (offset, position) = append(&log, |batch| batch.push(None, Some(value)));
        let path = root.to_str().unwrap();
        for words in [
            &["dump", path][..],
            &["state", path],
            &["fsck", path],
            &["start", config.to_str().unwrap()],
        ] {
            let output = kraftd(words);
            let found = if words[0] == "fsck" { 2 } else { 1 };
            let text = [&output.stdout[..], &output.stderr[..]].concat();
            let text = String::from_utf8(text).unwrap();
            assert_eq!(output.status.code(), Some(found), "{words:?}: {text}");
            let sentence = text.lines().find(|line| {
                let file = line.contains(log.to_str().unwrap());
                let at = line.contains(&format!("offset {offset}"));
                let byte = line.contains(&format!("at byte {position}"));
                file && at && byte && line.contains(why)
            });
            assert!(sentence.is_some(), "{words:?}: {text}");
            assert!(!text.contains("panicked"), "{words:?}: {text}");
            let advice = format!(
                "the log in {} is damaged or of another cluster",
                root.display()
            );
            let has_advice = text.contains(&advice) && text.contains("move it away");
            assert_eq!(has_advice, words[0] == "start", "{words:?}: {text}");
        }
        // The state before the record remains readable.
        let before = (offset - 1).to_string();
        let output = kraftd(&["state", path, "--at", &before]);
        assert!(output.status.success(), "{output:?}");
    }
}

/// Starts twice. The first start may add kraftd's own files, but changes neither log nor vote.
fn assert_refused_without_change(config: &Path, why: &str) {
    let content = || {
        let files = files(config.parent().unwrap()).into_iter();
        Vec::from_iter(files.map(|it| (fs::read(&it).unwrap(), it)))
    };
    let start = || {
        let output = kraftd(&["start", config.to_str().unwrap()]);
        let is_named = String::from_utf8_lossy(&output.stderr).contains(why);
        assert!(output.status.code() == Some(1) && is_named, "{output:?}");
        content()
    };
    let (before, first, second) = (content(), start(), start());
    for file in &first {
        let (bytes, path) = file;
        let is_state =
            path.ends_with("quorum-state") || path.extension().is_some_and(|it| it == "log");
        assert!(
            !is_state || bytes.is_empty() || before.contains(file),
            "{path:?}"
        );
    }
    for file in &second {
        assert!(first.contains(file), "{:?}", file.1);
    }
}

#[test]
fn unsupported_metadata_version_refused_before_any_write() {
    const UNSTABLE: &str = "unstable.feature.versions.enable=true";
    for (feature_level, why) in [(34, UNSTABLE), (99, "metadata.version is 99")] {
        let dir = tempfile::tempdir().unwrap();
        let config = copy_killed(dir.path());
        let record = FeatureLevelRecord {
            name: "metadata.version".into(),
            feature_level,
            ..FeatureLevelRecord::default()
        };
        let value = Record::from(record).at(0).encode().unwrap();
        let log = dir
            .path()
            .join("__cluster_metadata-0/00000000000000000000.log");
        append(&log, |batch| batch.push(None, Some(&value)));
        assert_refused_without_change(&config, why);
    }
    // The level in the records of `format`.
    let dir = tempfile::tempdir().unwrap();
    let config = write_config(dir.path());
    let stable = fs::read_to_string(&config).unwrap();
    fs::write(&config, format!("{stable}\n{UNSTABLE}")).unwrap();
    let formatted = kraftd(&[
        "format",
        "--standalone",
        "-t",
        CLUSTER,
        "-c",
        config.to_str().unwrap(),
    ]);
    assert!(formatted.status.success(), "{formatted:?}");
    fs::write(&config, stable).unwrap();
    assert_refused_without_change(&config, UNSTABLE);
}

#[test]
fn batch_of_maximum_size_dumped_loaded_and_verified() {
    let dir = tempfile::tempdir().unwrap();
    copy_killed(dir.path());
    let log = dir
        .path()
        .join("__cluster_metadata-0/00000000000000000000.log");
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
    let path = dir.path().to_str().unwrap();
    let stdout = |words: &[&str]| {
        let output = kraftd(words);
        assert!(output.status.success(), "{words:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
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
    let bytes = fs::read(&log).unwrap();
    fs::write(&log, &bytes[..bytes.len() - 1]).unwrap();
    let output = kraftd(&["fsck", path, "--json"]);
    assert_eq!(output.status.code(), Some(2));
    let text = String::from_utf8(output.stdout).unwrap();
    let wanted = format!("\"position\":{position}");
    assert!(
        text.contains("\"verdict\":\"torn\"") && text.contains(&wanted),
        "{text}"
    );
}
