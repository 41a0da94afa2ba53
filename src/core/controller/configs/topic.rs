//! Topic configurations: effective values, and rules between several keys.

use std::collections::BTreeMap;

use super::dynamic::{Level, has_effect};
use super::places;
use super::releases::{has_only_kafka_3, is_too_new};
use super::unknown::unknown_key;
use crate::controller::settings::Settings;
use crate::image::{ConfigMap, ConfigResource, Image};
use crate::keys::{self as keys, Key, TOPIC, TOPIC_KEYS, Value, ValueError, former, trim};
use crate::types::{ApiError, ErrorCode, NodeId};

/// The source of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Set on the topic.
    Topic,
    /// Set dynamically for this node.
    Node,
    /// Set dynamically for all brokers.
    Cluster,
    /// This node's file.
    File,
    /// The definition.
    Default,
}

impl Source {
    /// The number in responses (KIP-226).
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

/// A key with its effective value.
#[derive(Clone, Debug)]
pub struct Effective {
    /// The key.
    pub definition: &'static Key,
    /// The value as text.
    pub value: Option<String>,
    /// The source of the value.
    pub source: Source,
}

impl Effective {
    /// The value that a broker uses. For an invalid value of a server key that is the default: the
    /// log can have any value for those.
    ///
    /// # Errors
    /// The topic sets an invalid value.
    pub(super) fn used(&self) -> Result<Option<Value>, ValueError> {
        let Some(text) = &self.value else {
            return Ok(None);
        };
        let value = self.definition.read(text);
        if self.source == Source::Topic {
            return value.map(Some);
        }
        if self.definition.name == "retention.ms" && text.starts_with('-') {
            return Ok(Some(Value::Number(-1)));
        }
        Ok(value.ok().or_else(|| self.definition.default_value()))
    }
}

/// The three layers below a topic's own configuration.
#[derive(Clone, Copy)]
pub struct Layers<'a> {
    image: &'a Image,
    node: Option<&'a ConfigMap>,
    cluster: Option<&'a ConfigMap>,
    file: &'a BTreeMap<String, String>,
    skips_invalid: bool,
}

impl<'a> Layers<'a> {
    /// The layers as they are stored. Kafka's controller uses them for elections, for the smallest
    /// ISR and in responses of CreateTopics. The dynamic values are those for the id of the
    /// *controller*, not of the brokers with the topic.
    #[must_use]
    pub fn stored(image: &'a Image, settings: &'a Settings) -> Self {
        Self {
            image,
            node: image.node_config(settings.node_id),
            cluster: image.config(&ConfigResource::all_brokers()),
            file: &settings.static_configs,
            skips_invalid: false,
        }
    }

    /// The layers without dynamic values that have no effect on a node: the next layer counts for
    /// those keys.
    #[must_use]
    pub fn usable(image: &'a Image, settings: &'a Settings) -> Self {
        Self {
            skips_invalid: true,
            ..Self::stored(image, settings)
        }
    }

    /// What the metadata says about the defaults of a broker; with `None`, of those without dynamic
    /// values of their own. The brokers' files are not in the metadata.
    #[must_use]
    pub fn of_broker(image: &'a Image, broker: Option<NodeId>) -> Self {
        static NO_FILE: BTreeMap<String, String> = BTreeMap::new();
        Self {
            image,
            node: broker.and_then(|id| image.node_config(id)),
            cluster: image.config(&ConfigResource::all_brokers()),
            file: &NO_FILE,
            skips_invalid: true,
        }
    }

    /// The value of a server key in each layer that has it, in the order of precedence.
    pub fn lookup(self, name: &str) -> impl Iterator<Item = (Source, &'a str)> + use<'a> {
        let dynamic = |value: Option<&'a str>, level| {
            value.filter(|value| !self.skips_invalid || has_effect(name, value, level))
        };
        let [node, cluster] = [self.node, self.cluster].map(|map| map?.get(name));
        let cluster = cluster.or_else(|| places::apart(self.image, name));
        let file = self.file.get(name).map(String::as_str);
        [
            (Source::Node, dynamic(node, Level::Node)),
            (Source::Cluster, dynamic(cluster, Level::Cluster)),
            (Source::File, file),
        ]
        .into_iter()
        .filter_map(|(source, value)| Some((source, value?)))
    }

    pub(super) fn effective(self, definition: &'static Key, own: Option<&str>) -> Effective {
        if let Some(value) = own {
            return Effective {
                definition,
                value: Some(value.to_owned()),
                source: Source::Topic,
            };
        }
        // Each layer is searched for all server keys before the next one.
        for layer in [Source::Node, Source::Cluster, Source::File] {
            for name in definition.fallbacks {
                let found = self.lookup(name).find(|(source, _)| *source == layer);
                if let Some((source, value)) = found {
                    return Effective {
                        definition,
                        value: Some(in_milliseconds(name, value)),
                        source,
                    };
                }
            }
        }
        Effective {
            definition,
            value: definition.default.map(str::to_owned),
            source: Source::Default,
        }
    }
}

/// The value of a server key as that of its topic key. As in Java, hours and minutes that are no
/// number count as 0.
fn in_milliseconds(name: &str, value: &str) -> String {
    match keys::factor(name) {
        1 => value.to_owned(),
        factor => {
            let number: i32 = trim(value).parse().unwrap_or(0);
            (i64::from(number) * factor).to_string()
        }
    }
}

/// The keys that describe a topic, in the order of their names; `own` returns the topic's values.
pub(super) fn shown<'a>(own: impl Fn(&str) -> Option<&'a str>) -> Vec<&'static Key> {
    let keys = TOPIC_KEYS.iter();
    let mut shown: Vec<&Key> = keys
        .filter(|key| !key.internal || own(key.name).is_some())
        .collect();
    for key in former::TOPIC_KEYS
        .iter()
        .filter(|it| own(it.name).is_some())
    {
        shown.retain(|it| it.name != key.name);
        shown.push(key);
    }
    shown.sort_unstable_by_key(|key| key.name);
    shown
}

/// The effective value of every key of a topic in the order of their names; `own` returns the
/// topic's values.
#[must_use]
pub fn effective<'a>(layers: Layers<'_>, own: impl Fn(&str) -> Option<&'a str>) -> Vec<Effective> {
    let shown = shown(&own).into_iter();
    shown
        .map(|key| layers.effective(key, own(key.name)))
        .collect()
}

/// The effective value of one key of a topic that exists, as text.
#[must_use]
pub fn effective_value(
    image: &Image,
    settings: &Settings,
    topic: &str,
    name: &str,
) -> Option<String> {
    let own = image.topic_config(topic).and_then(|map| map.get(name));
    Layers::stored(image, settings)
        .effective(keys::find_in(TOPIC, name)?, own)
        .value
}

/// The effective value of one key for topics that do not set it, as text.
#[must_use]
pub fn cluster_value(image: &Image, settings: &Settings, name: &str) -> Option<String> {
    Layers::stored(image, settings)
        .effective(keys::find_in(TOPIC, name)?, None)
        .value
}

/// `min.insync.replicas` for topics that do not set it. Values that are no number are skipped,
/// where Java's controller fails.
#[must_use]
pub fn cluster_min_isr(image: &Image, settings: &Settings) -> usize {
    effective_min_isr(image, settings).map_or(1, |(.., number)| number)
}

/// The source, text and number of that value; `None` where it is not set.
pub(super) fn effective_min_isr<'a>(
    image: &'a Image,
    settings: &'a Settings,
) -> Option<(Source, &'a str, usize)> {
    let mut values = Layers::stored(image, settings).lookup("min.insync.replicas");
    values.find_map(|(source, value)| Some((source, value, stored_min_isr(value)?)))
}

/// The number of a stored `min.insync.replicas`. As in Java, one below the key's range counts as 0.
pub(super) fn stored_min_isr(value: &str) -> Option<usize> {
    let number = value.trim().parse::<i32>().ok()?;
    Some(usize::try_from(number).unwrap_or(0))
}

/// `min.insync.replicas` of the file, or the default. It becomes the cluster's value when eligible
/// leader replicas are enabled.
#[must_use]
pub fn static_min_isr(settings: &Settings) -> String {
    let name = "min.insync.replicas";
    let key = keys::find(name).expect("the table has the key");
    let own = settings.static_configs.get(name);
    let value = key.value_or_default(own.map(String::as_str));
    value.expect("the key has a default").to_string()
}

/// Checks the whole configuration of a topic. `before` is what is set on it now.
///
/// # Errors
/// `INVALID_CONFIG` with the sentence of the first violation.
pub(super) fn validate(
    image: &Image,
    settings: &Settings,
    before: Option<&ConfigMap>,
    own: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let former = |name: &str| keys::find_former(TOPIC, name).filter(|_| has_only_kafka_3(image));
    let is_known = |name: &str| {
        let key = keys::find_in(TOPIC, name).or_else(|| former(name));
        key.is_some() && !is_too_new(image, TOPIC, name)
    };
    if let Some(name) = unknown_key(own, is_known) {
        return Err(invalid(format!("Unknown topic config name: {name}")));
    }
    let layers = Layers::usable(image, settings);
    let mut values = BTreeMap::new();
    let current = TOPIC_KEYS.iter().filter(|it| former(it.name).is_none());
    for key in current.chain(own.keys().filter_map(|name| former(name))) {
        let text = own.get(key.name).map(String::as_str);
        let value = layers.effective(key, text).used()?;
        values.extend(value.map(|value| (key.name, value)));
    }
    let was_remote = before
        .and_then(|map| map.get("remote.storage.enable"))
        .is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let system_enabled = settings
        .static_configs
        .get(keys::REMOTE_STORAGE)
        .is_some_and(|value| trim(value).eq_ignore_ascii_case("true"));
    Typed(&values).check(was_remote, system_enabled)
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, message)
}

/// The effective values of all keys.
struct Typed<'a>(&'a BTreeMap<&'static str, Value>);

impl Typed<'_> {
    fn number(&self, name: &str) -> i64 {
        match self.0.get(name) {
            Some(Value::Number(number)) => *number,
            _ => 0,
        }
    }

    fn flag(&self, name: &str) -> bool {
        self.0.get(name) == Some(&Value::Boolean(true))
    }

    fn check(&self, was_remote: bool, system_enabled: bool) -> Result<(), ApiError> {
        let min = self.number("min.compaction.lag.ms");
        let max = self.number("max.compaction.lag.ms");
        if min > max {
            return Err(invalid(format!(
                "conflict topic config setting min.compaction.lag.ms ({min}) > \
                 max.compaction.lag.ms ({max})"
            )));
        }
        if self.flag("remote.storage.enable") {
            return self.check_remote(system_enabled);
        }
        if was_remote && !self.flag("remote.log.delete.on.disable") {
            return Err(invalid(
                "It is invalid to disable remote storage without deleting remote data. If \
                 you want to keep the remote data and turn to read only, please set \
                 `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to \
                 disable remote storage and delete all remote data, please set \
                 `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
            ));
        }
        Ok(())
    }

    /// The rules of tiered storage (KIP-405).
    fn check_remote(&self, system_enabled: bool) -> Result<(), ApiError> {
        if !system_enabled {
            // The response is Java's, which points to the wrong file.
            tracing::info!(
                "This controller's server.properties does not set \
                 remote.log.storage.system.enable=true"
            );
            return Err(invalid(
                "Tiered Storage functionality is disabled in the broker. Topic cannot be \
                 configured with remote log storage.",
            ));
        }
        let deletes = matches!(
            self.0.get("cleanup.policy"),
            Some(Value::List(policies)) if policies.is_empty() || *policies == ["delete"]
        );
        if !deletes {
            return Err(invalid(
                "Remote log storage only supports topics with cleanup.policy=delete or \
                 cleanup.policy being an empty list.",
            ));
        }
        // Every negative size is "no limit", but only the time -1.
        let bytes = self.number("retention.bytes");
        self.check_local("local.retention.bytes", "retention.bytes", bytes > -1)?;
        let time = self.number("retention.ms");
        self.check_local("local.retention.ms", "retention.ms", time != -1)?;
        self.check_lag("remote.copy.lag.bytes", "local.retention.bytes", bytes)?;
        self.check_lag("remote.copy.lag.ms", "local.retention.ms", time)?;
        if self.flag("remote.log.copy.disable") {
            self.check_copy_disabled("local.retention.bytes", "retention.bytes")?;
            self.check_copy_disabled("local.retention.ms", "retention.ms")?;
        }
        Ok(())
    }

    /// Local retention must not exceed total retention; -2 stands for the same value.
    fn check_local(&self, local: &str, total: &str, limited: bool) -> Result<(), ApiError> {
        let kept = self.number(local);
        let limit = self.number(total);
        if !limited || kept == -2 {
            return Ok(());
        }
        if kept == -1 {
            return Err(invalid(format!(
                "Invalid value {kept} for configuration {local}: Value must not be -1 as {total} \
                 value is set as {limit}."
            )));
        }
        if kept > limit {
            return Err(invalid(format!(
                "Invalid value {kept} for configuration {local}: Value must not be more than \
                 {total} property value: {limit}"
            )));
        }
        Ok(())
    }

    /// Data must be copied before it is deleted locally.
    fn check_lag(&self, lag: &str, local: &str, total: i64) -> Result<(), ApiError> {
        let kept = match self.number(local) {
            -2 => total,
            kept => kept,
        };
        let waits = self.number(lag);
        if waits > 0 && kept >= 0 && waits > kept {
            return Err(invalid(format!(
                "Invalid value {waits} for configuration {lag}: Value must not exceed {local} \
                 (effective value: {kept})"
            )));
        }
        Ok(())
    }

    fn check_copy_disabled(&self, local: &str, total: &str) -> Result<(), ApiError> {
        let kept = self.number(local);
        if kept == -2 || kept == self.number(total) {
            return Ok(());
        }
        Err(invalid(format!(
            "When `remote.log.copy.disable` is set to true, the `{local}` and `{total}` must be \
             set to the identical value because there will be no more logs copied to the remote \
             storage."
        )))
    }
}
