//! Key sets and tokens of identity providers, compared with `providers.tsv`.

use std::sync::Arc;

use kraftd_core::types::Timestamp;

use super::{HANDLER, HANDLER_SIGNED, Texts, fixture};
use crate::auth::ServerStep;
use crate::auth::oauth::{KeySet, Validator, message};
use crate::auth::tests::{entry, oauth};

/// Only Kafka accepts these, each with words of kraftd's reason.
const STRICTER: [(&str, &str); 5] = [
    ("Ed448", "Ed448"),
    ("comma at the end", "not JSON: trailing comma at line 1"),
    (r"claim 'name':'cut \ud83d'", "not a valid JSON object"),
    ("claim 'name':'a<tab>b'", "not a valid JSON object"),
    ("claim in Latin-1", "not a valid JSON object"),
];
/// Only kraftd accepts these, which a key of the set has signed. Kafka rejects a blank or repeated
/// scope, skips a key with some members that are null, and tries only the first suitable key.
const LAXER: [&str; 7] = [
    "Keycloak",
    "claim 'scope':' '",
    "claim 'scope':['a b','']",
    "claim 'scope':['a','a']",
    "member 'x5c':null",
    "member 'crv':null,'x':null,'y':null,'d':null,'k':null",
    "after another key of the same id",
];

/// The principal and the end of its session, or the reason of the rejection.
fn login(keys: &str, token: &str) -> Result<String, String> {
    let settings = [
        (HANDLER, HANDLER_SIGNED),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:/keys.json"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.expected.issuer", "idp"),
    ];
    let settings = settings.map(|(key, text)| (key.to_owned(), text.to_owned()));
    let (validator, _) = Validator::new(&oauth(&settings.into()), &entry(&Texts::new())).unwrap();
    let keys = Arc::new(KeySet::parse(keys.as_bytes()).map_err(|error| error.to_string())?);
    validator.key_source().unwrap().keys.store(keys);
    let (mut exchange, now) = (validator.start(), Timestamp(1_800_000_000_000));
    let step = exchange.step(&message::client_first_message(token, &Texts::new()), now);
    match step.map_err(|error| error.to_string())? {
        ServerStep::Done(_, login) => {
            let end = login.expires_at.unwrap().0;
            Ok(format!("{} until {end}", login.principal.name))
        }
        _ => Err(exchange
            .step(message::REJECTION_ACK, now)
            .unwrap_err()
            .to_string()),
    }
}

#[test]
fn key_sets_and_tokens_of_providers_checked_like_kafka() {
    let text = fixture("providers.tsv");
    let (mut set, mut keys) = ("", String::new());
    let (mut count, mut forged, mut different) = (0, 0, 0);
    for line in text.lines() {
        let (name, token, java) = match line.split('\t').collect::<Vec<_>>()[..] {
            ["keys", name, text] => {
                (set, keys) = (name, serde_json::from_str(text).unwrap());
                continue;
            }
            ["token", "valid", token, java] => (set, token, java),
            ["token", name, token, java] => (name, token, java),
            _ => panic!("{line}"),
        };
        count += 1;
        let own = login(&keys, token);
        if name.starts_with("forged") {
            forged += 1;
            assert!(own.is_err() && java == "rejected", "{set}: {name}");
        } else if let Some((_, words)) = STRICTER.iter().find(|(it, _)| *it == name) {
            different += 1;
            assert_ne!(java, "rejected", "{name}");
            assert!(own.as_ref().unwrap_err().contains(words), "{name}: {own:?}");
        } else if LAXER.contains(&name) {
            different += 1;
            assert!(own.is_ok() && java == "rejected", "{name}: {own:?}");
        } else {
            assert_eq!(
                own.as_deref().unwrap_or("rejected"),
                java,
                "{name}: {own:?}"
            );
            if name.starts_with("RSA of") {
                assert!(own.unwrap_err().contains("2048 to 8192 bits"), "{name}");
            }
        }
    }
    assert_eq!((count, forged), (216, 80));
    assert_eq!(different, STRICTER.len() + LAXER.len());
}
