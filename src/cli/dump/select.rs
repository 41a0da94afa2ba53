//! Selects the records to print.

use std::collections::BTreeSet;
use std::str::FromStr;

use anyhow::{anyhow, bail};
use kraftd_core::image::configs;
use kraftd_core::records::{Record, control};
use kraftd_core::types::{Offset, Uuid, edit_distance, ids};

use super::DumpArgs;
use super::read::Read;

/// The value of `--offsets`: `A..B`, both inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) struct Offsets {
    first: i64,
    last: i64,
}

impl FromStr for Offsets {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let number = |text: &str, absent: i64| match text {
            "" => Ok(absent),
            _ => text
                .replace(',', "")
                .parse()
                .map_err(|_| anyhow!("{text:?} is not an offset")),
        };

        // A single offset is a range of one record.
        let (first, last) = text.split_once("..").unwrap_or((text, text));
        let offsets = Self {
            first: number(first, 0)?,
            last: number(last, i64::MAX)?,
        };
        if offsets.first < 0 || offsets.last < offsets.first {
            bail!("A..B needs 0 <= A <= B");
        }
        Ok(offsets)
    }
}

/// The name of a record type, as [`Record::TYPES`] and control records have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) struct Type(&'static str);

impl Type {
    /// The type that selects both records of ACLs, for their creation and their removal.
    const ACL: Self = Self("ACL");

    fn includes(self, name: &str) -> bool {
        self.0 == name || (self == Self::ACL && name.contains("ACCESS_CONTROL_ENTRY"))
    }
}

impl FromStr for Type {
    type Err = anyhow::Error;

    /// Parses a type name. Ignores case, underscores and the word "record" at the end.
    fn from_str(text: &str) -> anyhow::Result<Self> {
        let plain = |name: &str| {
            let name = name.to_ascii_uppercase().replace(['_', '-'], "");
            name.strip_suffix("RECORD")
                .map(str::to_owned)
                .unwrap_or(name)
        };
        let wanted = plain(text);
        let metadata = Record::TYPES.iter().map(|kind| kind.name);
        let names = || {
            metadata
                .clone()
                .chain(control::ControlRecord::NAMES.iter().copied())
                .chain([Self::ACL.0])
        };
        if let Some(name) = names().find(|name| plain(name) == wanted) {
            return Ok(Self(name));
        }

        let is_near = |name: &&str| {
            let name = plain(name);
            edit_distance(&name, &wanted, 2).is_some()
                || (wanted.len() > 2 && (name.contains(&wanted) || wanted.contains(&name)))
        };
        let near = Vec::from_iter(names().filter(is_near));
        if near.is_empty() {
            let all = Vec::from_iter(names());
            bail!("no such record type; valid types: {}", all.join(", "));
        }
        bail!("no such record type; similar: {}", near.join(", "))
    }
}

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

    /// Collects an id of the topic.
    pub(super) fn learn(&mut self, read: &Read) {
        if let Read::Metadata(record) = read
            && let Record::Topic(topic) = &record.record
            && self.args.topic.as_deref() == Some(&topic.name)
        {
            self.ids.insert(topic.topic_id);
        }
    }

    /// Whether the record is selected. Unreadable records are, if their offset is.
    pub(super) fn wants(&self, offset: Option<Offset>, read: &Read) -> bool {
        if let (Some(range), Some(offset)) = (self.args.offsets, offset)
            && !(range.first..=range.last).contains(&offset.0)
        {
            return false;
        }

        let name = match read {
            Read::Metadata(record) => record.record.name(),
            Read::Control(record) => record.name(),
            Read::Unknown(_) => return true,
        };
        let types = &self.args.types;
        if !types.is_empty() && !types.iter().any(|wanted| wanted.includes(name)) {
            return false;
        }

        match (&self.args.topic, read) {
            (None, _) => true,
            (Some(topic), Read::Metadata(record)) => self.is_of_topic(topic, &record.record),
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
