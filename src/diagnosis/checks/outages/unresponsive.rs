//! Reports a broker that still sends heartbeats, but takes seconds to respond to clients.

use kraftd_core::types::format::span;
use kraftd_core::types::{NodeId, NoteKind};

use crate::checks::table::Check;
use crate::facts::broker::SlowResponse;
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::remedies::Action;

const UNRESPONSIVE_BROKER_ADVICE: &str = "Check its garbage collection log, heap, CPU and disks, \
    and the network path to it.";

pub(crate) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    subject.facts.brokers.iter().filter_map(|(&id, broker)| {
        let slow_response = broker.slow_response.value().copied().flatten()?;
        let is_reported = subject.scope_involves_any(&[id]) && !is_inactive_or_sick(subject, id);
        is_reported.then(|| finding(id, slow_response))
    })
}

/// Whether the broker is inactive or sick, and so has another finding that says more.
fn is_inactive_or_sick(subject: &Subject<'_>, id: NodeId) -> bool {
    !subject.image().is_active(id.0) || subject.quorum().has_note(id, NoteKind::Sick)
}

fn finding(id: NodeId, slow_response: SlowResponse) -> Finding {
    let text = format!(
        "Broker {id} is slow to respond, so its clients wait: a request took {} or more, compared \
         with {} at the other brokers.",
        span(slow_response.response_ms),
        span(slow_response.peer_median_response_ms)
    );
    Finding::new(Check::BrokerUnresponsive, text, UNRESPONSIVE_BROKER_ADVICE)
        .about_brokers(vec![id])
        .suggesting([Action::Inspect(id)])
}
