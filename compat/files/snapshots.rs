//! kraftd and Java's controller alternate on one directory while old snapshots and segments are
//! deleted. Brokers that were down meanwhile, or that lost their metadata, catch up by a snapshot.

use std::fs;
use std::path::Path;
use std::time::Duration;

use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

use crate::harness::{
    Builder, CONTROLLER, Cluster, Kind, SOLE_BROKER, call, connect, extends_cluster, is_full,
    phrase, rows, until,
};

const DUMP: &str = "org.apache.kafka.tools.DumpLogSegments";
/// Includes the minute between two checks of the retention.
const TIMEOUT: Duration = Duration::from_secs(150);

#[runs::in_long_form]
fn each_kind_continues_on_log_truncated_by_the_other() {
    let (kraftd, java) = (Kind::under_test(), Kind::Java("4.4.0"));
    for kinds in rows(&[[kraftd, java, kraftd]], &[[java, kraftd, java]]) {
        take_turns(kinds);
    }
}

/// Above 100 MB, the default retention deletes snapshots between the oldest and the newest one.
#[runs::in_long_form]
fn java_continues_on_a_directory_that_keeps_the_last_hour() {
    let builder = Builder::standalone(Kind::Kraftd).sole_broker("4.4.0");
    let mut cluster = Listed {
        cluster: builder.launch(&[]),
        topics: Vec::new(),
    };
    cluster.job("create", &["before", "1", "retention.ms=60000"]);
    cluster.wait_led(1);

    let mut stream = connect(cluster.port(CONTROLLER), None).expect("a connection");
    for round in 0..40 {
        let response = call(&mut stream, 1, &large_write(round)).expect("a response");
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }
    let snapshot_count = |cluster: &Cluster| {
        let names = names(&cluster.metadata_dir(CONTROLLER));
        names
            .iter()
            .filter(|name| name.ends_with(".checkpoint"))
            .count()
    };
    cluster[CONTROLLER].until_says(phrase("but not the log before it"));
    cluster.stop(CONTROLLER);
    assert_eq!(first_segment(&cluster), 0);
    assert!(snapshot_count(&cluster) <= 3);

    cluster.restart_as(CONTROLLER, Kind::Java("4.4.0"));
    cluster.job("create", &["after", "1", "retention.ms=60000"]);
    cluster.wait_led(2);
}

/// Writes 3 MB of configs that no node reads.
fn large_write(round: usize) -> IncrementalAlterConfigsRequest {
    let configs = (0..100).map(|number| {
        AlterableConfig::default()
            .with_name(format!("padding.{number}").into())
            .with_value(Some(format!("{round:030000}").into()))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name(CONTROLLER.to_string().into())
        .with_configs(configs.collect());
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

/// A cluster with the topics that its broker listed last.
struct Listed {
    cluster: Cluster,
    topics: Vec<String>,
}

extends_cluster!(Listed);

fn take_turns(kinds: [Kind; 3]) {
    let builder = Builder::standalone(kinds[0]).tiny_log();
    let mut cluster = Listed {
        cluster: builder.sole_broker("4.4.0").launch(&[]),
        topics: Vec::new(),
    };
    for (turn, kind) in kinds.into_iter().enumerate() {
        if turn > 0 {
            match turn {
                2 => cluster.kill(CONTROLLER),
                _ => drop(cluster.stop(CONTROLLER)),
            }
            assert!(first_segment(&cluster) > 0, "old segments are deleted");
            cluster.restart_as(CONTROLLER, kind);
            cluster.expect_topics();
            cluster.refill_broker();
        }
        let name = format!("turn-{turn}");
        for (topic, count) in [(name.clone(), "3"), (format!("{name}-deleted"), "1")] {
            cluster.job("create", &[&topic, count, "retention.ms=60000"]);
        }
        let deleted = format!("{name}-deleted");
        cluster.job("delete", &[&deleted]);
        cluster.wait_led(turn + 1);
        cluster.stop(SOLE_BROKER);
        if kind == Kind::Kraftd && !is_full() {
            // Otherwise it deletes nothing for a minute after the broker fetched a snapshot.
            cluster.restart(CONTROLLER);
        }
        cluster.leave_broker_behind(&name);
        if kind == Kind::Kraftd {
            request_snapshot(&mut cluster);
        }
        until("a checkpoint is read", TIMEOUT, || cluster.dump_all() > 0);
    }
    cluster.stop(CONTROLLER);
    let left = names(&cluster.metadata_dir(CONTROLLER));
    assert!(left.iter().all(|name| !name.ends_with(".part")), "{left:?}");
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
pub(crate) fn first_segment(cluster: &Cluster) -> u64 {
    let names = names(&cluster.metadata_dir(CONTROLLER));
    let bases = names.iter().filter_map(|name| name.strip_suffix(".log"));
    let bases = bases.filter_map(|digits| digits.parse().ok());
    bases.min().expect("a log")
}

/// Requests a snapshot with SIGUSR1.
pub(super) fn request_snapshot(cluster: &mut Cluster) {
    let newest = |cluster: &Cluster| {
        let names = names(&cluster.metadata_dir(CONTROLLER));
        let finished = names.into_iter().filter(|it| it.ends_with(".checkpoint"));
        finished.max()
    };
    let before = newest(cluster);
    cluster[CONTROLLER].signal(rustix::process::Signal::USR1);
    cluster[CONTROLLER].until_says(phrase("Snapshot requested by SIGUSR1"));
    cluster[CONTROLLER].until_says(phrase("requested by the operator"));
    until("a new snapshot", Duration::from_secs(20), || {
        newest(cluster) > before
    });
}

impl Listed {
    fn expect_topics(&mut self) {
        let count = self.topics.len();
        self.wait_led(count);
        let topics = self.job("topics", &[]);
        assert_eq!(topics, self.topics);
    }

    fn wait_led(&mut self, count: usize) {
        // A topic that was deleted a moment ago may be listed without being described.
        until("all have leaders", Duration::from_secs(90), || {
            let led = self.try_job("led", &[&count.to_string()]);
            led.is_ok()
        });
    }

    /// Starts the broker, which must load a snapshot.
    fn start_broker_by_snapshot(&mut self) {
        self.start(SOLE_BROKER);
        let loaded = self[SOLE_BROKER].lines_with("Fully truncated the log at");
        assert!(!loaded.is_empty(), "it fetched a snapshot");
    }

    /// Restarts the broker without its metadata.
    fn refill_broker(&mut self) {
        self.stop(SOLE_BROKER);
        fs::remove_dir_all(self.metadata_dir(SOLE_BROKER)).expect("it had one");
        self.start_broker_by_snapshot();
        self.expect_topics();
    }

    /// Changes a config, and starts the broker when the records that it needs next are deleted.
    fn leave_broker_behind(&mut self, topic: &str) {
        let left_at = log_end(self);
        let entity = format!("--entity-type topics --entity-name {topic}");
        self.set_config(&entity, "segment.bytes=2000000");
        until("old segments are gone", TIMEOUT, || {
            self.check_retention();
            first_segment(self) > left_at
        });
        self.start_broker_by_snapshot();
        let mut topics = Vec::new();
        until("the broker has the change", Duration::from_secs(30), || {
            topics = self.job("topics", &[]);
            let mut own = topics.iter().filter(|row| row.starts_with(topic));
            own.any(|row| row.contains("segment.bytes=2000000"))
        });
        self.topics = topics;
        self.expect_topics();
    }

    /// Reads every checkpoint and every inactive segment with Java's tool. Counts the checkpoints.
    fn dump_all(&mut self) -> usize {
        let dir = self.metadata_dir(CONTROLLER);
        let mut names = names(&dir);
        names.retain(|name| name.ends_with(".checkpoint") || name.ends_with(".log"));
        let active = names.iter().rfind(|name| name.ends_with(".log")).cloned();
        names.retain(|name| Some(name) != active.as_ref());
        let mut checkpoints = 0;
        for name in names {
            let file = dir.join(&name);
            // Reads a copy, since the file may be deleted meanwhile.
            let copy = self.path(&name);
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
pub(crate) fn log_end(cluster: &mut Cluster) -> u64 {
    let address = cluster.controller_addresses();
    let args = ["--bootstrap-controller", &address, "describe", "--status"];
    let mut end = None;
    until("a high watermark", Duration::from_secs(60), || {
        let output = cluster
            .driver
            .tool("org.apache.kafka.tools.MetadataQuorumCommand", &args);
        let mut lines = output.out.iter();
        let line = lines.find_map(|line| line.strip_prefix("HighWatermark:"));
        let line = line.unwrap_or_else(|| panic!("{output:?}"));
        end = line.trim().parse().ok();
        end.is_some()
    });
    end.expect("the condition above")
}
