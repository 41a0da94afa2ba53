//! The output of commands in a terminal of 80 columns.

use std::io::Read as _;
use std::process::Stdio;

use anstream::adapter::strip_str;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::protocol::StrBytes;
use kraftd_harness::terminal::open_terminal;
use kraftd_test_support::fixtures;
use rustix::termios::{Winsize, tcsetwinsize};

use crate::setup::controller::Kraftd;
use crate::setup::node::HOST;
use crate::setup::program::{kraftd, output};
use crate::setup::requests::{heartbeat, registration};

const COLUMNS: u16 = 80;

/// What `kraftd WORDS` writes to stdout and stderr in a pseudo-terminal, without colour.
fn in_terminal(words: &[&str]) -> String {
    let (mut screen, terminal) = open_terminal();
    let size = Winsize {
        ws_row: 50,
        ws_col: COLUMNS,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    tcsetwinsize(&terminal, size).unwrap();

    let mut child = kraftd(words)
        .current_dir(fixtures().join("4.4.0/full"))
        .env("NO_COLOR", "1")
        .stdin(Stdio::null())
        .stdout(terminal.try_clone().unwrap())
        .stderr(terminal)
        .spawn()
        .unwrap();
    let mut bytes = Vec::new();
    // Linux reports the end of a pseudo-terminal as EIO.
    let _ = screen.read_to_end(&mut bytes);
    child.wait().unwrap();
    String::from_utf8(bytes).unwrap().replace("\r\n", "\n")
}

#[track_caller]
fn assert_fits(words: &[&str]) -> String {
    let text = in_terminal(words);
    assert!(!text.is_empty(), "{words:?}");
    let mut is_example = false;
    // On a slow machine, a progress bar redraws its line.
    for line in text.split(['\n', '\r']) {
        let fits = strip_str(line).to_string().chars().count() <= COLUMNS.into();
        assert!(fits || is_example, "{words:?}: {line}");
        is_example = line == "Example:";
    }
    text
}

#[test]
fn help_fits_and_keeps_its_words_and_examples() {
    let overview = output(&["--help"]).out;
    let rows = overview.lines().filter_map(|line| line.strip_prefix("  "));
    let names = rows.filter_map(|row| row.split(' ').next().filter(|name| !name.is_empty()));
    let mut calls = vec![
        vec!["--help"],
        vec!["help"],
        vec!["help", "json"],
        vec!["profile", "save", "--help"],
    ];
    for name in names {
        calls.extend([vec![name, "-h"], vec![name, "--help"], vec!["help", name]]);
    }
    assert!(calls.len() > 90, "{overview}");

    for words in calls {
        let wrapped = assert_fits(&words);
        let piped = output(&words).out;
        let has_same_words = wrapped.split_whitespace().eq(piped.split_whitespace());
        assert!(has_same_words, "{words:?}: {wrapped}");
        let example = piped.lines().skip_while(|line| *line != "Example:").nth(1);
        assert!(
            example.is_none_or(|line| wrapped.contains(line)),
            "{words:?}"
        );
    }
    // A pipe gets whole lines.
    assert!(overview.lines().any(|line| line.len() > COLUMNS.into()));
}

#[test]
fn tables_fit() {
    let source = "dynamic-stopped";
    let commands: [&[&str]; 7] = [
        &["state", source],
        &["state", source, "brokers"],
        &["state", source, "topics"],
        &["state", source, "acls"],
        &["history", source],
        &["fsck", source],
        &["rehearse", source],
    ];
    for words in commands {
        assert_fits(words);
    }
}

fn topic(name: &'static str, replicas: i16, min_isr: &'static str) -> CreatableTopic {
    let config = CreatableTopicConfig::default()
        .with_name("min.insync.replicas".into())
        .with_value(Some(min_isr.into()));
    CreatableTopic::default()
        .with_name(StrBytes::from(name).into())
        .with_num_partitions(12)
        .with_replication_factor(replicas)
        .with_configs(vec![config])
}

#[test]
fn outage_of_a_broker_takes_at_most_ten_lines() {
    let controller = Kraftd::start(&["broker.session.timeout.ms=600000"]);
    let [_, victim] = [1001, 1002].map(|id| {
        let beat = heartbeat(id, controller.call(4, &registration(id)).broker_epoch);
        assert!(!controller.call(1, &beat).is_fenced);
        beat
    });
    let topics = vec![
        topic("clicks", 1, "1"),
        topic("payments", 2, "2"),
        topic("logs", 2, "1"),
    ];
    controller.call(7, &CreateTopicsRequest::default().with_topics(topics));
    controller.call(1, &victim.with_want_fence(true));

    let address = format!("--bootstrap-controller={HOST}:{}", controller.node.port);
    let text = in_terminal(&["status", &address]);

    let mut lines = text
        .lines()
        .skip_while(|line| !line.contains("Critical: broker 1002"));
    let headline = lines.next().expect(&text);
    let details = Vec::from_iter(lines.take_while(|line| line.starts_with("  ")));
    let entry = format!("{headline} {}", details.concat());
    for part in ["offline", "acks=all", "under-replicated", "start"] {
        assert!(entry.contains(part), "{text}");
    }
    assert!(details.len() < 10, "{text}");
    assert!(
        details.iter().all(|line| line.len() <= COLUMNS.into()),
        "{text}"
    );
}

#[test]
fn wrong_argument_cannot_send_escape_codes() {
    let text = in_terminal(&["fsck", "dir", "a\u{7}\u{1b}[2J"]);
    assert!(text.contains("unexpected argument"), "{text}");
    assert!(!text.contains(['\u{7}', '\u{1b}']), "{text:?}");
}
