//! A follower: fetched batches go to disk and memory, and are replayed once they are committed.

use super::*;
use crate::raft::{CallFault, Write};
use crate::records::batch::BatchBuilder;

impl Bench {
    /// An observer of node 9 in epoch 4, with this log.
    fn given(log: &[(Offset, Offset, Bytes)]) -> Self {
        let mut bench = Self::observing(Vec::new(), 9);
        bench.follow(4);
        for (first, end, batch) in log {
            bench.append(*first, *end, batch.clone());
        }
        bench
    }

    fn append(&mut self, first: Offset, end: Offset, batches: Bytes) {
        self.output(Output::Write {
            token: Token(first.0 as u64),
            write: Write::Append {
                first,
                end,
                epoch: Epoch(1),
                batches,
            },
            then: Vec::new(),
        });
    }

    fn reads(&self) -> usize {
        let reads = self.pending.iter();
        reads
            .filter(|it| matches!(it, Command::Read { .. }))
            .count()
    }
}

/// A log with brokers 2 and 3.
fn leaders_log() -> Vec<(Offset, Offset, Bytes)> {
    let mut leader = Bench::active();
    for broker in [2, 3] {
        leader.register(broker, 0xb0 + broker as u128);
        leader.settle();
    }
    leader.log
}

#[test]
fn committed_batches_are_replayed_from_memory() {
    let log = leaders_log();
    let mut bench = Bench::given(&log);
    assert_eq!(bench.published.end, Offset::ZERO);
    let (_, end, _) = log[log.len() - 2];
    bench.output(Output::Committed(end));
    assert_eq!(bench.published.end, end);
    assert_eq!(bench.published.image.brokers().len(), 1);
    let (_, end, _) = log[log.len() - 1];
    bench.output(Output::Committed(end));
    assert_eq!(bench.published.image.brokers().len(), 2);
    assert_eq!(bench.reads(), 0);
    let marks = bench.pending.iter().filter_map(|it| match it {
        Command::SaveCommit { commit } => Some(commit.offset),
        _ => None,
    });
    assert_eq!(marks.last(), Some(end));
}

#[test]
fn long_replay_pauses_after_each_slice() {
    let log = leaders_log();
    let mut bench = Bench::given(&log);
    bench.node.settings.changes_per_step = 1;
    let (_, end, _) = log[log.len() - 1];
    bench.output(Output::Committed(end));

    for (_, batch_end, _) in &log[..log.len() - 1] {
        assert_eq!(bench.node.metadata.working().end(), *batch_end);
        assert_eq!(bench.node.next_wakeup(), Instant(0));
        bench.step(Event::WakeUp);
    }
    assert_eq!(bench.published.end, end);
    assert!(!bench.node.is_replay_paused);
}

#[test]
fn commit_inside_a_batch_waits_for_the_whole_batch() {
    let log = leaders_log();
    let whole = log
        .iter()
        .find(|(first, end, _)| end.0 - first.0 > 1)
        .expect("the bootstrap records are one batch");
    let mut bench = Bench::given(&log);
    bench.output(Output::Committed(whole.1.prev()));
    bench.settle();
    assert_eq!(bench.halted, None);
    assert!(bench.published.end <= whole.0);
    bench.output(Output::Committed(whole.1));
    bench.settle();
    assert_eq!(bench.published.end, whole.1);
}

#[test]
fn truncated_batches_leave_memory_and_log_size() {
    let log = leaders_log();
    let bytes: u64 = log.iter().map(|(_, _, batch)| batch.len() as u64).sum();
    let mut bench = Bench::given(&log);
    let (from, end, truncated) = log[log.len() - 1].clone();
    bench.output(Output::Committed(from));
    let image = bench.published.image.clone();
    bench.output(Output::Write {
        token: Token(900),
        write: Write::Truncate { end: from },
        then: Vec::new(),
    });
    assert!(bench.node.disk.tail().batch(from).is_none());
    let mut other = BatchBuilder::data(from, Epoch(5), Timestamp(1));
    let record = Record::from(crate::records::NoOpRecord::default());
    other.push_record(&record.at(0)).unwrap();
    let other = other.build().into_bytes();
    bench.append(from, from.next(), other.clone());
    let writes = std::mem::take(&mut bench.pending).into_iter();
    for command in writes {
        let completion = match command {
            Command::Append { token, .. } => Completion::Appended(token),
            Command::Truncate { token, .. } => Completion::Truncated {
                token,
                removed_bytes: truncated.len() as u64,
            },
            _ => continue,
        };
        bench.step(Event::Disk(completion));
    }
    assert!(end > from);
    let stored = bench.node.snapshots.stored_files.log_bytes;
    assert_eq!(stored, bytes - truncated.len() as u64 + other.len() as u64);
    bench.output(Output::Committed(from.next()));
    assert_eq!(bench.published.end, from.next());
    assert_eq!(bench.published.image, image);
}

#[test]
fn follower_registers_until_the_log_contains_it() {
    let mut log = leaders_log();
    // The log contains another incarnation of node 1.
    let mut bench = Bench::given(&log);
    let other = bench.node.registrar.registration().clone();
    bench.node.registrar = register::Registrar::new(other.with_incarnation_id(Uuid::from_u128(5)));
    bench.output(Output::Committed(log[log.len() - 1].1));
    let receivers = bench.registrations.clone();
    assert_eq!(receivers.len(), 1);
    // The address in `controller.quorum.voters`, and not the advertised one.
    assert_eq!(
        (receivers[0].host.as_str(), receivers[0].port),
        ("localhost", 9093)
    );

    // The pause doubles with each failure.
    let mut pauses = Vec::new();
    for failure in 0..4 {
        bench.step(Event::Registered(if failure == 2 {
            Ok(ErrorCode::NotController)
        } else {
            Err(CallFault::Closed)
        }));
        let before = bench.ms;
        while bench.registrations.len() < failure + 2 {
            bench.ms = bench.node.next_wakeup().0.max(bench.ms + 1);
            bench.step(Event::WakeUp);
        }
        pauses.push(bench.ms - before);
    }
    assert_eq!(pauses, [100, 200, 400, 800]);
    // Without a record, the registration repeats even after a success.
    bench.step(Event::Registered(Ok(ErrorCode::None)));
    assert_eq!(bench.registrations.len(), 5);
    bench.ms += 10_000;
    bench.step(Event::WakeUp);
    assert_eq!(bench.registrations.len(), 6);

    // The record ends the registrations.
    let (_, end, _) = log.pop().unwrap();
    let record = crate::records::RegisterControllerRecord {
        controller_id: 1,
        incarnation_id: Uuid::from_u128(5),
        ..Default::default()
    };
    let mut builder = BatchBuilder::data(end, Epoch(4), Timestamp(1));
    builder.push_record(&Record::from(record).at(0)).unwrap();
    bench.append(end, end.next(), builder.build().into_bytes());
    bench.output(Output::Committed(end.next()));
    assert!(bench.published.end == end.next() && bench.halted.is_none());
    bench.ms += 200_000;
    bench.step(Event::Registered(Err(CallFault::Silent)));
    bench.step(Event::WakeUp);
    assert_eq!(bench.registrations.len(), 6);
}

#[test]
fn waiting_fetches_fail_when_leadership_is_lost() {
    let mut bench = Bench::active_again();
    bench.fetch(Ticket(900), 0, Offset::ZERO);
    assert!(bench.reads() == 1 && bench.replies.is_empty());
    bench.step(Event::Shutdown);
    match bench.replies.get(&Ticket(900)) {
        Some(Answer::Raft(raft::Response::Fetch(response))) => {
            let error = raft::RaftError::Partition(ErrorCode::NotLeaderOrFollower);
            assert_eq!(response.error, error);
        }
        other => panic!("not error: {other:?}"),
    }
    bench.pending.retain(|it| !matches!(it, Command::Close));
    bench.settle();
    assert_eq!(bench.halted, None);
}

/// Whether the node stops reading after the commit.
fn reads_end_after_commit(bench: &mut Bench, end: Offset) -> bool {
    bench.follow(4);
    bench.output(Output::Committed(end));
    assert_eq!(bench.reads(), 1);
    (0..10).any(|_| !bench.complete_one())
}

#[test]
fn batch_on_disk_is_not_read_again_until_all_of_it_is_committed() {
    let log = leaders_log();
    let (first, end, _) = log[1];
    assert!(end.prev() > first);
    let mut bench = Bench::observing(log, 9);
    assert!(reads_end_after_commit(&mut bench, end.prev()));
    assert_eq!(
        (bench.node.metadata.working().end(), &bench.halted),
        (first, &None)
    );
    bench.output(Output::Committed(end));
    bench.settle();
    assert_eq!(bench.published.end, end);
}

#[test]
fn committed_batch_that_is_missing_on_disk_stops_the_process() {
    let mut bench = Bench::observing(leaders_log(), 9);
    bench.log.clear();
    assert!(reads_end_after_commit(&mut bench, Offset(1)));
    let reason = "The log has no batch at the committed offset 0";
    assert_eq!(bench.halted.as_deref(), Some(reason));
}

#[test]
fn cancelled_fetch_names_no_epoch_that_is_not_durable() {
    let mut bench = Bench::active_again();
    let epoch = bench.published.epoch;
    bench.fetch(Ticket(900), 0, Offset::ZERO);
    let request = RaftRequest::BeginQuorumEpoch(raft::BeginQuorumEpochRequest {
        cluster_id: None,
        voter: None,
        leader_id: NodeId(9),
        epoch: epoch.next(),
        endpoints: vec![("CONTROLLER".to_owned(), "nine".to_owned(), 9)],
    });
    bench.raft_request(Ticket(901), request);
    assert_eq!(bench.node.raft().epoch(), epoch.next());
    match bench.replies.get(&Ticket(900)) {
        Some(Answer::Raft(raft::Response::Fetch(response))) => {
            assert_eq!((response.hint.epoch, response.hint.leader), (epoch, None));
        }
        other => panic!("not cancelled: {other:?}"),
    }
}
