//! Slips in "Lost majority".

use super::files::{BROKERS, CONTROLLERS};
use super::recovery::{Recovery, start};
use super::short_stop::until_later_epoch;
use super::site::{Site, copy};
use super::voters::start_formatted_majority;
use crate::harness::{Kind, Voters};

const BROKER: i32 = BROKERS[0];
const SURVIVOR: i32 = CONTROLLERS[0];
const LAST: i32 = CONTROLLERS[2];
const FIRST_TRY: Recovery = Recovery {
    source: SURVIVOR,
    other: BROKER,
    folder: "new",
};

/// Two of three voters have lost their disks. The survivor lacks a topic that the broker has.
fn lose_majority(quorum: Voters) -> Site {
    let mut site = Site::separate(Kind::Kraftd, 3, quorum);
    site.save_profile();
    site.stop(&[SURVIVOR]);
    site.work();
    site.kill(&CONTROLLERS);
    copy(&site.files.dir(LAST), &site.files.path("lost-disk"));
    CONTROLLERS[1..].iter().for_each(|id| site.wipe(*id));
    site
}

/// After step 3.
fn begin(quorum: Voters) -> (Site, Recovery) {
    let mut site = lose_majority(quorum);
    site.kill(&[BROKER]);
    let recovery = FIRST_TRY.compare(&mut site);
    recovery.write(&mut site).expect("new directories");
    (site, recovery)
}

/// Starts two of the new voters and the broker, and uses the cluster.
fn work_without_last(site: &mut Site, recovery: Recovery) {
    let two = &CONTROLLERS[..2];
    recovery.apply(site, two).expect("stopped voters");
    site.start(two).expect("a quorum");
    site.start(&[BROKER]).expect("the broker starts");
    site.work();
}

/// The operator works with a copy of the broker's directory, on another machine.
fn with_copy_of_broker(site: &Site) -> Recovery {
    let other = BROKERS[1];
    copy(&site.files.dir(BROKER), &site.files.dir(other));
    Recovery { other, ..FIRST_TRY }
}

pub(super) fn broker_left_running() -> Site {
    let mut site = lose_majority(Voters::Static);
    let recovery = with_copy_of_broker(&site).compare(&mut site);
    recovery.write(&mut site).expect("new directories");
    let answer = recovery.apply(&mut site, &CONTROLLERS);
    if site.refuses(&answer, "stop all brokers") {
        site.kill(&[BROKER]);
        let answer = recovery.apply(&mut site, &CONTROLLERS);
        answer.expect("stopped nodes");
    }
    start(&mut site);
    site
}

/// The last voter gets its directory from a second run, and starts late.
pub(super) fn recovered_twice() -> Site {
    let (mut site, first) = begin(Voters::Static);
    let second = Recovery {
        folder: "second",
        ..first
    };
    until_later_epoch();
    second.write(&mut site).expect("new directories");
    work_without_last(&mut site, first);
    let answer = second.apply(&mut site, &[LAST]);
    let answer = answer.and_then(|_| site.start(&[LAST]));
    if site.refuses(&answer, "its folder from their run") {
        first.apply(&mut site, &[LAST]).expect("the first run");
        start(&mut site);
    }
    site
}

pub(super) fn applied_again_later() -> Site {
    let (mut site, recovery) = begin(Voters::Static);
    let answer = recovery.apply(&mut site, &CONTROLLERS);
    answer.expect("stopped voters");
    start(&mut site);
    site.work();
    site.stop(&[BROKER]);
    site.stop(&CONTROLLERS);
    let answer = recovery.apply(&mut site, &CONTROLLERS);
    answer.expect("a step that can be repeated");
    start(&mut site);
    site
}

/// The other voters have empty disks, and the operator does what their start says.
pub(super) fn applied_on_one_voter() -> Site {
    let (mut site, recovery) = begin(Voters::Static);
    let others = &CONTROLLERS[1..];
    recovery
        .apply(&mut site, &[SURVIVOR])
        .expect("a stopped voter");
    site.spawn(&[SURVIVOR]);
    for id in others {
        let answer = site.start(&[*id]);
        if site.refuses(&answer, "format") {
            let format = r#"kraftd format -c "$CONFIG" -t "$CLUSTER_ID""#;
            site.command(format, *id, &[]).expect("an empty disk");
        }
    }
    start_formatted_majority(&mut site, others);
    start(&mut site);
    site
}

/// The disk of the last voter works again, and the voter starts on it.
pub(super) fn old_voter_returns() -> Site {
    let (mut site, recovery) = begin(Voters::Static);
    work_without_last(&mut site, recovery);
    copy(&site.files.path("lost-disk"), &site.files.dir(LAST));
    start(&mut site);
    site
}

/// The operator overlooks that the report names a newer copy.
pub(super) fn older_copy_chosen() -> Site {
    let mut site = lose_majority(Voters::Static);
    site.kill(&[BROKER]);
    FIRST_TRY.write(&mut site).expect("new directories");
    let answer = FIRST_TRY.apply(&mut site, &CONTROLLERS);
    if site.refuses(&answer, "run it again with that copy") {
        Recovery::cure(&mut site, BROKER);
    }
    start(&mut site);
    site
}

/// The operator keeps a copy of the broker's log, but does not name it in the command.
pub(super) fn newer_copy_not_named() -> Site {
    let mut site = lose_majority(Voters::Static);
    site.kill(&[BROKER]);
    let kept = with_copy_of_broker(&site).other;
    let recovery = Recovery {
        other: SURVIVOR,
        ..FIRST_TRY
    };
    recovery.write(&mut site).expect("new directories");
    let answer = recovery.apply(&mut site, &CONTROLLERS);
    answer.expect("stopped voters");
    start(&mut site);
    if site.is_harmed() {
        Recovery::cure(&mut site, kept);
    }
    site
}
