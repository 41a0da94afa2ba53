//! Three Java brokers with small disks, their controllers, and a kraftd node that watches them.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{
    Brokers, Driver, Ended, Kind, Machine, Server, free_port, hold, http_get, kraftd, release, run,
    shell, tool_script, until, until_ok,
};

pub(super) const BROKERS: [i32; 3] = [101, 102, 103];
/// The broker that gets the fault, and the one that commands ask.
pub(super) const VICTIM: i32 = 101;
pub(super) const WITNESS: i32 = 103;
pub(super) const TOPIC: &str = "load";
const REPLICAS: &str = "101,102,103;101,103,102;102,101,103;102,103,101;103,101,102;103,102,101";
pub(super) const DISK_BYTES: u64 = 100 << 20;
pub(super) const TIMEOUT: Duration = Duration::from_secs(180);
/// The id of a separate controller.
const CONTROLLER: i32 = 1;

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
        fs::create_dir(&path).expect("a writable directory");
        let options = ["-t", "tmpfs", "-o", &format!("size={DISK_BYTES}"), "tmpfs"];
        let ended = run(Command::new("mount").args(options).arg(&path));
        assert_eq!(ended.code, Some(0), "use `make watched`: {ended:?}");
        Self(path)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        run(Command::new("umount").arg("--lazy").arg(&self.0));
    }
}

pub(super) struct Site {
    pub(super) driver: Driver,
    pub(super) brokers: Brokers,
    controllers: Controllers,
    voters: BTreeMap<i32, u16>,
    /// The separate controller and the observer.
    others: Vec<Server>,
    /// Of the controller if that is kraftd, and else of the observer.
    pub(super) http: u16,
    machines: BTreeMap<i32, Machine>,
    volumes: BTreeMap<i32, Volume>,
    second_volumes: Vec<Volume>,
    /// Dropped last.
    dir: TempDir,
}

/// The login of a broker at the others.
pub(super) fn peer_login(password: &str) -> String {
    format!(
        "listener.name.peer.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=u password={password} user_u=right;"
    )
}

impl Site {
    pub(super) fn start(controllers: Controllers) -> Self {
        let voters = match controllers {
            Controllers::Combined => &BROKERS[..],
            _ => &[CONTROLLER],
        };
        let mut site = Self {
            driver: Driver::start(),
            brokers: Brokers::new(&BROKERS),
            controllers,
            voters: voters.iter().map(|id| (*id, free_port())).collect(),
            others: Vec::new(),
            http: free_port(),
            machines: BTreeMap::new(),
            volumes: BTreeMap::new(),
            second_volumes: Vec::new(),
            dir: TempDir::with_prefix("kraftd-watched-").expect("a temporary directory"),
        };
        if controllers != Controllers::Combined {
            site.controller_kind()
                .format(&site.write_controller(""), &[]);
            site.start_controller("");
        }
        BROKERS.into_iter().for_each(|id| site.add_broker(id));
        site.brokers.until_started(&BROKERS);
        if controllers != Controllers::Kraftd {
            let mut observe = kraftd();
            observe.args(["observe", "--bootstrap-server", &site.address(WITNESS)]);
            observe.args(["--http", &format!("127.0.0.1:{}", site.http), "--dir"]);
            let observer = Server::start("observer", observe.arg(site.path("observer")));
            site.others.push(observer);
        }
        site.create(TOPIC, REPLICAS, &["min.insync.replicas=2"]);
        site.until_healthy();
        site
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        let dir = self.dir.path().canonicalize().expect("a directory");
        dir.join(name)
    }

    pub(super) fn disk(&self, id: i32) -> PathBuf {
        self.volumes[&id].0.clone()
    }

    pub(super) fn free_bytes(&self, id: i32) -> u64 {
        let volume = rustix::fs::statvfs(self.disk(id)).expect("a file system");
        volume.f_bavail * volume.f_frsize
    }

    pub(super) fn resize_disk(&self, id: i32, bytes: u64) {
        let options = ["-o", &format!("remount,size={bytes}"), "tmpfs"];
        let ended = run(Command::new("mount").args(options).arg(self.disk(id)));
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    /// Restarts the broker with a second log directory on a new volume.
    pub(super) fn add_disk(&mut self, id: i32) -> PathBuf {
        let (first, second) = (self.disk(id), self.path(&format!("second-disk-{id}")));
        self.second_volumes.push(Volume::new(second.clone()));
        self.brokers[id].stop();
        self.add_lines(
            id,
            &format!("log.dirs={},{}", first.display(), second.display()),
        );
        self.format_again(id);
        self.restart(id);
        second
    }

    /// Waits until the brokers have removed the files of deleted topics.
    #[track_caller]
    pub(super) fn until_empty(&self) {
        let is_empty = |id| self.free_bytes(id) > DISK_BYTES * 9 / 10;
        until("empty disks", TIMEOUT, || BROKERS.into_iter().all(is_empty));
    }

    pub(super) fn controller_port(&self) -> u16 {
        self.voters[&CONTROLLER]
    }

    fn controller_kind(&self) -> Kind {
        match self.controllers {
            Controllers::Kraftd => Kind::Kraftd,
            _ => Kind::Java(release()),
        }
    }

    pub(super) fn voters_line(&self) -> String {
        let voters = self.voters.iter();
        let voters = Vec::from_iter(voters.map(|(id, port)| format!("{id}@localhost:{port}")));
        format!("controller.quorum.voters={}", voters.join(","))
    }

    fn file(&self, id: i32) -> PathBuf {
        self.path(&format!("{id}.properties"))
    }

    fn write(&self, id: i32, lines: &str) -> PathBuf {
        let text = format!(
            "node.id={id}\n{}\ncontroller.listener.names=CONTROLLER\nmetadata.log.dir={}\n\
             leader.imbalance.check.interval.seconds=5\n{lines}\n",
            self.voters_line(),
            self.path(&format!("metadata-{id}")).display()
        );
        fs::write(self.file(id), text).expect("a writable directory");
        self.file(id)
    }

    fn write_controller(&self, more: &str) -> PathBuf {
        let lines = format!(
            "process.roles=controller\nlisteners=CONTROLLER://localhost:{}\nlog.dirs={}\n\
             kraftd.http.listener=127.0.0.1:{}\n{more}",
            self.controller_port(),
            self.path(&format!("metadata-{CONTROLLER}")).display(),
            self.http
        );
        self.write(CONTROLLER, &lines)
    }

    /// Replaces a running one.
    pub(super) fn start_controller(&mut self, more: &str) {
        if let Some(mut old) = self.others.pop() {
            old.stop();
        }
        let file = self.write_controller(more);
        let controller = self.controller_kind().start("controller", &file, "");
        self.others.push(controller);
    }

    fn add_broker(&mut self, id: i32) {
        let volume = Volume::new(self.path(&format!("disk-{id}")));
        self.volumes.insert(id, volume);
        let machine = Machine::new(self.path(&format!("machine-{id}")));
        self.machines.insert(id, machine);
        let (client, peer) = (self.address(id), free_port());
        let listeners = format!("CLIENT://{client},PEER://localhost:{peer}");
        let roles = match self.voters.get(&id) {
            Some(port) => format!(
                "process.roles=broker,controller\n\
                 listeners={listeners},CONTROLLER://localhost:{port}"
            ),
            None => format!("process.roles=broker\nlisteners={listeners}"),
        };
        let lines = format!(
            "{roles}\nadvertised.listeners={listeners}\nlog.dirs={}\n\
             listener.security.protocol.map=\
             CONTROLLER:PLAINTEXT,CLIENT:PLAINTEXT,PEER:SASL_PLAINTEXT\n\
             inter.broker.listener.name=PEER\nsasl.enabled.mechanisms=PLAIN\n\
             sasl.mechanism.inter.broker.protocol=PLAIN\n{}\n\
             initial.broker.registration.timeout.ms=240000\n\
             log.cleaner.dedupe.buffer.size=2097152\nlog.retention.check.interval.ms=10000\n\
             log.segment.delete.delay.ms=1000",
            self.disk(id).display(),
            peer_login("right")
        );
        Kind::Java(release()).format(&self.write(id, &lines), &[]);
        self.spawn(id);
    }

    fn spawn(&mut self, id: i32) {
        let (name, machine) = (format!("broker {id}"), self.machines.get(&id));
        let process = Kind::Java(release()).start_on(machine, &name, &self.file(id), "");
        self.brokers.run(id, process);
    }

    /// Appends lines to a broker's file, where later lines win.
    pub(super) fn add_lines(&self, id: i32, lines: &str) {
        let old = fs::read_to_string(self.file(id)).expect("a file");
        fs::write(self.file(id), format!("{old}{lines}\n")).expect("a writable file");
    }

    pub(super) fn format_again(&self, id: i32) {
        Kind::Java(release()).format(&self.file(id), &["--ignore-formatted"]);
    }

    /// Stops the broker if it runs, and starts it.
    pub(super) fn restart(&mut self, id: i32) {
        if self.brokers[id].is_running() {
            self.brokers[id].stop();
        }
        self.spawn(id);
        self.brokers.until_started(&[id]);
    }

    pub(super) fn address(&self, id: i32) -> String {
        self.brokers.address(id)
    }

    /// Runs a job whose first argument is the address of the brokers.
    #[track_caller]
    pub(super) fn job(&mut self, name: &str, args: &[&str]) -> Vec<String> {
        let address = self.brokers.addresses(&BROKERS);
        self.driver.job(&[&[name, &address], args].concat())
    }

    pub(super) fn create(&mut self, topic: &str, replicas: &str, settings: &[&str]) {
        self.job("create-assigned", &[&[topic, replicas], settings].concat());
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
        self.machines[&id].delay_files(&self.disk(id), Some(ms));
    }

    pub(super) fn command(&self, words: &str) -> Ended {
        let at = ["--bootstrap-server", &self.address(WITNESS)];
        run(kraftd().args(words.split(' ')).args(at))
    }

    /// Runs a command that kraftd has printed, and returns its output.
    #[track_caller]
    pub(super) fn follow(&self, command: &str) -> String {
        let ended = run(shell(self.dir.path(), tool_script).arg(command));
        assert_eq!(ended.code, Some(0), "{command}: {ended:?}");
        ended.out
    }

    pub(super) fn get(&self, path: &str) -> String {
        let response = http_get(self.http, path);
        response.map(|(_, body)| body).unwrap_or_default()
    }

    /// The document of `status --json`, from the node that watches or from the command.
    pub(super) fn status(&self, judge: Judge) -> Value {
        let text = match judge {
            Judge::Node => self.get("/api/v1/status"),
            Judge::Command => self.command("status --json").out,
            Judge::Client => {
                let closed = format!("--bootstrap-controller=localhost:{}", free_port());
                self.command(&format!("status --json {closed}")).out
            }
        };
        text.parse().unwrap_or_default()
    }

    #[track_caller]
    pub(super) fn until_status(&self, judge: Judge, holds: impl Fn(&Value) -> bool) -> Value {
        let mut status = Value::Null;
        until_ok(TIMEOUT, || {
            hold(Duration::from_millis(500));
            status = self.status(judge);
            holds(&status)
                .then_some(())
                .ok_or_else(|| status.to_string())
        });
        status
    }

    /// Also prints the finding.
    #[track_caller]
    pub(super) fn until_finding(&self, judge: Judge, check: &str) -> Value {
        let status = self.until_status(judge, |status| finding(status, check).is_some());
        let found = finding(&status, check).expect("the wait ended with one");
        println!("    {judge:?}: {} {}", found["text"], found["advice"]);
        found.clone()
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

pub(super) fn finding<'a>(status: &'a Value, check: &str) -> Option<&'a Value> {
    let all = status["findings"].as_array()?;
    all.iter().find(|found| found["check"] == check)
}

/// Whether the text or the advice of a finding has these words.
pub(super) fn says(finding: &Value, words: &str) -> bool {
    ["text", "advice"].iter().any(|key| {
        finding[key]
            .as_str()
            .is_some_and(|text| text.contains(words))
    })
}

/// Whether the disks and the log ends of all brokers are known.
pub(super) fn is_measured(status: &Value) -> bool {
    let mut unchecked = status["uncheckedChecks"].as_array().expect("a list").iter();
    !unchecked.any(|check| check == "disk-filling" || check == "broker-slow")
}
