//! Names that no key of Kafka 4.4 or kraftd has.

use kraftd_core::keys;

use super::finding::Severity::{self, Unsupported, Warning};
use super::finding::{RENAME, SHARED, UNREAD};

/// The key of Strimzi's metrics reporter that kraftd reads, also with `.enable`.
pub(super) const REPORTER_LISTENER: &str = "prometheus.metrics.reporter.listener";

/// Keys that 4.0 removed, by their beginning, and what to do about them.
#[rustfmt::skip]
const REMOVED: [(&str, &str); 16] = [
    ("broker.id.generation.enable", "KRaft has no generated ids, set node.id"),
    ("control.plane.listener.name", "KRaft has controller.listener.names instead"),
    ("controlled.shutdown.", "KRaft brokers do not read it, remove it"),
    ("delegation.token.master.key", "use delegation.token.secret.key"),
    ("eligible.leader.replicas.enable", "the feature eligible.leader.replicas.version replaced it"),
    ("inter.broker.protocol.version", "metadata.version replaced it, use kafka-features"),
    ("leader.imbalance.per.broker.percentage", "KRaft moves every leader, remove it"),
    ("log.message.downconversion.enable", "4.0 dropped down-conversion, keep it only for 3.9"),
    ("log.message.format.version", "brokers write the newest format, remove it"),
    ("log.message.timestamp.difference.max.ms",
        "use log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms"),
    ("metadata.log.segment.min.bytes", "remove it, metadata.log.segment.bytes is enough"),
    ("offsets.commit.required.acks", "4.0 dropped it, keep it only for 3.9"),
    ("password.encoder.", "KRaft stores dynamic passwords without an encoder, remove it"),
    ("reserved.broker.max.id", "KRaft has no generated ids, set node.id"),
    ("zookeeper.metadata.migration.enable", "remove it once the migration has finished"),
    ("zookeeper.", "ZooKeeper was removed in 4.0, remove it"),
];

/// Severity, rule and fix for a name that is not a key. `None` for names with a part that the
/// operator chooses: settings of config providers and ranges of policies.
pub(crate) fn check(name: &str) -> Option<(Severity, &'static str, &'static str)> {
    const FIX: &str = "correct the name or remove it";
    let starts = |start: &str| name.starts_with(start);
    if starts("config.providers.") || starts(REPORTER_LISTENER) || keys::range_key(name).is_some() {
        return None;
    }
    if let Some((_, fix)) = REMOVED.iter().find(|(start, _)| starts(start)) {
        return Some((Warning, "no release since 4.0 reads it", fix));
    }
    let of_brokers = [
        "rlmm.config.",
        "rsm.config.",
        "client.quota.callback.static.",
    ];
    Some(if of_brokers.into_iter().any(starts) {
        (Warning, "only brokers read it", SHARED)
    } else if starts("kraftd.") {
        (Unsupported, "kraftd has no key of this name", FIX)
    } else {
        (Warning, UNREAD, RENAME)
    })
}
