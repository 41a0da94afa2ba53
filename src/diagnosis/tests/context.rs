//! The same observations during different operations. `compat/false_alarms/` plays them on
//! real processes.

use std::sync::Arc;

use kraftd_common::reason::{CallStep, FailedCall, Permission, PortSymptom, Reason};
use kraftd_core::node::{Connection, Replica, Status};
use kraftd_core::types::{Epoch, SickBroker, SickReason};

use super::*;
use crate::facts::broker::Replication;
use crate::facts::node::LocalNode;
use crate::facts::readings::Progress;
use crate::health::LastApplied;
use crate::remedies::Action;

fn refusal() -> Reason {
    Reason::Failed(FailedCall {
        step: CallStep::Connect,
        error: "Connection refused".to_owned(),
        address: "b2:9092".to_owned(),
        tried: Vec::new(),
        is_expired: false,
        is_rejection: false,
        symptom: Some(PortSymptom::Refuses),
    })
}

impl Cluster {
    /// Brokers 1 to 3 have run for minutes.
    fn settled() -> Self {
        let mut cluster = Self::new("---");
        cluster.topic("t", &[&[2, 1, 3], &[1, 2, 3], &[1, 3]]);
        cluster.wait(600);
        cluster
    }

    /// The page of voter 11 of three, which has had no leader for `ms`.
    pub(super) fn lose_leader(&mut self, ms: i64, change: impl FnOnce(&mut Status)) {
        let voter = |id| Replica {
            id: NodeId(id),
            ..Replica::default()
        };
        let last_commit = Timestamp(self.now.0 - ms);
        let mut status = Status {
            at: self.now,
            uptime_ms: 600_000,
            node_id: NodeId(11),
            voters: vec![voter(11), voter(12), voter(13)],
            leader_since: last_commit,
            last_progress: Some((Epoch(0), last_commit)),
            ..Status::default()
        };
        change(&mut status);

        self.facts.local_node = Some(LocalNode {
            status: Arc::new(status),
            last_applied: LastApplied {
                offset: self.end,
                time: last_commit,
            },
            expiring_certificates: Vec::new(),
        });
    }

    fn severity(&self) -> Severity {
        diagnose(&self.subject(Scope::Cluster), &Default::default()).severity
    }

    fn try_finding(&self, check: Check) -> Option<Finding> {
        let verdict = diagnose(&self.subject(Scope::Cluster), &Default::default());
        verdict.findings.into_iter().find(|it| it.check == check)
    }
}

#[test]
fn missing_leader_is_critical_once_a_handover_would_have_ended() {
    let severity = |ms, change: fn(&mut Status)| {
        let mut cluster = Cluster::settled();
        cluster.lose_leader(ms, change);
        cluster.severity()
    };
    assert_eq!(severity(3_999, |_| ()), Severity::Degraded);
    assert_eq!(severity(4_000, |_| ()), Severity::Critical);

    // Leaders that commit nothing do not extend the time.
    let has_just_lost_another = |status: &mut Status| status.leader_since = status.at;
    assert_eq!(severity(4_000, has_just_lost_another), Severity::Critical);

    let lacks_majority = |status: &mut Status| {
        for voter in &mut status.voters[1..] {
            voter.connection = Some(Connection {
                failing_since: Some(status.at),
                ..Connection::default()
            });
        }
    };
    assert_eq!(severity(0, lacks_majority), Severity::Critical);

    let starts = |status: &mut Status| (status.last_progress, status.uptime_ms) = (None, 3_999);
    assert_eq!(severity(3_999, starts), Severity::Degraded);
    let is_late = |status: &mut Status| (status.last_progress, status.uptime_ms) = (None, 4_000);
    assert_eq!(severity(4_000, is_late), Severity::Critical);
}

#[test]
fn without_a_leader_the_port_shows_what_clients_notice() {
    let mut cluster = Cluster::settled();
    cluster
        .facts
        .brokers
        .entry(NodeId(2))
        .or_default()
        .new_connection = Fact::Missing(refusal());
    cluster.lose_leader(10_000, |_| ());
    assert!(
        cluster.try_finding(Check::BrokerDown).is_none(),
        "it may be a tunnel"
    );

    cluster
        .facts
        .brokers
        .entry(NodeId(1))
        .or_default()
        .new_connection = Fact::Known(());
    let found = cluster.try_finding(Check::BrokerDown).unwrap();
    assert_eq!(
        found.text,
        "Broker 2 at b2:9092 refuses connections, and no controller can fence it."
    );
    assert_eq!(
        Vec::from_iter(found.effects.iter().map(|effect| &effect.text)),
        [
            "1 partition has no working leader: t-0.",
            "1 partition takes no acks=all writes while this follower is down: t-1."
        ]
    );
    assert!(
        found
            .advice
            .to_string()
            .starts_with("Restore the quorum first")
    );
    assert!(cluster.try_finding(Check::ListenerUnreachable).is_none());

    // The next leader will fence it.
    cluster.lose_leader(1_000, |_| ());
    assert!(cluster.try_finding(Check::BrokerDown).is_none());
    assert!(cluster.try_finding(Check::ListenerUnreachable).is_some());
}

#[test]
fn without_a_leader_no_advice_waits_for_the_controller() {
    let mut cluster = Cluster::settled();
    cluster.isr("t", &[2]);
    cluster.change_broker(3, 1, 0);
    let waits = |cluster: &Cluster| {
        let verdict = diagnose(&cluster.subject(Scope::Topic("t")), &Default::default());
        let of_findings = verdict.findings.iter().flat_map(|found| &found.remedies);
        let of_partitions = verdict.explanations.iter().flat_map(|it| &it.remedies);
        let all = of_findings.chain(of_partitions);
        all.filter(|remedy| remedy.action == Action::WaitFor(NodeId(1)))
            .count()
    };
    assert_eq!(waits(&cluster), 2);

    cluster.lose_leader(10_000, |_| ());
    assert_eq!(waits(&cluster), 0);
    let down = cluster.try_finding(Check::BrokerDown).unwrap();
    assert_eq!(down.remedies, []);
    assert!(
        down.advice
            .to_string()
            .starts_with("Restore the quorum first")
    );
}

#[test]
fn start_of_a_broker_has_a_time_limit() {
    let mut cluster = Cluster::settled();
    cluster.register(4, '-', 29);
    cluster.wait(299);
    assert!(
        cluster
            .finding("broker-down")
            .advice
            .to_string()
            .starts_with("Wait")
    );
    cluster.wait(1);
    assert!(
        cluster
            .finding("broker-down")
            .advice
            .to_string()
            .starts_with("Read")
    );
}

#[test]
fn leader_that_a_reassignment_copies_from_is_not_called_unreachable() {
    let mut cluster = Cluster::settled();
    let sick_broker = SickBroker {
        broker: NodeId(1),
        sick_reason: SickReason::Unreachable,
        peers: vec![NodeId(2), NodeId(3)],
    };
    cluster.facts.quorum.broker_notes.push(sick_broker.note());
    cluster.topic("archive", &[&[1]]);
    assert!(cluster.finding("broker-sick").text.contains("unreachable"));

    cluster.reassign("archive", &[1, 2], 2);
    let found = cluster.finding("broker-sick");
    assert_eq!(
        found.text,
        "New messages of broker 1 do not reach its followers in time (brokers 2, 3). A \
         reassignment of 1 partition is copying from broker 1, which can saturate its network or \
         disks."
    );
    assert_eq!(
        Vec::from_iter(found.remedies.iter().map(|remedy| remedy.action.name())),
        [
            "throttle-reassignments",
            "cancel-reassignments",
            "inspect-broker"
        ]
    );
    assert!(cluster.commands("broker-sick")[1].ends_with("--throttle 100000"));

    // With that option, the tool would wait for a broker that is down.
    cluster.reassign("archive", &[1, 2, 9], 2);
    assert!(cluster.commands("broker-sick")[0].starts_with("printf '%s\\n' 1 2 | xargs"));
    cluster.reassign("archive", &[1, 2], 2);

    // A copy that has stood still for a minute loads nothing.
    let progress = Progress {
        broker: NodeId(2),
        epoch: cluster.image.broker(NodeId(2)).unwrap().epoch.0,
        is_move: true,
        idle_ms: 60_000,
        ..Progress::default()
    };
    cluster
        .facts
        .brokers
        .entry(NodeId(2))
        .or_default()
        .replication = Fact::Known(Replication {
        slowness: None,
        progress: vec![progress],
    });
    assert!(cluster.finding("broker-sick").text.contains("unreachable"));
}

#[test]
fn stall_of_a_throttled_follower_in_the_isr_gets_no_lower_throttle() {
    let mut cluster = Cluster::settled();
    let sick_broker = SickBroker {
        broker: NodeId(3),
        sick_reason: SickReason::Lagging,
        peers: vec![NodeId(2)],
    };
    cluster.facts.quorum.broker_notes.push(sick_broker.note());
    cluster.topic("archive", &[&[1]]);
    cluster.reassign("archive", &[1, 3], 3);
    cluster.set(configs::BROKER, "3", THROTTLE_RATE_KEYS[1], "1000");
    assert_eq!(cluster.commands("broker-sick").len(), 4);

    cluster.set(configs::TOPIC, "t", THROTTLED_REPLICAS_KEYS[1], "0:3");
    assert_eq!(
        cluster.finding("broker-sick").text,
        "Broker 3 does not get the new messages of broker 2 in time. A replication throttle of \
         1,000 bytes/s applies to it, which also holds back a replica that has just joined the ISR."
    );
    assert_eq!(cluster.commands("broker-sick"), [""; 0]);
}

#[test]
fn throttle_of_a_broker_overrides_the_cluster_default() {
    let mut cluster = Cluster::settled();
    let sick_broker = SickBroker {
        broker: NodeId(3),
        sick_reason: SickReason::Lagging,
        peers: vec![NodeId(2)],
    };
    cluster.facts.quorum.broker_notes.push(sick_broker.note());
    cluster.topic("archive", &[&[1]]);
    cluster.reassign("archive", &[1, 3], 3);
    cluster.set(configs::TOPIC, "t", THROTTLED_REPLICAS_KEYS[1], "0:3");

    cluster.set(configs::BROKER, "", THROTTLE_RATE_KEYS[1], "9000");
    let text = cluster.finding("broker-sick").text;
    assert!(text.contains("throttle of 9,000 bytes/s"), "{text}");

    cluster.set(configs::BROKER, "3", THROTTLE_RATE_KEYS[1], "1000");
    let text = cluster.finding("broker-sick").text;
    assert!(text.contains("throttle of 1,000 bytes/s"), "{text}");
}

#[test]
fn one_line_names_what_is_missing_and_what_would_add_it() {
    let mut cluster = Cluster::settled();
    cluster.facts.quorum.leader = Some(NodeId(11));
    for id in 1..=3 {
        let denial = Reason::Denied(Permission::DescribeCluster);
        cluster.facts.brokers.entry(NodeId(id)).or_default().disks = Fact::Missing(denial);
    }
    assert_eq!(
        cluster.verdict(Scope::Cluster).blind_spots().unwrap(),
        "Not checked: disks (needs DESCRIBE on the cluster); replication, response times, broker \
         configs (needs `kraftd status --bootstrap-server`)"
    );
}
