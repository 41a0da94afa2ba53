//! The effects of a stop on all partitions. The controller's own rule, [`StopForecast::effect`],
//! computes the effect on each partition; this module adds them up. Both `can-stop` and the checks
//! that advise a stop use it.

use std::collections::BTreeSet;

use foldhash::quality::FixedState;
use indexmap::IndexSet;
use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::controller::partitions::stop::{
    ForecastState, StopEffect, StopForecast, StopOutcome,
};
use kraftd_core::image::{FoundPartition, Image, TopicRef};
use kraftd_core::types::format::count;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{NodeId, NoteKind};

use crate::facts::by_shape::ShapeCache;
use crate::facts::cluster::ClusterFacts;
use crate::facts::listed::PartitionList;
use crate::facts::quorum::QuorumView;
use crate::facts::subject::Subject;

/// Every [`StopOutcome`] with its JSON key, in the order of the enum: the worst outcome first.
pub(super) const OUTCOMES: [(StopOutcome, &str); 5] = [
    (StopOutcome::LosesData, "losesData"),
    (StopOutcome::GoesOffline, "goesOffline"),
    (StopOutcome::StopsWrites, "stopsWrites"),
    (StopOutcome::DelaysRecovery, "delaysRecovery"),
    (StopOutcome::AtMinIsr, "noReserve"),
];

/// The states of brokers that matter for a stop, but that the metadata does not show.
#[derive(Clone, Copy)]
pub(super) struct BrokerStates<'a> {
    /// The brokers that count as down, although they are not fenced.
    pub(super) silent: &'a BTreeSet<NodeId>,
    /// The brokers that run, although they are fenced.
    pub(super) starting: &'a BTreeSet<NodeId>,
}

/// What would happen to the partitions if some nodes stopped now.
#[derive(Default)]
pub(super) struct Forecast {
    /// The affected partitions for each of the [`OUTCOMES`].
    pub(super) partitions_by_outcome: [PartitionList; OUTCOMES.len()],
    /// The partitions that would have the same outage even if all their replicas were in sync.
    pub(super) unavoidable_outages: PartitionList,
    /// Whether a partition would risk an unclean election even with all its replicas in sync.
    pub(super) always_risks_data: bool,
    /// The number of partitions that the stop harms more than it would if all their replicas were
    /// in sync.
    pub(super) avoidable_outage_count: usize,
    /// The brokers that must return or catch up to prevent the avoidable outages.
    pub(super) awaited_brokers: BTreeSet<NodeId>,
    /// The partitions whose leader or ISR would change.
    pub(super) changed_partitions: PartitionList,
    /// For each partition that `changed_partitions` lists, the index of its new state in
    /// `states_after`.
    pub(super) state_indexes: Vec<u32>,
    /// The distinct combinations of leader and ISR after the stop.
    pub(super) states_after: IndexSet<ForecastState, FixedState>,
    /// The number of replicas on the stopping nodes, whether they run or not.
    pub(super) replica_count: usize,
    /// The number of those replicas that running reassignments remove.
    pub(super) leaving_replica_count: usize,
    /// The number of partitions whose leader would stop and get a successor.
    pub(super) leader_change_count: usize,
    /// The number of partitions that would accept writes only if their `min.insync.replicas`, which
    /// is unknown, is low enough.
    pub(super) unknown_min_isr_count: usize,
    /// The number of partitions that would lose their sick leader, and then need an unclean
    /// election.
    pub(super) unclean_election_count: usize,
}

impl Forecast {
    /// Forecasts the stop of `nodes`. Each list of partitions gets at most `list_limit` names.
    pub(super) fn new(
        image: &Image,
        facts: &ClusterFacts,
        min_isr_defaults: &MinIsrDefaults,
        nodes: &BTreeSet<NodeId>,
        brokers: BrokerStates<'_>,
        list_limit: usize,
    ) -> Self {
        let ids = Vec::from_iter(nodes.iter().map(|id| id.0));
        let rules = facts.quorum.election_rules(image);
        let unclean_elections = facts.unclean_elections(image);
        let sick_diagnoses = Vec::from_iter(facts.quorum.diagnoses().into_values());
        let is_stopping = |id| ids.contains(&id);
        let is_silent = |id| brokers.silent.contains(&NodeId(id));
        let is_starting = |id| brokers.starting.contains(&NodeId(id));
        let forecast_for_topic = |topic: TopicRef<'_>| StopForecast {
            rules,
            is_stopping: &is_stopping,
            is_silent: &is_silent,
            is_starting: &is_starting,
            sick_diagnoses: &sick_diagnoses,
            min_isr: min_isr_defaults.with_config(topic.config()),
            allows_unclean: unclean_elections.allows_unclean(topic.config()),
        };

        let mut forecast = Self::default();
        let mut cache = ShapeCache::default();
        for partition in image.partitions_possibly_on(&ids) {
            let topic_forecast = forecast_for_topic(partition.topic);
            let impact = PartitionImpact::cached(&mut cache, &topic_forecast, partition);
            forecast.add(impact, partition, list_limit);
        }

        // Record the new leader and ISR, but only for the partitions that `changed_partitions`
        // lists by name.
        for partition in forecast.changed_partitions.find_in(image) {
            let topic_forecast = forecast_for_topic(partition.topic);
            let impact = PartitionImpact::cached(&mut cache, &topic_forecast, partition);
            let effect = impact.effect.as_ref().expect("only an effect is a change");
            let (index, _) = forecast
                .states_after
                .insert_full(effect.state_after.clone());
            forecast.state_indexes.push(index as u32);
        }
        forecast
    }

    /// Forecasts the stop of the sick broker `id` for a check, without lists of partitions.
    pub(super) fn of_broker(subject: &Subject<'_>, id: NodeId) -> Self {
        let image = subject.image();
        let nodes = BTreeSet::from([id]);
        let (silent_brokers, _) = silent_and_unseen_brokers(image, subject.quorum(), &nodes);
        let states = BrokerStates {
            silent: &silent_brokers,
            starting: &BTreeSet::new(),
        };

        let min_isr_defaults = &subject.counts.default_min_isr;
        Self::new(image, subject.facts, min_isr_defaults, &nodes, states, 0)
    }

    /// Whether the stop would cause an outage or risk data in a partition that is not exempt
    /// because of a broker's sickness.
    pub(super) const fn harms_working_partitions(&self) -> bool {
        self.avoidable_outage_count + self.unavoidable_outages.count > 0 || self.always_risks_data
    }

    /// The advice to run `kraftd elect`, if the stop of a sick leader leaves partitions offline.
    pub(super) fn election_advice(&self) -> Option<String> {
        (self.unclean_election_count > 0).then(|| {
            format!(
                "After the stop, run `kraftd elect` with --execute for {} without another eligible \
                 replica; messages that the elected replica lacks are lost.",
                count(self.unclean_election_count, "partition")
            )
        })
    }

    /// Adds one partition to the totals, and classifies it as exempt, harmed avoidably, unharmed,
    /// or harmed unavoidably.
    fn add(&mut self, impact: &PartitionImpact, partition: FoundPartition<'_>, list_limit: usize) {
        self.replica_count += impact.stopping_replica_count;
        self.leaving_replica_count += impact.leaving_replica_count;
        let Some(effect) = &impact.effect else {
            return;
        };
        self.leader_change_count += usize::from(impact.gets_new_leader);

        match (effect.outcome, &effect.out_of_sync_replicas) {
            // The stopping replicas are all on sick brokers that the partition cannot use anyway,
            // so the partition does not prevent the stop.
            (outcome, _) if effect.stops_only_sick_brokers => {
                let goes_offline = outcome == Some(StopOutcome::GoesOffline);
                self.unclean_election_count +=
                    usize::from(goes_offline && impact.has_remaining_replica);
            }
            // The harm comes from replicas that are down or out of sync, so waiting can help.
            (_, Some(out_of_sync_replicas)) => {
                self.avoidable_outage_count += 1;
                self.awaited_brokers
                    .extend(out_of_sync_replicas.iter().copied().map(NodeId));
            }
            // The partition stays writable, provided that we know or rightly guess its
            // `min.insync.replicas`.
            (None | Some(StopOutcome::AtMinIsr), _) => {
                self.unknown_min_isr_count += usize::from(impact.is_min_isr_unknown);
            }
            // The remaining outcomes would happen even with all replicas in sync.
            // `--allow-unavoidable` accepts such an outage, but not a loss of data.
            (Some(StopOutcome::LosesData), _) => self.always_risks_data = true,
            (Some(_), _) => self.unavoidable_outages.add(list_limit, partition),
        }

        if let Some(outcome) = effect.outcome {
            self.partitions_by_outcome[outcome as usize].add(list_limit, partition);
        }
        if impact.changes_leader_or_isr {
            self.changed_partitions.add(list_limit, partition);
        }
    }
}

/// What the stop does to one partition.
struct PartitionImpact {
    /// The result of [`StopForecast::effect`]. `None` if none of the stopping replicas runs.
    effect: Option<StopEffect>,
    /// The number of the partition's replicas that are on the stopping nodes.
    stopping_replica_count: usize,
    /// The number of those replicas that a running reassignment removes.
    leaving_replica_count: usize,
    /// Whether the leader stops, and another replica takes over.
    gets_new_leader: bool,
    /// Whether a replica runs on a broker that does not stop.
    has_remaining_replica: bool,
    /// Whether the `min.insync.replicas` that the leader would apply after the stop is unknown.
    is_min_isr_unknown: bool,
    changes_leader_or_isr: bool,
}

impl PartitionImpact {
    /// Computes the impact only once for partitions with the same state and the same topic configs.
    fn cached<'a>(
        cache: &'a mut ShapeCache<(Option<usize>, bool), Self>,
        topic_forecast: &StopForecast<'_>,
        partition: FoundPartition<'_>,
    ) -> &'a Self {
        let topic_configs = (
            topic_forecast.min_isr.topic_override,
            topic_forecast.allows_unclean,
        );
        cache.get_or_compute(partition.state, topic_configs, || {
            Self::compute(topic_forecast, partition)
        })
    }

    fn compute(topic_forecast: &StopForecast<'_>, partition: FoundPartition<'_>) -> Self {
        let state_before = partition.state;
        let effect = topic_forecast.effect(partition);
        let (leader, isr) = match &effect {
            Some(effect) => (effect.state_after.leader, &effect.state_after.isr[..]),
            None => (state_before.leader(), state_before.isr()),
        };

        let is_stopping = topic_forecast.is_stopping;
        let keeps_running =
            |id: &i32| !is_stopping(*id) && topic_forecast.rules.image.may_lead(state_before, *id);
        let count_stopping = |ids: &[i32]| ids.iter().filter(|id| is_stopping(**id)).count();
        Self {
            stopping_replica_count: count_stopping(state_before.replicas()),
            leaving_replica_count: count_stopping(state_before.removing()),
            gets_new_leader: is_stopping(state_before.leader()) && leader >= 0,
            has_remaining_replica: state_before.replicas().iter().any(keeps_running),
            is_min_isr_unknown: topic_forecast
                .min_isr
                .known_value_with_leader(leader)
                .is_none(),
            changes_leader_or_isr: leader != state_before.leader() || isr != state_before.isr(),
            effect,
        }
    }
}

/// Finds the active brokers outside `nodes` on which a stop cannot rely. Returns two sets:
///
/// * The *silent* brokers count as down. They are sick or held, have stopped fetching metadata, or
///   wait for the shutdown guard to let them stop.
/// * The *unseen* brokers probably run, but no recent fetch or heartbeat proves it.
pub fn silent_and_unseen_brokers(
    image: &Image,
    quorum: &QuorumView,
    nodes: &BTreeSet<NodeId>,
) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
    let mut silent_brokers = BTreeSet::new();
    let mut unseen_brokers = BTreeSet::new();

    // Without a report from the quorum's leader, the answer is unknown anyway.
    if quorum.leader.is_none() {
        return (silent_brokers, unseen_brokers);
    }

    let sick_brokers = quorum.sick_broker_ids(image);
    let brokers = image.brokers().values();
    let other_brokers = brokers.filter(|broker| broker.is_active() && !nodes.contains(&broker.id));
    for id in other_brokers.map(|broker| broker.id) {
        // `has_stopped_fetching` is `None` if the quorum's leader reports no fetch by this broker.
        let has_stopped_fetching = if quorum.has_voter(id) {
            Some(!quorum.is_reliable_voter(id))
        } else {
            let fetch_age_ms = quorum.fetch_ages_ms.get(&id);
            fetch_age_ms.map(|age_ms| *age_ms > STOP_EVIDENCE_MS)
        };
        let waits_to_stop = quorum.has_note(id, NoteKind::Delayed);
        let is_unproven =
            quorum.unproven_nodes.contains(&id) || quorum.has_note(id, NoteKind::Absent);
        let is_impaired = sick_brokers.contains(&id) || quorum.has_note(id, NoteKind::Held);

        if has_stopped_fetching == Some(true) || waits_to_stop || is_impaired {
            silent_brokers.insert(id);
        } else if has_stopped_fetching.is_none() || is_unproven {
            unseen_brokers.insert(id);
        }
    }
    (silent_brokers, unseen_brokers)
}
