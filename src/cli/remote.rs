//! The options of commands that connect to a running cluster.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use clap::{ArgGroup, Args};

use super::past::{Past, files_end};
use super::progress::phase;
use super::{network, path, report};
use crate::advice::remedy::Connection;
use crate::observe::origin::Origin;
use crate::runtime::observer::Observer;
use crate::runtime::{Client, ClientConfig, ClientOptions, exit_on_stop};
pub(super) use crate::storage::backup::archive::temporary_dir;
use crate::tools::brokers::{self, Brokers};
use crate::types::{Failure, Timestamp};

/// How to reach a cluster.
#[derive(Clone, Debug, Default, Args)]
#[command(group(ArgGroup::new("address").multiple(true)))]
pub(super) struct RemoteArgs {
    /// Controllers of a running cluster, separated by commas.
    #[arg(long, value_name = "HOST:PORT", group = "address")]
    bootstrap_controller: Option<String>,
    /// Brokers, which tell min.insync.replicas of their files and where the controllers are.
    #[arg(long, value_name = "HOST:PORT", group = "address")]
    bootstrap_server: Option<String>,
    /// A client's properties file with security.protocol, ssl.*, sasl.* and timeouts.
    #[arg(long, value_name = "FILE", requires = "address")]
    #[arg(value_parser = path::parser())]
    command_config: Option<PathBuf>,
    /// The same for --bootstrap-server, if the brokers need other settings than the controllers.
    #[arg(long, value_name = "FILE", requires = "bootstrap_server")]
    #[arg(value_parser = path::parser())]
    broker_config: Option<PathBuf>,
    #[arg(skip)]
    brokers: OnceLock<Result<Brokers, String>>,
}

impl RemoteArgs {
    pub(super) const fn is_given(&self) -> bool {
        self.bootstrap_controller.is_some() || self.bootstrap_server.is_some()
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
            brokers: self.bootstrap_server.clone(),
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

    /// What `--bootstrap-server` tells. The first call prints the notes.
    pub(super) fn brokers(&self) -> Result<Option<&Brokers>, String> {
        if self.bootstrap_server.is_none() {
            return Ok(None);
        }
        let query = || {
            let work = async |it: &Client| brokers::query(&it.settings, &it.servers).await;
            let found = network::with_client(self.broker_client()?, None, work).flatten();
            found.map_err(|it| it.to_string())
        };
        let query = || query().inspect(|it| it.notes.iter().for_each(|it| report::note(it)));
        self.brokers
            .get_or_init(query)
            .as_ref()
            .map(Some)
            .map_err(String::clone)
    }

    fn controllers(&self) -> Result<Option<&str>, String> {
        match (&self.bootstrap_controller, self.brokers()?) {
            (None, Some(brokers)) if brokers.controllers.is_empty() => Err(
                "the brokers do not tell where the controllers are: add --bootstrap-controller, or \
                 use a user with DESCRIBE_CONFIGS on the cluster".to_owned(),
            ),
            (None, Some(brokers)) => Ok(Some(&brokers.controllers)),
            (given, _) => Ok(given.as_deref()),
        }
    }

    /// The client of a command that ends by itself. Prints the warnings.
    pub(super) fn client(&self, overrides: &[String]) -> Result<Client, String> {
        let client = self.client_with(ClientOptions {
            overrides,
            ..ClientOptions::default()
        })?;
        client.warnings.iter().for_each(|it| report::note(it));
        Ok(client)
    }

    /// Adds these arguments to `options`, whose file replaces `--command-config`.
    pub(super) fn client_with(&self, options: ClientOptions<'_>) -> Result<Client, String> {
        let config = ClientConfig::read(&ClientOptions {
            file: options.file.or(self.command_config.as_deref()),
            is_argument: options.file.is_some(),
            servers: self.controllers()?,
            ..options
        })?;
        #[cfg(feature = "gssapi")]
        super::configuration::restart_with_keytab(&config.config);
        config.load()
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
    pub(super) fn cluster_id(&self) -> Result<Option<String>, String> {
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
#[derive(Debug, Args)]
pub(super) struct SourceArgs {
    /// A log directory of a controller, a broker or an observer, or a backup.
    #[arg(value_name = "SOURCE", required_unless_present = "address")]
    #[arg(conflicts_with = "address", value_parser = path::parser())]
    source: Option<PathBuf>,
    #[command(flatten)]
    pub(super) fetch: FetchArgs,
}

impl SourceArgs {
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
        let end = self.source.as_ref().map(|_| files_end(past, now))?;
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
        false => origin.load(None, &mut phase("Reading"))?,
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
