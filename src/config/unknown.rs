//! Classifies property names that are not configs of Kafka 4.4 or kraftd.

use kraftd_core::keys;

use super::finding::Severity::{Unsupported, Warning};
use super::finding::{ConfigUsage, UNKNOWN_CONFIG_FIX, UNKNOWN_CONFIG_RULE};

/// The key of Strimzi's metrics reporter that kraftd reads, also with `.enable`.
pub(crate) const REPORTER_LISTENER: &str = "prometheus.metrics.reporter.listener";

/// Configs of Kafka 3.9 that its controller obeys or refuses, and what to do about them.
#[rustfmt::skip]
const REMOVED_CONFIGS: [(&str, &str); 5] = [
    ("control.plane.listener.name", "KRaft has controller.listener.names instead"),
    ("delegation.token.master.key", "use delegation.token.secret.key"),
    ("eligible.leader.replicas.enable", "the feature eligible.leader.replicas.version replaced it"),
    ("metadata.log.segment.min.bytes", "remove it; metadata.log.segment.bytes is sufficient"),
    ("zookeeper.metadata.migration.enable", "remove it once the migration has finished"),
];

/// The other configs that 4.0 has removed. A controller of 3.9 does not need them either.
const KAFKA_3_CONFIGS: &str = "alter.config.policy.kraft.compatibility.enable \
    auto.include.jmx.reporter \
    broker.id.generation.enable controlled.shutdown.max.retries \
    controlled.shutdown.retry.backoff.ms group.coordinator.new.enable group.share.enable \
    group.share.max.groups inter.broker.protocol.version leader.imbalance.per.broker.percentage \
    log.message.downconversion.enable log.message.format.version \
    log.message.timestamp.difference.max.ms offsets.commit.required.acks \
    password.encoder.cipher.algorithm password.encoder.iterations password.encoder.key.length \
    password.encoder.keyfactory.algorithm password.encoder.old.secret password.encoder.secret \
    reserved.broker.max.id zookeeper.clientCnxnSocket zookeeper.connect \
    zookeeper.connection.timeout.ms zookeeper.max.in.flight.requests \
    zookeeper.metadata.migration.min.batch.size zookeeper.session.timeout.ms zookeeper.set.acl \
    zookeeper.ssl.cipher.suites zookeeper.ssl.client.enable zookeeper.ssl.crl.enable \
    zookeeper.ssl.enabled.protocols zookeeper.ssl.endpoint.identification.algorithm \
    zookeeper.ssl.keystore.location zookeeper.ssl.keystore.password zookeeper.ssl.keystore.type \
    zookeeper.ssl.ocsp.enable zookeeper.ssl.protocol zookeeper.ssl.truststore.location \
    zookeeper.ssl.truststore.password zookeeper.ssl.truststore.type";

/// The prefixes of plugins that brokers run: Strimzi's quotas and metrics reporter, Cruise Control,
/// tiered storage, and the support agent of Confluent's build of Apache Kafka.
const PLUGIN_PREFIXES: [&str; 7] = [
    "client.quota.callback.static.",
    "confluent.support.",
    "cruise.control.",
    "prometheus.metrics.reporter.",
    "remote.log.metadata.",
    "rlmm.config.",
    "rsm.config.",
];

/// Whether only Confluent Server has a config of this name.
pub(crate) fn is_of_confluent_server(name: &str) -> bool {
    name.starts_with("confluent.") && !is_of_plugin(name)
}

pub(crate) fn is_of_plugin(name: &str) -> bool {
    PLUGIN_PREFIXES
        .iter()
        .any(|prefix| name.starts_with(prefix))
}

/// Whether Kafka 3.9 has a config of this name, and 4.0 has removed it.
pub(crate) fn is_removed(name: &str) -> bool {
    let names = REMOVED_CONFIGS.iter().map(|(removed, _)| *removed);
    names
        .chain(KAFKA_3_CONFIGS.split(' '))
        .any(|removed| removed == name)
}

/// What kraftd does with a property whose name is not in the table of configs.
pub(crate) fn usage(name: &str) -> ConfigUsage {
    // The operator chooses a part of the names for config providers and for ranges of policies.
    if name.starts_with("config.providers.")
        || name.starts_with(REPORTER_LISTENER)
        || keys::range_key(name).is_some()
    {
        return ConfigUsage::Fine;
    }

    if let Some((_, fix)) = REMOVED_CONFIGS.iter().find(|(removed, _)| *removed == name) {
        return ConfigUsage::Problem(Warning, "was removed in Kafka 4.0", fix);
    }
    if is_of_plugin(name) || is_removed(name) {
        return ConfigUsage::Unused;
    }

    if name.starts_with("kraftd.") {
        let fix = "correct the name or remove it";
        return ConfigUsage::Unknown(Unsupported, "kraftd has no config with this name", fix);
    }
    ConfigUsage::Unknown(Warning, UNKNOWN_CONFIG_RULE, UNKNOWN_CONFIG_FIX)
}
