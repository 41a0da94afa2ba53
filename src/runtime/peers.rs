//! The connections to other controllers and to brokers, as configured.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use kraftd_shell::client::brokers::SafeguardClient;
use kraftd_shell::client::{PeerSettings, Peers};
use kraftd_shell::config::Config;
use kraftd_shell::server::security::Security;
use tokio::runtime::Handle;

use super::message::Message;
use super::parts;

/// The settings for connections to other controllers. `ports` are those of the bound listeners.
pub(super) fn settings(
    config: &Config,
    ports: &HashMap<String, u16>,
    security: Security,
) -> PeerSettings {
    let own = parts::endpoints(config, ports).into_iter();
    PeerSettings {
        node_id: config.node_id,
        own: own
            .map(|it| (it.host.unwrap_or_default(), it.port))
            .collect(),
        entrances: Vec::new(),
        request_timeout: Duration::from_millis(u64::from(config.quorum.request_timeout_ms)),
        idle_max: config.sockets.idle_ms_max.map(Duration::from_millis),
        outgoing: security.outgoing,
    }
}

/// Creates the clients for controllers and brokers, but opens no connection yet. Their events go to
/// `core`. Must be called inside a tokio runtime.
pub(super) fn connect(
    settings: PeerSettings,
    brokers: Option<PeerSettings>,
    cluster_id: &str,
    core: Sender<Message>,
) -> (Arc<Peers>, SafeguardClient) {
    let notify = move |event| {
        // The core may have ended.
        let _ = core.send(Message::Event(event));
    };
    let brokers = SafeguardClient::new(brokers, cluster_id, Handle::current(), notify.clone());
    (
        Arc::new(Peers::new(settings, Handle::current(), notify)),
        brokers,
    )
}
