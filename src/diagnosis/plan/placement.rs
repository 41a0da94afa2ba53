//! The steps of a plan, on lists of replicas. Brokers are indexes of [`Placement::nodes`].

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kraftd_core::types::SplitMix;
use smallvec::SmallVec;

/// So many changed partitions are skipped in the search for an unchanged one.
const PASSED_MAX: usize = 32;

#[derive(Clone)]
pub(super) struct Node {
    pub(super) id: i32,
    /// Brokers without a rack share one.
    pub(super) rack: usize,
    pub(super) is_leaving: bool,
    /// A reassignment may name it: it is active and not cordoned.
    pub(super) is_accepted: bool,
    /// It may get replicas and leaders.
    pub(super) is_usable: bool,
    pub(super) replicas: usize,
    /// Partitions of which it is the first replica.
    pub(super) leaders: usize,
    /// The bytes that it can take, and those that it gets.
    pub(super) spare: i64,
    pub(super) gained: i64,
}

impl Node {
    pub(super) const fn fits(&self, row: &Row) -> bool {
        self.gained.saturating_add(row.bytes) <= self.spare
    }

    fn add(&mut self, step: isize, leads: bool) {
        self.replicas = self.replicas.saturating_add_signed(step);
        self.leaders = self
            .leaders
            .saturating_add_signed(step * isize::from(leads));
    }

    /// It takes no part, and no changed list may name it.
    pub(super) const fn is_idle(&self) -> bool {
        !self.is_accepted && !self.is_leaving
    }
}

pub(super) struct Row {
    pub(super) replicas: SmallVec<[usize; 4]>,
    /// The size of one replica; 0 if unknown.
    pub(super) bytes: i64,
    /// The brokers that have the messages now.
    pub(super) sources: SmallVec<[usize; 4]>,
    /// The rows of a topic follow each other.
    pub(super) begins_topic: bool,
    /// It counts, but cannot change.
    pub(super) is_fixed: bool,
    pub(super) is_changed: bool,
}

pub(super) struct Placement {
    pub(super) rows: Vec<Row>,
    pub(super) nodes: Vec<Node>,
    /// The number of replicas and the index of each usable broker.
    by_load: BTreeSet<(usize, usize)>,
}

/// The partitions that a broker can give away.
#[derive(Clone, Default)]
struct Stock {
    /// Shuffled, so that a new broker gets a part of each topic and not all of the first ones.
    rows: Vec<usize>,
    /// Where the next search starts.
    cursor: usize,
    /// False while each partition has exactly one replica in each rack.
    may_change_rack: bool,
    /// Racks and brokers to which none of the partitions can move.
    closed_racks: BTreeSet<usize>,
    closed_nodes: BTreeSet<usize>,
}

impl Placement {
    pub(super) fn new(rows: Vec<Row>, mut nodes: Vec<Node>) -> Self {
        for (slot, at) in rows.iter().flat_map(|it| it.replicas.iter().enumerate()) {
            nodes[*at].replicas += 1;
            nodes[*at].leaders += usize::from(slot == 0);
        }
        let usable = nodes.iter().enumerate().filter(|(_, it)| it.is_usable);
        let by_load = usable.map(|(at, it)| (it.replicas, at)).collect();
        Self {
            rows,
            nodes,
            by_load,
        }
    }

    /// Whether the rack of `to` has no more of the other replicas than that of `from`.
    pub(super) fn keeps_spread(&self, row: usize, from: usize, to: usize) -> bool {
        let others = self.rows[row].replicas.iter().filter(|at| **at != from);
        let beside = |node: usize| {
            let others = others.clone();
            others
                .filter(|at| self.nodes[**at].rack == self.nodes[node].rack)
                .count()
        };
        beside(to) <= beside(from)
    }

    /// The new replica takes the position of the old one.
    pub(super) fn replace(&mut self, row: usize, from: usize, to: usize) {
        let row = &mut self.rows[row];
        let leads = row.replicas.first() == Some(&from);
        let slots = row.replicas.iter_mut();
        slots.filter(|at| **at == from).for_each(|at| *at = to);
        row.is_changed = true;
        for (at, step) in [(from, -1), (to, 1)] {
            let node = &mut self.nodes[at];
            let is_listed = self.by_load.remove(&(node.replicas, at));
            node.add(step, leads);
            // An old replica stays until its copy is complete.
            if !row.sources.contains(&at) {
                node.gained = node.gained.saturating_add(row.bytes * step as i64);
            }
            self.by_load
                .extend(is_listed.then_some((node.replicas, at)));
        }
    }

    /// Gives each partition `factor` replicas. `worth` ranks a replica that could be dropped.
    pub(super) fn resize(&mut self, factor: usize, worth: impl Fn(usize, i32) -> u8) {
        let (nodes, mut at) = (&mut self.nodes, 0);
        for rows in self.rows.chunk_by_mut(|_, next| !next.begins_topic) {
            let mut of_topic = vec![0_usize; nodes.len()];
            rows.iter()
                .flat_map(|it| &it.replicas)
                .for_each(|it| of_topic[*it] += 1);
            for row in rows {
                let mut new = row.replicas.clone();
                let weight = |list: &[usize], node: usize| {
                    let beside = list
                        .iter()
                        .filter(|it| nodes[**it].rack == nodes[node].rack);
                    (beside.count(), of_topic[node], nodes[node].replicas)
                };
                while new.len() > factor {
                    let key =
                        |it: &&usize| (worth(at, nodes[**it].id), Reverse(weight(&new, **it)));
                    let dropped = new.iter().min_by_key(key).copied();
                    new.retain(|it| Some(*it) != dropped);
                }
                while new.len() < factor
                    && let free =
                        (0..nodes.len()).filter(|it| nodes[*it].is_usable && !new.contains(it))
                    && let Some(added) = free.min_by_key(|node| {
                        let (beside, of_topic, replicas) = weight(&new, *node);
                        (beside, !nodes[*node].fits(row), of_topic, replicas)
                    })
                {
                    new.push(added);
                }
                at += 1;
                // Kafka would refuse a list with a broker that is down.
                let is_valid = new.len() == factor && new.iter().all(|it| nodes[*it].is_accepted);
                if row.is_fixed || !is_valid || new == row.replicas {
                    continue;
                }
                for (list, step) in [(&row.replicas, -1), (&new, 1)] {
                    for (slot, &it) in list.iter().enumerate() {
                        of_topic[it] = of_topic[it].saturating_add_signed(step);
                        nodes[it].add(step, slot == 0);
                    }
                }
                for &node in new.iter().filter(|node| !row.replicas.contains(node)) {
                    nodes[node].gained = nodes[node].gained.saturating_add(row.bytes);
                }
                (row.replicas, row.is_changed) = (new, true);
            }
        }
        let usable = nodes.iter().enumerate().filter(|(_, it)| it.is_usable);
        self.by_load = usable.map(|(at, it)| (it.replicas, at)).collect();
    }

    /// Moves each replica of a leaving broker to the possible broker with the fewest replicas.
    pub(super) fn drain(&mut self) {
        // In their order, the first topics would all go to the emptiest broker.
        let leaves = |row: &Row| row.replicas.iter().any(|at| self.nodes[*at].is_leaving);
        let mut rows = Vec::from_iter((0..self.rows.len()).filter(|at| leaves(&self.rows[*at])));
        SplitMix::new(1).shuffle(&mut rows);
        rows.sort_by_key(|row| Reverse(self.rows[*row].bytes));
        for row in rows {
            let (mut steps, before) = (Vec::new(), self.rows[row].replicas.clone());
            // One move can free a rack for another.
            while let Some((from, to)) = self.next_of_drain(row) {
                self.replace(row, from, to);
                steps.push((from, to));
            }
            for (from, to) in self.rest_of_drain(row, &before).unwrap_or_default() {
                self.replace(row, from, to);
                steps.push((from, to));
            }
            // Kafka would refuse the list.
            if self.rows[row]
                .replicas
                .iter()
                .any(|at| !self.nodes[*at].is_accepted)
            {
                steps
                    .into_iter()
                    .for_each(|(from, to)| self.replace(row, to, from));
                self.rows[row].is_changed = false;
            }
        }
    }

    /// A move can improve the spread over racks, so later moves may undo that gain. Returns the
    /// moves of all remaining replicas, if the result is no worse than the list `before`.
    fn rest_of_drain(&self, row: usize, before: &[usize]) -> Option<Vec<(usize, usize)>> {
        let replicas = Some(&self.rows[row])
            .filter(|it| it.is_changed)?
            .replicas
            .iter();
        let leaving = replicas.clone().filter(|at| self.nodes[**at].is_leaving);
        leaving.clone().next()?;
        let mut new = Vec::from_iter(replicas.copied().filter(|at| !self.nodes[*at].is_leaving));
        let rack = |at: &usize| self.nodes[*at].rack;
        let beside =
            |list: &[usize], at: &usize| list.iter().filter(|it| rack(it) == rack(at)).count();
        let mut steps = Vec::new();
        for from in leaving {
            let free = self
                .by_load
                .iter()
                .map(|it| it.1)
                .filter(|it| !new.contains(it));
            let to = free.min_by_key(|node| {
                (beside(&new, node), !self.nodes[*node].fits(&self.rows[row]))
            })?;
            new.push(to);
            steps.push((*from, to));
        }
        let racks = |list: &[usize]| BTreeSet::from_iter(list.iter().map(rack)).len();
        let crowd = |list: &[usize]| list.iter().map(|it| beside(list, it)).max();
        (racks(&new) >= racks(before) && crowd(&new) <= crowd(before)).then_some(steps)
    }

    fn next_of_drain(&self, row: usize) -> Option<(usize, usize)> {
        let replicas = &Some(&self.rows[row]).filter(|it| !it.is_fixed)?.replicas;
        let mut leaving = replicas.iter().filter(|at| self.nodes[**at].is_leaving);
        leaving.find_map(|&from| {
            let targets = self.by_load.iter().map(|(_, node)| *node);
            let targets =
                targets.filter(|to| !replicas.contains(to) && self.keeps_spread(row, from, *to));
            let to = targets
                .clone()
                .find(|to| self.nodes[*to].fits(&self.rows[row]));
            let to = to.or_else(|| {
                targets.max_by_key(|to| self.nodes[*to].spare - self.nodes[*to].gained)
            });
            Some((from, to?))
        })
    }

    /// Moves replicas from the fullest to the emptiest brokers until no broker can give one to a
    /// broker with at least two fewer.
    pub(super) fn balance(&mut self) {
        let mut stocks = vec![Stock::default(); self.nodes.len()];
        let racks = self.nodes.iter().map(|it| it.rack + 1).max().unwrap_or(0);
        for (at, row) in self.rows.iter().enumerate().filter(|(_, it)| !it.is_fixed) {
            let uses = |rack| row.replicas.iter().any(|it| self.nodes[*it].rack == rack);
            let is_pinned = row.replicas.len() == racks && (0..racks).all(uses);
            for node in &row.replicas {
                stocks[*node].rows.push(at);
                stocks[*node].may_change_rack |= !is_pinned;
            }
        }
        let mut random = SplitMix::new(1);
        stocks
            .iter_mut()
            .for_each(|it| random.shuffle(&mut it.rows));
        while self.balance_once(&mut stocks) {}
    }

    /// Returns whether it has moved a replica, which can allow further moves.
    fn balance_once(&mut self, stocks: &mut [Stock]) -> bool {
        for stock in &mut *stocks {
            stock.closed_racks.clear();
            stock.closed_nodes.clear();
        }
        let (mut givers, mut has_moved) = (self.by_load.clone(), false);
        while let Some((load, from)) = givers.pop_last() {
            let emptier = self.by_load.iter().take_while(|it| it.0 + 2 <= load);
            let mut targets = emptier.map(|it| it.1);
            let stock = &mut stocks[from];
            let Some((row, to)) = targets.find_map(|to| Some((self.take(stock, from, to)?, to)))
            else {
                continue;
            };
            stocks[to].may_change_rack |= stocks[from].may_change_rack;
            stocks[to].rows.push(row);
            let was_giver = givers.remove(&(self.nodes[to].replicas, to));
            self.replace(row, from, to);
            givers.insert((load - 1, from));
            givers.extend(was_giver.then_some((self.nodes[to].replicas, to)));
            has_moved = true;
        }
        has_moved
    }

    /// Removes a partition that can move from the stock, an unchanged one if one is near.
    fn take(&self, stock: &mut Stock, from: usize, to: usize) -> Option<usize> {
        let (rack, size) = (self.nodes[to].rack, stock.rows.len());
        let is_pinned = !stock.may_change_rack && rack != self.nodes[from].rack;
        if is_pinned || stock.closed_racks.contains(&rack) || stock.closed_nodes.contains(&to) {
            return None;
        }
        let places = (0..size).map(|step| (stock.cursor + step) % size);
        let mut fits_rack = false;
        let possible = places.filter(|at| {
            let row = stock.rows[*at];
            let keeps_spread = self.keeps_spread(row, from, to);
            fits_rack |= keeps_spread;
            keeps_spread
                && !self.rows[row].replicas.contains(&to)
                && self.nodes[to].fits(&self.rows[row])
        });
        let mut found = None;
        for at in possible.take(PASSED_MAX) {
            found = Some(at);
            if !self.rows[stock.rows[at]].is_changed {
                break;
            }
        }
        match found {
            Some(at) => stock.cursor = at,
            None if fits_rack => drop(stock.closed_nodes.insert(to)),
            None => drop(stock.closed_racks.insert(rack)),
        }
        Some(stock.rows.swap_remove(found?))
    }

    /// Reorders the changed lists, and with `of_all` then any, until no list has a replica with at
    /// least two fewer preferred leaders than its first one. Steps that also even out their topic
    /// come first.
    pub(super) fn even_leaders(&mut self, of_all: bool) {
        for helps_topic in [true, false] {
            while self.reorder(false, helps_topic) {}
            while of_all && self.reorder(true, helps_topic) {}
        }
    }

    fn reorder(&mut self, of_all: bool, helps_topic: bool) -> bool {
        let (nodes, mut has_changed) = (&mut self.nodes, false);
        let mut of_topic = vec![0_usize; nodes.len()];
        for rows in self.rows.chunk_by_mut(|_, next| !next.begins_topic) {
            if !of_all && !rows.iter().any(|it| it.is_changed) {
                continue;
            }
            let firsts = rows.iter().filter_map(|it| it.replicas.first());
            firsts.for_each(|at| of_topic[*at] += 1);
            for row in rows
                .iter_mut()
                .filter(|it| !it.is_fixed && (of_all || it.is_changed))
            {
                let Some(&first) = row.replicas.first() else {
                    continue;
                };
                let helps = |at: usize| !helps_topic || of_topic[at] + 2 <= of_topic[first];
                let slots = row.replicas.iter().copied().enumerate();
                let usable = slots.filter(|it| nodes[it.1].is_usable && helps(it.1));
                if let Some((slot, best)) = usable.min_by_key(|it| nodes[it.1].leaders)
                    && nodes[first].is_usable
                    && nodes[best].leaders + 2 <= nodes[first].leaders
                {
                    row.replicas.swap(0, slot);
                    nodes[first].leaders -= 1;
                    nodes[best].leaders += 1;
                    of_topic[first] -= 1;
                    of_topic[best] += 1;
                    (row.is_changed, has_changed) = (true, true);
                }
            }
            let firsts = rows.iter().filter_map(|it| it.replicas.first());
            firsts.for_each(|at| of_topic[*at] = 0);
        }
        has_changed
    }
}
