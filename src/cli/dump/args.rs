//! The arguments of `kraftd dump`.

use std::path::PathBuf;
use std::str::FromStr;

use anyhow::{anyhow, bail};
use clap::Args;
use kraftd_core::records::{Record, control};
use kraftd_core::types::edit_distance;

use crate::cli::addresses::FetchArgs;
use crate::cli::path;

/// Arguments of `dump`.
#[derive(Clone, Debug, Default, Args)]
pub(in crate::cli) struct DumpArgs {
    /// Log directories, __cluster_metadata-0 directories, backups, segments (*.log) or checkpoints
    /// (*.checkpoint).
    #[arg(value_name = "PATH", required_unless_present = "address")]
    #[arg(conflicts_with = "address")]
    #[arg(value_parser = path::parser())]
    pub(in crate::cli) paths: Vec<PathBuf>,
    /// Print one JSON line for each batch, with its records, and for each damaged range.
    #[arg(long)]
    pub(in crate::cli) json: bool,
    /// Only records from offset A to B, inclusive; either may be omitted. In a checkpoint, offsets
    /// start at 0.
    #[arg(long, value_name = "A..B", allow_hyphen_values = true)]
    pub(in crate::cli) offsets: Option<OffsetRange>,
    /// Only records of this type, such as TOPIC_RECORD, topic, acl or LeaderChange; may be
    /// repeated.
    #[arg(long = "type", value_name = "TYPE")]
    pub(in crate::cli) types: Vec<Type>,
    /// Only records of this topic, matched by name or by any topic id it has had.
    #[arg(long, value_name = "NAME")]
    pub(in crate::cli) topic: Option<String>,
    /// Check checksums, offsets, epochs, counts and every record, and print what is wrong.
    #[arg(long, conflicts_with_all = ["offsets", "types", "topic"])]
    pub(in crate::cli) verify: bool,
    /// Print passwords and credentials.
    #[arg(long)]
    pub(in crate::cli) show_secrets: bool,
    #[command(flatten)]
    pub(in crate::cli) fetch: FetchArgs,
}

/// The value of `--offsets`: `A..B`, both inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) struct OffsetRange {
    pub(super) first: i64,
    pub(super) last: i64,
}

impl FromStr for OffsetRange {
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
pub(in crate::cli) struct Type(&'static str);

impl Type {
    /// The type that selects both records of ACLs, for their creation and their removal.
    const ACL: Self = Self("ACL");

    pub(super) fn includes(self, name: &str) -> bool {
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
