//! What only the brokers know: the settings in their files.

use std::collections::{BTreeMap, BTreeSet};

use tokio::task::JoinSet;

use crate::config::HostPort;
use crate::server::PeerSettings;
use crate::server::peer::{Connection, PeerError};
use crate::types::{Failure, FailureKind, NodeId};

const MIN_ISR: &str = "min.insync.replicas";
const CONTROLLERS: [&str; 2] = [
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
];
/// Brokers that are queried at the same time.
pub(super) const PARALLEL: usize = 32;

#[derive(Clone, Debug)]
pub(crate) struct Brokers {
    pub(crate) cluster_id: String,
    /// The active brokers, on the listener of the bootstrap address.
    pub(crate) addresses: BTreeMap<NodeId, HostPort>,
    /// As for `--bootstrap-controller`; empty if the brokers do not tell.
    pub(crate) controllers: String,
    /// The highest value; `None` unless all active brokers have told theirs.
    pub(crate) min_isr: Option<usize>,
    pub(crate) notes: Vec<String>,
}

/// Asks the first of `servers` that responds, and then all brokers that it lists.
pub(crate) async fn query(
    settings: &PeerSettings,
    servers: &[HostPort],
) -> Result<Brokers, Failure> {
    let mut failure = String::new();
    for address in servers {
        match query_at(settings, address).await {
            Ok(found) => return found.map_err(|why| format!("{address} {why}").into()),
            Err(error) => failure = format!("cannot query a broker at {address}: {error}"),
        }
    }
    Err(FailureKind::Unreachable.with(failure))
}

async fn query_at(
    settings: &PeerSettings,
    address: &HostPort,
) -> Result<Result<Brokers, String>, PeerError> {
    let mut connection = Connection::open(settings, address).await?;
    if connection.is_controller() {
        return Ok(Err(
            "is a controller: pass it with --bootstrap-controller".to_owned()
        ));
    }
    let cluster = match connection.describe_cluster().await? {
        Ok(cluster) => cluster,
        Err(code) => return Ok(Err(format!("does not list the brokers: {code}"))),
    };
    let mut answers = Vec::new();
    for some in Vec::from_iter(cluster.controllers.clone()).chunks(PARALLEL) {
        let queries = some.iter().cloned().map(|it| min_isr(settings.clone(), it));
        answers.extend(JoinSet::from_iter(queries).join_all().await);
    }
    let values = BTreeSet::from_iter(answers.iter().filter_map(|it| it.1));
    let silent = answers
        .iter()
        .filter(|it| it.1.is_none())
        .map(|it| it.0)
        .min();
    let note = match (silent, values.first().zip(values.last())) {
        (Some(id), _) => Some(format!(
            "broker {id} did not tell its {MIN_ISR}: it is unreachable, or the user lacks \
             DESCRIBE_CONFIGS on the cluster"
        )),
        (_, Some((least, most))) if least != most => Some(format!(
            "the brokers have {MIN_ISR} from {least} to {most}; using {most}"
        )),
        _ => None,
    };
    Ok(Ok(Brokers {
        cluster_id: cluster.id,
        addresses: cluster.controllers,
        controllers: controllers(&mut connection).await.unwrap_or_default(),
        min_isr: values.last().copied().filter(|_| silent.is_none()),
        notes: Vec::from_iter(note),
    }))
}

async fn min_isr(
    settings: PeerSettings,
    (id, address): (NodeId, HostPort),
) -> (NodeId, Option<usize>) {
    let value = async {
        let mut connection = Connection::open(&settings, &address).await.ok()?;
        let found = connection
            .describe_settings(id, &[MIN_ISR])
            .await
            .ok()?
            .ok()?;
        found.values.get(MIN_ISR)?.parse().ok()
    };
    (id, value.await)
}

/// The broker's settings come first, because DescribeQuorum needs a leader.
async fn controllers(broker: &mut Connection) -> Option<String> {
    let found = broker
        .describe_settings(NodeId(0), &CONTROLLERS)
        .await
        .ok()?;
    let values = found.map(|it| it.values).unwrap_or_default();
    if let Some(list) = CONTROLLERS
        .iter()
        .find_map(|key| values.get(*key).filter(|it| !it.is_empty()))
    {
        return Some(list.clone());
    }
    let nodes = broker.describe_quorum().await.ok()?.nodes.into_iter();
    let endpoints = nodes.filter_map(|node| node.endpoints.into_iter().next());
    let addresses = endpoints.map(|(_, host, port)| HostPort { host, port }.to_string());
    Some(Vec::from_iter(addresses).join(","))
}
