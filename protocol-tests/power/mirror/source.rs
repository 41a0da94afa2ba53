//! The node whose files a mirror reads. Its own changes are durable at once.

use std::collections::BTreeSet;
use std::path::Path;

use kraftd_core::image::Image;
use kraftd_core::records::batch::{Batch, BatchBuilder};
use kraftd_core::records::{ConfigRecord, Record, VersionedRecord};
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, SplitMix, Timestamp};
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::snapshot::{self, SnapshotWriter};

pub(super) const SOURCE: &str = "/source";
const TIME: Timestamp = Timestamp(1);

#[derive(Debug, Default)]
pub(super) struct Node {
    /// From offset 0 on, also those that it has deleted.
    pub(super) batches: Vec<Batch>,
    segments: BTreeSet<Offset>,
    snapshots: BTreeSet<OffsetAndEpoch>,
    epoch: Epoch,
}

impl Node {
    /// Each change ends with an append, because only other records reveal a truncation.
    pub(super) fn change(&mut self, rng: &mut SplitMix) {
        let committed = self.snapshots.last().map_or(Offset::ZERO, |it| it.offset);
        let first = self
            .batches
            .partition_point(|it| it.end_offset() <= committed);
        let open = self.batches.len() - first;
        let at = first + rng.below(open.max(1) as u64) as usize;
        match rng.below(8) {
            0 | 1 if open > 0 => self.truncate(at),
            2 if open > 0 => self.snapshot(at),
            3 => self.delete_before(committed),
            // As with a snapshot of the leader.
            4 if open > 2 => {
                self.snapshot(self.batches.len() - 1);
                self.segments.insert(self.end());
                self.delete_before(self.end());
            }
            _ => {}
        }
        if self.segments.is_empty() || rng.below(2) == 0 {
            self.segments.insert(self.end());
        }
        self.append(1 + rng.below(2));
    }

    fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, Batch::end_offset)
    }

    /// Each record has its own key, so the image shows any record that is lost or outdated.
    pub(super) fn append(&mut self, count: u64) {
        let mut batch = BatchBuilder::data(self.end(), self.epoch, TIME);
        for _ in 0..count {
            let record = Record::from(ConfigRecord {
                resource_type: 4,
                name: batch.next_offset().to_string(),
                value: Some(format!("{:100}", self.epoch.0)),
                ..ConfigRecord::default()
            });
            batch.push_record(&record.at(0)).unwrap();
        }
        self.batches.push(batch.build());
    }

    fn truncate(&mut self, batches: usize) {
        self.batches.truncate(batches);
        let end = self.end();
        self.segments.retain(|it| *it <= end);
        self.epoch.0 += 1;
    }

    /// Adds a snapshot that ends with this batch.
    pub(super) fn snapshot(&mut self, batch: usize) {
        let batch = &self.batches[batch];
        let (offset, epoch) = (batch.end_offset(), batch.epoch());
        self.snapshots.insert(OffsetAndEpoch { offset, epoch });
    }

    fn delete_before(&mut self, start: Offset) {
        let first = self.segments.range(..=start).next_back().copied();
        self.segments.retain(|it| Some(*it) >= first);
        self.snapshots.retain(|it| it.offset >= start);
    }

    fn records(&self) -> impl Iterator<Item = (Offset, VersionedRecord)> {
        let records = self.batches.iter().flat_map(Batch::metadata_records);
        records.map(|(offset, record)| (offset, record.unwrap()))
    }

    pub(super) fn image(&self) -> Image {
        let mut image = Image::empty();
        for (offset, it) in self.records() {
            image.replay(&it.record, offset).unwrap();
        }
        image
    }

    /// Brings its files up to date.
    pub(super) fn write(&self, memory: &Memory) {
        let (dir, _mounted) = (Path::new(SOURCE), memory.mount());
        let is_kept = |path: &Path| {
            self.snapshots
                .iter()
                .any(|id| snapshot::path(dir, *id) == path)
        };
        let (kept, others): (Vec<_>, _) = memory.names(dir).into_iter().partition(|it| is_kept(it));
        others.iter().for_each(|it| memory.remove_all(it));
        for base in &self.segments {
            let is_inside =
                |it: &&Batch| self.segments.range(..=it.base_offset()).next_back() == Some(base);
            let batches = self.batches.iter().filter(is_inside);
            let bytes = Vec::from_iter(batches.map(|it| &it.bytes()[..])).concat();
            memory.overwrite(&dir.join(format!("{:020}.log", base.0)), &bytes);
        }
        for id in self.snapshots.iter().skip(kept.len()) {
            let mut writer = SnapshotWriter::create(dir, *id, TIME, TIME, &[]).unwrap();
            for (_, record) in self.records().take_while(|it| it.0 < id.offset) {
                writer.push(&record).unwrap();
            }
            writer.finish().unwrap();
        }
    }
}
