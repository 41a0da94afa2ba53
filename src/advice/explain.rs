//! Why one partition is in trouble: since when, after which event, and what each replica can do.

use super::condition::Condition;
use super::subject::Subject;
use super::survey::PartitionName;
use super::timeline::{BrokerEvent, Since};
use crate::controller::partitions::partition_change::{Change, Election, Rules};
use crate::image::{FoundPartition, Partition};
use crate::records::Record;
use crate::types::NodeId;

/// An event of a broker this close to a change of its partition counts as the cause.
const NEIGHBOUR_MS: u64 = 2_000;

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

#[derive(Clone, Debug)]
pub struct Remedy {
    pub text: String,
    pub command: Option<String>,
}

/// `None` for a partition that needs no attention.
pub fn explain(subject: &Subject<'_>, found: FoundPartition<'_>) -> Option<Explanation> {
    let (topic, index, partition) = found;
    let min_isr = subject.counts.min_isr(topic.name());
    let mut conditions = Condition::ALL.into_iter();
    let condition = conditions.find(|it| it.applies(partition, min_isr))?;
    let (since, after) = onset(subject, found, condition);
    let name = PartitionName {
        topic: topic.name().to_owned(),
        index: index.0,
    };
    let state = match condition {
        Condition::UnderMinIsr => format!("rejects acks=all ({})", shortage(subject, found)),
        _ => format!("is {}", condition.label()),
    };
    let event = after.as_ref().map(|it| format!(", after {it}"));
    let clause = Since::clause(since, subject.now);
    let rules = Rules::of(subject.image());
    let line = |id: &i32| (*id, replica_line(rules, found, *id));
    Some(Explanation {
        text: format!("{name} {state}{clause}{}.", event.unwrap_or_default()),
        partition: name,
        condition,
        since,
        after,
        replicas: partition.replicas().iter().map(line).collect(),
        remedies: remedies(subject, found),
    })
}

/// `1 in sync, 2 needed`
pub(super) fn shortage(subject: &Subject<'_>, (topic, _, it): FoundPartition<'_>) -> String {
    let needed = subject.counts.min_isr(topic.name()).needed(it);
    format!("{} in sync, {needed} needed", it.isr().len())
}

/// Since when a partition has been in a condition, and after which event.
pub fn onset(
    subject: &Subject<'_>,
    (topic, index, partition): FoundPartition<'_>,
    condition: Condition,
) -> (Option<Since>, Option<String>) {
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
    Some(format!("broker {id} {}", event.words()))
}

/// What the controller does if a replica is the only one that runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prospect {
    Elected,
    /// Elected although it may lack messages.
    LastLeader,
    NotElected,
}

fn prospect(rules: Rules<'_>, found: FoundPartition<'_>, broker: i32) -> Prospect {
    match elected(rules, found, &|id| id == broker, Election::Online) {
        None => Prospect::NotElected,
        Some(id) if found.2.is_unclean_election(id, true) => Prospect::LastLeader,
        Some(_) => Prospect::Elected,
    }
}

/// The leader that the controller gives an offline partition.
fn elected(
    rules: Rules<'_>,
    found: FoundPartition<'_>,
    runs: &dyn Fn(i32) -> bool,
    election: Election,
) -> Option<i32> {
    // No minimum is reached, so the eligible replicas stay as they are.
    let change = Change::new(rules, found, usize::MAX).may_lead(runs);
    match change.election(election).record()?.record {
        Record::PartitionChange(it) if it.leader >= 0 => Some(it.leader),
        _ => None,
    }
}

/// Why [`Rules::may_lead`] rejects a replica.
fn obstacle(rules: Rules<'_>, partition: Partition<'_>, id: i32) -> Option<&'static str> {
    (!rules.may_lead(partition, id)).then(|| match rules.image.broker(NodeId(id)) {
        None => "is not registered",
        Some(it) if it.fenced => "is fenced",
        Some(it) if it.in_controlled_shutdown => "is shutting down",
        Some(_) => "has this replica in an offline log directory",
    })
}

fn replica_line(rules: Rules<'_>, found: FoundPartition<'_>, id: i32) -> String {
    let partition = found.2;
    let obstacle = obstacle(rules, partition, id);
    if partition.leader() >= 0 {
        let state = obstacle.unwrap_or_else(|| match partition.isr().contains(&id) {
            true if id == partition.leader() => "leads",
            true => "is in sync",
            false if partition.adding().contains(&id) => "is a new replica and not in sync yet",
            false => "runs, but is not in sync",
        });
        return format!("Broker {id} {state}.");
    }
    let broker = rules.image.broker(NodeId(id));
    let outlook = match prospect(rules, found, id) {
        Prospect::Elected if broker.is_some_and(|it| it.fenced && !it.in_controlled_shutdown) => {
            "It was in sync to the end, so it can lead; a crash may have cost its last messages."
        }
        Prospect::Elected => "It was in sync to the end, so it can lead.",
        Prospect::LastLeader => "It led last, so it can lead, but it may have lost messages.",
        Prospect::NotElected => "It may lack messages, so only an unclean election selects it.",
    };
    format!("Broker {id} {}. {outlook}", obstacle.unwrap_or("runs"))
}

fn remedies(subject: &Subject<'_>, found: FoundPartition<'_>) -> Vec<Remedy> {
    let ((topic, index, partition), rules) = (found, Rules::of(subject.image()));
    let repair = |id: i32| match rules.is_active(id) {
        true => format!("Repair the log directory of broker {id} and restart it"),
        false => format!("Start broker {id}"),
    };
    let plain = |text| Remedy {
        text,
        command: None,
    };
    let runs = |id: i32| rules.may_lead(partition, id);
    let replicas = partition.replicas().iter().copied();
    if partition.leader() >= 0 {
        let missing = replicas.filter(|id| !partition.isr().contains(id));
        let texts = missing.map(|id| match runs(id) {
            true => format!("Wait until broker {id} has caught up; check its log and throttles."),
            false => format!("{}.", repair(id)),
        });
        return texts.map(plain).collect();
    }
    let mut remedies = Vec::new();
    let unclean = elected(rules, found, &runs, Election::Unclean);
    for (wanted, risk) in [
        (Prospect::Elected, ""),
        (Prospect::LastLeader, "; its last messages may be lost"),
        (
            Prospect::NotElected,
            " for an unclean election, which can lose messages",
        ),
    ] {
        let down = replicas.clone().filter(|id| !runs(*id));
        let useful = down.filter(|_| wanted != Prospect::NotElected || unclean.is_none());
        let fitting = useful.filter(|id| prospect(rules, found, *id) == wanted);
        remedies.extend(fitting.map(|id| plain(format!("{}{risk}.", repair(id)))));
    }
    remedies.extend(unclean.map(|id| {
        let index = index.to_string();
        let arguments = [
            "--election-type",
            "unclean",
            "--topic",
            topic.name(),
            "--partition",
            &index,
        ];
        Remedy {
            text: format!("As a last resort, elect broker {id}. Messages that it lacks are lost."),
            command: Some(subject.tool("kafka-leader-election.sh", &arguments)),
        }
    }));
    remedies
}
