//! The requests of `kraftd elect` to the active controller. Both need ALTER on the cluster.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{self as m, BrokerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::types::{ApiError, ErrorCode};

use super::connection::Connection;
use super::errors::{PeerError, garbage};
use crate::wire::raft::client_requests as apis;
use crate::wire::shapes;

const UNCLEAN_ELECTION: i8 = 1;
/// The timeout in the requests. Kafka's tools send the same one.
const REQUEST_TIMEOUT_MS: i32 = 30_000;

/// A topic name and a partition index.
type TopicPartition<'a> = (&'a str, i32);
/// The rejection of the request, or the error of each partition in the order of the request.
pub type Changes = Result<Result<Vec<Option<ApiError>>, ErrorCode>, PeerError>;

impl Connection {
    pub async fn reassign(&mut self, targets: &[(TopicPartition<'_>, &[i32])]) -> Changes {
        let partitions = targets.iter().map(|&((topic, index), ids)| {
            let replicas = ids.iter().copied().map(BrokerId).collect();
            let partition = ReassignablePartition::default().with_partition_index(index);
            (topic, partition.with_replicas(Some(replicas)))
        });
        let topics = by_topic(partitions).map(|(name, all)| {
            ReassignableTopic::default()
                .with_name(name)
                .with_partitions(all)
        });
        let request = m::AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(REQUEST_TIMEOUT_MS)
            .with_topics(topics.collect());

        let response = self.call(apis::REASSIGN, &request, &shapes::REASSIGN_RESPONSE);
        let response: m::AlterPartitionReassignmentsResponse = response.await?;

        let results = response.responses.iter().flat_map(|topic| {
            topic.partitions.iter().map(|result| {
                let name = (topic.name.as_str(), result.partition_index);
                (name, (result.error_code, result.error_message.as_deref()))
            })
        });
        let names = targets.iter().map(|(name, _)| *name);
        results_in_request_order(response.error_code, names, &results.collect())
    }

    pub async fn elect_unclean(&mut self, partitions: &[TopicPartition<'_>]) -> Changes {
        let topics = by_topic(partitions.iter().copied()).map(|(name, all)| {
            TopicPartitions::default()
                .with_topic(name)
                .with_partitions(all)
        });
        let request = m::ElectLeadersRequest::default()
            .with_election_type(UNCLEAN_ELECTION)
            .with_timeout_ms(REQUEST_TIMEOUT_MS)
            .with_topic_partitions(Some(topics.collect()));

        let shape = &shapes::ELECT_LEADERS_RESPONSE;
        let response = self.call(apis::ELECT_LEADERS, &request, shape);
        let response: m::ElectLeadersResponse = response.await?;

        let results = response.replica_election_results.iter().flat_map(|topic| {
            topic.partition_result.iter().map(|result| {
                let name = (topic.topic.as_str(), result.partition_id);
                (name, (result.error_code, result.error_message.as_deref()))
            })
        });
        let names = partitions.iter().copied();
        results_in_request_order(response.error_code, names, &results.collect())
    }
}

fn by_topic<'a, T>(
    items: impl Iterator<Item = (&'a str, T)>,
) -> impl Iterator<Item = (TopicName, Vec<T>)> {
    let mut topics = BTreeMap::<_, Vec<T>>::new();
    items.for_each(|(topic, item)| topics.entry(topic).or_default().push(item));
    let topics = topics.into_iter();
    topics.map(|(name, all)| (TopicName(StrBytes::from_string(name.to_owned())), all))
}

/// Puts the results of a response into the order of the request.
fn results_in_request_order<'a>(
    code: i16,
    names: impl Iterator<Item = TopicPartition<'a>>,
    results: &BTreeMap<TopicPartition<'a>, (i16, Option<&str>)>,
) -> Changes {
    if code != 0 {
        return Ok(Err(ErrorCode::of(code)));
    }

    let errors = names.map(|name| {
        let &(code, message) = results.get(&name)?;
        Some((code != 0).then(|| ApiError {
            code: ErrorCode::of(code),
            message: message.map(str::to_owned),
        }))
    });
    let errors: Option<_> = errors.collect();
    let errors = errors.ok_or_else(|| garbage("the response lacks a partition"))?;
    Ok(Ok(errors))
}
