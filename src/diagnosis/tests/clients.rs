//! Outages that only clients notice, with a model of one broker.

use std::collections::BTreeSet;

use kraftd_common::certificate::{Handshake, Validity};
use kraftd_common::layers::{Description, Layer, Place};
use kraftd_common::reason::{CallStep, FailedCall, Reason};
use kraftd_core::types::{ErrorCode, SecurityProtocol};

use super::*;
use crate::facts::poller::BrokerPoller;
use crate::facts::poller::job::{Outcome, PollerOptions, QueriedOffsets, Task, TransactionOffsets};
use crate::facts::settings::{OFFSETS_PARTITIONS, TRANSACTION_MAX_TIMEOUT};

/// The answers of the broker in a given second.
struct Model {
    /// The high watermark is 1,000.
    stable: fn(u64) -> i64,
    start: fn(u64) -> i64,
    /// For a partition; `None` if the broker does not lead it any more.
    group: fn(u64, i32) -> Option<ErrorCode>,
    offsets_partitions: &'static str,
    /// Until this second, the partitions are below their minimum ISR.
    outage_ends: u64,
    certificate_ends: Option<u64>,
}

const CALM: Model = Model {
    stable: |_| 1_000,
    start: |_| 0,
    group: |_, _| Some(ErrorCode::GroupIdNotFound),
    offsets_partitions: "3",
    outage_ends: 0,
    certificate_ends: None,
};

fn is_warning(found: &Finding) -> bool {
    (found.check, found.severity) == (Check::BrokerCertificate, Severity::Degraded)
}

impl Model {
    fn answer(&self, task: &Task, second: u64) -> Outcome {
        match task {
            Task::DescribeConfigs(_) => {
                let lines = [
                    (TRANSACTION_MAX_TIMEOUT, "60000"),
                    (OFFSETS_PARTITIONS, self.offsets_partitions),
                ];
                let layers = lines.map(|(key, value)| {
                    let (key, value, place) = (key.to_owned(), value.to_owned(), Place::File);
                    (key.clone(), vec![Layer { key, value, place }])
                });
                Outcome::Configs(Ok(Description {
                    broker: layers.into(),
                    ..Description::default()
                }))
            }
            Task::DescribeGroups(probes) => {
                let codes = probes
                    .iter()
                    .map(|probe| (self.group)(second, probe.partition.index));
                Outcome::Groups(Ok(codes.collect()))
            }
            Task::FindOpenTransactions(probes) => {
                let offsets = [1_000, (self.stable)(second), (self.start)(second)];
                let [watermarks, stable, starts] = offsets.map(|offset| QueriedOffsets {
                    offsets: probes
                        .iter()
                        .filter(|probe| probe.partition.topic.as_ref() == "t")
                        .map(|probe| ((probe.key(), NodeId(1)), offset))
                        .collect(),
                    ..QueriedOffsets::default()
                });
                Outcome::TransactionOffsets(Box::new(TransactionOffsets {
                    high_watermarks: watermarks,
                    last_stable_offsets: stable,
                    log_start_offsets: starts,
                }))
            }
            Task::Connect => Outcome::Connected(match self.certificate_ends {
                None => Ok(Handshake::WITHOUT_TLS),
                Some(end) if second < end => Ok(Handshake {
                    validity: Validity::Ends { at: Timestamp(1) },
                    left_ms: (end - second) * 1_000,
                }),
                Some(_) => Err(Reason::Failed(FailedCall {
                    step: CallStep::Tls,
                    error: String::new(),
                    tried: Vec::new(),
                    is_expired: true,
                    is_rejection: false,
                    symptom: None,
                    address: String::new(),
                })),
            }),
            _ => Outcome::Disks(Err(Reason::Unanswered)),
        }
    }

    /// The second of the first problem of clients, and its check.
    fn first_outage(&self) -> Option<(u64, Check)> {
        let mut cluster = Cluster::new("--");
        let end_points = vec![Endpoint {
            name: "A".into(),
            host: "b2".into(),
            security_protocol: SecurityProtocol::Ssl.id(),
            ..Default::default()
        }];
        cluster.add(RegisterBrokerRecord {
            broker_id: 2,
            end_points,
            fenced: false,
            ..Default::default()
        });
        cluster.topic("__consumer_offsets", &[&[1][..]; 3]);
        cluster.topic("t", &[&[1, 2]]);
        cluster.set(configs::BROKER, "", MIN_ISR, "2");
        let plan = PollerOptions {
            has_tls: true,
            ..PollerOptions::default()
        };
        let mut poller = BrokerPoller::new(plan, BTreeSet::new());
        (0..240).find_map(|second| {
            let now = Instant(second * 1_000);
            if second == 0 || second == self.outage_ends {
                cluster.isr(
                    "t",
                    if second < self.outage_ends {
                        &[1]
                    } else {
                        &[1, 2]
                    },
                );
            }
            for job in poller.start_due_jobs(cluster.present(now)) {
                let outcome = self.answer(&job.task, second);
                poller.handle_outcome(job, outcome, cluster.present(now));
            }
            cluster.facts.brokers = poller.facts(cluster.present(now));
            let verdict = cluster.verdict(Scope::Cluster);
            let first = verdict.problems().find(|found| !is_warning(found))?.check;
            (second >= self.outage_ends).then_some((second, first))
        })
    }
}

#[test]
fn transaction_hangs_only_if_the_stable_offset_stays_for_longer_than_any_may_last() {
    assert_eq!(CALM.first_outage(), None);
    assert_eq!(
        Model {
            stable: |second| (second / 70).cast_signed(),
            ..CALM
        }
        .first_outage(),
        None
    );
    assert_eq!(
        Model {
            stable: |_| 5,
            ..CALM
        }
        .first_outage(),
        Some((102, Check::TransactionHanging))
    );
}

#[test]
fn transaction_still_hangs_once_retention_moves_the_stable_offset() {
    let moving = |second: u64| (second / 10).cast_signed();
    let model = Model {
        stable: moving,
        start: moving,
        ..CALM
    };
    assert_eq!(model.first_outage(), Some((102, Check::TransactionHanging)));
}

#[test]
fn time_below_the_minimum_isr_is_no_part_of_a_hang() {
    let model = Model {
        stable: |_| 5,
        outage_ends: 95,
        ..CALM
    };
    let (second, check) = model.first_outage().unwrap();
    assert_eq!((second > 95 + 90, check), (true, Check::TransactionHanging));
}

#[test]
fn coordinator_has_failed_only_if_its_refusal_lasts() {
    let first = |group| Model { group, ..CALM }.first_outage();
    let loading = |second, _| match second {
        ..8 => Some(ErrorCode::NotCoordinator),
        _ => Some(ErrorCode::CoordinatorLoadInProgress),
    };
    assert_eq!(first(loading), None);
    assert_eq!(first(|_, _| None), None);
    let refusing = |_, _| Some(ErrorCode::NotCoordinator);
    assert_eq!(first(refusing), Some((10, Check::CoordinatorFailed)));
}

#[test]
fn failure_of_a_coordinator_ends_soon_after_its_refusal() {
    let model = Model {
        group: |second, _| (second < 15).then_some(ErrorCode::NotCoordinator),
        ..CALM
    };
    let outage_from = |outage_ends| {
        Model {
            outage_ends,
            ..model
        }
        .first_outage()
    };
    assert_eq!(outage_from(12), Some((12, Check::CoordinatorFailed)));
    assert_eq!(outage_from(18), None);
}

#[test]
fn refusal_in_an_added_partition_is_no_failure_of_the_coordinator() {
    let model = Model {
        group: |_, index| (index == 2).then_some(ErrorCode::NotCoordinator),
        ..CALM
    };
    assert_eq!(model.first_outage(), Some((10, Check::CoordinatorFailed)));
    let grown = Model {
        offsets_partitions: "2",
        ..model
    };
    assert_eq!(grown.first_outage(), Some((10, Check::SettingConflict)));
}

#[test]
fn new_handshakes_confirm_the_end_of_a_certificate() {
    assert_eq!(
        Model {
            certificate_ends: Some(70),
            ..CALM
        }
        .first_outage(),
        Some((75, Check::BrokerCertificate))
    );
}
