//! The rules of a leader: what they can change, and how it appends and commits (KIP-595, KIP-853).

mod claims;
mod contact;
mod identity;
mod progress;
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
use super::election::avoidance::Avoidance;
use super::election::preference::Preference;
use super::log::Log;
use super::messages::{ControlRecord, Endpoint, LeaderHint, PeerRequest, VoterNode};
use super::output::{Output, Peer};
use super::recovery::state::Recovery;
use super::step::Step;
use super::voters::{Source, Voters};
use crate::types::{Epoch, NodeId, Offset};

/// The parts of a node that the rules of its leadership can read and change. A rule cannot assign
/// a role or an epoch: it can only resign (`resign.rs`).
pub(super) struct AsLeader<'a> {
    pub(super) state: &'a mut Leader,
    pub(super) log: &'a mut Log,
    pub(super) voters: &'a mut Voters,
    pub(super) calls: &'a mut Calls,
    pub(super) config: &'a RaftConfig,
    pub(super) recovery: &'a Recovery,
    pub(super) avoidance: &'a Avoidance,
    pub(super) preference: &'a Preference,
    pub(super) epoch: Epoch,
}

impl AsLeader<'_> {
    /// Appends the first batch of the epoch. Its commit also commits the records of earlier epochs
    /// (KIP-595).
    pub(super) fn begin_epoch(&mut self, step: &mut Step) {
        self.state.epoch_start = Some(self.log.end());
        let mut records = vec![ControlRecord::LeaderChange {
            leader: self.config.node.id,
            voters: self.voters.ids(),
            granting: self.state.granted.clone(),
        }];
        if let Some(nodes) = self.voters_to_write() {
            records.push(ControlRecord::KraftVersion(self.voters.kraft_version()));
            records.push(ControlRecord::Voters(nodes));
        }
        self.append_control(records, step);
    }

    /// Appends batches of the state machine, after which the log ends at `end`.
    pub(super) fn append(&mut self, end: Offset, batches: Bytes, step: &mut Step) {
        self.log.append(self.epoch, end, batches, step);
        self.complete_fetches_of_voters(step);
    }

    /// Appends a control batch. Voter changes in it are valid at once.
    pub(super) fn append_control(&mut self, records: Vec<ControlRecord>, step: &mut Step) {
        self.log
            .append_control(self.epoch, step.now.wall, records, self.voters, step);
        if self.voters.take_changed() {
            step.quorum_changed = true;
            self.state
                .voters_changed(self.voters, self.config.node, step.now.instant);
        }
    }

    /// The voter set, if a new epoch has to begin with one: other nodes cannot fetch the bootstrap
    /// snapshot, and this node's own entry may be outdated.
    fn voters_to_write(&self) -> Option<Vec<VoterNode>> {
        if self.voters.kraft_version() == 0 {
            return None;
        }
        let mut nodes = self.voters.nodes().to_vec();
        let own = self.config.node;
        let entry = nodes.iter_mut().find(|node| node.key == own);
        let outdated = entry.filter(|entry| !self.config.is_entry_current(entry));
        let is_needed = self.voters.source() == Source::Bootstrap || outdated.is_some();
        if let Some(entry) = outdated {
            *entry = self.config.own_entry();
        }
        is_needed.then_some(nodes)
    }

    /// Commits the records that are durable on a majority of the voters, once they include a record
    /// of this epoch (KIP-595).
    pub(super) fn advance_high_watermark(&mut self, step: &mut Step) {
        if self.has_resigned() {
            return;
        }
        let own = self.voters.find(self.config.node).map(|node| node.key);
        let nodes = self.voters.nodes().iter();
        let ends = nodes.map(|node| match Some(node.key) == own {
            true => Some(self.log.durable_end()),
            false => self.state.progress.voter_end(node.key),
        });
        let end = majority_end(&ends.collect::<Vec<_>>());
        let is_in_epoch = self
            .state
            .epoch_start
            .is_some_and(|start| end > Some(start));
        let Some(end) = end.filter(|_| is_in_epoch && end > self.log.high_watermark()) else {
            return;
        };
        if end > self.log.durable_end()
            && let Some(at) = self.log.writes().appended_at(end)
        {
            self.state.others_commit_ms = step.now.instant.since(at);
        }
        let is_first = !std::mem::replace(&mut self.state.announced, true);
        self.log.commit(end, step);
        if is_first {
            step.local.push(Output::BecameLeader { epoch: self.epoch });
        }
        self.announce_commit(step);
        self.check_change_committed(step);
    }

    /// What this leader has committed in its own epoch, exclusive.
    pub(super) fn committed_in_epoch(&self) -> Option<Offset> {
        self.state.committed(self.log)
    }

    pub(super) fn check_timers(&mut self, step: &mut Step) {
        let now = step.now.instant;
        if self.state.contact.must_resign(now) {
            self.resign(step, "a majority of the voters does not fetch");
        } else if self.state.handover_deadline(self.log, self.config) <= now {
            self.resign(
                step,
                "its disk is much slower than those of the other voters",
            );
        } else {
            self.expire_waiting_fetches(step);
            self.check_change_timeout(step);
            self.expire_waiting_updates(step);
        }
    }

    /// This leader, with its endpoint on `listener`.
    pub(super) fn hint(&self, listener: &str) -> LeaderHint {
        self.voters
            .hint_as_leader(self.config, self.epoch, listener)
    }

    pub(super) fn peer_at(&self, id: NodeId, endpoints: &[Endpoint]) -> Option<Peer> {
        self.voters.peer_at(self.config, id, endpoints)
    }

    /// Sends a request to `peer`, which is free.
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
