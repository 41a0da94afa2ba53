//! The keys of topics, groups and client metrics subscriptions in Kafka 4.4. Kafka checks them in
//! this order, and reports the first invalid value.

use super::controller::COMPRESSION_TYPES;
use super::row::Kind::{Boolean, Double, Int, List, Long, String};
use super::row::{Key, Rule, key, unset};

/// The keys of topics, with the server keys that give the defaults.
#[rustfmt::skip]
pub const TOPIC_KEYS: &[Key] = &[
    key("segment.bytes", Int, "1073741824").min(1_048_576).falls_back_to(&["log.segment.bytes"]),
    key("segment.ms", Long, "604800000").min(1).falls_back_to(&["log.roll.ms", "log.roll.hours"]),
    key("segment.jitter.ms", Long, "0").min(0)
        .falls_back_to(&["log.roll.jitter.ms", "log.roll.jitter.hours"]),
    key("segment.index.bytes", Int, "10485760").min(4).falls_back_to(&["log.index.size.max.bytes"]),
    key("flush.messages", Long, "9223372036854775807").min(1)
        .falls_back_to(&["log.flush.interval.messages"]),
    key("flush.ms", Long, "9223372036854775807").min(0)
        .falls_back_to(&["log.flush.interval.ms", "log.flush.scheduler.interval.ms"]),
    key("retention.bytes", Long, "-1").falls_back_to(&["log.retention.bytes"]),
    key("retention.ms", Long, "604800000").min(-1)
        .falls_back_to(&["log.retention.ms", "log.retention.minutes", "log.retention.hours"]),
    key("max.message.bytes", Int, "1048588").min(0).falls_back_to(&["message.max.bytes"]),
    key("max.decompressed.message.bytes", Int, "2147483639").range(1, 2_147_483_639)
        .falls_back_to(&["max.decompressed.message.bytes"]),
    key("index.interval.bytes", Int, "4096").min(0).falls_back_to(&["log.index.interval.bytes"]),
    key("delete.retention.ms", Long, "86400000").min(0)
        .falls_back_to(&["log.cleaner.delete.retention.ms"]),
    key("min.compaction.lag.ms", Long, "0").min(0)
        .falls_back_to(&["log.cleaner.min.compaction.lag.ms"]),
    key("max.compaction.lag.ms", Long, "9223372036854775807").min(1)
        .falls_back_to(&["log.cleaner.max.compaction.lag.ms"]),
    key("file.delete.delay.ms", Long, "60000").min(0)
        .falls_back_to(&["log.segment.delete.delay.ms"]),
    key("min.cleanable.dirty.ratio", Double, "0.5").rule(Rule::Fraction(1.0))
        .falls_back_to(&["log.cleaner.min.cleanable.ratio"]),
    key("cleanup.policy", List, "delete").one_of(&["compact", "delete"])
        .falls_back_to(&["log.cleanup.policy"]),
    key("unclean.leader.election.enable", Boolean, "false")
        .falls_back_to(&["unclean.leader.election.enable"]),
    key("min.insync.replicas", Int, "1").min(1).falls_back_to(&["min.insync.replicas"]),
    key("compression.type", String, "producer").one_of(COMPRESSION_TYPES)
        .falls_back_to(&["compression.type"]),
    key("compression.gzip.level", Int, "-1").rule(Rule::GzipLevel)
        .falls_back_to(&["compression.gzip.level"]),
    key("compression.lz4.level", Int, "9").range(1, 17).falls_back_to(&["compression.lz4.level"]),
    key("compression.zstd.level", Int, "3").range(-131_072, 22)
        .falls_back_to(&["compression.zstd.level"]),
    key("preallocate", Boolean, "false").falls_back_to(&["log.preallocate"]),
    key("message.timestamp.type", String, "CreateTime").one_of(&["CreateTime", "LogAppendTime"])
        .falls_back_to(&["log.message.timestamp.type"]),
    key("message.timestamp.before.max.ms", Long, "9223372036854775807").min(0)
        .falls_back_to(&["log.message.timestamp.before.max.ms"]),
    key("message.timestamp.after.max.ms", Long, "3600000").min(0)
        .falls_back_to(&["log.message.timestamp.after.max.ms"]),
    key("leader.replication.throttled.replicas", List, "").rule(Rule::ThrottledReplicas),
    key("follower.replication.throttled.replicas", List, "").rule(Rule::ThrottledReplicas),
    key("remote.storage.enable", Boolean, "false"),
    key("local.retention.ms", Long, "-2").min(-2).falls_back_to(&["log.local.retention.ms"]),
    key("local.retention.bytes", Long, "-2").min(-2).falls_back_to(&["log.local.retention.bytes"]),
    key("remote.log.copy.disable", Boolean, "false"),
    key("remote.copy.lag.ms", Long, "0").min(-1).falls_back_to(&["log.remote.copy.lag.ms"]),
    key("remote.copy.lag.bytes", Long, "-1").min(-1).falls_back_to(&["log.remote.copy.lag.bytes"]),
    key("remote.log.delete.on.disable", Boolean, "false"),
    key("errors.deadletterqueue.group.enable", Boolean, "false"),
    unset("internal.segment.bytes", Int).internal(),
];

/// The keys of groups. The default of most is the server key with `group.` in front.
#[rustfmt::skip]
pub const GROUP_KEYS: &[Key] = &[
    key("consumer.session.timeout.ms", Int, "45000").min(1),
    key("consumer.heartbeat.interval.ms", Int, "5000").min(1),
    key("consumer.assignment.interval.ms", Int, "1000").min(0),
    key("consumer.assignor.offload.enable", Boolean, "true").internal(),
    key("share.session.timeout.ms", Int, "45000").min(1),
    key("share.heartbeat.interval.ms", Int, "5000").min(1),
    key("share.record.lock.duration.ms", Int, "30000").min(1_000),
    key("share.delivery.count.limit", Int, "5").min(2),
    key("share.partition.max.record.locks", Int, "2000").min(100),
    key("share.auto.offset.reset", String, "latest").rule(Rule::OffsetReset),
    key("share.isolation.level", String, "read_uncommitted")
        .one_of(&["read_committed", "read_uncommitted"]),
    key("share.renew.acknowledge.enable", Boolean, "true"),
    key("share.assignment.interval.ms", Int, "1000").min(0),
    key("share.assignor.offload.enable", Boolean, "true").internal(),
    key("streams.session.timeout.ms", Int, "45000").min(1),
    key("streams.heartbeat.interval.ms", Int, "5000").min(1),
    key("streams.num.standby.replicas", Int, "0").min(0),
    key("streams.initial.rebalance.delay.ms", Int, "3000").min(0),
    key("streams.assignment.interval.ms", Int, "1000").min(0),
    key("streams.assignor.offload.enable", Boolean, "true").internal(),
    key("streams.task.offset.interval.ms", Int, "60000").min(1).internal(),
    key("streams.num.warmup.replicas", Int, "2").min(0).internal(),
    key("streams.rack.aware.assignment.tags", List, ""),
    key("streams.acceptable.recovery.lag", Long, "10000").min(0).internal(),
    unset("streams.assignor.name", String),
    key("errors.deadletterqueue.topic.name", String, ""),
    key("errors.deadletterqueue.copy.record.enable", Boolean, "false"),
];

/// The keys of client metrics subscriptions.
pub const CLIENT_METRICS_KEYS: &[Key] = &[
    key("metrics", List, ""),
    key("interval.ms", Int, "300000"),
    key("match", List, ""),
];
