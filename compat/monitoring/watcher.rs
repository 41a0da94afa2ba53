//! Three Java brokers with small disks, their controllers, and a kraftd node that watches them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::harness::{
    Builder, CONTROLLER, Cluster, Ended, Kind, Roles, Server, Voters, extends_cluster, finding,
    free_port, hold, http_get, kraftd, release, run, tool_script, until, until_finding, until_ok,
    until_status,
};

pub(super) const BROKERS: [i32; 3] = [101, 102, 103];
/// The broker that gets the fault, and the one that commands ask.
pub(super) const VICTIM: i32 = 101;
pub(super) const WITNESS: i32 = 103;
pub(super) const TOPIC: &str = "load";
const REPLICAS: &str = "101,102,103;101,103,102;102,101,103;102,103,101;103,101,102;103,102,101";
pub(super) const DISK_BYTES: u64 = 100 << 20;
pub(super) const TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Controllers {
    Kraftd,
    Java,
    /// Each broker is a controller, too.
    Combined,
}

/// A mounted file system.
struct Volume(PathBuf);

impl Volume {
    fn new(path: PathBuf) -> Self {
        fs::create_dir_all(&path).expect("a writable directory");
        let options = ["-t", "tmpfs", "-o", &format!("size={DISK_BYTES}"), "tmpfs"];
        let ended = run(Command::new("mount").args(options).arg(&path));
        assert_eq!(ended.code, Some(0), "use `make system-tests`: {ended:?}");
        Self(path)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        run(Command::new("umount").arg("--lazy").arg(&self.0));
    }
}

pub(super) struct Watched {
    /// Of the controller if that is kraftd, and else of the observer.
    pub(super) http: u16,
    _observer: Option<Server>,
    /// Dropped before the directory in which they are mounted.
    volumes: Vec<Volume>,
    cluster: Cluster,
}

extends_cluster!(Watched);

const BROKER_LINES: [&str; 8] = [
    "listener.security.protocol.map=CONTROLLER:PLAINTEXT,CLIENT:PLAINTEXT,PEER:SASL_PLAINTEXT",
    "inter.broker.listener.name=PEER",
    "sasl.enabled.mechanisms=PLAIN",
    "sasl.mechanism.inter.broker.protocol=PLAIN",
    "initial.broker.registration.timeout.ms=240000",
    "log.cleaner.dedupe.buffer.size=2097152",
    "log.retention.check.interval.ms=10000",
    "log.segment.delete.delay.ms=1000",
];

/// A broker's listeners, and a metadata log outside its small disk.
fn own_lines(cluster: &Cluster, id: i32) -> String {
    let (client, peer) = (cluster.address(id), free_port());
    let advertised = format!("CLIENT://{client},PEER://localhost:{peer}");
    let mut listeners = advertised.clone();
    if cluster.node(id).is_voter {
        listeners += &format!(",CONTROLLER://{}", cluster.quorum_addresses(&[id]));
    }
    format!(
        "listeners={listeners}\nadvertised.listeners={advertised}\nmetadata.log.dir={}",
        cluster.path(&format!("metadata-{id}")).display()
    )
}

/// The login of a broker at the others.
pub(super) fn peer_login(password: &str) -> String {
    format!(
        "listener.name.peer.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=u password={password} user_u=right;"
    )
}

impl Watched {
    pub(super) fn launch(controllers: Controllers) -> Self {
        let java = Kind::Java(release());
        let separate = |kind| Builder::single(Voters::Static, kind).brokers(release(), &BROKERS);
        let builder = match controllers {
            Controllers::Kraftd => separate(Kind::Kraftd).http(),
            Controllers::Java => separate(java),
            Controllers::Combined => {
                Builder::new(Voters::Static).nodes(Roles::Combined, java, &BROKERS)
            }
        };
        let mut cluster = builder
            .lines(&["leader.imbalance.check.interval.seconds=5"])
            .broker_lines(&BROKER_LINES)
            .broker_lines(&[&peer_login("right")])
            .each_broker(own_lines)
            .on_machines(&BROKERS)
            .build();
        let volumes = Vec::from(BROKERS.map(|id| Volume::new(cluster.log_dir(id))));
        cluster.launch(&[]);
        let http = match controllers {
            Controllers::Kraftd => cluster.http_port(CONTROLLER),
            _ => free_port(),
        };
        let observer = (controllers != Controllers::Kraftd).then(|| {
            let mut observe = kraftd();
            observe.args(["observe", "--bootstrap-server", &cluster.address(WITNESS)]);
            observe.args(["--http", &format!("127.0.0.1:{http}"), "--dir"]);
            Server::start("observer", observe.arg(cluster.path("observer")))
        });
        cluster.create(TOPIC, REPLICAS, &["min.insync.replicas=2"]);
        let watched = Self {
            http,
            _observer: observer,
            volumes,
            cluster,
        };
        watched.until_healthy();
        watched
    }

    pub(super) fn free_bytes(&self, id: i32) -> u64 {
        let volume = rustix::fs::statvfs(self.log_dir(id)).expect("a file system");
        volume.f_bavail * volume.f_frsize
    }

    pub(super) fn resize_disk(&self, id: i32, bytes: u64) {
        let options = ["-o", &format!("remount,size={bytes}"), "tmpfs"];
        let ended = run(Command::new("mount").args(options).arg(self.log_dir(id)));
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    /// Restarts the broker with a second log directory on a new volume.
    pub(super) fn add_disk(&mut self, id: i32) -> PathBuf {
        let second = self.second_log_dir(id);
        self.volumes.push(Volume::new(second.clone()));
        self.add_log_dir(id, &second);
        second
    }

    pub(super) fn add_log_dir(&mut self, id: i32, second: &Path) {
        let dirs = format!("{},{}", self.log_dir(id).display(), second.display());
        self.stop(id);
        self.add_to(id, &format!("log.dirs={dirs}"));
        self.format(id, &["--ignore-formatted"]);
        self.start(id);
    }

    /// Waits until the brokers have removed the files of deleted topics.
    #[track_caller]
    pub(super) fn until_empty(&self) {
        let is_empty = |id| self.free_bytes(id) > DISK_BYTES * 9 / 10;
        until("empty disks", TIMEOUT, || BROKERS.into_iter().all(is_empty));
    }

    /// A Java producer with default settings, which writes to each partition of [`TOPIC`] in turn.
    pub(super) fn start_writes(&mut self) {
        self.job("producers", &[TOPIC, "6", "50", "all"]);
    }

    pub(super) fn stop_writes(&mut self) {
        self.driver.job(&["producers-stop"]);
    }

    /// The median wait of the next 100 messages.
    pub(super) fn median_wait_ms(&mut self) -> u64 {
        let mut lines = self.driver.job(&["producers-report"]);
        let first: u64 = lines.pop().expect("a line").parse().expect("a number");
        let mut waits = Vec::new();
        until_ok(TIMEOUT, || {
            for line in self.driver.job(&["producers-report"]) {
                let numbers = Vec::from_iter(line.split(' ').flat_map(str::parse::<u64>));
                if let [_, _, number, wait, 1] = numbers[..] {
                    waits.extend((number >= first).then_some(wait));
                }
            }
            (waits.len() >= 100).then_some(()).ok_or("no writes")
        });
        waits.sort_unstable();
        waits[waits.len() / 2]
    }

    /// Kafka's load generator, which writes `count` messages of 10 kB.
    pub(super) fn fill(&self, topic: &str, count: u64, per_second: u64) -> Server {
        let script = tool_script("org.apache.kafka.tools.ProducerPerformance");
        let words = format!(
            "--topic {topic} --num-records {count} --record-size 10000 --throughput {per_second} \
             --producer-props bootstrap.servers={}",
            self.address(WITNESS)
        );
        let mut command = Command::new("sh");
        command.args(["-c", &script, "sh"]).args(words.split(' '));
        Server::start("writer", &mut command)
    }

    /// Each write to the broker's disk takes that long; 0 ends the fault.
    pub(super) fn delay_writes(&self, id: i32, ms: i64) {
        let disk = self.log_dir(id).canonicalize().expect("a directory");
        self.machine(id).delay_files(&disk, Some(ms));
    }

    pub(super) fn kraftd_says(&self, words: &str) -> Ended {
        let at = ["--bootstrap-server", &self.address(WITNESS)];
        run(kraftd().args(words.split(' ')).args(at))
    }

    pub(super) fn get(&self, path: &str) -> String {
        let response = http_get(self.http, path);
        response.map(|(_, body)| body).unwrap_or_default()
    }

    /// The document of `status --json`, from the node that watches or from the command.
    pub(super) fn status(&self, judge: Judge) -> Value {
        let text = match judge {
            Judge::Node => self.get("/api/v1/status"),
            Judge::Command => self.kraftd_says("status --json").out,
            Judge::Client => {
                let closed = format!("--bootstrap-controller=localhost:{}", free_port());
                self.kraftd_says(&format!("status --json {closed}")).out
            }
        };
        text.parse().unwrap_or_default()
    }

    #[track_caller]
    pub(super) fn until_status(&self, judge: Judge, holds: impl Fn(&Value) -> bool) -> Value {
        until_status(TIMEOUT, || self.poll_status(judge), holds)
    }

    /// The status after a backoff, so that a wait does not keep the servers busy.
    fn poll_status(&self, judge: Judge) -> Value {
        hold(Duration::from_millis(500));
        self.status(judge)
    }

    /// Also prints the finding.
    #[track_caller]
    pub(super) fn until_finding(&self, judge: Judge, check: &str) -> Value {
        let found = until_finding(TIMEOUT, || self.poll_status(judge), check, |_| true);
        println!("    {judge:?}: {} {}", found["text"], found["advice"]);
        found
    }

    #[track_caller]
    pub(super) fn until_healthy(&self) {
        for judge in [Judge::Node, Judge::Command] {
            self.until_status(judge, |status| {
                status["verdict"] == "healthy"
                    && is_measured(status)
                    && finding(status, "leaders-not-preferred").is_none()
            });
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Judge {
    /// The controller or the observer.
    Node,
    Command,
    /// The command of a user who reaches only the brokers.
    Client,
}

/// Whether the disks and the log ends of all brokers are known.
pub(super) fn is_measured(status: &Value) -> bool {
    let mut unchecked = status["uncheckedChecks"].as_array().expect("a list").iter();
    !unchecked.any(|check| check == "disk-filling" || check == "broker-slow")
}
