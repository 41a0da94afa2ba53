//! Configuration keys: one row each.
//!
//! Startup, `check-config`, DescribeConfigs, dynamic changes and the tables of the manual are
//! derived from these rows. A new key is one row in the section of what reads it.

mod broker;
mod controller;
pub(crate) mod former;
pub mod loggers;
pub mod pattern;
pub mod policy;
mod resources;
mod row;
mod security;
mod value;

use std::collections::BTreeMap;
use std::sync::LazyLock;

pub use controller::{
    ACCEPT_UNKNOWN_FIELDS, AUDIT_RECORDS, BLOCKS_ALL, BROKER_CLIENT_CONFIG, BROKER_CLIENT_LISTENER,
    BROKER_PARTITIONS_MAX, COMPARE_MS, CRASH_DETECTION, DEMOTED, DISK_WARN, HTTP_LISTENER,
    LEADERSHIP, MIN_ISR, PARTITIONS_MAX, PRODUCERS_WARN, PROTECTED_TOPICS, PROTECTIONS,
    SHUTDOWN_GUARD, SICK_ACTION, SICK_BROKERS, TRUSTED_DISKS,
};
pub use resources::{CLIENT_METRICS_KEYS, GROUP_KEYS, TOPIC_KEYS};
pub use row::{Harm, Key, Kind, Minimum, Mode, PrefixSupport, Reader, Rule};
pub use value::{Value, ValueError, split_list, trim};

/// Resource type TOPIC.
pub const TOPIC: i8 = 2;
/// Resource type BROKER: brokers and controllers. The empty name stands for all of them.
pub const BROKER: i8 = 4;
/// Resource type CLIENT_METRICS: a subscription (KIP-714).
pub const CLIENT_METRICS: i8 = 16;
/// Resource type GROUP (KIP-848).
pub const GROUP: i8 = 32;

/// What the keys of one listener begin with, before the listener's name in lower case.
pub const LISTENER_PREFIX: &str = "listener.name.";

/// What the ranges of the policy for configurations begin with, before the name of a key.
pub const RANGE_PREFIX: &str = "kraftd.alter.config.policy.range.";

/// The key and the class of Strimzi's principal builder. It gives the names of Kafka's default, and
/// adds the client's token to a forwarded principal as a tagged field.
pub const STRIMZI_PRINCIPALS: (&str, &str) = (
    "principal.builder.class",
    "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder",
);
/// The key and the class of Strimzi's quota callback, which ignores all quotas in the metadata.
pub const STRIMZI_QUOTAS: (&str, &str) = (
    "client.quota.callback.class",
    "io.strimzi.kafka.quotas.StaticQuotaCallback",
);

/// The factor that converts this server key's minutes or hours to the unit of its topic key.
#[must_use]
pub fn factor(name: &str) -> i64 {
    match name.rsplit_once('.') {
        Some((_, "hours")) => 3_600_000,
        Some((_, "minutes")) => 60_000,
        _ => 1,
    }
}

/// The keys of servers by what reads them.
pub const SECTIONS: [(Reader, &[Key]); 8] = [
    (Reader::Controller, controller::KEYS),
    (Reader::Topics, controller::TOPIC_DEFAULTS),
    (Reader::Tls, security::TLS),
    (Reader::Sasl, security::SASL),
    (Reader::Plugins, controller::PLUGINS),
    (Reader::Java, controller::JAVA),
    (Reader::Brokers, broker::KEYS),
    (Reader::Brokers, broker::DYNAMIC_ONLY),
];

static SERVER_KEYS: LazyLock<BTreeMap<&'static str, Key>> = LazyLock::new(|| {
    let sections = SECTIONS.into_iter();
    let keys = sections.flat_map(|(reader, keys)| keys.iter().map(move |key| (reader, key)));
    let keys = keys.map(|(reader, key)| (key.name, Key { reader, ..*key }));
    let mut keys: BTreeMap<_, _> = keys.collect();
    let of_groups = GROUP_KEYS.iter().flat_map(|Key { name, .. }| {
        [
            group_default(name),
            group_bound(name, "min"),
            group_bound(name, "max"),
        ]
    });
    for name in of_groups.chain([REMOTE_STORAGE, REPLICA_LAG].map(str::to_owned)) {
        if let Some(key) = keys.get_mut(name.as_str()) {
            key.reader = Reader::Validation;
        }
    }
    keys
});

/// The server key without which no topic may enable remote storage.
pub const REMOTE_STORAGE: &str = "remote.log.storage.system.enable";

/// The time after which a leader drops a follower that lags.
pub const REPLICA_LAG: &str = "replica.lag.time.max.ms";

/// The name of the server key that gives a group key its default. Not all of them exist.
#[must_use]
pub fn group_default(name: &str) -> String {
    match name {
        "streams.assignor.name" => "group.streams.assignors".to_owned(),
        _ => format!("group.{name}"),
    }
}

/// The name of the server key for a bound, `min` or `max`, of a group key: `consumer.x` has
/// `group.consumer.min.x`. Not all of them exist.
#[must_use]
pub fn group_bound(name: &str, end: &str) -> String {
    let (kind, rest) = name.split_once('.').unwrap_or_default();
    let rest = rest.strip_prefix("num.").unwrap_or(rest);
    format!("group.{kind}.{end}.{rest}")
}

/// All keys of servers in the order of their names.
pub fn all() -> impl Iterator<Item = &'static Key> {
    SERVER_KEYS.values()
}

/// The key of a server with this name.
#[must_use]
pub fn find(name: &str) -> Option<&'static Key> {
    SERVER_KEYS.get(name)
}

/// The key of a server that `name` sets, with or without the prefix of a listener and of a
/// mechanism. The names of listeners may have dots.
#[must_use]
pub fn find_prefixed(name: &str) -> Option<&'static Key> {
    let Some(rest) = name.strip_prefix(LISTENER_PREFIX) else {
        return find(name);
    };
    let mut ends = rest.match_indices('.').map(|(at, _)| &rest[at + 1..]);
    ends.find_map(find)
}

/// What the configs of the listener `name` begin with: `listener.name.NAME.`, in lower case.
#[must_use]
pub fn listener_prefix(name: &str) -> String {
    format!("{LISTENER_PREFIX}{}.", name.to_lowercase())
}

/// The key that `kraftd.alter.config.policy.range.KEY` is about.
#[must_use]
pub fn range_key(name: &str) -> Option<&str> {
    name.strip_prefix(RANGE_PREFIX)
        .filter(|key| !key.is_empty())
}

/// The key of a resource of this type.
#[must_use]
pub fn find_in(resource: i8, name: &str) -> Option<&'static Key> {
    let keys = match resource {
        TOPIC => TOPIC_KEYS,
        GROUP => GROUP_KEYS,
        CLIENT_METRICS => CLIENT_METRICS_KEYS,
        BROKER => return find_prefixed(name),
        _ => return None,
    };
    keys.iter().find(|key| key.name == name)
}

/// The row of Kafka 3.9 for a key of this type of resource, if that row differs from today's.
#[must_use]
pub fn find_former(resource: i8, name: &str) -> Option<&'static Key> {
    let keys = match resource {
        TOPIC => former::TOPIC_KEYS,
        BROKER => former::BROKER_KEYS,
        _ => return None,
    };
    keys.iter().find(|key| key.name == name)
}

/// Whether the value of this key must be masked, for a resource of this type. As in Java, the value
/// of an unknown key may be a secret.
#[must_use]
pub fn is_secret(kind: i8, key: &str) -> bool {
    let known = match kind {
        BROKER => find(key),
        kind => find_in(kind, key),
    };
    let known = known.or_else(|| find_former(kind, key));
    known.is_none_or(|key| key.kind == Kind::Password)
}

#[cfg(test)]
mod tests;
