//! Only the last leader finishes its start, and an operator first extends and then ends the wait
//! for the other brokers.

use std::fs;
use std::process::Command;

use serde_json::Value;

use super::powered::{ADMIN, BROKERS, Powered, TIMEOUT, last_leader};
use crate::harness::{Block, block, finding, mentions, run, until_status};

const WAIT_FOR_ALL: Block = block("power-cut.md", "Extend the wait", 0);
const END_WAIT: Block = block("power-cut.md", "End the wait", 0);
const COMPARE_AGAIN: Block = block("power-cut.md", "End the wait", 1);

fn expect_status(cluster: &Powered, is_wanted: impl Fn(&Value) -> bool) {
    let read = || cluster.document(&["status"]);
    until_status(TIMEOUT, read, |status| {
        status.is_object() && is_wanted(status)
    });
}

pub(super) fn end_the_wait(cluster: &mut Powered) {
    cluster.cut_power(&cluster.logs());
    let partitions = cluster.until_partitions(|_, _| true);
    let last = last_leader(partitions.values().next().expect("a partition"));
    for id in BROKERS.into_iter().filter(|id| *id != last) {
        // The broker reads this file while it loads its logs.
        let file = cluster.log_dir(id).join("recovery-point-offset-checkpoint");
        fs::remove_file(&file).expect("a checkpoint");
        assert_eq!(run(Command::new("mkfifo").arg(file)).code, Some(0));
        cluster.spawn(id);
    }
    for id in cluster.started_brokers() {
        cluster[id].until_says("Successfully registered broker");
    }
    cluster.start(last);
    expect_status(cluster, |status| {
        mentions(&status["findings"], "power-cut.md#end-the-wait")
    });
    cluster.step(WAIT_FOR_ALL, ADMIN).expect("a change");
    expect_status(cluster, |status| {
        mentions(&status["findings"], "power-cut.md#end-the-wait")
    });

    // The operator runs the command twice, and then forgets the second one for a while.
    for _ in 0..2 {
        cluster.step(END_WAIT, ADMIN).expect("a change");
    }
    cluster.until_partitions(|_, state| state["leader"] == last);
    expect_status(cluster, |status| {
        finding(status, "protection-off").is_some()
    });
    cluster.step(COMPARE_AGAIN, ADMIN).expect("a change");
    expect_status(cluster, |status| {
        finding(status, "protection-off").is_none()
    });
}
