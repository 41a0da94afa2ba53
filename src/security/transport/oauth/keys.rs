//! The keys of an identity provider.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use hyper::StatusCode;
use tokio::time::{Instant, sleep, sleep_until};

use super::failures::{FailureLogLimiter, RetryBackoff};
use super::http::{Call, Client};
use super::{check_truststore, config_error, file};
use crate::auth::oauth::{Endpoint, HttpUrl, KeySet, KeySource, Validator};
use kraftd_config::{Finding, Scope};

const JWKS_URL_CONFIG: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// The interval of checks for a changed file.
const FILE_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Java's timeout for key sets.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The minimum time between refreshes for tokens with unknown keys, as in Java.
const UNKNOWN_KEY_REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The backoff after all retries have failed. It is shorter without keys, because no client can
/// authenticate then.
const BACKOFF_WITHOUT_KEYS: Duration = Duration::from_secs(10);
const BACKOFF_WITH_KEYS: Duration = Duration::from_secs(60);

/// Reads the keys for a listener's signed tokens if they come from a file, and the trust store if
/// they come over https.
#[must_use]
pub fn load_keys(scope: &Scope, validator: &Validator) -> Vec<Finding> {
    let Some(source) = validator.key_source() else {
        return Vec::new();
    };
    let path = match &source.endpoint {
        Endpoint::File(path) => path,
        Endpoint::Http(url) => return check_truststore(scope, url, &source.trust),
    };

    match file::read(path).and_then(|text| Ok(KeySet::parse(&text)?)) {
        Ok(keys) => {
            source.keys.store(Arc::new(keys));
            Vec::new()
        }
        Err(error) => {
            let value = source.endpoint.to_string();
            let rule = format!("yields no keys to validate tokens: {error:#}");
            let fix = "point it to a readable JWKS file";
            vec![config_error(scope, JWKS_URL_CONFIG, &value, &rule, fix)]
        }
    }
}

/// Refreshes the keys of a listener as long as the node runs. Returns immediately if the listener
/// needs none.
pub async fn follow_keys(validator: Arc<Validator>) {
    let Some(source) = validator.key_source() else {
        return;
    };
    match &source.endpoint {
        Endpoint::File(path) => follow_file(source, path).await,
        Endpoint::Http(url) => follow_url(source, url).await,
    }
}

async fn follow_file(source: &KeySource, path: &Path) {
    let mut failures = FailureLogLimiter::default();
    let mut last = Vec::new();
    loop {
        match file::read_async(path.to_owned()).await {
            Ok(text) if text == last => {}
            Ok(text) => {
                let keys = KeySet::parse(&text).map_err(Into::into);
                update_keys(source, keys, &mut failures);
                last = text;
            }
            Err(error) => update_keys(source, Err(error), &mut failures),
        }
        sleep(FILE_POLL_INTERVAL).await;
    }
}

async fn follow_url(source: &KeySource, url: &HttpUrl) {
    let mut failures = FailureLogLimiter::default();
    let mut expedited: Option<Instant> = None;
    loop {
        let started = Instant::now();
        let mut retries = RetryBackoff::new(source.retry_backoff, source.retry_max);
        let keys = loop {
            let keys = fetch(url, source).await;
            if keys.is_ok() || !retries.wait().await {
                break keys;
            }
        };

        let interval = match &keys {
            Ok(_) => source.refresh,
            Err(_) if source.keys.load().is_empty() => BACKOFF_WITHOUT_KEYS,
            Err(_) => source.refresh.min(BACKOFF_WITH_KEYS),
        };
        update_keys(source, keys, &mut failures);

        // A token with an unknown key causes an early refresh. Any client can send one, so these
        // refreshes are limited.
        let unknown_key = async {
            source.unknown_key.notified().await;
            if let Some(last) = expedited {
                sleep_until(last + UNKNOWN_KEY_REFRESH_INTERVAL).await;
            }
        };
        tokio::select! {
            () = sleep_until(started + interval) => {}
            () = unknown_key => expedited = Some(Instant::now()),
        }
    }
}

pub(super) async fn fetch(url: &HttpUrl, source: &KeySource) -> anyhow::Result<KeySet> {
    let client = Client::new(url, &source.trust, [TIMEOUT; 2]).await?;
    let answer = client.send(url, Call::like_java(&source.proxies)).await?;

    let status = answer.status;
    let responder = answer.source;
    ensure!(
        status == StatusCode::OK,
        "{responder}: the response is {status}"
    );
    KeySet::parse(&answer.body).context(responder)
}

/// Uses the new keys or, after a failure, keeps the old ones.
fn update_keys(source: &KeySource, keys: anyhow::Result<KeySet>, failures: &mut FailureLogLimiter) {
    let endpoint = &source.endpoint;
    match keys {
        Ok(keys) => {
            let count = keys.len();
            if failures.end() || source.keys.load().is_empty() {
                tracing::info!("Loaded {count} OAUTHBEARER keys from {endpoint}");
            }
            source.keys.store(Arc::new(keys));
        }
        Err(error) => {
            let reason = format!("{error:#}");
            if !failures.is_due(&reason) {
                return;
            }

            let consequence = if source.keys.load().is_empty() {
                "no client can authenticate with OAUTHBEARER until the keys are loaded"
            } else {
                "the old keys stay in use"
            };
            tracing::warn!(
                "Cannot load OAUTHBEARER keys from {endpoint} ({consequence}): {reason}"
            );
        }
    }
}
