//! Queries the bootstrap servers for the id and the controllers of their cluster.

use std::time::Duration;

use anyhow::bail;
use kraftd_common::{Failure, FailureKind};
use kraftd_config::HostPort;
use kraftd_core::raft::CallFault;
use kraftd_core::types::ErrorCode;
use kraftd_network::client::PeerSettings;
use kraftd_network::client::peer::{Cluster, Connection, PeerError, visit};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::directory::ObserverDir;
use super::fallback::Standby;
use super::{Observer, PAUSE};
use crate::inspection::clients::brokers;
use crate::runtime::monitor::Monitor;

const AWAITING_BROKER: &str = "Waiting for a broker to respond";
/// The longest backoffs between two attempts: the controllers log each failed authentication.
const BACKOFF_MAX: Duration = Duration::from_secs(8);
const LASTING_FAILURE_BACKOFF_MAX: Duration = Duration::from_secs(60);

/// What stopped a request to a bootstrap server, ordered by how far the request came.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DiscoveryError {
    /// The port is not a controller's, or needs other security configs.
    WrongPort,
    NoResponse,
    /// The principal may not fetch the log.
    FetchDenied,
    Rejected,
    /// The cluster is too old for the request, or the controller has no metadata yet.
    Unsupported,
    Denied,
}

/// Returns the first valid response of any server; else the obstacle of the attempt that came
/// furthest, and the reasons of all. With `must_fetch`, a server that would deny the log does not
/// count.
async fn discover(
    settings: &PeerSettings,
    servers: &[HostPort],
    must_fetch: bool,
    knows_id: bool,
) -> Result<Cluster, (DiscoveryError, String)> {
    let mut calls = JoinSet::new();
    for server in servers {
        let settings = settings.clone();
        let server = server.clone();
        let describe = move |connection| describe(connection, must_fetch, knows_id);
        calls.spawn(async move { (visit(&settings, &server, describe).await, server) });
    }

    let mut reasons = Vec::new();
    let mut furthest = DiscoveryError::WrongPort;
    while let Some(call) = calls.join_next().await {
        // After a panic in one call, another server may still respond.
        let Ok((outcome, server)) = call else {
            continue;
        };
        let (obstacle, reason) = match outcome {
            Ok(Ok(cluster)) => return Ok(cluster),
            Ok(Err(refusal)) => refusal,
            Err(error) if error.is_wrong_port => (DiscoveryError::WrongPort, error.text),
            Err(error) => (DiscoveryError::NoResponse, error.text),
        };
        furthest = furthest.max(obstacle);
        reasons.push(format!("{server}: {reason}"));
    }

    let text = format!("Cannot query a controller at {}", reasons.join("; at "));
    Err((furthest, text))
}

/// Sends DescribeCluster, and a Fetch if that is needed to learn which permission is missing.
async fn describe(
    mut connection: Connection,
    must_fetch: bool,
    knows_id: bool,
) -> Result<Result<Cluster, (DiscoveryError, String)>, PeerError> {
    const DENIED: ErrorCode = ErrorCode::ClusterAuthorizationFailed;
    const ALTER: &str = "ALTER on the cluster (with --cluster-id, ALTER is not needed)";
    let cluster = match connection.describe_cluster().await {
        Err(error) if error.fault == CallFault::Unsupported => Err(ErrorCode::UnsupportedVersion),
        outcome => outcome?,
    };

    let needs_alter = !knows_id && matches!(cluster, Err(DENIED));
    if (must_fetch || needs_alter)
        && connection
            .fetch_in(0)
            .await
            .is_ok_and(|response| response.error.code() == DENIED)
    {
        let (obstacle, rest) = if needs_alter {
            (DiscoveryError::Denied, format!("and {ALTER}"))
        } else {
            (DiscoveryError::FetchDenied, "on the cluster".to_owned())
        };
        let why = format!("the principal lacks CLUSTER_ACTION {rest}");
        return Ok(Err((obstacle, why)));
    }

    Ok(cluster.map_err(|code| match code {
        DENIED => (
            DiscoveryError::Denied,
            format!("the principal lacks {ALTER}"),
        ),
        ErrorCode::UnsupportedVersion => (
            DiscoveryError::Unsupported,
            format!(
                "DescribeCluster failed with {code} (it needs metadata.version 3.7; with \
                 --cluster-id, the request is not needed)"
            ),
        ),
        _ => (
            DiscoveryError::Rejected,
            format!("DescribeCluster failed with {code}; check the quorum with `kraftd quorum`"),
        ),
    }))
}

/// Doubles the backoff. It grows further if the failure is likely to last.
fn next_backoff(pause: Duration, is_lasting: bool) -> Duration {
    let longest = if is_lasting {
        LASTING_FAILURE_BACKOFF_MAX
    } else {
        BACKOFF_MAX
    };
    longest.min(pause * 2)
}

impl Observer {
    /// Waits until a broker responds, if only a broker can name the controllers. A service may
    /// start before its cluster, or during an outage.
    pub(super) async fn await_broker(&mut self, monitor: &Monitor) -> anyhow::Result<()> {
        let Some(entrance) = self.brokers.as_mut().filter(|entrance| entrance.is_awaited) else {
            return Ok(());
        };

        monitor.set_obstacle(Some(AWAITING_BROKER));
        let client = &entrance.client;
        let mut pause = PAUSE;
        let mut last = String::new();
        client.start().await?;
        let found = loop {
            let failure = match brokers::query(&client.settings, &client.servers).await {
                Ok(found) => break found,
                Err(failure) if failure.kind == FailureKind::Invalid => bail!(failure),
                Err(failure) => failure,
            };

            let why = format!("{AWAITING_BROKER}. {failure}");
            if why != last {
                tracing::warn!("{why}; trying again");
                monitor.set_obstacle(Some(&why));
            }

            sleep(pause).await;
            pause = next_backoff(pause, failure.kind == FailureKind::Denied);
            last = why;
        };

        match found.controllers() {
            Ok(servers) => self.client.connect_to(servers)?,
            Err(why) => entrance.why_hidden = Some(why),
        }
        self.cluster_id.get_or_insert(found.cluster_id);
        (entrance.addresses, entrance.min_isr) = (found.addresses, found.min_isr);
        Ok(())
    }

    /// Returns the cluster id, and adds the cluster's other controllers to the bootstrap servers:
    /// the log of a static quorum does not have its voters.
    pub(super) async fn find_cluster(
        &mut self,
        home: &ObserverDir<'_>,
        monitor: &Monitor,
        standby: Option<&Standby>,
        why_hidden: Option<Failure>,
    ) -> anyhow::Result<String> {
        if let Some(why) = why_hidden {
            match standby {
                Some(standby) if !self.needs_log() => standby.set_obstacle(&why.text),
                _ => return Err(why.into()),
            }
            monitor.set_obstacle(Some(AWAITING_BROKER));
            return std::future::pending().await;
        }

        let stored = home.identity()?.and_then(|identity| identity.cluster_id);
        monitor.set_obstacle(Some("Waiting for a controller to respond"));
        self.client.start().await?;
        let (id, controllers) = self
            .await_controller(home, stored.as_ref(), monitor, standby)
            .await?;
        if let Some(other) = self.cluster_id.as_ref().filter(|given| **given != id) {
            bail!("The controllers belong to cluster {id}, but --cluster-id is {other}");
        }
        self.check_cluster_id(stored.as_ref(), &id)?;

        let servers = &mut self.client.config.quorum.bootstrap_servers;
        servers.extend(controllers);
        servers.sort();
        servers.dedup();
        Ok(id)
    }

    const fn needs_log(&self) -> bool {
        self.follow.is_some() || self.rehearse.is_some()
    }

    /// Retries until a controller responds, and returns the cluster id and the controllers. With a
    /// `standby` and a known cluster id, it also keeps retrying if the controllers are
    /// inaccessible, while HTTP shows the brokers' metadata.
    async fn await_controller(
        &mut self,
        home: &ObserverDir<'_>,
        stored: Option<&String>,
        monitor: &Monitor,
        standby: Option<&Standby>,
    ) -> anyhow::Result<(String, Vec<HostPort>)> {
        let known = self.cluster_id.as_ref().or(stored);
        let must_fetch = self.copies_once || (standby.is_some() && known.is_some());
        let mut attempts = 0_u64;
        let mut pause = PAUSE;
        loop {
            let client = &mut self.client;
            let knows_id = known.is_some();
            let found = discover(&client.settings, &client.servers, must_fetch, knows_id);
            let (obstacle, why) = match found.await {
                Ok(cluster) => {
                    let advertised = Vec::from_iter(cluster.controllers.into_values());
                    let entrances = &mut client.settings.entrances;
                    entrances.retain(|address| !advertised.contains(address));
                    return Ok((cluster.id, advertised));
                }
                Err(failed) => failed,
            };

            // If the controllers only fail to respond and a local copy of the log exists, the
            // observer shows that copy instead of falling back to the brokers.
            let is_closed = obstacle <= DiscoveryError::FetchDenied
                && (obstacle != DiscoveryError::NoResponse || stored.is_none());
            if is_closed && attempts == 0 && standby.is_some() && self.needs_log() {
                tracing::warn!("--follow and --rehearse are waiting for the metadata log: {why}");
            }
            if is_closed && let Some(standby) = standby {
                standby.set_obstacle(&why);
            }

            // An unknown cluster id means that no broker has responded either. The fallback then
            // has nothing to show, so the usual backoff and errors apply.
            let uses_standby = standby.is_some() && is_closed && knows_id;
            match (obstacle, known) {
                _ if uses_standby && attempts == 0 => tracing::info!("{why}; trying again"),
                _ if uses_standby => {}
                (DiscoveryError::WrongPort, _) => bail!(FailureKind::Unreachable.with(why)),
                (DiscoveryError::NoResponse, _) | (DiscoveryError::Rejected, None)
                    if self.copies_once =>
                {
                    bail!(FailureKind::Unreachable.with(why));
                }
                (DiscoveryError::Unsupported, None) if self.copies_once => {
                    bail!(FailureKind::Rejected.with(why));
                }
                (DiscoveryError::FetchDenied, _) => bail!(FailureKind::Denied.with(why)),
                (DiscoveryError::Denied, None) => bail!(FailureKind::Hidden.with(why)),
                (_, Some(id)) => {
                    tracing::info!("{why}; continuing with the cluster id {id}");
                    return Ok((id.clone(), home.controllers()));
                }
                (_, None) if attempts.is_multiple_of(10) => tracing::warn!("{why}; trying again"),
                (_, None) => {}
            }

            monitor.set_obstacle(Some(&why));
            attempts += 1;
            sleep(pause).await;
            pause = next_backoff(pause, uses_standby);
        }
    }
}
