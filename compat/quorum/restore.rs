//! The folders of `kraftd recover` in a quorum of one kraftd voter and two Java voters.

use std::fs;
use std::path::{Path, PathBuf};

use super::JAVA;
use super::recovery::{JUMPED, copy};
use crate::harness::{Builder, Cluster, Ended, Kind, OLDEST, Voters, kraftd, phrase, rows, run};

const KRAFTD_VOTER: i32 = 1;
const OLDEST_JAVA: Kind = Kind::Java(OLDEST);

#[runs::in_ci]
fn restore_forms_a_quorum_with_java_voters_and_a_second_one_cannot_take_it_over() {
    let long = [
        (OLDEST_JAVA, Voters::Dynamic, [1, 2, 3]),
        (OLDEST_JAVA, Voters::Static, [2, 3, 1]),
        (JAVA, Voters::Static, [1, 2, 3]),
        (JAVA, Voters::Dynamic, [2, 1, 3]),
        (JAVA, Voters::Dynamic, [2, 3, 1]),
    ];
    for (java, voters, order) in rows(&[(OLDEST_JAVA, Voters::Static, [2, 1, 3])], &long) {
        eprintln!("{java}, {voters:?} voters, in the order {order:?}");
        let builder = Builder::quorum(voters, &[Kind::Kraftd; 3]).without_proxies();
        let mut cluster = builder.launch(&["-r", "3.9-IV0"]);

        cluster.until_caught_up();
        let backup = cluster.path("backup");
        let ended = cluster.kraftd(&["backup", &backup.display().to_string()]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        cluster.kill_controllers();

        for id in [2, 3] {
            cluster.node_mut(id).kind = java;
        }
        restore(&mut cluster, &backup, order);
        start_second_restore(&mut cluster, &backup);
    }
}

/// Gives all voters their folders, and starts them in this order.
fn restore(cluster: &mut Cluster, backup: &Path, [first, second, third]: [i32; 3]) {
    let folders = recover(cluster, backup, "restore");
    for id in cluster.controllers() {
        let ended = apply(cluster, &folders, id);
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    // The first two voters are a majority, and must not need the third one.
    cluster.start(first);
    cluster.start(second);
    let view = cluster.until_led(&[]);
    assert!(view.epoch > JUMPED, "{view:?}");

    cluster.start(third);
    cluster.until_caught_up();
}

/// The kraftd voter alone gets the folder of a later run, as in a test of the backup.
fn start_second_restore(cluster: &mut Cluster, backup: &Path) {
    cluster.kill(KRAFTD_VOTER);
    let folders = recover(cluster, backup, "drill");

    let ended = apply(cluster, &folders, KRAFTD_VOTER);
    assert!(
        ended.err.contains(phrase("without the new log")),
        "{ended:?}"
    );

    let log_dir = cluster.log_dir(KRAFTD_VOTER);
    fs::remove_dir_all(&log_dir).expect("a directory");
    copy(&folders.join(format!("node-{KRAFTD_VOTER}")), &log_dir);
    cluster.spawn(KRAFTD_VOTER);
    let mut server = cluster.take(KRAFTD_VOTER);
    server.until_says(phrase("comes from a different run of"));
    assert!(!server.until_ends().success());

    // A Java voter that had followed this node would have ended, or would have its snapshot.
    cluster.until_caught_up();
    for name in checkpoints(&cluster.metadata_dir(KRAFTD_VOTER)) {
        for id in cluster.started_controllers() {
            assert!(!cluster.metadata_dir(id).join(&name).exists(), "voter {id}");
        }
    }
}

/// The names of the snapshots in a metadata directory.
fn checkpoints(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("a directory").flatten();
    let names = entries.map(|entry| entry.file_name().display().to_string());
    names.filter(|name| name.ends_with(".checkpoint")).collect()
}

/// Returns the directory with the folders.
fn recover(cluster: &Cluster, backup: &Path, name: &str) -> PathBuf {
    let folders = cluster.path(name);
    let ended = run(kraftd()
        .arg("recover")
        .arg(backup)
        .arg("--to")
        .arg(&folders));
    assert_eq!(ended.code, Some(0), "{ended:?}");
    folders
}

fn apply(cluster: &Cluster, folders: &Path, id: i32) -> Ended {
    let mut command = kraftd();
    command.args(["apply", "--accept-loss"]);
    command.arg(folders.join(format!("node-{id}")));
    run(command.arg(cluster.config(id)))
}
