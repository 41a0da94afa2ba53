//! One controller and Java brokers with two log directories each, which fail one by one.

use std::time::Duration;

use crate::harness::{Builder, Kind, release};

/// `broker.session.timeout.ms` of the controller.
pub(super) const SESSION: Duration = Duration::from_millis(3_000);
/// Kafka's defaults, in place of the short session.
pub(super) const DEFAULT_SESSION: &str =
    "broker.session.timeout.ms=9000\nbroker.heartbeat.interval.ms=2000";

pub(super) fn builder(kind: Kind, brokers: &[i32]) -> Builder {
    let session = format!("broker.session.timeout.ms={}", SESSION.as_millis());
    Builder::standalone(kind)
        .brokers(release(), brokers)
        .two_disks()
        .one_bootstrap_server()
        .lines(&[&session, "broker.heartbeat.interval.ms=300"])
        .controller_lines(&[
            "auto.leader.rebalance.enable=false",
            "unclean.leader.election.interval.ms=500",
        ])
        .broker_lines(&[
            "replica.lag.time.max.ms=3000",
            // A failed directory is detected by the next write.
            "replica.high.watermark.checkpoint.interval.ms=300",
            "offsets.topic.replication.factor=1",
            "offsets.topic.num.partitions=1",
            "group.initial.rebalance.delay.ms=0",
            "log.cleaner.dedupe.buffer.size=2097152",
        ])
}
