//! Selects events by topic, broker and kind.

use kraftd_core::controller::configs::own::KRAFTD_CONFIG_PREFIX;
use kraftd_diagnosis::{THROTTLE_RATE_KEYS, THROTTLED_REPLICAS_KEYS};

use super::change::Change;

/// The kinds of events that can be selected.
pub const KINDS: [&str; 13] = [
    "topic",
    "partition",
    "config",
    "acl",
    "quota",
    "scram",
    "token",
    "broker",
    "controller",
    "feature",
    "leader",
    "voters",
    "producerIds",
];

/// The conditions that an event must meet. The default selects all.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    pub topic: Option<String>,
    pub broker: Option<i32>,
    /// The kinds of events to select. An empty list selects all kinds.
    pub kinds: Vec<String>,
}

impl Filter {
    pub const ALL: Self = Self {
        topic: None,
        broker: None,
        kinds: Vec::new(),
    };

    /// Whether the filter selects this change. It selects missing and unreadable records, which may
    /// have been about anything.
    pub fn accepts(&self, change: &Change) -> bool {
        let has_topic = (self.topic.as_ref()).is_none_or(|name| change.is_about_topic(name));
        let has_broker = self.broker.is_none_or(|id| change.is_about_broker(id));
        let has_kind = self.kinds.is_empty() || self.kinds.iter().any(|kind| kind == change.kind());
        change.is_unknown() || (has_topic && has_broker && has_kind)
    }
}

/// Whether changes of this config cannot affect clients. Brokers ignore kraftd's configs, and each
/// reassignment sets and removes many replication throttles.
pub(in crate::inspection) fn is_bookkeeping(key: &str) -> bool {
    key.starts_with(KRAFTD_CONFIG_PREFIX)
        || THROTTLED_REPLICAS_KEYS.contains(&key)
        || THROTTLE_RATE_KEYS.contains(&key)
}
