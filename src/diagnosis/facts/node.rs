//! Collects the facts for the checks inside a running node. The node converts its own status and
//! the other voters' last responses into the types that a CLI command gets from its queries, so
//! both can run the same checks.

use std::collections::BTreeMap;
use std::sync::Arc;

use kraftd_common::reason::{CallStep, FailedCall, Reason};
use kraftd_core::image::Image;
use kraftd_core::node::{Connection, Replica, Status};
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::format::age_ms;
use kraftd_core::types::report::{NodeReport, Refusal};
use kraftd_core::types::silence::BROKER_SILENT_MS;
use kraftd_core::types::{Epoch, HostPort, NodeId, Timestamp};

use super::quorum::{Contact, QuorumView};
use super::voter::{Answer, AnswerRoute, VoterFacts};
use crate::health::{self, LastApplied};

/// The state of the running node in which the checks are evaluated.
#[derive(Clone, Debug)]
pub struct LocalNode {
    pub status: Arc<Status>,
    pub last_applied: LastApplied,
    /// The listeners whose certificate is overdue for a renewal, each with the time of its expiry.
    pub expiring_certificates: Vec<(String, Timestamp)>,
}

/// The result of this node's last query of another voter.
#[derive(Clone, Debug)]
pub struct VoterQueryResult {
    /// The leader and epoch that this node knew when it sent the query.
    pub leadership_at_query: Option<(NodeId, Epoch)>,
    pub view: Result<VoterFacts, Reason>,
    /// The time since the voter was last known to be down or restarting: since this node last saw
    /// it down, or saw it register with a new incarnation.
    pub since_return_ms: Option<u64>,
}

/// The leader that this node knows, with its epoch.
pub fn leadership(status: &Status) -> Option<(NodeId, Epoch)> {
    status.leader.map(|id| (id, status.epoch))
}

/// Builds the [`QuorumView`] from a node's status, which has the leader's latest report on the
/// replicas.
pub fn quorum_view(status: &Status) -> QuorumView {
    let leader = health::leader_progress(status).map(|replica| replica.id);
    let voters = status
        .voters
        .iter()
        .map(|voter| health::reported_progress(status, voter));
    let observers = if status.leader.is_some() {
        &status.observers[..]
    } else {
        &[]
    };
    let observers = observers
        .iter()
        .map(|observer| health::reported_progress(status, observer));
    let is_java = |id: &NodeId| status.is_kraftd_by_node.get(id) == Some(&false);

    QuorumView {
        // Just after an election, the list is incomplete, because the brokers need time to find the
        // new leader.
        lists_all_observers: leader.is_some()
            && age_ms(status.leader_since, status.at) > BROKER_SILENT_MS,
        is_dynamic: (!status.voters.is_empty()).then_some(status.kraft_version > 0),
        broker_notes: status.broker_notes.clone(),
        protections: status.protections.clone(),
        refused_nodes: status
            .refusals
            .iter()
            .filter_map(Refusal::excluded_node)
            .collect(),
        java_voters: status
            .voters
            .iter()
            .map(|voter| voter.id)
            .filter(is_java)
            .collect(),
        ..QuorumView::new(leader, voters.collect(), observers)
    }
}

/// Builds the query results that a CLI command would get: one for each voter and, while there is no
/// leader, one for each bootstrap server whose connection fails. `report` is what this node reports
/// about itself.
pub fn controller_answers(
    status: &Status,
    image: &Image,
    report: NodeReport,
    last_queries: &BTreeMap<NodeId, VoterQueryResult>,
) -> Vec<Answer> {
    let mut answers = Vec::from_iter(local_answer(status, report));

    let other_voters = status
        .voters
        .iter()
        .filter(|voter| voter.id != status.node_id);
    answers.extend(other_voters.filter_map(|voter| {
        let address = HostPort::parse(voter.address.as_deref()?)?;
        let last_query = last_queries.get(&voter.id);
        let view = view_of_voter(status, voter, &address, last_query);
        Some(Answer {
            address,
            route: AnswerRoute::PeriodicQuery(voter.id),
            view,
            since_return_ms: last_query.and_then(|query| query.since_return_ms),
        })
    }));

    if status.leader.is_none() {
        let failing_servers = failing_bootstrap_servers(status, &answers);
        answers.extend(failing_servers);
    }

    // A CLI command needs extra requests and permissions to get the registered controllers and
    // `metadata.version`. A running node copies both from its image.
    let controller_addresses = BTreeMap::from_iter(
        image
            .controllers()
            .iter()
            .filter_map(|(id, node)| Some((*id, node.endpoints.first()?.address()))),
    );
    let metadata_version_level = image.features().level(METADATA_VERSION);
    for view in answers.iter_mut().flat_map(|answer| &mut answer.view) {
        view.registered_controllers
            .clone_from(&controller_addresses);
        view.feature_levels
            .insert(METADATA_VERSION.to_owned(), metadata_version_level);
    }
    answers
}

/// A failed query result for each bootstrap server whose connection fails. Addresses that are
/// already in `voter_answers` are skipped.
fn failing_bootstrap_servers(status: &Status, voter_answers: &[Answer]) -> Vec<Answer> {
    let servers = status.bootstrap_servers.iter();
    Vec::from_iter(servers.filter_map(|(address, connection)| {
        let address = HostPort::parse(address)?;
        let view = Err(connection_failure(connection, &address)?);
        let is_new = voter_answers.iter().all(|answer| answer.address != address);
        is_new.then_some(Answer {
            address,
            route: AnswerRoute::UserGiven,
            view,
            since_return_ms: None,
        })
    }))
}

/// The result that a CLI command would get by querying this node. `None` if this node is only an
/// observer.
fn local_answer(status: &Status, report: NodeReport) -> Option<Answer> {
    if status.is_observer {
        return None;
    }

    let mut response = status.local_quorum_description.clone()?;
    let local_status = response.local_status.as_mut()?;
    local_status.report = report;
    local_status.topics = status.conflict_topic_count;

    let local_voter = status
        .voters
        .iter()
        .find(|voter| voter.id == status.node_id);
    let address = local_voter
        .and_then(|voter| HostPort::parse(voter.address.as_deref()?))
        .unwrap_or_default();

    let mut view = VoterFacts::default();
    view.add_response(response, &address);
    Some(Answer {
        address,
        route: AnswerRoute::PeriodicQuery(status.node_id),
        view: Ok(view),
        since_return_ms: None,
    })
}

/// Why the Raft connection from this node to a voter fails.
fn raft_connection_failure(status: &Status, voter: &Replica, address: &HostPort) -> Option<Reason> {
    // While there is a leader, only voters keep connections to the other voters. If this node is an
    // observer, its last connection error may be outdated.
    if !status.is_voter() && status.leader.is_some() {
        return None;
    }
    connection_failure(voter.connection.as_ref()?, address)
}

fn connection_failure(connection: &Connection, address: &HostPort) -> Option<Reason> {
    Some(Reason::Failed(FailedCall {
        step: CallStep::Connect,
        tried: Vec::new(),
        is_expired: false,
        is_rejection: false,
        symptom: None,
        error: connection.error.clone()?,
        address: address.to_string(),
    }))
}

/// What another voter has reported, or why it could not be queried. This combines the last query of
/// that voter with the local Raft state.
fn view_of_voter(
    status: &Status,
    voter: &Replica,
    address: &HostPort,
    last_query: Option<&VoterQueryResult>,
) -> Result<VoterFacts, Reason> {
    let mut result = last_query.map_or(Err(Reason::Unanswered), |query| query.view.clone());
    let is_leader = status.leader == Some(voter.id);
    let precedes_election =
        last_query.is_some_and(|query| query.leadership_at_query != leadership(status));
    match &mut result {
        // Drop the leader information in the response if the query preceded an election, or if the
        // voter is the leader, whose latest report is added below. It could contradict the current
        // leader.
        Ok(view) if is_leader || precedes_election => {
            view.leader_hint = None;
            view.leader_response = None;
        }
        // Ignore a connection failure from before the last election. In a rolling restart, the old
        // leader was stopped only after this voter had come back.
        Err(Reason::Failed(call)) if precedes_election && call.step <= CallStep::Connect => {
            result = Err(Reason::Unanswered);
        }
        _ => {}
    }

    if is_leader && let Some(response) = &status.leader_quorum_description {
        let mut view = result.unwrap_or_default();
        view.add_response(response.clone(), address);
        return Ok(view);
    }

    // The Raft connection notices a failure sooner than the periodic query. But if the query has
    // failed too, keep its error, which says at which stage the connection fails.
    if !matches!(result, Err(Reason::Failed(_)))
        && let Some(failure) = raft_connection_failure(status, voter, address)
    {
        result = Err(failure);
    }

    // A voter that still fetches from the leader is not down, even if this node cannot reach it,
    // for example because of a firewall. So its error is not reported as a failed call.
    let contact = health::replica_fault(status, voter).map(|fault| fault.state);
    let may_be_running = status.leader.is_some() && contact != Some(Contact::NotFetching);
    match result {
        Err(Reason::Failed(call)) if may_be_running => Err(Reason::Other(call.error)),
        result => result,
    }
}
