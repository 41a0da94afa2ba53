//! The guide from an empty machine on: the configs and commands of "Start a new cluster" as they
//! stand, then the restore of a backup in that cluster, and the way to undo that restore.

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

use crate::harness::{Block, Driver, GuideShell, Server, block, free_port, release};

const PAGE: &str = "new-cluster.md";
const CONFIGURE: &str = "Configure the controllers";
const START: &str = "Format and start the controllers";
const ADD_BROKERS: &str = "Add the brokers";

const BACKUP_PAGE: &str = "backup.md";
const BACK_UP: &str = "Back up";
const RESTORE: &str = "Restore a backup";

const VOTERS: [usize; 3] = [1, 2, 3];
const BROKER: usize = 11;

/// One machine in place of the guide's hosts.
struct Site {
    dir: TempDir,
    /// Each address of the guide, with its replacement.
    addresses: Vec<(&'static str, String)>,
}

impl Site {
    fn new() -> Self {
        let addresses = ["ctl-1:9093", "ctl-2:9093", "ctl-3:9093", "b-1:9092"]
            .map(|address| (address, format!("localhost:{}", free_port())));
        Self {
            dir: tempfile::tempdir().expect("a directory"),
            addresses: addresses.into(),
        }
    }

    fn localized(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for (printed, local) in &self.addresses {
            text = text.replace(printed, local);
        }
        text
    }

    fn config(&self, id: usize) -> PathBuf {
        self.dir.path().join(format!("{id}.properties"))
    }

    /// Gives the node its own log directory and HTTP port, as the guide says for one machine.
    fn write_config(&self, id: usize, printed: &str) {
        let log_dir = format!("{}/data-{id}", self.dir.path().display());
        let text = self
            .localized(printed)
            .replace("/var/lib/kraftd/data", &log_dir)
            .replace("/var/lib/kafka/data", &log_dir)
            .replace(":9404", &format!(":{}", free_port()));
        fs::write(self.config(id), text).expect("a writable directory");
    }

    /// A shell on the node, with the variables of both pages.
    fn shell(&self, id: usize) -> GuideShell {
        let (minor_release, _) = release().rsplit_once('.').expect("a patch level");
        let controllers = self.localized("ctl-1:9093,ctl-2:9093");
        GuideShell::new(self.dir.path(), &controllers, &self.localized("b-1:9092"))
            .with("KRAFTD_PROFILES", self.dir.path().join("profiles"))
            .with("CONFIG", self.config(id))
            .with("RELEASE", minor_release)
            .with("VOTERS", "1,2,3")
            .with("OTHER", format!("data-{BROKER}"))
    }

    /// Returns the output of a script that must succeed.
    #[track_caller]
    fn command(&self, id: usize, script: &str) -> String {
        let ended = self.shell(id).run(&self.localized(script));
        assert_eq!(ended.code, Some(0), "{script}: {ended:?}");
        ended.out
    }

    #[track_caller]
    fn step(&self, id: usize, block: Block) -> String {
        self.command(id, &block.text())
    }

    /// The same after a line that sets more shell variables.
    #[track_caller]
    fn step_with(&self, id: usize, variables: &str, block: Block) -> String {
        self.command(id, &format!("{variables}\n{}", block.text()))
    }

    /// Steps 2 to 4 of the restore. Returns the report of the dry run.
    fn restore(&self, backup: &str) -> String {
        let new = format!("from-{backup}");
        let variables = format!("BACKUP={backup} NEW={new}");
        let report = self.step_with(1, &variables, block(BACKUP_PAGE, RESTORE, 0));
        self.step_with(1, &variables, block(BACKUP_PAGE, RESTORE, 1));
        for id in VOTERS {
            let folder = format!("FOLDER={new}/node-{id}");
            self.step_with(id, &folder, block(BACKUP_PAGE, RESTORE, 2));
        }
        report
    }

    fn start(&self, id: usize, command: &str) -> Server {
        self.shell(id).start(&format!("node {id}"), command)
    }

    fn start_controllers(&self) -> [Server; 3] {
        VOTERS.map(|id| self.start(id, &block(PAGE, START, 2).text()))
    }

    fn topics(&self, options: &str) -> String {
        let command = format!("kafka-topics.sh --bootstrap-server b-1:9092 {options}");
        self.command(BROKER, &command)
    }
}

fn stop_all(mut broker: Server, controllers: [Server; 3]) {
    broker.stop();
    for mut controller in controllers {
        controller.stop();
    }
}

#[runs::in_promises]
fn the_guide_starts_a_cluster_and_restores_its_backup() {
    let site = Site::new();

    // The quorum.
    site.step(1, block(PAGE, START, 0));
    for (position, id) in VOTERS.into_iter().enumerate() {
        site.write_config(id, &block(PAGE, CONFIGURE, position).properties());
        site.step(id, block(PAGE, START, 1));
    }
    let controllers = site.start_controllers();
    site.step(1, block(PAGE, START, 3));

    // The broker. The last line of its block runs in the foreground.
    let config = [0, 1].map(|position| block(PAGE, ADD_BROKERS, position).properties());
    site.write_config(BROKER, &config.concat());
    let commands = block(PAGE, ADD_BROKERS, 0).text();
    let (format, start_broker) = commands.trim_end().rsplit_once('\n').expect("two commands");
    site.command(BROKER, format);
    let broker = site.start(BROKER, start_broker);
    let status = site.step(1, block(PAGE, ADD_BROKERS, 1));
    let healthy = status.lines().find(|line| line.starts_with("Healthy"));
    assert!(
        healthy.is_some_and(|line| line.contains("1 broker")),
        "{status}"
    );

    // A backup, and a change that it lacks.
    site.step(1, block("first-look.md", "Save a profile", 0));
    site.topics("--create --topic orders");
    site.step_with(1, "BACKUP=old.tgz", block(BACKUP_PAGE, BACK_UP, 0));
    site.topics("--create --topic payments");
    let (mut client, address) = (Driver::start(), site.localized("b-1:9092"));
    client.job(&["produce", &address, "payments", "2", "plain"]);

    // The restore.
    stop_all(broker, controllers);
    let of_the_broker = format!("DIR=data-{BROKER} BACKUP=broker.tgz");
    site.step_with(BROKER, &of_the_broker, block(BACKUP_PAGE, BACK_UP, 1));
    let report = site.restore("old.tgz");
    assert!(report.contains("topic payments created"), "{report}");
    let controllers = site.start_controllers();
    let broker = site.start(BROKER, start_broker);
    site.step(1, block(BACKUP_PAGE, RESTORE, 3));

    assert_eq!(site.topics("--list").trim(), "orders");
    site.topics("--create --topic returns");

    // The broker's backup undoes the restore, and the stray directory has the messages.
    stop_all(broker, controllers);
    site.restore("broker.tgz");
    let strays = format!("STRAYS='data-{BROKER}/payments-*-stray'");
    let copy_back = block("emergencies.md", "Stray partitions", 1);
    assert_eq!(site.step_with(BROKER, &strays, copy_back), "");
    let _controllers = site.start_controllers();
    let _broker = site.start(BROKER, start_broker);
    site.step(1, block(BACKUP_PAGE, RESTORE, 3));

    assert_eq!(site.topics("--list").trim(), "orders\npayments");
    let messages = client.job(&["read", &address, "payments"]);
    assert_eq!(messages, ["value-0", "value-1"]);
}
