//! The threads that drive a [`Store`]: one writes and syncs in order, one reads, and snapshots get
//! their own.

mod completions;
mod spawn;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use kraftd_core::disk::{Command, Completion, Recovered};
use kraftd_core::types::Instant;

use self::completions::{Completions, PanicGuard};
use self::spawn::{JoinOnDrop, spawn};
use super::fault::Result;
use super::fs::lock::DirLock;
use super::recovery::OpenOptions;
use super::store::{Job, JobKind, Reader, Store};

/// Queued commands after which [`Disk::submit`] blocks.
const COMMANDS_MAX: usize = 4096;
/// The same for reads: more than the core keeps open.
const READS_MAX: usize = 1024;
/// Added to the nice value of the thread that writes a snapshot. On Linux, each thread has its own.
const SNAPSHOT_NICE: i32 = 15;

/// The handle of the disk thread.
#[derive(Debug)]
pub struct Disk {
    commands: SyncSender<Command>,
    reader: Reader,
    reads: SyncSender<Option<Job>>,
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
        let (store, recovered) = Store::open(options, options.plan(false)?, locks)?;
        Ok((Self::start(store, on_completion)?, recovered))
    }

    pub(crate) fn start(
        store: Store,
        on_completion: impl FnMut(Completion) + Send + 'static,
    ) -> Result<Self> {
        let dir = store.dir().to_path_buf();
        let completions = Arc::new(Completions::new(on_completion));
        let (reads, queue) = sync_channel(READS_MAX);
        let shared = Arc::clone(&completions);
        let reading = spawn("kraftd-disk-read", &dir, move || {
            let _guard = PanicGuard(Arc::clone(&shared));
            while let Ok(Some(job)) = queue.recv()
                && shared.run(job)
            {}
        })?;
        let reader = store.reader();
        let writer = Writer {
            started: clock(),
            completions,
            reading: Some((reads.clone(), JoinOnDrop::new(reading))),
            snapshot: None,
            received: None,
            store,
        };
        let (commands, receiver) = sync_channel(COMMANDS_MAX);
        let thread = spawn("kraftd-disk", &dir, move || writer.run(&receiver))?;
        Ok(Self {
            commands,
            reader,
            reads,
            thread,
        })
    }

    /// Submits a command. Blocks when very many are queued. Commands after a failure or a close are
    /// dropped.
    pub fn submit(&self, command: Command) {
        match self.reader.job(&command) {
            Some(job) => drop(self.reads.send(Some(job))),
            None => drop(self.commands.send(command)),
        }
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
fn clock() -> std::time::Instant {
    std::time::Instant::now()
}

/// The disk thread.
#[derive(Debug)]
struct Writer {
    started: std::time::Instant,
    completions: Arc<Completions>,
    /// `None` in the queue ends the thread.
    reading: Option<(SyncSender<Option<Job>>, JoinOnDrop)>,
    /// Writes a snapshot of this node.
    snapshot: Option<JoinOnDrop>,
    /// Checks a fetched snapshot.
    received: Option<JoinOnDrop>,
    /// Dropped last, so that no thread writes to a directory that is no longer locked.
    store: Store,
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.store.cancel_snapshot();
        self.finish_reads();
    }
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

    fn now(&self) -> Instant {
        Instant(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Returns true after a close, false when the handle was dropped.
    fn serve_all(&mut self, commands: &Receiver<Command>) -> Result<bool> {
        let mut next = None;
        loop {
            let command = match next.take().map_or_else(|| self.wait(commands), Ok) {
                Ok(command) => command,
                Err(RecvTimeoutError::Timeout) => {
                    self.store.run_due(self.now())?;
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => return Ok(false),
            };
            let is_close = matches!(command, Command::Close);
            match &command {
                Command::Close => self.finish_reads(),
                Command::ReceiveSnapshot(part) if part.position == 0 => self.received = None,
                _ => {}
            }
            let mut jobs = Vec::new();
            next = self.store.execute(
                self.now(),
                command,
                &mut || commands.try_recv().ok(),
                &mut |completion| self.completions.send(completion),
                &mut |job| jobs.push(job),
            )?;
            if is_close {
                return Ok(true);
            }
            for job in jobs {
                match job.kind() {
                    JobKind::Read => unreachable!("`submit` passes reads to their thread"),
                    JobKind::WriteSnapshot => self.write_snapshot(job),
                    JobKind::CheckSnapshot => {
                        self.received = Some(self.spawn("kraftd-received", job)?);
                    }
                }
            }
            self.store.run_due(self.now())?;
        }
    }

    fn wait(&self, commands: &Receiver<Command>) -> std::result::Result<Command, RecvTimeoutError> {
        match self.store.next_due() {
            Some(at) => commands.recv_timeout(Duration::from_millis(at.since(self.now()))),
            None => commands.recv().map_err(|_| RecvTimeoutError::Disconnected),
        }
    }

    /// Waits for the queued reads.
    fn finish_reads(&mut self) {
        if let Some((reads, _thread)) = self.reading.take() {
            drop(reads.send(None));
        }
    }

    /// Writes a snapshot on its own thread: appends and reads do not wait for it.
    fn write_snapshot(&mut self, job: Job) {
        self.snapshot = None;
        let id = job.writes().unwrap_or_default();
        match self.spawn("kraftd-snapshot", job) {
            Ok(thread) => self.snapshot = Some(thread),
            Err(fault) => self.completions.send(Completion::SnapshotNotWritten {
                id,
                reason: fault.sentence,
            }),
        }
    }

    fn spawn(&self, name: &str, job: Job) -> Result<JoinOnDrop> {
        let completions = Arc::clone(&self.completions);
        let thread = spawn(name, self.store.dir(), move || {
            let _guard = PanicGuard(Arc::clone(&completions));
            if job.kind() == JobKind::WriteSnapshot {
                // Requests have priority.
                let _ = rustix::process::nice(SNAPSHOT_NICE);
            }
            completions.run(job);
        });
        thread.map(JoinOnDrop::new)
    }
}
