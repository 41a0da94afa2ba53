//! The SASL mechanisms that a listener offers.

use std::fmt;
use std::sync::Arc;

use kraftd_core::types::quote;
use kraftd_core::types::scram::ScramMechanism;

#[cfg(feature = "gssapi")]
use super::gssapi;
use super::jaas::{self, Entry, jaas_finding};
use super::{Credentials, JAVA_PLUGIN_RULE, ServerExchange, finding, oauth, plain, scram};
use kraftd_config::{Finding, Scope, Severity};

const MECHANISMS_CONFIG: &str = "sasl.enabled.mechanisms";

/// A mechanism, for either side of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mechanism {
    Plain,
    Scram(ScramMechanism),
    OauthBearer,
    #[cfg(feature = "gssapi")]
    Gssapi,
}

impl Mechanism {
    /// Finds a mechanism by name. `None` if this build lacks it.
    fn find(name: &str) -> Option<Self> {
        match name {
            "PLAIN" => Some(Self::Plain),
            oauth::MECHANISM => Some(Self::OauthBearer),
            #[cfg(feature = "gssapi")]
            gssapi::MECHANISM => Some(Self::Gssapi),
            _ => ScramMechanism::named(name).map(Self::Scram),
        }
    }

    /// The login module that a JAAS entry for this mechanism must name.
    fn login_module(self) -> &'static str {
        match self {
            Self::Plain => jaas::PLAIN_MODULE,
            Self::Scram(_) => jaas::SCRAM_MODULE,
            Self::OauthBearer => oauth::LOGIN_MODULE,
            #[cfg(feature = "gssapi")]
            Self::Gssapi => jaas::KERBEROS_MODULE,
        }
    }

    /// The configs of this mechanism that name a class, each with the class that is built in.
    fn class_configs(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Plain => &[PLAIN_HANDLER, DEFAULT_LOGIN, LOGIN_HANDLER],
            // No value is valid for SCRAM's server handler: Java cannot create even Kafka's handler
            // from its class name.
            Self::Scram(_) => &[SCRAM_HANDLER, DEFAULT_LOGIN, LOGIN_HANDLER],
            // `oauth` checks its handlers, of which Kafka has several.
            Self::OauthBearer => &[DEFAULT_LOGIN],
            #[cfg(feature = "gssapi")]
            Self::Gssapi => &[SERVER_HANDLER, KERBEROS_LOGIN, LOGIN_HANDLER],
        }
    }
}

const PLAIN_HANDLER: (&str, &str) = (
    "sasl.server.callback.handler.class",
    "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler",
);
const SCRAM_HANDLER: (&str, &str) = ("sasl.server.callback.handler.class", "");
const DEFAULT_LOGIN: (&str, &str) = (
    "sasl.login.class",
    "org.apache.kafka.common.security.authenticator.DefaultLogin",
);
#[cfg(feature = "gssapi")]
const SERVER_HANDLER: (&str, &str) = (
    "sasl.server.callback.handler.class",
    "org.apache.kafka.common.security.authenticator.SaslServerCallbackHandler",
);
#[cfg(feature = "gssapi")]
const KERBEROS_LOGIN: (&str, &str) = (
    "sasl.login.class",
    "org.apache.kafka.common.security.kerberos.KerberosLogin",
);
const LOGIN_HANDLER: (&str, &str) = (
    "sasl.login.callback.handler.class",
    "org.apache.kafka.common.security.authenticator.AbstractLogin$DefaultLoginCallbackHandler",
);

/// The server side of SASL on one listener.
pub struct Mechanisms {
    names: Vec<String>,
    /// The offered mechanisms, in the order of their names in the config.
    offers: Vec<EnabledMechanism>,
    credentials: Arc<dyn Credentials>,
    decoys: Arc<scram::DecoySalts>,
}

struct EnabledMechanism {
    session_ms_max: Option<u64>,
    server: Server,
}

/// A mechanism with what its server side needs.
enum Server {
    Plain(Arc<plain::Users>),
    Scram(ScramMechanism),
    OauthBearer(Arc<oauth::Validator>),
    #[cfg(feature = "gssapi")]
    Gssapi(Arc<gssapi::Acceptor>),
}

impl fmt::Debug for Mechanisms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Mechanisms").field(&self.names).finish()
    }
}

impl Mechanisms {
    /// Reads the mechanisms of the listener that `scope` belongs to, with warnings.
    ///
    /// # Errors
    ///
    /// All findings, when at least one of them refuses the start.
    pub fn new(
        scope: &Scope,
        credentials: Arc<dyn Credentials>,
    ) -> Result<(Self, Vec<Finding>), Vec<Finding>> {
        let names = scope.list(MECHANISMS_CONFIG);
        let mut findings = Vec::new();
        if names.is_empty() {
            let rule = "no client can authenticate without a mechanism";
            let fix = "list at least one mechanism, for example SCRAM-SHA-512";
            let key = scope.name_of(MECHANISMS_CONFIG);
            let value = Some(String::new());
            findings.push(finding(Severity::Unsupported, key, value, rule, fix));
        }

        let mut offers = Vec::new();
        for name in &names {
            match EnabledMechanism::new(scope, name) {
                Ok((offer, warnings)) => {
                    offers.push(offer);
                    findings.extend(warnings);
                }
                Err(refusals) => findings.extend(refusals),
            }
        }

        if findings.iter().any(Finding::refuses) {
            return Err(findings);
        }
        let mechanisms = Self {
            names,
            offers,
            credentials,
            decoys: Arc::new(scram::DecoySalts::new()),
        };
        Ok((mechanisms, findings))
    }

    /// The names of the mechanisms, in the order of the configuration.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Starts a SASL exchange; `None` for a mechanism that the listener does not offer.
    #[must_use]
    pub fn start(&self, mechanism: &str) -> Option<Box<dyn ServerExchange>> {
        Some(match &self.offer(mechanism)?.server {
            Server::Plain(users) => Box::new(plain::Server(Arc::clone(users))),
            Server::Scram(mechanism) => {
                let credentials = Arc::clone(&self.credentials);
                let decoys = Arc::clone(&self.decoys);
                Box::new(scram::Server::new(*mechanism, credentials, decoys))
            }
            Server::OauthBearer(validator) => validator.start(),
            #[cfg(feature = "gssapi")]
            Server::Gssapi(acceptor) => acceptor.start(),
        })
    }

    /// Whether the listener has a PLAIN user with this password.
    #[must_use]
    pub fn accepts_plain(&self, user: &str, password: &str) -> bool {
        self.offers.iter().any(|offer| match &offer.server {
            Server::Plain(users) => users.check(user, password) == Some(true),
            _ => false,
        })
    }

    /// The validator of OAUTHBEARER tokens, whose keys need refreshing.
    #[must_use]
    pub fn oauth(&self) -> Option<&Arc<oauth::Validator>> {
        self.offers.iter().find_map(|offer| match &offer.server {
            Server::OauthBearer(validator) => Some(validator),
            _ => None,
        })
    }

    /// `connections.max.reauth.ms` of this mechanism; `None` for sessions that never expire.
    #[must_use]
    pub fn session_ms_max(&self, mechanism: &str) -> Option<u64> {
        self.offer(mechanism)?.session_ms_max
    }

    fn offer(&self, mechanism: &str) -> Option<&EnabledMechanism> {
        let at = self.names.iter().position(|name| name == mechanism)?;
        self.offers.get(at)
    }
}

impl EnabledMechanism {
    fn new(scope: &Scope, name: &str) -> Result<(Self, Vec<Finding>), Vec<Finding>> {
        let mechanism = find(scope, MECHANISMS_CONFIG, name).map_err(|finding| vec![finding])?;
        let scope = scope.for_mechanism(name);
        let entry = jaas_entry(&scope, mechanism, name)?;
        let session_ms = scope.number("connections.max.reauth.ms");

        let mut warnings = Vec::new();
        let server = match mechanism {
            Mechanism::Plain => {
                let users = plain::Users::new(&entry);
                if users.is_empty() {
                    let rule = "defines no user, so no client can authenticate with PLAIN";
                    let fix = "add an option user_NAME=\"PASSWORD\" for each user";
                    return Err(vec![jaas_finding(&scope, Severity::Unsupported, rule, fix)]);
                }
                Server::Plain(Arc::new(users))
            }
            Mechanism::Scram(mechanism) => Server::Scram(mechanism),
            Mechanism::OauthBearer => {
                let (validator, found) = oauth::Validator::new(&scope, &entry)?;
                warnings = found;
                Server::OauthBearer(validator)
            }
            #[cfg(feature = "gssapi")]
            Mechanism::Gssapi => Server::Gssapi(gssapi::Acceptor::new(&scope, &entry)?),
        };

        let session_ms_max = session_ms.filter(|ms| *ms > 0).map(i64::unsigned_abs);
        let offer = Self {
            session_ms_max,
            server,
        };
        Ok((offer, warnings))
    }
}

/// Finds the mechanism `name`, a value of `key`.
pub(super) fn find(scope: &Scope, key: &str, name: &str) -> Result<Mechanism, Finding> {
    if let Some(mechanism) = Mechanism::find(name) {
        return Ok(mechanism);
    }

    let shown = quote(name);
    let (mut rule, fix) = if name == "GSSAPI" {
        let fix = "use another mechanism, or build kraftd with the cargo feature gssapi";
        (
            "GSSAPI (Kerberos) is not part of this build".to_owned(),
            fix,
        )
    } else {
        let rule = format!("'{shown}' is not a SASL mechanism that Kafka supports");
        let fix = "use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI, in upper case";
        (rule, fix)
    };

    let value = scope.set(key).map(|_| shown);
    if value.is_none() {
        rule = format!("is not set, and the default does not work: {rule}");
    }
    let key = scope.name_of(key);
    Err(finding(Severity::Unsupported, key, value, &rule, fix))
}

/// The JAAS entry of a mechanism on a listener, after the checks that both sides share. `scope` is
/// the scope of the mechanism.
pub(super) fn jaas_entry(
    scope: &Scope,
    mechanism: Mechanism,
    name: &str,
) -> Result<Entry, Vec<Finding>> {
    let entry =
        jaas::find(scope, name, mechanism.login_module()).map_err(|finding| vec![finding])?;
    let plugins = mechanism.class_configs().iter();
    let plugins: Vec<_> = plugins
        .filter_map(|(key, class)| refuse_plugin(scope, key, class, scope.own(key)?.0.trim()))
        .collect();
    if plugins.is_empty() {
        Ok(entry)
    } else {
        Err(plugins)
    }
}

/// A finding if the config `key` names a `class` other than `builtin`, which kraftd implements.
pub(super) fn refuse_plugin(
    scope: &Scope,
    key: &str,
    builtin: &str,
    class: &str,
) -> Option<Finding> {
    let fix = "remove the config to use Kafka's default class, which is built in";
    (class != builtin).then(|| {
        let key = scope.name_of(key);
        finding(
            Severity::Unsupported,
            key,
            Some(quote(class)),
            JAVA_PLUGIN_RULE,
            fix,
        )
    })
}
