//! The metrics of Java's controller, named as the rules of JMX exporters name them.

use std::sync::atomic::Ordering::Relaxed;

use kraftd_core::image::Broker;
use kraftd_core::image::BrokerPhase;
use kraftd_core::node::{Counters, Status};
use kraftd_core::raft::RoleName;
use kraftd_core::types::Timestamp;
use kraftd_core::types::features::{KRAFT_VERSION, METADATA_VERSION};
use kraftd_core::types::format::age_ms;
use kraftd_shell::server::metrics::METRICS;

use super::text::Text;
use crate::observer::http::facts::Facts;
use crate::observer::metadata::observation::Observation;

const ROLE: &str = "The role in the quorum";

pub(super) fn write(out: &mut Text, facts: &Facts) {
    let status = &*facts.status;
    // Strimzi's spelling.
    out.prefix = "kafka_server_raftmetrics_";
    out.metric("current_state", ROLE)
        .by("current_state", [(&status.role, 1)]);
    raft(out, status);
    // The spelling of the JMX exporter's example, and of charts that follow it.
    out.prefix = "kafka_server_raft_metrics_";
    out.metric("current_state", ROLE)
        .by("state", [(&status.role, 1)]);
    // Koperator's probes take the first name with this beginning, or all whose second word is 1.
    let state = format!("current_state_{}", status.role.as_str().replace('-', "_"));
    out.metric(&state, "1; the name has the role in the quorum")
        .set(1);
    // The first label is that of the JMX exporter, the second that of Strimzi's reporter.
    out.metric("current_state_info", ROLE)
        .info(&[("state", &status.role), ("current_state", &status.role)]);
    raft(out, status);
    out.prefix = "kafka_controller_kafkacontroller_";
    brokers(out, facts);
    controller(out, facts);
    events(out, &status.counters);
    loader(out, facts);
    network(out);
}

fn idle_ratio(counters: &Counters) -> f64 {
    (1.0 - counters.busy_us.rate() / 1e6).max(0.0)
}

fn raft(out: &mut Text, status: &Status) {
    let counters = &status.counters;
    let is_own = matches!(status.role, RoleName::Leader | RoleName::Candidate);
    let vote = if is_own {
        Some(status.node_id)
    } else {
        status.vote.map(|it| it.id)
    };
    out.metric("current_leader", "The id of the leader, or -1")
        .set(status.leader.map_or(-1, |it| it.0));
    out.metric("current_vote", "The id that this node voted for, or -1")
        .set(vote.map_or(-1, |it| it.0));
    out.metric("current_epoch", "The epoch of the quorum")
        .set(status.epoch);
    out.metric("high_watermark", "The end of the committed log, or -1")
        .set(status.high_watermark.map_or(-1, |it| it.0));
    out.metric("log_end_offset", "The end of this node's log")
        .set(status.log_end);
    out.metric("log_end_epoch", "The epoch of the last record")
        .set(status.log_end_epoch);
    out.metric("number_of_voters", "Voters")
        .set(status.voters.len());
    out.metric("number_of_observers", "Observers, including brokers")
        .set(status.observers.len());
    out.metric("uncommitted_voter_change", "1 while the voters change")
        .set(u8::from(status.has_uncommitted_voter_change));
    out.metric("commit_latency_avg", "Mean ms from append to commit")
        .set(counters.commit_ms.average());
    out.metric("commit_latency_max", "Most ms from append to commit")
        .set(counters.commit_ms.max());
    out.metric("election_latency_avg", "Mean ms of an election")
        .set(counters.election_ms.average());
    out.metric("election_latency_max", "Most ms of an election")
        .set(counters.election_ms.max());
    out.metric("append_records_rate", "Records appended per second")
        .set(counters.appended_records.rate());
    out.metric("fetch_records_rate", "Records fetched per second")
        .set(counters.fetched_records.rate());
    out.metric("poll_idle_ratio_avg", "Idle share of the core thread")
        .set(idle_ratio(counters));
}

fn brokers(
    out: &mut Text,
    Facts {
        status,
        seen: Observation { metadata, .. },
        ..
    }: &Facts,
) {
    let brokers = metadata.image.brokers();
    // The numbers of KIP-1131.
    let state = |broker: &Broker| match BrokerPhase::of(Some(broker)) {
        BrokerPhase::Active => 30,
        BrokerPhase::ShuttingDown => 20,
        _ => 10,
    };
    let count = |wanted| brokers.values().filter(|it| state(it) == wanted).count();
    out.metric("activebrokercount", "Unfenced brokers")
        .set(brokers.len() - count(10));
    out.metric("fencedbrokercount", "Fenced brokers")
        .set(count(10));
    out.metric("controlledshutdownbrokercount", "Brokers shutting down")
        .set(count(20));
    let help = "10 fenced, 20 shutting down, 30 active";
    out.metric("brokerregistrationstate", help)
        .by("broker", brokers.iter().map(|(id, it)| (id, state(it))));
    let timeout = status.session_timeout_ms;
    let age = |id| {
        status
            .heartbeat_ages_ms
            .get(id)
            .map_or(timeout, |ms| timeout.min(*ms))
    };
    let known = brokers.keys().filter(|_| status.is_active);
    let help = "Age of the last heartbeat, at most the session timeout";
    out.metric("timesincelastheartbeatreceivedms", help)
        .by("broker", known.map(|id| (id, age(id))));
}

fn controller(
    out: &mut Text,
    Facts {
        status,
        seen: Observation { metadata, now, .. },
        ..
    }: &Facts,
) {
    let (image, applied, counters) = (&metadata.image, metadata.provenance, &status.counters);
    out.metric("activecontrollercount", "1 on the active controller")
        .set(u8::from(status.is_active));
    out.metric("globaltopiccount", "Topics")
        .set(image.topic_count());
    out.metric("globalpartitioncount", "Partitions")
        .set(image.partition_count());
    out.metric("offlinepartitionscount", "Partitions without a leader")
        .set(image.leaderless_count());
    out.metric(
        "preferredreplicaimbalancecount",
        "Partitions not led by their first replica",
    )
    .set(image.not_led_by_preferred_count());
    out.metric("metadataerrorcount", "Invalid or skipped records")
        .set(counters.metadata_errors);
    out.metric("lastappliedrecordoffset", "The last applied offset")
        .set(applied.offset);
    out.metric("lastcommittedrecordoffset", "The last committed offset")
        .set(applied.offset);
    out.metric("lastappliedrecordtimestamp", "Time of the last record")
        .set(applied.time.0);
    let has_lag = !status.is_active && applied.time.0 > 0;
    out.metric("lastappliedrecordlagms", "Age of the last record")
        .set(if has_lag {
            age_ms(applied.time, *now)
        } else {
            0
        });
    out.metric("timedoutbrokerheartbeatcount", "Expired heartbeats")
        .set(counters.timed_out_heartbeats);
    out.metric("eventqueueoperationsstartedcount", "Started requests")
        .set(counters.queue_ms.count);
    out.metric("eventqueueoperationstimedoutcount", "Expired requests")
        .set(counters.timed_out_requests);
    out.metric("newactivecontrollerscount", "Leaders since the start")
        .set(counters.new_leaders);
    out.metric("ignoredstaticvoters", "1 if the log overrides the file")
        .set(u8::from(status.ignores_static_voters));
}

fn events(out: &mut Text, counters: &Counters) {
    out.prefix = "kafka_controller_controllerstats_";
    // The count of a meter, as named by Strimzi's rules, Confluent's rules and Strimzi's reporter.
    for suffix in ["_total", "persec", "persec_total"] {
        let name = format!("uncleanleaderelections{suffix}");
        out.metric(&name, "Unclean elections")
            .set(counters.unclean_elections);
        let name = format!("electionfromeligibleleaderreplicas{suffix}");
        out.metric(&name, "Elections from the ELR")
            .set(counters.elr_elections);
    }
    out.prefix = "kafka_controller_controllereventmanager_";
    out.metric("avgidleratio", "Idle share of the core thread")
        .set(idle_ratio(counters));
    for (name, help, series, per_ms) in [
        (
            "eventqueuetimems",
            "Wait for the core thread",
            &counters.queue_ms,
            1.0,
        ),
        (
            "eventqueueprocessingtimems",
            "Steps of the core thread",
            &counters.busy_us,
            1e3,
        ),
    ] {
        out.typed(name, "summary", help)
            .by("quantile", [(1, series.max() as f64 / per_ms)]);
        out.sample("_sum", &[], series.sum as f64 / per_ms);
        out.sample("_count", &[], series.count);
    }
}

/// A feature as KIP-1180 names it: `metadata.version` is `metadataVersion`.
fn camel_case(feature: &str) -> String {
    let mut words = feature.split('.').map(str::chars);
    let mut name: String = words.next().into_iter().flatten().collect();
    for mut word in words {
        name.extend(word.next().map(|first| first.to_ascii_uppercase()));
        name.extend(word);
    }
    name
}

fn loader(
    out: &mut Text,
    Facts {
        status,
        seen: Observation { metadata, now, .. },
        ..
    }: &Facts,
) {
    let features = metadata.image.features();
    out.prefix = "kafka_server_metadataloader_";
    out.metric("currentmetadataversion", "The level of metadata.version")
        .set(features.level(METADATA_VERSION));
    out.metric("currentcontrollerid", "The id of the leader, or -1")
        .set(status.leader.map_or(-1, |it| it.0));
    out.metric("handleloadsnapshotcount", "Snapshots loaded")
        .set(status.counters.snapshots_loaded);
    let levels = features
        .iter()
        .chain([(KRAFT_VERSION, status.kraft_version.cast_signed())]);
    out.metric("finalizedlevel", "The level of each feature")
        .by(
            "featurename",
            levels.map(|(name, level)| (camel_case(name), level)),
        );
    out.prefix = "kafka_server_snapshotemitter_latestsnapshotgenerated";
    let start = Timestamp(status.at.0.saturating_sub_unsigned(status.uptime_ms));
    let (written, bytes) = status.snapshot_written.unwrap_or((start, 0));
    out.metric("agems", "Time since the last snapshot, or the start")
        .set(age_ms(written, *now));
    out.metric("bytes", "Size of the last snapshot since the start")
        .set(bytes);
}

fn network(out: &mut Text) {
    let (sent, received) = (&METRICS.peer_requests, &METRICS.peer_responses);
    let totals = [
        ("request", "Requests to other controllers", &sent.frames),
        (
            "outgoing_byte",
            "Bytes sent to other controllers",
            &sent.bytes,
        ),
        (
            "response",
            "Responses of other controllers",
            &received.frames,
        ),
        (
            "incoming_byte",
            "Bytes from other controllers",
            &received.bytes,
        ),
    ];
    for (name, help, total) in totals {
        let total = total.load(Relaxed);
        out.prefix = "kafka_server_raftchannelmetrics_";
        out.metric(&format!("{name}_total"), help).set(total);
        // The spelling of the dashboard for Strimzi's metrics reporter.
        out.prefix = "kafka_server_raft_channel_metrics_";
        out.metric(name, help).set(total);
    }
    out.prefix = "kafka_network_requestmetrics_";
    out.metric("requests_total", "Answered requests");
    for (request, api) in METRICS.apis() {
        for (version, count) in api.by_version {
            out.sample("", &[("request", &request), ("version", &version)], count);
        }
    }
}
