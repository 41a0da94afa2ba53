//! Where the metadata of a diagnosis comes from.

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
    /// Why the log of the running cluster could not be read.
    pub obstacle: Option<Failure>,
    pub lacks_records: bool,
    /// The last offset of the metadata log that the image has.
    pub offset: Option<Offset>,
    /// A clause that names a feature level that this release of kraftd does not know.
    pub unknown_level: Option<String>,
    /// Why no broker at the addresses that the user has named could be queried.
    pub broker_failure: Option<Failure>,
}

#[derive(Clone, Debug, Default)]
pub enum SourceKind {
    /// The metadata log of a running cluster.
    #[default]
    Log,
    /// A metadata log directory or a backup, which shows nothing of the running cluster.
    Files {
        end: LastApplied,
        strays: Vec<Stray>,
        /// The volume of the log directory. `None` for a backup, whose volume says nothing about a
        /// node.
        volume: Option<Volume>,
    },
    /// The responses of brokers, with broker access only.
    Brokers(BrokerView),
    /// No metadata could be read, so the image is empty.
    Nothing,
}

impl Source {
    pub fn of_brokers(view: BrokerView) -> Self {
        Self {
            unknown_level: view.unknown_level.clone(),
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

/// A sentence such as `The metadata log ends at 21:55:10 UTC (offset 7)`, without a full stop.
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
