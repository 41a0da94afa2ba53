//! Outages that the controller ends, and outages that the advice of `status` ends.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;

use super::faulty::{Access, Fault, Faulty, TIMEOUT, TOPIC, VICTIM, WITNESS};
use super::load::{BOTH_ACKS, CROWD, Load, ONE, Producers};
use super::scenario::{Scenario, last};
use crate::harness::{Ended, Kind, hold, kraftd, now, release, run, until, until_ok};

pub(super) fn scenarios() -> Vec<Scenario> {
    let mut scenarios = Vec::new();
    for (group, access, producers) in [
        ("login", Access::Login, ONE),
        ("crowd", Access::Login, CROWD),
        ("blind", Access::Blind, ONE),
    ] {
        scenarios.extend(Fault::SICK.map(|fault| {
            let name = format!("{group}/{}", fault.name());
            Scenario::new(&name, access, move |cluster| {
                fail_over(cluster, fault, producers)
            })
        }));
    }
    scenarios.push(Scenario::new("peer/unreachable", Access::Peer, |cluster| {
        fail_over(cluster, Fault::Unreachable, BOTH_ACKS)
    }));
    scenarios.push(Scenario::new("lasting", Access::Login, stay_unreachable));
    for (group, controller) in [("report", Kind::Kraftd), ("java", Kind::Java(release()))] {
        scenarios.extend(Fault::SICK.map(|fault| {
            let name = format!("{group}/{}", fault.name());
            let scenario = Scenario::new(&name, Access::Login, move |cluster| {
                follow_status(cluster, fault, false)
            });
            Scenario {
                controller,
                ..scenario
            }
        }));
        let late = |cluster: &mut Faulty| follow_status(cluster, Fault::Unreachable, true);
        let scenario = Scenario::new(&format!("{group}/shrunk"), Access::Login, late);
        scenarios.push(Scenario {
            controller,
            ..scenario
        });
    }
    scenarios
}

/// Returns the time until other brokers lead.
#[track_caller]
fn until_moved(cluster: &mut Faulty, fault: Fault) -> Duration {
    let start = now();
    cluster.inject(VICTIM, fault);
    until("other leaders", TIMEOUT, || cluster.have_leaders_moved());
    start.elapsed()
}

pub(super) fn fail_over(cluster: &mut Faulty, fault: Fault, producers: Producers) -> String {
    cluster.set_action("failover");
    cluster.forget_faults();
    let (mut load, offset) = (Load::start(cluster, producers), cluster.commit_offset());
    let moved = until_moved(cluster, fault);
    load.until_writes(cluster);
    let figures = format!("leaders moved after {moved:.1?}; {}", load.finish(cluster));
    assert_eq!(cluster.removed(offset), [VICTIM], "{figures}");
    figures
}

/// The broker may lead one partition on trial, and gets all back once the link works.
fn stay_unreachable(cluster: &mut Faulty) -> String {
    cluster.set_action("failover");
    cluster.forget_faults();
    let (mut load, start) = (Load::start(cluster, ONE), cluster.commit_offset());
    let moved = until_moved(cluster, Fault::Unreachable);
    load.until_writes(cluster);
    let (offset, number) = (cluster.commit_offset(), load.next_number(cluster));
    last(5, 300);
    cluster.fail_over();
    last(15, 300);
    load.until_writes(cluster);
    let (elections, mut led, mut trials) = (cluster.elections(offset), BTreeSet::new(), 0);
    for (partition, leader) in &elections {
        if [VICTIM, -1].contains(leader) {
            trials += usize::from(led.insert(partition));
        } else {
            led.remove(partition);
        }
        assert!(led.len() <= 1, "a second outage: {elections:?}");
    }
    let (waits, healed) = (load.waits(number), now());
    cluster.heal();
    let back = healed.elapsed();
    assert!(cluster.elections(offset).contains(&(0, VICTIM)));
    assert_eq!(cluster.removed(start), [VICTIM]);
    format!(
        "leaders moved after {moved:.1?}; then {trials} trials, and waits of {waits:.1?}; \
         all returned {back:.0?} after the repair; {}",
        load.finish(cluster)
    )
}

fn command(cluster: &Faulty, words: &[&str]) -> Ended {
    let (flag, address) = match cluster.kind(1) {
        Kind::Kraftd => ("--bootstrap-controller", cluster.controller_addresses()),
        Kind::Java(_) => ("--bootstrap-server", cluster.address(WITNESS)),
    };
    run(kraftd().args(words).args([flag, &address]))
}

/// If the operator `is_late`, the sick leader is already alone in an ISR.
fn follow_status(cluster: &mut Faulty, fault: Fault, is_late: bool) -> String {
    if cluster.kind(1) == Kind::Kraftd {
        cluster.set_action("report");
    }
    let producers = if fault == Fault::HungDisk { CROWD } else { ONE };
    let (mut load, offset) = (Load::start(cluster, producers), cluster.commit_offset());
    let (start, mut finding) = (now(), Value::Null);
    cluster.inject(VICTIM, fault);
    let number = load.next_number(cluster);
    until("a shrunk ISR", TIMEOUT, || {
        let all = cluster.partitions(WITNESS, TOPIC).unwrap_or_default();
        !is_late || all.iter().any(|it| it.isr_nodes.len() == 1)
    });
    until_ok(TIMEOUT, || {
        hold(Duration::from_secs(1));
        let ended = command(cluster, &["status", "--json"]);
        let status: Value = ended.out.parse().map_err(|_| format!("{ended:?}"))?;
        let mut all = status["findings"].as_array().into_iter().flatten();
        finding = all
            .find(|it| it["check"] == "broker-sick")
            .ok_or(ended.out)?
            .clone();
        let mut actions = finding["actions"].as_array().into_iter().flatten();
        actions
            .any(|it| it == "stop-broker")
            .then_some(())
            .ok_or_else(|| finding.to_string())
    });
    let reported = start.elapsed();
    println!("    {finding}");
    assert_eq!(finding["brokers"], Value::from([VICTIM]));
    for (id, is_yes) in [(VICTIM, true), (WITNESS, false)] {
        let ended = command(cluster, &["can-stop", &format!("--node={id}")]);
        assert_eq!(ended.code == Some(0), is_yes, "{ended:?}");
    }
    assert_eq!(cluster.removed(offset), [0; 0], "a report changes nothing");
    assert!(!load.has_written(cluster, number), "no outage");
    let stopped = now();
    follow(cluster, &finding);
    until("other leaders", TIMEOUT, || cluster.have_leaders_moved());
    load.until_writes(cluster);
    let resumed = stopped.elapsed();
    format!(
        "reported after {reported:.1?}; writes resumed {resumed:.1?} after the stop; {}",
        load.finish(cluster)
    )
}

/// Stops the broker as the advice says, and then runs the election, if there is one.
fn follow(cluster: &mut Faulty, finding: &Value) {
    let server = &mut cluster[VICTIM];
    match finding["advice"].to_string().contains("SIGKILL") {
        true => server.kill(),
        false => drop(server.stop()),
    }
    until("the fencing", TIMEOUT, || {
        cluster
            .partitions(WITNESS, TOPIC)
            .is_some_and(|all| all.iter().all(|it| it.leader_id != VICTIM))
    });
    let commands = finding["commands"].as_array().into_iter().flatten();
    for command in commands.filter_map(Value::as_str) {
        let command = command.replace("kraftd elect", "kraftd elect --execute");
        cluster.sh(&command, &[("BOOTSTRAP", &cluster.address(WITNESS))]);
    }
}
