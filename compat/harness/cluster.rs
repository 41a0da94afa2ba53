//! One controller (node 1) and one broker (node 2) in a temporary directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use kafka_protocol::messages::ApiVersionsRequest;
use tempfile::TempDir;

use super::client::{call, connect, describe_quorum, until_serves_tools};
use super::driver::Driver;
use super::is_full;
use super::java::{JAVA_OPTIONS, OLDEST, java, kraftd_path, release};
use super::machine::Machine;
use super::ports::free_port;
use super::process::{Server, run};
use super::wait::{until, until_connects};

/// The cluster id of every scenario.
pub(crate) const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";

/// Java stops if one fetch exceeds its segment size. kraftd's responses span segments, up to the
/// smallest size that an operator can set, so only a test with smaller segments needs this line.
const SMALL_FETCHES: &str = "controller.quorum.fetch.max.bytes=8192";

/// Small segments and snapshots and a record every 40 ms, so that the log's start moves in seconds.
pub(crate) const SMALL_LOG: [&str; 7] = [
    SMALL_FETCHES,
    "internal.metadata.log.segment.bytes=12288",
    "internal.metadata.delete.delay.millis=1000",
    "metadata.log.max.record.bytes.between.snapshots=6000",
    "metadata.max.retention.bytes=40000",
    "metadata.max.idle.interval.ms=40",
    "metadata.log.max.snapshot.interval.ms=0",
];

/// A release of Kafka, by the name of its jars' folder.
pub(crate) type Release = &'static str;

/// The controller's implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Kraftd,
    Java(Release),
}

impl Kind {
    /// kraftd, or Java's controller with `COMPAT_CONTROLLER=java`, which tests the scenarios
    /// themselves.
    pub(crate) fn under_test() -> Self {
        match std::env::var("COMPAT_CONTROLLER").as_deref() {
            Ok("java") => Self::Java(release()),
            Ok(other) => panic!("COMPAT_CONTROLLER={other}: only `java` is known"),
            Err(_) => Self::Kraftd,
        }
    }

    /// Starts a server's process on a configuration, with more options for a JVM.
    pub(crate) fn start(self, name: &str, config: &Path, java_options: &str) -> Server {
        self.start_on(None, name, config, java_options)
    }

    /// The same, on a machine that can become sick.
    pub(crate) fn start_on(
        self,
        machine: Option<&Machine>,
        name: &str,
        config: &Path,
        java_options: &str,
    ) -> Server {
        let (name, mut command) = match self {
            Self::Kraftd => (format!("kraftd {name}"), kraftd()),
            Self::Java(release) => {
                let mut command = java(release, "server", "kafka.Kafka");
                command.env(JAVA_OPTIONS, java_options);
                (format!("Java {release} {name}"), command)
            }
        };
        if let Some(machine) = machine {
            machine.host(&mut command);
        }
        Server::start(&name, command.arg(config))
    }

    /// Formats the directories of a configuration with the storage tool of this kind.
    #[track_caller]
    pub(crate) fn format(self, config: &Path, more: &[&str]) {
        let config = config.display().to_string();
        let args = [&["format", "-c", &config, "-t", CLUSTER_ID], more].concat();
        if let Self::Java(release) = self {
            Driver::start_on(release, "").job(&[&["storage"], &args[..]].concat());
        } else {
            // Brokers do not register at a level above that of their release.
            let has_level = more.contains(&"-r") || more.contains(&"--release-version");
            let level = (release() == OLDEST && !has_level).then_some("--release-version=3.9");
            let ended = run(kraftd().args(args).args(level));
            assert_eq!(ended.code, Some(0), "format of {config}: {ended:?}");
        }
    }
}

/// Ports, files and directories of a scenario. Dropping it removes them.
pub(crate) struct Setup {
    dir: TempDir,
    pub(crate) controller_port: u16,
    pub(crate) broker_port: u16,
    extra: Vec<String>,
    broker_extra: Vec<String>,
    /// The controller is the only voter of a static quorum.
    fixed: bool,
    /// Java checks the retention on request.
    hurries: bool,
}

impl Setup {
    pub(crate) fn new() -> Self {
        Self::of(false)
    }

    /// With the quorum of `controller.quorum.voters`.
    pub(crate) fn static_quorum() -> Self {
        Self::of(true)
    }

    /// With an even smaller log than [`SMALL_LOG`].
    pub(crate) fn small_log() -> Self {
        let mut setup = Self::new();
        setup.hurries = !is_full();
        setup.extra.extend(SMALL_LOG.map(String::from));
        setup.add_controller_line("internal.metadata.log.segment.bytes=4096");
        setup.add_controller_line("metadata.log.max.record.bytes.between.snapshots=4096");
        setup.add_controller_line("metadata.max.retention.bytes=12000");
        setup
    }

    /// Makes Java check the retention of a small log now. The long form waits for its minute.
    pub(crate) fn check_retention(&self) {
        fs::write(self.path("check-retention"), "").expect("a writable directory");
    }

    fn of(fixed: bool) -> Self {
        let setup = Self {
            dir: TempDir::with_prefix("kraftd-compat-").expect("a temporary directory"),
            controller_port: free_port(),
            broker_port: free_port(),
            extra: Vec::new(),
            broker_extra: Vec::new(),
            fixed,
            hurries: false,
        };
        setup.write_configs();
        setup
    }

    /// Adds a line to the controller's configuration for its next start.
    pub(crate) fn add_controller_line(&mut self, line: &str) {
        self.extra.push(line.to_owned());
        self.write_configs();
    }

    /// Adds a line to the broker's configuration for its next start.
    pub(crate) fn add_broker_line(&mut self, line: &str) {
        self.broker_extra.push(line.to_owned());
        self.write_configs();
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn controller_config(&self) -> PathBuf {
        self.path("controller.properties")
    }

    pub(crate) fn controller_dir(&self) -> PathBuf {
        self.path("controller")
    }

    pub(crate) fn metadata_dir(&self) -> PathBuf {
        self.controller_dir().join("__cluster_metadata-0")
    }

    pub(crate) fn controller_address(&self) -> String {
        format!("localhost:{}", self.controller_port)
    }

    pub(crate) fn broker_address(&self) -> String {
        format!("localhost:{}", self.broker_port)
    }

    fn write_configs(&self) {
        let quorum = match self.fixed {
            true => format!("controller.quorum.voters=1@{}", self.controller_address()),
            false => format!(
                "controller.quorum.bootstrap.servers={}",
                self.controller_address()
            ),
        };
        let controller = [
            "process.roles=controller".to_owned(),
            "node.id=1".to_owned(),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("listeners=CONTROLLER://{}", self.controller_address()),
            quorum.clone(),
            format!("log.dirs={}", self.controller_dir().display()),
        ];
        let lines = [&controller, self.extra.as_slice()].concat().join("\n");
        fs::write(self.controller_config(), lines + "\n").expect("a writable directory");
        let broker = [
            "process.roles=broker".to_owned(),
            "node.id=2".to_owned(),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("listeners=PLAINTEXT://{}", self.broker_address()),
            quorum,
            "offsets.topic.replication.factor=1".to_owned(),
            "offsets.topic.num.partitions=1".to_owned(),
            "transaction.state.log.replication.factor=1".to_owned(),
            "transaction.state.log.min.isr=1".to_owned(),
            "group.initial.rebalance.delay.ms=0".to_owned(),
            "broker.heartbeat.interval.ms=500".to_owned(),
            "log.cleaner.dedupe.buffer.size=4194304".to_owned(),
            format!("log.dirs={}", self.path("broker").display()),
        ];
        let lines = [&broker, self.broker_extra.as_slice()].concat().join("\n");
        fs::write(self.path("broker.properties"), lines + "\n").expect("writable");
    }

    /// Formats the controller's directory as a standalone voter, by the tool of its kind.
    #[track_caller]
    pub(crate) fn format(&self, kind: Kind, more: &[&str]) {
        self.format_static(kind, &[&["--standalone"], more].concat());
    }

    /// The same for a static quorum.
    #[track_caller]
    pub(crate) fn format_static(&self, kind: Kind, more: &[&str]) {
        kind.format(&self.controller_config(), more);
    }

    /// Starts the controller; it listens when this returns.
    #[track_caller]
    pub(crate) fn start_controller(&self, kind: Kind) -> Controller {
        let server = self.spawn_controller(kind);
        until_connects(self.controller_port);
        // Static quorums also run at levels without registrations.
        if !self.fixed {
            until_serves_tools(self.controller_port, 1);
        }
        Controller { server }
    }

    /// Starts the controller's process without waiting for anything.
    pub(crate) fn spawn_controller(&self, kind: Kind) -> Server {
        let config = self.controller_config();
        if let (Kind::Java(release), true) = (kind, self.hurries) {
            let mut command = java(release, "server", "kraftd.compat.Retention");
            return Server::start(&format!("Java {release} 1"), command.arg(config));
        }
        kind.start("1", &config, "")
    }

    /// Waits until the broker has applied everything that is committed, and one more record: it
    /// reports an offset before it has applied ACLs and configs.
    #[track_caller]
    pub(crate) fn until_broker_is_current(&self) {
        let mut committed = None;
        until("the broker is current", Duration::from_secs(60), || {
            committed = committed
                .take()
                .or_else(|| describe_quorum(self.controller_port, None));
            let request = ApiVersionsRequest::default()
                .with_client_software_name("compat".into())
                .with_client_software_version("1".into());
            let answer =
                connect(self.broker_port, None).and_then(|mut it| call(&mut it, 3, &request));
            let applied = answer.map_or(-1, |it| it.finalized_features_epoch);
            committed
                .as_ref()
                .is_some_and(|it| applied >= it.high_watermark)
        });
    }

    /// Formats the broker's directory on first use and starts it; it is unfenced when this returns.
    #[track_caller]
    pub(crate) fn start_broker(&self, release: Release) -> Broker {
        let config = self.path("broker.properties");
        if !self.path("broker").exists() {
            Kind::Java(release).format(&config, &[]);
        }
        let mut server = Kind::Java(release).start("broker", &config, "");
        server.until_says("Kafka Server started");
        Broker { server }
    }
}

/// A running controller.
pub(crate) struct Controller {
    pub(crate) server: Server,
}

/// A broker logs this when the controller has granted its shutdown.
pub(crate) const SHUTDOWN_GRANTED: &str = "The controller has asked us to exit controlled shutdown";

/// A running Java broker.
pub(crate) struct Broker {
    pub(crate) server: Server,
}

impl Broker {
    /// Performs a controlled shutdown.
    #[track_caller]
    pub(crate) fn shut_down(mut self) {
        self.server.stop();
    }
}

/// The binary under test.
pub(crate) fn kraftd() -> Command {
    Command::new(kraftd_path())
}
