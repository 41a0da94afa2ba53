//! Mistakes whose cause `status` names, and the advice that ends them.

use std::fs;

use kafka_protocol::messages::FindCoordinatorRequest;
use serde_json::json;

use super::site::{BROKERS, Judge, Site, TIMEOUT, VICTIM, WITNESS, finding, peer_login, says};
use crate::harness::{Network, call, connect, until};

const JUDGES: [Judge; 2] = [Judge::Node, Judge::Command];

/// A follower has the wrong password for the other brokers.
pub(super) fn stuck_follower(site: &mut Site) -> String {
    site.start_writes();
    site.add_lines(VICTIM, &peer_login("wrong"));
    site.restart(VICTIM);
    for judge in JUDGES {
        let found = site.until_finding(judge, "replica-stuck");
        assert_eq!(found["brokers"], json!([VICTIM]));
        assert!(!says(&found, "Wait"), "{found}");
    }
    assert!(!site.brokers[VICTIM].lines_with("ReplicaFetcher").is_empty());
    let ended = site.command(&format!("can-stop --node {WITNESS} --wait 1h"));
    assert_eq!(ended.code, Some(2), "{ended:?}");
    assert!(ended.out.contains("waiting does not help"), "{ended:?}");
    site.add_lines(VICTIM, &peer_login("right"));
    site.restart(VICTIM);
    site.stop_writes();
    "named".to_owned()
}

/// The file of a broker names an address of the controller that stops working.
pub(super) fn cut_off(site: &mut Site) -> String {
    let network = Network::default();
    let proxy = network.guard(1, site.controller_port());
    site.add_lines(
        VICTIM,
        &format!("controller.quorum.voters=1@localhost:{proxy}"),
    );
    site.restart(VICTIM);
    site.until_healthy();
    network.close();
    for judge in JUDGES {
        let found = site.until_finding(judge, "broker-cut-off");
        assert_eq!(found["brokers"], json!([VICTIM]));
        assert!(says(&found, &format!("localhost:{proxy}")), "{found}");
    }
    site.brokers[VICTIM].kill();
    site.add_lines(VICTIM, &site.voters_line());
    site.restart(VICTIM);
    "named".to_owned()
}

/// A broker wants more replicas for the offsets of consumers than the cluster has brokers.
pub(super) fn refused_topic(site: &mut Site) -> String {
    let key = "offsets.topic.replication.factor";
    let has_offsets = |site: &Site| {
        let request = FindCoordinatorRequest::default();
        let mut stream = connect(site.brokers.port(VICTIM), None);
        let stream = stream.as_mut().expect("it listens");
        let response = call(stream, 3, &request.with_key("shop".into()));
        response.is_ok_and(|response| response.error_code == 0)
    };
    site.add_lines(VICTIM, &format!("{key}=4"));
    site.restart(VICTIM);
    until("a refusal", TIMEOUT, || {
        assert!(!has_offsets(site));
        finding(&site.status(Judge::Node), "client-refused").is_some()
    });
    let found = site.until_finding(Judge::Command, "client-refused");
    assert!(says(&found, "__consumer_offsets") && says(&found, key));
    site.add_lines(VICTIM, &format!("{key}=3"));
    site.restart(VICTIM);
    until("a coordinator", TIMEOUT, || has_offsets(site));
    "named".to_owned()
}

/// A broker starts without one of its two log directories.
pub(super) fn removed_volume(site: &mut Site) -> String {
    let (first, second) = (site.disk(VICTIM), site.path("second"));
    site.brokers[VICTIM].stop();
    site.add_lines(
        VICTIM,
        &format!("log.dirs={},{}", first.display(), second.display()),
    );
    site.format_again(VICTIM);
    site.restart(VICTIM);
    site.create("single", "101", &[]);
    site.job("produce", &["single", "100", "plain"]);
    let id = fs::read_to_string(second.join("meta.properties")).expect("a file");
    let id = id
        .lines()
        .find_map(|line| line.strip_prefix("directory.id="));
    until("the report of the directory", TIMEOUT, || {
        let state = site.command("state topics/byName/single/0 --json").out;
        state.contains(id.expect("an id"))
    });
    site.add_lines(VICTIM, &format!("log.dirs={}", first.display()));
    site.restart(VICTIM);
    for judge in JUDGES {
        let found = site.until_finding(judge, "partition-emptied");
        assert!(says(&found, "single-0"), "{found}");
    }
    let history = site.command("history --topic single").out;
    assert!(history.contains("empty unless"), "{history}");
    assert!(second.join("single-0").exists());
    site.job("delete", &["single"]);
    "named".to_owned()
}

/// Only the brokers have the authorizer.
pub(super) fn authorizer(site: &mut Site) -> String {
    let lines = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                 super.users=User:ANONYMOUS;User:u";
    for id in BROKERS {
        site.add_lines(id, lines);
        site.restart(id);
    }
    for judge in JUDGES {
        let found = site.until_finding(judge, "authorizer-missing");
        assert_eq!(found["controller"], 1);
    }
    site.start_controller(lines);
    site.until_healthy();
    site.follow(&format!(
        "kafka-acls.sh --bootstrap-server {} --add --allow-principal User:shop --topic orders",
        site.address(WITNESS)
    ));
    "named".to_owned()
}
