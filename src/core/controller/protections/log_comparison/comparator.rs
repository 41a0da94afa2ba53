//! Evaluates a waiting election against the current metadata and configs: its deadline, its
//! candidates, its verdict, and the record that elects the winner.

use super::deadlines::ReplicaAnswerDeadlines;
use super::gate::BrokerHistory;
use super::verdict::{CandidateReplica, ComparisonVerdict, ElectionCandidates};
use super::waiting_election::WaitingElection;
use crate::controller::View;
use crate::controller::partitions::election::{Election, ElectionBasis};
use crate::controller::partitions::leaders::ElectionConfigs;
use crate::controller::partitions::partition_change::PartitionChangeBuilder;
use crate::controller::partitions::rules::ElectionRules;
use crate::controller::protections::broker_access::BrokerLogQueries;
use crate::controller::protections::replaced_disks::PendingDirectoryAssignments;
use crate::controller::protections::{HeldBrokers, ProtectionPolicy};
use crate::image::FoundPartition;
use crate::records::VersionedRecord;
use crate::types::{Instant, NodeId, Uuid};

/// How long an election stops waiting for log queries after a broker has denied us an ACL on its
/// topic. An election that a replaced disk still blocks by then repeats its queries.
const ACL_DENIAL_BACKOFF_MS: u64 = 60_000;

/// Whether an election that waits for a log comparison still applies to its partition, or must
/// start over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeferredElectionValidity {
    Valid,
    MustStartOver,
}

/// Evaluates the elections that wait for a log comparison, against the current metadata and
/// configs.
pub(in crate::controller) struct LogComparator<'a> {
    pub(super) view: &'a View<'a>,
    /// The value of `kraftd.election.compare.ms`, or its default; 0 if comparisons are off.
    pub(super) base_wait_ms: u64,
    /// Whether the operator has set `kraftd.election.compare.ms`. Elections then wait that long for
    /// every replica, even for one that is down.
    waits_for_all_replicas: bool,
    rules: ElectionRules<'a>,
    election_configs: ElectionConfigs,
    directory_assignments: &'a PendingDirectoryAssignments,
}

impl<'a> LogComparator<'a> {
    pub(in crate::controller) fn new(
        view: &'a View<'a>,
        directory_assignments: &'a PendingDirectoryAssignments,
    ) -> Self {
        let policy = ProtectionPolicy::of(view);
        Self {
            view,
            base_wait_ms: policy.compare_ms(),
            waits_for_all_replicas: policy.has_explicit_compare_ms(),
            rules: ElectionRules::new(policy),
            election_configs: ElectionConfigs::new(view),
            directory_assignments,
        }
    }

    /// If the replica on broker `id` is kept offline because of a replaced disk, the new directory
    /// that the broker has named for it in AssignReplicasToDirs.
    pub(super) fn refused_new_directory(&self, found: FoundPartition<'_>, id: i32) -> Option<Uuid> {
        let directory =
            self.directory_assignments
                .requested_directory(self.view.image, found, NodeId(id))?;
        let is_online = self.rules.image.has_online_replica(found.state, id);
        (!is_online).then_some(directory)
    }

    /// Whether broker `id` gets no metadata, so that it must not be elected.
    pub(super) fn is_held(&self, id: i32) -> bool {
        self.rules.held_brokers.contains(id)
    }

    /// Whether a deferred election keeps broker `old` as its default winner, when Kafka would now
    /// elect `new`. It does while `old` can lead. A replica that is offline for a replaced disk
    /// yields only to an online replica.
    pub(super) fn keeps_previous_default_winner(
        &self,
        found: FoundPartition<'_>,
        old: i32,
        new: i32,
    ) -> bool {
        // Another member of the ISR or the ELR may have returned, and replaces a held broker.
        if self.is_held(old) {
            return old == new;
        }

        let is_on_hold = |id| self.refused_new_directory(found, id).is_some();
        self.rules.image.may_lead(found.state, old)
            || (self.rules.image.is_active(old) && is_on_hold(old) && is_on_hold(new))
    }

    /// Adjusts the deadline of `election` to the current metadata and configs, and tells whether
    /// the election still applies.
    pub(super) fn revalidate_and_update_deadline(
        &self,
        found: FoundPartition<'_>,
        election: &mut WaitingElection,
    ) -> DeferredElectionValidity {
        let partition = found.state;
        let now = self.view.now.instant;

        let is_forbidden_unclean = election.choice.basis == ElectionBasis::FirstAvailable
            && !election.is_requested
            && !self.election_configs.allows_unclean(found.topic);
        let is_repetition_due = election.repeats_at.is_some_and(|at| at <= now);
        if is_forbidden_unclean
            || is_repetition_due
            || partition.leader_epoch() != election.leader_epoch
        {
            return DeferredElectionValidity::MustStartOver;
        }

        // While the replica that Kafka would elect is offline, the election has no deadline; its
        // timeout starts when that replica is online. An ElectLeaders request cannot wait without a
        // deadline.
        if !self
            .rules
            .image
            .has_online_replica(partition, election.choice.broker)
        {
            election.deadline = Instant::NEVER;
            return if self.base_wait_ms > 0 && !election.is_requested {
                DeferredElectionValidity::Valid
            } else {
                DeferredElectionValidity::MustStartOver
            };
        }

        // If the operator raises `kraftd.election.compare.ms`, for example to restart a broker, the
        // new timeout counts from now.
        let full_wait_from_now = now.plus_ms(self.base_wait_ms);
        let previous_wait_ms = std::mem::replace(&mut election.base_wait_ms, self.base_wait_ms);
        if previous_wait_ms < self.base_wait_ms && !election.is_requested {
            election.deadline = full_wait_from_now;
        }

        // Lowering `kraftd.election.compare.ms` also shortens the wait of this election.
        election.deadline = election.deadline.min(full_wait_from_now);
        DeferredElectionValidity::Valid
    }

    /// The replicas among which `election` chooses, with what each has answered about its log.
    /// `None` if the replica that Kafka would elect is no longer in the partition, or its broker is
    /// unregistered.
    pub(super) fn candidates<'e>(
        &self,
        history: &BrokerHistory,
        access: &BrokerLogQueries,
        found: FoundPartition<'_>,
        election: &'e WaitingElection,
    ) -> Option<ElectionCandidates<'e>> {
        let view = self.view;
        let now = view.now.instant;
        let partition = found.state;
        let is_denied = election
            .denied_at
            .is_some_and(|at| now.since(at) < ACL_DENIAL_BACKOFF_MS);
        let awaits_all_replicas = self.waits_for_all_replicas || election.is_on_hold();
        let deadlines = ReplicaAnswerDeadlines {
            view,
            access,
            found,
            election,
            base_wait_ms: self.base_wait_ms,
            allows_unclean: self.election_configs.allows_unclean(found.topic),
            follows_unclean_shutdown: history.may_have_crashed(election.choice),
        };

        let replicas = partition.replicas().iter().filter_map(|&id| {
            let broker = view.image.broker(NodeId(id))?;
            let is_online = self.rules.image.has_online_replica(partition, id);
            let can_lead = broker.is_active()
                && (is_online || self.refused_new_directory(found, id).is_some());
            let has_time_left = if awaits_all_replicas {
                now < election.deadline
            } else {
                deadlines.is_awaited(broker, can_lead)
            };
            let has_time_left = has_time_left
                || (can_lead && deadlines.has_time_after_pauses(broker, awaits_all_replicas));
            Some(CandidateReplica {
                broker: id,
                can_lead,
                is_awaited: has_time_left && !is_denied && history.can_query(view.settings, broker),
                log: election.answer_of(broker),
            })
        });

        let mut rivals = Vec::from_iter(replicas);
        let choice_index = rivals
            .iter()
            .position(|replica| replica.broker == election.choice.broker)?;
        let choice = rivals.remove(choice_index);
        rivals.sort_by_key(|replica| self.rules.rank(replica.broker));
        for rival in rivals.iter_mut().filter(|rival| self.is_held(rival.broker)) {
            rival.can_lead = false;
            rival.is_awaited = false;
        }

        Some(ElectionCandidates {
            is_choice_held: self.is_held(choice.broker),
            choice,
            rivals,
            is_denied,
        })
    }

    pub(super) fn verdict(
        election: &WaitingElection,
        candidates: &ElectionCandidates<'_>,
    ) -> ComparisonVerdict {
        let verdict = if election.is_on_hold() {
            candidates.verdict_with_replaced_disk()
        } else {
            candidates.verdict(election.choice.basis)
        };

        match verdict {
            ComparisonVerdict::ElectKafkaChoice | ComparisonVerdict::StartOver
                if candidates.is_choice_held =>
            {
                ComparisonVerdict::Repeat
            }
            verdict => verdict,
        }
    }

    /// The record that elects `leader`: a clean election if Kafka could elect this replica cleanly,
    /// and else an unclean one. If the replica was kept offline for a replaced disk, the record
    /// also assigns its new directory.
    pub(super) fn election_record(
        &self,
        found: FoundPartition<'a>,
        leader: i32,
    ) -> Option<VersionedRecord> {
        let is_leader = |id| id == leader;
        let min_isr = self.election_configs.of_topic(found.topic).min_isr;

        // The comparison has already judged the claim of a held broker.
        let rules = ElectionRules {
            held_brokers: HeldBrokers::default(),
            ..self.rules
        };
        let mut change = PartitionChangeBuilder::new(rules, found, min_isr)
            .may_lead(&is_leader)
            .election(Election::Unclean);
        if let Some(directory) = self.refused_new_directory(found, leader) {
            change = change.directory(leader, directory);
        }
        change.record_without_comparison()
    }

    /// The reason for which Kafka could elect broker `id`, if that broker ran and no other did.
    pub(super) fn claim_of(&self, found: FoundPartition<'a>, id: i32) -> Option<ElectionBasis> {
        let is_only_candidate = |broker| broker == id;
        let election = self.restarted_election(found).may_lead(&is_only_candidate);
        election.leader_choice().map(|choice| choice.basis)
    }

    /// The change that runs the partition's election from the start. Kafka may choose another
    /// replica now, and that election may wait for a comparison in turn.
    pub(super) fn restarted_election(
        &self,
        found: FoundPartition<'a>,
    ) -> PartitionChangeBuilder<'a> {
        let config = self.election_configs.of_topic(found.topic);
        PartitionChangeBuilder::new(self.rules, found, config.min_isr).election(config.election)
    }
}
