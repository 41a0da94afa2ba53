//! `observe --source`: copies the log from the files of a running node, which it only reads.
//!
//! The files do not show what is committed, so every record is published at once. If the node
//! replaces records, the readers of the copy end, `--follow` takes its lines back, and all begin
//! again on the shorter copy.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use kraftd_core::node::{FollowedFilesState, PublishedState, Status};
use kraftd_core::raft::RoleName;
use kraftd_core::types::{Instant, Now, Offset};
use kraftd_security::transport::kubernetes;
use kraftd_storage::copy;
use kraftd_storage::directory::PARTITION_DIR;
use kraftd_storage::fs::lock::DirLock;
use kraftd_storage::listing::Location;
use kraftd_storage::reader::Source;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::directory::{self, ObserverDir};
use super::mirror::{Mirror, MirrorSource, Progress};
use super::{Observer, PAUSE, PRINT_TIMEOUT};
use crate::inspection::source::live::Live;
use crate::runtime::clock::Clock;
use crate::runtime::monitor::Monitor;
use crate::runtime::parts;
use crate::runtime::process::Process;

const PANIC_MESSAGE: &str = "Stopped: the copy of the log panicked, which is a bug";

/// The interval between two reads at the end of the log.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Polls a mirror on the core thread, and publishes its image and status.
struct MirrorPublisher {
    mirror: Mirror,
    live: Arc<Live>,
    clock: Clock,
    status: Status,
    /// When the source last got a record, after the copy had caught up.
    grown_at: Option<Instant>,
}

/// Whether the directory of a node has a log, which it lacks until the node has started once.
fn has_log(path: &Path) -> anyhow::Result<bool> {
    let partition = Location::of(path).partition;
    let unreadable = || format!("Cannot read {}", path.display());
    std::fs::read_dir(path).with_context(unreadable)?;
    if let Err(error) = std::fs::read_dir(&partition)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        return Err(error).with_context(unreadable);
    }
    if !copy::list(&partition).is_ok_and(|(_, segments)| !segments.is_empty()) {
        return Ok(false);
    }

    let Err(fault) = Source::open(&partition) else {
        return Ok(true);
    };
    if fault.path.extension().unwrap_or_default() == "checkpoint" {
        bail!(
            "{fault} Kafka's snapshots are readable only by their owner, so run kraftd as the same \
             OS user as that node"
        );
    }
    Err(fault.into())
}

impl MirrorPublisher {
    /// Runs until `stop` closes, or returns the offset of a conflict.
    fn run(mut self, stop: &Receiver<()>) -> Option<Offset> {
        loop {
            let end = self.mirror.end();
            let now = self.clock.now();
            let polled = self.mirror.poll(now);
            let pause = match polled {
                Ok(Progress::Conflict(offset)) => return Some(offset),
                Ok(Progress::CopyDeleted) => return Some(Mirror::ALL),
                Ok(Progress::Some) => Duration::ZERO,
                Ok(Progress::None) => POLL_INTERVAL,
                Err(_) => PAUSE,
            };

            if self.mirror.end() > end && self.status.is_current {
                self.grown_at = Some(now.instant);
            }
            if matches!(polled, Ok(Progress::None)) && !self.status.is_current {
                self.status.is_current = true;
                tracing::info!("Caught up with the source at offset {}", end.prev());
            }

            self.publish(now, polled.err().map(|failure| failure.text));
            if stop.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                return None;
            }
        }
    }

    fn publish(&mut self, now: Now, error: Option<String>) {
        let status = &mut self.status;
        let old = self.live.published();
        let new = Arc::new(PublishedState {
            role: status.role.clone(),
            is_current: status.is_current,
            ..self.mirror.published()
        });
        if (old.end, old.log_start, old.is_current) != (new.end, new.log_start, new.is_current) {
            self.live.publish(Arc::clone(&new));
        }

        let known = status.followed_files.take().and_then(|files| files.error);
        if let Some(why) = error.as_ref().filter(|why| Some(*why) != known.as_ref()) {
            tracing::warn!("{why}; trying again");
        }
        status.followed_files = Some(FollowedFilesState {
            idle_ms: self.grown_at.map(|at| now.instant.since(at)),
            newest_timestamp: new.last_timestamp,
            error,
        });

        (status.at, status.uptime_ms) = (now.wall, now.instant.0);
        (status.log_start, status.log_end) = (new.log_start, new.end);
        status.log_end_epoch = new.last_epoch;
        status.skipped_records = self.mirror.skipped_records().cloned();
        status.log_bytes = self.mirror.copy_bytes;
        if let Some(quorum) = &self.mirror.quorum_state {
            (status.leader, status.epoch) = (quorum.leader, quorum.epoch);
            status.kraft_version = quorum.kraft_version;
        }
        self.live.set_status(status.clone());
    }
}

impl Observer {
    /// Waits until `path` has a metadata log, and returns its location and cluster id. In a
    /// Kubernetes pod, errors are retried too, because a sidecar that exits takes its node out of
    /// service.
    async fn await_source(&self, path: &Path, monitor: &Monitor) -> anyhow::Result<MirrorSource> {
        let identify = || anyhow::Ok(MirrorSource::identify(path, self.cluster_id.as_deref())?);
        let mut reported = String::new();
        loop {
            let why = match has_log(path).and_then(|has_log| has_log.then(identify).transpose()) {
                Ok(Some(found)) => {
                    monitor.set_obstacle(None);
                    return Ok(found);
                }
                Ok(None) => format!(
                    "{} has no metadata log yet: start its node, or pass the node's \
                     metadata.log.dir (by default the first of log.dirs)",
                    path.display()
                ),
                Err(error) if kubernetes::is_pod() => format!("{error:#}"),
                Err(error) => return Err(error),
            };

            if why != reported {
                tracing::warn!("{why}; trying again");
                monitor.set_obstacle(Some(&why));
                reported = why;
            }
            sleep(PAUSE).await;
        }
    }

    pub(super) async fn mirror(&self, path: &Path, mut process: Process) -> anyhow::Result<()> {
        let config = &self.client.config;
        // Check `--dir` before the HTTP server starts, so that its token is never written to a
        // directory of the source node.
        let foreign = [&self.client.foreign_dirs[..], &[path.to_path_buf()]].concat();
        ObserverDir::check(&self.dir, &foreign)?;
        let monitor = self.start_monitor()?;
        let source = tokio::select! {
            _ = process.signals.stop.received() => return Ok(()),
            found = self.await_source(path, &monitor) => found?,
        };

        let own = source.root().to_path_buf();
        let cluster_id = source.cluster_id.clone();
        let foreign = [&self.client.foreign_dirs[..], &[own]].concat();
        let home = ObserverDir::check(&self.dir, &foreign)?;
        let known = home.identity()?;
        let stored_id = known.as_ref().and_then(|known| known.cluster_id.as_ref());
        self.check_cluster_id(stored_id, &cluster_id)?;
        let node_id = known.and_then(|known| known.node_id);
        let node_id = node_id.unwrap_or_else(directory::new_node_id);
        let settings = Arc::new(parts::settings(config, &cluster_id));

        let version = crate::version::VERSION;
        let shown = path.display();
        tracing::info!("kraftd {version} observes cluster.id={cluster_id} in {shown}");
        let started = process.clock.now().wall;
        let status = Status {
            started_at: started,
            leader_since: started,
            node_id,
            cluster_id,
            is_observer: true,
            role: RoleName::Observer,
            ..Status::default()
        };

        let mut until = Some(Mirror::ALL);
        while let Some(end) = until {
            home.prepare(&status.cluster_id, node_id, &[])?;
            let _lock = DirLock::acquire(&self.dir)?;
            let dir = self.dir.join(PARTITION_DIR);
            let live = Live::new(Arc::clone(&self.client.secured.published), dir.clone());
            let source = source.clone();
            let retention = parts::retention(config);
            let open = move || Mirror::open(source, &dir, end, retention);
            let opened = process
                .thread
                .run(open)
                .await
                .map_err(|_| anyhow!(PANIC_MESSAGE))?;

            let mut publisher = MirrorPublisher {
                mirror: opened?,
                live: Arc::new(live),
                clock: process.clock,
                status: status.clone(),
                grown_at: None,
            };
            publisher.live.publish(Arc::new(PublishedState::empty()));
            publisher.publish(process.clock.now(), None);

            let readers = monitor.serve(&publisher.live, Arc::clone(&settings), |_| ())?;
            let is_first = end == Mirror::ALL;
            until = self
                .run_mirror(publisher, readers, is_first, &mut process)
                .await?;
        }
        Ok(())
    }

    /// Runs until a stop, or returns the offset from which the source has other records.
    async fn run_mirror(
        &self,
        publisher: MirrorPublisher,
        readers: watch::Sender<()>,
        mut checks_start: bool,
        process: &mut Process,
    ) -> anyhow::Result<Option<Offset>> {
        let live = Arc::clone(&publisher.live);
        let (running, stop) = channel();
        let mut printed = self.start_readers(&live, publisher.mirror.end(), &readers)?;
        let mut commits = live.commits();
        let mut ended = process.thread.run(move || publisher.run(&stop));

        let conflict = loop {
            let is_current = live.published().is_current;
            if let Some(follow) = &self.follow
                && checks_start
                && is_current
            {
                checks_start = false;
                follow.check_start(live.published().end)?;
            }

            let has_printed = async { Some(printed.as_mut()?.await) };
            tokio::select! {
                _ = process.signals.stop.received() => break None,
                _ = commits.changed(), if !is_current => {}
                end = &mut ended => break end.map_err(|_| anyhow!(PANIC_MESSAGE))?,
                Some(_) = has_printed => return self.printing_outcome().map(|()| None),
            }
        };
        drop((running, readers));

        let Some(offset) = conflict.filter(|offset| *offset != Mirror::ALL) else {
            if conflict.is_some() {
                tracing::warn!("{} was deleted; copying the log again", self.dir.display());
            }
            return super::wait_for_stdout(printed).await.map(|()| conflict);
        };

        tracing::warn!("The metadata log of --source was rewritten from offset {offset} on");
        let Some((follow, printed)) = self.follow.clone().zip(printed) else {
            return Ok(conflict);
        };

        // The lines can be taken back only after the printing has ended.
        let dir = self.dir.clone();
        let mut done = process.thread.run(move || {
            let _ = printed.blocking_recv();
            follow.print_retractions(&dir, offset)
        });
        tokio::select! {
            done = &mut done => done.map_err(|_| anyhow!(PANIC_MESSAGE))?.map(|()| conflict),
            _ = process.signals.stop.received() => match timeout(PRINT_TIMEOUT, done).await {
                Ok(_) => Ok(None),
                // Exit at once, because the core thread is blocked until someone reads stdout.
                Err(_) => crate::runtime::stderr::exit(1),
            }
        }
    }
}
