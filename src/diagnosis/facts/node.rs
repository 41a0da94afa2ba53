//! A running node as the source of facts. The node turns its status and the last answers of the
//! other voters into what a command gets from its own survey, so both can use the same rules.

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
use super::voter::{Answer, VoterFacts, Way};
use crate::health::{self, Applied};

/// The node that makes the diagnosis.
#[derive(Clone, Debug)]
pub struct OwnNode {
    pub status: Arc<Status>,
    pub applied: Applied,
    /// The listeners whose certificate is overdue for a renewal, each with its end.
    pub expiring: Vec<(String, Timestamp)>,
}

/// The result of this node's last query of another voter.
#[derive(Clone, Debug)]
pub struct Heard {
    /// The [`leadership`] of this node when it asked.
    pub under: Option<(NodeId, Epoch)>,
    pub view: Result<VoterFacts, Reason>,
    /// How long ago this node last saw the voter down, or saw a new process of it register.
    pub returned_ms: Option<u64>,
}

pub fn leadership(status: &Status) -> Option<(NodeId, Epoch)> {
    status.leader.map(|id| (id, status.epoch))
}

/// What the leader reported last.
pub fn quorum_view(status: &Status) -> QuorumView {
    let voters = status
        .voters
        .iter()
        .map(|voter| health::member(status, voter));
    let observers = status.observers.iter().filter(|_| status.leader.is_some());
    let leader = health::leader_progress(status).map(|it| it.id);
    let observers = observers.map(|it| health::member(status, it));
    let is_java = |id: &NodeId| status.is_kraftd.get(id) == Some(&false);
    QuorumView {
        // The brokers need a moment to find a new leader.
        is_whole: leader.is_some() && age_ms(status.leader_since, status.at) > BROKER_SILENT_MS,
        is_dynamic: (!status.voters.is_empty()).then_some(status.kraft_version > 0),
        notes: status.notes.clone(),

        protections: status.protections.clone(),
        refused: status
            .refusals
            .iter()
            .filter_map(Refusal::excluded_node)
            .collect(),
        java_voters: status
            .voters
            .iter()
            .map(|it| it.id)
            .filter(is_java)
            .collect(),
        ..QuorumView::new(leader, voters.collect(), observers)
    }
}

/// One answer for each voter, and for each failing bootstrap server while there is no leader.
/// `report` is what this node would tell a command.
pub fn answers(
    status: &Status,
    image: &Image,
    report: NodeReport,
    heard: &BTreeMap<NodeId, Heard>,
) -> Vec<Answer> {
    let mut all = Vec::from_iter(own_answer(status, report));
    let others = status
        .voters
        .iter()
        .filter(|voter| voter.id != status.node_id);
    all.extend(others.filter_map(|voter| {
        let address = HostPort::parse(voter.address.as_deref()?)?;
        let heard = heard.get(&voter.id);
        let view = view_of(status, voter, &address, heard);
        Some(Answer {
            address,
            way: Way::Watched(voter.id),
            view,
            returned_ms: heard.and_then(|heard| heard.returned_ms),
        })
    }));
    let servers = status
        .bootstrap_servers
        .iter()
        .filter(|_| status.leader.is_none());
    let servers = Vec::from_iter(servers.filter_map(|(address, connection)| {
        let address = HostPort::parse(address)?;
        let view = Err(failure(connection, &address)?);
        let is_new = all.iter().all(|known| known.address != address);
        is_new.then_some(Answer {
            address,
            way: Way::Given,
            view,
            returned_ms: None,
        })
    }));
    all.extend(servers);
    // A command learns these from requests that need further rights.
    let registered = BTreeMap::from_iter(image.controllers().iter().filter_map(|(id, node)| {
        let first = node.endpoints.first()?;
        let (host, port) = (first.host.clone(), first.port);
        Some((*id, HostPort { host, port }))
    }));
    let level = image.features().level(METADATA_VERSION);
    for view in all.iter_mut().flat_map(|answer| &mut answer.view) {
        view.registered.clone_from(&registered);
        view.levels.insert(METADATA_VERSION.to_owned(), level);
    }
    all
}

fn own_answer(status: &Status, report: NodeReport) -> Option<Answer> {
    let mut response = status
        .own_answer
        .clone()
        .filter(|_| !status.only_observes)?;
    let own = response.local_status.as_mut()?;
    (own.report, own.topics) = (report, status.topics);
    let entry = status
        .voters
        .iter()
        .find(|voter| voter.id == status.node_id);
    let address = entry.and_then(|voter| HostPort::parse(voter.address.as_deref()?));
    let (address, mut view) = (address.unwrap_or_default(), VoterFacts::default());
    view.add_response(response, &address);
    Some(Answer {
        address,
        way: Way::Watched(status.node_id),
        view: Ok(view),
        returned_ms: None,
    })
}

/// Why the connection of the consensus core to a voter fails. Only voters keep such connections
/// while there is a leader, so the last error of an observer can be old.
fn known_failure(status: &Status, voter: &Replica, address: &HostPort) -> Option<Reason> {
    let is_current = status.is_voter() || status.leader.is_none();
    failure(voter.connection.as_ref().filter(|_| is_current)?, address)
}

fn failure(connection: &Connection, address: &HostPort) -> Option<Reason> {
    Some(Reason::Failed(FailedCall {
        step: CallStep::Connect,
        is_expired: false,
        is_rejection: false,
        symptom: None,
        error: connection.error.clone()?,
        address: address.to_string(),
    }))
}

fn view_of(
    status: &Status,
    voter: &Replica,
    address: &HostPort,
    heard: Option<&Heard>,
) -> Result<VoterFacts, Reason> {
    let mut last = heard.map_or(Err(Reason::Unanswered), |heard| heard.view.clone());
    let leads = status.leader == Some(voter.id);
    let precedes_election = heard.is_some_and(|heard| heard.under != leadership(status));
    match &mut last {
        // An answer from before an election would contradict the present leader.
        Ok(view) if leads || precedes_election => (view.hint, view.replication) = (None, None),
        // In a rolling restart, the voter has returned since, and has let the leader stop.
        Err(Reason::Failed(call)) if precedes_election && call.step <= CallStep::Connect => {
            last = Err(Reason::Unanswered);
        }
        _ => {}
    }

    if let Some(response) = status.leader_answer.clone().filter(|_| leads) {
        let mut view = last.unwrap_or_default();
        view.add_response(response, address);
        return Ok(view);
    }
    let fault = health::fault(status, voter).map(|fault| fault.state);
    let may_run = status.leader.is_some() && fault != Some(Contact::NotFetching);
    // The core notices a failure first, but only a query tells its step.
    let failure =
        known_failure(status, voter, address).filter(|_| !matches!(last, Err(Reason::Failed(_))));
    match failure.map_or(last, Err) {
        // The voter works, and a firewall may keep this node from it.
        Err(Reason::Failed(call)) if may_run => Err(Reason::Other(call.error)),
        result => result,
    }
}
