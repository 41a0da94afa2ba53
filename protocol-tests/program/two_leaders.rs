//! A controller that learns of a second leader of its epoch.

use kafka_protocol::messages::BeginQuorumEpochRequest;
use kafka_protocol::messages::begin_quorum_epoch_request::{PartitionData, TopicData};
use kafka_protocol::protocol::StrBytes;

use crate::setup::controller::Kraftd;
use crate::setup::node::CLUSTER;
use crate::setup::requests::call;

#[test]
fn second_leader_ends_the_process_with_both_ids() {
    let mut kraftd = Kraftd::start(&[]);
    let partition = PartitionData::default()
        .with_leader_id(7.into())
        .with_leader_epoch(1);
    let topic = TopicData::default()
        .with_topic_name(StrBytes::from("__cluster_metadata").into())
        .with_partitions(vec![partition]);
    let request = BeginQuorumEpochRequest::default().with_topics(vec![topic]);
    let without_cluster = kraftd.call(0, &request);
    assert_eq!(without_cluster.topics[0].partitions[0].error_code, 42);

    // A response would stop the other leader, too.
    let request = request.with_cluster_id(Some(CLUSTER.into()));
    assert!(call(kraftd.connect(), 0, &request).is_none());
    kraftd.await_line("Stopped to prevent damage: Epoch 1 has two leaders, node 1 and node 7");
    assert_eq!(kraftd.server.until_ends().code(), Some(1));
}
