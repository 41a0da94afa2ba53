//! Whether a broker's list of controllers leads to a voter. `compat/commands/voter_lists.rs` has a
//! real broker.

use kraftd_common::layers::{Layer, Place};
use kraftd_common::reason::{Permission, Reason};
use kraftd_core::types::HostPort;

use super::*;
use crate::facts::broker::BrokerFacts;
use crate::facts::destination::Destination;
use crate::facts::report;
use crate::facts::settings::{self, BOOTSTRAP_SERVERS_KEY, QUORUM_VOTERS_KEY};
use crate::facts::source::SourceKind;

const CHECK: Check = Check::ControllerListOutdated;
const ALL_VOTERS: &str = "c11:9093,c12:9093,c13:9093";
const NOT_CHECKED: &str = "Not checked: whether the list of controllers of broker 1 leads";

/// Registers the controllers 11 to 14, each with two listeners.
pub(super) fn register_controllers(cluster: &mut Cluster) {
    for controller_id in 11..=14 {
        let endpoint = |port| Endpoint {
            name: format!("C{port}"),
            host: format!("c{controller_id}"),
            port,
            ..Default::default()
        };
        cluster.add(RegisterControllerRecord {
            controller_id,
            end_points: vec![endpoint(9093), endpoint(9094)],
            ..Default::default()
        });
    }
}

pub(super) fn set_properties(cluster: &mut Cluster, broker: i32, properties: &[(&str, &str)]) {
    let layers = properties.iter().map(|&(key, value)| {
        let layer = Layer {
            key: key.to_owned(),
            value: value.to_owned(),
            place: Place::File,
        };
        (key.to_owned(), vec![layer])
    });
    let settings = Fact::Known(settings::broker_settings_from(&layers.collect()));
    let facts = BrokerFacts::with_settings(settings);
    cluster.facts.brokers.insert(NodeId(broker), facts);
}

/// The dynamic voters 11 to 13, of which 11 leads, and controller 14, which does not vote. Broker 1
/// has these bootstrap servers, and broker 2 lists all voters. The name of any other address says
/// what its test has found.
fn cluster(servers: &str) -> Cluster {
    let mut cluster = stop::cluster("--");
    cluster.facts.quorum.is_dynamic = Some(true);
    register_controllers(&mut cluster);
    set_properties(&mut cluster, 1, &[(BOOTSTRAP_SERVERS_KEY, servers)]);
    set_properties(&mut cluster, 2, &[(BOOTSTRAP_SERVERS_KEY, ALL_VOTERS)]);

    let results = [
        ("refused:1", Destination::NoController),
        ("refused:2", Destination::NoController),
        ("alias11:1", Destination::Voters([NodeId(11)].into())),
        (
            "headless:1",
            Destination::Voters([11, 12].map(NodeId).into()),
        ),
        ("proxy11:1", Destination::ProxyTo(NodeId(11))),
        ("accepts:1", Destination::Unidentified),
        ("c14:9093", Destination::Unidentified),
        ("unresolved:1", Destination::Untestable),
    ];
    let results = results.map(|(address, result)| (HostPort::parse(address).unwrap(), result));
    cluster.facts.address_tests = results.into();
    cluster
}

fn status(cluster: &Cluster) -> &'static str {
    let verdict = cluster.verdict(Scope::Cluster);
    if verdict.findings.iter().any(|found| found.check == CHECK) {
        "problem"
    } else if verdict.unchecked.contains(&CHECK) {
        "unchecked"
    } else {
        "fine"
    }
}

fn text(cluster: &Cluster, ids: &[i32]) -> String {
    cluster.json(stop::question(ids))["text"].to_string()
}

/// The answer of `can-stop`, and whether it admits that the list was not checked.
fn answer(cluster: &Cluster, ids: &[i32]) -> String {
    let is_unchecked = text(cluster, ids).contains(NOT_CHECKED);
    let remark = if is_unchecked { " unchecked" } else { "" };
    cluster.brief(stop::question(ids)).replace(" []", remark)
}

#[test]
fn status_and_can_stop_follow_from_where_the_addresses_lead() {
    // The list, the result of `status`, and the answers for the leader and for voter 12.
    let table = [
        (ALL_VOTERS, "fine", "yes", "yes"),
        ("c11:9094, C://c12:9094", "fine", "yes", "yes"),
        // All voters have moved, or were replaced.
        ("refused:1,refused:2", "problem", "no final", "no final"),
        ("refused:1,c14:9093", "problem", "no final", "no final"),
        // One address is left.
        ("refused:1,c11:9093", "fine", "no final", "yes"),
        ("refused:1,c12:9093", "fine", "yes", "no final"),
        ("alias11:1", "fine", "no final", "yes"),
        // One address that may lead to several voters.
        ("headless:1", "fine", "yes", "yes"),
        ("proxy11:1", "fine", "yes unchecked", "yes"),
        ("accepts:1", "unchecked", "yes unchecked", "yes unchecked"),
        // No proof.
        (
            "unresolved:1",
            "unchecked",
            "yes unchecked",
            "yes unchecked",
        ),
        ("malformed", "unchecked", "yes unchecked", "yes unchecked"),
        ("unresolved:1,c11:9093", "fine", "unknown", "yes"),
        ("unresolved:1,refused:1", "unchecked", "unknown", "unknown"),
        ("pending:1", "unchecked", "unknown", "unknown"),
    ];
    for (servers, in_status, for_leader, for_follower) in table {
        let cluster = cluster(servers);
        assert_eq!(status(&cluster), in_status, "{servers}");
        assert_eq!(answer(&cluster, &[11]), for_leader, "{servers}");
        assert_eq!(answer(&cluster, &[12]), for_follower, "{servers}");
        assert_eq!(answer(&cluster, &[2]), "yes", "{servers}");
    }
}

#[test]
fn broker_access_only_proves_a_fault_if_the_address_could_be_tested() {
    for (servers, in_status, for_leader) in [
        ("refused:1", "problem", "no final"),
        ("pending:1", "unchecked", "yes unchecked"),
        ("c11:9093", "fine", "no final"),
        (ALL_VOTERS, "fine", "yes"),
    ] {
        let mut cluster = cluster(servers);
        cluster.facts.source.kind = SourceKind::Brokers(Default::default());
        assert_eq!(status(&cluster), in_status, "{servers}");
        assert_eq!(answer(&cluster, &[11]), for_leader, "{servers}");
    }
}

#[test]
fn advice_has_the_line_for_the_kind_of_quorum_also_from_a_report() {
    let voter_list = format!("{QUORUM_VOTERS_KEY}=11@c11:9093,12@c12:9093,13@c13:9093 in");
    let server_list = format!("{BOOTSTRAP_SERVERS_KEY}={ALL_VOTERS} in");
    for (is_dynamic, line) in [(false, voter_list), (true, server_list)] {
        let mut cluster = cluster("");
        cluster.facts.quorum.is_dynamic = Some(is_dynamic);
        set_properties(&mut cluster, 1, &[(QUORUM_VOTERS_KEY, "11@refused:1")]);
        cluster.facts.brokers = report::decode(&report::encode(&cluster.facts.brokers, 90));

        let found = cluster.finding(CHECK.name());
        assert_eq!(
            (found.severity, &found.brokers[..]),
            (Severity::Degraded, &[NodeId(1)][..])
        );
        assert!(found.advice.to_string().contains(&line), "{found:?}");
        assert!(text(&cluster, &[12]).contains(&line));
    }
}

#[test]
fn bootstrap_servers_replace_the_list_of_voters() {
    for (servers, voters, expected) in [
        ("refused:1", "11@c11:9093", "problem"),
        ("c11:9093", "11@refused:1", "fine"),
        ("", "11@refused:1", "problem"),
    ] {
        let mut cluster = cluster("");
        let properties = [
            (BOOTSTRAP_SERVERS_KEY, servers),
            (QUORUM_VOTERS_KEY, voters),
        ];
        set_properties(&mut cluster, 1, &properties);
        assert_eq!(status(&cluster), expected, "{properties:?}");
    }
}

#[test]
fn broker_can_stop_for_the_correction_of_its_list() {
    let cluster = cluster("refused:1");
    assert_eq!(answer(&cluster, &[1]), "yes");
    assert_eq!(answer(&cluster, &[1, 11]), "yes");
    assert!(text(&cluster, &[1]).contains("Correct it before the next start"));
}

#[test]
fn removed_voter_cannot_stop_while_a_broker_depends_on_it() {
    assert_eq!(answer(&cluster("c14:9093"), &[14]), "no final");
    assert_eq!(answer(&cluster("c14:9093,c12:9093"), &[14]), "yes");
    assert_eq!(answer(&cluster("refused:1"), &[14]), "yes");
}

#[test]
fn stop_waits_for_a_listed_voter_that_is_down() {
    let mut cluster = cluster("c11:9093,c12:9093");
    let voters = &mut cluster.facts.quorum.voters;
    voters[1] = member(12, 60_000);
    voters.extend([member(15, 0), member(16, 0)]);
    assert_eq!(answer(&cluster, &[11]), "no");

    set_properties(&mut cluster, 1, &[(BOOTSTRAP_SERVERS_KEY, "c12:9093")]);
    assert_eq!(answer(&cluster, &[12]), "yes");
}

#[test]
fn sole_voter_can_restart_unless_the_list_is_outdated() {
    let mut question = stop::question(&[11]);
    question.allows_unavoidable = true;
    for (servers, expected) in [("c11:9093", "yes []"), ("refused:1", "no final []")] {
        let mut cluster = cluster(servers);
        cluster.facts.quorum.voters.truncate(1);
        assert_eq!(cluster.brief(question), expected);
    }
}

#[test]
fn combined_node_that_votes_needs_no_list() {
    let mut cluster = cluster("refused:1");
    cluster.facts.quorum.voters.push(member(1, 0));
    assert_eq!(status(&cluster), "fine");
}

#[test]
fn yes_names_a_broker_whose_list_is_denied_or_too_long() {
    let mut cluster = cluster(&"refused:1,".repeat(500));
    assert_eq!(answer(&cluster, &[11]), "yes unchecked");

    let denied =
        BrokerFacts::with_settings(Fact::Missing(Reason::Denied(Permission::DescribeConfigs)));
    cluster.facts.brokers.insert(NodeId(1), denied);
    assert_eq!(answer(&cluster, &[11]), "yes unchecked");
}

#[test]
fn only_addresses_that_matter_are_tested() {
    for (servers, expected) in [
        (ALL_VOTERS, ""),
        ("c11:9093,c12:9094,c13:9093,old:1", ""),
        ("c11:9093,old:1,[::1]:2,old:1", "old:1,[::1]:2"),
    ] {
        let cluster = cluster(servers);
        let plan = cluster.facts.address_test_plan(&cluster.image);
        let addresses = Vec::from_iter(plan.addresses.iter().map(HostPort::to_string));
        assert_eq!(addresses.join(","), expected);
    }
}

#[test]
fn secured_voters_are_not_queried_anonymously() {
    let mut cluster = cluster("old:1");
    let may_query = |cluster: &Cluster| {
        let plan = cluster.facts.address_test_plan(&cluster.image);
        plan.may_query_anonymously
    };
    assert!(may_query(&cluster));

    let tls_endpoint = Endpoint {
        name: "TLS".into(),
        security_protocol: kraftd_core::types::SecurityProtocol::Ssl.id(),
        ..Default::default()
    };
    cluster.add(RegisterControllerRecord {
        controller_id: 12,
        end_points: vec![tls_endpoint],
        ..Default::default()
    });
    assert!(!may_query(&cluster));
}
