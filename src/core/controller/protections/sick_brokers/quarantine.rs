//! The state of a broker in `kraftd.sick.brokers`, from its verdict to its readmission.
//!
//! An unreachable broker looks healthy as long as it only follows. So before its quarantine ends,
//! the broker must pass a *probation*: it leads one partition, and a follower must fetch from it.
//! The backoff before the next probation doubles with each failure.

use super::backoff::{probation_backoff_ms, replica_lag_max_ms};
use super::evacuation::{Evacuation, EvacuationStatus};
use super::fault_isolation::{FollowerFetchTest, FollowerFetchTestStatus};
use super::moves::{FailoverPlanner, isr_without};
use crate::controller::View;
use crate::controller::partitions::leaders::PARTITION_CHECKS_PER_STEP_MAX;
use crate::image::{Broker, FoundPartition, ScanPosition};
use crate::records::VersionedRecord;
use crate::types::{BrokerEpoch, Instant, SickReason};

/// The illness that was diagnosed for one registration of a broker.
#[derive(Clone, Copy, Debug)]
struct BrokerEpochDiagnosis {
    broker_epoch: BrokerEpoch,
    sick_reason: SickReason,
}

/// Whether a broker is removed from `kraftd.sick.brokers` now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReleaseDecision {
    Release,
    KeepInQuarantine,
}

/// The active controller's in-memory state for one broker in `kraftd.sick.brokers`.
#[derive(Debug)]
pub(super) struct Quarantine {
    /// The diagnosis that determines how partitions are taken from the broker. "Hung" lasts until
    /// the broker applies metadata again, and "unreachable" until the first pass over its
    /// partitions ends.
    verdict: Option<BrokerEpochDiagnosis>,
    /// The metadata offset that the broker must apply before it is unfenced or tried as a leader.
    pub required_offset: i64,
    /// How often the broker has failed a probation as a leader or has fallen sick again. This
    /// sets the backoff before its next probation.
    pub failures: u32,
    next_probation_at: Instant,
    probation: Option<FollowerFetchTest>,
    evacuation: Option<Evacuation>,
}

impl Quarantine {
    pub(super) fn new(view: &View<'_>, failures: u32) -> Self {
        Self {
            verdict: None,
            required_offset: view.last_offset_of(&[]).0,
            failures,
            next_probation_at: view
                .now
                .instant
                .plus_ms(probation_backoff_ms(view, failures)),
            probation: None,
            evacuation: None,
        }
    }

    /// Restarts the quarantine after a new diagnosis, and begins to move the broker's leaders. A
    /// running probation as a leader counts as failed.
    pub(super) fn on_verdict(&mut self, view: &View<'_>, broker: &Broker, sick_reason: SickReason) {
        self.fail_probation(view);
        *self = Self {
            verdict: Some(BrokerEpochDiagnosis {
                broker_epoch: broker.epoch,
                sick_reason,
            }),
            evacuation: Some(Evacuation::default()),
            ..Self::new(view, self.failures)
        };
    }

    /// Withdraws the diagnosis "hung", because the broker has applied more metadata.
    pub(super) fn on_metadata_applied(&mut self) {
        self.verdict
            .take_if(|verdict| verdict.sick_reason == SickReason::Hung);
    }

    /// Ends the broker's probation as a leader as failed, if one is running, and extends the
    /// backoff before the next probation.
    pub(super) fn fail_probation(&mut self, view: &View<'_>) {
        let Some(probation) = self.probation.take() else {
            return;
        };

        self.failures = self.failures.saturating_add(1);
        let id = probation.leader;
        let backoff_ms = probation_backoff_ms(view, self.failures);
        tracing::warn!(
            "Broker {id} has failed its probation (a test as the leader of one partition); the \
             next test is in {backoff_ms} ms"
        );
        self.next_probation_at = view.now.instant.plus_ms(backoff_ms);
    }

    pub(super) const fn is_evacuating(&self) -> bool {
        self.evacuation.is_some()
    }

    /// Returns the next batch of records that take partitions away from the broker.
    pub(super) fn continue_evacuation(
        &mut self,
        planner: &FailoverPlanner<'_>,
        broker: &Broker,
    ) -> Vec<VersionedRecord> {
        // A diagnosis does not carry over to a restarted broker.
        let sick_reason = self
            .verdict
            .filter(|verdict| verdict.broker_epoch == broker.epoch)
            .map(|verdict| verdict.sick_reason);
        let probation_partition = self.probation.map(|probation| probation.partition);

        let mut records = Vec::new();
        let status = if broker.is_active()
            && let Some(evacuation) = &mut self.evacuation
        {
            evacuation.step(
                planner,
                broker,
                sick_reason,
                probation_partition,
                &mut records,
            )
        } else {
            EvacuationStatus::Finished
        };

        if status == EvacuationStatus::Finished {
            self.evacuation = None;
            self.verdict
                .take_if(|verdict| verdict.sick_reason != SickReason::Hung);
        }
        records
    }

    /// Advances the quarantine at each periodic health check, and returns whether it ends. This
    /// restarts the pass that moves the broker's leaders away. It also evaluates the broker's
    /// running probation as a leader, or adds the start of one to `records`.
    pub(super) fn advance_quarantine_and_decide_release(
        &mut self,
        planner: &FailoverPlanner<'_>,
        broker: &Broker,
        records: &mut Vec<VersionedRecord>,
    ) -> ReleaseDecision {
        let view = planner.view;
        let now = view.now.instant;
        let thresholds = planner.monitor.thresholds;

        // The broker may lead new partitions by now, or ones whose other replicas have returned.
        self.evacuation = broker.is_active().then(Evacuation::default);

        let has_recovered = broker.is_active()
            && planner
                .monitor
                .applied_offset(broker.id)
                .is_some_and(|applied| {
                    applied.is_keeping_up_with_metadata(thresholds, now)
                        && applied.offset >= self.required_offset
                });

        if let Some(probation) = self.probation {
            let has_stall = has_stalled_follower(planner, probation);
            match probation.status(view.image, now) {
                FollowerFetchTestStatus::Passed if has_recovered && !has_stall => {
                    return ReleaseDecision::Release;
                }
                FollowerFetchTestStatus::Running if !has_stall => {}
                _ => self.fail_probation(view),
            }
            return ReleaseDecision::KeepInQuarantine;
        }

        // The broker's probation as a leader starts only if `records` is empty, so no partition
        // changes twice.
        if !has_recovered || now < self.next_probation_at || !records.is_empty() {
            return ReleaseDecision::KeepInQuarantine;
        }

        // A demoted broker gets no leaders back anyway: only the operator ends a demotion.
        if planner.rules.demoted_brokers.contains(broker.id.0) {
            return ReleaseDecision::Release;
        }
        if planner.has_movable_leadership(broker.id) {
            return ReleaseDecision::KeepInQuarantine;
        }

        // While no follower has rejoined the partitions that the broker still leads, trying it as
        // the leader of another partition would only stop the writes there too.
        self.next_probation_at = now.plus_ms(thresholds.session_ms);
        if is_alone_in_all_isrs_it_leads(planner, broker) {
            return ReleaseDecision::KeepInQuarantine;
        }
        records.extend(self.start_probation(planner, broker));

        // A broker that shares no partition with another broker could never pass a probation as
        // a leader, so it is released without one.
        let is_shared = |found: FoundPartition<'_>| {
            let replicas = found.state.replicas();
            replicas.len() > 1 && replicas.contains(&broker.id.0)
        };
        if self.probation.is_none() && !view.image.partitions().any(is_shared) {
            ReleaseDecision::Release
        } else {
            ReleaseDecision::KeepInQuarantine
        }
    }

    /// Returns the record that makes the broker the leader of one partition, if one is suitable.
    fn start_probation(
        &mut self,
        planner: &FailoverPlanner<'_>,
        broker: &Broker,
    ) -> Option<VersionedRecord> {
        let view = planner.view;
        let id = broker.id.0;
        let found = choose_probation_partition(planner, broker)?;
        let partition = found.state;

        let removed_follower = if planner.has_spare_follower(found) {
            let mut members = partition.isr().iter().copied();
            members.find(|member| ![id, partition.leader()].contains(member))
        } else {
            None
        };
        let (isr, duration_ms) = match removed_follower {
            Some(follower) => (
                isr_without(found, follower),
                planner.monitor.thresholds.long_window_ms,
            ),
            // A new leader drops a follower that has never fetched, even without writes.
            None => (partition.isr().to_vec(), 2 * replica_lag_max_ms(view)),
        };
        let record = planner.plan_leader_and_isr(found, id, isr)?;

        tracing::info!(
            "Putting broker {id} on probation as the leader of {}-{}, to test whether it is still \
             sick",
            found.topic.name(),
            found.index
        );
        self.probation = Some(FollowerFetchTest {
            partition: found.key(),
            leader: id,
            removed_follower,
            deadline: view.now.instant.plus_ms(duration_ms),
        });
        Some(record)
    }
}

/// The partition in which `broker` is tried as a leader: one that has it in the ISR, has a healthy
/// leader, and whose ISR members all apply metadata.
fn choose_probation_partition<'a>(
    planner: &FailoverPlanner<'a>,
    broker: &Broker,
) -> Option<FoundPartition<'a>> {
    let id = broker.id.0;
    let is_suitable = |found: &FoundPartition<'_>| {
        let partition = found.state;
        planner.is_healthy(partition.leader())
            && !partition.reassigning()
            && planner.rules.image.may_lead(partition, id)
            && partition
                .isr()
                .iter()
                .all(|member| planner.is_applying_metadata(*member))
    };

    // The probation is short if the ISR can spare a follower, whose return then shows that the
    // leader works. A partition that prefers this broker as its leader need not move again
    // afterwards.
    let drawbacks = |found: &FoundPartition<'_>| {
        let lacks_spare_follower = !planner.has_spare_follower(*found);
        let prefers_other_leader = found.state.replicas().first() != Some(&id);
        let is_internal_topic = found.topic.name().starts_with("__");
        (
            lacks_spare_follower,
            prefers_other_leader,
            is_internal_topic,
        )
    };

    planner
        .view
        .image
        .partitions_with_isr_member_around(broker.id, ScanPosition::default())
        .map(|(_, found)| found)
        .filter(is_suitable)
        .take(PARTITION_CHECKS_PER_STEP_MAX)
        .min_by_key(drawbacks)
}

/// Whether log end offset queries show a stalled follower in the partition that the broker leads on
/// probation.
fn has_stalled_follower(planner: &FailoverPlanner<'_>, probation: FollowerFetchTest) -> bool {
    let thresholds = planner.monitor.thresholds;
    let now = planner.view.now.instant;
    let progress = planner.monitor.sample.partitions.get(&probation.partition);
    progress
        .into_iter()
        .flat_map(|progress| progress.stalls())
        .any(|(_, stall)| stall.is_observed_for(thresholds.long_window_ms, thresholds, now))
}

/// Whether `broker` still leads partitions that a healthy replica could follow, and is alone in the
/// ISR of each of them.
fn is_alone_in_all_isrs_it_leads(planner: &FailoverPlanner<'_>, broker: &Broker) -> bool {
    let largest_isr = planner
        .view
        .image
        .partitions_with_leader_from(broker.id, ScanPosition::default())
        .take(PARTITION_CHECKS_PER_STEP_MAX)
        .map(|(_, found)| found.state)
        .filter(|partition| {
            let could_follow =
                |id: &i32| planner.is_healthy(*id) && planner.rules.image.may_lead(*partition, *id);
            !partition.reassigning() && partition.replicas().iter().any(could_follow)
        })
        .map(|partition| partition.isr().len())
        .max();
    largest_isr == Some(1)
}
