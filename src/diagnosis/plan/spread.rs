//! Evens out each topic among plans with the same number of copies: load belongs to topics.
//!
//! Two brokers exchange replicas if that lowers the sum of the squares of all topics' counts on all
//! brokers. One of the replicas is a copy. The other one is a copy, too, or takes the place of the
//! first, which then stays at home.
//!
//! Longer chains of moves are the negative cycles of a minimum-cost flow. A plan without one is the
//! best. The search for them is slow, so only small plans get that far.

use std::iter::successors;
use std::mem::replace;

use kraftd_core::types::SplitMix;
use smallvec::SmallVec;

use super::placement::Placement;

/// The exchanges that one round tries, and all rounds. A large plan ends before the best result.
const ROUND_TRIES: usize = 2_000_000;
const TRIES_MAX: usize = 3 * ROUND_TRIES;
/// With more partitions, most tries miss the processor's cache.
const ROWS_FOR_ONE_ROUND: usize = 300_000;
/// The edges that the search for cycles visits, and the share of them that one pass may take.
const EDGES_MAX: usize = 40_000_000;
const PASSES_MIN: usize = 40;
/// The totals of the brokers count first, then the copies, then the topics.
const TOTAL_COST: i64 = 1 << 36;
const COPY_COST: i64 = 1 << 24;

/// The brokers of a row before the plan.
pub(super) type Homes<'a> = &'a dyn Fn(usize) -> SmallVec<[usize; 4]>;

struct Search<'a> {
    placement: &'a mut Placement,
    homes: Homes<'a>,
    /// Of each row.
    topics: Vec<u32>,
    /// Of each topic, by broker.
    counts: Vec<Vec<(u32, i32)>>,
    /// For each broker, the rows that it keeps and those that it gets. Entries may be outdated.
    rows: Vec<[Vec<u32>; 2]>,
    random: SplitMix,
    tries: usize,
}

/// With `is_balance`, the plan may also move other replicas instead. Otherwise a copy may go to a
/// broker with fewer replicas in all.
pub(super) fn even_topics(placement: &mut Placement, homes: Homes<'_>, is_balance: bool) {
    if !placement.rows.iter().any(|it| it.is_changed) {
        return;
    }
    let mut search = Search::new(placement, homes, is_balance);
    let is_huge = search.topics.len() > ROWS_FOR_ONE_ROUND;
    while search.tries < TRIES_MAX && search.round(is_balance) && !is_huge {}
    let replicas = search.placement.rows.iter().map(|it| it.replicas.len());
    let edges = replicas.sum::<usize>() * search.rows.len();
    let mut passes = EDGES_MAX / edges.max(1);
    if passes >= PASSES_MIN {
        while search
            .chain(is_balance, &mut passes)
            .is_some_and(|it| search.apply_all(&it))
        {}
    }
}

/// A row, and the brokers that lose and get its replica.
type Move = (usize, usize, usize);

/// Bellman and Ford's search. The nodes are each topic on each broker, the brokers, and their sum.
struct Paths {
    costs: Vec<i64>,
    /// The preceding node, and the move on the way.
    steps: Vec<Option<(usize, Option<Move>)>>,
    has_changed: bool,
}

impl Paths {
    fn relax(&mut self, from: usize, to: usize, cost: i64, step: Option<Move>) {
        if self.costs[from] + cost < self.costs[to] {
            (self.costs[to], self.steps[to]) = (self.costs[from] + cost, Some((from, step)));
            self.has_changed = true;
        }
    }

    fn cycle(&self) -> Option<Vec<Move>> {
        let mut walks = vec![usize::MAX; self.steps.len()];
        let back = |node: &usize| self.steps[*node].map(|it| it.0);
        let start = (0..walks.len()).find_map(|walk| {
            let mut end = walk;
            while walks[end] == usize::MAX {
                walks[end] = walk;
                end = back(&end)?;
            }
            // The walk may have met an earlier one instead of itself.
            (walks[end] == walk).then_some(end)
        })?;
        let rest = successors(back(&start), back).take_while(|it| *it != start);
        let nodes = rest.chain([start]);
        Some(nodes.filter_map(|it| self.steps[it]?.1).collect())
    }
}

impl<'a> Search<'a> {
    fn new(placement: &'a mut Placement, homes: Homes<'a>, is_balance: bool) -> Self {
        let (mut topics, mut counts) = (Vec::new(), Vec::new());
        let mut rows = vec![[Vec::new(), Vec::new()]; placement.nodes.len()];
        for of_topic in placement.rows.chunk_by(|_, next| !next.begins_topic) {
            let mut brokers = Vec::new();
            for row in of_topic {
                let old = row.is_changed.then(|| homes(topics.len()));
                for &at in &row.replicas {
                    let is_copy = old.as_ref().is_some_and(|it| !it.contains(&at));
                    if is_copy || (is_balance && !row.is_fixed) {
                        rows[at][usize::from(is_copy)].push(topics.len() as u32);
                    }
                    brokers.push(at as u32);
                }
                topics.push(counts.len() as u32);
            }
            brokers.sort_unstable();
            let runs = brokers.chunk_by(|a, b| a == b);
            counts.push(runs.map(|it| (it[0], it.len() as i32)).collect());
        }
        let mut random = SplitMix::new(1);
        rows.iter_mut().flatten().for_each(|it| random.shuffle(it));
        Self {
            placement,
            homes,
            topics,
            counts,
            rows,
            random,
            tries: 0,
        }
    }

    fn count(&self, row: usize, broker: usize) -> i32 {
        self.count_of(self.topics[row] as usize, broker)
    }

    fn count_of(&self, topic: usize, broker: usize) -> i32 {
        let counts = &self.counts[topic];
        let found = counts.binary_search_by_key(&(broker as u32), |it| it.0);
        found.map_or(0, |at| counts[at].1)
    }

    /// Half of what a move takes from the sum of the squares.
    fn gain(&self, row: usize, from: usize, to: usize) -> i32 {
        self.count(row, from) - self.count(row, to) - 1
    }

    fn can_move(&self, row: usize, from: usize, to: usize) -> bool {
        let replicas = &self.placement.rows[row].replicas;
        let target = &self.placement.nodes[to];
        let is_free =
            target.is_usable && target.fits(&self.placement.rows[row]) && !replicas.contains(&to);
        is_free && replicas.contains(&from) && self.placement.keeps_spread(row, from, to)
    }

    fn apply(&mut self, row: usize, from: usize, to: usize) {
        self.placement.replace(row, from, to);
        let counts = &mut self.counts[self.topics[row] as usize];
        for (broker, step) in [(from as u32, -1), (to as u32, 1)] {
            match counts.binary_search_by_key(&broker, |it| it.0) {
                Ok(at) => counts[at].1 += step,
                Err(at) => counts.insert(at, (broker, step)),
            }
        }
        let is_copy = !(self.homes)(row).contains(&to);
        self.rows[to][usize::from(is_copy)].push(row as u32);
    }

    /// Moves that together improve the plan.
    fn chain(&self, is_balance: bool, passes: &mut usize) -> Option<Vec<Move>> {
        let (brokers, rows) = (self.rows.len(), self.placement.rows.iter().enumerate());
        let (first, sum) = (
            self.counts.len() * brokers,
            (self.counts.len() + 1) * brokers,
        );
        let mut paths = Paths {
            costs: vec![0; sum + 1],
            steps: vec![None; sum + 1],
            has_changed: true,
        };
        while replace(&mut paths.has_changed, false) {
            *passes = passes.checked_sub(1)?;
            for (at, node) in self.placement.nodes.iter().enumerate() {
                let total = 2 * node.replicas as i64;
                paths.relax(first + at, sum, TOTAL_COST * (total + 1), None);
                paths.relax(sum, first + at, TOTAL_COST * (1 - total), None);
                for topic in 0..self.counts.len() {
                    let count = 2 * i64::from(self.count_of(topic, at));
                    paths.relax(topic * brokers + at, first + at, count + 1, None);
                    paths.relax(first + at, topic * brokers + at, 1 - count, None);
                }
            }
            for (row, it) in rows.clone().filter(|it| !it.1.is_fixed) {
                let (homes, base) = ((self.homes)(row), self.topics[row] as usize * brokers);
                let cost = |at: usize| COPY_COST * i64::from(!homes.contains(&at));
                for &from in it.replicas.iter().filter(|at| is_balance || cost(**at) > 0) {
                    for to in (0..brokers).filter(|to| self.can_move(row, from, *to)) {
                        let cost = cost(to) - cost(from);
                        paths.relax(base + from, base + to, cost, Some((row, from, to)));
                    }
                }
            }
            if let Some(moves) = paths.cycle() {
                return Some(moves);
            }
        }
        None
    }

    /// All or none: two moves of one row can together break the rule of the racks.
    fn apply_all(&mut self, moves: &[Move]) -> bool {
        let Some((&(row, from, to), rest)) = moves.split_first() else {
            return true;
        };
        if !self.can_move(row, from, to) {
            return false;
        }
        self.apply(row, from, to);
        let is_done = self.apply_all(rest);
        if !is_done {
            self.apply(row, to, from);
        }
        is_done
    }

    /// Returns whether it has improved the plan.
    fn round(&mut self, is_balance: bool) -> bool {
        let copies = self.rows.iter().enumerate();
        let copies = copies.flat_map(|(at, it)| it[1].iter().map(move |row| (*row as usize, at)));
        let copies = Vec::from_iter(copies);
        let (share, brokers) = (2 + ROUND_TRIES / copies.len().max(1), self.rows.len());
        let mut has_improved = false;
        for (row, from) in copies {
            let end = self.tries + share;
            let homes = if is_balance {
                (self.homes)(row)
            } else {
                SmallVec::new()
            };
            let first = self.random.below(brokers as u64) as usize;
            let others = (0..brokers).map(|at| ((first + at) % brokers, true));
            let others = others.take(if self.count(row, from) > 1 {
                brokers
            } else {
                0
            });
            let mut targets = others.chain(homes.into_iter().map(|at| (at, false)));
            has_improved |= targets.any(|(to, with_copy)| {
                // The homes get a part of the tries in any case.
                let end = if with_copy {
                    end
                } else {
                    self.tries + share / 2
                };
                self.tries < end && self.improve((row, from, to), with_copy, end, !is_balance)
            });
        }
        has_improved
    }

    /// Tries a move alone, and with the partners on its target until the tries reach `end`.
    fn improve(
        &mut self,
        (row, from, to): (usize, usize, usize),
        with_copy: bool,
        end: usize,
        may_shift: bool,
    ) -> bool {
        self.tries += 1;
        let gain = self.gain(row, from, to);
        if (with_copy && gain <= 0) || !self.can_move(row, from, to) {
            return false;
        }
        let nodes = &self.placement.nodes;
        if may_shift && nodes[to].replicas < nodes[from].replicas {
            self.apply(row, from, to);
            return true;
        }
        let size = self.rows[to][usize::from(with_copy)].len();
        let first = self.random.below(size.max(1) as u64) as usize;
        for step in 0..size.min(1 + end.saturating_sub(self.tries)) {
            self.tries += 1;
            let other = self.rows[to][usize::from(with_copy)][(first + step) % size] as usize;
            if self.topics[other] != self.topics[row]
                && gain + self.gain(other, to, from) > 0
                && self.can_move(other, to, from)
            {
                self.apply(row, from, to);
                self.apply(other, to, from);
                return true;
            }
        }
        false
    }
}
