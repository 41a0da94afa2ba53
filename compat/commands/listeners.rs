//! `status` names a broker whose listener clients cannot use, and why.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::stores::{Ca, Store};
use crate::harness::{
    Builder, Cluster, Kind, Voters, finding, free_port, kraftd, release, run, until_ok,
};

const INTACT: i32 = 11;
const FAULTY: i32 = 12;
const TIMEOUT: Duration = Duration::from_secs(90);

/// Waits until `status`, with these options, blames the faulty broker in a finding of this check.
#[track_caller]
fn expect_blame(options: &[&str], check: &str) {
    until_ok(TIMEOUT, || {
        let ended = run(kraftd().args(["status", "--json"]).args(options));
        let status: Value = ended.out.parse().unwrap_or_default();
        let blamed = finding(&status, check).map(|found| &found["brokers"]);
        let is_named = ended.code == Some(2) && blamed == Some(&json!([FAULTY]));
        is_named
            .then_some(())
            .ok_or_else(|| format!("{check}: {ended:?}"))
    });
}

#[runs::in_promises]
fn status_names_a_wrong_listener_and_an_expired_certificate() {
    let folder = tempfile::tempdir().expect("a directory");
    let ca = Ca::new(folder.path(), "ca");
    let (intact_outside, intact_tls) = (free_port(), free_port());

    let lines = |cluster: &Cluster, id| {
        let (outside, advertised, tls, keystore) = if id == INTACT {
            (
                intact_outside,
                intact_outside,
                intact_tls,
                ca.issue("intact"),
            )
        } else {
            (
                free_port(),
                free_port(),
                free_port(),
                ca.issue_expired("faulty"),
            )
        };
        let shared = format!("PLAINTEXT://{},SSL://localhost:{tls}", cluster.address(id));
        format!(
            "listeners={shared},OUTSIDE://localhost:{outside}\n\
             advertised.listeners={shared},OUTSIDE://localhost:{advertised}\n\
             listener.security.protocol.map=\
             CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT,SSL:SSL\n{}",
            Store::Pem.lines(&keystore, &ca.certificate()).join("\n")
        )
    };
    let mut cluster = Builder::single(Voters::Static, Kind::under_test())
        .brokers(release(), &[INTACT, FAULTY])
        .each_broker(lines)
        .launch(&[]);
    cluster.create("orders", &format!("{INTACT},{FAULTY}"), &[]);

    let outside = format!("--bootstrap-server=localhost:{intact_outside}");
    expect_blame(&[&outside], "listener-unreachable");

    let client = format!(
        "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={}",
        ca.certificate().display()
    );
    let client = cluster.write("client.properties", &client);
    let tls = format!("--bootstrap-server=localhost:{intact_tls}");
    expect_blame(&[&tls, "--broker-config", &client], "broker-certificate");
}
