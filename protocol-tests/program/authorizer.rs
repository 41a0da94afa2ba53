//! Restarts of a controller with an authorizer: its responses before it knows the commit offset.

use kafka_protocol::messages::{BrokerId, TopicName, VoteRequest, vote_request};
use kafka_protocol::protocol::StrBytes;
use kraftd_harness::ports::free_port;
use kraftd_harness::timeout::Timeout;
use rustix::process::Signal;

use crate::setup::controller::{AUTHORIZER, Kraftd};
use crate::setup::node::{CLUSTER, Node};
use crate::setup::requests::heartbeat;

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

/// librdkafka reports REQUEST_TIMED_OUT (7) as a success if the timeout was 0.
#[test]
fn timeout_of_zero_does_not_hide_a_refusal() {
    use kafka_protocol::messages as km;
    let name = || TopicName("t".into());
    let new = km::create_topics_request::CreatableTopic::default().with_name(name());
    let create = km::CreateTopicsRequest::default()
        .with_topics(vec![new])
        .with_timeout_ms(0);
    let grown = km::create_partitions_request::CreatePartitionsTopic::default().with_name(name());
    let grow = km::CreatePartitionsRequest::default().with_topics(vec![grown]);
    let delete = km::DeleteTopicsRequest::default().with_topic_names(vec![name()]);
    let elect = km::ElectLeadersRequest::default()
        .with_topic_partitions(None)
        .with_timeout_ms(0);
    for (line, expected) in [
        ("delete.topic.enable=false", [29, 29, 73, 31]),
        ("super.users=User:ANONYMOUS", [7; 4]),
    ] {
        let kraftd = Kraftd::start(&[AUTHORIZER, line]);
        let codes = || {
            [
                kraftd.call(7, &create).topics[0].error_code,
                kraftd.call(3, &grow).results[0].error_code,
                kraftd.call(5, &delete).responses[0].error_code,
                kraftd.call(2, &elect).error_code,
            ]
        };
        // The authorizer answers only after the first commit.
        let mut timeout = Timeout::new(std::time::Duration::from_secs(30));
        while codes().contains(&-1) && timeout.lasts() {}
        assert_eq!(codes(), expected);
    }
}
