//! A large snapshot is fsynced in portions, so that an fsync of the log never waits for much of it.

use std::sync::Arc;

use kraftd_core::disk::{Command, Completion, Content, SnapshotOrder};
use kraftd_core::records::{Record, TopicRecord, VersionedRecord};
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, Timestamp};
use kraftd_storage::snapshot;
use kraftd_storage::store::Job;

use super::life::Life;
use super::state::partition;

const ID: OffsetAndEpoch = OffsetAndEpoch {
    offset: Offset(1),
    epoch: Epoch(1),
};
const MEGABYTE: usize = 1 << 20;

/// About 3.5 MB, in batches of a quarter of a megabyte.
#[derive(Debug)]
struct LongNames;

impl Content for LongNames {
    fn records(&self, sink: &mut dyn FnMut(&VersionedRecord)) {
        let topic = TopicRecord {
            name: "x".repeat(230),
            ..TopicRecord::default()
        };
        let record = Record::from(topic).at(0);
        (0..14_000).for_each(|_| sink(&record));
    }
}

/// A started node, and its job of writing the snapshot.
fn ordered() -> (Life, Job) {
    let mut life = Life::new(0);
    life.take("format").unwrap();
    life.take("start").unwrap();

    let command = Command::WriteSnapshot(SnapshotOrder {
        id: ID,
        last_timestamp: Timestamp(1),
        timestamp: Timestamp(1),
        control: Vec::new(),
        content: Arc::new(LongNames),
        bytes_expected: 0,
    });
    life.process.execute(vec![command], |_, _, _| ());
    let job = life.process.jobs.pop().unwrap();
    (life, job)
}

#[test]
fn each_fsync_has_about_a_megabyte_and_the_last_makes_all_durable() {
    let (life, job) = ordered();
    let memory = &life.process.memory;
    let _mounted = memory.mount();
    let (completion, history) = memory.record(|| job.run());
    let Some(Completion::SnapshotWritten { stored, .. }) = completion else {
        panic!("{completion:?}");
    };

    let path = snapshot::path(&partition(), ID);
    let part = path.with_extension("checkpoint.part");
    let fsyncs = history.iter().filter(|(_, site)| site.is_some());
    let sizes = fsyncs.filter_map(|(memory, _)| Some(memory.content(&part)?.len()));
    let sizes = Vec::from_iter([0].into_iter().chain(sizes));
    let is_small = |pair: &[usize]| pair[1] - pair[0] < MEGABYTE * 3 / 2;
    assert!(sizes.windows(2).all(is_small), "{sizes:?}");
    assert_eq!(sizes.len(), 1 + 4, "{sizes:?}");

    let whole = memory.content(&path).unwrap();
    assert_eq!(whole.len() as u64, stored.bytes);
    memory.lose_unsynced();
    assert!(memory.content(&path) == Some(whole));
}

/// The kernel reports the loss of a portion only once. The last fsync would succeed.
#[test]
fn failed_fsync_of_a_portion_leaves_no_snapshot() {
    let (life, job) = ordered();
    let memory = &life.process.memory;
    let mounted = memory.mount();
    let (_, history) = memory.record(|| job.run());
    let first_fsync = history.iter().position(|(_, site)| site.is_some());
    drop(mounted);

    let (life, job) = ordered();
    let memory = &life.process.memory;
    let _mounted = memory.mount();
    let names_before = memory.names(&partition());
    memory.fail_call(first_fsync.unwrap() as u64);
    let completion = job.run();

    let Some(Completion::SnapshotNotWritten { reason, .. }) = completion else {
        panic!("{completion:?}");
    };
    assert!(reason.contains("sync"), "{reason}");
    assert_eq!(memory.names(&partition()), names_before);
}
