//! Findings about keys with prefixes, and about keys of TLS and SASL.

use super::{load_lines, texts};

const C: &str = "listener.name.controller.";

/// Findings with a controller listener of this protocol.
fn found(protocol: &str, lines: &[&str]) -> Result<String, String> {
    let map = format!("listener.security.protocol.map=CONTROLLER:{protocol}");
    let lines: Vec<&str> = lines.iter().copied().chain([map.as_str()]).collect();
    load_lines(&lines)
        .map(|loaded| texts(&loaded.warnings))
        .map_err(|findings| texts(&findings))
}

#[test]
fn listeners_of_all_protocols_are_accepted() {
    for protocol in ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"] {
        assert_eq!(found(protocol, &[]), Ok(String::new()), "{protocol}");
    }
}

#[test]
fn keys_with_an_effect_have_no_warning() {
    let lines = [
        format!("{C}ssl.keystore.location=/a.p12"),
        format!("{C}ssl.keystore.password=a"),
        format!("{C}ssl.client.auth=required"),
        format!("{C}sasl.enabled.mechanisms=PLAIN,OAUTHBEARER"),
        format!("{C}plain.sasl.jaas.config=a required;"),
        format!("{C}plain.connections.max.reauth.ms=60000"),
        format!("{C}connections.max.reauth.ms=60000"),
        format!("{C}oauthbearer.sasl.oauthbearer.expected.audience=a"),
        format!(
            "{C}oauthbearer.sasl.server.callback.handler.class=org.apache.kafka.common.\
             security.oauthbearer.OAuthBearerValidatorCallbackHandler"
        ),
        format!("{C}kraftd.ssl.strict.certificates=true"),
        "kraftd.ssl.strict.certificates=true".to_owned(),
        "ssl.truststore.location=/b.p12".to_owned(),
        "sasl.mechanism.controller.protocol=PLAIN".to_owned(),
        "ssl.keymanager.algorithm=SunX509".to_owned(),
    ];
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    assert_eq!(found("SASL_SSL", &lines), Ok(String::new()));
}

#[test]
fn invalid_value_with_a_prefix_is_refused() {
    for (line, rule) in [
        (
            "ssl.client.auth=REQUIRED",
            "must be one of required, requested, none",
        ),
        (
            "plain.connections.max.reauth.ms=1h",
            "must be a whole number",
        ),
        (
            "kraftd.ssl.strict.certificates=yes",
            "must be true or false",
        ),
        (
            "ssl.enabled.protocols=TLSv1.3,,",
            "must be a list without empty entries",
        ),
    ] {
        let line = format!("{C}{line}");
        let text = found("SASL_SSL", &[&line]).unwrap_err();
        assert!(text.contains(&format!("{line}: {rule}")), "{text}");
    }
}

#[test]
fn key_without_effect_is_reported_with_the_right_name() {
    for (line, words) in [
        (
            "listener.name.CONTROLLER.ssl.client.auth=required",
            "write it as listener.name.controller.ssl.client.auth",
        ),
        (
            "listener.name.other.ssl.client.auth=required",
            "there is no listener \"other\"",
        ),
        (
            "listener.name.controller.ssl.client.aut=required",
            "unknown config",
        ),
        (
            "listener.name.controller.PLAIN.sasl.jaas.config=a",
            "write it as listener.name.controller.plain.sasl.jaas.config",
        ),
        (
            "listener.name.controller.sasl.jaas.config=a",
            "write it as listener.name.controller.plain.sasl.jaas.config",
        ),
        (
            "sasl.jaas.config=a",
            "write it as listener.name.controller.plain.sasl.jaas.config",
        ),
        (
            "sasl.server.callback.handler.class=com.example.Handler",
            "write it as listener.name.controller.plain.sasl.server.callback.handler.class",
        ),
        (
            "listener.name.controller.scram-sha-256.sasl.jaas.config=a",
            "CONTROLLER does not enable SCRAM-SHA-256",
        ),
        (
            "listener.name.controller.plain.ssl.client.auth=none",
            "write it as listener.name.controller.ssl.client.auth",
        ),
        (
            "listener.name.controller.sasl.mechanism.controller.protocol=PLAIN",
            "set sasl.mechanism.controller.protocol instead, or remove this config",
        ),
        (
            "ssl.provider=BC",
            "ssl.provider=BC: has no effect in kraftd",
        ),
        (
            "listener.name.controller.ssl.provider=BC",
            "has no effect in kraftd",
        ),
    ] {
        let text = found("SASL_SSL", &["sasl.enabled.mechanisms=PLAIN", line]).unwrap();
        assert!(text.contains(words), "{line}: {text}");
        assert_eq!(text.lines().count(), 1, "{line}: {text}");
    }
}

#[test]
fn key_of_an_unused_protocol_is_warned_of() {
    for (protocol, line, words) in [
        (
            "SSL",
            "sasl.jaas.config=a required;",
            "is SSL, without SASL",
        ),
        (
            "SASL_PLAINTEXT",
            "ssl.client.auth=required",
            "is SASL_PLAINTEXT, without TLS",
        ),
    ] {
        let text = found(protocol, &[&format!("{C}{line}")]).unwrap();
        assert!(text.contains(words), "{text}");
        let text = found(protocol, &[line]).unwrap();
        assert!(text.contains("has no effect: no listener uses"), "{text}");
    }
    assert_eq!(
        found("SSL", &["sasl.enabled.mechanisms=PLAIN"]),
        Ok(String::new())
    );
}

#[test]
fn java_plugins_are_refused() {
    for (line, words) in [
        ("ssl.engine.factory.class=com.example.A", "is a Java plugin"),
        (
            "principal.builder.class=com.example.A",
            "principal builders are Java plugins",
        ),
        (
            "plain.sasl.server.callback.handler.class=com.example.A",
            "is a Java plugin",
        ),
        (
            "oauthbearer.sasl.login.callback.handler.class=org.apache.kafka.common.security.\
             oauthbearer.secured.OAuthBearerLoginCallbackHandler",
            "use org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
        ),
    ] {
        let mechanisms = "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER";
        let text = found("SASL_SSL", &[mechanisms, &format!("{C}{line}")]).unwrap_err();
        assert!(text.contains(words), "{text}");
    }
    let text = found("SSL", &["ssl.engine.factory.class=com.example.A"]).unwrap_err();
    assert!(text.contains("is a Java plugin"), "{text}");
}

#[test]
fn prefix_of_a_listener_with_a_dot_in_its_name_is_found() {
    let loaded = load_lines(&[
        "listeners=A.B://localhost:9093",
        "controller.listener.names=A.B",
        "listener.security.protocol.map=A.B:SSL",
        "listener.name.a.b.ssl.client.auth=required",
    ]);
    let warnings = texts(&loaded.unwrap().warnings);
    assert!(!warnings.contains("listener.name."), "{warnings}");
}

#[test]
fn https_listener_reads_tls_keys() {
    for key in [
        "ssl.keystore.type=PEM",
        "listener.name.http.ssl.keystore.type=PEM",
    ] {
        for (scheme, count) in [("https", 0), ("http", 1)] {
            let listener = format!("kraftd.http.listener={scheme}://localhost:9094");
            assert_eq!(load_lines(&[&listener, key]).unwrap().warnings.len(), count);
        }
    }
}
