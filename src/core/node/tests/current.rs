//! When the published image counts as current.

use super::*;
use crate::raft::{LeaderHint, RaftError, Response};

type Log = Vec<(Offset, Offset, Bytes)>;

pub(super) fn bytes(log: &[(Offset, Offset, Bytes)]) -> Bytes {
    let batches: Vec<u8> = log.iter().flat_map(|(_, _, it)| it.to_vec()).collect();
    Bytes::from(batches)
}

pub(super) fn leaders_log() -> (Log, Offset) {
    let mut leader = Bench::active();
    leader.register(2, 0xb2);
    leader.settle();
    let end = leader.log.last().unwrap().1;
    (leader.log, end)
}

impl Bench {
    /// Node 9, the leader of epoch 4, responds to the last fetch.
    pub(super) fn answer_fetch(&mut self, high_watermark: Offset, records: Bytes) {
        self.answer_fetch_with(high_watermark, records, None);
    }

    /// Like [`Self::answer_fetch`], and may offer a snapshot.
    pub(super) fn answer_fetch_with(
        &mut self,
        high_watermark: Offset,
        records: Bytes,
        snapshot: Option<OffsetAndEpoch>,
    ) {
        self.settle();
        let is_fetch = |(_, request): &(CallId, PeerRequest)| {
            matches!(request, PeerRequest::Raft(RaftRequest::Fetch(_)))
        };
        while !self.sends.iter().any(is_fetch) {
            assert!(self.ms < 60_000, "no fetch");
            self.ms = self.node.next_wakeup().0.max(self.ms + 1);
            self.step(Event::WakeUp);
            self.settle();
        }
        let (call, _) = std::mem::take(&mut self.sends)
            .into_iter()
            .rfind(is_fetch)
            .unwrap();
        let response = FetchResponse {
            error: RaftError::None,
            hint: LeaderHint {
                leader: Some(NodeId(9)),
                epoch: Epoch(4),
                endpoint: None,
            },
            high_watermark: high_watermark.0,
            log_start: Offset::ZERO,
            diverging: None,
            snapshot,
            records,
            leader: Default::default(),
        };
        let outcome = Ok(PeerAnswer::Raft(Response::Fetch(response)));
        self.step(Event::Answered { call, outcome });
        self.settle();
    }
}

#[test]
fn follower_is_current_when_it_reaches_the_high_watermark_of_its_leader() {
    let (log, end) = leaders_log();
    let (first, rest) = log.split_at(log.len() - 1);
    let mut bench = Bench::observing(Vec::new(), 9);
    let image = bench.node.metadata.working().clone();
    bench.node.metadata = metadata::Metadata::new(image, Some(Image::empty()), bench.node.raft());
    bench.follow(4);
    bench.answer_fetch(end, bytes(first));
    assert_eq!(bench.published.end, first.last().unwrap().1);
    assert!(!bench.published.is_current && bench.published.local_log_image.is_some());
    bench.answer_fetch(end, bytes(rest));
    assert_eq!(bench.published.end, end);
    assert!(bench.published.is_current && bench.published.local_log_image.is_none());
}

#[test]
fn restarted_follower_with_the_whole_log_is_current_after_one_fetch() {
    let (log, end) = leaders_log();
    let mut bench = Bench::observing(log, 9);
    bench.follow(4);
    assert!(!bench.published.is_current);
    bench.answer_fetch(end, Bytes::new());
    assert!(bench.published.is_current && bench.published.end == end);
}

#[test]
fn adopted_snapshot_is_current_only_after_the_next_fetch() {
    let (log, end) = leaders_log();
    let mut bench = Bench::observing(log, 9);
    bench.follow(4);
    bench.answer_fetch(end, Bytes::new());
    let stored = StoredSnapshot {
        id: OffsetAndEpoch {
            offset: Offset(500),
            epoch: Epoch(4),
        },
        bytes: 1_000,
        last_timestamp: None,
    };
    let loaded = ReplayedSnapshot {
        stored,
        image: bench.published.image.clone(),
        control_records: Vec::new(),
        skipped_records: None,
    };
    bench.step(Event::SnapshotLoaded(Ok(Box::new(loaded))));
    bench.settle();
    assert_eq!(bench.published.end, Offset(500));
    assert!(!bench.published.is_current);
    bench.answer_fetch(Offset(500), Bytes::new());
    assert!(bench.published.is_current);
}

#[test]
fn leader_is_current_when_bootstrap_records_or_its_old_log_are_committed() {
    let (log, end) = leaders_log();
    let state = QuorumState {
        epoch: Epoch(1),
        leader: Some(NodeId(1)),
        ..QuorumState::default()
    };
    let starts = [
        (Bench::new(), Offset(3)),
        (Bench::from_log(log, Some(state)), end),
    ];
    for (mut bench, all) in starts {
        while !bench.published.is_current {
            assert!(bench.ms < 60_000, "never current");
            if !bench.complete_one() {
                bench.ms = bench.node.next_wakeup().0.max(bench.ms + 1);
                bench.step(Event::WakeUp);
            }
        }
        assert!(bench.published.end >= all);
        let level = bench.published.image.features().metadata_version();
        assert!(level.is_some());
    }
}
