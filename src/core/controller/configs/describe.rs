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

use super::alter::{BROKER_LOGGER, config_resource};
use super::dynamic::{Level, has_effect, kind_of};
use super::topic::{self, Layers, Source};
use super::{group, places};
use crate::controller::response_size::{self, ResponseSize};
use crate::controller::security::authorize::{self, Audit, Operation, Requester};
use crate::controller::topics::topic_names;
use crate::controller::{Settings, bounded_items};
use crate::image::{ConfigMap, ConfigResource, Image, configs};
use crate::keys::loggers::{Level as LogLevel, Loggers};
use crate::keys::{self as keys, CLIENT_METRICS_KEYS, GROUP_KEYS, Key, Kind, Mode};
use crate::types::{ApiError, ErrorCode};

/// Sources that only some types of resources have.
const FROM_LOGGER: i8 = 6;
const FROM_SUBSCRIPTION: i8 = 7;
const FROM_GROUP: i8 = 8;

/// The approximate size of an entry in memory and in the response.
fn bytes(entry: &Entry) -> usize {
    let synonyms = entry.synonyms.iter();
    let synonyms = synonyms.map(|it| response_size::bytes_of(&it.name, it.value.as_ref()));
    64 + response_size::bytes_of(&entry.name, entry.value.as_ref()) + synonyms.sum::<usize>()
}

/// Handles DescribeConfigs v1 to v4. Resources that the principal may not see come last.
///
/// # Errors
/// `INVALID_REQUEST` for a type of resource that does not exist, `POLICY_VIOLATION` when the
/// request or its answer is too large: both refuse the whole request.
pub fn describe(
    image: &Image,
    settings: &Settings,
    loggers: &Loggers,
    requester: Requester<'_>,
    request: &DescribeConfigsRequest,
) -> Result<DescribeConfigsResponse, ApiError> {
    // Each requested key is searched among a resource's keys, so their number is limited too.
    let keys = |resource: &DescribeConfigsResource| {
        let named = resource.configuration_keys.as_ref();
        1 + named.map_or(0, Vec::len)
    };
    bounded_items(request.resources.iter().map(keys).sum())?;
    let describer = Describer {
        image,
        settings,
        loggers,
        layers: Layers::usable(image, settings),
        synonyms: request.include_synonyms,
        shared: RefCell::default(),
    };
    let mut unauthorized = Vec::new();
    let mut allowed = Vec::with_capacity(request.resources.len());
    for resource in &request.resources {
        match denial(image, settings, requester, resource) {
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
                size.add(entries.iter().map(bytes).sum())?;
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
fn denial(
    image: &Image,
    settings: &Settings,
    requester: Requester<'_>,
    resource: &DescribeConfigsResource,
) -> Option<ErrorCode> {
    let (of, code) = config_resource(resource.resource_type, &resource.resource_name)?;
    let action = (Operation::DescribeConfigs, of);
    let rules = settings.authorizer.as_ref();
    (!authorize::allows(rules, image.acls(), requester, action, Audit::Both)).then_some(code)
}

struct Describer<'a> {
    image: &'a Image,
    settings: &'a Settings,
    loggers: &'a Loggers,
    layers: Layers<'a>,
    synonyms: bool,
    /// Entries that several resources of a request share. To build one takes many times as long as
    /// to copy it.
    shared: RefCell<BTreeMap<Shared, BTreeMap<String, Entry>>>,
}

/// The resources that share entries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Shared {
    /// Topics that do not set the key.
    Topics,
    /// Groups that do not set the key.
    Groups,
    /// This node.
    Node,
    /// All brokers.
    Brokers,
}

fn invalid<T>(message: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::InvalidRequest, message))
}

impl Describer<'_> {
    /// The outer error rejects the whole request.
    fn entries(
        &self,
        resource: &DescribeConfigsResource,
    ) -> Result<Result<Vec<Entry>, ApiError>, ApiError> {
        let name = resource.resource_name.as_str();
        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let wanted = RequestedKeys(keys);
        Ok(match resource.resource_type {
            configs::TOPIC => self.topic(name, wanted),
            configs::BROKER if name.is_empty() => Ok(self.all_brokers(wanted)),
            configs::BROKER => self.own(name, wanted),
            BROKER_LOGGER => self.loggers(name, wanted),
            configs::CLIENT_METRICS => self.client_metrics(name, wanted),
            configs::GROUP => self.group(name, wanted),
            _ => invalid(
                "This most likely occurs because of a request being malformed by the client \
                 library or the message was sent to an incompatible broker. See the broker logs \
                 for more details.",
            )?,
        })
    }

    fn topic(&self, name: &str, wanted: RequestedKeys<'_>) -> Result<Vec<Entry>, ApiError> {
        topic_names::check(name)?;
        if self.image.topic_by_name(name).is_none() {
            // As in Java, without a message.
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, ""));
        }
        let set = self.image.topic_config(name);
        let own = |key: &str| set.and_then(|map| map.get(key));
        let shown = topic::shown(own).into_iter();
        let shown = shown.filter(|key| wanted.has(key.name));
        let entry = |key: &'static Key| match own(key.name) {
            Some(value) => self.topic_entry(key, Some(value)),
            None => self.shared(Shared::Topics, key.name, || self.topic_entry(key, None)),
        };
        Ok(shown.map(entry).collect())
    }

    /// The entry that all of these resources share, built for the first of them.
    fn shared(&self, of: Shared, name: &str, make: impl FnOnce() -> Entry) -> Entry {
        let known = self.shared.borrow();
        if let Some(entry) = known.get(&of).and_then(|entries| entries.get(name)) {
            return entry.clone();
        }
        drop(known);
        let entry = make();
        let mut known = self.shared.borrow_mut();
        let entries = known.entry(of).or_default();
        entries.insert(name.to_owned(), entry.clone());
        entry
    }

    fn topic_entry(&self, key: &'static Key, own: Option<&str>) -> Entry {
        let mut synonyms = Vec::new();
        if let Some(value) = own {
            let value = normal(key, value);
            synonyms.push(synonym(key.name, value, Source::Topic.id()));
        }
        if let Some(first) = key.fallbacks.first() {
            synonyms.extend(self.server_synonyms(first, key.fallbacks));
        }
        let value = self.layers.effective(key, own).used();
        let value = value.ok().flatten().map(|value| value.to_string());
        self.entry(key, value, synonyms)
    }

    /// The dynamic configurations of all brokers.
    fn all_brokers(&self, wanted: RequestedKeys<'_>) -> Vec<Entry> {
        let set = places::defaults(self.image);
        set.filter(|(name, value)| wanted.has(name) && has_effect(name, value, Level::Cluster))
            .map(|(name, value)| {
                self.shared(Shared::Brokers, name, || {
                    let mut synonyms =
                        self.server_synonyms(name, server_synonym_names(name).as_slice());
                    synonyms.retain(|synonym| synonym.source == Source::Cluster.id());
                    self.server_entry(name, Some(value.to_owned()), synonyms)
                })
            })
            .collect()
    }

    /// All keys of this node.
    fn own(&self, name: &str, wanted: RequestedKeys<'_>) -> Result<Vec<Entry>, ApiError> {
        let own = self.settings.node_id;
        match name.parse::<i32>() {
            Err(_) => return invalid(format!("Broker id must be an integer, but it is: {name}")),
            Ok(id) if id != own.0 => {
                return invalid(format!(
                    "Unexpected broker id, expected {own} or empty string, but received {name}"
                ));
            }
            Ok(_) => {}
        }
        let is_shown = |key: &&Key| !key.internal && key.is_in_java();
        let shown = keys::all().filter(is_shown);
        let mut names: BTreeSet<&str> = shown.map(|key| key.name).collect();
        names.extend(self.settings.static_configs.keys().map(String::as_str));
        let levels = [
            (ConfigResource::all_brokers(), Level::Cluster),
            (places::APART.clone(), Level::Cluster),
            (ConfigResource::broker(own), Level::Node),
        ];
        for (resource, level) in levels {
            let set = self
                .image
                .config(&resource)
                .into_iter()
                .flat_map(ConfigMap::iter);
            let usable = set.filter(|(name, value)| has_effect(name, value, level));
            names.extend(usable.map(|(name, _)| name));
        }
        let entry = |name: &str| {
            self.shared(Shared::Node, name, || {
                let value = self.server_value(name);
                let mut names = server_synonym_names(name);
                names.extend(without_listener(name));
                self.server_entry(name, value, self.server_synonyms(name, &names))
            })
        };
        Ok(names
            .into_iter()
            .filter(|name| wanted.has(name))
            .map(entry)
            .collect())
    }

    fn loggers(&self, name: &str, wanted: RequestedKeys<'_>) -> Result<Vec<Entry>, ApiError> {
        let own = self.settings.node_id;
        if name.is_empty() {
            return invalid("Broker id must not be empty");
        }
        match name.parse::<i32>() {
            Err(_) => invalid(format!("Broker id must be an integer, but it is: {name}")),
            Ok(id) if id != own.0 => invalid(format!(
                "Unexpected broker id, expected {own} but received {name}"
            )),
            Ok(_) => Ok(self.levels(wanted)),
        }
    }

    fn levels(&self, wanted: RequestedKeys<'_>) -> Vec<Entry> {
        let levels = self.loggers.levels().into_iter();
        let levels = levels.filter(|(name, _)| wanted.has(name));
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
        wanted: RequestedKeys<'_>,
    ) -> Result<Vec<Entry>, ApiError> {
        if name.is_empty() {
            return invalid("Client metrics subscription name must not be empty");
        }
        let set = self.config(configs::CLIENT_METRICS, name);
        let shown = CLIENT_METRICS_KEYS.iter();
        let shown = shown.filter(|key| wanted.has(key.name));
        let entry = |key: &Key| {
            let own = set.and_then(|map| map.get(key.name));
            let value = own.or(key.default);
            let value = value.and_then(|value| normal(key, value));
            let synonyms = own.map(|_| synonym(key.name, value.clone(), FROM_SUBSCRIPTION));
            self.entry(key, value, synonyms.into_iter().collect())
        };
        Ok(shown.map(entry).collect())
    }

    fn group(&self, name: &str, wanted: RequestedKeys<'_>) -> Result<Vec<Entry>, ApiError> {
        if name.is_empty() {
            return invalid("Group name must not be empty");
        }
        let set = self.config(configs::GROUP, name);
        let own = |key: &str| set.and_then(|map| map.get(key));
        let file = &self.settings.static_configs;
        let is_in_file = |key: &Key| {
            group::server_key(key.name).is_some_and(|server| file.contains_key(server.name))
        };
        let shown = GROUP_KEYS.iter().filter(|key| {
            let is_shown = !key.internal || own(key.name).is_some() || is_in_file(key);
            wanted.has(key.name) && is_shown
        });
        let entry = |key: &Key| match own(key.name) {
            Some(value) => self.group_entry(key, Some(value)),
            None => self.shared(Shared::Groups, key.name, || self.group_entry(key, None)),
        };
        let mut entries: Vec<Entry> = shown.map(entry).collect();
        entries.sort_by(|a, b| a.name.as_str().cmp(b.name.as_str()));
        Ok(entries)
    }

    fn group_entry(&self, key: &Key, own: Option<&str>) -> Entry {
        let server = group::server_key(key.name).map(|server| server.name);
        let inherited = server.and_then(|name| self.server_value(name));
        // The default assignor of a group is the first of the server key's list.
        let inherited = match key.default {
            Some(_) => inherited,
            None => inherited.map(|list| list.split(',').next().unwrap_or("").to_owned()),
        };
        let value = own.map(str::to_owned).or(inherited);
        let value = value.or_else(|| key.default.map(str::to_owned));
        let value = value.and_then(|value| normal(key, &value));
        let mut synonyms = Vec::new();
        if own.is_some() {
            synonyms.push(synonym(key.name, value.clone(), FROM_GROUP));
        }
        match (server, key.default) {
            (Some(server), _) => synonyms.extend(self.server_synonyms(server, &[server])),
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

    /// The effective value of a server key on this node. A dynamic layer that sets the same in
    /// another unit hides the layers below it.
    fn server_value(&self, name: &str) -> Option<String> {
        let key = keys::find(name);
        let set = self.lookup(name).next();
        let strongest = server_synonym_names(name)
            .into_iter()
            .filter_map(|name| Some(self.lookup(name).next()?.0.id()))
            .min();
        let set = set.filter(|(source, _)| strongest.is_none_or(|it| source.id() <= it));
        let value = set.and_then(|(_, value)| match key {
            Some(key) => Some(key.read(value).ok()?.to_string()),
            None => Some(value.to_owned()),
        });
        let default = || key?.default.map(str::to_owned);
        value.or_else(default)
    }

    /// The layers that set a server key.
    fn lookup<'b>(&'b self, name: &'b str) -> impl Iterator<Item = (Source, &'b str)> {
        // These two keys stand for each other.
        let other = match name {
            "broker.id" => "node.id",
            "node.id" => "broker.id",
            _ => "",
        };
        let twin = self.settings.static_configs.get(other);
        let twin = twin.filter(|_| !self.settings.static_configs.contains_key(name));
        let set = self.layers.lookup(name);
        set.chain(twin.map(|value| (Source::File, value.as_str())))
    }

    /// The synonyms of a server key: layer by layer, in each in the order of `names`. As in Java,
    /// those before the first entry of `name` itself are left out.
    fn server_synonyms(&self, name: &str, names: &[&str]) -> Vec<Synonym> {
        let hidden = |key: &str| is_sensitive(kind_of(key));
        let shown = |key: &str, value: &str, source: Source| {
            let value = (!hidden(key)).then(|| value.to_owned());
            synonym(key, value, source.id())
        };
        let mut synonyms = Vec::new();
        for layer in [Source::Node, Source::Cluster, Source::File] {
            for key in names {
                let set = self.lookup(key).filter(|(source, _)| *source == layer);
                synonyms.extend(set.map(|(source, value)| shown(key, value, source)));
            }
        }
        for key in names {
            let described = keys::find(key).filter(|key| key.is_described());
            let default = described.and_then(|key| key.default);
            synonyms.extend(default.map(|value| shown(key, value, Source::Default)));
        }
        let skipped = synonyms
            .iter()
            .take_while(|synonym| synonym.name.as_str() != name);
        synonyms.split_off(skipped.count())
    }

    fn server_entry(&self, name: &str, value: Option<String>, synonyms: Vec<Synonym>) -> Entry {
        match keys::find(name).filter(|key| key.is_described()) {
            Some(key) => self
                .entry(key, value, synonyms)
                .with_read_only(key.mode == Mode::ReadOnly),
            None => {
                let kind = kind_of(name);
                let sensitive = is_sensitive(kind);
                let value = value.filter(|_| !sensitive);
                self.untyped(name, value, synonyms)
                    .with_is_sensitive(sensitive)
                    .with_config_type(kind.map_or(0, Kind::id))
                    .with_read_only(true)
            }
        }
    }

    fn entry(&self, key: &Key, value: Option<String>, synonyms: Vec<Synonym>) -> Entry {
        let sensitive = is_sensitive(Some(key.kind));
        let value = value.filter(|_| !sensitive);
        self.untyped(key.name, value, synonyms)
            .with_is_sensitive(sensitive)
            .with_config_type(key.kind.id())
    }

    fn untyped(&self, name: &str, value: Option<String>, synonyms: Vec<Synonym>) -> Entry {
        let source = synonyms
            .first()
            .map_or(Source::Default.id(), |first| first.source);
        Entry::default()
            .with_name(StrBytes::from_string(name.to_owned()))
            .with_value(value.map(StrBytes::from_string))
            .with_config_source(source)
            .with_synonyms(if self.synonyms { synonyms } else { Vec::new() })
            .with_documentation(None)
    }
}

/// The requested keys; none stands for all.
#[derive(Clone, Copy)]
struct RequestedKeys<'a>(&'a [StrBytes]);

impl RequestedKeys<'_> {
    fn has(self, name: &str) -> bool {
        self.0.is_empty() || self.0.iter().any(|wanted| wanted.as_str() == name)
    }
}

/// A key whose type is not known may hold a secret.
fn is_sensitive(kind: Option<Kind>) -> bool {
    kind.is_none_or(|kind| kind == Kind::Password)
}

/// A value as Java writes it after reading it: trimmed and in one spelling.
fn normal(key: &Key, value: &str) -> Option<String> {
    let read = key.read(value).ok().map(|value| value.to_string());
    read.or_else(|| key.default.map(str::to_owned))
}

fn synonym(name: &str, value: Option<String>, source: i8) -> Synonym {
    Synonym::default()
        .with_name(StrBytes::from_string(name.to_owned()))
        .with_value(value.map(StrBytes::from_string))
        .with_source(source)
}

/// The server keys that set the same in other units, in the order of precedence.
fn server_synonym_names(name: &str) -> Vec<&str> {
    let mut topics = keys::TOPIC_KEYS.iter().map(|key| key.fallbacks);
    let family = topics.find(|names| names.len() > 1 && names.contains(&name));
    match family {
        // As in Java, this one has no synonyms of its own.
        Some(names) if name != "log.flush.scheduler.interval.ms" => names.to_vec(),
        _ => vec![name],
    }
}

/// The key that one with the prefix of a listener overrides, as Java finds it.
fn without_listener(name: &str) -> Option<&str> {
    let (_, rest) = name.strip_prefix(keys::LISTENER_PREFIX)?.split_once('.')?;
    let of_mechanism = keys::find_prefixed(name).filter(|key| {
        key.reach() == keys::Reach::MechanismOnly || key.name == "connections.max.reauth.ms"
    });
    Some(of_mechanism.map_or(rest, |key| key.name))
}
