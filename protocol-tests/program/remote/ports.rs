//! The wrong port, or the wrong protocol for it. `compat/` has the port of a Java broker.

use kraftd_test_support::fixtures;

use super::*;
use crate::setup::controller::Kraftd;

/// A controller, and its ports for PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL and HTTP.
pub(super) fn controller() -> (Kraftd, [u16; 5]) {
    let ports @ [plain, tls, sasl, both, http] = [(); 5].map(|()| free_port());
    let entry = format!("{SECURITY}.plain.PlainLoginModule required username=a password=b");
    let kraftd = Kraftd::start(&[&format!(
        "listeners=P://{HOST}:{plain},T://{HOST}:{tls},S://{HOST}:{sasl},B://{HOST}:{both}\n\
         controller.listener.names=P,T,S,B\ncontroller.quorum.bootstrap.servers={HOST}:{plain}\n\
         listener.security.protocol.map=P:PLAINTEXT,T:SSL,S:SASL_PLAINTEXT,B:SASL_SSL\n\
         ssl.keystore.type=PEM\nssl.keystore.location={}\nsasl.enabled.mechanisms=PLAIN\n\
         listener.name.s.plain.sasl.jaas.config={entry} user_a=b;\n\
         listener.name.b.plain.sasl.jaas.config={entry} user_a=b;\n\
         kraftd.http.listener={HOST}:{http}",
        fixtures().join("tls/server.pem").display()
    )]);
    (kraftd, ports)
}

fn trust() -> String {
    let ca = fixtures().join("tls/ca.pem");
    format!(
        "ssl.truststore.type=PEM\nssl.truststore.location={}",
        ca.display()
    )
}

pub(super) fn login(mechanism: &str, module: &str, password: &str) -> String {
    format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n\
         sasl.jaas.config={SECURITY}.{module}LoginModule required username=a password={password};"
    )
}

#[test]
fn every_command_says_what_listens_on_a_port() {
    let (_kraftd, [plain, tls, sasl, both, http]) = controller();
    let ssl = &*format!("security.protocol=SSL\n{}", trust());
    let user = &*login("PLAIN", "plain.Plain", "b");
    let scram = &*login("SCRAM-SHA-512", "scram.Scram", "b");
    let with_id = &*format!("{OBSERVE} --cluster-id=known");
    for words in COMMANDS.into_iter().chain([OBSERVE, with_id]) {
        let text = "speaks TLS: set security.protocol=SSL or SASL_SSL in --command-config";
        check(words, &[tls], "", (3, text));
    }
    let needs_login = "requires SASL authentication with PLAIN";
    for (port, settings, what, advice) in [
        (sasl, "", needs_login, "security.protocol=SASL_PLAINTEXT in"),
        (both, ssl, needs_login, "security.protocol=SASL_SSL in"),
        (both, user, "speaks TLS", "SASL_SSL in"),
        (plain, ssl, "does not speak TLS", "=PLAINTEXT in"),
        (sasl, ssl, "does not speak TLS", "=SASL_PLAINTEXT in"),
        (plain, user, "does not use SASL", "=PLAINTEXT in"),
        (sasl, scram, "does not offer", "sasl.mechanism=PLAIN in"),
        (http, "", "speaks HTTP", "controller.listener.names"),
    ] {
        for words in ["quorum", with_id] {
            let text = check(words, &[port], settings, (3, advice));
            assert!(
                text.contains(&format!(":{port}: this port {what}")),
                "{text}"
            );
        }
    }
    let wrong = login("PLAIN", "plain.Plain", "c");
    check(
        "state",
        &[sasl],
        &wrong,
        (3, "authentication with PLAIN was refused"),
    );
}

#[test]
fn health_says_what_listens_on_a_port() {
    let (_kraftd, [plain, tls, _, both, http]) = controller();
    for (scheme, port, text) in [
        ("", plain, "Kafka listener of a controller: set --http"),
        ("https://", both, "Kafka listener of a controller"),
        ("", tls, "this port speaks TLS: set --http to https://"),
        ("https://", http, "not speak TLS: set --http to http://"),
    ] {
        let words = format!("health --http {scheme}{HOST}:{port}");
        check(&words, &[], &trust(), (3, text));
    }
}

#[test]
fn closed_port_is_named_once() {
    let port = free_port();
    let health = format!("health --http {HOST}:{port}");
    let texts = COMMANDS.into_iter().chain(["state --cluster-id=known"]);
    let texts = texts.map(|words| check(words, &[port], "", (3, "Connection refused")));
    for text in texts.chain([check(&health, &[], "", (3, "refused"))]) {
        assert_eq!(text.matches(&format!(":{port}")).count(), 1, "{text}");
        assert!(!text.contains("TLS"), "{text}");
    }
}
