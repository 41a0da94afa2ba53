//! Slips in "Switch to kraftd" and in "Back to Java".

use std::fs;
use std::time::Duration;

use super::files::{ADMIN, BROKERS, CONTROLLERS};
use super::record::Answer;
use super::recovery::Recovery;
use super::trial::{Trial, java};
use crate::harness::security::password;
use crate::harness::{Block, Kind, Voters, block, until};

pub(super) const STAGE_2: &str = "2. Run one kraftd voter";
const PROTECT: &str = "Turn the protections on";
pub(super) const CHECKLIST: Block = block("switch.md", STAGE_2, 0);
const CHECK: Block = block("switch.md", STAGE_2, 1);
pub(super) const CALM: Block = block("switch.md", STAGE_2, 2);
pub(super) const REPLACED: Block = block("switch.md", "4. Replace the other controllers", 0);
const LOGIN: Block = block("switch.md", PROTECT, 0);
const TRY_LOGIN: Block = block("switch.md", PROTECT, 1);
pub(super) const PROTECTIONS: Block = block("switch.md", PROTECT, 2);
const SNAPSHOT: Block = block("back-to-java.md", "Go back to Java", 0);

const ACLS: &str = "org.apache.kafka.tools.AclCommand";
pub(super) const JAVA_MODE: &str = "kraftd.protections.enable=false\n";
/// For the brokers to apply new ACLs, and for the voters to notice them.
const GRANT_MAX: Duration = Duration::from_secs(120);
const FIRST: i32 = CONTROLLERS[0];
const FORMAT: &str = r#"kraftd format -c "$CONFIG" -t "$CLUSTER_ID""#;

/// Java controllers after the checklist.
fn begin(size: usize) -> Trial {
    let mut trial = Trial::separate(java(), size, Voters::Static).launch();
    trial.save_profile();
    trial.settled("kraftd status").expect("a healthy cluster");
    let backup = [("BACKUP", "backup")];
    trial.step(CHECKLIST, FIRST, &backup).expect("a backup");
    trial
}

/// Java controllers that are ready for their restarts.
fn prepare(size: usize) -> Trial {
    let mut trial = begin(size);
    edit_files(&trial, |text| text + JAVA_MODE);
    check(&mut trial).expect("the controllers pass");
    trial
}

/// Creates the controllers' user, and returns the two settings for the controllers.
pub(super) fn create_login(trial: &mut Trial) -> [String; 2] {
    let secret = password("kraftd");
    let answer = trial.step(LOGIN, FIRST, &[("SECRET", &secret)]);
    answer.expect("a new user");
    let file = trial.broker_login("kraftd");
    [
        "kraftd.broker.client.listener=CLIENT".to_owned(),
        format!("kraftd.broker.client.config={}", file.display()),
    ]
}

pub(super) fn edit_files(trial: &Trial, edit: impl Fn(String) -> String) {
    for id in &trial.voters {
        edit_file(trial, *id, &edit);
    }
}

pub(super) fn edit_file(trial: &Trial, id: i32, edit: impl FnOnce(String) -> String) {
    let config = trial.cluster.config_path(id);
    let text = fs::read_to_string(&config).expect("a file");
    fs::write(config, edit(text)).expect("a writable file");
}

pub(super) fn remove_key(trial: &Trial) {
    edit_files(trial, |text| text.replace(JAVA_MODE, ""));
}

pub(super) fn give_login(trial: &mut Trial) {
    let lines = create_login(trial).join("\n");
    edit_files(trial, |text| format!("{text}{lines}\n"));
    let answer = grant(trial, |trial| trial.step(TRY_LOGIN, FIRST, &[]));
    answer.expect("a login with all rights");
}

/// Adds the ACLs that the output of a block names. They must be all that are missing. Returns the
/// first later output that names none.
pub(super) fn grant(trial: &mut Trial, mut block: impl FnMut(&mut Trial) -> Answer) -> Answer {
    let (broker, login) = (
        trial.cluster.addresses(&trial.brokers),
        trial.broker_login(ADMIN),
    );
    let connection = format!(
        "--bootstrap-server {broker} --command-config {}",
        login.display()
    );

    // The ACLs for the checks are advice, so a block that succeeds can name one too.
    let named_acls = |answer: &Answer| {
        let (Ok(text) | Err(text)) = answer;
        let options = text
            .lines()
            .filter_map(|line| Some(&line[line.find("--add ")?..]));
        Vec::from_iter(options.map(str::to_owned))
    };
    let mut answer = block(trial);
    let missing = named_acls(&answer);
    for options in &missing {
        let script = format!("printf '%s\\n' {connection} {options}");
        let words = trial.command(&script, FIRST, &[])?;
        let added = trial
            .cluster
            .driver
            .tool(ACLS, &Vec::from_iter(words.lines()));
        assert_eq!(added.code, 0, "{added:?}");
    }

    until("the ACLs have their effect", GRANT_MAX, || {
        answer = block(trial);
        let named = named_acls(&answer);
        assert!(
            named.iter().all(|acl| missing.contains(acl)),
            "a second round: {named:?}"
        );
        named.is_empty() && answer.is_ok()
    });
    answer
}

pub(super) fn check(trial: &mut Trial) -> Answer {
    let voters = trial.voters.clone().into_iter();
    voters.map(|id| trial.step(CHECK, id, &[])).collect()
}

fn restart(trial: &mut Trial, ids: &[i32]) {
    for id in ids {
        trial.stop(&[*id]);
        trial.start(&[*id]).expect("kraftd starts");
        trial.step(CALM, *id, &[]).expect("a calm quorum");
    }
}

/// The last stage, for the controllers that still run Java.
fn finish(mut trial: Trial, ids: &[i32]) -> Trial {
    restart(&mut trial, ids);
    trial.step(REPLACED, FIRST, &[]).expect("Java's elections");
    trial
}

/// The end of "Turn the protections on".
fn protect(mut trial: Trial) -> Trial {
    restart(&mut trial, &[FIRST]);
    trial
        .step(PROTECTIONS, FIRST, &[])
        .expect("all protections");
    trial
}

pub(super) fn first_stages_skipped() -> Trial {
    let mut trial = finish(prepare(1), &[FIRST]);
    remove_key(&trial);
    give_login(&mut trial);
    protect(trial)
}

pub(super) fn key_skipped() -> Trial {
    let mut trial = begin(1);
    let answer = check(&mut trial);
    if trial.refuses(&answer, "kraftd.broker.client.config") {
        edit_files(&trial, |text| text + JAVA_MODE);
        check(&mut trial).expect("the controllers pass");
    }
    finish(trial, &[FIRST])
}

pub(super) fn login_skipped() -> Trial {
    let mut trial = finish(prepare(1), &[FIRST]);
    remove_key(&trial);
    let answer = trial.step(TRY_LOGIN, FIRST, &[]);
    if trial.refuses(&answer, "kraftd.broker.client.config") {
        give_login(&mut trial);
    }
    protect(trial)
}

pub(super) fn key_left() -> Trial {
    let mut trial = finish(prepare(1), &[FIRST]);
    give_login(&mut trial);
    restart(&mut trial, &[FIRST]);
    let answer = trial.step(PROTECTIONS, FIRST, &[]);
    if trial.refuses(&answer, JAVA_MODE.trim()) {
        remove_key(&trial);
    }
    protect(trial)
}

pub(super) fn directory_formatted() -> Trial {
    let mut trial = prepare(1);
    trial.stop(&[FIRST]);
    let answer = trial.command(FORMAT, FIRST, &[]);
    if trial.refuses(&answer, "--ignore-formatted") {
        let again = trial.command(&format!("{FORMAT} --ignore-formatted"), FIRST, &[]);
        again.expect("nothing to format");
    }
    finish(trial, &[FIRST])
}

/// The operator empties the directory, so that `format` accepts it.
fn start_empty(trial: &mut Trial, id: i32) -> Answer {
    trial.stop(&[id]);
    trial.wipe(id);
    trial.command(FORMAT, id, &[]).expect("an empty directory");
    trial.start(&[id])
}

pub(super) fn one_directory_emptied() -> Trial {
    let mut trial = prepare(3);
    start_empty(&mut trial, FIRST).expect("kraftd starts");
    trial.step(CALM, FIRST, &[]).expect("a calm quorum");
    finish(trial, &CONTROLLERS[1..])
}

pub(super) fn only_directory_emptied() -> Trial {
    let mut trial = prepare(1);
    start_empty(&mut trial, FIRST).expect("kraftd starts");

    // A held broker keeps serving its topics, but the new quorum does not know it.
    if trial.is_harmed() || trial.cannot_work() {
        drop(trial.command("kraftd status", FIRST, &[]));
        Recovery::cure(&mut trial, BROKERS[0]);
    }
    trial
}

pub(super) fn all_restarted_at_once() -> Trial {
    let mut trial = prepare(3);
    trial.stop(&CONTROLLERS);
    trial.start(&CONTROLLERS).expect("kraftd starts");
    trial.step(CALM, FIRST, &[]).expect("a calm quorum");
    finish(trial, &[])
}

pub(super) fn kraftd_started_beside_java() -> Trial {
    let mut trial = prepare(1);
    let answer = trial.start_twin(Kind::Kraftd, FIRST);
    trial.refuses(&answer, "lock");
    finish(trial, &[FIRST])
}

/// A controller whose directory `kraftd format` has created.
fn begin_way_back() -> Trial {
    let mut trial = Trial::separate(Kind::Kraftd, 1, Voters::Static).launch();
    trial.save_profile();
    trial
}

fn write_snapshot(trial: &mut Trial) {
    let pid = trial.cluster[FIRST].pid().to_string();
    let answer = trial.step(SNAPSHOT, FIRST, &[("PID", &pid)]);
    answer.expect("a snapshot");
}

fn restart_as_java(trial: &mut Trial) -> Answer {
    trial.stop(&[FIRST]);
    trial.start_as(java(), &[FIRST])
}

pub(super) fn snapshot_skipped() -> Trial {
    let mut trial = begin_way_back();
    restart_as_java(&mut trial).expect("Java starts");
    trial
}

pub(super) fn java_started_beside_kraftd() -> Trial {
    let mut trial = begin_way_back();
    write_snapshot(&mut trial);
    let answer = trial.start_twin(java(), FIRST);
    trial.refuses(&answer, "lock");
    restart_as_java(&mut trial).expect("Java starts");
    trial
}
