//! How epoch and leader of a node change (KIP-595).
//!
//! * The epoch rises only to one that a message has named, or by one if the node stands or has
//!   resigned. A recovering voter may jump. Within an epoch, neither vote nor leader changes.
//! * A valid Vote, BeginQuorumEpoch or EndQuorumEpoch brings the node into its epoch, the last two
//!   to its leader. An invalid one gets its error; one of an old epoch changes nothing.
//! * A leader or candidate enters the higher epoch of a response.
//! * Role, epoch, leader and vote are what the node has written.
//!
//! A request that contradicts the known leader of its epoch is not checked.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::disk::Command;
use kraftd_core::raft::{CallFault, RaftError, Request, Response, RoleName};
use kraftd_core::types::{Epoch, ErrorCode, NodeId, ReplicaKey, Ticket};

use super::{Invariant, Node, Sent, hint_of, is_other_cluster, names};

#[derive(Default)]
pub(super) struct Epochs {
    /// The epochs in messages, each also with the leader if the message names one.
    named: BTreeSet<(Epoch, Option<NodeId>)>,
    errors: BTreeMap<Ticket, (RaftError, &'static str)>,
    /// The lowest epoch after this call, and the leader of this epoch.
    due: Option<(Epoch, Option<NodeId>)>,
}

impl Epochs {
    fn note(&mut self, epoch: Epoch, leader: Option<NodeId>) {
        self.named.insert((epoch, None));
        self.named.insert((epoch, leader));
    }

    /// BeginQuorumEpoch or EndQuorumEpoch of this cluster.
    fn announced(
        &mut self,
        node: &Node<'_>,
        (epoch, leader): (Epoch, NodeId),
        receiver: Option<ReplicaKey>,
    ) -> Option<(RaftError, &'static str)> {
        self.note(epoch, Some(leader));
        let known = node.raft.leader().filter(|_| epoch == node.raft.epoch());
        let (code, why) = if epoch < node.raft.epoch() {
            (ErrorCode::FencedLeaderEpoch, "leader of an old epoch")
        } else if leader < NodeId(0) || epoch > Epoch::FAR {
            (ErrorCode::InvalidRequest, "invalid leader")
        } else if leader == node.key.id || known.is_some_and(|known| known != leader) {
            return None;
        } else {
            self.due = node.is_ready().then_some((epoch, Some(leader)));
            if receiver.is_none_or(|key| names(key, node.key)) {
                return Some((RaftError::None, "leader accepted"));
            }
            (ErrorCode::InvalidVoterKey, "leader of another voter")
        };
        Some((RaftError::Partition(code), why))
    }
}

impl Invariant for Epochs {
    fn request(&mut self, node: &mut Node<'_>, ticket: Ticket, request: &Request) {
        let (cluster, leader, receiver) = match request {
            Request::Vote(it) | Request::StatusQuery(it) => {
                if !is_other_cluster(it.cluster_id.as_ref()) {
                    self.note(it.epoch, None);
                }
                return;
            }
            Request::BeginQuorumEpoch(it) => (&it.cluster_id, (it.epoch, it.leader_id), it.voter),
            Request::EndQuorumEpoch(it) => (&it.cluster_id, (it.epoch, it.leader_id), None),
            _ => return,
        };
        let error = RaftError::Top(ErrorCode::InconsistentClusterId);
        let verdict = match is_other_cluster(cluster.as_ref()) {
            true => Some((error, "leader of another cluster")),
            false => self.announced(node, leader, receiver),
        };
        if let Some(verdict) = verdict.filter(|_| node.is_ready()) {
            self.errors.insert(ticket, verdict);
        }
    }

    fn answered(&mut self, node: &mut Node<'_>, sent: &Sent, result: Result<&Response, CallFault>) {
        let Some(hint) = result.ok().and_then(hint_of) else {
            return;
        };
        let epoch = node.raft.epoch();
        if hint.epoch > epoch || (hint.epoch == epoch && hint.leader != node.raft.leader()) {
            self.note(hint.epoch, hint.leader);
        }
        let is_awaited = match &sent.1 {
            Request::BeginQuorumEpoch(it) => it.epoch == epoch && node.raft.is_leader(),
            Request::Vote(it) => {
                it.epoch == epoch && !it.pre_vote && node.raft.role_name() == RoleName::Candidate
            }
            _ => false,
        };
        if is_awaited && node.is_ready() && hint.epoch > epoch {
            self.due = Some((hint.epoch, hint.leader.filter(|id| *id != node.key.id)));
            node.count("higher epoch in a response");
        }
    }

    fn responds(&mut self, node: &mut Node<'_>, ticket: Ticket, request: &Request, it: &Response) {
        let own = node.key.id;
        match (request, it) {
            (Request::Vote(vote), Response::Vote(it)) => invariant!(
                it.hint.epoch == vote.epoch
                    || !matches!(
                        it.error.code(),
                        ErrorCode::None | ErrorCode::InvalidVoterKey
                    ),
                "node {own} answers {vote:?} with {it:?}"
            ),
            (_, Response::BeginQuorumEpoch(it) | Response::EndQuorumEpoch(it)) => {
                if let Some((error, why)) = self.errors.remove(&ticket) {
                    invariant!(
                        it.error == error,
                        "{why}, but node {own} answers {request:?} with {it:?}"
                    );
                    node.count(why);
                }
            }
            _ => {}
        }
    }

    fn writes(&mut self, node: &mut Node<'_>, command: &Command) {
        let Command::SaveQuorumState { state: new, .. } = command else {
            return;
        };
        let (old, own) = (&node.facts.saved, Some(node.key.id));
        let [old_vote, new_vote] = [old, new].map(|it| it.voted.map(|key| key.id));
        let is_allowed = if new.epoch == old.epoch {
            // As in Kafka, a candidate that has lost stands again after a restart.
            let is_candidate = !node.facts.has_saved && new_vote == own && new.leader.is_none();
            (old.leader.is_none() || old.leader == new.leader || is_candidate)
                && (old_vote.is_none() || old_vote == new_vote || new.leader == own)
        } else {
            new.epoch > old.epoch
                && (self.named.contains(&(new.epoch, None))
                    || new.epoch == node.disk.view.last().epoch
                    || new_vote == own
                    || (old.leader == own && new.epoch == old.epoch.next())
                    || old.loss.or(new.loss).is_some())
        };
        let is_leader_named = new.leader.is_none()
            || new.leader == own
            || (new.epoch, new.leader) == (old.epoch, old.leader)
            || self.named.contains(&(new.epoch, new.leader));
        invariant!(
            is_allowed && is_leader_named,
            "node {} goes from {old:?} to {new:?}",
            node.key.id
        );
    }

    fn settled(&mut self, node: &mut Node<'_>) {
        let (raft, saved) = (node.raft, &node.facts.saved);
        let has = (raft.epoch(), raft.leader());
        if let Some(due) = self.due.take() {
            invariant!(
                has.0 > due.0 || (has.0 == due.0 && (due.1.is_none() || has.1 == due.1)),
                "node {} has learned of {due:?}, but has {has:?}",
                node.key.id
            );
        }
        invariant!(
            !node.is_ready()
                || (has == (saved.epoch, saved.leader)
                    && raft.voted().map(|it| it.id) == saved.voted.map(|it| it.id)
                    && raft.is_leader() == node.leads()),
            "node {} is {} with {has:?}, but has written {saved:?}",
            node.key.id,
            raft.role_name()
        );
    }
}
