//! Passes requests to the core, and its responses back within the memory budget.

use std::sync::Arc;
use std::time::Duration;

use kraftd_core::controller::Reply;
use kraftd_core::types::{ApiError, ErrorCode};
use tokio::sync::oneshot::Receiver;
use tokio::time::{Instant, sleep, timeout};

use super::responder::Responder;
use crate::server::closing::Closing;
use crate::server::connection::{Response, ResponseFrame};
use crate::server::core::{Answer, Busy, Core, Request};
use crate::server::limits::budget::{Budget, FREE_BYTES, Reservation};
use crate::server::limits::hosts;

/// How long a request waits while the core's queue is full, and how often it is tried again.
const BUSY_MAX: Duration = Duration::from_secs(2);
const BUSY_RETRY: Duration = Duration::from_millis(5);
/// How long a fetch without memory waits before it gets a response without records. A voter needs a
/// response within `controller.quorum.fetch.timeout.ms`, by default 2 s.
const FETCH_WAIT: Duration = Duration::from_millis(500);

fn timed_out(text: &str) -> ApiError {
    ApiError::new(ErrorCode::RequestTimedOut, text)
}

fn too_busy() -> ApiError {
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
async fn enqueue(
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

/// Waits for the core's response. Small requests can have large responses: fetched records and
/// listed reassignments get memory here. Others repeat at most their request, which has memory.
async fn respond(
    responder: &Responder,
    answer: Receiver<Answer>,
    budget: &Budget,
) -> Result<ResponseFrame, Closing> {
    let Ok(answer) = answer.await else {
        return Err(Closing::Quiet("the controller has stopped".to_owned()));
    };

    let is_list = matches!(
        answer,
        Answer::Controller(Ok(Reply::ListPartitionReassignments(_)))
    );
    let (answer, mut memory) = reserve_fetched(answer, budget).await;
    let response = responder.answer(answer);

    if is_list {
        match budget.try_reserve(response.bytes.len()) {
            Some(reserved) => memory = reserved,
            None => return Ok(responder.reject(&too_busy()).into()),
        }
    }
    Ok(ResponseFrame { memory, ..response })
}

/// Reserves memory for fetched data. Without memory the data is dropped at once, and after a pause
/// the peer gets a response without it, or with the first bytes of a snapshot; it fetches again.
async fn reserve_fetched(mut answer: Answer, budget: &Budget) -> (Answer, Reservation) {
    let Answer::Raft(response) = &mut answer else {
        return (answer, Reservation::default());
    };
    let bytes = response.payload_bytes();
    if let Some(memory) = budget.try_reserve(bytes) {
        return (answer, memory);
    }

    response.drop_payload(FREE_BYTES);
    // Waiting for the memory evicts clients that make no progress, so that the next fetch succeeds.
    let _ = timeout(FETCH_WAIT, budget.grow(&mut Reservation::default(), bytes)).await;
    (answer, Reservation::default())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kraftd_core::raft::{self, FetchResponse, FetchSnapshotResponse, LeaderHint, RaftError};
    use kraftd_core::types::{Offset, OffsetAndEpoch};

    use super::*;
    use crate::server::dispatch::tests::{harness, recorded_image};

    const BYTES: usize = 600_000;

    fn fetched() -> Answer {
        let response = FetchResponse {
            error: RaftError::None,
            hint: LeaderHint::default(),
            high_watermark: 7,
            log_start: Offset(0),
            diverging: None,
            snapshot: None,
            records: Bytes::from(vec![1; BYTES]),
            leader: Default::default(),
        };
        Answer::Raft(raft::Response::Fetch(response))
    }

    fn snapshot() -> Answer {
        let response = FetchSnapshotResponse {
            error: RaftError::None,
            hint: LeaderHint::default(),
            id: OffsetAndEpoch::default(),
            slice: Some(raft::SnapshotSlice {
                size: 1 << 20,
                position: 5,
                bytes: Bytes::from(vec![1; BYTES]),
            }),
        };
        Answer::Raft(raft::Response::FetchSnapshot(response))
    }

    fn fetched_bytes(answer: &Answer) -> usize {
        match answer {
            Answer::Raft(response) => response.payload_bytes(),
            other => panic!("{other:?}"),
        }
    }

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

    #[tokio::test]
    async fn fetched_data_is_reduced_without_memory() {
        let budget = Budget::new(Some(1 << 20), 1 << 20);
        let all = budget.free_bytes();
        for (answer, least) in [(fetched as fn() -> Answer, 0), (snapshot, FREE_BYTES)] {
            let (first, memory) = reserve_fetched(answer(), &budget).await;
            assert_eq!(fetched_bytes(&first), BYTES);
            assert!(all - budget.free_bytes() >= BYTES - FREE_BYTES);
            let (second, nothing) = reserve_fetched(answer(), &budget).await;
            assert_eq!(fetched_bytes(&second), least);
            assert_eq!(nothing.bytes(), FREE_BYTES);
            drop(memory);
            assert_eq!(budget.free_bytes(), all);
        }
    }
}
