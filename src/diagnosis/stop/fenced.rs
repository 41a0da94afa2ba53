//! The stop of a fenced broker. Fenced does not mean stopped: a broker that reaches no controller
//! never learns that it is fenced, and keeps serving the partitions that the metadata shows as
//! offline. The forecast knows only the metadata, and so sees no harm in such a stop.

use std::collections::BTreeSet;

use kraftd_common::reason::Reason;
use kraftd_core::image::{Broker, BrokerPhase};
use kraftd_core::types::{NodeId, NoteKind};

use super::question::Evidence;
use super::text::Objection;
use crate::checks::other_quorum::LEAVE_BROKER_ADVICE;

const RECONNECT_ADVICE: &str = "First let it reach the controllers again: `kraftd status` says \
    how. Only if that fix needs a restart, stop it regardless, and expect an outage. Its \
    controlled shutdown waits for a controller, so the stop may need SIGKILL.";
const ASK_ADVICE: &str = "Run `kraftd can-stop` with --bootstrap-server, and with a principal that \
    has DESCRIBE on all topics. `kraftd status` may say why it is fenced.";

/// The brokers among `nodes` whose stop the metadata cannot judge: they are fenced, and have a
/// replica of an offline partition. `fetching_brokers` know that they are fenced.
pub(super) fn possible_servers<'a>(
    evidence: Evidence<'a>,
    nodes: &BTreeSet<NodeId>,
    fetching_brokers: &BTreeSet<NodeId>,
) -> Vec<&'a Broker> {
    let image = evidence.image;
    let has_offline_partition = |id: NodeId| {
        let mut partitions = image.partitions_without_leader();
        partitions.any(|partition| partition.state.has_replica(id.0))
    };

    // The controller keeps a hung broker fenced, and its stop is the fix.
    let brokers = nodes.difference(fetching_brokers);
    brokers
        .filter_map(|id| image.broker(*id))
        .filter(|broker| BrokerPhase::of(Some(broker)) == BrokerPhase::Fenced)
        .filter(|broker| !evidence.quorum().has_note(broker.id, NoteKind::Sick))
        .filter(|broker| has_offline_partition(broker.id))
        .collect()
}

/// Answers no if another quorum serves one of `nodes`. This quorum cannot judge such a stop.
pub(super) fn other_quorum_objection(
    evidence: Evidence<'_>,
    nodes: &BTreeSet<NodeId>,
) -> Option<Objection> {
    let mut ids = nodes.iter();
    let id = ids.find(|id| evidence.facts.is_served_by_other_quorum(**id))?;
    let reason = format!("Another quorum of this cluster serves broker {id}.");
    Some(Objection::no(vec![reason, LEAVE_BROKER_ADVICE.to_owned()]))
}

/// Answers no if one of `brokers` says that it serves an offline partition.
pub(super) fn service_objection(evidence: Evidence<'_>, brokers: &[&Broker]) -> Option<Objection> {
    brokers.iter().find_map(|broker| {
        let id = broker.id;
        let role = evidence.facts.describe_service(id)?;
        let reason = format!(
            "Broker {id} is fenced, but may still serve clients: its own Metadata response names \
             it {role}. Its stop can end all acks=all writes there."
        );
        Some(Objection::no(vec![reason, RECONNECT_ADVICE.to_owned()]))
    })
}

/// Answers "unknown" if one of `brokers` seems to run, and has not said what it serves.
pub(super) fn unknown_service_objection(
    evidence: Evidence<'_>,
    brokers: &[&Broker],
) -> Option<Objection> {
    let facts = evidence.facts;
    brokers.iter().find_map(|broker| {
        let id = broker.id;
        let why = match facts.brokers.get(&id) {
            Some(measured) => measured.service.gap()?,
            None => &Reason::NotAsked,
        };

        let responds = matches!(why, Reason::Denied(_))
            || facts
                .controller_list_if_cut_off(evidence.image, id)
                .is_some();
        let may_be_rejected =
            facts.possible_rejection_of(broker).is_some() && !facts.is_dead_or_hung(id);
        if !responds && !may_be_rejected {
            return None;
        }

        let reason = format!(
            "Broker {id} is fenced, but seems to run, and may still serve offline partitions. Its \
             own view of them is unknown: {why}."
        );
        Some(Objection::unknown(reason, ASK_ADVICE))
    })
}
