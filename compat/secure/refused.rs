//! The Java client's error and the controller's log line for a rejected connection.

use std::fs;
use std::time::Duration;

use super::node::Node;
use crate::harness::stores::Store;
use crate::harness::{CONTROLLER, Driver, Kind, phrase, until};

const CONFIGS: &str = "org.apache.kafka.tools.ConfigCommand";

/// A client that is rejected.
struct Refused {
    what: &'static str,
    listener: &'static str,
    /// Key store and trust store, or a password for `ann`.
    login: Login,
    /// The Java client's error.
    client: &'static str,
    /// The reason in kraftd's log.
    log: &'static str,
}

enum Login {
    Stores(&'static str, &'static str),
    Password(&'static str),
}
use Login::{Password, Stores};

const REFUSED: [Refused; 7] = [
    Refused {
        what: "the client does not know the server's CA",
        listener: "SSL",
        login: Stores("admin", "other-ca"),
        client: "SslAuthenticationException: SSL handshake failed",
        log: phrase("does not accept this node's certificate"),
    },
    Refused {
        what: "the server does not know the client's CA",
        listener: "SSL",
        login: Stores("stranger", "ca"),
        client: "SslAuthenticationException: ",
        log: phrase("the client sent no certificate, and ssl.client.auth is \"required\""),
    },
    Refused {
        what: "the client's certificate expired",
        listener: "SSL",
        login: Stores("expired", "ca"),
        client: "SslAuthenticationException: ",
        log: "the client's certificate (CN=expired,O=kraftd) expired on 2020-02-01",
    },
    Refused {
        what: "the server's certificate is of another host",
        listener: "ELSEWHERE",
        login: Stores("admin", "ca"),
        client: "SslAuthenticationException: SSL handshake failed",
        log: phrase("does not accept this node's certificate"),
    },
    Refused {
        what: "the server's certificate expired",
        listener: "EXPIRED",
        login: Stores("admin", "ca"),
        client: "SslAuthenticationException: SSL handshake failed",
        log: phrase("does not accept this node's certificate"),
    },
    Refused {
        what: "the password is wrong",
        listener: "PLAIN",
        login: Password("wrong"),
        client: "SaslAuthenticationException: Authentication failed: Invalid username or password",
        log: "wrong password for user 'ann'",
    },
    Refused {
        what: "the client speaks plain text to a TLS port",
        listener: "SSL",
        login: Password("ann-secret"),
        client: "TimeoutException",
        log: phrase("The client does not use TLS, but this listener does"),
    },
];

#[runs::in_ci]
fn refused_client_and_log_name_the_reason() {
    let kind = Kind::under_test();
    let node = Node::start(kind);
    let mut driver = Driver::start();
    for refused in &REFUSED {
        let lines = || node.cluster[CONTROLLER].lines_with("from 127.0.0.1:");
        let before = lines().len();
        let address = format!("localhost:{}", node.port(refused.listener));
        // A client that gets no answer tries again until its timeout.
        let is_retried = refused.client == "TimeoutException";
        let file = client_file(
            &node,
            &refused.login,
            if is_retried { 5_000 } else { 60_000 },
        );
        let args = [
            "--bootstrap-controller",
            &address,
            "--command-config",
            &file,
        ];
        let describe = ["--describe", "--entity-type", "brokers", "--entity-default"];
        let output = driver.tool(CONFIGS, &[args, describe].concat());
        let what = refused.what;
        let printed = output.err.iter().chain(&output.out);
        assert!(
            printed
                .into_iter()
                .any(|line| line.contains(refused.client)),
            "{what}: {output:#?}"
        );
        if kind == Kind::Kraftd {
            until(what, Duration::from_secs(10), || lines().len() > before);
            let new = &lines()[before..];
            let is_clear = new.iter().all(|line| line.contains(refused.log));
            assert!(is_clear, "{what}: {new:#?}");
            assert!(is_retried || new.len() == 1, "{what}: {new:#?}");
        }
    }
}

fn client_file(node: &Node, login: &Login, timeout_ms: u32) -> String {
    let pem = |name: &str| node.path(&format!("{name}.pem"));
    let mut lines = vec![
        format!("default.api.timeout.ms={timeout_ms}"),
        format!("request.timeout.ms={timeout_ms}"),
        // One connection, even if the tool is slow to close its client.
        "reconnect.backoff.ms=60000".to_owned(),
        "reconnect.backoff.max.ms=60000".to_owned(),
    ];
    match login {
        Stores(key, trusted) => {
            lines.push("security.protocol=SSL".to_owned());
            lines.extend(Store::Pem.lines(&pem(key), &pem(trusted)));
        }
        Password(password) => lines.extend([
            "security.protocol=SASL_PLAINTEXT".to_owned(),
            "sasl.mechanism=PLAIN".to_owned(),
            format!(
                "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
                 required username=\"ann\" password=\"{password}\";"
            ),
        ]),
    }
    let path = node.path("client.properties");
    fs::write(&path, lines.join("\n") + "\n").expect("a writable directory");
    path.display().to_string()
}
