//! What a controller and an observer share: threads and signals, opening the disk, and the stop.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use kraftd_config::Config;
use kraftd_core::node::Event;
use kraftd_security::transport::aside::Runtimes;
use kraftd_storage::directory::{self, DirectoryOptions, OpenedDirectories};
use kraftd_storage::{RepairOptions, StorageFault};
use tokio::sync::oneshot::{self, error::RecvError};
use tokio::time::timeout;

use super::clock::Clock;
use super::core::{CoreSender, End};
use super::signals::{Signals, StopSignals};
use super::stderr;
use super::thread::{self, CoreThread};

/// How long the node may take to stop. Its waits for other nodes end within 9 s; the rest is for a
/// slow disk to finish its writes.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The resources of the process.
pub(super) struct Process {
    pub(super) clock: Clock,
    pub(super) signals: Signals,
    pub(super) thread: CoreThread,
}

/// Runs `serve` in a tokio runtime, while the calling thread is the core thread.
pub(super) fn run<F: Future<Output: Send>>(
    serve: impl FnOnce(Process) -> F + Send,
) -> anyhow::Result<F::Output> {
    let clock = Clock::start();
    let runtimes = Runtimes::start().context("Cannot start the network threads")?;
    let runtime = &runtimes.quorum;

    // Before everything else, because an unhandled signal ends the process.
    let signals = {
        let _context = runtime.enter();
        Signals::listen()?
    };

    let (thread, work) = thread::core_thread();
    let process = Process {
        clock,
        signals,
        thread,
    };
    let serve = || runtime.block_on(serve(process));
    let ended = std::thread::scope(|scope| {
        let serving = std::thread::Builder::new()
            .name("kraftd-serve".to_owned())
            .spawn_scoped(scope, serve)
            .context("Cannot start the serving thread")?;
        work.run();
        let ended = serving.join();
        ended.map_err(|_| anyhow!("Stopped: a thread panicked, which is a bug"))
    });

    runtimes.stop();
    ended
}

pub(super) fn directories(
    config: &Config,
    file: Option<&Path>,
    repair: RepairOptions,
) -> DirectoryOptions {
    DirectoryOptions {
        node_id: config.node_id,
        log_dirs: config.log_dirs.clone(),
        metadata_log_dir: config.metadata_log_dir.clone(),
        config_file: file.map(Path::to_path_buf),
        segment_bytes: u64::from(config.metadata_log.segment_bytes),
        segment_ms: config.metadata_log.segment_ms,
        snapshot_delete_delay_ms: u64::try_from(config.metadata_log.delete_delay_ms).unwrap_or(0),
        repair,
    }
}

/// Opens the directories on the core thread.
pub(super) async fn open(
    options: DirectoryOptions,
    core: &CoreSender,
    thread: &CoreThread,
) -> anyhow::Result<Result<OpenedDirectories, StorageFault>> {
    let completions = core.for_disk();
    let notify = move |completion| completions.send(completion);
    let opened = thread.run(move || directory::open(&options, notify)).await;
    opened.map_err(|_| anyhow!("Opening the log directories panicked, which is a bug"))
}

/// Stops the node and waits for its end.
pub(super) async fn stop(
    core: &CoreSender,
    ended: oneshot::Receiver<End>,
) -> Result<End, RecvError> {
    // The core may have ended; then `ended` has the reason.
    core.send(Event::Shutdown);
    timeout(STOP_TIMEOUT, ended)
        .await
        .unwrap_or_else(|_| abandon())
}

/// Like [`stop`], but lets the node first serve brokers that stop too, until SIGINT or SIGHUP.
pub(super) async fn terminate(
    core: &CoreSender,
    mut ended: oneshot::Receiver<End>,
    signals: &mut StopSignals,
) -> Result<End, RecvError> {
    core.send(Event::Terminate);
    tokio::select! {
        end = timeout(STOP_TIMEOUT, &mut ended) => end.unwrap_or_else(|_| abandon()),
        () = signals.received_urgent() => stop(core, ended).await,
    }
}

/// Ends the process while one of its threads hangs. This loses no committed data.
fn abandon() -> ! {
    let seconds = STOP_TIMEOUT.as_secs();
    tracing::error!("Shutdown timed out after {seconds} s, check the disk; exiting");
    stderr::exit(1)
}
