//! Listeners: from the bytes of sockets to requests for the core, and responses back to bytes.
//!
//! ```text
//! listener -> connection -> dispatch -> core (a trait; `runtime` implements it)
//!                |             |
//!              frame       api_table: one row for each API
//! ```
//!
//! In the other direction, [`crate::client`] has the connections to other nodes.

mod client;
mod closing;
mod connection;
pub mod core;
mod credentials;
mod dispatch;
mod limits;
mod links;
mod listener;
mod login;
pub mod metrics;
pub mod refusals;
pub mod security;
mod sending;
#[cfg(test)]
mod tests;
mod threads;

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use kraftd_core::controller::Settings;
use kraftd_core::types::quote;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use self::closing::Warnings;
use self::core::Core;
pub use self::credentials::{CredentialReview, NodeAuthentications};
pub use self::dispatch::log_levels::LogLevels;
use self::dispatch::{Dispatch, Fetches};
use self::limits::budget::Budget;
use self::limits::dynamic_limits::DynamicLimits;
use self::limits::{ConnectionLimits, Limits};
use self::listener::{BoundListener, Shared};
use self::security::Security;
pub use crate::open_files::OpenFiles;

/// The longest time from the first byte of a frame to the last.
const FRAME_TIME_MAX: Duration = Duration::from_secs(60);

/// Bound listeners. Clients that connect wait in the backlog.
#[derive(Debug)]
pub struct Listening {
    bound: Vec<BoundListener>,
    sockets: kraftd_config::Sockets,
    providers: kraftd_config::Provided,
    files: OpenFiles,
    /// `max.connections.per.ip.overrides`, resolved.
    overrides: HashMap<IpAddr, u32>,
}

/// Why a listener cannot be opened.
#[derive(Debug)]
pub struct BindError {
    /// The listener's name.
    pub listener: String,
    /// `host:port` as configured; an empty host is every address.
    pub address: String,
    /// The system's error.
    pub error: io::Error,
}

impl std::fmt::Display for BindError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let advice = match self.error.kind() {
            io::ErrorKind::AddrInUse => {
                "another process uses the port: stop it, or change the port in listeners"
            }
            io::ErrorKind::AddrNotAvailable => {
                "this machine does not have the address: correct the host in listeners"
            }
            io::ErrorKind::PermissionDenied => {
                "this user may not use the port: set one above 1023 in listeners"
            }
            _ => "correct host and port in listeners",
        };

        let listener = quote(&self.listener);
        let address = quote(&self.address);
        let error = &self.error;
        write!(
            f,
            "Cannot open listener {listener} on {address} ({error}); {advice}"
        )
    }
}

impl std::error::Error for BindError {}

/// Opens the sockets of all `listeners` and resolves host names in limits. Must be called inside a
/// tokio runtime.
///
/// # Errors
/// The first listener that cannot be opened.
pub async fn bind<'a>(
    listeners: impl Iterator<Item = &'a kraftd_config::Listener>,
    sockets: &kraftd_config::Sockets,
    files: OpenFiles,
    security: Security,
) -> Result<Listening, BindError> {
    let mut bound = Vec::new();
    for listener in listeners {
        let endpoint = &listener.endpoint;
        let opened = listener::bind(listener, sockets, security.of(&endpoint.name)).await;
        bound.push(opened.map_err(|error| BindError {
            listener: endpoint.name.clone(),
            address: endpoint.address().to_string(),
            error,
        })?);
    }

    let overrides = sockets.connections_per_ip_overrides.clone();
    let overrides: Vec<_> = overrides.into_iter().collect();
    Ok(Listening {
        bound,
        sockets: sockets.clone(),
        providers: kraftd_config::Provided::default(),
        files,
        overrides: limits::hosts::resolve_limits(&overrides).await,
    })
}

impl Listening {
    /// Sets the config providers that resolve the variables in dynamic connection limits.
    #[must_use]
    pub fn with_providers(self, providers: kraftd_config::Provided) -> Self {
        Self { providers, ..self }
    }

    /// The name and the address of each listener; the port is never 0.
    pub fn addresses(&self) -> impl Iterator<Item = (&str, SocketAddr)> {
        self.bound.iter().map(|bound| (&*bound.name, bound.address))
    }

    /// Starts to accept connections. Must be called inside a tokio runtime.
    pub fn serve(self, core: Arc<dyn Core>, settings: Arc<Settings>, levels: LogLevels) -> Server {
        let sockets = &self.sockets;
        let limits = Limits::new(
            sockets.connections_max,
            sockets.connections_per_ip_max,
            self.overrides,
            sockets.connection_rate_max,
            self.files,
        );

        let connection_limits = connection_limits(sockets);
        let shared = Arc::new(Shared {
            service: Dispatch {
                links: links::Links::default(),
                core,
                settings,
                levels,
                budget: connection_limits.budget.clone(),
                fetches: Fetches::new(connection_limits.downloads.clone()),
            },
            connection_limits,
            limits: Arc::new(limits),
            warnings: Warnings::new(tokio::time::Instant::now()),
            stats: Arc::clone(&metrics::METRICS.connections),
        });

        let (stop, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        let listeners = self.bound.iter().map(|bound| Arc::clone(&bound.limits));
        let dynamic_limits = DynamicLimits {
            shared: Arc::clone(&shared),
            listeners: listeners.collect(),
            sockets: self.sockets,
            providers: self.providers,
        };
        tasks.spawn(dynamic_limits.run(stopped.clone()));
        for bound in self.bound {
            tasks.spawn(run_listener(bound, Arc::clone(&shared), stopped.clone()));
        }
        Server {
            shared,
            stop,
            tasks,
        }
    }
}

/// Runs a listener. Without `early.start.listeners` it waits for current access control entries.
async fn run_listener(
    bound: BoundListener,
    shared: Arc<Shared<Dispatch>>,
    mut stop: watch::Receiver<bool>,
) {
    const PERIOD: Duration = Duration::from_millis(100);
    if bound.security.opens_late {
        tracing::info!("Listener {} is waiting for the ACLs to load", bound.name);
        while !shared.service.core.published().is_current {
            let stopped = stop.wait_for(|stop| *stop);
            if tokio::time::timeout(PERIOD, stopped).await.is_ok() {
                return;
            }
        }
    }

    let name = &bound.name;
    let address = bound.address;
    tracing::info!("Listener {name} accepts connections on {address}");
    listener::run(bound, shared, stop).await;
}

fn connection_limits(sockets: &kraftd_config::Sockets) -> ConnectionLimits {
    let frame_bytes_max = sockets.request_bytes_max as usize;
    let idle_max = sockets.idle_ms_max.map(Duration::from_millis);
    ConnectionLimits {
        frame_bytes_max,
        idle_max,
        frame_time_max: idle_max.map_or(FRAME_TIME_MAX, |idle| idle.min(FRAME_TIME_MAX)),
        budget: Budget::new(sockets.queued_request_bytes_max, frame_bytes_max),
        downloads: Budget::for_downloads(),
    }
}

/// Running listeners. Dropping it closes every connection at once.
pub struct Server {
    shared: Arc<Shared<Dispatch>>,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl Server {
    /// The number of connections that were closed for invalid input.
    #[must_use]
    pub fn invalid_connections(&self) -> u64 {
        self.shared.warnings.total()
    }

    /// The credentials with which brokers and voters are connected.
    #[must_use]
    pub fn authentications(&self) -> NodeAuthentications {
        self.shared.service.links.authentications.clone()
    }

    /// Returns when a listener ends by itself, which is a bug.
    pub async fn listener_ended(&mut self) {
        self.tasks.join_next().await;
    }

    /// Accepts no more connections and requests, and sends pending responses for at most
    /// `timeout`.
    pub async fn stop(mut self, timeout: Duration) {
        // Without a receiver all tasks have ended.
        let _ = self.stop.send(true);
        let ended = async { while self.tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(timeout, ended).await.is_err() {
            let ms = timeout.as_millis();
            tracing::warn!("Closed connections with pending responses after {ms} ms");
        }
    }
}
