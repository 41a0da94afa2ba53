//! The brokers to which crash detection does not apply, because they have a replica of a topic that
//! allows unclean elections.

use std::collections::BTreeSet;

use kraftd_core::controller::Settings;
use kraftd_core::controller::safeguards::exempting_partitions;
use kraftd_core::image::Image;
use kraftd_core::types::format::{form, list};

/// The maximum number of broker ids in the text about the exemption, so that the text fits into a
/// controller's report.
const LISTED_BROKERS_MAX: usize = 100;

/// The brokers that are exempt from crash detection, and a topic that causes it.
pub struct CrashDetectionExemption {
    brokers: BTreeSet<i32>,
    /// A topic that causes the exemption. It is the first in alphabetical order, so that all voters
    /// name the same topic.
    topic: String,
}

impl CrashDetectionExemption {
    pub(super) const RATIONALE: &str = "An earlier failover could lose messages in such a topic: \
        see docs/guide/protections.md#on-by-default";

    /// Returns `None` if no broker is exempt. This reads all partitions of the topics that allow
    /// unclean elections.
    pub fn find(image: &Image, settings: &Settings) -> Option<Self> {
        let mut brokers = BTreeSet::new();
        let mut first_topic: Option<&str> = None;
        for partition in exempting_partitions(image, settings) {
            brokers.extend(partition.state.replicas());
            let name = partition.topic.name();
            if first_topic.is_none_or(|first| name < first) {
                first_topic = Some(name);
            }
        }

        let topic = first_topic?.to_owned();
        Some(Self { brokers, topic })
    }

    /// Text for the user that says which brokers are exempt, and why.
    pub(super) fn description(&self) -> String {
        let broker_count = self.brokers.len();
        format!(
            "after a crash of {} {}{}, leaders fail over only after the session timeout, as with \
             the Java controller, because a topic such as {} allows unclean elections",
            form(broker_count, "broker", "brokers"),
            list(self.brokers.iter().take(LISTED_BROKERS_MAX)),
            if broker_count > LISTED_BROKERS_MAX {
                " and more"
            } else {
                ""
            },
            self.topic
        )
    }
}
