//! Tracks contacts with the leader and the progress of commits, to show that the quorum works and
//! that this node takes part. This is only reported; no decision depends on it.

use super::counters::Counters;
use super::{Election, Status};
use crate::node::metadata::Metadata;
use crate::node::snapshots::snapshot_state::Snapshots;
use crate::raft::{self, Raft};
use crate::types::silence::LEADER_LOST_MS;
use crate::types::{Epoch, Instant, NodeId, Now, Offset};

/// When this node was in contact with its most recent leader. A node that leads counts as being in
/// contact with itself.
#[derive(Clone, Copy)]
struct LeaderContact {
    epoch: Epoch,
    /// The first contact with this leader.
    first_at: Instant,
    /// The latest contact with this leader.
    last_at: Instant,
}

/// The last time that this node saw the quorum able to commit, with the epoch and the high
/// watermark at that time.
#[derive(Clone, Copy)]
struct CommitProgress {
    epoch: Epoch,
    at: Instant,
    committed: Offset,
}

/// How old the published metadata is.
#[derive(Clone, Copy, Default)]
struct MetadataFreshness {
    /// The published metadata has all records that this node knew to be committed at this time.
    complete_at: Instant,
    /// The next high watermark for the metadata to reach, and when this node learned of it.
    awaited_high_watermark: (Offset, Instant),
}

/// What this node has seen of the leader and of commits, for its status.
#[derive(Default)]
pub(in crate::node) struct Vitals {
    leader_contact: Option<LeaderContact>,
    last_election: Option<Election>,
    progress: Option<CommitProgress>,
    freshness: MetadataFreshness,
    /// Whether this process has received a Vote or BeginQuorumEpoch request.
    has_election_request: bool,
}

impl Vitals {
    /// Updates the progress of commits and the age of the metadata. Then adds both to `status`,
    /// with the leader and the last election.
    pub(in crate::node) fn update_and_fill_status(
        &mut self,
        raft: &Raft,
        metadata: &Metadata,
        snapshots: &Snapshots,
        now: Now,
        status: &mut Status,
    ) {
        let leader = self.responding_leader(raft, snapshots, now);
        // Without a responding leader, this node cannot tell whether the quorum has newer records,
        // so the old values stay.
        if leader.is_some() {
            self.progress = self.new_progress(raft, metadata, now).or(self.progress);
            self.update_freshness(raft, metadata, now);
        }

        // With a responding leader, `leader_since` is the first contact with it. Without one, it is
        // the last contact with the previous leader.
        let leader_since = |contact: LeaderContact| {
            now.wall_at(if leader.is_some() {
                contact.first_at
            } else {
                contact.last_at
            })
        };
        status.leader = leader;
        status.leader_since = self.leader_contact.map(leader_since).unwrap_or_default();
        status.last_election = self.last_election;
        status.last_progress = self
            .progress
            .map(|progress| (progress.epoch, now.wall_at(progress.at)));
        status.metadata_age_ms = now.instant.since(self.freshness.complete_at);
        status.has_election_request = self.has_election_request;
    }

    pub(in crate::node) const fn note_request(&mut self, request: &raft::Request) {
        self.has_election_request |= matches!(
            request,
            raft::Request::Vote(_) | raft::Request::BeginQuorumEpoch(_)
        );
    }

    /// The leader, if it is this node or has recently responded to this node. While this node loads
    /// the leader's snapshot, an older response counts too.
    pub(in crate::node) fn responding_leader(
        &self,
        raft: &Raft,
        snapshots: &Snapshots,
        now: Now,
    ) -> Option<NodeId> {
        let is_responding = self.leader_contact.is_some_and(|contact| {
            let is_recent = now.instant.since(contact.last_at) < LEADER_LOST_MS;
            contact.epoch == raft.epoch() && (is_recent || snapshots.is_loading())
        });
        raft.leader().filter(|id| {
            raft.is_leader()
                || (is_responding && !raft.is_halted_by_conflict() && *id != raft.key().id)
        })
    }

    /// Returns evidence that the quorum can commit right now, if there is any. The leader must have
    /// committed a record of its own epoch, and either the high watermark has advanced or no record
    /// is uncommitted. So an idle quorum needs no writes to show progress.
    fn new_progress(&self, raft: &Raft, metadata: &Metadata, now: Now) -> Option<CommitProgress> {
        let epoch = raft.epoch();
        let committed = raft.high_watermark()?;
        let has_advanced = self
            .progress
            .is_none_or(|progress| progress.committed < committed);
        let is_idle = committed
            >= raft
                .log_end()
                .max(metadata.reported_high_watermark().unwrap_or_default());

        // A follower's evidence is only as recent as the leader's last response.
        let at = if raft.is_leader() {
            now.instant
        } else {
            self.leader_contact?.last_at
        };

        let has_committed_in_epoch = raft.epoch_of(committed.prev()) == epoch;
        (has_committed_in_epoch && (has_advanced || is_idle)).then_some(CommitProgress {
            epoch,
            at,
            committed,
        })
    }

    /// Updates the time at which the published metadata was last complete.
    fn update_freshness(&mut self, raft: &Raft, metadata: &Metadata, now: Now) {
        let (awaited_offset, learned_at) = self.freshness.awaited_high_watermark;
        let high_watermark = raft
            .high_watermark()
            .max(metadata.reported_high_watermark());
        let high_watermark = high_watermark.unwrap_or_default();

        // Under constant writes, the metadata may never reach the newest high watermark. If it has
        // reached an earlier one, it is complete as of the time when this node learned of that one.
        if metadata.published().end >= high_watermark {
            self.freshness.complete_at = now.instant;
        } else if metadata.published().end >= awaited_offset {
            self.freshness.complete_at = learned_at;
        } else {
            return;
        }
        self.freshness.awaited_high_watermark = (high_watermark, now.instant);
    }

    /// Records a contact with the leader: this node leads, or the leader has sent a valid response.
    /// The first contact in a new epoch ends an election.
    pub(in crate::node) fn record_leader_contact(
        &mut self,
        raft: &Raft,
        counters: &mut Counters,
        now: Now,
    ) {
        let Some(leader) = raft.leader() else {
            return;
        };
        let epoch = raft.epoch();

        match &mut self.leader_contact {
            Some(contact) if contact.epoch == epoch => {
                contact.last_at = now.instant;
                return;
            }
            Some(contact) => {
                let duration_ms = now.instant.since(contact.last_at);
                counters.election_ms.add(duration_ms);
                self.last_election = Some(Election {
                    epoch,
                    leader,
                    ended_at: now.wall,
                    duration_ms,
                });
            }
            None => {}
        }

        counters.seen_leader_count += 1;
        self.leader_contact = Some(LeaderContact {
            epoch,
            first_at: now.instant,
            last_at: now.instant,
        });
    }
}
