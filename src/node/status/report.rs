//! Collects the [`Status`] of a node.

use std::collections::BTreeMap;

use super::{Election, Replica, Status};
use crate::node::core::Node;
use crate::node::state::{LeaderContact, Leading, Progress};
use crate::raft::VoterNode;
use crate::types::silence::LEADER_LOST_MS;
use crate::types::{BrokerNote, NodeId, Now, Offset};

impl Node {
    /// The status, without the connections and the start of the process, which the shell adds. Its
    /// cost depends only on the number of nodes.
    pub fn status(&mut self, now: Now) -> Status {
        self.counters.advance(now.instant);
        self.progress = self.new_progress(now).or(self.progress);
        self.update_freshness(now);
        let (raft, contact) = (&self.raft, self.leader_contact);
        let leader = self.responding_leader(now);
        let since = contact.map(|it| now.wall_at(leader.map_or(it.last, |_| it.since)));
        let snapshots = self.snapshots.stored.snapshots.iter();
        let incomplete = self.committed.incomplete().cloned();
        let mut counters = self.counters.clone();
        counters.metadata_errors += incomplete.as_ref().map_or(0, |it| it.skipped);
        let mut status = Status {
            at: now.wall,
            node_id: raft.key().id,
            directory_id: raft.key().directory,
            cluster_id: self.settings.cluster_id.clone(),
            only_observes: self.only_observes(),
            role: raft.role_name(),
            is_active: self.published.active,
            is_stopping: self.stopping,
            is_current: self.published.is_current,
            epoch: raft.epoch(),
            vote: raft.voted(),
            leader,
            leader_since: since.unwrap_or_default(),
            last_election: self.last_election,
            last_progress: self.progress.map(|it| (it.epoch, now.wall_at(it.at))),
            metadata_age_ms: now.instant.since(self.freshness.complete_at),
            was_called: self.was_called,
            kraft_version: raft.kraft_version(),
            ignores_static_voters: raft.kraft_version() > 0
                && !self.settings.static_voters.is_empty(),
            has_uncommitted_voter_change: raft.has_uncommitted_voter_change(),
            voters: raft
                .reported_voters()
                .iter()
                .map(|it| self.voter(it))
                .collect(),
            log_start: raft.log_start(),
            log_end: raft.log_end(),
            log_end_epoch: raft.epoch_of(raft.log_end().prev()),
            log_bytes: self.snapshots.stored.log_bytes,
            high_watermark: raft.high_watermark().max(self.reported),
            snapshots: snapshots
                .filter(|it| it.id.offset > Offset::ZERO)
                .copied()
                .collect(),
            snapshot_written: (self.snapshots.last_written)
                .map(|(at, bytes)| (now.wall_at(at), bytes)),
            download: raft.download_progress(),
            disk_overdue_ms: raft.disk_overdue_ms(now.instant),
            heartbeat_ages_ms: self.heartbeat_ages(now),
            notes: self.notes(now),
            session_timeout_ms: self.settings.session_timeout_ms,
            incomplete,
            loss: raft.loss(),
            proven_loss: raft.proven_loss(),
            split: raft.split().filter(|_| raft.is_frozen()),
            topics: self.topics_of_split(),
            counters,
            ..Status::default()
        };
        if let Some((voters, observers)) = raft.replicas(now) {
            status.add_progress(&voters, &observers);
            status.leader_disk_overdue_ms = status.disk_overdue_ms;
        }
        status
    }

    /// This node, or a leader that responds to it.
    pub fn responding_leader(&self, now: Now) -> Option<NodeId> {
        let raft = &self.raft;
        let responds = self.leader_contact.is_some_and(|contact| {
            let is_recent = now.instant.since(contact.last) < LEADER_LOST_MS;
            contact.epoch == raft.epoch() && (is_recent || self.snapshots.is_loading)
        });
        raft.leader().filter(|id| {
            raft.is_leader() || (responds && !raft.is_frozen() && *id != raft.key().id)
        })
    }

    /// The quorum makes progress if its leader has committed a record of its own epoch, and either
    /// the commit offset has advanced or no record waits. So an idle quorum needs no writes.
    fn new_progress(&self, now: Now) -> Option<Progress> {
        let raft = &self.raft;
        self.responding_leader(now)?;
        let (epoch, committed) = (raft.epoch(), raft.high_watermark()?);
        let has_advanced = self.progress.is_none_or(|it| it.committed < committed);
        let is_idle = committed >= raft.log_end().max(self.reported.unwrap_or_default());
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

    /// Without a leader, this node does not know the end of the log.
    fn update_freshness(&mut self, now: Now) {
        let (awaited, learned_at) = self.freshness.awaited;
        if self.responding_leader(now).is_none() {
            return;
        }
        let known = self.raft.high_watermark().max(self.reported);
        let known = known.unwrap_or_default();
        if self.published.end >= known {
            self.freshness.complete_at = now.instant;
        } else if self.published.end >= awaited {
            self.freshness.complete_at = learned_at;
        } else {
            return;
        }
        self.freshness.awaited = (known, now.instant);
    }

    /// Counts the time that the shell measured for a step.
    pub fn add_busy_time(&mut self, microseconds: u64) {
        self.counters.busy_us.add(microseconds);
    }

    fn voter(&self, voter: &VoterNode) -> Replica {
        let peer = self.raft.peer_at(voter.key.id, &voter.endpoints);
        Replica {
            id: voter.key.id,
            directory_id: voter.key.directory,
            address: peer.map(|peer| Replica::address(&peer.host, peer.port)),
            log_end: voter
                .key
                .names(self.raft.key())
                .then(|| self.raft.log_end()),
            ..Replica::default()
        }
    }

    pub(in crate::node) fn notes(&self, now: Now) -> Vec<BrokerNote> {
        match &self.leading {
            Leading::Active { soft, .. } => soft.notes(&self.view(now, &[])),
            _ => Vec::new(),
        }
    }

    /// After a start, only the check of the log has replayed the records after the snapshot.
    pub(in crate::node) fn topics_of_split(&self) -> Option<usize> {
        let checked = self.checked.as_ref().map(|it| &it.state);
        let newest = checked
            .filter(|it| it.end() > self.committed.end())
            .unwrap_or(&self.committed);
        self.raft.split().map(|_| newest.image().topic_count())
    }

    fn heartbeat_ages(&self, now: Now) -> BTreeMap<NodeId, u64> {
        let Leading::Active { soft, .. } = &self.leading else {
            return BTreeMap::new();
        };
        let brokers = self.working.image().brokers().iter();
        let ages = brokers.filter_map(|(id, broker)| {
            let last = soft.brokers.last_contact(*id, broker.epoch)?;
            Some((*id, now.instant.since(last)))
        });
        ages.collect()
    }

    /// This node leads, or the leader has sent a valid response.
    pub(in crate::node) fn leader_seen(&mut self, now: Now) {
        let (Some(leader), epoch) = (self.raft.leader(), self.raft.epoch()) else {
            return;
        };
        match &mut self.leader_contact {
            Some(contact) if contact.epoch == epoch => return contact.last = now.instant,
            Some(contact) => {
                let duration_ms = now.instant.since(contact.last);
                self.counters.election_ms.add(duration_ms);
                self.last_election = Some(Election {
                    epoch,
                    leader,
                    ended: now.wall,
                    duration_ms,
                });
            }
            None => {}
        }
        self.counters.new_leaders += 1;
        self.leader_contact = Some(LeaderContact {
            epoch,
            since: now.instant,
            last: now.instant,
        });
    }
}
