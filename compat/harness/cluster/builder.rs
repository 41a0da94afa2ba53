//! Describes a cluster. A choice for the controllers or the brokers follows their addition.

use std::collections::BTreeMap;

use tempfile::TempDir;

use super::{CONTROLLER, Cluster, Layout, Roles, SOLE_BROKER, Voters};
use crate::harness::security::{Protocol, Security};
use crate::harness::{
    Driver, Kind, Machine, Network, Platform, Release, free_port, is_full, release,
};

/// Small segments and snapshots and a record every 40 ms, so that the log's start moves in seconds.
pub(crate) const SMALL_LOG: [&str; 7] = [
    // Java stops if one fetch exceeds its segment size. kraftd's responses span segments, up to the
    // smallest size that an operator can set, so only a test with smaller segments needs this line.
    "controller.quorum.fetch.max.bytes=8192",
    "internal.metadata.log.segment.bytes=12288",
    "internal.metadata.delete.delay.millis=1000",
    "metadata.log.max.record.bytes.between.snapshots=6000",
    "metadata.max.retention.bytes=40000",
    "metadata.max.idle.interval.ms=40",
    "metadata.log.max.snapshot.interval.ms=0",
];

#[must_use]
pub(crate) struct Builder {
    cluster: Cluster,
}

impl Builder {
    /// No nodes yet, and Kafka's default settings.
    pub(crate) fn new(voters: Voters) -> Self {
        let cluster = Cluster {
            driver: Driver::on_demand(release(), "", None),
            network: Network::default(),
            voters,
            security: None,
            leaders: BTreeMap::new(),
            layout: Layout::default(),
            nodes: BTreeMap::new(),
            platform: None,
            dir: TempDir::with_prefix("kraftd-compat-").expect("a temporary directory"),
        };
        Self { cluster }
    }

    /// The only voter is [`CONTROLLER`].
    pub(crate) fn single(voters: Voters, kind: Kind) -> Self {
        let mut builder = Self::new(voters);
        builder.cluster.layout.is_standalone = voters == Voters::Dynamic;
        builder.nodes(Roles::Controller, kind, &[CONTROLLER])
    }

    /// The same in a dynamic quorum.
    pub(crate) fn standalone(kind: Kind) -> Self {
        Self::single(Voters::Dynamic, kind)
    }

    /// A voter of each kind (nodes 1, 2, ...), each behind a proxy.
    pub(crate) fn quorum(voters: Voters, kinds: &[Kind]) -> Self {
        let mut builder = Self::new(voters);
        builder.cluster.layout.has_proxies = true;
        for (id, kind) in (1..).zip(kinds) {
            builder.cluster.add_node(id, Roles::Controller, *kind);
        }
        builder.broker_lines(&[
            // Requests to a paused controller must time out soon.
            "controller.socket.timeout.ms=3000",
            "socket.connection.setup.timeout.ms=2000",
            "log.cleaner.dedupe.buffer.size=2097152",
        ])
    }

    /// Replaces the brokers' short timeouts of [`Self::quorum`] with Kafka's defaults.
    pub(crate) fn default_timeouts(self) -> Self {
        self.broker_lines(&[
            "controller.socket.timeout.ms=30000",
            "socket.connection.setup.timeout.ms=10000",
        ])
    }

    /// Nodes connect to each other directly, so the network can neither cut nor delay them.
    pub(crate) fn without_proxies(mut self) -> Self {
        for node in self.cluster.nodes.values_mut() {
            node.quorum_port = node.port;
        }
        self
    }

    pub(crate) fn nodes(mut self, roles: Roles, kind: Kind, ids: &[i32]) -> Self {
        for id in ids {
            self.cluster.add_node(*id, roles, kind);
        }
        self
    }

    pub(crate) fn brokers(self, release: Release, ids: &[i32]) -> Self {
        self.nodes(Roles::Broker, Kind::Java(release), ids)
    }

    /// Adds [`SOLE_BROKER`], which serves groups and transactions alone.
    pub(crate) fn sole_broker(self, release: Release) -> Self {
        self.brokers(release, &[SOLE_BROKER]).broker_lines(&[
            "offsets.topic.num.partitions=1",
            "transaction.state.log.replication.factor=1",
            "transaction.state.log.min.isr=1",
            "group.initial.rebalance.delay.ms=0",
            "broker.heartbeat.interval.ms=500",
            "log.cleaner.dedupe.buffer.size=4194304",
        ])
    }

    /// For the files of all nodes. The last line of a key counts.
    pub(crate) fn lines(self, lines: &[&str]) -> Self {
        self.controller_lines(lines).broker_lines(lines)
    }

    pub(crate) fn controller_lines(mut self, lines: &[&str]) -> Self {
        self.cluster.add_to_controllers(&lines.join("\n"));
        self
    }

    pub(crate) fn broker_lines(mut self, lines: &[&str]) -> Self {
        self.cluster.add_to_brokers(&lines.join("\n"));
        self
    }

    /// Gives each broker its own lines, which can name its addresses and directories.
    pub(crate) fn each_broker(mut self, lines: impl Fn(&Cluster, i32) -> String) -> Self {
        for id in self.cluster.brokers() {
            self.cluster.add_to(id, &lines(&self.cluster, id));
        }
        self
    }

    /// Names the brokers' listener, which is `PLAINTEXT` by default.
    pub(crate) const fn client_listener(mut self, name: &'static str) -> Self {
        self.cluster.layout.client_listener = Some(name);
        self
    }

    /// Each broker also has a [`Cluster::second_log_dir`].
    pub(crate) const fn two_disks(mut self) -> Self {
        self.cluster.layout.has_two_disks = true;
        self
    }

    /// Clients know only the first started broker, and so do not wait for a frozen other one.
    pub(crate) const fn one_bootstrap_server(mut self) -> Self {
        self.cluster.layout.has_one_bootstrap_server = true;
        self
    }

    /// An even smaller log than [`SMALL_LOG`]; see [`Cluster::check_retention`].
    pub(crate) fn tiny_log(mut self) -> Self {
        self.cluster.layout.checks_retention_on_request = !is_full();
        self.controller_lines(&SMALL_LOG).controller_lines(&[
            "internal.metadata.log.segment.bytes=4096",
            "metadata.log.max.record.bytes.between.snapshots=4096",
            "metadata.max.retention.bytes=12000",
        ])
    }

    /// Each controller serves HTTP. Java's ignores the key.
    pub(crate) fn http(mut self) -> Self {
        for id in self.cluster.controllers() {
            self.cluster.node_mut(id).http_port = Some(free_port());
        }
        self
    }

    /// Each of these nodes gets a machine that can become sick.
    pub(crate) fn on_machines(mut self, ids: &[i32]) -> Self {
        for id in ids {
            let controls = self.cluster.path(&format!("controls-{id}"));
            self.cluster.node_mut(*id).machine = Some(Machine::new(controls));
        }
        self
    }

    /// The same for the controllers, which also serve HTTP.
    pub(crate) fn controllers_on_machines(self) -> Self {
        let ids = self.cluster.controllers();
        self.on_machines(&ids).http()
    }

    /// All listeners authenticate, and all nodes have the authorizer.
    #[track_caller]
    pub(crate) fn secured(mut self, protocol: Protocol) -> Self {
        let security = Security::new(protocol, self.cluster.dir.path());
        let login = security.client_file("admin").display().to_string();
        self.cluster.driver = Driver::on_demand("4.4.0", &security.java_options(), Some(login));
        self.cluster.security = Some(security);
        for id in self.cluster.controllers() {
            self.cluster.node_mut(id).view_port = free_port();
        }
        self
    }

    pub(crate) fn on_platform(mut self, platform: impl FnOnce(&Cluster) -> Platform) -> Self {
        self.cluster.platform = Some(platform(&self.cluster));
        self
    }

    /// Nothing is formatted or runs yet.
    pub(crate) fn build(self) -> Cluster {
        self.cluster
    }

    /// See [`Cluster::launch`].
    #[track_caller]
    pub(crate) fn launch(mut self, format: &[&str]) -> Cluster {
        self.cluster.launch(format);
        self.cluster
    }
}
