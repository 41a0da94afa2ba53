//! Connection limits that change while the node runs (KIP-402, KIP-612): dynamic configurations of
//! this node, then those of all nodes, override the configuration file. Invalid ones are ignored
//! with a warning, and so are limits that would block all connections.
//!
//! A value can have the variables of config providers. No message shows what they resolve to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kraftd_core::controller::Settings;
use kraftd_core::controller::configs::{ignored_configs, min_isr_below_one, parse_dynamic_number};
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::keys::BLOCKS_ALL;
use kraftd_core::types::{Host, NodeId, quote};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};

use super::{ListenerLimits, hosts};
use crate::server::dispatch::Dispatch;
use crate::server::listener::Shared;
use kraftd_config::Provided;

/// How often the metadata is compared with the limits in use.
const PERIOD: Duration = Duration::from_secs(1);
/// The most new warnings that are logged in one period.
const WARNINGS_MAX: usize = 20;
const MAX: &str = "max.connections";
const RATE: &str = "max.connection.creation.rate";
const PER_IP: &str = "max.connections.per.ip";
const OVERRIDES: &str = "max.connections.per.ip.overrides";

/// Keeps the limits of all listeners current.
pub(in crate::server) struct DynamicLimits {
    pub(in crate::server) shared: Arc<Shared<Dispatch>>,
    pub(in crate::server) listeners: Vec<Arc<ListenerLimits>>,
    pub(in crate::server) sockets: kraftd_config::Sockets,
    pub(in crate::server) providers: Provided,
}

/// The dynamic limits that have variables, by their text, with what they resolve to.
type Resolved = BTreeMap<String, Option<String>>;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Values {
    connections: u32,
    rate: u32,
    per_ip: u32,
    overrides: Vec<(String, u32)>,
    /// `max.connections` and the rate of each listener.
    listeners: Vec<(u32, u32)>,
    /// The dynamic limits per address would block all connections, so those of the file are used.
    blocks_all: bool,
}

/// The dynamic values of a key, the most specific first.
fn dynamic<'a>(image: &'a Image, node: NodeId, key: &str) -> impl Iterator<Item = &'a str> {
    let resources = [ConfigResource::broker(node), ConfigResource::all_brokers()];
    let values = resources.map(|resource| image.config(&resource).and_then(|map| map.get(key)));
    values.into_iter().flatten()
}

/// Computes the effective limits. Each of `listeners` has the prefix of its configs and its limits
/// in the static config.
fn values(
    image: &Image,
    node: NodeId,
    sockets: &kraftd_config::Sockets,
    listeners: &[(&str, (u32, u32))],
    resolved: &Resolved,
) -> Values {
    let limit = |key: &str, file: u32| {
        let valid = |text: &str| {
            let text = resolved.get(text).map_or(Some(text), Option::as_deref)?;
            u32::try_from(parse_dynamic_number(key, text)?).ok()
        };
        dynamic(image, node, key).find_map(valid).unwrap_or(file)
    };

    let file_overrides = || {
        let overrides = sockets.connections_per_ip_overrides.iter();
        overrides.map(|(host, max)| (host.clone(), *max)).collect()
    };
    let overrides = dynamic(image, node, OVERRIDES).find_map(|text| match resolved.get(text) {
        None => kraftd_config::per_ip_overrides(text).ok(),
        // The lookup of a host name would send the provider's value to a name server.
        Some(value) => {
            let entries = kraftd_config::per_ip_overrides(value.as_deref()?).ok()?;
            let is_address = |(host, _): &(String, u32)| Host::new(host).address().is_some();
            entries.iter().all(is_address).then_some(entries)
        }
    });

    let mut values = Values {
        connections: limit(MAX, sockets.connections_max),
        rate: limit(RATE, sockets.connection_rate_max),
        per_ip: limit(PER_IP, sockets.connections_per_ip_max),
        overrides: overrides.unwrap_or_else(file_overrides),
        listeners: listeners
            .iter()
            .map(|(prefix, (max, rate))| {
                let own = |key| format!("{prefix}{key}");
                (limit(&own(MAX), *max), limit(&own(RATE), *rate))
            })
            .collect(),
        blocks_all: false,
    };

    if kraftd_config::blocks_all(values.per_ip, &values.overrides) {
        values.per_ip = sockets.connections_per_ip_max;
        values.overrides = file_overrides();
        values.blocks_all = true;
    }
    values
}

/// A warning for each dynamic configuration without effect.
fn warnings(
    image: &Image,
    settings: &Settings,
    values: &Values,
    resolved: &Resolved,
) -> BTreeSet<String> {
    let scope = |of_all: bool| {
        if of_all {
            "all nodes".to_owned()
        } else {
            format!("node {}", settings.node_id)
        }
    };

    let unusable = ignored_configs(image, settings).map(|config| {
        let used = config
            .effective_value
            .map(|used| format!("; {} is used", quote(&used)));
        format!(
            "{}={} of {} has no effect: {}{}; set another value, or delete this dynamic config \
             with kafka-configs",
            quote(&config.key),
            quote(&config.value),
            scope(config.is_cluster_default),
            quote(&config.reason),
            used.unwrap_or_default(),
        )
    });

    let min_isr = min_isr_below_one(image, settings).map(|(value, of_all)| {
        format!(
            "min.insync.replicas={} of {} allows a partition to lose its last complete replica: \
             set it to 1 or more with kafka-configs",
            quote(value),
            scope(of_all),
        )
    });

    let blocked = values.blocks_all.then(|| {
        format!(
            "{PER_IP} and {OVERRIDES} have no effect: their combination {BLOCKS_ALL}. The limits \
             in server.properties are used instead. Change the two dynamic configs with \
             kafka-configs"
        )
    });

    let unresolved = resolved.iter().filter(|(_, value)| value.is_none());
    let unresolved = unresolved.map(|(text, _)| {
        format!(
            "The dynamic connection limit {} does not apply to this controller: the config \
             providers in its server.properties have no value for it",
            quote(text)
        )
    });

    let overrides = dynamic(image, settings.node_id, OVERRIDES);
    let invalid = overrides
        .filter(|text| !resolved.contains_key(*text))
        .filter_map(|text| {
            let reason = kraftd_config::per_ip_overrides(text).err()?.to_string();
            let text = quote(text);
            Some(format!(
                "{OVERRIDES}={text} has no effect: it {}",
                quote(&reason)
            ))
        });

    let warnings = unusable.chain(min_isr).chain(blocked).chain(invalid);
    warnings.chain(unresolved).collect()
}

fn log_change(values: &Values, listeners: &[Arc<ListenerLimits>], resolved: &Resolved) {
    if !resolved.is_empty() {
        return tracing::info!("Connection limits changed; some come from config providers");
    }

    let overrides = values.overrides.iter();
    let overrides = Vec::from_iter(overrides.map(|(host, max)| format!("{host}:{max}")));
    tracing::info!(
        "Connection limits changed: {MAX}={} {RATE}={} {PER_IP}={} {OVERRIDES}={}",
        values.connections,
        values.rate,
        values.per_ip,
        quote(&overrides.join(","))
    );
    for (listener, (max, rate)) in listeners.iter().zip(&values.listeners) {
        tracing::info!("{}{MAX}={max} {RATE}={rate}", listener.prefix);
    }
}

impl DynamicLimits {
    /// Applies changes until `stop` becomes true.
    pub(in crate::server) async fn run(self, mut stop: watch::Receiver<bool>) {
        let dispatch = &self.shared.service;
        let mut resolved = Resolved::new();
        let mut applied = self.values(&Image::empty(), &resolved);
        let mut logged = BTreeSet::new();
        let mut period = interval(PERIOD);
        period.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = period.tick() => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }

            let published = dispatch.core.published();
            self.resolve(&published.image, &mut resolved).await;
            let values = self.values(&published.image, &resolved);
            if values != applied {
                log_change(&values, &self.listeners, &resolved);
                self.apply(&values).await;
                applied = values;
            }

            let warnings = warnings(&published.image, &dispatch.settings, &applied, &resolved);
            for warning in warnings.difference(&logged).take(WARNINGS_MAX) {
                tracing::warn!("{warning}");
            }
            logged = warnings;
        }
    }

    /// Resolves the variables of new dynamic limits. As in Kafka, a later change at the provider
    /// counts only once the config changes.
    async fn resolve(&self, image: &Image, resolved: &mut Resolved) {
        let node = self.shared.service.settings.node_id;
        let of_listeners = self
            .listeners
            .iter()
            .flat_map(|listener| [MAX, RATE].map(|key| format!("{}{key}", listener.prefix)));
        let keys = [MAX, RATE, PER_IP, OVERRIDES].map(str::to_owned);
        let keys = Vec::from_iter(keys.into_iter().chain(of_listeners));
        let texts = keys.iter().flat_map(|key| dynamic(image, node, key));
        let texts = BTreeSet::from_iter(texts.filter(|text| text.contains("${")));

        resolved.retain(|text, _| texts.contains(text.as_str()));
        for text in texts {
            if !resolved.contains_key(text) {
                let providers = self.providers.clone();
                let variable = text.to_owned();
                let read = spawn_blocking(move || providers.resolve_dynamic(&variable));
                resolved.insert(text.to_owned(), read.await.ok().flatten());
            }
        }
    }

    fn values(&self, image: &Image, resolved: &Resolved) -> Values {
        let listeners = self.listeners.iter();
        let listeners: Vec<_> = listeners
            .map(|limits| (limits.prefix.as_str(), limits.file_limits))
            .collect();
        let node = self.shared.service.settings.node_id;
        values(image, node, &self.sockets, &listeners, resolved)
    }

    async fn apply(&self, values: &Values) {
        let limits = &self.shared.limits;
        limits.set_connections_max(values.connections);
        limits.rate.set(values.rate);
        for (listener, (max, rate)) in self.listeners.iter().zip(&values.listeners) {
            listener.slots.set_max(*max);
            listener.rate.set(*rate);
        }

        let overrides = hosts::resolve_limits(&values.overrides).await;
        limits.set_by_ip(values.per_ip, overrides);
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::image::configs;
    use kraftd_core::records::{ConfigRecord, Record};
    use kraftd_core::types::Offset;

    use super::*;
    use crate::server::listener::tests::sockets;

    const NODE: NodeId = NodeId(3);
    const LISTENER: &str = "listener.name.controller.";

    /// Sets a key of a node, or of all nodes with the name "".
    fn set(image: &mut Image, node: &str, key: &str, value: Option<&str>) {
        let record = ConfigRecord {
            resource_type: configs::BROKER,
            resource_name: node.into(),
            name: key.into(),
            value: value.map(str::to_owned),
            ..ConfigRecord::default()
        };
        image.replay(&Record::Config(record), Offset(0)).unwrap();
    }

    fn read(image: &Image) -> (Values, BTreeSet<String>) {
        let settings = Settings {
            node_id: NODE,
            ..Settings::default()
        };
        let values = values(
            image,
            NODE,
            &sockets(),
            &[(LISTENER, (5, 6))],
            &Resolved::new(),
        );
        let warnings = warnings(image, &settings, &values, &Resolved::new());
        (values, warnings)
    }

    #[test]
    fn limits_of_the_node_override_those_of_all_nodes_and_the_file() {
        let mut image = Image::empty();
        let file = read(&image).0;
        for (node, value, expected) in [
            ("", "100", 100),
            ("3", "50", 50),
            ("4", "1", 50),
            ("3", "-1", 100),
            ("3", "many", 100),
            ("", "", file.connections),
        ] {
            set(&mut image, node, MAX, Some(value));
            assert_eq!(read(&image).0.connections, expected, "{node}: {value}");
        }
        set(&mut image, "", RATE, Some("9"));
        set(&mut image, "", &format!("{LISTENER}{MAX}"), Some("2"));
        set(&mut image, "", PER_IP, Some("0"));
        set(&mut image, "", OVERRIDES, Some("127.0.0.1:4"));
        let values = read(&image).0;
        assert_eq!((values.rate, values.listeners), (9, vec![(2, 6)]));
        let overrides = vec![("127.0.0.1".to_owned(), 4)];
        assert_eq!((values.per_ip, values.overrides), (0, overrides));
    }

    #[test]
    fn limits_that_block_all_connections_are_ignored_with_a_warning() {
        let file = read(&Image::empty()).0;
        for (key, value) in [
            (MAX.to_owned(), "0"),
            (RATE.to_owned(), "0"),
            (format!("{LISTENER}{MAX}"), "0"),
            (PER_IP.to_owned(), "0"),
        ] {
            let mut image = Image::empty();
            set(&mut image, "", &key, Some(value));
            let (mut values, warnings) = read(&image);
            values.blocks_all = false;
            assert_eq!(values, file, "{key}");
            assert_eq!(warnings.len(), 1, "{warnings:?}");
            let warning = warnings.first().unwrap();
            assert!(warning.starts_with(&key), "{warning}");
            assert!(warning.contains(BLOCKS_ALL), "{warning}");
        }
    }

    #[test]
    fn invalid_values_have_a_warning_on_one_short_line() {
        let mut image = Image::empty();
        set(&mut image, "", MAX, Some("a\nbc"));
        set(&mut image, "", OVERRIDES, Some("no-count"));
        set(&mut image, "3", RATE, Some(&"9".repeat(1_000)));
        let warnings: Vec<_> = read(&image).1.into_iter().collect();
        assert_eq!(warnings.len(), 3, "{warnings:?}");
        let start = "max.connections=a\\nbc of all nodes has no effect: ";
        assert!(warnings[2].starts_with(start), "{warnings:?}");
        assert!(warnings.iter().all(|it| it.len() < 600), "{warnings:?}");
    }
}
