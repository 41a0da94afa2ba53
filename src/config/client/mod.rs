//! The config of a process that connects to a cluster without being one of its nodes: a command,
//! an observer, or a controller as a client of the brokers.
//!
//! The file is a client's properties file or a node's `server.properties`. Each property keeps the
//! name under which the user wrote it, so a finding has that name and its origin.

mod connection;
mod names;
mod properties;

use std::path::{Path, PathBuf};
use std::time::Duration;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::keys::{HTTP_LISTENER, listener_prefix};

pub use self::connection::BootstrapAddresses;
pub use self::names::{ClientNames, ConfigPlace, ConfigSource, NamedBy};
pub use self::properties::API_TIMEOUT;
use self::properties::{
    BOOTSTRAP_CONTROLLERS, BOOTSTRAP_SERVERS, CONNECTION_CONFIGS, QUORUM_SERVERS, REQUEST_TIMEOUT,
    entries, text,
};
use super::finding::{Finding, InvalidConfig, Severity};
use super::model::{Config, HostPort, SecurityProtocol};
use super::names::{AUTHORIZER, CONTROLLER_NAMES, ROLES};
use super::origin::{Override, PropertyOrigin, PropertyOrigins};
use super::pairs::{Entry, Pairs};
use super::provided::Provided;
use super::review::{ConfigChecker, ParsedConfigs};
pub use super::scope::PeerKind;
use super::scope::{CONTROLLER_MECHANISM, Scope};
use super::slips::DIRECTORY_KEYS;
use super::source::Source;
use super::values::Values;
use super::{assembly, authorizer, jaas, jvm, kafka_3};

/// The sources of a client's config.
#[derive(Default)]
pub struct ClientOptions<'a> {
    /// The file of a client, a broker or a controller.
    pub file: Option<&'a Path>,
    /// How the user has named `file`; by default, as an argument of the command.
    pub place: Option<ConfigPlace>,
    /// The arguments of `--override`.
    pub overrides: &'a [String],
    pub servers: Option<BootstrapAddresses<'a>>,
    /// Whether the client connects to no controller, so that it needs no address and no
    /// credentials.
    pub is_offline: bool,
    /// Whether the client may wait for a broker that names the controllers.
    pub may_wait: bool,
    /// The value of `--http`.
    pub http: Option<&'a str>,
    /// The default of the HTTP listener; without one, HTTP is off.
    pub default_http: Option<&'a str>,
}

/// Why a client cannot use its config.
#[derive(Debug, thiserror::Error)]
pub enum ClientConfigError {
    #[error("{0}")]
    Invalid(InvalidConfig),
    #[error("no controller is known: pass --bootstrap-controller, or set {QUORUM_SERVERS}")]
    NoController,
    #[error(
        "no controller is known ({BOOTSTRAP_SERVERS} lists brokers): pass --bootstrap-controller, \
         or set {BOOTSTRAP_CONTROLLERS}"
    )]
    OnlyBrokers,
    #[error("no broker is known: pass --bootstrap-server with an address")]
    NoBroker,
    #[error("--override {key} has no effect on an observer: remove it")]
    UselessOverride { key: String },
    #[error("is a node's server.properties, not a client config")]
    FileOfNode,
}

impl From<ClientConfigError> for Failure {
    fn from(error: ClientConfigError) -> Self {
        FailureKind::Invalid.with(error.to_string())
    }
}

/// The config of a client, before its keystores and its JAAS entry are read.
#[derive(Debug)]
pub struct ClientConfig {
    pub servers: Vec<HostPort>,
    pub protocol: SecurityProtocol,
    /// The properties of TLS and SASL.
    pub security: Scope,
    pub names: ClientNames,
    pub request_timeout: Option<Duration>,
    pub api_timeout: Option<Duration>,
    /// The properties of a client's file that have no effect.
    pub ignored: Vec<String>,
    /// The log directories of the node whose file was read.
    pub foreign_dirs: Vec<PathBuf>,
    /// What a replica of the log needs: fetches, segments, snapshots and HTTP. It has no id, no
    /// listener and no directory.
    pub replica: Config,
    /// The errors about invalid properties. The other fields have defaults in place of those
    /// values.
    refusals: Vec<Finding>,
    origins: PropertyOrigins,
}

/// Reads the properties, and lets the providers replace their variables.
fn read_source(file: Option<&Path>, overrides: &[Override]) -> Result<Source, ClientConfigError> {
    let refuse = |findings| ClientConfigError::Invalid(InvalidConfig(findings));
    let mut source = Source::read(file, overrides).map_err(|finding| refuse(vec![finding]))?;

    // A backslash at the end of a line appends the next line to its value. If that next line has a
    // password, the value could leak it. A controller may only warn if it ignores that config, but
    // a client uses other configs, so here it is always an error.
    let mut findings = std::mem::take(&mut source.joined_secrets);
    for finding in &mut findings {
        finding.severity = Severity::Unsupported;
    }
    source.resolve(findings).map_err(refuse)
}

/// Selects the HTTP listener: `--http` wins over the file, and the file over the default.
fn choose_http_listener(source: &mut Source, options: &ClientOptions<'_>, is_of_other_node: bool) {
    let of_file = source.pairs.remove(HTTP_LISTENER);
    let Some(default) = options.default_http else {
        return;
    };

    let entry = match (options.http, of_file) {
        (Some(address), _) => {
            let origin = PropertyOrigin::Flag("--http");
            source.origins.set(HTTP_LISTENER, Some(origin));
            Entry::of(address)
        }
        (None, Some(entry)) if !is_of_other_node => entry,
        _ => {
            source.origins.set(HTTP_LISTENER, None);
            Entry::of(default)
        }
    };
    source.pairs.insert(HTTP_LISTENER.to_owned(), entry);
}

impl ClientConfig {
    /// Reads the config of a command or an observer. [`Self::check`] reports invalid values, so
    /// that one run finds them together with the errors of the keystores.
    ///
    /// # Errors
    /// The file is unreadable, no address is known, or an override has no effect.
    pub fn read(options: &ClientOptions<'_>) -> Result<Self, ClientConfigError> {
        let overrides = Override::of_arguments(options.overrides);
        let mut source = read_source(options.file, &overrides)?;

        // With the config of a restore drill, connect to the drill's node, and not to the real
        // voters that the config lists.
        super::drill::isolate(&mut source.pairs, &source.origins);
        if options.is_offline {
            let pairs = &mut source.pairs;
            pairs.retain(|key, _| !CONNECTION_CONFIGS.contains(&key.as_str()));
        }

        let peers = options.servers.as_ref().map(|given| given.peers);
        let peers = peers.unwrap_or(PeerKind::Controllers);
        let servers = match connection::bootstrap_servers(&source.pairs, options.servers.as_ref()) {
            Some(servers) => servers,
            None if options.is_offline => Ok(placeholder_servers()),
            None if peers == PeerKind::Brokers => return Err(ClientConfigError::NoBroker),
            None if source.pairs.contains_key(BOOTSTRAP_SERVERS) => {
                return Err(ClientConfigError::OnlyBrokers);
            }
            None => return Err(ClientConfigError::NoController),
        };

        let listener = connection::first_controller_listener(&source.pairs);
        let listener = listener.unwrap_or_else(|| "CONTROLLER".to_owned());
        let is_of_node = source.pairs.contains_key(ROLES);
        let prefix = listener_prefix(&listener);
        let mut keys = overrides.iter().map(|property| property.key.trim());
        if let Some(key) = keys.find(|key| !properties::may_override(key, &prefix, is_of_node)) {
            let key = source.redaction.shown_name(key);
            return Err(ClientConfigError::UselessOverride { key });
        }

        // Ignore the HTTP listener in a controller's config: the controller itself uses that port.
        let is_overridden = overrides.iter().any(|one| one.key == HTTP_LISTENER);
        choose_http_listener(&mut source, options, is_of_node && !is_overridden);

        let as_argument = options.file.map(|file| ConfigPlace::Argument(file.into()));
        let place = options.place.clone().or(as_argument).unwrap_or_default();
        Ok(Self::build(source, servers, listener, peers, place))
    }

    /// Reads the file with a controller's credentials for brokers. It needs no addresses: they come
    /// from the brokers' registrations.
    ///
    /// # Errors
    /// The file is unreadable, or is that of a node.
    pub fn for_brokers(file: &Path) -> Result<Self, ClientConfigError> {
        let mut source = read_source(Some(file), &[])?;

        // A node's `server.properties` would select the credentials that are meant for controllers.
        let of_nodes = [ROLES, CONTROLLER_NAMES, CONTROLLER_MECHANISM];
        if of_nodes.iter().any(|key| source.pairs.contains_key(*key)) {
            return Err(ClientConfigError::FileOfNode);
        }

        source.pairs.remove(HTTP_LISTENER);
        Ok(Self::build(
            source,
            Ok(placeholder_servers()),
            "BROKER_CLIENT".to_owned(),
            PeerKind::Brokers,
            ConfigPlace::BrokerClientConfig,
        ))
    }

    /// The security protocol of a file, and whether it is a node's. `None` if the file is invalid.
    #[must_use]
    pub fn protocol_in(file: &Path) -> Option<(SecurityProtocol, bool)> {
        let pairs = read_source(Some(file), &[]).ok()?.pairs;
        let protocol = connection::protocol(&pairs).ok()?;
        Some((protocol, pairs.contains_key(ROLES)))
    }

    /// Builds the config. `listener` selects the properties with a prefix, and log lines about
    /// certificates show it.
    fn build(
        source: Source,
        servers: Result<Vec<HostPort>, Finding>,
        listener: String,
        peers: PeerKind,
        place: ConfigPlace,
    ) -> Self {
        let pairs = source.pairs;
        let is_of_node = pairs.contains_key(ROLES);
        let prefix = listener_prefix(&listener);
        let mut refusals = Vec::new();

        let protocol = ok_or_record(connection::protocol(&pairs), &mut refusals);
        let servers = ok_or_record(servers, &mut refusals).unwrap_or_default();

        let mut request_timeout = None;
        let mut api_timeout = None;
        let mut ignored = Vec::new();
        if !is_of_node {
            let mut timeout =
                |key| ok_or_record(connection::timeout(&pairs, key), &mut refusals).flatten();
            api_timeout = timeout(API_TIMEOUT);
            // No single request may take longer than the whole call.
            request_timeout =
                timeout(REQUEST_TIMEOUT).map(|limit| limit.min(api_timeout.unwrap_or(limit)));
            ignored = properties::ignored_properties(&pairs, &prefix, &source.redaction);
        }

        let mut replica = read_shared_configs(&pairs, &listener, &mut refusals);
        replica.redaction = source.redaction;
        replica.quorum.bootstrap_servers.clone_from(&servers);
        if let Some(timeout) = request_timeout {
            replica.quorum.request_timeout_ms = timeout.as_millis().try_into().unwrap_or(u32::MAX);
        }
        if let Some(file) = &mut replica.jaas_file {
            file.is_for_client = !is_of_node;
        }

        let names = ClientNames {
            place,
            jaas_section: None,
            listener: connection::first_controller_listener(&pairs),
            has_controller_mechanism: pairs.contains_key(CONTROLLER_MECHANISM),
        };
        let mut security = replica.scope(&listener);
        security.peers = peers;
        security.has_client_names = !names.has_controller_mechanism;
        let dirs = DIRECTORY_KEYS.map(|key| entries(text(&pairs, key)));
        Self {
            servers,
            protocol: protocol.unwrap_or(SecurityProtocol::Plaintext),
            security,
            names,
            request_timeout,
            api_timeout,
            ignored,
            foreign_dirs: dirs.into_iter().flatten().map(PathBuf::from).collect(),
            replica,
            refusals,
            origins: source.origins,
        }
    }

    /// Merges the errors about invalid properties with `of_files`, the findings about keystores and
    /// other files, and adds where each property is set. Returns the warnings.
    ///
    /// # Errors
    /// All findings, if at least one of them refuses.
    pub fn check(&self, of_files: Vec<Finding>) -> Result<Vec<Finding>, ClientConfigError> {
        let mut findings = self.refusals.clone();
        super::finding::add_further(&mut findings, of_files);
        super::unresolved::drop_consequences(&mut findings, &self.replica);
        self.replica.provided.hide(&mut findings);
        self.origins.locate(&mut findings);
        self.replica.redaction.apply(&mut findings);

        if findings.iter().any(Finding::refuses) {
            return Err(ClientConfigError::Invalid(InvalidConfig(findings)));
        }
        Ok(findings)
    }
}

/// Checks the configs that a client has in common with a controller, and adds the refusals.
/// Warnings are left out, because they concern listeners and directories.
fn read_shared_configs(all: &Pairs, listener: &str, refusals: &mut Vec<Finding>) -> Config {
    let prefix = listener_prefix(listener);
    let mut pairs = all.clone();
    pairs.retain(|key, _| properties::is_shared(key, &prefix));
    // With any authorizer, HTTP allows only what ACLs and super.users allow.
    if entries(text(&pairs, AUTHORIZER)).next().is_some() {
        let standard = Entry::of(authorizer::STANDARD_AUTHORIZER);
        pairs.insert(AUTHORIZER.to_owned(), standard);
    }

    let mut findings = kafka_3::drop_empty_values(&mut pairs);
    let values = Values::read(pairs, &mut findings);
    values.check_names(&mut findings);
    let names = [listener.to_owned()];
    ConfigChecker::run_for_client(&values, &names, &mut findings);
    refusals.extend(findings.into_iter().filter(Finding::refuses));

    Config {
        controller_listener_names: names.to_vec(),
        provided: Provided::of(all),
        jaas_file: jaas::File::read(jvm::options()),
        ..assembly::build_config(&values, ParsedConfigs::default())
    }
}

fn ok_or_record<T>(result: Result<T, Finding>, refusals: &mut Vec<Finding>) -> Option<T> {
    result.map_err(|finding| refusals.push(finding)).ok()
}

/// A placeholder address. An observer's directory records an address even if the process connects
/// to no controller.
fn placeholder_servers() -> Vec<HostPort> {
    let host = "localhost".to_owned();
    vec![HostPort { host, port: 9093 }]
}
