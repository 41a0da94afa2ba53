//! Java's tools read the files of the controller under test.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::snapshots::log_end;
use crate::harness::normal::{Normal, difference};
use crate::harness::{Driver, Kind, Setup, run_java, until};

const DUMP: &str = "org.apache.kafka.tools.DumpLogSegments";
const SHELL: &str = "org.apache.kafka.shell.MetadataShell";

/// A checkpoint each second, so that every state has one.
const CHECKPOINTS: &str = "metadata.log.max.snapshot.interval.ms=1000";

/// Files of the metadata directory with this ending, sorted by name.
fn files(setup: &Setup, ending: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(setup.metadata_dir()).expect("a metadata directory");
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
fn administer(setup: &Setup, driver: &mut Driver) {
    let address = setup.broker_address();
    for i in 1..=6 {
        let (name, partitions) = (format!("topic-{i}"), i.to_string());
        driver.job(&["create", &address, &name, &partitions, "retention.ms=60000"]);
    }
    driver.job(&["grow", &address, "topic-1", "4"]);
    driver.job(&[
        "alter",
        &address,
        "TOPIC",
        "topic-2",
        "cleanup.policy=compact",
    ]);
    driver.job(&["alter", &address, "TOPIC", "topic-3", "retention.ms"]);
    driver.job(&["alter", &address, "BROKER", "", "log.cleaner.threads=1"]);
    driver.job(&["alter", &address, "BROKER", "2", "log.cleaner.threads=2"]);
    driver.job(&["delete", &address, "topic-6"]);
    driver.job(&["produce", &address, "topic-4", "10", "idempotent"]);
}

/// Waits for a checkpoint with all records before the offset.
#[track_caller]
fn checkpoint_after(setup: &Setup, offset: u64) -> PathBuf {
    until(
        "a checkpoint of everything",
        Duration::from_secs(60),
        || {
            files(setup, ".checkpoint")
                .last()
                .is_some_and(|last| end_offset(last) >= offset)
        },
    );
    files(setup, ".checkpoint").pop().expect("there was one")
}

#[runs::in_ci]
fn dump_tool_reads_all_files() {
    let kind = Kind::under_test();
    let mut setup = Setup::new();
    setup.add_controller_line(CHECKPOINTS);
    setup.format(kind, &[]);
    let mut controller = setup.start_controller(kind);
    let broker = setup.start_broker("4.4.0");
    let mut driver = Driver::start();
    administer(&setup, &mut driver);
    let end = log_end(&setup, &mut driver);
    checkpoint_after(&setup, end);
    broker.shut_down();
    controller.server.stop();

    let mut topics = 0;
    for path in files(&setup, ".log")
        .into_iter()
        .chain(files(&setup, ".checkpoint"))
    {
        let file = path.to_str().expect("UTF-8");
        let output = driver.tool(DUMP, &["--cluster-metadata-decoder", "--files", file]);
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
    let endings: &[&str] = if kind == Kind::Kraftd {
        &["index"]
    } else {
        &[".index"]
    };
    for path in endings.iter().flat_map(|ending| files(&setup, ending)) {
        let file = path.to_str().expect("UTF-8");
        let output = driver.tool(DUMP, &["--index-sanity-check", "--files", file]);
        let text = output.out.join("\n");
        assert_eq!(output.code, 0, "{file}: {output:?}");
        assert!(
            !text.contains("Mismatches") && !text.contains("Exception"),
            "{file}: {text}"
        );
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
    let mut setup = Setup::new();
    setup.add_controller_line(CHECKPOINTS);
    setup.format(kind, &["--release-version", "4.3-IV0"]);
    let controller = setup.start_controller(kind);
    let broker = setup.start_broker("4.4.0");
    let mut driver = Driver::start();
    administer(&setup, &mut driver);
    driver.job(&["led", &setup.broker_address(), "5"]);
    let end = log_end(&setup, &mut driver);
    let checkpoint = checkpoint_after(&setup, end);
    // Stops the other processes: on a busy machine the shell runs its command before the file is
    // loaded.
    drop((driver, broker, controller));
    tree(&setup, &checkpoint)
}

/// The normalized tree of a checkpoint in the shell. Version 4.3.1 is the newest published one and
/// supports levels up to 4.3-IV0.
fn tree(setup: &Setup, checkpoint: &Path) -> Vec<String> {
    // Copies the file, since the shell locks its directory.
    let shown = setup.path("shown/__cluster_metadata-0");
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
    let normal = Normal::new(setup)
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
