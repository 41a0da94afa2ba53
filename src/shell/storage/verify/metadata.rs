//! The image as the state that `fsck` replays and compares.

use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::replayer::{OnFault, Replayer};
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::Offset;

use crate::storage::verify::State;

/// The image that the records lead to.
#[derive(Debug)]
pub struct Metadata(Replayer);

impl Default for Metadata {
    fn default() -> Self {
        Self(Replayer::empty(OnFault::Stop))
    }
}

impl Metadata {
    /// The records of a snapshot as text, sorted, each with the name of its type. An image can have
    /// more than its metadata.version can write, which is not compared.
    fn written(&self) -> Vec<(String, &'static str)> {
        let mut records = Vec::new();
        let mut add = |record: VersionedRecord| {
            records.push((format!("{record:?}"), record.record.name()));
        };
        let _ = self.0.image().settled().emit(&mut add);
        records.sort_unstable();
        records
    }
}

/// The records that only `one` has: how many, and the type of the first. No values, which can be
/// secret.
fn missing(one: &[(String, &'static str)], other: &[(String, &'static str)]) -> Option<String> {
    let is_missing = |record: &&(String, _)| other.binary_search(record).is_err();
    let missing: Vec<_> = one.iter().filter(is_missing).collect();
    let (_, first) = missing.first()?;
    Some(match missing.len() {
        1 => format!("a {first}"),
        count => format!("{count} records, the first a {first}"),
    })
}

impl State for Metadata {
    fn replay(&mut self, record: &Record, offset: Offset) -> Result<(), Failure> {
        self.0.record(record, offset).map_err(|bad| {
            let kind = if bad.is_unknown_level() {
                FailureKind::TooNew
            } else {
                FailureKind::Invalid
            };
            kind.with(bad.cause.to_string())
        })
    }

    fn check(&self) -> anyhow::Result<()> {
        self.0.image().settled().check().map_err(anyhow::Error::msg)
    }

    fn open_transaction(&self) -> Option<Offset> {
        self.0.image().open_transaction()
    }

    fn difference(&self, other: &Self) -> Option<String> {
        if self.0.image() == other.0.image() {
            return None;
        }
        let (ours, theirs) = (self.written(), other.written());
        let only_ours =
            missing(&ours, &theirs).map(|it| format!("only replaying the log gives {it}"));
        let only_theirs = missing(&theirs, &ours).map(|it| format!("only the checkpoint has {it}"));
        match (only_ours, only_theirs) {
            (Some(ours), Some(theirs)) => Some(format!("{ours}; {theirs}")),
            (None, None) if ours.len() != theirs.len() => Some(format!(
                "replaying the log gives {} records and the checkpoint has {}",
                ours.len(),
                theirs.len()
            )),
            (ours, theirs) => ours.or(theirs),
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
