//! Clusters in a network with IPv6 only. As in a pod of such a network, the only IPv4 address is
//! 127.0.0.1, which no node advertises. Each node listens on `0.0.0.0`.

mod binding;

use std::time::Duration;

use serde_json::Value;

use crate::harness::namespace::{configure, enter, new_machine};
use crate::harness::security::Protocol;
use crate::harness::stores::Store;
use crate::harness::{
    Builder, Cluster, Kind, Platform, Voters, finding, items, mentions, phrase, prepare, until,
    until_finding, until_status,
};
use crate::quorum::JAVA;

const TIMEOUT: Duration = Duration::from_secs(90);
const KINDS: [Kind; 3] = [Kind::Kraftd, Kind::Kraftd, JAVA];
const BROKERS: [i32; 2] = [100, 101];
/// The brokers have one certificate, and so share an address.
const BROKERS_ADDRESS: &str = "2001:db8::b";
const IPV6_WARNING: &str = phrase("it also accepts IPv6");

fn controller_address(id: i32) -> String {
    format!("2001:db8::{id}")
}

/// Moves this thread into a new network, and describes a cluster there.
fn builder(voters: Voters) -> Builder {
    // Maven has no way out of the new network.
    ["4.4.0", "strimzi"].into_iter().for_each(prepare);
    enter(&new_machine("localhost"));
    let addresses = (1..=3).map(controller_address);
    for address in addresses.chain([BROKERS_ADDRESS.to_owned()]) {
        configure(&format!("ip address add {address}/128 dev lo nodad"));
    }

    let builder = Builder::quorum(voters, &KINDS).without_proxies();
    builder.default_timeouts().brokers("4.4.0", &BROKERS)
}

/// Makes each node advertise its IPv6 address in the short form, and starts the cluster.
fn launch(cluster: &mut Cluster, broker_listener: &str) {
    for id in cluster.controllers() {
        cluster.node_mut(id).host = format!("[{}]", controller_address(id));
    }
    for id in BROKERS {
        cluster.node_mut(id).host = format!("[{BROKERS_ADDRESS}]");
        let address = cluster.address(id);
        cluster.add_to(
            id,
            &format!("advertised.listeners={broker_listener}://{address}"),
        );
    }

    cluster.launch(&[]);
    cluster.create("orders", "100,101;101,100", &[]);
    cluster.job("send", &["orders", "first"]);
    until_healthy(cluster);
}

#[track_caller]
fn until_healthy(cluster: &Cluster) {
    let is_healthy = |status: &Value| status["verdict"] == "healthy";
    until_status(TIMEOUT, || cluster.document(&["status"]), is_healthy);
}

/// The warnings of a kraftd controller that name a host, or a config with hosts.
fn warnings_about_hosts(cluster: &Cluster, id: i32) -> Vec<String> {
    let words = ["2001:", "0.0.0.0", "advertise", "endpoint", "address"];
    let mut warnings = cluster[id].lines_with(" WARN ");
    warnings.retain(|line| words.iter().any(|word| line.contains(word)));
    // This is true while the other voters start.
    warnings.retain(|line| !line.contains(phrase("No leader for")));
    warnings
}

#[runs::in_ci]
fn voters_with_strimzis_listeners_serve_brokers_through_a_failover() {
    let builder = builder(Voters::Static).secured(Protocol::Ssl(Store::Pem));
    let builder = builder.on_platform(|cluster| {
        let security = cluster.security.as_ref().expect("a secured cluster");
        for id in cluster.controllers() {
            security.issue_for(&format!("controller-{id}"), &controller_address(id));
        }
        security.issue_for("broker", BROKERS_ADDRESS);
        Platform::strimzi(&cluster.path(""), &cluster.controllers())
    });
    let mut cluster = builder.build();
    cluster.security.as_mut().expect("secured").listener_host = "0.0.0.0";
    launch(&mut cluster, "CLIENTS");
    for id in [1, 2] {
        assert_eq!(warnings_about_hosts(&cluster, id), [""; 0]);
    }

    // Without a leader of kraftd, the majority needs the Java voter.
    while cluster.leader() == 3 {
        cluster.fail_over();
    }
    let leader = cluster.leader();
    cluster.kill(leader);
    cluster.until_led(&[leader]);
    cluster.create("payments", "101,100", &[]);
    cluster.job("send", &["orders", "second"]);
    let address = cluster.address(leader);
    until_status(
        TIMEOUT,
        || cluster.document(&["status"]),
        |status| mentions(&status["findings"], &address),
    );
    cluster.start(leader);
    until_healthy(&cluster);
    assert_eq!(cluster.job("read", &["orders"]).len(), 2);

    // A remedy goes to the brokers, with their address and the user's client config.
    cluster.job(
        "alter",
        &["TOPIC", "orders", "unclean.leader.election.enable=true"],
    );
    let check = "unclean-election";
    let found = until_finding(TIMEOUT, || cluster.document(&["status"]), check, |_| true);
    for command in items(&found["commands"]) {
        let command = command.as_str().expect("a command");
        assert!(command.contains(BROKERS_ADDRESS), "{command}");
        cluster.sh(command, &[]);
    }
    let is_repaired =
        |status: &Value| status["verdict"] == "healthy" && finding(status, check).is_none();
    until_status(TIMEOUT, || cluster.document(&["status"]), is_repaired);
}

/// `format` stores each address in full, while the nodes advertise the short form.
#[runs::in_ci]
fn dynamic_quorum_knows_its_addresses_in_both_forms() {
    let mut cluster = builder(Voters::Dynamic).build();
    for id in cluster.controllers() {
        let listener = format!("listeners=CONTROLLER://0.0.0.0:{}", cluster.port(id));
        cluster.add_to(id, &listener);
    }
    launch(&mut cluster, "PLAINTEXT");
    for id in [1, 2] {
        let warnings = warnings_about_hosts(&cluster, id);
        let (of_ipv6, others): (Vec<_>, Vec<_>) =
            warnings.iter().partition(|it| it.contains(IPV6_WARNING));
        assert_eq!(of_ipv6.len(), 1, "{warnings:#?}");
        assert!(
            others.iter().all(|it| it.contains(phrase("is PLAINTEXT"))),
            "{others:#?}"
        );
    }

    // The leader logs the commands that replace a voter with a new disk.
    while cluster.leader() == 3 {
        cluster.fail_over();
    }
    let leader = cluster.leader();
    let replaced = 3 - leader;
    cluster.stop(replaced);
    cluster.node_mut(replaced).is_voter = false;
    cluster.wipe(replaced);
    cluster.start(replaced);

    let hint = phrase("If the node's disk was replaced");
    cluster[leader].until_says(hint);
    let line = cluster[leader].lines_with(hint).remove(0);
    let file = cluster.config_path(replaced).display().to_string();
    let line = line.replace(&format!("SERVER_PROPERTIES_OF_NODE_{replaced}"), &file);
    let commands = Vec::from_iter(line.split('`').skip(1).step_by(2));
    assert_eq!(commands.len(), 2, "{line}");
    for command in commands {
        cluster.sh(command, &[]);
    }

    until("three voters", TIMEOUT, || {
        cluster.view().is_some_and(|view| view.voters.len() == 3)
    });
    until_healthy(&cluster);
}
