//! Which stored BROKER configurations have an effect on a node (KIP-226). A controller stores any
//! value; a node ignores keys that cannot change while it runs, and invalid values.

use super::topic;
use crate::controller::Settings;
use crate::image::{ConfigResource, Image};
use crate::types::config_keys::{self as keys, Kind, LISTENER_PREFIX, Mode, Value};

/// The level at which a value is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    /// For all nodes.
    Cluster,
    /// For one node.
    Node,
}

/// Why a limit of connections has no effect: the end of a sentence.
pub const NOBODY_CONNECTS: &str = "it would block all connections, also those to change it back";

const MIN_ISR: &str = "min.insync.replicas";

/// The type of a key's values; `None` for unknown keys.
pub(super) fn kind_of(name: &str) -> Option<Kind> {
    let key = keys::find_prefixed(name).filter(|key| key.is_in_java());
    key.map(|key| key.kind)
}

/// Whether a value that is set at this level has an effect. Unknown keys may be those of plugins,
/// so theirs have.
pub(super) fn holds(name: &str, value: &str, level: Level) -> bool {
    why_ignored(name, value, level).is_none()
}

/// Why a value has no effect: the end of a sentence.
fn why_ignored(name: &str, value: &str, level: Level) -> Option<String> {
    let has_prefix = name.starts_with(LISTENER_PREFIX);
    let key = keys::find_prefixed(name);
    let mode = key.map(|key| key.mode);
    let is_store = ["ssl.key.password", "ssl.keystore.", "ssl.truststore."];
    if !has_prefix && mode == Some(Mode::ReadOnly) {
        return Some("it cannot change while a node runs".to_owned());
    }
    if is_store.iter().any(|start| name.starts_with(start)) {
        return Some("it needs the prefix of a listener".to_owned());
    }
    let is_per_node = mode.map_or(has_prefix, |mode| mode != Mode::ClusterWide);
    if level == Level::Cluster && is_per_node {
        return Some("it can only be set for a single node".to_owned());
    }
    read(name, value).err()
}

/// The number that a node uses for this value of a dynamic key; `None` for values without effect.
#[must_use]
pub fn number(name: &str, value: &str) -> Option<i64> {
    match read(name, value) {
        Ok(Some(Value::Number(number))) => Some(number),
        Ok(_) | Err(_) => None,
    }
}

/// Reads the value of a dynamic key, or returns why it is invalid. Other keys have no value here.
fn read(name: &str, value: &str) -> Result<Option<Value>, String> {
    let key = keys::find_prefixed(name).filter(|key| key.mode != Mode::ReadOnly);
    let Some(key) = key else {
        return Ok(None);
    };
    let value = key.read(value);
    let is_limit = ["max.connections", "max.connection.creation.rate"].contains(&key.name);
    match value {
        Err(_) => Err(format!("it must be {}", key.valid_values())),
        Ok(Value::Number(0)) if is_limit => Err(NOBODY_CONNECTS.to_owned()),
        Ok(value) => Ok(Some(value)),
    }
}

/// A stored configuration of this node, or of all nodes, that has no effect. The controller stores
/// any value for a broker's key, so a log line is the only way to notice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unusable {
    /// The key.
    pub key: String,
    /// The stored value; a mask for secrets.
    pub value: String,
    /// True when it is set for all nodes, false when for this one.
    pub of_all: bool,
    /// The reason, as the end of a sentence.
    pub why: String,
    /// The value that is used instead; `None` where there is none.
    pub counts: Option<String>,
}

/// Every configuration of the node of `settings`, and of all nodes, without effect: first those of
/// the node, each in the order of keys.
pub fn unusable<'a>(
    image: &'a Image,
    settings: &'a Settings,
) -> impl Iterator<Item = Unusable> + use<'a> {
    let node = ConfigResource::broker(settings.node_id);
    let layers = [
        (Level::Node, image.config(&node)),
        (Level::Cluster, image.config(&ConfigResource::all_brokers())),
    ];
    layers.into_iter().flat_map(move |(level, map)| {
        let set = map.into_iter().flat_map(|map| map.iter());
        set.filter_map(move |(key, value)| {
            let why = why_ignored(key, value, level)?;
            let counts = counts(image, settings, key);
            if key == MIN_ISR && counts == topic::stored_min_isr(value).map(|it| it.to_string()) {
                // Elections use it although it is out of range, as in Java.
                return None;
            }
            Some(Unusable {
                why,
                counts,
                key: key.to_owned(),
                value: shown(key, value).to_owned(),
                of_all: level == Level::Cluster,
            })
        })
    })
}

/// The dynamic `min.insync.replicas` that elections use although it is below 1, as in Java, and
/// whether it is set for all nodes.
#[must_use]
pub fn min_isr_below_one<'a>(image: &'a Image, settings: &'a Settings) -> Option<(&'a str, bool)> {
    match topic::counting_min_isr(image, settings)? {
        (topic::Source::Node, value, 0) => Some((value, false)),
        (topic::Source::Cluster, value, 0) => Some((value, true)),
        _ => None,
    }
}

/// The value that is used for a key with an invalid value in some layer.
fn counts(image: &Image, settings: &Settings, key: &str) -> Option<String> {
    match key {
        // Elections use the stored layers: see `leaders`.
        "unclean.leader.election.enable" => {
            return topic::cluster_value(image, settings, key)
                .map(|value| value.eq_ignore_ascii_case("true").to_string());
        }
        MIN_ISR => return Some(topic::cluster_min_isr(image, settings).to_string()),
        _ => {}
    }
    let held = topic::Layers::held(image, settings).lookup(key).next();
    let default = || keys::find(key)?.default;
    let value = held.map(|(_, value)| value).or_else(default);
    value.map(|value| shown(key, value).to_owned())
}

/// Hides secrets, and values of unknown keys, which may be secrets.
fn shown<'a>(key: &str, value: &'a str) -> &'a str {
    match kind_of(key) {
        None | Some(Kind::Password) => "[hidden]",
        Some(_) => value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::configs;

    #[test]
    fn keys_of_one_listener_or_node_have_no_effect_for_all_nodes() {
        let levels = |name: &str| {
            let value = if name == "ssl.client.auth" {
                "none"
            } else {
                "1"
            };
            let at = |level| holds(name, value, level);
            (at(Level::Cluster), at(Level::Node))
        };
        assert_eq!(levels("log.retention.ms"), (true, true));
        assert_eq!(levels("no.such.key"), (true, true));
        assert_eq!(levels("node.id"), (false, false));
        assert_eq!(levels("ssl.keystore.password"), (false, false));
        assert_eq!(levels("ssl.client.auth"), (false, true));
        assert_eq!(levels("listener.name.x.ssl.key.password"), (false, true));
        assert_eq!(levels("listener.name.x.max.connections"), (true, true));
        assert_eq!(levels("max.connections"), (true, true));
        assert_eq!(levels("cordoned.log.dirs"), (false, true));
    }

    #[test]
    fn invalid_values_have_no_effect() {
        for (name, value, expected) in [
            ("log.retention.ms", "soon", false),
            ("leader.replication.throttled.rate", "1000", true),
            ("leader.replication.throttled.rate", "fast", false),
            ("leader.replication.throttled.rate", "-1", false),
            ("message.max.bytes", " 5 ", true),
            ("message.max.bytes", "-1", false),
            ("log.segment.bytes", "13", false),
            ("log.retention.ms", "-5", true),
            ("ssl.client.auth", "REQUIRED", false),
            ("log.cleanup.policy", "", true),
            ("metric.reporters", "a,,b", false),
            ("listeners", "", false),
            ("config.providers", "a,a", true),
            ("listener.name.x.max.connections", "-1", false),
            ("listener.name.x.plain.sasl.jaas.config", "x", true),
            ("no.such.key", "x", true),
        ] {
            assert_eq!(holds(name, value, Level::Node), expected, "{name}={value}");
        }
        assert_eq!(kind_of("no.such.key"), None);
        let kind = |key: &str| kind_of(&format!("listener.name.x.{key}"));
        assert_eq!(kind("ssl.key.password"), Some(Kind::Password));
        assert_eq!(kind("plain.sasl.jaas.config"), Some(Kind::Password));
        assert_eq!(kind("max.connections"), Some(Kind::Int));
        assert_eq!(kind("no.such.key"), None);
    }

    #[test]
    fn limit_that_blocks_all_connections_has_no_effect() {
        for key in ["max.connections", "max.connection.creation.rate"] {
            for name in [key.to_owned(), format!("listener.name.controller.{key}")] {
                for level in [Level::Node, Level::Cluster] {
                    assert!(!holds(&name, "0", level), "{name}");
                    assert!(holds(&name, "1", level), "{name}");
                }
            }
        }
        // Overrides may allow single addresses.
        assert!(holds("max.connections.per.ip", "0", Level::Node));
    }

    #[test]
    fn values_without_effect_are_listed_with_the_value_that_is_used() {
        use crate::controller::testing::World;

        let mut world = World::with_brokers(&[]);
        let file = [("min.insync.replicas", "2"), ("num.io.threads", "5")];
        let file = file.map(|(key, value)| (key.to_owned(), value.to_owned()));
        world.settings.static_configs.extend(file);
        let node = world.settings.node_id.to_string();
        for (name, key, value) in [
            ("", "max.connections", "100"),
            (node.as_str(), "max.connections", "abc"),
            (&node, "unclean.leader.election.enable", "yes"),
            (&node, "listener.name.x.max.connections", "0"),
            (&node, "sasl.jaas.config", "secret"),
            (&node, "log.retention.ms", "1000"),
            ("", "min.insync.replicas", "abc"),
            ("", "num.io.threads", "0"),
            ("", "node.id", "7"),
            ("", "no.such.key", "abc"),
            ("", "listener.name.x.sasl.jaas.config", "secret"),
            ("999", "max.connections", "abc"),
        ] {
            world.config(configs::BROKER, name, key, value);
        }
        let found = unusable(&world.image, &world.settings);
        let found: Vec<_> = found
            .map(|it| (it.key, it.value, it.of_all, it.counts))
            .collect();
        let expected = [
            ("listener.name.x.max.connections", "0", false, None),
            ("max.connections", "abc", false, Some("100")),
            (
                "unclean.leader.election.enable",
                "yes",
                false,
                Some("false"),
            ),
            ("listener.name.x.sasl.jaas.config", "[hidden]", true, None),
            ("min.insync.replicas", "abc", true, Some("2")),
            ("node.id", "7", true, None),
            ("num.io.threads", "0", true, Some("5")),
        ];
        let expected = expected.map(|(key, value, of_all, counts)| {
            let counts = counts.map(str::to_owned);
            (key.to_owned(), value.to_owned(), of_all, counts)
        });
        assert_eq!(found, expected);
    }

    #[test]
    fn min_isr_below_one_is_listed_only_where_another_value_is_used() {
        use crate::controller::testing::World;

        let mut world = World::with_brokers(&[]);
        let node = world.settings.node_id.to_string();
        let file = (MIN_ISR.to_owned(), "2".to_owned());
        world.settings.static_configs.extend([file]);
        let listed = |world: &World| {
            let found = unusable(&world.image, &world.settings);
            found
                .map(|it| (it.value, it.counts.unwrap_or_default()))
                .collect::<Vec<_>>()
        };
        let pair = |value: &str, counts: &str| vec![(value.to_owned(), counts.to_owned())];
        for value in ["-1", "0"] {
            world.config(configs::BROKER, "", MIN_ISR, value);
            assert_eq!(topic::cluster_min_isr(&world.image, &world.settings), 0);
            let below = min_isr_below_one(&world.image, &world.settings);
            assert_eq!(below, Some((value, true)));
            assert_eq!(listed(&world), [], "{value}");
        }
        // The value of the node takes precedence.
        world.config(configs::BROKER, &node, MIN_ISR, "3");
        assert_eq!(listed(&world), pair("0", "3"));
        assert_eq!(min_isr_below_one(&world.image, &world.settings), None);
        world.config(configs::BROKER, &node, MIN_ISR, "abc");
        assert_eq!(listed(&world), pair("abc", "0"));
    }
}
