//! The credentials with which this node authenticates to other controllers and to brokers.

use std::fmt;
use std::sync::Arc;

use kraftd_core::image::ScramCredential;
use kraftd_core::types::scram::ScramMechanism;
use kraftd_core::types::{Timestamp, quote};

#[cfg(feature = "gssapi")]
use super::gssapi;
use super::jaas::{Entry, jaas_finding};
use super::mechanisms::{self, Mechanism};
use super::{ClientExchange, SaslClientError, oauth, plain, scram};
use kraftd_config::{Finding, Scope, Severity};

const MECHANISM_CONFIG: &str = "sasl.mechanism.controller.protocol";
const HANDLER_CONFIG: &str = "sasl.client.callback.handler.class";
const BUILT_IN_HANDLER: &str =
    "org.apache.kafka.common.security.authenticator.SaslClientCallbackHandler";

/// The client side of SASL, from the same JAAS entry as the server side of the listener.
pub struct SaslCredentials {
    mechanism: String,
    credential: Credential,
}

enum Credential {
    Plain {
        name: String,
        password: String,
    },
    Scram {
        mechanism: ScramMechanism,
        name: String,
        password: String,
        /// Whether the name is the id of a delegation token, and the password its HMAC.
        is_token: bool,
    },
    OauthBearer(Arc<oauth::TokenSource>),
    #[cfg(feature = "gssapi")]
    Gssapi(gssapi::Initiator),
}

impl fmt::Debug for SaslCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SaslCredentials")
            .field(&self.mechanism)
            .finish()
    }
}

impl SaslCredentials {
    /// Reads `sasl.mechanism.controller.protocol` and the JAAS entry of that mechanism on the
    /// listener that `scope` belongs to, with warnings.
    ///
    /// # Errors
    ///
    /// All findings, when at least one of them refuses the start.
    pub fn new(scope: &Scope) -> Result<(Self, Vec<Finding>), Vec<Finding>> {
        let global = scope.global();
        let name = global.text(MECHANISM_CONFIG).unwrap_or_default();
        let mechanism =
            mechanisms::find(&global, MECHANISM_CONFIG, &name).map_err(|finding| vec![finding])?;
        let own = scope.for_mechanism(&name);
        let entry = mechanisms::jaas_entry(&own, mechanism, &name)?;

        let handler = scope.set(HANDLER_CONFIG).and_then(|class| {
            mechanisms::refuse_plugin(scope, HANDLER_CONFIG, BUILT_IN_HANDLER, class.0.trim())
        });
        let mut findings = Vec::from_iter(handler);

        let credential = match mechanism {
            Mechanism::OauthBearer => {
                let (tokens, warnings) = oauth::TokenSource::new(&own, &entry)?;
                findings.extend(warnings);
                Credential::OauthBearer(tokens)
            }
            #[cfg(feature = "gssapi")]
            Mechanism::Gssapi => Credential::Gssapi(gssapi::Initiator::new(&own, &entry)?),
            Mechanism::Plain => {
                let (name, password) = read_credentials(&own, &entry, &mut findings);
                findings.extend(check_accepts_local_user(&own, &entry, &name, &password));
                Credential::Plain { name, password }
            }
            Mechanism::Scram(mechanism) => {
                let (name, password) = read_credentials(&own, &entry, &mut findings);
                if !name.is_empty() && !scram::is_name(&name) {
                    let rule =
                        "has a username that is not ASCII, which Kafka's SCRAM servers reject";
                    let fix = "use a username of ASCII letters";
                    findings.push(jaas_finding(&own, Severity::Unsupported, rule, fix));
                }
                let token = jaas_option(&entry, scram::TOKEN_EXTENSION);
                Credential::Scram {
                    mechanism,
                    name,
                    password,
                    is_token: token.eq_ignore_ascii_case("true"),
                }
            }
        };

        if findings.iter().any(Finding::refuses) {
            return Err(findings);
        }
        let login = Self {
            mechanism: name,
            credential,
        };
        Ok((login, findings))
    }

    /// The name of the mechanism.
    #[must_use]
    pub fn mechanism(&self) -> &str {
        &self.mechanism
    }

    /// The name of the principal, if the credentials contain it. A token does not.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        match &self.credential {
            Credential::Scram { is_token: true, .. } => None,
            Credential::Plain { name, .. } | Credential::Scram { name, .. } => Some(name),
            _ => None,
        }
    }

    /// The mechanism and the user, if these are the credentials of a SCRAM user.
    pub fn scram_user(&self) -> Option<(ScramMechanism, &str)> {
        match &self.credential {
            Credential::Scram { mechanism, .. } => Some((*mechanism, self.user()?)),
            _ => None,
        }
    }

    /// Whether a server with the SCRAM credential `stored` would accept the password.
    pub fn has_password_of(&self, stored: &ScramCredential) -> bool {
        match &self.credential {
            Credential::Scram {
                mechanism,
                password,
                ..
            } => scram::is_password_of(*mechanism, Some(stored), password),
            _ => false,
        }
    }

    /// Starts a SASL exchange with the server at `host`.
    ///
    /// # Errors
    ///
    /// If no credential is available now.
    #[cfg_attr(not(feature = "gssapi"), expect(unused_variables))]
    pub fn start(
        &self,
        host: &str,
        now: Timestamp,
    ) -> Result<Box<dyn ClientExchange>, SaslClientError> {
        Ok(match &self.credential {
            Credential::Plain { name, password } => Box::new(plain::Client::new(name, password)),
            Credential::Scram {
                mechanism,
                name,
                password,
                is_token,
            } => Box::new(scram::Client::new(*mechanism, name, password, *is_token)),
            Credential::OauthBearer(tokens) => tokens.start(now)?,
            #[cfg(feature = "gssapi")]
            Credential::Gssapi(initiator) => initiator.start(host),
        })
    }

    /// The source of OAUTHBEARER tokens, which needs refreshing.
    #[must_use]
    pub fn oauth(&self) -> Option<&Arc<oauth::TokenSource>> {
        match &self.credential {
            Credential::OauthBearer(tokens) => Some(tokens),
            _ => None,
        }
    }
}

/// The user and password of a JAAS entry. Adds a finding for each that is missing.
fn read_credentials(scope: &Scope, entry: &Entry, findings: &mut Vec<Finding>) -> (String, String) {
    let user = jaas_option(entry, "username");
    let password = jaas_option(entry, "password");
    for (key, value) in [("username", user), ("password", password)] {
        if value.is_empty() {
            let peers = scope.peers();
            let rule = format!("has no {key}, so this node cannot authenticate to {peers}");
            let fix = format!("add the option {key}=\"...\"");
            findings.push(jaas_finding(scope, Severity::Unsupported, &rule, &fix));
        }
    }
    (user.to_owned(), password.to_owned())
}

fn jaas_option<'a>(entry: &'a Entry, key: &str) -> &'a str {
    entry.options.get(key).map_or("", String::as_str)
}

/// Warns if the entry does not accept the node's own user: controllers usually share one
/// configuration.
fn check_accepts_local_user(
    scope: &Scope,
    entry: &Entry,
    name: &str,
    password: &str,
) -> Option<Finding> {
    let is_known = plain::Users::new(entry).check(name, password) == Some(true);
    if is_known || name.is_empty() {
        return None;
    }

    let user = quote(name);
    let rule = format!("does not accept its own user '{user}' with this password");
    let fix = format!(
        "set the option user_{user} to the same password, unless the other controllers use \
         different JAAS entries"
    );
    Some(jaas_finding(scope, Severity::Warning, &rule, &fix))
}
