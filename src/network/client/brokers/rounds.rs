//! Sends the queries of an [`ExternalBrokerMonitor`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kraftd_common::reason::{CallStep, Permission, Reason};
use kraftd_core::controller::protections::{ExternalBrokerMonitor, OffsetQueryResult};
use kraftd_core::image::{Broker, Image};
use kraftd_core::types::log_end::{LogAnswer, LogQuery, NoLogEnd, QueryFailure};
use kraftd_core::types::{self, BrokerEpoch, NodeId, SickBroker};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::client::{FailedQuery, Recipient};
use super::pool::{Pool, Target};
use crate::client::catch_panic;

/// A broker without an answer for this time is silent. The timeout of the pool is longer, and would
/// look like a failure.
const SILENCE: Duration = Duration::from_secs(3);
/// The length of the first round. It is enough for a fetch of each follower, and for a no-op
/// record.
const FIRST_PAUSE: Duration = Duration::from_millis(600);

/// The result of one round at one broker.
struct Visit {
    broker: NodeId,
    epoch: BrokerEpoch,
    reaction: OffsetQueryResult,
    failure: Option<QueryFailure>,
    answers: Vec<LogAnswer>,
}

/// Samples all active brokers in rounds, to find sick brokers from outside the controller.
pub struct Rounds {
    watch: ExternalBrokerMonitor,
    pool: Arc<Pool>,
    start: Instant,
    next: Option<Instant>,
    visits: JoinSet<Visit>,
    /// The brokers whose visit has not ended. They get no further one until then.
    busy: BTreeSet<NodeId>,
    obstacle: Option<Reason>,
}

fn at_broker(id: NodeId, why: &impl std::fmt::Display) -> Reason {
    Reason::Other(format!("cannot query broker {id}: {why}"))
}

impl Rounds {
    /// Creates the rounds, which sample about as many partitions as `partitions` says.
    pub fn new(pool: Arc<Pool>, partitions: usize) -> Self {
        Self {
            watch: ExternalBrokerMonitor::new(partitions),
            pool,
            start: Instant::now(),
            next: None,
            visits: JoinSet::new(),
            busy: BTreeSet::new(),
            obstacle: None,
        }
    }

    /// Excludes topics from the samples, because the brokers would deny their queries.
    pub fn leave_out(&mut self, topics: &BTreeSet<types::Uuid>) {
        topics.iter().for_each(|id| self.watch.exclude_topic(*id));
    }

    /// Whether more rounds can lead to a diagnosis.
    pub fn has_suspicion(&self, image: &Image) -> bool {
        let is_awaited = !self.busy.is_empty() && self.start.elapsed() < 2 * SILENCE;
        is_awaited || self.watch.has_suspicion(image)
    }

    /// The ids of the in-sync followers that are behind their leader and have stopped advancing;
    /// see [`ExternalBrokerMonitor::stalled_followers`].
    pub fn stalled(&self) -> BTreeSet<i32> {
        self.watch.stalled_followers(self.now())
    }

    /// Why some broker could not be sampled since the last call.
    pub const fn take_obstacle(&mut self) -> Option<Reason> {
        self.obstacle.take()
    }

    fn now(&self) -> types::Instant {
        types::Instant(u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Waits until the next round is due, and runs it. A late answer counts in a later round.
    ///
    /// `image` returns the current metadata. No image is kept during a wait: the node would then
    /// hold each partition twice that changes meanwhile.
    pub async fn next(&mut self, image: impl Fn() -> Image) -> Vec<SickBroker> {
        sleep_until(self.next.unwrap_or(self.start)).await;
        let period = Duration::from_millis(self.watch.round_interval_ms());
        let end = Instant::now() + self.next.map_or(FIRST_PAUSE, |_| period);
        self.next = Some(end);

        self.send(&image());
        while let Ok(Some(Ok(visit))) = timeout_at(end, self.visits.join_next()).await {
            self.receive(&image(), visit);
        }
        self.watch.finish_round(&image(), self.now())
    }

    fn send(&mut self, image: &Image) {
        let mut targets = BTreeMap::new();
        for broker in image.brokers().values().filter(|broker| broker.is_active()) {
            let target = self.pool.target(broker);
            // Only a refusal gets a backoff. Any other failure can be a sign of a sick broker, so
            // that broker is queried again.
            let refusal = self.pool.failure(&target).filter(Reason::is_refusal);
            match refusal.map_or_else(|| target.recipient(), Err) {
                Err(why) => self.obstacle = Some(at_broker(broker.id, &why)),
                Ok(to) if self.busy.insert(broker.id) => {
                    targets.insert(broker.id, (broker.epoch, target, to));
                }
                Ok(_) => {}
            }
        }

        let now = self.now();
        let pool = &self.pool;
        let mut queries = self.watch.start_round(image, now, |broker: &Broker| {
            targets.get(&broker.id)?;
            pool.client.endpoint(broker)
        });

        for (broker, (epoch, target, to)) in targets {
            let mut visit = Visit {
                broker,
                epoch,
                reaction: OffsetQueryResult::Failed,
                failure: None,
                answers: Vec::new(),
            };
            let broker_queries = queries.extract_if(.., |query| query.broker == broker);
            let broker_queries = broker_queries.collect();
            let pool = Arc::clone(pool);
            self.visits.spawn(async move {
                // Each visit must end with a result, or its broker would stay busy for good.
                let ended = catch_panic(visit.run(pool, target, to, broker_queries)).await;
                if let Err(panic) = ended {
                    visit.failure = Some(QueryFailure::Failed(panic.to_string()));
                }
                visit
            });
        }
    }

    fn receive(&mut self, image: &Image, visit: Visit) {
        let id = visit.broker;
        self.busy.remove(&id);
        if image.broker(id).is_none_or(|own| own.epoch != visit.epoch) {
            return;
        }

        self.watch.on_offset_result(id, visit.reaction);
        for answer in &visit.answers {
            self.watch.on_answer(image, answer, self.now());
            let mut ends = answer.ends.iter().flatten();
            if ends.any(|end| *end == Err(NoLogEnd::Denied)) {
                self.obstacle = Some(Reason::Denied(Permission::DescribeTopics));
            }
        }
        if let Some(why) = visit.failure {
            self.obstacle = Some(at_broker(id, &why));
        }
    }
}

impl Visit {
    async fn run(
        &mut self,
        pool: Arc<Pool>,
        target: Target,
        to: Recipient,
        queries: Vec<LogQuery>,
    ) {
        let late = || QueryFailure::Failed("no response in time".to_owned());
        let mut kept = pool.idle(&target);
        let client = &pool.client;
        let host = to.address.host().bare();
        let address = (&*host, to.address.port);
        match timeout(SILENCE, client.metadata_offset(&mut kept, &to)).await {
            Ok(Ok(offset)) if offset >= 0 => self.reaction = OffsetQueryResult::Applied(offset),
            Ok(result) => self.failure = result.err(),
            Err(_) => match timeout(SILENCE, TcpStream::connect(address)).await {
                Ok(Ok(_)) => self.reaction = OffsetQueryResult::Silent,
                _ => self.failure = Some(late()),
            },
        }

        for query in queries {
            let wanted = query.wanted;
            let partitions = &query.partitions;
            let ends = match kept {
                Some(_) => client.query_over(&mut kept, &to, wanted, partitions).await,
                None => Err(late()),
            };
            self.answers.push(LogAnswer { query, ends });
        }

        if let Some(open) = kept {
            pool.keep(&target, open);
        } else if let Some(refusal) = self.failure.clone().filter(QueryFailure::is_refusal) {
            pool.fail(&target, FailedQuery::new(CallStep::Login, refusal));
        }
    }
}
