//! The end of a doubtful election (`doubts.rs`).
//!
//! | invariant | |
//! |---|---|
//! | not early | the awaited replicas have answered, a query was refused, or the wait is over |
//! | not late | an idle controller has no expired wait, and no request beyond half its timeout |
//! | not in vain | without the key, no election waits for dead or unreachable brokers |
//! | cold | without the key, no election passes over a broker in its first minute |
//! | late host | nor over a host that has failed with Java's choice (`late_hosts.rs`) |
//! | choice | Java's choice leads, unless a rescue record names it. It is fixed while it runs |
//! | hold | a choice on a replaced disk needs the answers of all replicas |
//! | record | the change is that of Java's election if only this replica could lead |
//!
//! Without `kraftd.election.compare.ms`, the running replicas are awaited. A wait can last longer
//! for a cold broker, for a broker that loads its logs while no other rival runs, or twice as long
//! between two replicas that have answered, and while one of their brokers sends batches. It ends
//! at once before a change that would erase the claim of Java's choice (`claims_kept.rs`).
//!
//! With that key, all replicas are awaited. An answer counts only for its broker epoch and its
//! leader epoch. `overrulings_proven.rs` judges the messages.
//!
//! With or without it, a backlog pauses the wait for a running broker (`backlogs.rs`).

use std::cmp::Ordering;

use kraftd_core::controller::{Request, Settings};
use kraftd_core::image::Image;
use kraftd_core::records::rescue::Rescue;
use kraftd_core::types::log_end::{LogQuery, NoLogEnd, QueryFailure};
use kraftd_core::types::{NodeId, Ticket, Uuid};

use super::broker_runs::{COLD_WAITS, UNREACHABLE_MS};
use super::doubts::{Answer, Choice, Doubts, Wait, Waiting, wait_ms, waits_for_all};
use super::late_hosts::{self, Moment};
use super::model::{self, Found, NO_LEADER, State};
use super::partitions_changed::{Due, Election, Wish};
use super::{Decision, Soft, backlogs, endings_recorded};
use crate::brokers::answers::Answered;
use crate::invariants::{elections_keep_messages, overrulings_proven};

pub(crate) const ENDED_EARLY: &str = "wait ends before its claim is erased";
pub(crate) const EXCUSED: &str = "excused a second wait for a proof";
pub(crate) const EXCUSED_BY_FETCHES: &str = "excused a wait for a broker that only fetches";
pub(crate) const EXCUSED_BY_COLD: &str = "excused a wait for a cold broker";
pub(crate) const EXCUSED_BY_BATCHES: &str = "excused a wait while batches arrive";
pub(crate) const EXCUSED_BY_LOADING: &str = "excused a wait for a broker that loads its logs";

/// The controller checks its waits this often.
const CHECK_MS: u64 = 100;
/// The longest wait, in multiples of the usual one.
const WAITS_MAX: u64 = 60;
/// The longest pause between two batches that a wait outlasts, in the same unit.
const BATCH_WAITS_MAX: u64 = 4;

impl Found<'_> {
    /// The directory that an active broker has reported for its offline replica.
    fn held_directory(&self, soft: &Soft, id: i32) -> Option<Uuid> {
        let directory = *soft.reported.get(&(id, self.key))?;
        let is_registered = model::broker(self.image, id)?
            .directories
            .contains(&directory);
        (is_registered && model::is_active(self.image, id) && !self.is_online(id))
            .then_some(directory)
    }

    fn elected_alone(&self, soft: &Soft, id: i32, election: Election) -> Due {
        self.next(Wish {
            election,
            only: Some(id),
            directory: self.held_directory(soft, id).map(|it| (id, it)),
            ..self.wish()
        })
    }
}

impl Wait {
    fn begin(&mut self, now: u64) {
        if self.unnoticed.is_none() {
            self.since.get_or_insert(now);
        }
    }

    fn disturb(&mut self, now: u64) {
        (self.is_disturbed, self.unnoticed) = (true, Some(now));
        (self.is_due, self.since, self.requested_end) = (false, None, None);
        self.answers
            .values_mut()
            .for_each(|it| it.must_count = false);
    }

    fn is_disturbed_by(&self, settings: &Settings, both: [&Found<'_>; 2]) -> bool {
        let is_watched =
            |id: &&i32| self.is_disturbed || self.choices.contains(id) || self.on_hold.contains(id);
        let [old, new] = both.map(|found| {
            let state = |id: &i32| {
                let epoch = model::broker(found.image, *id).map(|it| it.epoch);
                (
                    epoch,
                    model::is_active(found.image, *id),
                    found.is_online(*id),
                )
            };
            let states = Vec::from_iter(both[0].old.replicas.iter().filter(is_watched).map(state));
            (
                states,
                found.allows_unclean(),
                wait_ms(found.image, settings),
                waits_for_all(found.image, settings),
            )
        });
        old != new && !(self.choices.is_empty() && self.on_hold.is_empty())
    }

    /// Notes what the wait may be for.
    fn watch(&mut self, found: &Found<'_>, doubts: &Doubts, settings: &Settings, now: u64) {
        let (image, runs) = (found.image, &doubts.runs);
        let (wait_ms, last_check) = (wait_ms(image, settings), now.saturating_sub(CHECK_MS));
        let replicas = found.old.replicas.iter().copied();
        let is_active = |id| model::is_active(image, id);
        let has_sign = |id| {
            let sign = doubts.signs.get(&id);
            sign.is_some_and(|at| last_check <= at + settings.session_timeout_ms)
        };
        let alive = replicas.clone().filter(|&id| {
            (is_active(id) || has_sign(id)) && !runs.is_unreachable(image, id, wait_ms, now)
        });
        if alive.clone().count() > 1 {
            self.rival_seen = now;
        }
        let running = replicas.clone().filter(|id| found.may_lead(*id));
        let has_rival = running.clone().count() > 1;
        if found.allows_unclean() {
            self.has_had_rival |= has_rival;
            return;
        }
        let moment = Moment {
            found,
            doubts,
            wait_ms,
            session_ms: settings.session_timeout_ms,
            now: last_check,
        };
        if self.choices.iter().any(|id| moment.may_wait(*id, has_sign)) {
            self.late_host_seen = Some(now);
            self.rival_seen = now;
        }
        let sends_batches = |id| {
            let batch_at = doubts.batches.get(&id);
            batch_at.is_some_and(|at| last_check <= at + BATCH_WAITS_MAX * wait_ms)
        };
        if self.answers.len() > 1 && replicas.clone().any(sends_batches) {
            self.batches_seen = Some(now);
        }
        let is_cold = |id| is_active(id) && runs.is_cold(id, wait_ms, last_check);
        let can_compare = |id| is_cold(id) || self.answer(image, id).is_some();
        let has_pair = replicas.filter(|id| can_compare(*id)).count() > 1;
        let is_choice_awaited = !has_rival && running.clone().any(can_compare);
        if has_pair
            && alive
                .clone()
                .any(|id| is_cold(id) && self.may_owe_answer(image, id))
        {
            self.cold_seen = Some(now);
        }
        if is_choice_awaited && !alive.clone().all(is_active) {
            self.loading_seen = Some(now);
        }
    }

    /// Notes whether the wait for a running broker lasts, if its pauses do not count.
    fn watch_pauses(&mut self, found: &Found<'_>, doubts: &Doubts, settings: &Settings, now: u64) {
        let (image, last_check) = (found.image, now.saturating_sub(CHECK_MS));
        let wait_ms = wait_ms(image, settings);
        let longest_ms = WAITS_MAX * wait_ms;
        let Some(since) = self.since.filter(|since| last_check <= since + longest_ms) else {
            return;
        };
        let is_default = !waits_for_all(image, settings);

        let has_paused_wait = |id: i32| {
            let unfenced_at = doubts.runs.unfenced_at(id);
            let lasts = |start: u64, waits: u64| {
                let paused_ms = doubts.backlogs.paused_ms(unfenced_at.unwrap_or(0), start);
                paused_ms > 0 && last_check <= start + waits * wait_ms + paused_ms
            };
            let has_second_wait = is_default && self.answer(image, id).is_some();
            let minute_start = unfenced_at.filter(|_| is_default && !found.allows_unclean());
            lasts(since, 1 + u64::from(has_second_wait))
                || minute_start.is_some_and(|start| lasts(start, COLD_WAITS))
        };
        let is_awaited = |id: &i32| {
            model::is_active(image, *id) && self.may_owe_answer(image, *id) && has_paused_wait(*id)
        };
        if found.old.replicas.iter().any(is_awaited) {
            self.pause_seen = Some(now);
        }
    }

    /// Once two replicas have answered, the proof can need further answers of both.
    fn may_owe_answer(&self, image: &Image, id: i32) -> bool {
        self.answers.len() > 1 || !self.has_sure_answer(image, id)
    }

    fn has_sure_answer(&self, image: &Image, id: i32) -> bool {
        self.answer(image, id)
            .is_some_and(|answer| answer.must_count)
    }

    /// The invariant that demands a longer wait: the comparison of `choice` with a rival lacks only
    /// answers of cold brokers, or of a late host.
    fn reason_to_wait(
        &self,
        decision: &Decision<'_>,
        found: &Found<'_>,
        choice: i32,
    ) -> Option<&'static str> {
        let (image, runs, now) = (found.image, &decision.doubts.runs, decision.now.instant.0);
        let wait_ms = wait_ms(image, decision.settings);
        let is_awaited = |id| {
            self.answer(image, id).is_none()
                && runs.is_cold(id, wait_ms, now)
                && !runs.is_unreachable(image, id, wait_ms, now)
                && decision.doubts.can_query(image, id)
        };
        let is_party =
            |id| found.may_lead(id) && (is_awaited(id) || self.has_sure_answer(image, id));
        let mut rivals = found
            .old
            .replicas
            .iter()
            .copied()
            .filter(|id| *id != choice);
        let is_short = found.allows_unclean() || self.is_requested || self.is_denied;
        let has_time = self
            .earliest_end
            .is_some_and(|end| now < end + (WAITS_MAX - 1) * wait_ms);
        if is_short || waits_for_all(image, decision.settings) || !has_time || !is_party(choice) {
            return None;
        }

        if rivals.any(|rival| is_party(rival) && (is_awaited(rival) || is_awaited(choice))) {
            return Some("cold");
        }
        let misses_late_host = Moment::of(decision, found).must_wait(self, choice);
        misses_late_host.then_some("late host")
    }

    pub(super) fn answer(&self, image: &Image, id: i32) -> Option<&Answer> {
        let epoch = model::broker(image, id)?.epoch.0;
        self.answers.get(&id).filter(|it| it.broker_epoch == epoch)
    }
}

/// After each decision.
pub(super) fn note(it: &mut Decision<'_>, soft: &Soft) {
    it.doubts.runs.follow(it.before, it.after, it.now.instant.0);
    let mut waits = std::mem::take(&mut it.doubts.waits);
    let all = match it.after.leaderless_count() {
        0 => Vec::new(),
        _ => Found::all(it.after, |it| it.leader() == NO_LEADER),
    };
    let find = |key| all.iter().find(|it| it.key == key);
    (it.doubts.cut).retain(|(key, id)| find(*key).is_some_and(|it| it.old.isr.contains(id)));
    (it.doubts.blank).retain(|(key, id)| find(*key).is_some_and(|it| it.is_blank(*id)));
    for found in &all {
        let (key, now) = (found.key, it.now.instant.0);
        let mut wait = waits.remove(&key).unwrap_or_default();
        let old = Found::new(it.before, it.before.topic_by_id(key.0), key.1);
        if let Some(old) = old.filter(|old| old.old.leader == NO_LEADER && !it.records.is_empty()) {
            wait.watch(&old, it.doubts, it.settings, now);
            let replicas = found.old.replicas.iter();
            let blank = replicas.filter(|id| found.is_blank(**id) && !old.is_blank(**id));
            it.doubts.blank.extend(blank.map(|id| (key, *id)));
            if wait.leader_epoch != found.old.leader_epoch {
                wait.answers.clear();
                wait.disturb(now);
            } else if wait.is_disturbed_by(it.settings, [&old, found]) {
                wait.disturb(now);
            }
        }
        wait.leader_epoch = found.old.leader_epoch;
        wait.is_requested |= !it.doubts.requests.is_empty();
        wait.watch(found, it.doubts, it.settings, now);
        if wait.since.is_none() {
            note_choices(it, soft, found, &mut wait);
        }
        if !wait.choices.is_empty() {
            let ends = it
                .doubts
                .requests
                .values()
                .copied()
                .chain(wait.earliest_end);
            wait.earliest_end = ends.chain([now + wait_ms(it.after, it.settings)]).min();
        }
        it.doubts.waits.insert(key, wait);
    }
    it.doubts.deferred.clear();
}

fn note_choices(it: &Decision<'_>, soft: &Soft, found: &Found<'_>, wait: &mut Wait) {
    let election = match it.doubts.requests.is_empty() {
        true => found.wish().election,
        false => Election::Unclean,
    };
    let may_wait =
        |choice: &Choice| it.doubts.waiting(it.settings, found, *choice) != Waiting::Forbidden;
    let choice = found.elected(election).choice().filter(may_wait);
    wait.choices.extend(choice.map(|it| it.id));
    wait.on_hold.extend(found.old.replicas.iter().filter(|id| {
        found.held_directory(soft, **id).is_some()
            && found.elected_alone(soft, **id, Election::Clean).java.leader == **id
    }));
    wait.choices
        .extend(wait.on_hold.iter().filter(|id| found.may_lead(**id)));
    for &(_, id, is_sure) in it.doubts.deferred.iter().filter(|it| it.0 == found.key) {
        wait.choices.insert(id);
        if !found.may_lead(id) {
            wait.disturb(it.now.instant.0);
        } else if is_sure {
            wait.begin(it.now.instant.0);
        }
    }
}

/// The replica that Java would elect without the request, if a requested election waits.
pub(super) fn returned_claimant(decision: &Decision<'_>, found: &Found<'_>) -> Option<i32> {
    let is_requested = decision.doubts.waits.get(&found.key)?.is_requested;
    if !is_requested {
        return None;
    }
    Some(found.elected(Election::Clean).choice()?.id)
}

/// A request needs further steps. Returns whether it waits for a comparison.
pub(super) fn requested(it: &mut Decision<'_>, ticket: Ticket, request: &Request) -> bool {
    match request {
        Request::ElectLeaders(request) if request.election_type == 1 => {
            let wait_ms = (request.timeout_ms / 2).clamp(0, 15_000) as u64;
            it.doubts
                .requests
                .insert(ticket, it.now.instant.0 + wait_ms);
            for wait in it.doubts.waits.values_mut() {
                if wait.since.is_some() && request.topic_partitions.is_none() {
                    wait.requested_end.get_or_insert(it.now.instant.0 + wait_ms);
                }
            }
            !it.doubts.deferred.is_empty()
        }
        Request::UnregisterBroker(request) => {
            let id = request.broker_id.0;
            let leaderless = Found::all(it.before, |partition| partition.leader() == NO_LEADER);
            let is_claimant = |found: &Found<'_>| returned_claimant(it, found) == Some(id);
            let mut waits = it.doubts.waits.values();
            waits.any(|wait| wait.choices.contains(&id)) || leaderless.iter().any(is_claimant)
        }
        _ => false,
    }
}

/// A query shows a wait, unless it can be for a hold or a test of the login.
pub(super) fn queried(it: &mut Decision<'_>, query: &LogQuery) {
    let id = query.broker.0;
    for named in &query.partitions {
        let found = it.before.partition(named.topic_id, named.index);
        let is_member =
            found.is_some_and(|it| it.state.isr().contains(&id) || it.state.elr().contains(&id));
        let may_be_test =
            query.partitions.len() == 1 && (is_member || it.doubts.deniers.contains(&id));
        if let Some(wait) = it.doubts.waits.get_mut(&(named.topic_id, named.index.0))
            && wait.leader_epoch == named.leader_epoch
            && wait.on_hold.is_empty()
            && !wait.choices.is_empty()
            && !may_be_test
        {
            wait.begin(it.now.instant.0);
        }
    }
}

pub(super) fn beats(decision: &mut Decision<'_>, request: &Request) {
    if let Request::BrokerHeartbeat(beat) = request
        && let Some(broker) = model::broker(decision.before, beat.broker_id.0)
        && broker.is_active()
        && broker.epoch.0 == beat.broker_epoch
        && wait_ms(decision.before, decision.settings) > 0
    {
        let runs = &mut decision.doubts.runs;
        runs.beats(beat.broker_id.0, beat.broker_epoch, decision.now.instant.0);
    }
}

/// A broker of Kafka 4.4 can load its logs without a heartbeat.
pub(super) fn fetched(decision: &mut Decision<'_>, id: NodeId) {
    let (session_ms, now) = (decision.settings.session_timeout_ms, decision.now.instant.0);
    if decision.doubts.note_fetch(id.0, session_ms, now) {
        decision.count(EXCUSED_BY_FETCHES);
    }
}

pub(super) fn answered(it: &mut Decision<'_>, Answered { answer, logs }: Answered) {
    invariant!(it.records.is_empty(), "{answer:?} writes {:?}", it.records);
    let (id, broker_epoch) = (answer.query.broker.0, answer.query.epoch.0);
    if model::broker(it.before, id).is_none_or(|it| it.epoch.0 != broker_epoch) {
        return it.count("answer of an old broker epoch");
    }
    if matches!(answer.ends, Err(QueryFailure::Failed(_))) {
        return it.doubts.runs.failed(id, broker_epoch, it.now.instant.0);
    }
    it.doubts.runs.answered(id, broker_epoch);
    let Ok(ends) = answer.ends else {
        it.doubts.rejections.insert((id, broker_epoch));
        return it.count("query rejected");
    };
    it.doubts.rejections.remove(&(id, broker_epoch));
    let mut details = ends.iter().flatten().flat_map(|log| &log.details);
    if details.any(|details| !details.batches.is_empty()) {
        it.doubts.batches.insert(id, it.now.instant.0);
    }
    for ((named, end), log) in answer.query.partitions.iter().zip(ends).zip(logs) {
        it.doubts
            .deniers
            .extend((end == Err(NoLogEnd::Denied)).then_some(id));
        match (
            it.doubts.waits.get_mut(&(named.topic_id, named.index.0)),
            end,
        ) {
            (None, _) | (_, Err(NoLogEnd::Unavailable | NoLogEnd::Throttled)) => {}
            (Some(wait), _) if wait.leader_epoch != named.leader_epoch => {
                it.count("answer of an old leader epoch")
            }
            (Some(wait), Ok(_)) => {
                let must_count = wait.since.is_some();
                wait.answers.insert(
                    id,
                    Answer {
                        broker_epoch,
                        log,
                        must_count,
                    },
                );
            }
            (Some(wait), Err(NoLogEnd::Denied)) => {
                wait.is_denied = true;
                it.count("query denied during a wait");
            }
        }
    }
}

/// The rescue record that the decision has for this partition.
pub(super) fn rescue_of(it: &Decision<'_>, found: &Found<'_>) -> Option<Rescue> {
    let mut rescues = it.records().filter_map(Rescue::of);
    rescues.find(|rescue| (rescue.topic_id, rescue.partition) == found.key)
}

/// Returns an event to count.
fn is_proven(found: &Found<'_>, wait: &Wait, rescue: &Rescue, leader: i32) -> &'static str {
    invariant!(
        rescue.leader.broker == leader,
        "record: {rescue:?} elects {leader}"
    );
    let choice = rescue.choice.broker;
    let log = |id| wait.answer(found.image, id).map(|answer| &answer.log);
    let logs = log(leader)
        .zip(log(choice))
        .filter(|_| wait.choices.contains(&choice));
    invariant!(
        logs.is_some(),
        "choice: {rescue:?} in {:?}: {wait:?}",
        found.old
    );
    let (leader_log, choice_log) = logs.expect("both have answered");
    let answered_logs = found.old.replicas.iter().filter_map(|id| log(*id));
    elections_keep_messages::holds(leader_log, choice_log, answered_logs);
    overrulings_proven::holds(leader_log, choice_log)
}

/// An election that only a comparison can explain.
pub(super) fn holds(it: &mut Decision<'_>, soft: &Soft, found: &Found<'_>, new: &State) {
    let (wait, leader, image) = (&it.doubts.waits[&found.key], new.leader, found.image);
    let scenario = || {
        let (name, old) = (found.topic.name(), &found.old);
        format!(
            "at offset {}, {name}-{} goes from {old:?} to {new:?}: {wait:?}",
            it.begin, found.key.1
        )
    };
    let can_lead = |id| found.may_lead(id) || found.held_directory(soft, id).is_some();
    let due = found.elected_alone(soft, leader, Election::Unclean).java;
    invariant!(can_lead(leader) && *new == due, "record: {}", scenario());
    let replicas = found.old.replicas.iter().copied();
    let replicas = replicas.filter(|id| model::broker(image, *id).is_some());
    let silent = replicas
        .clone()
        .filter(|id| wait.answer(image, *id).is_none());
    let is_complete = silent.clone().next().is_none();
    let is_alone = replicas.clone().eq([leader]);
    let is_released = (is_complete || is_alone) && wait.on_hold.contains(&leader);
    invariant!(
        is_released || !wait.choices.is_empty(),
        "hold: {}",
        scenario()
    );
    let now = it.now.instant.0;
    let is_over = wait.earliest_end.is_some_and(|end| end <= now);
    let is_awaited = |id| {
        let seems_to_run = found.may_lead(id) && now < UNREACHABLE_MS;
        (seems_to_run || waits_for_all(image, it.settings))
            && !wait.is_denied
            && it.doubts.can_query(image, id)
    };
    let (rescue, mut events) = (rescue_of(it, found), Vec::new());
    let choice = rescue
        .as_ref()
        .map_or(leader, |rescue| rescue.choice.broker);
    let mut claimants = returned_claimant(it, found).into_iter().chain([choice]);
    let must_end = wait.must_end || claimants.any(|id| soft.is_unregistering(id));
    events.extend(must_end.then_some(ENDED_EARLY));
    let is_blind = !is_awaited(choice) || (is_released && is_alone) || must_end;
    invariant!(
        is_over || is_blind || !silent.filter(|id| *id != choice).any(is_awaited),
        "not early: {}",
        scenario()
    );
    if let Some(reason) = wait.reason_to_wait(it, found, choice) {
        invariant!(must_end, "{reason}: {}", scenario());
    }
    events.push(endings_recorded::holds(it, found, wait, leader, choice));
    events.extend(
        rescue
            .as_ref()
            .map(|rescue| is_proven(found, wait, rescue, leader)),
    );
    let is_choice = is_released || (wait.choices.contains(&leader) && found.may_lead(leader));
    invariant!(is_choice || rescue.is_some(), "choice: {}", scenario());
    let Some(own) = wait.answer(image, leader) else {
        if must_end {
            it.count(ENDED_EARLY);
        }
        return it.count("choice elected without its answer");
    };
    for id in replicas.filter(|id| *id != leader && can_lead(*id)) {
        let Some(other) = wait.answer(image, id) else {
            continue;
        };
        let is_in_time = !is_over && !is_blind && is_awaited(id) && is_awaited(leader);
        if is_in_time && own.must_count && other.must_count && rescue.is_none() {
            overrulings_proven::is_no_better(&other.log, &own.log);
        }
        events.extend(match other.log.entries.len().cmp(&own.log.entries.len()) {
            Ordering::Greater => Some("longer log loses a comparison"),
            Ordering::Equal => Some("tie in a comparison"),
            Ordering::Less => None,
        });
    }
    events.extend((!found.may_lead(leader)).then_some("held disk elected after a comparison"));
    events.extend(wait.is_inherited.then_some("comparison after a failover"));
    events.push(["incomplete comparison", "complete comparison"][usize::from(is_complete)]);
    events.into_iter().for_each(|event| it.count(event));
}

/// Java would have made this election by now. Returns whether it may wait.
pub(super) fn may_wait(doubts: &mut Doubts, found: &Found<'_>, due: &Due) -> bool {
    let is_doubtful = due
        .choice()
        .is_some_and(|it| doubts.doubt(found, it) != Waiting::Forbidden);
    let wait = doubts.waits.get_mut(&found.key);
    // The choice has just stopped. The next check of the wait elects its successor.
    let is_ending = |wait: &&mut Wait| wait.unnoticed.is_some() && !wait.choices.is_empty();
    if !is_doubtful && wait.as_ref().is_some_and(is_ending) {
        return true;
    }
    let wait = wait.filter(|it| is_doubtful && !it.choices.is_empty());
    wait.map(|it| it.is_due = true).is_some()
}

/// The controller is idle. Returns why waits go on beyond the usual time.
pub(super) fn is_in_time(
    image: &Image,
    settings: &Settings,
    doubts: &mut Doubts,
    now: u64,
) -> Vec<&'static str> {
    let (mut excuses, mut waits) = (Vec::new(), std::mem::take(&mut doubts.waits));
    for (key, wait) in &mut waits {
        wait.unnoticed.take_if(|at| now > *at + CHECK_MS);
        if wait.is_due {
            wait.begin(now);
        }
        // A change in the middle of a check counts only at the next check.
        let limit_ms = wait_ms(image, settings).max(CHECK_MS * u64::from(wait.is_disturbed));
        let mut end = wait.since.map(|since| since + limit_ms);
        let (topic_id, index) = *key;
        let found = Found::new(image, image.topic_by_id(topic_id), index);
        if let Some(found) = &found
            && let Some(since) = wait.since.filter(|_| !waits_for_all(image, settings))
        {
            wait.watch(found, doubts, settings, now);
            invariant!(
                now <= since.max(wait.rival_seen) + 2 * CHECK_MS,
                "not in vain: at {now}, {key:?} still has {wait:?}"
            );
            let longest = since + WAITS_MAX * limit_ms;
            let for_proof = (wait.answers.len() > 1).then_some(since + 2 * limit_ms);
            for (until, excuse) in [
                (wait.late_host_seen, late_hosts::EXCUSED),
                (for_proof, EXCUSED),
                (wait.cold_seen, EXCUSED_BY_COLD),
                (wait.loading_seen, EXCUSED_BY_LOADING),
                (wait.batches_seen, EXCUSED_BY_BATCHES),
            ] {
                let until = until.map(|until| until.min(longest) + CHECK_MS);
                if end < Some(now) && until >= Some(now) {
                    end = until;
                    excuses.push(excuse);
                }
            }
        }

        // A backlog is an excuse only for a wait that has no other.
        if let Some(found) = &found {
            wait.watch_pauses(found, doubts, settings, now);
        }
        let until = wait.pause_seen.map(|seen| seen + CHECK_MS);
        if end.is_some_and(|end| end < now) && until >= Some(now) {
            end = until;
            excuses.push(backlogs::EXCUSED);
        }
        invariant!(
            end.is_none_or(|end| now <= end)
                && wait.requested_end.is_none_or(|it| now <= it + CHECK_MS),
            "not late: at {now}, {key:?} still has {wait:?}"
        );
    }
    for (ticket, end) in &doubts.requests {
        invariant!(
            now <= end + CHECK_MS,
            "not late: at {now}, {ticket:?} has no reply since {end}"
        );
    }
    doubts.waits = waits;
    excuses
}
