//! Reads, copies and changes the recorded files in `fixtures/`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use kraftd_core::records::VersionedRecord;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::Offset;
use kraftd_test_support::recording::RELEASES;
use kraftd_test_support::{fixtures, hex};

/// The first segment of the log in a log directory.
pub const LOG: &str = "__cluster_metadata-0/00000000000000000000.log";

/// All files below a folder, sorted; none if it does not exist.
pub fn files(folder: &Path) -> Vec<PathBuf> {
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
pub fn metadata_folders(folders: &[&str]) -> BTreeSet<PathBuf> {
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
pub fn batches(path: &Path) -> Vec<Batch> {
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
pub fn metadata_records(path: &Path) -> Vec<(Offset, VersionedRecord)> {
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
pub fn lines(table: &str) -> Vec<Vec<String>> {
    let path = fixtures().join("4.4.0").join(table);
    let text = fs::read_to_string(&path).unwrap();
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines
        .map(|line| line.split('\t').map(str::to_owned).collect())
        .collect()
}

/// A recorded request with the response of Java's controller.
pub struct Exchange {
    pub case: String,
    pub api: String,
    pub version: i16,
    pub response_json: String,
    pub request: Bytes,
    pub response: Bytes,
}

/// The settings of the recorded controller, in addition to the default ones.
pub fn settings_of(table: &str) -> Vec<String> {
    let path = fixtures().join("4.4.0/answers").join(table);
    let text = fs::read_to_string(path).unwrap();
    let settings = text
        .lines()
        .filter_map(|line| line.strip_prefix("# config: "));
    settings.map(str::to_owned).collect()
}

/// The exchanges in a table, except those where Java closed the connection.
pub fn exchanges(table: &str) -> Vec<Exchange> {
    let rows = lines(&format!("answers/{table}")).into_iter();
    rows.filter(|cells| cells[4] != "closed")
        .map(|cells| Exchange {
            case: cells[0].clone(),
            api: cells[1].clone(),
            version: cells[2].parse().unwrap(),
            response_json: cells[4].clone(),
            request: hex(&cells[5]).into(),
            response: hex(&cells[6]).into(),
        })
        .collect()
}

/// Copies a folder with everything below it.
pub fn copy(from: &Path, to: &Path) {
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
pub fn content(folder: impl AsRef<Path>) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = files(folder.as_ref()).into_iter();
    files
        .map(|it| (it.clone(), fs::read(it).unwrap()))
        .collect()
}

/// Changes the bytes of a file.
pub fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}
