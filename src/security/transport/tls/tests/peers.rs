//! Accepted and rejected peer certificates in both directions, with the log messages.

use tokio::io::AsyncReadExt as _;

use super::*;

/// A server that has `keys`, a client that trusts `trust`.
async fn server(
    keys: &str,
    trust: &str,
    host: &str,
    others: &[(&str, &str)],
) -> Result<(), String> {
    let server = load(&pem(keys, "ca.pem", &[]));
    let client = load(&pem("client.pem", trust, others));
    let (_, connected) = shake(&server, &client, host).await;
    connected.map(|_| ())
}

/// A client that has `keys`, a server that trusts `trust`.
async fn client(keys: &str, trust: &str, auth: &str) -> Result<String, String> {
    let server = load(&pem("server.pem", trust, &[("ssl.client.auth", auth)]));
    let client = load(&pem(keys, "ca.pem", &[]));
    let (accepted, _) = shake(&server, &client, "localhost").await;
    accepted.map(|(_, principal)| principal.name)
}

#[tokio::test]
async fn servers_accepted_like_java() {
    for (keys, trust, host) in [
        ("server.pem", "ca.pem", "localhost"),
        ("server.pem", "ca.pem", "127.0.0.1"),
        ("server.pem", "ca.pem", "node1.Kafka.test"),
        ("chained.pem", "ca.pem", "localhost"),
        ("chained.pem", "between.pem", "localhost"),
        ("named.pem", "ca.pem", "localhost"),
        ("addressed.pem", "ca.pem", "localhost"),
        ("v1.pem", "ca.pem", "localhost"),
        ("v1-chained.pem", "ca.pem", "localhost"),
        ("ca-leaf.pem", "ca.pem", "localhost"),
        ("self.pem", "self.pem", "localhost"),
        ("expired.pem", "expired.pem", "localhost"),
    ] {
        let result = server(keys, trust, host, &[]).await;
        assert_eq!(result, Ok(()), "{keys} {trust} {host}");
    }
}

#[tokio::test]
async fn invalid_servers_rejected_with_reason() {
    for (keys, trust, host, reason) in [
        (
            "server.pem",
            "self.pem",
            "localhost",
            "is not signed by a CA in the truststore",
        ),
        ("forged.pem", "ca.pem", "localhost", "signature"),
        (
            "expired.pem",
            "ca.pem",
            "localhost",
            "expired on 2001-01-01",
        ),
        (
            "future.pem",
            "ca.pem",
            "localhost",
            "is not valid before 2100-01-01",
        ),
        ("purpose.pem", "ca.pem", "localhost", "purpose"),
        (
            "server.pem",
            "ca.pem",
            "example.com",
            "\"example.com\" (names: localhost, *.kafka.test)",
        ),
        ("server.pem", "ca.pem", "127.0.0.2", "(names: 127.0.0.1)"),
        (
            "named.pem",
            "ca.pem",
            "127.0.0.1",
            "(it has no names of this type)",
        ),
        (
            "elsewhere.pem",
            "ca.pem",
            "localhost",
            "(names: elsewhere.test)",
        ),
        ("v1.pem", "ca.pem", "example.com", "(names: localhost)"),
        ("v1.pem", "self.pem", "localhost", "is not signed"),
        ("v1-forged.pem", "ca.pem", "localhost", "is not signed"),
        ("v1-torn.pem", "ca.pem", "localhost", "is not signed"),
        ("v1-by-leaf.pem", "ca.pem", "localhost", "must not sign"),
        ("v1-narrow.pem", "ca.pem", "localhost", "must not sign"),
        (
            "ca-leaf-expired.pem",
            "ca.pem",
            "localhost",
            "expired on 2001-01-01",
        ),
        (
            "ca-leaf-future.pem",
            "ca.pem",
            "localhost",
            "is not valid before 2100-01-01",
        ),
        ("ca-leaf-forged.pem", "ca.pem", "localhost", "sign"),
        ("ca-leaf-purpose.pem", "ca.pem", "localhost", "purpose"),
        ("ca-leaf-critical.pem", "ca.pem", "localhost", ""),
    ] {
        let result = server(keys, trust, host, &[]).await;
        let error = result.expect_err(keys);
        assert!(error.contains(reason), "{keys}: {error}");
    }
}

#[tokio::test]
async fn strict_setting_rejects_certificates_that_only_java_accepts() {
    let strict = [("kraftd.ssl.strict.certificates", "true")];
    for (keys, trust, is_accepted) in [
        ("server.pem", "ca.pem", true),
        ("bare.pem", "bare.pem", true),
        ("v1.pem", "ca.pem", false),
        ("ca-leaf.pem", "ca.pem", false),
        ("server.pem", "server.pem", false),
        ("expired.pem", "expired.pem", false),
    ] {
        let result = server(keys, trust, "localhost", &strict).await;
        assert_eq!(result.is_ok(), is_accepted, "{keys} {trust}: {result:?}");
    }
}

#[tokio::test]
async fn host_name_ignored_when_the_algorithm_is_empty() {
    let off = [("ssl.endpoint.identification.algorithm", "")];
    assert_eq!(
        server("server.pem", "ca.pem", "example.com", &off).await,
        Ok(())
    );
}

#[tokio::test]
async fn clients_checked_if_listener_requests_certificates() {
    let name = |name: &str| Ok(name.to_owned());
    for auth in ["requested", "required"] {
        for keys in ["client.pem", "v1.pem", "ca-leaf.pem"] {
            assert!(client(keys, "ca.pem", auth).await.is_ok(), "{keys} {auth}");
        }
        for keys in ["expired.pem", "forged.pem", "v1-forged.pem", "future.pem"] {
            assert!(client(keys, "ca.pem", auth).await.is_err(), "{keys} {auth}");
        }
    }
    assert_eq!(
        client("forged.pem", "ca.pem", "none").await,
        name("ANONYMOUS")
    );
    // The server names its trusted CAs, and the client has no certificate from them.
    assert_eq!(
        client("self.pem", "ca.pem", "requested").await,
        name("ANONYMOUS")
    );
    let error = client("self.pem", "ca.pem", "required").await.unwrap_err();
    assert!(error.contains("sent no certificate"), "{error}");
}

#[test]
fn outdated_certificate_causes_a_warning_that_names_the_cause() {
    for (keys, cause) in [
        ("v1.pem", "version 1"),
        ("ca-leaf.pem", "a CA certificate"),
        ("named.pem", "only in the CN"),
    ] {
        let warns = |keys| {
            let (_, found) = Tls::load(&pem(keys, "ca.pem", &[]), SecurityProtocol::Ssl).unwrap();
            found.iter().any(|it| it.rule.ends_with(cause))
        };
        assert!(warns(keys) && !warns("server.pem"), "{keys}");
    }
}

#[tokio::test]
async fn client_with_a_certificate_of_another_ca_names_the_issuer() {
    for version in ["TLSv1.2", "TLSv1.3"] {
        let settings = [
            ("ssl.client.auth", "required"),
            ("ssl.enabled.protocols", version),
        ];
        let server = load(&pem("server.pem", "ca.pem", &settings));
        let client = load(&pem("server-only.pem", "ca.pem", &[]));
        let error = match shake(&server, &client, "localhost").await.1 {
            Ok(mut stream) => stream.read_u8().await.unwrap_err().to_string(),
            Err(error) => error,
        };
        let expected = "that it trusts (CN=Test CA,O=Test), but the issuer of this node's \
                        certificate (CN=server,O=Test) is CN=Other CA,O=Test";
        assert!(error.ends_with(expected), "{version}: {error}");
    }
}
