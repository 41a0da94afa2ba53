//! AlterPartition (KIP-497, KIP-841, KIP-903): a leader reports its in-sync replicas.
//!
//! A broker reports all its pending changes at once: thousands, when another broker has returned.
//! So the request is decided in slices, each of them like a request of its own, and the response
//! follows the last one. A leader that reads "not applied" returns to its old ISR, and must never
//! do so while the log has the new one:
//!
//! * The result of a slice is final. If the sender's epoch becomes stale, only the partitions of
//!   the later slices get that error.
//! * The requests of one broker are decided in their order. Otherwise a repeated request could be
//!   rejected for a replica that is eligible when the slice of the first request has its turn.
//! * The loss of the leadership fails the whole request with NOT_CONTROLLER. The broker then keeps
//!   its changes pending, and repeats them.

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData};
use kafka_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerId, alter_partition_response as reply,
};

use super::leaders::{ElectionConfig, ElectionConfigs};
use super::partition_change::{Change, NO_LEADER_CHANGE, RECOVERED, RECOVERING};
use super::rules::Rules;
use crate::controller::brokers::register_broker::check_epoch;
use crate::controller::safeguards::{DecisionDraft, IsrDecision, SafeguardPolicy, Safeguards};
use crate::controller::unfinished::AlteringIsrs;
use crate::controller::{Decision, Reply, SoftState, View};
use crate::image::{FoundPartition, Partition, TopicRef};
use crate::records::{PartitionChangeRecord, Record, VersionedRecord};
use crate::types::ids::DIR_UNASSIGNED;
use crate::types::{ApiError, BrokerEpoch, ErrorCode, NodeId, PartitionId, Uuid};

/// Checks and changes each partition on its own. Their number is not limited: a broker would repeat
/// a rejected request forever.
///
/// If the request names a partition again after changing it, the second change is rejected because
/// the partition epoch has changed. Java computes both from the same state, which may write an ISR
/// with brokers that are no longer replicas.
///
/// # Errors
/// STALE_BROKER_EPOCH.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &mut SoftState,
    version: i16,
    request: AlterPartitionRequest,
) -> Result<Decision, ApiError> {
    let sender = NodeId(request.broker_id.0);
    let epoch = BrokerEpoch(request.broker_epoch);
    check_epoch(view, sender, epoch)?;

    let altering = AlteringIsrs {
        sender,
        epoch,
        version,
        results: Vec::with_capacity(request.topics.len()),
        topics: request.topics.into_iter(),
        partitions: Vec::new().into_iter(),
        decided: 0,
    };
    if soft.works.has_isr_changes_of(sender) {
        return Ok(unfinished(Vec::new(), altering));
    }
    Ok(step(view, soft, altering))
}

/// Decides the next slice of a request, against the current state.
pub(in crate::controller) fn step(
    view: &View<'_>,
    soft: &mut SoftState,
    mut altering: AlteringIsrs,
) -> Decision {
    let mut changes = Changes {
        view,
        records: soft.safeguards.draft(view),
        safeguards: &mut soft.safeguards,
        sender: altering.sender,
        is_sender_stale: check_epoch(view, altering.sender, altering.epoch).is_err(),
        version: altering.version,
        rules: Rules::new(SafeguardPolicy::of(view)),
        changed: BTreeSet::new(),
    };
    changes.add_slice(&mut altering);

    let draft = changes.records;
    soft.safeguards.on_isr_changes_decided(view, &draft);
    let records = soft.safeguards.finish(view, draft);

    if altering.partitions.len() + altering.topics.len() > 0 {
        return unfinished(records, altering);
    }
    let response = AlterPartitionResponse::default().with_topics(altering.results);
    Decision::loose(records, Reply::AlterPartition(response))
}

fn unfinished(records: Vec<VersionedRecord>, altering: AlteringIsrs) -> Decision {
    let unused_reply = Reply::AlterPartition(AlterPartitionResponse::default());
    Decision::unfinished(records, unused_reply, altering)
}

impl AlteringIsrs {
    /// Begins the next topic if the current one has no partition left. False after the last one.
    fn advance(&mut self) -> bool {
        if self.partitions.len() == 0 {
            let Some(requested) = self.topics.next() else {
                return false;
            };
            let result = reply::TopicData::default()
                .with_topic_id(requested.topic_id)
                .with_partitions(Vec::with_capacity(requested.partitions.len()));
            self.results.push(result);
            self.partitions = requested.partitions.into_iter();
        }
        true
    }
}

fn rejected(index: i32, code: ErrorCode) -> reply::PartitionData {
    reply::PartitionData::default()
        .with_partition_index(index)
        .with_error_code(code.code())
}

/// The changes of one slice.
struct Changes<'a, 's> {
    view: &'a View<'a>,
    safeguards: &'s mut Safeguards,
    sender: NodeId,
    /// The broker has registered again, or was removed, since the first slice.
    is_sender_stale: bool,
    version: i16,
    rules: Rules<'a>,
    /// The partitions that have a record.
    changed: BTreeSet<(Uuid, i32)>,
    records: DecisionDraft<'a>,
}

impl Changes<'_, '_> {
    fn add_slice(&mut self, altering: &mut AlteringIsrs) {
        let configs = ElectionConfigs::new(self.view);
        // These partitions are spread over the whole image, so each costs twice the usual time.
        let mut left = self.view.settings.slice.div_ceil(2);

        while left > 0 && altering.advance() {
            let result = altering.results.last_mut().expect("a topic has begun");
            let topic = self.view.image.topic_by_id(result.topic_id);
            let topic = topic.map(|topic| (topic, configs.of_topic(topic)));

            let count = altering.partitions.len().min(left);
            for wanted in altering.partitions.by_ref().take(count) {
                let index = wanted.partition_index;
                result.partitions.push(match topic {
                    _ if self.is_sender_stale => rejected(index, ErrorCode::StaleBrokerEpoch),
                    Some((topic, config)) => self.add(topic, config, wanted),
                    None => rejected(index, ErrorCode::UnknownTopicId),
                });
            }
            altering.decided += count;

            // A topic without partitions costs time too.
            left -= count.max(1);
        }
    }

    fn add(
        &mut self,
        topic: TopicRef<'_>,
        config: ElectionConfig,
        mut wanted: PartitionData,
    ) -> reply::PartitionData {
        let index = wanted.partition_index;
        if self.version < 3 {
            // Version 2 has no broker epochs; -1 skips their check.
            let member = |id: &BrokerId| {
                BrokerState::default()
                    .with_broker_id(*id)
                    .with_broker_epoch(-1)
            };
            wanted.new_isr_with_epochs = wanted.new_isr.iter().map(member).collect();
        }
        let Some(old) = topic.partition(PartitionId(index)) else {
            return rejected(index, ErrorCode::UnknownTopicOrPartition);
        };
        if self.changed.contains(&(topic.id(), index)) {
            return rejected(index, ErrorCode::InvalidUpdateVersion);
        }
        if let Err(code) = check(self.view, self.sender, old, &wanted) {
            return rejected(index, code);
        }
        let isr = wanted.new_isr_with_epochs.iter();
        let partition = FoundPartition {
            topic,
            index: PartitionId(index),
            state: old,
        };
        let isr = Vec::from_iter(isr.map(|it| it.broker_id.0));
        let decision =
            self.safeguards
                .decide_isr_change(self.view, partition, &isr, config.min_isr);
        if decision == IsrDecision::RefuseForNow {
            // The leader keeps its ISR, and repeats the request at its next check.
            return rejected(index, ErrorCode::OperationNotAttempted);
        }
        let change = Change::new(self.rules, partition, config.min_isr)
            .election(config.election)
            .isr(isr)
            .recovery(wanted.leader_recovery_state);
        let mut state = State::of(old);
        let Some(written) = self.records.add(change) else {
            return state.reply(index);
        };
        let mut leader = NO_LEADER_CHANGE;
        if let Record::PartitionChange(record) = &mut written.record {
            if self.rules.metadata_version.directory_assignment() {
                prompt_directory_report(old, record);
            }
            state.apply(record);
            leader = record.leader;
        }
        self.changed.insert((topic.id(), index));
        if leader != self.sender.0 && leader != NO_LEADER_CHANGE {
            // The change is written, but it completed a reassignment that moved the leadership. The
            // sender must read that from the log first.
            return rejected(index, ErrorCode::NewLeaderElected);
        }
        state.reply(index)
    }
}

/// Repeats the directories if a replica without one joins the ISR. A broker with several disks
/// reports the disk of an added replica only after such a record (Kafka's `TopicDelta`).
/// Without the report, the replica would stay the leader when its disk fails.
fn prompt_directory_report(old: Partition<'_>, record: &mut PartitionChangeRecord) {
    let lacks_report =
        |id: &i32| !old.isr().contains(id) && old.directory_of(*id) == Some(DIR_UNASSIGNED);
    if record.directories.is_none() && record.isr.iter().flatten().any(lacks_report) {
        record.directories = Some(old.directories().to_vec());
    }
}

/// The partition after the change, for the reply.
struct State {
    isr: Vec<i32>,
    leader: i32,
    leader_epoch: i32,
    partition_epoch: i32,
    recovery: i8,
}

impl State {
    fn of(old: Partition<'_>) -> Self {
        Self {
            isr: old.isr().to_vec(),
            leader: old.leader(),
            leader_epoch: old.leader_epoch(),
            partition_epoch: old.partition_epoch(),
            recovery: i8::from(old.recovering()),
        }
    }

    fn apply(&mut self, record: &PartitionChangeRecord) {
        if let Some(isr) = &record.isr {
            self.isr.clone_from(isr);
        }
        if record.leader != NO_LEADER_CHANGE {
            self.leader = record.leader;
            self.leader_epoch = self.leader_epoch.saturating_add(1);
        }
        if record.leader_recovery_state >= 0 {
            self.recovery = record.leader_recovery_state;
        }
        self.partition_epoch = self.partition_epoch.saturating_add(1);
    }

    fn reply(self, index: i32) -> reply::PartitionData {
        reply::PartitionData::default()
            .with_partition_index(index)
            .with_leader_id(BrokerId(self.leader))
            .with_leader_epoch(self.leader_epoch)
            .with_isr(self.isr.into_iter().map(BrokerId).collect())
            .with_leader_recovery_state(self.recovery)
            .with_partition_epoch(self.partition_epoch)
    }
}

fn check(
    view: &View<'_>,
    sender: NodeId,
    old: Partition<'_>,
    wanted: &PartitionData,
) -> Result<(), ErrorCode> {
    if wanted.leader_epoch > old.leader_epoch() || wanted.partition_epoch > old.partition_epoch() {
        // The broker has newer metadata than this node, so there must be a newer controller.
        return Err(ErrorCode::NotController);
    }
    if wanted.leader_epoch < old.leader_epoch() {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if sender.0 != old.leader() {
        return Err(ErrorCode::InvalidRequest);
    }
    if wanted.partition_epoch < old.partition_epoch() {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let mut isr: Vec<i32> = wanted
        .new_isr_with_epochs
        .iter()
        .map(|it| it.broker_id.0)
        .collect();
    let len = isr.len();
    isr.sort_unstable();
    isr.dedup();
    let replicas = isr.iter().all(|id| *id >= 0 && old.replicas().contains(id));
    if isr.is_empty() || isr.len() != len || !replicas || !isr.contains(&old.leader()) {
        return Err(ErrorCode::InvalidRequest);
    }
    match wanted.leader_recovery_state {
        RECOVERED => {}
        RECOVERING if len > 1 || !old.recovering() => return Err(ErrorCode::InvalidRequest),
        RECOVERING => {}
        _ => return Err(ErrorCode::InvalidRequest),
    }
    let is_eligible = |member: &BrokerState| {
        let broker = view.image.broker(NodeId(member.broker_id.0));
        let is_known = |epoch| member.broker_epoch == -1 || member.broker_epoch == epoch;
        broker.is_some_and(|broker| broker.is_active() && is_known(broker.epoch.0))
    };
    match wanted.new_isr_with_epochs.iter().all(is_eligible) {
        true => Ok(()),
        false => Err(ErrorCode::IneligibleReplica),
    }
}
