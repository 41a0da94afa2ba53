//! What a verdict is about, in a few words.

use super::facts::needs::{Gap, Need};
use super::facts::subject::Subject;

/// kraftd observes the quorum, the brokers and the replicas. It is no client of an application.
pub const BORDER: &str =
    "Not covered: applications' logins, ACLs, quotas, consumer offsets and messages.";

/// Each word with the facts behind it.
const AREAS: [(&str, &[Need]); 6] = [
    ("quorum", &[Need::Leader]),
    ("brokers", &[Need::Metadata]),
    ("replicas", &[Need::Metadata]),
    ("listeners", &[Need::Entrance]),
    ("disks", &[Need::Disks]),
    ("some settings", &[Need::Settings, Need::TopicSettings]),
];

pub(super) struct Coverage {
    pub(super) checked: Vec<&'static str>,
    /// First the facts that a further right would bring, then those of the areas.
    pub(super) missing: Vec<Need>,
}

impl Coverage {
    pub(super) fn of(subject: &Subject<'_>, gaps: &[Gap]) -> Self {
        let is_known = |need: &Need| gaps.iter().all(|gap| gap.need != *need);
        let areas = AREAS.iter().filter(|(_, needs)| needs.iter().all(is_known));
        let mut missing = Vec::from_iter(Need::ALL.iter().copied().filter(|need| !is_known(need)));
        missing.sort_by_key(|need| {
            let mut own = gaps.iter().filter(|gap| gap.need == *need);
            let is_of_area = AREAS.iter().any(|(_, needs)| needs.contains(need));
            (!own.any(|gap| gap.reason.is_refusal()), !is_of_area)
        });
        Self {
            checked: match subject.facts.source.has_metadata() {
                true => areas.map(|(word, _)| *word).collect(),
                false => Vec::new(),
            },
            missing,
        }
    }
}
