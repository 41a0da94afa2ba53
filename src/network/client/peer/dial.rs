//! Opens connections: tries all addresses of the host, then does the TLS handshake and the SASL
//! authentication.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kraftd_common::reason::CallStep;
use kraftd_core::raft::CallFault;
use rustix::net::sockopt;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use super::errors::{PeerError, fault_of, handshake_error};
use super::login::authenticate;
use super::steps::StepTimeout;
use crate::client::Outgoing;
use kraftd_security::transport::Stream;

/// An idle connection fails after so many TCP keepalive probes without a response.
const KEEPALIVE_PROBES_MAX: u32 = 5;
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);

static CONNECTIONS_FORBIDDEN: AtomicBool = AtomicBool::new(false);

/// Makes all further connections and port probes of this process to Kafka nodes fail. A restore
/// drill starts without the address of any node, but a client can register one.
pub fn forbid_connections() {
    CONNECTIONS_FORBIDDEN.store(true, Relaxed);
}

/// Tries the addresses in order, each for its share of the time.
pub(in crate::client) async fn connect(
    addresses: &[SocketAddr],
    deadline: Instant,
) -> Result<TcpStream, PeerError> {
    if CONNECTIONS_FORBIDDEN.load(Relaxed) {
        let text = "a restore drill connects to no other node".to_owned();
        return Err(PeerError::new(CallFault::Silent, text).at(CallStep::Connect));
    }

    // `Closed` only if all addresses refuse the connection.
    let mut fault = CallFault::Closed;
    let mut reasons = Vec::new();

    for (tried, address) in addresses.iter().enumerate() {
        let left = u32::try_from(addresses.len() - tried).unwrap_or(u32::MAX);
        let now = Instant::now();
        let share = now + deadline.saturating_duration_since(now) / left;
        match timeout_at(share, TcpStream::connect(address)).await {
            Ok(Ok(stream)) if is_self_connected(&stream) => {
                // Without a reset, the port would stay in use for a minute.
                let _ = stream.set_zero_linger();
                reasons.push("connection refused".to_owned());
            }
            Ok(Ok(stream)) => match set_socket_options(&stream) {
                Ok(()) => return Ok(stream),
                Err(error) => reasons.push(error.to_string()),
            },
            Ok(Err(error)) => {
                if fault_of(&error) != CallFault::Closed {
                    fault = CallFault::Silent;
                }
                reasons.push(error.to_string());
            }
            Err(_) => {
                fault = CallFault::Silent;
                reasons.push("no connection in time".to_owned());
            }
        }
    }

    // Callers name the host, so its addresses matter only if they differ.
    let text = match &reasons[..] {
        [first, rest @ ..] if rest.iter().all(|other| other == first) => first.clone(),
        _ => {
            let each = addresses.iter().zip(&reasons);
            Vec::from_iter(each.map(|(address, reason)| format!("{address}: {reason}"))).join("; ")
        }
    };
    Err(PeerError {
        tried: addresses.to_vec(),
        ..PeerError::new(fault, text).at(CallStep::Connect)
    })
}

/// Enables TCP keepalive and TCP_NODELAY. Keepalive detects a failed link of an idle connection,
/// and keeps a firewall from forgetting the connection.
fn set_socket_options(stream: &TcpStream) -> io::Result<()> {
    sockopt::set_tcp_keepidle(stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(stream, KEEPALIVE_PROBES_MAX)?;
    sockopt::set_socket_keepalive(stream, true)?;
    stream.set_nodelay(true)
}

/// A connection after its TLS handshake and SASL authentication.
pub(super) struct ReadyStream {
    pub(super) stream: Stream,
    /// When to re-authenticate; `None` if the SASL session does not expire.
    pub(super) renew_at: Option<Instant>,
}

/// Connects, and does the TLS handshake and the SASL authentication. An error of the last two is
/// never [`CallFault::Closed`], because the other process is evidently running.
pub(super) async fn open(
    (host, addresses): (&str, &[SocketAddr]),
    outgoing: &Outgoing,
    steps: StepTimeout<'_>,
) -> Result<ReadyStream, PeerError> {
    (steps.progressed)();
    let stream = connect(addresses, Instant::now() + steps.limit).await?;
    (steps.progressed)();

    let mut stream = match &outgoing.tls {
        Some(tls) => {
            let failed = |error| handshake_error(&error, error.to_string());
            let connected = async { tls.connect(stream, host).await.map_err(failed) };
            let result = steps.run_first(connected).await;
            result.map_err(|error| error.at(CallStep::Tls))?
        }
        None => Stream::Plain(stream),
    };

    let renew_at = match &outgoing.login {
        Some(login) => {
            let result = authenticate(&mut stream, login, host, steps).await;
            result.map_err(|error| error.at(CallStep::Login))?
        }
        None => None,
    };
    Ok(ReadyStream { stream, renew_at })
}

/// Whether a connection is connected to itself. That happens after many attempts to reach an unused
/// local port in the range of ephemeral ports.
fn is_self_connected(stream: &TcpStream) -> bool {
    match (stream.local_addr(), stream.peer_addr()) {
        (Ok(local), Ok(peer)) => local == peer,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn idle_connection_is_probed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let deadline = Instant::now() + Duration::from_secs(30);
        let addresses = [listener.local_addr().unwrap()];
        let stream = connect(&addresses, deadline).await.ok().unwrap();
        assert!(sockopt::socket_keepalive(&stream).unwrap());
        assert_eq!(sockopt::tcp_keepidle(&stream).unwrap(), KEEPALIVE_INTERVAL);
    }

    #[tokio::test]
    async fn connection_to_itself_is_recognized() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let own = socket.local_addr().unwrap();
        assert!(is_self_connected(&socket.connect(own).await.unwrap()));

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        assert!(!is_self_connected(
            &TcpStream::connect(address).await.unwrap()
        ));
    }
}
