//! Without a quorum leader, the metadata is frozen: a broker that dies stays the leader of its
//! partitions, and a member of their ISRs. Only its port shows what its clients notice.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::reason::{FailedCall, PortSymptom, Reason};
use kraftd_core::types::format::{count, form};

use crate::checks::table::{Check, CheckTrait};
use crate::facts::broker::BrokerFacts;
use crate::facts::condition::Condition;
use crate::facts::listed::PartitionList;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::finding::{Effect, Finding, Severity};
use crate::remedies::explain::Explanation;
use crate::remedies::{Action, MayLose, Remedy};

const QUORUM_FIRST: &str = "Restore the quorum first: without an active controller, no broker can \
    finish its start, no ISR changes, and no partition gets a new leader.";

/// The brokers that the metadata still lists as active, each with the failure at its port.
pub(crate) type LostBrokers = BTreeMap<i32, FailedCall>;

/// Finds the unfenced brokers whose port does not respond.
pub(super) fn find_lost_brokers(subject: &Subject<'_>) -> LostBrokers {
    let registered = subject.image().brokers().values();
    let unfenced = registered.filter(|broker| !broker.fenced);
    let measured_brokers = Vec::from_iter(unfenced.filter_map(|broker| {
        let id = broker.id.0;
        Some((id, subject.facts.brokers.get(&id)?))
    }));

    // If no broker has ever responded, a tunnel or a firewall may hide all of them.
    let has_responded = |broker: &BrokerFacts| {
        broker.new_connection.value().is_some() || broker.settings.value().is_some()
    };
    if !measured_brokers
        .iter()
        .any(|(_, broker)| has_responded(broker))
    {
        return BTreeMap::new();
    }

    measured_brokers
        .into_iter()
        .filter_map(|(id, broker)| Some((id, port_failure(broker)?.clone())))
        .collect()
}

/// The latest query that got no response from any process at the broker's port.
fn port_failure(broker: &BrokerFacts) -> Option<&FailedCall> {
    // A new connection outweighs the periodic queries, whose failures can be older.
    if broker.new_connection.value().is_some() {
        return None;
    }

    let gaps = [
        broker.new_connection.gap(),
        broker.disks.gap(),
        broker.replication.gap(),
    ];
    gaps.into_iter().flatten().find_map(|reason| match reason {
        Reason::Failed(call) if call.symptom.is_some() => Some(call),
        _ => None,
    })
}

/// Returns one finding for each lost broker in the requested scope. [`defer_advice`] later makes
/// its advice start with the repair of the quorum.
pub(crate) fn findings(subject: &Subject<'_>, lost_brokers: &LostBrokers) -> Vec<Finding> {
    lost_brokers
        .iter()
        .filter(|(id, _)| subject.concerns(&[**id]))
        .map(|(id, call)| lost_broker_finding(subject, lost_brokers, *id, call))
        .collect()
}

fn lost_broker_finding(
    subject: &Subject<'_>,
    lost_brokers: &LostBrokers,
    id: i32,
    call: &FailedCall,
) -> Finding {
    let (observation, next_step) = match call.symptom {
        Some(PortSymptom::Refuses) => ("refuses connections", "Then start the broker."),
        Some(PortSymptom::Silent) => (
            "accepts connections, but does not respond",
            "Check the broker's log, garbage collection and disks.",
        ),
        _ => (
            "cannot be reached",
            "Check that the broker's host is up, then DNS, the network and firewalls.",
        ),
    };
    let text = format!(
        "Broker {id} at {} {observation}, and no controller can fence it.",
        call.address
    );

    let effects = effects(subject, lost_brokers, id);
    let severities = effects.iter().map(|effect| Severity::of(effect.condition));
    let severity = severities.fold(Severity::Degraded, Severity::min);
    let topics = BTreeSet::from_iter(effects.iter().flat_map(|effect| effect.partitions.topics()));

    Finding {
        brokers: vec![id],
        topics: topics.into_iter().cloned().collect(),
        effects,
        ..Finding::new(Check::BrokerDown, severity, text, next_step)
    }
}

/// Lists the partitions that fail because of the lost broker `id`: those that it leads, and those
/// with it in the ISR. A leader needs the controller to drop a dead follower from the ISR. Until
/// then, it waits for that follower.
fn effects(subject: &Subject<'_>, lost_brokers: &LostBrokers, id: i32) -> Vec<Effect> {
    let mut without_leader = PartitionList::default();
    let mut blocked = PartitionList::default();
    for partition in subject.image().partitions_possibly_on(&[id]) {
        if matches!(subject.scope, Scope::Topic(name) if name != partition.topic.name()) {
            continue;
        }

        let leader = partition.state.leader();
        let has_working_leader = leader >= 0 && !lost_brokers.contains_key(&leader);
        if leader == id {
            without_leader.add(subject.listed_max(), partition);
        } else if has_working_leader && partition.state.isr().contains(&id) {
            blocked.add(subject.listed_max(), partition);
        }
    }

    let have = form(without_leader.count, "has", "have");
    let take = form(blocked.count, "takes", "take");
    let candidates = [
        (
            Condition::Offline,
            without_leader,
            format!("{have} no working leader"),
        ),
        (
            Condition::UnderMinIsr,
            blocked,
            format!("{take} no acks=all writes while this follower is down"),
        ),
    ];

    let affected = candidates
        .into_iter()
        .filter(|(_, listed, _)| listed.count > 0);
    Vec::from_iter(affected.map(|(condition, partitions, predicate)| {
        let count_text = format!("{} {predicate}", count(partitions.count, "partition"));
        let effect = Effect {
            condition,
            text: format!("{count_text}: {}.", partitions.examples()),
            count_text,
            partitions,
        };
        effect.with_applications()
    }))
}

/// Whether the remedy works only through a decision of the active controller.
fn waits_for_controller(remedy: &Remedy) -> bool {
    match remedy.action {
        Action::StartBroker(_)
        | Action::RepairDirectory(_)
        | Action::WaitFor(_)
        | Action::AwaitComparison
        | Action::CompareReplicas => true,
        // The stop of a sick broker aims at a failover.
        Action::StopBroker(_) => remedy.may_lose != MayLose::Nothing,
        _ => false,
    }
}

/// Replaces advice that would wait for the controller, or restart a broker that could not return.
pub(super) fn defer_advice(finding: &mut Finding) {
    if finding.remedies.iter().any(waits_for_controller) {
        // A stop that keeps a broker from erasing other replicas must precede the quorum's return.
        let is_stop = |remedy: &Remedy| matches!(remedy.action, Action::StopBroker(_));
        let guards_data = |remedy: &Remedy| is_stop(remedy) && !waits_for_controller(remedy);
        if !finding.remedies.iter().any(guards_data) {
            finding.advice = format!("{QUORUM_FIRST} Then run `kraftd status` again.");
            finding.remedies.clear();
        }
    } else if finding.is_problem() && finding.check.has(CheckTrait::Restarts) {
        finding.advice.insert_str(0, &format!("{QUORUM_FIRST} "));
    }
}

/// Does for the explanation of one partition what [`defer_advice`] does for a finding: it tells the
/// operator to restore the quorum first, and drops the remedies that only wait.
pub(crate) fn defer_remedies(explanation: &mut Explanation) {
    explanation.text += &format!(" {QUORUM_FIRST}");
    explanation
        .remedies
        .retain(|remedy| !matches!(remedy.action, Action::WaitFor(_) | Action::AwaitComparison));
}
