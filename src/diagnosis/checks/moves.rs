//! Advice on reassignments and on the throttles of brokers.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kraftd_core::controller::configs::releases::has_kafka_3;
use kraftd_core::image::{ConfigResource, FoundPartition, Partition, configs};
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{EXAMPLES_MAX, count, form, number};

use super::table::Check;
use crate::facts::condition::Condition;
use crate::facts::layout::{THROTTLE_RATES, THROTTLED};
use crate::facts::listed::Listed;
use crate::facts::progress;
use crate::facts::since::Since;
use crate::facts::subject::{Subject, brokers_have};
use crate::facts::survey::{Lists, Survey};
use crate::finding::Finding;
use crate::remedies::Action;
use crate::remedies::explain::earliest;

/// The rates between brokers.
pub(super) const RATES: [&str; 2] = [THROTTLE_RATES[0], THROTTLE_RATES[1]];

pub(crate) fn findings(subject: &Subject<'_>, survey: &Survey) -> Vec<Finding> {
    let moving = &survey.affected[Condition::Reassigning as usize];
    // Without its throttle, a running move between disks could fill its target at once.
    let mut disks = subject.facts.disks();
    let rates = match disks.any(|disk| !disk.copies.is_empty()) {
        true => &RATES[..],
        false => &THROTTLE_RATES,
    };
    let found = [
        stuck(subject, &survey.stuck),
        running(subject, moving).filter(|_| moving.count > survey.stuck.count),
        throttles(subject, rates),
    ];
    found.into_iter().flatten().collect()
}

/// A finding about reassignments. `what` follows "being reassigned".
fn about(
    subject: &Subject<'_>,
    listed: &Listed,
    (check, what, advice): (Check, &str, &str),
) -> Option<Finding> {
    listed.names().next()?;
    let mut lists = Lists::default();
    lists[Condition::Reassigning as usize] = listed.clone();
    let since = earliest(subject, &lists);
    let text = format!(
        "{} {} being reassigned{}{what}: {}.",
        count(listed.count, "partition"),
        form(listed.count, "is", "are"),
        Since::clause(since, subject.now),
        listed.examples()
    );
    let found = subject.partitions(listed);
    let mut brokers = BTreeSet::<i32>::new();
    brokers.extend(found.flat_map(|found| found.state.replicas()));
    Some(Finding {
        since,
        topics: listed.topics().cloned().collect(),
        brokers: Vec::from_iter(brokers),
        ..Finding::advice(check, text, advice)
    })
}

fn running(subject: &Subject<'_>, moving: &Listed) -> Option<Finding> {
    // A rate applies only on its broker, and to the replicas that a topic lists.
    let mut throttled = BTreeSet::<i32>::new();
    for FoundPartition {
        topic,
        state: partition,
        ..
    } in subject.partitions(moving)
    {
        let lists = THROTTLED.map(|key| topic.config().and_then(|it| it.get(key)));
        if lists.into_iter().flatten().any(|it| !it.trim().is_empty()) {
            throttled.extend(partition.replicas());
        }
    }
    let applies = |name: &str| {
        name.parse()
            .map_or(!throttled.is_empty(), |id| throttled.contains(&id))
    };
    let brokers = subject
        .image()
        .configs_of(configs::BROKER)
        .filter(|it| applies(it.0));
    let rates = brokers.flat_map(|(_, map)| RATES.map(|key| map.get(key)));
    let lowest = rates.filter_map(|it| it?.trim().parse::<u64>().ok()).min();
    let what = lowest.map(|it| format!(", with a throttle of {} bytes/s", number(it)));
    let (check, advice) = outlook(subject, moving, lowest.is_some());
    let words = (check, what.as_deref().unwrap_or_default(), &*advice);
    let ends = subject
        .partitions(moving)
        .flat_map(|found| [found.state.adding(), &[found.state.leader()]].concat());
    let suspects = BTreeSet::from_iter(ends.filter(|id| *id >= 0))
        .into_iter()
        .take(EXAMPLES_MAX);
    Some(Finding {
        remedies: suspects.map(|id| Action::Inspect(id).into()).collect(),
        ..about(subject, moving, words)?
    })
}

/// The progress of the slowest targets, and what to do.
fn outlook(subject: &Subject<'_>, moving: &Listed, is_throttled: bool) -> (Check, String) {
    let targets = BTreeSet::from_iter(
        subject
            .partitions(moving)
            .flat_map(|found| found.state.adding()),
    );
    let mut known = Vec::from_iter(
        targets
            .into_iter()
            .filter_map(|id| subject.facts.progress(subject.image(), *id, true)),
    );
    known.sort_by_key(|progress| (!progress.is_stuck, progress.left_ms().map(Reverse)));
    let sentences = String::from_iter(
        known
            .iter()
            .take(3)
            .map(|known| progress::sentence(known) + " "),
    );
    let (check, start) = match known.first() {
        None => (
            Check::Reassigning,
            "The metadata does not show the progress. If it takes too long, check",
        ),
        Some(worst) if worst.is_stuck => (Check::ReassignmentStuck, "Check"),
        Some(_) => (Check::Reassigning, "If it takes too long, check"),
    };
    let throttle = match is_throttled || known.is_empty() {
        true => {
            ", and raise the throttle with kafka-reassign-partitions.sh --execute --additional \
             --throttle"
        }
        false => "",
    };
    (
        check,
        format!("{sentences}{start} the leaders and the new replicas{throttle}."),
    )
}

fn stuck(subject: &Subject<'_>, stuck: &Listed) -> Option<Finding> {
    let what = ", but the leader or a target broker is down";
    // A cancellation deletes the new replicas. Unless an old one is in sync, the controller refuses
    // it, or makes an unclean election where the topic allows that.
    let keeps_messages = |state: Partition<'_>| {
        let mut isr = state.isr().iter();
        isr.any(|id| !state.adding().contains(id))
    };
    let all = stuck.names().zip(subject.partitions(stuck));
    let moves = all.filter(|(_, found)| keeps_messages(found.state));
    let moves = moves.map(|(name, found)| (name, found.state.replicas().to_vec()));
    let moves = Vec::from_iter(moves.take(subject.examples_max()));
    let advice = match has_kafka_3(subject.image()) {
        _ if moves.is_empty() => {
            "Start the missing broker. No original replica is in sync, so cancelling the \
             reassignment can lose messages."
        }
        false => "Start the missing broker, or cancel the reassignment:",
        true => {
            "Kafka 3.9's tool cannot cancel a reassignment that only adds replicas while an \
             original replica is offline. Start the missing broker, or cancel the reassignment:"
        }
    };
    let mut finding = about(subject, stuck, (Check::ReassignmentStuck, what, advice))?;
    if !moves.is_empty() {
        finding.remedies = vec![Action::CancelReassignments(moves).into()];
    }
    Some(finding)
}

pub(super) fn throttles(subject: &Subject<'_>, rates: &[&str]) -> Option<Finding> {
    if subject.counts.of(Condition::Reassigning) > 0 {
        return None;
    }
    let (mut brokers, mut remedies, mut has_default) = (Vec::new(), Vec::new(), false);
    let mut has_disk_rate = false;
    for (name, map) in subject.image().configs_of(configs::BROKER) {
        let keys = Vec::from_iter(rates.iter().copied().filter(|key| map.get(key).is_some()));
        if keys.is_empty() {
            continue;
        }
        let id = name.parse::<i32>().ok();
        brokers.extend(id);
        has_disk_rate |= keys.iter().any(|it| !RATES.contains(it));
        has_default |= id.is_none();
        // The tool would wait for a broker that does not run.
        if id.is_none_or(|id| {
            subject
                .image()
                .broker(NodeId(id))
                .is_some_and(|it| it.is_active())
        }) {
            let (kind, name) = (configs::BROKER, name.to_owned());
            let keys = keys.into_iter().map(str::to_owned).collect();
            remedies.push(Action::DeleteConfigs(ConfigResource { kind, name }, keys).into());
        }
    }
    let owners = match has_default {
        true => "All brokers have".to_owned(),
        false if brokers.is_empty() => return None,
        false => brokers_have(&brokers),
    };
    brokers.sort_unstable();
    remedies.truncate(subject.examples_max());
    let (what, advice) = match has_disk_rate {
        true => (
            "a throttle for moving replicas, although no reassignment is running",
            "The throttle slows later reassignments, and can slow a restarted broker's catch-up. \
             The metadata does not show moves between a broker's log directories: if none is \
             running, remove the throttle.",
        ),
        false => (
            "a replication throttle, although no reassignment is running",
            "On topics with throttled replicas, the throttle slows a restarted broker's catch-up. \
             Remove the throttle while the broker is running.",
        ),
    };
    let text = format!("{owners} {what}.");
    Some(Finding {
        brokers,
        remedies,
        ..Finding::advice(Check::BrokerThrottle, text, advice)
    })
}
