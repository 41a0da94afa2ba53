//! The state of one election that waits for its replicas to report on their logs.

use smallvec::SmallVec;

use crate::controller::partitions::election::LeaderChoice;
use crate::image::{Broker, FoundPartition};
use crate::types::log_end::LogEnd;
use crate::types::{BrokerEpoch, Instant, NodeId};

/// The pause between two comparisons with a held broker.
const REPETITION_PAUSE_MS: u64 = 5_000;

/// What one broker has answered about its log of the partition, and in which broker epoch.
#[derive(Debug)]
pub(super) struct ReplicaAnswer {
    broker: NodeId,
    broker_epoch: BrokerEpoch,
    log: LogEnd,
}

/// An election that is deferred until the logs of the partition's replicas have been compared.
#[derive(Debug)]
pub(super) struct WaitingElection {
    /// The partition's leader epoch while it is leaderless. Any other epoch voids the comparison.
    pub leader_epoch: i32,
    /// The replica that Kafka would elect.
    pub choice: LeaderChoice,
    /// When the log comparison timeout expires; `Instant::NEVER` while a replaced disk blocks the
    /// election.
    pub deadline: Instant,
    /// The effective `kraftd.election.compare.ms` as of the last check, to notice when the operator
    /// raises it.
    pub base_wait_ms: u64,
    /// Whether a client has asked for this election with ElectLeaders, and awaits the result.
    pub is_requested: bool,
    /// When a broker last denied us a permission on the topic. All brokers have the same ACLs.
    pub denied_at: Option<Instant>,
    pub answers: SmallVec<ReplicaAnswer, 3>,
    /// Set once the comparison with a held broker has found no leader: when it starts again.
    pub repeats_at: Option<Instant>,
}

impl WaitingElection {
    /// Ends a comparison with a held broker that has found no leader. Its answers must not count
    /// for the next one: by its own metadata, that broker may still lead, and accept messages.
    pub(super) fn pause(&mut self, now: Instant) {
        self.repeats_at = Some(now.plus_ms(REPETITION_PAUSE_MS));
        self.answers.clear();
        self.is_requested = false;
    }

    /// Whether the replica that Kafka would elect is offline on a replaced disk, so that the
    /// election has no deadline.
    pub(super) fn is_on_hold(&self) -> bool {
        self.deadline == Instant::NEVER
    }

    /// What `broker` has answered in its current epoch. A restart can have changed its log.
    pub(super) fn answer_of(&self, broker: &Broker) -> Option<&LogEnd> {
        self.answers
            .iter()
            .find(|answer| answer.broker == broker.id && answer.broker_epoch == broker.epoch)
            .map(|answer| &answer.log)
    }

    /// Stores the answer of `broker`, in place of any earlier one.
    pub(super) fn record_answer(&mut self, broker: &Broker, log: LogEnd) {
        let mut answers = self.answers.iter_mut();
        let earlier = answers.find(|answer| answer.broker == broker.id);
        if let Some(earlier) = earlier
            && earlier.broker_epoch == broker.epoch
        {
            return earlier.log.update(log);
        }

        self.answers.retain(|answer| answer.broker != broker.id);
        self.answers.push(ReplicaAnswer {
            broker: broker.id,
            broker_epoch: broker.epoch,
            log,
        });
    }
}

/// The replica that Kafka would elect by the metadata, in a partition whose election still waits.
#[derive(Clone, Copy)]
pub(in crate::controller) struct PendingClaim<'a> {
    pub partition: FoundPartition<'a>,
    pub choice: LeaderChoice,
}
