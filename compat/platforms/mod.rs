//! kraftd in the place of the JVM of Strimzi's controllers. `STRIMZI=full` uses a
//! real API server, and adds a roll under load and a renewed certificate.

mod exporter;
mod log4j;
mod old_clients;

use std::fs;
use std::time::Duration;

use crate::harness::security::Protocol;
use crate::harness::stores::Store;
use crate::harness::tls::Clients;
use crate::harness::{
    Builder, Cluster, Kind, Platform, Voters, free_port, is_full, kraftd, phrase, run, until,
};
use crate::quorum::{JAVA, Loaded};

/// kraftd reads secrets again every 30 s.
const RELOAD: Duration = Duration::from_secs(90);

pub(crate) fn strimzi(kinds: &[Kind]) -> Builder {
    let builder = Builder::quorum(Voters::Static, kinds).secured(Protocol::Ssl(Store::Pem));
    builder.on_platform(|cluster| Platform::strimzi(&cluster.path(""), &cluster.controllers()))
}

/// Strimzi restarts a pod whose described configuration differs from the desired one.
#[runs::in_ci]
fn java_home_alone_switches_a_controller_of_strimzi() {
    let mut cluster = strimzi(&[JAVA]).build();
    let (admin, address) = (cluster.client_file("admin"), cluster.controller_addresses());
    let node = [
        "--describe",
        "--all",
        "--entity-type",
        "brokers",
        "--entity-name",
        "1",
    ];
    let args = [
        &node[..],
        &[
            "--bootstrap-controller",
            &address,
            "--command-config",
            &admin,
        ],
    ]
    .concat();
    let [java, own] = [JAVA, Kind::under_test()].map(|kind| {
        if cluster.is_started(1) {
            cluster.stop(1);
        }
        cluster.spawn_as(1, kind);
        cluster.until_led(&[]);
        let mut lines = Vec::new();
        until("the node has registered", RELOAD, || {
            let described = cluster
                .driver
                .tool("org.apache.kafka.tools.ConfigCommand", &args);
            lines = described.out;
            described.code == 0
        });
        lines
    });
    assert!(
        java.len() > 300 && !own.concat().contains("BEGIN"),
        "{own:?}"
    );
    let only = |these: &[String], those: &[String]| -> Vec<String> {
        these
            .iter()
            .filter(|it| !those.contains(it))
            .cloned()
            .collect()
    };
    assert_eq!(only(&own, &java), only(&java, &own));
    assert_eq!(cluster[1].lines_with("hush"), [""; 0]);
    if is_full() {
        expect_renewal(&cluster);
        drop(cluster);
        Loaded::launch(strimzi(&[JAVA; 3]), "4.4.0").roll_there_and_back();
    }
}

#[track_caller]
fn expect_renewal(cluster: &Cluster) {
    let (Some(security), Some(Platform::Strimzi(api))) = (&cluster.security, &cluster.platform)
    else {
        panic!("the quorum is Strimzi's");
    };
    let (pem, certificate) = security.renew("controller-1", Store::Pem);
    api.put_pem("controller-1", &pem);
    let clients = Clients::new(&cluster.path(""));
    until("the new certificate is in use", RELOAD, || {
        clients.shown(cluster.port(1)).as_ref() == Some(&certificate)
    });
}

#[runs::in_ci]
fn each_failure_of_the_secret_provider_is_one_sentence() {
    let cluster = strimzi(&[Kind::Kraftd]).build();
    let Some(Platform::Strimzi(api)) = &cluster.platform else {
        panic!("the quorum is Strimzi's");
    };
    let (config, wrong) = (cluster.config(1), cluster.path("wrong"));
    let text = fs::read_to_string(&config).expect("written");
    fs::write(&wrong, "hush-wrong").expect("a writable directory");
    let (closed, wrong) = (free_port().to_string(), wrong.display().to_string());
    let other_ca = cluster.path("ca.pem").display().to_string();
    let own = "ns/controller-1";
    for (secret, variable, value, words) in [
        (
            "ns/missing",
            "X",
            "",
            "the Secret ns/missing does not exist",
        ),
        (
            "other/a",
            "X",
            "",
            "denies this pod's service account the verb get on the Secret other/a",
        ),
        (
            own,
            "KUBERNETES_SERVICE_PORT",
            &closed,
            "no connection: Connection refused",
        ),
        (
            own,
            "KUBERNETES_SERVICE_HOST",
            "",
            "KUBERNETES_SERVICE_HOST is not set",
        ),
        (
            own,
            "KUBERNETES_AUTH_SERVICEACCOUNT_TOKEN",
            &wrong,
            phrase("rejects the token"),
        ),
        (
            own,
            "KUBERNETES_AUTH_SERVICEACCOUNT_TOKEN",
            "hush",
            phrase("cannot be read"),
        ),
        (
            own,
            "KUBERNETES_CERTS_CA_FILE",
            &other_ca,
            phrase("cannot use the Kubernetes API server"),
        ),
    ] {
        fs::write(&config, text.replace(own, secret)).expect("a writable directory");
        let ended = run(api.enter_pod(kraftd().arg(&config)).env(variable, value));
        eprint!("{}", ended.err);
        assert_eq!(
            (ended.code, ended.err.lines().count()),
            (Some(1), 1),
            "{ended:?}"
        );
        assert!(
            ended.err.contains(words) && !ended.err.contains("hush"),
            "{ended:?}"
        );
    }
}
