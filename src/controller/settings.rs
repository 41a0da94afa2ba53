//! The part of the configuration that the rules read.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::policies;
use crate::types::NodeId;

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
    /// `unclean.leader.election.interval.ms`, at least 1.
    pub unclean_election_interval_ms: u64,
    /// `controller.quota.window.num`, at least 1.
    pub quota_windows: u32,
    /// `controller.quota.window.size.seconds`, at least 1.
    pub quota_window_seconds: u32,
    /// `delegation.token.*`.
    pub tokens: TokenSettings,
    /// The rules of `authorizer.class.name`; `None` without an authorizer.
    pub authorizer: Option<AuthorizerRules>,
    /// `kraftd.create.topic.policy.*` and `kraftd.alter.config.policy.*`.
    pub policies: policies::Policies,
}

impl Default for Settings {
    /// Node 1 of a cluster without an id, with Kafka's defaults and no features.
    fn default() -> Self {
        Self {
            node_id: NodeId(1),
            cluster_id: String::new(),
            session_timeout_ms: 9_000,
            heartbeat_interval_ms: 2_000,
            num_partitions: 1,
            default_replication_factor: 1,
            delete_topic_enable: true,
            idle_interval_ms: 500,
            static_configs: BTreeMap::new(),
            supported_features: BTreeMap::new(),
            unstable_apis: false,
            static_voters: BTreeSet::new(),
            rebalance_interval_ms: Some(300_000),
            unclean_election_interval_ms: 300_000,
            quota_windows: 11,
            quota_window_seconds: 1,
            tokens: TokenSettings::default(),
            authorizer: None,
            policies: policies::Policies::default(),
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

impl Default for TokenSettings {
    /// Kafka's defaults: no tokens.
    fn default() -> Self {
        Self {
            secret: None,
            max_lifetime_ms: 604_800_000,
            expiry_time_ms: 86_400_000,
            check_interval_ms: 3_600_000,
        }
    }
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
