//! Passes each input to its handler, and lends the handlers of a role the parts that they may
//! change.

use std::sync::Arc;

use super::follower::FollowerContext;
use super::input::{Input, Proposal};
use super::leader::LeaderContext;
use super::leader::state::Resignation;
use super::log::writes::CompletedWrite;
use super::machine::Raft;
use super::messages::{Request, Response};
use super::roles::Role;
use super::step::Step;
use super::transition::Transition;
use super::voters::change::ChangeKind;
use crate::types::{Instant, Offset, Ticket, Token};

impl Raft {
    /// Runs `handler` if this node is the leader. If the handler resigns, the role changes when it
    /// has returned.
    pub(super) fn with_leader(
        &mut self,
        step: &mut Step,
        handler: impl FnOnce(&mut LeaderContext<'_>, &mut Step),
    ) {
        let Role::Leader(state) = &mut self.role else {
            return;
        };

        let old_high_watermark = self.log.high_watermark();
        let mut leader = LeaderContext {
            state,
            log: &mut self.log,
            voters: &mut self.voters,
            calls: &mut self.calls,
            held: &mut self.held,
            config: &self.config,
            extensions: &self.extensions,
            epoch: self.epoch,
        };
        handler(&mut leader, step);
        let resignation = leader.take_resignation();
        self.report_commit_to_extensions(old_high_watermark);

        match resignation {
            Some(Resignation::Standard { preferred, why }) => {
                self.transition(step, Transition::Resigned { preferred }, why);
            }
            Some(Resignation::Handover(successor)) => self.hand_over(successor, step),
            None => {}
        }
    }

    /// The parts that a follower's handlers may change; `None` unless this node is a follower.
    pub(super) fn as_follower(&mut self) -> Option<FollowerContext<'_>> {
        let Role::Follower(state) = &mut self.role else {
            return None;
        };
        Some(FollowerContext {
            state,
            fetching: &mut self.fetching,
            log: &mut self.log,
            voters: &mut self.voters,
            calls: &mut self.calls,
            config: &self.config,
            epoch: self.epoch,
        })
    }

    /// Notifies the extensions if the high watermark has risen above `old_high_watermark`.
    pub(super) fn report_commit_to_extensions(&mut self, old_high_watermark: Option<Offset>) {
        if self.log.high_watermark() > old_high_watermark {
            let (extensions, state, _) = self.lend_extensions();
            extensions.on_commit(state);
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
                .is_some_and(|leader| leader.voter_changes.is_in_progress()),
            Input::UpgradeKraftVersion(_) | Input::Resign | Input::Shutdown { .. } => true,
            Input::WakeUp => self.voters.is_trying_new_address(&self.config),
            _ => false,
        }
    }

    /// Passes an input to its handler.
    pub(super) fn process(&mut self, input: Input, step: &mut Step) {
        let now = step.now.instant;
        match input {
            // Messages of other nodes, and the state of the connections to them.
            Input::Request {
                ticket,
                listener,
                request,
            } => self.handle_request(ticket, listener, request, step),
            Input::Answered { call, outcome } => self.on_call_ended(call, outcome, step),
            Input::Connecting(call) => drop(self.restart_call_timeout(call, now)),
            Input::Receiving(call) => self.on_partial_response(call, step),
            Input::PeerFound { peer, pre_vote } => {
                self.calls.on_peer_connected(peer, pre_vote, &self.voters);
            }
            Input::PeerLost { peer } => self.on_connection_lost(peer, step),
            Input::PeerUnreachable { peer } => {
                self.calls.on_peer_unreachable(peer, &self.voters, now);
            }

            // Timers. A halted node starts no election, so only its requests can time out.
            Input::WakeUp if self.extensions.is_halted() => self.expire_calls(step),
            Input::WakeUp => self.handle_timers(step),

            // The local disk.
            Input::Written(token) => self.on_write_completed(token, step),
            Input::SnapshotWritten(id) => self.log.on_snapshot_written(id),
            Input::SnapshotLoaded(loaded) => self.on_snapshot_loaded(loaded, step),
            Input::SnapshotPartWritten { id, end } => {
                self.fetching.on_snapshot_part_written(id, end);
            }
            Input::SnapshotFailed(id) => self.on_snapshot_invalid(id, step),
            Input::SnapshotDiskFull(id) => self.fetching.on_disk_full(id, &self.config, step),

            // Commands of the state machine and of the process.
            Input::Propose(proposal) => self.propose(proposal, step),
            Input::Clean(id) => self.log.delete_before(id, &mut self.voters, step),
            Input::UpgradeKraftVersion(level) => self.upgrade_kraft_version(level, step),
            Input::Resign => {
                self.with_leader(step, |leader, step| leader.resign_without_successor(step));
            }
            Input::Shutdown { deadline } => self.begin_shutdown(deadline, step),

            Input::AvoidLeading(_)
            | Input::PreferLeading(_)
            | Input::CaughtUp
            | Input::HasTopics
            | Input::BrokersWithReplicas(_) => self.extensions.on_input(input),
        }
    }

    fn handle_request(
        &mut self,
        ticket: Ticket,
        listener: Arc<str>,
        request: Request,
        step: &mut Step,
    ) {
        let is_leader = self.is_leader();
        let refusal = self.extensions.refuse_request(self.state(), &request, step);

        let mut response = match request {
            _ if let Some(refusal) = refusal => refusal,

            // Requests for any role.
            Request::Vote(vote) => Response::Vote(self.handle_vote(&listener, &vote, step)),
            Request::BeginQuorumEpoch(begin) => {
                Response::BeginQuorumEpoch(self.handle_begin_quorum_epoch(&listener, begin, step))
            }
            Request::EndQuorumEpoch(end) => {
                Response::EndQuorumEpoch(self.handle_end_quorum_epoch(&listener, &end, step))
            }
            Request::DescribeQuorum(_) => {
                Response::DescribeQuorum(self.describe_quorum(&listener, step.now))
            }

            // kraftd's variants of Vote and DescribeQuorum, which only read.
            Request::StatusQuery(query) => {
                Response::Vote(self.answer_status_query(&listener, &query, step.now))
            }
            Request::DescribeLocalStatus => {
                Response::DescribeQuorum(self.describe_with_local_status(&listener, step.now))
            }

            // Requests for the leader. Its handlers reply themselves, perhaps in a later step.
            Request::Fetch(fetch) if is_leader => {
                return self.with_leader(step, |leader, step| {
                    leader.handle_fetch(ticket, listener, fetch, step);
                });
            }
            Request::FetchSnapshot(fetch) if is_leader => {
                return self.with_leader(step, |leader, step| {
                    leader.handle_fetch_snapshot(ticket, &listener, fetch, step);
                });
            }
            Request::UpdateVoter(update) if is_leader => {
                return self.with_leader(step, |leader, step| {
                    leader.handle_update_voter(ticket, listener, update, step);
                });
            }
            Request::AddVoter(add) if is_leader => {
                return self.with_leader(step, |leader, step| {
                    leader.handle_add_voter(ticket, add, step);
                });
            }
            Request::RemoveVoter(remove) if is_leader => {
                return self.with_leader(step, |leader, step| {
                    leader.handle_remove_voter(ticket, remove, step);
                });
            }

            // The same requests on a node that does not lead.
            Request::Fetch(fetch) => self.refuse_fetch(&listener, &fetch),
            Request::FetchSnapshot(fetch) => self.refuse_fetch_snapshot(&listener, &fetch),
            Request::UpdateVoter(update) => self.refuse_update_voter(&listener, &update),
            Request::AddVoter(add) => {
                self.refuse_voter_change(ChangeKind::Add, add.cluster_id.as_deref())
            }
            Request::RemoveVoter(remove) => {
                self.refuse_voter_change(ChangeKind::Remove, remove.cluster_id.as_deref())
            }
        };

        self.attach_status_if_needed(&mut response, &listener, step.now);
        step.reply(ticket, response);
    }

    /// The write with this token is on stable storage.
    fn on_write_completed(&mut self, token: Token, step: &mut Step) {
        // A follower does not fetch while it writes, so that time was no silence of the leader.
        let now = step.now.instant;
        if self.is_follower_writing(now) {
            self.restart_fetch_timeout(now);
        }

        match self.log.on_write_completed(token, now) {
            // The leader's log counts towards a majority only as far as it is durable.
            CompletedWrite::Append { .. } => {
                self.with_leader(step, |leader, step| leader.advance_high_watermark(step));
            }
            CompletedWrite::QuorumState { started_at } => {
                self.on_election_state_written(now.since(started_at), now);
            }
            CompletedWrite::Deletion => {}
            CompletedWrite::Unexpected => {
                tracing::error!(token = token.0, "Ignored an unexpected completion (bug)");
            }
        }
    }

    /// This node handled no message while it wrote its election state for `write_ms`, so the
    /// timeout of its role is postponed.
    fn on_election_state_written(&mut self, write_ms: u64, now: Instant) {
        let (extensions, state, _) = self.lend_extensions();
        let allowance_ms = extensions.decide_write_allowance_ms(state, write_ms, now);
        self.role.on_election_state_durable(allowance_ms, now);
    }

    /// Appends the records of the state machine, if they were encoded for this epoch and log end.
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
        self.with_leader(step, |leader, step| leader.append(end, batches, step));
    }

    /// Finalizes the kraft.version `level`, if all voters support it (KIP-853).
    fn upgrade_kraft_version(&mut self, level: u16, step: &mut Step) {
        match self.check_kraft_version(level) {
            Ok(()) if level == self.kraft_version() => {}
            Ok(()) => self.with_leader(step, |leader, step| {
                leader.upgrade_kraft_version(level, step);
            }),
            Err(reason) => tracing::error!(level, reason, "Did not upgrade kraft.version"),
        }
    }
}
