//! Where the metadata that the checks read comes from.

use kraftd_common::Failure;
use kraftd_common::stray::Stray;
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
    /// The offset of the last metadata record that was applied to the image.
    pub offset: Option<Offset>,
    /// Set if the cluster uses a feature level that this release of kraftd does not know. The text
    /// names that level for the user.
    pub unknown_feature_level: Option<String>,
    /// Why none of the broker addresses that the user gave could be queried.
    pub broker_failure: Option<Failure>,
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
