//! A Java broker starts with a common mistake. `status` names the cause, and the corrected broker
//! joins.

use std::fs;
use std::time::Duration;

use serde_json::Value;

use crate::harness::security::{Protocol, password};
use crate::harness::stores::Ca;
use crate::harness::{
    BROKER, Builder, CLUSTER_ID, Cluster, Kind, Voters, findings, hold, mentions, now, phrase,
    release, rows, run, until_ok,
};

const TIMEOUT: Duration = Duration::from_secs(90);
const NEW: i32 = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    OtherClusterId,
    CopiedNodeId,
    CopiedDirectory,
    CopiedAddress,
    NoTls,
    NoSasl,
    NeedlessTls,
    WrongPassword,
    WrongMechanism,
    WrongTrustStore,
    UserWithoutRights,
}
use Mistake::*;

const OTHER_ID: &str = "BBECAwQFBgcICQoLDA0ODw";
const REFUSED: &str = "client-refused";

/// With the check, and what its text must mention. The reason of a refusal has no key.
const ALL: [(Mistake, &str, &str); 11] = [
    (OtherClusterId, "fetch-refused", OTHER_ID),
    (CopiedNodeId, "registration-refused", "node.id"),
    (CopiedDirectory, "registration-refused", "directory"),
    (NoTls, REFUSED, phrase("does not use TLS")),
    (NoSasl, REFUSED, "SaslHandshake"),
    (NeedlessTls, REFUSED, "plaintext"),
    (WrongPassword, REFUSED, "password for user 'broker'"),
    (WrongMechanism, REFUSED, "SCRAM-SHA-256"),
    (WrongTrustStore, REFUSED, phrase("this node's certificate")),
    (UserWithoutRights, REFUSED, "CLUSTER_ACTION"),
    (CopiedAddress, "listener-shared", ""),
];

impl Mistake {
    /// The lines that override those of a correct file.
    fn lines(self, cluster: &Cluster) -> String {
        let login = |bits: u32, user: &str, password: &str| {
            format!(
                "sasl.mechanism.controller.protocol=SCRAM-SHA-{bits}\n\
                 listener.name.controller.scram-sha-{bits}.sasl.jaas.config=org.apache.kafka.\
                 common.security.scram.ScramLoginModule required username=\"{user}\" \
                 password=\"{password}\";"
            )
        };
        let map = |to: &str| format!("listener.security.protocol.map=CONTROLLER:{to}");
        match self {
            OtherClusterId | CopiedDirectory => String::new(),
            CopiedNodeId => format!("node.id={BROKER}"),
            CopiedAddress => format!("advertised.listeners=CLIENTS://{}", cluster.address(BROKER)),
            NoTls => map("SASL_PLAINTEXT,CLIENTS:SASL_SSL"),
            NoSasl => map("SSL,CLIENTS:SASL_SSL"),
            NeedlessTls => map("SASL_SSL,CLIENTS:SASL_PLAINTEXT"),
            WrongPassword => login(512, "broker", "wrong"),
            WrongMechanism => login(256, "broker", &password("broker")),
            UserWithoutRights => login(512, "guest", &password("guest")),
            WrongTrustStore => {
                let other = Ca::new(&cluster.path(""), "other-ca").certificate();
                format!(
                    "listener.name.controller.ssl.truststore.location={}",
                    other.display()
                )
            }
        }
    }

    fn change_directory(self, cluster: &Cluster) {
        let path = |id| cluster.log_dir(id).join("meta.properties");
        let read = |id| fs::read_to_string(path(id)).expect("a formatted directory");
        let text = match self {
            OtherClusterId => read(NEW).replace(CLUSTER_ID, OTHER_ID),
            CopiedDirectory => read(BROKER) + &format!("node.id={NEW}\n"),
            _ => return,
        };
        fs::write(path(NEW), text).expect("a writable directory");
    }
}

#[runs::in_long_form]
fn status_names_the_mistake_of_a_broker() {
    for (mistake, check, cause) in rows(&ALL[..1], &ALL[1..]) {
        let protocol = if mistake == NeedlessTls {
            Protocol::Plain
        } else {
            Protocol::Scram
        };
        let mut cluster = Builder::quorum(Voters::Static, &[Kind::Kraftd])
            .secured(protocol)
            .launch(&[]);
        if matches!(mistake, CopiedNodeId | CopiedDirectory | CopiedAddress) {
            cluster.add_broker(BROKER, release());
            cluster.launch_nodes(&[BROKER]);
        }
        let mut status = cluster.command(&["status", "--json"]);
        let mut until_status = |is_right: &dyn Fn(&Value) -> bool| {
            until_ok(TIMEOUT, || {
                hold(Duration::from_millis(500));
                let ended = run(&mut status);
                is_right(&ended.out.parse().unwrap_or_default())
                    .then_some(())
                    .ok_or_else(|| format!("{mistake:?}: {ended:?}"))
            });
        };
        cluster.add_broker(NEW, release());
        cluster.add_to(NEW, &mistake.lines(&cluster));
        cluster.format(NEW, &[]);
        mistake.change_directory(&cluster);
        cluster.spawn(NEW);
        let start = now();
        until_status(&|status| {
            findings(status, check).any(|found| mentions(&found["text"], cause))
        });
        println!(
            "{mistake:?}: named {:.1?} after the start of the JVM",
            start.elapsed()
        );
        cluster.kill(NEW);
        cluster.add_broker(NEW, release());
        cluster.wipe(NEW);
        cluster.start(NEW);
        until_status(&|status| status["verdict"] == "healthy");
    }
}
