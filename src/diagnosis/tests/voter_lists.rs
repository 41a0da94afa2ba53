//! A broker's list of voters against the quorum's. `compat/commands/voter_lists.rs` has real
//! brokers.

use kraftd_core::types::HostPort;

use super::controller_lists::{register_controllers, set_properties};
use super::*;
use crate::facts::destination::Destination;
use crate::facts::report;
use crate::facts::settings::{CONTROLLER_ADDRESS_KEYS, QUORUM_VOTERS_KEY};

const CHECK: &str = "voter-list-incomplete";
const SERVERS: &str = CONTROLLER_ADDRESS_KEYS[0];
const SHORT: &str = "11@c11:9093,12@c12:9093";
const WHOLE: &str = "13@c13:9093, 11@c11:9093,12@c12:9093";

/// The static voters 11 to 13, and two brokers. Broker 1 fetches, and has these lines in its file.
fn cluster(leader: i32, lines: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::new("--");
    let voters = [11, 12, 13].map(|id| member(id, 0)).to_vec();
    let observers = [member(1, 0)].into_iter();
    cluster.facts.quorum = QuorumView::new(Some(NodeId(leader)), voters, observers);
    cluster.facts.quorum.is_dynamic = Some(false);

    register_controllers(&mut cluster);
    set_properties(&mut cluster, 1, lines);
    cluster
}

/// The advice after the broker was fenced, while it runs with this line.
fn advice_when_fenced(mut cluster: Cluster, line: &str) -> String {
    cluster.change_broker(1, 1, 0);
    cluster
        .facts
        .brokers
        .get_mut(&NodeId(1))
        .unwrap()
        .controllers_property_if_cut_off = Some(line.to_owned());

    assert!(!cluster.checks().contains(&CHECK));
    cluster.finding("broker-cut-off").advice.to_string()
}

#[test]
fn only_a_missing_voter_of_a_static_quorum_gets_advice() {
    let host = "h".repeat(250);
    let long = format!("11@{host}:1,12@{host}:2,13@{host}:3");
    let longer = format!("{WHOLE},14@retired:9093");
    let cases: [(&[(&str, &str)], bool); 8] = [
        (&[(QUORUM_VOTERS_KEY, SHORT)], true),
        (&[(QUORUM_VOTERS_KEY, SHORT), (SERVERS, "c13:9093")], true),
        (&[(QUORUM_VOTERS_KEY, WHOLE)], false),
        (&[(QUORUM_VOTERS_KEY, WHOLE), (SERVERS, "c11:9093")], false),
        (&[(QUORUM_VOTERS_KEY, &long)], false),
        (&[(QUORUM_VOTERS_KEY, &longer)], false),
        (&[(QUORUM_VOTERS_KEY, ""), (SERVERS, "c11:9093")], false),
        (&[], false),
    ];
    for (lines, is_reported) in cases {
        let mut cluster = cluster(11, lines);
        assert_eq!(cluster.checks().contains(&CHECK), is_reported, "{lines:?}");
        assert_eq!(cluster.verdict(Scope::Cluster).severity, Severity::Healthy);

        for is_dynamic in [Some(true), None] {
            cluster.facts.quorum.is_dynamic = is_dynamic;
            assert!(!cluster.checks().contains(&CHECK), "{lines:?}");
        }
    }
}

#[test]
fn advice_names_the_broker_and_the_voter_also_from_a_report() {
    let mut cluster = cluster(11, &[(QUORUM_VOTERS_KEY, SHORT)]);
    cluster
        .facts
        .brokers
        .get_mut(&NodeId(1))
        .unwrap()
        .measured_for_ms = 1;
    let bytes = report::encode(&cluster.facts.brokers, 90);
    cluster.facts.brokers = report::decode(&bytes);

    let found = cluster.finding(CHECK);
    assert_eq!(found.brokers, [NodeId(1)]);
    assert!(found.text.contains("without voter 13."), "{}", found.text);
}

#[test]
fn fenced_broker_that_fetches_is_told_to_restart_only_if_its_list_is_right() {
    let advice = |leader, list: &str| {
        let cluster = cluster(leader, &[(QUORUM_VOTERS_KEY, list)]);
        advice_when_fenced(cluster, &format!("{QUORUM_VOTERS_KEY}={list}"))
    };
    let moved = format!("{SHORT},13@c13:9000");
    assert!(advice(13, SHORT).contains("lacks the active controller, voter 13"));
    assert!(advice(13, &moved).contains("the active controller is at c13:9093"));
    assert!(advice(13, WHOLE).contains("its heartbeats fail"));
    assert!(advice(11, SHORT).contains("its heartbeats fail"));

    let mut dynamic = cluster(13, &[(QUORUM_VOTERS_KEY, SHORT)]);
    dynamic.facts.quorum.is_dynamic = Some(true);
    let advice = advice_when_fenced(dynamic, &format!("{QUORUM_VOTERS_KEY}={SHORT}"));
    assert!(advice.contains("its heartbeats fail"), "{advice}");
}

#[test]
fn other_name_of_the_leader_is_unknown_until_it_is_tested() {
    const UNKNOWN: &str = "It is unknown whether that leads to the active controller at c13:9093";
    let leader = Destination::Voters([NodeId(13)].into());
    for (host, destination, words) in [
        ("C13", None, "its heartbeats fail"),
        ("alias", None, UNKNOWN),
        ("alias", Some(Destination::Untestable), UNKNOWN),
        ("alias", Some(leader), "its heartbeats fail"),
        ("old", Some(Destination::NoController), "but the active"),
    ] {
        let list = format!("{SHORT},13@{host}:9093");
        let mut cluster = cluster(13, &[(QUORUM_VOTERS_KEY, &list)]);
        let test = destination.map(|destination| (HostPort::new(host, 9093), destination));
        cluster.facts.address_tests.extend(test);

        let advice = advice_when_fenced(cluster, &format!("{QUORUM_VOTERS_KEY}={list}"));
        assert!(advice.contains(words), "{host}: {advice}");
    }
}

#[test]
fn leader_cannot_stop_while_a_broker_lacks_a_successor() {
    // The leader, the nodes to stop, and the answer.
    for (leader, ids, expected) in [
        (11, &[11][..], "no final []"),
        (11, &[12], "yes []"),
        (11, &[1, 11], "yes []"),
        (13, &[13], "yes []"),
    ] {
        let cluster = cluster(leader, &[(QUORUM_VOTERS_KEY, SHORT)]);
        assert_eq!(cluster.brief(stop::question(ids)), expected, "{ids:?}");
    }
}
