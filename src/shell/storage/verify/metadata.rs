//! Implements the state that `fsck` replays and compares with the controller's metadata image.

use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::replayer::{OnFault, Replayer};
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::Offset;

use crate::storage::verify::State;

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
    /// its type. An image can hold more than its `metadata.version` can write, and that part is not
    /// compared.
    fn snapshot_records(&self) -> Vec<(String, &'static str)> {
        let mut records = Vec::new();
        let mut add = |record: VersionedRecord| {
            records.push((format!("{record:?}"), record.record.name()));
        };
        let _ = self.0.image().without_open_transaction().emit(&mut add);
        records.sort_unstable();
        records
    }
}

/// Describes the `records` that `other` lacks: how many they are, and the type of the first. It
/// shows no values, which can be secret.
fn describe_missing(
    records: &[(String, &'static str)],
    other: &[(String, &'static str)],
) -> Option<String> {
    let is_missing = |record: &&(String, _)| other.binary_search(record).is_err();
    let missing: Vec<_> = records.iter().filter(is_missing).collect();
    let (_, first) = missing.first()?;
    Some(match missing.len() {
        1 => format!("a {first}"),
        count => format!("{count} records, the first a {first}"),
    })
}

impl State for Metadata {
    fn replay(&mut self, record: &Record, offset: Offset) -> Result<(), Failure> {
        self.0.replay_record(record, offset).map_err(|error| {
            let kind = if error.is_unknown_level() {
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

        let from_log = self.snapshot_records();
        let from_checkpoint = other.snapshot_records();
        let only_in_log = describe_missing(&from_log, &from_checkpoint)
            .map(|records| format!("only replaying the log gives {records}"));
        let only_in_checkpoint = describe_missing(&from_checkpoint, &from_log)
            .map(|records| format!("only the checkpoint has {records}"));

        match (only_in_log, only_in_checkpoint) {
            (Some(in_log), Some(in_checkpoint)) => Some(format!("{in_log}; {in_checkpoint}")),
            (None, None) if from_log.len() != from_checkpoint.len() => Some(format!(
                "replaying the log gives {} records and the checkpoint has {}",
                from_log.len(),
                from_checkpoint.len()
            )),
            (in_log, in_checkpoint) => in_log.or(in_checkpoint),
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
