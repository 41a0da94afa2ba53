//! A metric without its facts is absent. A 0 would silence the alert on that metric.

use std::fmt::Display;

use crate::http::facts::Facts;

/// The ends of the names that count brokers and partitions.
const COUNTS: [&str; 9] = [
    "kraftd_partitions",
    "_activebrokercount",
    "_fencedbrokercount",
    "_controlledshutdownbrokercount",
    "_brokerregistrationstate",
    "_globaltopiccount",
    "_globalpartitioncount",
    "_offlinepartitionscount",
    "_preferredreplicaimbalancecount",
];

#[derive(Default)]
pub(super) struct Unknown {
    /// The metadata lacks changes.
    counts: bool,
}

impl Unknown {
    pub(super) fn of(facts: &Facts) -> Self {
        Self {
            counts: facts.status.lacks_content(),
        }
    }

    pub(super) fn hides(&self, name: &str, _value: &impl Display) -> bool {
        self.counts && COUNTS.iter().any(|end| name.ends_with(end))
    }
}
