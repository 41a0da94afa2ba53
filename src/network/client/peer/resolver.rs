//! Looks up hosts. A host has one lookup at a time, which outlives the attempt that started it: a
//! resolver that hangs blocks only one thread, and a slow one still helps the next attempt. While a
//! lookup is slow, the addresses of the last one serve.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use kraftd_core::types::Host;
use tokio::sync::watch;
use tokio::time::timeout;

use super::errors::{PeerError, transient_error};
use crate::lock;

/// The most addresses of one host that are tried.
const ADDRESSES_MAX: usize = 16;
/// Above this number, hosts without a running lookup are forgotten.
const CACHED_HOSTS_MAX: usize = 1_024;
/// How long to wait for a lookup before the last known addresses are used. A working resolver
/// responds in this time.
const CACHE_FALLBACK_DELAY: Duration = Duration::from_millis(200);

type LookupFuture = Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send>>;

/// Looks up the addresses of a host and port.
pub(super) type LookupFn = Arc<dyn Fn(String, u16) -> LookupFuture + Send + Sync>;

/// The receiver for the result of a lookup, which is `None` while the lookup runs.
type Lookup = watch::Receiver<Option<Result<Vec<SocketAddr>, PeerError>>>;

struct HostLookups {
    lookup: Lookup,
    /// The addresses from the last successful lookup before `lookup`.
    known: Option<Vec<SocketAddr>>,
}

impl HostLookups {
    /// Whether the lookup still runs. It does not if its task has ended with its runtime.
    fn is_running(&self) -> bool {
        self.lookup.borrow().is_none() && self.lookup.has_changed().is_ok()
    }
}

pub(in crate::client) struct Resolver {
    resolve: LookupFn,
    hosts: Mutex<HashMap<(String, u16), HostLookups>>,
}

/// The system's resolver, for all connections of the process.
pub(in crate::client) fn system() -> Arc<Resolver> {
    static SYSTEM: LazyLock<Arc<Resolver>> = LazyLock::new(|| {
        Resolver::new(Arc::new(|host, port| {
            Box::pin(async move {
                let host = Host::new(&host).bare().into_owned();
                let found = tokio::net::lookup_host((host, port)).await?;
                Ok(found.take(ADDRESSES_MAX).collect())
            })
        }))
    });
    Arc::clone(&SYSTEM)
}

impl Resolver {
    pub(super) fn new(resolve: LookupFn) -> Arc<Self> {
        let hosts = Mutex::default();
        Arc::new(Self { resolve, hosts })
    }

    pub(in crate::client) async fn addresses(
        &self,
        (host, port): (&str, u16),
        limit: Duration,
    ) -> Result<Vec<SocketAddr>, PeerError> {
        let (mut lookup, known) = self.look_up(host, port);
        let limit = known
            .as_ref()
            .map_or(limit, |_| limit.min(CACHE_FALLBACK_DELAY));
        match timeout(limit, lookup.wait_for(Option::is_some)).await {
            Ok(ended) => (ended.ok().and_then(|result| result.clone()))
                .unwrap_or_else(|| Err(transient_error("the lookup of the host failed"))),
            Err(_) => known.ok_or_else(|| transient_error("host not resolved in time")),
        }
    }

    /// Returns the running lookup or a new one, and the last known addresses.
    fn look_up(&self, host: &str, port: u16) -> (Lookup, Option<Vec<SocketAddr>>) {
        let mut hosts = lock(&self.hosts);
        let key = (host.to_owned(), port);
        let known = match hosts.get(&key) {
            Some(entry) if entry.is_running() => {
                return (entry.lookup.clone(), entry.known.clone());
            }
            Some(entry) => (entry.lookup.borrow().clone())
                .and_then(Result::ok)
                .or_else(|| entry.known.clone()),
            None => None,
        };

        if hosts.len() >= CACHED_HOSTS_MAX {
            hosts.retain(|_, entry| entry.is_running());
        }

        let (sender, lookup) = watch::channel(None);
        let resolving = (self.resolve)(host.to_owned(), port);
        tokio::spawn(async move {
            sender.send_replace(Some(match resolving.await {
                Ok(addresses) if addresses.is_empty() => {
                    Err(transient_error("the host has no address"))
                }
                Ok(addresses) => Ok(addresses),
                Err(error) => Err(transient_error(format!("cannot resolve the host: {error}"))),
            }));
        });

        let result = (lookup.clone(), known.clone());
        hosts.insert(key, HostLookups { lookup, known });
        result
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

    use super::*;

    const HOST: (&str, u16) = ("host", 1);
    const SHORT: Duration = Duration::from_millis(5);
    const LONG: Duration = Duration::from_secs(20);

    /// Each lookup waits for its result from the test: a port, or 0 for a failure.
    fn resolver() -> (Arc<Resolver>, UnboundedSender<u16>) {
        let (results, queue) = unbounded_channel();
        let queue = Arc::new(tokio::sync::Mutex::new(queue));
        let resolver = Resolver::new(Arc::new(move |_, _| {
            let queue = Arc::clone(&queue);
            Box::pin(async move {
                match queue.lock().await.recv().await {
                    Some(port @ 1..) => Ok(vec![SocketAddr::from(([127, 0, 0, 1], port))]),
                    _ => Err(io::Error::other("no server")),
                }
            })
        }));
        (resolver, results)
    }

    async fn port(resolver: &Resolver, limit: Duration) -> Result<u16, String> {
        let found = resolver.addresses(HOST, limit).await;
        found.map(|it| it[0].port()).map_err(|it| it.text)
    }

    #[tokio::test]
    async fn result_of_a_slow_lookup_serves_the_next_attempt() {
        let (resolver, results) = resolver();
        let late = Err("host not resolved in time".to_owned());
        assert_eq!(port(&resolver, SHORT).await, late);
        let (mut running, _) = resolver.look_up(HOST.0, HOST.1);
        results.send(7).unwrap();
        running.wait_for(Option::is_some).await.unwrap();
        assert_eq!(port(&resolver, LONG).await, Ok(7));
    }

    #[tokio::test]
    async fn last_address_serves_only_while_a_lookup_runs() {
        let (resolver, results) = resolver();
        results.send(7).unwrap();
        assert_eq!(port(&resolver, LONG).await, Ok(7));
        assert_eq!(port(&resolver, SHORT).await, Ok(7));
        results.send(0).unwrap();
        let failed = Err("cannot resolve the host: no server".to_owned());
        assert_eq!(port(&resolver, LONG).await, failed);
        assert_eq!(port(&resolver, SHORT).await, Ok(7));
        results.send(8).unwrap();
        assert_eq!(port(&resolver, LONG).await, Ok(8));
    }
}
