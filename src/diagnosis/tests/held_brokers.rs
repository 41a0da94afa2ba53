//! `compat/quorum/held.rs` follows this advice with real brokers.

use kraftd_core::types::{BrokerNote, NoteKind};

use super::stop::{cluster, question};
use super::*;

/// Broker 2 is held, and the only other replica of broker 1's partition.
fn with_held_follower() -> Cluster {
    let mut cluster = cluster("---");
    cluster.topic("t", &[&[1, 2]]);
    cluster.facts.quorum.broker_notes = vec![BrokerNote::plain(NodeId(2), NoteKind::Held, "")];
    cluster
}

#[test]
fn stop_does_not_count_on_a_held_broker() {
    let mut cluster = with_held_follower();
    cluster.set(configs::BROKER, "", MIN_ISR, "1");
    assert!(cluster.brief(question(&[1])).starts_with("no "));
    cluster.facts.quorum.broker_notes.clear();
    assert_eq!(cluster.brief(question(&[1])), "yes noReserve []");
}

#[test]
fn wait_for_a_held_broker_is_explained_and_no_election_is_advised() {
    let reason = "The election waits for broker 2";
    let mut cluster = with_held_follower();
    cluster.change("t", |change| {
        change.leader = -1;
        change.isr = Some(vec![2]);
    });
    assert!(
        cluster
            .finding("no-candidate")
            .advice
            .to_string()
            .contains(reason)
    );
    assert_eq!(cluster.commands("no-candidate"), [""; 0]);
    assert!(cluster.explained("t")[0].contains(reason));

    cluster.change_broker(2, 1, 0);
    assert!(
        cluster
            .finding("broker-down")
            .advice
            .to_string()
            .contains(reason)
    );
    assert_eq!(cluster.commands("broker-down"), [""; 0]);
}
