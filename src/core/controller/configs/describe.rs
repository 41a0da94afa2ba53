//! Responses of a controller to DescribeConfigs (KIP-226, KIP-569), from the published image and
//! this node's settings and loggers.
//!
//! The field for documentation is always null: those texts are in Kafka's manual.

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
use super::dynamic::{Level, has_effect, kind_of};
use super::topic::{self, Layers, Source};
use super::{group, places};
use crate::controller::response_size::{self, ResponseSize};
use crate::controller::security::authorize::{self, Audit, Operation, Requester};
use crate::controller::topics::topic_names;
use crate::controller::{Settings, check_batch_item_limit};
use crate::image::{ConfigMap, ConfigResource, Image, configs};
use crate::keys::loggers::{Level as LogLevel, Loggers};
use crate::keys::{self as keys, CLIENT_METRICS_KEYS, GROUP_KEYS, Key, Kind, Mode};
use crate::types::{ApiError, ErrorCode};

/// The ids of the config sources that only loggers, client metrics subscriptions and groups have.
const FROM_LOGGER: i8 = 6;
const FROM_SUBSCRIPTION: i8 = 7;
const FROM_GROUP: i8 = 8;

/// The approximate size of an entry in memory and in the response.
fn entry_bytes(entry: &Entry) -> usize {
    let synonyms = entry.synonyms.iter();
    let synonyms = synonyms
        .map(|synonym| response_size::named_item_size(&synonym.name, synonym.value.as_ref()));
    64 + response_size::named_item_size(&entry.name, entry.value.as_ref()) + synonyms.sum::<usize>()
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
    // Each requested key is searched among a resource's keys, so their number is limited too.
    let item_count = |resource: &DescribeConfigsResource| {
        let requested_keys = resource.configuration_keys.as_ref();
        1 + requested_keys.map_or(0, Vec::len)
    };
    check_batch_item_limit(request.resources.iter().map(item_count).sum())?;

    let describer = Describer {
        image,
        settings,
        loggers,
        layers: Layers::usable(image, settings),
        includes_synonyms: request.include_synonyms,
        cache: RefCell::default(),
    };

    let mut unauthorized = Vec::new();
    let mut allowed = Vec::with_capacity(request.resources.len());
    for resource in &request.resources {
        match denial_code(image, settings, requester, resource) {
            None => allowed.push(resource),
            Some(code) => {
                let error = authorize::denied(code);
                unauthorized.push(
                    DescribeConfigsResult::default()
                        .with_resource_type(resource.resource_type)
                        .with_resource_name(resource.resource_name.clone())
                        .with_error_code(error.code.code())
                        .with_error_message(error.message.map(StrBytes::from_string)),
                );
            }
        }
    }

    let mut results = Vec::with_capacity(request.resources.len());
    let mut size = ResponseSize::default();
    for resource in allowed {
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone());
        results.push(match describer.entries(resource)? {
            Ok(entries) => {
                size.add(entries.iter().map(entry_bytes).sum())?;
                result.with_configs(entries)
            }
            Err(error) => result
                .with_error_code(error.code.code())
                .with_error_message(error.message.map(StrBytes::from_string)),
        });
    }

    results.extend(unauthorized);
    Ok(DescribeConfigsResponse::default().with_results(results))
}

/// The error code for a resource that the principal may not see.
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
    (!authorize::allows(rules, image.acls(), requester, action, Audit::Both)).then_some(code)
}

/// Builds the config entries for the resources of one request.
struct Describer<'a> {
    image: &'a Image,
    settings: &'a Settings,
    loggers: &'a Loggers,
    layers: Layers<'a>,
    includes_synonyms: bool,
    /// Caches the entries that several resources of the request share, because building an entry
    /// takes many times as long as copying it.
    cache: RefCell<BTreeMap<SharedBy, BTreeMap<String, Entry>>>,
}

/// A group of resources that all get the same entry for a config.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SharedBy {
    /// The topics that do not set the config.
    Topics,
    /// The groups that do not set the config.
    Groups,
    /// This node, if the request names it several times.
    Node,
    /// The cluster defaults, if the request names them several times.
    Brokers,
}

fn invalid_request<T>(message: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::InvalidRequest, message))
}

impl Describer<'_> {
    /// The entries of one resource. The inner error fails only that resource, and the outer error
    /// the whole request.
    fn entries(
        &self,
        resource: &DescribeConfigsResource,
    ) -> Result<Result<Vec<Entry>, ApiError>, ApiError> {
        let name = resource.resource_name.as_str();
        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let requested = RequestedKeys(keys);
        Ok(match resource.resource_type {
            configs::TOPIC => self.topic(name, requested),
            configs::BROKER if name.is_empty() => Ok(self.all_brokers(requested)),
            configs::BROKER => self.local_node(name, requested),
            BROKER_LOGGER => self.loggers(name, requested),
            configs::CLIENT_METRICS => self.client_metrics(name, requested),
            configs::GROUP => self.group(name, requested),
            _ => invalid_request(
                "This most likely occurs because of a request being malformed by the client \
                 library or the message was sent to an incompatible broker. See the broker logs \
                 for more details.",
            )?,
        })
    }

    fn topic(&self, name: &str, requested: RequestedKeys<'_>) -> Result<Vec<Entry>, ApiError> {
        topic_names::check(name)?;
        if self.image.topic_by_name(name).is_none() {
            // The Java controller also returns this error without a message.
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, ""));
        }

        let topic_config = self.image.topic_config(name);
        let topic_value = |key: &str| topic_config.and_then(|map| map.get(key));
        let shown_keys = topic::described_keys(topic_value).into_iter();
        let shown_keys = shown_keys.filter(|key| requested.has(key.name));
        let entry = |key: &'static Key| match topic_value(key.name) {
            Some(value) => self.topic_entry(key, Some(value)),
            None => self.cached(SharedBy::Topics, key.name, || self.topic_entry(key, None)),
        };
        Ok(shown_keys.map(entry).collect())
    }

    /// Returns the entry that a group of resources shares, and builds it for the first of them.
    fn cached(&self, group: SharedBy, name: &str, build: impl FnOnce() -> Entry) -> Entry {
        let cache = self.cache.borrow();
        if let Some(entry) = cache.get(&group).and_then(|entries| entries.get(name)) {
            return entry.clone();
        }
        drop(cache);

        let entry = build();
        let mut cache = self.cache.borrow_mut();
        let entries = cache.entry(group).or_default();
        entries.insert(name.to_owned(), entry.clone());
        entry
    }

    fn topic_entry(&self, key: &'static Key, topic_value: Option<&str>) -> Entry {
        let mut synonyms = Vec::new();
        if let Some(value) = topic_value {
            let value = normalized(key, value);
            synonyms.push(synonym(key.name, value, Source::Topic.id()));
        }
        if let Some(first) = key.fallbacks.first() {
            synonyms.extend(self.server_synonyms(first, key.fallbacks));
        }

        let value = self.layers.effective(key, topic_value).parsed_value();
        let value = value.ok().flatten().map(|value| value.to_string());
        self.entry(key, value, synonyms)
    }

    /// The entries of the dynamic cluster defaults that have an effect.
    fn all_brokers(&self, requested: RequestedKeys<'_>) -> Vec<Entry> {
        let defaults = places::defaults(self.image);
        defaults
            .filter(|(name, value)| requested.has(name) && has_effect(name, value, Level::Cluster))
            .map(|(name, value)| {
                self.cached(SharedBy::Brokers, name, || {
                    let mut synonyms =
                        self.server_synonyms(name, server_synonym_names(name).as_slice());
                    synonyms.retain(|synonym| synonym.source == Source::Cluster.id());
                    self.server_entry(name, Some(value.to_owned()), synonyms)
                })
            })
            .collect()
    }

    /// The entries of all configs of this node. A controller describes no other node.
    fn local_node(&self, name: &str, requested: RequestedKeys<'_>) -> Result<Vec<Entry>, ApiError> {
        let local_id = self.settings.node_id;
        match name.parse::<i32>() {
            Err(_) => {
                return invalid_request(format!("Broker id must be an integer, but it is: {name}"));
            }
            Ok(id) if id != local_id.0 => {
                return invalid_request(format!(
                    "Unexpected broker id, expected {local_id} or empty string, but received {name}"
                ));
            }
            Ok(_) => {}
        }

        // Show Kafka's public configs, and all that `server.properties` or a valid dynamic config
        // sets.
        let is_shown = |key: &&Key| !key.internal && key.is_in_java();
        let shown = keys::all().filter(is_shown);
        let mut names: BTreeSet<&str> = shown.map(|key| key.name).collect();
        names.extend(self.settings.static_configs.keys().map(String::as_str));
        let levels = [
            (ConfigResource::all_brokers(), Level::Cluster),
            (places::PLACEHOLDER_BROKER.clone(), Level::Cluster),
            (ConfigResource::broker(local_id), Level::Node),
        ];
        for (resource, level) in levels {
            let stored = self
                .image
                .config(&resource)
                .into_iter()
                .flat_map(ConfigMap::iter);
            let usable = stored.filter(|(name, value)| has_effect(name, value, level));
            names.extend(usable.map(|(name, _)| name));
        }

        let entry = |name: &str| {
            self.cached(SharedBy::Node, name, || {
                let value = self.server_value(name);
                let mut names = server_synonym_names(name);
                names.extend(without_listener(name));
                self.server_entry(name, value, self.server_synonyms(name, &names))
            })
        };
        Ok(names
            .into_iter()
            .filter(|name| requested.has(name))
            .map(entry)
            .collect())
    }

    fn loggers(&self, name: &str, requested: RequestedKeys<'_>) -> Result<Vec<Entry>, ApiError> {
        let local_id = self.settings.node_id;
        if name.is_empty() {
            return invalid_request("Broker id must not be empty");
        }
        match name.parse::<i32>() {
            Err(_) => invalid_request(format!("Broker id must be an integer, but it is: {name}")),
            Ok(id) if id != local_id.0 => invalid_request(format!(
                "Unexpected broker id, expected {local_id} but received {name}"
            )),
            Ok(_) => Ok(self.log_levels(requested)),
        }
    }

    fn log_levels(&self, requested: RequestedKeys<'_>) -> Vec<Entry> {
        let levels = self.loggers.levels().into_iter();
        let levels = levels.filter(|(name, _)| requested.has(name));
        let entry = |(name, level): (String, LogLevel)| {
            Entry::default()
                .with_name(StrBytes::from_string(name))
                .with_value(Some(StrBytes::from_static_str(level.name())))
                .with_config_source(FROM_LOGGER)
                .with_documentation(Some(StrBytes::default()))
        };
        levels.map(entry).collect()
    }

    fn client_metrics(
        &self,
        name: &str,
        requested: RequestedKeys<'_>,
    ) -> Result<Vec<Entry>, ApiError> {
        if name.is_empty() {
            return invalid_request("Client metrics subscription name must not be empty");
        }

        let stored = self.config(configs::CLIENT_METRICS, name);
        let shown = CLIENT_METRICS_KEYS.iter();
        let shown = shown.filter(|key| requested.has(key.name));
        let entry = |key: &Key| {
            let stored_value = stored.and_then(|map| map.get(key.name));
            let value = stored_value.or(key.default);
            let value = value.and_then(|value| normalized(key, value));
            let synonyms =
                stored_value.map(|_| synonym(key.name, value.clone(), FROM_SUBSCRIPTION));
            self.entry(key, value, synonyms.into_iter().collect())
        };
        Ok(shown.map(entry).collect())
    }

    fn group(&self, name: &str, requested: RequestedKeys<'_>) -> Result<Vec<Entry>, ApiError> {
        if name.is_empty() {
            return invalid_request("Group name must not be empty");
        }

        let stored = self.config(configs::GROUP, name);
        let stored_value = |key: &str| stored.and_then(|map| map.get(key));
        let static_configs = &self.settings.static_configs;
        let has_static_default = |key: &Key| {
            group::server_key(key.name)
                .is_some_and(|server_key| static_configs.contains_key(server_key.name))
        };
        // An internal config is shown only if the group or `server.properties` sets it.
        let shown = GROUP_KEYS.iter().filter(|key| {
            let is_shown =
                !key.internal || stored_value(key.name).is_some() || has_static_default(key);
            requested.has(key.name) && is_shown
        });

        let entry = |key: &Key| match stored_value(key.name) {
            Some(value) => self.group_entry(key, Some(value)),
            None => self.cached(SharedBy::Groups, key.name, || self.group_entry(key, None)),
        };
        let mut entries: Vec<Entry> = shown.map(entry).collect();
        entries.sort_by(|left, right| left.name.as_str().cmp(right.name.as_str()));
        Ok(entries)
    }

    fn group_entry(&self, key: &Key, stored_value: Option<&str>) -> Entry {
        let server_name = group::server_key(key.name).map(|server_key| server_key.name);
        let inherited = server_name.and_then(|name| self.server_value(name));
        // Only the assignor has no default in its definition. It inherits the first entry of the
        // broker config's list.
        let inherited = match key.default {
            Some(_) => inherited,
            None => inherited.map(|list| list.split(',').next().unwrap_or("").to_owned()),
        };
        let value = stored_value.map(str::to_owned).or(inherited);
        let value = value.or_else(|| key.default.map(str::to_owned));
        let value = value.and_then(|value| normalized(key, &value));

        let mut synonyms = Vec::new();
        if stored_value.is_some() {
            synonyms.push(synonym(key.name, value.clone(), FROM_GROUP));
        }
        match (server_name, key.default) {
            (Some(server_name), _) => {
                synonyms.extend(self.server_synonyms(server_name, &[server_name]))
            }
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

    /// The effective value of a broker config on this node. If a layer with higher precedence sets
    /// the same thing in another unit, such as hours, it hides the layers below it.
    fn server_value(&self, name: &str) -> Option<String> {
        let key = keys::find(name);
        let first_layer = self.lookup(name).next();

        // A lower source id has a higher precedence.
        let top_source_id = server_synonym_names(name)
            .into_iter()
            .filter_map(|name| Some(self.lookup(name).next()?.0.id()))
            .min();
        let unhidden =
            first_layer.filter(|(source, _)| top_source_id.is_none_or(|top| source.id() <= top));

        let value = unhidden.and_then(|(_, value)| match key {
            Some(key) => Some(key.read(value).ok()?.to_string()),
            None => Some(value.to_owned()),
        });
        let default = || key?.default.map(str::to_owned);
        value.or_else(default)
    }

    /// The value of a broker config in each layer that sets it, in the order of precedence.
    fn lookup<'b>(&'b self, name: &'b str) -> impl Iterator<Item = (Source, &'b str)> {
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

        let layers = self.layers.lookup(name);
        layers.chain(alias_value.map(|value| (Source::File, value.as_str())))
    }

    /// The synonyms of a broker config, layer by layer, and within a layer in the order of `names`.
    /// Like the Java controller, it omits those before the first entry of `name` itself.
    fn server_synonyms(&self, name: &str, names: &[&str]) -> Vec<Synonym> {
        let is_hidden = |key: &str| is_sensitive(kind_of(key));
        let masked_synonym = |key: &str, value: &str, source: Source| {
            let value = (!is_hidden(key)).then(|| value.to_owned());
            synonym(key, value, source.id())
        };

        let mut synonyms = Vec::new();
        for layer in [Source::Node, Source::Cluster, Source::File] {
            for key in names {
                let values = self.lookup(key).filter(|(source, _)| *source == layer);
                synonyms.extend(values.map(|(source, value)| masked_synonym(key, value, source)));
            }
        }
        for key in names {
            let described = keys::find(key).filter(|key| key.is_described());
            let default = described.and_then(|key| key.default);
            synonyms.extend(default.map(|value| masked_synonym(key, value, Source::Default)));
        }

        let skipped = synonyms
            .iter()
            .take_while(|synonym| synonym.name.as_str() != name);
        synonyms.split_off(skipped.count())
    }

    /// The entry of a broker config. One that Kafka does not describe is read-only.
    fn server_entry(&self, name: &str, value: Option<String>, synonyms: Vec<Synonym>) -> Entry {
        match keys::find(name).filter(|key| key.is_described()) {
            Some(key) => self
                .entry(key, value, synonyms)
                .with_read_only(key.mode == Mode::ReadOnly),
            None => {
                let kind = kind_of(name);
                let is_secret = is_sensitive(kind);
                let value = if is_secret { None } else { value };
                self.untyped_entry(name, value, synonyms)
                    .with_is_sensitive(is_secret)
                    .with_config_type(kind.map_or(0, Kind::id))
                    .with_read_only(true)
            }
        }
    }

    fn entry(&self, key: &Key, value: Option<String>, synonyms: Vec<Synonym>) -> Entry {
        let is_secret = is_sensitive(Some(key.kind));
        let value = if is_secret { None } else { value };
        self.untyped_entry(key.name, value, synonyms)
            .with_is_sensitive(is_secret)
            .with_config_type(key.kind.id())
    }

    fn untyped_entry(&self, name: &str, value: Option<String>, synonyms: Vec<Synonym>) -> Entry {
        let source = synonyms
            .first()
            .map_or(Source::Default.id(), |first| first.source);
        Entry::default()
            .with_name(StrBytes::from_string(name.to_owned()))
            .with_value(value.map(StrBytes::from_string))
            .with_config_source(source)
            .with_synonyms(if self.includes_synonyms {
                synonyms
            } else {
                Vec::new()
            })
            .with_documentation(None)
    }
}

/// The config names that a request asks for. An empty list asks for all.
#[derive(Clone, Copy)]
struct RequestedKeys<'a>(&'a [StrBytes]);

impl RequestedKeys<'_> {
    fn has(self, name: &str) -> bool {
        self.0.is_empty() || self.0.iter().any(|requested| requested.as_str() == name)
    }
}

/// Whether a value must be masked. A config of unknown type may hold a secret, so it is masked too.
fn is_sensitive(kind: Option<Kind>) -> bool {
    kind.is_none_or(|kind| kind == Kind::Password)
}

/// A value as Kafka prints it after parsing it: trimmed and in one spelling. An invalid value gives
/// the default.
fn normalized(key: &Key, value: &str) -> Option<String> {
    let read = key.read(value).ok().map(|value| value.to_string());
    read.or_else(|| key.default.map(str::to_owned))
}

fn synonym(name: &str, value: Option<String>, source: i8) -> Synonym {
    Synonym::default()
        .with_name(StrBytes::from_string(name.to_owned()))
        .with_value(value.map(StrBytes::from_string))
        .with_source(source)
}

/// The broker configs that set the same thing in different units, in the order of precedence.
fn server_synonym_names(name: &str) -> Vec<&str> {
    let mut fallback_lists = keys::TOPIC_KEYS.iter().map(|key| key.fallbacks);
    let family = fallback_lists.find(|names| names.len() > 1 && names.contains(&name));
    match family {
        // Kafka also gives `log.flush.scheduler.interval.ms` no synonyms.
        Some(names) if name != "log.flush.scheduler.interval.ms" => names.to_vec(),
        _ => vec![name],
    }
}

/// The base config that a config with a listener prefix overrides, by Kafka's rules.
fn without_listener(name: &str) -> Option<&str> {
    let (_, rest) = name.strip_prefix(keys::LISTENER_PREFIX)?.split_once('.')?;
    let mechanism_key = keys::find_prefixed(name).filter(|key| {
        key.reach() == keys::Reach::MechanismOnly || key.name == "connections.max.reauth.ms"
    });
    Some(mechanism_key.map_or(rest, |key| key.name))
}
