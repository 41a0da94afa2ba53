//! Token requests and key files, compared with the results of Kafka's classes in
//! `fixtures/4.4.0/oauth`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kraftd_core::types::Timestamp;
use tokio::time::timeout;

use super::{Mock, answer};
use crate::auth::oauth::{Origin, TokenSource, Validator};
use crate::auth::tests::{entry, oauth};
use crate::transport::oauth::{load_keys, tokens};
use kraftd_config::Finding;

type Texts = BTreeMap<String, String>;

const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";

fn recorded() -> String {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../fixtures/4.4.0/oauth/bearer.tsv"
    );
    std::fs::read_to_string(path).unwrap()
}

fn texts(json: &str) -> Texts {
    serde_json::from_str(json).unwrap()
}

#[test]
fn invalid_settings_and_key_files_rejected_like_kafka() {
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
    file("no-keys.json", "{}");
    file("text.json", "text");
    file(
        "odd-keys.json",
        r#"{"keys":[{"kty":"RSA"},{"kty":"odd"},{}]}"#,
    );
    let mut count = 0;
    for line in recorded().lines() {
        if let Some(keys) = line.strip_prefix("keys\t") {
            file("keys.json", keys);
        }
        let fields: Vec<&str> = line.split('\t').collect();
        let ["validator", "signed", config, options, outcome] = fields[..] else {
            continue;
        };
        count += 1;
        let mut config = texts(&config.replace("<dir>", directory.path().to_str().unwrap()));
        let handler = format!("{PACKAGE}OAuthBearerValidatorCallbackHandler");
        config.insert("sasl.server.callback.handler.class".to_owned(), handler);
        let scope = oauth(&config);
        let is_started = match Validator::new(&scope, &entry(&texts(options))) {
            Ok((validator, _)) => !load_keys(&scope, &validator).iter().any(Finding::refuses),
            Err(_) => false,
        };
        // Kafka starts without any key, and then rejects every token.
        let is_expected = outcome == "started" && !line.contains("odd-keys");
        assert_eq!(is_started, is_expected, "{line}");
    }
    assert_eq!(count, 27);
}

#[tokio::test]
async fn tokens_requested_and_validated_like_kafka() {
    let mut count = 0;
    for line in recorded().lines() {
        let fields: Vec<&str> = line.split('\t').collect();
        let [
            "retrieval",
            config,
            options,
            status,
            body,
            requests,
            first,
            ref outcome @ ..,
        ] = fields[..]
        else {
            continue;
        };
        count += 1;
        let (status, body) = (
            status.parse().unwrap(),
            serde_json::from_str::<String>(body),
        );
        let response = answer(status, "", &body.unwrap());
        let provider = Mock::start(move |_| response.clone()).await;
        let Some(source) = source(config, options, &provider.url("/token?x=y")) else {
            assert_eq!(outcome[0], "refused", "{line}");
            continue;
        };
        let Origin::Provider(request) = &source.origin else {
            panic!("{:?}", source.origin);
        };
        let result = tokio::select! {
            token = tokens::fetch(request) => {
                assert_eq!(requests, "1", "{line}");
                token
                    .and_then(|token| Ok(source.accept(&token, Timestamp(0), 0.0)?))
                    .map_err(|error| format!("{error:#}"))
            }
            _ = provider.received(2) => {
                assert_eq!(requests, "2", "{line}");
                Err("sent again and again".to_owned())
            }
        };
        assert_eq!(
            shown(&provider).await,
            serde_json::from_str::<String>(first).unwrap()
        );
        match outcome {
            // kraftd reads no scopes.
            ["refused", reason] if reason.contains("duplicates") => assert_eq!(result, Ok(())),
            ["token", _, expires] => {
                assert_eq!(result, Ok(()), "{line}");
                assert_eq!(
                    source.expires_at().unwrap().0.to_string(),
                    *expires,
                    "{line}"
                );
            }
            _ => assert!(result.is_err(), "{line}"),
        }
    }
    assert_eq!(count, 39);
}

/// The client side with these settings; `None` if they are invalid.
fn source(config: &str, options: &str, url: &str) -> Option<Arc<TokenSource>> {
    let mut config = texts(config);
    let handler = format!("{PACKAGE}OAuthBearerLoginCallbackHandler");
    for (key, value) in [
        ("sasl.login.callback.handler.class", handler.as_str()),
        ("sasl.oauthbearer.token.endpoint.url", url),
        ("sasl.login.retry.backoff.ms", "1"),
        ("sasl.login.retry.backoff.max.ms", "3600000"),
    ] {
        config.insert(key.to_owned(), value.to_owned());
    }
    let source = TokenSource::new(&oauth(&config), &entry(&texts(options)));
    source.ok().map(|(source, _)| source)
}

/// The first request, in the form of the recording.
async fn shown(provider: &Mock) -> String {
    let requests = timeout(Duration::from_secs(10), provider.received(1))
        .await
        .unwrap();
    let request = &requests[0];
    let mut text = request.line.clone();
    for name in [
        "Accept",
        "Authorization",
        "Cache-Control",
        "Content-Length",
        "Content-Type",
    ] {
        text += &format!("\n{name}: {}", request.header(name).unwrap());
    }
    format!("{text}\n\n{}", request.body)
}
