//! Sends fetches, and passes their responses on (KIP-595, KIP-630).
//!
//! This part of fetching spans roles: a node without a leader fetches to find one, and any response
//! can name another leader. `follower/` applies the leader's responses to the log.

use super::calls::backoff::BackoffCause;
use super::calls::{Call, CallKind};
use super::follower::rejection::Rejection;
use super::input::LoadedSnapshot;
use super::log::LogComparison;
use super::loss::ProvenLoss;
use super::machine::Raft;
use super::messages::{
    FetchRequest, FetchResponse, FetchSnapshotResponse, FetchedBatch, RaftError, Request,
};
use super::output::{Peer, PeerName};
use super::roles::Role;
use super::step::Step;
use crate::types::{Instant, OffsetAndEpoch};

impl Raft {
    /// Sends a follower's next Fetch or FetchSnapshot to its leader.
    pub(super) fn fetch_from_leader(&mut self, step: &mut Step) {
        // While this node backs off from its leader, another node may know a newer leader.
        let now = step.now.instant;
        let leader = match self.leader_peer() {
            Some(leader) if !self.calls.is_backing_off(leader.name, now) => leader,
            _ => return self.fetch_to_find_leader(step),
        };

        // A fetch acknowledges all records below its offset, so they must be durable first.
        if !self.calls.can_send_to(leader.name, now) || !self.log.is_durable() {
            return;
        }

        let replica = self.extensions.fetching_replica(&self.config);
        let is_downloading = match self.as_follower() {
            Some(mut follower) => follower.continue_download(&leader, replica, step),
            None => false,
        };
        if !is_downloading {
            self.send_fetch(leader, step);
        }
    }

    /// Sends a fetch to a random voter or bootstrap server, whose response names the leader.
    pub(super) fn fetch_to_find_leader(&mut self, step: &mut Step) {
        // The receiver may be the leader, so this fetch is an acknowledgement too.
        if self.calls.has_open_fetch() || !self.log.is_durable() {
            return;
        }

        let voters = self.voters.peers(&self.config).into_iter();
        let mut peers = self.config.bootstrap_peers();
        peers.extend(voters.map(|(_, peer)| peer));
        peers.retain(|peer| self.calls.can_send_to(peer.name, step.now.instant));

        let index = self.rng.below(peers.len() as u64) as usize;
        if index < peers.len() {
            self.send_fetch(peers.swap_remove(index), step);
        }
    }

    /// Fetches from the end of the local log. The leader compares that end and its epoch with its
    /// own log.
    fn send_fetch(&mut self, peer: Peer, step: &mut Step) {
        let now = step.now.instant;
        let peer_name = peer.name;
        let log_end = self.log.end_and_epoch();
        let wait_ms = self.fetch_wait_ms();
        let high_watermark = self.fetching.high_watermark_to_report(&self.log);
        let bytes_max = self
            .fetching
            .begin_fetch(peer_name, log_end, &self.config, now);

        let request = Request::Fetch(FetchRequest {
            cluster_id: self.config.request_cluster_id(),
            replica: self.extensions.fetching_replica(&self.config),
            current_leader_epoch: self.epoch.0,
            fetch_offset: log_end.offset.0,
            last_fetched_epoch: log_end.epoch.0,
            high_watermark: high_watermark.map_or(-1, |offset| offset.0),
            max_wait_ms: wait_ms.into(),
            max_bytes: i32::try_from(bytes_max).unwrap_or(i32::MAX),
            declines_leadership: self.extensions.declines_leadership(),
        });
        self.send(peer, CallKind::Fetch, request.into(), step);

        if let Some(mut follower) = self.as_follower() {
            follower.on_fetch_sent(peer_name, wait_ms, now);
        }
    }

    /// Applies a fetch response to the log, if it comes from the leader and is still current.
    pub(super) fn on_fetch_response(
        &mut self,
        call: Call,
        response: &FetchResponse,
        batches: Vec<FetchedBatch>,
        step: &mut Step,
    ) {
        let now = step.now.instant;
        self.fetching.measure_fetch(&batches, &self.config, now);

        // A held observer gets an empty success, but must not take its metadata for current.
        let error = if response.is_empty_success_for_held(self.config.node) {
            RaftError::HELD
        } else {
            response.error
        };
        if !self.accept_leader_response(call, error, &response.hint, step) {
            return self.check_for_local_hold(call, response, step);
        }

        let history_check = self.extensions.check_fetch_response(self.state(), response);
        let old_high_watermark = self.log.high_watermark();
        let Some(mut follower) = self.as_follower() else {
            return;
        };
        if !follower.end_fetch(call.peer, &batches) {
            return;
        }
        let result = match history_check {
            Ok(()) => follower.replicate(call.peer, response, batches, step),
            Err(rejection) => Err(rejection),
        };
        self.report_commit_to_extensions(old_high_watermark);

        match result {
            Ok(()) => {
                self.held.adopt(&response.leader, now);
                self.on_valid_response(now);
                self.continue_takeover(response, step);
            }
            Err(rejection) => self.reject_fetch_response(call, rejection, response, step),
        }
    }

    /// A leader that holds this node sends its proof instead of a truncation or a snapshot. This
    /// node draws the same conclusions from it, if its own log confirms the proof.
    fn check_for_local_hold(&mut self, call: Call, response: &FetchResponse, step: &mut Step) {
        let is_from_leader = response.hint.epoch == self.epoch
            && matches!(&self.role, Role::Follower(follower)
                if Some(follower.leader) == response.hint.leader);

        // A voter with an outdated voter set can have led by itself since the proof, so its log may
        // go on after the proven records.
        let is_confirmed = |proof: &ProvenLoss| {
            let proven_end = proof.log_end;
            proof.replica == self.config.node
                && self.log.compare(proven_end.offset, proven_end.epoch) == LogComparison::Prefix
                && proof.shared_end < self.log.truncation_floor()
        };

        if is_from_leader && response.leader.proven_losses.iter().any(is_confirmed) {
            let rejection = Rejection::LostCommitted("it lacks committed records of this node");
            self.reject_fetch_response(call, rejection, response, step);
        }
    }

    /// A rejected response does not restart the fetch timeout. If it proves conflicting logs, this
    /// node halts, and is no longer a follower.
    fn reject_fetch_response(
        &mut self,
        call: Call,
        rejection: Rejection,
        response: &FetchResponse,
        step: &mut Step,
    ) {
        self.on_fetch_rejected(rejection, response, step);
        if let Some(mut follower) = self.as_follower() {
            follower.reject_response(call.peer, rejection, step);
        }
    }

    pub(super) fn on_fetch_snapshot_response(
        &mut self,
        call: Call,
        response: FetchSnapshotResponse,
        step: &mut Step,
    ) {
        let CallKind::FetchSnapshot(id, position) = call.kind else {
            return;
        };
        let now = step.now.instant;
        self.fetching
            .measure_snapshot_part(&response, &self.config, now);

        if !self.accept_leader_response(call, response.error, &response.hint, step) {
            // A retry would fail too. Kafka 4.4 responds with a top-level UNKNOWN_SERVER_ERROR if
            // the snapshot is deleted, or if the position is after its end.
            if BackoffCause::from_error_code(response.error.code()) == BackoffCause::Lasting {
                self.calls
                    .back_off_after(BackoffCause::Transient, call.peer, &self.config, step);
                self.fetching.abandon_download(id, &self.config, step);
            }
            return;
        }

        let Some(mut follower) = self.as_follower() else {
            return;
        };
        if follower.accept_snapshot_part(call.peer, id, position, response, step) {
            self.on_valid_response(now);
        }
    }

    /// The state machine has loaded a snapshot of the leader, so the log continues from its end.
    pub(super) fn on_snapshot_loaded(&mut self, loaded: LoadedSnapshot, step: &mut Step) {
        let id = loaded.id;
        self.fetching.end_download(id);

        // The role or the log may have changed while the snapshot was loading.
        if self.accepts_snapshot(id) {
            self.log.load_snapshot(loaded, &mut self.voters, step);
        } else {
            tracing::warn!(%id, role = self.role.name().as_str(), "Ignored a loaded snapshot");
        }
    }

    /// The fetched snapshot was invalid. The next fetch, after a backoff, gets a new offer.
    pub(super) fn on_snapshot_invalid(&mut self, id: OffsetAndEpoch, step: &Step) {
        let was_downloading = self.fetching.end_download(id);
        if was_downloading && let Role::Follower(follower) = &self.role {
            let leader = PeerName::Node(follower.leader);
            self.calls
                .back_off_after(BackoffCause::Lasting, leader, &self.config, step);
        }
    }

    /// The leader has sent a complete and valid response, so this node trusts it for another fetch
    /// timeout.
    fn on_valid_response(&mut self, now: Instant) {
        if let Role::Follower(follower) = &mut self.role {
            follower.valid_response_at = Some(now);
            follower.first_partial_fetch = None;
        }
        self.on_leader_response(now);
    }

    /// The leader has sent a usable response, or a part of one. That restarts the fetch timeout
    /// (KIP-595).
    pub(super) fn on_leader_response(&mut self, now: Instant) {
        self.extensions.on_leader_response(now);

        let deadline = self.fetch_deadline(now);
        if let Role::Follower(follower) = &mut self.role {
            follower.on_leader_response(deadline);
        }
    }

    /// Restarts a follower's fetch timeout without a response, because no fetch was open.
    pub(super) fn restart_fetch_timeout(&mut self, now: Instant) {
        let deadline = self.fetch_deadline(now);
        if let Role::Follower(follower) = &mut self.role {
            follower.deadline = deadline;
        }
    }
}
