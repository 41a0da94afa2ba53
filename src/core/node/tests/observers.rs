//! A crowd of brokers that catch up costs the core no copy, and takes no read from a voter.

use super::*;
use crate::node::fetches::{OBSERVER_COPY_BYTES_MAX, OBSERVER_READS_MAX};

const CROWD: u64 = 2_000;
const FIRST_TICKET: u64 = 1_000_000;

impl Bench {
    /// Broker 2 fetches from this offset. Returns the response, if it needs no read of the disk.
    fn observer_fetch(&mut self, number: u64, from: Offset) -> Option<Answer> {
        let request = RaftRequest::Fetch(FetchRequest {
            replica: ReplicaKey {
                id: NodeId(2),
                directory: Uuid::nil(),
            },
            fetch_offset: from.0,
            last_fetched_epoch: match from {
                Offset::ZERO => 0,
                _ => self.node.raft().epoch_of(from.prev()).0,
            },
            max_bytes: 8 << 20,
            ..FetchRequest::without_replica(None, self.published.epoch)
        });

        let ticket = Ticket(FIRST_TICKET + number);
        let listener = Arc::from("CONTROLLER");
        self.step(Event::Request {
            ticket,
            arrived: Instant(self.ms),
            request: Box::new(Request::ObserverFetch { listener, request }),
        });
        self.replies.remove(&ticket)
    }

    /// Appends a batch that is larger than an observer gets from memory, once it is committed.
    fn append_large_batch(&mut self, broker: i32) {
        let mut request = registration(broker, broker as u128);
        let directories = 0..=(OBSERVER_COPY_BYTES_MAX / size_of::<Uuid>()) as u64;
        let directory = |number| Uuid::from_u64_pair(broker as u64, number);
        request.log_dirs = directories.map(directory).collect();
        self.submit(4, ControllerRequest::BrokerRegistration(request));
        self.settle();
    }
}

/// The offsets of a download of the log.
fn downloaded(answer: Option<Answer>) -> (Offset, Offset) {
    let Some(Answer::Download(download)) = answer else {
        panic!("no download: {answer:?}");
    };
    match *download {
        Download::Log { from, until, .. } => (from, until),
        other @ Download::Snapshot { .. } => panic!("{other:?}"),
    }
}

fn bytes_from_memory(answer: Option<Answer>) -> usize {
    match answer {
        Some(Answer::Raft(response)) => response.payload_bytes(),
        other => panic!("not from memory: {other:?}"),
    }
}

#[test]
fn crowd_downloads_old_records_and_leaves_the_disk_to_a_voter() {
    let mut bench = Bench::active_again();
    let end = bench.published.end;
    for number in 0..CROWD {
        let answer = bench.observer_fetch(number, Offset::ZERO);
        assert_eq!(downloaded(answer), (Offset::ZERO, end));
    }
    assert!(bench.pending.is_empty());
    assert!(bench.node.observer_fetches.is_empty());

    bench.fetch(Ticket(900), 0, Offset::ZERO);
    assert!(matches!(bench.pending[..], [Command::Read { .. }]));
}

#[test]
fn only_committed_records_are_downloaded() {
    let mut bench = Bench::pair_with(Vec::new(), None);
    bench.win();
    bench.follow_all();
    let from = bench.published.end;
    assert!(bytes_from_memory(bench.observer_fetch(0, from.prev())) > 0);

    // These have more bytes than a follower keeps in memory.
    (10..50).for_each(|broker| bench.append_large_batch(broker));
    let (_, first_end, first_batch) = bench.log.iter().find(|it| it.0 == from).unwrap().clone();
    assert!(first_batch.len() > OBSERVER_COPY_BYTES_MAX);
    let bytes = bytes_from_memory(bench.observer_fetch(1, from));
    assert_eq!(bytes, first_batch.len());

    bench.has(first_end);
    assert_eq!(downloaded(bench.observer_fetch(2, from)), (from, first_end));
}

#[test]
fn crowd_starts_few_reads_before_the_first_commit_of_a_leader() {
    let state = QuorumState {
        epoch: Epoch(1),
        ..QuorumState::default()
    };
    let mut bench = Bench::pair_with(Bench::active().log, Some(state));
    bench.win();
    bench.settle();

    let answers = (0..CROWD).filter_map(|number| bench.observer_fetch(number, Offset::ZERO));
    let downloads = Vec::from_iter(answers.map(Some).map(downloaded));
    let without_a_read = CROWD as usize - OBSERVER_READS_MAX;
    assert_eq!(
        downloads,
        vec![(Offset::ZERO, Offset::ZERO); without_a_read]
    );
    assert_eq!(bench.pending.len(), OBSERVER_READS_MAX);
}

#[test]
fn only_the_confirmed_process_of_a_static_voter_is_a_voter() {
    let mut bench = Bench::pair_with(Vec::new(), None);
    let confirmed = |bench: &Bench| Vec::from_iter(bench.node.raft().confirmed_voters());
    assert_eq!(confirmed(&bench), []);

    bench.win();
    let voter = ReplicaKey {
        id: NodeId(9),
        directory: Uuid::from_u128(99),
    };
    assert_eq!(confirmed(&bench), [voter]);

    let second_process = FetchRequest {
        replica: ReplicaKey {
            directory: Uuid::from_u128(100),
            ..voter
        },
        ..FetchRequest::without_replica(None, bench.node.raft().epoch())
    };
    bench.raft_request(Ticket(900), RaftRequest::Fetch(second_process));
    assert_eq!(confirmed(&bench), []);
}
