//! The keys of a controller: those that kraftd reads, and those that only Java's controller reads.

use super::row::Harm::{Invalid, Risky, RiskyUnlessZero, Unsupported};
use super::row::Kind::{Boolean, Class, Double, Int, List, Long, Password, String};
use super::row::{Key, Rule, key, unset};

pub(super) const COMPRESSION_TYPES: &[&str] =
    &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];

/// The effect of a connection limit of 0.
pub const BLOCKS_ALL: &str = "blocks all connections";

/// The config of a topic, and the broker config that is its default.
pub const MIN_ISR: &str = "min.insync.replicas";

/// The address of kraftd's HTTP listener, which `--http` also sets.
pub const HTTP_LISTENER: &str = "kraftd.http.listener";
/// The config that lets snapshots drop the tagged fields of a fork of Kafka.
pub const ACCEPT_UNKNOWN_FIELDS: &str = "kraftd.accept.unknown.fields";

// The keys of kraftd that can change while the node runs.
pub const SHUTDOWN_GUARD: &str = "kraftd.shutdown.guard.ms";
pub const LEADERSHIP: &str = "kraftd.leadership";
pub const PROTECTIONS: &str = "kraftd.protections.enable";
pub const CRASH_DETECTION: &str = "kraftd.broker.crash.detection";
pub const TRUSTED_DISKS: &str = "kraftd.trusted.disk.brokers";
pub const COMPARE_MS: &str = "kraftd.election.compare.ms";
pub const BROKER_CLIENT_CONFIG: &str = "kraftd.broker.client.config";
pub const BROKER_CLIENT_LISTENER: &str = "kraftd.broker.client.listener";
pub const SICK_ACTION: &str = "kraftd.sick.broker.action";
pub const DISK_WARN: &str = "kraftd.disk.warn.percent";
pub const PRODUCERS_WARN: &str = "kraftd.new.producers.warn.rate";
pub const SICK_BROKERS: &str = "kraftd.sick.brokers";
pub const DEMOTED: &str = "kraftd.demoted.brokers";
pub const PROTECTED_TOPICS: &str = "kraftd.protected.topics";
pub const PARTITIONS_MAX: &str = "kraftd.max.partitions";
pub const BROKER_PARTITIONS_MAX: &str = "kraftd.max.broker.partitions";
pub const AUDIT_RECORDS: &str = "kraftd.audit.records";

const PROTOCOL_MAP: &str =
    "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT";

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    unset("process.roles", List).some_of(&["broker", "controller"])
        .about("Must be `controller`; a broker needs its own process, `node.id` and directory"),
    unset("node.id", Int).min(0).about("Id of this node, unique among brokers and controllers"),
    key("broker.id", Int, "-1").about("Old name of `node.id`"),
    unset("controller.listener.names", List).not_empty()
        .about("Names of the controller listeners; other nodes connect to the first"),
    key("listeners", List, "PLAINTEXT://:9092").not_empty().per_broker()
        .about("`NAME://host:port` entries; an empty host listens on every address"),
    unset("advertised.listeners", List).not_empty()
        .about("Addresses that other nodes use, if not those in `listeners`"),
    key("listener.security.protocol.map", String, PROTOCOL_MAP).per_broker()
        .about("`NAME:PROTOCOL` entries"),
    unset("inter.broker.listener.name", String).about("Validated, but only brokers use it"),
    key("security.inter.broker.protocol", String, "PLAINTEXT")
        .one_of(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"])
        .about("Validated, but only brokers use it"),
    unset("early.start.listeners", List)
        .about("Listeners that open before the ACLs are loaded; default: all controller listeners"),
    key("controller.quorum.voters", List, "")
        .about("`id@host:port` of every voter of a static quorum"),
    key("controller.quorum.bootstrap.servers", List, "")
        .about("`host:port` of controllers through which this node finds the quorum"),
    key("controller.quorum.auto.join.enable", Boolean, "false")
        .about("Whether a formatted controller adds itself to the voters"),
    key("controller.quorum.append.linger.ms", Int, "25").min(0)
        .about("Time the leader waits to batch records; no wait unless set explicitly"),
    key("controller.quorum.election.timeout.ms", Int, "1000").min(0)
        .below(1, Unsupported, "makes elections repeat endlessly")
        // A vote is written to disk and travels to another machine and back.
        .below(50, Risky, "may make elections repeat endlessly")
        .about("Timeout of an election, randomized between 1 and 2 times this value"),
    key("controller.quorum.election.backoff.max.ms", Int, "1000").min(0)
        .about("Maximum backoff after a lost election"),
    key("controller.quorum.fetch.timeout.ms", Int, "2000").min(0)
        .below(1, Unsupported, "makes followers replace every leader immediately")
        .below(50, Risky, "may make followers replace healthy leaders")
        .about("Time without a fetch response before a follower starts an election"),
    key("controller.quorum.fetch.max.bytes", Int, "1048576").min(1)
        .about("Maximum size of a metadata log fetch"),
    key("controller.quorum.fetch.snapshot.max.bytes", Int, "1048576").min(1)
        .about("Maximum size of a snapshot fetch"),
    key("controller.quorum.request.timeout.ms", Int, "2000").min(0)
        .below(1, Unsupported, "makes every request time out")
        .below(50, Risky, "may make requests time out")
        .about("Timeout of requests to other controllers"),
    key("controller.quorum.retry.backoff.ms", Int, "20").min(0)
        .below(1, Risky, "retries failed requests without backoff")
        .about("Backoff before retrying a request to a controller"),
    unset("log.dirs", List).not_empty()
        .about("Data directories; a controller writes to the first, or to `metadata.log.dir`"),
    key("log.dir", List, "/tmp/kafka-logs").not_empty().about("Used where `log.dirs` is not set"),
    unset("metadata.log.dir", String)
        .about("Directory of the metadata log; default: the first of `log.dirs`"),
    key("metadata.log.segment.bytes", Int, "1073741824").min(8_388_608)
        .about("Size at which a metadata log segment is rolled"),
    key("metadata.log.segment.ms", Long, "604800000")
        .below(1, Invalid, "starts a new log segment on every write")
        // All files of the log are open: by default 1,000 with files of ten minutes.
        .below(600_000, Risky, "may exceed the open file limit")
        .about("Age at which a metadata log segment is rolled"),
    key("metadata.log.max.record.bytes.between.snapshots", Long, "20971520").min(1)
        .below(4_096, Risky, "writes snapshots continuously")
        .about("Bytes of new records after which a snapshot is written"),
    key("metadata.log.max.snapshot.interval.ms", Long, "3600000").min(0)
        .below(1_000, RiskyUnlessZero, "writes snapshots continuously")
        .about("Time after which a snapshot is written; 0: only by size"),
    key("metadata.max.retention.bytes", Long, "104857600")
        .about("Size limit of log plus snapshots; -1: no limit; if set, the last hour can go"),
    key("metadata.max.retention.ms", Long, "604800000")
        .about("Age at which old snapshots are deleted; -1: never; if set, the last hour can go"),
    key("metadata.max.idle.interval.ms", Int, "500").min(0)
        .below(100, RiskyUnlessZero, "writes more than ten records a second")
        .about("Time between no-op records while nothing changes; 0: none"),
    unset("internal.metadata.log.segment.bytes", Int).internal()
        .about("Overrides `metadata.log.segment.bytes` without its minimum, for tests"),
    key("internal.metadata.delete.delay.millis", Long, "60000").internal()
        .about("Delay before a deleted snapshot's file is removed"),
    key("broker.session.timeout.ms", Int, "9000")
        .below(1, Unsupported, "fences every broker immediately")
        .about("Time without a heartbeat after which a broker is fenced"),
    key("broker.heartbeat.interval.ms", Int, "2000")
        .about("Interval at which brokers send heartbeats"),
    key("num.partitions", Int, "1").min(1)
        .about("Default partition count of a new topic"),
    key("default.replication.factor", Int, "1")
        .below(1, Unsupported, "is not a valid replication factor")
        .about("Default replication factor of a new topic"),
    key("delete.topic.enable", Boolean, "true").about("Whether topics can be deleted"),
    key("auto.leader.rebalance.enable", Boolean, "true")
        .about("Whether preferred leaders are elected automatically"),
    key("leader.imbalance.check.interval.seconds", Long, "300").min(1)
        .about("Interval of preferred leader elections"),
    key("unclean.leader.election.interval.ms", Long, "300000").min(1).internal()
        .about("Interval of unclean elections where topics allow them"),
    key("controller.quota.window.num", Int, "11").min(1)
        .about("Number of samples for the controller mutation quota"),
    key("controller.quota.window.size.seconds", Int, "1").min(1).about("Length of a quota sample"),
    key("unstable.feature.versions.enable", Boolean, "false").internal()
        .about("Allows unreleased feature levels, for tests"),
    key("unstable.api.versions.enable", Boolean, "false").internal()
        .about("Lists unreleased feature levels in ApiVersions, for tests"),
    key("authorizer.class.name", String, "")
        .about("`org.apache.kafka.metadata.authorizer.StandardAuthorizer`, or empty for none"),
    key("super.users", String, "")
        .about("Principals that may do everything, as `User:name`, separated by semicolons"),
    key("allow.everyone.if.no.acl.found", String, "false")
        .about("Allows everything on resources without an ACL"),
    unset("delegation.token.secret.key", Password)
        .about("Enables delegation tokens; the same on all brokers and controllers"),
    key("delegation.token.max.lifetime.ms", Long, "604800000").min(1)
        .about("Maximum lifetime of a token"),
    key("delegation.token.expiry.time.ms", Long, "86400000").min(1)
        .about("Time after which a token must be renewed"),
    key("delegation.token.expiry.check.interval.ms", Long, "3600000").min(1)
        .about("Interval at which expired tokens are deleted"),
    key("config.providers", List, "").cluster_wide()
        .about("Config providers that resolve `${name:path:key}` in values"),
    key("max.connections", Int, "2147483647").min(0).cluster_wide()
        .below(1, Unsupported, BLOCKS_ALL)
        .about("Connection limit of this node or listener"),
    key("max.connection.creation.rate", Int, "2147483647").min(0).cluster_wide()
        .below(1, Unsupported, BLOCKS_ALL)
        .about("Maximum new connections per second of this node or listener"),
    key("max.connections.per.ip", Int, "2147483647").min(0).cluster_wide()
        .about("Connection limit per IP address"),
    key("max.connections.per.ip.overrides", String, "").cluster_wide()
        .about("`host:count` overrides of the per-IP limit"),
    key("connections.max.idle.ms", Long, "600000")
        .about("Time after which an idle connection is closed"),
    key("connection.failed.authentication.delay.ms", Int, "100").min(0)
        .about("Delay before responding to a failed authentication"),
    key("queued.max.requests", Int, "500").min(1)
        .about("Maximum queued requests; voters, heartbeats and fetches each have as many"),
    key("queued.max.request.bytes", Long, "-1")
        .about("Memory for queued requests and responses; -1: 128 MiB"),
    key("socket.request.max.bytes", Int, "104857600").min(1)
        .below(128, Unsupported, "is too small for broker requests")
        // A registration has some 200 bytes, and AlterPartition about 50 for each partition.
        .below(65_536, Risky, "may be too small for broker requests")
        .about("Maximum request size"),
    key("socket.listen.backlog.size", Int, "50").min(1)
        .about("TCP listen backlog"),
    key("socket.send.buffer.bytes", Int, "102400")
        .about("Socket send buffer; -1: the OS default"),
    key("socket.receive.buffer.bytes", Int, "102400")
        .about("Socket receive buffer; -1: the OS default"),
    unset(HTTP_LISTENER, String)
        .about("`HOST:PORT` or `https://HOST:PORT` for health checks, metrics and the status page"),
    unset("kraftd.http.anonymous", String).one_of(&["health", "metrics", "all"])
        .about("Pages that need no authentication; default: `health`, but on loopback `metrics`, \
            or `all` if the cluster is open"),
    key("kraftd.http.hosts", List, "")
        .about("Additional host names that HTTP clients may use; `*` allows all"),
    key("kraftd.http.certificate.login", Boolean, "false")
        .about("HTTPS accepts a client certificate in place of a password"),
    unset("kraftd.http.cluster.name", String)
        .about("Cluster name on the status page; default: the cluster id"),
    unset("kraftd.ignore", String)
        .about("Findings that the status page and metrics ignore, like `--ignore`"),
    key("kraftd.accept.lost.vote", Boolean, "false")
        .about("Like `--accept-lost-vote`: recovery does not wait for unresponsive controllers"),
    key(LEADERSHIP, String, "normal").one_of(&["normal", "avoid", "prefer"]).cluster_wide()
        .about("`avoid`: lead the quorum only if no other voter can; `prefer`: take over as \
            leader"),
    key(SHUTDOWN_GUARD, Int, "0").range(0, 240_000).cluster_wide()
        .about("How long an unsafe broker shutdown is delayed at most; 0: off"),
    key(PROTECTIONS, Boolean, "true").cluster_wide()
        .about("`false` disables each protection that its own config does not enable"),
    unset(CRASH_DETECTION, Boolean).cluster_wide()
        .about("Fence a crashed broker immediately; default: on, unless its topics allow unclean \
            elections or would be left with one replica to acknowledge writes"),
    key(TRUSTED_DISKS, List, "").rule(Rule::BrokerIdsOrAll).cluster_wide()
        .about("Brokers that may become leader with a new log directory; `*`: all, as in Kafka"),
    unset(COMPARE_MS, Int).range(0, 86_400_000).cluster_wide()
        .about("After an unclean shutdown, how long to wait for each replica's log end, even if \
            its broker is down; 0: off"),
    unset(BROKER_CLIENT_CONFIG, String).not_empty()
        .about("Client config with the controller's credentials for the brokers"),
    unset(BROKER_CLIENT_LISTENER, String).not_empty()
        .about("Broker listener that the controller queries; default: the first PLAINTEXT one"),
    key(SICK_ACTION, String, "report").one_of(&["report", "failover", "off"]).cluster_wide()
        .about("`failover`: move leadership away from a hung or unreachable broker"),
    key(SICK_BROKERS, List, "").rule(Rule::BrokerIds).cluster_wide()
        .about("Sick brokers that are kept from leading; set by the controller"),
    key(DISK_WARN, Int, "90").range(1, 100).cluster_wide()
        .about("Disk usage limit: `status` warns at it, and `plan` fills no broker beyond it"),
    key(PRODUCERS_WARN, Int, "100").min(1).cluster_wide()
        .about("New producers per second that, if sustained, cause a warning"),
    key(DEMOTED, List, "").rule(Rule::BrokerIds).cluster_wide()
        .about("Brokers that lead a partition only if no other replica can"),
    key(PROTECTED_TOPICS, List, "").rule(Rule::Patterns).cluster_wide()
        .about("Topics that cannot be deleted, as regular expressions for the whole name"),
    unset(PARTITIONS_MAX, Int).min(1).cluster_wide()
        .about("Maximum partitions in the cluster"),
    unset(BROKER_PARTITIONS_MAX, Int).min(1).cluster_wide()
        .about("Maximum replicas per broker"),
    key("leader.imbalance.election.algorithm", String, "immediate")
        .one_of(&["immediate", "wait-for-sync"])
        .about("`wait-for-sync`: leadership returns to a broker only after it has caught up"),
    key("leader.imbalance.election.wait.for.sync.threshold.percent", Int, "0").range(0, 100)
        .about("Percentage of a broker's replicas that may still be out of sync"),
    key("leader.imbalance.election.wait.for.sync.max.wait.ms", Long, "1800000").min(0)
        .about("Maximum wait for a broker to catch up; 0: no limit"),
    unset("leader.imbalance.election.max.per.run", Int).min(1)
        .about("Maximum leader changes per periodic election"),
    // A broker forwards one request at a time, and a client repeats a request after 30 s in that
    // queue. At the maximum, 100 queued writes still end before that.
    key("kraftd.broker.propagation.wait.ms", Int, "25").range(0, 250)
        .about("How long the response to an admin write waits at most for the brokers to have it; \
            0: off"),
    key(ACCEPT_UNKNOWN_FIELDS, Boolean, "false")
        .about("Run on a log with tagged fields of a fork of Kafka, and drop them in snapshots"),
    key(AUDIT_RECORDS, Boolean, "false").cluster_wide()
        .about("Record who made each admin change in the metadata log; a static `true` cannot be \
            overridden"),
    unset("kraftd.create.topic.policy.max.partitions", Int).min(1)
        .about("Maximum partitions of a new topic"),
    unset("kraftd.create.topic.policy.replication.factor.min", Int).range(1, 32_767)
        .about("Minimum replication factor of a new topic"),
    unset("kraftd.create.topic.policy.replication.factor.max", Int).min(1)
        .about("Maximum replication factor of a new topic"),
    unset("kraftd.create.topic.policy.name.pattern", String).not_empty()
        .about("Regular expression for the whole name of a new topic"),
    key("kraftd.alter.config.policy.resources", List, "TOPIC")
        .some_of(&["TOPIC", "BROKER", "CLIENT_METRICS", "GROUP"])
        .about("Resources to which `kraftd.alter.config.policy.*` applies"),
    unset("kraftd.alter.config.policy.allowed.keys", List).not_empty()
        .about("Only these configs can be changed"),
    unset("kraftd.alter.config.policy.denied.keys", List).not_empty()
        .about("These configs cannot be changed"),
];

/// Defaults of topic configurations.
#[rustfmt::skip]
pub(super) const TOPIC_DEFAULTS: &[Key] = &[
    key("compression.gzip.level", Int, "-1").rule(Rule::GzipLevel).cluster_wide(),
    key("compression.lz4.level", Int, "9").range(1, 17).cluster_wide(),
    key("compression.type", String, "producer").one_of(COMPRESSION_TYPES).cluster_wide(),
    key("compression.zstd.level", Int, "3").range(-131_072, 22).cluster_wide(),
    key("log.cleaner.delete.retention.ms", Long, "86400000").min(0).cluster_wide(),
    key("log.cleaner.max.compaction.lag.ms", Long, "9223372036854775807").min(1).cluster_wide(),
    key("log.cleaner.min.cleanable.ratio", Double, "0.5").rule(Rule::Fraction(1.0)).cluster_wide(),
    key("log.cleaner.min.compaction.lag.ms", Long, "0").min(0).cluster_wide(),
    key("log.cleanup.policy", List, "delete").one_of(&["compact", "delete"]).cluster_wide(),
    key("log.flush.interval.messages", Long, "9223372036854775807").min(1).cluster_wide(),
    unset("log.flush.interval.ms", Long).cluster_wide(),
    key("log.flush.scheduler.interval.ms", Long, "9223372036854775807"),
    key("log.index.interval.bytes", Int, "4096").min(0).cluster_wide(),
    key("log.index.size.max.bytes", Int, "10485760").min(4).cluster_wide(),
    key("log.local.retention.bytes", Long, "-2").min(-2).cluster_wide(),
    key("log.local.retention.ms", Long, "-2").min(-2).cluster_wide(),
    key("log.message.timestamp.after.max.ms", Long, "3600000").min(0).cluster_wide(),
    key("log.message.timestamp.before.max.ms", Long, "9223372036854775807").min(0).cluster_wide(),
    key("log.message.timestamp.type", String, "CreateTime")
        .one_of(&["CreateTime", "LogAppendTime"]).cluster_wide(),
    key("log.preallocate", Boolean, "false").cluster_wide(),
    key("log.remote.copy.lag.bytes", Long, "-1").min(-1).cluster_wide(),
    key("log.remote.copy.lag.ms", Long, "0").min(-1).cluster_wide(),
    key("log.retention.bytes", Long, "-1").cluster_wide(),
    key("log.retention.hours", Int, "168"),
    unset("log.retention.minutes", Int),
    unset("log.retention.ms", Long).cluster_wide(),
    key("log.roll.hours", Int, "168").min(1),
    key("log.roll.jitter.hours", Int, "0").min(0),
    unset("log.roll.jitter.ms", Long).cluster_wide(),
    unset("log.roll.ms", Long).cluster_wide(),
    key("log.segment.bytes", Int, "1073741824").min(1_048_576).cluster_wide(),
    key("log.segment.delete.delay.ms", Long, "60000").min(0).cluster_wide(),
    key("max.decompressed.message.bytes", Int, "2147483639").range(1, 2_147_483_639).cluster_wide(),
    key("message.max.bytes", Int, "1048588").min(0).cluster_wide(),
    key("min.insync.replicas", Int, "1").min(1).cluster_wide(),
    key("unclean.leader.election.enable", Boolean, "false").cluster_wide(),
];

/// Keys that name Java plugins, with the reason why kraftd rejects them.
#[rustfmt::skip]
pub(super) const PLUGINS: &[Key] = &[
    unset("alter.config.policy.class.name", Class)
        .about("policy classes are Java plugins, which kraftd cannot load; \
            kraftd.alter.config.policy.* replaces them"),
    unset("create.topic.policy.class.name", Class)
        .about("policy classes are Java plugins, which kraftd cannot load; \
            kraftd.create.topic.policy.* replaces them"),
    unset("client.quota.callback.class", Class)
        .about("quota callbacks are Java plugins; kraftd supports only Strimzi's"),
    key("principal.builder.class", Class, concat!(
        "org.apache.kafka.common.security.authenticator.",
        "DefaultKafkaPrincipalBuilder",
    )).per_broker()
        .about("principal builders are Java plugins; kraftd supports only Kafka's default and \
            Strimzi's"),
];

/// Keys without effect in kraftd.
#[rustfmt::skip]
pub(super) const JAVA: &[Key] = &[
    key("controller.performance.always.log.threshold.ms", Long, "2000").min(0).internal(),
    key("controller.performance.sample.period.ms", Long, "60000").min(100).internal(),
    key("controller.socket.timeout.ms", Int, "30000"),
    key("internal.metadata.max.batch.size.in.bytes", Int, "8388608").internal(),
    key("kafka.metrics.polling.interval.secs", Int, "10").min(1),
    key("kafka.metrics.reporters", List, ""),
    key("message.max.array.length", Int, "1000000").min(1).internal().after_4_4_0(),
    key("metric.reporters", List, "org.apache.kafka.common.metrics.JmxReporter").cluster_wide(),
    key("metrics.num.samples", Int, "2").min(1),
    key("metrics.recording.level", String, "INFO"),
    key("metrics.sample.window.ms", Long, "30000").min(1),
    key("num.io.threads", Int, "8").min(1).cluster_wide(),
    key("num.network.threads", Int, "3").min(1).cluster_wide(),
    key("quota.window.num", Int, "11").min(1),
    key("quota.window.size.seconds", Int, "1").min(1),
    key("request.timeout.ms", Int, "30000"),
    key("sasl.kerberos.kinit.cmd", String, "/usr/bin/kinit").per_broker(),
    key("sasl.kerberos.min.time.before.relogin", Long, "60000").per_broker(),
    key("sasl.kerberos.ticket.renew.jitter", Double, "0.05").per_broker(),
    key("sasl.kerberos.ticket.renew.window.factor", Double, "0.8").per_broker(),
    unset("security.providers", String),
    key("server.max.startup.time.ms", Long, "9223372036854775807").min(0).internal(),
    key("socket.connection.setup.timeout.max.ms", Long, "30000"),
    key("socket.connection.setup.timeout.ms", Long, "10000"),
    key("ssl.keymanager.algorithm", String, "SunX509").per_broker(),
    key("ssl.max.net.write.buffer.bytes", Int, "131072").range(65_536, 1_048_576).cluster_wide()
        .after_4_4_0(),
    key("ssl.protocol", String, "TLSv1.3").per_broker(),
    unset("ssl.provider", String).per_broker(),
    unset("ssl.secure.random.implementation", String).per_broker(),
    key("ssl.trustmanager.algorithm", String, "PKIX").per_broker(),
];
