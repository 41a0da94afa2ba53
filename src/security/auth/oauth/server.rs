//! The server side: validates the tokens of clients.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use kraftd_core::types::Timestamp;
use tokio::sync::Notify;

use super::endpoint::{Endpoint, Trust};
use super::error::TokenError;
use super::keys::KeySet;
use super::message;
use super::proxy::Proxies;
use super::{signed, unsecured};
use crate::auth::jaas::Entry;
use crate::auth::{
    AuthError, JAVA_PLUGIN_RULE, Login, SaslServerError, ServerExchange, ServerStep,
};
use kraftd_config::jvm::{self, Options};
use kraftd_config::report::Report;
use kraftd_config::{Finding, Scope, Severity};

const HANDLER_CONFIG: &str = "sasl.server.callback.handler.class";
const HANDLER_SIGNED: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";
const HANDLER_UNSECURED: &str = "org.apache.kafka.common.security.oauthbearer.internals.unsecured\
                                 .OAuthBearerUnsecuredValidatorCallbackHandler";
const VALIDATOR_CONFIG: &str = "sasl.oauthbearer.jwt.validator.class";
const BUILT_IN_VALIDATORS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
];

/// The most tokens that a client may send in one exchange. Each costs the check of a signature.
const TOKEN_ATTEMPTS_MAX: u8 = 3;

/// Validates the tokens of the clients of one listener.
#[derive(Debug)]
pub struct Validator {
    rules: Rules,
}

#[derive(Debug)]
enum Rules {
    Unsecured(unsecured::Rules),
    Signed(signed::Rules, Box<KeySource>),
}

/// The keys for signed tokens, and their source.
#[derive(Debug)]
pub struct KeySource {
    /// The URL of the key set.
    pub endpoint: Endpoint,
    /// The TLS options for the URL of the key set.
    pub trust: Trust,
    /// The proxies on the way to the URL of the key set.
    pub proxies: Proxies,
    /// The time between two refreshes.
    pub refresh: Duration,
    /// The wait after the first failure; doubled after each further one.
    pub retry_backoff: Duration,
    /// No retry starts later than this after the first attempt.
    pub retry_max: Duration,
    /// The current keys; empty until the first ones are loaded.
    pub keys: ArcSwap<KeySet>,
    /// Notified when a client sends a token with an unknown key.
    pub unknown_key: Notify,
}

impl Validator {
    /// Reads the configs of a listener; `scope` is that of its mechanism OAUTHBEARER. The keys for
    /// signed tokens are loaded later.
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
        let handler = scope.own(HANDLER_CONFIG).map(|class| class.0.trim());
        let rules = match handler {
            None | Some(HANDLER_UNSECURED) => read_unsecured(&mut report, jaas),
            Some(HANDLER_SIGNED) => read_signed(&mut report, jaas, jvm),
            Some(_) => {
                let fix = format!("set it to {HANDLER_SIGNED}");
                report.add_shown(
                    Severity::Unsupported,
                    HANDLER_CONFIG,
                    JAVA_PLUGIN_RULE,
                    &fix,
                );
                None
            }
        };
        report.finish(rules.map(|rules| Arc::new(Self { rules })))
    }

    /// Starts a SASL exchange with a client.
    #[must_use]
    pub fn start(self: &Arc<Self>) -> Box<dyn ServerExchange> {
        Box::new(Exchange {
            validator: Arc::clone(self),
            refused: None,
            tokens_left: TOKEN_ATTEMPTS_MAX,
        })
    }

    /// The source of the keys; `None` if tokens need no signature.
    #[must_use]
    pub fn key_source(&self) -> Option<&KeySource> {
        match &self.rules {
            Rules::Unsecured(_) => None,
            Rules::Signed(_, source) => Some(source),
        }
    }

    fn check(&self, token: &str, now: Timestamp) -> Result<Login, TokenError> {
        match &self.rules {
            Rules::Unsecured(rules) => rules.check(token, now),
            Rules::Signed(rules, source) => {
                let result = rules.check(token, &source.keys.load(), now);
                if result.as_ref().is_err_and(TokenError::is_key_unknown) {
                    source.unknown_key.notify_one();
                }
                result
            }
        }
    }
}

fn read_unsecured(report: &mut Report<'_>, jaas: &Entry) -> Option<Rules> {
    let rule = "accepts tokens without a signature, so every client can authenticate as any user";
    let fix = format!("set it to {HANDLER_SIGNED}");
    report.add_shown(Severity::Warning, HANDLER_CONFIG, rule, &fix);

    match unsecured::Rules::new(&jaas.options) {
        Ok(rules) => Some(Rules::Unsecured(rules)),
        Err(error) => {
            let rule = error.to_string();
            let fix = "correct the option";
            report.add_hidden(Severity::Unsupported, "sasl.jaas.config", &rule, fix);
            None
        }
    }
}

fn read_signed(report: &mut Report<'_>, jaas: &Entry, jvm: &Options) -> Option<Rules> {
    let scope = report.scope;
    let class = scope.text(VALIDATOR_CONFIG).unwrap_or_default();
    if !BUILT_IN_VALIDATORS.contains(&class.trim()) {
        let rule = "is not a class that kraftd has built in";
        report.add_shown(Severity::Unsupported, VALIDATOR_CONFIG, rule, "remove it");
    }

    let rules = signed::Rules::new(report);
    let endpoint = Endpoint::read(report, "sasl.oauthbearer.jwks.endpoint.url", jvm)?;
    let ms = |key: &str| {
        let ms = scope.number(&format!("sasl.oauthbearer.jwks.endpoint.{key}"));
        Duration::from_millis(u64::try_from(ms.unwrap_or_default()).unwrap_or_default())
    };
    if matches!(endpoint, Endpoint::Http(_)) && ms("refresh.ms").is_zero() {
        let key = "sasl.oauthbearer.jwks.endpoint.refresh.ms";
        report.add_shown(Severity::Error, key, "must be positive", "remove it");
    }

    let source = KeySource {
        endpoint,
        trust: Trust::new(&jaas.options),
        proxies: Proxies::new(jvm),
        refresh: ms("refresh.ms"),
        retry_backoff: ms("retry.backoff.ms"),
        retry_max: ms("retry.backoff.max.ms"),
        keys: ArcSwap::default(),
        unknown_key: Notify::new(),
    };
    Some(Rules::Signed(rules, Box::new(source)))
}

struct Exchange {
    validator: Arc<Validator>,
    /// The response to the last token and the reason of its rejection.
    refused: Option<(String, TokenError)>,
    tokens_left: u8,
}

impl ServerExchange for Exchange {
    fn step(&mut self, token: &[u8], now: Timestamp) -> Result<ServerStep, AuthError> {
        // After a rejection, the client acknowledges it or sends another token.
        if let Some((answer, error)) = self.refused.take()
            && (token == message::REJECTION_ACK || self.tokens_left == 0)
        {
            return Err(AuthError {
                message: Some(answer),
                reason: SaslServerError::Token(error),
            });
        }

        self.tokens_left = self.tokens_left.saturating_sub(1);
        let first = message::parse(token).map_err(SaslServerError::TokenMessage)?;
        let login = match self.validator.check(first.token, now) {
            Ok(login) => login,
            Err(error) => {
                // The client learns only the status of RFC 7628; the reason is for the log.
                let answer = match &error {
                    TokenError::InsufficientScope { required } => {
                        let scope = required.join(", ");
                        format!(r#"{{"status":"insufficient_scope", "scope":"[{scope}]"}}"#)
                    }
                    _ => r#"{"status":"invalid_token"}"#.to_owned(),
                };
                let step = ServerStep::Challenge(answer.clone().into_bytes());
                self.refused = Some((answer, error));
                return Ok(step);
            }
        };

        let id = first.authorization_id;
        let name = &login.principal.name;
        if !id.is_empty() && id != name {
            return Err(AuthError {
                message: Some(format!(
                    "Authentication failed: Client requested an authorization id ({id}) that is \
                     different from the token's principal name ({name})"
                )),
                reason: SaslServerError::TokenAuthorizationId,
            });
        }
        Ok(ServerStep::Done(Vec::new(), login))
    }
}
