//! Counts the elections of partition leaders from outside of the ISR, and logs the unclean ones.
//! Every node does so when it publishes the committed record, whichever controller decided the
//! election.

use std::collections::VecDeque;

use super::status::counters::Counters;
use crate::image::Image;
use crate::records::Record;
use crate::records::rescue::Rescue;
use crate::types::{Offset, OneLine, PartitionId};

/// A partition leader election whose record has been replayed, but not published yet.
pub(super) struct ReplayedElection {
    offset: Offset,
    kind: ElectionKind,
}

enum ElectionKind {
    /// The leader comes from the eligible leader replicas (KIP-966).
    FromElr,
    /// An unclean election, with the partition and its new leader as text for the log.
    Unclean(String),
    /// A marker record, which announces that the next record elects a different replica than Kafka
    /// would elect. `is_unclean` tells whether Kafka's election would have been unclean.
    Rescue { is_unclean: bool },
}

impl ReplayedElection {
    /// The election that `record` makes or announces, if any. `image` is the state before the
    /// record.
    pub(super) fn from_record(record: &Record, offset: Offset, image: &Image) -> Option<Self> {
        let Record::PartitionChange(change) = record else {
            let is_unclean = Rescue::of(record)?.is_unclean;
            let kind = ElectionKind::Rescue { is_unclean };
            return Some(Self { offset, kind });
        };

        // An unclean election and one from the ELR both make the leader the only member of the ISR.
        let leader = change.leader;
        let partition_index = change.partition_id;
        if change.isr.as_deref() != Some(&[leader]) {
            return None;
        }

        let topic = image.topic_by_id(change.topic_id)?;
        let old_partition = topic.partition(PartitionId(partition_index))?;
        let is_recovering = match change.leader_recovery_state {
            // The record leaves the recovery state unchanged.
            -1 => old_partition.recovering(),
            state => state == 1,
        };

        let kind = if old_partition.is_unclean_election(leader, is_recovering) {
            ElectionKind::Unclean(format!(
                "partition={}-{partition_index} leader={leader}",
                topic.name()
            ))
        } else if old_partition.elr().contains(&leader) {
            ElectionKind::FromElr
        } else {
            return None;
        };
        Some(Self { offset, kind })
    }
}

/// The elections that wait for their commit.
#[derive(Default)]
pub(super) struct PendingElections(VecDeque<ReplayedElection>);

impl PendingElections {
    /// Queues replayed elections until their records are committed.
    ///
    /// When kraftd elects a different replica than Kafka would, the partition change can look like
    /// an unclean election. Such a change is left out if the marker record before it says that
    /// Kafka's election would have been clean.
    pub(super) fn add(&mut self, elections: impl IntoIterator<Item = ReplayedElection>) {
        for election in elections {
            let follows_clean_rescue = self.0.back().is_some_and(|last| {
                matches!(last.kind, ElectionKind::Rescue { is_unclean: false })
                    && last.offset.next() == election.offset
            });
            if !(follows_clean_rescue && matches!(election.kind, ElectionKind::Unclean(_))) {
                self.0.push_back(election);
            }
        }
    }

    /// Forgets the elections at `begin` and later offsets, because their records were rolled back.
    pub(super) fn discard_from(&mut self, begin: Offset) {
        self.0.retain(|election| election.offset < begin);
    }

    /// Removes the elections below the committed offset `end` from the queue. If `counters` is
    /// given, also counts them and logs the unclean ones.
    pub(super) fn commit(&mut self, end: Offset, mut counters: Option<&mut Counters>) {
        while let Some(ReplayedElection { offset, kind }) =
            self.0.pop_front_if(|first| first.offset < end)
        {
            match (&mut counters, kind) {
                (None, _) => {}
                (Some(counters), ElectionKind::FromElr) => counters.elr_elections += 1,
                (Some(counters), ElectionKind::Rescue { .. }) => counters.rescues += 1,
                (Some(counters), ElectionKind::Unclean(description)) => {
                    counters.unclean_elections += 1;
                    tracing::warn!(
                        "Unclean leader election, acknowledged messages may be lost: {} \
                         offset={offset}",
                        OneLine(&description)
                    );
                }
            }
        }
    }
}
