//! The findings about a controller that does not respond, or not at its address.

use kraftd_common::reason::{CallStep, PortSymptom};
use kraftd_core::node::Status;
use kraftd_core::raft::VoterView;
use kraftd_core::types::NodeId;
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::format::span;

use crate::facts::members::{Controller, Quorum};
use crate::facts::quorum::MetadataReplica;
use crate::remedies::Action;
use crate::{Check, Finding};

/// A replica counts as running if its last fetch is at most this old. A running replica fetches at
/// least every 500 ms.
const RUNNING_FETCH_AGE_MS_MAX: u64 = 1_500;

/// A voter is reported once it has lagged or has not responded for this long. Shorter delays occur
/// in a healthy quorum under load.
pub(super) const TOLERATED_DELAY_MS: u64 = 5_000;

/// The level of metadata.version 4.4-IV2, which UnregisterController needs.
const UNREGISTER_MIN_LEVEL: i16 = 33;

/// The warning against the start of a Java controller that may have exited with a fatal fault.
pub(super) const FATAL_FAULT_WARNING: &str = "If its log ends with the Java controller's \
    \"fatal fault\", starting it can drop committed metadata: first read \
    docs/recovery.md#java-voters.";

/// Whether the voter in `entry` has not responded for at least [`TOLERATED_DELAY_MS`] to the
/// controller that reported the entry.
pub(super) fn is_silent(entry: &VoterView) -> bool {
    entry.silent_ms.map(i64::unsigned_abs) >= Some(TOLERATED_DELAY_MS)
}

/// The controller address to use in commands for Kafka's tools: the leader's, if there is one.
pub(super) fn address_for_kafka_tools(quorum: &Quorum<'_>) -> String {
    let most_current_view = quorum.views.first();
    most_current_view
        .map(|(address, _)| address.to_string())
        .unwrap_or_default()
}

/// Whether the leader has had a fetch from this replica so recently that it must be running.
pub(super) fn is_fetching(replica: &MetadataReplica) -> bool {
    let fetch_age_ms = replica.fetch_age_ms;
    fetch_age_ms.is_some_and(|ms| ms <= RUNNING_FETCH_AGE_MS_MAX)
}

/// Whether a controller is running: it has responded, or this process cannot query it but it has
/// recently fetched from the leader.
pub(super) fn is_running(quorum: &Quorum<'_>, member: &Controller<'_>) -> bool {
    let cannot_query = quorum.is_outside_network || member.error.is_none();
    member.view.is_some() || (cannot_query && member.progress.as_ref().is_some_and(is_fetching))
}

/// Whether all other responding controllers that list voter `id` have had no response from it for
/// at least [`TOLERATED_DELAY_MS`].
pub(super) fn is_unreachable_from_all_peers(quorum: &Quorum<'_>, id: NodeId) -> bool {
    let other_views = quorum.views.iter().filter(|(_, view)| view.id != Some(id));
    let entries = other_views.flat_map(|(_, view)| &view.voters);
    let silences = entries
        .filter(|entry| entry.key.id == id)
        .map(|entry| entry.silent_ms.map(i64::unsigned_abs));
    silences.min().flatten() >= Some(TOLERATED_DELAY_MS)
}

/// Reports a voter that responds at an address that the user has given, but not at its address in
/// the voter set. That is normal behind a port-forward, so it is reported only if the other
/// controllers cannot reach the voter either.
pub(super) fn wrong_address_finding(
    quorum: &Quorum<'_>,
    member: &Controller<'_>,
) -> Option<Finding> {
    let id = member.id;
    let voter = member.voter?;
    if !quorum.is_outside_network || !is_unreachable_from_all_peers(quorum, id) {
        return None;
    }

    let (given_address, _) = quorum.views.iter().find(|(_, view)| view.id == Some(id))?;
    let recorded_address = member.address.as_ref()?;
    let error = member.error.as_ref()?;
    let text = format!(
        "Voter {id} responds at {given_address}, but not at its recorded address \
         {recorded_address}: {error}. The other controllers cannot reach it either."
    );

    // Only the voters of a static quorum have no directory id.
    let correction = if voter.key.directory.is_nil() {
        "correct controller.quorum.voters on all nodes"
    } else if quorum.leader().is_some() {
        "correct its advertised.listeners and restart it"
    } else {
        "see docs/guide/emergencies.md#all-addresses-changed"
    };
    let advice = format!(
        "Make it listen at the recorded address, or fix the network, its host name or the \
         credentials. If that address is wrong, {correction}."
    );
    Some(Finding::new(Check::UnreachableEndpoint, text, advice))
}

/// Reports a controller that this process cannot query, if the other controllers have no contact
/// with it either.
pub(super) fn reported_silence_finding(
    quorum: &Quorum<'_>,
    member: &Controller<'_>,
) -> Option<Finding> {
    let has_evidence = quorum.leader().is_some() || member.silent_ms >= Some(TOLERATED_DELAY_MS);
    if !has_evidence || is_running(quorum, member) {
        return None;
    }

    let id = member.id;
    if member.voter.is_none() {
        let text = format!("Controller {id} is registered, but is not a voter and does not fetch.");
        return Some(leftover_registration_finding(quorum, id, text));
    }

    let text = match member.silent_ms.map(span) {
        Some(silence) => format!("A controller has had no contact with voter {id} for {silence}."),
        None => format!("Voter {id} has not fetched from this leader."),
    };
    Some(Finding::new(
        Check::Unreachable,
        text,
        advice_for_port(None),
    ))
}

/// Returns how the member's port behaved when the query failed: it refused the connection, stayed
/// silent, or was unreachable.
pub(super) fn port_symptom(member: &Controller<'_>) -> Option<PortSymptom> {
    member.answer?.failure()?.symptom
}

/// Returns the advice for an unreachable controller. The advice is to start the controller only if
/// its port refuses connections, because otherwise the process may still be running.
const fn advice_for_port(symptom: Option<PortSymptom>) -> &'static str {
    match symptom {
        Some(PortSymptom::Refuses) => "Nothing listens on its port: start it.",
        Some(PortSymptom::Silent) => {
            "Check its log, disk and garbage collection. A proxy or a firewall can also accept \
             connections for a process that is gone."
        }
        Some(PortSymptom::Unreachable) => {
            "Check that its host is up, then DNS, the network and firewalls."
        }
        None => {
            "Check whether it is running. If so, read its log, and check its disk and its \
             connection to the other voters."
        }
    }
}

/// Adds [`FATAL_FAULT_WARNING`] to the finding of each missing voter that may be a Java controller.
pub(super) fn warn_of_fatal_faults(
    quorum: &Quorum<'_>,
    local_status: Option<&Status>,
    findings: &mut [Finding],
) {
    for finding in findings {
        let mut members = quorum.members.iter();
        let Some(member) = members.find(|member| Some(member.id) == finding.controller) else {
            continue;
        };

        let may_have_exited = finding.check == Check::Unreachable
            && !quorum.is_outside_network
            && member.error.is_some()
            && advice_for_wrong_process(quorum, member).is_none()
            && port_symptom(member) != Some(PortSymptom::Silent);
        if may_have_exited && may_run_java(quorum, local_status, member.id) {
            finding.advice.add_warning(FATAL_FAULT_WARNING);
        }
    }
}

/// Whether the voter may be a Java controller. If its implementation is unknown, it is assumed to
/// run kraftd only if the quorum has a leader and no known Java voter.
fn may_run_java(quorum: &Quorum<'_>, local_status: Option<&Status>, id: NodeId) -> bool {
    let known_is_kraftd =
        local_status.and_then(|status| status.is_kraftd_by_node.get(&id).copied());
    match known_is_kraftd {
        Some(is_kraftd) => !is_kraftd,
        None if quorum.is_known_as_kraftd(id) => false,
        None => quorum.leader().is_none() || !quorum.java_voters().is_empty(),
    }
}

/// Reports a member that did not respond to this process at its address.
pub(super) fn unreachable_member_finding(
    quorum: &Quorum<'_>,
    member: &Controller<'_>,
) -> Option<Finding> {
    let id = member.id;
    let error = member.error.as_ref()?;
    let address_suffix = member
        .address
        .as_ref()
        .map(|address| format!(" at {address}"));
    let failure_text = format!(
        "does not respond{}: {error}",
        address_suffix.unwrap_or_default()
    );

    // If the node responds at another address or has fetched recently, it has either just stopped
    // or has a wrong address.
    if member.view.is_some() || member.progress.as_ref().is_some_and(is_fetching) {
        let text = format!("Node {id} was running a moment ago, but {failure_text}.");
        let advice = "If it has stopped, start it. If it is running and the other controllers \
                      cannot connect either, correct its advertised.listeners (or \
                      controller.quorum.voters) and restart it.";
        // If the node is not a voter, the fetches may come from a broker with the same node id.
        let combined_node_advice = if member.voter.is_none() && member.view.is_none() {
            " If it is a former combined node and now only a broker, delete its registration as a \
             controller: see docs/guide/combined-nodes.md#move-without-downtime."
        } else {
            ""
        };
        let advice = format!("{advice}{combined_node_advice}");
        return Some(Finding::new(Check::UnreachableEndpoint, text, advice));
    }

    if member.voter.is_none() && !quorum.voters.is_empty() {
        let text = format!("Controller {id} is registered, but is not a voter and {failure_text}.");
        return Some(leftover_registration_finding(quorum, id, text));
    }

    let noun = member.voter.map_or("Controller", |_| "Voter");
    let silence_text = match member.silent_ms {
        Some(ms) => format!(" No contact for {}.", span(ms)),
        None => String::new(),
    };
    let text = format!("{noun} {id} {failure_text}.{silence_text}");
    if let Some(advice) = advice_for_wrong_process(quorum, member) {
        return Some(Finding::new(Check::Unreachable, text, advice));
    }

    Some(Finding {
        controller: Some(id),
        ..Finding::new(
            Check::Unreachable,
            text,
            advice_for_port(port_symptom(member)),
        )
    })
}

/// Returns the advice for an unreachable controller if some process does listen at its address, so
/// that starting the controller would not help. Otherwise returns `None`.
pub(super) fn advice_for_wrong_process(
    quorum: &Quorum<'_>,
    member: &Controller<'_>,
) -> Option<&'static str> {
    let (Some(answer), Some(_)) = (member.answer, &member.error) else {
        return None;
    };

    Some(match &answer.view {
        Ok(view) if quorum.foreign_cluster_id(view).is_some() => {
            "Correct the address, or check the cluster id with which that node was formatted."
        }
        Ok(_) => "Correct the address, or the node.id of the process there.",
        Err(_) => match answer.failure()?.step {
            CallStep::Tls => {
                "A process listens there. Check its certificate, and that the process is healthy."
            }
            CallStep::Login => {
                "A process listens there. Check its security protocol, and that it \
                accepts the credentials."
            }
            CallStep::Identity => "Correct the address, or the listeners of that node.",
            CallStep::Name | CallStep::Connect | CallStep::Request => return None,
        },
    })
}

/// Reports a voter that responds at its address in the voter set, but not at the address that it
/// advertises.
pub(super) fn wrong_advertised_address_finding(
    quorum: &Quorum<'_>,
    member: &Controller<'_>,
) -> Option<Finding> {
    let address = quorum.leader()?.registered_controllers.get(&member.id)?;
    let answer = quorum
        .answers
        .iter()
        .find(|answer| answer.address == *address)?;
    let error = &answer.failure()?.error;

    let id = member.id;
    let text =
        format!("Node {id} is running, but not at its advertised address {address}: {error}.");
    let advice = "Other nodes use that address when this node is the active controller. Correct \
                  its advertised.listeners and restart it.";
    Some(Finding::new(Check::UnreachableEndpoint, text, advice))
}

/// Builds the finding for a stopped controller that is registered, but is not a voter.
fn leftover_registration_finding(quorum: &Quorum<'_>, id: NodeId, text: String) -> Finding {
    let advice = "Its registration blocks upgrades to feature levels that this controller does not \
                  support. The registration cannot be removed below metadata.version 4.4-IV2. \
                  Before an upgrade, start a controller of the new release with this node.id once.";
    let mut finding = Finding::new(Check::GhostRegistration, text, advice);

    if quorum
        .most_current_view()
        .map(|view| view.feature_level(METADATA_VERSION))
        >= Some(UNREGISTER_MIN_LEVEL)
    {
        let removal = Action::UnregisterController(address_for_kafka_tools(quorum), id);
        match quorum.leader() {
            Some(_) => finding.replace_step(
                "Its registration can block upgrades. If the controller was retired, unregister \
                 it:",
                vec![removal.into()],
            ),
            // Without a leader, the voter set may be outdated, so this controller may in fact be a
            // voter.
            None => finding.replace_step(
                "Run this command again once the quorum has a leader.",
                Vec::new(),
            ),
        }
    }

    if quorum.is_dynamic() != Some(true) {
        let voter_advice =
            "If it should be a voter, correct the leader's controller.quorum.voters.";
        finding.advice.precede_step(voter_advice);
    }
    finding
}
