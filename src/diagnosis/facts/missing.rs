//! Where the facts of one kind are missing, and why.

use std::collections::BTreeMap;

use kraftd_common::reason::{Reason, Right};
use kraftd_core::controller::safeguards::SickBrokerAction;

use super::broker::BrokerFacts;
use super::subject::Subject;
use super::survey::Scope;
use super::voter::VoterFacts;

/// The nodes for which a fact is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    Cluster,
    Brokers(Vec<i32>),
    Controllers(Vec<i32>),
}

/// The reasons why one kind of fact is missing, each with the nodes to which it applies.
pub(super) type Missing = Vec<(Reason, Place)>;

/// The fact is missing for the whole cluster, if there is a `reason`.
pub(super) fn missing_everywhere(reason: Option<Reason>) -> Missing {
    Vec::from_iter(reason.map(|reason| (reason, Place::Cluster)))
}

/// If `is_missing`, the fact is missing for the whole cluster, with `clause` as the reason.
pub(super) fn missing_if(is_missing: bool, clause: &str) -> Missing {
    missing_everywhere(is_missing.then(|| Reason::Other(clause.to_owned())))
}

/// Groups the nodes by their reason. Failures at different addresses form one group if their errors
/// are equal.
fn group_by_reason(
    nodes: impl Iterator<Item = (i32, Reason)>,
    place: fn(Vec<i32>) -> Place,
) -> Missing {
    let mut groups = BTreeMap::<String, (Reason, Vec<i32>)>::new();
    for (id, reason) in nodes {
        let (_, ids) = groups
            .entry(reason.to_string())
            .or_insert((reason, Vec::new()));
        ids.push(id);
    }

    Vec::from_iter(groups.into_values().map(|(reason, ids)| match reason {
        Reason::NotAsked | Reason::TurnedOff => (reason, Place::Cluster),
        _ => (reason, place(ids)),
    }))
}

/// Why the metadata log is missing, if this process has broker access only.
pub(super) fn missing_metadata_log(subject: &Subject<'_>) -> Missing {
    let source = &subject.facts.source;
    let obstacle = source.obstacle.as_ref();
    let why = obstacle.map(|failure| format!(". {}", failure.text.trim_end_matches('.')));
    let clause = format!("kraftd has broker access only{}", why.unwrap_or_default());
    missing_if(source.broker_view().is_some(), &clause)
}

impl Subject<'_> {
    /// Whether the cluster can have followers, which takes a partition and at least two brokers.
    pub(super) fn has_followers(&self) -> bool {
        self.image().partition_count() > 0 && self.image().brokers().len() > 1
    }

    /// Turns "not asked" into "turned off" if a config forbids this node to query the brokers.
    pub(super) fn refine_reason(&self, reason: &Reason) -> Reason {
        let policy = self.safeguard_policy();
        let are_queries_off = self.facts.node.as_ref().is_some_and(|node| {
            policy.sick_action() == SickBrokerAction::Off
                || (!policy.sends_queries() && !node.status.is_observer)
        });
        match reason {
            Reason::NotAsked if are_queries_off => Reason::TurnedOff,
            _ => reason.clone(),
        }
    }

    /// The active brokers in the scope for which `gap` returns a reason, or which were not queried.
    pub(super) fn missing_at_brokers(&self, gap: fn(&BrokerFacts) -> Option<&Reason>) -> Missing {
        let active = self.image().brokers().values().filter(|broker| {
            broker.is_active() && !matches!(self.scope, Scope::Broker(id) if id != broker.id.0)
        });

        let missing = active.filter_map(|broker| {
            let reason = match self.facts.brokers.get(&broker.id.0) {
                Some(facts) => gap(facts)?,
                None => &Reason::NotAsked,
            };
            Some((broker.id.0, self.refine_reason(reason)))
        });
        group_by_reason(missing, Place::Brokers)
    }

    /// The voters for which `gap` returns a reason, or which have not reported their view.
    pub(super) fn missing_at_voters(&self, gap: fn(&VoterFacts) -> Option<Reason>) -> Missing {
        let quorum = self.facts.controllers();
        if self.facts.source.broker_view().is_some() && quorum.leader_address().is_none() {
            return missing_metadata_log(self);
        }

        let missing = self.quorum().voter_ids().filter_map(|id| {
            let member = quorum.members.iter().find(|member| member.id == id);
            let reason = match member.and_then(|member| member.view) {
                Some(view) if view.implementation().is_none() => {
                    Reason::Denied(Right::DescribeCluster)
                }
                Some(view) => gap(view)?,
                None => {
                    let error = member.and_then(|member| member.answer?.view.as_ref().err());
                    error.cloned().unwrap_or(Reason::Unanswered)
                }
            };
            Some((id.0, reason))
        });
        group_by_reason(missing, Place::Controllers)
    }
}
