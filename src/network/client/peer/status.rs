//! The status of the connection to another node, for people.

use std::net::SocketAddr;
use std::time::Duration;

use kraftd_core::raft::PeerName;
use kraftd_core::types::HostPort;

/// The status of the connection to another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The node to which the connection leads.
    pub name: PeerName,
    /// The host of the last attempt, from the configuration or from the quorum.
    pub host: String,
    /// The port of the last attempt.
    pub port: u16,
    /// The addresses of the host at the last attempt; empty if the lookup failed.
    pub addresses: Vec<SocketAddr>,
    /// The address of the open connection.
    pub connected: Option<SocketAddr>,
    /// Why the last attempt failed or the last connection broke; `None` while connected.
    pub error: Option<String>,
    /// The time since the last response, or part of a long one.
    pub seen: Option<Duration>,
    /// The bytes that have arrived of an incomplete response.
    pub partial_bytes: usize,
}

impl PeerStatus {
    /// The peer's host and port.
    #[must_use]
    pub fn address(&self) -> HostPort {
        HostPort::new(&self.host, self.port)
    }

    pub(super) const fn new(name: PeerName) -> Self {
        Self {
            name,
            host: String::new(),
            port: 0,
            addresses: Vec::new(),
            connected: None,
            error: None,
            seen: None,
            partial_bytes: 0,
        }
    }
}

impl std::fmt::Display for PeerStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {}", self.name, self.address())?;
        if self.addresses.is_empty() {
            f.write_str(" (not resolved)")?;
        } else {
            let addresses = self.addresses.iter();
            let addresses: Vec<_> = addresses.map(|address| address.ip().to_string()).collect();
            write!(f, " ({})", addresses.join(", "))?;
        }

        match (&self.connected, &self.error) {
            (Some(_), _) => f.write_str(": connected")?,
            (None, Some(error)) => write!(f, ": {error}")?,
            (None, None) => f.write_str(": not connected")?,
        }

        match self.seen {
            Some(ago) => write!(f, ", last response {} ms ago", ago.as_millis()),
            None => f.write_str(", no response yet"),
        }
    }
}
