//! AddRaftVoter and RemoveRaftVoter on the leader (KIP-853).
//!
//! A new voter set takes effect as soon as its record is in the leader's log. Each change adds or
//! removes one voter, so the majorities of two successive sets overlap. Those of the first and the
//! third set need not overlap, so only one change may be uncommitted at a time.
//!
//! Error codes, messages and the order of the checks are those of Kafka. Two further checks reject
//! a change that would end the quorum: a new voter that is no controller, and a removal without a
//! majority.

use super::change::{ChangeKind, ChangeStage, PendingChange, VoterChanges};
use super::endpoints::{
    are_within_limits, format_endpoints, format_key, format_keys, format_moved_voters, normalize,
};
use crate::raft::calls::{Call, CallKind};
use crate::raft::config::RaftConfig;
use crate::raft::leader::LeaderContext;
use crate::raft::leader::serve::NOT_LEADER_MESSAGE;
use crate::raft::messages::{
    AddVoterRequest, CallFault, ChangeVoterResponse, ControlRecord, LeaderHint, PeerRequest,
    PeerResponse, RemoveVoterRequest, Response, VoterNode, endpoint_address,
};
use crate::raft::output::PeerName;
use crate::raft::step::Step;
use crate::types::ids::base64url;
use crate::types::shell::replace_voter_commands;
use crate::types::{ErrorCode, Instant, NodeId, ReplicaKey, Ticket};

/// The error code and the message of a response to AddRaftVoter or RemoveRaftVoter.
type ChangeError = (ErrorCode, Option<String>);

fn request_timed_out(text: impl Into<String>) -> ChangeError {
    (ErrorCode::RequestTimedOut, Some(text.into()))
}

fn invalid_request(text: impl Into<String>) -> ChangeError {
    (ErrorCode::InvalidRequest, Some(text.into()))
}

impl ChangeKind {
    /// The response to a request of this kind.
    pub(in crate::raft) fn response(self, result: ChangeError) -> Response {
        let (error, message) = result;
        let response = ChangeVoterResponse { error, message };
        match self {
            Self::Add => Response::AddVoter(response),
            Self::Remove => Response::RemoveVoter(response),
        }
    }

    /// The verb for this change at the start of Kafka's messages.
    const fn verb(self) -> &'static str {
        match self {
            Self::Add => "Add",
            Self::Remove => "Remove",
        }
    }

    /// The "-ing" form of that verb, for the middle of Kafka's messages.
    const fn gerund(self) -> &'static str {
        match self {
            Self::Add => "adding",
            Self::Remove => "removing",
        }
    }
}

impl VoterChanges {
    /// Rejects all requests that wait, because this node no longer leads. `hint` names the leader
    /// on a given listener.
    pub(in crate::raft) fn reject_all(self, hint: impl Fn(&str) -> LeaderHint, step: &mut Step) {
        let checks = self.endpoint_checks.into_values();
        for waiting in checks.filter_map(|check| check.waiting) {
            waiting.respond(ErrorCode::NotLeaderOrFollower, &hint, step);
        }

        if let Some(pending) = self.pending
            && let Some(ticket) = pending.ticket
        {
            let error = (
                ErrorCode::NotLeaderOrFollower,
                Some(NOT_LEADER_MESSAGE.to_owned()),
            );
            step.reply(ticket, pending.kind.response(error));
        }
    }
}

impl LeaderContext<'_> {
    /// Begins to add a voter. Unless the request fails at once, its response follows in a later
    /// step.
    pub(in crate::raft) fn handle_add_voter(
        &mut self,
        ticket: Ticket,
        add: AddVoterRequest,
        step: &mut Step,
    ) {
        self.expire_pending_change(step);
        if let Err(error) = self.begin_addition(ticket, add, step) {
            step.reply(ticket, ChangeKind::Add.response(error));
        }
    }

    /// Validates the request, and asks the new voter for its supported versions.
    /// [`Self::on_new_voter_versions`] continues.
    fn begin_addition(
        &mut self,
        ticket: Ticket,
        add: AddVoterRequest,
        step: &mut Step,
    ) -> Result<(), ChangeError> {
        self.check_cluster_and_voter(add.cluster_id.as_deref(), add.voter, ChangeKind::Add)?;
        let voter = add.voter;
        let now = step.now.instant;

        let endpoints = normalize(add.endpoints);
        let Some(peer) = self.peer_at(voter.id, &endpoints) else {
            let listener = self.config.peer_listener();
            return Err(invalid_request(format!(
                "Add voter request didn't include the endpoint ({}) for the default listener \
                 ListenerName({listener})",
                format_endpoints(&endpoints),
            )));
        };
        if !are_within_limits(&endpoints) {
            let text = "Add voter request includes too many endpoints, or too long host names";
            return Err(invalid_request(text));
        }

        self.check_last_change_committed(now, ChangeKind::Add)?;

        // A node id may be in the voter set only once, whatever its directory id.
        if self.voters.ids().contains(&voter.id) {
            let text = format!(
                "The voter id for {} is already part of the set of voters {}.",
                format_key(voter),
                format_keys(self.voters.nodes())
            );
            return Err((ErrorCode::DuplicateVoter, Some(text)));
        }

        if !self.calls.can_send_to(peer.name, now) {
            return Err(request_timed_out(format!(
                "New voter {} is not ready to receive requests",
                format_key(voter)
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
        self.state.voter_changes.pending = Some(PendingChange {
            ticket: Some(ticket),
            kind,
            deadline: now.plus_ms(self.config.request_timeout_ms),
            stage,
        });
    }

    /// The node that is to be added has responded to ApiVersions, or has failed to.
    pub(in crate::raft) fn on_new_voter_versions(
        &mut self,
        call: Call,
        outcome: Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        let pending = self.state.voter_changes.pending.as_ref();
        let stage = pending.map(|pending| &pending.stage);
        let Some(&ChangeStage::CheckingVersions { voter, .. }) = stage else {
            return;
        };
        if call.peer != PeerName::Node(voter.id) {
            return;
        }

        let (code, reason) = match outcome {
            Ok(PeerResponse::Versions { kraft_versions }) => {
                match self.append_new_voter(voter, kraft_versions, step) {
                    Ok(()) => return,
                    Err(error) => error,
                }
            }
            Ok(PeerResponse::NoController) => invalid_request(format!(
                "Aborted add voter operation for {} since its endpoint is not a controller \
                 listener",
                format_key(voter)
            )),
            // The request's own timeout will end the change.
            Err(CallFault::Silent) => return,
            Err(CallFault::Closed) => versions_error("BROKER_NOT_AVAILABLE"),
            Err(CallFault::Unsupported) => versions_error("UNSUPPORTED_VERSION"),
            Ok(_) | Err(CallFault::Garbage) => versions_error("NETWORK_EXCEPTION"),
        };

        tracing::info!(%code, reason, "Did not add a voter");
        self.respond_to_pending_change((code, reason), step);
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
            return Err(invalid_request(format!(
                "Aborted add voter operation for {} since the kraft.version range {range} doesn't \
                 support the finalized version {level}",
                format_key(voter)
            )));
        };

        // The new voter counts towards the majority at once, so a lagging one would delay commits.
        if !self.state.progress().is_caught_up(voter, step.now.instant) {
            return Err(request_timed_out(format!(
                "Aborted add voter operation for {} since it is lagging behind",
                format_key(voter)
            )));
        }

        let Some(pending) = self.state.voter_changes.pending.as_mut() else {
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
        let ticket = if ack_when_committed {
            None
        } else {
            pending.ticket.take()
        };

        let mut nodes = self.voters.nodes().to_vec();
        nodes.push(VoterNode {
            key: voter,
            endpoints,
            kraft_versions: supported,
        });
        self.append_voter_set(nodes, step);

        // This client does not wait for the commit.
        if let Some(ticket) = ticket {
            step.reply(ticket, ChangeKind::Add.response((ErrorCode::None, None)));
        }
        Ok(())
    }

    /// Appends the voter set without a voter. The response waits for its commit. A leader that
    /// removes itself leads until then, but its own log no longer counts towards the majority.
    pub(in crate::raft) fn handle_remove_voter(
        &mut self,
        ticket: Ticket,
        remove: RemoveVoterRequest,
        step: &mut Step,
    ) {
        self.expire_pending_change(step);
        let now = step.now.instant;
        match self.voter_set_after_removal(&remove, now) {
            Ok(nodes) => {
                let stage = ChangeStage::Appended(self.log.end());
                self.set_pending_change(ticket, ChangeKind::Remove, stage, now);
                self.append_voter_set(nodes, step);
            }
            Err(error) => step.reply(ticket, ChangeKind::Remove.response(error)),
        }
    }

    /// The voter set that the request asks for, if the leader may append it now.
    fn voter_set_after_removal(
        &self,
        remove: &RemoveVoterRequest,
        now: Instant,
    ) -> Result<Vec<VoterNode>, ChangeError> {
        let kind = ChangeKind::Remove;
        self.check_cluster_and_voter(remove.cluster_id.as_deref(), remove.voter, kind)?;
        self.check_last_change_committed(now, kind)?;

        // The voter must exist, and must not be the last one.
        let mut nodes = self.voters.nodes().to_vec();
        nodes.retain(|node| node.key != remove.voter);
        if nodes.len() == self.voters.nodes().len() || nodes.is_empty() {
            let text = format!(
                "Cannot remove voter {} from the set of voters {}",
                format_key(remove.voter),
                format_keys(self.voters.nodes())
            );
            return Err((ErrorCode::VoterNotFound, Some(text)));
        }

        self.check_majority_fetches(&nodes, remove.voter, now)?;
        Ok(nodes)
    }

    /// Checks that a majority of the remaining voters `nodes` fetches. The new voter set takes
    /// effect at once. Without its majority, the leader would resign, and no election could succeed
    /// until the silent voters return.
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

        Err(request_timed_out(format!(
            "Cannot remove voter {} since the others would have no majority: the voters {} are not \
             fetching. Start or remove those first",
            format_key(removed),
            format_keys(&silent)
        )))
    }

    fn check_cluster_and_voter(
        &self,
        cluster_id: Option<&str>,
        voter: ReplicaKey,
        kind: ChangeKind,
    ) -> Result<(), ChangeError> {
        check_cluster_of_change(self.config, cluster_id)?;
        if voter.id < NodeId(0) || voter.directory.is_nil() {
            return Err(invalid_request(format!(
                "{} voter request didn't include a valid voter",
                kind.verb()
            )));
        }
        Ok(())
    }

    /// Checks that the voter set may change now: no other change is in progress or uncommitted.
    fn check_last_change_committed(
        &self,
        now: Instant,
        kind: ChangeKind,
    ) -> Result<(), ChangeError> {
        if self.state.voter_changes.is_pending(now) {
            return Err(request_timed_out(
                "Request timed out waiting for leader to handle previous voter change request",
            ));
        }

        // An earlier leader may have appended another change that this leader lacks. The first
        // commit of this epoch ensures that such a change can never be committed.
        let Some(committed) = self.high_watermark_in_epoch() else {
            return Err(request_timed_out(
                "Request timed out waiting for leader to establish HWM and fence previous voter \
                 changes",
            ));
        };

        let level = self.voters.kraft_version();
        if level == 0 {
            let text = format!(
                "Cluster doesn't support {} voter because the kraft.version feature is {level}",
                kind.gerund()
            );
            return Err((ErrorCode::UnsupportedVersion, Some(text)));
        }

        let changed_at = match self.voters.changed_at() {
            Some(offset) if offset < committed => return Ok(()),
            Some(offset) => format!("Optional[{offset}]"),
            None => "Optional.empty".to_owned(),
        };
        Err(request_timed_out(format!(
            "Request timed out waiting for voters to commit the latest voter change at \
             {changed_at} with HWM {committed}"
        )))
    }

    /// Appends a new voter set, which takes effect at once.
    pub(super) fn append_voter_set(&mut self, mut nodes: Vec<VoterNode>, step: &mut Step) {
        nodes.sort_by_key(|node| node.key.id);
        tracing::info!(
            voters = format_keys(&nodes),
            moved = format_moved_voters(self.voters.nodes(), &nodes),
            offset = self.log.end().0,
            "The voters change"
        );

        self.append_control(vec![ControlRecord::Voters(nodes)], step);
        self.complete_waiting_fetches(step);

        // A smaller voter set may have a majority for more records.
        self.advance_high_watermark(step);
    }

    /// After a rise of the high watermark, responds to the pending change if it is committed. A
    /// leader that is not in the committed voter set resigns.
    pub(in crate::raft) fn complete_committed_change(&mut self, step: &mut Step) {
        let Some(committed) = self.log.high_watermark() else {
            return;
        };
        if let Some(pending) = &self.state.voter_changes.pending
            && let ChangeStage::Appended(offset) = pending.stage
            && offset < committed
        {
            self.respond_to_pending_change((ErrorCode::None, None), step);
        }

        // A leader that owes an epoch bump must first commit its beginning. Otherwise the next
        // leader would not know that it is needed.
        let is_committed = self.voters.changed_at().is_some_and(|at| at < committed);
        if is_committed && self.voters.find(self.config.node).is_none() && !self.owes_epoch_bump() {
            self.resign(step, "removed from the voters");
        }
    }

    /// Responds with REQUEST_TIMED_OUT if the pending change has run out of time.
    pub(in crate::raft) fn expire_pending_change(&mut self, step: &mut Step) {
        if self.state.voter_changes.pending_deadline() <= step.now.instant {
            self.respond_to_pending_change(request_timed_out("The request timed out."), step);
        }
    }

    /// Ends the pending change, and sends its response unless the client already has one.
    fn respond_to_pending_change(&mut self, result: ChangeError, step: &mut Step) {
        if let Some(pending) = self.state.voter_changes.pending.take()
            && let Some(ticket) = pending.ticket
        {
            step.reply(ticket, pending.kind.response(result));
        }
    }

    /// Warns, once in an epoch, if an observer has the node id of a voter, but another directory
    /// id.
    pub(in crate::raft) fn warn_of_replaced_directory(&mut self, observer: ReplicaKey) {
        let mut voters = self.voters.nodes().iter();
        if let Some(voter) = voters.find(|node| node.key.id == observer.id)
            && let Some(endpoint) = self.config.endpoints.first()
            && self
                .state
                .voter_changes
                .warned_of_new_directory
                .insert(observer.id)
        {
            let address = endpoint_address(endpoint).to_string();
            let [remove, add] = replace_voter_commands(&address, None, voter.key);
            tracing::warn!(
                "Node {} fetches with directory id {}, but the voter has directory id {}, so the \
                 node does not vote. If the node's disk was replaced, run `{remove}`, then \
                 `{add}`; controller.quorum.auto.join.enable=true on that node does both. If the \
                 original voter is still running, do not remove it: a broker or another controller \
                 is using the same node.id",
                observer.id,
                base64url(observer.directory),
                base64url(voter.key.directory),
            );
        }
    }
}

/// Rejects AddRaftVoter or RemoveRaftVoter for another cluster, with Kafka's message.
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

/// The error for a new voter that has not answered ApiVersions. Kafka's message lacks the voter's
/// name after "for" too.
fn versions_error(error: &str) -> ChangeError {
    request_timed_out(format!(
        "Aborted add voter operation for since API_VERSIONS returned an error {error}"
    ))
}
