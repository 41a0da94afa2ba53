//! Requests that are processed in several steps, so that other events are handled in between.
//!
//! The first step is the decision of the request itself. If it returns unfinished work, the request
//! waits here for its next turn, and the reply is sent after the last step. Each step is computed
//! from the image at that time, so its rule must handle changes between two steps. It must also
//! tolerate that later steps never happen (Java, too, writes such records in batches of which the
//! last ones may be lost). When this node loses the leadership, the remaining steps are dropped and
//! the client must find the new leader.

pub use super::unfinished::{UnfinishedRequest, WorkQueue};

use super::brokers::heartbeat::BrokerRollback;
use super::brokers::{register_broker, unregister};
use super::partitions::{alter_partition, elect_leaders};
use super::unfinished::RemainingWork;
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
/// Only one broker leaves its ISRs at a time. Each stays unfenced until its last step, so with
/// unclean elections two of them would elect each other for ever.
pub fn step(view: &View<'_>, soft: &mut SoftState) -> Option<Step> {
    let (_, next_work) = soft.unfinished_requests.queue.front()?;
    let broker = match &next_work.0 {
        RemainingWork::AlterIsrs(_)
        | RemainingWork::Elect(_)
        | RemainingWork::AwaitLogComparison(_) => None,
        RemainingWork::Register(remaining) => Some(remaining.broker()),
        RemainingWork::Unregister(remaining) => Some(remaining.broker()),
    };
    if broker.is_some_and(|id| soft.handovers.is_next_step_for_other_broker(id)) {
        return None;
    }

    let (ticket, work) = soft.unfinished_requests.queue.pop_front()?;
    let before = broker.map(|id| soft.rollback_for_broker(id));
    // During a handover, the step checks no log comparison, so the request must get another turn.
    let may_park =
        matches!(work.0, RemainingWork::AwaitLogComparison(_)) && !soft.handovers.has_tasks();
    // An AlterPartition must end before the next one of its broker begins.
    let keeps_turn = broker.is_some() || matches!(work.0, RemainingWork::AlterIsrs(_));

    let decision_or_error = match work.0 {
        RemainingWork::AlterIsrs(remaining) => Ok(alter_partition::step(view, soft, *remaining)),
        RemainingWork::AwaitLogComparison(remaining) => Ok(elect_leaders::resume_after_comparison(
            view, soft, remaining,
        )),
        RemainingWork::Elect(remaining) => elect_leaders::step(view, soft, remaining),
        RemainingWork::Register(remaining) => register_broker::step(view, soft, *remaining),
        RemainingWork::Unregister(remaining) => unregister::step(view, soft, remaining),
    };

    let (records, answer) = match decision_or_error {
        Ok(decision) => match decision.unfinished {
            Some(remaining) => {
                if keeps_turn {
                    soft.unfinished_requests
                        .queue
                        .push_front((ticket, remaining));
                } else if may_park && decision.records.is_empty() {
                    soft.unfinished_requests.parked.push((ticket, remaining));
                } else {
                    soft.unfinished_requests
                        .queue
                        .push_back((ticket, remaining));
                }
                (decision.records, None)
            }
            None => (decision.records, Some(Ok(decision.reply))),
        },
        Err(error) => {
            // Earlier steps may have made partitions leaderless by removing a broker from their
            // ISRs. That broker stays registered, so it can lead them again.
            soft.handovers.elect_later();
            (Vec::new(), Some(Err(error)))
        }
    };
    Some(Step {
        records,
        ticket,
        answer,
        rollback: before,
    })
}
