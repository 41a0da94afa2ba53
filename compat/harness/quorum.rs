//! Several controllers of either kind, each behind a proxy, and one Java broker.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::client::{Login, View, describe_quorum, until_serves_tools};
use super::cluster::{Kind, Release, kraftd};
use super::driver::Driver;
use super::machine::Machine;
use super::network::Network;
use super::platform::Platform;
use super::ports::free_port;
use super::process::Server;
use super::security::{HARNESS, Protocol, Security, password};
use super::wait::{until, until_connects};

/// The broker's node id.
pub(crate) const BROKER: i32 = 100;
/// The timeout of waits for the quorum, on a machine that is busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Where the voter set is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Voters {
    /// In the configuration of every node.
    Static,
    /// In the log (KIP-853).
    Dynamic,
}

/// One controller.
pub(crate) struct Member {
    pub(crate) id: i32,
    /// The implementation that runs it, or ran it last.
    pub(crate) kind: Kind,
    /// Its own port.
    pub(crate) port: u16,
    /// The port for requests about its view.
    pub(crate) view_port: u16,
    /// The port of its proxy, to which other nodes connect.
    pub(crate) proxy: u16,
    /// Both only after [`Quorum::start_on_machines`].
    pub(crate) http_port: Option<u16>,
    machine: Option<Machine>,
    /// Its directory id in the list of initial voters.
    directory_id: String,
    is_voter: bool,
    server: Option<Server>,
    is_paused: bool,
}

/// Controllers, their network and the broker. Dropping it ends and removes all.
pub(crate) struct Quorum {
    pub(crate) network: Network,
    voters: Voters,
    members: Vec<Member>,
    /// Lines of every controller's file.
    lines: Vec<String>,
    /// `None` disables authentication and authorization.
    pub(crate) security: Option<Security>,
    /// What starts the controllers; `None` is their command line itself.
    pub(crate) platform: Option<Platform>,
    /// The class of an exception after which the clients retry, although it is not retriable.
    pub(crate) tolerated: Option<&'static str>,
    broker_port: u16,
    pub(crate) broker: Option<Server>,
    /// The observed leader of each epoch.
    pub(crate) leaders: BTreeMap<i32, i32>,
    /// Dropped last, after the processes that write there.
    dir: TempDir,
}

impl Quorum {
    /// Formats a directory for each kind (nodes 1, 2, ...); nothing runs yet.
    #[track_caller]
    pub(crate) fn new(voters: Voters, kinds: &[Kind], lines: &[&str]) -> Self {
        let mut quorum = Self {
            dir: TempDir::with_prefix("kraftd-quorum-").expect("a temporary directory"),
            network: Network::default(),
            voters,
            members: Vec::new(),
            lines: lines.iter().map(|line| String::from(*line)).collect(),
            security: None,
            platform: None,
            tolerated: None,
            broker_port: free_port(),
            broker: None,
            leaders: BTreeMap::new(),
        };
        for kind in kinds {
            quorum.add_member(*kind, true);
        }
        quorum
    }

    /// The same with secure listeners.
    #[track_caller]
    pub(crate) fn secured(mut self, protocol: Protocol) -> Self {
        self.security = Some(Security::new(protocol, self.dir.path()));
        for member in &mut self.members {
            member.view_port = free_port();
        }
        self
    }

    /// Nodes connect to each other directly, so the network can neither cut nor delay them.
    pub(crate) fn without_proxies(mut self) -> Self {
        for member in &mut self.members {
            member.proxy = member.port;
        }
        self
    }

    fn add_member(&mut self, kind: Kind, is_voter: bool) -> i32 {
        let id = i32::try_from(self.members.len()).expect("few") + 1;
        let port = free_port();
        let view_port = match self.security {
            Some(_) => free_port(),
            None => port,
        };
        self.members.push(Member {
            id,
            kind,
            port,
            view_port,
            proxy: self.network.guard(id, port),
            http_port: None,
            machine: None,
            directory_id: format!("kraftdCompatNode0000{id}w"),
            is_voter,
            server: None,
            is_paused: false,
        });
        id
    }

    /// Adds a controller that is not a voter; it is neither formatted nor started.
    pub(crate) fn add_observer(&mut self, kind: Kind) -> i32 {
        self.add_member(kind, false)
    }

    /// Adds a line to the file of every controller that is formatted or started from now on.
    pub(crate) fn add_line(&mut self, line: &str) {
        self.lines.push(line.to_owned());
    }

    /// Adds a controller that is not a voter, formats it and starts it.
    #[track_caller]
    pub(crate) fn start_observer(&mut self, kind: Kind) -> i32 {
        let id = self.add_observer(kind);
        self.format(id, &[]);
        self.start(id);
        id
    }

    /// Deletes the log directory of a stopped controller and formats it again.
    #[track_caller]
    pub(crate) fn wipe(&mut self, id: i32) {
        assert!(!self.is_running(id), "its files are in use");
        fs::remove_dir_all(self.log_dir(id)).expect("a directory");
        self.format(id, &[]);
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// A controller's log directory.
    pub(crate) fn log_dir(&self, id: i32) -> PathBuf {
        self.path(&format!("controller-{id}"))
    }

    pub(crate) fn metadata_dir(&self, id: i32) -> PathBuf {
        self.log_dir(id).join("__cluster_metadata-0")
    }

    pub(crate) fn ids(&self) -> Vec<i32> {
        self.members.iter().map(|member| member.id).collect()
    }

    pub(crate) fn member(&self, id: i32) -> &Member {
        let found = self.members.iter().find(|member| member.id == id);
        found.expect("a member of the quorum")
    }

    fn member_mut(&mut self, id: i32) -> &mut Member {
        let found = self.members.iter_mut().find(|member| member.id == id);
        found.expect("a member of the quorum")
    }

    pub(crate) fn kind(&self, id: i32) -> Kind {
        self.member(id).kind
    }

    /// `localhost:port` of every controller, behind the proxies.
    pub(crate) fn controller_addresses(&self) -> String {
        let all = self.members.iter();
        let all: Vec<String> = all.map(|it| format!("localhost:{}", it.proxy)).collect();
        all.join(",")
    }

    pub(crate) fn broker_address(&self) -> String {
        format!("localhost:{}", self.broker_port)
    }

    /// The configuration line with which a voter or another node finds the quorum.
    fn quorum_line(&self, for_voter: bool) -> String {
        if self.voters == Voters::Dynamic || !for_voter {
            let known = self.controller_addresses();
            return format!("controller.quorum.bootstrap.servers={known}");
        }
        let voters = self.members.iter().filter(|it| it.is_voter);
        let voters: Vec<String> = voters
            .map(|it| format!("{}@localhost:{}", it.id, it.proxy))
            .collect();
        format!("controller.quorum.voters={}", voters.join(","))
    }

    /// Writes a controller's file and returns its path.
    pub(crate) fn config(&self, id: i32) -> PathBuf {
        let member = self.member(id);
        let own = [
            "process.roles=controller".to_owned(),
            format!("node.id={id}"),
            format!(
                "advertised.listeners=CONTROLLER://localhost:{}",
                member.proxy
            ),
            self.quorum_line(member.is_voter),
            format!("log.dirs={}", self.log_dir(id).display()),
        ];
        let listeners = match &self.security {
            Some(security) => security.controller_lines(id, member.port, member.view_port),
            None => vec![
                "controller.listener.names=CONTROLLER".to_owned(),
                format!("listeners=CONTROLLER://localhost:{}", member.port),
            ],
        };
        let path = self.path(&format!("controller-{id}.properties"));
        let http = (member.http_port).map(|it| format!("kraftd.http.listener=127.0.0.1:{it}"));
        let lines = [&own, listeners.as_slice(), http.as_slice(), &self.lines];
        let lines = lines.concat().join("\n");
        let text = match &self.platform {
            Some(platform) => platform.controller_file(id, &lines, &path),
            None => lines,
        };
        fs::write(&path, text + "\n").expect("a writable directory");
        path
    }

    /// Formats a controller's directory by the tool of its kind.
    #[track_caller]
    pub(crate) fn format(&self, id: i32, more: &[&str]) {
        if let Some(Platform::Strimzi(_)) = self.platform {
            // Its start script formats.
            return;
        }
        let member = self.member(id);
        let initial: Vec<String> = self
            .members
            .iter()
            .filter(|it| it.is_voter)
            .map(|it| format!("{}@localhost:{}:{}", it.id, it.proxy, it.directory_id))
            .collect();
        let initial = initial.join(",");
        let voters: &[&str] = match (self.voters, member.is_voter) {
            (Voters::Static, true) => &[],
            (Voters::Dynamic, true) => &["--initial-controllers", &initial],
            (_, false) => &["--no-initial-controllers"],
        };
        let users = self.security.as_ref().map(Security::format_arguments);
        let users = users.unwrap_or_default();
        let users: Vec<&str> = users.iter().map(String::as_str).collect();
        member
            .kind
            .format(&self.config(id), &[voters, &users, more].concat());
    }

    /// Starts a controller's process as `kind`, which may differ from its previous kind.
    pub(crate) fn spawn(&mut self, id: i32, kind: Kind) {
        let config = self.config(id);
        let server = match &self.platform {
            Some(platform) => platform.start(kind, &config, &self.metadata_dir(id)),
            None => {
                let machine = self.member(id).machine.as_ref();
                kind.start_on(machine, &id.to_string(), &config, &self.java_options())
            }
        };
        let member = self.member_mut(id);
        member.kind = kind;
        let (id, pid) = (member.id, server.pid());
        member.server = Some(server);
        self.network.runs_as(id, pid);
    }

    /// Starts a kraftd process with an option.
    pub(crate) fn spawn_kraftd(&mut self, id: i32, option: &str) {
        self.spawn_command(id, kraftd().arg(self.config(id)).arg(option));
    }

    pub(crate) fn spawn_command(&mut self, id: i32, command: &mut std::process::Command) {
        let server = Server::start(&format!("kraftd {id}"), command);
        self.network.runs_as(id, server.pid());
        self.member_mut(id).server = Some(server);
    }

    /// For the JVMs of this cluster.
    fn java_options(&self) -> String {
        let options = self.security.as_ref().map(Security::java_options);
        options.unwrap_or_default()
    }

    /// Starts a controller with its current kind; it listens when this returns.
    #[track_caller]
    pub(crate) fn start(&mut self, id: i32) {
        self.spawn(id, self.kind(id));
        until_connects(self.member(id).port);
    }

    /// Formats and starts all of them, and waits for a leader.
    #[track_caller]
    pub(crate) fn start_all(&mut self, format: &[&str]) -> View {
        for id in self.ids() {
            self.format(id, format);
        }
        self.start_formatted();
        for member in self.members.iter().filter(|_| self.security.is_none()) {
            until_serves_tools(member.port, self.members.len());
        }
        self.until_led(&[])
    }

    /// Like [`Self::start_all`], but each controller has HTTP and a machine that can become sick.
    #[track_caller]
    pub(crate) fn start_on_machines(&mut self) {
        for member in &mut self.members {
            let controls = self.dir.path().join(format!("machine-{}", member.id));
            member.machine = Some(Machine::new(controls));
            member.http_port = Some(free_port());
        }
        self.start_all(&[]);
        self.until_caught_up();
    }

    pub(crate) fn machine(&self, id: i32) -> &Machine {
        let machine = self.member(id).machine.as_ref();
        machine.expect("started on machines")
    }

    /// For the `view_port` of each controller.
    pub(crate) fn login(&self) -> Option<Login> {
        self.security.as_ref().map(|_| Login {
            user: HARNESS.to_owned(),
            password: password(HARNESS),
        })
    }

    /// Starts all of them without waiting for a leader.
    #[track_caller]
    pub(crate) fn start_formatted(&mut self) {
        for id in self.ids() {
            self.spawn(id, self.kind(id));
        }
        for id in self.ids() {
            until_connects(self.member(id).port);
        }
    }

    pub(crate) fn server(&mut self, id: i32) -> &mut Server {
        let server = self.member_mut(id).server.as_mut();
        server.expect("this controller runs")
    }

    /// SIGKILL.
    pub(crate) fn kill(&mut self, id: i32) {
        let mut server = self.member_mut(id).server.take().expect("it runs");
        server.kill();
    }

    /// Sends SIGTERM and waits for the exit.
    #[track_caller]
    pub(crate) fn stop(&mut self, id: i32) {
        let mut server = self.member_mut(id).server.take().expect("it runs");
        server.stop();
    }

    /// Pauses the process with SIGSTOP; its sockets stay open.
    pub(crate) fn pause(&mut self, id: i32) {
        self.signal(id, Signal::STOP);
        self.member_mut(id).is_paused = true;
    }

    /// SIGCONT.
    pub(crate) fn go_on(&mut self, id: i32) {
        self.signal(id, Signal::CONT);
        self.member_mut(id).is_paused = false;
    }

    pub(crate) fn signal(&mut self, id: i32, signal: Signal) {
        let pid = i32::try_from(self.server(id).pid()).ok();
        let pid = pid.and_then(Pid::from_raw).expect("a pid above zero");
        kill_process(pid, signal).expect("it runs");
    }

    pub(crate) fn is_running(&self, id: i32) -> bool {
        self.member(id).server.is_some()
    }

    /// The view of the leader with the highest epoch, if any of them leads now. Panics if an epoch
    /// has had two leaders.
    #[track_caller]
    pub(crate) fn view(&mut self) -> Option<View> {
        let mut newest: Option<View> = None;
        let login = self.login();
        let ports: Vec<u16> = self
            .members
            .iter()
            .filter(|it| it.server.is_some() && !it.is_paused)
            .map(|it| it.view_port)
            .collect();
        let views = ports.into_iter();
        for view in views.filter_map(|port| describe_quorum(port, login.as_ref())) {
            let leader = *self.leaders.entry(view.epoch).or_insert(view.leader);
            assert_eq!(leader, view.leader, "two leaders of epoch {}", view.epoch);
            if newest.as_ref().is_none_or(|it| it.epoch < view.epoch) {
                newest = Some(view);
            }
        }
        newest
    }

    /// Waits for a leader other than these nodes that has committed a record in its epoch.
    #[track_caller]
    pub(crate) fn until_led(&mut self, not_by: &[i32]) -> View {
        let mut found = None;
        until("a leader", TIMEOUT, || {
            self.fail_if_ended();
            found = self.view().filter(|view| {
                let is_other = !not_by.contains(&view.leader);
                is_other && view.high_watermark >= 0
            });
            found.is_some()
        });
        found.expect("the wait ended with one")
    }

    /// Waits until all running voters and observers reach the current high watermark. Returns it.
    #[track_caller]
    pub(crate) fn until_caught_up(&mut self) -> i64 {
        let mut target = -1;
        let running: Vec<i32> = self
            .ids()
            .into_iter()
            .filter(|id| self.is_running(*id))
            .collect();
        until(&format!("{running:?} have caught up"), TIMEOUT, || {
            self.fail_if_ended();
            let Some(view) = self.view() else {
                return false;
            };
            if target < 0 {
                target = view.high_watermark;
            }
            // A node that lost its disk is listed twice for some minutes, also with its old
            // directory.
            let mut ends: BTreeMap<i32, i64> = BTreeMap::new();
            for (id, end) in view.voters.iter().chain(&view.observers) {
                let known = ends.entry(*id).or_insert(*end);
                *known = (*known).max(*end);
            }
            let is_there = |id: &i32| ends.get(id).is_some_and(|end| *end >= target);
            target >= 0 && view.high_watermark >= target && running.iter().all(is_there)
        });
        target
    }

    /// Fails the test if a controller has exited unexpectedly.
    #[track_caller]
    fn fail_if_ended(&mut self) {
        for member in &mut self.members {
            if let Some(server) = &mut member.server {
                assert!(server.is_running(), "controller {} ended", member.id);
            }
        }
        if let Some(broker) = &mut self.broker {
            assert!(broker.is_running(), "the broker ended");
        }
    }

    /// Formats and starts the broker; it is unfenced when this returns.
    #[track_caller]
    pub(crate) fn start_broker(&mut self, release: Release) {
        self.start_broker_with(release, &[]);
    }

    /// The same with more lines in its file.
    #[track_caller]
    pub(crate) fn start_broker_with(&mut self, release: Release, more: &[&str]) {
        self.format_broker(BROKER, self.broker_port, release, more);
        let mut server = self.spawn_broker(BROKER, release);
        server.until_says("Kafka Server started");
        self.broker = Some(server);
    }

    /// A broker's log directory.
    pub(crate) fn broker_dir(&self, id: i32) -> PathBuf {
        self.path(&format!("broker-{id}"))
    }

    pub(crate) fn broker_config(&self, id: i32) -> PathBuf {
        self.path(&format!("broker-{id}.properties"))
    }

    /// Writes a broker's file, with more lines, and formats its directory.
    #[track_caller]
    pub(crate) fn format_broker(&self, id: i32, port: u16, release: Release, more: &[&str]) {
        let own = [
            "process.roles=broker".to_owned(),
            format!("node.id={id}"),
            self.quorum_line(true),
            // Requests to a paused controller must time out soon.
            "controller.socket.timeout.ms=3000".to_owned(),
            "socket.connection.setup.timeout.ms=2000".to_owned(),
            "log.cleaner.dedupe.buffer.size=2097152".to_owned(),
            format!("log.dirs={}", self.broker_dir(id).display()),
        ];
        let listeners = match &self.security {
            Some(security) => security.broker_lines(port),
            None => vec![
                "controller.listener.names=CONTROLLER".to_owned(),
                format!("listeners=PLAINTEXT://localhost:{port}"),
            ],
        };
        let config = self.broker_config(id);
        let lines = [&own, listeners.as_slice()].concat().join("\n");
        let text = format!("{lines}\n{}\n", more.join("\n"));
        let text = self.platform.iter().fold(text, |text, it| it.rename(&text));
        fs::write(&config, text).expect("a writable directory");
        Kind::Java(release).format(&config, &[]);
    }

    /// Starts the process of a formatted broker, which the caller owns.
    pub(crate) fn spawn_broker(&self, id: i32, release: Release) -> Server {
        let (name, config) = (format!("broker {id}"), self.broker_config(id));
        Kind::Java(release).start(&name, &config, &self.java_options())
    }

    /// Kills all nodes at once, so that none can change its disk.
    pub(crate) fn kill_all(&mut self) {
        drop(self.broker.take());
        for member in &mut self.members {
            drop(member.server.take());
        }
    }

    /// Starts the helper JVM. In a secure cluster, its clients authenticate as `admin`.
    pub(crate) fn start_driver(&self) -> Driver {
        let Some(security) = &self.security else {
            return Driver::start();
        };
        let mut driver = Driver::start_on("4.4.0", &self.java_options());
        let file = security.client_file("admin");
        driver.job(&["clients", &file.display().to_string()]);
        driver
    }

    /// Starts clients that work all the time: one creates topics and sets configs through the
    /// broker, another sets configs at the controllers.
    pub(crate) fn start_load(&self, driver: &mut Driver, pause_ms: u32) {
        let (broker, controllers) = (self.broker_address(), self.controller_addresses());
        let tolerated = self.tolerated_error();
        let pause_ms = pause_ms.to_string();
        driver.job(&["load", &broker, &controllers, &pause_ms, tolerated]);
    }

    /// A Java controller that starts refuses SCRAM logins until it follows a leader, and the broker
    /// reports that to its clients as an unknown error.
    fn tolerated_error(&self) -> &'static str {
        let has_java = self.members.iter().any(|it| it.kind != Kind::Kraftd);
        match &self.security {
            Some(security) if has_java && security.protocol.has_scram() => "UnknownServerException",
            _ => self.tolerated.unwrap_or_default(),
        }
    }
}

impl Drop for Quorum {
    fn drop(&mut self) {
        self.network.close();
    }
}
