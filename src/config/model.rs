//! The valid configuration: typed, with defaults filled in.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use kraftd_core::keys::policy::{AlterConfigRules, CreateTopicRules};
pub use kraftd_core::types::HostPort;
pub use kraftd_core::types::SecurityProtocol;
use kraftd_core::types::{Host, NodeId};

use super::provided::Provided;
use super::redaction::Redaction;

/// A valid configuration. The comment of each field names its config.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// `node.id`.
    pub node_id: NodeId,
    /// `process.roles`, in the order of the file.
    pub roles: Vec<Role>,
    /// `listeners`, in the order of the file.
    pub listeners: Vec<Listener>,
    /// `controller.listener.names`; peers use the first.
    pub controller_listener_names: Vec<String>,
    /// The addresses of the controller listeners for peers, in the order of
    /// `controller.listener.names`: from `advertised.listeners`, else from `listeners`, where the
    /// first listener without a host has that of this node in `controller.quorum.voters`.
    /// [`Endpoint::host`] is `None` where it is this machine's own name.
    pub advertised_listeners: Vec<Endpoint>,
    /// `early.start.listeners`: names of the listeners that open before the ACLs are loaded, by
    /// default all controller listeners. Without an authorizer all listeners open at once.
    pub early_start_listeners: BTreeSet<String>,
    /// `log.dirs`, else `log.dir`, in the order of the file.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, else the first of [`Self::log_dirs`].
    pub metadata_log_dir: PathBuf,
    /// `controller.quorum.*`.
    pub quorum: Quorum,
    /// The files of the metadata log.
    pub metadata_log: MetadataLog,
    /// When snapshots are written and deleted.
    pub snapshots: Snapshots,
    /// `unstable.feature.versions.enable`.
    pub unstable_features: bool,
    /// `delegation.token.secret.key`.
    pub token_secret: Option<Secret>,
    /// The authorizer; `None` allows everything.
    pub authorizer: Option<Authorizer>,
    /// The socket configs of all listeners.
    pub sockets: Sockets,
    /// `kraftd.create.topic.policy.*`.
    pub create_topic_rules: CreateTopicRules,
    /// `kraftd.alter.config.policy.*`.
    pub alter_config_rules: AlterConfigRules,
    /// Every key that the file or an override sets, known or not, as text with the variables of
    /// config providers replaced. Holds secrets: never print it.
    pub originals: BTreeMap<String, Secret>,
    /// The configs whose values come from providers.
    pub provided: Provided,
    /// The names and values in `originals` that no message may show.
    pub redaction: Redaction,
    /// The file of `java.security.auth.login.config`.
    pub jaas_file: Option<super::jaas::File>,
    /// Where Java would serve metrics, unless `kraftd.http.listener` is set.
    pub exporter: Option<Exporter>,
}

/// The address of a Java plugin that serves metrics to Prometheus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exporter {
    /// The config or JVM option that sets the address.
    pub origin: &'static str,
    /// The address, in the format of `kraftd.http.listener`.
    pub address: String,
}

/// Text that debug output masks.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// One of `process.roles`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Only `format` and `info` accept it: kraftd runs no broker.
    Broker,
    /// The role of kraftd.
    Controller,
}

/// A listener's name, with its address and security protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name, in capitals.
    pub name: String,
    /// `None` where the file has none: every local address to listen on, this machine's own name
    /// to advertise. IPv6 addresses have no brackets.
    pub host: Option<String>,
    /// The port. With 0, which only listeners may have, the system chooses a free port.
    pub port: u16,
    /// The security protocol of the endpoint's connections.
    pub protocol: SecurityProtocol,
}

impl Endpoint {
    /// The host, which is empty where the file has none, and the port.
    #[must_use]
    pub fn address(&self) -> HostPort {
        HostPort::new(self.host.as_deref().unwrap_or_default(), self.port)
    }
}

/// One of `listeners` with the limits that may be set per listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The listener's name and address.
    pub endpoint: Endpoint,
    /// Whether `controller.listener.names` has this listener.
    pub controller: bool,
    /// `listener.name.<name>.max.connections`; the limit of [`Sockets`] applies too.
    pub connections_max: u32,
    /// `listener.name.<name>.max.connection.creation.rate`, connections a second.
    pub connection_rate_max: u32,
}

/// The configs `controller.quorum.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum {
    /// `controller.quorum.voters` by node id; empty when the quorum is dynamic.
    pub voters: BTreeMap<NodeId, HostPort>,
    /// `controller.quorum.bootstrap.servers`, in the order of the file.
    pub bootstrap_servers: Vec<HostPort>,
    /// `controller.quorum.election.timeout.ms`.
    pub election_timeout_ms: u32,
    /// `controller.quorum.fetch.timeout.ms`.
    pub fetch_timeout_ms: u32,
    /// `controller.quorum.election.backoff.max.ms`.
    pub election_backoff_ms_max: u32,
    /// `controller.quorum.request.timeout.ms`.
    pub request_timeout_ms: u32,
    /// `controller.quorum.retry.backoff.ms`.
    pub retry_backoff_ms: u32,
    /// `controller.quorum.fetch.max.bytes`.
    pub fetch_bytes_max: u32,
    /// `controller.quorum.fetch.snapshot.max.bytes`.
    pub fetch_snapshot_bytes_max: u32,
    /// `controller.quorum.auto.join.enable`.
    pub auto_join: bool,
    /// `kraftd.accept.lost.vote`.
    pub accept_lost_vote: bool,
}

/// The files of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataLog {
    /// `internal.metadata.log.segment.bytes` when set, else `metadata.log.segment.bytes`.
    pub segment_bytes: u32,
    /// `metadata.log.segment.ms`. Java's own type is a signed number without a range.
    pub segment_ms: i64,
    /// `internal.metadata.delete.delay.millis`.
    pub delete_delay_ms: i64,
}

/// When snapshots are written and deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshots {
    /// `metadata.log.max.record.bytes.between.snapshots`, at least 1.
    pub record_bytes_between: u64,
    /// `metadata.log.max.snapshot.interval.ms`; `None` for 0, "no time trigger".
    pub interval_ms: Option<u64>,
    /// `metadata.max.retention.bytes` of log and snapshots together; negative: no limit.
    pub retention_bytes: i64,
    /// `metadata.max.retention.ms` of snapshots; negative: no limit.
    pub retention_ms: i64,
    /// Whether the operator has set `metadata.max.retention.bytes` or `metadata.max.retention.ms`.
    pub is_retention_set: bool,
}

/// `authorizer.class.name`, when it names Kafka's standard authorizer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authorizer {
    /// `super.users`, each as `Type:name`.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_everyone_if_no_acl_found: bool,
}

/// The socket configs of all listeners.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sockets {
    /// `socket.request.max.bytes`, at least 1: the largest frame.
    pub request_bytes_max: u32,
    /// `queued.max.requests`, at least 1: requests that wait for the core, of all listeners.
    pub queued_requests_max: u32,
    /// `queued.max.request.bytes`; `None` for the default.
    pub queued_request_bytes_max: Option<u64>,
    /// `max.connections` of the process.
    pub connections_max: u32,
    /// `max.connections.per.ip`.
    pub connections_per_ip_max: u32,
    /// `max.connections.per.ip.overrides`, by the host's text as written.
    pub connections_per_ip_overrides: BTreeMap<String, u32>,
    /// `max.connection.creation.rate` of the process, connections a second.
    pub connection_rate_max: u32,
    /// `connections.max.idle.ms`; `None` where it is negative: never closed.
    pub idle_ms_max: Option<u64>,
    /// `connection.failed.authentication.delay.ms`.
    pub failed_authentication_delay_ms: u32,
    /// `socket.listen.backlog.size`, at least 1.
    pub backlog: u32,
    /// `socket.send.buffer.bytes`; `None` for -1, the system's default.
    pub send_buffer_bytes: Option<u32>,
    /// `socket.receive.buffer.bytes`; `None` for -1, the system's default.
    pub receive_buffer_bytes: Option<u32>,
}

impl Config {
    /// Whether the file names a controller other than this one.
    pub fn has_peers(&self) -> bool {
        let is_own = |server: &HostPort| {
            // Other loopback addresses stand for other hosts on one machine.
            let is_local = ["localhost", "127.0.0.1", "::1"]
                .map(Host::new)
                .contains(&server.host());
            let mut on_port = self.endpoints_on(server.port);
            on_port.any(|endpoint| is_local || endpoint.address() == *server)
        };

        if self.quorum.voters.is_empty() {
            !self.quorum.bootstrap_servers.iter().all(is_own)
        } else {
            self.quorum.voters.keys().any(|id| *id != self.node_id)
        }
    }

    /// Whether the file certainly names another controller. Unlike in [`Self::has_peers`], a single
    /// bootstrap server with a port of this node does not count: its host may be another name of
    /// this node.
    pub fn has_certain_peers(&self) -> bool {
        let may_be_own = match &self.quorum.bootstrap_servers[..] {
            [only] if self.quorum.voters.is_empty() => self.endpoints_on(only.port).count() > 0,
            _ => false,
        };
        self.has_peers() && !may_be_own
    }

    /// This node's listeners and advertised listeners that have `port`.
    fn endpoints_on(&self, port: u16) -> impl Iterator<Item = &Endpoint> {
        let listeners = self.listeners.iter().map(|listener| &listener.endpoint);
        let all = listeners.chain(&self.advertised_listeners);
        all.filter(move |endpoint| endpoint.port == port)
    }

    /// This node's entry of `controller.quorum.voters`, unless its host is a wildcard.
    pub fn own_voter_address(&self) -> Option<&HostPort> {
        let address = self.quorum.voters.get(&self.node_id);
        address.filter(|address| !address.host().is_wildcard())
    }

    /// The controller listeners, in the order of `listeners`.
    pub fn controller_listeners(&self) -> impl Iterator<Item = &Listener> {
        self.listeners.iter().filter(|listener| listener.controller)
    }
}
