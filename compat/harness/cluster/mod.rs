//! Controllers of either kind and Java brokers in a temporary directory, which a [`Builder`] makes.

mod builder;
mod commands;
mod files;
mod processes;
mod waits;

use std::collections::BTreeMap;

use tempfile::TempDir;

pub(crate) use self::builder::{Builder, SMALL_LOG};
pub(crate) use self::processes::{JAVA_STARTED, test_name};
pub(crate) use self::waits::Row;
use super::driver::Driver;
use super::kind::{Kind, Release};
use super::machine::Machine;
use super::network::Network;
use super::platform::Platform;
use super::ports::free_port;
use super::process::Server;
use super::security::Security;

/// The first broker of a quorum.
pub(crate) const BROKER: i32 = 100;
/// The nodes of [`Builder::single`] and of [`Builder::sole_broker`].
pub(crate) const CONTROLLER: i32 = 1;
pub(crate) const SOLE_BROKER: i32 = 2;

/// Where the voter set is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Voters {
    /// In the configuration of every node.
    Static,
    /// In the log (KIP-853).
    Dynamic,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Roles {
    Broker,
    Controller,
    Combined,
}

/// A change takes effect at the node's next start.
pub(crate) struct Node {
    roles: Roles,
    /// The implementation that runs it, or ran it last.
    pub(crate) kind: Kind,
    pub(crate) is_voter: bool,
    /// It is no part of the cluster at first, and may never start.
    pub(crate) is_spare: bool,
    pub(crate) host: String,
    /// Of its first listener.
    pub(crate) port: u16,
    /// Where other nodes reach its controller: at its proxy, if it has one.
    pub(crate) quorum_port: u16,
    /// For requests about its view of the quorum.
    pub(crate) view_port: u16,
    pub(crate) http_port: Option<u16>,
    /// The controllers that its file lists, if these are not all.
    pub(crate) listed: Option<Vec<i32>>,
    /// The last lines of its file.
    pub(crate) lines: Vec<String>,
    machine: Option<Machine>,
    server: Option<Server>,
    is_paused: bool,
}

/// The choices of the builder that concern several nodes.
#[derive(Default)]
struct Layout {
    controller_lines: Vec<String>,
    broker_lines: Vec<String>,
    client_listener: Option<&'static str>,
    is_standalone: bool,
    has_proxies: bool,
    has_two_disks: bool,
    has_one_bootstrap_server: bool,
    checks_retention_on_request: bool,
}

/// Indexing gives the process of a node. Dropping ends all processes, and removes their files.
pub(crate) struct Cluster {
    /// In a secure cluster, its clients log in as `admin`.
    pub(crate) driver: Driver,
    pub(crate) network: Network,
    pub(crate) voters: Voters,
    /// `None` disables authentication and authorization.
    pub(crate) security: Option<Security>,
    /// The observed leader of each epoch.
    pub(crate) leaders: BTreeMap<i32, i32>,
    layout: Layout,
    nodes: BTreeMap<i32, Node>,
    /// What starts the controllers; `None` is their command line itself.
    pub(crate) platform: Option<Platform>,
    /// Dropped last, after the processes that write there.
    dir: TempDir,
}

/// Gives a struct the methods of its field `cluster`.
macro_rules! extends_cluster {
    ($name:ty) => {
        impl std::ops::Deref for $name {
            type Target = $crate::harness::Cluster;

            fn deref(&self) -> &Self::Target {
                &self.cluster
            }
        }

        impl std::ops::DerefMut for $name {
            fn deref_mut(&mut self) -> &mut Self::Target {
                &mut self.cluster
            }
        }
    };
}
pub(crate) use extends_cluster;

/// One text for each node, with commas between them.
fn joined(ids: &[i32], text: impl Fn(i32) -> String) -> String {
    Vec::from_iter(ids.iter().copied().map(text)).join(",")
}

impl Cluster {
    fn add_node(&mut self, id: i32, roles: Roles, kind: Kind) {
        let port = free_port();
        let quorum_port = match roles {
            Roles::Controller if self.layout.has_proxies => self.network.guard(id, port),
            Roles::Combined => free_port(),
            _ => port,
        };
        let node = Node {
            roles,
            kind,
            is_voter: roles != Roles::Broker,
            is_spare: false,
            host: "localhost".to_owned(),
            port,
            quorum_port,
            view_port: self.security.as_ref().map_or(port, |_| free_port()),
            http_port: None,
            listed: None,
            lines: Vec::new(),
            machine: None,
            server: None,
            is_paused: false,
        };
        self.nodes.insert(id, node);
    }

    /// Adds a broker, or replaces one; it is neither formatted nor started.
    pub(crate) fn add_broker(&mut self, id: i32, release: Release) {
        self.add_node(id, Roles::Broker, Kind::Java(release));
    }

    /// Adds a controller that is not a voter; it is neither formatted nor started.
    pub(crate) fn add_observer(&mut self, kind: Kind) -> i32 {
        let id = self.controllers().last().expect("a voter") + 1;
        self.add_node(id, Roles::Controller, kind);
        self.node_mut(id).is_voter = false;
        id
    }

    pub(crate) fn node(&self, id: i32) -> &Node {
        &self.nodes[&id]
    }

    pub(crate) fn node_mut(&mut self, id: i32) -> &mut Node {
        self.nodes.get_mut(&id).expect("a node of the cluster")
    }

    fn ids(&self, is_wanted: impl Fn(&Node) -> bool) -> Vec<i32> {
        let wanted = self.nodes.iter().filter(|(_, node)| is_wanted(node));
        wanted.map(|(id, _)| *id).collect()
    }

    /// Without combined nodes, which count as brokers.
    pub(crate) fn controllers(&self) -> Vec<i32> {
        self.ids(|node| node.roles == Roles::Controller)
    }

    pub(crate) fn brokers(&self) -> Vec<i32> {
        self.ids(|node| node.roles != Roles::Controller)
    }

    pub(crate) fn started_brokers(&self) -> Vec<i32> {
        self.ids(|node| node.roles != Roles::Controller && node.server.is_some())
    }

    pub(crate) fn started_controllers(&self) -> Vec<i32> {
        self.ids(|node| node.roles == Roles::Controller && node.server.is_some())
    }

    pub(crate) fn kind(&self, id: i32) -> Kind {
        self.node(id).kind
    }

    pub(crate) fn machine(&self, id: i32) -> &Machine {
        self.node(id).machine.as_ref().expect("a node on a machine")
    }

    pub(crate) fn port(&self, id: i32) -> u16 {
        self.node(id).port
    }

    pub(crate) fn http_port(&self, id: i32) -> u16 {
        self.node(id).http_port.expect("a node with HTTP")
    }

    pub(crate) fn http_address(&self, id: i32) -> String {
        format!("127.0.0.1:{}", self.http_port(id))
    }

    pub(crate) fn address(&self, id: i32) -> String {
        format!("{}:{}", self.node(id).host, self.port(id))
    }

    pub(crate) fn addresses(&self, ids: &[i32]) -> String {
        joined(ids, |id| self.address(id))
    }

    /// Where other nodes reach these controllers.
    pub(crate) fn quorum_addresses(&self, ids: &[i32]) -> String {
        let address = |node: &Node| format!("{}:{}", node.host, node.quorum_port);
        joined(ids, |id| address(self.node(id)))
    }

    /// As `ID@HOST:PORT,...`.
    pub(crate) fn voter_list(&self, ids: &[i32]) -> String {
        joined(ids, |id| format!("{id}@{}", self.quorum_addresses(&[id])))
    }

    /// For `--bootstrap-controller`.
    pub(crate) fn controller_addresses(&self) -> String {
        self.quorum_addresses(&self.controllers())
    }

    /// For `--bootstrap-server`.
    pub(crate) fn bootstrap(&self) -> String {
        match self.layout.has_one_bootstrap_server {
            true => self.address(self.started_brokers()[0]),
            false => self.addresses(&self.brokers()),
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.network.close();
    }
}
