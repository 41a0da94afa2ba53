//! A reassignment copies whole logs as fast as links and disks allow. The brokers at both ends can
//! then look slow, stuck or unreachable, and the usual advice for that would not help.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::{ConfigMap, FoundPartition, Image, TopicRef, configs};
use kraftd_core::types::format::{count, examples, form, number};
use kraftd_core::types::{Diagnosis, Illness};

use crate::checks::table::{Check, Trait};
use crate::facts::cluster::ClusterFacts;
use crate::facts::condition::Condition;
use crate::facts::layout::{THROTTLE_RATES, THROTTLED};
use crate::facts::listed::{Listed, PartitionName};
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::remedies::{Action, Remedy};

/// Over a saturated link, one fetch can take many seconds. A new replica that has not grown for
/// this time receives nothing, and so loads no broker.
const IDLE_MS: i64 = 60_000;
/// kraftd does not know the capacity of a link, so it starts with a rate that any link can carry.
const LOW_RATE: u64 = 100_000;
const FOLLOWER_RATE: &str = THROTTLE_RATES[1];
const FOLLOWER_REPLICAS: &str = THROTTLED[1];

/// The partitions that reassignments copy from one broker, or to it.
#[derive(Default)]
struct ReassignmentLoad {
    partitions: Listed,
    is_source: bool,
}

/// The brokers that receive a copy of this partition from its leader.
fn targets<'a>(
    image: &'a Image,
    facts: &'a ClusterFacts,
    found: FoundPartition<'a>,
) -> impl Iterator<Item = i32> {
    let partition = found.state;
    partition.adding().iter().copied().filter(move |id| {
        let progress = facts.progress(image, *id, true);
        partition.leader() >= 0
            && image.may_lead(partition, *id)
            && !partition.isr().contains(id)
            && progress.is_none_or(|progress| progress.idle_ms < IDLE_MS)
    })
}

impl ClusterFacts {
    /// Whether the diagnosis calls a leader unreachable while a reassignment copies from it. Its
    /// followers would stall in the same way if the copy only saturated its link.
    pub fn may_be_saturated(&self, image: &Image, diagnosis: &Diagnosis) -> bool {
        let is_copied = |found: FoundPartition<'_>| {
            found.state.leader() == diagnosis.broker.0
                && targets(image, self, found).next().is_some()
        };
        diagnosis.illness == Illness::Unreachable && image.partitions_not_whole().any(is_copied)
    }
}

/// By broker.
fn loads(subject: &Subject<'_>) -> BTreeMap<i32, ReassignmentLoad> {
    let mut loads = BTreeMap::<i32, ReassignmentLoad>::new();
    for found in subject.image().partitions_not_whole() {
        let mut is_copied = false;
        for target in targets(subject.image(), subject.facts, found) {
            let load = loads.entry(target).or_default();
            load.partitions.add(subject.listed_max(), found);
            is_copied = true;
        }

        if is_copied {
            let load = loads.entry(found.state.leader()).or_default();
            load.partitions.add(subject.listed_max(), found);
            load.is_source = true;
        }
    }
    loads
}

/// Names the reassignment in each finding that its load can cause.
pub(super) fn add_cause(subject: &Subject<'_>, findings: &mut Vec<&mut Finding>) {
    let diagnoses = subject.quorum().diagnoses();
    let diagnosis_of = |finding: &Finding| {
        let is_of_diagnosis = finding.check == Check::BrokerSick;
        is_of_diagnosis.then(|| diagnoses.get(finding.brokers.first()?))?
    };

    // No load keeps a broker from applying metadata.
    findings.retain(|finding| {
        let illness = diagnosis_of(finding).map(|diagnosis| diagnosis.illness);
        finding.check.has(Trait::Overload)
            && !matches!(illness, Some(Illness::Hung | Illness::Outdated))
    });

    // The search reads each partition that is not whole.
    let loads = if findings.is_empty() || subject.counts.of(Condition::Reassigning) == 0 {
        BTreeMap::new()
    } else {
        loads(subject)
    };
    for finding in findings {
        let diagnosis = diagnosis_of(finding);
        if let Some(diagnosis) = diagnosis
            && add_throttle(subject, finding, diagnosis)
        {
            continue;
        }

        let involved = involved_brokers(subject, finding, diagnosis);
        let loaded = involved.iter().filter_map(|id| loads.get_key_value(id));
        // The load of a leader delays all its followers, so it explains most.
        let Some((id, load)) = loaded.min_by_key(|(_, load)| !load.is_source) else {
            continue;
        };

        match diagnosis {
            Some(diagnosis) if diagnosis.illness != Illness::Unreachable => {
                restate_stalled_follower(finding, diagnosis);
            }
            Some(diagnosis) if *id == diagnosis.broker.0 && load.is_source => {
                restate_unreachable(finding, diagnosis);
            }
            // A load elsewhere does not keep all followers from this one leader.
            Some(_) => continue,
            None => {}
        }
        add_load(subject, finding, *id, load);
    }
}

/// Kafka also throttles a new replica that has joined the ISR, whenever it lacks a message. Returns
/// whether that can explain the stall of this follower; a lower rate would then make it worse.
fn add_throttle(subject: &Subject<'_>, finding: &mut Finding, diagnosis: &Diagnosis) -> bool {
    let image = subject.image();
    let id = diagnosis.broker.0;
    let rate = image
        .configs_of(configs::BROKER)
        .find_map(|(name, config)| {
            let applies = name.is_empty() || name.parse() == Ok(id);
            let rate = config.get(FOLLOWER_RATE)?.trim().parse::<u64>().ok();
            if applies { rate } else { None }
        });
    let Some(rate) = rate else {
        return false;
    };

    let is_throttled_in_sync = |(topic, config): (&str, &ConfigMap)| {
        let replicas = config.get(FOLLOWER_REPLICAS).unwrap_or_default();
        if replicas.is_empty() {
            return false;
        }

        let topic = image.topic_by_name(topic);
        topic
            .into_iter()
            .flat_map(TopicRef::partitions)
            .any(|(index, partition)| {
                let entry = format!("{index}:{id}");
                let mut entries = replicas.split(',').map(str::trim);
                partition.leader() != id
                    && partition.isr().contains(&id)
                    && entries.any(|listed| listed == "*" || listed == entry)
            })
    };
    if diagnosis.illness == Illness::Unreachable
        || !image.configs_of(configs::TOPIC).any(is_throttled_in_sync)
    {
        return false;
    }

    restate_stalled_follower(finding, diagnosis);
    finding.text += &format!(
        " A replication throttle of {} bytes/s applies to it, which also holds back a replica \
         that has just joined the ISR.",
        number(rate)
    );
    finding.advice = format!(
        "Raise the throttle above the rate at which producers write, or remove it once the \
         reassignment has ended. If the problem remains: {}",
        finding.advice
    );
    true
}

/// The brokers of a finding, and the leaders from which they replicate.
fn involved_brokers(
    subject: &Subject<'_>,
    finding: &Finding,
    diagnosis: Option<&Diagnosis>,
) -> Vec<i32> {
    let peers = diagnosis.iter().flat_map(|diagnosis| &diagnosis.peers);
    let effects = finding.effects.iter();
    let partitions = effects.flat_map(|effect| subject.partitions(&effect.partitions));
    let leaders = BTreeSet::from_iter(partitions.map(|found| found.state.leader()));

    let own = finding.brokers.iter().copied();
    own.chain(peers.map(|id| id.0)).chain(leaders).collect()
}

/// Keeps only what was observed. A stop of the leader would move the load to the next one.
fn restate_unreachable(finding: &mut Finding, diagnosis: &Diagnosis) {
    let id = diagnosis.broker;
    let followers = diagnosis.peers.len();
    finding.text = format!(
        "New messages of broker {id} do not reach its followers in time ({} {}).",
        form(followers, "broker", "brokers"),
        examples(&diagnosis.peers, followers)
    );
    finding.advice = format!(
        "Check the connections from the other brokers to the advertised.listeners of broker {id}."
    );
    finding.remedies = vec![Action::Inspect(id.0).into()];
}

/// The follower may receive the copy all the time, so it does not "replicate nothing".
fn restate_stalled_follower(finding: &mut Finding, diagnosis: &Diagnosis) {
    let leaders = diagnosis.peers.len();
    if leaders > 0 {
        finding.text = format!(
            "Broker {} does not get the new messages of {} {} in time.",
            diagnosis.broker,
            form(leaders, "broker", "brokers"),
            examples(&diagnosis.peers, leaders)
        );
    }
}

fn add_load(subject: &Subject<'_>, finding: &mut Finding, id: i32, load: &ReassignmentLoad) {
    let direction = if load.is_source { "from" } else { "to" };
    finding.text += &format!(
        " A reassignment of {} is copying {direction} broker {id}, which can saturate its network \
         or disks.",
        count(load.partitions.count, "partition")
    );
    finding.ends_with_since = false;

    let mut throttled = Vec::new();
    let mut cancelled = Vec::new();
    for found in subject.partitions(&load.partitions) {
        let name = PartitionName::of(found.topic, found.index);
        let partition = found.state;

        let mut target = partition.replicas().to_vec();
        target.retain(|id| !partition.removing().contains(id));
        throttled.push((name.clone(), target));

        // A cancellation deletes the new replicas, so an original one must have all messages.
        let mut in_sync = partition.isr().iter();
        if in_sync.any(|id| !partition.adding().contains(id)) {
            cancelled.push((name, partition.replicas().to_vec()));
        }
    }

    let mut advice = format!(
        "The first two commands throttle the reassignment to {} bytes/s; then raise --throttle \
         step by step.",
        number(LOW_RATE)
    );
    let mut remedies = vec![Remedy::from(Action::ThrottleReassignments(
        throttled, LOW_RATE,
    ))];
    if !cancelled.is_empty() {
        advice += " To cancel it instead, run the other commands.";
        remedies.push(Action::CancelReassignments(cancelled).into());
    }
    if load.partitions.is_cut() {
        advice += " `kraftd status --all` prints the commands for all partitions.";
    }

    finding.advice = format!(
        "{advice} If the problem outlasts the load: {}",
        finding.advice
    );
    finding.remedies.splice(..0, remedies);
}
