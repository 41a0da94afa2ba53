//! AddRaftVoter and RemoveRaftVoter on the leader (KIP-853).
//!
//! A new voter set is valid as soon as its record is in the leader's log. So only one change may be
//! uncommitted: majorities of the first and of the third set need not overlap. Error codes,
//! messages and the order of the checks are those of Kafka. Two further checks reject a change that
//! would end the quorum: a new voter that is no controller, and a removal without a majority.

use super::change::{ChangeKind, ChangeStage, PendingChange, VoterChange};
use super::endpoints::{are_small, endpoints_text, key_text, keys_text, moved_text, normalize};
use crate::raft::calls::{Call, CallKind};
use crate::raft::config::RaftConfig;
use crate::raft::leader::AsLeader;
use crate::raft::leader::serve::NOT_LEADER;
use crate::raft::messages::{
    AddVoterRequest, CallFault, ChangeVoterResponse, ControlRecord, LeaderHint, PeerRequest,
    PeerResponse, RemoveVoterRequest, Response, VoterNode,
};
use crate::raft::output::PeerName;
use crate::raft::step::Step;
use crate::types::ids::base64url;
use crate::types::shell::replace_voter_commands;
use crate::types::{ErrorCode, Instant, NodeId, ReplicaKey, Ticket};

/// Code and message for the client.
type ChangeError = (ErrorCode, Option<String>);

fn timed_out(text: impl Into<String>) -> ChangeError {
    (ErrorCode::RequestTimedOut, Some(text.into()))
}

fn invalid(text: impl Into<String>) -> ChangeError {
    (ErrorCode::InvalidRequest, Some(text.into()))
}

impl ChangeKind {
    pub(in crate::raft) fn response(self, (error, message): ChangeError) -> Response {
        let response = ChangeVoterResponse { error, message };
        match self {
            Self::Add => Response::AddVoter(response),
            Self::Remove => Response::RemoveVoter(response),
        }
    }

    /// For Kafka's messages.
    const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Add => ("Add", "adding"),
            Self::Remove => ("Remove", "removing"),
        }
    }
}

impl VoterChange {
    /// This node no longer leads.
    pub(in crate::raft) fn abandon(self, hint: impl Fn(&str) -> LeaderHint, step: &mut Step) {
        for waiting in self.moves.into_values().filter_map(|it| it.waiting) {
            waiting.respond(ErrorCode::NotLeaderOrFollower, &hint, step);
        }
        if let Some(pending) = self.pending
            && let Some(ticket) = pending.ticket
        {
            let error = (ErrorCode::NotLeaderOrFollower, Some(NOT_LEADER.to_owned()));
            step.reply(ticket, pending.kind.response(error));
        }
    }
}

impl AsLeader<'_> {
    pub(in crate::raft) fn add_voter(
        &mut self,
        ticket: Ticket,
        add: AddVoterRequest,
        step: &mut Step,
    ) {
        self.check_change_timeout(step);
        if let Err(error) = self.check_new_voter(ticket, add, step) {
            step.reply(ticket, ChangeKind::Add.response(error));
        }
    }

    /// Sends ApiVersions to the new voter; [`Self::versions_received`] continues.
    fn check_new_voter(
        &mut self,
        ticket: Ticket,
        add: AddVoterRequest,
        step: &mut Step,
    ) -> Result<(), ChangeError> {
        self.check_request(add.cluster_id.as_deref(), add.voter, ChangeKind::Add)?;
        let (voter, now) = (add.voter, step.now.instant);
        let endpoints = normalize(add.endpoints);
        let Some(peer) = self.peer_at(voter.id, &endpoints) else {
            let listener = self.config.peer_listener();
            return Err(invalid(format!(
                "Add voter request didn't include the endpoint ({}) for the default listener \
                 ListenerName({listener})",
                endpoints_text(&endpoints),
            )));
        };
        if !are_small(&endpoints) {
            let text = "Add voter request includes too many endpoints, or too long host names";
            return Err(invalid(text));
        }
        self.check_no_change_pending(now, ChangeKind::Add)?;
        if self.voters.ids().contains(&voter.id) {
            let text = format!(
                "The voter id for {} is already part of the set of voters {}.",
                key_text(voter),
                keys_text(self.voters.nodes())
            );
            return Err((ErrorCode::DuplicateVoter, Some(text)));
        }
        if !self.calls.is_free(peer.name, now) {
            return Err(timed_out(format!(
                "New voter {} is not ready to receive requests",
                key_text(voter)
            )));
        }
        self.send(peer, CallKind::Versions, PeerRequest::Versions, step);
        let stage = ChangeStage::CheckingVersions {
            voter,
            endpoints,
            ack_when_committed: add.ack_when_committed,
        };
        self.set_pending_change(ticket, ChangeKind::Add, stage, now);
        Ok(())
    }

    fn set_pending_change(
        &mut self,
        ticket: Ticket,
        kind: ChangeKind,
        stage: ChangeStage,
        now: Instant,
    ) {
        self.state.change.pending = Some(PendingChange {
            ticket: Some(ticket),
            kind,
            deadline: now.plus_ms(self.config.request_timeout_ms),
            stage,
        });
    }

    /// The new voter responded to ApiVersions, or failed to.
    pub(in crate::raft) fn versions_received(
        &mut self,
        call: Call,
        outcome: Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        let Some(ChangeStage::CheckingVersions { voter, .. }) = self
            .state
            .change
            .pending
            .as_ref()
            .map(|pending| &pending.stage)
        else {
            return;
        };
        let voter = *voter;
        if call.peer != PeerName::Node(voter.id) {
            return;
        }
        let failure = match outcome {
            Ok(PeerResponse::Versions { kraft_versions }) => {
                match self.append_new_voter(voter, kraft_versions, step) {
                    Ok(()) => return,
                    Err(error) => error,
                }
            }
            Ok(PeerResponse::NoController) => invalid(format!(
                "Aborted add voter operation for {} since its endpoint is no controller listener",
                key_text(voter)
            )),
            // The timeout of the whole change applies.
            Err(CallFault::Silent) => return,
            Err(CallFault::Closed) => versions_error("BROKER_NOT_AVAILABLE"),
            Err(CallFault::Unsupported) => versions_error("UNSUPPORTED_VERSION"),
            Ok(_) | Err(CallFault::Garbage) => versions_error("NETWORK_EXCEPTION"),
        };
        tracing::info!(code = %failure.0, reason = failure.1, "Did not add a voter");
        self.end_change(failure, step);
    }

    /// Appends the voter set with the new voter if it supports kraft.version and is caught up.
    fn append_new_voter(
        &mut self,
        voter: ReplicaKey,
        kraft_versions: Option<(u16, u16)>,
        step: &mut Step,
    ) -> Result<(), ChangeError> {
        let level = self.voters.kraft_version();
        let supported = kraft_versions.filter(|(min, max)| (*min..=*max).contains(&level));
        let Some(supported) = supported else {
            let range = match kraft_versions {
                // The closing parenthesis is missing in Kafka, too.
                Some((min, max)) => format!("(min: {min}, max: {max}"),
                None => "(min: 0, max: 0)".to_owned(),
            };
            return Err(invalid(format!(
                "Aborted add voter operation for {} since the kraft.version range {range} doesn't \
                 support the finalized version {level}",
                key_text(voter)
            )));
        };
        if !self.state.progress().is_caught_up(voter, step.now.instant) {
            return Err(timed_out(format!(
                "Aborted add voter operation for {} since it is lagging behind",
                key_text(voter)
            )));
        }
        let Some(pending) = self.state.change.pending.as_mut() else {
            return Ok(());
        };
        let appended = ChangeStage::Appended(self.log.end());
        let ChangeStage::CheckingVersions {
            endpoints,
            ack_when_committed,
            ..
        } = std::mem::replace(&mut pending.stage, appended)
        else {
            return Ok(());
        };
        let ticket = pending.ticket.take_if(|_| !ack_when_committed);
        let mut nodes = self.voters.nodes().to_vec();
        nodes.push(VoterNode {
            key: voter,
            endpoints,
            kraft_versions: supported,
        });
        self.append_voters(nodes, step);
        if let Some(ticket) = ticket {
            step.reply(ticket, ChangeKind::Add.response((ErrorCode::None, None)));
        }
        Ok(())
    }

    /// A leader that removes itself leads until the new voter set is committed, but its own log
    /// does not count.
    pub(in crate::raft) fn remove_voter(
        &mut self,
        ticket: Ticket,
        remove: RemoveVoterRequest,
        step: &mut Step,
    ) {
        self.check_change_timeout(step);
        let now = step.now.instant;
        match self.voters_without(&remove, now) {
            Ok(nodes) => {
                let stage = ChangeStage::Appended(self.log.end());
                self.set_pending_change(ticket, ChangeKind::Remove, stage, now);
                self.append_voters(nodes, step);
            }
            Err(error) => step.reply(ticket, ChangeKind::Remove.response(error)),
        }
    }

    fn voters_without(
        &self,
        remove: &RemoveVoterRequest,
        now: Instant,
    ) -> Result<Vec<VoterNode>, ChangeError> {
        let kind = ChangeKind::Remove;
        self.check_request(remove.cluster_id.as_deref(), remove.voter, kind)?;
        self.check_no_change_pending(now, kind)?;
        let mut nodes = self.voters.nodes().to_vec();
        nodes.retain(|node| node.key != remove.voter);
        if nodes.len() == self.voters.nodes().len() || nodes.is_empty() {
            let text = format!(
                "Cannot remove voter {} from the set of voters {}",
                key_text(remove.voter),
                keys_text(self.voters.nodes())
            );
            return Err((ErrorCode::VoterNotFound, Some(text)));
        }
        self.check_majority_fetches(&nodes, remove.voter, now)?;
        Ok(nodes)
    }

    /// The new voter set is valid at once. Without a majority of it, the leader resigns, and no
    /// election succeeds until the silent voters return.
    fn check_majority_fetches(
        &self,
        nodes: &[VoterNode],
        removed: ReplicaKey,
        now: Instant,
    ) -> Result<(), ChangeError> {
        let is_silent = |node: &&VoterNode| {
            let age_ms = self.state.progress().fetch_age_ms(node.key, now);
            let fetches = age_ms.is_some_and(|ms| ms < self.config.fetch_timeout_ms * 3 / 2);
            !fetches && !node.key.names(self.config.node)
        };
        let silent = Vec::from_iter(nodes.iter().filter(is_silent).cloned());
        if (nodes.len() - silent.len()) * 2 > nodes.len() {
            return Ok(());
        }
        Err(timed_out(format!(
            "Cannot remove voter {} since the others would have no majority: the voters {} do not \
             fetch. Start or remove those first",
            key_text(removed),
            keys_text(&silent)
        )))
    }

    fn check_request(
        &self,
        cluster_id: Option<&str>,
        voter: ReplicaKey,
        kind: ChangeKind,
    ) -> Result<(), ChangeError> {
        check_cluster_of_change(self.config, cluster_id)?;
        if voter.id < NodeId(0) || voter.directory.is_nil() {
            return Err(invalid(format!(
                "{} voter request didn't include a valid voter",
                kind.words().0
            )));
        }
        Ok(())
    }

    /// Checks that the last change is committed by this leader.
    fn check_no_change_pending(&self, now: Instant, kind: ChangeKind) -> Result<(), ChangeError> {
        if self.state.change.is_pending(now) {
            return Err(timed_out(
                "Request timed out waiting for leader to handle previous voter change request",
            ));
        }
        let Some(committed) = self.committed_in_epoch() else {
            return Err(timed_out(
                "Request timed out waiting for leader to establish HWM and fence previous voter \
                 changes",
            ));
        };
        let level = self.voters.kraft_version();
        if level == 0 {
            let text = format!(
                "Cluster doesn't support {} voter because the kraft.version feature is {level}",
                kind.words().1
            );
            return Err((ErrorCode::UnsupportedVersion, Some(text)));
        }
        let changed_at = match self.voters.changed_at() {
            Some(offset) if offset < committed => return Ok(()),
            Some(offset) => format!("Optional[{offset}]"),
            None => "Optional.empty".to_owned(),
        };
        Err(timed_out(format!(
            "Request timed out waiting for voters to commit the latest voter change at \
             {changed_at} with HWM {committed}"
        )))
    }

    /// Appends a new voter set, which is valid at once.
    pub(super) fn append_voters(&mut self, mut nodes: Vec<VoterNode>, step: &mut Step) {
        nodes.sort_by_key(|node| node.key.id);
        tracing::info!(
            voters = keys_text(&nodes),
            moved = moved_text(self.voters.nodes(), &nodes),
            offset = self.log.end().0,
            "The voters change"
        );
        self.append_control(vec![ControlRecord::Voters(nodes)], step);
        self.complete_waiting_fetches(step);
        // A smaller voter set may have a majority for more records.
        self.advance_high_watermark(step);
    }

    /// The high watermark rose: completes the pending change. A leader that is not in the committed
    /// voter set resigns, but not before the log shows its gap to the next leader.
    pub(in crate::raft) fn check_change_committed(&mut self, step: &mut Step) {
        let Some(committed) = self.log.high_watermark() else {
            return;
        };
        if let Some(pending) = &self.state.change.pending
            && let ChangeStage::Appended(offset) = pending.stage
            && offset < committed
        {
            self.end_change((ErrorCode::None, None), step);
        }
        let is_committed = self.voters.changed_at().is_some_and(|at| at < committed);
        if is_committed && self.voters.find(self.config.node).is_none() && !self.owes_gap() {
            self.resign(step, "removed from the voters");
        }
    }

    pub(in crate::raft) fn check_change_timeout(&mut self, step: &mut Step) {
        if self.state.change.deadline() <= step.now.instant {
            self.end_change(timed_out("The request timed out."), step);
        }
    }

    fn end_change(&mut self, result: ChangeError, step: &mut Step) {
        if let Some(pending) = self.state.change.pending.take()
            && let Some(ticket) = pending.ticket
        {
            step.reply(ticket, pending.kind.response(result));
        }
    }

    /// Warns, once in an epoch, if an observer has the id of a voter.
    pub(in crate::raft) fn log_wiped_voter(&mut self, observer: ReplicaKey) {
        let mut voters = self.voters.nodes().iter();
        if let Some(voter) = voters.find(|node| node.key.id == observer.id)
            && let Some((_, host, port)) = self.config.endpoints.first()
            && self.state.change.wiped.insert(observer.id)
        {
            let [remove, add] = replace_voter_commands(&format!("{host}:{port}"), None, voter.key);
            tracing::warn!(
                "Node {} fetches with directory id {}, but the voter has directory id {}, so the \
                 node does not vote. If its disk was replaced, run `{remove}`, then `{add}`; \
                 controller.quorum.auto.join.enable=true on that node does both. If the voter \
                 still runs, keep it: a broker or another controller has its id",
                observer.id,
                base64url(observer.directory),
                base64url(voter.key.directory),
            );
        }
    }
}

pub(in crate::raft) fn check_cluster_of_change(
    config: &RaftConfig,
    cluster_id: Option<&str>,
) -> Result<(), ChangeError> {
    let Some(id) = cluster_id.filter(|id| *id != config.cluster_id) else {
        return Ok(());
    };
    let text = format!(
        "The given id \"{id}\" doesn't match the cluster id \"{}\"",
        config.cluster_id
    );
    Err((ErrorCode::InconsistentClusterId, Some(text)))
}

/// The name after "for" is missing in Kafka, too.
fn versions_error(error: &str) -> ChangeError {
    timed_out(format!(
        "Aborted add voter operation for since API_VERSIONS returned an error {error}"
    ))
}
