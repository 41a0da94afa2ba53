//! A quorum that was restored beside the running cluster, with and without `--drill`.
//! `compat/commands/drill.rs` has real brokers.

use kraftd_common::layers::Description;

use super::controller_lists::{register_controllers, set_properties};
use super::*;
use crate::checks::other_quorum::{AWAIT_EVIDENCE_ADVICE, LEAVE_BROKER_ADVICE};
use crate::facts::broker::MetadataProgress;
use crate::facts::poller::BrokerPoller;
use crate::facts::poller::job::{Outcome, PollerOptions, Task};
use crate::facts::settings::QUORUM_VOTERS_KEY;

const OLD_LIST: &str = "12@live:9093";

/// A static quorum of one `voter`, which has not heard of broker 1 since the backup.
fn restored(voter: i32, observers: &[MetadataReplica]) -> Cluster {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1]]);

    let leader = MetadataReplica {
        log_end: Some(1_000_000),
        ..member(voter, 0)
    };
    let observers = observers.iter().cloned();
    cluster.facts.quorum = QuorumView::new(Some(NodeId(voter)), vec![leader], observers);
    cluster.facts.quorum.is_dynamic = Some(false);
    cluster.facts.quorum.lists_all_observers = true;

    register_controllers(&mut cluster);
    set_properties(&mut cluster, 1, &[(QUORUM_VOTERS_KEY, OLD_LIST)]);
    cluster
}

/// Fences broker 1, which responds. `is_advancing` is `None` before its second response.
fn fence(mut cluster: Cluster, is_advancing: Option<bool>) -> Cluster {
    cluster.take_offline("t", &[1], 1);
    cluster.change_broker(1, 1, 0);

    let broker = cluster.facts.brokers.get_mut(&NodeId(1)).unwrap();
    broker.controllers_property_if_cut_off = Some(format!("{QUORUM_VOTERS_KEY}={OLD_LIST}"));
    broker.metadata_progress = is_advancing.map(|is_advancing| MetadataProgress {
        offset: 50,
        is_advancing,
    });
    cluster
}

#[test]
fn list_is_corrected_only_if_no_other_quorum_serves_the_broker() {
    const CORRECT: &str = "Copy that config";
    let (fetching, lately, long_ago) = ([member(1, 0)], [member(1, 5_000)], [member(1, 60_000)]);

    // The voter, the leader's observers, whether the broker gets metadata, and the advice.
    let cases: [(_, &[_], _, _); 8] = [
        (11, &[], Some(true), LEAVE_BROKER_ADVICE),
        (11, &long_ago, Some(true), LEAVE_BROKER_ADVICE),
        (11, &lately, Some(true), AWAIT_EVIDENCE_ADVICE),
        (11, &[], None, AWAIT_EVIDENCE_ADVICE),
        (11, &[], Some(false), CORRECT),
        (11, &fetching, Some(true), CORRECT),
        // The restored voter has the id of a combined node.
        (1, &[], Some(true), LEAVE_BROKER_ADVICE),
        (1, &[], None, AWAIT_EVIDENCE_ADVICE),
    ];
    for (voter, observers, is_advancing, expected) in cases {
        let cluster = fence(restored(voter, observers), is_advancing);
        let advice = cluster.finding("broker-cut-off").advice.to_string();
        assert!(advice.contains(expected), "{observers:?}: {advice}");
        assert_eq!(advice.contains(CORRECT), expected == CORRECT, "{advice}");
    }
}

#[test]
fn broker_of_another_quorum_gets_no_action_and_cannot_stop() {
    let cluster = fence(restored(11, &[]), Some(true));
    assert_eq!(cluster.finding("broker-cut-off").remedies, []);
    assert_eq!(
        cluster.verdict(Scope::Topic("t")).explanations[0].remedies,
        []
    );

    let answer = cluster.json(stop::question(&[1])).to_string();
    assert!(answer.contains("Another quorum"), "{answer}");
}

#[test]
fn broker_that_is_active_only_in_the_backup_gets_no_new_list() {
    let advice = |observers: &[_]| {
        let found = restored(11, observers).finding("voter-list-incomplete");
        found.advice.to_string()
    };
    assert_eq!(advice(&[]), AWAIT_EVIDENCE_ADVICE);
    assert!(advice(&[member(1, 0)]).starts_with("Copy"));
}

#[test]
fn poller_compares_the_last_two_offsets_of_a_fenced_broker() {
    let cluster = fence(restored(11, &[]), None);
    let mut poller = BrokerPoller::new(PollerOptions::default(), Default::default());

    let mut offsets = [5, 9, 9].into_iter();
    let mut results = Vec::new();
    for second in 0..60 {
        let present = cluster.present(Instant(second * 1_000));
        for job in poller.start_due_jobs(present) {
            if job.broker.0 == 1
                && matches!(job.task, Task::DescribeConfigs(_))
                && let Some(offset) = offsets.next()
            {
                let description = Description {
                    offset,
                    ..Description::default()
                };
                poller.handle_outcome(job, Outcome::Configs(Ok(description)), present);
                let progress = poller.facts(present)[&NodeId(1)].metadata_progress;
                results.push(progress.map(|progress| progress.is_advancing));
            } else {
                let outcome = job.task.failed(kraftd_common::reason::Reason::Unanswered);
                poller.handle_outcome(job, outcome, present);
            }
        }
    }
    assert_eq!(results, [None, Some(true), Some(false)]);
}

#[test]
fn drill_is_never_healthy_and_has_no_fix_for_a_broker() {
    for mut cluster in [restored(11, &[]), fence(restored(11, &[]), None)] {
        cluster.facts.source.is_drill = true;
        for scope in [Scope::Cluster, Scope::Topic("t"), Scope::Broker(NodeId(1))] {
            let verdict = diagnose(&cluster.subject(scope), &Default::default());
            assert_eq!(verdict.severity, Severity::Unknown);
            assert!(verdict.summary.contains("restore drill"), "{scope:?}");
            assert!(
                verdict
                    .findings
                    .iter()
                    .all(|found| found.brokers.is_empty())
            );
            assert!(verdict.explanations.is_empty() && verdict.blind_spots.is_none());
        }
    }
}
