//! The configs of brokers and controllers that the checks compare. The metadata log has only
//! dynamic configs, so the static configs must be queried from the nodes.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::layers::{Layer, Layers, Place};
use kraftd_core::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use kraftd_core::keys::{self, MIN_ISR};
use kraftd_core::types::{HostPort, NodeId};

use crate::facts::readings::{Overridden, Setting, Settings};

pub const AUTHORIZER: &str = "authorizer.class.name";
pub const TRANSACTION_MAX_TIMEOUT: &str = "transaction.max.timeout.ms";
pub const HEARTBEAT_INTERVAL_KEY: &str = "broker.heartbeat.interval.ms";
pub const SESSION_TIMEOUT_KEY: &str = "broker.session.timeout.ms";
pub const DEFAULT_REPLICATION_FACTOR_KEY: &str = "default.replication.factor";
pub const OFFSETS_REPLICATION_FACTOR_KEY: &str = "offsets.topic.replication.factor";
pub const OFFSETS_PARTITIONS: &str = "offsets.topic.num.partitions";
pub const TRANSACTIONS_REPLICATION_FACTOR_KEY: &str = "transaction.state.log.replication.factor";
pub const SHARE_STATE_REPLICATION_FACTOR_KEY: &str =
    "share.coordinator.state.topic.replication.factor";
/// The broker configs that limit the size of a batch.
pub const BROKER_SIZE_LIMIT_KEYS: [&str; 2] = ["message.max.bytes", "log.segment.bytes"];
/// The first of these configs that has a value names the inter-broker listener.
const INTER_BROKER_LISTENER_KEYS: [&str; 2] = [
    "inter.broker.listener.name",
    "security.inter.broker.protocol",
];
/// The configs with which a broker finds the controllers. It uses the first that has a value.
pub const CONTROLLER_ADDRESS_KEYS: [&str; 2] = [BOOTSTRAP_SERVERS_KEY, QUORUM_VOTERS_KEY];
pub const BOOTSTRAP_SERVERS_KEY: &str = "controller.quorum.bootstrap.servers";
pub const QUORUM_VOTERS_KEY: &str = "controller.quorum.voters";
/// A pseudo config with only the node ids from [`QUORUM_VOTERS_KEY`]. The full value with its host
/// names could be truncated in a report, and would then seem to lack a voter.
const VOTER_IDS_KEY: &str = "controller.quorum.voters.ids";
/// Config values are truncated to this length. They come from other nodes and are copied into
/// reports, so their size must be bounded.
const VALUE_CHARS_MAX: usize = 500;
/// The size limit of a list of controllers. It allows for 15 host names of the greatest length.
const CONTROLLER_LIST_BYTES_MAX: usize = 4_096;
const OVERRIDDEN_PROPERTIES_MAX: usize = 50;

/// The configs that must agree between brokers and controllers, because both apply them to the same
/// request. Each comes with the consequence of a mismatch. `super.users`,
/// `allow.everyone.if.no.acl.found` and the delegation token secret cannot be compared, because
/// DescribeConfigs hides them.
pub const SHARED_CONFIGS: [(&str, &str); 4] = [
    (
        AUTHORIZER,
        "Brokers and controllers can then authorize the same principal differently.",
    ),
    (
        "principal.builder.class",
        "A controller can then fail to read the principal of a forwarded request.",
    ),
    (
        "remote.log.storage.system.enable",
        "The controller then validates the tiered storage configs of topics against the wrong \
         value.",
    ),
    (
        "unstable.feature.versions.enable",
        "The nodes then support different feature levels.",
    ),
];

/// The configs that take effect at the active controller. Brokers ignore them, except for the two
/// in `NEW_TOPIC_CONFIGS`.
pub const CONTROLLER_CONFIGS: [&str; 9] = [
    NEW_TOPIC_CONFIGS[0],
    NEW_TOPIC_CONFIGS[1],
    "alter.config.policy.class.name",
    "auto.leader.rebalance.enable",
    SESSION_TIMEOUT_KEY,
    "create.topic.policy.class.name",
    "delete.topic.enable",
    "leader.imbalance.check.interval.seconds",
    UNCLEAN_ELECTION_CONFIG,
];

/// The configs that a broker reads for the topics that it creates automatically.
pub const NEW_TOPIC_CONFIGS: [&str; 2] = [DEFAULT_REPLICATION_FACTOR_KEY, "num.partitions"];

/// The values of [`compared_keys`] at a controller.
pub type ControllerSettings = BTreeMap<String, String>;

/// The configs that checks read both at brokers and at controllers.
pub fn compared_keys() -> impl Iterator<Item = &'static str> {
    SHARED_CONFIGS
        .map(|(key, _)| key)
        .into_iter()
        .chain(CONTROLLER_CONFIGS)
}

/// The values of [`compared_keys`] that DescribeConfigs would return for a controller.
/// `static_value` looks up a config in the controller's `server.properties`.
pub fn controller_settings_from<'a>(
    static_value: impl Fn(&str) -> Option<&'a str>,
) -> ControllerSettings {
    let default_value = |key| {
        keys::find(key)
            .filter(|definition| !definition.internal)?
            .default
    };
    let effective_value = |key| static_value(key).or_else(|| default_value(key));
    compared_keys()
        .filter_map(|key| Some((key.to_owned(), truncated_value(effective_value(key)?))))
        .collect()
}

fn truncated_value(value: &str) -> String {
    value.trim().chars().take(VALUE_CHARS_MAX).collect()
}

/// Extracts, from a broker's DescribeConfigs response, the configs that the checks need.
pub fn broker_settings_from(described_configs: &Layers) -> Settings {
    let broker_keys = [
        MIN_ISR,
        HEARTBEAT_INTERVAL_KEY,
        TRANSACTION_MAX_TIMEOUT,
        OFFSETS_PARTITIONS,
        OFFSETS_REPLICATION_FACTOR_KEY,
        TRANSACTIONS_REPLICATION_FACTOR_KEY,
        SHARE_STATE_REPLICATION_FACTOR_KEY,
    ];
    let keys = compared_keys()
        .chain(broker_keys)
        .chain(BROKER_SIZE_LIMIT_KEYS)
        .chain(INTER_BROKER_LISTENER_KEYS);

    let values = keys.filter_map(|key| {
        let effective_layer = described_configs.get(key)?.first();
        Some(Setting {
            key: key.to_owned(),
            value: effective_layer
                .map(|layer| truncated_value(&layer.value))
                .unwrap_or_default(),
            is_in_file: effective_layer.is_some_and(|layer| layer.place == Place::File),
        })
    });

    let overridden_properties = described_configs
        .values()
        .filter_map(|layers| overridden_property(layers));
    Settings {
        values: values
            .chain(voter_ids_setting(described_configs))
            .chain(controller_list_setting(described_configs))
            .collect(),
        overridden: overridden_properties
            .take(OVERRIDDEN_PROPERTIES_MAX)
            .collect(),
    }
}

/// Builds the pseudo config [`VOTER_IDS_KEY`] from the broker's `controller.quorum.voters`. `None`
/// if that config is unset or malformed, or if the list of ids is too long.
fn voter_ids_setting(described_configs: &Layers) -> Option<Setting> {
    let property = described_configs.get(QUORUM_VOTERS_KEY)?.first()?;

    let mut ids = BTreeSet::new();
    for entry in property.value.split(',') {
        let (id, _address) = entry.split_once('@')?;
        ids.insert(id.trim().parse::<i32>().ok()?);
    }

    let value = Vec::from_iter(ids.iter().map(i32::to_string)).join(",");
    (value.len() <= VALUE_CHARS_MAX).then(|| Setting {
        key: VOTER_IDS_KEY.to_owned(),
        value,
        is_in_file: property.place == Place::File,
    })
}

/// The ids in a broker's `controller.quorum.voters`. `None` if they were not reported.
pub(crate) fn listed_voters(settings: &Settings) -> Option<BTreeSet<NodeId>> {
    let ids = settings.get(VOTER_IDS_KEY)?.split(',');
    ids.map(|id| id.parse().ok().map(NodeId)).collect()
}

/// The config with which the broker finds the controllers. A list that is too long is reported as
/// empty, because a truncated one could seem to lead to no voter.
fn controller_list_setting(described_configs: &Layers) -> Option<Setting> {
    let property = controller_address_config(described_configs)?;
    let fits = property.value.len() <= CONTROLLER_LIST_BYTES_MAX;
    Some(Setting {
        key: property.key.clone(),
        value: if fits {
            property.value.clone()
        } else {
            String::new()
        },
        is_in_file: property.place == Place::File,
    })
}

/// The key and the value of the config with which a broker finds the controllers.
pub(crate) fn controller_list(settings: &Settings) -> Option<(&'static str, &str)> {
    CONTROLLER_ADDRESS_KEYS
        .into_iter()
        .find_map(|key| Some((key, settings.get(key)?)))
}

/// The addresses in the value of one of the [`CONTROLLER_ADDRESS_KEYS`]. `None` if it is malformed.
pub(crate) fn parse_controller_list(value: &str) -> Option<Vec<HostPort>> {
    // An address can follow a node id (`1@`) or a protocol (`CONTROLLER://`).
    let parse_entry = |entry: &str| HostPort::parse(entry.trim().rsplit(['@', '/']).next()?);
    value.split_terminator(',').map(parse_entry).collect()
}

/// The name of the broker's inter-broker listener.
pub fn replication_listener(settings: &Settings) -> Option<&str> {
    INTER_BROKER_LISTENER_KEYS
        .iter()
        .filter_map(|key| settings.get(key))
        .find(|name| !name.is_empty())
}

/// The config with which a broker finds the controllers, with its value.
pub fn controller_address_config(described_configs: &Layers) -> Option<&Layer> {
    let mut configs = CONTROLLER_ADDRESS_KEYS
        .iter()
        .filter_map(|key| described_configs.get(*key)?.first());
    configs.find(|config| !config.value.is_empty())
}

/// If a dynamic config overrides a property in `server.properties`, returns both values. `layers`
/// has all values of one config, with the effective value first.
fn overridden_property(layers: &[Layer]) -> Option<Overridden> {
    let dynamic_config = layers
        .first()
        .filter(|first| matches!(first.place, Place::Broker | Place::Cluster))?;
    let property = layers.iter().find(|layer| layer.place == Place::File)?;

    // A dynamic value for one listener does not replace a property for the whole broker.
    let is_listener_specific = |layer: &Layer| layer.key.starts_with("listener.name.");
    (is_listener_specific(property) || !is_listener_specific(dynamic_config)).then(|| Overridden {
        key: truncated_value(&property.key),
        value: truncated_value(&property.value),
        winning_key: truncated_value(&dynamic_config.key),
        winning_value: truncated_value(&dynamic_config.value),
        is_of_cluster: dynamic_config.place == Place::Cluster,
    })
}
