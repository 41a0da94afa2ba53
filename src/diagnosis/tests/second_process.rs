//! `compat/advice/disks/second_process.rs` follows this advice with real brokers.

use kraftd_core::types::{BrokerNote, NoteKind};

use super::stop::{cluster, question};
use super::*;

fn claim(cluster: &mut Cluster, address: &str) {
    cluster.facts.quorum.broker_notes = vec![BrokerNote::plain(
        NodeId(1),
        NoteKind::SecondProcess,
        address,
    )];
}

#[test]
fn only_the_claimed_broker_may_not_stop() {
    let mut cluster = cluster("---");
    claim(&mut cluster, "b1:9092");
    assert!(cluster.summary().ends_with("both advertise b1:9092."));
    assert_eq!(cluster.brief(question(&[1, 2])), "no []");
    assert_eq!(cluster.brief(question(&[2])), "yes []");
}

#[test]
fn second_process_comes_first_and_withholds_the_restart() {
    let mut cluster = cluster("---");
    cluster.topic("t", &[&[1]]);
    cluster.take_offline("t", &[1], 1);
    cluster.add(PartitionChangeRecord {
        topic_id: cluster.image.topic_by_name("t").unwrap().id(),
        partition_id: 0,
        directories: Some(vec![Uuid::from_u128(999)]),
        ..Default::default()
    });
    let restarts = |cluster: &Cluster| {
        let texts = [
            cluster.finding("directory-offline").advice.to_string(),
            cluster.explained("t").concat(),
        ];
        texts.map(|text| text.contains("restart"))
    };
    assert_eq!(restarts(&cluster), [true; 2]);
    claim(&mut cluster, "other:9092");
    assert_eq!(restarts(&cluster), [false; 2]);
    assert!(
        cluster
            .summary()
            .ends_with("it advertises other:9092, and the broker b1:9092.")
    );
    assert_eq!(cluster.verdict(Scope::Cluster).severity, Severity::Critical);
}

#[test]
fn empty_process_that_has_won_the_id_may_stop() {
    let mut cluster = cluster("---");
    claim(&mut cluster, "b1:9092");
    let new_disk = BrokerNote::plain(NodeId(1), NoteKind::NewDisk, "");
    cluster.facts.quorum.broker_notes.push(new_disk);
    let advice = cluster.finding("second-process").advice.to_string();
    assert!(advice.contains("may have the old disk"), "{advice}");
    assert_eq!(cluster.brief(question(&[1])), "yes []");
}
