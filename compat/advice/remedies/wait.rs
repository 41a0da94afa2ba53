//! The guide's way to extend the wait of a doubtful election.

use std::collections::BTreeSet;

use serde_json::json;

use super::Drill;
use crate::advice::cluster::builder;
use crate::advice::status::expect_finding;
use crate::harness::{Kind, block, mentions};

impl Drill {
    fn step(&self, heading: &'static str, position: usize) {
        let text = block("power-cut.md", heading, position).text();
        let address = self.cluster.controller_addresses();
        self.sh(&format!(
            "CONTROLLERS={address} CONTROLLER_CLIENT_CONFIG=/dev/null\n{text}"
        ));
    }
}

#[runs::with_suite]
fn extended_wait_outlasts_the_restart_of_a_stuck_broker() {
    let mut cluster = builder(Kind::Kraftd, &[3, 4])
        .lines(&["broker.session.timeout.ms=9000"])
        .launch(&["--release-version", "3.9"]);
    cluster.create("pair", "3,4", &[]);
    cluster.job("send", &["pair", "first"]);
    cluster.stop(4);
    let checkpoint = cluster.log_dir(4).join("recovery-point-offset-checkpoint");
    let mut drill = Drill {
        cluster,
        done: BTreeSet::new(),
    };
    // The broker blocks when it opens a named pipe.
    drill.sh(&format!(
        "rm -f '{0}' && mkfifo '{0}'",
        checkpoint.display()
    ));
    drill.cluster.kill(3);
    drill.cluster.spawn(4);
    drill.cluster[4].until_says("Successfully registered broker");
    drill.cluster.start(3);
    // Only a broker for whose start an election waits gets this link.
    expect_finding(&drill.cluster, "broker-down", |found| {
        found["brokers"] == json!([4]) && mentions(found, "power-cut.md#extend-the-wait")
    });

    // The operator runs the command twice.
    (0..2).for_each(|_| drill.step("Extend the wait", 0));
    drill.cluster.kill(4);
    std::fs::remove_file(checkpoint).expect("the pipe");
    drill.cluster.start(4);
    expect_finding(&drill.cluster, "recent-comparison", |found| {
        found["partitions"] == json!(["pair-0"])
    });
    drill.step("End the wait", 1);
    assert_eq!(drill.cluster.job("read", &["pair"]), ["first"]);
}
