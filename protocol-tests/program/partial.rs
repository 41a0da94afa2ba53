//! No command takes a part of a directory for the whole, and no snapshot drops a field.

use std::fs;
use std::path::{Path, PathBuf};

use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::{Record, TopicRecord};
use kraftd_core::types::Uuid;
use kraftd_harness::fixture::{batches, content, copy, edit, files};
use kraftd_harness::process::run;
use kraftd_test_support::fixtures;
use rustix::process::Signal;

use crate::setup::controller::Kraftd;
use crate::setup::node::{HOST, Node};
use crate::setup::program::{kraftd_after, output, run_in};

const PARTITION: &str = "__cluster_metadata-0";

fn checkpoints(root: &Path) -> Vec<PathBuf> {
    let mut all = files(&root.join(PARTITION));
    all.retain(|file| file.extension().is_some_and(|end| end == "checkpoint"));
    all
}

#[test]
fn missing_segment_after_the_newest_snapshot_is_noticed() {
    let dir = tempfile::tempdir().unwrap();
    let partition = dir.path().join("old").join(PARTITION);
    copy(
        &fixtures().join("4.4.0/full/cleaned"),
        &dir.path().join("old"),
    );

    // The snapshot at offset 398 and the segment from offset 537 remain.
    for file in files(&partition) {
        let name = file.file_name().unwrap().to_str().unwrap();
        if ["354.", "441.", "462-", "536-", "610-"]
            .iter()
            .any(|part| name.contains(part))
        {
            fs::remove_file(file).unwrap();
        }
    }

    let gap = "no segment has the offsets 398 to 536";
    for words in [
        "state old",
        "history old",
        "diff old --from 397",
        "backup old file",
    ] {
        let said = run_in(&dir, 1, words);
        assert!(said.contains(gap), "{words}: {said}");
    }
    assert!(!dir.path().join("file").exists());

    let report = run_in(&dir, 2, "recover old --to new --voters 1");
    assert!(
        report.contains(gap) && !report.contains("verified"),
        "{report}"
    );
    run_in(&dir, 0, "fsck new");
}

#[test]
fn missing_last_or_middle_segment_is_noticed() {
    let without = |segment: u32| {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("old");
        copy(&fixtures().join("4.4.0/full/cleaned"), &root);
        fs::remove_file(root.join(PARTITION).join(format!("{segment:020}.log"))).unwrap();
        dir
    };

    let dir = without(537);
    for words in ["state old", "history old", "backup old file"] {
        let said = run_in(&dir, 1, words);
        assert!(said.contains("written up to offset 628"), "{words}: {said}");
    }

    // A later snapshot has the whole state, but not the changes.
    let dir = without(441);
    assert!(run_in(&dir, 1, "history old").contains("earlier records are missing"));
    for words in ["state old", "history old --since 620", "backup old file"] {
        run_in(&dir, 0, words);
    }
}

#[test]
fn more_snapshots_than_open_files_are_no_obstacle() {
    let node = Node::lived("dynamic-stopped");
    let root = Path::new(node.root());
    let newest = checkpoints(root).into_iter().max().unwrap();
    let last = batches(&node.log()).pop().unwrap();

    let mut end = last.end_offset();
    let mut appended = Vec::<u8>::new();
    for _ in 0..400 {
        let no_op = Record::NoOp(Default::default()).at(0).encode().unwrap();
        let mut batch = BatchBuilder::data(end, last.epoch(), last.max_timestamp());
        batch.push(None, Some(&no_op));
        appended.extend(batch.build().bytes());
        end = end.next();

        let name = format!("{:020}-{:010}.checkpoint", end.0, last.epoch().0);
        fs::copy(&newest, root.join(PARTITION).join(name)).unwrap();
    }
    edit(&node.log(), |log| log.extend(appended));

    let backup = node.path("backup");
    for words in [
        &["state", node.root(), "--at", "300"][..],
        &["history", node.root()],
        &["backup", node.root(), backup.to_str().unwrap()],
    ] {
        run(&mut kraftd_after("ulimit -n 300", words)).assert(0, "");
    }
}

#[test]
fn plan_leaves_no_part_of_a_file() {
    let node = Node::lived("dynamic-killed");
    let dir = tempfile::tempdir().unwrap();
    for option in ["--rollback=file", "--batches=folder"] {
        let words = [
            "plan",
            node.root(),
            "--topic=.*",
            "--replication-factor=1",
            option,
        ];
        let mut plan = kraftd_after("trap '' XFSZ; ulimit -f 0", &words);
        let ended = run(plan.current_dir(&dir));

        // Without a reassignment, the folder is complete although it is empty.
        assert!(files(dir.path()).is_empty(), "{ended:?}");
        assert!(
            ended.code == Some(1) || option.contains("batches"),
            "{ended:?}"
        );
    }
}

/// Appends a topic with the tagged field 100 to the log.
fn append_record_of_a_fork(node: &Node) {
    let topic = TopicRecord {
        name: "forked".to_owned(),
        topic_id: Uuid::from_u128(77),
        ..TopicRecord::default()
    };
    let mut value = Record::from(topic).at(0).encode().unwrap().to_vec();
    // The last byte is the number of tagged fields.
    value.pop();
    value.extend([1, 100, 1, b'x']);

    let last = batches(&node.log()).pop().unwrap();
    let mut batch = BatchBuilder::data(last.end_offset(), last.epoch(), last.max_timestamp());
    batch.push(None, Some(&value));
    edit(&node.log(), |log| log.extend(batch.build().bytes()));
}

#[test]
fn first_start_refuses_unknown_fields_unless_they_are_accepted() {
    let node = Node::lived("dynamic-stopped");
    append_record_of_a_fork(&node);

    let before = content(node.root());
    for _ in 0..2 {
        output(&["start", &node.config]).assert(1, "tagged fields that kraftd does not know");
    }
    assert!(
        content(node.root()) == before,
        "a refused start wrote files"
    );

    let dir = tempfile::tempdir().unwrap();
    for words in ["backup ROOT file", "recover ROOT --to new --voters 1"] {
        let said = run_in(&dir, 2, &words.replace("ROOT", node.root()));
        assert!(said.contains("tagged fields"), "{said}");
    }

    node.configure("kraftd.accept.unknown.fields=true");
    let kraftd = Kraftd::start_until(node, "active controller in epoch");
    kraftd.server.signal(Signal::USR1);
    kraftd.await_line("wrote the snapshot");
}

#[test]
fn later_unknown_fields_stop_only_the_snapshots() {
    let node = Kraftd::start(&[]).stop();
    append_record_of_a_fork(&node);
    let before = checkpoints(Path::new(node.root()));

    let kraftd = Kraftd::start_until(node, "A snapshot would drop them");
    kraftd.server.signal(Signal::USR1);
    kraftd.await_line("Snapshot skipped: it would drop unknown tagged fields");

    let address = format!("--bootstrap-controller={HOST}:{}", kraftd.node.port);
    let status = output(&["status", &address, "--ignore=no-broker-registered"]);
    assert!(
        status.code == Some(2) && status.out.contains("[incomplete]"),
        "{status:?}"
    );

    let node = kraftd.stop();
    assert_eq!(checkpoints(Path::new(node.root())), before);
}
