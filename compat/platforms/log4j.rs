//! The real log4j of Kafka 3.9 and 4.4, and kraftd with the same options.
//!
//! Each process gets a controller's config without a node id. So it logs a line at the level INFO,
//! then an error, and ends.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use crate::harness::{OLDEST, kraftd_path, listed_class_path, run};

const NEWEST: &str = "4.4.0";

/// The options name both configs, as after an upgrade of Kafka.
const OPTIONS: [&str; 3] = [
    "-Dkafka.logs.dir=logs",
    "-Dlog4j.configuration=file:log4j.properties",
    "-Dlog4j2.configurationFile=log4j2.yaml",
];

const OF_LOG4J_1: &str = "root=INFO, console, file
log4j.rootLogger=${root}
log4j.appender.console=org.apache.log4j.ConsoleAppender
log4j.appender.console.layout=org.apache.log4j.SimpleLayout
log4j.appender.file=org.apache.log4j.DailyRollingFileAppender
log4j.appender.file.File=${kafka.logs.dir}/one.log
log4j.appender.file.layout=org.apache.log4j.SimpleLayout
";

const OF_LOG4J_2: &str = "Configuration:
  Properties: {Property: {name: main, value: file}}
  Appenders:
    Console: {name: console, PatternLayout: {pattern: '%p %m%n'}}
    File: {name: file, fileName: '${sys:kafka.logs.dir}/two.log',
           PatternLayout: {pattern: '%p %m%n'}}
  Loggers:
    Root: {level: INFO, AppenderRef: [{ref: console}, {ref: '${main}'}]}
";

/// For the console and each file: whether it has lines at the level INFO.
type Outputs = BTreeMap<String, bool>;

#[runs::in_promises]
fn files_and_thresholds_are_those_of_the_real_log4j() {
    let root = "\nlog4j.rootLogger";
    let before_root = |line: &str| (root, format!("\n{line}{root}"));
    let filter = "name: file, ThresholdFilter: {level: WARN},";

    for (release, (old, new), is_console_verbose, is_file_verbose) in [
        (OLDEST, before_root(""), true, true),
        (
            OLDEST,
            before_root("log4j.appender.file.Threshold=WARN"),
            true,
            false,
        ),
        (
            OLDEST,
            before_root("log4j.appender.console.Threshold=WARN"),
            false,
            true,
        ),
        (OLDEST, before_root("log4j.threshold=WARN"), false, false),
        (NEWEST, before_root(""), true, true),
        (NEWEST, ("name: file,", filter.to_owned()), true, false),
        (
            NEWEST,
            ("ref: console", "ref: console, level: WARN".to_owned()),
            false,
            true,
        ),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name, text: &str| fs::write(dir.path().join(name), text).expect("a file");
        write("log4j.properties", &OF_LOG4J_1.replace(old, &new));
        write("log4j2.yaml", &OF_LOG4J_2.replace(old, &new));
        write("server.properties", "process.roles=controller");
        let kraftd_as_java = dir.path().join("java");
        symlink(kraftd_path(), &kraftd_as_java).expect("a link");

        let file = if release == OLDEST {
            "one.log"
        } else {
            "two.log"
        };
        let expected = Outputs::from([
            ("console".to_owned(), is_console_verbose),
            (file.to_owned(), is_file_verbose),
        ]);
        for java in [Path::new("java"), &kraftd_as_java] {
            assert_eq!(
                outputs(java, release, dir.path()),
                expected,
                "{java:?} {release} {new}"
            );
        }
    }
}

fn outputs(java: &Path, release: &str, dir: &Path) -> Outputs {
    let mut command = Command::new(java);
    command
        .current_dir(dir)
        .env_remove("RUST_LOG")
        .args(OPTIONS);
    command.arg("-cp").arg(listed_class_path(release));
    let ended = run(command.args(["kafka.Kafka", "server.properties"]));
    assert_eq!(ended.code, Some(1), "{ended:?}");

    let mut texts = vec![("console".to_owned(), ended.out + &ended.err)];
    for entry in fs::read_dir(dir.join("logs"))
        .expect("a folder of logs")
        .flatten()
    {
        let text = fs::read_to_string(entry.path()).expect("a log file");
        texts.push((entry.file_name().to_string_lossy().into_owned(), text));
    }
    fs::remove_dir_all(dir.join("logs")).expect("a writable directory");

    let has_info = texts
        .into_iter()
        .map(|(name, text)| (name, text.contains("INFO ")));
    has_info.collect()
}
