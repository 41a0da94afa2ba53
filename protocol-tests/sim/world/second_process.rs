//! A second process with the id of the first broker. Like Java's, it takes the broker epoch for its
//! reports from the metadata.

use kafka_protocol::messages::{
    AssignReplicasToDirsRequest, assign_replicas_to_dirs_request as assigned,
};
use kraftd_core::controller::Request;
use kraftd_core::image::FoundPartition;
use kraftd_core::types::{NodeId, Uuid};

use super::World;
use super::link::{Call, Caller};
use crate::brokers::FIRST;
use crate::chance::Chance;
use crate::clients::admin;
use crate::invariants::controller::second_processes::REFUSED;

/// Its incarnation and its directory.
const SECOND: Uuid = Uuid::from_u64_pair(0x5ec, 0x5ec);
const FAILED: Uuid = Uuid::from_u64_pair(0x5ec, 0xfa1);

impl World {
    pub(super) fn run_a_second_process(&mut self) {
        self.return_on_a_new_disk();
        for _ in 0..2 {
            self.claim_beside_heartbeats();
            let old = self.leader_now();
            let epoch = |world: &Self, at: usize| world.hosts[at].raft().map(|raft| raft.epoch());
            let ended = epoch(self, old);
            self.resign(old);
            self.reach("a new leadership", |world| {
                world
                    .leaders()
                    .any(|at| epoch(world, at) > ended && world.hosts[at].is_active())
            });
            self.report_directory(SECOND);
            self.until_in_sync();
        }
        self.until_counted(REFUSED);
        self.claim_beside_heartbeats();
        self.brokers[0].failed = Some(FAILED);
        self.wait(self.settings.session_timeout_ms / 2);
        self.report_directory(FAILED);
        self.wait(100);
        self.brokers[0].failed = None;
        self.stop_broker(0, -1);
        self.until_in_sync();
    }

    /// The heartbeats have ended, so the report takes the replica out of the ISR.
    fn return_on_a_new_disk(&mut self) {
        self.brokers[0].troubles.stays_down = true;
        self.brokers[0].stop(-1, &mut self.invariants.messages);
        self.wait(self.settings.session_timeout_ms / 2);
        self.report_directory(SECOND);
        self.reach("a smaller ISR", |world| {
            !world.claimed_partition().state.isr().contains(&FIRST)
        });
        let broker = self.invariants.images.newest().broker(NodeId(FIRST));
        invariant!(
            broker.is_some_and(|broker| !broker.fenced),
            "a new disk has waited for the fencing"
        );
        self.until_in_sync();
    }

    /// The first report precedes the first registration.
    fn claim_beside_heartbeats(&mut self) {
        let before = self.claimed_partition().state.partition_epoch();
        for _ in 0..30 {
            self.report_directory(SECOND);
            let pause = self.rng.brokers.below(150);
            self.wait(pause);
            if Chance(400).hits(&mut self.rng.brokers)
                && let Request::BrokerRegistration(own) =
                    self.brokers[0].registration(&self.settings)
            {
                let other = own.with_incarnation_id(SECOND).with_log_dirs(vec![SECOND]);
                let request = Request::BrokerRegistration(other);
                self.call(Call::new(Caller::Absent, self.leader_now(), 4, request));
            }
            let now = self.claimed_partition().state;
            invariant!(
                now.isr().contains(&FIRST) && now.directory_of(FIRST) != Some(SECOND),
                "a second process has changed the partition after its epoch {before}"
            );
        }
    }

    fn claimed_partition(&self) -> FoundPartition<'_> {
        admin::partitions(self.invariants.images.newest())
            .next()
            .expect("a partition")
    }

    fn report_directory(&mut self, directory: Uuid) {
        let found = self.claimed_partition();
        let broker = self.invariants.images.newest().broker(NodeId(FIRST));
        let partition = assigned::PartitionData::default().with_partition_index(found.index.0);
        let topic = assigned::TopicData::default().with_topic_id(found.topic.id());
        let directory = assigned::DirectoryData::default()
            .with_id(directory)
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(FIRST.into())
            .with_broker_epoch(broker.expect("a broker").epoch.0)
            .with_directories(vec![directory]);
        let request = Request::AssignReplicasToDirs(request);
        self.call(Call::new(Caller::Absent, self.leader_now(), 0, request));
    }
}
