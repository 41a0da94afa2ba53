//! Advice on reassignments and on the throttles of brokers.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kraftd_core::controller::configs::releases::has_kafka_3;
use kraftd_core::image::{ConfigResource, FoundPartition, configs};
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{EXAMPLES_MAX, count, form, number};

use super::table::Check;
use crate::facts::condition::Condition;
use crate::facts::layout::{
    INTER_BROKER_THROTTLE_KEYS, THROTTLE_RATE_KEYS, THROTTLED_REPLICAS_KEYS, throttle_rate,
};
use crate::facts::listed::PartitionList;
use crate::facts::progress;
use crate::facts::since::Since;
use crate::facts::subject::{Subject, brokers_have};
use crate::facts::survey::{ListsByCondition, PartitionSurvey};
use crate::finding::Finding;
use crate::remedies::Action;
use crate::remedies::candidates::has_original_replica_in_sync;
use crate::remedies::explain::earliest_onset;

/// Reports stuck and running reassignments, and throttles that no reassignment needs.
pub(crate) fn findings(subject: &Subject<'_>, survey: &PartitionSurvey) -> Vec<Finding> {
    let reassigning_partitions = &survey.partitions_by_condition[Condition::Reassigning as usize];
    let running_finding = if reassigning_partitions.count > survey.stuck_reassignments.count {
        running_reassignments_finding(subject, reassigning_partitions)
    } else {
        None
    };

    // Keep the throttle of a running move between a broker's log directories. Without it, the move
    // could fill its target disk at once.
    let is_moving_between_disks = subject.facts.disks().any(|disk| !disk.copies.is_empty());
    let removable_rates = if is_moving_between_disks {
        &INTER_BROKER_THROTTLE_KEYS[..]
    } else {
        &THROTTLE_RATE_KEYS
    };

    let findings = [
        stuck_reassignments_finding(subject, &survey.stuck_reassignments),
        running_finding,
        leftover_throttle_finding(subject, removable_rates),
    ];
    findings.into_iter().flatten().collect()
}

/// Builds a finding about the reassignments of the listed partitions, or returns `None` if the list
/// is empty. `detail` is inserted into the finding's text after "being reassigned".
fn reassignment_finding(
    subject: &Subject<'_>,
    partition_list: &PartitionList,
    check: Check,
    detail: &str,
    advice: &str,
) -> Option<Finding> {
    partition_list.names().next()?;

    let mut lists = ListsByCondition::default();
    lists[Condition::Reassigning as usize] = partition_list.clone();
    let since = earliest_onset(subject, &lists);
    let text = format!(
        "{} {} being reassigned{}{detail}: {}.",
        count(partition_list.count, "partition"),
        form(partition_list.count, "is", "are"),
        Since::to_message_suffix(since, subject.now),
        partition_list.examples()
    );

    let partitions = subject.partitions(partition_list);
    let replicas = partitions.flat_map(|partition| partition.state.replicas());
    let brokers = BTreeSet::from_iter(replicas.copied().map(NodeId));
    Some(Finding {
        since,
        topics: partition_list.topics().cloned().collect(),
        partitions: partition_list.names().collect(),
        brokers: Vec::from_iter(brokers),
        ..Finding::new(check, text, advice)
    })
}

/// Reports the running reassignments, with their throttle and their progress.
fn running_reassignments_finding(
    subject: &Subject<'_>,
    reassigning: &PartitionList,
) -> Option<Finding> {
    let throttle = lowest_throttle(subject, reassigning);
    let detail = throttle
        .map(|rate| format!(", with a throttle of {} bytes/s", number(rate)))
        .unwrap_or_default();
    let (check, advice) = progress_advice(subject, reassigning, throttle.is_some());

    let targets_and_leaders = subject
        .partitions(reassigning)
        .flat_map(|partition| [partition.state.adding(), &[partition.state.leader()]].concat());
    let brokers_to_inspect = BTreeSet::from_iter(targets_and_leaders.filter(|id| *id >= 0))
        .into_iter()
        .take(EXAMPLES_MAX);
    let finding = reassignment_finding(subject, reassigning, check, &detail, &advice)?;
    Some(finding.suggesting(brokers_to_inspect.map(NodeId).map(Action::Inspect)))
}

/// The lowest replication throttle that applies to these reassignments, in bytes/s.
fn lowest_throttle(subject: &Subject<'_>, reassigning: &PartitionList) -> Option<u64> {
    // A throttle rate applies only on the broker that has it, and only to topics whose config lists
    // throttled replicas.
    let mut throttled_brokers = BTreeSet::<NodeId>::new();
    for FoundPartition { topic, state, .. } in subject.partitions(reassigning) {
        let replica_lists =
            THROTTLED_REPLICAS_KEYS.map(|key| topic.config().and_then(|config| config.get(key)));
        if replica_lists
            .into_iter()
            .flatten()
            .any(|replicas| !replicas.trim().is_empty())
        {
            throttled_brokers.extend(state.replicas().iter().copied().map(NodeId));
        }
    }

    let rates = throttled_brokers.into_iter().flat_map(|id| {
        INTER_BROKER_THROTTLE_KEYS.map(|key| throttle_rate(subject.image(), id, key))
    });
    rates.flatten().min()
}

/// Returns advice that describes the progress of the slowest target brokers, and says what to do.
/// The returned check is `ReassignmentStuck` if a target is stuck, and otherwise `Reassigning`.
fn progress_advice(
    subject: &Subject<'_>,
    reassigning: &PartitionList,
    is_throttled: bool,
) -> (Check, String) {
    let targets = BTreeSet::from_iter(
        subject
            .partitions(reassigning)
            .flat_map(|partition| partition.state.adding()),
    );
    let mut measurements = Vec::from_iter(
        targets
            .into_iter()
            .filter_map(|id| subject.facts.progress(subject.image(), NodeId(*id), true)),
    );

    // Stuck targets come first, then those without an estimate, then those with the most time left.
    measurements.sort_by_key(|progress| (!progress.is_stuck, progress.left_ms().map(Reverse)));
    let slowest_targets = measurements.iter().take(3);
    let progress_text = String::from_iter(
        slowest_targets.map(|measurement| progress::describe_progress(measurement) + " "),
    );

    let (check, instruction) = match measurements.first() {
        None => (
            Check::Reassigning,
            "The metadata does not show the progress. If it takes too long, check",
        ),
        Some(slowest_target) if slowest_target.is_stuck => (Check::ReassignmentStuck, "Check"),
        Some(_) => (Check::Reassigning, "If it takes too long, check"),
    };
    let mut brokers = subject
        .partitions(reassigning)
        .flat_map(|partition| partition.state.replicas());
    let throttle_clause = if !is_throttled && !measurements.is_empty() {
        ""
    } else if brokers.all(|id| subject.image().is_active(*id)) {
        ", and raise the throttle with kafka-reassign-partitions.sh --execute --additional \
         --throttle"
    } else {
        // The reassignment tool would wait for the broker that is down.
        ", and raise any leader.replication.throttled.rate and follower.replication.throttled.rate \
         of the running brokers with kafka-configs.sh"
    };
    let advice =
        format!("{progress_text}{instruction} the leaders and the new replicas{throttle_clause}.");
    (check, advice)
}

/// Reports the reassignments whose leader or target broker is down.
fn stuck_reassignments_finding(subject: &Subject<'_>, stuck: &PartitionList) -> Option<Finding> {
    // A cancellation deletes the new replicas. If no original replica is in sync, the controller
    // refuses the cancellation, or holds an unclean election if the topic allows that.
    let partitions = stuck.names().zip(subject.partitions(stuck));
    let cancellable_reassignments = partitions
        .filter(|(_, partition)| has_original_replica_in_sync(partition.state))
        .map(|(name, partition)| (name, partition.state.replicas().to_vec()));
    let mut cancellable_reassignments = Vec::from_iter(cancellable_reassignments);
    let is_partial = stuck.is_cut() || cancellable_reassignments.len() > subject.examples_max();
    cancellable_reassignments.truncate(subject.examples_max());

    let advice = if cancellable_reassignments.is_empty() && stuck.is_cut() {
        "Start the missing broker. `kraftd status --all` says whether some of the reassignments \
         can be cancelled without a loss of messages."
    } else if cancellable_reassignments.is_empty() {
        "Start the missing broker. No original replica is in sync, so cancelling the reassignment \
         can lose messages."
    } else if has_kafka_3(subject.image()) {
        "Kafka 3.9's tool cannot cancel a reassignment that only adds replicas while an original \
         replica is offline. Start the missing broker, or cancel the reassignment:"
    } else {
        "Start the missing broker, or cancel the reassignment:"
    };

    let detail = ", but the leader or a target broker is down";
    let mut finding =
        reassignment_finding(subject, stuck, Check::ReassignmentStuck, detail, advice)?;
    let covered = cancellable_reassignments.len();
    if covered > 0 {
        finding.remedies = vec![Action::CancelReassignments(cancellable_reassignments).into()];
    }

    if is_partial {
        finding.admit_partial_commands(covered, stuck.count, "partition");
    } else if (1..stuck.count).contains(&covered) {
        finding.advice.set_precaution(format!(
            "The commands leave out {} without an original replica in sync, where cancelling can \
             lose messages.",
            count(stuck.count - covered, "partition")
        ));
    }
    Some(finding)
}

/// Reports the brokers that have one of the throttle configs in `rate_keys` although no
/// reassignment is running.
pub(super) fn leftover_throttle_finding(
    subject: &Subject<'_>,
    rate_keys: &[&str],
) -> Option<Finding> {
    if subject.counts.partition_count_in(Condition::Reassigning) > 0 {
        return None;
    }

    let mut brokers = Vec::new();
    let mut remedies = Vec::new();
    let mut has_cluster_default = false;
    let mut has_disk_rate = false;
    for (name, config) in subject.image().configs_of(configs::BROKER) {
        let keys = Vec::from_iter(
            rate_keys
                .iter()
                .copied()
                .filter(|key| config.get(key).is_some()),
        );
        if keys.is_empty() {
            continue;
        }

        let id = name.parse().ok().map(NodeId);
        brokers.extend(id);
        has_disk_rate |= keys
            .iter()
            .any(|key| !INTER_BROKER_THROTTLE_KEYS.contains(key));
        has_cluster_default |= id.is_none();

        // kafka-configs.sh would wait for a broker that is not running.
        if id.is_none_or(|id| subject.image().is_active(id.0)) {
            let resource = ConfigResource {
                kind: configs::BROKER,
                name: name.to_owned(),
            };
            let keys = keys.into_iter().map(str::to_owned).collect();
            remedies.push(Action::DeleteConfigs(resource, keys).into());
        }
    }

    let text_start = if has_cluster_default {
        "All brokers have".to_owned()
    } else if brokers.is_empty() {
        return None;
    } else {
        brokers_have(&brokers)
    };
    brokers.sort_unstable();
    let throttled_count = remedies.len();
    remedies.truncate(subject.examples_max());

    let (throttle_text, advice) = if has_disk_rate {
        (
            "a throttle for moving replicas, although no reassignment is running",
            "The throttle slows later reassignments, and can slow a restarted broker's catch-up. \
             The metadata does not show moves between a broker's log directories: if none is \
             running, remove the throttle.",
        )
    } else {
        (
            "a replication throttle, although no reassignment is running",
            "On topics with throttled replicas, the throttle slows a restarted broker's catch-up. \
             Remove the throttle while the broker is running.",
        )
    };
    let text = format!("{text_start} {throttle_text}.");
    let mut finding = Finding {
        brokers,
        remedies,
        ..Finding::new(Check::BrokerThrottle, text, advice)
    };
    finding.admit_partial_commands(subject.examples_max(), throttled_count, "running broker");
    Some(finding)
}
