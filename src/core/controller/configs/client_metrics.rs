//! Client metrics subscriptions (KIP-714).

use std::collections::BTreeMap;

use super::java_regex;
use super::unknown::unknown_key;
use crate::controller::{invalid_config, invalid_request};
use crate::keys::{CLIENT_METRICS_KEYS, Value, trim};
use crate::types::ApiError;

/// The minimum and the maximum of `interval.ms`, both inclusive.
const INTERVAL_MS_RANGE: (i64, i64) = (100, 3_600_000);

/// The client attributes that an entry of the `match` config can select by.
const MATCHABLE_CLIENT_ATTRIBUTES: &[&str] = &[
    "client_id",
    "client_instance_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// Checks the name and all configs of a subscription, in the order of the Java controller.
pub(super) fn validate(name: &str, configs: &BTreeMap<String, String>) -> Result<(), ApiError> {
    if name.is_empty() {
        return Err(invalid_request("Subscription name can't be empty"));
    }
    let is_known = |name: &str| CLIENT_METRICS_KEYS.iter().any(|key| key.name == name);
    if let Some(key) = unknown_key(configs, is_known) {
        return Err(invalid_request(format!(
            "Unknown client metrics configuration: {key}"
        )));
    }

    let mut interval_ms = None;
    let mut patterns = Vec::new();
    for key in CLIENT_METRICS_KEYS {
        let Some(text) = configs.get(key.name) else {
            continue;
        };
        match key.read(text)? {
            Value::Number(number) => interval_ms = Some(number),
            Value::List(entries) if key.name == "match" => patterns = entries,
            _ => {}
        }
    }

    let (min_ms, max_ms) = INTERVAL_MS_RANGE;
    if let Some(interval_ms) = interval_ms.filter(|ms| !(min_ms..=max_ms).contains(ms)) {
        return Err(invalid_request(format!(
            "Invalid value {interval_ms} for interval.ms, interval must be between {min_ms} \
             and {max_ms} (1 hour)"
        )));
    }

    match patterns
        .iter()
        .find(|pattern| !is_valid_match_entry(pattern))
    {
        Some(invalid_pattern) => Err(invalid_config(format!(
            "Illegal client matching pattern: {invalid_pattern}"
        ))),
        None => Ok(()),
    }
}

/// Whether the text has the form `attribute=regular expression`, with a known attribute.
fn is_valid_match_entry(text: &str) -> bool {
    // Java's `split` drops empty parts at the end.
    let mut parts = text.trim_end_matches('=').split('=');
    let (Some(attribute), Some(pattern), None) = (parts.next(), parts.next(), parts.next()) else {
        return false;
    };
    MATCHABLE_CLIENT_ATTRIBUTES.contains(&trim(attribute)) && java_regex::is_valid(trim(pattern))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ErrorCode;

    #[test]
    fn pattern_has_a_known_attribute_and_a_regular_expression() {
        for valid in [
            "client_id=.*",
            " client_software_name = a|b ",
            "client_id=(?!x).*",
            "client_id=(a)\\1",
            "client_id=\\p{Lu}+",
        ] {
            assert!(is_valid_match_entry(valid), "{valid}");
        }
        for malformed in [
            "",
            "client_id",
            "client_id=",
            "x=1",
            "client_id=[",
            "client_id=a=b",
        ] {
            assert!(!is_valid_match_entry(malformed), "{malformed}");
        }
    }

    /// To compile them would take minutes.
    #[test]
    fn heavy_patterns_are_parsed_and_not_compiled() {
        let nested = format!("{}a{}", "(".repeat(9_000), ")".repeat(9_000));
        let heavy = r"(?i)(\w{20}\W{20})".repeat(100);
        assert!(is_valid_match_entry(&format!("client_id={nested}")));
        for number in 0..3_000 {
            assert!(is_valid_match_entry(&format!("client_id={heavy}{number}")));
        }
        assert!(!is_valid_match_entry(&format!("client_id={heavy}[")));
    }

    #[test]
    fn error_code_depends_on_the_rule() {
        let configs = |key: &str, value: &str| BTreeMap::from([(key.to_owned(), value.to_owned())]);
        let code = |name: &str, configs| validate(name, &configs).map_err(|error| error.code);
        assert_eq!(code("s", configs("interval.ms", "100")), Ok(()));
        assert_eq!(
            code("", configs("interval.ms", "100")),
            Err(ErrorCode::InvalidRequest)
        );
        assert_eq!(
            code("s", configs("interval.ms", "99")),
            Err(ErrorCode::InvalidRequest)
        );
        assert_eq!(
            code("s", configs("interval.ms", "x")),
            Err(ErrorCode::InvalidConfig)
        );
        assert_eq!(
            code("s", configs("metrics", "a,,b")),
            Err(ErrorCode::InvalidConfig)
        );
        assert_eq!(code("s", configs("metrics", "a,a")), Ok(()));
        assert_eq!(
            code("s", configs("nosuch", "")),
            Err(ErrorCode::InvalidRequest)
        );
    }
}
