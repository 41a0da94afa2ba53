//! Reaches the leader through an address that the operator gave, such as a port-forward, where its
//! advertised address may not work. Only processes without a vote have such addresses.

use std::pin::pin;

use kraftd_core::types::NodeId;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::connection::Connection;
use super::errors::PeerError;
use super::shared::PeerSettings;
use kraftd_config::HostPort;

/// Connects to the leader `node`. Uses one of [`PeerSettings::entrances`], the addresses that the
/// operator gave, if `node` responds there as the leader. Otherwise uses `direct`, which connects
/// to `advertised`.
///
/// `direct` starts only after half of the request timeout, or when no entrance works, because an
/// advertised address such as `localhost:9093` can belong to another process on this machine.
pub(super) async fn connect_to_leader<T>(
    settings: &PeerSettings,
    (node, advertised): (NodeId, &HostPort),
    direct: impl Future<Output = Result<T, PeerError>>,
    convert: fn(Connection) -> T,
) -> Result<T, PeerError> {
    if settings.entrances.is_empty() || settings.entrances.contains(advertised) {
        return direct.await;
    }

    let mut detour = pin!(find_leader(settings, node));
    let mut direct = pin!(direct);
    let leader = match timeout(settings.request_timeout / 2, &mut detour).await {
        Ok(leader) => leader,
        Err(_) => tokio::select! {
            leader = &mut detour => leader,
            result = &mut direct => return match result {
                Err(error) => detour.await.map(convert).ok_or(error),
                connected => connected,
            },
        },
    };

    match leader {
        Some(connection) => Ok(convert(connection)),
        None => direct.await,
    }
}

/// Returns the connection on which `node` responded as the leader: behind a load balancer, the next
/// one may reach another node.
async fn find_leader(settings: &PeerSettings, node: NodeId) -> Option<Connection> {
    let mut attempts = JoinSet::new();
    for entrance in settings.entrances.clone() {
        let settings = settings.clone();
        attempts.spawn(async move {
            let mut connection = Connection::open(&settings, &entrance).await.ok()?;
            let leads = connection.verify_leader(node).await.ok()?;
            leads.then_some((connection, entrance))
        });
    }

    while let Some(attempt) = attempts.join_next().await {
        if let Ok(Some((connection, entrance))) = attempt {
            tracing::info!("Reached the leader, node {node}, through {entrance}");
            return Some(connection);
        }
    }
    None
}

impl Connection {
    /// Like [`Self::open`], for the leader `node` that advertises `to`.
    ///
    /// # Errors
    /// The step that failed at `to`.
    pub async fn open_to_leader(
        settings: &PeerSettings,
        node: NodeId,
        to: &HostPort,
    ) -> Result<Self, PeerError> {
        let direct = Self::open(settings, to);
        connect_to_leader(settings, (node, to), direct, std::convert::identity).await
    }
}
