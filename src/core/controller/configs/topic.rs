//! Topic configs: their effective values, and the rules that involve several of them.

use std::collections::BTreeMap;

use super::dynamic::{Level, has_effect};
use super::places;
use super::releases::{has_only_kafka_3, is_too_new};
use super::unknown::unknown_key;
use crate::controller::invalid_config;
use crate::controller::settings::Settings;
use crate::image::{ConfigMap, ConfigResource, Image};
use crate::keys::{self as keys, Key, MIN_ISR, TOPIC, TOPIC_KEYS, Value, ValueError, former, trim};
use crate::types::{ApiError, NodeId};

/// Where the effective value of a config is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The config of the topic.
    Topic,
    /// The dynamic config of this node.
    Node,
    /// The dynamic default for all brokers.
    Cluster,
    /// This node's `server.properties`.
    File,
    /// Kafka's built-in default.
    Default,
}

impl Source {
    /// The id of this config source in responses (KIP-226).
    #[must_use]
    pub const fn id(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::Node => 2,
            Self::Cluster => 3,
            Self::File => 4,
            Self::Default => 5,
        }
    }
}

/// A topic config with its effective value.
#[derive(Clone, Debug)]
pub struct EffectiveConfig {
    /// The config's name, type and default.
    pub definition: &'static Key,
    /// The value as text, or `None` if the config is not set anywhere and has no default.
    pub value: Option<String>,
    /// The source of the value.
    pub source: Source,
}

impl EffectiveConfig {
    /// The parsed value that a broker uses. If the value is inherited from a broker config and is
    /// invalid, the default is used; the log can contain any value for a broker config.
    ///
    /// # Errors
    /// The topic sets an invalid value.
    pub(super) fn parsed_value(&self) -> Result<Option<Value>, ValueError> {
        let Some(text) = &self.value else {
            return Ok(None);
        };
        let value = self.definition.read(text);
        if self.source == Source::Topic {
            return value.map(Some);
        }

        // A broker treats every negative inherited retention time as unlimited.
        if self.definition.name == "retention.ms" && text.starts_with('-') {
            return Ok(Some(Value::Number(-1)));
        }
        Ok(value.ok().or_else(|| self.definition.default_value()))
    }
}

/// The three sources ("layers") from which a topic inherits a config that it does not set: a node's
/// dynamic config, the cluster defaults, and `server.properties`.
#[derive(Clone, Copy)]
pub struct Layers<'a> {
    image: &'a Image,
    node_configs: Option<&'a ConfigMap>,
    cluster_defaults: Option<&'a ConfigMap>,
    static_configs: &'a BTreeMap<String, String>,
    skips_invalid: bool,
}

impl<'a> Layers<'a> {
    /// The config sources as they are stored, including invalid values. The Java controller uses
    /// these values for elections, for `min.insync.replicas` and in CreateTopics responses. The
    /// per-node configs are those of this *controller*, not of the brokers that host the topic.
    #[must_use]
    pub fn stored(image: &'a Image, settings: &'a Settings) -> Self {
        Self {
            image,
            node_configs: image.node_config(settings.node_id),
            cluster_defaults: image.config(&ConfigResource::all_brokers()),
            static_configs: &settings.static_configs,
            skips_invalid: false,
        }
    }

    /// The config sources without the dynamic values that a node ignores, such as invalid values.
    /// For those configs, the next source applies.
    #[must_use]
    pub fn usable(image: &'a Image, settings: &'a Settings) -> Self {
        Self {
            skips_invalid: true,
            ..Self::stored(image, settings)
        }
    }

    /// The dynamic configs of one broker and the cluster defaults, or only the cluster defaults if
    /// `broker` is `None`. The brokers' `server.properties` is not in the metadata, so that source
    /// is empty.
    #[must_use]
    pub fn of_broker(image: &'a Image, broker: Option<NodeId>) -> Self {
        static NO_FILE: BTreeMap<String, String> = BTreeMap::new();
        Self {
            image,
            node_configs: broker.and_then(|id| image.node_config(id)),
            cluster_defaults: image.config(&ConfigResource::all_brokers()),
            static_configs: &NO_FILE,
            skips_invalid: true,
        }
    }

    /// The value of a broker config in each source that sets it, highest precedence first.
    pub fn lookup(self, name: &str) -> impl Iterator<Item = (Source, &'a str)> + use<'a> {
        let unless_ignored = |value: Option<&'a str>, level| {
            value.filter(|value| !self.skips_invalid || has_effect(name, value, level))
        };

        let [node_value, cluster_value] =
            [self.node_configs, self.cluster_defaults].map(|map| map?.get(name));
        let cluster_value = cluster_value.or_else(|| places::placeholder_value(self.image, name));
        let static_value = self.static_configs.get(name).map(String::as_str);

        [
            (Source::Node, unless_ignored(node_value, Level::Node)),
            (
                Source::Cluster,
                unless_ignored(cluster_value, Level::Cluster),
            ),
            (Source::File, static_value),
        ]
        .into_iter()
        .filter_map(|(source, value)| Some((source, value?)))
    }

    /// The effective value of a topic config, given the value that the topic itself sets.
    pub(super) fn effective_config(
        self,
        definition: &'static Key,
        topic_value: Option<&str>,
    ) -> EffectiveConfig {
        let (source, value) = match topic_value {
            Some(value) => (Source::Topic, Some(value.to_owned())),
            None => self.inherited_value(definition),
        };
        EffectiveConfig {
            definition,
            value,
            source,
        }
    }

    /// The source and the value of a config for the topics that do not set it.
    fn inherited_value(self, definition: &Key) -> (Source, Option<String>) {
        // A topic config can inherit from several broker configs, such as `log.retention.ms` and
        // `log.retention.hours`. Search each source for all of them before trying the next source.
        for layer in [Source::Node, Source::Cluster, Source::File] {
            for name in definition.fallbacks {
                let source_and_value = self.lookup(name).find(|(source, _)| *source == layer);
                if let Some((source, value)) = source_and_value {
                    return (source, Some(in_milliseconds(name, value)));
                }
            }
        }

        (Source::Default, definition.default.map(str::to_owned))
    }
}

/// Converts the value of a broker config in hours or minutes to the topic config's milliseconds. As
/// in Kafka, a value that is not a number counts as 0.
fn in_milliseconds(name: &str, value: &str) -> String {
    match keys::factor(name) {
        1 => value.to_owned(),
        factor => {
            let number: i32 = trim(value).parse().unwrap_or(0);
            (i64::from(number) * factor).to_string()
        }
    }
}

/// The configs that a description of a topic shows, sorted by name. `topic_value` returns the value
/// that the topic sets for a config.
pub(super) fn described_keys<'a>(
    topic_value: impl Fn(&str) -> Option<&'a str>,
) -> Vec<&'static Key> {
    let keys = TOPIC_KEYS.iter();
    let mut shown_keys: Vec<&Key> = keys
        .filter(|key| !key.internal || topic_value(key.name).is_some())
        .collect();

    // A config that Kafka 4 has removed or changed is shown with its old definition while the topic
    // sets it.
    for key in former::TOPIC_KEYS
        .iter()
        .filter(|key| topic_value(key.name).is_some())
    {
        shown_keys.retain(|shown_key| shown_key.name != key.name);
        shown_keys.push(key);
    }

    shown_keys.sort_unstable_by_key(|key| key.name);
    shown_keys
}

/// The effective value of every config of a topic, sorted by name. `topic_value` returns the value
/// that the topic sets for a config.
#[must_use]
pub fn effective_configs<'a>(
    layers: Layers<'_>,
    topic_value: impl Fn(&str) -> Option<&'a str>,
) -> Vec<EffectiveConfig> {
    let shown_keys = described_keys(&topic_value).into_iter();
    shown_keys
        .map(|key| layers.effective_config(key, topic_value(key.name)))
        .collect()
}

/// The `min.insync.replicas` of the topics that do not set it. A value that is not a number is
/// skipped here, whereas the Java controller fails on it.
#[must_use]
pub fn cluster_min_isr(image: &Image, settings: &Settings) -> usize {
    effective_min_isr(image, settings).map_or(1, |(.., number)| number)
}

/// The default `min.insync.replicas`: its source, its text and its parsed value. `None` if no
/// source sets it to a number.
pub(super) fn effective_min_isr<'a>(
    image: &'a Image,
    settings: &'a Settings,
) -> Option<(Source, &'a str, usize)> {
    let mut values = Layers::stored(image, settings).lookup(MIN_ISR);
    values.find_map(|(source, value)| Some((source, value, parse_stored_min_isr(value)?)))
}

/// Parses a stored `min.insync.replicas`. A negative value counts as 0, which has the same effect
/// in the Java controller.
pub(super) fn parse_stored_min_isr(value: &str) -> Option<usize> {
    let number = value.trim().parse::<i32>().ok()?;
    Some(usize::try_from(number).unwrap_or(0))
}

/// The `min.insync.replicas` of this node's `server.properties`, or its default. It becomes the
/// cluster default when ELR is enabled.
#[must_use]
pub fn static_min_isr(settings: &Settings) -> String {
    let key = keys::find(MIN_ISR).expect("the table has the key");
    let text = settings.static_configs.get(MIN_ISR);
    let value = key.value_or_default(text.map(String::as_str));
    value.expect("the key has a default").to_string()
}

/// Validates `configs`, which are all configs that a topic has after a change. `old_configs` are
/// the topic's configs before the change.
///
/// # Errors
/// `INVALID_CONFIG` with the message of the first violation.
pub(super) fn validate(
    image: &Image,
    settings: &Settings,
    old_configs: Option<&ConfigMap>,
    configs: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    // While all brokers run Kafka 3, configs are validated by Kafka 3's definitions.
    let kafka_3_key = |name: &str| {
        let key = keys::find_former(TOPIC, name)?;
        has_only_kafka_3(image).then_some(key)
    };
    let is_known = |name: &str| {
        let key = keys::find_in(TOPIC, name).or_else(|| kafka_3_key(name));
        key.is_some() && !is_too_new(image, TOPIC, name)
    };
    if let Some(name) = unknown_key(configs, is_known) {
        return Err(invalid_config(format!("Unknown topic config name: {name}")));
    }

    // The checks that compare several configs use the effective values, including inherited ones.
    let layers = Layers::usable(image, settings);
    let mut values = BTreeMap::new();
    let current_keys = TOPIC_KEYS
        .iter()
        .filter(|key| kafka_3_key(key.name).is_none());
    for key in current_keys.chain(configs.keys().filter_map(|name| kafka_3_key(name))) {
        let text = configs.get(key.name).map(String::as_str);
        let value = layers.effective_config(key, text).parsed_value()?;
        values.extend(value.map(|value| (key.name, value)));
    }

    let was_remote_storage_enabled = old_configs
        .and_then(|map| map.get("remote.storage.enable"))
        .is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let is_tiering_enabled = settings
        .static_configs
        .get(keys::REMOTE_STORAGE)
        .is_some_and(|value| trim(value).eq_ignore_ascii_case("true"));
    ParsedConfigs(&values).check(was_remote_storage_enabled, is_tiering_enabled)
}

/// The parsed effective value of each config of a topic, by name.
struct ParsedConfigs<'a>(&'a BTreeMap<&'static str, Value>);

impl ParsedConfigs<'_> {
    fn number(&self, name: &str) -> i64 {
        match self.0.get(name) {
            Some(Value::Number(number)) => *number,
            _ => 0,
        }
    }

    fn is_true(&self, name: &str) -> bool {
        self.0.get(name) == Some(&Value::Boolean(true))
    }

    fn check(
        &self,
        was_remote_storage_enabled: bool,
        is_tiering_enabled: bool,
    ) -> Result<(), ApiError> {
        let min_lag = self.number("min.compaction.lag.ms");
        let max_lag = self.number("max.compaction.lag.ms");
        if min_lag > max_lag {
            return Err(invalid_config(format!(
                "conflict topic config setting min.compaction.lag.ms ({min_lag}) > \
                 max.compaction.lag.ms ({max_lag})"
            )));
        }

        if self.is_true("remote.storage.enable") {
            return self.check_remote_storage(is_tiering_enabled);
        }
        if was_remote_storage_enabled && !self.is_true("remote.log.delete.on.disable") {
            return Err(invalid_config(
                "It is invalid to disable remote storage without deleting remote data. If \
                 you want to keep the remote data and turn to read only, please set \
                 `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to \
                 disable remote storage and delete all remote data, please set \
                 `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
            ));
        }
        Ok(())
    }

    /// Checks the rules of tiered storage (KIP-405).
    fn check_remote_storage(&self, is_tiering_enabled: bool) -> Result<(), ApiError> {
        if !is_tiering_enabled {
            // The response has Kafka's message, which blames the broker. So log that it is this
            // controller that lacks the config.
            tracing::info!(
                "This controller's server.properties does not set \
                 remote.log.storage.system.enable=true"
            );
            return Err(invalid_config(
                "Tiered Storage functionality is disabled in the broker. Topic cannot be \
                 configured with remote log storage.",
            ));
        }

        let is_delete_only = matches!(
            self.0.get("cleanup.policy"),
            Some(Value::List(policies)) if policies.is_empty() || *policies == ["delete"]
        );
        if !is_delete_only {
            return Err(invalid_config(
                "Remote log storage only supports topics with cleanup.policy=delete or \
                 cleanup.policy being an empty list.",
            ));
        }

        // Every negative `retention.bytes` means "no limit", but for `retention.ms` only -1 does.
        let retention_bytes = self.number("retention.bytes");
        self.check_local_retention(
            "local.retention.bytes",
            "retention.bytes",
            retention_bytes > -1,
        )?;
        let retention_ms = self.number("retention.ms");
        self.check_local_retention("local.retention.ms", "retention.ms", retention_ms != -1)?;
        self.check_copy_lag(
            "remote.copy.lag.bytes",
            "local.retention.bytes",
            retention_bytes,
        )?;
        self.check_copy_lag("remote.copy.lag.ms", "local.retention.ms", retention_ms)?;
        if self.is_true("remote.log.copy.disable") {
            self.check_copy_disabled("local.retention.bytes", "retention.bytes")?;
            self.check_copy_disabled("local.retention.ms", "retention.ms")?;
        }
        Ok(())
    }

    /// Checks that the local retention does not exceed the total retention. A local value of -2
    /// means "equal to the total", and -1 "no limit".
    fn check_local_retention(
        &self,
        local_key: &str,
        total_key: &str,
        is_total_limited: bool,
    ) -> Result<(), ApiError> {
        let local_retention = self.number(local_key);
        let total_retention = self.number(total_key);
        if !is_total_limited || local_retention == -2 {
            return Ok(());
        }

        if local_retention == -1 {
            return Err(invalid_config(format!(
                "Invalid value {local_retention} for configuration {local_key}: Value must not be \
                 -1 as {total_key} value is set as {total_retention}."
            )));
        }
        if local_retention > total_retention {
            return Err(invalid_config(format!(
                "Invalid value {local_retention} for configuration {local_key}: Value must not be \
                 more than {total_key} property value: {total_retention}"
            )));
        }
        Ok(())
    }

    /// Checks that the remote copy lag does not exceed the local retention. Otherwise data would be
    /// deleted before it is copied to remote storage.
    fn check_copy_lag(
        &self,
        lag_key: &str,
        local_key: &str,
        total_retention: i64,
    ) -> Result<(), ApiError> {
        let retention = match self.number(local_key) {
            -2 => total_retention,
            retention => retention,
        };
        let copy_lag = self.number(lag_key);
        if copy_lag > 0 && retention >= 0 && copy_lag > retention {
            return Err(invalid_config(format!(
                "Invalid value {copy_lag} for configuration {lag_key}: Value must not exceed \
                 {local_key} (effective value: {retention})"
            )));
        }
        Ok(())
    }

    /// Checks that the local retention equals the total retention (-2 means that it does). This is
    /// required while copying to remote storage is disabled.
    fn check_copy_disabled(&self, local_key: &str, total_key: &str) -> Result<(), ApiError> {
        let retention = self.number(local_key);
        if retention == -2 || retention == self.number(total_key) {
            return Ok(());
        }
        Err(invalid_config(format!(
            "When `remote.log.copy.disable` is set to true, the `{local_key}` and `{total_key}` \
             must be set to the identical value because there will be no more logs copied to the \
             remote storage."
        )))
    }
}
