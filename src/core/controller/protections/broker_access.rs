//! Schedules the controller's queries about the brokers' logs, and tracks for each broker whether
//! the controller can reach it with working credentials and permissions.

use std::collections::{BTreeMap, BTreeSet};

use super::unfenced_period::{UNREACHABLE_MS, UnfencedPeriod};
use super::{HeldBrokers, ProtectionPolicy};
use crate::controller::{Settings, View};
use crate::image::{Broker, FoundPartition, PartitionKey, ScanPosition};
use crate::keys::BROKER_CLIENT_LISTENER;
use crate::records::Endpoint;
use crate::types::cleanup::Cleanup;
use crate::types::log_end::{
    ANY_LEADER_EPOCH, LogAnswer, LogEnd, LogQuery, NoLogEnd, QueriedPartition, QueryFailure,
    Question, Questions, Wanted,
};
use crate::types::{BrokerEpoch, Instant, NodeId, NoteKind, SecurityProtocol, Uuid, quote};

const PARTITIONS_PER_QUERY_MAX: usize = 2_000;
/// For how many partitions one query may ask for batches. A broker may send only some of them, and
/// the next query then repeats the other questions about the rest, which count against its quota.
const BATCH_PARTITIONS_PER_QUERY_MAX: usize = 200;
/// How long an unanswered query for batches keeps us from sending the broker another one, in
/// multiples of [`ANSWER_TIMEOUT_MS`]. Repeating it would only share a slow link between both.
const BATCH_ANSWER_TIMEOUTS: u64 = 5;
/// How long the next query to a broker waits for the answer to the previous one.
const ANSWER_TIMEOUT_MS: u64 = 2_000;
/// A backlog of the controller pauses the wait for a broker only once it is this old. A shorter one
/// is part of every comparison.
const BACKLOG_MS_MIN: u64 = 1_000;
/// Each consecutive failure of a query extends the backoff by this time. The first
/// queries can fail because a broker opens its ports only after its unfencing.
const RETRY_BACKOFF_STEP_MS: u64 = 20;
const RETRY_BACKOFF_MS_MAX: u64 = 1_000;
/// The first backoff between two checks of our credentials and ACLs on a broker. It doubles with
/// each check, because brokers log each refusal.
const CREDENTIALS_CHECK_BACKOFF_MS: u64 = 2_000;
const CHECK_BACKOFF_DOUBLINGS_MAX: u32 = 8;
/// How often the backoff between checks of our credentials and ACLs may double while a broker
/// cannot be reached. Once it becomes reachable, we must notice that soon, or elections would not
/// wait for it after a restart.
const CHECK_DOUBLINGS_WHILE_FAILING_MAX: u32 = 3;
/// How long log queries cover fewer partitions after a broker has throttled one. A client quota
/// covers some seconds.
const SMALL_QUERIES_AFTER_THROTTLE_MS: u64 = 60_000;
/// How long `kraftd status` reports that a client quota has throttled a log query that an election
/// needed.
const QUOTA_STATUS_NOTE_MS: u64 = 3_600_000;

/// Whether the controller can query a broker's logs, to judge by the broker's latest answers.
#[derive(Debug, Default, PartialEq, Eq)]
enum QueryAbility {
    #[default]
    Unknown,
    Works,
    /// The controller's principal lacks an ACL on the topic of this partition.
    Denied(QueriedPartition),
    /// The broker has refused the query as a whole, for example our credentials. Only the operator
    /// can fix that.
    Refused(QueryFailure),
    /// Queries get no connection or no valid answer.
    Failing {
        since: Instant,
        error: String,
    },
}

/// Whether a broker has answered the log query of an election that waits for a log comparison.
pub(super) enum LogAnswerState<'a> {
    /// The election no longer waits, or the broker cannot be queried.
    NotNeeded,
    Unanswered,
    /// The broker has given this answer about its log, and is queried again only for details that
    /// the answer lacks.
    Answered(&'a LogEnd),
}

impl LogAnswerState<'_> {
    /// What a query must ask to get the answers to `questions`; `None` if no query is needed.
    fn questions_to_send(self, mut questions: Vec<Question>) -> Option<Vec<Question>> {
        match self {
            Self::NotNeeded => None,
            Self::Unanswered => Some(questions),
            Self::Answered(log) => {
                questions.retain(|question| !log.answers(*question));
                if questions.is_empty() {
                    return None;
                }
                questions.extend(log.questions_to_repeat());
                Some(questions)
            }
        }
    }
}

/// The state of the queries to one broker during one broker epoch.
#[derive(Debug, Default)]
struct BrokerQueryState {
    epoch: BrokerEpoch,
    access: QueryAbility,
    /// Whether our credentials and permissions worked the last time that we reached the broker.
    has_worked: bool,
    /// The partitions for the next log queries to this broker.
    pending: BTreeSet<PartitionKey>,
    /// The log details to ask for. For the other partitions in `pending`, a query asks only for the
    /// start and end offsets of the log.
    pending_details: BTreeMap<PartitionKey, Vec<Question>>,
    /// The questions for batches. They wait apart, so that a backlog of them does not delay the
    /// elections that need none.
    pending_batches: BTreeMap<PartitionKey, Vec<Question>>,
    /// The partitions that a throttled response has left unanswered.
    throttled: BTreeSet<PartitionKey>,
    /// For how many partitions one query may ask for log details, until `throttled_until`.
    detailed_partitions_max: usize,
    throttled_until: Instant,
    /// When an election last had to do without this broker's answer because of a client quota.
    missed_election_at: Option<Instant>,
    next_query_at: Instant,
    next_batch_query_at: Instant,
    /// When an answer last had a log.
    last_log_at: Option<Instant>,
    /// When an answer last had a batch.
    last_batch_at: Option<Instant>,
    consecutive_failures: u64,
    next_check_at: Instant,
    /// How often the backoff between checks of our credentials and ACLs has doubled.
    check_doublings: u32,
}

/// The controller's client-side view of all brokers: whether it can query them, and what it will
/// ask next. The log comparison and the detection of sick brokers share it.
#[derive(Debug, Default)]
pub(in crate::controller) struct BrokerLogQueries {
    brokers: BTreeMap<NodeId, BrokerQueryState>,
    unfenced_periods: BTreeMap<NodeId, UnfencedPeriod>,
    /// Until when each fenced broker counts as starting up, so that elections may wait for it. A
    /// metadata fetch of the broker renews its entry, even an expired one.
    pub starting_until: BTreeMap<NodeId, Instant>,
    /// The queries that the node has yet to send to the brokers.
    pub outgoing_queries: Vec<LogQuery>,
    /// When the next query must be sent that waits for further partitions, or for its turn.
    pub queries_due_at: Option<Instant>,
    /// Until when [`Self::count_backlog`] has counted.
    backlog_counted_until: Instant,
}

impl BrokerLogQueries {
    /// The query state of `broker`. It starts from scratch with each new broker epoch.
    fn state_mut(&mut self, broker: &Broker) -> &mut BrokerQueryState {
        let initial = || BrokerQueryState {
            epoch: broker.epoch,
            detailed_partitions_max: PARTITIONS_PER_QUERY_MAX,
            ..BrokerQueryState::default()
        };
        let state = self.brokers.entry(broker.id).or_insert_with(initial);
        if state.epoch != broker.epoch {
            *state = initial();
        }
        state
    }

    fn state(&self, broker: &Broker) -> Option<&BrokerQueryState> {
        self.brokers
            .get(&broker.id)
            .filter(|state| state.epoch == broker.epoch)
    }

    /// Adds the partition, and the `question` about its log if any, to the next query to `broker`.
    pub(super) fn add_to_next_query(
        &mut self,
        broker: &Broker,
        key: PartitionKey,
        question: Option<Question>,
    ) {
        let state = self.state_mut(broker);
        let pending = if matches!(question, Some(Question::Batch(_))) {
            &mut state.pending_batches
        } else {
            state.pending.insert(key);
            &mut state.pending_details
        };

        if let Some(question) = question {
            let questions = pending.entry(key).or_default();
            if !questions.contains(&question) {
                questions.push(question);
            }
        }
    }

    /// Forgets the brokers that are no longer registered, and the query state of ended epochs.
    pub(super) fn retain_registered(&mut self, view: &View<'_>) {
        let current_epoch = |id| view.image.broker(id).map(|broker| broker.epoch);
        self.brokers
            .retain(|id, state| current_epoch(*id) == Some(state.epoch));
        view.image.retain_registered(&mut self.starting_until);
        view.image.retain_registered(&mut self.unfenced_periods);
    }

    pub(super) fn unfenced_period(&self, id: NodeId) -> UnfencedPeriod {
        self.unfenced_periods.get(&id).copied().unwrap_or_default()
    }

    pub(super) fn on_unfenced(&mut self, id: NodeId, now: Instant) {
        self.unfenced_periods
            .entry(id)
            .or_default()
            .on_unfenced(now);
    }

    pub(super) fn on_fenced(&mut self, id: NodeId, now: Instant) {
        self.unfenced_periods.entry(id).or_default().fenced_at = now;
    }

    /// Whether the last answer of `broker` has denied us a permission on this topic.
    pub(super) fn has_denied_topic(&self, broker: &Broker, topic_id: Uuid) -> bool {
        self.state(broker).is_some_and(|state| match &state.access {
            QueryAbility::Denied(partition) => partition.topic_id == topic_id,
            _ => false,
        })
    }

    /// When `broker` has last answered a question for a batch, in its current epoch.
    pub(super) fn last_batch_at(&self, broker: &Broker) -> Option<Instant> {
        self.state(broker)?.last_batch_at
    }

    /// Whether broker `id` is fenced, but its process has recently shown that it is starting up.
    pub(super) fn is_starting(&self, view: &View<'_>, id: NodeId) -> bool {
        let until = self.starting_until.get(&id);
        until.is_some_and(|until| view.now.instant < *until)
            && view.image.broker(id).is_some_and(|broker| broker.fenced)
    }

    /// Whether the queries to `broker` have been failing for at least [`UNREACHABLE_MS`].
    pub(super) fn is_failing_persistently(&self, view: &View<'_>, broker: &Broker) -> bool {
        self.state(broker).is_some_and(|state| match state.access {
            QueryAbility::Failing { since, .. } => view.now.instant.since(since) >= UNREACHABLE_MS,
            _ => false,
        })
    }

    /// Pauses the wait for each broker whose query our own backlog has delayed since the last call.
    /// `backlog_since` is the time since which elections have waited for their checks, if they do.
    pub(super) fn count_backlog(&mut self, view: &View<'_>, backlog_since: Option<Instant>) {
        let now = view.now.instant;
        let counted_until = std::mem::replace(&mut self.backlog_counted_until, now);
        let backlog_since = backlog_since.map_or(now, |since| since.plus_ms(BACKLOG_MS_MIN));

        for (id, period) in &mut self.unfenced_periods {
            let delayed_since = match self.brokers.get(id) {
                // We send a broker one query at a time, however quickly it answers.
                Some(state) if state.is_answering_a_long_queue(now) => counted_until,
                // While the broker owes an answer, or after a failure, the time is its own.
                Some(state) => backlog_since.max(state.next_query_at),
                None => backlog_since,
            };
            period.pause(delayed_since.max(counted_until), now);
        }
    }

    /// Queues a query about the pending partitions for each broker that is ready for the next one,
    /// until they have as many partitions as a full one. Full queries for hundreds of brokers would
    /// take so long that the voters replace this controller. A query that is not full first waits
    /// `linger_ms` for further partitions.
    /// `answer_state` tells what a broker has answered about a partition so far.
    pub(super) fn queue_queries<'a>(
        &mut self,
        view: &View<'_>,
        linger_ms: u64,
        answer_state: impl Fn(&Broker, PartitionKey) -> LogAnswerState<'a>,
    ) {
        let now = view.now.instant;
        self.queries_due_at = None;

        let mut partition_count = 0;
        for (id, state) in &mut self.brokers {
            let is_idle = state.pending.is_empty() && state.pending_batches.is_empty();
            if now < state.next_query_at || is_idle {
                continue;
            }
            let Some(broker) = view.image.broker(*id) else {
                continue;
            };

            let is_full = state.pending.len() >= state.detailed_partitions_max
                || !state.pending_batches.is_empty();
            let linger_end = state.next_query_at.plus_ms(linger_ms);
            if !is_full && now < linger_end {
                let first_end = self.queries_due_at.get_or_insert(linger_end);
                *first_end = linger_end.min(*first_end);
                continue;
            }

            if partition_count >= PARTITIONS_PER_QUERY_MAX {
                self.queries_due_at = Some(now);
                return;
            }
            let pending_count = state.pending.len();
            let partitions =
                state.take_partitions_for_next_query(view, |key| answer_state(broker, key));
            partition_count += pending_count - state.pending.len();

            if let Some(query) = build_comparison_query(view, broker, partitions) {
                state.next_query_at = now.plus_ms(ANSWER_TIMEOUT_MS);
                if asks_for_batches(&query) {
                    state.next_batch_query_at =
                        now.plus_ms(BATCH_ANSWER_TIMEOUTS * ANSWER_TIMEOUT_MS);
                }
                self.outgoing_queries.push(query);
            }
        }
    }

    /// Records that the election of partition `key` has taken place. Warns if it lacked the answer
    /// of broker `id` because a client quota had throttled our query.
    pub(super) fn on_election_concluded(&mut self, view: &View<'_>, id: NodeId, key: PartitionKey) {
        let now = view.now.instant;
        let Some(state) = self.brokers.get_mut(&id) else {
            return;
        };
        let was_throttled = state.throttled.remove(&key);
        if !was_throttled {
            return;
        }

        let previous_miss = state.missed_election_at.replace(now);
        if previous_miss.is_none_or(|at| now.since(at) >= SMALL_QUERIES_AFTER_THROTTLE_MS) {
            tracing::warn!(
                "Could not compare the replicas on broker {id} before a leader election: a client \
                 quota throttles the controller's queries; see `kraftd status`"
            );
        }
    }

    /// Called for each heartbeat of an active broker. Until our credentials and ACLs are known to
    /// work there, this checks them with a query about one of the broker's replicas.
    pub(super) fn check_credentials_and_acls(&mut self, view: &View<'_>, broker: &Broker) {
        let now = view.now.instant;
        if self.is_failing_persistently(view, broker) {
            let period = self.unfenced_periods.entry(broker.id).or_default();
            period.on_heartbeat_while_failing(broker, now);
        }

        let state = self.state_mut(broker);
        if state.access == QueryAbility::Works || state.next_check_at > now {
            return;
        }

        // After a denial, ask about the same partition again: ACLs differ between topics.
        let image = view.committed;
        let denied = match &state.access {
            QueryAbility::Denied(partition) => image.partition(partition.topic_id, partition.index),
            _ => None,
        };
        let found = denied
            .filter(|found| found.state.replicas().contains(&broker.id.0))
            .or_else(|| {
                let mut in_sync =
                    image.partitions_with_isr_member_around(broker.id, ScanPosition::default());
                in_sync.next().map(|(_, found)| found)
            });
        let partition = found.map(|found| queried_partition(found, [Question::Details]));
        let query = build_comparison_query(view, broker, Vec::from_iter(partition));

        if matches!(state.access, QueryAbility::Failing { .. }) {
            state.check_doublings = state.check_doublings.min(CHECK_DOUBLINGS_WHILE_FAILING_MAX);
        }
        state.next_check_at = now.plus_ms(CREDENTIALS_CHECK_BACKOFF_MS << state.check_doublings);
        if let Some(query) = query {
            state.check_doublings = CHECK_BACKOFF_DOUBLINGS_MAX.min(state.check_doublings + 1);
            self.outgoing_queries.push(query);
        }
    }

    /// Makes the next check of our credentials and ACLs on each broker due at once, because they
    /// may have changed.
    pub(super) fn reset_credentials_check_backoffs(&mut self) {
        for state in self.brokers.values_mut() {
            state.next_check_at = Instant(0);
            state.check_doublings = 0;
        }
    }

    /// Updates whether we can query `broker`, and the retry backoff, from the result of a
    /// credentials check or of a query for a log comparison.
    pub(super) fn on_comparison_answer(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        answer: &LogAnswer,
    ) {
        let now = view.now.instant;
        if !matches!(answer.ends, Err(QueryFailure::Failed(_))) {
            self.unfenced_periods
                .entry(broker.id)
                .or_default()
                .on_answer(broker);
        }

        let state = self.state_mut(broker);
        if answer.ends.is_ok() {
            state.consecutive_failures = 0;
        } else {
            state.consecutive_failures += 1;
        }
        let backoff_ms =
            RETRY_BACKOFF_MS_MAX.min(state.consecutive_failures * RETRY_BACKOFF_STEP_MS);
        state.next_query_at = now.plus_ms(backoff_ms);
        state.record_progress(now, answer);

        let access = match &answer.ends {
            Err(QueryFailure::Failed(error)) => {
                let since = match state.access {
                    // A failed connection does not show that an earlier refusal has ended.
                    QueryAbility::Refused(_) => return,
                    QueryAbility::Failing { since, .. } => since,
                    _ => now,
                };
                let error = error.clone();
                QueryAbility::Failing { since, error }
            }
            Err(refusal) => {
                let is_new = !matches!(state.access, QueryAbility::Refused(_));
                if is_new && ProtectionPolicy::of(view).compare_ms() > 0 {
                    let id = broker.id;
                    tracing::warn!(
                        "Cannot compare the replicas on broker {id} before leader elections: \
                         {refusal}"
                    );
                }
                QueryAbility::Refused(refusal.clone())
            }
            Ok(ends) => {
                let mut results = answer.query.partitions.iter().zip(ends);
                state.adapt_to_throttling(now, results.clone());

                // Only an answer with log details, beyond the offsets, shows that our ACLs allow
                // reading the topic.
                let has_details = || ends.iter().flatten().any(|log| log.details.is_some());
                match results.find(|(_, result)| **result == Err(NoLogEnd::Denied)) {
                    Some((partition, _)) => QueryAbility::Denied(partition.clone()),
                    None if has_details() => QueryAbility::Works,
                    None if matches!(state.access, QueryAbility::Denied(_)) => return,
                    None if state.has_worked => QueryAbility::Works,
                    None => QueryAbility::Unknown,
                }
            }
        };

        if !matches!(access, QueryAbility::Failing { .. }) {
            state.has_worked = access == QueryAbility::Works;
        }
        state.access = access;
    }

    /// Updates whether we can query `broker`, from the result of a query for the detection of sick
    /// brokers. Such results do not affect any backoff.
    pub(super) fn on_sick_broker_query_answer(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        answer: &LogAnswer,
    ) {
        let state = self.state_mut(broker);
        let query = &answer.query;

        // The detection of sick brokers also tries listeners that log comparisons do not use.
        let is_from_election_listener = || {
            query_listener(view.settings, broker)
                .is_some_and(|listener| listener.host == query.host && listener.port == query.port)
        };
        match (&answer.ends, &state.access) {
            (Ok(_), QueryAbility::Failing { .. }) if state.has_worked => {
                state.access = QueryAbility::Works;
            }
            (Err(QueryFailure::Failed(error)), QueryAbility::Works) => {
                state.access = QueryAbility::Failing {
                    since: view.now.instant,
                    error: error.clone(),
                };
            }
            (Err(failure), _) if failure.is_refusal() && is_from_election_listener() => {
                state.access = QueryAbility::Refused(failure.clone());
                state.has_worked = false;
            }
            _ => {}
        }
    }

    /// The listener for queries to `broker`, provided that queries are enabled, and that our
    /// credentials and permissions have worked there.
    pub(super) fn verified_listener<'a>(
        &self,
        view: &View<'_>,
        broker: &'a Broker,
    ) -> Option<&'a Endpoint> {
        let has_worked = self.state(broker).is_some_and(|state| state.has_worked);
        if has_worked && ProtectionPolicy::of(view).sends_queries() {
            query_listener(view.settings, broker)
        } else {
            None
        }
    }

    /// What keeps the controller from querying `broker`, as the kind and the text of a note for
    /// `kraftd status`. `None` if no problem is known.
    pub(super) fn log_query_problem(
        &self,
        view: &View<'_>,
        broker: &Broker,
    ) -> Option<(NoteKind, String)> {
        if query_listener(view.settings, broker).is_none() {
            let configured = view.settings.static_configs.get(BROKER_CLIENT_LISTENER);
            let name = configured.map(|name| quote(name).to_string());
            return Some((NoteKind::NoListener, name.unwrap_or_default()));
        }

        let state = self.state(broker)?;
        let is_recent = |at| view.now.instant.since(at) < QUOTA_STATUS_NOTE_MS;
        match &state.access {
            QueryAbility::Denied(partition) => {
                Some((NoteKind::QueryDenied, partition.topic.to_string()))
            }
            QueryAbility::Refused(QueryFailure::Unidentified) => {
                Some((NoteKind::Unidentified, String::new()))
            }
            QueryAbility::Refused(refusal) => Some((NoteKind::QueryRejected, refusal.to_string())),
            QueryAbility::Failing { error, .. } if self.is_failing_persistently(view, broker) => {
                Some((NoteKind::QueryFailed, error.clone()))
            }
            _ if state.missed_election_at.is_some_and(is_recent) => {
                Some((NoteKind::QueryThrottled, String::new()))
            }
            _ => None,
        }
    }
}

impl BrokerQueryState {
    /// Whether the broker answers in time, and a full query already waits for its turn.
    fn is_answering_a_long_queue(&self, now: Instant) -> bool {
        let is_recent = |at| now.since(at) < ANSWER_TIMEOUT_MS;
        self.pending.len() >= PARTITIONS_PER_QUERY_MAX && self.last_log_at.is_some_and(is_recent)
    }

    /// Removes as many pending partitions as fit into one query, and returns those about which the
    /// broker has something new to answer.
    fn take_partitions_for_next_query<'a>(
        &mut self,
        view: &View<'_>,
        answer_state: impl Fn(PartitionKey) -> LogAnswerState<'a>,
    ) -> Vec<QueriedPartition> {
        let mut detailed_left = self.detailed_partitions_max;
        if self.throttled_until <= view.now.instant {
            detailed_left = PARTITIONS_PER_QUERY_MAX;
            self.throttled.clear();
        }

        let mut selected = BTreeMap::new();
        while selected.len() < PARTITIONS_PER_QUERY_MAX
            && detailed_left > 0
            && let Some(key) = self.pending.pop_first()
        {
            let questions = self.pending_details.remove(&key).unwrap_or_default();
            if let Some(questions) = answer_state(key).questions_to_send(questions) {
                detailed_left -= usize::from(!questions.is_empty());
                selected.insert(key, questions);
            }
        }

        let room = detailed_left.min(PARTITIONS_PER_QUERY_MAX - selected.len());
        let mut batches_left = room.min(BATCH_PARTITIONS_PER_QUERY_MAX);
        while batches_left > 0
            && self.next_batch_query_at <= view.now.instant
            && let Some((key, questions)) = self.pending_batches.pop_first()
        {
            if let Some(questions) = answer_state(key).questions_to_send(questions) {
                batches_left -= 1;
                selected.entry(key).or_default().extend(questions);
            }
        }

        let partitions = selected.into_iter().filter_map(|(key, questions)| {
            let found = view.image.find(key)?;
            Some(queried_partition(found, questions))
        });
        partitions.collect()
    }

    /// Allows the next query for batches once `answer` has ended the previous one, and notes
    /// whether it has brought any logs or batches.
    fn record_progress(&mut self, now: Instant, answer: &LogAnswer) {
        if asks_for_batches(&answer.query) {
            self.next_batch_query_at = now;
        }

        let logs = answer.ends.iter().flatten().flatten();
        if logs.clone().next().is_some() {
            self.last_log_at = Some(now);
        }

        let mut details = logs.filter_map(|log| log.details.as_deref());
        if details.any(|details| !details.batches.is_empty()) {
            self.last_batch_at = Some(now);
        }
    }

    /// Records which partitions the broker has throttled. It would throttle the same query again,
    /// so the next query asks for the log details of only half as many partitions. The limit grows
    /// again with each query that passes, because a quota recovers within seconds.
    fn adapt_to_throttling<'a>(
        &mut self,
        now: Instant,
        results: impl Iterator<Item = (&'a QueriedPartition, &'a Result<LogEnd, NoLogEnd>)>,
    ) {
        let mut throttled_count = 0_usize;
        for (partition, result) in results {
            let key = PartitionKey::new(partition.topic_id, partition.index);
            if *result == Err(NoLogEnd::Throttled) {
                throttled_count += 1;
                self.throttled.insert(key);
            } else if partition.questions.is_some() {
                self.throttled.remove(&key);
            }
        }
        if throttled_count == 0 {
            self.detailed_partitions_max =
                PARTITIONS_PER_QUERY_MAX.min(2 * self.detailed_partitions_max);
            return;
        }

        self.detailed_partitions_max = throttled_count.div_ceil(2);
        self.throttled_until = now.plus_ms(SMALL_QUERIES_AFTER_THROTTLE_MS);

        // A query for a single partition cannot get smaller, so wait longer for the client quota to
        // recover.
        let backoff_ms = if throttled_count == 1 {
            RETRY_BACKOFF_MS_MAX
        } else {
            RETRY_BACKOFF_STEP_MS
        };
        self.next_query_at = now.plus_ms(backoff_ms);
    }
}

fn asks_for_batches(query: &LogQuery) -> bool {
    let mut partitions = query.partitions.iter();
    partitions.any(QueriedPartition::asks_for_batches)
}

/// Builds the entry for one partition in a query to a broker. Without `questions`, the broker is
/// asked only for offsets, and not for details of the log.
pub fn queried_partition(
    found: FoundPartition<'_>,
    questions: impl IntoIterator<Item = Question>,
) -> QueriedPartition {
    let topic = found.topic;
    let mut collected = None;
    for question in questions {
        let collected = collected.get_or_insert_with(|| Questions {
            cleanup: Cleanup::of_topic(|key| topic.config()?.get(key)),
            ..Questions::default()
        });
        collected.add(question);
    }

    QueriedPartition {
        topic: topic.shared_name(),
        topic_id: topic.id(),
        index: found.index,
        leader_epoch: found.state.leader_epoch(),
        questions: collected.map(Box::new),
    }
}

/// Builds a query for the log start and end offsets of `partitions`, and for the log details that
/// each entry asks for. Returns `None` if there are no partitions, or if the broker has no listener
/// for queries.
fn build_comparison_query(
    view: &View<'_>,
    broker: &Broker,
    mut partitions: Vec<QueriedPartition>,
) -> Option<LogQuery> {
    let listener = query_listener(view.settings, broker)?;

    // A held broker learns no new leader epoch, and would reject the query.
    if HeldBrokers::of(view).contains(broker.id.0) {
        for partition in &mut partitions {
            partition.leader_epoch = ANY_LEADER_EPOCH;
        }
    }
    build_query(broker, listener, Wanted::Extents, partitions)
}

/// Builds a query to `listener` of `broker`. Returns `None` if there are no `partitions`.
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

/// The listener of `broker` that the controller queries: the one that
/// `kraftd.broker.client.listener` names, or without that config the first PLAINTEXT listener.
pub(super) fn query_listener<'a>(settings: &Settings, broker: &'a Broker) -> Option<&'a Endpoint> {
    let configured = settings.static_configs.get(BROKER_CLIENT_LISTENER);
    broker.endpoints.iter().find(|endpoint| match configured {
        Some(name) => endpoint.name.eq_ignore_ascii_case(name.trim()),
        None => endpoint.security_protocol == SecurityProtocol::Plaintext.id(),
    })
}
