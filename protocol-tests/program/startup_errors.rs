//! Starts and formats that must fail: with exit code 1, one message, and nothing written. Also the
//! repairs that help.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use kraftd::inspection::source::past::{self, At};
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::{Record, ZkMigrationStateRecord};
use kraftd_core::types::Epoch;
use kraftd_harness::fixture::{content, edit};
use kraftd_harness::process::{Ended, run};

use crate::setup::node::{CLUSTER, Node};
use crate::setup::program::{BINARY, command, output};

fn formatted() -> Node {
    let node = Node::new();
    format(&node, CLUSTER, &[]).assert(0, "");
    node
}

fn format(node: &Node, cluster: &str, more: &[&str]) -> Ended {
    node.format(cluster, &[&["--standalone"], more].concat())
}

/// Every file with its bytes, except `.lock`, which a start may create.
fn files(node: &Node) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = content(node.root());
    files.retain(|path, _| !path.ends_with(".lock"));
    files
}

#[track_caller]
fn assert_rejected(node: &Node, words: &[&str]) {
    assert_rejects(command(BINARY), node, words);
}

#[track_caller]
fn assert_rejects(mut kraftd: Command, node: &Node, words: &[&str]) {
    let before = files(node);
    assert_message(&run(kraftd.arg(&node.config)), words);
    assert!(files(node) == before, "the failed start wrote files");
}

#[track_caller]
fn assert_message(ended: &Ended, words: &[&str]) {
    let text = &ended.assert(1, "").err;
    assert!(!text.contains("panicked"), "{text}");
    // Log lines start with their time.
    let messages: Vec<&str> = text.lines().filter(|line| !line.starts_with('[')).collect();
    assert_eq!(messages.len(), 1, "{text}");
    for word in words {
        assert!(messages[0].contains(word), "{word:?} is missing in {text}");
    }
}

#[test]
fn unformatted_directory_rejected_with_format_command() {
    let node = Node::new();
    let missing = node.path("missing");
    node.configure(&format!("log.dirs={}", missing.display()));
    assert_rejected(&node, &["meta.properties", "kraftd format"]);
    assert!(!missing.exists());
}

/// As after a volume was not mounted, or its files were deleted.
#[test]
fn formatted_directory_without_metadata_rejected() {
    for node in [formatted(), Node::lived("dynamic-stopped")] {
        let partition = node.path("__cluster_metadata-0");
        fs::remove_dir_all(&partition).unwrap();
        assert_rejected(&node, &["__cluster_metadata-0 is missing", "Mount it"]);
        assert!(!partition.exists());
        fs::create_dir(&partition).unwrap();
        assert_rejected(&node, &["no log segment", "no checkpoint", "Mount it"]);
    }
}

#[test]
fn invalid_meta_properties_rejected() {
    let node = formatted();
    let meta = node.path("meta.properties");
    let text = fs::read_to_string(&meta).unwrap();
    let version_9 = format!("version=9\nnode.id=1\ncluster.id={CLUSTER}\n");
    for (text, word) in [
        (text.replace("node.id=1", "node.id=7"), "node id 7"),
        ("hello\n".to_owned(), "cluster.id"),
        (version_9, "version '9'"),
    ] {
        fs::write(&meta, text).unwrap();
        assert_rejected(&node, &["meta.properties", word]);
    }
}

const MIGRATION: &str = "zookeeper.metadata.migration.enable";

/// Adds the record with which the Java controller of 3.9 notes the state of a migration.
fn note_migration(node: &Node, state: i8) {
    let end = past::load(Path::new(node.root()), At::NEWEST, &mut |_, _| ());
    let last = end.unwrap().provenance;
    let record = Record::from(ZkMigrationStateRecord {
        zk_migration_state: state,
        ..ZkMigrationStateRecord::default()
    });
    let mut batch = BatchBuilder::data(last.offset.next(), last.epoch, last.time);
    batch.push_record(&record.at(0)).unwrap();
    let mut log = fs::File::options().append(true).open(node.log()).unwrap();
    log.write_all(&batch.build().into_bytes()).unwrap();
}

#[test]
fn migration_from_zookeeper_is_refused_until_the_log_shows_its_end() {
    const PRE_MIGRATION: i8 = 2;
    const MIGRATING: i8 = 1;
    const POST_MIGRATION: i8 = 3;
    let check = |node: &Node| output(&["check-config", &node.config]);

    let new = formatted();
    new.configure(&format!("{MIGRATION}= TRUE"));
    assert_rejected(&new, &[MIGRATION, "is empty", "with the Java controller"]);
    check(&new).assert(2, "");
    new.configure(&format!("{MIGRATION}=false"));
    check(&new).assert(0, "");

    let node = Node::lived("dynamic-stopped");
    node.configure(&format!("{MIGRATION}=true"));
    for state in [PRE_MIGRATION, MIGRATING] {
        note_migration(&node, state);
        assert_rejected(
            &node,
            &[MIGRATION, "unfinished", "with the Java controller"],
        );
    }
    note_migration(&node, POST_MIGRATION);
    let report = &check(&node).assert(0, "").out.clone();
    assert!(
        report.contains(&format!("warning     {MIGRATION}")),
        "{report}"
    );
    node.run_until("kraftd started");
}

/// Only a controller loads these classes, so a broker's file cannot keep them alive.
#[test]
fn refusal_of_a_plugin_does_not_send_it_to_the_brokers() {
    let node = formatted();
    for key in [
        "create.topic.policy.class.name",
        "alter.config.policy.class.name",
        "client.quota.callback.class",
        "principal.builder.class",
    ] {
        node.configure(&format!("{key}=com.example.Plugin"));
        assert_rejected(&node, &[key, "keep the Java controller"]);
        let ended = output(&["check-config", &node.config]);
        assert!(
            !ended.assert(2, "").out.contains("for brokers"),
            "{ended:?}"
        );
    }
}

#[test]
fn unwritable_directory_rejected() {
    let node = formatted();
    // Root may write everywhere, so another user starts a copy of the program.
    let binary = node.path("kraftd");
    // If this process wrote it, the child of another test could keep it open, and so busy.
    run(command("cp").arg(BINARY).arg(&binary)).assert(0, "");
    let set_mode = |path: &Path, mode| {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    };
    let dirs = [node.path("__cluster_metadata-0"), node.path("")];
    dirs.iter().for_each(|dir| set_mode(dir, 0o555));
    let mut kraftd = command(&binary);
    if rustix::process::geteuid().is_root() {
        kraftd.uid(65_534).gid(65_534);
    }
    assert_rejects(kraftd, &node, &[node.root()]);
    dirs.iter().for_each(|dir| set_mode(dir, 0o755));
}

#[test]
fn damaged_log_rejected() {
    let node = Node::lived("static-stopped");
    edit(&node.log(), |bytes| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
    });
    assert_rejected(&node, &["00000000000000000000.log"]);
}

#[test]
fn only_voter_leads_after_its_vote_is_lost() {
    let node = Node::lived("dynamic-stopped");
    let state = node.path("__cluster_metadata-0/quorum-state");
    fs::write(state, "{\"leaderId\":").unwrap();
    let log = node.run_until("active controller in epoch ");
    let (_, rest) = log.split_once("active controller in epoch ").unwrap();
    let epoch = rest.split_whitespace().next().unwrap().parse().unwrap();
    assert!(Epoch(epoch) > Epoch::JUMP, "{log}");
    assert!(!log.contains("without proof"), "its log is intact: {log}");
}

#[test]
fn format_restores_missing_meta_properties_of_a_voter() {
    let node = Node::lived("dynamic-stopped");
    let meta = node.path("meta.properties");
    fs::remove_file(&meta).unwrap();
    let before = files(&node);
    // Java's files do not name their cluster.
    assert_message(&format(&node, CLUSTER, &[]), &["unknown id"]);
    format(&node, CLUSTER, &["-g"]).assert(0, "");
    let mut after = files(&node);
    assert!(after.remove(&meta).is_some() && after == before);
    node.run_until("active controller in epoch");

    fs::remove_file(&meta).unwrap();
    assert_message(&format(&node, "other", &["-g"]), &[CLUSTER]);
    format(&node, CLUSTER, &["-g"]).assert(0, "");
    node.run_until("active controller in epoch");
}

#[test]
fn format_writes_nothing_if_one_directory_is_unusable() {
    let node = Node::new();
    std::os::unix::fs::symlink(node.path("unmounted"), node.path("b")).unwrap();
    node.configure(&format!("log.dirs={0}/a,{0}/b", node.root()));
    format(&node, CLUSTER, &[]).assert(1, "b is not a directory");
    assert!(!node.path("a").exists());
}

#[test]
fn format_accepts_unstable_metadata_version_only_with_its_key() {
    let node = Node::new();
    let level = ["--feature", "metadata.version=34"];
    let api = "unstable.api.versions.enable=true";
    node.configure(api);
    assert_message(&format(&node, CLUSTER, &level), &["not yet stable"]);
    assert_message(&format(&node, CLUSTER, &["-r", "4.5-IV0"]), &["Unknown"]);
    node.configure(&format!("{api}\nunstable.feature.versions.enable=true"));
    format(&node, CLUSTER, &level).assert(0, "");
}

#[test]
fn static_directory_without_voters_is_reported_at_startup() {
    let words = "(kraft.version=0), but controller.quorum.voters is not set";
    for (name, is_static) in [("static-stopped", true), ("dynamic-stopped", false)] {
        let log = Node::lived(name).run_until("kraftd started");
        assert_eq!(log.contains(words), is_static, "{log}");
    }
}
