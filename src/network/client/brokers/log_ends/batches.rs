//! Fetches the batches that a query asks for, and keeps three fields of each header.
//!
//! Each batch takes a request of its own, so only one is in flight on a connection.

use std::time::Duration;

use kraftd_core::types::log_end::{LogEnd, NoLogEnd, QueriedPartition};
use tokio::time::Instant;

use crate::client::peer::connection::Connection;
use crate::client::peer::errors::PeerError;
use crate::wire::batch_header::{self, KEPT_BYTES};
use crate::wire::raft::client_requests as apis;

/// A query fetches no further batch after this time, and leaves the rest to the next one. So the
/// first elections need not wait for the last, and the controller sees that batches arrive.
const FETCH_TIME: Duration = Duration::from_millis(500);

/// Adds the batches to `results`, which have the other answers about `partitions`.
pub(in crate::client) async fn read_batches(
    connection: &mut Connection,
    partitions: &[QueriedPartition],
    results: &mut [Result<LogEnd, NoLogEnd>],
) -> Result<(), PeerError> {
    let started_at = Instant::now();
    let mut is_throttled = false;

    for (partition, result) in partitions.iter().zip(results) {
        let questions = partition.questions.iter();
        for &offset in questions.flat_map(|questions| &questions.batch_offsets) {
            let Ok(LogEnd {
                details: Some(details),
                ..
            }) = result
            else {
                break;
            };
            // A broker reads no further request for a while after it has throttled one.
            if is_throttled {
                *result = Err(NoLogEnd::Throttled);
                break;
            }

            let request = batch_header::request(partition, offset);
            let response = connection.call_for_start(apis::FETCH, &request, KEPT_BYTES);
            match batch_header::read(partition, &response.await?) {
                Ok(found) => details.batches.push((offset, found)),
                Err(why) => {
                    is_throttled = why == NoLogEnd::Throttled;
                    *result = Err(why);
                }
            }

            if !is_throttled && started_at.elapsed() >= FETCH_TIME {
                return Ok(());
            }
        }
    }
    Ok(())
}
