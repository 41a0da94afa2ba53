//! Exit codes and messages of commands: with a closed or full stdout, and with damaged or special
//! files.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use kraftd_harness::fixture::{LOG, copy};
use kraftd_harness::process::{run, run_as_is};
use kraftd_test_support::fixtures;

use crate::setup::node::{CLUSTER, Node};
use crate::setup::program::{kraftd, output, run_in};

/// A stdout whose reader has closed it.
fn closed() -> Stdio {
    std::io::pipe().unwrap().1.into()
}

fn full() -> Stdio {
    let device = OpenOptions::new().write(true).open("/dev/full");
    device.map_or_else(|_| closed(), Stdio::from)
}

/// A node with two log directories that are not formatted.
fn with_two_directories() -> (Node, [PathBuf; 2]) {
    let node = Node::new();
    node.configure(&format!("log.dirs={0}/one,{0}/two", node.root()));
    let dirs = ["one", "two"].map(|name| node.path(name));
    (node, dirs)
}

#[test]
fn commands_complete_when_stdout_is_closed_or_full() {
    let source = fixtures().join("4.4.0/lived/dynamic-stopped");
    let source = source.to_str().unwrap();
    for (is_full, out) in [(true, full as fn() -> Stdio), (false, closed)] {
        let (node, dirs) = with_two_directories();
        let (config, id) = (node.config.as_str(), CLUSTER);
        let commands: [&[&str]; 13] = [
            &["format", "-c", config, "-t", id, "--standalone"],
            &["format", "-c", config, "-t", id, "--standalone", "-g"],
            &["info", "-c", config],
            &["random-uuid"],
            &["version-mapping"],
            &["feature-dependencies", "-f", "group.version=1"],
            &["check-config", config],
            &["check-config", config, "--json"],
            &["dump", source],
            &["state", source],
            &["diff", source, source, "--json"],
            &["fsck", source],
            &["help", "json"],
        ];
        for words in commands {
            let ended = run_as_is(kraftd(words).stdout(out()).stderr(Stdio::piped()));
            let (code, stderr) = (ended.code, ended.err);
            assert_eq!(code, Some(i32::from(is_full)), "{words:?}: {stderr}");
            assert!(!stderr.contains("panicked"), "{words:?}: {stderr}");
            let is_reported = stderr.contains("cannot be printed");
            assert_eq!(is_reported, is_full, "{words:?}: {stderr}");
        }
        for dir in dirs {
            assert!(dir.join("meta.properties").is_file(), "{}", dir.display());
        }
    }
}

/// Creates a special file.
type Make = fn(&Path);

const SPECIAL_FILES: [(&str, Make); 3] = [
    ("a pipe", |path| {
        let (fifo, mode) = (rustix::fs::FileType::Fifo, rustix::fs::Mode::RWXU);
        rustix::fs::mknodat(rustix::fs::CWD, path, fifo, mode, 0).unwrap();
    }),
    ("a device", |path| {
        std::os::unix::fs::symlink("/dev/zero", path).unwrap()
    }),
    ("a directory", |path| fs::create_dir(path).unwrap()),
];

#[test]
fn special_files_reported_without_blocking() {
    let names = [
        "meta.properties",
        ".lock",
        "__cluster_metadata-0/quorum-state",
        "__cluster_metadata-0/kraftd-commit",
        "__cluster_metadata-0/leader-epoch-checkpoint",
        "__cluster_metadata-0/partition.metadata",
        "__cluster_metadata-0/00000000000000000000.index",
        "__cluster_metadata-0/00000000000000000000.timeindex",
        LOG,
        "__cluster_metadata-0/00000000000000009999.log",
        "__cluster_metadata-0/00000000000000000100-0000000001.checkpoint",
    ];
    for (name, (kind, make)) in names
        .iter()
        .flat_map(|name| SPECIAL_FILES.map(|it| (name, it)))
    {
        let node = Node::lived("dynamic-stopped");
        let path = node.path(name);
        drop(fs::remove_file(&path));
        make(&path);
        let finding = format!("{name} is {kind}");
        let checked = output(&["fsck", node.root()]);
        assert!(checked.assert(2, "").out.contains(&finding), "{checked:?}");
        let is_metadata = name.ends_with(".log") || name.ends_with(".checkpoint");
        for command in ["state", "dump"] {
            let ended = output(&[command, node.root()]);
            let place = format!("{command} if {finding}: {}", ended.err);
            assert_eq!(ended.code, Some(i32::from(is_metadata)), "{place}");
            assert!(!ended.out.is_empty(), "{place}");
            assert_eq!(ended.err.contains(&finding), is_metadata, "{place}");
        }
    }
}

/// Formatting a log that lost its `meta.properties` would assign it to another cluster.
#[test]
fn log_without_meta_properties_not_formatted() {
    let (node, [dir, _]) = with_two_directories();
    copy(&fixtures().join("4.4.0/lived/dynamic-stopped"), &dir);
    fs::remove_file(dir.join("meta.properties")).unwrap();
    let formatted = node.format(CLUSTER, &["--no-initial-controllers"]);
    for ended in [formatted, output(&[&node.config])] {
        ended.assert(1, "put the file back");
        assert!(!ended.err.contains("random-uuid"), "{ended:?}");
    }
    assert!(!dir.join("meta.properties").exists());
}

#[test]
fn unreadable_file_not_shown_as_empty() {
    let node = Node::lived("dynamic-stopped");
    let good = node.path("__cluster_metadata-0/00000000000000000261-0000000002.checkpoint");
    let good = fs::read(good).unwrap();
    let files: [(&str, &[u8]); 6] = [
        ("00000000000000000000.log", b"just a text\nof two lines\n"),
        ("00000000000000000000.log", &[0xa5; 3000]),
        ("x.log", &[0; 100]),
        (
            "00000000000000000261-0000000002.checkpoint",
            &good[..good.len() - 1],
        ),
        ("00000000000000000261-0000000002.checkpoint", &good[..40]),
        ("00000000000000000261-0000000002.checkpoint", b""),
    ];
    for (name, bytes) in files {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(name);
        fs::write(&path, bytes).unwrap();
        let path = path.to_str().unwrap();
        for words in [
            &["state", path][..],
            &["diff", path, path],
            &["diff", path, "--from", "0"],
        ] {
            assert_eq!(output(words).assert(1, name).out, "", "{words:?}");
        }
    }
    // Without its segments, the directory is incomplete.
    fs::remove_file(node.log()).unwrap();
    let state = output(&["state", node.root()]);
    assert_ne!(state.assert(1, "no segment (*.log)").out, "");
}

#[test]
fn hints_for_directories_not_printed_for_files() {
    let (node, [one, _]) = with_two_directories();
    node.format(CLUSTER, &["--standalone"]).assert(0, "");
    let name = "00000000000000000000-0000000000.checkpoint";
    let path = one.join("__cluster_metadata-0").join(name);
    output(&["state", one.to_str().unwrap()]).assert(0, "pass the path of that file to see it");
    let state = output(&["state", path.to_str().unwrap()]);
    assert_eq!(state.assert(0, "").err, "");
    assert!(state.out.contains("features"), "{state:?}");
    fs::remove_file(&path).unwrap();
    let dump = output(&["dump", path.parent().unwrap().to_str().unwrap()]);
    assert_eq!(dump.assert(1, "neither a segment").out, "");
}

#[test]
fn wrong_usage_answered_with_a_suggestion() {
    let source = fixtures().join("4.4.0/lived/dynamic-stopped");
    let source = source.to_str().unwrap();
    let cases: [(&[&str], i32, &str); 14] = [
        (&["state", source, "--at", "-5"], 2, "offsets begin at 0"),
        (&["diff", source, "--from", "-5"], 2, "offsets begin at 0"),
        (
            &["diff", source, "--from", "0", "--to", "-5"],
            2,
            "offsets begin at 0",
        ),
        (
            &["dump", source, "--offsets", "-5..5"],
            2,
            "A..B needs 0 <= A <= B",
        ),
        (
            &["dump", source, "--type", "TOPC_RECORD"],
            2,
            "similar: TOPIC_RECORD",
        ),
        (&["dump", source, "--type", "zzz"], 2, "valid types: "),
        (&["-daemon", "f"], 2, "stays in the foreground"),
        (&["stat", "x"], 2, "did you mean the command 'state'?"),
        (&["stat"], 2, "did you mean the command 'state'?"),
        (
            &["frobnicate", "f"],
            2,
            "'frobnicate' is neither a command nor a file",
        ),
        (
            &["frobnicate"],
            2,
            "'frobnicate' is neither a command nor a file",
        ),
        (&["diff", source], 2, "kraftd diff SOURCE --from"),
        (
            &["state", source, "--at", "9999"],
            1,
            "does not cover offset 9999: it covers offsets",
        ),
        (
            &["state", source, "--at", "1000000000001"],
            1,
            "the moment 2001-09-09T01:46:40.001Z",
        ),
    ];
    for (words, code, part) in cases {
        let ended = output(words);
        assert_eq!(ended.assert(code, part).out, "", "{words:?}");
        let is_advice = ["-daemon", "stat", "frobnicate"].contains(&words[0]);
        assert!(!is_advice || ended.err.lines().count() == 1, "{ended:?}");
    }
    let dump = kraftd(&["dump", source, "--topic", "no-such-topic"]);
    kraftd_harness::terminal::start_in_terminal(dump).until_says("no record matches");
}

#[test]
fn control_characters_in_file_names_escaped() {
    // ODD stands for a name with an escape code.
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name.replace("ODD", "a\u{1b}[31mred"));
    fs::write(path("ODD.log"), [0xa5; 100]).unwrap();
    let lived = Node::lived("dynamic-stopped");
    std::os::unix::fs::symlink(lived.root(), path("ODD")).unwrap();
    let node = Node::new();
    node.configure(&format!("log.dirs={}/a\\u001b[31mred", node.root()));
    fs::copy(&node.config, path("ODD.properties")).unwrap();

    let without_name = [
        "ODD.log",
        "state ODD.log features ODD",
        "status ODD",
        "history ODD --undo",
    ];
    for (line, code) in [
        ("ODD.log", 1),
        ("start ODD.missing", 1),
        ("observe ODD.missing", 1),
        ("state ODD.log", 1),
        ("state ODD.log features ODD", 2),
        ("dump ODD.log", 0),
        ("dump --verify ODD.log", 2),
        ("dump ODD", 0),
        ("diff ODD.log ODD", 1),
        ("fsck ODD.log", 1),
        ("fsck ODD", 0),
        ("check-config ODD.log", 2),
        ("check-config ODD.properties", 0),
        ("status ODD.log", 1),
        ("status ODD", 2),
        ("history ODD.log", 1),
        ("history ODD --undo", 0),
        ("access ODD.log --operation Read --cluster", 1),
        ("can-stop ODD.log --node 2", 1),
        ("plan ODD --balance --rollback ODD.missing/back.json", 1),
        (
            "elect --bootstrap-controller :0 --execute --file ODD.missing/lists",
            1,
        ),
        (
            "quorum --bootstrap-controller :0 --command-config ODD.missing",
            1,
        ),
        (
            "profile save p --bootstrap-controller :0 --command-config ODD.missing",
            1,
        ),
        ("health --command-config ODD.missing", 1),
        ("rehearse ODD --config ODD.properties", 0),
        ("protections ODD.log", 1),
        ("backup ODD ODD.tgz", 0),
        ("recover ODD.tgz --to ODD.new", 0),
        ("move ODD --to ODD.moved --dry-run", 0),
        ("apply ODD.new ODD.missing", 1),
        (
            "format -c ODD.properties -t MkU3OEVBNTcwNTJENDM2Qg --standalone",
            0,
        ),
        ("info -c ODD.properties", 0),
        ("man ODD.log", 1),
    ] {
        let words = line.split(' ').map(|word| {
            if word.starts_with("ODD") {
                path(word)
            } else {
                PathBuf::from(word)
            }
        });
        let ended = run(kraftd(&[])
            .args(words)
            .env("KRAFTD_PROFILES", path("profiles")));

        let printed = format!("{}{}", ended.out, ended.err);
        assert_eq!(ended.code, Some(code), "{line}: {ended:?}");
        assert!(!printed.contains('\u{1b}'), "{line}: {ended:?}");
        let is_named = printed.contains("[31mred");
        assert!(
            is_named || without_name.contains(&line),
            "{line}: {ended:?}"
        );
    }
}

#[test]
fn unknown_command_names_the_alternative_unless_it_is_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let output = |words: &[&str]| run(kraftd(words).current_dir(dir.path()));
    for (words, code, hint) in [
        (&["restore"][..], 2, "`kraftd recover BACKUP --to NEW_DIR`"),
        (&["restore", "metadata.tgz"], 2, "`kraftd recover BACKUP"),
        (&["help", "restore"], 2, "`kraftd recover BACKUP"),
        (&["topics"], 2, "kafka-topics.sh manages topics"),
        (&["topics", "--list"], 2, "`kraftd state SOURCE topics`"),
        (&["kafka-dump-log.sh"], 2, "`kraftd dump PATH`"),
        (&["Statsu"], 2, "did you mean the command 'status'?"),
        (&["topics.properties"], 1, "cannot be read"),
        (&["start", "topics"], 1, "cannot be read"),
        (
            &["can-stop", "11,12", "--bootstrap-server", "a:1"],
            2,
            "write `--node 11,12`",
        ),
        (
            &["quorum", "--bootstrap-controller", "a:1", "describe"],
            2,
            "omit `describe`",
        ),
        (
            &["status", "orders", "--bootstrap-server", "a:1"],
            2,
            "put its flag before it",
        ),
    ] {
        assert_eq!(output(words).assert(code, hint).out, "", "{words:?}");
    }

    fs::write(dir.path().join("restore"), "").unwrap();
    let started = output(&["restore"]);
    started.assert(1, "process.roles");
    assert!(!started.err.contains("not a command"), "{started:?}");
}

#[test]
fn malformed_override_not_repeated() {
    for command in ["", "start", "check-config", "observe", "move --config"] {
        let line = format!("{command} x.properties --override ssl.key.password:hunter2");
        let ended = output(&Vec::from_iter(line.split_whitespace()));

        ended.assert(2, "invalid value for '--override ");
        assert!(!ended.err.contains("hunter2"), "{ended:?}");
    }
}

#[test]
fn directory_of_another_topic_rejected() {
    let node = Node::lived("dynamic-stopped");
    let partition = node.path("__cluster_metadata-0");
    let path = partition.join("partition.metadata");
    fs::write(path, "version: 0\ntopic_id: MkU3OEVBNTcwNTJENDM2Qg\n").unwrap();
    for command in ["state", "dump"] {
        let advice = "if the directory is another topic's, correct metadata.log.dir";
        output(&[command, partition.to_str().unwrap()]).assert(1, advice);
    }
}

#[test]
fn diff_of_two_clusters_prints_a_warning() {
    let [one, other] = [CLUSTER, "NkU3OEVBNTcwNTJENDM2Qg"].map(|id| {
        let node = Node::lived("dynamic-stopped");
        let text = format!("version=1\ncluster.id={id}\nnode.id=1\n");
        fs::write(node.path("meta.properties"), text).unwrap();
        node
    });
    output(&["diff", one.root(), other.root()]).assert(0, "different clusters");
    let same = output(&["diff", one.root(), one.root()]);
    assert!(
        !same.assert(0, "").err.contains("different clusters"),
        "{same:?}"
    );
}

#[test]
fn hint_for_loose_node_ids_keeps_those_that_have_their_flag() {
    for words in ["--node 11 12 13", "--node=11,12 13", "--node 11, 12, 13"] {
        let said = run_in(".", 2, &format!("can-stop {words}"));
        assert!(said.contains("`--node 11,12,13`"), "{words}: {said}");
    }
}
