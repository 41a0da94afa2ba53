//! AlterPartition (KIP-497, KIP-841, KIP-903): a leader reports its in-sync replicas.
//!
//! A broker reports all its pending changes at once: thousands, when another broker has returned.
//! So the request is decided in steps, and other events are handled in between. Each step decides a
//! slice of the partitions like a separate request, and the response follows the last step. A
//! leader whose change is rejected returns to its old ISR, which must never happen while the
//! metadata log has the new ISR. Three rules ensure this:
//!
//! * The result of a slice is final. If the sender's epoch becomes stale, only the partitions of
//!   the later slices get that error.
//! * The requests of one broker are decided in order of arrival. Otherwise a retry could be
//!   rejected for an ineligible replica, and the original request be accepted afterwards because
//!   the replica has become eligible.
//! * If this controller loses its leadership, the whole request fails with NOT_CONTROLLER. The
//!   broker then keeps its changes pending, and repeats them.

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData};
use kafka_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerId, alter_partition_response as reply,
};

use super::leaders::{ElectionConfig, ElectionConfigs};
use super::partition_change::{NO_LEADER_CHANGE, PartitionChangeBuilder, RECOVERED, RECOVERING};
use super::partition_of;
use super::rules::ElectionRules;
use crate::controller::brokers::register_broker::check_epoch;
use crate::controller::protections::{DecisionDraft, IsrDecision, ProtectionPolicy, Protections};
use crate::controller::unfinished::{PendingAlterPartition, RemainingWork};
use crate::controller::{Decision, Reply, SoftState, View};
use crate::image::{Partition, TopicRef};
use crate::records::{PartitionChangeRecord, Record, VersionedRecord};
use crate::types::ids::DIR_UNASSIGNED;
use crate::types::{ApiError, BrokerEpoch, ErrorCode, NodeId, Uuid};

/// Handles AlterPartition. Each partition is checked and changed on its own. The number of
/// partitions is not limited, because a broker would repeat a rejected request forever.
///
/// If the request names a partition again after changing it, the second change is rejected because
/// the partition epoch has changed. The Java controller computes both changes from the state before
/// the request, and so may write an ISR with brokers that are no longer replicas.
///
/// # Errors
/// STALE_BROKER_EPOCH if the sender is not registered with the epoch in the request.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &mut SoftState,
    version: i16,
    request: AlterPartitionRequest,
) -> Result<Decision, ApiError> {
    let sender = NodeId(request.broker_id.0);
    let epoch = BrokerEpoch(request.broker_epoch);
    check_epoch(view, sender, epoch)?;

    let pending = PendingAlterPartition {
        sender,
        epoch,
        version,
        results: Vec::with_capacity(request.topics.len()),
        topics: request.topics.into_iter(),
        partitions: Vec::new().into_iter(),
        decided_count: 0,
    };

    // An earlier request of the same broker must finish first, so this one is only queued.
    if soft.unfinished_requests.has_alter_partition_from(sender) {
        return Ok(unfinished_decision(Vec::new(), pending));
    }
    Ok(step(view, soft, pending))
}

/// Decides the next partitions of an AlterPartition request, against the current working image. The
/// decision is unfinished while partitions remain.
pub(in crate::controller) fn step(
    view: &View<'_>,
    soft: &mut SoftState,
    mut pending: PendingAlterPartition,
) -> Decision {
    let mut changes = IsrChanges {
        view,
        records: soft.protections.draft(view),
        protections: &mut soft.protections,
        sender: pending.sender,
        is_sender_stale: check_epoch(view, pending.sender, pending.epoch).is_err(),
        version: pending.version,
        rules: ElectionRules::new(ProtectionPolicy::of(view)),
        changed_partitions: BTreeSet::new(),
    };
    changes.decide_next_partitions(&mut pending);

    let draft = changes.records;
    let sick_brokers = &mut soft.protections.sick_brokers;
    sick_brokers.on_records_decided(view, &draft);
    let records = soft.protections.finish(view, draft);

    if pending.partitions.len() + pending.topics.len() > 0 {
        return unfinished_decision(records, pending);
    }
    let response = AlterPartitionResponse::default().with_topics(pending.results);
    Decision::non_atomic(records, Reply::AlterPartition(response))
}

fn unfinished_decision(records: Vec<VersionedRecord>, pending: PendingAlterPartition) -> Decision {
    let unused_reply = Reply::AlterPartition(AlterPartitionResponse::default());
    let remaining = RemainingWork::AlterIsrs(Box::new(pending));
    Decision::unfinished(records, unused_reply, remaining)
}

impl PendingAlterPartition {
    /// Moves on to the request's next topic if all partitions of the current topic are decided.
    /// Returns false if the request has no further topic.
    fn advance_to_unfinished_topic(&mut self) -> bool {
        if self.partitions.len() == 0 {
            let Some(requested_topic) = self.topics.next() else {
                return false;
            };
            let result = reply::TopicData::default()
                .with_topic_id(requested_topic.topic_id)
                .with_partitions(Vec::with_capacity(requested_topic.partitions.len()));
            self.results.push(result);
            self.partitions = requested_topic.partitions.into_iter();
        }
        true
    }
}

fn error_result(index: i32, code: ErrorCode) -> reply::PartitionData {
    reply::PartitionData::default()
        .with_partition_index(index)
        .with_error_code(code.code())
}

/// Validates the ISR changes in one step of an AlterPartition request, and collects their records.
struct IsrChanges<'a, 's> {
    view: &'a View<'a>,
    protections: &'s mut Protections,
    sender: NodeId,
    /// Whether the sender has registered again, or was unregistered, since the request's first
    /// step.
    is_sender_stale: bool,
    version: i16,
    rules: ElectionRules<'a>,
    /// The topic id and index of each partition that this step has already changed.
    changed_partitions: BTreeSet<(Uuid, i32)>,
    records: DecisionDraft<'a>,
}

impl IsrChanges<'_, '_> {
    /// Decides the next partitions of the `pending` request, up to the limit for one step.
    fn decide_next_partitions(&mut self, pending: &mut PendingAlterPartition) {
        let configs = ElectionConfigs::new(self.view);
        // The reported partitions are scattered over the image, so changing one takes twice the
        // usual time. A step therefore decides half the usual number.
        let mut partition_budget = self.view.settings.changes_per_step.div_ceil(2);

        while partition_budget > 0 && pending.advance_to_unfinished_topic() {
            let result = pending.results.last_mut().expect("a topic has begun");
            let topic = self.view.image.topic_by_id(result.topic_id);
            let topic = topic.map(|topic| (topic, configs.of_topic(topic)));

            let partition_count = pending.partitions.len().min(partition_budget);
            for requested_partition in pending.partitions.by_ref().take(partition_count) {
                let index = requested_partition.partition_index;
                result.partitions.push(match topic {
                    _ if self.is_sender_stale => error_result(index, ErrorCode::StaleBrokerEpoch),
                    Some((topic, config)) => {
                        self.decide_partition(topic, config, requested_partition)
                    }
                    None => error_result(index, ErrorCode::UnknownTopicId),
                });
            }
            pending.decided_count += partition_count;

            // A topic without partitions takes time too, so it counts as one partition.
            partition_budget -= partition_count.max(1);
        }
    }

    /// Validates the requested ISR of one partition, adds its record, and returns its result.
    fn decide_partition(
        &mut self,
        topic: TopicRef<'_>,
        config: ElectionConfig,
        mut requested: PartitionData,
    ) -> reply::PartitionData {
        let index = requested.partition_index;
        if self.version < 3 {
            // Version 2 of the request has no broker epochs. An epoch of -1 passes the epoch check.
            let member_without_epoch = |id: &BrokerId| {
                BrokerState::default()
                    .with_broker_id(*id)
                    .with_broker_epoch(-1)
            };
            requested.new_isr_with_epochs =
                requested.new_isr.iter().map(member_without_epoch).collect();
        }

        let Some(partition) = partition_of(topic, index) else {
            return error_result(index, ErrorCode::UnknownTopicOrPartition);
        };
        let old = partition.state;
        if self.changed_partitions.contains(&(topic.id(), index)) {
            return error_result(index, ErrorCode::InvalidUpdateVersion);
        }
        if let Err(code) = validate_isr_change(self.view, self.sender, old, &requested) {
            return error_result(index, code);
        }

        let isr = requested_isr(&requested);
        let sick_brokers = &mut self.protections.sick_brokers;
        let decision = sick_brokers.decide_isr_change(self.view, partition, &isr, config.min_isr);
        if decision == IsrDecision::RefuseForNow {
            // The leader keeps its ISR, and repeats the request at its next check.
            return error_result(index, ErrorCode::OperationNotAttempted);
        }

        let change = PartitionChangeBuilder::new(self.rules, partition, config.min_isr)
            .election(config.election)
            .isr(isr)
            .recovery(requested.leader_recovery_state);
        let mut result = current_state_result(index, old);
        let Some(versioned) = self.records.add(change) else {
            // Nothing changes, so the leader gets the current state.
            return result;
        };

        let mut leader = NO_LEADER_CHANGE;
        if let Record::PartitionChange(record) = &mut versioned.record {
            if self.rules.metadata_version.directory_assignment() {
                prompt_directory_report(old, record);
            }
            apply_to_result(&mut result, record);
            leader = record.leader;
        }
        self.changed_partitions.insert((topic.id(), index));

        if leader != self.sender.0 && leader != NO_LEADER_CHANGE {
            // The change is written, but it completed a reassignment that moved the leadership. The
            // sender must learn the new leader from the metadata log.
            return error_result(index, ErrorCode::NewLeaderElected);
        }
        result
    }
}

/// Makes a broker report the directory of a replica that joins the ISR without an assigned
/// directory. To do so, it repeats the unchanged directories in the record: a broker with several
/// disks reports the directory of an added replica only after a record with directories (Kafka's
/// `TopicDelta`). Without the report, the replica would stay the leader when its disk fails.
fn prompt_directory_report(old: Partition<'_>, record: &mut PartitionChangeRecord) {
    let lacks_report =
        |id: &i32| !old.isr().contains(id) && old.directory_of(*id) == Some(DIR_UNASSIGNED);
    if record.directories.is_none() && record.isr.iter().flatten().any(lacks_report) {
        record.directories = Some(old.directories().to_vec());
    }
}

/// The result that reports the current state of a partition to its leader.
fn current_state_result(index: i32, old: Partition<'_>) -> reply::PartitionData {
    reply::PartitionData::default()
        .with_partition_index(index)
        .with_leader_id(BrokerId(old.leader()))
        .with_leader_epoch(old.leader_epoch())
        .with_isr(old.isr().iter().copied().map(BrokerId).collect())
        .with_leader_recovery_state(i8::from(old.recovering()))
        .with_partition_epoch(old.partition_epoch())
}

/// Updates `result` to the state that the partition has after `record`.
fn apply_to_result(result: &mut reply::PartitionData, record: &PartitionChangeRecord) {
    if let Some(isr) = &record.isr {
        result.isr.clear();
        result.isr.extend(isr.iter().copied().map(BrokerId));
    }
    if record.leader != NO_LEADER_CHANGE {
        result.leader_id = BrokerId(record.leader);
        result.leader_epoch = result.leader_epoch.saturating_add(1);
    }
    if record.leader_recovery_state >= 0 {
        result.leader_recovery_state = record.leader_recovery_state;
    }
    result.partition_epoch = result.partition_epoch.saturating_add(1);
}

fn requested_isr(requested: &PartitionData) -> Vec<i32> {
    let members = requested.new_isr_with_epochs.iter();
    members.map(|member| member.broker_id.0).collect()
}

/// Checks that `sender` leads the partition with its current epochs, and that the ISR is valid.
fn validate_isr_change(
    view: &View<'_>,
    sender: NodeId,
    old: Partition<'_>,
    requested: &PartitionData,
) -> Result<(), ErrorCode> {
    if requested.leader_epoch > old.leader_epoch()
        || requested.partition_epoch > old.partition_epoch()
    {
        // The broker has newer metadata than this node, so there must be a newer controller.
        return Err(ErrorCode::NotController);
    }
    if requested.leader_epoch < old.leader_epoch() {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if sender.0 != old.leader() {
        return Err(ErrorCode::InvalidRequest);
    }
    if requested.partition_epoch < old.partition_epoch() {
        return Err(ErrorCode::InvalidUpdateVersion);
    }

    // The ISR must consist of distinct replicas of the partition, including its leader.
    let mut isr = requested_isr(requested);
    let requested_size = isr.len();
    isr.sort_unstable();
    isr.dedup();
    let has_only_replicas = isr.iter().all(|id| *id >= 0 && old.replicas().contains(id));
    if isr.is_empty()
        || isr.len() != requested_size
        || !has_only_replicas
        || !isr.contains(&old.leader())
    {
        return Err(ErrorCode::InvalidRequest);
    }

    // While a leader recovers from an unclean election, it must be the only ISR member. A partition
    // that has recovered cannot return to RECOVERING (KIP-704).
    match requested.leader_recovery_state {
        RECOVERED => {}
        RECOVERING if requested_size > 1 || !old.recovering() => {
            return Err(ErrorCode::InvalidRequest);
        }
        RECOVERING => {}
        _ => return Err(ErrorCode::InvalidRequest),
    }

    // Each member must be unfenced and not shutting down (KIP-841). Its epoch must be current,
    // because a broker that has restarted may have lost records (KIP-903).
    let is_eligible = |member: &BrokerState| {
        let broker = view.image.broker(NodeId(member.broker_id.0));
        let matches_epoch = |epoch| member.broker_epoch == -1 || member.broker_epoch == epoch;
        broker.is_some_and(|broker| broker.is_active() && matches_epoch(broker.epoch.0))
    };
    if !requested.new_isr_with_epochs.iter().all(is_eligible) {
        return Err(ErrorCode::IneligibleReplica);
    }
    Ok(())
}
