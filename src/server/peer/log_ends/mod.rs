//! Asks an unchanged broker where the logs of its replicas end.
//!
//! Two ListOffsets give the start and the end of each log in a batch. A few Fetch requests, which
//! return no messages, then find the epochs of the last records.

mod search;

use tokio::time::Instant;

use self::search::{Progress, Search};
use super::connection::Connection;
use super::errors::PeerError;
use super::port::Port;
use super::shared::PeerSettings;
use crate::config::HostPort;
use crate::raft::CallFault;
use crate::types::log_end::{LogEnd, LogEnds, NoLogEnd, QueriedPartition, QueryFailure, Wanted};
use crate::types::quote;
use crate::wire::log_ends::{self as wire, Edge, Listed};
use crate::wire::raft::client_requests as apis;
use crate::wire::shapes;

/// A broker handles a request on one thread, which its clients need too.
const BATCH_MAX: usize = 2_000;
/// Enough for a batch of topics with the longest names.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Queries the broker at `to` over one connection. Needs READ on the topics, which implies
/// DESCRIBE. Each response may take [`PeerSettings::request_timeout`].
///
/// # Errors
/// Why the broker has answered for no partition.
pub async fn query(
    settings: &PeerSettings,
    to: &HostPort,
    partitions: &[QueriedPartition],
) -> LogEnds {
    query_over(&mut None, settings, to, Wanted::Extents, partitions).await
}

async fn open(settings: &PeerSettings, to: &HostPort) -> Result<Connection, QueryFailure> {
    let deadline = Instant::now() + settings.request_timeout;
    match Connection::open_limited(settings, to, RESPONSE_BYTES_MAX).await {
        Ok(connection) => Ok(connection),
        Err(error) if error.is_rejection || Instant::now() >= deadline => Err(error.into()),
        Err(error) => Err(tls_mismatch(settings, to)
            .await
            .unwrap_or_else(|| error.into())),
    }
}

/// Like [`query`], over the `kept` connection or a new one, which is kept if it has worked.
/// A sample needs only DESCRIBE.
///
/// # Errors
/// Why the broker has answered for no partition.
pub async fn query_over(
    kept: &mut Option<Connection>,
    settings: &PeerSettings,
    to: &HostPort,
    wanted: Wanted,
    partitions: &[QueriedPartition],
) -> LogEnds {
    let mut connection = match kept.take().filter(Connection::is_logged_in) {
        Some(connection) => connection,
        None => Box::pin(open(settings, to)).await?,
    };
    let mut ends = Vec::with_capacity(partitions.len());
    for batch in partitions.chunks(BATCH_MAX) {
        let result = match wanted {
            Wanted::Extents => query_batch(&mut connection, batch).await,
            Wanted::Ends(_) => sample(&mut connection, batch, Edge::End).await,
            Wanted::Watermarks(_) => sample(&mut connection, batch, Edge::HighWatermark).await,
        };
        match result {
            Ok(found) => ends.extend(found),
            Err(error) if error.fault != CallFault::Closed => return Err(error.into()),
            Err(error) => {
                drop(connection);
                return Err(Box::pin(missing_login(settings, to))
                    .await
                    .unwrap_or_else(|| error.into()));
            }
        }
    }
    *kept = Some(connection);
    Ok(ends)
}

/// The last offset of the broker's metadata, over a connection as in [`query_over`].
pub(super) async fn metadata_offset(
    kept: &mut Option<Connection>,
    settings: &PeerSettings,
    to: &HostPort,
) -> Result<i64, QueryFailure> {
    let mut connection = match kept.take().filter(Connection::is_logged_in) {
        Some(connection) => connection,
        None => Box::pin(open(settings, to)).await?,
    };
    let features = connection.describe_features().await?;
    *kept = Some(connection);
    Ok(features.epoch)
}

impl From<PeerError> for QueryFailure {
    fn from(error: PeerError) -> Self {
        match error.is_rejection || error.fault == CallFault::Unsupported {
            true => Self::Rejected(error.text),
            false => Self::Failed(error.text),
        }
    }
}

/// A listener with another protocol only closes the connection, as a stopping broker does.
async fn tls_mismatch(settings: &PeerSettings, to: &HostPort) -> Option<QueryFailure> {
    let tls = settings.security.outgoing.tls.as_ref();
    let port = Port::examine(to, tls, settings.request_timeout).await?;
    let verb = if port.has_tls { "needs" } else { "has no" };
    let text = format!("the listener {verb} TLS: set security.protocol in the client's file");
    (port.has_tls != tls.is_some()).then_some(QueryFailure::Rejected(text))
}

/// A listener with SASL closes the connection at the first request without a login.
async fn missing_login(settings: &PeerSettings, to: &HostPort) -> Option<QueryFailure> {
    if settings.security.outgoing.login.is_some() {
        return None;
    }
    let connection = Connection::open_limited(settings, to, RESPONSE_BYTES_MAX).await;
    let offered = tokio::time::timeout(settings.request_timeout, connection.ok()?.mechanisms());
    let offered = offered.await.ok()?.ok().filter(|it| !it.is_empty())?;
    Some(QueryFailure::Rejected(format!(
        "the listener needs a SASL login with {}: set security.protocol in the client's file",
        quote(&offered.join(" or "))
    )))
}

/// One edge of each log of a batch, in one round trip. Needs only DESCRIBE, and checks the leader
/// epochs, but not the topic ids.
async fn list_offsets(
    connection: &mut Connection,
    batch: &[QueriedPartition],
    edge: Edge,
) -> Result<Vec<Result<Listed, NoLogEnd>>, PeerError> {
    let request = wire::list_offsets(batch, edge);
    let response = connection.call(apis::LIST_OFFSETS, &request, &shapes::LIST_OFFSETS_RESPONSE);
    Ok(wire::listed(batch, &response.await?))
}

async fn sample(
    connection: &mut Connection,
    batch: &[QueriedPartition],
    edge: Edge,
) -> Result<Vec<Result<LogEnd, NoLogEnd>>, PeerError> {
    let log = |it: Listed| LogEnd {
        end: it.offset,
        ..LogEnd::default()
    };
    let listed = list_offsets(connection, batch, edge).await?;
    Ok(listed.into_iter().map(|it| it.map(log)).collect())
}

async fn query_batch(
    connection: &mut Connection,
    batch: &[QueriedPartition],
) -> Result<Vec<Result<LogEnd, NoLogEnd>>, PeerError> {
    // In this order, the start of a growing log is never above its end.
    let starts = list_offsets(connection, batch, Edge::Start).await?;
    let ends = list_offsets(connection, batch, Edge::End).await?;
    let edges = starts.into_iter().zip(ends).zip(batch);
    let begun = edges.map(|(edges, partition)| match edges {
        (Ok(start), Ok(end)) => Search::begin(start, end.offset, partition.leader_epoch),
        (Err(why), _) | (_, Err(why)) => Progress::Done(Err(why)),
    });
    let mut steps = Vec::from_iter(begun.enumerate());
    let mut results = vec![Err(NoLogEnd::Unavailable); batch.len()];
    loop {
        let mut open = Vec::new();
        for (at, progress) in steps {
            match progress {
                Progress::Open(search) => open.push((at, search)),
                Progress::Done(result) => results[at] = result,
            }
        }
        if open.is_empty() {
            return Ok(results);
        }
        let epochs = Vec::from_iter(open.iter().map(|(at, it)| (&batch[*at], it.epoch())));
        let request = wire::fetch(&epochs);
        let response = connection.call(apis::FETCH, &request, &shapes::FETCH_RESPONSE);
        let answers = wire::epoch_ends(&epochs, &response.await?);
        let answered = open.into_iter().zip(answers);
        steps = Vec::from_iter(answered.map(|((at, search), answer)| match answer {
            Ok(answer) => (at, search.step(answer)),
            Err(why) => (at, Progress::Done(Err(why))),
        }));
    }
}
