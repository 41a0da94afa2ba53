//! A read-only view of the state that standard KRaft has.
//!
//! The extensions get this view instead of the whole state machine. So they can read the epoch, the
//! role, the log and the voters, but cannot change them.

use super::config::RaftConfig;
use super::log::Log;
use super::messages::LeaderHint;
use super::output::Peer;
use super::role_name::RoleName;
use super::roles::Role;
use super::voters::Voters;
use crate::types::{Epoch, NodeId, ReplicaKey};

/// A read-only view of this node's config, epoch, role, log and voter set.
#[derive(Clone, Copy)]
pub(super) struct ProtocolState<'a> {
    pub(super) config: &'a RaftConfig,
    pub(super) epoch: Epoch,
    pub(super) role: &'a Role,
    pub(super) log: &'a Log,
    pub(super) voters: &'a Voters,
    /// Whether the shutdown of the process has begun.
    pub(super) is_stopping: bool,
}

impl ProtocolState<'_> {
    /// The `node.id` of this node.
    pub(super) const fn local_id(self) -> NodeId {
        self.config.node.id
    }

    /// The leader of the current epoch, if this node knows it. A resigned leader returns itself.
    pub(super) fn leader(self) -> Option<NodeId> {
        self.role.leader(self.local_id())
    }

    pub(super) const fn is_leader(self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// The candidate that got this node's vote in the current epoch.
    pub(super) fn voted(self) -> Option<ReplicaKey> {
        self.role.voted(self.config.node)
    }

    /// Whether the newest voter set in the local log contains this node.
    pub(super) fn is_voter(self) -> bool {
        self.voters.find(self.config.node).is_some()
    }

    pub(super) fn is_only_voter(self) -> bool {
        self.voters.is_only(self.config.node)
    }

    /// Whether the record of the newest voter set is at or above a known high watermark.
    pub(super) fn has_uncommitted_voter_change(self) -> bool {
        let high_watermark = self.log.high_watermark();
        high_watermark.is_some() && self.voters.changed_at() >= high_watermark
    }

    /// The role as metrics and logs show it: a follower that is no voter is an observer.
    pub(super) fn role_name(self) -> RoleName {
        match self.role {
            Role::Follower(_) if !self.is_voter() => RoleName::Observer,
            role => role.name(),
        }
    }

    /// The address of the leader, if this node is a follower and knows that address.
    pub(super) fn leader_peer(self) -> Option<Peer> {
        let Role::Follower(follower) = self.role else {
            return None;
        };
        self.voters.leader_peer(self.config, follower)
    }

    /// The current epoch and leader for a response, with the leader's endpoint on `listener`.
    pub(super) fn leader_hint(self, listener: &str) -> LeaderHint {
        let leader = self.leader();
        if leader == Some(self.local_id()) {
            return self
                .voters
                .hint_as_leader(self.config, self.epoch, listener);
        }

        let endpoints = match (leader, self.role.leader_endpoints()) {
            (None, _) => &[],
            (Some(leader), []) => self.voters.endpoints(leader),
            (Some(_), known) => known,
        };
        LeaderHint::new(leader, self.epoch, endpoints, listener)
    }
}
