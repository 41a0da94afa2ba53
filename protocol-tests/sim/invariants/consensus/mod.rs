//! The rules of Raft, checked when a node decides. Each process has a [`Witness`], which sees its
//! inputs and its effects in their order and passes them to the invariants of this folder.
//!
//! A node defers inputs while it writes its election state. The invariants know the exact state of
//! a decision only for the other inputs ([`Node::is_ready`]). For deferred ones they check what is
//! forbidden, but not what is due. They end for a process whose files an operator has replaced.

mod commits_acknowledged;
mod elections_won;
mod epochs_followed;
mod fetches_served;
mod files_written;
mod logs_changed;
mod snapshots_served;
mod view;
pub(crate) mod voter_sets;
mod voters_changed;
mod votes_granted;

use std::collections::BTreeMap;

use kraftd_core::disk::{Command, Completion};
use kraftd_core::node::{self, Answer, Effect, Event, PeerAnswer};
use kraftd_core::raft::{PeerRequest, Raft};
use kraftd_core::types::{CallId, OffsetAndEpoch};
use view::{Facts, Invariant, Node, Sent, hint_of, is_other_cluster, is_victory};
use voter_sets::{History, names};

use super::Counts;
use crate::disk::Disk;

/// A process as the world has it.
pub(crate) struct Process<'a> {
    /// During the effects of a call, it already has the state after the call.
    pub raft: &'a Raft,
    pub disk: &'a Disk,
    /// Its clock.
    pub now: u64,
    pub counts: &'a mut Counts,
}

pub(crate) struct Witness {
    pub life: u64,
    facts: Facts,
    calls: BTreeMap<CallId, Sent>,
    invariants: [Box<dyn Invariant>; 9],
}

impl Witness {
    /// Before the first input of a process.
    pub(crate) fn new(life: u64, disk: &Disk, history: &History, fetch_timeout_ms: u64) -> Self {
        Self {
            life,
            facts: Facts {
                saved: disk.state.clone().unwrap_or_default(),
                saving: None,
                has_saved: false,
                won: None,
                commit: OffsetAndEpoch::default(),
                voters: history.at(disk.view.last()),
            },
            calls: BTreeMap::new(),
            invariants: [
                Box::new(votes_granted::Votes::new(fetch_timeout_ms)),
                Box::<elections_won::Elections>::default(),
                Box::<epochs_followed::Epochs>::default(),
                Box::<commits_acknowledged::Commits>::default(),
                Box::<fetches_served::Fetches>::default(),
                Box::<snapshots_served::Snapshots>::default(),
                Box::<files_written::Files>::default(),
                Box::<logs_changed::Logs>::default(),
                Box::<voters_changed::Changes>::default(),
            ],
        }
    }

    fn each(&mut self, it: &mut Process<'_>, check: impl Fn(&mut dyn Invariant, &mut Node<'_>)) {
        if it.disk.replaced.is_some() {
            return;
        }
        let mut node = Node {
            key: it.raft.key(),
            raft: it.raft,
            disk: it.disk,
            now: it.now,
            facts: &self.facts,
            counts: it.counts,
        };
        for invariant in &mut self.invariants {
            check(invariant.as_mut(), &mut node);
        }
    }

    pub(crate) fn event(&mut self, it: &mut Process<'_>, event: &Event) {
        self.each(it, |invariant, node| invariant.event(node, event));
        match event {
            Event::Request {
                ticket, request, ..
            } => {
                if let node::Request::Raft { request, .. } = &**request {
                    self.each(it, |invariant, node| {
                        invariant.request(node, *ticket, request)
                    });
                }
            }
            Event::Answered { call, outcome } => {
                let outcome = match outcome {
                    Ok(PeerAnswer::Raft(response)) => Ok(response),
                    Ok(_) => return,
                    Err(fault) => Err(*fault),
                };
                if let Some(sent) = self.calls.remove(call) {
                    self.each(it, |invariant, node| {
                        invariant.answered(node, &sent, outcome)
                    });
                }
            }
            Event::Disk(Completion::QuorumStateSaved(token)) => {
                self.facts.saving.take_if(|open| open == token);
            }
            _ => {}
        }
    }

    /// `request` is the one that the effect replies to.
    pub(crate) fn effect(
        &mut self,
        it: &mut Process<'_>,
        history: &mut History,
        effect: &Effect,
        request: Option<&node::Request>,
    ) {
        match effect {
            Effect::Reply { ticket, answer } => {
                if let (Some(node::Request::Raft { request, .. }), Answer::Raft(answer)) =
                    (request, answer)
                {
                    self.each(it, |invariant, node| {
                        invariant.responds(node, *ticket, request, answer)
                    });
                }
            }
            Effect::Send {
                call,
                to,
                request: PeerRequest::Raft(request),
            } => {
                let sent = (to.name, request.clone());
                self.each(it, |invariant, node| invariant.sends(node, &sent));
                self.calls.insert(*call, sent);
            }
            Effect::Disk(command) => self.command(it, history, command),
            _ => {}
        }
    }

    fn command(&mut self, it: &mut Process<'_>, history: &mut History, command: &Command) {
        self.each(it, |invariant, node| invariant.writes(node, command));
        match command {
            Command::Append {
                end,
                epoch,
                batches,
                ..
            } => {
                let (offset, epoch) = (*end, *epoch);
                let end = OffsetAndEpoch { offset, epoch };
                if let Some(batch) = history.add(end, &self.facts.voters, batches) {
                    self.each(it, |invariant, node| invariant.creates(node, &batch));
                }
                self.facts.voters = history.at(end);
            }
            Command::Truncate { end, .. } => {
                let mut ends = it.disk.view.ends().rev();
                let last = ends.find(|it| it.offset <= *end).unwrap_or_default();
                self.facts.voters = history.at(last);
            }
            Command::RestartLog { at, .. } => self.facts.voters = history.at(*at),
            Command::SaveCommit { commit } => self.facts.commit = *commit,
            Command::SaveQuorumState { token, state } => {
                let facts = &mut self.facts;
                if is_victory(it.raft.key().id, &facts.saved, state) {
                    facts.won = Some(state.epoch);
                }
                (facts.saved, facts.saving, facts.has_saved) = (state.clone(), Some(*token), true);
            }
            _ => {}
        }
    }

    pub(crate) fn settled(&mut self, it: &mut Process<'_>) {
        if !it.raft.is_leader() {
            self.facts.won = None;
        }
        self.each(it, |invariant, node| invariant.settled(node));
    }
}
