//! Keys and tokens of a mock identity provider.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hyper::header::HeaderValue;
use kraftd_core::types::Timestamp;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Mock, answer};
use crate::auth::ServerStep;
use crate::auth::oauth::{HttpUrl, Proxies, TokenSource, Trust, Validator};
use crate::auth::tests::{entry, oauth};
use crate::transport::oauth::http::{Call, Client};
use crate::transport::oauth::{follow_keys, follow_tokens, load_keys, load_token};
use crate::transport::{Tls, wall_clock};
use kraftd_config::{Scope, SecurityProtocol};

const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";
/// Much longer than any of these tests takes.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The recorded key set, and a token of its key `rsa` with the time at which it was valid.
fn recorded() -> (Value, String, Timestamp) {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../fixtures/4.4.0/oauth/bearer.tsv"
    );
    let text = std::fs::read_to_string(path).unwrap();
    let line = |start: &str| {
        text.lines()
            .find_map(|line| line.strip_prefix(start))
            .unwrap()
    };
    let mut token = line("token\trsa RS256\t").split('\t');
    let now = Timestamp(token.next().unwrap().parse().unwrap());
    let [message]: [String; 1] = serde_json::from_str(token.next().unwrap()).unwrap();
    (serde_json::from_str(line("keys\t")).unwrap(), message, now)
}

fn signed(url: &str, others: &[(&str, &str)]) -> Scope {
    let handler = format!("{PACKAGE}OAuthBearerValidatorCallbackHandler");
    let settings = [
        ("sasl.server.callback.handler.class", handler.as_str()),
        ("sasl.oauthbearer.jwks.endpoint.url", url),
        ("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "1"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.expected.issuer", "https://issuer"),
    ];
    let settings = settings.iter().chain(others);
    let settings = settings.map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    oauth(&settings.collect())
}

fn validator(url: &str, others: &[(&str, &str)]) -> Arc<Validator> {
    let scope = signed(url, others);
    let (validator, _) = Validator::new(&scope, &entry(&BTreeMap::new())).unwrap();
    assert_eq!(load_keys(&scope, &validator), []);
    validator
}

fn is_accepted(validator: &Arc<Validator>, message: &str, now: Timestamp) -> bool {
    let step = validator.start().step(message.as_bytes(), now).unwrap();
    matches!(step, ServerStep::Done(..))
}

fn spawn(future: impl Future<Output = ()> + Send + 'static) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(future);
    tasks
}

async fn until(condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TIMEOUT, wait).await.unwrap();
}

#[tokio::test]
async fn token_with_unknown_key_triggers_refresh() {
    let (keys, message, now) = recorded();
    let old = json!({ "keys": [keys["keys"][1]] });
    let provider = Mock::start(move |count| {
        answer(200, "", &if count == 0 { &old } else { &keys }.to_string())
    });
    let provider = provider.await;
    let validator = validator(&provider.url("/keys"), &[]);
    let source = validator.key_source().unwrap();
    let _task = spawn(follow_keys(Arc::clone(&validator)));
    until(|| source.keys.load().len() == 1).await;
    assert!(!is_accepted(&validator, &message, now));
    until(|| source.keys.load().len() > 1).await;
    assert!(is_accepted(&validator, &message, now));
    assert_eq!(provider.requests().len(), 2);
}

#[tokio::test]
async fn old_keys_kept_when_provider_fails() {
    let (keys, message, now) = recorded();
    let provider = Mock::start(move |count| match count {
        0 => answer(500, "", ""),
        1 => answer(200, "", &keys.to_string()),
        2 => answer(200, "", "{}"),
        3 => answer(200, "content-length: 99999999\r\n", ""),
        4 => "no HTTP".to_owned(),
        _ => answer(404, "", &keys.to_string()),
    });
    let provider = provider.await;
    let refresh = ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "1");
    let validator = validator(&provider.url("/keys"), &[refresh]);
    let _task = spawn(follow_keys(Arc::clone(&validator)));
    timeout(TIMEOUT, provider.received(7)).await.unwrap();
    assert!(is_accepted(&validator, &message, now));
}

#[tokio::test]
async fn changed_key_file_reloaded() {
    let (keys, message, now) = recorded();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        file.path(),
        json!({ "keys": [keys["keys"][1]] }).to_string(),
    )
    .unwrap();
    let validator = validator(&format!("file:{}", file.path().display()), &[]);
    let _task = spawn(follow_keys(Arc::clone(&validator)));
    assert!(!is_accepted(&validator, &message, now));
    std::fs::write(file.path(), keys.to_string()).unwrap();
    until(|| is_accepted(&validator, &message, now)).await;
}

#[tokio::test]
async fn follow_keys_returns_when_listener_needs_none() {
    let scope = oauth(&BTreeMap::new());
    let (validator, _) = Validator::new(&scope, &entry(&BTreeMap::new())).unwrap();
    assert_eq!(load_keys(&scope, &validator), []);
    timeout(TIMEOUT, follow_keys(validator)).await.unwrap();
}

fn token(expires_in_ms: i64) -> String {
    let expires = (wall_clock().0 + expires_in_ms) as f64 / 1000.0;
    let claims = URL_SAFE_NO_PAD.encode(json!({ "sub": "ann", "exp": expires }).to_string());
    format!("e30.{claims}.AA")
}

fn token_source(url: &str) -> Arc<TokenSource> {
    let handler = format!("{PACKAGE}OAuthBearerLoginCallbackHandler");
    let settings = [
        ("sasl.login.callback.handler.class", handler.as_str()),
        ("sasl.oauthbearer.token.endpoint.url", url),
        ("sasl.oauthbearer.client.credentials.client.id", "id"),
        (
            "sasl.oauthbearer.client.credentials.client.secret",
            "secret",
        ),
    ];
    let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let scope = oauth(&settings.into());
    let (source, _) = TokenSource::new(&scope, &entry(&BTreeMap::new())).unwrap();
    assert_eq!(load_token(&scope, &source), []);
    source
}

#[tokio::test]
async fn own_token_renewed_before_expiry() {
    let provider = Mock::start(|count| {
        let token = token(if count == 0 { 2_000 } else { 3_600_000 });
        answer(200, "", &json!({ "access_token": token }).to_string())
    });
    let provider = provider.await;
    let source = token_source(&provider.url("/token"));
    assert!(source.start(wall_clock()).is_err());
    let _task = spawn(follow_tokens(Arc::clone(&source)));
    until(|| source.expires_at().is_some()).await;
    until(|| source.expires_at().unwrap().0 > wall_clock().0 + 60_000).await;
    assert!(source.start(wall_clock()).is_ok());
    assert_eq!(provider.requests().len(), 2);
}

#[test]
fn token_from_file_or_options_loaded_at_startup() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), token(60_000) + "\n").unwrap();
    let source = token_source(&format!("file:{}", file.path().display()));
    assert!(source.start(wall_clock()).is_ok());
    let options = ("unsecuredLoginStringClaim_sub".to_owned(), "ann".to_owned());
    let scope = oauth(&BTreeMap::new());
    let (source, _) = TokenSource::new(&scope, &entry(&[options].into())).unwrap();
    assert_eq!(load_token(&scope, &source), []);
    assert!(source.start(wall_clock()).is_ok());
}

fn client(timeout: Duration) -> Client {
    Client {
        tls: None,
        connect_timeout: TIMEOUT,
        read_timeout: timeout,
    }
}

fn call() -> Call {
    Call {
        form: Some("k=v".into()),
        authorization: Some(HeaderValue::from_static("Basic x")),
        ..Call::like_java(&Proxies::default())
    }
}

/// Compared with recorded requests of Java 17's `HttpURLConnection`.
#[tokio::test]
async fn redirects_followed_like_java() {
    for (status, is_followed, line, body) in [
        (300, true, "GET /b?q", ""),
        (301, true, "GET /b?q", ""),
        (302, true, "GET /b?q", ""),
        (303, true, "GET /b?q", ""),
        (304, false, "", ""),
        (307, true, "POST /b?q", "k=v"),
        (308, false, "", ""),
    ] {
        let there = Mock::start(|_| answer(200, "", "ok")).await;
        let location = format!("Location: {}\r\n", there.url("/b?q"));
        let here = Mock::start(move |_| answer(status, &location, "")).await;
        let url = HttpUrl::parse(&here.url("/a")).unwrap();
        let answer = client(TIMEOUT).send(&url, call()).await.unwrap();
        assert_eq!(answer.status == 200, is_followed, "{status}");
        let requests = there.requests();
        assert_eq!(requests.len(), usize::from(is_followed), "{status}");
        for request in requests {
            assert_eq!((request.line.as_str(), request.body.as_str()), (line, body));
            // The other server receives no credentials.
            assert_eq!(request.header("authorization"), None, "{status}");
        }
    }
}

#[tokio::test]
async fn redirect_on_same_server_keeps_credentials() {
    let server = Mock::start(|count| match count {
        0 => answer(307, "Location: b?from=http://a\r\n", ""),
        1 => answer(307, "Location: https://127.0.0.1/c\r\n", ""),
        _ => answer(200, "", ""),
    });
    let server = server.await;
    let url = HttpUrl::parse(&server.url("/a")).unwrap();
    let answer = client(TIMEOUT).send(&url, call()).await.unwrap();
    // A redirect to another scheme is not followed.
    assert_eq!(answer.status, 307);
    let requests = server.requests();
    assert_eq!(requests.len(), 2);
    assert_eq!(requests[1].line, "POST /b?from=http://a");
    assert_eq!(requests[1].header("authorization"), Some("Basic x"));
}

#[tokio::test]
async fn endless_oversized_or_late_response_rejected() {
    let server = Mock::start(|_| answer(302, "Location: /a\r\n", "")).await;
    let url = HttpUrl::parse(&server.url("/a")).unwrap();
    let error = client(TIMEOUT)
        .send(&url, call())
        .await
        .err()
        .unwrap()
        .to_string();
    assert!(error.ends_with("more than 20 redirects"), "{error}");
    let server =
        Mock::start(|_| answer(200, "", &"x".repeat(crate::transport::oauth::BYTES_MAX + 1))).await;
    let url = HttpUrl::parse(&server.url("/a")).unwrap();
    let error = client(TIMEOUT)
        .send(&url, call())
        .await
        .err()
        .unwrap()
        .to_string();
    assert!(error.ends_with("has more than 524288 bytes"), "{error}");
    let server = Mock::start(|_| String::new()).await;
    let url = HttpUrl::parse(&server.url("/a?secret")).unwrap();
    let error = client(Duration::from_millis(10))
        .send(&url, call())
        .await
        .err()
        .unwrap();
    assert!(!format!("{error:?}").contains("secret"), "{error:?}");
    let port = server.port;
    let expected = format!("http://127.0.0.1:{port}/a: no complete response within 10 ms");
    assert_eq!(error.to_string(), expected);
}

#[tokio::test]
async fn caller_selects_redirects_and_limit() {
    let body = "x".repeat(crate::transport::oauth::BYTES_MAX + 1);
    let server = Mock::start(move |_| answer(302, "Location: /b\r\n", &body)).await;
    let url = HttpUrl::parse(&server.url("/a")).unwrap();
    let call = Call {
        bytes_max: crate::transport::oauth::BYTES_MAX + 1,
        ..Call::default()
    };
    assert_eq!(client(TIMEOUT).send(&url, call).await.unwrap().status, 302);
    assert_eq!(server.requests().len(), 1);
}

#[tokio::test]
async fn https_server_must_be_trusted() {
    let file = |name: &str| format!("{}/../../fixtures/tls/{name}", env!("CARGO_MANIFEST_DIR"));
    let texts = [
        ("ssl.keystore.type", "PEM".to_owned()),
        ("ssl.keystore.location", file("server.pem")),
    ];
    let texts = texts.map(|(key, text)| (key.to_owned(), text));
    let (tls, _) = Tls::load(&Scope::of(texts.into()), SecurityProtocol::Ssl).unwrap();
    let (keys, _, _) = recorded();
    let provider = Mock::start_with(Some(tls), move |_| answer(200, "", &keys.to_string())).await;
    let url = format!("https://localhost:{}/keys", provider.port);
    for (trust, is_trusted) in [("ca.pem", true), ("elsewhere.pem", false)] {
        let options = [
            ("ssl.truststore.type", "PEM".to_owned()),
            ("ssl.truststore.location", file(trust)),
        ];
        let options = options.map(|(key, text)| (key.to_owned(), text));
        let (url, trust) = (HttpUrl::parse(&url).unwrap(), Trust(options.into()));
        let client = Client::new(&url, &trust, [TIMEOUT; 2]).await.unwrap();
        let result = client.send(&url, Call::default()).await;
        assert_eq!(result.is_ok(), is_trusted, "{:?}", result.err());
    }
}

#[test]
fn missing_trust_store_reported_at_startup() {
    let options = [(
        "ssl.truststore.location".to_owned(),
        "/nowhere/trust.p12".to_owned(),
    )];
    let scope = signed("https://127.0.0.1/keys", &[]);
    let (validator, _) = Validator::new(&scope, &entry(&options.into())).unwrap();
    let findings = load_keys(&scope, &validator);
    assert!(
        matches!(&findings[..], [one] if one.refuses()),
        "{findings:#?}"
    );
}
