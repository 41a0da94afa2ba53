//! What a yes needs besides, if the metadata comes from the brokers.

use std::collections::BTreeSet;

use kraftd_core::types::NodeId;

use super::question::{Evidence, Reply};
use super::text::Objection;

/// The forecast must have seen all replicas of the nodes, and the settings of their topics.
pub(super) fn objection(
    evidence: Evidence<'_>,
    nodes: &BTreeSet<i32>,
    has_min_isr: bool,
) -> Option<Objection> {
    let view = evidence.facts.source.broker_view()?;
    let brokers = Vec::from_iter(
        nodes
            .iter()
            .filter(|id| evidence.image.broker(NodeId(**id)).is_some()),
    );
    let hidden = brokers.iter().find_map(|id| view.why_hidden(**id));
    let min_isr = || {
        view.why_min_isr_unknown(evidence.image)
            .filter(|_| !has_min_isr)
    };
    let settings = view.why_settings_unknown().or_else(min_isr);
    let doubt = hidden.or_else(|| settings.filter(|_| !brokers.is_empty()))?;
    Some(Objection {
        reply: Reply::Unknown,
        is_final: doubt.is_final,
        lines: vec![doubt.text, doubt.advice.to_owned()],
    })
}

/// The other active brokers that have not answered the query of their log directories.
pub(super) fn unanswered(evidence: Evidence<'_>, nodes: &BTreeSet<i32>) -> Vec<i32> {
    let lists = evidence
        .facts
        .source
        .broker_view()
        .into_iter()
        .flat_map(|view| &view.hidden_topics);
    let ids = lists
        .filter(|(_, list)| list.gap().is_some())
        .map(|(id, _)| *id);
    let is_active = |id| {
        evidence
            .image
            .broker(NodeId(id))
            .is_some_and(|broker| broker.is_active())
    };
    ids.filter(|id| is_active(*id) && !nodes.contains(id))
        .collect()
}

pub(super) fn warning(evidence: Evidence<'_>) -> Option<String> {
    let line =
        "Not checked: the connections between voters. This answer is based on broker access only.";
    evidence.facts.source.broker_view().map(|_| line.to_owned())
}
