//! The part of fetching that spans roles: a node without a leader fetches to find one, and any
//! response can name another leader. `follower/` has what the leader's responses do to the log.

use super::calls::backoff::Setback;
use super::calls::{Call, CallKind};
use super::input::LoadedSnapshot;
use super::machine::Raft;
use super::messages::{
    FetchRequest, FetchResponse, FetchSnapshotResponse, FetchedBatch, RaftError, Request,
};
use super::output::{Peer, PeerName};
use super::roles::Role;
use super::step::Step;
use crate::types::{Instant, OffsetAndEpoch};

impl Raft {
    /// Fetches from the leader. During its backoff, another node may know a newer leader.
    pub(super) fn fetch_next(&mut self, step: &mut Step) {
        let now = step.now.instant;
        match self.leader_peer() {
            Some(leader) if !self.calls.is_backing_off(leader.name, now) => {
                let is_ready = self.calls.is_free(leader.name, now) && self.log.is_durable();
                if is_ready && !self.continue_download(&leader, step) {
                    self.send_fetch(leader, step);
                }
            }
            _ => self.find_leader(step),
        }
    }

    /// Sends a fetch to a random voter or bootstrap server, whose response names the leader.
    pub(super) fn find_leader(&mut self, step: &mut Step) {
        let is_fetch = |kind| matches!(kind, CallKind::Fetch | CallKind::FetchSnapshot(..));
        if self.calls.any(is_fetch) || !self.log.is_durable() {
            return;
        }
        let now = step.now.instant;
        let mut peers = self.config.bootstrap_peers();
        peers.extend(
            self.voters
                .peers(&self.config)
                .into_iter()
                .map(|(_, peer)| peer),
        );
        peers.retain(|peer| self.calls.is_free(peer.name, now));
        let picked = self.rng.below(peers.len() as u64) as usize;
        if picked < peers.len() {
            self.send_fetch(peers.swap_remove(picked), step);
        }
    }

    fn send_fetch(&mut self, peer: Peer, step: &mut Step) {
        let tip = self.log.tip();
        let wait_ms = self.fetch_wait_ms();
        let committed = self.fetching.reported_commit(&self.log);
        let bytes_max = self
            .fetching
            .begin_fetch(peer.name, tip, &self.config, step.now.instant);
        let request = Request::Fetch(FetchRequest {
            cluster_id: self.config.request_cluster_id(),
            replica: self.replica_key(),
            current_leader_epoch: self.epoch.0,
            fetch_offset: tip.offset.0,
            last_fetched_epoch: tip.epoch.0,
            high_watermark: committed.map_or(-1, |offset| offset.0),
            max_wait_ms: wait_ms.into(),
            max_bytes: i32::try_from(bytes_max).unwrap_or(i32::MAX),
            declines_leadership: self.avoids_leading() || self.loss().is_some(),
        });
        let name = peer.name;
        self.send(peer, CallKind::Fetch, request.into(), step);
        if let Some(mut follower) = self.as_follower() {
            follower.fetch_sent(name, wait_ms, step.now.instant);
        }
    }

    /// Returns false if there is no snapshot to fetch.
    fn continue_download(&mut self, leader: &Peer, step: &mut Step) -> bool {
        let replica = self.replica_key();
        self.as_follower()
            .is_some_and(|mut it| it.fetch_snapshot_part(leader, replica, step))
    }

    pub(super) fn fetch_received(
        &mut self,
        call: Call,
        response: &FetchResponse,
        batches: Vec<FetchedBatch>,
        step: &mut Step,
    ) {
        self.fetching
            .measure_fetch(&batches, &self.config, step.now.instant);
        if !self.accept_leader_response(call, response.error, &response.hint, step) {
            return;
        }
        let (history, committed) = (self.check_history(response), self.log.high_watermark());
        let Some(mut follower) = self.as_follower() else {
            return;
        };
        if !follower.end_fetch(call.peer, &batches) {
            return;
        }
        let result = history.and_then(|()| follower.replicate(call.peer, response, batches, step));
        self.note_commit_since(committed);
        match result {
            Ok(()) => {
                self.leader_responded(step);
                self.continue_takeover(response, step);
            }
            Err(why) => {
                self.check_rejection(why, response, step);
                // The proof of two histories ends the role.
                if let Some(mut follower) = self.as_follower() {
                    follower.reject(call.peer, why, step);
                }
            }
        }
    }

    pub(super) fn snapshot_response_received(
        &mut self,
        call: Call,
        response: FetchSnapshotResponse,
        step: &mut Step,
    ) {
        let CallKind::FetchSnapshot(id, position) = call.kind else {
            return;
        };
        self.fetching
            .measure_part(&response, &self.config, step.now.instant);
        if !self.accept_leader_response(call, response.error, &response.hint, step) {
            if is_permanent(response.error) {
                self.calls
                    .back_off_after(Setback::Transient, call.peer, &self.config, step);
                self.fetching.abandon_download(id, &self.config, step);
            }
        } else if let Some(mut follower) = self.as_follower()
            && follower.accept_part(call.peer, (id, position), response, step)
        {
            self.leader_responded(step);
        }
    }

    /// See [`super::Input::SnapshotLoaded`].
    pub(super) fn snapshot_loaded(&mut self, loaded: LoadedSnapshot, step: &mut Step) {
        let id = loaded.id;
        self.fetching.end_download(id);
        match self.accepts_snapshot(id) {
            true => self.log.load_snapshot(loaded, &mut self.voters, step),
            false => {
                tracing::warn!(%id, role = self.role.name().as_str(), "Ignored a loaded snapshot")
            }
        }
    }

    /// See [`crate::raft::Input::SnapshotFailed`].
    pub(super) fn snapshot_failed(&mut self, id: OffsetAndEpoch, step: &Step) {
        if self.fetching.end_download(id)
            && let Role::Follower(role) = &self.role
        {
            self.calls.back_off_after(
                Setback::Lasting,
                PeerName::Node(role.leader),
                &self.config,
                step,
            );
        }
    }

    /// The leader sent a usable response: resets the fetch timeout.
    pub(super) fn leader_responded(&mut self, step: &mut Step) {
        self.recovery.leader_seen = Some(step.now.instant);
        let deadline = self.fetch_deadline(step.now.instant);
        if let Role::Follower(role) = &mut self.role {
            role.leader_responded(deadline);
        }
    }

    /// The leader had no fetch to respond to until now.
    pub(super) fn restart_fetch_timeout(&mut self, now: Instant) {
        let deadline = self.fetch_deadline(now);
        if let Role::Follower(role) = &mut self.role {
            role.deadline = deadline;
        }
    }
}

/// Whether another FetchSnapshot would fail, too. Kafka 4.4 responds with a top-level
/// UNKNOWN_SERVER_ERROR if the snapshot is deleted or the position is after its end.
fn is_permanent(error: RaftError) -> bool {
    Setback::of_error(error.code()) == Setback::Lasting
}
