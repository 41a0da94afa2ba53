//! Passes Fetch and FetchSnapshot to the core, and finds the memory for their responses.
//!
//! A voter's response is part of its own share, so it never waits for memory. An observer gets
//! committed metadata from the files, and the newest batches within the budget for downloads.

use std::sync::Arc;
use std::time::Duration;

use kraftd_core::node::Download;
use kraftd_core::raft;
use kraftd_core::types::{ErrorCode, ReplicaKey};
use tokio::time::{sleep, timeout};

use super::responder::Responder;
use super::{refused, submit};
use crate::server::client::Peer;
use crate::server::connection::Response;
use crate::server::core::{Answer, Core, Request};
use crate::server::limits::budget::{Budget, FREE_BYTES, Reservation};
use crate::server::limits::voters::VoterShares;
use crate::server::sending::{Payload, ResponseFrame};
use crate::wire::call::RequestMeta;

/// How long a fetch without memory waits before it gets a response without records. A broker needs
/// a response within `controller.quorum.fetch.timeout.ms`, by default 2 s.
const MEMORY_WAIT: Duration = Duration::from_millis(500);
/// The delay of a response to a download that has found no records, so that its broker does not
/// spin until the leader's first commit.
const NO_RECORDS_WAIT: Duration = Duration::from_millis(50);

/// The replica that sends `request`, if that is a Fetch or a FetchSnapshot.
pub(super) const fn sender(request: &Request) -> Option<ReplicaKey> {
    match request {
        Request::Raft { request, .. } => request.fetcher(),
        _ => None,
    }
}

/// The memory for the responses to all fetches.
pub(crate) struct Fetches {
    downloads: Budget,
    voter_shares: VoterShares,
}

impl Fetches {
    pub(crate) fn new(downloads: Budget) -> Self {
        Self {
            downloads,
            voter_shares: VoterShares::default(),
        }
    }

    /// Starts an authorized Fetch or FetchSnapshot of `replica`.
    pub(super) async fn start(
        &self,
        core: &Arc<dyn Core>,
        peer: &mut Peer,
        mut responder: Responder,
        meta: &RequestMeta<'_>,
        replica: ReplicaKey,
        mut request: Box<Request>,
    ) -> Response {
        responder.sender = refused::Sender::of(meta, &request);

        let is_voter = core.is_confirmed_voter(replica);
        let voter_share = is_voter.then(|| self.voter_shares.try_take(replica.id));
        let voter_share = voter_share.flatten();

        peer.fetches_as_observer = voter_share.is_none();
        *request = match *request {
            Request::Raft { listener, request } if peer.fetches_as_observer => {
                Request::ObserverFetch { listener, request }
            }
            unchanged => unchanged,
        };
        let Some(answer) = submit::enqueue(&**core, request, submit::BUSY_MAX).await else {
            return Response::Ready(responder.reject(&submit::too_busy()));
        };

        let core = Arc::clone(core);
        let budget = voter_share.is_none().then(|| self.downloads.clone());
        Response::Pending(Box::pin(async move {
            let frame = match submit::received(answer).await? {
                Answer::Raft(response) => from_memory(&responder, response, budget.as_ref()).await,
                Answer::Download(download) => from_file(&responder, *download, &*core).await,
                other @ Answer::Controller(_) => responder.answer(other),
            };
            Ok(ResponseFrame {
                voter_share,
                ..frame
            })
        }))
    }
}

/// Sends the records or snapshot bytes that `response` has. They count against `budget`, if any.
async fn from_memory(
    responder: &Responder,
    mut response: raft::Response,
    budget: Option<&Budget>,
) -> ResponseFrame {
    let large = response.payload_mut().filter(|it| it.len() > FREE_BYTES);
    let Some(payload) = large.map(std::mem::take) else {
        return responder.answer(Answer::Raft(response));
    };

    let mut memory = Reservation::default();
    if let Some(budget) = budget {
        let bytes = payload.len();
        let Some(reserved) = budget.try_reserve(bytes) else {
            // The broker fetches again, and usually finds the records committed by then. The wait
            // evicts readers that make no progress.
            drop(payload);
            let _ = timeout(MEMORY_WAIT, budget.grow(&mut memory, bytes)).await;
            return responder.answer(Answer::Raft(response));
        };
        memory = reserved;
    }

    let frame = responder.around_payload(response, Payload::Memory(payload));
    ResponseFrame { memory, ..frame }
}

async fn from_file(responder: &Responder, download: Download, core: &dyn Core) -> ResponseFrame {
    let Some(files) = core.downloads() else {
        let error = ErrorCode::UnknownServerError.into();
        return responder.reject(&error).into();
    };

    match files.open(download) {
        (response, Some(part)) => responder.around_payload(response, Payload::File(part)),
        (response, None) => {
            sleep(NO_RECORDS_WAIT).await;
            responder.answer(Answer::Raft(response))
        }
    }
}
