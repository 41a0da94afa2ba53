//! What the controller does to a partition when brokers stop, and what that means for clients.

use smallvec::SmallVec;

use super::election::Election;
use super::partition_change::{NO_LEADER_CHANGE, PartitionChangeBuilder, RECOVERING};
use super::rules::ElectionRules;
use crate::controller::configs::min_isr::MinIsr;
use crate::image::{FoundPartition, Partition};
use crate::records::{PartitionChangeRecord, Record};
use crate::types::{NodeId, SickBroker, SickReason};

/// Whether the value of a boolean config is `true`.
pub fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

/// Whether `sick_broker` keeps the partition from accepting writes with
/// `acks=all`. The broker must have a replica of the partition.
pub fn blocks_writes(
    sick_broker: &SickBroker,
    partition: Partition<'_>,
    min_isr: MinIsr<'_>,
) -> bool {
    let id = sick_broker.broker.0;
    let is_below_min_isr = partition.isr().len() < min_isr.required_isr_size(partition);
    match sick_broker.sick_reason {
        _ if partition.leader() < 0 => false,
        SickReason::Outdated => false,
        SickReason::Unreachable => {
            partition.leader() == id && (is_below_min_isr || partition.isr().len() > 1)
        }
        _ if !partition.isr().contains(&id) => is_below_min_isr,
        SickReason::Hung => true,
        SickReason::Lagging | SickReason::Unknown => {
            sick_broker.peers.contains(&NodeId(partition.leader()))
        }
    }
}

/// What stopping some brokers does to a partition. The variants are ordered from worst to mildest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StopOutcome {
    LosesData,
    GoesOffline,
    StopsWrites,
    DelaysRecovery,
    /// The ISR shrinks to exactly the min ISR. Unlike the other outcomes, this one is harmless. The
    /// others can still be accepted: if only sick brokers stop or, except for data loss, with
    /// `--allow-unavoidable`.
    AtMinIsr,
}

impl StopOutcome {
    /// The outcome as text for the user, to be printed after a count such as "3 partitions".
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

/// What stopping some brokers would do to one partition.
pub struct StopEffect {
    /// `None` if the partition stays writable with a spare replica above its min ISR.
    pub outcome: Option<StopOutcome>,
    /// The leader and ISR after the stop.
    pub state_after: ForecastState,
    /// The replicas to wait for, because they are down or not in the ISR. `None` unless the outcome
    /// is harmful and would be different with all replicas in sync.
    pub out_of_sync_replicas: Option<SmallVec<i32, 4>>,
    /// Whether all stopping replicas are on brokers so sick that the partition cannot use them, and
    /// stopping them risks no data. The outcome then does not count against the stop.
    pub stops_only_sick_brokers: bool,
}

/// Forecasts what stopping some brokers does to the partitions of one topic.
pub struct StopForecast<'a> {
    pub rules: ElectionRules<'a>,
    /// Whether a broker is among the brokers to be stopped.
    pub is_stopping: &'a dyn Fn(i32) -> bool,
    /// Whether a broker counts as stopped already, although it is not fenced.
    pub is_silent: &'a dyn Fn(i32) -> bool,
    /// Whether a broker is starting up: its process runs, but it is still fenced.
    pub is_starting: &'a dyn Fn(i32) -> bool,
    pub sick_diagnoses: &'a [SickBroker],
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

        // The stop affects the partition only if a stopping broker has a running replica of it.
        replicas
            .clone()
            .find(|id| (self.is_stopping)(*id) && is_up(*id))?;

        // Forecast the partition without and with the stop. Both forecasts leave out the replicas
        // that are unusable already, even if the ISR still lists them.
        let is_down = |id| {
            (self.is_silent)(id)
                || !can_lead(id)
                || self.may_miss_acknowledged_writes(partition, id)
        };
        let state_before = self.state_without(found_partition, &is_down);
        let state_after =
            self.state_without(found_partition, &|id| is_down(id) || (self.is_stopping)(id));
        let outcome = self.outcome(partition, &state_before, &state_after);

        // If the partition goes offline, a later election needs another running replica with all
        // committed messages. There may be none if the leader could acknowledge writes alone (min
        // ISR 1), or if a replica is down.
        let may_lack_successor = outcome == Some(StopOutcome::GoesOffline)
            && partition.replicas().len() > 1
            && (state_before.min_isr < 2 || replicas.clone().any(is_down));

        // Stopping brokers that are too sick for the partition to use does no further harm. This
        // exemption does not apply if the stop could lose data.
        let is_useless_replica = |id| self.is_too_sick_to_use(partition, id, &is_down);
        let stops_only_sick_brokers = outcome != Some(StopOutcome::LosesData)
            && !may_lack_successor
            && replicas
                .clone()
                .filter(|id| (self.is_stopping)(*id))
                .all(is_useless_replica);

        // Such brokers do not help the partition to recover, so stopping them delays nothing.
        let outcome = outcome
            .filter(|outcome| !stops_only_sick_brokers || *outcome != StopOutcome::DelaysRecovery);

        // Waiting can avoid a harmful outcome if the outcome would differ with all replicas in
        // sync.
        let is_avoidable = !stops_only_sick_brokers
            && !matches!(outcome, None | Some(StopOutcome::AtMinIsr))
            && outcome != self.outcome_if_all_in_sync(partition, &state_after);

        // Wait for the replicas that are down or outside the ISR. A broker that is to stop and is
        // down already is not expected to return.
        let should_wait_for = |id: &i32| {
            (!(self.is_stopping)(*id) || is_up(*id))
                && (is_down(*id) || !state_before.isr.contains(id))
        };

        Some(StopEffect {
            out_of_sync_replicas: is_avoidable.then(|| replicas.filter(should_wait_for).collect()),
            outcome,
            state_after,
            stops_only_sick_brokers,
        })
    }

    /// Whether follower `id` may miss acknowledged writes before the stop. That is so if the leader
    /// is unreachable and about to be stopped, and the min ISR is 1: the leader can drop the
    /// follower from the ISR at any moment, and then acknowledge writes alone.
    fn may_miss_acknowledged_writes(&self, partition: Partition<'_>, id: i32) -> bool {
        let is_unreachable_leader = |sick_broker: &SickBroker| {
            (sick_broker.broker.0, sick_broker.sick_reason)
                == (partition.leader(), SickReason::Unreachable)
        };
        self.sick_diagnoses.iter().any(is_unreachable_leader)
            && id != partition.leader()
            && (self.is_stopping)(partition.leader())
            && self.min_isr.required_isr_size(partition) < 2
    }

    /// Whether broker `id` is so sick that the partition cannot use it. A hung broker always is. An
    /// unreachable broker is only if it is a leader that blocks writes, and another replica remains
    /// after the stop.
    fn is_too_sick_to_use(
        &self,
        partition: Partition<'_>,
        id: i32,
        is_down: &dyn Fn(i32) -> bool,
    ) -> bool {
        let remains_up = |id: &i32| !is_down(*id) && !(self.is_stopping)(*id);
        let sick_broker = self
            .sick_diagnoses
            .iter()
            .find(|sick_broker| sick_broker.broker.0 == id);
        sick_broker.is_some_and(|sick_broker| match sick_broker.sick_reason {
            SickReason::Unreachable => {
                blocks_writes(sick_broker, partition, self.min_isr)
                    && partition.replicas().iter().any(remains_up)
            }
            sick_reason => sick_reason == SickReason::Hung,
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
        let change = PartitionChangeBuilder::new(
            self.rules,
            found_partition,
            self.min_isr.required_isr_size(old),
        )
        .may_lead(&may_lead)
        .election(election)
        .isr(isr.collect());

        // The controller changes the partition only if it is leaderless or loses an ISR member.
        // Building a record in any other case could complete a reassignment that the controller
        // would leave running.
        let needs_change = old.leader() < 0 || old.isr().iter().any(|id| is_down(*id));
        let record = needs_change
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
            min_isr: self.min_isr.required_isr_size_with(leader, replicas.len()),
            isr: record.isr.unwrap_or_else(|| old.isr().to_vec()),
            is_unclean: record.leader_recovery_state == RECOVERING
                || (leader >= 0 && !old.isr().contains(&leader) && !old.elr().contains(&leader)),
        }
    }

    /// The outcome for a partition that loses its leader. With unclean elections it can lose data,
    /// because the first replica to return becomes the leader even if it lacks messages.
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
    fn outcome_if_all_in_sync(
        &self,
        partition: Partition<'_>,
        after: &ForecastState,
    ) -> Option<StopOutcome> {
        let replicas = partition.replicas().iter();
        let replicas = replicas.filter(|id| !partition.removing().contains(id));
        let replica_count = replicas.clone().count();
        match replicas.filter(|id| !(self.is_stopping)(**id)).count() {
            0 => Some(self.leaderless_outcome(replica_count)),
            remaining_count => outcome_for_writes(
                remaining_count,
                self.min_isr
                    .required_isr_size_with(after.leader, replica_count),
            ),
        }
    }
}

/// What an ISR of `isr_size` replicas means for writes with `acks=all`, which require `min_isr`.
const fn outcome_for_writes(isr_size: usize, min_isr: usize) -> Option<StopOutcome> {
    if isr_size < min_isr {
        Some(StopOutcome::StopsWrites)
    } else if isr_size == min_isr {
        Some(StopOutcome::AtMinIsr)
    } else {
        None
    }
}
