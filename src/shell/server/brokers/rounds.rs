//! Sends the queries of an [`OutsideWatch`], over one connection to each broker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kraftd_core::controller::safeguards::{OutsideWatch, Reaction};
use kraftd_core::image::{Broker, Image};
use kraftd_core::records::Endpoint;
use kraftd_core::types::log_end::{LogAnswer, LogQuery, NoLogEnd, QueryFailure};
use kraftd_core::types::{self, BrokerEpoch, Diagnosis, NodeId};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::log_ends::{Identified, Recipient, metadata_offset, query_over};
use crate::config::HostPort;
use crate::server::peer::shared::PeerSettings;

/// A broker without an answer for this time is silent.
const SILENCE: Duration = Duration::from_secs(3);
/// The pause after a refused login, which the broker logs.
const REFUSED: Duration = Duration::from_secs(60);
/// Enough for a fetch of each follower, and for a no-op record.
const FIRST_PAUSE: Duration = Duration::from_millis(600);

type Registration = (NodeId, BrokerEpoch);

/// The result of one round at one broker.
struct Visit {
    broker: Registration,
    connection: Option<Identified>,
    reaction: Reaction,
    failure: Option<QueryFailure>,
    answers: Vec<LogAnswer>,
}

pub struct Rounds {
    watch: OutsideWatch,
    settings: PeerSettings,
    cluster_id: String,
    /// Without a name, the first listener with the protocol of `settings`.
    listener: Option<String>,
    start: Instant,
    next: Option<Instant>,
    visits: JoinSet<Visit>,
    busy: BTreeSet<NodeId>,
    connections: BTreeMap<Registration, Identified>,
    refused: BTreeMap<NodeId, (Instant, String)>,
    obstacle: Option<String>,
}

impl Rounds {
    /// Samples about so many `partitions`.
    pub fn new(
        mut settings: PeerSettings,
        cluster_id: String,
        listener: Option<String>,
        partitions: usize,
    ) -> Self {
        // An earlier timeout would look like a failure, not like silence.
        settings.request_timeout = settings.request_timeout.max(2 * SILENCE);
        Self {
            watch: OutsideWatch::new(partitions),
            settings,
            cluster_id,
            listener,
            start: Instant::now(),
            next: None,
            visits: JoinSet::new(),
            busy: BTreeSet::new(),
            connections: BTreeMap::new(),
            refused: BTreeMap::new(),
            obstacle: None,
        }
    }

    /// Queries of these topics would be denied.
    pub fn leave_out(&mut self, topics: &BTreeSet<types::Uuid>) {
        topics.iter().for_each(|id| self.watch.leave_out(*id));
    }

    /// Whether more rounds can lead to a diagnosis.
    pub fn has_suspicion(&self, image: &Image) -> bool {
        let is_awaited = !self.busy.is_empty() && self.start.elapsed() < 2 * SILENCE;
        is_awaited || self.watch.has_suspicion(image)
    }

    /// Why some broker could not be sampled since the last call.
    pub const fn take_obstacle(&mut self) -> Option<String> {
        self.obstacle.take()
    }

    fn now(&self) -> types::Instant {
        types::Instant(u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Waits until the next round is due, and runs it. A late answer counts in a later round.
    pub async fn next(&mut self, image: &Image) -> Vec<Diagnosis> {
        sleep_until(self.next.unwrap_or(self.start)).await;
        let period = Duration::from_millis(self.watch.period_ms());
        let end = Instant::now() + self.next.map_or(FIRST_PAUSE, |_| period);
        self.next = Some(end);
        self.send(image);
        while let Ok(Some(Ok(visit))) = timeout_at(end, self.visits.join_next()).await {
            self.receive(image, visit);
        }
        self.watch.diagnoses(image, self.now())
    }

    fn endpoint<'a>(&self, broker: &'a Broker) -> Option<&'a Endpoint> {
        let name = self.listener.as_ref();
        broker.endpoints.iter().find(|it| {
            it.security_protocol == self.settings.protocol().id()
                && name.is_none_or(|name| it.name.eq_ignore_ascii_case(name))
        })
    }

    fn send(&mut self, image: &Image) {
        self.refused.retain(|_, (at, _)| at.elapsed() < REFUSED);
        if let Some((_, why)) = self.refused.values().next() {
            self.obstacle = Some(why.clone());
        }
        let mut targets = BTreeMap::new();
        for it in image.brokers().values().filter(|it| it.is_active()) {
            let Some(endpoint) = self.endpoint(it) else {
                let (id, protocol) = (it.id, self.settings.protocol().name());
                self.obstacle = Some(format!("broker {id} has no matching {protocol} listener"));
                continue;
            };
            if !self.refused.contains_key(&it.id) && self.busy.insert(it.id) {
                targets.insert((it.id, it.epoch), endpoint);
            }
        }
        let listener = |it: &Broker| targets.get(&(it.id, it.epoch)).copied();
        let mut queries = self.watch.round(image, self.now(), listener);
        let mut connections = std::mem::take(&mut self.connections);
        for (broker, endpoint) in targets {
            let visit = Visit {
                broker,
                connection: connections.remove(&broker),
                reaction: Reaction::Failed,
                failure: None,
                answers: Vec::new(),
            };
            let (host, port) = (endpoint.host.clone(), endpoint.port);
            let own = queries.extract_if(.., |it| it.broker == broker.0).collect();
            let to = Recipient {
                cluster_id: self.cluster_id.clone(),
                broker: broker.0,
                address: HostPort { host, port },
            };
            let work = visit.run(self.settings.clone(), to, own);
            self.visits.spawn(Box::pin(work));
        }
    }

    fn receive(&mut self, image: &Image, visit: Visit) {
        let id = visit.broker.0;
        self.busy.remove(&id);
        if image.broker(id).is_none_or(|it| it.epoch != visit.broker.1) {
            return;
        }
        self.connections
            .extend(visit.connection.map(|it| (visit.broker, it)));
        self.watch.reacted(id, visit.reaction);
        for answer in &visit.answers {
            self.watch.answered(image, answer, self.now());
            if answer
                .ends
                .iter()
                .flatten()
                .any(|it| *it == Err(NoLogEnd::Denied))
            {
                self.obstacle = Some("the user lacks DESCRIBE on some topics".to_owned());
            }
        }
        if let Some(why) = visit.failure {
            let text = format!("cannot query broker {id}: {why}");
            if why.is_refusal() {
                self.refused.insert(id, (Instant::now(), text.clone()));
            }
            self.obstacle = Some(text);
        }
    }
}

impl Visit {
    async fn run(mut self, settings: PeerSettings, to: Recipient, queries: Vec<LogQuery>) -> Self {
        let late = || QueryFailure::Failed("no response in time".to_owned());
        let (kept, address) = (&mut self.connection, (&*to.address.host, to.address.port));
        match timeout(SILENCE, metadata_offset(kept, &settings, &to)).await {
            Ok(Ok(offset)) if offset >= 0 => self.reaction = Reaction::Applied(offset),
            Ok(result) => self.failure = result.err(),
            Err(_) => match timeout(SILENCE, TcpStream::connect(address)).await {
                Ok(Ok(_)) => self.reaction = Reaction::Silent,
                _ => self.failure = Some(late()),
            },
        }
        for query in queries {
            let ends = match kept {
                Some(_) => query_over(kept, &settings, &to, query.wanted, &query.partitions).await,
                None => Err(late()),
            };
            self.answers.push(LogAnswer { query, ends });
        }
        self
    }
}
