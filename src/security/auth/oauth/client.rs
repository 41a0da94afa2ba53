//! The client side: the token with which this node authenticates to other controllers.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use kraftd_core::types::Timestamp;

use super::claims::{self, Jwt};
use super::endpoint::Endpoint;
use super::error::TokenError;
use super::login::{self, UnsecuredIssuer};
use super::message;
use super::refresh::RefreshPolicy;
use super::request::{Grant, Request};
use super::signed::claim_name;
use crate::auth::jaas::Entry;
use crate::auth::{ClientExchange, JAVA_PLUGIN_RULE, SaslClientError};
use kraftd_config::jvm::{self, Options};
use kraftd_config::report::Report;
use kraftd_config::{Finding, Scope, Severity};

const JAAS_CONFIG: &str = "sasl.jaas.config";
const HANDLER_CONFIG: &str = "sasl.login.callback.handler.class";
const HANDLER_ENDPOINT: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler";
const HANDLER_UNSECURED: &str = "org.apache.kafka.common.security.oauthbearer.internals.unsecured\
                                 .OAuthBearerUnsecuredLoginCallbackHandler";
const RETRIEVER_CONFIG: &str = "sasl.oauthbearer.jwt.retriever.class";
const JAVA_PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";
const VALIDATOR_CONFIG: &str = "sasl.oauthbearer.jwt.validator.class";
/// The largest token of this node. It is sent in one frame, and servers accept 524288 bytes by
/// default.
const TOKEN_BYTES_MAX: usize = 256 * 1024;

/// The token of this node and its source.
#[derive(Debug)]
pub struct TokenSource {
    /// Where tokens come from.
    pub origin: Origin,
    principal_claim: String,
    extensions: BTreeMap<String, String>,
    refresh: RefreshPolicy,
    current: ArcSwapOption<Token>,
}

/// The source of tokens.
#[derive(Debug)]
pub enum Origin {
    /// Tokens without a signature, created by this node.
    UnsecuredIssuer(UnsecuredIssuer),
    /// A file with the current token.
    File(PathBuf),
    /// An identity provider that issues tokens.
    Provider(Box<Request>),
}

struct Token {
    text: String,
    expires: Timestamp,
    refresh: Timestamp,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token")
            .field("expires", &self.expires)
            .finish_non_exhaustive()
    }
}

impl TokenSource {
    /// Reads the configs; `scope` is that of the mechanism OAUTHBEARER of the listener whose JAAS
    /// entry this node uses. The first token is loaded later.
    ///
    /// # Errors
    /// All findings, when at least one of them refuses the start.
    pub fn new(scope: &Scope, jaas: &Entry) -> Result<(Arc<Self>, Vec<Finding>), Vec<Finding>> {
        Self::with_jvm(scope, jaas, jvm::options())
    }

    /// Reads the configs as [`Self::new`] does, but takes the JVM options from `jvm`.
    pub(crate) fn with_jvm(
        scope: &Scope,
        jaas: &Entry,
        jvm: &Options,
    ) -> Result<(Arc<Self>, Vec<Finding>), Vec<Finding>> {
        let mut report = Report::new(scope);
        let options = &jaas.options;

        let handler = scope.own(HANDLER_CONFIG).map(|class| class.0.trim());
        let (origin, prefix) = match handler {
            None | Some(HANDLER_UNSECURED) => (
                read_unsecured(&mut report, options),
                "unsecuredLoginExtension_",
            ),
            Some(HANDLER_ENDPOINT) => (read_endpoint(&mut report, options, jvm), "extension_"),
            Some(_) => {
                let fix = format!("set it to {HANDLER_ENDPOINT}");
                report.add_shown(
                    Severity::Unsupported,
                    HANDLER_CONFIG,
                    JAVA_PLUGIN_RULE,
                    &fix,
                );
                (None, "extension_")
            }
        };

        let extensions = login::extensions(options, prefix).unwrap_or_else(|error| {
            let fix = "correct the option";
            report.add_hidden(Severity::Error, JAAS_CONFIG, &error.to_string(), fix);
            BTreeMap::new()
        });
        let principal_claim = match &origin {
            Some(Origin::UnsecuredIssuer(issuer)) => issuer.principal_claim.clone(),
            _ => claim_name(&mut report, "sasl.oauthbearer.sub.claim.name"),
        };

        let refresh = RefreshPolicy::new(scope);
        let source = origin.map(|origin| {
            Arc::new(Self {
                origin,
                principal_claim,
                extensions,
                refresh,
                current: ArcSwapOption::empty(),
            })
        });
        report.finish(source)
    }

    /// Starts a SASL exchange with the current token.
    ///
    /// # Errors
    /// If there is no token, or it has expired.
    pub fn start(&self, now: Timestamp) -> Result<Box<dyn ClientExchange>, SaslClientError> {
        let token = self.current.load_full().ok_or(SaslClientError::NoToken)?;
        if token.expires <= now {
            return Err(SaslClientError::TokenExpired);
        }
        let first = message::client_first_message(&token.text, &self.extensions);
        Ok(Box::new(Exchange::Start(first)))
    }

    /// Uses `token` from now on. `chance`, from 0 to 1, spreads the refreshes of several nodes.
    ///
    /// # Errors
    /// If the token is invalid or expired; the old one remains in use.
    pub fn accept(&self, token: &str, now: Timestamp, chance: f64) -> Result<(), TokenError> {
        let text = token.trim();
        if text.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::TooLarge {
                bytes_max: TOKEN_BYTES_MAX,
            });
        }

        let claims = Jwt::parse(text)?.claims;
        claims::subject(&claims, &self.principal_claim)?;
        let seconds = |name| claims::seconds(&claims, name);
        let expires = seconds("exp")?.ok_or(TokenError::NoExpiry)?;
        let expires = Timestamp(expires * 1000);
        let starts = seconds("iat")?.map_or(now, |issued| Timestamp(issued * 1000));
        if expires <= now {
            return Err(TokenError::ExpiredOnArrival);
        }

        self.current.store(Some(Arc::new(Token {
            text: text.to_owned(),
            expires,
            refresh: self.refresh.at(starts, expires, now, chance),
        })));
        Ok(())
    }

    /// When to replace the current token; `None` without a token.
    #[must_use]
    pub fn refresh_at(&self) -> Option<Timestamp> {
        self.current.load().as_ref().map(|token| token.refresh)
    }

    /// When the current token expires; `None` without a token.
    #[must_use]
    pub fn expires_at(&self) -> Option<Timestamp> {
        self.current.load().as_ref().map(|token| token.expires)
    }
}

/// Reads the JAAS options from which this node creates tokens without a signature.
fn read_unsecured(report: &mut Report<'_>, options: &BTreeMap<String, String>) -> Option<Origin> {
    match UnsecuredIssuer::new(options) {
        Ok(issuer) => Some(Origin::UnsecuredIssuer(issuer)),
        Err(error) => {
            let peers = report.scope.peers();
            let rule = format!("yields no token for authenticating to {peers}: {error}");
            let fix =
                format!("correct the JAAS options, or set {HANDLER_CONFIG} to {HANDLER_ENDPOINT}");
            report.add_hidden(Severity::Unsupported, JAAS_CONFIG, &rule, &fix);
            None
        }
    }
}

/// Reads `sasl.oauthbearer.token.endpoint.url`, and the credentials for an identity provider.
fn read_endpoint(
    report: &mut Report<'_>,
    options: &BTreeMap<String, String>,
    jvm: &Options,
) -> Option<Origin> {
    let scope = report.scope;
    let endpoint = Endpoint::read(report, "sasl.oauthbearer.token.endpoint.url", jvm);
    let class = |key: &str| {
        let class = scope.text(key).unwrap_or_default();
        class
            .strip_prefix(JAVA_PACKAGE)
            .unwrap_or_default()
            .to_owned()
    };

    // Kafka's validators differ only in how much of its own token a client checks before the server
    // checks all of it.
    let validators = ["Default", "Client", "Broker"].map(|kind| format!("{kind}JwtValidator"));
    if !validators.contains(&class(VALIDATOR_CONFIG)) {
        let rule = "is not a class that kraftd has built in";
        report.add_shown(Severity::Unsupported, VALIDATOR_CONFIG, rule, "remove it");
    }

    let (url, grant) = match (endpoint?, class(RETRIEVER_CONFIG).as_str()) {
        (Endpoint::File(path), "DefaultJwtRetriever" | "FileJwtRetriever") => {
            return Some(Origin::File(path));
        }
        (Endpoint::Http(url), "DefaultJwtRetriever" | "ClientCredentialsJwtRetriever") => {
            (url, Grant::of_client(report, options, jvm)?)
        }
        (Endpoint::Http(url), "JwtBearerJwtRetriever") => (url, Grant::of_assertion(report, jvm)?),
        _ => {
            let rule = "is not a class that kraftd has built in for this URL";
            report.add_shown(Severity::Unsupported, RETRIEVER_CONFIG, rule, "remove it");
            return None;
        }
    };
    let request = Request::new(scope, options, jvm, url, grant);
    Some(Origin::Provider(Box::new(request)))
}

enum Exchange {
    Start(Vec<u8>),
    Sent,
    /// The server rejected the token with this response.
    Refused(String),
    Done,
}

impl ClientExchange for Exchange {
    fn step(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, SaslClientError> {
        match std::mem::replace(self, Self::Done) {
            Self::Start(first) if challenge.is_empty() => {
                *self = Self::Sent;
                Ok(Some(first))
            }
            Self::Start(_) => Err(SaslClientError::UnexpectedChallenge),
            Self::Sent if challenge.is_empty() => Ok(None),
            Self::Sent => {
                let answer = String::from_utf8_lossy(challenge);
                *self = Self::Refused(answer.into_owned());
                Ok(Some(message::REJECTION_ACK.to_vec()))
            }
            Self::Refused(response) => Err(SaslClientError::TokenRejected { response }),
            Self::Done => Err(SaslClientError::TokenExchangeOver),
        }
    }
}
