//! Determines which operation is under way in the cluster, such as a restart or a leader handover.
//! An observation that is a fault in a running cluster can be normal during such an operation. This
//! context is computed once for each health verdict, and shared by all checks.
//!
//! | context | file | effect |
//! |---|---|---|
//! | a voter is starting | `facts/phase.rs` | probes of its earlier process do not count |
//! | the quorum forms, or hands over | `quorum.rs` | the missing leader is not Critical |
//! | a broker is starting | `brokers.rs` | its slowness does not count |
//! | a broker stops or starts on purpose | `brokers.rs` | its findings do not count as recurring |
//! | the quorum has no leader | `frozen.rs` | ports show which brokers are down; no advice waits |
//! | a reassignment loads a broker | `reassignments.rs` | the finding names the reassignment |
//!
//! A start and a handover count as such only for a limited time. Both only reword a finding about
//! the quorum and never remove it, so they do not make `kraftd can-stop` less strict.

mod brokers;
pub(crate) mod frozen;
pub(crate) mod quorum;
pub(crate) mod reassignments;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::types::NodeId;

use self::brokers::BrokerContext;
pub use self::quorum::{HANDOVER_MS, QuorumPhase};
use crate::checks::table::{Check, CheckTrait};
use crate::facts::cluster::ClusterFacts;
use crate::facts::fact::Fact;
use crate::facts::phase::NodePhase;
use crate::facts::subject::Subject;
use crate::finding::Finding;

/// The operations under way in a cluster, such as restarts and elections, at the time of one health
/// verdict.
pub(crate) struct OperationContext {
    pub(crate) quorum_phase: QuorumPhase,
    /// Whether this node has learned of a new leader, or lost its leader, in the last few seconds.
    has_new_leader: bool,
    /// The phase of each controller, by node id.
    controller_phases: BTreeMap<NodeId, NodePhase>,
    /// The starting controllers that have not responded yet.
    awaited_controllers: BTreeSet<NodeId>,
    brokers: BTreeMap<NodeId, BrokerContext>,
    /// The unfenced brokers whose port does not respond. Empty unless the quorum has no leader.
    pub(crate) lost_brokers: frozen::LostBrokers,
}

impl OperationContext {
    pub(crate) fn of(subject: &Subject<'_>) -> Self {
        let facts = subject.facts;
        let quorum_answers = facts.controllers();
        let quorum = QuorumPhase::of_cluster(facts, &quorum_answers);

        let members = quorum_answers.members.iter();
        let controllers = members.clone().map(|member| (member.id, member.phase));
        let awaited_members =
            members.filter(|member| member.phase == NodePhase::Starting && member.view.is_none());
        let registered_brokers = subject.image().brokers().values();
        let brokers =
            registered_brokers.map(|broker| (broker.id, BrokerContext::of(subject, broker)));

        let lost_brokers = if quorum == QuorumPhase::Leaderless {
            frozen::find_lost_brokers(subject)
        } else {
            BTreeMap::new()
        };

        Self {
            quorum_phase: quorum,
            has_new_leader: quorum::has_new_leader(facts, subject.now),
            controller_phases: controllers.collect(),
            awaited_controllers: awaited_members.map(|member| member.id).collect(),
            brokers: brokers.collect(),
            lost_brokers,
        }
    }

    /// Returns `facts` without the observations that are misleading during the current operation,
    /// such as the slowness of a broker that has just started.
    pub(crate) fn without_misleading_facts<'a>(
        &self,
        facts: &'a ClusterFacts,
    ) -> Cow<'a, ClusterFacts> {
        let mut valid_facts = Cow::Borrowed(facts);
        for (id, broker_facts) in &facts.brokers {
            // A JVM is slow after its start.
            let phase = self.brokers.get(id).map(|broker| broker.phase);
            if phase == Some(NodePhase::Starting) && broker_facts.is_slow() {
                let broker = valid_facts.to_mut().brokers.entry(*id).or_default();
                broker.forget_slowness();
            }

            // This broker is already reported as down because of the failed connection. Do not also
            // report the failure as a misconfigured listener.
            if self.lost_brokers.contains_key(id) {
                let broker = valid_facts.to_mut().brokers.entry(*id).or_default();
                broker.new_connection = Fact::default();
            }

            // Without an active controller, do not blame a broker for failing to reach it.
            if self.quorum_phase == QuorumPhase::Leaderless
                && broker_facts.controllers_property_if_cut_off.is_some()
            {
                let broker = valid_facts.to_mut().brokers.entry(*id).or_default();
                broker.controllers_property_if_cut_off = None;
            }
        }
        valid_facts
    }

    /// Adapts the advice of all findings to a quorum without a leader, or to a running
    /// reassignment.
    pub(crate) fn adapt_advice(&self, subject: &Subject<'_>, findings: &mut [Finding]) {
        if self.quorum_phase == QuorumPhase::Leaderless {
            findings
                .iter_mut()
                .for_each(frozen::put_quorum_first_in_advice);
        } else {
            // A broker that has just started lags anyway, so do not blame a reassignment for its
            // lag.
            let mut unexplained_findings = Vec::from_iter(findings);
            unexplained_findings.retain(|finding| !self.is_lag_after_start(finding));
            reassignments::add_reassignment_as_cause(subject, &mut unexplained_findings);
        }
    }

    /// Whether the finding reports the lagging replicas of a broker that has just started.
    fn is_lag_after_start(&self, finding: &Finding) -> bool {
        let [id] = finding.brokers[..] else {
            return false;
        };
        let phase = self.brokers.get(&id).map(|broker| broker.phase);
        finding.check == Check::ReplicaLagging && phase == Some(NodePhase::Starting)
    }

    /// Whether this controller is starting and has not responded yet. A Java controller fetches for
    /// seconds before it responds to its first request.
    pub(crate) fn awaits_first_response(&self, controller: NodeId) -> bool {
        self.awaited_controllers.contains(&controller)
    }

    /// Whether the finding is a normal part of a planned restart or an election, and not a failure
    /// of its node. A rolling restart causes some findings repeatedly: at a stop and again at the
    /// start, or at each election.
    pub(crate) fn is_expected(&self, finding: &Finding) -> bool {
        if let [id] = finding.brokers[..] {
            // Once the broker is running again, its restart explains only symptoms such as lagging
            // replicas.
            return self.brokers.get(&id).is_some_and(|broker| {
                let can_result_from_restart = broker.phase != NodePhase::Running
                    || finding.check.has_trait(CheckTrait::Symptom);
                broker.is_planned && can_result_from_restart
            });
        }

        let phase = finding
            .controller
            .and_then(|id| self.controller_phases.get(&id));
        self.has_new_leader
            || self.quorum_phase.is_in_transition()
            || phase == Some(&NodePhase::Starting)
    }
}
