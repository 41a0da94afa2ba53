//! Ends the wait of a deferred election before a change that would erase its claim.
//!
//! The *claim* is the reason for which Kafka would elect a replica: it is in the ISR or the ELR, it
//! has led last, or the topic allows unclean elections. The Java controller elects at once, so no
//! later change can take that leader away. A deferred election exists only in memory, and the next
//! active controller derives it again from the claim. Without the claim, the partition would stay
//! offline under kraftd and under a Java successor.
//!
//! | during the wait | the claim | the wait |
//! |---|---|---|
//! | `min.insync.replicas` changes, with ELR | is erased by the ClearElrRecord | ends before it |
//! | ELR is disabled | no longer counts | ends before it |
//! | ELR is enabled | would not survive the next crash of its broker | ends before it |
//! | unclean elections are forbidden | is gone, if the election was unclean | ends before it |
//! | a reassignment rewrites the ISR, or removes the replica | is lost | ends before it |
//! | any other reassignment | stays | continues, or starts again |
//! | the broker of Kafka's choice is unregistered | is erased | ends before it |
//! | the broker of a rival is unregistered | stays | continues without that broker |
//! | the broker of Kafka's choice stops or fails | follows Kafka's rules | ends by itself |
//! | the topic is deleted | is not needed | is forgotten |
//! | the controller fails over | stays | starts again |
//!
//! The choice of a requested unclean election has no claim in the metadata. If the last leader
//! returns during that wait, the table applies to the claim of that leader.
//!
//! An election that ends early uses the answers that it has: it elects the best replica with a
//! proof, or else Kafka's choice. An election on hold is never ended here, because Kafka's choice
//! may then be an empty disk. Nor is one that waits for a held broker, which could not lead.

use std::collections::BTreeSet;

use super::comparator::LogComparator;
use super::waiting_election::PendingClaim;
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::partitions::leaders::PARTITION_CHECKS_PER_STEP_MAX;
use crate::controller::protections::{DecisionDraft, Protections};
use crate::controller::{RECORDS_PER_OPERATION_MAX, View, levels};
use crate::image::{FoundPartition, Image, ScanPosition, TopicRef, configs};
use crate::keys::COMPARE_MS;
use crate::records::{Record, VersionedRecord};
use crate::types::features::ELR_VERSION;
use crate::types::{ApiError, ErrorCode, NodeId};

/// The record of the comparison, and the change of the leader.
const RECORDS_PER_ELECTION: usize = 2;

impl Protections {
    /// The claim of the election that waits for `partition`, unless that election is on hold.
    pub(in crate::controller) fn pending_claim<'a>(
        &self,
        view: &View<'a>,
        partition: FoundPartition<'a>,
    ) -> Option<PendingClaim<'a>> {
        if partition.state.leader() >= 0 {
            return None;
        }
        let comparator = LogComparator::new(view, &self.directory_assignments);
        let choice = self.comparisons.deferred_choice(&comparator, partition)?;
        Some(PendingClaim { partition, choice })
    }

    /// The claims that the changes of configs and features in `records` would erase.
    pub(in crate::controller) fn claims_erased_by<'a>(
        &self,
        view: &View<'a>,
        records: &[VersionedRecord],
    ) -> Vec<PendingClaim<'a>> {
        if view.image.leaderless_count() == 0 {
            return Vec::new();
        }

        let before = LogComparator::new(view, &self.directory_assignments);
        let mut claims = Vec::new();
        for partition in leaderless_partitions_affected_by(view.image, records) {
            if let Some(choice) = self.comparisons.deferred_choice(&before, partition) {
                claims.push(PendingClaim { partition, choice });
            }
        }
        if claims.is_empty() {
            return claims;
        }

        // Enabling ELR erases nothing yet. But an offline partition then has no last known leader,
        // so under a Java successor, another crash of Kafka's choice would leave it no claim.
        let image_after = view.image_after(records);
        if levels::elr_enabled(&image_after) != levels::elr_enabled(view.image) {
            return claims;
        }

        let view_after = View {
            image: &image_after,
            ..*view
        };
        let after = LogComparator::new(&view_after, &self.directory_assignments);
        claims.retain(|PendingClaim { partition, choice }| {
            let changed = image_after.find(partition.key());
            let claim_after = changed.and_then(|changed| after.claim_of(changed, choice.broker));
            claim_after != before.claim_of(*partition, choice.broker)
        });
        claims
    }

    /// Ends the waits of `claims`, and returns the records of their elections. The caller writes
    /// them in one batch with up to `other_records` records of its own, which must follow them.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the records do not fit into one batch. All waits then continue.
    pub(in crate::controller) fn end_waits(
        &mut self,
        view: &View<'_>,
        claims: &[PendingClaim<'_>],
        other_records: usize,
    ) -> Result<Vec<VersionedRecord>, ApiError> {
        if claims.is_empty() {
            return Ok(Vec::new());
        }
        if RECORDS_PER_ELECTION * claims.len() + other_records > RECORDS_PER_OPERATION_MAX {
            return Err(too_many_elections_error(claims.len()));
        }

        let comparator = LogComparator::new(view, &self.directory_assignments);
        let mut draft = DecisionDraft::default();
        for claim in claims {
            self.comparisons
                .end_wait(&comparator, *claim, None, &mut draft);
        }
        Ok(draft.records)
    }

    /// Whether broker `id` has the claim in an election that waits.
    pub(in crate::controller) fn has_pending_claims(&self, view: &View<'_>, id: NodeId) -> bool {
        let comparator = LogComparator::new(view, &self.directory_assignments);
        let mut leaderless = view
            .image
            .leaderless_partitions_on_from(id, ScanPosition::default());
        leaderless.any(|(_, partition)| {
            let choice = self.comparisons.deferred_choice(&comparator, partition);
            choice.is_some_and(|choice| choice.broker == id.0)
        })
    }

    /// Ends the waits in which broker `id` has the claim, one slice per call. Returns the
    /// position to continue from, or `None` after the last partition.
    pub(in crate::controller) fn end_waits_of_broker(
        &mut self,
        view: &View<'_>,
        id: NodeId,
        from: ScanPosition,
        draft: &mut DecisionDraft<'_>,
    ) -> Option<ScanPosition> {
        let comparator = LogComparator::new(view, &self.directory_assignments);
        let leaderless = view.image.leaderless_partitions_on_from(id, from);

        for (checked, (position, partition)) in leaderless.enumerate() {
            if draft.len() >= view.settings.changes_per_step
                || checked >= PARTITION_CHECKS_PER_STEP_MAX
            {
                return Some(position);
            }
            if let Some(choice) = self.comparisons.deferred_choice(&comparator, partition)
                && choice.broker == id.0
            {
                let claim = PendingClaim { partition, choice };
                self.comparisons
                    .end_wait(&comparator, claim, Some(id), draft);
            }
        }
        None
    }
}

/// The partitions without a leader in which one of `records` can change a claim.
fn leaderless_partitions_affected_by<'a>(
    image: &'a Image,
    records: &[VersionedRecord],
) -> Vec<FoundPartition<'a>> {
    let mut topics = BTreeSet::new();
    let mut affects_all_topics = false;
    for written in records {
        match &written.record {
            Record::ClearElr(clear) if clear.topic_name.is_empty() => affects_all_topics = true,
            Record::ClearElr(clear) => {
                topics.insert(clear.topic_name.as_str());
            }
            Record::Config(config) if config.name == UNCLEAN_ELECTION_CONFIG => {
                if config.resource_type == configs::TOPIC {
                    topics.insert(config.resource_name.as_str());
                } else {
                    affects_all_topics = true;
                }
            }
            Record::FeatureLevel(feature) if feature.name == ELR_VERSION => {
                affects_all_topics = true;
            }
            _ => {}
        }
    }
    if affects_all_topics {
        return image.partitions_without_leader().collect();
    }

    let topics = topics.iter().filter_map(|name| image.topic_by_name(name));
    topics
        .flat_map(TopicRef::found_partitions)
        .filter(|found| found.state.leader() < 0)
        .collect()
}

fn too_many_elections_error(count: usize) -> ApiError {
    let message = format!(
        "The elections of {count} partitions wait for a comparison of their replicas. They must \
         take place before this change, and are too many for one batch. Repeat the request when \
         the partitions have leaders. {COMPARE_MS}=0 ends the wait, and can lose messages."
    );
    ApiError::new(ErrorCode::PolicyViolation, message)
}
