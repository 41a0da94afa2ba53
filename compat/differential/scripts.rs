//! Fixed sequences in which Kafka's own rules lose acknowledged messages or never end. Both sides
//! must agree at each step, and the expected states are checked against Java's records.

use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, BrokerHeartbeatRequest, BrokerId,
    CreateTopicsRequest, ListPartitionReassignmentsRequest, UnregisterBrokerRequest,
    UpdateFeaturesRequest,
};
use kraftd_core::image::Partition;
use kraftd_core::records::Record;
use kraftd_core::types::{NodeId, PartitionId};
use kraftd_harness::differential::requests::Request;

use super::generate::{delete, ids, text, topic_name};
use super::run::Run;
use crate::harness::until;

/// Brokers that no other request uses.
const A: i32 = 21;
const B: i32 = 22;
const C: i32 = 23;
const TOPIC: &str = "scripted";
const ELR: &str = "eligible.leader.replicas.version";
const SAFE_DOWNGRADE: i8 = 2;
const FENCE: i8 = 1;
const DUPLICATE_BROKER_REGISTRATION: i16 = 101;
/// The session timeout for [`restarts`]. It must outlast the requests between two heartbeats.
pub(crate) const SESSION: Duration = Duration::from_secs(6);

/// The scripts about reassignments. They leave no topic and no broker behind.
pub(crate) fn reassignments(run: &mut Run) {
    let mut script = Script { run, partition: 0 };
    for broker in [A, B, C] {
        script.register(broker);
        script.unfence(broker);
    }
    removed_replica_is_elected(&mut script);
    removed_replica_of_partition_0_is_not_elected(&mut script);
    replaced_reassignment_never_ends(&mut script);
    for broker in [A, B, C] {
        script.send(UnregisterBrokerRequest::default().with_broker_id(BrokerId(broker)));
    }
}

/// The scripts in which brokers crash and return, which they can only after their sessions end.
pub(crate) fn restarts(run: &mut Run) {
    let mut script = Script { run, partition: 0 };
    script.register(A);
    script.register(B);
    last_known_leader_is_elected(&mut script);
    last_in_sync_replica_is_elected_without_elr(&mut script);
}

/// B leads after a clean election, although a real broker would have deleted its copy.
fn removed_replica_is_elected(script: &mut Script<'_>) {
    script.create(2, &[B, A, C]);
    script.report_isr(&[B, A]);
    script.expect("leader B, replicas BAC, isr BA");
    script.reassign(Some(&[A]));
    script.expect("leader A, replicas A, isr A, elr B");
    script.reassign(Some(&[A, B, C]));
    script.expect("leader A, replicas ABC, isr A, elr B, adding BC");
    script.fence(A);
    script.expect("leader B, replicas ABC, isr B, elr A, adding BC");
    script.unfence(A);
    script.delete();
}

/// The number of replicas of partition 0 caps min.insync.replicas for the whole topic. If that
/// partition is the one with a single replica, its next change clears the ELR.
fn removed_replica_of_partition_0_is_not_elected(script: &mut Script<'_>) {
    script.create(1, &[B, A, C]);
    script.report_isr(&[B, A]);
    script.reassign(Some(&[A]));
    script.expect("leader A, replicas A, isr A, elr B");
    script.reassign(Some(&[A, B, C]));
    script.expect("leader A, replicas ABC, isr A, adding BC");
    script.fence(A);
    script.expect("replicas ABC, elr A, last known A, adding BC");
    script.unfence(A);
    script.delete();
}

/// C is both added and removed, so it is never in the final ISR, as an added replica must be.
fn replaced_reassignment_never_ends(script: &mut Script<'_>) {
    script.create(1, &[A, B]);
    script.reassign(Some(&[A, B, C]));
    script.expect("leader A, replicas ABC, isr AB, adding C");
    script.reassign(Some(&[A]));
    script.expect("leader A, replicas ABC, isr AB, adding C, removing BC");
    script.report_isr(&[A, B, C]);
    script.expect("leader A, replicas ABC, isr ABC, adding C, removing BC");
    assert!(script.is_listed(), "the reassignment is in progress");
    script.reassign(None);
    script.expect("leader A, replicas AB, isr AB");
    assert!(!script.is_listed(), "the reassignment is cancelled");
    script.delete();
}

/// An unclean election, although unclean.leader.election.enable is false.
fn last_known_leader_is_elected(script: &mut Script<'_>) {
    script.create_and_fence();
    script.expect("replicas AB, elr AB, last known A");
    script.restart_uncleanly();
    script.expect("replicas AB, last known A");
    script.unfence(B);
    script.expect("replicas AB, last known A");
    script.unfence(A);
    script.expect("leader A, replicas AB, isr A, recovering");
    script.delete();
}

/// A clean election, although A may have lost what it had not flushed.
fn last_in_sync_replica_is_elected_without_elr(script: &mut Script<'_>) {
    let off = FeatureUpdateKey::default()
        .with_feature(text(ELR))
        .with_max_version_level(0)
        .with_upgrade_type(SAFE_DOWNGRADE);
    script.send(UpdateFeaturesRequest::default().with_feature_updates(vec![off]));
    script.create_and_fence();
    script.expect("replicas AB, isr A");
    script.restart_uncleanly();
    script.expect("replicas AB, isr A");
    script.unfence(B);
    script.expect("replicas AB, isr A");
    script.unfence(A);
    script.expect("leader A, replicas AB, isr A");
}

/// Requests about one partition of [`TOPIC`].
struct Script<'a> {
    run: &'a mut Run,
    partition: i32,
}

impl Script<'_> {
    fn send(&mut self, request: impl Into<Request>) {
        self.run.play(request.into());
    }

    fn state(&self) -> Partition<'_> {
        let topic = self.run.generator.image.topic_by_name(TOPIC);
        let partition = topic.and_then(|it| it.partition(PartitionId(self.partition)));
        partition.expect("Java has created the partition")
    }

    fn epoch(&self, broker: i32) -> i64 {
        let broker = self.run.generator.image.broker(NodeId(broker));
        broker.expect("Java has registered the broker").epoch.0
    }

    /// Checks Java's state of the partition; what is empty is left out.
    #[track_caller]
    fn expect(&self, expected: &str) {
        let state = self.state();
        let leader = Vec::from_iter(Some(state.leader()).filter(|id| *id >= 0));
        let lists = [
            ("leader", leader.as_slice()),
            ("replicas", state.replicas()),
            ("isr", state.isr()),
            ("elr", state.elr()),
            ("last known", state.last_known_elr()),
            ("adding", state.adding()),
            ("removing", state.removing()),
        ];
        let lists = lists.iter().filter(|(_, brokers)| !brokers.is_empty());
        let mut parts: Vec<_> = lists
            .map(|(name, brokers)| format!("{name} {}", letters(brokers)))
            .collect();
        parts.extend(state.recovering().then(|| "recovering".to_owned()));
        assert_eq!(parts.join(", "), expected, "the partition in Java");
    }

    /// Registers a new incarnation that reports no clean shutdown.
    fn register(&mut self, broker: i32) {
        let request = self.run.generator.valid_registration(broker);
        let incarnation = request.incarnation_id;
        self.send(request.with_previous_broker_epoch(-1));
        let known = self.run.generator.image.broker(NodeId(broker));
        assert_eq!(known.map(|it| it.incarnation), Some(incarnation));
    }

    /// Waits until both sides have ended the sessions of A and B, and registers them again.
    fn restart_uncleanly(&mut self) {
        // Java fences a fenced broker again when its session ends. kraftd writes nothing.
        let mut fenced = Vec::new();
        until("Java fences both again", SESSION * 10, || {
            for logged in self.run.skip_java_records() {
                match logged.record.record {
                    Record::BrokerRegistrationChange(it) if it.fenced == FENCE => {
                        fenced.push(it.broker_id);
                    }
                    other => panic!("Java wrote {other:?} without a request"),
                }
            }
            fenced.contains(&A) && fenced.contains(&B)
        });
        for broker in [A, B] {
            // A ZooKeeper broker is always rejected: as a duplicate while the session lasts.
            let probe = self.run.generator.valid_registration(broker);
            let probe = probe.with_is_migrating_zk_broker(true);
            until("the end of a session", SESSION * 10, || {
                let responses = self.run.send_to_both(probe.clone().into());
                let mut codes = responses.iter().map(|it| &it["error_code"]);
                codes.all(|code| *code != DUPLICATE_BROKER_REGISTRATION)
            });
        }
        self.register(A);
        self.register(B);
    }

    fn fence(&mut self, broker: i32) {
        self.heartbeat(broker, true);
    }

    fn unfence(&mut self, broker: i32) {
        self.heartbeat(broker, false);
    }

    fn heartbeat(&mut self, broker_id: i32, want_fence: bool) {
        self.send(
            BrokerHeartbeatRequest::default()
                .with_broker_id(broker_id.into())
                .with_broker_epoch(self.epoch(broker_id))
                .with_current_metadata_offset(1 << 40)
                .with_want_fence(want_fence),
        );
    }

    /// Creates the topic with min.insync.replicas=2. Later requests are about its last partition.
    fn create(&mut self, partitions: i32, replicas: &[i32]) {
        let assignments = (0..partitions).map(|index| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(ids(replicas))
        });
        let configs = [
            ("min.insync.replicas", "2"),
            ("unclean.leader.election.enable", "false"),
        ];
        let configs = configs.map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(text(key))
                .with_value(Some(text(value)))
        });
        let topic = CreatableTopic::default()
            .with_name(topic_name(TOPIC))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(assignments.collect())
            .with_configs(configs.to_vec());
        self.send(CreateTopicsRequest::default().with_topics(vec![topic]));
        self.partition = partitions - 1;
    }

    /// Creates the topic on A and B, and fences both: the leader A last.
    fn create_and_fence(&mut self) {
        self.unfence(A);
        self.unfence(B);
        self.create(1, &[A, B]);
        self.fence(B);
        self.fence(A);
    }

    fn delete(&mut self) {
        self.send(delete(&[TOPIC.to_owned()]));
    }

    /// Sends the leader's AlterPartition.
    fn report_isr(&mut self, isr: &[i32]) {
        let members = isr.iter().map(|id| {
            BrokerState::default()
                .with_broker_id(BrokerId(*id))
                .with_broker_epoch(self.epoch(*id))
        });
        let state = self.state();
        let partition = PartitionData::default()
            .with_partition_index(self.partition)
            .with_leader_epoch(state.leader_epoch())
            .with_partition_epoch(state.partition_epoch())
            .with_new_isr_with_epochs(members.collect());
        let topic = self.run.generator.image.topic_by_name(TOPIC);
        let topic = TopicData::default()
            .with_topic_id(topic.expect("Java has created the topic").id())
            .with_partitions(vec![partition]);
        let request = AlterPartitionRequest::default()
            .with_broker_id(BrokerId(state.leader()))
            .with_broker_epoch(self.epoch(state.leader()))
            .with_topics(vec![topic]);
        self.send(request);
    }

    /// `None` cancels.
    fn reassign(&mut self, target: Option<&[i32]>) {
        let partition = ReassignablePartition::default()
            .with_partition_index(self.partition)
            .with_replicas(target.map(ids));
        let topic = ReassignableTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![partition]);
        self.send(AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]));
    }

    /// Whether Java lists a reassignment of the topic.
    fn is_listed(&mut self) -> bool {
        let all = ListPartitionReassignmentsRequest::default().with_topics(None);
        self.send(all.clone());
        let [java, _] = self.run.send_to_both(all.into());
        java["topics"][0]["name"] == TOPIC
    }
}

fn letters(brokers: &[i32]) -> String {
    let letters = brokers.iter().map(|id| match *id {
        A => 'A',
        B => 'B',
        C => 'C',
        _ => '?',
    });
    letters.collect()
}
