//! The leader: what its handlers can change, and how it appends and commits (KIP-595, KIP-853).

mod announce;
mod check_quorum;
mod claims;
mod identity;
mod known_commits;
mod progress;
mod proven_loss;
mod resign;
pub(super) mod serve;
pub(super) mod state;
pub(super) mod stream;
mod waiters;

use bytes::Bytes;

use self::progress::majority_end;
use self::state::Leader;
use super::calls::{CallKind, Calls};
use super::config::RaftConfig;
use super::extensions::Extensions;
use super::held_replicas::HeldReplicas;
use super::log::Log;
use super::messages::{ControlRecord, Endpoint, LeaderHint, PeerRequest, VoterNode};
use super::output::{Output, Peer};
use super::step::Step;
use super::voters::endpoints::format_urls;
use super::voters::{VoterSetSource, Voters};
use crate::types::{Epoch, NodeId, Offset};

/// The parts of a node that the handlers of the leader can read and change. A handler cannot assign
/// a role or an epoch: it can only resign (`resign.rs`).
pub(super) struct LeaderContext<'a> {
    pub(super) state: &'a mut Leader,
    pub(super) log: &'a mut Log,
    pub(super) voters: &'a mut Voters,
    pub(super) calls: &'a mut Calls,
    pub(super) held: &'a mut HeldReplicas,
    pub(super) config: &'a RaftConfig,
    pub(super) extensions: &'a Extensions,
    pub(super) epoch: Epoch,
}

impl LeaderContext<'_> {
    /// Appends the first batch of the epoch, with the LeaderChange record. Its commit also commits
    /// the records of earlier epochs (KIP-595).
    pub(super) fn begin_epoch(&mut self, step: &mut Step) {
        self.state.epoch_start = Some(self.log.end());

        let mut records = vec![ControlRecord::LeaderChange {
            leader: self.config.node.id,
            voters: self.voters.ids(),
            granting: self.state.granting_voters.clone(),
        }];
        if let Some(voters) = self.voter_set_for_first_batch() {
            records.push(ControlRecord::KraftVersion(self.voters.kraft_version()));
            records.push(ControlRecord::Voters(voters));
        }
        self.append_control(records, step);
    }

    /// The voter set that the first batch of the epoch has to contain, if any (KIP-853).
    fn voter_set_for_first_batch(&self) -> Option<Vec<VoterNode>> {
        if self.voters.kraft_version() == 0 {
            return None;
        }

        // Other nodes cannot fetch the bootstrap snapshot, so its voter set must enter the log.
        let mut is_needed = self.voters.source() == VoterSetSource::Bootstrap;

        // The leader sends no UpdateRaftVoter to itself, so it corrects its own entry here. Among
        // several voters, a new address must first prove to work (`voters/addresses.rs`).
        let mut new_entry = self.config.local_voter_entry();
        if let Some(listed) = self.voters.outdated_local_endpoint(self.config)
            && self.voters.nodes().len() > 1
        {
            let advertised = std::mem::replace(&mut new_entry.endpoints[0], listed.clone());
            tracing::warn!(
                "This leader keeps the endpoint {} in the voter set, because no other voter has \
                 reached it at {}; correct advertised.listeners, or restart this node so that the \
                 next leader checks the new endpoint",
                format_urls(std::slice::from_ref(listed)),
                format_urls(&[advertised]),
            );
        }

        let mut voters = self.voters.nodes().to_vec();
        let local_entry = voters
            .iter_mut()
            .find(|voter| voter.key == self.config.node);
        if let Some(entry) = local_entry
            && !self.config.is_entry_current(entry, &new_entry.endpoints)
        {
            *entry = new_entry;
            is_needed = true;
        }
        is_needed.then_some(voters)
    }

    /// Appends batches of the state machine, after which the log ends at `end`. The voters fetch
    /// them while the local disk writes them.
    pub(super) fn append(&mut self, end: Offset, batches: Bytes, step: &mut Step) {
        self.log.append(self.epoch, end, batches, step);
        self.complete_fetches_of_voters(step);
    }

    /// Appends a control batch. A voter set in it takes effect at once, before its commit
    /// (KIP-853).
    pub(super) fn append_control(&mut self, records: Vec<ControlRecord>, step: &mut Step) {
        self.log
            .append_control(self.epoch, step.now.wall, records, self.voters, step);

        if self.voters.take_changed() {
            step.quorum_changed = true;
            self.state
                .on_voters_changed(self.voters, self.config.node, step.now.instant);
        }
    }

    /// Commits the records that are durable on a majority of the voters (KIP-595).
    pub(super) fn advance_high_watermark(&mut self, step: &mut Step) {
        if self.has_resigned() {
            return;
        }
        let Some(end) = majority_end(&self.durable_ends_of_voters()) else {
            return;
        };

        // A record of an earlier epoch can still be overwritten, even if a majority has it. So the
        // majority must have a record of this epoch, which commits the earlier ones with it.
        let is_in_epoch = self.state.epoch_start.is_some_and(|start| end > start);
        let is_higher = Some(end) > self.log.high_watermark();
        if !is_in_epoch || !is_higher {
            return;
        }

        // The other voters were faster than the local disk; see `slow_disk.rs`.
        if end > self.log.durable_end()
            && let Some(appended_at) = self.log.writes().appended_at(end)
        {
            self.state.commit_without_disk_ms = step.now.instant.since(appended_at);
        }

        self.log.commit(end, step);
        if !self.state.has_committed_in_epoch {
            self.state.has_committed_in_epoch = true;
            step.local.push(Output::BecameLeader { epoch: self.epoch });
        }

        self.announce_commit(step);
        self.complete_committed_change(step);
    }

    /// For each voter of the newest voter set, the end of its durable records; `None` for a voter
    /// that has not fetched yet. A leader that has removed itself does not count (KIP-853).
    fn durable_ends_of_voters(&self) -> Vec<Option<Offset>> {
        let local_voter = self.voters.find(self.config.node).map(|voter| voter.key);

        let ends = self.voters.nodes().iter().map(|voter| {
            if Some(voter.key) == local_voter {
                Some(self.log.durable_end())
            } else {
                self.state.progress.voter_end(voter.key)
            }
        });
        ends.collect()
    }

    /// The high watermark, once this leader has committed a record of its epoch.
    pub(super) fn high_watermark_in_epoch(&self) -> Option<Offset> {
        self.state.high_watermark_in_epoch(self.log)
    }

    /// Resigns if a majority has stopped fetching, or if the local disk is too slow. Otherwise
    /// responds to the requests that have waited long enough.
    pub(super) fn handle_timers(&mut self, step: &mut Step) {
        let now = step.now.instant;
        if self.state.check_quorum.must_resign(now) {
            self.resign(step, "a majority of the voters is not fetching");
        } else if self.state.slow_disk_deadline(self.log, self.config) <= now {
            let why = "its disk is much slower than those of the other voters";
            self.resign(step, why);
        } else {
            self.expire_waiting_fetches(step);
            self.expire_pending_change(step);
            self.expire_waiting_updates(step);
            self.record_proven_local_address(step);
        }
    }

    /// This node as the leader for a response, with its endpoint on `listener`.
    pub(super) fn leader_hint(&self, listener: &str) -> LeaderHint {
        self.voters
            .hint_as_leader(self.config, self.epoch, listener)
    }

    /// Selects from the `endpoints` of node `id` the address that this node connects to.
    pub(super) fn peer_at(&self, id: NodeId, endpoints: &[Endpoint]) -> Option<Peer> {
        self.voters.peer_at(self.config, id, endpoints)
    }

    /// Sends a request to `peer`. The caller has checked that it can get one.
    pub(super) fn send(
        &mut self,
        peer: Peer,
        kind: CallKind,
        request: PeerRequest,
        step: &mut Step,
    ) {
        self.calls
            .send(peer, kind, request, self.config, self.voters, step);
    }
}
