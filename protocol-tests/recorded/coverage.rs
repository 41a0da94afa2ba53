//! The recorded directories have every record of every release, and are small.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use kraftd_core::records::{ControlRecord, Record, VersionedRecord};
use kraftd_harness::fixture::{batches, files, metadata_folders};
use kraftd_test_support::fixtures;
use kraftd_test_support::recording::RELEASES;

/// Control records in metadata logs and checkpoints.
const CONTROL: [&str; 5] = [
    "LeaderChange",
    "SnapshotHeader",
    "SnapshotFooter",
    "KRaftVersion",
    "KRaftVoters",
];

/// The maximum size of one recorded directory.
const DIRECTORY_BYTES_MAX: u64 = 1_000_000;

/// The newest version of a record that a release writes; `None` if it never writes the record.
fn newest_version(release: &str, record: &str) -> Option<i16> {
    let release = RELEASES.iter().position(|it| *it == release).unwrap();
    let is_written = match record {
        // Only written at metadata versions that 4.0 dropped, or for ZooKeeper.
        "FENCE_BROKER_RECORD" | "UNFENCE_BROKER_RECORD" | "ZK_MIGRATION_STATE_RECORD" => {
            release == 0
        }
        // Added in 4.0.
        "CLEAR_ELR_RECORD" => release > 0,
        // Added in 4.4.
        "UNREGISTER_CONTROLLER_RECORD" => release == 5,
        _ => true,
    };
    let versions = match record {
        "REGISTER_BROKER_RECORD" => [3, 3, 3, 3, 4, 4],
        "PARTITION_RECORD" | "PARTITION_CHANGE_RECORD" => [1, 2, 2, 2, 2, 2],
        "BROKER_REGISTRATION_CHANGE_RECORD" => [2, 2, 2, 2, 3, 3],
        _ => [0; 6],
    };
    is_written.then_some(versions[release])
}

/// The names of all recorded records of a release, with their versions.
fn recorded_versions(release: &str) -> BTreeMap<String, BTreeSet<i16>> {
    let mut found: BTreeMap<String, BTreeSet<i16>> = BTreeMap::new();
    let folders = ["formatted", "lived", "full", "old-levels"];
    let files = folders.map(|it| files(&fixtures().join(release).join(it)));
    for path in files.concat() {
        let extension = path.extension().and_then(|extension| extension.to_str());
        if !matches!(extension, Some("log" | "checkpoint")) {
            continue;
        }
        for batch in batches(&path) {
            for raw in batch.records().map(Result::unwrap) {
                let (name, version) = if batch.is_control() {
                    let record = ControlRecord::decode(raw.key.as_ref(), raw.value.as_ref());
                    let record = record.unwrap();
                    (record.name().to_owned(), record.version())
                } else {
                    let record = VersionedRecord::decode(&raw.value.unwrap()).unwrap();
                    (record.record.name().to_owned(), record.version)
                };
                found.entry(name).or_default().insert(version);
            }
        }
    }
    found
}

#[test]
fn every_record_of_every_release_is_recorded_and_in_the_readme() {
    let found = RELEASES.map(recorded_versions);
    let mut table = format!("| record | {} |\n", RELEASES.join(" | "));
    table += &format!("|---{}|\n", "|---".repeat(RELEASES.len()));
    let mut wrong = Vec::new();
    let types = Record::TYPES.iter().map(|known| known.name);
    for name in types.chain(CONTROL) {
        table += &format!("| {name} |");
        for (release, found) in RELEASES.iter().zip(&found) {
            let versions = found.get(name).cloned().unwrap_or_default();
            let texts: Vec<String> = versions.iter().map(ToString::to_string).collect();
            let text = texts.join(" ");
            table += &format!(" {} |", if text.is_empty() { "-" } else { &text });
            if versions.last().copied() != newest_version(release, name) {
                wrong.push(format!("{release}: {name}, versions {versions:?}"));
            }
        }
        table += "\n";
    }
    assert_eq!(wrong, Vec::<String>::new(), "\n{table}");
    let readme = fs::read_to_string(fixtures().join("README.md")).unwrap();
    assert!(readme.contains(&table), "expected in the README:\n{table}");
}

#[test]
fn recorded_directories_are_small() {
    for folder in metadata_folders(&["lived", "full"]) {
        let directory = folder.parent().unwrap();
        let sizes = files(directory).into_iter();
        let bytes: u64 = sizes.map(|path| fs::metadata(path).unwrap().len()).sum();
        let name = directory.display();
        assert!(bytes <= DIRECTORY_BYTES_MAX, "{name}: {bytes} bytes");
    }
}
