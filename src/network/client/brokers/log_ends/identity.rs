//! Checks which broker answers on a connection.
//!
//! No query names its broker, and addresses move: two pods can exchange theirs. A replica would
//! then be judged by the log of another one.

use bytes::BytesMut;
use kraftd_core::types::cleanup::{BROKER_KEYS, Cleanup};
use kraftd_core::types::log_end::{QueryFailure, Responder};
use kraftd_core::types::{ErrorCode, NodeId};

use crate::client::peer::connection::Connection;
use crate::client::peer::errors::PeerError;
use crate::wire::raft::client_requests as apis;
use crate::wire::raft::client_responses::{self as responses, Garbage};
use crate::wire::shapes;

/// A connection on which a broker has proven its id.
pub(in crate::client) struct Identified {
    pub(in crate::client) connection: Connection,
    broker: NodeId,
    /// The broker's default cleanup configs, once they were requested.
    defaults: Option<Cleanup>,
}

impl Identified {
    /// Wraps a connection without a proof of the broker's id, for queries on which no election
    /// depends.
    pub(in crate::client) const fn assumed(connection: Connection, broker: NodeId) -> Self {
        Self {
            connection,
            broker,
            defaults: None,
        }
    }

    /// Checks that the connection leads to the expected broker. A broker of Kafka 4.4 checks its id
    /// in ApiVersions. An older one describes its configs only for its own id, which needs a
    /// permission. The inner error says why there is no proof.
    pub(in crate::client) async fn check(
        mut connection: Connection,
        cluster_id: &str,
        broker: NodeId,
    ) -> Result<Result<Self, QueryFailure>, PeerError> {
        let failed = |api, code| Garbage(format!("{api} failed with {code}"));
        let (responder, defaults) = if connection.supports(apis::IDENTIFY) {
            match identify(&mut connection, cluster_id, broker).await? {
                ErrorCode::None => (Responder::Broker(broker), None),
                ErrorCode::RebootstrapRequired => (Responder::Other, None),
                code => return Err(failed("ApiVersions", code).into()),
            }
        } else {
            match describe(&mut connection, broker).await? {
                Ok((id, cleanup)) => (Responder::Broker(id), Some(cleanup)),
                Err(ErrorCode::ClusterAuthorizationFailed) => (Responder::Unproven, None),
                Err(code) => return Err(failed("DescribeConfigs", code).into()),
            }
        };

        Ok(responder.check(broker).map(|()| Self {
            connection,
            broker,
            defaults,
        }))
    }

    /// The broker's cleanup configs for topics without their own. They are unknown without
    /// DESCRIBE_CONFIGS.
    pub(super) async fn defaults(&mut self) -> Result<Cleanup, PeerError> {
        if let Some(known) = self.defaults {
            return Ok(known);
        }
        let described = describe(&mut self.connection, self.broker).await?;
        let cleanup = described.map(|(_, cleanup)| cleanup).unwrap_or_default();
        Ok(*self.defaults.insert(cleanup))
    }
}

async fn identify(
    connection: &mut Connection,
    cluster_id: &str,
    broker: NodeId,
) -> Result<ErrorCode, PeerError> {
    let body = |version, out: &mut BytesMut| apis::identify(cluster_id, broker.0, version, out);
    let (version, body) = connection.send(apis::IDENTIFY, body).await?;
    let response: kafka_protocol::messages::ApiVersionsResponse =
        responses::read(&shapes::API_VERSIONS_RESPONSE, version, body)?;
    Ok(ErrorCode::of(response.error_code))
}

/// Describes the broker's configs. Returns its true id and its default cleanup configs.
async fn describe(
    connection: &mut Connection,
    broker: NodeId,
) -> Result<Result<(NodeId, Cleanup), ErrorCode>, PeerError> {
    let described = connection.describe_settings(broker, &BROKER_KEYS).await?;
    Ok(described.map(|settings| {
        let value = |key: &str| settings.values.get(key).map(String::as_str);
        (settings.node, Cleanup::of_broker(value))
    }))
}
