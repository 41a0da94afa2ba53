//! Orders the replicas, takes Kafka's choice, and decides whether the election waits.

use std::borrow::Cow;

use super::log_comparison::doubts::ComparisonGate;
use crate::controller::partitions::election::{Choice, Claim, Election, Proposed, kafka_choice};
use crate::controller::partitions::rules::Rules;
use crate::image::FoundPartition;
use crate::types::NodeId;

#[derive(Clone, Copy, Debug)]
pub(in crate::controller) enum ElectionOutcome {
    Now(Choice),
    /// The partition has no leader until the logs of its replicas are compared.
    AfterComparison(Choice),
    Offline,
}

/// Kafka's choice, with the demoted and then the sick brokers at the end of the replicas.
pub(in crate::controller) fn choose_leader(
    rules: Rules<'_>,
    partition: &Proposed<'_>,
    kind: Election,
    may_lead: impl Fn(i32) -> bool,
) -> Option<Choice> {
    let mut order = Cow::Borrowed(partition.replicas);
    if rules.demoted.0.or(rules.sick.0).is_some() {
        order.to_mut().sort_by_key(|id| rules.rank(*id));
    }
    if kind != Election::Preferred {
        return kafka_choice(partition, &order, kind, may_lead);
    }
    // A demoted leader yields to any member, not only to the first replica.
    if rules.demoted.contains(partition.leader)
        && let vacant = (Proposed {
            leader: NodeId::NONE.0,
            ..*partition
        })
        && let Some(other) = kafka_choice(&vacant, &order, kind, &may_lead)
        && other.claim == Claim::Member
        && !rules.demoted.contains(other.broker)
    {
        return Some(other);
    }
    // A sick leader is on trial, or has no successor that is well.
    let kind = if rules.sick.contains(partition.leader) {
        Election::Online
    } else {
        kind
    };
    kafka_choice(partition, &order, kind, may_lead)
}

impl ElectionOutcome {
    /// `replicas` are those after the change. Without a gate, no election waits.
    pub(in crate::controller) fn of(
        choice: Option<Choice>,
        gate: Option<&ComparisonGate<'_>>,
        found: FoundPartition<'_>,
        replicas: &[i32],
    ) -> Self {
        let Some(choice) = choice else {
            return Self::Offline;
        };
        let waits = |gate: &ComparisonGate<'_>| {
            gate.is_doubtful(found, replicas, choice) && gate.can_compare(found)
        };
        match choice.broker != found.state.leader() && gate.is_some_and(waits) {
            true => Self::AfterComparison(choice),
            false => Self::Now(choice),
        }
    }
}
