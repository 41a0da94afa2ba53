//! The files and processes of a scene.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;

use super::hosts::{BROKER, CLONE, Hosts, ODD, VOTERS};
use super::requests;
use super::scene::{Advertised, Cast, Listener, Scene};
use crate::harness::{
    Kind, OLDEST, Server, View, Voters, describe_quorum_on, kraftd, release, run,
};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The topic with a message, which no scene should lose.
pub(super) const ORDERS: &str = "orders";
/// The topic of the other history, in scenes that have one.
pub(super) const OTHER: &str = "other";

/// An idle leader commits a record in this time. More looks would starve the other scenes.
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

pub(super) struct Site {
    pub(super) scene: Scene,
    pub(super) cast: Cast,
    /// The voters that a node's file lists, where these are not all.
    pub(super) lists: BTreeMap<i32, Vec<i32>>,
    /// By host. A process that has ended by itself stays here, with its log.
    pub(super) servers: BTreeMap<i32, Server>,
    pub(super) hosts: Hosts,
    /// With some files, the broker never gets the topic.
    pub(super) never_had_orders: bool,
    /// Dropped last, after the processes that write there.
    dir: TempDir,
}

impl Site {
    pub(super) fn new(scene: Scene, cast: Cast, hosts: Hosts) -> Self {
        Self {
            scene,
            cast,
            lists: BTreeMap::new(),
            servers: BTreeMap::new(),
            hosts,
            never_had_orders: false,
            dir: TempDir::with_prefix("kraftd-mistakes-").expect("a temporary directory"),
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn log_dir(&self, host: i32) -> PathBuf {
        self.path(&format!("node-{host}"))
    }

    pub(super) fn metadata_dir(&self, host: i32) -> PathBuf {
        self.log_dir(host).join("__cluster_metadata-0")
    }

    /// Returns the new place.
    pub(super) fn move_away(&self, path: &Path) -> PathBuf {
        let place = self.path(&uuid::Uuid::new_v4().to_string());
        fs::rename(path, &place).expect("a directory");
        place
    }

    fn quorum_line(&self, host: i32) -> String {
        let listed = self.lists.get(&host).map_or(&VOTERS[..], Vec::as_slice);
        let each = listed.iter().map(|id| match self.scene.voters {
            Voters::Static => format!("{id}@{}", self.hosts.address(*id)),
            Voters::Dynamic => self.hosts.address(*id),
        });
        let key = match self.scene.voters {
            Voters::Static => "controller.quorum.voters",
            Voters::Dynamic => "controller.quorum.bootstrap.servers",
        };
        format!("{key}={}", Vec::from_iter(each).join(","))
    }

    fn controller_lines(&self, host: i32) -> Vec<String> {
        let (id, files, port) = (node_on(host), self.scene.files(), self.hosts.port(host));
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
            "process.roles=controller".to_owned(),
            format!("listeners=CONTROLLER://{listener}:{port}"),
        ];
        lines.extend(
            advertised.map(|address| format!("advertised.listeners=CONTROLLER://{address}")),
        );
        if self.scene.is_aged() {
            lines.push("metadata.log.max.record.bytes.between.snapshots=1000".to_owned());
        }
        lines
    }

    /// Writes a node's file and returns its path.
    pub(super) fn config(&self, host: i32) -> PathBuf {
        let mut lines = match host {
            BROKER.. => vec![
                "process.roles=broker".to_owned(),
                format!("listeners=PLAINTEXT://{}", self.hosts.address(host)),
                "log.cleaner.dedupe.buffer.size=2097152".to_owned(),
            ],
            _ => self.controller_lines(host),
        };
        lines.extend([
            format!("node.id={}", node_on(host)),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("log.dirs={}", self.log_dir(host).display()),
            self.quorum_line(host),
        ]);
        let path = self.path(&format!("node-{host}.properties"));
        fs::write(&path, lines.join("\n")).expect("a writable directory");
        path
    }

    fn kind(&self, host: i32) -> Kind {
        match host {
            BROKER.. => Kind::Java(release()),
            _ => self.cast.kind(node_on(host)),
        }
    }

    /// kraftd writes the files of the newest release's tool, and needs no JVM for that.
    pub(super) fn format_with(&self, host: i32, options: &[&str]) {
        if self.log_dir(host).exists() {
            self.move_away(&self.log_dir(host));
        }
        let tool = if release() == OLDEST {
            self.kind(host)
        } else {
            Kind::Kraftd
        };
        tool.format(&self.config(host), options);
    }

    /// As the script that sets the cluster up.
    pub(super) fn format(&self, host: i32) {
        let entry = |id| format!("{id}@{}:kraftdCompatNode0000{id}w", self.hosts.address(id));
        match (self.scene.voters, host) {
            (Voters::Static, _) | (_, BROKER..) => self.format_with(host, &[]),
            _ => self.format_with(
                host,
                &["--initial-controllers", &VOTERS.map(entry).join(",")],
            ),
        }
    }

    fn name(&self, host: i32) -> String {
        format!("{} {:?} {host}", self.scene, self.cast).replace('/', "-")
    }

    pub(super) fn spawn(&mut self, host: i32) {
        let kind = self.kind(host);
        let (name, config) = (self.name(host), self.config(host));
        let server = self.hosts.on(host, || kind.start(&name, &config, ""));
        self.servers.insert(host, server);
    }

    pub(super) fn spawn_kraftd(&mut self, host: i32, args: &[&str]) {
        let name = format!("kraftd {}", self.name(host));
        let server = self
            .hosts
            .on(host, || Server::start(&name, kraftd().args(args)));
        self.servers.insert(host, server);
    }

    /// Starts controllers, and waits until each listens or has ended.
    pub(super) fn start(&mut self, hosts: &[i32]) {
        hosts.iter().for_each(|host| self.spawn(*host));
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

    pub(super) fn runs(&mut self, host: i32) -> bool {
        self.servers.get_mut(&host).is_some_and(Server::is_running)
    }

    pub(super) fn kill(&mut self, host: i32) {
        self.servers.remove(&host);
    }

    pub(super) fn stop(&mut self, host: i32) {
        if self.runs(host) {
            self.servers.get_mut(&host).map(Server::stop);
        }
        self.kill(host);
    }

    /// The newest leader that has committed a record. A voter that leads only itself counts only if
    /// no other voter was started.
    pub(super) fn leader(&self) -> Option<View> {
        let started = Vec::from_iter(self.servers.keys().filter(|host| VOTERS.contains(host)));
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
            found = self.leader().filter(|view| {
                let first = *first.get_or_insert(view.high_watermark);
                let mut voters = view.voters.iter();
                voters.all(|(id, end)| *end > first || !self.servers.contains_key(id))
            });
            found.is_some()
        });
        found.expect("the wait ended with one")
    }

    pub(super) fn try_create(&self, topic: &'static str, broker: i32) -> bool {
        let leader = self.leader().map(|view| self.hosts.address(view.leader));
        leader.is_some_and(|leader| requests::create(&leader, topic, broker))
    }

    /// Whether the topic can be created, and its broker then takes a message.
    pub(super) fn try_write(&self, topic: &'static str, broker: i32) -> bool {
        self.try_create(topic, broker)
            && requests::produce(&self.hosts.address(broker), topic).is_some()
    }

    #[track_caller]
    pub(super) fn write(&self, topic: &'static str, broker: i32) {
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
