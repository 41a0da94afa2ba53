//! The effects of a stop on all partitions.

use std::collections::BTreeSet;

use foldhash::quality::FixedState;
use indexmap::IndexSet;
use kraftd_core::controller::configs::min_isr::Defaults;
use kraftd_core::controller::partitions::rules::Rules;
use kraftd_core::controller::partitions::stop::{Effect, Outcome, State, Stop, allows_unclean};
use kraftd_core::image::{FoundPartition, TopicRef};
use kraftd_core::types::Diagnosis;

use crate::facts::by_shape::ByShape;
use crate::facts::listed::Listed;

/// The outcomes in their order, with their keys in JSON.
pub(super) const OUTCOMES: [(Outcome, &str); 5] = [
    (Outcome::LosesData, "losesData"),
    (Outcome::GoesOffline, "goesOffline"),
    (Outcome::StopsWrites, "stopsWrites"),
    (Outcome::DelaysRecovery, "delaysRecovery"),
    (Outcome::NoReserve, "noReserve"),
];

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

        let allows_unclean = allows_unclean(rules.image);
        let stops = |id| ids.contains(&id);
        let (is_silent, is_starting) = (|id| silent.contains(&id), |id| starting.contains(&id));
        let stop_of = |topic: TopicRef<'_>| Stop {
            rules,
            stops: &stops,
            is_silent: &is_silent,
            is_starting: &is_starting,
            sick,
            min_isr: defaults.with_config(topic.config()),
            allows_unclean: allows_unclean(topic.config()),
        };
        let (mut forecast, mut shares) = (Self::default(), ByShape::default());
        for found in rules.image.partitions_possibly_on(&ids) {
            forecast.add(
                Share::cached(&mut shares, &stop_of(found.topic), found),
                found,
                limit,
            );
        }
        for found in forecast.changed.find_in(rules.image) {
            let share = Share::cached(&mut shares, &stop_of(found.topic), found);
            let effect = share.effect.as_ref().expect("only an effect is a change");
            let (position, _) = forecast.states.insert_full(effect.after.clone());
            forecast.after.push(position as u32);
        }
        forecast
    }

    fn add(&mut self, share: &Share, found: FoundPartition<'_>, limit: usize) {
        self.replicas += share.replicas;
        let Some(effect) = &share.effect else {
            return;
        };
        self.leaders += usize::from(share.moves_leader);
        match (effect.outcome, &effect.missing) {
            (outcome, _) if effect.is_cure => {
                let is_offline = outcome == Some(Outcome::GoesOffline);
                self.stranded += usize::from(is_offline && share.has_other_replica);
            }
            (_, Some(missing)) => {
                self.avoidable += 1;
                self.wait_for.extend(missing);
            }
            (None | Some(Outcome::NoReserve), _) => self.assumed += usize::from(share.is_assumed),
            (Some(Outcome::LosesData), _) => self.always_risks_data = true,
            (Some(_), _) => self.unavoidable.add(limit, found),
        }
        if let Some(outcome) = effect.outcome {
            self.outcomes[outcome as usize].add(limit, found);
        }
        if share.is_changed {
            self.changed.add(limit, found);
        }
    }
}

/// What one partition adds to a forecast.
struct Share {
    effect: Option<Effect>,
    /// On the nodes.
    replicas: usize,
    moves_leader: bool,
    /// A replica runs on a broker that stays.
    has_other_replica: bool,
    /// The minimum of the next leader is unknown.
    is_assumed: bool,
    is_changed: bool,
}

impl Share {
    fn cached<'a>(
        known: &'a mut ByShape<(Option<usize>, bool), Self>,
        stop: &Stop<'_>,
        found: FoundPartition<'_>,
    ) -> &'a Self {
        let settings = (stop.min_isr.own, stop.allows_unclean);
        known.get(found.state, settings, || Self::of(stop, found))
    }

    fn of(stop: &Stop<'_>, found: FoundPartition<'_>) -> Self {
        let (old, effect) = (found.state, stop.effect(found));
        let (leader, isr) = match &effect {
            Some(Effect { after, .. }) => (after.leader, &after.isr[..]),
            None => (old.leader(), old.isr()),
        };
        let stays = |id: &i32| !(stop.stops)(*id) && stop.rules.image.may_lead(old, *id);
        Self {
            replicas: old
                .replicas()
                .iter()
                .filter(|id| (stop.stops)(**id))
                .count(),
            moves_leader: (stop.stops)(old.leader()) && leader >= 0,
            has_other_replica: old.replicas().iter().any(stays),
            is_assumed: stop.min_isr.known_on_leader(leader).is_none(),
            is_changed: leader != old.leader() || isr != old.isr(),
            effect,
        }
    }
}
