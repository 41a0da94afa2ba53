//! The table of the protections. `make runbooks T=secured_switch` fills it with real brokers.

use std::collections::BTreeMap;

use super::*;
use crate::advice::protections::Table;
use crate::advice::protections::judge::Means;
use crate::controller::safeguards::Policy;
use crate::keys::{COMPARE_MS, SICK_ACTION, TRUSTED_DISKS};
use crate::types::log_end::QueryFailure;
use crate::types::protection::{Force, Obstacle, Standing, Trial};

fn passed() -> Trial {
    Trial {
        has_open_port: Some(true),
        has_read: Some(true),
        shows_disks: Some(true),
        ..Trial::default()
    }
}

/// Broker 1 has passed its trial.
fn standings(cluster: &Cluster, second: Option<Trial>) -> Vec<Standing> {
    let trials = BTreeMap::from_iter([(1, passed())].into_iter().chain(Some(2).zip(second)));
    let policy = Policy::resolve(&cluster.image, &cluster.facts.quorum);
    Means {
        policy,
        user: None,
        authorizer: None,
        trials: &trials,
        doubts: &BTreeMap::new(),
        without_ids: &[],
    }
    .standings()
}

fn states(all: &[Standing]) -> String {
    Vec::from_iter(all[..6].iter().map(|standing| standing.force.name())).join(" ")
}

#[test]
fn each_obstacle_turns_off_only_what_needs_it() {
    let blocked = |obstacle| Trial {
        obstacle: Some(obstacle),
        ..passed()
    };
    let rejected = Obstacle::Query(QueryFailure::Rejected("wrong password".into()));
    for (trial, expected) in [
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
            Some(Trial {
                shows_disks: Some(false),
                ..passed()
            }),
            "on on on on off unused",
        ),
        (
            Some(Trial {
                shows_disks: None,
                ..passed()
            }),
            "on on on on unknown unused",
        ),
        (
            Some(Trial {
                has_open_port: Some(false),
                ..passed()
            }),
            "on off on on on unused",
        ),
    ] {
        assert_eq!(states(&standings(&Cluster::new("--"), trial)), expected);
    }
    for (key, value, expected) in [
        (COMPARE_MS, "0", "off on on off off unused"),
        (SICK_ACTION, "off", "on on on off off unused"),
        (SICK_ACTION, "failover", "on on on on on on"),
        (UNCLEAN, "true", "on on off on on unused"),
        (TRUSTED_DISKS, "2", "on on off on on unused"),
    ] {
        let mut cluster = Cluster::new("--");
        cluster.set(configs::BROKER, "", key, value);
        assert_eq!(states(&standings(&cluster, Some(passed()))), expected);
    }
}

#[test]
fn standby_without_a_protection_counts_but_a_silent_one_is_no_alarm() {
    let mut cluster = Cluster::new("--");
    let whole = standings(&cluster, Some(passed()));
    let denied = Trial {
        obstacle: Some(Obstacle::NoRead(vec!["t".into()])),
        ..passed()
    };
    let blind = standings(&cluster, Some(denied));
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
            Table::of(&cluster.facts.quorum).force(),
            text.unwrap_or_default(),
        )
    };
    assert_eq!(line(&cluster), (Force::Unknown, String::new()));
    cluster
        .facts
        .quorum
        .protections
        .insert(NodeId(12), blind.into());
    let text = "Not protected: best-copy, sick-report are off at voter 12.";
    assert_eq!(line(&cluster), (Force::Off, text.to_owned()));
    cluster
        .facts
        .quorum
        .protections
        .insert(NodeId(12), whole.into());
    assert_eq!(line(&cluster), (Force::On, String::new()));
    cluster.facts.quorum.protections.clear();
    cluster.facts.quorum.java_voters = vec![NodeId(11), NodeId(12)];
    assert_eq!(line(&cluster), (Force::Off, String::new()));
}
