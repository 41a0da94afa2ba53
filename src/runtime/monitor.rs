//! Connects a node with its monitoring: the HTTP server, systemd, and progress in the log.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use kraftd_config::Config;
use kraftd_core::controller::Settings;
use kraftd_network::client::PeerSettings;
use tokio::sync::watch;

use super::core::Core;
use super::prober::Prober;
use super::security::SecurityContext;
use super::{listed_addresses, progress, stderr, systemd, voters};
use crate::inspection::http::{self, TOKEN_FILE, Token};
use crate::inspection::source::live::Live;

/// The HTTP server, if it is configured. Dropping it stops the server.
pub(super) struct Monitor {
    server: Option<http::Server>,
    token: Option<HttpToken>,
}

struct HttpToken {
    token: Token,
    dir: PathBuf,
    is_handed_over: AtomicBool,
}

impl Monitor {
    /// Opens the listener, so that probes get a response during a long start.
    ///
    /// With a `token_dir`, HTTP on loopback requires a token. Callers pass none if every client
    /// that can connect may read the metadata anyway.
    pub(super) fn start(
        secured: &SecurityContext,
        token_dir: Option<&Path>,
    ) -> anyhow::Result<Self> {
        let settings = secured.http.clone();
        let allows_token = settings.as_ref().is_some_and(http::Settings::allows_token);
        let token = match token_dir {
            Some(dir) if allows_token => Some(HttpToken {
                token: Token::stored_or_new(dir)?,
                dir: dir.to_path_buf(),
                is_handed_over: AtomicBool::new(false),
            }),
            _ => None,
        };

        let shared_token = token.as_ref().map(|own| own.token.clone());
        let start = |settings| http::start(settings, secured.security.clone(), shared_token);
        Ok(Self {
            server: settings.map(start).transpose()?,
            token,
        })
    }

    /// Gives the HTTP token to the user who has started this process: as a link in a terminal, or
    /// else in a file. It never goes into a log, which other people and systems read.
    ///
    /// This may write to the token's directory, so that directory must have passed its checks.
    pub(super) fn hand_over_token(&self) {
        let (Some(server), Some(own)) = (&self.server, &self.token) else {
            return;
        };
        let is_first_time = !own.is_handed_over.swap(true, Relaxed);

        if io::stderr().is_terminal() {
            if is_first_time {
                let link = own.token.link(server.url());
                stderr::say(&format!("Open the status page: {link}"));
            }
            return;
        }

        // An observer goes on after someone has deleted its directory, so it stores the token anew.
        if !is_first_time && own.dir.join(TOKEN_FILE).exists() {
            return;
        }
        match own.token.store(&own.dir) {
            Ok(path) => tracing::info!(
                "The status page and the API require the token in {}",
                path.display()
            ),
            // The node works without its status page, so this is only a warning.
            Err(error) => tracing::warn!(
                "Cannot store the token for the status page in {}, so only a password opens the \
                 page: {error}",
                own.dir.display()
            ),
        }
    }

    /// Tells HTTP why the node has no metadata yet, or that it no longer waits.
    pub(super) fn set_obstacle(&self, why: Option<&str>) {
        if let Some(server) = &self.server {
            server.set_obstacle(why);
        }
    }

    /// The handle with which the HTTP server can be given another source; `None` without HTTP.
    pub(super) fn substitute(&self) -> Option<http::Substitute> {
        self.server.as_ref()?.substitute()
    }

    /// Starts the monitoring of a node that is about to run, including its queries to the other
    /// voters. The tasks end when the returned sender is dropped.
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
        if self.server.is_none() {
            return Ok(running);
        }

        let mut stop = running.subscribe();
        let voter_queries =
            voters::keep_querying(Arc::clone(&live), peers.clone(), Arc::clone(&probed));
        let address_tests = listed_addresses::keep_testing(Arc::clone(&live));
        let prober = Prober::new(config, live, peers, probed);
        tokio::spawn(async move {
            tokio::select! {
                _ = stop.changed() => {}
                () = prober.run() => {}
                () = voter_queries => {}
                () = address_tests => {}
            }
        });
        Ok(running)
    }

    /// Starts the systemd notifications and the catch-up reports, and lets HTTP serve `live`.
    /// Unlike [`Self::attach`], this opens no connection to the quorum.
    pub(super) fn serve(
        &self,
        live: &Arc<Live>,
        settings: Arc<Settings>,
        report_progress: fn(&str),
    ) -> anyhow::Result<watch::Sender<()>> {
        self.hand_over_token();

        let (running, stop) = watch::channel(());
        tokio::spawn(systemd::notify(Arc::clone(live), stop.clone()));
        let catch_up = progress::report_catch_up(Arc::clone(live), stop, report_progress);
        tokio::spawn(catch_up);

        if let Some(server) = &self.server {
            let live = Arc::clone(live);
            server.attach(http::Sources { live, settings });
        }
        Ok(running)
    }
}
