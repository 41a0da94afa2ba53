//! The examples of the README: the commands on a recorded directory, and `make run`.

use std::process::Command;
use std::time::Duration;

use regex::Regex;

use crate::harness::{
    Ended, OLDEST, Server, free_port, kraftd, run, script_of, shell, until, until_connects,
};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const README: &str = include_str!("../../README.md");
const EXAMPLE: &str = "fixtures/4.4.0/example";
const TOPICS: [&str; 3] = ["orders", "page-views", "payments"];

/// The README's first `sh` block that has this text, and the rest of the README.
fn block_with(text: &str) -> (&'static str, &'static str) {
    let mut blocks = README.match_indices("```sh\n").filter_map(|(at, fence)| {
        let (_, rest) = README.split_at(at + fence.len());
        rest.split_once("```\n")
    });
    let found = blocks.find(|(block, _)| block.contains(text));
    found.unwrap_or_else(|| panic!("the README has no sh block with {text:?}"))
}

/// Runs commands in the root of the clone, with `body` in each of Kafka's scripts.
fn run_in_clone(commands: &str, body: impl Fn(&str) -> String) -> Ended {
    let dir = tempfile::tempdir().expect("a directory");
    let files = || run(Command::new("ls").current_dir(ROOT).args(["-AR", EXAMPLE])).out;
    let before = files();
    let ended = run(shell(dir.path(), body).current_dir(ROOT).arg(commands));
    assert_eq!(files(), before, "{commands} changed the clone");
    ended
}

/// Removes what depends on the clock: ages, and dates, which `status` omits for recent times.
fn without_ages(text: &str) -> String {
    let rule = Regex::new(r"\d{4}-\d\d-\d\d |, (\d+ [a-z]+ )+ago").expect("a regex");
    rule.replace_all(text, "").into_owned()
}

#[runs::in_test]
fn readme_commands_read_the_example() {
    let (block, rest) = block_with("target/debug/kraftd status ");
    let shown = rest.split_once("```text\n").expect("a text block").1;
    let shown = shown.split_once("```").expect("its end").0;
    for line in block.lines() {
        // The harness has the binary under test in its PATH.
        let command = line.strip_prefix("target/debug/").expect(line);
        assert!(command.contains(EXAMPLE), "{line}");
        let ended = run_in_clone(command, |_| String::new());
        let is_status = command.starts_with("kraftd status ");
        // `status` reports the recorded outage.
        let code = if is_status { 2 } else { 0 };
        assert_eq!(ended.code, Some(code), "{line}: {ended:?}");
        assert!(!ended.out.is_empty(), "{line}: {ended:?}");
        if is_status {
            assert_eq!(without_ages(&ended.out), without_ages(shown));
        }
    }
}

#[runs::in_test]
fn metadata_shell_reads_the_example() {
    list_topics("shell-4.4.0");
}

#[runs::in_promises]
fn metadata_shell_of_each_other_release_reads_the_example() {
    // Maven has no shell of 4.2.2 and 4.3.2.
    ["shell-3.9.2", "4.0.2", "4.1.2", "4.2.1", "shell-4.3.1"]
        .into_iter()
        .for_each(list_topics);
}

fn list_topics(jars: &str) {
    let (block, _) = block_with("kafka-metadata-shell.sh ");
    // On a busy machine, the shell can run its command before it has loaded the file.
    until("the shell lists topics", Duration::from_secs(60), || {
        let ended = run_in_clone(block, |main| script_of(jars, main));
        assert_eq!(ended.code, Some(0), "{jars}: {ended:?}");
        let listed = Vec::from_iter(ended.out.split_whitespace());
        assert!(listed.is_empty() || listed == TOPICS, "{jars}: {ended:?}");
        !listed.is_empty()
    });
}

#[runs::in_ci]
fn make_run_works_with_the_oldest_release() {
    follow_make_run(OLDEST);
}

#[runs::in_promises]
fn make_run_works_with_each_later_release() {
    ["4.0.2", "4.1.2", "4.2.2", "4.3.2", "4.4.0"]
        .into_iter()
        .for_each(follow_make_run);
}

fn follow_make_run(release: &str) {
    let (dir, broker_port) = (tempfile::tempdir().expect("a directory"), free_port());
    let ports = [
        ("PORT", free_port()),
        ("HTTP_PORT", free_port()),
        ("BROKER_PORT", broker_port),
    ];
    let mut script = Command::new(format!("{ROOT}/compat/run.sh"));
    script
        .env("KRAFTD", kraftd().get_program())
        .env("DATA", dir.path().join("data"))
        .envs(ports.map(|(name, port)| (name, port.to_string())));
    let mut controller = Server::start("make run", &mut script);
    controller.until_says("make demo");
    assert_eq!(controller.lines_with("(3.9 to 4.4)").len(), 1);
    let printed = controller
        .lines_with("  bin/kafka-")
        .into_iter()
        .map(|line| {
            let mut command = shell(dir.path(), |main| script_of(release, main));
            command.arg(format!("exec {line}"));
            command
        });
    let [format, start, create] = &mut Vec::from_iter(printed)[..] else {
        panic!("not three commands");
    };
    let formatted = run(format);
    assert_eq!(formatted.code, Some(0), "{release}: {formatted:?}");
    let _broker = Server::start("broker", start);
    until_connects(broker_port);
    let created = run(create);
    assert!(
        created.out.contains("Created topic first"),
        "{release}: {created:?}"
    );
}
