//! Runs the controller's queries to brokers, with limits that hanging brokers cannot exhaust.
//!
//! A query starts with a permit of the semaphore `first`, and exchanges it for one of `slow` if it
//! takes long. If neither has a free permit then, the query fails. So new queries never wait long.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use kraftd_core::keys::BROKER_CLIENT_CONFIG;
use kraftd_core::types::log_end::{LogEnds, LogQuery, QueryFailure, Wanted};
use kraftd_core::types::{BrokerEpoch, NodeId, SecurityProtocol};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

use super::client::{BrokerClient, Recipient};
use super::idle_connections::IdleConnections;
use crate::client::peer::shared::PeerSettings;
use crate::client::peer::shared::SharedOutgoing;
use crate::lock;
use crate::open_files::OpenFiles;
use kraftd_config::HostPort;

/// How long to wait for each response of a broker, unless the client config sets a timeout.
pub const BROKER_TIMEOUT: Duration = Duration::from_secs(10);
/// A whole query may take this many request timeouts.
const TIMEOUTS_MAX: u32 = 3;
/// How long a query may keep others from starting.
const SLOW_AFTER: Duration = Duration::from_secs(1);
/// The most concurrent queries to one registration of a broker. That leaves room for retries of an
/// unanswered query, and for the two periodic samples of log ends and high watermarks.
const BROKER_QUERIES_MAX: usize = 5;

impl PeerSettings {
    /// The PLAINTEXT settings for a process that has no client config for brokers.
    pub fn for_brokers() -> Self {
        Self {
            node_id: NodeId::NONE,
            own: Vec::new(),
            entrances: Vec::new(),
            request_timeout: BROKER_TIMEOUT,
            idle_max: None,
            outgoing: SharedOutgoing::default(),
        }
    }
}

pub(super) struct Queries {
    client: BrokerClient,
    first: Semaphore,
    slow: Semaphore,
    slow_after: Duration,
    /// Counts the queries to each registration of a broker: each unfinished query holds a
    /// reference.
    brokers: Mutex<HashMap<(NodeId, BrokerEpoch), Weak<()>>>,
    kept: Arc<IdleConnections>,
}

impl Queries {
    /// Creates the runner of queries. It connects with PLAINTEXT if `settings` is `None`.
    pub(super) fn new(settings: Option<PeerSettings>, cluster_id: &str) -> Self {
        let settings = settings.unwrap_or_else(PeerSettings::for_brokers);
        // The two semaphores together allow half of the outgoing connections. The quorum needs only
        // a few of the rest.
        let slots = OpenFiles::current().outgoing_max() as usize / 4;
        Self {
            client: BrokerClient::new(settings, cluster_id),
            first: Semaphore::new(slots),
            slow: Semaphore::new(slots),
            slow_after: SLOW_AFTER,
            brokers: Mutex::default(),
            kept: Arc::new(IdleConnections::new(
                OpenFiles::current().kept_max() as usize / 2,
            )),
        }
    }

    pub(super) async fn run(&self, query: &LogQuery) -> LogEnds {
        self.check_protocol(query.security_protocol)?;
        let to = Recipient {
            broker: query.broker,
            address: HostPort {
                host: query.host.clone(),
                port: query.port,
            },
        };

        let wanted = query.wanted;
        let purpose = (query.broker, query.epoch, std::mem::discriminant(&wanted));
        let mut kept = self.kept.take(purpose);
        let work = Box::pin(
            self.client
                .query_over(&mut kept, &to, wanted, &query.partitions),
        );
        let ends = self.limit((query.broker, query.epoch), work).await;

        // Only samples are repeated, so only their connections are kept.
        if wanted != Wanted::Extents
            && let Some(connection) = kept
        {
            self.kept.put(purpose, connection);
        }
        ends
    }

    fn check_protocol(&self, id: i16) -> Result<(), QueryFailure> {
        let own = self.client.settings.protocol();
        if own.id() == id {
            return Ok(());
        }

        let theirs = SecurityProtocol::ALL.iter().find(|known| known.id() == id);
        Err(QueryFailure::Rejected(format!(
            "the listener uses {}, not {}: set security.protocol in the client config named by \
             {BROKER_CLIENT_CONFIG}",
            theirs.map_or("an unknown protocol", |known| known.name()),
            own.name()
        )))
    }

    /// Runs a query within the limits of slots, of queries to one broker, and of time.
    async fn limit(
        &self,
        broker: (NodeId, BrokerEpoch),
        work: impl Future<Output = LogEnds>,
    ) -> LogEnds {
        let late = || QueryFailure::Failed("no response in time".to_owned());
        let _running = self.admit(broker).ok_or_else(late)?;

        let limited = async {
            let slot = self.first.acquire().await.ok()?;
            tokio::select! {
                ends = work => Some(ends),
                () = self.displaced(slot) => None,
            }
        };
        let ends = timeout(self.client.settings.request_timeout * TIMEOUTS_MAX, limited).await;
        ends.ok().flatten().ok_or_else(late)?
    }

    /// Counts a query until the result is dropped. Returns `None` if the broker has too many.
    fn admit(&self, broker: (NodeId, BrokerEpoch)) -> Option<Arc<()>> {
        let mut brokers = lock(&self.brokers);
        brokers.retain(|_, running| running.strong_count() > 0);
        let running = brokers
            .get(&broker)
            .and_then(Weak::upgrade)
            .unwrap_or_default();
        brokers.insert(broker, Arc::downgrade(&running));
        (Arc::strong_count(&running) <= BROKER_QUERIES_MAX).then_some(running)
    }

    /// Holds the slot of a query, and returns when the query must make way for others.
    async fn displaced(&self, slot: SemaphorePermit<'_>) {
        loop {
            sleep(self.slow_after).await;
            if let Ok(_slot) = self.slow.try_acquire() {
                drop(slot);
                return std::future::pending().await;
            }
            if self.first.available_permits() == 0 {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::task::{JoinSet, yield_now};

    use super::*;

    /// Two slots in each set, and a query to each of `brokers` that is never answered.
    async fn hanging(brokers: &[i32]) -> (Arc<Queries>, JoinSet<LogEnds>) {
        let queries = Arc::new(Queries {
            first: Semaphore::new(2),
            slow: Semaphore::new(2),
            slow_after: Duration::from_millis(10),
            ..Queries::new(None, "")
        });
        let mut tasks = JoinSet::new();
        for &id in brokers {
            let queries = Arc::clone(&queries);
            tasks
                .spawn(async move { queries.limit((NodeId(id), BrokerEpoch(1)), pending()).await });
        }
        yield_now().await;
        (queries, tasks)
    }

    #[tokio::test]
    async fn hanging_brokers_make_way() {
        let (queries, mut tasks) = hanging(&[1, 2, 3, 4, 5]).await;
        let ends = queries.limit((NodeId(9), BrokerEpoch(1)), ready(Ok(Vec::new())));
        assert_eq!(ends.await, Ok(Vec::new()));
        assert!(tasks.join_next().await.unwrap().unwrap().is_err());
        assert_eq!(queries.slow.available_permits(), 0, "two still wait");
    }

    #[tokio::test]
    async fn endless_query_fails() {
        let mut queries = Queries::new(None, "");
        queries.client.settings.request_timeout = Duration::from_millis(1);
        let ends = queries.limit((NodeId(1), BrokerEpoch(1)), pending()).await;
        assert!(matches!(ends, Err(QueryFailure::Failed(_))));
    }

    #[tokio::test]
    async fn restarted_broker_has_its_own_limit() {
        let (queries, _tasks) = hanging(&[1; BROKER_QUERIES_MAX]).await;
        let query = |epoch| queries.limit((NodeId(1), BrokerEpoch(epoch)), ready(Ok(Vec::new())));
        assert!(query(1).await.is_err());
        assert!(query(2).await.is_ok());
    }

    #[tokio::test]
    async fn listener_with_another_protocol_gets_no_connection() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let query = LogQuery {
            broker: NodeId(1),
            epoch: BrokerEpoch(1),
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr().unwrap().port(),
            security_protocol: SecurityProtocol::SaslSsl.id(),
            wanted: Wanted::Extents,
            partitions: Vec::new(),
        };
        let ends = Queries::new(None, "").run(&query).await;
        assert!(matches!(ends, Err(QueryFailure::Rejected(it)) if it.contains("uses SASL_SSL")));
        assert!(listener.accept().is_err());
    }
}
