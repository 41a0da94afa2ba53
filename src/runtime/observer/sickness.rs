//! Starts the poller of an observer, with the credentials and at the listener that the user has
//! chosen.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kraftd_common::Failure;
use kraftd_config::HostPort;
use kraftd_config::keys::{BROKER_CLIENT_CONFIG, BROKER_CLIENT_LISTENER, SICK_ACTION};
use kraftd_core::controller::protections::SickBrokerAction;
use kraftd_core::records::Endpoint;
use kraftd_core::types::NodeId;
use kraftd_network::client::PeerSettings;
use tokio::time::sleep;

use crate::inspection::source::live::Live;
use crate::runtime::client::Client;
use crate::runtime::client_reload;
use crate::runtime::logins::broker_client;
use crate::runtime::poller::PollerSetup;

const LISTENER_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const TOKEN_BACKOFF: Duration = Duration::from_secs(60);

/// The client and the brokers of `--bootstrap-server`. The poller uses them unless configs name
/// others.
#[derive(Debug)]
pub struct Entrance {
    pub client: Client,
    pub addresses: BTreeMap<NodeId, HostPort>,
    /// The highest `min.insync.replicas` that the brokers reported at the start.
    pub min_isr: Option<usize>,
    /// No broker has answered yet, and only a broker can name the controllers.
    pub is_awaited: bool,
    /// Whether the user has also named the controllers.
    pub has_named_controllers: bool,
    /// Why the addresses of the controllers are unknown.
    pub why_hidden: Option<Failure>,
}

fn config_value<'a>(observer: &'a Client, key: &str) -> Option<&'a str> {
    Some(observer.config.originals.get(key)?.0.trim())
}

/// Whether this observer measures the brokers. Only HTTP shows the measurements.
pub(super) fn measures(observer: &Client) -> bool {
    let action = config_value(observer, SICK_ACTION);
    observer.secured.http.is_some() && SickBrokerAction::of(action) != SickBrokerAction::Off
}

/// Starts the poller, if the observer measures. Its task ends with the process.
pub(super) fn spawn(observer: &Client, bootstrap: Option<Entrance>, live: &Arc<Live>) {
    if !measures(observer) {
        return;
    }

    let file = config_value(observer, BROKER_CLIENT_CONFIG);
    let (client, mut findings) = file.map(broker_client).unwrap_or_default();
    observer.config.provided.hide(&mut findings);
    observer.config.redaction.apply(&mut findings);
    for finding in &findings {
        tracing::warn!("{finding}");
    }
    if file.is_some() && client.is_none() {
        return tracing::warn!("Sick brokers may go unnoticed: {BROKER_CLIENT_CONFIG} is invalid");
    }

    let listener = config_value(observer, BROKER_CLIENT_LISTENER).map(str::to_owned);
    let live = Arc::clone(live);
    if let Some(entrance) = bootstrap
        && listener.is_none()
    {
        tokio::spawn(async move {
            let listener = entrance.await_listener(&live).await;
            start_with_token(Some(entrance.client), Some(listener), true, live).await;
        });
    } else {
        tokio::spawn(start_with_token(client, listener, false, live));
    }
}

impl Entrance {
    /// Waits until the metadata has a listener with the security protocol of the client. One with a
    /// known address comes first: the brokers may have been down at the start, and listed none.
    async fn await_listener(&self, live: &Live) -> String {
        let protocol = self.client.settings.protocol().id();
        let is_known = |endpoint: &Endpoint| {
            let mut known = self.addresses.values().chain(&self.client.servers);
            known.any(|address| *address == endpoint.address())
        };

        loop {
            let published = live.published();
            let brokers = published.image.brokers().values();
            let best = brokers
                .flat_map(|broker| &broker.endpoints)
                .filter(|endpoint| endpoint.security_protocol == protocol)
                .min_by_key(|endpoint| !is_known(endpoint));
            if published.is_current
                && let Some(endpoint) = best
            {
                return endpoint.name.clone();
            }

            // An image must not be kept during a wait.
            drop(published);
            sleep(LISTENER_CHECK_INTERVAL).await;
        }
    }
}

/// Starts the poller as soon as the client has its OAUTHBEARER token, if it needs one.
async fn start_with_token(
    client: Option<Client>,
    listener: Option<String>,
    is_bootstrap_listener: bool,
    live: Arc<Live>,
) {
    while let Some(client) = &client
        && let Err(why) = client.await_token().await
    {
        tracing::warn!("Sick brokers may go unnoticed: {why:#}");
        sleep(TOKEN_BACKOFF).await;
    }

    let setup = PollerSetup {
        settings: client.map_or_else(PeerSettings::for_brokers, |client| {
            client_reload::keep_current(client, || ())
        }),
        listener,
        has_http: true,
        is_bootstrap_listener,
        controller: None,
    };
    setup.spawn(&live);
}
