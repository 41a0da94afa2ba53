//! Explains why a partition is in trouble: since when, after which event, the state of each
//! replica, and what the operator can do.

use std::collections::BTreeSet;

use kraftd_core::controller::partitions::election::Election;
use kraftd_core::controller::partitions::replica::ReplicaPhase;
use kraftd_core::controller::partitions::rules::ElectionRules;
use kraftd_core::image::{BrokerPhase, FoundPartition, Partition};
use kraftd_core::types::format::age_ms;
use kraftd_core::types::{NodeId, NoteKind};

use super::candidates::{
    allows_unclean, awaited_held_broker, elected_leader, guess_best_replica, held_broker_wait_text,
    hypothetical_change, is_being_compared, is_leader_candidate, is_new_replica, reported_log_ends,
};
use super::premise::Premise;
use crate::facts::condition::Condition;
use crate::facts::counts::BrokerLoad;
use crate::facts::listed::{PartitionList, PartitionName};
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::facts::timeline::BrokerEvent;
use crate::remedies::{Action, MayLose, Remedy};

/// A broker event counts as the cause of a partition's problem if it happened within this time of
/// the problem's start.
const CAUSE_WINDOW_MS: u64 = 2_000;
/// A log directory counts as lost only after this time: its volume may just not be mounted yet.
const DIRECTORY_LOST_AFTER_MS: u64 = 300_000;

/// The explanation for one partition that needs attention.
#[derive(Clone, Debug)]
pub struct Explanation {
    pub partition: PartitionName,
    /// The worst condition that applies to the partition.
    pub condition: Condition,
    pub since: Option<Since>,
    /// Text for the event that preceded the condition, such as "a reassignment began". The metadata
    /// log records no causes, so the event is inferred from the timestamps.
    pub preceding_event: Option<String>,
    /// A message that combines the partition, its condition, `since` and `preceding_event`.
    pub text: String,
    /// For each replica, its broker id and a message about its state.
    pub replicas: Vec<(i32, String)>,
    /// What the operator can do, with the safest remedy first.
    pub remedies: Vec<Remedy>,
}

/// Explains the state of a partition. Returns `None` if it needs no attention.
pub fn explain(subject: &Subject<'_>, partition: FoundPartition<'_>) -> Option<Explanation> {
    let min_isr = subject.counts.min_isr(partition.topic.name());
    let mut conditions = Condition::ALL.into_iter();
    let condition = conditions.find(|condition| condition.applies(partition.state, min_isr))?;
    let (since, preceding_event) = onset(subject, partition, condition);

    let name = PartitionName::of(partition.topic, partition.index);
    let state_text = match condition {
        Condition::UnderMinIsr => {
            format!(
                "rejects acks=all ({})",
                isr_shortage_text(subject, partition)
            )
        }
        _ => format!("is {}", condition.label()),
    };
    let since_text = Since::to_message_suffix(since, subject.now);
    let event_text = preceding_event
        .as_ref()
        .map(|event| format!(", after {event}"))
        .unwrap_or_default();
    let outlook_text = controller_action_text(subject, partition);

    let rules = subject.election_rules();
    let replicas = partition.state.replicas().iter().map(|&id| {
        let sentence = if would_lead_with_empty_replica(subject, partition.state, id) {
            format!("Broker {id} is starting without the directory of this replica.")
        } else {
            replica_line(rules, partition, id)
        };
        (id, sentence)
    });

    Some(Explanation {
        text: format!("{name} {state_text}{since_text}{event_text}.{outlook_text}"),
        partition: name,
        condition,
        since,
        preceding_event,
        replicas: replicas.collect(),
        remedies: remedies(subject, partition),
    })
}

/// Says what the controller will do by itself about an offline partition. The text is empty or
/// begins with a space.
fn controller_action_text(subject: &Subject<'_>, partition: FoundPartition<'_>) -> String {
    if partition.state.leader() >= 0 {
        return String::new();
    }
    if let Some(id) = awaited_held_broker(subject, partition) {
        return format!(" {}", held_broker_wait_text(id));
    }

    let unclean_winner = elected_leader(
        hypothetical_change(subject.election_rules(), partition),
        Election::Unclean,
    );
    let text = if is_being_compared(subject, partition) {
        " The controller is comparing its replicas.".to_owned()
    } else if let Some(id) = unclean_winner
        && allows_unclean(subject, partition)
    {
        let compares_logs =
            !subject.quorum().is_led_by_java() && subject.protection_policy().compare_ms() != 0;
        let comparison_remark = if compares_logs {
            "; a kraftd controller prefers a more complete replica if the brokers respond"
        } else {
            ""
        };
        format!(
            " Unclean elections are enabled, so the controller will elect broker {id} by itself, \
             by default within 5 minutes{comparison_remark}."
        )
    } else {
        String::new()
    };

    let mut kinds = [NoteKind::Comparing, NoteKind::ComparedOnHold].into_iter();
    match kinds.find_map(|kind| reported_log_ends(subject, partition, kind)) {
        Some(log_ends) => format!("{text} So far, {log_ends}."),
        None => text,
    }
}

/// Compares a partition's ISR with its minimum, in words such as `1 in sync, 2 needed`.
pub(crate) fn isr_shortage_text(subject: &Subject<'_>, partition: FoundPartition<'_>) -> String {
    let needed_count = subject
        .counts
        .min_isr(partition.topic.name())
        .required_isr_size(partition.state);
    format!(
        "{} in sync, {needed_count} needed",
        partition.state.isr().len()
    )
}

/// Since when a partition has been in `condition`, and text for the event that probably caused it.
pub fn onset(
    subject: &Subject<'_>,
    partition: FoundPartition<'_>,
    condition: Condition,
) -> (Option<Since>, Option<String>) {
    let FoundPartition { topic, state, .. } = partition;
    let timeline = subject.timeline;
    let partition_key = (topic.id(), partition.index.0);
    let old_replica_count = state.replicas().len().saturating_sub(state.adding().len());
    let min_isr = subject
        .counts
        .min_isr(topic.name())
        .required_isr_size(state);

    let since = match condition {
        Condition::Offline => timeline.offline_since(partition_key),
        Condition::UnderReplicated => timeline.isr_below_since(partition_key, old_replica_count),
        Condition::Reassigning => return (timeline.reassigning_since(partition_key), None),
        // The ISR has not shrunk. Kafka caps the min ISR at the number of replicas, and a
        // reassignment has raised that cap by adding replicas.
        Condition::UnderMinIsr if state.isr().len() >= old_replica_count => {
            let event = "a reassignment began".to_owned();
            return (timeline.reassigning_since(partition_key), Some(event));
        }
        Condition::UnderMinIsr => {
            let isr_shrunk_since = timeline.isr_below_since(partition_key, min_isr);
            if let Some(changed_at) = timeline.min_isr_changed_at(topic.name())
                && isr_shrunk_since.is_some_and(|since| since.time < changed_at)
            {
                let event = "min.insync.replicas changed".to_owned();
                return (Some(Since::at_least(changed_at)), Some(event));
            }
            isr_shrunk_since
        }
    };

    let event = since.and_then(|since| nearest_event_text(subject, state, since));
    (since, event)
}

/// Text for the broker event that probably caused a problem of the partition. It is the event of a
/// replica's broker that is closest in time to `since`, when the problem began.
fn nearest_event_text(
    subject: &Subject<'_>,
    partition: Partition<'_>,
    since: Since,
) -> Option<String> {
    // The problem began before the known history, so its cause is not in that history either.
    if Some(since) == subject.timeline.since_history_start() {
        return None;
    }

    let events = partition.replicas().iter().flat_map(|id| {
        let history = subject.timeline.broker(NodeId(*id)).into_iter();
        history.flat_map(move |history| {
            history
                .events
                .iter()
                .map(move |(time, event)| (time, id, event))
        })
    });
    let was_last_in_sync =
        |id: &i32| partition.isr().contains(id) || partition.elr().last() == Some(id);
    let (_, id, event) = events
        .filter(|(.., event)| **event != BrokerEvent::Unfenced)
        .map(|(time, id, event)| (time.0.abs_diff(since.time.0), id, event))
        .filter(|(distance_ms, ..)| *distance_ms <= CAUSE_WINDOW_MS)
        // If several brokers left at the same time and the partition is offline, blame the broker
        // that was last in sync.
        .min_by_key(|(distance_ms, id, _)| {
            (
                *distance_ms,
                partition.leader() < 0 && !was_last_in_sync(id),
            )
        })?;
    Some(format!(
        "broker {id} {}",
        subject.describe_event(NodeId(*id), *event)
    ))
}

/// Whether a broker is starting without the directory of an offline partition that it may lead. It
/// would create an empty replica and become the leader, and the other replicas would truncate their
/// logs.
pub(crate) fn would_lead_with_empty_replica(
    subject: &Subject<'_>,
    partition: Partition<'_>,
    id: i32,
) -> bool {
    partition.leader() < 0
        && partition.replicas().len() > 1
        && is_leader_candidate(partition, id)
        && subject.is_starting(NodeId(id))
        && !subject.image().has_online_replica(partition, id)
}

/// What can be lost if the replica on `broker` is the only one that runs, and becomes the leader.
fn election_risk(rules: ElectionRules<'_>, partition: FoundPartition<'_>, broker: i32) -> MayLose {
    match elected_leader(
        hypothetical_change(rules, partition).may_lead(&|id| id == broker),
        Election::Online,
    ) {
        // Only an unclean election would choose this replica.
        None => MayLose::Messages,
        // The replica is in neither the ISR nor the ELR, and is elected only because it was the
        // last known leader.
        Some(id) if partition.state.is_unclean_election(id, true) => MayLose::LastMessages,
        Some(_) => MayLose::Nothing,
    }
}

/// Describes the state of one replica. For an offline partition, it adds whether the replica can
/// lead.
fn replica_line(rules: ElectionRules<'_>, partition: FoundPartition<'_>, id: i32) -> String {
    let phase = ReplicaPhase::of(rules.image, partition.state, id);
    let is_offline = partition.state.leader() < 0;
    let state_text = match phase {
        ReplicaPhase::Down(BrokerPhase::Unregistered) => "is not registered",
        ReplicaPhase::Down(BrokerPhase::ShuttingDown) => "is shutting down",
        ReplicaPhase::Down(_) => "is fenced",
        ReplicaPhase::DirectoryOffline => "has this replica in an offline log directory",
        _ if is_offline => "is running",
        ReplicaPhase::Leader => "leads",
        ReplicaPhase::InSync => "is in sync",
        ReplicaPhase::Adding => "is a new replica and not in sync yet",
        ReplicaPhase::Lagging => "is running, but is not in sync",
    };

    let election_remark = match is_offline.then(|| election_risk(rules, partition, id)) {
        None => "",
        Some(MayLose::Nothing) if phase == ReplicaPhase::Down(BrokerPhase::Fenced) => {
            " It was in sync until the partition went offline, so it can lead; a crash may have \
             lost its last messages."
        }
        Some(MayLose::Nothing) if phase == ReplicaPhase::DirectoryOffline => {
            " It was in sync until the partition went offline, so it can lead if that directory \
             returns."
        }
        Some(MayLose::Nothing) => {
            " It was in sync until the partition went offline, so it can lead."
        }
        Some(MayLose::LastMessages) => {
            " It was the last leader, so it can lead, but it may have lost messages."
        }
        Some(_) if is_new_replica(rules.image, partition, id) => {
            " Its replica is new, and may be empty."
        }
        Some(_) => " It may lack messages, so only an unclean election can choose it.",
    };
    format!("Broker {id} {state_text}.{election_remark}")
}

/// What the operator can do for the replicas that are out of sync, or for an offline partition.
fn remedies(subject: &Subject<'_>, partition: FoundPartition<'_>) -> Vec<Remedy> {
    let state = partition.state;
    if state.leader() < 0 {
        return remedies_for_offline(subject, partition);
    }

    let sick_diagnoses = subject.quorum().diagnoses();
    let sick_leader = sick_diagnoses
        .get(&NodeId(state.leader()))
        .filter(|sick_broker| sick_broker.sick_reason.needs_failover());
    let out_of_sync_ids = state
        .replicas()
        .iter()
        .filter(|id| !state.isr().contains(id));

    // Advise an inspection if the follower is sick, or if it would have to catch up from a hung or
    // unreachable leader. Waiting helps in neither case.
    let mut actions = Vec::from_iter(out_of_sync_ids.map(|&id| {
        match (recovery_action(subject, state, id), sick_leader) {
            (Action::WaitFor(_), Some(sick_broker)) => Action::Inspect(sick_broker.broker),
            _ if sick_diagnoses.contains_key(&NodeId(id)) => Action::Inspect(NodeId(id)),
            (action, _) => action,
        }
    }));
    actions.dedup();
    actions.into_iter().map(Remedy::from).collect()
}

/// The action that brings back the partition's replica on the broker `id`.
fn recovery_action(subject: &Subject<'_>, partition: Partition<'_>, replica: i32) -> Action {
    let id = NodeId(replica);
    if would_lead_with_empty_replica(subject, partition, replica) {
        return Action::StopBroker(id);
    }
    if subject.quorum().has_note(id, NoteKind::SecondProcess) {
        return Action::Inspect(id);
    }

    let image = subject.image();
    match ReplicaPhase::of(image, partition, replica) {
        ReplicaPhase::Down(_) if subject.is_starting(id) => Action::WaitFor(id),
        ReplicaPhase::Down(_) => subject.action_or_inspection(Action::StartBroker(id)),
        ReplicaPhase::DirectoryOffline => subject.action_or_inspection(Action::RepairDirectory(id)),
        _ if subject
            .facts
            .is_stuck(image, id, partition.adding().contains(&replica)) =>
        {
            Action::Inspect(id)
        }
        _ => Action::WaitFor(id),
    }
}

/// The remedies for an offline partition. First come the actions that bring back each missing
/// replica. They are followed by at most one last resort, such as an unclean election.
fn remedies_for_offline(subject: &Subject<'_>, partition: FoundPartition<'_>) -> Vec<Remedy> {
    let state = partition.state;
    let rules = subject.election_rules();
    let replicas = state.replicas().iter().copied();
    let is_running = |id: i32| rules.image.may_lead(state, id);

    let recovery_remedies = replicas.clone().filter(|id| !is_running(*id)).map(|id| {
        match recovery_action(subject, state, id) {
            stop @ Action::StopBroker(_) => stop.into(),
            action => Remedy {
                action,
                may_lose: match election_risk(rules, partition, id) {
                    MayLose::Nothing if !has_shut_down_cleanly(subject, state, id) => {
                        MayLose::LastMessages
                    }
                    risk => risk,
                },
                // With an empty disk, the broker could make the other replicas truncate their logs.
                needs_data: state.replicas().len() > 1,
            },
        }
    });
    let mut remedies = Vec::from_iter(recovery_remedies);
    remedies.sort_by_key(|remedy| remedy.may_lose as u8);

    // No election can be forced, and the finding `metadata-lost` says how to end the hold.
    if awaited_held_broker(subject, partition).is_some() {
        return remedies;
    }

    // The last resort is an unclean election. If no replica runs and none will return, the last
    // resort is to recreate the partition empty.
    let name = PartitionName::of(partition.topic, partition.index);
    let running_ids = replicas.clone().filter(|id| is_running(*id));
    let are_running_replicas_new = running_ids
        .clone()
        .all(|id| is_new_replica(rules.image, partition, id));
    if is_being_compared(subject, partition) {
        remedies.push(Action::AwaitComparison.into());
    } else if let Some(id) = guess_best_replica(subject, partition, running_ids) {
        let mut election = Remedy::from(Action::ElectUnclean(name, NodeId(id)));
        if are_running_replicas_new {
            election.may_lose = MayLose::All;
        }
        remedies.push(election);
    } else if replicas
        .clone()
        .all(|id| is_replica_lost(subject, partition, id))
    {
        let ids = replacement_brokers(subject, state, name.index.unsigned_abs() as usize);
        remedies.extend(ids.map(|ids| Action::Abandon(name, ids).into()));
    }
    remedies
}

/// Whether the replica on broker `id` counts as permanently lost. A replica on a stopped broker or
/// on a full disk never does, because it can come back at any time.
fn is_replica_lost(subject: &Subject<'_>, partition: FoundPartition<'_>, id: i32) -> bool {
    match ReplicaPhase::of(subject.image(), partition.state, id) {
        // By unregistering the broker, the operator has given it up, unless the broker is seen to
        // be still running.
        ReplicaPhase::Down(BrokerPhase::Unregistered) => {
            !subject.refutes(Premise::IsDown(NodeId(id)))
        }
        // A partition with a single replica needs no remedy: the broker recreates that replica
        // empty once its disk is replaced.
        ReplicaPhase::DirectoryOffline => {
            partition.state.replicas().len() > 1
                && subject.facts.nearly_full_disk(NodeId(id)).is_none()
                && has_lasting_directory_failure(subject, partition, id)
        }
        _ => false,
    }
}

/// Whether the partition has been offline, and broker `id` has had no change of state, for at least
/// [`DIRECTORY_LOST_AFTER_MS`].
fn has_lasting_directory_failure(
    subject: &Subject<'_>,
    partition: FoundPartition<'_>,
    id: i32,
) -> bool {
    let timeline = subject.timeline;
    let Some(offline_since) = timeline.offline_since((partition.topic.id(), partition.index.0))
    else {
        return false;
    };

    // Count from the broker's last event if that is later. After a long stop, the partition has
    // long been offline, but the broker may only just have restarted without its volume.
    let last_event = timeline
        .broker(NodeId(id))
        .and_then(|history| history.events.back());
    let since = last_event.map_or(offline_since.time, |(time, _)| {
        offline_since.time.max(*time)
    });
    age_ms(since, subject.as_of) >= DIRECTORY_LOST_AFTER_MS
}

/// Whether the broker is known to have flushed its log when it stopped. A broker that is starting
/// again has done so if it is still in the ELR, because the controller removes a broker from the
/// ELR when it registers after a crash.
fn has_shut_down_cleanly(subject: &Subject<'_>, partition: Partition<'_>, id: i32) -> bool {
    let rules = subject.election_rules();
    match ReplicaPhase::of(rules.image, partition, id) {
        ReplicaPhase::Down(BrokerPhase::ShutDown) => true,
        _ => subject.is_starting(NodeId(id)) && partition.elr().contains(&id),
    }
}

/// Chooses the brokers on which to recreate a partition: active brokers without a replica of it, up
/// to its replication factor. `index` is the partition's index in its topic. `None` if there is no
/// such broker.
fn replacement_brokers(
    subject: &Subject<'_>,
    partition: Partition<'_>,
    index: usize,
) -> Option<Vec<i32>> {
    let brokers = subject.image().brokers().values();
    let mut usable_brokers =
        Vec::from_iter(brokers.filter(|broker| broker.is_active() && broker.has_uncordoned_dir()));
    usable_brokers.retain(|broker| !partition.replicas().contains(&broker.id.0));

    // Sort the brokers by their number of replicas, and rotate the list by the partition's index.
    // That spreads the partitions of a topic over the brokers.
    usable_brokers.sort_by_key(|broker| {
        subject
            .counts
            .brokers
            .get(&broker.id)
            .map(BrokerLoad::replica_count)
    });
    let rotation = index.checked_rem(usable_brokers.len())?;
    usable_brokers.rotate_left(rotation);

    // To spread the replicas over the racks, take one broker from each rack before a second broker
    // from any rack.
    let mut racks = BTreeSet::new();
    let (one_per_rack, other_brokers): (Vec<_>, Vec<_>) = usable_brokers
        .into_iter()
        .partition(|broker| racks.insert(&broker.rack));
    let candidates = one_per_rack
        .into_iter()
        .chain(other_brokers)
        .map(|broker| broker.id.0);
    let replication_factor = partition
        .replicas()
        .len()
        .saturating_sub(partition.adding().len());
    let ids = Vec::from_iter(candidates.take(replication_factor));
    (!ids.is_empty()).then_some(ids)
}

/// The earliest time at which one of the listed partitions entered its condition. `lists` has one
/// list for each of [`Condition::ALL`].
pub(crate) fn earliest_onset(subject: &Subject<'_>, lists: &[PartitionList]) -> Option<Since> {
    let onset_times = Condition::ALL
        .iter()
        .zip(lists)
        .flat_map(|(condition, list)| {
            let partitions = subject.partitions(list);
            partitions.filter_map(|partition| onset(subject, partition, *condition).0)
        });
    let mut since = onset_times.min()?;

    // If a list is truncated, an omitted partition may have entered its condition even earlier.
    since.is_exact &= !lists.iter().any(PartitionList::is_cut);
    Some(since)
}

/// If the diagnosis is limited to one topic, explains that topic's partitions that need attention,
/// the worst first. Otherwise the result is empty.
pub(crate) fn explain_topic(subject: &Subject<'_>) -> Vec<Explanation> {
    let Scope::Topic(name) = subject.scope else {
        return Vec::new();
    };
    let Some(topic) = subject.image().topic_by_name(name) else {
        return Vec::new();
    };

    let min_isr = subject.counts.min_isr(name);
    let rank_of = |state| {
        Condition::ALL
            .iter()
            .position(|condition| condition.applies(state, min_isr))
    };
    let partitions = topic.found_partitions();
    let mut ranked_partitions = Vec::from_iter(
        partitions.filter_map(|partition| Some((rank_of(partition.state)?, partition))),
    );
    ranked_partitions.sort_by_key(|(rank, _)| *rank);

    let worst_partitions = ranked_partitions
        .into_iter()
        .take(subject.list_length_max());
    worst_partitions
        .filter_map(|(_, partition)| explain(subject, partition))
        .collect()
}
