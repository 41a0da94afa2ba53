//! What the controller does to each partition when brokers stop, and what that means for clients.

use std::collections::BTreeSet;

use crate::advice::layout::allows_unclean;
use crate::advice::min_isr::{Defaults, MinIsr};
use crate::advice::survey::{Listed, PartitionName};
use crate::controller::partitions::partition_change::{
    Change, Election, NO_LEADER_CHANGE, RECOVERING, Rules,
};
use crate::image::{FoundPartition, Image, Partition};
use crate::records::{PartitionChangeRecord, Record};

/// What a stop does to a partition; the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    LosesData,
    GoesOffline,
    StopsWrites,
    DelaysRecovery,
    /// The only one that allows the stop.
    NoReserve,
}

/// The keys of the outcomes in JSON.
pub(super) const OUTCOMES: [&str; 5] = [
    "losesData",
    "goesOffline",
    "stopsWrites",
    "delaysRecovery",
    "noReserve",
];

/// A partition without some of its brokers.
#[derive(Debug)]
pub(super) struct State {
    pub(super) leader: i32,
    pub(super) isr: Vec<i32>,
    /// For a write with `acks=all`.
    needed: usize,
    is_unclean: bool,
}

#[derive(Default)]
pub(super) struct Forecast {
    pub(super) outcomes: [Listed; OUTCOMES.len()],
    /// Outages that also happen while all replicas are in sync.
    pub(super) unavoidable: Listed,
    /// An unclean election is possible even then.
    pub(super) always_risks_data: bool,
    /// Partitions that are worse off than they would be with all replicas in sync.
    pub(super) avoidable: usize,
    /// The replicas that those lack.
    pub(super) wait_for: BTreeSet<i32>,
    /// The first partitions whose leader or ISR changes.
    pub(super) changes: Vec<(PartitionName, State)>,
    /// On the nodes, running or not.
    pub(super) replicas: usize,
    pub(super) leaders: usize,
    /// Partitions that accept writes afterwards only if their unknown minimum is low enough.
    pub(super) assumed: usize,
}

/// The stop of `nodes`, for one topic.
struct Stop<'a> {
    rules: Rules<'a>,
    nodes: &'a BTreeSet<i32>,
    silent: &'a BTreeSet<i32>,
    starting: &'a BTreeSet<i32>,
    min_isr: MinIsr<'a>,
    allows_unclean: bool,
    limit: usize,
}

impl Forecast {
    /// The brokers in `silent` count as stopped already; those in `starting` are fenced, but run.
    /// Lists have at most `limit` entries.
    pub(super) fn new(
        image: &Image,
        defaults: &Defaults,
        nodes: &BTreeSet<i32>,
        (silent, starting): (&BTreeSet<i32>, &BTreeSet<i32>),
        limit: usize,
    ) -> Self {
        let is_touched = |it: Partition<'_>| it.replicas().iter().any(|id| nodes.contains(id));
        let topics = image.topics_unordered();
        let topics = topics.filter(|it| it.partitions().any(|(_, it)| is_touched(it)));
        let mut topics = Vec::from_iter(topics);
        topics.sort_unstable_by_key(|it| it.name());
        let (mut forecast, rules) = (Self::default(), Rules::of(image));
        let allows_unclean = allows_unclean(image);
        for topic in topics {
            let config = image.topic_config(topic.name());
            let stop = Stop {
                rules,
                nodes,
                silent,
                starting,
                min_isr: defaults.with_config(config),
                allows_unclean: allows_unclean(config),
                limit,
            };
            for (index, partition) in topic.partitions().filter(|(_, it)| is_touched(*it)) {
                forecast.add(&stop, (topic, index, partition));
            }
        }
        forecast
    }

    fn add(&mut self, stop: &Stop<'_>, found: FoundPartition<'_>) {
        let (topic, index, partition) = found;
        let own = partition
            .replicas()
            .iter()
            .filter(|id| stop.nodes.contains(id));
        self.replicas += own.clone().count();
        let runs = |id: &i32| stop.rules.may_lead(partition, *id);
        let is_up = |id: &i32| runs(id) || stop.starting.contains(id);
        if !own.clone().any(is_up) {
            return;
        }
        self.leaders += usize::from(stop.nodes.contains(&partition.leader()));
        let is_down = |id: i32| stop.silent.contains(&id) || !runs(&id);
        let before = stop.without(found, &is_down);
        let after = stop.without(found, &|id| is_down(id) || stop.nodes.contains(&id));
        let name = || PartitionName::of(topic, index);
        let outcome = stop.outcome(partition, &before, &after);
        match outcome {
            None | Some(Outcome::NoReserve) => {
                let is_known = stop.min_isr.known_on_leader(after.leader).is_some();
                self.assumed += usize::from(!is_known);
            }
            _ if outcome != stop.outcome_in_sync(partition, &after) => {
                self.avoidable += 1;
                let is_missing = |id: &i32| match stop.nodes.contains(id) {
                    true => is_up(id) && (is_down(*id) || !before.isr.contains(id)),
                    false => is_down(*id) || !before.isr.contains(id),
                };
                let replicas = partition.replicas().iter().copied();
                self.wait_for.extend(replicas.filter(is_missing));
            }
            Some(Outcome::LosesData) => self.always_risks_data = true,
            Some(_) => self.unavoidable.add(stop.limit, name),
        }
        if let Some(outcome) = outcome {
            self.outcomes[outcome as usize].add(stop.limit, name);
        }
        let is_same = after.leader == partition.leader() && after.isr == partition.isr();
        if !is_same && self.changes.len() < stop.limit {
            self.changes.push((name(), after));
        }
    }
}

impl Stop<'_> {
    /// Applies the controller's rule for fenced brokers.
    fn without(&self, found: FoundPartition<'_>, is_down: &dyn Fn(i32) -> bool) -> State {
        let old = found.2;
        let may_lead = |id| !is_down(id);
        let isr = old.isr().iter().copied().filter(|id| may_lead(*id));
        let change = Change::new(self.rules, found, self.min_isr.needed(old))
            .may_lead(&may_lead)
            .election(match self.allows_unclean {
                true => Election::Unclean,
                false => Election::Online,
            })
            .isr(isr.collect());
        let record = match change.record().map(|it| it.record) {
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
        match replicas.filter(|id| !self.nodes.contains(id)).count() {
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
