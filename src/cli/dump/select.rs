//! Selects the records to print.

use std::collections::BTreeSet;

use kraftd_core::image::configs;
use kraftd_core::records::Record;
use kraftd_core::types::{Offset, Uuid, ids};

use super::args::DumpArgs;
use super::read::DecodedRecord;

/// The conditions of `--offsets`, `--type` and `--topic`.
#[derive(Debug)]
pub(super) struct Selection<'a> {
    args: &'a DumpArgs,
    /// All ids that the topic had.
    ids: BTreeSet<Uuid>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(args: &'a DumpArgs) -> Self {
        let given_id = args.topic.as_deref().and_then(ids::parse_base64url);
        let ids = BTreeSet::from_iter(given_id);
        Self { args, ids }
    }

    /// Whether every record is selected.
    pub(super) const fn is_all(&self) -> bool {
        self.args.offsets.is_none() && self.args.types.is_empty() && self.args.topic.is_none()
    }

    /// Remembers the topic id if `read` is the record that creates the topic of `--topic`.
    pub(super) fn note_topic_id(&mut self, read: &DecodedRecord) {
        if let DecodedRecord::Metadata(record) = read
            && let Record::Topic(topic) = &record.record
            && self.args.topic.as_deref() == Some(&topic.name)
        {
            self.ids.insert(topic.topic_id);
        }
    }

    /// Whether the record is selected. An unreadable record is selected if its offset is in the
    /// range.
    pub(super) fn wants(&self, offset: Option<Offset>, read: &DecodedRecord) -> bool {
        if let (Some(range), Some(offset)) = (self.args.offsets, offset)
            && !(range.first..=range.last).contains(&offset.0)
        {
            return false;
        }

        let name = match read {
            DecodedRecord::Metadata(record) => record.record.name(),
            DecodedRecord::Control(record) => record.name(),
            DecodedRecord::Unknown(_) => return true,
        };
        let types = &self.args.types;
        if !types.is_empty() && !types.iter().any(|wanted| wanted.includes(name)) {
            return false;
        }

        match (&self.args.topic, read) {
            (None, _) => true,
            (Some(topic), DecodedRecord::Metadata(record)) => {
                self.is_of_topic(topic, &record.record)
            }
            (Some(_), _) => false,
        }
    }

    fn is_of_topic(&self, name: &str, record: &Record) -> bool {
        match record {
            Record::Topic(topic) => topic.name == name || self.ids.contains(&topic.topic_id),
            Record::RemoveTopic(removal) => self.ids.contains(&removal.topic_id),
            Record::Partition(partition) => self.ids.contains(&partition.topic_id),
            Record::PartitionChange(change) => self.ids.contains(&change.topic_id),
            Record::ClearElr(clear) => clear.topic_name == name,
            Record::Config(config) => {
                config.resource_type == configs::TOPIC && config.resource_name == name
            }
            _ => false,
        }
    }
}
