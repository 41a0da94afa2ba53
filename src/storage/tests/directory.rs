//! Opening valid and invalid log directories.

use std::fs;
use std::path::{Path, PathBuf};

use kraftd_core::disk::Command;
use kraftd_core::raft::ControlRecord;
use kraftd_core::types::ids::is_reserved;
use kraftd_core::types::{NodeId, Offset, Uuid};

use super::{contents, fixture};
use crate::directory::*;
use crate::fault::FaultKind;
use crate::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use crate::fs::lock::DirLock;
use crate::listing::PARTITION_DIR;
use crate::snapshot::bootstrap;

fn options(dirs: &[&Path]) -> DirectoryOptions {
    DirectoryOptions {
        node_id: NodeId(1),
        log_dirs: dirs.iter().map(|dir| dir.to_path_buf()).collect(),
        metadata_log_dir: dirs[0].to_path_buf(),
        config_file: Some("/etc/kafka/controller.properties".into()),
        segment_bytes: 1 << 30,
        segment_ms: 1 << 40,
        snapshot_delete_delay_ms: 60_000,
        repair: Default::default(),
    }
}

fn meta(cluster: &str, node: i32, directory: u128) -> MetaProperties {
    MetaProperties::new(cluster.into(), NodeId(node), Uuid::from_u128(directory))
}

/// Two log directories with these files.
fn two(first: &MetaProperties, second: &MetaProperties) -> (tempfile::TempDir, [PathBuf; 2]) {
    let root = tempfile::tempdir().unwrap();
    let dirs = ["a", "b"].map(|name| root.path().join(name));
    for (dir, meta) in dirs.iter().zip([first, second]) {
        fs::create_dir(dir).unwrap();
        meta.write(&dir.join(META_PROPERTIES_FILE)).unwrap();
        let bootstrap = fixture("4.3.1/formatted/static-voters");
        let bootstrap = bootstrap.path().join(bootstrap::BOOTSTRAP_FILE);
        fs::copy(bootstrap, dir.join(bootstrap::BOOTSTRAP_FILE)).unwrap();
    }
    (root, dirs)
}

/// The start must fail with these words in one line, and must not write anything.
fn refused(options: &DirectoryOptions, kind: FaultKind, words: &[&str]) {
    let before: Vec<_> = options.log_dirs.iter().map(|dir| contents(dir)).collect();
    let fault = open(options, |_| ()).expect_err("must be refused");
    assert_eq!(fault.kind, kind, "{fault}");
    for word in words {
        assert!(
            fault.to_string().contains(word),
            "{word:?} is not in: {fault}"
        );
    }
    assert!(!fault.to_string().contains('\n'), "{fault}");
    let after: Vec<_> = options.log_dirs.iter().map(|dir| contents(dir)).collect();
    assert_eq!(after, before, "something was written");
}

fn close(opened: OpenedDirectories) {
    opened.disk.submit(Command::Close);
    opened.disk.join();
}

#[test]
fn error_of_unformatted_directory_has_format_command() {
    let root = tempfile::tempdir().unwrap();
    let words = [
        "No readable meta.properties files found",
        "kraftd format -t CLUSTER_ID -c /etc/kafka/controller.properties",
        "--standalone",
        "--no-initial-controllers",
    ];
    refused(&options(&[root.path()]), FaultKind::NotFormatted, &words);
}

#[test]
fn file_instead_of_directory_is_refused_with_its_key() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("file");
    fs::write(&file, b"").unwrap();
    let fault = open(&options(&[&file]), |_| ()).expect_err("must be refused");
    assert_eq!(fault.kind, FaultKind::Identity, "{fault}");
    for word in ["log.dirs (or log.dir) points to ", "/file", "kraftd format"] {
        assert!(fault.to_string().contains(word), "{fault}");
    }
    let mut other = options(&[root.path()]);
    other.metadata_log_dir.clone_from(&file);
    let fault = open(&other, |_| ()).expect_err("must be refused");
    assert!(
        fault.to_string().starts_with("metadata.log.dir points to "),
        "{fault}"
    );
}

#[test]
fn every_log_directory_must_be_formatted() {
    let (root, [first, _]) = two(&meta("c", 1, 500), &meta("c", 1, 501));
    let third = root.path().join("third");
    fs::create_dir(&third).unwrap();
    let options = options(&[&first, &third]);
    refused(
        &options,
        FaultKind::NotFormatted,
        &["meta.properties", "third"],
    );
}

#[test]
fn contradicting_meta_properties_are_refused() {
    let good = meta("c", 1, 500);
    for (second, words) in [
        (
            meta("d", 1, 501),
            ["Invalid cluster.id", "Expected c", "read d"],
        ),
        (
            meta("c", 7, 501),
            ["Stored node id 7", "node id 1", "node.id=7"],
        ),
        (meta("c", 1, 500), ["Duplicate directory ID", "/a", "/b"]),
        (meta("c", 1, 42), ["reserved directory ID", "", "/b"]),
        (
            MetaProperties {
                cluster_id: None,
                ..meta("c", 1, 501)
            },
            ["cluster.id was not specified", "/b", ""],
        ),
        (
            MetaProperties {
                node_id: None,
                ..meta("c", 1, 501)
            },
            ["node.id was not specified", "/b", ""],
        ),
    ] {
        let (_root, [first, second]) = two(&good, &second);
        refused(&options(&[&first, &second]), FaultKind::Identity, &words);
    }
}

#[test]
fn volume_of_zookeeper_broker_is_refused_as_such() {
    let words = ["from ZooKeeper mode", "leave it to that broker"];
    let (root, [own, _]) = two(&meta("c", 1, 500), &meta("c", 1, 501));
    let volume = root.path().join("volume");
    fs::create_dir(&volume).unwrap();
    let write = |text| fs::write(volume.join(META_PROPERTIES_FILE), text).unwrap();

    for text in [
        "version=0\nbroker.id=1\ncluster.id=c\n",
        "version=0\nbroker.id=1\n",
        "version=0\nbroker.id=2\ncluster.id=c\n",
    ] {
        write(text);
        refused(&options(&[&volume]), FaultKind::Identity, &words);
    }
    refused(&options(&[&own, &volume]), FaultKind::Identity, &words);

    // A node that has migrated keeps version 0 in its directories.
    for dir in [&own, &volume] {
        let text = "version=0\nbroker.id=1\ncluster.id=c\n";
        fs::write(dir.join(META_PROPERTIES_FILE), text).unwrap();
    }
    close(open(&options(&[&own, &volume]), |_| ()).unwrap());
}

#[test]
fn metadata_in_other_log_directory_is_refused() {
    let (_root, [first, second]) = two(&meta("c", 1, 500), &meta("c", 1, 501));
    fs::create_dir(second.join(PARTITION_DIR)).unwrap();
    refused(
        &options(&[&first, &second]),
        FaultKind::Identity,
        &["metadata.log.dir", "/b/"],
    );
}

#[test]
fn locked_directory_is_refused() {
    let (_root, [first, second]) = two(&meta("c", 1, 500), &meta("c", 1, 501));
    let _lock = DirLock::acquire(&second).unwrap();
    refused(
        &options(&[&first, &second]),
        FaultKind::Locked,
        &[".lock", "/b"],
    );
}

#[test]
fn directory_without_id_gets_one() {
    let first = MetaProperties {
        directory_id: None,
        ..meta("c", 1, 0)
    };
    let (_root, [first, second]) = two(&first, &meta("c", 1, 501));
    let opened = open(&options(&[&first, &second]), |_| ()).unwrap();
    let id = opened.directory_id;
    assert!(!is_reserved(id));
    assert_eq!(opened.log_dirs[1].1, Uuid::from_u128(501));
    close(opened);
    let opened = open(&options(&[&first, &second]), |_| ()).unwrap();
    assert_eq!(opened.directory_id, id);
    close(opened);
}

#[test]
fn damaged_second_directory_is_ignored() {
    let (_root, [first, second]) = two(&meta("c", 1, 500), &meta("c", 1, 501));
    fs::write(second.join(META_PROPERTIES_FILE), "version=9\n").unwrap();
    let opened = open(&options(&[&first, &second]), |_| ()).unwrap();
    assert_eq!(opened.log_dirs.len(), 1);
    close(opened);
    refused(
        &options(&[&second, &first]),
        FaultKind::Unsupported,
        &["'9'", "/b/"],
    );
}

#[test]
fn java_formatted_directories_have_bootstrap_records() {
    for (name, records, voters) in [
        ("3.9.2/formatted/initial-controllers", true, true),
        ("3.9.2/formatted/standalone", true, true),
        ("3.9.2/formatted/static-voters", true, false),
        ("4.4.0/formatted/initial-controllers", true, true),
        ("4.4.0/formatted/no-initial-controllers", true, false),
        ("4.4.0/formatted/standalone", true, true),
        ("4.4.0/formatted/standalone-scram", true, true),
        ("4.4.0/formatted/static-voters", true, false),
        ("4.4.0/formatted/static-voters-3.3", true, false),
    ] {
        let dir = fixture(name);
        let path = dir.path().join(META_PROPERTIES_FILE);
        let node_id = MetaProperties::read(&path)
            .unwrap()
            .unwrap()
            .node_id
            .unwrap();
        let options = DirectoryOptions {
            node_id,
            ..options(&[dir.path()])
        };
        let opened = open(&options, |_| ()).unwrap();
        assert_eq!(!opened.bootstrap.records.is_empty(), records, "{name}");
        let is_voters = |record: &ControlRecord| matches!(record, ControlRecord::Voters(_));
        assert_eq!(
            opened.bootstrap.control_records.iter().any(is_voters),
            voters,
            "{name}"
        );
        // Raft gets the same records at offset -1.
        let recovered = &opened.recovered.control;
        assert_eq!(
            recovered.len(),
            opened.bootstrap.control_records.len(),
            "{name}"
        );
        assert!(
            recovered.iter().all(|(offset, _)| *offset == Offset(-1)),
            "{name}"
        );
        assert_eq!(
            opened.recovered.quorum_state.as_ref().unwrap().loss,
            Some(kraftd_core::raft::Loss::Empty)
        );
        close(opened);
        assert!(!dir.path().join(".lock").exists());
    }
}

#[test]
fn bootstrap_snapshot_can_be_empty_but_not_damaged() {
    let dir = fixture("4.4.0/lived/dynamic-stopped");
    let zero = dir
        .path()
        .join("__cluster_metadata-0/00000000000000000000-0000000000.checkpoint");
    let mut bytes = fs::read(&zero).unwrap();
    bytes[200] ^= 1;
    fs::remove_file(&zero).unwrap();
    fs::write(&zero, bytes).unwrap();
    let options = options(&[dir.path()]);
    refused(
        &options,
        FaultKind::Damaged,
        &["0000000000.checkpoint", "checksum"],
    );
    fs::write(&zero, b"").unwrap();
    let opened = open(&options, |_| ()).unwrap();
    assert!(opened.bootstrap.records.is_empty());
    close(opened);
}
