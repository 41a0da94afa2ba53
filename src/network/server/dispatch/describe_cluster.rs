//! DescribeCluster (60): the registered controllers, for clients that bootstrap from controllers
//! (KIP-919). Every controller answers it, leader or not.

use std::time::Duration;

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::controller::security::authorize::{Audit, Operation, Resource};
use kraftd_core::types::{ApiError, ErrorCode, NodeId, Offset};
use tokio::time::{sleep, timeout};

use super::permissions;
use crate::client::TOOLS_ID;
use crate::server::core::{Core, PublishedState};
use crate::wire::call::RequestMeta;

/// EndpointType of brokers and of controllers.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;
/// Controllers register themselves since metadata.version 3.7-IV0.
const REGISTRATIONS_SINCE: i16 = 15;
/// The operations on a cluster.
const CLUSTER_OPERATIONS: [Operation; 7] = [
    Operation::Create,
    Operation::Alter,
    Operation::Describe,
    Operation::ClusterAction,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
    Operation::IdempotentWrite,
];

/// How long an election may take with default timeouts, including one split vote.
const ELECTION_MAX: Duration = Duration::from_secs(3);
const ELECTION_POLL: Duration = Duration::from_millis(10);

/// Waits for the leader of an election that is under way. After a response without a leader, Java's
/// admin client sends nothing for `metadata.max.age.ms`. kraftd's tools want the present state.
pub(super) async fn await_election(
    request: &DescribeClusterRequest,
    meta: &RequestMeta<'_>,
    core: &dyn Core,
) {
    let lacks_leader = || {
        let published = core.published();
        let listed = controllers(&published, &meta.listener);
        // Without metadata or registrations, the response is an error.
        let level = published.image.features().metadata_version();
        let has_registrations = level.is_some_and(|level| level.level() >= REGISTRATIONS_SINCE);
        let is_leader =
            |node: &DescribeClusterBroker| Some(NodeId(node.broker_id.0)) == published.leader;
        has_registrations && !listed.iter().any(is_leader)
    };

    let is_own_tool = &*meta.context.client_id == TOOLS_ID;
    if request.endpoint_type == CONTROLLERS && !is_own_tool && lacks_leader() {
        let elected = async {
            while lacks_leader() && core.since_leader_change() < ELECTION_MAX {
                sleep(ELECTION_POLL).await;
            }
        };
        // Leaders may keep changing.
        let _ = timeout(ELECTION_MAX, elected).await;
    }
}

/// Builds the response to DescribeCluster.
///
/// # Errors
/// The cluster does not register controllers yet, or this node has no metadata yet. Java reports
/// the latter as a missing metadata.version, on which its clients give up; they retry after the
/// code used here.
pub(crate) fn respond(
    request: &DescribeClusterRequest,
    meta: &RequestMeta<'_>,
    published: &PublishedState,
) -> Result<DescribeClusterResponse, ApiError> {
    let unsupported = |text: &str| Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
    match published.image.features().metadata_version() {
        None if published.end == Offset::ZERO => {
            let text = "This controller has not read the cluster's metadata yet.";
            return Err(ApiError::new(ErrorCode::LeaderNotAvailable, text));
        }
        None => {
            return unsupported(
                "There is no finalized MetadataVersion, so direct-to-controller communication is \
                 not supported.",
            );
        }
        Some(level) if level.level() < REGISTRATIONS_SINCE => {
            return unsupported(
                "Direct-to-controller communication is not supported with the current \
                 MetadataVersion.",
            );
        }
        Some(_) => {}
    }

    permissions::check_cluster(Operation::Alter, meta, published)?;

    let rejected = |code: ErrorCode, text: String| {
        // Version 0 has neither code.
        let code = match meta.version {
            0 => ErrorCode::InvalidRequest,
            _ => code,
        };
        Ok(DescribeClusterResponse::default()
            .with_error_code(code.code())
            .with_error_message(Some(StrBytes::from_string(text))))
    };
    match request.endpoint_type {
        CONTROLLERS => {}
        BROKERS => {
            let text = "The request was sent to an endpoint of type CONTROLLER, but we wanted an \
                        endpoint of type BROKER";
            return rejected(ErrorCode::MismatchedEndpointType, text.to_owned());
        }
        other => {
            let text = format!("Unsupported endpoint type {other}");
            return rejected(ErrorCode::UnsupportedEndpointType, text);
        }
    }

    let controllers = controllers(published, &meta.listener);
    let leader = published.leader.unwrap_or(NodeId::NONE).0;
    let is_listed = controllers.iter().any(|node| node.broker_id.0 == leader);
    let leader = if is_listed { leader } else { NodeId::NONE.0 };
    let mut response = DescribeClusterResponse::default()
        .with_endpoint_type(CONTROLLERS)
        .with_cluster_id(StrBytes::from_string(meta.settings.cluster_id.clone()))
        .with_controller_id(BrokerId(leader))
        .with_brokers(controllers);
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = allowed_operations(meta, published);
    }
    Ok(response)
}

/// The operations on the cluster that the requester may do, one bit each; none without DESCRIBE.
fn allowed_operations(meta: &RequestMeta<'_>, published: &PublishedState) -> i32 {
    let allows = |operation, audit| {
        permissions::allows((operation, Resource::Cluster), meta, published, audit)
    };
    if !allows(Operation::Describe, Audit::AllowedAndDenied) {
        return 0;
    }
    let operations = CLUSTER_OPERATIONS.into_iter();
    operations
        .filter(|operation| allows(*operation, Audit::Nothing))
        .fold(0, |bits, operation| bits | 1 << operation.code())
}

/// The registered controllers with an endpoint of this listener, by id.
fn controllers(published: &PublishedState, listener: &str) -> Vec<DescribeClusterBroker> {
    let controllers = published.image.controllers().values();
    let described = controllers.filter_map(|controller| {
        let mut endpoints = controller.endpoints.iter();
        let endpoint = endpoints.find(|endpoint| endpoint.name == listener)?;
        Some(
            DescribeClusterBroker::default()
                .with_broker_id(BrokerId(controller.id.0))
                .with_host(StrBytes::from_string(endpoint.host.clone()))
                .with_port(i32::from(endpoint.port)),
        )
    });
    described.collect()
}
