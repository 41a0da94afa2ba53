//! Passes requests to the core, and its responses back within the memory budget.

use std::sync::Arc;
use std::time::Duration;

use kraftd_core::controller::Reply;
use kraftd_core::types::{ApiError, ErrorCode};
use tokio::sync::oneshot::Receiver;
use tokio::time::{Instant, sleep};

use super::responder::Responder;
use crate::server::closing::{Closing, NormalEnd};
use crate::server::connection::Response;
use crate::server::core::{Answer, Busy, Core, Request};
use crate::server::limits::budget::Budget;
use crate::server::limits::hosts;
use crate::server::sending::ResponseFrame;

/// How long a request waits while the core's queue is full, and how often it is tried again.
pub(super) const BUSY_MAX: Duration = Duration::from_secs(2);
const BUSY_RETRY: Duration = Duration::from_millis(5);

fn timed_out(text: &str) -> ApiError {
    ApiError::new(ErrorCode::RequestTimedOut, text)
}

pub(super) fn too_busy() -> ApiError {
    timed_out("The controller has too many queued requests.")
}

/// Passes a request to the core. Returns once the request is in the core's queue, so that the
/// requests of a connection enter it in their order; only lookups of host names take place later.
pub(super) async fn submit(
    core: &Arc<dyn Core>,
    budget: &Budget,
    responder: Responder,
    mut request: Box<Request>,
) -> Response {
    let budget = budget.clone();
    if hosts::has_names(&mut request) {
        let core = Arc::clone(core);
        return Response::Pending(Box::pin(async move {
            if !hosts::resolve_quotas(&mut request).await {
                let text = "The host names in the request could not be resolved in time.";
                return Ok(responder.reject(&timed_out(text)).into());
            }
            match enqueue(&*core, request, BUSY_MAX).await {
                Some(answer) => respond(&responder, answer, &budget).await,
                None => Ok(responder.reject(&too_busy()).into()),
            }
        }));
    }

    match enqueue(&**core, request, BUSY_MAX).await {
        Some(answer) => Response::Pending(Box::pin(async move {
            respond(&responder, answer, &budget).await
        })),
        None => Response::Ready(responder.reject(&too_busy())),
    }
}

/// Puts a request into the core's queue. Returns `None` if the queue stays full.
pub(super) async fn enqueue(
    core: &dyn Core,
    mut request: Box<Request>,
    busy_max: Duration,
) -> Option<Receiver<Answer>> {
    let deadline = Instant::now() + busy_max;
    loop {
        match core.submit(request) {
            Ok(answer) => return Some(answer),
            Err(Busy(_)) if Instant::now() >= deadline => return None,
            Err(Busy(returned)) => request = returned,
        }
        sleep(BUSY_RETRY).await;
    }
}

/// Waits for the core's answer.
pub(super) async fn received(answer: Receiver<Answer>) -> Result<Answer, Closing> {
    answer
        .await
        .map_err(|_| NormalEnd::ControllerStopped.into())
}

/// Encodes the core's answer. A list of reassignments can be much larger than its request, and gets
/// memory here. Other responses repeat at most their request, which has memory.
async fn respond(
    responder: &Responder,
    answer: Receiver<Answer>,
    budget: &Budget,
) -> Result<ResponseFrame, Closing> {
    let answer = received(answer).await?;
    let is_list = matches!(
        answer,
        Answer::Controller(Ok(Reply::ListPartitionReassignments(_)))
    );
    let mut response = responder.answer(answer);

    if is_list {
        match budget.try_reserve(response.bytes.len()) {
            Some(reserved) => response.memory = reserved,
            None => return Ok(responder.reject(&too_busy()).into()),
        }
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use kraftd_core::raft;

    use super::*;
    use crate::server::dispatch::tests::{harness, recorded_image};

    #[tokio::test]
    async fn busy_core_is_tried_again_for_a_while() {
        let core = harness(recorded_image()).core;
        for (refusals, time_max, is_accepted) in [
            (3, Duration::from_secs(60), true),
            (usize::MAX, Duration::from_millis(20), false),
        ] {
            *core.refusals.lock().unwrap() = refusals;
            let request = Box::new(Request::Raft {
                listener: Arc::from("CONTROLLER"),
                request: raft::Request::DescribeQuorum(raft::DescribeQuorumRequest),
            });
            let answer = enqueue(&*core, request, time_max).await;
            assert_eq!(answer.is_some(), is_accepted);
        }
    }
}
