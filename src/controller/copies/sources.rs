//! The controller's queries to brokers: which partitions, when, and whether a broker answers.

use std::collections::{BTreeMap, BTreeSet};

use super::doubts::{Key, listener};
use crate::controller::View;
use crate::image::{Broker, FoundPartition, ScanPosition};
use crate::keys::BROKER_CLIENT_LISTENER;
use crate::records::Endpoint;
use crate::types::log_end::{
    LogAnswer, LogQuery, NoLogEnd, QueriedPartition, QueryFailure, Wanted,
};
use crate::types::{BrokerEpoch, Instant, NodeId, NoteKind, quote};

/// Limit of partitions in one query.
const PARTITIONS_MAX: usize = 2_000;
/// The next query to a broker waits so long for the answer to the previous one.
const ANSWER_MS: u64 = 2_000;
/// A broker opens its ports after its unfencing. Each failure extends the pause by this time.
const RETRY_MS: u64 = 20;
const RETRY_MS_MAX: u64 = 1_000;
/// The pause after a test that has not succeeded. It doubles, because brokers log each refusal.
const TEST_PAUSE_MS: u64 = 2_000;
const DOUBLINGS_MAX: u32 = 8;
/// A broker counts as unreachable once its queries have failed for so long.
const UNREACHABLE_MS: u64 = 20_000;

/// What the last answer of a broker has shown.
#[derive(Debug, PartialEq, Eq)]
enum Access {
    Unknown,
    Works,
    /// For this partition.
    Denied(QueriedPartition),
    Rejected(String),
    /// Since this time.
    Failed(Instant, String),
}

/// One registration of a broker.
#[derive(Debug)]
struct Source {
    epoch: BrokerEpoch,
    access: Access,
    /// The last answer that was not a mere failure has shown a working login.
    has_worked: bool,
    wanted: BTreeSet<Key>,
    next_query: Instant,
    failures: u64,
    next_test: Instant,
    tests: u32,
}

#[derive(Debug, Default)]
pub(super) struct Sources {
    brokers: BTreeMap<NodeId, Source>,
    /// For the shell.
    pub queries: Vec<LogQuery>,
}

impl Sources {
    fn of(&mut self, broker: &Broker) -> &mut Source {
        let new = || Source {
            epoch: broker.epoch,
            access: Access::Unknown,
            has_worked: false,
            wanted: BTreeSet::new(),
            next_query: Instant(0),
            failures: 0,
            next_test: Instant(0),
            tests: 0,
        };
        let source = self.brokers.entry(broker.id).or_insert_with(new);
        if source.epoch != broker.epoch {
            *source = new();
        }
        source
    }

    pub(super) fn want(&mut self, broker: &Broker, key: Key) {
        self.of(broker).wanted.insert(key);
    }

    /// Forgets the registrations that have ended.
    pub(super) fn retain_registered(&mut self, view: &View<'_>) {
        let epoch = |id| view.image.broker(id).map(|it| it.epoch);
        self.brokers.retain(|id, it| epoch(*id) == Some(it.epoch));
    }

    /// Sends each idle broker a query for the wanted partitions that `open` still finds.
    pub(super) fn send<'a>(
        &mut self,
        view: &View<'a>,
        open: impl Fn(&Broker, Key) -> Option<FoundPartition<'a>>,
    ) {
        let now = view.now.instant;
        let idle = self.brokers.iter_mut().filter(|it| it.1.next_query <= now);
        for (id, source) in idle.filter(|it| !it.1.wanted.is_empty()) {
            let Some(broker) = view.image.broker(*id) else {
                continue;
            };
            let keys = std::iter::from_fn(|| source.wanted.pop_first());
            let found = keys.filter_map(|key| open(broker, key));
            if let Some(query) = query(view, broker, found.take(PARTITIONS_MAX)) {
                source.next_query = now.plus_ms(ANSWER_MS);
                self.queries.push(query);
            }
        }
    }

    /// Tries the login and the rights on one replica of the broker, until they have worked once.
    pub(super) fn test(&mut self, view: &View<'_>, broker: &Broker) {
        let (source, now) = (self.of(broker), view.now.instant);
        if source.access == Access::Works || source.next_test > now {
            return;
        }
        let (image, start) = (view.committed, ScanPosition::default());
        let denied = match &source.access {
            Access::Denied(it) => image.partition(it.topic_id, it.index),
            _ => None,
        };
        let any = || {
            image
                .partitions_with_isr_member_around(broker.id, start)
                .next()
        };
        let denied = denied.filter(|it| it.2.replicas().contains(&broker.id.0));
        let test = query(view, broker, denied.or_else(|| Some(any()?.1)));
        source.next_test = now.plus_ms(TEST_PAUSE_MS << source.tests);
        source.tests = DOUBLINGS_MAX.min(source.tests + u32::from(test.is_some()));
        self.queries.extend(test);
    }

    /// Credentials or ACLs have changed.
    pub(super) fn test_again(&mut self) {
        for source in self.brokers.values_mut() {
            (source.next_test, source.tests) = (Instant(0), 0);
        }
    }

    pub(super) fn answered(&mut self, now: Instant, broker: &Broker, answer: &LogAnswer) {
        let source = self.of(broker);
        source.failures = if answer.ends.is_ok() {
            0
        } else {
            source.failures + 1
        };
        source.next_query = now.plus_ms(RETRY_MS_MAX.min(source.failures * RETRY_MS));
        let access = match (&answer.ends, &source.access) {
            (Err(QueryFailure::Rejected(why)), _) => Access::Rejected(why.clone()),
            (Err(QueryFailure::Failed(_)), Access::Rejected(_)) => return,
            (Err(QueryFailure::Failed(why)), Access::Failed(since, _)) => {
                Access::Failed(*since, why.clone())
            }
            (Err(QueryFailure::Failed(why)), _) => Access::Failed(now, why.clone()),
            (Ok(ends), _) => {
                let mut results = answer.query.partitions.iter().zip(ends);
                match results.find(|it| *it.1 == Err(NoLogEnd::Denied)) {
                    Some((partition, _)) => Access::Denied(partition.clone()),
                    None if ends.iter().any(Result::is_ok) => Access::Works,
                    None => Access::Unknown,
                }
            }
        };
        if let Access::Rejected(why) = &access
            && !matches!(source.access, Access::Rejected(_))
        {
            tracing::warn!(
                "Elections cannot compare the logs of broker {}: {why}",
                broker.id
            );
        }
        if !matches!(access, Access::Failed(..)) {
            source.has_worked = access == Access::Works;
        }
        source.access = access;
    }

    /// A sample shows when the access to a broker ends, and when it returns. It delays no query.
    pub(super) fn sampled(&mut self, view: &View<'_>, broker: &Broker, answer: &LogAnswer) {
        let (source, now, query) = (self.of(broker), view.now.instant, &answer.query);
        // Samples also try listeners that elections do not use.
        let is_usual = || {
            listener(view.settings, broker)
                .is_some_and(|it| it.host == query.host && it.port == query.port)
        };
        match (&answer.ends, &source.access) {
            (Ok(_), Access::Failed(..)) if source.has_worked => source.access = Access::Works,
            (Err(QueryFailure::Failed(why)), Access::Works) => {
                source.access = Access::Failed(now, why.clone())
            }
            (Err(QueryFailure::Rejected(why)), _) if is_usual() => {
                (source.access, source.has_worked) = (Access::Rejected(why.clone()), false);
            }
            _ => {}
        }
    }

    /// Whether the login works at this registration, as far as is known.
    pub(super) fn works(&self, broker: &Broker) -> bool {
        let source = self.brokers.get(&broker.id);
        source.is_some_and(|it| it.epoch == broker.epoch && it.has_worked)
    }

    /// What keeps the controller from querying this broker.
    pub(super) fn obstacle(&self, view: &View<'_>, broker: &Broker) -> Option<(NoteKind, String)> {
        if listener(view.settings, broker).is_none() {
            let name = view.settings.static_configs.get(BROKER_CLIENT_LISTENER);
            return Some((
                NoteKind::NoListener,
                name.map(|it| quote(it).to_string()).unwrap_or_default(),
            ));
        }
        let source = self.brokers.get(&broker.id);
        match &source.filter(|it| it.epoch == broker.epoch)?.access {
            Access::Denied(it) => Some((NoteKind::QueryDenied, it.topic.to_string())),
            Access::Rejected(why) => Some((NoteKind::QueryRejected, why.clone())),
            Access::Failed(since, why) if view.now.instant.since(*since) >= UNREACHABLE_MS => {
                Some((NoteKind::QueryFailed, why.clone()))
            }
            _ => None,
        }
    }
}

/// `None` without partitions or a listener.
fn query<'a>(
    view: &View<'_>,
    broker: &Broker,
    partitions: impl IntoIterator<Item = FoundPartition<'a>>,
) -> Option<LogQuery> {
    let listener = listener(view.settings, broker)?;
    query_of(broker, listener, Wanted::Extents, partitions)
}

/// `None` without partitions.
pub(in crate::controller) fn query_of<'a>(
    broker: &Broker,
    listener: &Endpoint,
    wanted: Wanted,
    partitions: impl IntoIterator<Item = FoundPartition<'a>>,
) -> Option<LogQuery> {
    let partitions = partitions
        .into_iter()
        .map(|(topic, index, it)| QueriedPartition {
            topic: topic.shared_name(),
            topic_id: topic.id(),
            index,
            leader_epoch: it.leader_epoch(),
        });
    let partitions = Vec::from_iter(partitions);
    (!partitions.is_empty()).then(|| LogQuery {
        broker: broker.id,
        epoch: broker.epoch,
        host: listener.host.clone(),
        port: listener.port,
        security_protocol: listener.security_protocol,
        wanted,
        partitions,
    })
}
