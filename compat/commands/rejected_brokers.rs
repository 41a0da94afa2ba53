//! The controller rejects its brokers. It fences them, but they never learn that, and keep serving.

use std::time::Duration;

use serde_json::Value;

use crate::harness::{
    BROKER, Builder, CONTROLLER, Cluster, Kind, Voters, findings, kraftd, mentions, phrase,
    release, run, until_ok,
};

const FOLLOWER: i32 = BROKER + 1;
const TIMEOUT: Duration = Duration::from_secs(90);
const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                    username=a password=b user_a=b;";

/// Repeats a command until it has this exit code, and returns its document.
#[track_caller]
fn until_exit_code(
    cluster: &Cluster,
    words: &str,
    code: i32,
    fits: impl Fn(&Value) -> bool,
) -> Value {
    let mut command = kraftd();
    command
        .args(words.split(' '))
        .args(["--json", "--broker-config=/dev/null"])
        .args(["--bootstrap-controller", &cluster.address(CONTROLLER)])
        .args(["--bootstrap-server", &cluster.address(BROKER)])
        .arg("--command-config")
        .arg(cluster.path("client"));

    until_ok(TIMEOUT, || {
        let ended = run(&mut command);
        let document = ended.out.parse().unwrap_or_default();
        let is_expected = ended.code == Some(code) && fits(&document);
        is_expected
            .then_some(document)
            .ok_or_else(|| format!("{ended:?}"))
    })
}

/// Restarts the controller with this security protocol, which the commands then use too.
fn change_listener(cluster: &mut Cluster, protocol: &str) {
    let lines = format!(
        "listener.security.protocol.map=CONTROLLER:{protocol}\nsasl.enabled.mechanisms=PLAIN\n\
         sasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config={JAAS}"
    );
    let client =
        format!("security.protocol={protocol}\nsasl.mechanism=PLAIN\nsasl.jaas.config={JAAS}");

    cluster.write("client", &client);
    cluster.stop(CONTROLLER);
    cluster.add_to(CONTROLLER, &lines);
    cluster.spawn(CONTROLLER);
}

#[runs::in_ci]
fn rejected_brokers_cannot_stop_and_return_without_a_restart() {
    let mut cluster = Builder::quorum(Voters::Static, &[Kind::Kraftd])
        .without_proxies()
        .brokers(release(), &[BROKER, FOLLOWER])
        .broker_lines(&["offsets.topic.replication.factor=1"])
        .launch(&[]);
    cluster.create("orders", &format!("{BROKER},{FOLLOWER}"), &[]);
    cluster.until_current(&[BROKER, FOLLOWER]);

    change_listener(&mut cluster, "SASL_PLAINTEXT");
    let status = until_exit_code(&cluster, "status", 2, |status| {
        findings(status, "broker-cut-off").count() == 2
    });
    let first = &status["findings"][0];
    assert_eq!(status["verdict"], "critical", "{status}");
    assert_eq!(status["partitions"]["offline"], 1, "{status}");
    for words in [
        phrase("keeps rejecting a client at"),
        phrase("It may still serve clients"),
        phrase("without a restart"),
    ] {
        assert!(mentions(first, words), "{words}: {first}");
    }

    // The leader cannot shrink its ISR, so it needs its follower too.
    for (id, role) in [
        (BROKER, phrase("as the leader of")),
        (FOLLOWER, phrase("cannot shrink that ISR")),
    ] {
        let words = format!("can-stop --node {id}");
        until_exit_code(&cluster, &words, 2, |answer| {
            mentions(&answer["text"], role)
        });
    }
    cluster.kill(FOLLOWER);
    until_exit_code(&cluster, &format!("can-stop --node {FOLLOWER}"), 0, |_| {
        true
    });

    change_listener(&mut cluster, "PLAINTEXT");
    until_exit_code(&cluster, "status", 2, |status| {
        status["brokers"]["fenced"] == 1
    });
}
