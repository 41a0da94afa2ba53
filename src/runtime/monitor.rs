//! Connects a node with its monitoring: the HTTP server, systemd, and progress in the log.

use std::sync::Arc;

use kraftd_core::controller::Settings;
use kraftd_shell::config::Config;
use kraftd_shell::server::PeerSettings;
use tokio::sync::watch;

use super::core::Core;
use super::prober::Prober;
use super::security::Secured;
use super::{feed, progress, systemd, voters};
use crate::observer::http;
use crate::observer::source::live::Live;

/// The HTTP server, if it is configured. Dropping it stops the server.
pub(super) struct Monitor(Option<http::Server>);

impl Monitor {
    /// Opens the listener, so that probes get a response during a long start.
    pub(super) fn start(secured: &Secured) -> anyhow::Result<Self> {
        let start = |settings| http::start(settings, secured.security.clone());
        secured.http.clone().map(start).transpose().map(Self)
    }

    /// Tells HTTP why the node has no metadata yet, or that it no longer waits.
    pub(super) fn set_obstacle(&self, why: Option<&str>) {
        if let Some(server) = &self.0 {
            server.set_obstacle(why);
        }
    }

    /// The handle with which the HTTP server can be given another source; `None` without HTTP.
    pub(super) fn substitute(&self) -> Option<http::Substitute> {
        self.0.as_ref()?.substitute()
    }

    /// Serves a node that is about to run. Its tasks end when the result is dropped.
    pub(super) fn attach(
        &self,
        config: &Config,
        core: &Core,
        settings: Arc<Settings>,
        peers: PeerSettings,
        report_progress: fn(&str),
    ) -> anyhow::Result<watch::Sender<()>> {
        let live = Arc::clone(&core.live);
        let probed = Arc::clone(&core.reporter.probed);
        let running = self.serve(&live, settings, report_progress)?;
        if self.0.is_none() {
            return Ok(running);
        }

        let mut stop = running.subscribe();
        let found = voters::keep_asking(Arc::clone(&live), peers.clone(), Arc::clone(&probed));
        let prober = Prober::new(config, live, peers, probed);
        tokio::spawn(async move {
            tokio::select! {
                _ = stop.changed() => {}
                () = prober.run() => {}
                () = found => {}
            }
        });
        Ok(running)
    }

    /// The part of [`Self::attach`] that needs no connection to the quorum.
    pub(super) fn serve(
        &self,
        live: &Arc<Live>,
        settings: Arc<Settings>,
        report_progress: fn(&str),
    ) -> anyhow::Result<watch::Sender<()>> {
        let (running, stop) = watch::channel(());
        tokio::spawn(systemd::notify(Arc::clone(live), stop.clone()));
        tokio::spawn(progress::report_catch_up(
            Arc::clone(live),
            stop.clone(),
            report_progress,
        ));
        if let Some(server) = &self.0 {
            feed::fill_recent(live, stop)?;
            let live = Arc::clone(live);
            server.attach(http::Sources { live, settings });
        }
        Ok(running)
    }
}
