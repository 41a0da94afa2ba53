//! Settings of listeners, and logins with both sides configured alike, as in a quorum.

use std::sync::Arc;

use bytes::Bytes;

use crate::auth::*;
use kraftd_config::{Finding, Scope, Severity};

const NOW: Timestamp = Timestamp(1_000);
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const BEARER: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";

type Texts<'a> = &'a [(&'a str, &'a str)];

/// User `ann` with the password `Tea`.
struct Ann;

impl Credentials for Ann {
    fn scram(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramCredential> {
        let keys = mechanism.keys(&mechanism.salted(b"Tea", b"salt", 4096));
        (user == "ann").then(|| ScramCredential {
            salt: Bytes::from_static(b"salt"),
            stored_key: keys.stored.into(),
            server_key: keys.server.into(),
            iterations: 4096,
        })
    }

    fn token(&self, _: &str) -> Option<TokenCredential> {
        None
    }
}

/// A listener with these keys.
fn listener(texts: Texts<'_>) -> Scope {
    let texts = texts.iter();
    Scope::of(
        texts
            .map(|(key, text)| ((*key).to_owned(), (*text).to_owned()))
            .collect(),
    )
}

fn mechanisms(scope: &Scope) -> Result<(Mechanisms, Vec<Finding>), Vec<Finding>> {
    Mechanisms::new(scope, Arc::new(Ann))
}

/// Logs in with the client side of `scope` at its server side.
fn log_in(scope: &Scope) -> Result<Login, AuthError> {
    let (client, _) = SaslCredentials::new(scope).unwrap();
    if let Some(tokens) = client.oauth() {
        let oauth::Origin::UnsecuredIssuer(own) = &tokens.origin else {
            panic!("{:?}", tokens.origin);
        };
        tokens.accept(&own.token(NOW), NOW, 0.0).unwrap();
    }
    let (server, _) = mechanisms(scope).unwrap();
    let mut server = server.start(client.mechanism()).unwrap();
    let mut client = client.start("localhost", NOW).unwrap();
    let mut challenge = Vec::new();
    loop {
        let token = client.step(&challenge).unwrap().unwrap();
        match server.step(&token, NOW)? {
            ServerStep::Challenge(next) => challenge = next,
            ServerStep::Done(last, login) => {
                assert_eq!(client.step(&last), Ok(None));
                return Ok(login);
            }
        }
    }
}

#[test]
fn node_logs_in_at_a_listener_with_the_same_settings() {
    let plain = format!("{PLAIN} username=\"ann\" password=\"Tea\" user_ann=\"Tea\";");
    let scram = format!("{SCRAM} username=\"ann\" password=\"Tea\";");
    let bearer = format!("{BEARER} unsecuredLoginStringClaim_sub=\"ann\";");
    for (mechanism, entry, expires) in [
        ("PLAIN", &plain, None),
        ("SCRAM-SHA-256", &scram, None),
        ("SCRAM-SHA-512", &scram, None),
        ("OAUTHBEARER", &bearer, Some(Timestamp(3_601_000))),
    ] {
        let key = format!("{}.sasl.jaas.config", mechanism.to_lowercase());
        let scope = listener(&[
            ("sasl.enabled.mechanisms", mechanism),
            ("sasl.mechanism.controller.protocol", mechanism),
            (&key, entry),
        ]);
        let login = log_in(&scope).unwrap();
        assert_eq!(login.principal.to_string(), "User:ann", "{mechanism}");
        assert_eq!(login.expires_at, expires, "{mechanism}");
    }
}

#[test]
fn mechanisms_have_their_own_settings() {
    let plain = format!("{PLAIN} user_ann=\"Tea\";");
    let scram = format!("{SCRAM};");
    let scope = listener(&[
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512,PLAIN"),
        ("connections.max.reauth.ms", "5000"),
        ("plain.connections.max.reauth.ms", "0"),
        ("plain.sasl.jaas.config", &plain),
        ("scram-sha-512.sasl.jaas.config", &scram),
    ]);
    let (mechanisms, findings) = mechanisms(&scope).unwrap();
    assert_eq!(findings, []);
    assert_eq!(mechanisms.names(), ["SCRAM-SHA-512", "PLAIN"]);
    assert_eq!(mechanisms.session_ms_max("SCRAM-SHA-512"), Some(5000));
    assert_eq!(mechanisms.session_ms_max("PLAIN"), None);
    assert!(mechanisms.start("plain").is_none() && mechanisms.start("SCRAM-SHA-256").is_none());
    assert!(mechanisms.oauth().is_none());
}

/// Asserts a single error with this key and these words, and no secret in any finding.
#[track_caller]
fn assert_refused<T>(loaded: Result<T, Vec<Finding>>, severity: Severity, key: &str, words: &str) {
    let findings = loaded.err().unwrap_or_default();
    let texts: Vec<String> = findings.iter().map(Finding::to_string).collect();
    assert!(texts.iter().all(|text| !text.contains("Tea")), "{texts:#?}");
    let refusals: Vec<_> = findings.iter().filter(|it| it.refuses()).collect();
    let [refusal] = refusals[..] else {
        panic!("{words}: {texts:#?}");
    };
    assert_eq!(
        (refusal.severity, refusal.key.as_str()),
        (severity, key),
        "{texts:#?}"
    );
    assert!(refusal.rule.contains(words), "{words}: {texts:#?}");
}

#[test]
fn listener_rejected_when_no_client_can_log_in() {
    const JAAS: &str = "plain.sasl.jaas.config";
    const ENABLED: &str = "sasl.enabled.mechanisms";
    const HANDLER: &str = "sasl.server.callback.handler.class";
    use Severity::{Error, Unsupported};
    let plain = format!("{PLAIN} user_ann=\"Tea\";");
    let handler = format!("plain.{HANDLER}");
    for (texts, severity, key, words) in [
        (
            &[(ENABLED, "")][..],
            Unsupported,
            ENABLED,
            "no client can authenticate",
        ),
        (
            &[(ENABLED, "plain")],
            Unsupported,
            ENABLED,
            "not a SASL mechanism",
        ),
        (&[(ENABLED, "PLAIN")], Error, JAAS, "needs a JAAS entry"),
        (
            &[(ENABLED, "PLAIN"), ("sasl.jaas.config", &plain)],
            Error,
            JAAS,
            "does not apply to this mechanism",
        ),
        (
            &[(ENABLED, "PLAIN"), (JAAS, "Tea")],
            Error,
            JAAS,
            "needs one of these words",
        ),
        (
            &[(ENABLED, "PLAIN"), (JAAS, &plain.repeat(2))],
            Error,
            JAAS,
            "2 login modules",
        ),
        (
            &[(ENABLED, "PLAIN"), (JAAS, "Tea required;")],
            Unsupported,
            JAAS,
            "different login module",
        ),
        (
            &[(ENABLED, "PLAIN"), (JAAS, &format!("{PLAIN};"))],
            Unsupported,
            JAAS,
            "defines no user",
        ),
        (
            &[(ENABLED, "PLAIN"), (JAAS, &plain), (&handler, "x.Y")],
            Unsupported,
            &handler,
            "is a Java plugin",
        ),
    ] {
        assert_refused(mechanisms(&listener(texts)), severity, key, words);
    }
    #[cfg(not(feature = "gssapi"))]
    assert_refused(
        mechanisms(&listener(&[])),
        Unsupported,
        ENABLED,
        "is not part of this build",
    );
}

#[test]
fn client_login_rejected_without_credentials() {
    const MECHANISM: &str = "sasl.mechanism.controller.protocol";
    const JAAS: &str = "scram-sha-256.sasl.jaas.config";
    use Severity::{Error, Unsupported};
    let without_user = format!("{SCRAM} password=\"Tea\";");
    let without_password = format!("{SCRAM} username=\"ann\";");
    let other_letters = format!("{SCRAM} username=\"zoë\" password=\"Tea\";");
    let scram = (MECHANISM, "SCRAM-SHA-256");
    for (texts, severity, key, words) in [
        (
            &[(MECHANISM, "x")][..],
            Unsupported,
            MECHANISM,
            "not a SASL mechanism",
        ),
        (&[scram], Error, JAAS, "needs a JAAS entry"),
        (
            &[scram, (JAAS, &without_user)],
            Unsupported,
            JAAS,
            "has no username",
        ),
        (
            &[scram, (JAAS, &without_password)],
            Unsupported,
            JAAS,
            "has no password",
        ),
        (
            &[scram, (JAAS, &other_letters)],
            Unsupported,
            JAAS,
            "is not ASCII",
        ),
    ] {
        assert_refused(SaslCredentials::new(&listener(texts)), severity, key, words);
    }
}

#[test]
fn unknown_own_user_is_a_warning() {
    for (users, count) in [
        ("user_ann=\"Tea\"", 0),
        ("user_ann=\"tea\"", 1),
        ("user_bob=\"Tea\"", 1),
    ] {
        let entry = format!("{PLAIN} username=\"ann\" password=\"Tea\" {users};");
        let texts = [
            ("sasl.mechanism.controller.protocol", "PLAIN"),
            ("plain.sasl.jaas.config", &entry),
        ];
        let (login, warnings) = SaslCredentials::new(&listener(&texts)).unwrap();
        assert_eq!(warnings.len(), count, "{users}");
        let shown = format!("{login:?} {warnings:?}");
        assert!(!shown.contains("Tea"), "{shown}");
    }
}
