//! The end of a doubtful election (`doubts.rs`).
//!
//! | law | |
//! |---|---|
//! | not early | the awaited replicas have answered, a query was refused, or the wait is over |
//! | not late | an idle controller has no expired wait, and no request beyond half its timeout |
//! | not in vain | without the key, no election waits for dead brokers |
//! | choice | Java's choice leads, unless a rescue record names it. It is fixed while it runs |
//! | hold | a choice on a replaced disk needs the answers of all replicas |
//! | record | the change is that of Java's election if only this replica could lead |
//!
//! Without `kraftd.election.compare.ms`, the running replicas are awaited, and a wait can last
//! longer while a broker loads its logs, or twice as long between two replicas that have answered.
//! With that key, all replicas are awaited. An answer counts only for its broker epoch and its
//! leader epoch. `overrulings_proven.rs` judges the messages.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use kraftd::controller::{Request, Settings};
use kraftd::image::Image;
use kraftd::records::rescue::Rescue;
use kraftd::types::log_end::{LogQuery, NoLogEnd, QueryFailure};
use kraftd::types::{NodeId, Ticket, Uuid};

use super::doubts::{Answer, Choice, Doubts, Wait, Waiting, wait_ms, waits_for_all};
use super::model::{self, Found, NO_LEADER, State};
use super::partitions_changed::{Due, Election, Wish};
use super::{Decision, Soft};
use crate::brokers::answers::Answered;
use crate::laws::overrulings_proven;

pub(crate) const EXCUSED: &str = "excused a second wait for a proof";
pub(crate) const EXCUSED_BY_FETCHES: &str = "excused a wait for a broker that only fetches";

/// The controller checks its waits this often.
const CHECK_MS: u64 = 100;
/// The wait for a loading broker, in multiples of the usual one.
const LOADING_WAITS: u64 = 60;
/// No broker can have stayed unreachable before this time.
const UNREACHABLE_MS: u64 = 20_000;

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

    /// Notes what the wait may be for. `signs` are those of [`Doubts`].
    fn watch(&mut self, found: &Found<'_>, signs: &BTreeMap<i32, u64>, session_ms: u64, now: u64) {
        let replicas = found.old.replicas.iter().copied();
        let is_alive = |id| {
            signs
                .get(&id)
                .is_some_and(|at| now <= at + session_ms + CHECK_MS)
        };
        let is_active = |id| model::is_active(found.image, id);
        if replicas
            .clone()
            .filter(|id| is_active(*id) || is_alive(*id))
            .count()
            > 1
        {
            self.rival_seen = now;
        }
        let running = replicas.clone().filter(|id| found.may_lead(*id)).count();
        self.has_had_rival |= running > 1 && found.allows_unclean();
        let is_loading = replicas.clone().any(|id| !is_active(id) && is_alive(id));
        if is_loading && running < found.min_isr() && !found.allows_unclean() {
            self.loading_seen = Some(now);
        }
    }

    fn answer(&self, image: &Image, id: i32) -> Option<&Answer> {
        let epoch = model::broker(image, id)?.epoch.0;
        self.answers.get(&id).filter(|it| it.broker_epoch == epoch)
    }
}

/// After each decision.
pub(super) fn note(it: &mut Decision<'_>, soft: &Soft) {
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
            wait.watch(&old, &it.doubts.signs, it.settings.session_timeout_ms, now);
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
        wait.watch(found, &it.doubts.signs, it.settings.session_timeout_ms, now);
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

/// A broker of Kafka 4.4 can load its logs without a heartbeat.
pub(super) fn fetched(decision: &mut Decision<'_>, id: NodeId) {
    let (session_ms, now) = (decision.settings.session_timeout_ms, decision.now.instant.0);
    if decision.doubts.note_fetch(id.0, session_ms, now) {
        decision.count(EXCUSED_BY_FETCHES);
    }
}

pub(super) fn answered(it: &mut Decision<'_>, Answered { answer, logs }: Answered) {
    law!(it.records.is_empty(), "{answer:?} writes {:?}", it.records);
    let (id, broker_epoch) = (answer.query.broker.0, answer.query.epoch.0);
    if model::broker(it.before, id).is_none_or(|it| it.epoch.0 != broker_epoch) {
        return it.count("answer of an old broker epoch");
    }
    let ends = match answer.ends {
        Ok(ends) => ends,
        Err(QueryFailure::Failed(_)) => return,
        Err(QueryFailure::Rejected(_) | QueryFailure::Unidentified) => {
            it.doubts.rejections.insert((id, broker_epoch));
            return it.count("query rejected");
        }
    };
    it.doubts.rejections.remove(&(id, broker_epoch));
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
fn is_proven(found: &Found<'_>, wait: &Wait, rescue: &Rescue) -> &'static str {
    let (leader, choice) = (rescue.leader.broker, rescue.choice.broker);
    let log = |id| wait.answer(found.image, id).map(|answer| &answer.log);
    let logs = log(leader)
        .zip(log(choice))
        .filter(|_| wait.choices.contains(&choice));
    law!(
        logs.is_some(),
        "choice: {rescue:?} in {:?}: {wait:?}",
        found.old
    );
    let is_unclean =
        (found.allows_unclean() || wait.is_requested) && !found.old.isr.contains(&choice);
    overrulings_proven::holds(logs.expect("both have answered"), rescue.proof, is_unclean)
}

/// An election that only a comparison can explain.
pub(super) fn holds(it: &mut Decision<'_>, soft: &Soft, found: &Found<'_>, new: &State) {
    let (wait, leader, image) = (&it.doubts.waits[&found.key], new.leader, found.image);
    let scene = || {
        let (name, old) = (found.topic.name(), &found.old);
        format!(
            "at offset {}, {name}-{} goes from {old:?} to {new:?}: {wait:?}",
            it.begin, found.key.1
        )
    };
    let can_lead = |id| found.may_lead(id) || found.held_directory(soft, id).is_some();
    let due = found.elected_alone(soft, leader, Election::Unclean).java;
    law!(can_lead(leader) && *new == due, "record: {}", scene());
    let replicas = found.old.replicas.iter().copied();
    let replicas = replicas.filter(|id| model::broker(image, *id).is_some());
    let silent = replicas
        .clone()
        .filter(|id| wait.answer(image, *id).is_none());
    let is_complete = silent.clone().next().is_none();
    let is_alone = replicas.clone().eq([leader]);
    let is_released = (is_complete || is_alone) && wait.on_hold.contains(&leader);
    law!(is_released || !wait.choices.is_empty(), "hold: {}", scene());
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
    let is_blind = !is_awaited(choice) || (is_released && is_alone);
    law!(
        is_over || is_blind || !silent.filter(|id| *id != choice).any(is_awaited),
        "not early: {}",
        scene()
    );
    if let Some(rescue) = &rescue {
        law!(
            rescue.leader.broker == leader,
            "record: {rescue:?} {}",
            scene()
        );
        events.push(is_proven(found, wait, rescue));
    } else {
        let is_choice = is_released || (wait.choices.contains(&leader) && found.may_lead(leader));
        law!(is_choice, "choice: {}", scene());
    }
    let Some(own) = wait.answer(image, leader) else {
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

/// The controller is idle. Returns whether a wait goes on only for a proof.
pub(super) fn is_in_time(
    image: &Image,
    settings: &Settings,
    doubts: &mut Doubts,
    now: u64,
) -> bool {
    let mut is_excused = false;
    for (key, wait) in &mut doubts.waits {
        wait.unnoticed.take_if(|at| now > *at + CHECK_MS);
        if wait.is_due {
            wait.begin(now);
        }
        // A change in the middle of a check counts only at the next check.
        let limit_ms = wait_ms(image, settings).max(CHECK_MS * u64::from(wait.is_disturbed));
        let mut end = wait.since.map(|since| since + limit_ms);
        let (topic_id, index) = *key;
        if let Some(found) = Found::new(image, image.topic_by_id(topic_id), index)
            && let Some(since) = wait.since.filter(|_| !waits_for_all(image, settings))
        {
            wait.watch(&found, &doubts.signs, settings.session_timeout_ms, now);
            law!(
                now <= since.max(wait.rival_seen) + 2 * CHECK_MS,
                "not in vain: at {now}, {key:?} still has {wait:?}"
            );
            let longest = since + LOADING_WAITS * limit_ms;
            end = end.max(
                wait.loading_seen
                    .map(|seen| longest.min(seen + limit_ms + CHECK_MS)),
            );
            if wait.answers.len() > 1 && end < Some(now) {
                end = Some(since + 2 * limit_ms + CHECK_MS);
                is_excused = true;
            }
        }
        law!(
            end.is_none_or(|end| now <= end)
                && wait.requested_end.is_none_or(|it| now <= it + CHECK_MS),
            "not late: at {now}, {key:?} still has {wait:?}"
        );
    }
    for (ticket, end) in &doubts.requests {
        law!(
            now <= end + CHECK_MS,
            "not late: at {now}, {ticket:?} has no reply since {end}"
        );
    }
    is_excused
}
