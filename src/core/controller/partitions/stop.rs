//! What the controller does to a partition when brokers stop, and what that means for clients.

use smallvec::SmallVec;

use super::election::{Election, UNCLEAN_ELECTION_CONFIG};
use super::partition_change::{NO_LEADER_CHANGE, PartitionChangeBuilder, RECOVERING};
use super::rules::ElectionRules;
use crate::controller::configs::min_isr::MinIsr;
use crate::controller::configs::topic::Layers;
use crate::image::{ConfigMap, FoundPartition, Image, Partition};
use crate::records::{PartitionChangeRecord, Record};
use crate::types::{Diagnosis, Illness, NodeId};

/// Whether the value of a boolean config is `true`.
pub fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

/// Returns a predicate: whether a topic with the given configs allows unclean elections. It sees
/// only the configs in the metadata, not the static ones.
pub fn allows_unclean(image: &Image) -> impl Fn(Option<&ConfigMap>) -> bool + use<> {
    let default = Layers::of_broker(image, None)
        .lookup(UNCLEAN_ELECTION_CONFIG)
        .next();
    let default = default.is_some_and(|(_, value)| is_true(value));
    move |config| {
        config
            .and_then(|configs| configs.get(UNCLEAN_ELECTION_CONFIG))
            .map_or(default, is_true)
    }
}

/// Whether the `sick` broker, which has a replica of the partition, keeps the partition from taking
/// writes with `acks=all`.
pub fn blocks_writes(sick: &Diagnosis, partition: Partition<'_>, min_isr: MinIsr<'_>) -> bool {
    let id = sick.broker.0;
    let is_below_min_isr = partition.isr().len() < min_isr.needed(partition);
    match sick.illness {
        _ if partition.leader() < 0 => false,
        Illness::Outdated => false,
        Illness::Unreachable => {
            partition.leader() == id && (is_below_min_isr || partition.isr().len() > 1)
        }
        _ if !partition.isr().contains(&id) => is_below_min_isr,
        Illness::Hung => true,
        Illness::Lagging | Illness::Unknown => sick.peers.contains(&NodeId(partition.leader())),
    }
}

/// What the stop of brokers does to a partition. The variants are ordered from worst to mildest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StopOutcome {
    LosesData,
    GoesOffline,
    StopsWrites,
    DelaysRecovery,
    /// The ISR shrinks to exactly the min ISR. This is the only outcome that allows the stop.
    AtMinIsr,
}

impl StopOutcome {
    /// The outcome as a phrase that follows a subject such as "3 partitions".
    pub const fn description(self) -> &'static str {
        match self {
            Self::LosesData => "could lose messages in an unclean election",
            Self::GoesOffline => "would go offline",
            Self::StopsWrites => "would reject acks=all",
            Self::DelaysRecovery => "would stay offline or below min ISR for longer",
            Self::AtMinIsr => "would have no spare replica above min ISR",
        }
    }
}

/// The leader and ISR that a partition would have without some of its brokers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ForecastState {
    pub leader: i32,
    pub isr: Vec<i32>,
    /// The ISR size that a write with `acks=all` needs.
    min_isr: usize,
    is_unclean: bool,
}

/// The result of a stop for one partition.
pub struct StopEffect {
    pub outcome: Option<StopOutcome>,
    pub after: ForecastState,
    /// The replicas that are not in sync, if the outcome is harmful and would be different with all
    /// replicas in sync.
    pub out_of_sync_replicas: Option<SmallVec<[i32; 4]>>,
    /// Whether only sick brokers stop, which the partition cannot use anyway. The outcome is then
    /// no objection to the stop.
    pub stops_only_sick_brokers: bool,
}

/// Forecasts what the stop of some brokers does to the partitions of one topic.
pub struct StopForecast<'a> {
    pub rules: ElectionRules<'a>,
    /// Whether a broker is one of those that stop.
    pub is_stopping: &'a dyn Fn(i32) -> bool,
    /// Whether a broker counts as stopped already, although it is not fenced.
    pub is_silent: &'a dyn Fn(i32) -> bool,
    /// Whether a broker runs, although it is fenced.
    pub is_starting: &'a dyn Fn(i32) -> bool,
    pub sick: &'a [Diagnosis],
    pub min_isr: MinIsr<'a>,
    pub allows_unclean: bool,
}

impl StopForecast<'_> {
    /// Forecasts the effect of the stop on one partition. Returns `None` if the stopping brokers
    /// have no running replica of it.
    pub fn effect(&self, found_partition: FoundPartition<'_>) -> Option<StopEffect> {
        let partition = found_partition.state;
        let replicas = partition.replicas().iter().copied();
        let can_lead = |id| self.rules.image.may_lead(partition, id);
        let is_up = |id| can_lead(id) || (self.is_starting)(id);
        replicas
            .clone()
            .find(|id| (self.is_stopping)(*id) && is_up(*id))?;

        let is_down =
            |id| (self.is_silent)(id) || !can_lead(id) || self.is_left_behind(partition, id);
        let before = self.state_without(found_partition, &is_down);
        let after =
            self.state_without(found_partition, &|id| is_down(id) || (self.is_stopping)(id));
        let outcome = self.outcome(partition, &before, &after);

        // An election after the stop needs a running replica with all committed messages.
        let may_lack_successor = outcome == Some(StopOutcome::GoesOffline)
            && partition.replicas().len() > 1
            && (before.min_isr < 2 || replicas.clone().any(is_down));
        let is_useless_replica = |id| self.is_useless(partition, id, &is_down);
        let is_cure = outcome != Some(StopOutcome::LosesData)
            && !may_lack_successor
            && replicas
                .clone()
                .filter(|id| (self.is_stopping)(*id))
                .all(is_useless_replica);
        let outcome = outcome.filter(|outcome| !is_cure || *outcome != StopOutcome::DelaysRecovery);

        let is_avoidable = !is_cure
            && !matches!(outcome, None | Some(StopOutcome::AtMinIsr))
            && outcome != self.outcome_in_sync(partition, &after);
        let is_missing = |id: &i32| {
            (!(self.is_stopping)(*id) || is_up(*id)) && (is_down(*id) || !before.isr.contains(id))
        };
        Some(StopEffect {
            out_of_sync_replicas: is_avoidable.then(|| replicas.filter(is_missing).collect()),
            outcome,
            after,
            stops_only_sick_brokers: is_cure,
        })
    }

    /// Whether an unreachable leader that is to stop can drop this follower at any moment, and then
    /// acknowledge writes alone.
    fn is_left_behind(&self, partition: Partition<'_>, id: i32) -> bool {
        let is_unreachable_leader = |sick: &Diagnosis| {
            (sick.broker.0, sick.illness) == (partition.leader(), Illness::Unreachable)
        };
        self.sick.iter().any(is_unreachable_leader)
            && id != partition.leader()
            && (self.is_stopping)(partition.leader())
            && self.min_isr.needed(partition) < 2
    }

    /// Whether broker `id` is so sick that the partition cannot use it. A broker that is only
    /// unreachable still works as a follower, and as a leader that needs or has no follower.
    fn is_useless(&self, partition: Partition<'_>, id: i32, is_down: &dyn Fn(i32) -> bool) -> bool {
        let remains = |id: &i32| !is_down(*id) && !(self.is_stopping)(*id);
        let sick = self.sick.iter().find(|diagnosis| diagnosis.broker.0 == id);
        sick.is_some_and(|sick| match sick.illness {
            Illness::Unreachable => {
                blocks_writes(sick, partition, self.min_isr)
                    && partition.replicas().iter().any(remains)
            }
            illness => illness == Illness::Hung,
        })
    }

    /// The state of the partition if the controller fenced all brokers for which `is_down` holds.
    fn state_without(
        &self,
        found_partition: FoundPartition<'_>,
        is_down: &dyn Fn(i32) -> bool,
    ) -> ForecastState {
        let old = found_partition.state;
        let may_lead = |id| !is_down(id);
        let isr = old.isr().iter().copied().filter(|id| may_lead(*id));
        let election = if self.allows_unclean {
            Election::Unclean
        } else {
            Election::Online
        };
        let change =
            PartitionChangeBuilder::new(self.rules, found_partition, self.min_isr.needed(old))
                .may_lead(&may_lead)
                .election(election)
                .isr(isr.collect());

        // The controller ends a reassignment only together with another change.
        let is_touched = old.leader() < 0 || old.isr().iter().any(|id| is_down(*id));
        let record = is_touched
            .then(|| change.record_without_comparison())
            .flatten();
        let record = match record.map(|versioned| versioned.record) {
            Some(Record::PartitionChange(record)) => record,
            _ => PartitionChangeRecord::default(),
        };

        let leader = if record.leader == NO_LEADER_CHANGE {
            old.leader()
        } else {
            record.leader
        };
        let replicas = record.replicas.as_deref().unwrap_or_else(|| old.replicas());
        ForecastState {
            leader,
            min_isr: self.min_isr.needed_with(leader, replicas.len()),
            isr: record.isr.unwrap_or_else(|| old.isr().to_vec()),
            is_unclean: record.leader_recovery_state == RECOVERING
                || (leader >= 0 && !old.isr().contains(&leader) && !old.elr().contains(&leader)),
        }
    }

    /// The outcome for a partition that loses its leader. It can lose data if the first replica
    /// that returns may win an unclean election.
    fn leaderless_outcome(&self, replica_count: usize) -> StopOutcome {
        if self.allows_unclean && replica_count > 1 {
            StopOutcome::LosesData
        } else {
            StopOutcome::GoesOffline
        }
    }

    fn outcome(
        &self,
        partition: Partition<'_>,
        before: &ForecastState,
        after: &ForecastState,
    ) -> Option<StopOutcome> {
        if after.is_unclean {
            Some(StopOutcome::LosesData)
        } else if before.leader >= 0 && after.leader < 0 {
            Some(self.leaderless_outcome(partition.replicas().len()))
        } else if before.leader < 0 || before.isr.len() < before.min_isr {
            Some(StopOutcome::DelaysRecovery)
        } else {
            outcome_for_writes(after.isr.len(), after.min_isr)
        }
    }

    /// The outcome that the stop would have with all replicas in sync and no reassignment under
    /// way.
    fn outcome_in_sync(
        &self,
        partition: Partition<'_>,
        after: &ForecastState,
    ) -> Option<StopOutcome> {
        let replicas = partition.replicas().iter();
        let replicas = replicas.filter(|id| !partition.removing().contains(id));
        let replica_count = replicas.clone().count();
        match replicas.filter(|id| !(self.is_stopping)(**id)).count() {
            0 => Some(self.leaderless_outcome(replica_count)),
            remaining => outcome_for_writes(
                remaining,
                self.min_isr.needed_with(after.leader, replica_count),
            ),
        }
    }
}

/// What an ISR of `in_sync` replicas means for writes with `acks=all`, if they require `needed`.
const fn outcome_for_writes(in_sync: usize, needed: usize) -> Option<StopOutcome> {
    if in_sync < needed {
        Some(StopOutcome::StopsWrites)
    } else if in_sync == needed {
        Some(StopOutcome::AtMinIsr)
    } else {
        None
    }
}
