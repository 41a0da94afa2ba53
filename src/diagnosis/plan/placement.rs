//! The algorithms that change replica assignments: drain brokers, balance them, change the
//! replication factor, and even out the preferred leaders.
//!
//! In this module, a broker is an index into [`Placement::brokers`], and a partition is an index
//! into [`Placement::assignments`].

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kraftd_core::types::SplitMix;
use smallvec::SmallVec;

/// The search for a partition to move prefers one that the plan has not changed yet. After this
/// many changed candidates, it takes the last of them.
const CHANGED_CANDIDATES_MAX: usize = 32;

/// A broker, with the load that the plan has given it so far.
#[derive(Clone)]
pub(super) struct PlannedBroker {
    pub(super) id: i32,
    /// A number for the broker's rack. All brokers without a rack have the same number.
    pub(super) rack: usize,
    /// Whether the plan drains this broker.
    pub(super) is_leaving: bool,
    /// Whether a reassignment may name this broker: it is active and not cordoned.
    pub(super) is_assignable: bool,
    /// Whether the broker may get more replicas and leaders: it is assignable and not leaving.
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

    /// Counts one replica more if `delta` is 1, or one fewer if it is -1.
    fn adjust_counts(&mut self, delta: isize, is_preferred_leader: bool) {
        self.replica_count = self.replica_count.saturating_add_signed(delta);
        self.leader_count = self
            .leader_count
            .saturating_add_signed(delta * isize::from(is_preferred_leader));
    }

    /// Whether the broker takes no part in the plan: no reassignment may name it, and it is not
    /// being drained.
    pub(super) const fn is_excluded(&self) -> bool {
        !self.is_assignable && !self.is_leaving
    }
}

/// The replica assignment of one partition, as far as the plan has changed it.
pub(super) struct Assignment {
    pub(super) replicas: SmallVec<[usize; 4]>,
    /// The size of one replica of the partition, or 0 if it is unknown.
    pub(super) replica_bytes: i64,
    /// The brokers that have the partition's messages before the plan. Empty if its size is
    /// unknown.
    pub(super) brokers_with_data: SmallVec<[usize; 4]>,
    /// Whether this is the first partition of its topic. The others follow it directly.
    pub(super) begins_topic: bool,
    /// Whether the plan must leave the partition alone. Its replicas still count as load.
    pub(super) is_fixed: bool,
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
    pub(super) const fn reversed(self) -> Self {
        Self {
            partition: self.partition,
            from: self.to,
            to: self.from,
        }
    }
}

/// The assignments of all partitions in a plan, and the resulting load of each broker.
pub(super) struct Placement {
    pub(super) assignments: Vec<Assignment>,
    pub(super) brokers: Vec<PlannedBroker>,
    /// The usable brokers as pairs of replica count and broker, so the emptiest one comes first.
    by_load: BTreeSet<(usize, usize)>,
}

/// The partitions of which one broker can give its replica away during a balance.
#[derive(Clone, Default)]
struct MovablePartitions {
    /// The partitions are shuffled, so that a new broker gets a part of each topic, and not all of
    /// the first topics.
    partitions: Vec<usize>,
    /// The position in `partitions` at which the next search starts.
    cursor: usize,
    /// Whether a move to another rack is worth a search. It is not while each of the partitions has
    /// exactly one replica in each rack.
    may_change_rack: bool,
    /// The racks to which, in this pass, none of the partitions can move.
    rejected_racks: BTreeSet<usize>,
    /// The brokers to which, in this pass, none of the partitions can move.
    rejected_brokers: BTreeSet<usize>,
}

/// The partitions that may get another preferred leader.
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
                brokers[broker].replica_count += 1;
                brokers[broker].leader_count += usize::from(position == 0);
            }
        }

        let by_load = usable_by_load(&brokers);
        Self {
            assignments,
            brokers,
            by_load,
        }
    }

    /// Whether the move leaves the partition spread over racks at least as well as before: the new
    /// rack has no more of the other replicas than the old rack.
    pub(super) fn keeps_rack_spread(
        &self,
        ReplicaMove {
            partition,
            from,
            to,
        }: ReplicaMove,
    ) -> bool {
        let replicas = self.assignments[partition].replicas.iter();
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
    pub(super) fn move_replica(
        &mut self,
        ReplicaMove {
            partition,
            from,
            to,
        }: ReplicaMove,
    ) {
        let assignment = &mut self.assignments[partition];
        let is_preferred_leader = assignment.replicas.first() == Some(&from);
        for replica in &mut assignment.replicas {
            if *replica == from {
                *replica = to;
            }
        }
        assignment.is_changed = true;

        for (index, delta) in [(from, -1), (to, 1)] {
            let broker = &mut self.brokers[index];
            let was_listed = self.by_load.remove(&(broker.replica_count, index));
            broker.adjust_counts(delta, is_preferred_leader);
            if was_listed {
                self.by_load.insert((broker.replica_count, index));
            }

            // An old replica stays on disk until its copy is complete, so moving it frees no space.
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
            // The replicas of this topic on each broker.
            let mut topic_counts = vec![0_usize; brokers.len()];
            for &broker in topic.iter().flat_map(|assignment| &assignment.replicas) {
                topic_counts[broker] += 1;
            }

            for assignment in topic {
                let priority = |id| keep_priority(partition, id);
                let resized =
                    resized_replicas(assignment, factor, brokers, &topic_counts, priority);
                partition += 1;

                // Kafka would refuse an assignment with a broker that is down.
                let is_valid = resized.len() == factor
                    && resized.iter().all(|broker| brokers[*broker].is_assignable);
                if assignment.is_fixed || !is_valid || resized == assignment.replicas {
                    continue;
                }

                for (replicas, delta) in [(&assignment.replicas, -1), (&resized, 1)] {
                    for (position, &broker) in replicas.iter().enumerate() {
                        topic_counts[broker] = topic_counts[broker].saturating_add_signed(delta);
                        brokers[broker].adjust_counts(delta, position == 0);
                    }
                }
                for &added in resized
                    .iter()
                    .filter(|broker| !assignment.replicas.contains(broker))
                {
                    let received = &mut brokers[added].received_bytes;
                    *received = received.saturating_add(assignment.replica_bytes);
                }
                assignment.replicas = resized;
                assignment.is_changed = true;
            }
        }
        self.by_load = usable_by_load(brokers);
    }

    /// Moves each replica on a leaving broker to the possible target with the fewest replicas.
    pub(super) fn drain(&mut self) {
        let is_affected = |partition: &usize| {
            let mut replicas = self.assignments[*partition].replicas.iter();
            replicas.any(|broker| self.brokers[*broker].is_leaving)
        };
        let mut partitions = Vec::from_iter((0..self.assignments.len()).filter(is_affected));

        // Without the shuffle, the first topics would all go to the emptiest broker. The largest
        // partitions go first, while there is most space.
        SplitMix::new(1).shuffle(&mut partitions);
        partitions.sort_by_key(|partition| Reverse(self.assignments[*partition].replica_bytes));

        for partition in partitions {
            let original = self.assignments[partition].replicas.clone();
            let mut applied = Vec::new();

            // One move can free a rack for another.
            while let Some(next) = self.next_drain_move(partition) {
                self.move_replica(next);
                applied.push(next);
            }
            for next in self
                .remaining_drain_moves(partition, &original)
                .unwrap_or_default()
            {
                self.move_replica(next);
                applied.push(next);
            }

            // Kafka would refuse an assignment that still has a broker that is down or cordoned.
            let mut replicas = self.assignments[partition].replicas.iter();
            if replicas.any(|broker| !self.brokers[*broker].is_assignable) {
                for applied_move in applied {
                    self.move_replica(applied_move.reversed());
                }
                self.assignments[partition].is_changed = false;
            }
        }
    }

    /// The moves for the leaving replicas that [`Self::next_drain_move`] cannot place, if there are
    /// such moves.
    ///
    /// An earlier move may have improved the spread over racks. These moves may give up that gain,
    /// as long as the result is no worse than the `original` assignment.
    fn remaining_drain_moves(
        &self,
        partition: usize,
        original: &[usize],
    ) -> Option<Vec<ReplicaMove>> {
        let assignment = &self.assignments[partition];
        let is_leaving = |broker: &usize| self.brokers[*broker].is_leaving;
        if !assignment.is_changed || !assignment.replicas.iter().any(is_leaving) {
            return None;
        }

        let rack_of = |broker: &usize| self.brokers[*broker].rack;
        let count_in_rack_of = |replicas: &[usize], broker: &usize| {
            replicas
                .iter()
                .filter(|other| rack_of(other) == rack_of(broker))
                .count()
        };

        // Each replica goes to the rack with the fewest replicas, if possible to a broker with
        // space.
        let replicas = assignment.replicas.iter().copied();
        let mut drained = Vec::from_iter(replicas.clone().filter(|broker| !is_leaving(broker)));
        let mut moves = Vec::new();
        for from in replicas.filter(is_leaving) {
            let usable = self.by_load.iter().map(|(_, broker)| *broker);
            let targets = usable.filter(|broker| !drained.contains(broker));
            let to = targets.min_by_key(|broker| {
                let lacks_space = !self.brokers[*broker].has_space_for(assignment);
                (count_in_rack_of(&drained, broker), lacks_space)
            })?;
            drained.push(to);
            moves.push(ReplicaMove {
                partition,
                from,
                to,
            });
        }

        let rack_count =
            |replicas: &[usize]| BTreeSet::from_iter(replicas.iter().map(rack_of)).len();
        let most_in_one_rack = |replicas: &[usize]| {
            replicas
                .iter()
                .map(|broker| count_in_rack_of(replicas, broker))
                .max()
        };
        let is_no_worse = rack_count(&drained) >= rack_count(original)
            && most_in_one_rack(&drained) <= most_in_one_rack(original);
        is_no_worse.then_some(moves)
    }

    /// A move of one replica of the partition off a leaving broker that keeps the spread over
    /// racks.
    fn next_drain_move(&self, partition: usize) -> Option<ReplicaMove> {
        let assignment = &self.assignments[partition];
        if assignment.is_fixed {
            return None;
        }

        let replicas = &assignment.replicas;
        let mut leaving = replicas
            .iter()
            .filter(|broker| self.brokers[**broker].is_leaving);
        leaving.find_map(|&from| {
            let usable = self.by_load.iter().map(|(_, broker)| *broker);
            let targets = usable.filter(|&to| {
                !replicas.contains(&to)
                    && self.keeps_rack_spread(ReplicaMove {
                        partition,
                        from,
                        to,
                    })
            });

            // If no target has enough space, the one that lacks least gets the replica.
            let free_bytes =
                |to: &usize| self.brokers[*to].spare_bytes - self.brokers[*to].received_bytes;
            let emptiest_with_space = targets
                .clone()
                .find(|to| self.brokers[*to].has_space_for(assignment));
            let to = emptiest_with_space.or_else(|| targets.max_by_key(free_bytes))?;
            Some(ReplicaMove {
                partition,
                from,
                to,
            })
        })
    }

    /// Moves replicas from the fullest to the emptiest brokers, until no broker can give a replica
    /// to a broker that has at least two fewer.
    pub(super) fn balance(&mut self) {
        let mut movable = vec![MovablePartitions::default(); self.brokers.len()];
        let rack_count = self
            .brokers
            .iter()
            .map(|broker| broker.rack + 1)
            .max()
            .unwrap_or(0);
        for (partition, assignment) in self.assignments.iter().enumerate() {
            if assignment.is_fixed {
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
                movable[broker].partitions.push(partition);
                movable[broker].may_change_rack |= !has_one_per_rack;
            }
        }

        let mut random = SplitMix::new(1);
        for of_broker in &mut movable {
            random.shuffle(&mut of_broker.partitions);
        }
        while self.run_balance_pass(&mut movable) {}
    }

    /// Lets the fullest broker give one replica away, again and again, until each broker has once
    /// found no move. Returns whether a replica has moved, which can make further moves possible.
    fn run_balance_pass(&mut self, movable: &mut [MovablePartitions]) -> bool {
        for of_broker in &mut *movable {
            of_broker.rejected_racks.clear();
            of_broker.rejected_brokers.clear();
        }

        let mut donors = self.by_load.clone();
        let mut has_moved = false;
        while let Some((donor_load, from)) = donors.pop_last() {
            // With a difference of one, a move would only swap the two loads.
            let emptier = self
                .by_load
                .iter()
                .take_while(|(load, _)| load + 2 <= donor_load);
            let mut targets = emptier.map(|(_, broker)| *broker);
            let Some(next) = targets.find_map(|to| self.take_movable(&mut movable[from], from, to))
            else {
                continue;
            };

            let to = next.to;
            movable[to].may_change_rack |= movable[from].may_change_rack;
            movable[to].partitions.push(next.partition);

            // The donors are sorted by load, so both brokers need a new entry.
            let is_target_a_donor = donors.remove(&(self.brokers[to].replica_count, to));
            self.move_replica(next);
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
    fn take_movable(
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

        let size = movable.partitions.len();
        let mut is_rack_possible = false;
        let mut candidate_count = 0;
        let mut chosen = None;
        for position in (0..size).map(|step| (movable.cursor + step) % size) {
            let partition = movable.partitions[position];
            if !self.keeps_rack_spread(ReplicaMove {
                partition,
                from,
                to,
            }) {
                continue;
            }
            is_rack_possible = true;

            let assignment = &self.assignments[partition];
            if assignment.replicas.contains(&to) || !self.brokers[to].has_space_for(assignment) {
                continue;
            }
            chosen = Some(position);
            candidate_count += 1;
            if !assignment.is_changed || candidate_count == CHANGED_CANDIDATES_MAX {
                break;
            }
        }

        // Remember a failure, so that this pass does not search all partitions for it again.
        let Some(position) = chosen else {
            if is_rack_possible {
                movable.rejected_brokers.insert(to);
            } else {
                movable.rejected_racks.insert(target_rack);
            }
            return None;
        };

        movable.cursor = position;
        let partition = movable.partitions.swap_remove(position);
        Some(ReplicaMove {
            partition,
            from,
            to,
        })
    }

    /// Evens out the preferred leaders by reordering replicas. It ends when no partition has a
    /// replica on a broker with at least two fewer preferred leaders than the broker of its first
    /// replica.
    ///
    /// The partitions that the plan changes anyway come first. The others are reordered only with
    /// `may_change_any`.
    pub(super) fn even_leaders(&mut self, may_change_any: bool) {
        // The swaps that also even out the leaders of their own topic come first.
        for must_help_topic in [true, false] {
            while self.swap_preferred_leaders(ReorderScope::Changed, must_help_topic) {}
            while may_change_any && self.swap_preferred_leaders(ReorderScope::All, must_help_topic)
            {
            }
        }
    }

    /// Makes one pass of [`Self::even_leaders`] over the partitions. Returns whether it has changed
    /// one.
    fn swap_preferred_leaders(&mut self, scope: ReorderScope, must_help_topic: bool) -> bool {
        let brokers = &mut self.brokers;
        let is_in_scope =
            |assignment: &Assignment| scope == ReorderScope::All || assignment.is_changed;
        let mut has_changed = false;

        // The preferred leaders of the current topic on each broker.
        let mut topic_leaders = vec![0_usize; brokers.len()];
        for topic in self.assignments.chunk_by_mut(|_, next| !next.begins_topic) {
            if !topic.iter().any(is_in_scope) {
                continue;
            }
            for &leader in topic
                .iter()
                .filter_map(|assignment| assignment.replicas.first())
            {
                topic_leaders[leader] += 1;
            }

            for assignment in topic.iter_mut() {
                if assignment.is_fixed || !is_in_scope(assignment) {
                    continue;
                }
                let Some(&leader) = assignment.replicas.first() else {
                    continue;
                };

                let helps_topic =
                    |broker: usize| topic_leaders[broker] + 2 <= topic_leaders[leader];
                let replicas = assignment.replicas.iter().copied().enumerate();
                let candidates = replicas.filter(|&(_, broker)| {
                    brokers[broker].is_usable && (!must_help_topic || helps_topic(broker))
                });
                if let Some((position, best)) =
                    candidates.min_by_key(|&(_, broker)| brokers[broker].leader_count)
                    && brokers[leader].is_usable
                    && brokers[best].leader_count + 2 <= brokers[leader].leader_count
                {
                    assignment.replicas.swap(0, position);
                    assignment.is_changed = true;
                    brokers[leader].leader_count -= 1;
                    brokers[best].leader_count += 1;
                    topic_leaders[leader] -= 1;
                    topic_leaders[best] += 1;
                    has_changed = true;
                }
            }

            // Only the leaders of this topic have a count, so only those need a reset.
            for &leader in topic
                .iter()
                .filter_map(|assignment| assignment.replicas.first())
            {
                topic_leaders[leader] = 0;
            }
        }
        has_changed
    }
}

/// Builds the value of [`Placement::by_load`].
fn usable_by_load(brokers: &[PlannedBroker]) -> BTreeSet<(usize, usize)> {
    let usable = brokers
        .iter()
        .enumerate()
        .filter(|(_, broker)| broker.is_usable);
    usable
        .map(|(index, broker)| (broker.replica_count, index))
        .collect()
}

/// The replicas of `assignment` after dropping or adding some to reach `factor`. The result is
/// shorter if too few brokers are usable. `topic_counts` has the topic's replicas on each broker.
fn resized_replicas(
    assignment: &Assignment,
    factor: usize,
    brokers: &[PlannedBroker],
    topic_counts: &[usize],
    keep_priority: impl Fn(i32) -> u8,
) -> SmallVec<[usize; 4]> {
    let count_in_rack_of = |replicas: &[usize], broker: usize| {
        let rack = brokers[broker].rack;
        replicas
            .iter()
            .filter(|other| brokers[**other].rack == rack)
            .count()
    };
    let load_of = |broker: usize| (topic_counts[broker], brokers[broker].replica_count);
    let mut replicas = assignment.replicas.clone();

    // Among replicas of equal priority, drop the one in the fullest rack, then on the fullest
    // broker.
    while replicas.len() > factor {
        let dropped = replicas.iter().copied().min_by_key(|&broker| {
            let crowding = (count_in_rack_of(&replicas, broker), load_of(broker));
            (keep_priority(brokers[broker].id), Reverse(crowding))
        });
        replicas.retain(|broker| Some(*broker) != dropped);
    }

    // A new replica goes to the emptiest rack, then to a broker with space, then to the emptiest
    // one.
    while replicas.len() < factor {
        let targets = (0..brokers.len())
            .filter(|broker| brokers[*broker].is_usable && !replicas.contains(broker));
        let best = targets.min_by_key(|&broker| {
            let lacks_space = !brokers[broker].has_space_for(assignment);
            (
                count_in_rack_of(&replicas, broker),
                lacks_space,
                load_of(broker),
            )
        });
        let Some(added) = best else {
            break;
        };
        replicas.push(added);
    }
    replicas
}
