//! The disk: a thread that writes and syncs in order, and one that reads.
//!
//! Waiting appends are written together and synced once. The commit mark is written in place after
//! them, only as far as the log is durable, and synced once a second: it can be behind, never
//! ahead. Reads are passed on in order, so they see all appends submitted before them.

mod completions;
mod retired;
mod spawn;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use self::completions::{Completions, PanicGuard};
use self::retired::RetiredFiles;
use self::spawn::{SnapshotThread, spawn};
use super::fault::{FaultKind, Result, StorageFault};
use super::formats::commit_file::{COMMIT_FILE, CommitFile, CommitMark};
use super::formats::epoch_checkpoint::{self, EPOCH_CHECKPOINT_FILE};
use super::formats::quorum_state::{self, QUORUM_STATE_FILE};
use super::formats::vote_file::VoteFile;
use super::fs::lock::DirLock;
use super::log::clean::Retired;
use super::log::segment::LogReader;
use super::log::{Limits, Log, remove_producer_snapshots_above};
use super::recovery::{OpenOptions, Plan};
use super::snapshot::pace::pace;
use super::snapshot::receive::{Received, Receiving};
use super::snapshot::{self, Outcome, SnapshotFile};
use crate::disk::{
    Command, Completion, Recovered, SnapshotChunk, SnapshotOrder, SnapshotPart, StoredSnapshot,
};
use crate::types::{Epoch, Offset, OffsetAndEpoch, Token};

/// Queued commands after which [`Disk::submit`] blocks.
const COMMANDS_MAX: usize = 4096;
/// Queued reads after which the disk thread reads by itself.
const READS_MAX: usize = 1024;
/// Appends are grouped up to this size before a sync.
const GROUP_BYTES_MAX: usize = 8 << 20;
/// Added to the nice value of the thread that writes a snapshot. On Linux, each thread has its own.
const SNAPSHOT_NICE: i32 = 15;
/// The maximum time between a write of the commit mark and its sync.
const MARK_SYNC: Duration = Duration::from_secs(1);
/// How long a retired segment is kept: Java's `file.delete.delay.ms`, which is fixed for the
/// metadata log.
const SEGMENT_DELETE_DELAY: Duration = Duration::from_secs(60);

/// The handle of the disk thread.
#[derive(Debug)]
pub struct Disk {
    commands: SyncSender<Command>,
    thread: JoinHandle<()>,
}

impl Disk {
    /// Recovers the directory and starts the threads. `locks` are held until the disk is closed.
    /// `on_completion` receives every completion, on one of the disk's threads. It must not block
    /// for long.
    ///
    /// # Errors
    /// When recovery refuses the directory, which is then unchanged, or cannot repair it.
    pub fn open(
        options: &OpenOptions,
        locks: Vec<DirLock>,
        on_completion: impl FnMut(Completion) + Send + 'static,
    ) -> Result<(Self, Recovered)> {
        Self::start(options, options.plan(false)?, locks, on_completion)
    }

    pub(crate) fn start(
        options: &OpenOptions,
        plan: Plan,
        locks: Vec<DirLock>,
        on_completion: impl FnMut(Completion) + Send + 'static,
    ) -> Result<(Self, Recovered)> {
        let limits = Limits {
            segment_bytes: options.segment_bytes,
            segment_ms: options.segment_ms,
        };
        let mark = CommitMark {
            cluster_id: options.cluster_id.clone(),
            ..plan.mark.clone().unwrap_or_default()
        };
        let (log, recovered) = plan.apply(limits)?;
        let mark = CommitFile::open(&options.dir.join(COMMIT_FILE), mark)?;
        let completions = Arc::new(Completions::new(on_completion));
        let reads = Reads {
            log: log.reader(),
            options: options.clone(),
            completions: Arc::clone(&completions),
        };
        let (read_sender, read_receiver) = sync_channel(READS_MAX);
        let reader = reads.clone();
        let read_thread = spawn("kraftd-disk-read", &options.dir, move || {
            reader.run(&read_receiver);
        })?;
        let writer = Writer {
            options: options.clone(),
            epoch_written: log.last_epoch(),
            durable: log.end(),
            log,
            mark,
            vote: None,
            pending_commit: None,
            mark_sync_at: None,
            retired: RetiredFiles::default(),
            reads,
            read_sender,
            read_thread: Some(read_thread),
            completions,
            receiving: None,
            snapshot: None,
            received: None,
            _locks: locks,
        };
        let (commands, receiver) = sync_channel(COMMANDS_MAX);
        let thread = spawn("kraftd-disk", &options.dir, move || writer.run(&receiver))?;
        Ok((Self { commands, thread }, recovered))
    }

    /// Submits a command. Blocks when very many are queued. Commands after a failure or a close are
    /// dropped.
    pub fn submit(&self, command: Command) {
        drop(self.commands.send(command));
    }

    /// Waits until the threads ended after [`Command::Close`].
    pub fn join(self) {
        drop(self.thread.join());
    }
}

/// The clock for syncs and deletions.
#[expect(
    clippy::disallowed_methods,
    reason = "the disk thread paces its own syncs, and no decision of the core depends on it"
)]
fn now() -> Instant {
    Instant::now()
}

/// Serves reads, on either thread.
#[derive(Clone, Debug)]
struct Reads {
    log: LogReader,
    options: OpenOptions,
    completions: Arc<Completions>,
}

impl Reads {
    fn run(&self, commands: &Receiver<Command>) {
        let _guard = PanicGuard(Arc::clone(&self.completions));
        while let Ok(command) = commands.recv() {
            if let Err(fault) = self.serve(command) {
                self.completions.send(Completion::Failed(fault.sentence));
                return;
            }
        }
    }

    fn serve(&self, command: Command) -> Result<()> {
        match command {
            Command::Read {
                token,
                from,
                until,
                max_bytes,
            } => {
                let batches = self.log.read(from, until, max_bytes)?;
                self.completions.send(Completion::Read { token, batches });
            }
            Command::ReadSnapshot {
                token,
                id,
                position,
                max_bytes,
            } => {
                // The process can continue: this node needs the file only at its next start, which
                // checks it again.
                let chunk = self
                    .read_snapshot(id, position, max_bytes)
                    .unwrap_or_else(|fault| SnapshotChunk::Failed(fault.sentence));
                self.completions
                    .send(Completion::SnapshotRead { token, chunk });
            }
            _ => {}
        }
        Ok(())
    }

    fn read_snapshot(
        &self,
        id: OffsetAndEpoch,
        position: i64,
        max_bytes: usize,
    ) -> Result<SnapshotChunk> {
        if id == OffsetAndEpoch::BOOTSTRAP {
            return Ok(SnapshotChunk::NotFound);
        }
        // It can be retired while a peer fetches it.
        match SnapshotFile::open_if_present(&snapshot::path(&self.options.dir, id))? {
            Some(file) => file.read(position, max_bytes),
            None => Ok(SnapshotChunk::NotFound),
        }
    }
}

/// The disk thread.
#[derive(Debug)]
struct Writer {
    options: OpenOptions,
    log: Log,
    /// Everything below is synced.
    durable: Offset,
    /// The newest epoch in `leader-epoch-checkpoint`.
    epoch_written: Option<Epoch>,
    mark: CommitFile,
    /// Created with the first election state.
    vote: Option<VoteFile>,
    /// A commit offset above `durable`.
    pending_commit: Option<OffsetAndEpoch>,
    /// When the written mark must be synced.
    mark_sync_at: Option<Instant>,
    retired: RetiredFiles,
    reads: Reads,
    read_sender: SyncSender<Command>,
    read_thread: Option<JoinHandle<()>>,
    completions: Arc<Completions>,
    /// A snapshot that is being fetched.
    receiving: Option<Receiving>,
    /// Writes a snapshot of this node. Dropped before the locks, like `received`.
    snapshot: Option<SnapshotThread>,
    /// Checks a fetched snapshot.
    received: Option<SnapshotThread>,
    _locks: Vec<DirLock>,
}

impl Writer {
    fn run(mut self, commands: &Receiver<Command>) {
        let completions = Arc::clone(&self.completions);
        let _guard = PanicGuard(Arc::clone(&completions));
        match self.serve_all(commands) {
            Ok(true) => {
                // Release the locks first: the receiver may open the directory again.
                drop(self);
                completions.send(Completion::Closed);
            }
            Ok(false) => {}
            Err(fault) => completions.send(Completion::Failed(fault.sentence)),
        }
    }

    /// Returns true after a close, false when the handle was dropped.
    fn serve_all(&mut self, commands: &Receiver<Command>) -> Result<bool> {
        let mut next = None;
        loop {
            let command = match next.take() {
                Some(command) => Some(command),
                None => match self.wait(commands) {
                    Ok(command) => Some(command),
                    Err(RecvTimeoutError::Timeout) => None,
                    Err(RecvTimeoutError::Disconnected) => return Ok(false),
                },
            };
            match command {
                None => {}
                Some(Command::Close) => {
                    self.close()?;
                    return Ok(true);
                }
                Some(Command::Append { token, batches, .. }) => {
                    let bytes = batches.len();
                    self.log.append(batches)?;
                    next = self.append_group(token, bytes, commands)?;
                }
                Some(command) => self.serve(command)?,
            }
            if self.mark_sync_at.is_some_and(|at| at <= now()) {
                self.mark.sync()?;
                self.mark_sync_at = None;
            }
            self.retired.delete_due(now());
        }
    }

    fn wait(&self, commands: &Receiver<Command>) -> std::result::Result<Command, RecvTimeoutError> {
        let due = self.mark_sync_at.into_iter().chain(self.retired.next());
        match due.min() {
            Some(at) => commands.recv_timeout(at.saturating_duration_since(now())),
            None => commands.recv().map_err(|_| RecvTimeoutError::Disconnected),
        }
    }

    /// Adds the queued appends to the first one, syncs once and completes them all. Returns the
    /// command that ended the group.
    fn append_group(
        &mut self,
        first: Token,
        first_bytes: usize,
        commands: &Receiver<Command>,
    ) -> Result<Option<Command>> {
        let mut tokens = vec![first];
        let mut bytes = first_bytes;
        let mut other = None;
        while bytes < GROUP_BYTES_MAX
            && let Ok(command) = commands.try_recv()
        {
            match command {
                Command::Append { token, batches, .. } => {
                    bytes += batches.len();
                    self.log.append(batches)?;
                    tokens.push(token);
                }
                Command::SaveCommit { commit } => self.save_commit(commit)?,
                command => {
                    other = Some(command);
                    break;
                }
            }
        }
        self.log.sync()?;
        self.durable = self.log.end();
        for token in tokens {
            self.completions.send(Completion::Appended(token));
        }
        if let Some(commit) = self.pending_commit.take() {
            self.save_commit(commit)?;
        }
        if self.log.last_epoch() != self.epoch_written {
            let path = self.options.dir.join(EPOCH_CHECKPOINT_FILE);
            epoch_checkpoint::write(&path, self.log.epochs())?;
            self.epoch_written = self.log.last_epoch();
        }
        Ok(other)
    }

    fn serve(&mut self, command: Command) -> Result<()> {
        match command {
            Command::Truncate { token, end } => {
                self.check_committed(end)?;
                let removed_bytes = self.log.truncate(end)?;
                self.durable = self.log.end();
                self.epoch_written = self.log.last_epoch();
                self.completions.send(Completion::Truncated {
                    token,
                    removed_bytes,
                });
            }
            Command::MoveLogStart { token, to } => {
                let retired = self.log.move_start(to)?;
                let removed_bytes = retired.log_bytes;
                self.delete_later(retired);
                self.completions.send(Completion::LogStartMoved {
                    token,
                    removed_bytes,
                });
            }
            Command::RestartLog { token, at } => {
                self.check_committed(at.offset)?;
                let retired = self.log.restart(at)?;
                self.durable = self.log.end();
                self.epoch_written = Some(at.epoch);
                self.delete_later(retired);
                self.completions.send(Completion::LogRestarted { token });
            }
            Command::ReceiveSnapshot(part) => self.receive_snapshot(&part)?,
            Command::SaveQuorumState { token, state } => {
                // The copy comes first: only it has the loss, without which a start would trust
                // `quorum-state`.
                let dir = &self.options.dir;
                match &mut self.vote {
                    Some(vote) => vote.write(&state)?,
                    None => self.vote = Some(VoteFile::create(dir, &state)?),
                }
                quorum_state::write(&dir.join(QUORUM_STATE_FILE), &state)?;
                self.completions.send(Completion::QuorumStateSaved(token));
            }
            Command::SaveCommit { commit } => self.save_commit(commit)?,
            Command::Read { .. } | Command::ReadSnapshot { .. } => {
                match self.read_sender.try_send(command) {
                    Ok(()) => {}
                    // The reading thread is busy, or ended after a failure that it reported.
                    Err(TrySendError::Full(command) | TrySendError::Disconnected(command)) => {
                        self.reads.serve(command)?;
                    }
                }
            }
            Command::WriteSnapshot(order) => self.write_snapshot(order),
            Command::Append { .. } | Command::Close => {}
        }
        Ok(())
    }

    fn delete_later(&mut self, retired: Retired) {
        let now = now();
        let delay = Duration::from_millis(self.options.snapshot_delete_delay_ms);
        self.retired.add(retired.snapshot_files, now, delay);
        self.retired
            .add(retired.segment_files, now, SEGMENT_DELETE_DELAY);
    }

    /// Writes a part of a fetched snapshot. Another thread checks the complete one.
    fn receive_snapshot(&mut self, part: &SnapshotPart) -> Result<()> {
        if part.position == 0 {
            // Wait for that thread: it would rename the new file if it has the same name.
            self.received = None;
        }
        let current = self.receiving.take();
        let dir = self.options.dir.clone();
        let id = part.id;
        let received = match Receiving::take(&dir, current, part)? {
            Received::Incomplete(receiving) => {
                let end = receiving.bytes();
                self.receiving = Some(receiving);
                self.completions
                    .send(Completion::SnapshotPartWritten { id, end });
                return Ok(());
            }
            Received::Rejected(why) => {
                let outcome = Err(why);
                self.completions
                    .send(Completion::SnapshotReceived { id, outcome });
                return Ok(());
            }
            Received::Complete(received) => received,
        };
        // The leader does not have the rest of the log. A start that finds the snapshot before the
        // log was restarted must not report the rest as lost.
        remove_producer_snapshots_above(&dir, id.offset)?;
        let completions = Arc::clone(&self.completions);
        let thread = spawn("kraftd-received", &self.options.dir, move || {
            let _guard = PanicGuard(Arc::clone(&completions));
            completions.send(match received.finish(&dir) {
                Ok(outcome) => Completion::SnapshotReceived { id, outcome },
                Err(fault) => Completion::Failed(fault.sentence),
            });
        })?;
        self.received = Some(SnapshotThread::new(thread, None));
        Ok(())
    }

    /// Writes a snapshot on its own thread: appends and reads do not wait for it.
    fn write_snapshot(&mut self, order: SnapshotOrder) {
        let dir = self.options.dir.clone();
        let completions = Arc::clone(&self.completions);
        let (cancel, pace) = pace();
        let id = order.id;
        let failed = move |fault: StorageFault| Completion::SnapshotNotWritten {
            id,
            reason: fault.sentence,
        };
        let spawned = spawn("kraftd-snapshot", &self.options.dir, move || {
            let _guard = PanicGuard(Arc::clone(&completions));
            // Requests have priority.
            let _ = rustix::process::nice(SNAPSHOT_NICE);
            match snapshot::write(&dir, &order, pace) {
                Ok(Outcome::Written(bytes)) => {
                    completions.send(Completion::SnapshotWritten(StoredSnapshot {
                        id,
                        bytes,
                        last_timestamp: Some(order.last_timestamp),
                    }));
                }
                Ok(Outcome::Cancelled) => {}
                // The log still has everything, and a full disk can have space for the log.
                Ok(Outcome::Failed(fault)) => completions.send(failed(fault)),
                Err(fault) => completions.send(Completion::Failed(fault.sentence)),
            }
        });
        match spawned {
            Ok(thread) => self.snapshot = Some(SnapshotThread::new(thread, Some(cancel))),
            Err(fault) => self.completions.send(failed(fault)),
        }
    }

    /// Writes the mark when the log below it is durable.
    fn save_commit(&mut self, commit: OffsetAndEpoch) -> Result<()> {
        if commit.offset > self.durable {
            self.pending_commit = Some(commit);
            return Ok(());
        }
        if commit.offset > self.mark.commit().offset {
            self.mark.write(commit)?;
            self.mark_sync_at.get_or_insert_with(|| now() + MARK_SYNC);
        }
        Ok(())
    }

    fn close(&mut self) -> Result<()> {
        // Dropping the sender ends the reading thread after the queued reads.
        let (nowhere, _) = sync_channel(0);
        self.read_sender = nowhere;
        if let Some(thread) = self.read_thread.take() {
            drop(thread.join());
        }
        self.log.close()?;
        self.mark.sync()
    }

    /// Refuses to remove committed records.
    fn check_committed(&self, end: Offset) -> Result<()> {
        let commit = self.mark.commit().offset;
        if end >= commit {
            return Ok(());
        }
        let dir = &self.options.dir;
        let sentence = format!(
            "Refusing to truncate the log in {} to offset {end}: everything below offset {commit} \
             is known to be committed, so the leader that requested this lost committed metadata; \
             restore that leader's directory or elect this node.",
            dir.display()
        );
        Err(StorageFault::new(FaultKind::Damaged, dir, sentence))
    }
}
