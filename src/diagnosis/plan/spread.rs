//! Spreads the replicas of each topic evenly over the brokers. Equal replica totals per broker are
//! not enough, because topics differ in their traffic. This step makes the plan copy more replicas
//! only if that evens out the brokers' totals.
//!
//! The measure of unevenness is the sum of the squares of each topic's replica count on each
//! broker. Two searches lower it:
//!
//! 1. *Exchanges.* Two brokers swap one replica each. The first replica is a *copy*: a replica
//!    that the plan puts on a new broker. The second is either a copy too, or it is copied
//!    instead of the first, which then stays on its original broker.
//! 2. *Cycles.* Longer chains of moves are the negative cycles of a minimum-cost flow. A
//!    plan without such a cycle is optimal. This search is slow, so it runs only for small plans.
//!
//! Brokers and partitions are indexes into the lists of a [`Placement`].

use std::iter::successors;

use kraftd_core::types::SplitMix;
use smallvec::SmallVec;

use super::placement::{Placement, ReplicaMove};

/// About this many exchanges are tried in one round.
const TRIES_PER_ROUND: usize = 2_000_000;
/// No further round of exchanges starts after this many tries in total, even if a large plan is not
/// optimal yet.
const TRIES_MAX: usize = 3 * TRIES_PER_ROUND;
/// A plan with more partitions than this gets only one round of exchanges. Its rounds are slow,
/// because most tries miss the CPU cache.
const SINGLE_ROUND_PARTITION_THRESHOLD: usize = 300_000;

/// The search for cycles visits at most this many edges of its graph.
const EDGE_VISITS_MAX: usize = 40_000_000;
/// The search for cycles starts only if it can afford this many passes over all edges.
const CYCLE_SEARCH_PASSES_MIN: usize = 40;
/// The weight of uneven replica totals of the brokers, in the cost that the search for cycles
/// minimizes. It outweighs all other costs.
const BROKER_TOTAL_COST: i64 = 1 << 36;
/// The cost of copying one replica to a new broker. It outweighs the cost of an unevenly spread
/// topic, whose weight is 1.
const COPY_COST: i64 = 1 << 24;

/// Returns the brokers that have a partition's replicas before the plan.
pub(super) type OriginalReplicas<'a> = &'a dyn Fn(usize) -> SmallVec<usize, 4>;

/// Spreads each topic evenly over the brokers, in a placement that already reaches the plan's goal.
///
/// With `is_balance`, any replica may move. Otherwise only the replicas that the plan already puts
/// on a new broker get another target. Such a replica may then also go to a broker with fewer
/// replicas, without another replica moving in return.
pub(super) fn spread_topics_evenly(
    placement: &mut Placement,
    original_replicas: OriginalReplicas<'_>,
    is_balance: bool,
) {
    if !placement
        .assignments
        .iter()
        .any(|assignment| assignment.is_changed)
    {
        return;
    }
    let mut search = SpreadSearch::new(placement, original_replicas, is_balance);

    let is_huge = search.topic_of_partition.len() > SINGLE_ROUND_PARTITION_THRESHOLD;
    while search.try_count < TRIES_MAX {
        let has_improved = search.run_exchange_round();
        if !has_improved || is_huge {
            break;
        }
    }

    // Estimate the cost of the search for cycles. Its graph has an edge from each replica to each
    // broker.
    let assignments = search.placement.assignments.iter();
    let replica_count: usize = assignments
        .map(|assignment| assignment.replicas.len())
        .sum();
    let edge_count = replica_count * search.placement.brokers.len();
    let mut passes_left = EDGE_VISITS_MAX / edge_count.max(1);
    if passes_left < CYCLE_SEARCH_PASSES_MIN {
        return;
    }
    while let Some(moves) = search.find_improving_cycle(&mut passes_left) {
        if !search.apply_all_or_none(&moves) {
            break;
        }
    }
}

/// Whether a replica is on its broker before the plan (`Original`), or the plan copies it there
/// (`Copy`).
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReplicaKind {
    Original,
    Copy,
}

/// The partitions whose replica on one broker may be swapped with a replica on another broker. A
/// partition is not removed when its replica moves away, so check that the replica is still there.
#[derive(Clone, Default)]
struct ExchangeableReplicas {
    originals: Vec<u32>,
    copies: Vec<u32>,
}

impl ExchangeableReplicas {
    fn of_kind(&self, kind: ReplicaKind) -> &[u32] {
        match kind {
            ReplicaKind::Original => &self.originals,
            ReplicaKind::Copy => &self.copies,
        }
    }
}

/// The state of the Bellman-Ford algorithm, which finds a cycle with a negative cost.
struct BellmanFord {
    /// The cost of the cheapest known path to each vertex.
    costs: Vec<i64>,
    /// The last edge of that path, for each vertex.
    last_edges: Vec<Option<Edge>>,
    /// Whether the current pass has found a cheaper path.
    has_changed: bool,
}

/// An edge of the graph. It is stored at its target vertex, so it names only its source.
#[derive(Clone, Copy)]
struct Edge {
    source: usize,
    /// The replica move that this edge represents. `None` for an edge that only carries the cost of
    /// a changed replica count.
    replica_move: Option<ReplicaMove>,
}

impl BellmanFord {
    /// Takes the edge from `source` to `target` if it gives a cheaper path to `target`.
    fn relax(
        &mut self,
        source: usize,
        target: usize,
        cost: i64,
        replica_move: Option<ReplicaMove>,
    ) {
        if self.costs[source] + cost < self.costs[target] {
            self.costs[target] = self.costs[source] + cost;
            self.last_edges[target] = Some(Edge {
                source,
                replica_move,
            });
            self.has_changed = true;
        }
    }

    /// Relaxes the two edges that add a replica to a `count`, and remove one from it. A count n
    /// costs n squared times `weight`, so adding costs 1 + 2n, and removing 1 - 2n, times `weight`.
    fn relax_count(&mut self, part: usize, whole: usize, count: i64, weight: i64) {
        self.relax(part, whole, weight * (1 + 2 * count), None);
        self.relax(whole, part, weight * (1 - 2 * count), None);
    }

    /// Looks for a cycle in `last_edges`, and returns the replica moves along it. Such a cycle has
    /// a negative cost, so its moves improve the plan.
    fn moves_of_cycle(&self) -> Option<Vec<ReplicaMove>> {
        const UNVISITED: usize = usize::MAX;
        let predecessor = |vertex: &usize| self.last_edges[*vertex].map(|edge| edge.source);

        // Follow the predecessors from each vertex, and mark each vertex passed with the start of
        // that walk.
        let mut walk_start_by_vertex = vec![UNVISITED; self.last_edges.len()];
        let cycle_vertex = (0..walk_start_by_vertex.len()).find_map(|start| {
            let mut vertex = start;
            while walk_start_by_vertex[vertex] == UNVISITED {
                walk_start_by_vertex[vertex] = start;
                vertex = predecessor(&vertex)?;
            }
            // The walk has reached a marked vertex. That is a cycle only if this same walk has
            // marked it.
            (walk_start_by_vertex[vertex] == start).then_some(vertex)
        })?;

        let other_vertices = successors(predecessor(&cycle_vertex), predecessor)
            .take_while(|vertex| *vertex != cycle_vertex);
        let cycle = other_vertices.chain([cycle_vertex]);
        Some(
            cycle
                .filter_map(|vertex| self.last_edges[vertex]?.replica_move)
                .collect(),
        )
    }
}

/// The search for moves that spread the topics more evenly.
struct SpreadSearch<'a> {
    placement: &'a mut Placement,
    original_replicas: OriginalReplicas<'a>,
    /// Whether the plan's goal is to balance the brokers, which allows any replica to move.
    is_balance: bool,
    /// For each partition, the index of its topic in `topic_counts`.
    topic_of_partition: Vec<u32>,
    /// For each topic, pairs of a broker and the topic's replica count on it, sorted by broker.
    replica_counts_by_topic: Vec<Vec<(u32, i32)>>,
    /// For each broker, the replicas that it may swap with another broker.
    exchangeable_by_broker: Vec<ExchangeableReplicas>,
    random: SplitMix,
    /// The number of moves and exchanges that all rounds have tried so far.
    try_count: usize,
}

impl<'a> SpreadSearch<'a> {
    fn new(
        placement: &'a mut Placement,
        original_replicas: OriginalReplicas<'a>,
        is_balance: bool,
    ) -> Self {
        let mut topic_of_partition = Vec::new();
        let mut topic_counts = Vec::new();
        let mut exchangeable = vec![ExchangeableReplicas::default(); placement.brokers.len()];

        for topic in placement.assignments.chunk_by(|_, next| !next.begins_topic) {
            // Collect the broker of each of the topic's replicas, in order to count the replicas
            // per broker.
            let mut replica_brokers = Vec::new();
            for assignment in topic {
                let partition = topic_of_partition.len();
                let original_brokers = assignment.is_changed.then(|| original_replicas(partition));
                for &broker in &assignment.replicas {
                    let is_copy = original_brokers
                        .as_ref()
                        .is_some_and(|replicas| !replicas.contains(&broker));
                    if is_copy {
                        exchangeable[broker].copies.push(partition as u32);
                    } else if is_balance && !assignment.is_unchangeable {
                        exchangeable[broker].originals.push(partition as u32);
                    }
                    replica_brokers.push(broker as u32);
                }
                topic_of_partition.push(topic_counts.len() as u32);
            }

            replica_brokers.sort_unstable();
            let groups_by_broker = replica_brokers.chunk_by(|broker, next| broker == next);
            topic_counts.push(
                groups_by_broker
                    .map(|group| (group[0], group.len() as i32))
                    .collect(),
            );
        }

        let mut random = SplitMix::new(1);
        for broker_replicas in &mut exchangeable {
            random.shuffle(&mut broker_replicas.originals);
            random.shuffle(&mut broker_replicas.copies);
        }
        Self {
            placement,
            original_replicas,
            is_balance,
            topic_of_partition,
            replica_counts_by_topic: topic_counts,
            exchangeable_by_broker: exchangeable,
            random,
            try_count: 0,
        }
    }

    fn topic_of(&self, partition: usize) -> usize {
        self.topic_of_partition[partition] as usize
    }

    /// The number of replicas that the topic has on the broker.
    fn replica_count(&self, topic: usize, broker: usize) -> i32 {
        let counts = &self.replica_counts_by_topic[topic];
        let position = counts.binary_search_by_key(&(broker as u32), |(broker, _)| *broker);
        position.map_or(0, |position| counts[position].1)
    }

    /// How much a move evens out its topic: half of the decrease in the sum of the squares of the
    /// topic's replica counts per broker. It is negative if the move makes the topic less even.
    fn evenness_gain(&self, replica_move: ReplicaMove) -> i32 {
        let ReplicaMove { from, to, .. } = replica_move;
        let topic = self.topic_of(replica_move.partition);
        self.replica_count(topic, from) - self.replica_count(topic, to) - 1
    }

    fn is_possible(&self, replica_move: ReplicaMove) -> bool {
        let assignment = &self.placement.assignments[replica_move.partition];
        let target = &self.placement.brokers[replica_move.to];
        target.is_usable
            && target.has_space_for(assignment)
            && !assignment.replicas.contains(&replica_move.to)
            && assignment.replicas.contains(&replica_move.from)
            && self.placement.keeps_rack_spread(replica_move)
    }

    /// Applies a move to the placement, and updates `topic_counts` and `exchangeable` to match.
    fn apply(&mut self, replica_move: ReplicaMove) {
        let ReplicaMove {
            partition,
            from,
            to,
        } = replica_move;
        self.placement.move_replica(replica_move);

        let topic = self.topic_of(partition);
        let counts = &mut self.replica_counts_by_topic[topic];
        for (broker, delta) in [(from as u32, -1), (to as u32, 1)] {
            match counts.binary_search_by_key(&broker, |(broker, _)| *broker) {
                Ok(position) => counts[position].1 += delta,
                Err(position) => counts.insert(position, (broker, delta)),
            }
        }

        let exchangeable = &mut self.exchangeable_by_broker[to];
        if (self.original_replicas)(partition).contains(&to) {
            exchangeable.originals.push(partition as u32);
        } else {
            exchangeable.copies.push(partition as u32);
        }
    }

    /// Finds a cycle of moves that together improve the plan. Each pass over the graph's edges
    /// decrements `passes_left`. Returns `None` if the plan is optimal, or if `passes_left` runs
    /// out.
    fn find_improving_cycle(&self, passes_left: &mut usize) -> Option<Vec<ReplicaMove>> {
        // The graph has a vertex for each topic on each broker, one for each broker, and one for
        // the whole cluster.
        let broker_count = self.placement.brokers.len();
        let topic_count = self.replica_counts_by_topic.len();
        let topic_vertex = |topic: usize, broker: usize| topic * broker_count + broker;
        let broker_vertex = |broker: usize| topic_count * broker_count + broker;
        let cluster_vertex = (topic_count + 1) * broker_count;
        let mut paths = BellmanFord {
            costs: vec![0; cluster_vertex + 1],
            last_edges: vec![None; cluster_vertex + 1],
            has_changed: true,
        };

        while paths.has_changed {
            paths.has_changed = false;
            *passes_left = passes_left.checked_sub(1)?;

            // Relax the edges that add or remove one replica of a broker or topic.
            for (broker, planned_broker) in self.placement.brokers.iter().enumerate() {
                let vertex = broker_vertex(broker);
                let total = planned_broker.replica_count as i64;
                paths.relax_count(vertex, cluster_vertex, total, BROKER_TOTAL_COST);

                for topic in 0..topic_count {
                    let count = i64::from(self.replica_count(topic, broker));
                    paths.relax_count(topic_vertex(topic, broker), vertex, count, 1);
                }
            }

            // Relax the edges that move a replica to another broker. Moving it back to a broker
            // that had it before the plan has a negative cost, because no data needs copying.
            for (partition, assignment) in self.placement.assignments.iter().enumerate() {
                if assignment.is_unchangeable {
                    continue;
                }
                let original_brokers = (self.original_replicas)(partition);
                let topic = self.topic_of(partition);
                let copy_cost =
                    |broker: usize| COPY_COST * i64::from(!original_brokers.contains(&broker));
                let may_move =
                    |broker: &&usize| self.is_balance || !original_brokers.contains(broker);
                for &from in assignment.replicas.iter().filter(may_move) {
                    for to in 0..broker_count {
                        let replica_move = ReplicaMove::new(partition, from, to);
                        if self.is_possible(replica_move) {
                            let cost = copy_cost(to) - copy_cost(from);
                            let source = topic_vertex(topic, from);
                            paths.relax(source, topic_vertex(topic, to), cost, Some(replica_move));
                        }
                    }
                }
            }

            if let Some(moves) = paths.moves_of_cycle() {
                return Some(moves);
            }
        }
        None
    }

    /// Applies all moves and returns `true`, or applies none and returns `false`. Moves that are
    /// each allowed can conflict: for example, two moves of one partition can together worsen its
    /// spread over racks.
    fn apply_all_or_none(&mut self, moves: &[ReplicaMove]) -> bool {
        let Some((&first_move, other_moves)) = moves.split_first() else {
            return true;
        };
        if !self.is_possible(first_move) {
            return false;
        }

        self.apply(first_move);
        let is_rest_applied = self.apply_all_or_none(other_moves);
        if !is_rest_applied {
            self.apply(first_move.reversed());
        }
        is_rest_applied
    }

    /// Tries to find a better broker for each replica that the plan puts on a new broker. Returns
    /// whether that has improved the plan.
    fn run_exchange_round(&mut self) -> bool {
        let mut copies = Vec::new();
        for (broker, broker_replicas) in self.exchangeable_by_broker.iter().enumerate() {
            copies.extend(
                broker_replicas
                    .copies
                    .iter()
                    .map(|partition| (*partition as usize, broker)),
            );
        }

        let tries_per_copy = 2 + TRIES_PER_ROUND / copies.len().max(1);
        let mut has_improved = false;
        for (partition, broker) in copies {
            has_improved |= self.find_better_target_for_copy(partition, broker, tries_per_copy);
        }
        has_improved
    }

    /// Looks for a better broker for the replica of `partition` that the plan copies to the broker
    /// `from`. Makes about `try_budget` tries. Returns whether it has moved the replica.
    fn find_better_target_for_copy(
        &mut self,
        partition: usize,
        from: usize,
        try_budget: usize,
    ) -> bool {
        let broker_count = self.placement.brokers.len();
        let first_target = self.random.below(broker_count as u64) as usize;

        // First try to swap the replica with a replica that the plan copies to another broker. That
        // can even out the topic only if `from` has more than one replica of it.
        if self.replica_count(self.topic_of(partition), from) > 1 {
            let tries_limit = self.try_count + try_budget;
            for to in (0..broker_count).map(|offset| (first_target + offset) % broker_count) {
                let replica_move = ReplicaMove::new(partition, from, to);
                if self.try_count < tries_limit
                    && self.try_exchange(replica_move, ReplicaKind::Copy, tries_limit)
                {
                    return true;
                }
            }
        }

        // Then try to leave the replica on a broker that had it before the plan, and to move
        // another replica of that broker to `from` instead. Each such broker gets some tries, even
        // if the budget is spent.
        if self.is_balance {
            for to in (self.original_replicas)(partition) {
                let tries_limit = self.try_count + try_budget / 2;
                let replica_move = ReplicaMove::new(partition, from, to);
                if self.try_exchange(replica_move, ReplicaKind::Original, tries_limit) {
                    return true;
                }
            }
        }
        false
    }

    /// Tries to apply `replica_move`, alone or together with the opposite move of a replica of
    /// `partner_kind` on the target broker. Gives up when `self.tries` reaches `tries_limit`.
    /// Returns whether it has applied the move.
    fn try_exchange(
        &mut self,
        replica_move: ReplicaMove,
        partner_kind: ReplicaKind,
        tries_limit: usize,
    ) -> bool {
        let ReplicaMove {
            partition,
            from,
            to,
        } = replica_move;
        self.try_count += 1;
        let gain = self.evenness_gain(replica_move);
        if (partner_kind == ReplicaKind::Copy && gain <= 0) || !self.is_possible(replica_move) {
            return false;
        }

        // Unless the goal is to balance, a replica may move to a broker with fewer replicas without
        // another replica moving back.
        let brokers = &self.placement.brokers;
        if !self.is_balance && brokers[to].replica_count < brokers[from].replica_count {
            self.apply(replica_move);
            return true;
        }

        // Look for a replica on the target broker to move in the opposite direction. It must belong
        // to another topic, or the swap would change no replica count.
        let partner_count = self.exchangeable_by_broker[to].of_kind(partner_kind).len();
        let first_partner = self.random.below(partner_count.max(1) as u64) as usize;
        for offset in 0..partner_count.min(1 + tries_limit.saturating_sub(self.try_count)) {
            self.try_count += 1;
            let partners = self.exchangeable_by_broker[to].of_kind(partner_kind);
            let return_move = ReplicaMove {
                partition: partners[(first_partner + offset) % partner_count] as usize,
                from: to,
                to: from,
            };
            if self.topic_of(return_move.partition) != self.topic_of(partition)
                && gain + self.evenness_gain(return_move) > 0
                && self.is_possible(return_move)
            {
                self.apply(replica_move);
                self.apply(return_move);
                return true;
            }
        }
        false
    }
}
