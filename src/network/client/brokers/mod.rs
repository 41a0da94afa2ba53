//! Queries to brokers about their logs, metadata and configs, and probes of their ports.
//!
//! [`BrokerClient`] opens the connections. Each of its users has its own instance:
//!
//! | user | queries for | adds |
//! |---|---|---|
//! | [`ProtectionClient`] | the elections and the sick broker monitor | a limit on open queries |
//! | [`Pool`] | the diagnosis | idle connections, and a backoff after failures |
//! | [`AccessTester`] | the check of the controller's permissions | |

mod access_tester;
mod client;
mod cluster;
mod idle_connections;
mod listeners;
pub mod listing;
mod liveness;
mod log_ends;
mod pool;
mod probe;
mod queries;

use std::sync::Arc;

use kraftd_core::controller::brokers::late_brokers::LivenessProbe;
use kraftd_core::controller::protections::{CrashSignal, PortProbe};
use kraftd_core::node::Event;
use kraftd_core::types::PortState;
use kraftd_core::types::log_end::{LogAnswer, LogQuery, QueryFailure};
use tokio::runtime::Handle;

pub use self::access_tester::AccessTester;
pub use self::client::{BrokerClient, Recipient};
pub use self::listeners::probe_listeners;
pub use self::liveness::answering_brokers;
pub use self::pool::{PARALLEL_QUERIES_MAX, Pool, Target};
pub use self::probe::{closed_brokers, port_states, state as port_state};
pub use self::queries::BROKER_TIMEOUT;
use self::queries::Queries;
use super::catch_panic;
use super::peer::PeerSettings;
pub use crate::wire::log_ends::Edge;
use kraftd_security::transport::aside;

/// Runs the probes and queries of the controller.
pub struct ProtectionClient {
    runtime: Handle,
    queries: Arc<Queries>,
    notify: Arc<dyn Fn(Event) + Send + Sync>,
}

impl ProtectionClient {
    /// Queries use PLAINTEXT without `settings`. `notify` gets the results and must not block.
    #[must_use]
    pub fn new(
        settings: Option<PeerSettings>,
        cluster_id: &str,
        runtime: Handle,
        notify: impl Fn(Event) + Send + Sync + 'static,
    ) -> Self {
        Self {
            runtime,
            queries: Arc::new(Queries::new(settings, cluster_id)),
            notify: Arc::new(notify),
        }
    }

    /// Starts a query of a broker's logs. Exactly one [`Event::LogEnds`] follows.
    pub fn query(&self, query: LogQuery) {
        let notify = Arc::clone(&self.notify);
        let queries = Arc::clone(&self.queries);
        self.runtime.spawn(aside::run(async move {
            let ends = catch_panic(queries.run(&query)).await;
            let ends = ends.unwrap_or_else(|panic| Err(QueryFailure::Failed(panic.to_string())));
            notify(Event::LogEnds(Box::new(LogAnswer { query, ends })));
        }));
    }

    /// Starts a probe of a broker's port. The result arrives as [`Event::Broker`].
    pub fn probe(&self, mut probe: PortProbe) {
        let notify = Arc::clone(&self.notify);
        self.runtime.spawn(async move {
            let state = catch_panic(probe::for_controller(&mut probe)).await;
            let state = state.unwrap_or(PortState::Unknown);
            notify(Event::Broker(Box::new(CrashSignal::Probed(probe, state))));
        });
    }

    /// Starts to probe whether a broker answers. If it does, [`Event::BrokerAnswered`] follows.
    pub fn probe_liveness(&self, probe: Box<LivenessProbe>) {
        let notify = Arc::clone(&self.notify);
        self.runtime.spawn(aside::run(async move {
            match liveness::probe(&probe.endpoint).await {
                Ok(()) => notify(Event::BrokerAnswered(probe)),
                Err(error) => tracing::debug!("No sign of life from {probe:?}: {error:#}"),
            }
        }));
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::log_end::Wanted;
    use kraftd_core::types::{BrokerEpoch, NodeId};

    use super::*;
    use kraftd_config::SecurityProtocol;

    #[tokio::test]
    async fn query_runs_aside() {
        let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
        let notify = move |event| drop(sender.send(event));
        // The client lacks this protocol, so it opens no connection.
        ProtectionClient::new(None, "", Handle::current(), notify).query(LogQuery {
            broker: NodeId(1),
            epoch: BrokerEpoch(1),
            host: String::new(),
            port: 0,
            security_protocol: SecurityProtocol::SaslSsl.id(),
            wanted: Wanted::Extents,
            partitions: Vec::new(),
        });
        assert!(aside::is_used_by(events.recv()).await);
    }
}
