//! Findings in valid and damaged directories of Java.

mod flips;
mod report;
mod table;

use std::fs;
use std::path::{Path, PathBuf};

use kraftd_core::disk::Command;
use kraftd_core::types::NodeId;
use tempfile::TempDir;

use super::*;
use crate::directory::{self, DirectoryOptions, PARTITION_DIR};
use crate::formats::commit_file::{self, COMMIT_FILE};
use crate::formats::epoch_checkpoint::{self, EPOCH_CHECKPOINT_FILE};
use crate::tests::{contents, copy, fixture};
use crate::verify::metadata::Metadata;

fn report(path: &Path) -> Report {
    verify::<Metadata>(path, &mut |_, _| ()).unwrap()
}

fn partition(root: &Path) -> PathBuf {
    root.join(PARTITION_DIR)
}

fn log_of(root: &Path) -> PathBuf {
    partition(root).join("00000000000000000000.log")
}

/// The findings without notes.
fn findings(report: &Report) -> Vec<&Finding> {
    let all = report.findings.iter();
    all.filter(|it| it.severity > Severity::Note).collect()
}

fn shown(report: &Report) -> String {
    let rows = report.findings.iter();
    rows.map(|it| format!("{:?} {} {} {}\n", it.severity, it.check, it.what, it.advice))
        .collect()
}

/// The finding for which a start refuses the directory.
fn refusal(report: &Report) -> Option<&Finding> {
    let mut findings = report.findings.iter();
    findings.find(|finding| finding.refusal.is_some())
}

/// Starts node 1 on the directory, and stops it after `meanwhile`.
fn start_and(root: &Path, meanwhile: impl FnOnce()) -> std::result::Result<(), StorageFault> {
    let options = DirectoryOptions {
        node_id: NodeId(1),
        log_dirs: vec![root.to_path_buf()],
        metadata_log_dir: root.to_path_buf(),
        config_file: None,
        segment_bytes: 1 << 30,
        segment_ms: 1 << 40,
        snapshot_delete_delay_ms: 60_000,
        repair: Default::default(),
    };
    let opened = directory::open(&options, |_| ())?;
    meanwhile();
    opened.disk.submit(Command::Close);
    opened.disk.join();
    Ok(())
}

fn start(root: &Path) -> std::result::Result<(), StorageFault> {
    start_and(root, || ())
}

/// Changes the bytes of a file, which can be read-only.
fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::remove_file(path).unwrap();
    fs::write(path, bytes).unwrap();
}

/// The recorded log directories of all releases.
fn recorded() -> Vec<String> {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fixtures");
    let (mut found, mut waiting) = (Vec::new(), vec![fixtures.clone()]);
    while let Some(path) = waiting.pop() {
        if path.join(META_PROPERTIES_FILE).is_file() {
            let name = path.strip_prefix(&fixtures).unwrap();
            found.push(name.to_str().unwrap().to_owned());
            continue;
        }
        for entry in fs::read_dir(&path).unwrap() {
            waiting.extend(Some(entry.unwrap().path()).filter(|path| path.is_dir()));
        }
    }
    found.sort();
    found
}
