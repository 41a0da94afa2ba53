//! All elections that wait, from their deferral to their records.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::comparator::Comparator;
use super::doubts::{ComparisonGate, DeferredElection, Known, Shutdown};
use super::ending;
use super::verdict::Verdict;
use super::wait::Wait;
use crate::controller::safeguards::broker_access::BrokerAccess;
use crate::controller::safeguards::{DecisionDraft, SafeguardPolicy};
use crate::controller::{Settings, View};
use crate::image::{Broker, Image, PartitionKey, ScanPosition};
use crate::types::log_end::{LogAnswer, LogQuery, NoLogEnd, Wanted};
use crate::types::{BrokerNote, Instant, NodeId, Note, NoteKind};

/// The pause between two checks of all waits: this time, and a millisecond for so many waits.
const SWEEP_MS: u64 = 100;
const WAITS_PER_MS: usize = 200;
/// Limit of the notes about waits, and of those about brokers that cannot be queried.
const NOTES_MAX: usize = 10;
/// Limit of the notes about awaited brokers, which have no text.
const AWAITED_MAX: usize = 200;

/// The elections after a comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ComparisonCounts {
    pub compared: u64,
    /// Another replica than Java's choice was elected.
    pub overruled: u64,
    /// A replica had not answered.
    pub incomplete: u64,
}

#[derive(Debug)]
pub(crate) struct Comparisons {
    known: Arc<Known>,
    is_off: bool,
    session_ms: u64,
    waits: BTreeMap<PartitionKey, Wait>,
    unchecked: VecDeque<PartitionKey>,
    next_sweep: Instant,
    /// The comparison tests the logins, and the watch on sick brokers uses them too.
    pub(in crate::controller::safeguards) access: BrokerAccess,
    /// For each broker that is Java's choice, one waiting partition on hold and one other.
    examples: BTreeMap<(NodeId, bool), PartitionKey>,
    /// For each broker whose answer is missing, one partition that has waited for it.
    awaited: BTreeMap<NodeId, PartitionKey>,
    /// Where the last heartbeat of a doubted broker found a partition that keeps the doubt alive.
    last_members: BTreeMap<NodeId, ScanPosition>,
    tally: ComparisonCounts,
}

impl Comparisons {
    pub(in crate::controller) fn new(settings: &Settings, image: &Image, now: Instant) -> Self {
        let is_inheriting = image.leaderless_count() > 0;
        let brokers = image.brokers().keys().filter(|_| is_inheriting);
        let known = Known {
            shutdowns: brokers.map(|id| (*id, Shutdown::Unknown)).collect(),
            ..Known::default()
        };
        // The predecessor may have waited for a broker whose next heartbeat is still to come.
        let soon = match is_inheriting {
            true => now.plus_ms(settings.session_timeout_ms / 2),
            false => now,
        };
        let fenced = image.brokers().values().filter(|broker| broker.fenced);
        let mut access = BrokerAccess::default();
        access
            .starting
            .extend(fenced.map(|broker| (broker.id, soon)));
        // The predecessor may also have waited for a broker that it had just unfenced.
        for broker in image.brokers().values() {
            if is_inheriting && !broker.fenced {
                access.unfenced(broker.id, now);
            }
        }
        Self {
            known: Arc::new(known),
            is_off: false,
            session_ms: settings.session_timeout_ms,
            waits: BTreeMap::new(),
            unchecked: VecDeque::new(),
            next_sweep: Instant::NEVER,
            access,
            examples: BTreeMap::new(),
            awaited: BTreeMap::new(),
            last_members: BTreeMap::new(),
            tally: ComparisonCounts::default(),
        }
    }

    /// For a rehearsal, which has no brokers to query, whatever the keys say.
    pub(in crate::controller) const fn turn_off(&mut self) {
        self.is_off = true;
    }

    pub(in crate::controller) fn gate<'a>(&self, view: &View<'a>) -> Option<ComparisonGate<'a>> {
        (!self.is_off).then(|| ComparisonGate {
            image: view.image,
            settings: view.settings,
            known: Arc::clone(&self.known),
        })
    }

    /// For the shell, which passes each answer to [`Self::answered`].
    pub(crate) fn take_queries(&mut self) -> Vec<LogQuery> {
        std::mem::take(&mut self.access.queries)
    }

    /// Adds the elections since the last call.
    pub(crate) fn add_tally_to(&mut self, total: &mut ComparisonCounts) {
        let new = std::mem::take(&mut self.tally);
        total.compared += new.compared;
        total.overruled += new.overruled;
        total.incomplete += new.incomplete;
    }

    pub(in crate::controller) fn due(&self) -> Instant {
        match self.unchecked.is_empty() {
            true => self.next_sweep,
            false => Instant(0),
        }
    }

    /// A new process of the broker registers. A clean shutdown does not undo an earlier crash.
    pub(in crate::controller) fn registered(
        &mut self,
        view: &View<'_>,
        id: NodeId,
        is_clean: bool,
    ) {
        let known = Arc::make_mut(&mut self.known);
        known
            .shutdowns
            .retain(|id, _| view.image.broker(*id).is_some());
        known
            .rejections
            .retain(|id, _| view.image.broker(*id).is_some());
        self.last_members
            .retain(|id, _| known.shutdowns.contains_key(id));
        self.access.retain_registered(view);
        if !is_clean {
            known.shutdowns.insert(id, Shutdown::Unclean);
        } else if known.shutdowns.get(&id) == Some(&Shutdown::Unknown) {
            known.shutdowns.remove(&id);
        }
        self.set_starting(view, id, true);
    }

    /// Whether a process of the broker runs, and is not ready to be unfenced yet.
    pub(in crate::controller) fn set_starting(
        &mut self,
        view: &View<'_>,
        id: NodeId,
        starts: bool,
    ) {
        let until = view.now.instant.plus_ms(self.session_ms);
        match starts {
            true => self.access.starting.insert(id, until),
            false => self.access.starting.remove(&id),
        };
    }

    /// A broker of Kafka 4.4 often sends no heartbeat while it loads its logs, but still fetches.
    pub(in crate::controller) fn fetched(&mut self, id: NodeId, now: Instant) {
        if let Some(until) = self.access.starting.get_mut(&id) {
            *until = now.plus_ms(self.session_ms);
        }
    }

    /// A heartbeat of an active broker.
    pub(in crate::controller) fn on_heartbeat(&mut self, view: &View<'_>, broker: &Broker) {
        if self.known.shutdowns.contains_key(&broker.id) {
            let from = self.last_members.remove(&broker.id).unwrap_or_default();
            if let Some(found) = view.image.find_leaderless_in_sync(broker.id, from) {
                self.last_members.insert(broker.id, found);
            } else {
                Arc::make_mut(&mut self.known).shutdowns.remove(&broker.id);
            }
        }
        if !self.is_off && SafeguardPolicy::of(view).sends_queries() {
            self.access.test(view, broker);
        }
    }

    /// Java's choice stays fixed while it runs, so a broker that starts later does not become it.
    pub(in crate::controller) fn add(
        &mut self,
        comparator: &Comparator<'_>,
        deferred: DeferredElection,
    ) {
        let Some(found) = comparator.view.image.find(deferred.key) else {
            return;
        };
        let mut wait = Wait {
            leader_epoch: deferred.leader_epoch,
            choice: deferred.choice,
            deadline: match comparator.new_directory(found, deferred.choice.broker) {
                Some(_) => Instant::NEVER,
                None => comparator.view.now.instant.plus_ms(comparator.wait_ms),
            },
            wait_ms: comparator.wait_ms,
            is_requested: false,
            denied_at: None,
            answers: Vec::new(),
        };
        let old = self.waits.remove(&deferred.key);
        match old.filter(|old| old.leader_epoch == deferred.leader_epoch) {
            Some(old)
                if !comparator.is_replaced(found, old.choice.broker, deferred.choice.broker) =>
            {
                // After a hold, the wait begins now.
                let deadline = old.deadline.min(wait.deadline);
                wait = Wait { deadline, ..old };
            }
            old => {
                wait.answers = old.map(|it| it.answers).unwrap_or_default();
                self.unchecked.push_back(deferred.key);
            }
        }
        if let Some(deadline) = deferred.requested_by {
            (wait.is_requested, wait.deadline) = (true, wait.deadline.min(deadline));
        }
        self.waits.insert(deferred.key, wait);
    }

    /// An answer counts only while the broker's registration and the leader epoch are the same.
    pub(crate) fn answered(&mut self, view: &View<'_>, answer: &LogAnswer) {
        let (query, now) = (&answer.query, view.now.instant);
        let Some(broker) = view
            .image
            .broker(query.broker)
            .filter(|it| it.epoch == query.epoch)
        else {
            return;
        };
        if query.wanted != Wanted::Extents {
            return self.access.sampled(view, broker, answer);
        }
        self.access.answered(view, broker, answer);
        let rejections = &mut Arc::make_mut(&mut self.known).rejections;
        match &answer.ends {
            Ok(_) => drop(rejections.remove(&broker.id)),
            Err(failure) if failure.is_refusal() => {
                rejections.insert(broker.id, broker.epoch);
                self.next_sweep = now;
            }
            Err(_) => {}
        }
        for (partition, end) in query.partitions.iter().zip(answer.ends.iter().flatten()) {
            let key = PartitionKey::new(partition.topic_id, partition.index);
            let wait = self.waits.get_mut(&key);
            match (
                wait.filter(|it| it.leader_epoch == partition.leader_epoch),
                end,
            ) {
                (Some(wait), Ok(log)) => wait.add_answer(broker, log.clone()),
                (Some(wait), Err(NoLogEnd::Denied)) => wait.denied_at = Some(now),
                _ => continue,
            }
            self.unchecked.push_back(key);
        }
        self.send_queries(view);
    }

    /// Checks a slice of the waits. While the controller `has_requests`, those write their own
    /// elections, so that the audit log names the client.
    pub(in crate::controller) fn step(
        &mut self,
        comparator: &Comparator<'_>,
        has_requests: bool,
        records: &mut DecisionDraft<'_>,
    ) {
        let view = comparator.view;
        if self.unchecked.is_empty() {
            self.unchecked = self.waits.keys().copied().collect();
            self.examples.retain(|_, key| self.waits.contains_key(key));
            self.awaited.retain(|_, key| self.waits.contains_key(key));
            self.next_sweep = Instant::NEVER;
        }
        for _ in 0..view.settings.slice {
            let Some(key) = self.unchecked.pop_front() else {
                break;
            };
            let is_left = has_requests && self.is_requested(key, Instant::NEVER);
            self.check(comparator, key, !is_left, records);
        }
        if self.unchecked.is_empty() && !self.waits.is_empty() {
            let pause_ms = SWEEP_MS + (self.waits.len() / WAITS_PER_MS) as u64;
            self.next_sweep = self.next_sweep.min(view.now.instant.plus_ms(pause_ms));
        }
        self.send_queries(view);
    }

    /// Whether the partition waits for a requested election that ends by this time.
    pub(in crate::controller) fn is_requested(&self, key: PartitionKey, end: Instant) -> bool {
        let wait = self.waits.get(&key);
        wait.is_some_and(|it| it.is_requested && it.deadline <= end)
    }

    /// Notes the answers that a wait lacks. If the wait is over and `may_end`, adds its records.
    pub(in crate::controller) fn check(
        &mut self,
        comparator: &Comparator<'_>,
        key: PartitionKey,
        may_end: bool,
        records: &mut DecisionDraft<'_>,
    ) {
        let view = comparator.view;
        let Some(wait) = self.waits.get_mut(&key) else {
            return;
        };
        let found = view.image.find(key);
        let Some(found) = found.filter(|found| found.state.leader() < 0) else {
            return drop(self.waits.remove(&key));
        };
        let is_valid = comparator.update(found, wait);
        let copies = comparator.copies(&self.known, &self.access, found, wait);
        let copies = copies.filter(|_| is_valid);
        match copies.map(|copies| (Comparator::verdict(wait, &copies), copies)) {
            Some((Verdict::Wait(missing), _)) => {
                let is_on_hold = wait.deadline == Instant::NEVER;
                for missing in missing {
                    let id = NodeId(missing.broker);
                    if let Some(broker) = view.image.broker(id).filter(|_| missing.can_answer) {
                        self.access.want(broker, key, missing.question);
                    }
                    self.awaited.extend((!is_on_hold).then_some((id, key)));
                }
                if wait.deadline > view.now.instant {
                    self.next_sweep = self.next_sweep.min(wait.deadline);
                }
                self.examples
                    .insert((NodeId(wait.choice.broker), is_on_hold), key);
                return;
            }
            _ if !may_end => return,
            Some((Verdict::Void, _)) | None => records.add_election(comparator.start_over(found)),
            Some((verdict, copies)) => {
                self.tally.compared += 1;
                self.tally.incomplete += u64::from(copies.all().any(|one| one.log.is_none()));
                for replica in copies.all() {
                    self.access.concluded(view, NodeId(replica.broker), key);
                }
                let (leader, proof) = match verdict {
                    Verdict::Overrule(leader, proof) => (leader, Some(proof)),
                    _ => (copies.choice.broker, None),
                };
                self.tally.overruled += u64::from(proof.is_some());
                if let Some(election) = comparator.elect(found, leader) {
                    let ending = ending::record(found, &copies, wait.choice.claim, leader, proof);
                    records.extend([ending, election]);
                }
            }
        }
        self.waits.remove(&key);
    }

    fn send_queries(&mut self, view: &View<'_>) {
        self.access.send(view, |broker, key| {
            let wait = self.waits.get(&key)?;
            let can_query = self.known.can_query(view.settings, broker);
            can_query.then(|| wait.answer_of(broker))
        });
    }

    /// The brokers for which an election waits at this moment.
    fn awaited(&self, comparator: &Comparator<'_>) -> impl Iterator<Item = NodeId> {
        self.awaited.iter().filter_map(move |(id, key)| {
            let (found, wait) = (comparator.view.image.find(*key)?, self.waits.get(key)?);
            let copies = comparator.copies(&self.known, &self.access, found, wait)?;
            let Verdict::Wait(missing) = Comparator::verdict(wait, &copies) else {
                return None;
            };
            missing.iter().any(|one| one.broker == id.0).then_some(*id)
        })
    }

    /// The numbers of some waiting partitions, the brokers for which they wait, and the brokers
    /// that cannot be queried.
    pub(in crate::controller) fn notes(
        &self,
        comparator: &Comparator<'_>,
    ) -> impl Iterator<Item = BrokerNote> {
        let view = comparator.view;
        let waits = self
            .examples
            .iter()
            .filter_map(move |(&(broker, is_on_hold), key)| {
                let (found, wait) = (view.image.find(*key)?, self.waits.get(key)?);
                let copies = comparator.copies(&self.known, &self.access, found, wait)?;
                let is_current =
                    (wait.choice.broker, wait.deadline == Instant::NEVER) == (broker.0, is_on_hold);
                is_current.then(|| BrokerNote {
                    broker,
                    note: Note::Comparison {
                        is_on_hold,
                        topic: found.topic.name().to_owned(),
                        index: found.index,
                        numbers: copies.to_string(),
                    },
                })
            });
        let brokers = view.image.brokers().values();
        let sends_queries = SafeguardPolicy::of(view).sends_queries();
        let obstacles = brokers
            .filter(move |broker| broker.is_active() && sends_queries)
            .filter_map(move |it| {
                let (kind, sentence) = self.access.obstacle(view, it)?;
                Some(BrokerNote::plain(it.id, kind, sentence))
            });
        let awaited = self.awaited(comparator).take(AWAITED_MAX);
        let awaited = awaited.map(|id| BrokerNote::plain(id, NoteKind::Awaited, ""));
        waits
            .take(NOTES_MAX)
            .chain(awaited)
            .chain(obstacles.take(NOTES_MAX))
    }
}
