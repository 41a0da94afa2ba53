//! What the operator asks `kraftd plan` for, and the parts of the resulting plan.

use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::{FoundPartition, Image};
use kraftd_core::types::format::count;
use smallvec::SmallVec;

use crate::facts::listed::{PartitionList, PartitionName};
use crate::facts::quorum::QuorumView;

/// What a plan is to achieve.
#[derive(Clone, Copy, Debug)]
pub enum Goal<'a> {
    /// Move all replicas off these brokers.
    Drain(&'a [i32]),
    /// Spread each partition over the racks, and give all usable brokers about the same number of
    /// replicas and of preferred leaders.
    Balance,
    /// Give each partition this number of replicas.
    ReplicationFactor(usize),
}

/// The input of `kraftd plan`: its arguments, and the facts about the cluster that are not in the
/// metadata.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub goal: Goal<'a>,
    /// Whether the plan covers the topic with this name. The replicas of other topics are neither
    /// moved nor counted as broker load.
    pub includes_topic: &'a dyn Fn(&str) -> bool,
    /// Whether `--disable-rack-aware` is set.
    pub ignores_racks: bool,
    /// The `min.insync.replicas` of the brokers' static config, if it is known.
    pub min_isr: Option<usize>,
    /// The brokers that are treated as down although they are not fenced yet. They get no new
    /// replicas.
    pub silent_brokers: &'a [i32],
    /// The state of the controller quorum, which includes the static config of the active
    /// controller.
    pub quorum: &'a QuorumView,
}

/// The planned reassignment of one partition.
pub struct Reassignment<'a> {
    pub partition: FoundPartition<'a>,
    /// The target replicas, with the preferred leader first.
    pub replicas: SmallVec<i32, 4>,
}

impl Reassignment<'_> {
    /// Checks that the partition does not seem to be in a reassignment already. Use this if the
    /// metadata does not mark reassignments, and lists old and new replicas together.
    ///
    /// # Errors
    /// Fails if a replica on an active broker is out of sync, because it may be the target of a
    /// reassignment.
    pub fn check_not_reassigning(&self, image: &Image) -> Result<(), Failure> {
        let state = self.partition.state;
        let is_catching_up = |id: &i32| image.is_active(*id) && !state.isr().contains(id);

        if state.replicas().iter().any(is_catching_up) {
            return Err(FailureKind::Invalid.with(format!(
                "A reassignment may be moving {}. Wait until its replicas are in sync, or try \
                 again with DESCRIBE on the cluster while there is an active controller.",
                PartitionName::of(self.partition.topic, self.partition.index)
            )));
        }
        Ok(())
    }

    /// The brokers of the target replicas that the partition does not have yet.
    pub(super) fn new_replicas(&self) -> impl Iterator<Item = i32> {
        let targets = self.replicas.iter().copied();
        targets.filter(|id| !self.partition.state.has_replica(*id))
    }

    pub fn new_replica_count(&self) -> usize {
        self.new_replicas().count()
    }
}

/// The load of one broker before and after the plan.
pub struct LoadChange {
    pub broker: i32,
    /// The number of replicas, as `[before, after]`.
    pub replica_counts: [usize; 2],
    /// The number of preferred leaders, as `[before, after]`.
    pub leader_counts: [usize; 2],
    /// The total size of the replicas that the broker receives, as far as their sizes are known.
    pub received_bytes: i64,
}

/// Formats a message such as "2 partitions (a-0, a-1) will have fewer replicas.", in which
/// `statement` follows the parentheses. `None` if `partitions` is empty.
pub(super) fn partitions_message(partitions: &PartitionList, statement: &str) -> Option<String> {
    let names = partitions.examples();
    (partitions.count > 0).then(|| {
        format!(
            "{} ({names}) {statement}.",
            count(partitions.count, "partition")
        )
    })
}
