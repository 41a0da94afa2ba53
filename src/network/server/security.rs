//! TLS and SASL settings of the listeners and of this node's own connections. Loading them finds
//! every problem before the node starts.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::login::SaslListener;
use crate::client::Outgoing;
use kraftd_config::{Config, Endpoint, Finding};
use kraftd_security::auth::oauth::{MECHANISM as OAUTHBEARER, TokenSource, Validator};
use kraftd_security::auth::{Credentials, Mechanisms, SaslCredentials};
use kraftd_security::transport::{SelfTest, Tls, oauth};

/// The security settings of all connections.
#[derive(Clone, Default)]
pub struct Security {
    listeners: BTreeMap<String, ListenerSecurity>,
    /// The TLS and SASL config of connections to other controllers.
    pub outgoing: Outgoing,
    /// The listener from which [`Self::outgoing`] is taken.
    pub(crate) outgoing_listener: String,
}

/// TLS and SASL of one listener.
#[derive(Clone, Default)]
pub(crate) struct ListenerSecurity {
    pub(crate) tls: Option<Tls>,
    pub(crate) sasl: Option<Arc<SaslListener>>,
    /// Whether the listener accepts connections only once the ACLs are current.
    pub(crate) opens_late: bool,
}

impl ListenerSecurity {
    /// Whether each client needs SASL credentials or a certificate.
    pub(crate) fn requires_credentials(&self) -> bool {
        self.sasl.is_some() || self.tls.as_ref().is_some_and(Tls::requires_certificate)
    }
}

impl std::fmt::Debug for Security {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Security").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for ListenerSecurity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ListenerSecurity").finish_non_exhaustive()
    }
}

/// Reads the key stores and JAAS entries that `config` names. Also returns warnings.
///
/// # Errors
/// All findings, if at least one prevents the start.
pub fn load(
    config: &Config,
    credentials: &Arc<dyn Credentials>,
) -> Result<(Security, Vec<Finding>), Vec<Finding>> {
    let mut findings = Vec::new();
    let mut security = Security::default();
    for listener in config.controller_listeners() {
        let endpoint = &listener.endpoint;
        let loaded = ListenerSecurity::load(config, endpoint, credentials, &mut findings);
        security.listeners.insert(endpoint.name.clone(), loaded);
    }

    // Controllers connect to the first controller listener of each other, with its settings.
    let first = config.controller_listener_names.first();
    let first = first.and_then(|name| {
        let mut listeners = config.listeners.iter();
        listeners.find(|listener| listener.endpoint.name == *name)
    });
    if let Some(first) = first {
        let name = &first.endpoint.name;
        let own = security.listeners.get(name);
        security.outgoing_listener.clone_from(name);
        security.outgoing.tls = own.and_then(|own| own.tls.clone());
        if first.endpoint.protocol.has_sasl() {
            let scope = config.scope(name);
            let login = take(SaslCredentials::new(&scope), &mut findings).map(Arc::new);
            if let Some(tokens) = login.as_ref().and_then(|login| login.oauth()) {
                let scope = scope.for_mechanism(OAUTHBEARER);
                findings.extend(oauth::load_token(&scope, tokens));
            }
            security.outgoing.login = login;
        }
    }

    // One JAAS entry serves incoming and outgoing connections, so its findings appear twice.
    let mut distinct: Vec<Finding> = Vec::new();
    for finding in findings {
        if !distinct.contains(&finding) {
            distinct.push(finding);
        }
    }
    if distinct.iter().any(Finding::refuses) {
        return Err(distinct);
    }
    Ok((security, distinct))
}

/// Collects the findings of a part and returns the part, if it was loaded.
fn take<T>(
    loaded: Result<(T, Vec<Finding>), Vec<Finding>>,
    findings: &mut Vec<Finding>,
) -> Option<T> {
    match loaded {
        Ok((part, warnings)) => {
            findings.extend(warnings);
            Some(part)
        }
        Err(refusals) => {
            findings.extend(refusals);
            None
        }
    }
}

/// The certificate self-test of a listener. Only the first controller listener has one, because
/// only it is a client too. The others may have a truststore just for their clients.
fn self_test(config: &Config, endpoint: &Endpoint) -> Option<SelfTest> {
    let advertised = config.advertised_listeners.first();
    let advertised = advertised.filter(|first| first.name == endpoint.name)?;
    let in_voters = config.own_voter_address().map(|voter| voter.host.clone());
    Some(SelfTest {
        host: in_voters.or_else(|| advertised.host.clone()),
        has_peers: config.has_peers(),
    })
}

impl ListenerSecurity {
    fn load(
        config: &Config,
        endpoint: &Endpoint,
        credentials: &Arc<dyn Credentials>,
        findings: &mut Vec<Finding>,
    ) -> Self {
        let scope = config.scope(&endpoint.name);
        let mut security = Self {
            opens_late: !config.early_start_listeners.contains(&endpoint.name),
            ..Self::default()
        };
        if endpoint.protocol.has_tls() {
            let tls = Tls::load_tested(&scope, endpoint.protocol, self_test(config, endpoint));
            security.tls = take(tls, findings);
        }

        if endpoint.protocol.has_sasl() {
            let mechanisms = take(Mechanisms::new(&scope, Arc::clone(credentials)), findings);
            if let Some(validator) = mechanisms.as_ref().and_then(Mechanisms::oauth) {
                let scope = scope.for_mechanism(OAUTHBEARER);
                findings.extend(oauth::load_keys(&scope, validator));
            }
            security.sasl = mechanisms.map(|mechanisms| {
                let bytes = scope.number("sasl.server.max.receive.size");
                let delay = config.sockets.failed_authentication_delay_ms;
                Arc::new(SaslListener {
                    mechanisms,
                    frame_bytes_max: usize::try_from(bytes.unwrap_or(0)).unwrap_or(0),
                    failure_delay: std::time::Duration::from_millis(delay.into()),
                })
            });
        }
        security
    }
}

impl Security {
    /// The listeners with TLS. Outgoing connections share that of the first controller listener.
    pub fn tls(&self) -> impl Iterator<Item = (&str, &Tls)> {
        let listeners = self.listeners.iter();
        listeners.filter_map(|(name, listener)| Some((name.as_str(), listener.tls.as_ref()?)))
    }

    /// Whether a listener has TLS or SASL.
    #[must_use]
    pub fn is_secured(&self) -> bool {
        self.tls().next().is_some() || self.asks_for_credentials()
    }

    /// Whether a listener asks its clients for SASL credentials or for a certificate.
    #[must_use]
    pub fn asks_for_credentials(&self) -> bool {
        self.listeners.values().any(|listener| {
            listener.sasl.is_some() || listener.tls.as_ref().is_some_and(Tls::checks_clients)
        })
    }

    /// The validators of OAUTHBEARER tokens, one for each listener that accepts them.
    pub fn validators(&self) -> impl Iterator<Item = Arc<Validator>> {
        let sasl = self
            .listeners
            .values()
            .filter_map(|listener| listener.sasl.as_ref());
        sasl.filter_map(|sasl| sasl.mechanisms.oauth().map(Arc::clone))
    }

    /// Whether a listener has a PLAIN user with this password.
    pub fn accepts_plain(&self, user: &str, password: &str) -> bool {
        let mut sasl = self
            .listeners
            .values()
            .filter_map(|listener| listener.sasl.as_ref());
        sasl.any(|sasl| sasl.mechanisms.accepts_plain(user, password))
    }

    /// The OAUTHBEARER tokens with which this node logs in.
    pub fn tokens(&self) -> Option<Arc<TokenSource>> {
        self.outgoing.login.as_ref()?.oauth().map(Arc::clone)
    }

    /// The settings of a listener; empty for a plaintext one.
    pub(crate) fn of(&self, listener: &str) -> ListenerSecurity {
        self.listeners.get(listener).cloned().unwrap_or_default()
    }
}
