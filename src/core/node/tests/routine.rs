//! Which requests another thread may handle itself.

use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use super::*;
use crate::node::disk::BACKLOG_WRITES;
use crate::node::leader::writer::BATCH_WAIT_MS_MAX;

impl Bench {
    fn is_routine(&self, request: ControllerRequest) -> bool {
        self.node.routine().has_request(&Request::Controller {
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
    for id in (10..).take(BACKLOG_WRITES) {
        assert!(bench.is_routine(heartbeat(2, epoch, epoch, false)));
        bench.register(id, id as u128);
        bench.ms += BATCH_WAIT_MS_MAX;
        bench.step(Event::WakeUp);
    }
    assert!(!bench.is_routine(heartbeat(2, epoch, epoch, false)));
    bench.settle();
    assert!(bench.is_routine(heartbeat(2, epoch, epoch, false)));
}

fn creation(partitions: i32) -> ControllerRequest {
    let topic = CreatableTopic::default().with_num_partitions(partitions);
    ControllerRequest::CreateTopics(CreateTopicsRequest::default().with_topics(vec![topic]))
}

#[test]
fn only_a_small_write_without_another_one_is_routine() {
    let (mut bench, _) = Bench::with_broker();
    let counts = [-1, 50, 500, i32::MAX, i32::MIN];
    let answers = counts.map(|count| bench.is_routine(creation(count)));
    assert_eq!(answers, [true, true, false, false, false]);
    bench.register(10, 10);
    assert!(!bench.is_routine(creation(1)));
}

#[test]
fn append_is_routine_unless_it_can_activate_the_node() {
    let appended = Event::Disk(Completion::Appended(Token(1)));
    let mut bench = Bench::new();
    while !bench.published.active {
        assert!(!bench.node.routine().has_event(&appended));
        assert!(bench.complete_one());
    }
    assert!(bench.node.routine().has_event(&appended));
    assert!(!bench.node.routine().has_event(&Event::WakeUp));
    bench.step(Event::Shutdown);
    assert!(!bench.node.routine().has_event(&appended));
}
