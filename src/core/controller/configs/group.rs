//! Validation of group configurations (KIP-848, KIP-932, KIP-1071).

use std::collections::BTreeMap;

use super::unknown::unknown_key;
use crate::controller::invalid_config;
use crate::controller::levels::metadata_version;
use crate::controller::settings::Settings;
use crate::image::Image;
use crate::keys::{self as keys, GROUP_KEYS, Key, Value, split_list};
use crate::types::ApiError;

/// The group configs for which a broker config sets a minimum or a maximum, in the order in which
/// Kafka checks them.
const BOUNDED_CONFIGS: [&str; 15] = [
    "consumer.heartbeat.interval.ms",
    "consumer.session.timeout.ms",
    "consumer.assignment.interval.ms",
    "share.heartbeat.interval.ms",
    "share.session.timeout.ms",
    "share.record.lock.duration.ms",
    "share.delivery.count.limit",
    "share.partition.max.record.locks",
    "share.assignment.interval.ms",
    "streams.heartbeat.interval.ms",
    "streams.session.timeout.ms",
    "streams.num.standby.replicas",
    "streams.assignment.interval.ms",
    "streams.task.offset.interval.ms",
    "streams.num.warmup.replicas",
];

/// The level of `metadata.version` 4.4-IV2. From this level on, the error for an out-of-range group
/// config gives the limit as a number. Below it, the error names the broker config that sets the
/// limit, as in Kafka 4.3.
const BOUND_VALUES_IN_ERRORS_LEVEL: i16 = 33;

/// The short name of Kafka's only built-in Streams task assignor.
const STICKY_ASSIGNOR_NAME: &str = "sticky";
const STICKY_ASSIGNOR_CLASS: &str =
    "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor";

/// The broker config that gives a group config its default.
pub(super) fn broker_key_for_default(name: &str) -> Option<&'static Key> {
    keys::find(&keys::group_default(name))
}

/// The broker config that sets the minimum or the maximum of a group config, if there is one.
/// `min_or_max` is `"min"` or `"max"`.
fn broker_key_for_bound(name: &str, min_or_max: &str) -> Option<&'static Key> {
    keys::find(&keys::group_bound(name, min_or_max))
}

/// The value of a numeric broker config in this node's `server.properties`, or its default.
fn static_number(settings: &Settings, key: &Key) -> i64 {
    let text = settings.static_configs.get(key.name);
    match key.value_or_default(text.map(String::as_str)) {
        Some(Value::Number(number)) => number,
        _ => 0,
    }
}

/// Checks all configs of a group against their definitions, and against the minimums and maximums
/// in this node's `server.properties`.
pub(super) fn validate(
    image: &Image,
    settings: &Settings,
    configs: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let prints_bound_values = metadata_version(image).level() >= BOUND_VALUES_IN_ERRORS_LEVEL;
    check(settings, configs, prints_bound_values)
}

fn check(
    settings: &Settings,
    configs: &BTreeMap<String, String>,
    prints_bound_values: bool,
) -> Result<(), ApiError> {
    let is_known = |name: &str| GROUP_KEYS.iter().any(|key| key.name == name);
    if let Some(name) = unknown_key(configs, is_known) {
        return Err(invalid_config(format!("Unknown group config name: {name}")));
    }

    let tags = configs.get("streams.rack.aware.assignment.tags");
    let mut tags: Vec<String> = tags.map(|text| split_list(text)).unwrap_or_default();
    let tag_count = tags.len();
    tags.sort_unstable();
    tags.dedup();
    if tags.len() != tag_count {
        return Err(invalid_config(
            "streams.rack.aware.assignment.tags must not contain duplicate tag keys.",
        ));
    }

    let mut values = BTreeMap::new();
    for key in GROUP_KEYS {
        if let Some(text) = configs.get(key.name) {
            values.insert(key.name, key.read(text)?);
        }
    }
    for name in BOUNDED_CONFIGS {
        if let Some(Value::Number(number)) = values.get(name) {
            check_bounds(settings, name, *number, prints_bound_values)?;
        }
    }

    check_assignor(settings, &values)?;
    for group_type in ["consumer", "share", "streams"] {
        check_session_timeout(settings, &values, group_type)?;
    }

    match values.get("errors.deadletterqueue.topic.name") {
        Some(Value::Text(name)) if name.starts_with("__") => Err(invalid_config(
            "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'",
        )),
        _ => Ok(()),
    }
}

fn check_bounds(
    settings: &Settings,
    name: &str,
    value: i64,
    prints_bound_values: bool,
) -> Result<(), ApiError> {
    let read_bound = |min_or_max| {
        broker_key_for_bound(name, min_or_max).map(|key| (key.name, static_number(settings, key)))
    };
    let min_bound = read_bound("min");
    let max_bound = read_bound("max");
    let is_below = min_bound.is_some_and(|(_, min)| value < min);
    let is_above = max_bound.is_some_and(|(_, max)| value > max);

    if !is_below && !is_above {
        return Ok(());
    }
    if prints_bound_values && let (Some((_, min)), Some((_, max))) = (min_bound, max_bound) {
        return Err(invalid_config(format!(
            "{name} must be in the range {min} to {max} inclusive."
        )));
    }

    let (relation, violated_bound) = if is_below {
        ("greater", min_bound)
    } else {
        ("less", max_bound)
    };
    let (bound_config_name, limit) = violated_bound.unwrap_or_default();
    let limit_text = if prints_bound_values {
        limit.to_string()
    } else {
        bound_config_name.to_owned()
    };
    Err(invalid_config(format!(
        "{name} must be {relation} than or equal to {limit_text}"
    )))
}

/// Maps the class name of Kafka's sticky assignor to its short name. Other entries of
/// `group.streams.assignors` stay as they are.
fn assignor_name(entry: &str) -> &str {
    if entry == STICKY_ASSIGNOR_CLASS {
        STICKY_ASSIGNOR_NAME
    } else {
        entry
    }
}

/// Rejects a `streams.assignor.name` that cannot be one of the assignors in
/// `group.streams.assignors`.
fn check_assignor(settings: &Settings, values: &BTreeMap<&str, Value>) -> Result<(), ApiError> {
    let Some(Value::Text(name)) = values.get("streams.assignor.name") else {
        return Ok(());
    };
    let registered_assignors = settings.static_configs.get("group.streams.assignors");
    let registered_assignors =
        split_list(registered_assignors.map_or(STICKY_ASSIGNOR_NAME, String::as_str));
    let registered_assignors: Vec<&str> = registered_assignors
        .iter()
        .map(|entry| assignor_name(entry))
        .collect();

    // An entry other than `sticky` is a custom Java class, whose short name the controller cannot
    // know. If there is such an entry, accept any name.
    if registered_assignors
        .iter()
        .any(|entry| entry == name || *entry != STICKY_ASSIGNOR_NAME)
    {
        return Ok(());
    }
    Err(invalid_config(format!(
        "streams.assignor.name '{name}' is not a registered task assignor. Registered assignors \
         are: [{}].",
        registered_assignors.join(", ")
    )))
}

/// Checks that the session timeout of one group type is longer than its heartbeat interval.
fn check_session_timeout(
    settings: &Settings,
    values: &BTreeMap<&str, Value>,
    group_type: &str,
) -> Result<(), ApiError> {
    let session_timeout_key = format!("{group_type}.session.timeout.ms");
    let heartbeat_interval_key = format!("{group_type}.heartbeat.interval.ms");
    if !values.contains_key(session_timeout_key.as_str())
        && !values.contains_key(heartbeat_interval_key.as_str())
    {
        return Ok(());
    }

    let effective_ms = |name: &str| match values.get(name) {
        Some(Value::Number(number)) => *number,
        _ => broker_key_for_default(name).map_or(0, |key| static_number(settings, key)),
    };
    if effective_ms(&session_timeout_key) > effective_ms(&heartbeat_interval_key) {
        return Ok(());
    }
    Err(invalid_config(format!(
        "{session_timeout_key} must be greater than {heartbeat_interval_key}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::tests::settings;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        let pairs = pairs.iter();
        pairs
            .map(|(key, value)| ((*key).into(), (*value).into()))
            .collect()
    }

    fn error(file: &[(&str, &str)], configs: &[(&str, &str)]) -> Option<String> {
        let mut settings = settings();
        settings.static_configs = map(file);
        check(&settings, &map(configs), true).err()?.message
    }

    #[test]
    fn values_are_bounded_by_the_file_or_the_defaults() {
        let session = |value| [("consumer.session.timeout.ms", value)];
        assert_eq!(error(&[], &session("60000")), None);
        let wide = [("group.consumer.max.session.timeout.ms", "70000")];
        assert_eq!(error(&wide, &session("70000")), None);
        for (configs, part) in [
            (
                &session("60001"),
                "must be in the range 45000 to 60000 inclusive.",
            ),
            (
                &[("streams.num.standby.replicas", "3")],
                "less than or equal to 2",
            ),
            (
                &[("streams.task.offset.interval.ms", "1")],
                "greater than or equal to 15000",
            ),
            (
                &[("share.delivery.count.limit", "1")],
                "Value must be at least 2",
            ),
            (
                &[("streams.assignor.name", "x")],
                "Registered assignors are: [sticky].",
            ),
            (
                &[("streams.rack.aware.assignment.tags", "a,a")],
                "duplicate tag keys",
            ),
            (
                &[("errors.deadletterqueue.topic.name", "__x")],
                "must not start with '__'",
            ),
        ] {
            let message = error(&[], configs).unwrap_or_default();
            assert!(message.contains(part), "{configs:?}: {message}");
        }
        for name in BOUNDED_CONFIGS {
            assert!(
                broker_key_for_bound(name, "min")
                    .or_else(|| broker_key_for_bound(name, "max"))
                    .is_some(),
                "{name}"
            );
        }
    }

    #[test]
    fn session_must_be_longer_than_the_heartbeat_interval() {
        let file = [("group.share.min.session.timeout.ms", "1")];
        let expected = "share.session.timeout.ms must be greater than share.heartbeat.interval.ms";
        let message = error(&file, &[("share.session.timeout.ms", "5000")]);
        assert_eq!(message.as_deref(), Some(expected));
        assert_eq!(error(&file, &[("share.session.timeout.ms", "5001")]), None);
    }

    #[test]
    fn message_names_the_bound_below_the_level_of_4_4() {
        let key = "streams.session.timeout.ms";
        for (value, bound) in [
            (
                "1",
                "greater than or equal to group.streams.min.session.timeout.ms",
            ),
            (
                "100000",
                "less than or equal to group.streams.max.session.timeout.ms",
            ),
        ] {
            let message = check(&settings(), &map(&[(key, value)]), false);
            assert_eq!(
                message,
                Err(invalid_config(format!("{key} must be {bound}")))
            );
        }
    }

    #[test]
    fn any_assignor_name_accepted_beside_a_custom_class() {
        for (assignors, name, is_valid) in [
            ("sticky,com.example.Mine", "mine", true),
            (STICKY_ASSIGNOR_CLASS, "sticky", true),
            (STICKY_ASSIGNOR_CLASS, "mine", false),
        ] {
            let file = [("group.streams.assignors", assignors)];
            let found = error(&file, &[("streams.assignor.name", name)]);
            assert_eq!(found.is_none(), is_valid, "{assignors}: {name}");
        }
    }
}
