//! Describes for which nodes a kind of fact could not be collected, and why.

use std::collections::BTreeMap;

use kraftd_common::reason::{Permission, Reason};
use kraftd_core::controller::protections::SickBrokerAction;
use kraftd_core::types::NodeId;

use super::broker::BrokerFacts;
use super::subject::Subject;
use super::survey::Scope;
use super::voter::VoterFacts;

/// The nodes for which a fact is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AffectedNodes {
    Cluster,
    Brokers(Vec<NodeId>),
    Controllers(Vec<NodeId>),
}

/// The reasons why one kind of fact is missing, each with the nodes to which it applies.
pub(super) type MissingReasons = Vec<(Reason, AffectedNodes)>;

/// Reports a fact as missing for the whole cluster. The result is empty if `reason` is `None`.
pub(super) fn missing_everywhere(reason: Option<Reason>) -> MissingReasons {
    Vec::from_iter(reason.map(|reason| (reason, AffectedNodes::Cluster)))
}

/// Reports a fact as missing for the whole cluster because of `reason_text`. The result is empty
/// unless `is_missing` is true.
pub(super) fn missing_if(is_missing: bool, reason_text: &str) -> MissingReasons {
    missing_everywhere(is_missing.then(|| Reason::Other(reason_text.to_owned())))
}

/// Groups the nodes by their reason. Failures at different addresses form one group if their errors
/// are equal.
fn group_by_reason(
    nodes: impl Iterator<Item = (NodeId, Reason)>,
    to_place: fn(Vec<NodeId>) -> AffectedNodes,
) -> MissingReasons {
    let mut groups = BTreeMap::<String, (Reason, Vec<NodeId>)>::new();
    for (id, reason) in nodes {
        let (_, ids) = groups
            .entry(reason.to_string())
            .or_insert((reason, Vec::new()));
        ids.push(id);
    }

    Vec::from_iter(groups.into_values().map(|(reason, ids)| match reason {
        Reason::NotAsked | Reason::TurnedOff => (reason, AffectedNodes::Cluster),
        _ => (reason, to_place(ids)),
    }))
}

/// Reports the metadata log as missing if this process can reach only the brokers, and says why it
/// cannot read the log.
pub(super) fn missing_metadata_log(subject: &Subject<'_>) -> MissingReasons {
    let source = &subject.facts.source;
    let read_failure = source.log_read_failure.as_ref();
    let failure_text =
        read_failure.map(|failure| format!(". {}", failure.text.trim_end_matches('.')));
    let reason_text = format!(
        "kraftd has broker access only{}",
        failure_text.unwrap_or_default()
    );
    missing_if(source.broker_view().is_some(), &reason_text)
}

impl Subject<'_> {
    /// Replaces [`Reason::NotAsked`] with [`Reason::TurnedOff`] if a config has disabled this
    /// node's queries of the brokers. Other reasons are returned unchanged.
    pub(super) fn refine_reason(&self, reason: &Reason) -> Reason {
        let policy = self.protection_policy();
        let are_queries_off = self.facts.local_node.as_ref().is_some_and(|node| {
            policy.sick_action() == SickBrokerAction::Off
                || (!policy.sends_queries() && !node.status.is_observer)
        });
        match reason {
            Reason::NotAsked if are_queries_off => Reason::TurnedOff,
            _ => reason.clone(),
        }
    }

    /// Finds the active brokers in the checked scope for which a fact is missing, grouped by
    /// reason. `why_missing` returns the reason for one broker. A broker that was not queried also
    /// counts as missing.
    pub(super) fn missing_at_brokers(
        &self,
        why_missing: fn(&BrokerFacts) -> Option<&Reason>,
    ) -> MissingReasons {
        let is_in_scope = |id: NodeId| !matches!(self.scope, Scope::Broker(other) if other != id);
        let active_brokers = self.facts.of_active_brokers(self.image());
        let checked_brokers = active_brokers.filter(|(id, _)| is_in_scope(*id));

        // Finding this reads the notes about all brokers.
        let not_asked = self.refine_reason(&Reason::NotAsked);
        let reasons_by_broker = checked_brokers.filter_map(|(id, facts)| {
            let reason = match facts.map_or(Some(&Reason::NotAsked), why_missing)? {
                Reason::NotAsked => &not_asked,
                other => other,
            };
            Some((id, reason.clone()))
        });
        group_by_reason(reasons_by_broker, AffectedNodes::Brokers)
    }

    /// Finds the voters for which a fact is missing, grouped by reason. `why_missing` returns the
    /// reason for one voter. A voter that has not responded or has denied the query also counts as
    /// missing.
    pub(super) fn missing_at_voters(
        &self,
        why_missing: fn(&VoterFacts) -> Option<Reason>,
    ) -> MissingReasons {
        let quorum = self.facts.controllers();
        if self.facts.source.broker_view().is_some() && quorum.leader_address().is_none() {
            return missing_metadata_log(self);
        }

        let reasons_by_voter = self.quorum().voter_ids().filter_map(|id| {
            let member = quorum.members.iter().find(|member| member.id == id);
            let reason = match member.and_then(|member| member.view) {
                Some(view) if view.implementation().is_none() => {
                    Reason::Denied(Permission::DescribeCluster)
                }
                Some(view) => why_missing(view)?,
                None => {
                    let error = member.and_then(|member| member.answer?.view.as_ref().err());
                    error.cloned().unwrap_or(Reason::Unanswered)
                }
            };
            Some((id, reason))
        });
        group_by_reason(reasons_by_voter, AffectedNodes::Controllers)
    }
}
