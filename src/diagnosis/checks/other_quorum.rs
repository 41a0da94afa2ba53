//! A broker that another quorum of this cluster serves. Two quorums have one cluster id after a
//! backup or a volume was restored beside the running cluster.
//!
//! To the restored quorum, the healthy brokers look cut off, and their lists of controllers look
//! wrong. But a broker that joins that quorum drops every topic that the quorum lacks. So a fix
//! that sends a broker here needs evidence that no other quorum serves it.

use kraftd_core::types::NodeId;
use kraftd_core::types::silence::{BROKER_SILENT_MS, STOP_EVIDENCE_MS};

use crate::facts::cluster::ClusterFacts;
use crate::finding::Finding;
use crate::remedies::explain::Explanation;

/// A fetch from this quorum can explain a broker's progress for this long, because the progress is
/// measured over seconds, and is then reported with a delay.
const FETCH_EXPLAINS_PROGRESS_MS: u64 = 2 * BROKER_SILENT_MS;
/// The broker of a combined node applies its voter's log, so their offsets are closer than this.
/// `kraftd recover` skips at least this many offsets.
const SHARED_LOG_DISTANCE_MAX: u64 = 10_000;

pub(crate) const LEAVE_BROKER_ADVICE: &str = "Do not restart the broker, and do not point it at \
    this quorum: it would drop the topics that this quorum lacks. Compare the two quorums with \
    `kraftd diff`, and stop the one that must not run. To test a backup, use `kraftd recover \
    --drill`. To replace the other quorum, see docs/guide/backup.md#restore-a-backup.";

/// Replaces a fix as long as kraftd cannot rule out another quorum.
pub(crate) const AWAIT_EVIDENCE_ADVICE: &str = "It is not known yet whether another quorum of this \
    cluster serves such a broker. Change nothing, and check again in some seconds.";

/// Accompanies a fix that sends a broker here, because another quorum may be down for the moment.
pub(super) const RESTORED_QUORUM_WARNING: &str = "If this quorum was restored or formatted beside \
    another one, leave the brokers with that one: here they drop the topics that this quorum \
    lacks.";

impl ClusterFacts {
    /// Whether the fenced broker `id` keeps getting metadata that does not come from this quorum.
    pub(crate) fn is_served_by_other_quorum(&self, id: NodeId) -> bool {
        let progress = self
            .brokers
            .get(&id)
            .and_then(|facts| facts.metadata_progress);
        let Some(progress) = progress.filter(|progress| progress.is_advancing) else {
            return false;
        };

        // Only the leader's complete list shows who fetches from this quorum.
        if !self.quorum.lists_all_observers {
            return false;
        }

        match self.quorum.last_fetch(id) {
            // A restored voter can have the id of a combined node that still runs elsewhere.
            Some((log_end, _)) if self.quorum.has_voter(id) => {
                log_end.abs_diff(progress.offset) >= SHARED_LOG_DISTANCE_MAX
            }
            Some((_, age_ms)) => age_ms > FETCH_EXPLAINS_PROGRESS_MS,
            None => true,
        }
    }

    /// Whether there is evidence that no other quorum serves the fenced broker `id`: it fetches
    /// from this quorum, or gets no metadata at all.
    pub(super) fn rules_out_other_quorum(&self, id: NodeId) -> bool {
        let progress = self
            .brokers
            .get(&id)
            .and_then(|facts| facts.metadata_progress);
        if progress.is_some_and(|progress| !progress.is_advancing) {
            return true;
        }

        // The fetches of a voter count only once its offset can be compared with the broker's.
        let last_fetch = self.quorum.last_fetch(id);
        let is_fetching = last_fetch.is_some_and(|(_, age_ms)| age_ms <= STOP_EVIDENCE_MS);
        is_fetching && (progress.is_some() || !self.quorum.has_voter(id))
    }

    /// Whether all these active brokers have fetched from this quorum's leader. A restored quorum
    /// takes the brokers of its backup for active until their sessions expire.
    pub(super) fn have_all_fetched(&self, brokers: &[NodeId]) -> bool {
        let has_fetched = |id: &NodeId| self.quorum.last_fetch(*id).is_some();
        brokers.iter().all(has_fetched)
    }
}

/// Replaces every fix that involves a broker of another quorum, whichever rule has given it.
pub(crate) fn replace_fixes(
    facts: &ClusterFacts,
    findings: &mut [Finding],
    explanations: &mut [Explanation],
) {
    for finding in findings {
        let mut brokers = finding.brokers.iter();
        if brokers.any(|id| facts.is_served_by_other_quorum(*id)) {
            finding
                .advice
                .insist_on_step(LEAVE_BROKER_ADVICE.to_owned());
            finding.remedies.clear();
        }
    }

    for explanation in explanations {
        for (id, state) in &mut explanation.replicas {
            if facts.is_served_by_other_quorum(NodeId(*id)) {
                *state = format!("Another quorum of this cluster serves broker {id}.");
                explanation.remedies.clear();
            }
        }
    }
}
