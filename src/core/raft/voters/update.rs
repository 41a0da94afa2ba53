//! UpdateRaftVoter on the leader, and the upgrade from static voters to voters in the log
//! (KIP-853).
//!
//! At kraft.version 0 no record can contain endpoints and supported versions of a voter. The leader
//! keeps them in memory, and the voters send them to each new leader. Once the leader has them from
//! all voters, kraft.version 1 can be finalized: one batch contains the version and the first voter
//! set.

use std::sync::Arc;

use super::Voters;
use super::change::{VoterChange, WaitingUpdate};
use super::endpoints::{are_small, duplicate_warning, keys_text, normalize};
use crate::raft::config::RaftConfig;
use crate::raft::leader::AsLeader;
use crate::raft::messages::{ControlRecord, RaftError, UpdateVoterRequest, VoterNode};
use crate::raft::step::Step;
use crate::types::{ErrorCode, Instant, NodeId, Ticket};

impl AsLeader<'_> {
    /// Responds before the commit, but after the check of a new endpoint (`endpoint_check.rs`).
    pub(in crate::raft) fn update_voter(
        &mut self,
        ticket: Ticket,
        listener: Arc<str>,
        update: UpdateVoterRequest,
        step: &mut Step,
    ) {
        self.check_change_timeout(step);
        let now = step.now.instant;
        let waiting = Some(WaitingUpdate {
            ticket,
            listener,
            // The voter does not fetch until it has the response.
            deadline: now.plus_ms(self.config.fetch_timeout_ms / 4),
        });
        let checked = self
            .config
            .check_cluster(update.cluster_id.as_deref())
            .and_then(|()| self.check_leads(update.current_leader_epoch))
            .map_err(RaftError::code)
            .and_then(|()| self.valid_node(update))
            .and_then(|node| Ok((self.check_update(&node, now)?.endpoints.clone(), node)));
        let (old, node) = match checked {
            Ok(both) => both,
            Err(code) => return self.respond_to_update(waiting, Err(code), step),
        };
        let id = node.key.id;
        if self.peer_at(id, &old) == self.peer_at(id, &node.endpoints) {
            self.cancel_move(id, step);
            let result = self.apply_update(node, step);
            self.respond_to_update(waiting, result, step);
        } else if self.voters.kraft_version() == 0 {
            // The upgrade needs the directory id and the versions, whichever endpoint works.
            let unmoved = VoterNode {
                endpoints: old,
                ..node.clone()
            };
            let result = self.apply_update(unmoved, step);
            self.respond_to_update(waiting, result, step);
            self.check_move(node, None, step);
        } else {
            self.check_move(node, waiting, step);
        }
    }

    pub(super) fn respond_to_update(
        &self,
        waiting: Option<WaitingUpdate>,
        result: Result<(), ErrorCode>,
        step: &mut Step,
    ) {
        if let Some(waiting) = waiting {
            let error = result.err().unwrap_or(ErrorCode::None);
            waiting.respond(error, |listener| self.hint(listener), step);
        }
    }

    /// Whether the entry of a voter can change now. Returns the current entry.
    fn check_update(&self, node: &VoterNode, now: Instant) -> Result<&VoterNode, ErrorCode> {
        let level = self.voters.kraft_version();
        let committed = self
            .committed_in_epoch()
            .ok_or(ErrorCode::RequestTimedOut)?;
        let changed_at = self.voters.changed_at();
        let is_settled = level == 0 || changed_at.is_some_and(|at| at < committed);
        if !is_settled || self.state.change.is_pending(now) {
            return Err(ErrorCode::RequestTimedOut);
        }
        let (min, max) = node.kraft_versions;
        if !(min..=max).contains(&level) {
            return Err(ErrorCode::InvalidRequest);
        }
        let entry = self.voters.find(node.key).ok_or(ErrorCode::VoterNotFound)?;
        let updated = self.state.change.updates.get(&node.key.id);
        Ok(updated.filter(|_| level == 0).unwrap_or(entry))
    }

    pub(super) fn apply_update(
        &mut self,
        node: VoterNode,
        step: &mut Step,
    ) -> Result<(), ErrorCode> {
        let id = node.key.id;
        let old = self.check_update(&node, step.now.instant)?.clone();
        let previous = &mut self.state.change.previous_endpoints;
        if let Some(warning) = duplicate_warning(previous, &old, &node) {
            tracing::warn!("{warning}");
        }
        if self.voters.kraft_version() == 0 {
            let voter = keys_text(std::slice::from_ref(&node));
            tracing::info!(voter, "A voter sent UpdateRaftVoter");
            self.state.change.updates.insert(id, node);
        } else {
            let mut nodes = self.voters.nodes().to_vec();
            nodes.retain(|other| other.key.id != id);
            nodes.push(node);
            self.append_voters(nodes, step);
        }
        self.state.note_contact(id, step.now.instant);
        Ok(())
    }

    fn valid_node(&self, update: UpdateVoterRequest) -> Result<VoterNode, ErrorCode> {
        let key = update.voter;
        let (min, max) = update.kraft_versions;
        let endpoints = normalize(update.endpoints);
        let is_other =
            key.id >= NodeId(0) && !key.directory.is_nil() && key.id != self.config.node.id;
        let is_reachable = self.peer_at(key.id, &endpoints).is_some() && are_small(&endpoints);
        match (u16::try_from(min), u16::try_from(max)) {
            (Ok(min), Ok(max)) if min <= max && is_other && is_reachable => Ok(VoterNode {
                key,
                endpoints,
                kraft_versions: (min, max),
            }),
            _ => Err(ErrorCode::InvalidRequest),
        }
    }

    /// Finalizes a higher kraft.version that has passed [`check_upgrade`].
    pub(in crate::raft) fn upgrade_kraft_version(&mut self, level: u16, step: &mut Step) {
        let voters = self.state.change.updated_voters(self.voters, self.config);
        tracing::info!(
            level,
            voters = keys_text(&voters),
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

impl VoterChange {
    /// The voters with their updates at kraft.version 0.
    pub(in crate::raft) fn updated_voters(
        &self,
        voters: &Voters,
        config: &RaftConfig,
    ) -> Vec<VoterNode> {
        let updated = |node: &VoterNode| match node.key.id == config.node.id {
            true => config.own_entry(),
            false => self.updates.get(&node.key.id).unwrap_or(node).clone(),
        };
        voters.nodes().iter().map(updated).collect()
    }
}

/// Whether these voters can go from kraft.version `now` to `level`.
pub(in crate::raft) fn check_upgrade(
    now: u16,
    level: u16,
    voters: &[VoterNode],
) -> Result<(), String> {
    if level == now {
        return Ok(());
    }
    if level < now {
        return Err(format!(
            "Invalid upgrade of kraft.version from version KRAFT_VERSION_{now} to \
             KRAFT_VERSION_{level} because the new version is a downgrade"
        ));
    }
    let is_ready = |node: &VoterNode| {
        let (min, max) = node.kraft_versions;
        (min..=max).contains(&level) && !node.key.directory.is_nil()
    };
    if voters.is_empty() || !voters.iter().all(is_ready) {
        return Err(format!(
            "Invalid upgrade of kraft.version to KRAFT_VERSION_{level} because not all of the \
             voters support it"
        ));
    }
    Ok(())
}
