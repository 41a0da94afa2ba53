//! What an invariant of this folder sees of a process, and what it implements.

use std::rc::Rc;

use kraftd_core::disk::Command;
use kraftd_core::node::Event;
use kraftd_core::raft::{CallFault, LeaderHint, PeerName, QuorumState, Raft, Request, Response};
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Ticket, Token};

use super::voter_sets::{NewBatch, VoterSet};
use crate::cluster::CLUSTER;
use crate::disk::Disk;
use crate::invariants::Counts;

/// What the inputs and effects of a process have shown so far.
pub(super) struct Facts {
    /// The newest election state that it has begun to write, or found at its start.
    pub saved: QuorumState,
    /// The write of `saved`, while it is open.
    pub saving: Option<Token>,
    pub has_saved: bool,
    /// The last epoch that it has won, until it no longer leads.
    pub won: Option<Epoch>,
    /// Its last commit.
    pub commit: OffsetAndEpoch,
    pub voters: Rc<VoterSet>,
}

/// What an invariant sees of a process.
pub(super) struct Node<'a> {
    pub key: ReplicaKey,
    pub raft: &'a Raft,
    pub disk: &'a Disk,
    pub now: u64,
    pub facts: &'a Facts,
    pub counts: &'a mut Counts,
}

impl Node<'_> {
    /// Whether it handles an input at once.
    pub(super) fn is_ready(&self) -> bool {
        self.facts.has_saved && self.facts.saving.is_none()
    }

    pub(super) fn leads(&self) -> bool {
        self.facts.won == Some(self.facts.saved.epoch)
    }

    /// What it has committed as the leader of its epoch.
    pub(super) fn own_commit(&self) -> Option<Offset> {
        let commit = self.facts.commit;
        (self.leads() && commit.epoch == self.facts.saved.epoch).then_some(commit.offset)
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }
}

/// A request of the process, with its receiver.
pub(super) type Sent = (PeerName, Request);

/// An invariant about the decisions of one process.
pub(super) trait Invariant {
    /// Any input, before the call.
    fn event(&mut self, _: &mut Node<'_>, _: &Event) {}
    /// A request of another node, before the call.
    fn request(&mut self, _: &mut Node<'_>, _: Ticket, _: &Request) {}
    /// The result of an own request, before the call.
    fn answered(&mut self, _: &mut Node<'_>, _: &Sent, _: Result<&Response, CallFault>) {}
    fn responds(&mut self, _: &mut Node<'_>, _: Ticket, _: &Request, _: &Response) {}
    fn sends(&mut self, _: &mut Node<'_>, _: &Sent) {}
    /// A command to the disk, before it changes [`Facts`] and the log.
    fn writes(&mut self, _: &mut Node<'_>, _: &Command) {}
    /// An append of a batch that no log had before, also before it changes them.
    fn creates(&mut self, _: &mut Node<'_>, _: &NewBatch) {}
    /// After the effects of a call.
    fn settled(&mut self, _: &mut Node<'_>) {}
}

/// Whether the node `own` becomes the leader with the state `new`.
pub(super) fn is_victory(own: NodeId, old: &QuorumState, new: &QuorumState) -> bool {
    new.leader == Some(own) && (old.epoch, old.leader) != (new.epoch, new.leader)
}

pub(super) fn is_other_cluster(id: Option<&String>) -> bool {
    id.is_some_and(|id| id != CLUSTER)
}

pub(super) fn hint_of(response: &Response) -> Option<&LeaderHint> {
    match response {
        Response::Vote(it) => Some(&it.hint),
        Response::BeginQuorumEpoch(it) | Response::EndQuorumEpoch(it) => Some(&it.hint),
        Response::Fetch(it) => Some(&it.hint),
        Response::FetchSnapshot(it) => Some(&it.hint),
        Response::DescribeQuorum(it) => Some(&it.hint),
        Response::UpdateVoter(it) => Some(&it.hint),
        Response::AddVoter(_) | Response::RemoveVoter(_) => None,
    }
}
