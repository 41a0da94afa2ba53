//! How comparisons have ended, and for whom they wait.

use kraftd_core::records::comparison::ReplicaResult::{self, *};
use kraftd_core::records::comparison::{Compared, Comparison};
use kraftd_core::types::holes::Veto;
use kraftd_core::types::{BrokerNote, NodeId, Note, NoteKind, PartitionId};

use super::Cluster;
use crate::Scope;

fn cluster() -> Cluster {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1, 2, 3][..]; 8]);
    cluster
}

impl Cluster {
    fn compare(&mut self, partition: i32, results: [ReplicaResult; 3]) {
        self.compare_with_veto(partition, results, None);
    }

    /// `veto` is that of the third replica.
    fn compare_with_veto(
        &mut self,
        partition: i32,
        results: [ReplicaResult; 3],
        veto: Option<Veto>,
    ) {
        let replicas = (1..).zip(results).map(|(broker, result)| Compared {
            broker,
            end: (!matches!(result, Silent | Down | Skipped)).then_some(50 * i64::from(broker)),
            result,
            veto: if broker == 3 { veto } else { None },
        });
        let ended = Comparison {
            topic_id: self.image.topic_by_name("t").unwrap().id(),
            partition,
            leader: 1,
            replicas: replicas.collect(),
        };
        self.add(ended.record(None));
        self.change("t", |change| {
            (change.partition_id, change.leader) = (partition, 1)
        });
    }
}

#[test]
fn each_ending_has_its_own_words() {
    for (third, check, words) in [
        (Answered, "recent-comparison", "none had more data: t-0."),
        (Unproven, "possible-loss", "proven more complete: t-0."),
        (Silent, "possible-loss", "did not respond: t-0."),
        (Down, "possible-loss", "still starting: t-0."),
    ] {
        let mut cluster = cluster();
        cluster.compare(0, [Answered, Answered, third]);
        let topic_id = cluster.image.topic_by_name("t").unwrap().id();
        let lossy = cluster.timeline.last_lossy_election(topic_id);
        assert_eq!(lossy.is_some(), third != Answered);
        let text = cluster.finding(check).text;
        assert!(text.ends_with(words), "{text}");
        assert_eq!(cluster.checks()[0] == "possible-loss", third != Answered);
    }
}

#[test]
fn loss_says_which_check_has_kept_a_longer_log_from_leading() {
    for (veto, words) in [
        (Veto::Hole, "ended at 150 but lacked earlier messages."),
        (Veto::Denied, "`kraftd protections` names the permission"),
        (Veto::Failed, "because a query failed."),
    ] {
        let mut cluster = cluster();
        cluster.compare_with_veto(0, [Answered, Answered, Unproven], Some(veto));
        let finding = format!("{:?}", cluster.finding("possible-loss"));
        assert!(finding.contains(words), "{finding}");
    }
}

#[test]
fn loss_names_each_partition_and_outlasts_later_elections_for_a_day() {
    let mut cluster = cluster();
    for partition in 0..8 {
        cluster.compare(partition, [Answered, Unproven, Silent]);
        cluster.compare(partition, [Answered; 3]);
        cluster.wait(3_600);
    }
    assert_eq!(cluster.finding("possible-loss").partitions.len(), 8);
    assert_eq!(
        cluster
            .verdict(Scope::Topic("t"))
            .message_loss_findings()
            .count(),
        1
    );
    cluster.wait(22 * 3_600);
    assert!(cluster.finding("possible-loss").text.ends_with(": t-7."));
    cluster.wait(3_600);
    assert!(!cluster.checks().contains(&"possible-loss"));
}

#[test]
fn loss_names_topics_that_seem_empty_last_and_as_such() {
    let mut cluster = Cluster::new("---");
    for (name, ends) in [
        ("empty", [Some(0), Some(0), None]),
        ("full", [Some(0), Some(7), None]),
        ("unseen", [None; 3]),
    ] {
        cluster.topic(name, &[&[1, 2, 3]]);
        cluster.take_offline(name, &[], 1);
        let replicas = (1..).zip(ends).map(|(broker, end)| Compared {
            broker,
            end,
            result: if end.is_some() { Answered } else { Down },
            veto: None,
        });
        let ended = Comparison {
            topic_id: cluster.image.topic_by_name(name).unwrap().id(),
            partition: 0,
            leader: 1,
            replicas: replicas.collect(),
        };
        cluster.add(ended.record(None));
        cluster.change(name, |change| {
            change.leader = 1;
            change.isr = Some(vec![1]);
            change.leader_recovery_state = 1;
        });
    }

    let text = cluster.finding("possible-loss").text;
    assert!(text.ends_with(": full-0, unseen-0, empty-0."), "{text}");
    for check in ["possible-loss", "recent-unclean-election"] {
        let advice = cluster.finding(check).advice.to_string();
        assert!(advice.contains("were empty in 1 topic: empty."), "{advice}");
    }
}

#[test]
fn transactions_are_at_risk_only_with_a_coordinator_and_an_election() {
    for (has_coordinator, has_election) in [(true, true), (true, false), (false, true)] {
        let mut cluster = cluster();
        if has_coordinator {
            cluster.topic("__transaction_state", &[&[1, 2, 3]]);
        }
        if has_election {
            cluster.compare(0, [Answered; 3]);
        }
        let is_reported = cluster.checks().contains(&"transactions-at-risk");
        assert_eq!(is_reported, has_coordinator && has_election);
    }
}

#[test]
fn wait_names_its_brokers_and_its_end() {
    let mut cluster = cluster();
    cluster.take_offline("t", &[], 1);
    cluster.change_broker(3, 1, 0);
    let note = Note::Comparison {
        is_on_hold: false,
        topic: "t".into(),
        index: PartitionId(0),
        numbers: String::new(),
    };
    let awaited = [2, 3].map(|id| BrokerNote::plain(NodeId(id), NoteKind::Awaited, ""));
    cluster.facts.quorum.broker_notes.extend(awaited);
    cluster.facts.quorum.broker_notes.push(BrokerNote {
        broker: NodeId(1),
        note,
    });
    let advice = cluster
        .verdict(Scope::Cluster)
        .findings
        .remove(0)
        .advice
        .to_string();
    let words = "for a response from broker 2, and for the start of broker 3. kraftd.election";
    assert!(advice.contains(words), "{advice}");
}
