//! The committed log replays without a fault, and `Image::check` holds after each batch. Every
//! image that a node publishes, and every snapshot, equals the result of this replay at its offset.
//! Of the images of a current leader or follower, every third is compared.

use std::collections::BTreeMap;

use kraftd_core::image::Image;
use kraftd_core::raft::ControlRecord;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::control::ControlRecord as Wire;
use kraftd_core::records::{NoOpRecord, Record, VersionedRecord};
use kraftd_core::types::{Offset, Uuid};

pub(crate) struct Invariant {
    /// The image below each offset.
    images: Vec<Image>,
    /// The record at each offset; a NoOp stands for a control record.
    records: Vec<VersionedRecord>,
    /// The voter sets by the end of their batch.
    voters: BTreeMap<Offset, Vec<(i32, Uuid)>>,
}

impl Default for Invariant {
    fn default() -> Self {
        Self {
            images: vec![Image::empty()],
            records: Vec::new(),
            voters: BTreeMap::new(),
        }
    }
}

impl Invariant {
    /// Replays the next committed batch. `each` gets a record with the images before and after it.
    /// Returns whether the batch is about more than quotas.
    pub(crate) fn replay(
        &mut self,
        batch: &Batch,
        mut each: impl FnMut(&Image, &Record, &Image),
    ) -> bool {
        if batch.is_control() {
            self.note_voters(batch);
            let (end, image) = (batch.end_offset().0 as usize, self.newest().clone());
            self.images.resize(end + 1, image);
            let nothing = Record::from(NoOpRecord::default()).at(0);
            self.records.resize(end, nothing);
            return false;
        }
        let mut is_relevant = false;
        for (offset, record) in batch.metadata_records() {
            let written = record.expect("a committed record can be decoded");
            let record = &written.record;
            let mut image = self.newest().clone();
            let replayed = image.replay(record, offset);
            invariant!(replayed.is_ok(), "{record:?} at {offset}: {replayed:?}");
            each(self.newest(), record, &image);
            is_relevant |= !matches!(record, Record::NoOp(_) | Record::ClientQuota(_));
            self.images.push(image);
            self.records.push(written);
        }
        if is_relevant {
            let checked = self.newest().check();
            invariant!(checked.is_ok(), "at {}: {checked:?}", batch.end_offset());
        }
        is_relevant
    }

    fn note_voters(&mut self, batch: &Batch) {
        for record in batch.records() {
            let record = record.expect("a committed record can be read");
            let record = Wire::decode(record.key.as_ref(), record.value.as_ref());
            if let Ok(Wire::KRaftVoters(set)) = record {
                let voters = set.voters.iter();
                let keys = voters.map(|it| (it.voter_id, it.voter_directory_id));
                self.voters.insert(batch.end_offset(), keys.collect());
            }
        }
    }

    pub(crate) fn newest(&self) -> &Image {
        self.images.last().expect("there is the empty image")
    }

    /// The committed image below `end`.
    pub(crate) fn at(&self, end: Offset) -> &Image {
        let image = self.images.get(end.0 as usize);
        invariant!(image.is_some(), "an image at {end}, which is not committed");
        self.images[end.0 as usize].without_open_transaction()
    }

    /// The committed images from `from` to `to`, both inclusive.
    pub(crate) fn between(&self, from: Offset, to: Offset) -> &[Image] {
        &self.images[from.min(to).0 as usize..=to.0 as usize]
    }

    pub(crate) fn end(&self) -> Offset {
        Offset(self.records.len() as i64)
    }

    /// The committed records from `from` to `to`, exclusive.
    pub(crate) fn records(&self, from: Offset, to: Offset) -> &[VersionedRecord] {
        &self.records[from.0 as usize..to.0 as usize]
    }

    /// `what` has this image at `end`.
    pub(crate) fn holds(&self, what: &str, end: Offset, image: &Image) {
        let expected = self.at(end);
        invariant!(
            image == expected,
            "{what} differs from the log at {end}: {:?}",
            differences(image, expected)
        );
    }

    /// A snapshot has these control records.
    pub(crate) fn has_voters(&self, end: Offset, control: &[ControlRecord]) {
        let found = control.iter().find_map(|record| match record {
            ControlRecord::Voters(nodes) => Some(Vec::from_iter(
                nodes.iter().map(|it| (it.key.id.0, it.key.directory)),
            )),
            _ => None,
        });
        let expected = self.voters.range(..=end).next_back().map(|(_, keys)| keys);
        invariant!(
            found.as_ref() == expected,
            "a snapshot at {end} has the voters {found:?}, but the log {expected:?}"
        );
    }

    /// Other records replace those after `end`.
    pub(crate) fn forfeit(&mut self, end: Offset) {
        self.images.truncate(end.0 as usize + 1);
        self.records.truncate(end.0 as usize);
        self.voters.retain(|offset, _| *offset <= end);
    }
}

/// The records of a snapshot that only the first image has, and those of only the second one.
fn differences(found: &Image, expected: &Image) -> [Vec<Record>; 2] {
    let [found, expected] = [found, expected].map(|image| {
        let mut records = Vec::new();
        image.emit(&mut |it| records.push(it.record));
        records
    });
    [(&found, &expected), (&expected, &found)].map(|(one, other)| {
        one.iter()
            .filter(|it| !other.contains(it))
            .cloned()
            .collect()
    })
}
