//! Runs a node that only follows the log: without listeners, and with an id and a directory of its
//! own. Its data is only a copy, so it fetches a damaged or deleted directory again.

mod directory;
mod discovery;
mod download;
mod fallback;
mod follow;
mod journal;
pub mod mirror;
mod rehearse;
mod sickness;
mod source;
mod stall;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use kraftd_common::FailureKind;
use kraftd_config::keys::BROKER_CLIENT_CONFIG;
use kraftd_core::controller::Settings;
use kraftd_core::image::Image;
use kraftd_core::node::{Event, Node};
use kraftd_core::types::{NodeId, Offset};
use kraftd_network::client::{PeerSettings, Peers};
use kraftd_storage::FaultKind;
use kraftd_storage::directory::{OpenedDirectories, PARTITION_DIR};
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use self::directory::ObserverDir;
use self::download::{CopyPurpose, LeaderConnection};
pub use self::follow::Follow;
pub use self::sickness::Entrance;
use self::stall::StallDetector;
use super::client::Client;
use super::core::{Core, CoreSender, End};
use super::monitor::Monitor;
use super::parts::{self, FirstImage};
use super::process::{self, Process};
use super::{credentials, peers, progress, snapshot, stderr};
use crate::inspection::source::live::Live;

/// The first backoff between two attempts to find the cluster, and the interval between two checks
/// of the directory.
const PAUSE: Duration = Duration::from_secs(1);

/// How long a stop waits for the reader of stdout.
const PRINT_TIMEOUT: Duration = Duration::from_secs(5);

const NO_HISTORY: &str = "The log before the leader's newest snapshot was not copied";

/// What to observe, and how.
#[derive(Debug)]
pub struct Observer {
    pub client: Client,
    pub brokers: Option<Entrance>,
    pub dir: PathBuf,
    /// The value of `--cluster-id`. Without it, the id comes from the directory or from the
    /// cluster.
    pub cluster_id: Option<String>,
    pub follow: Option<Follow>,
    /// The directory of a node whose files are read in place of the quorum.
    pub source: Option<PathBuf>,
    /// Compare the log with the decisions of a controller that has these settings.
    pub rehearse: Option<Settings>,
    /// Stop once the log is copied. The leader does not list such a reader as an observer.
    pub copies_once: bool,
    /// An empty directory gets the leader's whole log, not only the part after its newest snapshot.
    pub wants_history: bool,
}

/// A node that runs on the core thread.
struct RunningNode {
    sender: CoreSender,
    ended: oneshot::Receiver<End>,
    peers: Arc<Peers>,
    /// Dropping this sender ends the readers of the log.
    readers: watch::Sender<()>,
    printed: Option<oneshot::Receiver<()>>,
}

/// Why a node ends without a failure.
enum StopReason {
    Stopped,
    Copied,
    Deleted,
}

impl Observer {
    /// The lowest node id of an observer.
    pub const FIRST_ID: i32 = NodeId::FIRST_OBSERVER.0;

    /// Runs until a signal stops it. With `copies_once`, returns the last committed offset.
    ///
    /// # Errors
    /// Why the observer cannot start, or why it had to stop.
    pub fn run(self) -> anyhow::Result<Option<Offset>> {
        process::run(|process| self.serve(process))?
    }

    async fn serve(mut self, mut process: Process) -> anyhow::Result<Option<Offset>> {
        if let Some(path) = &self.source {
            return self.mirror(path, process).await.map(|()| None);
        }

        let dir = self.dir.clone();
        let home = ObserverDir::check(&dir, &self.client.foreign_dirs)?;
        if home.was_copied_from_files() {
            follow::delete_source_position(&dir, self.follow.as_ref())?;
        }

        let config = &mut self.client.config;
        (config.log_dirs, config.metadata_log_dir) = (vec![dir.clone()], dir.clone());
        if !self.copies_once {
            let known = home.identity()?.and_then(|identity| identity.node_id);
            config.node_id = known.unwrap_or_else(directory::new_node_id);
        }

        let monitor = self.start_monitor()?;
        let published = Arc::clone(&self.client.secured.published);
        let live = Arc::new(Live::new(published, dir.join(PARTITION_DIR)));
        let standby = self.start_fallback(&live, &monitor, process.clock).await?;
        tokio::select! {
            _ = process.signals.stop.received() => return Ok(None),
            result = self.await_broker(&monitor) => result?,
        }

        live.assume_min_isr(self.brokers.as_ref().and_then(|entrance| entrance.min_isr));
        let entrance = self.brokers.as_mut();
        let why_hidden = entrance.and_then(|entrance| entrance.why_hidden.take());
        sickness::spawn(&self.client, self.brokers.take(), &live);

        let cluster_id = tokio::select! {
            _ = process.signals.stop.received() => return Ok(None),
            found = self.find_cluster(&home, &monitor, standby.as_ref(), why_hidden) => found?,
        };
        self.follow_log(home, process, &live, &monitor, &cluster_id)
            .await
    }

    /// Starts the HTTP server. It requires a token if the observer may read more than other
    /// processes on this machine, as with credentials or with `--source`. Without credentials the
    /// observer is `User:ANONYMOUS`, which any process can be.
    fn start_monitor(&self) -> anyhow::Result<Monitor> {
        let brokers = self.brokers.as_ref().map(|entrance| &entrance.client);
        let config = &self.client.config;
        let is_restricted = self.source.is_some()
            || self.client.has_credentials()
            || brokers.is_some_and(Client::has_credentials)
            || config.originals.contains_key(BROKER_CLIENT_CONFIG)
            || config.authorizer.is_some();
        let token_dir = is_restricted.then_some(self.dir.as_path());

        let monitor = Monitor::start(&self.client.secured, token_dir)?;
        monitor.hand_over_token();
        Ok(monitor)
    }

    /// Runs the observer's node, and starts it again whenever its directory is deleted.
    async fn follow_log<'a>(
        &'a self,
        mut home: ObserverDir<'a>,
        mut process: Process,
        live: &Arc<Live>,
        monitor: &Monitor,
        cluster_id: &str,
    ) -> anyhow::Result<Option<Offset>> {
        let dir = &self.dir;
        loop {
            let config = &self.client.config;
            home.prepare(cluster_id, config.node_id, &config.quorum.bootstrap_servers)?;
            if (self.wants_history || self.copies_once) && home.is_empty() {
                let why = "Looking for the quorum leader to copy its metadata log";
                monitor.set_obstacle(Some(why));
                let copied = tokio::select! {
                    _ = process.signals.stop.received() => return Ok(None),
                    copied = self.download(&home, cluster_id, self.copies_once) => copied,
                };
                match copied {
                    Ok(end) if self.copies_once => return Ok(Some(end.prev())),
                    Ok(end) => tracing::info!("Copied the leader's log up to offset {end}"),
                    // Start the node even without a copy: it waits for a leader, and reports why
                    // there is none.
                    Err(why) => tracing::info!("{NO_HISTORY}: {why:#}"),
                }
            }

            monitor.set_obstacle(None);
            let running = self.start(&home, &process, live, monitor).await?;
            monitor.set_obstacle(Some("Waiting for a leader to send the metadata log"));
            let cause = self.supervise(running, &home, &mut process, live, monitor);
            match cause.await? {
                StopReason::Stopped => return Ok(None),
                StopReason::Copied => {
                    let mut end = live.published().end;
                    if self.wants_history && live.published().log_start > Offset::ZERO {
                        match self.download(&home, cluster_id, false).await {
                            Ok(newer) => end = newer,
                            Err(why) => stderr::say(&format!("kraftd: {NO_HISTORY}: {why:#}")),
                        }
                    }
                    return Ok(Some(end.prev()));
                }
                StopReason::Deleted => {
                    tracing::warn!("{} was deleted; fetching the metadata again", dir.display())
                }
            }

            // Wait before creating the directory again, because its deletion may still be in
            // progress.
            sleep(PAUSE).await;
            home = ObserverDir::check(dir, &self.client.foreign_dirs)?;
        }
    }

    /// Replaces the log with a copy of the leader's, and returns its end. With `hurries`, the
    /// search for the leader does not wait for a frozen controller.
    async fn download(
        &self,
        home: &ObserverDir<'_>,
        cluster_id: &str,
        hurries: bool,
    ) -> anyhow::Result<Offset> {
        let servers = &self.client.config.quorum.bootstrap_servers;
        let purpose = match (self.copies_once, self.wants_history) {
            (false, _) => CopyPurpose::Node,
            (true, true) => CopyPurpose::History,
            (true, false) => CopyPurpose::State,
        };
        let find = || LeaderConnection::find(&self.client.settings, servers, cluster_id, purpose);

        let leader = if hurries {
            download::retry_on_timeout(find).await
        } else {
            find().await
        };
        let leader = leader.context("no leader responded")?;

        home.replace_log(async move |dir| Ok(leader.copy(dir).await?))
            .await
    }

    async fn open(
        &self,
        home: &ObserverDir<'_>,
        process: &Process,
        core: &CoreSender,
    ) -> anyhow::Result<OpenedDirectories> {
        tracing::info!("opening {}", self.dir.display());

        // The default recovery options are enough, because an observer has no vote to lose.
        let options = process::directories(&self.client.config, None, Default::default());
        let opened = match process::open(options.clone(), core, &process.thread).await? {
            Err(fault) if matches!(fault.kind, FaultKind::Damaged | FaultKind::Missing) => {
                let path = fault.path.display();
                tracing::warn!("{path} is damaged or missing; fetching the metadata again");
                home.clear()?;
                let cluster_id = home.identity()?.and_then(|identity| identity.cluster_id);
                let cluster_id = cluster_id.unwrap_or_default();
                if let Err(why) = self.download(home, &cluster_id, false).await {
                    tracing::info!("{NO_HISTORY}: {why:#}");
                }
                process::open(options, core, &process.thread).await?
            }
            opened => opened,
        };
        Ok(opened?)
    }

    async fn start(
        &self,
        home: &ObserverDir<'_>,
        process: &Process,
        live: &Arc<Live>,
        monitor: &Monitor,
    ) -> anyhow::Result<RunningNode> {
        let config = &self.client.config;
        let (sender, messages) = CoreSender::new();
        let opened = self.open(home, process, &sender).await?;

        let newest = opened.recovered.snapshots.last().copied();
        let dir = live.dir().to_path_buf();
        let loaded = process.thread.run(move || match newest {
            Some(id) => snapshot::load(&dir, id, true),
            None => Ok((Image::empty(), None)),
        });
        let (image, skipped_records) = loaded.await.map_err(|_| anyhow!(snapshot::PANIC))??;
        let end = newest.map_or(Offset::ZERO, |id| id.offset);

        // HTTP must not accept the password of a user who was deleted after the snapshot.
        let http = self.client.secured.http.as_ref();
        let own_log = http
            .map(|_| credentials::local_auth_image(live.dir(), (&image, end), &[]))
            .transpose()?;
        let first = FirstImage {
            image,
            end,
            own_log,
        };

        let parts = parts::build(config, &opened, first, &HashMap::new(), process.clock, None)?;
        log_start(config.node_id, &opened);
        let settings = Arc::new(parts.settings.clone());
        let node = Node::observer(parts, skipped_records);
        let peer_settings = PeerSettings {
            node_id: config.node_id,
            ..self.client.settings.clone()
        };

        let peers = peers::connect(peer_settings.clone(), None, &opened.cluster_id, &sender);
        let committed = opened.recovered.commit.unwrap_or_default().offset;
        let core = Core::new(
            node,
            sender,
            live.clone(),
            process.clock,
            opened.disk,
            peers,
        );

        let report: fn(&str) = if self.copies_once {
            // Commands that copy the log do not enable logging, and show progress only in a
            // terminal.
            |line| {
                if std::io::stderr().is_terminal() {
                    stderr::say(&format!("kraftd: {line}"));
                }
            }
        } else {
            progress::log
        };
        let readers = monitor.attach(config, &core, settings, peer_settings, report)?;
        let printed = self.start_readers(live, committed, &readers)?;
        Ok(RunningNode {
            sender: core.sender.clone(),
            peers: Arc::clone(&core.peers),
            ended: process.thread.run(move || core.run(&messages)),
            readers,
            printed,
        })
    }

    /// Starts the threads of `--rehearse` and `--follow`. With `--follow`, returns a receiver that
    /// completes when the printing has ended.
    fn start_readers(
        &self,
        live: &Arc<Live>,
        committed: Offset,
        readers: &watch::Sender<()>,
    ) -> anyhow::Result<Option<oneshot::Receiver<()>>> {
        if let Some(settings) = &self.rehearse {
            rehearse::spawn(Arc::clone(live), settings.clone(), readers.subscribe())?;
        }
        let print = |follow: &Follow| follow.start(&self.dir, live, committed, readers.subscribe());
        self.follow.as_ref().map(print).transpose()
    }

    fn printing_outcome(&self) -> anyhow::Result<()> {
        self.follow.as_ref().map_or(Ok(()), Follow::outcome)
    }

    /// Rejects a directory with the copy of another cluster than `id`.
    fn check_cluster_id(&self, stored: Option<&String>, id: &str) -> anyhow::Result<()> {
        if let Some(other) = stored.filter(|stored| *stored != id) {
            let dir = self.dir.display();
            bail!("{dir} has a copy of cluster {other}, not of {id}: pass another --dir");
        }
        Ok(())
    }

    /// Waits for a reason to end the node, and ends it.
    async fn supervise(
        &self,
        mut node: RunningNode,
        home: &ObserverDir<'_>,
        process: &mut Process,
        live: &Live,
        monitor: &Monitor,
    ) -> anyhow::Result<StopReason> {
        let mut commits = live.commits();
        let mut checks = tokio::time::interval(PAUSE);
        let mut is_current = false;
        let mut stall = StallDetector::new(self.client.api_timeout);

        let cause = loop {
            if !is_current && live.published().is_current {
                is_current = true;
                let end = live.published().end;
                tracing::info!("Caught up with the leader at offset {}", end.prev());
                if let Some(follow) = &self.follow
                    && let Err(why) = follow.check_start(end)
                {
                    break Err(why);
                }
                if self.copies_once {
                    break Ok(StopReason::Copied);
                }
            }

            let printed = async { Some(node.printed.as_mut()?.await) };
            tokio::select! {
                _ = process.signals.stop.received() => break Ok(StopReason::Stopped),
                _ = process.signals.snapshot.recv() => {
                    node.sender.send(Event::SnapshotRequested);
                }
                _ = commits.changed(), if !is_current => {}
                end = &mut node.ended => break stop_reason(end.ok(), home),
                Some(_) = printed => {
                    break self.printing_outcome().map(|()| StopReason::Stopped);
                }
                _ = checks.tick() => {
                    if home.is_deleted() {
                        break Ok(StopReason::Deleted);
                    }
                    match stall.check(&live.status(), &node.peers.status()) {
                        Some(why) if self.copies_once => {
                            break Err(FailureKind::Unreachable.with(why).into());
                        }
                        Some(why) if !is_current => {
                            tracing::warn!("{why}");
                            monitor.set_obstacle(Some(&why));
                        }
                        _ => {}
                    }
                }
            }
        };

        drop(node.readers);
        if !node.ended.is_terminated() {
            let _ = process::stop(&node.sender, node.ended).await;
        }
        wait_for_stdout(node.printed).await?;
        cause
    }
}

/// Waits for the end of the printing, which has been told to stop.
async fn wait_for_stdout(printed: Option<oneshot::Receiver<()>>) -> anyhow::Result<()> {
    if let Some(printed) = printed.filter(|printed| !printed.is_terminated())
        && timeout(PRINT_TIMEOUT, printed).await.is_err()
    {
        bail!("Stopped while stdout was blocked; the last line may be truncated");
    }
    Ok(())
}

/// Why the node ended by itself.
fn stop_reason(end: Option<End>, home: &ObserverDir<'_>) -> anyhow::Result<StopReason> {
    match end {
        _ if home.is_deleted() => Ok(StopReason::Deleted),
        Some(End::Halted { reason, .. }) => bail!("Stopped: {reason}"),
        _ => bail!("Stopped: the core thread ended, which is a bug"),
    }
}

fn log_start(id: NodeId, opened: &OpenedDirectories) {
    tracing::info!(
        "kraftd {} observes cluster.id={} as node.id={id}; metadata log from {} to {}",
        crate::version::VERSION,
        opened.cluster_id,
        opened.recovered.log_start,
        opened.recovered.log_end,
    );
}
