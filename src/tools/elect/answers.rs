//! Queries all active brokers for the logs of partitions without a leader.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::advice::elect::Answer;
use crate::config::HostPort;
use crate::image::{Broker, FoundPartition, Image};
use crate::records::Endpoint;
use crate::server::PeerSettings;
use crate::server::peer::log_ends;
use crate::tools::brokers::PARALLEL;
use crate::types::log_end::{NoLogEnd, QueriedPartition, QueryFailure};
use crate::types::{NodeId, PartitionId, SecurityProtocol, Uuid};

/// Limit of partitions in one query.
const PARTITIONS_MAX: usize = 2_000;
/// A broker opens its ports after its unfencing, and gets the metadata later than this process.
const RETRY_TIME: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// By topic, partition and broker.
pub(crate) type Answers = BTreeMap<(Uuid, PartitionId, i32), Answer>;

/// Which listener of the brokers gets the queries.
pub(crate) enum Listener<'a> {
    Named(&'a str),
    First(SecurityProtocol),
}

impl<'a> Listener<'a> {
    /// The one with the addresses that a bootstrap broker has listed. That list may be outdated.
    pub(crate) fn with(image: &'a Image, listed: &BTreeMap<NodeId, HostPort>) -> Option<Self> {
        listed.iter().find_map(|(id, address)| {
            let mut endpoints = image.broker(*id)?.endpoints.iter();
            Some(Self::Named(
                &endpoints.find(|it| address_of(it) == *address)?.name,
            ))
        })
    }

    /// The first one with the protocol of this client.
    pub(crate) const fn first_for(settings: &PeerSettings) -> Self {
        Self::First(settings.protocol())
    }

    fn of(&self, broker: &Broker) -> Result<HostPort, String> {
        let mut all = broker.endpoints.iter();
        let (found, name) = match *self {
            Self::Named(name) => (all.find(|it| it.name == name), name),
            Self::First(own) => (all.find(|it| it.security_protocol == own.id()), own.name()),
        };
        found
            .map(address_of)
            .ok_or_else(|| format!("it has no {name} listener"))
    }
}

fn address_of(endpoint: &Endpoint) -> HostPort {
    let (host, port) = (endpoint.host.clone(), endpoint.port);
    HostPort { host, port }
}

pub(crate) async fn collect(
    settings: &PeerSettings,
    listener: &Listener<'_>,
    image: &Image,
    partitions: &[FoundPartition<'_>],
) -> Answers {
    let (mut answers, mut tasks) = (Answers::new(), JoinSet::new());
    for broker in image.brokers().values().filter(|it| it.is_active()) {
        let own = partitions
            .iter()
            .filter(|it| it.2.replicas().contains(&broker.id.0));
        let own = own.map(|(topic, index, it)| QueriedPartition {
            topic: topic.shared_name(),
            topic_id: topic.id(),
            index: *index,
            leader_epoch: it.leader_epoch(),
        });
        if tasks.len() == PARALLEL
            && let Some(done) = tasks.join_next().await
        {
            answers.append(&mut done.expect("a query does not panic"));
        }
        tasks.spawn(of_broker(
            settings.clone(),
            broker.id,
            listener.of(broker),
            own.collect(),
        ));
    }
    answers.extend(tasks.join_all().await.into_iter().flatten());
    answers
}

/// Has an entry for each of `partitions`.
async fn of_broker(
    settings: PeerSettings,
    NodeId(id): NodeId,
    mut address: Result<HostPort, String>,
    partitions: Vec<QueriedPartition>,
) -> Answers {
    let (mut answers, deadline) = (Answers::new(), Instant::now() + RETRY_TIME);
    for some in partitions.chunks(PARTITIONS_MAX) {
        let keys = some.iter().map(|it| (it.topic_id, it.index, id));
        while let Ok(to) = &address {
            let ends = log_ends::query(&settings, to, some).await;
            let may_retry = Instant::now() < deadline;
            match ends {
                Ok(ends) if may_retry && ends.contains(&Err(NoLogEnd::Unavailable)) => {
                    sleep(RETRY_PAUSE).await;
                }
                Err(QueryFailure::Failed(_)) if may_retry => sleep(RETRY_PAUSE).await,
                Ok(ends) => {
                    answers.extend(keys.clone().zip(ends.into_iter().map(Ok)));
                    break;
                }
                Err(QueryFailure::Failed(why) | QueryFailure::Rejected(why)) => address = Err(why),
            }
        }
        if let Err(why) = &address {
            answers.extend(keys.zip(std::iter::repeat(Err(why.as_str().into()))));
        }
    }
    answers
}
