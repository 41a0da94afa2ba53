//! `kraftd status` shows what only a controller knows: whom it has refused, and its certificates.

use std::io::{Read as _, Write as _};

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use kraftd_harness::ports::free_port;
use kraftd_harness::process::{WAIT_MAX, poll};
use kraftd_test_support::root;
use serde_json::Value;

use crate::setup::controller::{AUTHORIZER, Kraftd};
use crate::setup::node::{CLUSTER, Node};
use crate::setup::program::output;
use crate::setup::requests::{call, fetch, heartbeat, registration};

fn status(kraftd: &Kraftd) -> Value {
    let address = format!("--bootstrap-controller=localhost:{}", kraftd.node.port);
    output(&["status", &address, "--json"]).out.parse().unwrap()
}

fn texts(status: &Value, check: &str) -> String {
    let all = status["findings"].as_array().unwrap().iter();
    all.filter(|it| it["check"] == check)
        .filter_map(|it| it["text"].as_str())
        .collect()
}

#[test]
fn refused_node_is_a_problem_until_it_registers() {
    let kraftd = Kraftd::start(&[]);
    let foreign = fetch(12, 0).with_cluster_id(Some("other\n\u{1b}".into()));
    let without_disk = registration(12).with_log_dirs(Vec::new());
    let found = poll(WAIT_MAX, || {
        for _ in 0..3 {
            assert_eq!(kraftd.call(17, &foreign).error_code, 104);
            assert_eq!(kraftd.call(4, &without_disk).error_code, 119);
        }
        Some(status(&kraftd)).filter(|it| it["verdict"] == "degraded")
    });
    let found = found.unwrap();
    let text = "node 12 at 127.0.0.1: its cluster id is 'other\\n\\u{1b}'";
    assert!(texts(&found, "fetch-refused").contains(text), "{found}");
    assert!(
        texts(&found, "registration-refused").contains("No directories"),
        "{found}"
    );
    assert_eq!(kraftd.server.lines_with(text).len(), 1);
    assert_eq!(kraftd.call(4, &registration(12)).error_code, 0);
    assert!(!status(&kraftd).to_string().contains("-refused"));
}

/// The advice for a refused broker is a restart, which can cost the last copy of the metadata.
#[test]
fn refused_broker_gets_no_advice_of_its_own_after_a_loss_of_metadata() {
    let kraftd = Kraftd::start(&[]);
    let without_disk = registration(12).with_log_dirs(Vec::new());
    let is_refused = |status: &Value| !texts(status, "registration-refused").is_empty();
    let refused = poll(WAIT_MAX, || {
        kraftd.call(4, &without_disk);
        Some(status(&kraftd)).filter(is_refused)
    });
    assert!(refused.is_some());

    let mut claim = fetch(12, 900_000);
    claim.topics[0].partitions[0].high_watermark = 900_000;
    let found = poll(WAIT_MAX, || {
        kraftd.call(18, &claim);
        kraftd.call(4, &without_disk);
        Some(status(&kraftd)).filter(|status| texts(status, "metadata-lost").contains("node 12"))
    });
    let found = found.unwrap();
    assert!(!is_refused(&found), "{found}");
}

#[test]
fn broker_that_needs_the_open_default_is_named() {
    for (users, is_named) in [("User:admin", true), ("User:ANONYMOUS", false)] {
        let users = format!("super.users={users}");
        let kraftd = Kraftd::start(&[AUTHORIZER, "allow.everyone.if.no.acl.found=true", &users]);
        let registered = poll(WAIT_MAX, || {
            Some(kraftd.call(4, &registration(12))).filter(|response| response.error_code == 0)
        });
        let epoch = registered.unwrap().broker_epoch;
        assert_eq!(kraftd.call(1, &heartbeat(12, epoch)).error_code, 0);
        let text = texts(&status(&kraftd), "super-user-missing");
        let has_both = text.starts_with("Broker 12 has") && text.ends_with("out User:ANONYMOUS.");
        assert_eq!(has_both, is_named, "{text}");
    }
}

#[test]
fn strangers_and_denied_clients_are_only_advice() {
    let kraftd = Kraftd::start(&[AUTHORIZER, "allow.everyone.if.no.acl.found=true"]);
    // The controller rejects all requests until it knows the ACLs.
    poll(WAIT_MAX, || {
        (kraftd.call(1, &heartbeat(0, -1)).error_code != -1).then_some(())
    })
    .unwrap();
    kraftd.allow("User:other", 2, (2, "orders"));
    for operation in [7, 9, 10] {
        kraftd.allow("User:ANONYMOUS", operation, (4, "kafka-cluster"));
    }
    let topic = CreatableTopic::default().with_name(TopicName("orders".into()));
    let create = CreateTopicsRequest::default().with_topics(vec![topic]);
    for _ in 0..3 {
        assert_eq!(kraftd.call(7, &create).topics[0].error_code, 29);
        let mut stream = kraftd.connect();
        stream.write_all(b"GET ").unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    }
    let found = status(&kraftd);
    let reasons = found["reasons"].as_array().unwrap();
    assert!(
        matches!(&reasons[..], [only] if only.to_string().contains("No broker")),
        "{found}"
    );
    for part in [
        "3 requests from 127.0.0.1 as 'User:ANONYMOUS' on listener CONTROLLER",
        "lacks CREATE on topic 'orders'",
        "HTTP request on a Kafka listener",
    ] {
        assert!(
            texts(&found, "client-refused").contains(part),
            "{part}: {found}"
        );
    }
}

#[test]
fn expired_certificate_of_another_listener_is_critical() {
    let node = Node::new();
    node.configure(&format!(
        "listeners=P://localhost:{},S://localhost:{}\ncontroller.listener.names=P,S\n\
         listener.security.protocol.map=P:PLAINTEXT,S:SSL\n\
         ssl.keystore.type=PEM\nssl.keystore.location={}",
        node.port,
        free_port(),
        root().join("fixtures/tls/expired.pem").display()
    ));
    node.format(CLUSTER, &["--standalone"]).assert(0, "");
    let kraftd = Kraftd::start_until(node, "active controller in epoch");
    let found = poll(WAIT_MAX, || {
        Some(status(&kraftd)).filter(|it| it["verdict"] == "critical")
    });
    let text = "Controller 1 reports: The certificate of listener S has expired.";
    assert!(found.unwrap().to_string().contains(text));
}

/// `REFUSALS=1000000` is the long form.
#[test]
fn different_names_cost_bounded_memory() {
    let count = std::env::var("REFUSALS").map_or(1_000, |it| it.parse().unwrap());
    let kraftd = Kraftd::start(&[]);
    let memory_kb = || {
        let status = kraftd.server.status();
        let line = status
            .lines()
            .find(|it| it.starts_with("RssAnon:"))
            .unwrap();
        line.split_whitespace()
            .nth(1)
            .unwrap()
            .parse::<i64>()
            .unwrap()
    };
    let (stream, before) = (kraftd.connect(), memory_kb());
    for id in 0..count {
        let request = fetch(id, 0).with_cluster_id(Some(format!("{id:<9000}").into()));
        assert_eq!(
            call(stream.try_clone().unwrap(), 17, &request)
                .unwrap()
                .error_code,
            104
        );
    }
    let growth = memory_kb() - before;
    println!("{count} refusals cost {growth} kB");
    assert!(growth < 5_000);
    assert!(kraftd.server.lines_with("Refused").len() < 200);
    assert!(texts(&status(&kraftd), "client-refused").contains("from various clients"));
}
