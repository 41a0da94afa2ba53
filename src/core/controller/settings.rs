//! The part of the configuration that the rules read.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::configs::policies;
use crate::keys::{self as keys, Value};
use crate::types::features::supported_features;
use crate::types::{Instant, NodeId};

/// Settings that do not change while the process runs.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This controller.
    pub node_id: NodeId,
    /// The cluster's id as in `meta.properties`.
    pub cluster_id: String,
    /// `broker.session.timeout.ms`.
    pub session_timeout_ms: u64,
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: u64,
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`.
    pub default_replication_factor: i16,
    /// `delete.topic.enable`.
    pub delete_topic_enable: bool,
    /// `metadata.max.idle.interval.ms`; 0 writes no NoOpRecord.
    pub idle_interval_ms: u64,
    /// `controller.quorum.append.linger.ms`; 0 unless the file sets it.
    pub linger_ms: u64,
    /// The keys that the configuration file and the command line set, as written there. Topic
    /// configurations fall back to them (`log.retention.hours`, `min.insync.replicas`, ...), and
    /// DescribeConfigs shows them. Defaults are not included.
    pub static_configs: BTreeMap<String, String>,
    /// Features that this release supports: name -> (min, max), both inclusive.
    pub supported_features: BTreeMap<String, (i16, i16)>,
    /// `unstable.api.versions.enable`. As in Java, it alone decides whether ApiVersions lists
    /// feature levels that are not released.
    pub unstable_apis: bool,
    /// The voters of a static quorum (`controller.quorum.voters`); empty for a dynamic one.
    pub static_voters: BTreeSet<NodeId>,
    /// `leader.imbalance.check.interval.seconds` in ms; `None` when `auto.leader.rebalance.enable`
    /// is false.
    pub rebalance_interval_ms: Option<u64>,
    /// With `leader.imbalance.election.algorithm=wait-for-sync`: its percentage and its longest
    /// wait.
    pub wait_for_sync: Option<(u64, u64)>,
    /// `leader.imbalance.election.max.per.run`.
    pub elections_per_run: Option<usize>,
    /// `unclean.leader.election.interval.ms`, at least 1.
    pub unclean_election_interval_ms: u64,
    /// `controller.quota.window.num`, at least 1.
    pub quota_windows: u32,
    /// `controller.quota.window.size.seconds`, at least 1.
    pub quota_window_seconds: u32,
    /// False with Strimzi's `client.quota.callback.class`, which ignores the stored quotas.
    pub has_mutation_quota: bool,
    /// `delegation.token.*`.
    pub tokens: TokenSettings,
    /// The rules of `authorizer.class.name`; `None` without an authorizer.
    pub authorizer: Option<AuthorizerRules>,
    /// `kraftd.create.topic.policy.*` and `kraftd.alter.config.policy.*`.
    pub policies: policies::Policies,
    /// `kraftd.audit.records`.
    pub has_audit_records: bool,
    /// `kraftd.broker.propagation.wait.ms`; with 0, no response waits for the brokers.
    pub propagation_wait_ms: u64,
    /// The wait of a doubtful election, unless `kraftd.election.compare.ms` has a dynamic value.
    pub compare_ms: u64,
    /// Limit of partition changes in one step. No key sets it; the simulation lowers it, so that a
    /// small cluster needs several steps, too.
    pub slice: usize,
}

const LINGER: &str = "controller.quorum.append.linger.ms";
const PER_RUN: &str = "leader.imbalance.election.max.per.run";

/// See [`Settings::compare_ms`].
pub(super) const DEFAULT_COMPARE_MS: u64 = 5_000;

/// See [`Settings::slice`]: a few milliseconds.
pub(super) const SLICE: usize = 2_000;

impl Settings {
    /// Reads a valid configuration. The caller adds the cluster id and what `config` parses: node
    /// id, voters, authorizer and policies.
    #[must_use]
    pub fn read(static_configs: BTreeMap<String, String>) -> Self {
        let file = File(&static_configs);
        let features = supported_features(file.is_true("unstable.feature.versions.enable"));
        let features = features
            .into_iter()
            .map(|(name, min, max)| (name.to_owned(), (min, max)));
        let rebalance_seconds: u64 = file.number("leader.imbalance.check.interval.seconds");
        let algorithm = file.value("leader.imbalance.election.algorithm");
        let waits = algorithm.is_some_and(|it| it.to_string() == "wait-for-sync");
        let secret = file.value("delegation.token.secret.key");
        Self {
            node_id: NodeId(1),
            cluster_id: String::new(),
            session_timeout_ms: file.number("broker.session.timeout.ms"),
            heartbeat_interval_ms: file.number("broker.heartbeat.interval.ms"),
            num_partitions: file.number("num.partitions"),
            default_replication_factor: file.number("default.replication.factor"),
            delete_topic_enable: file.is_true("delete.topic.enable"),
            idle_interval_ms: file.number("metadata.max.idle.interval.ms"),
            linger_ms: static_configs
                .get(LINGER)
                .map_or(0, |_| file.number(LINGER)),
            supported_features: features.collect(),
            unstable_apis: file.is_true("unstable.api.versions.enable"),
            static_voters: BTreeSet::new(),
            rebalance_interval_ms: file
                .is_true("auto.leader.rebalance.enable")
                .then(|| rebalance_seconds.saturating_mul(1000)),
            wait_for_sync: waits.then(|| {
                let key = |end| format!("leader.imbalance.election.wait.for.sync.{end}");
                (
                    file.number(&key("threshold.percent")),
                    file.number(&key("max.wait.ms")),
                )
            }),
            elections_per_run: file.value(PER_RUN).map(|_| file.number(PER_RUN)),
            unclean_election_interval_ms: file.number("unclean.leader.election.interval.ms"),
            quota_windows: file.number("controller.quota.window.num"),
            quota_window_seconds: file.number("controller.quota.window.size.seconds"),
            has_mutation_quota: file.value(keys::STRIMZI_QUOTAS.0).is_none(),
            tokens: TokenSettings {
                secret: secret.and_then(|it| TokenSecret::new(&it.to_string())),
                max_lifetime_ms: file.number("delegation.token.max.lifetime.ms"),
                expiry_time_ms: file.number("delegation.token.expiry.time.ms"),
                check_interval_ms: file.number("delegation.token.expiry.check.interval.ms"),
            },
            authorizer: None,
            policies: policies::Policies::default(),
            has_audit_records: file.is_true("kraftd.audit.records"),
            propagation_wait_ms: file.number("kraftd.broker.propagation.wait.ms"),
            compare_ms: file
                .value(keys::COMPARE_MS)
                .map_or(DEFAULT_COMPARE_MS, |_| file.number(keys::COMPARE_MS)),
            slice: SLICE,
            static_configs,
        }
    }

    /// `min.insync.replicas` of this node's file, which stands for that of the brokers' files.
    #[must_use]
    pub fn min_isr(&self) -> Option<usize> {
        self.static_configs
            .get("min.insync.replicas")?
            .trim()
            .parse()
            .ok()
    }
}

impl Default for Settings {
    /// Node 1 of a cluster without an id, with Kafka's defaults and no features.
    fn default() -> Self {
        Self {
            supported_features: BTreeMap::new(),
            ..Self::read(BTreeMap::new())
        }
    }
}

/// The keys that a configuration sets, over the defaults of the table.
struct File<'a>(&'a BTreeMap<String, String>);

impl File<'_> {
    fn value(&self, name: &str) -> Option<Value> {
        let key = keys::find(name).expect("callers name keys of the table");
        key.value_or_default(self.0.get(name).map(String::as_str))
    }

    fn is_true(&self, name: &str) -> bool {
        self.value(name) == Some(Value::Boolean(true))
    }

    /// A number outside of `T` becomes 0: Java accepts a negative heartbeat interval.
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
    /// `super.users`, each as `Type:name`.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_everyone_if_no_acl_found: bool,
}

/// The keys `delegation.token.*`.
#[derive(Clone, Debug)]
pub struct TokenSettings {
    /// `delegation.token.secret.key`; without it, tokens are disabled.
    pub secret: Option<TokenSecret>,
    /// `delegation.token.max.lifetime.ms`, at least 1.
    pub max_lifetime_ms: i64,
    /// `delegation.token.expiry.time.ms`, at least 1.
    pub expiry_time_ms: i64,
    /// `delegation.token.expiry.check.interval.ms`, at least 1.
    pub check_interval_ms: u64,
}

/// The secret key of the HMACs. Debug output hides it.
#[derive(Clone)]
pub struct TokenSecret(pub(super) String);

impl TokenSecret {
    /// Returns `None` for an empty text, which disables tokens.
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

/// When the next NoOp record is due; never if they are disabled.
#[must_use]
pub fn noop_due(settings: &Settings, now: Instant) -> Instant {
    match settings.idle_interval_ms {
        0 => Instant::NEVER,
        interval => now.plus_ms(interval),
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
            (LINGER, "25"),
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
