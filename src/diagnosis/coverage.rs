//! What a verdict is about, in a few words.

use super::facts::needs::{Gap, Need};
use super::facts::subject::Subject;

/// kraftd observes the quorum, the brokers and the replicas. It is no client of an application.
const NOT_COVERED: &str =
    "Not covered: clients' credentials, ACLs, quotas, consumer offsets and messages.";
/// Only the metadata log has the history.
const NOT_COVERED_WITHOUT_LOG: &str = "Not covered: clients' credentials, ACLs, quotas, consumer \
    offsets and messages; with broker access only, also recent changes.";

/// Each word with the facts behind it.
const AREAS: [(&str, &[Need]); 6] = [
    ("quorum", &[Need::Leader]),
    ("brokers", &[Need::Metadata]),
    ("replicas", &[Need::Metadata]),
    ("listeners", &[Need::Entrance]),
    ("disks", &[Need::Disks]),
    ("some configs", &[Need::Settings, Need::TopicSettings]),
];

pub(super) struct Coverage {
    pub(super) checked: Vec<&'static str>,
    pub(super) not_covered: &'static str,
}

impl Coverage {
    pub(super) fn of(subject: &Subject<'_>, gaps: &[Gap]) -> Self {
        let source = &subject.facts.source;
        let is_known =
            |need: &Need| source.has_metadata() && gaps.iter().all(|gap| gap.need != *need);
        let areas = AREAS.iter().filter(|(_, needs)| needs.iter().all(is_known));

        Self {
            checked: areas.map(|(word, _)| *word).collect(),
            not_covered: match source.broker_view() {
                Some(_) => NOT_COVERED_WITHOUT_LOG,
                None => NOT_COVERED,
            },
        }
    }
}
