//! Builds a [`Config`]. The values need not have passed the checks: the keystores of a refused
//! config are checked too. So a number out of range becomes 0 here, and never a panic.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use kraftd_core::keys::{self, Value};
use kraftd_core::types::NodeId;

use super::listeners::ParsedEndpoint;
use super::model::{Config, Endpoint, Listener, MetadataLog, Quorum, Secret, Snapshots, Sockets};
use super::names::{AUTHORIZER, AUTO_JOIN, CONTROLLER_NAMES, EARLY_START};
use super::redaction::Redaction;
use super::review::ParsedConfigs;
use super::values::Values;
use super::{authorizer, limits};

pub(crate) fn build_config(values: &Values, facts: ParsedConfigs) -> Config {
    let names = values.list(CONTROLLER_NAMES).unwrap_or_default();
    let log_dirs = log_dirs(values);
    let metadata_log_dir = values.text("metadata.log.dir").map(PathBuf::from);
    let node_id = values.number_of("node.id");
    let node_id = node_id.and_then(|id| id.try_into().ok());
    let node_id = node_id.map_or(NodeId::NONE, NodeId);
    let listeners = facts.listeners.iter();
    let listeners = listeners.map(|written| listener(values, names, written));

    Config {
        node_id,
        listeners: listeners.collect(),
        advertised_listeners: advertised_listeners(node_id, names, &facts),
        controller_listener_names: names.to_vec(),
        early_start_listeners: early_start_listeners(values, names, &facts),
        metadata_log_dir: metadata_log_dir
            .or_else(|| log_dirs.first().cloned())
            .unwrap_or_default(),
        log_dirs,
        quorum: quorum_config(values, &facts),
        metadata_log: metadata_log_config(values),
        snapshots: snapshot_config(values),
        unstable_features: values.boolean("unstable.feature.versions.enable"),
        token_secret: values
            .text("delegation.token.secret.key")
            .map(|text| Secret(text.to_owned())),
        authorizer: authorizer::from_values(values),
        sockets: socket_config(values),
        create_topic_rules: facts.create_topic,
        alter_config_rules: facts.alter_config,
        originals: values
            .texts()
            .map(|(key, text)| (key.to_owned(), Secret(text.to_owned())))
            .collect(),
        roles: facts.roles,
        provided: values.provided(),
        redaction: Redaction::default(),
        jaas_file: None,
        exporter: None,
    }
}

/// The listeners that open before the ACLs are loaded. Without an authorizer, none has to wait.
fn early_start_listeners(
    values: &Values,
    names: &[String],
    facts: &ParsedConfigs,
) -> BTreeSet<String> {
    let all = facts.listeners.iter().map(|listener| &listener.name);
    if values.text(AUTHORIZER).unwrap_or_default() == "" {
        return all.cloned().collect();
    }
    let early = values.list(EARLY_START).unwrap_or(names);
    all.filter(|name| early.contains(name)).cloned().collect()
}

/// The data directories, each once: `/a` and `/a/` are one.
fn log_dirs(values: &Values) -> Vec<PathBuf> {
    let texts = values.list("log.dirs").or_else(|| values.list("log.dir"));
    let mut dirs = Vec::new();
    for dir in texts.unwrap_or_default().iter().map(PathBuf::from) {
        if !dirs.contains(&dir) {
            dirs.push(dir);
        }
    }
    dirs
}

/// The value of a numeric config that must not be negative; 0 if it is out of range.
fn unsigned_value<T: TryFrom<i64> + Default>(values: &Values, key: &str) -> T {
    T::try_from(values.number(key)).unwrap_or_default()
}

fn endpoint(written: &ParsedEndpoint) -> Endpoint {
    Endpoint {
        name: written.name.clone(),
        host: written.host.clone(),
        port: u16::try_from(written.port).unwrap_or(0),
        protocol: written.protocol,
    }
}

fn listener(values: &Values, names: &[String], written: &ParsedEndpoint) -> Listener {
    let prefix = keys::listener_prefix(&written.name);

    // Unlike most configs, a listener's connection limits do not fall back to the config without
    // the prefix, which limits the whole process.
    let limit = |name: &str| {
        let text = values.raw(&format!("{prefix}{name}"));
        let read = text.and_then(|text| keys::find(name)?.read(text).ok());
        match read {
            Some(Value::Number(limit)) => u32::try_from(limit).unwrap_or_default(),
            _ => i32::MAX.unsigned_abs(),
        }
    };

    Listener {
        endpoint: endpoint(written),
        controller: names.contains(&written.name),
        connections_max: limit("max.connections"),
        connection_rate_max: limit("max.connection.creation.rate"),
    }
}

/// The endpoint that peers use for each controller listener. As in Java, it is the advertised one
/// if there is one, else the listener's own. Where the first listener has no host, the address
/// comes from `controller.quorum.voters`.
fn advertised_listeners(node_id: NodeId, names: &[String], facts: &ParsedConfigs) -> Vec<Endpoint> {
    let mut endpoints = Vec::new();
    for (index, name) in names.iter().enumerate() {
        let upper = name.to_uppercase();
        let has_name = |written: &&ParsedEndpoint| written.name == upper;
        if let Some(written) = facts.advertised.iter().find(has_name) {
            endpoints.push(endpoint(written));
            continue;
        }
        let Some(written) = facts.listeners.iter().find(has_name) else {
            continue;
        };

        let mut endpoint = endpoint(written);
        if written.host().is_wildcard() {
            endpoint.host = None;
            if index == 0
                && let Some(voter) = facts.voters.get(&node_id)
            {
                endpoint.host = Some(voter.host.clone());
                endpoint.port = voter.port;
            }
        }
        endpoints.push(endpoint);
    }
    endpoints
}

fn quorum_config(values: &Values, facts: &ParsedConfigs) -> Quorum {
    let key = |name: &str| unsigned_value(values, &format!("controller.quorum.{name}"));
    Quorum {
        voters: facts.voters.clone(),
        bootstrap_servers: facts.servers.clone(),
        election_timeout_ms: key("election.timeout.ms"),
        fetch_timeout_ms: key("fetch.timeout.ms"),
        election_backoff_ms_max: key("election.backoff.max.ms"),
        request_timeout_ms: key("request.timeout.ms"),
        retry_backoff_ms: key("retry.backoff.ms"),
        fetch_bytes_max: key("fetch.max.bytes"),
        fetch_snapshot_bytes_max: key("fetch.snapshot.max.bytes"),
        accept_lost_vote: values.boolean("kraftd.accept.lost.vote"),
        auto_join: values.boolean(AUTO_JOIN),
    }
}

fn metadata_log_config(values: &Values) -> MetadataLog {
    let internal = values.number_of("internal.metadata.log.segment.bytes");
    let segment_bytes = internal.unwrap_or_else(|| values.number("metadata.log.segment.bytes"));
    MetadataLog {
        segment_bytes: u32::try_from(segment_bytes).unwrap_or(0),
        segment_ms: values.number("metadata.log.segment.ms"),
        delete_delay_ms: values.number("internal.metadata.delete.delay.millis"),
    }
}

fn snapshot_config(values: &Values) -> Snapshots {
    let interval: u64 = unsigned_value(values, "metadata.log.max.snapshot.interval.ms");
    Snapshots {
        record_bytes_between: unsigned_value(
            values,
            "metadata.log.max.record.bytes.between.snapshots",
        ),
        interval_ms: (interval > 0).then_some(interval),
        retention_bytes: values.number("metadata.max.retention.bytes"),
        retention_ms: values.number("metadata.max.retention.ms"),
        is_retention_set: values.is_set("metadata.max.retention.bytes")
            || values.is_set("metadata.max.retention.ms"),
    }
}

fn socket_config(values: &Values) -> Sockets {
    let buffer = |key: &str| Some(unsigned_value::<u32>(values, key)).filter(|bytes| *bytes > 0);
    let queued_bytes: u64 = unsigned_value(values, "queued.max.request.bytes");
    let overrides = values.text("max.connections.per.ip.overrides");
    let overrides = limits::overrides(overrides.unwrap_or_default()).unwrap_or_default();

    Sockets {
        request_bytes_max: unsigned_value(values, "socket.request.max.bytes"),
        queued_requests_max: unsigned_value(values, "queued.max.requests"),
        queued_request_bytes_max: (queued_bytes > 0).then_some(queued_bytes),
        connections_max: unsigned_value(values, "max.connections"),
        connections_per_ip_max: unsigned_value(values, "max.connections.per.ip"),
        connections_per_ip_overrides: BTreeMap::from_iter(overrides),
        connection_rate_max: unsigned_value(values, "max.connection.creation.rate"),
        idle_ms_max: u64::try_from(values.number("connections.max.idle.ms")).ok(),
        failed_authentication_delay_ms: unsigned_value(
            values,
            "connection.failed.authentication.delay.ms",
        ),
        backlog: unsigned_value(values, "socket.listen.backlog.size"),
        send_buffer_bytes: buffer("socket.send.buffer.bytes"),
        receive_buffer_bytes: buffer("socket.receive.buffer.bytes"),
    }
}
