//! Slips in "Switch to kraftd" and in "Back to Java".

use std::fs;

use super::files::{ADMIN, BROKERS, CONTROLLERS};
use super::guide::{Block, block};
use super::record::Answer;
use super::recovery::Recovery;
use super::site::{Site, java};
use crate::harness::security::password;
use crate::harness::{Kind, Voters};

const STEP_1: &str = "1. Replace the controllers";
const STEP_2: &str = "2. Give the controllers a login";
const CHECKLIST: Block = block("switch.md", STEP_1, 0);
const CHECK: Block = block("switch.md", STEP_1, 1);
const CALM: Block = block("switch.md", STEP_1, 2);
const REPLACED: Block = block("switch.md", STEP_1, 3);
const LOGIN: Block = block("switch.md", STEP_2, 0);
const TRY_LOGIN: Block = block("switch.md", STEP_2, 1);
pub(super) const PROTECTIONS: Block = block("switch.md", STEP_2, 2);
const SNAPSHOT: Block = block("back-to-java.md", "Go back to Java", 0);

const ACLS: &str = "org.apache.kafka.tools.AclCommand";
const JAVA_MODE: &str = "kraftd.protections.enable=false\n";
const GRANTS_MAX: usize = 10;
const FIRST: i32 = CONTROLLERS[0];
const FORMAT: &str = r#"kraftd format -c "$CONFIG" -t "$CLUSTER_ID""#;

/// Java controllers after the checklist.
fn begin(size: usize) -> Site {
    let mut site = Site::separate(java(), size, Voters::Static);
    site.save_profile();
    site.settled("kraftd status").expect("a healthy cluster");
    let backup = [("BACKUP", "backup")];
    site.step(CHECKLIST, FIRST, &backup).expect("a backup");
    site
}

/// Java controllers that are ready for their restarts.
fn prepare(size: usize) -> Site {
    let mut site = begin(size);
    edit_files(&site, |text| text + JAVA_MODE);
    check(&mut site).expect("the controllers pass");
    site
}

/// Creates the user of step 2, and returns the two settings for the controllers.
pub(super) fn create_login(site: &mut Site) -> [String; 2] {
    let secret = password("kraftd");
    let answer = site.step(LOGIN, FIRST, &[("SECRET", &secret)]);
    answer.expect("a new user");
    let file = site.files.broker_login("kraftd");
    [
        "kraftd.broker.client.listener=CLIENT".to_owned(),
        format!("kraftd.broker.client.config={}", file.display()),
    ]
}

fn edit_files(site: &Site, edit: impl Fn(String) -> String) {
    for config in site.voters.iter().map(|id| site.files.config(*id)) {
        let text = fs::read_to_string(&config).expect("a file");
        fs::write(config, edit(text)).expect("a writable file");
    }
}

fn remove_key(site: &Site) {
    edit_files(site, |text| text.replace(JAVA_MODE, ""));
}

fn give_login(site: &mut Site) {
    let lines = create_login(site).join("\n");
    edit_files(site, |text| format!("{text}{lines}\n"));
    let answer = grant(site, |site| site.step(TRY_LOGIN, FIRST, &[]));
    answer.expect("a login with all rights");
}

/// Repeats a block, and adds the ACLs that its output names, until it names none.
pub(super) fn grant(site: &mut Site, mut block: impl FnMut(&mut Site) -> Answer) -> Answer {
    let (broker, login) = (
        site.files.client_addresses(&site.brokers),
        site.files.broker_login(ADMIN),
    );
    let connection = format!(
        "--bootstrap-server {broker} --command-config {}",
        login.display()
    );
    for _ in 0..GRANTS_MAX {
        let text = match block(site) {
            Ok(text) => return Ok(text),
            Err(text) => text,
        };
        let Some(options) = text
            .lines()
            .find_map(|line| Some(&line[line.find("--add ")?..]))
        else {
            return Err(text);
        };
        let words = site.command(
            &format!("printf '%s\\n' {connection} {options}"),
            FIRST,
            &[],
        )?;
        let added = site.driver.tool(ACLS, &Vec::from_iter(words.lines()));
        assert_eq!(added.code, 0, "{added:?}");
    }
    block(site)
}

fn check(site: &mut Site) -> Answer {
    let voters = site.voters.clone().into_iter();
    voters.map(|id| site.step(CHECK, id, &[])).collect()
}

fn restart(site: &mut Site, ids: &[i32]) {
    for id in ids {
        site.stop(&[*id]);
        site.start(&[*id]).expect("kraftd starts");
        site.step(CALM, *id, &[]).expect("a calm quorum");
    }
}

/// The rest of step 1, for the controllers that still run Java.
fn finish(mut site: Site, ids: &[i32]) -> Site {
    restart(&mut site, ids);
    site.step(REPLACED, FIRST, &[]).expect("Java's elections");
    site
}

/// The end of step 2.
fn protect(mut site: Site) -> Site {
    restart(&mut site, &[FIRST]);
    site.step(PROTECTIONS, FIRST, &[]).expect("all protections");
    site
}

pub(super) fn key_skipped() -> Site {
    let mut site = begin(1);
    let answer = check(&mut site);
    if site.refuses(&answer, "kraftd.broker.client.config") {
        edit_files(&site, |text| text + JAVA_MODE);
        check(&mut site).expect("the controllers pass");
    }
    finish(site, &[FIRST])
}

pub(super) fn login_skipped() -> Site {
    let mut site = finish(prepare(1), &[FIRST]);
    remove_key(&site);
    let answer = site.step(TRY_LOGIN, FIRST, &[]);
    if site.refuses(&answer, "kraftd.broker.client.config") {
        give_login(&mut site);
    }
    protect(site)
}

pub(super) fn key_left() -> Site {
    let mut site = finish(prepare(1), &[FIRST]);
    give_login(&mut site);
    restart(&mut site, &[FIRST]);
    let answer = site.step(PROTECTIONS, FIRST, &[]);
    if site.refuses(&answer, JAVA_MODE.trim()) {
        remove_key(&site);
    }
    protect(site)
}

pub(super) fn directory_formatted() -> Site {
    let mut site = prepare(1);
    site.stop(&[FIRST]);
    let answer = site.command(FORMAT, FIRST, &[]);
    if site.refuses(&answer, "--ignore-formatted") {
        let again = site.command(&format!("{FORMAT} --ignore-formatted"), FIRST, &[]);
        again.expect("nothing to format");
    }
    finish(site, &[FIRST])
}

/// The operator empties the directory, so that `format` accepts it.
fn start_empty(site: &mut Site, id: i32) -> Answer {
    site.stop(&[id]);
    site.wipe(id);
    site.command(FORMAT, id, &[]).expect("an empty directory");
    site.start(&[id])
}

pub(super) fn one_directory_emptied() -> Site {
    let mut site = prepare(3);
    start_empty(&mut site, FIRST).expect("kraftd starts");
    site.step(CALM, FIRST, &[]).expect("a calm quorum");
    finish(site, &CONTROLLERS[1..])
}

pub(super) fn only_directory_emptied() -> Site {
    let mut site = prepare(1);
    start_empty(&mut site, FIRST).expect("kraftd starts");
    if site.is_harmed() {
        drop(site.command("kraftd status", FIRST, &[]));
        Recovery::cure(&mut site, BROKERS[0]);
    }
    site
}

pub(super) fn all_restarted_at_once() -> Site {
    let mut site = prepare(3);
    site.stop(&CONTROLLERS);
    site.start(&CONTROLLERS).expect("kraftd starts");
    site.step(CALM, FIRST, &[]).expect("a calm quorum");
    finish(site, &[])
}

pub(super) fn kraftd_started_beside_java() -> Site {
    let mut site = prepare(1);
    let answer = site.start_twin(Kind::Kraftd, FIRST);
    site.refuses(&answer, "lock");
    finish(site, &[FIRST])
}

/// A controller whose directory `kraftd format` has created.
fn begin_way_back() -> Site {
    let mut site = Site::separate(Kind::Kraftd, 1, Voters::Static);
    site.save_profile();
    site
}

fn write_snapshot(site: &mut Site) {
    let pid = site.server(FIRST).pid().to_string();
    let answer = site.step(SNAPSHOT, FIRST, &[("PID", &pid)]);
    answer.expect("a snapshot");
}

fn restart_as_java(site: &mut Site) -> Answer {
    site.stop(&[FIRST]);
    site.start_as(java(), &[FIRST])
}

pub(super) fn snapshot_skipped() -> Site {
    let mut site = begin_way_back();
    restart_as_java(&mut site).expect("Java starts");
    site
}

pub(super) fn java_started_beside_kraftd() -> Site {
    let mut site = begin_way_back();
    write_snapshot(&mut site);
    let answer = site.start_twin(java(), FIRST);
    site.refuses(&answer, "lock");
    restart_as_java(&mut site).expect("Java starts");
    site
}
