//! The rule that each broker still finds the quorum while a controller is stopped.
//! `facts/controller_lists.rs` explains how a broker uses its list of controllers.

use std::collections::BTreeSet;

use kraftd_common::reason::Reason;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{NodeId, majority};

use super::question::{Evidence, Reply};
use super::text::Objection;
use crate::checks::voter_lists::{advice_for_controller_list, describe_controller_list};
use crate::facts::controller_lists::ControllerList;
use crate::facts::destination::Destination;
use crate::facts::quorum::Contact;
use crate::facts::subject::brokers_have;
use crate::wording::noun_with_names;

/// Whether a list of controllers leads to a voter during a stop.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ListOutlook {
    /// No address leads to a voter that stays.
    Fails,
    /// No address is known to lead to a voter that stays, and there is a sign that none does.
    Doubtful,
    /// Nothing is known against the list. Addresses that only the brokers can use are common, so
    /// this must not block a rolling restart.
    Unverified,
    Works,
}

/// Whether one of the `nodes` is a voter that runs. To stop a dead or hung voter changes nothing.
fn stops_running_voter(evidence: Evidence<'_>, nodes: &BTreeSet<NodeId>) -> bool {
    evidence.quorum().voters.iter().any(|voter| {
        nodes.contains(&voter.key.id) && voter.contact(STOP_EVIDENCE_MS) != Contact::NotFetching
    })
}

/// The voters at which a broker can look for the next leader.
fn available_voters(evidence: Evidence<'_>, nodes: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let quorum = evidence.quorum();
    let staying_voters = quorum.voter_ids().filter(|id| !nodes.contains(id));

    // Without a majority, there is no leader to find until the stopped voters are back.
    if staying_voters.clone().count() < majority(quorum.voters.len()) {
        return quorum.voter_ids().collect();
    }
    staying_voters
        .filter(|id| quorum.is_reliable_voter(*id))
        .collect()
}

fn outlook(list: &ControllerList<'_>, available_voters: &BTreeSet<NodeId>) -> ListOutlook {
    let reaches_available_voter = |to: &Destination| match to {
        Destination::Voters(ids) => !ids.is_disjoint(available_voters),
        Destination::ProxyTo(id) => available_voters.contains(id),
        _ => false,
    };
    if list.has(reaches_available_voter) {
        return ListOutlook::Works;
    }

    let may_be_load_balancer =
        list.has(|to| matches!(to, Destination::ProxyTo(_) | Destination::Unidentified));
    let is_wholly_untestable = !list.has(|to| *to != Destination::Untestable);
    if may_be_load_balancer || is_wholly_untestable {
        return ListOutlook::Unverified;
    }

    // Beside an address that kraftd can judge, an untestable one is often that of a machine that no
    // longer exists. That is no proof, but too likely for a yes.
    let lacks_result = list.has(|to| matches!(to, Destination::Untestable | Destination::Pending));
    if lacks_result {
        ListOutlook::Doubtful
    } else {
        ListOutlook::Fails
    }
}

/// The lists that the stop of `nodes` can affect, the worst first. Each has only the brokers that
/// stay, because a broker must be able to stop for the correction of its list.
fn affected_lists<'a>(
    evidence: Evidence<'a>,
    nodes: &BTreeSet<NodeId>,
) -> Vec<(ListOutlook, ControllerList<'a>)> {
    let stops_voter = stops_running_voter(evidence, nodes);
    let available_voters = available_voters(evidence, nodes);

    let mut affected = Vec::new();
    for mut list in evidence.facts.controller_lists(evidence.image) {
        list.brokers.retain(|id| !nodes.contains(id));

        // A removed voter names the leader for as long as it runs, so a broker may depend on it.
        let stops_listed_non_voter =
            list.has(|to| matches!(to, Destination::NonVoter(id) if nodes.contains(id)));
        if !list.brokers.is_empty() && (stops_voter || stops_listed_non_voter) {
            affected.push((outlook(&list, &available_voters), list));
        }
    }
    affected.sort_by_key(|(outlook, _)| *outlook);
    affected
}

/// Answers no if a broker that stays would have no address of a voter, and "unknown" if that is
/// likely but not proven.
pub(super) fn objection(evidence: Evidence<'_>, nodes: &BTreeSet<NodeId>) -> Option<Objection> {
    let lists = affected_lists(evidence, nodes);
    let (outlook, list) = lists.first()?;
    let (reply, consequence) = match outlook {
        ListOutlook::Fails => (Reply::No, "no address in it would lead to a running voter"),
        ListOutlook::Doubtful => (
            Reply::Unknown,
            "no address in it is known to lead to a running voter, and kraftd cannot test all of \
             them from here",
        ),
        ListOutlook::Unverified | ListOutlook::Works => return None,
    };

    let mut lines = vec![format!(
        "{} {}. After this stop, {consequence}. A broker without such an address is fenced when \
         the quorum's leader changes.",
        brokers_have(&list.brokers),
        describe_controller_list(list)
    )];

    // In a rolling restart, the list may lead to the voter that was restarted last.
    let quorum = evidence.quorum();
    let is_awaited = |id: &NodeId| !nodes.contains(id) && !quorum.is_reliable_voter(*id);
    let awaited_voters = Vec::from_iter(quorum.voter_ids().filter(is_awaited));
    if !awaited_voters.is_empty() {
        let names = noun_with_names("voter", &awaited_voters);
        lines.push(format!(
            "The return of {names} may resolve this. Otherwise:"
        ));
    }
    lines.push(advice_for_controller_list(
        evidence.facts,
        evidence.image,
        list,
    ));

    Some(Objection {
        reply,
        is_final: reply == Reply::No && awaited_voters.is_empty(),
        lines,
    })
}

/// The lines to add to a yes: which lists were not checked, and which broker needs a new list
/// before its next start.
pub(super) fn warnings(evidence: Evidence<'_>, nodes: &BTreeSet<NodeId>) -> Vec<String> {
    let Evidence { facts, image, .. } = evidence;
    let mut lines = Vec::new();

    let lists = affected_lists(evidence, nodes).into_iter();
    let unverified_lists = lists.filter(|(outlook, _)| *outlook == ListOutlook::Unverified);
    let mut unchecked_brokers =
        BTreeSet::from_iter(unverified_lists.flat_map(|(_, list)| list.brokers));
    if stops_running_voter(evidence, nodes) {
        for (id, broker) in &facts.brokers {
            let gap = broker.settings.gap();
            let has_failed_query = gap.is_some_and(|why| *why != Reason::NotAsked);
            if has_failed_query && image.is_active(id.0) && !nodes.contains(id) {
                unchecked_brokers.insert(*id);
            }
        }
    }
    if !unchecked_brokers.is_empty() {
        let hint = if facts.has_queried_brokers {
            ""
        } else {
            " Try --bootstrap-server."
        };
        lines.push(format!(
            "Not checked: whether the list of controllers of {} leads to a voter that stays. \
             kraftd cannot read or test that list from here.{hint}",
            noun_with_names("broker", unchecked_brokers)
        ));
    }

    for mut list in facts.controller_lists(image) {
        list.brokers.retain(|id| nodes.contains(id));
        if list.is_outdated() && !list.brokers.is_empty() {
            lines.push(format!(
                "{} {}, which leads to no voter. Correct it before the next start; see `kraftd \
                 status`.",
                brokers_have(&list.brokers),
                describe_controller_list(&list)
            ));
        }
    }
    lines
}
