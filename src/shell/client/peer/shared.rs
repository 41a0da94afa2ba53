//! What all connections to other controllers share.

use std::sync::Arc;
use std::time::Duration;

use kraftd_core::node::Event;
use kraftd_core::types::{NodeId, SecurityProtocol};

use super::resolver::Resolver;
use crate::auth::ClientLogin;
use crate::config::HostPort;
use crate::config::client::ClientNames;
use crate::net::Tls;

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
    pub outgoing: Outgoing,
}

impl PeerSettings {
    /// The security protocol of outgoing connections.
    pub const fn protocol(&self) -> SecurityProtocol {
        protocol_with(self.outgoing.tls.is_some(), self.outgoing.login.is_some())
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
    pub login: Option<Arc<ClientLogin>>,
    /// Where an operator changes these configs, for messages.
    pub names: ClientNames,
}

impl std::fmt::Debug for Outgoing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Outgoing").finish_non_exhaustive()
    }
}

pub(super) struct Shared {
    pub(super) settings: PeerSettings,
    pub(super) notify: Box<dyn Fn(Event) + Send + Sync>,
    pub(super) resolver: Arc<Resolver>,
}
