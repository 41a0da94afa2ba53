//! A process that connects to a cluster without being one of its nodes: loads the keystores and
//! the credentials that its [`ClientConfig`] names.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Once, PoisonError};
use std::time::Duration;

use kraftd_common::{Failure, FailureKind};
use kraftd_config::client::{
    API_TIMEOUT, BootstrapAddresses, ClientConfig, ClientConfigError, PeerKind,
};
use kraftd_config::{Config, Finding, HostPort, InvalidConfig, Scope, jaas, keys};
use kraftd_core::types::Timestamp;
use kraftd_network::client::Outgoing;
use kraftd_network::client::PeerSettings;
use kraftd_security::auth::SaslCredentials;
use kraftd_security::auth::oauth::Origin;
use kraftd_security::transport::{Tls, oauth, wall_clock};

use super::peers;
use super::security::{self, SecurityContext};

/// The default of [`API_TIMEOUT`] in Kafka's tools.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(60);

/// Everything that connections to a quorum need.
#[derive(Debug)]
pub struct Client {
    started: Once,
    pub servers: Vec<HostPort>,
    pub settings: PeerSettings,
    pub warnings: Vec<ClientWarning>,
    /// Whether the client config has set the request timeout of [`Self::settings`].
    pub has_timeout: bool,
    /// How long to wait for a token or a leader, if the client config sets that.
    pub(super) api_timeout: Option<Duration>,
    /// The config of an observer's replica of the log.
    pub(super) config: Config,
    pub(super) secured: SecurityContext,
    /// The TLS and SASL configs from which [`Self::secured`] was loaded.
    pub(super) security_configs: Arc<Scope>,
    /// The client config, if a running node reloads it.
    pub(super) reloaded_file: Option<String>,
    /// The log directories of the node whose `server.properties` serves as the client config.
    pub(super) foreign_dirs: Vec<PathBuf>,
}

/// Something in a client config that does not prevent connections.
#[derive(Debug, thiserror::Error)]
pub enum ClientWarning {
    #[error("{0}")]
    Finding(Finding),
    #[error("These client configs have no effect here: {}", .keys.join(", "))]
    Ignored { keys: Vec<String> },
}

impl Client {
    /// Reads the keystores and the JAAS entry.
    ///
    /// # Errors
    /// The findings about the keystores, the JAAS entry and the properties.
    pub fn load(config: ClientConfig) -> Result<Self, ClientConfigError> {
        let (secured, mut findings) = match security::secure(&config.replica) {
            Ok((secured, warnings)) => (Some(secured), warnings),
            Err(findings) => (None, findings),
        };
        let outgoing = load_outgoing(&config, &mut findings);
        let findings = config.check(findings)?;
        let Some(mut secured) = secured else {
            return Err(ClientConfigError::Invalid(InvalidConfig(findings)));
        };
        secured.security.outgoing = outgoing;

        let mut warnings = Vec::from_iter(findings.into_iter().map(ClientWarning::Finding));
        if !config.ignored.is_empty() {
            let keys = config.ignored;
            warnings.push(ClientWarning::Ignored { keys });
        }

        Ok(Self {
            started: Once::new(),
            settings: PeerSettings {
                entrances: config.servers.clone(),
                ..peers::settings(&config.replica, &HashMap::new(), secured.security.clone())
            },
            servers: config.servers,
            warnings,
            has_timeout: config.request_timeout.is_some(),
            api_timeout: config.api_timeout,
            config: config.replica,
            secured,
            security_configs: Arc::new(config.security),
            reloaded_file: None,
            foreign_dirs: config.foreign_dirs,
        })
    }

    /// Waits for an OAUTHBEARER token, if the credentials need one and have none that is current.
    /// From then on, it keeps certificates and tokens current.
    ///
    /// # Errors
    /// The reason why no token could be obtained.
    pub async fn start(&self) -> Result<(), Failure> {
        self.await_token().await?;
        self.started
            .call_once(|| self.secured.keep_current(&self.config).detach_all());
        Ok(())
    }

    /// Waits for an OAUTHBEARER token, if the credentials need one and have none that is current.
    pub(super) async fn await_token(&self) -> Result<(), Failure> {
        let tokens = self.secured.security.tokens();
        let is_past = |time: Option<Timestamp>| time.is_none_or(|time| time <= wall_clock());
        if let Some(tokens) = tokens.filter(|tokens| is_past(tokens.refresh_at())) {
            let limit = self.api_timeout.unwrap_or(TOKEN_TIMEOUT);
            let renewed = tokio::time::timeout(limit, oauth::renew(&tokens)).await;
            let renewed = renewed.unwrap_or_else(|_| {
                let ms = limit.as_millis();
                anyhow::bail!(
                    "sasl.oauthbearer.token.endpoint.url returned no token within {ms} ms \
                     ({API_TIMEOUT})"
                )
            });

            // If the renewal fails, a token from an earlier call is still usable until it expires.
            if let Err(error) = renewed
                && is_past(tokens.expires_at())
            {
                let outgoing = self.settings.outgoing.current();
                let place = outgoing.names.reject();
                let message =
                    format!("Cannot get an OAUTHBEARER token: {error:#}; see sasl.* in {place}");
                return Err(FailureKind::Invalid.with(message));
            }
        }
        Ok(())
    }

    /// Whether this client authenticates, with SASL or with a certificate.
    pub(super) fn has_credentials(&self) -> bool {
        let outgoing = &self.secured.security.outgoing;
        let own_certificate = outgoing.tls.as_ref().and_then(Tls::expiry);
        outgoing.login.is_some() || own_certificate.is_some()
    }

    /// Replaces the controllers by `servers`, which has the notation of `--bootstrap-controller`.
    pub(super) fn connect_to(&mut self, servers: &str) -> Result<(), Failure> {
        let addresses = BootstrapAddresses {
            text: servers,
            peers: PeerKind::Controllers,
            origin: None,
        };
        let servers = addresses.parse();
        self.servers = servers.map_err(|finding| FailureKind::Invalid.with(finding.to_string()))?;

        self.settings.entrances.clone_from(&self.servers);
        let quorum = &mut self.config.quorum;
        quorum.bootstrap_servers.clone_from(&self.servers);
        Ok(())
    }
}

/// Loads TLS and SASL independently, so that one run reports the errors of both.
fn load_outgoing(config: &ClientConfig, findings: &mut Vec<Finding>) -> Outgoing {
    let mut outgoing = Outgoing {
        names: config.names.clone(),
        ..Outgoing::default()
    };
    if config.protocol.has_tls() {
        match Tls::client(&config.security) {
            Ok(tls) => outgoing.tls = Some(tls),
            Err(error) => findings.extend(error.findings),
        }
    }
    if config.protocol.has_sasl() {
        match security::client_login(&config.security) {
            Ok(login) => {
                let scope = config.security.for_mechanism(login.mechanism());
                if scope.own(jaas::KEY).is_none() {
                    let section = scope.jaas_section();
                    outgoing.names.jaas_section = section.map(|section| section.name.clone());
                }
                outgoing.login = Some(shared_oauth_login(&config.security, login));
            }
            Err(refusals) => findings.extend(refusals),
        }
    }
    outgoing
}

/// If `login` gets its tokens from an identity provider, returns the first `SaslCredentials` of
/// this process with the same SASL configs; else `login` itself. A command loads a new client for
/// each step, and providers limit how many tokens they issue.
fn shared_oauth_login(scope: &Scope, login: Arc<SaslCredentials>) -> Arc<SaslCredentials> {
    type SaslConfigs = Vec<Option<String>>;
    static LOGINS: Mutex<BTreeMap<SaslConfigs, Arc<SaslCredentials>>> = Mutex::new(BTreeMap::new());

    let origin = login.oauth().map(|tokens| &tokens.origin);
    if !matches!(origin, Some(Origin::Provider(_))) {
        return login;
    }

    let scope = scope.for_mechanism(login.mechanism());
    let sasl_keys = keys::all().filter(|key| key.name.starts_with("sasl."));
    let configs = sasl_keys.map(|key| scope.text(key.name)).collect();
    let mut logins = LOGINS.lock().unwrap_or_else(PoisonError::into_inner);
    Arc::clone(logins.entry(configs).or_insert(login))
}
