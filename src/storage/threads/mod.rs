//! The threads that drive a [`Store`]. One writes and fsyncs in the order of the commands, and one
//! reads. Writing or checking a snapshot gets a thread of its own.

mod completions;
mod downloads;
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
pub use self::downloads::Downloads;
pub use self::downloads::FilePart;
use self::spawn::{JoinOnDrop, spawn};
use super::fault::Result;
use super::fs::lock::DirLock;
use super::recovery::OpenOptions;
use super::store::{Job, JobKind, Reader, Store};

/// The number of queued commands at which [`Disk::submit`] blocks.
const QUEUED_COMMANDS_MAX: usize = 4096;
/// The number of queued reads at which [`Disk::submit`] blocks. The core never has that many
/// outstanding.
const QUEUED_READS_MAX: usize = 1024;
/// The increase of the nice value that lowers the priority of the thread that writes a snapshot. On
/// Linux, each thread has its own nice value.
const SNAPSHOT_NICE: i32 = 15;

/// The handle through which the core's commands reach the disk threads.
#[derive(Debug)]
pub struct Disk {
    commands: SyncSender<Command>,
    reader: Reader,
    reads: SyncSender<Option<Job>>,
    downloads: Arc<Downloads>,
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

    /// Starts the thread that reads and the thread that writes.
    pub(crate) fn start(
        store: Store,
        on_completion: impl FnMut(Completion) + Send + 'static,
    ) -> Result<Self> {
        let dir = store.dir().to_path_buf();
        let completions = Arc::new(Completions::new(on_completion));

        let (reads, queued_reads) = sync_channel(QUEUED_READS_MAX);
        let read_completions = Arc::clone(&completions);
        let read_thread = spawn("kraftd-disk-read", &dir, move || {
            let _guard = PanicGuard(Arc::clone(&read_completions));
            while let Ok(Some(job)) = queued_reads.recv()
                && read_completions.run(job)
            {}
        })?;

        let reader = store.reader();
        let downloads = Arc::new(Downloads::new(reader.clone(), Arc::clone(&completions)));
        let writer = Writer {
            started_at: clock(),
            completions,
            read_thread: Some((reads.clone(), JoinOnDrop(Some(read_thread)))),
            snapshot_thread: None,
            snapshot_check_thread: None,
            store,
        };
        let (commands, receiver) = sync_channel(QUEUED_COMMANDS_MAX);
        let thread = spawn("kraftd-disk", &dir, move || writer.run(&receiver))?;
        Ok(Self {
            commands,
            reader,
            reads,
            downloads,
            thread,
        })
    }

    /// The handle with which other threads open what observers download.
    pub fn downloads(&self) -> Arc<Downloads> {
        Arc::clone(&self.downloads)
    }

    /// Submits a command, and blocks if its queue is full. Reads bypass the queue of writes.
    /// Commands after a failure or a close are dropped.
    pub fn submit(&self, command: Command) {
        match self.reader.job(&command) {
            Some(job) => drop(self.reads.send(Some(job))),
            None => drop(self.commands.send(command)),
        }
    }

    /// Waits until the threads have ended after [`Command::Close`].
    pub fn join(self) {
        drop(self.thread.join());
    }
}

/// The clock that times the periodic fsync of `kraftd-commit` and the deletion of `*.deleted`
/// files.
#[expect(
    clippy::disallowed_methods,
    reason = "the disk thread paces its own syncs, and no decision of the core depends on it"
)]
fn clock() -> std::time::Instant {
    std::time::Instant::now()
}

/// The state of the thread that writes to the disk.
#[derive(Debug)]
struct Writer {
    started_at: std::time::Instant,
    completions: Arc<Completions>,
    /// The queue and the handle of the thread that reads. Sending `None` ends that thread.
    read_thread: Option<(SyncSender<Option<Job>>, JoinOnDrop)>,
    /// The thread that writes a snapshot of this node's metadata.
    snapshot_thread: Option<JoinOnDrop>,
    /// The thread that checks a fetched snapshot.
    snapshot_check_thread: Option<JoinOnDrop>,
    /// This must be the last field, so that it is dropped after the threads above are joined.
    /// Dropping the store unlocks the directory, and no thread may write to it after that.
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
                // Release the directory locks before reporting `Closed`, because whoever receives
                // it may open the directory again.
                drop(self);
                completions.send(Completion::Closed);
            }
            Ok(false) => {}
            Err(fault) => completions.send(Completion::Failed(fault.to_string())),
        }
    }

    fn now(&self) -> Instant {
        Instant(u64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Executes commands in a loop. Returns true after [`Command::Close`], and false if the
    /// [`Disk`] was dropped.
    fn serve_all(&mut self, commands: &Receiver<Command>) -> Result<bool> {
        // To group appends, `execute` takes further commands from the queue. It returns the first
        // one that it cannot group, which must be executed next.
        let mut taken_command = None;
        loop {
            let command = match taken_command
                .take()
                .map_or_else(|| self.wait_for_command(commands), Ok)
            {
                Ok(command) => command,
                Err(RecvTimeoutError::Timeout) => {
                    self.store.run_due(self.now())?;
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => return Ok(false),
            };

            // Wait for the queued reads before a close. Before a new snapshot fetch, wait for the
            // thread that checks the previous fetched snapshot, because the new fetch may reuse its
            // file name.
            let is_close = matches!(command, Command::Close);
            match &command {
                Command::Close => self.finish_reads(),
                Command::ReceiveSnapshot(part) if part.position == 0 => {
                    self.snapshot_check_thread = None
                }
                _ => {}
            }

            let mut jobs = Vec::new();
            taken_command = self.store.execute(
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
                        self.snapshot_check_thread = Some(self.spawn_job("kraftd-received", job)?);
                    }
                }
            }
            self.store.run_due(self.now())?;
        }
    }

    /// Waits for the next command, but no longer than until the store has work due.
    fn wait_for_command(
        &self,
        commands: &Receiver<Command>,
    ) -> std::result::Result<Command, RecvTimeoutError> {
        match self.store.next_due() {
            Some(due) => commands.recv_timeout(Duration::from_millis(due.since(self.now()))),
            None => commands.recv().map_err(|_| RecvTimeoutError::Disconnected),
        }
    }

    /// Ends the thread that reads, and waits until it has finished the queued reads.
    fn finish_reads(&mut self) {
        if let Some((reads, _thread)) = self.read_thread.take() {
            drop(reads.send(None));
        }
    }

    /// Writes a snapshot on its own thread: appends and reads do not wait for it.
    fn write_snapshot(&mut self, job: Job) {
        // Dropping the handle waits for the previous snapshot's thread. The store has already
        // cancelled that snapshot.
        self.snapshot_thread = None;

        let id = job.snapshot_id().unwrap_or_default();
        match self.spawn_job("kraftd-snapshot", job) {
            Ok(thread) => self.snapshot_thread = Some(thread),
            Err(fault) => self.completions.send(Completion::SnapshotNotWritten {
                id,
                reason: fault.to_string(),
            }),
        }
    }

    fn spawn_job(&self, name: &str, job: Job) -> Result<JoinOnDrop> {
        let completions = Arc::clone(&self.completions);
        let thread = spawn(name, self.store.dir(), move || {
            let _guard = PanicGuard(Arc::clone(&completions));
            if job.kind() == JobKind::WriteSnapshot {
                // Serving requests has priority over writing a snapshot.
                let _ = rustix::process::nice(SNAPSHOT_NICE);
            }
            completions.run(job);
        });
        Ok(JoinOnDrop(Some(thread?)))
    }
}
