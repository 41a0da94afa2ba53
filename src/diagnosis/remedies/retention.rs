//! Which changes of a topic's or a broker's config can erase messages.

/// The topic configs that keep more messages with a higher value, each with the value at which it
/// erases nothing. `local.retention.ms` and `local.retention.bytes` are not among them: a broker
/// applies those only to segments that it has copied to remote storage.
const RETENTION_LIMITS: [(&str, i64); 5] = [
    ("retention.ms", UNLIMITED),
    ("retention.bytes", UNLIMITED),
    ("delete.retention.ms", i64::MAX),
    ("min.compaction.lag.ms", i64::MAX),
    ("max.compaction.lag.ms", i64::MAX),
];
pub const UNLIMITED: i64 = -1;

const CLEANUP_POLICY: &str = "cleanup.policy";

/// The name of the topic config for which a broker config is the default, such as `retention.ms`
/// for `log.retention.ms`. This is correct only for the configs that this module deals with.
pub(super) fn topic_key(key: &str) -> &str {
    let key = key.strip_prefix("log.").unwrap_or(key);
    key.strip_prefix("cleaner.").unwrap_or(key)
}

/// Parses a retention limit, so that a higher number keeps more messages. `None` if it is invalid
/// or depends on another config.
pub(crate) fn parse_limit(text: &str) -> Option<i64> {
    match text.trim().parse::<i64>().ok()? {
        UNLIMITED => Some(i64::MAX),
        // -2 stands for the value of another config.
        number => (number >= 0).then_some(number),
    }
}

/// The value with which a limit erases nothing; `None` for a config that is no such limit.
pub(crate) fn unlimited_value(key: &str) -> Option<i64> {
    let entry = RETENTION_LIMITS
        .iter()
        .find(|(name, _)| *name == topic_key(key));
    entry.map(|(_, value)| *value)
}

/// Whether a change from `before` to `after` can erase messages. `None` is a value that kraftd has
/// not read, such as a default in the brokers' `server.properties`.
pub fn may_erase(key: &str, before: Option<&str>, after: Option<&str>) -> bool {
    if unlimited_value(key).is_some() {
        let kept_before = before.and_then(parse_limit).unwrap_or(i64::MAX);
        return after
            .and_then(parse_limit)
            .is_none_or(|kept| kept < kept_before);
    }

    let is_true = |text: &str| text.trim().eq_ignore_ascii_case("true");
    match topic_key(key) {
        CLEANUP_POLICY => ["delete", "compact"].into_iter().any(|policy| {
            let has_policy = |list: &str| list.split(',').any(|entry| entry.trim() == policy);
            after.is_none_or(has_policy) && !before.is_some_and(has_policy)
        }),
        "remote.storage.enable" => before.is_some_and(is_true),
        "remote.log.delete.on.disable" => after.is_some_and(is_true),
        _ => false,
    }
}

/// Whether a change of this config gives a topic another cleanup policy.
pub fn is_cleanup_policy(key: &str) -> bool {
    topic_key(key) == CLEANUP_POLICY
}
