//! Errors that are built next to a password, a token or a private key must not contain it.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kraftd_core::types::Timestamp;

use crate::auth::oauth::{HttpUrl, KeySet, Request, TokenSource};
use crate::auth::tests::entry;
use crate::auth::{AuthError, Mechanisms, NoCredentials, SaslCredentials, ServerStep};
use crate::transport::Tls;
use crate::transport::http::HttpError;
use kraftd_config::Scope;

const SECRET: &str = "Tea4Two";
const NOW: Timestamp = Timestamp(1_000_000);

#[track_caller]
fn assert_hides(error: &(impl Display + Debug), secret: &str) {
    let shown = format!("{error:#} {error:?}");
    assert!(!shown.contains(secret), "{shown}");

    // `Debug` shows a byte slice as a list of numbers.
    let bytes = format!("{:?}", secret.as_bytes());
    assert!(!shown.contains(bytes.trim_matches(['[', ']'])), "{shown}");
}

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    let pairs = pairs.iter();
    pairs
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect()
}

fn fixture(name: &str) -> String {
    format!("{}/../../fixtures/tls/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// A listener that accepts one mechanism, and authenticates with it.
fn listener(mechanism: &str, module: &str, options: &str) -> Scope {
    let key = format!("{}.sasl.jaas.config", mechanism.to_lowercase());
    let entry = format!("org.apache.kafka.common.security.{module} required {options};");
    Scope::of(map(&[
        ("sasl.enabled.mechanisms", mechanism),
        ("sasl.mechanism.controller.protocol", mechanism),
        (&key, &entry),
    ]))
}

/// The error of a listener for a client that starts with `message`.
fn rejection(scope: &Scope, mechanism: &str, message: &str) -> AuthError {
    let (mechanisms, _) = Mechanisms::new(scope, Arc::new(NoCredentials)).unwrap();
    let mut server = mechanisms.start(mechanism).unwrap();
    match server.step(message.as_bytes(), NOW) {
        Err(error) => error,
        // OAUTHBEARER fails only after the client's acknowledgement.
        Ok(_) => server.step(b"\x01", NOW).unwrap_err(),
    }
}

#[test]
fn keystore_errors_hide_passwords() {
    for (name, store_password) in [
        ("keytool.jks", SECRET),
        ("keytool.p12", SECRET),
        ("keytool.jks", "secret"),
        ("keytool.p12", "secret"),
        ("server.pem", SECRET),
    ] {
        let scope = Scope::of(map(&[
            ("ssl.keystore.location", &fixture(name)),
            ("ssl.keystore.password", store_password),
            ("ssl.key.password", SECRET),
            ("ssl.truststore.location", &fixture("trust.jks")),
        ]));
        assert_hides(&Tls::client(&scope).unwrap_err(), SECRET);
    }
}

#[test]
fn errors_of_malformed_pem_hide_the_private_key() {
    let pem = std::fs::read_to_string(fixture("server.pem")).unwrap();
    let (_, rest) = pem.split_once("-----BEGIN PRIVATE KEY-----").unwrap();
    let (body, _) = rest.split_once("-----END").unwrap();
    let first_line = body.split_whitespace().next().unwrap();

    for key in [
        format!("-----BEGIN PRIVATE KEY{body}-----END PRIVATE KEY-----"),
        format!("-----BEGIN PRIVATE KEY--{body}-----END PRIVATE KEY-----\n{pem}"),
        format!("-----BEGIN PRIVATE KEY-----{body}"),
        format!("-----BEGIN PRIVATE KEY-----{body}?-----END PRIVATE KEY-----"),
        format!("-----BEGIN ENCRYPTED PRIVATE KEY-----{first_line}-----END PRIVATE KEY-----"),
        body.to_owned(),
    ] {
        let scope = Scope::of(map(&[
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.key", &key),
            ("ssl.keystore.certificate.chain", &pem),
            ("ssl.truststore.location", &fixture("trust.jks")),
        ]));
        assert_hides(&Tls::client(&scope).unwrap_err(), &first_line[..16]);
    }
}

#[test]
fn plain_errors_hide_both_passwords() {
    let scope = listener(
        "PLAIN",
        "plain.PlainLoginModule",
        &format!("user_ann=\"{SECRET}\""),
    );
    for message in [
        format!("\0ann\0{SECRET}x"),
        format!("\0bob\0{SECRET}"),
        format!("bob\0ann\0{SECRET}"),
        format!("ann\0{SECRET}"),
    ] {
        assert_hides(&rejection(&scope, "PLAIN", &message), SECRET);
    }
}

#[test]
fn scram_errors_hide_the_password_and_the_proof() {
    let options = format!("username=\"ann\" password=\"{SECRET}\"");
    let scope = listener("SCRAM-SHA-256", "scram.ScramLoginModule", &options);
    let (login, _) = SaslCredentials::new(&scope).unwrap();
    let (mechanisms, _) = Mechanisms::new(&scope, Arc::new(NoCredentials)).unwrap();
    let mut client = login.start("localhost", NOW).unwrap();
    let mut server = mechanisms.start("SCRAM-SHA-256").unwrap();

    let first = client.step(b"").unwrap().unwrap();
    let Ok(ServerStep::Challenge(challenge)) = server.step(&first, NOW) else {
        panic!("an unknown user gets a challenge too");
    };
    let last = String::from_utf8(client.step(&challenge).unwrap().unwrap()).unwrap();
    let (_, proof) = last.split_once(",p=").unwrap();

    assert_hides(&server.step(last.as_bytes(), NOW).unwrap_err(), proof);
    assert_hides(&client.step(b"v=AAAA").unwrap_err(), SECRET);
}

#[test]
fn token_errors_hide_the_token() {
    let module = "oauthbearer.OAuthBearerLoginModule";
    let scope = listener("OAUTHBEARER", module, "unsecuredLoginStringClaim_sub=ann");
    let options = map(&[("unsecuredLoginStringClaim_sub", "ann")]);
    let (source, _) = TokenSource::new(&Scope::of(BTreeMap::new()), &entry(&options)).unwrap();

    let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#);
    let expired = URL_SAFE_NO_PAD.encode(r#"{"sub":"ann","exp":1}"#);
    for token in [
        SECRET.to_owned(),
        format!("{SECRET}?"),
        format!("{header}.{SECRET}."),
        format!("{header}.{expired}.{SECRET}"),
        format!("{header}.{expired}."),
    ] {
        let message = format!("n,,\x01auth=Bearer {token}\x01\x01");
        for secret in [SECRET, &expired] {
            assert_hides(&rejection(&scope, "OAUTHBEARER", &message), secret);
            assert_hides(&source.accept(&token, NOW, 0.0).unwrap_err(), secret);
        }
    }
}

#[test]
fn errors_about_an_identity_provider_hide_keys_tokens_and_queries() {
    for keys in [
        format!(r#"{{"keys":[{{"kty":"oct","k":"{SECRET}"#),
        format!(r#"{{"keys":[{{"kty":"oct","k":"{SECRET}?"}}]}}"#),
    ] {
        assert_hides(&KeySet::parse(keys.as_bytes()).unwrap_err(), SECRET);
    }

    let response = format!(r#"{{"refresh_token":"{SECRET}"}}"#);
    assert_hides(&Request::token(response.as_bytes()).unwrap_err(), SECRET);

    let with_password = format!("https://ann:{SECRET}@idp.invalid/");
    assert_hides(&HttpUrl::parse(&with_password).unwrap_err(), SECRET);

    let url = HttpUrl::parse(&format!("https://idp.invalid/token?key={SECRET}")).unwrap();
    assert_hides(&HttpError::TooManyRedirects { url, limit: 20 }, SECRET);
}
