//! What one controller has reported about itself and the quorum. A field stays empty if the
//! controller has denied the request for it, or if it is a Java controller that does not report the
//! field.

use std::collections::BTreeMap;

use kraftd_common::reason::{FailedCall, Permission, Reason};
use kraftd_core::raft::{
    DescribeQuorumResponse, LeaderHint, LocalStatus, RaftError, VoterView, endpoint_address,
};
use kraftd_core::types::{ErrorCode, HostPort, NodeId};

use super::settings::ControllerSettings;

/// The result of querying the controller at one address.
#[derive(Clone, Debug)]
pub struct Answer {
    pub address: HostPort,
    pub route: AnswerRoute,
    pub view: Result<VoterFacts, Reason>,
    /// How long ago this node saw the controller come back after an outage or restart; see
    /// [`super::node::VoterQueryResult::since_return_ms`]. Always `None` in a CLI command.
    pub since_return_ms: Option<u64>,
}

/// How this process has found or reached a controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnswerRoute {
    /// The user has named the address.
    UserGiven,
    /// Another controller has named the address.
    Advertised,
    /// A broker has forwarded the request to the leader.
    Forwarded,
    /// A running node queries this voter periodically.
    PeriodicQuery(NodeId),
}

impl Answer {
    /// The failed network call, if the query has failed for that reason. Other errors, such as a
    /// denied request, do not indicate that the controller is down.
    pub const fn failure(&self) -> Option<&FailedCall> {
        match &self.view {
            Err(Reason::Failed(call)) => Some(call),
            _ => None,
        }
    }
}

/// A controller address to query, with the node id that is expected there if it is known.
pub type ControllerTarget = (HostPort, Option<NodeId>);

/// The software that a controller runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Implementation {
    Kraftd,
    Java,
}

impl Implementation {
    /// The implementation's name in tables and JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Kraftd => "kraftd",
            Self::Java => "Java",
        }
    }
}

/// What one controller has reported about itself and the quorum.
#[derive(Clone, Debug, Default)]
pub struct VoterFacts {
    pub id: Option<NodeId>,
    pub cluster_id: Option<String>,
    /// The finalized level of each feature.
    pub feature_levels: BTreeMap<String, i16>,
    /// The epoch and the leader that the controller knows.
    pub leader_hint: Option<LeaderHint>,
    /// The voter set that the controller knows. Empty if it has not reported one.
    pub voters: Vec<VoterView>,
    /// The addresses of the registered controllers.
    pub registered_controllers: BTreeMap<NodeId, HostPort>,
    /// The controller's bootstrap servers.
    pub bootstrap_servers: Vec<HostPort>,
    pub settings: Option<ControllerSettings>,
    /// The DescribeQuorum response with the progress of all replicas. Only the leader has one.
    pub leader_response: Option<DescribeQuorumResponse>,
    /// The status that a kraftd controller reports about itself. `None` for a Java controller.
    pub local_status: Option<LocalStatus>,
    /// The ACL operations on the cluster that the controller has denied to this principal.
    pub denied_operations: Vec<&'static str>,
}

pub fn address_of(endpoint: &(String, u16)) -> HostPort {
    let (host, port) = endpoint.clone();
    HostPort { host, port }
}

impl VoterFacts {
    /// Adds the status that a kraftd controller has reported about itself.
    pub fn add_local_status(&mut self, status: LocalStatus) {
        self.id = Some(status.key.id);
        self.cluster_id = Some(status.cluster_id.clone());
        self.leader_hint = Some(status.hint.clone());
        self.voters.clone_from(&status.voters);
        if !status.report.settings.is_empty() {
            self.settings = Some(status.report.settings.clone());
        }
        self.local_status = Some(status);
    }

    /// Adds a response to DescribeQuorum from the controller at `address`.
    pub fn add_response(&mut self, mut response: DescribeQuorumResponse, address: &HostPort) {
        if let Some(status) = response.local_status.take() {
            self.add_local_status(*status);
        }
        if response.error == RaftError::None {
            self.add_leader_response(response, address);
        }
    }

    /// Builds the leader's [`Answer`] from a DescribeQuorum response that the broker at
    /// `broker_address` has forwarded. `None` if the response has an error or names no leader.
    pub fn answer_from_forwarded(
        response: DescribeQuorumResponse,
        broker_address: &HostPort,
    ) -> Option<Answer> {
        if response.error != RaftError::None {
            return None;
        }
        let leader = response.hint.leader?;

        let mut view = Self::default();
        view.add_response(response, broker_address);
        let leader_target = view
            .known_controller_addresses()
            .into_iter()
            .find(|(_, id)| *id == Some(leader));
        Some(Answer {
            address: leader_target.map_or_else(|| broker_address.clone(), |(address, _)| address),
            route: AnswerRoute::Forwarded,
            view: Ok(view),
            since_return_ms: None,
        })
    }

    /// Adds a successful DescribeQuorum response, which only the leader gives. `address` is where
    /// the request was sent.
    fn add_leader_response(&mut self, quorum: DescribeQuorumResponse, address: &HostPort) {
        // For a kraftd controller, `add_local_status` has already set these fields.
        if self.local_status.is_none() {
            self.voters = self.voters_in(&quorum, address);
            self.id = quorum.hint.leader;
            self.leader_hint = Some(quorum.hint.clone());
        }
        self.leader_response = Some(quorum);
    }

    /// The voters in the response of the leader at `address`, with their endpoints on the listener
    /// that this process uses.
    fn voters_in(&self, quorum: &DescribeQuorumResponse, address: &HostPort) -> Vec<VoterView> {
        // Find the listener by looking for the endpoint that matches the leader's address.
        let leader_endpoint = self
            .leader_hint
            .as_ref()
            .and_then(|hint| hint.endpoint.as_ref());
        let leader_address = leader_endpoint.map_or_else(|| address.clone(), address_of);
        let endpoints = || quorum.nodes.iter().flat_map(|node| &node.endpoints);
        let mut listener = endpoints().find(|it| endpoint_address(it) == leader_address);

        // If no endpoint matches, the first listener may serve as a fallback, because a static
        // voter set has endpoints only for the first listener.
        let may_use_first_listener =
            self.leader_hint.is_none() || self.voters.iter().any(|voter| voter.endpoint.is_some());
        if listener.is_none() && may_use_first_listener {
            listener = endpoints().next();
        }

        let endpoint_of = |key| {
            let (listener_name, ..) = listener?;
            let node = quorum.nodes.iter().find(|node| node.key == key)?;
            let (_, host, port) = node
                .endpoints
                .iter()
                .find(|(name, ..)| name == listener_name)?;
            Some((host.clone(), *port))
        };
        let voters = quorum.voters.iter().map(|voter| VoterView {
            key: voter.key,
            endpoint: endpoint_of(voter.key),
            silent_ms: None,
        });
        voters.collect()
    }

    pub fn note_denial(&mut self, code: ErrorCode, operation: &'static str) {
        if code == ErrorCode::ClusterAuthorizationFailed
            && !self.denied_operations.contains(&operation)
        {
            self.denied_operations.push(operation);
        }
    }

    /// The addresses of all controllers that this controller has reported: the voters, the leader
    /// and the registered controllers. Its bootstrap servers are included only if it knows no
    /// voters.
    pub fn known_controller_addresses(&self) -> Vec<ControllerTarget> {
        let voters = self
            .voters
            .iter()
            .map(|voter| (&voter.endpoint, Some(voter.key.id)));
        let leader = self
            .leader_hint
            .iter()
            .map(|hint| (&hint.endpoint, hint.leader));
        let mut targets: Vec<ControllerTarget> = voters
            .chain(leader)
            .filter_map(|(endpoint, id)| Some((address_of(endpoint.as_ref()?), id)))
            .collect();

        let registered_controllers = self.registered_controllers.iter();
        targets.extend(registered_controllers.map(|(id, address)| (address.clone(), Some(*id))));

        if self.voters.is_empty() {
            targets.extend(
                self.bootstrap_servers
                    .iter()
                    .map(|address| (address.clone(), None)),
            );
        }
        targets
    }

    /// The software that the controller runs. kraftd is recognized by the status that it adds to a
    /// DescribeQuorum response, so the result is `None` if that request was denied.
    pub fn implementation(&self) -> Option<Implementation> {
        if self.local_status.is_some() {
            Some(Implementation::Kraftd)
        } else if self.denied_operations.contains(&"DESCRIBE") {
            None
        } else {
            Some(Implementation::Java)
        }
    }

    /// Why the controller's disk usage or the digest of its topic ids is unknown. `None` if both
    /// are known.
    pub(super) fn why_storage_unknown(&self) -> Option<Reason> {
        let report = match &self.local_status {
            Some(status) if !status.report.settings.is_empty() => &status.report,
            _ => return Some(Reason::Unsupported),
        };
        let is_incomplete = report.volume.is_none() || report.topics.is_none();
        is_incomplete.then_some(Reason::Unanswered)
    }

    /// Why the controller's configs are unknown. `None` if they are known.
    pub(super) fn why_settings_unknown(&self) -> Option<Reason> {
        if self.settings.is_some() {
            None
        } else if self.denied_operations.contains(&"DESCRIBE_CONFIGS") {
            Some(Reason::Denied(Permission::DescribeConfigs))
        } else {
            Some(Reason::Unanswered)
        }
    }

    /// The finalized level of a feature.
    pub fn feature_level(&self, feature: &str) -> i16 {
        self.feature_levels.get(feature).copied().unwrap_or(0)
    }

    pub fn epoch(&self) -> Option<i32> {
        self.leader_hint.as_ref().map(|hint| hint.epoch.0)
    }

    pub fn leader(&self) -> Option<NodeId> {
        self.leader_hint.as_ref()?.leader
    }

    /// The controller's high watermark. A Java controller reports it only while it leads.
    pub fn high_watermark(&self) -> Option<i64> {
        let high_watermark = match &self.local_status {
            Some(status) => status.high_watermark,
            None => self.leader_response.as_ref()?.high_watermark,
        };
        (high_watermark >= 0).then_some(high_watermark)
    }
}
