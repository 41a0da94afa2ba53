//! `backup` and `recover` on the directories of Java's controllers. The runbooks run clusters.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use kraftd_harness::fixture::{self, LOG, content, files};
use kraftd_harness::process::run;
use kraftd_test_support::fixtures;
use kraftd_test_support::recording::RELEASES;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::setup::program::{kraftd_after, run_in};

/// A directory with the log directory `old`.
pub(super) fn with_old(release: &str, kind: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fixture::copy(
        &fixtures().join(release).join("lived").join(kind),
        &dir.path().join("old"),
    );
    dir
}

#[track_caller]
pub(super) fn json(dir: &TempDir, words: &str) -> Value {
    serde_json::from_str(&run_in(dir, 0, &format!("{words} --json"))).unwrap()
}

fn changes(dir: &TempDir, paths: &str) -> Vec<Value> {
    json(dir, &format!("diff {paths} --show-secrets"))["changes"]
        .as_array()
        .unwrap()
        .clone()
}

#[test]
fn restored_backup_differs_only_by_skipped_numbers() {
    for (release, kind) in RELEASES
        .into_iter()
        .zip(["static-killed", "dynamic-killed"].repeat(3))
    {
        let dir = with_old(release, kind);
        run_in(&dir, 0, "backup old file");
        assert_eq!(
            dir.path()
                .join("file")
                .metadata()
                .unwrap()
                .permissions()
                .mode()
                & 0o77,
            0
        );
        assert!(run_in(&dir, 0, "fsck file").contains("\nfile: sound"));
        assert!(changes(&dir, "old file").is_empty());
        run_in(&dir, 0, "recover file --to new");
        let mut changes = changes(&dir, "old new");
        changes.retain(|it| it["type"] != "controller");
        let (partitions, others): (Vec<_>, Vec<_>) =
            changes.iter().partition(|it| it["type"] == "partition");
        assert!(!partitions.is_empty());
        assert!(
            matches!(others[..], [it] if it["type"] == "producerIds"),
            "{others:?}"
        );
        for change in partitions {
            let after = change["after"].as_object().unwrap();
            assert_eq!(
                Vec::from_iter(after.keys()),
                ["leaderEpoch", "partitionEpoch"]
            );
            assert!(after.values().all(|it| it.as_i64() >= Some(10)));
        }
    }
}

#[test]
fn voters_get_equal_snapshots_and_source_is_unchanged() {
    let dir = with_old("4.4.0", "dynamic-stopped");
    let content = |path: &str| Vec::from_iter(content(dir.path().join(path)).into_values());
    let before = content("old");
    run_in(
        &dir,
        0,
        "recover old --to new --voters 1,4@[::1]:4 --set-endpoint 1=localhost:1",
    );
    assert!(content("old") == before);
    assert!(
        content("new/node-1/__cluster_metadata-0") == content("new/node-4/__cluster_metadata-0")
    );
    let checkpoint = files(&dir.path().join("new")).remove(0);
    let alone = format!(
        "recover {} --to again",
        checkpoint.strip_prefix(&dir).unwrap().display()
    );
    assert!(run_in(&dir, 1, &alone).contains("pass --cluster-id"));
    for words in [
        format!("{alone} --cluster-id x"),
        alone.replace("recover", "recover old --from"),
    ] {
        let report = run_in(&dir, 0, &format!("{words} --dry-run"));
        assert!(
            report.contains("Old voters: 1@localhost:1,4@[::1]:4\n"),
            "{report}"
        );
    }
    assert!(!dir.path().join("again").exists());
}

#[test]
fn damaged_source_has_no_backup_and_its_loss_is_listed() {
    let dir = with_old("4.4.0", "dynamic-stopped");
    let mut log = fs::read(dir.path().join("old").join(LOG)).unwrap();
    let middle = log.len() / 2;
    log[middle..middle + 100].fill(1);
    let damaged = dir.path().join("damaged").join(LOG);
    fs::create_dir_all(damaged.parent().unwrap()).unwrap();
    fs::write(damaged, log).unwrap();
    fs::copy(
        dir.path().join("old/meta.properties"),
        dir.path().join("damaged/meta.properties"),
    )
    .unwrap();
    assert!(run_in(&dir, 1, "backup damaged file").contains("lacks records"));
    let report = run_in(
        &dir,
        2,
        "recover damaged --to new --compare old --compare damaged",
    );
    assert!(report.contains("later records are missing"), "{report}");
    assert!(
        report.contains("old is newer") && report.contains("\n62 changes"),
        "{report}"
    );
    let report = run_in(
        &dir,
        2,
        "recover damaged --to other --compare old --dry-run --json",
    );
    let report: Value = report.lines().next().unwrap().parse().unwrap();
    assert_eq!(report["complete"], false);
    assert_eq!(report["newerCopy"], "old");
    assert_eq!(report["lost"].as_array().unwrap().len(), 62);
}

#[test]
fn preview_begins_with_the_losses_and_counts_the_effects_of_a_stop() {
    let dir = tempfile::tempdir().unwrap();
    fixture::copy(&fixtures().join("4.4.0/example"), &dir.path().join("old"));
    let checkpoint = "old/__cluster_metadata-0/00000000000000000152-0000000001.checkpoint";

    let report = run_in(
        &dir,
        0,
        &format!("recover old --from {checkpoint} --to new --dry-run"),
    );

    let start = "Every change after offset 151 (2027-01-02T22:06:44.960Z) is lost.
old is newer. Recover from it to keep these changes:
  topic orders: min.insync.replicas 2 -> 3
  9 partitions have another leader, ISR or directory (stopping the brokers causes that too)
  1 broker stopped or started
11 changes in all";
    assert!(report.starts_with(start), "{report}");
}

#[test]
fn json_distinguishes_no_loss_from_unknown_loss() {
    let dir = with_old("4.4.0", "dynamic-stopped");
    let backup = json(&dir, "backup old file");
    let topics = json(&dir, "state old topics/byName");
    assert_eq!(
        backup["metadata"]["topics"],
        topics.as_object().unwrap().len()
    );
    assert!(json(&dir, "recover file --to new --dry-run")["lost"].is_null());
    let report = json(&dir, "recover file --to new --voters 1,4@a:4 --compare old");
    assert_eq!(report["lost"], json!([]));
    assert_eq!(report["metadata"]["offset"], backup["metadata"]["offset"]);
    let added = json!({"id": 4, "address": "a:4", "directory": "new/node-4"});
    assert_eq!(report["newVoters"][1], added);
    let help = run_in(&dir, 0, "help json");
    for key in [&backup, &report]
        .iter()
        .flat_map(|it| it.as_object().unwrap().keys())
    {
        assert!(help.contains(key), "{key}");
    }
}

#[test]
fn damaged_backup_rejected() {
    let dir = with_old("4.4.0", "static-stopped");
    run_in(&dir, 0, "backup old file");
    let intact = fs::read(dir.path().join("file")).unwrap();
    for position in [20, intact.len() / 2, intact.len() - 6] {
        let mut changed = intact.clone();
        changed[position] ^= 0xff;
        for bytes in [&changed, &intact[..position]] {
            fs::write(dir.path().join("file"), bytes).unwrap();
            assert!(
                run_in(&dir, 1, "recover file --to new")
                    .contains("incomplete, damaged or not a backup")
            );
        }
    }
}

#[test]
fn mistakes_rejected_before_any_write() {
    let dir = with_old("4.4.0", "dynamic-stopped");
    let before = files(dir.path());
    for (options, code, text) in [
        (".", 1, "is not empty"),
        ("old/new", 1, "inside one"),
        ("new --voters 1,1", 1, "twice"),
        ("new --voters 1,7", 1, "7@HOST:PORT"),
        ("new --voters 1@a:1,2@a:1", 1, "two voters"),
        ("new --voters 1@:1", 2, "ID@HOST:PORT"),
        ("new --set-endpoint 7=a:1", 1, "not a voter"),
        ("new --listener OTHER", 1, "no known address"),
        ("new --cluster-id other", 1, "belongs to cluster"),
    ] {
        let error = run_in(&dir, code, &format!("recover old --to {options}"));
        assert!(error.contains(text), "{error}");
    }
    assert!(run_in(&dir, 1, "backup old old/meta.properties").contains("exists"));
    assert_eq!(files(dir.path()), before);
}

#[test]
fn run_that_fails_or_is_killed_does_not_block_the_next() {
    let dir = with_old("4.4.0", "dynamic-stopped");
    run_in(&dir, 0, "recover old --to single --voters 1@localhost:1");
    let commands = [
        "recover old --drill",
        "recover old --voters 1@a:1,2@a:2,3@a:3",
        "move single --voters 7@localhost:7",
    ];

    for (index, command) in commands.into_iter().enumerate() {
        let words = format!("{command} --to new{index}");
        let target = dir.path().join(format!("new{index}"));

        // The snapshot exceeds the limit for the size of a file, as on a full disk.
        let words_list = Vec::from_iter(words.split(' '));
        let mut limited = kraftd_after("trap '' XFSZ; ulimit -f 1", &words_list);
        run(limited.current_dir(&dir)).assert(1, "File too large");
        assert_eq!(target.read_dir().unwrap().count(), 0);

        // A killed run leaves its draft.
        let draft = target.join(".kraftd-unfinished");
        fixture::copy(&dir.path().join("old"), &draft);
        let running_command = fs::File::open(&target).unwrap();
        running_command.lock().unwrap();
        assert!(run_in(&dir, 1, &words).contains("another command is writing"));
        running_command.unlock().unwrap();

        run_in(&dir, 0, &words);
        assert!(!draft.exists());
    }
}

#[test]
fn only_the_move_off_a_combined_node_has_no_warning() {
    let dir = with_old("4.4.0", "dynamic-stopped");
    let brokers = json(&dir, "state old cluster/brokers");
    let id = brokers.as_object().unwrap().keys().next().unwrap();
    run_in(&dir, 0, &format!("recover old --to both --voters {id}@a:1"));
    run_in(
        &dir,
        0,
        &format!("recover old --to two --voters {id}@a:1,77@a:2"),
    );
    run_in(&dir, 0, "backup both file");
    for (at, source) in ["both", "file", "old", &format!("two/node-{id}")]
        .iter()
        .enumerate()
    {
        let report = run_in(
            &dir,
            0,
            &format!("recover {source} --to new{at} --voters 1001@a:3"),
        );
        let found = ["All metadata is kept", "is lost"].map(|it| report.contains(it));
        assert_eq!(found, [at == 0, at > 0], "{report}");
    }
}

#[test]
fn move_needs_a_majority_and_takes_its_newest_log() {
    let dir = with_old("4.4.0", "dynamic-stopped");
    let voters = "--voters 1@localhost:1,2@localhost:2,3@localhost:3";
    run_in(&dir, 0, &format!("recover old --to three {voters}"));
    let moved = |code, sources: &str| {
        run_in(
            &dir,
            code,
            &format!("move {sources} --to new --voters 7@localhost:7 --dry-run"),
        )
    };
    for sources in ["three/node-1", "three/node-1 three/node-1"] {
        assert!(moved(1, sources).contains("may lack committed records of voters 2, 3"));
    }
    assert!(
        moved(1, "old three/node-2 three/node-3")
            .contains("old does not belong to a voter in the quorum")
    );
    let report = moved(0, "three/node-2 three/node-3");
    assert!(report.starts_with("Source:     three/node-"), "{report}");
    assert!(!dir.path().join("new").exists());
}
