//! What `kraftd.sick.broker.action=failover` may write. Any other value only empties the list.
//!
//! * Only an active broker that was hung or unreachable a short time ago is listed, and only while
//!   no other listed broker is active. Only a hung one is fenced, after it has left all ISRs.
//! * Each change leaves the partition with an active leader from its ISR or ELR.
//! * A leader changes only if the old or the new one is listed. A listed broker gets a partition
//!   only from a leader that could take none of its other partitions.
//! * An ISR loses at most one member. Unless that one is listed and hung, the ISR keeps its minimum
//!   and a second candidate. A hung follower stays in an ISR of exactly the minimum size.
//! * A listed broker is tried as a leader, or leaves the list, only after a backoff of at least
//!   `replica.lag.time.max.ms` at this controller. It leaves the list only while it is active, or
//!   no longer registered. A demoted broker is never tried.

use kraftd_core::keys::{REPLICA_LAG, SICK_BROKERS};
use kraftd_core::records::ConfigRecord;

use super::model::{self, Found, NO_LEADER, State, without};
use super::partitions_changed::Election;
use super::{Decision, Soft};
use crate::invariants::only_sick_listed::{Alibis, LISTED, listed, may_act};

/// A new controller starts the backoff of each listed broker again.
pub(super) fn activated(it: &Decision<'_>, soft: &mut Soft) {
    let ids = listed(it.after).into_iter();
    soft.listed_since = ids.map(|id| (id, it.now.instant.0)).collect();
}

/// Whether the shortest backoff of the listed broker `id` has passed.
fn has_waited(it: &Decision<'_>, soft: &Soft, id: i32) -> bool {
    let lag = it.settings.static_configs.get(REPLICA_LAG);
    let backoff_ms = lag.map_or(30_000, |ms| ms.parse().expect("a number"));
    let since = soft.listed_since.get(&id);
    since.is_none_or(|since| it.now.instant.0 >= since + backoff_ms)
}

pub(super) fn may_list(
    it: &mut Decision<'_>,
    soft: &mut Soft,
    alibis: &Alibis,
    record: &ConfigRecord,
) -> bool {
    let (old, new) = (listed(it.before), listed(it.after));
    for id in without(&new, &old) {
        invariant!(
            may_act(it.before, it.settings),
            "{id} is listed by a report"
        );
        invariant!(
            !alibis.not_hung.contains(&id) || !alibis.reachable.contains(&id),
            "{id} works, and is listed at offset {}",
            it.begin
        );
        let active = new.iter().filter(|id| model::is_active(it.before, **id));
        invariant!(
            active.eq([&id]),
            "{new:?} are listed, but {id} is not the only active one"
        );
        soft.listed_since.insert(id, it.now.instant.0);
        it.count(LISTED);
    }

    for id in without(&old, &new) {
        let is_obsolete =
            !may_act(it.before, it.settings) || model::broker(it.before, id).is_none();
        invariant!(
            is_obsolete || (model::is_active(it.before, id) && has_waited(it, soft, id)),
            "{id} leaves the list too early, at offset {}",
            it.begin
        );
    }
    if new.is_empty() && may_act(it.before, it.settings) {
        it.count("sick broker leaves the list");
    }
    record.name == SICK_BROKERS && old != new
}

pub(super) fn may_fence(it: &Decision<'_>, alibis: &Alibis, id: i32) -> bool {
    let mut partitions = it.before.partitions();
    is_hung(it, alibis, id) && !partitions.any(|found| found.state.isr().contains(&id))
}

fn is_hung(it: &Decision<'_>, alibis: &Alibis, id: i32) -> bool {
    may_act(it.before, it.settings)
        && listed(it.before).contains(&id)
        && !alibis.not_hung.contains(&id)
}

/// Whether a clean election with this ISR results in `new`.
fn results_in(found: &Found<'_>, isr: Vec<i32>, new: &State) -> bool {
    let mut wish = found.wish();
    (wish.state.isr, wish.election, wish.only) = (isr, Election::Clean, Some(new.leader));
    let due = found.next(wish);
    due.java == *new && due.choice().is_none_or(|it| !it.is_unclean)
}

/// The event to count, if the change is allowed.
pub(super) fn cause(
    it: &Decision<'_>,
    soft: &Soft,
    alibis: &Alibis,
    found: &Found<'_>,
    new: &State,
) -> Option<&'static str> {
    let old = &found.old;
    let can_lead = model::is_active(it.before, new.leader) && found.is_online(new.leader);
    if !may_act(it.before, it.settings) || old.leader == NO_LEADER || !can_lead {
        return None;
    }
    let mut members = old.isr.iter().copied();
    let gone = members.find(|id| results_in(found, without(&old.isr, &[*id]), new));
    let has_spare = new.isr.len() >= found.min_isr().max(2);
    let keeps_isr = results_in(found, old.isr.clone(), new);
    let is_for_hung = gone.is_some_and(|id| is_hung(it, alibis, id));
    if new.leader == old.leader {
        return match gone {
            _ if results_in(found, old.isr.iter().rev().copied().collect(), new) => {
                Some("disks of followers tested")
            }
            _ if is_for_hung && old.isr.len() != found.min_isr() => {
                Some("hung follower leaves an ISR")
            }
            Some(_) if has_spare => Some("spare follower leaves an ISR"),
            _ => None,
        };
    }
    match (found.is_sick(old.leader), found.is_sick(new.leader)) {
        (true, false) if keeps_isr || is_for_hung => Some("sick leader replaced"),
        (true, false) if gone.is_some() && old.isr.len() == 1 => {
            Some("sick leader replaced from the ELR")
        }
        (false, true) if keeps_isr || (gone.is_some() && has_spare) => {
            let led = Found::all(it.after, |it| {
                it.leader() == new.leader && it.isr().contains(&old.leader) && !it.reassigning()
            });
            let count = led.iter().filter(|it| it.is_online(old.leader)).count();
            invariant!(
                count <= 1,
                "{} is tried with {count} partitions",
                new.leader
            );
            invariant!(
                has_waited(it, soft, new.leader) && !found.is_demoted(new.leader),
                "{} is tried during its backoff or demotion, at offset {}",
                new.leader,
                it.begin
            );
            Some("listed broker tried as a leader")
        }
        _ => None,
    }
}
