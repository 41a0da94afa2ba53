//! An image that is replayed record by record.

use super::incomplete::Incomplete;
use crate::image::Image;
use crate::records::Record;
use crate::records::batch::Batch;
use crate::types::features::{METADATA_VERSION, MetadataVersion};
use crate::types::{Offset, PartitionId, Timestamp};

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
    fn check_level(self, name: &str, level: i16) -> Result<(), String> {
        match self {
            Self::Strict {
                metadata_version_max: max,
            } if name == METADATA_VERSION && level > max => {
                let advice = match MetadataVersion::from_level(level) {
                    Some(_) => " without unstable.feature.versions.enable=true",
                    None => "",
                };
                Err(format!(
                    "{name} is {level}, but this controller supports at most {max}{advice}"
                ))
            }
            _ => Ok(()),
        }
    }

    pub(in crate::node) fn check_image(self, image: &Image) -> Result<(), String> {
        self.check_level(METADATA_VERSION, image.features().level(METADATA_VERSION))
    }

    pub(super) fn check_record(self, record: &Record) -> Result<(), String> {
        match record {
            Record::FeatureLevel(it) => self.check_level(&it.name, it.feature_level),
            _ => Ok(()),
        }
    }
}

#[derive(Clone)]
pub(in crate::node) struct Replayer {
    pub(in crate::node) image: Image,
    /// End of the records in `image`, exclusive.
    pub(in crate::node) end: Offset,
    /// Timestamp of the last batch in `image`; 0 without one.
    pub(in crate::node) timestamp: Timestamp,
    /// The same without control batches, which a new leader writes first.
    pub(in crate::node) written: Timestamp,
    /// End of the decision that last changed the features, exclusive. The batch may contain other
    /// decisions after it. For a loaded snapshot, the end of the snapshot.
    pub(in crate::node) features_end: Offset,
    pub(in crate::node) policy: Policy,
    pub(in crate::node) incomplete: Option<Incomplete>,
}

impl Replayer {
    /// The error is a message with the record type and its offset.
    pub(in crate::node) fn replay(
        &mut self,
        record: &Record,
        offset: Offset,
    ) -> Result<(), String> {
        // The end of a transaction publishes the changes in it.
        let may_change_features =
            matches!(record, Record::FeatureLevel(_)) || record.is_transaction_mark();
        let before = may_change_features.then(|| self.image.settled().features().clone());
        let blame = |why| format!("{} at offset {offset}: {why}", record.record_type().name);
        self.policy.check_record(record).map_err(blame)?;
        let replayed = self.image.replay(record, offset);
        replayed.map_err(|fault| blame(fault.to_string()))?;
        self.end = offset.next();
        if before.is_some_and(|before| before != *self.image.settled().features()) {
            self.features_end = self.end;
        }
        Ok(())
    }

    /// The records from `begin` on are one decision: if it changed the features, they have its end.
    pub(in crate::node) fn end_decision(&mut self, begin: Offset) {
        if self.features_end > begin {
            self.features_end = self.end;
        }
    }

    /// Replays a batch of the log. A control batch only moves the end. The error has the offset of
    /// the record.
    pub(super) fn replay_batch(&mut self, batch: &Batch) -> Result<Vec<Elected>, (Offset, String)> {
        let mut elected = Vec::new();
        if !batch.is_control() {
            self.written = batch.max_timestamp();
            for (offset, decoded) in batch.metadata_records() {
                let decoded = decoded.map_err(|why| format!("record at offset {offset}: {why}"));
                let replayed = decoded.and_then(|decoded| {
                    elected.extend(Elected::by(&decoded.record, offset, &self.image));
                    self.replay(&decoded.record, offset)
                });
                match (replayed, self.policy) {
                    (Ok(()), _) => {}
                    (Err(why), Policy::Skip) => Incomplete::add(&mut self.incomplete, offset, why),
                    (Err(why), Policy::Strict { .. }) => return Err((offset, why)),
                }
            }
        }
        self.end = batch.end_offset();
        self.timestamp = batch.max_timestamp();
        self.end_decision(batch.base_offset());
        Ok(elected)
    }
}

/// An election that is replayed, but not published yet.
pub(in crate::node) struct Elected {
    pub(in crate::node) offset: Offset,
    /// The description of an unclean election; `None` for one from the ELR (KIP-966).
    pub(in crate::node) unclean: Option<String>,
}

impl Elected {
    /// `image` is the state before the record.
    pub(in crate::node) fn by(record: &Record, offset: Offset, image: &Image) -> Option<Self> {
        let Record::PartitionChange(change) = record else {
            return None;
        };
        // Both kinds make the new leader the only member of the ISR.
        let (leader, index) = (change.leader, change.partition_id);
        if change.isr.as_deref() != Some(&[leader]) {
            return None;
        }
        let topic = image.topic_by_id(change.topic_id)?;
        let old = topic.partition(PartitionId(index))?;
        let is_recovering = match change.leader_recovery_state {
            -1 => old.recovering(),
            state => state == 1,
        };
        let unclean = old
            .is_unclean_election(leader, is_recovering)
            .then(|| format!("partition={}-{index} leader={leader}", topic.name()));
        (unclean.is_some() || old.elr().contains(&leader)).then_some(Self { offset, unclean })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::FeatureLevelRecord;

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
