//! kraftd and Java's controller alternate on one directory while old snapshots and segments are
//! deleted. Brokers that were down meanwhile, or that lost their metadata, catch up by a snapshot.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::harness::{Broker, Controller, Driver, Kind, Setup, is_full, rows, until};

const DUMP: &str = "org.apache.kafka.tools.DumpLogSegments";
const BROKER: &str = "4.4.0";
/// Includes the minute between two checks of the retention.
const TIMEOUT: Duration = Duration::from_secs(150);

#[runs::in_long_form]
fn each_kind_continues_on_log_truncated_by_the_other() {
    let (kraftd, java) = (Kind::under_test(), Kind::Java("4.4.0"));
    for kinds in rows(&[[kraftd, java, kraftd]], &[[java, kraftd, java]]) {
        take_turns(kinds);
    }
}

/// A running cluster.
struct Cluster {
    setup: Setup,
    driver: Driver,
    broker: Option<Broker>,
    /// The topics that the broker listed last.
    topics: Vec<String>,
}

fn take_turns(kinds: [Kind; 3]) {
    let setup = Setup::small_log();
    setup.format(kinds[0], &[]);
    let mut cluster = Cluster {
        setup,
        driver: Driver::start(),
        broker: None,
        topics: Vec::new(),
    };
    let mut controller = cluster.setup.start_controller(kinds[0]);
    cluster.broker = Some(cluster.setup.start_broker(BROKER));
    for (turn, kind) in kinds.into_iter().enumerate() {
        if turn > 0 {
            hand_over(&mut controller, turn == 2);
            assert!(
                first_segment(&cluster.setup) > 0,
                "old segments are deleted"
            );
            controller = cluster.setup.start_controller(kind);
            cluster.expect_topics();
            cluster.refill_broker();
        }
        let name = format!("turn-{turn}");
        let address = cluster.setup.broker_address();
        for (topic, count) in [(name.clone(), "3"), (format!("{name}-deleted"), "1")] {
            let job = ["create", &address, &topic, count, "retention.ms=60000"];
            cluster.driver.job(&job);
        }
        let deleted = format!("{name}-deleted");
        cluster.driver.job(&["delete", &address, &deleted]);
        cluster.wait_led(turn + 1);
        cluster.stop_broker();
        if kind == Kind::Kraftd && !is_full() {
            // Otherwise it deletes nothing for a minute after the broker fetched a snapshot.
            controller.server.stop();
            controller = cluster.setup.start_controller(kind);
        }
        cluster.leave_broker_behind(&name);
        if kind == Kind::Kraftd {
            request_snapshot(&cluster.setup, &mut controller);
        }
        until("a checkpoint is read", TIMEOUT, || cluster.dump_all() > 0);
    }
    controller.server.stop();
    let left = names(&cluster.setup.metadata_dir());
    assert!(left.iter().all(|name| !name.ends_with(".part")), "{left:?}");
}

fn hand_over(controller: &mut Controller, kill: bool) {
    if kill {
        controller.server.kill();
    } else {
        controller.server.stop();
    }
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("a metadata directory");
    let mut names: Vec<String> = entries
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .collect();
    names.sort();
    names
}

/// The base offset of the oldest segment.
pub(crate) fn first_segment(setup: &Setup) -> u64 {
    let names = names(&setup.metadata_dir());
    let bases = names.iter().filter_map(|name| name.strip_suffix(".log"));
    let bases = bases.filter_map(|digits| digits.parse().ok());
    bases.min().expect("a log")
}

/// Requests a snapshot with SIGUSR1.
pub(super) fn request_snapshot(setup: &Setup, controller: &mut Controller) {
    let newest = |setup: &Setup| {
        let names = names(&setup.metadata_dir());
        let finished = names.into_iter().filter(|it| it.ends_with(".checkpoint"));
        finished.max()
    };
    let before = newest(setup);
    let pid = i32::try_from(controller.server.pid()).ok();
    let pid = pid.and_then(rustix::process::Pid::from_raw).expect("a pid");
    rustix::process::kill_process(pid, rustix::process::Signal::USR1).expect("it runs");
    controller
        .server
        .until_says("Snapshot requested by SIGUSR1");
    controller.server.until_says("requested by the operator");
    until("a new snapshot", Duration::from_secs(20), || {
        newest(setup) > before
    });
}

impl Cluster {
    fn expect_topics(&mut self) {
        let address = self.setup.broker_address();
        let count = self.topics.len();
        self.wait_led(count);
        let topics = self.driver.job(&["topics", &address]);
        assert_eq!(topics, self.topics);
    }

    fn wait_led(&mut self, count: usize) {
        let address = self.setup.broker_address();
        let driver = &mut self.driver;
        // A topic that was deleted a moment ago may be listed without being described.
        until("all have leaders", Duration::from_secs(90), || {
            let led = driver.try_job(&["led", &address, &count.to_string()]);
            led.is_ok()
        });
    }

    fn stop_broker(&mut self) {
        self.broker.take().expect("it runs").shut_down();
    }

    /// Starts the broker, which must load a snapshot.
    fn start_broker_by_snapshot(&mut self) {
        let broker = self.setup.start_broker(BROKER);
        let loaded = broker.server.lines_with("Fully truncated the log at");
        assert!(!loaded.is_empty(), "it fetched a snapshot");
        self.broker = Some(broker);
    }

    /// Restarts the broker without its metadata.
    fn refill_broker(&mut self) {
        self.stop_broker();
        let metadata = self.setup.path("broker").join("__cluster_metadata-0");
        fs::remove_dir_all(metadata).expect("it had one");
        self.start_broker_by_snapshot();
        self.expect_topics();
    }

    /// Changes a config, and starts the broker when the records that it needs next are deleted.
    fn leave_broker_behind(&mut self, topic: &str) {
        let address = self.setup.controller_address();
        let left_at = log_end(&self.setup, &mut self.driver);
        let change = [
            "--bootstrap-controller",
            &address,
            "--alter",
            "--entity-type",
            "topics",
            "--entity-name",
            topic,
            "--add-config",
            "segment.bytes=2000000",
        ];
        let done = self
            .driver
            .tool("org.apache.kafka.tools.ConfigCommand", &change);
        assert_eq!(done.code, 0, "{done:?}");
        let setup = &self.setup;
        until("old segments are gone", TIMEOUT, || {
            setup.check_retention();
            first_segment(setup) > left_at
        });
        self.start_broker_by_snapshot();
        let address = self.setup.broker_address();
        let mut topics = Vec::new();
        let driver = &mut self.driver;
        until("the broker has the change", Duration::from_secs(30), || {
            topics = driver.job(&["topics", &address]);
            let mut own = topics.iter().filter(|row| row.starts_with(topic));
            own.any(|row| row.contains("segment.bytes=2000000"))
        });
        self.topics = topics;
        self.expect_topics();
    }

    /// Reads every checkpoint and every inactive segment with Java's tool. Counts the checkpoints.
    fn dump_all(&mut self) -> usize {
        let dir = self.setup.metadata_dir();
        let mut names = names(&dir);
        names.retain(|name| name.ends_with(".checkpoint") || name.ends_with(".log"));
        let active = names.iter().rfind(|name| name.ends_with(".log")).cloned();
        names.retain(|name| Some(name) != active.as_ref());
        let mut checkpoints = 0;
        for name in names {
            let file = dir.join(&name);
            // Reads a copy, since the file may be deleted meanwhile.
            let copy = self.setup.path(&name);
            if fs::copy(&file, &copy).is_err() {
                continue;
            }
            let path = copy.to_str().expect("UTF-8");
            let args = ["--cluster-metadata-decoder", "--files", path];
            let output = self.driver.tool(DUMP, &args);
            let text = output.out.join("\n");
            assert_eq!(output.code, 0, "{name}: {output:?}");
            assert!(text.contains("isvalid: true"), "{name}: {text}");
            for bad in ["isvalid: false", "Exception", "Error at", "bytes remain"] {
                assert!(!text.contains(bad), "{name}: {bad}\n{text}");
            }
            checkpoints += usize::from(name.ends_with(".checkpoint"));
            fs::remove_file(&copy).expect("just written");
        }
        checkpoints
    }
}

/// The high watermark, from the quorum tool. A new leader has none until its first commit.
pub(crate) fn log_end(setup: &Setup, driver: &mut Driver) -> u64 {
    let address = setup.controller_address();
    let args = ["--bootstrap-controller", &address, "describe", "--status"];
    let mut end = None;
    until("a high watermark", Duration::from_secs(60), || {
        let output = driver.tool("org.apache.kafka.tools.MetadataQuorumCommand", &args);
        let mut lines = output.out.iter();
        let line = lines.find_map(|line| line.strip_prefix("HighWatermark:"));
        let line = line.unwrap_or_else(|| panic!("{output:?}"));
        end = line.trim().parse().ok();
        end.is_some()
    });
    end.expect("the condition above")
}
