//! Each comparison leaves a record, which is calm only if the election erases no longer log.

use kraftd_core::records::comparison::{Comparison, Doubt};

use super::Decision;
use super::doubts::Wait;
use super::model::Found;

/// `choice` is Kafka's. Returns an event to count.
pub(super) fn holds(
    decision: &Decision<'_>,
    found: &Found<'_>,
    wait: &Wait,
    leader: i32,
    choice: i32,
) -> &'static str {
    let (topic_id, index) = found.key;
    let mut all = decision.records().filter_map(Comparison::of);
    let ended = all.find(|ended| ended.announces(topic_id, index, leader));
    invariant!(ended.is_some(), "no record for {:?}: {wait:?}", found.old);
    let doubt = ended.as_ref().and_then(Comparison::doubt);
    let length = |id| Some(wait.answer(found.image, id)?.log.entries.len());
    let mut others = found.old.replicas.iter().copied();
    let is_covered = |id| {
        [leader, choice].contains(&id) || (length(id).is_some() && length(id) <= length(leader))
    };
    invariant!(
        doubt.is_some() || others.all(is_covered),
        "{ended:?} hides a loss: {wait:?}"
    );
    match doubt {
        None => "comparison ends without a doubt",
        Some(Doubt::NoProof) => "comparison ends without a proof",
        Some(Doubt::Denied) => "comparison ends without a permission",
        Some(Doubt::NoAnswer) => "comparison ends without an answer",
        Some(Doubt::Down) => "comparison ends without a replica",
    }
}
