//! One controller and Java brokers with two log directories each, which fail one by one.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use crate::harness::{Controller, Driver, Kind, Server, Setup, free_port, now, until};

/// `broker.session.timeout.ms` of the controller.
pub(super) const SESSION: Duration = Duration::from_millis(3_000);
/// The timeout of every wait, on a machine that is busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(60);
const BROKER: Kind = Kind::Java("4.4.0");

/// The state of a partition as reported by a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) index: i32,
    pub(super) leader: Option<i32>,
    pub(super) replicas: Vec<i32>,
    /// Sorted, as is `elr`.
    pub(super) isr: Vec<i32>,
    pub(super) elr: Vec<i32>,
}

impl Row {
    fn parse(line: &str) -> Self {
        let words: Vec<&str> = line.split(' ').collect();
        let ids = |word: &str| -> Vec<i32> {
            let ids = word.split(',').filter(|it| *it != "-");
            ids.map(|id| id.parse().expect("a broker's id")).collect()
        };
        let sorted = |word| {
            let mut ids = ids(word);
            ids.sort_unstable();
            ids
        };
        let [index, leader, replicas, isr, elr] = words[..] else {
            panic!("not a partition: {line}");
        };
        Self {
            index: index.parse().expect("a number"),
            leader: leader.parse().ok(),
            replicas: ids(replicas),
            isr: sorted(isr),
            elr: sorted(elr),
        }
    }

    pub(super) fn is_led_by_preferred(&self) -> bool {
        self.leader == self.replicas.first().copied()
    }

    pub(super) fn is_all_in_sync(&self) -> bool {
        self.isr.len() == self.replicas.len() && self.leader.is_some()
    }
}

/// The processes and their files.
pub(super) struct Cluster {
    pub(super) driver: Driver,
    kind: Kind,
    controller: Option<Controller>,
    brokers: BTreeMap<i32, Server>,
    ports: BTreeMap<i32, u16>,
    setup: Setup,
}

impl Cluster {
    /// Starts the controller and the brokers 2, 3 and 4.
    pub(super) fn start() -> Self {
        Self::start_as(&[])
    }

    /// The same with options for the format of the controller.
    pub(super) fn start_as(format: &[&str]) -> Self {
        Self::start_with(&[2, 3, 4], format)
    }

    pub(super) fn start_with(brokers: &[i32], format: &[&str]) -> Self {
        let kind = Kind::under_test();
        let mut setup = Setup::new();
        for line in [
            format!("broker.session.timeout.ms={}", SESSION.as_millis()),
            "broker.heartbeat.interval.ms=300".to_owned(),
            "auto.leader.rebalance.enable=false".to_owned(),
            "unclean.leader.election.interval.ms=500".to_owned(),
        ] {
            setup.add_controller_line(&line);
        }
        setup.format(kind, format);
        let controller = Some(setup.start_controller(kind));
        let mut cluster = Self {
            driver: Driver::start(),
            kind,
            controller,
            brokers: BTreeMap::new(),
            ports: brokers.iter().map(|id| (*id, free_port())).collect(),
            setup,
        };
        for &id in brokers {
            cluster.write_config(id);
            cluster.format(id);
        }
        cluster.start_brokers(brokers);
        cluster
    }

    /// Starts the controller again with an additional line in its configuration.
    pub(super) fn restart_controller_with(&mut self, line: &str) {
        if let Some(mut controller) = self.controller.take() {
            controller.server.stop();
        }
        self.setup.add_controller_line(line);
        self.controller = Some(self.setup.start_controller(self.kind));
    }

    /// One of the two log directories of a broker.
    pub(super) fn log_dir(&self, id: i32, which: char) -> PathBuf {
        self.setup.path(&format!("broker-{id}-{which}"))
    }

    fn config(&self, id: i32) -> PathBuf {
        self.setup.path(&format!("broker-{id}.properties"))
    }

    fn write_config(&self, id: i32) {
        let (a, b) = (self.log_dir(id, 'a'), self.log_dir(id, 'b'));
        let lines = [
            "process.roles=broker".to_owned(),
            format!("node.id={id}"),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("listeners=PLAINTEXT://{}", self.address_of(id)),
            format!(
                "controller.quorum.bootstrap.servers={}",
                self.setup.controller_address()
            ),
            format!("log.dirs={},{}", a.display(), b.display()),
            format!("broker.session.timeout.ms={}", SESSION.as_millis()),
            "broker.heartbeat.interval.ms=300".to_owned(),
            "replica.lag.time.max.ms=3000".to_owned(),
            // A failed directory is detected by the next write.
            "replica.high.watermark.checkpoint.interval.ms=300".to_owned(),
            "offsets.topic.replication.factor=1".to_owned(),
            "offsets.topic.num.partitions=1".to_owned(),
            "group.initial.rebalance.delay.ms=0".to_owned(),
            "log.cleaner.dedupe.buffer.size=2097152".to_owned(),
        ];
        fs::write(self.config(id), lines.join("\n") + "\n").expect("a writable directory");
    }

    /// Formats the unformatted directories of a broker.
    pub(super) fn format(&self, id: i32) {
        BROKER.format(&self.config(id), &["--ignore-formatted"]);
    }

    pub(super) fn broker(&mut self, id: i32) -> &mut Server {
        self.brokers.get_mut(&id).expect("it was started")
    }

    pub(super) fn spawn(&mut self, id: i32) {
        let server = BROKER.start(&format!("broker {id}"), &self.config(id), "");
        self.brokers.insert(id, server);
    }

    pub(super) fn until_started(&mut self, id: i32) {
        self.broker(id).until_says("Kafka Server started");
    }

    pub(super) fn start_broker(&mut self, id: i32) {
        self.start_brokers(&[id]);
    }

    pub(super) fn start_brokers(&mut self, ids: &[i32]) {
        ids.iter().for_each(|id| self.spawn(*id));
        ids.iter().for_each(|id| self.until_started(*id));
    }

    /// SIGKILL.
    pub(super) fn kill_broker(&mut self, id: i32) {
        let mut server = self.brokers.remove(&id).expect("it runs");
        server.kill();
    }

    /// Performs a controlled shutdown and returns its duration.
    pub(super) fn stop_broker(&mut self, id: i32) -> Duration {
        let mut server = self.brokers.remove(&id).expect("it runs");
        server.stop().1
    }

    pub(super) fn dir(&self) -> PathBuf {
        self.setup.path("")
    }

    pub(super) fn controller_address(&self) -> String {
        self.setup.controller_address()
    }

    pub(super) fn port_of(&self, id: i32) -> u16 {
        self.ports[&id]
    }

    pub(super) fn address_of(&self, id: i32) -> String {
        format!("localhost:{}", self.ports[&id])
    }

    /// The address of a running broker.
    pub(super) fn address(&self) -> String {
        let first = self.brokers.keys().next().expect("a broker runs");
        self.address_of(*first)
    }

    pub(super) fn rows(&mut self, topic: &str) -> Result<Vec<Row>, String> {
        let address = self.address();
        let lines = self.driver.try_job(&["partitions", &address, topic])?;
        Ok(lines.iter().map(|line| Row::parse(line)).collect())
    }

    /// Waits until all partitions of a topic are as `wanted`, and returns the duration.
    #[track_caller]
    pub(super) fn until_rows(
        &mut self,
        what: &str,
        topic: &str,
        wanted: impl Fn(&Row) -> bool,
    ) -> Duration {
        let start = now();
        let mut last = Ok(Vec::new());
        let deadline = start + TIMEOUT;
        until(what, 2 * TIMEOUT, || {
            last = self.rows(topic);
            let is_done = matches!(&last, Ok(rows) if !rows.is_empty() && rows.iter().all(&wanted));
            assert!(is_done || now() < deadline, "timeout: {what}: {last:?}");
            is_done
        });
        start.elapsed()
    }

    /// Runs one of Kafka's tools and returns its output.
    #[track_caller]
    pub(super) fn tool(&mut self, main: &str, args: &[&str]) -> String {
        let address = self.address();
        let args = [&["--bootstrap-server", &address], args].concat();
        let output = self.driver.tool(main, &args);
        let out = output.out.join("\n");
        assert_eq!(output.code, 0, "{main} {args:?}: {out}\n{:?}", output.err);
        out
    }

    /// Writes a file for a tool.
    pub(super) fn file(&self, name: &str, text: &str) -> String {
        let path = self.setup.path(name);
        fs::write(&path, text).expect("a writable directory");
        path.display().to_string()
    }
}
