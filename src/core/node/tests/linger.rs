//! An explicit `controller.quorum.append.linger.ms`.

use super::*;

const LINGER_MS: u64 = 25;

/// An active controller without an open batch.
fn lingering() -> Bench {
    let mut bench = Bench::new();
    bench.node.settings.linger_ms = LINGER_MS;
    let features = &mut bench.node.settings.supported_features;
    features.insert("kraft.version".into(), (0, 1));
    bench.settle();
    (0..3).for_each(|_| pass(&mut bench, LINGER_MS));
    assert_eq!(bench.node.next_offset(), bench.published.end);
    bench
}

fn pass(bench: &mut Bench, ms: u64) {
    bench.ms += ms;
    bench.step(Event::WakeUp);
    bench.settle();
}

#[test]
fn records_and_later_replies_wait_for_the_linger() {
    let mut bench = lingering();
    let batches = bench.log.len();
    let first = bench.register(2, 2);
    pass(&mut bench, LINGER_MS - 1);
    bench.fetch(Ticket(900), 1, bench.published.end);
    let all = [first, bench.register(3, 3), bench.heartbeat(9, 0, 0, false)];
    bench.settle();
    assert!(!all.iter().any(|ticket| bench.is_answered(*ticket)));
    assert_eq!(bench.node.next_wakeup(), Instant(bench.ms + 1));
    pass(&mut bench, 1);
    assert!(all.iter().all(|ticket| bench.is_answered(*ticket)));
    assert_eq!(bench.batches_since(batches), [2]);
}

#[test]
fn reply_without_records_starts_no_linger() {
    let mut bench = lingering();
    let ticket = bench.heartbeat(9, 0, 0, false);
    assert!(bench.is_answered(ticket));
}

#[test]
fn control_records_and_a_shutdown_end_the_linger() {
    let mut bench = lingering();
    let begin = bench.node.raft().log_end();
    let noop = Record::NoOp(Default::default()).at(0);
    let now = bench.now();
    bench
        .node
        .append(now, vec![noop], true, None, &mut Vec::new())
        .unwrap();
    bench.upgrade(false);
    assert_eq!(bench.node.raft().log_end(), begin.plus(3));
    bench.step(Event::Shutdown);
    assert_eq!(bench.node.raft().log_end(), begin.plus(4));
}
