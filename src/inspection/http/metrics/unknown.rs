//! Leaves out the metrics whose value this node does not know. Reporting 0 would silence the alerts
//! on them.

use std::fmt::Display;

use crate::inspection::http::facts::Facts;

/// Parts of the names of the metrics that count brokers and partitions.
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

/// Parts of the names of the metrics that need the metadata log.
const OF_LOG: [&str; 14] = [
    "kraftd_log_",
    "kafka_log_",
    "kraftd_new_producers",
    "_newactivecontrollerscount",
    "_election_latency_",
    "_uncommitted_voter_change",
    "kraftd_sick_brokers",
    "kraftd_demoted_brokers",
    "_log_end_",
    "_lastapplied",
    "_lastcommitted",
    "_controlledshutdownbrokercount",
    "_controllerstats_",
    "_snapshotemitter_",
];
/// Parts of the names of the metrics that need a report of the leader.
const OF_REPORT: [&str; 5] = [
    "kraftd_commits_stalled",
    "_number_unknown_",
    "_current_epoch",
    "_high_watermark",
    "_number_of_",
];
const OF_LEADER: [&str; 2] = ["_current_leader", "_currentcontrollerid"];

/// The metrics that a scrape leaves out, each as a part of its name.
#[derive(Default)]
pub(super) struct Unknown {
    absent: Vec<&'static str>,
    /// These metrics are lower bounds, so only a value above 0 says something.
    bounds: Vec<&'static str>,
}

impl Unknown {
    pub(super) fn of(facts: &Facts) -> Self {
        let mut unknown = Self::default();
        if facts.status.lacks_content() {
            unknown.absent.extend(COUNTS);
        }

        let Some(view) = facts.seen.cluster.source.broker_view() else {
            return unknown;
        };
        unknown.absent.extend(OF_LOG);
        if view.is_unanswered {
            unknown.absent.push("_activebrokercount");
        }
        unknown.bounds.push("_currentmetadataversion");
        if view.quorum_response.is_none() {
            unknown.absent.extend(OF_REPORT);
            if !view.is_isolated() {
                unknown.absent.extend(OF_LEADER);
            }
        }

        if view.limitation(&facts.seen.metadata.image).is_some() {
            unknown.bounds.extend(COUNTS);
        } else if view.unreadable_config_topic_count > 0 {
            unknown.bounds.push("kraftd_partitions");
        }
        unknown
    }

    pub(super) fn hides(&self, name: &str, value: &impl Display) -> bool {
        let is_in = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
        is_in(&self.absent) || (is_in(&self.bounds) && value.to_string() == "0")
    }
}
