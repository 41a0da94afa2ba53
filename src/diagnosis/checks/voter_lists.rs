//! Two faults in a broker's list of controllers, which both show only when the leader changes.
//!
//! **The list leads to no voter.** Such a broker finds no new leader, in a static or a dynamic
//! quorum. `facts/controller_lists.rs` decides where an address leads.
//!
//! **`controller.quorum.voters` lacks a voter of a static quorum.** Such a broker can fetch the
//! metadata log from any leader, because a Fetch response has the leader's address. But it looks up
//! the address for its heartbeats only in `controller.quorum.voters`, never in
//! `controller.quorum.bootstrap.servers`. So the broker works until the missing voter becomes
//! leader. A dynamic quorum is not affected: its voters are in the metadata log.

use std::collections::BTreeSet;

use kraftd_core::image::Image;
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{examples, form, list};

use super::other_quorum::AWAIT_EVIDENCE_ADVICE;
use super::table::Check;
use crate::facts::cluster::ClusterFacts;
use crate::facts::controller_lists::ControllerList;
use crate::facts::quorum::QuorumView;
use crate::facts::readings::Settings;
use crate::facts::settings::{BOOTSTRAP_SERVERS_KEY, QUORUM_VOTERS_KEY, listed_voters};
use crate::facts::subject::Subject;
use crate::finding::Finding;

pub(crate) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    outdated_list_findings(subject)
        .into_iter()
        .chain(finding(subject))
}

/// Reports each list of controllers that is proven to lead to no voter.
fn outdated_list_findings(subject: &Subject<'_>) -> Vec<Finding> {
    // Only the leader is sure to know the current voters.
    if subject.quorum().leader.is_none() {
        return Vec::new();
    }

    let lists = subject.facts.controller_lists(subject.image()).into_iter();
    let outdated_lists =
        lists.filter(|list| list.is_outdated() && subject.scope_involves_any(&list.brokers));
    Vec::from_iter(outdated_lists.filter_map(|list| {
        let statement = format!(
            "{}, which leads to no voter. Such a broker is fenced when the quorum's leader \
             changes.",
            describe_controller_list(&list)
        );
        let advice = advice_for_controller_list(subject.facts, subject.image(), &list);
        Finding::for_brokers(
            Check::ControllerListOutdated,
            list.brokers,
            &statement,
            advice,
        )
    }))
}

/// The words that follow "Broker 1 has": the config of the list, and its first addresses.
pub(crate) fn describe_controller_list(list: &ControllerList<'_>) -> String {
    let addresses = Vec::from_iter(list.destinations.keys());
    format!(
        "a {} with {}",
        list.key,
        examples(&addresses, addresses.len())
    )
}

/// Says how to replace `list` by a list of all voters.
pub(crate) fn advice_for_controller_list(
    facts: &ClusterFacts,
    image: &Image,
    list: &ControllerList<'_>,
) -> String {
    if !facts.have_all_fetched(&list.brokers) {
        return AWAIT_EVIDENCE_ADVICE.to_owned();
    }

    // A broker of a static quorum sends its heartbeats to the addresses in its list of voters. In a
    // dynamic quorum, the bootstrap servers replace that list.
    let needs_voter_list = list.key == QUORUM_VOTERS_KEY && facts.quorum.is_static();
    let key = if needs_voter_list {
        QUORUM_VOTERS_KEY
    } else {
        BOOTSTRAP_SERVERS_KEY
    };
    let entries = facts
        .voter_addresses(image)
        .into_iter()
        .map(|(id, addresses)| {
            let address = addresses
                .first()
                .map_or_else(|| "HOST:PORT".to_owned(), ToString::to_string);
            if needs_voter_list {
                format!("{id}@{address}")
            } else {
                address
            }
        });

    let mut advice = format!(
        "Set {key}={} in the server.properties of these brokers, and restart them one at a time. \
         Do that before you stop a controller.",
        Vec::from_iter(entries).join(",")
    );
    if image
        .controllers()
        .values()
        .any(|node| node.endpoints.len() > 1)
    {
        advice += " Use the addresses of the first listener in the brokers' \
                   controller.listener.names, if they differ.";
    }
    advice
}

/// The voters to which a broker with these configs cannot send heartbeats.
pub(crate) fn missing_voters(quorum: &QuorumView, settings: &Settings) -> Vec<NodeId> {
    match listed_voters(settings) {
        Some(listed_ids) if quorum.is_static() => {
            let voters = quorum.voter_ids();
            voters.filter(|id| !listed_ids.contains(id)).collect()
        }
        _ => Vec::new(),
    }
}

/// Reports the active brokers whose `controller.quorum.voters` lacks a voter. `cut_off.rs` reports
/// such brokers once they are fenced.
pub(crate) fn finding(subject: &Subject<'_>) -> Option<Finding> {
    let mut brokers = Vec::new();
    let mut all_missing_voters = BTreeSet::new();
    for (id, settings) in subject.facts.broker_settings(subject.image()) {
        let missing_ids = missing_voters(subject.quorum(), settings);
        if !missing_ids.is_empty() && subject.scope_involves_any(&[id]) {
            brokers.push(id);
            all_missing_voters.extend(missing_ids);
        }
    }
    let statement = format!(
        "an incomplete {QUORUM_VOTERS_KEY}, without {} {}. A broker is fenced, and cannot start, \
         while a voter that it does not list leads the quorum.",
        form(all_missing_voters.len(), "voter", "voters"),
        list(&all_missing_voters)
    );
    let advice = if subject.facts.have_all_fetched(&brokers) {
        format!(
            "Copy {QUORUM_VOTERS_KEY} from a controller's server.properties to these brokers, and \
             restart them one at a time. Do that before you restart a controller."
        )
    } else {
        AWAIT_EVIDENCE_ADVICE.to_owned()
    };
    Finding::for_brokers(Check::VoterListIncomplete, brokers, &statement, advice)
}
