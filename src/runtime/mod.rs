//! Threads, channels, clock, signals and the order of start and stop.
//!
//! One core thread runs the node, two disk threads belong to `storage`, and one thread writes to
//! stderr. Two tokio workers have the sockets, and pass handshakes and bulk work to two more each.
//! A start handles signals first, then opens directories and listeners, loads the snapshot, and
//! runs the core before the listeners accept connections. A stop hands over leadership, closes the
//! disk, then the listeners.

mod client;
mod client_reload;
pub(crate) mod clock;
mod core;
mod core_client;
mod credential_review;
mod credentials;
mod feed;
pub(crate) mod huge_pages;
mod inbox;
mod leaderless;
mod listed_addresses;
mod log_file;
mod logins;
mod message;
mod monitor;
pub mod observer;
mod own_facts;
mod parts;
mod peers;
mod place;
mod poller;
mod prober;
mod process;
mod progress;
mod protections;
mod redirect;
mod security;
mod signals;
mod snapshot;
mod status;
pub mod stderr;
mod systemd;
mod thread;
mod unknown_fields;
mod variables;
mod voters;

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use kraftd_common::drill::is_drill_id;
use kraftd_config::Config;
pub use kraftd_config::client::{ClientConfig, ClientOptions};
use kraftd_config::moved::AUTHORIZER;
use kraftd_core::controller::Settings;
use kraftd_core::image::Image;
use kraftd_core::node::{Event, Node};
use kraftd_core::raft::RecoveryOptions;
use kraftd_core::types::Offset;
use kraftd_network::client::peer::forbid_connections;
pub use kraftd_network::server::LogLevels;
use kraftd_network::server::{self, CredentialReview, Listening, OpenFiles};
use kraftd_storage::directory::{DirectoryOptions, OpenedDirectories, PARTITION_DIR};
use kraftd_storage::{RESTORE_ADVICE, RepairOptions};
use tokio::signal::unix::Signal;
use tokio::sync::watch;

pub use self::client::{Client, ClientWarning};
use self::clock::Clock;
use self::core::{Core, CoreSender, End};
use self::core_client::CoreClient;
pub use self::logins::{NodeCredentials, secure};
use self::message::Message;
use self::monitor::Monitor;
pub use self::own_facts::volume;
use self::parts::FirstImage;
pub use self::parts::{check_authorizer, read_controller_settings};
pub use self::poller::{PollerEvent, PollerRunner};
use self::process::Process;
pub use self::protections::protections_for_config;
pub use self::signals::exit_on_stop;
use self::signals::{Signals, StopRequest};
pub use self::snapshot::load_whole as load_snapshot;
use self::thread::CoreThread;
use crate::inspection::source::live::Live;

/// How long pending responses may take when the process stops.
const RESPONSES_TIMEOUT: Duration = Duration::from_secs(5);
/// After a signal, pending responses end by this time, so that the whole stop takes at most 9 s.
const RESPONSES_END_AFTER_SIGNAL: Duration = Duration::from_millis(8_800);

/// Runs the controller until a signal stops it. `logins` must have been loaded from `config`.
///
/// # Errors
/// Why the controller cannot start, or why it had to stop.
pub fn run(
    config: &Config,
    logins: NodeCredentials,
    file: &Path,
    recovery: RecoveryOptions,
    levels: LogLevels,
) -> anyhow::Result<()> {
    let files = OpenFiles::raise();
    let repair = RepairOptions {
        has_peers: config.has_peers(),
        definitely_has_peers: config.has_certain_peers(),
        accept_lost_log: recovery.accept_lost_log,
        keep_history: recovery.keep_history,
    };

    let start = Start {
        config,
        logins,
        files,
        directories: process::directories(config, Some(file), repair),
        recovery,
    };
    process::run(|process| serve(start, process, levels))?
}

/// Everything that a start needs.
struct Start<'a> {
    config: &'a Config,
    logins: NodeCredentials,
    files: OpenFiles,
    directories: DirectoryOptions,
    recovery: RecoveryOptions,
}

/// A loaded node with its bound listeners.
struct Loaded {
    /// Keeps the monitoring tasks of [`Monitor::attach`] running until it is dropped.
    _monitored: watch::Sender<()>,
    core: Core,
    messages: Receiver<Message>,
    client: CoreClient,
    settings: Arc<Settings>,
    listening: Listening,
}

impl Start<'_> {
    /// Opens the directories, and adds the recovery options from environment variables that apply
    /// to their content.
    async fn open(
        &mut self,
        core: &CoreSender,
        thread: &CoreThread,
        clock: Clock,
    ) -> anyhow::Result<OpenedDirectories> {
        tracing::info!("opening {}", self.config.metadata_log_dir.display());
        if !parts::settings(self.config, "").accepts_unknown_fields {
            let dir = self.config.metadata_log_dir.clone();
            let checked = thread.run(move || unknown_fields::check_first_start(&dir));
            checked.await.map_err(|_| anyhow!(snapshot::PANIC))??;
        }

        let open = |options| process::open(options, core, thread);
        let opened = match open(self.directories.clone()).await? {
            Ok(opened) => opened,
            Err(fault) => {
                let dir = self.config.metadata_log_dir.join(PARTITION_DIR);
                variables::check_damage_accepted(fault, &dir)?;
                self.recovery.accept_lost_log = true;
                self.directories.repair.accept_lost_log = true;
                open(self.directories.clone()).await??
            }
        };

        if is_drill_id(&opened.cluster_id) {
            forbid_connections();
        }

        let written = opened.recovered.written;
        variables::apply(&mut self.recovery, written, clock.now())?;
        Ok(opened)
    }

    /// Opens the directories and the listeners, and loads the image.
    async fn load(
        mut self,
        monitor: &Monitor,
        thread: &CoreThread,
        clock: Clock,
    ) -> anyhow::Result<Loaded> {
        let (sender, messages) = CoreSender::new();
        let opened = self.open(&sender, thread, clock).await?;
        let config = self.config;
        let secured = self.logins.own;

        let listeners = config.controller_listeners();
        let security = secured.security.clone();
        let listening = server::bind(listeners, &config.sockets, self.files, security).await?;
        let listening = listening.with_providers(config.provided.clone());
        let ports = listening.addresses();
        let ports: HashMap<String, u16> = ports
            .map(|(name, address)| (name.to_owned(), address.port()))
            .collect();

        let image = load_image(config, &opened, thread).await?;
        if opened.recovered.is_unused {
            let class = config.originals.get(AUTHORIZER);
            let class = class.map(|value| value.0.as_str());
            if let Some(warning) = check_authorizer(&image.image, class)? {
                tracing::warn!("{warning}");
            }
        }

        let parts = parts::build(config, &opened, image, &ports, clock, Some(self.recovery))?;
        parts::log_start(config, &opened, &parts);
        let settings = Arc::new(parts.settings.clone());
        let requests_max = config.sockets.queued_requests_max as usize;
        let node = Node::new(parts);
        let dir = &config.metadata_log_dir;
        node.check_initial_image()
            .with_context(|| format!("Cannot start with {}", dir.display()))?;

        let published = Arc::clone(&secured.published);
        let live = Arc::new(Live::new(Arc::clone(&published), dir.join(PARTITION_DIR)));
        let peer_settings = peers::settings(config, &ports, secured.security.clone());
        let brokers = self.logins.brokers.map(|client| {
            let core = sender.clone();
            client_reload::keep_current(client, move || {
                core.send(Event::BrokerCredentialsChanged);
            })
        });
        poller::PollerSetup::of_controller(&settings, brokers.clone(), secured.http.is_some())
            .spawn(&live);

        let peers = peers::connect(peer_settings.clone(), brokers, &opened.cluster_id, &sender);
        let mut core = Core::new(node, sender, live, clock, opened.disk, peers);
        core.reporter.tls = secured.tls();
        let client = CoreClient::new(requests_max, published, &core);

        // The reload of certificates reads the dynamic configs, which the core has now published.
        secured.keep_current(config).detach_all();

        let report = progress::log;
        let monitored = monitor.attach(config, &core, settings.clone(), peer_settings, report)?;
        Ok(Loaded {
            _monitored: monitored,
            core,
            messages,
            client,
            settings,
            listening,
        })
    }
}

async fn serve(start: Start<'_>, process: Process, levels: LogLevels) -> anyhow::Result<()> {
    let Signals { mut stop, snapshot } = process.signals;
    let config = start.config;
    let monitor = Monitor::start(&start.logins.own, start.logins.token_dir(config))?;
    let security = start.logins.own.security.clone();

    let loaded = tokio::select! {
        biased;
        _ = stop.received() => {
            // Reading the directories may take minutes. Exiting during a start is as safe as a
            // crash.
            tracing::info!("Stopping during startup");
            stderr::exit(0)
        }
        loaded = start.load(&monitor, &process.thread, process.clock) => loaded?,
    };

    let core = loaded.core;
    let live = Arc::downgrade(&core.live);
    let sender = core.sender.clone();
    tokio::spawn(forward_snapshot_signals(snapshot, sender.clone()));
    let mut ended = process.thread.run(move || core.run(&loaded.messages));
    let client = Arc::new(loaded.client);
    let mut server = loaded.listening.serve(client, loaded.settings, levels);
    if security.is_secured() {
        let review = CredentialReview::new(config.node_id, security, server.authentications());
        tokio::spawn(credential_review::keep_reviewing(live, review));
    }
    tracing::info!("kraftd started");

    let mut responses_timeout = RESPONSES_TIMEOUT;
    let end = tokio::select! {
        end = &mut ended => end,
        request = stop.received() => {
            tracing::info!("Stopping");
            let signalled_at = tokio::time::Instant::now();
            let end = match request {
                StopRequest::Terminate => process::terminate(&sender, ended, &mut stop).await,
                StopRequest::AtOnce => process::stop(&sender, ended).await,
            };
            let time_left = RESPONSES_END_AFTER_SIGNAL.saturating_sub(signalled_at.elapsed());
            responses_timeout = responses_timeout.min(time_left);
            end
        }
        () = server.listener_ended() => {
            let _ = process::stop(&sender, ended).await;
            bail!("Stopped: a listener ended, which is a bug");
        }
    };

    server.stop(responses_timeout).await;
    match end {
        Ok(End::Stopped) => {
            tracing::info!("kraftd stopped");
            Ok(())
        }
        Ok(End::Halted { reason, record }) => Err(halt_error(config, &reason, record)),
        Err(_) => bail!("Stopped: the core thread panicked, which is a bug"),
    }
}

/// Why the node had to stop, and the remedy if it cannot replay a committed record.
fn halt_error(config: &Config, reason: &str, record: Option<Offset>) -> anyhow::Error {
    let Some(record) = record else {
        return anyhow!("Stopped to prevent damage: {reason}");
    };
    let dir = &config.metadata_log_dir;
    let place = place::find(&dir.join(PARTITION_DIR), record);
    let place = place.map_or_else(String::new, |place| format!(" ({place})"));
    anyhow!(
        "Stopped to prevent damage: {reason}{place}. If a newer release wrote the record, start \
         that release. Otherwise the metadata log in {} is damaged or belongs to another cluster. \
         {RESTORE_ADVICE}",
        dir.display()
    )
}

/// Loads the newest snapshot and, if authentication or the authorizer needs it, the rest of the
/// log.
async fn load_image(
    config: &Config,
    opened: &OpenedDirectories,
    thread: &CoreThread,
) -> anyhow::Result<FirstImage> {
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
            .then(|| credentials::local_auth_image(&dir, (&image, end), &bootstrap))
            .transpose()?;
        Ok(FirstImage {
            image,
            end,
            own_log,
        })
    });
    loaded.await.map_err(|_| anyhow!(snapshot::PANIC))?
}

/// Requests a snapshot for each signal, until the core has ended.
async fn forward_snapshot_signals(mut signals: Signal, core: CoreSender) {
    while signals.recv().await.is_some() {
        tracing::info!("Snapshot requested by SIGUSR1");
        if !core.send(Event::SnapshotRequested) {
            return;
        }
    }
}
