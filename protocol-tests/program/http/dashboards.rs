//! Public dashboards and alerts keep working after the switch.

use super::start;

/// Prefixes with their names: all of the controller and of raft that the dashboards and alerts of
/// confluentinc/jmx-monitoring-stacks (November 2025) and of Strimzi (August 2026) query.
const QUERIED: [(&str, &str); 7] = [
    (
        "kafka_controller_controllereventmanager_",
        "eventqueueprocessingtimems eventqueuetimems",
    ),
    (
        "kafka_controller_controllerstats_uncleanleaderelections",
        "_total persec persec_total",
    ),
    (
        "kafka_controller_kafkacontroller_",
        "activebrokercount activecontrollercount fencedbrokercount globalpartitioncount \
         globaltopiccount lastappliedrecordlagms metadataerrorcount offlinepartitionscount \
         preferredreplicaimbalancecount",
    ),
    (
        "kafka_server_raft_metrics_",
        "append_records_rate commit_latency_avg commit_latency_max current_epoch current_leader \
         current_state_info current_vote election_latency_max fetch_records_rate high_watermark \
         log_end_offset",
    ),
    (
        "kafka_server_raftmetrics_",
        "append_records_rate commit_latency_avg current_epoch current_leader current_state \
         current_vote fetch_records_rate high_watermark log_end_offset",
    ),
    (
        "kafka_server_raft_channel_metrics_",
        "incoming_byte outgoing_byte request response",
    ),
    (
        "kafka_server_raftchannelmetrics_",
        "incoming_byte_total outgoing_byte_total request_total response_total",
    ),
];

#[test]
fn each_name_of_public_dashboards_has_a_sample() {
    let (_kraftd, client) = start("");
    let text = client.get("/metrics").body;
    let served = Vec::from_iter(text.lines().filter_map(|it| it.split([' ', '{']).next()));
    for (prefix, names) in QUERIED {
        for name in names.split(' ').map(|it| format!("{prefix}{it}")) {
            assert!(served.contains(&&*name), "{name}");
        }
    }
}
