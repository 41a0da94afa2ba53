//! The connections of a command to a running cluster, and the copy of its log.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use kraftd_common::{Failure, FailureKind};
use kraftd_config::client::{BootstrapAddresses, ConfigPlace, PeerKind};
use kraftd_diagnosis::ClusterFacts;
use kraftd_diagnosis::checks::quorum::mark_voters_with_findings;
use kraftd_diagnosis::facts::voter::{Answer, ControllerTarget};
use kraftd_diagnosis::remedies::{ClientConfigFile, Connection};
pub(super) use kraftd_storage::backup::archive::temporary_dir;

use super::addresses::{FetchArgs, RemoteArgs};
use super::past::{self, ReplayedImage};
use super::progress::phase;
use super::{credentials, network, report, variables};
use crate::inspection::clients::brokers::{self, Brokers};
use crate::inspection::clients::quorum::survey;
use crate::inspection::source::origin::Origin;
use crate::runtime::observer::Observer;
use crate::runtime::{Client, ClientConfig, ClientOptions, ClientWarning, exit_on_stop};

const STOPPED_MESSAGE: &str = "stopped by a signal";

/// The cluster that a command names. It queries the brokers once, and keeps their response.
pub(super) struct Remote {
    args: RemoteArgs,
    cluster_id: Option<String>,
    /// How long to wait for each broker, in place of the timeout of the client config.
    pub(super) broker_timeout: Option<Duration>,
    brokers: OnceLock<Result<Brokers, Failure>>,
    printed_notes: Mutex<BTreeSet<String>>,
}

impl Remote {
    pub(super) fn new(fetch: &FetchArgs) -> Self {
        Self {
            args: fetch.remote.clone(),
            cluster_id: fetch.cluster_id.clone(),
            broker_timeout: None,
            brokers: OnceLock::new(),
            printed_notes: Mutex::default(),
        }
    }

    pub(super) const fn names_brokers(&self) -> bool {
        self.args.bootstrap_server.is_some()
    }

    pub(super) const fn names_controllers(&self) -> bool {
        self.args.bootstrap_controller.is_some()
    }

    /// Extends an error from fetching the metadata log. If the user has named brokers, it explains
    /// that `what` needs the log, which brokers do not serve.
    pub(super) fn explain_missing_log(&self, what: &str, error: anyhow::Error) -> anyhow::Error {
        use FailureKind::{Denied, Hidden, Unreachable};
        match report::kind_of(&error) {
            kind @ (Denied | Hidden | Unreachable) if self.names_brokers() => {
                let need = "needs the metadata log, which only the controllers serve";
                kind.with(format!("{what} {need}. {error:#}")).into()
            }
            _ => error,
        }
    }

    /// The connection options to repeat in the commands that the output suggests.
    pub(super) fn connection(&self) -> Connection {
        let args = &self.args;
        let [controller_config, broker_config] = [&args.command_config, &args.broker_config]
            .map(|file| describe_client_config(file.as_ref()?));

        let path = |config: &Option<ClientConfigFile>| Some(config.as_ref()?.file.clone());
        let flags = [
            ("--bootstrap-controller", args.bootstrap_controller.clone()),
            ("--bootstrap-server", args.bootstrap_server.clone()),
            ("--command-config", path(&controller_config)),
            ("--broker-config", path(&broker_config)),
        ];
        let mut options = Vec::new();
        for (flag, value) in flags {
            options.extend(value.into_iter().flat_map(|value| [flag.to_owned(), value]));
        }
        if args.is_given() {
            let cluster_id = self.cluster_id.as_ref();
            options.extend(cluster_id.map(|id| format!("--cluster-id={id}")));
        }

        // A suggested command must not name brokers that have failed to respond.
        let bootstrap_server = match self.broker_failure() {
            None => args.bootstrap_server.clone(),
            Some(_) => None,
        };
        Connection {
            options,
            bootstrap_server,
            broker_config: broker_config.or_else(|| controller_config.clone()),
            controller_config,
        }
    }

    /// The client for connections to brokers. Without `--bootstrap-server`, its bootstrap addresses
    /// are those of the controllers.
    pub(super) fn broker_client(&self) -> Result<Client, Failure> {
        let args = &self.args;
        let servers = match (&args.bootstrap_server, &args.bootstrap_controller) {
            (Some(brokers), _) => Some(variables::addresses(brokers, PeerKind::Brokers)),
            (None, Some(text)) => Some(variables::addresses(text, PeerKind::Controllers)),
            (None, None) => None,
        };
        // If both kinds of address are given, errors must suggest --broker-config, because a change
        // of --command-config would also affect the controllers.
        let needs_own_file = self.names_brokers() && self.names_controllers();
        let sources = credentials::sources();
        let place = match (sources.broker_config, sources.command_config) {
            (None, Some(shared)) if needs_own_file => ConfigPlace::MeantForControllers(shared),
            (Some(source), _) | (None, Some(source)) => ConfigPlace::Source(source),
            (None, None) if needs_own_file => ConfigPlace::NewBrokerConfig,
            (None, None) => ConfigPlace::NewCommandConfig,
        };

        let file = args.broker_config.as_ref().or(args.command_config.as_ref());
        let config = ClientConfig::read(&ClientOptions {
            file: file.map(PathBuf::as_path),
            place: Some(place),
            servers,
            ..ClientOptions::default()
        })?;
        Ok(Client::load(config)?)
    }

    /// Queries the brokers of `--bootstrap-server`. The first call prints the notes. A command that
    /// knows the controllers goes on without brokers; see [`Self::broker_failure`].
    pub(super) fn brokers(&self) -> Result<Option<&Brokers>, Failure> {
        if self.args.bootstrap_server.is_none() {
            return Ok(None);
        }

        let is_tolerable = |failure: &Failure| {
            failure.kind != FailureKind::Invalid && self.args.bootstrap_controller.is_some()
        };
        let found = self.brokers.get_or_init(|| {
            let found = self.query_brokers();
            match &found {
                Ok(brokers) => brokers.notes.iter().for_each(|note| self.note_once(note)),
                Err(failure) if is_tolerable(failure) => {
                    self.note_once(&format!("{failure}; skipping the brokers"))
                }
                Err(_) => {}
            }
            found
        });

        match found {
            Err(failure) if is_tolerable(failure) => Ok(None),
            // A broker that rejects the TLS handshake or the credentials is running, so the advice
            // about other brokers below does not apply.
            Err(failure) if failure.kind == FailureKind::Denied => {
                Err(FailureKind::Invalid.with(failure.to_string()))
            }
            // Exit code 3 (`Unreachable`) is reserved for controllers that do not respond.
            Err(failure) if failure.kind != FailureKind::Invalid => {
                let advice = "List several brokers in --bootstrap-server. If no broker is running, \
                              use --bootstrap-controller";
                Err(FailureKind::Invalid.with(format!("{failure}. {advice}")))
            }
            Err(failure) => Err(failure.clone()),
            Ok(brokers) => Ok(Some(brokers)),
        }
    }

    fn query_brokers(&self) -> Result<Brokers, Failure> {
        network::with_client(
            self.broker_client()?,
            self.broker_timeout,
            async |client: &Client| brokers::query(&client.settings, &client.servers).await,
        )?
    }

    /// Why [`Self::brokers`] has got no response.
    pub(super) fn broker_failure(&self) -> Option<&Failure> {
        self.brokers.get()?.as_ref().err()
    }

    /// Whether the command must wait for a broker: no controller is named, and no broker of
    /// `--bootstrap-server` has responded.
    pub(super) fn awaits_broker(&self) -> bool {
        self.brokers().is_err() && self.is_bootstrap_unreachable()
    }

    /// Whether `--bootstrap-server` is the only way into the cluster, and has not responded.
    pub(super) fn is_bootstrap_unreachable(&self) -> bool {
        let is_silent = |why: &Failure| why.kind == FailureKind::Unreachable;
        self.args.bootstrap_controller.is_none() && self.broker_failure().is_some_and(is_silent)
    }

    /// Lets [`Self::brokers`] try again. Returns false if it has not failed.
    pub(super) fn forget_broker_failure(&mut self) -> bool {
        self.broker_failure().is_some() && self.brokers.take().is_some()
    }

    /// Lets [`Self::brokers`] query the brokers again, because some were not running before.
    pub(super) fn forget_brokers(&mut self) {
        self.brokers.take();
    }

    /// Prints a note, unless an earlier query of the brokers has printed it.
    fn note_once(&self, note: &str) {
        let mut printed = self
            .printed_notes
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if printed.insert(note.to_owned()) {
            report::note(note);
        }
    }

    fn controllers(&self) -> Result<Option<&str>, Failure> {
        match (&self.args.bootstrap_controller, self.brokers()?) {
            (None, Some(brokers)) => brokers.controllers().map(Some),
            (given, _) => Ok(given.as_deref()),
        }
    }

    /// The client of a command that ends by itself. Prints the warnings.
    pub(super) fn client(&self, overrides: &[String]) -> Result<Client, Failure> {
        let client = self.client_with(ClientOptions {
            overrides,
            ..ClientOptions::default()
        })?;
        for warning in &client.warnings {
            match warning {
                ClientWarning::Finding(_) => report::note(&warning.to_string()),
                // Ignored configs are normal in a file that Kafka's tools use too. But one of them
                // can be a typo, so show them if the command fails.
                ClientWarning::Ignored { .. } => report::remark_or_defer(&warning.to_string()),
            }
        }
        Ok(client)
    }

    /// Loads the client for the controllers from `options` and the connection flags. A file in
    /// `options` takes the place of `--command-config`.
    pub(super) fn client_with(&self, options: ClientOptions<'_>) -> Result<Client, Failure> {
        let servers = self.controller_addresses(&options)?;
        let is_shared = self.args.broker_config.is_none();
        let place = match credentials::sources().command_config {
            _ if options.file.is_some() => None,
            Some(source) if is_shared && matches!(self.brokers(), Ok(Some(_))) => {
                Some(ConfigPlace::AcceptedByBrokers(source))
            }
            source => source.map(ConfigPlace::Source),
        };

        let config = ClientConfig::read(&ClientOptions {
            file: options.file.or(self.args.command_config.as_deref()),
            place,
            servers,
            ..options
        })?;
        #[cfg(feature = "gssapi")]
        {
            let scopes = std::slice::from_ref(&config.security);
            let variables = kraftd_security::auth::gssapi::environment_of(scopes);
            super::configuration::restart_with_keytab(variables);
        }
        Ok(Client::load(config)?)
    }

    fn controller_addresses(
        &self,
        options: &ClientOptions<'_>,
    ) -> Result<Option<BootstrapAddresses<'_>>, Failure> {
        if options.is_offline {
            return Ok(None);
        }
        // While no broker has responded, their addresses are a placeholder. The observer replaces
        // them by those of the controllers before it connects.
        let text = if options.may_wait && self.awaits_broker() {
            self.args.bootstrap_server.as_deref()
        } else {
            self.controllers()?
        };

        Ok(text.map(|text| match self.args.bootstrap_controller {
            Some(_) => variables::addresses(text, PeerKind::Controllers),
            None => BootstrapAddresses {
                text,
                peers: PeerKind::Controllers,
                origin: None,
            },
        }))
    }

    /// The cluster id from `--cluster-id`, or else from the brokers.
    pub(super) fn cluster_id(&self) -> Result<Option<String>, Failure> {
        let of_brokers = self.brokers()?.map(|brokers| brokers.cluster_id.clone());
        Ok(self.cluster_id.clone().or(of_brokers))
    }

    /// Opens the source of the metadata: the cluster, if one is named, or else the files at `path`.
    pub(super) fn open(&self, path: Option<&Path>, wants_history: bool) -> anyhow::Result<Origin> {
        match self.fetch(wants_history)? {
            Some(cluster) => Ok(cluster),
            None => Ok(file_source(path.unwrap_or_else(|| Path::new("")))?),
        }
    }

    /// Copies the snapshot and the log of the leader, if a cluster is named; with `wants_history`,
    /// all the log that the leader has.
    pub(super) fn fetch(&self, wants_history: bool) -> anyhow::Result<Option<Origin>> {
        let Some(servers) = self.controllers()? else {
            return Ok(None);
        };
        // Disable local snapshots, so that the copy contains only the leader's.
        let key = "metadata.log.max.record.bytes.between.snapshots";
        let client = self.client(&[format!("{key}={}", i64::MAX)])?;

        let dir = temporary_dir()?;
        let observer = Observer {
            client,
            brokers: None,
            dir: dir.path().to_path_buf(),
            cluster_id: self.cluster_id()?,
            follow: None,
            source: None,
            rehearse: None,
            copies_once: true,
            wants_history,
        };

        let ran = observer.run();
        handle_signals_once()?;
        let committed = ran?.context(STOPPED_MESSAGE)?;
        Ok(Some(Origin::Cluster {
            servers: servers.to_owned(),
            dir,
            committed,
        }))
    }

    /// Opens the cluster or the files of the argument SOURCE. If SOURCE looks like a topic name and
    /// is not a file, the error suggests `--topic`.
    pub(super) fn open_source(
        &self,
        path: Option<&Path>,
        wants_history: bool,
    ) -> anyhow::Result<Origin> {
        if let Some(name) = path.and_then(Path::to_str)
            && !name.contains(['/', ':'])
            && !Path::new(name).exists()
        {
            bail!("{name} is not a file or directory; for a topic, write --topic {name}");
        }
        self.open(path, wants_history)
    }

    /// Queries all controllers once; empty if no cluster is named.
    pub(super) fn controller_facts(&self) -> Result<ClusterFacts, Failure> {
        if !self.args.is_given() {
            return Ok(ClusterFacts::default());
        }
        let client = self.client_with(ClientOptions::default())?;
        let answers = network::with_client(client, None, async |client| {
            query_controllers(client, &[]).await
        })?;
        Ok(self.facts_of(answers))
    }

    /// Builds the cluster's facts from the controllers' `answers`, and from the configs that the
    /// brokers have reported to this command.
    pub(super) fn facts_of(&self, answers: Vec<Answer>) -> ClusterFacts {
        let mut facts = ClusterFacts::new(answers, None);
        mark_voters_with_findings(&mut facts);
        if let Ok(Some(brokers)) = self.brokers() {
            facts.merge_broker_measurements(brokers.facts());
        }
        facts
    }
}

/// The answers of the bootstrap servers, of `known`, and of all controllers that they name.
pub(super) async fn query_controllers(client: &Client, known: &[ControllerTarget]) -> Vec<Answer> {
    survey::survey(&client.settings, &client.servers, known).await
}

/// How this client config connects; `None` if it is invalid.
fn describe_client_config(file: &Path) -> Option<ClientConfigFile> {
    let (protocol, is_of_node) = ClientConfig::protocol_in(file)?;
    // If the config was read from a pipe, a suggested command cannot read it again, so it gets a
    // placeholder.
    let file = if file.is_file() {
        file.to_string_lossy().into_owned()
    } else {
        ClientConfigFile::UNKNOWN_FILE.to_owned()
    };
    Some(ClientConfigFile {
        file,
        protocol,
        is_server_properties: is_of_node,
    })
}

/// Lets a signal end the command, and delete its copies. A command may copy a cluster many times.
fn handle_signals_once() -> anyhow::Result<()> {
    static IS_HANDLED: AtomicBool = AtomicBool::new(false);
    if IS_HANDLED.swap(true, Ordering::Relaxed) {
        return Ok(());
    }
    exit_on_stop(|| report::abort(&anyhow!(STOPPED_MESSAGE)))
}

/// Loads the newest metadata, with `wants_history` also its timeline. Prints the notes.
pub(super) fn load(origin: &Origin, wants_history: bool) -> Result<ReplayedImage, Failure> {
    let past = if wants_history {
        origin.load_with_timeline(&mut phase("Reading"))?
    } else {
        origin.load_for_diagnosis(&mut phase("Reading"))?
    };
    past::print_notes(&past);
    Ok(past)
}

/// Returns the files at `path` as a source. Fails with a hint at `--bootstrap-controller` if `path`
/// does not exist and looks like `HOST:PORT`.
pub(super) fn file_source(path: &Path) -> Result<Origin, Failure> {
    let name = path.to_string_lossy();
    let port = name.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    if matches!(port, Some(Ok(_))) && !path.exists() {
        let hint = format!("for a running cluster, pass --bootstrap-controller {name}");
        return Err(FailureKind::Invalid.with(format!("{name} is not a file or directory; {hint}")));
    }
    Ok(Origin::Files(path.to_path_buf()))
}
