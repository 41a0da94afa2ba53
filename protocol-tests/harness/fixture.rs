//! The recorded files in `fixtures/`: their readers, and checks of what they cover.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::{ControlRecord, Record, VersionedRecord};
use kraftd_core::types::Offset;

/// The recorded releases.
pub(crate) const RELEASES: [&str; 6] = ["3.9.2", "4.0.2", "4.1.2", "4.2.1", "4.3.1", "4.4.0"];

/// The first segment of the log in a log directory.
pub(crate) const LOG: &str = "__cluster_metadata-0/00000000000000000000.log";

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

/// The folder of all fixtures.
pub(crate) fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures")
}

/// All files below a folder, sorted; none if it does not exist.
pub(crate) fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// The directories of metadata partitions in these folders of all releases.
pub(crate) fn metadata_folders(folders: &[&str]) -> BTreeSet<PathBuf> {
    let mut found = BTreeSet::new();
    for release in RELEASES {
        for folder in folders {
            let files = files(&fixtures().join(release).join(folder)).into_iter();
            found.extend(files.filter_map(|path| path.parent().map(Path::to_owned)));
        }
    }
    found.retain(|path| path.ends_with("__cluster_metadata-0"));
    found
}

/// The batches of a log segment or checkpoint, with valid checksums and nothing after them.
pub(crate) fn batches(path: &Path) -> Vec<Batch> {
    let mut bytes = Bytes::from(fs::read(path).unwrap());
    let mut batches = Vec::new();
    let name = path.display().to_string();
    while let Some(batch) = Batch::take_from(&mut bytes).expect(&name) {
        batch.verify_crc().expect(&name);
        batches.push(batch);
    }
    assert!(bytes.is_empty(), "{}: more bytes", path.display());
    batches
}

/// The metadata records of a log segment or checkpoint, without control records.
pub(crate) fn metadata_records(path: &Path) -> Vec<(Offset, VersionedRecord)> {
    let mut records = Vec::new();
    for batch in batches(path).iter().filter(|batch| !batch.is_control()) {
        for record in batch.records().map(Result::unwrap) {
            let value = record.value.expect("a metadata record has a value");
            records.push((record.offset, VersionedRecord::decode(&value).unwrap()));
        }
    }
    records
}

/// The cells of a tab-separated table of the newest release, without comments.
pub(crate) fn lines(table: &str) -> Vec<Vec<String>> {
    let path = fixtures().join("4.4.0").join(table);
    let text = fs::read_to_string(&path).unwrap();
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines
        .map(|line| line.split('\t').map(str::to_owned).collect())
        .collect()
}

/// Decodes hexadecimal digits.
pub(crate) fn unhex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
        .collect()
}

/// A recorded request with the response of Java's controller.
pub(crate) struct Exchange {
    pub(crate) case: String,
    pub(crate) api: String,
    pub(crate) version: i16,
    pub(crate) response_json: String,
    pub(crate) request: Bytes,
    pub(crate) response: Bytes,
}

/// The settings of the recorded controller, in addition to the default ones.
pub(crate) fn settings_of(table: &str) -> Vec<String> {
    let path = fixtures().join("4.4.0/answers").join(table);
    let text = fs::read_to_string(path).unwrap();
    let settings = text
        .lines()
        .filter_map(|line| line.strip_prefix("# config: "));
    settings.map(str::to_owned).collect()
}

/// The exchanges in a table, except those where Java closed the connection.
pub(crate) fn exchanges(table: &str) -> Vec<Exchange> {
    let rows = lines(&format!("answers/{table}")).into_iter();
    rows.filter(|cells| cells[4] != "closed")
        .map(|cells| Exchange {
            case: cells[0].clone(),
            api: cells[1].clone(),
            version: cells[2].parse().unwrap(),
            response_json: cells[4].clone(),
            request: unhex(&cells[5]).into(),
            response: unhex(&cells[6]).into(),
        })
        .collect()
}

/// Copies a folder with everything below it.
pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        match path.is_dir() {
            true => copy(&path, &target),
            false => drop(fs::copy(&path, &target).unwrap()),
        }
    }
}

/// Every file below a folder with its bytes.
pub(crate) fn content(folder: impl AsRef<Path>) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = files(folder.as_ref()).into_iter();
    files
        .map(|it| (it.clone(), fs::read(it).unwrap()))
        .collect()
}

/// Changes the bytes of a file.
pub(crate) fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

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
