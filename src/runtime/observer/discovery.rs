//! Queries the bootstrap servers for the id and the controllers of their cluster.

use tokio::task::JoinSet;

use crate::config::HostPort;
use crate::raft::CallFault;
use crate::server::PeerSettings;
use crate::server::peer::{Cluster, Connection, PeerError, visit};
use crate::types::ErrorCode;

/// How far a request came.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    /// The port is no controller's, or needs other settings.
    WrongPort,
    NoResponse,
    Rejected,
    /// The cluster is too old for the request, or the controller has no metadata yet.
    Unsupported,
    Denied,
}

/// The first valid response of any server; else the furthest attempt, and the reasons of all.
pub(super) async fn discover(
    settings: &PeerSettings,
    servers: &[HostPort],
) -> Result<Cluster, (Obstacle, String)> {
    let mut calls = JoinSet::new();
    for server in servers {
        let (settings, server) = (settings.clone(), server.clone());
        calls.spawn(async move { (visit(&settings, &server, describe).await, server) });
    }
    let (mut reasons, mut furthest) = (Vec::new(), Obstacle::WrongPort);
    while let Some(Ok((outcome, server))) = calls.join_next().await {
        let (obstacle, reason) = match outcome {
            Ok(Ok(cluster)) => return Ok(cluster),
            Ok(Err(code)) => (
                match code {
                    ErrorCode::ClusterAuthorizationFailed => Obstacle::Denied,
                    ErrorCode::UnsupportedVersion => Obstacle::Unsupported,
                    _ => Obstacle::Rejected,
                },
                format!(
                    "DescribeCluster failed with {code} (it needs metadata.version 3.7 and ALTER \
                     on the cluster; --cluster-id replaces it)"
                ),
            ),
            Err(it) if it.is_wrong_port => (Obstacle::WrongPort, it.text),
            Err(it) => (Obstacle::NoResponse, it.text),
        };
        furthest = furthest.max(obstacle);
        reasons.push(format!("{server}: {reason}"));
    }
    let text = format!("Cannot query a controller at {}", reasons.join("; at "));
    Err((furthest, text))
}

async fn describe(mut connection: Connection) -> Result<Result<Cluster, ErrorCode>, PeerError> {
    match connection.describe_cluster().await {
        Err(it) if it.fault == CallFault::Unsupported => Ok(Err(ErrorCode::UnsupportedVersion)),
        outcome => outcome,
    }
}
