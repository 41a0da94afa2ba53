//! Scenes that resemble an outage. Neither the node nor the command may raise an alarm.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use serde_json::Value;

use super::outages::start_producers;
use super::site::{BROKERS, DISK_BYTES, Judge, Site, VICTIM, WITNESS, finding, says};
use crate::brokers::outages::{burners, last};
use crate::harness::{http_get, kraftd, run};

const ALARMS: [&str; 9] = [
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
fn without_alarm(site: &mut Site, steps: impl FnOnce(&mut Site)) -> String {
    let (http, brokers) = (site.http, site.brokers.addresses(&BROKERS));
    let of_node = move || http_get(http, "/api/v1/status").map(|(_, body)| body);
    let of_command = move || {
        let words = ["status", "--json", "--bootstrap-server", &brokers];
        Some(run(kraftd().args(words)).out)
    };
    let judges = [
        (1, Box::new(of_node) as Box<dyn Fn() -> _ + Send>),
        (10, Box::new(of_command)),
    ];
    site.start_writes();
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
    steps(site);
    let counts = judges.map(|(alive, answers)| {
        drop(alive);
        let mut answers = answers.join().expect("no panic");
        for (status, check) in answers
            .iter()
            .flat_map(|one| ALARMS.map(|name| (one, name)))
        {
            assert_eq!(finding(status, check), None);
        }
        answers.retain(super::site::is_measured);
        answers.len()
    });
    site.stop_writes();
    assert!(!counts.contains(&0), "nothing was checked: {counts:?}");
    format!("no alarm in {counts:?} complete answers of the node and the command")
}

pub(super) fn rolling_restart(site: &mut Site) -> String {
    without_alarm(site, |site| {
        for id in BROKERS {
            let ended = site.command(&format!("can-stop --node {id} --wait 2m"));
            assert_eq!(ended.code, Some(0), "{ended:?}");
            site.restart(id);
        }
        last(40, 60);
    })
}

/// A follower fetches 1 MB at once, and then stands still for 11 s.
pub(super) fn throttle(site: &mut Site) -> String {
    let rate = "follower.replication.throttled.rate";
    let throttled = "follower.replication.throttled.replicas=*";
    site.create("moved", "102,103", &[throttled]);
    assert!(site.fill("moved", 2_000, 2_000).until_ends().success());
    site.job("alter", &["BROKER", "101", &format!("{rate}=1000")]);
    let mut estimate = String::new();
    let figures = without_alarm(site, |site| {
        site.job("reassign", &["moved", "0", "102,101"]);
        last(70, 120);
        for judge in [Judge::Node, Judge::Command] {
            let found = site.until_finding(judge, "reassigning");
            assert!(says(&found, " left."), "{found}");
            estimate = found["advice"].to_string();
        }
    });
    site.job("alter", &["BROKER", "101", rate]);
    site.until_status(Judge::Node, |status| {
        status["partitions"]["reassigning"] == 0
    });
    site.job("delete", &["moved"]);
    format!("{figures}; {estimate}")
}

pub(super) fn slow_disks(site: &mut Site) -> String {
    without_alarm(site, |site| {
        for ms in [200, 50, 0] {
            BROKERS.into_iter().for_each(|id| site.delay_writes(id, ms));
            last(25, 60);
        }
    })
}

pub(super) fn many_producers(site: &mut Site) -> String {
    without_alarm(site, |site| {
        for (id, share) in [(VICTIM, 4_000), (WITNESS, 1_000)] {
            start_producers(site.brokers.port(id), Duration::ZERO, |count| {
                count == share
            });
        }
        last(65, 65);
    })
}

/// The long form lasts until the node judges lasting growth.
pub(super) fn retention(site: &mut Site) -> String {
    site.until_empty();
    let kept = DISK_BYTES * 68 / 100 - (DISK_BYTES - site.free_bytes(VICTIM));
    let settings = ["segment.bytes=1048576", &format!("retention.bytes={kept}")];
    site.create("kept", "101", &settings);
    let mut range = [100, 0];
    let figures = without_alarm(site, |site| {
        assert!(
            site.fill("kept", kept / 10_070, 2_000)
                .until_ends()
                .success()
        );
        let _writer = site.fill("kept", 1_000_000, 30);
        for _ in 0..30 {
            last(2, 50);
            let level = 100 - 100 * site.free_bytes(VICTIM) / DISK_BYTES;
            range = [range[0].min(level), range[1].max(level)];
        }
    });
    site.job("delete", &["kept"]);

    format!("{figures}; the disk was between {range:?} % full")
}

pub(super) fn starved(site: &mut Site) -> String {
    without_alarm(site, |_| {
        let _burners = burners();
        last(60, 900);
    })
}
