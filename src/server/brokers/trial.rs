//! Tries at one broker what the protections need: a port, the login and its rights.

use tokio::time::timeout;

use super::log_ends::{self, Identified, Recipient};
use super::probe;
use crate::image::Broker;
use crate::server::peer::errors::PeerError;
use crate::server::peer::shared::PeerSettings;
use crate::types::PortState;
use crate::types::log_end::{LogEnd, NoLogEnd, QueriedPartition, QueryFailure};
use crate::types::protection::{Obstacle, Trial};
use crate::wire::log_ends::Edge;

/// How a controller reaches the brokers.
#[derive(Clone)]
pub struct Trier {
    pub settings: PeerSettings,
    pub cluster_id: String,
    /// Without a name, the first listener with the protocol of `settings`.
    pub listener: Option<String>,
    pub probes_ports: bool,
    pub sends_queries: bool,
    pub reads_disks: bool,
}

impl Trier {
    pub async fn run(&self, broker: &Broker, partitions: &[QueriedPartition]) -> Trial {
        let mut trial = Trial::default();
        for endpoint in broker.endpoints.iter().filter(|_| self.probes_ports) {
            if trial.has_open_port != Some(true) {
                let state = probe::state(&endpoint.host, endpoint.port).await;
                trial.has_open_port = Some(state == PortState::Accepts);
            }
        }
        if !self.sends_queries {
            return trial;
        }
        let listener = self.listener.as_deref();
        match Recipient::of(broker, &self.settings, &self.cluster_id, listener) {
            None => trial.obstacle = Some(Obstacle::NoListener),
            Some(to) => {
                if let Err(failure) = self.query(&to, partitions, &mut trial).await {
                    trial.obstacle = Some(Obstacle::Query(failure));
                }
            }
        }
        trial
    }

    async fn query(
        &self,
        to: &Recipient,
        partitions: &[QueriedPartition],
        trial: &mut Trial,
    ) -> Result<(), QueryFailure> {
        let mut open = log_ends::open(&self.settings, to, log_ends::RESPONSE_BYTES_MAX).await?;
        read_logs(&mut open, partitions, trial).await?;
        if self.reads_disks {
            let listed = open.connection.list_directories(false);
            let listed = timeout(self.settings.request_timeout, listed).await;
            trial.has_hung = listed.is_err();
            trial.shows_disks = listed.ok().and_then(Result::ok).map(|all| all.is_some());
        }
        Ok(())
    }
}

async fn read_logs(
    open: &mut Identified,
    partitions: &[QueriedPartition],
    trial: &mut Trial,
) -> Result<(), PeerError> {
    let denied = |results: &[Result<LogEnd, NoLogEnd>]| {
        let at = results
            .iter()
            .position(|found| *found == Err(NoLogEnd::Denied))?;
        Some(partitions.get(at)?.topic.to_string())
    };
    trial.lacks_topic = partitions.is_empty();
    if trial.lacks_topic {
        return Ok(());
    }
    let ends = log_ends::sample(&mut open.connection, partitions, Edge::End).await?;
    trial.obstacle = denied(&ends).map(Obstacle::NoDescribe);
    if trial.obstacle.is_none() {
        let logs = Box::pin(log_ends::read(open, partitions)).await?;
        trial.obstacle = denied(&logs).map(Obstacle::NoRead);
        trial.has_read = Some(logs.iter().any(Result::is_ok));
    }
    Ok(())
}
