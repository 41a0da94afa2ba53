//! The partitions that need attention, by cause.

use std::collections::BTreeMap;

use kraftd_core::controller::configs::min_isr::{Defaults, MinIsr};
use kraftd_core::controller::partitions::replica::ReplicaPhase;
use kraftd_core::image::{FoundPartition, Image, Partition};
use smallvec::{SmallVec, smallvec};

use super::by_shape::ByShape;
use super::condition::Condition;
use super::listed::Listed;

/// The part of the cluster that is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope<'a> {
    #[default]
    Cluster,
    Topic(&'a str),
    /// A broker, and the partitions of which it has a replica.
    Broker(i32),
}

/// Why a partition lacks a leader or a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// The broker is fenced, shutting down or not registered.
    Down(i32),
    /// The broker runs, but the directory of the replica is offline.
    Directory(i32),
    /// All replicas run, but none may lead.
    NoCandidate,
    /// The replica runs, but is not in sync.
    Lagging(i32),
    /// Several followers run, but none is in sync with this leader.
    Unfollowed(i32),
    /// Only replicas that a reassignment adds are missing.
    Reassignment,
}

/// The partitions in each [`Condition`].
pub(crate) type Lists = [Listed; Condition::ALL.len()];

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Survey {
    pub(crate) affected: Lists,
    /// A partition is listed under each of its causes, but only with its worst condition.
    pub(crate) causes: BTreeMap<Cause, Lists>,
    /// Reassignments without a leader, or with a target that does not run.
    pub(crate) stuck: Listed,
    /// Whether a partition lacks a replica, and its `min.insync.replicas` is only assumed.
    pub(crate) depends_on_assumed_min_isr: bool,
}

impl Survey {
    /// Lists have at most `limit` entries.
    pub(crate) fn of<'a>(
        image: &'a Image,
        partitions: impl Iterator<Item = FoundPartition<'a>>,
        defaults: &Defaults,
        scope: Scope<'_>,
        limit: usize,
    ) -> Self {
        let (mut survey, mut troubles) = (Self::default(), ByShape::default());
        partitions
            .filter(|found| !found.state.is_whole())
            .for_each(|found| {
                let min_isr = defaults.with_config(found.topic.config());
                let trouble = troubles.get(found.state, min_isr.own, || match scope {
                    Scope::Broker(id) if !found.state.has_replica(id) => Trouble::default(),
                    _ => Trouble::of(image, found.state, min_isr),
                });
                survey.add(trouble, found, limit);

                let lacks_replica = trouble.conditions.iter().any(|condition| {
                    matches!(
                        condition,
                        Condition::UnderReplicated | Condition::Reassigning
                    )
                });
                survey.depends_on_assumed_min_isr |=
                    lacks_replica && min_isr.known_on_leader(found.state.leader()).is_none();
            });
        survey
    }

    fn add(&mut self, trouble: &Trouble, found: FoundPartition<'_>, limit: usize) {
        for condition in &trouble.conditions {
            self.affected[*condition as usize].add(limit, found);
        }
        for cause in &trouble.causes {
            self.causes.entry(*cause).or_default()[trouble.conditions[0] as usize]
                .add(limit, found);
        }
        if trouble.is_stuck {
            self.stuck.add(limit, found);
        }
    }
}

/// What is wrong with one partition.
#[derive(Default)]
struct Trouble {
    /// The worst first.
    conditions: SmallVec<[Condition; 4]>,
    /// Of the worst condition.
    causes: SmallVec<[Cause; 4]>,
    is_stuck: bool,
}

impl Trouble {
    fn of(image: &Image, partition: Partition<'_>, min_isr: MinIsr<'_>) -> Self {
        let mut conditions = SmallVec::from(Condition::ALL);
        conditions.retain(|condition| condition.applies(partition, min_isr));
        let is_down = |id: &i32| !image.may_lead(partition, *id);
        // A list that shrinks needs all its remaining replicas in sync.
        let (adding, removing) = (partition.adding(), partition.removing());
        let is_needed = |id: &&i32| {
            adding.contains(id) || (adding.len() < removing.len() && !removing.contains(id))
        };
        let mut needed = partition.replicas().iter().filter(is_needed);
        Self {
            causes: match conditions.first() {
                None | Some(Condition::Reassigning) => SmallVec::new(),
                Some(_) => causes(image, partition),
            },
            conditions,
            is_stuck: partition.reassigning() && (partition.leader() < 0 || needed.any(is_down)),
        }
    }
}

fn causes(image: &Image, partition: Partition<'_>) -> SmallVec<[Cause; 4]> {
    let is_offline = partition.leader() < 0;
    let missing = partition.replicas().iter().copied().filter(|id| {
        is_offline || !(partition.isr().contains(id) || partition.adding().contains(id))
    });
    let (up, mut down): (SmallVec<[i32; 4]>, SmallVec<[i32; 4]>) =
        missing.partition(|id| image.may_lead(partition, *id));
    // Only the return of a candidate helps an offline partition.
    let candidates = [partition.isr(), partition.elr(), partition.last_known_elr()];
    let is_candidate = |id: &i32| candidates.iter().any(|it| it.contains(id));
    if is_offline && down.iter().any(is_candidate) {
        down.retain(|id| is_candidate(id));
    }
    if !is_offline && partition.isr().len() == 1 && down.is_empty() && up.len() > 1 {
        return smallvec![Cause::Unfollowed(partition.leader())];
    }
    let lagging = up.into_iter().filter(|_| !is_offline);
    let cause = |id| match ReplicaPhase::of(image, partition, id) {
        ReplicaPhase::Down(_) => Cause::Down(id),
        ReplicaPhase::DirectoryOffline => Cause::Directory(id),
        _ => Cause::Lagging(id),
    };
    let mut causes = SmallVec::from_iter(down.into_iter().chain(lagging).map(cause));
    if causes.is_empty() {
        causes.push(match is_offline {
            true => Cause::NoCandidate,
            false => Cause::Reassignment,
        });
    }
    causes
}
