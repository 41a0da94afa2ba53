//! Successful connections.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::transport::aside;

#[tokio::test]
async fn both_sides_of_a_handshake_run_aside() {
    let tls = load(&pem("server.pem", "ca.pem", &[]));
    let (accepted, mut connected) = sockets().await;
    connected
        .write_all(&[super::super::HANDSHAKE_RECORD_TYPE])
        .await
        .unwrap();
    connected.shutdown().await.unwrap();
    assert!(aside::is_used_by(tls.accept(accepted)).await);
    assert!(aside::is_used_by(tls.connect(connected, "localhost")).await);
}

#[tokio::test]
async fn data_is_transferred_and_principal_is_the_subject() {
    let required = [("ssl.client.auth", "required")];
    let server = load(&pem("server.pem", "ca.pem", &required));
    let client = load(&pem("client.pem", "ca.pem", &[]));
    let (accepted, connected) = shake(&server, &client, "localhost").await;
    let (mut accepted, principal) = accepted.unwrap();
    let mut connected = connected.unwrap();
    assert_eq!(principal.to_string(), "User:CN=client,O=Test");
    connected.write_all(b"ping").await.unwrap();
    connected.flush().await.unwrap();
    let mut read = [0; 4];
    accepted.read_exact(&mut read).await.unwrap();
    assert_eq!(&read, b"ping");
}

#[tokio::test]
async fn every_store_format_works() {
    let forms = [
        ("keytool.p12", "trust.p12", "secret"),
        ("keytool.jks", "trust.jks", "secret"),
        ("keytool.p12", "trust.jks", "secret"),
        ("openssl.p12", "trust.jks", "secret"),
        ("openssl-legacy.p12", "trust.jks", "secret"),
        ("two-passwords.jks", "trust.jks", "other1"),
    ];
    for (keys, trust, key_password) in forms {
        let server = load(&scope(&[
            ("ssl.keystore.location", &fixture(keys)),
            ("ssl.keystore.password", "secret"),
            ("ssl.key.password", key_password),
            ("ssl.truststore.location", &fixture(trust)),
            ("ssl.truststore.password", "secret"),
        ]));
        // A key store can be the trust store for its own certificates.
        let client = load(&scope(&[
            ("ssl.keystore.location", &fixture(keys)),
            ("ssl.keystore.password", "secret"),
            ("ssl.key.password", key_password),
            ("ssl.truststore.location", &fixture(keys)),
            ("ssl.truststore.password", "secret"),
        ]));
        let (accepted, connected) = shake(&server, &client, "localhost").await;
        connected.unwrap_or_else(|error| panic!("{keys}: {error}"));
        assert!(accepted.unwrap().1.is_anonymous(), "{keys}");
    }
}

#[tokio::test]
async fn pem_texts_and_encrypted_keys_work() {
    let client = load(&pem("client.pem", "ca.pem", &[]));
    let text = std::fs::read_to_string(fixture("server.pem")).unwrap();
    let (text, ca) = (
        text.replace('\n', " "),
        std::fs::read_to_string(fixture("ca.pem")).unwrap(),
    );
    let inline = scope(&[
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", &text),
        ("ssl.keystore.certificate.chain", &text),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", &ca),
    ]);
    let password = [("ssl.key.password", "secret")];
    let encrypted = |name| pem(name, "ca.pem", &password);
    for server in [
        inline,
        encrypted("key-pbes2.pem"),
        encrypted("key-3des.pem"),
    ] {
        let (accepted, connected) = shake(&load(&server), &client, "localhost").await;
        connected.unwrap();
        accepted.unwrap();
    }
}
