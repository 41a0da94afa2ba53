//! The process delivers a response that still waits for the brokers when it is stopped.

use std::thread;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use rustix::process::Signal;

use crate::setup::controller::Kraftd;
use crate::setup::requests::{heartbeat, registration};

#[test]
fn shutdown_sends_the_response_that_waits_for_a_broker() {
    let kraftd = Kraftd::start(&["kraftd.broker.propagation.wait.ms=250"]);

    // This broker is unfenced but never fetches, so the response would wait for the whole limit.
    let epoch = kraftd.call(4, &registration(2)).broker_epoch;
    assert!(!kraftd.call(1, &heartbeat(2, epoch)).is_fenced);

    let topic = CreatableTopic::default()
        .with_name(TopicName("orders".into()))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let response = thread::scope(|scope| {
        let client = scope.spawn(|| kraftd.forward("shop", 7, &request));

        // The audit line follows the commit.
        kraftd.await_line("topic orders");
        kraftd.server.signal(Signal::INT);
        client.join().unwrap()
    });
    assert_eq!(response.topics[0].error_code, 0);
}
