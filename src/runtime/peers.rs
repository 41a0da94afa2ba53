//! The connections to other controllers and to brokers, as configured.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use kraftd_config::Config;
use kraftd_network::client::brokers::ProtectionClient;
use kraftd_network::client::{PeerSettings, Peers};
use kraftd_network::server::security::Security;
use tokio::runtime::Handle;

use super::core::CoreSender;
use super::parts;

/// The settings for connections to other controllers. `ports` are those of the bound listeners.
pub(super) fn settings(
    config: &Config,
    ports: &HashMap<String, u16>,
    security: Security,
) -> PeerSettings {
    let endpoints = parts::endpoints(config, ports).into_iter();
    let addresses = endpoints.map(|endpoint| (endpoint.host.unwrap_or_default(), endpoint.port));
    PeerSettings {
        node_id: config.node_id,
        own: addresses.collect(),
        entrances: Vec::new(),
        request_timeout: Duration::from_millis(u64::from(config.quorum.request_timeout_ms)),
        idle_max: config.sockets.idle_ms_max.map(Duration::from_millis),
        outgoing: security.outgoing.into(),
    }
}

/// Creates the clients for controllers and brokers, but opens no connection yet. Their events go to
/// `core`. Must be called inside a tokio runtime.
pub(super) fn connect(
    settings: PeerSettings,
    brokers: Option<PeerSettings>,
    cluster_id: &str,
    core: &CoreSender,
) -> (Arc<Peers>, ProtectionClient) {
    let core = core.clone();
    let notify = move |event| {
        core.send(event);
    };

    let brokers = ProtectionClient::new(brokers, cluster_id, Handle::current(), notify.clone());
    let peers = Peers::new(settings, Handle::current(), notify);
    (Arc::new(peers), brokers)
}
