//! What only the brokers know: the settings in their files, and their disks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kraftd_core::image::Image;
use kraftd_core::types::certificate::Handshake;
use kraftd_core::types::directory::Directory;
use kraftd_core::types::format::{examples, form};
use kraftd_core::types::layers::Layers;
use kraftd_core::types::reason::Reason;
use kraftd_core::types::{Failure, FailureKind, NodeId, Uuid};
use kraftd_diagnosis::facts::broker::{self, BrokerFacts};
use kraftd_diagnosis::facts::settings;
use kraftd_diagnosis::plan::Space;
use kraftd_shell::config::HostPort;
use kraftd_shell::server::PeerSettings;
use kraftd_shell::server::brokers::log_ends::{Recipient, read_settings, try_connection};
use kraftd_shell::server::peer::{Connection, PeerError, explain_broker};
use tokio::task::JoinSet;

pub(super) const MIN_ISR: &str = "min.insync.replicas";
/// A broker opens its port a moment after it has become active.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Brokers that are queried at the same time.
pub(super) const PARALLEL: usize = 32;

#[derive(Clone, Debug)]
pub(crate) struct Brokers {
    pub(crate) cluster_id: String,
    /// The active brokers, on the listener of the bootstrap address.
    pub(crate) addresses: BTreeMap<NodeId, HostPort>,
    /// The bootstrap address that has responded.
    pub(crate) entrance: HostPort,
    pub(crate) has_zookeeper: bool,
    pub(crate) settings: BTreeMap<NodeId, Result<Layers, Reason>>,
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
    let cluster = connection.describe_cluster().await;
    if cluster.is_err() && connection.has_zookeeper() {
        return Ok(Err(
            "belongs to a cluster that uses ZooKeeper, not KRaft".to_owned()
        ));
    }
    let cluster = match cluster? {
        Ok(cluster) => cluster,
        Err(code) => return Ok(Err(format!("does not list the brokers: {code}"))),
    };
    let all = read_all(settings, &cluster.id, &cluster.controllers).await;
    let silent = all
        .iter()
        .find_map(|(id, result)| Some((*id, result.as_ref().err()?.clone())));
    let values = all
        .values()
        .flatten()
        .map(|it| value(it, MIN_ISR)?.parse().ok());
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
        has_zookeeper: connection.has_zookeeper(),
        controllers: controllers(&mut connection, &all).await.unwrap_or_default(),
        settings: all,
        min_isr: values.last().copied().filter(|_| silent.is_none()),
        notes: Vec::from_iter(note),
    }))
}

async fn read_all(
    settings: &PeerSettings,
    cluster_id: &str,
    brokers: &BTreeMap<NodeId, HostPort>,
) -> BTreeMap<NodeId, Result<Layers, Reason>> {
    let mut answers = BTreeMap::new();
    for some in Vec::from_iter(brokers.clone()).chunks(PARALLEL) {
        let queries = some.iter().cloned().map(|(broker, address)| {
            let (settings, cluster_id) = (settings.clone(), cluster_id.to_owned());
            let to = Recipient {
                cluster_id,
                broker,
                address,
            };
            async move { (broker, Box::pin(read_settings(&settings, &to)).await) }
        });
        answers.extend(JoinSet::from_iter(queries).join_all().await);
    }
    answers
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

/// If the first query has worked, only a certificate needs another connection.
async fn try_twice(
    settings: &PeerSettings,
    to: &Recipient,
    has_failed: bool,
) -> Result<Handshake, Reason> {
    if !has_failed && !settings.protocol().has_tls() {
        return Ok(Handshake::WITHOUT_TLS);
    }
    if !has_failed && let Ok(seen) = Box::pin(try_connection(settings, to)).await {
        return Ok(seen);
    }
    tokio::time::sleep(RETRY_PAUSE).await;
    Box::pin(try_connection(settings, to)).await
}

/// The value in effect.
fn value<'a>(settings: &'a Layers, key: &str) -> Option<&'a str> {
    Some(&settings.get(key)?.first()?.value)
}

impl Brokers {
    pub(crate) fn facts(&self) -> broker::Brokers {
        let all = self.settings.iter().map(|(id, result)| {
            let settings = result
                .as_ref()
                .map(settings::of_broker)
                .map_err(Reason::clone);
            (id.0, BrokerFacts::with_settings(settings.into()))
        });
        all.collect()
    }

    /// Whether clients can use each active broker at `listener`, the one of the bootstrap address.
    /// A broker that has failed before gets a second attempt.
    pub(crate) async fn entrances(
        &self,
        settings: &PeerSettings,
        image: &Image,
        listener: &str,
    ) -> broker::Brokers {
        let active = image.brokers().values().filter(|broker| broker.is_active());
        let attempts = active.filter_map(|known| {
            let (broker, settings, cluster_id) =
                (known.id, settings.clone(), self.cluster_id.clone());
            let endpoint = known
                .endpoints
                .iter()
                .find(|endpoint| endpoint.name == listener);
            let retry = match endpoint {
                None => Err(Reason::NoListener(listener.to_owned())),
                Some(endpoint) => {
                    let address = HostPort {
                        host: endpoint.host.clone(),
                        port: endpoint.port,
                    };
                    let has_failed = matches!(self.settings.get(&broker)?, Err(Reason::Failed(_)));
                    Ok((
                        has_failed,
                        Recipient {
                            cluster_id,
                            broker,
                            address,
                        },
                    ))
                }
            };
            Some(async move {
                let result = match retry {
                    Ok((has_failed, to)) => try_twice(&settings, &to, has_failed).await,
                    Err(reason) => Err(reason),
                };
                let mut facts = BrokerFacts::default();
                facts.add_handshake(result, true);
                (broker.0, facts)
            })
        });
        JoinSet::from_iter(attempts)
            .join_all()
            .await
            .into_iter()
            .collect()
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
        let visible = listed
            .await
            .ok()
            .flatten()
            .map(|topics| BTreeSet::from_iter(topics.map(|topic| topic.name)));
        let is_hidden = |name: &str| visible.as_ref().is_some_and(|names| !names.contains(name));
        image
            .topics_unordered()
            .filter(|topic| is_hidden(topic.name()))
            .map(|topic| topic.id())
            .collect()
    }
}

/// The brokers' settings come first, because DescribeQuorum needs a leader.
async fn controllers(
    broker: &mut Connection,
    all: &BTreeMap<NodeId, Result<Layers, Reason>>,
) -> Option<String> {
    if let Some(line) = all.values().flatten().find_map(settings::controllers) {
        return Some(line.value.clone());
    }
    let nodes = broker.describe_quorum().await.ok()?.nodes.into_iter();
    let endpoints = nodes.filter_map(|node| node.endpoints.into_iter().next());
    let addresses = endpoints.map(|(_, host, port)| HostPort { host, port }.to_string());
    Some(Vec::from_iter(addresses).join(","))
}
