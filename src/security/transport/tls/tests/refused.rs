//! Settings and stores that prevent the start.

use super::*;

#[track_caller]
fn refused(scope: &Scope) -> String {
    let findings = Tls::load(scope, SecurityProtocol::Ssl).expect_err("must be refused");
    let findings = findings.iter().filter(|finding| finding.refuses());
    findings
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("\n")
}

fn store(keys: &str, password: &str) -> Scope {
    scope(&[
        ("ssl.keystore.location", &fixture(keys)),
        ("ssl.keystore.password", password),
        ("ssl.truststore.location", &fixture("trust.jks")),
    ])
}

#[test]
fn invalid_stores_rejected_with_key_and_reason() {
    for (scope, key, reason) in [
        (scope(&[]), "ssl.keystore.location", "is not set"),
        (
            store("keytool.jks", "wrong1"),
            "ssl.keystore.password",
            "does not open",
        ),
        (
            store("keytool.p12", "wrong1"),
            "ssl.keystore.password",
            "does not open",
        ),
        (
            store("two-passwords.jks", "secret"),
            "ssl.key.password",
            "does not open",
        ),
        (
            store("trust.jks", "secret"),
            "ssl.keystore.location",
            "without a private key",
        ),
        (
            store("trust.p12", "secret"),
            "ssl.keystore.location",
            "without a private key",
        ),
        (store("dsa.p12", "secret"), "ssl.keystore.location", "type"),
        (
            store("server.pem", "secret"),
            "ssl.keystore.location",
            "a PEM file",
        ),
        (
            store("missing.p12", "secret"),
            "ssl.keystore.location",
            "cannot be read",
        ),
        (
            pem("key-sec1.pem", "ca.pem", &[]),
            "ssl.keystore.location",
            "openssl pkcs8",
        ),
        (
            pem("key-pbes2.pem", "ca.pem", &[]),
            "ssl.keystore.location",
            "ssl.key.password",
        ),
        (
            pem("key-of-another.pem", "ca.pem", &[]),
            "ssl.keystore.location",
            "does not match",
        ),
        (
            pem("ca.pem", "ca.pem", &[]),
            "ssl.keystore.location",
            "PRIVATE KEY",
        ),
    ] {
        let text = refused(&scope);
        let names_key =
            text.starts_with(&format!("listener.name.ctl.{key}")) || text.starts_with(key);
        assert!(names_key && text.contains(reason), "{key} {reason}: {text}");
    }
}
