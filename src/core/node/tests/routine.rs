//! Which requests a network thread may handle itself.

use super::*;
use crate::node::disk::BACKLOG_WRITE_COUNT;
use crate::node::leader::writer::BATCH_WAIT_MS_MAX;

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
