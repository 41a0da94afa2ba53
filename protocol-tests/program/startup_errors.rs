//! Starts and formats that must fail: with exit code 1, one message, and nothing written. Also the
//! repairs that help.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use kraftd::types::Epoch;
use rustix::process::Signal;
use tempfile::TempDir;

use crate::harness::controller::CLUSTER;
use crate::harness::fixture::{copy, files, fixtures, write_config};
use crate::harness::process::{Process, command, run};

/// A log directory with its configuration.
struct Node {
    dir: TempDir,
    config: PathBuf,
}

impl Node {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = write_config(dir.path());
        Self { dir, config }
    }

    fn formatted() -> Self {
        let node = Self::new();
        assert!(node.format(CLUSTER, &[]).status.success());
        node
    }

    fn format(&self, cluster: &str, more: &[&str]) -> Output {
        let mut format = command(env!("CARGO_BIN_EXE_kraftd"));
        format.args(["format", "--standalone", "-t", cluster, "-c"]);
        run(format.arg(&self.config).args(more))
    }

    fn configure(&self, line: &str) {
        let text = fs::read_to_string(&self.config).unwrap();
        fs::write(&self.config, format!("{text}\n{line}")).unwrap();
    }

    /// Runs the node until it logs `words`, and returns its log.
    fn run_until(&self, words: &str) -> String {
        let mut kraftd = command(env!("CARGO_BIN_EXE_kraftd"));
        let child = Process::start(kraftd.arg(&self.config).stderr(Stdio::piped()));
        let mut log = String::new();
        for line in BufReader::new(child.stderr()).lines().map(Result::unwrap) {
            if line.contains(words) && !log.contains(words) {
                child.signal(Signal::TERM);
            }
            log += &(line + "\n");
        }
        assert!(child.wait().success(), "{log}");
        log
    }

    /// With the log, checkpoints and quorum state of a recorded controller.
    fn lived(name: &str) -> Self {
        let node = Self::new();
        copy(&fixtures().join("4.4.0/lived").join(name), node.dir.path());
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Every file with its bytes, except `.lock`, which a start may create.
    fn content(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let files = files(self.dir.path()).into_iter();
        let files = files.filter(|path| !path.ends_with(".lock"));
        files
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect()
    }

    #[track_caller]
    fn assert_rejected(&self, words: &[&str]) {
        self.assert_rejects(command(env!("CARGO_BIN_EXE_kraftd")), words);
    }

    #[track_caller]
    fn assert_rejects(&self, mut kraftd: Command, words: &[&str]) {
        let before = self.content();
        assert_message(&run(kraftd.arg(&self.config)), words);
        assert!(self.content() == before, "the failed start wrote files");
    }
}

#[track_caller]
fn assert_message(output: &Output, words: &[&str]) {
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{text}");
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
    let text = fs::read_to_string(&node.config).unwrap();
    let (old, missing) = (node.dir.path().display(), node.path("missing"));
    let text = text.replace(
        &format!("log.dirs={old}"),
        &format!("log.dirs={}", missing.display()),
    );
    fs::write(&node.config, text).unwrap();
    node.assert_rejected(&["meta.properties", "kraftd format"]);
    assert!(!missing.exists());
}

/// As after a volume was not mounted, or its files were deleted.
#[test]
fn formatted_directory_without_metadata_rejected() {
    for node in [Node::formatted(), Node::lived("dynamic-stopped")] {
        let partition = node.path("__cluster_metadata-0");
        fs::remove_dir_all(&partition).unwrap();
        node.assert_rejected(&["__cluster_metadata-0 is missing", "Mount it"]);
        assert!(!partition.exists());
        fs::create_dir(&partition).unwrap();
        node.assert_rejected(&["no log segment", "no checkpoint", "Mount it"]);
    }
}

#[test]
fn invalid_meta_properties_rejected() {
    let node = Node::formatted();
    let meta = node.path("meta.properties");
    let text = fs::read_to_string(&meta).unwrap();
    let version_9 = format!("version=9\nnode.id=1\ncluster.id={CLUSTER}\n");
    for (text, word) in [
        (text.replace("node.id=1", "node.id=7"), "7"),
        ("hello\n".to_owned(), ""),
        (version_9, "9"),
    ] {
        fs::write(&meta, text).unwrap();
        node.assert_rejected(&["meta.properties", word]);
    }
}

#[test]
fn unwritable_directory_rejected() {
    let node = Node::formatted();
    // Root may write everywhere, so another user starts a copy of the program.
    let binary = node.path("kraftd");
    fs::copy(env!("CARGO_BIN_EXE_kraftd"), &binary).unwrap();
    let set_mode = |path: &Path, mode| {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    };
    let dirs = [node.path("__cluster_metadata-0"), node.path("")];
    dirs.iter().for_each(|dir| set_mode(dir, 0o555));
    let mut kraftd = command(&binary);
    if rustix::process::geteuid().is_root() {
        kraftd.uid(65_534).gid(65_534);
    }
    node.assert_rejects(kraftd, &[node.dir.path().to_str().unwrap()]);
    dirs.iter().for_each(|dir| set_mode(dir, 0o755));
}

#[test]
fn damaged_log_rejected() {
    let node = Node::lived("static-stopped");
    let log = node.path("__cluster_metadata-0/00000000000000000000.log");
    let mut bytes = fs::read(&log).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&log, bytes).unwrap();
    node.assert_rejected(&["00000000000000000000.log"]);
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
    let before = node.content();
    // Java's files do not name their cluster.
    assert_message(&node.format(CLUSTER, &[]), &["unknown id"]);
    assert!(node.format(CLUSTER, &["-g"]).status.success());
    let mut after = node.content();
    assert!(after.remove(&meta).is_some() && after == before);
    node.run_until("active controller in epoch");

    fs::remove_file(&meta).unwrap();
    assert_message(&node.format("other", &["-g"]), &[CLUSTER]);
    assert!(node.format(CLUSTER, &["-g"]).status.success());
    node.run_until("active controller in epoch");
}

#[test]
fn format_writes_nothing_if_one_directory_is_unusable() {
    let node = Node::new();
    std::os::unix::fs::symlink(node.path("unmounted"), node.path("b")).unwrap();
    node.configure(&format!("log.dirs={0}/a,{0}/b", node.dir.path().display()));
    let output = node.format(CLUSTER, &[]);
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("b is not a directory"));
    assert!(!node.path("a").exists());
}

#[test]
fn format_accepts_unstable_metadata_version_only_with_its_key() {
    let node = Node::new();
    let level = ["--feature", "metadata.version=34"];
    node.configure("unstable.api.versions.enable=true");
    assert_message(&node.format(CLUSTER, &level), &["not yet stable"]);
    assert_message(&node.format(CLUSTER, &["-r", "4.5-IV0"]), &["Unknown"]);
    node.configure("unstable.feature.versions.enable=true");
    assert!(node.format(CLUSTER, &level).status.success());
}

#[test]
fn static_directory_without_voters_is_reported_at_startup() {
    let words = "(kraft.version=0), but controller.quorum.voters is not set";
    for (name, is_static) in [("static-stopped", true), ("dynamic-stopped", false)] {
        let log = Node::lived(name).run_until("kraftd started");
        assert_eq!(log.contains(words), is_static, "{log}");
    }
}
