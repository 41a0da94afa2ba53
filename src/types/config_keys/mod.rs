//! Configuration keys: one row each.
//!
//! Startup, `check-config`, DescribeConfigs, dynamic changes and the tables of the manual are
//! derived from these rows. A new key is one row in the section of what reads it.

mod broker;
mod controller;
mod resources;
mod security;
mod value;

use std::collections::BTreeMap;
use std::sync::LazyLock;

pub use resources::{CLIENT_METRICS_KEYS, GROUP_KEYS, TOPIC_KEYS};
pub use value::{Value, split_list, trim};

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

/// A key's type, as in Java's `ConfigDef`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false` in any case.
    Boolean,
    /// A Java class name.
    Class,
    /// A 64-bit floating point number.
    Double,
    /// A 32-bit number.
    Int,
    /// Comma separated texts.
    List,
    /// A 64-bit number.
    Long,
    /// A text that is never shown.
    Password,
    /// A 16-bit number.
    Short,
    /// A text.
    String,
}

impl Kind {
    /// The number in DescribeConfigs responses (KIP-569).
    #[must_use]
    pub const fn id(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Short => 4,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
            Self::Class => 8,
            Self::Password => 9,
        }
    }

    /// Whether the values are numbers.
    #[must_use]
    pub const fn is_number(self) -> bool {
        matches!(self, Self::Double | Self::Int | Self::Long | Self::Short)
    }

    /// The smallest and the largest whole number of the type.
    const fn range(self) -> Option<(i64, i64)> {
        match self {
            Self::Short => Some((i16::MIN as i64, i16::MAX as i64)),
            Self::Int => Some((i32::MIN as i64, i32::MAX as i64)),
            Self::Long => Some((i64::MIN, i64::MAX)),
            _ => None,
        }
    }
}

/// Which values of the right type are valid. Entries of a list are never empty, and duplicates are
/// dropped (KIP-1161).
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Rule {
    /// All.
    Any,
    /// Numbers from this one on.
    AtLeast(i64),
    /// Numbers in this range, inclusive.
    Between(i64, i64),
    /// Floating point numbers from 0 to this one.
    Fraction(f64),
    /// 1 to 9, or -1 for gzip's own default.
    GzipLevel,
    /// One of these texts; for a list, some of them or none.
    OneOf(&'static [&'static str]),
    /// One of these texts in any case.
    OneOfAnyCase(&'static [&'static str]),
    /// A list of at least one of these texts.
    SomeOf(&'static [&'static str]),
    /// A text with characters, or a list with entries.
    NotEmpty,
    /// `*`, or a list of `partition:broker`.
    ThrottledReplicas,
    /// `latest`, `earliest` or `by_duration:` and an ISO 8601 duration (KIP-932).
    OffsetReset,
}

/// How the key of a server may change while the server runs (KIP-226).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Only by the file and a restart.
    ReadOnly,
    /// By IncrementalAlterConfigs for one node.
    PerBroker,
    /// By IncrementalAlterConfigs for one node or for all.
    ClusterWide,
}

/// What reads a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// kraftd.
    Controller,
    /// kraftd, as the default of a topic configuration.
    Topics,
    /// Brokers, and kraftd to validate and describe the configurations of groups and topics.
    Validation,
    /// kraftd, for listeners with TLS.
    Tls,
    /// kraftd, for listeners with SASL.
    Sasl,
    /// Java's controller: it loads plugins, of which kraftd has none. Any value but the default is
    /// rejected, and the description says why.
    Plugins,
    /// Java's controller; kraftd has nothing to configure there.
    Java,
    /// Brokers only.
    Brokers,
}

/// A configuration key.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// The name.
    pub name: &'static str,
    /// The type of the values.
    pub kind: Kind,
    /// The value of a key that is not set; `None` is Java's null, or that it must be set.
    pub default: Option<&'static str>,
    /// Which values are valid.
    pub rule: Rule,
    /// How it may change; only for keys of servers.
    pub mode: Mode,
    /// What reads it; only for keys of servers.
    pub reader: Reader,
    /// True for a key that DescribeConfigs shows only where it is set.
    pub internal: bool,
    /// The value in the files that Kafka ships, for keys of brokers where it is not the default.
    pub shipped: Option<&'static str>,
    /// For the manual. Empty for keys that kraftd does not read.
    pub about: &'static str,
    /// The server keys that give a topic key its default, the first one that is set wins.
    pub fallbacks: &'static [&'static str],
}

/// A key with a default.
const fn key(name: &'static str, kind: Kind, default: &'static str) -> Key {
    let mut key = unset(name, kind);
    key.default = Some(default);
    key
}

/// A key without a default.
const fn unset(name: &'static str, kind: Kind) -> Key {
    Key {
        name,
        kind,
        default: None,
        rule: Rule::Any,
        mode: Mode::ReadOnly,
        reader: Reader::Brokers,
        internal: false,
        shipped: None,
        about: "",
        fallbacks: &[],
    }
}

impl Key {
    const fn rule(mut self, rule: Rule) -> Self {
        self.rule = rule;
        self
    }

    const fn min(self, least: i64) -> Self {
        self.rule(Rule::AtLeast(least))
    }

    const fn range(self, least: i64, most: i64) -> Self {
        self.rule(Rule::Between(least, most))
    }

    const fn one_of(self, texts: &'static [&'static str]) -> Self {
        self.rule(Rule::OneOf(texts))
    }

    const fn some_of(self, texts: &'static [&'static str]) -> Self {
        self.rule(Rule::SomeOf(texts))
    }

    const fn not_empty(self) -> Self {
        self.rule(Rule::NotEmpty)
    }

    const fn per_broker(mut self) -> Self {
        self.mode = Mode::PerBroker;
        self
    }

    const fn cluster_wide(mut self) -> Self {
        self.mode = Mode::ClusterWide;
        self
    }

    const fn internal(mut self) -> Self {
        self.internal = true;
        self
    }

    const fn shipped(mut self, text: &'static str) -> Self {
        self.shipped = Some(text);
        self
    }

    const fn about(mut self, text: &'static str) -> Self {
        self.about = text;
        self
    }

    const fn falls_back_to(mut self, names: &'static [&'static str]) -> Self {
        self.fallbacks = names;
        self
    }

    /// Whether Java's definition of a server has the key. Authorizers and kraftd have keys of their
    /// own.
    #[must_use]
    pub fn is_in_java(&self) -> bool {
        let others = ["allow.everyone.if.no.acl.found", "super.users"];
        !self.name.starts_with("kraftd.") && !others.contains(&self.name)
    }

    /// With which prefixes the key has an effect.
    #[must_use]
    pub fn reach(&self) -> Reach {
        const MECHANISM: [&str; 5] = [
            "connections.max.reauth.ms",
            "sasl.login.connect.",
            "sasl.login.read.",
            "sasl.login.retry.",
            "sasl.oauthbearer.",
        ];
        match self.name {
            "sasl.jaas.config"
            | "sasl.login.callback.handler.class"
            | "sasl.login.class"
            | "sasl.server.callback.handler.class" => Reach::MechanismOnly,
            "sasl.mechanism.controller.protocol" | "sasl.mechanism.inter.broker.protocol" => {
                Reach::Node
            }
            "max.connection.creation.rate"
            | "max.connections"
            | "num.network.threads"
            | "principal.builder.class" => Reach::Listener,
            name if MECHANISM.iter().any(|start| name.starts_with(start)) => Reach::Mechanism,
            name if name.starts_with("sasl.") || name.starts_with("ssl.") => Reach::Listener,
            _ if matches!(self.reader, Reader::Tls | Reader::Sasl) => Reach::Listener,
            _ => Reach::Node,
        }
    }
}

/// With which prefixes a key has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Only without a prefix.
    Node,
    /// Without a prefix, or as `listener.name.LISTENER.KEY`.
    Listener,
    /// The same, and as `listener.name.LISTENER.MECHANISM.KEY`.
    Mechanism,
    /// Only as `listener.name.LISTENER.MECHANISM.KEY`.
    MechanismOnly,
}

/// What a number of this server key is multiplied with where it gives a topic key its default:
/// topic keys have no minutes and hours.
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
    for name in of_groups.chain([REMOTE_STORAGE.to_owned()]) {
        if let Some(key) = keys.get_mut(name.as_str()) {
            key.reader = Reader::Validation;
        }
    }
    keys
});

/// The server key without which no topic may enable remote storage.
pub const REMOTE_STORAGE: &str = "remote.log.storage.system.enable";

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

#[cfg(test)]
mod tests;
