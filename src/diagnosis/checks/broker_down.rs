//! Reports a broker that is fenced, shutting down or not registered. The advice depends on what
//! kraftd has observed of the broker's process.

use kraftd_common::Failure;
use kraftd_common::reason::PortSymptom;
use kraftd_core::image::BrokerPhase;
use kraftd_core::types::format::{age_ms, clock};
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{NodeId, NoteKind};

use super::table::Check;
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::facts::survey::ListsByCondition;
use crate::facts::timeline::BrokerEvent;
use crate::finding::Finding;
use crate::plan::check_drain;
use crate::remedies::Action;
use crate::remedies::premise::Premise;

/// If the controller of a combined node has run without its broker for this long, the advice
/// suggests that the broker role was removed from `process.roles`. A shorter time can be an
/// ordinary stop or start.
const ASSUME_ROLE_CHANGE_AFTER_MS: u64 = 5 * 60_000;

const RETIRED_BROKER_ADVICE: &str = "The broker has no replicas, but it can be assigned new ones \
    and can block upgrades. If it was retired, unregister it:";
const DEAD_BROKER_GUIDE: &str = "docs/guide/emergencies.md#a-broker-is-dead-for-good";

/// Builds the finding for a broker that is down. `lists` has the affected partitions, by condition
/// (offline, under-replicated and so on).
pub(super) fn finding(subject: &Subject<'_>, id: NodeId, lists: &ListsByCondition) -> Finding {
    let since = match subject.timeline.last_state_event(id) {
        Some((time, _)) => Some(Since::exactly(time)),
        None => subject.timeline.since_history_start(),
    };
    let text = describe_state(subject, id, since);

    let may_be_retired = subject.may_be_retired(id) && !subject.refutes(Premise::IsDown(id));
    let load = subject.counts.brokers.get(&id);
    let finding = if may_be_retired && load.is_none() {
        Finding::new(Check::GhostBroker, text, RETIRED_BROKER_ADVICE)
            .suggesting([Action::UnregisterBroker(id)])
    } else {
        // The broker of a combined node has its own advice, after some minutes.
        let is_voter = subject.quorum().has_voter(id);

        let mut finding = outage_finding(subject, id, text);
        if load.is_some_and(|load| load.leaving_count == load.replica_count()) {
            finding.advice.extend_step(
                "All its replicas are leaving: if it was retired, wait for the running \
                 reassignments.",
            );
        } else if may_be_retired {
            add_retirement_advice(subject, id, lists, &mut finding);
        } else if load.is_none() && !subject.is_starting(id) && !is_voter {
            finding.advice.extend_step(
                "It has no replicas: if it was retired, unregister it; see \
                 docs/guide/brokers.md#remove-a-broker.",
            );
        } else if let Some(advice) = replacement_advice(subject, id, lists) {
            finding.advice.extend_step(advice);
        }
        finding
    };

    Finding {
        since,
        ends_with_since: true,
        brokers: vec![id],
        ..finding
    }
}

/// Describes for the user what has happened to the broker, and when.
fn describe_state(subject: &Subject<'_>, id: NodeId, since: Option<Since>) -> String {
    if let Some((time, event)) = subject.timeline.last_state_event(id) {
        let time = clock(time, subject.now);
        return match event {
            BrokerEvent::Registered if subject.is_start_overdue(id) => {
                format!("Broker {id} is still fenced after its start at {time}.")
            }
            BrokerEvent::Registered => {
                format!("Broker {id} is not active yet: it began to start at {time}.")
            }
            // The metadata log has only the time of the fencing, which is a session timeout after
            // the broker's last heartbeat.
            BrokerEvent::FellSilent if !subject.quorum().has_note(id, NoteKind::Crashed) => {
                format!("Broker {id} stopped responding, and was fenced at {time}.")
            }
            _ => format!(
                "Broker {id} {} at {time}.",
                subject.describe_event(id, event)
            ),
        };
    }

    let state = match BrokerPhase::of(subject.image().broker(id)) {
        BrokerPhase::Unregistered => "is not registered",
        BrokerPhase::ShuttingDown | BrokerPhase::Active => "is shutting down",
        BrokerPhase::ShutDown => "is shut down",
        BrokerPhase::Fenced => "is fenced",
    };
    format!(
        "Broker {id} {state}{}.",
        Since::to_message_suffix(since, subject.now)
    )
}

/// Builds the finding for a broker that is down, with the advice to bring it back.
fn outage_finding(subject: &Subject<'_>, id: NodeId, text: String) -> Finding {
    let mut actions = Vec::new();
    let restart_loop = subject.restart_loop(id);
    if restart_loop.is_some() {
        actions.push(Action::Inspect(id));
    }
    if subject.is_starting(id) {
        actions.push(Action::WaitFor(id));
    }
    actions.push(Action::StartBroker(id));

    let check = match subject.image().broker(id) {
        Some(_) => Check::BrokerDown,
        None => Check::BrokerUnregistered,
    };
    let step = advice_for_process_state(subject, id);
    let mut finding = Finding::new(check, text, step).suggesting(actions);

    if let Some((start_count, first_start)) = restart_loop {
        let first_start = clock(first_start, subject.now);
        finding.advice.add_evidence(format!(
            "It has started {start_count} times since {first_start}: its log says why it exits."
        ));
    }
    if let Some(obstacle) = obstacle_to_start(subject, id) {
        finding.advice.extend_step(obstacle);
    }
    finding
}

/// Returns the advice that fits what is known of the broker's process. The advice is to start the
/// broker only if there is evidence that the process is not running.
fn advice_for_process_state(subject: &Subject<'_>, id: NodeId) -> String {
    let registration = subject.image().broker(id);
    let name = match registration.and_then(|broker| broker.endpoints.first()) {
        Some(endpoint) => format!("broker {id} ({})", endpoint.address()),
        None => format!("broker {id}"),
    };

    if subject.is_start_overdue(id) {
        return format!(
            "Read the log of {name}: it shows whether the broker still recovers its logs, or has \
             exited."
        );
    }
    // A starting broker opens its ports only after its unfencing.
    if subject.is_starting(id) {
        return format!(
            "Wait for {name} to start. If that takes long, check that it is still running."
        );
    }
    if subject.has_process(id) {
        return format!(
            "A process with this id is contacting the controllers. Unless it has just been \
             started, read the log of {name}."
        );
    }
    if BrokerPhase::of(registration) == BrokerPhase::ShuttingDown {
        return format!("Wait for the controlled shutdown of {name} to end, then start it.");
    }

    // The controller records a `Crashed` note after it has found the broker's port closed.
    let has_exited = BrokerPhase::of(registration) == BrokerPhase::ShutDown
        || subject.quorum().has_note(id, NoteKind::Crashed);
    match subject.facts.port_symptom(id) {
        Some(PortSymptom::Silent) => format!(
            "The port of {name} accepts connections, but does not respond. Check its log, garbage \
             collection and disks, and any proxy or firewall in front of it."
        ),
        Some(PortSymptom::Unreachable) if !has_exited => format!(
            "No connection to {name} succeeds. Check that its host is up, then DNS, the network \
             and firewalls."
        ),
        None if !has_exited => format!("If {name} has stopped, start it. Its log has the cause."),
        _ => format!("Start {name}. If it does not return, read its log."),
    }
}

/// Explains to the user why starting the broker may not bring it back, if kraftd knows a reason.
fn obstacle_to_start(subject: &Subject<'_>, id: NodeId) -> Option<String> {
    let node = id;
    if subject.quorum().refused_nodes.contains(&node) {
        return Some(
            "The controller has refused this broker's process; another finding says \
             why."
                .to_owned(),
        );
    }

    if runs_only_as_controller(subject, id) {
        return Some(format!(
            "Node {id} is running as a controller: if its broker role was removed, drain it with \
             `kraftd plan --drain {id}`, and unregister the broker."
        ));
    }

    let successor_id = broker_with_same_address(subject, node)?;
    Some(format!(
        "Broker {successor_id} now has its address: if that is the same machine, restore its old \
         node.id and its data."
    ))
}

/// Whether the node fetches as a voter, although its broker has been gone for minutes.
fn runs_only_as_controller(subject: &Subject<'_>, id: NodeId) -> bool {
    let voter = subject
        .quorum()
        .voters
        .iter()
        .find(|voter| voter.key.id == id);
    let fetch_age_ms = voter.and_then(|voter| voter.fetch_age_ms);
    let is_fetching = fetch_age_ms.is_some_and(|ms| ms <= STOP_EVIDENCE_MS);

    let down_ms = subject
        .unchanged_since(id)
        .map(|time| age_ms(time, subject.as_of));
    // A broker can take hours to recover its logs after a start.
    is_fetching && down_ms >= Some(ASSUME_ROLE_CHANGE_AFTER_MS) && !subject.is_starting(id)
}

/// Finds another active broker that advertises one of the addresses of broker `node`.
fn broker_with_same_address(subject: &Subject<'_>, node: NodeId) -> Option<NodeId> {
    let endpoints = &subject.image().broker(node)?.endpoints;
    let mut other_brokers = subject.active_brokers().filter(|other| other.id != node);
    let successor = other_brokers.find(|other| {
        other.endpoints.iter().any(|other_endpoint| {
            let mut endpoints = endpoints.iter();
            endpoints.any(|endpoint| endpoint.address() == other_endpoint.address())
        })
    });
    successor.map(|broker| broker.id)
}

/// Whether `kraftd plan --drain` would move any replica off the broker, or why not. `None` if the
/// broker has no partition with a leader, because a reassignment can move only those.
fn try_drain(
    subject: &Subject<'_>,
    id: NodeId,
    lists: &ListsByCondition,
) -> Option<Result<(), Failure>> {
    let [_, lists_with_leader @ ..] = lists;
    let movable_partitions = Vec::from_iter(
        lists_with_leader
            .iter()
            .flat_map(|listed| subject.partitions(listed)),
    );
    (!movable_partitions.is_empty())
        .then(|| check_drain(subject.image(), id.0, &movable_partitions))
}

/// The end of a sentence that says what stands in the way of a drain, and how to remove that.
fn blocked_drain_text(id: NodeId, obstacle: &Failure) -> String {
    format!("`kraftd plan --drain {id}` cannot plan the reassignment yet: {obstacle}")
}

/// What to do if a broker without replicas is meant to replace this one. Only the operator knows
/// that, so the advice has no command that executes the plan.
fn replacement_advice(
    subject: &Subject<'_>,
    id: NodeId,
    lists: &ListsByCondition,
) -> Option<String> {
    let mut registered_ids = subject.image().brokers().keys().copied();
    let empty_id = registered_ids.find(|other| {
        subject.is_assignable(*other) && !subject.counts.brokers.contains_key(other)
    })?;
    if subject.is_starting(id) || subject.refutes(Premise::IsDown(id)) {
        return None;
    }

    let drain_text = match try_drain(subject, id, lists)? {
        Ok(()) => format!("`kraftd plan --drain {id}` plans the reassignment."),
        Err(obstacle) => blocked_drain_text(id, &obstacle),
    };
    Some(format!(
        "Broker {empty_id} has no replicas: if it replaces broker {id}, {drain_text}"
    ))
}

/// Adds to the advice what to do if the broker was retired and does not return.
fn add_retirement_advice(
    subject: &Subject<'_>,
    id: NodeId,
    lists: &ListsByCondition,
    finding: &mut Finding,
) {
    let Some(drain) = try_drain(subject, id, lists) else {
        let step = format!("If it was retired, see {DEAD_BROKER_GUIDE}.");
        finding.advice.extend_step(step);
        return;
    };

    // The guide ends with this finding's advice, so a link to it could not replace the obstacle.
    let drain_text = match drain {
        Ok(()) => {
            finding.remedies.push(Action::Drain(id).into());
            "the commands below move its replicas to other brokers.".to_owned()
        }
        Err(obstacle) => blocked_drain_text(id, &obstacle),
    };
    let step = format!("If it was retired, {drain_text}");
    finding.advice.extend_step(step);

    let [offline_partitions, ..] = lists;
    if offline_partitions.count > 0 {
        let step = format!("Offline partitions first need a leader: see {DEAD_BROKER_GUIDE}.");
        finding.advice.extend_step(step);
    }
}
