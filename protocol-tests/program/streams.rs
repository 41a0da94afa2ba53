//! `-` in place of a file.

use std::fs::{self, File};
use std::process::Stdio;

use kraftd_harness::fixture::copy;
use kraftd_harness::process::{run, run_as_is};
use kraftd_test_support::fixtures;

use crate::setup::program::{kraftd, run_in};

#[test]
fn backup_goes_to_stdout_unless_that_would_lose_it() {
    let (dir, temporary) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    copy(
        &fixtures().join("4.4.0/lived/dynamic-killed"),
        &dir.path().join("old"),
    );
    let backup = |out: Stdio| {
        let mut command = kraftd(&["backup", "old", "-"]);
        command.current_dir(&dir).env("TMPDIR", temporary.path());
        run_as_is(command.stdout(out).stderr(Stdio::piped()))
    };
    backup(File::create(dir.path().join("file")).unwrap().into()).assert(0, "");
    assert!(run_in(&dir, 0, "fsck file").contains("\nfile: sound"));
    assert!(run_in(&dir, 0, "diff old file --json").contains(r#""changes":[]"#));
    // The other end of a new pseudo-terminal is never opened.
    let terminal = File::options().write(true).open("/dev/ptmx").unwrap();
    backup(terminal.into()).assert(1, "stdout is a terminal");
    let (closed, _) = std::os::unix::net::UnixStream::pair().unwrap();
    closed.shutdown(std::net::Shutdown::Write).unwrap();
    backup(std::os::fd::OwnedFd::from(closed).into()).assert(1, "incomplete: Broken pipe");
    assert!(!dir.path().join("-").exists());
    assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 0);
}

#[test]
fn other_arguments_refuse_it() {
    let dir = tempfile::tempdir().unwrap();
    for (code, words) in [
        (1, "backup - file"),
        (1, "fsck -"),
        (2, "state -"),
        (2, "dump -"),
        (2, "diff a -"),
        (2, "recover - --to new"),
        (2, "recover old --to -"),
        (2, "observe file --dir -"),
        (2, "observe -"),
        (2, "health --command-config -"),
    ] {
        assert!(
            run_in(&dir, code, words).contains("cannot be stdin or stdout"),
            "{words}"
        );
    }
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
    run(&mut kraftd(&["backup", "--bootstrap-controller=a:1"])).assert(2, "FILE is missing");
}

#[test]
fn empty_file_of_a_failed_backup_is_called_empty() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("backup.tgz"), "").unwrap();
    for command in ["fsck", "state"] {
        let error = run_in(&dir, 1, &format!("{command} backup.tgz"));
        assert!(error.contains("backup.tgz is empty"), "{error}");
    }
}
