//! The status of a node.

use super::current::{bytes, leaders_log};
use super::*;

#[test]
fn leader_reports_progress_and_heartbeat_ages() {
    let mut bench = Bench::active();
    let ticket = bench.register(2, 0xb2);
    bench.settle();
    let epoch = bench.epoch_of_registration(ticket);
    bench.heartbeat(2, epoch, epoch, false);
    bench.ms += 700;
    bench.settle();
    let status = bench.node.status(bench.now());
    assert_eq!(status.leader, Some(NodeId(1)));
    assert_eq!(status.heartbeat_ages_ms, [(NodeId(2), 700)].into());
    assert_eq!(status.voters[0].log_end, Some(bench.published.end));
    assert_eq!(
        status.counters.appended_records.sum.cast_signed(),
        status.log_end.0
    );
    assert_eq!(status.counters.commit_ms.max(), 700);
}

#[test]
fn silent_leader_is_missing_since_its_last_response() {
    let (log, end) = leaders_log();
    let mut bench = Bench::observing(Vec::new(), 9);
    let leader = |bench: &mut Bench| {
        let status = bench.node.status(bench.now());
        (status.leader, status.leader_since)
    };
    bench.follow(4);
    bench.answer_fetch(end, bytes(&log));
    let first = bench.now().wall;
    bench.ms += 400;
    bench.answer_fetch(end, Bytes::new());
    assert_eq!(leader(&mut bench), (Some(NodeId(9)), first));
    let last = bench.now().wall;
    bench.ms += 3_000;
    assert_eq!(leader(&mut bench), (None, last));
}

#[test]
fn follower_sees_no_progress_in_records_of_earlier_epochs() {
    let (log, end) = leaders_log();
    let mut bench = Bench::observing(log, 9);
    bench.follow(4);
    bench.answer_fetch(end, Bytes::new());
    let status = bench.node.status(bench.now());
    assert!(status.is_current && status.leader.is_some());
    assert_eq!(status.last_progress, None);
}
