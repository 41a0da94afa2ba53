//! Only the last leader finishes its start, and an operator ends the wait for the other brokers.

use std::fs;
use std::process::Command;

use super::guide::{COMPARE_AGAIN, END_WAIT};
use super::site::{ADMIN, BROKERS, Site, TIMEOUT, last_leader};
use crate::harness::{run, until_ok};

fn until_status(site: &Site, is_wanted: impl Fn(&str) -> bool) {
    until_ok(TIMEOUT, || {
        let text = site.kraftd(&["status"]).out;
        (!text.is_empty() && is_wanted(&text))
            .then_some(())
            .ok_or(text)
    });
}

pub(super) fn end_the_wait(site: &mut Site) {
    site.cut_power(&site.logs());
    let partitions = site.until_partitions(|_, _| true);
    let last = last_leader(partitions.values().next().expect("a partition"));
    for id in BROKERS.into_iter().filter(|id| *id != last) {
        // The broker reads this file while it loads its logs.
        let file = site
            .quorum
            .broker_dir(id)
            .join("recovery-point-offset-checkpoint");
        fs::remove_file(&file).expect("a checkpoint");
        assert_eq!(run(Command::new("mkfifo").arg(file)).code, Some(0));
        site.spawn_brokers(&[id]);
    }
    for id in site.brokers.running() {
        site.brokers[id].until_says("Successfully registered broker");
    }
    site.spawn_brokers(&[last]);
    site.brokers.until_started(&[last]);
    until_status(site, |text| text.contains("power-cut.md#end-the-wait"));
    // The operator runs the command twice, and then forgets the second one for a while.
    for _ in 0..2 {
        site.step(END_WAIT, ADMIN).expect("a change");
    }
    site.until_partitions(|_, state| state["leader"] == last);
    until_status(site, |text| text.contains("Not protected:"));
    site.step(COMPARE_AGAIN, ADMIN).expect("a change");
    until_status(site, |text| !text.contains("Not protected:"));
}
