//! Threads, channels, clock, signals and the order of start and stop.
//!
//! One core thread runs the node, two disk threads belong to `storage`, two tokio workers have the
//! sockets, and one thread writes to stderr. A start handles signals first, then opens directories
//! and listeners, loads the snapshot, and runs the core before the listeners accept connections. A
//! stop hands over leadership, closes the disk, then the listeners.

mod clock;
mod core;
mod credentials;
mod leaderless;
mod message;
mod parts;
mod peers;
mod place;
mod security;
mod signals;
mod snapshot;
mod status;
pub mod stderr;
mod thread;

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use tokio::signal::unix::Signal;
use tokio::time::timeout;

use self::clock::Clock;
use self::core::{Core, CoreClient, End};
use self::message::Message;
use self::parts::FirstImage;
use self::signals::Signals;
use self::thread::CoreThread;
use crate::config::Config;
use crate::controller::Settings;
use crate::image::Image;
use crate::node::{Event, Node};
use crate::observe::live::Live;
use crate::server::{self, Listening, OpenFiles};
use crate::storage::RESTORE;
use crate::storage::directory::{self, DirectoryOptions, Opened, PARTITION_DIR};
use crate::types::Offset;

pub use self::security::{Secured, secure};
pub use crate::server::LogLevels;

/// How long pending responses may take when the process stops.
const RESPONSES_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the node may take to stop: a leader waits up to 5 s for its successor, then the disk
/// finishes its writes.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the controller until a signal stops it. `secured` was made from `config`;
/// `accept_lost_vote` starts it without its `quorum-state`.
///
/// # Errors
/// Why it cannot start, or why it had to stop.
pub fn run(
    config: &Config,
    secured: Secured,
    file: &Path,
    accept_lost_vote: bool,
    levels: LogLevels,
) -> Result<(), String> {
    let clock = Clock::start();
    let files = raise_file_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| format!("Cannot start the network threads: {error}"))?;
    // Before everything else, because an unhandled signal ends the process.
    let signals = {
        let _context = runtime.enter();
        Signals::listen()?
    };
    let (thread, work) = thread::core_thread();
    let start = Start {
        config,
        secured,
        files,
        directories: directories(config, file, accept_lost_vote),
        channel: channel(),
        thread,
        clock,
    };
    let serve = || runtime.block_on(serve(start, signals, levels));
    let ended = std::thread::scope(|scope| {
        let serving = std::thread::Builder::new()
            .name("kraftd-serve".to_owned())
            .spawn_scoped(scope, serve)
            .map_err(|error| format!("Cannot start the serving thread: {error}"))?;
        work.run();
        let ended = serving.join();
        ended.unwrap_or_else(|_| Err("Stopped: a thread panicked, which is a bug".to_owned()))
    });
    // Does not wait for lookups of host names.
    runtime.shutdown_background();
    ended
}

fn directories(config: &Config, file: &Path, accept_lost_vote: bool) -> DirectoryOptions {
    DirectoryOptions {
        node_id: config.node_id,
        log_dirs: config.log_dirs.clone(),
        metadata_log_dir: config.metadata_log_dir.clone(),
        config_file: Some(file.to_path_buf()),
        segment_bytes: u64::from(config.metadata_log.segment_bytes),
        segment_ms: config.metadata_log.segment_ms,
        snapshot_delete_delay_ms: u64::try_from(config.metadata_log.delete_delay_ms).unwrap_or(0),
        accept_lost_vote,
    }
}

/// Everything that a start needs.
struct Start<'a> {
    config: &'a Config,
    secured: Secured,
    files: OpenFiles,
    directories: DirectoryOptions,
    channel: (Sender<Message>, Receiver<Message>),
    thread: CoreThread,
    clock: Clock,
}

/// A loaded node with its bound listeners.
struct Loaded {
    core: Core,
    client: CoreClient,
    settings: Arc<Settings>,
    listening: Listening,
    sender: Sender<Message>,
    thread: CoreThread,
}

impl Start<'_> {
    /// Opens the directories and the listeners, and loads the image.
    async fn load(self) -> Result<Loaded, String> {
        let (config, thread, clock) = (self.config, self.thread, self.clock);
        let secured = self.secured;
        let (sender, messages) = self.channel;
        let opened = open(self.directories, &sender, &thread).await?;
        let listeners = config.controller_listeners();
        let security = secured.security.clone();
        let listening = server::bind(listeners, &config.sockets, self.files, security)
            .await
            .map_err(|error| error.to_string())?;
        let ports = listening.addresses();
        let ports: HashMap<String, u16> = ports
            .map(|(name, address)| (name.to_owned(), address.port()))
            .collect();
        let image = load_image(config, &opened, &thread).await?;
        let parts = parts::build(config, &opened, image, &ports, clock)?;
        parts::log_start(config, &opened, &parts);
        let settings = Arc::new(parts.settings.clone());
        let requests_max = config.sockets.queued_requests_max as usize;
        let published = Arc::clone(&secured.published);
        let client = CoreClient::new(sender.clone(), requests_max, published, clock);
        secured.keep_current(config);
        let node = Node::new(parts);
        let dir = &config.metadata_log_dir;
        node.check_first_image()
            .map_err(|why| format!("Cannot start with {}: {why}", dir.display()))?;
        let live = Arc::new(Live::new(secured.published, dir.join(PARTITION_DIR)));
        let peers = peers::connect(config, &ports, secured.security, sender.clone());
        let core = Core::new(
            node,
            (sender.clone(), messages),
            live,
            clock,
            opened.disk,
            peers,
        );
        Ok(Loaded {
            core,
            client,
            settings,
            listening,
            sender,
            thread,
        })
    }
}

/// Opens the directories on the core thread.
async fn open(
    options: DirectoryOptions,
    sender: &Sender<Message>,
    thread: &CoreThread,
) -> Result<Opened, String> {
    tracing::info!("opening {}", options.metadata_log_dir.display());
    let completions = sender.clone();
    let notify = move |completion| {
        // The core may have ended.
        let _ = completions.send(Message::Event(Event::Disk(completion)));
    };
    let opened = thread.run(move || directory::open(&options, notify)).await;
    let opened = opened.map_err(|_| "Opening the directories panicked, which is a bug")?;
    opened.map_err(|fault| fault.sentence)
}

async fn serve(start: Start<'_>, signals: Signals, levels: LogLevels) -> Result<(), String> {
    let Signals { mut stop, snapshot } = signals;
    let config = start.config;
    let loaded = tokio::select! {
        biased;
        () = stop.received() => {
            // Reading the directories may take minutes, and a start can be cut off like by a crash.
            tracing::info!("Stopping before the start was done");
            stderr::exit(0)
        }
        loaded = start.load() => loaded?,
    };
    let (core, sender) = (loaded.core, loaded.sender);
    tokio::spawn(forward_snapshot_signals(snapshot, sender.clone()));
    let mut ended = loaded.thread.run(move || core.run());
    let client = Arc::new(loaded.client);
    let mut server = loaded.listening.serve(client, loaded.settings, levels);
    tracing::info!("kraftd started");
    let end = tokio::select! {
        end = &mut ended => end,
        () = stop.received() => {
            tracing::info!("Stopping");
            // The core may have ended; then `ended` has the reason.
            let _ = sender.send(Message::Event(Event::Shutdown));
            timeout(STOP_TIMEOUT, ended).await.unwrap_or_else(|_| abandon())
        }
        () = server.listener_ended() => {
            let _ = sender.send(Message::Event(Event::Shutdown));
            let _ = timeout(STOP_TIMEOUT, ended).await.unwrap_or_else(|_| abandon());
            return Err("Stopped: a listener ended, which is a bug".to_owned());
        }
    };
    server.stop(RESPONSES_TIMEOUT).await;
    match end {
        Ok(End::Stopped) => {
            tracing::info!("kraftd stopped");
            Ok(())
        }
        Ok(End::Halted { reason, record }) => Err(describe_halt(config, &reason, record)),
        Err(_) => Err("Stopped: the core thread panicked, which is a bug".to_owned()),
    }
}

/// Why the node had to stop, and what helps if it cannot replay a committed record.
fn describe_halt(config: &Config, reason: &str, record: Option<Offset>) -> String {
    let Some(record) = record else {
        return format!("Stopped to prevent damage: {reason}");
    };
    let dir = &config.metadata_log_dir;
    let place = place::find(&dir.join(PARTITION_DIR), record);
    let place = place.map_or_else(String::new, |place| format!(" ({place})"));
    format!(
        "Stopped to prevent damage: {reason}{place}. If a newer release wrote it, start that one; \
         else the log in {} is damaged or of another cluster. {RESTORE}",
        dir.display()
    )
}

/// Loads the newest snapshot and, if logins or the authorizer need it, the rest of the log.
async fn load_image(
    config: &Config,
    opened: &Opened,
    thread: &CoreThread,
) -> Result<FirstImage, String> {
    let newest = opened.recovered.snapshots.last().copied();
    let dir = config.metadata_log_dir.join(PARTITION_DIR);
    let bootstrap = opened.bootstrap.records.clone();
    let needs_own_log = credentials::needs_own_log(config);
    let loaded = thread.run(move || {
        let (image, end) = match newest {
            Some(id) => (snapshot::load(&dir, id, false)?.0, id.offset),
            None => (Image::empty(), Offset::ZERO),
        };
        let own_log = needs_own_log
            .then(|| credentials::of_own_log(&dir, (&image, end), &bootstrap))
            .transpose()
            .map_err(|fault| fault.sentence)?;
        Ok(FirstImage {
            image,
            end,
            own_log,
        })
    });
    let loaded = loaded.await;
    loaded.map_err(|_| "Loading a snapshot panicked, which is a bug")?
}

/// Ends the process while one of its threads hangs. This loses no committed data.
fn abandon() -> ! {
    let seconds = STOP_TIMEOUT.as_secs();
    tracing::error!("Shutdown timed out after {seconds} s, check the disk; exiting");
    stderr::exit(1)
}

/// Requests a snapshot for each signal, until the core has ended.
async fn forward_snapshot_signals(mut signals: Signal, core: Sender<Message>) {
    while signals.recv().await.is_some() {
        tracing::info!("Snapshot requested by SIGUSR1");
        if core.send(Message::Event(Event::SnapshotAsked)).is_err() {
            return;
        }
    }
}

/// Raises the limit of open files to the maximum.
fn raise_file_limit() -> OpenFiles {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        let before = limit.current;
        limit.current = limit.maximum;
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            tracing::warn!("Cannot raise the limit of open files: {error}");
            limit.current = before;
        }
    }
    OpenFiles(limit.current)
}
