//! Passes each input to its owner, and lends the rules of a role the parts that they may change.

use std::sync::Arc;

use super::follower::AsFollower;
use super::input::{Input, Proposal};
use super::leader::AsLeader;
use super::leader::state::Resignation;
use super::log::writes::Completed;
use super::machine::{Raft, SlowRounds};
use super::messages::{Request, Response};
use super::roles::Role;
use super::step::Step;
use super::transition::Transition;
use super::voters::change::ChangeKind;
use crate::types::{Offset, Ticket, Token};

impl Raft {
    /// Runs a rule of the leader if this node leads, and changes the role if the rule has resigned.
    pub(super) fn lead(
        &mut self,
        step: &mut Step,
        rule: impl FnOnce(&mut AsLeader<'_>, &mut Step),
    ) {
        let Role::Leader(state) = &mut self.role else {
            return;
        };
        let committed = self.log.high_watermark();
        let mut leader = AsLeader {
            state,
            log: &mut self.log,
            voters: &mut self.voters,
            calls: &mut self.calls,
            config: &self.config,
            recovery: &self.recovery,
            avoidance: &self.avoidance,
            preference: &self.preference,
            epoch: self.epoch,
        };
        rule(&mut leader, step);
        let resignation = leader.finish();
        self.note_commit_since(committed);
        match resignation {
            Some(Resignation::Plain { preferred, why }) => {
                self.transition(step, Transition::Resigned { preferred }, why);
            }
            Some(Resignation::Handover(successor)) => self.hand_over(successor, step),
            None => {}
        }
    }

    pub(super) fn as_follower(&mut self) -> Option<AsFollower<'_>> {
        let Role::Follower(state) = &mut self.role else {
            return None;
        };
        Some(AsFollower {
            state,
            fetching: &mut self.fetching,
            log: &mut self.log,
            voters: &mut self.voters,
            calls: &mut self.calls,
            config: &self.config,
            epoch: self.epoch,
        })
    }

    /// A high watermark above `before` shows that the last election had a winner.
    pub(super) fn note_commit_since(&mut self, before: Option<Offset>) {
        if self.log.high_watermark() > before {
            self.elections.slow = SlowRounds::default();
            self.avoidance.committed(self.is_leader());
        }
    }

    /// Whether the state machine must propose its open batch before this input. A control record
    /// would take the offsets of that batch, and a planned resignation would drop the batch.
    pub fn must_follow_proposals(&self, input: &Input) -> bool {
        match input {
            Input::Request { request, .. } => matches!(
                request,
                Request::AddVoter(_) | Request::RemoveVoter(_) | Request::UpdateVoter(_)
            ),
            Input::Answered { .. } => self
                .leadership()
                .is_some_and(|leader| leader.change.is_in_progress()),
            Input::UpgradeKraftVersion(_) | Input::Resign | Input::Shutdown => true,
            _ => false,
        }
    }

    pub(super) fn process(&mut self, input: Input, step: &mut Step) {
        match input {
            Input::Request {
                ticket,
                listener,
                request,
            } => self.request(ticket, listener, request, step),
            Input::WakeUp if self.stands_aside() => self.expire_calls(step),
            Input::WakeUp => self.check_timers(step),
            Input::Written(token) => self.written(token, step),
            Input::Propose(proposal) => self.propose(proposal, step),
            Input::SnapshotWritten(id) => self.log.snapshot_written(id),
            Input::SnapshotLoaded(loaded) => self.snapshot_loaded(loaded, step),
            Input::Clean(id) => self.log.delete_before(id, &mut self.voters, step),
            Input::Answered { call, outcome } => self.call_ended(call, outcome, step),
            Input::Connecting(call) => drop(self.extend_call(call, step.now.instant)),
            Input::Receiving(call) => self.call_progressed(call, step),
            Input::PeerFound { peer, pre_vote } => {
                self.calls.peer_found(peer, pre_vote, &self.voters)
            }
            Input::PeerLost { peer } => self.peer_lost(peer, step),
            Input::PeerUnreachable { peer } => {
                self.calls
                    .peer_unreachable(peer, &self.voters, step.now.instant)
            }
            Input::SnapshotPartWritten { id, end } => self.fetching.snapshot_bytes_written(id, end),
            Input::SnapshotFailed(id) => self.snapshot_failed(id, step),
            Input::SnapshotDiskFull(id) => self.fetching.snapshot_disk_full(id, &self.config, step),
            Input::UpgradeKraftVersion(level) => self.upgrade_kraft_version(level, step),
            Input::AvoidLeading(is_on) => self.avoidance.is_on = is_on,
            Input::PreferLeading(is_on) => self.preference.is_on = is_on,
            Input::CaughtUp => self.preference.is_ready = true,
            Input::HasTopics => self.note_topics(),
            Input::BrokersWithReplicas(holders) => self.recovery.holders = Some(holders),
            Input::Resign => self.lead(step, |it, step| it.resign_without_successor(step)),
            Input::Shutdown => self.shut_down(step),
        }
    }

    fn request(&mut self, ticket: Ticket, listener: Arc<str>, request: Request, step: &mut Step) {
        let leads = self.is_leader();
        let mut response = match request {
            _ if let Some(refusal) = self.refusal(&request) => refusal,
            _ if let Some(refusal) = self.refuse_other_quorum(&request, step) => refusal,
            Request::Vote(vote) => Response::Vote(self.vote(&listener, vote, step)),
            Request::StatusQuery(vote) => {
                Response::Vote(self.answer_survey(&listener, &vote, step))
            }
            Request::BeginQuorumEpoch(begin) => {
                Response::BeginQuorumEpoch(self.begin_quorum_epoch(&listener, begin, step))
            }
            Request::EndQuorumEpoch(end) => {
                Response::EndQuorumEpoch(self.end_quorum_epoch(&listener, end, step))
            }
            Request::DescribeQuorum(_) => {
                Response::DescribeQuorum(self.describe_quorum(&listener, step))
            }
            Request::DescribeLocalStatus => {
                Response::DescribeQuorum(self.describe_own_view(&listener, step))
            }
            Request::Fetch(fetch) if leads => {
                return self.lead(step, |it, step| it.fetch(ticket, listener, fetch, step));
            }
            Request::FetchSnapshot(fetch) if leads => {
                return self.lead(step, |it, step| {
                    it.fetch_snapshot(ticket, &listener, fetch, step)
                });
            }
            Request::UpdateVoter(update) if leads => {
                return self.lead(step, |it, step| {
                    it.update_voter(ticket, listener, update, step)
                });
            }
            Request::AddVoter(add) if leads => {
                return self.lead(step, |it, step| it.add_voter(ticket, add, step));
            }
            Request::RemoveVoter(remove) if leads => {
                return self.lead(step, |it, step| it.remove_voter(ticket, remove, step));
            }
            Request::Fetch(fetch) => self.refuse_fetch(&listener, &fetch),
            Request::FetchSnapshot(fetch) => self.refuse_snapshot(&listener, &fetch),
            Request::UpdateVoter(update) => self.refuse_update(&listener, &update),
            Request::AddVoter(add) => {
                self.refuse_change(ChangeKind::Add, add.cluster_id.as_deref())
            }
            Request::RemoveVoter(remove) => {
                self.refuse_change(ChangeKind::Remove, remove.cluster_id.as_deref())
            }
        };
        self.add_mark(&mut response, &listener, step);
        step.reply(ticket, response);
    }

    /// See [`super::Input::Written`].
    fn written(&mut self, token: Token, step: &mut Step) {
        let now = step.now.instant;
        if self.is_writing_records(now) {
            self.restart_fetch_timeout(now);
        }
        match self.log.written(token, now) {
            Completed::Append(_) => self.lead(step, |it, step| it.advance_high_watermark(step)),
            Completed::QuorumState(began) => self.allow_for_write(now.since(began), now),
            Completed::Cut => {}
            Completed::Unexpected => {
                tracing::error!(token = token.0, "Ignored an unexpected completion (bug)");
            }
        }
    }

    fn propose(&mut self, proposal: Proposal, step: &mut Step) {
        let Proposal {
            epoch,
            first,
            end,
            batches,
        } = proposal;
        if self.active_epoch() != Some(epoch) || first != self.log.end() || end <= first {
            tracing::warn!(
                epoch = epoch.0,
                first = first.0,
                end = end.0,
                log_end = self.log.end().0,
                role = self.role.name().as_str(),
                "Dropped a proposal"
            );
            return;
        }
        self.lead(step, |it, step| it.append(end, batches, step));
    }

    /// See [`Input::UpgradeKraftVersion`].
    fn upgrade_kraft_version(&mut self, level: u16, step: &mut Step) {
        match self.check_kraft_version(level) {
            Ok(()) if level == self.kraft_version() => {}
            Ok(()) => self.lead(step, |it, step| it.upgrade_kraft_version(level, step)),
            Err(reason) => tracing::error!(level, reason, "Did not upgrade kraft.version"),
        }
    }
}
