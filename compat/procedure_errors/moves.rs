//! Slips in "Move with a short stop" and in "Go back with a short stop".

use std::fs;

use super::files::{BROKERS, CONTROLLERS, write};
use super::recovery::start;
use super::short_stop::{Move, until_later_epoch};
use super::trial::{Trial, copy};
use crate::harness::{Block, OLDEST, Voters, block, phrase, release};

const UNREGISTER: Block = block("voters.md", "Remove a voter", 1);

const NODE: i32 = BROKERS[0];
/// The last words of a Java broker.
const NO_QUORUM: &str = "unable to register with the controller quorum";
const NEW_COPY: &str = phrase("again with a new copy");
const CONTROLLER: i32 = CONTROLLERS[0];

/// Combined nodes after step 2, for one new controller.
fn begin(size: usize, quorum: Voters) -> (Trial, Move) {
    let mut trial = Trial::combined(size, quorum).launch();
    let way = Move::out(&mut trial, 1);
    (trial, way)
}

/// The same after the move, and after more work.
fn moved(size: usize, quorum: Voters) -> (Trial, Move) {
    let (mut trial, way) = begin(size, quorum);
    way.finish(&mut trial);
    trial.work();
    (trial, way)
}

pub(super) fn copied_before_stop() -> Trial {
    let (mut trial, way) = begin(1, Voters::Static);
    way.copy(&mut trial);
    trial.work();
    way.stop(&mut trial);
    let answer = way
        .write(&mut trial)
        .and_then(|_| way.apply_all(&mut trial));
    if trial.refuses(&answer, NEW_COPY) {
        way.to("second").finish(&mut trial);
    }
    start(&mut trial);
    trial
}

/// The last controller gets its folder from a second run, and starts late.
pub(super) fn run_twice() -> Trial {
    let mut trial = Trial::combined(1, Voters::Static).launch();
    let first = Move::out(&mut trial, 3);
    let (second, [one, two, last]) = (first.to("second"), CONTROLLERS);
    first.prepare(&mut trial);
    until_later_epoch();
    second.write(&mut trial).expect("new folders");
    let answer = first.apply(&mut trial, &[one, two, NODE]);
    answer.expect("stopped nodes");
    trial.start(&[one, two, NODE]).expect("a quorum");
    trial.work();
    let answer = second.apply(&mut trial, &[last]);
    let answer = answer.and_then(|_| trial.start(&[last]));
    if trial.refuses(&answer, phrase("its folder from their run")) {
        first.apply(&mut trial, &[last]).expect("the first run");
        start(&mut trial);
    }
    trial
}

/// Steps 3 to 6 once more, but with the first copies.
pub(super) fn repeated_from_stale_copies() -> Trial {
    let (mut trial, way) = moved(1, Voters::Static);
    let again = way.to("second");
    again.stop(&mut trial);
    let answer = again.write(&mut trial);
    let answer = answer.and_then(|_| again.apply_all(&mut trial));
    trial.refuses(&answer, phrase("do nothing"));
    start(&mut trial);
    trial
}

/// A tool for configuration replaces the controller's file by a minimal one.
pub(super) fn minimal_file() -> Trial {
    let (mut trial, way) = begin(1, Voters::Static);
    way.prepare(&mut trial);
    way.apply_all(&mut trial).expect("stopped nodes");
    let node = trial.cluster.node_mut(CONTROLLER);
    (node.is_voter, node.listed) = (true, Some(way.voters));
    let cluster = &trial.cluster;
    let (config, written) = (cluster.config_path(CONTROLLER), cluster.path("written"));
    copy(&config, &written);
    write(&config, &cluster.minimal_lines(CONTROLLER));
    let answer = trial.start(&[CONTROLLER]);
    if trial.refuses(&answer, "authorizer.class.name") {
        copy(&written, &config);
    }
    start(&mut trial);
    trial
}

/// The operator copies the controller's folder into its directory, instead of applying it.
pub(super) fn nested_copy() -> Trial {
    let (mut trial, way) = begin(1, Voters::Static);
    way.prepare(&mut trial);
    way.apply(&mut trial, &[NODE]).expect("a stopped node");
    let (folder, dir) = (
        trial.cluster.path("new/node-11"),
        trial.cluster.log_dir(CONTROLLER),
    );
    fs::create_dir_all(&dir).expect("a writable directory");
    copy(&folder, &dir);
    copy(
        &folder.join("server.properties"),
        &trial.cluster.config_path(CONTROLLER),
    );
    let answer = trial.start(&[CONTROLLER]);
    if trial.refuses(&answer, "data/node-11") {
        fs::remove_dir_all(dir.join("node-11")).expect("the copy");
        way.apply(&mut trial, &[CONTROLLER])
            .expect("a stopped node");
    }
    start(&mut trial);
    trial
}

/// The operator takes the controller's file from its folder, and formats its directory.
pub(super) fn controller_formatted() -> Trial {
    let (mut trial, way) = begin(1, Voters::Static);
    way.prepare(&mut trial);
    way.apply(&mut trial, &[NODE]).expect("a stopped node");
    let file = trial.cluster.path("new/node-11/server.properties");
    copy(&file, &trial.cluster.config_path(CONTROLLER));
    let format = r#"kraftd format -c "$CONFIG" -t "$CLUSTER_ID""#;
    trial
        .command(format, CONTROLLER, &[])
        .expect("an empty disk");
    let answer = trial.start(&[CONTROLLER, NODE]);
    if trial.refuses(&answer, NO_QUORUM) {
        trial.stop(&[NODE, CONTROLLER]);
        way.apply_all(&mut trial).expect("stopped nodes");
        start(&mut trial);
    }
    trial
}

/// The cure for a first node that runs with the wrong file.
fn apply_again(mut trial: Trial, way: &Move) -> Trial {
    trial.stop(&[NODE]);
    let answer = way.apply(&mut trial, &[NODE]);
    if trial.refuses(&answer, NEW_COPY) {
        way.to("second").finish(&mut trial);
    }
    start(&mut trial);
    trial
}

/// Starts the first node with its old file, and clients use the brokers that serve.
fn start_with_old_file(mut trial: Trial, way: &Move) -> Trial {
    trial.restore_file(NODE);
    let answer = trial.start(&[NODE]);
    trial.work();
    trial.refuses(&answer, NO_QUORUM);
    let mut trial = apply_again(trial, way);
    // Kafka 3.9 cannot delete a registration.
    if trial.cluster.voters == Voters::Dynamic && release() != OLDEST {
        trial.step(UNREGISTER, NODE, &[]).expect("a registration");
    }
    trial
}

pub(super) fn old_file_at_first_start() -> Trial {
    let (mut trial, way) = begin(1, Voters::Static);
    way.prepare(&mut trial);
    way.apply_all(&mut trial).expect("stopped nodes");
    trial.start(&[CONTROLLER]).expect("the controller starts");
    start_with_old_file(trial, &way)
}

/// With one node, all nodes have their old file.
pub(super) fn old_file_later(size: usize, quorum: Voters) -> Trial {
    let (mut trial, way) = moved(size, quorum);
    trial.stop(&[NODE]);
    start_with_old_file(trial, &way)
}

/// The first node keeps its file and its log.
pub(super) fn node_skipped(size: usize) -> Trial {
    let (mut trial, way) = begin(size, Voters::Dynamic);
    way.prepare(&mut trial);
    let others = [&[CONTROLLER], &BROKERS[1..size]].concat();
    way.apply(&mut trial, &others).expect("stopped nodes");
    trial.start(&others).expect("the other nodes start");
    let answer = trial.start(&[NODE]);
    trial.work();
    trial.refuses(&answer, NO_QUORUM);
    apply_again(trial, &way)
}

/// After the way back, a tool for configuration restores the file from before the move.
pub(super) fn back_with_old_file(quorum: Voters) -> Trial {
    let (mut trial, _) = moved(1, quorum);
    let way = Move::back(&mut trial);
    way.prepare(&mut trial);
    way.apply_all(&mut trial).expect("a stopped node");
    trial.restore_file(NODE);
    start(&mut trial);
    trial
}

/// The first node stays a broker of the stopped controller.
pub(super) fn back_with_node_skipped() -> Trial {
    let (mut trial, _) = moved(3, Voters::Static);
    let way = Move::back(&mut trial);
    way.prepare(&mut trial);
    way.apply(&mut trial, &BROKERS[1..]).expect("stopped nodes");
    trial.spawn(&[NODE]);
    trial.start(&BROKERS[1..]).expect("a quorum");
    trial.work();
    let answer = trial.until_ready(&[NODE]);
    trial.refuses(&answer, NO_QUORUM);
    apply_again(trial, &way)
}
