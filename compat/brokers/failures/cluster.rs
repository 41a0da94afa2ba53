//! One controller and Java brokers with two log directories each, which fail one by one.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::Duration;

use crate::harness::{
    Brokers, Driver, Ended, Kind, Release, Server, Setup, free_port, kraftd, now, release, run,
    until_connects, until_ok,
};

/// `broker.session.timeout.ms` of the controller.
pub(super) const SESSION: Duration = Duration::from_millis(3_000);
/// The timeout of every wait, on a machine that is busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(60);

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
    pub(super) fn parse(line: &str) -> Self {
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
    /// Of the brokers.
    pub(super) release: Release,
    controller: Option<Server>,
    brokers: Brokers,
    http_port: u16,
    /// Further lines, for one broker or for all.
    pub(super) broker_lines: Vec<(Option<i32>, String)>,
    pub(super) setup: Setup,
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
        let mut cluster = Self::new(Kind::under_test(), brokers);
        cluster.launch(format);
        cluster
    }

    /// Nothing runs yet, so the configurations can change.
    pub(super) fn new(kind: Kind, brokers: &[i32]) -> Self {
        let mut cluster = Self {
            driver: Driver::start(),
            kind,
            release: release(),
            controller: None,
            brokers: Brokers::new(brokers),
            http_port: free_port(),
            broker_lines: Vec::new(),
            setup: Setup::new(),
        };
        cluster.add_to_all(&format!(
            "broker.session.timeout.ms={}",
            SESSION.as_millis()
        ));
        cluster.add_to_all("broker.heartbeat.interval.ms=300");
        cluster
            .setup
            .add_controller_line("auto.leader.rebalance.enable=false");
        cluster
            .setup
            .add_controller_line("unclean.leader.election.interval.ms=500");
        cluster
    }

    /// Adds lines to all files, for the next start.
    pub(super) fn add_to_all(&mut self, lines: &str) {
        self.setup.add_controller_line(lines);
        self.broker_lines.push((None, lines.to_owned()));
    }

    /// Replaces the short session and heartbeat interval with Kafka's defaults.
    pub(super) fn use_default_session(&mut self) {
        self.add_to_all("broker.session.timeout.ms=9000\nbroker.heartbeat.interval.ms=2000");
    }

    /// Reserves the port of a further broker.
    pub(super) fn add_broker(&mut self, id: i32) {
        self.brokers.add(id);
    }

    /// For [`Self::http`]. Java's controller ignores the key.
    pub(super) fn serve_http(&mut self) {
        self.setup.add_controller_line(&format!(
            "kraftd.http.listener=127.0.0.1:{}",
            self.http_port
        ));
    }

    pub(super) fn launch(&mut self, format: &[&str]) {
        self.setup.format(self.kind, format);
        self.controller = Some(self.setup.spawn_controller(self.kind));
        until_connects(self.setup.controller_port);
        let ids = self.brokers.ids();
        ids.iter().for_each(|id| self.format(*id));
        self.start_brokers(&ids);
    }

    pub(super) const fn controller(&mut self) -> &mut Server {
        self.controller.as_mut().expect("it was started")
    }

    pub(super) fn is_kraftd(&self) -> bool {
        self.kind == Kind::Kraftd
    }

    /// The status and the body of a response of kraftd.
    pub(super) fn http(&self, path: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(("127.0.0.1", self.http_port)).expect("it listens");
        let (request, mut text) = (
            format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n"),
            String::new(),
        );
        stream
            .write_all(request.as_bytes())
            .and_then(|()| stream.read_to_string(&mut text))
            .expect("a response");
        let (head, body) = text.split_once("\r\n\r\n").expect("a head");
        (head[9..12].parse().expect("a status"), body.to_owned())
    }

    /// Runs a command for this cluster.
    pub(super) fn kraftd(&self, words: &[&str]) -> Ended {
        run(kraftd()
            .args(words)
            .args(["--bootstrap-controller", &self.controller_address()]))
    }

    /// Creates a topic with these lists of replicas.
    pub(super) fn create(&mut self, name: &str, lists: &str, config: &[&str]) {
        let address = self.address();
        self.driver
            .job(&[&["create-assigned", &address, name, lists], config].concat());
    }

    /// Runs a job whose first argument is the address of a broker.
    #[track_caller]
    pub(super) fn job(&mut self, name: &str, args: &[&str]) -> Vec<String> {
        let address = self.address();
        self.driver.job(&[&[name, &address], args].concat())
    }

    /// The broker is down, and gets empty disks.
    pub(super) fn replace_disks(&self, id: i32) {
        for which in ['a', 'b'] {
            fs::remove_dir_all(self.log_dir(id, which)).expect("a directory");
        }
        self.format(id);
    }

    /// Starts the controller again with an additional line in its configuration.
    pub(super) fn restart_controller_with(&mut self, line: &str) {
        if let Some(mut controller) = self.controller.take() {
            controller.stop();
        }
        self.setup.add_controller_line(line);
        self.controller = Some(self.setup.start_controller(self.kind).server);
    }

    /// Starts another implementation on the controller's directory.
    pub(super) fn restart_controller_as(&mut self, kind: Kind) {
        self.kind = kind;
        self.restart_controller_with("");
    }

    pub(super) fn until_broker_is_current(&mut self, id: i32) {
        self.setup.broker_port = self.port_of(id);
        self.setup.until_broker_is_current();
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
            "replica.lag.time.max.ms=3000".to_owned(),
            // A failed directory is detected by the next write.
            "replica.high.watermark.checkpoint.interval.ms=300".to_owned(),
            "offsets.topic.replication.factor=1".to_owned(),
            "offsets.topic.num.partitions=1".to_owned(),
            "group.initial.rebalance.delay.ms=0".to_owned(),
            "log.cleaner.dedupe.buffer.size=2097152".to_owned(),
        ];
        let own = self
            .broker_lines
            .iter()
            .filter(|it| it.0.is_none_or(|only| only == id));
        let lines = Vec::from_iter(lines.into_iter().chain(own.map(|it| it.1.clone())));
        fs::write(self.config(id), lines.join("\n") + "\n").expect("a writable directory");
    }

    /// Formats the unformatted directories of a broker.
    pub(super) fn format(&self, id: i32) {
        self.write_config(id);
        Kind::Java(self.release).format(&self.config(id), &["--ignore-formatted"]);
    }

    pub(super) fn broker(&mut self, id: i32) -> &mut Server {
        &mut self.brokers[id]
    }

    pub(super) fn spawn(&mut self, id: i32) {
        self.write_config(id);
        let server = Kind::Java(self.release).start(&format!("broker {id}"), &self.config(id), "");
        self.brokers.run(id, server);
    }

    pub(super) fn until_started(&mut self, id: i32) {
        self.brokers.until_started(&[id]);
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
        let mut server = self.brokers.take(id);
        server.kill();
    }

    /// Performs a controlled shutdown and returns its duration.
    pub(super) fn stop_broker(&mut self, id: i32) -> Duration {
        let mut server = self.brokers.take(id);
        server.stop().1
    }

    pub(super) fn dir(&self) -> PathBuf {
        self.setup.path("")
    }

    pub(super) fn controller_address(&self) -> String {
        self.setup.controller_address()
    }

    pub(super) fn port_of(&self, id: i32) -> u16 {
        self.brokers.port(id)
    }

    pub(super) fn address_of(&self, id: i32) -> String {
        self.brokers.address(id)
    }

    /// The address of a running broker.
    pub(super) fn address(&self) -> String {
        self.address_of(self.brokers.running()[0])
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
        until_ok(TIMEOUT, || {
            let last = self.rows(topic);
            let is_done = matches!(&last, Ok(rows) if !rows.is_empty() && rows.iter().all(&wanted));
            is_done
                .then_some(())
                .ok_or_else(|| format!("{what}: {last:?}"))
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
