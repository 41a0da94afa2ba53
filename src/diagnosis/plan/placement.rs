//! The algorithms that change replica assignments: drain brokers, balance them, change the
//! replication factor, spread replicas over racks, and even out the preferred leaders.
//!
//! In this module, a broker is an index into [`Placement::brokers`], and a partition is an index
//! into [`Placement::assignments`].

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kraftd_core::types::SplitMix;
use smallvec::SmallVec;

/// When choosing a partition to move, a balance prefers a partition that the plan has not changed
/// yet. After finding this many candidates that are all changed, it takes the last candidate.
const CHANGED_CANDIDATES_MAX: usize = 32;

/// A broker, with the load that the plan has given it so far.
#[derive(Clone)]
pub(super) struct PlannedBroker {
    pub(super) id: i32,
    /// A number for the broker's rack. All brokers without a rack have the same number.
    pub(super) rack: usize,
    /// Whether the plan drains this broker.
    pub(super) is_leaving: bool,
    /// Whether a reassignment may include this broker: it is active and not cordoned.
    pub(super) is_assignable: bool,
    /// Whether the broker may get more replicas and leaders: it is active, not cordoned, and not
    /// being drained.
    pub(super) is_usable: bool,
    pub(super) replica_count: usize,
    /// The number of partitions whose preferred leader (the first replica) is on this broker.
    pub(super) leader_count: usize,
    /// The bytes that the broker can receive before its disk usage causes a warning.
    pub(super) spare_bytes: i64,
    /// The bytes that the plan copies to this broker.
    pub(super) received_bytes: i64,
}

impl PlannedBroker {
    pub(super) const fn has_space_for(&self, assignment: &Assignment) -> bool {
        self.received_bytes.saturating_add(assignment.replica_bytes) <= self.spare_bytes
    }

    /// Adds `delta` (1 or -1) to the broker's replica count, and for a preferred leader also to its
    /// leader count.
    fn adjust_counts(&mut self, delta: isize, is_preferred_leader: bool) {
        self.replica_count = self.replica_count.saturating_add_signed(delta);
        self.leader_count = self
            .leader_count
            .saturating_add_signed(delta * isize::from(is_preferred_leader));
    }

    /// Whether the plan ignores this broker: it is down or cordoned, and is not being drained.
    pub(super) const fn is_excluded(&self) -> bool {
        !self.is_assignable && !self.is_leaving
    }
}

/// The replica assignment of one partition, including the plan's changes so far.
pub(super) struct Assignment {
    pub(super) replicas: SmallVec<usize, 4>,
    /// The size of one replica of the partition, or 0 if it is unknown.
    pub(super) replica_bytes: i64,
    /// The brokers that have the partition's data before the plan. Empty if the partition's size is
    /// unknown.
    pub(super) brokers_with_data: SmallVec<usize, 4>,
    /// Whether this is the first partition of its topic. The topic's other partitions follow
    /// directly in [`Placement::assignments`].
    pub(super) begins_topic: bool,
    /// Whether the plan must not change this partition. Its replicas still count as broker load.
    pub(super) is_unchangeable: bool,
    pub(super) is_changed: bool,
}

/// The move of one replica of a partition from one broker to another.
#[derive(Clone, Copy)]
pub(super) struct ReplicaMove {
    pub(super) partition: usize,
    pub(super) from: usize,
    pub(super) to: usize,
}

impl ReplicaMove {
    pub(super) const fn new(partition: usize, from: usize, to: usize) -> Self {
        Self {
            partition,
            from,
            to,
        }
    }

    pub(super) const fn reversed(self) -> Self {
        Self::new(self.partition, self.to, self.from)
    }
}

/// The assignments of all partitions in a plan, and the resulting load of each broker.
pub(super) struct Placement {
    pub(super) assignments: Vec<Assignment>,
    pub(super) brokers: Vec<PlannedBroker>,
    /// The brokers that may get replicas, as pairs of replica count and broker index. The broker
    /// with the fewest replicas comes first.
    brokers_by_load: BTreeSet<(usize, usize)>,
}

/// The partitions that a balance may move away from one broker, and the state of the search among
/// them.
#[derive(Clone, Default)]
struct MovablePartitions {
    /// The partition indexes, shuffled so that a new broker gets some partitions of each topic
    /// instead of all partitions of the first topics.
    partitions: Vec<usize>,
    /// The position in `partitions` at which the next search starts.
    cursor: usize,
    /// Whether any of the partitions might move to another rack. None can if each has exactly one
    /// replica in every rack, so that search is then skipped.
    may_change_rack: bool,
    /// The racks to which, in this pass, none of the partitions can move.
    rejected_racks: BTreeSet<usize>,
    /// The brokers to which, in this pass, none of the partitions can move.
    rejected_brokers: BTreeSet<usize>,
}

/// Selects which partitions may get another preferred leader.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReorderScope {
    /// Only the partitions that the plan reassigns anyway.
    Changed,
    All,
}

impl Placement {
    pub(super) fn new(assignments: Vec<Assignment>, mut brokers: Vec<PlannedBroker>) -> Self {
        for assignment in &assignments {
            for (position, &broker) in assignment.replicas.iter().enumerate() {
                brokers[broker].adjust_counts(1, position == 0);
            }
        }

        let by_load = usable_brokers_by_load(&brokers);
        Self {
            assignments,
            brokers,
            brokers_by_load: by_load,
        }
    }

    /// The number of brokers that may get replicas.
    pub(super) fn usable_broker_count(&self) -> usize {
        self.brokers_by_load.len()
    }

    /// Whether the move leaves the partition spread over racks at least as well as before. That is
    /// the case if the target's rack has no more of the partition's other replicas than the
    /// source's rack.
    pub(super) fn keeps_rack_spread(&self, replica_move: ReplicaMove) -> bool {
        let ReplicaMove { from, to, .. } = replica_move;
        let replicas = self.assignments[replica_move.partition].replicas.iter();
        let other_replicas = replicas.filter(|broker| **broker != from);
        let count_in_rack_of = |broker: usize| {
            let rack = self.brokers[broker].rack;
            other_replicas
                .clone()
                .filter(|other| self.brokers[**other].rack == rack)
                .count()
        };
        count_in_rack_of(to) <= count_in_rack_of(from)
    }

    /// Applies a move. The new replica takes the position of the old one in the assignment.
    pub(super) fn move_replica(&mut self, replica_move: ReplicaMove) {
        let ReplicaMove { from, to, .. } = replica_move;
        let assignment = &mut self.assignments[replica_move.partition];
        let is_preferred_leader = assignment.replicas.first() == Some(&from);
        for replica in &mut assignment.replicas {
            if *replica == from {
                *replica = to;
            }
        }
        assignment.is_changed = true;

        for (index, delta) in [(from, -1), (to, 1)] {
            let broker = &mut self.brokers[index];
            let is_usable = self.brokers_by_load.remove(&(broker.replica_count, index));
            broker.adjust_counts(delta, is_preferred_leader);
            if is_usable {
                self.brokers_by_load.insert((broker.replica_count, index));
            }

            // Only a replica that is new to the broker changes its disk usage. An original replica
            // stays on disk until the reassignment finishes, so moving it away frees no space.
            if !assignment.brokers_with_data.contains(&index) {
                let bytes = assignment.replica_bytes * delta as i64;
                broker.received_bytes = broker.received_bytes.saturating_add(bytes);
            }
        }
    }

    /// Gives each partition `factor` replicas. `keep_priority` rates a replica by its partition and
    /// its broker id; the replica with the lowest value is dropped first.
    pub(super) fn set_replication_factor(
        &mut self,
        factor: usize,
        keep_priority: impl Fn(usize, i32) -> u8,
    ) {
        let brokers = &mut self.brokers;
        let mut partition = 0;
        for topic in self.assignments.chunk_by_mut(|_, next| !next.begins_topic) {
            // Count the replicas of this topic on each broker.
            let mut topic_counts = vec![0_usize; brokers.len()];
            for &broker in topic.iter().flat_map(|assignment| &assignment.replicas) {
                topic_counts[broker] += 1;
            }

            for assignment in topic {
                let priority_of = |id| keep_priority(partition, id);
                let new_replicas =
                    resized_replicas(assignment, factor, brokers, &topic_counts, priority_of);
                partition += 1;

                // Kafka would refuse an assignment with a broker that is down.
                let is_valid = new_replicas.len() == factor
                    && new_replicas
                        .iter()
                        .all(|broker| brokers[*broker].is_assignable);
                if assignment.is_unchangeable || !is_valid || new_replicas == assignment.replicas {
                    continue;
                }

                for (replicas, delta) in [(&assignment.replicas, -1), (&new_replicas, 1)] {
                    for (position, &broker) in replicas.iter().enumerate() {
                        topic_counts[broker] = topic_counts[broker].saturating_add_signed(delta);
                        brokers[broker].adjust_counts(delta, position == 0);
                    }
                }
                for &added_broker in new_replicas
                    .iter()
                    .filter(|broker| !assignment.replicas.contains(broker))
                {
                    let broker_bytes = &mut brokers[added_broker].received_bytes;
                    *broker_bytes = broker_bytes.saturating_add(assignment.replica_bytes);
                }
                assignment.replicas = new_replicas;
                assignment.is_changed = true;
            }
        }
        self.brokers_by_load = usable_brokers_by_load(brokers);
    }

    /// Moves each replica off the brokers being drained, to the eligible broker with the fewest
    /// replicas.
    pub(super) fn drain(&mut self) {
        let is_affected = |partition: &usize| {
            let mut replicas = self.assignments[*partition].replicas.iter();
            replicas.any(|broker| self.brokers[*broker].is_leaving)
        };
        let mut partitions = Vec::from_iter((0..self.assignments.len()).filter(is_affected));

        // Shuffle the partitions, or the first topics would all go to the emptiest broker. Then
        // place the largest partitions first, while the brokers have the most free space.
        SplitMix::new(1).shuffle(&mut partitions);
        partitions.sort_by_key(|partition| Reverse(self.assignments[*partition].replica_bytes));

        for partition in partitions {
            let original_replicas = self.assignments[partition].replicas.clone();
            let mut applied_moves = Vec::new();

            // Repeat until no move is left, because moving one replica out of a rack can allow
            // another replica to move into that rack.
            while let Some(replica_move) = self.next_drain_move(partition) {
                self.move_replica(replica_move);
                applied_moves.push(replica_move);
            }
            for replica_move in self
                .remaining_drain_moves(partition, &original_replicas)
                .unwrap_or_default()
            {
                self.move_replica(replica_move);
                applied_moves.push(replica_move);
            }

            // Undo the moves if the partition still has a replica on a broker that is down or
            // cordoned, because Kafka would refuse that assignment.
            let mut replicas = self.assignments[partition].replicas.iter();
            if replicas.any(|broker| !self.brokers[*broker].is_assignable) {
                for applied_move in applied_moves {
                    self.move_replica(applied_move.reversed());
                }
                self.assignments[partition].is_changed = false;
            }
        }
    }

    /// Finds moves for the replicas that [`Self::next_drain_move`] has left on brokers being
    /// drained. Returns `None` unless all of them can move.
    ///
    /// The rack rule is looser here. An earlier move may have improved the partition's spread over
    /// racks, and these moves may undo that, as long as the spread is no worse than in
    /// `original_replicas`.
    fn remaining_drain_moves(
        &self,
        partition: usize,
        original_replicas: &[usize],
    ) -> Option<Vec<ReplicaMove>> {
        let assignment = &self.assignments[partition];
        let is_leaving = |broker: &usize| self.brokers[*broker].is_leaving;
        if !assignment.is_changed || !assignment.replicas.iter().any(is_leaving) {
            return None;
        }

        let rack_of = |broker: &usize| self.brokers[*broker].rack;

        // Each replica goes to the rack with the fewest replicas, if possible to a broker with
        // space.
        let replicas = assignment.replicas.iter().copied();
        let mut new_replicas =
            Vec::from_iter(replicas.clone().filter(|broker| !is_leaving(broker)));
        let mut moves = Vec::new();
        for from in replicas.filter(is_leaving) {
            let usable_brokers = self.brokers_by_load.iter().map(|(_, broker)| *broker);
            let targets = usable_brokers.filter(|broker| !new_replicas.contains(broker));
            let to = targets.min_by_key(|broker| {
                let lacks_space = !self.brokers[*broker].has_space_for(assignment);
                (
                    count_in_rack_of(&self.brokers, &new_replicas, *broker),
                    lacks_space,
                )
            })?;
            new_replicas.push(to);
            moves.push(ReplicaMove::new(partition, from, to));
        }

        let rack_count =
            |replicas: &[usize]| BTreeSet::from_iter(replicas.iter().map(rack_of)).len();
        let max_replicas_per_rack = |replicas: &[usize]| {
            replicas
                .iter()
                .map(|broker| count_in_rack_of(&self.brokers, replicas, *broker))
                .max()
        };
        let is_no_worse = rack_count(&new_replicas) >= rack_count(original_replicas)
            && max_replicas_per_rack(&new_replicas) <= max_replicas_per_rack(original_replicas);
        is_no_worse.then_some(moves)
    }

    /// Finds a move of one of the partition's replicas off a broker being drained. The move must
    /// not worsen the partition's spread over racks.
    fn next_drain_move(&self, partition: usize) -> Option<ReplicaMove> {
        let assignment = &self.assignments[partition];
        if assignment.is_unchangeable {
            return None;
        }

        let replicas = &assignment.replicas;
        let mut leaving_brokers = replicas
            .iter()
            .filter(|broker| self.brokers[**broker].is_leaving);
        leaving_brokers.find_map(|&from| {
            let usable_brokers = self.brokers_by_load.iter().map(|(_, broker)| *broker);
            let targets = usable_brokers.filter(|&to| {
                !replicas.contains(&to)
                    && self.keeps_rack_spread(ReplicaMove::new(partition, from, to))
            });

            // Choose the broker with the fewest replicas that has enough disk space. If none has
            // enough, choose the broker with the most free space.
            let free_bytes =
                |to: &usize| self.brokers[*to].spare_bytes - self.brokers[*to].received_bytes;
            let target_with_space = targets
                .clone()
                .find(|to| self.brokers[*to].has_space_for(assignment));
            let to = target_with_space.or_else(|| targets.max_by_key(free_bytes))?;
            Some(ReplicaMove::new(partition, from, to))
        })
    }

    /// Moves replicas that share a rack to other racks, as long as that improves the spread of
    /// their partition. `may_move` selects the replicas, by partition and broker.
    pub(super) fn spread_over_racks(&mut self, may_move: impl Fn(usize, usize) -> bool) {
        let mut usable_brokers = self.brokers.iter().filter(|broker| broker.is_usable);
        let first_rack = usable_brokers.next().map(|broker| broker.rack);
        if usable_brokers.all(|broker| Some(broker.rack) == first_rack) {
            return;
        }

        for partition in 0..self.assignments.len() {
            while let Some(replica_move) = self.next_rack_move(partition, &may_move) {
                self.move_replica(replica_move);
            }
        }
    }

    /// Finds a move from the rack with the most of the partition's replicas to the rack with the
    /// fewest. Within these racks, it goes from the fullest to the emptiest broker.
    fn next_rack_move(
        &self,
        partition: usize,
        may_move: impl Fn(usize, usize) -> bool,
    ) -> Option<ReplicaMove> {
        let assignment = &self.assignments[partition];
        if assignment.is_unchangeable {
            return None;
        }

        let replicas = &assignment.replicas;
        let in_rack_of = |broker: usize| count_in_rack_of(&self.brokers, replicas, broker);
        let from = replicas
            .iter()
            .copied()
            .filter(|&broker| in_rack_of(broker) > 1 && may_move(partition, broker))
            .max_by_key(|&broker| (in_rack_of(broker), self.brokers[broker].replica_count))?;

        // With a difference of one, a move would only swap the two racks' counts.
        let usable_brokers = self.brokers_by_load.iter().map(|(_, broker)| *broker);
        let to = usable_brokers
            .filter(|&to| in_rack_of(to) + 2 <= in_rack_of(from) && !replicas.contains(&to))
            .filter(|&to| self.brokers[to].has_space_for(assignment))
            .min_by_key(|&to| in_rack_of(to))?;
        Some(ReplicaMove::new(partition, from, to))
    }

    /// Moves replicas from the fullest to the emptiest brokers, until no broker can give a replica
    /// to a broker that has at least two fewer.
    pub(super) fn balance(&mut self) {
        let mut movable_by_broker = vec![MovablePartitions::default(); self.brokers.len()];
        let rack_count = self
            .brokers
            .iter()
            .map(|broker| broker.rack + 1)
            .max()
            .unwrap_or(0);
        for (partition, assignment) in self.assignments.iter().enumerate() {
            if assignment.is_unchangeable {
                continue;
            }
            let replicas = &assignment.replicas;
            let uses_rack = |rack| {
                replicas
                    .iter()
                    .any(|broker| self.brokers[*broker].rack == rack)
            };
            let has_one_per_rack = replicas.len() == rack_count && (0..rack_count).all(uses_rack);
            for &broker in replicas {
                movable_by_broker[broker].partitions.push(partition);
                movable_by_broker[broker].may_change_rack |= !has_one_per_rack;
            }
        }

        let mut random = SplitMix::new(1);
        for broker_partitions in &mut movable_by_broker {
            random.shuffle(&mut broker_partitions.partitions);
        }
        while self.run_balance_pass(&mut movable_by_broker) {}
    }

    /// Repeatedly moves one replica away from the broker with the most replicas. A broker for which
    /// no move is found is skipped for the rest of the pass. Returns whether any replica has moved,
    /// in which case another pass may find more moves.
    fn run_balance_pass(&mut self, movable_by_broker: &mut [MovablePartitions]) -> bool {
        for broker_partitions in &mut *movable_by_broker {
            broker_partitions.rejected_racks.clear();
            broker_partitions.rejected_brokers.clear();
        }

        let mut donors = self.brokers_by_load.clone();
        let mut has_moved = false;
        while let Some((donor_load, from)) = donors.pop_last() {
            // A target needs at least two replicas fewer. With a difference of one, a move would
            // only swap the two brokers' counts.
            let emptier_brokers = self
                .brokers_by_load
                .iter()
                .take_while(|(load, _)| load + 2 <= donor_load);
            let mut targets = emptier_brokers.map(|(_, broker)| *broker);
            let Some(replica_move) = targets
                .find_map(|to| self.take_movable_partition(&mut movable_by_broker[from], from, to))
            else {
                continue;
            };

            let to = replica_move.to;
            movable_by_broker[to].may_change_rack |= movable_by_broker[from].may_change_rack;
            movable_by_broker[to]
                .partitions
                .push(replica_move.partition);

            // `donors` is keyed by replica count, so re-insert both brokers with their new counts.
            let is_target_a_donor = donors.remove(&(self.brokers[to].replica_count, to));
            self.move_replica(replica_move);
            donors.insert((donor_load - 1, from));
            if is_target_a_donor {
                donors.insert((self.brokers[to].replica_count, to));
            }
            has_moved = true;
        }
        has_moved
    }

    /// Finds a partition whose replica can move from the broker `from` to the broker `to`, and
    /// removes it from `movable`.
    fn take_movable_partition(
        &self,
        movable: &mut MovablePartitions,
        from: usize,
        to: usize,
    ) -> Option<ReplicaMove> {
        let target_rack = self.brokers[to].rack;
        let is_bound_to_rack = !movable.may_change_rack && target_rack != self.brokers[from].rack;
        if is_bound_to_rack
            || movable.rejected_racks.contains(&target_rack)
            || movable.rejected_brokers.contains(&to)
        {
            return None;
        }

        let partition_count = movable.partitions.len();
        let mut is_target_rack_allowed = false;
        let mut candidate_count = 0;
        let mut chosen_position = None;
        for position in
            (0..partition_count).map(|offset| (movable.cursor + offset) % partition_count)
        {
            let partition = movable.partitions[position];
            if !self.keeps_rack_spread(ReplicaMove::new(partition, from, to)) {
                continue;
            }
            is_target_rack_allowed = true;

            let assignment = &self.assignments[partition];
            if assignment.replicas.contains(&to) || !self.brokers[to].has_space_for(assignment) {
                continue;
            }
            chosen_position = Some(position);
            candidate_count += 1;
            if !assignment.is_changed || candidate_count == CHANGED_CANDIDATES_MAX {
                break;
            }
        }

        // If no partition can move, remember the target broker or its whole rack, so that this pass
        // does not repeat the search.
        let Some(position) = chosen_position else {
            if is_target_rack_allowed {
                movable.rejected_brokers.insert(to);
            } else {
                movable.rejected_racks.insert(target_rack);
            }
            return None;
        };

        movable.cursor = position;
        let partition = movable.partitions.swap_remove(position);
        Some(ReplicaMove::new(partition, from, to))
    }

    /// Evens out the preferred leaders by reordering replicas. It ends when no partition has a
    /// replica on a broker with at least two fewer preferred leaders than the broker of its first
    /// replica.
    ///
    /// The partitions that the plan reassigns anyway are reordered first. Other partitions are
    /// reordered only if `may_change_any` is set.
    pub(super) fn balance_preferred_leaders(&mut self, may_change_any: bool) {
        // First make only the swaps that also even out the preferred leaders within their topic,
        // and then any swap that helps.
        for must_help_topic in [true, false] {
            while self.swap_preferred_leaders(ReorderScope::Changed, must_help_topic) {}
            while may_change_any && self.swap_preferred_leaders(ReorderScope::All, must_help_topic)
            {
            }
        }
    }

    /// Makes one pass of [`Self::balance_preferred_leaders`] over the partitions. Returns whether
    /// it has changed a preferred leader.
    fn swap_preferred_leaders(&mut self, scope: ReorderScope, must_help_topic: bool) -> bool {
        let brokers = &mut self.brokers;
        let is_in_scope =
            |assignment: &Assignment| scope == ReorderScope::All || assignment.is_changed;
        let mut has_changed = false;

        // For each broker, the number of the current topic's partitions of which it is the
        // preferred leader.
        let mut topic_leader_counts = vec![0_usize; brokers.len()];
        for topic in self.assignments.chunk_by_mut(|_, next| !next.begins_topic) {
            if !topic.iter().any(is_in_scope) {
                continue;
            }
            for &leader in topic
                .iter()
                .filter_map(|assignment| assignment.replicas.first())
            {
                topic_leader_counts[leader] += 1;
            }

            for assignment in topic.iter_mut() {
                if assignment.is_unchangeable || !is_in_scope(assignment) {
                    continue;
                }
                let Some(&leader) = assignment.replicas.first() else {
                    continue;
                };

                let helps_topic =
                    |broker: usize| topic_leader_counts[broker] + 2 <= topic_leader_counts[leader];
                let replicas = assignment.replicas.iter().copied().enumerate();
                let candidates = replicas.filter(|&(_, broker)| {
                    brokers[broker].is_usable && (!must_help_topic || helps_topic(broker))
                });
                if let Some((position, new_leader)) =
                    candidates.min_by_key(|&(_, broker)| brokers[broker].leader_count)
                    && brokers[leader].is_usable
                    && brokers[new_leader].leader_count + 2 <= brokers[leader].leader_count
                {
                    assignment.replicas.swap(0, position);
                    assignment.is_changed = true;
                    brokers[leader].leader_count -= 1;
                    brokers[new_leader].leader_count += 1;
                    topic_leader_counts[leader] -= 1;
                    topic_leader_counts[new_leader] += 1;
                    has_changed = true;
                }
            }

            // Reset the counts for the next topic. Only the preferred leaders of this topic have a
            // count above 0.
            for &leader in topic
                .iter()
                .filter_map(|assignment| assignment.replicas.first())
            {
                topic_leader_counts[leader] = 0;
            }
        }
        has_changed
    }
}

/// The number of `replicas` that are in the rack of `broker`.
fn count_in_rack_of(brokers: &[PlannedBroker], replicas: &[usize], broker: usize) -> usize {
    let shares_rack = |other: &&usize| brokers[**other].rack == brokers[broker].rack;
    replicas.iter().filter(shares_rack).count()
}

/// Builds the value of [`Placement::brokers_by_load`].
fn usable_brokers_by_load(brokers: &[PlannedBroker]) -> BTreeSet<(usize, usize)> {
    let usable = brokers
        .iter()
        .enumerate()
        .filter(|(_, broker)| broker.is_usable);
    usable
        .map(|(index, broker)| (broker.replica_count, index))
        .collect()
}

/// Returns the replicas of `assignment` after dropping or adding some to reach the replication
/// factor `factor`. The result has fewer replicas if too few brokers are usable. `topic_counts` has
/// the topic's replica count on each broker.
fn resized_replicas(
    assignment: &Assignment,
    factor: usize,
    brokers: &[PlannedBroker],
    topic_counts: &[usize],
    keep_priority: impl Fn(i32) -> u8,
) -> SmallVec<usize, 4> {
    let load_of = |broker: usize| (topic_counts[broker], brokers[broker].replica_count);
    let mut replicas = assignment.replicas.clone();

    // Drop the replica with the lowest priority. Break ties by the rack with most of the
    // partition's replicas, and then by the most loaded broker.
    while replicas.len() > factor {
        let dropped_broker = replicas.iter().copied().min_by_key(|&broker| {
            let rack_and_broker_load = (
                count_in_rack_of(brokers, &replicas, broker),
                load_of(broker),
            );
            (
                keep_priority(brokers[broker].id),
                Reverse(rack_and_broker_load),
            )
        });
        replicas.retain(|broker| Some(*broker) != dropped_broker);
    }

    // Add a replica in the rack with the fewest of the partition's replicas. Within that rack,
    // prefer a broker with enough disk space, and then the least loaded broker.
    while replicas.len() < factor {
        let targets = (0..brokers.len())
            .filter(|broker| brokers[*broker].is_usable && !replicas.contains(broker));
        let best_target = targets.min_by_key(|&broker| {
            let lacks_space = !brokers[broker].has_space_for(assignment);
            (
                count_in_rack_of(brokers, &replicas, broker),
                lacks_space,
                load_of(broker),
            )
        });
        let Some(added_broker) = best_target else {
            break;
        };
        replicas.push(added_broker);
    }
    replicas
}
