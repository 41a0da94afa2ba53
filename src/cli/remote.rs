//! The connections of a command to a running cluster, and the copy of its log.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use kraftd_common::reason::Reason;
use kraftd_common::{Failure, FailureKind};
use kraftd_diagnosis::ClusterFacts;
use kraftd_diagnosis::checks::quorum::doubt_voters;
use kraftd_diagnosis::facts::voter::{Answer, Target};
use kraftd_diagnosis::remedies::Connection;
pub(super) use kraftd_shell::storage::backup::archive::temporary_dir;

use super::addresses::{FetchArgs, RemoteArgs};
use super::past::Past;
use super::progress::phase;
use super::{network, report};
use crate::observer::clients::brokers::{self, Brokers};
use crate::observer::clients::quorum::survey;
use crate::observer::metadata::origin::Origin;
use crate::runtime::observer::Observer;
use crate::runtime::{Client, ClientConfig, ClientOptions, exit_on_stop};

/// The cluster that a command names. It asks the brokers only once where the controllers are.
pub(super) struct Remote {
    args: RemoteArgs,
    cluster_id: Option<String>,
    brokers: OnceLock<Result<Brokers, Failure>>,
}

impl Remote {
    pub(super) fn new(fetch: &FetchArgs) -> Self {
        Self {
            args: fetch.remote.clone(),
            cluster_id: fetch.cluster_id.clone(),
            brokers: OnceLock::new(),
        }
    }

    pub(super) const fn names_brokers(&self) -> bool {
        self.args.bootstrap_server.is_some()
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
            [&self.args.command_config, &self.args.broker_config]
                .map(|it| ClientConfig::login(it.as_ref()?));
        let options = [
            (
                "--bootstrap-controller",
                self.args.bootstrap_controller.as_ref(),
            ),
            ("--bootstrap-server", self.args.bootstrap_server.as_ref()),
            (
                "--command-config",
                controller_login.as_ref().map(|it| &it.file),
            ),
            ("--broker-config", broker_login.as_ref().map(|it| &it.file)),
        ];
        let given = options
            .into_iter()
            .filter_map(|(name, it)| Some([name.into(), it?.clone()]));
        let id = self.cluster_id.iter().filter(|_| self.args.is_given());
        let id = id.map(|id| format!("--cluster-id={id}"));
        Connection {
            options: given.flatten().chain(id).collect(),
            brokers: self
                .args
                .bootstrap_server
                .clone()
                .filter(|_| self.broker_failure().is_none()),
            broker_login: broker_login.or_else(|| controller_login.clone()),
            controller_login,
        }
    }

    /// The login for brokers. Its servers are brokers only with `--bootstrap-server`.
    pub(super) fn broker_client(&self) -> Result<Client, String> {
        let servers = self.args.bootstrap_server.as_deref();
        let config = ClientConfig::read(&ClientOptions {
            file: self
                .args
                .broker_config
                .as_deref()
                .or(self.args.command_config.as_deref()),
            servers: servers.or(self.args.bootstrap_controller.as_deref()),
            ..ClientOptions::default()
        });
        config
            .map_err(|it| it.replace("-controller", "-server"))?
            .load()
    }

    /// What `--bootstrap-server` tells. The first call prints the notes. A command that knows the
    /// controllers goes on without brokers; see [`Self::broker_failure`].
    pub(super) fn brokers(&self) -> Result<Option<&Brokers>, Failure> {
        if self.args.bootstrap_server.is_none() {
            return Ok(None);
        }
        let is_tolerable = |it: &Failure| {
            it.kind != FailureKind::Invalid && self.args.bootstrap_controller.is_some()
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
            Err(it) if it.kind != FailureKind::Invalid => Err(format!(
                "{it}. Name several brokers. If no broker runs, use --bootstrap-controller"
            )
            .into()),
            Err(it) => Err(it.text.clone().into()),
            Ok(it) => Ok(Some(it)),
        }
    }

    fn query_brokers(&self) -> Result<Brokers, Failure> {
        let mut client = self.broker_client()?;
        if self.args.broker_config.is_some() || self.args.bootstrap_controller.is_some() {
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

    /// Whether a broker may answer later, and nothing works until then.
    pub(super) fn awaits_broker(&self) -> bool {
        let is_silent = |why: &Failure| why.kind == FailureKind::Unreachable;
        self.brokers().is_err() && self.broker_failure().is_some_and(is_silent)
    }

    /// Lets [`Self::brokers`] try again. Returns false if it has not failed.
    pub(super) fn forget_broker_failure(&mut self) -> bool {
        self.broker_failure().is_some() && self.brokers.take().is_some()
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
        client.warnings.iter().for_each(|it| report::note(it));
        Ok(client)
    }

    /// Adds these arguments to `options`, whose file replaces `--command-config`.
    pub(super) fn client_with(&self, options: ClientOptions<'_>) -> Result<Client, Failure> {
        let config = ClientConfig::read(&ClientOptions {
            file: options.file.or(self.args.command_config.as_deref()),
            is_argument: options.file.is_some(),
            servers: match options.is_offline {
                true => None,
                // The observer replaces these addresses before it connects.
                false if options.may_wait && self.awaits_broker() => {
                    self.args.bootstrap_server.as_deref()
                }
                false => self.controllers()?,
            },
            ..options
        })?;
        #[cfg(feature = "gssapi")]
        super::configuration::restart_with_keytab(&config.config);
        let mut client = config.load()?;
        let is_shared = self.args.command_config.is_some() && self.args.broker_config.is_none();
        if is_shared && matches!(self.brokers(), Ok(Some(_))) {
            let both = "in a new --command-config, and pass the present file, which the brokers \
                        accept, as --broker-config";
            client.respell("in --command-config", both);
        }
        Ok(client)
    }

    /// From the flag, or else from the brokers.
    pub(super) fn cluster_id(&self) -> Result<Option<String>, Failure> {
        let of_brokers = self.brokers()?.map(|it| it.cluster_id.clone());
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
        let Some(servers) = self.controllers()? else {
            return Ok(None);
        };
        // Disable local snapshots, so that the copy contains only the leader's.
        let never = format!(
            "metadata.log.max.record.bytes.between.snapshots={}",
            i64::MAX
        );
        let client = self.client(&[never])?;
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

    /// [`Self::open`] for the argument SOURCE, which a user may take for a topic.
    pub(super) fn open_source(
        &self,
        path: Option<&Path>,
        wants_history: bool,
    ) -> Result<Origin, Failure> {
        if let Some(name) = path.and_then(Path::to_str)
            && !name.contains(['/', ':'])
            && !Path::new(name).exists()
        {
            let hint = format!("{name} is no file or directory; for a topic, write --topic {name}");
            return Err(hint.into());
        }
        self.open(path, wants_history)
    }

    /// Queries all controllers once; empty if no cluster is named.
    pub(super) fn controller_facts(&self) -> Result<ClusterFacts, Failure> {
        if !self.args.is_given() {
            return Ok(ClusterFacts::default());
        }
        let client = self.client_with(ClientOptions::default())?;
        let answers = network::with_client(client, None, async |own| survey(own, &[]).await)?;
        Ok(self.facts_of(answers))
    }

    /// Also has the settings that the brokers have told this command.
    pub(super) fn facts_of(&self, answers: Vec<Answer>) -> ClusterFacts {
        let mut facts = ClusterFacts::new(answers, None);
        doubt_voters(&mut facts);
        if let Ok(Some(brokers)) = self.brokers() {
            facts.merge(brokers.facts());
        }
        facts
    }
}

/// The answers of the bootstrap servers, of `known`, and of all controllers that they name.
pub(super) async fn survey(client: &Client, known: &[Target]) -> Vec<Answer> {
    let mut answers = survey::survey(&client.settings, &client.servers, known).await;
    for answer in &mut answers {
        if let Err(Reason::Failed(call)) = &mut answer.view {
            call.error = client.reword(&call.error);
        }
    }
    answers
}

/// The directory that a signal must delete. A command may copy a cluster many times.
fn current_copy() -> MutexGuard<'static, Option<PathBuf>> {
    static COPY: Mutex<Option<PathBuf>> = Mutex::new(None);
    COPY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The newest metadata, with `wants_history` also its timeline. Prints the notes.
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
