//! The first screen of the README: the commands on a recorded directory, and `make run`.

use std::process::Command;

use crate::harness::{OLDEST, Server, free_port, kraftd, run, script_of, shell, until_connects};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

#[runs::in_ci]
fn readme_commands_read_the_recorded_directory() {
    let mut lines = include_str!("../../README.md").lines();
    let dir = lines.find_map(|line| line.strip_prefix("D=")?.split(' ').next());
    let commands = lines.map_while(|line| line.strip_prefix("kraftd ")?.split('#').next());
    let codes = commands.map(|command| {
        let command = command.replace("$D", dir.expect("a directory"));
        let ended = run(kraftd().current_dir(ROOT).args(command.split_whitespace()));
        assert!(!ended.out.is_empty(), "{ended:?}");
        ended.code
    });
    // `status` reports the recorded outage.
    assert_eq!(Vec::from_iter(codes), [0, 2, 0].map(Some));
}

#[runs::in_ci]
fn make_run_works_with_the_oldest_release() {
    follow_make_run(OLDEST);
}

#[runs::in_promises]
fn make_run_works_with_each_later_release() {
    ["4.0.2", "4.1.2", "4.2.1", "4.3.1", "4.4.0"]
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
