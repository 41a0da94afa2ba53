//! Outages that only clients notice, with a model of one broker.

use std::collections::BTreeSet;

use kraftd_core::types::certificate::{Handshake, Validity};
use kraftd_core::types::layers::{Layer, Place};
use kraftd_core::types::reason::{CallStep, FailedCall, Reason};
use kraftd_core::types::{ErrorCode, Instant};

use super::*;
use crate::facts::meter::Meter;
use crate::facts::meter::job::{Ends, Outcome, Pace, Stability, Task};
use crate::facts::settings::TRANSACTION_LIMIT;

/// The answers of the broker in a given second.
struct Model {
    /// The high watermark is 1,000.
    stable: fn(u64) -> i64,
    group: fn(u64) -> ErrorCode,
    certificate_ends: Option<u64>,
}

const CALM: Model = Model {
    stable: |_| 1_000,
    group: |_| ErrorCode::GroupIdNotFound,
    certificate_ends: None,
};

impl Model {
    fn answer(&self, task: &Task, second: u64) -> Outcome {
        match task {
            Task::Settings => {
                let layer = Layer {
                    key: TRANSACTION_LIMIT.into(),
                    value: "60000".into(),
                    place: Place::File,
                };
                Outcome::Settings(Ok([(layer.key.clone(), vec![layer])].into()))
            }
            Task::Groups(probes) => Outcome::Groups(Ok(vec![(self.group)(second); probes.len()])),
            Task::Stability(probes) => {
                let [watermarks, stable] = [1_000, (self.stable)(second)].map(|offset| Ends {
                    offsets: probes
                        .iter()
                        .map(|probe| ((probe.key(), 1), offset))
                        .collect(),
                    ..Ends::default()
                });
                Outcome::Stability(Box::new(Stability { watermarks, stable }))
            }
            Task::Connect => Outcome::Connected(match self.certificate_ends {
                None => Ok(Handshake::WITHOUT_TLS),
                Some(end) if second < end => Ok(Handshake {
                    validity: Validity::Ends { at: Timestamp(1) },
                    left_ms: (end - second) * 1_000,
                }),
                Some(_) => Err(Reason::Failed(FailedCall {
                    step: CallStep::Tls,
                    error: "expired on 1970-01-01".into(),
                    address: String::new(),
                })),
            }),
            _ => Outcome::Disks(Err(Reason::Unanswered)),
        }
    }

    /// The second in which the cluster becomes critical, and the check.
    fn first_outage(&self) -> Option<(u64, Check)> {
        let mut cluster = Cluster::new("-");
        cluster.topic("__consumer_offsets", &[&[1][..]; 3]);
        let mut meter = Meter::new(Pace::Steady, BTreeSet::new()).over_tls(true);
        (0..200).find_map(|second| {
            let now = Instant(second * 1_000);
            for job in meter.due(&cluster.image, 90, now) {
                let outcome = self.answer(&job.task, second);
                meter.learn(job, outcome, now);
            }
            cluster.facts.brokers = meter.facts(&cluster.image, now);
            let verdict = diagnose(&cluster.subject(Scope::Cluster), &Default::default());
            (verdict.severity == Severity::Critical).then(|| (second, verdict.findings[0].check))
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
fn coordinator_has_failed_only_if_its_refusal_lasts() {
    let group = |second| match second {
        ..8 => ErrorCode::NotCoordinator,
        _ => ErrorCode::CoordinatorLoadInProgress,
    };
    assert_eq!(Model { group, ..CALM }.first_outage(), None);
    assert_eq!(
        Model {
            group: |_| ErrorCode::NotCoordinator,
            ..CALM
        }
        .first_outage(),
        Some((10, Check::CoordinatorFailed))
    );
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
