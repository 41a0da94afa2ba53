//! What a controller does for the brokers between a signal and its end.

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use rustix::process::Signal;

use crate::setup::controller::Kraftd;
use crate::setup::requests::{heartbeat, registration};

const BROKERS: [i32; 2] = [2, 3];
const WAITS: &str = "Staying in the quorum";
const GIVES_UP: &str = "Stopping although";

/// Also returns the epochs of its unfenced [`BROKERS`].
fn controller_with_brokers() -> (Kraftd, [i64; 2]) {
    let kraftd = Kraftd::start(&["broker.session.timeout.ms=600000"]);
    let epochs = BROKERS.map(|id| {
        let epoch = kraftd.call(4, &registration(id)).broker_epoch;
        assert!(!kraftd.call(1, &heartbeat(id, epoch)).is_fenced);
        epoch
    });
    (kraftd, epochs)
}

/// Returns whether the broker may stop now.
fn request_shutdown(kraftd: &Kraftd, id: i32, epoch: i64) -> bool {
    let request = heartbeat(id, epoch).with_want_shut_down(true);
    kraftd.call(1, &request).should_shut_down
}

/// Sends SIGTERM during the controlled shutdown of the first broker.
fn begin_to_stop_everything(kraftd: &Kraftd, epochs: [i64; 2]) {
    // A broker that leads no partition could stop at once.
    let topic = CreatableTopic::default()
        .with_name(TopicName("orders".into()))
        .with_num_partitions(2)
        .with_replication_factor(2);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    assert_eq!(kraftd.call(7, &request).topics[0].error_code, 0);
    assert!(!request_shutdown(kraftd, BROKERS[0], epochs[0]));

    kraftd.server.signal(Signal::TERM);
    kraftd.await_line(WAITS);
}

#[test]
fn sigterm_lets_all_brokers_stop() {
    let (kraftd, epochs) = controller_with_brokers();
    begin_to_stop_everything(&kraftd, epochs);
    assert!(!request_shutdown(&kraftd, BROKERS[1], epochs[1]));
    for (id, epoch) in BROKERS.into_iter().zip(epochs) {
        assert!(request_shutdown(&kraftd, id, epoch));
    }

    let log = kraftd.server.finish();
    assert!(!log.contains(GIVES_UP), "{log}");
}

#[test]
fn wait_for_a_running_broker_ends_at_its_limit_and_not_at_a_repeated_sigterm() {
    let (kraftd, epochs) = controller_with_brokers();
    begin_to_stop_everything(&kraftd, epochs);
    kraftd.server.signal(Signal::TERM);

    let log = kraftd.server.finish();
    assert!(log.contains(GIVES_UP), "{log}");
}

#[test]
fn sigint_ends_the_wait() {
    let (kraftd, epochs) = controller_with_brokers();
    begin_to_stop_everything(&kraftd, epochs);
    kraftd.server.signal(Signal::TERM);
    kraftd.server.signal(Signal::INT);

    let log = kraftd.server.finish();
    assert!(!log.contains(GIVES_UP), "{log}");
}

#[test]
fn sigint_waits_for_no_broker() {
    let (kraftd, _) = controller_with_brokers();
    kraftd.server.signal(Signal::INT);

    let log = kraftd.server.finish();
    assert!(!log.contains(WAITS), "{log}");
}
