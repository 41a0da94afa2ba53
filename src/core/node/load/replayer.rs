//! Wraps the image's replayer with what a node also needs: it rejects an unsupported
//! metadata.version, tracks the finalized features epoch, and collects elections of partition
//! leaders.

use crate::image::replayer::{Admission, BadRecord, OnFault, Replayer, SkippedRecords, Visitor};
use crate::image::{Features, Image};
use crate::node::elections::ReplayedElection;
use crate::records::Record;
use crate::records::batch::Batch;
use crate::types::features::{METADATA_VERSION, UnsupportedVersion};
use crate::types::{Offset, Timestamp};

/// Which records a node accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::node) enum ReplayPolicy {
    /// A controller applies every record or stops.
    Strict { metadata_version_max: i16 },
    /// An observer skips what it cannot apply.
    Skip,
}

impl ReplayPolicy {
    /// Rejects a metadata.version that the image can replay, but that this controller does not
    /// support.
    fn check_level(self, name: &str, level: i16) -> Result<(), UnsupportedVersion> {
        match self {
            Self::Strict {
                metadata_version_max: max,
            } if name == METADATA_VERSION && level > max => Err(UnsupportedVersion { level, max }),
            _ => Ok(()),
        }
    }

    pub(in crate::node) fn check_image(self, image: &Image) -> Result<(), UnsupportedVersion> {
        self.check_level(METADATA_VERSION, image.features().level(METADATA_VERSION))
    }

    pub(super) fn check_record(self, record: &Record) -> Result<(), UnsupportedVersion> {
        match record {
            Record::FeatureLevel(feature) => self.check_level(&feature.name, feature.feature_level),
            _ => Ok(()),
        }
    }
}

/// A metadata image with its position in the log, into which the node replays records. The node has
/// a working one, a committed one, and one for each uncommitted batch.
#[derive(Clone)]
pub(in crate::node) struct NodeImage {
    replayer: Replayer,
    /// The timestamp of the last batch with metadata records.
    last_data_timestamp: Timestamp,
    /// The end offset of the records of the operation that last changed the finalized features.
    features_end: Offset,
    policy: ReplayPolicy,
}

impl NodeImage {
    /// Creates an image from a snapshot that ends at `end`, or from the empty image.
    pub(in crate::node) fn new(
        image: Image,
        end: Offset,
        timestamp: Timestamp,
        skipped_records: Option<SkippedRecords>,
        policy: ReplayPolicy,
    ) -> Self {
        let on_fault = match policy {
            ReplayPolicy::Strict { .. } => OnFault::Stop,
            ReplayPolicy::Skip => OnFault::Skip,
        };
        Self {
            replayer: Replayer::new(image, end, on_fault)
                .with_initial_state(timestamp, skipped_records),
            last_data_timestamp: timestamp,
            features_end: end,
            policy,
        }
    }

    pub(in crate::node) const fn image(&self) -> &Image {
        self.replayer.image()
    }

    /// The end offset of the records in the image, exclusive.
    pub(in crate::node) const fn end(&self) -> Offset {
        self.replayer.end()
    }

    /// The timestamp of the last batch in the image, or 0 if there is none.
    pub(in crate::node) const fn timestamp(&self) -> Timestamp {
        self.replayer.time()
    }

    /// The timestamp of the last batch with metadata records. It ignores control batches, because
    /// every new leader writes one first.
    pub(in crate::node) const fn last_data_timestamp(&self) -> Timestamp {
        self.last_data_timestamp
    }

    /// The end offset, exclusive, of the records of the operation that last changed the finalized
    /// features. It can lie inside a batch, because operations share batches. After a snapshot was
    /// loaded, this is the end of the snapshot.
    pub(in crate::node) const fn features_end(&self) -> Offset {
        self.features_end
    }

    pub(in crate::node) const fn policy(&self) -> ReplayPolicy {
        self.policy
    }

    pub(in crate::node) const fn skipped_records(&self) -> Option<&SkippedRecords> {
        self.replayer.skipped_records()
    }

    /// Replays a record that this node has created as the leader.
    pub(in crate::node) fn replay_record(
        &mut self,
        record: &Record,
        offset: Offset,
    ) -> Result<(), BadRecord> {
        let mut visitor = NodeVisitor {
            policy: self.policy,
            features_before: None,
            features_end: &mut self.features_end,
            elections: None,
        };
        self.replayer.visit(Ok(record), offset, &mut visitor)
    }

    /// Marks the end of the controller operation whose records start at `begin`. If the operation
    /// has changed the features, `features_end` moves to the end of its last record.
    pub(in crate::node) fn end_decision(&mut self, begin: Offset) {
        if self.features_end > begin {
            self.features_end = self.end();
        }
    }

    /// Marks the end of a batch that this leader has written with this timestamp.
    pub(in crate::node) const fn end_leader_batch(&mut self, timestamp: Timestamp) {
        self.replayer.advance(self.end(), timestamp);
        self.last_data_timestamp = timestamp;
    }

    /// Advances the end offset of the image to `end` without changing the metadata. The caller
    /// guarantees that only control batches lie in between.
    pub(in crate::node) const fn skip_control_batches(&mut self, end: Offset) {
        self.replayer.advance(end, self.timestamp());
    }

    /// Sets `features_end` to the value of the image that this image replaces. Call it only if both
    /// have the same features, whose epoch must then stay the same.
    pub(in crate::node) const fn keep_features_end(&mut self, features_end: Offset) {
        self.features_end = features_end;
    }

    /// Replays a batch of the log, and returns its elections of partition leaders. The error has
    /// the offset of the bad record, and the reason.
    pub(in crate::node) fn replay_batch(
        &mut self,
        batch: &Batch,
    ) -> Result<Vec<ReplayedElection>, (Offset, String)> {
        if !batch.is_control() {
            self.last_data_timestamp = batch.max_timestamp();
        }

        let mut elections = Vec::new();
        let mut visitor = NodeVisitor {
            policy: self.policy,
            features_before: None,
            features_end: &mut self.features_end,
            elections: Some(&mut elections),
        };
        let replay_result = self.replayer.replay_batch(batch, &mut visitor);
        replay_result.map_err(|bad_record| (bad_record.offset, bad_record.to_string()))?;

        self.end_decision(batch.base_offset());
        Ok(elections)
    }

    #[cfg(test)]
    pub(in crate::node) const fn set_policy(&mut self, policy: ReplayPolicy) {
        self.policy = policy;
    }
}

/// Applies the policy to each replayed record, and notices changed features and elections.
struct NodeVisitor<'a> {
    policy: ReplayPolicy,
    /// The features before the current record, if that record can change them.
    features_before: Option<Features>,
    features_end: &'a mut Offset,
    /// Collects the elections of partition leaders, if the caller wants them.
    elections: Option<&'a mut Vec<ReplayedElection>>,
}

impl Visitor for NodeVisitor<'_> {
    fn before(&mut self, image: &Image, record: &Record, offset: Offset) -> Admission {
        if let Some(elections) = &mut self.elections {
            elections.extend(ReplayedElection::from_record(record, offset, image));
        }

        // The end of a transaction can change the features too, because it makes its records
        // visible.
        let may_change_features =
            matches!(record, Record::FeatureLevel(_)) || record.is_transaction_mark();
        self.features_before =
            may_change_features.then(|| image.without_open_transaction().features().clone());

        match self.policy.check_record(record) {
            Ok(()) => Admission::Replay,
            Err(error) => Admission::Reject(error.to_string()),
        }
    }

    fn after(&mut self, image: &Image, _: &Record, offset: Offset) {
        if let Some(old_features) = &self.features_before
            && old_features != image.without_open_transaction().features()
        {
            *self.features_end = offset.next();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::ReplayFault;
    use crate::records::batch::BatchBuilder;
    use crate::records::{FeatureLevelRecord, RemoveAccessControlEntryRecord};
    use crate::types::{Epoch, Uuid};

    #[test]
    fn controller_stops_at_a_bad_record_and_observer_skips_it() {
        let bad = Record::from(RemoveAccessControlEntryRecord::default());
        let why = ReplayFault::UnknownAcl(Uuid::nil());
        let expected = format!("{} at offset 0: {why}", bad.name());
        let mut batch = BatchBuilder::data(Offset::ZERO, Epoch(1), Timestamp(1));
        batch.push_record(&bad.at(0)).unwrap();
        let batch = batch.build();
        let image =
            |policy| NodeImage::new(Image::empty(), Offset::ZERO, Timestamp(0), None, policy);

        let mut controller = image(ReplayPolicy::Strict {
            metadata_version_max: i16::MAX,
        });
        let (_, stop) = controller.replay_batch(&batch).err().unwrap();
        assert!(stop.contains(&expected), "{stop}");

        let mut observer = image(ReplayPolicy::Skip);
        observer.replay_batch(&batch).unwrap();
        assert_eq!(observer.skipped_records().unwrap().reasons, [expected]);
    }

    #[test]
    fn only_a_controller_rejects_a_metadata_version_above_its_limit() {
        let strict = ReplayPolicy::Strict {
            metadata_version_max: 32,
        };
        for (policy, name, feature_level, is_accepted) in [
            (strict, METADATA_VERSION, 32, true),
            (strict, METADATA_VERSION, 33, false),
            (strict, "group.version", 33, true),
            (ReplayPolicy::Skip, METADATA_VERSION, 33, true),
        ] {
            let record = Record::from(FeatureLevelRecord {
                name: name.to_owned(),
                feature_level,
                ..FeatureLevelRecord::default()
            });
            let result = policy.check_record(&record);
            assert_eq!(result.is_ok(), is_accepted, "{name} {feature_level}");
        }
    }
}
