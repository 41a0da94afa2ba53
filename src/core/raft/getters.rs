//! Read access to the state of the standard protocol.

use bytes::Bytes;

use super::check::CheckedState;
use super::follower::state::DownloadProgress;
use super::leader::state::Leader;
use super::machine::Raft;
use super::messages::{Endpoint, FetchResponse, Response, VoterNode};
use super::output::Peer;
use super::role_name::RoleName;
use super::roles::Role;
use super::voters::update::check_upgrade;
use crate::types::{Epoch, Instant, NodeId, Offset, OffsetAndEpoch, ReplicaKey};

impl Raft {
    /// This node's role, as metrics and logs show it.
    pub fn role_name(&self) -> RoleName {
        self.state().role_name()
    }

    /// The id of this node and of its metadata log directory.
    pub fn key(&self) -> ReplicaKey {
        self.config.node
    }

    /// The candidate that got this node's vote in this epoch. `None` on the leader, which does not
    /// keep its vote for itself.
    pub fn voted(&self) -> Option<ReplicaKey> {
        self.state().voted()
    }

    /// Whether the record of the newest voter set is at or above a known high watermark.
    pub fn has_uncommitted_voter_change(&self) -> bool {
        self.state().has_uncommitted_voter_change()
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The leader of the current epoch, if this node knows it. A resigned leader returns itself.
    pub fn leader(&self) -> Option<NodeId> {
        self.state().leader()
    }

    pub fn is_voter(&self) -> bool {
        self.state().is_voter()
    }

    pub fn is_leader(&self) -> bool {
        self.state().is_leader()
    }

    /// The current epoch, if this node leads it and all records of earlier epochs are committed.
    /// Only then may the state machine propose records.
    pub fn active_epoch(&self) -> Option<Epoch> {
        let leader = self.leadership()?;
        leader.has_committed_in_epoch().then_some(self.epoch)
    }

    /// Whether this node leads, and commits follow each other closely.
    pub fn has_stream_of_writes(&self, now: Instant) -> bool {
        let leader = self.leadership();
        leader.is_some_and(|leader| leader.write_stream_end(&self.extensions, now).is_some())
    }

    /// All records below this offset are committed. `None` after a start, until this node learns of
    /// a commit.
    pub fn high_watermark(&self) -> Option<Offset> {
        self.log.high_watermark()
    }

    /// The end of the records that `replica` has, and knows to be committed, according to its last
    /// fetch from this leader.
    pub fn received_commit(&self, replica: NodeId) -> Offset {
        self.leadership().map_or(Offset::ZERO, |leader| {
            leader.known_commits.received_end(replica)
        })
    }

    pub fn log_start(&self) -> Offset {
        self.log.start()
    }

    /// The offset after the last record, including the records that are not durable yet.
    pub fn log_end(&self) -> Offset {
        self.log.end()
    }

    /// The epoch of the record at `offset`, or that of the newest snapshot if the log starts later.
    pub fn epoch_of(&self, offset: Offset) -> Epoch {
        self.log.epoch_of(offset)
    }

    /// The id of the newest snapshot. The bootstrap snapshot does not count.
    pub fn newest_snapshot(&self) -> Option<OffsetAndEpoch> {
        self.log.newest_snapshot()
    }

    /// The newest voter set in the log, committed or not.
    pub fn voters(&self) -> &[VoterNode] {
        self.voters.nodes()
    }

    /// The node ids of the newest voter set.
    pub fn voter_ids(&self) -> Vec<NodeId> {
        self.voters.ids()
    }

    /// The newest finalized kraft.version in the log, committed or not.
    pub fn kraft_version(&self) -> u16 {
        self.voters.kraft_version()
    }

    /// The voter set according to the records below `end`. `end` must not be below the snapshot
    /// that this node started with.
    pub fn voters_at(&self, end: Offset) -> &[VoterNode] {
        self.voters.nodes_at(end)
    }

    /// The finalized kraft.version according to the records below `end`.
    pub fn kraft_version_at(&self, end: Offset) -> u16 {
        self.voters.kraft_version_at(end)
    }

    /// Whether this leader can finalize kraft.version `level` now.
    ///
    /// # Errors
    /// Kafka's message for the client.
    pub fn check_kraft_version(&self, level: u16) -> Result<(), String> {
        let voters = self.leadership().map_or_else(Vec::new, |leader| {
            let changes = &leader.voter_changes;
            changes.updated_voters(&self.voters, &self.config)
        });
        check_upgrade(self.kraft_version(), level, &voters)
    }

    /// Selects from the `endpoints` of node `id` the address that this node connects to.
    pub fn peer_at(&self, id: NodeId, endpoints: &[Endpoint]) -> Option<Peer> {
        self.voters.peer_at(&self.config, id, endpoints)
    }

    /// The state of the snapshot download from the current leader, if there is one.
    pub fn download_progress(&self) -> Option<DownloadProgress> {
        self.fetching.download_progress(self.leader()?)
    }

    /// Whether the driver should load this snapshot, which it has fetched from another node.
    pub fn accepts_snapshot(&self, id: OffsetAndEpoch) -> bool {
        !self.is_leader() && self.log.accepts_snapshot(id)
    }

    /// Whether the snapshot would replace the log, because the log ends before it.
    pub fn log_ends_before(&self, id: OffsetAndEpoch) -> bool {
        self.log.ends_before(id)
    }

    /// Completes the response of [`super::Output::ServeFetch`] with the records that the driver has
    /// read from offset `from` on. Without records, the replica fetches again.
    pub fn fetch_with(
        &self,
        mut response: FetchResponse,
        from: Offset,
        records: Bytes,
    ) -> Response {
        // Retention has deleted the records since the fetch arrived.
        if records.is_empty() && from < self.log_start() {
            response.log_start = self.log_start();
            response.snapshot = self.newest_snapshot();
        }

        response.records = records;
        Response::Fetch(response)
    }

    /// The end of the records that are on this node's disk, exclusive.
    pub fn durable_end(&self) -> Offset {
        self.log.durable_end()
    }

    /// The processes whose fetches this leader counts as those of voters. There are none unless
    /// this node leads.
    pub fn confirmed_voters(&self) -> impl Iterator<Item = ReplicaKey> {
        let voters = self.voters().iter();
        voters.filter_map(|voter| self.leadership()?.confirmed_key(voter.key))
    }

    /// The address of the leader, if this node is a follower and knows that address.
    pub fn leader_peer(&self) -> Option<Peer> {
        self.state().leader_peer()
    }

    /// The state of the leader role; `None` unless this node leads.
    pub(super) fn leadership(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    /// The values that the invariants in `check.rs` are about.
    pub(super) fn checked_state(&self) -> CheckedState {
        let epoch_start = self.leadership().and_then(Leader::epoch_start);
        CheckedState {
            epoch: self.epoch,
            start: self.log.start(),
            snapshot: self.log.snapshot_end(),
            high_watermark: self.log.high_watermark(),
            durable_end: self.log.durable_end(),
            end: self.log.end(),
            leads_as_only_voter: self.is_leader() && self.state().is_only_voter(),
            led_epoch: epoch_start.map(|start| (self.epoch, start)),
        }
    }
}
