//! The intended differences between the recording and its replay.

use serde_json::{Value, json};

use crate::recorded::compare::change_all;

/// Requests that are not sent again.
pub(super) const LEFT_OUT: [(&str, &str); 2] = [
    (
        "ControllerRegistration",
        "Java's controller registers itself, and so does kraftd",
    ),
    (
        "Fetch",
        "their number depends on time: only those that look for the leader are sent, and the \
         whole log is compared instead",
    ),
];

/// (API, releases, reason).
pub(super) const DIFFERENCES: &[(&str, &[&str], &str)] = &[(
    "UpdateFeatures",
    &["3.9.2", "4.0.2", "4.1.2", "4.2.1", "4.3.1"],
    "the error names the levels of 4.4.0; and since 4.0 one invalid level rejects all (KIP-1022)",
)];

/// Topic configurations that differ between releases. kraftd has those of 4.4.0.
const OF_SOME_RELEASES: [&str; 8] = [
    "errors.deadletterqueue.group.enable",
    "max.decompressed.message.bytes",
    "message.downconversion.enable",
    "message.format.version",
    "message.timestamp.after.max.ms",
    "message.timestamp.difference.max.ms",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
];

/// A part of an error message since 4.3.
const CORDONED: &str = " or some brokers have all their log directories cordoned";

/// Removes from a response what is not compared. With `is_newest` it is compared with the release
/// that kraftd follows, so differences between releases count.
pub(super) fn adjust(api: &str, response: &mut Value, is_newest: bool) {
    match api {
        // Supported APIs and features depend on the release.
        "ApiVersions" => {
            let features = &response["finalized_features"];
            *response = json!({"error": response["error_code"], "finalized_features": features});
        }
        "CreateTopics" if !is_newest => {
            change_all(response, "configs", &|configs| {
                if let Value::Array(configs) = configs {
                    configs.retain(|it| OF_SOME_RELEASES.iter().all(|name| it["name"] != *name));
                }
            });
            change_all(response, "error_message", &|message| {
                if let Value::String(text) = message {
                    *text = text.replace(CORDONED, "");
                }
            });
        }
        // The records are compared with the logs.
        "Fetch" => {
            for name in ["records", "port"] {
                change_all(response, name, &|value| *value = Value::Null);
            }
        }
        _ => {}
    }
}
