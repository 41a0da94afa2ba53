//! Starts, pauses and ends the process of each node.

use std::ops::{Index, IndexMut};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::{Cluster, Roles};
use crate::harness::client::until_serves_tools;
use crate::harness::java::{JAVA_OPTIONS, java};
use crate::harness::security::Security;
use crate::harness::{Kind, Server, kraftd, phrase, until_connects};

/// A broker is unfenced when it logs this.
pub(crate) const JAVA_STARTED: &str = "Kafka Server started";

/// The name of the running test or system test, as a part of a file's name.
pub(crate) fn test_name() -> String {
    let thread = std::thread::current();
    thread.name().unwrap_or_default().replace(['/', ':'], "-")
}

impl Cluster {
    /// Formats and starts all nodes, the controllers with these options of `format`. When this
    /// returns, a quorum has its leader, and the brokers are unfenced.
    #[track_caller]
    pub(crate) fn launch(&mut self, format: &[&str]) {
        let ids = self.controllers();
        ids.iter().for_each(|id| self.format(*id, format));
        self.start_all(&ids);
        if self.layout.has_proxies {
            for id in ids.iter().filter(|_| self.security.is_none()) {
                until_serves_tools(self.port(*id), ids.len());
            }
            self.until_led(&[]);
        }
        self.launch_nodes(&self.brokers());
    }

    /// Like [`Self::start_all`], but first formats the nodes that need it.
    #[track_caller]
    pub(crate) fn launch_nodes(&mut self, ids: &[i32]) {
        for id in ids {
            if !self.log_dir(*id).join("meta.properties").exists() {
                self.format(*id, &[]);
            }
        }
        self.start_all(ids);
    }

    /// Adds a controller that is not a voter, formats it and starts it.
    #[track_caller]
    pub(crate) fn start_observer(&mut self, kind: Kind) -> i32 {
        let id = self.add_observer(kind);
        self.launch_nodes(&[id]);
        id
    }

    /// The command that runs a node on its file as it is.
    pub(crate) fn server_command(&self, id: i32, kind: Kind) -> Command {
        let (node, config) = (self.node(id), self.config_path(id));
        if let (Some(platform), Roles::Controller) = (&self.platform, node.roles) {
            return platform.command(kind, &config, &self.metadata_dir(id));
        }
        let hurries = self.layout.checks_retention_on_request && node.is_voter;
        let mut command = match kind {
            Kind::Kraftd => kraftd(),
            Kind::Java(release) if hurries => java(release, "server", "kraftd.compat.Retention"),
            Kind::Java(release) => java(release, "server", "kafka.Kafka"),
        };
        if kind != Kind::Kraftd {
            let options = self.security.as_ref().map(Security::java_options);
            command.env(JAVA_OPTIONS, options.unwrap_or_default());
        }
        if let Some(machine) = &node.machine {
            machine.host(&mut command);
        }
        command.arg(config);
        command
    }

    /// Makes a process that of a node.
    pub(crate) fn adopt(&mut self, id: i32, server: Server) {
        if self.node(id).roles == Roles::Controller {
            self.network.runs_as(id, server.pid());
        }
        self.node_mut(id).server = Some(server);
    }

    pub(crate) fn spawn_command(&mut self, id: i32, kind: Kind, mut command: Command) {
        self.node_mut(id).kind = kind;
        let name = format!("{} {kind} {id}", test_name());
        self.adopt(id, Server::start(&name, &mut command));
    }

    /// Writes a node's file, and starts its process without waiting for it.
    pub(crate) fn spawn(&mut self, id: i32) {
        self.spawn_as(id, self.kind(id));
    }

    pub(crate) fn spawn_as(&mut self, id: i32, kind: Kind) {
        self.config(id);
        self.spawn_command(id, kind, self.server_command(id, kind));
        if self.platform.is_some() && kind == Kind::Kraftd {
            self[id].until_says(phrase("kraftd is running instead of the Java controller"));
        }
    }

    /// The same for kraftd with an option.
    pub(crate) fn spawn_kraftd(&mut self, id: i32, option: &str) {
        let mut command = kraftd();
        command.arg(self.config(id)).arg(option);
        self.spawn_command(id, Kind::Kraftd, command);
    }

    /// Starts a second process for a node, which the caller owns.
    pub(crate) fn spawn_twin(&self, id: i32, kind: Kind) -> Server {
        Server::start("second process", &mut self.server_command(id, kind))
    }

    /// Waits until a controller listens, or a broker is unfenced.
    #[track_caller]
    pub(crate) fn until_started(&mut self, id: i32) {
        if self.node(id).roles != Roles::Controller {
            return self[id].until_says(JAVA_STARTED);
        }
        until_connects(self.port(id));
        // Other voters can lack a leader, or run at a level without registrations.
        if self.layout.is_standalone {
            until_serves_tools(self.port(id), 1);
        }
    }

    /// Starts the nodes together, and waits for each with [`Self::until_started`].
    #[track_caller]
    pub(crate) fn start_all(&mut self, ids: &[i32]) {
        ids.iter().for_each(|id| self.spawn(*id));
        for id in ids {
            self.until_started(*id);
        }
    }

    #[track_caller]
    pub(crate) fn start_controllers(&mut self) {
        self.start_all(&self.controllers());
    }

    #[track_caller]
    pub(crate) fn start(&mut self, id: i32) {
        self.start_all(&[id]);
    }

    /// Stops the node unless the test has ended it, and starts it.
    #[track_caller]
    pub(crate) fn restart(&mut self, id: i32) {
        self.restart_as(id, self.kind(id));
    }

    #[track_caller]
    pub(crate) fn restart_as(&mut self, id: i32, kind: Kind) {
        if self.is_started(id) {
            self.stop(id);
        }
        self.spawn_as(id, kind);
        self.until_started(id);
    }

    /// Whether the node has a process. One that has ended by itself stays, with its log.
    pub(crate) fn is_started(&self, id: i32) -> bool {
        self.node(id).server.is_some()
    }

    pub(crate) fn runs(&mut self, id: i32) -> bool {
        self.is_started(id) && self[id].is_running()
    }

    /// Hands the process to the caller.
    #[track_caller]
    pub(crate) fn take(&mut self, id: i32) -> Server {
        self.node_mut(id).server.take().expect("a started node")
    }

    /// Sends SIGTERM, and returns the time until the exit.
    #[track_caller]
    pub(crate) fn stop(&mut self, id: i32) -> Duration {
        let (_, time) = self.take(id).stop();
        time
    }

    /// Sends SIGKILL if the node is started.
    pub(crate) fn kill(&mut self, id: i32) {
        self.node_mut(id).server = None;
    }

    pub(crate) fn kill_all(&mut self, ids: &[i32]) {
        ids.iter().for_each(|id| self.kill(*id));
    }

    pub(crate) fn kill_controllers(&mut self) {
        self.kill_all(&self.controllers());
    }

    /// Kills the active controller, and starts it again once another one leads.
    #[track_caller]
    pub(crate) fn fail_over(&mut self) {
        let leader = self.leader();
        self.kill(leader);
        self.until_led(&[leader]);
        self.start(leader);
    }

    /// Pauses the process with SIGSTOP; its sockets stay open.
    pub(crate) fn pause(&mut self, id: i32) {
        self[id].signal(Signal::STOP);
        self.node_mut(id).is_paused = true;
    }

    pub(crate) fn go_on(&mut self, id: i32) {
        self[id].signal(Signal::CONT);
        self.node_mut(id).is_paused = false;
    }
}

impl Index<i32> for Cluster {
    type Output = Server;

    fn index(&self, id: i32) -> &Server {
        self.node(id).server.as_ref().expect("a started node")
    }
}

impl IndexMut<i32> for Cluster {
    fn index_mut(&mut self, id: i32) -> &mut Server {
        self.node_mut(id).server.as_mut().expect("a started node")
    }
}
