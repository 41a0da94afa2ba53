//! Reports a fenced broker that still responds to clients, and so is cut off from the active
//! controller. The usual advice for a fenced broker, to start it, would mislead.

use kraftd_core::image::{BrokerPhase, Image};
use kraftd_core::node::Replica;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{NodeId, NoteKind};

use super::table::Check;
use super::voter_lists::missing_voters;
use crate::facts::cluster::ClusterFacts;
use crate::facts::settings::QUORUM_VOTERS_KEY;
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::remedies::Action;

impl ClusterFacts {
    /// If broker `id` is fenced but responds, returns the line of its `server.properties` that
    /// lists the controllers, or an empty string if that line is unknown.
    pub fn controller_list_if_cut_off(&self, image: &Image, id: i32) -> Option<&str> {
        let is_fenced = BrokerPhase::of(image.broker(NodeId(id))) == BrokerPhase::Fenced;
        // The controller keeps a sick broker fenced on purpose.
        if !is_fenced || self.quorum.has_note(NodeId(id), NoteKind::Sick) {
            return None;
        }
        self.brokers
            .get(&id)?
            .controllers_property_if_cut_off
            .as_deref()
    }
}

/// Returns the advice for the most likely reason why the broker cannot reach the controller.
/// `property` is the line of the broker's `server.properties` that lists the controllers, or is
/// empty.
fn advice_for_cut_off_broker(subject: &Subject<'_>, id: i32, property: &str) -> String {
    let quorum = subject.quorum();
    let node = NodeId(id);
    if quorum.refused_nodes.contains(&node) {
        return "The controller has refused this broker's process; another finding says why."
            .to_owned();
    }

    // A broker whose `controller.quorum.voters` lacks the leader can still fetch metadata, but
    // cannot start again. So the list must be corrected before a restart.
    if let Some(leader) = unlisted_leader(subject, id) {
        return format!(
            "Its {QUORUM_VOTERS_KEY} lacks the active controller, voter {leader}. Copy that config \
             from a controller's server.properties, and only then restart the broker: with its \
             present list, it cannot start. Its controlled shutdown waits for that controller, so \
             the stop may need SIGKILL."
        );
    }

    // In a static quorum, the broker sends heartbeats to the address in its controller list. In a
    // dynamic quorum, the list is only for bootstrapping, and a recent fetch shows that it works.
    let last_fetch = quorum.last_fetch(node);
    let is_fetching = last_fetch.is_some_and(|(_, age_ms)| age_ms <= STOP_EVIDENCE_MS);
    let uses_list_for_heartbeats = quorum.is_static() && property.starts_with(QUORUM_VOTERS_KEY);
    if let Some(address) = leader_address(subject)
        && (uses_list_for_heartbeats || !is_fetching)
        && !property.is_empty()
        && !property.contains(&address)
    {
        return format!(
            "Its server.properties has {property}, but the active controller is at {address}. If \
             no address in that list leads to that controller, correct the list, and restart the \
             broker. Otherwise read the broker's log, and check its network to that controller."
        );
    }

    if is_fetching {
        return "The broker fetches metadata, but its heartbeats fail. Unless it returns within \
                seconds, read its log, and restart it."
            .to_owned();
    }
    "Check the network from the broker to the controllers, their host names, and the broker's \
     credentials. Its log has the error."
        .to_owned()
}

/// Returns the quorum's leader if the broker's `controller.quorum.voters` lacks that node.
fn unlisted_leader(subject: &Subject<'_>, id: i32) -> Option<NodeId> {
    let leader = subject.quorum().leader?;
    let settings = subject.facts.brokers.get(&id)?.settings.value()?;
    let unlisted_voters = missing_voters(subject.quorum(), settings);
    unlisted_voters.contains(&leader).then_some(leader)
}

fn leader_address(subject: &Subject<'_>) -> Option<String> {
    let leader = subject
        .image()
        .controllers()
        .get(&subject.quorum().leader?)?;
    let endpoint = leader.endpoints.first()?;
    Some(Replica::address(&endpoint.host, endpoint.port))
}

/// Reports broker `id` if it is running, but fenced because it cannot reach the active controller.
pub(super) fn finding(subject: &Subject<'_>, id: i32) -> Option<Finding> {
    let property = subject
        .facts
        .controller_list_if_cut_off(subject.image(), id)?;
    if subject.is_starting(id) {
        return None;
    }

    let advice = advice_for_cut_off_broker(subject, id, property);
    let since = subject
        .timeline
        .last_state_event(id)
        .map(|(time, _)| Since::exactly(time));
    let text = format!(
        "Broker {id} is running, but cannot reach the active controller, and is fenced{}.",
        Since::to_message_suffix(since, subject.now)
    );
    Some(Finding {
        since,
        ends_with_since: true,
        brokers: vec![id],
        remedies: vec![Action::Inspect(id).into()],
        ..Finding::new(Check::BrokerCutOff, text, advice)
    })
}
