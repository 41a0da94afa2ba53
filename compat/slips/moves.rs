//! Slips in "Move with a short stop" and in "Go back with a short stop".

use std::fs;

use super::files::{BROKERS, CONTROLLERS, Files, Roles, write};
use super::guide::{Block, block};
use super::recovery::start;
use super::short_stop::{Move, until_later_epoch};
use super::site::{Site, copy};
use crate::harness::{OLDEST, Voters, release};

const UNREGISTER: Block = block("combined-nodes.md", "Move without downtime", 1);

const NODE: i32 = BROKERS[0];
/// The last words of a Java broker.
const NO_QUORUM: &str = "unable to register with the controller quorum";
const NEW_COPY: &str = "again with a new copy";
const CONTROLLER: i32 = CONTROLLERS[0];

/// Combined nodes after step 2, for one new controller.
fn begin(size: usize, quorum: Voters) -> (Site, Move) {
    let mut site = Site::combined(size, Files::new(quorum));
    let way = Move::out(&mut site, 1);
    (site, way)
}

/// The same after the move, and after more work.
fn moved(size: usize, quorum: Voters) -> (Site, Move) {
    let (mut site, way) = begin(size, quorum);
    way.finish(&mut site);
    site.work();
    (site, way)
}

pub(super) fn copied_before_stop() -> Site {
    let (mut site, way) = begin(1, Voters::Static);
    way.copy(&mut site);
    site.work();
    way.stop(&mut site);
    let answer = way.write(&mut site).and_then(|_| way.apply_all(&mut site));
    if site.refuses(&answer, NEW_COPY) {
        way.to("second").finish(&mut site);
    }
    start(&mut site);
    site
}

/// The last controller gets its folder from a second run, and starts late.
pub(super) fn run_twice() -> Site {
    let mut site = Site::combined(1, Files::new(Voters::Static));
    let first = Move::out(&mut site, 3);
    let (second, [one, two, last]) = (first.to("second"), CONTROLLERS);
    first.prepare(&mut site);
    until_later_epoch();
    second.write(&mut site).expect("new folders");
    let answer = first.apply(&mut site, &[one, two, NODE]);
    answer.expect("stopped nodes");
    site.start(&[one, two, NODE]).expect("a quorum");
    site.work();
    let answer = second.apply(&mut site, &[last]);
    let answer = answer.and_then(|_| site.start(&[last]));
    if site.refuses(&answer, "its folder from their run") {
        first.apply(&mut site, &[last]).expect("the first run");
        start(&mut site);
    }
    site
}

/// Steps 3 to 6 once more, but with the first copies.
pub(super) fn repeated_from_stale_copies() -> Site {
    let (mut site, way) = moved(1, Voters::Static);
    let again = way.to("second");
    again.stop(&mut site);
    let answer = again.write(&mut site);
    let answer = answer.and_then(|_| again.apply_all(&mut site));
    site.refuses(&answer, "do nothing");
    start(&mut site);
    site
}

/// A tool for configuration replaces the controller's file by a minimal one.
pub(super) fn minimal_file() -> Site {
    let (mut site, way) = begin(1, Voters::Static);
    way.prepare(&mut site);
    way.apply_all(&mut site).expect("stopped nodes");
    let files = &site.files;
    let (config, written) = (files.config(CONTROLLER), files.path("written"));
    copy(&config, &written);
    write(
        &config,
        &files.minimal_lines(CONTROLLER, Roles::Controller, &way.voters),
    );
    let answer = site.start(&[CONTROLLER]);
    if site.refuses(&answer, "authorizer.class.name") {
        copy(&written, &config);
    }
    start(&mut site);
    site
}

/// The operator copies the controller's folder into its directory, instead of applying it.
pub(super) fn nested_copy() -> Site {
    let (mut site, way) = begin(1, Voters::Static);
    way.prepare(&mut site);
    way.apply(&mut site, &[NODE]).expect("a stopped node");
    let (folder, dir) = (site.files.path("new/node-11"), site.files.dir(CONTROLLER));
    fs::create_dir_all(&dir).expect("a writable directory");
    copy(&folder, &dir);
    copy(
        &folder.join("server.properties"),
        &site.files.config(CONTROLLER),
    );
    let answer = site.start(&[CONTROLLER]);
    if site.refuses(&answer, "data/node-11") {
        fs::remove_dir_all(dir.join("node-11")).expect("the copy");
        way.apply(&mut site, &[CONTROLLER]).expect("a stopped node");
    }
    start(&mut site);
    site
}

/// The operator takes the controller's file from its folder, and formats its directory.
pub(super) fn controller_formatted() -> Site {
    let (mut site, way) = begin(1, Voters::Static);
    way.prepare(&mut site);
    way.apply(&mut site, &[NODE]).expect("a stopped node");
    let file = site.files.path("new/node-11/server.properties");
    copy(&file, &site.files.config(CONTROLLER));
    let format = r#"kraftd format -c "$CONFIG" -t "$CLUSTER_ID""#;
    site.command(format, CONTROLLER, &[])
        .expect("an empty disk");
    let answer = site.start(&[CONTROLLER, NODE]);
    if site.refuses(&answer, NO_QUORUM) {
        site.stop(&[NODE, CONTROLLER]);
        way.apply_all(&mut site).expect("stopped nodes");
        start(&mut site);
    }
    site
}

/// The cure for a first node that runs with the wrong file.
fn apply_again(mut site: Site, way: &Move) -> Site {
    site.stop(&[NODE]);
    let answer = way.apply(&mut site, &[NODE]);
    if site.refuses(&answer, NEW_COPY) {
        way.to("second").finish(&mut site);
    }
    start(&mut site);
    site
}

/// Starts the first node with its old file, and clients use the brokers that serve.
fn start_with_old_file(mut site: Site, way: &Move) -> Site {
    site.restore_file(NODE);
    let answer = site.start(&[NODE]);
    site.work();
    site.refuses(&answer, NO_QUORUM);
    let mut site = apply_again(site, way);
    // Kafka 3.9 cannot delete a registration.
    if site.files.quorum == Voters::Dynamic && release() != OLDEST {
        site.step(UNREGISTER, NODE, &[]).expect("a registration");
    }
    site
}

pub(super) fn old_file_at_first_start() -> Site {
    let (mut site, way) = begin(1, Voters::Static);
    way.prepare(&mut site);
    way.apply_all(&mut site).expect("stopped nodes");
    site.start(&[CONTROLLER]).expect("the controller starts");
    start_with_old_file(site, &way)
}

/// With one node, all nodes have their old file.
pub(super) fn old_file_later(size: usize, quorum: Voters) -> Site {
    let (mut site, way) = moved(size, quorum);
    site.stop(&[NODE]);
    start_with_old_file(site, &way)
}

/// The first node keeps its file and its log.
pub(super) fn node_skipped(size: usize) -> Site {
    let (mut site, way) = begin(size, Voters::Dynamic);
    way.prepare(&mut site);
    let others = [&[CONTROLLER], &BROKERS[1..size]].concat();
    way.apply(&mut site, &others).expect("stopped nodes");
    site.start(&others).expect("the other nodes start");
    let answer = site.start(&[NODE]);
    site.work();
    site.refuses(&answer, NO_QUORUM);
    apply_again(site, &way)
}

/// After the way back, a tool for configuration restores the file from before the move.
pub(super) fn back_with_old_file(quorum: Voters) -> Site {
    let (mut site, _) = moved(1, quorum);
    let way = Move::back(&mut site);
    way.prepare(&mut site);
    way.apply_all(&mut site).expect("a stopped node");
    site.restore_file(NODE);
    start(&mut site);
    site
}

/// The first node stays a broker of the stopped controller.
pub(super) fn back_with_node_skipped() -> Site {
    let (mut site, _) = moved(3, Voters::Static);
    let way = Move::back(&mut site);
    way.prepare(&mut site);
    way.apply(&mut site, &BROKERS[1..]).expect("stopped nodes");
    site.spawn(&[NODE]);
    site.start(&BROKERS[1..]).expect("a quorum");
    site.work();
    let answer = site.until_ready(&[NODE]);
    site.refuses(&answer, NO_QUORUM);
    apply_again(site, &way)
}
