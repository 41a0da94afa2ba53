//! AssignReplicasToDirs (KIP-858): a broker with several log directories reports the directory of
//! each replica. The protections refuse some reports: those about a replaced disk, and those from a
//! second process with the same broker id.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse,
    assign_replicas_to_dirs_response as reply,
};

use super::leaders::{self, BrokerChange, ElectionConfigs};
use super::partition_change::{PartitionChangeBuilder, keep_directory};
use super::partition_of;
use super::rules::ElectionRules;
use crate::controller::brokers::register_broker::check_epoch;
use crate::controller::protections::{
    DecisionDraft, DirectoryRefusal, ProtectionPolicy, Protections, ReplacedDiskRule,
};
use crate::controller::{
    Decision, Reply, SoftState, View, check_batch_item_limit, check_item_limit,
};
use crate::image::{Broker, TopicRef};
use crate::records::Record;
use crate::types::{ApiError, BrokerEpoch, ErrorCode, NodeId, PartitionId, Uuid};

/// Handles AssignReplicasToDirs: writes each new assignment, and removes the replicas in offline
/// directories from the ISR.
///
/// # Errors
/// UNSUPPORTED_VERSION below 3.7-IV2; STALE_BROKER_EPOCH; POLICY_VIOLATION if there are too many
/// assignments. LEADER_NOT_AVAILABLE if the protections refuse all assignments. A broker backs off
/// only after an error for the whole request. After errors for single partitions, it would retry
/// and log each of them ten times a second.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &mut SoftState,
    request: AssignReplicasToDirsRequest,
) -> Result<Decision, ApiError> {
    let rules = ElectionRules::new(ProtectionPolicy::of(view));
    if !rules.metadata_version.directory_assignment() {
        return Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            "Directory assignment is not supported yet.",
        ));
    }

    let id = NodeId(request.broker_id.0);
    let broker = check_epoch(view, id, BrokerEpoch(request.broker_epoch))?;
    let topics = || {
        request
            .directories
            .iter()
            .flat_map(|directory| &directory.topics)
    };
    let assignment_count = topics().map(|topic| topic.partitions.len()).sum();
    check_batch_item_limit(assignment_count)?;
    check_item_limit(request.directories.len() + topics().count())?;

    // Find the directories that belong to a second process with the same broker id. The registered
    // process does not have them.
    let mut foreign_directories =
        BTreeSet::from_iter(request.directories.iter().map(|directory| directory.id));
    let second_processes = &soft.protections.second_processes;
    foreign_directories.retain(|directory| {
        second_processes.is_foreign_directory(view, &soft.brokers, broker, *directory)
    });

    let configs = ElectionConfigs::new(view);
    let mut directory_changes = DirectoryChanges {
        rules,
        broker,
        offline_replicas: replicas_in_offline_directories(&request, broker, &foreign_directories),
        foreign_directories,
        replaced_disk_rule: ReplacedDiskRule::new(view, &soft.brokers),
        refusals: Vec::new(),
        records: soft.protections.draft(view),
    };

    let mut directories = Vec::with_capacity(request.directories.len());
    for directory in request.directories {
        let mut topics = Vec::with_capacity(directory.topics.len());
        for requested in directory.topics {
            let topic = view.image.topic_by_id(requested.topic_id);
            let topic = topic.map(|topic| (topic, configs.of_topic(topic).min_isr));

            let mut partitions = Vec::with_capacity(requested.partitions.len());
            for partition in &requested.partitions {
                let index = PartitionId(partition.partition_index);
                let error = directory_changes
                    .assign(&mut soft.protections, topic, index, directory.id)
                    .err();
                partitions.push(
                    reply::PartitionData::default()
                        .with_partition_index(index.0)
                        .with_error_code(error.map_or(0, ErrorCode::code)),
                );
            }

            let topic = reply::TopicData::default().with_topic_id(requested.topic_id);
            topics.push(topic.with_partitions(partitions));
        }
        let directory = reply::DirectoryData::default().with_id(directory.id);
        directories.push(directory.with_topics(topics));
    }

    let refusals = &directory_changes.refusals;
    if refusals.contains(&DirectoryRefusal::CouldErase) {
        let assignments = &mut soft.protections.directory_assignments;
        assignments.on_replica_kept_offline(view, id);
    }
    let are_all_refused = assignment_count > 0 && refusals.len() == assignment_count;
    let records = directory_changes.finish(view);
    if are_all_refused && records.is_empty() {
        return Err(ErrorCode::LeaderNotAvailable.into());
    }

    let reply = AssignReplicasToDirsResponse::default().with_directories(directories);
    Ok(Decision::non_atomic(
        soft.protections.finish(view, records),
        Reply::AssignReplicasToDirs(reply),
    ))
}

/// The partitions whose replica a request assigns to an offline directory. The value is the
/// directory that the request has last recorded for the replica, or `None` if it has written no
/// record for the replica.
type OfflineReplicas = BTreeMap<(Uuid, PartitionId), Option<Uuid>>;

fn replicas_in_offline_directories(
    request: &AssignReplicasToDirsRequest,
    broker: &Broker,
    foreign_directories: &BTreeSet<Uuid>,
) -> OfflineReplicas {
    let offline_directories = request.directories.iter().filter(|directory| {
        !broker.has_online_dir(directory.id) && !foreign_directories.contains(&directory.id)
    });
    let topics = offline_directories.flat_map(|directory| &directory.topics);
    let partitions = topics.flat_map(|topic| {
        let indexes = topic
            .partitions
            .iter()
            .map(|partition| PartitionId(partition.partition_index));
        indexes.map(|index| ((topic.topic_id, index), None))
    });
    partitions.collect()
}

/// Collects the records of one AssignReplicasToDirs request. Each record is computed from the state
/// before the request. A replica in an offline directory can get several records, so only the last
/// of them may change the leader or the ISR.
struct DirectoryChanges<'a> {
    rules: ElectionRules<'a>,
    broker: &'a Broker,
    offline_replicas: OfflineReplicas,
    /// The directories in the request that belong to a second process with this broker's id.
    foreign_directories: BTreeSet<Uuid>,
    replaced_disk_rule: ReplacedDiskRule<'a>,
    refusals: Vec<DirectoryRefusal>,
    records: DecisionDraft<'a>,
}

impl<'a> DirectoryChanges<'a> {
    /// Assigns the broker's replica of one partition to `directory`. `topic` is the partition's
    /// topic and its min ISR, or `None` if the topic id is unknown.
    fn assign(
        &mut self,
        protections: &mut Protections,
        topic: Option<(TopicRef<'a>, usize)>,
        id: PartitionId,
        directory: Uuid,
    ) -> Result<(), ErrorCode> {
        let (topic, min_isr) = topic.ok_or(ErrorCode::UnknownTopicId)?;
        let partition = partition_of(topic, id.0).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let old = partition.state;
        if !old.replicas().contains(&self.broker.id.0) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }

        if self.foreign_directories.contains(&directory) {
            if old.directory_of(self.broker.id.0) == Some(directory) {
                return Ok(());
            }
            self.refusals.push(DirectoryRefusal::Foreign);
            return Err(ErrorCode::LeaderNotAvailable);
        }

        let refusal = protections.directory_assignments.decide_assignment(
            &self.replaced_disk_rule,
            partition,
            self.broker,
            directory,
        );
        if let Some(refusal) = refusal {
            self.refusals.push(refusal);
            return Err(ErrorCode::LeaderNotAvailable);
        }

        let change = PartitionChangeBuilder::new(self.rules, partition, min_isr)
            .directory(self.broker.id.0, directory);
        if let Some(recorded_directory) = self.offline_replicas.get_mut(&(topic.id(), id)) {
            // This record changes only the directory. `finish` changes the leader and the ISR.
            if let Some(record) = change.assignment_record() {
                *recorded_directory = Some(directory);
                self.records.push(record);
            }
        } else {
            self.records.add(change);
        }
        Ok(())
    }

    /// Removes the replicas in offline directories from the ISRs, and returns all records.
    fn finish(mut self, view: &View<'a>) -> DecisionDraft<'a> {
        let offline_replicas = self.offline_replicas.keys().filter_map(|&(topic, index)| {
            let partition = view.image.partition(topic, index);
            partition.filter(|partition| partition.state.replicas().contains(&self.broker.id.0))
        });
        let first_isr_change_index = self.records.len();
        leaders::update(
            view,
            BrokerChange::LeavesIsrs(self.broker.id),
            offline_replicas,
            &mut self.records,
        );

        // The ISR changes were computed from the state before the request, and may list the old
        // directories. Correct them, so that they do not undo the new assignments.
        for record in &mut self.records[first_isr_change_index..] {
            if let Record::PartitionChange(change) = &mut record.record
                && let key = (change.topic_id, PartitionId(change.partition_id))
                && let Some(&Some(directory)) = self.offline_replicas.get(&key)
            {
                keep_directory(change, self.broker.id.0, directory);
            }
        }
        self.records
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId;
    use kafka_protocol::messages::assign_replicas_to_dirs_request as requested;

    use super::*;
    use crate::controller::Request;
    use crate::controller::tests::{World, partition, reply, summary};
    use crate::records::PartitionRecord;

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
        request_for(world, broker, &[directory], index)
    }

    fn request_for(world: &World, broker: i32, directories: &[Uuid], index: i32) -> Request {
        let partition = requested::PartitionData::default().with_partition_index(index);
        let topic = requested::TopicData::default()
            .with_topic_id(TOPIC)
            .with_partitions(vec![partition]);
        let directory = requested::DirectoryData::default().with_topics(vec![topic]);
        let directories = directories.iter().map(|id| directory.clone().with_id(*id));
        let known = world.image.broker(NodeId(broker));
        let epoch = known.map_or(0, |it| it.epoch.0);
        Request::AssignReplicasToDirs(
            AssignReplicasToDirsRequest::default()
                .with_broker_id(BrokerId(broker))
                .with_broker_epoch(epoch)
                .with_directories(directories.collect()),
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

    /// Assigns the replica of broker 1 to both directories in one request. Returns the leader and
    /// the replica's directory.
    fn after_two(before: PartitionRecord, elr: i16, directories: [Uuid; 2]) -> (i32, Uuid) {
        let mut world = World::at_level(33);
        world.feature("eligible.leader.replicas.version", elr);
        world.broker(1, &[A, B]);
        world.broker(2, &[OTHER]);
        world.topic("t", TOPIC, vec![before]);
        let request = request_for(&world, 1, &directories, 0);
        assert_eq!(assign(&mut world, request).0, 0);
        let after = world.image.partitions().next().unwrap().state;
        (after.leader(), after.directory_of(1).unwrap())
    }

    #[test]
    fn partition_named_twice_has_no_leader_in_an_offline_directory() {
        let states: [(&[i32], i32); 5] = [
            (&[1], -1),
            (&[1], 1),
            (&[1, 2], -1),
            (&[1, 2], 1),
            (&[1, 2], 2),
        ];
        let pairs = [A, B, LOST].map(|first| [A, B, LOST].map(|second| [first, second]));
        for (isr, leader) in states {
            for (&pair, elr) in pairs.iter().flatten().flat_map(|it| [(it, 0), (it, 1)]) {
                let after = after_two(partition(&[1, 2], isr, leader), elr, pair);
                let case = format!("{isr:?}, leader {leader}, ELR {elr}, {pair:?}");
                assert_ne!(after, (1, LOST), "{case}");
                let can_lead = isr.contains(&2) || !pair.contains(&LOST);
                assert_eq!(after.0 != -1, can_lead, "{case}");
            }
        }
    }

    #[test]
    fn offline_leader_does_not_end_a_reassignment_that_removes_the_eligible_replica() {
        let mut world = World::at_level(33);
        world.feature("eligible.leader.replicas.version", 1);
        world.broker(1, &[A, B]);
        world.broker(2, &[OTHER]);
        let mut before = partition(&[1, 2], &[1], 1);
        before.removing_replicas = vec![2];
        before.eligible_leader_replicas = Some(vec![2]);
        world.topic("t", TOPIC, vec![before]);
        let request = request(&world, 1, LOST, 0);
        let expected = ["p0, directories [153, 2]", "p0, isr [2], leader 2, elr [1]"];
        assert_eq!(assign(&mut world, request).1, expected);
    }

    #[test]
    fn end_of_a_reassignment_keeps_the_offline_directory() {
        let mut world = World::at_level(33);
        world.broker(1, &[A, B]);
        world.broker(2, &[OTHER]);
        let mut before = partition(&[2, 1, 3], &[2], 2);
        (before.adding_replicas, before.removing_replicas) = (vec![2], vec![3]);
        world.topic("t", TOPIC, vec![before]);
        let request = request(&world, 1, LOST, 0);
        let expected = [
            "p0, directories [2, 153, 3]",
            "p0, leader 2, replicas [2, 1], removing [], adding [], directories [2, 153]",
        ];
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
            assert_eq!(
                world.image.partitions().next().unwrap().state.leader(),
                leader
            );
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
