//! What a node adds to a replay: its limit of features, their epoch, and the elections.

use crate::image::replayer::{Admission, BadRecord, Incomplete, OnFault, Replayer, Visitor};
use crate::image::{Features, Image};
use crate::node::elections::Elected;
use crate::records::Record;
use crate::records::batch::Batch;
use crate::types::features::{METADATA_VERSION, UnsupportedVersion};
use crate::types::{Offset, Timestamp};

/// Which records a node accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::node) enum Policy {
    /// A controller applies every record or stops.
    Strict { metadata_version_max: i16 },
    /// An observer skips what it cannot apply.
    Skip,
}

impl Policy {
    /// Rejects a level that the image knows but this controller does not support.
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

/// An image of the node: the working one, the committed one, or a fork.
#[derive(Clone)]
pub(in crate::node) struct NodeImage {
    replayer: Replayer,
    written: Timestamp,
    features_end: Offset,
    policy: Policy,
}

impl NodeImage {
    /// Begins with a snapshot that ends at `end`, or with the empty image.
    pub(in crate::node) fn new(
        image: Image,
        end: Offset,
        timestamp: Timestamp,
        incomplete: Option<Incomplete>,
        policy: Policy,
    ) -> Self {
        let on_fault = match policy {
            Policy::Strict { .. } => OnFault::Stop,
            Policy::Skip => OnFault::Skip,
        };
        Self {
            replayer: Replayer::new(image, end, on_fault).with_past(timestamp, incomplete),
            written: timestamp,
            features_end: end,
            policy,
        }
    }

    pub(in crate::node) const fn image(&self) -> &Image {
        self.replayer.image()
    }

    /// End of the records in the image, exclusive.
    pub(in crate::node) const fn end(&self) -> Offset {
        self.replayer.end()
    }

    /// Timestamp of the last batch in the image; 0 without one.
    pub(in crate::node) const fn timestamp(&self) -> Timestamp {
        self.replayer.time()
    }

    /// The same without control batches, which a new leader writes first.
    pub(in crate::node) const fn written(&self) -> Timestamp {
        self.written
    }

    /// End of the decision that last changed the features, exclusive. The batch may contain other
    /// decisions after it. For a loaded snapshot, the end of the snapshot.
    pub(in crate::node) const fn features_end(&self) -> Offset {
        self.features_end
    }

    pub(in crate::node) const fn policy(&self) -> Policy {
        self.policy
    }

    pub(in crate::node) const fn incomplete(&self) -> Option<&Incomplete> {
        self.replayer.incomplete()
    }

    /// Replays a record of this leader.
    pub(in crate::node) fn replay_record(
        &mut self,
        record: &Record,
        offset: Offset,
    ) -> Result<(), BadRecord> {
        let mut watch = Watch::new(self.policy, &mut self.features_end, None);
        self.replayer.visit(Ok(record), offset, &mut watch)
    }

    /// The records from `begin` on are one decision: if it changed the features, they have its end.
    pub(in crate::node) fn end_decision(&mut self, begin: Offset) {
        if self.features_end > begin {
            self.features_end = self.end();
        }
    }

    /// The last records are a batch of this leader with this timestamp.
    pub(in crate::node) const fn end_own_batch(&mut self, timestamp: Timestamp) {
        self.replayer.advance(self.end(), timestamp);
        self.written = timestamp;
    }

    /// This leader has written no further metadata below `end`.
    pub(in crate::node) const fn pass_control_batches(&mut self, end: Offset) {
        self.replayer.advance(end, self.timestamp());
    }

    /// This image replaces one with the same features, which keep their epoch.
    pub(in crate::node) const fn keep_features_end(&mut self, features_end: Offset) {
        self.features_end = features_end;
    }

    /// Replays a batch of the log. The error has the offset of the record.
    pub(in crate::node) fn replay_batch(
        &mut self,
        batch: &Batch,
    ) -> Result<Vec<Elected>, (Offset, String)> {
        if !batch.is_control() {
            self.written = batch.max_timestamp();
        }
        let mut elected = Vec::new();
        let mut watch = Watch::new(self.policy, &mut self.features_end, Some(&mut elected));
        let replayed = self.replayer.batch(batch, &mut watch);
        replayed.map_err(|bad| (bad.offset, bad.to_string()))?;
        self.end_decision(batch.base_offset());
        Ok(elected)
    }

    #[cfg(test)]
    pub(in crate::node) const fn set_policy(&mut self, policy: Policy) {
        self.policy = policy;
    }
}

/// Applies the policy, and notices changed features and elections.
struct Watch<'a> {
    policy: Policy,
    /// The features before a record that may change them.
    features: Option<Features>,
    features_end: &'a mut Offset,
    elected: Option<&'a mut Vec<Elected>>,
}

impl<'a> Watch<'a> {
    const fn new(
        policy: Policy,
        features_end: &'a mut Offset,
        elected: Option<&'a mut Vec<Elected>>,
    ) -> Self {
        Self {
            policy,
            features: None,
            features_end,
            elected,
        }
    }
}

impl Visitor for Watch<'_> {
    fn before(&mut self, image: &Image, record: &Record, offset: Offset) -> Admission {
        if let Some(elected) = &mut self.elected {
            elected.extend(Elected::by(record, offset, image));
        }
        // The end of a transaction publishes the changes in it.
        let may_change_features =
            matches!(record, Record::FeatureLevel(_)) || record.is_transaction_mark();
        self.features = may_change_features.then(|| image.settled().features().clone());
        match self.policy.check_record(record) {
            Ok(()) => Admission::Replay,
            Err(error) => Admission::Reject(error.to_string()),
        }
    }

    fn after(&mut self, image: &Image, _: &Record, offset: Offset) {
        if let Some(before) = &self.features
            && before != image.settled().features()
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

        let mut controller = image(Policy::Strict {
            metadata_version_max: i16::MAX,
        });
        let (_, stop) = controller.replay_batch(&batch).err().unwrap();
        assert!(stop.contains(&expected), "{stop}");

        let mut observer = image(Policy::Skip);
        observer.replay_batch(&batch).unwrap();
        assert_eq!(observer.incomplete().unwrap().reasons, [expected]);
    }

    #[test]
    fn only_a_controller_rejects_a_metadata_version_above_its_limit() {
        let strict = Policy::Strict {
            metadata_version_max: 32,
        };
        for (policy, name, feature_level, is_accepted) in [
            (strict, METADATA_VERSION, 32, true),
            (strict, METADATA_VERSION, 33, false),
            (strict, "group.version", 33, true),
            (Policy::Skip, METADATA_VERSION, 33, true),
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
