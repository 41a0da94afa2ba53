//! Connections for measurements at brokers. A broker that fails is left alone for a while.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use kraftd_core::image::Broker;
use kraftd_core::types::certificate::Handshake;
use kraftd_core::types::directory::Directory;
use kraftd_core::types::layers::Layers;
use kraftd_core::types::log_end::{LogEnd, NoLogEnd, QueriedPartition, QueryFailure};
use kraftd_core::types::reason::{CallStep, Reason, Right};
use kraftd_core::types::{BrokerEpoch, ErrorCode, NodeId};
use tokio::time::{Instant, timeout};

use super::log_ends::{self, Attempt, Identified, Recipient};
use crate::server::limits::open_files::OpenFiles;
use crate::server::peer::errors::PeerError;
use crate::server::peer::shared::{PeerSettings, lock};
use crate::wire::log_ends::Edge;

const TIMEOUT: Duration = Duration::from_secs(5);
/// A hung disk blocks one of the broker's few threads for each such request, so it is not repeated.
const DISKS_TIMEOUT: Duration = Duration::from_secs(1_800);
/// The pause after a failure doubles up to the limit. A broker logs each refused login.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
const REFUSED: Duration = Duration::from_secs(300);
const IDLE_PER_BROKER: usize = 3;
/// Enough for the sizes of 100,000 replicas.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
struct Line {
    /// The epoch, and whether the broker is fenced: a starting broker does not listen yet.
    state: (BrokerEpoch, bool),
    idle: Vec<Identified>,
    pause: Duration,
    /// The broker has denied its settings, and has logged that.
    hides_settings: bool,
    failure: Option<(Instant, Reason)>,
}

pub struct Pool {
    settings: PeerSettings,
    cluster_id: String,
    /// Without a name, the first listener with the protocol of `settings`.
    listener: Option<String>,
    lines: Mutex<HashMap<NodeId, Line>>,
    idle_max: usize,
}

impl Pool {
    pub fn new(mut settings: PeerSettings, cluster_id: String, listener: Option<String>) -> Self {
        settings.request_timeout = DISKS_TIMEOUT;
        Self {
            settings,
            cluster_id,
            listener,
            lines: Mutex::default(),
            // A new connection for each query would cost the brokers many logins.
            idle_max: (OpenFiles::raise().kept_max() as usize / 2).max(3 * IDLE_PER_BROKER),
        }
    }

    pub async fn directories(
        &self,
        broker: &Broker,
        with_sizes: bool,
    ) -> Result<Vec<Directory>, Reason> {
        let mut open = self.take(broker).await?;
        let result = open.connection.list_directories(with_sizes).await;
        self.finish(broker, open, Some(result))?
            .ok_or(Reason::Denied(Right::DescribeCluster))
    }

    /// After a denial, the next calls only check that the broker still answers.
    pub async fn settings(&self, broker: &Broker) -> Result<Layers, Reason> {
        let denied = Reason::Denied(Right::DescribeConfigs);
        let mut open = self.take(broker).await.map_err(|why| match why {
            // A process that has not proven its id is no sign of life.
            Reason::Denied(_) if broker.fenced => Reason::Other(why.to_string()),
            _ => why,
        })?;
        if lock(&self.lines)[&broker.id].hides_settings {
            let sign_of_life = log_ends::sample(&mut open.connection, &[], Edge::End);
            let result = timeout(TIMEOUT, sign_of_life).await;
            return self.finish(broker, open, result.ok()).and(Err(denied));
        }
        let result = timeout(TIMEOUT, open.connection.list_own_settings(broker.id)).await;
        let layers = self.finish(broker, open, result.ok())?;
        lock(&self.lines)
            .entry(broker.id)
            .or_default()
            .hides_settings = layers.is_none();
        layers.ok_or(denied)
    }

    /// Opens a new connection, and closes it.
    pub async fn connect(&self, broker: &Broker) -> Result<Handshake, Reason> {
        Box::pin(log_ends::try_connection(
            &self.settings,
            &self.recipient(broker)?,
        ))
        .await
    }

    /// What the broker's coordinator answers for each group.
    pub async fn groups(&self, broker: &Broker, names: &[&str]) -> Result<Vec<ErrorCode>, Reason> {
        let mut open = self.take(broker).await?;
        let result = timeout(TIMEOUT, open.connection.describe_groups(names)).await;
        self.finish(broker, open, result.ok())?
    }

    pub async fn offsets(
        &self,
        broker: &Broker,
        partitions: &[QueriedPartition],
        edge: Edge,
    ) -> Result<Vec<Result<LogEnd, NoLogEnd>>, Reason> {
        let mut open = self.take(broker).await?;

        let result = timeout(
            TIMEOUT,
            log_ends::sample(&mut open.connection, partitions, edge),
        )
        .await;
        self.finish(broker, open, result.ok())
    }

    /// Shortens each pause, so that a new right or a new user soon takes effect.
    pub fn forget_refusals(&self) {
        for line in lock(&self.lines).values_mut() {
            (line.pause, line.hides_settings) = (line.pause.min(PAUSE_MAX / 2), false);
        }
    }

    fn recipient(&self, broker: &Broker) -> Result<Recipient, Reason> {
        let (settings, listener) = (&self.settings, self.listener.as_deref());
        Recipient::of(broker, settings, &self.cluster_id, listener).ok_or_else(|| {
            let protocol = settings.protocol().name();
            Reason::NoListener(protocol.to_owned())
        })
    }

    async fn take(&self, broker: &Broker) -> Result<Identified, Reason> {
        {
            let (mut lines, state) = (lock(&self.lines), (broker.epoch, broker.fenced));
            let line = lines.entry(broker.id).or_default();
            if line.state != state {
                *line = Line {
                    state,
                    ..Line::default()
                };
            }
            if let Some((_, why)) = line
                .failure
                .as_ref()
                .filter(|(at, _)| at.elapsed() < line.pause)
            {
                return Err(why.clone());
            }
            if let Some(open) = line
                .idle
                .pop()
                .filter(|open| open.connection.is_logged_in())
            {
                return Ok(open);
            }
        }
        let to = self.recipient(broker)?;
        let opened = timeout(
            TIMEOUT,
            Box::pin(log_ends::attempt(&self.settings, &to, RESPONSE_BYTES_MAX)),
        )
        .await;
        opened
            .unwrap_or_else(|_| Err(late()))
            .map_err(|attempt| self.fail(broker, attempt))
    }

    fn fail(&self, broker: &Broker, attempt: Attempt) -> Reason {
        let address = self.recipient(broker).map(|to| to.address.to_string());
        let is_refusal = attempt.failure.is_refusal();
        let why = attempt.into_reason(address.unwrap_or_default());
        if let Some(line) = lock(&self.lines).get_mut(&broker.id) {
            line.pause = if is_refusal {
                REFUSED
            } else {
                (2 * line.pause).clamp(PAUSE, PAUSE_MAX)
            };
            line.failure = Some((Instant::now(), why.clone()));
            line.idle.clear();
        }
        why
    }

    /// Keeps the connection if it has worked. `None` is a timeout.
    fn finish<T>(
        &self,
        broker: &Broker,
        open: Identified,
        result: Option<Result<T, PeerError>>,
    ) -> Result<T, Reason> {
        let result = result.map_or_else(
            || Err(late()),
            |result| {
                result.map_err(|error| Attempt {
                    step: error.step,
                    failure: error.into(),
                })
            },
        );
        let value = result.map_err(|attempt| self.fail(broker, attempt))?;
        let mut lines = lock(&self.lines);
        // A broker gets further connections only while each other broker can have one.
        let idle = lines.values().map(|line| line.idle.len());
        let has_slot = idle.sum::<usize>() < self.idle_max;
        let share = (self.idle_max / lines.len().max(1)).clamp(1, IDLE_PER_BROKER);
        if let Some(line) = lines
            .get_mut(&broker.id)
            .filter(|line| line.state == (broker.epoch, broker.fenced))
        {
            (line.pause, line.failure) = Default::default();
            line.idle
                .extend((has_slot && line.idle.len() < share).then_some(open));
        }
        Ok(value)
    }
}

fn late() -> Attempt {
    Attempt {
        step: CallStep::Request,
        failure: QueryFailure::Failed("no response in time".to_owned()),
    }
}
