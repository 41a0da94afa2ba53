//! `recover --drill` on the directories of Java's controllers. `compat/commands/drill.rs` runs a
//! drill beside a cluster, and observes its connections.

use std::fs;
use std::net::TcpListener;

use kraftd_harness::fixture::{content, files};
use kraftd_harness::ports::free_port;
use kraftd_test_support::fixtures;
use tempfile::TempDir;

use super::recover::{json, with_old};
use crate::setup::program::{kraftd, run_in, serve};

const NO_RESTORE: &str = "cannot restore";

/// Writes the config of a real controller, with these lines at its end.
fn write_config(dir: &TempDir, more: &str) {
    let text = format!(
        "process.roles=controller\nnode.id=2\nbroker.id=2\ncontroller.listener.names=CONTROLLER\n\
         listeners=CONTROLLER://127.0.0.1:{}\n{more}\n",
        free_port()
    );
    fs::write(dir.path().join("server.properties"), text).unwrap();
}

#[test]
fn drill_has_the_metadata_but_neither_the_cluster_id_nor_an_address() {
    for kind in ["static-stopped", "dynamic-stopped"] {
        let dir = with_old("4.4.0", kind);
        let real = json(&dir, "recover old --to real");
        let drill = json(&dir, "recover old --to drill --drill");
        assert_eq!([&real["drill"], &drill["drill"]], [false, true]);
        assert_ne!(real["clusterId"], drill["clusterId"]);
        assert_eq!(drill["newVoters"].as_array().unwrap().len(), 1);

        let has_address = |name: &str| {
            let mut contents = content(dir.path().join(name)).into_values();
            contents.any(|bytes| String::from_utf8_lossy(&bytes).contains("localhost"))
        };
        assert!(has_address("real") && !has_address("drill"));
        for selector in ["acls", "scram", "configs"] {
            let state = |name| json(&dir, &format!("state {name} {selector} --show-secrets"));
            assert_eq!(state("old"), state("drill"), "{selector}");
        }
        assert!(run_in(&dir, 3, "status drill").contains("restore drill"));
    }
}

#[test]
fn no_copy_of_a_drill_restores_a_cluster() {
    let dir = with_old("4.4.0", "dynamic-stopped");
    run_in(&dir, 0, "recover old --to drill --drill");
    run_in(&dir, 0, "backup drill file");
    let checkpoint = files(&dir.path().join("drill")).remove(0);
    let bare = checkpoint.file_name().unwrap().to_str().unwrap();
    fs::copy(&checkpoint, dir.path().join(bare)).unwrap();

    for words in [
        "recover drill".to_owned(),
        "recover file".to_owned(),
        "move drill".to_owned(),
        format!("recover {bare} --cluster-id real --voters 1"),
        format!("recover old --from {bare} --voters 1"),
        format!("recover old --from {}", checkpoint.display()),
    ] {
        let error = run_in(&dir, 1, &format!("{words} --to new"));
        assert!(error.contains(NO_RESTORE), "{words}: {error}");
    }
    assert!(run_in(&dir, 1, "recover old --to new --drill --voters 1,2").contains("one voter"));
    assert!(!dir.path().join("new").exists());
}

#[test]
fn apply_gives_a_drill_only_to_a_new_directory_or_to_another_drill() {
    let dir = with_old("4.4.0", "dynamic-stopped");
    let root = dir.path().display();
    let before = content(dir.path().join("old"));

    // This open port would make the command refuse a real restore.
    let real_voter = TcpListener::bind("127.0.0.1:0").unwrap();
    real_voter.set_nonblocking(true).unwrap();
    let address = real_voter.local_addr().unwrap();
    let servers = format!("controller.quorum.bootstrap.servers={address}");

    for name in ["first", "second"] {
        run_in(&dir, 0, &format!("recover old --to {name} --drill"));
        let apply = format!("apply {name} server.properties --accept-loss");

        for real_dirs in [
            format!("log.dirs={root}/old"),
            format!("log.dirs={root}/old\nmetadata.log.dir={root}/scratch"),
        ] {
            write_config(&dir, &format!("{servers}\n{real_dirs}"));
            assert!(run_in(&dir, 1, &apply).contains(NO_RESTORE));
        }
        write_config(&dir, &format!("{servers}\nlog.dirs={root}/scratch"));
        run_in(&dir, 0, &apply);

        let mut start = kraftd(&["start", "server.properties"]);
        let node = serve(start.current_dir(&dir));
        node.output.await_line("kraftd started");

        // The same file leads an observer to the drill.
        let mut observe = kraftd(&["observe", "server.properties", "--http", "off"]);
        let observer = serve(observe.current_dir(&dir));
        observer.output.await_line("cluster.id=kraftd-drill-");
        observer.stop_with_log();
        node.stop_with_log();
    }
    assert!(content(dir.path().join("old")) == before);
    assert!(real_voter.accept().is_err());
}

#[test]
fn recorded_drill_ignores_what_belongs_to_the_real_controller() {
    let dir = tempfile::tempdir().unwrap();
    let sample = fixtures().join("kraftd/drill-v1");
    let real_lines = "controller.quorum.voters=1@ctl-1:9093,2@ctl-2:9093,3@ctl-3:9093\n\
        controller.listener.names=CONTROLLER,SECOND\nadvertised.listeners=SECOND://ctl-2:9094\n\
        kraftd.broker.client.config=/missing\nkraftd.http.listener=invalid";

    write_config(
        &dir,
        &format!("{real_lines}\nlog.dirs={}", sample.display()),
    );
    let report = run_in(&dir, 0, "check-config server.properties");
    assert!(report.contains("voter 3 of its own quorum"), "{report}");

    write_config(&dir, &format!("{real_lines}\nlog.dirs=/real"));
    run_in(&dir, 2, "check-config server.properties");
}
