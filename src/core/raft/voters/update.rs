//! UpdateRaftVoter on the leader, and the upgrade from static voters to voters in the log
//! (KIP-853).
//!
//! At kraft.version 0, no record can contain the endpoints and supported versions of a voter. The
//! leader keeps them in memory, and the voters send them to each new leader. Once the leader has
//! them from all voters, kraft.version 1 can be finalized: one batch contains the version and the
//! first voter set.

use std::sync::Arc;

use super::Voters;
use super::change::{VoterChanges, WaitingUpdate};
use super::endpoints::{are_within_limits, format_keys, normalize, track_alternating_endpoints};
use crate::raft::config::RaftConfig;
use crate::raft::leader::LeaderContext;
use crate::raft::messages::{ControlRecord, RaftError, UpdateVoterRequest, VoterNode};
use crate::raft::step::Step;
use crate::types::{ErrorCode, Instant, NodeId, Ticket};

impl LeaderContext<'_> {
    /// Updates the endpoints and supported versions of a voter. The response does not wait for the
    /// commit, but it waits for the check of a new endpoint (`endpoint_check.rs`).
    pub(in crate::raft) fn handle_update_voter(
        &mut self,
        ticket: Ticket,
        listener: Arc<str>,
        request: UpdateVoterRequest,
        step: &mut Step,
    ) {
        self.expire_pending_change(step);

        // The voter does not fetch until it has the response, so the wait is short.
        let now = step.now.instant;
        let waiting = Some(WaitingUpdate {
            ticket,
            listener,
            deadline: now.plus_ms(self.config.fetch_timeout_ms / 4),
        });

        let new_entry = match self.validate_update(request) {
            Ok(entry) => entry,
            Err(code) => return self.respond_to_update(waiting, Err(code), step),
        };
        let old_endpoints = match self.check_voter_updatable(&new_entry, now) {
            Ok(old_entry) => old_entry.endpoints.clone(),
            Err(code) => return self.respond_to_update(waiting, Err(code), step),
        };

        let id = new_entry.key.id;
        let keeps_address =
            self.peer_at(id, &old_endpoints) == self.peer_at(id, &new_entry.endpoints);
        if keeps_address {
            self.cancel_endpoint_check(id, step);
            let result = self.apply_update(new_entry, step);
            self.respond_to_update(waiting, result, step);
        } else if self.voters.kraft_version() == 0 {
            // The upgrade needs the directory id and the versions, whichever endpoint works.
            let with_old_endpoints = VoterNode {
                endpoints: old_endpoints,
                ..new_entry.clone()
            };
            let result = self.apply_update(with_old_endpoints, step);
            self.respond_to_update(waiting, result, step);
            self.begin_endpoint_check(new_entry, None, step);
        } else {
            self.begin_endpoint_check(new_entry, waiting, step);
        }
    }

    /// Responds to an UpdateRaftVoter request, if one is `waiting`.
    pub(super) fn respond_to_update(
        &self,
        waiting: Option<WaitingUpdate>,
        result: Result<(), ErrorCode>,
        step: &mut Step,
    ) {
        if let Some(waiting) = waiting {
            let error = result.err().unwrap_or(ErrorCode::None);
            waiting.respond(error, |listener| self.leader_hint(listener), step);
        }
    }

    /// Checks the cluster, the epoch and the fields of the request. Returns the requested entry.
    fn validate_update(&self, request: UpdateVoterRequest) -> Result<VoterNode, ErrorCode> {
        self.config
            .check_cluster(request.cluster_id.as_deref())
            .and_then(|()| self.check_leads(request.current_leader_epoch))
            .map_err(RaftError::code)?;

        let key = request.voter;
        let is_other_node =
            key.id >= NodeId(0) && !key.directory.is_nil() && key.id != self.config.node.id;

        let endpoints = normalize(request.endpoints);
        let has_usable_endpoints =
            self.peer_at(key.id, &endpoints).is_some() && are_within_limits(&endpoints);

        let (min, max) = request.kraft_versions;
        match (u16::try_from(min), u16::try_from(max)) {
            (Ok(min), Ok(max)) if min <= max && is_other_node && has_usable_endpoints => {
                Ok(VoterNode {
                    key,
                    endpoints,
                    kraft_versions: (min, max),
                })
            }
            _ => Err(ErrorCode::InvalidRequest),
        }
    }

    /// The current entry of a voter, if the leader may replace it by `new_entry` now.
    fn check_voter_updatable(
        &self,
        new_entry: &VoterNode,
        now: Instant,
    ) -> Result<&VoterNode, ErrorCode> {
        // An update writes a voter set too, so the previous one must be committed in this epoch.
        let level = self.voters.kraft_version();
        let high_watermark = self
            .high_watermark_in_epoch()
            .ok_or(ErrorCode::RequestTimedOut)?;
        let changed_at = self.voters.changed_at();
        let is_set_committed = level == 0 || changed_at.is_some_and(|at| at < high_watermark);
        if !is_set_committed || self.state.voter_changes.is_pending(now) {
            return Err(ErrorCode::RequestTimedOut);
        }

        let (min, max) = new_entry.kraft_versions;
        if !(min..=max).contains(&level) {
            return Err(ErrorCode::InvalidRequest);
        }

        let key = new_entry.key;
        let entry = self.voters.find(key).ok_or(ErrorCode::VoterNotFound)?;
        match self.state.voter_changes.static_updates.get(&key.id) {
            Some(updated_entry) if level == 0 => Ok(updated_entry),
            _ => Ok(entry),
        }
    }

    /// Replaces the entry of a voter: in memory at kraft.version 0, and otherwise in the log.
    pub(super) fn apply_update(
        &mut self,
        new_entry: VoterNode,
        step: &mut Step,
    ) -> Result<(), ErrorCode> {
        // The voter set may have changed during the check of the endpoint.
        let id = new_entry.key.id;
        let old_entry = self
            .check_voter_updatable(&new_entry, step.now.instant)?
            .clone();

        let previous = &mut self.state.voter_changes.previous_endpoints;
        if let Some(warning) = track_alternating_endpoints(previous, &old_entry, &new_entry) {
            tracing::warn!("{warning}");
        }

        if self.voters.kraft_version() == 0 {
            let voter = format_keys(std::slice::from_ref(&new_entry));
            tracing::info!(voter, "A voter sent UpdateRaftVoter");
            self.state
                .voter_changes
                .static_updates
                .insert(id, new_entry);
        } else {
            let mut voters = self.voters.nodes().to_vec();
            voters.retain(|voter| voter.key.id != id);
            voters.push(new_entry);
            self.append_voter_set(voters, step);
        }

        self.state.on_voter_contact(id, step.now.instant);
        Ok(())
    }

    /// Records this leader's advertised address, if the voters have fetched from it there.
    pub(in crate::raft) fn record_proven_local_address(&mut self, step: &mut Step) {
        if self.voters.is_trying_new_address(self.config) {
            // This fails until the first commit of the epoch, which is the proof, and while the
            // voters change. A later step tries again.
            let _ = self.apply_update(self.config.local_voter_entry(), step);
        }
    }

    /// Finalizes a higher kraft.version that has passed [`check_upgrade`].
    pub(in crate::raft) fn upgrade_kraft_version(&mut self, level: u16, step: &mut Step) {
        let changes = &self.state.voter_changes;
        let voters = changes.updated_voters(self.voters, self.config);
        tracing::info!(
            level,
            voters = format_keys(&voters),
            "Upgrading kraft.version"
        );

        let records = vec![
            ControlRecord::KraftVersion(level),
            ControlRecord::Voters(voters),
        ];
        self.append_control(records, step);
        self.complete_waiting_fetches(step);
    }
}

impl VoterChanges {
    /// The voter set with the entries that the voters have sent at kraft.version 0.
    pub(in crate::raft) fn updated_voters(
        &self,
        voters: &Voters,
        config: &RaftConfig,
    ) -> Vec<VoterNode> {
        let updated_entry = |voter: &VoterNode| {
            if voter.key.id == config.node.id {
                voters.local_entry_as_leader(config)
            } else {
                let update = self.static_updates.get(&voter.key.id);
                update.unwrap_or(voter).clone()
            }
        };
        voters.nodes().iter().map(updated_entry).collect()
    }
}

/// Checks that these voters can go from kraft.version `current` to `level`. The error is Kafka's
/// message for the client.
pub(in crate::raft) fn check_upgrade(
    current: u16,
    level: u16,
    voters: &[VoterNode],
) -> Result<(), String> {
    if level == current {
        return Ok(());
    }
    if level < current {
        return Err(format!(
            "Invalid upgrade of kraft.version from version KRAFT_VERSION_{current} to \
             KRAFT_VERSION_{level} because the new version is a downgrade"
        ));
    }

    // A voter without a directory id has not sent UpdateRaftVoter yet.
    let supports_level = |voter: &VoterNode| {
        let (min, max) = voter.kraft_versions;
        (min..=max).contains(&level) && !voter.key.directory.is_nil()
    };
    if voters.is_empty() || !voters.iter().all(supports_level) {
        return Err(format!(
            "Invalid upgrade of kraft.version to KRAFT_VERSION_{level} because not all of the \
             voters support it"
        ));
    }
    Ok(())
}
