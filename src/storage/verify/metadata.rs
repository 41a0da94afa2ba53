//! Implements [`State`] with the controller's metadata image, so that `fsck` can replay records and
//! compare the results.

use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::replayer::{OnFault, Replayer};
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::Offset;

use crate::verify::State;

/// The metadata image that `fsck` builds by replaying records.
#[derive(Debug)]
pub struct Metadata(Replayer);

impl Default for Metadata {
    fn default() -> Self {
        Self(Replayer::empty(OnFault::Stop))
    }
}

impl Metadata {
    /// The records that a snapshot of the image would have, as sorted text, each with the name of
    /// its type. Data that the image's `metadata.version` cannot write is left out, and so is not
    /// compared.
    fn snapshot_records(&self) -> Vec<(String, &'static str)> {
        let mut records = Vec::new();
        let mut add_record = |record: VersionedRecord| {
            records.push((format!("{record:?}"), record.record.name()));
        };
        let _ = self
            .0
            .image()
            .without_open_transaction()
            .emit(&mut add_record);
        records.sort_unstable();
        records
    }
}

/// Describes the `records` that are not in `other_records`, by their count and the type of the
/// first. It shows no values, because they can be secret.
fn describe_missing(
    records: &[(String, &'static str)],
    other_records: &[(String, &'static str)],
) -> Option<String> {
    let is_missing = |record: &&(String, _)| other_records.binary_search(record).is_err();
    let missing_records: Vec<_> = records.iter().filter(is_missing).collect();
    let (_, first_type_name) = missing_records.first()?;
    Some(match missing_records.len() {
        1 => format!("a {first_type_name}"),
        count => format!("{count} records, the first a {first_type_name}"),
    })
}

impl State for Metadata {
    fn replay(&mut self, record: &Record, offset: Offset) -> Result<(), Failure> {
        self.0.replay_record(record, offset).map_err(|error| {
            let kind = if error.is_unknown_feature_level() {
                FailureKind::TooNew
            } else {
                FailureKind::Invalid
            };
            kind.with(error.cause.to_string())
        })
    }

    fn check(&self) -> anyhow::Result<()> {
        self.0
            .image()
            .without_open_transaction()
            .check()
            .map_err(anyhow::Error::msg)
    }

    fn open_transaction(&self) -> Option<Offset> {
        self.0.image().open_transaction()
    }

    fn difference(&self, other: &Self) -> Option<String> {
        if self.0.image() == other.0.image() {
            return None;
        }

        let log_records = self.snapshot_records();
        let checkpoint_records = other.snapshot_records();
        let only_in_log = describe_missing(&log_records, &checkpoint_records)
            .map(|records| format!("only replaying the log gives {records}"));
        let only_in_checkpoint = describe_missing(&checkpoint_records, &log_records)
            .map(|records| format!("only the checkpoint has {records}"));

        match (only_in_log, only_in_checkpoint) {
            (Some(log_text), Some(checkpoint_text)) => {
                Some(format!("{log_text}; {checkpoint_text}"))
            }
            (None, None) if log_records.len() != checkpoint_records.len() => Some(format!(
                "replaying the log gives {} records and the checkpoint has {}",
                log_records.len(),
                checkpoint_records.len()
            )),
            (log_text, checkpoint_text) => log_text.or(checkpoint_text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn difference_names_types_without_values() {
        let image = |names: &[&str]| {
            let mut metadata = Metadata::default();
            for (at, name) in names.iter().enumerate() {
                let record = kraftd_core::records::TopicRecord {
                    name: (*name).to_owned(),
                    topic_id: kraftd_core::types::Uuid::from_u128(1000 + at as u128),
                    ..kraftd_core::records::TopicRecord::default()
                };
                metadata.replay(&Record::from(record), Offset(0)).unwrap();
            }
            metadata
        };
        let (one, two) = (image(&["secret"]), image(&["secret", "other", "third"]));
        assert_eq!(one.difference(&image(&["secret"])), None);
        let text = one.difference(&two).unwrap();
        assert_eq!(
            text,
            "only the checkpoint has 2 records, the first a TOPIC_RECORD"
        );
        let text = two
            .difference(&image(&["secret", "changed", "third"]))
            .unwrap();
        assert_eq!(
            text,
            "only replaying the log gives a TOPIC_RECORD; only the checkpoint has a TOPIC_RECORD"
        );
    }
}
