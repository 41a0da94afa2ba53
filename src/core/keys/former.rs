//! The settings of topics and the dynamic settings of brokers that Kafka 3.9 allows and 4.0 does
//! not: removed keys, and keys with a wider range. Also the topic configs that 3.9 lacks.

use super::row::Kind::{Boolean, Int, Long, String};
use super::row::{Key, Rule, key};

#[rustfmt::skip]
pub(crate) const TOPIC_KEYS: &[Key] = &[
    key("segment.bytes", Int, "1073741824").min(14).falls_back_to(&["log.segment.bytes"]),
    key("message.format.version", String, "3.0-IV1").rule(Rule::FormatVersion),
    key("message.timestamp.difference.max.ms", Long, "9223372036854775807").min(0),
    key("message.downconversion.enable", Boolean, "true"),
];

#[rustfmt::skip]
pub(super) const BROKER_KEYS: &[Key] = &[
    key("log.segment.bytes", Int, "1073741824").min(14).cluster_wide(),
    key("log.message.timestamp.difference.max.ms", Long, "9223372036854775807")
        .min(0).cluster_wide(),
    key("log.message.downconversion.enable", Boolean, "true").cluster_wide(),
];

/// The topic configs of Kafka 4.4 that 3.9 does not know.
pub(crate) const TOPIC_KEYS_OF_KAFKA_4: [&str; 5] = [
    "errors.deadletterqueue.group.enable",
    "internal.segment.bytes",
    "max.decompressed.message.bytes",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
];

/// Each release with its last internal version.
const FORMAT_VERSIONS: &str = "0.8.0 0.8.1 0.8.2 0.9.0 0.10.0-IV1 0.10.1-IV2 0.10.2-IV0 0.11.0-IV2 \
    1.0-IV0 1.1-IV0 2.0-IV1 2.1-IV2 2.2-IV1 2.3-IV1 2.4-IV1 2.5-IV0 2.6-IV0 2.7-IV2 2.8-IV1 \
    3.0-IV1 3.1-IV0 3.2-IV0 3.3-IV3 3.4-IV0 3.5-IV2 3.6-IV2 3.7-IV4 3.8-IV0 3.9-IV0";

/// Whether `text` names one of [`FORMAT_VERSIONS`]. Kafka ignores the number of a patch, as in
/// `2.8.1`.
pub(super) fn is_format_version(text: &str) -> bool {
    let parts = if text.starts_with("0.") { 3 } else { 2 };
    let text = Vec::from_iter(text.split('.').take(parts)).join(".");
    FORMAT_VERSIONS.split(' ').any(|known| {
        let (release, last) = known.split_once("-IV").unwrap_or((known, ""));
        match text.split_once("-IV") {
            Some((own, step)) => own == release && step.len() == 1 && ("0"..=last).contains(&step),
            None => text == release,
        }
    })
}
