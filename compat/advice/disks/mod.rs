//! The advice on replaced disks, followed with Java brokers.

mod second_process;

use std::fs;
use std::path::PathBuf;

use super::cluster::builder;
use super::status::{expect_finding, expect_no_finding};
use crate::harness::{Kind, Row, mentions};

#[runs::with_suite]
fn upgraded_cluster_gets_the_hold_and_the_old_disk_comes_back() {
    let only = |dir: PathBuf| format!("log.dirs={}", dir.display());
    let mut cluster = builder(Kind::Kraftd, &[2, 3])
        // The new process reports its disk while it waits for the end of the old session.
        .lines(&["broker.session.timeout.ms=30000"])
        .build();
    let metadata = format!("metadata.log.dir={}", cluster.path("metadata").display());
    cluster.add_to(3, &metadata);
    // Before 3.7-IV2, a broker has one disk.
    for id in [2, 3] {
        cluster.add_to(id, &only(cluster.log_dir(id)));
    }
    cluster.launch(&["--release-version", "3.7-IV1"]);
    cluster.create("pair", "3,2", &[]);
    cluster.job("send", &["pair", "1", "2", "3"]);
    expect_finding(&cluster, "disk-hold-blind", |found| {
        mentions(found, "3.7-IV2")
    });
    cluster.tool(
        "org.apache.kafka.tools.FeatureCommand",
        &["upgrade", "--metadata", "3.9"],
    );
    expect_no_finding(&cluster, "disk-hold-blind");

    cluster.stop(2);
    cluster.stop(3);
    cluster.node_mut(3).lines.pop();
    cluster.add_to(3, &only(cluster.second_log_dir(3)));
    cluster.format(3, &["--ignore-formatted"]);
    cluster.start_all(&[2, 3]);
    expect_finding(&cluster, "disk-replaced", |found| {
        mentions(found, "#a-disk-was-replaced")
    });
    assert_eq!(cluster.rows("pair").expect("a row")[0].leader, None);

    cluster.stop(3);
    fs::remove_dir_all(cluster.second_log_dir(3).join("pair-0")).expect("a new folder");
    cluster.node_mut(3).lines.pop();
    cluster.start(3);
    cluster.until_rows("both are in sync", "pair", Row::is_all_in_sync);
    assert_eq!(cluster.job("read", &["pair"]).len(), 3);
}
