//! Requests about the quorum: descriptions, and changes of voters that are rejected. An accepted
//! one would end or block a quorum of one voter.

use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::update_raft_voter_request::{KRaftVersionFeature, Listener};
use kafka_protocol::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest, UpdateRaftVoterRequest,
    add_raft_voter_request,
};
use kafka_protocol::protocol::StrBytes;

use super::{Generator, Request, text, topic_name};
use crate::harness::CLUSTER_ID;

impl Generator {
    pub(super) fn describe_quorum(&mut self) -> Request {
        let topic = *self
            .random
            .weighted(&[(8, "__cluster_metadata"), (1, "orders"), (1, "")]);
        let partition = *self.random.weighted(&[(8, 0), (1, 1), (1, -1)]);
        let partition = PartitionData::default().with_partition_index(partition);
        let topic = TopicData::default()
            .with_topic_name(topic_name(topic))
            .with_partitions(vec![partition]);
        DescribeQuorumRequest::default()
            .with_topics(vec![topic])
            .into()
    }

    /// `None` matches any cluster.
    fn some_cluster(&mut self) -> Option<StrBytes> {
        let ids = [
            (6, Some(CLUSTER_ID)),
            (1, None),
            (1, Some("AAAAAAAAQACAAAAAAAAAAQ")),
        ];
        self.random.weighted(&ids).map(text)
    }

    /// The existing voter with another directory: the controller would wait for a new one.
    pub(super) fn add_voter(&mut self) -> Request {
        let listeners = ["CONTROLLER", "OTHER"].map(|name| {
            add_raft_voter_request::Listener::default()
                .with_name(name.into())
                .with_host("localhost".into())
                .with_port(9)
        });
        let count = self.random.below(3);
        Request::AddRaftVoter(
            AddRaftVoterRequest::default()
                .with_cluster_id(self.some_cluster())
                .with_timeout_ms(1_000)
                .with_voter_id(1)
                .with_voter_directory_id(self.random.uuid())
                .with_listeners(listeners[..count].to_vec())
                .with_ack_when_committed(self.random.once_in(2)),
        )
    }

    pub(super) fn remove_voter(&mut self) -> Request {
        RemoveRaftVoterRequest::default()
            .with_cluster_id(self.some_cluster())
            .with_voter_id(*self.random.pick(&[1, 2, 3000, -1]))
            .with_voter_directory_id(self.random.uuid())
            .into()
    }

    /// Never for the leader, since Java's process stops.
    pub(super) fn update_voter(&mut self) -> Request {
        let listeners = ["CONTROLLER", "OTHER"].map(|name| {
            Listener::default()
                .with_name(text(name))
                .with_host(text("localhost"))
                .with_port(9)
        });
        let count = self.random.below(3);
        let range = KRaftVersionFeature::default()
            .with_min_supported_version(*self.random.weighted(&[(6, 0), (1, 1)]))
            .with_max_supported_version(*self.random.weighted(&[(6, 1), (1, 0)]));
        UpdateRaftVoterRequest::default()
            .with_cluster_id(self.some_cluster())
            .with_current_leader_epoch(*self.random.weighted(&[(6, 1), (1, 0), (1, 2)]))
            .with_voter_id(*self.random.pick(&[2, 3000]))
            .with_voter_directory_id(self.random.uuid())
            .with_listeners(listeners[..count].to_vec())
            .with_k_raft_version_feature(range)
            .into()
    }
}
