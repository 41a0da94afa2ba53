//! Who may stand and who may lead (KIP-595, KIP-853, KIP-996).
//!
//! * A node asks only its voters for votes, in its own epoch and with its own log.
//! * It becomes a candidate of the next epoch only with the pre-votes of a majority, or if a voter
//!   does not support them. It must be a voter, or its removal must be uncommitted.
//! * A voter that prefers to lead needs no pre-votes after a poll for the next epoch, or if it has
//!   only one other voter. It polls only followers, and never while it recovers.
//! * It leads only with the votes of a majority of the voters of its log, and then it must lead.
//! * The first record of its epoch names it, its voters, and only voters that voted for it.
//! * Only the winner of an epoch announces this epoch or its end.
//!
//! A pre-vote counts here until the node asks the same voter again, or the epoch ends.

use std::collections::BTreeSet;

use kraftd_core::disk::Command;
use kraftd_core::raft::{CallFault, PeerName, RaftError, Request, Response, RoleName};
use kraftd_core::records::control::{ControlRecord, LeaderChangeVoter};
use kraftd_core::types::{Epoch, NodeId};

use super::voter_sets::NewBatch;
use super::{Invariant, Node, Sent, is_victory, names};

#[derive(Default)]
pub(super) struct Elections {
    /// Epoch and voter of each granted request.
    pre_votes: BTreeSet<(Epoch, NodeId)>,
    votes: BTreeSet<(Epoch, NodeId)>,
    /// The last epoch in which a voter did not support the pre-vote.
    unsupported_in: Option<Epoch>,
    /// Its last poll was for the next epoch, and since then it has not begun an election, voted or
    /// found a new leader.
    has_detached: bool,
}

fn has_majority(node: &Node<'_>, grants: &BTreeSet<(Epoch, NodeId)>, epoch: Epoch) -> bool {
    let voters = &node.facts.voters;
    voters.is_majority(|key| key.id == node.key.id || grants.contains(&(epoch, key.id)))
}

fn may_stand(node: &Node<'_>) -> bool {
    let voters = &node.facts.voters;
    let was_voter = voters.previous.iter().any(|key| names(*key, node.key));
    voters.contains(node.key) || (was_voter && voters.end > Some(node.facts.commit.offset))
}

impl Invariant for Elections {
    fn sends(&mut self, node: &mut Node<'_>, (to, request): &Sent) {
        let (saved, own) = (&node.facts.saved, node.key);
        // A follower asks about a silent leader with a pre-vote, and its takeover goes on.
        if let Request::Vote(vote) = request
            && (vote.is_takeover_poll() || node.raft.leader_peer().is_none())
        {
            self.has_detached = vote.is_takeover_poll() && vote.epoch > saved.epoch;
        }
        match request {
            Request::Vote(poll) if poll.is_takeover_poll() => {
                invariant!(
                    node.raft.prefers_leading()
                        && may_stand(node)
                        && saved.loss.is_none()
                        && saved
                            .leader
                            .is_some_and(|id| id != own.id && *to != PeerName::Node(id))
                        && (saved.epoch..=saved.epoch.next()).contains(&poll.epoch),
                    "{own:?} with {saved:?} sends {to} {poll:?}"
                );
            }
            // A node with an empty disk probes with pre-votes.
            Request::Vote(vote) if !vote.pre_vote || saved.loss.is_none() => {
                let is_voter = vote.voter.is_some_and(|key| {
                    node.facts.voters.keys.contains(&key) && *to == PeerName::Node(key.id)
                });
                let log = node.disk.view.position();
                invariant!(
                    is_voter
                        && may_stand(node)
                        && (vote.candidate, vote.epoch) == (own, saved.epoch)
                        && (vote.last_epoch, vote.last_offset) == log,
                    "{own:?} with {log:?}, {saved:?} and {:?} sends {to} {vote:?}",
                    node.facts.voters
                );
                if let PeerName::Node(id) = to {
                    self.pre_votes.remove(&(vote.epoch, *id));
                }
            }
            Request::BeginQuorumEpoch(it) => invariant!(
                node.leads() && (it.leader_id, it.epoch) == (own.id, saved.epoch),
                "{own:?} with {saved:?} sends {it:?}"
            ),
            Request::EndQuorumEpoch(it) => invariant!(
                saved.leader == Some(own.id) && (it.leader_id, it.epoch) == (own.id, saved.epoch),
                "{own:?} with {saved:?} sends {it:?}"
            ),
            _ => {}
        }
    }

    fn answered(&mut self, _: &mut Node<'_>, sent: &Sent, result: Result<&Response, CallFault>) {
        let (PeerName::Node(id), Request::Vote(vote)) = sent else {
            return;
        };
        match result {
            _ if vote.is_takeover_poll() => {}
            Ok(Response::Vote(it)) if it.granted && it.error == RaftError::None => {
                match vote.pre_vote {
                    true => self.pre_votes.insert((vote.epoch, *id)),
                    false => self.votes.insert((vote.epoch, *id)),
                };
            }
            Err(CallFault::Unsupported) if vote.pre_vote => self.unsupported_in = Some(vote.epoch),
            _ => {}
        }
    }

    fn writes(&mut self, node: &mut Node<'_>, command: &Command) {
        let Command::SaveQuorumState { state, .. } = command else {
            return;
        };
        let (old, own, voters) = (&node.facts.saved, node.key.id, &node.facts.voters);
        if is_victory(own, old, state) {
            let has_stood = old.epoch == state.epoch && old.voted.is_some_and(|it| it.id == own);
            invariant!(
                has_stood && has_majority(node, &self.votes, state.epoch),
                "node {own} wins {} after {old:?} with {:?} of {voters:?}",
                state.epoch,
                self.votes
            );
        } else if state.epoch > old.epoch && state.voted.is_some_and(|it| it.id == own) {
            // A recovering voter may have jumped in the same step.
            let before = match state.loss {
                Some(_) => Epoch(state.epoch.0 - 1),
                None => old.epoch.max(node.disk.view.last().epoch),
            };
            // The timeout of a resigned leader begins an epoch. The only voter needs no message
            // before its candidacy, so it can store both changes at once.
            let has_timed_out =
                old.leader == Some(own) && voters.keys.len() == 1 && state.epoch.0 - 2 == before.0;
            if has_timed_out {
                node.count("excused an unused epoch of the only voter");
            }
            let takes_over = std::mem::take(&mut self.has_detached)
                || (node.raft.prefers_leading() && voters.keys.len() == 2);
            if takes_over {
                node.count("preferred voter stands");
            }
            let is_supported = takes_over
                || has_majority(node, &self.pre_votes, before)
                || self.unsupported_in == Some(before);
            invariant!(
                (state.epoch == before.next() || has_timed_out) && is_supported && may_stand(node),
                "node {own} stands in {} after {old:?} with {:?} of {voters:?}",
                state.epoch,
                self.pre_votes
            );
            if !voters.contains(node.key) {
                node.count("candidate whose removal is uncommitted");
            }
        } else if state.leader.is_some() || state.voted.is_some() {
            self.has_detached &= (state.epoch, state.leader) == (old.epoch, old.leader);
        }
    }

    fn creates(&mut self, node: &mut Node<'_>, batch: &NewBatch) {
        let (own, epoch) = (node.key.id, batch.end.epoch);
        let is_first = node.disk.view.last().epoch < epoch;
        let Some(ControlRecord::LeaderChange(change)) = batch.control.first() else {
            return invariant!(!is_first, "epoch {epoch} begins without a leader change");
        };
        let ids = |it: &[LeaderChangeVoter]| BTreeSet::from_iter(it.iter().map(|it| it.voter_id));
        let (granting, voters) = (ids(&change.granting_voters), &node.facts.voters);
        let has_voted = |id: &i32| *id == own.0 || self.votes.contains(&(epoch, NodeId(*id)));
        invariant!(
            is_first
                && change.leader_id == own.0
                && ids(&change.voters) == voters.keys.iter().map(|key| key.id.0).collect()
                && granting.iter().all(has_voted)
                && voters.is_majority(|key| granting.contains(&key.id.0)),
            "node {own} with {voters:?} writes {change:?} at {}",
            batch.end
        );
    }

    fn settled(&mut self, node: &mut Node<'_>) {
        let epoch = node.facts.saved.epoch;
        invariant!(
            node.raft.role_name() != RoleName::Candidate
                || !node.is_ready()
                || !has_majority(node, &self.votes, epoch),
            "node {} has a majority in {epoch}, but does not lead",
            node.key.id
        );
    }
}
