//! Forms of HTTP responses, and proxies, compared with `endpoints.tsv`.

use serde_json::{Value, json};
use tokio::io::{AsyncWriteExt as _, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::{Mock, answer, receive};
use crate::auth::oauth::{Endpoint, Origin, TokenSource, Validator};
use crate::auth::tests::{entry, oauth};
use crate::transport::oauth::{keys, tokens};
use crate::transport::{Stream, Tls};
use kraftd_config::jvm::Options;
use kraftd_config::{Scope, SecurityProtocol};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fixtures");

fn rows(kind: &str) -> Vec<Vec<String>> {
    let text = std::fs::read_to_string(format!("{FIXTURES}/4.4.0/oauth/endpoints.tsv")).unwrap();
    let rows = text.lines().filter_map(|it| it.strip_prefix(kind));
    rows.map(|it| it.split('\t').skip(1).map(Into::into).collect())
        .collect()
}

/// Each character of a recorded response stands for a byte.
fn bytes(json: &str) -> Vec<u8> {
    let text: String = serde_json::from_str(json).unwrap();
    text.chars().map(|it| u8::try_from(it).unwrap()).collect()
}

fn texts(object: Value) -> std::collections::BTreeMap<String, String> {
    serde_json::from_value(object).unwrap()
}

/// Requests a token, then the key set, each once. Returns the errors.
async fn fetch(url: &str, jvm: &str) -> [Option<String>; 2] {
    let package = "org.apache.kafka.common.security.oauthbearer.OAuthBearer";
    let scope = oauth(&texts(json!({
        "sasl.server.callback.handler.class": format!("{package}ValidatorCallbackHandler"),
        "sasl.login.callback.handler.class": format!("{package}LoginCallbackHandler"),
        "sasl.login.retry.backoff.max.ms": "0",
        "sasl.oauthbearer.jwks.endpoint.url": url,
        "sasl.oauthbearer.token.endpoint.url": url,
        "sasl.oauthbearer.expected.audience": "kafka",
        "sasl.oauthbearer.expected.issuer": "idp",
    })));
    let jaas = entry(&texts(json!({
        "clientId": "me",
        "clientSecret": "pw",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": format!("{FIXTURES}/tls/ca.pem"),
    })));
    let jvm = Options::of(jvm);
    let (tokens, _) = TokenSource::with_jvm(&scope, &jaas, &jvm).unwrap();
    let (validator, _) = Validator::with_jvm(&scope, &jaas, &jvm).unwrap();
    let source = validator.key_source().unwrap();
    let (Origin::Provider(request), Endpoint::Http(url)) = (&tokens.origin, &source.endpoint)
    else {
        panic!("{url}");
    };
    let token = tokens::fetch(request).await;
    [token.err(), keys::fetch(url, source).await.err()]
        .map(|error| error.map(|error| format!("{error:#}")))
}

/// Closes its connections without TLS's close_notify.
async fn https_provider(response: Vec<u8>) -> Mock {
    let store = json!({
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": format!("{FIXTURES}/tls/server.pem"),
    });
    let (tls, _) = Tls::load(&Scope::of(texts(store)), SecurityProtocol::Ssl).unwrap();
    Mock::start_with(Some(tls), move |_| response.clone()).await
}

#[tokio::test]
async fn responses_read_like_by_kafka() {
    let rows = rows("response");
    assert_eq!(rows.len(), 22);
    for row in rows {
        let response = bytes(&row[1]);
        let secure = https_provider(response.clone()).await;
        let plain = Mock::start(move |_| response.clone()).await;
        for url in [plain.url("/"), format!("https://localhost:{}", secure.port)] {
            let errors = fetch(&url, "").await;
            let own = errors.each_ref().map(|it| it.is_none().to_string());
            assert_eq!(own.each_ref(), [&row[3], &row[2]], "{}: {errors:?}", row[0]);
        }
    }
}

#[tokio::test]
async fn proxy_receives_the_requests_of_java_and_is_named_in_errors() {
    let rows = rows("proxied");
    assert_eq!(rows.len(), 4);
    for row in rows {
        let proxy = Mock::start(|_| answer(407, "", "log in")).await;
        let jvm = format!("-DproxyHost=127.0.0.1 -DproxyPort={}", proxy.port);
        for error in fetch(&row[0], &jvm).await.map(Option::unwrap) {
            let name = format!("through the proxy 127.0.0.1:{} (-DproxyHost)", proxy.port);
            assert!(error.contains(&name) && error.contains("407"), "{error}");
        }
        let request = &proxy.requests()[0];
        let header = |name| request.header(name).unwrap_or_default();
        let own = [&request.line, header("host"), header("authorization")];
        assert_eq!(own, row[1..]);
    }
}

#[tokio::test]
async fn certificate_behind_a_tunnel_must_be_for_the_provider() {
    let provider = https_provider(bytes(&rows("response")[0][1])).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = proxy.local_addr().unwrap().port();
    let jvm = format!("-Dhttps.proxyHost=localhost -Dhttps.proxyPort={port} -Dhttp.nonProxyHosts=");
    let tunnels = async {
        loop {
            let mut client = BufReader::new(Stream::Plain(proxy.accept().await.unwrap().0));
            assert!(receive(&mut client).await.line.starts_with("CONNECT "));
            let mut server = TcpStream::connect(("127.0.0.1", provider.port)).await;
            let established = b"HTTP/1.0 200 Connection established\r\n\r\n";
            client.write_all(established).await.unwrap();
            // Either side may reset its connection.
            let _ = copy_bidirectional(&mut client, server.as_mut().unwrap()).await;
        }
    };
    let requests = async {
        // Only the proxy leads from its port to the provider.
        let errors = fetch(&format!("https://localhost:{port}/a"), &jvm).await;
        assert_eq!(errors, [None, None]);
        for error in fetch("https://idp.invalid/a", &jvm)
            .await
            .map(Option::unwrap)
        {
            assert!(error.contains("is not for the host"), "{error}");
        }
    };
    tokio::select! {
        () = tunnels => {}
        () = requests => {}
    }
    let lines: Vec<_> = provider.requests().into_iter().map(|it| it.line).collect();
    assert_eq!(lines, ["POST /a", "GET /a"]);
}
