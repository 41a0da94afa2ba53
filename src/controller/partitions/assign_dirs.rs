//! AssignReplicasToDirs (KIP-858): a broker with several log directories reports the directory of
//! its replicas.

use std::collections::BTreeSet;

use kafka_protocol::messages::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse,
    assign_replicas_to_dirs_response as reply,
};

use super::leaders::{self, Cause, ElectionConfigs};
use super::partition_change::{Change, Rules};
use crate::controller::brokers::register_broker::check_epoch;
use crate::controller::{Decision, Reply, View, bounded_items, check_item_limit};
use crate::image::TopicRef;
use crate::records::VersionedRecord;
use crate::types::{ApiError, BrokerEpoch, ErrorCode, NodeId, PartitionId, Uuid};

/// Writes each new assignment; replicas in an offline directory leave the in-sync set.
///
/// # Errors
/// UNSUPPORTED_VERSION below 3.7-IV2; STALE_BROKER_EPOCH; POLICY_VIOLATION if there are too many
/// assignments.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    request: AssignReplicasToDirsRequest,
) -> Result<Decision, ApiError> {
    let rules = Rules::of(view.image);
    if !rules.metadata_version.directory_assignment() {
        return Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            "Directory assignment is not supported yet.",
        ));
    }
    let id = NodeId(request.broker_id.0);
    let broker = check_epoch(view, id, BrokerEpoch(request.broker_epoch))?;
    let topics = || request.directories.iter().flat_map(|it| &it.topics);
    bounded_items(topics().map(|topic| topic.partitions.len()).sum())?;
    check_item_limit(request.directories.len() + topics().count())?;
    let configs = ElectionConfigs::new(view);
    let mut records = Vec::new();
    let mut offline = BTreeSet::new();
    let mut directories = Vec::with_capacity(request.directories.len());
    for directory in request.directories {
        let is_online = broker.has_online_dir(directory.id);
        let mut topics = Vec::with_capacity(directory.topics.len());
        for requested in directory.topics {
            let topic = view.image.topic_by_id(requested.topic_id);
            let topic = topic.map(|it| (it, configs.of_topic(it).min_isr));
            let indexes = requested
                .partitions
                .into_iter()
                .map(|it| it.partition_index);
            let partitions = indexes.map(|index| {
                let code = assign(rules, topic, index, (id, directory.id), &mut records).err();
                if code.is_none() && !is_online {
                    offline.insert((requested.topic_id, PartitionId(index)));
                }
                reply::PartitionData::default()
                    .with_partition_index(index)
                    .with_error_code(code.map_or(0, ErrorCode::code))
            });
            let partitions = partitions.collect();
            let topic = reply::TopicData::default().with_topic_id(requested.topic_id);
            topics.push(topic.with_partitions(partitions));
        }
        let directory = reply::DirectoryData::default().with_id(directory.id);
        directories.push(directory.with_topics(topics));
    }
    let offline = offline.into_iter().filter_map(|(topic, index)| {
        let topic = view.image.topic_by_id(topic)?;
        Some((topic, index, topic.partition(index)?))
    });
    leaders::update(view, Cause::Leaves(id), offline, &mut records);
    let reply = AssignReplicasToDirsResponse::default().with_directories(directories);
    Ok(Decision::loose(records, Reply::AssignReplicasToDirs(reply)))
}

fn assign(
    rules: Rules<'_>,
    topic: Option<(TopicRef<'_>, usize)>,
    index: i32,
    (broker, directory): (NodeId, Uuid),
    records: &mut Vec<VersionedRecord>,
) -> Result<(), ErrorCode> {
    let (topic, min_isr) = topic.ok_or(ErrorCode::UnknownTopicId)?;
    let id = PartitionId(index);
    let old = topic
        .partition(id)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !old.replicas().contains(&broker.0) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    // The change may elect a leader, but not the replica that it puts in an offline directory.
    let registration = rules.image.broker(broker);
    let is_online = registration.is_some_and(|it| it.has_online_dir(directory));
    let may_lead =
        |it| rules.may_lead(old, it) && (is_online || it != broker.0 || it == old.leader());
    let change = Change::new(rules, (topic, id, old), min_isr).may_lead(&may_lead);
    records.extend(change.directory(broker.0, directory).record());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::Request;
    use crate::controller::tests::{World, partition, reply, summary};
    use kafka_protocol::messages::BrokerId;
    use kafka_protocol::messages::assign_replicas_to_dirs_request as requested;

    const TOPIC: Uuid = Uuid::from_u128(0x70);
    const A: Uuid = Uuid::from_u128(0x1001);
    const B: Uuid = Uuid::from_u128(0x1011);
    const LOST: Uuid = Uuid::from_u128(0x1099);
    const OTHER: Uuid = Uuid::from_u128(0x1002);

    /// Broker 1 has directories A and B, broker 2 one; a partition on both, led by 1 in A.
    fn world() -> World {
        let mut world = World::at_level(33);
        world.broker(1, &[A, B]);
        world.broker(2, &[OTHER]);
        world.topic("t", TOPIC, vec![partition(&[1, 2], &[1, 2], 1)]);
        world
    }

    fn request(world: &World, broker: i32, directory: Uuid, index: i32) -> Request {
        let partition = requested::PartitionData::default().with_partition_index(index);
        let topic = requested::TopicData::default()
            .with_topic_id(TOPIC)
            .with_partitions(vec![partition]);
        let directory = requested::DirectoryData::default()
            .with_id(directory)
            .with_topics(vec![topic]);
        let known = world.image.broker(NodeId(broker));
        let epoch = known.map_or(0, |it| it.epoch.0);
        Request::AssignReplicasToDirs(
            AssignReplicasToDirsRequest::default()
                .with_broker_id(BrokerId(broker))
                .with_broker_epoch(epoch)
                .with_directories(vec![directory]),
        )
    }

    /// The error code of the partition, and the records.
    fn assign(world: &mut World, request: Request) -> (i16, Vec<String>) {
        let decision = world.take(0, request).unwrap();
        let reply = reply!(decision.reply, AssignReplicasToDirs);
        let code = reply.directories[0].topics[0].partitions[0].error_code;
        (code, decision.records.iter().map(summary).collect())
    }

    #[test]
    fn new_directory_is_written_once() {
        let mut world = world();
        let request = request(&world, 1, B, 0);
        let expected = vec!["p0, directories [17, 2]".to_owned()];
        assert_eq!(assign(&mut world, request.clone()), (0, expected));
        assert_eq!(assign(&mut world, request), (0, Vec::new()));
    }

    #[test]
    fn replica_in_offline_directory_leaves_the_isr() {
        let mut world = world();
        let request = request(&world, 1, LOST, 0);
        let expected = ["p0, directories [153, 2]", "p0, isr [2], leader 2"];
        assert_eq!(assign(&mut world, request).1, expected);
    }

    #[test]
    fn replica_in_offline_directory_is_not_elected() {
        for (directory, leader) in [(LOST, -1), (B, 1)] {
            let mut world = World::at_level(33);
            world.broker(1, &[A, B]);
            world.topic("t", TOPIC, vec![partition(&[1], &[1], -1)]);
            let request = request(&world, 1, directory, 0);
            assert_eq!(assign(&mut world, request).0, 0);
            assert_eq!(world.image.partitions().next().unwrap().2.leader(), leader);
        }
    }

    #[test]
    fn invalid_assignments_are_rejected() {
        let mut world = world();
        world.broker(3, &[Uuid::from_u128(0x1003)]);
        let unknown = request(&world, 1, B, 7);
        let code = ErrorCode::UnknownTopicOrPartition.code();
        assert_eq!(assign(&mut world, unknown), (code, Vec::new()));
        let stranger = request(&world, 3, B, 0);
        let code = ErrorCode::NotLeaderOrFollower.code();
        assert_eq!(assign(&mut world, stranger), (code, Vec::new()));
        let unregistered = request(&world, 9, B, 0);
        let error = world.take(0, unregistered).unwrap_err();
        assert_eq!(error.code, ErrorCode::StaleBrokerEpoch);
    }

    #[test]
    fn assignment_is_unsupported_below_3_7_iv2() {
        let mut world = World::at_level(16);
        world.broker(1, &[]);
        let request = request(&world, 1, A, 0);
        let error = world.take(0, request).unwrap_err();
        assert_eq!(error.code, ErrorCode::UnsupportedVersion);
    }
}
