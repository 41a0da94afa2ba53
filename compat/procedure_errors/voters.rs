//! Slips in "Replace a voter".

use super::files::CONTROLLERS;
use super::record::Answer;
use super::trial::Trial;
use crate::harness::{Block, Kind, Voters, block, phrase};

const FORMAT_STATIC: Block = block("voters.md", "Replace a voter", 0);
const FORMAT_DYNAMIC: Block = block("voters.md", "Add a voter", 0);
const ADD: Block = block("voters.md", "Add a voter", 1);
const REMOVE: Block = block("voters.md", "Remove a voter", 0);

const HEALTHY: i32 = CONTROLLERS[1];
const LOST: i32 = CONTROLLERS[2];

/// Three voters, of which one has lost its disk. Also returns the id of the lost directory.
fn begin(quorum: Voters) -> (Trial, String) {
    let mut trial = Trial::separate(Kind::Kraftd, 3, quorum).launch();
    trial.save_profile();
    let directory = trial.cluster.directory_id(LOST);
    trial.wipe(LOST);
    trial.work();
    (trial, directory)
}

fn remove(trial: &mut Trial, directory: &str) {
    let answer = trial.step(REMOVE, LOST, &[("DIRECTORY_ID", directory)]);
    answer.expect("the voter is removed");
}

fn format_and_add(trial: &mut Trial) -> Answer {
    trial
        .step(FORMAT_DYNAMIC, LOST, &[])
        .expect("an empty disk");
    trial.spawn(&[LOST]);
    trial.step(ADD, LOST, &[])
}

/// Runs the commands that `kraftd quorum` prints, if it has a finding.
fn follow_commands(trial: &mut Trial, id: i32) {
    let answer = trial.settled("kraftd quorum");
    if trial.refuses(&answer, "remove-controller") {
        let (Ok(text) | Err(text)) = answer;
        let lines = text.lines().map(str::trim);
        for line in lines.filter(|line| line.starts_with("kafka-metadata-quorum.sh")) {
            let line = line.replace(&format!("SERVER_PROPERTIES_OF_NODE_{id}"), "\"$CONFIG\"");
            trial.command(&line, id, &[]).expect("the remedy works");
        }
    }
}

/// The operator is on the wrong machine, and empties the directory when `format` refuses it.
pub(super) fn wrong_voter_formatted() -> Trial {
    let (mut trial, _) = begin(Voters::Static);
    let answer = trial.step(FORMAT_STATIC, HEALTHY, &[]);
    trial.refuses(&answer, "already formatted");
    trial.wipe(HEALTHY);
    for id in [HEALTHY, LOST] {
        trial.step(FORMAT_STATIC, id, &[]).expect("an empty disk");
    }
    start_formatted_majority(&mut trial, &[HEALTHY, LOST]);
    trial
}

/// Starts the voters, and restarts them with the option that their warning names.
pub(super) fn start_formatted_majority(trial: &mut Trial, ids: &[i32]) {
    let option = "--accept-lost-log";
    trial.spawn(ids);
    let answer = trial.until_ready_or(ids[0], Some(option));
    if trial.refuses(&answer, option) {
        trial.stop(ids);
        ids.iter()
            .for_each(|id| trial.spawn_as(Kind::Kraftd, *id, &[option]));
    }
    trial.until_ready(&CONTROLLERS).expect("a quorum");
}

pub(super) fn formatted_standalone() -> Trial {
    let (mut trial, directory) = begin(Voters::Dynamic);
    remove(&mut trial, &directory);
    let format = r#"kraftd format -c "$CONFIG" -t "$CLUSTER_ID" --standalone"#;
    trial.command(format, LOST, &[]).expect("an empty disk");
    let answer = trial.start(&[LOST]);
    if trial.refuses(&answer, "--no-initial-controllers") {
        trial.wipe(LOST);
        format_and_add(&mut trial).expect("a new voter");
    }
    trial
}

pub(super) fn formatted_twice() -> Trial {
    let (mut trial, directory) = begin(Voters::Dynamic);
    remove(&mut trial, &directory);
    format_and_add(&mut trial).expect("a new voter");
    trial.wipe(LOST);
    trial
        .step(FORMAT_DYNAMIC, LOST, &[])
        .expect("an empty disk");
    trial.spawn(&[LOST]);
    follow_commands(&mut trial, LOST);
    trial
}

pub(super) fn other_cluster_id() -> Trial {
    let (mut trial, _) = begin(Voters::Static);
    let other = [("CLUSTER_ID", "5L6g3nShT-eMCtK--X86sw")];
    trial
        .step(FORMAT_STATIC, LOST, &other)
        .expect("an empty disk");
    trial.spawn(&[LOST]);
    let remedy = phrase("compare the cluster.id");
    let answer = trial.until_ready_or(LOST, Some(remedy));
    if trial.refuses(&answer, remedy) {
        trial.wipe(LOST);
        trial.step(FORMAT_STATIC, LOST, &[]).expect("an empty disk");
        trial.start(&[LOST]).expect("the voter starts");
    }
    trial
}

pub(super) fn removal_skipped() -> Trial {
    let (mut trial, _) = begin(Voters::Dynamic);
    if format_and_add(&mut trial).is_err() {
        follow_commands(&mut trial, LOST);
    }
    trial
}
