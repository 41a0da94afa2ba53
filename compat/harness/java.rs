//! The jars of real releases, downloaded by Maven once, and commands that run their main classes.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use kraftd_core::types::shell::word;

use super::process::{Ended, run};

fn compat() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("compat")
}

/// The binary under test: `COMPAT_KRAFTD`, or else the one of this build.
pub(crate) fn kraftd_path() -> PathBuf {
    let other = std::env::var_os("COMPAT_KRAFTD");
    let path = other.unwrap_or_else(|| env!("CARGO_BIN_EXE_kraftd").into());
    std::path::absolute(path).expect("a path")
}

/// An example of this build, such as `generate`. `make system-tests` builds those that a system
/// test needs.
pub(crate) fn example(name: &str) -> PathBuf {
    let examples = Path::new(env!("CARGO_BIN_EXE_kraftd")).with_file_name("examples");
    examples.join(name)
}

/// The ends of the range of releases that kraftd supports.
pub(crate) const OLDEST: &str = "3.9.2";
const NEWEST: &str = "4.4.0";
/// The values of `KAFKA`. Those between the ends serve only the system tests that `make test-all`
/// names.
const RELEASES: [&str; 4] = [OLDEST, "4.2.2", "4.3.2", NEWEST];

/// The release of tools, brokers and Java controllers: `KAFKA`, or else the newest.
pub(crate) fn release() -> &'static str {
    let chosen = std::env::var("KAFKA").unwrap_or_default();
    if chosen.is_empty() {
        return NEWEST;
    }
    let known = RELEASES.into_iter().find(|release| *release == chosen);
    known.unwrap_or_else(|| panic!("KAFKA={chosen} is none of {RELEASES:?}"))
}

/// The option of `format` for the highest level at which the brokers of [`release`] register.
/// `None` if that is the default level.
pub(super) fn release_version_option() -> Option<String> {
    let (minor_release, _patch) = release().rsplit_once('.')?;
    (release() != NEWEST).then(|| format!("--release-version={minor_release}"))
}

/// The name in `release` of a main class of the newest release.
pub(super) fn main_class<'a>(release: &str, main: &'a str) -> &'a str {
    match (release, main) {
        (OLDEST, "org.apache.kafka.tools.AclCommand") => "kafka.admin.AclCommand",
        (OLDEST | "4.2.2" | "4.3.2", "org.apache.kafka.tools.ConfigCommand") => {
            "kafka.admin.ConfigCommand"
        }
        (OLDEST | "4.2.2", "org.apache.kafka.tools.DumpLogSegments") => {
            "kafka.tools.DumpLogSegments"
        }
        _ => main,
    }
}

/// Downloads the jars of a release, compiles our helpers and writes the archive, once.
pub(crate) fn prepare(release: &str) {
    static PREPARED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut prepared = PREPARED.lock().unwrap_or_else(PoisonError::into_inner);
    if prepared.insert(release.to_owned()) {
        // No other release starts often enough to repay a class-data archive.
        let archived = (release == self::release()).then_some(release);
        for (script, arg) in [("jars.sh", Some(release)), ("classes.sh", archived)] {
            let ended = run(Command::new(compat().join(script)).args(arg));
            assert_eq!(ended.code, Some(0), "{script}:\n{}{}", ended.out, ended.err);
        }
    }
}

/// The jars of Strimzi's plugins, for a class path.
pub(super) fn strimzi_jars() -> String {
    prepare("strimzi");
    format!("{}/java/jars/strimzi/*", compat().display())
}

/// The jar of this version of the JMX exporter's agent.
pub(crate) fn exporter_jar(version: &str) -> PathBuf {
    let name = format!("exporter-{version}");
    prepare(&name);
    compat().join(format!(
        "java/jars/{name}/jmx_prometheus_javaagent-{version}.jar"
    ))
}

/// The class path of a release, with each jar listed as by Kafka's scripts.
pub(crate) fn listed_class_path(release: &str) -> OsString {
    prepare(release);
    let jars = fs::read_dir(compat().join("java/jars").join(release)).expect("the jars");
    let paths = jars.map(|jar| jar.expect("an entry").path());
    std::env::join_paths(paths).expect("paths without a colon")
}

/// The variable that gives a JVM more options.
pub(crate) const JAVA_OPTIONS: &str = "JDK_JAVA_OPTIONS";

/// A JVM of a release, with the logging configuration `server` or `tools`.
pub(super) fn java(release: &str, logging: &str, main: &str) -> Command {
    prepare(release);
    let dir = compat().join("java").display().to_string();
    let path = format!("{dir}/target/helpers.jar:{dir}/jars/{release}/*");
    let mut command = Command::new("java");
    command.env("COLUMNS", "80").args([
        format!("@{dir}/conf/jvm.options"),
        format!("-Dlog4j2.configurationFile={dir}/conf/log4j2-{logging}.properties"),
        format!("-Dlog4j.configuration=file:{dir}/conf/log4j-{logging}.properties"),
    ]);
    // A missing file would also turn off the JDK's own archive.
    let archive = format!("{dir}/target/{release}.jsa");
    if Path::new(&archive).exists() {
        command.arg(format!("-XX:SharedArchiveFile={archive}"));
    }
    command.args(["-cp", &path, main_class(release, main)]);
    command
}

/// Runs a command line tool of a release in a JVM of its own.
pub(crate) fn run_java(release: &str, main: &str, args: &[&str]) -> Ended {
    run(java(release, "tools", main).args(args))
}

/// Kafka's scripts, with their main classes.
pub(crate) const SCRIPTS: [(&str, &str); 14] = [
    ("kafka-acls.sh", "org.apache.kafka.tools.AclCommand"),
    ("kafka-cluster.sh", "org.apache.kafka.tools.ClusterTool"),
    ("kafka-configs.sh", "org.apache.kafka.tools.ConfigCommand"),
    (
        "kafka-consumer-groups.sh",
        "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    ),
    (
        "kafka-dump-log.sh",
        "org.apache.kafka.tools.DumpLogSegments",
    ),
    ("kafka-features.sh", "org.apache.kafka.tools.FeatureCommand"),
    (
        "kafka-leader-election.sh",
        "org.apache.kafka.tools.LeaderElectionCommand",
    ),
    (
        "kafka-metadata-quorum.sh",
        "org.apache.kafka.tools.MetadataQuorumCommand",
    ),
    (
        "kafka-metadata-shell.sh",
        "org.apache.kafka.shell.MetadataShell",
    ),
    (
        "kafka-reassign-partitions.sh",
        "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
    ),
    ("kafka-server-start.sh", "kafka.Kafka"),
    ("kafka-storage.sh", "kafka.tools.StorageTool"),
    ("kafka-topics.sh", "org.apache.kafka.tools.TopicCommand"),
    (
        "kafka-transactions.sh",
        "org.apache.kafka.tools.TransactionsCommand",
    ),
];

/// A shell in `dir` that finds `kraftd`, and the [`SCRIPTS`] with the bodies that `body` gives
/// them.
pub(crate) fn shell(dir: &Path, body: impl Fn(&str) -> String) -> Command {
    let bin = dir.join("bin");
    fs::create_dir_all(&bin).expect("a writable directory");
    let own = (
        "kraftd",
        format!("exec {} \"$@\"", word(&kraftd_path().to_string_lossy())),
    );
    for (name, body) in SCRIPTS
        .map(|(name, main)| (name, body(main)))
        .into_iter()
        .chain([own])
    {
        let text = format!("#!/bin/sh\n{body}\n");
        // No other thread may inherit a script that is open for writing.
        let write = r#"printf %s "$1" > "$0" && chmod +x "$0""#;
        assert_eq!(
            run(Command::new("sh")
                .args(["-c", write])
                .arg(bin.join(name))
                .arg(text))
            .code,
            Some(0)
        );
    }
    let path = format!(
        "{}:{}",
        bin.display(),
        std::env::var("PATH").expect("a PATH")
    );
    let mut shell = Command::new("sh");
    shell.current_dir(dir).env("PATH", path).arg("-ec");
    shell
}

/// The body of a script that runs a tool of [`release`] in a JVM of its own.
pub(crate) fn tool_script(main: &str) -> String {
    script_of(release(), main)
}

/// The same for any release.
pub(crate) fn script_of(release: &str, main: &str) -> String {
    let command = java(release, "tools", main);
    let words = Vec::from_iter(command.get_args().map(|it| word(&it.to_string_lossy())));
    format!("exec java {} \"$@\"", words.join(" "))
}
