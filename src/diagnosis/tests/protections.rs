//! The table of the protections. `runbooks::switch` fills it with real brokers.

use std::cell::Cell;
use std::collections::BTreeMap;

use kraftd_core::controller::Settings;
use kraftd_core::controller::protections::ProtectionPolicy;
use kraftd_core::keys::{
    BROKER_CLIENT_LISTENER, COMPARE_MS, CRASH_DETECTION, MIN_ISR, PROTECTIONS, SICK_ACTION,
    TRUSTED_DISKS,
};
use kraftd_core::types::BrokerNote;
use kraftd_core::types::log_end::QueryFailure;
use kraftd_core::types::protection::{AccessTest, Obstacle, ProtectionState, ProtectionStatus};

use super::*;
use crate::protections::ProtectionTable;
use crate::protections::exemption::CrashDetectionExemption;
use crate::protections::judge::ProtectionEvidence;
use crate::protections::unverified_permissions::AccessDoubts;

fn passed() -> AccessTest {
    AccessTest {
        has_open_port: Some(true),
        has_read: Some(true),
        shows_disks: Some(true),
        ..AccessTest::default()
    }
}

/// Broker 1 has passed its access test.
fn statuses(cluster: &Cluster, second: Option<AccessTest>) -> Vec<ProtectionStatus> {
    let others = [(NodeId(1), passed()), (NodeId(3), passed())];
    let access_tests = BTreeMap::from_iter(others.into_iter().chain(Some(NodeId(2)).zip(second)));
    let policy = ProtectionPolicy::resolve(&cluster.image, &cluster.facts.quorum);
    ProtectionEvidence {
        policy,
        user: None,
        authorizer: None,
        access_tests: &access_tests,
        doubts: &AccessDoubts::default(),
        brokers_without_directory_ids: &[],
        exemption: CrashDetectionExemption::find(|| cluster.image.clone(), &Settings::default())
            .as_ref(),
    }
    .statuses()
}

fn states(all: &[ProtectionStatus]) -> String {
    Vec::from_iter(all[..6].iter().map(|status| status.state.name())).join(" ")
}

#[test]
fn each_obstacle_turns_off_only_what_needs_it() {
    let blocked = |obstacle| AccessTest {
        obstacle: Some(obstacle),
        ..passed()
    };
    let rejected = Obstacle::Query(QueryFailure::Rejected("wrong password".into()));
    for (access_test, expected) in [
        (Some(passed()), "on on on on on unused"),
        (None, "unknown unknown on unknown unknown unused"),
        (
            Some(blocked(Obstacle::NoListener)),
            "off on on off off unused",
        ),
        (Some(blocked(rejected)), "off on on off off unused"),
        (
            Some(blocked(Obstacle::NoDescribe(vec!["t".into()]))),
            "off on on off off unused",
        ),
        (
            Some(blocked(Obstacle::NoRead(vec!["t".into()]))),
            "off on on off on unused",
        ),
        (
            Some(AccessTest {
                shows_disks: Some(false),
                ..passed()
            }),
            "off on on on off unused",
        ),
        (
            Some(AccessTest {
                shows_disks: None,
                ..passed()
            }),
            "on on on on unknown unused",
        ),
        (
            Some(AccessTest {
                has_open_port: Some(false),
                ..passed()
            }),
            "on off on on on unused",
        ),
    ] {
        assert_eq!(
            states(&statuses(&Cluster::new("--"), access_test)),
            expected
        );
    }
    for (key, value, expected) in [
        (COMPARE_MS, "0", "off on on off off unused"),
        (SICK_ACTION, "off", "on on on off off unused"),
        (SICK_ACTION, "failover", "on on on on on on"),
        (UNCLEAN_ELECTION_CONFIG, "true", "on on off on on unused"),
        (TRUSTED_DISKS, "2", "on on off on on unused"),
    ] {
        let mut cluster = Cluster::new("--");
        cluster.set(configs::BROKER, "", key, value);
        assert_eq!(states(&statuses(&cluster, Some(passed()))), expected);
    }
}

#[test]
fn standby_without_a_protection_counts_but_a_silent_one_is_no_alarm() {
    let mut cluster = Cluster::new("--");
    let whole = statuses(&cluster, Some(passed()));
    let denied = AccessTest {
        obstacle: Some(Obstacle::NoRead(vec!["t".into()])),
        ..passed()
    };
    let blind = statuses(&cluster, Some(denied));
    cluster.facts.quorum.voters = vec![member(11, 0), member(12, 0)];
    cluster
        .facts
        .quorum
        .protections
        .insert(NodeId(11), whole.clone().into());
    let line = |cluster: &Cluster| {
        let has_line = cluster.checks().contains(&"protection-off");
        let text = has_line.then(|| cluster.finding("protection-off").text);
        (
            ProtectionTable::from_quorum(&cluster.facts.quorum).overall_state(),
            text.unwrap_or_default(),
        )
    };
    assert_eq!(line(&cluster), (ProtectionState::Unknown, String::new()));
    cluster
        .facts
        .quorum
        .protections
        .insert(NodeId(12), blind.into());
    let text = "Not protected: best-copy, sick-report are off at voter 12.";
    assert_eq!(line(&cluster), (ProtectionState::Off, text.to_owned()));
    cluster
        .facts
        .quorum
        .protections
        .insert(NodeId(12), whole.into());
    assert_eq!(line(&cluster), (ProtectionState::On, String::new()));
    cluster.facts.quorum.protections.clear();
    cluster.facts.quorum.java_voters = vec![NodeId(11), NodeId(12)];
    assert_eq!(line(&cluster), (ProtectionState::Off, String::new()));
}

fn without_access() -> AccessTest {
    AccessTest {
        obstacle: Some(Obstacle::NoListener),
        ..AccessTest::default()
    }
}

/// The leader's file turns the protections off, and has these further lines.
fn opted_out(lines: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::new("--");
    let lines = lines.iter().chain(&[(PROTECTIONS, "false")]);
    cluster.facts.quorum.broker_notes =
        Vec::from_iter(lines.map(|(key, value)| BrokerNote::setting(key, value)));
    cluster
}

#[test]
fn java_mode_expects_only_what_a_further_key_asks_for() {
    let login = [(BROKER_CLIENT_LISTENER, "CLIENT")];
    for (lines, access_test, expected) in [
        (&[][..], passed(), "unused unused unused on on unused"),
        (
            &[],
            without_access(),
            "unused unused unused unused unused unused",
        ),
        (
            &login,
            without_access(),
            "unused unused unused off off unused",
        ),
        (
            &[(COMPARE_MS, "0")],
            passed(),
            "unused unused unused unused unused unused",
        ),
        (
            &[(COMPARE_MS, "9")],
            without_access(),
            "off unused unused unused unused unused",
        ),
        (
            &[(CRASH_DETECTION, "true")],
            passed(),
            "unused on unused on on unused",
        ),
        (
            &[(TRUSTED_DISKS, "")],
            passed(),
            "unused unused on on on unused",
        ),
        (
            &[(SICK_ACTION, "failover")],
            passed(),
            "unused unused unused on on on",
        ),
    ] {
        assert_eq!(
            states(&statuses(&opted_out(lines), Some(access_test))),
            expected,
            "{lines:?}"
        );
    }
}

#[test]
fn java_mode_is_no_finding_unless_the_voters_differ() {
    let blind = statuses(&opted_out(&[]), Some(without_access()));
    let seeing = statuses(&opted_out(&[]), Some(passed()));
    let protecting = statuses(&Cluster::new("--"), Some(passed()));
    for (second, is_java, expected) in [
        (Some(&blind), false, ProtectionState::Unused),
        (Some(&seeing), false, ProtectionState::Unused),
        (None, true, ProtectionState::Unused),
        (None, false, ProtectionState::Unknown),
        (Some(&protecting), false, ProtectionState::Off),
    ] {
        let mut cluster = opted_out(&[]);
        let quorum = &mut cluster.facts.quorum;
        quorum.voters = vec![member(11, 0), member(12, 0)];
        quorum.java_voters.extend(is_java.then_some(NodeId(12)));
        quorum.protections.insert(NodeId(11), blind[..].into());
        quorum
            .protections
            .extend(second.map(|own| (NodeId(12), own[..].into())));
        assert_eq!(
            ProtectionTable::from_quorum(quorum).overall_state(),
            expected
        );
        assert_eq!(
            cluster.checks().contains(&"protection-off"),
            expected == ProtectionState::Off
        );
    }
}

#[test]
fn mode_line_names_the_keys_that_override_the_mode() {
    let line = |cluster: Cluster| cluster.verdict(Scope::Cluster).mode_line();
    assert_eq!(line(Cluster::new("--")), None);
    assert_eq!(
        line(opted_out(&[(CRASH_DETECTION, "true"), (COMPARE_MS, "0")])).unwrap(),
        "Mode: protections off (kraftd.protections.enable=false), except for \
         kraftd.broker.crash.detection=true."
    );
}

#[test]
fn exempt_brokers_are_named_without_a_gap() {
    let mut cluster = Cluster::new("--");
    for (name, replicas) in [("alone", &[1][..]), ("logs", &[1, 2])] {
        cluster.topic(name, &[replicas]);
        cluster.set(configs::TOPIC, name, UNCLEAN_ELECTION_CONFIG, "true");
    }
    let table = |cluster: &Cluster| {
        ProtectionTable::for_one_voter(NodeId(11), statuses(cluster, Some(passed())))
    };
    assert_eq!(table(&cluster).overall_state(), ProtectionState::On);
    let reason = table(&cluster).limited_protections()[0]
        .shared_status
        .reason
        .clone();
    assert!(
        reason.contains("brokers 1, 2,") && reason.contains("allowed in topic logs"),
        "{reason}"
    );
    cluster.set(configs::BROKER, "", CRASH_DETECTION, "true");
    assert!(table(&cluster).limited_protections().is_empty());
}

#[test]
fn search_for_exempt_brokers_takes_the_image_anew_and_counts_each_topic_once() {
    let mut cluster = Cluster::new("---");
    let pair = &[1, 2][..];
    for name in ["g", "f", "e", "d", "c", "b"] {
        cluster.topic(name, &[pair; 1_000]);
    }
    let first_image = cluster.image.clone();
    cluster.topic("a", &[&[2, 3]]);

    // The last topic appears while the search runs.
    let calls = Cell::new(0);
    let current_image = || match calls.replace(calls.get() + 1) {
        0..=2 => first_image.clone(),
        _ => cluster.image.clone(),
    };
    let exemption = CrashDetectionExemption::find(current_image, &Settings::default());

    let text = exemption.unwrap().description();
    assert!(text.contains("brokers 1, 2, 3, leaders"), "{text}");
    assert!(text.ends_with("topics a, b, c, d, e and 2 more"), "{text}");
}

#[test]
fn topics_in_which_one_replica_would_acknowledge_alone_are_named() {
    let mut cluster = Cluster::new("---");
    for (name, replicas, min_isr) in [
        ("single", &[3][..], "1"),
        ("pair", &[1, 2], "1"),
        ("strict-pair", &[2, 3], "2"),
        ("triple", &[1, 2, 3], "1"),
    ] {
        cluster.topic(name, &[replicas]);
        cluster.set(configs::TOPIC, name, MIN_ISR, min_isr);
    }
    let reasons = |cluster: &Cluster| {
        let table = ProtectionTable::for_one_voter(NodeId(11), statuses(cluster, Some(passed())));
        let limited = table.limited_protections();
        String::from_iter(limited.iter().map(|gap| gap.shared_status.reason.as_str()))
    };

    let reason = reasons(&cluster);
    assert!(reason.contains("brokers 1, 2, leaders"), "{reason}");
    assert!(reason.ends_with("alone in topic pair"), "{reason}");

    cluster.change("triple", |change| change.isr = Some(vec![1, 3]));
    let reason = reasons(&cluster);
    assert!(reason.contains("brokers 1, 2, 3, leaders"), "{reason}");
    assert!(reason.ends_with("alone in topics pair, triple"), "{reason}");

    cluster.set(configs::BROKER, "", CRASH_DETECTION, "true");
    assert_eq!(reasons(&cluster), "");
}
