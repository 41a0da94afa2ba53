//! Opens connections: resolves the host each time and tries all its addresses.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use super::errors::{PeerError, fault_of, silent};
use super::login::log_in;
use crate::net::Stream;
use crate::raft::CallFault;
use crate::server::security::Outgoing;

/// The number of addresses that are tried.
const ADDRESSES_MAX: usize = 16;

type Resolving = Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send>>;

/// Looks up the addresses of a host and port.
pub(super) type Resolve = Arc<dyn Fn(String, u16) -> Resolving + Send + Sync>;

/// The system's resolver.
pub(super) fn system() -> Resolve {
    Arc::new(|host, port| {
        Box::pin(async move {
            let found = tokio::net::lookup_host((host, port)).await?;
            Ok(found.take(ADDRESSES_MAX).collect())
        })
    })
}

/// A lookup that may outlive the attempt that started it, so that a resolver that hangs blocks only
/// one thread.
#[derive(Default)]
pub(super) struct Lookup(Option<Pending>);

/// Host, port and result.
type Pending = (String, u16, JoinHandle<io::Result<Vec<SocketAddr>>>);

impl Lookup {
    /// Resolves a host, or waits for the unfinished lookup of an earlier attempt.
    pub(super) async fn resolve(
        &mut self,
        resolve: &Resolve,
        (host, port): (&str, u16),
        deadline: Instant,
    ) -> Result<Vec<SocketAddr>, PeerError> {
        let fresh = match &self.0 {
            Some((old, at, task)) => old == host && *at == port && !task.is_finished(),
            None => false,
        };
        if !fresh {
            let task = tokio::spawn(resolve(host.to_owned(), port));
            self.0 = Some((host.to_owned(), port, task));
        }
        let Some((.., task)) = &mut self.0 else {
            return Err(silent("no lookup in progress".to_owned()));
        };
        let Ok(ended) = timeout_at(deadline, task).await else {
            return Err(silent("host not resolved in time".to_owned()));
        };
        self.0 = None;
        let found = ended
            .map_err(io::Error::other)
            .flatten()
            .map_err(|error| silent(format!("cannot resolve the host: {error}")))?;
        if found.is_empty() {
            return Err(silent("the host has no address".to_owned()));
        }
        Ok(found)
    }
}

/// Tries the addresses in order, each for its share of the time.
pub(super) async fn connect(
    addresses: &[SocketAddr],
    deadline: Instant,
) -> Result<TcpStream, PeerError> {
    // `Closed` only if all addresses refuse the connection.
    let mut fault = CallFault::Closed;
    let mut reasons = Vec::new();
    for (tried, address) in addresses.iter().enumerate() {
        let left = u32::try_from(addresses.len() - tried).unwrap_or(u32::MAX);
        let now = Instant::now();
        let share = now + deadline.saturating_duration_since(now) / left;
        match timeout_at(share, TcpStream::connect(address)).await {
            Ok(Ok(stream)) if is_itself(&stream) => {
                // Else the port would stay in use for a minute.
                let _ = stream.set_zero_linger();
                reasons.push("connection refused".to_owned());
            }
            Ok(Ok(stream)) => match stream.set_nodelay(true) {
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
        [first, rest @ ..] if rest.iter().all(|it| it == first) => first.clone(),
        _ => {
            let each = addresses.iter().zip(&reasons);
            Vec::from_iter(each.map(|(address, reason)| format!("{address}: {reason}"))).join("; ")
        }
    };
    Err(PeerError { fault, text })
}

/// A connection after its TLS handshake and login.
pub(super) struct Ready {
    pub(super) stream: Stream,
    /// When to log in again.
    pub(super) renew_at: Option<Instant>,
}

/// Does the TLS handshake and the login. Errors are never `Closed`, because the other process runs.
pub(super) async fn secure(
    stream: TcpStream,
    host: &str,
    outgoing: &Outgoing,
) -> Result<Ready, PeerError> {
    let mut stream = match &outgoing.tls {
        Some(tls) => {
            let connected = tls.connect(stream, host).await;
            connected.map_err(silent)?
        }
        None => Stream::Plain(stream),
    };
    let renew_at = match &outgoing.login {
        Some(login) => {
            let lifetime = log_in(&mut stream, login, host).await.map_err(silent)?;
            lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime))
        }
        None => None,
    };
    Ok(Ready { stream, renew_at })
}

/// Whether a connection is connected to itself. That happens after many attempts to reach an unused
/// local port in the range of ephemeral ports.
fn is_itself(stream: &TcpStream) -> bool {
    match (stream.local_addr(), stream.peer_addr()) {
        (Ok(local), Ok(peer)) => local == peer,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpSocket};

    #[tokio::test]
    async fn connection_to_itself_is_recognized() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let own = socket.local_addr().unwrap();
        assert!(is_itself(&socket.connect(own).await.unwrap()));

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        assert!(!is_itself(&TcpStream::connect(address).await.unwrap()));
    }
}
