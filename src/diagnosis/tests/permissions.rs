//! The ACLs that a denial leads to. The system tests of `runbooks::switch` add them at
//! real brokers.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::protections::ProtectionPolicy;
use kraftd_core::controller::security::authorize::AuthorizerRules;
use kraftd_core::image::Acl;
use kraftd_core::keys::BROKER_CLIENT_CONFIG;
use kraftd_core::records::{RemoveAccessControlEntryRecord, RemoveTopicRecord, TopicRecord};
use kraftd_core::types::log_end::QueryFailure;
use kraftd_core::types::protection::{
    AccessTest, CheckResources, Obstacle, Protection, ProtectionState,
};
use kraftd_core::types::{BrokerNote, NoteKind, SplitMix};

use super::*;
use crate::protections::ProtectionTable;
use crate::protections::judge::ProtectionEvidence;
use crate::protections::permissions::full_test_sample;
use crate::protections::unverified_permissions::AccessDoubts;

/// Each entry is `USER+NAME` to allow everything, or `USER-NAME` to deny it. A name with a dot at
/// its end is a prefix.
fn with_acls(entries: &str) -> Cluster {
    let mut cluster = Cluster::new("--");
    let login = BrokerNote::setting(BROKER_CLIENT_CONFIG, "file");
    cluster.facts.quorum.broker_notes.push(login);
    for (id, entry) in (1..).zip(entries.split_whitespace()) {
        let (user, name) = entry.split_once(['+', '-']).unwrap();
        let acl = Acl {
            resource_type: if name == "kafka-cluster" { 4 } else { 2 },
            resource_name: name.to_owned(),
            pattern_type: if name.ends_with('.') { 4 } else { 3 },
            principal: format!("User:{user}"),
            host: "*".to_owned(),
            operation: 2,
            permission_type: if entry.contains('+') { 3 } else { 2 },
        };
        cluster.add(acl.record(Uuid::from_u128(id)));
    }
    cluster
}

/// Both brokers have denied `what`: topics, or the cluster. `keys` has the value of
/// `allow.everyone.if.no.acl.found` at each broker and at the controller: on, off or `?`.
fn remedy(acls: &str, what: &str, keys: &str) -> String {
    let (cluster, keys) = (with_acls(acls), Vec::from_iter(keys.split(' ')));
    let topics = Vec::from_iter(what.split(' ').map(str::to_owned));
    let access_test = |key: &str| AccessTest {
        has_read: Some(true),
        shows_disks: Some(what != "cluster"),
        obstacle: (what != "cluster").then(|| Obstacle::NoDescribe(topics.clone())),
        denies_unlisted: (key != "?").then_some(key == "off"),
        ..AccessTest::default()
    };
    let means = ProtectionEvidence {
        policy: ProtectionPolicy::resolve(&cluster.image, &cluster.facts.quorum),
        user: Some("k"),
        authorizer: Some(&AuthorizerRules {
            allow_everyone_if_no_acl_found: keys[2] == "on",
            ..AuthorizerRules::default()
        }),
        access_tests: &BTreeMap::from([
            (NodeId(1), access_test(keys[0])),
            (NodeId(2), access_test(keys[1])),
        ]),
        doubts: &AccessDoubts::default(),
        brokers_without_directory_ids: &[],
        exemption: None,
    };
    let status = means.statuses().remove(Protection::OutageReport as usize);
    status.remedy
}

#[test]
fn printed_acl_is_never_the_first_on_an_open_resource() {
    let all = "Read --topic '*'";
    let cluster = "Describe --operation DescribeConfigs --cluster";
    for (acls, denied, keys, expected) in [
        ("", "a", "off off off", all),
        ("x+a", "a", "off ? off", all),
        ("x+* x+a", "a", "? ? on", all),
        ("x+a x+b", "a b", "on on on", "Read --topic a --topic b"),
        ("x+a", "a", "? ? off", "Read --topic a"),
        ("x+a", "a b", "off on off", "Read --topic a"),
        ("x+a", "a", "off off on", "Read --topic a"),
        ("k+a x+b", "a b", "on on on", "Read --topic b"),
        (
            "x+a x+t. x+t.u.",
            "a t.u.v",
            "on on on",
            "Read --topic t. --resource-pattern-type prefixed",
        ),
        ("", "cluster", "off off off", cluster),
        ("x+kafka-cluster", "cluster", "on on on", cluster),
    ] {
        let remedy = remedy(acls, denied, keys);
        let expected = format!("--add --allow-principal User:k --operation {expected}");
        assert!(remedy.ends_with(&expected), "{acls}, {keys}: {remedy}");
    }
}

#[test]
fn prefixes_and_literal_topics_get_a_command_each() {
    let remedy = remedy("x+a x+t.", "a t.u", "on on on");
    let options = remedy
        .lines()
        .filter_map(|line| line.split("User:k ").nth(1));
    let prefixed = "--operation Read --topic t. --resource-pattern-type prefixed";
    assert!(
        options.eq(["--operation Read --topic a", prefixed]),
        "{remedy}"
    );
}

#[test]
fn one_result_names_all_missing_acls() {
    let mut cluster = with_acls("x+a");
    cluster.topic("a", &[&[1]]);
    let topics = vec!["a".to_owned()];

    // The second is how a broker of Kafka 3.9 begins.
    for obstacle in [
        Obstacle::NoDescribe(topics.clone()),
        Obstacle::Query(QueryFailure::Unidentified),
    ] {
        let table = table_after(
            &cluster,
            AccessTest {
                obstacle: Some(obstacle),
                shows_settings: Some(false),
                further_denied_reads: topics.clone(),
                denied_to_checks: Some(CheckResources {
                    topics: topics.clone(),
                    group: Some("kraftd-probe-trial"),
                }),
                denies_unlisted: Some(true),
                ..AccessTest::default()
            },
        );

        let gaps = table.missing_protections();
        let lines = gaps.iter().flat_map(|gap| gap.shared_status.remedy.lines());
        let options =
            BTreeSet::from_iter(lines.filter_map(|line| line.split("--operation ").last()));
        let expected = [
            "Describe --group kraftd-probe- --resource-pattern-type prefixed",
            "DescribeConfigs --cluster",
            "DescribeConfigs --topic '*'",
            "Read --topic '*'",
        ];
        assert_eq!(options, expected.into());
    }
}

#[test]
fn denial_gets_no_acl_that_could_harm_or_would_not_help() {
    for (acls, denied, keys, expected) in [
        ("", "a", "? ? off", "the first ACL on a topic"),
        ("", "a", "off on off", "the first ACL on a topic"),
        ("", "a", "off off on", "the first ACL on a topic"),
        ("", "cluster", "off on off", "the first ACL on the cluster"),
        ("", "cluster", "off off on", "the first ACL on the cluster"),
        ("*-a", "a", "off off off", "User:* DENY ALL on topic a"),
        ("k-kafka-cluster", "cluster", "off off off", "User:k DENY"),
        ("k+a", "a", "off off off", "now allow that to User:k"),
    ] {
        let remedy = remedy(acls, denied, keys);
        let is_right = remedy.contains(expected) && !remedy.contains("--add");
        assert!(is_right, "{acls}, {keys}: {remedy}");
    }
}

#[test]
fn trial_reads_a_topic_of_each_pattern_that_may_deny() {
    let mut cluster = with_acls("x+own k+granted x+team. x+kraftd-probe");
    for number in 0..100 {
        cluster.topic(&format!("open{number}"), &[&[1]]);
    }
    for name in ["own", "granted", "team.a", "team.b"] {
        cluster.topic(name, &[&[1]]);
    }
    let broker = cluster.image.broker(NodeId(1)).unwrap();
    for (user, expected) in [(Some("k"), "own team"), (None, "granted own team")] {
        let sample = full_test_sample(&cluster.image, cluster.end, broker, user, &[].into());
        let names = sample.partitions.iter().map(|queried| &*queried.topic);
        let listed = names.filter(|name| !name.starts_with("open"));
        let stems = Vec::from_iter(listed.filter_map(|name| name.split('.').next()));
        assert_eq!(stems.join(" "), expected);
        assert_eq!(sample.probe, Some("probe-kraftd"));
    }
}

/// The protections after both brokers have had this access test.
fn table_after(cluster: &Cluster, access_test: AccessTest) -> ProtectionTable {
    let access_test = AccessTest {
        has_open_port: Some(true),
        has_read: Some(true),
        shows_disks: Some(true),
        ..access_test
    };
    let means = ProtectionEvidence {
        policy: ProtectionPolicy::resolve(&cluster.image, &cluster.facts.quorum),
        user: Some("k"),
        authorizer: None,
        access_tests: &BTreeMap::from([(NodeId(1), access_test.clone()), (NodeId(2), access_test)]),
        doubts: &AccessDoubts::default(),
        brokers_without_directory_ids: &[],
        exemption: None,
    };
    ProtectionTable::for_one_voter(NodeId(11), means.statuses())
}

#[test]
fn missing_permissions_of_checks_get_advice_that_locks_no_client_out() {
    let groups = "--operation Describe --group kraftd-probe- --resource-pattern-type prefixed";
    for (acls, denies_unlisted, for_topic) in [
        ("x+t.a", Some(true), Some("DescribeConfigs --topic '*'")),
        ("x+t.a", None, Some("DescribeConfigs --topic t.a")),
        (
            "x+t.",
            Some(false),
            Some("DescribeConfigs --topic t. --res"),
        ),
        ("", None, Some("the first ACL on a topic can stop")),
        ("*-t.a", Some(true), Some("No further ACL helps")),
        ("k+t.a", Some(true), None),
    ] {
        let denied = CheckResources {
            topics: vec!["t.a".to_owned()],
            group: Some("kraftd-probe-trial"),
        };
        let access_test = AccessTest {
            denied_to_checks: Some(denied),
            denies_unlisted,
            ..AccessTest::default()
        };

        let table = table_after(&with_topics(acls, "t.a"), access_test);
        assert_eq!(table.overall_state(), ProtectionState::Off, "{acls}");

        let remedy = &table.missing_protections()[0].shared_status.remedy;
        let mut lines = remedy.lines();
        if let Some(expected) = for_topic {
            assert!(lines.next().unwrap().contains(expected), "{acls}: {remedy}");
        }
        assert!(lines.next().unwrap().ends_with(groups), "{acls}: {remedy}");
    }
}

#[test]
fn trial_queries_the_configs_of_each_pattern_that_may_deny() {
    let cluster = with_topics("x+own k+granted x+team.", "own granted team.a team.b");
    let broker = cluster.image.broker(NodeId(1)).unwrap();

    let sample = full_test_sample(&cluster.image, cluster.end, broker, Some("k"), &[].into());
    let topics = sample.check_resources.unwrap().topics;
    let stems = topics.iter().filter_map(|name| name.split('.').next());
    assert_eq!(Vec::from_iter(stems), ["own", "team"]);
}

#[test]
fn expired_broker_certificate_is_not_blamed_on_the_client_config() {
    let failure = QueryFailure::BrokerCertificate("it has expired".to_owned());
    let access_test = AccessTest {
        obstacle: Some(Obstacle::Query(failure)),
        ..AccessTest::default()
    };

    let table = table_after(&with_acls(""), access_test);
    let remedy = &table.missing_protections()[0].shared_status.remedy;
    assert!(remedy.contains("of the broker a certificate"), "{remedy}");
    assert!(!remedy.contains(BROKER_CLIENT_CONFIG), "{remedy}");
}

/// Broker 1 allows all that a further access test reads.
fn pass(cluster: &Cluster, access_test: &mut AccessTest) {
    let broker = cluster.image.broker(NodeId(1)).unwrap();
    let sample = full_test_sample(
        &cluster.image,
        cluster.end,
        broker,
        Some("k"),
        &access_test.passed,
    );
    access_test
        .passed
        .extend(sample.terms.into_iter().chain([sample.login]));
    access_test.has_read = Some(true);
}

fn best_copy(cluster: &Cluster, access_test: &AccessTest) -> ProtectionState {
    let means = ProtectionEvidence {
        policy: ProtectionPolicy::resolve(&cluster.image, &cluster.facts.quorum),
        user: Some("k"),
        authorizer: None,
        access_tests: &BTreeMap::from([
            (NodeId(1), access_test.clone()),
            (NodeId(2), AccessTest::default()),
        ]),
        doubts: &AccessDoubts::of(&cluster.image, Some("k")),
        brokers_without_directory_ids: &[],
        exemption: None,
    };
    means.statuses()[Protection::BestCopy as usize].state
}

fn with_topics(acls: &str, topics: &str) -> Cluster {
    let mut cluster = with_acls(acls);
    topics
        .split_whitespace()
        .for_each(|name| cluster.topic(name, &[&[1, 2]]));
    cluster
}

#[test]
fn trial_is_no_evidence_for_acls_that_it_has_not_met() {
    for (before, after, new_topic, expected) in [
        ("", "k-a", "", ProtectionState::Unknown),
        ("", "*-t.", "", ProtectionState::Unknown),
        ("", "x+a", "", ProtectionState::Unknown),
        ("k+*", "", "", ProtectionState::Unknown),
        ("k+*", "k+* k-t.", "", ProtectionState::Unknown),
        ("", "x+kafka-cluster", "", ProtectionState::Unknown),
        ("x+u.", "x+u.", "u.a", ProtectionState::Unknown),
        ("x+t.", "x+t.", "t.b", ProtectionState::On),
        ("", "x+u.", "b", ProtectionState::On),
        ("k+*", "k+* x+a", "b", ProtectionState::On),
    ] {
        let mut access_test = AccessTest::default();
        pass(&with_topics(before, "a t.a"), &mut access_test);
        let cluster = with_topics(after, &format!("a t.a {new_topic}"));
        assert_eq!(
            best_copy(&cluster, &access_test),
            expected,
            "{before} to {after}"
        );
        pass(&cluster, &mut access_test);
        assert_eq!(
            best_copy(&cluster, &access_test),
            ProtectionState::On,
            "{before} to {after}"
        );
    }
}

#[test]
fn topic_that_a_test_omits_is_unknown_until_a_later_one() {
    let all = |start| String::from_iter((0..1_020).map(|number| format!("{start}t{number} ")));
    let (mut cluster, mut access_test) = (with_topics(&all("x+"), &all("")), AccessTest::default());
    for expected in [ProtectionState::Unknown, ProtectionState::On] {
        pass(&cluster, &mut access_test);
        assert_eq!(best_copy(&cluster, &access_test), expected);
    }
    cluster.topic("offline", &[&[1, 2]]);
    cluster.take_offline("offline", &[1], 1);
    pass(&cluster, &mut access_test);
    assert_eq!(best_copy(&cluster, &access_test), ProtectionState::Unknown);
}

#[test]
fn broker_without_super_user_is_named_until_the_cluster_has_an_acl() {
    for (acls, is_named) in [("x+a", true), ("x+kafka-cluster", false)] {
        let mut cluster = with_acls(acls);
        let note = BrokerNote::plain(NodeId(1), NoteKind::NoSuperUser, "User:b");
        cluster.facts.quorum.broker_notes.push(note);
        assert_eq!(cluster.checks().contains(&"super-user-missing"), is_named);
    }
}

/// The ACLs and topics come and go in a random order.
#[test]
fn updated_doubts_equal_fresh_ones() {
    const TOPICS: [&str; 5] = ["a", "b", "t.a", "t.b", "u"];
    let all = with_acls("k+a k-b x+a x+* k+t. x-t. k-t.a x+u k+kafka-cluster");
    let acls = Vec::from_iter(all.image.acls().by_id().iter());
    let (mut cluster, mut doubts) = (with_acls(""), AccessDoubts::default());
    let (mut rng, mut access_tests) = (SplitMix::new(1), BTreeMap::new());
    for step in 0..3_000 {
        let before = BTreeSet::from_iter(doubts.all_hashes());
        for _ in 0..=rng.below(2) {
            let (name, (id, acl)) = (TOPICS[rng.below(5) as usize], acls[rng.below(9) as usize]);
            let topic = cluster.image.topic_by_name(name).map(|topic| topic.id());
            match (rng.below(2), topic) {
                (0, _) if cluster.image.acls().contains(acl) => {
                    cluster.add(RemoveAccessControlEntryRecord {
                        id: *id,
                        ..Default::default()
                    });
                }
                (0, _) => cluster.add(acl.record(*id)),
                (_, Some(topic_id)) => cluster.add(RemoveTopicRecord {
                    topic_id,
                    ..Default::default()
                }),
                (_, None) => {
                    let (name, topic_id) = (name.to_owned(), rng.uuid());
                    cluster.add(TopicRecord {
                        name,
                        topic_id,
                        ..Default::default()
                    });
                }
            }
        }
        let has_changed = doubts.update(&cluster.image, Some("k"), &mut access_tests);
        let fresh = BTreeSet::from_iter(AccessDoubts::of(&cluster.image, Some("k")).all_hashes());
        assert_eq!(
            BTreeSet::from_iter(doubts.all_hashes()),
            fresh,
            "step {step}"
        );
        assert_eq!(has_changed, fresh != before, "step {step}");
        let examples = Vec::from_iter(doubts.untested_access(&access_tests).flatten());
        assert_eq!(examples.len() + 1, fresh.len(), "step {step}");
        let exists = |name: &&str| cluster.image.topic_by_name(name).is_some();
        assert!(examples.iter().all(exists), "step {step}");
    }
}
