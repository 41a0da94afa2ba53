//! Connects a node with its monitoring: the HTTP server, systemd, and progress in the log.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::core::Core;
use super::security::Secured;
use super::status::Described;
use super::{feed, progress, systemd};
use crate::config::HostPort;
use crate::controller::Settings;
use crate::http;
use crate::observe::live::Live;
use crate::raft::RaftError;
use crate::server::PeerSettings;
use crate::server::peer::Connection;
use crate::types::ErrorCode;

/// The pause between two DescribeQuorum requests.
const PAUSE: Duration = Duration::from_secs(1);
/// The same without the permission: the leader logs each denial.
const DENIED_PAUSE: Duration = Duration::from_secs(300);

/// The HTTP server, if it is configured. Dropping it stops the server.
pub(super) struct Monitor(Option<http::Server>);

impl Monitor {
    /// Opens the listener, so that probes get a response during a long start.
    pub(super) fn start(secured: &Secured) -> Result<Self, String> {
        let start = |settings| http::start(settings, secured.security.clone());
        secured.http.clone().map(start).transpose().map(Self)
    }

    /// Serves a node that is about to run. Its tasks end when the result is dropped.
    pub(super) fn attach(
        &self,
        core: &Core,
        settings: Arc<Settings>,
        peers: PeerSettings,
        report_progress: fn(&str),
    ) -> Result<watch::Sender<()>, String> {
        let (running, mut stop) = watch::channel(());
        tokio::spawn(systemd::notify(Arc::clone(&core.live), stop.clone()));
        tokio::spawn(progress::report_catch_up(
            Arc::clone(&core.live),
            stop.clone(),
            report_progress,
        ));
        let Some(server) = &self.0 else {
            return Ok(running);
        };
        let live = Arc::clone(&core.live);
        feed::fill_recent(&live, stop.clone())?;
        server.attach(http::Sources {
            live: Arc::clone(&live),
            settings,
        });
        let described = Arc::clone(&core.reporter.described);
        tokio::spawn(async move {
            tokio::select! {
                _ = stop.changed() => {}
                () = describe_regularly(&live, &peers, &described) => {}
            }
        });
        Ok(running)
    }
}

/// Only the leader knows the progress of the replicas, so other nodes query it.
async fn describe_regularly(live: &Live, peers: &PeerSettings, described: &Described) {
    let mut open: Option<(HostPort, Connection)> = None;
    loop {
        let call = async {
            let kept = open.take();
            let (host, port) = live.published().leader_endpoint.clone()?;
            let leader = HostPort { host, port };
            let mut connection = match kept {
                Some((address, connection)) if address == leader => connection,
                _ => Connection::open(peers, &leader).await.ok()?,
            };
            let response = connection.describe_quorum().await.ok()?;
            open = Some((leader, connection));
            Some(response)
        };
        let response = call.await;
        let error = response.as_ref().map(|it| it.error);
        if let Some(response) = response.filter(|it| it.error == RaftError::None) {
            described.store(Some(Arc::new((live.status().at, response))));
        }
        let is_denied = error == Some(RaftError::Top(ErrorCode::ClusterAuthorizationFailed));
        if is_denied {
            tracing::info!("The lag of other replicas is unknown without DESCRIBE on the cluster");
        }
        tokio::time::sleep(if is_denied { DENIED_PAUSE } else { PAUSE }).await;
    }
}
