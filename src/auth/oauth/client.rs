//! The client side: the token with which this node logs in at other controllers.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::claims::{self, Jwt};
use super::endpoint::{Endpoint, HttpUrl, Trust};
use super::login::{self, Unsecured};
use super::message;
use super::proxy::Proxies;
use super::refresh::Refresh;
use super::signed::claim_name;
use crate::auth::ClientExchange;
use crate::auth::jaas::Entry;
use crate::config::jvm::{self, Options};
use crate::config::report::Report;
use crate::config::{Finding, Scope, Severity};
use crate::types::Timestamp;

const JAAS: &str = "sasl.jaas.config";
const HANDLER: &str = "sasl.login.callback.handler.class";
const HANDLER_ENDPOINT: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler";
const HANDLER_UNSECURED: &str = "org.apache.kafka.common.security.oauthbearer.internals.unsecured\
                                 .OAuthBearerUnsecuredLoginCallbackHandler";
const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const SCOPE: &str = "sasl.oauthbearer.scope";
/// A token is sent in one frame, and servers accept 524288 bytes by default.
const TOKEN_BYTES_MAX: usize = 256 * 1024;

/// The token of this node and its source.
#[derive(Debug)]
pub struct TokenSource {
    /// Where tokens come from.
    pub origin: Origin,
    principal_claim: String,
    /// `None` for own tokens, whose scopes Kafka does not check.
    scope_claim: Option<String>,
    extensions: BTreeMap<String, String>,
    refresh: Refresh,
    current: ArcSwapOption<Token>,
}

/// The source of tokens.
#[derive(Debug)]
pub enum Origin {
    /// Tokens without a signature, created by this node.
    UnsecuredIssuer(UnsecuredIssuer),
    /// A file with the current token.
    File(PathBuf),
    /// An identity provider that issues tokens for client credentials.
    Provider(Box<Request>),
}

/// The settings of tokens without a signature.
#[derive(Debug)]
pub struct UnsecuredIssuer(Unsecured);

impl UnsecuredIssuer {
    /// A new token, valid from `now`.
    #[must_use]
    pub fn token(&self, now: Timestamp) -> String {
        self.0.token(now)
    }
}

/// A request for a token (RFC 6749, section 4.4), with its endpoint and timeouts.
pub struct Request {
    /// The token endpoint.
    pub url: HttpUrl,
    /// TLS options for it.
    pub trust: Trust,
    /// The proxies on the way to it.
    pub proxies: Proxies,
    /// The value of the `Authorization` header: a secret.
    pub authorization: String,
    /// The form in the body.
    pub body: String,
    /// `None`: not set.
    pub connect_timeout: Option<Duration>,
    /// `None`: not set.
    pub read_timeout: Option<Duration>,
    /// The wait after the first failure; doubled after each further one.
    pub retry_backoff: Duration,
    /// No retry starts later than this after the first attempt.
    pub retry_max: Duration,
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request")
            .field("url", &self.url.to_string())
            .finish_non_exhaustive()
    }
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
    /// Reads the settings; `scope` is that of the mechanism OAUTHBEARER of the listener whose JAAS
    /// entry this node uses. The first token is loaded later.
    ///
    /// # Errors
    /// All findings, when at least one of them refuses the start.
    pub fn new(scope: &Scope, jaas: &Entry) -> Result<(Arc<Self>, Vec<Finding>), Vec<Finding>> {
        Self::with_jvm(scope, jaas, jvm::options())
    }

    /// Like [`Self::new`], with other JVM options than those of this process.
    pub(crate) fn with_jvm(
        scope: &Scope,
        jaas: &Entry,
        jvm: &Options,
    ) -> Result<(Arc<Self>, Vec<Finding>), Vec<Finding>> {
        let mut report = Report::new(scope);
        let options = &jaas.options;
        let handler = scope.own(HANDLER).map(|it| it.0.trim());
        let (origin, prefix) = match handler {
            None | Some(HANDLER_UNSECURED) => {
                (read_own(&mut report, options), "unsecuredLoginExtension_")
            }
            Some(HANDLER_ENDPOINT) => (read_endpoint(&mut report, options, jvm), "extension_"),
            Some(_) => {
                let rule = "is a Java plugin, which cannot run in kraftd";
                let fix = format!("set it to {HANDLER_ENDPOINT}");
                report.add_shown(Severity::Unsupported, HANDLER, rule, &fix);
                (None, "extension_")
            }
        };
        let extensions = login::extensions(options, prefix).unwrap_or_else(|rule| {
            report.add_hidden(Severity::Error, JAAS, &rule, "correct the option");
            BTreeMap::new()
        });
        let (principal_claim, scope_claim) = match &origin {
            Some(Origin::UnsecuredIssuer(own)) => (own.0.principal_claim.clone(), None),
            _ => (
                claim_name(&mut report, "sasl.oauthbearer.sub.claim.name"),
                Some(claim_name(&mut report, "sasl.oauthbearer.scope.claim.name")),
            ),
        };
        let refresh = Refresh::new(scope);
        let source = origin.map(|origin| {
            Arc::new(Self {
                origin,
                principal_claim,
                scope_claim,
                extensions,
                refresh,
                current: ArcSwapOption::empty(),
            })
        });
        report.finish(source)
    }

    /// Starts a login with the current token.
    ///
    /// # Errors
    /// If there is no token, or it has expired.
    pub fn start(self: &Arc<Self>, now: Timestamp) -> Result<Box<dyn ClientExchange>, String> {
        let token = self.current.load_full();
        let token = token.ok_or("this node has no OAUTHBEARER token yet")?;
        if token.expires <= now {
            return Err(
                "this node's OAUTHBEARER token has expired, and no new one is available".into(),
            );
        }
        let first = message::first(&token.text, &self.extensions);
        Ok(Box::new(Exchange::Start(first)))
    }

    /// Uses `token` from now on. `chance`, from 0 to 1, spreads the refreshes of several nodes.
    ///
    /// # Errors
    /// If the token is invalid or expired; the old one remains in use.
    pub fn accept(&self, token: &str, now: Timestamp, chance: f64) -> Result<(), String> {
        let text = token.trim();
        if text.len() > TOKEN_BYTES_MAX {
            return Err(format!("the token has more than {TOKEN_BYTES_MAX} bytes"));
        }
        let claims = Jwt::parse(text)?.claims;
        claims::subject(&claims, &self.principal_claim)?;
        if let Some(scope) = &self.scope_claim {
            claims::check_scope(&claims, scope)?;
        }
        let seconds = |name| claims::seconds(&claims, name);
        let expires = seconds("exp")?.ok_or("the token has no claim 'exp'")?;
        let expires = Timestamp(expires * 1000);
        let starts = seconds("iat")?.map_or(now, |it| Timestamp(it * 1000));
        if expires <= now {
            return Err("the token has expired; check the clocks".to_owned());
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

impl Request {
    /// The token in the response of the token endpoint.
    ///
    /// # Errors
    /// If the response contains no token.
    pub fn token(answer: &[u8]) -> Result<String, String> {
        let answer: Value = serde_json::from_slice(answer)
            .map_err(|_| "the token endpoint's response is not JSON".to_owned())?;
        let mut texts = ["access_token", "id_token"]
            .into_iter()
            .filter_map(|name| answer.get(name)?.as_str());
        let token = texts.find(|it| !it.trim().is_empty());
        let token = token.ok_or("the token endpoint's response has no token")?;
        Ok(token.trim().to_owned())
    }
}

fn read_own(report: &mut Report<'_>, options: &BTreeMap<String, String>) -> Option<Origin> {
    match Unsecured::new(options) {
        Ok(token) => Some(Origin::UnsecuredIssuer(UnsecuredIssuer(token))),
        Err(rule) => {
            let rule = format!("yields no token for logins at other controllers: {rule}");
            let fix = format!("correct the options, or set {HANDLER} to {HANDLER_ENDPOINT}");
            report.add_hidden(Severity::Unsupported, JAAS, &rule, &fix);
            None
        }
    }
}

fn read_endpoint(
    report: &mut Report<'_>,
    options: &BTreeMap<String, String>,
    jvm: &Options,
) -> Option<Origin> {
    let scope = report.scope;
    let endpoint = Endpoint::read(report, "sasl.oauthbearer.token.endpoint.url", jvm);
    let class = scope.text(RETRIEVER).unwrap_or_default();
    let name = class.trim().strip_prefix(PACKAGE).unwrap_or_default();
    let is_known = match &endpoint {
        Some(Endpoint::File(_)) => matches!(name, "DefaultJwtRetriever" | "FileJwtRetriever"),
        _ => matches!(
            name,
            "DefaultJwtRetriever" | "ClientCredentialsJwtRetriever"
        ),
    };
    if !is_known {
        let rule = "is not the class that kraftd has built in for this URL";
        report.add_shown(Severity::Unsupported, RETRIEVER, rule, "remove it");
    }
    let url = match endpoint? {
        Endpoint::File(path) => return Some(Origin::File(path)),
        Endpoint::Http(url) => url,
    };
    for key in ["file", "claim.iss"] {
        let key = format!("sasl.oauthbearer.assertion.{key}");
        if scope.set(&key).is_some_and(|it| !it.0.trim().is_empty()) {
            let rule = "logs in with an assertion, which kraftd does not support";
            let fix = format!("remove it, and set {CLIENT_ID} and {CLIENT_SECRET}");
            report.add_shown(Severity::Unsupported, &key, rule, &fix);
        }
    }
    let id = credential(report, options, CLIENT_ID, "clientId");
    let secret = credential(report, options, CLIENT_SECRET, "clientSecret");
    let mut body = "grant_type=client_credentials".to_owned();
    // Not encoded, as in Kafka, since existing files contain encoded values.
    if let Some(scope) = either(scope, options, SCOPE, "scope") {
        body = format!("{body}&scope={scope}");
    }
    let credentials = STANDARD.encode(format!("{}:{}", id?, secret?));
    let ms = |key: &str| {
        let ms = scope.number(&format!("sasl.login.{key}.ms"));
        ms.and_then(|it| u64::try_from(it).ok())
            .map(Duration::from_millis)
    };
    Some(Origin::Provider(Box::new(Request {
        url,
        trust: Trust::new(options, jvm),
        proxies: Proxies::new(jvm),
        authorization: format!("Basic {credentials}"),
        body,
        connect_timeout: ms("connect.timeout").filter(|it| !it.is_zero()),
        read_timeout: ms("read.timeout").filter(|it| !it.is_zero()),
        retry_backoff: ms("retry.backoff").unwrap_or_default(),
        retry_max: ms("retry.backoff.max").unwrap_or_default(),
    })))
}

/// The value of `key`, or else of the older JAAS option.
fn either(
    scope: &Scope,
    options: &BTreeMap<String, String>,
    key: &str,
    option: &str,
) -> Option<String> {
    let text = match scope.set(key) {
        Some(text) => Some(&text.0),
        None => options.get(option),
    };
    let text = text?.trim();
    (!text.is_empty()).then(|| text.to_owned())
}

fn credential(
    report: &mut Report<'_>,
    options: &BTreeMap<String, String>,
    key: &str,
    option: &str,
) -> Option<String> {
    let found = either(report.scope, options, key, option);
    if found.is_none() {
        let rule = "is required to get a token from the identity provider";
        report.add_hidden(Severity::Error, key, rule, "set it");
    }
    found
}

enum Exchange {
    Start(Vec<u8>),
    Sent,
    /// The server rejected the token with this response.
    Refused(String),
    Done,
}

impl ClientExchange for Exchange {
    fn step(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match std::mem::replace(self, Self::Done) {
            Self::Start(first) if challenge.is_empty() => {
                *self = Self::Sent;
                Ok(Some(first))
            }
            Self::Start(_) => Err("the server sent the first message".to_owned()),
            Self::Sent if challenge.is_empty() => Ok(None),
            Self::Sent => {
                let answer = String::from_utf8_lossy(challenge);
                *self = Self::Refused(crate::types::quote(&answer));
                Ok(Some(message::ACKNOWLEDGE.to_vec()))
            }
            Self::Refused(answer) => Err(format!("the server rejected the token: {answer}")),
            Self::Done => Err("the login is over".to_owned()),
        }
    }
}
