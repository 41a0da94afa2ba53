//! Brokers that take seconds for a cheap request.

use super::*;
use crate::facts::report;

/// Broker 2 pauses for 6 s of every 8.
const PAUSING: Model = Model {
    response_ms: |at| match (at.broker, at.second % 8) {
        (2, second @ 2..) => 1_000 * (8 - second).unsigned_abs(),
        _ => 1,
    },
    ..CALM
};

#[test]
fn pausing_broker_is_named_until_it_responds_promptly_again() {
    let mut watch = Watch::new("---");
    assert_eq!(watch.run(20, &PAUSING), ["broker-unresponsive"]);
    assert_eq!(
        watch.cluster.finding("broker-unresponsive").brokers,
        [NodeId(2)]
    );

    // A command gets the same from the leader's report.
    let reported = report::encode(&watch.cluster.facts.brokers, 90);
    watch.cluster.facts.brokers = report::decode(&reported);
    assert_eq!(watch.problems(), ["broker-unresponsive"]);

    watch.run(25, &CALM);
    assert_eq!(watch.problems(), NONE);
}

#[test]
fn command_waits_for_an_overdue_response() {
    let mut watch = Watch::quick();
    assert_eq!(watch.run(3, &PAUSING), NONE);
    assert_eq!(watch.wait(), MeasuringWait::Long);

    assert_eq!(watch.run(6, &PAUSING), ["broker-unresponsive"]);
    assert!(watch.wait() < MeasuringWait::Long);
}

#[test]
fn slow_link_and_distant_broker_are_no_finding() {
    let scenarios: [fn(Moment) -> u64; 3] = [
        |_| 3_000,
        |at| 600 + 500 * u64::from(at.broker.unsigned_abs()),
        |at| if at.broker == 2 { 600 } else { 1 },
    ];
    for response_ms in scenarios {
        let model = Model {
            response_ms,
            ..CALM
        };
        assert_eq!(Watch::new("---").run(60, &model), NONE);
    }
}

#[test]
fn stall_of_this_process_blames_no_broker() {
    let mut watch = Watch::new("---");
    let jobs = watch
        .poller
        .start_due_jobs(watch.cluster.present(watch.now));

    // The process stops for 5 s, just before it reads the response of the last broker.
    for job in jobs {
        if matches!(job.task, Task::MeasureResponseTime) {
            let response_ms = if job.broker == NodeId(3) { 5_000 } else { 0 };
            watch.now = watch.now.plus_ms(response_ms);
            let outcome = Outcome::ResponseMs(Ok(response_ms));
            watch
                .poller
                .handle_outcome(job, outcome, watch.cluster.present(watch.now));
        }
    }

    assert_eq!(watch.run(1, &CALM), NONE);
    assert_eq!(
        watch.cluster.facts.brokers[&NodeId(3)].slow_response,
        Fact::Known(None)
    );
}

#[test]
fn broker_may_be_slow_after_its_start() {
    let mut watch = Watch::new("---");
    watch.cluster.change_broker(2, 1, 0);
    watch.run(1, &CALM);
    watch.cluster.change_broker(2, -1, 0);

    assert_eq!(watch.run(25, &PAUSING), NONE);
    assert_eq!(watch.run(30, &PAUSING), ["broker-unresponsive"]);
}
