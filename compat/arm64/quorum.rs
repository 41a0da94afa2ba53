//! Two arm64 voters and an x86 voter serve a Java broker over TLS.

use super::{LARGE_PAGES, SMALL_PAGES, start_emulated};
use crate::harness::security::Protocol;
use crate::harness::stores::Store;
use crate::harness::{BROKER, Builder, Cluster, Kind, Voters, release};

const X86: i32 = 1;
const ARM64: [i32; 2] = [2, 3];
const MESSAGES: &str = "100";

/// The topic exists only once a majority of the voters has its records.
#[track_caller]
fn use_new_topic(cluster: &mut Cluster, topic: &str) {
    cluster.job("create", &[topic, "2", "retention.ms=3600000"]);
    cluster.job("produce", &[topic, MESSAGES, "idempotent"]);
    cluster.job("consume", &[topic, MESSAGES]);
}

#[runs::with_suite]
fn arm64_voters_serve_a_broker_over_tls_beside_an_x86_voter() {
    let mut cluster = Builder::quorum(Voters::Static, &[Kind::Kraftd; 3])
        .secured(Protocol::Ssl(Store::Pem))
        .brokers(release(), &[BROKER])
        .broker_lines(&["offsets.topic.num.partitions=1"])
        .build();
    for id in cluster.controllers() {
        cluster.format(id, &[]);
    }
    cluster.start(X86);
    for (id, page_bytes) in ARM64.into_iter().zip([SMALL_PAGES, LARGE_PAGES]) {
        start_emulated(&mut cluster, id, page_bytes);
    }
    cluster.until_caught_up();

    // Without the x86 voter, the broker can only register with an arm64 leader.
    cluster.stop(X86);
    cluster.until_led(&[X86]);
    cluster.launch_nodes(&[BROKER]);
    use_new_topic(&mut cluster, "arm64-alone");

    // Without the arm64 follower, each commit needs both architectures.
    cluster.start(X86);
    cluster.until_caught_up();
    let leader = cluster.leader();
    let follower = ARM64.into_iter().find(|id| *id != leader);
    let follower = follower.expect("only one voter leads");
    cluster.kill(follower);
    use_new_topic(&mut cluster, "both-architectures");
    println!(
        "voter {} led the voters of both architectures",
        cluster.leader()
    );

    // Each architecture continues on a directory that the other one has written.
    cluster.start(follower);
    cluster.until_caught_up();
    cluster.stop(X86);
    start_emulated(&mut cluster, X86, LARGE_PAGES);
    cluster.until_caught_up();
    use_new_topic(&mut cluster, "swapped");
}
