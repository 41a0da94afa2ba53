//! What one controller has told of itself and of the quorum. A part that it has denied, or that
//! Java does not report, stays empty.

use std::collections::BTreeMap;

use kraftd_common::reason::{FailedCall, Reason, Right};
use kraftd_core::raft::{DescribeQuorumResponse, LeaderHint, LocalStatus, RaftError, VoterView};
use kraftd_core::types::{ErrorCode, HostPort, NodeId};

use super::settings::ControllerSettings;

/// The result for one address.
#[derive(Clone, Debug)]
pub struct Answer {
    pub address: HostPort,
    pub way: Way,
    pub view: Result<VoterFacts, Reason>,
    /// See [`super::node::Heard::returned_ms`]. A command has not watched the controller.
    pub returned_ms: Option<u64>,
}

/// How this process has come to an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// The user has named the address.
    Given,
    /// Another controller has named the address.
    Advertised,
    /// A broker has passed the request on to the leader.
    Forwarded,
    /// A running node keeps asking this voter.
    Watched(NodeId),
}

impl Answer {
    /// Other reasons for a missing view say nothing about the node.
    pub const fn failure(&self) -> Option<&FailedCall> {
        match &self.view {
            Err(Reason::Failed(call)) => Some(call),
            _ => None,
        }
    }
}

/// An address, and the node that is expected there.
pub type Target = (HostPort, Option<NodeId>);

#[derive(Clone, Debug, Default)]
pub struct VoterFacts {
    pub id: Option<NodeId>,
    pub cluster_id: Option<String>,
    /// The finalized features.
    pub levels: BTreeMap<String, i16>,
    /// Its epoch and leader.
    pub hint: Option<LeaderHint>,
    /// Its voter set; empty if unknown.
    pub voters: Vec<VoterView>,
    pub registered: BTreeMap<NodeId, HostPort>,
    /// Its bootstrap servers.
    pub servers: Vec<HostPort>,
    pub settings: Option<ControllerSettings>,
    /// Only of a leader.
    pub replication: Option<DescribeQuorumResponse>,
    /// Only of kraftd.
    pub own: Option<LocalStatus>,
    /// The operations on the cluster that it denied.
    pub denied: Vec<&'static str>,
}

pub fn address_of(endpoint: &(String, u16)) -> HostPort {
    let (host, port) = endpoint.clone();
    HostPort { host, port }
}

impl VoterFacts {
    pub fn add_own(&mut self, own: LocalStatus) {
        self.id = Some(own.key.id);
        self.cluster_id = Some(own.cluster_id.clone());
        self.hint = Some(own.hint.clone());
        self.voters.clone_from(&own.voters);
        if !own.report.settings.is_empty() {
            self.settings = Some(own.report.settings.clone());
        }
        self.own = Some(own);
    }

    /// Adds a response to DescribeQuorum from the controller at `address`.
    pub fn add_response(&mut self, mut response: DescribeQuorumResponse, address: &HostPort) {
        if let Some(own) = response.local_status.take() {
            self.add_own(*own);
        }
        if response.error == RaftError::None {
            self.add_replication(response, address);
        }
    }

    /// The answer of a leader whose response has come through `broker`.
    pub fn forwarded(response: DescribeQuorumResponse, broker: &HostPort) -> Option<Answer> {
        let leader = response
            .hint
            .leader
            .filter(|_| response.error == RaftError::None)?;
        let mut view = Self::default();
        view.add_response(response, broker);
        let own = view
            .targets()
            .into_iter()
            .find(|(_, id)| *id == Some(leader));
        Some(Answer {
            address: own.map_or_else(|| broker.clone(), |(address, _)| address),
            way: Way::Forwarded,
            view: Ok(view),
            returned_ms: None,
        })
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

    pub fn note_denial(&mut self, code: ErrorCode, operation: &'static str) {
        if code == ErrorCode::ClusterAuthorizationFailed && !self.denied.contains(&operation) {
            self.denied.push(operation);
        }
    }

    /// The controllers that it names.
    pub fn targets(&self) -> Vec<Target> {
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
    pub fn implementation(&self) -> Option<&'static str> {
        match self.own {
            Some(_) => Some("kraftd"),
            None => (!self.denied.contains(&"DESCRIBE")).then_some("Java"),
        }
    }

    pub(super) fn storage_gap(&self) -> Option<Reason> {
        match self
            .own
            .as_ref()
            .map(|own| &own.report)
            .filter(|report| !report.settings.is_empty())
        {
            Some(report) => report
                .volume
                .and(report.topics)
                .is_none()
                .then_some(Reason::Unanswered),
            None => Some(Reason::Unsupported),
        }
    }

    pub(super) fn settings_gap(&self) -> Option<Reason> {
        self.settings
            .is_none()
            .then(|| match self.denied.contains(&"DESCRIBE_CONFIGS") {
                true => Reason::Denied(Right::DescribeConfigs),
                false => Reason::Unanswered,
            })
    }

    /// The finalized level of a feature.
    pub fn level(&self, feature: &str) -> i16 {
        self.levels.get(feature).copied().unwrap_or(0)
    }

    pub fn epoch(&self) -> Option<i32> {
        self.hint.as_ref().map(|hint| hint.epoch.0)
    }

    pub fn leader(&self) -> Option<NodeId> {
        self.hint.as_ref()?.leader
    }

    /// Java reports it only as the leader.
    pub fn high_watermark(&self) -> Option<i64> {
        let own = self.own.as_ref().map(|it| it.high_watermark);
        let reported = own.or_else(|| self.replication.as_ref().map(|it| it.high_watermark));
        reported.filter(|it| *it >= 0)
    }
}
