//! "Switch to kraftd" without a slip: the four stages and then the protections, on a secured
//! cluster, while a producer writes.

use std::os::unix::fs::symlink;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use super::files::{ADMIN, BROKERS, CONTROLLERS};
use super::switch::{self, CALM, CHECKLIST, JAVA_MODE, PROTECTIONS, REPLACED, STAGE_2, edit_file};
use super::trial::{Trial, java};
use crate::harness::{
    Block, Driver, Kind, Server, block, free_port, http_get, kraftd_path, phrase, release, until,
};
use crate::quorum::messages::producing::{PARTITIONS, Produced, TOPIC};

const STAGE_1: &str = "1. Shadow the Java controller";
const STAGE_3: &str = "3. Let kraftd lead";
const OBSERVE: Block = block("switch.md", STAGE_1, 0);
const REHEARSE: Block = block("switch.md", STAGE_1, 1);
const UNTIL_KRAFTD_LEADS: Block = block("switch.md", STAGE_3, 0);
const UNTIL_JAVA_LEADS: Block = block("switch.md", STAGE_3, 1);
const RESTART_BROKERS: Block = block("brokers.md", "Restart all brokers", 0);
/// These three are `properties` blocks.
const PROTECTIONS_OFF: Block = block("switch.md", STAGE_2, 0);
const AVOID: Block = block("switch.md", STAGE_2, 1);
const PREFER: Block = block("switch.md", STAGE_3, 0);

const REPLICAS: &str = "1,2,3;2,3,1;3,1,2;1,3,2;2,1,3;3,2,1";
const PAUSE_MS: &str = "200";
const TIMEOUT: Duration = Duration::from_secs(60);

struct Switch {
    trial: Trial,
    /// The JVM of the producer, which keeps its credentials while the trial's clients change
    /// theirs.
    producer: Driver,
    produced: Produced,
}

pub(super) fn all_four() -> Trial {
    let mut switch = Switch::launch();
    let observer = switch.shadow();
    let voter = switch.run_one_voter();

    // Kafka's rolling restart, and all that followed, gave no difference and no unknown cause.
    assert_eq!(observer.lines_with(phrase("decided differently")), [""; 0]);
    assert_eq!(
        observer.lines_with(phrase("cannot tell which request")),
        [""; 0]
    );
    drop(observer);

    switch.let_it_lead(voter);
    switch.replace_the_others(voter);
    switch.turn_the_protections_on();

    let brokers = switch.trial.cluster.addresses(&BROKERS);
    let kept = switch.produced.expect_kept(&mut switch.producer, &brokers);
    eprintln!("Kafka {}: {} messages, none lost", release(), kept.len());
    switch.trial
}

impl Switch {
    fn launch() -> Self {
        let mut trial = Trial::of_six_java_nodes().with_tls().launch();
        trial.save_profile();

        let brokers = trial.cluster.addresses(&BROKERS);
        let login = trial.broker_login(ADMIN).display().to_string();
        let mut producer = Driver::on_demand(release(), "", Some(login));
        producer.job(&[
            "create-assigned",
            &brokers,
            TOPIC,
            REPLICAS,
            "min.insync.replicas=2",
        ]);
        producer.job(&[
            "numbered",
            &brokers,
            TOPIC,
            &PARTITIONS.to_string(),
            PAUSE_MS,
        ]);

        // Kafka's start script runs `$JAVA_HOME/bin/java`.
        symlink(kraftd_path(), trial.cluster.path("java")).expect("a link");
        Self {
            trial,
            producer,
            produced: Produced::default(),
        }
    }

    /// Stage 1. Returns the observer.
    fn shadow(&mut self) -> Server {
        let id = CONTROLLERS[0];
        let port = free_port();
        let address = format!("127.0.0.1:{port}");
        let shell = self.trial.shell(id, &[("OBSERVER_HTTP", &address)]);
        // Without the profile, the observer has no credentials.
        let shell = shell.with("KRAFTD_PROFILES", self.trial.cluster.path("no-profiles"));
        let mut observer = shell.start("observer", &OBSERVE.text());
        observer.until_says(phrase("Caught up with the source"));

        for broker in BROKERS {
            self.restart_broker(broker);
        }

        let summary = self.run(REHEARSE, id);
        assert!(!summary.contains(phrase("Partial:")), "{summary}");
        until("the observer counts equal records", TIMEOUT, || {
            let (_, metrics) = http_get(port, "/metrics").unwrap_or_default();
            let equal = "kraftd_rehearsed_records_total{result=\"equal\"} ";
            let count = metrics.lines().find_map(|line| line.strip_prefix(equal));
            count.is_some_and(|count| count != "0")
        });
        observer
    }

    /// Stage 2. Returns the kraftd voter.
    fn run_one_voter(&mut self) -> i32 {
        let first = CONTROLLERS[0];
        self.trial
            .settled("kraftd status")
            .expect("a healthy cluster");
        let backup = [("BACKUP", "backup")];
        self.trial
            .step(CHECKLIST, first, &backup)
            .expect("a backup");
        assert_eq!(PROTECTIONS_OFF.properties(), JAVA_MODE);
        switch::edit_files(&self.trial, |text| text + JAVA_MODE);
        switch::check(&mut self.trial).expect("the controllers pass");

        let leader = self.leader();
        let follower = CONTROLLERS.into_iter().find(|id| *id != leader);
        let voter = follower.expect("a follower");
        edit_file(&self.trial, voter, |text| text + &AVOID.properties());
        self.restart_as_kraftd(voter);

        // The guide lets the operator restart the Java leader.
        self.trial.stop(&[leader]);
        self.run(UNTIL_JAVA_LEADS, voter);
        self.trial.start_as(java(), &[leader]).expect("Java starts");
        self.run(CALM, voter);
        assert_ne!(self.leader(), voter);
        voter
    }

    /// Stage 3.
    fn let_it_lead(&mut self, voter: i32) {
        edit_file(&self.trial, voter, |text| {
            text.replace(&AVOID.properties(), &PREFER.properties())
        });
        self.restart_as_kraftd(voter);
        self.run(UNTIL_KRAFTD_LEADS, voter);
        self.restart_broker(BROKERS[0]);
        self.use_the_cluster();
        assert_eq!(self.leader(), voter);

        self.trial.kill(&[voter]);
        self.run(UNTIL_JAVA_LEADS, voter);
        self.use_the_cluster();

        self.restart_as_kraftd(voter);
        self.run(UNTIL_KRAFTD_LEADS, voter);
        self.trial
            .settled("kraftd status")
            .expect("a healthy cluster");
    }

    /// Stage 4.
    fn replace_the_others(&mut self, voter: i32) {
        for id in CONTROLLERS.into_iter().filter(|id| *id != voter) {
            self.restart_as_kraftd(id);
        }
        edit_file(&self.trial, voter, |text| {
            text.replace(&PREFER.properties(), "")
        });
        self.restart_as_kraftd(voter);
        self.run(REPLACED, voter);
    }

    fn turn_the_protections_on(&mut self) {
        switch::remove_key(&self.trial);
        switch::give_login(&mut self.trial);
        for id in CONTROLLERS {
            self.restart_as_kraftd(id);
        }
        self.run(PROTECTIONS, CONTROLLERS[0]);
    }

    /// Runs a block that must succeed, and then sees the producer go on.
    #[track_caller]
    fn run(&mut self, block: Block, id: i32) -> String {
        let output = self.trial.step(block, id, &[]).expect("the block succeeds");
        self.produced.until_progress(&mut self.producer);
        output
    }

    /// Creates topics, users and ACLs, reads all messages, and is denied as a user without ACLs.
    fn use_the_cluster(&mut self) {
        self.trial.work();
        assert!(
            !self.trial.is_harmed(),
            "{:?}",
            self.trial.record.passing_harms
        );
    }

    /// The guide's loop waits until the broker can stop, and the harness restarts it.
    fn restart_broker(&mut self, id: i32) {
        let ids = id.to_string();
        let variables = [("IDS", &*ids), ("RESTART", "true")];

        // Each broker has the only replica of one of the trial's topics, so the loop refuses.
        let as_printed = RESTART_BROKERS.text();
        let answer = self.trial.command(&as_printed, id, &variables);
        let refusal = answer.expect_err("a partition would go offline");
        assert!(
            refusal.contains(phrase("To accept that, pass --allow-unavoidable")),
            "{refusal}"
        );

        let as_advised = as_printed.replace("--wait", "--allow-unavoidable --wait");
        self.trial
            .command(&as_advised, id, &variables)
            .expect("the broker can stop");

        self.trial.stop(&[id]);
        self.trial.start(&[id]).expect("the broker starts");
        self.produced.until_progress(&mut self.producer);
    }

    fn restart_as_kraftd(&mut self, id: i32) {
        self.trial.stop(&[id]);
        let cluster = &mut self.trial.cluster;
        let mut command = Command::new(cluster.path("java"));
        command.arg("kafka.Kafka").arg(cluster.config_path(id));
        cluster.spawn_command(id, Kind::Kraftd, command);

        let table = self.run(CALM, id);
        let row = table.lines().find(|row| row.starts_with(&format!("{id} ")));
        assert!(row.is_some_and(|row| row.contains(" kraftd ")), "{table}");
    }

    fn leader(&mut self) -> i32 {
        let script = "kraftd quorum --wait --json 2>/dev/null";
        let text = self
            .trial
            .command(script, CONTROLLERS[0], &[])
            .expect("a quorum");
        let quorum: Value = serde_json::from_str(&text).expect("JSON");
        serde_json::from_value(quorum["leaderId"].clone()).expect("a leader")
    }
}
