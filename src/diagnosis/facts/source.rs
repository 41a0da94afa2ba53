//! Where the metadata that the checks read comes from.

use std::collections::BTreeMap;

use kraftd_common::stray::Stray;
use kraftd_common::{Failure, FailureKind};
use kraftd_core::types::format::{clock, number};
use kraftd_core::types::report::Volume;
use kraftd_core::types::{Offset, Timestamp};

use super::broker_view::BrokerView;
use crate::health::LastApplied;

/// Where the metadata comes from, and how complete it is.
#[derive(Clone, Debug, Default)]
pub struct Source {
    pub kind: SourceKind,
    /// Why the metadata log of the running cluster could not be read.
    pub log_read_failure: Option<Failure>,
    pub lacks_records: bool,
    /// Whether the metadata is that of a restore drill, and not of a real cluster.
    pub is_drill: bool,
    /// The offset of the last metadata record that was applied to the image.
    pub offset: Option<Offset>,
    /// Set if the cluster uses a feature level that this release of kraftd does not know. The text
    /// names that level for the user.
    pub unknown_feature_level: Option<String>,
    /// The sources that the user has named, and that refuse or do not respond. Another source may
    /// stand in for one, but cannot show all that it would have shown.
    pub failed_sources: BTreeMap<NamedSource, Failure>,
}

/// A list of addresses that the user can name. It has failed only if none of its addresses serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NamedSource {
    /// `--bootstrap-controller`.
    Controllers,
    /// `--bootstrap-server`.
    Brokers,
}

impl NamedSource {
    /// What is unknown without this source, and how to get on.
    pub const fn advice(self) -> &'static str {
        match self {
            Self::Controllers => {
                "The brokers cannot show the problems of the controllers. Restore that access, or \
                 leave out --bootstrap-controller if you have broker access only. A profile keeps \
                 its own copy of the addresses and the client config: save it again with `kraftd \
                 profile save`."
            }
            Self::Brokers => {
                "The brokers' static configs are unknown, and a sick broker may go unnoticed. \
                 --bootstrap-server accepts several brokers, separated by commas."
            }
        }
    }
}

#[derive(Clone, Debug, Default)]
pub enum SourceKind {
    /// The metadata log of a running cluster.
    #[default]
    Log,
    /// A metadata log directory or a backup on disk. No running node was queried.
    Files {
        end: LastApplied,
        strays: Vec<Stray>,
        /// The disk volume that holds the log directory. `None` for a backup, because a backup's
        /// free space does not affect any node.
        volume: Option<Volume>,
    },
    /// The brokers' responses to client requests, used if the metadata log is not accessible.
    Brokers(BrokerView),
    /// No metadata could be read, so the image is empty.
    Nothing,
}

impl Source {
    pub fn from_broker_view(view: BrokerView) -> Self {
        Self {
            unknown_feature_level: view.unknown_feature_level.clone(),
            kind: SourceKind::Brokers(view),
            ..Self::default()
        }
    }

    pub const fn broker_view(&self) -> Option<&BrokerView> {
        match &self.kind {
            SourceKind::Brokers(view) => Some(view),
            _ => None,
        }
    }

    /// Why no address of `--bootstrap-server` serves.
    pub fn broker_failure(&self) -> Option<&Failure> {
        self.failed_sources.get(&NamedSource::Brokers)
    }

    /// Records that the controllers which the user has named do not serve the metadata log.
    pub fn note_controller_failure(&mut self, failure: &Failure) {
        let text = format!(
            "The controllers of --bootstrap-controller do not serve the metadata log. {}",
            failure.text.trim_end_matches('.')
        );
        self.failed_sources
            .insert(NamedSource::Controllers, failure.kind.with(text));
    }

    /// Whether this source has failed in a way that only another client config, permission or
    /// release can end.
    pub fn has_refused(&self, named: NamedSource) -> bool {
        let transient_kinds = [FailureKind::Unreachable, FailureKind::Rejected];
        let failure = self.failed_sources.get(&named);
        failure.is_some_and(|failure| !transient_kinds.contains(&failure.kind))
    }

    pub const fn has_metadata(&self) -> bool {
        !matches!(self.kind, SourceKind::Nothing)
    }
}

/// Text such as `The metadata log ends at 21:55:10 UTC (offset 7)`, without a final full stop.
pub fn describe_log_end(end: LastApplied, now: Timestamp) -> String {
    if end.time.0 <= 0 {
        return "The metadata log has no timestamp".to_owned();
    }
    format!(
        "The metadata log ends at {} (offset {})",
        clock(end.time, now),
        number(end.offset)
    )
}
