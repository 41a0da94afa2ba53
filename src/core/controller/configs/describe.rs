//! Responses of a controller to DescribeConfigs (KIP-226, KIP-569), from the published image and
//! this node's settings and loggers.
//!
//! The `documentation` field has no text: Kafka's manual describes the configs.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult as Entry, DescribeConfigsResult,
    DescribeConfigsSynonym as Synonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;

use super::alter::{BROKER_LOGGER, acl_resource_of_config};
use super::dynamic::{Level, has_effect, value_type_of};
use super::topic::{self, Layers, Source};
use super::{group, places};
use crate::controller::response_size::{self, ResponseSize};
use crate::controller::security::authorize::{self, Audit, Operation, Requester};
use crate::controller::topics::topic_names;
use crate::controller::{Settings, check_batch_item_limit, error_fields, invalid_request, text};
use crate::image::{ConfigMap, ConfigResource, Image, configs};
use crate::keys::loggers::{Level as LogLevel, Loggers};
use crate::keys::{self as keys, CLIENT_METRICS_KEYS, GROUP_KEYS, Key, Kind, Mode};
use crate::types::{ApiError, ErrorCode};

/// The `ConfigSource` ids for values that are set on a logger, a client metrics subscription or a
/// group.
const LOGGER_CONFIG_SOURCE: i8 = 6;
const SUBSCRIPTION_CONFIG_SOURCE: i8 = 7;
const GROUP_CONFIG_SOURCE: i8 = 8;

/// The approximate size of an entry in memory and in the response.
fn entry_bytes(entry: &Entry) -> usize {
    let synonyms = entry.synonyms.iter();
    let synonym_sizes = synonyms
        .map(|synonym| response_size::named_item_size(&synonym.name, synonym.value.as_ref()));
    64 + response_size::named_item_size(&entry.name, entry.value.as_ref())
        + synonym_sizes.sum::<usize>()
}

/// Handles DescribeConfigs v1 to v4. Resources that the principal may not see come last.
///
/// # Errors
/// `INVALID_REQUEST` for a resource type that does not exist, and `POLICY_VIOLATION` if the request
/// or its response is too large. Both fail the whole request.
pub fn describe(
    image: &Image,
    settings: &Settings,
    loggers: &Loggers,
    requester: Requester<'_>,
    request: &DescribeConfigsRequest,
) -> Result<DescribeConfigsResponse, ApiError> {
    // The requested config names count towards the limit too, because each is compared with all
    // configs of its resource.
    let item_count = |resource: &DescribeConfigsResource| {
        let requested_keys = resource.configuration_keys.as_ref();
        1 + requested_keys.map_or(0, Vec::len)
    };
    check_batch_item_limit(request.resources.iter().map(item_count).sum())?;

    let mut unauthorized_results = Vec::new();
    let mut allowed_resources = Vec::with_capacity(request.resources.len());
    for resource in &request.resources {
        match denial_code(image, settings, requester, resource) {
            None => allowed_resources.push(resource),
            Some(code) => {
                let error = authorize::authorization_error(code);
                unauthorized_results.push(resource_result(resource, Err(error)));
            }
        }
    }

    let mut results = Vec::with_capacity(request.resources.len());
    let mut size = ResponseSize::default();
    let layers = Layers::usable(image, settings);
    let cache = RefCell::default();
    for resource in allowed_resources {
        let describer = Describer {
            image,
            settings,
            loggers,
            layers,
            includes_synonyms: request.include_synonyms,
            requested_keys: resource.configuration_keys.as_deref().unwrap_or_default(),
            cache: &cache,
        };
        let entries = describer.entries(resource)?;
        size.add(entries.iter().flatten().map(entry_bytes).sum())?;
        results.push(resource_result(resource, entries));
    }

    results.extend(unauthorized_results);
    Ok(DescribeConfigsResponse::default().with_results(results))
}

fn resource_result(
    resource: &DescribeConfigsResource,
    entries: Result<Vec<Entry>, ApiError>,
) -> DescribeConfigsResult {
    let result = DescribeConfigsResult::default()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone());
    match entries {
        Ok(entries) => result.with_configs(entries),
        Err(error) => {
            let (code, message) = error_fields(Some(error));
            result.with_error_code(code).with_error_message(message)
        }
    }
}

/// The authorization error code if the principal may not describe this resource, and otherwise
/// `None`.
fn denial_code(
    image: &Image,
    settings: &Settings,
    requester: Requester<'_>,
    resource: &DescribeConfigsResource,
) -> Option<ErrorCode> {
    let (acl_resource, code) =
        acl_resource_of_config(resource.resource_type, &resource.resource_name)?;
    let action = (Operation::DescribeConfigs, acl_resource);
    let rules = settings.authorizer.as_ref();
    let audit = Audit::AllowedAndDenied;
    let is_allowed = authorize::allows(rules, image.acls(), requester, action, audit);
    (!is_allowed).then_some(code)
}

/// Builds the config entries for one resource of a request.
struct Describer<'a> {
    image: &'a Image,
    settings: &'a Settings,
    loggers: &'a Loggers,
    layers: Layers<'a>,
    includes_synonyms: bool,
    /// The config names that the request asks for. An empty list asks for all.
    requested_keys: &'a [StrBytes],
    /// Caches the entries that several resources of the request share, because building an entry
    /// takes many times as long as copying it.
    cache: &'a RefCell<BTreeMap<SharedBy, BTreeMap<String, Entry>>>,
}

/// The cache key for a set of resources that all get the same response entry for a config.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SharedBy {
    /// The topics that do not set the config.
    Topics,
    /// The groups that do not set the config.
    Groups,
    /// This node, if the request names it several times.
    Node,
    /// The cluster defaults, if the request names them several times.
    ClusterDefaults,
}

impl Describer<'_> {
    /// The entries of one resource. The inner error fails only that resource, and the outer error
    /// the whole request.
    fn entries(
        &self,
        resource: &DescribeConfigsResource,
    ) -> Result<Result<Vec<Entry>, ApiError>, ApiError> {
        let name = resource.resource_name.as_str();
        Ok(match resource.resource_type {
            configs::TOPIC => self.describe_topic(name),
            configs::BROKER if name.is_empty() => Ok(self.describe_cluster_defaults()),
            configs::BROKER => self.describe_local_node(name),
            BROKER_LOGGER => self.loggers(name),
            configs::CLIENT_METRICS => self.describe_client_metrics(name),
            configs::GROUP => self.describe_group(name),
            _ => {
                return Err(invalid_request(
                    "This most likely occurs because of a request being malformed by the client \
                     library or the message was sent to an incompatible broker. See the broker \
                     logs for more details.",
                ));
            }
        })
    }

    fn is_requested(&self, name: &str) -> bool {
        let keys = self.requested_keys;
        keys.is_empty() || keys.iter().any(|key| key.as_str() == name)
    }

    fn describe_topic(&self, name: &str) -> Result<Vec<Entry>, ApiError> {
        topic_names::check(name)?;
        if self.image.topic_by_name(name).is_none() {
            // The Java controller also returns this error without a message.
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, ""));
        }

        let topic_config = self.image.topic_config(name);
        let topic_value = |key: &str| topic_config.and_then(|map| map.get(key));
        let shown_keys = topic::described_keys(topic_value).into_iter();
        let shown_keys = shown_keys.filter(|key| self.is_requested(key.name));
        let entry_for_key = |key: &'static Key| match topic_value(key.name) {
            Some(value) => self.topic_entry(key, Some(value)),
            None => self.cached_entry(SharedBy::Topics, key.name, || self.topic_entry(key, None)),
        };
        Ok(shown_keys.map(entry_for_key).collect())
    }

    /// Returns the cached entry of the config `name` for the resources in `shared_by`. Calls
    /// `build` if it is not cached yet.
    fn cached_entry(
        &self,
        shared_by: SharedBy,
        name: &str,
        build: impl FnOnce() -> Entry,
    ) -> Entry {
        let cache = self.cache.borrow();
        if let Some(entry) = cache.get(&shared_by).and_then(|entries| entries.get(name)) {
            return entry.clone();
        }
        drop(cache);

        let entry = build();
        let mut cache = self.cache.borrow_mut();
        let entries = cache.entry(shared_by).or_default();
        entries.insert(name.to_owned(), entry.clone());
        entry
    }

    fn topic_entry(&self, key: &'static Key, topic_value: Option<&str>) -> Entry {
        let mut synonyms = Vec::new();
        if let Some(value) = topic_value {
            let value = normalized_value(key, value);
            synonyms.push(synonym(key.name, value, Source::Topic.id()));
        }
        if let Some(first_fallback) = key.fallbacks.first() {
            synonyms.extend(self.broker_config_synonyms(first_fallback, key.fallbacks));
        }

        let value = self
            .layers
            .effective_config(key, topic_value)
            .parsed_value();
        let value = value.ok().flatten().map(|value| value.to_string());
        self.entry(key, value, synonyms)
    }

    /// The entries of the dynamic cluster defaults, except for the values that nodes ignore.
    fn describe_cluster_defaults(&self) -> Vec<Entry> {
        let defaults = places::cluster_defaults(self.image);
        defaults
            .filter(|(name, value)| {
                self.is_requested(name) && has_effect(name, value, Level::Cluster)
            })
            .map(|(name, value)| {
                self.cached_entry(SharedBy::ClusterDefaults, name, || {
                    let mut synonyms =
                        self.broker_config_synonyms(name, broker_synonym_names(name).as_slice());
                    synonyms.retain(|synonym| synonym.source == Source::Cluster.id());
                    self.broker_config_entry(name, Some(value.to_owned()), synonyms)
                })
            })
            .collect()
    }

    /// The entries of all configs of this node. A controller describes no other node.
    fn describe_local_node(&self, name: &str) -> Result<Vec<Entry>, ApiError> {
        let local_id = self.settings.node_id;
        if parse_broker_id(name)? != local_id.0 {
            return Err(invalid_request(format!(
                "Unexpected broker id, expected {local_id} or empty string, but received {name}"
            )));
        }

        // Show Kafka's public configs, and every other config that is set in `server.properties` or
        // by a valid dynamic config.
        let is_shown = |key: &&Key| !key.internal && !key.is_after_4_4_0 && key.is_in_java();
        let public_keys = keys::all().filter(is_shown);
        let mut names: BTreeSet<&str> = public_keys.map(|key| key.name).collect();
        names.extend(self.settings.static_configs.keys().map(String::as_str));
        let dynamic_resources = [
            (ConfigResource::all_brokers(), Level::Cluster),
            (places::PLACEHOLDER_BROKER.clone(), Level::Cluster),
            (ConfigResource::broker(local_id), Level::Node),
        ];
        for (resource, level) in dynamic_resources {
            let stored_configs = self
                .image
                .config(&resource)
                .into_iter()
                .flat_map(ConfigMap::iter);
            let usable_configs =
                stored_configs.filter(|(name, value)| has_effect(name, value, level));
            names.extend(usable_configs.map(|(name, _)| name));
        }

        let entry_for_name = |name: &str| {
            self.cached_entry(SharedBy::Node, name, || {
                let value = self.broker_config_value(name);
                let mut synonym_names = broker_synonym_names(name);
                synonym_names.extend(name_without_listener_prefix(name));
                self.broker_config_entry(
                    name,
                    value,
                    self.broker_config_synonyms(name, &synonym_names),
                )
            })
        };
        Ok(names
            .into_iter()
            .filter(|name| self.is_requested(name))
            .map(entry_for_name)
            .collect())
    }

    fn loggers(&self, name: &str) -> Result<Vec<Entry>, ApiError> {
        let local_id = self.settings.node_id;
        if name.is_empty() {
            return Err(invalid_request("Broker id must not be empty"));
        }
        if parse_broker_id(name)? != local_id.0 {
            let message = format!("Unexpected broker id, expected {local_id} but received {name}");
            return Err(invalid_request(message));
        }

        let levels = self.loggers.levels().into_iter();
        let levels = levels.filter(|(name, _)| self.is_requested(name));
        let entry_for_logger = |(name, level): (String, LogLevel)| {
            Entry::default()
                .with_name(StrBytes::from_string(name))
                .with_value(Some(StrBytes::from_static_str(level.name())))
                .with_config_source(LOGGER_CONFIG_SOURCE)
                .with_documentation(Some(StrBytes::default()))
        };
        Ok(levels.map(entry_for_logger).collect())
    }

    fn describe_client_metrics(&self, name: &str) -> Result<Vec<Entry>, ApiError> {
        if name.is_empty() {
            return Err(invalid_request(
                "Client metrics subscription name must not be empty",
            ));
        }

        let stored_configs = self.config(configs::CLIENT_METRICS, name);
        let shown_keys = CLIENT_METRICS_KEYS.iter();
        let shown_keys = shown_keys.filter(|key| self.is_requested(key.name));
        let entry_for_key = |key: &Key| {
            let stored_value = stored_configs.and_then(|map| map.get(key.name));
            let value = stored_value.or(key.default);
            let value = value.and_then(|value| normalized_value(key, value));
            let synonyms =
                stored_value.map(|_| synonym(key.name, value.clone(), SUBSCRIPTION_CONFIG_SOURCE));
            self.entry(key, value, synonyms.into_iter().collect())
        };
        Ok(shown_keys.map(entry_for_key).collect())
    }

    fn describe_group(&self, name: &str) -> Result<Vec<Entry>, ApiError> {
        if name.is_empty() {
            return Err(invalid_request("Group name must not be empty"));
        }

        let stored_configs = self.config(configs::GROUP, name);
        let stored_value = |key: &str| stored_configs.and_then(|map| map.get(key));
        let static_configs = &self.settings.static_configs;
        let has_static_default = |key: &Key| {
            group::broker_key_for_default(key.name)
                .is_some_and(|server_key| static_configs.contains_key(server_key.name))
        };
        // An internal config is shown only if the group or `server.properties` sets it.
        let shown_keys = GROUP_KEYS.iter().filter(|key| {
            let is_shown =
                !key.internal || stored_value(key.name).is_some() || has_static_default(key);
            self.is_requested(key.name) && is_shown
        });

        let entry_for_key = |key: &Key| match stored_value(key.name) {
            Some(value) => self.group_entry(key, Some(value)),
            None => self.cached_entry(SharedBy::Groups, key.name, || self.group_entry(key, None)),
        };
        let mut entries: Vec<Entry> = shown_keys.map(entry_for_key).collect();
        entries.sort_by(|left, right| left.name.as_str().cmp(right.name.as_str()));
        Ok(entries)
    }

    fn group_entry(&self, key: &Key, stored_value: Option<&str>) -> Entry {
        let broker_config_name =
            group::broker_key_for_default(key.name).map(|server_key| server_key.name);
        let inherited_value = broker_config_name.and_then(|name| self.broker_config_value(name));
        // The assignor is the only group config without a default in its definition. Its broker
        // config is a list, of which the group inherits the first entry.
        let inherited_value = match key.default {
            Some(_) => inherited_value,
            None => inherited_value.map(|list| list.split(',').next().unwrap_or("").to_owned()),
        };
        let value = stored_value.map(str::to_owned).or(inherited_value);
        let value = value.or_else(|| key.default.map(str::to_owned));
        let value = value.and_then(|value| normalized_value(key, &value));

        let mut synonyms = Vec::new();
        if stored_value.is_some() {
            synonyms.push(synonym(key.name, value.clone(), GROUP_CONFIG_SOURCE));
        }
        match (broker_config_name, key.default) {
            (Some(broker_config_name), _) => synonyms
                .extend(self.broker_config_synonyms(broker_config_name, &[broker_config_name])),
            (None, Some(default)) => {
                let default = Some(default.to_owned());
                synonyms.push(synonym(key.name, default, Source::Default.id()));
            }
            (None, None) => {}
        }
        self.entry(key, value, synonyms)
    }

    fn config(&self, kind: i8, name: &str) -> Option<&ConfigMap> {
        let name = name.to_owned();
        self.image.config(&ConfigResource { kind, name })
    }

    /// The effective value of a broker config on this node. A value is ignored if a source with
    /// higher precedence sets a synonym in another unit. For example, a dynamic `log.retention.ms`
    /// hides `log.retention.hours` in `server.properties`.
    fn broker_config_value(&self, name: &str) -> Option<String> {
        let key = keys::find(name);
        let top_source_and_value = self.values_by_source(name).next();

        // A lower source id has a higher precedence.
        let top_source_id = broker_synonym_names(name)
            .into_iter()
            .filter_map(|name| Some(self.values_by_source(name).next()?.0.id()))
            .min();
        let visible_source_and_value = top_source_and_value
            .filter(|(source, _)| top_source_id.is_none_or(|top_id| source.id() <= top_id));

        let value = visible_source_and_value.and_then(|(_, value)| match key {
            Some(key) => Some(key.read(value).ok()?.to_string()),
            None => Some(value.to_owned()),
        });
        let default_value = || key?.default.map(str::to_owned);
        value.or_else(default_value)
    }

    /// The value of a broker config in each source that sets it, highest precedence first.
    fn values_by_source<'b>(&'b self, name: &'b str) -> impl Iterator<Item = (Source, &'b str)> {
        // In `server.properties`, `broker.id` and `node.id` are aliases of each other.
        let alias = match name {
            "broker.id" => "node.id",
            "node.id" => "broker.id",
            _ => "",
        };
        let static_configs = &self.settings.static_configs;
        let alias_value = if static_configs.contains_key(name) {
            None
        } else {
            static_configs.get(alias)
        };

        let values_by_source = self.layers.lookup(name);
        values_by_source.chain(alias_value.map(|value| (Source::File, value.as_str())))
    }

    /// The synonyms of the broker config `name` for the response. They are sorted by the precedence
    /// of their source, and within a source in the order of `names`. As in the Java controller, the
    /// list begins at the first synonym that is called `name`.
    fn broker_config_synonyms(&self, name: &str, names: &[&str]) -> Vec<Synonym> {
        let is_secret = |key: &str| is_sensitive(value_type_of(key));
        let masked_synonym = |key: &str, value: &str, source: Source| {
            let value = (!is_secret(key)).then(|| value.to_owned());
            synonym(key, value, source.id())
        };

        let mut synonyms = Vec::new();
        for layer in [Source::Node, Source::Cluster, Source::File] {
            for key in names {
                let values = self
                    .values_by_source(key)
                    .filter(|(source, _)| *source == layer);
                synonyms.extend(values.map(|(source, value)| masked_synonym(key, value, source)));
            }
        }
        for key in names {
            let described_key = keys::find(key).filter(|key| key.is_described());
            let default_value = described_key.and_then(|key| key.default);
            synonyms.extend(default_value.map(|value| masked_synonym(key, value, Source::Default)));
        }

        let skipped_synonyms = synonyms
            .iter()
            .take_while(|synonym| synonym.name.as_str() != name);
        synonyms.split_off(skipped_synonyms.count())
    }

    /// The response entry of a broker config. A config whose definition Kafka does not describe is
    /// reported as read-only.
    fn broker_config_entry(
        &self,
        name: &str,
        value: Option<String>,
        synonyms: Vec<Synonym>,
    ) -> Entry {
        match keys::find(name).filter(|key| key.is_described()) {
            Some(key) => self
                .entry(key, value, synonyms)
                .with_read_only(key.mode == Mode::ReadOnly),
            None => self
                .named_entry(name, value_type_of(name), value, synonyms)
                .with_read_only(true),
        }
    }

    fn entry(&self, key: &Key, value: Option<String>, synonyms: Vec<Synonym>) -> Entry {
        self.named_entry(key.name, Some(key.kind), value, synonyms)
    }

    /// The response entry of the config `name`. `kind` is `None` if its type is unknown.
    fn named_entry(
        &self,
        name: &str,
        kind: Option<Kind>,
        value: Option<String>,
        synonyms: Vec<Synonym>,
    ) -> Entry {
        let is_secret = is_sensitive(kind);
        let value = if is_secret { None } else { value };
        let source = synonyms
            .first()
            .map_or(Source::Default.id(), |first| first.source);
        Entry::default()
            .with_name(text(name))
            .with_value(value.map(StrBytes::from_string))
            .with_is_sensitive(is_secret)
            .with_config_type(kind.map_or(0, Kind::id))
            .with_config_source(source)
            .with_synonyms(if self.includes_synonyms {
                synonyms
            } else {
                Vec::new()
            })
            .with_documentation(None)
    }
}

fn parse_broker_id(name: &str) -> Result<i32, ApiError> {
    name.parse()
        .map_err(|_| invalid_request(format!("Broker id must be an integer, but it is: {name}")))
}

/// Whether a value must be masked. A config of unknown type may hold a secret, so it is masked too.
fn is_sensitive(kind: Option<Kind>) -> bool {
    kind.is_none_or(|kind| kind == Kind::Password)
}

/// A value as Kafka prints it after parsing it: trimmed and in canonical form. An invalid value
/// gives the default.
fn normalized_value(key: &Key, value: &str) -> Option<String> {
    let parsed_text = key.read(value).ok().map(|value| value.to_string());
    parsed_text.or_else(|| key.default.map(str::to_owned))
}

fn synonym(name: &str, value: Option<String>, source: i8) -> Synonym {
    Synonym::default()
        .with_name(text(name))
        .with_value(value.map(StrBytes::from_string))
        .with_source(source)
}

/// The broker config `name` and its synonyms in other units, such as `log.retention.ms` and
/// `log.retention.hours`, in the order of precedence.
fn broker_synonym_names(name: &str) -> Vec<&str> {
    let mut fallback_lists = keys::TOPIC_KEYS.iter().map(|key| key.fallbacks);
    let synonym_names = fallback_lists.find(|names| names.len() > 1 && names.contains(&name));
    match synonym_names {
        // As in Kafka, `log.flush.scheduler.interval.ms` gets no synonyms, although it is in a
        // fallback list.
        Some(names) if name != "log.flush.scheduler.interval.ms" => names.to_vec(),
        _ => vec![name],
    }
}

/// The config that a listener-prefixed config overrides, such as `ssl.protocol` for
/// `listener.name.internal.ssl.protocol`. `None` for a name without a listener prefix.
fn name_without_listener_prefix(name: &str) -> Option<&str> {
    let (_, unprefixed_name) = name.strip_prefix(keys::LISTENER_PREFIX)?.split_once('.')?;
    let mechanism_key = keys::find_prefixed(name).filter(|key| {
        key.reach() == keys::PrefixSupport::MechanismOnly || key.name == "connections.max.reauth.ms"
    });
    Some(mechanism_key.map_or(unprefixed_name, |key| key.name))
}
