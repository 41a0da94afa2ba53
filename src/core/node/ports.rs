//! The probes of the listeners of brokers. A standby controller sends them, too, so that it has
//! evidence when it becomes active.

use super::interface::Effect;
use crate::controller::SoftState;
use crate::controller::safeguards::PortProber;
use crate::raft::Raft;
use crate::types::Now;

/// Passes the probes that the rules have requested to the shell.
pub(super) fn send_probes(ports: &mut PortProber, effects: &mut Vec<Effect>) {
    effects.extend(
        ports
            .outgoing_probes
            .drain(..)
            .map(|it| Effect::Probe(Box::new(it))),
    );
}

/// Gives the evidence to the soft state of a new active controller.
pub(super) fn hand_over_ports(ports: PortProber, soft: &mut SoftState, raft: &Raft, now: Now) {
    let (voters, observers) = raft.replicas(now).unwrap_or_default();
    let replicas = voters.iter().chain(&observers);
    let seen = replicas.filter(|replica| replica.last_fetch >= 0);
    let seen = Vec::from_iter(seen.map(|replica| replica.key.id));
    soft.safeguards.take_over(ports, &seen, now.instant);
}
