//! Changes of log levels and connection limits at runtime, with Kafka's own tool.

use std::time::Duration;

use crate::harness::{Builder, CONTROLLER, Cluster, Kind, phrase, until};

const CONFIGS: &str = "org.apache.kafka.tools.ConfigCommand";
const ACTIVE: &str = "org.apache.kafka.controller.QuorumController";
const TIMEOUT: Duration = Duration::from_secs(30);

struct World {
    cluster: Cluster,
    threads: u32,
}

impl World {
    fn new() -> Self {
        Self {
            cluster: Builder::standalone(Kind::under_test()).launch(&[]),
            threads: 1,
        }
    }

    #[track_caller]
    fn tool(&mut self, args: &[&str]) -> Vec<String> {
        let address = self.cluster.controller_addresses();
        let mut words = vec!["--bootstrap-controller", &address];
        words.extend(args);
        let output = self.cluster.driver.tool(CONFIGS, &words);
        assert_eq!(output.code, 0, "{args:?}: {output:?}");
        output.out
    }

    fn alter(&mut self, change: [&str; 2]) {
        let entity = ["--entity-type", "broker-loggers", "--entity-name", "1"];
        self.tool(&[&entity[..], &["--alter"], &change].concat());
    }

    /// The level of a logger, as shown by the tool.
    #[track_caller]
    fn level(&mut self, logger: &str) -> String {
        let lines = self.tool(&["--describe", "--broker-logger", "1"]);
        let begin = format!("  {logger}=");
        let mut levels = lines.iter().filter_map(|line| line.strip_prefix(&begin));
        let level = levels.next().and_then(|rest| rest.split(' ').next());
        level
            .unwrap_or_else(|| panic!("no {logger} in {lines:#?}"))
            .to_owned()
    }

    /// Sends a request to the active controller.
    fn alter_broker(&mut self) {
        self.threads += 1;
        let change = format!("log.cleaner.threads={}", self.threads);
        let entity = ["--entity-type", "brokers", "--entity-name", "1", "--alter"];
        self.tool(&[&entity[..], &["--add-config", &change]].concat());
    }

    /// The number of debug lines about such requests.
    fn details(&self) -> usize {
        let lines = self.cluster[CONTROLLER].lines_with("] DEBUG ");
        let about = |line: &&String| line.to_lowercase().contains("incrementalalterconfigs");
        lines.iter().filter(about).count()
    }

    fn count(&self, text: &str) -> usize {
        self.cluster[CONTROLLER].lines_with(text).len()
    }
}

#[runs::in_ci]
fn log_level_changed_at_runtime() {
    let mut world = World::new();
    world.alter_broker();
    assert_eq!(world.level(ACTIVE), "INFO");
    world.alter([
        "--add-config",
        "org.apache.kafka.controller.QuorumController=DEBUG",
    ]);
    // No debug lines before the change.
    assert_eq!(world.details(), 0);
    assert_eq!(world.level(ACTIVE), "DEBUG");
    world.alter_broker();
    until("debug lines", TIMEOUT, || world.details() > 0);

    world.alter(["--delete-config", ACTIVE]);
    assert_eq!(world.level(ACTIVE), "INFO");
    let before = world.details();
    world.alter_broker();
    // This change is logged after the request.
    world.alter(["--add-config", "root=WARN"]);
    until("a line about the root", TIMEOUT, || {
        world.count(" WARN ") > 0 && world.count("root") > 0
    });
    assert_eq!(world.details(), before);

    // As in Java, the levels are not persistent.
    world.cluster.restart(CONTROLLER);
    assert_eq!(world.level("root"), "INFO");
}

#[runs::in_ci]
fn levels_of_root_and_modules_changed_by_name() {
    let mut world = World::new();
    if Kind::under_test() != Kind::Kraftd {
        return;
    }
    world.alter(["--add-config", "root=DEBUG"]);
    // The end of the tool's connection is logged at debug.
    let ended = |world: &World| {
        let lines = world.cluster[CONTROLLER].lines_with("] DEBUG ");
        lines
            .iter()
            .filter(|line| line.ends_with(" (server)"))
            .count()
    };
    until("the end of a connection", TIMEOUT, || ended(&world) > 0);
    for (logger, level) in [
        ("root", "DEBUG"),
        ("kraftd", "DEBUG"),
        ("kafka", "DEBUG"),
        ("kraftd.node.load", "DEBUG"),
    ] {
        assert_eq!(world.level(logger), level, "{logger}");
    }
    world.alter([
        "--add-config",
        "kraftd.server=INFO,org.apache.kafka.raft=TRACE",
    ]);
    assert_eq!(world.level("kafka.network.SocketServer"), "INFO");
    assert_eq!(world.level("kraftd.server.peer"), "INFO");
    assert_eq!(world.level("kraftd.raft"), "TRACE");
    let before = ended(&world);
    let details = world.details();
    world.alter_broker();
    until("debug lines", TIMEOUT, || world.details() > details);
    world.alter(["--add-config", "root=WARN"]);
    until("the root's change", TIMEOUT, || {
        world.count(&format!("{} root to WARN", phrase("Set log level of"))) > 0
    });
    assert_eq!(ended(&world), before);
}

#[runs::in_ci]
fn connection_limit_of_0_ignored_with_a_warning() {
    let mut world = World::new();
    let all = ["--entity-type", "brokers", "--entity-default", "--alter"];
    world.tool(&[&all[..], &["--add-config", "max.connections=0"]].concat());
    let assert_logged = |world: &World| {
        // Java logs the exception of a whole resource.
        if Kind::under_test() == Kind::Kraftd {
            until("the warning", TIMEOUT, || {
                world.count("max.connections=0 of all nodes") > 0
            });
        }
    };
    assert_logged(&world);
    // Each call of the tool opens a new connection.
    world.alter_broker();
    assert_eq!(world.level("root"), "INFO");

    // The value is stored, so the warning is repeated at every start.
    world.cluster.restart(CONTROLLER);
    assert_logged(&world);
    world.tool(&[&all[..], &["--delete-config", "max.connections"]].concat());
    world.alter_broker();
}
