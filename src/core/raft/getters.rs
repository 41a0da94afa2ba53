//! Read access to the core.

use bytes::Bytes;

use super::check::State;
use super::follower::state::DownloadProgress;
use super::leader::state::Leader;
use super::machine::Raft;
use super::messages::{Endpoint, FetchResponse, ReplicaState, Response, VoterNode};
use super::output::Peer;
use super::role_name::RoleName;
use super::roles::Role;
use super::voters::update::check_upgrade;
use crate::types::{Epoch, Instant, NodeId, Now, Offset, OffsetAndEpoch, ReplicaKey};

impl Raft {
    /// The role in metrics and logs.
    pub fn role_name(&self) -> RoleName {
        match &self.role {
            Role::Follower(_) if self.voters.find(self.config.node).is_none() => RoleName::Observer,
            role => role.name(),
        }
    }

    /// The id of this node and of its directory.
    pub fn key(&self) -> ReplicaKey {
        self.config.node
    }

    /// The candidate that got this node's vote in this epoch. A leader's own vote is not kept.
    pub fn voted(&self) -> Option<ReplicaKey> {
        self.role.voted(self.config.node)
    }

    /// Whether the newest voter set is at or after a known high watermark.
    pub fn has_uncommitted_voter_change(&self) -> bool {
        self.log.high_watermark().is_some() && self.voters.changed_at() >= self.log.high_watermark()
    }

    /// The voters and the observers as in DescribeQuorum; `None` unless this node leads.
    pub fn replicas(&self, now: Now) -> Option<(Vec<ReplicaState>, Vec<ReplicaState>)> {
        let leader = self.leadership()?;
        let own = self.voters.find(self.config.node).map(|node| node.key);
        // A leader whose disk hangs is no voter that the others can rely on.
        let is_caught_up = !self.is_disk_behind(now.instant);
        let own_state = |key| ReplicaState {
            key,
            log_end: self.log.end().0,
            last_fetch: now.wall.0,
            last_caught_up: if is_caught_up { now.wall.0 } else { -1 },
        };
        let nodes = self.voters.nodes().iter();
        let voters = nodes.map(|node| match Some(node.key) == own {
            true => own_state(node.key),
            false => leader.progress().describe_voter(node.key, now),
        });
        let mut observers = leader.progress().describe_observers(now);
        if own.is_none() {
            // It removed itself, and leads until that is committed.
            observers.push(own_state(self.config.node));
        }
        Some((voters.collect(), observers))
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The leader of the epoch, if known. A resigned leader returns itself.
    pub fn leader(&self) -> Option<NodeId> {
        self.role.leader(self.config.node.id)
    }

    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// The epoch, if this node leads it and all records of earlier epochs are committed: only then
    /// may it propose.
    pub fn active_epoch(&self) -> Option<Epoch> {
        self.leadership()?.is_announced().then_some(self.epoch)
    }

    /// Whether this node leads, and commits follow each other closely.
    pub fn has_stream_of_writes(&self, now: Instant) -> bool {
        let leader = self.leadership();
        leader.is_some_and(|leader| leader.stream.end(&self.avoidance, now).is_some())
    }

    /// All records below it are committed.
    pub fn high_watermark(&self) -> Option<Offset> {
        self.log.high_watermark()
    }

    pub fn log_start(&self) -> Offset {
        self.log.start()
    }

    /// Exclusive; includes records that are not durable yet.
    pub fn log_end(&self) -> Offset {
        self.log.end()
    }

    /// Epoch of the record at `offset`; of the newest snapshot if the log starts later.
    pub fn epoch_of(&self, offset: Offset) -> Epoch {
        self.log.epoch_of(offset)
    }

    /// The newest snapshot, without the bootstrap snapshot.
    pub fn newest_snapshot(&self) -> Option<OffsetAndEpoch> {
        self.log.newest_snapshot()
    }

    /// The voters as of the log end.
    pub fn voters(&self) -> &[VoterNode] {
        self.voters.nodes()
    }

    /// The ids of [`Self::voters`].
    pub fn voter_ids(&self) -> Vec<NodeId> {
        self.voters.ids()
    }

    /// The finalized kraft.version as of the log end.
    pub fn kraft_version(&self) -> u16 {
        self.voters.kraft_version()
    }

    /// The voters as of `end`, exclusive, which is not below the snapshot that this node started
    /// with.
    pub fn voters_at(&self, end: Offset) -> &[VoterNode] {
        self.voters.nodes_at(end)
    }

    /// The finalized kraft.version as of `end`; see [`Self::voters_at`].
    pub fn kraft_version_at(&self, end: Offset) -> u16 {
        self.voters.kraft_version_at(end)
    }

    /// Whether this leader can finalize kraft.version `level` now.
    ///
    /// # Errors
    /// A message for the client.
    pub fn check_kraft_version(&self, level: u16) -> Result<(), String> {
        let updated = |it: &Leader| it.change.updated_voters(&self.voters, &self.config);
        let voters = self.leadership().map(updated).unwrap_or_default();
        check_upgrade(self.kraft_version(), level, &voters)
    }

    /// The one of a node's `endpoints` that this node connects to.
    pub fn peer_at(&self, id: NodeId, endpoints: &[Endpoint]) -> Option<Peer> {
        self.voters.peer_at(&self.config, id, endpoints)
    }

    /// `None` unless this node fetches a snapshot from its current leader.
    pub fn download_progress(&self) -> Option<DownloadProgress> {
        self.fetching.download_progress(self.leader()?)
    }

    /// Whether to load a snapshot of another node.
    pub fn accepts_snapshot(&self, id: OffsetAndEpoch) -> bool {
        !self.is_leader() && self.log.accepts_snapshot(id)
    }

    /// Whether the snapshot would replace the log, because the log ends before it.
    pub fn log_ends_before(&self, id: OffsetAndEpoch) -> bool {
        self.log.ends_before(id)
    }

    /// Completes the response of [`super::Output::ServeFetch`] with the records that the driver
    /// read from `from` on. Without records the replica fetches again.
    pub fn fetch_with(
        &self,
        mut response: FetchResponse,
        from: Offset,
        records: Bytes,
    ) -> Response {
        if records.is_empty() && from < self.log_start() {
            // The records were deleted meanwhile.
            response.log_start = self.log_start();
            response.snapshot = self.newest_snapshot();
        }
        response.records = records;
        Response::Fetch(response)
    }

    /// The leader, if this node follows it and knows its endpoint.
    pub fn leader_peer(&self) -> Option<Peer> {
        let Role::Follower(role) = &self.role else {
            return None;
        };
        self.voters.leader_peer(&self.config, role)
    }

    pub(super) fn leadership(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    pub(super) fn state(&self) -> State {
        let epoch_start = self.leadership().and_then(Leader::epoch_start);
        State {
            epoch: self.epoch,
            start: self.log.start(),
            snapshot: self.log.snapshot_end(),
            high_watermark: self.log.high_watermark(),
            durable_end: self.log.durable_end(),
            end: self.log.end(),
            is_only_voter: self.is_leader() && self.voters.is_only(self.config.node),
            led: epoch_start.map(|start| (self.epoch, start)),
        }
    }
}
