//! Java's tools read the files of the controller under test.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::snapshots::log_end;
use crate::harness::normal::{Normal, difference};
use crate::harness::{
    Builder, CONTROLLER, Cluster, Kind, OLDEST, SOLE_BROKER, block, run, run_java, script_of,
    shell, until,
};

const DUMP: &str = "org.apache.kafka.tools.DumpLogSegments";
const SHELL: &str = "org.apache.kafka.shell.MetadataShell";

/// A checkpoint each second, so that every state has one.
const CHECKPOINTS: &str = "metadata.log.max.snapshot.interval.ms=1000";

/// Files of the metadata directory with this ending, sorted by name.
fn files(cluster: &Cluster, ending: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(cluster.metadata_dir(CONTROLLER)).expect("a metadata directory");
    let mut files: Vec<PathBuf> = entries
        .map(|entry| entry.expect("readable").path())
        .collect();
    files.retain(|path| path.to_string_lossy().ends_with(ending));
    files.sort();
    files
}

/// The end offset in the name of a checkpoint.
fn end_offset(checkpoint: &Path) -> u64 {
    let name = checkpoint
        .file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default();
    name.split('-')
        .next()
        .and_then(|digits| digits.parse().ok())
        .unwrap_or_default()
}

/// Makes the same changes of all kinds on every cluster.
fn administer(cluster: &mut Cluster) {
    for i in 1..=6 {
        let (name, partitions) = (format!("topic-{i}"), i.to_string());
        cluster.job("create", &[&name, &partitions, "retention.ms=60000"]);
    }
    cluster.job("grow", &["topic-1", "4"]);
    cluster.job("alter", &["TOPIC", "topic-2", "cleanup.policy=compact"]);
    cluster.job("alter", &["TOPIC", "topic-3", "retention.ms"]);
    cluster.job("alter", &["BROKER", "", "log.cleaner.threads=1"]);
    cluster.job("alter", &["BROKER", "2", "log.cleaner.threads=2"]);
    cluster.job("delete", &["topic-6"]);
    cluster.job("produce", &["topic-4", "10", "idempotent"]);
}

/// Waits for a checkpoint with all records before the offset.
#[track_caller]
fn checkpoint_after(cluster: &Cluster, offset: u64) -> PathBuf {
    until(
        "a checkpoint of everything",
        Duration::from_secs(60),
        || {
            files(cluster, ".checkpoint")
                .last()
                .is_some_and(|last| end_offset(last) >= offset)
        },
    );
    files(cluster, ".checkpoint").pop().expect("there was one")
}

#[runs::in_ci]
fn dump_tool_reads_all_files() {
    let kind = Kind::under_test();
    let builder = Builder::standalone(kind).controller_lines(&[CHECKPOINTS]);
    let mut cluster = builder.sole_broker("4.4.0").launch(&[]);
    administer(&mut cluster);
    let end = log_end(&mut cluster);
    checkpoint_after(&cluster, end);
    cluster.stop(SOLE_BROKER);
    cluster.stop(CONTROLLER);

    let mut topics = 0;
    for path in files(&cluster, ".log")
        .into_iter()
        .chain(files(&cluster, ".checkpoint"))
    {
        let file = path.to_str().expect("UTF-8");
        let output = cluster
            .driver
            .tool(DUMP, &["--cluster-metadata-decoder", "--files", file]);
        let text = output.out.join("\n");
        assert_eq!(output.code, 0, "{file}: {output:?}");
        assert!(output.err.is_empty(), "{file}: {:?}", output.err);
        assert!(text.contains("isvalid: true"), "{file}: no batch:\n{text}");
        for bad in [
            "isvalid: false",
            "Exception",
            "Error at",
            "Could not",
            "unknown",
            "bytes remain",
        ] {
            assert!(!text.contains(bad), "{file}: {bad}\n{text}");
        }
        topics += text.matches(r#""type":"TOPIC_RECORD""#).count();
    }
    assert!(topics >= 6, "{topics} topics in the log instead of six");
    // A Java controller leaves zeros after the entries of its time index, which its tool rejects.
    let ending = match kind {
        Kind::Kraftd => "index",
        Kind::Java(_) => ".index",
    };
    for path in files(&cluster, ending) {
        let file = path.to_str().expect("UTF-8");
        let output = cluster
            .driver
            .tool(DUMP, &["--index-sanity-check", "--files", file]);
        let text = output.out.join("\n");
        assert_eq!(output.code, 0, "{file}: {output:?}");
        assert!(
            !text.contains("Mismatches") && !text.contains("Exception"),
            "{file}: {text}"
        );
    }
}

#[runs::in_ci]
fn guide_inspects_the_directory_of_a_running_controller() {
    let builder = Builder::standalone(Kind::under_test()).controller_lines(&[CHECKPOINTS]);
    let mut cluster = builder
        .sole_broker(OLDEST)
        .launch(&["--release-version", "3.9"]);
    cluster.job("create", &["orders", "1"]);
    let end = log_end(&mut cluster);
    checkpoint_after(&cluster, end);
    let dir = tempfile::tempdir().expect("a directory");
    let script = |main: &str| script_of(if main == SHELL { "shell-4.3.1" } else { OLDEST }, main);
    for heading in [
        "See the present state",
        "Open a snapshot in the metadata shell",
        "List the records",
    ] {
        let text = block("inspect.md", heading, 0).text();
        // The guide says to repeat a command that shows no topics.
        until(heading, Duration::from_secs(60), || {
            let ended = run(shell(dir.path(), script)
                .env("DIR", cluster.log_dir(CONTROLLER))
                .arg(&text));
            assert_eq!(ended.code, Some(0), "{heading}: {ended:?}");
            ended.out.contains("orders")
        });
    }
}

#[runs::in_ci]
fn metadata_shell_shows_the_same_as_with_java() {
    let java = lived(Kind::Java("4.4.0"));
    let kraftd = lived(Kind::under_test());
    assert!(
        java.iter().any(|line| line.contains("topic-5")),
        "{java:#?}"
    );
    let difference = difference(&java, &kraftd);
    assert!(
        difference.is_empty(),
        "- after Java's controller, + kraftd\n{difference}"
    );
}

/// The tree after a controller of this kind made all changes.
fn lived(kind: Kind) -> Vec<String> {
    let builder = Builder::standalone(kind).controller_lines(&[CHECKPOINTS]);
    let mut cluster = builder
        .sole_broker("4.4.0")
        .launch(&["--release-version", "4.3-IV0"]);
    administer(&mut cluster);
    cluster.job("led", &["5"]);
    let end = log_end(&mut cluster);
    let checkpoint = checkpoint_after(&cluster, end);
    // Stops the other processes: on a busy machine the shell runs its command before the file is
    // loaded.
    cluster.kill_all(&[SOLE_BROKER, CONTROLLER]);
    tree(&cluster, &checkpoint)
}

/// The normalized tree of a checkpoint in the shell of Kafka 4.3.1, which supports levels up to
/// 4.3-IV0.
fn tree(cluster: &Cluster, checkpoint: &Path) -> Vec<String> {
    // Copies the file, since the shell locks its directory.
    let shown = cluster.path("shown/__cluster_metadata-0");
    fs::create_dir_all(&shown).expect("a writable directory");
    let shown = shown.join(checkpoint.file_name().expect("a name"));
    fs::copy(checkpoint, &shown).expect("a writable directory");
    let file = shown.to_str().expect("UTF-8");
    // Repeats while the shell shows an empty image, before it has loaded the file.
    let mut text = String::new();
    until("the shell shows the file", Duration::from_secs(60), || {
        let ended = run_java("shell-4.3.1", SHELL, &["--snapshot", file, "tree", "/"]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        text = ended.out;
        !text.lines().any(|line| line.trim() == "Optional.empty")
    });
    let normal = Normal::new(cluster)
        .with(
            r"offset -?\d+, epoch -?\d+, time .*",
            "offset <n>, epoch <n>, time <time>",
        )
        .with(r"(BrokerRegistration\(id=\d+, epoch)=\d+", "$1=<n>");
    without_ids(text.lines().map(|line| normal.line(line)).collect())
}

/// Removes `byId`, whose order is random: `byName` has the same topics.
fn without_ids(lines: Vec<String>) -> Vec<String> {
    let mut inside = false;
    let mut kept = Vec::new();
    for line in lines {
        let depth = line.len() - line.trim_start().len();
        inside = if depth == 4 {
            line.trim() == "byId:"
        } else {
            inside && depth > 4
        };
        if !inside {
            kept.push(line);
        }
    }
    kept
}
