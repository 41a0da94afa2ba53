//! The limits of what `can-stop` sees. A source that the user has named can fail. And with broker
//! access only, the metadata comes from the brokers, which hide the topics and configs that the
//! principal may not describe.

use std::collections::BTreeSet;

use kraftd_common::FailureKind;
use kraftd_core::types::NodeId;

use super::question::Evidence;
use super::text::Objection;
use crate::facts::source::NamedSource;

/// Answers "unknown" if a source that the user has named refuses or does not respond. It could have
/// shown a reason against the stop.
pub(super) fn failed_source_objection(
    evidence: Evidence<'_>,
    nodes: &BTreeSet<NodeId>,
) -> Option<Objection> {
    // At the end of a whole shutdown, no broker responds, and none has a say about the controllers.
    let mut brokers = evidence.image.brokers().values();
    let follows_all_brokers = brokers.all(|broker| broker.fenced && !nodes.contains(&broker.id));

    let source = &evidence.facts.source;
    let (named, failure) = source.failed_sources.iter().find(|(named, failure)| {
        let is_silent = failure.kind == FailureKind::Unreachable;
        !(**named == NamedSource::Brokers && is_silent && follows_all_brokers)
    })?;
    Some(
        Objection::unknown(format!("{failure}."), named.advice())
            .final_if(source.has_refused(*named)),
    )
}

/// Answers "unknown" if the brokers may have hidden a replica on one of the `nodes`, or a
/// `min.insync.replicas` config. `has_min_isr` says whether the user has stated the brokers' static
/// value of that config.
pub(super) fn incomplete_metadata_objection(
    evidence: Evidence<'_>,
    nodes: &BTreeSet<NodeId>,
    has_min_isr: bool,
) -> Option<Objection> {
    let broker_view = evidence.facts.source.broker_view()?;

    // A node that is only a controller has no replicas, so the topics do not matter for it.
    let is_broker = |id: &&NodeId| evidence.image.broker(**id).is_some();
    let brokers = Vec::from_iter(nodes.iter().filter(is_broker));
    if brokers.is_empty() {
        return None;
    }

    let why_broker_config_unknown = || {
        if has_min_isr {
            None
        } else {
            broker_view.why_min_isr_unknown(evidence.image)
        }
    };
    let missing_fact = brokers
        .iter()
        .find_map(|id| broker_view.why_topics_hidden_on(**id))
        .or_else(|| broker_view.why_topic_configs_unknown())
        .or_else(why_broker_config_unknown)?;
    Some(
        Objection::unknown(missing_fact.text, missing_fact.advice)
            .final_if(missing_fact.is_permanent),
    )
}

/// The active brokers outside `nodes` that have not answered the query for their log directories.
pub(super) fn unanswered_brokers(evidence: Evidence<'_>, nodes: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let Some(broker_view) = evidence.facts.source.broker_view() else {
        return Vec::new();
    };

    broker_view
        .hidden_topic_counts
        .iter()
        .filter(|(_, hidden_count)| hidden_count.gap().is_some())
        .map(|(id, _)| *id)
        .filter(|id| evidence.image.is_active(id.0) && !nodes.contains(id))
        .collect()
}

/// The warning to add to a yes if `can-stop` has broker access only, else `None`.
pub(super) fn broker_access_warning(evidence: Evidence<'_>) -> Option<String> {
    let line =
        "Not checked: the connections between voters. This answer is based on broker access only.";
    evidence.facts.source.broker_view().map(|_| line.to_owned())
}
