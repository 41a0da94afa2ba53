//! Events between two slices of an AlterPartition request. `invariants/controller/isr_slices.rs`
//! checks the slices and the response; this script only asserts that it reaches each event.
//!
//! Its brokers have no process, so the script alone decides when their requests arrive.

use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::broker_registration_request::Feature;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{
    AlterPartitionRequest, BrokerHeartbeatRequest, BrokerId, BrokerRegistrationRequest,
    CreateTopicsRequest, TopicName, UnregisterBrokerRequest,
};
use kraftd_core::controller::Request;
use kraftd_core::types::{NodeId, Ticket};
use kraftd_harness::random_requests::FIRST_BROKER;

use super::World;
use super::interruptions::deletion;
use crate::clients::admin::text;

const LEADER: i32 = FIRST_BROKER;
const FOLLOWER: i32 = FIRST_BROKER + 1;
const TOPIC: &str = "sliced";
/// Each of them is a slice.
const PARTITIONS: i32 = 6;

impl World {
    pub(super) fn interrupt_isr_slices(&mut self) {
        self.play_slices("ISR request answered after slices", |_| {});

        // The broker repeats its request, as it does after a timeout.
        self.play_slices("ISR of an old epoch", |world| {
            world.request_expansion();
        });
        self.play_slices("ISR with a fenced broker", |world| {
            world.send_heartbeat(FOLLOWER, true);
        });
        self.play_slices("ISR of an unknown topic", |world| {
            world.request_at_once(6, deletion(TOPIC.to_owned()));
        });

        // The removal needs several steps too, and has its turn first.
        self.prepare_slices();
        let removal = UnregisterBrokerRequest::default().with_broker_id(BrokerId(LEADER));
        self.request_at_once(0, Request::UnregisterBroker(removal));
        self.expect_slices("ISR slice of a stale broker epoch", |_| {});

        for fail in [Self::resign, Self::kill] {
            self.prepare_slices();
            self.request_expansion();
            fail(self, self.leader_now());
            self.restore_quorum();
        }
    }

    fn play_slices(&mut self, event: &str, between_slices: impl FnOnce(&mut Self)) {
        self.prepare_slices();
        self.expect_slices(event, between_slices);
    }

    fn expect_slices(&mut self, event: &str, between_slices: impl FnOnce(&mut Self)) {
        let count_before = self.counts.get(event).copied();
        let ticket = self.request_expansion();
        between_slices(self);

        self.reach(event, |world| {
            let is_answered = !world.open_requests.contains_key(&ticket);
            is_answered && world.counts.get(event).copied() > count_before
        });
    }

    /// Both brokers are unfenced, and only the leader is in the ISRs of a new topic.
    fn prepare_slices(&mut self) {
        self.request_and_wait(6, deletion(TOPIC.to_owned()));
        for id in [LEADER, FOLLOWER] {
            if self.invariants.images.newest().broker(NodeId(id)).is_none() {
                let registration = self.registration_without_process(id);
                self.request_and_wait(4, registration);
            }
        }

        // A new topic has only unfenced brokers in its ISRs.
        for (id, want_fence) in [(FOLLOWER, true), (LEADER, false)] {
            let ticket = self.send_heartbeat(id, want_fence);
            self.until_response(ticket);
        }
        self.request_and_wait(7, creation());
        self.send_heartbeat(LEADER, false);
        let ticket = self.send_heartbeat(FOLLOWER, false);
        self.until_response(ticket);
    }

    fn request_and_wait(&mut self, version: i16, request: Request) {
        self.request_at_once(version, request);
        self.until_response(Ticket(self.tickets));
    }

    fn until_response(&mut self, ticket: Ticket) {
        self.reach("a response", |world| {
            !world.open_requests.contains_key(&ticket)
        });
    }

    fn broker_epoch(&self, id: i32) -> i64 {
        let broker = self.invariants.images.newest().broker(NodeId(id));
        broker.expect("a registered broker").epoch.0
    }

    fn registration_without_process(&mut self, id: i32) -> Request {
        let supported = self.settings.supported_features.iter();
        let features = supported.map(|(name, (min, max))| {
            Feature::default()
                .with_name(text(name))
                .with_min_supported_version(*min)
                .with_max_supported_version(*max)
        });
        let request = BrokerRegistrationRequest::default()
            .with_broker_id(BrokerId(id))
            .with_cluster_id(text(&self.settings.cluster_id))
            .with_features(features.collect())
            .with_incarnation_id(self.rng.workload.uuid())
            .with_log_dirs(vec![self.rng.workload.uuid()]);
        Request::BrokerRegistration(request)
    }

    fn send_heartbeat(&mut self, id: i32, want_fence: bool) -> Ticket {
        let heartbeat = BrokerHeartbeatRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(self.broker_epoch(id))
            .with_current_metadata_offset(self.invariants.images.end().prev().0)
            .with_want_fence(want_fence);
        self.request_at_once(1, Request::BrokerHeartbeat(heartbeat));
        Ticket(self.tickets)
    }

    /// The leader adds the follower to all ISRs, with the epochs of the committed image.
    fn request_expansion(&mut self) -> Ticket {
        let members = Vec::from_iter([LEADER, FOLLOWER].iter().map(|id| {
            BrokerState::default()
                .with_broker_id(BrokerId(*id))
                .with_broker_epoch(self.broker_epoch(*id))
        }));
        let image = self.invariants.images.newest();
        let topic = image.topic_by_name(TOPIC).expect("the script's topic");
        let partitions = topic.partitions().map(|(index, state)| {
            PartitionData::default()
                .with_partition_index(index.0)
                .with_leader_epoch(state.leader_epoch())
                .with_partition_epoch(state.partition_epoch())
                .with_new_isr_with_epochs(members.clone())
        });

        let changes = TopicData::default()
            .with_topic_id(topic.id())
            .with_partitions(partitions.collect());
        let request = AlterPartitionRequest::default()
            .with_broker_id(BrokerId(LEADER))
            .with_broker_epoch(self.broker_epoch(LEADER))
            .with_topics(vec![changes]);
        self.request_at_once(3, Request::AlterPartition(request));
        Ticket(self.tickets)
    }
}

fn creation() -> Request {
    let assignments = (0..PARTITIONS).map(|index| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(vec![BrokerId(LEADER), BrokerId(FOLLOWER)])
    });
    let topic = CreatableTopic::default()
        .with_name(TopicName(text(TOPIC)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    Request::CreateTopics(request.with_timeout_ms(60_000))
}
