//! Queries all active brokers for the logs of partitions without a leader.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use kraftd_config::HostPort;
use kraftd_core::image::{Broker, FoundPartition, Image};
use kraftd_core::types::log_end::{NoLogEnd, QueriedPartition, QueryFailure};
use kraftd_core::types::{NodeId, PartitionId, SecurityProtocol, Uuid};
use kraftd_diagnosis::elect::{LogQueryResult, first_query, next_queries};
use kraftd_network::client::PeerSettings;
use kraftd_network::client::brokers::{BrokerClient, PARALLEL_QUERIES_MAX, Recipient};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The maximum number of partitions in one query.
const PARTITIONS_MAX: usize = 2_000;
/// How long failed queries are retried. A broker opens its ports after its unfencing, and gets the
/// metadata later than this process.
const RETRY_TIME: Duration = Duration::from_secs(5);
/// How long throttled queries are retried while none passes. A client quota pauses a broker for its
/// whole window, which is 11 s by default.
const THROTTLE_TIME: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The answers about the replicas' logs, by topic, partition and broker.
pub(crate) type Answers = BTreeMap<(Uuid, PartitionId, i32), LogQueryResult>;

/// Which listener of the brokers gets the queries.
pub(crate) enum Listener<'a> {
    Named(&'a str),
    First(SecurityProtocol),
}

impl<'a> Listener<'a> {
    /// The listener with the addresses that a bootstrap broker has listed. That list may be
    /// outdated.
    pub(crate) fn with(image: &'a Image, listed: &BTreeMap<NodeId, HostPort>) -> Option<Self> {
        listed.iter().find_map(|(id, address)| {
            let mut endpoints = image.broker(*id)?.endpoints.iter();
            let endpoint = endpoints.find(|endpoint| endpoint.address() == *address)?;
            Some(Self::Named(&endpoint.name))
        })
    }

    /// The first listener with the security protocol of this client.
    pub(crate) fn first_for(settings: &PeerSettings) -> Self {
        Self::First(settings.protocol())
    }

    fn of(&self, broker: &Broker) -> anyhow::Result<HostPort> {
        let mut all = broker.endpoints.iter();
        let (found, name) = match *self {
            Self::Named(name) => (all.find(|known| known.name == name), name),
            Self::First(own) => (
                all.find(|known| known.security_protocol == own.id()),
                own.name(),
            ),
        };
        found
            .map(|endpoint| endpoint.address())
            .with_context(|| format!("it has no {name} listener"))
    }
}

/// The active brokers of a cluster, with the client config and the listener for queries to them.
pub(crate) struct Brokers<'a> {
    pub(crate) settings: &'a PeerSettings,
    pub(crate) cluster_id: &'a str,
    pub(crate) listener: &'a Listener<'a>,
    pub(crate) image: &'a Image,
}

impl Brokers<'_> {
    /// Queries the replicas of `partitions` until their logs can be compared. The answers of one
    /// round determine the queries of the next, and the number of rounds is limited.
    pub(crate) async fn collect(&self, partitions: &[FoundPartition<'_>]) -> Answers {
        let mut answers = Answers::new();
        let mut queries = Vec::from_iter(partitions.iter().flat_map(|found| {
            let replicas = found.state.replicas().iter();
            replicas.map(|id| (*id, first_query(*found)))
        }));

        while !queries.is_empty() {
            for (key, newer) in self.query(queries).await {
                match (answers.get_mut(&key), newer) {
                    (Some(Ok(Ok(log))), Ok(Ok(newer))) => log.update(newer),
                    (_, newer) => drop(answers.insert(key, newer)),
                }
            }

            queries = Vec::from_iter(partitions.iter().flat_map(|found| {
                let log = |id| {
                    let answer = answers.get(&(found.topic.id(), found.index, id))?;
                    answer.as_ref().ok()?.as_ref().ok()
                };
                next_queries(*found, log)
            }));
        }
        answers
    }

    async fn query(&self, queries: Vec<(i32, QueriedPartition)>) -> Answers {
        let mut by_broker = BTreeMap::<_, Vec<_>>::new();
        for (id, partition) in queries {
            by_broker.entry(NodeId(id)).or_default().push(partition);
        }

        let mut answers = Answers::new();
        let mut tasks = JoinSet::new();
        for (id, partitions) in by_broker {
            let Some(broker) = self.image.broker(id).filter(|broker| broker.is_active()) else {
                continue;
            };
            if tasks.len() == PARALLEL_QUERIES_MAX
                && let Some(done) = tasks.join_next().await
            {
                answers.append(&mut done.expect("a query does not panic"));
            }
            let to = self.listener.of(broker).map(|address| Recipient {
                broker: id,
                address,
            });
            let client = BrokerClient::new(self.settings.clone(), self.cluster_id);
            tasks.spawn(query_with_retries(client, id, to, partitions));
        }

        answers.extend(tasks.join_all().await.into_iter().flatten());
        answers
    }
}

/// Queries one broker. The result has an entry for each partition in `rest`.
async fn query_with_retries(
    client: BrokerClient,
    NodeId(id): NodeId,
    mut recipient: anyhow::Result<Recipient>,
    mut rest: Vec<QueriedPartition>,
) -> Answers {
    let mut answers = Answers::new();
    let started_at = Instant::now();
    let mut answered_at = started_at;
    let mut size = PARTITIONS_MAX;
    let key = |partition: &QueriedPartition| (partition.topic_id, partition.index, id);

    while let (Ok(to), false) = (&recipient, rest.is_empty()) {
        let some = &rest[..size.min(rest.len())];
        let ends = client.query(to, some).await;
        let may_retry = started_at.elapsed() < RETRY_TIME;
        let ends = match ends {
            Ok(ends) => ends,
            Err(QueryFailure::Failed(_)) if may_retry => {
                sleep(RETRY_PAUSE).await;
                continue;
            }
            Err(why) => {
                recipient = Err(anyhow!("{why}"));
                break;
            }
        };

        // A broker throttles the same query again, until its quota has recovered.
        size = if ends.contains(&Err(NoLogEnd::Throttled)) {
            some.len().div_ceil(2)
        } else {
            PARTITIONS_MAX.min(2 * size)
        };

        let mut has_progressed = false;
        for (partition, end) in some.iter().zip(ends) {
            let is_temporary =
                end == Err(NoLogEnd::Throttled) || (may_retry && end == Err(NoLogEnd::Unavailable));
            if !is_temporary {
                answers.insert(key(partition), Ok(end));
                has_progressed = true;
            }
        }
        rest.retain(|partition| !answers.contains_key(&key(partition)));

        if has_progressed {
            answered_at = Instant::now();
        } else if answered_at.elapsed() < THROTTLE_TIME {
            sleep(RETRY_PAUSE).await;
        } else {
            let throttled = |partition| (key(&partition), Ok(Err(NoLogEnd::Throttled)));
            answers.extend(rest.drain(..).map(throttled));
        }
    }

    if let Err(why) = recipient {
        let failure = std::iter::repeat(Err(format!("{why:#}").into()));
        answers.extend(rest.iter().map(key).zip(failure));
    }
    answers
}
