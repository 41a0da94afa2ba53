//! Requests that are processed in several steps, so that other events are handled in between.
//!
//! The first step is the call of the request's handler. If the handler returns unfinished work, the
//! request waits in a queue for its next step, and the reply is sent after the last step. Each step
//! is computed from the image at that time, so the handler must cope with changes between two
//! steps. It must also tolerate that the later steps never run: when this node loses the
//! leadership, they are dropped and the client must find the new leader. The Java controller is no
//! different, because it writes such records in several batches and may lose the last batches.

use super::brokers::heartbeat::BrokerRollback;
use super::brokers::{register_broker, unregister};
use super::partitions::{alter_partition, elect_leaders};
use super::unfinished::RemainingWork;
pub use super::unfinished::{UnfinishedRequest, WorkQueue};
use super::{Reply, SoftState, View};
use crate::records::VersionedRecord;
use crate::types::{ApiError, Ticket};

/// The result of one step of an unfinished request.
#[derive(Debug)]
pub struct Step {
    /// The records to append, in one or more batches.
    pub records: Vec<VersionedRecord>,
    /// The ticket of the request to which this step belongs.
    pub ticket: Ticket,
    /// The response to send after the commit; `None` while work is left.
    pub answer: Option<Result<Reply, ApiError>>,
    /// The state to [restore](SoftState::restore) if the records cannot be written.
    pub rollback: Option<BrokerRollback>,
}

/// Runs one step of the first unfinished request, and queues the request again if work is left.
///
/// Only one broker at a time is removed from its ISRs. A broker stays unfenced until the last step
/// of its removal, so with unclean elections, two such brokers would be elected in place of each
/// other forever.
pub fn step(view: &View<'_>, soft: &mut SoftState) -> Option<Step> {
    let (_, next_work) = soft.unfinished_requests.queue.front()?;
    let broker = match &next_work.0 {
        RemainingWork::AlterIsrs(_)
        | RemainingWork::Elect(_)
        | RemainingWork::AwaitLogComparison(_) => None,
        RemainingWork::Register(pending) => Some(pending.broker()),
        RemainingWork::Unregister(pending) => Some(pending.id),
    };
    if broker.is_some_and(|id| soft.handovers.is_next_step_for_other_broker(id)) {
        return None;
    }

    let (ticket, work) = soft.unfinished_requests.queue.pop_front()?;
    let rollback = broker.map(|id| soft.rollback_for_broker(id));
    // While a fencing, unfencing or shutdown is in progress, the step does not check the log
    // comparisons. The request must then stay in the queue, so that it checks them later.
    let may_park =
        matches!(work.0, RemainingWork::AwaitLogComparison(_)) && !soft.handovers.has_tasks();
    // These requests stay at the front of the queue until they end: only one broker may leave its
    // ISRs at a time, and a broker's AlterPartition requests must be decided in order.
    let stays_at_front = broker.is_some() || matches!(work.0, RemainingWork::AlterIsrs(_));

    let decision_or_error = match work.0 {
        RemainingWork::AlterIsrs(pending) => Ok(alter_partition::step(view, soft, *pending)),
        RemainingWork::AwaitLogComparison(pending) => {
            Ok(elect_leaders::resume_after_comparison(view, soft, pending))
        }
        RemainingWork::Elect(pending) => elect_leaders::step(view, soft, pending),
        RemainingWork::Register(pending) => register_broker::step(view, soft, *pending),
        RemainingWork::Unregister(pending) => unregister::step(view, soft, pending),
    };

    let (records, answer) = match decision_or_error {
        Ok(decision) => match decision.unfinished {
            Some(pending) => {
                if stays_at_front {
                    soft.unfinished_requests.queue.push_front((ticket, pending));
                } else if may_park && decision.records.is_empty() {
                    soft.unfinished_requests
                        .parked_elections
                        .push((ticket, pending));
                } else {
                    soft.unfinished_requests.queue.push_back((ticket, pending));
                }
                (decision.records, None)
            }
            None => (decision.records, Some(Ok(decision.reply))),
        },
        Err(error) => {
            // Earlier steps may have made partitions leaderless by removing a broker from their
            // ISRs. That broker stays registered, so it can lead them again.
            soft.handovers.queue_leaderless_elections();
            (Vec::new(), Some(Err(error)))
        }
    };
    Some(Step {
        records,
        ticket,
        answer,
        rollback,
    })
}
