//! Keeps a panic in one query from ending the task that waits for its result.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;

use kraftd_common::reason::Reason;

/// A query has panicked. That is a bug in kraftd, and says nothing about the queried node.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("kraftd's own query has panicked; please report the bug with kraftd's log")]
pub struct QueryPanic;

impl From<QueryPanic> for Reason {
    /// The reason is no [`Reason::Failed`], which checks take as evidence against a node.
    fn from(panic: QueryPanic) -> Self {
        Self::Other(panic.to_string())
    }
}

/// Runs `query`. Unlike a task's `JoinError`, the error arrives where the caller still knows what
/// it has asked, and whom.
///
/// # Errors
/// The query has panicked. The panic hook has then printed where.
pub async fn catch_panic<T>(query: impl Future<Output = T>) -> Result<T, QueryPanic> {
    let mut query = Box::pin(query);
    poll_fn(move |context| {
        // After a panic the query is dropped with its connection, so nothing sees its state.
        match catch_unwind(AssertUnwindSafe(|| query.as_mut().poll(context))) {
            Ok(poll) => poll.map(Ok),
            Err(_) => Poll::Ready(Err(QueryPanic)),
        }
    })
    .await
}
