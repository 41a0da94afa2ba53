//! The brokers that crash detection spares, because a topic allows unclean elections.

use std::collections::BTreeSet;

use kraftd_core::controller::Settings;
use kraftd_core::controller::safeguards::exempting_partitions;
use kraftd_core::image::Image;
use kraftd_core::types::format::{form, list};

/// So many ids fit into a controller's report.
const NAMED_MAX: usize = 100;

pub struct Exemption {
    brokers: BTreeSet<i32>,
    /// The first of the topics by name, so that all voters name the same one.
    topic: String,
}

impl Exemption {
    pub(super) const CHOICE: &str = "An earlier failover could lose messages in such a topic: see \
        docs/guide/protections.md#on-by-default";

    /// `None` if no broker is exempt. Reads the partitions of the topics with unclean elections.
    pub fn find(image: &Image, settings: &Settings) -> Option<Self> {
        let mut brokers = BTreeSet::new();
        let topic = exempting_partitions(image, settings)
            .inspect(|found| brokers.extend(found.state.replicas()))
            .map(|found| found.topic.name())
            .min()?
            .to_owned();
        Some(Self { brokers, topic })
    }

    pub(super) fn clause(&self) -> String {
        let count = self.brokers.len();
        format!(
            "after a crash of {} {}{}, leaders fail over only after the session timeout, as with \
             the Java controller, because a topic such as {} allows unclean elections",
            form(count, "broker", "brokers"),
            list(self.brokers.iter().take(NAMED_MAX)),
            if count > NAMED_MAX { " and more" } else { "" },
            self.topic
        )
    }
}
