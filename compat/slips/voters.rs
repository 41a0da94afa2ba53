//! Slips in "Replace a voter".

use super::files::CONTROLLERS;
use super::guide::{Block, block};
use super::record::Answer;
use super::site::Site;
use crate::harness::{Kind, Voters};

const FORMAT_STATIC: Block = block("voters.md", "Replace a voter", 0);
const FORMAT_DYNAMIC: Block = block("voters.md", "Add a voter", 0);
const ADD: Block = block("voters.md", "Add a voter", 1);
const REMOVE: Block = block("voters.md", "Remove a voter", 0);

const HEALTHY: i32 = CONTROLLERS[1];
const LOST: i32 = CONTROLLERS[2];

/// Three voters, of which one has lost its disk. Also returns the id of the lost directory.
fn begin(quorum: Voters) -> (Site, String) {
    let mut site = Site::separate(Kind::Kraftd, 3, quorum);
    site.save_profile();
    let directory = site.directory_id(LOST);
    site.wipe(LOST);
    site.work();
    (site, directory)
}

fn remove(site: &mut Site, directory: &str) {
    let answer = site.step(REMOVE, LOST, &[("DIRECTORY_ID", directory)]);
    answer.expect("the voter is removed");
}

fn format_and_add(site: &mut Site) -> Answer {
    site.step(FORMAT_DYNAMIC, LOST, &[]).expect("an empty disk");
    site.spawn(&[LOST]);
    site.step(ADD, LOST, &[])
}

/// Runs the commands that `kraftd quorum` prints, if it has a finding.
fn follow_commands(site: &mut Site, id: i32) {
    let answer = site.settled("kraftd quorum");
    if site.refuses(&answer, "remove-controller") {
        let (Ok(text) | Err(text)) = answer;
        let lines = text.lines().map(str::trim);
        for line in lines.filter(|line| line.starts_with("kafka-metadata-quorum.sh")) {
            let line = line.replace(&format!("SERVER_PROPERTIES_OF_NODE_{id}"), "\"$CONFIG\"");
            site.command(&line, id, &[]).expect("the remedy works");
        }
    }
}

/// The operator is on the wrong machine, and empties the directory when `format` refuses it.
pub(super) fn wrong_voter_formatted() -> Site {
    let (mut site, _) = begin(Voters::Static);
    let answer = site.step(FORMAT_STATIC, HEALTHY, &[]);
    site.refuses(&answer, "already formatted");
    site.wipe(HEALTHY);
    for id in [HEALTHY, LOST] {
        site.step(FORMAT_STATIC, id, &[]).expect("an empty disk");
    }
    start_formatted_majority(&mut site, &[HEALTHY, LOST]);
    site
}

/// Starts the voters, and restarts them with the option that their warning names.
pub(super) fn start_formatted_majority(site: &mut Site, ids: &[i32]) {
    let option = "--accept-lost-log";
    site.spawn(ids);
    let answer = site.until_ready_or(ids[0], Some(option));
    if site.refuses(&answer, option) {
        site.stop(ids);
        ids.iter().for_each(|id| site.spawn_with(*id, option));
    }
    site.until_ready(&CONTROLLERS).expect("a quorum");
}

pub(super) fn formatted_standalone() -> Site {
    let (mut site, directory) = begin(Voters::Dynamic);
    remove(&mut site, &directory);
    let format = r#"kraftd format -c "$CONFIG" -t "$CLUSTER_ID" --standalone"#;
    site.command(format, LOST, &[]).expect("an empty disk");
    let answer = site.start(&[LOST]);
    if site.refuses(&answer, "--no-initial-controllers") {
        site.wipe(LOST);
        format_and_add(&mut site).expect("a new voter");
    }
    site
}

pub(super) fn formatted_twice() -> Site {
    let (mut site, directory) = begin(Voters::Dynamic);
    remove(&mut site, &directory);
    format_and_add(&mut site).expect("a new voter");
    site.wipe(LOST);
    site.step(FORMAT_DYNAMIC, LOST, &[]).expect("an empty disk");
    site.spawn(&[LOST]);
    follow_commands(&mut site, LOST);
    site
}

pub(super) fn other_cluster_id() -> Site {
    let (mut site, _) = begin(Voters::Static);
    let other = [("CLUSTER_ID", "5L6g3nShT-eMCtK--X86sw")];
    site.step(FORMAT_STATIC, LOST, &other)
        .expect("an empty disk");
    site.spawn(&[LOST]);
    let remedy = "compare the cluster.id";
    let answer = site.until_ready_or(LOST, Some(remedy));
    if site.refuses(&answer, remedy) {
        site.wipe(LOST);
        site.step(FORMAT_STATIC, LOST, &[]).expect("an empty disk");
        site.start(&[LOST]).expect("the voter starts");
    }
    site
}

pub(super) fn removal_skipped() -> Site {
    let (mut site, _) = begin(Voters::Dynamic);
    if format_and_add(&mut site).is_err() {
        follow_commands(&mut site, LOST);
    }
    site
}
