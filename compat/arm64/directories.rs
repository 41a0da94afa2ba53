//! The directories in `fixtures/`, which releases of Kafka and of kraftd have written on x86.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use kraftd_test_support::fixtures;
use serde_json::Value;

use super::{LARGE_PAGES, arm64_binary, emulated, start_emulated};
use crate::harness::{Builder, CONTROLLER, Kind, Voters, kraftd, run};

/// Each log directory at or below `folder`.
fn log_dirs(folder: &Path) -> Vec<PathBuf> {
    if folder.join("meta.properties").exists() {
        return vec![folder.to_owned()];
    }
    let entries = fs::read_dir(folder).expect("a folder");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let folders = paths.filter(|path| path.is_dir());
    folders.flat_map(|path| log_dirs(&path)).collect()
}

/// `fsck` verifies each checksum, and `state` decodes each record.
#[runs::with_suite]
fn each_stored_directory_reads_as_on_x86() {
    let dirs = log_dirs(&fixtures());
    assert!(dirs.contains(&fixtures().join("kraftd/vote-v1")));

    for dir in &dirs {
        for subcommand in ["fsck", "state"] {
            let programs = [kraftd(), emulated(&arm64_binary(), LARGE_PAGES)];
            let [x86, arm64] =
                programs.map(|mut program| run(program.arg(subcommand).arg(dir).arg("--json")));

            let what = format!("{subcommand} {}", dir.display());
            let document: Value = arm64.out.parse().expect(&what);
            assert!(document.get("error").is_none(), "{what}: {arm64:?}");
            assert_eq!((arm64.code, arm64.out), (x86.code, x86.out), "{what}");
        }
    }
    println!("{} directories", dirs.len());
}

/// The other directories belong to quorums of several voters, or have no log yet.
#[runs::with_suite]
fn controller_leads_on_the_directory_of_each_sole_voter() {
    let mut dirs = log_dirs(&fixtures());
    dirs.retain(|dir| dir.parent().is_some_and(|parent| parent.ends_with("lived")));
    assert!(!dirs.is_empty());
    dirs.push(fixtures().join("kraftd/vote-v1"));

    for dir in &dirs {
        let is_static = dir.ends_with("static-killed") || dir.ends_with("static-stopped");
        let voters = if is_static {
            Voters::Static
        } else {
            Voters::Dynamic
        };
        let mut cluster = Builder::single(voters, Kind::Kraftd).build();
        let copy = cluster.log_dir(CONTROLLER);
        fs::create_dir_all(&copy).expect("a writable directory");
        let copied = run(Command::new("cp").arg("-rT").arg(dir).arg(&copy));
        assert_eq!(copied.code, Some(0), "{copied:?}");

        start_emulated(&mut cluster, CONTROLLER, LARGE_PAGES);
        cluster.until_led(&[]);

        let stored = run(kraftd().arg("state").arg(dir).arg("--json"));
        let stored: Value = stored.out.parse().expect("JSON");
        let served = cluster.document(&["state"]);
        for part in ["features", "configs"] {
            assert!(stored[part].is_object(), "{stored}");
            assert_eq!(served[part], stored[part], "{}", dir.display());
        }

        // The x86 binary accepts what the arm64 binary has appended.
        cluster.stop(CONTROLLER);
        let checked = run(kraftd().arg("fsck").arg(&copy));
        assert_eq!(checked.code, Some(0), "{}: {checked:?}", dir.display());
    }
    println!("{} directories", dirs.len());
}
