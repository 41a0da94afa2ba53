//! Slips in "Lost majority".

use super::files::{BROKERS, CONTROLLERS};
use super::recovery::{Recovery, start};
use super::short_stop::until_later_epoch;
use super::trial::{Trial, copy};
use super::voters::start_formatted_majority;
use crate::harness::{Kind, Voters, phrase};

const BROKER: i32 = BROKERS[0];
const SURVIVOR: i32 = CONTROLLERS[0];
const LAST: i32 = CONTROLLERS[2];
const FIRST_TRY: Recovery = Recovery {
    source: SURVIVOR,
    other: BROKER,
    folder: "new",
};

/// Two of three voters have lost their disks. The survivor lacks a topic that the broker has.
fn lose_majority(quorum: Voters) -> Trial {
    let mut trial = Trial::separate(Kind::Kraftd, 3, quorum).launch();
    trial.save_profile();
    trial.stop(&[SURVIVOR]);
    trial.work();
    trial.kill(&CONTROLLERS);
    copy(
        &trial.cluster.log_dir(LAST),
        &trial.cluster.path("lost-disk"),
    );
    CONTROLLERS[1..].iter().for_each(|id| trial.wipe(*id));
    trial
}

/// After step 3.
fn begin(quorum: Voters) -> (Trial, Recovery) {
    let mut trial = lose_majority(quorum);
    trial.kill(&[BROKER]);
    let recovery = FIRST_TRY.compare(&mut trial);
    recovery.write(&mut trial).expect("new directories");
    (trial, recovery)
}

/// Starts two of the new voters and the broker, and uses the cluster.
fn work_without_last(trial: &mut Trial, recovery: Recovery) {
    let two = &CONTROLLERS[..2];
    recovery.apply(trial, two).expect("stopped voters");
    trial.start(two).expect("a quorum");
    trial.start(&[BROKER]).expect("the broker starts");
    trial.work();
}

/// The operator works with a copy of the broker's directory, on another machine.
fn with_copy_of_broker(trial: &Trial) -> Recovery {
    let other = BROKERS[1];
    copy(
        &trial.cluster.log_dir(BROKER),
        &trial.cluster.log_dir(other),
    );
    Recovery { other, ..FIRST_TRY }
}

pub(super) fn broker_left_running() -> Trial {
    let mut trial = lose_majority(Voters::Static);
    let recovery = with_copy_of_broker(&trial).compare(&mut trial);
    recovery.write(&mut trial).expect("new directories");
    let answer = recovery.apply(&mut trial, &CONTROLLERS);
    if trial.refuses(&answer, phrase("stop all brokers")) {
        trial.kill(&[BROKER]);
        let answer = recovery.apply(&mut trial, &CONTROLLERS);
        answer.expect("stopped nodes");
    }
    start(&mut trial);
    trial
}

/// The last voter gets its directory from a second run, and starts late.
pub(super) fn recovered_twice() -> Trial {
    let (mut trial, first) = begin(Voters::Static);
    let second = Recovery {
        folder: "second",
        ..first
    };
    until_later_epoch();
    second.write(&mut trial).expect("new directories");
    work_without_last(&mut trial, first);
    let answer = second.apply(&mut trial, &[LAST]);
    let answer = answer.and_then(|_| trial.start(&[LAST]));
    if trial.refuses(&answer, phrase("its folder from their run")) {
        first.apply(&mut trial, &[LAST]).expect("the first run");
        start(&mut trial);
    }
    trial
}

pub(super) fn applied_again_later() -> Trial {
    let (mut trial, recovery) = begin(Voters::Static);
    let answer = recovery.apply(&mut trial, &CONTROLLERS);
    answer.expect("stopped voters");
    start(&mut trial);
    trial.work();
    trial.stop(&[BROKER]);
    trial.stop(&CONTROLLERS);
    let answer = recovery.apply(&mut trial, &CONTROLLERS);
    answer.expect("a step that can be repeated");
    start(&mut trial);
    trial
}

/// The other voters have empty disks, and the operator does what their start says.
pub(super) fn applied_on_one_voter() -> Trial {
    let (mut trial, recovery) = begin(Voters::Static);
    let others = &CONTROLLERS[1..];
    recovery
        .apply(&mut trial, &[SURVIVOR])
        .expect("a stopped voter");
    trial.spawn(&[SURVIVOR]);
    for id in others {
        let answer = trial.start(&[*id]);
        if trial.refuses(&answer, "format") {
            let format = r#"kraftd format -c "$CONFIG" -t "$CLUSTER_ID""#;
            trial.command(format, *id, &[]).expect("an empty disk");
        }
    }
    start_formatted_majority(&mut trial, others);
    start(&mut trial);
    trial
}

/// The disk of the last voter works again, and the voter starts on it.
pub(super) fn old_voter_returns() -> Trial {
    let (mut trial, recovery) = begin(Voters::Static);
    work_without_last(&mut trial, recovery);
    copy(
        &trial.cluster.path("lost-disk"),
        &trial.cluster.log_dir(LAST),
    );
    start(&mut trial);
    trial
}

/// The operator overlooks that the report names a newer copy.
pub(super) fn older_copy_chosen() -> Trial {
    let mut trial = lose_majority(Voters::Static);
    trial.kill(&[BROKER]);
    FIRST_TRY.write(&mut trial).expect("new directories");
    let answer = FIRST_TRY.apply(&mut trial, &CONTROLLERS);
    if trial.refuses(&answer, phrase("again with the newer copy")) {
        Recovery::cure(&mut trial, BROKER);
    }
    start(&mut trial);
    trial
}

/// The operator keeps a copy of the broker's log, but does not name it in the command.
pub(super) fn newer_copy_not_named() -> Trial {
    let mut trial = lose_majority(Voters::Static);
    trial.kill(&[BROKER]);
    let kept = with_copy_of_broker(&trial).other;
    let recovery = Recovery {
        other: SURVIVOR,
        ..FIRST_TRY
    };
    recovery.write(&mut trial).expect("new directories");
    let answer = recovery.apply(&mut trial, &CONTROLLERS);
    answer.expect("stopped voters");
    start(&mut trial);
    if trial.is_harmed() {
        Recovery::cure(&mut trial, kept);
    }
    trial
}
