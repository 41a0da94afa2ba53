//! The guide's scheduled backups and its restore drill, beside a secured cluster that keeps
//! running. The drill and the commands run on a [`Machine`], which records where they connect to.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::security::{GUEST, Protocol};
use crate::harness::{
    BROKER, Builder, Cluster, Ended, GuideShell, Kind, Machine, OLDEST, SOLE_BROKER, Server,
    Voters, block, finding, free_port, http_get, items, kraftd, phrase, release, rows, run, until,
    until_finding,
};

const PAGE: &str = "scheduled-backups.md";
const SCHEDULE: &str = "Back up on a schedule";
const DRILL: &str = "Run a restore drill";

/// The controller whose config the drill gets.
const HOST: i32 = 2;
/// How many backups the guide's script keeps.
const KEPT_BACKUPS: usize = 168;
const TIMEOUT: Duration = Duration::from_secs(90);
const TO_DRILL: &str =
    r#"--bootstrap-controller "$DRILL" --command-config "$CONTROLLER_CLIENT_CONFIG""#;

fn commands(heading: &'static str, position: usize) -> String {
    block(PAGE, heading, position).text()
}

#[track_caller]
fn succeed(shell: &GuideShell, script: &str) -> String {
    let ended = shell.run(script);
    assert_eq!(ended.code, Some(0), "{script}: {ended:?}");
    ended.out
}

/// A cluster with TLS, SCRAM and ACLs, whose controllers serve HTTP and query the broker.
fn secured_cluster(kind: Kind, voters: Voters) -> Cluster {
    let mut cluster = Builder::quorum(voters, &[kind; 3])
        .brokers(release(), &[BROKER])
        .default_timeouts()
        .secured(Protocol::ScramAndPlain)
        .http()
        .build();
    let client_config = cluster.client_file("admin");
    cluster.add_to_controllers(&format!(
        "kraftd.broker.client.config={client_config}\nkraftd.broker.client.listener=CLIENTS"
    ));
    cluster.launch(&["-r", "3.9-IV0"]);

    cluster.create("orders", &BROKER.to_string(), &[]);
    let acl = "--add --allow-principal User:shop --operation Read --topic orders";
    let words = Vec::from_iter(acl.split(' ').chain(["--command-config", &client_config]));
    cluster.tool("org.apache.kafka.tools.AclCommand", &words);
    cluster
}

/// The shell of an operator, whose profiles are in the default place.
fn operator(cluster: &Cluster) -> GuideShell {
    let client_config = cluster.path("admin.properties");
    let controllers = cluster.controller_addresses();
    GuideShell::new(&cluster.path(""), &controllers, &cluster.bootstrap())
        .with_all(&[("KRAFTD_PROFILES", ""), ("XDG_CONFIG_HOME", "")])
        .with("HOME", cluster.path("home"))
        .with("CONTROLLER_CLIENT_CONFIG", &client_config)
        .with("BROKER_CLIENT_CONFIG", &client_config)
        .with("BACKUPS", cluster.path("backups"))
        .with("EMAIL", "operator")
        .with("CONFIG", cluster.config_path(HOST))
        .with("NEW", "drill")
}

/// Runs the job of a crontab for this minute, with the environment that cron gives it.
fn run_cron_job(cluster: &Cluster, crontab: &str, minute: u32) -> Ended {
    let line_after = |start: &str| crontab.lines().find_map(|line| line.strip_prefix(start));
    let job = line_after(&format!("{minute} * * * * ")).expect("a job");
    assert!(!job.contains('%'), "cron takes % for a line break: {job}");

    let mut shell = Command::new("/bin/sh");
    shell.env_clear().env("HOME", cluster.path("home"));
    let settings = crontab.lines().filter(|line| !line.contains(" * * * * "));
    shell.envs(settings.filter_map(|line| line.split_once('=')));
    run(shell.current_dir(cluster.path("home")).args(["-c", job]))
}

/// Follows "Back up on a schedule", and returns the path of the newest backup.
fn schedule_backups(cluster: &Cluster) -> String {
    let shell = operator(cluster);
    succeed(&shell, &block("first-look.md", "Save a profile", 0).text());
    succeed(&shell, &commands(SCHEDULE, 0));
    succeed(&shell, &commands(SCHEDULE, 1));
    let crontab = succeed(&shell, &commands(SCHEDULE, 2));
    let backups = || succeed(&shell, "ls backups/*.cms");
    let alert = || run_cron_job(cluster, &crontab, 30).out;
    assert_eq!(alert(), "");

    // More backups than the script keeps, and all of them old.
    for number in 0..KEPT_BACKUPS {
        cluster.write(&format!("backups/metadata-2000{number:04}.cms"), "");
    }
    succeed(&shell, "touch -d '3 hours ago' backups/*.cms");
    let old_backups = backups();
    assert_ne!(alert(), "");

    // A failed backup deletes nothing, and does not end the alert.
    succeed(&shell, "mv home/.config home/away");
    let failed = run_cron_job(cluster, &crontab, 0);
    assert!(
        failed.code != Some(0) && !failed.err.is_empty(),
        "{failed:?}"
    );
    assert_eq!(backups(), old_backups);
    assert_ne!(alert(), "");

    succeed(&shell, "mv home/away home/.config");
    let ended = run_cron_job(cluster, &crontab, 0);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_eq!(alert(), "");

    let kept = backups();
    assert_eq!(kept.lines().count(), KEPT_BACKUPS);
    assert!(!kept.contains("metadata-20000000"), "{kept}");
    kept.lines().last().expect("a backup").to_owned()
}

#[track_caller]
fn expect_only_the_drill_finding(status: &Value) {
    let texts = Vec::from_iter(items(&status["findings"]).map(|found| found["text"].to_string()));
    let is_drill = |text: &String| text.contains(phrase("restore drill, which cannot restore"));
    assert!(matches!(&texts[..], [only] if is_drill(only)), "{status}");
    assert!(texts[0].contains("1 topic, 1 partition, 1 ACL"), "{status}");
    assert_eq!(status["unchecked"], json!([]), "{status}");
}

/// Runs each command that can read a drill, and each one that must refuse it.
fn read_drill(cluster: &Cluster, shell: &GuideShell) {
    let guest = cluster.client_file(GUEST);
    let as_guest = format!(r#"--bootstrap-controller "$DRILL" --command-config {guest}"#);
    let rows = [
        (format!("status --all --topic orders {TO_DRILL}"), 3),
        (format!("status --wait {TO_DRILL}"), 3),
        (format!("can-stop --node {BROKER} {TO_DRILL}"), 3),
        (format!("history {TO_DRILL}"), 0),
        (format!("backup of-drill.tgz {TO_DRILL}"), 0),
        (
            r#"status --profile prod --bootstrap-controller "$DRILL""#.into(),
            3,
        ),
        (r#"status "$NEW""#.into(), 3),
        ("recover of-drill.tgz --to restored".into(), 1),
        ("recover of-drill.tgz --to again --drill".into(), 0),
        ("move again --to moved".into(), 1),
        (r#"apply again "$CONFIG" --accept-loss"#.into(), 1),
    ];
    for (words, code) in rows {
        let ended = shell.run(&format!("kraftd {words}"));
        assert_eq!(ended.code, Some(code), "{words}: {ended:?}");
    }

    // These commands query brokers if they know any. Their answers do not matter here.
    for words in ["elect", "plan --balance", "protections"] {
        let ended = shell.run(&format!("kraftd {words} {TO_DRILL}"));
        assert!(!ended.err.contains("Usage:"), "{words}: {ended:?}");
    }

    // The drill has the real authorizer, and accepts no client without TLS.
    let denied = shell.run(&format!("kraftd status --json {as_guest}"));
    let status: Value = denied.out.parse().unwrap_or_default();
    assert!(finding(&status, "denied").is_some(), "{denied:?}");
    let anonymous = shell.run(r#"kraftd quorum --bootstrap-controller "$DRILL""#);
    assert_ne!(anonymous.code, Some(0), "{anonymous:?}");
}

/// Follows "Run a restore drill" with the backup at this path.
fn run_drill(cluster: &Cluster, encrypted: &str) {
    let port = free_port();
    let [node_machine, operator_machine] =
        ["node", "operator"].map(|name| Machine::new(cluster.path(&format!("controls-{name}"))));
    let [node, shell] = [&node_machine, &operator_machine].map(|machine| {
        let shell = operator(cluster).on(machine).with("ENCRYPTED", encrypted);
        shell.with("DRILL", format!("localhost:{port}"))
    });

    succeed(&shell, &commands(DRILL, 0));
    succeed(&shell, &commands(DRILL, 1));
    let search = shell.run(r#"grep -r localhost "$NEW""#);
    assert_eq!(search.code, Some(1), "an address in the copy: {search:?}");

    let start = commands(DRILL, 2);
    let mut drill = node.start("drill", &start);
    let ended = shell.run(&commands(DRILL, 3));
    assert_eq!(ended.code, Some(3), "{ended:?}");
    assert!(ended.out.contains(phrase("restore drill")), "{ended:?}");

    // A real controller probes and queries a broker before it fences that broker, and afterwards.
    let status = || {
        let ended = shell.run(&format!("kraftd status --json {TO_DRILL}"));
        ended.out.parse::<Value>().unwrap_or_default()
    };
    until("the fencing", TIMEOUT, || {
        status()["brokers"]["fenced"] == 1
    });
    expect_only_the_drill_finding(&status());
    read_drill(cluster, &shell);
    assert!(drill.stop().0.success());

    // With HTTP, a real controller also queries the other voters.
    let http_port = free_port();
    let with_http = format!("{} --http 127.0.0.1:{http_port}", start.trim_end());
    let mut drill = node.start("drill with HTTP", &with_http);
    let page = || {
        let (_, body) = http_get(http_port, "/api/v1/status").unwrap_or_default();
        body.parse::<Value>().unwrap_or_default()
    };
    until("a ready drill", TIMEOUT, || page()["ready"] == true);
    assert!(finding(&page(), "stale").is_some(), "{}", page());
    expect_only_the_drill_finding(&status());
    assert!(drill.stop().0.success());

    succeed(&shell, &commands(DRILL, 4));
    assert_eq!(node_machine.contacted_ports(), BTreeSet::new());
    assert_eq!(operator_machine.contacted_ports(), [port].into());

    // The cluster is unharmed, and the machine does record a connection to it.
    succeed(&shell, "kraftd status --wait");
    let ports = operator_machine.contacted_ports();
    assert!(ports.contains(&cluster.port(BROKER)), "{ports:?}");
}

#[runs::in_ci]
fn guide_schedules_backups_and_runs_a_drill_that_contacts_no_real_node() {
    let long = [
        (Kind::Kraftd, Voters::Dynamic),
        (Kind::Java(OLDEST), Voters::Static),
        (Kind::Java(OLDEST), Voters::Dynamic),
    ];
    for (kind, voters) in rows(&[(Kind::under_test(), Voters::Static)], &long) {
        eprintln!("--- {kind}, {voters:?} voters");
        let cluster = secured_cluster(kind, voters);
        let newest_backup = schedule_backups(&cluster);
        run_drill(&cluster, &newest_backup);
    }
}

#[runs::in_long_form]
fn quorum_restored_without_the_flag_leaves_the_live_broker_alone() {
    let mut cluster = Builder::single(Voters::Static, Kind::Kraftd)
        .sole_broker(release())
        .launch(&[]);
    cluster.create("orders", &SOLE_BROKER.to_string(), &[]);
    let controller = cluster.controller_addresses();
    let script = "kraftd backup --bootstrap-controller \"$CONTROLLER\" night.tgz\n\
                  kraftd recover night.tgz --to scratch";
    cluster.sh(script, &[("CONTROLLER", &controller)]);

    let address = format!("localhost:{}", free_port());
    let real_config = fs::read_to_string(cluster.config_path(1)).expect("a file");
    let config = real_config.replace(&controller, &address)
        + &format!("log.dirs={}\n", cluster.path("scratch").display());
    let config = cluster.write("scratch.properties", &config);
    let _scratch = Server::start("scratch", kraftd().args(["start", &config]));

    // No answer on the way may advise a correction of the broker's list of controllers.
    let status = || {
        let ended = run(kraftd().args(["status", "--json", "--bootstrap-controller", &address]));
        assert!(!ended.out.contains(phrase("correct the list")), "{ended:?}");
        ended.out.parse().unwrap_or_default()
    };
    let found = until_finding(TIMEOUT, status, "broker-cut-off", |found| {
        let text = found["text"].to_string();
        text.contains(phrase("Another quorum of this cluster"))
    });
    assert_eq!(found["actions"], json!([]), "{found}");
}
