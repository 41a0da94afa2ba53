//! Without a quorum leader, the metadata is frozen: a broker that dies stays the leader of its
//! partitions, and stays in their ISRs. So dead brokers can be found only by connecting to their
//! ports.

use std::collections::BTreeMap;

use kraftd_common::reason::{FailedCall, PortSymptom, Reason};
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{count, form};

use crate::checks::table::{Check, CheckTrait};
use crate::facts::broker::BrokerFacts;
use crate::facts::condition::Condition;
use crate::facts::listed::PartitionList;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::finding::{Effect, Finding};
use crate::remedies::explain::Explanation;
use crate::remedies::{Action, MayLose, Remedy};

const RESTORE_QUORUM_ADVICE: &str = "Restore the quorum first: without an active controller, no \
    broker can finish its start, no ISR changes, and no partition gets a new leader.";

/// The unfenced brokers whose port does not respond, by broker id, each with the failed call.
pub(crate) type LostBrokers = BTreeMap<NodeId, FailedCall>;

/// Finds the unfenced brokers whose port does not respond.
pub(super) fn find_lost_brokers(subject: &Subject<'_>) -> LostBrokers {
    let registered_brokers = subject.image().brokers().values();
    let unfenced_brokers = registered_brokers.filter(|broker| !broker.fenced);
    let queried_brokers = Vec::from_iter(unfenced_brokers.filter_map(|broker| {
        let id = broker.id;
        Some((id, subject.facts.brokers.get(&id)?))
    }));

    // If no broker has ever responded, a tunnel or a firewall may hide all of them.
    let has_responded = |broker: &BrokerFacts| {
        broker.new_connection.value().is_some() || broker.settings.value().is_some()
    };
    if !queried_brokers
        .iter()
        .any(|(_, broker)| has_responded(broker))
    {
        return BTreeMap::new();
    }

    queried_brokers
        .into_iter()
        .filter_map(|(id, broker)| Some((id, port_failure(broker)?.clone())))
        .collect()
}

/// Returns a failed query which shows that no process responds at the broker's port, if there is
/// such a query.
fn port_failure(broker: &BrokerFacts) -> Option<&FailedCall> {
    // A command tests new connections apart from its other queries, whose failures can be older.
    if broker.new_connection.value().is_some() {
        return None;
    }

    let failure_reasons = [
        broker.new_connection.gap(),
        broker.disks.gap(),
        broker.replication.gap(),
    ];
    failure_reasons
        .into_iter()
        .flatten()
        .find_map(|reason| match reason {
            Reason::Failed(call) if call.symptom.is_some() => Some(call),
            _ => None,
        })
}

/// Returns one finding for each unfenced broker in the requested scope whose port does not respond.
/// [`put_quorum_first_in_advice`] later prefixes the advice with the instruction to restore the
/// quorum.
pub(crate) fn findings(subject: &Subject<'_>, lost_brokers: &LostBrokers) -> Vec<Finding> {
    lost_brokers
        .iter()
        .filter(|(id, _)| subject.scope_involves_any(&[**id]))
        .map(|(id, call)| lost_broker_finding(subject, lost_brokers, *id, call))
        .collect()
}

fn lost_broker_finding(
    subject: &Subject<'_>,
    lost_brokers: &LostBrokers,
    id: NodeId,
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

    let mut finding = Finding::new(Check::BrokerDown, text, next_step).about_brokers(vec![id]);
    finding.set_effects(effects_on_partitions(subject, lost_brokers, id));
    finding
}

/// Lists the partitions that fail because the unfenced broker `id` is down: the partitions that it
/// leads, and those that have it in the ISR. A partition leader needs the controller to remove a
/// dead follower from the ISR, so until then, acks=all writes wait for that follower.
fn effects_on_partitions(
    subject: &Subject<'_>,
    lost_brokers: &LostBrokers,
    id: NodeId,
) -> Vec<Effect> {
    let mut leaderless_partitions = PartitionList::default();
    let mut blocked_partitions = PartitionList::default();
    for partition in subject.image().partitions_possibly_on(&[id.0]) {
        if matches!(subject.scope, Scope::Topic(name) if name != partition.topic.name()) {
            continue;
        }

        let leader = partition.state.leader();
        let has_working_leader = leader >= 0 && !lost_brokers.contains_key(&NodeId(leader));
        if leader == id.0 {
            leaderless_partitions.add(subject.list_length_max(), partition);
        } else if has_working_leader && partition.state.isr().contains(&id.0) {
            blocked_partitions.add(subject.list_length_max(), partition);
        }
    }

    let leaderless_text = format!(
        "{} {} no working leader",
        count(leaderless_partitions.count, "partition"),
        form(leaderless_partitions.count, "has", "have")
    );
    let blocked_text = format!(
        "{} {} no acks=all writes while this follower is down",
        count(blocked_partitions.count, "partition"),
        form(blocked_partitions.count, "takes", "take")
    );
    let effects = [
        Effect::new(Condition::Offline, leaderless_partitions, leaderless_text),
        Effect::new(Condition::UnderMinIsr, blocked_partitions, blocked_text),
    ];
    Vec::from_iter(effects.into_iter().flatten().map(Effect::with_applications))
}

/// Whether the remedy works only through a decision of the active controller.
fn needs_active_controller(remedy: &Remedy) -> bool {
    match remedy.action {
        Action::StartBroker(_)
        | Action::RepairDirectory(_)
        | Action::WaitFor(_)
        | Action::AwaitComparison
        | Action::CompareReplicas => true,
        // Stopping a sick broker, the only stop that may lose messages, helps only if the
        // controller then elects new leaders.
        Action::StopBroker(_) => remedy.may_lose != MayLose::Nothing,
        _ => false,
    }
}

/// Adapts a finding to a quorum without a leader. Advice that needs the controller is replaced with
/// "restore the quorum first". Advice to restart a broker gets that text as a prefix, because the
/// broker could not finish its start.
pub(crate) fn put_quorum_first_in_advice(finding: &mut Finding) {
    if finding.remedies.iter().any(needs_active_controller) {
        let step = format!("{RESTORE_QUORUM_ADVICE} Then run `kraftd status` again.");
        finding.replace_step(step, Vec::new());
    } else if finding.is_problem() && finding.check.has_trait(CheckTrait::Restarts) {
        finding.advice.precede_step(RESTORE_QUORUM_ADVICE);
    }
}

/// Adapts the explanation of one partition to a quorum without a leader: tells the operator to
/// restore the quorum first, and drops the remedies that only wait.
pub(crate) fn put_quorum_first_in_explanation(explanation: &mut Explanation) {
    explanation.text += &format!(" {RESTORE_QUORUM_ADVICE}");
    explanation
        .remedies
        .retain(|remedy| !matches!(remedy.action, Action::WaitFor(_) | Action::AwaitComparison));
}
