//! The quorum and feature tools print the same for leaders of kraftd as for Java's, also in mixed
//! quorums.

use std::fs;
use std::time::Duration;

use crate::harness::normal::{Normal, difference};
use crate::harness::{BROKER, Builder, Cluster, Driver, Kind, Voters, phrase, rows, until};

const QUORUM: &str = "org.apache.kafka.tools.MetadataQuorumCommand";
const FEATURES: &str = "org.apache.kafka.tools.FeatureCommand";

/// A directory id that no controller has.
const UNKNOWN_DIRECTORY: &str = "kraftdCompatStranger0w";
const TIMEOUT: Duration = Duration::from_secs(60);
const JAVA: Kind = Kind::Java("4.4.0");

/// The normalized output of the tools, after each command.
struct Transcript {
    cluster: Cluster,
    normal: Normal,
    lines: Vec<String>,
}

impl Transcript {
    /// Three static voters, none of which runs yet.
    fn new(kinds: &[Kind; 3]) -> Self {
        let normal = Normal::without_ports()
            .with(
                r"(LeaderId|HighWatermark|MaxFollowerLag(?:TimeMs)?|LeaderEpoch|Epoch):(\s*)-?\d+",
                "$1:$2<n>",
            )
            .with(
                r"^out\| \d+\s+\S+\s+\d+\s+-?\d+\s+.*?(Leader|Follower|Observer)$",
                "out| <n> ... $1",
            )
            // The leader is random, and so is the order of a hash set.
            .with(r#""id": \d"#, r#""id": <n>"#)
            .with(r"ReplicaKey\(id=[1-4]", "ReplicaKey(id=<n>")
            .with(r"(controller|Controller) [1-3]\b", "$1 <n>")
            .with(r"-i [1-4]\b", "-i <n>")
            .with(r"localhost:\d+", "localhost:<port>")
            .with(r"/\S*server\.properties", "<config>");
        Self {
            cluster: Builder::quorum(Voters::Static, kinds).build(),
            normal,
            lines: Vec::new(),
        }
    }

    /// Runs a tool for all controllers and returns its exit code and output.
    fn tool(&mut self, main: &str, before: &[&str], args: &[&str]) -> (i32, Vec<String>) {
        let addresses = self.cluster.controller_addresses();
        let at = ["--bootstrap-controller", &addresses];
        let output = self
            .cluster
            .driver
            .tool(main, &[before, &at, args].concat());
        (output.code, self.normal.output(&output))
    }

    fn note(&mut self, command: &str, (code, lines): (i32, Vec<String>)) {
        self.lines.push(format!("$ {command}"));
        self.lines.extend(lines);
        self.lines.push(format!("exit| {code}"));
    }

    fn quorum_tool(&mut self, args: &[&str]) {
        let output = self.tool(QUORUM, &[], args);
        let command = self.normal.line(&args.join(" "));
        self.note(&command, output);
    }

    fn features(&mut self, args: &[&str]) {
        let output = self.tool(FEATURES, &[], args);
        self.note(&args.join(" "), output);
    }

    fn add(&mut self, id: i32) -> (i32, Vec<String>) {
        let config = self.cluster.config(id).display().to_string();
        self.tool(QUORUM, &["--command-config", &config], &["add-controller"])
    }

    /// Repeats until it succeeds: a node that lags behind is rejected.
    fn add_until_accepted(&mut self, id: i32) {
        let mut output = (1, Vec::new());
        until("the controller is added", TIMEOUT, || {
            output = self.add(id);
            output.0 == 0
        });
        self.note("add-controller", output);
    }

    fn remove(&mut self, id: i32, directory: &str) {
        self.quorum_tool(&["remove-controller", "-i", &id.to_string(), "-d", directory]);
    }

    /// A static quorum rejects changes.
    fn at_version_0(&mut self, leader: i32) {
        self.quorum_tool(&["describe", "--status"]);
        self.quorum_tool(&["describe", "--replication"]);
        self.features(&["describe"]);
        let rejected = self.add(4);
        self.note("add-controller", rejected);
        let follower = leader % 3 + 1;
        let directory = self.cluster.directory_id(follower);
        self.remove(follower, &directory);
    }

    fn upgrade(&mut self) {
        self.features(&["upgrade", "--feature", "kraft.version=2"]);
        self.features(&["downgrade", "--feature", "kraft.version=0"]);
        let trial = ["upgrade", "--feature", "kraft.version=1", "--dry-run"];
        // Every voter must send the leader its supported versions first.
        let mut output = (1, Vec::new());
        until("all voters support it", TIMEOUT, || {
            output = self.tool(FEATURES, &[], &trial);
            output.0 == 0
        });
        self.note(&trial.join(" "), output);
        self.features(&["upgrade", "--feature", "kraft.version=1"]);
        self.features(&["upgrade", "--feature", "kraft.version=1"]);
        self.features(&["downgrade", "--feature", "kraft.version=0"]);
        self.features(&["describe"]);
        self.quorum_tool(&["describe", "--status"]);
    }

    fn rejected_changes(&mut self, leader: i32) {
        // This node is down.
        let rejected = self.add(4);
        self.note("add-controller", rejected);
        let rejected = self.add(leader);
        self.note("add-controller", rejected);
        self.remove(9, UNKNOWN_DIRECTORY);
        self.remove(leader, UNKNOWN_DIRECTORY);
    }

    /// An observer becomes a voter and is removed, then the leader is removed and added again.
    fn changes(&mut self) {
        self.cluster.start(4);
        self.add_until_accepted(4);
        self.cluster.until_caught_up();
        self.quorum_tool(&["describe", "--status"]);
        self.quorum_tool(&["describe", "--replication"]);
        let rejected = self.add(4);
        self.note("add-controller", rejected);
        let directory = self.cluster.directory_id(4);
        self.remove(4, &directory);
        self.quorum_tool(&["describe", "--status"]);
        let leader = self.cluster.leader();
        let directory = self.cluster.directory_id(leader);
        self.remove(leader, &directory);
        self.cluster.until_led(&[leader]);
        self.cluster.until_caught_up();
        self.quorum_tool(&["describe", "--status"]);
        self.quorum_tool(&["describe", "--replication"]);
        self.add_until_accepted(leader);
        self.cluster.until_caught_up();
        self.quorum_tool(&["describe", "--status"]);
    }
}

/// Runs all commands with a quorum of these kinds; the fourth controller is of the first kind.
fn play(kinds: [Kind; 3]) -> Vec<String> {
    let mut transcript = Transcript::new(&kinds);
    transcript.cluster.launch(&[]);
    let leader = transcript.cluster.leader();
    transcript.cluster.until_caught_up();
    transcript.cluster.add_observer(kinds[0]);
    // Not a static voter: the other voters are in its configuration.
    transcript.cluster.format(4, &[]);
    transcript.at_version_0(leader);
    transcript.upgrade();
    transcript.rejected_changes(leader);
    transcript.changes();
    transcript.lines
}

#[runs::in_ci]
fn tools_print_the_same_as_with_java_controllers() {
    let (java, kraftd) = (play([JAVA; 3]), Kind::under_test());
    let long = [[kraftd, JAVA, JAVA], [JAVA, kraftd, kraftd]];
    for kinds in rows(&[[kraftd; 3]], &long) {
        let difference = difference(&java, &play(kinds));
        assert!(difference.is_empty(), "- Java, + {kinds:?}\n{difference}");
    }
}

/// Whether the tool lists this directory as a voter.
fn is_voter(cluster: &Cluster, driver: &mut Driver, directory: &str) -> bool {
    let addresses = cluster.controller_addresses();
    let args = [
        "--bootstrap-controller",
        &addresses,
        "describe",
        "--replication",
    ];
    let output = driver.tool(QUORUM, &args);
    let mut lines = output.out.iter();
    lines.any(|line| line.contains(directory) && !line.contains("Observer"))
}

/// A fourth controller with auto-join joins three voters, loses its disk and joins again.
#[track_caller]
fn joins(voters: Kind, newcomer: Kind) {
    let mut cluster = Builder::quorum(Voters::Dynamic, &[voters; 3]).launch(&[]);
    let mut driver = Driver::start();
    cluster.add_to_controllers("controller.quorum.auto.join.enable=true");
    let id = cluster.add_observer(newcomer);
    for round in ["a new disk", "another disk"] {
        cluster.format(id, &[]);
        let directory = cluster.directory_id(id);
        cluster.start(id);
        until(&format!("{id} joins with {round}"), TIMEOUT, || {
            is_voter(&cluster, &mut driver, &directory)
        });
        cluster.until_caught_up();
        let view = cluster.until_led(&[]);
        assert_eq!(view.voters.len(), 4, "{round}: {view:?}");
        cluster.stop(id);
        fs::remove_dir_all(cluster.log_dir(id)).expect("its directory");
    }
}

#[runs::in_ci]
fn kraftd_joins_java_voters_and_again_after_disk_loss() {
    joins(JAVA, Kind::under_test());
}

#[runs::in_long_form]
fn controller_joins_kraftd_voters_and_again_after_disk_loss() {
    for newcomer in rows(&[JAVA], &[Kind::under_test()]) {
        joins(Kind::under_test(), newcomer);
    }
}

/// Java accepts both requests. The broker would be one of two voters, and no election could end.
#[runs::in_ci]
fn broker_is_rejected_as_a_voter() {
    let mut cluster = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd])
        .brokers("4.4.0", &[BROKER])
        .launch(&[]);
    let mut driver = Driver::start();
    let (controller, broker) = (cluster.controller_addresses(), cluster.bootstrap());
    let broker_dir = cluster.log_dir(100);
    for (id, address, reason) in [
        (100, &controller, phrase("is registered as a broker")),
        (
            7,
            &broker,
            phrase("its endpoint is not a controller listener"),
        ),
    ] {
        let file = cluster.path("mistake.properties");
        let text = format!(
            "process.roles=controller\nnode.id={id}\nlog.dirs={}\n\
             controller.listener.names=CONTROLLER\nlisteners=CONTROLLER://{address}\n",
            broker_dir.display()
        );
        fs::write(&file, text).expect("a writable directory");
        let file = file.display().to_string();
        let config = ["--command-config", &file, "add-controller"];
        let args = [&["--bootstrap-controller", &controller][..], &config].concat();
        let output = driver.tool(QUORUM, &args);
        assert!(format!("{output:?}").contains(reason), "{output:?}");
    }
    assert_eq!(cluster.until_led(&[]).voters.len(), 1);
}
