//! Which requests a network thread may handle itself, and which completions the disk's thread.

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};

use super::*;
use crate::node::disk::BACKLOG_WRITE_COUNT;
use crate::node::leader::writer::BATCH_WAIT_MS_MAX;
use crate::types::Token;

impl Bench {
    fn is_routine(&self, request: ControllerRequest) -> bool {
        self.node.is_routine(&Request::Controller {
            version: 1,
            context: Box::default(),
            request,
        })
    }
}

#[test]
fn only_a_heartbeat_that_changes_nothing_is_routine() {
    let (mut bench, epoch) = Bench::with_broker();
    assert!(bench.is_routine(heartbeat(2, epoch, epoch, false)));
    assert!(!bench.is_routine(heartbeat(2, epoch, epoch, true)));
    assert!(!bench.is_routine(ControllerRequest::BrokerRegistration(registration(3, 0xc))));
    bench.heartbeat(2, epoch, epoch, true);
    bench.settle();
    assert!(!bench.is_routine(heartbeat(2, epoch, epoch, false)));
}

#[test]
fn no_request_is_routine_while_the_disk_falls_behind() {
    let (mut bench, epoch) = Bench::with_broker();
    for id in (10..).take(BACKLOG_WRITE_COUNT) {
        assert!(bench.is_routine(heartbeat(2, epoch, epoch, false)));
        bench.register(id, id as u128);
        bench.ms += BATCH_WAIT_MS_MAX;
        bench.step(Event::WakeUp);
    }
    assert!(!bench.is_routine(heartbeat(2, epoch, epoch, false)));
    bench.settle();
    assert!(bench.is_routine(heartbeat(2, epoch, epoch, false)));
}

fn creation(names: &[&str], partitions: i32) -> ControllerRequest {
    let topics = names.iter().map(|name| {
        CreatableTopic::default()
            .with_name(TopicName((*name).to_owned().into()))
            .with_num_partitions(partitions)
            .with_replication_factor(1)
    });
    let request = CreateTopicsRequest::default().with_topics(topics.collect());
    ControllerRequest::CreateTopics(request.with_timeout_ms(9_000))
}

#[test]
fn only_one_small_topic_is_routine_and_only_while_nothing_is_uncommitted() {
    let (mut bench, _) = Bench::with_broker();
    assert!(bench.is_routine(creation(&["a"], 32)));
    assert!(!bench.is_routine(creation(&["a"], 33)));
    assert!(!bench.is_routine(creation(&["a", "b"], 1)));

    bench.submit(7, creation(&["a"], 1));
    assert!(!bench.is_routine(creation(&["b"], 1)));
    bench.settle();
    assert!(bench.is_routine(creation(&["b"], 1)));
}

#[test]
fn only_the_completion_of_a_small_append_is_routine() {
    let (mut bench, _) = Bench::with_broker();
    let is_routine = |bench: &Bench, completion| bench.node.is_routine_completion(&completion);

    bench.submit(7, creation(&["small"], 1));
    assert!(is_routine(&bench, Completion::Appended(Token(1))));
    assert!(!is_routine(&bench, Completion::QuorumStateSaved(Token(1))));
    bench.settle();

    bench.submit(7, creation(&["large"], 1_000));
    assert!(!is_routine(&bench, Completion::Appended(Token(1))));
}
