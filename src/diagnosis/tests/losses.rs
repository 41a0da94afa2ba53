//! Findings that report a loss or offer an irreversible step, against the harmless events that
//! write similar records.

use kraftd_core::types::ids::{DIR_LOST, DIR_MIGRATING, DIR_UNASSIGNED};

use super::*;
use crate::facts::baseline::Baseline;
use crate::facts::broker_view::BrokerView;
use crate::facts::source::SourceKind;

const SECOND: Uuid = Uuid::from_u128(501);
const NEW: Uuid = Uuid::from_u128(502);
const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";

impl Cluster {
    /// Begins the history anew, and returns what a snapshot at this offset has.
    fn cut_log(&mut self) -> Baseline {
        let mut baseline = Baseline::new(self.end);
        for broker in self.image.brokers().values() {
            let registration = RegisterBrokerRecord {
                broker_id: broker.id.0,
                log_dirs: broker.directories.clone(),
                ..Default::default()
            };
            baseline.add(&registration.into());
        }
        for topic in self.image.topics_unordered() {
            let creation = TopicRecord {
                name: topic.name().into(),
                topic_id: topic.id(),
                ..Default::default()
            };
            baseline.add(&creation.into());
        }

        self.timeline = Timeline::default();
        self.add(NoOpRecord::default());
        baseline
    }

    fn offer_baseline(&mut self, baseline: Baseline) {
        if self.timeline.wanted_baseline_offset().is_some() {
            self.timeline.set_baseline(baseline);
        }
    }

    fn register_directories(&mut self, broker_id: i32, directories: &[Uuid]) {
        self.add(RegisterBrokerRecord {
            broker_id,
            log_dirs: directories.to_vec(),
            ..Default::default()
        });
    }

    /// The record of AssignReplicasToDirs for the only replica of `t-0`.
    fn assign(&mut self, directory: Uuid) {
        self.add(PartitionChangeRecord {
            topic_id: self.image.topic_by_name("t").unwrap().id(),
            partition_id: 0,
            directories: Some(vec![directory]),
            ..Default::default()
        });
    }

    fn fail_first_directory(&mut self, broker_id: i32) {
        self.add(BrokerRegistrationChangeRecord {
            broker_id,
            broker_epoch: self.image.broker(NodeId(broker_id)).unwrap().epoch.0,
            log_dirs: vec![SECOND],
            ..Default::default()
        });
    }

    fn delete(&mut self, name: &str) -> Uuid {
        let topic_id = self.image.topic_by_name(name).unwrap().id();
        self.add(RemoveTopicRecord {
            topic_id,
            ..Default::default()
        });
        topic_id
    }

    fn reports(&self, check: &str) -> bool {
        self.checks().contains(&check)
    }

    fn offers_abandonment(&self) -> bool {
        self.explained("t")
            .concat()
            .contains("recreate the partition empty")
    }
}

/// Broker 1 has two directories, and the only replica of `t-0` in `directory`.
fn single_replica(directory: Uuid) -> Cluster {
    let mut cluster = Cluster::new("-");
    cluster.topic("t", &[&[1]]);
    cluster.assign(directory);
    cluster
}

#[test]
fn partition_is_emptied_only_if_a_registration_lacks_a_directory() {
    let cases: [(Uuid, &[Uuid], bool); 8] = [
        // The first report after an upgrade, or after the creation of the topic.
        (DIR_MIGRATING, &[DIRECTORY, SECOND], false),
        (DIR_UNASSIGNED, &[DIRECTORY, SECOND], false),
        (DIR_LOST, &[DIRECTORY, SECOND], false),
        // The operator has moved the folder, also to an added disk.
        (DIRECTORY, &[DIRECTORY, SECOND], false),
        (DIRECTORY, &[DIRECTORY, SECOND, NEW], false),
        // A disk was removed or replaced.
        (DIRECTORY, &[SECOND], true),
        (DIRECTORY, &[SECOND, NEW], true),
        (DIR_MIGRATING, &[NEW], true),
    ];
    for (old, registered, is_emptied) in cases {
        for (is_cut, reports_first) in [(false, false), (false, true), (true, false), (true, true)]
        {
            let mut cluster = single_replica(old);
            let baseline = is_cut.then(|| cluster.cut_log());
            cluster.take_offline("t", &[1], 1);

            let new = *registered.last().unwrap();
            if reports_first {
                cluster.assign(new);
                cluster.wait(600);
                cluster.register_directories(1, registered);
            } else {
                cluster.register_directories(1, registered);
                cluster.wait(600);
                cluster.assign(new);
            }
            if let Some(baseline) = baseline {
                cluster.offer_baseline(baseline);
            }

            assert_eq!(
                cluster.reports("partition-emptied"),
                is_emptied,
                "{old} {registered:?} {is_cut} {reports_first}"
            );
        }
    }
}

#[test]
fn first_registration_with_directories_loses_none() {
    let mut cluster = single_replica(DIR_MIGRATING);
    cluster.register_directories(1, &[]);
    let baseline = cluster.cut_log();

    cluster.take_offline("t", &[1], 1);
    cluster.register_directories(1, &[NEW]);
    cluster.assign(NEW);
    cluster.offer_baseline(baseline);
    assert!(!cluster.reports("partition-emptied"));
}

/// A copy from the leader begins at offset 1 at best, after an empty snapshot.
#[test]
fn broker_that_is_newer_than_the_snapshot_had_no_directory_to_lose() {
    let mut cluster = Cluster::new("");
    let baseline = cluster.cut_log();
    cluster.register_directories(1, &[SECOND, NEW]);
    cluster.topic("t", &[&[1]]);
    cluster.assign(DIR_UNASSIGNED);

    cluster.take_offline("t", &[1], 1);
    cluster.register_directories(1, &[SECOND, NEW]);
    cluster.assign(NEW);
    cluster.offer_baseline(baseline);
    assert!(!cluster.reports("partition-emptied"));
}

#[test]
fn registration_before_the_outage_is_no_evidence() {
    let mut cluster = single_replica(DIR_MIGRATING);
    cluster.cut_log();
    cluster.register_directories(1, &[DIRECTORY]);
    cluster.wait(600);

    cluster.take_offline("t", &[1], 1);
    cluster.register_directories(1, &[DIRECTORY]);
    cluster.assign(DIRECTORY);
    assert!(!cluster.reports("partition-emptied"));
}

#[test]
fn failed_disk_that_is_replaced_hours_later_empties_the_partition() {
    let mut cluster = single_replica(DIRECTORY);
    cluster.cut_log();
    cluster.take_offline("t", &[1], 1);
    cluster.fail_first_directory(1);
    cluster.register_directories(1, &[SECOND]);
    cluster.wait(3 * 3_600);

    cluster.register_directories(1, &[SECOND, NEW]);
    cluster.assign(NEW);
    let text = cluster.finding("partition-emptied").text;
    assert!(text.contains("only replica started"), "{text}");
}

#[test]
fn snapshot_after_the_registration_leaves_the_loss_open() {
    let mut cluster = single_replica(DIRECTORY);
    cluster.cut_log();
    cluster.take_offline("t", &[1], 1);
    cluster.register_directories(1, &[NEW]);
    assert_eq!(cluster.timeline.wanted_baseline_offset(), None);
    cluster.assign(NEW);

    let history = cluster.timeline.clone();
    let too_new = cluster.cut_log();
    cluster.timeline = history;
    cluster.offer_baseline(too_new);
    let text = cluster.finding("partition-emptied").text;
    assert!(text.contains("may have started"), "{text}");
}

#[test]
fn first_use_of_an_internal_topic_is_no_deletion() {
    for existed in [false, true] {
        let mut cluster = Cluster::new("-");
        let old = if existed { OFFSETS } else { "other" };
        cluster.topic(old, &[&[1]]);
        let baseline = cluster.cut_log();

        cluster.delete(old);
        cluster.topic(OFFSETS, &[&[1]]);
        cluster.offer_baseline(baseline);
        assert_eq!(cluster.reports("internal-topic-deleted"), existed);
    }
}

#[test]
fn internal_topic_that_an_acl_hides_is_not_deleted() {
    for is_cut in [false, true] {
        let mut cluster = Cluster::new("-");
        cluster.topic(OFFSETS, &[&[1]]);
        let baseline = is_cut.then(|| cluster.cut_log());

        let topic_id = cluster.delete(OFFSETS);
        cluster.facts.source.kind = SourceKind::Brokers(BrokerView {
            hidden_topic_counts: [(NodeId(1), Fact::Known(1))].into(),
            ..Default::default()
        });
        assert!(!cluster.reports("internal-topic-deleted"));

        cluster.add(TopicRecord {
            name: OFFSETS.into(),
            topic_id,
            ..Default::default()
        });
        if let Some(baseline) = baseline {
            cluster.offer_baseline(baseline);
        }
        assert!(!cluster.reports("internal-topic-deleted"));
    }
}

fn elect_unclean(cluster: &mut Cluster) {
    cluster.change("t", |change| {
        change.leader = 2;
        change.isr = Some(vec![2]);
        change.leader_recovery_state = 1;
    });
}

#[test]
fn election_before_the_first_transaction_puts_none_at_risk() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1, 2]]);
    elect_unclean(&mut cluster);
    cluster.wait(60);
    cluster.topic(TRANSACTIONS, &[&[1, 2]]);
    assert!(!cluster.reports("transactions-at-risk"));

    elect_unclean(&mut cluster);
    assert!(cluster.reports("transactions-at-risk"));
}

#[test]
fn election_from_the_isr_or_the_elr_is_no_loss() {
    let mut cluster = Cluster::new("--");
    cluster.topic(TRANSACTIONS, &[&[1, 2]]);
    cluster.topic("t", &[&[1, 2]]);

    // Both brokers shut down, and the last one returns.
    cluster.change("t", |change| {
        change.leader = 2;
        change.isr = Some(vec![2]);
    });
    cluster.take_offline("t", &[2], 2);
    cluster.change("t", |change| {
        change.leader = 2;
        change.isr = Some(vec![2]);
        change.eligible_leader_replicas = Some(Vec::new());
        change.last_known_elr = Some(Vec::new());
    });
    assert_eq!(
        cluster
            .verdict(Scope::Cluster)
            .message_loss_findings()
            .count(),
        0
    );
}

#[test]
fn transaction_is_not_aborted_while_its_coordinator_cannot_write() {
    let mut cluster = Cluster::new("--");
    cluster.topic(TRANSACTIONS, &[&[2]]);
    cluster.topic("t", &[&[1]]);
    let stall = facts::readings::Stall {
        topic: "t".into(),
        index: 0,
        leader_epoch: 0,
        ..Default::default()
    };
    cluster
        .facts
        .brokers
        .entry(NodeId(1))
        .or_default()
        .hanging_transactions = Fact::Known(vec![stall]);
    let advice = cluster.finding("transaction-hanging").advice.to_string();
    assert!(advice.contains("Abort it only after"), "{advice}");

    cluster.take_offline(TRANSACTIONS, &[2], 2);
    let advice = cluster.finding("transaction-hanging").advice.to_string();
    assert!(
        advice.contains("Do not abort the transaction yet"),
        "{advice}"
    );
}

#[test]
fn partition_is_abandoned_only_after_its_volumes_were_missing_for_minutes() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[2, 3]]);
    cluster.take_offline("t", &[2], 2);
    cluster.wait(3_600);

    // After a long stop, both brokers start before a volume is mounted.
    for id in [2, 3] {
        cluster.register_directories(id, &[Uuid::from_u128(600 + id as u128)]);
        cluster.change_broker(id, -1, 0);
    }
    cluster.wait(299);
    assert!(!cluster.offers_abandonment());
    cluster.wait(1);
    assert!(cluster.offers_abandonment());
}

#[test]
fn partition_is_not_abandoned_while_its_unregistered_broker_runs() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[2]]);
    cluster.take_offline("t", &[2], 2);
    cluster.unregister(2);
    cluster.wait(60);
    assert!(cluster.offers_abandonment());

    cluster.facts.quorum.fetch_ages_ms.insert(NodeId(2), 100);
    assert!(!cluster.offers_abandonment());
}
