//! Which dynamic broker configs have an effect on a node (KIP-226). The log can contain any value,
//! but a node ignores invalid values and configs that cannot change while it runs.

use crate::keys::{self as keys, BROKER, Kind, LISTENER_PREFIX, Mode, Value};

/// Whether a dynamic broker config is set for the whole cluster or for one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    /// The value is a cluster default.
    Cluster,
    /// The value is set for one node.
    Node,
}

/// The type of a config's values, or `None` for an unknown config.
pub(super) fn value_type_of(name: &str) -> Option<Kind> {
    let key = keys::find_prefixed(name).filter(|key| key.is_described());
    key.or_else(|| keys::find_former(BROKER, name))
        .map(|key| key.kind)
}

/// Whether a node uses this value of a dynamic config that is set at `level`. An unknown config may
/// belong to a plugin, so it counts as used.
pub(super) fn has_effect(name: &str, value: &str, level: Level) -> bool {
    why_ignored(name, value, level).is_none()
}

/// Why a node ignores this value, as text for the user such as "it needs a listener prefix". `None`
/// if the value has an effect.
pub(super) fn why_ignored(name: &str, value: &str, level: Level) -> Option<String> {
    let has_listener_prefix = name.starts_with(LISTENER_PREFIX);
    let key = keys::find_prefixed(name);
    let mode = key.map(|key| key.mode);
    if !has_listener_prefix && mode == Some(Mode::ReadOnly) {
        return Some("it cannot be changed dynamically".to_owned());
    }

    // Keystores and truststores can be changed only for one listener at a time.
    let ssl_store_prefixes = ["ssl.key.password", "ssl.keystore.", "ssl.truststore."];
    if ssl_store_prefixes
        .iter()
        .any(|prefix| name.starts_with(prefix))
    {
        return Some("it needs a listener prefix".to_owned());
    }

    let is_per_node = mode.map_or(has_listener_prefix, |mode| mode != Mode::ClusterWide);
    if level == Level::Cluster && is_per_node {
        return Some("it can only be set for a single node".to_owned());
    }
    parse_dynamic_value(name, value).err()
}

/// The number that a node uses for this value of a dynamic config. `None` if the value is invalid
/// or not a number, or if the config is unknown or not dynamic.
#[must_use]
pub fn parse_dynamic_number(name: &str, value: &str) -> Option<i64> {
    match parse_dynamic_value(name, value) {
        Ok(Some(Value::Number(number))) => Some(number),
        Ok(_) | Err(_) => None,
    }
}

/// Parses the value of a dynamic config, or returns why it is invalid. Returns `Ok(None)` for a
/// config that is unknown or not dynamic.
fn parse_dynamic_value(name: &str, value: &str) -> Result<Option<Value>, String> {
    let key = keys::find_prefixed(name).filter(|key| key.mode != Mode::ReadOnly);
    // Also accept a value that is valid by the definition of Kafka 3.9. DescribeConfigs omits
    // invalid values, and `kafka-configs.sh` of 3.9 would then delete them when it alters another
    // config.
    let key = keys::find_former(BROKER, name)
        .filter(|former_key| former_key.read(value).is_ok())
        .or(key);
    let Some(key) = key else {
        return Ok(None);
    };

    match key.read(value) {
        Err(_) => Err(format!("it must be {}", key.expected_instead_of(value))),
        Ok(Value::Number(number))
            if let Some(minimum) = key.required
                && number < minimum.least =>
        {
            Err(format!("it {}", minimum.effect))
        }
        Ok(value) => Ok(Some(value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_one_listener_or_node_have_no_effect_for_all_nodes() {
        let levels = |name: &str| {
            let value = if name == "ssl.client.auth" {
                "none"
            } else {
                "100000"
            };
            let at = |level| has_effect(name, value, level);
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
        assert_eq!(levels("max.partitions.per.fetch.session"), (false, false));
        assert_eq!(levels("message.max.array.length"), (false, false));
        for prefix in ["", "listener.name.x."] {
            let name = format!("{prefix}ssl.max.net.write.buffer.bytes");
            assert_eq!(levels(&name), (true, true));
        }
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
            assert_eq!(
                has_effect(name, value, Level::Node),
                expected,
                "{name}={value}"
            );
        }
        assert_eq!(value_type_of("no.such.key"), None);
        let kind = |key: &str| value_type_of(&format!("listener.name.x.{key}"));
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
                    assert!(!has_effect(&name, "0", level), "{name}");
                    assert!(has_effect(&name, "1", level), "{name}");
                }
            }
        }
        // Overrides may allow single addresses.
        assert!(has_effect("max.connections.per.ip", "0", Level::Node));
    }
}
