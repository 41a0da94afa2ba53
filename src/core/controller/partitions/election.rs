//! Kafka's election of a partition's leader. `safeguards` has each departure from it.

pub const UNCLEAN: &str = "unclean.leader.election.enable";

/// Which replicas an election may choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The first replica if possible, otherwise as `Online`.
    Preferred,
    /// The current leader if it is valid, otherwise a replica that has all committed records.
    Online,
    /// Like `Online`, and as a last resort a replica that may lack records.
    Unclean,
}

/// Why Java's controller elects a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum Claim {
    /// The replica is in sync or eligible.
    Member,
    /// No replica is, and this one has led last.
    LastLeader,
    /// Unclean elections are allowed, and this is the first replica that runs.
    First,
}

/// The replica that Java's controller elects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) struct Choice {
    pub broker: i32,
    pub claim: Claim,
}

/// A partition in the middle of a change.
#[derive(Clone, Copy, Debug)]
pub(in crate::controller) struct Proposed<'a> {
    /// Before the change.
    pub leader: i32,
    pub replicas: &'a [i32],
    pub isr: &'a [i32],
    pub elr: &'a [i32],
    /// Empty without eligible leader replicas (KIP-966).
    pub last_known_elr: &'a [i32],
}

/// The leader after the change. Kafka's `order` is that of the replicas.
pub(in crate::controller) fn kafka_choice(
    partition: &Proposed<'_>,
    order: &[i32],
    kind: Election,
    may_lead: impl Fn(i32) -> bool,
) -> Option<Choice> {
    let members = if partition.isr.is_empty() {
        partition.elr
    } else {
        partition.isr
    };
    let is_valid = |id: &&i32| members.contains(id) && may_lead(**id);
    let chosen = |claim, broker| Some(Choice { broker, claim });
    let preferred = order.first().filter(|_| kind == Election::Preferred);
    if let Some(member) = preferred
        .into_iter()
        .chain([&partition.leader])
        .chain(order)
        .find(is_valid)
    {
        return chosen(Claim::Member, *member);
    }
    if let ([], [last]) = (members, partition.last_known_elr)
        && may_lead(*last)
    {
        return chosen(Claim::LastLeader, *last);
    }
    let first = order
        .iter()
        .find(|id| kind == Election::Unclean && may_lead(**id));
    chosen(Claim::First, *first?)
}
