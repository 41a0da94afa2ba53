//! The client through which the protections, the diagnosis and the commands query brokers.
//!
//! It selects a broker's listener, connects, checks the broker's id, and explains failures. It
//! keeps no connections: each user has its own, so that no page delays an election.

use std::time::Duration;

use kraftd_common::certificate::Handshake;
use kraftd_common::reason::{CallStep, FailedCall, Permission, PortSymptom, Reason};
use kraftd_core::image::Broker;
use kraftd_core::raft::CallFault;
use kraftd_core::records::Endpoint;
use kraftd_core::types::log_end::{LogEnds, NoLogEnd, QueriedPartition, QueryFailure, Wanted};
use kraftd_core::types::{HostPort, NodeId, quote};
use tokio::time::{Instant, timeout};

use super::log_ends::{self, Identified};
use crate::client::peer::{Connection, PeerError, PeerSettings, Port};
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

/// How to reach the brokers of one cluster.
#[derive(Clone)]
pub struct BrokerClient {
    pub settings: PeerSettings,
    pub cluster_id: String,
    /// The name of the brokers' listener. `None` selects the first listener with the protocol of
    /// `settings`.
    pub listener: Option<String>,
}

/// The broker that must answer a query.
#[derive(Clone, Debug)]
pub struct Recipient {
    pub broker: NodeId,
    pub address: HostPort,
}

impl BrokerClient {
    /// Creates a client that selects listeners by their protocol alone.
    pub fn new(settings: PeerSettings, cluster_id: &str) -> Self {
        Self {
            settings,
            cluster_id: cluster_id.to_owned(),
            listener: None,
        }
    }

    /// The broker's endpoint on the selected listener. It must have the protocol of this client.
    pub(super) fn endpoint<'a>(&self, broker: &'a Broker) -> Option<&'a Endpoint> {
        let listener = self.listener.as_deref();
        broker.endpoints.iter().find(|endpoint| {
            endpoint.security_protocol == self.settings.protocol().id()
                && listener.is_none_or(|name| endpoint.name.eq_ignore_ascii_case(name))
        })
    }

    /// The broker at its [`Self::endpoint`]; `None` if it has none.
    pub(super) fn recipient(&self, broker: &Broker) -> Option<Recipient> {
        Some(Recipient {
            broker: broker.id,
            address: self.endpoint(broker)?.address(),
        })
    }

    /// Connects, authenticates, and checks that the expected broker responds.
    pub(super) async fn open(
        &self,
        to: &Recipient,
        response_bytes_max: usize,
    ) -> Result<Identified, FailedQuery> {
        let settings = &self.settings;
        let address = &to.address;
        let deadline = Instant::now() + settings.request_timeout;

        let opened = Connection::open_limited(settings, address, response_bytes_max);
        let connection = match opened.await {
            Ok(connection) => connection,
            Err(error) if error.is_rejection || Instant::now() >= deadline => {
                return Err(error.into());
            }
            Err(error) => {
                return Err(match tls_mismatch(settings, address).await {
                    Some(failure) => FailedQuery::new(CallStep::Tls, failure),
                    None => error.into(),
                });
            }
        };

        let checked = Identified::check(connection, &self.cluster_id, to.broker);
        let (step, failure) = match checked.await {
            Ok(Ok(identified)) => return Ok(identified),
            Ok(Err(failure)) => (CallStep::Identity, failure),
            Err(error) => match explain(settings, address, error).await {
                failure if failure.is_refusal() => (CallStep::Login, failure),
                failure => (CallStep::Request, failure),
            },
        };
        Err(FailedQuery::new(step, failure))
    }

    /// Takes the `kept` connection if it is still usable, or else opens a new one.
    pub(super) async fn kept_or_new(
        &self,
        kept: &mut Option<Identified>,
        to: &Recipient,
    ) -> Result<Identified, QueryFailure> {
        if let Some(broker) = kept.take().filter(|old| old.connection.is_reusable()) {
            return Ok(broker);
        }
        let opened = Box::pin(self.open(to, RESPONSE_BYTES_MAX)).await;
        opened.map_err(|failed| failed.failure)
    }

    /// Whether a Kafka client can connect and authenticate at the address of a broker.
    ///
    /// # Errors
    /// The step that has failed.
    pub(super) async fn try_connection(&self, to: &Recipient) -> Result<Handshake, Reason> {
        let mut patient = self.clone();
        patient.settings.request_timeout = CONNECT_TIMEOUT;

        match patient.open(to, RESPONSE_BYTES_MAX).await {
            Ok(broker) => Ok(broker.connection.handshake()),
            Err(failed) if failed.failure != QueryFailure::Unidentified => {
                Err(failed.into_reason(to.address.to_string()))
            }
            // A Kafka client needs no proof of the broker's id.
            Err(_) => match Connection::open(&patient.settings, &to.address).await {
                Ok(connection) => Ok(connection.handshake()),
                Err(error) => Err(error.into_reason(&to.address)),
            },
        }
    }

    /// Queries a broker's logs over a new connection. Leader epochs and batch headers need READ on
    /// the topics, sizes need DESCRIBE on the cluster, and everything else needs DESCRIBE on the
    /// topics. Each response may take [`PeerSettings::request_timeout`].
    ///
    /// # Errors
    /// Why the broker has answered for no partition.
    pub async fn query(&self, to: &Recipient, partitions: &[QueriedPartition]) -> LogEnds {
        self.query_over(&mut None, to, Wanted::Extents, partitions)
            .await
    }

    /// Like [`Self::query`], over the `kept` connection or a new one, which is kept if it has
    /// worked. If the broker closes the kept connection, the query is repeated over a new one; see
    /// [`is_closed_while_kept`].
    pub(super) async fn query_over(
        &self,
        kept: &mut Option<Identified>,
        to: &Recipient,
        wanted: Wanted,
        partitions: &[QueriedPartition],
    ) -> LogEnds {
        let was_kept = kept.is_some();
        let mut broker = self.kept_or_new(kept, to).await?;

        let mut ends = Vec::with_capacity(partitions.len());
        for batch in partitions.chunks(BATCH_MAX) {
            let connection = &mut broker.connection;
            let result = match wanted {
                Wanted::Extents => Box::pin(log_ends::read(&mut broker, batch)).await,
                Wanted::Ends(_) => log_ends::sample(connection, batch, Edge::End).await,
                Wanted::Watermarks(_) => {
                    log_ends::sample(connection, batch, Edge::HighWatermark).await
                }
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
                    if was_kept && is_closed_while_kept(&error) {
                        return Box::pin(self.query_over(kept, to, wanted, partitions)).await;
                    }
                    return Err(Box::pin(explain(&self.settings, &to.address, error)).await);
                }
            }
        }

        Box::pin(log_ends::read_batches(
            &mut broker.connection,
            partitions,
            &mut ends,
        ))
        .await?;
        *kept = Some(broker);
        Ok(ends)
    }
}

/// Whether a request over a connection from an earlier query may have failed only for that reason.
/// The broker can close an idle connection just as the request is sent, and a proxy can forget one
/// without telling us. Only a new connection then shows the state of the broker.
///
/// All queries of brokers only read, so they are safe to repeat. A timeout is not repeated: it is
/// evidence, and the request may still occupy a thread of the broker.
pub(super) fn is_closed_while_kept(error: &PeerError) -> bool {
    error.fault == CallFault::Closed
}

/// A failed query, with the step at which it has failed.
pub(super) struct FailedQuery {
    step: CallStep,
    pub(super) failure: QueryFailure,
    is_expired: bool,
    symptom: Option<PortSymptom>,
}

impl From<PeerError> for FailedQuery {
    fn from(error: PeerError) -> Self {
        Self {
            symptom: error.symptom(),
            step: error.step,
            is_expired: error.is_expired(),
            failure: error.into(),
        }
    }
}

impl FailedQuery {
    const fn new(step: CallStep, failure: QueryFailure) -> Self {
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
            QueryFailure::Unidentified => Reason::Denied(Permission::DescribeConfigs),
            QueryFailure::Rejected(error)
            | QueryFailure::BrokerCertificate(error)
            | QueryFailure::Failed(error) => Reason::Failed(FailedCall {
                step: self.step,
                error: error.chars().take(ERROR_CHARS_MAX).collect(),
                address,
                tried: Vec::new(),
                is_expired: self.is_expired,
                is_rejection,
                symptom: self.symptom,
            }),
        }
    }
}

/// The reason for a failed request.
async fn explain(settings: &PeerSettings, to: &HostPort, error: PeerError) -> QueryFailure {
    if error.fault == CallFault::Closed
        && let Some(failure) = missing_login(settings, to).await
    {
        return failure;
    }
    error.into()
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
    let outgoing = settings.outgoing.current();
    let port = Port::examine(to, &outgoing, settings.request_timeout).await?;
    let verb = if port.has_tls {
        "needs"
    } else {
        "does not use"
    };
    let text = format!("the listener {verb} TLS{UNLIKE_CLIENT}");
    (port.has_tls != outgoing.tls.is_some()).then_some(QueryFailure::Rejected(text))
}

/// The failure to report if the listener needs SASL and the client has none. Such a listener closes
/// the connection at the first unauthenticated request.
async fn missing_login(settings: &PeerSettings, to: &HostPort) -> Option<QueryFailure> {
    if settings.protocol().has_sasl() {
        return None;
    }
    let connection = Connection::open_limited(settings, to, RESPONSE_BYTES_MAX).await;
    let outgoing = settings.outgoing.current();
    let offered = timeout(
        settings.request_timeout,
        connection.ok()?.mechanisms(&outgoing),
    );
    let offered = offered.await.ok()?.ok().filter(|names| !names.is_empty())?;
    Some(QueryFailure::Rejected(format!(
        "the listener requires SASL authentication with {}{UNLIKE_CLIENT}",
        quote(&offered.join(" or "))
    )))
}
