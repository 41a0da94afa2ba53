//! What the controller does to a partition when brokers stop, and what that means for clients.

use smallvec::SmallVec;

use super::election::{Election, UNCLEAN};
use super::partition_change::{Change, NO_LEADER_CHANGE, RECOVERING};
use super::rules::Rules;
use crate::controller::configs::min_isr::MinIsr;
use crate::controller::configs::topic::Layers;
use crate::image::{ConfigMap, FoundPartition, Image, Partition};
use crate::records::{PartitionChangeRecord, Record};
use crate::types::{Diagnosis, Illness, NodeId};

pub fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

/// Whether a topic with a configuration allows unclean elections, as far as the metadata says.
pub fn allows_unclean(image: &Image) -> impl Fn(Option<&ConfigMap>) -> bool + use<> {
    let default = Layers::of_broker(image, None).lookup(UNCLEAN).next();
    let default = default.is_some_and(|(_, value)| is_true(value));
    move |config| {
        config
            .and_then(|it| it.get(UNCLEAN))
            .map_or(default, is_true)
    }
}

/// Whether the sick broker keeps a partition, of which it has a replica, from taking writes with
/// `acks=all`.
pub fn blocks_writes(sick: &Diagnosis, it: Partition<'_>, min_isr: MinIsr<'_>) -> bool {
    let (id, is_short) = (sick.broker.0, it.isr().len() < min_isr.needed(it));
    match sick.illness {
        _ if it.leader() < 0 => false,
        Illness::Outdated => false,
        Illness::Unreachable => it.leader() == id && (is_short || it.isr().len() > 1),
        _ if !it.isr().contains(&id) => is_short,
        Illness::Hung => true,
        Illness::Lagging | Illness::Unknown => sick.peers.contains(&NodeId(it.leader())),
    }
}

/// What a stop does to a partition; the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    LosesData,
    GoesOffline,
    StopsWrites,
    DelaysRecovery,
    /// The only one that allows the stop.
    NoReserve,
}

impl Outcome {
    /// The predicate of a sentence about partitions.
    pub const fn words(self) -> &'static str {
        match self {
            Self::LosesData => "could lose messages in an unclean election",
            Self::GoesOffline => "would go offline",
            Self::StopsWrites => "would reject acks=all",
            Self::DelaysRecovery => "would stay offline or below min ISR for longer",
            Self::NoReserve => "would have no spare replica above min ISR",
        }
    }
}

/// A partition without some of its brokers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub leader: i32,
    pub isr: Vec<i32>,
    /// For a write with `acks=all`.
    needed: usize,
    is_unclean: bool,
}

/// The result of a stop for one partition.
pub struct Effect {
    pub outcome: Option<Outcome>,
    pub after: State,
    /// If the outcome is harmful, and another one with all replicas in sync: those that are not.
    pub missing: Option<SmallVec<[i32; 4]>>,
    /// Only sick brokers stop, which the partition cannot use. So the outcome is no objection.
    pub is_cure: bool,
}

/// The stop of some brokers, for one topic.
pub struct Stop<'a> {
    pub rules: Rules<'a>,
    pub stops: &'a dyn Fn(i32) -> bool,
    /// A broker that counts as stopped already, although it is not fenced.
    pub is_silent: &'a dyn Fn(i32) -> bool,
    /// A broker that is fenced, but runs.
    pub is_starting: &'a dyn Fn(i32) -> bool,
    pub sick: &'a [Diagnosis],
    pub min_isr: MinIsr<'a>,
    pub allows_unclean: bool,
}

impl Stop<'_> {
    /// `None` if the brokers have no running replica of the partition.
    pub fn effect(&self, found: FoundPartition<'_>) -> Option<Effect> {
        let partition = found.state;
        let replicas = partition.replicas().iter().copied();
        let runs = |id| self.rules.image.may_lead(partition, id);
        let is_up = |id| runs(id) || (self.is_starting)(id);
        replicas
            .clone()
            .find(|id| (self.stops)(*id) && is_up(*id))?;
        let is_down = |id| (self.is_silent)(id) || !runs(id) || self.is_left_behind(partition, id);
        let before = self.without(found, &is_down);
        let after = self.without(found, &|id| is_down(id) || (self.stops)(id));
        let outcome = self.outcome(partition, &before, &after);
        let is_useless = |id| self.is_useless(partition, id, &is_down);
        // An election afterwards needs a running replica with all committed messages.
        let may_lack_successor = outcome == Some(Outcome::GoesOffline)
            && partition.replicas().len() > 1
            && (before.needed < 2 || replicas.clone().any(is_down));
        let is_cure = outcome != Some(Outcome::LosesData)
            && !may_lack_successor
            && replicas
                .clone()
                .filter(|id| (self.stops)(*id))
                .all(is_useless);
        let outcome = outcome.filter(|it| !is_cure || *it != Outcome::DelaysRecovery);
        let is_avoidable = !is_cure
            && !matches!(outcome, None | Some(Outcome::NoReserve))
            && outcome != self.outcome_in_sync(partition, &after);
        let is_missing = |id: &i32| {
            (!(self.stops)(*id) || is_up(*id)) && (is_down(*id) || !before.isr.contains(id))
        };
        Some(Effect {
            missing: is_avoidable.then(|| replicas.filter(is_missing).collect()),
            outcome,
            after,
            is_cure,
        })
    }

    /// Whether an unreachable leader that is to stop can drop this follower at any moment, and then
    /// acknowledge writes alone.
    fn is_left_behind(&self, it: Partition<'_>, id: i32) -> bool {
        let is_leader =
            |sick: &Diagnosis| (sick.broker.0, sick.illness) == (it.leader(), Illness::Unreachable);
        self.sick.iter().any(is_leader)
            && id != it.leader()
            && (self.stops)(it.leader())
            && self.min_isr.needed(it) < 2
    }

    /// An unreachable broker works as a follower, and as a leader that needs or has no follower.
    fn is_useless(&self, partition: Partition<'_>, id: i32, is_down: &dyn Fn(i32) -> bool) -> bool {
        let remains = |id: &i32| !is_down(*id) && !(self.stops)(*id);
        let sick = self.sick.iter().find(|it| it.broker.0 == id);
        sick.is_some_and(|sick| match sick.illness {
            Illness::Unreachable => {
                blocks_writes(sick, partition, self.min_isr)
                    && partition.replicas().iter().any(remains)
            }
            illness => illness == Illness::Hung,
        })
    }

    /// Applies the controller's rule for fenced brokers.
    fn without(&self, found: FoundPartition<'_>, is_down: &dyn Fn(i32) -> bool) -> State {
        let old = found.state;
        let may_lead = |id| !is_down(id);
        let isr = old.isr().iter().copied().filter(|id| may_lead(*id));
        let change = Change::new(self.rules, found, self.min_isr.needed(old))
            .may_lead(&may_lead)
            .election(match self.allows_unclean {
                true => Election::Unclean,
                false => Election::Online,
            })
            .isr(isr.collect());
        // The controller ends a reassignment only together with another change.
        let is_touched = old.leader() < 0 || old.isr().iter().any(|id| is_down(*id));
        let record = is_touched.then(|| change.ungated_record()).flatten();
        let record = match record.map(|it| it.record) {
            Some(Record::PartitionChange(record)) => record,
            _ => PartitionChangeRecord::default(),
        };
        let leader = Some(record.leader).filter(|it| *it != NO_LEADER_CHANGE);
        let leader = leader.unwrap_or_else(|| old.leader());
        let replicas = record.replicas.as_deref().unwrap_or_else(|| old.replicas());
        State {
            leader,
            needed: self.min_isr.needed_with(leader, replicas.len()),
            isr: record.isr.unwrap_or_else(|| old.isr().to_vec()),
            is_unclean: record.leader_recovery_state == RECOVERING
                || (leader >= 0 && !old.isr().contains(&leader) && !old.elr().contains(&leader)),
        }
    }

    /// The first replica that returns may win an unclean election.
    fn without_leader(&self, replicas: usize) -> Outcome {
        match self.allows_unclean && replicas > 1 {
            true => Outcome::LosesData,
            false => Outcome::GoesOffline,
        }
    }

    fn outcome(&self, partition: Partition<'_>, before: &State, after: &State) -> Option<Outcome> {
        if after.is_unclean {
            Some(Outcome::LosesData)
        } else if before.leader >= 0 && after.leader < 0 {
            Some(self.without_leader(partition.replicas().len()))
        } else if before.leader < 0 || before.isr.len() < before.needed {
            Some(Outcome::DelaysRecovery)
        } else {
            writes(after.isr.len(), after.needed)
        }
    }

    /// The outcome once all replicas are in sync and a reassignment has ended.
    fn outcome_in_sync(&self, partition: Partition<'_>, after: &State) -> Option<Outcome> {
        let replicas = partition.replicas().iter();
        let replicas = replicas.filter(|id| !partition.removing().contains(id));
        let size = replicas.clone().count();
        match replicas.filter(|id| !(self.stops)(**id)).count() {
            0 => Some(self.without_leader(size)),
            left => writes(left, self.min_isr.needed_with(after.leader, size)),
        }
    }
}

const fn writes(in_sync: usize, needed: usize) -> Option<Outcome> {
    if in_sync < needed {
        Some(Outcome::StopsWrites)
    } else if in_sync == needed {
        Some(Outcome::NoReserve)
    } else {
        None
    }
}
