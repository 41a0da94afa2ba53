//! Late requests, limits and failed writes.

use super::*;

#[test]
fn late_request_fails_without_waiting_for_the_disk() {
    let mut bench = Bench::active();
    bench.register(2, 0xb);
    let request = Request::Controller {
        version: 0,
        context: Box::default(),
        request: ControllerRequest::BrokerHeartbeat(BrokerHeartbeatRequest::default()),
    };
    bench.ms += 10_000;
    bench.step(Event::Request {
        ticket: Ticket(900),
        arrived: Instant(0),
        request: Box::new(request),
    });
    let code = bench.reply(Ticket(900)).as_ref().unwrap_err().code;
    assert_eq!(code, ErrorCode::RequestTimedOut);
}

#[test]
fn waiting_replies_are_limited() {
    let mut bench = Bench::active();
    bench.register(2, 0xb);
    let first = bench.heartbeat(2, 0, 0, false);
    let waiting = |bench: &Bench| !bench.replies.contains_key(&Ticket(bench.tickets));
    assert!(waiting(&bench));
    while waiting(&bench) {
        bench.heartbeat(2, 0, 0, false);
        assert!(bench.tickets < 20_000);
    }
    let last = Ticket(bench.tickets);
    let code = bench.reply(last).as_ref().unwrap_err().code;
    assert_eq!(code, ErrorCode::RequestTimedOut);
    bench.settle();
    assert!(bench.replies.contains_key(&first));
}

#[test]
fn open_reads_of_the_disk_are_limited() {
    let mut bench = Bench::active_again();
    for ticket in 1..=2_000 {
        bench.fetch(Ticket(1_000 + ticket), 0, Offset::ZERO);
    }
    assert_eq!(bench.pending.len(), fetches::OPEN_READS_MAX);
    assert_eq!(bench.replies.len(), 2_000 - fetches::OPEN_READS_MAX);
    bench.settle();
    assert_eq!(bench.replies.len(), 2_000);
}

#[test]
fn failed_write_stops_the_process() {
    let mut bench = Bench::active();
    bench.register(2, 0xb);
    bench.step(Event::Disk(Completion::Failed("disk full".to_owned())));
    assert_eq!(bench.halted.as_deref(), Some("disk full"));
}
