//! Reports a fenced broker that still responds to clients, and so is cut off from the active
//! controller. The usual advice for a fenced broker, to start it, would mislead.

use kraftd_common::reason::PortSymptom;
use kraftd_core::image::{Broker, BrokerPhase, Image};
use kraftd_core::types::report::{Refusal, Stage};
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{Host, HostPort, NodeId, NoteKind};

use super::other_quorum::{AWAIT_EVIDENCE_ADVICE, LEAVE_BROKER_ADVICE, RESTORED_QUORUM_WARNING};
use super::table::Check;
use super::voter_lists::missing_voters;
use crate::facts::cluster::ClusterFacts;
use crate::facts::fact::Fact;
use crate::facts::settings::QUORUM_VOTERS_KEY;
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::remedies::Action;

impl ClusterFacts {
    /// If broker `id` is fenced but responds, returns the line of its `server.properties` that
    /// lists the controllers, or an empty string if that line is unknown.
    pub fn controller_list_if_cut_off(&self, image: &Image, id: NodeId) -> Option<&str> {
        let is_fenced = BrokerPhase::of(image.broker(id)) == BrokerPhase::Fenced;
        // The controller keeps a sick broker fenced on purpose.
        if !is_fenced || self.quorum.has_note(id, NoteKind::Sick) {
            return None;
        }
        self.brokers
            .get(&id)?
            .controllers_property_if_cut_off
            .as_deref()
    }

    /// The attempts that a controller keeps rejecting, if they may come from `broker`. A client
    /// sends no node id before it is authenticated and authorized, so this is never a proof.
    pub(crate) fn possible_rejection_of(&self, broker: &Broker) -> Option<&Refusal> {
        let rejections = self.refusals().filter(|refusal| {
            refusal.goes_on
                && refusal.attempt.stage <= Stage::Authorization
                && refusal.attempt.node.is_none_or(|id| id == broker.id)
        });

        // A broker tries again at once, and so outnumbers other clients.
        rejections.max_by_key(|refusal| {
            let mut hosts = broker.endpoints.iter().map(|it| Host::new(&it.host));
            let is_from_its_host = hosts.any(|host| host == Host::new(&refusal.attempt.address));
            (is_from_its_host, refusal.count)
        })
    }

    /// How the fenced broker `id` may still serve clients, as the end of a sentence that begins
    /// with "its own Metadata response names it".
    pub(crate) fn describe_service(&self, id: NodeId) -> Option<String> {
        let service = self.brokers.get(&id)?.service.value()?;
        if let Some(partition) = service.get(&id.0) {
            return Some(format!("as the leader of {partition}"));
        }

        // A follower matters only while its leader serves: that leader cannot shrink the ISR.
        let may_serve = |leader: NodeId| {
            let own_service = self.brokers.get(&leader).map(|broker| &broker.service);
            match own_service {
                Some(Fact::Known(service)) => service.contains_key(&leader.0),
                _ => !self.is_dead_or_hung(leader),
            }
        };
        let (leader, partition) = service
            .iter()
            .find(|(leader, _)| may_serve(NodeId(**leader)))?;
        Some(format!(
            "in the ISR of {partition}, whose leader {leader} cannot shrink that ISR"
        ))
    }

    /// Whether the port of the fenced broker `id` has shown that it serves nobody.
    pub(crate) fn is_dead_or_hung(&self, id: NodeId) -> bool {
        let symptom = self.port_symptom(id);
        matches!(symptom, Some(PortSymptom::Refuses | PortSymptom::Silent))
            || self.quorum.has_note(id, NoteKind::Crashed)
    }
}

/// How to end the rejection of a broker at this stage, and whether that needs a restart.
const fn advice_for_rejection(stage: Stage) -> &'static str {
    match stage {
        Stage::Connection => {
            "If the controllers' truststore or listener has changed, undo that: the broker then \
             returns without a restart. A change of the broker's server.properties needs one."
        }
        Stage::Login => {
            "If the controllers' listener or users have changed, undo that: the broker then \
             returns without a restart. New credentials in its server.properties need one."
        }
        _ => {
            "Give the broker's principal CLUSTER_ACTION, or put it into the controllers' \
             super.users: the broker then returns without a restart."
        }
    }
}

/// Returns the advice for the most likely reason why the broker cannot reach the controller.
/// `property` is the line of the broker's `server.properties` that lists the controllers, or is
/// empty.
fn advice_for_cut_off_broker(subject: &Subject<'_>, id: NodeId, property: &str) -> String {
    let quorum = subject.quorum();
    let node = id;
    if quorum.refused_nodes.contains(&node) {
        return "The controller has refused this broker's process; another finding says why."
            .to_owned();
    }

    // The broker's list of controllers is right if it leads to another quorum that serves it.
    let if_no_other_quorum = |correction: &str| {
        if !subject.facts.rules_out_other_quorum(id) {
            AWAIT_EVIDENCE_ADVICE.to_owned()
        } else if is_fetching(subject, id) {
            correction.to_owned()
        } else {
            format!("{correction} {RESTORED_QUORUM_WARNING}")
        }
    };

    // A broker whose `controller.quorum.voters` lacks the leader can still fetch metadata, but
    // cannot start again. So the list must be corrected before a restart.
    if let Some(leader) = unlisted_leader(subject, id) {
        let fix = if_no_other_quorum(
            "Copy that config from a controller's server.properties, and only then restart the \
             broker: with its present list, it cannot start. Its controlled shutdown waits for \
             that controller, so the stop may need SIGKILL.",
        );
        return format!(
            "Its {QUORUM_VOTERS_KEY} lacks the active controller, voter {leader}. {fix}"
        );
    }

    // In a static quorum, the broker sends heartbeats to the address in its controller list. In a
    // dynamic quorum, the list is only for bootstrapping, and a recent fetch shows that it works.
    let is_fetching = is_fetching(subject, id);
    let uses_list_for_heartbeats = quorum.is_static() && property.starts_with(QUORUM_VOTERS_KEY);
    if let Some((leader, address)) = leader_with_address(subject)
        && (uses_list_for_heartbeats || !is_fetching)
        && !property.is_empty()
        && let reaches_leader = subject
            .facts
            .list_reaches(subject.image(), property, leader)
        && reaches_leader != Some(true)
    {
        let fix = if_no_other_quorum(
            "If no address in that list leads to that controller, correct the list, and restart \
             the broker. Otherwise read the broker's log, and check its network to that \
             controller.",
        );
        let comparison = match reaches_leader {
            Some(_) => ", but the active controller is",
            None => ". It is unknown whether that leads to the active controller",
        };
        return format!("Its server.properties has {property}{comparison} at {address}. {fix}");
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

fn is_fetching(subject: &Subject<'_>, id: NodeId) -> bool {
    let last_fetch = subject.quorum().last_fetch(id);
    last_fetch.is_some_and(|(_, age_ms)| age_ms <= STOP_EVIDENCE_MS)
}

/// Returns the quorum's leader if the broker's `controller.quorum.voters` lacks that node.
fn unlisted_leader(subject: &Subject<'_>, id: NodeId) -> Option<NodeId> {
    let leader = subject.quorum().leader?;
    let settings = subject.facts.brokers.get(&id)?.settings.value()?;
    let unlisted_voters = missing_voters(subject.quorum(), settings);
    unlisted_voters.contains(&leader).then_some(leader)
}

fn leader_with_address(subject: &Subject<'_>) -> Option<(NodeId, HostPort)> {
    let leader = subject.quorum().leader?;
    let registration = subject.image().controllers().get(&leader)?;
    Some((leader, registration.endpoints.first()?.address()))
}

/// Adds to the text of a finding about broker `id` that a controller seems to reject it. Returns
/// the advice for that case, or `None` if there is no such sign.
pub(super) fn name_rejection(
    subject: &Subject<'_>,
    id: NodeId,
    finding: &mut Finding,
) -> Option<&'static str> {
    // A broker that fetches is accepted, and so is one whose registration is refused.
    if is_fetching(subject, id) || subject.quorum().refused_nodes.contains(&id) {
        return None;
    }

    let broker = subject.image().broker(id)?;
    let refusal = subject.facts.possible_rejection_of(broker)?;
    finding.text += &format!(
        " Controller {} keeps rejecting a client at {}, which may be broker {id}: {}.",
        refusal.controller,
        refusal.attempt.address,
        refusal.attempt.reason.trim_end_matches('.')
    );
    finding.ends_with_since = false;
    Some(advice_for_rejection(refusal.attempt.stage))
}

/// Reports broker `id` if it is running, but fenced because it cannot reach the active controller.
pub(super) fn finding(subject: &Subject<'_>, id: NodeId) -> Option<Finding> {
    let property = subject
        .facts
        .controller_list_if_cut_off(subject.image(), id)?;
    if subject.is_starting(id) {
        return None;
    }

    if subject.facts.is_served_by_other_quorum(id) {
        let text = format!(
            "Another quorum of this cluster serves broker {id}: the broker keeps getting metadata, \
             but not from this quorum, which has fenced it."
        );
        return Some(Finding {
            brokers: vec![id],
            ..Finding::new(Check::BrokerCutOff, text, LEAVE_BROKER_ADVICE)
        });
    }

    let since = subject
        .timeline
        .last_state_event(id)
        .map(|(time, _)| Since::exactly(time));
    let text = format!(
        "Broker {id} is running, but cannot reach the active controller, and is fenced{}.",
        Since::to_message_suffix(since, subject.now)
    );

    let step = advice_for_cut_off_broker(subject, id, property);
    let mut finding = Finding {
        since,
        ends_with_since: true,
        brokers: vec![id],
        remedies: vec![Action::Inspect(id).into()],
        ..Finding::new(Check::BrokerCutOff, text, step)
    };

    if let Some(step) = name_rejection(subject, id, &mut finding) {
        finding.advice.replace_step(step);
    }
    if let Some(role) = subject.facts.describe_service(id) {
        finding.advice.add_evidence(format!(
            "It may still serve clients: its own Metadata response names it {role}."
        ));
        finding.advice.add_warning(
            "A stop ends that service, so restart it only if the fix needs that. Elect no other \
             leader while it runs.",
        );
    }
    Some(finding)
}
