//! Queries the bootstrap servers for the id and the controllers of their cluster.

use tokio::task::JoinSet;

use crate::config::HostPort;
use crate::server::PeerSettings;
use crate::server::peer::{Cluster, Connection};

/// Why an observer cannot start or continue.
#[derive(Debug)]
pub enum Failure {
    /// No controller responds, or none leads.
    Unreachable(String),
    Other(String),
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self::Other(reason)
    }
}

/// The first valid response of any server.
pub(super) async fn discover(
    settings: &PeerSettings,
    servers: &[HostPort],
) -> Result<Cluster, Failure> {
    let mut calls = JoinSet::new();
    for server in servers {
        let (settings, server) = (settings.clone(), server.clone());
        calls.spawn(async move {
            let call = async {
                Connection::open(&settings, &server)
                    .await?
                    .describe_cluster()
                    .await
            };
            (call.await, server)
        });
    }
    let (mut reasons, mut is_denied) = (Vec::new(), false);
    while let Some(Ok((outcome, server))) = calls.join_next().await {
        reasons.push(match outcome {
            Ok(Ok(cluster)) => return Ok(cluster),
            Ok(Err(code)) => {
                is_denied |= code == crate::types::ErrorCode::ClusterAuthorizationFailed;
                format!(
                    "{server}: DescribeCluster failed with {code} (it needs a controller listener, \
                     metadata.version 3.7 and ALTER on the cluster; --cluster-id replaces it)"
                )
            }
            Err(error) => format!("{server}: {error}"),
        });
    }
    let text = format!(
        "Cannot get the cluster id: {} (for TLS or SASL, check --command-config)",
        reasons.join("; ")
    );
    Err(if is_denied {
        Failure::Other(text)
    } else {
        Failure::Unreachable(text)
    })
}
