//! A cluster as its brokers show it to a client, for a process that cannot get the metadata log.
//!
//! A broker silently omits the topics that the principal may not describe, and its metadata can be
//! outdated. So each refresh also collects evidence: the leader's report (its DescribeQuorum
//! response) shows whether the broker is current, and the brokers' log directories show the hidden
//! topics.

mod draft;
mod hidden;
mod listing;
mod reports;
mod settings;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use kraftd_common::backoff::Backoff;
use kraftd_common::reason::{Permission, Reason};
use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::{Broker, Image};
use kraftd_core::types::features::KRAFT_VERSION;
use kraftd_core::types::{ErrorCode, HostPort};
use kraftd_diagnosis::Fact;
use kraftd_diagnosis::facts::broker_view::BrokerView;
use kraftd_diagnosis::facts::voter::{Answer, VoterFacts};
use kraftd_network::client::PeerSettings;
use kraftd_network::client::brokers::Pool;
use kraftd_network::client::peer::{Cluster, Connection, PeerError};
use tokio::time::{Instant, sleep};

use self::draft::Draft;
use self::hidden::HiddenTopics;
use self::listing::Listing;
use self::reports::Reports;
use self::settings::Settings;
use super::permissions;

/// How long to wait until a broker has the committed metadata. It learns of a commit with its next
/// fetch, which can wait for 500 ms.
const CATCH_UP_TIME: Duration = Duration::from_millis(1_500);
const CATCH_UP_POLL: Duration = Duration::from_millis(150);
/// The shortest interval between two listings of all partitions. The interval grows with the
/// cluster, so that the listings' share of a broker's time stays the same.
const LISTING_PAUSE: Duration = Duration::from_secs(2);
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(300);
const SETTINGS_PAUSE: Duration = Duration::from_secs(30);
const PAUSE_PER_TOPIC: Duration = Duration::from_millis(20);
const PAUSE_PER_BROKER: Duration = Duration::from_millis(200);
/// The timeout of a listing. A cold broker needs seconds for its first long list.
const LISTING_TIMEOUT: Duration = Duration::from_secs(15);
/// How long [`ClientView::renew`] keeps trying further brokers.
const ROUND_TIME: Duration = Duration::from_secs(15);
/// How many brokers are asked for the leader's report, and how often a listing is tried while
/// brokers come and go.
const ATTEMPTS: usize = 3;

/// Which parts of the view [`ClientView::renew`] reads again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// The parts whose interval has passed, and the partitions if the set of active brokers has
    /// changed.
    Due,
    All,
}

pub(crate) struct ClientView {
    /// The metadata as the brokers show it. A broker that has replicas, but is not listed, is
    /// fenced in this image.
    pub(crate) image: Image,
    pub(crate) limits: BrokerView,
    /// The cluster id; empty until a broker has reported it, unless the caller knew it.
    pub(crate) cluster_id: String,
    /// If the caller sets a list, it gets the encoded records of each change of the image.
    pub(crate) records: Option<Vec<Vec<u8>>>,
    /// The principal has gained or lost the permission to describe something. So `records` has
    /// changes that come from this permission, and did not happen in the cluster.
    pub(crate) has_visibility_changed: bool,
    /// When the report in `limits` was requested.
    pub(crate) reported_at: Instant,
    settings: PeerSettings,
    bootstrap: Vec<HostPort>,
    /// The addresses of the brokers. The first one gets the queries.
    addresses: VecDeque<HostPort>,
    connection: Option<Connection>,
    reports: Reports,
    /// The connections to the brokers; `None` until the id of the cluster is known.
    pool: Option<Arc<Pool>>,
    hidden: HiddenTopics,
    known_settings: Settings,
    /// The backoff for listing ACLs. An authorizer that cannot list its rules makes the broker log
    /// each attempt.
    acls_backoff: Backoff,
    acls_due: Instant,
    /// The broker's metadata had reached this offset before the last listing.
    offset: i64,
    /// Whether the current attempt has begun a listing. A failed listing is too costly to repeat at
    /// each broker.
    has_begun_listing: bool,
    listing_due: Instant,
    settings_due: Instant,
}

impl ClientView {
    /// Creates an empty view. `bootstrap` must have at least one address.
    pub(crate) fn new(
        settings: PeerSettings,
        bootstrap: Vec<HostPort>,
        cluster_id: String,
    ) -> Self {
        let now = Instant::now();
        Self {
            image: Image::empty(),
            limits: BrokerView::default(),
            cluster_id,
            records: None,
            has_visibility_changed: false,
            reported_at: now,
            settings,
            addresses: bootstrap.iter().cloned().collect(),
            bootstrap,
            connection: None,
            reports: Reports::default(),
            pool: None,
            hidden: HiddenTopics::default(),
            known_settings: Settings::default(),
            acls_backoff: Backoff::default(),
            acls_due: now,
            offset: -1,
            has_begun_listing: false,
            listing_due: now,
            settings_due: now,
        }
    }

    /// Gets a new report of the quorum's leader, and renews nothing else.
    pub(crate) async fn report(&mut self) -> Option<Answer> {
        for _ in 0..ATTEMPTS {
            let address = &self.addresses[0];
            match self.reports.next(&self.settings, address).await {
                // Only this broker may lack a leader, so the next call goes to another one.
                Ok(Err(_)) => {
                    self.change_broker();
                    return None;
                }
                Ok(Ok(response)) => {
                    let mut answer = VoterFacts::answer_from_forwarded(response, address)?;
                    answer.view.as_mut().ok()?.cluster_id = Some(self.cluster_id.clone());
                    return Some(answer);
                }
                Err(_) => self.change_broker(),
            }
        }
        None
    }

    /// Renews the view, and tries other brokers while it is not current. After an error, the last
    /// image stays.
    pub(crate) async fn renew(&mut self, depth: Depth) -> Result<(), Failure> {
        let mut answers = 0;
        let mut first_error = None;
        let mut best = None;
        let deadline = Instant::now() + ROUND_TIME;
        self.limits.is_unanswered = true;

        // The first attempt may fail only because its connection is old.
        for _ in 0..=self.addresses.len() {
            match self.read(depth).await {
                Ok(()) if self.limits.is_current || self.limits.is_quorum_hidden() => return Ok(()),
                Ok(()) => (answers, best) = (answers + 1, Some(self.limits.clone())),
                Err(why) => {
                    let text = format!("Cannot query a broker at {}: {why:#}", self.addresses[0]);
                    first_error.get_or_insert(text);
                    answers += usize::from(self.has_begun_listing);
                }
            }

            // If two brokers lack a leader, the quorum is the likely cause.
            if answers >= 2 {
                break;
            }
            self.change_broker();
            if Instant::now() > deadline {
                break;
            }
        }

        if let Some(limits) = best {
            self.limits = limits;
            return Ok(());
        }
        let text = first_error.unwrap_or_default();
        self.limits.mark_outdated(text.clone());
        Err(FailureKind::Unreachable.with(text))
    }

    fn change_broker(&mut self) {
        self.addresses.rotate_left(1);
        self.connection = None;
    }

    async fn read(&mut self, depth: Depth) -> anyhow::Result<()> {
        let address = self.addresses[0].clone();
        self.has_begun_listing = false;
        let mut connection = match self.connection.take().filter(Connection::is_reusable) {
            Some(open) => open,
            None => Connection::open(&self.settings, &address)
                .await
                .map_err(PeerError::with_fix_at_server)?
                .allowing_slow_responses(),
        };

        let was_current = self.limits.is_current;
        let offset = self.check_against_leader(&mut connection, address).await?;
        let active = self.read_active_brokers(&mut connection).await?;
        if depth == Depth::All {
            (self.listing_due, self.settings_due) = (Instant::now(), Instant::now());
        }

        let brokers = self.image.brokers().values();
        let running = brokers.filter_map(|broker| (!broker.fenced).then_some(&broker.id));
        let has_changed = !running.eq(active.controllers.keys());
        let is_due = has_changed
            || self.listing_due <= Instant::now()
            || (self.limits.is_current && !was_current);
        // Do not replace the image with the older metadata of a broker that is behind.
        let is_newest = self.limits.is_current || offset >= self.offset;

        let timeout = self.settings.request_timeout;
        connection = connection.with_timeout(timeout.max(LISTING_TIMEOUT));
        if is_due && is_newest {
            self.list(&mut connection).await?;
            self.offset = offset;
        }

        self.read_hidden(&mut connection, depth, is_newest).await?;
        self.connection = Some(connection.with_timeout(timeout));
        Ok(())
    }

    fn pool(&mut self) -> Arc<Pool> {
        let new = || Pool::new(self.settings.clone(), self.cluster_id.clone(), None);
        Arc::clone(self.pool.get_or_insert_with(|| Arc::new(new())))
    }

    fn is_denied(&self) -> bool {
        self.limits.describe_quorum_error == Some(ErrorCode::ClusterAuthorizationFailed)
    }

    /// Counts the topics that each broker hides from the principal, and stores the result in
    /// `limits`. With `may_list`, an unknown topic name causes a new listing first.
    async fn read_hidden(
        &mut self,
        connection: &mut Connection,
        depth: Depth,
        may_list: bool,
    ) -> anyhow::Result<()> {
        if self.is_denied() {
            let denial = Fact::Missing(Reason::Denied(Permission::DescribeCluster));
            let ids = self.image.brokers().keys();
            self.limits.hidden_topic_counts = ids.map(|id| (*id, denial.clone())).collect();
            self.limits.brokers_without_topic_list.clear();
            return Ok(());
        }

        let pool = self.pool();
        let timeout = self.settings.request_timeout;
        let is_urgent = depth == Depth::All;
        let lists = self.hidden.renew(&pool, &self.image, is_urgent, timeout);
        // An unknown name can be that of a topic that is newer than the listing.
        if lists.await && may_list {
            self.list(connection).await?;
        }
        self.hidden.confirm(connection).await?;

        let ids = self.image.brokers().keys();
        let limits = &mut self.limits;
        limits.hidden_topic_counts = ids.map(|id| (*id, self.hidden.count(*id))).collect();
        limits.brokers_without_topic_list = self.hidden.brokers_without_list();
        if limits.knows_acls
            && limits.may_describe_all_topics.is_none()
            && !limits.brokers_without_topic_list.is_empty()
        {
            let found = permissions::allowed(connection, &permissions::samples(&self.image)).await;
            let (_, are_all_allowed) = found?;
            limits.may_describe_all_topics = Some(are_all_allowed);
        }
        Ok(())
    }

    /// Gets the leader's DescribeQuorum response, and waits until the broker has applied the log up
    /// to that high watermark. Notes in `limits` whether it has. Returns the offset of the broker's
    /// metadata.
    async fn check_against_leader(
        &mut self,
        connection: &mut Connection,
        address: HostPort,
    ) -> anyhow::Result<i64> {
        self.reported_at = Instant::now();
        let report = self.reports.next(&self.settings, &address).await?;
        let high_watermark = report.as_ref().ok().map(|report| report.high_watermark);
        let committed = high_watermark.filter(|end| *end > 0);

        let deadline = Instant::now() + CATCH_UP_TIME;
        let offset = loop {
            let offset = connection.describe_features().await?.epoch;
            if committed.is_none_or(|end| offset >= end - 1) || Instant::now() > deadline {
                break offset;
            }
            sleep(CATCH_UP_POLL).await;
        };

        let quorum_has_it = match committed {
            Some(end) if offset >= end => self.has_committed(&address, offset).await,
            _ => Some(true),
        };

        let limits = &mut self.limits;
        (limits.address, limits.refresh_error, limits.is_unanswered) = (address, None, false);
        limits.has_zookeeper = connection.has_zookeeper();
        limits.is_ahead = quorum_has_it == Some(false);
        limits.is_current =
            committed.is_some_and(|end| offset >= end - 1) && quorum_has_it == Some(true);
        limits.describe_quorum_error = report.as_ref().err().copied();
        limits.quorum_response = report.ok().map(Arc::new);
        Ok(offset)
    }

    /// Whether the leader's high watermark passes `offset` within [`CATCH_UP_TIME`]; `None` if the
    /// leader does not report one. If it does not pass, the quorum may have lost its log: a broker
    /// then keeps its newer metadata, but still forwards requests to that quorum.
    async fn has_committed(&mut self, broker: &HostPort, offset: i64) -> Option<bool> {
        let deadline = Instant::now() + CATCH_UP_TIME;
        loop {
            let report = self.reports.next(&self.settings, broker).await.ok()?.ok()?;
            if report.high_watermark > offset || Instant::now() > deadline {
                return (report.high_watermark > 0).then_some(report.high_watermark > offset);
            }
            sleep(CATCH_UP_POLL).await;
        }
    }

    async fn read_active_brokers(
        &mut self,
        connection: &mut Connection,
    ) -> anyhow::Result<Cluster> {
        let active = connection.describe_cluster().await?;
        let active = active.map_err(|code| anyhow!("DescribeCluster failed with {code}"))?;
        if self.cluster_id.is_empty() {
            self.cluster_id.clone_from(&active.id);
        } else if self.cluster_id != active.id {
            bail!("it does not belong to cluster {}", self.cluster_id);
        }

        // The known addresses keep their order, so the broker in use stays the first.
        let in_use = self.addresses[0].clone();
        let mut all = BTreeSet::from_iter(active.controllers.values().chain(&self.bootstrap));
        all.insert(&in_use);
        self.addresses.retain(|address| all.remove(address));
        self.addresses.extend(all.into_iter().cloned());
        Ok(active)
    }

    /// Lists all partitions. A listing consists of several responses, and counts only if no broker
    /// came or went between them.
    async fn list_partitions(&mut self, connection: &mut Connection) -> anyhow::Result<Draft> {
        for _ in 0..ATTEMPTS {
            let mut draft = Draft::new(self.image.clone(), self.records.is_some());
            let levels = connection.describe_features().await?.levels;
            self.limits.kraft_version = levels.get(KRAFT_VERSION).copied().unwrap_or_default();
            self.limits.unknown_feature_level = draft.set_features(levels);
            let reassignments = match self.limits.describe_quorum_error {
                None => connection.list_reassignments().await?,
                Some(_) => Ok(Default::default()),
            };

            let active = self.read_active_brokers(connection).await?;
            let listing = Listing {
                connection,
                draft: &mut draft,
                active: &active,
                reassignments: reassignments
                    .map_err(|code| anyhow!("ListPartitionReassignments failed with {code}"))?,
                // Before Kafka 4.0, no response lists a fenced broker that has only hidden topics.
                brokers: self.hidden.brokers_with_hidden_topics(),
                topics: BTreeSet::new(),
            };

            let result = listing.read(self.settings.protocol()).await;
            match self.read_active_brokers(connection).await {
                Ok(after) if after.controllers != active.controllers => {}
                after => return result.and(after).map(|_| draft),
            }
        }
        bail!("the list of brokers keeps changing")
    }

    /// Reads the ACLs into `draft`. Returns whether they have changed; `None` if they are unknown.
    async fn read_acls(&mut self, connection: &mut Connection, draft: &mut Draft) -> Option<bool> {
        if self.is_denied() || Instant::now() < self.acls_due {
            return None;
        }
        let listed = connection.list_acls().await.ok()?;
        if listed.is_err() {
            self.acls_due = Instant::now() + Duration::from_millis(self.acls_backoff.next_ms(true));
        }
        draft.set_acls(listed.ok()?).ok()
    }

    /// Whether a topic has entered or left the image only because the principal's permissions have
    /// changed.
    async fn has_topic_visibility_changed(
        &self,
        connection: &mut Connection,
        next: &Image,
    ) -> bool {
        let is_revealed =
            |name: &str| self.hidden.was_hidden(name) && self.image.topic_by_name(name).is_none();
        let gone = self.image.topics_unordered().map(|topic| topic.name());
        let gone = gone.filter(|name| next.topic_by_name(name).is_none());
        let gone = Vec::from_iter(gone.map(str::to_owned));
        next.topics_unordered()
            .any(|topic| is_revealed(topic.name()))
            || matches!(
                permissions::allowed(connection, &gone).await,
                Ok((_, false))
            )
    }

    async fn list(&mut self, connection: &mut Connection) -> anyhow::Result<()> {
        self.has_begun_listing = true;
        let mut draft = self.list_partitions(connection).await?;

        let are_settings_due = self.settings_due <= Instant::now();
        let topics = draft.image().topics_unordered();
        let topics =
            topics.filter(|topic| are_settings_due || self.image.topic_by_id(topic.id()).is_none());
        let topics = Vec::from_iter(topics.map(|topic| topic.name().to_owned()));
        let mut settings = self.known_settings.clone();
        settings
            .read_topics(connection, &mut draft, &topics)
            .await?;

        let has_started = |broker: &Arc<Broker>| {
            !broker.fenced && self.image.broker(broker.id).is_none_or(|old| old.fenced)
        };
        let lacks_answer = settings.min_isr.gap() == Some(&Reason::NotAsked);
        if are_settings_due || lacks_answer || draft.image().brokers().values().any(has_started) {
            let pool = self.pool();
            let limit = self.settings.request_timeout;
            settings
                .read_defaults(connection, &pool, &mut draft, limit)
                .await?;
        }

        if are_settings_due {
            let has_changed = self.read_acls(connection, &mut draft).await;
            settings.has_revealed |= has_changed == Some(true) && !self.limits.knows_acls;
            self.limits.knows_acls = has_changed.is_some();
            if has_changed != Some(false) {
                self.limits.may_describe_all_topics = None;
            }

            let pause = PAUSE_PER_TOPIC.mul_f64(draft.image().topic_count() as f64)
                + PAUSE_PER_BROKER.mul_f64(draft.image().brokers().len() as f64);
            self.settings_due = Instant::now() + pause.max(SETTINGS_PAUSE);
        }

        let pause = PAUSE_PER_PARTITION.mul_f64(draft.image().partition_count() as f64);
        self.listing_due = Instant::now() + pause.max(LISTING_PAUSE);
        self.has_visibility_changed |= std::mem::take(&mut settings.has_revealed)
            || (self.records.is_some()
                && self
                    .has_topic_visibility_changed(connection, draft.image())
                    .await);

        let has_lost_topic = self
            .image
            .topics_unordered()
            .any(|topic| draft.image().topic_by_id(topic.id()).is_none());
        self.hidden.follow(draft.image(), has_lost_topic);

        self.image = draft.image().clone();
        self.limits.unreadable_config_topic_count = settings.denied_topics.len();
        self.limits.highest_static_min_isr = settings.min_isr.clone();
        self.known_settings = settings;
        if let Some(all) = &mut self.records {
            all.extend(draft.records.unwrap_or_default());
        }
        Ok(())
    }
}
