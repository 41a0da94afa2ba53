//! The controller's queries to brokers: which partitions, when, and whether a broker answers.

use std::collections::{BTreeMap, BTreeSet};

use super::SafeguardPolicy;
use super::broker_runs::{Run, UNREACHABLE_MS};
use crate::controller::{Settings, View};
use crate::image::{Broker, FoundPartition, PartitionKey, ScanPosition};
use crate::keys::BROKER_CLIENT_LISTENER;
use crate::records::Endpoint;
use crate::types::cleanup::Cleanup;
use crate::types::log_end::{
    LogAnswer, LogEnd, LogQuery, NoLogEnd, QueriedPartition, QueryFailure, Question, Questions,
    Wanted,
};
use crate::types::{BrokerEpoch, Instant, NodeId, NoteKind, SecurityProtocol, quote};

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
/// A broker that has become reachable must soon count as such, or it gets no wait after a restart.
const DOUBLINGS_AFTER_FAILURE_MAX: u32 = 3;
/// After a throttled response, queries stay small for this time. Quotas apply to some seconds.
const THROTTLED_MS: u64 = 60_000;
/// `status` names a quota for this time after it has cost an election its comparison.
const QUOTA_NOTE_MS: u64 = 3_600_000;

/// What the last answer of a broker has shown.
#[derive(Debug, PartialEq, Eq)]
enum Access {
    Unknown,
    Works,
    /// For this partition.
    Denied(QueriedPartition),
    Refused(QueryFailure),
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
    /// A partition without questions needs only the start and the end of its log.
    wanted: BTreeMap<PartitionKey, Vec<Question>>,
    /// Those that a throttled response has left unanswered.
    throttled: BTreeSet<PartitionKey>,
    /// So many partitions of a query may have questions, until this time.
    quota: (usize, Instant),
    /// When a quota has last kept the broker's answer from an election.
    missed_at: Option<Instant>,
    next_query: Instant,
    failures: u64,
    next_test: Instant,
    tests: u32,
}

#[derive(Debug, Default)]
pub(in crate::controller) struct BrokerAccess {
    brokers: BTreeMap<NodeId, Source>,
    runs: BTreeMap<NodeId, Run>,
    /// Until these times, fenced brokers count as starting. A fetch renews even an expired entry.
    pub starting: BTreeMap<NodeId, Instant>,
    /// For the shell.
    pub queries: Vec<LogQuery>,
}

impl BrokerAccess {
    fn of(&mut self, broker: &Broker) -> &mut Source {
        let new = || Source {
            epoch: broker.epoch,
            access: Access::Unknown,
            has_worked: false,
            wanted: BTreeMap::new(),
            throttled: BTreeSet::new(),
            quota: (PARTITIONS_MAX, Instant(0)),
            missed_at: None,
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

    fn known(&self, broker: &Broker) -> Option<&Source> {
        let source = self.brokers.get(&broker.id);
        source.filter(|source| source.epoch == broker.epoch)
    }

    pub(super) fn want(&mut self, broker: &Broker, key: PartitionKey, question: Option<Question>) {
        let questions = self.of(broker).wanted.entry(key).or_default();
        questions.extend(question.filter(|new| !questions.contains(new)));
    }

    /// Forgets the registrations that have ended.
    pub(super) fn retain_registered(&mut self, view: &View<'_>) {
        let epoch = |id| view.image.broker(id).map(|it| it.epoch);
        self.brokers.retain(|id, it| epoch(*id) == Some(it.epoch));
        self.starting.retain(|id, _| epoch(*id).is_some());
        self.runs.retain(|id, _| epoch(*id).is_some());
    }

    pub(super) fn run(&self, id: NodeId) -> Run {
        self.runs.get(&id).copied().unwrap_or_default()
    }

    pub(super) fn unfenced(&mut self, id: NodeId, now: Instant) {
        self.runs.entry(id).or_default().begin(now);
    }

    /// Whether a process of this fenced broker has lately shown that it wants to run.
    pub(super) fn is_starting(&self, view: &View<'_>, id: NodeId) -> bool {
        let until = self.starting.get(&id);
        until.is_some_and(|until| view.now.instant < *until)
            && view.image.broker(id).is_some_and(|broker| broker.fenced)
    }

    pub(super) fn keeps_failing(&self, view: &View<'_>, broker: &Broker) -> bool {
        self.known(broker).is_some_and(|source| {
            matches!(source.access, Access::Failed(since, _)
                if view.now.instant.since(since) >= UNREACHABLE_MS)
        })
    }

    /// Sends each idle broker a query for the wanted partitions. `answer` is `None` if the wait is
    /// over, and otherwise has what the broker has answered so far.
    pub(super) fn send<'a>(
        &mut self,
        view: &View<'_>,
        answer: impl Fn(&Broker, PartitionKey) -> Option<Option<&'a LogEnd>>,
    ) {
        let now = view.now.instant;
        for (id, source) in &mut self.brokers {
            let is_idle = source.next_query <= now && !source.wanted.is_empty();
            let Some(broker) = view.image.broker(*id).filter(|_| is_idle) else {
                continue;
            };
            let partitions = source.take_wanted(view, |key| answer(broker, key));
            if let Some(query) = query(view, broker, partitions) {
                source.next_query = now.plus_ms(ANSWER_MS);
                self.queries.push(query);
            }
        }
    }

    /// An election has taken place with the answers that it had.
    pub(super) fn concluded(&mut self, view: &View<'_>, id: NodeId, key: PartitionKey) {
        let (source, now) = (self.brokers.get_mut(&id), view.now.instant);
        let Some(source) = source.filter(|source| source.throttled.contains(&key)) else {
            return;
        };
        source.throttled.remove(&key);
        let before = source.missed_at.replace(now);
        if before.is_none_or(|at| now.since(at) >= THROTTLED_MS) {
            tracing::warn!(
                "Elections could not compare the logs of broker {id}: a client quota throttles \
                 the controller's queries; see `kraftd status`"
            );
        }
    }

    /// For a heartbeat of an active broker. Tries the login and the rights on one of its replicas,
    /// until they have worked once.
    pub(super) fn test(&mut self, view: &View<'_>, broker: &Broker) {
        if self.keeps_failing(view, broker) {
            let run = self.runs.entry(broker.id).or_default();
            run.beats_while_failing(broker, view.now.instant);
        }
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
        let denied = denied.filter(|it| it.state.replicas().contains(&broker.id.0));
        let found = denied.or_else(|| Some(any()?.1));
        let partition = found.map(|found| queried_partition(found, [Question::Details]));
        let test = query(view, broker, Vec::from_iter(partition));
        if matches!(source.access, Access::Failed(..)) {
            source.tests = source.tests.min(DOUBLINGS_AFTER_FAILURE_MAX);
        }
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

    pub(super) fn answered(&mut self, view: &View<'_>, broker: &Broker, answer: &LogAnswer) {
        let now = view.now.instant;
        if !matches!(answer.ends, Err(QueryFailure::Failed(_))) {
            self.runs.entry(broker.id).or_default().answered(broker);
        }
        let source = self.of(broker);
        source.failures = if answer.ends.is_ok() {
            0
        } else {
            source.failures + 1
        };
        source.next_query = now.plus_ms(RETRY_MS_MAX.min(source.failures * RETRY_MS));
        let access = match (&answer.ends, &source.access) {
            (Err(QueryFailure::Failed(_)), Access::Refused(_)) => return,
            (Err(QueryFailure::Failed(why)), Access::Failed(since, _)) => {
                Access::Failed(*since, why.clone())
            }
            (Err(QueryFailure::Failed(why)), _) => Access::Failed(now, why.clone()),
            (Err(refusal), old) => {
                if !matches!(old, Access::Refused(_)) && SafeguardPolicy::of(view).compare_ms() > 0
                {
                    let id = broker.id;
                    tracing::warn!("Elections cannot compare the logs of broker {id}: {refusal}");
                }
                Access::Refused(refusal.clone())
            }
            (Ok(ends), _) => {
                let mut results = answer.query.partitions.iter().zip(ends);
                source.note_throttling(now, results.clone());
                // Only details show the right to read.
                let has_details = || ends.iter().flatten().any(|log| log.details.is_some());
                match results.find(|(_, end)| **end == Err(NoLogEnd::Denied)) {
                    Some((partition, _)) => Access::Denied(partition.clone()),
                    None if has_details() => Access::Works,
                    None if matches!(source.access, Access::Denied(_)) => return,
                    None if source.has_worked => Access::Works,
                    None => Access::Unknown,
                }
            }
        };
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
            (Err(failure), _) if failure.is_refusal() && is_usual() => {
                (source.access, source.has_worked) = (Access::Refused(failure.clone()), false);
            }
            _ => {}
        }
    }

    /// Where the broker takes queries, once login and rights have worked there.
    pub(super) fn verified_listener<'a>(
        &self,
        view: &View<'_>,
        broker: &'a Broker,
    ) -> Option<&'a Endpoint> {
        let has_worked = self.known(broker).is_some_and(|source| source.has_worked);
        (has_worked && SafeguardPolicy::of(view).sends_queries())
            .then(|| listener(view.settings, broker))?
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
        let source = self.known(broker)?;
        let is_recent = |at| view.now.instant.since(at) < QUOTA_NOTE_MS;
        match &source.access {
            Access::Denied(it) => Some((NoteKind::QueryDenied, it.topic.to_string())),
            Access::Refused(QueryFailure::Unidentified) => {
                Some((NoteKind::Unidentified, String::new()))
            }
            Access::Refused(why) => Some((NoteKind::QueryRejected, why.to_string())),
            Access::Failed(_, why) if self.keeps_failing(view, broker) => {
                Some((NoteKind::QueryFailed, why.clone()))
            }
            _ if source.missed_at.is_some_and(is_recent) => {
                Some((NoteKind::QueryThrottled, String::new()))
            }
            _ => None,
        }
    }
}

impl Source {
    /// The partitions of the next query.
    fn take_wanted<'a>(
        &mut self,
        view: &View<'_>,
        answer: impl Fn(PartitionKey) -> Option<Option<&'a LogEnd>>,
    ) -> Vec<QueriedPartition> {
        let (mut detailed_left, until) = self.quota;
        if until <= view.now.instant {
            detailed_left = PARTITIONS_MAX;
            self.throttled.clear();
        }
        let mut partitions = Vec::new();
        while partitions.len() < PARTITIONS_MAX
            && detailed_left > 0
            && let Some((key, questions)) = self.wanted.pop_first()
        {
            let Some((log, found)) = answer(key).zip(view.image.find(key)) else {
                continue;
            };
            let answered = || log.into_iter().flat_map(LogEnd::answered);
            let is_new = |question: &Question| answered().all(|known| known != *question);
            if log.is_none() || questions.iter().any(is_new) {
                detailed_left -= usize::from(!questions.is_empty());
                partitions.push(queried_partition(found, answered().chain(questions)));
            }
        }
        partitions
    }

    /// A broker throttles the same query again, so the next one has half of the questions.
    fn note_throttling<'a>(
        &mut self,
        now: Instant,
        results: impl Iterator<Item = (&'a QueriedPartition, &'a Result<LogEnd, NoLogEnd>)>,
    ) {
        let mut count = 0_usize;
        for (partition, result) in results {
            let key = PartitionKey::new(partition.topic_id, partition.index);
            if *result == Err(NoLogEnd::Throttled) {
                count += 1;
                self.throttled.insert(key);
            } else if partition.questions.is_some() {
                self.throttled.remove(&key);
            }
        }
        if count > 0 {
            self.quota = (count.div_ceil(2), now.plus_ms(THROTTLED_MS));
            // A single partition cannot be halved; only time frees the quota.
            self.next_query = now.plus_ms(if count == 1 { RETRY_MS_MAX } else { RETRY_MS });
        }
    }
}

/// A partition for a query. Without `questions`, the answer has no details.
pub fn queried_partition(
    found: FoundPartition<'_>,
    questions: impl IntoIterator<Item = Question>,
) -> QueriedPartition {
    let (topic, index, partition) = (found.topic, found.index, found.state);
    let mut all = None;
    for question in questions {
        let new = || Questions {
            cleanup: Cleanup::of_topic(|key| topic.config()?.get(key)),
            ..Questions::default()
        };
        all.get_or_insert_with(new).add(question);
    }
    QueriedPartition {
        topic: topic.shared_name(),
        topic_id: topic.id(),
        index,
        leader_epoch: partition.leader_epoch(),
        questions: all.map(Box::new),
    }
}

/// `None` without partitions or a listener.
fn query(view: &View<'_>, broker: &Broker, partitions: Vec<QueriedPartition>) -> Option<LogQuery> {
    let listener = listener(view.settings, broker)?;
    build_query(broker, listener, Wanted::Extents, partitions)
}

/// `None` without partitions.
pub(in crate::controller) fn build_query(
    broker: &Broker,
    listener: &Endpoint,
    wanted: Wanted,
    partitions: Vec<QueriedPartition>,
) -> Option<LogQuery> {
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

/// The configured listener of the broker, or without that key its first PLAINTEXT listener.
pub(super) fn listener<'a>(settings: &Settings, broker: &'a Broker) -> Option<&'a Endpoint> {
    let name = settings.static_configs.get(BROKER_CLIENT_LISTENER);
    broker.endpoints.iter().find(|it| match name {
        Some(name) => it.name.eq_ignore_ascii_case(name.trim()),
        None => it.security_protocol == SecurityProtocol::Plaintext.id(),
    })
}
