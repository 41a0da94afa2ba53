//! Secrets stay in their files.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use kraftd_harness::process::{WAIT_MAX, poll, run};
use rustix::process::Signal;

use crate::setup::controller::Kraftd;
use crate::setup::node::{CLUSTER, Node};
use crate::setup::program::{kraftd_after, serve};

const PARTITION: &str = "__cluster_metadata-0";

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn format_prints_no_scram_key_and_others_cannot_read_the_metadata() {
    let node = Node::new();
    let user = "SCRAM-SHA-256=[name=admin,password=secret]";
    let words = [
        "format",
        "-c",
        &node.config,
        "-t",
        CLUSTER,
        "-s",
        "--add-scram",
        user,
    ];
    let formatted = run(&mut kraftd_after("umask 002", &words));
    let hidden = "salt=[hidden], storedKey=[hidden], serverKey=[hidden]";
    assert!(formatted.out.contains(hidden), "{formatted:?}");
    assert_eq!(mode(&node.path(PARTITION)), 0o770);

    let mut server = serve(&mut kraftd_after("umask 002", &["start", &node.config]));
    server.until_says("active controller in epoch");
    assert_eq!(mode(&node.log()), 0o660);

    let backup = node.path("backup");
    let redirect = format!("umask 022; exec >{}", backup.display());
    run(&mut kraftd_after(&redirect, &["backup", node.root(), "-"])).assert(0, "");
    assert_eq!(mode(&backup), 0o640);
}

#[test]
fn start_closes_an_existing_directory_only_to_others() {
    let node = Node::lived("dynamic-stopped");
    let partition = node.path(PARTITION);
    fs::set_permissions(&partition, Permissions::from_mode(0o775)).unwrap();

    node.run_until("kraftd started");
    assert_eq!(mode(&partition), 0o770);
}

#[test]
fn group_reads_snapshots_as_it_reads_segments() {
    for (umask, expected) in [("umask 022", 0o440), ("umask 077", 0o400)] {
        let node = Node::new();
        let format = ["format", "-c", &node.config, "-t", CLUSTER, "-s"];
        run(&mut kraftd_after(umask, &format)).assert(0, "");
        let snapshots = || {
            let entries = fs::read_dir(node.path(PARTITION)).unwrap();
            let paths = entries.map(|entry| entry.unwrap().path());
            Vec::from_iter(paths.filter(|path| path.extension() == Some("checkpoint".as_ref())))
        };
        let modes = || Vec::from_iter(snapshots().iter().map(|path| mode(path)));
        let start = || {
            let server = serve(&mut kraftd_after(umask, &["start", &node.config]));
            server.output.await_line("active controller in epoch");
            server
        };
        assert_eq!(modes(), [expected]);

        let server = start();
        server.signal(Signal::USR1);
        server.output.await_line("wrote the snapshot");
        server.stop_with_log();
        assert_eq!(modes(), [expected; 2]);

        // As kraftd 0.9.0 has stored them.
        for snapshot in snapshots() {
            fs::set_permissions(snapshot, Permissions::from_mode(0o400)).unwrap();
        }
        start().stop_with_log();
        assert_eq!(BTreeSet::from_iter(modes()), [expected].into());
    }
}

#[test]
fn dynamic_limit_from_a_provider_applies_and_is_never_shown() {
    const LIMIT: usize = 7;
    /// An ApiVersions request of version 0.
    const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0];

    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("limit={LIMIT}\n")).unwrap();
    let kraftd = Kraftd::start(&[
        "config.providers=file",
        "config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider",
    ]);
    let variable = format!("${{file:{}:limit}}", file.path().display());
    kraftd.set("", "log.retention.ms", &variable);
    kraftd.set("", "max.connections.per.ip", &variable);
    kraftd.await_line("Connection limits changed");

    let served_count = || {
        let streams = Vec::from_iter((0..2 * LIMIT).map(|_| kraftd.connect()));
        let served = streams.iter().filter(|stream| {
            let mut stream = *stream;
            stream.write_all(&REQUEST).is_ok() && stream.read_exact(&mut [0; 4]).is_ok()
        });
        served.count()
    };
    // The connections of an earlier round may not be closed yet.
    poll(WAIT_MAX, || (served_count() == LIMIT).then_some(())).unwrap();

    let log = kraftd.server.stop_with_log();
    for text in ["has no effect", &format!("per.ip={LIMIT}")] {
        assert!(!log.contains(text), "{log}");
    }
}
