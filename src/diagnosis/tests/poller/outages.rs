//! A measurement ends with the run of its broker, and a failure with its outage.

use kraftd_common::reason::{CallStep, FailedCall, PortSymptom};

use super::*;
use crate::facts::broker::Brokers;
use crate::facts::report;

const LISTENING: Model = Model {
    is_listening: true,
    ..CALM
};
const REFUSING: Model = Model {
    failure: |at| (at.broker == 2).then(|| port_failure(PortSymptom::Refuses)),
    ..LISTENING
};
const HANGING: Model = Model {
    failure: |at| (at.broker == 2).then(|| port_failure(PortSymptom::Silent)),
    ..LISTENING
};

fn port_failure(symptom: PortSymptom) -> Reason {
    Reason::Failed(FailedCall {
        step: CallStep::Connect,
        error: format!("{symptom:?}"),
        address: "b2:9092".to_owned(),
        tried: Vec::new(),
        is_expired: false,
        is_rejection: false,
        symptom: Some(symptom),
    })
}

/// Broker 2 has refused connections, and now leads no partition, so its offsets are not read again.
fn after_refusals() -> Watch {
    let mut watch = Watch::new("---");
    watch.run(10, &REFUSING);
    watch.cluster.change("b", |change| change.leader = 3);
    watch.cluster.lose_leader(10_000, |_| ());
    assert!(watch.problems().contains(&"broker-down"));
    watch
}

#[test]
fn any_response_ends_all_failures_of_the_port() {
    let mut watch = after_refusals();
    watch.run(6, &LISTENING);

    assert!(!watch.problems().contains(&"broker-down"));
    let broker = &watch.cluster.facts.brokers[&NodeId(2)];
    assert_eq!((broker.replication.gap(), broker.disks.gap()), (None, None));
}

#[test]
fn outage_shows_its_latest_cause() {
    let mut watch = after_refusals();
    watch.run(6, &HANGING);

    let gap = watch.cluster.facts.brokers[&NodeId(2)].replication.gap();
    assert_eq!(gap, Some(&port_failure(PortSymptom::Silent)));
}

#[test]
fn outcome_from_before_an_unfencing_is_ignored() {
    let mut watch = Watch::new("---");
    watch.cluster.change_broker(2, 1, 0);
    let mut jobs = watch
        .poller
        .start_due_jobs(watch.cluster.present(watch.now));
    let job = jobs
        .extract_if(.., |job| job.broker == NodeId(2))
        .next()
        .unwrap();

    watch.cluster.change_broker(2, -1, 0);
    let present = watch.cluster.present(watch.now);
    watch.poller.start_due_jobs(present);
    let outcome = job.task.failed(port_failure(PortSymptom::Refuses));
    watch.poller.handle_outcome(job, outcome, present);

    let settings = &watch.poller.facts(present)[&NodeId(2)].settings;
    assert_eq!(settings.gap(), Some(&Reason::NotAsked));
}

#[test]
fn local_and_reported_measurements_end_with_the_run_of_their_broker() {
    let mut watch = Watch::new("---");
    let full = Model {
        disks: |_| disk(99 * GB, &[]),
        ..LISTENING
    };
    watch.run(10, &full);
    let measured = watch.cluster.facts.brokers.clone();
    let reported = report::decode(&report::encode(&measured, 90));

    // Broker 2 restarts, and broker 3 is fenced.
    watch.cluster.add(RegisterBrokerRecord {
        broker_id: 2,
        broker_epoch: 77,
        fenced: false,
        ..Default::default()
    });
    watch.cluster.change_broker(3, 1, 0);

    for (local, reported) in [(measured, Brokers::new()), (Brokers::new(), reported)] {
        let mut facts = ClusterFacts {
            brokers: reported,
            ..ClusterFacts::default()
        };
        facts.merge_current_measurements(local, &watch.cluster.image);

        let brokers = [1, 2, 3].map(|id| &facts.brokers[&NodeId(id)]);
        let has_disks = brokers.map(|broker| broker.disks.value().is_some());
        let has_settings = brokers.map(|broker| broker.settings.value().is_some());
        assert_eq!(has_disks, [true, false, false]);
        assert_eq!(has_settings, [true, false, true]);
        assert_eq!(brokers.map(|broker| broker.nearly_full_disks.len()), [1; 3]);
    }
}
