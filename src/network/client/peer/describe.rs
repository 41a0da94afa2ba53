//! Requests that read the state of a controller. Each fails with a [`PeerError`] if there is no
//! valid response; an inner error is the controller's rejection.

use std::collections::BTreeMap;

use bytes::BytesMut;
use kafka_protocol::messages as m;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::protocol::StrBytes;
use kraftd_core::node::PeerAnswer;
use kraftd_core::raft::{
    CallFault, DescribeQuorumResponse, FetchRequest, FetchResponse, LocalStatus, PeerRequest,
    RaftError, Request, Response,
};
use kraftd_core::types::{Epoch, ErrorCode, NodeId};

use super::connection::Connection;
use super::errors::{PeerError, wrong_api_error};
use crate::wire::raft::client_requests as apis;
use crate::wire::raft::client_responses::{self as responses};
use crate::wire::shapes;
use kraftd_config::HostPort;

/// The EndpointType of brokers and of controllers (KIP-919).
const BROKER_ENDPOINT_TYPE: i8 = 1;
const CONTROLLER_ENDPOINT_TYPE: i8 = 2;
/// ResourceType of the configuration of a node.
const BROKER_RESOURCE: i8 = 4;

/// The response to DescribeCluster.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub id: String,
    /// The id of the leader. It is known only if the leader is registered.
    pub leader: Option<NodeId>,
    /// The registered controllers, on the listener of the connection.
    pub controllers: BTreeMap<NodeId, HostPort>,
    pub racks: BTreeMap<NodeId, String>,
}

impl Cluster {
    pub(in crate::client) fn of(response: &m::DescribeClusterResponse) -> Result<Self, ErrorCode> {
        if response.error_code != 0 {
            return Err(ErrorCode::of(response.error_code));
        }

        let controllers = response.brokers.iter().filter_map(|node| {
            let (host, port) = responses::endpoint(&node.host, node.port)?;
            Some((NodeId(node.broker_id.0), HostPort { host, port }))
        });
        let nodes = response.brokers.iter();
        let racks = nodes
            .filter_map(|node| Some((NodeId(node.broker_id.0), node.rack.as_ref()?.to_string())));

        Ok(Self {
            racks: racks.collect(),
            id: response.cluster_id.to_string(),
            leader: Some(NodeId(response.controller_id.0)).filter(|id| id.0 >= 0),
            controllers: controllers.collect(),
        })
    }
}

/// The response to ApiVersions.
#[derive(Clone, Debug, Default)]
pub struct Features {
    /// The finalized levels.
    pub levels: BTreeMap<String, i16>,
    /// The epoch of the finalized features. A broker reports the last offset of its metadata here.
    pub epoch: i64,
}

/// The response to DescribeConfigs.
#[derive(Clone, Debug)]
pub struct Settings {
    pub node: NodeId,
    pub values: BTreeMap<String, String>,
}

impl Connection {
    /// Sends DescribeQuorum, which needs DESCRIBE on the cluster. Only the leader responds without
    /// an error; every kraftd node adds its local status.
    pub async fn describe_quorum(&mut self) -> Result<DescribeQuorumResponse, PeerError> {
        match self.request(Request::DescribeLocalStatus).await? {
            PeerAnswer::Raft(Response::DescribeQuorum(response)) => Ok(response),
            _ => Err(wrong_api_error()),
        }
    }

    /// Asks a controller in any state for kraftd's local status. `None` for the Java controller,
    /// and for a node that rejects the query. Needs CLUSTER_ACTION, which every node has.
    pub async fn query_status(
        &mut self,
        cluster_id: &str,
    ) -> Result<Option<Box<LocalStatus>>, PeerError> {
        let query = Request::status_query_in_epoch_0(Some(cluster_id.to_owned()), None);

        match self.request(query).await {
            Ok(PeerAnswer::Raft(Response::Vote(response))) => Ok(response.local_status),
            Ok(_) => Err(wrong_api_error()),
            // The query is a pre-vote, which Kafka 3.9 lacks.
            Err(error) if error.fault == CallFault::Unsupported => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Asks a controller of any release for its epoch and its log start offset. A controller of
    /// another cluster responds with an error. Needs CLUSTER_ACTION.
    pub async fn query_log_start(&mut self, cluster_id: &str) -> Result<FetchResponse, PeerError> {
        self.fetch(Request::fetch_in_epoch_0(Some(cluster_id.to_owned())))
            .await
    }

    /// Sends a Fetch without a replica id and without a wait. Every node responds with its epoch
    /// and leader, and with an error unless it leads in `epoch`; none leads in 0. Needs
    /// CLUSTER_ACTION.
    pub async fn fetch_in(&mut self, epoch: i32) -> Result<FetchResponse, PeerError> {
        let fetch = FetchRequest::without_replica(None, Epoch(epoch));
        self.fetch(Request::Fetch(fetch)).await
    }

    async fn fetch(&mut self, fetch: Request) -> Result<FetchResponse, PeerError> {
        match self.request(fetch).await? {
            PeerAnswer::Raft(Response::Fetch(response)) => Ok(response),
            _ => Err(wrong_api_error()),
        }
    }

    /// Checks that the other side is `node`, and the current leader. The first Fetch learns the
    /// leader and its epoch; the second, in that epoch, succeeds only at the leader.
    pub(super) async fn verify_leader(&mut self, node: NodeId) -> Result<bool, PeerError> {
        let hint = self.fetch_in(0).await?.hint;
        let is_named = hint.leader == Some(node);
        Ok(is_named && self.fetch_in(hint.epoch.0).await?.error == RaftError::None)
    }

    /// Sends DescribeCluster. A controller requires ALTER on the cluster, and lists the
    /// controllers. A broker lists the active brokers instead.
    pub async fn describe_cluster(&mut self) -> Result<Result<Cluster, ErrorCode>, PeerError> {
        let kind = if self.is_controller() {
            CONTROLLER_ENDPOINT_TYPE
        } else {
            BROKER_ENDPOINT_TYPE
        };
        let request = m::DescribeClusterRequest::default().with_endpoint_type(kind);
        let shape = &shapes::DESCRIBE_CLUSTER_RESPONSE;
        let response: m::DescribeClusterResponse =
            self.call(apis::DESCRIBE_CLUSTER, &request, shape).await?;
        Ok(Cluster::of(&response))
    }

    /// Reads the finalized features with ApiVersions, which needs no permission.
    pub async fn describe_features(&mut self) -> Result<Features, PeerError> {
        let body = |version, out: &mut BytesMut| apis::encode(&PeerRequest::Versions, version, out);
        let (version, body) = self.send(apis::API_VERSIONS, body).await?;
        let response: kafka_protocol::messages::ApiVersionsResponse =
            responses::read(&shapes::API_VERSIONS_RESPONSE, version, body)?;
        let levels = response.finalized_features.into_iter();
        Ok(Features {
            epoch: response.finalized_features_epoch,
            levels: levels
                .map(|feature| (feature.name.to_string(), feature.max_version_level))
                .collect(),
        })
    }

    /// The id of the node and its values of `keys`. Needs DESCRIBE_CONFIGS on the cluster.
    ///
    /// The request has to name the node. If `node` is wrong, the error message has the right id.
    pub async fn describe_settings(
        &mut self,
        mut node: NodeId,
        keys: &[&'static str],
    ) -> Result<Result<Settings, ErrorCode>, PeerError> {
        for _ in 0..2 {
            let keys = keys.iter().copied().map(StrBytes::from_static_str);
            let resource = DescribeConfigsResource::default()
                .with_resource_type(BROKER_RESOURCE)
                .with_resource_name(StrBytes::from_string(node.to_string()))
                .with_configuration_keys(Some(keys.collect()));
            let request = m::DescribeConfigsRequest::default().with_resources(vec![resource]);
            let shape = &shapes::DESCRIBE_CONFIGS_RESPONSE;
            let response: m::DescribeConfigsResponse =
                self.call(apis::DESCRIBE_CONFIGS, &request, shape).await?;

            let [result] = &response.results[..] else {
                break;
            };
            if result.error_code == 0 {
                let configs = result.configs.iter();
                let values = configs
                    .filter_map(|config| {
                        Some((config.name.to_string(), config.value.as_ref()?.to_string()))
                    })
                    .collect();
                return Ok(Ok(Settings { node, values }));
            }
            match result
                .error_message
                .as_deref()
                .and_then(parse_expected_broker_id)
            {
                Some(expected) => node = expected,
                None => return Ok(Err(ErrorCode::of(result.error_code))),
            }
        }
        Ok(Err(ErrorCode::InvalidRequest))
    }
}

fn parse_expected_broker_id(message: &str) -> Option<NodeId> {
    let rest = message.strip_prefix("Unexpected broker id, expected ")?;
    rest.split(' ').next()?.parse().ok().map(NodeId)
}
