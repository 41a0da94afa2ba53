//! Restarts of a controller with an authorizer: its responses before it knows the commit offset.

use kafka_protocol::messages::{BrokerId, TopicName, VoteRequest, vote_request};
use kafka_protocol::protocol::StrBytes;
use rustix::process::Signal;

use crate::harness::controller::{AUTHORIZER, Kraftd};
use crate::harness::node::{CLUSTER, Node};
use crate::harness::ports::free_port;
use crate::harness::requests::heartbeat;

/// Sends a vote request of node 2 and returns the error code.
fn vote(kraftd: &Kraftd) -> i16 {
    let partition = vote_request::PartitionData::default()
        .with_replica_epoch(1_000)
        .with_replica_id(BrokerId(2));
    let topic = vote_request::TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str("__cluster_metadata")))
        .with_partitions(vec![partition]);
    let request = VoteRequest::default()
        .with_cluster_id(Some(StrBytes::from_static_str(CLUSTER)))
        .with_topics(vec![topic]);
    kraftd.call(0, &request).error_code
}

/// Java's voters exit on CLUSTER_AUTHORIZATION_FAILED (31), and retry after -1.
#[test]
fn peer_not_denied_by_old_acls_after_restart() {
    for is_allowed in [true, false] {
        let node = Node::lived("static-stopped");
        let alone = format!("controller.quorum.voters=1@localhost:{}", node.port);
        node.configure(&[&alone, AUTHORIZER, "super.users=User:ANONYMOUS"].join("\n"));
        let kraftd = Kraftd::start_until(node, "active controller in epoch");
        kraftd.server.signal(Signal::USR1);
        kraftd.await_line("wrote the snapshot");
        if is_allowed {
            // Unauthenticated clients may take part in the quorum.
            let (cluster_action, cluster) = (9, (4, "kafka-cluster"));
            kraftd.allow("User:ANONYMOUS", cluster_action, cluster);
        }
        let node = kraftd.stop();

        // Without node 2 it never learns the commit offset.
        let pair = format!("{alone},2@localhost:{}", free_port());
        node.configure(&[&pair, AUTHORIZER, "super.users=User:admin"].join("\n"));
        let kraftd = Kraftd::start_until(node, "kraftd started");
        assert_eq!(vote(&kraftd), if is_allowed { 0 } else { -1 });
        assert_eq!(kraftd.call(1, &heartbeat(0, -1)).error_code, -1);
    }
}
