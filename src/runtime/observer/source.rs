//! `observe --source`: copies the log from the files of a running node, which it only reads.
//!
//! The files do not show what is committed, so every record is published at once. If the node
//! replaces records, the readers of the copy end, `--follow` takes its lines back, and all begin
//! again on the shorter copy.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::copy::{self, Comparison, Copy};
use super::home::{self, Home};
use super::{Observer, PAUSE, PRINT_TIMEOUT};
use crate::net::kubernetes;
use crate::node::{Published, RetentionRules, SourceState, Status};
use crate::observe::live::Live;
use crate::runtime::clock::Clock;
use crate::runtime::monitor::Monitor;
use crate::runtime::parts;
use crate::runtime::shell::Shell;
use crate::storage::MetaProperties;
use crate::storage::directory::PARTITION_DIR;
use crate::storage::formats::meta_properties::META_PROPERTIES_FILE;
use crate::storage::formats::quorum_state::{self, QUORUM_STATE_FILE};
use crate::storage::fs::lock::DirLock;
use crate::storage::listing::Location;
use crate::storage::reader::{Source, Tail};
use crate::types::{Failure, Instant, Now, Offset, OffsetAndEpoch};

/// The pause at the end of the log.
const POLL: Duration = Duration::from_millis(100);
/// The time between two looks at the snapshots and at the identity of the source.
const SURVEY_MS: u64 = 2_000;

/// In place of the offset of a conflict: keep all that the copy has.
const ALL: Offset = Offset(i64::MAX);

/// Follows the source on the core thread.
struct Mirror {
    source: Location,
    copy: Copy,
    /// `None` until the place in the source is found.
    tail: Option<(Tail, Comparison)>,
    retention: RetentionRules,
    live: Arc<Live>,
    clock: Clock,
    status: Status,
    next_survey: Instant,
    failed_snapshot: Option<OffsetAndEpoch>,
    /// When the source last got a record, after the copy had caught up.
    grown_at: Option<Instant>,
    /// Since when the next bytes of the source have been no batch.
    blocked_at: Option<Instant>,
    /// See [`Published::replaced_end`].
    replaced_end: Offset,
}

enum Progress {
    None,
    Some,
    /// The source has other records from this offset on.
    Conflict(Offset),
}

/// The id of the cluster whose log is at `source`.
fn cluster_of(source: &Location, given: Option<&str>) -> Result<String, String> {
    let read = |root: &PathBuf| MetaProperties::read(&root.join(META_PROPERTIES_FILE));
    let found = source.root.as_ref().map(read).transpose();
    let found = found.map_err(|fault| fault.sentence)?.flatten();
    let path = source.partition.display();
    match (found.and_then(|it| it.cluster_id), given) {
        (Some(id), Some(other)) if id != other => {
            Err(format!("{path} is of cluster {id}, not of {other}"))
        }
        (Some(id), _) => Ok(id),
        (None, Some(id)) => Ok(id.to_owned()),
        (None, None) => Err(format!(
            "No {META_PROPERTIES_FILE} names the cluster of {path}: pass the log directory that \
             has this file, or --cluster-id"
        )),
    }
}

/// The log in the directory of a node; `None` until the node has started once.
fn locate(path: &Path) -> Result<Option<Location>, String> {
    let (shown, source) = (path.display(), Location::of(path));
    let unreadable = |error| format!("Cannot read {shown}: {error}");
    std::fs::read_dir(path).map_err(unreadable)?;
    if let Err(error) = std::fs::read_dir(&source.partition)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        return Err(unreadable(error));
    }
    if !copy::list(&source.partition).is_ok_and(|it| !it.1.is_empty()) {
        return Ok(None);
    }
    Source::open(&source.partition).map_err(|fault| {
        let (why, remedy) = (
            fault.sentence.trim_end_matches('.'),
            "run as the user of the node",
        );
        match fault.path.extension().is_some_and(|it| it == "checkpoint") {
            true => format!("{why}; Java lets no other user read its snapshots, so {remedy}"),
            false => fault.sentence.clone(),
        }
    })?;
    Ok(Some(source))
}

impl Mirror {
    /// Runs until `stop` closes, or returns the offset of a conflict.
    fn run(mut self, stop: &Receiver<()>) -> Option<Offset> {
        loop {
            let (end, now) = (self.copy.end, self.clock.now());
            let polled = self.poll(now.instant);
            let pause = match polled {
                Ok(Progress::Conflict(offset)) => return Some(offset),
                Ok(Progress::Some) => Duration::ZERO,
                Ok(Progress::None) => POLL,
                Err(_) => PAUSE,
            };
            if self.copy.end > end && self.status.is_current {
                self.grown_at = Some(now.instant);
            }
            if pause == POLL && !std::mem::replace(&mut self.status.is_current, true) {
                tracing::info!("Caught up with the source at offset {}", end.prev());
            }
            self.publish(now, polled.err());
            if stop.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                return None;
            }
        }
    }

    fn poll(&mut self, now: Instant) -> Result<Progress, String> {
        if self.tail.is_none() || now >= self.next_survey {
            if !self.live.dir().exists() {
                return Ok(Progress::Conflict(ALL));
            }
            self.survey()?;
            self.next_survey = now.plus_ms(SURVEY_MS);
        }
        let Some((mut tail, mut comparison)) = self.tail.take() else {
            return Ok(Progress::None);
        };
        let read = tail.read().map_err(|fault| fault.sentence)?;
        let Some(batches) = read else {
            return Ok(Progress::Some);
        };
        for (position, batch) in &batches {
            if batch.base_offset() == self.copy.end {
                self.copy.append(batch, *position == 0)?;
            } else if batch.base_offset() > self.copy.end {
                return Err(format!("The log lacks offset {}", self.copy.end));
            } else if let Some(offset) = comparison.conflict(&self.copy, batch)? {
                return Ok(Progress::Conflict(offset));
            }
        }
        let is_blocked = tail.is_blocked;
        self.tail = Some((tail, comparison));
        self.blocked_at = self.blocked_at.or(Some(now)).filter(|_| is_blocked);
        if self.blocked_at.is_some_and(|at| now.since(at) > SURVEY_MS) {
            let dir = self.source.partition.display();
            return Err(format!(
                "{dir} has a damaged or unfinished batch: see `kraftd fsck`"
            ));
        }
        Ok(batches.first().map_or(Progress::None, |_| Progress::Some))
    }

    /// Copies snapshots, and finds the place in the log.
    fn survey(&mut self) -> Result<(), String> {
        let (dir, copy) = (&self.source.partition, &mut self.copy);
        cluster_of(&self.source, Some(&self.status.cluster_id))?;
        let (snapshots, segments) = copy::list(dir)?;
        let state = quorum_state::read(&dir.join(QUORUM_STATE_FILE));
        if let Ok(Some(state)) = state {
            (self.status.leader, self.status.epoch) = (state.leader, state.epoch);
            self.status.kraft_version = state.kraft_version;
        }
        // An overlap shows whether both logs agree. Without one, only a snapshot does.
        let overlap = segments.range(..copy.end).next_back();
        if let Some(first) = overlap
            .or_else(|| segments.first())
            .filter(|_| self.tail.is_none())
        {
            let is_needed = |id: &&OffsetAndEpoch| {
                overlap.is_none() && *first > Offset::ZERO && !copy.has(**id)
            };
            if let Some(id) = snapshots.first().filter(is_needed) {
                copy.restart(dir, *id)?;
                self.replaced_end = copy.start;
            }
            self.tail = Some((Tail::new(dir, *first), Comparison::new(copy)));
        }
        let newest = snapshots.last().copied();
        if let Some(id) = newest.filter(|it| Some(*it) != self.failed_snapshot)
            && let Err(why) = copy.add_snapshot(dir, id, self.retention)
        {
            tracing::warn!("{why}; without snapshots, the copy only grows");
            self.failed_snapshot = newest;
        }
        self.status.log_bytes = copy.bytes();
        Ok(())
    }

    fn publish(&mut self, now: Now, error: Option<String>) {
        let (copy, status, old) = (&self.copy, &mut self.status, self.live.published());
        let last_epoch = copy.epoch_at(copy.end.prev()).unwrap_or_default();
        if (old.end, old.log_start, old.is_current) != (copy.end, copy.start, status.is_current) {
            self.live.publish(Arc::new(Published {
                image: copy.replayer.image().settled().clone(),
                end: copy.end,
                last_epoch,
                last_timestamp: copy.replayer.time(),
                has_open_transaction: copy.replayer.image().open_transaction().is_some(),
                replaced_end: self.replaced_end,
                log_start: copy.start,
                role: status.role,
                is_provisional: true,
                is_current: status.is_current,
                ..Published::nothing()
            }));
        }
        let known = status.source.take().and_then(|it| it.error);
        if let Some(why) = error.as_ref().filter(|it| Some(*it) != known.as_ref()) {
            tracing::warn!("{why}; trying again");
        }
        status.source = Some(SourceState {
            idle_ms: self.grown_at.map(|at| now.instant.since(at)),
            newest: copy.replayer.time(),
            error,
        });
        (status.at, status.uptime_ms) = (now.wall, now.instant.0);
        (status.log_start, status.log_end) = (copy.start, copy.end);
        (status.log_end_epoch, status.incomplete) =
            (last_epoch, copy.replayer.incomplete().cloned());
        self.live.set_status(status.clone());
    }
}

impl Observer {
    /// Waits for the log, and returns it with the id of its cluster. In a pod every obstacle is
    /// waited out: a sidecar that exits takes its node out of service.
    async fn await_source(
        &self,
        path: &Path,
        monitor: &Monitor,
    ) -> Result<(Location, String), String> {
        let identify = |it| cluster_of(&it, self.cluster_id.as_deref()).map(|id| (it, id));
        let mut reported = String::new();
        loop {
            let why = match locate(path).and_then(|it| it.map(identify).transpose()) {
                Ok(Some(found)) => {
                    monitor.set_obstacle(None);
                    return Ok(found);
                }
                Ok(None) => format!(
                    "{} has no metadata log yet: start its node, or pass metadata.log.dir, or else \
                     the first of log.dirs",
                    path.display()
                ),
                Err(why) if kubernetes::is_pod() => why,
                Err(why) => return Err(why),
            };
            if why != reported {
                tracing::warn!("{why}; trying again");
                monitor.set_obstacle(Some(&why));
                reported = why;
            }
            sleep(PAUSE).await;
        }
    }

    pub(super) async fn mirror(&self, path: &Path, mut shell: Shell) -> Result<(), Failure> {
        let (config, monitor) = (&self.client.config, Monitor::start(&self.client.secured)?);
        let (source, cluster_id) = tokio::select! {
            () = shell.signals.stop.received() => return Ok(()),
            found = self.await_source(path, &monitor) => found?,
        };
        let own = source.root.clone().unwrap_or_else(|| path.to_path_buf());
        let foreign = [&self.client.foreign_dirs[..], &[own]].concat();
        let home = Home::check(&self.dir, &foreign)?;
        let known = home.identity()?;
        self.check_copy(
            known.as_ref().and_then(|it| it.cluster_id.as_ref()),
            &cluster_id,
        )?;
        let node_id = known.and_then(|it| it.node_id);
        let node_id = node_id.unwrap_or_else(home::new_node_id);
        let settings = Arc::new(parts::settings(config, &cluster_id));
        let (version, shown) = (crate::types::VERSION, path.display());
        tracing::info!("kraftd {version} observes cluster.id={cluster_id} in {shown}");
        let started = shell.clock.now().wall;
        let status = Status {
            started,
            leader_since: started,
            node_id,
            cluster_id,
            only_observes: true,
            role: "observer",
            ..Status::default()
        };
        let mut until = Some(ALL);
        while let Some(end) = until {
            home.prepare(&status.cluster_id, node_id, &[])?;
            let _lock = DirLock::acquire(&self.dir).map_err(|fault| fault.sentence)?;
            let dir = self.dir.join(PARTITION_DIR);
            let live = Live::new(Arc::clone(&self.client.secured.published), dir.clone());
            let opened = shell.thread.run(move || Copy::open(&dir, end));
            let mut mirror = Mirror {
                source: source.clone(),
                copy: opened.await.map_err(|_| PANIC.to_owned())??,
                tail: None,
                retention: parts::retention(config),
                live: Arc::new(live),
                clock: shell.clock,
                status: status.clone(),
                next_survey: Instant(0),
                failed_snapshot: None,
                grown_at: None,
                blocked_at: None,
                replaced_end: Offset::ZERO,
            };
            mirror.live.publish(Arc::new(Published::nothing()));
            mirror.publish(shell.clock.now(), None);
            let readers = monitor.serve(&mirror.live, Arc::clone(&settings), |_| ())?;
            let is_first = end == ALL;
            until = self
                .run_mirror(mirror, readers, is_first, &mut shell)
                .await?;
        }
        Ok(())
    }

    /// Runs until a stop, or returns the offset from which the source has other records.
    async fn run_mirror(
        &self,
        mirror: Mirror,
        readers: watch::Sender<()>,
        mut checks_start: bool,
        shell: &mut Shell,
    ) -> Result<Option<Offset>, String> {
        let (live, (running, stop)) = (Arc::clone(&mirror.live), channel());
        let mut printed = self.start_readers(&live, mirror.copy.end, &readers)?;
        let mut commits = live.commits();
        let mut ended = shell.thread.run(move || mirror.run(&stop));
        let conflict = loop {
            let is_current = live.published().is_current;
            if let Some(follow) = self.follow.as_ref().filter(|_| checks_start && is_current) {
                checks_start = false;
                follow.check_start(live.published().end)?;
            }
            let has_printed = async { Some(printed.as_mut()?.await) };
            tokio::select! {
                () = shell.signals.stop.received() => break None,
                _ = commits.changed(), if !is_current => {}
                end = &mut ended => break end.map_err(|_| PANIC)?,
                Some(_) = has_printed => return self.printing_outcome().map(|()| None),
            }
        };
        drop((running, readers));
        let Some(offset) = conflict.filter(|it| *it != ALL) else {
            if conflict.is_some() {
                tracing::warn!("{} was deleted; copying the log again", self.dir.display());
            }
            return super::await_lines(printed).await.map(|()| conflict);
        };
        tracing::warn!("The source has replaced its records from offset {offset} on");
        let Some((follow, printed)) = self.follow.clone().zip(printed) else {
            return Ok(conflict);
        };
        let dir = self.dir.clone();
        let mut done = shell.thread.run(move || {
            let _ = printed.blocking_recv();
            follow.take_back(&dir, offset)
        });
        tokio::select! {
            done = &mut done => done.map_err(|_| PANIC)?.map(|()| conflict),
            () = shell.signals.stop.received() => match timeout(PRINT_TIMEOUT, done).await {
                Ok(_) => Ok(None),
                // The core thread waits for the reader of stdout.
                Err(_) => crate::runtime::stderr::exit(1),
            }
        }
    }
}

const PANIC: &str = "Stopped: the copy of the log panicked, which is a bug";
