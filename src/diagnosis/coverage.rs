//! Which areas of a cluster a verdict covers, and which it does not.

use super::facts::needs::{Gap, Need};
use super::facts::source::Source;

/// The line that lists what kraftd never checks. kraftd observes the quorum, the brokers and the
/// replicas, but does not act as an application's client.
const NOT_COVERED_LINE: &str =
    "Not covered: clients' credentials, ACLs, quotas, consumer offsets and messages.";
/// Replaces [`NOT_COVERED_LINE`] if kraftd has broker access only. It also lists recent changes,
/// because only the metadata log shows those.
const NOT_COVERED_LINE_WITHOUT_LOG: &str = "Not covered: clients' credentials, ACLs, quotas, \
    consumer offsets and messages; with broker access only, also recent changes.";

/// The areas of a cluster that a verdict can list as checked, each with the facts that must be
/// known for that.
const AREAS: [(&str, &[Need]); 6] = [
    ("quorum", &[Need::Leader]),
    ("brokers", &[Need::Metadata]),
    ("replicas", &[Need::Metadata]),
    ("listeners", &[Need::Entrance]),
    ("disks", &[Need::Disks]),
    ("some configs", &[Need::Settings, Need::TopicSettings]),
];

/// The name under which the "Not checked" line lists a missing fact, such as "disks". Several kinds
/// of facts share a name, so that the line stays short.
///
/// A fact has the name of one of the [`AREAS`] only if that area needs it. So no name is ever
/// listed as both checked and not checked.
pub(super) const fn unchecked_area_name(need: Need) -> &'static str {
    match need {
        Need::Log => "metadata log",
        Need::Leader => "quorum",
        Need::Voters | Need::OwnViews | Need::Storage | Need::VoterSettings => "controllers",
        Need::LogEnds | Need::Delays | Need::Samples => "replication",
        Need::Settings | Need::Effective => "broker configs",
        Need::Entrance => "listeners",
        Need::Certificates => "certificates",
        _ => need.title(),
    }
}

/// The names of the areas for which no fact is missing.
pub(super) fn checked_areas(source: &Source, gaps: &[Gap]) -> Vec<&'static str> {
    let is_known = |need: &Need| source.has_metadata() && gaps.iter().all(|gap| gap.need != *need);
    let checked_areas = AREAS.iter().filter(|(_, needs)| needs.iter().all(is_known));
    checked_areas.map(|(name, _)| *name).collect()
}

/// The line that tells the user what the verdict does not cover.
pub(super) const fn not_covered_line(source: &Source) -> &'static str {
    match source.broker_view() {
        Some(_) => NOT_COVERED_LINE_WITHOUT_LOG,
        None => NOT_COVERED_LINE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_area_is_both_checked_and_not_checked() {
        for &missing in Need::ALL {
            let name = unchecked_area_name(missing);
            let mut checked = AREAS.iter().filter(|(_, needs)| !needs.contains(&missing));
            assert!(checked.all(|(area, _)| *area != name), "{missing:?}");
        }
    }
}
