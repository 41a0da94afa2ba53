//! The end of a doubtful election (`doubts.rs`).
//!
//! | law | |
//! |---|---|
//! | not early | all replicas have answered, a query was refused, or the wait is over |
//! | not late | an idle controller has no expired wait, and no request beyond half its timeout |
//! | choice | only Java's choice leads without an answer. The choice is fixed while it runs |
//! | tie | another replica needs an answer of the choice, and a message that the choice lacks |
//! | hold | a choice on a replaced disk needs the answers of all replicas |
//! | record | the change is that of Java's election if only this replica could lead |
//!
//! An answer counts only for its broker epoch and its leader epoch. `best_copy_wins.rs` judges the
//! messages of the replicas that have answered.

use kraftd::controller::{Request, Settings};
use kraftd::image::Image;
use kraftd::types::log_end::{LogQuery, NoLogEnd, QueryFailure};
use kraftd::types::{Ticket, Uuid};

use super::doubts::{Answer, Choice, Doubts, Wait, Waiting, wait_ms};
use super::model::{self, Found, NO_LEADER, State};
use super::partitions_changed::{Due, Election, Wish};
use super::{Decision, Soft};
use crate::brokers::answers::Answered;

/// The controller checks its waits this often.
const CHECK_MS: u64 = 100;

impl Found<'_> {
    fn may_lead(&self, id: i32) -> bool {
        model::is_active(self.image, id) && self.is_online(id)
    }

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
            )
        });
        old != new && !(self.choices.is_empty() && self.on_hold.is_empty())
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
            found.is_some_and(|it| it.2.isr().contains(&id) || it.2.elr().contains(&id));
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

pub(super) fn answered(it: &mut Decision<'_>, Answered { answer, logs }: Answered) {
    law!(it.records.is_empty(), "{answer:?} writes {:?}", it.records);
    let (id, broker_epoch) = (answer.query.broker.0, answer.query.epoch.0);
    if model::broker(it.before, id).is_none_or(|it| it.epoch.0 != broker_epoch) {
        return it.count("answer of an old broker epoch");
    }
    let ends = match answer.ends {
        Ok(ends) => ends,
        Err(QueryFailure::Failed(_)) => return,
        Err(QueryFailure::Rejected(_)) => {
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
            (None, _) | (_, Err(NoLogEnd::Unavailable)) => {}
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
    let mut silent = replicas
        .clone()
        .filter(|id| wait.answer(image, *id).is_none());
    let is_complete = silent.clone().next().is_none();
    let is_alone = replicas.clone().eq([leader]);
    let is_released = (is_complete || is_alone) && wait.on_hold.contains(&leader);
    law!(is_released || !wait.choices.is_empty(), "hold: {}", scene());
    let is_choice = is_released || (wait.choices.contains(&leader) && found.may_lead(leader));
    let is_over = wait.earliest_end.is_some_and(|end| end <= it.now.instant.0);
    let can_query = |id| !wait.is_denied && it.doubts.can_query(image, id);
    let is_blind = is_choice && (!can_query(leader) || (is_released && is_alone));
    law!(
        is_over || is_blind || !silent.any(can_query),
        "not early: {}",
        scene()
    );
    let Some(own) = wait.answer(image, leader) else {
        law!(is_choice, "choice: {}", scene());
        return it.count("choice elected without its answer");
    };
    let beats = |id: &i32| match wait.answer(image, *id) {
        Some(choice) if !choice.log.starts_with(&own.log) => true,
        choice => wait.is_inherited && choice.is_none_or(|it| !it.must_count),
    };
    law!(
        is_choice || wait.is_disturbed || wait.choices.iter().any(beats),
        "tie: {}",
        scene()
    );
    let has_all = !is_over && replicas.clone().all(can_query);
    let mut events = Vec::new();
    for id in replicas.filter(|id| can_lead(*id) || has_all) {
        let counts = |other: &&Answer| has_all || (own.must_count && other.must_count);
        let Some(Answer { log, .. }) = wait.answer(image, id).filter(counts) else {
            continue;
        };
        events.extend(it.promise.holds(found.key, (leader, &own.log), (id, log)));
        if !it.promise.erased(found.key, log, &own.log).is_empty() {
            events.extend(match (wait.choices.contains(&id), log.len()) {
                (_, length) if length > own.log.len() => Some("longer log loses a comparison"),
                (true, 0) => Some("comparison saves messages from an empty log"),
                (true, _) => Some("comparison saves messages from a short log"),
                (false, _) => None,
            });
        } else if id != leader && *log == own.log {
            events.push("tie in a comparison");
        }
    }
    events.extend((!found.may_lead(leader)).then_some("held disk elected after a comparison"));
    events.extend(wait.is_inherited.then_some("comparison after a failover"));
    events.push(if is_complete {
        "complete comparison"
    } else {
        "incomplete comparison"
    });
    events.into_iter().for_each(|event| it.count(event));
}

/// Java would have made this election by now. Returns whether it may wait.
pub(super) fn may_wait(doubts: &mut Doubts, found: &Found<'_>, due: &Due) -> bool {
    let is_doubtful = due
        .choice()
        .is_some_and(|it| doubts.doubt(found, it) != Waiting::Forbidden);
    let wait = doubts.waits.get_mut(&found.key);
    let wait = wait.filter(|it| is_doubtful && !it.choices.is_empty());
    wait.map(|it| it.is_due = true).is_some()
}

/// The controller is idle.
pub(super) fn is_in_time(image: &Image, settings: &Settings, doubts: &mut Doubts, now: u64) {
    for (key, wait) in &mut doubts.waits {
        wait.unnoticed.take_if(|at| now > *at + CHECK_MS);
        if wait.is_due {
            wait.begin(now);
        }
        // A change in the middle of a check counts only at the next check.
        let limit_ms = wait_ms(image, settings).max(CHECK_MS * u64::from(wait.is_disturbed));
        law!(
            wait.since.is_none_or(|it| now <= it + limit_ms)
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
}
