//! The cluster of a scenario: on the scenario's hosts, and with its mistakes in the files.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::hosts::{ALL, BROKER, CLONE, Hosts, ODD, SECOND_BROKER, VOTERS};
use super::requests;
use super::scenario::{Advertised, Cast, Listener, Scenario};
use crate::harness::{
    Builder, Cluster, Kind, OLDEST, Roles, Server, View, describe_quorum_on, extends_cluster,
    kraftd, release, run, test_name,
};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The topic with a message, which no scenario should lose.
pub(super) const ORDERS: &str = "orders";
/// The topic of the other history, in scenarios that have one.
pub(super) const OTHER: &str = "other";

/// An idle leader commits a record in this time. More looks would starve the other scenarios.
const LOOK: Duration = Duration::from_millis(500);

/// Makes a condition pause whenever it does not hold.
pub(super) fn slowly(mut condition: impl FnMut() -> bool) -> impl FnMut() -> bool {
    move || {
        let holds = condition();
        if !holds {
            std::thread::park_timeout(LOOK);
        }
        holds
    }
}

#[track_caller]
pub(super) fn until(what: &str, condition: impl FnMut() -> bool) {
    crate::harness::until(what, TIMEOUT, slowly(condition));
}

pub(super) struct Stage {
    pub(super) scenario: Scenario,
    pub(super) cast: Cast,
    /// The voters that a node's file lists, where these are not all.
    pub(super) lists: BTreeMap<i32, Vec<i32>>,
    /// Each node has the number of its host.
    cluster: Cluster,
    pub(super) hosts: Hosts,
    /// With some files, the broker never gets the topic.
    pub(super) never_had_orders: bool,
}

extends_cluster!(Stage);

impl Stage {
    pub(super) fn new(scenario: Scenario, cast: Cast, hosts: Hosts) -> Self {
        let mut cluster = Builder::new(scenario.voters)
            .nodes(Roles::Controller, Kind::Kraftd, &[1, 2, 3, CLONE])
            .brokers(release(), &[BROKER, SECOND_BROKER])
            .broker_lines(&["log.cleaner.dedupe.buffer.size=2097152"])
            .build();
        for host in ALL {
            let node = cluster.node_mut(host);
            node.host = hosts.name(host);
            (node.port, node.quorum_port) = (hosts.port(host), hosts.port(host));
        }
        Self {
            scenario,
            cast,
            lists: BTreeMap::new(),
            cluster,
            hosts,
            never_had_orders: false,
        }
    }

    /// Returns the new place.
    pub(super) fn move_away(&self, path: &Path) -> PathBuf {
        let place = self.path(&uuid::Uuid::new_v4().to_string());
        fs::rename(path, &place).expect("a directory");
        place
    }

    fn controller_lines(&self, host: i32) -> Vec<String> {
        let (id, files, port) = (node_on(host), self.scenario.files(), self.hosts.port(host));
        let listener = match files.listener {
            Listener::Name => self.hosts.name(host),
            Listener::Wildcard => "0.0.0.0".to_owned(),
            Listener::NoHost => String::new(),
        };
        let advertised = match files.advertised {
            Advertised::Missing => None,
            Advertised::Right => Some(self.hosts.address(id)),
            Advertised::Localhost => Some(format!("localhost:{port}")),
            Advertised::Dead => Some(self.hosts.address(CLONE)),
        };
        let mut lines = vec![
            format!("node.id={id}"),
            format!("listeners=CONTROLLER://{listener}:{port}"),
        ];
        lines.extend(
            advertised.map(|address| format!("advertised.listeners=CONTROLLER://{address}")),
        );
        if self.scenario.is_aged() {
            lines.push("metadata.log.max.record.bytes.between.snapshots=1000".to_owned());
        }
        lines
    }

    /// Gives a node the kind and the file that the scenario has for it now. Returns the file's
    /// path.
    pub(super) fn prepare(&mut self, host: i32) -> PathBuf {
        let listed = self.lists.get(&host).map_or(&VOTERS[..], Vec::as_slice);
        self.cluster.node_mut(host).listed = Some(listed.to_vec());
        if host < BROKER {
            self.node_mut(host).lines = self.controller_lines(host);
            self.node_mut(host).kind = self.cast.kind(node_on(host));
        }
        self.config(host)
    }

    /// kraftd writes the files of the newest release's tool, and needs no JVM for that.
    pub(super) fn format_with(&mut self, host: i32, options: &[&str]) {
        if self.log_dir(host).exists() {
            self.move_away(&self.log_dir(host));
        }
        let config = self.prepare(host);
        let tool = match release() {
            OLDEST => self.kind(host),
            _ => Kind::Kraftd,
        };
        tool.format(&config, options);
    }

    /// As the script that sets the cluster up.
    pub(super) fn set_up_disk(&mut self, host: i32) {
        let voters = self.voters_option(host, &VOTERS);
        self.format_with(host, voters.as_deref().as_slice());
    }

    pub(super) fn boot(&mut self, host: i32) {
        self.prepare(host);
        self.boot_with(host, &mut self.server_command(host, self.kind(host)));
    }

    /// Starts a node's process on its host.
    pub(super) fn boot_with(&mut self, host: i32, command: &mut Command) {
        let name = format!("{} {} {host}", test_name(), self.kind(host));
        let server = self.hosts.on(host, || Server::start(&name, command));
        self.adopt(host, server);
    }

    /// Starts controllers, and waits until each listens or has ended.
    pub(super) fn boot_all(&mut self, hosts: &[i32]) {
        hosts.iter().for_each(|host| self.boot(*host));
        for &host in hosts {
            let address = self.hosts.address(host);
            until(&format!("{address} listens"), || {
                !self.runs(host)
                    || self
                        .hosts
                        .on(host, || requests::connect(&address).is_some())
            });
        }
    }

    pub(super) fn shut_down(&mut self, host: i32) {
        if self.runs(host) {
            self.stop(host);
        }
        self.kill(host);
    }

    /// The newest leader that has committed a record. A voter that leads only itself counts only if
    /// no other voter was started.
    pub(super) fn leader_view(&self) -> Option<View> {
        let started = Vec::from_iter(VOTERS.iter().filter(|id| self.is_started(**id)));
        let view =
            |id: &&i32| describe_quorum_on(&mut requests::connect(&self.hosts.address(**id))?);
        let views = started.iter().filter_map(view);
        views
            .filter(|view| view.high_watermark > 0 && view.voters.len() >= started.len().min(2))
            .max_by_key(|view| view.epoch)
    }

    /// Waits until all started voters have a record that is committed from now on.
    #[track_caller]
    pub(super) fn settle(&self) -> View {
        let (mut first, mut found) = (None, None);
        until("a new commit on all voters", || {
            found = self.leader_view().filter(|view| {
                let first = *first.get_or_insert(view.high_watermark);
                let mut voters = view.voters.iter();
                voters.all(|(id, end)| *end > first || !self.is_started(*id))
            });
            found.is_some()
        });
        found.expect("the wait ended with one")
    }

    pub(super) fn try_create(&self, topic: &'static str, broker: i32) -> bool {
        let leader = self
            .leader_view()
            .map(|view| self.hosts.address(view.leader));
        leader.is_some_and(|leader| requests::create(&leader, topic, broker))
    }

    /// Whether the topic can be created, and its broker then takes a message.
    pub(super) fn try_write(&self, topic: &'static str, broker: i32) -> bool {
        self.try_create(topic, broker)
            && requests::produce(&self.hosts.address(broker), topic).is_some()
    }

    #[track_caller]
    pub(super) fn write_message(&self, topic: &'static str, broker: i32) {
        until(&format!("a message in {topic}"), || {
            self.try_write(topic, broker)
        });
        self.settle();
    }

    /// Whether the metadata log of a node has the topic.
    pub(super) fn log_has(&self, host: i32, topic: &str) -> bool {
        let state = run(kraftd()
            .arg("state")
            .arg(self.log_dir(host))
            .arg("topics/byName"));
        state.out.contains(topic)
    }

    /// Whether the broker has neither deleted [`ORDERS`] nor set it aside.
    pub(super) fn broker_has_orders(&self) -> bool {
        let segment = self
            .log_dir(BROKER)
            .join(format!("{ORDERS}-0/{:020}.log", 0));
        fs::metadata(segment).is_ok_and(|file| file.len() > 0)
    }
}

const fn node_on(host: i32) -> i32 {
    if host == CLONE { ODD } else { host }
}
