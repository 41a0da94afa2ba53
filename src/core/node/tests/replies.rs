//! Replies leave only after the commit.

use super::*;

#[test]
fn first_leader_writes_bootstrap_records_and_registers() {
    let bench = Bench::active();
    let names: Vec<String> = bench
        .log
        .iter()
        .flat_map(|(_, _, batch)| {
            let batch = crate::records::batch::Batch::parse(batch.clone()).unwrap();
            let control = batch.is_control();
            batch.records().map(move |record| {
                let value = record.unwrap().value.unwrap();
                if control {
                    return "control".to_owned();
                }
                let record = VersionedRecord::decode(&value).unwrap().record;
                record.record_type().name.to_owned()
            })
        })
        .collect();
    assert_eq!(
        names,
        [
            "control",
            "BEGIN_TRANSACTION_RECORD",
            "FEATURE_LEVEL_RECORD",
            "FEATURE_LEVEL_RECORD",
            "END_TRANSACTION_RECORD",
            "REGISTER_CONTROLLER_RECORD"
        ]
    );
    assert_eq!(
        bench.published.image.features().level("metadata.version"),
        33
    );
    assert!(bench.published.image.controllers().contains_key(&NodeId(1)));
}

#[test]
fn reply_and_published_image_wait_for_the_disk() {
    let mut bench = Bench::active();
    let ticket = bench.register(2, 0xb);
    assert!(bench.replies.is_empty());
    assert!(bench.published.image.brokers().is_empty());
    bench.settle();
    assert!(bench.epoch_of_registration(ticket) > 0);
    assert!(bench.published.image.brokers().contains_key(&NodeId(2)));
}

#[test]
fn reply_without_records_waits_for_earlier_records() {
    let mut bench = Bench::active();
    let first = bench.register(2, 0xb);
    bench.settle();
    let epoch = bench.epoch_of_registration(first);
    bench.register(3, 0xc);
    let stale = bench.heartbeat(2, epoch + 1, 0, true);
    let same = bench.heartbeat(2, epoch, 0, true);
    assert!(!bench.replies.contains_key(&stale));
    assert!(!bench.replies.contains_key(&same));
    bench.settle();
    assert!(bench.reply(stale).is_err());
    assert!(bench.reply(same).is_ok());
}

#[test]
fn silent_broker_is_fenced_after_its_session() {
    let (mut bench, _) = Bench::with_broker();
    let is_fenced = |bench: &Bench| bench.published.image.broker(NodeId(2)).unwrap().fenced;
    assert!(!is_fenced(&bench));
    bench.pass(8_900);
    assert!(!is_fenced(&bench));
    bench.pass(1_300);
    assert!(is_fenced(&bench));
}

#[test]
fn duplicate_broker_fails_and_same_incarnation_keeps_epoch() {
    let mut bench = Bench::active();
    let ticket = bench.register(2, 0xb);
    bench.settle();
    let epoch = bench.epoch_of_registration(ticket);
    bench.heartbeat(2, epoch, epoch, false);
    let duplicate = bench.register(2, 0xbb);
    let again = bench.register(2, 0xb);
    bench.settle();
    let code = bench.reply(duplicate).as_ref().unwrap_err().code;
    assert_eq!(code, ErrorCode::DuplicateBrokerRegistration);
    assert_eq!(bench.epoch_of_registration(again), epoch);
}

#[test]
fn restarted_node_replays_the_log_before_it_leads() {
    let mut bench = Bench::active();
    let ticket = bench.register(2, 0xb);
    bench.settle();
    let epoch = bench.epoch_of_registration(ticket);
    let state = QuorumState {
        epoch: Epoch(1),
        leader: Some(NodeId(1)),
        ..QuorumState::default()
    };
    let mut again = Bench::from_log(bench.log, Some(state));
    let early = again.heartbeat(2, epoch, epoch, false);
    assert_eq!(
        again.reply(early).as_ref().unwrap_err().code,
        ErrorCode::NotController
    );
    again.settle();
    again.pass(5_000);
    assert!(again.published.is_active, "{:?}", again.halted);
    assert_eq!(
        again.published.image.broker(NodeId(2)).unwrap().epoch.0,
        epoch
    );
    let late = again.heartbeat(2, epoch, epoch, false);
    again.settle();
    assert!(again.reply(late).is_ok());
}

#[test]
fn observer_gets_records_that_are_not_durable_yet() {
    let mut bench = Bench::active();
    let end = bench.node.raft().log_end();
    bench.register(2, 0xb);
    bench.fetch(Ticket(900), 1, end);
    match bench.replies.get(&Ticket(900)) {
        Some(Answer::Raft(raft::Response::Fetch(response))) => {
            assert_eq!(response.high_watermark, end.0);
            assert!(!response.records.is_empty());
        }
        other => panic!("not served: {other:?}"),
    }
}
