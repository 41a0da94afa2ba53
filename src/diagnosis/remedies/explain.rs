//! Why one partition is in trouble: since when, after which event, and what each replica can do.

use std::collections::BTreeSet;

use kraftd_core::controller::partitions::election::Election;
use kraftd_core::controller::partitions::replica::ReplicaPhase;
use kraftd_core::controller::partitions::rules::Rules;
use kraftd_core::controller::partitions::stop::allows_unclean;
use kraftd_core::image::{BrokerPhase, FoundPartition, Partition};
use kraftd_core::types::format::age_ms;
use kraftd_core::types::{NodeId, NoteKind};

use super::candidates::{change, elected, guess, is_compared, is_new, numbers};
use super::premise::Premise;
use crate::facts::condition::Condition;
use crate::facts::counts::Load;
use crate::facts::listed::{Listed, PartitionName};
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::facts::timeline::BrokerEvent;
use crate::remedies::{Action, MayLose, Remedy};

/// An event of a broker this close to a change of its partition counts as the cause.
const NEIGHBOUR_MS: u64 = 2_000;
/// A log directory counts as lost only after this time: its volume may just not be mounted yet.
const DIRECTORY_LOST_MS: u64 = 300_000;

/// The state of a partition that needs attention.
#[derive(Clone, Debug)]
pub struct Explanation {
    pub partition: PartitionName,
    /// Its worst one.
    pub condition: Condition,
    pub since: Option<Since>,
    /// The event that preceded it, as a clause. The log records no causes, so this is inferred.
    pub after: Option<String>,
    /// All of the above in one sentence.
    pub text: String,
    /// Each replica's broker, with a sentence.
    pub replicas: Vec<(i32, String)>,
    /// The safest first.
    pub remedies: Vec<Remedy>,
}

/// `None` for a partition that needs no attention.
pub fn explain(subject: &Subject<'_>, found: FoundPartition<'_>) -> Option<Explanation> {
    let (topic, index, partition) = (found.topic, found.index, found.state);
    let min_isr = subject.counts.min_isr(topic.name());
    let mut conditions = Condition::ALL.into_iter();
    let condition = conditions.find(|it| it.applies(partition, min_isr))?;
    let (since, after) = onset(subject, found, condition);
    let name = PartitionName::of(topic, index);
    let state = match condition {
        Condition::UnderMinIsr => format!("rejects acks=all ({})", shortage(subject, found)),
        _ => format!("is {}", condition.label()),
    };
    let event = after.as_ref().map(|it| format!(", after {it}"));
    let clause = Since::clause(since, subject.now);
    let rules = subject.rules();
    let line = |id: &i32| match would_erase(subject, partition, *id) {
        true => (
            *id,
            format!("Broker {id} is starting without the directory of this replica."),
        ),
        false => (*id, replica_line(rules, found, *id)),
    };
    let pending = pending(subject, found);
    Some(Explanation {
        text: format!(
            "{name} {state}{clause}{}.{pending}",
            event.unwrap_or_default()
        ),
        partition: name,
        condition,
        since,
        after,
        replicas: partition.replicas().iter().map(line).collect(),
        remedies: remedies(subject, found),
    })
}

/// What the controller does about an offline partition, as further sentences.
fn pending(subject: &Subject<'_>, found: FoundPartition<'_>) -> String {
    if found.state.leader() >= 0 {
        return String::new();
    }
    let (image, quorum) = (subject.image(), subject.quorum());
    let unclean = elected(change(subject.rules(), found), Election::Unclean);
    let text = match unclean.filter(|_| allows_unclean(image)(found.topic.config())) {
        _ if is_compared(subject, found) => " The controller is comparing its replicas.".to_owned(),
        Some(id) => format!(
            " Unclean elections are enabled, so the controller will elect broker {id} by itself, \
             by default within 5 minutes{}.",
            match quorum.is_led_by_java() || subject.policy().compare_ms() == 0 {
                true => "",
                false =>
                    "; a kraftd controller prefers a more complete replica if the brokers respond",
            }
        ),
        None => String::new(),
    };
    let mut kinds = [NoteKind::Comparing, NoteKind::ComparedOnHold].into_iter();
    match kinds.find_map(|kind| numbers(subject, found, kind)) {
        Some(numbers) => format!("{text} So far, {numbers}."),
        None => text,
    }
}

/// `1 in sync, 2 needed`
pub(crate) fn shortage(subject: &Subject<'_>, found: FoundPartition<'_>) -> String {
    let (topic, it) = (found.topic, found.state);
    let needed = subject.counts.min_isr(topic.name()).needed(it);
    format!("{} in sync, {needed} needed", it.isr().len())
}

/// Since when a partition has been in a condition, and after which event.
pub fn onset(
    subject: &Subject<'_>,
    found: FoundPartition<'_>,
    condition: Condition,
) -> (Option<Since>, Option<String>) {
    let (topic, index, partition) = (found.topic, found.index, found.state);
    let (timeline, key) = (subject.timeline, (topic.id(), index.0));
    let settled = partition.replicas().len();
    let settled = settled.saturating_sub(partition.adding().len());
    let needed = subject.counts.min_isr(topic.name()).needed(partition);
    let since = match condition {
        Condition::Offline => timeline.offline_since(key),
        Condition::UnderReplicated => timeline.isr_below_since(key, settled),
        Condition::Reassigning => return (timeline.reassigning_since(key), None),
        Condition::UnderMinIsr if partition.isr().len() >= settled => {
            let event = "a reassignment began".to_owned();
            return (timeline.reassigning_since(key), Some(event));
        }
        Condition::UnderMinIsr => {
            let since = timeline.isr_below_since(key, needed);
            let changed = timeline.min_isr_changed(topic.name());
            if let Some(time) = changed.filter(|time| since.is_some_and(|it| it.time < *time)) {
                let event = "min.insync.replicas changed".to_owned();
                return (Some(Since::at_least(time)), Some(event));
            }
            since
        }
    };
    let after = since.and_then(|it| nearest_event(subject, partition, it));
    (since, after)
}

fn nearest_event(subject: &Subject<'_>, partition: Partition<'_>, since: Since) -> Option<String> {
    if Some(since) == subject.timeline.before_start() {
        return None;
    }
    let events = partition.replicas().iter().flat_map(|id| {
        let past = subject.timeline.broker(*id).into_iter();
        past.flat_map(move |it| it.events.iter().map(move |(at, event)| (at, id, event)))
    });
    let was_last = |id: &i32| partition.isr().contains(id) || partition.elr().last() == Some(id);
    let (_, id, event) = events
        .filter(|(.., event)| **event != BrokerEvent::Unfenced)
        .map(|(at, id, event)| (at.0.abs_diff(since.time.0), id, event))
        .filter(|(distance, ..)| *distance <= NEIGHBOUR_MS)
        // Of brokers that left together, the last one in sync is the cause of an outage.
        .min_by_key(|(distance, id, _)| (*distance, partition.leader() < 0 && !was_last(id)))?;
    Some(format!("broker {id} {}", subject.words(*id, *event)))
}

/// Whether a broker starts without the directory of an offline partition that it may lead. It would
/// create the replica anew, and the other replicas would truncate theirs.
pub(crate) fn would_erase(subject: &Subject<'_>, partition: Partition<'_>, id: i32) -> bool {
    let candidates = [partition.isr(), partition.elr(), partition.last_known_elr()];
    partition.leader() < 0
        && partition.replicas().len() > 1
        && candidates.iter().any(|it| it.contains(&id))
        && subject.is_starting(id)
        && !subject.image().has_online_replica(partition, id)
}

/// The risk if a replica is the only one that runs.
fn prospect(rules: Rules<'_>, found: FoundPartition<'_>, broker: i32) -> MayLose {
    match elected(
        change(rules, found).may_lead(&|id| id == broker),
        Election::Online,
    ) {
        // Only an unclean election selects it.
        None => MayLose::Messages,
        // It led last.
        Some(id) if found.state.is_unclean_election(id, true) => MayLose::LastMessages,
        Some(_) => MayLose::Nothing,
    }
}

fn replica_line(rules: Rules<'_>, found: FoundPartition<'_>, id: i32) -> String {
    let (phase, is_offline) = (
        ReplicaPhase::of(rules.image, found.state, id),
        found.state.leader() < 0,
    );
    let state = match phase {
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
    let outlook = match is_offline.then(|| prospect(rules, found, id)) {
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
        Some(_) if is_new(rules.image, found, id) => " Its replica is new, and may be empty.",
        Some(_) => " It may lack messages, so only an unclean election can choose it.",
    };
    format!("Broker {id} {state}.{outlook}")
}

fn remedies(subject: &Subject<'_>, found: FoundPartition<'_>) -> Vec<Remedy> {
    let (rules, partition) = (subject.rules(), found.state);
    let is_stuck = |id| {
        subject
            .facts
            .is_stuck(rules.image, id, partition.adding().contains(&id))
    };
    let action = |id: i32| match ReplicaPhase::of(rules.image, partition, id) {
        _ if would_erase(subject, partition, id) => Action::StopBroker(id),
        _ if subject
            .quorum()
            .has_note(NodeId(id), NoteKind::SecondProcess) =>
        {
            Action::Inspect(id)
        }
        ReplicaPhase::Down(_) if subject.is_starting(id) => Action::WaitFor(id),
        ReplicaPhase::Down(_) => subject.checked(Action::StartBroker(id)),
        ReplicaPhase::DirectoryOffline => subject.checked(Action::RepairDirectory(id)),
        _ if is_stuck(id) => Action::Inspect(id),
        _ => Action::WaitFor(id),
    };
    let replicas = partition.replicas().iter().copied();
    if partition.leader() >= 0 {
        let missing = replicas.filter(|id| !partition.isr().contains(id));
        let sick = subject.quorum().diagnoses();
        let leader = sick
            .get(&partition.leader())
            .filter(|it| it.illness.is_grave());
        // Waiting does not help behind a sick leader, or for a sick follower.
        let mut actions = Vec::from_iter(missing.map(|id| match (action(id), leader) {
            (Action::WaitFor(_), Some(it)) => Action::Inspect(it.broker.0),
            _ if sick.contains_key(&id) => Action::Inspect(id),
            (action, _) => action,
        }));
        actions.dedup();
        return actions.into_iter().map(Remedy::from).collect();
    }
    for_offline(subject, found, &action)
}

/// `action` brings the replica of a broker back.
fn for_offline(
    subject: &Subject<'_>,
    found: FoundPartition<'_>,
    action: &dyn Fn(i32) -> Action,
) -> Vec<Remedy> {
    let (topic, index, partition) = (found.topic, found.index, found.state);
    let (rules, replicas) = (subject.rules(), partition.replicas().iter().copied());
    let runs = |id: i32| rules.image.may_lead(partition, id);
    let running = replicas.clone().filter(|id| runs(*id));
    let has_old = running.clone().any(|id| !is_new(rules.image, found, id));
    let (unclean, is_compared) = (guess(subject, found, running), is_compared(subject, found));
    let repairs = replicas
        .clone()
        .filter(|id| !runs(*id))
        .map(|id| match action(id) {
            stop @ Action::StopBroker(_) => stop.into(),
            action => Remedy {
                action,
                may_lose: match prospect(rules, found, id) {
                    MayLose::Nothing if !has_flushed(subject, partition, id) => {
                        MayLose::LastMessages
                    }
                    risk => risk,
                },
                needs_data: partition.replicas().len() > 1,
            },
        });
    let mut remedies = Vec::from_iter(repairs);
    remedies.sort_by_key(|it| it.may_lose as u8);
    let name = PartitionName::of(topic, index);
    if is_compared {
        remedies.push(Action::AwaitComparison.into());
    } else if let Some(id) = unclean.filter(|_| !has_old) {
        remedies.push(Remedy {
            may_lose: MayLose::All,
            ..Action::ElectUnclean(name, id).into()
        });
    } else if let Some(id) = unclean {
        remedies.push(Action::ElectUnclean(name, id).into());
    } else if replicas.clone().all(|id| is_given_up(subject, found, id)) {
        let ids = others(subject, partition, name.index.unsigned_abs() as usize);
        remedies.extend(ids.map(|ids| Action::Abandon(name, ids).into()));
    }
    remedies
}

/// Whether the replica on broker `id` counts as lost. A stopped broker can return however long it
/// takes, and so can a disk that is only full.
fn is_given_up(subject: &Subject<'_>, found: FoundPartition<'_>, id: i32) -> bool {
    match ReplicaPhase::of(subject.image(), found.state, id) {
        // The operator has given up the broker, unless that was a mistake and it still runs.
        ReplicaPhase::Down(BrokerPhase::Unregistered) => !subject.refutes(Premise::IsDown(id)),
        // The only replica of a partition starts anew by itself once its disk is replaced.
        ReplicaPhase::DirectoryOffline => {
            found.state.replicas().len() > 1
                && subject.facts.filled_disk(id).is_none()
                && has_lasting_directory_failure(subject, found, id)
        }
        _ => false,
    }
}

/// Whether both the outage of the partition and the state of broker `id` have lasted for minutes.
fn has_lasting_directory_failure(
    subject: &Subject<'_>,
    found: FoundPartition<'_>,
    id: i32,
) -> bool {
    let timeline = subject.timeline;
    let Some(offline) = timeline.offline_since((found.topic.id(), found.index.0)) else {
        return false;
    };

    // After a long stop, the outage is old although the broker has only just missed its volume.
    let last_event = timeline.broker(id).and_then(|past| past.events.back());
    let since = last_event.map_or(offline.time, |(time, _)| offline.time.max(*time));
    age_ms(since, subject.as_of) >= DIRECTORY_LOST_MS
}

/// Whether a candidate has ended cleanly. With ELR, its registration has shown that.
fn has_flushed(subject: &Subject<'_>, partition: Partition<'_>, id: i32) -> bool {
    let rules = subject.rules();
    match ReplicaPhase::of(rules.image, partition, id) {
        ReplicaPhase::Down(BrokerPhase::ShutDown) => true,
        _ => subject.is_starting(id) && partition.elr().contains(&id),
    }
}

/// As many running brokers as the partition has replicas, in different racks first. The partitions
/// of a topic take turns, from the emptiest broker on.
fn others(subject: &Subject<'_>, partition: Partition<'_>, index: usize) -> Option<Vec<i32>> {
    let brokers = subject.image().brokers().values();
    let mut usable = Vec::from_iter(brokers.filter(|it| it.is_active() && it.has_uncordoned_dir()));
    usable.retain(|it| !partition.replicas().contains(&it.id.0));
    usable.sort_by_key(|it| subject.counts.brokers.get(&it.id.0).map(Load::replicas));
    let turn = index.checked_rem(usable.len())?;
    usable.rotate_left(turn);
    let mut racks = BTreeSet::new();
    let (first, rest): (Vec<_>, Vec<_>) = usable.into_iter().partition(|it| racks.insert(&it.rack));
    let ids = first.into_iter().chain(rest).map(|it| it.id.0);
    let size = partition
        .replicas()
        .len()
        .saturating_sub(partition.adding().len());
    Some(Vec::from_iter(ids.take(size))).filter(|it| !it.is_empty())
}

/// The earliest start among the listed partitions.
pub(crate) fn earliest(subject: &Subject<'_>, lists: &[Listed]) -> Option<Since> {
    let starts = Condition::ALL
        .iter()
        .zip(lists)
        .flat_map(|(condition, it)| {
            let found = subject.partitions(it);
            found.filter_map(|found| onset(subject, found, *condition).0)
        });
    let mut since = starts.min()?;
    since.is_exact &= !lists.iter().any(Listed::is_cut);
    Some(since)
}

/// For the scope of a topic: its partitions that need attention, the worst first.
pub(crate) fn explain_topic(subject: &Subject<'_>) -> Vec<Explanation> {
    let Scope::Topic(name) = subject.scope else {
        return Vec::new();
    };
    let Some(topic) = subject.image().topic_by_name(name) else {
        return Vec::new();
    };
    let min_isr = subject.counts.min_isr(name);
    let worst = |it| Condition::ALL.iter().position(|c| c.applies(it, min_isr));
    let partitions = topic.partitions();
    let partitions = partitions.filter_map(|(index, state)| {
        Some((
            worst(state)?,
            FoundPartition {
                topic,
                index,
                state,
            },
        ))
    });
    let mut partitions = Vec::from_iter(partitions);
    partitions.sort_by_key(|(rank, _)| *rank);
    let first = partitions.into_iter().take(subject.listed_max());
    first.filter_map(|(_, it)| explain(subject, it)).collect()
}
