//! One election that waits for the answers of its replicas.

use crate::controller::partitions::election::Choice;
use crate::image::Broker;
use crate::types::log_end::LogEnd;
use crate::types::{BrokerEpoch, Instant, NodeId};

#[derive(Debug)]
pub(super) struct Answer {
    broker: NodeId,
    epoch: BrokerEpoch,
    log: LogEnd,
}

#[derive(Debug)]
pub(super) struct Wait {
    pub leader_epoch: i32,
    pub choice: Choice,
    /// The end of the usual wait; never during a hold.
    pub deadline: Instant,
    /// The usual wait at the last check.
    pub wait_ms: u64,
    /// A client waits for the result.
    pub is_requested: bool,
    /// A broker has refused a right on the topic at this time. All brokers have the same ACLs.
    pub denied_at: Option<Instant>,
    pub answers: Vec<Answer>,
}

impl Wait {
    pub(super) fn answer_of(&self, broker: &Broker) -> Option<&LogEnd> {
        let mut answers = self.answers.iter();
        let own = answers.find(|answer| answer.broker == broker.id && answer.epoch == broker.epoch);
        own.map(|answer| &answer.log)
    }

    pub(super) fn add_answer(&mut self, broker: &Broker, log: LogEnd) {
        self.answers.retain(|answer| answer.broker != broker.id);
        self.answers.reserve_exact(1);
        self.answers.push(Answer {
            broker: broker.id,
            epoch: broker.epoch,
            log,
        });
    }
}
