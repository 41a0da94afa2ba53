//! AlterPartition (KIP-497, KIP-704, KIP-841, KIP-903). Brokers act on the error code, so each
//! partition must get the first that applies. Otherwise it gets the requested ISR and recovery
//! state, and the reply has the result, or says that another leader was elected. With
//! `kraftd.sick.broker.action=failover`, a request to drop all followers may be refused for one
//! session, if the leader is listed or could then take no writes.

use kafka_protocol::messages::alter_partition_request::PartitionData;
use kafka_protocol::messages::alter_partition_response::PartitionData as PartitionResult;
use kafka_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, BrokerId};
use kraftd_core::records::Record;
use kraftd_core::types::{ErrorCode as Code, Uuid};

use super::model::{self, Found, contains_all, has_duplicate};
use super::partitions_changed::Plan;
use super::{Decision, Soft, Verdict, first};
use crate::invariants::only_sick_listed::may_act;

/// Each member with the broker epoch that the leader knows; -1 skips its check.
fn members(version: i16, wanted: &PartitionData) -> Vec<(i32, i64)> {
    let with_epochs = wanted.new_isr_with_epochs.iter();
    match version {
        ..3 => wanted.new_isr.iter().map(|id| (id.0, -1)).collect(),
        _ => Vec::from_iter(with_epochs.map(|it| (it.broker_id.0, it.broker_epoch))),
    }
}

#[rustfmt::skip]
fn error(
    found: &Found<'_>,
    sender: i32,
    wanted: &PartitionData,
    members: &[(i32, i64)],
) -> Option<Verdict> {
    let (old, isr) = (&found.old, Vec::from_iter(members.iter().map(|it| it.0)));
    let (leader_epoch, epoch) = (wanted.leader_epoch, wanted.partition_epoch);
    let brokers = members.iter().filter_map(|it| Some((model::broker(found.image, it.0)?, it.1)));
    let is_stale = brokers.clone().any(|(broker, epoch)| epoch != -1 && epoch != broker.epoch.0);
    let shuts_down = brokers.clone().any(|it| !it.0.fenced && it.0.in_controlled_shutdown);
    let is_fenced = brokers.clone().any(|it| it.0.fenced);
    let (recovery, invalid) = (wanted.leader_recovery_state, Code::InvalidRequest);
    let ineligible = Code::IneligibleReplica;
    first(&[
        (leader_epoch > old.leader_epoch, Code::NotController, "ISR of a future leader epoch"),
        (epoch > found.partition_epoch, Code::NotController, "ISR of a future partition epoch"),
        (leader_epoch < old.leader_epoch, Code::FencedLeaderEpoch, "ISR of an old leader epoch"),
        (sender != old.leader, invalid, "ISR from no leader"),
        (epoch < found.partition_epoch, Code::InvalidUpdateVersion, "ISR of an old epoch"),
        (!contains_all(&old.replicas, &isr), invalid, "ISR with no replica"),
        (has_duplicate(&isr), invalid, "ISR with a duplicate"),
        (!isr.contains(&sender), invalid, "ISR without its leader"),
        (!(0..=1).contains(&recovery), invalid, "ISR with an unknown recovery state"),
        (recovery == 1 && !old.is_recovering, invalid, "ISR that begins a recovery"),
        (recovery == 1 && isr.len() > 1, invalid, "ISR that grows in a recovery"),
        (brokers.count() < isr.len(), ineligible, "ISR with an unregistered broker"),
        (is_fenced, ineligible, "ISR with a fenced broker"),
        (shuts_down, ineligible, "ISR with a broker that shuts down"),
        (is_stale, ineligible, "ISR with a stale broker epoch"),
    ])
}

/// After one session of refusals, the leader's next check of its followers must succeed.
fn may_keep_followers(it: &Decision<'_>, soft: &mut Soft, found: &Found<'_>) -> bool {
    let (leader, now) = (found.old.leader, it.now.instant.0);
    let lag = it.settings.static_configs.get("replica.lag.time.max.ms");
    let check_ms = lag.and_then(|it| it.parse().ok()).unwrap_or(30_000_u64) / 2;
    let since = soft.kept_isrs.entry(leader).or_insert(now);
    if now - *since > it.settings.session_timeout_ms + check_ms {
        *since = now;
    }
    may_act(it.before, it.settings)
        && (found.min_isr() > 1 || found.is_sick(leader))
        && now - *since <= it.settings.session_timeout_ms
}

/// The partitions of a request that one step decides, each with its topic.
pub(crate) struct Slice {
    pub version: i16,
    /// The broker and its epoch.
    pub sender: (i32, i64),
    pub partitions: Vec<(Uuid, PartitionData)>,
}

impl Slice {
    pub(super) fn whole(version: i16, request: &AlterPartitionRequest) -> Self {
        let partitions = request.topics.iter().flat_map(|topic| {
            let own = topic.partitions.iter();
            own.map(|wanted| (topic.topic_id, wanted.clone()))
        });
        Self {
            version,
            sender: (request.broker_id.0, request.broker_epoch),
            partitions: partitions.collect(),
        }
    }
}

/// The result that the response must have for one partition, with its topic and its reason.
#[derive(Debug)]
pub(super) struct Expected {
    topic_id: Uuid,
    result: PartitionResult,
    why: Option<&'static str>,
}

fn has_record(it: &Decision<'_>, found: &Found<'_>) -> bool {
    it.records().any(|record| {
        matches!(record, Record::PartitionChange(change)
            if (change.topic_id, change.partition_id) == found.key)
    })
}

/// Checks the records of a step, and returns the results of its partitions.
pub(super) fn holds(it: &mut Decision<'_>, soft: &mut Soft, slice: &Slice) -> Vec<Expected> {
    let (sender, sender_epoch) = slice.sender;
    let is_stale = model::broker(it.before, sender).is_none_or(|it| it.epoch.0 != sender_epoch);
    let mut plan = Plan::default();
    let mut changed = Vec::new();
    let mut expected = Vec::new();

    for (topic_id, wanted) in &slice.partitions {
        let topic = it.before.topic_by_id(*topic_id);
        let found = Found::new(it.before, topic, wanted.partition_index);
        let members = members(slice.version, wanted);
        let mut verdict = match &found {
            _ if is_stale => Some((Code::StaleBrokerEpoch, "ISR slice of a stale broker epoch")),
            None if topic.is_none() => Some((Code::UnknownTopicId, "ISR of an unknown topic")),
            None => Some((Code::UnknownTopicOrPartition, "ISR of no partition")),
            Some(found) if changed.contains(&found.key) => {
                Some((Code::InvalidUpdateVersion, "ISR changed twice"))
            }
            Some(found) => error(found, sender, wanted, &members).or_else(|| {
                let drops_all = members.len() == 1 && found.old.isr.len() > 1;
                (drops_all && !has_record(it, found) && may_keep_followers(it, soft, found))
                    .then_some((Code::OperationNotAttempted, "ISR without followers refused"))
            }),
        };

        let mut result = PartitionResult::default().with_partition_index(wanted.partition_index);
        if let (Some(found), None) = (&found, verdict) {
            let mut wish = found.wish();
            wish.state.isr = members.iter().map(|it| it.0).collect();
            wish.state.is_recovering = wanted.leader_recovery_state == 1;
            let due = found.next(wish);
            let new = due.states(it, found).remove(0);
            let is_change = plan.add(found, due);
            changed.extend(is_change.then_some(found.key));

            if new.leader == found.old.leader {
                result = result
                    .with_leader_id(BrokerId(new.leader))
                    .with_leader_epoch(new.leader_epoch)
                    .with_partition_epoch(found.partition_epoch + i32::from(is_change))
                    .with_leader_recovery_state(i8::from(new.is_recovering))
                    .with_isr(new.isr.into_iter().map(BrokerId).collect());
            } else {
                verdict = Some((Code::NewLeaderElected, "ISR that elects another leader"));
            }
        }

        if let Some((code, why)) = verdict {
            result.error_code = code.code();
            it.count(why);
        }
        expected.push(Expected {
            topic_id: *topic_id,
            result,
            why: verdict.map(|(_, why)| why),
        });
    }

    plan.holds(it, true);
    expected
}

pub(super) fn is_answered(expected: &[Expected], response: &AlterPartitionResponse) {
    let results = Vec::from_iter(response.topics.iter().flat_map(|topic| {
        let own = topic.partitions.iter();
        own.map(|result| (topic.topic_id, result))
    }));
    invariant!(
        results.len() == expected.len(),
        "{response:?} instead of {expected:?}"
    );

    for (found, due) in results.into_iter().zip(expected) {
        invariant!(
            found == (due.topic_id, &due.result),
            "{found:?} instead of {:?} ({:?})",
            due.result,
            due.why
        );
    }
}
