//! A cluster with a monitor whose observations a test sets, to check one step of a rule alone.

use crate::controller::protections::sick_brokers::BrokerMonitor;
use crate::controller::protections::sick_brokers::moves::FailoverPlanner;
use crate::controller::protections::sick_brokers::partition_progress::ObservedTimeRange;
use crate::controller::tests::World;
use crate::image::PartitionKey;
use crate::keys::BROKER;
use crate::records::{PartitionRecord, VersionedRecord};
use crate::types::{Instant, NodeId, PartitionId, Uuid};

pub(super) const TOPIC: Uuid = Uuid::from_u128(0x70);
pub(super) const FIRST: PartitionKey = PartitionKey::new(TOPIC, PartitionId(0));

/// The brokers 1 to 4, and the topic `t` with `min.insync.replicas=2`.
pub(super) struct Observed {
    pub world: World,
    pub monitor: BrokerMonitor,
    /// The brokers that apply no metadata.
    pub stuck: Vec<i32>,
}

impl Observed {
    pub(super) fn new(partitions: Vec<PartitionRecord>) -> Self {
        let mut world = World::with_brokers(&[1, 2, 3, 4]);
        world.config(BROKER, "", "min.insync.replicas", "2");
        world.topic("t", TOPIC, partitions);
        let monitor = BrokerMonitor::new(9_000, BrokerMonitor::SAMPLE_SIZE);
        Self {
            world,
            monitor,
            stuck: Vec::new(),
        }
    }

    pub(super) const fn now(&self) -> Instant {
        Instant(self.world.now_ms)
    }

    /// Sets the clock. Each broker has sent a heartbeat a second earlier, and one at that time.
    pub(super) fn pass_to(&mut self, ms: u64) {
        self.world.now_ms = ms;
        let log_end = self.world.next_offset() - 1;
        for broker in self.world.image.brokers().values() {
            let offset = if self.stuck.contains(&broker.id.0) {
                0
            } else {
                log_end
            };
            for at in [Instant(ms - 1_000), Instant(ms)] {
                self.monitor.on_applied_offset(broker, offset, log_end, at);
            }
        }
    }

    /// Runs a step that may add records, and replays them.
    pub(super) fn act<T>(
        &mut self,
        step: impl FnOnce(&FailoverPlanner<'_>, &mut Vec<VersionedRecord>) -> T,
    ) -> T {
        let mut records = Vec::new();
        let monitor = &self.monitor;
        let result = self
            .world
            .rule(|view, _| step(&FailoverPlanner::new(view, monitor), &mut records));
        for record in &records {
            self.world.replay(record);
        }
        result
    }

    pub(super) fn set_isr(&mut self, index: i32, isr: &[i32]) {
        self.world
            .change_partition(TOPIC, index, |change| change.isr = Some(isr.to_vec()));
    }

    /// Lets queries show that `follower` has been behind in the first partition for `duration_ms`.
    pub(super) fn observe_stall(&mut self, follower: i32, duration_ms: u64) {
        let now = self.now();
        let start = Instant(now.0 - duration_ms);
        let image = &self.world.image;
        let found = image.find(FIRST).unwrap();
        let sample = &mut self.monitor.sample;
        let progress = sample.add_lagging_partition(image, found, now).unwrap();

        for (id, offset, at) in [
            (found.state.leader(), 20, start),
            (follower, 10, start),
            (follower, 10, now),
        ] {
            progress.record_log_end(NodeId(id), offset, ObservedTimeRange { after: at, by: at });
        }
    }
}
