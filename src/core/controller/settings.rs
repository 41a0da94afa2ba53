//! The static configs that the controller's request handlers and periodic tasks read.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::configs::policies;
use crate::keys::{self as keys, MIN_ISR, Value};
use crate::types::features::supported_features;
use crate::types::{Instant, NodeId};

/// The controller's configs that do not change while the process runs.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The `node.id` of this controller.
    pub node_id: NodeId,
    /// The cluster's id as in `meta.properties`.
    pub cluster_id: String,
    /// How long a broker may miss heartbeats before it is fenced (`broker.session.timeout.ms`).
    pub session_timeout_ms: u64,
    /// The interval between two heartbeats of a broker (`broker.heartbeat.interval.ms`).
    pub heartbeat_interval_ms: u64,
    /// The default partition count of a new topic (`num.partitions`).
    pub num_partitions: i32,
    /// The default replication factor of a new topic (`default.replication.factor`).
    pub default_replication_factor: i16,
    /// Whether topics may be deleted (`delete.topic.enable`).
    pub delete_topic_enable: bool,
    /// The interval between two NoOpRecords (`metadata.max.idle.interval.ms`). 0 disables them.
    pub idle_interval_ms: u64,
    /// How long a batch waits for more records (`controller.quorum.append.linger.ms`). It is 0
    /// unless the static config sets it.
    pub linger_ms: u64,
    /// The configs that `server.properties` and the command line set, as written there. Topic
    /// configs fall back to them (`log.retention.hours`, `min.insync.replicas`, ...), and
    /// DescribeConfigs shows them. Defaults are not included.
    pub static_configs: BTreeMap<String, String>,
    /// The lowest and highest level, both inclusive, of each feature that this release supports.
    pub supported_features: BTreeMap<String, (i16, i16)>,
    /// The value of `unstable.api.versions.enable`. As in the Java controller, only this config
    /// decides whether ApiVersions lists unreleased feature levels.
    pub unstable_apis: bool,
    /// The voters of a static quorum (`controller.quorum.voters`); empty for a dynamic one.
    pub static_voters: BTreeSet<NodeId>,
    /// The interval of periodic preferred elections (`leader.imbalance.check.interval.seconds`), or
    /// `None` if `auto.leader.rebalance.enable` is false.
    pub rebalance_interval_ms: Option<u64>,
    /// The `threshold.percent` and `max.wait.ms` of `leader.imbalance.election.wait.for.sync.*`, or
    /// `None` unless `leader.imbalance.election.algorithm` is `wait-for-sync`.
    pub wait_for_sync: Option<(u64, u64)>,
    /// The most leader changes in one round of periodic preferred elections
    /// (`leader.imbalance.election.max.per.run`).
    pub elections_per_run_max: Option<usize>,
    /// The interval of periodic unclean elections (`unclean.leader.election.interval.ms`), at least
    /// 1.
    pub unclean_election_interval_ms: u64,
    /// The number of windows of the mutation quota (`controller.quota.window.num`), at least 1.
    pub quota_window_count: u32,
    /// The length of a mutation quota window (`controller.quota.window.size.seconds`), at least 1.
    pub quota_window_seconds: u32,
    /// Whether the controller mutation quota applies. It is off if `client.quota.callback.class`
    /// names Strimzi's plugin, because that plugin ignores the stored quotas.
    pub has_mutation_quota: bool,
    /// The configs of delegation tokens (`delegation.token.*`).
    pub tokens: TokenSettings,
    /// The configs of the authorizer, or `None` if `authorizer.class.name` names none.
    pub authorizer: Option<AuthorizerRules>,
    /// The policies for new topics (`kraftd.create.topic.policy.*`) and for config changes
    /// (`kraftd.alter.config.policy.*`).
    pub policies: policies::Policies,
    /// Whether the static config turns `kraftd.audit.records` on, which no dynamic config can undo.
    pub has_audit_records: bool,
    /// Whether snapshots may drop unknown tagged fields (`kraftd.accept.unknown.fields`).
    pub accepts_unknown_fields: bool,
    /// How long the response to a forwarded admin request may be held back until the brokers have
    /// fetched its records (`kraftd.broker.propagation.wait.ms`). With 0, no response is held back.
    pub propagation_wait_ms: u64,
    /// How long an election after an unclean shutdown waits for the comparison of the replicas'
    /// logs, unless `kraftd.election.compare.ms` has a dynamic value.
    pub log_comparison_ms: u64,
    /// The maximum number of partition changes that are decided at once, before other events get a
    /// turn. No config sets it. The simulation lowers it, so that even a small cluster needs
    /// several steps.
    pub changes_per_step: usize,
}

const LINGER_CONFIG: &str = "controller.quorum.append.linger.ms";
const ELECTIONS_PER_RUN_CONFIG: &str = "leader.imbalance.election.max.per.run";

/// The default of [`Settings::log_comparison_ms`].
pub(super) const DEFAULT_LOG_COMPARISON_MS: u64 = 5_000;

/// The default of [`Settings::changes_per_step`]. A step with this many changes takes a few
/// milliseconds.
pub(super) const CHANGES_PER_STEP: usize = 2_000;

impl Settings {
    /// Reads the settings from static configs that have passed validation. The caller adds the
    /// cluster id and what the `config` module parses: node id, voters, authorizer and policies.
    #[must_use]
    pub fn read(static_configs: BTreeMap<String, String>) -> Self {
        let properties = Properties(&static_configs);

        let features = supported_features(properties.is_true("unstable.feature.versions.enable"));
        let features = features
            .into_iter()
            .map(|(name, min, max)| (name.to_owned(), (min, max)));
        let rebalance_seconds: u64 = properties.number("leader.imbalance.check.interval.seconds");
        let algorithm = properties.value("leader.imbalance.election.algorithm");
        let waits_for_sync = algorithm.is_some_and(|name| name.to_string() == "wait-for-sync");
        let token_secret = properties.value("delegation.token.secret.key");

        Self {
            node_id: NodeId(1),
            cluster_id: String::new(),
            session_timeout_ms: properties.number("broker.session.timeout.ms"),
            heartbeat_interval_ms: properties.number("broker.heartbeat.interval.ms"),
            num_partitions: properties.number("num.partitions"),
            default_replication_factor: properties.number("default.replication.factor"),
            delete_topic_enable: properties.is_true("delete.topic.enable"),
            idle_interval_ms: properties.number("metadata.max.idle.interval.ms"),
            linger_ms: static_configs
                .get(LINGER_CONFIG)
                .map_or(0, |_| properties.number(LINGER_CONFIG)),
            supported_features: features.collect(),
            unstable_apis: properties.is_true("unstable.api.versions.enable"),
            static_voters: BTreeSet::new(),
            rebalance_interval_ms: properties
                .is_true("auto.leader.rebalance.enable")
                .then(|| rebalance_seconds.saturating_mul(1000)),
            wait_for_sync: waits_for_sync.then(|| {
                let key = |suffix| format!("leader.imbalance.election.wait.for.sync.{suffix}");
                (
                    properties.number(&key("threshold.percent")),
                    properties.number(&key("max.wait.ms")),
                )
            }),
            elections_per_run_max: properties
                .value(ELECTIONS_PER_RUN_CONFIG)
                .map(|_| properties.number(ELECTIONS_PER_RUN_CONFIG)),
            unclean_election_interval_ms: properties.number("unclean.leader.election.interval.ms"),
            quota_window_count: properties.number("controller.quota.window.num"),
            quota_window_seconds: properties.number("controller.quota.window.size.seconds"),
            has_mutation_quota: properties.value(keys::STRIMZI_QUOTAS.0).is_none(),
            tokens: TokenSettings {
                secret: token_secret.and_then(|secret| TokenSecret::new(&secret.to_string())),
                max_lifetime_ms: properties.number("delegation.token.max.lifetime.ms"),
                expiry_time_ms: properties.number("delegation.token.expiry.time.ms"),
                check_interval_ms: properties.number("delegation.token.expiry.check.interval.ms"),
            },
            authorizer: None,
            policies: policies::Policies::default(),
            has_audit_records: properties.is_true(keys::AUDIT_RECORDS),
            accepts_unknown_fields: properties.is_true(keys::ACCEPT_UNKNOWN_FIELDS),
            propagation_wait_ms: properties.number("kraftd.broker.propagation.wait.ms"),
            log_comparison_ms: properties
                .value(keys::COMPARE_MS)
                .map_or(DEFAULT_LOG_COMPARISON_MS, |_| {
                    properties.number(keys::COMPARE_MS)
                }),
            changes_per_step: CHANGES_PER_STEP,
            static_configs,
        }
    }

    /// This controller's static `min.insync.replicas`. The brokers are assumed to have the same
    /// static value.
    #[must_use]
    pub fn min_isr(&self) -> Option<usize> {
        self.static_configs.get(MIN_ISR)?.trim().parse().ok()
    }
}

impl Default for Settings {
    /// The settings of node 1 in a cluster without an id, with Kafka's defaults and no features.
    fn default() -> Self {
        Self {
            supported_features: BTreeMap::new(),
            ..Self::read(BTreeMap::new())
        }
    }
}

/// Typed access to the static configs. A config that is not set has its default from `keys`.
struct Properties<'a>(&'a BTreeMap<String, String>);

impl Properties<'_> {
    fn value(&self, name: &str) -> Option<Value> {
        let key = keys::find(name).expect("callers name keys of the table");
        key.value_or_default(self.0.get(name).map(String::as_str))
    }

    fn is_true(&self, name: &str) -> bool {
        self.value(name) == Some(Value::Boolean(true))
    }

    /// The value of a numeric config, or 0 if it does not fit into `T`. That can happen because
    /// Kafka accepts a negative heartbeat interval.
    fn number<T: TryFrom<i64> + Default>(&self, name: &str) -> T {
        match self.value(name) {
            Some(Value::Number(number)) => T::try_from(number).unwrap_or_default(),
            _ => unreachable!("{name} has a numeric default"),
        }
    }
}

/// The configuration of the authorizer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthorizerRules {
    /// The principals in `super.users`, each as `Type:name`.
    pub super_users: BTreeSet<String>,
    /// Whether a resource without ACLs is open to everyone (`allow.everyone.if.no.acl.found`).
    pub allow_everyone_if_no_acl_found: bool,
}

/// The configs of delegation tokens (`delegation.token.*`).
#[derive(Clone, Debug)]
pub struct TokenSettings {
    /// The key for the tokens' HMACs (`delegation.token.secret.key`). Without it, tokens are
    /// disabled.
    pub secret: Option<TokenSecret>,
    /// The time after which a token cannot be renewed (`delegation.token.max.lifetime.ms`), at
    /// least 1.
    pub max_lifetime_ms: i64,
    /// How long a token is valid without a renewal (`delegation.token.expiry.time.ms`), at least 1.
    pub expiry_time_ms: i64,
    /// The interval between two removals of expired tokens
    /// (`delegation.token.expiry.check.interval.ms`), at least 1.
    pub check_interval_ms: u64,
}

/// The secret key for the HMACs of delegation tokens. Debug output hides it.
#[derive(Clone)]
pub struct TokenSecret(pub(super) String);

impl TokenSecret {
    /// Wraps the configured secret. Returns `None` for an empty text, which disables tokens.
    #[must_use]
    pub fn new(text: &str) -> Option<Self> {
        (!text.is_empty()).then(|| Self(text.to_owned()))
    }
}

impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// When the next NoOpRecord is due, or [`Instant::NEVER`] if NoOpRecords are disabled.
#[must_use]
pub fn noop_due(settings: &Settings, now: Instant) -> Instant {
    match settings.idle_interval_ms {
        0 => Instant::NEVER,
        interval_ms => now.plus_ms(interval_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_the_file_replace_the_defaults() {
        let default = Settings::default();
        assert_eq!(default.idle_interval_ms, 500);
        assert_eq!(default.rebalance_interval_ms, Some(300_000));
        assert!(default.tokens.secret.is_none());
        let file = [
            (LINGER_CONFIG, "25"),
            ("metadata.max.idle.interval.ms", "0 "),
            ("auto.leader.rebalance.enable", "FALSE"),
            ("broker.heartbeat.interval.ms", "-1"),
            ("delegation.token.secret.key", "secret "),
        ];
        let read = Settings::read(file.map(|(key, text)| (key.into(), text.into())).into());
        assert_eq!((read.idle_interval_ms, read.heartbeat_interval_ms), (0, 0));
        assert_eq!(read.rebalance_interval_ms, None);
        assert_eq!((default.linger_ms, read.linger_ms), (0, 25));
        assert_eq!(read.tokens.secret.unwrap().0, "secret");
    }
}
