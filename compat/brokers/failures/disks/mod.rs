//! The advice on replaced disks, followed with Java brokers.

mod second_process;

use std::fs;

use super::cluster::{Cluster, Row};
use super::status::{eventually, status};
use crate::harness::Kind;

impl Cluster {
    #[track_caller]
    fn until_advice(&self, text: &str, is_given: bool) {
        eventually(|| {
            let report = status(self, &[]).to_string();
            (report.contains(text) == is_given)
                .then_some(())
                .ok_or(report)
        });
    }
}

#[runs::in_own_target]
fn upgraded_cluster_gets_the_hold_and_the_old_disk_comes_back() {
    let mut cluster = Cluster::new(Kind::Kraftd, &[2, 3]);
    let only = |cluster: &Cluster, id, which| {
        (
            Some(id),
            format!("log.dirs={}", cluster.log_dir(id, which).display()),
        )
    };
    let metadata = format!("metadata.log.dir={}", cluster.log_dir(3, 'm').display());
    cluster.broker_lines.push((Some(3), metadata));
    // The new process reports its disk while it waits for the end of the old session.
    cluster.add_to_all("broker.session.timeout.ms=30000");
    // Before 3.7-IV2, a broker has one disk.
    let lines = [2, 3].map(|id| only(&cluster, id, 'a'));
    cluster.broker_lines.extend(lines);
    cluster.launch(&["--release-version", "3.7-IV1"]);
    cluster.create("pair", "3,2", &[]);
    cluster.job("send", &["pair", "1", "2", "3"]);
    cluster.until_advice("Upgrade metadata.version to 3.7-IV2", true);
    cluster.tool(
        "org.apache.kafka.tools.FeatureCommand",
        &["upgrade", "--metadata", "3.9"],
    );
    cluster.until_advice("disk-hold-blind", false);

    cluster.stop_broker(2);
    cluster.stop_broker(3);
    cluster.broker_lines.pop();
    cluster.broker_lines.push(only(&cluster, 3, 'b'));
    cluster.format(3);
    cluster.start_brokers(&[2, 3]);
    cluster.until_advice("move the new folders", true);
    assert_eq!(cluster.rows("pair").expect("a row")[0].leader, None);

    cluster.stop_broker(3);
    fs::remove_dir_all(cluster.log_dir(3, 'b').join("pair-0")).expect("a new folder");
    cluster.broker_lines.pop();
    cluster.start_broker(3);
    cluster.until_rows("both are in sync", "pair", Row::is_all_in_sync);
    assert_eq!(cluster.job("read", &["pair"]).len(), 3);
}
