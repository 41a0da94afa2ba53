//! HTTP: health checks, metrics, the JSON API and the status page. `docs/http.md` has the routes.
//!
//! ```text
//! listener -> routes -> access -> metrics, api, events, page -> facts -> reader
//! ```
//!
//! Everything here reads what the node has published, on threads of its own. No request reaches the
//! core thread or changes the cluster.

mod access;
mod api;
mod can_stop;
mod document;
mod events;
mod exporter_paths;
mod facts;
mod guesses;
mod listener;
mod metrics;
mod opened_undos;
mod page;
mod permission;
mod probe;
mod query;
mod reader;
mod response;
mod routes;
mod session;
mod settings;
mod substitute;
mod token;
mod workers;

use std::sync::Arc;

use anyhow::anyhow;
use arc_swap::ArcSwapOption;
use kraftd_network::server::security::Security;
use tokio::runtime::{Builder, Runtime};
use tokio::task::AbortHandle;

use self::access::Access;
pub use self::metrics::exporter::RuleFile;
pub use self::probe::Probe;
pub use self::reader::Sources;
use self::reader::{BackgroundWork, Reader};
use self::routes::Service;
pub use self::settings::{LISTENER, Settings};
pub use self::substitute::{Shown, Substitute};
pub use self::token::{TOKEN_FILE, Token};

/// The running HTTP server. Dropping it closes all connections.
pub struct Server {
    /// The server's tokio runtime; `None` only while the server is dropped.
    runtime: Option<Runtime>,
    service: Arc<Service>,
    background_work: ArcSwapOption<AbortHandle>,
    url: String,
}

/// Opens the port. Until [`Server::attach`] the node is live, but not ready. `security` has the
/// PLAIN users and the certificates of the other listeners. With a `token`, the page and the API
/// require that token or a password.
///
/// # Errors
/// The port cannot be opened.
pub fn start(
    settings: Settings,
    security: Security,
    token: Option<Token>,
) -> anyhow::Result<Server> {
    let address = settings.address.clone();
    let describe = |error| {
        let address = &address.host_port;
        anyhow!(
            "Cannot open HTTP on {address} ({error}). Stop any node that is still running \
             there, or set another address with --http or kraftd.http.listener. Either one also \
             overrides the port of a metrics exporter"
        )
    };

    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(1).thread_name("kraftd-http");
    let runtime = builder.enable_all().build().map_err(describe)?;
    let handle = runtime.handle().clone();
    let _context = handle.enter();
    let socket = listener::bind(&settings);
    let mut server = Server {
        runtime: Some(runtime),
        service: Arc::new(Service::new(Access::new(settings, security, token))),
        background_work: ArcSwapOption::empty(),
        url: String::new(),
    };

    // A failure must drop the server, which ends its runtime without blocking.
    let socket = socket.map_err(describe)?;
    let bound = socket.local_addr().map_err(describe)?;
    server.url = format!("{}://{bound}", address.scheme());
    tracing::info!("HTTP listens on {}", server.url);
    handle.spawn(listener::run(socket, Arc::clone(&server.service)));
    Ok(server)
}

impl Server {
    /// The scheme and the bound address.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Sets why the node has no metadata yet: a sentence without its full stop.
    pub fn set_obstacle(&self, why: Option<&str>) {
        let why = why.map(|why| Arc::new(why.to_owned()));
        self.service.obstacle.store(why);
    }

    /// A handle that can serve the view from the brokers in place of the node's own.
    pub fn substitute(&self) -> Option<Substitute> {
        Some(Substitute {
            service: Arc::clone(&self.service),
            runtime: self.runtime.as_ref()?.handle().clone(),
        })
    }

    /// Serves the state of the loaded node from now on, in place of an earlier one.
    pub fn attach(&self, sources: Sources) {
        let reader = Arc::new(Reader::new(sources));
        let old = self.service.reader.swap(Some(Arc::clone(&reader)));
        if let Some(old) = old.filter(|old| !Arc::ptr_eq(&old.live, &reader.live)) {
            old.live.recent().close();
        }

        if let Some(runtime) = &self.runtime {
            let acceptance = Arc::clone(&self.service.access.settings.acceptance);
            let task = BackgroundWork::spawn(runtime.handle(), reader, acceptance);
            let old = self.background_work.swap(Some(Arc::new(task)));
            old.inspect(|task| task.abort());
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Does not wait for a replay of the log.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
