//! The metrics of the Java controller that kraftd has, each with the name of its MBean.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use kraftd_core::image::{Broker, BrokerPhase};
use kraftd_core::node::{Counters, Status};
use kraftd_core::raft::RoleName;
use kraftd_core::types::features::{KRAFT_VERSION, METADATA_VERSION};
use kraftd_core::types::format::age_ms;
use kraftd_core::types::ids::base64url;
use kraftd_core::types::statistics::{Rates, Series};
use kraftd_core::types::{ReplicaKey, Timestamp, Uuid};
use kraftd_network::client::peer::{PEER_REQUESTS, PEER_RESPONSES};
use kraftd_network::server::metrics::ApiMetrics;

use super::mbean::{Metric, ObjectName, Reading, Value};
use crate::inspection::http::facts::Facts;

const RAFT: &str = "kafka.server:type=raft-metrics";
const RAFT_CHANNEL: &str = "kafka.server:type=raft-channel-metrics";
const CONTROLLER: &str = "kafka.controller:type=KafkaController";
const STATS: &str = "kafka.controller:type=ControllerStats";
const EVENTS: &str = "kafka.controller:type=ControllerEventManager";
const LOADER: &str = "kafka.server:type=MetadataLoader";
const SNAPSHOTS: &str = "kafka.server:type=SnapshotEmitter";
const LOG: &str = "kafka.log:type=Log";
const REQUESTS: &str = "kafka.network:type=RequestMetrics";

const IDLE: &str = "Idle share of the core thread";
const LEADER: &str = "Quorum leader's id, or -1";

/// The registration states of KIP-1131.
const FENCED: u8 = 10;
const SHUTTING_DOWN: u8 = 20;
const ACTIVE: u8 = 30;

/// The name of an attribute or of an MBean, its help, and its value.
type Row = (&'static str, &'static str, f64);

/// The metrics with their present values. Those that differ only in a label are adjacent.
pub(super) fn read<'a>(
    facts: &'a Facts,
    apis: &'a BTreeMap<&'static str, ApiMetrics>,
) -> Vec<Metric<'a>> {
    let status = &*facts.status;
    let mut table = Table {
        metrics: Vec::new(),
        uptime_seconds: status.uptime_ms.max(1) as f64 / 1e3,
    };

    table.add_raft_role(status);
    table.add_raft_progress(status);
    table.add_raft_channel();
    table.add_brokers(facts);
    table.add_controller(facts);
    table.add_events(&status.counters);
    table.add_loader(facts);
    table.add_log(facts);
    table.add_requests(apis);
    table.metrics
}

struct Table<'a> {
    metrics: Vec<Metric<'a>>,
    uptime_seconds: f64,
}

fn named(group: &str, name: &str) -> ObjectName {
    ObjectName::parse(group).with("name", name)
}

fn idle_ratio(counters: &Counters) -> f64 {
    (1.0 - counters.busy_us.rate() / 1e6).max(0.0)
}

fn leader_id(status: &Status) -> f64 {
    status.leader.map_or(-1, |id| id.0).into()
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

const fn histogram(series: &Series, units_per_ms: f64) -> Reading<'_> {
    Reading::Histogram {
        series,
        units_per_ms,
    }
}

impl<'a> Table<'a> {
    fn add(&mut self, mbean: ObjectName, help: &'static str, reading: Reading<'a>) {
        self.metrics.push(Metric {
            mbean,
            help,
            reading,
        });
    }

    fn add_gauges(&mut self, group: &str, rows: &[Row]) {
        for &(name, help, value) in rows {
            self.add(named(group, name), help, Reading::Gauge(value));
        }
    }

    fn add_attributes(&mut self, mbean: &str, rows: &[Row]) {
        for &(name, help, value) in rows {
            let reading = Reading::Attribute(name, Value::Number(value));
            self.add(ObjectName::parse(mbean), help, reading);
        }
    }

    fn add_meter(&mut self, mbean: ObjectName, help: &'static str, count: u64, rates: Rates) {
        let mean_rate = count as f64 / self.uptime_seconds;
        let reading = Reading::Meter {
            count,
            mean_rate,
            rates,
        };
        self.add(mbean, help, reading);
    }

    #[rustfmt::skip]
    fn add_raft_role(&mut self, status: &Status) {
        let vote = match status.role {
            RoleName::Leader | RoleName::Candidate => {
                Some(ReplicaKey { id: status.node_id, directory: status.directory_id })
            }
            _ => status.vote,
        };
        let voted_directory = vote.map_or(Uuid::nil(), |key| key.directory);
        for (name, help, text) in [
            ("current-state", "This node's quorum role", status.role.as_str().to_owned()),
            ("current-vote-directory-id", "Directory id of the voted-for node",
                base64url(voted_directory)),
        ] {
            self.add(ObjectName::parse(RAFT), help, Reading::Attribute(name, Value::Text(text)));
        }

        let without_address = status.voters.iter().filter(|voter| voter.address.is_none());
        self.add_attributes(RAFT, &[
            ("current-leader", LEADER, leader_id(status)),
            ("current-vote", "The id that this node voted for, or -1",
                vote.map_or(-1, |key| key.id.0).into()),
            ("current-epoch", "Current quorum epoch", status.epoch.0.into()),
            ("number-of-voters", "Voters", status.voters.len() as f64),
            ("number-of-observers", "Observers, including brokers", status.observers.len() as f64),
            ("number-unknown-voter-connections", "Voters without a known address",
                without_address.count() as f64),
            ("uncommitted-voter-change", "1 while a voter change is uncommitted",
                status.has_uncommitted_voter_change.into()),
        ]);
    }

    #[rustfmt::skip]
    fn add_raft_progress(&mut self, status: &Status) {
        let counters = &status.counters;
        self.add_attributes(RAFT, &[
            ("high-watermark", "High watermark, or -1",
                status.high_watermark.map_or(-1, |offset| offset.0) as f64),
            ("log-end-offset", "Local log end offset", status.log_end.0 as f64),
            ("log-end-epoch", "Epoch of the last record", status.log_end_epoch.0.into()),
            ("commit-latency-avg", "Mean commit latency in ms", counters.commit_ms.average()),
            ("commit-latency-max", "Maximum commit latency in ms",
                counters.commit_ms.max() as f64),
            ("election-latency-avg", "Mean election latency in ms", counters.election_ms.average()),
            ("election-latency-max", "Maximum election latency in ms",
                counters.election_ms.max() as f64),
            ("append-records-rate", "Records appended per second",
                counters.appended_records.rate()),
            ("fetch-records-rate", "Records fetched per second", counters.fetched_records.rate()),
            ("poll-idle-ratio-avg", IDLE, idle_ratio(counters)),
        ]);
    }

    #[rustfmt::skip]
    fn add_raft_channel(&mut self) {
        let sent = &PEER_REQUESTS;
        let received = &PEER_RESPONSES;
        let rows = [
            ("request-total", "Requests to other controllers", &sent.frames),
            ("outgoing-byte-total", "Bytes sent to other controllers", &sent.bytes),
            ("response-total", "Responses from other controllers", &received.frames),
            ("incoming-byte-total", "Bytes from other controllers", &received.bytes),
        ];
        let rows = rows.map(|(name, help, total)| (name, help, total.load(Relaxed) as f64));
        self.add_attributes(RAFT_CHANNEL, &rows);
    }

    #[rustfmt::skip]
    fn add_brokers(&mut self, facts: &Facts) {
        let brokers = facts.seen.metadata.image.brokers();
        let state = |broker: &Broker| match BrokerPhase::of(Some(broker)) {
            BrokerPhase::Active => ACTIVE,
            BrokerPhase::ShuttingDown => SHUTTING_DOWN,
            _ => FENCED,
        };
        let count = |wanted| brokers.values().filter(|broker| state(broker) == wanted).count();
        self.add_gauges(CONTROLLER, &[
            ("ActiveBrokerCount", "Unfenced brokers", (brokers.len() - count(FENCED)) as f64),
            ("FencedBrokerCount", "Fenced brokers", count(FENCED) as f64),
            ("ControlledShutdownBrokerCount", "Brokers shutting down", count(SHUTTING_DOWN) as f64),
        ]);

        for (id, broker) in brokers.iter() {
            let mbean = named(CONTROLLER, "BrokerRegistrationState").with("broker", id);
            let help = "10 fenced, 20 shutting down, 30 active";
            self.add(mbean, help, Reading::Gauge(state(broker).into()));
        }

        // Only the active controller gets heartbeats.
        let status = &facts.status;
        if !status.is_active {
            return;
        }
        for id in brokers.keys() {
            let age_ms = status.heartbeat_ages_ms.get(id).copied().unwrap_or(u64::MAX);
            let mbean = named(CONTROLLER, "TimeSinceLastHeartbeatReceivedMs").with("broker", id);
            let help = "Age of the last heartbeat, at most the session timeout";
            self.add(mbean, help, Reading::Gauge(age_ms.min(status.session_timeout_ms) as f64));
        }
    }

    #[rustfmt::skip]
    fn add_controller(&mut self, facts: &Facts) {
        let status = &facts.status;
        let counters = &status.counters;
        let image = &facts.seen.metadata.image;
        let applied = facts.seen.metadata.provenance;
        let has_lag = !status.is_active && applied.time.0 > 0;
        let lag_ms = if has_lag { age_ms(applied.time, facts.seen.now) } else { 0 };

        self.add_gauges(CONTROLLER, &[
            ("ActiveControllerCount", "1 on the active controller", status.is_active.into()),
            ("GlobalTopicCount", "Topics", image.topic_count() as f64),
            ("GlobalPartitionCount", "Partitions", image.partition_count() as f64),
            ("OfflinePartitionsCount", "Partitions without a leader",
                image.leaderless_count() as f64),
            ("PreferredReplicaImbalanceCount", "Partitions not led by their preferred replica",
                image.not_led_by_preferred_count() as f64),
            ("MetadataErrorCount", "Invalid or skipped records", counters.metadata_errors as f64),
            ("LastAppliedRecordOffset", "The last applied offset", applied.offset.0 as f64),
            ("LastCommittedRecordOffset", "The last committed offset", applied.offset.0 as f64),
            ("LastAppliedRecordTimestamp", "Time of the last record", applied.time.0 as f64),
            ("LastAppliedRecordLagMs", "Age of the last record", lag_ms as f64),
            ("TimedOutBrokerHeartbeatCount", "Timed-out broker heartbeats",
                counters.timed_out_heartbeats as f64),
            ("EventQueueOperationsStartedCount", "Started requests",
                counters.queue_ms.count as f64),
            ("EventQueueOperationsTimedOutCount", "Timed-out requests",
                counters.timed_out_requests as f64),
            ("NewActiveControllersCount", "Leader changes since startup",
                counters.seen_leader_count as f64),
            ("IgnoredStaticVoters", "1 if controller.quorum.voters is ignored",
                status.ignores_static_voters.into()),
        ]);
    }

    #[rustfmt::skip]
    fn add_events(&mut self, counters: &'a Counters) {
        self.add_meter(named(STATS, "UncleanLeaderElectionsPerSec"), "Unclean elections",
            counters.unclean_elections, counters.unclean_election_rates);
        self.add_meter(named(STATS, "ElectionFromEligibleLeaderReplicasPerSec"),
            "Elections from the ELR", counters.elr_elections, counters.elr_election_rates);

        self.add_gauges(EVENTS, &[("AvgIdleRatio", IDLE, idle_ratio(counters))]);
        self.add(named(EVENTS, "EventQueueTimeMs"), "Queue time before the core thread",
            histogram(&counters.queue_ms, 1.0));
        self.add(named(EVENTS, "EventQueueProcessingTimeMs"), "Processing time on the core thread",
            histogram(&counters.busy_us, 1e3));
    }

    #[rustfmt::skip]
    fn add_loader(&mut self, facts: &Facts) {
        let status = &facts.status;
        let features = facts.seen.metadata.image.features();
        self.add_gauges(LOADER, &[
            ("CurrentMetadataVersion", "The level of metadata.version",
                features.level(METADATA_VERSION).into()),
            ("CurrentControllerId", LEADER, leader_id(status)),
            ("HandleLoadSnapshotCount", "Snapshots loaded",
                status.counters.snapshots_loaded as f64),
            // The core thread also replays the log.
            ("AvgIdleRatio", IDLE, idle_ratio(&status.counters)),
        ]);

        let kraft_version = (KRAFT_VERSION, status.kraft_version.cast_signed());
        for (feature, level) in features.iter().chain([kraft_version]) {
            let mbean = named(LOADER, "FinalizedLevel").with("featureName", camel_case(feature));
            self.add(mbean, "The level of each feature", Reading::Gauge(level.into()));
        }
    }

    #[rustfmt::skip]
    fn add_log(&mut self, facts: &Facts) {
        let status = &facts.status;
        let start = Timestamp(status.at.0.saturating_sub_unsigned(status.uptime_ms));
        let (written, bytes) = status.last_written_snapshot.unwrap_or((start, 0));
        self.add_gauges(SNAPSHOTS, &[
            ("LatestSnapshotGeneratedAgeMs", "Time since the last snapshot, or startup",
                age_ms(written, facts.seen.now) as f64),
            ("LatestSnapshotGeneratedBytes", "Size of the last snapshot since startup",
                bytes as f64),
        ]);

        for (name, help, value) in [
            ("LogStartOffset", "Start offset of the metadata log", status.log_start.0 as f64),
            ("LogEndOffset", "End offset of the metadata log", status.log_end.0 as f64),
            ("Size", "Metadata log size in bytes", status.log_bytes as f64),
        ] {
            let mbean = named(LOG, name).with("topic", "__cluster_metadata").with("partition", 0);
            self.add(mbean, help, Reading::Gauge(value));
        }
    }

    fn add_requests(&mut self, apis: &'a BTreeMap<&'static str, ApiMetrics>) {
        for (request, api) in apis {
            for (version, requests) in &api.by_version {
                let mbean = named(REQUESTS, "RequestsPerSec").with("request", request);
                let mbean = mbean.with("version", version);
                self.add_meter(mbean, "Completed requests", requests.count, requests.rates);
            }
        }
        for (request, api) in apis {
            let mbean = named(REQUESTS, "TotalTimeMs").with("request", request);
            let help = "Time until the response is ready";
            self.add(mbean, help, histogram(&api.total_us, 1e3));
        }
    }
}
