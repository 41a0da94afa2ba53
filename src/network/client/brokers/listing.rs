//! Requests for what a broker tells any client: partitions, reassignments, configs and disks.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages as m;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::describe_topic_partitions_response as described;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use kraftd_common::directory::Directory;
use kraftd_common::layers::{Layer, Layers, Place, Question};
use kraftd_common::reason::{Permission, Reason};
use kraftd_core::controller::security::authorize::Operation;
use kraftd_core::image::configs;
use kraftd_core::records::PartitionRecord;
use kraftd_core::types::ids::{DIR_LOST, DIR_UNASSIGNED};
use kraftd_core::types::{ErrorCode, Uuid};

use crate::client::peer::connection::Connection;
use crate::client::peer::errors::{PeerError, garbage};
use crate::wire::check::Shape;
use crate::wire::raft::client_requests::{self as apis, Api};
use crate::wire::raft::client_responses::Garbage;
use crate::wire::shapes;

/// A DescribeLogDirs response with more directories than this counts as invalid.
const DIRECTORIES_MAX: usize = 256;
/// Larger reported sizes of volumes and replicas are capped at this value.
const VOLUME_BYTES_MAX: i64 = i64::MAX / 1_000;
/// Longer reported topic names and directory paths are cut to this length.
const NAME_BYTES_MAX: usize = 249;
/// The size that a managed service reports if it hides the sizes of its volumes.
const UNKNOWN_SIZE: i64 = -1;

/// A topic name and a partition index.
pub type Position = (String, i32);
/// The replicas that each reassignment adds, and those that it removes.
pub type Reassignments = BTreeMap<Position, [Vec<i32>; 2]>;

/// One page of a listing of partitions, each with the name of its topic.
pub struct Page {
    pub partitions: Vec<(String, PartitionRecord)>,
    pub next: Option<Position>,
}

impl Connection {
    /// The log directories; `None` without DESCRIBE on the cluster.
    pub async fn list_directories(
        &mut self,
        with_sizes: bool,
    ) -> Result<Option<Vec<Directory>>, PeerError> {
        let request =
            m::DescribeLogDirsRequest::default().with_topics((!with_sizes).then(Vec::new));
        let shape = std::slice::from_ref(&shapes::DIRECTORIES_RESPONSE);
        let response = self.call_large(apis::DESCRIBE_DIRECTORIES, &request, shape);
        let response: m::DescribeLogDirsResponse = response.await?;
        if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
            return Ok(None);
        }

        let all: Option<Vec<_>> = response.results.iter().map(directory).collect();
        match all.filter(|all| (1..=DIRECTORIES_MAX).contains(&all.len())) {
            Some(all) => Ok(Some(all)),
            None => Err(garbage("the sizes of its log directories are invalid")),
        }
    }

    /// Lists one page of the partitions of `topics`. Without `topics` it lists those of all topics,
    /// and the broker logs each topic on which the principal lacks DESCRIBE.
    pub async fn list_partitions(
        &mut self,
        topics: &[String],
        from: Option<Position>,
    ) -> Result<Page, PeerError> {
        let topics = topics
            .iter()
            .map(|name| TopicRequest::default().with_name(m::TopicName(name.clone().into())));
        let cursor = from.clone().map(|(topic, index)| {
            let cursor = Cursor::default().with_partition_index(index);
            cursor.with_topic_name(m::TopicName(topic.into()))
        });
        let request = m::DescribeTopicPartitionsRequest::default()
            .with_cursor(cursor)
            .with_topics(topics.collect());

        let shapes = &shapes::PARTITION_PAGES;
        let response = self.call_large(apis::DESCRIBE_PARTITIONS, &request, shapes);
        let response: m::DescribeTopicPartitionsResponse = response.await?;

        let next = response.next_cursor;
        let next = next.map(|cursor| (cursor.topic_name.to_string(), cursor.partition_index));
        if next.is_some() && next <= from {
            let text = "the cursor in its DescribeTopicPartitions responses does not advance";
            return Err(garbage(text));
        }

        let partitions = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().filter_map(|listed| {
                let name = topic.name.as_ref()?.to_string();
                Some((name, record(topic.topic_id, listed)))
            })
        });
        let partitions = partitions.collect();
        Ok(Page { partitions, next })
    }

    /// Lists the reassignments in progress. Needs DESCRIBE on the cluster, and an active
    /// controller.
    pub async fn list_reassignments(
        &mut self,
    ) -> Result<Result<Reassignments, ErrorCode>, PeerError> {
        let request = m::ListPartitionReassignmentsRequest::default().with_topics(None);
        let shape = std::slice::from_ref(&shapes::REASSIGNMENTS_RESPONSE);
        let response = self.call_large(apis::LIST_REASSIGNMENTS, &request, shape);
        let response: m::ListPartitionReassignmentsResponse = response.await?;
        if response.error_code != 0 {
            return Ok(Err(ErrorCode::of(response.error_code)));
        }

        let all = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|listed| {
                let lists = [ids(&listed.adding_replicas), ids(&listed.removing_replicas)];
                ((topic.name.to_string(), listed.partition_index), lists)
            })
        });
        Ok(Ok(all.collect()))
    }

    /// Describes the groups, and returns the error code of each. The broker logs each denied group,
    /// so the first group is sent alone, and a denial ends the query.
    pub(super) async fn describe_groups(
        &mut self,
        names: &[&str],
    ) -> Result<Result<Vec<ErrorCode>, Reason>, PeerError> {
        if !self.supports(apis::DESCRIBE_GROUPS) {
            let text = "brokers before Kafka 4.0 do not report this";
            return Ok(Err(Reason::Other(text.to_owned())));
        }

        let mut codes = BTreeMap::new();
        let shape = std::slice::from_ref(&shapes::GROUPS_RESPONSE);
        let (first, rest) = names.split_at(names.len().min(1));
        for batch in [first, rest].into_iter().filter(|batch| !batch.is_empty()) {
            let ids = batch.iter().map(|&name| m::GroupId(name.to_owned().into()));
            let request = m::DescribeGroupsRequest::default().with_groups(ids.collect());
            let response = self.call_large(apis::DESCRIBE_GROUPS, &request, shape);
            let response: m::DescribeGroupsResponse = response.await?;

            for group in &response.groups {
                codes.insert(group.group_id.to_string(), ErrorCode::of(group.error_code));
            }
            let is_denial = |code: &ErrorCode| *code == ErrorCode::GroupAuthorizationFailed;
            if codes.values().any(is_denial) {
                return Ok(Err(Reason::Denied(Permission::DescribeGroups)));
            }
        }

        let code_of = |name: &&str| codes.get(*name).copied().ok_or(Reason::Unanswered);
        Ok(names.iter().map(code_of).collect())
    }

    /// The configs of the topics of `question`. The broker logs no denial for a topic that the
    /// user may describe.
    pub async fn list_topic_settings(
        &mut self,
        question: &Question,
    ) -> Result<BTreeMap<String, Result<Layers, ErrorCode>>, PeerError> {
        let closed = self
            .list_topics_without(Operation::DescribeConfigs, &question.topics)
            .await?;
        let open = question.topics.iter().filter(|name| !closed.contains(name));
        let open = Vec::from_iter(open.cloned());

        let mut found = self.list_settings(configs::TOPIC, &open, question).await?;
        let denial = |name| (name, Err(ErrorCode::TopicAuthorizationFailed));
        found.extend(closed.into_iter().map(denial));
        Ok(found)
    }

    /// The configs of resources, by name.
    pub(super) async fn list_settings(
        &mut self,
        kind: i8,
        names: &[String],
        question: &Question,
    ) -> Result<BTreeMap<String, Result<Layers, ErrorCode>>, PeerError> {
        let encode = |key: &&'static str| StrBytes::from_static_str(key);
        let keys: Option<Vec<_>> = question.keys.map(|keys| keys.iter().map(encode).collect());
        let resources = names.iter().map(|name| {
            DescribeConfigsResource::default()
                .with_resource_type(kind)
                .with_resource_name(name.clone().into())
                .with_configuration_keys(keys.clone())
        });
        let request = m::DescribeConfigsRequest::default()
            .with_include_synonyms(question.with_synonyms)
            .with_resources(resources.collect());

        let shape = std::slice::from_ref(&shapes::DESCRIBE_CONFIGS_RESPONSE);
        let response = self.call_large(apis::DESCRIBE_CONFIGS, &request, shape);
        let response: m::DescribeConfigsResponse = response.await?;

        let all = response.results.iter().map(|resource| {
            let shown = resource.configs.iter().filter(|entry| !entry.is_sensitive);
            let configs = shown.map(|entry| {
                // Without synonyms, the effective value is the only layer.
                let effective = (&entry.name, &entry.value, entry.config_source);
                let synonyms = entry.synonyms.iter();
                let synonyms = synonyms.map(|other| (&other.name, &other.value, other.source));
                let all = synonyms.chain(entry.synonyms.is_empty().then_some(effective));
                (entry.name.to_string(), all.filter_map(layer).collect())
            });
            let result = match resource.error_code {
                0 => Ok(configs.collect()),
                code => Err(ErrorCode::of(code)),
            };
            (resource.resource_name.to_string(), result)
        });
        Ok(all.collect())
    }

    /// Sends a request whose response has one of `shapes`, and may have more elements than a
    /// response of a controller.
    pub(super) async fn call_large<M: Decodable>(
        &mut self,
        api: Api,
        request: &impl Encodable,
        shapes: &[Shape],
    ) -> Result<M, PeerError> {
        let (version, body) = self.send_message(api, request).await?;
        Ok(decode(shapes, version, body)?)
    }
}

pub(super) fn decode<M: Decodable>(
    shapes: &[Shape],
    version: i16,
    mut body: Bytes,
) -> Result<M, Garbage> {
    let fits = |shape: &Shape| shape.check(&body, version).is_ok();
    if !shapes.iter().any(fits) {
        return Err(Garbage("the response is invalid or too large".to_owned()));
    }
    M::decode(&mut body, version).map_err(|error| Garbage(error.to_string()))
}

/// Converts the report of one log directory; `None` if its sizes are invalid. The sizes are capped,
/// because an elastic file system reports the highest number as its size.
fn directory(result: &m::describe_log_dirs_response::DescribeLogDirsResult) -> Option<Directory> {
    let cut = |text: &str| text[..text.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
    let mut topics = Vec::new();
    let mut copies = Vec::new();
    for topic in &result.topics {
        let sizes = |is_copy: bool| {
            let replicas = topic.partitions.iter();
            replicas
                .filter(move |replica| replica.is_future_key == is_copy)
                .map(|replica| {
                    let bytes = replica.partition_size.clamp(0, VOLUME_BYTES_MAX);
                    (replica.partition_index, bytes)
                })
        };
        topics.push((cut(&topic.name), sizes(false).collect()));
        let copied = sizes(true)
            .map(|(_, bytes)| bytes)
            .reduce(i64::saturating_add);
        copies.extend(copied.map(|bytes| (cut(&topic.name), bytes)));
    }

    let is_offline = result.error_code != 0;
    let is_hidden = result.total_bytes == UNKNOWN_SIZE || result.usable_bytes == UNKNOWN_SIZE;
    let is_valid =
        result.total_bytes > 0 && (0..=result.total_bytes).contains(&result.usable_bytes);
    let size = |bytes: i64| {
        if is_hidden {
            0
        } else {
            bytes.min(VOLUME_BYTES_MAX)
        }
    };
    (is_offline || is_hidden || is_valid).then(|| Directory {
        is_offline,
        path: cut(&result.log_dir),
        total: size(result.total_bytes),
        free: size(result.usable_bytes),
        topics,
        copies,
    })
}

fn layer((key, value, source): (&StrBytes, &Option<StrBytes>, i8)) -> Option<Layer> {
    Some(Layer {
        key: key.to_string(),
        value: value.as_ref()?.trim().to_owned(),
        place: match source {
            1 => Place::Topic,
            2 => Place::Broker,
            3 => Place::Cluster,
            4 => Place::File,
            _ => Place::Default,
        },
    })
}

pub(super) fn ids(brokers: &[m::BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

/// The directory id of each replica: the lost directory if it is offline, else unassigned.
pub(super) fn directories(replicas: &[m::BrokerId], offline: &[m::BrokerId]) -> Vec<Uuid> {
    Vec::from_iter(replicas.iter().map(|id| {
        if offline.contains(id) {
            DIR_LOST
        } else {
            DIR_UNASSIGNED
        }
    }))
}

fn record(
    topic_id: Uuid,
    listed: &described::DescribeTopicPartitionsResponsePartition,
) -> PartitionRecord {
    PartitionRecord {
        topic_id,
        partition_id: listed.partition_index,
        replicas: ids(&listed.replica_nodes),
        isr: ids(&listed.isr_nodes),
        leader: listed.leader_id.0,
        leader_epoch: listed.leader_epoch,
        directories: directories(&listed.replica_nodes, &listed.offline_replicas),
        eligible_leader_replicas: listed.eligible_leader_replicas.as_deref().map(ids),
        last_known_elr: listed.last_known_elr.as_deref().map(ids),
        ..PartitionRecord::default()
    }
}

#[cfg(test)]
mod tests {
    use m::describe_log_dirs_response as reported;

    use super::*;

    #[test]
    fn copy_of_a_move_is_no_replica() {
        let replicas =
            [(0, 70, false), (1, 5, true), (2, 0, true)].map(|(index, size, is_copy)| {
                reported::DescribeLogDirsPartition::default()
                    .with_partition_index(index)
                    .with_partition_size(size)
                    .with_is_future_key(is_copy)
            });
        let topic = reported::DescribeLogDirsTopic::default()
            .with_name(m::TopicName("t".into()))
            .with_partitions(replicas.into());
        let result = reported::DescribeLogDirsResult::default()
            .with_total_bytes(100)
            .with_usable_bytes(25)
            .with_topics(vec![topic]);
        let found = directory(&result).unwrap();
        assert_eq!(found.topics, [("t".to_owned(), vec![(0, 70)])]);
        assert_eq!(found.copies, [("t".to_owned(), 5)]);
    }
}
