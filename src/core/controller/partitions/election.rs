//! Kafka's rules for electing a partition's leader. The `protections` module has all cases in which
//! kraftd elects differently.

/// The config that allows a replica outside of the ISR and the ELR to become leader.
pub const UNCLEAN_ELECTION_CONFIG: &str = "unclean.leader.election.enable";

/// Which replicas an election may choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The preferred replica if it can lead, otherwise the same choice as `Online`.
    Preferred,
    /// The current leader if it can stay, otherwise a replica that has all committed records.
    Online,
    /// Like `Online`, and as a last resort a replica that may lack records.
    Unclean,
}

/// The reason for which the Java controller elects a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum ElectionBasis {
    /// The replica is in the ISR or, if the ISR is empty, in the ELR.
    InIsrOrElr,
    /// The ISR and the ELR are empty, and the replica is the last known leader.
    LastLeader,
    /// Unclean elections are allowed, and this is the first replica that can lead.
    FirstAvailable,
}

/// The replica that the Java controller elects, with the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) struct LeaderChoice {
    pub broker: i32,
    pub basis: ElectionBasis,
}

/// The replica lists that a change proposes for a partition, from which its leader is elected.
#[derive(Clone, Copy, Debug)]
pub(in crate::controller) struct ProposedPartition<'a> {
    /// The leader before the change.
    pub leader: i32,
    pub replicas: &'a [i32],
    pub isr: &'a [i32],
    pub elr: &'a [i32],
    /// The last known ELR. It is empty if eligible leader replicas (KIP-966) are disabled.
    pub last_known_elr: &'a [i32],
}

/// Elects the leader as Kafka does, trying the replicas in `candidate_order`. Kafka itself tries
/// them in the order of the replica assignment.
pub(in crate::controller) fn kafka_choice(
    partition: &ProposedPartition<'_>,
    candidate_order: &[i32],
    kind: Election,
    may_lead: impl Fn(i32) -> bool,
) -> Option<LeaderChoice> {
    let eligible_replicas = if partition.isr.is_empty() {
        partition.elr
    } else {
        partition.isr
    };
    let is_valid = |id: &&i32| eligible_replicas.contains(id) && may_lead(**id);
    let choose = |basis, broker| Some(LeaderChoice { broker, basis });

    // The current leader stays if it can, unless the election asks for the preferred replica.
    let preferred_replica = if kind == Election::Preferred {
        candidate_order.first()
    } else {
        None
    };
    let mut candidates = preferred_replica
        .into_iter()
        .chain([&partition.leader])
        .chain(candidate_order);
    if let Some(member) = candidates.find(is_valid) {
        return choose(ElectionBasis::InIsrOrElr, *member);
    }

    // With an empty ISR and ELR, Kafka falls back to the last known leader (KIP-966).
    if let ([], [last_leader]) = (eligible_replicas, partition.last_known_elr)
        && may_lead(*last_leader)
    {
        return choose(ElectionBasis::LastLeader, *last_leader);
    }

    if kind != Election::Unclean {
        return None;
    }
    let first_available_replica = candidate_order.iter().find(|id| may_lead(**id))?;
    choose(ElectionBasis::FirstAvailable, *first_available_replica)
}
