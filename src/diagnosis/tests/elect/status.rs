//! What `status` says about the elections that `elect` or the controller can make.

use super::*;

#[test]
fn status_guesses_the_last_replica_in_sync_and_never_a_new_one() {
    let mut cluster = Scenario::new().cluster;
    assert_eq!(
        cluster.commands("broker-down"),
        ["kraftd elect --bootstrap-server b2:9092"]
    );
    cluster.return_on_new_disk();
    cluster.reassign("t", &[4, 1, 2, 3], 4);
    for (id, may_lose) in [
        (3, MayLose::Messages),
        (2, MayLose::Messages),
        (4, MayLose::All),
    ] {
        let remedy = cluster.last_remedy();
        assert!(
            matches!(remedy.action, Action::ElectUnclean(_, it) if it == NodeId(id)),
            "{remedy:?}"
        );
        assert_eq!(remedy.may_lose, may_lose);
        let it = cluster.verdict(Scope::Topic("t")).explanations.remove(0);
        assert_eq!(
            it.remedies
                .iter()
                .any(|it| it.action == Action::StartBroker(NodeId(3))),
            id != 3
        );
        cluster.change_broker(id, 1, 0);
    }
}

#[test]
fn status_shows_the_comparisons_of_the_controller() {
    let (mut scenario, numbers) = (Scenario::new(), "t-0: broker 2 has not answered");
    let cluster = &mut scenario.cluster;
    cluster.take_offline("t", &[], 1);
    cluster.change_broker(1, -1, 0);
    cluster.note_comparison(false);
    assert!(
        cluster
            .finding("comparing-replicas")
            .advice
            .to_string()
            .contains(numbers)
    );
    assert_eq!(cluster.commands("comparing-replicas"), [""; 0]);
    assert_eq!(cluster.last_remedy().action, Action::AwaitComparison);
    assert_eq!(scenario.outcome(), Outcome::Skipped(Obstacle::Comparing(1)));

    let mut cluster = Scenario::new().cluster;
    cluster.return_on_new_disk();
    cluster.note(1, NoteKind::NewDisk, "");
    cluster.note_comparison(true);
    let advice = cluster.finding("disk-replaced").advice.to_string();
    assert!(advice.contains(numbers) && advice.ends_with("#a-disk-was-replaced."));
    assert!(cluster.explained("t")[0].ends_with("So far, broker 2 has not answered."));
}

/// Broker 1 has returned first, and stays the default although Kafka would now elect broker 3.
#[test]
fn elect_waits_for_a_comparison_whose_default_has_a_worse_log() {
    let mut scenario = Scenario::new();
    scenario.cluster.retarget(0, &[3, 2, 1]);
    scenario.cluster.change("t", |change| {
        change.isr = Some(vec![2]);
        change.eligible_leader_replicas = Some(Vec::new());
        change.last_known_elr = Some(Vec::new());
    });
    scenario.cluster.change_broker(2, 1, 0);
    scenario.cluster.change_broker(1, -1, 0);
    scenario.cluster.note_comparison(false);
    assert_eq!(scenario.outcome(), Outcome::Skipped(Obstacle::Comparing(1)));

    scenario.cluster.facts.quorum.broker_notes.clear();
    assert_eq!(scenario.outcome(), Outcome::Online(3));
}

#[test]
fn missing_access_is_advice_where_a_partition_has_several_replicas() {
    for (kind, detail, cure) in [
        (
            NoteKind::NoListener,
            "",
            "Set kraftd.broker.client.listener",
        ),
        (
            NoteKind::NoListener,
            "INNER",
            "kraftd.broker.client.listener to a listener",
        ),
        (
            NoteKind::QueryRejected,
            "wrong password",
            "kraftd.broker.client.config",
        ),
        (NoteKind::QueryDenied, "orders", "`kraftd protections`"),
        (NoteKind::QueryFailed, "timeout", "Open that port"),
    ] {
        let mut cluster = Cluster::new("--");
        cluster.note(2, kind, detail);
        cluster.topic("single", &[&[2]]);
        assert!(!cluster.checks().contains(&"comparison-blind"));
        cluster.topic("t", &[&[1, 2]]);
        let it = cluster.finding("comparison-blind");
        assert!(
            it.text.contains(detail) && it.advice.to_string().contains(cure),
            "{it:?}"
        );
        assert_eq!(cluster.verdict(Scope::Cluster).severity, Severity::Healthy);
    }
}
