//! The diagnosis's queries of single brokers, over connections that stay open. A broker that fails
//! gets a backoff. The protections have their own connections, so that no page delays an election.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kraftd_common::backoff::Backoff;
use kraftd_common::certificate::Handshake;
use kraftd_common::directory::Directory;
use kraftd_common::layers::{Described, Description, Question};
use kraftd_common::listed_topic::ListedTopic;
use kraftd_common::reason::{Permission, PortSymptom, Reason};
use kraftd_core::controller::protections::OffsetQueryResult;
use kraftd_core::image::{Broker, configs};
use kraftd_core::types::log_end::{LogEnd, LogEnds, LogQuery, NoLogEnd, QueriedPartition};
use kraftd_core::types::{BrokerEpoch, ErrorCode, HostPort, NodeId};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::client::{BrokerClient, FailedQuery, Recipient, is_closed_while_kept};
use super::log_ends::{self, Identified};
use crate::client::peer::connection::Connection;
use crate::client::peer::errors::PeerError;
use crate::client::peer::shared::PeerSettings;
use crate::lock;
use crate::open_files::OpenFiles;
use crate::wire::log_ends::Edge;
use crate::wire::raft::client_responses::Garbage;

/// How long a running node waits for each response of a broker.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a running node waits for the description of a broker's disks. A hung disk blocks one of
/// the broker's few threads for each such request, so the node does not repeat one.
const DISKS_TIMEOUT: Duration = Duration::from_secs(1_800);
/// A sampled broker without a response for this time is silent. [`TIMEOUT`] is longer, and would
/// look like a failure.
const SILENT_AFTER: Duration = Duration::from_secs(3);
/// The longest backoff that remains after [`Pool::forget_refusals`]. A new ACL or new credentials
/// take effect within this time.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(15);
/// The most round trips that opening a connection takes, with TLS, SASL and the proof of the id.
const OPENING_ROUND_TRIPS: u32 = 12;
const IDLE_PER_BROKER: usize = 3;
/// The largest accepted response. It is enough for the sizes of 100,000 replicas.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The number of brokers that a command queries at the same time.
pub const PARALLEL_QUERIES_MAX: usize = 32;

/// A broker, and how to reach it.
#[derive(Clone)]
pub struct Target {
    pub id: NodeId,
    /// The epoch, and whether the broker is fenced: a starting broker does not listen yet.
    registration: (BrokerEpoch, bool),
    address: Result<HostPort, Reason>,
    needs_proof: bool,
}

impl Target {
    /// Creates the target for an address that a broker has just listed. The broker need not prove
    /// its id, which needs a further permission before Kafka 4.4.
    pub fn listed(id: NodeId, address: HostPort) -> Self {
        Self {
            id,
            registration: Default::default(),
            address: Ok(address),
            needs_proof: false,
        }
    }

    /// Whether the broker has an address. It has none if it lacks the listener.
    pub const fn has_address(&self) -> bool {
        self.address.is_ok()
    }

    /// The state of this broker among `states`, unless it belongs to another registration.
    fn state_in<'a>(&self, states: &'a mut BrokerStates) -> Option<&'a mut BrokerState> {
        let state = states.get_mut(&self.id)?;
        (state.registration == self.registration).then_some(state)
    }

    fn recipient(&self) -> Result<Recipient, Reason> {
        Ok(Recipient {
            broker: self.id,
            address: self.address.clone()?,
        })
    }
}

/// The connections and the backoff of one broker. They last until its `Target::registration`
/// changes.
#[derive(Default)]
struct BrokerState {
    registration: (BrokerEpoch, bool),
    idle: Vec<Identified>,
    backoff: Backoff,
    /// Whether the broker has denied access to its configs, and has logged that denial.
    denies_configs: bool,
    /// The last failure, with the time at which its backoff ends.
    failure: Option<(Instant, Reason)>,
    /// Whether `failure` is a refusal, which the broker logs, and only the operator can end.
    is_refused: bool,
}

type BrokerStates = HashMap<NodeId, BrokerState>;

pub struct Pool {
    client: BrokerClient,
    disks_timeout: Duration,
    brokers: Mutex<BrokerStates>,
    idle_max: usize,
}

impl Pool {
    /// Creates a pool for a series of queries.
    pub fn new(mut settings: PeerSettings, cluster_id: String, listener: Option<String>) -> Self {
        settings.request_timeout = TIMEOUT;
        Self {
            disks_timeout: DISKS_TIMEOUT,
            ..Self::once(settings, cluster_id, listener)
        }
    }

    /// Creates a pool for queries that no caller repeats, so each has the timeout of `settings`.
    pub fn once(settings: PeerSettings, cluster_id: String, listener: Option<String>) -> Self {
        Self {
            disks_timeout: settings.request_timeout,
            client: BrokerClient {
                settings,
                cluster_id,
                listener,
            },
            brokers: Mutex::default(),
            // A new connection for each query would cost the brokers many authentications.
            idle_max: (OpenFiles::raise().kept_max() as usize / 2).max(3 * IDLE_PER_BROKER),
        }
    }

    pub fn target(&self, broker: &Broker) -> Target {
        let client = &self.client;
        let address = client.endpoint(broker).map(|endpoint| endpoint.address());
        let listener = client.listener.as_deref();
        let wanted = listener.unwrap_or_else(|| client.settings.protocol().name());
        Target {
            id: broker.id,
            registration: (broker.epoch, broker.fenced),
            address: address.ok_or_else(|| Reason::NoListener(wanted.to_owned())),
            needs_proof: true,
        }
    }

    /// Runs a query at each of `targets`, at [`PARALLEL_QUERIES_MAX`] of them at a time.
    pub async fn at_each<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        self: &Arc<Self>,
        targets: &[Target],
        query: impl Fn(Arc<Self>, Target) -> F,
    ) -> BTreeMap<NodeId, T> {
        let mut answers = BTreeMap::new();
        for batch in targets.chunks(PARALLEL_QUERIES_MAX) {
            let queries = batch.iter().map(|to| {
                let id = to.id;
                let work = Box::pin(query(Arc::clone(self), to.clone()));
                async move { (id, work.await) }
            });
            answers.extend(JoinSet::from_iter(queries).join_all().await);
        }
        answers
    }

    pub async fn directories(&self, to: &Target, sizes: bool) -> Result<Vec<Directory>, Reason> {
        let usual_timeout = self.client.settings.request_timeout;
        let listed = self.query(to, |mut open| async move {
            open.connection = open.connection.with_timeout(self.disks_timeout);
            let directories = open.connection.list_directories(sizes).await?;
            open.connection = open.connection.with_timeout(usual_timeout);
            Ok((directories, open))
        });
        listed
            .await?
            .ok_or(Reason::Denied(Permission::DescribeCluster))
    }

    /// Sends `question` to a broker. Once the broker has denied access to its configs, a question
    /// about them only checks that it responds.
    pub async fn describe(&self, to: &Target, question: &Question) -> Described {
        let (_, is_fenced) = to.registration;
        let denies_configs = self.with_state(to, |state| state.denies_configs);
        let described = self.query(to, |mut open| async move {
            let found = describe(&mut open.connection, to.id, question, denies_configs).await?;
            Ok((found, open))
        });
        let found = described.await.map_err(|why| match why {
            // A process that has not proven its id is no sign of life.
            Reason::Denied(_) if is_fenced => Reason::Other(why.to_string()),
            _ => why,
        })?;

        self.with_state(to, |state| state.denies_configs |= found.is_none());
        found.ok_or(Reason::Denied(Permission::DescribeConfigs))
    }

    /// How long the broker takes for ApiVersions, which needs neither a permission nor a disk.
    /// After a timeout, the result is the time that has passed.
    pub async fn response_time(&self, to: &Target) -> Result<Duration, Reason> {
        // An earlier failure is no measurement.
        if let Some(why) = self.failure_in_backoff(to) {
            return Err(why);
        }

        let start = Instant::now();
        match self.time_request(to, start).await {
            Err(why) if why.symptom() == Some(PortSymptom::Silent) => Ok(start.elapsed()),
            result => result,
        }
    }

    async fn time_request(&self, to: &Target, start: Instant) -> Result<Duration, Reason> {
        self.query(to, |mut open| async move {
            let opening = start.elapsed();
            open.connection.describe_features().await?;
            let request = start.elapsed() - opening;

            // A broker can also stall while the connection opens. The expected round trips are
            // subtracted, so that high network latency does not count as a stall.
            let stall = opening.saturating_sub(request * OPENING_ROUND_TRIPS);
            Ok((request.max(stall), open))
        })
        .await
    }

    /// Opens a new connection, and closes it.
    pub async fn connect(&self, to: &Target) -> Result<Handshake, Reason> {
        let handshake = Box::pin(self.client.try_connection(&to.recipient()?)).await?;

        // The port responds again, so other queries must not fail with the error of its outage.
        self.with_state(to, |state| {
            state.failure.take_if(|(_, why)| why.symptom().is_some());
        });
        Ok(handshake)
    }

    /// What the broker's coordinator answers for each group.
    pub async fn groups(&self, to: &Target, names: &[&str]) -> Result<Vec<ErrorCode>, Reason> {
        self.query(to, |mut open| async move {
            Ok((open.connection.describe_groups(names).await?, open))
        })
        .await?
    }

    /// The topics with these names, as the broker knows them now.
    pub async fn topics(&self, to: &Target, names: &[String]) -> Result<Vec<ListedTopic>, Reason> {
        self.query(to, |mut open| async move {
            Ok((open.connection.list_these_topics(names).await?, open))
        })
        .await
    }

    pub async fn offsets(
        &self,
        to: &Target,
        partitions: &[QueriedPartition],
        edge: Edge,
    ) -> Result<Vec<Result<LogEnd, NoLogEnd>>, Reason> {
        self.query(to, |mut open| async move {
            let ends = log_ends::sample(&mut open.connection, partitions, edge).await?;
            Ok((ends, open))
        })
        .await
    }

    /// Reads the broker's applied metadata offset, and then sends it `queries` for as long as the
    /// connection works. Only a refusal gets a backoff here. Any other failure can be a sign of a
    /// sick broker, so that broker is queried again.
    pub async fn sample(
        &self,
        to: &Target,
        queries: &[LogQuery],
    ) -> Result<(OffsetQueryResult, Vec<LogEnds>), Reason> {
        if let Some(why) = self.failure_in_backoff(to)
            && self.with_state(to, |state| state.is_refused)
        {
            return Err(why);
        }

        let recipient = to.recipient()?;
        let request = self.send(to, &recipient, |mut open| async move {
            Ok((open.connection.describe_features().await?.epoch, open))
        });
        let Ok(response) = timeout(SILENT_AFTER, request).await else {
            // Without an open port, the cause can also be the network of this process.
            let host = recipient.address.host().bare();
            let connect = TcpStream::connect((&*host, recipient.address.port));
            return match timeout(SILENT_AFTER, connect).await {
                Ok(Ok(_)) => Ok((OffsetQueryResult::Silent, Vec::new())),
                _ => Err(Reason::Other("no response in time".to_owned())),
            };
        };
        let (offset, open) = response.map_err(|failed| {
            let why = Reason::Other(failed.failure.to_string());
            if failed.failure.is_refusal() {
                self.start_backoff(to, failed);
            }
            why
        })?;

        let mut kept = Some(open);
        let mut responses = Vec::new();
        for query in queries {
            if kept.is_some() {
                let client = &self.client;
                let ends =
                    client.query_over(&mut kept, &recipient, query.wanted, &query.partitions);
                responses.push(ends.await);
            }
        }
        if let Some(open) = kept {
            self.keep_idle(to, open);
        }

        let offset = match offset {
            0.. => OffsetQueryResult::Applied(offset),
            _ => OffsetQueryResult::Failed,
        };
        Ok((offset, responses))
    }

    /// Shortens each backoff, so that a new ACL or new credentials soon take effect.
    pub fn forget_refusals(&self) {
        for state in lock(&self.brokers).values_mut() {
            state.denies_configs = false;
            if let Some((end, _)) = &mut state.failure {
                *end = (*end).min(Instant::now() + RETRY_DELAY_MAX);
            }
        }
    }

    fn with_state<T>(&self, to: &Target, work: impl FnOnce(&mut BrokerState) -> T) -> T {
        let mut brokers = lock(&self.brokers);
        let state = brokers.entry(to.id).or_default();
        if state.registration != to.registration {
            *state = BrokerState {
                registration: to.registration,
                ..BrokerState::default()
            };
        }
        work(state)
    }

    /// The broker's last failure, if its backoff has not ended yet.
    fn failure_in_backoff(&self, to: &Target) -> Option<Reason> {
        let (end, why) = self.with_state(to, |state| state.failure.clone())?;
        (Instant::now() < end).then_some(why)
    }

    /// Takes an idle connection that is still usable, and closes those that are not.
    fn take_idle(&self, to: &Target) -> Option<Identified> {
        self.with_state(to, |state| {
            state.idle.retain(|open| open.connection.is_reusable());
            state.idle.pop()
        })
    }

    /// Sends `request`, unless the broker is in its backoff. A failure starts the backoff.
    async fn query<T, F>(&self, to: &Target, request: impl Fn(Identified) -> F) -> Result<T, Reason>
    where
        F: Future<Output = Result<(T, Identified), PeerError>>,
    {
        if let Some(why) = self.failure_in_backoff(to) {
            return Err(why);
        }

        let response = self.send(to, &to.recipient()?, request).await;
        let (value, open) = response.map_err(|failed| self.start_backoff(to, failed))?;
        self.keep_idle(to, open);
        Ok(value)
    }

    /// Runs `request` over an idle connection or a new one. `request` hands the connection back
    /// with its result, and can be called twice; see [`is_closed_while_kept`].
    async fn send<T, F: Future<Output = Result<(T, Identified), PeerError>>>(
        &self,
        to: &Target,
        recipient: &Recipient,
        request: impl Fn(Identified) -> F,
    ) -> Result<(T, Identified), FailedQuery> {
        if let Some(open) = self.take_idle(to) {
            match Box::pin(request(open)).await {
                Err(error) if is_closed_while_kept(&error) => {}
                result => return Ok(result?),
            }
        }

        let open = if to.needs_proof {
            Box::pin(self.client.open(recipient, RESPONSE_BYTES_MAX)).await?
        } else {
            let open =
                Box::pin(Connection::open(&self.client.settings, &recipient.address)).await?;
            Identified::assumed(open.allowing_slow_responses(), to.id)
        };
        Ok(Box::pin(request(open)).await?)
    }

    /// Starts the broker's backoff, and closes its idle connections.
    fn start_backoff(&self, to: &Target, failed: FailedQuery) -> Reason {
        let is_refusal = failed.failure.is_refusal();
        let address = to.address.as_ref().map(ToString::to_string);
        let why = failed.into_reason(address.unwrap_or_default());

        let mut brokers = lock(&self.brokers);
        if let Some(state) = to.state_in(&mut brokers) {
            let backoff = Duration::from_millis(state.backoff.next_ms(is_refusal));
            state.failure = Some((Instant::now() + backoff, why.clone()));
            state.is_refused = is_refusal;
            state.idle.clear();
        }
        why
    }

    /// Keeps a connection that has worked.
    fn keep_idle(&self, to: &Target, open: Identified) {
        let mut brokers = lock(&self.brokers);
        // A broker gets further connections only while each other broker can have one.
        let idle = brokers.values().map(|state| state.idle.len());
        let has_slot = idle.sum::<usize>() < self.idle_max;
        let share = (self.idle_max / brokers.len().max(1)).clamp(1, IDLE_PER_BROKER);
        if let Some(state) = to.state_in(&mut brokers) {
            (state.backoff, state.failure) = Default::default();
            if has_slot && state.idle.len() < share {
                state.idle.push(open);
            }
        }
    }
}

/// Asks a broker what `question` wants to know. Returns `None` without the permission to describe
/// the broker's configs.
async fn describe(
    connection: &mut Connection,
    id: NodeId,
    question: &Question,
    denies_configs: bool,
) -> Result<Option<Description>, PeerError> {
    let mut found = Description {
        offset: connection.describe_features().await?.epoch,
        ..Description::default()
    };

    if !question.topics.is_empty() {
        found.topics = connection.list_topic_settings(question).await?;
        return Ok(Some(found));
    }
    if denies_configs {
        return Ok(None);
    }

    let name = id.to_string();
    let mut all = connection
        .list_settings(configs::BROKER, std::slice::from_ref(&name), question)
        .await?;
    match all.remove(&name).unwrap_or(Err(ErrorCode::InvalidRequest)) {
        Ok(broker) => Ok(Some(Description { broker, ..found })),
        Err(ErrorCode::ClusterAuthorizationFailed) => Ok(None),
        Err(code) => Err(Garbage(format!("DescribeConfigs failed with {code}")).into()),
    }
}
