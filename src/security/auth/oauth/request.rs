//! The request with which this node gets a token from an identity provider.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kraftd_core::types::Timestamp;
use serde_json::Value;

use super::assertion::{Assertion, AssertionError, ReadFile};
use super::endpoint::{HttpUrl, Trust};
use super::error::TokenResponseError;
use super::proxy::Proxies;
use kraftd_config::jvm::Options;
use kraftd_config::report::Report;
use kraftd_config::{Scope, Severity};

const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const SCOPE_CONFIG: &str = "sasl.oauthbearer.scope";
const JWT_GRANT_TYPE: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
const JWT_ASSERTION_TYPE: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

type JaasOptions = BTreeMap<String, String>;

/// A request for a token, with its endpoint and timeouts.
#[derive(Clone)]
pub struct Request {
    /// The token endpoint.
    pub url: HttpUrl,
    /// The TLS options for the token endpoint.
    pub trust: Trust,
    /// The proxies on the way to the token endpoint.
    pub proxies: Proxies,
    grant: Grant,
    /// The timeout for connecting; `None` if it is not set.
    pub connect_timeout: Option<Duration>,
    /// The timeout for the response; `None` if it is not set.
    pub read_timeout: Option<Duration>,
    /// The wait after the first failure; doubled after each further one.
    pub retry_backoff: Duration,
    /// No retry starts later than this after the first attempt.
    pub retry_max: Duration,
}

/// The OAuth grant with which this node authenticates to the identity provider.
#[derive(Clone)]
pub(super) enum Grant {
    /// The value of the `Authorization` header, and the form.
    Secret(String, String),
    /// The form up to the value of its last field, which is the assertion.
    Assertion(String, Assertion),
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request")
            .field("url", &self.url.to_string())
            .finish_non_exhaustive()
    }
}

impl Request {
    pub(super) fn new(
        scope: &Scope,
        options: &JaasOptions,
        jvm: &Options,
        url: HttpUrl,
        grant: Grant,
    ) -> Self {
        let ms = |key: &str| {
            let ms = scope.number(&format!("sasl.login.{key}.ms"));
            u64::try_from(ms?).ok().map(Duration::from_millis)
        };
        Self {
            url,
            trust: Trust::new(options),
            proxies: Proxies::new(jvm),
            grant,
            connect_timeout: ms("connect.timeout").filter(|limit| !limit.is_zero()),
            read_timeout: ms("read.timeout").filter(|limit| !limit.is_zero()),
            retry_backoff: ms("retry.backoff").unwrap_or_default(),
            retry_max: ms("retry.backoff.max").unwrap_or_default(),
        }
    }

    /// The value of the `Authorization` header and the form in the body. Both are secrets.
    ///
    /// # Errors
    /// If a file for the assertion is invalid.
    pub fn content(
        &self,
        now: Timestamp,
        read: ReadFile,
    ) -> Result<(Option<String>, String), AssertionError> {
        Ok(match &self.grant {
            Grant::Secret(authorization, form) => (Some(authorization.clone()), form.clone()),
            Grant::Assertion(form, source) => {
                (None, form.clone() + &encode(&source.create(now, read)?))
            }
        })
    }

    /// The token in the endpoint's response. Text after the JSON is ignored, as in Kafka.
    ///
    /// # Errors
    /// If the response contains no token.
    pub fn token(answer: &[u8]) -> Result<String, TokenResponseError> {
        let answer = String::from_utf8_lossy(answer);
        let mut values = serde_json::Deserializer::from_str(&answer).into_iter::<Value>();
        let answer = values.next().and_then(Result::ok);
        let answer = answer.ok_or(TokenResponseError::NotJson)?;

        let mut texts = ["access_token", "id_token"]
            .into_iter()
            .filter_map(|name| answer.get(name)?.as_str());
        let token = texts.find(|text| !text.trim().is_empty());
        let token = token.ok_or(TokenResponseError::NoToken)?;
        Ok(token.trim().to_owned())
    }
}

impl Grant {
    /// Client credentials (RFC 6749, section 4.4), with a secret or an assertion.
    pub(super) fn of_client(
        report: &mut Report<'_>,
        options: &JaasOptions,
        jvm: &Options,
    ) -> Option<Self> {
        let scope = report.scope;
        let scopes = config_or_jaas(scope, options, SCOPE_CONFIG, "scope");
        if Assertion::is_configured(scope) {
            let id = config_or_jaas(scope, options, CLIENT_ID, "clientId");
            let fields = [
                ("grant_type", Some("client_credentials")),
                ("client_id", id.as_deref()),
                ("scope", scopes.as_deref()),
                ("client_assertion_type", Some(JWT_ASSERTION_TYPE)),
                ("client_assertion", Some("")),
            ];
            let assertion = Assertion::read(report, jvm)?;
            return Some(Self::Assertion(form_body(&fields, encode), assertion));
        }

        let id = credential(report, options, CLIENT_ID, "clientId");
        let secret = credential(report, options, CLIENT_SECRET, "clientSecret");
        // The encoding is off by default, as in Kafka, since existing configs have encoded values.
        let encode = if scope.boolean("sasl.oauthbearer.header.urlencode") {
            encode
        } else {
            |text: &str| text.to_owned()
        };
        let basic = STANDARD.encode(format!("{}:{}", encode(&id?), encode(&secret?)));

        let fields = [
            ("grant_type", Some("client_credentials")),
            ("scope", scopes.as_deref()),
        ];
        let form = form_body(&fields, encode);
        Some(Self::Secret(format!("Basic {basic}"), form))
    }

    /// An assertion as the grant (RFC 7523, section 2.1). Kafka reads no JAAS options for it.
    pub(super) fn of_assertion(report: &mut Report<'_>, jvm: &Options) -> Option<Self> {
        let scopes = report
            .scope
            .text(SCOPE_CONFIG)
            .filter(|text| !text.is_empty());
        let fields = [
            ("grant_type", Some(JWT_GRANT_TYPE)),
            ("scope", scopes.as_deref()),
            ("assertion", Some("")),
        ];
        let assertion = Assertion::read(report, jvm)?;
        Some(Self::Assertion(form_body(&fields, encode), assertion))
    }
}

fn encode(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

/// Joins the fields that have a value to the body of a form.
fn form_body(fields: &[(&str, Option<&str>)], encode: fn(&str) -> String) -> String {
    let fields = fields.iter();
    let fields = fields.filter_map(|(name, value)| Some(format!("{name}={}", encode((*value)?))));
    fields.collect::<Vec<_>>().join("&")
}

/// The value of `key`, or else of the older JAAS option.
fn config_or_jaas(scope: &Scope, options: &JaasOptions, key: &str, option: &str) -> Option<String> {
    let text = match scope.set(key) {
        Some(text) => Some(&text.0),
        None => options.get(option),
    };
    let text = text?.trim();
    (!text.is_empty()).then(|| text.to_owned())
}

/// The client id or secret in the config `key`, or else in the JAAS option. Adds a finding if
/// neither is set.
fn credential(
    report: &mut Report<'_>,
    options: &JaasOptions,
    key: &str,
    option: &str,
) -> Option<String> {
    let found = config_or_jaas(report.scope, options, key, option);
    if found.is_none() {
        let rule = "is required to get a token from the identity provider";
        report.add_hidden(Severity::Error, key, rule, "set it");
    }
    found
}
