//! Scenarios that resemble an outage. Neither the node nor the command may raise an alarm.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use serde_json::Value;

use super::outages::start_producers;
use super::watcher::{BROKERS, DISK_BYTES, Judge, VICTIM, WITNESS, Watched};
use crate::harness::{finding, http_get, kraftd, mentions, run};
use crate::outages::{burners, last};

const ALARMS: [&str; 10] = [
    "broker-unresponsive",
    "broker-slow",
    "rack-distant",
    "broker-cut-off",
    "disk-filling",
    "disk-high",
    "producer-flood",
    "replica-stuck",
    "reassignment-stuck",
    "partition-emptied",
];

/// Under writes, asks the node each second and the command every 10 s.
fn without_alarm(cluster: &mut Watched, steps: impl FnOnce(&mut Watched)) -> String {
    let (http, brokers) = (cluster.http, cluster.addresses(&BROKERS));
    let of_node = move || http_get(http, "/api/v1/status").map(|(_, body)| body);
    let of_command = move || {
        let words = ["status", "--json", "--bootstrap-server", &brokers];
        Some(run(kraftd().args(words)).out)
    };
    let judges = [
        (1, Box::new(of_node) as Box<dyn Fn() -> _ + Send>),
        (10, Box::new(of_command)),
    ];
    cluster.start_writes();
    let judges = judges.map(|(seconds, request)| {
        let (alive, gone) = channel::<()>();
        let answers = thread::spawn(move || {
            let mut answers = Vec::<Value>::new();
            let pause = Duration::from_secs(seconds);
            while gone.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                answers.extend(request().and_then(|text| text.parse().ok()));
            }
            answers
        });
        (alive, answers)
    });
    steps(cluster);
    let counts = judges.map(|(alive, answers)| {
        drop(alive);
        let mut answers = answers.join().expect("no panic");
        for (status, check) in answers
            .iter()
            .flat_map(|one| ALARMS.map(|name| (one, name)))
        {
            assert_eq!(finding(status, check), None);
        }
        for status in &answers {
            let mut findings = status["findings"].as_array().into_iter().flatten();
            assert_eq!(
                findings.find(|found| found["absentSince"].is_string()),
                None
            );
        }
        answers.retain(super::watcher::is_measured);
        answers.len()
    });
    cluster.stop_writes();
    assert!(!counts.contains(&0), "nothing was checked: {counts:?}");
    format!("no alarm in {counts:?} complete answers of the node and the command")
}

pub(super) fn rolling_restart(cluster: &mut Watched) -> String {
    without_alarm(cluster, |cluster| {
        for id in BROKERS {
            let ended = cluster.kraftd_says(&format!("can-stop --node {id} --wait 2m"));
            assert_eq!(ended.code, Some(0), "{ended:?}");
            cluster.restart(id);
        }
        last(40, 60);
    })
}

/// A follower fetches 1 MB at once, and then stands still for 11 s.
pub(super) fn throttle(cluster: &mut Watched) -> String {
    let rate = "follower.replication.throttled.rate";
    let throttled = "follower.replication.throttled.replicas=*";
    cluster.create("moved", "102,103", &[throttled]);
    assert!(cluster.fill("moved", 2_000, 2_000).until_ends().success());
    cluster.job("alter", &["BROKER", "101", &format!("{rate}=1000")]);
    let mut estimate = String::new();
    let figures = without_alarm(cluster, |cluster| {
        cluster.job("reassign", &["moved", "0", "102,101"]);
        last(70, 120);
        for judge in [Judge::Node, Judge::Command] {
            let found = cluster.until_finding(judge, "reassigning");
            assert!(mentions(&found, " left."), "{found}");
            estimate = found["advice"].to_string();
        }
    });
    cluster.job("alter", &["BROKER", "101", rate]);
    cluster.until_status(Judge::Node, |status| {
        status["partitions"]["reassigning"] == 0
    });
    cluster.job("delete", &["moved"]);
    format!("{figures}; {estimate}")
}

pub(super) fn slow_disks(cluster: &mut Watched) -> String {
    without_alarm(cluster, |cluster| {
        for ms in [200, 50, 0] {
            BROKERS
                .into_iter()
                .for_each(|id| cluster.delay_writes(id, ms));
            last(25, 60);
        }
    })
}

pub(super) fn many_producers(cluster: &mut Watched) -> String {
    without_alarm(cluster, |cluster| {
        for (id, share) in [(VICTIM, 4_000), (WITNESS, 1_000)] {
            start_producers(cluster.port(id), Duration::ZERO, |count| count == share);
        }
        last(65, 65);
    })
}

/// The long form lasts until the node judges lasting growth.
pub(super) fn retention(cluster: &mut Watched) -> String {
    cluster.until_empty();
    let kept = DISK_BYTES * 68 / 100 - (DISK_BYTES - cluster.free_bytes(VICTIM));
    let settings = ["segment.bytes=1048576", &format!("retention.bytes={kept}")];
    cluster.create("kept", "101", &settings);
    let mut range = [100, 0];
    let figures = without_alarm(cluster, |cluster| {
        assert!(
            cluster
                .fill("kept", kept / 10_070, 2_000)
                .until_ends()
                .success()
        );
        let _writer = cluster.fill("kept", 1_000_000, 30);
        for _ in 0..30 {
            last(2, 50);
            let level = 100 - 100 * cluster.free_bytes(VICTIM) / DISK_BYTES;
            range = [range[0].min(level), range[1].max(level)];
        }
    });
    cluster.job("delete", &["kept"]);

    format!("{figures}; the disk was between {range:?} % full")
}

pub(super) fn starved(cluster: &mut Watched) -> String {
    without_alarm(cluster, |_| {
        let _burners = burners();
        last(60, 900);
    })
}
