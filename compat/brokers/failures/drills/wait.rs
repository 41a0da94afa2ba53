//! The guide's way to extend the wait of a doubtful election.

use std::collections::BTreeSet;

use super::Drill;
use crate::brokers::failures::cluster::builder;
use crate::brokers::failures::status::eventually;
use crate::harness::Kind;
use crate::harness::block;

impl Drill {
    fn step(&self, heading: &'static str, position: usize) {
        let text = block("power-cut.md", heading, position).text();
        let address = self.cluster.controller_addresses();
        self.sh(&format!(
            "CONTROLLERS={address} CONTROLLER_LOGIN=/dev/null\n{text}"
        ));
    }

    fn until_finding_says(&self, check: &str, words: &str) {
        eventually(|| {
            let finding = self.find(check)?.to_string();
            finding.contains(words).then_some(()).ok_or(finding)
        });
    }
}

#[test]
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
    drill.until_finding_says("broker-down", "waits for the start of broker 4");
    drill.until_finding_says("broker-down", "power-cut.md#extend-the-wait");

    // The operator runs the command twice.
    (0..2).for_each(|_| drill.step("Extend the wait", 0));
    drill.cluster.kill(4);
    std::fs::remove_file(checkpoint).expect("the pipe");
    drill.cluster.start(4);
    drill.until_finding_says("recent-comparison", "none had more: pair-0");
    drill.step("End the wait", 1);
    assert_eq!(drill.cluster.job("read", &["pair"]), ["first"]);
}
