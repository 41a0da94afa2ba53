//! What only the brokers know: the settings in their files, and their disks.

use std::collections::{BTreeMap, BTreeSet};

use tokio::task::JoinSet;

use crate::advice::checks::agreement::{SHARED, Values};
use crate::advice::checks::settings::{FileValue, OF_CONTROLLER, Winner};
use crate::advice::plan::Space;
use crate::config::HostPort;
use crate::image::{Image, configs};
use crate::server::PeerSettings;
use crate::server::brokers::listing::{Layers, Place};
use crate::server::peer::{Connection, PeerError, explain_broker};
use crate::types::directory::Directory;
use crate::types::format::{examples, form};
use crate::types::{Failure, FailureKind, NodeId, Uuid};

pub(super) const MIN_ISR: &str = "min.insync.replicas";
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
    /// The bootstrap address that has responded.
    pub(super) entrance: HostPort,
    /// Of the brokers that show them.
    pub(crate) settings: BTreeMap<NodeId, Layers>,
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
    let mut reasons = Vec::new();
    for address in servers {
        match query_at(settings, address).await {
            Ok(found) => return found.map_err(|why| format!("{address} {why}").into()),
            Err(error) => {
                let why = explain_broker(settings, address, error).await;
                reasons.push(format!("{address}: {why}"));
            }
        }
    }
    let text = format!(
        "Cannot query a broker of --bootstrap-server at {}",
        reasons.join("; at ")
    );
    Err(FailureKind::Unreachable.with(text))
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
    let answers = read_all(settings, &cluster.controllers).await;
    let silent = answers
        .iter()
        .filter_map(|it| Some((it.0, it.1.clone().err()?)))
        .min();
    let all = BTreeMap::from_iter(
        answers
            .into_iter()
            .filter_map(|it| Some((it.0, it.1.ok()?))),
    );
    let values = all.values().map(|it| value(it, MIN_ISR)?.parse().ok());
    let values: BTreeSet<usize> = Option::from_iter(values).unwrap_or_default();
    let note = match (&silent, values.first().zip(values.last())) {
        (Some((id, why)), _) => Some(format!(
            "the file of broker {id}, with its {MIN_ISR}, is unknown: {why}"
        )),
        (_, Some((least, most))) if least != most => Some(format!(
            "the brokers have {MIN_ISR} from {least} to {most}; using {most}"
        )),
        _ => None,
    };
    Ok(Ok(Brokers {
        cluster_id: cluster.id,
        addresses: cluster.controllers,
        entrance: address.clone(),
        controllers: controllers(&mut connection, &all).await.unwrap_or_default(),
        settings: all,
        min_isr: values.last().copied().filter(|_| silent.is_none()),
        notes: Vec::from_iter(note),
    }))
}

/// The settings of brokers or controllers.
pub(crate) async fn read_all(
    settings: &PeerSettings,
    nodes: &BTreeMap<NodeId, HostPort>,
) -> Vec<(NodeId, Result<Layers, String>)> {
    let mut answers = Vec::new();
    for some in Vec::from_iter(nodes.clone()).chunks(PARALLEL) {
        let queries = some
            .iter()
            .cloned()
            .map(|node| settings_of(settings.clone(), node));
        answers.extend(JoinSet::from_iter(queries).join_all().await);
    }
    answers
}

pub(crate) fn shared_values(nodes: &BTreeMap<NodeId, Layers>) -> BTreeMap<i32, Values> {
    let values = |layers: &Layers| {
        SHARED.map(|(key, _)| {
            layers
                .contains_key(key)
                .then(|| value(layers, key).unwrap_or_default().to_owned())
        })
    };
    nodes
        .iter()
        .map(|(id, layers)| (id.0, values(layers)))
        .collect()
}

async fn directories_of(
    settings: PeerSettings,
    id: NodeId,
    address: HostPort,
) -> (NodeId, Result<Vec<Directory>, String>) {
    let found = async {
        Connection::open(&settings, &address)
            .await?
            .allowing_slow_responses()
            .list_directories(true)
            .await
    };
    let found = found.await.map_err(|error| error.text);
    (
        id,
        found
            .and_then(|all| all.ok_or_else(|| "the user lacks DESCRIBE on the cluster".to_owned())),
    )
}

async fn settings_of(
    settings: PeerSettings,
    (id, address): (NodeId, HostPort),
) -> (NodeId, Result<Layers, String>) {
    (id, read_settings(&settings, id, &address).await)
}

async fn read_settings(
    settings: &PeerSettings,
    id: NodeId,
    address: &HostPort,
) -> Result<Layers, String> {
    let found = async {
        let mut connection = Connection::open(settings, address)
            .await?
            .allowing_slow_responses();
        connection
            .list_settings(configs::BROKER, &[id.to_string()], None)
            .await
    };
    let found = found.await.map_err(|why| format!("{address}: {why}"))?;
    let denied = "the user lacks DESCRIBE_CONFIGS on the cluster";
    found.into_values().next().ok_or_else(|| denied.to_owned())
}

/// The value in effect.
fn value<'a>(settings: &'a Layers, key: &str) -> Option<&'a str> {
    Some(&settings.get(key)?.first()?.value)
}

impl Brokers {
    /// The lines of the files for which there is a dynamic value.
    pub(crate) fn overridden(&self) -> impl Iterator<Item = FileValue> {
        self.settings.iter().flat_map(|(id, settings)| {
            settings.values().filter_map(|layers| {
                let (first, file) = (
                    layers.first()?,
                    layers.iter().find(|it| it.place == Place::File)?,
                );
                // The line for the whole broker still counts beside a value for one listener.
                let [is_narrow, is_line_narrow] =
                    [first, file].map(|it| it.key.starts_with("listener.name."));
                if is_narrow && !is_line_narrow {
                    return None;
                }
                Some(FileValue {
                    broker: id.0,
                    winner: match first.place {
                        Place::Own => Winner::Broker,
                        Place::Cluster => Winner::Cluster,
                        Place::File | Place::Default => return None,
                    },
                    written: (file.key.clone(), file.value.clone()),
                    effective: (first.key.clone(), first.value.clone()),
                })
            })
        })
    }

    /// Also returns a warning if a broker does not tell.
    pub(crate) async fn space(
        &self,
        settings: &PeerSettings,
        image: &Image,
        warn_percent: i64,
    ) -> (Space, Option<String>) {
        let (mut space, mut failures) = (Space::default(), BTreeMap::new());
        for some in Vec::from_iter(self.addresses.clone()).chunks(PARALLEL) {
            let queries = some
                .iter()
                .cloned()
                .map(|(id, address)| directories_of(settings.clone(), id, address));
            for (id, result) in JoinSet::from_iter(queries).join_all().await {
                match result {
                    Ok(directories) => space.add(image, id.0, &directories, warn_percent),
                    Err(why) => failures.extend([(id, why)]),
                }
            }
        }
        let (total, ids) = (failures.len(), Vec::from_iter(failures.keys()));
        let warning = failures.values().next().map(|why| {
            format!(
                "The free space of {} {} is unknown: {why}.",
                form(total, "broker", "brokers"),
                examples(&ids, total)
            )
        });
        (space, warning)
    }

    /// The topics on which the user lacks DESCRIBE. A broker would log each query of them.
    pub(crate) async fn hidden_topics(
        &self,
        settings: &PeerSettings,
        image: &Image,
    ) -> BTreeSet<Uuid> {
        if image.acls().by_id().is_empty() {
            return BTreeSet::new();
        }
        let listed = async {
            Connection::open(settings, &self.entrance)
                .await?
                .list_topics()
                .await
        };
        let visible = listed.await.ok().flatten();
        let is_hidden = |name: &str| {
            visible
                .as_ref()
                .is_some_and(|names| names.binary_search_by_key(&name, String::as_str).is_err())
        };
        image
            .topics_unordered()
            .filter(|topic| is_hidden(topic.name()))
            .map(|topic| topic.id())
            .collect()
    }

    /// The lines of the files for which `theirs`, the file of the active controller, counts.
    pub(crate) fn misplaced(&self, theirs: &Layers) -> Vec<FileValue> {
        let lines = Vec::from_iter(self.settings.iter().flat_map(|(id, settings)| {
            let first = OF_CONTROLLER
                .iter()
                .filter_map(|key| settings.get(*key)?.first());
            first
                .filter(|it| it.place == Place::File)
                .map(|it| (id.0, it))
        }));
        let found = lines.into_iter().map(|(broker, it)| FileValue {
            broker,
            winner: Winner::Controller,
            written: (it.key.clone(), it.value.clone()),
            effective: (
                it.key.clone(),
                value(theirs, &it.key).unwrap_or_default().to_owned(),
            ),
        });
        found.collect()
    }
}

/// The brokers' settings come first, because DescribeQuorum needs a leader.
async fn controllers(broker: &mut Connection, all: &BTreeMap<NodeId, Layers>) -> Option<String> {
    let lists = all
        .values()
        .flat_map(|it| CONTROLLERS.map(|key| value(it, key)));
    if let Some(list) = lists.flatten().find(|it| !it.is_empty()) {
        return Some(list.to_owned());
    }
    let nodes = broker.describe_quorum().await.ok()?.nodes.into_iter();
    let endpoints = nodes.filter_map(|node| node.endpoints.into_iter().next());
    let addresses = endpoints.map(|(_, host, port)| HostPort { host, port }.to_string());
    Some(Vec::from_iter(addresses).join(","))
}
