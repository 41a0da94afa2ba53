//! One row of the table: type, default, rule and reader of a key.

/// A key's type, as in Java's `ConfigDef`, with its [id](Self::id).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false` in any case.
    Boolean = 1,
    /// A Java class name.
    Class = 8,
    /// A 64-bit floating point number.
    Double = 6,
    /// A 32-bit number.
    Int = 3,
    /// Comma separated texts.
    List = 7,
    /// A 64-bit number.
    Long = 5,
    /// A text that is never shown.
    Password = 9,
    /// A 16-bit number.
    Short = 4,
    /// A text.
    String = 2,
}

impl Kind {
    /// The number in DescribeConfigs responses (KIP-569).
    #[must_use]
    pub const fn id(self) -> i8 {
        self as i8
    }

    /// Whether the values are numbers.
    #[must_use]
    pub const fn is_number(self) -> bool {
        matches!(self, Self::Double | Self::Int | Self::Long | Self::Short)
    }

    /// The smallest and the largest whole number of the type.
    pub(super) const fn range(self) -> Option<(i64, i64)> {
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
    /// All values are valid.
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
    /// A list of broker ids.
    BrokerIds,
    /// A list of broker ids, or `*`.
    BrokerIdsOrAll,
    /// A list of regular expressions for whole names.
    Patterns,
    /// `latest`, `earliest` or `by_duration:` and an ISO 8601 duration (KIP-932).
    OffsetReset,
    /// A release up to 3.9, such as `2.8` or `3.0-IV1`.
    FormatVersion,
}

/// A lower limit beyond Java's [`Rule`]: a controller hardly works with smaller numbers.
#[derive(Clone, Copy, Debug)]
pub struct Minimum {
    /// The smallest number without the effect.
    pub least: i64,
    /// How bad a smaller number is.
    pub harm: Harm,
    /// What a smaller number does: the end of a sentence.
    pub effect: &'static str,
}

/// How bad a number below a [`Minimum`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    /// Neither the Java controller nor kraftd starts.
    Invalid,
    /// Java starts, kraftd does not.
    Unsupported,
    /// kraftd warns.
    Risky,
    /// kraftd warns, except for 0, which turns the function off.
    RiskyUnlessZero,
}

/// How the key of a server may change while the server runs (KIP-226).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The config changes only through the static config and a restart.
    ReadOnly,
    /// IncrementalAlterConfigs can change the config for one node.
    PerBroker,
    /// IncrementalAlterConfigs can change the config for one node or for all.
    ClusterWide,
}

/// What reads a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// kraftd reads the config.
    Controller,
    /// kraftd reads the config as the default of a topic config.
    Topics,
    /// Brokers read the config. kraftd reads it to validate and describe the configs of groups and
    /// topics, or to time its tests of a sick broker.
    Validation,
    /// kraftd reads the config for listeners with TLS.
    Tls,
    /// kraftd reads the config for listeners with SASL.
    Sasl,
    /// The Java controller reads the config to load plugins, of which kraftd has none. Any value
    /// but the default is rejected, and the description says why.
    Plugins,
    /// The Java controller reads the config; kraftd has nothing to configure there.
    Java,
    /// Only brokers read the config.
    Brokers,
}

/// A configuration key.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// The name of the config.
    pub name: &'static str,
    /// The type of the values.
    pub kind: Kind,
    /// The value of a key that is not set; `None` is Java's null, or that it must be set.
    pub default: Option<&'static str>,
    /// Which values are valid.
    pub rule: Rule,
    /// The minimum below which kraftd rejects a number.
    pub required: Option<Minimum>,
    /// The minimum below which kraftd warns.
    pub advised: Option<Minimum>,
    /// How the config may change; only for configs of servers.
    pub mode: Mode,
    /// What reads the config; only for configs of servers.
    pub reader: Reader,
    /// True for a key that DescribeConfigs shows only where it is set.
    pub internal: bool,
    /// True for a key that Kafka 4.4.0 lacks. kraftd describes a node as that release does, so
    /// DescribeConfigs shows the key only where it is set.
    pub is_after_4_4_0: bool,
    /// The value in the files that Kafka ships, for keys of brokers where it is not the default.
    pub shipped: Option<&'static str>,
    /// The description for the manual. Empty for configs that kraftd does not read.
    pub about: &'static str,
    /// The server keys that give a topic key its default, the first one that is set wins.
    pub fallbacks: &'static [&'static str],
}

/// A key with a default.
pub(super) const fn key(name: &'static str, kind: Kind, default: &'static str) -> Key {
    let mut key = unset(name, kind);
    key.default = Some(default);
    key
}

/// A key without a default.
pub(super) const fn unset(name: &'static str, kind: Kind) -> Key {
    Key {
        name,
        kind,
        default: None,
        rule: Rule::Any,
        required: None,
        advised: None,
        mode: Mode::ReadOnly,
        reader: Reader::Brokers,
        internal: false,
        is_after_4_4_0: false,
        shipped: None,
        about: "",
        fallbacks: &[],
    }
}

impl Key {
    pub(super) const fn rule(mut self, rule: Rule) -> Self {
        self.rule = rule;
        self
    }

    pub(super) const fn min(self, least: i64) -> Self {
        self.rule(Rule::AtLeast(least))
    }

    pub(super) const fn range(self, least: i64, most: i64) -> Self {
        self.rule(Rule::Between(least, most))
    }

    /// Adds a minimum that Java does not have. `effect` says what a smaller number causes.
    pub(super) const fn below(mut self, least: i64, harm: Harm, effect: &'static str) -> Self {
        let minimum = Some(Minimum {
            least,
            harm,
            effect,
        });
        match harm {
            Harm::Invalid | Harm::Unsupported => self.required = minimum,
            Harm::Risky | Harm::RiskyUnlessZero => self.advised = minimum,
        }
        self
    }

    pub(super) const fn one_of(self, texts: &'static [&'static str]) -> Self {
        self.rule(Rule::OneOf(texts))
    }

    pub(super) const fn some_of(self, texts: &'static [&'static str]) -> Self {
        self.rule(Rule::SomeOf(texts))
    }

    pub(super) const fn not_empty(self) -> Self {
        self.rule(Rule::NotEmpty)
    }

    pub(super) const fn per_broker(mut self) -> Self {
        self.mode = Mode::PerBroker;
        self
    }

    pub(super) const fn cluster_wide(mut self) -> Self {
        self.mode = Mode::ClusterWide;
        self
    }

    pub(super) const fn internal(mut self) -> Self {
        self.internal = true;
        self
    }

    pub(super) const fn after_4_4_0(mut self) -> Self {
        self.is_after_4_4_0 = true;
        self
    }

    pub(super) const fn shipped(mut self, text: &'static str) -> Self {
        self.shipped = Some(text);
        self
    }

    pub(super) const fn about(mut self, text: &'static str) -> Self {
        self.about = text;
        self
    }

    pub(super) const fn falls_back_to(mut self, names: &'static [&'static str]) -> Self {
        self.fallbacks = names;
        self
    }

    /// The lowest minimum that `number` does not reach.
    #[must_use]
    pub fn missed_minimum(&self, number: i64) -> Option<Minimum> {
        let mut minimums = self.required.into_iter().chain(self.advised);
        let is_off = |minimum: &Minimum| number == 0 && minimum.harm == Harm::RiskyUnlessZero;
        minimums.find(|minimum| number < minimum.least && !is_off(minimum))
    }

    /// Whether Java's definition of a server has the key. Authorizers, clients and kraftd have keys
    /// of their own.
    #[must_use]
    pub fn is_in_java(&self) -> bool {
        let others = [
            "allow.everyone.if.no.acl.found",
            "sasl.oauthbearer.header.urlencode",
            "super.users",
        ];
        let prefixes = ["kraftd.", "leader.imbalance.election."];
        let has_other_prefix = prefixes.iter().any(|prefix| self.name.starts_with(prefix));
        !has_other_prefix && !others.contains(&self.name)
    }

    /// Whether DescribeConfigs knows the type of this config. As in Java, the values of other
    /// configs are masked.
    #[must_use]
    pub fn is_described(&self) -> bool {
        self.is_in_java() || self.name.starts_with("kraftd.")
    }

    /// With which prefixes the key has an effect.
    #[must_use]
    pub fn reach(&self) -> PrefixSupport {
        const MECHANISM: [&str; 5] = [
            "connections.max.reauth.ms",
            "sasl.login.connect.",
            "sasl.login.read.",
            "sasl.login.retry.",
            "sasl.oauthbearer.",
        ];

        // The first arm that matches decides, so whole names come before prefixes.
        match self.name {
            "sasl.jaas.config"
            | "sasl.login.callback.handler.class"
            | "sasl.login.class"
            | "sasl.server.callback.handler.class" => PrefixSupport::MechanismOnly,
            "sasl.mechanism.controller.protocol" | "sasl.mechanism.inter.broker.protocol" => {
                PrefixSupport::Node
            }
            "max.connection.creation.rate"
            | "max.connections"
            | "num.network.threads"
            | "principal.builder.class" => PrefixSupport::Listener,
            name if MECHANISM.iter().any(|start| name.starts_with(start)) => {
                PrefixSupport::Mechanism
            }
            name if name.starts_with("sasl.") || name.starts_with("ssl.") => {
                PrefixSupport::Listener
            }
            _ if matches!(self.reader, Reader::Tls | Reader::Sasl) => PrefixSupport::Listener,
            _ => PrefixSupport::Node,
        }
    }
}

/// With which prefixes a key has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrefixSupport {
    /// Only without a prefix.
    Node,
    /// Without a prefix, or as `listener.name.LISTENER.KEY`.
    Listener,
    /// Like [`Self::Listener`], and also as `listener.name.LISTENER.MECHANISM.KEY`.
    Mechanism,
    /// Only as `listener.name.LISTENER.MECHANISM.KEY`.
    MechanismOnly,
}
