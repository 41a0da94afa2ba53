//! Finds the keys of a rule file that do not have the effect that their author expects.

use std::collections::BTreeSet;

use kraftd_config::yaml::Node;

/// The keys that kraftd reads: at the top, below `httpServer`, and in a rule.
const READ: [&str; 18] = [
    "attrNameSnakeCase",
    "authentication",
    "blacklistObjectNames",
    "excludeObjectNames",
    "help",
    "httpServer",
    "includeObjectNames",
    "labels",
    "lowercaseOutputLabelNames",
    "lowercaseOutputName",
    "name",
    "pattern",
    "rules",
    "ssl",
    "type",
    "value",
    "valueFactor",
    "whitelistObjectNames",
];

/// The options of the agent that change its series or send them elsewhere, and that kraftd lacks.
const UNSUPPORTED: [&str; 5] = [
    "excludeObjectNameAttributes",
    "includeObjectNameAttributes",
    "inferCounterTypeFromName",
    "metricCustomizers",
    "openTelemetry",
];

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum IgnoredKey {
    #[error("kraftd ignores the JMX exporter's option {0}")]
    Unsupported(&'static str),
    /// The file has this key with letters in another case, so the agent ignores it too.
    #[error("a key differs from {0} in its case, so kraftd ignores it, as the JMX exporter does")]
    WrongCase(&'static str),
}

impl IgnoredKey {
    pub(super) const fn fix(&self) -> &'static str {
        match self {
            Self::Unsupported(_) => "check the controller metrics of your alerts and dashboards",
            Self::WrongCase(_) => "remove it, or correct it if you want its effect",
        }
    }
}

/// The ignored keys of a rule file, each once.
pub(super) fn ignored(file: &Node) -> Vec<IgnoredKey> {
    let mut ignored = BTreeSet::new();
    for key in UNSUPPORTED {
        let value = file.get(key);
        let is_off = *value == Node::Null || (value.text().is_some() && !value.is_true());
        if !is_off {
            ignored.insert(IgnoredKey::Unsupported(key));
        }
    }

    let maps = [file, file.get("httpServer")].into_iter();
    let maps = maps.chain(file.get("rules").items());
    for (written, _) in maps.flat_map(Node::entries) {
        let is_meant = |key: &&str| *key != written && key.eq_ignore_ascii_case(written);
        ignored.extend(READ.into_iter().find(is_meant).map(IgnoredKey::WrongCase));
    }
    Vec::from_iter(ignored)
}
