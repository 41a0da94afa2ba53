//! The probes of broker listeners, for crash detection. A standby controller sends them too, so
//! that it has evidence when it becomes active.

use super::interface::Effect;
use crate::controller::SoftState;
use crate::controller::protections::PortProber;
use crate::raft::Raft;
use crate::types::Now;

/// Turns the queued probes of broker listeners into effects, so that the runtime sends them.
pub(super) fn send_probes(prober: &mut PortProber, effects: &mut Vec<Effect>) {
    effects.extend(
        prober
            .outgoing_probes
            .drain(..)
            .map(|probe| Effect::Probe(Box::new(probe))),
    );
}

/// Hands the evidence for crash detection to this node's new `SoftState` when it becomes the active
/// controller: the prober that it used as a standby, and the ids of the replicas that have fetched
/// from it.
pub(super) fn hand_over_prober(prober: PortProber, soft: &mut SoftState, raft: &Raft, now: Now) {
    let (voters, observers) = raft.replicas(now).unwrap_or_default();
    let replicas = voters.iter().chain(&observers);
    let fetchers = replicas.filter(|replica| replica.last_fetch >= 0);
    let fetcher_ids = Vec::from_iter(fetchers.map(|replica| replica.key.id));
    soft.protections
        .take_over(prober, &fetcher_ids, now.instant);
}
