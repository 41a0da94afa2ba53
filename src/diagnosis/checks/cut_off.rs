//! A fenced broker that still answers clients. Advice to start it would mislead.

use kraftd_core::image::{BrokerPhase, Image};
use kraftd_core::node::Replica;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{NodeId, NoteKind};

use super::table::Check;
use crate::facts::cluster::ClusterFacts;
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::finding::{Finding, Severity};
use crate::remedies::Action;

impl ClusterFacts {
    /// The controller keeps a sick broker fenced on purpose.
    pub fn cut_off(&self, image: &Image, id: i32) -> Option<&str> {
        let is_fenced = BrokerPhase::of(image.broker(NodeId(id))) == BrokerPhase::Fenced;
        let found = self.brokers.get(&id)?.cut_off.as_deref();
        found.filter(|_| is_fenced && !self.quorum.has_note(NodeId(id), NoteKind::Sick))
    }
}

pub(super) fn finding(subject: &Subject<'_>, id: i32) -> Option<Finding> {
    let (quorum, node) = (subject.quorum(), NodeId(id));
    let line = subject
        .facts
        .cut_off(subject.image(), id)
        .filter(|_| !subject.is_starting(id))?;
    let leader = quorum
        .leader
        .and_then(|leader| subject.image().controllers().get(&leader));
    let address = leader
        .and_then(|leader| leader.endpoints.first())
        .map(|endpoint| Replica::address(&endpoint.host, endpoint.port));
    let advice = match address {
        _ if quorum.refused.contains(&node) => "The controller has refused this broker's process; \
            another finding says why."
            .to_owned(),
        _ if quorum
            .last_fetch(node)
            .is_some_and(|(_, ms)| ms <= STOP_EVIDENCE_MS) =>
        {
            "The broker fetches metadata, but its heartbeats fail. Unless it returns within \
             seconds, read its log, and restart it."
                .to_owned()
        }
        Some(address) if !line.is_empty() && !line.contains(&address) => format!(
            "Its server.properties has {line}, but the active controller is at {address}. If that \
             controller is not in that list, list all controllers, and restart the broker. \
             Otherwise check the network between the broker and that controller."
        ),
        _ => "Check the network from the broker to the controllers, their host names, and the \
              broker's credentials. Its log has the error."
            .to_owned(),
    };
    let since = subject
        .timeline
        .broker_state(id)
        .map(|(time, _)| Since::exactly(time));
    let text = format!(
        "Broker {id} is running, but cannot reach the active controller, and is fenced{}.",
        Since::clause(since, subject.now)
    );
    Some(Finding {
        since,
        ends_with_since: true,
        brokers: vec![id],
        remedies: vec![Action::Inspect(id).into()],
        ..Finding::new(Check::BrokerCutOff, Severity::Degraded, text, advice)
    })
}
