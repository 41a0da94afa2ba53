//! The nodes and the first files of a cluster. Clients log in with SCRAM, and all nodes have
//! the authorizer.

use std::fs;
use std::path::Path;

use crate::harness::security::password;
use crate::harness::{Builder, Cluster, Kind, Roles, Voters, release};

/// The ids of brokers and combined nodes.
pub(super) const BROKERS: [i32; 3] = [1, 2, 3];
/// The ids of separate controllers. Controller 11 shares the machine of broker 1, and so on.
pub(super) const CONTROLLERS: [i32; 3] = [11, 12, 13];
pub(super) const ADMIN: &str = "admin";
pub(super) const METADATA: &str = "__cluster_metadata-0";

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
/// They make a slip quick.
pub(super) const SHORT_TIMEOUTS: [&str; 2] = [
    "broker.heartbeat.interval.ms=250",
    "broker.session.timeout.ms=5000",
];
/// Few threads, and three defaults for topics.
const COMMON: [&str; 11] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "auto.create.topics.enable=false",
    "log.cleaner.dedupe.buffer.size=2097152",
    "log.index.size.max.bytes=4096",
    // The retention deletes a restored segment whose time index is wrong.
    "log.initial.task.delay.ms=0",
    "log.retention.check.interval.ms=250",
    "num.io.threads=2",
    "num.network.threads=1",
    "num.partitions=2",
    "log.retention.hours=999",
    "message.max.bytes=2000000",
];

/// Each machine is a loopback address.
pub(super) fn host(id: i32) -> String {
    format!("127.0.0.{}", id % 10)
}

pub(super) fn write(path: &Path, lines: &[String]) {
    fs::create_dir_all(path.parent().expect("a folder")).expect("a writable directory");
    fs::write(path, lines.join("\n") + "\n").expect("a writable directory");
}

/// All nodes that a procedure can have. The files list these voters.
pub(super) fn nodes(
    quorum: Voters,
    roles: Roles,
    kind: Kind,
    voters: &[i32],
    timeouts: &[&str],
) -> Cluster {
    let mut cluster = Builder::new(quorum)
        .nodes(roles, Kind::Java(release()), &BROKERS)
        .nodes(Roles::Controller, kind, &CONTROLLERS)
        .http()
        .client_listener("CLIENT")
        .lines(&[&COMMON, timeouts].concat())
        .broker_lines(&[
            "inter.broker.listener.name=CLIENT",
            "sasl.enabled.mechanisms=SCRAM-SHA-512",
            "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
            &format!("listener.name.client.scram-sha-512.{}", jaas(ADMIN)),
        ])
        .build();
    for id in BROKERS.into_iter().chain(CONTROLLERS) {
        let node = cluster.node_mut(id);
        (node.host, node.is_voter) = (host(id), voters.contains(&id));
        node.listed = Some(voters.to_vec());
    }
    cluster
}

pub(super) fn jaas(user: &str) -> String {
    let password = password(user);
    format!("sasl.jaas.config={SCRAM} username=\"{user}\" password=\"{password}\";")
}
