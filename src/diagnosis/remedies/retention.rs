//! Which changes of a topic's or a broker's config can erase messages.

/// The topic configs for which a higher value keeps more messages. Each comes with the value at
/// which it erases nothing. `local.retention.ms` and `local.retention.bytes` are not listed,
/// because a broker applies them only to segments that it has copied to remote storage.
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

/// Parses the value of a retention config into a number that is higher if more messages are kept:
/// -1 (unlimited) becomes `i64::MAX`. `None` if the value is invalid or refers to another config.
pub(crate) fn parse_limit(text: &str) -> Option<i64> {
    match text.trim().parse::<i64>().ok()? {
        UNLIMITED => Some(i64::MAX),
        // -2 stands for the value of another config.
        number => (number >= 0).then_some(number),
    }
}

/// The value at which the retention config `key` erases nothing. `None` if `key` is not one of the
/// [`RETENTION_LIMITS`].
pub(crate) fn unlimited_value(key: &str) -> Option<i64> {
    let entry = RETENTION_LIMITS
        .iter()
        .find(|(name, _)| *name == topic_key(key));
    entry.map(|(_, value)| *value)
}

/// Whether changing the config `key` from `old_value` to `new_value` can erase messages. `None`
/// stands for a value that kraftd has not read, such as a default in the brokers'
/// `server.properties`.
pub fn may_erase(key: &str, old_value: Option<&str>, new_value: Option<&str>) -> bool {
    if unlimited_value(key).is_some() {
        let old_limit = old_value.and_then(parse_limit).unwrap_or(i64::MAX);
        return new_value
            .and_then(parse_limit)
            .is_none_or(|new_limit| new_limit < old_limit);
    }

    let is_true = |text: &str| text.trim().eq_ignore_ascii_case("true");
    match topic_key(key) {
        CLEANUP_POLICY => ["delete", "compact"].into_iter().any(|policy| {
            let has_policy = |list: &str| list.split(',').any(|entry| entry.trim() == policy);
            new_value.is_none_or(has_policy) && !old_value.is_some_and(has_policy)
        }),
        "remote.storage.enable" => old_value.is_some_and(is_true),
        "remote.log.delete.on.disable" => new_value.is_some_and(is_true),
        _ => false,
    }
}

/// Whether `key` is `cleanup.policy`, or the broker config that is its default.
pub fn is_cleanup_policy(key: &str) -> bool {
    topic_key(key) == CLEANUP_POLICY
}
