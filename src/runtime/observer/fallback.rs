//! While an observer cannot follow the log, HTTP shows the metadata that the brokers report.

use std::cell::Cell;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use arc_swap::{ArcSwap, ArcSwapOption};
use kraftd_common::{Failure, FailureKind};
use kraftd_core::controller::Settings;
use kraftd_core::node::{BrokerAccessState, PublishedState, Replica, Status};
use kraftd_core::raft::RoleName;
use kraftd_core::types::format::{age_ms, duration};
use kraftd_core::types::{HostPort, Offset, Timestamp};
use kraftd_diagnosis::facts::source::{Source, SourceKind};
use kraftd_diagnosis::health::missing_bootstrap_servers;
use kraftd_network::client::PeerSettings;
use kraftd_storage::backup::archive::temporary_dir;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::journal::Journal;
use super::{Observer, sickness};
use crate::inspection::clients::client_view::{ClientView, Depth};
use crate::inspection::http::{Shown, Sources, Substitute};
use crate::inspection::source::live::Live;
use crate::runtime::clock::{Clock, milliseconds};
use crate::runtime::monitor::Monitor;
use crate::runtime::poller::PollerSetup;
use crate::runtime::{parts, systemd, thread};

const READ_INTERVAL: Duration = Duration::from_secs(1);
/// The request timeout, after which the next broker gets the queries.
const TIMEOUT: Duration = Duration::from_secs(4);
const TICK: Duration = Duration::from_millis(250);
/// The longest backoff. A broker logs each failed authentication, so the backoff after a failure
/// doubles up to this limit.
const BACKOFF_MAX: Duration = Duration::from_secs(16);
/// An HTTP client can ask for a full reading of the brokers' metadata. The next full reading waits
/// for this multiple of the last one's duration, but at most for [`REST_MAX`].
const REST_FACTOR: u32 = 4;
const REST_MAX: Duration = Duration::from_secs(15);
/// How long the log may lack a leader before the fallback begins. It is longer than an election.
const LEADERLESS_MS: u64 = 5_000;
/// If a reading of the brokers' metadata takes longer than this, the metadata that HTTP shows is
/// marked as outdated.
const READING_MS_MAX: u64 = 20_000;

/// The handle of the fallback thread, which is idle while the observer can follow the metadata log.
pub(super) struct Standby {
    obstacle: Arc<ArcSwapOption<Failure>>,
    _dir: tempfile::TempDir,
}

impl Standby {
    /// Says why no controller serves the log to this observer.
    pub(super) fn set_obstacle(&self, why: &str) {
        let failure = FailureKind::Unreachable.with(why);
        self.obstacle.store(Some(Arc::new(failure)));
    }
}

impl Observer {
    /// Starts the thread that shows the brokers' metadata over HTTP whenever the observer cannot
    /// fetch or read the metadata log. Returns `None` without `--bootstrap-server` or HTTP, or
    /// after a warning if the fallback cannot be set up.
    pub(super) async fn start_fallback(
        &self,
        log: &Arc<Live>,
        monitor: &Monitor,
        clock: Clock,
    ) -> anyhow::Result<Option<Standby>> {
        let entrance = self.brokers.as_ref();
        let Some((entrance, http)) = entrance.zip(monitor.substitute()) else {
            return Ok(None);
        };
        let started = entrance.client.start().await;
        let dir = match started.and_then(|()| temporary_dir()) {
            Ok(dir) => dir,
            Err(why) => {
                tracing::warn!("Cannot fall back to the brokers for metadata: {why:#}");
                return Ok(None);
            }
        };

        let config = &self.client.config;
        let cluster_id = self.cluster_id.clone().unwrap_or_default();
        let mut client_config = entrance.client.settings.clone();
        if !entrance.client.has_timeout {
            client_config.request_timeout = TIMEOUT;
        }

        let fallback = Fallback {
            client_config,
            servers: entrance.client.servers.clone(),
            settings: Arc::new(parts::settings(config, &cluster_id)),
            identity: Status {
                started_at: clock.now().wall,
                node_id: config.node_id,
                cluster_id,
                ..Status::default()
            },
            measures: sickness::measures(&self.client),
            has_named_controllers: entrance.has_named_controllers,
            log: Arc::clone(log),
            obstacle: Arc::default(),
            http,
            dir: dir.path().to_path_buf(),
            clock,
        };

        let obstacle = Arc::clone(&fallback.obstacle);
        // A long listing must not delay the sockets.
        thread::new_runtime()
            .and_then(|runtime| {
                thread::spawn("brokers-view", move || runtime.block_on(fallback.run()))
            })
            .context("Cannot start a thread to query the brokers")?;
        Ok(Some(Standby {
            obstacle,
            _dir: dir,
        }))
    }
}

struct Fallback {
    /// The connection settings and credentials for the brokers.
    client_config: PeerSettings,
    servers: Vec<HostPort>,
    /// A status with the identity of this observer. The cluster id is empty if it is unknown.
    identity: Status,
    settings: Arc<Settings>,
    measures: bool,
    has_named_controllers: bool,
    /// The node that follows the log.
    log: Arc<Live>,
    /// Why the node that follows the log has not started.
    obstacle: Arc<ArcSwapOption<Failure>>,
    http: Substitute,
    /// The directory for the journal.
    dir: PathBuf,
    clock: Clock,
}

impl Fallback {
    async fn run(self) {
        // HTTP keeps showing the last view of the brokers until a new view replaces it.
        let mut shown = None;
        loop {
            while self.why_needed().is_none() {
                shown = None;
                sleep(TICK).await;
            }

            let log_returns = async {
                while !self.is_log_usable() {
                    sleep(TICK).await;
                }
            };
            let ended = tokio::select! {
                () = log_returns => None,
                result = Box::pin(self.serve(&mut shown)) => Some(result),
            };

            match ended {
                Some(Ok(())) => {}
                Some(Err(why)) => {
                    tracing::warn!("Stopped reading metadata from the brokers: {why:#}");
                    shown = None;
                    sleep(BACKOFF_MAX).await;
                }
                None => {
                    shown = None;
                    tracing::info!("The status page and the metrics now use the metadata log");
                }
            }
        }
    }

    fn is_log_usable(&self) -> bool {
        let status = self.log.status();
        let is_applied = |end| end <= self.log.published().end.next();
        let has_caught_up = status.high_watermark.is_some_and(is_applied);
        status.leader.is_some() && status.is_current && has_caught_up && !status.lacks_content()
    }

    /// Why the log cannot be used; `None` if the fallback is not needed.
    fn why_needed(&self) -> Option<Failure> {
        let status = self.log.status();
        if status.role == RoleName::Unreported {
            return self.obstacle.load_full().map(Arc::unwrap_or_clone);
        }
        if status.lacks_content() {
            let why = "The metadata log has records that this release cannot read";
            return Some(FailureKind::TooNew.with(why));
        }

        let is_cut_off =
            status.leader.is_none() && age_ms(status.leader_since, status.at) > LEADERLESS_MS;
        is_cut_off.then(|| {
            let why = missing_bootstrap_servers(&status).next();
            let fallback = "No quorum leader is sending the metadata log";
            FailureKind::Unreachable.with(why.as_deref().unwrap_or(fallback))
        })
    }

    /// Queries the brokers until their metadata is worth showing, and returns it. If the observer
    /// has never caught up or cannot read all records, any response will do. Otherwise a broker
    /// must reach the quorum's leader and have all committed records: while the quorum is down, no
    /// broker gets new metadata either, and only the observer's node knows which voters are
    /// missing.
    async fn first_view(&self) -> ClientView {
        let mut cluster_id = self.log.status().cluster_id.clone();
        if cluster_id.is_empty() {
            cluster_id.clone_from(&self.identity.cluster_id);
        }

        let mut view =
            ClientView::new(self.client_config.clone(), self.servers.clone(), cluster_id);
        view.records = Some(Vec::new());
        let mut backoff = READ_INTERVAL;
        loop {
            let status = self.log.status();
            let has_state = status.is_current && !status.lacks_content();
            if !has_state || view.report().await.is_some() {
                match view.renew(Depth::Due).await {
                    Ok(()) if view.limits.is_current || !has_state => return view,
                    Err(why) if backoff == READ_INTERVAL => tracing::warn!("{why}; trying again"),
                    _ => {}
                }
            }
            sleep(backoff).await;
            backoff = BACKOFF_MAX.min(2 * backoff);
        }
    }

    /// Shows the brokers' view over HTTP. Ends when the journal is full, or when the principal's
    /// permissions change: topics or configs that become visible or hidden would look like changes
    /// of the cluster.
    async fn serve(&self, shown: &mut Option<Shown>) -> anyhow::Result<()> {
        let mut view = self.first_view().await;
        view.has_visibility_changed = false;
        let state = view.records.replace(Vec::new()).unwrap_or_default();
        let mut journal = Journal::create(&self.dir, state, self.clock.now().wall)?;

        let published = Arc::new(ArcSwap::from_pointee(PublishedState::empty()));
        let live = Arc::new(Live::new(published, journal.dir().to_path_buf()));
        self.publish(&live, &view, &journal, None);

        let (_running, stop) = watch::channel(());
        tokio::spawn(systemd::notify(Arc::clone(&live), stop));
        *shown = Some(self.http.show(Sources {
            live: Arc::clone(&live),
            settings: Arc::clone(&self.settings),
        }));
        tracing::info!("The status page and the metrics show only what the brokers report");

        if self.measures {
            PollerSetup {
                settings: self.client_config.clone(),
                listener: None,
                has_http: true,
                is_bootstrap_listener: true,
                controller: None,
            }
            .spawn(&live);
        }

        let began = Cell::new(Instant::now());
        let readings = self.keep_reading(&live, &mut view, &mut journal, &began);
        tokio::select! {
            result = readings => result,
            () = self.keep_status_fresh(&live, &began) => Ok(()),
        }
    }

    /// Reads the brokers periodically, and completely when an HTTP client asks for that. `began`
    /// gets the start of each reading.
    async fn keep_reading(
        &self,
        live: &Live,
        view: &mut ClientView,
        journal: &mut Journal,
        began: &Cell<Instant>,
    ) -> anyhow::Result<()> {
        let mut backoff = READ_INTERVAL;
        let mut is_wanted = false;
        let mut next_whole = Instant::now();
        while !journal.is_full() {
            let due = began.get() + backoff;
            if !is_wanted {
                is_wanted = timeout_at(due, live.source().wanted()).await.is_ok();
            }
            sleep_until(due.min(next_whole)).await;

            began.set(Instant::now());
            let is_whole = is_wanted && next_whole <= began.get();
            let depth = if is_whole { Depth::All } else { Depth::Due };
            let result = view.renew(depth).await;
            if view.has_visibility_changed {
                break;
            }

            if is_whole {
                let rest = (REST_FACTOR * began.get().elapsed()).clamp(READ_INTERVAL, REST_MAX);
                (is_wanted, next_whole) = (false, Instant::now() + rest);
            }
            backoff = match result {
                Ok(()) => READ_INTERVAL,
                Err(_) => BACKOFF_MAX.min(2 * backoff),
            };

            let changes = view.records.replace(Vec::new()).unwrap_or_default();
            if view.limits.is_current || !changes.is_empty() {
                journal.append(changes, self.clock.now().wall)?;
            }
            self.publish(live, view, journal, is_whole.then(|| began.get()));
        }
        Ok(())
    }

    /// Renews the status periodically, and marks the view as outdated if a reading takes too long.
    /// `began` is the start of the last reading.
    async fn keep_status_fresh(&self, live: &Live, began: &Cell<Instant>) {
        loop {
            sleep(READ_INTERVAL).await;
            let mut source = Source::clone(&live.source().get());
            if let SourceKind::Brokers(limits) = &mut source.kind
                && limits.refresh_error.is_none()
                && began.get().elapsed() > Duration::from_millis(READING_MS_MAX)
            {
                let limit = duration(READING_MS_MAX);
                limits.mark_outdated(format!("No broker has responded within {limit}"));
                live.source().publish(source.clone(), None);
            }
            live.set_status(self.status(Status::clone(&live.status()), &source));
        }
    }

    /// Publishes the brokers' view. `began` is the start of the reading, if it has renewed
    /// everything.
    fn publish(&self, live: &Live, view: &ClientView, journal: &Journal, began: Option<Instant>) {
        let mut source = Source::from_broker_view(view.limits.clone());
        source.log_read_failure = self.why_needed();
        if self.has_named_controllers {
            // The observer may be catching up with a log that it can fetch again.
            let catching_up =
                || FailureKind::Unreachable.with("The observer has not caught up yet");
            source.note_controller_failure(&self.why_needed().unwrap_or_else(catching_up));
        }

        let published = PublishedState {
            image: view.image.clone(),
            role: RoleName::Observer,
            ..journal.published()
        };

        let age_ms = milliseconds(view.reported_at.elapsed());
        let reported_at = self.clock.now().wall.0.saturating_sub_unsigned(age_ms);
        let status = Status {
            cluster_id: view.cluster_id.clone(),
            reported_at: Some(Timestamp(reported_at)),
            log_start: published.log_start,
            log_end: published.end,
            ..Status::clone(&live.status())
        };

        if published.end != live.published().end {
            live.publish(Arc::new(published));
        }
        live.set_status(self.status(status, &source));
        live.source().publish(source, began);
    }

    /// Returns `status` with the current time, and with all that the leader's report tells.
    fn status(&self, mut status: Status, source: &Source) -> Status {
        let now = self.clock.now();
        let limits = source.broker_view().cloned().unwrap_or_default();
        let report = limits.quorum_response.as_deref();
        let leader = report.and_then(|report| report.hint.leader);
        if leader != status.leader || status.role == RoleName::Unreported {
            (status.leader, status.leader_since) = (leader, now.wall);
        }

        let voters = report.into_iter().flat_map(|report| {
            report.voters.iter().map(|voter| {
                let node = report.nodes.iter().find(|node| node.key.id == voter.key.id);
                let address = node.and_then(|node| node.endpoints.first());
                Replica {
                    address: address.map(|(_, host, port)| HostPort::new(host, *port).to_string()),
                    ..Replica::of(voter)
                }
            })
        });
        let observers = report.into_iter().flat_map(|report| &report.observers);

        Status {
            at: now.wall,
            uptime_ms: now.instant.0,
            started_at: self.identity.started_at,
            node_id: self.identity.node_id,
            is_observer: true,
            role: RoleName::Observer,
            is_current: true,
            epoch: report.map_or(status.epoch, |report| report.hint.epoch),
            high_watermark: report.map(|report| Offset(report.high_watermark)),
            kraft_version: limits.kraft_version.cast_unsigned(),
            voters: voters.collect(),
            observers: observers.map(Replica::of).collect(),
            broker_access_state: Some(BrokerAccessState {
                staleness_reason: limits.why_outdated().map(|doubt| doubt.text),
            }),
            ..status
        }
    }
}
