//! The output of commands in a terminal of 80 columns.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::ffi::OsStrExt as _;
use std::process::Stdio;

use anstream::adapter::strip_str;
use rustix::fs::{Mode, OFlags};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use crate::harness::fixture::fixtures;
use crate::harness::program::{kraftd, output};

const COLUMNS: u16 = 80;

/// What `kraftd WORDS` writes to stdout and stderr in a pseudo-terminal, without colour.
fn in_terminal(words: &[&str]) -> String {
    let screen = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
    fcntl_setfd(&screen, FdFlags::CLOEXEC).unwrap();
    grantpt(&screen).unwrap();
    unlockpt(&screen).unwrap();
    let name = ptsname(&screen, Vec::new()).unwrap();
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let terminal = rustix::fs::open(OsStr::from_bytes(name.as_bytes()), flags, Mode::empty());
    let terminal = terminal.unwrap();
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
    let _ = File::from(screen).read_to_end(&mut bytes);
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

#[test]
fn wrong_argument_cannot_send_escape_codes() {
    let text = in_terminal(&["fsck", "dir", "a\u{7}\u{1b}[2J"]);
    assert!(text.contains("unexpected argument"), "{text}");
    assert!(!text.contains(['\u{7}', '\u{1b}']), "{text:?}");
}
