//! Outages that the controller ends, and outages that the advice of `status` ends.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;

use super::load::{BOTH_ACKS, CROWD, Load, ONE, Producers};
use super::scene::{Scene, last, play};
use super::site::{Access, Fault, Site, TIMEOUT, TOPIC, VICTIM, WITNESS};
use crate::harness::{
    Ended, Kind, hold, kraftd, now, release, run, shell, tool_script, until, until_ok, within,
};

const SHORT: [&str; 4] = [
    "crowd/hung-disk",
    "report/unreachable",
    "lasting",
    "blind/hung-files",
];

#[runs::in_own_target]
fn each_outage_ends() {
    let mut scenes = Vec::new();
    for (group, access, producers) in [
        ("login", Access::Login, ONE),
        ("crowd", Access::Login, CROWD),
        ("blind", Access::Blind, ONE),
    ] {
        scenes.extend(Fault::SICK.map(|fault| {
            let name = format!("{group}/{}", fault.name());
            Scene::new(&name, access, move |site| fail_over(site, fault, producers))
        }));
    }
    scenes.push(Scene::new("peer/unreachable", Access::Peer, |site| {
        fail_over(site, Fault::Unreachable, BOTH_ACKS)
    }));
    scenes.push(Scene::new("lasting", Access::Login, stay_unreachable));
    for (group, controller) in [("report", Kind::Kraftd), ("java", Kind::Java(release()))] {
        scenes.extend(Fault::SICK.map(|fault| {
            let name = format!("{group}/{}", fault.name());
            let scene = Scene::new(&name, Access::Login, move |site| {
                follow_status(site, fault, false)
            });
            Scene {
                controller,
                ..scene
            }
        }));
        let late = |site: &mut Site| follow_status(site, Fault::Unreachable, true);
        let scene = Scene::new(&format!("{group}/shrunk"), Access::Login, late);
        scenes.push(Scene {
            controller,
            ..scene
        });
    }
    play(scenes, |name| SHORT.contains(&name));
}

/// Returns the time until other brokers lead.
#[track_caller]
fn until_moved(site: &mut Site, fault: Fault) -> Duration {
    let start = now();
    site.inject(VICTIM, fault);
    assert!(
        within(TIMEOUT, || site.have_leaders_moved()),
        "the leaders stay"
    );
    start.elapsed()
}

fn fail_over(site: &mut Site, fault: Fault, producers: Producers) -> String {
    site.set_action("failover");
    site.forget_faults();
    let (mut load, offset) = (Load::start(site, producers), site.commit_offset());
    let moved = until_moved(site, fault);
    load.until_writes(site);
    let figures = format!("leaders moved after {moved:.1?}; {}", load.finish(site));
    assert_eq!(site.removed(offset), [VICTIM], "{figures}");
    figures
}

/// The broker may lead one partition on trial, and gets all back once the link works.
fn stay_unreachable(site: &mut Site) -> String {
    site.set_action("failover");
    site.forget_faults();
    let (mut load, start) = (Load::start(site, ONE), site.commit_offset());
    let moved = until_moved(site, Fault::Unreachable);
    load.until_writes(site);
    let (offset, number) = (site.commit_offset(), load.next_number(site));
    last(5, 300);
    site.fail_over();
    last(15, 300);
    load.until_writes(site);
    let (elections, mut led, mut trials) = (site.elections(offset), BTreeSet::new(), 0);
    for (partition, leader) in &elections {
        if [VICTIM, -1].contains(leader) {
            trials += usize::from(led.insert(partition));
        } else {
            led.remove(partition);
        }
        assert!(led.len() <= 1, "a second outage: {elections:?}");
    }
    let (waits, healed) = (load.waits(number), now());
    site.heal();
    let back = healed.elapsed();
    assert!(site.elections(offset).contains(&(0, VICTIM)));
    assert_eq!(site.removed(start), [VICTIM]);
    format!(
        "leaders moved after {moved:.1?}; then {trials} trials, and waits of {waits:.1?}; \
         all returned {back:.0?} after the repair; {}",
        load.finish(site)
    )
}

fn command(site: &Site, words: &[&str]) -> Ended {
    let (flag, address) = match site.quorum.kind(1) {
        Kind::Kraftd => ("--bootstrap-controller", site.quorum.controller_addresses()),
        Kind::Java(_) => ("--bootstrap-server", site.address(WITNESS)),
    };
    run(kraftd().args(words).args([flag, &address]))
}

/// If the operator `is_late`, the sick leader is already alone in an ISR.
fn follow_status(site: &mut Site, fault: Fault, is_late: bool) -> String {
    if site.quorum.kind(1) == Kind::Kraftd {
        site.set_action("report");
    }
    let producers = if fault == Fault::HungDisk { CROWD } else { ONE };
    let (mut load, offset) = (Load::start(site, producers), site.commit_offset());
    let (start, mut finding) = (now(), Value::Null);
    site.inject(VICTIM, fault);
    let number = load.next_number(site);
    until("a shrunk ISR", TIMEOUT, || {
        let all = site.partitions(WITNESS, TOPIC).unwrap_or_default();
        !is_late || all.iter().any(|it| it.isr_nodes.len() == 1)
    });
    until_ok(TIMEOUT, || {
        hold(Duration::from_secs(1));
        let ended = command(site, &["status", "--json"]);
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
        let ended = command(site, &["can-stop", &format!("--node={id}")]);
        assert_eq!(ended.code == Some(0), is_yes, "{ended:?}");
    }
    assert_eq!(site.removed(offset), [0; 0], "a report changes nothing");
    assert!(!load.has_written(site, number), "no outage");
    let stopped = now();
    follow(site, &finding);
    until("other leaders", TIMEOUT, || site.have_leaders_moved());
    load.until_writes(site);
    let resumed = stopped.elapsed();
    format!(
        "reported after {reported:.1?}; writes resumed {resumed:.1?} after the stop; {}",
        load.finish(site)
    )
}

/// Stops the broker as the advice says, and then runs the election, if there is one.
fn follow(site: &mut Site, finding: &Value) {
    let server = &mut site.brokers[VICTIM];
    match finding["advice"].to_string().contains("SIGKILL") {
        true => server.kill(),
        false => drop(server.stop()),
    }
    until("the fencing", TIMEOUT, || {
        site.partitions(WITNESS, TOPIC)
            .is_some_and(|all| all.iter().all(|it| it.leader_id != VICTIM))
    });
    let commands = finding["commands"].as_array().into_iter().flatten();
    for command in commands.filter_map(Value::as_str) {
        let mut shell = shell(&site.quorum.path(""), tool_script);
        let command = command.replace("kraftd elect", "kraftd elect --execute");
        let ended = run(shell.arg(&command).env("BOOTSTRAP", site.address(WITNESS)));
        assert_eq!(ended.code, Some(0), "{command}: {ended:?}");
    }
}
