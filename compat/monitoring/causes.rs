//! Mistakes whose cause `status` names, and the advice that ends them.

use std::fs;

use kafka_protocol::messages::FindCoordinatorRequest;
use serde_json::{Value, json};

use super::watcher::{BROKERS, Judge, TIMEOUT, VICTIM, WITNESS, Watched, peer_login};
use crate::harness::{CONTROLLER, Network, call, connect, finding, items, mentions, until};

const JUDGES: [Judge; 2] = [Judge::Node, Judge::Command];

/// A follower has the wrong password for the other brokers. An observer calls it sick if it has
/// seen the stall while the follower was in sync, and else stuck.
pub(super) fn name_stuck_follower(cluster: &mut Watched) -> String {
    cluster.start_writes();
    cluster.add_to(VICTIM, &peer_login("wrong"));
    cluster.restart(VICTIM);
    for judge in JUDGES {
        cluster.until_status(judge, |status| {
            let found = finding(status, "replica-stuck").or_else(|| finding(status, "broker-sick"));
            found.is_some_and(|found| found["brokers"] == json!([VICTIM]))
        });
    }
    cluster.add_to(VICTIM, &peer_login("right"));
    cluster.restart(VICTIM);
    cluster.stop_writes();
    "named".to_owned()
}

/// The same under a kraftd controller, with the advice and with `can-stop`.
pub(super) fn stuck_follower(cluster: &mut Watched) -> String {
    cluster.start_writes();
    cluster.add_to(VICTIM, &peer_login("wrong"));
    cluster.restart(VICTIM);
    for judge in JUDGES {
        let found = cluster.until_finding(judge, "replica-stuck");
        assert_eq!(found["brokers"], json!([VICTIM]));
        assert!(
            items(&found["actions"]).all(|action| action != "wait"),
            "{found}"
        );
    }
    assert!(!cluster[VICTIM].lines_with("ReplicaFetcher").is_empty());
    let ended = cluster.kraftd_says(&format!("can-stop --node {WITNESS} --wait 1h --json"));
    assert_eq!(ended.code, Some(2), "{ended:?}");
    let answer: Value = ended.out.parse().expect("JSON");
    // Without a final answer, only a stuck replica ends the wait before its limit.
    assert_eq!(answer["final"], false, "{answer}");
    assert_eq!(answer["waitFor"], json!([VICTIM]), "{answer}");
    cluster.add_to(VICTIM, &peer_login("right"));
    cluster.restart(VICTIM);
    cluster.stop_writes();
    "named".to_owned()
}

/// The file of a broker names an address of the controller that stops working.
pub(super) fn cut_off(cluster: &mut Watched) -> String {
    let network = Network::default();
    let proxy = network.guard(1, cluster.port(CONTROLLER));
    cluster.add_to(
        VICTIM,
        &format!("controller.quorum.voters=1@localhost:{proxy}"),
    );
    cluster.restart(VICTIM);
    cluster.until_healthy();
    network.close();
    for judge in JUDGES {
        let found = cluster.until_finding(judge, "broker-cut-off");
        assert_eq!(found["brokers"], json!([VICTIM]));
        assert!(mentions(&found, &format!("localhost:{proxy}")), "{found}");
    }
    cluster.kill(VICTIM);
    cluster.node_mut(VICTIM).lines.pop();
    cluster.restart(VICTIM);
    "named".to_owned()
}

/// A broker wants more replicas for the offsets of consumers than the cluster has brokers.
pub(super) fn refused_topic(cluster: &mut Watched) -> String {
    let key = "offsets.topic.replication.factor";
    let has_offsets = |cluster: &Watched| {
        let request = FindCoordinatorRequest::default();
        let mut stream = connect(cluster.port(VICTIM), None);
        let stream = stream.as_mut().expect("it listens");
        let response = call(stream, 3, &request.with_key("shop".into()));
        response.is_ok_and(|response| response.error_code == 0)
    };
    cluster.add_to(VICTIM, &format!("{key}=4"));
    cluster.restart(VICTIM);
    until("a refusal", TIMEOUT, || {
        assert!(!has_offsets(cluster));
        finding(&cluster.status(Judge::Node), "client-refused").is_some()
    });
    let found = cluster.until_finding(Judge::Command, "client-refused");
    assert!(mentions(&found, "__consumer_offsets") && mentions(&found, key));
    cluster.add_to(VICTIM, &format!("{key}=3"));
    cluster.restart(VICTIM);
    until("a coordinator", TIMEOUT, || has_offsets(cluster));
    "named".to_owned()
}

/// A broker starts without one of its two log directories.
pub(super) fn removed_volume(cluster: &mut Watched) -> String {
    let (first, second) = (cluster.log_dir(VICTIM), cluster.path("second"));
    cluster.add_log_dir(VICTIM, &second);
    cluster.create("single", "101", &[]);
    cluster.job("produce", &["single", "100", "plain"]);
    let id = fs::read_to_string(second.join("meta.properties")).expect("a file");
    let id = id
        .lines()
        .find_map(|line| line.strip_prefix("directory.id="));
    until("the report of the directory", TIMEOUT, || {
        let state = cluster
            .kraftd_says("state topics/byName/single/0 --json")
            .out;
        state.contains(id.expect("an id"))
    });
    cluster.add_to(VICTIM, &format!("log.dirs={}", first.display()));
    cluster.restart(VICTIM);
    for judge in JUDGES {
        let found = cluster.until_finding(judge, "partition-emptied");
        assert!(mentions(&found, "single-0"), "{found}");
    }
    let history = cluster.kraftd_says("history --topic single").out;
    assert!(history.contains("empty unless"), "{history}");
    assert!(second.join("single-0").exists());
    cluster.job("delete", &["single"]);
    "named".to_owned()
}

/// Only the brokers have the authorizer.
pub(super) fn authorizer(cluster: &mut Watched) -> String {
    let lines = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                 super.users=User:ANONYMOUS;User:u";
    for id in BROKERS {
        cluster.add_to(id, lines);
        cluster.restart(id);
    }
    for judge in JUDGES {
        let found = cluster.until_finding(judge, "authorizer-missing");
        assert_eq!(found["controller"], 1);
    }
    cluster.add_to(CONTROLLER, lines);
    cluster.restart(CONTROLLER);
    cluster.until_healthy();
    let script = format!(
        "kafka-acls.sh --bootstrap-server {} --add --allow-principal User:shop --topic orders",
        cluster.address(WITNESS)
    );
    cluster.sh(&script, &[]);
    "named".to_owned()
}
