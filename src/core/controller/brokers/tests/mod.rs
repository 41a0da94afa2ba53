//! Registration, heartbeats, fencing, controlled shutdown and failed directories of brokers.

mod crashes;
mod guard;
mod handover;
mod incarnation;
mod last_leaders;
mod late_brokers;
mod life;
mod second_process;

use kafka_protocol::messages::{
    BrokerHeartbeatRequest, BrokerRegistrationRequest, ControllerRegistrationRequest,
    broker_registration_request,
};
use kafka_protocol::protocol::StrBytes;

use crate::controller::tests::{World, dir, partition, partition_changes, reply, summary};
use crate::controller::topics::new_partitions::{check_assignment, place};
use crate::controller::{Decision, Request, periodic};
use crate::records::{PartitionRecord, Record, VersionedRecord};
use crate::types::{ApiError, ErrorCode, NodeId, Uuid};

const TOPIC: Uuid = Uuid::from_u128(0x70);

/// A partition whose replicas are all in sync, led by the first.
fn on(replicas: &[i32]) -> PartitionRecord {
    partition(replicas, replicas, replicas[0])
}

fn summaries(decision: &Decision) -> Vec<String> {
    decision.records.iter().map(summary).collect()
}

impl World {
    pub(in crate::controller) fn beat(
        &mut self,
        id: i32,
        edit: impl FnOnce(&mut BrokerHeartbeatRequest),
    ) -> Result<Decision, ApiError> {
        let broker = self.image.broker(NodeId(id));
        let mut request = BrokerHeartbeatRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(broker.map_or(-1, |broker| broker.epoch.0))
            .with_current_metadata_offset(self.next_offset() - 1);
        edit(&mut request);
        self.take(2, Request::BrokerHeartbeat(request))
    }

    /// Plain heartbeats of some brokers; returns the records.
    pub(in crate::controller) fn beats(&mut self, ids: &[i32]) -> Vec<String> {
        let all = ids
            .iter()
            .map(|id| summaries(&self.beat(*id, |_| {}).unwrap()));
        all.collect::<Vec<_>>().concat()
    }

    pub(in crate::controller) fn register(
        &mut self,
        id: i32,
        incarnation: u128,
        previous_epoch: i64,
    ) -> Result<Decision, ApiError> {
        let request = self.registration(id, incarnation, previous_epoch);
        self.take(4, Request::BrokerRegistration(request))
    }

    /// Runs periodic work until `ms` and returns the records.
    pub(in crate::controller) fn pass_until(&mut self, ms: u64) -> Vec<String> {
        let mut written = Vec::new();
        while self.now_ms < ms {
            self.now_ms += 100;
            while periodic::next_due(&self.soft).0 <= self.now_ms {
                let records = self.rule(periodic::run);
                for record in records {
                    self.replay(&record);
                    if !matches!(record.record, Record::NoOp(_)) {
                        written.push(summary(&record));
                    }
                }
            }
        }
        written
    }
}

/// (caught up, fenced, may shut down)
fn status(decision: &Decision) -> (bool, bool, bool) {
    let it = reply!(&decision.reply, BrokerHeartbeat);
    (it.is_caught_up, it.is_fenced, it.should_shut_down)
}

fn code(rejected: Result<Decision, ApiError>) -> ErrorCode {
    rejected.expect_err("an error").code
}
