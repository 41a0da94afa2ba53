//! Applies the protections to Kafka's election of a partition leader: ranks demoted and sick
//! brokers last, and skips held ones.

use std::borrow::Cow;

use crate::controller::partitions::election::{
    Election, ElectionBasis, LeaderChoice, ProposedPartition, kafka_choice,
};
use crate::controller::partitions::rules::ElectionRules;
use crate::image::Partition;
use crate::types::NodeId;

/// The replica that should lead after the `proposed` change of the `old` partition. It can be a
/// held broker, for which the election must wait.
pub(in crate::controller) fn choose_leader(
    rules: ElectionRules<'_>,
    old: Partition<'_>,
    proposed: &ProposedPartition<'_>,
    kind: Election,
    may_lead: impl Fn(i32) -> bool,
) -> Option<LeaderChoice> {
    let choice = ranked_choice(rules, proposed, kind, &may_lead)?;

    let elect_among = |partition: &ProposedPartition<'_>, is_included: &dyn Fn(i32) -> bool| {
        ranked_choice(rules, partition, kind, |id| is_included(id) && may_lead(id))
    };
    let held_brokers = rules.held_brokers;
    Some(held_brokers.correct(rules.image, old, proposed, choice, elect_among))
}

/// The replica that Kafka would elect if the demoted brokers, and after them the sick ones, were at
/// the end of the partition's replica list.
fn ranked_choice(
    rules: ElectionRules<'_>,
    partition: &ProposedPartition<'_>,
    kind: Election,
    may_lead: impl Fn(i32) -> bool,
) -> Option<LeaderChoice> {
    let mut order = Cow::Borrowed(partition.replicas);
    if rules.demoted_brokers.is_set() || rules.sick_brokers.is_set() {
        order.to_mut().sort_by_key(|id| rules.rank(*id));
    }
    if kind != Election::Preferred {
        return kafka_choice(partition, &order, kind, may_lead);
    }

    // A demoted leader yields to any in-sync or eligible replica, not only to the preferred one.
    if rules.demoted_brokers.contains(partition.leader) {
        let leaderless = ProposedPartition {
            leader: NodeId::NONE.0,
            ..*partition
        };
        if let Some(successor) = kafka_choice(&leaderless, &order, kind, &may_lead)
            && successor.basis == ElectionBasis::InIsrOrElr
            && !rules.demoted_brokers.contains(successor.broker)
        {
            return Some(successor);
        }
    }

    // A broker in `kraftd.sick.brokers` leads only to show that it has recovered, or for lack of a
    // healthy successor. A preferred election must not take that partition away.
    let kind = if rules.sick_brokers.contains(partition.leader) {
        Election::Online
    } else {
        kind
    };
    kafka_choice(partition, &order, kind, may_lead)
}
