//! The token with which this node authenticates to other controllers.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use kraftd_core::types::quote;
use serde_json::Value;
use tokio::time::sleep;
use uuid::Uuid;

use super::failures::{FailureLogLimiter, RetryBackoff};
use super::file;
use super::http::{Answer, Call, Client};
use super::{JAAS_CONFIG, check_truststore, config_error};
use crate::auth::oauth::{Origin, Request, TokenSource};
use crate::transport::wall_clock;
use kraftd_config::{Finding, Scope};

const TOKEN_URL_CONFIG: &str = "sasl.oauthbearer.token.endpoint.url";
/// The timeout where the configuration sets none.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Java's backoff after all retries have failed.
const BACKOFF: Duration = Duration::from_secs(10);
/// The minimum time between renewals.
const RENEWAL_PERIOD_MIN: Duration = Duration::from_secs(1);
/// The longest sleep before the wall clock is read again, since it may jump.
const SLEEP_MS_MAX: u64 = 60_000;
/// Status codes after which Java does not retry.
const NON_RETRIABLE_STATUSES: [u16; 17] = [
    400, 401, 402, 403, 404, 405, 406, 407, 409, 410, 411, 412, 413, 414, 415, 501, 505,
];

/// Creates or reads this node's first token. If an identity provider issues it, only reads the
/// trust store for https and the files of an assertion.
#[must_use]
pub fn load_token(scope: &Scope, tokens: &TokenSource) -> Vec<Finding> {
    let now = wall_clock();
    let (key, value, token) = match &tokens.origin {
        Origin::UnsecuredIssuer(issuer) => {
            (JAAS_CONFIG, "[hidden]".to_owned(), Ok(issuer.token(now)))
        }
        Origin::File(path) => {
            let value = format!("file:{}", path.display());
            (TOKEN_URL_CONFIG, value, file::read(path).map(lossy_utf8))
        }
        Origin::Provider(request) => return check_request(scope, request),
    };

    let accepted = token.and_then(|token| Ok(tokens.accept(&token, now, random_fraction())?));
    let Err(error) = accepted else {
        return Vec::new();
    };

    let peers = scope.peers();
    let rule = format!("yields no token for authenticating to {peers}: {error:#}");
    let fix = "point it to a readable file with a valid token (JWT)";
    vec![config_error(scope, key, &value, &rule, fix)]
}

fn check_request(scope: &Scope, request: &Request) -> Vec<Finding> {
    let mut findings = check_truststore(scope, &request.url, &request.trust);
    if let Err(reason) = request.content(wall_clock(), file::read) {
        let url = request.url.to_string();
        let rule = format!("needs an assertion, but {reason}");
        findings.push(config_error(
            scope,
            TOKEN_URL_CONFIG,
            &url,
            &rule,
            "correct the file",
        ));
    }
    findings
}

/// Renews this node's token as long as the node runs.
pub async fn follow_tokens(tokens: Arc<TokenSource>) {
    let mut failures = FailureLogLimiter::default();
    loop {
        let rest = tokens.refresh_at().map_or(0, |at| at.0 - wall_clock().0);
        if let Ok(ms @ 1..) = u64::try_from(rest) {
            sleep(Duration::from_millis(ms.min(SLEEP_MS_MAX))).await;
            continue;
        }

        match renew(&tokens).await {
            Ok(()) => {
                if failures.end() {
                    tracing::info!("This node has a new OAUTHBEARER token");
                }
                sleep(RENEWAL_PERIOD_MIN).await;
            }
            Err(error) => {
                let reason = format!("{error:#}");
                if failures.is_due(&reason) {
                    tracing::warn!("Cannot renew the OAUTHBEARER token: {reason}");
                }
                sleep(BACKOFF).await;
            }
        }
    }
}

/// Gets a new token, with the retries of `sasl.login.retry.*`.
///
/// # Errors
/// The reason, without secrets.
pub async fn renew(tokens: &TokenSource) -> anyhow::Result<()> {
    let token = match &tokens.origin {
        Origin::UnsecuredIssuer(issuer) => issuer.token(wall_clock()),
        Origin::File(path) => {
            let read = file::read_async(path.clone()).await;
            lossy_utf8(read.map_err(|error| anyhow!("the file {} {error:#}", path.display()))?)
        }
        Origin::Provider(request) => fetch(request).await?,
    };
    Ok(tokens.accept(&token, wall_clock(), random_fraction())?)
}

/// Requests a token from the identity provider.
pub(super) async fn fetch(request: &Request) -> anyhow::Result<String> {
    let timeouts = [request.connect_timeout, request.read_timeout];
    let timeouts = timeouts.map(|timeout| timeout.unwrap_or(TIMEOUT));
    let client = Client::new(&request.url, &request.trust, timeouts).await?;

    // An assertion is read from a file or signed, which may block.
    let own = request.clone();
    let content = tokio::task::spawn_blocking(move || own.content(wall_clock(), file::read)).await;
    let (authorization, form) = content.map_err(|_| anyhow!("this node is stopping"))??;

    let authorization = authorization.map(HeaderValue::try_from).transpose();
    let mut authorization =
        authorization.map_err(|_| anyhow!("the client credentials cannot be sent"))?;
    if let Some(value) = &mut authorization {
        value.set_sensitive(true);
    }
    let call = Call {
        form: Some(Bytes::from(form)),
        authorization,
        ..Call::like_java(&request.proxies)
    };

    let mut retries = RetryBackoff::new(request.retry_backoff, request.retry_max);
    loop {
        let answer = client.send(&request.url, call.clone()).await;
        let (error, is_final) = match answer {
            Ok(answer)
                if matches!(answer.status.as_u16(), 200 | 201) && !answer.body.is_empty() =>
            {
                return Request::token(&answer.body).context(answer.source);
            }
            Ok(answer) => {
                let is_final = NON_RETRIABLE_STATUSES.contains(&answer.status.as_u16());
                (
                    anyhow!("{}: {}", answer.source, describe_refusal(&answer)),
                    is_final,
                )
            }
            Err(error) => (error.into(), false),
        };
        if is_final || !retries.wait().await {
            return Err(error);
        }
    }
}

/// Describes a response without a token. `error` is a fixed code (RFC 6749, section 5.2).
fn describe_refusal(answer: &Answer) -> String {
    let status = answer.status;
    let body: Option<Value> = serde_json::from_slice(&answer.body).ok();
    let error = body.as_ref().and_then(|body| body.get("error")?.as_str());
    match error {
        Some(error) if status != StatusCode::OK => {
            format!("the response is {status} with the error '{}'", quote(error))
        }
        _ if answer.body.is_empty() => format!("the response is {status} without a body"),
        _ => format!("the response is {status}"),
    }
}

fn lossy_utf8(bytes: Vec<u8>) -> String {
    String::from_utf8_lossy(&bytes).into_owned()
}

/// A random number from 0 to 1.
fn random_fraction() -> f64 {
    // The first bits of a random uuid are random.
    f64::from(Uuid::new_v4().as_fields().0) / f64::from(u32::MAX)
}
