//! Builds the parts of a node from the configuration and the disk.

use std::collections::HashMap;
use std::path::Path;

use anyhow::{anyhow, bail};
use kraftd_config::moved::AUTHORIZER;
use kraftd_config::{Config, own_host};
use kraftd_core::controller::Settings;
use kraftd_core::controller::brokers::register_controller::{self, Registration};
use kraftd_core::controller::configs::policies::Policies;
use kraftd_core::controller::security::authorize::AuthorizerRules;
use kraftd_core::image::Image;
use kraftd_core::node::{
    NodeParts, REPLAYABLE_PERIOD_MS, RetentionRules, SnapshotRules, StoredFiles,
};
use kraftd_core::raft::{ControlRecord, Raft, RaftConfig, RecoveryOptions, VoterNode};
use kraftd_core::records::ControllerEndpoint;
use kraftd_core::types::features::{KRAFT_VERSION, METADATA_VERSION};
use kraftd_core::types::ids::base64url;
use kraftd_core::types::{NodeId, Offset, ReplicaKey, Uuid};
use kraftd_storage::directory::{OpenedDirectories, random_id};

use super::clock::Clock;

/// The lowest and the highest supported kraft.version (KIP-853).
const KRAFT_VERSIONS: (u16, u16) = (0, 1);

/// The metadata at the start.
pub(super) struct FirstImage {
    /// The image of the newest snapshot, or an empty one.
    pub(super) image: Image,
    /// The end of `image`, exclusive.
    pub(super) end: Offset,
    /// The image with the credentials and ACLs of the local log; see
    /// [`NodeParts::local_log_image`].
    pub(super) own_log: Option<Image>,
}

/// Builds the parts of a node; `ports` are those of its bound listeners.
///
/// # Errors
/// The quorum could never have a leader.
pub(super) fn build(
    config: &Config,
    opened: &OpenedDirectories,
    first: FirstImage,
    ports: &HashMap<String, u16>,
    clock: Clock,
    recovery: Option<RecoveryOptions>,
) -> anyhow::Result<NodeParts> {
    let mut endpoints = endpoints(config, ports);
    keep_recorded_hosts(config, opened, &mut endpoints);

    let settings = settings(config, &opened.cluster_id);
    let seed = Uuid::new_v4().as_u64_pair().0;
    let raft = Raft::new(
        raft_config(config, opened, &endpoints, seed),
        opened.recovered.boot(recovery),
        clock.now().instant,
    );
    check_voters(config, opened, raft.voters())?;

    Ok(NodeParts {
        raft,
        image: first.image,
        image_end: first.end,
        local_log_image: first.own_log,
        registration: registration(&endpoints, &settings),
        bootstrap_records: opened.bootstrap.records_or_default(),
        snapshot_rules: SnapshotRules {
            bytes_between_snapshots: config.snapshots.record_bytes_between,
            interval_ms: config.snapshots.interval_ms,
            retention: retention(config),
        },
        stored_files: StoredFiles {
            snapshots: opened.recovered.stored.clone(),
            log_bytes: opened.recovered.log_bytes,
            free_bytes: opened.recovered.free_bytes,
        },
        settings,
        seed,
    })
}

fn local_replica_key(config: &Config, opened: &OpenedDirectories) -> ReplicaKey {
    ReplicaKey {
        id: config.node_id,
        directory: opened.directory_id,
    }
}

/// Checks that the quorum can have a leader. This node may be an observer.
fn check_voters(
    config: &Config,
    opened: &OpenedDirectories,
    voters: &[VoterNode],
) -> anyhow::Result<()> {
    let id = config.node_id;
    let own = local_replica_key(config, opened);
    let dir = config.metadata_log_dir.display();

    match voters {
        [] if config.quorum.bootstrap_servers.is_empty() => Err(anyhow!(
            "{dir} has no voters and controller.quorum.bootstrap.servers is empty, so node {id} \
             would never find a leader: list the other controllers in \
             controller.quorum.bootstrap.servers. Only the first controller of a new cluster is \
             formatted with --standalone."
        )),
        [only] if only.key.id == id && !only.key.names(own) => Err(anyhow!(
            "The only voter in {dir} is node {id} with directory id {}, but this is node {id} with \
             directory id {}: start the node with the voter's log directory.",
            base64url(only.key.directory),
            base64url(own.directory)
        )),
        _ => Ok(()),
    }
}

/// Checks that a cluster with ACLs keeps its authorizer. A new `server.properties` for a voter of a
/// new quorum easily lacks it, and ACLs prove that the old controllers had one. `class` is the
/// value of the config in that file. An empty value waives this guard, and the result is then a
/// warning.
///
/// # Errors
/// The voter would allow every request, and its file does not ask for that.
pub fn check_authorizer(image: &Image, class: Option<&str>) -> anyhow::Result<Option<String>> {
    if image.acls().by_id().is_empty() {
        return Ok(None);
    }

    let Some(class) = class else {
        bail!(
            "The metadata has ACLs, but server.properties of this voter does not set {AUTHORIZER}, \
             so any user could delete topics. Set {AUTHORIZER}, super.users and \
             allow.everyone.if.no.acl.found as on the old controllers. To run without an \
             authorizer, set {AUTHORIZER} to an empty value"
        );
    };
    Ok(class.trim().is_empty().then(|| {
        format!(
            "The metadata has ACLs, but {AUTHORIZER} of this voter is empty, so any user can \
             delete topics"
        )
    }))
}

/// The advertised endpoints of the controller listeners.
pub(super) fn endpoints(
    config: &Config,
    ports: &HashMap<String, u16>,
) -> Vec<kraftd_config::Endpoint> {
    let mut endpoints = config.advertised_listeners.clone();
    for endpoint in &mut endpoints {
        let own_host = || own_host::canonical().to_owned();
        endpoint.host.get_or_insert_with(own_host);
        if endpoint.port == 0 {
            endpoint.port = ports.get(&endpoint.name).copied().unwrap_or(0);
        }
    }
    endpoints
}

/// For each listener without a configured host, advertises the host from the voters record instead
/// of this machine's canonical name, if it still means this machine and ranks higher: a qualified
/// name before an IP address, a short name and loopback.
fn keep_recorded_hosts(
    config: &Config,
    opened: &OpenedDirectories,
    endpoints: &mut [kraftd_config::Endpoint],
) {
    let mut newest_first = opened.recovered.control.iter().rev();
    let voters = newest_first.find_map(|(_, record)| match record {
        ControlRecord::Voters(voters) => Some(voters),
        _ => None,
    });
    let mut voters = voters.into_iter().flatten();
    let Some(own) = voters.find(|voter| voter.key.names(local_replica_key(config, opened))) else {
        return;
    };

    for (endpoint, configured) in endpoints.iter_mut().zip(&config.advertised_listeners) {
        let mut recorded = own.endpoints.iter();
        if configured.host.is_none()
            && let Some((name, host, _)) = recorded.find(|(name, ..)| *name == endpoint.name)
            && own_host::should_keep(host, &config.quorum.bootstrap_servers)
        {
            tracing::info!(
                "Listener {name} advertises {host} from the voters record instead of {}; set \
                 advertised.listeners to use another host",
                own_host::canonical()
            );
            endpoint.host = Some(host.clone());
        }
    }
}

fn raft_config(
    config: &Config,
    opened: &OpenedDirectories,
    endpoints: &[kraftd_config::Endpoint],
    seed: u64,
) -> RaftConfig {
    let quorum = &config.quorum;
    let listener = config.controller_listener_names.first();
    let listener = listener.cloned().unwrap_or_default();
    let voter = |(&id, address): (&NodeId, &kraftd_config::HostPort)| VoterNode {
        key: ReplicaKey {
            id,
            directory: Uuid::nil(),
        },
        endpoints: vec![(listener.clone(), address.host.clone(), address.port)],
        kraft_versions: (0, 0),
    };
    let endpoints = endpoints.iter().cloned();
    let endpoints = endpoints.map(|own| (own.name, own.host.unwrap_or_default(), own.port));
    let servers = quorum.bootstrap_servers.iter().cloned();

    RaftConfig {
        node: local_replica_key(config, opened),
        cluster_id: opened.cluster_id.clone(),
        static_voters: quorum.voters.iter().map(voter).collect(),
        endpoints: endpoints.collect(),
        election_timeout_ms: u64::from(quorum.election_timeout_ms),
        fetch_timeout_ms: u64::from(quorum.fetch_timeout_ms),
        election_backoff_ms_max: u64::from(quorum.election_backoff_ms_max),
        bootstrap: servers.map(|server| (server.host, server.port)).collect(),
        request_timeout_ms: u64::from(quorum.request_timeout_ms),
        retry_backoff_ms: u64::from(quorum.retry_backoff_ms),
        fetch_bytes_max: quorum.fetch_bytes_max,
        snapshot_bytes_max: quorum.fetch_snapshot_bytes_max,
        auto_join: quorum.auto_join,
        kraft_versions: KRAFT_VERSIONS,
        seed,
    }
}

pub(super) fn retention(config: &Config) -> RetentionRules {
    RetentionRules {
        bytes_max: u64::try_from(config.snapshots.retention_bytes).ok(),
        age_ms_max: u64::try_from(config.snapshots.retention_ms).ok(),
        replayable_period_ms: (!config.snapshots.is_retention_set).then_some(REPLAYABLE_PERIOD_MS),
    }
}

/// The controller configs in this `server.properties`, or the defaults without a file. If kraftd
/// cannot start with that file, as with that of a combined node, its valid properties count.
///
/// # Errors
///
/// The file cannot be read.
pub fn read_controller_settings(file: Option<&Path>) -> anyhow::Result<Settings> {
    if let Some(Ok(loaded)) = file.map(|file| kraftd_config::load(file, &[])) {
        return Ok(settings(&loaded.config, ""));
    }

    let (mut texts, _) = kraftd_config::read_texts(file, &[]).map_err(|findings| {
        anyhow!(findings.iter().map(ToString::to_string).collect::<String>())
    })?;
    texts.retain(|name, text| {
        kraftd_config::keys::find_prefixed(name).is_some_and(|key| key.read(text).is_ok())
    });
    Ok(Settings::read(texts))
}

/// Extracts the settings that the controller's rules read from the config.
pub(super) fn settings(config: &Config, cluster_id: &str) -> Settings {
    // `DescribeConfigs` lists the names of unknown configs, too.
    let originals = config.originals.iter();
    let originals = originals.filter(|(key, _)| !config.redaction.hides_name(key));
    let texts = originals.map(|(key, value)| {
        (
            key.clone(),
            kraftd_config::hide_url_credentials(key, &value.0),
        )
    });

    Settings {
        node_id: config.node_id,
        cluster_id: cluster_id.to_owned(),
        static_voters: config.quorum.voters.keys().copied().collect(),
        authorizer: config.authorizer.as_ref().map(|rules| AuthorizerRules {
            super_users: rules.super_users.clone(),
            allow_everyone_if_no_acl_found: rules.allow_everyone_if_no_acl_found,
        }),
        policies: Policies::new(
            config.create_topic_rules.clone(),
            config.alter_config_rules.clone(),
        )
        .expect("the pattern was compiled when the configuration was checked"),
        ..Settings::read(texts.collect())
    }
}

/// The registration of this process (KIP-919), with a new incarnation at every start.
fn registration(endpoints: &[kraftd_config::Endpoint], settings: &Settings) -> Registration {
    let listener = |endpoint: &kraftd_config::Endpoint| ControllerEndpoint {
        name: endpoint.name.clone(),
        host: endpoint.host.clone().unwrap_or_default(),
        port: endpoint.port,
        security_protocol: endpoint.protocol.id(),
        ..ControllerEndpoint::default()
    };
    let listeners = endpoints.iter().map(listener).collect();
    register_controller::local_registration(settings, random_id(), listeners)
}

/// Whether this controller has the directory of a static quorum, but knows no voters. That causes
/// only a warning, because the quorum may have become dynamic in the meantime.
fn lacks_static_voters(config: &Config, opened: &OpenedDirectories, raft: &Raft) -> bool {
    // Up to 4.3, `format` leaves the same files for a node that joins a dynamic quorum.
    let is_kind_known =
        opened.recovered.log_end > Offset::ZERO || opened.bootstrap.is_from_snapshot;
    let is_controller = !config.advertised_listeners.is_empty();
    is_kind_known && is_controller && raft.kraft_version() == 0 && raft.voters().is_empty()
}

/// Logs the identity of this node and the state of its log.
pub(super) fn log_start(config: &Config, opened: &OpenedDirectories, parts: &NodeParts) {
    let raft = &parts.raft;
    let recovered = &opened.recovered;
    let voters: Vec<i32> = raft.voters().iter().map(|voter| voter.key.id.0).collect();

    // Without a snapshot, the `metadata.version` is known only after the log was replayed.
    let snapshot = match recovered.snapshots.last() {
        Some(id) => format!(
            "latest snapshot {id} with {METADATA_VERSION}={}",
            parts.image.features().level(METADATA_VERSION)
        ),
        None => "no snapshot".to_owned(),
    };
    tracing::info!(
        "kraftd {} node.id={} process.roles=controller cluster.id={} directory.id={} voters={:?}",
        crate::version::VERSION,
        config.node_id,
        opened.cluster_id,
        base64url(opened.directory_id),
        voters,
    );
    tracing::info!(
        "metadata log from {} to {}, {snapshot}, epoch {}, {KRAFT_VERSION}={}",
        recovered.log_start,
        recovered.log_end,
        raft.epoch(),
        raft.kraft_version(),
    );

    if raft.kraft_version() > 0 && !config.quorum.voters.is_empty() {
        tracing::warn!(
            "controller.quorum.voters is ignored: with {KRAFT_VERSION}={} the voters come from the \
             metadata log",
            raft.kraft_version(),
        );
    }

    let own = local_replica_key(config, opened);
    if lacks_static_voters(config, opened, raft) {
        tracing::warn!(
            "Node {} cannot vote or lead: {} belongs to a static quorum ({KRAFT_VERSION}=0), but \
             controller.quorum.voters is not set. Set controller.quorum.voters, and keep it until \
             kafka-features.sh has upgraded {KRAFT_VERSION} to 1",
            config.node_id,
            config.metadata_log_dir.display()
        );
    } else if !raft.voters().iter().any(|voter| voter.key.names(own)) {
        tracing::info!(
            "Node {} is an observer, because it is not among the voters",
            config.node_id
        );
    }

    if recovered.torn_bytes > 0 {
        tracing::warn!(
            "Removed a torn tail of {} bytes (an incomplete write) from the log",
            recovered.torn_bytes
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describe_configs_gets_no_name_that_may_contain_a_secret() {
        let texts = [
            ("process.roles", "controller"),
            ("node.id", "1"),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", "CONTROLLER://localhost:9093"),
            ("controller.quorum.bootstrap.servers", "localhost:9093"),
            ("my.plugin.url", "a"),
            ("ssl.key.passwordhush", ""),
        ];
        let texts = texts.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let config = kraftd_config::of_texts(texts.into()).unwrap().config;

        let described = settings(&config, "cluster").static_configs;
        assert!(described.contains_key("my.plugin.url"));
        assert!(!described.contains_key("ssl.key.passwordhush"));
    }
}
