//! Manages all elections that wait for a log comparison, from their deferral to their records.

use std::cell::OnceCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use foldhash::fast::FixedState;
use indexmap::IndexMap;
use smallvec::SmallVec;

use super::comparator::{DeferredElectionValidity, LogComparator};
use super::ending::{ComparisonCounts, ComparisonEnding};
use super::gate::{BrokerHistory, ComparisonGate, DeferredElection, PossiblyUncleanShutdown};
use super::pacing::{self, SweepBackoff};
use super::verdict::ComparisonVerdict;
use super::waiting_election::{PendingClaim, WaitingElection};
use crate::controller::partitions::election::{ElectionBasis, LeaderChoice};
use crate::controller::protections::broker_access::{BrokerLogQueries, LogAnswerState};
use crate::controller::protections::{DecisionDraft, ProtectionPolicy};
use crate::controller::{Settings, View};
use crate::image::{Broker, FoundPartition, Image, PartitionKey, ScanPosition};
use crate::records::{Record, VersionedRecord};
use crate::types::log_end::{ANY_LEADER_EPOCH, LogAnswer, LogQuery, NoLogEnd, Wanted};
use crate::types::{BrokerNote, Instant, NodeId, Note, NoteKind};

/// How many deferred elections, and how many brokers that we cannot query, are reported to `kraftd
/// status`.
const TEXT_NOTES_MAX: usize = 10;
/// How many brokers are reported to `kraftd status` as owing an answer to a log comparison.
const AWAITED_BROKER_NOTES_MAX: usize = 200;

/// Who writes the records of an election once its comparison has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum ElectionRecordWriter {
    /// The caller of `advance_election` writes the records at once.
    Caller,
    /// The ElectLeaders request that waits for the election, so the audit log names its client.
    PendingRequest,
}

/// The key by which `kraftd status` groups the elections that wait for a log comparison. It shows
/// one example partition of each group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ElectionStatusGroup {
    kafka_choice: NodeId,
    is_on_hold: bool,
}

impl ElectionStatusGroup {
    fn containing(election: &WaitingElection) -> Self {
        Self {
            kafka_choice: NodeId(election.choice.broker),
            is_on_hold: election.is_on_hold(),
        }
    }
}

/// The elections that wait for a log comparison on the active controller.
#[derive(Debug)]
pub(crate) struct LogComparisons {
    history: Arc<BrokerHistory>,
    is_disabled: bool,
    session_ms: u64,
    /// After a power cut, this has every partition. The boxes keep the growth of the map quick.
    waiting: IndexMap<PartitionKey, Box<WaitingElection>, FixedState>,
    /// The partitions whose deferred elections the next controller steps will check.
    check_queue: VecDeque<PartitionKey>,
    /// Since when new elections or answers have waited for their checks, or a handover has kept
    /// the checks from running. `None` once `check_queue` is empty.
    backlog_since: Option<Instant>,
    /// When all waiting elections are next added to `check_queue`, unless `sweep_backoff` ends
    /// later.
    next_sweep_at: Instant,
    sweep_backoff: SweepBackoff,
    /// Whether we can query each broker's logs. The log comparison checks the credentials, and the
    /// detection of sick brokers relies on the result too.
    pub(in crate::controller::protections) access: BrokerLogQueries,
    example_partitions: BTreeMap<ElectionStatusGroup, PartitionKey>,
    /// For each broker whose answer was missing, one partition whose election has waited for it.
    awaited_by: BTreeMap<NodeId, PartitionKey>,
    /// For each broker that may have shut down uncleanly, where its last heartbeat found a
    /// leaderless partition that has it in the ISR. The search at the next heartbeat starts there.
    leaderless_scan_positions: BTreeMap<NodeId, ScanPosition>,
    counts: ComparisonCounts,
}

impl LogComparisons {
    /// Creates the state of a newly active controller. If partitions are leaderless, the previous
    /// controller may have been comparing their logs, and what it knew of the brokers is lost.
    pub(in crate::controller) fn new(settings: &Settings, image: &Image, now: Instant) -> Self {
        let may_inherit_elections = image.leaderless_count() > 0;

        let mut history = BrokerHistory::default();
        if may_inherit_elections {
            let ids = image.brokers().keys();
            history.suspect_shutdowns = ids
                .map(|id| (*id, PossiblyUncleanShutdown::Unknown))
                .collect();
        }

        // The previous controller may have waited for a fenced broker whose next heartbeat is still
        // to come, or for a broker that it had just unfenced.
        let starting_until = if may_inherit_elections {
            now.plus_ms(settings.session_timeout_ms / 2)
        } else {
            now
        };
        let mut access = BrokerLogQueries::default();
        for broker in image.brokers().values() {
            // The metadata has no time of a fencing. The latest possible one makes all earlier
            // fencings count as simultaneous, but not one that follows long after this activation.
            access.on_fenced(broker.id, now);

            if broker.fenced {
                access.starting_until.insert(broker.id, starting_until);
            } else if may_inherit_elections {
                access.on_unfenced(broker.id, now);
            }
        }

        Self {
            history: Arc::new(history),
            is_disabled: false,
            session_ms: settings.session_timeout_ms,
            waiting: IndexMap::default(),
            check_queue: VecDeque::new(),
            backlog_since: None,
            next_sweep_at: Instant::NEVER,
            sweep_backoff: SweepBackoff::default(),
            access,
            example_partitions: BTreeMap::new(),
            awaited_by: BTreeMap::new(),
            leaderless_scan_positions: BTreeMap::new(),
            counts: ComparisonCounts::default(),
        }
    }

    /// Turns log comparison off, whatever the configs say, for a controller that only rehearses
    /// requests and has no brokers to query.
    pub(in crate::controller) const fn disable(&mut self) {
        self.is_disabled = true;
    }

    /// The check that tells which elections must wait for a log comparison, or `None` after
    /// [`Self::disable`].
    pub(in crate::controller) fn gate<'a>(&self, view: &View<'a>) -> Option<ComparisonGate<'a>> {
        (!self.is_disabled).then(|| ComparisonGate {
            image: view.image,
            settings: view.settings,
            history: Arc::clone(&self.history),
            is_enabled: OnceCell::new(),
        })
    }

    /// Takes the queries to send to the brokers. Each answer goes to [`Self::on_answer`].
    pub(crate) fn take_queries(&mut self) -> Vec<LogQuery> {
        std::mem::take(&mut self.access.outgoing_queries)
    }

    /// Adds the counts of the elections that have taken place since the last call to `total`.
    pub(crate) fn drain_counts_into(&mut self, total: &mut ComparisonCounts) {
        let new = std::mem::take(&mut self.counts);
        total.compared += new.compared;
        total.overruled += new.overruled;
        total.incomplete += new.incomplete;
    }

    /// When [`Self::step`] must run next.
    pub(in crate::controller) fn due(&self) -> Instant {
        if self.check_queue.is_empty() {
            let queries_due = self.access.queries_due_at.unwrap_or(Instant::NEVER);
            self.sweep_due().min(queries_due)
        } else {
            Instant(0)
        }
    }

    fn sweep_due(&self) -> Instant {
        let backoff_end = self.sweep_backoff.end(self.waiting.len());
        self.next_sweep_at.max(backoff_end)
    }

    /// Records that [`Self::step`] is due, but must wait for other work of the controller.
    pub(in crate::controller) fn on_step_postponed(&mut self, now: Instant) {
        self.backlog_since.get_or_insert(now);
    }

    /// Records that a new process of broker `id` registers, and how the previous one shut down.
    pub(in crate::controller) fn on_registration(
        &mut self,
        view: &View<'_>,
        id: NodeId,
        was_clean_shutdown: bool,
    ) {
        let history = Arc::make_mut(&mut self.history);
        view.image.retain_registered(&mut history.suspect_shutdowns);
        view.image.retain_registered(&mut history.refused_in_epoch);
        self.leaderless_scan_positions
            .retain(|id, _| history.suspect_shutdowns.contains_key(id));
        self.access.retain_registered(view);

        // A clean shutdown clears a broker whose earlier shutdown is unknown, but not one that is
        // known to have crashed.
        if !was_clean_shutdown {
            history
                .suspect_shutdowns
                .insert(id, PossiblyUncleanShutdown::Unclean);
        } else if history.suspect_shutdowns.get(&id) == Some(&PossiblyUncleanShutdown::Unknown) {
            history.suspect_shutdowns.remove(&id);
        }
        self.on_broker_starting(view, id);
    }

    /// Notes the time for each broker that `records` fence, which are the next to be written.
    pub(in crate::controller) fn on_records_decided(
        &mut self,
        view: &View<'_>,
        records: &[VersionedRecord],
    ) {
        for written in records {
            let id = match &written.record {
                Record::BrokerRegistrationChange(change) if change.fenced > 0 => change.broker_id,
                // A new process starts fenced, also if the old one has not been fenced yet.
                Record::RegisterBroker(registration) if registration.fenced => {
                    registration.broker_id
                }
                _ => continue,
            };
            let previous = view.image.broker(NodeId(id));
            if previous.is_none_or(|previous| !previous.fenced) {
                self.access.on_fenced(NodeId(id), view.now.instant);
            }
        }
    }

    /// Counts broker `id` as starting for one session timeout: its process runs, but is not ready
    /// to be unfenced. Elections may wait for such a broker.
    pub(in crate::controller) fn on_broker_starting(&mut self, view: &View<'_>, id: NodeId) {
        let until = view.now.instant.plus_ms(self.session_ms);
        self.access.starting_until.insert(id, until);
    }

    /// Stops counting broker `id` as starting, so that no election waits for it to load its logs.
    pub(in crate::controller) fn on_broker_not_starting(&mut self, id: NodeId) {
        self.access.starting_until.remove(&id);
    }

    /// Extends the time for which broker `id` counts as starting. A broker of Kafka 4.4 often sends
    /// no heartbeats while it loads its logs, but still fetches the metadata.
    pub(in crate::controller) fn on_metadata_fetch(&mut self, id: NodeId, now: Instant) {
        if let Some(until) = self.access.starting_until.get_mut(&id) {
            *until = now.plus_ms(self.session_ms);
        }
    }

    /// Called for each heartbeat of an active broker. Forgets its unclean or unknown shutdown once
    /// no election depends on it, and checks our credentials and ACLs on the broker.
    pub(in crate::controller) fn on_active_heartbeat(&mut self, view: &View<'_>, broker: &Broker) {
        // An unclean or unknown shutdown matters for as long as the broker is in the ISR of a
        // leaderless partition.
        if self.history.suspect_shutdowns.contains_key(&broker.id) {
            let from = self
                .leaderless_scan_positions
                .remove(&broker.id)
                .unwrap_or_default();
            if let Some(position) = view.image.find_leaderless_in_sync(broker.id, from) {
                self.leaderless_scan_positions.insert(broker.id, position);
            } else {
                Arc::make_mut(&mut self.history)
                    .suspect_shutdowns
                    .remove(&broker.id);
            }
        }

        if !self.is_disabled && ProtectionPolicy::of(view).sends_queries() {
            self.access.check_credentials_and_acls(view, broker);
        }
    }

    /// Makes a `deferred` election wait for a log comparison, or merges it into the one that waits
    /// for the same partition already.
    pub(in crate::controller) fn start_waiting_for_comparison(
        &mut self,
        comparator: &LogComparator<'_>,
        deferred: DeferredElection,
    ) {
        let view = comparator.view;
        let Some(found) = view.image.find(deferred.key) else {
            return;
        };
        let new_choice = deferred.choice.broker;
        let deadline = if comparator
            .refused_new_directory(found, new_choice)
            .is_some()
        {
            Instant::NEVER
        } else {
            view.now.instant.plus_ms(comparator.base_wait_ms)
        };

        if self.waiting.is_empty() {
            self.sweep_backoff.swept_at = view.now.instant;
        }

        // To grow a map with a million elections would take a step of 0.2 s.
        let waiting_count = self.waiting.len();
        if waiting_count == view.settings.changes_per_step {
            let further_max = view.image.leaderless_count().saturating_sub(waiting_count);
            self.waiting.reserve(further_max);
        }

        // A broker may have returned, so a paused comparison starts again at once.
        let previous = self.waiting.get_mut(&deferred.key).filter(|previous| {
            previous.leader_epoch == deferred.leader_epoch && previous.repeats_at.is_none()
        });
        let election = match previous {
            // Keep the replica that Kafka would have elected first while it runs, since it would be
            // the leader by now.
            Some(previous)
                if comparator.keeps_previous_default_winner(
                    found,
                    previous.choice.broker,
                    new_choice,
                ) =>
            {
                // If a replaced disk has blocked the election until now, this starts its timeout.
                previous.deadline = previous.deadline.min(deadline);
                previous
            }
            previous => {
                let election = Box::new(WaitingElection {
                    leader_epoch: deferred.leader_epoch,
                    choice: deferred.choice,
                    deadline,
                    base_wait_ms: comparator.base_wait_ms,
                    is_requested: false,
                    denied_at: None,
                    repeats_at: None,
                    answers: match previous {
                        Some(previous) => std::mem::take(&mut previous.answers),
                        None => SmallVec::new(),
                    },
                });
                self.check_queue.push_back(deferred.key);
                self.backlog_since.get_or_insert(view.now.instant);
                let entry = self.waiting.entry(deferred.key);
                entry.insert_entry(election).into_mut()
            }
        };

        if let Some(client_deadline) = deferred.requested_by {
            election.is_requested = true;
            election.deadline = election.deadline.min(client_deadline);
        }
    }

    /// Records a broker's answer, and schedules a check of the elections that it concerns. The
    /// answer is ignored where the broker epoch or a leader epoch has changed since the query.
    pub(crate) fn on_answer(&mut self, view: &View<'_>, answer: &LogAnswer) {
        let query = &answer.query;
        let now = view.now.instant;
        let broker = view.image.broker(query.broker);
        let Some(broker) = broker.filter(|broker| broker.epoch == query.epoch) else {
            return;
        };

        if query.wanted != Wanted::Extents {
            self.access
                .on_sick_broker_query_answer(view, broker, answer);
            return;
        }
        self.access.count_backlog(view, self.backlog_since);
        self.access.on_comparison_answer(view, broker, answer);

        let refused_in_epoch = &mut Arc::make_mut(&mut self.history).refused_in_epoch;
        match &answer.ends {
            Ok(_) => {
                refused_in_epoch.remove(&broker.id);
            }
            // No election waits for this broker any longer, so some may be able to end now.
            Err(failure) if failure.is_refusal() => {
                refused_in_epoch.insert(broker.id, broker.epoch);
                self.next_sweep_at = now;
            }
            Err(_) => {}
        }

        for (partition, result) in query.partitions.iter().zip(answer.ends.iter().flatten()) {
            let key = PartitionKey::new(partition.topic_id, partition.index);
            let Some(election) = self.waiting.get_mut(&key) else {
                continue;
            };
            let is_of_this_election =
                [election.leader_epoch, ANY_LEADER_EPOCH].contains(&partition.leader_epoch);
            if !is_of_this_election || election.repeats_at.is_some() {
                continue;
            }

            match result {
                Ok(log) => {
                    self.sweep_backoff.answered_at = now;
                    election.record_answer(broker, log.clone());

                    // One log cannot be compared with anything yet.
                    if election.answers.len() == 1 && !election.is_on_hold() {
                        continue;
                    }
                }
                Err(NoLogEnd::Denied) => election.denied_at = Some(now),
                Err(_) => continue,
            }
            self.check_queue.push_back(key);
            self.backlog_since.get_or_insert(now);
        }
        self.queue_queries(view);
    }

    /// Checks the next batch of elections that wait for a log comparison, and adds the records of
    /// those that end to `draft`. With `has_pending_requests`, an election that a client has
    /// requested is left to its ElectLeaders request.
    pub(in crate::controller) fn step(
        &mut self,
        comparator: &LogComparator<'_>,
        has_pending_requests: bool,
        draft: &mut DecisionDraft<'_>,
    ) {
        let view = comparator.view;
        let now = view.now.instant;
        self.access.count_backlog(view, self.backlog_since);

        if self.check_queue.is_empty() && self.sweep_due() <= now {
            self.sweep_backoff.swept_at = now;
            self.check_queue = self.waiting.keys().copied().collect();
            self.example_partitions
                .retain(|_, key| self.waiting.contains_key(key));
            self.awaited_by
                .retain(|_, key| self.waiting.contains_key(key));
            self.next_sweep_at = Instant::NEVER;
        }

        for _ in 0..view.settings.changes_per_step {
            let Some(key) = self.check_queue.pop_front() else {
                break;
            };
            let writer = if has_pending_requests && self.has_requested_election(key, Instant::NEVER)
            {
                ElectionRecordWriter::PendingRequest
            } else {
                ElectionRecordWriter::Caller
            };
            self.advance_election(comparator, key, writer, draft);
        }

        if self.check_queue.is_empty() {
            self.backlog_since = None;
            self.check_queue.shrink_to_fit();
            if self.waiting.is_empty() {
                self.waiting.shrink_to_fit();
            } else {
                let interval_ms = pacing::sweep_interval_ms(self.waiting.len());
                self.next_sweep_at = self.next_sweep_at.min(now.plus_ms(interval_ms));
            }
        }
        self.queue_queries(view);
    }

    /// Whether the partition has a waiting election that a client has requested, and whose deadline
    /// is no later than `latest_deadline`.
    pub(in crate::controller) fn has_requested_election(
        &self,
        key: PartitionKey,
        latest_deadline: Instant,
    ) -> bool {
        self.waiting
            .get(&key)
            .is_some_and(|election| election.is_requested && election.deadline <= latest_deadline)
    }

    /// Checks the deferred election of one partition, and plans the log queries that it still
    /// needs. If it can end, and `writer` is the caller, adds its records to `draft` and forgets
    /// it.
    pub(in crate::controller) fn advance_election(
        &mut self,
        comparator: &LogComparator<'_>,
        key: PartitionKey,
        writer: ElectionRecordWriter,
        draft: &mut DecisionDraft<'_>,
    ) {
        let view = comparator.view;
        let Some(election) = self.waiting.get_mut(&key) else {
            return;
        };
        let Some(found) = view
            .image
            .find(key)
            .filter(|found| found.state.leader() < 0)
        else {
            // The partition was deleted, or has got a leader in another way.
            self.waiting.swap_remove(&key);
            return;
        };

        let candidates = match comparator.revalidate_and_update_deadline(found, election) {
            DeferredElectionValidity::Valid if election.repeats_at.is_some() => return,
            DeferredElectionValidity::Valid => {
                comparator.candidates(&self.history, &self.access, found, election)
            }
            DeferredElectionValidity::MustStartOver => None,
        };
        let evaluated = candidates
            .map(|candidates| (LogComparator::verdict(election, &candidates), candidates));

        match evaluated {
            Some((ComparisonVerdict::Wait(missing_answers), candidates)) => {
                // `kraftd status` explains the wait for a held broker by that hold.
                let is_reported = !candidates.is_choice_held;
                for missing in missing_answers {
                    let id = NodeId(missing.broker);
                    if missing.can_answer
                        && let Some(broker) = view.image.broker(id)
                    {
                        self.access.add_to_next_query(broker, key, missing.question);
                    }
                    if is_reported && !election.is_on_hold() {
                        self.awaited_by.insert(id, key);
                    }
                }

                if election.deadline > view.now.instant {
                    self.next_sweep_at = self.next_sweep_at.min(election.deadline);
                }
                if is_reported {
                    self.example_partitions
                        .insert(ElectionStatusGroup::containing(election), key);
                }
                return;
            }
            Some((ComparisonVerdict::Repeat, _)) => return election.pause(view.now.instant),
            _ if writer == ElectionRecordWriter::PendingRequest => return,
            Some((ComparisonVerdict::StartOver, _)) | None => {
                draft.add_election(comparator.restarted_election(found));
            }
            Some((verdict, candidates)) => {
                let ending =
                    ComparisonEnding::new(found, election.choice.basis, candidates, &verdict);
                ending.elect(comparator, &mut self.access, &mut self.counts, draft);
            }
        }
        self.waiting.swap_remove(&key);
    }

    /// The replica whose claim must outlast the wait, if the election of `found` waits for a log
    /// comparison, and neither for a replaced disk nor for a held broker. Usually Kafka would have
    /// elected that replica by now.
    pub(super) fn deferred_choice(
        &self,
        comparator: &LogComparator<'_>,
        found: FoundPartition<'_>,
    ) -> Option<LeaderChoice> {
        let view = comparator.view;
        let partition = found.state;

        if let Some(election) = self.waiting.get(&found.key())
            && election.leader_epoch == partition.leader_epoch()
        {
            let choice = election.choice;
            if !view.image.has_online_replica(partition, choice.broker)
                || comparator.is_held(choice.broker)
            {
                return None;
            }
            if comparator.claim_of(found, choice.broker).is_some() {
                return Some(choice);
            }
        }

        // The metadata can have a claim that is not stored. A new active controller may not have
        // reached this partition yet, or the last leader has returned while a requested unclean
        // election waits, whose choice has no claim. An unclean election that has not begun does
        // not count: the Java controller too can leave it to its periodic round.
        let choice = comparator.restarted_election(found).leader_choice()?;
        let is_deferred = self.gate(view)?.defers(found, partition.replicas(), choice)
            && !comparator.is_held(choice.broker);
        (is_deferred && choice.basis != ElectionBasis::FirstAvailable).then_some(choice)
    }

    /// Adds the records of the election that waits with `claim` to `draft`, without any further
    /// answer. Adds none if Kafka's choice can no longer lead, and no rival has a proof.
    ///
    /// The election stays in memory until the next check finds its leader, because the caller may
    /// fail to write the records.
    pub(super) fn end_wait(
        &mut self,
        comparator: &LogComparator<'_>,
        claim: PendingClaim<'_>,
        unregistering: Option<NodeId>,
        draft: &mut DecisionDraft<'_>,
    ) {
        let found = claim.partition;
        self.start_waiting_for_comparison(comparator, DeferredElection::new(found, claim.choice));
        let Some(election) = self.waiting.get(&found.key()) else {
            return;
        };
        let Some(mut candidates) =
            comparator.candidates(&self.history, &self.access, found, election)
        else {
            return;
        };

        // A rival that is being unregistered would leave the partition offline again.
        for rival in &mut candidates.rivals {
            rival.can_lead &= Some(NodeId(rival.broker)) != unregistering;
        }

        candidates.stop_waiting();
        let basis = election.choice.basis;
        let verdict = candidates.verdict(basis);
        if verdict != ComparisonVerdict::StartOver {
            let ending = ComparisonEnding::new(found, basis, candidates, &verdict);
            ending.elect(comparator, &mut self.access, &mut self.counts, draft);
        }
    }

    /// Builds the outgoing log queries for the elections that still wait for a log comparison.
    fn queue_queries(&mut self, view: &View<'_>) {
        let linger_ms = pacing::query_linger_ms(self.waiting.len());
        self.access.queue_queries(view, linger_ms, |broker, key| {
            match self.waiting.get(&key) {
                Some(election) if self.history.can_query(view.settings, broker) => election
                    .answer_of(broker)
                    .map_or(LogAnswerState::Unanswered, LogAnswerState::Answered),
                _ => LogAnswerState::NotNeeded,
            }
        });
    }

    /// The brokers for whose answers an election is waiting at this moment.
    fn awaited_brokers(&self, comparator: &LogComparator<'_>) -> impl Iterator<Item = NodeId> {
        self.awaited_by.iter().filter_map(move |(id, key)| {
            let found = comparator.view.image.find(*key)?;
            let election = self.waiting.get(key)?;
            let candidates = comparator.candidates(&self.history, &self.access, found, election)?;
            let ComparisonVerdict::Wait(missing) = LogComparator::verdict(election, &candidates)
            else {
                return None;
            };
            missing
                .iter()
                .any(|answer| answer.broker == id.0)
                .then_some(*id)
        })
    }

    /// The notes for `kraftd status`: the log offsets of some waiting partitions, the brokers whose
    /// answers are awaited, and the brokers that we cannot query.
    pub(in crate::controller) fn notes(
        &self,
        comparator: &LogComparator<'_>,
    ) -> impl Iterator<Item = BrokerNote> {
        let view = comparator.view;

        let examples = self
            .example_partitions
            .iter()
            .filter_map(move |(group, key)| {
                let found = view.image.find(*key)?;
                let election = self.waiting.get(key)?;
                let candidates =
                    comparator.candidates(&self.history, &self.access, found, election)?;
                let is_still_in_group = ElectionStatusGroup::containing(election) == *group;
                is_still_in_group.then(|| BrokerNote {
                    broker: group.kafka_choice,
                    note: Note::Comparison {
                        is_on_hold: group.is_on_hold,
                        topic: found.topic.name().to_owned(),
                        index: found.index,
                        numbers: candidates.to_string(),
                    },
                })
            });

        let awaited = self
            .awaited_brokers(comparator)
            .map(|id| BrokerNote::plain(id, NoteKind::Awaited, ""));

        let sends_queries = ProtectionPolicy::of(view).sends_queries();
        let access_problems = view
            .image
            .brokers()
            .values()
            .filter(move |broker| broker.is_active() && sends_queries)
            .filter_map(move |broker| {
                let (kind, text) = self.access.log_query_problem(view, broker)?;
                Some(BrokerNote::plain(broker.id, kind, text))
            });

        examples
            .take(TEXT_NOTES_MAX)
            .chain(awaited.take(AWAITED_BROKER_NOTES_MAX))
            .chain(access_problems.take(TEXT_NOTES_MAX))
    }
}
