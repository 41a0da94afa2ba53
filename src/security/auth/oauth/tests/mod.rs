//! Tokens, messages and settings, compared with the results of Kafka's classes in
//! `fixtures/4.4.0/oauth`.

mod providers;
mod requests;

use std::collections::BTreeMap;
use std::sync::Arc;

use kraftd_core::types::Timestamp;
use serde_json::Value;

use super::claims::Jwt;
use super::{KeySet, Origin, TokenSource, Validator};
use crate::auth::tests::{entry, oauth};
use crate::auth::{AuthError, Login, ServerStep};

type Texts = BTreeMap<String, String>;

/// Unsecured tokens that Kafka accepts and kraftd rejects: no provider issues them.
const REFUSED: [&str; 4] = [
    "sub is null",
    "sub is true",
    "sub twice",
    "claims are followed by text",
];
/// Signed tokens that only kraftd accepts: it reads no scopes, and tries each suitable key.
const ACCEPTED: [&str; 7] = [
    "no kid, second key",
    "scope is blank",
    "scope twice",
    "scope with an empty one",
    "scope with null",
    "scope with a number",
    "scope twice in scp",
];
/// Options for own tokens that kraftd handles differently: Kafka creates an expired token for the
/// first, and invalid JSON for the second.
const OTHER_OPTIONS: [(&str, &str); 2] = [
    ("unsecuredLoginLifetimeSeconds", "-1"),
    ("unsecuredLoginStringClaim_sub", "a\"b"),
];
const HANDLER: &str = "sasl.server.callback.handler.class";
const HANDLER_SIGNED: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";

fn fixture(name: &str) -> String {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fixtures/4.4.0/oauth");
    std::fs::read_to_string(format!("{folder}/{name}")).unwrap()
}

fn texts(json: &str) -> Texts {
    serde_json::from_str(json).unwrap()
}

fn validator(kind: &str, config: &str, options: &str, keys: &str) -> Option<Arc<Validator>> {
    let mut config = texts(&config.replace("<dir>", ""));
    if kind == "signed" {
        config.insert(HANDLER.to_owned(), HANDLER_SIGNED.to_owned());
    }
    let (validator, _) = Validator::new(&oauth(&config), &entry(&texts(options))).ok()?;
    if let Some(source) = validator.key_source() {
        let keys = KeySet::parse(keys.as_bytes()).unwrap();
        source.keys.store(Arc::new(keys));
    }
    Some(validator)
}

/// The response to the last of these messages; `None` if the settings are invalid.
fn answer(
    validator: Option<&Arc<Validator>>,
    messages: &str,
    now: Timestamp,
) -> Option<Result<ServerStep, AuthError>> {
    let mut exchange = validator?.start();
    let messages: Vec<String> = serde_json::from_str(messages).unwrap();
    let answers = messages.iter();
    let answers = answers.map(|message| exchange.step(message.as_bytes(), now));
    answers.last()
}

#[test]
fn tokens_and_messages_checked_like_kafka() {
    let (mut keys, mut validators, mut count) = (String::new(), None, 0);
    for line in fixture("bearer.tsv").lines() {
        let fields: Vec<&str> = line.split('\t').collect();
        let (name, now, messages, outcome) = match fields[..] {
            ["keys", text] => {
                keys = text.to_owned();
                continue;
            }
            ["validator", kind, config, options, _] => {
                validators = validator(kind, config, options, &keys);
                continue;
            }
            ["token" | "message", name, now, messages, ref outcome @ ..] => {
                (name, now, messages, outcome)
            }
            _ => continue,
        };
        count += 1;
        let now = Timestamp(now.parse().unwrap());
        let answer = answer(validators.as_ref(), messages, now);
        let is_unsecured = keys.is_empty();
        match (outcome, answer) {
            (_, answer) if ACCEPTED.contains(&name) => {
                assert_ne!(outcome[0], "done", "{name}");
                assert!(matches!(answer, Some(Ok(ServerStep::Done(..)))), "{name}");
            }
            (["done", ..], Some(Ok(ServerStep::Challenge(_))))
                if is_unsecured && REFUSED.contains(&name) => {}
            (["done", user, expires], Some(Ok(ServerStep::Done(last, login)))) => {
                let Login {
                    principal,
                    expires_at,
                    ..
                } = login;
                assert_eq!(
                    serde_json::to_string(&principal.name).unwrap(),
                    *user,
                    "{name}"
                );
                assert_eq!(expires_at.unwrap().0.to_string(), *expires, "{name}");
                assert_eq!(last, b"", "{name}");
            }
            (["answer", expected], Some(Ok(ServerStep::Challenge(answer)))) => {
                assert_eq!(String::from_utf8(answer).unwrap(), *expected, "{name}");
            }
            (["error", expected], Some(Err(error))) => {
                let expected = expected.strip_prefix("SaslAuthenticationException: ");
                assert_eq!(error.message.as_deref(), expected, "{name}");
            }
            // Kafka's own code failed.
            (["error", expected], None | Some(Ok(ServerStep::Challenge(_)))) => {
                assert!(!expected.starts_with("Sasl"), "{name}: {expected}");
            }
            (_, answer) => panic!("{name}: {outcome:?} expected, got {answer:?}"),
        }
    }
    assert_eq!(count, 189);
}

#[test]
fn own_tokens_match_kafka() {
    let mut count = 0;
    for line in fixture("bearer.tsv").lines() {
        let fields: Vec<&str> = line.split('\t').collect();
        let ["login", _, options, ref outcome @ ..] = fields[..] else {
            continue;
        };
        count += 1;
        let options = texts(options);
        let is_other =
            |(key, value): &(&str, &str)| options.get(*key).is_some_and(|it| it == value);
        if OTHER_OPTIONS.iter().any(is_other) {
            continue;
        }
        let source = TokenSource::new(&oauth(&Texts::new()), &entry(&options));
        let ["token", claims, extensions] = outcome else {
            assert!(source.is_err(), "{options:?}");
            continue;
        };
        let (source, _) = source.unwrap();
        let Origin::UnsecuredIssuer(own) = &source.origin else {
            panic!("{:?}", source.origin);
        };
        let mut expected: Value = serde_json::from_str(claims).unwrap();
        let now = Timestamp((expected["iat"].as_f64().unwrap() * 1000.0).round() as i64);
        let token = own.token(now);
        let mut claims = Jwt::parse(&token).unwrap().claims;
        // Kafka reads the clock twice.
        let expires = expected["exp"].as_f64().unwrap() - claims["exp"].as_f64().unwrap();
        assert!(expires.abs() < 1.0, "{options:?}: {expires}");
        expected["exp"] = claims["exp"].take();
        claims["exp"] = expected["exp"].clone();
        assert_eq!(Value::Object(claims), expected, "{options:?}");
        source.accept(&token, now, 0.0).unwrap();
        let first = source.start(now).unwrap().step(b"").unwrap().unwrap();
        let extensions = texts(extensions).into_iter();
        let extensions = extensions.map(|(key, value)| format!("\u{1}{key}={value}"));
        let extensions = extensions.collect::<String>();
        let message = format!("n,,\u{1}auth=Bearer {token}{extensions}\u{1}\u{1}");
        assert_eq!(String::from_utf8(first).unwrap(), message);
    }
    assert_eq!(count, 24);
}

#[test]
fn login_fails_after_three_invalid_tokens() {
    let mut exchange = validator("unsecured", "{}", "{}", "").unwrap().start();
    let message = super::message::client_first_message("invalid", &BTreeMap::new());
    let goes_on = [(); 4].map(|()| exchange.step(&message, Timestamp(0)).is_ok());
    assert_eq!(goes_on, [true, true, true, false]);
}

/// Some releases of Kafka then skip that check.
#[test]
fn signed_tokens_need_keys_an_audience_and_an_issuer() {
    let all = [
        ("sasl.oauthbearer.jwks.endpoint.url", "file:/keys.json"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.expected.issuer", "idp"),
    ];
    let starts_without = |missing: &str| {
        let keys = all.into_iter().chain([(HANDLER, HANDLER_SIGNED)]);
        let keys = keys.filter(|(key, _)| *key != missing);
        let config = Texts::from_iter(keys.map(|(key, value)| (key.into(), value.into())));
        Validator::new(&oauth(&config), &entry(&Texts::new())).is_ok()
    };
    assert!(starts_without("nothing"));
    assert_eq!(all.map(|(key, _)| starts_without(key)), [false; 3]);
}
