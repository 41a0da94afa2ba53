//! The effects of a stop on all partitions.

use std::collections::BTreeSet;

use foldhash::quality::FixedState;
use indexmap::{IndexMap, IndexSet};

use crate::advice::facts::survey::Listed;
use crate::controller::configs::min_isr::Defaults;
use crate::controller::partitions::rules::Rules;
use crate::controller::partitions::stop::{Effect, Outcome, State, Stop, allows_unclean};
use crate::image::{FoundPartition, Partition};
use crate::types::Diagnosis;

/// The outcomes in their order, with their keys in JSON.
pub(super) const OUTCOMES: [(Outcome, &str); 5] = [
    (Outcome::LosesData, "losesData"),
    (Outcome::GoesOffline, "goesOffline"),
    (Outcome::StopsWrites, "stopsWrites"),
    (Outcome::DelaysRecovery, "delaysRecovery"),
    (Outcome::NoReserve, "noReserve"),
];

/// Most partitions of a large cluster look like others. A forecast keeps so many results.
const EFFECTS_MAX: usize = 20_000;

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
    pub(super) changed: Listed,
    /// For each of them, a position in `states`.
    pub(super) after: Vec<u32>,
    pub(super) states: IndexSet<State, FixedState>,
    /// On the nodes, running or not.
    pub(super) replicas: usize,
    /// Leaders on the nodes that get a successor.
    pub(super) leaders: usize,
    /// Partitions that accept writes afterwards only if their unknown minimum is low enough.
    pub(super) assumed: usize,
    /// Partitions that lose their sick leader, and then have only replicas that may not lead.
    pub(super) stranded: usize,
}

impl Forecast {
    /// The brokers in `silent` count as stopped already; those in `starting` are fenced, but run.
    /// Lists have at most `limit` entries.
    pub(super) fn new(
        rules: Rules<'_>,
        defaults: &Defaults,
        nodes: &BTreeSet<i32>,
        (silent, starting): (&BTreeSet<i32>, &BTreeSet<i32>),
        sick: &[Diagnosis],
        limit: usize,
    ) -> Self {
        let ids = Vec::from_iter(nodes.iter().copied());
        let is_touched = |state: Partition<'_>| ids.iter().any(|id| state.has_replica(*id));
        let topics = rules.image.topics_unordered();
        let topics = topics.filter(|topic| topic.partitions().any(|(_, it)| is_touched(it)));
        let mut topics = Vec::from_iter(topics);
        topics.sort_by_cached_key(|topic| topic.name());
        let mut effects = IndexMap::<_, _, FixedState>::default();
        let mut forecast = Self::default();
        let allows_unclean = allows_unclean(rules.image);
        for topic in topics {
            let config = topic.config();
            let stop = Stop {
                rules,
                stops: &|id| nodes.contains(&id),
                is_silent: &|id| silent.contains(&id),
                is_starting: &|id| starting.contains(&id),
                sick,
                min_isr: defaults.with_config(config),
                allows_unclean: allows_unclean(config),
            };
            for (index, state) in topic.partitions().filter(|(_, state)| is_touched(*state)) {
                let found = FoundPartition {
                    topic,
                    index,
                    state,
                };
                if effects.len() == EFFECTS_MAX {
                    effects.clear();
                }
                let known = effects.entry((state.shape(), stop.min_isr.own, stop.allows_unclean));
                let effect = known.or_insert_with(|| stop.effect(found));
                forecast.add(&stop, found, effect.as_ref(), limit);
            }
        }
        forecast
    }

    fn add(
        &mut self,
        stop: &Stop<'_>,
        found: FoundPartition<'_>,
        effect: Option<&Effect>,
        limit: usize,
    ) {
        let partition = found.state;
        let replicas = partition.replicas().iter();
        self.replicas += replicas.filter(|id| (stop.stops)(**id)).count();
        let Some(effect) = effect else {
            return;
        };
        let after = &effect.after;
        self.leaders += usize::from((stop.stops)(partition.leader()) && after.leader >= 0);
        match (effect.outcome, &effect.missing) {
            (outcome, _) if effect.is_cure => {
                let runs =
                    |id: &i32| !(stop.stops)(*id) && stop.rules.image.may_lead(partition, *id);
                let is_offline = outcome == Some(Outcome::GoesOffline);
                self.stranded += usize::from(is_offline && partition.replicas().iter().any(runs));
            }
            (_, Some(missing)) => {
                self.avoidable += 1;
                self.wait_for.extend(missing);
            }
            (None | Some(Outcome::NoReserve), _) => {
                let is_known = stop.min_isr.known_on_leader(after.leader).is_some();
                self.assumed += usize::from(!is_known);
            }
            (Some(Outcome::LosesData), _) => self.always_risks_data = true,
            (Some(_), _) => self.unavoidable.add(limit, found),
        }
        if let Some(outcome) = effect.outcome {
            self.outcomes[outcome as usize].add(limit, found);
        }
        let is_same = || after.leader == partition.leader() && after.isr == partition.isr();
        if self.after.len() < limit && !is_same() {
            self.changed.add(limit, found);
            self.after
                .push(self.states.insert_full(after.clone()).0 as u32);
        }
    }
}
