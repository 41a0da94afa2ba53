//! A reassignment copies whole logs as fast as links and disks allow. The brokers at both ends can
//! then look slow, stuck or unreachable, and the usual advice for that would not help.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::{ConfigMap, FoundPartition, Image, Partition, configs};
use kraftd_core::types::format::{count, number};
use kraftd_core::types::{NodeId, PartitionId, SickBroker, SickReason};

use crate::checks::table::{Check, CheckTrait};
use crate::facts::cluster::ClusterFacts;
use crate::facts::condition::Condition;
use crate::facts::layout::{THROTTLE_RATE_KEYS, THROTTLED_REPLICAS_KEYS, throttle_rate};
use crate::facts::listed::{PartitionList, PartitionName};
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::remedies::candidates::has_original_replica_in_sync;
use crate::remedies::{Action, Remedy};
use crate::wording::noun_with_names;

/// A new replica that has not grown for this long is assumed to receive nothing, and so to cause no
/// load. The limit is generous because one fetch can take many seconds over a saturated link.
const COPY_IDLE_AFTER_MS: i64 = 60_000;
/// The suggested throttle in bytes/s. kraftd does not know the capacity of a link, so it starts
/// with a rate that any link can carry.
const INITIAL_THROTTLE_RATE: u64 = 100_000;
const FOLLOWER_THROTTLE_RATE_KEY: &str = THROTTLE_RATE_KEYS[1];
const FOLLOWER_THROTTLED_REPLICAS_KEY: &str = THROTTLED_REPLICAS_KEYS[1];

/// The partitions that reassignments copy from one broker, or to it.
#[derive(Default)]
struct ReassignmentLoad {
    partitions: PartitionList,
    /// Whether the broker is the leader from which at least one of the partitions is copied.
    is_source: bool,
}

/// The brokers that receive a copy of this partition from its leader.
fn copy_targets<'a>(
    image: &'a Image,
    facts: &'a ClusterFacts,
    found_partition: FoundPartition<'a>,
) -> impl Iterator<Item = NodeId> {
    let partition = found_partition.state;
    let copying_ids = partition.adding().iter().copied().filter(move |id| {
        let progress = facts.progress(image, NodeId(*id), true);
        partition.leader() >= 0
            && image.may_lead(partition, *id)
            && !partition.isr().contains(id)
            && progress.is_none_or(|progress| progress.idle_ms < COPY_IDLE_AFTER_MS)
    });
    copying_ids.map(NodeId)
}

impl ClusterFacts {
    /// Whether a leader that is diagnosed as unreachable is also the source of a reassignment's
    /// copy. That copy may just saturate the leader's network link, which stalls its followers in
    /// the same way.
    pub fn may_be_saturated(&self, image: &Image, sick_broker: &SickBroker) -> bool {
        let is_copied = |partition: FoundPartition<'_>| {
            partition.state.leader() == sick_broker.broker.0
                && copy_targets(image, self, partition).next().is_some()
        };
        sick_broker.sick_reason == SickReason::Unreachable
            && image.partitions_not_fully_in_sync().any(is_copied)
    }
}

/// The load that the running reassignments put on each broker, by broker id.
fn loads_by_broker(subject: &Subject<'_>) -> BTreeMap<NodeId, ReassignmentLoad> {
    let mut loads = BTreeMap::<NodeId, ReassignmentLoad>::new();
    for partition in subject.image().partitions_not_fully_in_sync() {
        let mut is_copied = false;
        for target in copy_targets(subject.image(), subject.facts, partition) {
            let load = loads.entry(target).or_default();
            load.partitions.add(subject.list_length_max(), partition);
            is_copied = true;
        }

        if is_copied {
            let load = loads.entry(NodeId(partition.state.leader())).or_default();
            load.partitions.add(subject.list_length_max(), partition);
            load.is_source = true;
        }
    }
    loads
}

/// Adds a running reassignment or a throttle as a possible cause to each finding that it can
/// explain. Findings that load cannot cause are removed from `findings`, which is only a list of
/// references.
pub(super) fn add_reassignment_as_cause(subject: &Subject<'_>, findings: &mut Vec<&mut Finding>) {
    let diagnoses = subject.quorum().diagnoses();
    findings.retain(|finding| can_result_from_load(finding, &diagnoses));

    // Computing the loads reads every unhealthy or reassigning partition, so avoid it if possible.
    let loads =
        if findings.is_empty() || subject.counts.partition_count_in(Condition::Reassigning) == 0 {
            BTreeMap::new()
        } else {
            loads_by_broker(subject)
        };

    for finding in findings {
        if let Some(sick_broker) = sick_broker_diagnosis(finding, &diagnoses) {
            add_cause_to_sick_broker(subject, finding, sick_broker, &loads);
        } else if let Some((id, load)) = likeliest_load(subject, finding, None, &loads) {
            add_load_as_cause(subject, finding, id, load);
        }
    }
}

/// The diagnosis that a `broker-sick` finding reports. Other findings have none.
fn sick_broker_diagnosis<'a>(
    finding: &Finding,
    diagnoses: &'a BTreeMap<NodeId, SickBroker>,
) -> Option<&'a SickBroker> {
    if finding.check != Check::BrokerSick {
        return None;
    }
    diagnoses.get(finding.brokers.first()?)
}

fn can_result_from_load(finding: &Finding, diagnoses: &BTreeMap<NodeId, SickBroker>) -> bool {
    // A hung or outdated broker applies no metadata, which no replication load explains.
    let sick_reason =
        sick_broker_diagnosis(finding, diagnoses).map(|sick_broker| sick_broker.sick_reason);
    let applies_no_metadata = matches!(sick_reason, Some(SickReason::Hung | SickReason::Outdated));
    finding.check.has_trait(CheckTrait::Overload) && !applies_no_metadata
}

/// Rewrites the finding of a sick broker if a replication throttle or the load of a reassignment
/// can explain its diagnosis.
fn add_cause_to_sick_broker(
    subject: &Subject<'_>,
    finding: &mut Finding,
    sick_broker: &SickBroker,
    loads: &BTreeMap<NodeId, ReassignmentLoad>,
) {
    let is_unreachable_leader = sick_broker.sick_reason == SickReason::Unreachable;

    // Check for a throttle before checking for load. The advice for load is to set a low throttle,
    // which would worsen the stall of a follower that is already throttled.
    if !is_unreachable_leader
        && let Some(rate) = throttle_on_in_sync_follower(subject.image(), sick_broker.broker)
    {
        reword_stalled_follower_finding(finding, sick_broker);
        add_throttle_as_cause(finding, rate);
        return;
    }

    let Some((loaded_broker, load)) = likeliest_load(subject, finding, Some(sick_broker), loads)
    else {
        return;
    };

    if is_unreachable_leader {
        // Only a copy from this leader can stall all of its followers. A load elsewhere cannot.
        let is_copied_from_leader = loaded_broker == sick_broker.broker && load.is_source;
        if !is_copied_from_leader {
            return;
        }
        reword_unreachable_leader_finding(finding, sick_broker);
    } else {
        reword_stalled_follower_finding(finding, sick_broker);
    }
    add_load_as_cause(subject, finding, loaded_broker, load);
}

/// Among the brokers involved in a finding, picks the broker whose reassignment load most likely
/// explains the finding. Returns its id and its load.
fn likeliest_load<'a>(
    subject: &Subject<'_>,
    finding: &Finding,
    sick_broker: Option<&SickBroker>,
    loads: &'a BTreeMap<NodeId, ReassignmentLoad>,
) -> Option<(NodeId, &'a ReassignmentLoad)> {
    let involved_ids = involved_brokers(subject, finding, sick_broker);
    let loaded_brokers = involved_ids
        .iter()
        .filter_map(|id| Some((*id, loads.get(id)?)));

    // Load on a leader delays all of its followers, so prefer a source of a copy to a target.
    loaded_brokers.min_by_key(|(_, load)| !load.is_source)
}

/// Returns the follower throttle of broker `id` in bytes/s, if it applies to a replica that is in
/// the ISR. Kafka throttles even a new replica that has joined the ISR, whenever that replica is
/// behind the leader.
fn throttle_on_in_sync_follower(image: &Image, id: NodeId) -> Option<u64> {
    let rate = throttle_rate(image, id, FOLLOWER_THROTTLE_RATE_KEY)?;

    let is_in_sync_follower =
        |partition: Partition<'_>| partition.leader() != id.0 && partition.isr().contains(&id.0);
    let throttles_in_sync_replica = |(name, config): (&str, &ConfigMap)| {
        let throttled_replicas = config.get(FOLLOWER_THROTTLED_REPLICAS_KEY);
        let Some((replicas, topic)) = throttled_replicas.zip(image.topic_by_name(name)) else {
            return false;
        };

        // The entries are `partition:broker`, or a single `*`.
        let mut entries = replicas.split(',').map(str::trim);
        entries.any(|entry| match entry.split_once(':') {
            Some((index, broker)) if broker.parse() == Ok(id.0) => {
                let index = index.parse().ok().map(PartitionId);
                let partition = index.and_then(|index| topic.partition(index));
                partition.is_some_and(is_in_sync_follower)
            }
            None if entry == "*" => topic
                .partitions()
                .any(|(_, partition)| is_in_sync_follower(partition)),
            _ => false,
        })
    };
    image
        .configs_of(configs::TOPIC)
        .any(throttles_in_sync_replica)
        .then_some(rate)
}

/// Edits the finding's text to name a replication throttle of `rate` bytes/s as the cause, and its
/// advice to suggest raising the throttle.
fn add_throttle_as_cause(finding: &mut Finding, rate: u64) {
    finding.text += &format!(
        " A replication throttle of {} bytes/s applies to it, which also holds back a replica \
         that has just joined the ISR.",
        number(rate)
    );
    finding.advice.precede_step(
        "Raise the throttle above the rate at which producers write, or remove it once the \
         reassignment has ended. If the problem remains:",
    );
}

/// The brokers of a finding, and the leaders from which they replicate.
fn involved_brokers(
    subject: &Subject<'_>,
    finding: &Finding,
    sick_broker: Option<&SickBroker>,
) -> Vec<NodeId> {
    let peers = sick_broker
        .iter()
        .flat_map(|sick_broker| &sick_broker.peers);
    let effects = finding.effects.iter();
    let partitions = effects.flat_map(|effect| subject.partitions(&effect.partitions));
    let leaders = BTreeSet::from_iter(partitions.map(|partition| partition.state.leader()));

    let named_brokers = finding.brokers.iter().copied();
    named_brokers
        .chain(peers.copied())
        .chain(leaders.into_iter().map(NodeId))
        .collect()
}

/// Rewords the finding of an unreachable leader to say only that its followers fall behind, and
/// drops the advice to stop the leader. A stop would only move the reassignment's load to the next
/// leader.
fn reword_unreachable_leader_finding(finding: &mut Finding, sick_broker: &SickBroker) {
    let id = sick_broker.broker;
    let followers = noun_with_names("broker", &sick_broker.peers);
    finding.text =
        format!("New messages of broker {id} do not reach its followers in time ({followers}).");
    let step = format!(
        "Check the connections from the other brokers to the advertised.listeners of broker {id}."
    );
    finding.replace_step(step, vec![Action::Inspect(id).into()]);
}

/// Rewords the finding of a stalled follower. Its usual text says that the broker replicates
/// nothing, but the broker may be receiving the reassignment's copy all the time.
fn reword_stalled_follower_finding(finding: &mut Finding, sick_broker: &SickBroker) {
    if !sick_broker.peers.is_empty() {
        let id = sick_broker.broker;
        let leaders = noun_with_names("broker", &sick_broker.peers);
        finding.text = format!("Broker {id} does not get the new messages of {leaders} in time.");
    }
}

/// Names the reassignment that loads broker `id` as a possible cause, and puts the commands that
/// throttle or cancel it before the finding's other remedies.
fn add_load_as_cause(
    subject: &Subject<'_>,
    finding: &mut Finding,
    id: NodeId,
    load: &ReassignmentLoad,
) {
    let direction = if load.is_source { "from" } else { "to" };
    finding.text += &format!(
        " A reassignment of {} is copying {direction} broker {id}, which can saturate its network \
         or disks.",
        count(load.partitions.count, "partition")
    );
    finding.ends_with_since = false;

    let mut reassignments_to_throttle = Vec::new();
    let mut reassignments_to_cancel = Vec::new();
    for found in subject.partitions(&load.partitions) {
        let name = PartitionName::of(found.topic, found.index);
        let partition = found.state;

        let mut target_replicas = partition.replicas().to_vec();
        target_replicas.retain(|id| !partition.removing().contains(id));
        reassignments_to_throttle.push((name.clone(), target_replicas));

        if has_original_replica_in_sync(partition) {
            reassignments_to_cancel.push((name, partition.replicas().to_vec()));
        }
    }

    let partitions = subject.partitions(&load.partitions);
    let targets = partitions.map(|partition| (partition, partition.state.adding()));
    let is_running = |id| subject.image().is_active(id);
    let throttle =
        Action::throttle_if_broker_is_down(targets, is_running, INITIAL_THROTTLE_RATE).unwrap_or(
            Action::ThrottleReassignments(reassignments_to_throttle, INITIAL_THROTTLE_RATE),
        );

    let mut advice = format!(
        "The first two commands throttle the reassignment to {} bytes/s; then raise that rate \
         step by step.",
        number(INITIAL_THROTTLE_RATE)
    );
    let mut remedies = vec![Remedy::from(throttle)];
    if !reassignments_to_cancel.is_empty() {
        advice += " To cancel it instead, run the other commands.";
        remedies.push(Action::CancelReassignments(reassignments_to_cancel).into());
    }
    if load.partitions.is_cut() {
        advice += " `kraftd status --all` prints the commands for all partitions.";
    }

    let step = format!("{advice} If the problem outlasts the load:");
    finding.advice.precede_step(step);
    finding.remedies.splice(..0, remedies);
}
