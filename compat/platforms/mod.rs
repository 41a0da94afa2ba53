//! kraftd in the place of the JVM of Strimzi's controllers. `STRIMZI=full` (`make strimzi`) uses a
//! real API server, and adds a roll under load and a renewed certificate.

use std::fs;
use std::time::Duration;

use crate::harness::security::Protocol;
use crate::harness::stores::Store;
use crate::harness::tls::Clients;
use crate::harness::{Kind, Platform, Quorum, Voters, free_port, is_full, kraftd, run, until};
use crate::quorum::{Cluster, JAVA};

/// kraftd reads secrets again every 30 s.
const RELOAD: Duration = Duration::from_secs(90);

pub(crate) fn strimzi(kinds: &[Kind]) -> Quorum {
    let mut quorum = Quorum::new(Voters::Static, kinds, &[]).secured(Protocol::Ssl(Store::Pem));
    quorum.platform = Some(Platform::strimzi(&quorum.path(""), &quorum.ids()));
    quorum
}

/// Strimzi restarts a pod whose described configuration differs from the desired one.
#[runs::in_ci]
fn java_home_alone_switches_a_controller_of_strimzi() {
    let mut quorum = strimzi(&[JAVA]);
    let mut driver = quorum.start_driver();
    let admin = quorum
        .security
        .as_ref()
        .expect("secured")
        .client_file("admin");
    let (admin, address) = (admin.display().to_string(), quorum.controller_addresses());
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
        if quorum.is_running(1) {
            quorum.stop(1);
        }
        quorum.spawn(1, kind);
        quorum.until_led(&[]);
        let mut lines = Vec::new();
        until("the node has registered", RELOAD, || {
            let described = driver.tool("org.apache.kafka.tools.ConfigCommand", &args);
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
    assert_eq!(quorum.server(1).lines_with("hush"), [""; 0]);
    if is_full() {
        expect_renewal(&quorum);
        drop(quorum);
        Cluster::start_on(strimzi(&[JAVA; 3]), "4.4.0").roll_there_and_back();
    }
}

#[track_caller]
fn expect_renewal(quorum: &Quorum) {
    let (Some(security), Some(Platform::Strimzi(api))) = (&quorum.security, &quorum.platform)
    else {
        panic!("the quorum is Strimzi's");
    };
    let (pem, certificate) = security.renew("controller-1", Store::Pem);
    api.put_pem("controller-1", &pem);
    let clients = Clients::new(&quorum.path(""));
    until("the new certificate is in use", RELOAD, || {
        clients.shown(quorum.member(1).port).as_ref() == Some(&certificate)
    });
}

#[runs::in_ci]
fn each_failure_of_the_secret_provider_is_one_sentence() {
    let quorum = strimzi(&[Kind::Kraftd]);
    let Some(Platform::Strimzi(api)) = &quorum.platform else {
        panic!("the quorum is Strimzi's");
    };
    let (config, wrong) = (quorum.config(1), quorum.path("wrong"));
    let text = fs::read_to_string(&config).expect("written");
    fs::write(&wrong, "hush-wrong").expect("a writable directory");
    let (closed, wrong) = (free_port().to_string(), wrong.display().to_string());
    let other_ca = quorum.path("ca.pem").display().to_string();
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
            "rejects the token",
        ),
        (
            own,
            "KUBERNETES_AUTH_SERVICEACCOUNT_TOKEN",
            "hush",
            "cannot be read",
        ),
        (
            own,
            "KUBERNETES_CERTS_CA_FILE",
            &other_ca,
            "cannot use the API server",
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
