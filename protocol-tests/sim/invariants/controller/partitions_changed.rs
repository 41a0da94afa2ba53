//! What follows from a wish to change a partition, whatever its cause (KIP-455, KIP-858, KIP-966).
//!
//! 1. A reassignment ends once the added replicas are in sync, and a remaining one is; if it lowers
//!    the number of replicas, once all remaining ones are.
//! 2. With ELR, the replicas that leave an ISR below its minimum stay eligible, unless they may
//!    have lost records. An ISR of that size clears the ELR. Without ELR, the last replica stays in
//!    sync. Unlike in Kafka, a removed replica is neither eligible nor the last known leader, and
//!    the minimum is at most the number of the partition's own replicas.
//! 3. A replica may lead if its broker is active and its directory online. The leader is the first
//!    such replica among: the preferred one if that is the wish, the current leader, the ISR in the
//!    order of the replicas, the ELR if the ISR is empty. Then follow the unclean choices: the last
//!    known leader if both are empty, and any replica if that is allowed. Demoted brokers come
//!    last in that order, and in a preferred election a demoted leader yields to any other. Brokers
//!    that are listed as sick come even later, but a preferred election does not end their trial.
//! 4. An unclean leader is alone in its ISR, and recovers.
//! 5. The leader epoch rises with a new leader or a removed replica, and below 3.6-IV0 with a
//!    smaller ISR. A partition remembers its last leader while it has none. Unlike in Kafka, the
//!    last replica that leaves the ISR of an offline partition counts as that leader.
//! 6. While an election waits (`doubts.rs`), the partition changes as if no replica could lead.
//!
//! A decision must write exactly the changes that follow, and no record without a change.

use kraftd_core::records::{PartitionChangeRecord, Record};
use kraftd_core::types::Uuid;

use super::Decision;
use super::doubts::{Choice, Waiting};
use super::model::{self, Found, Key, NO_LEADER, State, contains_all, sorted, without};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Election {
    Preferred,
    Clean,
    Unclean,
}

#[derive(Clone)]
pub(super) struct Wish {
    /// Only replicas, reassignment, ISR and recovery count.
    pub(super) state: State,
    pub(super) election: Election,
    pub(super) directory: Option<(i32, Uuid)>,
    /// A broker that must not lead, and whether it may have lost records.
    pub(super) leaving: Option<(i32, bool)>,
    /// A broker that the same decision unfences.
    pub(super) coming: Option<i32>,
    /// A comparison has left this replica as the only one that may lead.
    pub(super) only: Option<i32>,
}

/// The result of a wish.
#[derive(Debug)]
pub(super) struct Due {
    pub(super) java: State,
    /// If Java elects a new leader: the state while that election waits.
    pub(super) deferred: Option<(Choice, State)>,
}

impl From<State> for Due {
    fn from(java: State) -> Self {
        Self {
            java,
            deferred: None,
        }
    }
}

impl Due {
    pub(super) fn choice(&self) -> Option<Choice> {
        self.deferred.as_ref().map(|it| it.0)
    }

    /// The states that are allowed.
    pub(super) fn states(&self, it: &Decision<'_>, found: &Found<'_>) -> Vec<State> {
        let Some((choice, deferred)) = &self.deferred else {
            return vec![self.java.clone()];
        };
        match it.doubts.waiting(it.settings, found, *choice) {
            Waiting::Forbidden => vec![self.java.clone()],
            Waiting::Allowed => vec![self.java.clone(), deferred.clone()],
            Waiting::Required => vec![deferred.clone()],
        }
    }

    /// Whether `new` is allowed. If it defers the election, a wait begins, or may begin.
    pub(super) fn accept(
        &self,
        it: &mut Decision<'_>,
        found: &Found<'_>,
        new: &State,
        is_sure: bool,
    ) -> bool {
        let is_allowed = self.states(it, found).contains(new);
        if let Some(choice) = self.choice().filter(|_| is_allowed && *new != self.java) {
            it.doubts.deferred.push((found.key, choice.id, is_sure));
        }
        is_allowed
    }
}

impl Found<'_> {
    /// No change, with the election that the configuration allows.
    pub(super) fn wish(&self) -> Wish {
        Wish {
            state: self.old.clone(),
            election: match self.allows_unclean() {
                true => Election::Unclean,
                false => Election::Clean,
            },
            directory: None,
            leaving: None,
            coming: None,
            only: None,
        }
    }

    pub(super) fn elected(&self, election: Election) -> Due {
        self.next(Wish {
            election,
            ..self.wish()
        })
    }

    pub(super) fn left_by(&self, id: i32, has_lost_records: bool) -> Due {
        let mut wish = self.wish();
        wish.state.isr.retain(|it| *it != id);
        wish.leaving = Some((id, has_lost_records));
        self.next(wish)
    }

    pub(super) fn next(&self, wish: Wish) -> Due {
        let (old, mut new) = (&self.old, wish.state.clone());
        let has_elr = model::has_elr(self.image);
        end_reassignment(&mut new);
        new.elr.clear();
        if has_elr && new.isr.len() < self.min_isr() {
            new.elr = sorted(without(&[&old.elr[..], &old.isr].concat(), &new.isr));
            new.elr.retain(|id| wish.leaving != Some((*id, true)));
            new.elr.retain(|id| new.replicas.contains(id));
        }
        let (leader, is_unclean) = self.leader(&wish, &new);
        let choice = Choice {
            id: leader,
            is_unclean,
        };
        let deferred = || (choice, self.led_by((NO_LEADER, false), &wish, new.clone()));
        Due {
            deferred: (leader != old.leader && leader != NO_LEADER).then(deferred),
            java: self.led_by((leader, is_unclean), &wish, new),
        }
    }

    fn led_by(&self, (leader, is_unclean): (i32, bool), wish: &Wish, mut new: State) -> State {
        let (old, has_elr) = (&self.old, model::has_elr(self.image));
        new.leader = leader;
        if leader != old.leader && is_unclean {
            (new.isr, new.elr) = (vec![leader], Vec::new());
            new.is_recovering |= !old.is_recovering;
        } else if leader != old.leader && new.elr.contains(&leader) {
            (new.isr, new.elr) = (vec![leader], without(&new.elr, &[leader]));
        }
        if new.isr.is_empty() && !has_elr {
            new.isr.clone_from(&old.isr);
        }
        let is_old_release = model::level(self.image) < model::QUIET_SHRINK_LEVEL;
        if leader != old.leader
            || !contains_all(&new.replicas, &old.replicas)
            || (is_old_release && !contains_all(&new.isr, &old.isr))
        {
            new.leader_epoch += 1;
            if has_elr && leader != NO_LEADER {
                new.last_known.clear();
            } else if has_elr && old.last_known.is_empty() {
                new.last_known = vec![old.leader];
            }
        }
        let stays_offline = old.leader == NO_LEADER && leader == NO_LEADER;
        if has_elr && stays_offline && old.isr.len() == 1 && new.isr.is_empty() {
            new.last_known.clone_from(&old.isr);
        }
        if has_elr {
            let is_kept = |id: &i32| *id == NO_LEADER || new.replicas.contains(id);
            new.last_known.retain(is_kept);
        }
        let first = |id| model::first_directory(self.image, id);
        let known = |id: &i32| old.directory(*id).unwrap_or_else(|| first(*id));
        new.directories = new.replicas.iter().map(known).collect();
        if let Some((id, directory)) = wish.directory {
            new.set_directory(id, directory);
        }
        new
    }

    /// The leader, and whether it may lack records.
    fn leader(&self, wish: &Wish, new: &State) -> (i32, bool) {
        let may_lead = |id: &&i32| {
            if let Some(only) = wish.only {
                return only == **id;
            }
            (model::is_active(self.image, **id) || wish.coming == Some(**id))
                && wish.leaving.is_none_or(|it| it.0 != **id)
                && self.is_online(**id)
        };
        let complete = if new.isr.is_empty() {
            &new.elr
        } else {
            &new.isr
        };
        let mut order = new.replicas.clone();
        order.sort_by_key(|id| (self.is_sick(*id), self.is_demoted(*id)));
        let preferred = order.first().filter(|_| !self.is_sick(self.old.leader));
        let preferred = preferred.filter(|_| wish.election == Election::Preferred);
        let yields = wish.election == Election::Preferred && self.is_demoted(self.old.leader);
        let successors = order
            .iter()
            .filter(|id| yields && !self.is_demoted(**id) && !self.is_sick(**id));
        let clean = preferred
            .into_iter()
            .chain(successors)
            .chain([&self.old.leader]);
        let mut clean = clean.chain(&order).filter(may_lead);
        if let Some(leader) = clean.find(|id| complete.contains(id)) {
            return (*leader, false);
        }
        let is_last_resort =
            model::has_elr(self.image) && complete.is_empty() && self.old.last_known.len() == 1;
        let last = self.old.last_known.iter().filter(|_| is_last_resort);
        let any = order.iter();
        let mut unclean = last.chain(any.filter(|_| wish.election == Election::Unclean));
        unclean
            .find(may_lead)
            .map_or((NO_LEADER, false), |id| (*id, true))
    }
}

fn end_reassignment(it: &mut State) {
    let (isr, replicas) = (
        without(&it.isr, &it.removing),
        without(&it.replicas, &it.removing),
    );
    let needed = match it.adding.len() < it.removing.len() {
        true => &replicas,
        false => &it.adding,
    };
    if !isr.is_empty() && contains_all(&isr, needed) && contains_all(&isr, &it.adding) {
        (it.isr, it.replicas) = (isr, replicas);
        (it.adding, it.removing) = Default::default();
    }
}

/// The changes that are due. All start from the state before the decision.
#[derive(Debug, Default)]
pub(super) struct Plan(Vec<(Key, Due)>);

impl Plan {
    /// Returns whether Java writes a change.
    pub(super) fn add(&mut self, found: &Found<'_>, new: impl Into<Due>) -> bool {
        let new = new.into();
        let is_change = new.java != found.old;
        self.0.extend(is_change.then_some((found.key, new)));
        is_change
    }

    /// Unless `is_complete`, later steps may write some of the changes.
    pub(super) fn holds(mut self, it: &mut Decision<'_>, is_complete: bool) {
        for record in it.records() {
            let Record::PartitionChange(record) = record else {
                continue;
            };
            let (found, new) = applied(it, record);
            let due = self
                .0
                .iter()
                .position(|due| due.0 == found.key && due.1.accept(it, &found, &new, true));
            let others = self.0.iter().filter(|it| it.0 == found.key);
            invariant!(
                due.is_some(),
                "at offset {}, {:?} of {} goes from {:?} to {new:?} instead of {:?}",
                it.begin,
                found.key,
                found.topic.name(),
                found.old,
                Vec::from_iter(others)
            );
            due.into_iter().for_each(|at| drop(self.0.swap_remove(at)));
        }
        self.0.retain(|(key, due)| {
            let found = Found::new(it.before, it.before.topic_by_id(key.0), key.1);
            !found.is_some_and(|found| due.accept(it, &found, &found.old, is_complete))
        });
        invariant!(
            self.0.is_empty() || !is_complete,
            "at offset {}, changes are left out: {self:?}",
            it.begin
        );
    }
}

/// The partition before the decision, and after this record alone.
pub(super) fn applied<'a>(
    it: &mut Decision<'a>,
    record: &PartitionChangeRecord,
) -> (Found<'a>, State) {
    let topic = it.before.topic_by_id(record.topic_id);
    let found = Found::new(it.before, topic, record.partition_id).expect("a known partition");
    let (old, new) = (&found.old, found.old.with(record));
    let events = [
        (!old.elr.is_empty() && new.elr.is_empty(), "ELR cleared"),
        (new.elr.len() > old.elr.len(), "replica enters the ELR"),
        (
            old.leader != NO_LEADER && new.leader == NO_LEADER,
            "leader lost",
        ),
        (old.is_recovering && !new.is_recovering, "leader recovered"),
        (
            old.is_reassigning() && !new.is_reassigning(),
            "reassignment ended",
        ),
    ];
    let events = events.into_iter().filter(|event| event.0);
    events.for_each(|event| it.count(event.1));
    (found, new)
}
