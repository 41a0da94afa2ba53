//! A static voter whose advertised address does not work.

use kafka_protocol::messages::DescribeQuorumRequest;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::protocol::StrBytes;

use crate::setup::controller::Kraftd;
use crate::setup::node::{CLUSTER, Node};

/// The core decides by this entry which address a leader announces, and records at an upgrade.
#[test]
fn static_voter_has_its_listed_address_in_the_voter_set() {
    let node = Node::new();
    let port = node.port;
    node.configure(&format!(
        "controller.quorum.voters=1@controller-1.invalid:{port}\n\
         advertised.listeners=CONTROLLER://localhost:{port}\n"
    ));
    node.format(CLUSTER, &[]).assert(0, "");
    let kraftd = Kraftd::start_until(node, "active controller in epoch");

    let topic = TopicData::default()
        .with_topic_name(StrBytes::from("__cluster_metadata").into())
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let nodes = kraftd.call(2, &request).nodes;
    assert_eq!(nodes[0].listeners[0].host.as_str(), "controller-1.invalid");
}
