//! Which operation is under way. The same observation is a fault in a running cluster, and normal
//! during a start or a handover. So the context is computed once for each verdict, and no check
//! guesses it.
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
//! "Starting" and "handing over" have time limits. Both only reword a finding about the quorum and
//! do not remove it, so that `can-stop` stays as strict as without them.

mod brokers;
pub(crate) mod frozen;
pub(crate) mod quorum;
pub(crate) mod reassignments;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use self::brokers::BrokerContext;
pub use self::quorum::{HANDOVER_MS, QuorumPhase};
use crate::checks::table::{Check, CheckTrait};
use crate::facts::cluster::ClusterFacts;
use crate::facts::fact::Fact;
use crate::facts::phase::NodePhase;
use crate::facts::subject::Subject;
use crate::finding::Finding;

/// What is going on in a cluster at the time of one verdict.
pub(crate) struct OperationContext {
    pub(crate) quorum: QuorumPhase,
    /// Whether this node has had its present leader for only a few seconds.
    has_new_leader: bool,
    /// The phase of each controller, by node id.
    controllers: BTreeMap<i32, NodePhase>,
    /// The starting controllers that have not responded yet.
    awaited_controllers: BTreeSet<i32>,
    brokers: BTreeMap<i32, BrokerContext>,
    /// The unfenced brokers whose port does not respond. Empty unless the quorum has no leader.
    pub(crate) lost_brokers: frozen::LostBrokers,
}

impl OperationContext {
    pub(crate) fn of(subject: &Subject<'_>) -> Self {
        let facts = subject.facts;
        let quorum_answers = facts.controllers();
        let quorum = QuorumPhase::of_cluster(facts, &quorum_answers);

        let members = quorum_answers.members.iter();
        let controllers = members.clone().map(|member| (member.id.0, member.phase));
        let awaited =
            members.filter(|member| member.phase == NodePhase::Starting && member.view.is_none());
        let registered = subject.image().brokers().values();
        let brokers = registered.map(|broker| (broker.id.0, BrokerContext::of(subject, broker)));

        let lost_brokers = if quorum == QuorumPhase::Leaderless {
            frozen::find_lost_brokers(subject)
        } else {
            BTreeMap::new()
        };

        Self {
            quorum,
            has_new_leader: quorum::has_new_leader(facts, subject.now),
            controllers: controllers.collect(),
            awaited_controllers: awaited.map(|member| member.id.0).collect(),
            brokers: brokers.collect(),
            lost_brokers,
        }
    }

    /// Returns the facts without those that prove nothing during the present operation, such as the
    /// slowness of a broker that has just started.
    pub(crate) fn valid_evidence<'a>(&self, facts: &'a ClusterFacts) -> Cow<'a, ClusterFacts> {
        let mut valid_facts = Cow::Borrowed(facts);
        for (id, broker_facts) in &facts.brokers {
            // A JVM is slow after its start.
            let phase = self.brokers.get(id).map(|broker| broker.phase);
            if phase == Some(NodePhase::Starting) && broker_facts.is_slow() {
                let broker = valid_facts.to_mut().brokers.entry(*id).or_default();
                broker.forget_slowness();
            }

            // The failed connection is the evidence that the broker is down, and so says nothing
            // about the config of its listener.
            if self.lost_brokers.contains_key(id) {
                valid_facts
                    .to_mut()
                    .brokers
                    .entry(*id)
                    .or_default()
                    .new_connection = Fact::default();
            }

            // No broker can reach an active controller that does not exist.
            if self.quorum == QuorumPhase::Leaderless && broker_facts.cut_off.is_some() {
                valid_facts.to_mut().brokers.entry(*id).or_default().cut_off = None;
            }
        }
        valid_facts
    }

    /// Adapts the advice of all findings to a quorum without a leader, or to a running
    /// reassignment.
    pub(crate) fn adapt_advice(&self, subject: &Subject<'_>, findings: &mut [Finding]) {
        if self.quorum == QuorumPhase::Leaderless {
            findings.iter_mut().for_each(frozen::defer_advice);
        } else {
            // The lag of a broker that has just started needs no reassignment to explain it.
            let mut unexplained = Vec::from_iter(findings);
            unexplained.retain(|finding| !self.is_catch_up(finding));
            reassignments::add_cause(subject, &mut unexplained);
        }
    }

    /// Whether the finding is the lag of a broker that has just started.
    fn is_catch_up(&self, finding: &Finding) -> bool {
        let [id] = finding.brokers[..] else {
            return false;
        };
        let phase = self.brokers.get(&id).map(|broker| broker.phase);
        finding.check == Check::ReplicaLagging && phase == Some(NodePhase::Starting)
    }

    /// Whether this controller is starting and has not responded yet. A Java controller fetches for
    /// seconds before it responds to its first request.
    pub(crate) fn awaits_first_response(&self, controller: i32) -> bool {
        self.awaited_controllers.contains(&controller)
    }

    /// Whether the finding is part of an ordinary operation, and so no failure of its node. A
    /// rolling restart shows some findings twice: at a stop and at a start, or at each election.
    pub(crate) fn is_expected(&self, finding: &Finding) -> bool {
        if let [id] = finding.brokers[..] {
            // Once the broker runs, its restart explains only that it still catches up.
            return self.brokers.get(&id).is_some_and(|broker| {
                let can_result_from_restart =
                    broker.phase != NodePhase::Running || finding.check.has(CheckTrait::Symptom);
                broker.is_planned && can_result_from_restart
            });
        }

        let phase = finding.controller.and_then(|id| self.controllers.get(&id));
        self.has_new_leader || self.quorum.is_in_transition() || phase == Some(&NodePhase::Starting)
    }
}
