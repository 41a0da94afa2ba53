//! The options of commands that connect to a running cluster.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use clap::{ArgGroup, Args};
use kraftd_core::types::{Failure, FailureKind, Timestamp};
use kraftd_diagnosis::facts::source::files_end;
use kraftd_diagnosis::remedies::Connection;
pub(super) use kraftd_shell::storage::backup::archive::temporary_dir;

use super::past::Past;
use super::progress::phase;
use super::{network, path, report};
use crate::observer::clients::brokers::{self, Brokers};
use crate::observer::metadata::origin::Origin;
use crate::runtime::observer::Observer;
use crate::runtime::{Client, ClientConfig, ClientOptions, exit_on_stop};

/// How to reach a cluster.
#[derive(Clone, Debug, Default, Args)]
#[command(group(ArgGroup::new("address").multiple(true)))]
pub(super) struct RemoteArgs {
    /// Controllers of a running cluster, separated by commas.
    #[arg(long, value_name = "HOST:PORT", group = "address")]
    bootstrap_controller: Option<String>,
    /// Brokers of a running cluster, separated by commas. The command asks them where the
    /// controllers are. Without access to the controllers, most commands use what the brokers know.
    #[arg(long, value_name = "HOST:PORT", group = "address")]
    bootstrap_server: Option<String>,
    /// A client's properties file with security.protocol, ssl.*, sasl.* and timeouts.
    #[arg(long, value_name = "FILE", requires = "address")]
    #[arg(value_parser = path::parser())]
    command_config: Option<PathBuf>,
    /// A second client's file, for the connections to brokers. Use this option if brokers need
    /// another protocol or login than controllers. It is not a broker's server.properties.
    #[arg(long, value_name = "FILE", requires = "bootstrap_server")]
    #[arg(value_parser = path::parser())]
    broker_config: Option<PathBuf>,
    /// Connect as this saved profile says, instead of the current one; see `kraftd profile`.
    #[arg(long, value_name = "NAME", requires = "address")]
    profile: Option<String>,
    #[arg(skip)]
    brokers: OnceLock<Result<Brokers, Failure>>,
}

impl RemoteArgs {
    pub(super) const fn is_given(&self) -> bool {
        self.bootstrap_controller.is_some() || self.bootstrap_server.is_some()
    }

    pub(super) const fn names_brokers(&self) -> bool {
        self.bootstrap_server.is_some()
    }

    /// Adds to a failure to get the log that the brokers cannot replace the log.
    pub(super) fn without_log(&self, what: &str, failure: Failure) -> Failure {
        use FailureKind::{Denied, Hidden, Unreachable};
        if !self.names_brokers() || !matches!(failure.kind, Denied | Hidden | Unreachable) {
            return failure;
        }
        failure.kind.with(format!(
            "{what} needs the metadata log, which only the controllers serve. {failure}"
        ))
    }

    /// For the commands that an answer prints.
    pub(super) fn connection(&self) -> Connection {
        let [controller_login, broker_login] =
            [&self.command_config, &self.broker_config].map(|it| ClientConfig::login(it.as_ref()?));
        let options = [
            ("--bootstrap-controller", self.bootstrap_controller.as_ref()),
            ("--bootstrap-server", self.bootstrap_server.as_ref()),
            (
                "--command-config",
                controller_login.as_ref().map(|it| &it.file),
            ),
            ("--broker-config", broker_login.as_ref().map(|it| &it.file)),
        ];
        let given = options
            .into_iter()
            .filter_map(|(name, it)| Some([name.into(), it?.clone()]));
        Connection {
            options: given.flatten().collect(),
            brokers: self
                .bootstrap_server
                .clone()
                .filter(|_| self.broker_failure().is_none()),
            broker_login: broker_login.or_else(|| controller_login.clone()),
            controller_login,
        }
    }

    /// The login for brokers. Its servers are brokers only with `--bootstrap-server`.
    pub(super) fn broker_client(&self) -> Result<Client, String> {
        let servers = self.bootstrap_server.as_deref();
        let config = ClientConfig::read(&ClientOptions {
            file: self
                .broker_config
                .as_deref()
                .or(self.command_config.as_deref()),
            servers: servers.or(self.bootstrap_controller.as_deref()),
            ..ClientOptions::default()
        });
        config
            .map_err(|it| it.replace("-controller", "-server"))?
            .load()
    }

    /// What `--bootstrap-server` tells. The first call prints the notes. A command that knows the
    /// controllers goes on without brokers; see [`Self::broker_failure`].
    pub(super) fn brokers(&self) -> Result<Option<&Brokers>, Failure> {
        if self.bootstrap_server.is_none() {
            return Ok(None);
        }
        let is_tolerable = |it: &Failure| {
            it.kind == FailureKind::Unreachable && self.bootstrap_controller.is_some()
        };
        let found = self.brokers.get_or_init(|| {
            let found = self.query_brokers();
            match &found {
                Ok(it) => it.notes.iter().for_each(|it| report::note(it)),
                Err(it) if is_tolerable(it) => report::note(&format!("{it}; skipping the brokers")),
                Err(_) => {}
            }
            found
        });
        match found {
            Err(it) if is_tolerable(it) => Ok(None),
            // The exit code of `Unreachable` stands for controllers.
            Err(it) if it.kind == FailureKind::Unreachable => Err(format!(
                "{it}. Name several brokers. If no broker runs, use --bootstrap-controller"
            )
            .into()),
            Err(it) => Err(it.text.clone().into()),
            Ok(it) => Ok(Some(it)),
        }
    }

    fn query_brokers(&self) -> Result<Brokers, Failure> {
        let mut client = self.broker_client()?;
        if self.broker_config.is_some() || self.bootstrap_controller.is_some() {
            client.respell("--command-config", "--broker-config");
        }
        network::with_client(client, None, async |client: &Client| {
            let found = brokers::query(&client.settings, &client.servers).await;
            found.map_err(|it| it.kind.with(client.reword(&it.text)))
        })?
    }

    /// Why [`Self::brokers`] has got no response.
    pub(super) fn broker_failure(&self) -> Option<&Failure> {
        self.brokers.get()?.as_ref().err()
    }

    /// Lets [`Self::brokers`] try again. Returns false if it has not failed.
    pub(super) fn forget_broker_failure(&mut self) -> bool {
        self.broker_failure().is_some() && self.brokers.take().is_some()
    }

    fn controllers(&self) -> Result<Option<&str>, Failure> {
        match (&self.bootstrap_controller, self.brokers()?) {
            (None, Some(brokers)) if brokers.has_zookeeper && brokers.controllers.is_empty() => {
                Err(FailureKind::Hidden.with("The cluster uses ZooKeeper, not KRaft"))
            }
(None, Some(brokers)) if brokers.controllers.is_empty() => Err(FailureKind::Hidden.with(
                "The brokers do not tell where the controllers are: add --bootstrap-controller, or \
                 use a user with DESCRIBE_CONFIGS on the cluster",
            )),
            (None, Some(brokers)) => Ok(Some(&brokers.controllers)),
            (given, _) => Ok(given.as_deref()),
        }
    }

    /// The client of a command that ends by itself. Prints the warnings.
    pub(super) fn client(&self, overrides: &[String]) -> Result<Client, Failure> {
        let client = self.client_with(ClientOptions {
            overrides,
            ..ClientOptions::default()
        })?;
        client.warnings.iter().for_each(|it| report::note(it));
        Ok(client)
    }

    /// Adds these arguments to `options`, whose file replaces `--command-config`.
    pub(super) fn client_with(&self, options: ClientOptions<'_>) -> Result<Client, Failure> {
        let config = ClientConfig::read(&ClientOptions {
            file: options.file.or(self.command_config.as_deref()),
            is_argument: options.file.is_some(),
            servers: if options.is_offline {
                None
            } else {
                self.controllers()?
            },
            ..options
        })?;
        #[cfg(feature = "gssapi")]
        super::configuration::restart_with_keytab(&config.config);
        let mut client = config.load()?;
        let is_shared = self.command_config.is_some() && self.broker_config.is_none();
        if is_shared && self.brokers()?.is_some() {
            let both = "in a new --command-config, and pass the present file, which the brokers \
                        accept, as --broker-config";
            client.respell("in --command-config", both);
        }
        Ok(client)
    }
}

/// How to fetch the log of a cluster.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct FetchArgs {
    #[command(flatten)]
    pub(super) remote: RemoteArgs,
    /// The id of the running cluster, for users who may not request it (ALTER on the cluster).
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    pub(super) cluster_id: Option<String>,
}

impl FetchArgs {
    /// [`RemoteArgs::connection`] with `--cluster-id`.
    pub(super) fn connection(&self) -> Connection {
        let mut connection = self.remote.connection();
        if let Some(id) = self.cluster_id.as_ref().filter(|_| self.remote.is_given()) {
            connection.options.push(format!("--cluster-id={id}"));
        }
        connection
    }

    /// From the flag, or else from the brokers.
    pub(super) fn cluster_id(&self) -> Result<Option<String>, Failure> {
        let of_brokers = self.remote.brokers()?.map(|it| it.cluster_id.clone());
        Ok(self.cluster_id.clone().or(of_brokers))
    }

    /// The cluster, if one is named, or else the files.
    pub(super) fn open(&self, path: Option<&Path>, wants_history: bool) -> Result<Origin, Failure> {
        let cluster = self.fetch(wants_history)?;
        cluster.map_or_else(|| files(path.unwrap_or_else(|| Path::new(""))), Ok)
    }

    /// Copies the snapshot and the log of the leader, if a cluster is named; with `wants_history`,
    /// all the log that the leader has.
    pub(super) fn fetch(&self, wants_history: bool) -> Result<Option<Origin>, Failure> {
        let Some(servers) = self.remote.controllers()? else {
            return Ok(None);
        };
        // Disable local snapshots, so that the copy contains only the leader's.
        let never = format!(
            "metadata.log.max.record.bytes.between.snapshots={}",
            i64::MAX
        );
        let client = self.remote.client(&[never])?;
        let dir = temporary_dir()?;
        let is_first = current_copy().replace(dir.path().to_path_buf()).is_none();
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
        if is_first {
            exit_on_stop(|| drop(current_copy().take().map(std::fs::remove_dir_all)))?;
        }
        let committed = ran?.ok_or("stopped by a signal")?;
        Ok(Some(Origin::Cluster {
            servers: servers.to_owned(),
            dir,
            committed,
        }))
    }
}

/// The directory that a signal must delete. A command may copy a cluster many times.
fn current_copy() -> MutexGuard<'static, Option<PathBuf>> {
    static COPY: Mutex<Option<PathBuf>> = Mutex::new(None);
    COPY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Files or a running cluster.
#[derive(Clone, Debug, Args)]
pub(super) struct SourceArgs {
    /// A log directory of a controller, a broker or an observer, or a backup.
    #[arg(value_name = "SOURCE", required_unless_present = "address")]
    #[arg(conflicts_with = "address", value_parser = path::parser())]
    source: Option<PathBuf>,
    #[command(flatten)]
    pub(super) fetch: FetchArgs,
}

impl SourceArgs {
    pub(super) fn path(&self) -> Option<&Path> {
        self.source.as_deref()
    }

    /// `min.insync.replicas` of the brokers' files: from the flag, or else from the brokers.
    pub(super) fn min_isr(&self, flag: Option<u16>) -> Option<usize> {
        flag.map(usize::from)
            .or_else(|| self.fetch.remote.brokers().ok()??.min_isr)
    }

    /// With `wants_history`, the copy of a cluster also has the log before its newest snapshot.
    pub(super) fn open(&self, wants_history: bool) -> Result<Origin, Failure> {
        if let Some(name) = self.source.as_deref().and_then(Path::to_str)
            && !name.contains(['/', ':'])
            && !Path::new(name).exists()
        {
            let hint = format!("{name} is no file or directory; for a topic, write --topic {name}");
            return Err(hint.into());
        }
        self.fetch.open(self.source.as_deref(), wants_history)
    }

    /// For an answer that people act on: files may be older than the cluster.
    pub(super) fn staleness(&self, past: &Past) -> Option<String> {
        let now = Timestamp(jiff::Timestamp::now().as_millisecond());
        let end = self
            .source
            .as_ref()
            .map(|_| files_end(past.provenance.applied(), now))?;
        Some(format!("{end}; later changes are unknown."))
    }

    /// The newest metadata, with `wants_history` also its timeline. Prints the notes.
    pub(super) fn load(&self, wants_history: bool) -> Result<Past, Failure> {
        load(&self.open(wants_history)?, wants_history)
    }
}

/// See [`SourceArgs::load`].
pub(super) fn load(origin: &Origin, wants_history: bool) -> Result<Past, Failure> {
    let past = match wants_history {
        true => origin.load_with_timeline(&mut phase("Reading"))?,
        false => origin.load_for_diagnosis(&mut phase("Reading"))?,
    };
    past.notes.iter().for_each(|note| report::note(note));
    Ok(past)
}

/// The files at a path that a user typed in place of `--bootstrap-controller`.
pub(super) fn files(path: &Path) -> Result<Origin, Failure> {
    let name = path.to_string_lossy();
    let port = name.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    if matches!(port, Some(Ok(_))) && !path.exists() {
        let hint = format!("for a running cluster, pass --bootstrap-controller {name}");
        return Err(format!("{name} is no file or directory; {hint}").into());
    }
    Ok(Origin::Files(path.to_path_buf()))
}
