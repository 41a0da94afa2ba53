//! The view of one controller.
//!
//! Kafka has no request for it: only the leader responds to DescribeQuorum. So several requests
//! each contribute a part, and a part stays unknown if its request is rejected. None of them
//! changes anything. kraftd adds its whole view to DescribeQuorum on request.

use std::collections::BTreeMap;

use crate::advice::facts::settings::{ControllerSettings, compared_keys};
use crate::config::{HostPort, voters};
use crate::raft::{DescribeQuorumResponse, LeaderHint, OwnView, RaftError, VoterView};
use crate::server::PeerSettings;
use crate::server::peer::{Connection, Features, PeerError, visit};
use crate::types::features::KRAFT_VERSION;
use crate::types::{ErrorCode, Failure, FailureKind, NodeId, ReplicaKey, Uuid};

const VOTERS: &str = "controller.quorum.voters";
const SERVERS: &str = "controller.quorum.bootstrap.servers";
const LISTENERS: &str = "controller.listener.names";

/// An address, and the node that is expected there.
pub(crate) type Target = (HostPort, Option<NodeId>);

#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub(crate) id: Option<NodeId>,
    pub(crate) cluster_id: Option<String>,
    pub(crate) features: Features,
    /// Its epoch and leader.
    pub(crate) hint: Option<LeaderHint>,
    /// Its voter set; empty if unknown.
    pub(crate) voters: Vec<VoterView>,
    pub(crate) registered: BTreeMap<NodeId, HostPort>,
    /// Its bootstrap servers.
    pub(crate) servers: Vec<HostPort>,
    pub(crate) settings: Option<ControllerSettings>,
    /// Only of a leader.
    pub(crate) replication: Option<DescribeQuorumResponse>,
    /// Only of kraftd.
    pub(crate) own: Option<OwnView>,
    /// The operations on the cluster that it denied.
    pub(crate) denied: Vec<&'static str>,
}

pub(crate) fn address_of(endpoint: &(String, u16)) -> HostPort {
    let (host, port) = endpoint.clone();
    HostPort { host, port }
}

impl View {
    pub(crate) async fn read(
        settings: &PeerSettings,
        address: &HostPort,
        expected: Option<NodeId>,
    ) -> Result<Self, Failure> {
        let read = visit(settings, address, |mut connection| async move {
            let mut view = Self {
                id: expected,
                features: connection.describe_features().await?,
                ..Self::default()
            };
            view.read_parts(&mut connection, address).await?;
            Ok(view)
        });
        match tokio::time::timeout(settings.request_timeout, read).await {
            Ok(read) => read.map_err(|unusable| FailureKind::Unreachable.with(unusable.text)),
            Err(_) => Err(FailureKind::Unreachable.with("no response in time")),
        }
    }

    async fn read_parts(
        &mut self,
        connection: &mut Connection,
        address: &HostPort,
    ) -> Result<(), PeerError> {
        match connection.describe_cluster().await? {
            Ok(cluster) => {
                let found = cluster.controllers.iter().find(|(_, it)| *it == address);
                self.id = self.id.or_else(|| found.map(|(id, _)| *id));
                self.cluster_id = Some(cluster.id);
                self.registered = cluster.controllers;
            }
            Err(code) => self.note_denial(code, "ALTER"),
        }
        let mut quorum = connection.describe_quorum().await?;
        self.note_denial(quorum.error.code(), "DESCRIBE");
        if let Some(own) = quorum.own.take() {
            self.add_own(*own);
        } else {
            self.read_leader(connection).await?;
        }
        if self.voters.is_empty() || self.settings.is_none() {
            self.read_settings(connection).await?;
        }
        if quorum.error == RaftError::None {
            self.add_replication(quorum, address);
        }
        Ok(())
    }

    fn add_own(&mut self, own: OwnView) {
        self.id = Some(own.key.id);
        self.cluster_id = Some(own.cluster_id.clone());
        self.hint = Some(own.hint.clone());
        self.voters.clone_from(&own.voters);
        if !own.report.settings.is_empty() {
            self.settings = Some(own.report.settings.clone());
        }
        self.own = Some(own);
    }

    /// The address and the view of a leader whose response has come through `broker`.
    pub(crate) fn forwarded(
        mut quorum: DescribeQuorumResponse,
        broker: &HostPort,
    ) -> Option<(HostPort, Self)> {
        let id = quorum
            .hint
            .leader
            .filter(|_| quorum.error == RaftError::None)?;
        let mut view = Self::default();
        if let Some(own) = quorum.own.take() {
            view.add_own(*own);
        }
        view.add_replication(quorum, broker);
        let own = view.targets().into_iter().find(|it| it.1 == Some(id));
        Some((own.map_or_else(|| broker.clone(), |it| it.0), view))
    }

    async fn read_leader(&mut self, connection: &mut Connection) -> Result<(), PeerError> {
        let response = connection.fetch_in(0).await?;
        match response.error {
            RaftError::Top(code) => self.note_denial(code, "CLUSTER_ACTION"),
            _ => self.hint = Some(response.hint),
        }
        Ok(())
    }

    async fn read_settings(&mut self, connection: &mut Connection) -> Result<(), PeerError> {
        let id = self.id.unwrap_or(NodeId(0));
        let keys = Vec::from_iter(compared_keys().chain([VOTERS, SERVERS, LISTENERS]));
        let settings = match connection.describe_settings(id, &keys).await? {
            Ok(settings) => settings,
            Err(code) => {
                self.note_denial(code, "DESCRIBE_CONFIGS");
                return Ok(());
            }
        };
        self.id = Some(settings.node);
        self.settings = Some(settings.values.clone());
        let list = |key: &str| -> Vec<String> {
            let entries = settings.values.get(key).map_or("", |it| it).split(',');
            entries.map(|it| it.trim().to_owned()).collect()
        };
        // The settings have addresses of the first listener, and this may be another one.
        let are_usable = list(LISTENERS).len() == 1;
        if are_usable {
            self.servers = voters::parse_servers(&list(SERVERS)).unwrap_or_default();
        }
        if self.level(KRAFT_VERSION) == 0 && self.voters.is_empty() {
            let configured = voters::parse(&list(VOTERS)).unwrap_or_default();
            let configured = configured.into_iter().map(|(id, address)| VoterView {
                key: without_directory(id),
                endpoint: are_usable.then_some((address.host, address.port)),
                silent_ms: None,
            });
            self.voters = configured.collect();
        }
        Ok(())
    }

    /// Adds the response of a leader at `address`.
    fn add_replication(&mut self, quorum: DescribeQuorumResponse, address: &HostPort) {
        if self.own.is_none() {
            // The leader's own endpoint shows which listener this is.
            let own = self.hint.as_ref().and_then(|it| it.endpoint.as_ref());
            let own = own.map_or_else(|| address.clone(), address_of);
            let all = || quorum.nodes.iter().flat_map(|node| &node.endpoints);
            let listener = all().find(|(_, host, port)| (host, *port) == (&own.host, own.port));
            // Static voters have only the first listener.
            let has_one = self.hint.is_none() || self.voters.iter().any(|it| it.endpoint.is_some());
            let listener = listener.or_else(|| all().next().filter(|_| has_one));
            let endpoint_of = |key| {
                let (wanted, ..) = listener?;
                let node = quorum.nodes.iter().find(|node| node.key == key)?;
                let (_, host, port) = node.endpoints.iter().find(|it| it.0 == *wanted)?;
                Some((host.clone(), *port))
            };
            let voters = quorum.voters.iter().map(|voter| VoterView {
                key: voter.key,
                endpoint: endpoint_of(voter.key),
                silent_ms: None,
            });
            self.voters = voters.collect();
            self.id = quorum.hint.leader;
            self.hint = Some(quorum.hint.clone());
        }
        self.replication = Some(quorum);
    }

    fn note_denial(&mut self, code: ErrorCode, operation: &'static str) {
        if code == ErrorCode::ClusterAuthorizationFailed {
            self.denied.push(operation);
        }
    }

    /// The controllers that it names.
    pub(crate) fn targets(&self) -> Vec<Target> {
        let voters = self.voters.iter().map(|it| (&it.endpoint, Some(it.key.id)));
        let leader = self.hint.iter().map(|it| (&it.endpoint, it.leader));
        let named = voters.chain(leader);
        let named = named.filter_map(|(it, id)| Some((address_of(it.as_ref()?), id)));
        let registered = self.registered.iter();
        let registered = registered.map(|(id, it)| (it.clone(), Some(*id)));
        let servers = self.servers.iter().filter(|_| self.voters.is_empty());
        let servers = servers.map(|it| (it.clone(), None));
        named.chain(registered).chain(servers).collect()
    }

    /// Only kraftd adds its own view to DescribeQuorum, which needs a permission.
    pub(crate) fn implementation(&self) -> Option<&'static str> {
        match self.own {
            Some(_) => Some("kraftd"),
            None => (!self.denied.contains(&"DESCRIBE")).then_some("Java"),
        }
    }

    /// The finalized level of a feature.
    pub(crate) fn level(&self, feature: &str) -> i16 {
        self.features.levels.get(feature).copied().unwrap_or(0)
    }

    pub(crate) fn epoch(&self) -> Option<i32> {
        self.hint.as_ref().map(|hint| hint.epoch.0)
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.hint.as_ref()?.leader
    }

    /// Java reports it only as the leader.
    pub(crate) fn high_watermark(&self) -> Option<i64> {
        let own = self.own.as_ref().map(|it| it.high_watermark);
        let reported = own.or_else(|| self.replication.as_ref().map(|it| it.high_watermark));
        reported.filter(|it| *it >= 0)
    }
}

fn without_directory(id: NodeId) -> ReplicaKey {
    let directory = Uuid::nil();
    ReplicaKey { id, directory }
}
