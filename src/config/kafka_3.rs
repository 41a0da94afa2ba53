//! Values that the Java controller of Kafka 3.9 accepts and that of 4.4 refuses. A file that runs
//! today has to run under kraftd, so they are read as in 3.9.

use kraftd_core::keys::split_list;

use super::finding::{Finding, FindingKind, Severity};
use super::pairs::Pairs;

/// Lists in which Kafka 3.9 allows empty entries, as after a trailing comma (KIP-1161).
const LENIENT_LISTS: [&str; 9] = [
    "advertised.listeners",
    "controller.listener.names",
    "early.start.listeners",
    "kafka.metrics.reporters",
    "listeners",
    "log.dir",
    "log.dirs",
    "metric.reporters",
    "sasl.enabled.mechanisms",
];

/// Removes the empty entries and empty lists that Kafka 3.9 ignores. Returns a note for each.
pub(crate) fn drop_empty_values(pairs: &mut Pairs) -> Vec<Finding> {
    let has_log_dirs = pairs.contains_key("log.dirs");
    let mut notes = Vec::new();

    for key in LENIENT_LISTS {
        let Some(entry) = pairs.get_mut(key) else {
            continue;
        };
        let mut entries = split_list(&entry.text);
        let written_count = entries.len();
        entries.retain(|text| !text.is_empty());

        let written = entry.written.clone();
        let may_be_empty = key == "advertised.listeners" || (key == "log.dir" && has_log_dirs);
        let rule = if entries.is_empty() && may_be_empty {
            pairs.remove(key);
            "is empty, which counts as not set, as in Kafka 3.9"
        } else if !entries.is_empty() && entries.len() < written_count {
            entry.text = entries.join(",");
            "has an empty entry, which is ignored, as in Kafka 3.9"
        } else {
            continue;
        };

        let fix = "correct it before you run Kafka 4 with this file";
        let note = FindingKind::Value.finding(Severity::Note, key, rule, fix);
        notes.push(note.showing(Some(&written)));
    }
    notes
}
