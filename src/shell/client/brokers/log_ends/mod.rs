//! Asks an unchanged broker about the logs of its replicas, once the broker has proven its id.

mod batches;
mod extents;
mod identity;
mod search;

use std::time::Duration;

use kraftd_common::certificate::Handshake;
use kraftd_common::reason::{CallStep, FailedCall, PortSymptom, Reason, Right};
use kraftd_core::raft::CallFault;
use kraftd_core::types::log_end::{LogEnds, NoLogEnd, QueriedPartition, QueryFailure, Wanted};
use kraftd_core::types::quote;
use tokio::time::Instant;

pub(super) use self::extents::{read, sample};
pub(super) use self::identity::endpoint;
pub use self::identity::{Identified, Recipient};
use crate::client::peer::Port;
use crate::client::peer::connection::Connection;
use crate::client::peer::errors::PeerError;
use crate::client::peer::shared::PeerSettings;
use crate::config::HostPort;
use crate::wire::log_ends::Edge;

/// The most partitions in one request. A broker handles a request on one thread, which its clients
/// need too.
const BATCH_MAX: usize = 2_000;
/// The timeout of each step of a connection test. It is long, because a busy broker must not look
/// like one that clients cannot use.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(6);
/// The end of the error message for a listener whose protocol differs from the client's.
const UNLIKE_CLIENT: &str = ", unlike security.protocol in the client config";
/// The longest error message that is kept. A peer chooses parts of it.
const ERROR_CHARS_MAX: usize = 200;
/// The largest accepted response. It is enough for a batch of topics with the longest names.
pub(super) const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Queries a broker over one connection. Questions need READ on the topics, sizes DESCRIBE on the
/// cluster, and everything else DESCRIBE on the topics. Each response may take
/// [`PeerSettings::request_timeout`].
///
/// # Errors
/// Why the broker has answered for no partition.
pub async fn query(
    settings: &PeerSettings,
    to: &Recipient,
    partitions: &[QueriedPartition],
) -> LogEnds {
    query_over(&mut None, settings, to, Wanted::Extents, partitions).await
}

/// Whether a client can connect and log in at the address of a broker.
///
/// # Errors
/// The step that has failed.
pub(super) async fn try_connection(
    settings: &PeerSettings,
    to: &Recipient,
) -> Result<Handshake, Reason> {
    let patient = PeerSettings {
        request_timeout: CONNECT_TIMEOUT,
        ..settings.clone()
    };
    match attempt(&patient, to, RESPONSE_BYTES_MAX).await {
        Err(attempt) if attempt.failure != QueryFailure::Unidentified => {
            Err(attempt.into_reason(to.address.to_string()))
        }
        Ok(broker) => Ok(broker.connection.handshake()),
        // A client needs no proof of the id.
        Err(_) => match Connection::open(&patient, &to.address).await {
            Ok(connection) => Ok(connection.handshake()),
            Err(error) => Err(error.into_reason(&to.address)),
        },
    }
}

/// A failed query, with the step at which it has failed.
pub(super) struct Attempt {
    pub(super) step: CallStep,
    pub(super) failure: QueryFailure,
    is_expired: bool,
    symptom: Option<PortSymptom>,
}

impl From<PeerError> for Attempt {
    fn from(error: PeerError) -> Self {
        Self {
            symptom: error.symptom(),
            step: error.step,
            is_expired: error.is_expired(),
            failure: error.into(),
        }
    }
}

impl Attempt {
    pub(super) const fn new(step: CallStep, failure: QueryFailure) -> Self {
        Self {
            step,
            failure,
            is_expired: false,
            symptom: None,
        }
    }

    pub(super) fn into_reason(self, address: String) -> Reason {
        let is_rejection = matches!(self.failure, QueryFailure::Rejected(_));
        match self.failure {
            QueryFailure::Unidentified => Reason::Denied(Right::DescribeConfigs),
            QueryFailure::Rejected(error)
            | QueryFailure::BrokerCertificate(error)
            | QueryFailure::Failed(error) => Reason::Failed(FailedCall {
                step: self.step,
                error: error.chars().take(ERROR_CHARS_MAX).collect(),
                address,
                is_expired: self.is_expired,
                is_rejection,
                symptom: self.symptom,
            }),
        }
    }
}

pub(super) async fn open(
    settings: &PeerSettings,
    to: &Recipient,
    response_bytes_max: usize,
) -> Result<Identified, QueryFailure> {
    let opened = attempt(settings, to, response_bytes_max).await;
    opened.map_err(|attempt| attempt.failure)
}

pub(super) async fn attempt(
    settings: &PeerSettings,
    to: &Recipient,
    response_bytes_max: usize,
) -> Result<Identified, Attempt> {
    let address = &to.address;
    let deadline = Instant::now() + settings.request_timeout;

    let (step, failure) =
        match Connection::open_limited(settings, address, response_bytes_max).await {
            Ok(connection) => match Identified::check(connection, to).await {
                Ok(Ok(identified)) => return Ok(identified),
                Ok(Err(failure)) => (CallStep::Identity, failure),
                Err(error) => match explain(settings, address, error).await {
                    failure if failure.is_refusal() => (CallStep::Login, failure),
                    failure => (CallStep::Request, failure),
                },
            },
            Err(error) if error.is_rejection || Instant::now() >= deadline => {
                return Err(error.into());
            }
            Err(error) => match tls_mismatch(settings, address).await {
                Some(failure) => (CallStep::Tls, failure),
                None => return Err(error.into()),
            },
        };
    Err(Attempt::new(step, failure))
}

async fn kept_or_new(
    kept: &mut Option<Identified>,
    settings: &PeerSettings,
    to: &Recipient,
) -> Result<Identified, QueryFailure> {
    match kept.take().filter(|old| old.connection.is_logged_in()) {
        Some(broker) => Ok(broker),
        None => Box::pin(open(settings, to, RESPONSE_BYTES_MAX)).await,
    }
}

/// Like [`query`], over the `kept` connection or a new one, which is kept if it has worked.
///
/// # Errors
/// Why the broker has answered for no partition.
pub async fn query_over(
    kept: &mut Option<Identified>,
    settings: &PeerSettings,
    to: &Recipient,
    wanted: Wanted,
    partitions: &[QueriedPartition],
) -> LogEnds {
    let mut broker = kept_or_new(kept, settings, to).await?;
    let mut ends = Vec::with_capacity(partitions.len());
    for batch in partitions.chunks(BATCH_MAX) {
        let connection = &mut broker.connection;
        let result = match wanted {
            Wanted::Extents => Box::pin(read(&mut broker, batch)).await,
            Wanted::Ends(_) => sample(connection, batch, Edge::End).await,
            Wanted::Watermarks(_) => sample(connection, batch, Edge::HighWatermark).await,
        };
        match result {
            Ok(found) if found.contains(&Err(NoLogEnd::Throttled)) => {
                ends.extend(found);
                ends.resize(partitions.len(), Err(NoLogEnd::Throttled));
                return Ok(ends);
            }
            Ok(found) => ends.extend(found),
            Err(error) => {
                drop(broker);
                return Err(Box::pin(explain(settings, &to.address, error)).await);
            }
        }
    }

    Box::pin(batches::read(&mut broker.connection, partitions, &mut ends)).await?;
    *kept = Some(broker);
    Ok(ends)
}

/// The last offset of the broker's metadata, over a connection as in [`query_over`].
pub(super) async fn metadata_offset(
    kept: &mut Option<Identified>,
    settings: &PeerSettings,
    to: &Recipient,
) -> Result<i64, QueryFailure> {
    let mut broker = kept_or_new(kept, settings, to).await?;
    let features = broker.connection.describe_features().await?;
    *kept = Some(broker);
    Ok(features.epoch)
}

/// The reason for a failed request.
async fn explain(settings: &PeerSettings, to: &HostPort, error: PeerError) -> QueryFailure {
    match error.fault {
        CallFault::Closed => missing_login(settings, to).await,
        _ => None,
    }
    .unwrap_or_else(|| error.into())
}

impl From<PeerError> for QueryFailure {
    fn from(error: PeerError) -> Self {
        if error.is_of_server_certificate() {
            Self::BrokerCertificate(error.text)
        } else if error.is_rejection || error.fault == CallFault::Unsupported {
            Self::Rejected(error.text)
        } else {
            Self::Failed(error.text)
        }
    }
}

/// The failure to report if only one side uses TLS. This needs a test of the port, because a
/// listener with another protocol only closes the connection, as a stopping broker does.
async fn tls_mismatch(settings: &PeerSettings, to: &HostPort) -> Option<QueryFailure> {
    let tls = settings.outgoing.tls.as_ref();
    let port = Port::examine(to, tls, settings.request_timeout).await?;
    let verb = if port.has_tls {
        "needs"
    } else {
        "does not use"
    };
    let text = format!("the listener {verb} TLS{UNLIKE_CLIENT}");
    (port.has_tls != tls.is_some()).then_some(QueryFailure::Rejected(text))
}

/// The failure to report if the listener needs SASL and the client has none. Such a listener closes
/// the connection at the first unauthenticated request.
async fn missing_login(settings: &PeerSettings, to: &HostPort) -> Option<QueryFailure> {
    if settings.outgoing.login.is_some() {
        return None;
    }
    let connection = Connection::open_limited(settings, to, RESPONSE_BYTES_MAX).await;
    let offered = tokio::time::timeout(settings.request_timeout, connection.ok()?.mechanisms());
    let offered = offered.await.ok()?.ok().filter(|it| !it.is_empty())?;
    Some(QueryFailure::Rejected(format!(
        "the listener requires SASL authentication with {}{UNLIKE_CLIENT}",
        quote(&offered.join(" or "))
    )))
}
