//! `kraftd move` takes the copy that Raft would elect, whatever the history of the quorum.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use kraftd::inspection::source::past::{self, At};
use kraftd_core::raft::VoterNode;
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::{FeatureLevelRecord, Record, TopicRecord};
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch, SplitMix, Timestamp, Uuid};
use kraftd_harness::process::run;
use kraftd_storage::MetaProperties;
use kraftd_storage::backup::rebuild::{NewLogDirectory, Quorum};
use kraftd_storage::listing::PARTITION_DIR;
use kraftd_storage::reader::log_path;

use crate::setup::program::kraftd;

const TIME: Timestamp = Timestamp(1_750_000_000_000);
const LAST_EPOCH: i32 = 6;

/// One record. It creates a topic that is named after its place in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    epoch: i32,
    offset: i64,
}

impl Entry {
    fn topic(&self) -> String {
        format!("epoch-{}-offset-{}", self.epoch, self.offset)
    }

    fn record(&self) -> Record {
        Record::from(TopicRecord {
            name: self.topic(),
            topic_id: Uuid::from_u64_pair(self.epoch as u64, self.offset as u64),
            ..TopicRecord::default()
        })
    }
}

/// Raft's rule: the later last epoch wins, and only in the same epoch the longer log.
fn gets_vote(candidate: &[Entry], voter: &[Entry]) -> bool {
    let [own, other] = [candidate, voter].map(|log| log.last().map(|entry| entry.epoch));
    own > other || (own == other && candidate.len() >= voter.len())
}

#[derive(Debug)]
struct History {
    logs: Vec<Vec<Entry>>,
    committed: Vec<Entry>,
}

impl History {
    /// Each leader appends some records, of which some followers get a part.
    fn draw(rng: &mut SplitMix) -> Self {
        let count = 3 + 2 * rng.below(2) as usize;
        let (mut logs, mut committed) = (vec![Vec::new(); count], Vec::new());
        for epoch in 2..=LAST_EPOCH {
            let leader = rng.below(count as u64) as usize;
            let mut log = logs[leader].clone();
            if logs.iter().filter(|voter| gets_vote(&log, voter)).count() <= count / 2 {
                continue;
            }
            let (start, added) = (log.len(), 1 + rng.below(6));
            let offsets = (start as i64 + 1..).take(added as usize);
            log.extend(offsets.map(|offset| Entry { epoch, offset }));
            for follower in &mut logs {
                if rng.below(4) == 0 {
                    *follower = log[..=start + rng.below(added) as usize].to_vec();
                }
            }
            logs[leader].clone_from(&log);
            for end in start + 1..=log.len() {
                if logs
                    .iter()
                    .filter(|copy| copy.starts_with(&log[..end]))
                    .count()
                    > count / 2
                {
                    committed = log[..end].to_vec();
                }
            }
        }
        Self { logs, committed }
    }

    /// Neither the end of the snapshot nor the epoch of the vote may affect the choice.
    fn write(&self, voter: usize, dir: &Path, rng: &mut SplitMix) {
        let log = &self.logs[voter];
        let known = log.iter().filter(|entry| self.committed.contains(entry));
        let (compacted, rest) = log.split_at(rng.below(known.count() as u64 + 1) as usize);
        let level = Record::from(FeatureLevelRecord {
            name: METADATA_VERSION.to_owned(),
            feature_level: 21,
            ..FeatureLevelRecord::default()
        });
        let content = NewLogDirectory {
            snapshot_id: OffsetAndEpoch {
                offset: Offset(compacted.len() as i64 + 1),
                epoch: Epoch(compacted.last().map_or(1, |entry| entry.epoch)),
            },
            time: TIME,
            quorum: &Quorum {
                kraft_version: 0,
                voters: Vec::from_iter(
                    (0..self.logs.len() as i32)
                        .map(NodeId)
                        .map(VoterNode::without_address),
                ),
                epoch: Epoch(LAST_EPOCH + rng.below(5) as i32),
            },
            origin: None,
            emit_records: &|sink| {
                sink(level.clone().at(0));
                compacted
                    .iter()
                    .for_each(|entry| sink(entry.record().at(0)));
            },
        };
        let identity = MetaProperties::new("cluster".to_owned(), NodeId(voter as i32), rng.uuid());
        content.write(dir, &identity).unwrap();
        let batches = rest.iter().flat_map(|entry| {
            let mut batch = BatchBuilder::data(Offset(entry.offset), Epoch(entry.epoch), TIME);
            batch.push_record(&entry.record().at(0)).unwrap();
            batch.build().bytes().to_vec()
        });
        let segment = log_path(&dir.join(PARTITION_DIR), content.snapshot_id.offset);
        fs::write(segment, Vec::from_iter(batches)).unwrap();
    }
}

#[test]
fn move_takes_the_copy_that_raft_would_elect() {
    let (mut longer_losers, mut shorter_losers, mut minorities) = (0, 0, 0);
    for seed in 0..40 {
        let (rng, dir) = (&mut SplitMix::new(seed), tempfile::tempdir().unwrap());
        let history = History::draw(rng);
        let mut named = Vec::from_iter(0..history.logs.len());
        named.sort_by_cached_key(|_| rng.next_u64());
        named.truncate(named.len() - rng.below(3) as usize);
        let mut command = kraftd(&["move", "--voters", "9@localhost:1", "--to", "new"]);
        for &voter in &named {
            let name = format!("voter-{voter}");
            history.write(voter, &dir.path().join(&name), rng);
            command.arg(name);
        }
        let (ended, new) = (run(command.current_dir(&dir)), dir.path().join("new"));
        let scenario = format!(
            "seed {seed}, voters {named:?} of {history:?}: {}",
            ended.err
        );
        if named.len() <= history.logs.len() / 2 {
            assert_eq!((ended.code, new.exists()), (Some(1), false), "{scenario}");
            minorities += 1;
            continue;
        }
        assert_eq!(ended.code, Some(0), "{scenario}");

        let copies = || named.iter().map(|voter| &history.logs[*voter]);
        let winner = copies()
            .find(|log| copies().all(|other| gets_vote(log, other)))
            .unwrap();
        assert!(winner.starts_with(&history.committed), "{scenario}");
        let moved = past::load(&new, At::NEWEST, &mut |_, _| ()).unwrap();
        let topics = BTreeSet::from_iter(moved.image.topics().map(|topic| topic.name().to_owned()));
        assert_eq!(
            topics,
            winner.iter().map(Entry::topic).collect(),
            "{scenario}"
        );

        let epoch = |log: &[Entry]| log.last().map(|entry| entry.epoch);
        longer_losers += copies().filter(|log| log.len() > winner.len()).count();
        shorter_losers += copies()
            .filter(|log| *log != winner && epoch(log) == epoch(winner))
            .count();
    }
    let counts = [longer_losers, shorter_losers, minorities];
    assert!(counts.iter().all(|count| *count >= 3), "{counts:?}");
}
