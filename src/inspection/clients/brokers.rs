//! What only the brokers know: their static configs, and their disks.
//!
//! The first queries cannot be polls of the `BrokerPoller`, which needs the metadata: the brokers'
//! configs are what leads to the controllers, and so to the metadata. A command's poller does not
//! repeat them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kraftd_common::certificate::Handshake;
use kraftd_common::directory::Directory;
use kraftd_common::layers::{Layers, Question};
use kraftd_common::reason::Reason;
use kraftd_common::{Failure, FailureKind};
use kraftd_config::HostPort;
use kraftd_core::image::Image;
use kraftd_core::keys::MIN_ISR;
use kraftd_core::types::format::{examples, form};
use kraftd_core::types::{ErrorCode, NodeId, Uuid};
use kraftd_diagnosis::facts::broker::{self, BrokerFacts};
use kraftd_diagnosis::facts::poller::add_slow_responses;
use kraftd_diagnosis::facts::settings;
use kraftd_diagnosis::plan::DiskSpace;
use kraftd_network::client::PeerSettings;
use kraftd_network::client::brokers::{PARALLEL_QUERIES_MAX, Pool, Target};
use kraftd_network::client::peer::{Connection, PeerError, explain_broker};
use tokio::task::JoinSet;

use super::permissions;

/// The backoff before a second connection attempt. A broker opens its port a moment after it has
/// become active.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct Brokers {
    pub(crate) cluster_id: String,
    /// The addresses of the active brokers, on the same listener as the bootstrap address.
    pub(crate) addresses: BTreeMap<NodeId, HostPort>,
    /// The bootstrap address that has responded.
    pub(crate) entrance: HostPort,
    pub(crate) has_zookeeper: bool,
    pub(crate) settings: BTreeMap<NodeId, Result<Layers, Reason>>,
    /// How long each broker has taken for its first request.
    response_ms: BTreeMap<NodeId, u64>,
    /// The controllers' addresses in the notation of `--bootstrap-controller`; empty if the brokers
    /// do not report them.
    controllers: String,
    /// The highest `min.insync.replicas`; `None` unless all active brokers have reported theirs.
    pub(crate) min_isr: Option<usize>,
    pub(crate) notes: Vec<String>,
    /// Set if the brokers accept the principal, but give it no permission on the cluster.
    pub(crate) denial: Option<Failure>,
}

/// Why a bootstrap server that responds is of no use. The message follows its address.
#[derive(Debug, thiserror::Error)]
enum UnusableBroker {
    #[error("is a controller: pass it with --bootstrap-controller")]
    Controller,
    #[error("refuses to list the brokers: {0}")]
    Refused(ErrorCode),
    #[error("belongs to a cluster that uses ZooKeeper, not KRaft")]
    ZooKeeper,
}

/// Asks the first of `servers` that responds, and then all brokers that it lists.
pub(crate) async fn query(
    settings: &PeerSettings,
    servers: &[HostPort],
) -> Result<Brokers, Failure> {
    let mut reasons = Vec::new();
    let mut is_refused = false;
    for address in servers {
        match query_from_bootstrap(settings, address).await {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(why)) => return Err(FailureKind::Invalid.with(format!("{address} {why}"))),
            Err(error) => {
                is_refused |= error.is_rejection;
                let why = explain_broker(settings, address, error).await;
                reasons.push(format!("{address}: {why}"));
            }
        }
    }

    let text = format!(
        "Cannot query a broker of --bootstrap-server at {}",
        reasons.join("; at ")
    );
    let kind = if is_refused {
        FailureKind::Denied
    } else {
        FailureKind::Unreachable
    };
    Err(kind.with(text))
}

async fn query_from_bootstrap(
    settings: &PeerSettings,
    address: &HostPort,
) -> Result<Result<Brokers, UnusableBroker>, PeerError> {
    let mut connection = Connection::open(settings, address).await?;
    if connection.is_controller() {
        return Ok(Err(UnusableBroker::Controller));
    }

    let cluster = connection.describe_cluster().await;
    if cluster.is_err() && connection.has_zookeeper() {
        return Ok(Err(UnusableBroker::ZooKeeper));
    }
    let cluster = match cluster? {
        Ok(cluster) => cluster,
        Err(code) => return Ok(Err(UnusableBroker::Refused(code))),
    };

    let (pool, targets) = pool_for(settings, &cluster.id, &cluster.controllers);
    let answers = pool.at_each(&targets, |pool, to| async move {
        let time = pool.response_time(&to).await;
        (time, pool.describe(&to, &Question::BROKER).await)
    });
    let answers = answers.await;

    let mut all = BTreeMap::new();
    let mut response_ms = BTreeMap::new();
    for (id, (time, described)) in answers {
        all.insert(id, described.map(|description| description.broker));
        if let Ok(time) = time {
            response_ms.insert(id, time.as_millis() as u64);
        }
    }

    let mut results = all.iter();
    let silent = results.find_map(|(id, result)| Some((*id, result.as_ref().err()?.clone())));
    let min_isr = |configs| effective_value(configs, MIN_ISR)?.parse().ok();
    let values = all.values().flatten().map(min_isr);
    let values: BTreeSet<usize> = Option::from_iter(values).unwrap_or_default();
    let note = match (&silent, values.first().zip(values.last())) {
        (Some((id, why)), _) => Some(format!(
            "cannot read {MIN_ISR} and the other static configs of broker {id}: {why}"
        )),
        (_, Some((least, most))) if least != most => Some(format!(
            "{MIN_ISR} differs between the brokers, from {least} to {most}; using {most}"
        )),
        _ => None,
    };

    Ok(Ok(Brokers {
        denial: find_total_denial(&pool, &targets, &all).await,
        cluster_id: cluster.id,
        addresses: cluster.controllers,
        entrance: address.clone(),
        has_zookeeper: connection.has_zookeeper(),
        controllers: find_controller_addresses(&mut connection, &all)
            .await
            .unwrap_or_default(),
        settings: all,
        response_ms,
        min_isr: if silent.is_none() {
            values.last().copied()
        } else {
            None
        },
        notes: Vec::from_iter(note),
    }))
}

/// Finds out whether the principal lacks DESCRIBE_CONFIGS and DESCRIBE on the cluster. With one of
/// them, the brokers still serve, and only some checks are skipped.
async fn find_total_denial(
    pool: &Pool,
    targets: &[Target],
    settings: &BTreeMap<NodeId, Result<Layers, Reason>>,
) -> Option<Failure> {
    if settings.values().any(Result::is_ok) {
        return None;
    }

    let has_denied = |to: &&Target| matches!(settings.get(&to.id), Some(Err(Reason::Denied(_))));
    let broker = targets.iter().find(has_denied)?;
    let directories = pool.directories(broker, false).await;
    matches!(directories, Err(Reason::Denied(_))).then(|| {
        FailureKind::Denied.with(
            "The brokers of --bootstrap-server deny all queries: the principal lacks DESCRIBE and \
             DESCRIBE_CONFIGS on the cluster",
        )
    })
}

/// Creates a pool for one round of queries, and the targets for the brokers at `addresses`.
fn pool_for(
    settings: &PeerSettings,
    cluster_id: &str,
    addresses: &BTreeMap<NodeId, HostPort>,
) -> (Arc<Pool>, Vec<Target>) {
    let pool = Pool::once(settings.clone(), cluster_id.to_owned(), None);
    let addresses = addresses.iter();
    let targets = addresses.map(|(id, address)| Target::listed(*id, address.clone()));
    (Arc::new(pool), targets.collect())
}

/// Connects to a broker, and tries again after a failure. `has_failed` says that the earlier query
/// of this broker has failed, which counts as the first attempt. If that query has worked, a
/// connection is opened only to read the TLS certificate.
async fn connect_with_retry(
    pool: &Pool,
    to: &Target,
    has_tls: bool,
    has_failed: bool,
) -> Result<Handshake, Reason> {
    if !has_failed && !has_tls {
        return Ok(Handshake::WITHOUT_TLS);
    }
    if !has_failed && let Ok(seen) = pool.connect(to).await {
        return Ok(seen);
    }
    tokio::time::sleep(RETRY_BACKOFF).await;
    pool.connect(to).await
}

/// The effective value of the config `key`.
fn effective_value<'a>(settings: &'a Layers, key: &str) -> Option<&'a str> {
    Some(&settings.get(key)?.first()?.value)
}

impl Brokers {
    /// The controllers' addresses in the notation of `--bootstrap-controller`.
    pub(crate) fn controllers(&self) -> Result<&str, Failure> {
        match (&*self.controllers, self.has_zookeeper) {
            ("", true) => Err(FailureKind::Hidden.with("The cluster uses ZooKeeper, not KRaft")),
            ("", false) => Err(FailureKind::Hidden.with(
                "Cannot get the addresses of the controllers from the brokers: add \
                 --bootstrap-controller, or use a principal with DESCRIBE_CONFIGS on the cluster",
            )),
            (servers, _) => Ok(servers),
        }
    }

    pub(crate) fn facts(&self) -> broker::Brokers {
        let all = self.settings.iter().map(|(id, result)| {
            let settings = result.as_ref().map_err(Reason::clone);
            let settings = settings.map(settings::broker_settings_from);
            (*id, BrokerFacts::with_settings(settings.into()))
        });
        let mut brokers = all.collect();
        add_slow_responses(&mut brokers, &self.response_ms);
        brokers
    }

    /// Checks whether clients can connect to each active broker at the listener of `pool`, which is
    /// that of the bootstrap address. A broker whose query has failed gets a second attempt.
    ///
    /// All brokers are tested at once. As jobs of the poller, the tests of a large cluster would
    /// take the place of its other queries, of which a command has time for only a few rounds.
    pub(crate) async fn test_new_connections(
        &self,
        pool: &Arc<Pool>,
        image: &Image,
        has_tls: bool,
    ) -> broker::Brokers {
        let active = image.brokers().values().filter(|broker| broker.is_active());
        let attempts = active.filter_map(|broker| {
            let pool = Arc::clone(pool);
            let to = pool.target(broker);
            let has_failed = !to.has_address()
                || matches!(self.settings.get(&broker.id)?, Err(Reason::Failed(_)));
            let mut facts = BrokerFacts {
                run: Some(broker::BrokerRun::of(broker)),
                ..BrokerFacts::default()
            };
            Some(async move {
                facts.add_handshake(
                    connect_with_retry(&pool, &to, has_tls, has_failed).await,
                    true,
                );
                (to.id, facts)
            })
        });

        let results = JoinSet::from_iter(attempts).join_all().await;
        results.into_iter().collect()
    }

    /// Creates a pool for one round of queries, and the targets for all these brokers.
    pub(crate) fn pool(&self, settings: &PeerSettings) -> (Arc<Pool>, Vec<Target>) {
        pool_for(settings, &self.cluster_id, &self.addresses)
    }

    /// Queries the disk space of the brokers. Also returns a warning if a broker does not report
    /// it.
    pub(crate) async fn space(
        &self,
        settings: &PeerSettings,
        image: &Image,
        warn_percent: i64,
    ) -> (DiskSpace, Option<String>) {
        let mut space = DiskSpace::default();
        let mut failures = BTreeMap::new();
        let (pool, targets) = self.pool(settings);
        let query = |pool: Arc<Pool>, to| async move { pool.directories(&to, true).await };

        // A response names every replica of its broker, so only those of one batch are in memory.
        for batch in targets.chunks(PARALLEL_QUERIES_MAX) {
            for (id, result) in pool.at_each(batch, query).await {
                match result {
                    Ok(all) if all.iter().any(Directory::hides_its_size) => {
                        failures.insert(id, "the broker does not report it".to_owned());
                    }
                    Ok(all) => space.add_broker(image, id.0, &all, warn_percent),
                    Err(why) => failures.extend([(id, why.to_string())]),
                }
            }
        }

        let total = failures.len();
        let ids = Vec::from_iter(failures.keys());
        let warning = failures.values().next().map(|why| {
            format!(
                "The free space of {} {} is unknown: {why}.",
                form(total, "broker", "brokers"),
                examples(&ids, total)
            )
        });
        (space, warning)
    }

    /// The topics on which the principal lacks DESCRIBE. A broker would log a denial for each query
    /// about one of them.
    pub(crate) async fn hidden_topics(
        &self,
        settings: &PeerSettings,
        image: &Image,
    ) -> BTreeSet<Uuid> {
        if image.acls().by_id().is_empty() {
            return BTreeSet::new();
        }

        let unlisted = async {
            let mut connection = Connection::open(settings, &self.entrance).await.ok()?;
            let listed = connection.list_topics().await.ok()??;
            let listed = BTreeSet::from_iter(listed.map(|topic| topic.name));
            let names = image.topics_unordered().map(|topic| topic.name());
            let unlisted = names.filter(|name| !listed.contains(*name));
            let unlisted = Vec::from_iter(unlisted.map(str::to_owned));

            // The list also lacks a topic that was just created or deleted.
            let allowed = permissions::allowed(&mut connection, &unlisted).await;
            let mut hidden = BTreeSet::from_iter(unlisted);
            for name in allowed.map(|(names, _)| names).unwrap_or_default() {
                hidden.remove(&name);
            }
            Some(hidden)
        };

        let hidden = unlisted.await.unwrap_or_default();
        image
            .topics_unordered()
            .filter(|topic| hidden.contains(topic.name()))
            .map(|topic| topic.id())
            .collect()
    }
}

/// Finds the controllers' addresses. The brokers' configs come first, because DescribeQuorum needs
/// a leader.
async fn find_controller_addresses(
    broker: &mut Connection,
    all: &BTreeMap<NodeId, Result<Layers, Reason>>,
) -> Option<String> {
    let mut configs = all.values().flatten();
    if let Some(config) = configs.find_map(settings::controller_address_config) {
        return Some(config.value.clone());
    }

    let nodes = broker.describe_quorum().await.ok()?.nodes.into_iter();
    let endpoints = nodes.filter_map(|node| node.endpoints.into_iter().next());
    let addresses = endpoints.map(|(_, host, port)| HostPort { host, port }.to_string());
    Some(Vec::from_iter(addresses).join(","))
}
