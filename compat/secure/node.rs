//! One controller with a listener for each way to log in, and certificates for valid and invalid
//! clients.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::harness::stores::{Ca, Store};
use crate::harness::{Builder, CONTROLLER, Cluster, Kind, free_port, until_connects};

/// Name, protocol and lines of each listener. `CONTROLLER` is the one for the node itself, and
/// `DIR` stands for the directory.
const LISTENERS: [(&str, &str, &[&str]); 9] = [
    ("CONTROLLER", "PLAINTEXT", &[]),
    (
        "PLAIN",
        "SASL_PLAINTEXT",
        &["sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512", USERS, SCRAM],
    ),
    (
        "SESSION",
        "SASL_PLAINTEXT",
        &[
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
            "connections.max.reauth.ms=3000",
            USERS,
            SCRAM,
        ],
    ),
    (
        "OAUTH",
        "SASL_PLAINTEXT",
        &["sasl.enabled.mechanisms=OAUTHBEARER", OAUTH],
    ),
    ("SSL", "SSL", &["ssl.client.auth=required"]),
    ("REQUESTED", "SSL", &["ssl.client.auth=requested"]),
    (
        "UNMAPPED",
        "SSL",
        &[
            "ssl.client.auth=required",
            "ssl.principal.mapping.rules=RULE:^none$/x/",
        ],
    ),
    (
        "ELSEWHERE",
        "SSL",
        &["ssl.keystore.location=DIR/elsewhere.pem"],
    ),
    ("EXPIRED", "SSL", &["ssl.keystore.location=DIR/expired.pem"]),
];

const USERS: &str = "plain.sasl.jaas.config=org.apache.kafka.common.security.plain.\
    PlainLoginModule required user_ann=\"ann-secret\" user_bob=\"bob-secret\";";
const SCRAM: &str = "scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.\
    ScramLoginModule required;";
const OAUTH: &str = "oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.\
    OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=\"node\";";

/// A running controller.
pub(super) struct Node {
    ports: BTreeMap<&'static str, u16>,
    pub(super) cluster: Cluster,
}

impl Node {
    /// Makes the certificates `server`, `elsewhere` (of another host), `expired`, `admin`, and
    /// `stranger` of another CA, and starts the controller.
    #[track_caller]
    pub(super) fn start(kind: Kind) -> Self {
        let mut cluster = Builder::standalone(kind).build();
        let dir = cluster.path("");
        let ca = Ca::new(&dir, "ca");
        ca.issue("server");
        ca.issue("admin");
        ca.issue_for("elsewhere", "elsewhere.test");
        ca.issue_expired("expired");
        Ca::new(&dir, "other-ca").issue("stranger");
        let port = |name| match name {
            "CONTROLLER" => cluster.port(CONTROLLER),
            _ => free_port(),
        };
        let ports: BTreeMap<&str, u16> = LISTENERS.map(|(name, ..)| (name, port(name))).into();
        cluster.add_to(CONTROLLER, &config(&cluster, &ports));
        let user = "SCRAM-SHA-512=[name=ann,password=ann-secret]";
        cluster.launch(&["--add-scram", user]);
        // Java opens the others once it knows the ACLs.
        ports.values().copied().for_each(until_connects);
        Self { ports, cluster }
    }

    pub(super) fn port(&self, listener: &str) -> u16 {
        self.ports[listener]
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.cluster.path(name)
    }
}

fn config(cluster: &Cluster, ports: &BTreeMap<&str, u16>) -> String {
    let list = |item: &dyn Fn(&str, &str) -> String| {
        let items = LISTENERS.map(|(name, protocol, _)| item(name, protocol));
        items.join(",")
    };
    let names = list(&|name, _| name.to_owned());
    let listeners = list(&|name, _| format!("{name}://localhost:{}", ports[name]));
    let protocols = list(&|name, protocol| format!("{name}:{protocol}"));
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let mut lines = vec![
        format!("controller.listener.names={names}"),
        format!("listeners={listeners}"),
        format!("listener.security.protocol.map={protocols}"),
        "connection.failed.authentication.delay.ms=1000".to_owned(),
        format!("authorizer.class.name={authorizer}"),
        // The node itself connects anonymously.
        "super.users=User:ANONYMOUS;User:ann".to_owned(),
    ];
    let (key, ca) = (cluster.path("server.pem"), cluster.path("ca.pem"));
    lines.extend(Store::Pem.lines(&key, &ca));
    let dir = cluster.path("").display().to_string();
    let dir = dir.trim_end_matches('/');
    for (name, _, own) in LISTENERS {
        let prefix = format!("listener.name.{}", name.to_lowercase());
        let own = own.iter().map(|line| line.replace("DIR", dir));
        lines.extend(own.map(|line| format!("{prefix}.{line}")));
    }
    lines.join("\n") + "\n"
}
