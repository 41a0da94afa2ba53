//! The evidence that the quorum works and that this node takes part. No decision depends on it.

use super::counters::Counters;
use super::{Election, Status};
use crate::node::metadata::Metadata;
use crate::node::snapshots::snapshot_state::Snapshots;
use crate::raft::{self, Raft};
use crate::types::silence::LEADER_LOST_MS;
use crate::types::{Epoch, Instant, NodeId, Now, Offset};

/// The last leader that responded to this node, or this node as the leader.
#[derive(Clone, Copy)]
struct LeaderContact {
    epoch: Epoch,
    since: Instant,
    last: Instant,
}

/// The last evidence that the quorum commits.
#[derive(Clone, Copy)]
struct Progress {
    epoch: Epoch,
    at: Instant,
    committed: Offset,
}

/// How old the published metadata is.
#[derive(Clone, Copy, Default)]
struct Freshness {
    /// The metadata has all records that this node knew of at that time.
    complete_at: Instant,
    /// The next end to reach, and when this node learned of it.
    awaited: (Offset, Instant),
}

#[derive(Default)]
pub(in crate::node) struct Vitals {
    leader_contact: Option<LeaderContact>,
    last_election: Option<Election>,
    progress: Option<Progress>,
    freshness: Freshness,
    /// See [`Status::was_called`].
    was_called: bool,
}

impl Vitals {
    /// Takes a sample of the progress, and adds the vitals to `status`.
    pub(in crate::node) fn sample(
        &mut self,
        raft: &Raft,
        metadata: &Metadata,
        snapshots: &Snapshots,
        now: Now,
        status: &mut Status,
    ) {
        let leader = self.responding_leader(raft, snapshots, now);
        // Without a leader, this node does not know the end of the log.
        if leader.is_some() {
            self.progress = self.new_progress(raft, metadata, now).or(self.progress);
            self.update_freshness(raft, metadata, now);
        }
        let since = |it: LeaderContact| now.wall_at(leader.map_or(it.last, |_| it.since));
        status.leader = leader;
        status.leader_since = self.leader_contact.map(since).unwrap_or_default();
        status.last_election = self.last_election;
        status.last_progress = self.progress.map(|it| (it.epoch, now.wall_at(it.at)));
        status.metadata_age_ms = now.instant.since(self.freshness.complete_at);
        status.was_called = self.was_called;
    }

    pub(in crate::node) const fn note_request(&mut self, request: &raft::Request) {
        self.was_called |= matches!(
            request,
            raft::Request::Vote(_) | raft::Request::BeginQuorumEpoch(_)
        );
    }

    /// This node, or a leader that responds to it.
    pub(in crate::node) fn responding_leader(
        &self,
        raft: &Raft,
        snapshots: &Snapshots,
        now: Now,
    ) -> Option<NodeId> {
        let responds = self.leader_contact.is_some_and(|contact| {
            let is_recent = now.instant.since(contact.last) < LEADER_LOST_MS;
            contact.epoch == raft.epoch() && (is_recent || snapshots.is_loading())
        });
        raft.leader().filter(|id| {
            raft.is_leader() || (responds && !raft.is_halted_by_conflict() && *id != raft.key().id)
        })
    }

    /// The quorum makes progress if its leader has committed a record of its own epoch, and either
    /// the commit offset has advanced or no record waits. So an idle quorum needs no writes.
    fn new_progress(&self, raft: &Raft, metadata: &Metadata, now: Now) -> Option<Progress> {
        let (epoch, committed) = (raft.epoch(), raft.high_watermark()?);
        let has_advanced = self.progress.is_none_or(|it| it.committed < committed);
        let is_idle = committed >= raft.log_end().max(metadata.reported().unwrap_or_default());
        let at = match raft.is_leader() {
            true => now.instant,
            false => self.leader_contact?.last,
        };
        (raft.epoch_of(committed.prev()) == epoch && (has_advanced || is_idle)).then_some(
            Progress {
                epoch,
                at,
                committed,
            },
        )
    }

    fn update_freshness(&mut self, raft: &Raft, metadata: &Metadata, now: Now) {
        let (awaited, learned_at) = self.freshness.awaited;
        let known = raft.high_watermark().max(metadata.reported());
        let known = known.unwrap_or_default();
        if metadata.published().end >= known {
            self.freshness.complete_at = now.instant;
        } else if metadata.published().end >= awaited {
            self.freshness.complete_at = learned_at;
        } else {
            return;
        }
        self.freshness.awaited = (known, now.instant);
    }

    /// This node leads, or the leader has sent a valid response.
    pub(in crate::node) fn leader_seen(&mut self, raft: &Raft, counters: &mut Counters, now: Now) {
        let (Some(leader), epoch) = (raft.leader(), raft.epoch()) else {
            return;
        };
        match &mut self.leader_contact {
            Some(contact) if contact.epoch == epoch => return contact.last = now.instant,
            Some(contact) => {
                let duration_ms = now.instant.since(contact.last);
                counters.election_ms.add(duration_ms);
                self.last_election = Some(Election {
                    epoch,
                    leader,
                    ended: now.wall,
                    duration_ms,
                });
            }
            None => {}
        }
        counters.new_leaders += 1;
        self.leader_contact = Some(LeaderContact {
            epoch,
            since: now.instant,
            last: now.instant,
        });
    }
}
