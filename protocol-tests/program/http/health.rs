//! Readiness and the verdict in quorums that look well at first sight.

use std::io::Write as _;

use super::*;

/// Without NoOp records, nothing but the fetches shows that the quorum works.
const IDLE: &str = "metadata.max.idle.interval.ms=0";

/// A node that logs in with the password `own`, and accepts the password `accepted`.
fn plain(own: &str, accepted: &str) -> String {
    format!(
        "{IDLE}\nlistener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=\"node\" password=\"{own}\" user_node=\"{accepted}\";"
    )
}

fn ready_voters<const N: usize>(more: &str) -> ([u16; N], [(Kraftd, Client); N]) {
    let ports = [(); N].map(|()| free_port());
    let voters = std::array::from_fn(|id| voter(id, &ports, more));
    for (_, client) in &voters {
        client.await_text("/readyz", READY);
    }
    (ports, voters)
}

fn restart(kraftd: Kraftd, id: usize, ports: &[u16], more: &str) -> (Kraftd, Client) {
    voter_in(kraftd.stop(), id, ports, more)
}

/// Waits for a reason; the node must not be ready before.
fn await_without_readiness(client: &Client, reason: &str) {
    client.await_reply("/readyz", |reply| {
        reply.assert(503, "");
        reply.body.contains(reason)
    });
}

#[test]
fn winner_of_elections_that_cannot_commit_is_never_ready() {
    let (ports, [(_kept, client), (one, _), (two, _)]) = ready_voters(&plain("old", "old"));
    let stopped = [(one.stop(), 1), (two.stop(), 2)];
    client.await_text("/metrics", "\nkraftd_commits_stalled 1");
    // They grant votes to node 0, but cannot fetch from it.
    let _changed = stopped.map(|(node, id)| voter_in(node, id, &ports, &plain("new", "old")));
    let status = client.await_reply("/api/v1/status", |reply| {
        let status = reply.json();
        assert!(status["ready"] == false && status["verdict"] != "healthy");
        // For the first seconds, an election may still be a handover.
        status["state"] == "leader" && status["verdict"] == "critical"
    });
    status.assert(200, "No leader has committed for");
}

#[test]
fn voter_that_rejects_its_peers_stops_a_rolling_restart() {
    let (ports, [(first, _), _one, _two]) = ready_voters(&plain("old", "old"));
    let (first, client) = restart(first, 0, &ports, &plain("old", "new"));
    await_without_readiness(&client, "cannot connect or authenticate to it");
    client.get("/").assert(200, "Degraded");
    let (_first, client) = restart(first, 0, &ports, &plain("old", "old"));
    client.await_text("/readyz", READY);
}

/// Like a Java leader, one that denies DescribeQuorum reports nothing about its connections.
#[test]
fn voter_tests_its_own_address_without_a_report_of_the_leader() {
    let more = format!("{IDLE}\nallow.everyone.if.no.acl.found=true\n{AUTHORIZER}");
    let (ports, voters) = ready_voters::<3>(&more);
    let leader = voters[0].1.get("/api/v1/quorum").json()["leaderId"].as_u64();
    let leader = usize::try_from(leader.unwrap()).unwrap();
    let (cluster_action, cluster) = (9, (4, "kafka-cluster"));
    voters[leader].0.allow("User:*", cluster_action, cluster);
    let (mut voters, id) = (Vec::from(voters), (leader + 1) % 3);
    let moved = format!("{more}\nlisteners=CONTROLLER://{HOST}:{}", free_port());
    let (kraftd, client) = restart(voters.remove(id).0, id, &ports, &moved);
    await_without_readiness(
        &client,
        &format!("its own address {HOST}:{} failed", ports[id]),
    );
    let (_kraftd, client) = restart(kraftd, id, &ports, &more);
    client.await_text("/readyz", READY);
}

#[test]
fn port_checks_are_no_failed_logins() {
    let (port, tls) = (free_port(), free_port());
    let store = root().join("fixtures/tls/server.pem");
    let listeners = format!(
        "controller.listener.names=CONTROLLER,TLS\n\
         listeners=CONTROLLER://{HOST}:{port},TLS://{HOST}:{tls}\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,TLS:SSL\n\
         ssl.keystore.type=PEM\nssl.keystore.location={}",
        store.display()
    );
    let (kraftd, client) = voter(0, &[port], &listeners);
    client.await_text("/readyz", READY);
    let failed_logins = |bytes: &[u8], resets: bool| {
        let mut stream = TcpStream::connect((HOST, tls)).unwrap();
        client.await_text("/metrics", "\nkraftd_connections 1\n");
        stream.write_all(bytes).unwrap();
        if resets {
            let socket = tokio::net::TcpSocket::from_std_stream(stream);
            socket.set_zero_linger().unwrap();
        } else {
            drop(stream);
        }
        client.await_text("/metrics", "\nkraftd_connections 0\n");
        let after = client.get("/metrics");
        after.metric("kraftd_failed_logins_total")
    };
    assert_eq!(failed_logins(b"", false), 0.0);
    assert_eq!(failed_logins(b"", true), 0.0);
    assert_eq!(failed_logins(b"\n", false), 0.0);
    assert_eq!(failed_logins(&[0, 0, 0, 9], false), 1.0);
    assert_eq!(failed_logins(&[0x16, 3, 1, 0, 1, 9], false), 2.0);
    let log = kraftd.server.stop_with_log();
    let warnings = log.lines().filter(|it| it.contains("WARN Closed"));
    assert_eq!(warnings.count(), 3, "{log}");
}

#[test]
fn unclean_election_is_logged_counted_and_marked() {
    let (kraftd, client) = start("unclean.leader.election.enable=true");
    let first = add_broker(&kraftd, "a");
    create(&kraftd, ["orders"]);
    assert!(kraftd.call(1, &first.with_want_fence(true)).is_fenced);
    // It returns after a crash, so it may lack messages.
    let request = m::UnregisterBrokerRequest::default().with_broker_id(7.into());
    assert_eq!(kraftd.call(0, &request).error_code, 0);
    add_broker(&kraftd, "a");
    kraftd.await_line("WARN Unclean leader election, acknowledged messages may be lost");
    kraftd.await_line("partition=orders-1 leader=7");
    for suffix in ["_total", "persec", "persec_total"] {
        client.await_text("/metrics", &format!("uncleanleaderelections{suffix} 2\n"));
    }
    let line = " unfenced: 2 leaders elected, 2 unclean elections";
    let overview = client.await_text("/", line);
    overview.assert(200, r#"<rect class="unclean""#);
    for page in [overview, client.get("/?view=changes")] {
        let (before, _) = page.body.split_once(line).unwrap();
        let (_, tag) = before.rsplit_once("<span ").unwrap();
        assert!(tag.starts_with(r#"class="state critical""#), "{tag}");
    }
}
