//! Protocols, cipher suites, client authentication, and TLS for clients only.

use std::collections::BTreeMap;

use rustls::{CipherSuite, ProtocolVersion};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

const AES: &str = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";

/// The version and cipher suite of a connection between two sets of settings.
async fn agree(
    server: &[(&str, &str)],
    client: &[(&str, &str)],
) -> Result<(ProtocolVersion, CipherSuite), String> {
    let server = load(&pem("server.pem", "ca.pem", server));
    let client = load(&pem("client.pem", "ca.pem", client));
    let (accepted, _) = shake(&server, &client, "localhost").await;
    let Stream::Accepted(stream) = accepted?.0 else {
        panic!("a server's stream is accepted");
    };
    let connection = stream.get_ref().1;
    let suite = connection.negotiated_cipher_suite().unwrap().suite();
    Ok((connection.protocol_version().unwrap(), suite))
}

#[tokio::test]
async fn protocols_and_cipher_suites_follow_settings() {
    let old = [("ssl.enabled.protocols", "TLSv1.2")];
    let new = [("ssl.enabled.protocols", "TLSv1.3")];
    let aes = [("ssl.cipher.suites", AES)];
    let (version, _) = agree(&[], &[]).await.unwrap();
    assert_eq!(version, ProtocolVersion::TLSv1_3);
    let (version, _) = agree(&[], &old).await.unwrap();
    assert_eq!(version, ProtocolVersion::TLSv1_2);
    let (_, suite) = agree(&aes, &[]).await.unwrap();
    assert_eq!(suite, CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384);
    let error = agree(&new, &old).await.unwrap_err();
    assert!(error.contains("no TLS version in common"), "{error}");
    let chacha = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256";
    let error = agree(&aes, &[("ssl.cipher.suites", chacha)])
        .await
        .unwrap_err();
    assert!(error.contains("no cipher suite in common"), "{error}");
}

const READ_BY_ALL: &str = "every user of this machine can read the file";

/// The findings about settings beside valid stores, one per line.
fn findings(others: &[(&str, &str)]) -> (bool, String) {
    let loaded = Tls::load(&pem("server.pem", "ca.pem", others), SecurityProtocol::Ssl);
    let (is_loaded, findings) = match loaded {
        Ok((_, findings)) => (true, findings),
        Err(findings) => (false, findings),
    };
    // A checkout's files can be read by all.
    let findings = findings.iter().filter(|it| !it.rule.ends_with(READ_BY_ALL));
    let lines: Vec<_> = findings.map(ToString::to_string).collect();
    (is_loaded, lines.join("\n"))
}

#[test]
fn key_file_that_every_user_can_read_is_warned_of() {
    use std::fs::{Permissions, copy, set_permissions};
    use std::os::unix::fs::PermissionsExt as _;

    let directory = tempfile::tempdir().unwrap();
    let key = directory.path().join("key.pem");
    copy(fixture("server.pem"), &key).unwrap();
    let location = key.to_str().unwrap();
    for (mode, is_warned) in [(0o644, true), (0o640, false), (0o600, false)] {
        set_permissions(&key, Permissions::from_mode(mode)).unwrap();
        let scope = pem(
            "server.pem",
            "ca.pem",
            &[("ssl.keystore.location", location)],
        );
        let (_, findings) = Tls::load(&scope, SecurityProtocol::Ssl).unwrap();
        let warned = findings.iter().any(|it| it.rule.ends_with(READ_BY_ALL));
        assert_eq!(warned, is_warned, "{mode:o}: {findings:?}");
    }
}

#[test]
fn unknown_protocols_and_suites_reported() {
    let both = format!("TLS_RSA_WITH_AES_128_CBC_SHA,{AES}");
    for (key, value, is_loaded, reason) in [
        ("ssl.enabled.protocols", "TLSv1.1,TLSv1.2", true, "TLSv1.1"),
        (
            "ssl.enabled.protocols",
            "TLSv1.1",
            false,
            "no longer secure",
        ),
        (
            "ssl.enabled.protocols",
            "TLSv1.4",
            false,
            "unknown protocol \"TLSv1.4\"",
        ),
        (
            "ssl.cipher.suites",
            both.as_str(),
            true,
            "ignored: TLS_RSA_WITH_AES_128_CBC_SHA",
        ),
        (
            "ssl.cipher.suites",
            "TLS_RSA_WITH_AES_128_CBC_SHA",
            false,
            "no cipher suite",
        ),
        (
            "ssl.endpoint.identification.algorithm",
            "LDAPS",
            false,
            "must be https",
        ),
        (
            "ssl.principal.mapping.rules",
            "RULE:a/b",
            false,
            "must be DEFAULT or RULE",
        ),
        (
            "ssl.principal.mapping.rules",
            "RULE:a/$1/",
            false,
            "replacement",
        ),
    ] {
        let (loads, text) = findings(&[(key, value)]);
        assert_eq!(loads, is_loaded, "{key}={value}: {text}");
        assert!(
            text.starts_with(key) && text.contains(reason),
            "{key}={value}: {text}"
        );
    }
    assert_eq!(findings(&[]), (true, String::new()));
}

#[tokio::test]
async fn principals_follow_the_mapping_rules() {
    let connect = async |rules: &str| {
        let texts = [
            ("ssl.client.auth", "required"),
            ("ssl.principal.mapping.rules", rules),
        ];
        let server = load(&pem("server.pem", "ca.pem", &texts));
        let client = load(&pem("client.pem", "ca.pem", &[]));
        let (accepted, _) = shake(&server, &client, "localhost").await;
        accepted.map(|(_, principal)| principal.name)
    };
    assert_eq!(
        connect("RULE:^CN=(.*?),.*$/$1/U,DEFAULT").await,
        Ok("CLIENT".to_owned())
    );
    let error = connect("RULE:^CN=admin$/super/").await.unwrap_err();
    assert!(error.contains("\"CN=client,O=Test\""), "{error}");
    assert!(connect("").await.is_err());
}

#[tokio::test]
async fn sasl_listener_requests_certificates_by_its_own_key_only() {
    for (key, is_requested) in [
        ("ssl.client.auth", false),
        ("listener.name.ctl.ssl.client.auth", true),
    ] {
        let scope = pem("server.pem", "ca.pem", &[(key, "required")]);
        let (server, _) = Tls::load(&scope, SecurityProtocol::SaslSsl).unwrap();
        let client = load(&pem("self.pem", "ca.pem", &[]));
        let (accepted, _) = shake(&server, &client, "localhost").await;
        assert_eq!(accepted.is_err(), is_requested, "{key}");
    }
}

#[tokio::test]
async fn sasl_listener_leaves_the_principal_to_sasl() {
    let texts = [
        ("listener.name.ctl.ssl.client.auth", "required"),
        ("ssl.principal.mapping.rules", "RULE:^CN=admin$/super/"),
    ];
    let scope = pem("server.pem", "ca.pem", &texts);
    let (server, _) = Tls::load(&scope, SecurityProtocol::SaslSsl).unwrap();
    let client = load(&pem("client.pem", "ca.pem", &[]));
    let (accepted, _) = shake(&server, &client, "localhost").await;
    assert!(accepted.unwrap().1.is_anonymous());
}

#[test]
fn expiry_is_that_of_first_expiring_certificate() {
    let expiry = load(&pem("expired.pem", "ca.pem", &[])).expiry().unwrap();
    assert_eq!(expiry.subject, "CN=expired,O=Test");
    assert_eq!(expiry.end.0, 978_307_200_000);
    assert_eq!(expiry.lifetime_ms, 366 * 86_400_000);
    let (loads, text) = findings(&[("ssl.keystore.location", &fixture("expired.pem"))]);
    assert!(
        loads && text.contains("\"CN=expired,O=Test\", which expired on 2001-01-01"),
        "{text}"
    );
}

#[test]
fn debug_output_contains_no_settings() {
    let text = format!("{:?}", load(&pem("server.pem", "ca.pem", &[])));
    assert_eq!(text, "Tls { .. }");
}

/// Options as in a JAAS entry.
fn options(texts: &[(&str, &str)]) -> Scope {
    let texts = texts.iter();
    let texts = texts.map(|(key, text)| ((*key).to_owned(), (*text).to_owned()));
    Scope::of(texts.collect::<BTreeMap<_, _>>())
}

#[tokio::test]
async fn client_checks_server_without_own_key_store() {
    let server = load(&pem("server.pem", "ca.pem", &[]));
    let ca = fixture("ca.pem");
    let trust = [
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &ca),
    ];
    let client = Tls::client(&options(&trust)).unwrap();
    assert_eq!(client.expiry(), None);
    let (_, connected) = shake(&server, &client, "localhost").await;
    connected.unwrap();
    let (_, connected) = shake(&server, &client, "example.com").await;
    assert!(connected.unwrap_err().contains("is not for the host"));
    assert_eq!(client.reload(&options(&trust)), Ok(false));

    let required = load(&pem(
        "server.pem",
        "ca.pem",
        &[("ssl.client.auth", "required")],
    ));
    let (accepted, _) = shake(&required, &client, "localhost").await;
    assert!(accepted.unwrap_err().contains("sent no certificate"));
    let keys = fixture("client.pem");
    let keys = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &keys),
    ];
    let client = Tls::client(&options(&[&trust[..], &keys].concat())).unwrap();
    let (accepted, _) = shake(&required, &client, "localhost").await;
    assert_eq!(accepted.unwrap().1.name, "CN=client,O=Test");
}

#[tokio::test]
async fn client_without_trust_store_rejects_unknown_cas() {
    // On a system without public CAs, such a client cannot be created.
    let Ok(client) = Tls::client(&options(&[])) else {
        return kraftd_test_support::skip_test("system CAs");
    };
    let server = load(&pem("server.pem", "ca.pem", &[]));
    let (_, connected) = shake(&server, &client, "localhost").await;
    assert!(connected.unwrap_err().contains("is not signed by a CA"));
}

#[test]
fn client_errors_name_the_key() {
    let missing = options(&[("ssl.truststore.location", "missing.jks")]);
    let error = Tls::client(&missing).unwrap_err().to_string();
    assert!(
        error.starts_with("ssl.truststore.location=missing.jks: cannot be read"),
        "{error}"
    );
}

#[tokio::test]
async fn plaintext_client_closed_without_an_alert() {
    let server = load(&pem("server.pem", "ca.pem", &[]));
    let (accepted, mut connected) = sockets().await;
    connected.write_all(&[0]).await.unwrap();
    let error = server.accept(accepted).await.unwrap_err();
    assert!(
        matches!(error, crate::transport::AcceptError::NotTls),
        "{error}"
    );
    let mut received = Vec::new();
    let _ = connected.read_to_end(&mut received).await;
    assert!(received.is_empty());
}
