//! Reads what one controller knows about the quorum: its view.
//!
//! Kafka has no request for it: only the leader responds to DescribeQuorum. So several requests
//! each contribute a part, and a part stays unknown if its request is rejected. None of them
//! changes anything. kraftd adds its whole view to DescribeQuorum on request.

use kraftd_common::reason::{CallStep, FailedCall, PortSymptom, Reason};
use kraftd_config::{HostPort, voters};
use kraftd_core::raft::{RaftError, VoterView};
use kraftd_core::types::features::KRAFT_VERSION;
use kraftd_core::types::{NodeId, ReplicaKey, Uuid};
use kraftd_diagnosis::facts::settings::compared_keys;
use kraftd_diagnosis::facts::voter::VoterFacts;
use kraftd_network::client::PeerSettings;
use kraftd_network::client::peer::{Connection, PeerError, Unusable, visit};

const VOTERS: &str = "controller.quorum.voters";
const SERVERS: &str = "controller.quorum.bootstrap.servers";
const LISTENERS: &str = "controller.listener.names";

/// Reads a controller's view for a command, which knows nothing of the cluster yet.
pub(crate) async fn read(
    settings: &PeerSettings,
    address: &HostPort,
    expected: Option<NodeId>,
) -> Result<VoterFacts, Reason> {
    let read = visit(settings, address, |mut connection| async move {
        let mut view = VoterFacts {
            id: expected,
            ..VoterFacts::default()
        };
        match connection.describe_cluster().await? {
            Ok(cluster) => {
                let mut registered = cluster.controllers.iter();
                let found = registered.find(|(_, known)| *known == address);
                view.id = view.id.or_else(|| found.map(|(id, _)| *id));
                view.cluster_id = Some(cluster.id);
                view.registered_controllers = cluster.controllers;
            }
            Err(code) => view.note_denial(code, "ALTER"),
        }
        read_state(view, connection, address).await
    });

    let unusable = match tokio::time::timeout(settings.request_timeout, read).await {
        Ok(Ok(view)) => return Ok(view),
        Ok(Err(unusable)) => unusable,
        Err(_) => Unusable {
            text: "no response in time".to_owned(),
            is_wrong_port: false,
            is_rejection: false,
            step: CallStep::Request,
            symptom: Some(PortSymptom::Silent),
        },
    };
    Err(Reason::Failed(FailedCall {
        step: unusable.step,
        error: unusable.text,
        address: address.to_string(),
        tried: Vec::new(),
        is_expired: false,
        is_rejection: unusable.is_rejection || unusable.is_wrong_port,
        symptom: unusable.symptom,
    }))
}

/// Reads a controller's view for a node, which has the registrations in its metadata. `last` is an
/// earlier view of the same process: its configs and its denials still hold.
pub(crate) async fn refresh(
    settings: &PeerSettings,
    address: &HostPort,
    id: NodeId,
    last: Option<VoterFacts>,
) -> Result<VoterFacts, Reason> {
    let last = last.filter(|view| view.implementation().is_some());
    let mut last = last.unwrap_or_default();
    // A Java follower shows only the voters in its static config.
    last.voters.retain(|voter| voter.key.directory.is_nil());
    let view = VoterFacts {
        id: last.id.or(Some(id)),
        voters: last.voters,
        settings: last.settings,
        denied_operations: last.denied_operations,
        ..VoterFacts::default()
    };

    let read =
        async { read_state(view, Connection::open(settings, address).await?, address).await };
    read.await
        .map_err(|error| error.with_fix_at_server().into_reason(address))
}

async fn read_state(
    mut view: VoterFacts,
    mut connection: Connection,
    address: &HostPort,
) -> Result<VoterFacts, PeerError> {
    view.feature_levels = connection.describe_features().await?.levels;
    if view.feature_level(KRAFT_VERSION) > 0 {
        view.voters.clear();
    }

    let mut response = connection.describe_quorum().await?;
    view.note_denial(response.error.code(), "DESCRIBE");
    match response.local_status.take() {
        Some(own) => view.add_local_status(*own),
        None => read_leader(&mut view, &mut connection).await?,
    }

    let lacks_voters = view.local_status.is_some() && view.voters.is_empty();
    let may_read_configs = !view.denied_operations.contains(&"DESCRIBE_CONFIGS");
    if may_read_configs && (view.settings.is_none() || lacks_voters) {
        read_settings(&mut view, &mut connection).await?;
    }
    view.add_response(response, address);
    Ok(view)
}

async fn read_leader(view: &mut VoterFacts, connection: &mut Connection) -> Result<(), PeerError> {
    let response = connection.fetch_in(0).await?;
    match response.error {
        RaftError::Top(code) => view.note_denial(code, "CLUSTER_ACTION"),
        _ => view.leader_hint = Some(response.hint),
    }
    Ok(())
}

async fn read_settings(
    view: &mut VoterFacts,
    connection: &mut Connection,
) -> Result<(), PeerError> {
    let id = view.id.unwrap_or(NodeId(0));
    let keys = Vec::from_iter(compared_keys().chain([VOTERS, SERVERS, LISTENERS]));
    let settings = match connection.describe_settings(id, &keys).await? {
        Ok(settings) => settings,
        Err(code) => {
            view.note_denial(code, "DESCRIBE_CONFIGS");
            return Ok(());
        }
    };

    view.id = Some(settings.node);
    view.settings = Some(settings.values.clone());
    let list = |key: &str| -> Vec<String> {
        let entries = settings.values.get(key).map_or("", |text| text).split(',');
        entries.map(|entry| entry.trim().to_owned()).collect()
    };

    // These configs have the addresses of the first controller listener. If there are several, this
    // connection may use another one.
    let are_usable = list(LISTENERS).len() == 1;
    if are_usable {
        view.bootstrap_servers = voters::parse_servers(&list(SERVERS)).unwrap_or_default();
    }

    if view.feature_level(KRAFT_VERSION) == 0 && view.voters.is_empty() {
        let configured = voters::parse(&list(VOTERS)).unwrap_or_default();
        let configured = configured.into_iter().map(|(id, address)| VoterView {
            key: without_directory(id),
            endpoint: are_usable.then_some((address.host, address.port)),
            silent_ms: None,
        });
        view.voters = configured.collect();
    }
    Ok(())
}

fn without_directory(id: NodeId) -> ReplicaKey {
    let directory = Uuid::nil();
    ReplicaKey { id, directory }
}
