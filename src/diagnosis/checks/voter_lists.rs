//! Brokers whose `controller.quorum.voters` lacks a voter of a static quorum.
//!
//! Such a broker can fetch the metadata log from any leader, because a Fetch response has the
//! leader's address. But it looks up the address for its heartbeats only in
//! `controller.quorum.voters`, never in `controller.quorum.bootstrap.servers`. So the broker works
//! until the missing voter becomes leader. A dynamic quorum is not affected: its voters are in the
//! metadata log.

use std::collections::BTreeSet;

use kraftd_core::types::NodeId;
use kraftd_core::types::format::{form, list};

use super::table::Check;
use crate::facts::quorum::QuorumView;
use crate::facts::readings::Settings;
use crate::facts::settings::{QUORUM_VOTERS_KEY, listed_voters};
use crate::facts::subject::Subject;
use crate::finding::Finding;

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
    let advice = format!(
        "Copy {QUORUM_VOTERS_KEY} from a controller's server.properties to these brokers, and \
         restart them one at a time. Do that before you restart a controller."
    );
    Finding::for_brokers(Check::VoterListIncomplete, brokers, &statement, advice)
}
