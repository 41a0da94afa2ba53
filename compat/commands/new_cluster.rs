//! The guide from an empty machine on: the configs and commands of "Start a new cluster" as they
//! stand, and then the restore of a backup in that cluster.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::harness::{Block, Server, block, free_port, release, run, shell, tool_script};

const PAGE: &str = "new-cluster.md";
const CONFIGURE: &str = "Configure the controllers";
const START: &str = "Format and start the controllers";
const ADD_BROKERS: &str = "Add the brokers";
const RESTORE: &str = "Restore a backup";

const VOTERS: [usize; 3] = [1, 2, 3];
const BROKER: usize = 11;

/// Ends the loops of the guide, which wait for ever.
const LIMITED: &str = r#"exec timeout 240 sh -euc "$0""#;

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
    fn shell(&self, id: usize) -> Command {
        let (minor_release, _) = release().rsplit_once('.').expect("a patch level");
        let mut shell = shell(self.dir.path(), tool_script);
        shell
            .env("KRAFTD_PROFILES", self.dir.path().join("profiles"))
            .env("CONTROLLERS", self.localized("ctl-1:9093,ctl-2:9093"))
            .env("BROKER", self.localized("b-1:9092"))
            .env("CONTROLLER_CLIENT_CONFIG", "/dev/null")
            .env("BROKER_CLIENT_CONFIG", "/dev/null")
            .env("CONFIG", self.config(id))
            .env("RELEASE", minor_release)
            .env("BACKUP", "backup.tgz")
            .env("VOTERS", "1,2,3")
            .env("OTHER", format!("data-{BROKER}"))
            .env("NEW", "new")
            .env("FOLDER", format!("new/node-{id}"));
        shell
    }

    /// Returns the output of a script that must succeed.
    #[track_caller]
    fn command(&self, id: usize, script: &str) -> String {
        let ended = run(self.shell(id).args([LIMITED, &self.localized(script)]));
        assert_eq!(ended.code, Some(0), "{script}: {ended:?}");
        ended.out
    }

    #[track_caller]
    fn step(&self, id: usize, block: Block) -> String {
        self.command(id, &block.text())
    }

    fn start(&self, id: usize, command: &str) -> Server {
        let name = format!("node {id}");
        Server::start(&name, self.shell(id).arg(format!("exec {command}")))
    }

    fn start_controllers(&self) -> [Server; 3] {
        VOTERS.map(|id| self.start(id, &block(PAGE, START, 2).text()))
    }

    fn topics(&self, options: &str) -> String {
        let command = format!("kafka-topics.sh --bootstrap-server b-1:9092 {options}");
        self.command(BROKER, &command)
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
    let mut controllers = site.start_controllers();
    site.step(1, block(PAGE, START, 3));

    // The broker. The last line of its block runs in the foreground.
    let config = [0, 1].map(|position| block(PAGE, ADD_BROKERS, position).properties());
    site.write_config(BROKER, &config.concat());
    let commands = block(PAGE, ADD_BROKERS, 0).text();
    let (format, start_broker) = commands.trim_end().rsplit_once('\n').expect("two commands");
    site.command(BROKER, format);
    let mut broker = site.start(BROKER, start_broker);
    let status = site.step(1, block(PAGE, ADD_BROKERS, 1));
    let healthy = status.lines().find(|line| line.starts_with("Healthy"));
    assert!(
        healthy.is_some_and(|line| line.contains("1 broker")),
        "{status}"
    );

    // A backup, and a change that it lacks.
    site.step(1, block("first-look.md", "Save a profile", 0));
    site.topics("--create --topic orders");
    site.step(1, block("backup.md", "Back up", 0));
    site.topics("--create --topic payments");

    // The restore.
    broker.stop();
    for controller in &mut controllers {
        controller.stop();
    }
    let report = site.step(1, block("backup.md", RESTORE, 0));
    assert!(report.contains("topics/byName/payments"), "{report}");
    site.step(1, block("backup.md", RESTORE, 1));
    for id in VOTERS {
        site.step(id, block("backup.md", RESTORE, 2));
    }
    let _controllers = site.start_controllers();
    let _broker = site.start(BROKER, start_broker);
    site.step(1, block("backup.md", RESTORE, 3));

    assert_eq!(site.topics("--list").trim(), "orders");
    site.topics("--create --topic returns");
}
