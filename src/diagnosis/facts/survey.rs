//! Lists the partitions that are offline, lack in-sync replicas or are being reassigned, and finds
//! the cause for each.

use std::collections::BTreeMap;

use kraftd_core::controller::configs::min_isr::{MinIsr, MinIsrDefaults};
use kraftd_core::controller::partitions::replica::ReplicaPhase;
use kraftd_core::image::{FoundPartition, Image, Partition};
use kraftd_core::types::NodeId;
use smallvec::SmallVec;

use super::by_shape::ShapeCache;
use super::condition::Condition;
use super::listed::PartitionList;

/// The part of the cluster that is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope<'a> {
    #[default]
    Cluster,
    Topic(&'a str),
    /// One broker, and the partitions that have a replica on it.
    Broker(NodeId),
}

/// Why a partition lacks a leader or a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// The broker is fenced, shutting down or not registered.
    BrokerDown(NodeId),
    /// The broker is running, but the replica's log directory is offline.
    DirectoryOffline(NodeId),
    /// The partition is offline because none of its replicas may be elected, although all of them
    /// are running.
    NoCandidate,
    /// This broker is running, but its replica is not in the ISR.
    Lagging(NodeId),
    /// This broker leads the partition, and none of its several running followers is in the ISR.
    NoFollowerInSync(NodeId),
    /// Only replicas that a reassignment adds are missing.
    Reassignment,
}

/// The partitions in each [`Condition`].
pub(crate) type ListsByCondition = [PartitionList; Condition::ALL.len()];

/// The partitions that need attention, by condition and by cause.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PartitionSurvey {
    pub(crate) partitions_by_condition: ListsByCondition,
    /// The partitions by cause. A partition is listed under each of its causes, but only with its
    /// worst condition.
    pub(crate) partitions_by_cause: BTreeMap<Cause, ListsByCondition>,
    /// The partitions whose reassignment cannot finish, because the partition has no leader or a
    /// replica that the reassignment needs is down.
    pub(crate) stuck_reassignments: PartitionList,
    /// Whether some partition is under-replicated or being reassigned while its
    /// `min.insync.replicas` is unknown. Such a partition might also be below its min ISR.
    pub(crate) depends_on_assumed_min_isr: bool,
}

impl PartitionSurvey {
    /// Lists the partitions among `partitions` that are in `scope` and need attention. Each list
    /// has at most `limit` entries.
    pub(crate) fn of<'a>(
        image: &'a Image,
        partitions: impl Iterator<Item = FoundPartition<'a>>,
        defaults: &MinIsrDefaults,
        scope: Scope<'_>,
        limit: usize,
    ) -> Self {
        let mut survey = Self::default();
        let mut trouble_cache = ShapeCache::default();

        let is_in_scope = |state: Partition<'_>| match scope {
            Scope::Broker(id) => state.has_replica(id.0),
            _ => true,
        };
        partitions
            .filter(|partition| !partition.state.is_fully_in_sync() && is_in_scope(partition.state))
            .for_each(|partition| {
                let min_isr = defaults.with_config(partition.topic.config());
                let find_trouble = || PartitionTrouble::of(image, partition.state, min_isr);
                let trouble = trouble_cache.get_or_compute(
                    partition.state,
                    min_isr.topic_override,
                    find_trouble,
                );
                survey.add(trouble, partition, limit);
            });
        survey
    }

    fn add(&mut self, trouble: &PartitionTrouble, partition: FoundPartition<'_>, limit: usize) {
        for condition in &trouble.conditions {
            self.partitions_by_condition[*condition as usize].add(limit, partition);
        }
        for cause in &trouble.causes {
            self.partitions_by_cause.entry(*cause).or_default()[trouble.conditions[0] as usize]
                .add(limit, partition);
        }
        if trouble.is_stuck {
            self.stuck_reassignments.add(limit, partition);
        }
        self.depends_on_assumed_min_isr |= trouble.depends_on_assumed_min_isr;
    }
}

/// What is wrong with one partition.
struct PartitionTrouble {
    /// The conditions that apply to the partition, the worst first.
    conditions: SmallVec<Condition, 4>,
    /// The causes of the worst condition.
    causes: SmallVec<Cause, 4>,
    is_stuck: bool,
    depends_on_assumed_min_isr: bool,
}

impl PartitionTrouble {
    fn of(image: &Image, partition: Partition<'_>, min_isr: MinIsr<'_>) -> Self {
        let mut conditions = SmallVec::from(Condition::ALL);
        conditions.retain(|condition| condition.applies(partition, min_isr));
        let causes = match conditions.first() {
            None | Some(Condition::Reassigning) => SmallVec::new(),
            Some(_) => causes(image, partition),
        };

        // A reassignment needs the replicas that it adds. If it shrinks the replica list, it also
        // needs all remaining replicas in the ISR.
        let adding = partition.adding();
        let removing = partition.removing();
        let is_needed = |id: &&i32| {
            adding.contains(id) || (adding.len() < removing.len() && !removing.contains(id))
        };
        let mut needed_replicas = partition.replicas().iter().filter(is_needed);
        let is_down = |id: &i32| !image.may_lead(partition, *id);

        let lacks_replica = conditions.contains(&Condition::UnderReplicated)
            || conditions.contains(&Condition::Reassigning);
        let known_min_isr = min_isr.known_value_with_leader(partition.leader());
        Self {
            causes,
            conditions,
            depends_on_assumed_min_isr: lacks_replica && known_min_isr.is_none(),
            is_stuck: partition.reassigning()
                && (partition.leader() < 0 || needed_replicas.any(is_down)),
        }
    }
}

/// Why a partition is offline, or lacks replicas in its ISR.
fn causes(image: &Image, partition: Partition<'_>) -> SmallVec<Cause, 4> {
    let is_offline = partition.leader() < 0;
    let missing_replicas = partition.replicas().iter().copied().filter(|id| {
        is_offline || !(partition.isr().contains(id) || partition.adding().contains(id))
    });
    let (running_replicas, mut down_replicas): (SmallVec<i32, 4>, SmallVec<i32, 4>) =
        missing_replicas.partition(|id| image.may_lead(partition, *id));

    // If a replica that could be elected is down, the offline partition is waiting for such a
    // replica. Other replicas that are down are then not a cause.
    let candidate_lists = [partition.isr(), partition.elr(), partition.last_known_elr()];
    let is_candidate = |id: &i32| candidate_lists.iter().any(|list| list.contains(id));
    if is_offline && down_replicas.iter().any(is_candidate) {
        down_replicas.retain(|id| is_candidate(id));
    }

    // If several followers are running and none of them is in sync, the likely cause is their
    // leader.
    if !is_offline
        && partition.isr().len() == 1
        && down_replicas.is_empty()
        && running_replicas.len() > 1
    {
        return SmallVec::from([Cause::NoFollowerInSync(NodeId(partition.leader()))]);
    }

    let cause_for_replica = |id| match ReplicaPhase::of(image, partition, id) {
        ReplicaPhase::Down(_) => Cause::BrokerDown(NodeId(id)),
        ReplicaPhase::DirectoryOffline => Cause::DirectoryOffline(NodeId(id)),
        _ => Cause::Lagging(NodeId(id)),
    };
    let mut causes = SmallVec::from_iter(down_replicas.into_iter().map(cause_for_replica));
    // A running replica can lag only if there is a leader.
    if !is_offline {
        causes.extend(running_replicas.into_iter().map(cause_for_replica));
    }

    if causes.is_empty() {
        causes.push(if is_offline {
            Cause::NoCandidate
        } else {
            Cause::Reassignment
        });
    }
    causes
}
