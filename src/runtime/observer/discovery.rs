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
    /// The user may not fetch the log.
    FetchDenied,
    Rejected,
    /// The cluster is too old for the request, or the controller has no metadata yet.
    Unsupported,
    Denied,
}

/// The first valid response of any server; else the furthest attempt, and the reasons of all.
/// With `must_fetch`, a server that would deny the log does not count.
pub(super) async fn discover(
    settings: &PeerSettings,
    servers: &[HostPort],
    must_fetch: bool,
    knows_id: bool,
) -> Result<Cluster, (Obstacle, String)> {
    let mut calls = JoinSet::new();
    for server in servers {
        let (settings, server) = (settings.clone(), server.clone());
        let describe = move |it| describe(it, must_fetch, knows_id);
        calls.spawn(async move { (visit(&settings, &server, describe).await, server) });
    }
    let (mut reasons, mut furthest) = (Vec::new(), Obstacle::WrongPort);
    while let Some(Ok((outcome, server))) = calls.join_next().await {
        let (obstacle, reason) = match outcome {
            Ok(Ok(cluster)) => return Ok(cluster),
            Ok(Err(refusal)) => refusal,
            Err(it) if it.is_wrong_port => (Obstacle::WrongPort, it.text),
            Err(it) => (Obstacle::NoResponse, it.text),
        };
        furthest = furthest.max(obstacle);
        reasons.push(format!("{server}: {reason}"));
    }
    let text = format!("Cannot query a controller at {}", reasons.join("; at "));
    Err((furthest, text))
}

async fn describe(
    mut connection: Connection,
    must_fetch: bool,
    knows_id: bool,
) -> Result<Result<Cluster, (Obstacle, String)>, PeerError> {
    const DENIED: ErrorCode = ErrorCode::ClusterAuthorizationFailed;
    const ALTER: &str = "ALTER on the cluster (--cluster-id replaces ALTER)";
    let cluster = match connection.describe_cluster().await {
        Err(it) if it.fault == CallFault::Unsupported => Err(ErrorCode::UnsupportedVersion),
        outcome => outcome?,
    };
    let needs_alter = !knows_id && matches!(cluster, Err(DENIED));
    if (must_fetch || needs_alter)
        && connection
            .fetch_in(0)
            .await
            .is_ok_and(|it| it.error.code() == DENIED)
    {
        let (obstacle, rest) = match needs_alter {
            true => (Obstacle::Denied, format!("and {ALTER}")),
            false => (Obstacle::FetchDenied, "on the cluster".to_owned()),
        };
        return Ok(Err((
            obstacle,
            format!("the user lacks CLUSTER_ACTION {rest}"),
        )));
    }
    Ok(cluster.map_err(|code| match code {
        DENIED => (Obstacle::Denied, format!("the user lacks {ALTER}")),
        ErrorCode::UnsupportedVersion => (
            Obstacle::Unsupported,
            format!(
                "DescribeCluster failed with {code} (it needs metadata.version 3.7; --cluster-id \
                 replaces it)"
            ),
        ),
        _ => (
            Obstacle::Rejected,
            format!("DescribeCluster failed with {code}; check the quorum with `kraftd quorum`"),
        ),
    }))
}
