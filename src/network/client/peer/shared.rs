//! What all connections to other controllers share.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use kraftd_core::node::Event;
use kraftd_core::types::{NodeId, SecurityProtocol};

use super::resolver::Resolver;
use kraftd_config::HostPort;
use kraftd_config::client::ClientNames;
use kraftd_security::auth::SaslCredentials;
use kraftd_security::transport::Tls;

/// The settings of connections to other controllers.
#[derive(Clone, Debug)]
pub struct PeerSettings {
    /// The id of this node, to which it never connects.
    pub node_id: NodeId,
    /// The advertised endpoints of this node (host, port), to recognize it among the bootstrap
    /// servers.
    pub own: Vec<(String, u16)>,
    /// Addresses that an operator gave and no controller advertises: the leader may be behind one.
    /// Empty on a controller.
    pub entrances: Vec<HostPort>,
    /// The timeout of each step of connecting, and of each response.
    pub request_timeout: Duration,
    /// The idle time after which a connection is closed, unless it is to be kept open.
    pub idle_max: Option<Duration>,
    /// The TLS and SASL config.
    pub outgoing: SharedOutgoing,
}

impl PeerSettings {
    /// The security protocol of outgoing connections.
    pub fn protocol(&self) -> SecurityProtocol {
        let outgoing = self.outgoing.current();
        protocol_with(outgoing.tls.is_some(), outgoing.login.is_some())
    }
}

pub(super) const fn protocol_with(has_tls: bool, has_sasl: bool) -> SecurityProtocol {
    match (has_tls, has_sasl) {
        (false, false) => SecurityProtocol::Plaintext,
        (true, false) => SecurityProtocol::Ssl,
        (false, true) => SecurityProtocol::SaslPlaintext,
        (true, true) => SecurityProtocol::SaslSsl,
    }
}

/// TLS and SASL of connections that this node opens.
#[derive(Clone, Default)]
pub struct Outgoing {
    pub tls: Option<Tls>,
    pub login: Option<Arc<SaslCredentials>>,
    /// Where an operator changes these configs, for messages.
    pub names: ClientNames,
}

impl std::fmt::Debug for Outgoing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Outgoing").finish_non_exhaustive()
    }
}

/// The [`Outgoing`] for new connections. A replacement applies to all clones.
#[derive(Clone, Debug, Default)]
pub struct SharedOutgoing(Arc<ArcSwap<Outgoing>>);

impl SharedOutgoing {
    #[must_use]
    pub fn current(&self) -> Arc<Outgoing> {
        self.0.load_full()
    }

    pub fn replace(&self, outgoing: Arc<Outgoing>) {
        self.0.store(outgoing);
    }

    #[must_use]
    pub fn watch(&self) -> OutgoingWatch {
        OutgoingWatch {
            shared: self.clone(),
            seen: self.current(),
        }
    }
}

/// Tells a user of [`SharedOutgoing`] when its results and backoffs are outdated.
pub struct OutgoingWatch {
    shared: SharedOutgoing,
    seen: Arc<Outgoing>,
}

impl OutgoingWatch {
    /// Whether the credentials have been replaced since the last call.
    pub fn take_change(&mut self) -> bool {
        let before = std::mem::replace(&mut self.seen, self.shared.current());
        !Arc::ptr_eq(&before, &self.seen)
    }
}

impl From<Outgoing> for SharedOutgoing {
    fn from(outgoing: Outgoing) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(outgoing)))
    }
}

pub(super) struct PeerContext {
    pub(super) settings: PeerSettings,
    pub(super) notify: Box<dyn Fn(Event) + Send + Sync>,
    pub(super) resolver: Arc<Resolver>,
}
