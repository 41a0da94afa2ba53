//! The response to Vote (KIP-595, KIP-996). An invalid request gets its error. Otherwise:
//!
//! * A vote needs a log that is at least as new as the voter's, by last epoch and then by end, and
//!   an epoch in which the voter knows no leader and has not voted. The same candidate gets it
//!   again.
//! * A pre-vote needs such a log, too, and a voter that neither leads nor has a live leader. It
//!   changes no vote.
//!
//! What may be granted must be granted, except by a voter that recovers. A follower that has heard
//! from its leader, but not just now, may answer a pre-vote either way, but only for one fetch
//! timeout. So may a voter just after the slow write of its vote for another candidate.

use std::collections::BTreeMap;

use kraftd_core::disk::{Command, Completion};
use kraftd_core::node::Event;
use kraftd_core::raft::{CallFault, PeerName, RaftError, Request, Response, RoleName, VoteRequest};
use kraftd_core::types::{Epoch, ErrorCode, NodeId, Offset, Ticket};

use super::{Invariant, Node, Sent, is_other_cluster, names};

/// No response of a leader is late before this time.
const RECENT_MS: u64 = 100;

/// The shortest and the longest election timeout, with the drift of the clocks.
const ELECTION_MS: [u64; 2] = [290, 1_030];

/// The error, whether the vote is granted, and the reason.
type Verdict = (RaftError, Option<bool>, &'static str);

#[derive(Default)]
pub(super) struct Votes {
    fetch_timeout_ms: u64,
    /// When it has last handled a whole response to a Fetch or FetchSnapshot.
    responded_at: u64,
    /// Each with the log end at the arrival.
    due: BTreeMap<Ticket, (Verdict, Offset)>,
    /// The newest log with which each candidate of an epoch has requested a vote.
    offers: BTreeMap<(Epoch, NodeId), (Epoch, Offset)>,
    /// The last epoch in which a fetch succeeded, and the last one that its leader has ended.
    fetched_in: Option<Epoch>,
    ended: Option<Epoch>,
    /// The current call handles the response to a fetch, not from a bootstrap server.
    has_response: bool,
    /// When it last appended fetched records, unless a fault has followed.
    served: Option<(Epoch, u64)>,
    /// The start of the last write of the election state, and the end of the last slow one.
    saving_since: u64,
    saved_late: Option<u64>,
}

impl Votes {
    pub(super) fn new(fetch_timeout_ms: u64) -> Self {
        Self {
            fetch_timeout_ms,
            ..Self::default()
        }
    }

    fn verdict(&self, node: &Node<'_>, vote: &VoteRequest) -> Verdict {
        let (raft, own_log) = (node.raft, node.disk.view.position());
        let error = |code, why| (RaftError::Partition(code), Some(false), why);
        let is_log_possible = vote.last_epoch >= Epoch(0)
            && vote.last_offset >= Offset::ZERO
            && (vote.last_epoch < vote.epoch || (vote.pre_vote && vote.last_epoch == vote.epoch));
        if is_other_cluster(vote.cluster_id.as_ref()) {
            let error = RaftError::Top(ErrorCode::InconsistentClusterId);
            return (error, Some(false), "vote request of another cluster");
        } else if !is_log_possible {
            return error(
                ErrorCode::InvalidRequest,
                "vote request with an invalid log",
            );
        } else if vote.epoch < raft.epoch() {
            return error(ErrorCode::FencedLeaderEpoch, "vote request of an old epoch");
        } else if vote.candidate.id < NodeId(0) || vote.epoch > Epoch::FAR {
            return error(ErrorCode::InvalidRequest, "invalid vote request");
        } else if vote.voter.is_some_and(|key| !names(key, node.key)) {
            return error(ErrorCode::InvalidVoterKey, "vote request for another voter");
        }
        let is_current = vote.epoch == raft.epoch();
        let has_log = (vote.last_epoch, vote.last_offset) >= own_log;
        let follows =
            is_current && matches!(raft.role_name(), RoleName::Follower | RoleName::Observer);
        let is_served = self.served.is_some_and(|(epoch, at)| {
            epoch == vote.epoch && node.now - at < RECENT_MS && self.ended != Some(epoch)
        });
        let is_abandoned = node.now - self.responded_at >= self.fetch_timeout_ms;
        let awaits_winner = raft.leader().is_none()
            && self
                .saved_late
                .is_some_and(|at| node.now - at <= ELECTION_MS[1]);
        let (granted, why) = match (vote.pre_vote, raft.voted().filter(|_| is_current)) {
            _ if vote.candidate.id == node.key.id => (Some(false), "no vote for the own id"),
            (true, _) if !has_log => (Some(false), "no pre-vote for an older log"),
            (true, _) if is_current && raft.is_leader() => (Some(false), "no pre-vote of a leader"),
            (true, _) if raft.loss().is_some() => (None, "vote of a recovering voter"),
            (true, _) if follows && is_served => (Some(false), "no pre-vote beside a leader"),
            (true, _) if follows && is_abandoned => (Some(true), "pre-vote beside a silent leader"),
            (true, _) if follows && self.fetched_in == Some(vote.epoch) => {
                (None, "pre-vote of a follower")
            }
            (true, Some(voted)) if awaits_winner && voted.id != vote.candidate.id => {
                (None, "pre-vote after a late vote")
            }
            (true, _) => (Some(true), "pre-vote due"),
            (false, Some(voted)) if !names(voted, vote.candidate) => {
                (Some(false), "no second vote")
            }
            (false, Some(_)) if follows => (Some(false), "no vote beside a leader"),
            (false, None) if is_current && raft.leader().is_some() => {
                (Some(false), "no vote beside a leader")
            }
            (false, None) if !has_log => (Some(false), "no vote for an older log"),
            _ if raft.loss().is_some() => (None, "vote of a recovering voter"),
            (false, Some(_)) => (Some(true), "vote repeated"),
            (false, None) => (Some(true), "vote due"),
        };
        (RaftError::None, granted, why)
    }
}

impl Invariant for Votes {
    fn event(&mut self, node: &mut Node<'_>, event: &Event) {
        // Responses wait while the election state is written.
        if matches!(event, Event::Disk(Completion::QuorumStateSaved(_))) {
            self.responded_at = node.now;
        }
        match event {
            Event::PeerLost { .. } => self.served = None,
            Event::Disk(Completion::QuorumStateSaved(_))
                if node.now - self.saving_since >= ELECTION_MS[0] =>
            {
                self.saved_late = Some(node.now);
            }
            // A response that still arrives shows that the leader runs.
            Event::Receiving(_) => self.fetched_in = self.fetched_in.max(Some(node.raft.epoch())),
            _ => {}
        }
    }

    fn request(&mut self, node: &mut Node<'_>, ticket: Ticket, request: &Request) {
        match request {
            Request::EndQuorumEpoch(end) if end.epoch >= node.raft.epoch() => {
                self.ended = Some(end.epoch);
            }
            Request::Vote(vote) => {
                if !vote.pre_vote {
                    let offer = self.offers.entry((vote.epoch, vote.candidate.id));
                    let offer = offer.or_default();
                    *offer = (vote.last_epoch, vote.last_offset).max(*offer);
                }
                if node.is_ready() {
                    let due = (self.verdict(node, vote), node.disk.view.end());
                    self.due.insert(ticket, due);
                }
            }
            _ => {}
        }
    }

    fn answered(&mut self, node: &mut Node<'_>, sent: &Sent, result: Result<&Response, CallFault>) {
        match result {
            Ok(Response::Fetch(it)) if it.error == RaftError::None => {
                self.responded_at = node.now;
                self.fetched_in = self.fetched_in.max(Some(it.hint.epoch));
                self.has_response = node.is_ready() && matches!(sent.0, PeerName::Node(_));
            }
            Ok(Response::FetchSnapshot(it)) => {
                self.responded_at = node.now;
                self.fetched_in = self.fetched_in.max(Some(it.hint.epoch));
            }
            _ => self.served = None,
        }
    }

    fn responds(&mut self, node: &mut Node<'_>, ticket: Ticket, request: &Request, it: &Response) {
        let (Response::Vote(it), Some(((error, granted, why), end))) =
            (it, self.due.remove(&ticket))
        else {
            return;
        };
        // A leader appends its waiting batch first.
        let granted = granted.filter(|granted| !granted || end == node.disk.view.end());
        invariant!(
            it.error == error && granted.is_none_or(|granted| granted == it.granted),
            "{why}, but node {} answers {request:?} with {it:?}",
            node.key.id
        );
        node.count(why);
    }

    fn writes(&mut self, node: &mut Node<'_>, command: &Command) {
        let old = &node.facts.saved;
        match command {
            Command::Append { .. } if self.has_response => {
                self.served = Some((old.epoch, node.now));
            }
            Command::SaveQuorumState { state, .. } => {
                self.saving_since = node.now;
                let is_new = state.epoch > old.epoch || old.voted.is_none();
                if let Some(voted) = state.voted.filter(|it| is_new && it.id != node.key.id) {
                    let offer = self.offers.get(&(state.epoch, voted.id));
                    let own = node.disk.view.position();
                    invariant!(
                        offer >= Some(&own),
                        "node {} with the log {own:?} votes for the log {offer:?}: {state:?}",
                        node.key.id
                    );
                }
            }
            _ => {}
        }
    }

    fn settled(&mut self, node: &mut Node<'_>) {
        self.has_response = false;
        if self.served.is_some()
            && !matches!(
                node.raft.role_name(),
                RoleName::Follower | RoleName::Observer
            )
        {
            self.served = None;
        }
    }
}
