//! The log lines of a controller that cannot connect to another one.

use std::path::Path;

use super::node::Node;
use crate::harness::{Builder, Cluster, Kind, Roles, Voters};

/// A controller whose settings do not fit those of the other one.
struct Misfit {
    name: &'static str,
    /// The listener of the other controller.
    listener: &'static str,
    /// The protocol and settings of the own listener. `DIR` stands for the directory.
    protocol: &'static str,
    lines: &'static [&'static str],
    /// The expected text in kraftd's log, and in Java's.
    log: [&'static str; 2],
}

const OBSERVER: i32 = 2;
const KEY: &str = "ssl.keystore.location=DIR/admin.pem";
const CA: &str = "ssl.truststore.location=DIR/ca.pem";
const TLS_FAILED: &str = "SSL handshake failed";
const PLAIN: &str = "sasl.enabled.mechanisms=PLAIN";
const WRONG_PASSWORD: &str = "plain.sasl.jaas.config=org.apache.kafka.common.security.plain.\
    PlainLoginModule required username=\"ann\" password=\"wrong\" user_x=\"y\";";

const MISFITS: [Misfit; 7] = [
    Misfit {
        name: "unknown-ca",
        listener: "SSL",
        protocol: "SSL",
        lines: &[KEY, "ssl.truststore.location=DIR/other-ca.pem"],
        log: [
            "the server's certificate (CN=server,O=kraftd) is not signed by a CA in the \
             truststore",
            TLS_FAILED,
        ],
    },
    Misfit {
        name: "other-host",
        listener: "ELSEWHERE",
        protocol: "SSL",
        lines: &[KEY, CA],
        log: [
            "the server's certificate (CN=elsewhere,O=kraftd) is not for the host \"localhost\" \
             (names: elsewhere.test)",
            TLS_FAILED,
        ],
    },
    Misfit {
        name: "expired",
        listener: "EXPIRED",
        protocol: "SSL",
        lines: &[KEY, CA],
        log: [
            "the server's certificate (CN=expired,O=kraftd) expired on 2020-02-01",
            TLS_FAILED,
        ],
    },
    Misfit {
        name: "unknown-to-the-other",
        listener: "SSL",
        protocol: "SSL",
        lines: &["ssl.keystore.location=DIR/stranger.pem", CA],
        log: [
            "but the issuer of this node's certificate (CN=stranger,O=kraftd) is ",
            "failed due to authentication error",
        ],
    },
    Misfit {
        name: "no-tls",
        listener: "PLAIN",
        protocol: "SSL",
        lines: &[KEY, CA],
        log: [
            "TLS handshake failed: the server closed the connection",
            "terminated during authentication",
        ],
    },
    Misfit {
        name: "wrong-password",
        listener: "PLAIN",
        protocol: "SASL_PLAINTEXT",
        lines: &[PLAIN, WRONG_PASSWORD],
        log: [
            "authentication with PLAIN was refused: Authentication failed: Invalid username or \
             password",
            "Authentication failed: Invalid username or password",
        ],
    },
    Misfit {
        name: "mechanism",
        listener: "OAUTH",
        protocol: "SASL_PLAINTEXT",
        lines: &[PLAIN, WRONG_PASSWORD],
        log: [
            "does not offer the SASL mechanism PLAIN, only OAUTHBEARER: set \
             sasl.mechanism.controller.protocol",
            "Client SASL mechanism 'PLAIN' not enabled in the server, enabled mechanisms are \
             [OAUTHBEARER]",
        ],
    },
];

#[runs::in_ci]
fn controller_that_cannot_connect_logs_the_reason() {
    let kind = Kind::under_test();
    let node = Node::start(kind);
    let start = |misfit: &'static Misfit| {
        let port = node.port(misfit.listener);
        let own = (misfit.protocol, misfit.lines);
        let cluster = start_observer(kind, &node.path(""), own, port);
        (misfit, cluster)
    };
    let started: Vec<(&Misfit, Cluster)> = MISFITS.iter().map(start).collect();
    for (misfit, mut cluster) in started {
        let [kraftd, java] = misfit.log;
        println!("{}", misfit.name);
        cluster[OBSERVER].until_says(match kind {
            Kind::Kraftd => kraftd,
            Kind::Java(_) => java,
        });
    }
}

/// Formats and starts a controller that looks for its quorum at a port, with protocol and settings
/// of its own. `DIR` stands for the directory.
#[track_caller]
pub(super) fn start_observer(
    kind: Kind,
    dir: &Path,
    (protocol, own): (&str, &[&str]),
    other: u16,
) -> Cluster {
    let mut lines = vec![
        format!("controller.quorum.bootstrap.servers=localhost:{other}"),
        format!("listener.security.protocol.map=CONTROLLER:{protocol}"),
        "ssl.keystore.type=PEM".to_owned(),
        "ssl.truststore.type=PEM".to_owned(),
    ];
    let stores = dir.display().to_string();
    let stores = stores.trim_end_matches('/');
    if protocol.starts_with("SASL") {
        lines.push("sasl.mechanism.controller.protocol=PLAIN".to_owned());
    }
    let own = own.iter().map(|line| line.replace("DIR", stores));
    lines.extend(own.map(|line| format!("listener.name.controller.{line}")));
    let builder = Builder::new(Voters::Dynamic).nodes(Roles::Controller, kind, &[OBSERVER]);
    let mut cluster = builder.lines(&[&lines.join("\n")]).build();
    cluster.node_mut(OBSERVER).is_voter = false;
    cluster.format(OBSERVER, &[]);
    cluster.spawn(OBSERVER);
    cluster
}
